//! Plans preview a write: what it changes, which tasks it affects and what could go wrong.
//!
//! This module performs no I/O. A plan is built from freshly read documents and the store, and is
//! then shown to the user. [`Plan::approve`] turns it into the only type that an executor accepts.

mod change;
mod command;
mod diff;
mod document;
mod effects;
mod image;
mod mask;
mod node;
mod outdated;
mod past;
mod pin;
mod rebase;
mod references;
mod rollout;
mod schema;
mod shell;
mod shortage;
mod stack;
mod target;
mod validate;
mod volume_options;
mod warning;
mod yaml;

pub use change::{Change, ScaleTo};
pub use diff::{DiffLine, Mark, specs as diff_specs, texts as text_diff};
pub use document::{Document, ReadObject};
pub(in crate::action) use effects::placement::shortage;
pub use image::without_old_digest;
pub use mask::{mask_document, mask_env, mask_text, mask_to_edit};
pub use node::{NodeChange, changed_labels, labels_text, parse_labels};
pub use past::{KeptSpecs, PastDeploy, PastService, PastSpecs, WayBack, drift_of, past_deploys};
use rebase::rebase;
use references::follow_names;
pub use rollout::OwnPolicy;
pub use rollout::policy::{has_careful_policy, is_careful, replaces_own, update_policy};
pub use shell::{ApprovedShell, ShellPlan};
pub use shortage::Shortage;
use stack::ports_are_free;
pub(in crate::action) use stack::written_as;
pub use stack::{
    ApprovedStack, Blocker, CredentialHasher, Credentials, DotEnv, ForeignNetwork, KnownObjects,
    MadeIds, NodeImages, RecordedWrite, Recording, Rotation, SkipReason, StackAction, StackChange,
    StackObject, StackPlan, StackWarning, UnsetVariables, WriteTarget, WrittenObjects, id_of,
    ignored_silently, is_as_written, name_of, unused_networks,
};
use target::Called;
pub use target::Target;
pub use validate::{Adjustment, ApiVersion, DroppedField, Rejection, TemplateError};
pub use volume_options::{OptionChange, VolumeChange};
pub use warning::{Impact, OnFailure, Risk, Severity, Warning, WarningKey};
pub use yaml::{EditError, from_yaml, to_yaml};

use std::{cmp::Reverse, collections::HashSet};

use serde_json::Value;

use crate::{
    cluster::{Availability, Leaving, Role, Store, same_spec},
    grant::{ClusterNo, Grant, WriteGrant},
};

/// The planned change to a single object.
#[derive(Clone, Debug)]
pub struct Step {
    pub target: Target,
    /// The object's display name.
    pub name: String,
    /// The name that the user must type to confirm.
    pub typed: String,
    /// The object's version when the plan was built.
    pub version: u64,
    pub change: Change,
    /// The spec before the change.
    pub before: Value,
    /// The spec after the change.
    pub after: Value,
    /// The spec diff, with secrets masked.
    pub diff: Vec<DiffLine>,
    /// A summary of the effect on the object's tasks.
    pub touches: String,
    /// The equivalent `docker` command.
    pub command: String,
    /// For a node change, what happens to the tasks that are evicted from the node.
    pub leaving: Vec<Leaving>,
}

impl Step {
    /// Returns true if the object still has the spec that this step was planned from.
    ///
    /// Specs are compared semantically because managers may run different engine versions. For
    /// example, 29 writes `NoNewPrivileges: false` where 20.10 omits the field.
    pub fn is_unchanged_in(&self, now: &Document) -> bool {
        let is_same_version = !matches!(self.target, Target::New(..) | Target::Object(..))
            && now.version == self.version;
        is_same_version || same_spec(&now.spec, &self.before)
    }

    /// Returns the change to plan after someone else has modified the object. An edited spec is
    /// rebased so that only the user's edits are applied.
    pub fn change_again(&self, now: &Document) -> Change {
        let change = match self.change.parts().0 {
            Change::Spec(edited) => Change::Spec(Box::new(rebase(&self.before, edited, &now.spec))),
            change => change.clone(),
        };
        match self.change.parts().1 {
            Some(watch) => Change::Careful(Box::new(change), watch),
            None => change,
        }
    }

    /// Returns a short description of the step, such as `scale web 3 → 5`.
    pub fn title(&self) -> String {
        match (&self.change, change::replicas(&self.before), change::replicas(&self.after)) {
            (Change::Scale(_), Some(from), Some(to)) => {
                format!("scale {} {from} → {to}", self.name)
            }
            (Change::GoOn(_), ..) => format!("promote canary: {}", self.name),
            (change, _, _) => match &self.target {
                Target::New(kind, name) => format!("create {} {name}", kind.word()),
                Target::Object(kind, _) => {
                    format!("{} {} {}", change.verb(), kind.word(), self.name)
                }
                _ => {
                    let how = if change.parts().1.is_some() { " (canary)" } else { "" };
                    format!("{} {}{how}", change.verb(), self.name)
                }
            },
        }
    }
}

/// The kind of confirmation that a plan requires.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Confirm {
    /// The user must press `y`.
    Yes,
    /// The user must type this text, because the plan is dangerous.
    Type(String),
}

impl Confirm {
    /// Interprets a line that the user entered at a command-line prompt.
    pub fn parse_answer(&self, line: &str) -> Confirmation {
        let line = line.trim();
        let is_yes = ["y", "yes"].iter().any(|yes| line.eq_ignore_ascii_case(yes));
        match self {
            Self::Yes if is_yes => Confirmation::Yes,
            _ => Confirmation::Typed(line.to_owned()),
        }
    }

    /// Checks that the grant belongs to `cluster` and that the user gave the required confirmation.
    fn check<K>(
        &self,
        cluster: ClusterNo,
        grant: &Grant<K>,
        answer: &Confirmation,
    ) -> Result<(), NotApproved> {
        if grant.cluster() != cluster {
            return Err(NotApproved::OtherCluster);
        }
        let is_right = match (self, answer) {
            (Self::Yes, Confirmation::Yes) => !grant.wants_typing(),
            (Self::Type(word), Confirmation::Typed(typed)) => word == typed.trim(),
            _ => false,
        };
        if is_right { Ok(()) } else { Err(NotApproved::Answer) }
    }
}

/// The confirmation that the user gave.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Confirmation {
    /// The user pressed `y`.
    Yes,
    /// The user typed this text.
    Typed(String),
}

/// The reason that a plan was not approved.
#[derive(Clone, Copy, Debug, thiserror::Error, PartialEq, Eq)]
pub enum NotApproved {
    /// The plan is empty, or the confirmation does not match.
    #[error("the confirmation does not match")]
    Answer,
    /// The grant belongs to a different cluster.
    #[error("the plan is for a different cluster")]
    OtherCluster,
}

/// A preview of a change to one or more objects, awaiting confirmation.
#[derive(Clone, Debug)]
pub struct Plan {
    cluster: ClusterNo,
    /// The source document of each step, retained for replanning.
    documents: Vec<Document>,
    /// The number of running tasks that stop without a replacement.
    ending: u64,
    /// The number of running tasks that are replaced or stopped.
    restarting: u64,
    /// For a demotion, the number of reachable managers that remain.
    managers: Option<usize>,
    /// Warnings that the operator has seen in earlier versions of this plan.
    seen: HashSet<WarningKey>,
    /// A short description, such as `scale web 3 → 5`.
    pub title: String,
    /// One step per object.
    pub steps: Vec<Step>,
    /// The warnings, most severe first.
    pub warnings: Vec<Warning>,
    /// A `name: reason` message for each object that was skipped.
    pub refused: Vec<String>,
    pub confirm: Confirm,
}

/// A plan that the user has confirmed. Executors accept only this type, and only
/// [`Plan::approve`] can create it.
#[derive(Clone, Debug)]
pub struct Approved {
    plan: Plan,
}

impl Approved {
    pub fn plan(&self) -> &Plan {
        &self.plan
    }
}

impl Plan {
    /// Plans `change` for each of `documents`, which must be freshly read from `cluster`.
    pub fn new(cluster: ClusterNo, documents: &[Document], change: &Change, store: &Store) -> Self {
        let mut plan = Self {
            cluster,
            documents: Vec::new(),
            ending: 0,
            restarting: 0,
            managers: None,
            seen: HashSet::new(),
            title: String::new(),
            steps: Vec::new(),
            warnings: Vec::new(),
            refused: Vec::new(),
            confirm: Confirm::Yes,
        };
        // Simulate node changes in a copy of the store, so that each node's prediction accounts for
        // the other nodes in the plan.
        let several = documents.len() > 1;
        let mut ahead = match change {
            Change::Node(change) if several => Some((change, store.clone())),
            _ => None,
        };
        if let Some((change @ NodeChange::Availability(Availability::Drain), ahead)) = &mut ahead {
            change.foresee(documents, ahead);
        }
        let mut quorum_risk = None;
        for document in documents {
            let store = ahead.as_ref().map_or(store, |(_, ahead)| ahead);
            let called = Called::new(document, store);
            let after = change.check(document, store).and_then(|()| change.apply(document));
            let mut adjustments = Vec::new();
            let after = after.and_then(|after| match change.parts().0 {
                Change::Spec(_) => {
                    let mut after = follow_names(&document.spec, after, store)?;
                    adjustments = validate::check_edit(&mut after, &document.spec, store)
                        .map_err(|rejection| rejection.to_string())?;
                    match adjustments.first() {
                        Some(adjustment) if same_spec(&after, &document.spec) => {
                            Err(adjustment.to_string())
                        }
                        _ => Ok(after),
                    }
                }
                _ => Ok(after),
            });
            let after = after.and_then(|after| {
                ports_are_free(document, documents, &after, store).map(|()| after)
            });
            match after {
                Err(why) => plan.refused.push(format!("{}: {why}", called.shown)),
                Ok(after) => {
                    let prediction = effects::describe(document, &after, change, store);
                    if prediction.is_dangerous() {
                        plan.confirm = Confirm::Type(called.typed.clone());
                    }
                    let object = several.then(|| called.shown.clone());
                    let volumes = VolumeChange::find(&after, &[&document.spec]);
                    let risks = (prediction.risks.into_iter())
                        .chain(adjustments.into_iter().map(Risk::FieldAdjusted))
                        .chain(volumes.into_iter().map(Risk::VolumeOptionsIgnored));
                    for risk in risks {
                        // An impact that several drained nodes share is reported once, for the whole plan.
                        let is_impact = matches!(risk, Risk::Evicted { .. });
                        match plan.warnings.iter_mut().find(|other| is_impact && other.risk == risk)
                        {
                            Some(other) => other.object = None,
                            None => plan.warnings.push(Warning { object: object.clone(), risk }),
                        }
                    }
                    quorum_risk = prediction.quorum_risk;
                    plan.ending += prediction.stops;
                    plan.restarting += prediction.restarts;
                    plan.documents.push(document.clone());
                    plan.steps.push(Step {
                        target: document.target.clone(),
                        name: called.shown,
                        typed: called.typed,
                        version: document.version,
                        change: change.clone(),
                        diff: diff::specs(&document.spec, &after),
                        touches: prediction.summary,
                        command: command::docker(document, &called.argument, &after, change),
                        before: document.spec.clone(),
                        after,
                        leaving: prediction.leaving,
                    });
                    if let Some((change, ahead)) = &mut ahead {
                        change.foresee(std::slice::from_ref(document), ahead);
                    }
                }
            }
        }
        plan.warnings.extend(quorum_risk.map(Warning::from));
        if let Some(lists) = store.unread().unjudged() {
            plan.warnings.insert(0, Risk::IncompleteData { lists }.into());
        }
        plan.warnings.sort_by_key(|warning| Reverse(warning.severity()));
        if *change == Change::Node(NodeChange::Role(Role::Worker)) {
            let demoted = plan.documents.iter().filter_map(|document| document.target.node());
            plan.managers = Some(demoted.fold(store.quorum(), |all, id| all.without(id)).kept());
        }
        if plan.steps.len() > 1 {
            plan.confirm = Confirm::Type(change::many(&plan.steps));
        }
        plan.title = change.title(&plan.steps, documents);
        plan
    }

    /// Returns the cluster that the plan was built for. It can't be applied to any other cluster.
    pub fn cluster(&self) -> ClusterNo {
        self.cluster
    }

    /// Adds a risk that can't be derived from the cluster's state.
    pub fn warn(&mut self, risk: Risk) {
        if risk.severity() == Severity::Danger {
            self.ask_typing();
        }
        self.warnings.push(risk.into());
        self.warnings.sort_by_key(|warning| Reverse(warning.severity()));
    }

    /// Returns true if there is nothing to apply.
    pub fn is_empty(&self) -> bool {
        self.steps.is_empty()
    }

    /// Requires a typed confirmation. Dangerous plans already require one.
    pub fn ask_typing(&mut self) {
        if let (Confirm::Yes, Some(step)) = (&self.confirm, self.steps.first()) {
            self.confirm = Confirm::Type(step.typed.clone());
        }
    }

    /// Approves the plan for execution.
    ///
    /// # Errors
    /// Fails if the grant is for another cluster, the confirmation is wrong, or the plan is empty.
    pub fn approve(
        self,
        grant: &WriteGrant,
        answer: &Confirmation,
    ) -> Result<Approved, NotApproved> {
        self.confirm.check(self.cluster, grant, answer)?;
        if self.is_empty() { Err(NotApproved::Answer) } else { Ok(Approved { plan: self }) }
    }
}
