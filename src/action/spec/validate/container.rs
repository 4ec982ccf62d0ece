//! Finds the values that Swarm stores, but that a node rejects when it creates or starts the
//! container.
//!
//! The rules come from moby's `daemon` and from runc, and were measured on engines 20.10 and 28.5.
//! A value passes if the result depends on something that neither the spec nor the node list shows,
//! such as the kernel or `daemon.json`.

use std::{collections::BTreeSet, fmt, net::IpAddr, ops::RangeInclusive};

use serde_json::Value;
use skep_cluster::{
    Node, Store,
    spec::{Element, Quantity, Unit, clean_path, items, plain_text},
};

use super::{log_options::check_log_options, network_targets, strings};

const NANOS_PER_CPU: u64 = 1_000_000_000;
/// The kernel's smallest quota is a hundredth of Docker's scheduling period.
const MIN_NANO_CPUS: u64 = NANOS_PER_CPU / 100;
const MIN_MEMORY: u64 = 6 << 20;
const MAX_HOSTNAME_LEN: usize = 64;
const MAX_OOM_SCORE: u64 = 1000;
/// The number of real-time signals that can be named from either end of their range.
const REALTIME_SIGNALS: u8 = 15;

/// The major versions of Docker that enforce a rule.
type Engines = RangeInclusive<u32>;

const ALL_ENGINES: Engines = 0..=u32::MAX;
const WITH_SUBPATHS: Engines = 26..=u32::MAX;
const WITH_OOM_SCORE: Engines = 27..=u32::MAX;
const PARSING_DNS_SERVERS: Engines = 28..=u32::MAX;
const WITHOUT_READ_ONLY_ANONYMOUS_VOLUMES: Engines = 1..=28;

const SIGNALS: &str = "ABRT ALRM BUS CHLD CLD CONT EMT FPE HUP ILL INT IO IOT KILL PIPE POLL PROF \
    PWR QUIT RTMAX RTMIN SEGV STKFLT STOP SYS TERM TRAP TSTP TTIN TTOU URG USR1 USR2 VTALRM WINCH \
    XCPU XFSZ";
const CAPABILITIES: &str = "ALL AUDIT_CONTROL AUDIT_READ AUDIT_WRITE BLOCK_SUSPEND BPF \
    CHECKPOINT_RESTORE CHOWN DAC_OVERRIDE DAC_READ_SEARCH FOWNER FSETID IPC_LOCK IPC_OWNER KILL \
    LEASE LINUX_IMMUTABLE MAC_ADMIN MAC_OVERRIDE MKNOD NET_ADMIN NET_BIND_SERVICE NET_BROADCAST \
    NET_RAW PERFMON SETFCAP SETGID SETPCAP SETUID SYSLOG SYS_ADMIN SYS_BOOT SYS_CHROOT SYS_MODULE \
    SYS_NICE SYS_PACCT SYS_PTRACE SYS_RAWIO SYS_RESOURCE SYS_TIME SYS_TTY_CONFIG WAKE_ALARM";
const ULIMITS: &str = "as core cpu data fsize locks memlock msgqueue nice nofile nproc rss rtprio \
    rttime sigpending stack";
/// The sysctls under `kernel.` of which each container has its own copy.
const KERNEL_SYSCTLS: &str =
    "domainname msgmax msgmnb msgmni sem shm_rmid_forced shmall shmmax shmmni";

/// A value in a spec with which a node can't start a container.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RejectedValue {
    /// The name of the setting, such as `CPU limit`.
    pub setting: &'static str,
    /// The value. For a variable or a log option, which can hold a secret, this may be only its name.
    pub value: String,
    /// What is wrong with the value, as a predicate such as `must be an absolute path`.
    pub problem: String,
}

impl fmt::Display for RejectedValue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {} {}", self.setting, self.value, self.problem)
    }
}

/// The rejected values that the checks have found.
#[derive(Default)]
pub(super) struct Findings(Vec<(RejectedValue, Engines)>);

impl Findings {
    pub(super) fn add(&mut self, setting: &'static str, value: impl fmt::Display, problem: &str) {
        self.add_for(ALL_ENGINES, setting, value, problem);
    }

    fn add_for(
        &mut self,
        engines: Engines,
        setting: &'static str,
        value: impl fmt::Display,
        problem: &str,
    ) {
        let value = value.to_string();
        let value = if value.is_empty() { "\"\"".to_owned() } else { value };
        self.0.push((RejectedValue { setting, value, problem: problem.to_owned() }, engines));
    }
}

/// Returns each value of a service's spec that some of `nodes` reject, together with those nodes.
pub fn rejected_values<'n>(
    spec: &Value,
    nodes: &[&'n Node],
    store: &Store,
) -> Vec<(RejectedValue, Vec<&'n Node>)> {
    let template = &spec["TaskTemplate"];
    let container = &template["ContainerSpec"];
    if !container.is_object() {
        return Vec::new();
    }

    let mut found = Findings::default();
    check_process(container, &mut found);
    check_addresses(container, &mut found);
    check_limits(template, &mut found);
    check_sysctls(spec, store, &mut found);
    check_mounts(items(&container["Mounts"]), &mut found);
    check_log_options(&template["LogDriver"], &mut found);

    let mut rejected = Vec::new();
    for (value, engines) in found.0 {
        // Windows has other rules for paths, signals and limits.
        let rejects = |node: &&Node| &*node.os == "linux" && engines.contains(&major_version(node));
        rejected.push((value, Vec::from_iter(nodes.iter().copied().filter(rejects))));
    }
    rejected.extend(check_cpu_count(template, nodes));
    rejected.retain(|(_, nodes)| !nodes.is_empty());
    rejected
}

fn check_cpu_count<'n>(
    template: &Value,
    nodes: &[&'n Node],
) -> Option<(RejectedValue, Vec<&'n Node>)> {
    let amount = template["Resources"]["Limits"]["NanoCPUs"].as_u64()?;
    // A node that has not reported its CPUs has a capacity of 0.
    let is_too_small = |node: &&Node| (1..amount).contains(&node.nano_cpus);
    let small = Vec::from_iter(nodes.iter().copied().filter(is_too_small));
    let cpus = small.iter().map(|node| node.nano_cpus).max()? / NANOS_PER_CPU;

    let value = Quantity { amount, unit: Unit::NanoCpus }.input_notation();
    let problem = format!("exceeds the number of CPUs ({cpus})");
    Some((RejectedValue { setting: "CPU limit", value, problem }, small))
}

/// Returns the major version of a node's engine, or 0 if it is unknown.
fn major_version(node: &Node) -> u32 {
    node.engine.split('.').next().and_then(|major| major.parse().ok()).unwrap_or(0)
}

fn check_process(container: &Value, found: &mut Findings) {
    for dir in strings(container, "Dir").filter(|dir| !dir.starts_with('/')) {
        found.add("working directory", dir, "must be an absolute path");
    }
    for signal in strings(container, "StopSignal").filter(|signal| !is_signal(signal)) {
        found.add("stop signal", signal, "is unknown");
    }
    for name in strings(container, "Hostname") {
        if name.len() > MAX_HOSTNAME_LEN && !is_template(name) {
            found.add("hostname", name, &format!("is longer than {MAX_HOSTNAME_LEN} bytes"));
        }
    }
    for mode in strings(container, "Isolation").filter(|mode| ["process", "hyperv"].contains(mode))
    {
        found.add("isolation", mode, "needs Windows");
    }

    for entry in items(&container["Env"]).iter().filter_map(Value::as_str) {
        let name = entry.split('=').next().unwrap_or_default();
        if name.is_empty() {
            found.add("env", name, "has no name");
        } else if entry.contains('\0') {
            found.add("env", name.escape_debug(), "contains a null byte");
        }
    }

    for list in ["CapabilityAdd", "CapabilityDrop"] {
        for item in items(&container[list]) {
            let name = Element::Capability.identity(item);
            if !is_among(CAPABILITIES, name.strip_prefix("CAP_").unwrap_or(&name)) {
                found.add("capability", plain_text(item), "is unknown");
            }
        }
    }
}

fn check_addresses(container: &Value, found: &mut Findings) {
    for server in strings(container, "DNSConfig.Nameservers.*") {
        // An IPv6 address may be followed by a zone.
        if !server.split('%').next().is_some_and(is_ip_address) {
            found.add_for(PARSING_DNS_SERVERS, "DNS server", server, "is not an IP address");
        }
    }

    // The engine skips a line without a name.
    for line in strings(container, "Hosts.*") {
        if let [address, _, ..] = Vec::from_iter(line.split_whitespace())[..]
            && address != "host-gateway"
            && !is_ip_address(address)
        {
            found.add("host", format_args!("\"{line}\""), "has no valid IP address");
        }
    }
}

fn check_limits(template: &Value, found: &mut Findings) {
    let limits = &template["Resources"]["Limits"];
    if let Some(amount @ 1..MIN_MEMORY) = limits["MemoryBytes"].as_u64() {
        found.add("memory limit", Quantity { amount, unit: Unit::Bytes }, "is below 6 MiB");
    }
    if let Some(amount @ 1..MIN_NANO_CPUS) = limits["NanoCPUs"].as_u64() {
        let cpus = Quantity { amount, unit: Unit::NanoCpus }.input_notation();
        found.add("CPU limit", cpus, "is below 0.01");
    }

    let container = &template["ContainerSpec"];
    let score = container["OomScoreAdj"].as_i64().unwrap_or(0);
    if score.unsigned_abs() > MAX_OOM_SCORE {
        found.add_for(WITH_OOM_SCORE, "OOM score adjustment", score, "must be from -1000 to 1000");
    }

    for ulimit in items(&container["Ulimits"]) {
        let value = Element::Ulimit.docker_notation(ulimit).unwrap_or_default();
        // The kernel reads a limit as unsigned, which makes -1 the largest.
        let [soft, hard] =
            ["Soft", "Hard"].map(|name| ulimit[name].as_i64().unwrap_or(0).cast_unsigned());
        if !is_among(ULIMITS, &Element::Ulimit.identity(ulimit)) {
            found.add("ulimit", value, "has an unknown name");
        } else if soft > hard {
            found.add("ulimit", value, "has a soft limit above its hard limit");
        }
    }
}

fn check_sysctls(spec: &Value, store: &Store, found: &mut Findings) {
    let uses_host_network = network_targets(spec).next().is_some_and(|target| {
        target == "host" || store.network(target).is_some_and(|network| &*network.driver == "host")
    });
    let sysctls = spec["TaskTemplate"]["ContainerSpec"]["Sysctls"].as_object();
    for name in sysctls.into_iter().flat_map(|map| map.keys()) {
        let dotted = name.replace('/', ".");
        let is_namespaced = match dotted.split_once('.') {
            Some(("net", _)) if uses_host_network => {
                found.add("sysctl", name, "can't be set on the host network");
                continue;
            }
            // Newer runtimes allow `user.` in a user namespace, which the node list doesn't show.
            Some(("net" | "user", _)) => true,
            Some(("fs", rest)) => rest.starts_with("mqueue."),
            Some(("kernel", rest)) => is_among(KERNEL_SYSCTLS, rest),
            _ => false,
        };
        if !is_namespaced {
            found.add("sysctl", name, "can't be set for a container");
        }
    }
}

fn check_mounts(mounts: &[Value], found: &mut Findings) {
    let mut seen = BTreeSet::new();
    for mount in mounts {
        let target = Element::Mount.key(mount);
        if !seen.insert(Element::Mount.identity(mount)) {
            found.add("mount", &target, "has the same target as another mount");
        }
        if let Some(problem) = target_problem(&target).or_else(|| option_problem(mount)) {
            found.add("mount", &target, problem);
        }
        if mount_type(mount) == "volume" {
            check_volume(mount, &target, found);
        }
        if let Some(problem) = source_problem(mount) {
            found.add("mount source", plain_text(&mount["Source"]), problem);
        }
    }
}

fn check_volume(mount: &Value, target: &str, found: &mut Findings) {
    let is_anonymous = strings(mount, "Source").next().is_none();
    if is_anonymous && mount["ReadOnly"] == true {
        let problem = "is read-only, but has no volume name";
        found.add_for(WITHOUT_READ_ONLY_ANONYMOUS_VOLUMES, "mount", target, problem);
    }

    for subpath in strings(mount, "VolumeOptions.Subpath") {
        if is_anonymous {
            found.add_for(WITH_SUBPATHS, "subpath", subpath, "needs a volume name");
        } else if leaves_volume(subpath) {
            found.add_for(WITH_SUBPATHS, "subpath", subpath, "is outside its volume");
        }
    }
}

fn target_problem(target: &str) -> Option<&'static str> {
    if is_template(target) {
        None
    } else if !target.starts_with('/') {
        Some("must have an absolute path as its target")
    } else if clean_path(target) == "/" {
        Some("can't replace the root directory")
    } else {
        None
    }
}

fn source_problem(mount: &Value) -> Option<&'static str> {
    let source = mount["Source"].as_str().unwrap_or_default();
    if is_template(source) {
        return None;
    }

    let driver = strings(mount, "VolumeOptions.DriverConfig.Name").next();
    match mount_type(mount) {
        "bind" if !source.starts_with('/') => Some("must be an absolute path"),
        "tmpfs" if !source.is_empty() => Some("is not allowed for a tmpfs"),
        "volume" if source.starts_with('/') => Some("is a path, which needs type=bind"),
        // Without a driver, the name may be that of a plugin's existing volume.
        "volume" if driver == Some("local") && !is_local_volume_name(source) => {
            Some("is not a valid volume name")
        }
        "volume" if driver.is_none() && source.starts_with(['.', '~']) => {
            Some("is not a valid volume name")
        }
        _ => None,
    }
}

fn option_problem(mount: &Value) -> Option<&'static str> {
    match mount_type(mount) {
        "npipe" => Some("is a named pipe, which needs Windows"),
        "bind" if mount["VolumeOptions"].is_object() => Some("is a bind mount with volume options"),
        "volume" if mount["BindOptions"].is_object() => Some("is a volume with bind options"),
        _ => None,
    }
}

fn mount_type(mount: &Value) -> &str {
    strings(mount, "Type").next().unwrap_or("bind")
}

fn leaves_volume(subpath: &str) -> bool {
    let step = |depth: usize, part: &str| match part {
        "" | "." => Some(depth),
        ".." => depth.checked_sub(1),
        _ => Some(depth + 1),
    };
    subpath.starts_with('/') || subpath.split('/').try_fold(0, step).is_none()
}

/// Returns true if the local driver accepts `name`. The engine names an anonymous volume itself.
fn is_local_volume_name(name: &str) -> bool {
    name.is_empty()
        || name.len() > 1
            && name.starts_with(|c: char| c.is_ascii_alphanumeric())
            && name.chars().all(|c| c.is_ascii_alphanumeric() || "_.-".contains(c))
}

fn is_signal(text: &str) -> bool {
    if let Ok(number) = text.parse::<i64>() {
        return number != 0;
    }

    let name = text.to_ascii_uppercase();
    let name = name.strip_prefix("SIG").unwrap_or(&name);
    match name.strip_prefix("RTMIN+").or_else(|| name.strip_prefix("RTMAX-")) {
        Some(offset) => offset.parse().is_ok_and(|offset| (1..=REALTIME_SIGNALS).contains(&offset)),
        None => is_among(SIGNALS, name),
    }
}

fn is_ip_address(text: &str) -> bool {
    text.parse::<IpAddr>().is_ok()
}

/// Returns true if `text` is expanded for each task, so that its final value is unknown.
fn is_template(text: &str) -> bool {
    text.contains("{{")
}

/// Returns true if `name` is one of the words in `names`.
pub(super) fn is_among(names: &str, name: &str) -> bool {
    names.split_whitespace().any(|known| known == name)
}
