//! A rollback must not bring back a secret that a rotation has replaced, unless that is its purpose.

use serde_json::{Value, json};
use skep::{
    action::plan::{
        Change, Document, Plan, Purpose, Recording, ServiceHistory, StackPlan, Target, Warning,
        WarningId,
    },
    cluster::{Store, grant::ClusterNo, rotation::FAMILY_LABEL, spec::SpecVersion},
};

use super::rotation::with_secrets;
use crate::{
    cluster_fixture::NOW,
    compose::stacks::{recording, stored, swarm},
};

const LEAKED: &str = "pw";
const ROTATED: &str = "pw-0a1b2c3d";
/// A version that another tool has named.
const FOREIGN: &str = "pw-4e5f6a7b";

fn store() -> Store {
    let mut cluster = swarm().secret(LEAKED).secret(FOREIGN).secret(ROTATED);
    cluster.secrets.last_mut().unwrap().labels = vec![(FAMILY_LABEL.into(), LEAKED.into())];
    cluster.store()
}

fn spec(image: &str, secret: &str) -> Value {
    let mut spec = with_secrets(stored(), &[secret]);
    spec["TaskTemplate"]["ContainerSpec"]["Image"] = image.into();
    spec["TaskTemplate"]["Networks"] = json!([]);
    spec
}

fn document(spec: Value, previous: Option<Value>) -> Document {
    let target = Target::Service("id-of-shop_web".into());
    Document { target, name: "shop_web".into(), version: 7, spec, previous }
}

fn undoes_rotation(warnings: &[Warning]) -> bool {
    warnings.iter().any(|warning| warning.id == WarningId::UndoesRotation)
}

/// Each case has the current spec, the earlier spec and the spec that a rollback writes.
fn cases() -> [[Value; 3]; 3] {
    [
        [spec("web:2", ROTATED), spec("web:1", LEAKED), spec("web:1", ROTATED)],
        [spec("web:2", ROTATED), spec("web:2", LEAKED), spec("web:2", LEAKED)],
        [spec("web:2", FOREIGN), spec("web:1", LEAKED), spec("web:1", LEAKED)],
    ]
}

#[test]
fn earlier_version_of_a_service_keeps_a_rotated_secret_if_anything_else_differs() {
    for [current, earlier, expected] in cases() {
        let version = json!({
            "hash": "", "version": 1, "at": NOW, "exactly": true, "image": "", "spec": earlier,
        });
        let versions: Vec<SpecVersion> = vec![serde_json::from_value(version).unwrap()];
        let document = document(current, None);
        let history = ServiceHistory { document, versions, incomplete_reason: None };
        assert_eq!(history.rollback_targets(&store())[0].change, Change::Restore(expected.into()));
    }
}

#[test]
fn earlier_deploy_keeps_a_rotated_secret_if_anything_else_differs() {
    let secrets = |spec: &Value| spec["TaskTemplate"]["ContainerSpec"]["Secrets"].clone();
    for [current, earlier, expected] in cases() {
        let is_undone = secrets(&current) != secrets(&expected);
        let rollback = Recording { purpose: Purpose::PastDeploy, ..recording(earlier, current) };
        let plan = StackPlan::new(ClusterNo(0), &rollback, &store());

        assert_eq!(secrets(&plan.steps()[0].after), secrets(&expected));
        assert_eq!(undoes_rotation(&plan.changes[0].warnings), is_undone);
        let has_note = plan.warnings.iter().any(|warning| warning.id == WarningId::RotationKept);
        assert_eq!(has_note, !is_undone);
    }
}

#[test]
fn rollback_of_the_last_update_warns_only_if_that_was_a_rotation() {
    let warns = |previous: Value| {
        let document = document(spec("web:2", ROTATED), Some(previous));
        let plan = Plan::new(ClusterNo(0), &[document], &Change::Rollback, &store());
        assert_eq!(plan.steps.len(), 1);
        undoes_rotation(&plan.warnings)
    };
    assert!(warns(spec("web:2", LEAKED)));
    assert!(!warns(spec("web:1", ROTATED)));
}
