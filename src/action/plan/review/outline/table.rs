//! The table of the services that a plan affects.

use serde_json::Value;
use skep_base::{
    sort::SharedSort,
    text::{clean, pluralize, truncate_end, wrap_options},
};
use skep_cluster::{
    NodeId, Service, Store,
    scheduling::EvictionImpact,
    spec::{Difference, Topic},
};

use super::{Level, new_service::describe as describe_new_service};
use crate::{
    plan::{
        effects::Uptime,
        risk::{Consequence, Risk},
    },
    spec::{diff::masked, image::image_of},
};

const HEADINGS: [&str; 4] = ["SERVICE", "CHANGE", "TASKS", "IMPACT"];
const GAP: usize = 2;
/// The number of lines that the rows share for their changes.
const CHANGE_LINES: usize = 10;
/// The maximum number of lines for the changes of one service, and again for its removals.
const MAX_LINES_PER_ROW: usize = 4;
/// The maximum number of lines for a change of image, which is enough for two valid references.
const MAX_IMAGE_LINES: usize = 40;

/// What a plan does to one service.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ServiceRow {
    pub name: String,
    /// The changes in the user's terms, such as `memory limit 64 MiB → 32 MiB`.
    pub changes: Vec<String>,
    /// The element of `changes` that describes a new image.
    pub image_change: Option<String>,
    /// The variables, mounts and networks that the service loses.
    pub removals: Vec<String>,
    /// The number of running tasks that stop or are replaced.
    pub tasks: u64,
    pub uptime: Uptime,
    pub endangers_data: bool,
}

/// One line of the table. The cells are sanitized and padded.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TableLine {
    pub cells: [String; 4],
    /// The level of the service, or `None` for the headings.
    pub level: Option<Level>,
    /// True if the line lists removals.
    pub is_removal: bool,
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
            row.changes.push("removed".into());
        } else if before["TaskTemplate"].is_null() {
            row.changes
                .extend(["new".into()].into_iter().chain(describe_new_service(after, names)));
        } else {
            let (before, after) = masked(before, after);
            for difference in named_differences(&before, &after, names) {
                let mut text = difference.text;
                if difference.topic == Topic::Image {
                    text = new_tag(&before, &after).unwrap_or(text) + &new_digest(&before, &after);
                }
                if difference.topic == Topic::ImageDigest {
                    text = first_digest(&before, &after).unwrap_or(text);
                }
                if matches!(difference.topic, Topic::Image | Topic::ImageDigest) {
                    row.image_change = Some(text.clone());
                }
                let list = if difference.is_loss { &mut row.removals } else { &mut row.changes };
                list.push(text);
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
            changes: vec![change],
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
        let image_change = old_image.map(|old| format!("image {old} → {}", service.image_tag()));
        Self {
            name: service.name.to_string(),
            changes: vec![image_change.clone().unwrap_or_else(|| "gets its current spec".into())],
            image_change,
            tasks,
            uptime: Uptime::of_activation(service, tasks, store),
            ..Self::default()
        }
    }

    /// Takes a risk of this service into account.
    #[deny(clippy::wildcard_enum_match_arm, clippy::match_wildcard_for_single_variants)]
    pub(in crate::plan) fn add_risk(&mut self, risk: &Risk) {
        match risk.consequence() {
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

    fn task_count(&self) -> String {
        if self.tasks == 0 { "-".to_owned() } else { self.tasks.to_string() }
    }

    fn impact(&self) -> String {
        match self.uptime {
            _ if self.endangers_data => "may lose data",
            Uptime::Down => "goes down",
            Uptime::MayStayDown => "may stay down",
            Uptime::DownDuringTransfer | Uptime::DownBriefly => "down briefly",
            Uptime::DownUntilHealthy(gap) => return format!("down {gap}"),
            Uptime::FailsUntilRestarted | Uptime::MayFail => "may fail",
            Uptime::Unknown => "unknown",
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
        (!row.endangers_data, harm, row.removals.is_empty(), row.uptime)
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

/// Lays out `rows` in at most `width` columns. Removals get lines of their own.
pub fn table_lines(rows: &[ServiceRow], width: usize) -> Vec<TableLine> {
    if rows.is_empty() {
        return Vec::new();
    }
    let widest = |column: usize, cell: &dyn Fn(&ServiceRow) -> String| {
        let widths = rows.iter().map(|row| cell(row).chars().count());
        widths.max().unwrap_or(0).max(HEADINGS[column].len())
    };
    // Names are never cut. Long ones get lines of their own, with the other cells indented below.
    let longest_name = widest(0, &|row| row.name.clone());
    let has_name_lines = longest_name > width / 3;
    let name = if has_name_lines { 0 } else { longest_name };
    let tasks = widest(2, &ServiceRow::task_count);
    let impact = widest(3, &ServiceRow::impact);
    let room = width.saturating_sub(name + tasks + impact + 3 * GAP).max(HEADINGS[1].len());
    let change =
        widest(1, &|row| row.changes.join("; ")).max(widest(1, &|row| row.removals.join("; ")));
    let widths = [name + GAP, change.min(room) + GAP, tasks + GAP, 0];
    let pad = |cells: [&str; 4]| std::array::from_fn(|at| format!("{:1$}", cells[at], widths[at]));

    let mut headings = HEADINGS;
    if has_name_lines {
        headings[0] = "";
    }
    let mut lines = vec![TableLine { cells: pad(headings), level: None, is_removal: false }];
    let max_lines = (CHANGE_LINES / rows.len()).clamp(1, MAX_LINES_PER_ROW);
    for row in rows {
        // Every part of a new image is shown, however many rows there are.
        let (images, others): (Vec<String>, Vec<String>) = row
            .changes
            .iter()
            .cloned()
            .partition(|change| Some(change) == row.image_change.as_ref());
        let is_image_long = images.iter().any(|image| image.chars().count() > room / 2);
        let changes = if is_image_long {
            [pack(&images, room, MAX_IMAGE_LINES), pack(&others, room, max_lines)].concat()
        } else {
            pack(&[images, others].concat(), room, max_lines)
        };
        let changes = changes.into_iter().map(|text| (text, false));
        let removals = pack(&row.removals, room, MAX_LINES_PER_ROW);
        let mut texts = changes.chain(removals.into_iter().map(|text| (text, true)));
        let (first, is_removal) = texts.next().unwrap_or_default();
        let level = Some(row.level());
        let mut name = clean(&row.name).into_owned();
        if has_name_lines {
            let cells = [std::mem::take(&mut name), String::new(), String::new(), String::new()];
            lines.push(TableLine { cells, level, is_removal: false });
        }
        let cells = pad([&name, &first, &row.task_count(), &row.impact()]);
        lines.push(TableLine { cells, level, is_removal });
        lines.extend(texts.map(|(text, is_removal)| TableLine {
            cells: pad(["", &text, "", ""]),
            level,
            is_removal,
        }));
    }
    lines
}

/// Fills up to `max_lines` lines with `items`. The last line counts the items that don't fit.
fn pack(items: &[String], width: usize, max_lines: usize) -> Vec<String> {
    let mut lines: Vec<String> = Vec::new();
    for (index, item) in items.iter().map(|item| clean(item)).enumerate() {
        let room = max_lines - lines.len();
        match lines.last_mut() {
            Some(last) if last.chars().count() + 2 + item.chars().count() <= width => {
                *last += &format!("; {item}");
            }
            Some(last) if room == 0 => {
                let more = format!(" +{}", items.len() - index);
                *last = truncate_end(last, width.saturating_sub(more.len())) + &more;
                break;
            }
            _ if room == 1 => lines.push(truncate_end(&item, width)),
            _ => {
                let mut parts = textwrap::wrap(&item, wrap_options(width)).into_iter();
                lines.extend(parts.by_ref().take(room - 1).map(Into::into));
                let rest = parts.collect::<Vec<_>>().join(" ");
                lines.extend((!rest.is_empty()).then(|| truncate_end(&rest, width)));
            }
        }
    }
    lines
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn table_has_whole_names_and_every_changed_part_of_an_image() {
        let spec = |image: &str| json!({ "TaskTemplate": { "ContainerSpec": { "Image": image } } });
        let before = spec("old.example/logistics/backend/tracking:1.8@sha256:1111111111");
        let after = spec("new.example/logistics/backend/tracking:1.9@sha256:2222222222");
        let name = "freightline_production_billing-reconciliation-scheduler";
        // With this many rows, other changes get only one line each.
        let rows = vec![ServiceRow::of_specs(name, [&before, &after], &[]); CHANGE_LINES];
        let lines = Vec::from_iter(table_lines(&rows, 72).iter().map(|line| line.cells.concat()));
        assert!(lines.iter().all(|line| line.trim_end().chars().count() <= 72), "{lines:#?}");
        let text = lines.concat();
        for part in [name, "old.example/", "new.example/", ":1.9", "11111111", "22222222"] {
            assert_eq!(text.matches(part).count(), rows.len(), "{part}: {lines:#?}");
        }
    }
}
