//! Describes a container using its node's container list and its inspect output.

use serde_json::Value;
use skep_base::text::{format_bytes, format_cpus, pluralize, shell_quote};
use skep_cluster::{Container, ContainerId, Membership, NodeId, Subject, Timestamp};
use skep_config::Slot;

use crate::{
    screen::{
        containers,
        describe::{PageBuilder, join_strings, json_duration, json_str},
    },
    widget::text,
};

/// Maximum number of health check results to show.
const MAX_HEALTH_RESULTS: usize = 3;

impl PageBuilder<'_> {
    pub(crate) fn container(&mut self, node: &NodeId, id: &ContainerId) {
        let model = &self.cluster.model;
        let summary = model.container(node, id).cloned();
        let is_known =
            model.containers_of(node).is_some_and(|containers| containers.list.is_some());
        self.field("id", id.as_str());
        self.field("node", model.store().node_label(node));
        match &summary {
            Some(container) => self.container_summary(node, container),
            None if is_known => self.styled_field("status", "removed", Slot::Critical),
            None => {}
        }
        if self.document.is_object() {
            self.container_runtime();
            self.health_checks();
            self.container_networks();
            self.container_mounts();
            self.env_and_labels();
        }
        let is_alive = summary.is_some_and(|container| container.is_alive());
        self.container_commands(node, id, is_alive);
    }

    /// Adds the fields that come from the node's container list.
    fn container_summary(&mut self, node: &NodeId, container: &Container) {
        let store = self.cluster.model.store();
        let membership = store.membership(container, node);
        let status = containers::health(container, &membership, store);
        self.field("name", &container.name);
        let (description, slot) = match &membership {
            Membership::Task(id) => {
                let name = store.task(id).map_or_else(String::new, |task| store.task_name(task));
                (format!("belongs to task {name}"), Slot::Text)
            }
            Membership::Unlisted => {
                let reason = if container.is_alive() {
                    "the task is new or about to stop"
                } else {
                    "only recent tasks are retained"
                };
                let task = &container.task_name;
                let description =
                    format!("belongs to task {task}, which the manager does not list ({reason})");
                (description, Slot::Text)
            }
            Membership::OtherSwarm => {
                ("belongs to a task from a different or previous Swarm".to_owned(), Slot::Warn)
            }
            Membership::Standalone if container.project.is_empty() => {
                ("standalone container, not managed by Swarm".to_owned(), Slot::Info)
            }
            Membership::Standalone => (
                format!("not managed by Swarm (Compose project {})", container.project),
                Slot::Info,
            ),
            Membership::Unknown => {
                ("belongs to an unknown task (the task list is unavailable)".to_owned(), Slot::Dim)
            }
        };
        self.styled_field("Swarm", description, slot);
        self.styled_field("status", &container.status, status.slot());
        if let Membership::Task(id) = &membership
            && let Some(task) = store.task(id)
        {
            self.problems(&Subject::Service(task.service.clone()));
        }
        self.field("image", &container.image);
        self.field("created", self.format_time(container.created));
        self.field("ports", container.format_ports());
    }

    /// Adds the container's state, exit code, command and limits.
    fn container_runtime(&mut self) {
        let document = self.document;
        let state = &self.document["State"];
        let parse_time = |value: &Value| {
            // Docker uses Go's zero time to mean "not set".
            Timestamp::parse(json_str(value)).filter(|parse_time| parse_time.nanos() > 0)
        };
        let alive = state["Running"] == true;
        self.field("started", self.format_time(parse_time(&state["StartedAt"])));
        if !alive && let Some(finished) = parse_time(&state["FinishedAt"]) {
            self.field("finished", self.format_time(finished));
            let code = state["ExitCode"].as_i64().unwrap_or(0);
            let slot = if code == 0 { Slot::Text } else { Slot::Warn };
            self.styled_field("exit code", code.to_string(), slot);
        }
        if state["OOMKilled"] == true {
            self.styled_field("killed", "out of memory (OOM killer)", Slot::Critical);
        }
        self.styled_field("error", json_str(&state["Error"]), Slot::Critical);
        let restarts = document["RestartCount"].as_u64().unwrap_or(0);
        let policy = json_str(&document["HostConfig"]["RestartPolicy"]["Name"]);
        match (policy, restarts) {
            ("" | "no", 0) => {}
            (policy, n) => self.field("restarts", format!("{n}, policy {policy}")),
        }
        let command =
            [json_str(&document["Path"]).to_owned(), join_strings(&document["Args"])].join(" ");
        self.field("command", self.mask_command(command.trim()));
        self.field("user", json_str(&document["Config"]["User"]));
        let host = &document["HostConfig"];
        if host["Privileged"] == true {
            self.styled_field("privileged", "yes (full root access to the node)", Slot::Warn);
        }
        let limit = |n: &Value| n.as_u64().filter(|n| *n > 0);
        let limits = [
            limit(&host["Memory"]).map(|n| format!("memory {}", format_bytes(n))),
            limit(&host["NanoCpus"]).map(|n| format!("cpu {}", format_cpus(n))),
            limit(&host["PidsLimit"]).map(|n| format!("processes {n}")),
        ];
        let limits: Vec<String> = limits.into_iter().flatten().collect();
        self.field("limits", limits.join(", "));
        self.field("log driver", json_str(&host["LogConfig"]["Type"]));
    }

    /// Adds the health check configuration and its latest results.
    fn health_checks(&mut self) {
        let test = join_strings(&self.document["Config"]["Healthcheck"]["Test"]);
        let health = &self.document["State"]["Health"];
        if !health.is_object() {
            return;
        }
        self.heading("Health check");
        self.field("test", self.mask_command(&test));
        let interval = &self.document["Config"]["Healthcheck"]["Interval"];
        if interval.as_u64().is_some_and(|n| n > 0) {
            self.field("interval", json_duration(interval));
        }
        let failing = health["FailingStreak"].as_u64().unwrap_or(0);
        if failing > 0 {
            let times = pluralize(failing, "time", "times");
            self.styled_field("failed", format!("{times} in a row"), Slot::Warn);
        }
        let log: Vec<&Value> = health["Log"].as_array().into_iter().flatten().collect();
        for check in log.iter().rev().take(MAX_HEALTH_RESULTS) {
            let code = check["ExitCode"].as_i64().unwrap_or(0);
            let at = Timestamp::parse(json_str(&check["End"]));
            let output = skep_base::text::truncate_middle(json_str(&check["Output"]), 2_000);
            let output = output.split_whitespace().collect::<Vec<_>>().join(" ");
            let slot = if code == 0 { Slot::Dim } else { Slot::Warn };
            let at =
                at.map_or_else(String::new, |at| at.format_time_or_date(self.cluster.model.now));
            self.styled_field(&at, format!("exit {code}  {output}"), slot);
        }
    }

    /// Adds the container's networks and IP addresses.
    fn container_networks(&mut self) {
        let networks = &self.document["NetworkSettings"]["Networks"];
        let Some(networks) = networks.as_object().filter(|map| !map.is_empty()) else { return };
        self.heading("Networks");
        for (name, network) in networks {
            let addresses = ["IPAddress", "GlobalIPv6Address"].map(|key| json_str(&network[key]));
            let addresses: Vec<&str> =
                addresses.into_iter().filter(|address| !address.is_empty()).collect();
            let description =
                if addresses.is_empty() { "no address" } else { &*addresses.join(", ") };
            self.field(name, description);
        }
    }

    fn container_mounts(&mut self) {
        let mounts: Vec<&Value> =
            self.document["Mounts"].as_array().into_iter().flatten().collect();
        if mounts.is_empty() {
            return;
        }
        self.heading("Mounts");
        for mount in mounts {
            let name = json_str(&mount["Name"]);
            let source = if name.is_empty() { json_str(&mount["Source"]) } else { name };
            let read_only = if mount["RW"] == false { ", read-only" } else { "" };
            let kind = json_str(&mount["Type"]);
            let description = format!("{kind} {source}{read_only}");
            self.field(json_str(&mount["Destination"]), description);
        }
    }

    /// Adds the environment variables and labels, masking sensitive values.
    fn env_and_labels(&mut self) {
        let config = &self.document["Config"];
        let env: Vec<&str> =
            config["Env"].as_array().into_iter().flatten().filter_map(Value::as_str).collect();
        if !env.is_empty() {
            self.heading("Environment");
        }
        for line in env {
            let (key, value) = line.split_once('=').unwrap_or((line, ""));
            let pair = self.format_pair(key, value);
            self.field("", pair);
        }
        let Some(labels) = config["Labels"].as_object().filter(|map| !map.is_empty()) else {
            return;
        };
        self.heading("Labels");
        for (key, value) in labels {
            let pair = self.format_pair(key, json_str(value));
            self.field("", pair);
        }
    }

    /// Adds Docker commands for investigating the container further.
    fn container_commands(&mut self, node: &NodeId, id: &ContainerId, is_alive: bool) {
        let short_id = shell_quote(id.short());
        let host = text::clean(self.cluster.model.store().hostname(node)).into_owned();
        self.heading("Useful commands");
        self.field(&format!("on {host}"), format!("docker inspect {short_id}"));
        self.field("", format!("docker logs --tail 100 {short_id}"));
        if is_alive {
            self.field("", format!("docker exec -it {short_id} sh"));
            self.field("", format!("docker stats --no-stream {short_id}"));
        }
    }
}
