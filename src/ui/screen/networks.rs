//! The Networks screen, which shows subnets, address usage, and attached services.

use std::{borrow::Cow, sync::Arc};

use skep_base::sort::SharedSort;
use skep_cluster::{AddressUsage, DataKind, Network, NetworkId, StatePart, Store, Subject};
use skep_config::Slot;

use crate::{
    names::order::natural_cmp,
    screen::generic_list::{List, ListKind, usage_cell},
    state::{cluster::Cluster, column_layout::label_value, model::Model},
    table::{
        Row,
        columns::{Cell, Column, Key, column},
    },
    widget::text,
};

pub(crate) type Networks = List<NetworkKind>;

#[derive(Clone, Debug)]
pub(crate) struct NetworkRow {
    network: Network,
    services: usize,
    addresses: AddressUsage,
}

impl Row for NetworkRow {
    type Id = NetworkId;
    fn id(&self) -> NetworkId {
        self.network.id.clone()
    }

    const HAS_LABELS: bool = true;

    fn label<'a>(&'a self, key: &str, _: &'a Store) -> Option<&'a str> {
        label_value(&self.network.labels, key)
    }
}

/// Lists a network's enabled properties, such as `attachable encrypted`.
pub(crate) fn flags(network: &Network) -> String {
    let candidates = [
        (network.ingress, "routing-mesh"),
        (network.attachable, "attachable"),
        (network.internal, "internal"),
        (network.is_encrypted(), "encrypted"),
        (network.ipv6, "IPv6"),
    ];
    let enabled: Vec<&str> =
        candidates.iter().filter(|(is_set, _)| *is_set).map(|(_, label)| *label).collect();
    enabled.join(" ")
}

/// Formats the numbers of used and total addresses, such as `12/253`.
pub(crate) fn addresses(usage: &AddressUsage) -> String {
    match usage.capacity {
        Some(capacity) => format!("{}/{capacity}", usage.used()),
        None => usage.used().to_string(),
    }
}

/// The address usage, in percent, at which a network is flagged as nearly full.
const NEARLY_FULL_PERCENT: u64 = 80;

pub(crate) struct NetworkKind;

impl ListKind for NetworkKind {
    type Row = NetworkRow;

    const TITLE: &'static str = "Networks";
    const SOURCE_KINDS: &'static [DataKind] =
        &[DataKind::Swarm, DataKind::Networks, DataKind::Services, DataKind::Tasks];
    const PART: StatePart = StatePart::Networks;
    const EMPTY_MESSAGE: &'static str = "no networks";
    const SEARCH_FIELDS: &'static str = "name, ID, driver, scope, subnets, options, labels, \
        services";
    const COLUMNS: &'static [Column<NetworkRow>] = &[
        column("NAME", 20..=40).cells(|r, _| Cell::name(&*r.network.name, Slot::Text)),
        column("DRIVER", 7..=10)
            .priority(6)
            .sorted(|r, _| Cell::dim(&*r.network.driver), |r, _| Key::text(&*r.network.driver)),
        // Wide enough for a whole subnet, which is meaningless without its prefix length.
        column("SUBNET", 16..=23).priority(1).sorted(
            |r, _| {
                let subnets = r.network.format_subnets();
                Cell::text(subnets.clone()).with_short_form(move |width| {
                    let shortened = text::fit_words(&subnets.replace(", ", " "), width);
                    text::end(&shortened, width).into_owned()
                })
            },
            |r, _| Key::text(r.network.format_subnets()),
        ),
        column("ADDRESSES", 9..=11).right().sorted(
            |r, _| match r.addresses.percent() {
                Some(percent) if percent >= NEARLY_FULL_PERCENT => {
                    Cell::new(addresses(&r.addresses), Slot::Warn)
                }
                _ => Cell::text(addresses(&r.addresses)),
            },
            |r, _| Key::Largest(r.addresses.percent().unwrap_or(0) as i64),
        ),
        column("SERVICES", 8..=9).right().sorted(
            |r, c| {
                if r.network.ingress || (r.network.attachable && r.services == 0) {
                    Cell::text(r.services.to_string())
                } else {
                    usage_cell(r.services, c.store())
                }
            },
            |r, _| Key::Largest(r.services as i64),
        ),
        column("PROPERTIES", 12..=44).priority(2).sorted(
            |r, _| {
                Cell::dim(flags(&r.network))
                    .with_short_form(|width| text::fit_words(&flags(&r.network), width))
            },
            |r, _| Key::text(flags(&r.network)),
        ),
        column("STACK", 5..=20).priority(7).sorted(
            |r, _| Cell::dim(r.network.stack().map_or("", |s| s)),
            |r, _| Key::text(r.network.stack().map_or("", |s| s)),
        ),
        column("AGE", 3..=4).priority(2).right().sorted(
            |r, m| Cell::dim(m.age(r.network.created)),
            |r, _| Key::newest_first(r.network.created),
        ),
    ];

    fn rows(cluster: &Cluster) -> Vec<NetworkRow> {
        let store = cluster.model.store();
        let mut rows: Vec<NetworkRow> = store
            .networks()
            .map(|network| NetworkRow {
                services: store.relations().on_network(&network.id).len(),
                addresses: store.address_usage(network),
                network: network.clone(),
            })
            .collect();
        rows.shared_sort_by(|a, b| natural_cmp(&a.network.name, &b.network.name));
        rows
    }

    fn count(store: &Store) -> usize {
        store.networks().len()
    }

    fn subject(row: &NetworkRow) -> Subject {
        Subject::Network(row.network.id.clone())
    }

    fn search_texts<'r>(row: &'r NetworkRow, model: &'r Model) -> Vec<Cow<'r, str>> {
        let network = &row.network;
        let mut texts: Vec<Cow<'_, str>> = vec![
            (&*network.name).into(),
            (&*network.driver).into(),
            (&*network.scope).into(),
            flags(network).into(),
            network.id.as_str().into(),
        ];
        for subnet in &network.subnets {
            texts.extend([(&*subnet.subnet).into(), (&*subnet.gateway).into()]);
        }
        texts.extend(pairs(&network.labels));
        texts.extend(pairs(&network.options));
        let users = model.store().relations().on_network(&network.id).iter();
        texts.extend(users.filter_map(|id| model.store().service(id)).map(|s| (&*s.name).into()));
        texts
    }
}

/// Formats labels or options as `key=value` strings.
pub(crate) fn pairs(pairs: &[(Arc<str>, Arc<str>)]) -> impl Iterator<Item = Cow<'_, str>> {
    pairs.iter().map(|(key, value)| Cow::from(format!("{key}={value}")))
}
