//! Parses and runs palette commands.

use crate::{
    action::plan::{Change, NodeChange, ScaleTo},
    cluster::{Availability, ConfigId, NodeId, Role, ServiceId, Store, Subject},
    ui::{
        app::{settings::Request, workspace::Workspace},
        input::{
            actions::{self, Act},
            synonyms,
        },
        popup::{Asking, Operate},
        screen::{
            kinds::{TogetherView, View},
            logs::LogSource,
            tasks::TaskScope,
        },
    },
};

/// The error shown when `reach` is not given two services.
const REACH: &str = "Usage: reach FROM TO";

impl Workspace<'_> {
    /// Runs a palette command.
    pub(in crate::ui) fn run(&mut self, command: &str) -> Result<(), String> {
        let command = synonyms::expand(command.trim());
        let (verb, name) = match command.split_once(' ') {
            Some((verb, name)) => (verb, Some(name.trim())),
            None => (command.as_str(), None),
        };
        if verb == "theme" {
            let theme = self.cluster.settings.appearance.themes.get(name)?;
            self.cluster.say(format!(
                "To keep this theme, set theme = \"{}\" in the config file.",
                theme.name()
            ));
            self.cluster.requests.push(Request::Theme(theme));
            self.popups.pop();
            return Ok(());
        }
        if verb == "cluster" {
            let name = name.unwrap_or("");
            if !self.cluster.others.names.iter().any(|n| n == name) {
                return Err(format!(
                    "No such cluster: {name}. Open clusters: {}",
                    self.cluster.others.names.join(", ")
                ));
            }
            self.cluster.requests.push(Request::Named(name.to_owned()));
            self.popups.pop();
            return Ok(());
        }
        if matches!(verb, "q" | "q!" | "exit") {
            self.popups.pop();
            self.act(Act::Quit);
            return Ok(());
        }
        if verb == "stack"
            && let Some(done) = name.and_then(|rest| self.stack_command(rest))
        {
            return done;
        }
        if let Some(done) = self.log_command(verb, name) {
            done?;
            self.popups.pop();
            return Ok(());
        }
        let Some(name) = name else {
            let verb = actions::today(verb);
            let action = actions::ACTIONS.iter().find(|a| a.id == verb && a.has_name());
            let act = match (action, View::named(verb)) {
                (Some(action), _) => action.act,
                (None, Some(view)) => Act::Go(view),
                (None, None) if verb == "reach" => return Err(REACH.into()),
                (None, None) if verb == "ctx" => Act::Contexts,
                (None, None) => {
                    let unknown = || match verb.parse::<u16>() {
                        Ok(port) => format!("no service publishes port {port}"),
                        Err(_) => format!("Unknown command: {verb}"),
                    };
                    TogetherView::named(verb).ok_or_else(unknown)?.act()
                }
            };
            self.popups.pop();
            self.act(act);
            return Ok(());
        };
        if let Some(done) = self.node_command(verb, name) {
            done?;
            return Ok(());
        }
        let of_kind = View::named(verb).filter(|v| !matches!(v, View::Tasks | View::Logs));
        if let Some(view) = of_kind {
            self.popups.pop();
            self.act(Act::Go(view));
            self.set_filter(name);
            return Ok(());
        }
        if verb == "scale"
            && let Some(done) = self.scale_command(name)
        {
            return done;
        }
        let named = |name: &str| {
            let service = self.cluster.model.store.service_named(name).map(|s| s.id.clone());
            service.ok_or_else(|| format!("No such service: {name}"))
        };
        if verb == "compare" {
            let configs: Result<Vec<ConfigId>, String> = name
                .split_whitespace()
                .map(|name| {
                    let named = config_named(&self.cluster.model.store, name);
                    named.ok_or_else(|| format!("No such config: {name}"))
                })
                .collect();
            let configs = configs?;
            self.popups.pop();
            self.compare_configs(&configs);
            return Ok(());
        }
        if verb == "reach" {
            let (from, to) = name.split_once(' ').ok_or(REACH)?;
            let (from, to) = (named(from.trim())?, named(to.trim())?);
            self.popups.pop();
            self.open_reach(from, to);
            return Ok(());
        }
        let act = match verb {
            "tasks" => Act::Enter,
            "logs" => Act::OpenLogs,
            "describe" => Act::Describe,
            "scale" => Act::Scale,
            "update" => Act::Update,
            "rollback" => Act::Rollback,
            "force" => Act::Force,
            "remove" => Act::Remove,
            "edit" => Act::Edit,
            "yaml" => Act::Yaml,
            "shell" => Act::Shell,
            other => return Err(format!("Unknown command: {other}")),
        };
        let id = named(name)?;
        self.popups.pop();
        self.act_on(act, id);
        Ok(())
    }

    /// Handles `scale web 5`, or `scale 5` for the selection. Returns `None` if no count is given.
    fn scale_command(&mut self, typed: &str) -> Option<Result<(), String>> {
        let (name, number) = match typed.rsplit_once(' ') {
            Some((name, number)) => (Some(name.trim()), number),
            None => (None, typed),
        };
        let to = ScaleTo::parse(number).ok()?;
        if self.cluster.is_read_only() {
            return Some(Err("read-only: changes are disabled".into()));
        }
        let targets = match name {
            None => self.targets(),
            Some(name) => match self.cluster.model.store.service_named(name) {
                Some(service) => vec![service.id.clone()],
                None => return Some(Err(format!("No such service: {name}"))),
            },
        };
        self.popups.pop();
        self.plan_change(targets, Change::Scale(to));
        Some(Ok(()))
    }

    /// Runs a command that takes a node name. Returns `None` if `verb` is not a node command.
    fn node_command(&mut self, verb: &str, name: &str) -> Option<Result<(), String>> {
        let change = match verb {
            "drain" => Some(NodeChange::Availability(Availability::Drain)),
            "activate" => Some(NodeChange::Availability(Availability::Active)),
            "pause-node" => Some(NodeChange::Availability(Availability::Pause)),
            "promote" => Some(NodeChange::Role(Role::Manager)),
            "demote" => Some(NodeChange::Role(Role::Worker)),
            "labels" | "blast" | "node" | "containers" => None,
            _ => return None,
        };
        let id = match node_named(&self.cluster.model.store, name) {
            Ok(id) => id,
            Err(why) => return Some(Err(why)),
        };
        if (change.is_some() || verb == "labels") && self.cluster.is_read_only() {
            return Some(Err("read-only: changes are disabled".into()));
        }
        self.popups.pop();
        match (change, verb) {
            (Some(change), _) => {
                let label = self.cluster.model.store.node_label(&id);
                self.read_and_plan(vec![id.into()], &label, Change::Node(change));
            }
            (None, "labels") => self.ask_labels_of(&id),
            (None, "blast") => self.open_blast(id),
            (None, "containers") => self.open_containers_of(id, None),
            (None, _) => self.describe_subject(Subject::Node(id)),
        }
        Some(Ok(()))
    }

    /// Performs an action on the given service, regardless of the selection.
    pub(in crate::ui) fn act_on(&mut self, act: Act, id: ServiceId) {
        if actions::action(act).writes && self.cluster.is_read_only() {
            return self.cluster.say("read-only: changes are disabled");
        }
        match act {
            Act::Enter => self.open_tasks(TaskScope::Service(id)),
            Act::OpenLogs => {
                let name = self.cluster.service_name(&id);
                self.follow_log(LogSource::Services(vec![id]), name);
                self.go(View::Logs);
            }
            Act::Describe => self.describe_subject(Subject::Service(id)),
            Act::Yaml => self.yaml_of(&Subject::Service(id)),
            Act::Scale => self.ask_for(Asking::Scale, vec![id]),
            Act::Update => self.ask_for(Asking::Image, vec![id]),
            Act::Rollback => self.roll_back_one(id),
            Act::Force => self.plan_change(vec![id], Change::Force),
            Act::Remove => self.plan_change(vec![id], Change::Remove),
            Act::Edit => self.edit(id),
            Act::Shell => self.ask_shell_for(Some(Subject::Service(id))),
            _ => {}
        }
    }
}

/// Looks up a config by name.
fn config_named(store: &Store, name: &str) -> Option<ConfigId> {
    store.configs().find(|config| &*config.name == name).map(|config| config.id.clone())
}

/// Looks up a node by ID or by unambiguous hostname.
fn node_named(store: &Store, name: &str) -> Result<NodeId, String> {
    if let Some(node) = store.nodes().find(|n| n.id.as_str() == name) {
        return Ok(node.id.clone());
    }
    let mut found: Vec<NodeId> =
        store.nodes().filter(|n| &*n.hostname == name).map(|n| n.id.clone()).collect();
    found.sort();
    match found.as_slice() {
        [one] => Ok(one.clone()),
        [] => Err(format!("No such node: {name}")),
        some => {
            let ids: Vec<&str> = some.iter().map(NodeId::as_str).collect();
            Err(format!(
                "{} nodes are named {name}. Use an ID instead: {}",
                some.len(),
                ids.join(" or ")
            ))
        }
    }
}
