//! Presents a cleanup as a verdict, a table and its warnings.

use skep_base::{
    sort::SharedSort,
    text::{format_bytes, name_list, pluralize},
};

use super::{
    KeepReason,
    removals::{CleanupPlan, Removal, StoredObject, count_objects, total_size},
};
use crate::plan::{
    review::{OutlineLine, PlanOutline},
    risk::Severity,
};

/// With more images, the table has one row for those of each node.
const MAX_LISTED_IMAGES: usize = 8;

/// One row of the table.
struct Row<'p> {
    size: Option<u64>,
    host: &'p str,
    object: String,
}

impl CleanupPlan {
    /// Returns the outline, whose details also list what stays.
    pub fn outline(&self) -> PlanOutline {
        let mut outline = self.brief_outline();
        outline.details.extend(self.kept_lines());
        outline.details.extend(self.notes.kept_lines());
        outline
    }

    /// Returns an outline that only counts what stays, for a command, which prints all details.
    pub fn brief_outline(&self) -> PlanOutline {
        let dangers = self.warnings.iter().map(|warning| (warning.severity, warning.to_string()));
        let skipped = self.skipped.iter().map(|node| (Severity::Caution, node.to_string()));
        let is_applicable = !self.removals.is_empty() && !self.is_blocked_by_containers;
        let mut outline = PlanOutline {
            warnings: dangers.chain(skipped).collect(),
            blockers: Vec::from_iter(self.describe_blocking_containers()),
            commands: self.commands(),
            confirm: is_applicable.then(|| self.confirm.clone()),
            confirm_name: Some(count_objects(&self.removals)),
            verb: "remove",
            ..PlanOutline::new(&self.title, &self.summary())
        };

        let (images, others): (Vec<&Removal>, Vec<&Removal>) = self
            .removals
            .iter()
            .partition(|removal| matches!(removal.object, StoredObject::Image(_)));
        let (data, caches): (Vec<&Removal>, Vec<&Removal>) = others
            .into_iter()
            .partition(|removal| !matches!(removal.object, StoredObject::BuildCache { .. }));
        let mut rows = Vec::from_iter(data.into_iter().map(|removal| self.row(removal)));
        rows.shared_sort_by_key(|row| std::cmp::Reverse(row.size));
        let image_rows = images.iter().map(|removal| self.row(removal));
        if images.len() > MAX_LISTED_IMAGES {
            rows.extend(images.chunk_by(|a, b| a.node == b.node).map(summary_row));
            outline.details = self.table(image_rows.collect());
        } else {
            rows.extend(image_rows);
        }
        rows.extend(caches.into_iter().map(|removal| self.row(removal)));
        outline.changes = self.table(rows);
        if !self.removals.is_empty() {
            outline.changes.extend(self.describe_kept().map(OutlineLine::Item));
        }

        self.notes.add_to(&mut outline);
        outline
    }

    /// Describes the plan's effect in one line.
    pub fn summary(&self) -> String {
        let Some(first) = self.removals.first() else {
            let kept = self.describe_kept().map(|kept| format!(" {kept}"));
            return format!("Nothing to remove.{}", kept.unwrap_or_default());
        };
        let nodes = match self.removals_by_node().count() {
            1 => first.host.clone(),
            count => format!("{count} nodes"),
        };
        let freed =
            self.reclaimable().map(|bytes| format!(" and frees about {}", format_bytes(bytes)));
        let objects = count_objects(&self.removals);
        format!("Removes {objects} from {nodes}{}.", freed.unwrap_or_default())
    }

    /// Counts the images that stay, and those of them that an option of the prune would remove.
    fn describe_kept(&self) -> Option<String> {
        if self.kept.is_empty() {
            return None;
        }
        let all = pluralize(self.kept.len(), "image stays", "images stay");
        let describe = |reason: KeepReason| {
            let count = self.count_kept(reason);
            (count > 0).then(|| format!("{count} {}", reason.label()))
        };
        let optional = [KeepReason::Recent, KeepReason::Local].into_iter().filter_map(describe);
        let optional = Vec::from_iter(optional).join(", ");
        Some(if optional.is_empty() { format!("{all}.") } else { format!("{all} ({optional}).") })
    }

    pub fn count_kept(&self, reason: KeepReason) -> usize {
        self.kept.iter().filter(|image| image.reason == reason).count()
    }

    fn describe_blocking_containers(&self) -> Option<String> {
        let (volume, containers) = self.removals.split_last()?;
        let noun = if containers.len() == 1 { "container" } else { "containers" };
        let names = Vec::from_iter(containers.iter().map(Removal::name));
        let names = name_list(names.iter().map(String::as_str));
        self.is_blocked_by_containers
            .then(|| format!("{} is mounted by the stopped {noun} {names}.", volume.name()))
    }

    fn row<'p>(&self, removal: &'p Removal) -> Row<'p> {
        let object = match &removal.object {
            StoredObject::Image(image) => {
                let other_tags = image.tags.iter().skip(1).map(|tag| format!(", {tag}"));
                format!("image {}{}", image.label(), String::from_iter(other_tags))
            }
            StoredObject::Volume(volume) if !volume.exited_tasks.is_empty() => {
                let count = volume.exited_tasks.len();
                let tasks = pluralize(count, "exited task container", "exited task containers");
                format!("volume {}, with {tasks}", volume.name)
            }
            StoredObject::Volume(volume) => format!("volume {}", volume.name),
            StoredObject::Container(container) => {
                let volumes = container.volumes.iter().map(|name| &**name);
                let kept = name_list(volumes.filter(|name| !self.removes_volume(removal, name)));
                let note = if kept.is_empty() { kept } else { format!(" (keeps {kept})") };
                format!("container {}{note}", container.name)
            }
            StoredObject::BuildCache { .. } => "build cache".to_owned(),
        };
        Row { size: removal.size(), host: &removal.host, object }
    }

    /// Returns true if the plan removes the volume `name` from the node of `other`.
    fn removes_volume(&self, other: &Removal, name: &str) -> bool {
        let mut on_node = self.removals.iter().filter(|removal| removal.node == other.node);
        on_node.any(|removal| matches!(&removal.object, StoredObject::Volume(volume) if *volume.name == *name))
    }

    /// Formats `rows`. If the plan has only one node, the verdict names it instead.
    fn table(&self, rows: Vec<Row<'_>>) -> Vec<OutlineLine> {
        let Some(widest) = rows.iter().map(|row| row.host.chars().count()).max() else {
            return Vec::new();
        };
        let has_nodes = self.removals_by_node().nth(1).is_some();
        let format = |size: &str, host: &str, object: &str| {
            let width = widest.max("NODE".len());
            let host = if has_nodes { format!("{host:width$}  ") } else { String::new() };
            format!("{host}{size:9}  {object}")
        };

        let mut lines = vec![OutlineLine::Item(format("FREES", "NODE", "OBJECT"))];
        for row in &rows {
            let size = row.size.map_or_else(|| "?".to_owned(), format_bytes);
            lines.push(OutlineLine::Item(format(&size, row.host, &row.object)));
        }
        lines
    }

    /// Lists the images that stay, by reason.
    fn kept_lines(&self) -> Vec<OutlineLine> {
        let mut lines = Vec::new();
        for images in self.kept.chunk_by(|a, b| a.reason == b.reason) {
            lines.push(OutlineLine::Heading(format!("Keep: {}", images[0].reason.label())));
            for image in images {
                let hosts = name_list(image.hosts.iter().map(String::as_str));
                let mut text = format!("{} on {hosts}", image.name);
                if !image.services.is_empty() {
                    let services = name_list(image.services.iter().map(|name| &**name));
                    text += &format!(" (for {services})");
                }
                lines.push(OutlineLine::Kept(text));
            }
        }
        lines
    }

    /// Returns the equivalent commands to run on the nodes.
    fn commands(&self) -> Vec<String> {
        if let [removal] = self.removals.as_slice() {
            return vec![format!("{}  # on {}", removal.command(), removal.host)];
        }

        let mut commands = Vec::new();
        for removal in &self.removals {
            let command = match removal.object {
                StoredObject::Image(_) => {
                    "docker image rm ID  # for each image, on its node".to_owned()
                }
                StoredObject::BuildCache { .. } => format!("{}  # on each node", removal.command()),
                StoredObject::Volume(_) | StoredObject::Container(_) => {
                    format!("{}  # on {}", removal.command(), removal.host)
                }
            };
            if !commands.contains(&command) {
                commands.push(command);
            }
        }
        commands
    }
}

/// Returns one row for all of a node's `images`.
fn summary_row<'p>(images: &[&'p Removal]) -> Row<'p> {
    let size = total_size(images.iter().copied());
    Row { size, host: &images[0].host, object: pluralize(images.len(), "image", "images") }
}
