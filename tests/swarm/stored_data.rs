//! Checks that removals, backups, reads and exports know where the data is. skep has only the
//! manager's socket.

use serde_json::json;

use super::{lab::Lab, support::wait, tui::LONG_TIMEOUT};

const PIN: &str = "node.hostname==node1";

#[track_caller]
fn expect(lab: &Lab, expected: i32, line: &str) -> String {
    let (code, text) = lab.skep(1, &Vec::from_iter(line.split_whitespace()));
    assert_eq!(code, expected, "{line}: {text}");
    text
}

/// Runs `script` on the manager, in a container that has `volume` at `/v`.
fn run_with_volume(lab: &Lab, volume: &str, script: &str) {
    let mount = format!("{volume}:/v");
    lab.docker(
        1,
        &["run", "--rm", "--network=none", "-v", &mount, "lab/app:1.0", "sh", "-c", script],
    );
}

fn has_local_volume(lab: &Lab, name: &str) -> bool {
    // The engine applies no filter to cluster volumes.
    let volumes = lab.docker(1, &["volume", "ls", "--format", "{{.Driver}} {{.Name}}"]);
    volumes.lines().any(|listed| listed == format!("local {name}"))
}

/// Waits until Swarm has stopped the containers that have `volume`, and removes them.
fn remove_containers_with(lab: &Lab, volume: &str) {
    let filter = format!("volume={volume}");
    wait(LONG_TIMEOUT, "no container has the volume", || {
        for id in lab.docker(1, &["ps", "--all", "--quiet", "--filter", &filter]).lines() {
            lab.try_docker(1, &["rm", id]);
        }
        lab.docker(1, &["ps", "--all", "--quiet", "--filter", &filter]).is_empty()
    });
}

pub fn prune_keeps_the_volumes_of_every_spec(lab: &Lab) {
    let prune =
        |volume: &str| format!("prune --node node1 --older-than 36500d --volume {volume} --yes");

    run_with_volume(lab, "slot-1", "echo rows >/v/db");
    lab.service("slots", 1, &["--mount", "src=slot-{{.Task.Slot}},dst=/v", "--constraint", PIN]);
    expect(lab, 0, "service stop slots --yes");
    remove_containers_with(lab, "slot-1");
    assert!(expect(lab, 1, &prune("slot-1")).contains("slots"));
    assert!(has_local_volume(lab, "slot-1"));

    // A rollback needs the volume, so only a removal by name takes it.
    run_with_volume(lab, "former", "echo rows >/v/db");
    lab.service("shrunk", 1, &["--mount", "src=former,dst=/v", "--constraint", PIN]);
    expect(lab, 0, "service update shrunk --mount-rm /v --yes");
    remove_containers_with(lab, "former");
    assert!(expect(lab, 1, &prune("former")).contains("shrunk"));
    expect(lab, 0, "volume rm former --node node1 --yes");
    assert!(!has_local_volume(lab, "former"));

    let share = "volume create --opt type=nfs --opt o=addr=127.0.0.1 --opt device=:/old share";
    lab.docker(1, &Vec::from_iter(share.split(' ')));
    expect(lab, 0, &prune("share"));
    assert!(!has_local_volume(lab, "share"));

    expect(lab, 0, "service rm slots shrunk --yes");
    lab.docker(1, &["volume", "rm", "slot-1"]);
}

pub fn incomplete_backups_and_exports_fail() {
    let lab = &Lab::with_newest_engine();
    let archive = lab.path("incomplete.tgz").display().to_string();

    // The engine's archive leaves out a path of over 4,096 bytes. No call gets such a path here.
    let nest = "cd /v; name=$(busybox printf %0200d 1); echo rows >$name; for i in $(seq 25); do \
        busybox mkdir outer; busybox mv $name outer; busybox mv outer $name; done";
    run_with_volume(lab, "deep", nest);
    expect(lab, 1, &format!("volume backup deep --node node1 --yes -o {archive}"));

    // A helper that mounts a cluster volume gets a new, empty local volume.
    let access = json!({ "Scope": "single", "Sharing": "onewriter", "MountVolume": {} });
    let spec = json!({ "Name": "csi", "Driver": "example/csi", "ClusterVolumeSpec": { "AccessMode": access } });
    assert_eq!(lab.request(1, "POST", "/v1.42/volumes/create", &spec).0, 201);
    expect(lab, 1, "volume files csi --node node1 --yes");
    expect(lab, 1, &format!("volume backup csi --yes -o {archive}"));
    assert!(!has_local_volume(lab, "csi"));

    // A stack file can't state a subpath.
    let mount = json!({ "Type": "volume", "Source": "nested", "Target": "/v", "VolumeOptions": { "Subpath": "db" } });
    let spec = json!({
        "Name": "part_db",
        "Labels": { "com.docker.stack.namespace": "part" },
        "Mode": { "Replicated": { "Replicas": 0 } },
        "TaskTemplate": { "ContainerSpec": { "Image": "lab/app:1.0", "Mounts": [mount] } },
    });
    assert_eq!(lab.request(1, "POST", "/services/create", &spec).0, 201);
    assert!(expect(lab, 1, "stack export part").contains("Subpath"));
}
