//! The Configs screen, which shows each config's age, labels, and the services that use it.

use std::borrow::Cow;

use skep_cluster::{DataKind, StatePart, Store, Subject};

use crate::{
    screen::generic_list::{
        List, ListKind,
        secrets_and_configs::{self as both, SecretOrConfig},
    },
    state::{cluster::Cluster, model::Model},
    table::columns::Column,
};

pub(crate) type Configs = List<ConfigKind>;

pub(crate) struct ConfigKind;

impl ListKind for ConfigKind {
    type Row = SecretOrConfig;

    const TITLE: &'static str = "Configs";
    const SOURCE_KINDS: &'static [DataKind] =
        &[DataKind::Swarm, DataKind::Configs, DataKind::Services];
    const PART: StatePart = StatePart::Configs;
    const EMPTY_MESSAGE: &'static str = "no configs";
    const SEARCH_FIELDS: &'static str = both::SEARCH_FIELDS;
    const COLUMNS: &'static [Column<SecretOrConfig>] = &[
        both::NAME,
        both::SERVICES,
        both::SIZE,
        both::AGE,
        both::FAMILY,
        both::STACK,
        both::LABELS,
    ];

    fn rows(cluster: &Cluster) -> Vec<SecretOrConfig> {
        let store = cluster.model.store();
        both::rows(store, store.configs().map(SecretOrConfig::from))
    }

    fn count(store: &Store) -> usize {
        store.configs().len()
    }

    fn subject(row: &SecretOrConfig) -> Subject {
        both::subject(row)
    }

    fn search_texts<'r>(row: &'r SecretOrConfig, model: &'r Model) -> Vec<Cow<'r, str>> {
        both::search_texts(row, model)
    }
}
