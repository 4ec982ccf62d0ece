//! Describes networks, secrets, configs, volumes and stacks, and the services that use them.

use std::sync::Arc;

use base64::Engine as _;

use crate::{
    cluster::{
        Config, EndpointMode, Network, Part, Secret, Service, ServiceId, Stack, Subject, Timestamp,
        Volume, eligible, family,
    },
    config::Slot,
    text::{bytes, count},
    ui::{
        chrome::unknown,
        popup::describe::{Sheet, text_of},
        screen::{
            networks::{addresses, flags},
            services,
            volumes::place,
        },
        widget::text,
    },
};

/// Maximum number of task addresses to list per service.
const TASKS: usize = 12;
/// Maximum number of lines of config content to show.
const LINES: usize = 500;

impl Sheet<'_> {
    /// Explains why an object is missing: it is unavailable, still loading, or deleted.
    pub(in crate::ui) fn gone(&mut self, part: Part, kind: &str) {
        let why = unknown(self.cluster, part);
        let reading = !self.cluster.model.store.lists(part);
        let said = match why {
            Some(why) => why,
            None if reading => format!("loading {kind}…"),
            None => format!("This {kind} no longer exists."),
        };
        self.say(&said);
    }

    pub(in crate::ui) fn network(&mut self, network: &Network) {
        let store = &self.cluster.model.store;
        let subject = Subject::Network(network.id.clone());
        self.field("name", &network.name);
        self.field("id", network.id.as_str());
        self.field("stack", network.stack().map_or("", |s| s));
        self.field("driver", &network.driver);
        self.field("scope", &network.scope);
        self.field("properties", flags(network));
        let of = store.address_use(network);
        let parts = format!(
            "at least {} in use: {} by tasks, {} by services, {} by nodes (standalone containers are not counted)",
            addresses(&of),
            of.tasks,
            of.vips,
            of.nodes
        );
        self.field("addresses", parts);
        self.problems(&subject);
        self.field("created", self.when(network.created));
        if !network.subnets.is_empty() {
            self.head("Subnets");
        }
        for subnet in &network.subnets {
            let mut said = subnet.subnet.to_string();
            if !subnet.gateway.is_empty() {
                said += &format!(", gateway {}", subnet.gateway);
            }
            if !subnet.range.is_empty() {
                said += &format!(", IP range {}", subnet.range);
            }
            self.field("", said);
        }
        self.pairs("Options", &network.options);
        self.labels(&network.labels);
        let services = store.relations().on_network(&network.id).to_vec();
        self.head(if network.ingress { "Services that publish ports" } else { "Services" });
        match (services.is_empty(), network.attachable) {
            (false, _) => {}
            (true, false) => self.say("none (unused)"),
            (true, true) => {
                self.say(
                    "None. Standalone containers may be attached, but managers do not report them.",
                );
            }
        }
        for service in services.iter().filter_map(|id| store.service(id)) {
            self.on_network(network, service);
        }
    }

    /// Adds a service's virtual IP, DNS names and task addresses on `network`.
    fn on_network(&mut self, network: &Network, service: &Service) {
        let store = &self.cluster.model.store;
        let vips = service.vips.iter().filter(|(of, _)| *of == network.id);
        let vips: Vec<&str> = vips.map(|(_, address)| &**address).collect();
        let aliases = service.aliases.iter().filter(|(of, _)| *of == network.id);
        let mut names = vec![service.name.to_string(), format!("tasks.{}", service.name)];
        names.extend(aliases.map(|(_, alias)| alias.to_string()));
        let own = match (vips.is_empty(), &service.endpoint_mode) {
            (false, _) => format!("virtual IP {}", vips.join(", ")),
            (true, EndpointMode::RoundRobin) => "no virtual IP (DNS round robin)".into(),
            (true, _) => "no address yet".into(),
        };
        let slot = services::health(service, &self.cluster.model).look().1;
        self.styled(&service.name, own, if slot == Slot::Dim { Slot::Text } else { slot });
        if !network.ingress {
            self.styled("", format!("DNS {}", names.join(", ")), Slot::Dim);
        }
        let tasks = store.tasks_of(&service.id).filter(|task| task.is_live());
        let mut placed: Vec<(String, String)> = tasks
            .flat_map(|task| {
                let here = task.attachments.iter().filter(|a| a.network == network.id);
                let node = task.node.as_ref().map_or("", |id| store.hostname(id));
                here.map(|a| (store.task_name(task), format!("{} on {node}", a.address)))
                    .collect::<Vec<_>>()
            })
            .collect();
        placed.sort_by(|a, b| crate::ui::table::order::natural(&a.0, &b.0));
        let more = placed.len().saturating_sub(TASKS);
        for (name, at) in placed.into_iter().take(TASKS) {
            self.styled("", format!("{name}  {at}"), Slot::Dim);
        }
        if more > 0 {
            self.styled("", format!("and {more} more tasks"), Slot::Dim);
        }
    }

    pub(in crate::ui) fn secret(&mut self, secret: &Secret) {
        let store = &self.cluster.model.store;
        let subject = Subject::Secret(secret.id.clone());
        self.field("name", &secret.name);
        self.field("id", secret.id.as_str());
        self.field("stack", secret.stack().map_or("", |s| s));
        self.field("stored in", secret.driver.as_deref().unwrap_or("Swarm"));
        self.styled("content", "unavailable (Docker never returns secret data)", Slot::Dim);
        self.problems(&subject);
        self.times(secret.created, secret.updated);
        let others = store.secrets().filter(|s| s.id != secret.id);
        self.relatives(&secret.name, others.map(|s| &s.name));
        self.labels(&secret.labels);
        let users = store.relations().with_secret(&secret.id).to_vec();
        self.users("Used by", &users);
    }

    pub(in crate::ui) fn config(&mut self, config: &Config) {
        let store = &self.cluster.model.store;
        let subject = Subject::Config(config.id.clone());
        self.field("name", &config.name);
        self.field("id", config.id.as_str());
        self.field("stack", config.stack().map_or("", |s| s));
        self.field("size", bytes(config.size));
        self.problems(&subject);
        self.times(config.created, config.updated);
        let others = store.configs().filter(|c| c.id != config.id);
        self.relatives(&config.name, others.map(|c| &c.name));
        self.labels(&config.labels);
        let users = store.relations().with_config(&config.id).to_vec();
        self.users("Used by", &users);
        self.content();
    }

    /// Adds a config's content. It is hidden until revealed because it may contain passwords.
    fn content(&mut self) {
        if self.document.is_null() {
            return;
        }
        self.head("Content");
        if !self.reveal {
            return self.say("Hidden because it may contain passwords.");
        }
        let data = text_of(&self.document["Spec"]["Data"]);
        let Ok(data) = base64::engine::general_purpose::STANDARD.decode(data) else {
            return self.say("Cannot decode the content.");
        };
        let Ok(content) = String::from_utf8(data) else {
            return self.say("Binary content is not shown.");
        };
        let lines = content.lines().count();
        for line in content.lines().take(LINES) {
            let line = text::clean(line).into_owned();
            let style = self.cluster.style(Slot::Text);
            self.lines.push(ratatui::text::Line::styled(format!("  {line}"), style));
        }
        if lines > LINES {
            self.say(&format!("and {} more lines (press y to view all)", lines - LINES));
        }
    }

    pub(in crate::ui) fn volume(&mut self, volume: &Volume) {
        let store = &self.cluster.model.store;
        self.field("name", &volume.name);
        self.field("driver", &volume.driver);
        self.field("data", place(volume));
        self.problems(&Subject::Volume(volume.name.clone()));
        let nodes = store.nodes_with(volume);
        self.head("Nodes with data");
        if nodes.is_empty() {
            self.say("None known. No task that mounts this volume has created a container yet.");
        }
        for node in nodes {
            let tasks = volume.services.iter().flat_map(|id| store.tasks_of(id));
            let here = tasks.filter(|t| t.node.as_ref() == Some(node) && store.is_running(t));
            let here: Vec<&crate::cluster::Task> = here.collect();
            // Tasks of a global service are never rescheduled onto another node.
            let elsewhere = |service: &Service| {
                let mut others = store.nodes().filter(|other| other.id != *node);
                !service.mode.is_global() && others.any(|other| eligible(service, other))
            };
            let moves = here.iter().any(|t| store.service(&t.service).is_some_and(elsewhere));
            let up = store.node(node).is_some_and(crate::cluster::Node::is_up);
            let mut said = match here.len() {
                0 => "No running tasks.".to_owned(),
                n => format!("{} running.", count(n, "task", "tasks")),
            };
            if !up {
                said += " The node is not ready.";
            }
            if volume.is_local() {
                said += match (here.is_empty(), moves) {
                    (true, _) => " The data remains on the node unless it was removed.",
                    (false, true) => {
                        " Draining leaves the data behind, and replacement tasks start with an empty volume."
                    }
                    (false, false) => {
                        " Draining stops the service here and leaves the data behind."
                    }
                };
            }
            self.field(store.hostname(node), said);
        }
        self.say("Managers do not list volumes, so this is inferred from mounts and task history.");
        let users = volume.services.clone();
        self.users("Mounted by", &users);
    }

    pub(in crate::ui) fn stack(&mut self, stack: &Stack) {
        let store = &self.cluster.model.store;
        let progress = store.progress(stack);
        self.field("name", if stack.name.is_empty() { "(no stack)" } else { &stack.name });
        let services = format!("{} of {} converged", progress.converged, progress.services);
        let short = progress.converged < progress.services;
        self.styled("services", services, if short { Slot::Busy } else { Slot::Ok });
        let done =
            if progress.done > 0 { format!(", {} done", progress.done) } else { String::new() };
        let tasks = format!("{} of {} running{done}", progress.running, progress.desired);
        self.field("tasks", tasks);
        for id in &stack.services {
            self.problems(&Subject::Service(id.clone()));
        }
        match self.last_change(stack) {
            Some((at, said)) => self.field("last change", format!("{}: {said}", self.when(at))),
            None => self.last_update(stack),
        }
        self.drift(stack);
        self.users("Services", &stack.services);
        self.head("Images");
        for image in &stack.images {
            let names: Vec<String> =
                image.services.iter().map(|id| self.cluster.service_name(id)).collect();
            let version = text::clean(&image.version).into_owned();
            self.field(&version, format!("{}  {}", image.repository, names.join(", ")));
        }
        let names = |all: Vec<Subject>| {
            let names: Vec<String> = all.iter().map(|one| store.name_of(one)).collect();
            names.join(", ")
        };
        let networks = names(stack.networks.iter().cloned().map(Subject::Network).collect());
        let secrets = names(stack.secrets.iter().cloned().map(Subject::Secret).collect());
        let configs = names(stack.configs.iter().cloned().map(Subject::Config).collect());
        let volumes = names(stack.volumes.iter().cloned().map(Subject::Volume).collect());
        self.head("Uses");
        self.field("networks", networks);
        self.field("secrets", secrets);
        self.field("configs", configs);
        self.field("volumes", volumes);
    }

    /// Adds the changes made since the stack's last deploy and who made them.
    fn drift(&mut self, stack: &Stack) {
        let Some(drift) = self.cluster.model.store.drift(&stack.name).cloned() else { return };
        self.head("Drift since last deploy");
        if let Some(deploy) = &drift.deploy {
            let by = deploy.who.as_deref().unwrap_or("an unknown user");
            self.field("deployed", format!("{} by {by}", self.when(Some(deploy.at))));
        }
        if let Some(one) = &drift.unfinished {
            let who = one.deploy.who.as_deref().unwrap_or("an unknown user");
            let at = self.when(Some(one.deploy.at));
            self.field("last deploy", format!("{at} by {who}, {}", one.brief()));
        }
        for service in &drift.services {
            let by = match service.by.as_slice() {
                [] => "by an unknown user".to_owned(),
                by => by.join(", "),
            };
            let said = format!("{}; {by}, {}", service.words.join("; "), self.when(service.since));
            self.field(&service.name, said);
        }
    }

    /// Adds the most recently updated service. Used when skep has not observed any change itself.
    fn last_update(&mut self, stack: &Stack) {
        let services = stack.services.iter().filter_map(|id| self.cluster.model.store.service(id));
        let Some(last) = services.max_by_key(|service| service.updated) else { return };
        let said = format!(
            "{}: {} (Docker does not record what changed or who changed it)",
            self.when(last.updated),
            last.name
        );
        self.field("last change", said);
    }

    /// Returns the time and description of the latest spec change that skep has observed.
    fn last_change(&self, stack: &Stack) -> Option<(Timestamp, String)> {
        let store = &self.cluster.model.store;
        let changes = store.journal().iter().rev();
        let mut mine = changes.filter(|e| {
            e.meaning == crate::cluster::Meaning::Change
                && e.subject.service().is_some_and(|id| stack.services.contains(id))
        });
        mine.next().map(|e| (e.at, format!("{} {}", e.name, e.said())))
    }

    fn times(&mut self, created: Option<Timestamp>, updated: Option<Timestamp>) {
        self.field("created", self.when(created));
        if updated > created {
            self.field("labels changed", self.when(updated));
        }
    }

    /// Adds the other versions of a secret or config. Rotation gives each version a new name.
    fn relatives<'n>(&mut self, name: &str, others: impl Iterator<Item = &'n Arc<str>>) {
        let mut names: Vec<&str> =
            others.map(|other| &**other).filter(|other| family(other) == family(name)).collect();
        names.sort_by(|a, b| crate::ui::table::order::natural(a, b));
        self.field("other versions", names.join(", "));
    }

    fn labels(&mut self, labels: &[(Arc<str>, Arc<str>)]) {
        self.pairs("Labels", labels);
    }

    fn pairs(&mut self, head: &str, pairs: &[(Arc<str>, Arc<str>)]) {
        if !pairs.is_empty() {
            self.head(head);
        }
        for (key, value) in pairs {
            let pair = self.pair(key, value);
            self.field("", pair);
        }
    }

    /// Adds a section that lists the given services and their health.
    fn users(&mut self, head: &str, users: &[ServiceId]) {
        let store = &self.cluster.model.store;
        self.head(head);
        if !store.services_known() {
            self.say("This list may be incomplete because some services are unavailable.");
        } else if users.is_empty() {
            self.say("none (unused)");
        }
        for service in users.iter().filter_map(|id| store.service(id)) {
            let missing = store.missing(service);
            let slot = services::health(service, &self.cluster.model).look().1;
            let (part, whole) = services::well(&missing);
            let meaning = services::meaning(&missing, self.cluster.model.now);
            let meaning = meaning.map_or(String::new(), |said| format!(" {said}"));
            let said = format!("{part}/{whole}{meaning}  {}", service.image);
            self.styled(&service.name, said, if slot == Slot::Dim { Slot::Text } else { slot });
        }
    }
}
