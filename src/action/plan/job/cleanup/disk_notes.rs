//! Notes about the disk space that a prune leaves in use, other than by images.

use skep_base::text::{format_bytes, name_list};
use skep_cluster::hosts::LogUsage;

use crate::plan::{
    review::{OutlineLine, PlanOutline},
    risk::Severity,
};

/// The build cache and the logs that remain after a prune. Each entry starts with a node's name.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DiskNotes {
    /// The bytes of build cache that stay.
    pub kept_cache: Vec<(String, u64)>,
    /// True if the build cache is pruned, so that only recent records stay.
    pub is_cache_pruned: bool,
    pub unrotated_logs: Vec<(String, LogUsage)>,
    /// The nodes whose logs could not be measured.
    pub unmeasured: Vec<String>,
}

impl DiskNotes {
    pub(super) fn add_to(&self, outline: &mut PlanOutline) {
        for (host, log) in &self.unrotated_logs {
            outline.warnings.push((Severity::Note, log.rotation_advice(host)));
        }
        if !self.unmeasured.is_empty() {
            let hosts = name_list(self.unmeasured.iter().map(String::as_str));
            outline.not_checked = Some(format!("Not checked: the container logs on {hosts}."));
        }
    }

    /// Lists the build cache that stays.
    pub(super) fn kept_lines(&self) -> Vec<OutlineLine> {
        let mut lines = Vec::new();
        if !self.kept_cache.is_empty() {
            let kind = if self.is_cache_pruned { "recent build cache" } else { "build cache" };
            lines.push(OutlineLine::Heading(format!("Keep: {kind}")));
        }
        for (host, size) in &self.kept_cache {
            lines.push(OutlineLine::Kept(format!("{} on {host}", format_bytes(*size))));
        }
        lines
    }
}
