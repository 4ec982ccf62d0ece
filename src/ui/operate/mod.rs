//! Actions that change the cluster, from the key press to the API request.
//!
//! An action passes through these modules, in order:
//!
//! 1. [`terminal::event_loop`](crate::ui::terminal::event_loop) receives the key. At the end of
//!    each iteration it runs effects and sends commands to [`Sessions`](crate::session::Sessions).
//! 2. [`app`](crate::ui::app): [`App::update`](crate::ui::App::update) borrows the active cluster.
//! 3. [`input::dispatch`](crate::ui::input::dispatch) routes the key to the top popup or an action.
//! 4. This module selects the targets, opens the prompt, requests the documents, builds the plan
//!    and sends the command that applies it.
//! 5. [`popup::ask`](crate::ui::popup::ask) prompts for a value.
//! 6. `session::actor::commands` receives the command in the cluster's session.
//! 7. `session::operations` reads the documents, and later applies the approved plan.
//! 8. [`app::session_events`](crate::ui::app::session_events) handles the responses.
//! 9. [`popup::plan`](crate::ui::popup::plan) shows the plan and asks for confirmation.
//! 10. [`action::execute`](crate::action::execute) sends one write per step and never repeats it.
//! 11. `engine::writes` makes the API requests.
//!
//! In addition, [`crate::action::plan`] builds plans from documents, [`outcome`] handles the
//! results of the requests, and [`progress`] displays them.

pub(in crate::ui) mod go_back;
pub(in crate::ui) mod outcome;
pub(in crate::ui) mod own_manager;
pub(in crate::ui) mod progress;
pub(in crate::ui) mod report;
pub(in crate::ui) mod shell;
pub(in crate::ui) mod stack_card;
pub(in crate::ui) mod stacks;
pub(in crate::ui) mod under_way;

use std::path::PathBuf;

use crate::{
    action::{
        follow::{Follow, Phase},
        plan::{
            Approved, ApprovedShell, ApprovedStack, Change, Document, NodeChange, Plan, Target,
            labels_text,
        },
    },
    cluster::{Kind, NodeId, Role, ServiceId, Subject, TaskId},
    grant::WriteGrant,
    session::{Command, StackRequest, Token},
    ui::{
        app::{
            cluster::Cluster,
            settings::{Pending, StackWish},
            workspace::Workspace,
        },
        input::line_editor::LineEditor,
        popup::{Ask, Asking, Editor, Operate, PlanBox, Popup, Waiting, ask::value_of},
    },
};

impl Workspace<'_> {
    /// Returns the services that an action applies to.
    pub(in crate::ui) fn targets(&self) -> Vec<ServiceId> {
        self.below().targets()
    }

    /// Returns the nodes that an action applies to.
    fn node_targets(&self) -> Vec<Target> {
        let node = |subject| match subject {
            Subject::Node(id) => Some(Target::from(id)),
            _ => None,
        };
        self.below().chosen().into_iter().filter_map(node).collect()
    }

    pub(in crate::ui) fn ask(&mut self, asking: Asking) {
        let targets = self.targets();
        self.ask_for(asking, targets);
    }

    pub(in crate::ui) fn ask_for(&mut self, asking: Asking, targets: Vec<ServiceId>) {
        if targets.is_empty() {
            return self.cluster.say("no service is selected");
        }
        let store = self.cluster.model.live();
        let services: Vec<_> = targets.iter().filter_map(|id| store.service(id)).collect();
        let verb = match asking {
            Asking::Scale => {
                let fixed: Vec<_> =
                    services.iter().filter(|s| !s.mode.can_scale() && !s.is_unread).collect();
                if !fixed.is_empty() && fixed.len() == services.len() {
                    let first = fixed[0];
                    let said = format!(
                        "{} is {}: scale can only be used with replicated or replicated-job mode",
                        first.name,
                        first.mode.word()
                    );
                    return self.cluster.say(said);
                }
                "Scale"
            }
            Asking::Image | Asking::Labels => "Update image of",
        };
        let shown = value_of(asking, services.into_iter());
        let title = format!("{verb} {}", self.cluster.names_of(&targets));
        let targets = targets.into_iter().map(Target::from).collect();
        let input = LineEditor::prefilled(&shown);
        self.popups.push(Popup::Ask(Ask {
            asking,
            targets,
            title,
            shown,
            input,
            error: None,
            waiting: None,
        }));
    }

    pub(in crate::ui) fn plan_at_once(&mut self, change: Change) {
        let targets = self.targets();
        self.plan_change(targets, change);
    }

    /// Reads the documents and then shows the plan.
    pub(in crate::ui) fn plan_change(&mut self, targets: Vec<ServiceId>, change: Change) {
        if targets.is_empty() {
            return self.cluster.say("no service is selected");
        }
        let names = self.cluster.names_of(&targets);
        self.read_and_plan(targets.into_iter().map(Target::from).collect(), &names, change);
    }

    /// Plans a change of the marked nodes, or of the one under the cursor.
    pub(in crate::ui) fn plan_node(&mut self, change: NodeChange) {
        let targets = self.node_targets();
        if targets.is_empty() {
            return self.cluster.say("no node is selected");
        }
        let weakens = matches!(change, NodeChange::Role(Role::Worker) | NodeChange::Remove);
        if weakens && targets.len() > 1 {
            return self
                .cluster
                .say("Select a single node. Each one affects the managers' fault tolerance.");
        }
        let names = self.cluster.names_of_targets(&targets);
        self.read_and_plan(targets, &names, Change::Node(change));
    }

    /// Prompts for the labels of the selected node.
    pub(in crate::ui) fn ask_labels(&mut self) {
        match self.node_targets().as_slice() {
            [Target::Node(id)] => self.ask_labels_of(id),
            [] => self.cluster.say("no node is selected"),
            _ => self.cluster.say("Select a single node to edit labels. Esc clears the marks."),
        }
    }

    pub(in crate::ui) fn ask_labels_of(&mut self, id: &NodeId) {
        let Some(node) = self.cluster.model.live().node(id) else { return };
        let labels = labels_text(node.labels.iter().map(|(k, v)| (&**k, &**v)));
        let title = format!("Labels of {}", self.cluster.model.live().node_label(&node.id));
        self.popups.push(Popup::Ask(Ask {
            asking: Asking::Labels,
            targets: vec![id.clone().into()],
            title,
            // Typing should edit the existing labels instead of replacing them.
            input: LineEditor::with(&labels),
            shown: labels,
            error: None,
            waiting: None,
        }));
    }

    /// Opens the editor on the spec of the service under the cursor.
    pub(in crate::ui) fn edit_one(&mut self) {
        match self.targets().as_slice() {
            [one] => self.edit(one.clone()),
            [] => self.cluster.say("no service is selected"),
            _ if matches!(self.below().subject(), Some(Subject::Stack(_))) => {
                self.cluster
                    .say("Select a single service to edit. Enter lists the stack's services.");
            }
            _ => self.cluster.say("Select a single service to edit. Esc clears the marks."),
        }
    }
}

impl Operate for Workspace<'_> {
    fn read_and_plan(&mut self, targets: Vec<Target>, names: &str, change: Change) {
        let token = self.cluster.token();
        let what = format!("{} {names}", change.verb());
        match self.popups.last_mut() {
            Some(Popup::Ask(ask)) => ask.waiting = Some(token),
            _ => self.popups.push(Popup::Waiting(Waiting { token, what, verb: "Reading" })),
        }
        self.cluster.operations.pending = Some((token, Pending::Plan(change)));
        self.cluster.command(Command::Documents(token, targets));
    }

    /// Opens the editor on a service's spec.
    fn edit(&mut self, target: ServiceId) {
        let token = self.cluster.token();
        let what = format!("the spec of {}", self.cluster.service_name(&target));
        self.popups.push(Popup::Waiting(Waiting { token, what, verb: "Reading" }));
        self.cluster.operations.pending = Some((token, Pending::Edit));
        self.cluster.command(Command::Documents(token, vec![target.into()]));
    }

    fn open_plan(&mut self, mut plan: Plan, notice: Option<String>) {
        if self.cluster.settings.grant.as_ref().is_some_and(WriteGrant::wants_typing) {
            plan.ask_typing();
        }
        if plan.is_empty() {
            let why = refusals(&plan.refused);
            match self.popups.last_mut() {
                Some(Popup::Ask(ask)) => ask.error = Some(why),
                Some(Popup::Editor(editor)) => editor.refuse(why),
                _ => self.cluster.say(why),
            }
            return;
        }
        self.popups.push(Popup::Plan(PlanBox::new(plan, notice)));
    }

    /// Sends an approved plan and tracks each of its steps.
    fn carry_out(&mut self, approved: Approved) {
        let targets = approved.plan().steps.iter().map(|step| &step.target);
        if let Some(why) = self.cluster.is_deploying(targets) {
            return self.cluster.notice(why);
        }
        let begun = self.cluster.now.shifted(self.cluster.link.skew);
        for step in &approved.plan().steps {
            self.cluster.follow(Follow::new(step, begun));
        }
        self.popups.clear();
        self.screens.clear_marks();
        self.cluster.command(Command::CarryOut(approved));
    }

    fn ask_files(&mut self, stack: Option<&str>) {
        self.ask_for_files(stack);
    }

    fn plan_stack(&mut self, wish: StackWish) {
        self.record_stack(wish);
    }

    fn list_folder(&mut self, folder: PathBuf) {
        let token = self.cluster.token();
        if let Some(Popup::StackFiles(prompt)) = self.popups.last_mut() {
            prompt.completes(token);
        }
        self.cluster.command(Command::ListFolder(token, folder));
    }

    fn stop_recording(&mut self) {
        self.end_recording();
    }

    fn carry_out_stack(&mut self, approved: ApprovedStack, request: StackRequest) {
        self.send_stack(approved, request);
    }

    fn ask_shell(&mut self, task: &TaskId) {
        self.ask_shell_in(task);
    }

    fn start_shell(&mut self, approved: ApprovedShell) {
        self.start_approved_shell(approved);
    }
}

impl Workspace<'_> {
    /// Handles the response to a request for documents.
    pub(in crate::ui) fn documents(&mut self, token: Token, result: Result<Vec<Document>, String>) {
        let Some((_, pending)) = self.cluster.operations.pending.take_if(|(t, _)| *t == token)
        else {
            return;
        };
        // Close the waiting popup. A prompt stays open below the plan so that Esc returns to it.
        if matches!(self.popups.last(), Some(Popup::Waiting(Waiting { token: t, .. })) if *t == token)
        {
            self.popups.pop();
        }
        if let Some(Popup::Ask(ask)) = self.popups.last_mut() {
            ask.waiting = None;
            ask.error = result.as_ref().err().cloned();
        }
        match (result, pending) {
            (Err(error), _) => {
                if !matches!(self.popups.last(), Some(Popup::Ask(_))) {
                    self.cluster.say_until_key(error);
                }
            }
            // A rollback needs more than documents and has its own response handlers.
            (Ok(_), Pending::GoBack) => {}
            (Ok(documents), Pending::Plan(change)) => {
                let plan = self.cluster.plan(&documents, &change);
                self.open_plan(plan, None);
            }
            (Ok(mut documents), Pending::Edit) => {
                if let Some(document) = documents.pop() {
                    self.popups.push(Popup::Editor(Box::new(Editor::new(document))));
                }
            }
        }
    }
}

impl Cluster {
    /// Starts tracking an action, replacing any earlier action on the same object.
    fn follow(&mut self, mut follow: Follow) {
        let follows = &mut self.operations.follows;
        if let Some(at) = follows.iter().position(|f| f.target == follow.target) {
            follow.succeed(&follows.remove(at));
        }
        follows.push(follow);
    }

    /// Starts tracking canary rollouts in progress that were not started in this session.
    pub(in crate::ui) fn find_rollouts(&mut self) {
        let store = self.model.live();
        let revision = store.revision_of(Kind::Services);
        if std::mem::replace(&mut self.operations.searched, revision) == revision {
            return;
        }
        let follows = &self.operations.follows;
        let stacks = &self.operations.stacks;
        let is_followed = |found: &Follow| {
            let of_stack = |one: &under_way::StackUnderWay| {
                !one.follow.is_over() && one.follow.writes_to(&found.target)
            };
            follows.iter().any(|f| f.target == found.target && f.phase != Phase::Done)
                || stacks.iter().any(of_stack)
        };
        let found = store.services().filter_map(Follow::found).filter(|f| !is_followed(f));
        for follow in found.collect::<Vec<_>>() {
            self.follow(follow);
        }
    }

    /// Rebuilds the plan `read` from the current state. Returns the new plan only if it is riskier.
    pub(in crate::ui) fn plan_by_now(&self, read: &Plan) -> Option<Plan> {
        let (documents, change) = read.parts()?;
        let mut now = self.plan(documents, change);
        // Skipped objects were not read again, so carry over their original reasons.
        let earlier = |why: &String| match why.ends_with(EARLIER) {
            true => why.clone(),
            false => format!("{why}{EARLIER}"),
        };
        now.refused.splice(0..0, read.refused.iter().map(earlier));
        if !read.is_outdated_by(&now) {
            return None;
        }
        now.succeed(read);
        Some(now)
    }

    /// Plans a change, including its effect on skep's own connection.
    pub(in crate::ui) fn plan(&self, documents: &[Document], change: &Change) -> Plan {
        let store = self.model.live();
        let mut plan = Plan::new(self.no, documents, change, store);
        if *change == Change::Node(NodeChange::Role(Role::Worker)) {
            self.warn_of_own_manager(&mut plan);
        }
        plan
    }
}

/// The suffix for skip reasons that are carried over from an earlier plan.
const EARLIER: &str = " (when first planned)";

/// The maximum number of reasons to show in full. The rest are counted.
const REFUSALS: usize = 2;

/// Joins the reasons why objects were skipped into one line.
pub(in crate::ui) fn refusals(all: &[String]) -> String {
    let mut said = all[..all.len().min(REFUSALS)].join("; ");
    if all.len() > REFUSALS {
        said += &format!("; and {} more", all.len() - REFUSALS);
    }
    said
}
