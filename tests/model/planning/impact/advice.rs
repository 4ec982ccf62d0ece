//! Tests that following the advice of a refusal clears it, for every kind of loss.

use serde_json::{Value, json};
use skep::{
    action::plan::{Addition, Advice, Change, Notation, ScaleTo},
    cluster::hosts::PathKind,
};

use super::{Setup, bind, locations::named, volume};

fn add(spec: &mut Value, addition: &Addition) {
    let push = |list: &mut Value, item: Value| {
        let mut items = list.as_array().cloned().unwrap_or_default();
        items.retain(|old| item.is_string() || old["Target"] != item["Target"]);
        items.push(item);
        *list = items.into();
    };
    match addition {
        Addition::Constraint(constraint) => {
            push(&mut spec["TaskTemplate"]["Placement"]["Constraints"], constraint.as_str().into());
        }
        Addition::Label(label) => {
            let (key, value) = label.split_once('=').unwrap();
            spec["Labels"][key] = value.into();
        }
        Addition::StopFirst => spec["UpdateConfig"]["Order"] = "stop-first".into(),
        Addition::OneAtATime => spec["UpdateConfig"]["Parallelism"] = 1.into(),
        Addition::OnePerNode => spec["TaskTemplate"]["Placement"]["MaxReplicas"] = 1.into(),
        Addition::Mount(mount) => push(
            &mut spec["TaskTemplate"]["ContainerSpec"]["Mounts"],
            json!({
                "Type": &*mount.kind,
                "Source": &*mount.source,
                "Target": &*mount.target,
                "ReadOnly": mount.read_only,
            }),
        ),
    }
}

/// Returns two replicas on `m1` and `w1`, in a Swarm that has a third node.
fn replicas(mount: Value) -> Setup {
    let mut setup = Setup::new(2, &[mount]);
    setup.cluster.tasks[1].node = Some("id-of-m1".into());
    setup.cluster = setup.cluster.node("w2");
    setup
}

/// Returns a refused change of each kind.
fn refusals() -> Vec<(&'static str, Setup, Change)> {
    let one = |mount: Value| Setup::new(1, &[mount]);
    let forced = |name, setup| (name, setup, Change::Force);
    let renamed = one(volume()).pinned();
    let moved_directory = one(bind("/srv/real")).pinned();
    let at_once = |spec: &mut Value| spec["UpdateConfig"] = json!({ "Parallelism": 0 });
    vec![
        forced("unpinned volume", one(volume())),
        forced("unpinned directory", one(bind("/srv/db"))),
        forced("configuration file", one(bind("/srv/app.yml"))),
        forced("replicas", replicas(volume())),
        forced(
            "volume for each slot",
            replicas(named("db{{.Task.Slot}}", "/data")).edited(at_once),
        ),
        forced("volume for each task", one(named("db{{.Task.ID}}", "/data")).pinned()),
        forced("anonymous volume", Setup::new(1, &[]).anonymous_volume(false)),
        forced("unread image volume", Setup::new(1, &[]).image_volumes(&["/data"])),
        forced("image volume next to data", one(volume()).pinned().image_volumes(&["/cache"])),
        forced("start-first database", one(volume()).pinned().start_first()),
        forced("start-first uploads", one(named("files", "/app/uploads")).pinned().start_first()),
        ("second replica", one(volume()).pinned(), Change::Scale(ScaleTo::Exactly(2))),
        ("removed pin", one(volume()).pinned(), Change::Spec(one(volume()).spec.into())),
        ("renamed volume", renamed.clone(), renamed.remount(&[named("new", "/data")])),
        ("other directory", moved_directory.clone(), moved_directory.remount(&[bind("/srv/new")])),
    ]
}

#[test]
fn each_piece_of_advice_clears_its_refusal() {
    for (name, setup, change) in refusals() {
        let plan = setup.plan(&change);
        assert_eq!(setup.losses(&plan).len(), 1, "{name}: {:?}", plan.warnings);

        let mut followed = 0;
        let mut setup = setup;
        for advice in plan.warnings.iter().flat_map(|warning| warning.risk.advice()) {
            let additions = match advice {
                Advice::Pin(pin) => vec![Addition::Constraint(pin.clone())],
                Advice::Set(_, additions) => additions.clone(),
                Advice::Run(..) => {
                    setup = setup.restored("db_data");
                    continue;
                }
                Advice::Move(_) | Advice::Return(_) | Advice::Manual(_) => continue,
            };
            let mut spec = plan.steps[0].after.clone();
            additions.iter().for_each(|addition| add(&mut spec, addition));
            assert!(!setup.has_loss(&Change::Spec(spec.into())), "{name}: {advice:?}");
            followed += 1;
        }
        assert!(followed > 0, "{name}");
    }
}

#[test]
fn label_for_all_data_is_not_advised_if_another_mount_has_some() {
    let setup = Setup::new(1, &[volume()]).copy("w1", "data", PathKind::Directory);
    let setup = setup.image_volumes(&["/cache"]);
    let losses = format!("{:?}", setup.losses(&setup.plan(&Change::Force)));
    assert!(
        losses.contains("skep.discard=/cache") && !losses.contains("skep.disposable"),
        "{losses}"
    );

    // The other mount is still protected.
    assert!(setup.label("skep.discard", "/cache").has_loss(&Change::Force));
}

#[test]
fn refusal_names_a_service_that_uses_another_copy_of_the_volume() {
    let refusal_with_cron_on = |node: &str| {
        let mut setup = Setup::new(1, &[volume()]);
        let mounts = setup.cluster.last().mounts.clone();
        setup.cluster = setup.cluster.service("cron", 1);
        setup.cluster.last().mounts = mounts;
        setup.cluster.tasks.last_mut().unwrap().node = Some(node.into());
        format!("{:?}", setup.losses(&setup.plan(&Change::Force)))
    };
    assert!(refusal_with_cron_on("id-of-m1").contains("cron"));
    assert!(!refusal_with_cron_on("id-of-w1").contains("cron"));
}

#[test]
fn wording_of_refusals() {
    let mut text = String::new();
    for (name, setup, change) in refusals() {
        text += &format!("{name}\n");
        let mut plan = setup.plan(&change);
        for notation in [Notation::Compose, Notation::Flags] {
            plan.notation = notation;
            let loss = setup.losses(&plan).remove(0);
            if notation == Notation::Compose {
                text += &format!("  {}\n", loss.message);
            }
            text += &String::from_iter(loss.advice.iter().map(|line| format!("    {line}\n")));
        }
    }
    insta::assert_snapshot!(text);
}
