//! Actions that change the cluster, from the key press to the Actions panel.
//!
//! [`Operator`] turns a key and the selected objects into a request, with a prompt if it needs a
//! value. For changes and jobs, [`skep_session::lifecycle::Operation`] then decides every
//! step, and [`lifecycle`] performs it. [`popup::plan`](crate::popup::plan) shows the plan,
//! and `chrome::actions_panel` the results of the writes.

pub(crate) mod cleanup;
pub(crate) mod content;
mod downloads;
mod files;
mod form;
pub(crate) mod forward;
mod lifecycle;
mod maintenance;
pub(crate) mod network_check;
pub(crate) mod pending;
pub(crate) mod quit;
pub(crate) mod recovery;
pub(crate) mod registry;
mod request;
pub(crate) mod rollback;
pub(crate) mod shell;
pub(crate) mod silence;
pub(crate) mod stacks;
pub(crate) mod suggestion;
mod swarm;
pub(crate) mod task;
mod transfer;

use skep_action::plan::{
    Change, Document, NodeChange, Refusal, Target, Targets, format_labels, maintenance::Direction,
};
use skep_cluster::{Availability, ServiceId, Subject, hosts::NodeQuery};
use skep_session::{
    Session,
    lifecycle::{ChangeRequest, Intent, Scope},
};

use crate::{
    operate::pending::Pending,
    popup::{
        PlanPopup, Popup, PromptKind, ValuePrompt, Waiting, prompts::value_prompt::current_value,
        review::Review,
    },
    screen::screen_state::services_in,
    state::cluster::Cluster,
    widget::line_editor::LineEditor,
};

/// Leads the user through an operation: prompt, plan, confirmation and outcome.
///
/// It has no access to the screens. Callers pass the objects to act on, so an operation behaves the
/// same whether it starts from a key, a page or the palette.
pub(crate) struct Operator<'a> {
    pub cluster: &'a mut Cluster,
    pub popups: &'a mut Vec<Popup>,
    pub pending: &'a mut Pending,
}

impl Operator<'_> {
    fn services(&self, selection: &[Subject]) -> Vec<ServiceId> {
        services_in(selection, self.cluster.model.store())
    }

    /// Returns the objects in `selection` that are of the given kind. If there are none, or too
    /// many, explains that in a toast and returns `None`.
    fn targets(&mut self, selection: &[Subject], kind: Targets) -> Option<Vec<Target>> {
        let objects = selection.iter().filter_map(Target::from_subject);
        let (targets, if_empty): (Vec<Target>, _) = match kind {
            Targets::Services => {
                let services = self.services(selection).into_iter().map(Target::from);
                (services.collect(), "No service is selected.")
            }
            Targets::Nodes | Targets::SingleNode => {
                (objects.filter(|target| target.node().is_some()).collect(), "No node is selected.")
            }
            Targets::Objects => (
                objects.filter(|target| target.node().is_none()).collect(),
                "This can't be removed from here.",
            ),
        };
        self.cluster.show_toast(match targets.len() {
            0 => if_empty,
            2.. if kind == Targets::SingleNode => {
                "Select a single node. Each one affects the managers' fault tolerance."
            }
            _ => return Some(targets),
        });
        None
    }

    /// Plans `change` for the objects in `selection` that it applies to.
    pub fn plan(&mut self, selection: &[Subject], change: Change) {
        if let Some(NodeChange::Availability(to)) = change.node() {
            let direction =
                if *to == Availability::Drain { Direction::Finish } else { Direction::Undo };
            if self.recover_drain(selection, direction) {
                return;
            }
        }
        if let Some(scope) = self.scope(selection, change.profile().targets) {
            self.start(ChangeRequest::new(scope, change));
        }
    }

    /// Returns the objects in `selection` that a change to the given kind of targets applies to.
    fn scope(&mut self, selection: &[Subject], kind: Targets) -> Option<Scope> {
        let targets = self.targets(selection, kind)?;
        let stack_name = |subject: &Subject| match subject {
            Subject::Stack(name) if kind == Targets::Services => Some(name.to_string()),
            _ => None,
        };
        let stacks: Option<Vec<String>> = selection.iter().map(stack_name).collect();
        Some(stacks.map_or(Scope::Targets(targets), Scope::Stacks))
    }

    /// Fetches the current specs of `targets`, then shows the plan for `intent`.
    pub fn read_and_plan(&mut self, targets: Vec<Target>, intent: impl Into<Intent>) {
        self.start(ChangeRequest::new(Scope::Targets(targets), intent));
    }

    /// Shows the plan for a change to an object that has already been read.
    pub fn plan_document(&mut self, document: Document, change: Change) {
        self.start(ChangeRequest::new(Scope::Document(document.into()), change));
    }

    /// Prompts for the replica count of the selected services.
    pub fn prompt_for_scale(&mut self, selection: &[Subject]) {
        let ids = self.services(selection);
        let store = self.cluster.model.live();
        let services: Vec<_> = ids.iter().filter_map(|id| store.service(id)).collect();
        if let Some(first) = services.first()
            && services.iter().all(|service| !service.mode.can_scale() && !service.is_unreadable)
        {
            let message = format!(
                "Service {} is {}: {}.",
                first.name,
                first.mode.as_str(),
                Refusal::NotScalable
            );
            return self.cluster.show_toast(message);
        }
        self.prompt_for_services(PromptKind::Scale, "Scale", selection);
    }

    /// Prompts for the image of the selected services.
    pub(crate) fn prompt_for_image(&mut self, selection: &[Subject]) {
        self.prompt_for_services(PromptKind::Image, "Update image of", selection);
        self.request_tags();
    }

    fn prompt_for_services(&mut self, kind: PromptKind, verb: &str, selection: &[Subject]) {
        let Some(scope) = self.scope(selection, Targets::Services) else { return };
        let targets = Vec::from_iter(self.services(selection).into_iter().map(Target::from));
        let store = self.cluster.model.live();
        let services = targets.iter().filter_map(|target| store.service(target.service()?));
        let input = LineEditor::prefilled(&current_value(kind, services));
        self.open_prompt(kind, verb, (scope, targets), input);
    }

    /// Prompts for the labels of the selected node.
    pub fn prompt_for_labels(&mut self, selection: &[Subject]) {
        let Some(targets) = self.targets(selection, Targets::Nodes) else { return };
        let [Target::Node(id)] = targets.as_slice() else {
            return self
                .cluster
                .show_toast("Select a single node to edit labels. Esc clears the marks.");
        };
        let Some(node) = self.cluster.model.live().node(id) else { return };
        let labels = format_labels(node.labels.iter().map(|(k, v)| (&**k, &**v)));
        // Typing should edit the existing labels instead of replacing them.
        let scope = Scope::Targets(targets.clone());
        self.open_prompt(
            PromptKind::Labels,
            "Labels of",
            (scope, targets),
            LineEditor::with_text(&labels),
        );
    }

    fn open_prompt(
        &mut self,
        kind: PromptKind,
        verb: &str,
        (scope, targets): (Scope, Vec<Target>),
        input: LineEditor,
    ) {
        self.popups.push(Popup::ValuePrompt(ValuePrompt {
            kind,
            title: format!("{verb} {}", self.cluster.targets_label(&targets)),
            scope,
            targets,
            initial_value: input.text().to_owned(),
            input,
            error: None,
            pending_request: None,
            tags: None,
        }));
    }

    /// Reads `target`, and then continues with its document.
    fn read_document(
        &mut self,
        description: String,
        target: Target,
        then: impl FnOnce(&mut Operator<'_>, Document) + Send + 'static,
    ) {
        let documents = self.cluster.call(Session::documents, vec![target]);
        self.wait(Waiting::new("Reading", description), documents, |operator, documents| {
            operator.reset_prompt();
            match documents.map(|mut documents| documents.pop()) {
                Ok(Some(document)) => then(operator, document),
                Ok(None) => {}
                Err(error) => operator.show_error(error, true),
            }
        });
    }

    /// Clears the progress and the error of the prompt that a read was started from.
    fn reset_prompt(&mut self) {
        if let Some(Popup::ValuePrompt(prompt)) = self.popups.last_mut() {
            prompt.pending_request = None;
            prompt.error = None;
        }
    }

    /// Shows a plan that edits no spec for confirmation.
    pub fn review(&mut self, review: impl Review + 'static, notice: Option<String>) {
        self.show_review(Box::new(review), notice);
    }

    /// Runs the lookups of a plan, and continues once their results are in the store.
    fn look_up(&mut self, query: NodeQuery, then: impl FnOnce(&mut Operator<'_>) + Send + 'static) {
        let subject = if query.required.is_empty() {
            "the images and volumes on the nodes"
        } else {
            "the access to the nodes"
        };
        let facts = self.cluster.call(Session::node_facts, query);
        self.wait(Waiting::new("Checking", subject), facts, |operator, facts| {
            operator.cluster.record_node_facts(facts);
            then(operator);
        });
    }

    fn show_review(&mut self, review: Box<dyn Review>, notice: Option<String>) {
        self.popups.push(Popup::Plan(Box::new(PlanPopup::new(review, notice, self.cluster))));
    }
}

/// The maximum number of reasons for refused objects to show in full. The rest are counted.
pub(crate) const MAX_REASONS: usize = 2;
