//! Describes a service: a summary, its endpoints, container, mounts, placement, update policy and
//! recent changes.

use std::collections::{HashMap, HashSet};

use serde_json::Value;
use skep_action::spec::{Mark, diff_specs};
use skep_base::{
    sort::SharedSort,
    text::{format_age, format_bytes, format_cpus, format_duration_exact, pluralize},
};
use skep_cluster::{
    Mode, PublishMode, Service, ServiceId, SlotKey, StatePart, Store, Subject, Task,
    TaskHealthCheck, TaskState,
    scheduling::{nodes_awaiting_activation, worst_node_loss},
    spec::same_spec,
};
use skep_config::Slot;

use crate::{
    actions::ActionKind,
    pane::unavailable_message,
    screen::{
        describe::{PageBuilder, join_strings, json_duration, json_str},
        services,
    },
};

/// Maximum number of spec diff lines to show.
const MAX_DIFF_LINES: usize = 60;
impl PageBuilder<'_> {
    pub(crate) fn service(&mut self, id: &ServiceId, s: &Service) {
        let subject = Subject::Service(id.clone());
        let store = self.cluster.model.store();
        let progress = store.service_progress(s);
        self.field("name", &s.name);
        self.field("id", id.as_str());
        self.field("stack", s.stack.as_deref().unwrap_or(""));
        self.field("summary", self.summary(s));
        let slot = services::health(s, &self.cluster.model).glyph_and_color().1;
        let slot = if progress.is_satisfied() { Slot::Ok } else { slot };
        let mut state = match progress.job {
            Some((done, total)) => format!("{done} of {total} done, {} running", progress.running),
            None => format!("{} of {} running", progress.running, progress.desired),
        };
        let idle = &progress.idle;
        if idle.done > 0 {
            state += &format!(", {} done", idle.done);
        }
        if idle.waiting > 0 {
            state += &format!(", next run {}", self.format_time(idle.next_run));
        }
        let starting = store.tasks_of(id).filter(|t| t.state == TaskState::Starting);
        let (awaiting_health, starting_up): (Vec<_>, Vec<_>) =
            starting.partition(|t| matches!(t.spec.health, TaskHealthCheck::Defined(_)));
        if !awaiting_health.is_empty() {
            state += &format!(", {} waiting for the health check to pass", awaiting_health.len());
        }
        if !starting_up.is_empty() {
            state += &format!(", {} starting", starting_up.len());
        }
        let paused = nodes_awaiting_activation(s, store);
        if !paused.is_empty() {
            state += &format!(", with an old spec on paused {}", paused.join(", "));
        }
        self.styled_field("tasks", state + &self.scaled_to_zero_note(s), slot);
        self.problems(&subject);
        self.field("created", self.format_time(s.created));
        self.field("changed", self.time_and_author(s));
        self.field("version", s.version.to_string());
        if let Some(loss) = worst_node_loss(store, s) {
            let node = store.hostname(&loss.node);
            let can_move = store.nodes().any(|other| {
                other.id != loss.node && skep_cluster::scheduling::is_eligible(s, other)
            });
            let remaining = pluralize(loss.remaining, "task is", "tasks are");
            let until = if can_move { "Swarm starts replacements" } else { "that node returns" };
            let total = loss.lost + loss.remaining;
            let sentence = match (total, loss.remaining) {
                (1, _) => format!("{node} runs the only task. If it fails, the service is down"),
                (_, 0) => {
                    format!("{node} runs all {total} tasks. If it fails, the service is down")
                }
                _ => format!(
                    "{node} runs {} of {total} tasks. If it fails, {remaining} left",
                    loss.lost
                ),
            };
            self.field("redundancy", format!("{sentence} until {until}."));
        }
        self.networking(s);
        self.container_spec(s);
        self.mounts_and_files();
        self.placement(s);
        self.update_status(s);
        self.previous_spec_diff(s);
        if !s.labels.is_empty() {
            self.heading("Labels");
            for (key, value) in &s.labels {
                let pair = self.format_pair(key, value);
                self.field("", pair);
            }
        }
        let live = latest_tasks(store, s);
        self.heading("Tasks");
        if let Some(unknown) = unavailable_message(self.cluster, StatePart::Tasks) {
            self.note(&unknown);
        } else if live.is_empty() {
            self.note(match (progress.desired, store.tasks_of(id).next()) {
                (0, _) => "none (no tasks desired)",
                (_, None) => "none yet",
                (_, Some(_)) => "none running or starting",
            });
        }
        for task in live.iter().take(50) {
            self.task_line(task);
        }
        if live.len() > 50 {
            self.note(&format!(
                "and {} more (press Enter on the service to list all)",
                live.len() - 50
            ));
        }
        let mut failed: Vec<&Task> = store.tasks_of(id).filter(|t| t.state.is_failure()).collect();
        if !failed.is_empty() {
            failed.shared_sort_by_key(|t| std::cmp::Reverse(t.since));
            self.heading("Recent failures");
            for task in failed.iter().take(10) {
                self.task_line(task);
            }
        }
        self.history(&subject);
    }

    /// Describes when and by whom the service was last changed. The engine records no author.
    fn time_and_author(&self, service: &Service) -> String {
        let stored = self.cluster.popup_memory.newest_spec.as_ref().filter(|stored| {
            serde_json::from_str(&service.spec).is_ok_and(|spec| same_spec(&stored.spec, &spec))
        });
        let author = match stored {
            Some(stored) if stored.start().is_auto_rollback => Some("an automatic rollback"),
            _ => stored.and_then(|stored| stored.who.as_deref()),
        };
        let at = stored.filter(|_| author.is_some()).map(|stored| stored.at);
        match at.or_else(|| self.cluster.model.store().spec_changed_at(service)) {
            Some(at) => {
                format!("{} by {}", self.format_time(at), author.unwrap_or("an unknown user"))
            }
            None => "unknown (the last update changed nothing)".to_owned(),
        }
    }

    /// Returns a suffix such as `, scaled 1 → 0 …` if the service is known to have been stopped.
    fn scaled_to_zero_note(&self, service: &Service) -> String {
        if service.is_stopped() {
            return ", stopped".into();
        }
        let stopped = self.cluster.model.store().scaled_to_zero(service);
        stopped.map_or(String::new(), |(at, from)| {
            format!(", scaled {from} → 0 {}", self.format_time(at))
        })
    }

    /// Summarizes the service's mode, image, placement and restart policy in one sentence.
    fn summary(&self, s: &Service) -> String {
        let mode = match s.mode {
            Mode::Replicated(1) => "one replica".to_owned(),
            Mode::Replicated(n) => format!("{n} replicas"),
            Mode::Global => "one task on every eligible node".into(),
            Mode::ReplicatedJob { concurrent, total } => {
                format!("a job of {total} runs, {concurrent} at a time")
            }
            Mode::GlobalJob => "a job, once on every eligible node".into(),
            Mode::Other(_) => s.mode.as_str().to_owned(),
        };
        let image = s.image.split_once('@').map_or(&*s.image, |(tag, _)| tag);
        let mut sentence = format!("{mode} of {image}");
        if s.max_per_node > 0 {
            sentence += &format!(", at most {} per node", s.max_per_node);
        }
        if !s.constraints.is_empty() {
            sentence += &format!(", only where {}", s.constraints.join(" and "));
        }
        let policy = &self.document["Spec"]["TaskTemplate"]["RestartPolicy"];
        if self.document.is_object() {
            let attempts = match policy["MaxAttempts"].as_u64() {
                None | Some(0) => String::new(),
                Some(n) => format!(", up to {}", pluralize(n, "time", "times")),
            };
            let delay = match policy["Delay"].as_u64() {
                None => "5s".to_owned(),
                Some(_) => json_duration(&policy["Delay"]),
            };
            sentence += &match json_str(&policy["Condition"]) {
                "none" => "; tasks never restart".to_owned(),
                // Swarm never restarts a job task that completed successfully.
                condition if condition == "on-failure" || s.mode.is_job() => {
                    format!("; tasks restart {delay} after failing{attempts}")
                }
                _ => format!("; tasks restart {delay} after exiting{attempts}"),
            };
        }
        sentence
    }

    /// Adds the service's networks, DNS names, virtual IPs and published ports.
    fn networking(&mut self, s: &Service) {
        self.heading("Networking");
        let vips = self.document["Endpoint"]["VirtualIPs"].as_array();
        let ingress = |id: &str| self.network_name(id) == "ingress";
        let addresses: Vec<String> = vips
            .into_iter()
            .flatten()
            .map(|vip| (json_str(&vip["NetworkID"]), json_str(&vip["Addr"])))
            .filter(|(id, addr)| !addr.is_empty() && !ingress(id))
            .map(|(id, addr)| {
                format!("{} on {}", addr.split('/').next().unwrap_or(addr), self.network_name(id))
            })
            .collect();
        let mode = json_str(&self.document["Spec"]["EndpointSpec"]["Mode"]).to_owned();
        if !s.networks.is_empty() {
            let names: Vec<String> =
                s.networks.iter().map(|id| self.network_name(id.as_str())).collect();
            self.field("networks", names.join(", "));
            let attachments = self.document["Spec"]["TaskTemplate"]["Networks"].as_array();
            let mut aliases: Vec<&str> = attachments
                .into_iter()
                .flatten()
                .flat_map(|n| n["Aliases"].as_array())
                .flatten()
                .map(json_str)
                .filter(|alias| *alias != &*s.name)
                .collect();
            aliases.sort_unstable();
            aliases.dedup();
            self.field("aliases", aliases.join(", "));
            if let Some(unknown) = unavailable_message(self.cluster, StatePart::Networks) {
                self.styled_field("", format!("network names are {unknown}"), Slot::Dim);
            }
            let name = if self.uses_host_network(s) {
                "none (uses the host network)".to_owned()
            } else if mode == "dnsrr" {
                format!("{} (DNS round robin across task IPs)", s.name)
            } else {
                format!("{} (load-balanced virtual IP)", s.name)
            };
            self.field("dns", name);
            if !self.uses_host_network(s) {
                self.field("", format!("tasks.{} (all task IPs)", s.name));
            }
        }
        self.field("virtual ip", addresses.join(", "));
        for port in s.published_ranges() {
            let location = match port.mode {
                PublishMode::Host => {
                    let store = self.cluster.model.store();
                    let mut nodes: Vec<&str> = store
                        .tasks_of(&s.id)
                        .filter(|t| store.is_running(t))
                        .filter_map(|t| t.node.as_ref())
                        .map(|id| store.hostname(id))
                        .collect();
                    nodes.sort_unstable();
                    nodes.dedup();
                    let more = nodes.len().saturating_sub(8);
                    nodes.truncate(8);
                    let more = if more > 0 { format!(" and {more} more") } else { String::new() };
                    let nodes = if !nodes.is_empty() {
                        nodes.join(", ")
                    } else if store.tasks_unavailable() {
                        "nodes unknown".into()
                    } else {
                        "no running tasks".into()
                    };
                    format!("in host mode: {nodes}{more}")
                }
                _ => "on every node (ingress)".to_owned(),
            };
            let from = port.published;
            let to = port.target;
            self.field("port", format!("{from} → {to}/{} {location}", port.protocol));
        }
        self.connections(s);
        if s.networks.is_empty() && s.ports.iter().all(|p| p.published == 0) {
            self.field("", "no networks or published ports");
        }
    }

    /// Adds the container spec: image, command, health check and environment.
    fn container_spec(&mut self, s: &Service) {
        self.heading("Container");
        self.field("image", &s.image);
        let document = self.document;
        let container = &document["Spec"]["TaskTemplate"]["ContainerSpec"];
        self.field("command", self.mask_command(&join_strings(&container["Command"])));
        self.field("arguments", self.mask_command(&join_strings(&container["Args"])));
        for (name, key) in [
            ("user", "User"),
            ("directory", "Dir"),
            ("hostname", "Hostname"),
            ("stop signal", "StopSignal"),
        ] {
            self.field(name, json_str(&container[key]));
        }
        if container["StopGracePeriod"].is_u64() {
            self.field("stop grace", json_duration(&container["StopGracePeriod"]));
        }
        let check = &container["Healthcheck"];
        if check["Test"].as_array().is_some_and(|t| !t.is_empty()) {
            let duration_or = |key: &str, default: &str| match check[key].as_u64() {
                None | Some(0) => default.to_owned(),
                Some(_) => json_duration(&check[key]),
            };
            let retries = check["Retries"].as_u64().filter(|n| *n > 0).unwrap_or(3);
            self.field("health check", self.mask_command(&join_strings(&check["Test"])));
            self.field(
                "",
                format!(
                    "interval {}, timeout {}, {retries} retries, start period {}",
                    duration_or("Interval", "30s"),
                    duration_or("Timeout", "30s"),
                    duration_or("StartPeriod", "0s"),
                ),
            );
        } else if document.is_object() {
            self.field("health check", "not set (the image may define one)");
        }
        self.field("log driver", json_str(&document["Spec"]["TaskTemplate"]["LogDriver"]["Name"]));
        self.environment(container);
        self.extra_fields(container);
    }

    pub(super) fn environment(&mut self, container: &Value) {
        let env: Vec<&str> =
            container["Env"].as_array().into_iter().flatten().filter_map(Value::as_str).collect();
        for (index, line) in env.iter().enumerate() {
            // An entry without `=` unsets the variable that the image defines.
            let pair = match line.split_once('=') {
                Some((key, value)) => self.format_pair(key, value),
                None => format!("{line} (removed)"),
            };
            self.field(if index == 0 { "environment" } else { "" }, pair);
        }
    }

    /// Adds the mounts, secrets and configs, noting how each mount affects placement.
    pub(super) fn mounts_and_files(&mut self) {
        let document = self.document;
        let container = &document["Spec"]["TaskTemplate"]["ContainerSpec"];
        let list = |key: &str| container[key].as_array().cloned().unwrap_or_default();
        let mounts = list("Mounts");
        let secrets = list("Secrets");
        let configs = list("Configs");
        if mounts.is_empty() && secrets.is_empty() && configs.is_empty() {
            return;
        }
        self.heading("Mounts, secrets and configs");
        for mount in &mounts {
            let kind = match json_str(&mount["Type"]) {
                "" => "volume",
                kind => kind,
            };
            let driver = json_str(&mount["VolumeOptions"]["DriverConfig"]["Name"]);
            let placement_note = match (kind, driver) {
                ("bind", _) => "the path must exist on every eligible node",
                ("volume", "" | "local") => {
                    "local to each node, so data does not move with the task"
                }
                ("volume", _) => "availability depends on the volume driver",
                ("cluster", _) => "CSI volume; tasks are scheduled where it is available",
                ("tmpfs", _) => "in memory, lost when the task stops",
                _ => "",
            };
            let read_only = if mount["ReadOnly"] == true { ", read-only" } else { "" };
            let source = match (kind, json_str(&mount["Source"])) {
                // A tmpfs mount has no source.
                ("tmpfs", _) => String::new(),
                (_, "") => "(anonymous) ".into(),
                (_, source) => format!("{source} "),
            };
            self.field(kind, format!("{source}→ {}{read_only}", json_str(&mount["Target"])));
            self.styled_field("", placement_note, Slot::Dim);
        }
        let kinds = [
            ("secret", secrets, "SecretName", "SecretID"),
            ("config", configs, "ConfigName", "ConfigID"),
        ];
        for (kind, references, name, id) in kinds {
            for reference in &references {
                let file = match json_str(&reference["File"]["Name"]) {
                    "" => String::new(),
                    file => format!(" as {file}"),
                };
                let store = self.cluster.model.store();
                let created = match kind {
                    "secret" => store.secret(json_str(&reference[id])).and_then(|s| s.created),
                    _ => store.config(json_str(&reference[id])).and_then(|c| c.created),
                };
                let age = created.map_or(String::new(), |at| {
                    format!(", created {} ago", format_age(at.age(self.cluster.model.now)))
                });
                let permissions = file_permissions(&reference["File"]);
                self.field(kind, format!("{}{file}{permissions}{age}", json_str(&reference[name])));
            }
            let part = if kind == "secret" { StatePart::Secrets } else { StatePart::Configs };
            if !references.is_empty()
                && let Some(unknown) = unavailable_message(self.cluster, part)
            {
                self.styled_field("", format!("creation times are {unknown}"), Slot::Dim);
            }
        }
    }

    fn placement(&mut self, s: &Service) {
        let store = self.cluster.model.store();
        self.heading("Placement and resources");
        self.field(
            "constraints",
            if s.constraints.is_empty() { "none".into() } else { s.constraints.join(", ") },
        );
        let spread = self.document["Spec"]["TaskTemplate"]["Placement"]["Preferences"]
            .as_array()
            .into_iter()
            .flatten()
            .map(|p| json_str(&p["Spread"]["SpreadDescriptor"]))
            .collect::<Vec<_>>()
            .join(", ");
        self.field("spread over", spread);
        let eligible = store.nodes().filter(|n| skep_cluster::scheduling::may_run(s, n)).count();
        let slot = if eligible == 0 && store.nodes_known() { Slot::Critical } else { Slot::Text };
        let nodes = unavailable_message(self.cluster, StatePart::Nodes)
            .unwrap_or_else(|| format!("{eligible} of {} nodes", store.nodes().len()));
        self.styled_field("can run on", nodes, slot);
        self.field("reserved", resources(&s.reserved));
        self.field("limits", resources(&s.limits));
    }

    fn update_status(&mut self, s: &Service) {
        // Updating a job reruns it, so there is no rollout to describe.
        if s.mode.is_job() && s.update.is_none() {
            return;
        }
        self.heading("Update");
        if let Some(update) = &s.update {
            self.field("state", update.state.as_str());
            self.field("message", &update.message);
            self.field("started", self.format_time(update.started));
            self.field("completed", self.format_time(update.completed));
        } else if s.previous.is_some() {
            // The engine clears the status with each update, and sets it only if
            // tasks are replaced.
            self.field("state", "no rollout since the last change");
        } else {
            self.field("state", "never updated");
        }
        if s.mode.is_job() {
            return;
        }
        let policy = &s.update_config;
        let parallelism = if policy.parallelism == 0 {
            "all at once".into()
        } else {
            format!("{} at a time", policy.parallelism)
        };
        let delay_text = match policy.delay {
            delay if delay.is_zero() => String::new(),
            delay => format!(", {} apart", format_duration_exact(delay)),
        };
        self.field(
            "policy",
            format!(
                "{parallelism}{delay_text}, {}, monitor {}, on failure {}",
                policy.order,
                format_duration_exact(policy.monitor),
                policy.on_failure
            ),
        );
    }

    /// Adds the changes that a rollback would undo.
    fn previous_spec_diff(&mut self, s: &Service) {
        let before = &self.document["PreviousSpec"];
        let after = &self.document["Spec"];
        if !before.is_object() {
            if self.document.is_object() && !s.mode.is_job() {
                self.field("rollback", "no previous spec");
            }
            return;
        }
        let changed_fields = self.cluster.model.store().differences(before, after);
        let key = self.key(ActionKind::Rollback);
        self.heading(&format!("Changes since the previous spec ({key} to roll back)"));
        if changed_fields.is_empty() {
            self.field("", "no changes");
        }
        self.field("", changed_fields.join(", "));
        let lines = diff_specs(before, after);
        for line in lines.iter().take(MAX_DIFF_LINES) {
            let (sign, slot) = match line.mark {
                Mark::Same => ("  ", Slot::Dim),
                Mark::Old => ("- ", Slot::Removed),
                Mark::New => ("+ ", Slot::Added),
                Mark::Gap => ("· ", Slot::Info),
            };
            self.styled_field("", format!("{sign}{}", line.text), slot);
        }
        if lines.len() > MAX_DIFF_LINES {
            self.note(&format!(
                "and {} more lines (press {} to view all)",
                lines.len() - MAX_DIFF_LINES,
                self.key(ActionKind::Yaml)
            ));
        }
    }

    fn network_name(&self, id: &str) -> String {
        let name = self.cluster.model.store().network(id).map(|n| n.name.to_string());
        name.unwrap_or_else(|| id.chars().take(12).collect())
    }
}

pub(super) fn resources(r: &skep_cluster::Resources) -> String {
    let mut parts = Vec::new();
    if r.nano_cpus > 0 {
        parts.push(format!("{} CPU", format_cpus(r.nano_cpus)));
    }
    if r.memory > 0 {
        parts.push(format!("{} memory", format_bytes(r.memory)));
    }
    parts.extend(r.generic.iter().map(|(kind, n)| format!("{n} {kind}")));
    if parts.is_empty() { "none".into() } else { parts.join(", ") }
}

/// Returns the live tasks, plus the latest completed task of each slot that has no live one.
fn latest_tasks<'s>(store: &'s Store, s: &Service) -> Vec<&'s Task> {
    let current_run = || store.tasks_of(&s.id).filter(|t| s.is_current_iteration(t));
    let mut tasks: Vec<&Task> = current_run().filter(|t| t.is_live()).collect();
    let occupied: HashSet<SlotKey<'_>> = tasks.iter().map(|t| t.slot_key()).collect();
    let mut done: HashMap<SlotKey<'_>, &Task> = HashMap::new();
    let ended = |t: &&Task| t.state == TaskState::Complete && !occupied.contains(&t.slot_key());
    for task in current_run().filter(ended) {
        let last = done.entry(task.slot_key()).or_insert(task);
        *last = if task.created > last.created { task } else { last };
    }
    tasks.extend(done.into_values());
    tasks.shared_sort_by_key(|t| (t.slot, t.node.clone(), t.created));
    tasks
}

/// Formats the mode and owner of a secret or config file, omitting the defaults (0444, root).
fn file_permissions(file: &Value) -> String {
    let user = json_str(&file["UID"]);
    let group = json_str(&file["GID"]);
    let mode = file["Mode"].as_u64().filter(|mode| *mode != 0o444);
    let mode = mode.map_or(String::new(), |mode| format!(", mode {mode:04o}"));
    let is_root = |id: &str| matches!(id, "" | "0");
    let owner = if is_root(user) && is_root(group) {
        String::new()
    } else {
        format!(", owner {user}:{group}")
    };
    mode + &owner
}
