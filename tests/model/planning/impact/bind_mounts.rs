//! Tests of the changes that may separate a task from its bind-mounted files.

use skep::{
    action::plan::{Change, Fix, Risk, ScaleTo},
    cluster::hosts::NodeContents,
};

use super::{Setup, bind};

const PATH: &str = "/srv/db";

/// The result of checking [`PATH`] on a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Found {
    Unchecked,
    Missing,
    Empty,
    Files,
    Share,
}

/// Returns a service with one task on `w1`, which may move to the manager.
fn database(on_worker: Found, on_manager: Found) -> Setup {
    let mut setup = Setup::new(1, &[bind(PATH)]);
    for (node, found) in [("id-of-w1", on_worker), ("id-of-m1", on_manager)] {
        let mut contents = NodeContents::default();
        if found != Found::Unchecked {
            contents.paths.insert(PATH.into(), found != Found::Missing);
        }
        if found == Found::Empty {
            contents.empty_paths.insert(PATH.into());
        }
        if found == Found::Share {
            contents.shared_paths.insert(PATH.into());
        }
        setup.facts.nodes.insert(node.into(), contents);
    }
    setup
}

fn unchecked() -> Setup {
    Setup::new(1, &[bind(PATH)])
}

#[test]
fn update_is_a_loss_unless_a_check_shows_that_no_files_stay_behind() {
    use Found::{Empty, Files, Missing, Share, Unchecked};

    for (on_worker, on_manager, is_loss) in [
        (Unchecked, Unchecked, true),
        (Unchecked, Empty, true),
        (Files, Empty, true),
        // The manager's files may be an earlier copy.
        (Files, Files, true),
        (Share, Empty, true),
        (Share, Share, false),
        (Unchecked, Share, false),
        // The worker exports the directory.
        (Files, Share, false),
        (Empty, Empty, false),
        // The manager rejects the task.
        (Files, Missing, false),
    ] {
        let setup = database(on_worker, on_manager);
        assert_eq!(setup.has_loss(&Change::Force), is_loss, "{on_worker:?}, {on_manager:?}");
    }
}

#[test]
fn update_of_a_harmless_bind_mount_is_no_loss() {
    let mut read_only = bind(PATH);
    read_only["ReadOnly"] = true.into();

    for (name, setup) in [
        ("pinned", unchecked().pinned()),
        ("shared", unchecked().label("skep.storage", "shared")),
        ("overlap allowed", unchecked().label("skep.overlap", "allow")),
        ("disposable", unchecked().label("skep.disposable", "true")),
        ("read-only", Setup::new(1, &[read_only])),
        ("socket", Setup::new(1, &[bind("/var/run/docker.sock")])),
        ("replicas that share the path", Setup::new(2, &[bind(PATH)])),
    ] {
        assert!(!setup.has_loss(&Change::Force), "{name}");
    }
}

#[test]
fn shared_storage_label_does_not_cover_an_empty_directory_or_a_second_writer() {
    let not_mounted = database(Found::Share, Found::Empty).label("skep.storage", "shared");
    assert!(not_mounted.has_loss(&Change::Force));
    assert!(unchecked().label("skep.storage", "shared").start_first().has_loss(&Change::Force));
}

#[test]
fn replicas_with_their_own_directories_may_swap_nodes() {
    let setup = Setup::new(2, &[bind("/srv/db{{.Task.Slot}}")]);
    assert!(setup.has_loss(&Change::Force));
}

#[test]
fn pin_removes_the_loss() {
    let setup = unchecked();
    let pinned = setup.plan(&Change::Force).fixed_change(Fix::Pin).unwrap();
    assert!(!setup.has_loss(&pinned));
}

#[test]
fn removing_the_pin_is_a_loss() {
    let without_pin = Change::Spec(Box::new(unchecked().spec));
    assert!(unchecked().pinned().has_loss(&without_pin));
}

#[test]
fn start_returns_to_the_node_with_the_files_unless_they_are_shared() {
    assert!(!unchecked().has_loss(&Change::Stop));
    assert!(!unchecked().has_loss(&Change::Scale(ScaleTo::Exactly(0))));

    let stopped = unchecked().after(&Change::Stop);
    let pin = Risk::StartPins { service: "db".into(), pin: "node.hostname==w1".into() };
    assert_eq!(stopped.risks(&Change::Start), [pin]);
    assert!(!stopped.has_loss(&Change::StartUnpinned));

    let shared = unchecked().label("skep.storage", "shared").after(&Change::Stop);
    assert_eq!(shared.risks(&Change::Start), []);
}
