//! Tests of the rule that a change is a loss if a location with data is no longer used after it.

use serde_json::{Value, json};
use skep::{
    action::plan::{Change, LossCause, ScaleTo, Severity},
    cluster::{
        NodeId,
        hosts::{MountedVolume, PathFacts, PathKind},
        volumes::Storage,
    },
};

use super::{NOW, Setup, bind, causes, volume};
use crate::expected_warning::{assert_warnings, expected};

const CONTAINER: &str = "c0ffee00c0ffee00";

impl Setup {
    pub(super) fn remount(&self, mounts: &[Value]) -> Change {
        self.edit(|spec| spec["TaskTemplate"]["ContainerSpec"]["Mounts"] = mounts.into())
    }

    /// Records the anonymous volume that the first task has at `/data`.
    pub(super) fn anonymous_volume(mut self, is_empty: bool) -> Self {
        let volume = MountedVolume { path: "/data".into(), name: "f00d".into(), is_empty };
        self.facts.anonymous_volumes.insert(CONTAINER.into(), vec![volume]);
        self.image_volumes(&["/data"])
    }

    /// Records a volume with data on `w1`, which was created just now.
    pub(super) fn restored(self, name: &str) -> Self {
        let mut setup = self.copy("w1", name, PathKind::Directory);
        let node = setup.facts.nodes.get_mut(&NodeId::from("id-of-w1")).unwrap();
        node.volumes.get_mut(name).unwrap().created = Some(NOW);
        setup
    }
}

pub(super) fn named(source: &str, target: &str) -> Value {
    json!({ "Type": "volume", "Source": source, "Target": target })
}

fn file(checksum: &str) -> PathFacts {
    PathFacts { checksum: Some(checksum.into()), ..PathFacts::of_kind(PathKind::File) }
}

#[test]
fn volume_is_protected_unless_it_is_known_to_be_empty() {
    let unread = Setup::new(1, &[volume()]);
    assert!(unread.has_loss(&Change::Force));
    assert!(unread.clone().copy("w1", "data", PathKind::Directory).has_loss(&Change::Force));
    assert!(!unread.copy("w1", "data", PathKind::Empty).has_loss(&Change::Force));

    let plain = Setup::new(1, &[]);
    assert!(!plain.has_loss(&Change::Force), "nothing suggests a volume");
    assert!(plain.clone().image_volumes(&["/data"]).has_loss(&Change::Force));
    assert!(plain.clone().anonymous_volume(false).has_loss(&Change::Force));
    assert!(!plain.anonymous_volume(true).has_loss(&Change::Force));
}

#[test]
fn single_file_is_data_unless_every_eligible_node_has_the_same() {
    let on_nodes = |path: &str, on_manager: Option<&str>| {
        let setup = Setup::new(1, &[bind(path)]).path("w1", path, file("1"));
        match on_manager {
            Some(checksum) => setup.path("m1", path, file(checksum)),
            None => setup,
        }
    };
    assert!(!on_nodes("/srv/Caddyfile", Some("1")).has_loss(&Change::Force));
    assert!(on_nodes("/srv/acme.json", Some("2")).has_loss(&Change::Force));
    assert!(on_nodes("/srv/app.yml", None).has_loss(&Change::Force));

    // With one node, only the name tells the two apart.
    for (name, is_loss) in [("app.yml", false), ("app.sqlite", true)] {
        let setup = on_nodes(&format!("/v1/{name}"), None).pinned();
        let other_checkout = setup.remount(&[bind(&format!("/v2/{name}"))]);
        assert_eq!(setup.has_loss(&other_checkout), is_loss, "{name}");
    }
}

#[test]
fn other_storage_at_a_path_is_a_loss_whatever_the_reason() {
    let mut subpath = volume();
    subpath["VolumeOptions"] = json!({ "Subpath": "db" });
    let mut read_only = bind("/v2/html");
    read_only["ReadOnly"] = true.into();
    let parent = json!({ "Type": "bind", "Source": "/srv", "Target": "/" });
    let uploads = named("uploads", "/data/uploads");

    for (name, before, after, is_loss) in [
        ("other directory", bind("/srv/real"), vec![bind("/srv/default")], true),
        ("dropped subpath", subpath.clone(), vec![volume()], true),
        ("added subpath", volume(), vec![subpath], true),
        ("hidden directory", volume(), vec![volume(), uploads], true),
        ("same directory", bind("/srv/real"), vec![bind("/srv//real/")], false),
        ("parent directory", bind("/srv/data"), vec![parent], false),
        ("read-only files", bind("/v1/html"), vec![read_only], false),
    ] {
        let setup = Setup::new(1, &[before]).pinned();
        assert_eq!(setup.has_loss(&setup.remount(&after)), is_loss, "{name}");
    }
}

#[test]
fn volume_takes_over_only_if_it_was_filled_after_the_task_started() {
    let setup = Setup::new(1, &[]).pinned().anonymous_volume(false);
    let change = setup.remount(&[named("db_data", "/data")]);
    assert!(setup.has_loss(&change));
    assert!(setup.clone().copy("w1", "db_data", PathKind::Directory).has_loss(&change));
    assert!(!setup.restored("db_data").has_loss(&change));
}

#[test]
fn existing_volume_keeps_its_options() {
    let with_storage = |mount: Value, storage: Option<Storage>| {
        let setup = Setup::new(1, &[mount]);
        let mut setup =
            setup.copy("w1", "data", PathKind::Directory).copy("m1", "data", PathKind::Directory);
        for node in setup.facts.nodes.values_mut() {
            node.volumes.get_mut("data").unwrap().storage = storage.clone();
        }
        setup.has_loss(&Change::Force)
    };
    let mut on_nfs = volume();
    on_nfs["VolumeOptions"] =
        json!({ "DriverConfig": { "Options": { "type": "nfs", "device": "nas:/db" } } });

    assert!(with_storage(on_nfs, None), "the nodes had plain volumes of that name");
    assert!(!with_storage(volume(), Some(Storage::Share("nas:/db".into()))));
}

#[test]
fn rollback_is_never_a_loss() {
    let mut setup = Setup::new(1, &[volume()]);
    setup.previous = Setup::new(1, &[named("old", "/data")]).spec;
    assert!(causes(&setup.risks(&Change::Rollback)).contains(&Some(LossCause::Unmounted)));
    assert!(!setup.has_loss(&Change::Rollback));
}

#[test]
fn renaming_the_volume_of_a_stopped_service_is_a_loss() {
    let stopped = Setup::new(1, &[volume()]).pinned().after(&Change::Stop);
    assert!(stopped.has_loss(&stopped.remount(&[named("new", "/data")])));
}

#[test]
fn first_deploy_warns_about_a_volume_without_a_pin() {
    let risks = |setup: Setup| {
        setup.risks_of_new_service(|spec| {
            spec["TaskTemplate"]["ContainerSpec"]["Mounts"] = json!([named("fresh", "/data")]);
        })
    };
    let unpinned = risks(Setup::new(1, &[]));
    assert_eq!(causes(&unpinned), [Some(LossCause::NotPinnedYet)]);
    assert_eq!(unpinned[0].severity, Severity::Caution);
    assert_eq!(risks(Setup::new(1, &[]).pinned()), []);
}

#[test]
fn label_on_the_containers_is_pointed_out() {
    let setup = Setup::new(1, &[]).edited(|spec| {
        spec["TaskTemplate"]["ContainerSpec"]["Labels"] = json!({ "skep.disposable": "true" });
    });
    let misplaced = expected!(LabelOnContainers, "skep.disposable of db");
    assert_warnings(&setup.risks(&Change::Force), [misplaced]);
    assert_eq!(setup.label("skep.disposable", "true").risks(&Change::Force), []);
}

#[test]
fn unread_node_is_mentioned_only_if_it_could_change_the_plan() {
    let not_checked =
        |setup: Setup, change| setup.plan(&change).outline(&setup.store()).not_checked;
    let pinned = || Setup::new(1, &[volume()]).pinned();
    assert_eq!(not_checked(pinned().image_volumes(&["/data"]), Change::Force), None);
    assert_eq!(not_checked(Setup::new(1, &[]).pinned(), Change::Scale(ScaleTo::Exactly(2))), None);
    assert!(not_checked(pinned(), Change::Force).is_some(), "the image may declare a volume");
}

#[test]
fn templated_volume_belongs_to_its_service() {
    let store =
        Setup::new(2, &[named("{{.Service.Name}}-{{.Node.Hostname}}-{{.Task.Slot}}", "/data")])
            .store();
    for (name, users) in [("db-w1-1", 1), ("db-m1-12", 1), ("db-w9-1", 0), ("db-w1-old", 0)] {
        assert_eq!(store.services_with_volume(name).len(), users, "{name}");
    }
}
