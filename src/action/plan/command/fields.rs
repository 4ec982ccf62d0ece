//! Maps the fields of a service spec to the `docker service update` flags that set them (see
//! `command/service/update.go` in docker/cli).

use serde_json::Value;

use super::{elements, text};

/// Fields whose value is passed to a flag verbatim, as (path, flag, engine default).
pub(super) const SCALARS: &[(&str, &str, &str)] = &[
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
    pub format_element: fn(&Value) -> String,
    /// Formats an element's key for the remove flag.
    pub format_key: fn(&Value) -> String,
    /// Whether the add flag replaces an element with the same key, so that no removal is needed.
    pub add_replaces: bool,
}

const fn list_field(
    path: &'static str,
    flags: (&'static str, &'static str),
    format_element: fn(&Value) -> String,
    format_key: fn(&Value) -> String,
    add_replaces: bool,
) -> ListField {
    ListField { path, flags, format_element, format_key, add_replaces }
}

pub(super) const LISTS: &[ListField] = &[
    list_field(
        "/TaskTemplate/ContainerSpec/Env",
        ("env-add", "env-rm"),
        elements::env_line,
        elements::env_name,
        true,
    ),
    list_field(
        "/TaskTemplate/ContainerSpec/Mounts",
        ("mount-add", "mount-rm"),
        elements::mount,
        elements::mount_target,
        true,
    ),
    list_field(
        "/TaskTemplate/ContainerSpec/Ulimits",
        ("ulimit-add", "ulimit-rm"),
        elements::ulimit,
        elements::ulimit_name,
        true,
    ),
    list_field(
        "/TaskTemplate/Resources/Reservations/GenericResources",
        ("generic-resource-add", "generic-resource-rm"),
        elements::resource,
        elements::resource_kind,
        true,
    ),
    list_field(
        "/TaskTemplate/ContainerSpec/Secrets",
        ("secret-add", "secret-rm"),
        elements::secret,
        elements::secret_name,
        false,
    ),
    list_field(
        "/TaskTemplate/ContainerSpec/Configs",
        ("config-add", "config-rm"),
        elements::config,
        elements::config_name,
        false,
    ),
    list_field(
        "/TaskTemplate/Networks",
        ("network-add", "network-rm"),
        elements::network,
        elements::network_id,
        false,
    ),
    list_field(
        "/EndpointSpec/Ports",
        ("publish-add", "publish-rm"),
        elements::port,
        elements::port_target,
        false,
    ),
    list_field(
        "/TaskTemplate/ContainerSpec/Hosts",
        ("host-add", "host-rm"),
        elements::host,
        elements::host,
        false,
    ),
    list_field("/TaskTemplate/ContainerSpec/Groups", ("group-add", "group-rm"), text, text, false),
    // `--cap-drop` undoes `--cap-add`, and vice versa.
    list_field(
        "/TaskTemplate/ContainerSpec/CapabilityAdd",
        ("cap-add", "cap-drop"),
        elements::capability,
        elements::capability,
        false,
    ),
    list_field(
        "/TaskTemplate/ContainerSpec/CapabilityDrop",
        ("cap-drop", "cap-add"),
        elements::capability,
        elements::capability,
        false,
    ),
    list_field(
        "/TaskTemplate/ContainerSpec/DNSConfig/Nameservers",
        ("dns-add", "dns-rm"),
        text,
        text,
        false,
    ),
    list_field(
        "/TaskTemplate/ContainerSpec/DNSConfig/Search",
        ("dns-search-add", "dns-search-rm"),
        text,
        text,
        false,
    ),
    list_field(
        "/TaskTemplate/ContainerSpec/DNSConfig/Options",
        ("dns-option-add", "dns-option-rm"),
        text,
        text,
        false,
    ),
    list_field(
        "/TaskTemplate/Placement/Constraints",
        ("constraint-add", "constraint-rm"),
        text,
        text,
        false,
    ),
    list_field(
        "/TaskTemplate/Placement/Preferences",
        ("placement-pref-add", "placement-pref-rm"),
        elements::preference,
        elements::preference,
        false,
    ),
];
