//! Describes a task: its timeline, its placement, and Docker commands for inspecting it.

use serde_json::Value;
use skep_base::{
    sort::SharedSort,
    text::{format_age, shell_quote},
};
use skep_cluster::{Subject, Task, TaskId, Timestamp};
use skep_config::Slot;

use crate::screen::{
    describe::{PageBuilder, json_str},
    tasks,
};

impl PageBuilder<'_> {
    pub(crate) fn task(&mut self, id: &TaskId, t: &Task) {
        let store = self.cluster.model.store();
        self.field("name", store.task_name(t));
        self.field("id", id.as_str());
        self.field("service", store.service(&t.service).map_or("", |s| &*s.name));
        let node = t.node.as_ref().map_or("not scheduled yet", |n| store.hostname(n));
        self.field("node", node);
        self.styled_field("state", t.state.as_str(), tasks::slot(t, store));
        self.field("desired", t.desired.as_str());
        self.field("since", self.format_time(t.since));
        self.field("created", self.format_time(t.created));
        self.field("image", &t.spec.image);
        self.field("message", &t.message);
        self.styled_field("error", &t.err, Slot::Critical);
        self.field("exit code", t.exit_code.map_or(String::new(), |c| c.to_string()));
        self.problems(&Subject::Service(t.service.clone()));
        self.timeline(id, t);
        self.task_networks();
        self.slot_history(id, t);
        self.task_commands(id, t, node);
    }

    /// Adds the task's state changes, as far as skep has observed or stored them.
    fn timeline(&mut self, id: &TaskId, t: &Task) {
        let store = self.cluster.model.store();
        self.heading("Timeline");
        let mut steps: Vec<(Timestamp, String)> = store
            .journal()
            .iter()
            .filter(|e| matches!(&e.subject, Subject::Task(task_id, _) if task_id == id))
            .map(|e| (e.at, e.description().into_owned()))
            .collect();
        steps.extend(t.created.map(|at| (at, "created".to_owned())));
        let unrecorded = t.since.filter(|since| !steps.iter().any(|(at, _)| at == since));
        steps.extend(unrecorded.map(|at| (at, format!("→ {}", t.state))));
        steps.shared_sort_by_key(|(at, _)| *at);
        let mut previous: Option<Timestamp> = None;
        for (at, description) in steps {
            let elapsed =
                previous.map_or(String::new(), |b| format!("  +{}", format_age(b.age(at))));
            self.field(
                &at.format_time_or_date(self.cluster.model.now),
                format!("{description}{elapsed}"),
            );
            previous = Some(at);
        }
        if let Some(since) = t.since.filter(|_| !t.state.is_terminal()) {
            self.note(&format!(
                "{:>16}  {} for {}",
                "",
                t.state,
                format_age(since.age(self.cluster.model.now))
            ));
        }
    }

    /// Adds the task's networks and IP addresses.
    fn task_networks(&mut self) {
        let attachments = self.document["NetworksAttachments"].as_array();
        let networks: Vec<(String, String)> = attachments
            .into_iter()
            .flatten()
            .map(|a| {
                let name = json_str(&a["Network"]["Spec"]["Name"]).to_owned();
                let addresses = a["Addresses"].as_array().into_iter().flatten();
                let addresses: Vec<&str> = addresses.filter_map(Value::as_str).collect();
                (name, addresses.join(", "))
            })
            .collect();
        if networks.is_empty() {
            return;
        }
        self.heading("Networks");
        for (name, addresses) in networks {
            self.field(&name, addresses);
        }
    }

    /// Adds the earlier and later tasks in the same slot.
    fn slot_history(&mut self, id: &TaskId, t: &Task) {
        let store = self.cluster.model.store();
        let is_job = store.service(&t.service).is_some_and(|s| s.mode.has_zero_based_slots());
        let is_same_slot = |other: &Task| match t.slot {
            0 if !is_job => other.slot == 0 && other.node == t.node,
            slot => other.slot == slot,
        };
        let mut others: Vec<&Task> =
            store.tasks_of(&t.service).filter(|o| o.id != *id && is_same_slot(o)).collect();
        if others.is_empty() {
            return;
        }
        others.shared_sort_by_key(|o| std::cmp::Reverse(o.since));
        self.heading("Other tasks in this slot");
        for task in others.iter().take(10) {
            self.task_line(task);
        }
    }

    /// Adds Docker commands for investigating the task further.
    fn task_commands(&mut self, id: &TaskId, t: &Task, node: &str) {
        let store = self.cluster.model.store();
        // Quote the name so that a malicious service name cannot inject shell commands.
        let service =
            shell_quote(store.service(&t.service).map_or(t.service.as_str(), |s| &*s.name));
        let id = shell_quote(id.as_str());
        self.heading("Useful commands");
        self.field("on a manager", format!("docker inspect --type task {id}"));
        self.field("", format!("docker service ps --no-trunc {service}"));
        self.field("", format!("docker service logs --raw {id}"));
        if let Some(container) = &t.container {
            let short_id: String = container.chars().take(12).collect();
            self.field("container", &**container);
            self.field(&format!("on {node}"), format!("docker inspect {short_id}"));
            self.field("", format!("docker logs --tail 100 {short_id}"));
            if !t.state.is_terminal() {
                self.field("", format!("docker exec -it {short_id} sh"));
                self.field("", format!("docker stats --no-stream {short_id}"));
                self.field("", format!("docker top {short_id}"));
            }
        }
    }
}
