//! A plan: what a write will change, what it touches and what could go wrong, before it happens.
//!
//! Pure: plans are made from documents just read and the store, shown, and then [`Plan::approve`]d
//! into the only thing an executor takes.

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
mod stack;
mod target;
mod validate;
mod volume_options;
mod warning;
mod yaml;

pub use change::{Change, ScaleTo};
pub use diff::{DiffLine, Mark, specs as diff_specs, texts as text_diff};
pub use document::{Document, ReadObject};
pub use effects::placement::Shortage;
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

/// One object's part of a plan.
#[derive(Clone, Debug)]
pub struct Step {
    /// The object.
    pub target: Target,
    /// Its name.
    pub name: String,
    /// The name to type as a confirmation.
    pub typed: String,
    /// The version the plan was made from.
    pub version: u64,
    /// The change.
    pub change: Change,
    /// The spec as read.
    pub before: Value,
    /// The spec as it will be.
    pub after: Value,
    /// The difference, secrets masked.
    pub diff: Vec<DiffLine>,
    /// Its effect on the tasks, in words.
    pub touches: String,
    /// The `docker` command that does the same.
    pub command: String,
    /// For a change of a node: what becomes of the tasks that leave it.
    pub leaving: Vec<Leaving>,
}

impl Step {
    /// Whether its object still has the spec that it was planned from. Another manager may tell that in the notation of
    /// another engine version: 29 writes `NoNewPrivileges: false` where 20.10 writes nothing.
    pub fn is_unchanged_in(&self, now: &Document) -> bool {
        let is_same_version = !matches!(self.target, Target::New(..) | Target::Object(..))
            && now.version == self.version;
        is_same_version || same_spec(&now.spec, &self.before)
    }

    /// The change to plan for an object that somebody else has changed since: of an edited spec only the edit.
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

    /// `scale web 3 → 5`.
    pub fn title(&self) -> String {
        match (&self.change, change::replicas(&self.before), change::replicas(&self.after)) {
            (Change::Scale(_), Some(from), Some(to)) => {
                format!("scale {} {from} → {to}", self.name)
            }
            (Change::GoOn(_), ..) => format!("go on at full speed: {}", self.name),
            (change, _, _) => match &self.target {
                Target::New(kind, name) => format!("create {} {name}", kind.word()),
                Target::Object(kind, _) => {
                    format!("{} {} {}", change.verb(), kind.word(), self.name)
                }
                _ => {
                    let how = if change.parts().1.is_some() { " carefully" } else { "" };
                    format!("{} {}{how}", change.verb(), self.name)
                }
            },
        }
    }
}

/// Confirmation that a plan needs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Confirm {
    /// `y`.
    Yes,
    /// The typed name of the object, since the plan is dangerous.
    Type(String),
}

impl Confirm {
    /// Whether the grant is the one of this cluster, and the answer the one that is asked for.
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

/// Answer of the user.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Confirmation {
    /// `y`.
    Yes,
    /// The typed name.
    Typed(String),
}

/// Why a plan was not approved.
#[derive(Clone, Copy, Debug, thiserror::Error, PartialEq, Eq)]
pub enum NotApproved {
    /// There is nothing to do, or the answer is not the one it asks for.
    #[error("the answer is not the one the plan asks for")]
    Answer,
    /// The grant is another cluster's.
    #[error("the plan was made for another cluster")]
    OtherCluster,
}

/// A plan, ready to be shown.
#[derive(Clone, Debug)]
pub struct Plan {
    cluster: ClusterNo,
    /// The documents of its steps, to plan them in another way.
    documents: Vec<Document>,
    /// Running tasks that end with it, and get none in their place.
    ending: u64,
    /// Running tasks that are replaced or stopped.
    restarting: u64,
    /// Number of reachable managers that a demotion leaves.
    managers: Option<usize>,
    /// Warnings that the operator has seen in earlier versions of this plan.
    seen: HashSet<WarningKey>,
    /// `scale web 3 → 5`.
    pub title: String,
    /// One an object.
    pub steps: Vec<Step>,
    /// The warnings, most severe first.
    pub warnings: Vec<Warning>,
    /// Objects that are left out, and why.
    pub refused: Vec<String>,
    /// Confirmation it needs.
    pub confirm: Confirm,
}

/// A plan that the user confirmed. Executors take nothing else, and only [`Plan::approve`] makes
/// one.
#[derive(Clone, Debug)]
pub struct Approved {
    plan: Plan,
}

impl Approved {
    /// The approved plan.
    pub fn plan(&self) -> &Plan {
        &self.plan
    }
}

impl Plan {
    /// Plans `change` for each of `documents` of a cluster, as they were just read.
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
        // Nodes of one plan are not judged as if the others stayed as they are.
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
                    plan.warnings
                        .extend(risks.map(|risk| Warning { object: object.clone(), risk }));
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

    /// The cluster whose documents it was made from, and the only one it may be carried out on.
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

    /// Whether there is anything to do.
    pub fn is_empty(&self) -> bool {
        self.steps.is_empty()
    }

    /// Asks for a typed confirmation, as dangerous plans do by themselves.
    pub fn ask_typing(&mut self) {
        if let (Confirm::Yes, Some(step)) = (&self.confirm, self.steps.first()) {
            self.confirm = Confirm::Type(step.typed.clone());
        }
    }

    /// Turns the plan into what an executor takes, if the grant is its cluster's and the answer the one
    /// it asks for.
    ///
    /// # Errors
    /// The reason for which it is not approved.
    pub fn approve(
        self,
        grant: &WriteGrant,
        answer: &Confirmation,
    ) -> Result<Approved, NotApproved> {
        self.confirm.check(self.cluster, grant, answer)?;
        if self.is_empty() { Err(NotApproved::Answer) } else { Ok(Approved { plan: self }) }
    }
}
