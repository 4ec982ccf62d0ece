//! The Secrets screen, which shows each secret's age, labels, and the services that use it.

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

pub(crate) type Secrets = List<SecretKind>;

pub(crate) struct SecretKind;

impl ListKind for SecretKind {
    type Row = SecretOrConfig;

    const TITLE: &'static str = "Secrets";
    const SOURCE_KINDS: &'static [DataKind] =
        &[DataKind::Swarm, DataKind::Secrets, DataKind::Services];
    const PART: StatePart = StatePart::Secrets;
    const EMPTY_MESSAGE: &'static str = "no secrets";
    const SEARCH_FIELDS: &'static str = both::SEARCH_FIELDS;
    const COLUMNS: &'static [Column<SecretOrConfig>] =
        &[both::NAME, both::SERVICES, both::AGE, both::FAMILY, both::STACK, both::LABELS];

    fn rows(cluster: &Cluster) -> Vec<SecretOrConfig> {
        let store = cluster.model.store();
        both::rows(store, store.secrets().map(SecretOrConfig::from))
    }

    fn count(store: &Store) -> usize {
        store.secrets().len()
    }

    fn subject(row: &SecretOrConfig) -> Subject {
        both::subject(row)
    }

    fn search_texts<'r>(row: &'r SecretOrConfig, model: &'r Model) -> Vec<Cow<'r, str>> {
        both::search_texts(row, model)
    }
}
