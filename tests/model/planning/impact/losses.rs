//! Tests of the side effects that `--yes` doesn't confirm, and of the changes that it does.

use serde_json::json;
use skep::{
    action::plan::{Change, ConfirmMode, Loss, Plan, ScaleTo},
    cluster::{Mode, hosts::PathKind},
};

use super::{Setup, volume};

impl Setup {
    pub(super) fn losses(&self, plan: &Plan) -> Vec<Loss> {
        plan.outline(&self.store()).losses
    }

    pub(super) fn has_loss(&self, change: &Change) -> bool {
        !self.losses(&self.plan(change)).is_empty()
    }
}

fn anonymous() -> Setup {
    Setup::new(1, &[json!({ "Type": "volume", "Target": "/data" })])
}

#[test]
fn side_effect_on_data_is_a_loss_that_needs_the_typed_name() {
    let unpinned = Setup::new(1, &[volume()]);
    let pinned = unpinned.clone().pinned();
    let without_pin = Change::Spec(Box::new(unpinned.spec.clone()));
    let second_replica = Change::Scale(ScaleTo::Exactly(2));

    for (name, setup, change) in [
        ("anonymous volume", anonymous(), Change::Force),
        ("unpinned volume", unpinned, Change::Force),
        ("removed pin", pinned.clone(), without_pin),
        ("start-first", pinned.clone().start_first(), Change::Force),
        ("second replica", pinned, second_replica),
        (
            "no overlap allowed",
            Setup::new(1, &[]).start_first().label("skep.overlap", "never"),
            Change::Force,
        ),
    ] {
        let plan = setup.plan(&change);
        assert_eq!(setup.losses(&plan).len(), 1, "{name}");
        assert!(matches!(plan.confirm, ConfirmMode::Type(_)), "{name}");
    }
}

#[test]
fn loss_of_a_local_volume_names_the_constraint_that_prevents_it() {
    let setup = Setup::new(1, &[volume()]);
    let losses = setup.plan(&Change::Force).outline(&setup.store()).losses;
    assert!(losses[0].advice[0].contains("node.hostname==w1"), "{losses:?}");
}

#[test]
fn requested_change_is_no_loss() {
    for setup in [anonymous(), Setup::new(1, &[volume()])] {
        for change in [Change::Stop, Change::Remove, Change::Scale(ScaleTo::Exactly(0))] {
            assert!(!setup.has_loss(&change), "{change:?}");
        }
    }
    let stopped = Setup::new(1, &[volume()]).after(&Change::Stop);
    assert!(!stopped.has_loss(&Change::Start));
    assert!(!stopped.has_loss(&Change::StartUnpinned));
}

#[test]
fn unmounting_a_volume_is_a_loss_unless_the_command_line_names_it() {
    let setup = Setup::new(1, &[volume()]).pinned();
    let change = setup.edit(|spec| spec["TaskTemplate"]["ContainerSpec"]["Mounts"] = json!([]));
    let mut plan = setup.plan(&change);
    assert_eq!(setup.losses(&plan).len(), 1);

    plan.requested_unmounts = vec!["/data/".into()];
    assert_eq!(setup.losses(&plan), []);
}

#[test]
fn ordinary_update_of_a_service_with_data_is_no_loss() {
    let with_volume = Setup::new(1, &[volume()]);
    let mut global = with_volume.clone();
    global.cluster.last().mode = Mode::Global;
    global.spec["Mode"] = json!({ "Global": {} });
    let mut single_node = with_volume.clone();
    single_node.cluster.nodes.truncate(1);
    single_node.cluster.tasks[0].node = Some("id-of-m1".into());

    for (name, setup) in [
        ("pinned", with_volume.clone().pinned()),
        ("global", global),
        ("single node", single_node),
        ("disposable", with_volume.label("skep.disposable", "true")),
        ("disposable anonymous volume", anonymous().label("skep.disposable", "true")),
        ("no volume", Setup::new(1, &[])),
    ] {
        assert!(!setup.has_loss(&Change::Force), "{name}");
    }
}

#[test]
fn scale_up_from_zero_is_offered_a_pin_to_the_only_copy() {
    let running = Setup::new(1, &[volume()]);
    let mut idle = running.after(&Change::Scale(ScaleTo::Exactly(0)));
    idle.cluster.last().previous = Some(running.spec.to_string().into());
    let advice = |setup: &Setup| {
        let plan = setup.plan(&Change::Scale(ScaleTo::Exactly(1)));
        plan.outline(&setup.store()).losses.remove(0).advice.remove(0)
    };
    assert!(advice(&idle).contains("skep volume ls"), "a move needs a replica");

    let idle = idle.images("m1", Vec::new()).copy("w1", "data", PathKind::Directory);
    assert!(advice(&idle).contains("node.hostname==w1"), "{}", advice(&idle));
}
