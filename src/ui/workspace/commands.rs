//! Parses and runs palette commands.

use std::sync::Arc;

use skep_action::plan::{Change, ScaleTo};
use skep_cluster::{ConfigId, Service, ServiceOrStack, Since, Stack, Store, Subject, Timestamp};
use skep_session::JournalKind;
use skep_triage::{
    checks::reach::{QueryError, ReachQuery},
    explain::why,
};

use crate::{
    actions::{
        self, ActionKind, Requirement,
        synonyms::{self, applies_to_stack},
        views::{MultiClusterView, View},
    },
    state::other_clusters::Request,
    workspace::Workspace,
};

impl Workspace<'_> {
    /// Runs a palette command, and closes the palette unless the command fails.
    pub(crate) fn run_command(&mut self, command: &str) -> Result<(), String> {
        let command = self.cluster.settings.customization.aliases.expand(command.trim());
        let command = synonyms::expand(&command);
        let (verb, argument) = match command.split_once(' ') {
            Some((verb, argument)) => (verb, Some(argument.trim())),
            None => (command.as_str(), None),
        };

        if let Some(result) = self.special_command(verb, argument) {
            return result;
        }

        if let Some(result) = self.log_command(verb, argument) {
            result?;
            self.popups.pop();
            return Ok(());
        }

        match argument {
            Some(argument) => self.command_with_argument(verb, argument),
            None => {
                let act = action_named(verb)?;
                self.popups.pop();
                self.act(act);
                Ok(())
            }
        }
    }

    /// Runs a command that is not simply the name of an action. Returns `None` for any other.
    fn special_command(
        &mut self,
        verb: &str,
        argument: Option<&str>,
    ) -> Option<Result<(), String>> {
        let prunes_all_nodes = !matches!(self.screens.focus(), View::Nodes | View::Images)
            && !self.cluster.is_read_only();
        Some(match (verb, argument) {
            ("theme", name) => self.theme_command(name),
            ("plugin", Some(name)) => self.plugin_command(name),
            ("plugin", None) => Err("Usage: plugin NAME".into()),
            ("cluster", name) | ("ctx", name @ Some(_)) => self.switch_cluster(name.unwrap_or("")),
            ("stack", Some(rest)) => self.operator().stack_command(rest)?,
            ("drift", name) => self.drift_command(name),
            ("export", name) => self.export_command(name),
            ("q" | "q!" | "exit", _) => {
                self.popups.pop();
                self.act(ActionKind::Quit);
                Ok(())
            }
            // The key works only in Nodes and Images. Elsewhere, the command covers all nodes.
            ("prune", None) if prunes_all_nodes => {
                self.popups.pop();
                self.operator().prune(&[]);
                Ok(())
            }
            ("changes", filter) => {
                self.popups.pop();
                self.act(ActionKind::GoTo(View::Events));
                self.screens.events.show_changes();
                self.set_filter(filter.unwrap_or_default());
                Ok(())
            }
            _ => return None,
        })
    }

    fn command_with_argument(&mut self, verb: &str, argument: &str) -> Result<(), String> {
        if let Some(result) = self.operator().task_command(verb, argument) {
            return result;
        }
        if let Some(result) = self.node_command(verb, argument) {
            return result;
        }

        // The argument of a list is its filter. That of Tasks or Logs names a service.
        let list_view = View::from_name(verb).filter(|v| !matches!(v, View::Tasks | View::Logs));
        if let Some(view) = list_view {
            self.popups.pop();
            self.act(ActionKind::GoTo(view));
            self.set_filter(argument);
            return Ok(());
        }

        match verb {
            "compare" => self.compare_command(argument),
            "why" => self.why_command(argument),
            "reach" => self.reach_command(argument),
            "scale" => {
                self.scale_command(argument).unwrap_or_else(|| self.service_command(verb, argument))
            }
            _ => self.service_command(verb, argument),
        }
    }

    fn theme_command(&mut self, name: Option<&str>) -> Result<(), String> {
        let themes = &self.cluster.settings.appearance.themes;
        let theme = themes.get(name).map_err(|error| error.to_string())?;

        self.cluster.show_toast(format!(
            "To keep this theme, set theme = \"{}\" in the config file.",
            theme.name()
        ));
        self.cluster.requests.push(Request::Theme(theme));
        self.popups.pop();
        Ok(())
    }

    fn compare_command(&mut self, names: &str) -> Result<(), String> {
        let store = self.cluster.model.store();
        let find = |name| find_config(store, name).ok_or_else(|| format!("No such config: {name}"));
        let configs: Vec<ConfigId> =
            names.split_whitespace().map(find).collect::<Result<_, _>>()?;

        self.popups.pop();
        self.compare_configs(&configs);
        Ok(())
    }

    fn why_command(&mut self, arguments: &str) -> Result<(), String> {
        let (name, at) = split_moment(arguments, self.cluster.manager_now())?;
        let target = match name.trim() {
            "" => why::Target::Cluster,
            name => why::Target::find(self.cluster.model.live(), name)
                .map_err(|error| error.to_string())?,
        };

        self.popups.pop();
        self.open_why(target, at);
        Ok(())
    }

    fn reach_command(&mut self, arguments: &str) -> Result<(), String> {
        let query = ReachQuery::parse(&Vec::from_iter(arguments.split_whitespace()));
        let query = query.map_err(|error| error.to_string())?;

        self.popups.pop();
        self.open_reach(query);
        Ok(())
    }

    /// Runs a command that takes the name of a service or a stack.
    fn service_command(&mut self, verb: &str, name: &str) -> Result<(), String> {
        const REQUIREMENTS: &[Requirement] =
            &[Requirement::Service, Requirement::Task, Requirement::Removable];
        let act = match verb {
            "tasks" => ActionKind::Enter,
            "describe" => ActionKind::Describe,
            "yaml" => ActionKind::Yaml,
            _ => operation_named(verb, REQUIREMENTS)
                .ok_or_else(|| format!("Unknown command: {verb}"))?,
        };

        let subject = find_service_or_stack(self.cluster.model.store(), name)?;
        if matches!(subject, Subject::Stack(_)) && !applies_to_stack(verb) {
            return Err(format!("{name} is a stack, but {verb} needs one of its services."));
        }

        self.popups.pop();
        match subject {
            Subject::Service(id) => self.act_on_service(act, id),
            _ if actions::action(act).writes && self.cluster.is_read_only() => {
                self.cluster.show_toast("Read-only: changes are disabled.");
            }
            stack => self.act_on_subject(act, stack),
        }
        Ok(())
    }

    /// Switches to an open cluster, or opens a configured cluster or a Docker context.
    fn switch_cluster(&mut self, name: &str) -> Result<(), String> {
        let others = &self.cluster.others;
        let entries = Vec::from_iter(others.available_clusters.iter().filter(|e| e.name == name));
        let request = match entries[..] {
            _ if others.names.iter().any(|open| open == name) => Request::SwitchTo(name.to_owned()),
            [] => {
                let names = others.switchable_names().join(", ");
                return Err(format!("No such cluster: {name}. Choose from: {names}"));
            }
            [entry] => {
                let is_open = entry.cluster_no.is_some_and(|no| others.open.contains(&no));
                match (entry.cluster_no, &entry.probe_result) {
                    (_, Some(Err(reason))) if !is_open => {
                        return Err(format!(
                            "Can't open {name}: {reason}. To check again, use :ctx."
                        ));
                    }
                    (Some(no), _) => Request::Open(no, None),
                    (None, _) => {
                        return Err(format!("Can't open {name}. For the reason, use :ctx."));
                    }
                }
            }
            _ => {
                return Err(format!("Several contexts are named {name}. To choose one, use :ctx."));
            }
        };

        self.cluster.requests.push(request);
        self.popups.pop();
        Ok(())
    }

    /// Returns the stack called `name`. Without a name, returns the stack of the selection if it
    /// passes `filter`, or else the only stack that does.
    fn choose_stack(
        &self,
        name: Option<&str>,
        filter: impl Fn(&str) -> bool,
    ) -> Result<Option<Arc<str>>, String> {
        let store = self.cluster.model.store();
        if let Some(name) = name {
            let stack = store.find_stack(name).map_err(|error| error.to_string())?;
            return Ok(Some(stack.name.clone()));
        }

        let selected = self.view_state().subject().and_then(|subject| match subject {
            Subject::Stack(name) => Some(name),
            other => store.service(other.service()?)?.stack.clone(),
        });
        let names = store.relations().stacks().iter().map(|stack| &stack.name);
        Ok(match Vec::from_iter(names.filter(|name| !name.is_empty() && filter(name))).as_slice() {
            [only] => Some(Arc::clone(only)),
            all => selected.filter(|name| all.contains(&name)),
        })
    }

    /// Opens the page of a stack that has drifted, or else the list with the drift of all stacks.
    fn drift_command(&mut self, name: Option<&str>) -> Result<(), String> {
        let store = self.cluster.model.store();
        let stack = self.choose_stack(name, |name| {
            store.drift(name).is_some_and(|drift| drift.has_drifted())
        })?;
        self.popups.pop();
        match stack {
            Some(name) => self.describe_subject(Subject::Stack(name)),
            None => self.act(ActionKind::GoTo(View::Stacks)),
        }
        Ok(())
    }

    fn export_command(&mut self, name: Option<&str>) -> Result<(), String> {
        let stack = self
            .choose_stack(name, |_| true)?
            .ok_or("Add the stack's name. Type a space to list the stacks.")?;
        self.popups.pop();
        self.open_export(&[stack]);
        Ok(())
    }

    /// Handles `scale web 5`, or `scale 5` for the selection. Returns `None` if no count is given.
    fn scale_command(&mut self, arguments: &str) -> Option<Result<(), String>> {
        let (name, number) = match arguments.rsplit_once([' ', '=']) {
            Some((name, number)) => (Some(name.trim()), number),
            None => (None, arguments),
        };
        let to = ScaleTo::parse(number).ok()?;
        if self.cluster.is_read_only() {
            return Some(Err("Read-only: changes are disabled.".into()));
        }
        if name.is_none() && self.rejects_selection(Some(ActionKind::Scale)) {
            self.popups.pop();
            return Some(Ok(()));
        }

        let selection = match name {
            None => self.view_state().action_targets(),
            Some(name) => match find_service_or_stack(self.cluster.model.store(), name) {
                Ok(subject) => vec![subject],
                Err(error) => return Some(Err(error)),
            },
        };
        self.popups.pop();
        self.operator().plan(&selection, Change::Scale(to));
        Some(Ok(()))
    }

    /// Runs a command that takes a node name. Returns `None` if `verb` is not a node command.
    fn node_command(&mut self, verb: &str, name: &str) -> Option<Result<(), String>> {
        let operation = operation_named(verb, &[Requirement::Node]);
        if operation.is_none() && !matches!(verb, "blast" | "node" | "containers" | "node-logs") {
            return None;
        }
        let id = match self
            .cluster
            .model
            .store()
            .find_node(name)
            .map(|node| node.id.clone())
            .map_err(|error| error.to_string())
        {
            Ok(id) => id,
            Err(error) => return Some(Err(error)),
        };
        if operation.is_some() && self.cluster.is_read_only() {
            return Some(Err("Read-only: changes are disabled.".into()));
        }

        self.popups.pop();
        match (operation, verb) {
            (Some(act), _) => self.act_on(act, &[Subject::Node(id)]),
            (None, "blast") => self.open_blast_radius(id),
            (None, "node-logs") => self.open_node_logs(id, JournalKind::Engine),
            (None, "containers") => self.open_containers_of(id, None),
            (None, _) => self.describe_subject(Subject::Node(id)),
        }
        Some(Ok(()))
    }
}

/// Returns the action that a command without an argument stands for.
fn action_named(verb: &str) -> Result<ActionKind, String> {
    let action = actions::ACTIONS.iter().find(|action| action.id == verb && action.is_in_palette());
    let known = action
        .map(|action| action.kind)
        .or_else(|| View::from_name(verb).map(ActionKind::GoTo))
        .or_else(|| MultiClusterView::from_alias(verb).map(MultiClusterView::action));

    match (known, verb) {
        (Some(act), _) => Ok(act),
        (None, "ctx") => Ok(ActionKind::Contexts),
        (None, "reach") => Err(QueryError::Usage.to_string()),
        (None, _) => Err(match verb.parse::<u16>() {
            Ok(port) => format!("no service publishes port {port}"),
            Err(_) => format!("Unknown command: {verb}"),
        }),
    }
}

/// Looks up an operation by its action's name, among those that require one of `requirements`.
fn operation_named(name: &str, requirements: &[Requirement]) -> Option<ActionKind> {
    let action = actions::ACTIONS.iter().find(|action| action.id == name)?;
    (action.writes && requirements.contains(&action.requires)).then_some(action.kind)
}

/// Looks up a service or a stack. If both have the name, `service/` or `stack/` must precede it.
pub(crate) fn find_service_or_stack(store: &Store, name: &str) -> Result<Subject, String> {
    let service = |service: &Service| Subject::Service(service.id.clone());
    let stack = |stack: &Stack| Subject::Stack(stack.name.clone());
    let found = match name.split_once('/') {
        Some(("service", name)) => store.find_service(name).map(service),
        Some(("stack", name)) => store.find_stack(name).map(stack),
        _ if store.find_stack(name).is_ok() && store.service_by_name(name).is_some() => {
            return Err(format!(
                "A service and a stack have this name. Use service/{name} or stack/{name}."
            ));
        }
        _ => store.find_service_or_stack(name).map(|found| match found {
            ServiceOrStack::Service(found) => service(found),
            ServiceOrStack::Stack(found) => stack(found),
        }),
    };
    found.map_err(|error| error.to_string())
}

/// Looks up a config by name.
fn find_config(store: &Store, name: &str) -> Option<ConfigId> {
    store.configs().find(|config| &*config.name == name).map(|config| config.id.clone())
}

/// Splits the arguments of `:why` into the name and the value of `--at`.
fn split_moment(arguments: &str, now: Timestamp) -> Result<(String, Option<Timestamp>), String> {
    let mut words = arguments.split_whitespace();
    let mut name = Vec::new();
    let mut at = None;
    while let Some(word) = words.next() {
        let Some(value) = word
            .strip_prefix("--at=")
            .or_else(|| (word == "--at").then(|| words.next().unwrap_or_default()))
        else {
            name.push(word);
            continue;
        };
        let time =
            Since::parse(value, now, &skep_cluster::display_zone()).map(|time| time.resolve(now));
        at = Some(
            time.filter(|time| *time <= now)
                .ok_or("--at needs a time in the past, such as 03:00 or 2h.")?,
        );
    }
    Ok((name.join(" "), at))
}
