//! What a plan does to one service.

use serde_json::Value;
use skep_base::{sort::SharedSort, text::pluralize};
use skep_cluster::{
    NodeId, Service, Store,
    scheduling::EvictionImpact,
    spec::{Difference, Topic},
};

use super::{Level, new_service::describe as describe_new_service};
use crate::{
    plan::{
        effects::Uptime,
        risk::{Consequence, Warning},
    },
    spec::{diff::masked, image::image_of},
};

/// What a plan does to one service.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ServiceRow {
    pub name: String,
    pub changes: Vec<RowChange>,
    /// The number of running tasks that stop or are replaced.
    pub tasks: u64,
    pub uptime: Uptime,
    pub endangers_data: bool,
}

/// One change to a service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RowChange {
    /// The change in the user's terms, such as `memory limit 64 MiB → 32 MiB`.
    pub text: String,
    /// What follows the text if there is room, such as the digest of a new tag.
    pub suffix: String,
    pub kind: ChangeKind,
    pub reverts: Option<Reverted>,
}

/// The kinds of change, in the order in which a row lists them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ChangeKind {
    /// The service is created or removed.
    Existence,
    Image,
    /// The service loses something, such as a variable, a mount or a network.
    Removal,
    Other,
}

/// What a deploy takes back.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reverted {
    /// A change that was made outside the Compose files.
    Drift,
    Rotation,
}

impl Reverted {
    /// Marks the change in the table. The warning refers to the mark instead of listing services.
    pub const MARK: &str = "↶";
}

impl RowChange {
    pub(in crate::plan) fn new(kind: ChangeKind, text: impl Into<String>) -> Self {
        Self { text: text.into(), suffix: String::new(), kind, reverts: None }
    }

    pub(in crate::plan) fn other(text: impl Into<String>) -> Self {
        Self::new(ChangeKind::Other, text)
    }

    /// Describes a `difference` between two specs.
    fn of_difference(difference: Difference, before: &Value, after: &Value) -> Self {
        let Difference { topic, text, is_loss } = difference;
        match topic {
            Topic::Image => Self {
                suffix: new_digest(before, after),
                ..Self::new(ChangeKind::Image, new_tag(before, after).unwrap_or(text))
            },
            Topic::ImageDigest => {
                Self::new(ChangeKind::Image, first_digest(before, after).unwrap_or(text))
            }
            _ if is_loss => Self::new(ChangeKind::Removal, text),
            _ => Self::other(text),
        }
    }
}

impl ServiceRow {
    /// Describes a write of a service's spec. `before` or `after` is null if the service is created
    /// or removed. `names` has the ID and the name of each network and node.
    pub(in crate::plan) fn of_specs(
        name: &str,
        [before, after]: [&Value; 2],
        names: &[(&str, &str)],
    ) -> Self {
        let mut row = Self { name: name.to_owned(), ..Self::default() };
        if after.is_null() {
            row.changes.push(RowChange::new(ChangeKind::Existence, "removed"));
        } else if before["TaskTemplate"].is_null() {
            row.changes.push(RowChange::new(ChangeKind::Existence, "new"));
            row.changes
                .extend(describe_new_service(after, names).into_iter().map(RowChange::other));
        } else {
            let (before, after) = masked(before, after);
            for difference in named_differences(&before, &after, names) {
                row.changes.push(RowChange::of_difference(difference, &before, &after));
            }
        }
        row
    }

    /// Describes the eviction of a service's tasks from `node`.
    pub(in crate::plan) fn of_eviction(
        leaving: &EvictionImpact,
        node: Option<&NodeId>,
        store: &Store,
    ) -> Option<Self> {
        let service = store.service(&leaving.service)?;
        let change = match leaving.rescheduled() {
            0 => "stops on this node".to_owned(),
            moved => pluralize(moved, "task moves", "tasks move"),
        };
        Some(Self {
            name: service.name.to_string(),
            changes: vec![RowChange::other(change)],
            tasks: leaving.running,
            uptime: Uptime::of_eviction(service, leaving, node, store),
            ..Self::default()
        })
    }

    /// Describes the replacement of a global service's outdated tasks on nodes that are activated.
    /// `images` has the image of each.
    pub(in crate::plan) fn of_activation(
        service: &Service,
        images: &[String],
        store: &Store,
    ) -> Self {
        let tasks = images.len() as u64;
        let old_image = images.iter().find(|image| *image != service.image_tag());
        let change = match old_image {
            Some(old) => {
                RowChange::new(ChangeKind::Image, format!("image {old} → {}", service.image_tag()))
            }
            None => RowChange::other("gets its current spec"),
        };
        Self {
            name: service.name.to_string(),
            changes: vec![change],
            tasks,
            uptime: Uptime::of_activation(service, tasks, store),
            ..Self::default()
        }
    }

    /// Takes a warning about this service into account.
    #[deny(clippy::wildcard_enum_match_arm, clippy::match_wildcard_for_single_variants)]
    pub(in crate::plan) fn add_warning(&mut self, warning: &Warning) {
        match warning.consequence {
            Some(Consequence::DataLoss) => self.endangers_data = true,
            Some(Consequence::FailingTasks) => {
                self.uptime = match self.uptime {
                    Uptime::DownUntilHealthy(_) | Uptime::DownBriefly => Uptime::MayStayDown,
                    Uptime::Up { .. } | Uptime::Starts => Uptime::MayFail,
                    Uptime::Down
                    | Uptime::MayStayDown
                    | Uptime::DownDuringTransfer
                    | Uptime::FailsUntilRestarted
                    | Uptime::MayFail
                    | Uptime::Unknown
                    | Uptime::Unaffected => self.uptime,
                };
            }
            Some(Consequence::Downtime | Consequence::BrokenRoute) | None => {}
        }
    }

    pub fn level(&self) -> Level {
        if self.endangers_data { Level::Dangerous } else { self.uptime.level() }
    }

    /// Returns what the service's clients notice, in a few words. Only a wide table has room for
    /// the kind of downtime next to a loss of data.
    pub(super) fn impact(&self, is_wide: bool) -> String {
        if !self.endangers_data {
            return self.describe_uptime();
        }
        if !self.uptime.is_down() {
            return "may lose data".to_owned();
        }
        let downtime = if is_wide { self.describe_uptime() } else { "down".to_owned() };
        format!("{downtime}, may lose data")
    }

    fn describe_uptime(&self) -> String {
        match self.uptime {
            Uptime::Down => "goes down",
            Uptime::MayStayDown => "may stay down",
            Uptime::DownDuringTransfer | Uptime::DownBriefly => "down briefly",
            Uptime::DownUntilHealthy(gap) => return format!("down {gap}"),
            Uptime::FailsUntilRestarted | Uptime::MayFail => "may fail",
            Uptime::Unknown => "unknown",
            Uptime::Up { up, running, .. } if up >= running => "stays up",
            Uptime::Up { up, running, .. } => return format!("{up} of {running} stay up"),
            Uptime::Starts => "starts",
            Uptime::Unaffected => "none",
        }
        .to_owned()
    }
}

/// Sorts `rows` worst first.
pub(in crate::plan) fn sort_rows(rows: &mut [ServiceRow]) {
    let rank = |row: &ServiceRow| {
        let harm = row.uptime.min(Uptime::Unknown);
        let removes = row.changes.iter().any(|change| change.kind == ChangeKind::Removal);
        (!row.endangers_data, harm, !removes, row.uptime)
    };
    rows.shared_sort_by(|a, b| rank(a).cmp(&rank(b)).then_with(|| a.name.cmp(&b.name)));
}

/// Describes a new tag of the same repository, such as `image 1.8 → 1.9`.
fn new_tag(before: &Value, after: &Value) -> Option<String> {
    let split = |spec| {
        let (repository, tag) = image_of(spec)?.split('@').next()?.rsplit_once(':')?;
        (!tag.contains('/')).then_some((repository, tag))
    };
    let (old_repository, old) = split(before)?;
    let (repository, new) = split(after)?;
    (old_repository == repository).then(|| format!("image {old} → {new}"))
}

/// Describes the digest that an unchanged tag gets, if it had none.
fn first_digest(before: &Value, after: &Value) -> Option<String> {
    let (tag, digest) = image_of(after)?.split_once("@sha256:")?;
    let digest: String = digest.chars().take(8).collect();
    (image_of(before)? == tag).then(|| format!("image {tag} pinned to digest {digest}"))
}

/// Describes a change of digest, such as ` (digest 1a2b3c4d → 5e6f7a8b)`, for an image whose tag
/// changes too. Returns an empty string unless the new image has a digest of its own.
fn new_digest(before: &Value, after: &Value) -> String {
    let digest =
        |spec| Some(image_of(spec)?.split_once("@sha256:")?.1.chars().take(8).collect::<String>());
    match (digest(before), digest(after)) {
        (Some(old), Some(new)) if old != new => format!(" (digest {old} → {new})"),
        (None, Some(new)) => format!(" (digest {new})"),
        _ => String::new(),
    }
}

/// Describes the differences between two specs. `names` has the IDs and the names of the networks
/// and nodes, including networks that only a recorded deploy knows.
pub(in crate::plan) fn named_differences(
    before: &Value,
    after: &Value,
    names: &[(&str, &str)],
) -> Vec<Difference> {
    let name_of = |id: &str| names.iter().find(|(own, _)| *own == id).map(|(_, name)| *name);
    skep_cluster::spec::named_differences(before, after, &name_of)
}

/// Returns the ID and the name of each network and node.
pub(in crate::plan) fn object_names(store: &Store) -> impl Iterator<Item = (&str, &str)> {
    let networks = store.networks().map(|network| (network.id.as_str(), &*network.name));
    networks.chain(store.nodes().map(|node| (node.id.as_str(), &*node.hostname)))
}
