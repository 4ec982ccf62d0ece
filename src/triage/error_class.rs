//! Classifies task errors by matching the engine's exact strings.
//!
//! The strings were captured from swarms running Docker 20.10, 26.1 and 28.5, or taken from moby
//! (`daemon/cluster/executor/container`, `distribution/errors.go`) and swarmkit
//! (`manager/scheduler`).

use crate::cluster::{Task, TaskState};

/// A reason that the scheduler gives for finding no suitable node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum NoNode {
    /// `insufficient resources on N nodes`
    Resources,
    /// `scheduling constraints not satisfied on N nodes`
    Constraints,
    /// `host-mode port already in use on N nodes`
    Port,
    /// `missing plugin on N nodes`
    Plugin,
    /// `unsupported platform on N nodes`
    Platform,
    /// `max replicas per node limit exceed`
    MaxPerNode,
    /// `N nodes not available for new tasks`
    Unavailable,
    /// `cannot fulfill requested CSI volume mounts on N nodes`
    Volume,
}

/// The kind of object that a task refers to but its node does not have.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Thing {
    Secret,
    Config,
    Network,
    Volume,
}

/// The class of a task error.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Why {
    /// `task: non-zero exit (N)`
    Exit(i64),
    /// `task: non-zero exit (N): dockerexec: unhealthy container`
    Unhealthy(i64),
    /// The command cannot be executed: exit 126 or 127, or `OCI runtime create failed: … exec:`.
    Command(i64),
    /// `starting container failed: …` for any other reason.
    Start,
    /// `No such image: …`. The pull failed, and engines before version 29 do not report why.
    NotPulled,
    /// The image is not in the registry: `manifest unknown`, `not found: manifest`.
    NoImage,
    /// `pull access denied`, `unauthorized`, `no basic auth credentials`, `403 Forbidden`
    RegistryAuth,
    /// `toomanyrequests`
    RateLimit,
    /// The registry is unreachable: `dial tcp`, `no such host`, `x509`, `Client.Timeout`.
    Registry,
    /// `no matching manifest for linux/arm64`, `exec format error`
    WrongPlatform,
    /// `bind source path does not exist: PATH`
    BindMissing(String),
    /// `port is already allocated`, `bind: address already in use`
    PortTaken,
    /// `secret … not found` and similar errors.
    Missing(Thing),
    /// `node is missing network attachments, ip addresses may be exhausted`
    NoAddress,
    /// An IPAM error such as `failed to allocate gateway (10.255.0.1): Address already in use`.
    AddressConflict,
    /// `no suitable node (…)`, with the number of nodes for each reason.
    NoNode(Vec<(NoNode, u64)>),
    /// `no space left on device`, which can refer to disk space or inodes.
    DiskFull,
    /// An unrecognized error.
    Other,
}

/// Lowercase phrases that identify an error class. The first match wins.
const PHRASES: &[(Why, &[&str])] = &[
    (Why::DiskFull, &["no space left on device", "disk quota exceeded"]),
    (Why::RateLimit, &["toomanyrequests", "too many requests", "pull rate limit"]),
    (
        Why::RegistryAuth,
        &[
            "pull access denied",
            "unauthorized: ",
            "no basic auth credentials",
            "authentication required",
            "access to the resource is denied",
            "error from registry: denied",
            "response from daemon: denied: ",
            "authorization failed",
            "401 unauthorized",
            "403 forbidden",
        ],
    ),
    (
        Why::WrongPlatform,
        &[
            "no matching manifest for",
            "no match for platform in manifest",
            "exec format error",
            "does not match the detected host platform",
            "does not match the specified platform",
        ],
    ),
    (Why::NoImage, &["manifest unknown", "manifest for ", "repository name not known to registry"]),
    (Why::NotPulled, &["no such image"]),
    (
        Why::NoAddress,
        &[
            "ip addresses may be exhausted",
            "could not find an available ip",
            "no available ip",
            "no available addresses on this pool",
        ],
    ),
    // Port conflicts mention the port or a failed bind. Any other "already in use" error refers to
    // a network address (libnetwork `ipamapi`).
    (
        Why::PortTaken,
        &["port is already allocated", "bind: address already in use", "failed to bind host port"],
    ),
    (
        Why::AddressConflict,
        &[
            "failed to allocate gateway",
            "address already in use",
            "pool overlaps with other one on this address space",
            "address pool overlaps with existing pool",
            "non-overlapping ipv4 address pool",
            "predefined address pools have been fully subnetted",
            "requested address is out of range",
        ],
    ),
    (Why::Missing(Thing::Secret), &["unable to get secret from secret store"]),
    (Why::Missing(Thing::Config), &["unable to get config from config store"]),
    (Why::Missing(Thing::Network), &["could not find network"]),
    (
        Why::Missing(Thing::Volume),
        &[
            "error while mounting volume",
            "failed to mount local volume",
            "error looking up volume plugin",
            "no such volume",
        ],
    ),
];

/// Phrases that mark a failed registry request. `dial tcp` alone is not enough, because log drivers
/// and volume plugins report it too.
const REGISTRY: &[&str] = &[
    "get \"http",
    "get http",
    "head \"http",
    "head http",
    "failed to do request",
    "failed to resolve reference",
    "error pulling image",
    "unexpected http status",
];

/// Phrases that mark a request that got no response, as opposed to one that was rejected.
const UNANSWERED: &[&str] = &[
    "dial tcp",
    "dial udp",
    "i/o timeout",
    "connection refused",
    "connection reset",
    "no such host",
    "server misbehaving",
    "network is unreachable",
    "no route to host",
    "x509: ",
    "tls: ",
    "tls handshake timeout",
    "client.timeout",
    "context deadline exceeded",
    "http response to https client",
];

/// Phrases that mark a failure to create or start a container.
const START: &[&str] =
    &["starting container failed", "oci runtime create failed", "failed to create shim"];

/// Classifies a task's error. Returns `None` if the task has no error or was canceled.
pub fn why(task: &Task) -> Option<Why> {
    let err = &*task.err;
    if err.is_empty() || task.was_called_off() {
        return None;
    }
    if let Some(inner) = err.strip_prefix("no suitable node") {
        let reasons = reasons(inner);
        return Some(if reasons.is_empty() { Why::Other } else { Why::NoNode(reasons) });
    }
    // A task that is preassigned to a node, as in a global service, gets the same reasons without
    // the "no suitable node" prefix.
    if task.state == TaskState::Pending {
        let reasons = reasons(err);
        if !reasons.is_empty() {
            return Some(Why::NoNode(reasons));
        }
    }
    let lower = err.to_ascii_lowercase();
    let says = |phrases: &[&str]| phrases.iter().any(|phrase| lower.contains(phrase));
    // The exit code may be followed by another error, as in
    // `task: non-zero exit (137): dockerexec: unhealthy container`.
    if let Some(rest) = err.strip_prefix("task: non-zero exit (") {
        let code = rest.split(')').next().and_then(|n| n.parse().ok()).unwrap_or(-1);
        if says(&["unhealthy container"]) {
            return Some(Why::Unhealthy(code));
        }
        return Some(match code {
            126 | 127 => Why::Command(code),
            _ => Why::Exit(code),
        });
    }
    if let Some((_, path)) = err.split_once("bind source path does not exist: ") {
        return Some(Why::BindMissing(path.to_owned()));
    }
    if says(START) && says(COMMAND) && !says(&["exec format error"]) {
        return Some(Why::Command(task.exit_code.unwrap_or(127)));
    }
    if let Some(thing) = not_found(&lower) {
        return Some(Why::Missing(thing));
    }
    if says(REGISTRY) && says(UNANSWERED) && !says(START) {
        return Some(Why::Registry);
    }
    if let Some((why, _)) = PHRASES.iter().find(|(_, phrases)| says(phrases)) {
        return Some(why.clone());
    }
    Some(if says(START) {
        Why::Start
    } else if says(REGISTRY) {
        if lower.ends_with(" not found") { Why::NoImage } else { Why::Registry }
    } else {
        Why::Other
    })
}

/// Phrases that refer specifically to the executable, as in `exec: "/app": stat /app: no such file
/// or directory`. A bare `permission denied` could be about any file.
const COMMAND: &[&str] = &["exec: \"", "executable file not found in"];

/// Parses errors such as `secret db_password not found` or `config reference nginx not found`. The
/// whole message must match, because a path or command may contain the same words.
fn not_found(lower: &str) -> Option<Thing> {
    let of = |kind: &str| {
        let rest = lower.strip_prefix(kind)?.strip_prefix(' ')?;
        rest.strip_suffix(" not found").filter(|name| name.split(' ').count() <= 2)
    };
    let kinds = [
        ("secret", Thing::Secret),
        ("config", Thing::Config),
        ("network", Thing::Network),
        ("volume", Thing::Volume),
    ];
    kinds.iter().find(|(kind, _)| of(kind).is_some()).map(|(_, thing)| *thing)
}

/// Parses scheduler reasons such as
/// `(insufficient resources on 3 nodes; 1 node not available for new tasks)`.
fn reasons(text: &str) -> Vec<(NoNode, u64)> {
    let kinds = [
        ("insufficient resources", NoNode::Resources),
        ("scheduling constraints", NoNode::Constraints),
        ("host-mode port", NoNode::Port),
        ("missing plugin", NoNode::Plugin),
        ("unsupported platform", NoNode::Platform),
        ("max replicas per node", NoNode::MaxPerNode),
        ("not available for new tasks", NoNode::Unavailable),
        ("CSI volume", NoNode::Volume),
    ];
    let number = |part: &str| part.split_whitespace().find_map(|w| w.parse().ok()).unwrap_or(0);
    text.trim_matches([' ', '(', ')'])
        .split(';')
        .filter_map(|part| {
            let (_, kind) = kinds.iter().find(|(words, _)| part.contains(words))?;
            Some((*kind, number(part)))
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::NoNode::{Constraints, MaxPerNode, Resources, Unavailable};
    use super::{Thing, Why, reasons, why};
    use crate::cluster::{ServiceId, Task, TaskId, TaskSpec, TaskState};

    fn failed(err: &str) -> Task {
        Task {
            attachments: Box::default(),
            id: TaskId::from("t"),
            version: 1,
            service: ServiceId::from("s"),
            slot: 1,
            node: None,
            state: TaskState::Rejected,
            desired: TaskState::Shutdown,
            since: None,
            created: None,
            updated: None,
            message: "".into(),
            err: err.into(),
            container: None,
            exit_code: None,
            run: 0,
            spec: TaskSpec::default().into(),
        }
    }

    #[test]
    fn errors_are_classified_by_whole_phrases() {
        let start = "starting container failed: failed to create task for container: failed to create shim task: OCI runtime create failed: runc create failed: unable to start container process: ";
        let cases: &[(&str, Why)] = &[
            (
                "failed to allocate gateway (10.255.0.1): Address already in use",
                Why::AddressConflict,
            ),
            ("starting container failed: Address already in use", Why::AddressConflict),
            ("Pool overlaps with other one on this address space", Why::AddressConflict),
            (
                "starting container failed: driver failed programming external connectivity on endpoint web (0a): Error starting userland proxy: listen tcp4 0.0.0.0:80: bind: address already in use",
                Why::PortTaken,
            ),
            (
                "starting container failed: failed to set up container networking: driver failed programming external connectivity on endpoint web (0a): failed to bind host port 0.0.0.0:80/tcp: address already in use",
                Why::PortTaken,
            ),
            ("node is missing network attachments, ip addresses may be exhausted", Why::NoAddress),
            // A connection error that does not involve a registry.
            (
                "starting container failed: failed to create task for container: failed to initialize logging driver: dial tcp 10.0.0.9:24224: connect: connection refused",
                Why::Start,
            ),
            (
                "failed to resolve reference \"docker.io/no/such:1\": failed to do request: Head \"https://registry-1.docker.io/v2/no/such/manifests/1\": dial tcp: lookup registry-1.docker.io: no such host",
                Why::Registry,
            ),
            (
                "failed to resolve reference \"reg:5000/api:9\": reg:5000/api:9: not found",
                Why::NoImage,
            ),
            ("No such image: no/such:1", Why::NotPulled),
            // Commands, paths and volumes that contain keywords of other error classes.
            (
                &format!(
                    "{start}exec: \"/secret-missing\": stat /secret-missing: no such file or directory: unknown"
                ),
                Why::Command(127),
            ),
            (
                &format!(
                    "{start}error mounting \"/srv/config not found\" to rootfs: no such file or directory: unknown"
                ),
                Why::Start,
            ),
            ("secret db_password not found", Why::Missing(Thing::Secret)),
            ("config reference nginx not found", Why::Missing(Thing::Config)),
            ("network back not found", Why::Missing(Thing::Network)),
            (
                "starting container failed: error while mounting volume '/var/lib/docker/volumes/v/_data': failed to mount local volume: mount :/x:/y, data: addr=10.0.0.9: no such device",
                Why::Missing(Thing::Volume),
            ),
            ("exec /app: exec format error", Why::WrongPlatform),
            (&format!("{start}exec /app: exec format error"), Why::WrongPlatform),
            // Errors that skep does not recognize.
            ("invalid CapAdd: unknown capability: \"CAP_NOSUCH\"", Why::Other),
            ("failed to register layer: write /bin/app: no space left on device", Why::DiskFull),
            ("no suitable node (the moon is full on 3 nodes)", Why::Other),
            ("dial unix \u{0}{\"version\":3", Why::Other),
        ];
        for (err, is) in cases {
            assert_eq!(why(&failed(err)).as_ref(), Some(is), "{err}");
        }
    }

    /// Covers the messages of both the classic image store and the containerd image store.
    #[test]
    fn pull_errors_are_classified_for_both_image_stores() {
        let old = |said: &str| format!("Get \"https://reg.example:5000/v2/\": {said}");
        let resolve = "failed to resolve reference \"reg.example:5000/team/app:3.1\": ";
        let head = "Head \"https://reg.example:5000/v2/team/app/manifests/3.1\": ";
        let new = |said: &str| format!("{resolve}failed to do request: {head}{said}");
        for said in [
            "dial tcp: lookup reg.example on 10.0.0.53:53: dial udp 10.0.0.53:53: connect: network is unreachable",
            "dial tcp: lookup reg.example on 10.0.0.53:53: no such host",
            "dial tcp: lookup reg.example on 10.0.0.53:53: server misbehaving",
            "dial tcp: lookup reg.example: i/o timeout",
            "dial tcp 10.0.0.9:5000: connect: connection refused",
            "dial tcp 10.0.0.9:5000: connect: no route to host",
            "net/http: request canceled while waiting for connection (Client.Timeout exceeded while awaiting headers)",
            "net/http: TLS handshake timeout",
            "tls: failed to verify certificate: x509: certificate signed by unknown authority",
            "http: server gave HTTP response to HTTPS client",
        ] {
            for err in [old(said), new(said)] {
                assert_eq!(why(&failed(&err)), Some(Why::Registry), "{err}");
            }
        }
        let answered = format!(
            "{resolve}unexpected status from HEAD request to https://reg.example:5000/v2/team/app/manifests/3.1: "
        );
        let token = format!("{resolve}failed to authorize: failed to fetch anonymous token: ");
        for (err, is) in [
            (format!("{answered}401 Unauthorized"), Why::RegistryAuth),
            (format!("{answered}403 Forbidden"), Why::RegistryAuth),
            (format!("{answered}429 Too Many Requests"), Why::RateLimit),
            (format!("{answered}404 Not Found"), Why::NoImage),
            (format!("{answered}503 Service Unavailable"), Why::Registry),
            (
                format!(
                    "{token}unexpected status from GET request to https://auth.example/token: 401 Unauthorized"
                ),
                Why::RegistryAuth,
            ),
            (
                format!(
                    "{token}Get \"https://auth.example/token\": dial tcp: lookup auth.example: no such host"
                ),
                Why::Registry,
            ),
            (
                format!(
                    "{resolve}pull access denied, repository does not exist or may require authorization: server message: insufficient_scope: authorization failed"
                ),
                Why::RegistryAuth,
            ),
            ("denied: requested access to the resource is denied".to_owned(), Why::RegistryAuth),
            ("received unexpected HTTP status: 502 Bad Gateway".to_owned(), Why::Registry),
            ("toomanyrequests: You have reached your pull rate limit.".to_owned(), Why::RateLimit),
            (
                "manifest for team/app:3.1 not found: manifest unknown: manifest unknown"
                    .to_owned(),
                Why::NoImage,
            ),
            (
                "no matching manifest for linux/arm64/v8 in the manifest list entries".to_owned(),
                Why::WrongPlatform,
            ),
            (
                "no match for platform in manifest sha256:01: not found".to_owned(),
                Why::WrongPlatform,
            ),
        ] {
            assert_eq!(why(&failed(&err)), Some(is), "{err}");
        }
    }

    #[test]
    fn multiple_scheduler_reasons_are_parsed() {
        let said = " (insufficient resources on 3 nodes; scheduling constraints not satisfied on 1 node; 1 node not available for new tasks)";
        assert_eq!(reasons(said), [(Resources, 3), (Constraints, 1), (Unavailable, 1)]);
        assert_eq!(reasons(" (max replicas per node limit exceed)"), [(MaxPerNode, 0)]);
    }
}
