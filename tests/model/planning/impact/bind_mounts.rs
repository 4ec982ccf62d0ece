//! Tests of the changes that may separate a task from its bind-mounted files.

use skep::{
    action::plan::{Change, Fix, ScaleTo},
    cluster::hosts::{PathFacts, PathKind},
};

use super::{Setup, bind};
use crate::expected_warning::{assert_warnings, expected};

const PATH: &str = "/srv/db";

/// The result of checking [`PATH`] on a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Found {
    Unchecked,
    Missing,
    Empty,
    Files,
    OtherFiles,
    Share,
    EmptyShare,
}

/// Returns a service with one task on `w1`, which may move to the manager.
fn database(on_worker: Found, on_manager: Found) -> Setup {
    let mut setup = Setup::new(1, &[bind(PATH)]);
    for (node, found) in [("w1", on_worker), ("m1", on_manager)] {
        let kind = match found {
            Found::Unchecked => continue,
            Found::Missing => PathKind::Missing,
            Found::Empty | Found::EmptyShare => PathKind::Empty,
            Found::Files | Found::OtherFiles | Found::Share => PathKind::Directory,
        };
        let facts = PathFacts {
            checksum: Some(if found == Found::OtherFiles { "2" } else { "1" }.into()),
            is_shared: matches!(found, Found::Share | Found::EmptyShare),
            ..PathFacts::of_kind(kind)
        };
        setup = setup.path(node, PATH, facts);
    }
    setup
}

fn unchecked() -> Setup {
    Setup::new(1, &[bind(PATH)])
}

#[test]
fn update_is_a_loss_unless_a_check_shows_that_no_files_stay_behind() {
    use Found::{Empty, EmptyShare, Files, Missing, OtherFiles, Share, Unchecked};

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
        // The worker has failed to mount the share.
        (Files, EmptyShare, true),
        (OtherFiles, Share, true),
        (Unchecked, EmptyShare, true),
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
        ("system path", Setup::new(1, &[bind("/etc/ssl/certs/")])),
        ("a replica on every node", Setup::new(2, &[bind(PATH)])),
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
fn replicas_with_their_own_directories_may_swap_nodes_unless_they_take_turns() {
    let mut setup = Setup::new(2, &[bind("/srv/db{{.Task.Slot}}")]);
    setup.cluster.tasks[1].node = Some("id-of-m1".into());
    assert!(!setup.has_loss(&Change::Force));

    let at_once =
        setup.edited(|spec| spec["UpdateConfig"] = serde_json::json!({ "Parallelism": 2 }));
    assert!(at_once.has_loss(&Change::Force));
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
    let pin = expected!(StartPins, "db", "node.hostname==w1");
    assert_warnings(&stopped.risks(&Change::Start), [pin]);
    assert!(!stopped.has_loss(&Change::StartUnpinned));

    let shared = unchecked().label("skep.storage", "shared").after(&Change::Stop);
    assert_eq!(shared.risks(&Change::Start), []);
}
