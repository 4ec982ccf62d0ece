//! The specs of a helper's network, service and containers.

use std::{
    net::Ipv4Addr,
    sync::{
        LazyLock,
        atomic::{AtomicU32, Ordering},
    },
};

use serde_json::{Value, json};
use skep_cluster::NodeId;

use super::root::{HelperRoot, read_only_bind};
use crate::helper_names::ACCESS_MOUNT;

/// The label of a helper's objects.
pub(super) const LABEL: &str = "skep.access";
/// Starts the line with which a script reports that it is ready. A host key may follow.
pub(super) const READY: &str = "@ready";
/// The exit code of `prepare_sshd.sh` if the host has no sshd.
pub(super) const EXIT_NO_SSHD: i64 = 3;

const PREPARE_SSHD: &str = include_str!("prepare_sshd.sh");

pub(super) fn network(name: &str) -> Value {
    json!({
        "Name": name,
        "Driver": "overlay",
        "Internal": true,
        "Attachable": true,
        "IPAM": { "Config": [{ "Subnet": next_subnet() }] },
        "Labels": { LABEL: "true" },
    })
}

/// Returns a small subnet of 198.18.0.0/15, which is reserved for tests.
///
/// Swarm would assign a removed helper's subnet to the next network at once, although the node may
/// still have the old one. It would then reject that network's tasks.
fn next_subnet() -> String {
    const RANGE_START: Ipv4Addr = Ipv4Addr::new(198, 18, 0, 0);
    const SUBNET_COUNT: u32 = 8_192;
    static NEXT: LazyLock<AtomicU32> = LazyLock::new(|| fastrand::u32(..SUBNET_COUNT).into());

    let index = NEXT.fetch_add(1, Ordering::Relaxed) % SUBNET_COUNT;
    format!("{}/28", Ipv4Addr::from_bits(RANGE_START.to_bits() + index * 16))
}

/// Returns the service that forwards the `socket` of `node` for the holder of `key`.
pub(super) fn service(
    name: &str,
    (node, socket): (&NodeId, &str),
    root: &HelperRoot,
    key: &str,
) -> Value {
    json!({
        "Name": name,
        "Labels": { LABEL: "true" },
        "Mode": { "Replicated": { "Replicas": 1 } },
        "EndpointSpec": { "Mode": "dnsrr" },
        "TaskTemplate": {
            "ContainerSpec": {
                "Image": root.image,
                "Command": sshd_command(root, include_str!("serve_engine.sh"), key),
                "Env": root.variables(),
                "User": "0:0",
                "Dir": "/",
                "Init": false,
                "ReadOnly": true,
                "StopSignal": "SIGKILL",
                "Healthcheck": { "Test": ["NONE"] },
                "Privileges": { "SELinuxContext": { "Disable": true } },
                "Mounts": root.mounts(&[(socket, ACCESS_MOUNT), ("/dev/null", "/dev/null"), ("/dev/urandom", "/dev/urandom")]),
            },
            "Networks": [{ "Target": name }],
            "Placement": { "Constraints": [format!("node.id=={node}")] },
            "RestartPolicy": { "Condition": "none" },
            "LogDriver": { "Name": "json-file" },
        },
    })
}

/// Returns the container whose input and output are an sshd for commands on the host.
pub(super) fn host_container(root: &HelperRoot, key: &str) -> Value {
    json!({
        "Image": root.image,
        "Entrypoint": sshd_command(root, include_str!("serve_host.sh"), key),
        "Env": root.variables(),
        "User": "0:0",
        "WorkingDir": "/",
        "Healthcheck": { "Test": ["NONE"] },
        "Labels": { LABEL: "true" },
        "OpenStdin": true,
        "StdinOnce": true,
        "AttachStdin": true,
        "HostConfig": {
            "PidMode": "host",
            "NetworkMode": "host",
            // A terminal must have the same name on the host.
            "Mounts": root.mounts(&[("/dev", "/dev"), ("/proc", "/proc")]),
            "AutoRemove": true,
            "Init": false,
            "ReadonlyRootfs": true,
            // Some versions of runc can't apply all capabilities of a privileged container.
            "CapAdd": ["NET_ADMIN", "SYSLOG", "SYS_ADMIN", "SYS_NICE", "SYS_PTRACE"],
            "SecurityOpt": ["apparmor=unconfined", "label=disable"],
            "LogConfig": { "Type": "none" },
        },
    })
}

/// Returns the container on the manager that connects its input and output to a task on `network`.
pub(super) fn relay(network: &str, directories: &[&str]) -> Value {
    json!({
        "Entrypoint": ["/bin/bash", "-c", include_str!("relay.sh")],
        "Env": ["LC_ALL=C", "PATH=/usr/bin:/bin"],
        "User": "65534",
        "OpenStdin": true,
        "StdinOnce": true,
        "AttachStdin": true,
        "HostConfig": {
            "NetworkMode": network,
            "Mounts": Vec::from_iter(directories.iter().map(|path| read_only_bind(path, path))),
            "AutoRemove": true,
            "ReadonlyRootfs": true,
            "CapDrop": ["ALL"],
            "SecurityOpt": ["no-new-privileges", "label=disable"],
            "LogConfig": { "Type": "none" },
        },
    })
}

/// Returns the command that prepares an sshd for the public `key`, and then runs `script`.
fn sshd_command(root: &HelperRoot, script: &str, key: &str) -> Vec<String> {
    let key = format!("KEY={key}");
    let script = format!("{PREPARE_SSHD}\n{script}");
    let path = "PATH=/usr/sbin:/usr/bin:/bin";
    root.command(&["/usr/bin/env", "-i", path, &key, "/bin/sh", "-c", &script])
}
