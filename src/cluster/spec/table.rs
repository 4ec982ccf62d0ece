//! The fields of the Engine API's `ServiceSpec`.
//!
//! Normalization, diffs, merges, validation and `docker` commands are all derived from this table.
//! The flags come from `command/service/update.go` in docker/cli, the limits from swarmkit's
//! `manager/controlapi`, and the API versions from moby's `daemon/cluster/convert`.
//!
//! The spec history stores hashes of normalized specs. Changing a field's `or`, `zero_matters` or
//! `implied`, or the `sort_key` of a list, changes those hashes.

use super::{
    element::Element,
    field::{
        Case, Choice,
        Fallback::{Inherited, Number, ReplicatedMode, Text},
        Field, Implied, Kind,
        Support::{Never, Since},
        Topic,
    },
    units::Unit,
};

const MILLISECOND: u64 = 1_000_000;
const SECOND: u64 = 1_000 * MILLISECOND;
const MIN_NANO_CPUS: u64 = 1_000_000;
const MIN_MEMORY: u64 = 4 << 20;

const FAILURE_ACTIONS: &[&str] = &["pause", "continue", "rollback"];
const ORDERS: &[&str] = &["stop-first", "start-first"];
const PROPAGATIONS: &[&str] = &["rprivate", "private", "rshared", "shared", "rslave", "slave"];
const MOUNT_TYPES: Choice = Choice {
    values: &["bind", "volume", "tmpfs", "npipe", "cluster", "image"],
    case: Case::Lowercased,
    added_in: &[42, 48],
};

/// Fields that have the same meaning wherever they appear, including in the specs of other objects
/// and in sections that the table does not list.
pub(super) static ANYWHERE: [Field; 4] = [
    map("Labels"),
    map("Options"),
    map("DriverOpts"),
    list("Env", Element::Env, TEXTS).each("env"),
];

#[rustfmt::skip]
pub(super) static SPEC: Field = section("", &[
    text("Name"),
    section("TaskTemplate", TASK_TEMPLATE),
    section("Mode", &[
        section("Replicated", &[
            count("Replicas").label("replicas").topic(Topic::Replicas).flag("replicas").or(Number(1)).zero_matters().implied(Implied::Number(1)),
        ]).zero_matters(),
        section("ReplicatedJob", &[
            count("MaxConcurrent").label("max concurrent").or(Number(1)).zero_matters().implied(Implied::Number(1)),
            count("TotalCompletions").label("completions").zero_matters().implied(Implied::SameAs("MaxConcurrent")),
        ]).zero_matters(),
        section("Global", &[]).zero_matters(),
        section("GlobalJob", &[]).zero_matters(),
        Field::new("*", Kind::Unknown).zero_matters(),
    ]).or(ReplicatedMode),
    section("UpdateConfig", &[
        // Parallelism only defaults to 1 if the whole section is omitted.
        count("Parallelism").label("update parallelism").flag("update-parallelism").or(Number(1)).zero_matters().implied(Implied::Number(0)),
        choice("FailureAction", Case::Exact, FAILURE_ACTIONS).label("update failure action").flag("update-failure-action"),
        Field::new("MaxFailureRatio", Kind::Ratio).label("update max failure ratio").flag("update-max-failure-ratio"),
        choice("Order", Case::Exact, ORDERS).label("update order").flag("update-order"),
        duration("Delay").label("update delay").flag("update-delay").engine_min(0),
        duration("Monitor").label("update monitor").flag("update-monitor").or(Number(5 * SECOND)).engine_min(0),
    ]),
    section("RollbackConfig", &[
        count("Parallelism").label("rollback parallelism").flag("rollback-parallelism").or(Number(1)).zero_matters().implied(Implied::Number(0)),
        choice("FailureAction", Case::Exact, FAILURE_ACTIONS).label("rollback failure action").flag("rollback-failure-action"),
        Field::new("MaxFailureRatio", Kind::Ratio).label("rollback max failure ratio").flag("rollback-max-failure-ratio"),
        choice("Order", Case::Exact, ORDERS).label("rollback order").flag("rollback-order"),
        duration("Delay").label("rollback delay").flag("rollback-delay"),
        duration("Monitor").label("rollback monitor").flag("rollback-monitor").or(Number(5 * SECOND)),
    ]),
    section("EndpointSpec", &[
        choice("Mode", Case::Exact, &["vip", "dnsrr"]).label("endpoint mode").flag("endpoint-mode"),
        list("Ports", Element::Port, &[section("*", &[
            text("Name"),
            choice("Protocol", Case::Lenient, &["tcp", "udp", "sctp"]),
            count("TargetPort").range(0, 65_535),
            count("PublishedPort").range(0, 65_535),
            choice("PublishMode", Case::Lenient, &["ingress", "host"]),
        ])]).each("port").flags("publish-add", "publish-rm"),
    ]),
    map("Labels").each("label").flags("label-add", "label-rm"),
    // Deprecated in favor of `TaskTemplate.Networks`.
    NETWORKS,
]);

#[rustfmt::skip]
const TASK_TEMPLATE: &[Field] = &[
    section("ContainerSpec", CONTAINER),
    section("Resources", &[
        section("Limits", &[
            bytes("MemoryBytes").label("memory limit").flag("limit-memory").engine_min(MIN_MEMORY),
            cpus("NanoCPUs").label("CPU limit").flag("limit-cpu").engine_min(MIN_NANO_CPUS),
            count("Pids").label("process limit").flag("limit-pids").range(-1, u64::MAX),
        ]),
        section("Reservations", &[
            bytes("MemoryBytes").label("memory reservation").flag("reserve-memory").engine_min(MIN_MEMORY),
            cpus("NanoCPUs").label("CPU reservation").flag("reserve-cpu").engine_min(MIN_NANO_CPUS),
            list("GenericResources", Element::Resource, OBJECTS).label("generic resources").flags("generic-resource-add", "generic-resource-rm"),
        ]),
        bytes("SwapBytes").label("swap limit").range(-1, u64::MAX).stored(Since(52)),
        count("MemorySwappiness").label("swappiness").stored(Since(52)),
    ]),
    section("RestartPolicy", &[
        choice("Condition", Case::Exact, &["none", "on-failure", "any"]).label("restart condition").flag("restart-condition").or(Text("any")),
        count("MaxAttempts").label("restart max attempts").flag("restart-max-attempts"),
        duration("Delay").label("restart delay").flag("restart-delay").or(Number(5 * SECOND)).zero_matters().engine_min(0),
        duration("Window").label("restart window").flag("restart-window").engine_min(0),
    ]),
    section("Placement", &[
        list("Constraints", Element::Constraint, TEXTS).label("constraints").each("constraint").topic(Topic::Constraint).flags("constraint-add", "constraint-rm"),
        list("Preferences", Element::Preference, OBJECTS).label("preferences").each("preference").flags("placement-pref-add", "placement-pref-rm"),
        count("MaxReplicas").label("max replicas per node").flag("replicas-max-per-node"),
        list("Platforms", Element::Platform, OBJECTS),
    ]),
    NETWORKS.flags("network-add", "network-rm"),
    section("LogDriver", &[
        text("Name").label("log driver"),
        map("Options").label("log option"),
    ]).flag("log-driver"),
    count("ForceUpdate").flag("force"),
    text("Runtime").or(Text("container")),
    open_section("PluginSpec", &[]),
    open_section("NetworkAttachmentSpec", &[]),
];

#[rustfmt::skip]
const CONTAINER: &[Field] = &[
    text("Image").label("image").topic(Topic::Image).flag("image"),
    text("Hostname").label("hostname").flag("hostname"),
    text("Dir").label("working directory").flag("workdir"),
    text("User").label("user").flag("user"),
    text("StopSignal").label("stop signal").flag("stop-signal").or(Inherited("")),
    duration("StopGracePeriod").label("stop grace period").flag("stop-grace-period").or(Inherited("10s")).zero_matters(),
    choice("Isolation", Case::Lenient, &["default", "process", "hyperv"]).label("isolation").flag("isolation"),
    count("OomScoreAdj").label("OOM score adjustment").flag("oom-score-adj").range(-1000, u64::MAX).stored(Since(46)),
    boolean("ReadOnly").label("read-only root").flag("read-only"),
    boolean("TTY").label("terminal").flag("tty"),
    boolean("OpenStdin").label("open stdin"),
    boolean("Init").label("init process").flag("init").zero_matters(),
    list("Env", Element::Env, TEXTS).label("env").each("env").topic(Topic::Env).flags("env-add", "env-rm"),
    list("Mounts", Element::Mount, &[section("*", MOUNT)]).label("mounts").each("mount").flags("mount-add", "mount-rm"),
    list("Ulimits", Element::Ulimit, &[section("*", &[
        text("Name"),
        count("Soft").range(-1, u64::MAX),
        count("Hard").range(-1, u64::MAX),
    ])]).label("ulimits").each("ulimit").flags("ulimit-add", "ulimit-rm"),
    list("Secrets", Element::Secret, &[section("*", &[text("SecretID"), text("SecretName"), FILE])])
        .label("secrets").each("secret").flags("secret-add", "secret-rm"),
    list("Configs", Element::Config, &[section("*", &[text("ConfigID"), text("ConfigName"), FILE, section("Runtime", &[])])])
        .label("configs").each("config").flags("config-add", "config-rm"),
    list("Hosts", Element::Host, TEXTS).label("hosts").each("host").flags("host-add", "host-rm"),
    list("Groups", Element::Group, TEXTS).label("groups").each("group").flags("group-add", "group-rm"),
    // `--cap-drop` undoes `--cap-add`, and vice versa.
    list("CapabilityAdd", Element::Capability, TEXTS).label("cap-add").each("cap-add").flags("cap-add", "cap-drop"),
    list("CapabilityDrop", Element::Capability, TEXTS).label("cap-drop").each("cap-drop").flags("cap-drop", "cap-add"),
    section("DNSConfig", &[
        texts("Nameservers").label("DNS servers").each("DNS server").flags("dns-add", "dns-rm"),
        texts("Search").label("DNS search domains").each("DNS search domain").flags("dns-search-add", "dns-search-rm"),
        texts("Options").label("DNS options").each("DNS option").flags("dns-option-add", "dns-option-rm"),
    ]),
    map("Labels").each("container label").flags("container-label-add", "container-label-rm"),
    map("Sysctls").each("sysctl").flags("sysctl-add", "sysctl-rm"),
    command_line("Args").label("command").topic(Topic::Command).flag("args"),
    command_line("Command").label("command").topic(Topic::Command).flag("entrypoint"),
    section("Healthcheck", &[
        command_line("Test").label("health check").flag("health-cmd"),
        duration("Interval").label("health check interval").flag("health-interval").or(Inherited("0s")).engine_min(MILLISECOND),
        duration("Timeout").label("health check timeout").flag("health-timeout").or(Inherited("0s")).engine_min(MILLISECOND),
        duration("StartPeriod").label("health check start period").flag("health-start-period").engine_min(MILLISECOND),
        // The CLI has a flag for this field but ignores it in an update (as of 28.5).
        duration("StartInterval").label("health check start interval").engine_min(MILLISECOND).stored(Since(44)),
        count("Retries").label("health check retries").flag("health-retries").or(Inherited("0")).engine_min(0),
    ]).flag("no-healthcheck"),
    open_section("Privileges", &[
        boolean("NoNewPrivileges").label("no new privileges").stored(Since(44)).danger("tasks can gain privileges"),
        open_section("Seccomp", &[text("Mode").label("seccomp").or(Text("default"))]).stored(Since(44)).danger("the default profile applies"),
        open_section("AppArmor", &[text("Mode").label("AppArmor").or(Text("default"))]).stored(Since(44)),
    ]),
];

#[rustfmt::skip]
const MOUNT: &[Field] = &[
    Field::new("Type", Kind::Choice(MOUNT_TYPES)).label("mount type").or(Text("bind")),
    text("Source"),
    text("Target"),
    boolean("ReadOnly"),
    text("Consistency").stored(Never),
    open_section("BindOptions", &[
        choice("Propagation", Case::Lowercased, PROPAGATIONS).label("bind propagation"),
        boolean("CreateMountpoint").stored(Since(42)),
        boolean("ReadOnlyNonRecursive").stored(Since(44)),
        boolean("ReadOnlyForceRecursive").stored(Since(44)).danger("submounts are writable"),
    ]),
    open_section("VolumeOptions", &[text("Subpath").stored(Since(45)).danger("the whole volume is mounted")]),
    open_section("TmpfsOptions", &[bytes("SizeBytes"), FILE_MODE, list("Options", Element::Plain, &[]).stored(Since(46))]),
    open_section("ClusterOptions", &[]),
    open_section("ImageOptions", &[]),
];

const NETWORK: &[Field] = &[text("Target"), texts("Aliases"), map("DriverOpts")];
const NETWORKS: Field =
    list("Networks", Element::Network, &[section("*", NETWORK)]).each("network");
const FILE: Field = open_section("File", &[FILE_MODE]);
const FILE_MODE: Field = Field::new("Mode", Kind::Integer(Unit::FileMode));

/// The children of a list of strings or of a map. An empty string is still an element.
const TEXTS: &[Field] = &[text("*").zero_matters()];
/// The children of a list of objects whose fields are not listed.
const OBJECTS: &[Field] = &[open_section("*", &[])];

const fn text(name: &'static str) -> Field {
    Field::new(name, Kind::Text)
}

/// Describes a string field that defaults to the first of `values`.
const fn choice(name: &'static str, case: Case, values: &'static [&'static str]) -> Field {
    Field::new(name, Kind::Choice(Choice { values, case, added_in: &[] })).or(Text(values[0]))
}

const fn boolean(name: &'static str) -> Field {
    Field::new(name, Kind::Bool)
}

const fn count(name: &'static str) -> Field {
    Field::new(name, Kind::Integer(Unit::Count))
}

const fn duration(name: &'static str) -> Field {
    Field::new(name, Kind::Integer(Unit::Nanoseconds))
}

const fn bytes(name: &'static str) -> Field {
    Field::new(name, Kind::Integer(Unit::Bytes))
}

const fn cpus(name: &'static str) -> Field {
    Field::new(name, Kind::Integer(Unit::NanoCpus))
}

const fn command_line(name: &'static str) -> Field {
    Field { children: TEXTS, ..Field::new(name, Kind::CommandLine) }
}

const fn map(name: &'static str) -> Field {
    Field { children: TEXTS, ..Field::new(name, Kind::Map) }
}

const fn texts(name: &'static str) -> Field {
    list(name, Element::Plain, TEXTS)
}

const fn list(name: &'static str, element: Element, children: &'static [Field]) -> Field {
    Field { children, ..Field::new(name, Kind::List(element)) }
}

const fn section(name: &'static str, children: &'static [Field]) -> Field {
    Field { children, ..Field::new(name, Kind::Section) }
}

const fn open_section(name: &'static str, children: &'static [Field]) -> Field {
    Field { children, ..Field::new(name, Kind::OpenSection) }
}
