//! The operations that can be planned. Each module holds everything that is specific to its
//! operation, and [`Change`] selects one.
//!
//! Code outside this module asks a change for its [`Profile`] and does not match on its variants.

mod create;
mod create_network;
mod deploy;
mod edit;
mod force;
mod maintenance;
mod node;
mod policy;
mod remove;
mod rollback;
mod scale;
mod stop;
mod update_image;

use std::{sync::Arc, time::Duration};

use serde_json::Value;

use super::{ResolvedImage, ServiceHistory, Step};
use crate::{
    plan::{
        effects::{Prediction, SpecUpdate, predict_update},
        object::{
            Credentials, Document, Names, Profile, Refusal, Request, Target,
            command::update_command,
            policy::{canary_policy, set_policy, update_policy},
        },
    },
    spec::{Adjustment, rebase::rebase},
};
pub use create_network::NewNetwork;
pub use maintenance::MaintenanceWrite;
pub(in crate::plan) use node::predict_drain;
pub use node::{LabelError, NodeChange, NodeChangeState, diff_labels, format_labels, parse_labels};
pub use scale::{ScaleError, ScaleTo};
use skep_cluster::Store;

/// A requested change to a service, node or other Swarm object.
#[derive(Clone, Debug, PartialEq)]
pub enum Change {
    /// Sets the replica count.
    Scale(ScaleTo),
    /// Sets a separate replica count for each service.
    ScaleEach(Vec<(Target, ScaleTo)>),
    /// Stops all tasks, and records in the spec how to start them again.
    Stop,
    /// Starts a stopped service on the node that has its local data.
    Start,
    /// Starts a stopped service on any node.
    StartUnpinned,
    /// Sets the image.
    Image(String),
    /// Replaces all tasks without changing their configuration.
    Force,
    /// Asks the engine to roll back to the previous spec.
    Rollback,
    /// Undoes the last update that a user has made to each of these services. The engine's previous
    /// spec is not always the one from before that update.
    UndoLastUpdate(Arc<[ServiceHistory]>),
    /// Replaces the spec with an edited copy.
    Spec(Box<Value>),
    /// Creates a service with this spec.
    Create(Box<Value>),
    /// Creates an overlay network.
    CreateNetwork(Box<NewNetwork>),
    /// Replaces the spec with an earlier version.
    Restore(Box<Value>),
    /// Reverts one write and preserves any changes made since. Holds the spec that was written and
    /// the spec that it replaced.
    Undo(Box<Value>, Box<Value>),
    /// Applies the inner change as a canary rollout, monitoring each task for the given duration.
    Canary(Box<Self>, Duration),
    /// Applies the inner change with the digest, platforms and login of its new image. A canary
    /// wraps this variant, never the reverse.
    Resolved(Box<Self>, Box<ResolvedImage>),
    /// Sets the update policy. Null selects the engine's default.
    Policy(Box<Value>),
    /// Promotes a canary rollout by setting the update policy for the remaining tasks.
    PromoteCanary(Box<Value>),
    /// Changes a node.
    Node(NodeChange),
    /// Performs one step of a graceful drain or a rebalance.
    Maintenance(MaintenanceWrite),
    /// Creates or updates an object as part of a stack deploy.
    Deploy(Option<Credentials>),
    /// Creates a secret or config outside a deploy.
    CreateContent,
    /// Points a service at another version of a secret or config.
    Rotate,
    /// Removes the object, either on its own or as part of a stack deploy.
    Remove,
}

/// The behavior of one kind of change.
pub(in crate::plan) trait Operation {
    fn profile(&self) -> Profile;

    /// Returns the spec that results from the operation. Unrelated fields are preserved.
    fn apply(&self, document: &Document) -> Result<Value, Refusal>;

    /// Returns the equivalent `docker` command. `name` identifies the object and is not quoted.
    fn command(&self, document: &Document, name: &str, after: &Value) -> String;

    /// Checks that the operation is possible and safe in the cluster's current state.
    fn check(&self, _document: &Document, _store: &Store) -> Result<(), Refusal> {
        Ok(())
    }

    /// Completes the resulting spec from the cluster's state. This validates user input, and
    /// adjusts the spec as the engine will.
    fn validate(
        &self,
        _document: &Document,
        _after: &mut Value,
        _store: &Store,
    ) -> Result<Vec<Adjustment>, Refusal> {
        Ok(Vec::new())
    }

    /// Predicts the effect on tasks. The prediction also determines whether the user must type the
    /// object's name to confirm. The default covers any update of a service's spec.
    fn predict(&self, update: SpecUpdate<'_>, store: &Store) -> Prediction {
        predict_update(update, store)
    }

    /// Returns a title for `step` if the verb and the object's name are not enough.
    fn title(&self, _step: &Step) -> Option<String> {
        None
    }

    /// Returns the image reference as the user typed it.
    fn typed_image(&self) -> Option<&str> {
        None
    }
}

impl Change {
    /// Returns the operation that implements this change. A canary or a resolved image only
    /// modifies its operation. A change that differs between objects needs [`Self::for_object`]
    /// first, for anything but its profile.
    pub(in crate::plan) fn operation(&self) -> Box<dyn Operation + '_> {
        match self {
            Self::Scale(to) => Box::new(*to),
            Self::ScaleEach(_) => Box::new(ScaleTo::By(0)),
            Self::Stop => Box::new(stop::Stop),
            Self::Start => Box::new(stop::Start { pins: true }),
            Self::StartUnpinned => Box::new(stop::Start { pins: false }),
            Self::Image(image) => Box::new(update_image::UpdateImage(image)),
            Self::Force => Box::new(force::Force),
            Self::Rollback | Self::UndoLastUpdate(_) => Box::new(rollback::Rollback),
            Self::Spec(edited) => Box::new(edit::Edit(edited)),
            Self::Create(spec) => Box::new(create::Create(spec)),
            Self::CreateNetwork(network) => Box::new(&**network),
            Self::Restore(earlier) => Box::new(rollback::Restore(earlier)),
            Self::Undo(written, before) => Box::new(rollback::Undo { written, before }),
            Self::Canary(change, _) | Self::Resolved(change, _) => change.operation(),
            Self::Policy(policy) => Box::new(policy::SetPolicy { policy, is_promotion: false }),
            Self::PromoteCanary(policy) => {
                Box::new(policy::SetPolicy { policy, is_promotion: true })
            }
            Self::Node(change) => Box::new(node::OnNode(change.operation())),
            Self::Maintenance(write) => Box::new(write),
            Self::Deploy(_) => Box::new(deploy::Deploy(Names::all("deploy"))),
            Self::CreateContent => Box::new(deploy::Deploy(Names::all("create"))),
            Self::Rotate => {
                Box::new(deploy::Deploy(Names { verb: "update", ..Names::all("rotate") }))
            }
            Self::Remove => Box::new(remove::Remove),
        }
    }

    pub fn profile(&self) -> Profile {
        self.operation().profile()
    }

    /// Returns what this change means for the object in `document`.
    pub(in crate::plan) fn for_object(
        &self,
        document: &Document,
        store: &Store,
    ) -> Result<Self, Refusal> {
        let own = match self.unmodified() {
            Self::ScaleEach(counts) => {
                let count = counts.iter().find(|(target, _)| *target == document.target);
                Self::Scale(count.map_or(ScaleTo::By(0), |(_, to)| *to))
            }
            Self::UndoLastUpdate(histories) => {
                match histories.iter().find(|history| history.document.target == document.target) {
                    Some(history) => history.last_update_undo(store)?,
                    None => Self::Rollback,
                }
            }
            _ => return Ok(self.clone()),
        };
        Ok(own.with_modifiers_of(self))
    }

    /// Returns the change to plan after someone else has changed the spec `before` to `current`. An
    /// edited spec is rebased so that only the user's edits are applied.
    #[must_use]
    pub fn rebased(&self, before: &Value, current: &Value) -> Self {
        let Some(edited) = self.edited_spec() else { return self.clone() };
        Self::Spec(Box::new(rebase(before, edited, current))).with_modifiers_of(self)
    }

    /// Returns the spec that results from this change. Unrelated fields are preserved.
    ///
    /// # Errors
    /// Fails if the change does not apply to this object or would have no effect.
    pub fn apply(&self, document: &Document) -> Result<Value, Refusal> {
        if let (Self::Image(_), Some(resolved)) = (self.unmodified(), self.resolved_image()) {
            resolved.require_digest_for_same_tag(&document.spec)?;
        }
        let result = self.operation().apply(document);
        let mut spec = match self.resolved_image() {
            Some(resolved) => resolved.apply(&document.spec, result)?,
            None => result?,
        };
        if let Some(monitor) = self.split_canary().1 {
            let policy = canary_policy(update_policy(&spec), monitor);
            set_policy(&mut spec, &policy);
        }
        Ok(spec)
    }

    /// Describes the write that gives the object in `document` the spec `after`.
    pub(in crate::plan) fn update<'a>(
        &self,
        document: &'a Document,
        after: &'a Value,
    ) -> SpecUpdate<'a> {
        let profile = self.profile();
        let canary = self.split_canary().1;
        SpecUpdate { document, after, profile, canary, typed_image: None }
    }

    /// Predicts the effect of this change, which gives the object in `document` the spec `after`.
    pub(in crate::plan) fn predict(
        &self,
        document: &Document,
        after: &Value,
        store: &Store,
    ) -> Prediction {
        let operation = self.operation();
        let update =
            SpecUpdate { typed_image: operation.typed_image(), ..self.update(document, after) };
        operation.predict(update, store)
    }

    /// Returns the equivalent `docker` command.
    pub(in crate::plan) fn command(
        &self,
        document: &Document,
        name: &str,
        after: &Value,
    ) -> String {
        let stores_login = self.resolved_image().is_some_and(|resolved| resolved.stores_login);
        let build = |after: &Value| {
            if self.is_canary() || stores_login {
                // The operation's own command may have no flags for the update policy or the login.
                update_command(document, name, after)
            } else {
                self.operation().command(document, name, after)
            }
        };
        match self.resolved_image() {
            Some(resolved) => resolved.command(&document.spec, after, build),
            None => build(after),
        }
    }

    /// Returns a short description of `step`, such as `scale web 3 → 5`.
    pub(in crate::plan) fn title(&self, step: &Step) -> String {
        let verb = self.verb();
        let name = &step.name;
        self.operation().title(step).unwrap_or_else(|| match &step.target {
            Target::New(kind, name) => format!("create {} {name}", kind.as_str()),
            Target::Object(kind, _) => format!("{verb} {} {name}", kind.as_str()),
            Target::Service(_) if self.is_canary() => format!("{verb} {name} (canary)"),
            Target::Service(_) | Target::Node(_) => format!("{verb} {name}"),
        })
    }

    /// Returns the phrase that precedes the object's name in a title, such as `update image of`.
    pub fn verb(&self) -> &'static str {
        self.profile().names.verb
    }

    /// Returns the value of the `action` field in the audit file.
    pub fn audit_name(&self) -> &'static str {
        self.profile().names.audit
    }

    /// Returns the name that is stored in the spec history.
    pub fn history_name(&self) -> &'static str {
        self.profile().names.history
    }

    /// Returns true if the change creates or updates an object in a stack deploy.
    pub fn is_deploy(&self) -> bool {
        self.profile().request == Request::Deploy
    }

    /// Returns true if the change is the engine's own rollback.
    pub fn is_engine_rollback(&self) -> bool {
        self.profile().request == Request::Rollback
    }

    pub fn is_removal(&self) -> bool {
        self.profile().request == Request::Remove
    }

    pub fn is_canary(&self) -> bool {
        self.split_canary().1.is_some()
    }

    /// Returns true if the change promotes a canary rollout.
    pub fn is_promotion(&self) -> bool {
        matches!(self, Self::PromoteCanary(_))
    }

    /// Returns the underlying change and, for a canary rollout, how long each task is monitored.
    pub fn split_canary(&self) -> (&Self, Option<Duration>) {
        let Self::Canary(change, monitor) = self else { return (self, None) };
        (change, Some(*monitor))
    }

    /// Returns this change as a canary rollout if `monitor` is set.
    #[must_use]
    pub fn with_canary(self, monitor: Option<Duration>) -> Self {
        match monitor {
            Some(monitor) => Self::Canary(Box::new(self), monitor),
            None => self,
        }
    }

    /// Returns the registry's response for the image that this change sets.
    pub fn resolved_image(&self) -> Option<&ResolvedImage> {
        let Self::Resolved(_, resolved) = self.split_canary().0 else { return None };
        Some(resolved)
    }

    /// Returns the change without its canary rollout and its resolved image.
    pub fn unmodified(&self) -> &Self {
        match self {
            Self::Canary(change, _) | Self::Resolved(change, _) => change.unmodified(),
            _ => self,
        }
    }

    /// Returns this change with the canary rollout and the resolved image of `other`.
    pub(in crate::plan) fn with_modifiers_of(self, other: &Self) -> Self {
        let change = match other.resolved_image() {
            Some(resolved) => Self::Resolved(Box::new(self), Box::new(resolved.clone())),
            None => self,
        };
        change.with_canary(other.split_canary().1)
    }

    /// Returns the change to a node, if this is one.
    pub fn node(&self) -> Option<&NodeChange> {
        let Self::Node(change) = self else { return None };
        Some(change)
    }

    /// Returns the spec that the user edited, if this change writes one.
    pub fn edited_spec(&self) -> Option<&Value> {
        let Self::Spec(edited) = self.unmodified() else { return None };
        Some(edited)
    }

    /// Returns the complete spec that this change writes, if it does not derive one.
    pub fn replacement_spec(&self) -> Option<&Value> {
        let (Self::Spec(spec) | Self::Restore(spec)) = self.unmodified() else { return None };
        Some(spec)
    }

    /// Returns the registry credentials to send with a deploy, if any.
    pub fn credentials(&self) -> Option<&str> {
        let Self::Deploy(credentials) = self.split_canary().0 else { return None };
        credentials.as_ref().map(|auth| auth.0.as_str())
    }
}
