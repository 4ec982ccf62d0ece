//! Classifies task errors by matching the engine's exact strings.
//!
//! The strings were captured from swarms running Docker 20.10, 26.1 and 28.5, or taken from moby
//! (`daemon/cluster/executor/container`, `distribution/errors.go`)
//! and swarmkit (`manager/scheduler`).

use skep_cluster::{PullFailure, Task, TaskState};

/// A reason that the scheduler gives for finding no suitable node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum PlacementFailure {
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
pub enum ReferenceKind {
    Secret,
    Config,
    Network,
    Volume,
}

/// The class of a task error.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ErrorClass {
    /// `task: non-zero exit (N)`
    Exit(i64),
    /// `task: non-zero exit (N): dockerexec: unhealthy container`
    Unhealthy(i64),
    /// The command cannot be executed: exit 126 or 127, or `OCI runtime create failed: … exec:`.
    Command(i64),
    /// `failed to initialize logging driver: …`
    LogDriver,
    /// `starting container failed: …` for any other reason.
    Start,
    /// `No such image: …`. The pull failed, and engines before version 29 do not report why.
    PullFailed,
    /// The image is not in the registry: `manifest unknown`, `not found: manifest`.
    ImageNotFound,
    /// `pull access denied`, `unauthorized`, `no basic auth credentials`, `403 Forbidden`
    RegistryAuth,
    /// `toomanyrequests`
    RateLimit,
    /// The registry is unreachable: `dial tcp`, `no such host`, `x509`, `Client.Timeout`.
    RegistryUnreachable,
    /// `no matching manifest for linux/arm64`, `exec format error`
    WrongPlatform,
    /// `bind source path does not exist: PATH`
    BindMissing(String),
    /// `port is already allocated`, `bind: address already in use`
    PortInUse,
    /// `secret … not found` and similar errors.
    Missing(ReferenceKind),
    /// `node is missing network attachments, ip addresses may be exhausted`
    NoAddress,
    /// An IPAM error such as `failed to allocate gateway (10.255.0.1): Address already in use`.
    AddressConflict,
    /// `no suitable node (…)`, with the number of nodes for each reason.
    Unschedulable(Vec<(PlacementFailure, u64)>),
    /// `no space left on device`, which can refer to disk space or inodes.
    DiskFull,
    /// An unrecognized error.
    Other,
}

/// Lowercase phrases that identify an error class. The first match wins.
const PHRASES: &[(ErrorClass, &[&str])] = &[
    (ErrorClass::DiskFull, &["no space left on device", "disk quota exceeded"]),
    (
        ErrorClass::WrongPlatform,
        &[
            "no matching manifest for",
            "no match for platform in manifest",
            "exec format error",
            "does not match the detected host platform",
            "does not match the specified platform",
        ],
    ),
    (
        ErrorClass::NoAddress,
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
        ErrorClass::PortInUse,
        &["port is already allocated", "bind: address already in use", "failed to bind host port"],
    ),
    (
        ErrorClass::AddressConflict,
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
    (ErrorClass::Missing(ReferenceKind::Secret), &["unable to get secret from secret store"]),
    (ErrorClass::Missing(ReferenceKind::Config), &["unable to get config from config store"]),
    (ErrorClass::Missing(ReferenceKind::Network), &["could not find network"]),
    (
        ErrorClass::Missing(ReferenceKind::Volume),
        &[
            "error while mounting volume",
            "failed to mount local volume",
            "error looking up volume plugin",
            "no such volume",
        ],
    ),
];

/// Phrases that mark a failure to create or start a container.
const START_PHRASES: &[&str] =
    &["starting container failed", "oci runtime create failed", "failed to create shim"];

/// Classifies a task's error. Returns `None` if the task has no error or was canceled.
pub fn classify(task: &Task) -> Option<ErrorClass> {
    let err = &*task.err;
    if err.is_empty() || task.was_canceled() {
        return None;
    }
    if let Some(inner) = err.strip_prefix("no suitable node") {
        let reasons = reasons(inner);
        return Some(if reasons.is_empty() {
            ErrorClass::Other
        } else {
            ErrorClass::Unschedulable(reasons)
        });
    }
    // A task that is preassigned to a node, as in a global service, gets the same reasons without
    // the "no suitable node" prefix.
    if task.state == TaskState::Pending {
        let reasons = reasons(err);
        if !reasons.is_empty() {
            return Some(ErrorClass::Unschedulable(reasons));
        }
    }
    let lower = err.to_ascii_lowercase();
    let contains_any = |phrases: &[&str]| phrases.iter().any(|phrase| lower.contains(phrase));
    // The exit code may be followed by another error, as in
    // `task: non-zero exit (137): dockerexec: unhealthy container`.
    if let Some(rest) = err.strip_prefix("task: non-zero exit (") {
        let code = rest.split(')').next().and_then(|n| n.parse().ok()).unwrap_or(-1);
        if contains_any(&["unhealthy container"]) {
            return Some(ErrorClass::Unhealthy(code));
        }
        return Some(match code {
            126 | 127 => ErrorClass::Command(code),
            _ => ErrorClass::Exit(code),
        });
    }
    if let Some((_, path)) = err.split_once("bind source path does not exist: ") {
        return Some(ErrorClass::BindMissing(path.to_owned()));
    }
    if contains_any(START_PHRASES) && contains_any(COMMAND) && !contains_any(&["exec format error"])
    {
        return Some(ErrorClass::Command(task.exit_code.unwrap_or(127)));
    }
    // A message from a registry is always a pull failure, even if it matches the phrases below.
    if PullFailure::registry_answer(err).is_none() {
        if let Some(object_kind) = parse_not_found(&lower) {
            return Some(ErrorClass::Missing(object_kind));
        }
        if let Some((class, _)) = PHRASES.iter().find(|(_, phrases)| contains_any(phrases)) {
            return Some(class.clone());
        }
    }
    Some(match PullFailure::from_message(err) {
        Some(PullFailure::Unexplained) => ErrorClass::PullFailed,
        // Log drivers and plugins make HTTP requests too.
        _ if contains_any(&["failed to initialize logging driver"]) => ErrorClass::LogDriver,
        _ if contains_any(START_PHRASES) => ErrorClass::Start,
        Some(PullFailure::Denied) => ErrorClass::RegistryAuth,
        Some(PullFailure::RateLimited) => ErrorClass::RateLimit,
        Some(PullFailure::NotFound) => ErrorClass::ImageNotFound,
        Some(PullFailure::Unreachable) => ErrorClass::RegistryUnreachable,
        None => ErrorClass::Other,
    })
}

/// Phrases that refer specifically to the executable, as in `exec: "/app": stat /app: no such file
/// or directory`. A bare `permission denied` could be about any file.
const COMMAND: &[&str] = &["exec: \"", "executable file not found in"];

/// Parses errors such as `secret db_password not found` or `config reference nginx not found`. The
/// whole message must match, because a path or command may contain the same words.
fn parse_not_found(lower: &str) -> Option<ReferenceKind> {
    let missing_name = |kind: &str| {
        let rest = lower.strip_prefix(kind)?.strip_prefix(' ')?;
        rest.strip_suffix(" not found").filter(|name| name.split(' ').count() <= 2)
    };
    let kinds = [
        ("secret", ReferenceKind::Secret),
        ("config", ReferenceKind::Config),
        ("network", ReferenceKind::Network),
        ("volume", ReferenceKind::Volume),
    ];
    kinds.iter().find(|(kind, _)| missing_name(kind).is_some()).map(|(_, object_kind)| *object_kind)
}

/// Parses scheduler reasons such as
/// `(insufficient resources on 3 nodes; 1 node not available for new tasks)`.
fn reasons(text: &str) -> Vec<(PlacementFailure, u64)> {
    let kinds = [
        ("insufficient resources", PlacementFailure::Resources),
        ("scheduling constraints", PlacementFailure::Constraints),
        ("host-mode port", PlacementFailure::Port),
        ("missing plugin", PlacementFailure::Plugin),
        ("unsupported platform", PlacementFailure::Platform),
        ("max replicas per node", PlacementFailure::MaxPerNode),
        ("not available for new tasks", PlacementFailure::Unavailable),
        ("CSI volume", PlacementFailure::Volume),
    ];
    let number = |part: &str| part.split_whitespace().find_map(|w| w.parse().ok()).unwrap_or(0);
    text.trim_matches([' ', '(', ')'])
        .split(';')
        .filter_map(|part| {
            let (_, kind) = kinds.iter().find(|(phrase, _)| part.contains(phrase))?;
            Some((*kind, number(part)))
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use skep_cluster::{ServiceId, Task, TaskId, TaskSpec, TaskState};

    use super::{
        ErrorClass,
        PlacementFailure::{Constraints, MaxPerNode, Resources, Unavailable},
        ReferenceKind, classify, reasons,
    };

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
            job_iteration: 0,
            spec: TaskSpec::default().into(),
        }
    }

    #[test]
    fn errors_are_classified_by_whole_phrases() {
        let start = "starting container failed: failed to create task for container: failed to \
            create shim task: OCI runtime create failed: runc create failed: unable to start \
            container process: ";
        let cases: &[(&str, ErrorClass)] = &[
            (
                "failed to allocate gateway (10.255.0.1): Address already in use",
                ErrorClass::AddressConflict,
            ),
            ("starting container failed: Address already in use", ErrorClass::AddressConflict),
            ("Pool overlaps with other one on this address space", ErrorClass::AddressConflict),
            (
                "starting container failed: driver failed programming external connectivity on \
                 endpoint web (0a): Error starting userland proxy: listen tcp4 0.0.0.0:80: bind: \
                 address already in use",
                ErrorClass::PortInUse,
            ),
            (
                "starting container failed: failed to set up container networking: driver failed \
                 programming external connectivity on endpoint web (0a): failed to bind host port \
                 0.0.0.0:80/tcp: address already in use",
                ErrorClass::PortInUse,
            ),
            (
                "node is missing network attachments, ip addresses may be exhausted",
                ErrorClass::NoAddress,
            ),
            // A connection error that does not involve a registry.
            (
                "starting container failed: failed to create task for container: failed to \
                 initialize logging driver: dial tcp 10.0.0.9:24224: connect: connection refused",
                ErrorClass::LogDriver,
            ),
            (
                "failed to resolve reference \"docker.io/no/such:1\": failed to do request: Head \
                 \"https://registry-1.docker.io/v2/no/such/manifests/1\": dial tcp: lookup \
                 registry-1.docker.io: no such host",
                ErrorClass::RegistryUnreachable,
            ),
            (
                "failed to resolve reference \"reg:5000/api:9\": reg:5000/api:9: not found",
                ErrorClass::ImageNotFound,
            ),
            ("No such image: no/such:1", ErrorClass::PullFailed),
            // Commands, paths and volumes that contain keywords of other error classes.
            (
                &format!(
                    "{start}exec: \"/secret-missing\": stat /secret-missing: no such file or \
                     directory: unknown"
                ),
                ErrorClass::Command(127),
            ),
            (
                &format!(
                    "{start}error mounting \"/srv/config not found\" to rootfs: no such file or \
                     directory: unknown"
                ),
                ErrorClass::Start,
            ),
            ("secret db_password not found", ErrorClass::Missing(ReferenceKind::Secret)),
            ("config reference nginx not found", ErrorClass::Missing(ReferenceKind::Config)),
            ("network back not found", ErrorClass::Missing(ReferenceKind::Network)),
            (
                "starting container failed: error while mounting volume \
                 '/var/lib/docker/volumes/v/_data': failed to mount local volume: mount :/x:/y, \
                 data: addr=10.0.0.9: no such device",
                ErrorClass::Missing(ReferenceKind::Volume),
            ),
            ("exec /app: exec format error", ErrorClass::WrongPlatform),
            (&format!("{start}exec /app: exec format error"), ErrorClass::WrongPlatform),
            // Errors that skep does not recognize.
            ("invalid CapAdd: unknown capability: \"CAP_NOSUCH\"", ErrorClass::Other),
            (
                "failed to register layer: write /bin/app: no space left on device",
                ErrorClass::DiskFull,
            ),
            ("no suitable node (the moon is full on 3 nodes)", ErrorClass::Other),
            ("dial unix \u{0}{\"version\":3", ErrorClass::Other),
        ];
        for (err, expected) in cases {
            assert_eq!(classify(&failed(err)).as_ref(), Some(expected), "{err}");
        }
    }

    /// Covers the messages of both the classic image store and the containerd image store.
    #[test]
    fn pull_errors_are_classified_for_both_image_stores() {
        let old = |message: &str| format!("Get \"https://reg.example:5000/v2/\": {message}");
        let resolve = "failed to resolve reference \"reg.example:5000/team/app:3.1\": ";
        let head = "Head \"https://reg.example:5000/v2/team/app/manifests/3.1\": ";
        let new = |message: &str| format!("{resolve}failed to do request: {head}{message}");
        for message in [
            "dial tcp: lookup reg.example on 10.0.0.53:53: dial udp 10.0.0.53:53: connect: network \
             is unreachable",
            "dial tcp: lookup reg.example on 10.0.0.53:53: no such host",
            "dial tcp: lookup reg.example on 10.0.0.53:53: server misbehaving",
            "dial tcp: lookup reg.example: i/o timeout",
            "dial tcp 10.0.0.9:5000: connect: connection refused",
            "dial tcp 10.0.0.9:5000: connect: no route to host",
            "net/http: request canceled while waiting for connection (Client.Timeout exceeded \
             while awaiting headers)",
            "net/http: TLS handshake timeout",
            "tls: failed to verify certificate: x509: certificate signed by unknown authority",
            "http: server gave HTTP response to HTTPS client",
        ] {
            for err in [old(message), new(message)] {
                assert_eq!(classify(&failed(&err)), Some(ErrorClass::RegistryUnreachable), "{err}");
            }
        }
        let status_prefix = format!(
            "{resolve}unexpected status from HEAD request to \
             https://reg.example:5000/v2/team/app/manifests/3.1: "
        );
        let token = format!("{resolve}failed to authorize: failed to fetch anonymous token: ");
        for (err, expected) in [
            (format!("{status_prefix}401 Unauthorized"), ErrorClass::RegistryAuth),
            (format!("{status_prefix}403 Forbidden"), ErrorClass::RegistryAuth),
            (format!("{status_prefix}429 Too Many Requests"), ErrorClass::RateLimit),
            (format!("{status_prefix}404 Not Found"), ErrorClass::ImageNotFound),
            (format!("{status_prefix}503 Service Unavailable"), ErrorClass::RegistryUnreachable),
            (
                format!(
                    "{token}unexpected status from GET request to https://auth.example/token: 401 \
                     Unauthorized"
                ),
                ErrorClass::RegistryAuth,
            ),
            (
                format!(
                    "{token}Get \"https://auth.example/token\": dial tcp: lookup auth.example: no \
                     such host"
                ),
                ErrorClass::RegistryUnreachable,
            ),
            (
                format!(
                    "{resolve}pull access denied, repository does not exist or may require \
                     authorization: server message: insufficient_scope: authorization failed"
                ),
                ErrorClass::RegistryAuth,
            ),
            (
                "denied: requested access to the resource is denied".to_owned(),
                ErrorClass::RegistryAuth,
            ),
            (
                "received unexpected HTTP status: 502 Bad Gateway".to_owned(),
                ErrorClass::RegistryUnreachable,
            ),
            (
                "toomanyrequests: You have reached your pull rate limit.".to_owned(),
                ErrorClass::RateLimit,
            ),
            (
                "manifest for team/app:3.1 not found: manifest unknown: manifest unknown"
                    .to_owned(),
                ErrorClass::ImageNotFound,
            ),
            (
                "no matching manifest for linux/arm64/v8 in the manifest list entries".to_owned(),
                ErrorClass::WrongPlatform,
            ),
            (
                "no match for platform in manifest sha256:01: not found".to_owned(),
                ErrorClass::WrongPlatform,
            ),
        ] {
            assert_eq!(classify(&failed(&err)), Some(expected), "{err}");
        }
    }

    #[test]
    fn multiple_scheduler_reasons_are_parsed() {
        let message = " (insufficient resources on 3 nodes; scheduling constraints not satisfied \
            on 1 node; 1 node not available for new tasks)";
        assert_eq!(reasons(message), [(Resources, 3), (Constraints, 1), (Unavailable, 1)]);
        assert_eq!(reasons(" (max replicas per node limit exceed)"), [(MaxPerNode, 0)]);
    }
}
