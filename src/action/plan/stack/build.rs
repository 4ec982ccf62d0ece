//! Builds a plan of several writes. Each request has a builder, which lists the checks that apply
//! to it in the order in which their warnings appear.

use std::collections::HashSet;

use serde_json::Value;
use skep_base::sort::SharedSort;
use skep_cluster::{RolledBackDeploy, ServiceId, Store, grant::ClusterNo, hosts::NodeQuery};

use super::{
    Blocker, Purpose, RecordedWrite, Recording, SilenceRequest, StackChange, StackPlan,
    WriteTarget, blocker, content, credentials, emptied_values, env_files, ignored_keys,
    image_changes, images, kept_secrets, network, order, plan_risks, ports, rollback, rotate,
    rotation_order, secret_hashes, service, unmet, volume_options,
};
use crate::{
    plan::{
        object::{id_of, name_of},
        review::{ConfirmMode, StackAction, Verdict, churn::Churn, outline::object_names},
        risk::{Severity, Warning, WarningId},
    },
    spec::{Adjustment, ApiVersion, StackObject, validate::adjust},
};

impl StackPlan {
    /// Builds a plan by comparing the recorded writes with the objects that were read. The effects
    /// on tasks are predicted from `store`.
    pub fn new(cluster: ClusterNo, recording: &Recording, store: &Store) -> Self {
        let recording = recording.without_blocked_writes(store);
        let recording = kept_secrets::with_rotated_secrets(recording, store);
        let recording = &*rollback::with_renewed_references(recording, store);
        let mut builder = Builder::new(cluster, recording, store);
        match &recording.purpose {
            Purpose::Deploy => builder.deploy(),
            Purpose::Undo(written) => builder.undo(written),
            Purpose::Rollback | Purpose::PastDeploy => builder.rollback(),
            Purpose::RestorePolicies => builder.restore_policies(),
            Purpose::Content => builder.content(),
            Purpose::UndoRotation => builder.undo_rotation(),
            Purpose::Silence(request) => builder.silence(request),
        }
        builder.finish()
    }
}

struct Builder<'a> {
    plan: StackPlan,
    recording: &'a Recording,
    store: &'a Store,
    /// The ID and the name of each network and node.
    names: Vec<(&'a str, &'a str)>,
}

// The builders of the requests.
impl Builder<'_> {
    fn deploy(&mut self) {
        let Self { recording, store, .. } = *self;
        for write in &recording.writes {
            let (mut write, adjustments) = as_stored(write, recording, store);
            self.keep_what_files_cannot_change(&mut write);
            let Some(change) = self.add_stored(&write, &adjustments) else { continue };
            change.warnings.extend(plan_risks::initial_password(change));
            change.warnings.extend(plan_risks::started_service(change));
            change.warnings.extend(plan_risks::new_object_warnings(change, store));
            change.warnings.extend(env_files::kept_quotes(change, recording));
            change.warnings.extend(emptied_values::emptied_values(change, recording));
        }
        self.plan.blockers.extend(order::plan_waits(&mut self.plan.changes, recording, store));
        self.warn_about_joint_restarts();
        self.order_writes();

        for change in &mut self.plan.changes {
            change.warnings.extend(plan_risks::undone_rotations(change, store));
            if let Some(drift) = &recording.drift {
                change.warnings.extend(plan_risks::reverted_drift(change, drift));
            }
            change.warnings.extend(plan_risks::kept_image(change));
            change.warnings.extend(image_changes::downgrade(change));
            change.warnings.extend(image_changes::restart_for_digest(change, store));
            if recording.is_from_compose_spec() {
                change.warnings.extend(plan_risks::reparsed_variables(change));
            }
        }
        self.check_stack();

        let plan = &mut self.plan;
        plan_risks::warn_about_unlisted_services(plan, recording);
        kept_secrets::drop_notes_on_changed_files(plan);
        credentials::plan_refresh(plan, recording, store);
        if !plan.has_changes() {
            plan.warnings.retain(|warning| !ignored_keys::is_harmless(warning));
        }
    }

    /// Undoing a failed deploy also undoes its rotation. The user expects that, so it gets no warning.
    fn undo(&mut self, written: &[(ServiceId, u64)]) {
        self.restore_specs();
        self.check_stack();

        let stack = self.store.relations().stack(&self.recording.stack);
        let services = stack.map(|stack| stack.services.to_vec()).unwrap_or_default();
        self.plan.undone = Some(RolledBackDeploy { changed: written.to_vec(), services });
    }

    fn rollback(&mut self) {
        self.restore_specs();
        for change in &mut self.plan.changes {
            change.warnings.extend(plan_risks::undone_rotations(change, self.store));
        }
        self.check_stack();
    }

    fn restore_policies(&mut self) {
        self.restore_specs();
        self.plan.warnings.extend_from_slice(&self.recording.warnings);
        plan_risks::warn_about_combined_specs(&mut self.plan, self.recording, self.store);
        self.describe_stack();
    }

    fn content(&mut self) {
        let Self { recording, store, .. } = *self;
        for write in &recording.writes {
            if let Some(skipped) = content::skipped_rerun(write, recording, store) {
                self.plan.warnings.push(skipped);
            } else if let Some(change) = self.add(write) {
                content::describe_content(change, recording);
                change.warnings.extend(plan_risks::initial_password(change));
            }
        }
        self.warn_about_migrations();
        self.plan.warnings.extend(rotation_order::plan_rounds(&mut self.plan.changes, store));
        self.order_writes();
        self.plan.warnings.extend_from_slice(&recording.warnings);
    }

    fn undo_rotation(&mut self) {
        self.restore_specs();
        for change in &mut self.plan.changes {
            content::describe_content(change, self.recording);
        }
        self.plan.warnings.extend_from_slice(&self.recording.warnings);
    }

    fn silence(&mut self, request: &SilenceRequest) {
        for write in &self.recording.writes {
            if let Some(change) = self.add(write) {
                request.describe(change);
            }
        }
        self.order_writes();
    }
}

// The steps that the builders share.
impl<'a> Builder<'a> {
    fn new(cluster: ClusterNo, recording: &'a Recording, store: &'a Store) -> Self {
        let plan = StackPlan {
            cluster,
            swarm: store.info().id.clone(),
            purpose: recording.purpose.clone(),
            stack: recording.stack.clone(),
            changes: Vec::new(),
            warnings: Vec::new(),
            images: Vec::new(),
            query: NodeQuery::default(),
            not_checked: None,
            blockers: recording.blockers.clone(),
            excluded: recording.excluded.clone(),
            confirm: ConfirmMode::Yes,
            rows: Vec::new(),
            scope: None,
            verdict: Verdict::neutral(""),
            command: recording.command.clone(),
            private_values: recording.private_values.clone(),
            checks_secrets: false,
            monitor: recording.watch,
            undone: None,
            seen_warnings: HashSet::new(),
            churn: Churn::default(),
        };
        let networks = recording.known_objects.of_kind(StackObject::Network);
        let networks = networks.map(|network| (id_of(network), name_of(network)));
        Self { plan, recording, store, names: networks.chain(object_names(store)).collect() }
    }

    /// Adds the change for `write`, or a blocker if its object has vanished.
    fn add(&mut self, write: &RecordedWrite) -> Option<&mut StackChange> {
        let (write, adjustments) = as_stored(write, self.recording, self.store);
        self.add_stored(&write, &adjustments)
    }

    /// Like [`Self::add`], for the result of [`as_stored`].
    fn add_stored(
        &mut self,
        write: &RecordedWrite,
        adjustments: &[Adjustment],
    ) -> Option<&mut StackChange> {
        let Self { recording, store, .. } = *self;
        let change = match write.kind {
            StackObject::Service => service::plan_service(write, recording, store, &self.names),
            _ if write.target.is_removed() => plan_removal(write, recording),
            StackObject::Network => plan_network(write, recording),
            StackObject::Secret => plan_secret(write, recording),
            StackObject::Config => plan_config(write, recording),
        };
        let blockers = &mut self.plan.blockers;
        let Some(mut change) = change else {
            blockers.push(Blocker::Vanished { kind: write.kind });
            return None;
        };

        for adjustment in adjustments {
            match adjustment.rejection() {
                Some(reason) => blockers.push(change.rejected(reason)),
                None => change.warnings.push(adjustment.into()),
            }
        }
        if change.is_config_content_change() {
            blockers.push(Blocker::ConfigChanged { name: change.name.clone() });
        }
        Some(self.plan.changes.push_mut(change))
    }

    /// Keeps the rotated secrets and the options of existing volumes in the new spec of a service.
    fn keep_what_files_cannot_change(&mut self, write: &mut RecordedWrite) {
        if write.kind != StackObject::Service {
            return;
        }
        let Self { ref mut plan, recording, store, .. } = *self;
        let secrets = kept_secrets::keep_rotated_secrets(write, recording, store);
        if !secrets.is_empty() {
            plan.command = rotate::command_with_versions(&plan.command);
        }
        let volumes = volume_options::keep_volume_options(write, recording, &mut plan.query, store);

        // Several services may share a secret or a volume.
        for warning in secrets.into_iter().chain(volumes) {
            if !plan.warnings.contains(&warning) && !recording.warnings.contains(&warning) {
                plan.warnings.push(warning);
            }
        }
    }

    /// Adds and orders writes that restore earlier specs.
    fn restore_specs(&mut self) {
        let Self { recording, store, .. } = *self;
        for write in &recording.writes {
            let Some(change) = self.add(write) else { continue };
            change.warnings.extend(plan_risks::volume_options(change, recording));
            change.warnings.extend(plan_risks::started_service(change));
            change.warnings.extend(plan_risks::new_object_warnings(change, store));
        }
        self.warn_about_joint_restarts();
        self.order_writes();
        for change in &self.plan.changes {
            self.plan.blockers.extend(change.missing_reference_blockers(store));
        }
    }

    fn warn_about_migrations(&mut self) {
        for change in &mut self.plan.changes {
            order::warn_about_migrations(change, self.store);
        }
    }

    /// Warns about the services that fail because others restart at the same time.
    fn warn_about_joint_restarts(&mut self) {
        self.warn_about_migrations();
        let StackPlan { changes, warnings, excluded, .. } = &mut self.plan;
        warnings.extend(rotation_order::warn_about_deploy(changes, excluded, self.store));
    }

    /// Sorts the changes into write order, and blocks the writes that the engine would reject.
    fn order_writes(&mut self) {
        let Self { ref mut plan, recording, store, .. } = *self;
        plan.changes.shared_sort_by_cached_key(|change| {
            let is_removal = change.action == StackAction::Remove;
            let order =
                if is_removal { StackObject::REMOVE_ORDER } else { StackObject::CREATE_ORDER };
            let kind = order.iter().position(|kind| *kind == change.kind);
            (is_removal, kind, change.round, recording.dependency_rank(change), change.name.clone())
        });
        plan.changes = ports::ordered(std::mem::take(&mut plan.changes));
        plan.blockers.extend(order::order_blockers(&plan.changes));
        plan.blockers.extend(blocker::rejected_specs(&plan.changes, store));
    }

    /// Adds the warnings about a stack whose services get other specs.
    fn check_stack(&mut self) {
        let Self { ref mut plan, recording, store, .. } = *self;
        plan.warnings.extend_from_slice(&recording.warnings);
        plan_risks::warn_about_combined_specs(plan, recording, store);
        plan.warnings.extend(plan_risks::no_digest_warnings(plan, recording));
        plan.warnings.extend(plan_risks::missing_image_warning(plan, recording, store));
        self.describe_stack();
    }

    /// Adds the notes on a canary rollout, on an unfinished deploy and on the nodes' images.
    fn describe_stack(&mut self) {
        let Self { ref mut plan, recording, store, .. } = *self;
        if let Some(watch) = recording.watch {
            plan.warnings.extend(plan.canary_notes(watch));
        }
        if let Some(deploy) = recording.drift.as_ref().and_then(|drift| drift.unfinished.as_ref()) {
            plan.warnings.push(Warning::note(WarningId::UnfinishedDeploy, deploy.describe()));
        }
        plan.images = images::describe_availability(&plan.changes, store);
    }

    fn finish(self) -> StackPlan {
        let Self { mut plan, recording, store, names } = self;
        plan.blockers.extend(blocker::names_taken(&plan.changes, recording, store));
        plan.blockers.extend(ports::conflict_blockers(&plan.changes, store));
        plan.warnings.shared_sort_by_key(Warning::rank);
        for change in &mut plan.changes {
            plan.query.merge(std::mem::take(&mut change.query));
        }
        plan.not_checked = plan.query.describe_gaps(store);

        let services = plan.changes.iter().filter(|change| change.kind == StackObject::Service);
        plan.churn = Churn::observe(services.map(|change| change.name.as_str()), store);
        plan.add_table(&names, recording.drift.as_ref(), store);
        let has_danger = plan.all_warnings().any(|warning| warning.severity == Severity::Danger);
        if has_danger || plan.changes.iter().any(|change| change.is_dangerous) {
            plan.confirm = ConfirmMode::Type(plan.stack.clone());
        }
        plan
    }
}

/// Returns the write with its spec as the engine would store it, and the adjustments made.
fn as_stored(
    write: &RecordedWrite,
    recording: &Recording,
    store: &Store,
) -> (RecordedWrite, Vec<Adjustment>) {
    let mut write = write.clone();
    if write.kind != StackObject::Service {
        return (write, Vec::new());
    }
    let current = recording.known_objects.by_name(write.kind, name_of(&write.body));
    let current = current.map_or(&Value::Null, |service| &service["Spec"]);
    let adjustments = adjust(&mut write.body, current, ApiVersion::parse(&store.info().api));
    (write, adjustments)
}

/// Plans the removal of a network, secret or config.
fn plan_removal(write: &RecordedWrite, recording: &Recording) -> Option<StackChange> {
    let WriteTarget::Removed(id) = &write.target else { return None };
    let existing = recording.known_objects.by_id(write.kind, id)?;
    let mut change = StackChange::new(write, name_of(existing), existing.clone(), Value::Null);
    change.is_dangerous = true;
    Some(change)
}

/// Plans the change to a network. An existing network is never updated.
fn plan_network(write: &RecordedWrite, recording: &Recording) -> Option<StackChange> {
    let name = name_of(&write.body);
    let existing = recording
        .known_objects
        .of_kind(StackObject::Network)
        .find(|network| name_of(network) == name);
    let Some(existing) = existing else {
        return Some(StackChange::new(write, name, Value::Null, write.body.clone()));
    };
    let mut change = StackChange::new(write, name, existing.clone(), existing.clone());
    change.add_immutable(network::differences(&write.body, existing));
    Some(change)
}

/// Plans the change to a secret. Its content can't be read, and only its labels can be updated.
fn plan_secret(write: &RecordedWrite, recording: &Recording) -> Option<StackChange> {
    let name = name_of(&write.body);
    let WriteTarget::Existing { id, .. } = &write.target else {
        return Some(StackChange::new(write, name, Value::Null, write.body.clone()));
    };
    let before = recording.known_objects.by_id(write.kind, id)?["Spec"].clone();
    let mut submitted = write.body.clone();
    if let Some(spec) = submitted.as_object_mut() {
        spec.remove("Data");
    }
    // The check of the content writes the hashes, which are no change to review.
    secret_hashes::copy_hashes(&before, &mut submitted);
    let mut after = recording.normalize_spec(&submitted, &before);
    let drivers = unmet::keep_drivers(&before, &mut after);
    let mut change = StackChange::new(write, name, before, after);
    change.add_immutable(drivers);

    if recording.blockers.contains(&Blocker::SecretChanged { name: name.to_owned() }) {
        change.descriptions.push("content changed".into());
    } else if !write.body["Data"].is_null() && !recording.compared_secrets.contains(&change.name) {
        let text = "Not compared, because it has no hash yet. The deploy stops if it has changed.";
        change.warnings.push(Warning::note(WarningId::SecretNotCompared, text));
    }
    Some(change)
}

/// Plans the change to a config. Only its labels can be updated.
fn plan_config(write: &RecordedWrite, recording: &Recording) -> Option<StackChange> {
    let name = name_of(&write.body);
    let WriteTarget::Existing { id, .. } = &write.target else {
        return Some(StackChange::new(write, name, Value::Null, write.body.clone()));
    };
    let before = recording.known_objects.by_id(write.kind, id)?["Spec"].clone();
    let mut after = recording.normalize_spec(&write.body, &before);
    let drivers = unmet::keep_drivers(&before, &mut after);
    let mut change = StackChange::new(write, name, before, after);
    change.add_immutable(drivers);
    if change.before["Data"] != change.after["Data"] {
        change.descriptions = vec!["content changed".into()];
        change
            .warnings
            .push(Warning::caution(WarningId::ConfigChanged, "Configs are immutable.").lasting());
    }
    Some(change)
}
