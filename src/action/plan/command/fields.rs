//! Maps the fields of a service spec to the `docker service update` flags that set them (see
//! `command/service/update.go` in docker/cli).

use serde_json::Value;

use super::{elements, text};

/// Fields whose value is passed to a flag verbatim, as (path, flag, engine default).
pub(super) const PLAIN: &[(&str, &str, &str)] = &[
    ("/TaskTemplate/ContainerSpec/Image", "image", ""),
    ("/TaskTemplate/ContainerSpec/Hostname", "hostname", ""),
    ("/TaskTemplate/ContainerSpec/Dir", "workdir", ""),
    ("/TaskTemplate/ContainerSpec/User", "user", ""),
    ("/TaskTemplate/ContainerSpec/StopSignal", "stop-signal", ""),
    ("/TaskTemplate/ContainerSpec/Isolation", "isolation", "default"),
    ("/TaskTemplate/ContainerSpec/OomScoreAdj", "oom-score-adj", "0"),
    ("/TaskTemplate/Resources/Limits/MemoryBytes", "limit-memory", "0"),
    ("/TaskTemplate/Resources/Limits/Pids", "limit-pids", "0"),
    ("/TaskTemplate/Resources/Reservations/MemoryBytes", "reserve-memory", "0"),
    ("/TaskTemplate/RestartPolicy/Condition", "restart-condition", "any"),
    ("/TaskTemplate/RestartPolicy/MaxAttempts", "restart-max-attempts", "0"),
    ("/TaskTemplate/Placement/MaxReplicas", "replicas-max-per-node", "0"),
    ("/Mode/Replicated/Replicas", "replicas", "1"),
    ("/UpdateConfig/Parallelism", "update-parallelism", "1"),
    ("/UpdateConfig/FailureAction", "update-failure-action", "pause"),
    ("/UpdateConfig/MaxFailureRatio", "update-max-failure-ratio", "0"),
    ("/UpdateConfig/Order", "update-order", "stop-first"),
    ("/RollbackConfig/Parallelism", "rollback-parallelism", "1"),
    ("/RollbackConfig/FailureAction", "rollback-failure-action", "pause"),
    ("/RollbackConfig/MaxFailureRatio", "rollback-max-failure-ratio", "0"),
    ("/RollbackConfig/Order", "rollback-order", "stop-first"),
    ("/EndpointSpec/Mode", "endpoint-mode", "vip"),
];

/// Boolean fields, as (path, flag). All default to false.
pub(super) const BOOLS: &[(&str, &str)] = &[
    ("/TaskTemplate/ContainerSpec/ReadOnly", "read-only"),
    ("/TaskTemplate/ContainerSpec/TTY", "tty"),
    ("/TaskTemplate/ContainerSpec/Init", "init"),
];

/// Duration fields, as (path, flag, engine default). The spec stores nanoseconds, but the CLI
/// expects values such as `10s` or `500ms`.
pub(super) const DURATIONS: &[(&str, &str, &str)] = &[
    ("/TaskTemplate/ContainerSpec/StopGracePeriod", "stop-grace-period", "10s"),
    ("/TaskTemplate/RestartPolicy/Delay", "restart-delay", "5s"),
    ("/TaskTemplate/RestartPolicy/Window", "restart-window", "0s"),
    ("/UpdateConfig/Delay", "update-delay", "0s"),
    ("/UpdateConfig/Monitor", "update-monitor", "5s"),
    ("/RollbackConfig/Delay", "rollback-delay", "0s"),
    ("/RollbackConfig/Monitor", "rollback-monitor", "5s"),
];

/// CPU fields, as (path, flag). The spec stores billionths of a CPU.
pub(super) const CPUS: &[(&str, &str)] = &[
    ("/TaskTemplate/Resources/Limits/NanoCPUs", "limit-cpu"),
    ("/TaskTemplate/Resources/Reservations/NanoCPUs", "reserve-cpu"),
];

/// String maps that are edited with `--X-add k=v` and `--X-rm k`, as (path, X).
pub(super) const MAPS: &[(&str, &str)] = &[
    ("/Labels", "label"),
    ("/TaskTemplate/ContainerSpec/Labels", "container-label"),
    ("/TaskTemplate/ContainerSpec/Sysctls", "sysctl"),
];

/// A list field that has one flag to add an element and another to remove one.
pub(super) struct ListField {
    pub path: &'static str,
    pub flags: (&'static str, &'static str),
    /// Formats an element for the add flag.
    pub add: fn(&Value) -> String,
    /// Formats an element's key for the remove flag.
    pub key: fn(&Value) -> String,
    /// Whether the add flag replaces an element with the same key, so that no removal is needed.
    pub replaces: bool,
}

const fn field(
    path: &'static str,
    flags: (&'static str, &'static str),
    add: fn(&Value) -> String,
    key: fn(&Value) -> String,
    replaces: bool,
) -> ListField {
    ListField { path, flags, add, key, replaces }
}

pub(super) const LISTS: &[ListField] = &[
    field(
        "/TaskTemplate/ContainerSpec/Env",
        ("env-add", "env-rm"),
        elements::env_line,
        elements::env_name,
        true,
    ),
    field(
        "/TaskTemplate/ContainerSpec/Mounts",
        ("mount-add", "mount-rm"),
        elements::mount,
        elements::mount_target,
        true,
    ),
    field(
        "/TaskTemplate/ContainerSpec/Ulimits",
        ("ulimit-add", "ulimit-rm"),
        elements::ulimit,
        elements::ulimit_name,
        true,
    ),
    field(
        "/TaskTemplate/Resources/Reservations/GenericResources",
        ("generic-resource-add", "generic-resource-rm"),
        elements::resource,
        elements::resource_kind,
        true,
    ),
    field(
        "/TaskTemplate/ContainerSpec/Secrets",
        ("secret-add", "secret-rm"),
        elements::secret,
        elements::secret_name,
        false,
    ),
    field(
        "/TaskTemplate/ContainerSpec/Configs",
        ("config-add", "config-rm"),
        elements::config,
        elements::config_name,
        false,
    ),
    field(
        "/TaskTemplate/Networks",
        ("network-add", "network-rm"),
        elements::network,
        elements::network_id,
        false,
    ),
    field(
        "/EndpointSpec/Ports",
        ("publish-add", "publish-rm"),
        elements::port,
        elements::port_target,
        false,
    ),
    field(
        "/TaskTemplate/ContainerSpec/Hosts",
        ("host-add", "host-rm"),
        elements::host,
        elements::host,
        false,
    ),
    field("/TaskTemplate/ContainerSpec/Groups", ("group-add", "group-rm"), text, text, false),
    // `--cap-drop` undoes `--cap-add`, and vice versa.
    field(
        "/TaskTemplate/ContainerSpec/CapabilityAdd",
        ("cap-add", "cap-drop"),
        elements::capability,
        elements::capability,
        false,
    ),
    field(
        "/TaskTemplate/ContainerSpec/CapabilityDrop",
        ("cap-drop", "cap-add"),
        elements::capability,
        elements::capability,
        false,
    ),
    field(
        "/TaskTemplate/ContainerSpec/DNSConfig/Nameservers",
        ("dns-add", "dns-rm"),
        text,
        text,
        false,
    ),
    field(
        "/TaskTemplate/ContainerSpec/DNSConfig/Search",
        ("dns-search-add", "dns-search-rm"),
        text,
        text,
        false,
    ),
    field(
        "/TaskTemplate/ContainerSpec/DNSConfig/Options",
        ("dns-option-add", "dns-option-rm"),
        text,
        text,
        false,
    ),
    field(
        "/TaskTemplate/Placement/Constraints",
        ("constraint-add", "constraint-rm"),
        text,
        text,
        false,
    ),
    field(
        "/TaskTemplate/Placement/Preferences",
        ("placement-pref-add", "placement-pref-rm"),
        elements::preference,
        elements::preference,
        false,
    ),
];
