//! The step between the confirmation and the first write, in which the nodes download their images.

use skep_action::plan::{DownloadPlan, PlanOutline, Severity};
use skep_cluster::Store;

use super::{Operation, Read};

/// Whether the images of the confirmed plan are downloaded ahead.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PrePull {
    Off,
    Due,
    Done,
}

impl Operation {
    /// Sets whether the nodes download the images before the first write. At first, they don't.
    pub fn set_pre_pull(&mut self, is_on: bool) {
        self.pre_pull = if is_on { PrePull::Due } else { PrePull::Off };
    }

    pub fn is_pre_pull_on(&self) -> bool {
        self.pre_pull != PrePull::Off
    }

    /// Returns the downloads that the current plan would need, even if they are turned off.
    pub fn downloads(&self, store: &Store) -> DownloadPlan {
        let Some(proposal) = &self.proposal else { return DownloadPlan::default() };
        if !self.draft.may_download() || !proposal.can_be_applied() {
            return DownloadPlan::default();
        }
        let replacements = self.draft.query(proposal, store).replacements;
        DownloadPlan::new(&replacements, &proposal.steps(), store)
    }

    /// Adds the notes about the downloads to the `outline` of the current plan. `skip` is the key
    /// or the flag that turns them off.
    pub fn with_download_notes(
        &self,
        mut outline: PlanOutline,
        store: &Store,
        skip: &str,
    ) -> PlanOutline {
        if self.is_pre_pull_on() {
            let notes = self.downloads(store).notes(skip);
            outline.warnings.extend(notes.into_iter().map(|note| (Severity::Note, note)));
        }
        outline
    }

    /// Returns the downloads that the confirmed plan still has to wait for.
    pub(super) fn due_downloads(&self, store: &Store) -> Option<Read> {
        if self.pre_pull != PrePull::Due {
            return None;
        }
        let approval = self.approval.as_ref()?;
        let plan = self.downloads(store);
        (!plan.downloads.is_empty()).then(|| Read::Downloads(approval.with_downloads(plan)))
    }
}
