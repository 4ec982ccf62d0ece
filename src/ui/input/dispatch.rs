//! Routes input. A key goes to the topmost popup if there is one. Otherwise it is mapped to an
//! action, which is offered to the focused screen and then to the workspace.

use crossterm::event::{KeyCode, KeyEvent, KeyModifiers};

use crate::{
    action::plan::{Change, NodeChange},
    cluster::{Availability, ContainerId, NodeId, Role, Subject, Timestamp},
    session::Command,
    ui::{
        app::{
            Effect,
            settings::{Input, Request},
            workspace::Workspace,
        },
        input::actions::{self, Act, KeyContext, Needs},
        popup::{Asking, LinePrompt, Palette, Popup, Reaction, is_ctrl_c},
        screen::{
            Handled, Screen, Then,
            kinds::{TogetherView, View},
            tasks::TaskScope,
        },
    },
};

/// The number of columns that the left and right arrow keys scroll a log.
const PAN: isize = 20;

impl Workspace<'_> {
    /// Handles user input. Derived state is recomputed afterward by the caller.
    pub(in crate::ui) fn input(&mut self, input: Input, now: Timestamp) {
        self.cluster.now = now;
        match input {
            Input::Key(key) => {
                self.cluster.attend(now);
                let dismissed = self.cluster.pass_toast();
                if self.popups.is_empty() {
                    self.screen_key(&key, dismissed);
                } else {
                    self.popup_key(&key);
                }
                if key.code == KeyCode::Char('y') {
                    self.cluster.remembered.last_y = Some(now);
                }
            }
            Input::Paste(text) => self.paste(&text),
            Input::Pointed => self.cluster.attend(now),
        }
    }

    pub(in crate::ui) fn paste(&mut self, text: &str) {
        if let Some(mut top) = self.popups.pop() {
            let handled = top.behaviour_mut().paste(text);
            self.after_popup(top, handled);
        }
    }

    /// Passes a key to the topmost popup.
    pub(in crate::ui) fn popup_key(&mut self, key: &KeyEvent) {
        let Some(mut top) = self.popups.pop() else { return };
        let handled = if is_ctrl_c(key) && !top.behaviour().takes_ctrl_c() {
            Reaction::GivenUp
        } else {
            top.behaviour_mut().key(key, self.below())
        };
        self.after_popup(top, handled);
    }

    fn after_popup(&mut self, mut top: Popup, handled: Reaction) {
        match handled {
            Reaction::Stays => self.popups.push(top),
            Reaction::GivenUp => top.behaviour_mut().give_up(self),
            Reaction::StaysThen(after) => {
                self.popups.push(top);
                after(self);
            }
            Reaction::DoneThen(after) => after(self),
        }
    }

    fn screen_key(&mut self, key: &KeyEvent, dismissed: bool) {
        let ctrl_c =
            key.code == KeyCode::Char('c') && key.modifiers.contains(KeyModifiers::CONTROL);
        match self.cluster.settings.keymap.of(self.below().context(), key) {
            // Esc dismissed a toast, so it should not also navigate back.
            Some(action) if dismissed && action.act == Act::Back => {}
            Some(action) => self.act(action.act),
            None if ctrl_c => self.act(Act::Quit),
            None => {
                if self.below().context() == KeyContext::Log {
                    match key.code {
                        KeyCode::Left => self.screens.logs.pan(-PAN),
                        KeyCode::Right => self.screens.logs.pan(PAN),
                        _ => {}
                    }
                }
                let context = self.below().context();
                self.cluster.say_no_key(key, context);
            }
        }
    }

    /// Performs an action, whether it came from a key, the mouse or the palette.
    pub(in crate::ui) fn act(&mut self, act: Act) {
        let action = actions::action(act);
        let on_object = [
            Needs::Service,
            Needs::Object,
            Needs::Problem,
            Needs::Node,
            Needs::Removable,
            Needs::Task,
        ];
        if self.below().context() != KeyContext::Log && on_object.contains(&action.needs) {
            // Pin the cursor to the selected object in case rows are inserted above it.
            if let Some(rows) = self.screen_mut().rows_mut() {
                rows.step(0);
            }
        }
        if action.writes && self.cluster.is_read_only() {
            return self.cluster.say("read-only: changes are disabled");
        }
        let screen = match self.together.screen_mut() {
            Some(over) => over,
            None => self.screens.focused_mut(),
        };
        match screen.act(act, self.cluster) {
            Handled::No => self.act_outside(act),
            Handled::Yes => {}
            Handled::Then(Then::LogsOfProblems) => self.logs_of_problems(),
            Handled::Then(Then::Scale(id)) => self.act_on(Act::Scale, id),
            Handled::Then(Then::Go(view)) => self.act(Act::Go(view)),
            Handled::Then(Then::AskHighlight(text)) => {
                self.popups.push(Popup::Line(LinePrompt::highlight(&text)));
            }
            Handled::Then(Then::Open(cluster, subject)) => {
                self.cluster.requests.push(Request::Open(cluster, subject));
            }
        }
    }

    /// Performs an action that the focused screen did not handle.
    fn act_outside(&mut self, act: Act) {
        match act {
            Act::Go(view) => {
                match view {
                    View::Tasks => self.screens.tasks.scope = TaskScope::All,
                    View::Services => self.screens.services.open_all(),
                    // If no log is open yet, open the log of the selected object.
                    View::Logs
                        if self.screens.logs.log.is_none() && self.below().single().is_ok() =>
                    {
                        self.open_logs();
                    }
                    View::Containers => {
                        if let Some((node, container)) = self.containers_there() {
                            return self.open_containers_of(node, container);
                        }
                    }
                    _ => {}
                }
                self.go(view);
            }
            Act::NextPane => self.screens.turn(1, self.cluster),
            Act::PreviousPane => self.screens.turn(-1, self.cluster),
            Act::Zoom if !self.screens.can_zoom() => {
                self.cluster.say("Only Overview panes can be zoomed.");
            }
            Act::Zoom => self.screens.zoom(self.cluster),
            Act::Down
            | Act::Up
            | Act::Top
            | Act::Bottom
            | Act::HalfDown
            | Act::HalfUp
            | Act::PageDown
            | Act::PageUp => {
                if let Some(moved) = self.screen_mut().moved() {
                    moved.moves(act);
                }
                self.screens.logs.read_wanted(self.cluster);
            }
            Act::Enter => self.enter(),
            Act::Back if self.together.over.is_some() => self.together.over = None,
            Act::Back => self.screens.go_back(self.cluster),
            Act::Filter => {
                let prompt = LinePrompt::filter(self.filter_text());
                self.popups.push(Popup::Line(prompt));
            }
            Act::Palette => self.popups.push(Popup::Palette(Palette::default())),
            Act::Help => self.open_help(self.below().context()),
            Act::Scale => self.ask(Asking::Scale),
            Act::Update => self.update_selected(),
            Act::Edit => self.edit_one(),
            Act::Rollback => self.roll_back(),
            Act::Force => self.plan_at_once(Change::Force),
            Act::Shell => self.ask_selected_shell(),
            Act::Drain => self.plan_node(NodeChange::Availability(Availability::Drain)),
            Act::Activate => self.plan_node(NodeChange::Availability(Availability::Active)),
            Act::PauseNode => self.plan_node(NodeChange::Availability(Availability::Pause)),
            Act::Promote => self.plan_node(NodeChange::Role(Role::Manager)),
            Act::Demote => self.plan_node(NodeChange::Role(Role::Worker)),
            Act::Labels => self.ask_labels(),
            Act::Remove => self.remove_selected(),
            Act::OpenLogs => self.open_logs(),
            Act::OpenMoreLogs => self.open_more_logs(),
            Act::Containers => match self.containers_there() {
                Some((node, container)) => self.open_containers_of(node, container),
                None => self.cluster.say("Select a node first, or use :containers NAME."),
            },
            Act::Describe => self.describe(),
            Act::Yaml => self.yaml(),
            Act::Compare => self.compare(),
            Act::Mark => match self.screen_mut().rows_mut() {
                Some(rows) if rows.can_be_marked() => rows.mark(),
                _ => {
                    self.cluster
                        .say("Marking works only in object lists, such as services and nodes.");
                }
            },
            Act::Sort => self.sort(false),
            Act::Reverse => self.sort(true),
            Act::Copy => self.copy(),
            Act::Clusters => self.together.turn(TogetherView::Clusters, self.cluster),
            Act::NextCluster => self.cluster.requests.push(Request::Turn(1)),
            Act::PreviousCluster => self.cluster.requests.push(Request::Turn(-1)),
            Act::Pause => self.pause(),
            Act::History if !self.screens.visible().contains(&View::Tasks) => {
                self.cluster.say("Task history is available in the Tasks view. Press 4.");
            }
            Act::History => self.screens.tasks.turn_history(),
            Act::FailedLog => self.failed_log(),
            Act::FailedRollback => self.failed_rollback(),
            Act::RestorePolicy => self.restore_policy(),
            Act::Dismiss => self.dismiss(),
            Act::Actions => self.open_actions(),
            Act::Blast => self.blast(),
            Act::Report => self.cluster.report(),
            Act::Retry => self.cluster.command(Command::Retry),
            Act::Wall => self.together.turn(TogetherView::Wall, self.cluster),
            Act::Versions => self.open_versions(),
            Act::Stats => self.open_stats(),
            Act::Contexts => self.open_contexts(),
            Act::Longer | Act::Shorter => {
                self.cluster.say("The time range applies to the Events view. Press 5.");
            }
            Act::Acknowledge | Act::Mute => {
                self.cluster.say("No problem selected. Press 7 to list problems.");
            }
            // The palette can run these from any view. They apply to the open log, if any.
            Act::Highlight
            | Act::NextHit
            | Act::PreviousHit
            | Act::NextError
            | Act::PreviousError
            | Act::OnlyTask
            | Act::OnlyNode
            | Act::OnlyStream
            | Act::OnlySeverity
            | Act::Wrap
            | Act::Times => self.act_in_log(act),
            Act::Redraw => self.cluster.effects.push(Effect::Redraw),
            Act::Quit => self.quit(),
            // Popups handle these themselves.
            Act::Reveal
            | Act::ShowPlan
            | Act::TurnRollout
            | Act::RotateConfigs
            | Act::PinToNode
            | Act::CarryOut
            | Act::Unfold => {}
        }
    }

    /// Performs an action on the open log, even if it does not have focus.
    fn act_in_log(&mut self, act: Act) {
        let handled = self.screens.logs.act(act, self.cluster);
        if let Handled::Then(Then::AskHighlight(text)) = handled {
            self.popups.push(Popup::Line(LinePrompt::highlight(&text)));
        }
    }

    /// Switches to `view`.
    pub(in crate::ui) fn go(&mut self, view: View) {
        self.together.over = None;
        self.screens.go(view, self.cluster);
    }

    /// Opens the Tasks view, limited to `scope`.
    pub(in crate::ui) fn open_tasks(&mut self, scope: TaskScope) {
        self.go(View::Tasks);
        self.screens.tasks.open(scope);
    }

    /// Returns the selected node, or the node and container of the selected task.
    fn containers_there(&self) -> Option<(NodeId, Option<ContainerId>)> {
        match self.below().subject()? {
            Subject::Node(id) => Some((id, None)),
            Subject::Task(id, _) => {
                let task = self.cluster.model.store.task(&id)?;
                Some((task.node.clone()?, task.container.clone().map(ContainerId::from)))
            }
            _ => None,
        }
    }

    /// Opens the Containers view for `node`.
    pub(in crate::ui) fn open_containers_of(
        &mut self,
        node: NodeId,
        container: Option<ContainerId>,
    ) {
        self.screens.containers.open(node, container);
        self.go(View::Containers);
    }

    fn enter(&mut self) {
        match self.below().subject() {
            Some(Subject::Service(id)) => self.open_tasks(TaskScope::Service(id)),
            Some(Subject::Node(id)) => self.open_tasks(TaskScope::Node(id)),
            Some(Subject::Task(..) | Subject::Container(..)) => self.describe(),
            Some(Subject::Other) | None => {}
            Some(other) => self.open_services(other),
        }
    }

    /// Opens the view that lists `subject` and selects it.
    pub(in crate::ui) fn show_object(&mut self, subject: &Subject) {
        let view = match subject {
            Subject::Service(_) => View::Services,
            Subject::Node(_) => View::Nodes,
            Subject::Task(_, service) => {
                self.open_tasks(TaskScope::Service(service.clone()));
                View::Tasks
            }
            Subject::Network(_) => View::Networks,
            Subject::Secret(_) => View::Secrets,
            Subject::Config(_) => View::Configs,
            Subject::Volume(_) => View::Volumes,
            Subject::Stack(_) => View::Stacks,
            Subject::Container(node, id) => {
                return self.open_containers_of(node.clone(), Some(id.clone()));
            }
            Subject::Other => return,
        };
        if view != View::Tasks {
            self.act_outside(Act::Go(view));
        }
        self.set_filter("");
        self.screens.get_mut(view).select(subject, self.cluster);
    }

    /// Opens the Services view, limited to services that use the given object.
    pub(in crate::ui) fn open_services(&mut self, of: Subject) {
        self.go(View::Services);
        self.screens.services.open(Some(of));
    }

    /// Shows a toast if the result is an error.
    pub(in crate::ui) fn say_if(&mut self, done: Result<(), String>) {
        if let Err(why) = done {
            self.cluster.say(why);
        }
    }

    /// Returns the filter text of the focused list.
    pub(in crate::ui) fn filter_text(&self) -> &str {
        self.below().screen().rows().map_or("", |rows| rows.filter_text())
    }

    pub(in crate::ui) fn set_filter(&mut self, text: &str) {
        if let Some(rows) = self.screen_mut().rows_mut() {
            rows.set_filter(text);
        }
    }

    fn sort(&mut self, reverse: bool) {
        if let Some(rows) = self.screen_mut().rows_mut() {
            let said = rows.sort(reverse);
            self.cluster.say(said);
        }
    }
}
