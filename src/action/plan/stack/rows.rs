//! Builds the table of a stack plan, and the verdict above it.

use std::cmp::Reverse;

use serde_json::Value;
use skep_base::{sort::SharedSort, text::pluralize};
use skep_cluster::{Drift, Store, rotation_base_name, spec::without_image_label};

use super::{StackChange, StackPlan, image_changes::is_same_tag};
use crate::{
    plan::object::rotations::reference_fields,
    plan::{
        object::policy::set_policy,
        review::{
            ChangeKind, Level, Reverted, RowChange, ServiceRow, StackScope, Verdict,
            outline::sort_rows,
        },
        risk::Details,
    },
    spec::StackObject,
};

impl StackPlan {
    /// Sets the rows, the scope and the verdict. `names` has the ID and the name of each network
    /// and node.
    pub(super) fn add_table(
        &mut self,
        names: &[(&str, &str)],
        drift: Option<&Drift>,
        store: &Store,
    ) {
        if !self.purpose.is_standalone() {
            let objects = self.changes.iter().flat_map(StackChange::object_names);
            let objects = objects.chain(self.excluded.iter().map(String::as_str));
            self.scope = Some(StackScope::new(&self.stack, objects, store));
        }
        self.rows = self.service_rows(names, drift);
        if self.purpose.is_standalone() {
            self.scope = StackScope::of_rows(&self.rows, store);
        }

        let warnings = Vec::from_iter(self.all_warnings());
        self.verdict = Verdict::of_table(
            self.verdict_counts(),
            &self.rows,
            &warnings,
            self.scope.as_ref(),
            store,
        );
    }

    /// Counts the services by their action. Other objects count only if no service changes.
    fn verdict_counts(&self) -> String {
        if self.purpose.is_standalone() && !self.rows.is_empty() {
            return format!("{} to update.", pluralize(self.rows.len(), "service", "services"));
        }
        let is_counted =
            |change: &StackChange| self.rows.is_empty() || change.kind == StackObject::Service;
        format!("{}.", self.counts(is_counted))
    }

    /// Returns a row for each service that changes, worst first. Among rows that do equal harm,
    /// edits come before reverted drift.
    fn service_rows(&self, names: &[(&str, &str)], drift: Option<&Drift>) -> Vec<ServiceRow> {
        // A spec refers to a network that doesn't exist yet by its name.
        let networks = self.changes.iter().filter(|change| change.kind == StackObject::Network);
        let names = names.iter().copied().chain(networks.map(|own| (&*own.name, &*own.name)));
        let names = Vec::from_iter(names.map(|(id, name)| (id, self.short_name(name))));
        let changed = self.changes.iter().filter(|change| change.is_change());
        let services = changed.filter(|change| change.kind == StackObject::Service);
        let mut rows = Vec::from_iter(services.map(|change| self.row(change, &names, drift)));

        sort_rows(&mut rows);
        rows.shared_sort_by_key(|row| {
            let level = row.level().max(Level::Neutral);
            let only_reverts = row.changes.iter().all(|c| c.reverts == Some(Reverted::Drift));
            (Reverse(level), only_reverts && level < Level::Dangerous)
        });
        rows
    }

    fn row(
        &self,
        change: &StackChange,
        names: &[(&str, &str)],
        drift: Option<&Drift>,
    ) -> ServiceRow {
        let mut row = ServiceRow {
            name: change.name.clone(),
            changes: self.row_changes(change, names, drift),
            tasks: change.restarts.unwrap_or(0),
            uptime: change.uptime,
            endangers_data: false,
        };
        change.warnings.iter().for_each(|warning| row.add_warning(warning));
        row
    }

    fn row_changes(
        &self,
        change: &StackChange,
        names: &[(&str, &str)],
        drift: Option<&Drift>,
    ) -> Vec<RowChange> {
        let content = self.changes.iter().find(|change| change.kind != StackObject::Service);
        if self.purpose.is_one_at_a_time()
            && let Some(rotated) = content
        {
            return vec![RowChange::other(format!("new {} version", rotated.kind.as_str()))];
        }

        // The canary policy is the same for every service, and the notes describe it.
        let [before, mut after] = [&change.before, &change.after].map(without_image_label);
        if self.monitor.is_some()
            && let Some(policy) = &change.original_policy
        {
            set_policy(&mut after, policy);
        }
        let mut changes = self.describe(change, [&before, &after], names);

        let mut drifted = drift.iter().flat_map(|drift| &drift.services);
        if change.reverted_drift().is_some()
            && let Some(drift) = drifted.find(|drift| *drift.name == *change.name)
        {
            let deployed = &drift.specs[0];
            let reverts = self.describe(change, [&before, deployed], names);
            // The digest of the deployed tag may have been resolved or have moved since.
            let restores_tag = is_same_tag(&after, deployed) && !is_same_tag(&before, &after);
            for own in changes.iter_mut().filter(|own| own.reverts.is_none()) {
                if reverts.contains(own) || restores_tag && own.kind == ChangeKind::Image {
                    own.reverts = Some(Reverted::Drift);
                }
            }
            changes.shared_sort_by_key(|own| own.reverts.is_some());
        }
        changes
    }

    /// Describes how the service of `change` gets from one spec to another. A secret or config that
    /// gives way to another version of itself is one change, rather than a removal and an addition.
    fn describe(
        &self,
        change: &StackChange,
        specs: [&Value; 2],
        names: &[(&str, &str)],
    ) -> Vec<RowChange> {
        let [mut before, mut after] = specs.map(Value::clone);
        let mut versions = Vec::new();
        for kind in [StackObject::Secret, StackObject::Config] {
            for (old, new) in align_versions(kind, &mut before, &after) {
                let family = self.short_name(rotation_base_name(&new, &[]));
                let mut version = RowChange::other(format!("{} {family}", kind.as_str()));
                if change.undoes_rotation_of(&old) {
                    version.reverts = Some(Reverted::Rotation);
                } else {
                    version.text += " replaced";
                }
                versions.push(version);
            }
            self.shorten_references(kind, &mut before);
            self.shorten_references(kind, &mut after);
        }
        [ServiceRow::of_specs(&change.name, [&before, &after], names).changes, versions].concat()
    }

    /// Removes the stack's prefix from the names of the secrets or configs in `spec`.
    fn shorten_references(&self, kind: StackObject, spec: &mut Value) {
        let (list, _, name_key) = reference_fields(kind);
        for reference in spec.pointer_mut(list).and_then(Value::as_array_mut).into_iter().flatten()
        {
            if let Some(Value::String(name)) = reference.get_mut(name_key) {
                *name = self.short_name(name).to_owned();
            }
        }
    }

    fn short_name<'n>(&self, name: &'n str) -> &'n str {
        self.scope.as_ref().and_then(|scope| scope.short(name)).unwrap_or(name)
    }
}

/// Points each secret or config of `before` at the version that `after` mounts in the same way.
/// Returns the old and the new name of each.
fn align_versions(kind: StackObject, before: &mut Value, after: &Value) -> Vec<(String, String)> {
    let (list, _, name_key) = reference_fields(kind);
    let name_of = |reference: &Value| reference[name_key].as_str().unwrap_or_default().to_owned();
    let planned = after.pointer(list).and_then(Value::as_array).map_or(&[][..], Vec::as_slice);

    let mut replaced = Vec::new();
    for old in before.pointer_mut(list).and_then(Value::as_array_mut).into_iter().flatten() {
        let Some(new) = planned.iter().find(|new| new["File"] == old["File"]) else { continue };
        let old_name = name_of(old);
        let new_name = name_of(new);
        if old_name != new_name
            && rotation_base_name(&old_name, &[]) == rotation_base_name(&new_name, &[])
        {
            *old = new.clone();
            replaced.push((old_name, new_name));
        }
    }
    replaced
}

impl StackChange {
    fn undoes_rotation_of(&self, version: &str) -> bool {
        self.warnings.iter().any(
            |warning| matches!(&warning.details, Some(Details::UndoneRotation { current, .. }) if current == version),
        )
    }

    /// Returns the object's name, and the names of its volumes or of the object that it is a
    /// version of.
    fn object_names(&self) -> Vec<&str> {
        let mut names = vec![self.name.as_str()];
        if matches!(self.kind, StackObject::Secret | StackObject::Config) {
            names.push(rotation_base_name(&self.name, &[]));
        }
        for spec in [&self.before, &self.after] {
            let mounts = spec["TaskTemplate"]["ContainerSpec"]["Mounts"].as_array();
            names.extend(mounts.into_iter().flatten().filter_map(|mount| mount["Source"].as_str()));
        }
        names
    }
}
