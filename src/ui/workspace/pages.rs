//! Opens the read-only pages, such as describe, YAML and compare.

use std::sync::Arc;

use skep_action::plan::{ServiceHistory, assess_node_loss};
use skep_base::text::clean;
use skep_cluster::{ConfigId, NodeId, Subject};
use skep_session::{Command, RawKind, Reply, Session};
use skep_triage::{checks::reach::ReachQuery, evidence::Scope, explain::why};

use crate::{
    actions::{ActionKind, views::View},
    chrome::actions_panel::full_lines,
    popup::{
        Contexts, Help, Popup,
        copy::CopyMenu,
        pages::{
            export::ExportPage,
            page::{Page, PageKind},
        },
    },
    screen::{
        describe::{
            DocumentResult,
            compare::{self, Comparison},
        },
        problems::answer::{Question, Trace},
    },
    state::{cluster::Cluster, other_clusters::Request},
    workspace::Workspace,
};

/// Minimum interval between reloads of an open describe page.
const RELOAD_INTERVAL: std::time::Duration = std::time::Duration::from_secs(2);

/// Returns the ID of an object. Volumes and stacks have no ID.
pub(crate) fn id_of(subject: &Subject) -> Option<String> {
    Some(match subject {
        Subject::Service(id) => id.to_string(),
        Subject::Node(id) => id.to_string(),
        Subject::Task(id, _) => id.to_string(),
        Subject::Network(id) => id.to_string(),
        Subject::Secret(id) => id.to_string(),
        Subject::Config(id) => id.to_string(),
        Subject::Container(_, id) => id.to_string(),
        Subject::Volume(_) | Subject::Stack(_) | Subject::Other => return None,
    })
}

/// Reads the document of an object. Returns `None` if the object has none.
fn inspect(subject: &Subject, cluster: &mut Cluster) -> Option<Reply<DocumentResult>> {
    let kind = match subject {
        Subject::Service(_) => RawKind::Service,
        Subject::Node(_) => RawKind::Node,
        Subject::Task(..) => RawKind::Task,
        Subject::Network(_) => RawKind::Network,
        Subject::Secret(_) => RawKind::Secret,
        Subject::Config(_) => RawKind::Config,
        Subject::Container(node, id) => {
            return Some(cluster.call(Session::container_document, (node.clone(), id.clone())));
        }
        // Managers don't store these objects. They are derived from service specs.
        Subject::Volume(_) | Subject::Stack(_) | Subject::Other => return None,
    };
    Some(cluster.call(Session::raw_document, (kind, id_of(subject)?)))
}

/// Reads the stored specs of `subject` if it is a service.
fn read_history(
    subject: &Subject,
    cluster: &mut Cluster,
) -> Reply<Result<Box<ServiceHistory>, String>> {
    match subject {
        Subject::Service(id) => cluster.call(Session::versions, id.clone()),
        _ => Reply::default(),
    }
}

impl Workspace<'_> {
    pub(crate) fn describe(&mut self) {
        match self.view_state().single_target() {
            Ok(subject) => self.describe_subject(subject),
            Err(reason) => self.cluster.show_toast(reason),
        }
    }

    pub(crate) fn describe_subject(&mut self, subject: Subject) {
        let title = self.subject_title(&subject);
        let (document, reply) = match inspect(&subject, self.cluster) {
            Some(reply) => (None, reply),
            // There is nothing to fetch for this object.
            None => (Some(Ok(Box::default())), Reply::default()),
        };
        let history = read_history(&subject, self.cluster);
        let kind = PageKind::Describe { subject, document, reply, history };
        self.popups.push(Popup::Page(Page::new(title, kind)));
    }

    pub(crate) fn subject_title(&self, subject: &Subject) -> String {
        let store = self.cluster.model.store();
        match subject {
            Subject::Service(id) => format!("service {}", self.cluster.service_name(id)),
            Subject::Node(id) => format!("node {}", store.node_label(id)),
            Subject::Task(id, _) => {
                format!(
                    "task {}",
                    store.task(id).map_or_else(|| id.short().into(), |t| store.task_name(t))
                )
            }
            Subject::Container(node, _) => {
                let name = self.cluster.model.name_of(subject);
                format!("container {name} on {}", store.node_label(node))
            }
            other => format!("{} {}", other.kind(), store.name_of(other)).trim().to_owned(),
        }
    }

    pub(crate) fn open_yaml(&mut self) {
        match self.view_state().single_target() {
            Ok(subject) => self.open_yaml_for(&subject),
            Err(reason) => self.cluster.show_toast(reason),
        }
    }

    pub(crate) fn open_yaml_for(&mut self, subject: &Subject) {
        if let Subject::Stack(name) = subject {
            return self.open_export(std::slice::from_ref(name));
        }
        let Some(reply) = inspect(subject, self.cluster) else {
            let key = self.cluster.key_hint(ActionKind::Describe);
            let message = format!("a {} has no YAML; press {key} to describe it", subject.kind());
            return self.cluster.show_toast(message);
        };
        let title = format!("{} · YAML", self.subject_title(subject));
        let page = PageKind::Yaml { subject: subject.clone(), value: None, reply };
        self.popups.push(Popup::Page(Page::new(title, page)));
    }

    /// Reloads the open describe page if its object has changed.
    pub(crate) fn refresh_page(&mut self) {
        let Some(Popup::Page(page)) = self.popups.last_mut() else { return };
        let PageKind::Describe { subject, document: Some(Ok(document)), reply, history } =
            &mut page.kind
        else {
            return;
        };

        let store = self.cluster.model.store();
        let version = match subject {
            Subject::Service(id) => store.service(id).map(|s| s.version),
            Subject::Node(id) => store.node(id).map(|n| n.version),
            Subject::Task(id, _) => store.task(id).map(|t| t.version),
            Subject::Secret(id) => store.secret(id.as_str()).map(|s| s.version),
            Subject::Config(id) => store.config(id.as_str()).map(|c| c.version),
            // Networks are immutable, and the remaining kinds have no version.
            _ => None,
        };
        let is_changed = match subject {
            // Containers have no version, so they are polled.
            Subject::Container(..) => !self.cluster.model.is_paused(),
            _ => version > document["Version"]["Index"].as_u64(),
        };

        let now = self.cluster.now();
        let last_reload = &mut self.cluster.popup_memory.page_loaded_at;
        if !is_changed || last_reload.is_some_and(|at| at.age(now) < RELOAD_INTERVAL) {
            return;
        }
        *last_reload = Some(now);

        *reply = inspect(subject, self.cluster).unwrap_or_default();
        *history = read_history(subject, self.cluster);
    }

    pub(crate) fn copy(&mut self) {
        let store = self.cluster.model.store();
        let (id, name) = match self.view_state().single_target() {
            Ok(Subject::Service(id)) => (id.to_string(), self.cluster.service_name(&id)),
            Ok(Subject::Node(id)) => (id.to_string(), store.hostname(&id).to_owned()),
            Ok(Subject::Task(id, _)) => {
                let name = store.task(&id).map_or_else(String::new, |t| store.task_name(t));
                (id.to_string(), name)
            }
            Ok(Subject::Other) => return self.cluster.show_toast("Nothing is selected."),
            Ok(other) => {
                let id = id_of(&other);
                let name = self.cluster.model.name_of(&other);
                (id.unwrap_or_else(|| name.clone()), name)
            }
            Err(reason) => return self.cluster.show_toast(reason),
        };
        // Strip control characters so that the pasted text matches what is displayed.
        let [id, name] = [id, name].map(|text| clean(&text).into_owned());
        self.popups.push(Popup::Copy(CopyMenu { id, name }));
    }

    /// Opens the blast radius page for the node under the cursor.
    pub(crate) fn open_selected_blast_radius(&mut self) {
        let node = match self.view_state().single_target() {
            Ok(Subject::Node(id)) => Some(id),
            Ok(Subject::Task(id, _)) => {
                self.cluster.model.store().task(&id).and_then(|t| t.node.clone())
            }
            Err(reason) => return self.cluster.show_toast(reason),
            Ok(_) => None,
        };
        match node {
            Some(id) => self.open_blast_radius(id),
            None => {
                let key = self.cluster.key_hint(ActionKind::GoTo(View::Nodes));
                self.cluster.show_toast(format!("No node is selected. Press {key} to list nodes."));
            }
        }
    }

    /// Compares the marked configs, or the config under the cursor with its previous version.
    pub(crate) fn compare(&mut self) {
        match &self.view_state().action_targets()[..] {
            [Subject::Stack(old), Subject::Stack(new)] => {
                return self.open_export(&[old.clone(), new.clone()]);
            }
            [Subject::Stack(_), ..] => {
                return self.cluster.show_toast("Mark two stacks to compare them.");
            }
            _ => {}
        }
        let configs: Vec<ConfigId> = self
            .view_state()
            .action_targets()
            .into_iter()
            .filter_map(|subject| match subject {
                Subject::Config(id) => Some(id),
                _ => None,
            })
            .collect();
        self.compare_configs(&configs);
    }

    /// Opens a diff of two configs. A single config is compared with its previous version.
    pub(crate) fn compare_configs(&mut self, configs: &[ConfigId]) {
        let store = self.cluster.model.store();
        let pair = match configs {
            [old, new] => Ok(compare::sort_by_age(store, [old.clone(), new.clone()])),
            [id] => store
                .config(id.as_str())
                .ok_or_else(|| "this config no longer exists".to_owned())
                .and_then(|config| match compare::predecessor(store, config) {
                    Some(previous) => Ok([previous.id.clone(), config.id.clone()]),
                    None => Err(format!(
                        "Config {} has no earlier version. Mark two configs or use :compare A B.",
                        config.name
                    )),
                }),
            [] => Err("Only configs and stacks can be compared. Use :configs or :stacks.".into()),
            _ => Err(format!("{} configs are marked. Mark two to compare.", configs.len())),
        };
        let pair = match pair {
            Ok(pair) => pair,
            Err(reason) => return self.cluster.show_toast(reason),
        };

        let title =
            pair.each_ref().map(|id| store.name_of(&Subject::Config(id.clone()))).join(" → ");
        let sides = pair.map(|id| {
            let document =
                self.cluster.call(Session::raw_document, (RawKind::Config, id.to_string()));
            (id, document)
        });
        let kind = PageKind::Compare(Box::new(Comparison::new(sides)));
        self.popups.push(Popup::Page(Page::new(title, kind)));
    }

    /// Starts an investigation, and opens Problems with only those that involve `target`.
    pub(crate) fn open_why(&mut self, target: why::Target, at: Option<skep_cluster::Timestamp>) {
        let store = self.cluster.model.live();
        self.cluster.investigate(
            target.scope(store, Scope::default().since).around(at, self.cluster.manager_now()),
        );
        let request = target.request().map(|query| Trace::start(query, self.cluster));
        self.go_to(View::Problems);
        self.set_filter("");
        self.screens.problems.question = Some(Question {
            target,
            at,
            asked_at: self.cluster.manager_now(),
            request: request.unwrap_or_default(),
        });
    }

    /// Starts a trace, and opens the page that shows its result.
    pub(crate) fn open_reach(&mut self, query: ReachQuery) {
        let title = query.to_string();
        let trace = Trace::start(query, self.cluster);
        self.popups.push(Popup::Page(Page::new(title, PageKind::Reach(trace))));
    }

    pub(crate) fn open_blast_radius(&mut self, id: NodeId) {
        let (_, mut query) = assess_node_loss(&id, self.cluster.model.live());
        query.nodes =
            self.cluster.accessible_nodes(Vec::from_iter(query.nodes)).into_iter().collect();
        let facts = self.cluster.call(Session::node_facts, query);
        self.cluster.on_each(facts, Cluster::record_node_facts);
        let title = format!("What if {} fails?", self.cluster.model.store().node_label(&id));
        self.popups.push(Popup::Page(Page::new(title, PageKind::BlastRadius(id))));
    }

    /// Opens the key help for `context`.
    pub(crate) fn open_help(&mut self, help: Help) {
        self.cluster.send_command(Command::Usage);
        self.cluster.requests.push(Request::HelpUsed);
        self.popups.push(Popup::Help(help));
    }

    /// Opens the stats page, which shows skep's resource usage.
    pub(crate) fn open_stats(&mut self) {
        self.cluster.send_command(Command::Usage);
        self.popups.push(Popup::Page(Page::new("Resource usage".into(), PageKind::Stats)));
    }

    /// Opens the page that compares the versions of all nodes.
    pub(crate) fn open_versions(&mut self) {
        self.popups.push(Popup::Page(Page::new("Versions".into(), PageKind::Versions)));
    }

    /// Opens the list of available contexts and probes their endpoints.
    pub(crate) fn open_contexts(&mut self) {
        self.cluster.requests.push(Request::Probe);
        self.popups.push(Popup::Contexts(Contexts::default()));
    }

    /// Opens a page with the full details of all actions.
    pub(crate) fn open_actions(&mut self) {
        if self.cluster.operations.is_empty() {
            return self.cluster.show_toast("No actions are in progress.");
        }
        self.popups.push(Popup::Page(Page::new("Actions".into(), PageKind::Live(full_lines))));
    }

    /// Opens the Compose file of one stack, or the difference between two stacks.
    pub(crate) fn open_export(&mut self, stacks: &[Arc<str>]) {
        let title = match stacks {
            _ if stacks.iter().any(|name| name.is_empty()) => {
                return self.cluster.show_toast("these services don't belong to a stack");
            }
            [name] => format!("stack {name} · Compose file"),
            _ => format!("stack {}", stacks.join(" → ")),
        };
        let page = ExportPage::read(stacks.iter().map(ToString::to_string).collect(), self.cluster);
        self.popups.push(Popup::Page(Page::new(title, PageKind::Export(Box::new(page)))));
    }
}
