//! Converts the services of a Compose project.

use serde_json::{Map, Value, json};
use skep_cluster::spec::{Unit, plain_text};

use super::{Converter, Unsupported, file_mode, take_nonempty_text, take_texts};
use crate::{
    compose::{put, put_nonempty, take, take_list, take_map, take_text},
    plan::{Blocker, Condition, Dependency, Warning, WarningId},
};

/// The keys that have the same meaning and notation in the stack format.
const SHARED_KEYS: [&str; 38] = [
    "image",
    "command",
    "entrypoint",
    "working_dir",
    "user",
    "hostname",
    "init",
    "read_only",
    "tty",
    "stdin_open",
    "labels",
    "dns",
    "dns_search",
    "cap_add",
    "cap_drop",
    "sysctls",
    "isolation",
    "credential_spec",
    "stop_signal",
    "stop_grace_period",
    "logging.driver",
    "logging.options",
    "healthcheck.test",
    "healthcheck.disable",
    "healthcheck.interval",
    "healthcheck.timeout",
    "healthcheck.retries",
    "healthcheck.start_period",
    "deploy.mode",
    "deploy.replicas",
    "deploy.labels",
    "deploy.endpoint_mode",
    "deploy.update_config",
    "deploy.rollback_config",
    "deploy.restart_policy",
    "deploy.placement",
    "deploy.resources.limits.pids",
    "deploy.resources.reservations.generic_resources",
];
/// The sections that Compose prints as `{}` if all their values are zero or `false`. Docker sends a
/// different spec for an empty section than for a missing one.
const ZEROED_SECTIONS: [&str; 5] = [
    "healthcheck",
    "deploy.update_config",
    "deploy.rollback_config",
    "deploy.resources.limits",
    "deploy.resources.reservations",
];
/// The resource keys that must be strings in the stack format, each with its legacy Compose key.
const RESOURCE_KEYS: [(&str, &str); 4] = [
    ("deploy.resources.limits.cpus", "cpus"),
    ("deploy.resources.limits.memory", "mem_limit"),
    ("deploy.resources.reservations.cpus", ""),
    ("deploy.resources.reservations.memory", "mem_reservation"),
];
/// The keys that Swarm's API supports but the stack format lacks, each with its field in the
/// container spec.
const API_KEYS: [(&str, &str); 3] =
    [("group_add", "Groups"), ("dns_opt", "DNSConfig.Options"), ("oom_score_adj", "OomScoreAdj")];
/// The keys that Compose has already resolved, or that don't affect a running service.
const IRRELEVANT_KEYS: [&str; 4] = ["profiles", "env_file", "label_file", "extends"];

impl Converter<'_> {
    pub(super) fn services(&mut self, services: Map<String, Value>) -> Map<String, Value> {
        let active: Vec<String> = services.keys().cloned().collect();
        let is_awaited = |key: &String| {
            let condition =
                |service: &Value| Condition::parse(&service["depends_on"][key]["condition"]);
            services.values().any(|service| condition(service) == Condition::Completed)
        };
        let one_shots: Vec<&String> = active.iter().filter(|key| is_awaited(key)).collect();
        let mut converted = Map::new();
        for (key, rest) in services {
            let mut service = ServiceConverter {
                name: format!("{}_{key}", self.stack),
                converter: self,
                key: &key,
                rest,
                output: Map::new().into(),
                additions: Value::Null,
            };
            service.convert(&active);
            if one_shots.contains(&&key) {
                service.run_once();
            }
            let output = service.finish();
            converted.insert(key, output);
        }
        converted
    }
}

/// Returns the JSON pointer for a dotted path.
fn pointer(path: &str) -> String {
    format!("/{}", path.replace('.', "/"))
}

pub(super) struct ServiceConverter<'c, 's> {
    converter: &'c mut Converter<'s>,
    key: &'c str,
    /// The service's name in the Swarm.
    name: String,
    /// The keys that have not been translated yet.
    pub rest: Value,
    pub output: Value,
    /// The fields to add to the recorded task template.
    pub additions: Value,
}

impl ServiceConverter<'_, '_> {
    fn convert(&mut self, active: &[String]) {
        for path in ZEROED_SECTIONS {
            if self.rest.pointer(&pointer(path)) == Some(&json!({})) {
                put(&mut self.output, path, Map::new());
            }
        }
        for path in SHARED_KEYS {
            let mut value = take(&mut self.rest, path);
            if let Value::Object(map) = &mut value
                && path.starts_with("deploy.")
                && path != "deploy.labels"
            {
                map.retain(|key, _| !key.starts_with("x-"));
            }
            // Swarm treats an empty command line as unset, and uses the image's default.
            if matches!(path, "entrypoint" | "command") && value == json!([]) {
                self.drop_key(format!("an empty {path}"));
            }
            put_nonempty(&mut self.output, path, value);
        }
        if self.output["image"].is_null() {
            self.block(Unsupported::NoImage);
        }
        for key in IRRELEVANT_KEYS {
            take(&mut self.rest, key);
        }
        for (key, field) in API_KEYS {
            put(&mut self.additions, &format!("ContainerSpec.{field}"), take(&mut self.rest, key));
        }
        let interval = take_text(&mut self.rest, "healthcheck.start_interval");
        let interval = Unit::Nanoseconds.parse(&interval).ok();
        put(&mut self.additions, "ContainerSpec.Healthcheck.StartInterval", interval);
        let hosts = take_texts(&mut self.rest, "extra_hosts");
        let hosts: Vec<String> = hosts.iter().map(|host| host.replacen('=', ":", 1)).collect();
        put_nonempty(&mut self.output, "extra_hosts", hosts);
        self.convert_environment();
        self.convert_resources();
        self.convert_ulimits();
        self.convert_restart();
        self.convert_ports();
        self.convert_networks();
        self.convert_mounts();
        self.convert_files("configs");
        self.convert_files("secrets");
        self.convert_security_options();
        self.convert_dependencies(active);
    }

    fn finish(mut self) -> Value {
        let rest = self.rest.take();
        self.drop_unconverted("", &rest);
        if !self.additions.is_null() {
            let additions = json!({ "TaskTemplate": self.additions });
            self.converter.result.additions.insert(self.name, additions);
        }
        self.output
    }

    pub fn block(&mut self, setting: Unsupported) {
        let service = self.name.clone();
        self.converter.result.blockers.push(Blocker::Unsupported { service, setting });
    }

    pub fn drop_key(&mut self, key: impl Into<String>) {
        self.converter.drop_key(self.key, key.into());
    }

    pub fn drop_unconverted(&mut self, prefix: &str, rest: &Value) {
        self.converter.drop_unconverted(self.key, prefix, rest);
    }

    /// Sets the value at `path` unless the output already has one.
    fn put_default(&mut self, path: &str, value: impl Into<Value>) {
        if self.output.pointer(&pointer(path)).is_none() {
            put(&mut self.output, path, value);
        }
    }

    fn convert_environment(&mut self) {
        let mut variables = take_map(&mut self.rest, "environment");
        // Compose leaves a variable without a value unset, so that the image's value applies.
        variables.retain(|_, value| !value.is_null());
        // Docker would fill an empty variable from its own environment.
        let empty = variables.iter().filter(|(_, value)| *value == "");
        let empty: Vec<String> = empty.map(|(name, _)| format!("{name}=")).collect();
        put_nonempty(&mut self.additions, "ContainerSpec.Env", empty);
        put_nonempty(&mut self.output, "environment", variables);
    }

    fn convert_resources(&mut self) {
        for (path, older) in RESOURCE_KEYS {
            let value = take_nonempty_text(&mut self.rest, path);
            let older = take_nonempty_text(&mut self.rest, older);
            put(&mut self.output, path, value.or(older));
        }
        for (older, path) in
            [("pids_limit", "deploy.resources.limits.pids"), ("scale", "deploy.replicas")]
        {
            let value = take(&mut self.rest, older);
            self.put_default(path, value);
        }
    }

    fn convert_ulimits(&mut self) {
        let mut ulimits = take_map(&mut self.rest, "ulimits");
        for limit in ulimits.values_mut().filter(|limit| limit.is_object()) {
            // Compose omits a limit of zero, but Docker requires both limits.
            let value = |key: &str| limit.get(key).cloned().unwrap_or(0.into());
            *limit = json!({ "soft": value("soft"), "hard": value("hard") });
        }
        put_nonempty(&mut self.output, "ulimits", ulimits);
    }

    fn convert_restart(&mut self) {
        let Some(restart) = take_nonempty_text(&mut self.rest, "restart") else { return };
        let (when, attempts) = restart.split_once(':').unwrap_or((&restart, ""));
        let condition = match when {
            "no" => "none",
            "on-failure" => "on-failure",
            "always" | "unless-stopped" => "any",
            _ => return self.drop_key("restart"),
        };
        let mut policy = json!({ "condition": condition });
        put(&mut policy, "max_attempts", attempts.parse::<u64>().ok());
        self.put_default("deploy.restart_policy", policy);
    }

    /// Configures a service to run once, because another service waits for it to complete.
    fn run_once(&mut self) {
        self.put_default("deploy.restart_policy.condition", "none");
        if self.output["deploy"]["mode"].as_str().is_some_and(|mode| mode.ends_with("-job")) {
            return;
        }
        if self.output["deploy"]["restart_policy"]["condition"] == "any" {
            let text = format!(
                "{} runs again and again, because it restarts after it has completed. Set its \
                 restart to \"no\" or on-failure.",
                self.name
            );
            let warning = Warning::danger(WarningId::NeverCompletes, text).about(&self.name);
            self.converter.result.warnings.push(warning);
        }
        // Swarm counts any early exit as a failed update. It would pause, or rerun the old version.
        let path = "deploy.update_config.failure_action";
        if take_nonempty_text(&mut self.output, path).is_some_and(|action| action != "continue") {
            let text = format!(
                "{} gets the failure action continue, because Swarm counts its exit as a failed \
                 update.",
                self.name
            );
            let warning = Warning::note(WarningId::FailureActionReplaced, text);
            self.converter.result.warnings.push(warning);
        }
        put(&mut self.output, path, "continue");
    }

    fn convert_ports(&mut self) {
        let ports = take_list(&mut self.rest, "ports");
        if self.rest["network_mode"] == "host" && !ports.is_empty() {
            return self.drop_key("ports");
        }
        let mut entries = Vec::new();
        for mut port in ports {
            let mut entry = Value::Null;
            for key in ["target", "protocol", "mode"] {
                put(&mut entry, key, take(&mut port, key));
            }
            let published = take_nonempty_text(&mut port, "published");
            match published.as_ref().map(|text| text.parse::<u64>().map_err(|_| text)) {
                Some(Ok(number)) => put(&mut entry, "published", number),
                Some(Err(range)) => self.block(Unsupported::PortRange(range.clone())),
                None => {}
            }
            let address = take_nonempty_text(&mut port, "host_ip");
            if let Some(address) = address.filter(|ip| !matches!(ip.as_str(), "0.0.0.0" | "::")) {
                let port = published.unwrap_or_else(|| plain_text(&entry["target"]));
                self.block(Unsupported::HostAddress { address, port });
            }
            self.drop_unconverted("ports.", &port);
            // A port may be listed once for IPv4 and once for IPv6.
            if !entries.contains(&entry) {
                entries.push(entry);
            }
        }
        put_nonempty(&mut self.output, "ports", entries);
    }

    fn convert_networks(&mut self) {
        let mut networks = Map::new();
        let mut additions = Vec::new();
        for (key, mut settings) in take_map(&mut self.rest, "networks") {
            let mut entry = Value::Null;
            put(&mut entry, "aliases", take(&mut settings, "aliases"));
            let options = take(&mut settings, "driver_opts");
            if let Some(network) = self.converter.networks.get(&key).filter(|_| !options.is_null())
            {
                additions.push(json!({ "Target": network["name"], "DriverOpts": options }));
            }
            self.drop_unconverted("networks.", &settings);
            networks.insert(key, entry);
        }
        match take_nonempty_text(&mut self.rest, "network_mode") {
            Some(mode) if mode == "host" || mode == "bridge" => {
                let key = format!("skep-{mode}");
                self.converter
                    .networks
                    .insert(key.clone(), json!({ "name": mode, "external": true }));
                networks.insert(key, Value::Null);
            }
            Some(mode) => self.block(Unsupported::NetworkMode(mode)),
            None => {}
        }
        put_nonempty(&mut self.output, "networks", networks);
        put_nonempty(&mut self.additions, "Networks", additions);
    }

    /// Converts the references in `section`, which is `configs` or `secrets`.
    fn convert_files(&mut self, section: &str) {
        let mut entries = Vec::new();
        for mut reference in take_list(&mut self.rest, section) {
            let source = take_text(&mut reference, "source");
            // Compose adds a secret's default target, but a plain deploy doesn't. Omit it, because
            // the difference would restart the tasks.
            let target = take_nonempty_text(&mut reference, "target").filter(|target| {
                section == "configs" || *target != format!("/run/secrets/{source}")
            });
            let mut entry = json!({ "source": source });
            put(&mut entry, "target", target);
            put(&mut entry, "uid", take_nonempty_text(&mut reference, "uid"));
            put(&mut entry, "gid", take_nonempty_text(&mut reference, "gid"));
            put(&mut entry, "mode", file_mode(&take(&mut reference, "mode")));
            self.drop_unconverted(&format!("{section}."), &reference);
            entries.push(entry);
        }
        put_nonempty(&mut self.output, section, entries);
    }

    fn convert_security_options(&mut self) {
        for option in take_texts(&mut self.rest, "security_opt") {
            match option.split_once(['=', ':']).unwrap_or((&option, "true")) {
                ("no-new-privileges", value) => {
                    let path = "ContainerSpec.Privileges.NoNewPrivileges";
                    put(&mut self.additions, path, value != "false");
                }
                (name, "unconfined" | "disable") => self.drop_key(format!("security_opt {name}")),
                (name, _) => self.block(Unsupported::SecurityOption(name.to_owned())),
            }
        }
    }

    fn convert_dependencies(&mut self, active: &[String]) {
        let mut dependencies = Vec::new();
        for (key, settings) in take_map(&mut self.rest, "depends_on") {
            // Compose adds `restart: true` for each link, so report it only if there are no links.
            if settings["restart"] == true && self.rest["links"].is_null() {
                self.drop_key("depends_on.restart");
            }
            // Compose allows an optional dependency to be in an inactive profile.
            dependencies.extend(active.contains(&key).then(|| Dependency {
                service: format!("{}_{key}", self.converter.stack),
                condition: Condition::parse(&settings["condition"]),
                is_required: settings["required"] != false,
            }));
        }
        self.converter.result.dependencies.insert(self.name.clone(), dependencies);
    }
}
