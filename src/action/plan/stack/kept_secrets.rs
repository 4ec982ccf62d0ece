//! Keeps a deploy, or the return to an earlier one, from undoing the rotation of a secret. The
//! rotation may have replaced a leaked password.

use std::{borrow::Cow, cmp::Reverse};

use serde_json::{Value, json};
use skep_cluster::{
    Store, Subject,
    spec::{items, same_spec},
};

use super::{
    Blocker, Purpose, RecordedWrite, Recording, StackPlan,
    rotate::{family_of, referenced_ids},
    secret_hashes::{hash_of, is_rotated_version, replaced_hashes},
    service::runs_again,
};
use crate::{
    plan::{
        object::{
            id_of, name_of,
            rotations::{replace_references_in, undone_secret_rotations},
        },
        risk::{Warning, WarningId},
    },
    spec::StackObject,
};

/// Points a service at the rotated version of each secret of which the files have an earlier one.
/// Returns a note for each of those secrets.
pub(super) fn keep_rotated_secrets(
    write: &mut RecordedWrite,
    recording: &Recording,
    store: &Store,
) -> Vec<Warning> {
    let kind = StackObject::Secret;
    let references = items(&write.body["TaskTemplate"]["ContainerSpec"]["Secrets"]);
    let mut kept = Vec::new();
    for reference in references {
        let id = reference["SecretID"].as_str().unwrap_or_default();
        let Some(planned) = recording.known_objects.by_id(kind, id) else { continue };
        // The target of an external secret is its key in the Compose files, unless they set another.
        let target = reference["File"]["Name"].as_str().unwrap_or_default();
        let names = [name_of(planned), family_of(planned), target];
        if !names.iter().any(|name| recording.is_rotation_requested(name)) {
            let version = version_to_keep(planned, write, recording, store);
            kept.extend(version.map(|version| (planned, version)));
        }
    }

    let mut notes = Vec::new();
    for (planned, version) in kept {
        let new = (id_of(version), name_of(version));
        replace_references_in(&mut write.body, kind, id_of(planned), new);
        notes.push(rotation_kept(version));
    }
    notes
}

/// Keeps the rotated secrets in the rollback to an earlier deploy. If those are the only difference,
/// undoing their rotation is what the user has asked for.
pub(super) fn with_rotated_secrets<'r>(
    recording: Cow<'r, Recording>,
    store: &Store,
) -> Cow<'r, Recording> {
    if recording.purpose != Purpose::PastDeploy {
        return recording;
    }
    let current_spec = |write: &RecordedWrite| {
        let service = recording.known_objects.by_name(write.kind, name_of(&write.body));
        service.map_or(&Value::Null, |service| &service["Spec"])
    };
    let mut rotations = Vec::new();
    for write in &recording.writes {
        rotations.extend(undone_secret_rotations((current_spec(write), &write.body), store));
    }

    // A service that the rollback recreates needs the same version as the others.
    let mut kept = (*recording).clone();
    for rotation in &rotations {
        kept.writes.iter_mut().for_each(|write| rotation.keep_secret_in(&mut write.body));

        let text = format!("Keeps the rotated secret {}.", rotation.current.name);
        let note = Warning::note(WarningId::RotationKept, text);
        if !kept.warnings.contains(&note) {
            kept.warnings.push(note);
        }
    }

    let changes_more = kept.writes.iter().any(|write| !same_spec(current_spec(write), &write.body));
    if changes_more { Cow::Owned(kept) } else { recording }
}

/// Returns an entry for each secret of which `listed` has only rotated versions. It has the ID of the
/// newest version, so that the Compose files can keep the name of an external secret.
pub(crate) fn stand_ins_for_removed_secrets(listed: &[Value]) -> Vec<Value> {
    let mut versions = Vec::from_iter(listed.iter().filter(|secret| is_rotated_version(secret)));
    versions.sort_unstable_by_key(|version| (family_of(version), Reverse(created_at(version))));
    versions.dedup_by_key(|version| family_of(version));
    versions.retain(|version| listed.iter().all(|other| name_of(other) != family_of(version)));

    let stand_in =
        |version| json!({ "ID": id_of(version), "Spec": { "Name": family_of(version) } });
    versions.into_iter().map(stand_in).collect()
}

pub(super) fn rotation_kept(version: &Value) -> Warning {
    let family = family_of(version);
    let text = format!(
        "Keeps the rotated secret {}, although the files have an earlier version. To use that, pass \
         --rotate-secret {family}.",
        name_of(version)
    );
    Warning::note(WarningId::RotationKept, text).about(family)
}

/// Removes the note that a rotation is kept if the file has new content, and no earlier version.
pub(super) fn drop_notes_on_changed_files(plan: &mut StackPlan) {
    let StackPlan { warnings, blockers, .. } = plan;
    warnings.retain(|warning| {
        let (WarningId::RotationKept, Some(family)) = (warning.id, &warning.subject) else {
            return true;
        };
        !blockers.contains(&Blocker::SecretChanged { name: family.clone() })
    });
}

/// Returns the version that the service of `write` gets instead of the secret `planned`.
fn version_to_keep<'r>(
    planned: &Value,
    write: &RecordedWrite,
    recording: &'r Recording,
    store: &Store,
) -> Option<&'r Value> {
    let objects = &recording.known_objects;
    let secrets = objects.of_kind(StackObject::Secret);
    let family = Vec::from_iter(secrets.filter(|secret| family_of(secret) == family_of(planned)));
    let mut later = family.clone();
    later.retain(|version| replaces(version, planned));

    // A service may use two versions on purpose, such as an old key and a new one.
    let planned_ids = referenced_ids(&write.body, StackObject::Secret);
    if later.is_empty() || later.iter().any(|version| planned_ids.contains(&id_of(version))) {
        return None;
    }

    let current = objects.by_name(StackObject::Service, name_of(&write.body));
    let own = current.map(|service| referenced_ids(&service["Spec"], StackObject::Secret));
    let is_own = |secret: &Value| own.iter().flatten().any(|id| *id == id_of(secret));
    // A rotation skips a finished migration, which needs the new version only for its next run.
    if is_own(planned) && !runs_again(write, recording, store) {
        return None;
    }

    let is_used = |secret: &Value| {
        is_own(secret) || !store.users_of(&Subject::Secret(id_of(secret).into())).is_empty()
    };
    // If services use only earlier versions, the rotation has been undone.
    if family.iter().any(|secret| is_used(secret)) {
        later.retain(|version| is_used(version));
    }
    later.into_iter().max_by_key(|version| (is_own(version), created_at(version)))
}

/// Returns true if a rotation to `version` has come after `other`, a secret of the same family.
fn replaces(version: &Value, other: &Value) -> bool {
    let age = |secret| (created_at(secret), is_rotated_version(secret));
    // A rotation back to earlier content reuses the older version.
    let is_listed = replaced_hashes(version).any(|hash| Some(hash) == hash_of(other));
    is_rotated_version(version) && (age(version) > age(other) || is_listed)
}

pub(super) fn created_at(secret: &Value) -> Option<jiff::Timestamp> {
    secret["CreatedAt"].as_str()?.parse().ok()
}
