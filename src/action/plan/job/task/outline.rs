//! The task plan that the user reviews, and the formatting that all operations share.

use skep_cluster::{Store, grant::ClusterNo};

use super::{ReadKind, VolumeRead, operation::TaskOperation};
use crate::plan::{
    effects::{RequestGap, Uptime},
    job::{
        shell::TaskContainer,
        transfer::{Transfer, TransferRefusal},
    },
    review::{ConfirmMode, OutlineLine, PlanOutline, ServiceRow, Verdict},
    risk::{Details, Notation, Severity, Suggestion, Warning, WarningId},
};

/// An outline of an operation on tasks, awaiting confirmation.
#[derive(Clone, Debug)]
pub struct TaskPlan {
    pub(super) cluster: ClusterNo,
    /// The name that the user must type if the plan requires that.
    pub(super) confirm_name: String,
    /// A short description, such as `restart web.2`.
    pub title: String,
    pub summary: String,
    /// The facts to review, as pairs of label and value.
    pub details: Vec<(&'static str, String)>,
    /// The warnings, most severe first.
    pub warnings: Vec<Warning>,
    /// The equivalent `docker` command, with secrets masked.
    pub command: String,
    pub confirm: ConfirmMode,
    pub operation: TaskOperation,
}

impl TaskPlan {
    /// Returns the reason why the state of the nodes prevents the operation.
    pub fn blocker(&self) -> Option<&TransferRefusal> {
        let TaskOperation::Transfer(plan) = &self.operation else { return None };
        plan.transfer.as_ref().err()
    }

    /// Returns false if the plan is blocked or has nothing to do.
    pub fn is_applicable(&self) -> bool {
        let TaskOperation::Transfer(plan) = &self.operation else { return true };
        match &plan.transfer {
            Ok(Transfer::CopyImage(copy)) => !copy.targets.is_empty(),
            transfer => transfer.is_ok(),
        }
    }

    pub fn outline(&self, store: &Store) -> PlanOutline {
        let field =
            |(label, value): &(&'static str, String)| OutlineLine::Field(label, value.clone());
        let verdict = self.verdict(store);
        let suggestion = self.suggestion();
        let warnings = self.warnings.iter().filter(|warning| !warning.is_in_verdict());
        let summary = verdict.as_ref().map(|_| OutlineLine::Effect(self.summary.clone()));
        PlanOutline {
            verdict: verdict.unwrap_or_else(|| Verdict::neutral(&self.summary)),
            warnings: warnings.map(|warning| (warning.severity, warning.to_string())).collect(),
            losses: self.warnings.iter().filter_map(|w| w.loss(Notation::Other)).collect(),
            suggestion,
            not_checked: self.query(store).describe_gaps(store),
            changes: self.details.iter().map(field).chain(summary).collect(),
            blockers: Vec::from_iter(self.blocker().map(ToString::to_string)),
            commands: Vec::from_iter(self.is_applicable().then(|| self.command.clone())),
            confirm: self.is_applicable().then(|| self.confirm.clone()),
            confirm_name: Some(self.confirm_name.clone()),
            verb: match self.operation {
                TaskOperation::Restart(_) => "restart",
                TaskOperation::Run(_) | TaskOperation::ExecAll(_) => "run",
                TaskOperation::Copy(_)
                | TaskOperation::Browse(VolumeRead { kind: ReadKind::CopyTo(_), .. }) => "copy",
                TaskOperation::Transfer(_) => "start",
                TaskOperation::Browse(_) => "read",
            },
            ..PlanOutline::new(&self.title, "")
        }
    }

    fn suggestion(&self) -> Option<Suggestion> {
        match self.blocker() {
            Some(TransferRefusal::ImageMissing { image, .. }) => {
                Some(Suggestion::CopyImage(image.clone()))
            }
            _ => Suggestion::find(&self.warnings),
        }
    }

    /// Returns the verdict of an operation that stops tasks.
    fn verdict(&self, store: &Store) -> Option<Verdict> {
        let row =
            |name: &str, uptime| ServiceRow { name: name.into(), uptime, ..Default::default() };
        let held =
            self.warnings.iter().filter(|warning| warning.id == WarningId::DownDuringTransfer);
        let held = held.flat_map(|warning| &warning.service);
        let mut rows = Vec::from_iter(held.map(|name| row(name, Uptime::DownDuringTransfer)));
        let has = |id| self.warnings.iter().any(|warning| warning.id == id);
        if let TaskOperation::Restart(restart) = &self.operation {
            let service = store.service(&restart.container.service)?;
            let may_not_return = has(WarningId::CleanExitIsFinal);
            let uptime = match Uptime::of_handover(service, store) {
                Uptime::Up { running: running @ 2.., gap, .. } if !has(WarningId::OnlyTask) => {
                    // Unlike Swarm, the engine stops a task while it still gets requests.
                    let gap = gap.or(Some(RequestGap::DirectClients));
                    Uptime::Up { up: running - 1, running, gap }
                }
                _ if may_not_return => Uptime::MayStayDown,
                _ => Uptime::until_restarted(service, None, store),
            };
            rows.push(row(&service.name, uptime));
        }
        for warning in &self.warnings {
            let own = rows.iter_mut().filter(|row| warning.service.as_ref() == Some(&row.name));
            own.for_each(|row| row.add_warning(warning));
        }
        // The stop of a transfer is what the user has asked for, so it does not count as a warning.
        let severity = if has(WarningId::OnlyTask) { Severity::Caution } else { Severity::Note };
        let mut verdict = Verdict::new(&rows, [], store);
        verdict.severity = severity;
        for warning in &self.warnings {
            if let Some(Details::ReplacedVolume { volume, node }) = &warning.details {
                verdict
                    .text
                    .insert_str(0, &format!("The data in {volume} on {node} is replaced. "));
            }
        }
        (!rows.is_empty()).then_some(verdict)
    }
}

/// Returns the details that identify a task's container.
pub(super) fn container_details(container: &TaskContainer) -> Vec<(&'static str, String)> {
    vec![
        ("task", container.name.clone()),
        ("node", container.host.clone()),
        ("container", container.short_id().to_owned()),
    ]
}
