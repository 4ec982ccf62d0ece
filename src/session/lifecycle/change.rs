//! Turns a request to change services, nodes or other objects into a plan.

use std::collections::BTreeSet;

use serde_json::Value;
use skep_action::{
    plan::{
        CanaryError, Change, Document, FlagError, NodeChange, Notation, Plan, ResolvedImage,
        ServiceHistory, Target, Warning, WarningId, update_policy,
    },
    spec::image::{drops_only_digest, image_of},
};
use skep_cluster::{
    NodeId, RegistryError, Service, Store, Subject, grant::ClusterNo, spec::same_spec,
};
use skep_engine::connect::registry_of;

use super::{
    Adjustment, Attendance, ChangeRequest, Intent, OperationError, Read, RegistryUse, Scope,
    Situation,
};
use crate::{ManagerStatus, Reachability};

/// The write that gives a service its own update policy back after a canary rollout.
#[derive(Clone, Debug)]
pub struct PolicyRestore {
    pub target: Target,
    pub change: Change,
    /// True if an interrupted canary rollout had already left its policy in the spec.
    pub is_left_over: bool,
}

#[derive(Clone, Debug)]
pub(super) struct ChangeDraft {
    request: ChangeRequest,
    /// The objects to plan for, once the scope has been resolved.
    targets: Option<Vec<Target>>,
    /// True if the targets are only a part of the scope, such as those that have met a conflict.
    is_narrowed: bool,
    /// The objects as they were last read.
    documents: Vec<Document>,
    /// False while `documents` are missing or known to be outdated.
    has_documents: bool,
    /// For a rollback, the history of each target that has been read so far.
    histories: Vec<ServiceHistory>,
    image: Option<ResolvedImage>,
    pub policy_restore: Option<PolicyRestore>,
    pub notices: Vec<String>,
}

impl ChangeDraft {
    pub fn new(request: ChangeRequest) -> Self {
        let documents = match &request.scope {
            Scope::Document(document) => vec![(**document).clone()],
            Scope::Targets(_) | Scope::Stacks(_) => Vec::new(),
        };
        Self {
            request,
            targets: None,
            is_narrowed: false,
            has_documents: !documents.is_empty(),
            documents,
            histories: Vec::new(),
            image: None,
            policy_restore: None,
            notices: Vec::new(),
        }
    }

    pub fn names_targets(&self) -> bool {
        !matches!(self.request.scope, Scope::Stacks(_))
    }

    pub fn requested_change(&self) -> Option<(&Change, &[Document])> {
        let Intent::Change(change) = &self.request.intent else { return None };
        Some((change, &self.documents))
    }

    pub fn documents(&self) -> &[Document] {
        &self.documents
    }

    /// Returns the objects that the scope stands for in `store`.
    fn resolve_scope(&self, store: &Store) -> Result<Vec<Target>, OperationError> {
        match &self.request.scope {
            Scope::Targets(targets) => Ok(targets.clone()),
            Scope::Document(document) => Ok(vec![document.target.clone()]),
            Scope::Stacks(names) => {
                let mut targets = Vec::new();
                for name in names {
                    let stack = store.relations().stack(name);
                    let stack = stack.ok_or_else(|| OperationError::NoSuchStack(name.clone()))?;
                    targets.extend(stack.services.iter().cloned().map(Target::from));
                }
                Ok(targets)
            }
        }
    }

    pub fn next_read(&mut self, store: &Store) -> Result<Option<Read>, OperationError> {
        let targets = match &self.targets {
            Some(targets) => targets,
            None => self.targets.insert(self.resolve_scope(store)?),
        };

        if matches!(self.request.intent, Intent::RollBack) {
            let mut services = targets.iter().filter_map(Target::service);
            return Ok(services.nth(self.histories.len()).cloned().map(Read::History));
        }
        if !self.has_documents {
            return Ok(Some(Read::Documents(targets.clone())));
        }

        let RegistryUse::Always(options) = self.request.registry else { return Ok(None) };
        let Some(document) = self.documents.first().filter(|_| self.image.is_none()) else {
            return Ok(None);
        };
        let image = self.plain_change(store)?.resulting_image(document);
        Ok(image.map(|image| Read::Image { image, queries_registry: options.queries_registry }))
    }

    pub fn image_to_resolve(&self, plan: &Plan) -> Option<Read> {
        let is_due =
            matches!(self.request.registry, RegistryUse::ForNewImage) && self.image.is_none();
        let image = plan.unresolved_image().filter(|_| is_due)?;
        Some(Read::Image { image: image.to_owned(), queries_registry: true })
    }

    pub fn accept_documents(&mut self, documents: Vec<Document>) {
        // An edit was made to the spec as it was read before, and must not revert what is new.
        if let (Intent::Change(change), [before], [current]) =
            (&mut self.request.intent, self.documents.as_slice(), documents.as_slice())
        {
            *change = change.rebased(&before.spec, &current.spec);
        }

        self.documents = documents;
        self.has_documents = true;
    }

    pub fn accept_history(&mut self, history: ServiceHistory) {
        self.histories.push(history);
        self.documents = self.histories.iter().map(|history| history.document.clone()).collect();
        self.has_documents = true;
    }

    /// Accepts the registry's response, unless the request can't do without what is missing in it.
    pub fn accept_image(&mut self, mut resolved: ResolvedImage) -> Result<(), OperationError> {
        let RegistryUse::Always(options) = self.request.registry else {
            self.image = Some(resolved);
            return Ok(());
        };
        if !options.resolves_tag {
            resolved.manifest.take_if(|manifest| *manifest != Err(RegistryError::LoginRejected));
        }

        // Without its digest, the tag may name an older build that a node still has.
        let current = self.documents.first().and_then(|document| image_of(&document.spec));
        if let Some(Err(error)) = &resolved.manifest
            && current.is_some_and(|current| drops_only_digest(current, &resolved.image))
        {
            return Err(OperationError::DigestWouldBeLost(resolved.image, error.clone()));
        }

        let registry = registry_of(&resolved.image).to_owned();
        match &resolved.login {
            Err(reason) if options.stores_login => {
                return Err(OperationError::LoginUnreadable { registry, reason: reason.clone() });
            }
            Ok(None) if options.stores_login => {
                self.notices
                    .push(format!("No login is sent, because you have none for {registry}."));
            }
            _ => {}
        }
        self.image = Some(ResolvedImage { stores_login: options.stores_login, ..resolved });
        Ok(())
    }

    /// Returns the requested change, without its canary rollout and its resolved image.
    fn plain_change(&self, store: &Store) -> Result<Change, OperationError> {
        match (&self.request.intent, self.documents.first()) {
            (Intent::Change(change), _) => Ok(change.clone()),
            (Intent::Flags(flags), Some(document)) => Ok(flags.change(document, store)?),
            (Intent::Flags(_), None) => Err(OperationError::Refused(Vec::new())),
            (Intent::RollBack, _) => Ok(Change::UndoLastUpdate(self.histories.as_slice().into())),
        }
    }

    pub fn build(
        &mut self,
        cluster: ClusterNo,
        situation: Situation<'_>,
    ) -> Result<Plan, OperationError> {
        let mut change = self.plain_change(situation.store)?;
        if self.request.canary.is_some() {
            self.policy_restore = self.find_policy_restore(&change, situation.store);
        }
        if let Some(image) = &self.image {
            change = Change::Resolved(Box::new(change), Box::new(image.clone()));
        }
        let mut plan = plan_change(cluster, &self.documents, &change, situation);
        self.check_registry_error(&plan)?;

        if let Some(watch) = self.request.canary.filter(|_| !plan.is_empty()) {
            match plan.check_canary(watch) {
                Ok(()) => {
                    let canary = change.with_canary(Some(watch));
                    plan = plan_change(cluster, &self.documents, &canary, situation);
                }
                // The policy that is already in the spec makes this a canary rollout.
                Err(error @ CanaryError::AlreadyCanary(_)) => {
                    self.request.canary = None;
                    self.notices.push(error.to_string());
                }
                Err(error) => return Err(error.into()),
            }
        }

        if let Intent::Flags(flags) = &self.request.intent {
            plan.requested_unmounts = flags.unmounted_targets();
            plan.notation = Notation::Flags;
        }
        self.report_unmatched_removals(&mut plan, situation.store)?;
        Ok(if self.names_targets() { plan } else { plan.for_members_of_stack() })
    }

    fn report_unmatched_removals(
        &mut self,
        plan: &mut Plan,
        store: &Store,
    ) -> Result<(), FlagError> {
        let (Intent::Flags(flags), Some(document)) = (&self.request.intent, self.documents.first())
        else {
            return Ok(());
        };
        for risk in flags.unmatched_removals(document, store)? {
            // A plan that writes nothing is not shown.
            if !plan.is_empty() {
                plan.warn(risk);
            } else if !self.notices.contains(&risk.to_string()) {
                self.notices.push(risk.to_string());
            }
        }
        Ok(())
    }

    /// Fails if `plan` is empty only because the registry has not answered, and that matters.
    fn check_registry_error(&self, plan: &Plan) -> Result<(), OperationError> {
        if let RegistryUse::Always(options) = self.request.registry
            && let Some(ResolvedImage { image, manifest: Some(Err(error)), .. }) = &self.image
            && (options.requires_digest || !options.resolves_tag)
            && plan.is_empty()
        {
            return Err(OperationError::Unresolved(image.clone(), error.clone()));
        }
        Ok(())
    }

    /// Returns the update policy that the only service must get back after a requested canary.
    fn find_policy_restore(&self, change: &Change, store: &Store) -> Option<PolicyRestore> {
        let document = self.documents.first()?;
        let requested = update_policy(change.edited_spec().unwrap_or(&document.spec));

        let service = document.target.service().and_then(|id| store.service(id));
        let left_over = service
            .filter(|_| requested == update_policy(&document.spec))
            .and_then(Service::policy_before_canary);
        Some(PolicyRestore {
            target: document.target.clone(),
            is_left_over: left_over.is_some(),
            change: Change::Policy(left_over.unwrap_or_else(|| requested.clone()).into()),
        })
    }

    pub fn adjust(&mut self, adjustment: Adjustment, shown: &Plan) -> Result<(), OperationError> {
        match adjustment {
            Adjustment::ToggleCanary(_) if self.request.canary.is_some() => {
                self.request.canary = None;
            }
            Adjustment::ToggleCanary(watch) => {
                shown.check_canary(watch)?;
                self.request.canary = Some(watch);
            }
            Adjustment::Fix(fix) => {
                let fixed = shown.fixed_change(fix).ok_or(OperationError::NotAdjustable)?;
                self.request.intent = Intent::Change(fixed.unmodified().clone());

                // The fixed change holds the whole spec of the only service that is written.
                let is_written = |target: &Target| shown.steps.iter().any(|s| s.target == *target);
                self.documents.retain(|document| is_written(&document.target));
                self.keep_only_documents();
            }
            Adjustment::StoreLogin => match &mut self.image {
                Some(image) if shown.may_need_login() => image.stores_login = true,
                _ => return Err(OperationError::NotAdjustable),
            },
            Adjustment::RotateConfigs | Adjustment::ToggleExclusion(_) => {
                return Err(OperationError::NotAdjustable);
            }
        }
        Ok(())
    }

    pub fn changed_inputs(&self, attendance: Attendance, store: &Store) -> Vec<String> {
        let mut changed = self.changed_members(store);

        // Unattended, a changed target must fail, which its write does with a conflict.
        if attendance == Attendance::Attended {
            let documents = self.documents.iter().filter(|document| is_changed(document, store));
            changed.extend(documents.map(|document| document.name.clone()));
        }
        changed.into_iter().collect()
    }

    /// Returns the names of the services that have joined or left the stacks of the scope.
    fn changed_members(&self, store: &Store) -> BTreeSet<String> {
        if self.names_targets() || self.is_narrowed {
            return BTreeSet::new();
        }
        let members = self.resolve_scope(store).unwrap_or_default();

        let is_read = |target: &&Target| self.documents.iter().any(|d| d.target == **target);
        let joined = members.iter().filter(|target| !is_read(target)).filter_map(Target::service);
        let left = self.documents.iter().filter(|document| !members.contains(&document.target));
        let joined = joined.map(|id| store.name_of(&Subject::Service(id.clone())).to_string());
        joined.chain(left.map(|document| document.name.clone())).collect()
    }

    pub fn forget_inputs(&mut self) {
        self.targets.take_if(|_| !self.is_narrowed);
        self.has_documents = false;
        self.histories.clear();
    }

    pub fn retry_with(&mut self, documents: Vec<Document>) {
        self.accept_documents(documents);
        self.histories.clear();
        self.keep_only_documents();
    }

    /// Limits all later plans to the objects in `documents`.
    fn keep_only_documents(&mut self) {
        self.targets = Some(self.documents.iter().map(|d| d.target.clone()).collect());
        self.is_narrowed = true;
    }
}

/// Returns true if `store` has a newer version of the service in `document`, with another spec.
fn is_changed(document: &Document, store: &Store) -> bool {
    let service = document.target.service().and_then(|id| store.service(id));
    let newer = service.filter(|service| service.version > document.version);
    let spec = newer.and_then(|service| serde_json::from_str::<Value>(&service.spec).ok());
    spec.is_some_and(|spec| !same_spec(&spec, &document.spec))
}

/// Plans `change` for `documents`, including its effect on skep's own connection.
fn plan_change(
    cluster: ClusterNo,
    documents: &[Document],
    change: &Change,
    situation: Situation<'_>,
) -> Plan {
    let mut plan = Plan::new(cluster, documents, change, situation.store);

    let connected = NodeId::from(&*situation.store.info().manager_id);
    let demotes_connected = change.node().is_some_and(NodeChange::demotes)
        && plan.steps.iter().any(|step| step.target.node() == Some(&connected));
    if demotes_connected {
        plan.warn(connection_risk(&connected, situation));
    }
    plan
}

/// Returns what becomes of skep's connection once the manager `connected` is demoted.
fn connection_risk(connected: &NodeId, Situation { store, managers }: Situation<'_>) -> Warning {
    let can_take_over = |manager: &&ManagerStatus| {
        manager.node.as_deref() != Some(connected.as_str())
            && matches!(
                manager.reachability,
                Reachability::Ready { .. } | Reachability::InUse { .. }
            )
    };
    let successor = match Vec::from_iter(managers.iter().filter(can_take_over)).as_slice() {
        [manager] => manager.endpoint.as_str(),
        [_, ..] => "another one",
        [] => {
            let others = store.nodes().filter(|node| {
                node.manager.is_some()
                    && node.id != *connected
                    && store.quorum().has_active_vote(&node.id)
            });
            let mut other_managers: Vec<String> =
                others.map(|node| node.hostname.to_string()).collect();
            other_managers.sort_unstable();
            let text = format!(
                "skep will lose its only connection to this Swarm. First connect to another \
                 manager with -H: {}.",
                other_managers.join(", ")
            );
            return Warning::danger(WarningId::ConnectionLost, text);
        }
    };
    let text = format!("skep is connected to this manager and will switch to {successor}.");
    Warning::note(WarningId::ConnectionMoves, text)
}
