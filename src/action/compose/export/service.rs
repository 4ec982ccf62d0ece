//! Maps a service spec to the keys of a Compose service.

use serde_json::{Map, Value, json};
use skep_cluster::{
    IMAGE_LABEL, STACK_LABEL,
    spec::{Field, Unit, field_label, normalize_spec, plain_text, without_temporary_changes},
};

use super::Exporter;
use crate::{
    compose::{leaf_paths, put, put_nonempty, take, take_list, take_map, take_text},
    plan::name_of,
    spec::StackObject,
};

const CONTAINER: &str = "TaskTemplate.ContainerSpec";
/// The permissions of a secret or config whose reference sets none.
const DEFAULT_FILE_MODE: u64 = 0o444;

/// The fields of the container spec that map directly to a key, in the order of the output.
const PROCESS_KEYS: [(&str, &str); 9] = [
    ("Command", "entrypoint"),
    ("Args", "command"),
    ("Dir", "working_dir"),
    ("User", "user"),
    ("Hostname", "hostname"),
    ("Init", "init"),
    ("ReadOnly", "read_only"),
    ("TTY", "tty"),
    ("OpenStdin", "stdin_open"),
];
const RUNTIME_KEYS: [(&str, &str); 15] = [
    ("Healthcheck.Test", "healthcheck.test"),
    ("Healthcheck.Interval", "healthcheck.interval"),
    ("Healthcheck.Timeout", "healthcheck.timeout"),
    ("Healthcheck.Retries", "healthcheck.retries"),
    ("Healthcheck.StartPeriod", "healthcheck.start_period"),
    ("Healthcheck.StartInterval", "healthcheck.start_interval"),
    ("StopSignal", "stop_signal"),
    ("StopGracePeriod", "stop_grace_period"),
    ("DNSConfig.Nameservers", "dns"),
    ("DNSConfig.Search", "dns_search"),
    ("Sysctls", "sysctls"),
    ("OomScoreAdj", "oom_score_adj"),
    ("Isolation", "isolation"),
    ("Privileges.CredentialSpec.File", "credential_spec.file"),
    ("Privileges.CredentialSpec.Registry", "credential_spec.registry"),
];
/// The fields of the task template that map directly to a key.
const TASK_KEYS: [(&str, &str); 11] = [
    ("Placement.Constraints", "deploy.placement.constraints"),
    ("Placement.MaxReplicas", "deploy.placement.max_replicas_per_node"),
    ("Resources.Limits.NanoCPUs", "deploy.resources.limits.cpus"),
    ("Resources.Limits.MemoryBytes", "deploy.resources.limits.memory"),
    ("Resources.Limits.Pids", "deploy.resources.limits.pids"),
    ("Resources.Reservations.NanoCPUs", "deploy.resources.reservations.cpus"),
    ("Resources.Reservations.MemoryBytes", "deploy.resources.reservations.memory"),
    ("RestartPolicy.Condition", "deploy.restart_policy.condition"),
    ("RestartPolicy.Delay", "deploy.restart_policy.delay"),
    ("RestartPolicy.MaxAttempts", "deploy.restart_policy.max_attempts"),
    ("RestartPolicy.Window", "deploy.restart_policy.window"),
];
/// The fields of an update policy or a rollback policy.
const POLICY_KEYS: [(&str, &str); 6] = [
    ("Parallelism", "parallelism"),
    ("Delay", "delay"),
    ("Order", "order"),
    ("FailureAction", "failure_action"),
    ("Monitor", "monitor"),
    ("MaxFailureRatio", "max_failure_ratio"),
];

impl Exporter<'_> {
    /// Returns the Compose service for `spec`, and records the settings that can't be exported.
    pub(super) fn service(&mut self, key: &str, spec: &Value) -> Value {
        let lasting = without_temporary_changes(spec);
        let mut service = ServiceExporter {
            exporter: self,
            key,
            name: name_of(spec),
            rest: normalize_spec(&lasting),
            output: Map::new().into(),
        };
        if lasting != *spec {
            service.omit("the temporary settings of a stop or a move");
        }
        service.map_all();
        service.output
    }
}

struct ServiceExporter<'e, 's> {
    exporter: &'e mut Exporter<'s>,
    key: &'e str,
    name: &'e str,
    /// The fields that have not been mapped yet. Defaults are already removed.
    rest: Value,
    output: Value,
}

impl ServiceExporter<'_, '_> {
    fn map_all(&mut self) {
        if take_text(&mut self.rest, "Name") == self.key {
            self.omit("its name, which lacks the stack's prefix");
        }
        let mut labels = take_map(&mut self.rest, "Labels");
        labels.shift_remove(STACK_LABEL);
        self.image(labels.shift_remove(IMAGE_LABEL).unwrap_or_default());
        self.copy(CONTAINER, "", &PROCESS_KEYS);
        self.environment();
        self.each("EndpointSpec.Ports", "ports", |_, port| Some(port_entry(port)));
        self.networks();
        self.each(&container("Mounts"), "volumes", Self::mount_or_omission);
        self.each(&container("Configs"), "configs", |service, reference| {
            take(reference, "ConfigID");
            let key = service.exporter.config(&take_text(reference, "ConfigName"));
            file_entry(key, reference)
        });
        self.each(&container("Secrets"), "secrets", |service, reference| {
            take(reference, "SecretID");
            let key = service.exporter.secret(&take_text(reference, "SecretName"));
            file_entry(key, reference)
        });
        self.copy(CONTAINER, "", &RUNTIME_KEYS);
        self.runtime();
        self.copy(
            "TaskTemplate.LogDriver",
            "logging.",
            &[("Name", "driver"), ("Options", "options")],
        );
        self.deploy();
        put_nonempty(&mut self.output, "deploy.labels", labels);

        // Docker takes the platforms from the registry, and keeps the counter of forced updates.
        take(&mut self.rest, "TaskTemplate.Placement.Platforms");
        take(&mut self.rest, "TaskTemplate.ForceUpdate");
        for path in leaf_paths(&self.rest) {
            self.omit(field_label(&path));
        }
    }

    fn omit(&mut self, setting: impl Into<String>) {
        self.exporter.omit(StackObject::Service, self.name, setting);
    }

    /// Maps fields of the spec's `section` to keys that start with `prefix`.
    fn copy(&mut self, section: &str, prefix: &str, keys: &[(&str, &str)]) {
        for (field, key) in keys {
            let path = format!("{section}.{field}");
            let value = take(&mut self.rest, &path);
            put(&mut self.output, &format!("{prefix}{key}"), with_unit(Field::at(&path), value));
        }
    }

    /// Converts each element of the list at `path` with `map`, which must remove the fields
    /// that it exports.
    fn each(
        &mut self,
        path: &str,
        key: &str,
        map: impl Fn(&mut Self, &mut Value) -> Option<Value>,
    ) {
        let list = Field::at(path);
        let label = list.element_label.map_or_else(|| field_label(path), str::to_owned);
        let mut entries = Vec::new();
        for mut element in take_list(&mut self.rest, path) {
            let names = ["Target", "TargetPort", "ConfigName", "SecretName"].map(|f| &element[f]);
            let name = names.into_iter().find(|name| !name.is_null());
            let name = name.map_or(label.clone(), |name| format!("{label} {}", plain_text(name)));
            let Some(entry) = map(self, &mut element) else {
                self.omit(name);
                continue;
            };
            entries.push(entry);
            for field in leaf_paths(&element) {
                self.omit(format!("{field} of {name}"));
            }
        }
        put_nonempty(&mut self.output, key, entries);
    }

    /// Exports the image name from the deployed file, unless the image has changed since then.
    fn image(&mut self, deployed: Value) {
        let image = take_text(&mut self.rest, &container("Image"));
        let (tag, digest) = image.split_once('@').unwrap_or((&image, ""));
        let is_deployed = |name: &&str| {
            let short = name.trim_start_matches("docker.io/").trim_start_matches("library/");
            [*name, short].iter().any(|name| tag == *name || tag == format!("{name}:latest"))
        };
        let deployed = deployed.as_str().filter(is_deployed);
        if deployed.is_some() && !digest.is_empty() {
            self.exporter.digests.insert(self.key.to_owned(), digest.to_owned());
        }
        put(&mut self.output, "image", deployed.unwrap_or(&image));
    }

    fn environment(&mut self) {
        let mut variables = Map::new();
        for line in take_list(&mut self.rest, &container("Env")).iter().filter_map(Value::as_str) {
            let (name, value) = line.split_once('=').map_or((line, None), |(n, v)| (n, Some(v)));
            if variables.insert(name.to_owned(), value.into()).is_some() {
                self.omit(format!("the earlier values of the variable {name}"));
            }
        }
        put_nonempty(&mut self.output, "environment", variables);
    }

    fn networks(&mut self) {
        let mut attachments = take_list(&mut self.rest, "TaskTemplate.Networks");
        if attachments.is_empty() {
            attachments = take_list(&mut self.rest, "Networks");
        }
        if attachments.is_empty() {
            self.omit("the absence of a network");
        }
        let mut networks = Map::new();
        for mut attachment in attachments {
            let key = self.exporter.network(&take_text(&mut attachment, "Target"));
            let mut aliases = take_list(&mut attachment, "Aliases");
            // Docker adds the service's key as an alias on every deploy, so omit it.
            if let Some(index) = aliases.iter().rposition(|alias| alias == self.key) {
                aliases.remove(index);
            }
            let mut settings = Value::Null;
            put_nonempty(&mut settings, "aliases", aliases);
            put(&mut settings, "driver_opts", take(&mut attachment, "DriverOpts"));
            for field in leaf_paths(&attachment) {
                self.omit(format!("{field} of network {key}"));
            }
            networks.insert(key, settings);
        }
        networks.sort_keys();
        if !networks.values().all(Value::is_null) {
            put(&mut self.output, "networks", networks);
        } else if networks.keys().any(|key| key != "default") {
            put(&mut self.output, "networks", networks.keys().cloned().collect::<Vec<_>>());
        }
    }

    /// Like [`Self::mount`], but notes if the export loses the location of the mount's data.
    fn mount_or_omission(&mut self, mount: &mut Value) -> Option<Value> {
        let entry = self.mount(mount);
        let has_subpath = mount["VolumeOptions"]["Subpath"].as_str().is_some_and(|s| !s.is_empty());
        if entry.is_none() || has_subpath {
            self.exporter.misplaced_data.insert(self.name.to_owned());
        }
        entry
    }

    fn mount(&mut self, mount: &mut Value) -> Option<Value> {
        let kind = take(mount, "Type");
        let kind = kind.as_str().unwrap_or("bind");
        let mut source = take_text(mount, "Source");
        let target = take_text(mount, "Target");
        let mut options = Value::Null;
        match kind {
            "volume" if source.is_empty() => {}
            "volume" => {
                put(&mut options, "volume.nocopy", take(mount, "VolumeOptions.NoCopy"));
                source = self.exporter.volume(&source, mount);
            }
            "bind" | "npipe" => {
                put(&mut options, "bind.propagation", take(mount, "BindOptions.Propagation"));
            }
            "tmpfs" => put(&mut options, "tmpfs.size", take(mount, "TmpfsOptions.SizeBytes")),
            _ => return None,
        }
        let is_read_only = take(mount, "ReadOnly") == true;
        // In the short syntax, a single letter before a colon is a Windows drive.
        let is_simple = |text: &str| text.len() > 1 && !text.contains(':');
        let has_short_form = options.is_null()
            && (kind == "volume" || kind == "bind" && source.starts_with('/'))
            && target.starts_with('/')
            && is_simple(&target)
            && (is_simple(&source) || source.is_empty() && !is_read_only);
        if has_short_form {
            let parts = [source.as_str(), target.as_str(), if is_read_only { "ro" } else { "" }];
            let parts: Vec<&str> = parts.into_iter().filter(|part| !part.is_empty()).collect();
            return Some(parts.join(":").into());
        }
        let mut entry = json!({ "type": kind });
        put_nonempty(&mut entry, "source", source);
        put(&mut entry, "target", target);
        put(&mut entry, "read_only", is_read_only.then_some(true));
        for section in ["volume", "bind", "tmpfs"] {
            put(&mut entry, section, take(&mut options, section));
        }
        Some(entry)
    }

    /// Maps the container settings whose notation differs in Compose.
    fn runtime(&mut self) {
        if let Some(test) = self.output.pointer_mut("/healthcheck/test")
            && let Some([kind, script]) = test.as_array().map(Vec::as_slice)
            && kind == "CMD-SHELL"
        {
            *test = script.clone();
        }
        let mut hosts = Vec::new();
        for line in take_list(&mut self.rest, &container("Hosts")).iter().filter_map(Value::as_str)
        {
            let mut words = line.split_whitespace();
            let address = words.next().unwrap_or_default();
            hosts.extend(words.map(|host| format!("{host}:{address}")));
        }
        put_nonempty(&mut self.output, "extra_hosts", hosts);
        for (field, key) in [("CapabilityAdd", "cap_add"), ("CapabilityDrop", "cap_drop")] {
            self.each(&container(field), key, |_, name| {
                Some(name.as_str()?.trim_start_matches("CAP_").into())
            });
        }
        let mut ulimits = Map::new();
        for limit in take_list(&mut self.rest, &container("Ulimits")) {
            let [soft, hard] = ["Soft", "Hard"].map(|field| limit[field].as_i64().unwrap_or(0));
            let value =
                if soft == hard { json!(soft) } else { json!({ "soft": soft, "hard": hard }) };
            ulimits.insert(plain_text(&limit["Name"]), value);
        }
        put_nonempty(&mut self.output, "ulimits", ulimits);
        let mut labels = take_map(&mut self.rest, &container("Labels"));
        labels.shift_remove(STACK_LABEL);
        put_nonempty(&mut self.output, "labels", labels);
    }

    fn deploy(&mut self) {
        let mut replicas = take(&mut self.rest, "Mode.Replicated.Replicas");
        for (field, mode) in
            [("Global", "global"), ("GlobalJob", "global-job"), ("ReplicatedJob", "replicated-job")]
        {
            let settings = take(&mut self.rest, &format!("Mode.{field}"));
            put(&mut self.output, "deploy.mode", settings.is_object().then_some(mode));
            if let Some(total) = settings["TotalCompletions"].as_u64() {
                replicas = (total != 1).then_some(total).into();
                if settings["MaxConcurrent"].as_u64().unwrap_or(1) != total {
                    self.omit(field_label("Mode.ReplicatedJob.MaxConcurrent"));
                }
            }
        }
        put(&mut self.output, "deploy.replicas", replicas);
        self.copy("EndpointSpec", "deploy.", &[("Mode", "endpoint_mode")]);
        self.copy("TaskTemplate", "", &TASK_KEYS);
        let path = "TaskTemplate.Placement.Preferences";
        self.each(path, "deploy.placement.preferences", |_, preference| {
            Some(json!({ "spread": take(preference, "Spread.SpreadDescriptor").as_str()? }))
        });
        let path = "TaskTemplate.Resources.Reservations.GenericResources";
        self.each(path, "deploy.resources.reservations.generic_resources", |_, resource| {
            let spec = take(resource, "DiscreteResourceSpec");
            let kind = spec["Kind"].as_str()?;
            let value = spec["Value"].as_u64().unwrap_or(0);
            Some(json!({ "discrete_resource_spec": { "kind": kind, "value": value } }))
        });
        self.copy("UpdateConfig", "deploy.update_config.", &POLICY_KEYS);
        self.copy("RollbackConfig", "deploy.rollback_config.", &POLICY_KEYS);
    }
}

fn container(field: &str) -> String {
    format!("{CONTAINER}.{field}")
}

/// Formats a duration, a size or a number of CPUs as Compose writes it.
fn with_unit(field: &Field, value: Value) -> Value {
    match field.quantity(&value) {
        // Docker has no unit for days.
        Some(quantity) if quantity.input_notation().contains('d') => {
            quantity.docker_notation().into()
        }
        Some(quantity) if quantity.unit != Unit::Count => quantity.input_notation().into(),
        _ => value,
    }
}

fn port_entry(port: &mut Value) -> Value {
    let target = take(port, "TargetPort").as_u64().unwrap_or(0);
    let published = take(port, "PublishedPort").as_u64();
    let protocol = take(port, "Protocol");
    let mode = take(port, "PublishMode");
    if mode.is_null() {
        let published = published.map(|number| format!("{number}:")).unwrap_or_default();
        let protocol = protocol.as_str().map(|name| format!("/{name}")).unwrap_or_default();
        return format!("{published}{target}{protocol}").into();
    }
    let mut entry = json!({ "target": target });
    put(&mut entry, "published", published);
    put(&mut entry, "protocol", protocol);
    put(&mut entry, "mode", mode);
    entry
}

/// Maps a reference to a secret or config. Returns `None` if the reference mounts no file.
fn file_entry(key: String, reference: &mut Value) -> Option<Value> {
    let target = take(reference, "File.Name");
    let mut entry = json!({ "source": key });
    put(&mut entry, "target", Some(target.as_str()?).filter(|target| *target != key));
    for (field, name) in [("File.UID", "uid"), ("File.GID", "gid")] {
        put(&mut entry, name, take(reference, field).as_str().filter(|id| *id != "0"));
    }
    let mode = take(reference, "File.Mode").as_u64().unwrap_or(0);
    put(&mut entry, "mode", (mode != DEFAULT_FILE_MODE).then_some(mode));
    Some(if entry == json!({ "source": key }) { key.into() } else { entry })
}
