//! Deploys, rolls back and removes stacks: prompts for the files, shows the plan and tracks the
//! result.

use crate::{
    action::{
        follow::{Phase, StackFollow, is_changed_secret},
        plan::{ApprovedStack, Change, NodeChange, Recording, StackPlan, Step, Target},
    },
    cluster::{StackDeploy, Subject},
    session::{Command, DeployedFiles, Outcome, StackRequest, Token},
    ui::{
        app::{cluster::Cluster, settings::StackWish, workspace::Workspace},
        input::{availability::removable, line_editor::LineEditor, stack_line::StackLine},
        operate::under_way::StackUnderWay,
        popup::{Asking, Operate, Popup, StackBox, StackPrompt, Waiting},
        screen::kinds::View,
    },
};

const ONE: &str = "Select a single stack. Esc clears the marks.";
/// The usage of the palette's stack commands.
const COMMANDS: &str = "stack deploy FILE… [NAME], stack plan FILE… [NAME], stack rm NAME";

impl Workspace<'_> {
    /// Redeploys the selected stack, or prompts for an image if services are selected.
    pub(in crate::ui) fn update_selected(&mut self) {
        match self.below().chosen().as_slice() {
            [Subject::Stack(name)] if !name.is_empty() => {
                let name = name.to_string();
                self.ask_files(Some(&name));
            }
            [Subject::Stack(_), _, ..] => self.cluster.say(ONE),
            [] if self.screens.focus() == View::Stacks => self.ask_files(None),
            _ => self.ask(Asking::Image),
        }
    }

    /// Plans the removal of the marked objects, or of the one under the cursor.
    pub(in crate::ui) fn remove_selected(&mut self) {
        match self.below().chosen().as_slice() {
            [Subject::Stack(name)] if name.is_empty() => {
                self.cluster.say("these services don't belong to a stack");
            }
            [Subject::Stack(name)] => {
                let name = name.to_string();
                self.remove_stack(name);
            }
            [Subject::Stack(_), _, ..] => self.cluster.say(ONE),
            [] => self.cluster.say("nothing is selected to remove"),
            [Subject::Node(_), ..] => self.plan_node(NodeChange::Remove),
            chosen => {
                let targets: Vec<Target> = chosen.iter().filter_map(removable).collect();
                if targets.is_empty() {
                    return self.cluster.say("this can't be removed from here");
                }
                let names = self.cluster.names_of_targets(&targets);
                self.read_and_plan(targets, &names, Change::Remove);
            }
        }
    }

    fn remove_stack(&mut self, name: String) {
        let request = StackRequest::Removal(name);
        self.plan_stack(StackWish::new(request));
    }

    /// Plans the rollback of the most recent deploy that can be rolled back.
    pub(in crate::ui) fn undo_stack(&mut self) {
        let failed = self.cluster.operations.stack_to_undo();
        let Some((stack, written)) =
            failed.and_then(|one| Some((one.follow.stack.clone(), one.follow.to_undo()?.clone())))
        else {
            return;
        };
        let request = StackRequest::WayBack(stack, written);
        self.plan_stack(StackWish::new(request));
    }

    /// Runs a `stack` palette command. Returns `None` if `rest` does not start with a known verb.
    pub(in crate::ui) fn stack_command(&mut self, rest: &str) -> Option<Result<(), String>> {
        let (verb, rest) = rest.split_once(' ').unwrap_or((rest, ""));
        let rest = rest.trim();
        let is_to_do = match verb {
            "plan" => false,
            "deploy" | "rm" => true,
            _ => return None,
        };
        if is_to_do && self.cluster.is_read_only() {
            return Some(Err("read-only: changes are disabled".into()));
        }
        if verb == "rm" {
            if rest.is_empty() {
                return Some(Err(format!("Missing stack name. Usage: {COMMANDS}")));
            }
            self.popups.pop();
            self.remove_stack(rest.to_owned());
            return Some(Ok(()));
        }
        let line = match StackLine::parse(rest, false) {
            Ok(line) => line,
            Err(why) => return Some(Err(why)),
        };
        self.popups.pop();
        if line.files.is_empty() {
            self.ask_files(line.name.as_deref());
            if let Some(Popup::StackFiles(prompt)) = self.popups.last_mut() {
                prompt.is_to_do = is_to_do;
            }
            return Some(Ok(()));
        }
        let mut prompt = StackPrompt::new(None, LineEditor::with(rest));
        prompt.is_to_do = is_to_do;
        // Without a stack name, the prompt stays open and suggests the directory's name.
        let request = line.request(None, self.cluster.settings.folders());
        let request = request.ok().filter(|_| line.name.is_some());
        prompt.is_passed = request.is_some();
        self.popups.push(Popup::StackFiles(prompt));
        if let Some(request) = request {
            let is_careful = line.canary;
            self.plan_stack(StackWish { is_to_do, is_careful, ..StackWish::new(request) });
        }
        Some(Ok(()))
    }

    /// Handles a finished recording and shows the plan built from it.
    pub(in crate::ui) fn stack_recorded(
        &mut self,
        token: Token,
        recorded: Result<Box<Recording>, String>,
    ) {
        let asked = self.cluster.operations.stack_plan.take_if(|(t, _)| *t == token);
        let Some((_, wish)) = asked else { return };
        if matches!(self.popups.last(), Some(Popup::Waiting(Waiting { token: t, .. })) if *t == token)
        {
            self.popups.pop();
        }
        let prompt = match self.popups.last_mut() {
            Some(Popup::StackFiles(prompt)) if prompt.waiting == Some(token) => Some(prompt),
            _ => None,
        };
        match (recorded, prompt) {
            (Err(why), Some(prompt)) => {
                (prompt.waiting, prompt.error, prompt.is_passed) = (None, Some(why), false);
            }
            (Err(why), None) => self.cluster.notice(why),
            (Ok(recording), prompt) => {
                // If the user typed in the prompt, it stays below the plan so that Esc returns to
                // it.
                match prompt {
                    Some(prompt) if prompt.is_passed => drop(self.popups.pop()),
                    Some(prompt) => prompt.waiting = None,
                    None => {}
                }
                let is_to_do = wish.is_to_do;
                let shown = StackBox::new(self.cluster, *recording, wish);
                if is_to_do && !shown.plan.has_changes() {
                    self.cluster.keep_unchanged(&shown.plan);
                }
                self.popups.push(Popup::StackPlan(Box::new(shown)));
            }
        }
    }

    /// Handles the outcome of one step of a stack plan.
    pub(in crate::ui) fn stack_outcome(&mut self, target: &Target, outcome: Outcome) {
        let stacks = &self.cluster.operations.stacks;
        let Some(at) = stacks.iter().position(|one| one.follow.expects(target)) else { return };
        let (begun, step) = (stacks[at].follow.begun, stacks[at].follow.next_step().cloned());
        if let Some(step) = &step {
            self.cluster.note_outcome(begun, step, &outcome);
        }
        let one = &mut self.cluster.operations.stacks[at];
        match outcome {
            Outcome::Taken { version, warnings } => {
                one.follow.taken(version);
                if !warnings.is_empty() {
                    self.cluster.say_until_key(warnings.join("; "));
                }
            }
            Outcome::Refused(why) => {
                let is_first = one.follow.stopped.is_none();
                match step.filter(|step| is_first && is_changed_secret(step, &why)) {
                    Some(step) => self.rotate_secret(at, &step),
                    None => one.follow.failed(why),
                }
            }
            Outcome::Unknown(why) => one.follow.unknown(why),
            Outcome::Conflict(document) => {
                one.follow.failed("the object has changed since it was read".into());
                self.plan_again(
                    target,
                    &format!("{} has changed since it was read", document.name),
                );
            }
            Outcome::Outdated(why) => {
                one.follow.failed(why.clone());
                self.plan_again(target, &why);
            }
        }
    }

    /// Stops the deploy at a secret whose file has changed, and plans a deploy that rotates the
    /// secret.
    fn rotate_secret(&mut self, at: usize, step: &Step) {
        let (name, one) = (&step.name, &mut self.cluster.operations.stacks[at]);
        one.follow.failed(format!(
            "secrets are immutable. Deploy with --rotate-secret {name} to create a new version."
        ));
        if let StackRequest::Deploy(_, rotation) = &mut one.request {
            rotation.secrets.push(name.clone());
            let said =
                format!("The file for secret {name} has changed, so a new version is needed");
            self.plan_again(&step.target, &said);
        }
    }

    /// Plans a stack operation again after it stopped at `target`.
    fn plan_again(&mut self, target: &Target, why: &str) {
        let operations = &self.cluster.operations;
        // Don't replace a plan that the user is waiting for.
        if operations.stack_plan.is_some() {
            return;
        }
        let stopped = |one: &&StackUnderWay| one.follow.stopped_at(target);
        let Some(one) = operations.stacks.iter().find(stopped) else { return };
        let (written, all) = one.follow.written();
        let notice = format!("{why}. Applied {written} of {all} steps. New plan:");
        let is_deploy = matches!(one.request, StackRequest::Deploy(..));
        let is_careful = is_deploy && one.follow.is_careful();
        let wish = StackWish::new(one.request.clone());
        self.plan_stack(StackWish { notice: Some(notice), is_careful, ..wish });
    }

    /// Returns an error message if a write to one of `targets` is already in flight.
    fn is_busy_with(&self, targets: &[Target]) -> Option<String> {
        let sending = self.cluster.operations.follows.iter().filter(|f| f.phase == Phase::Sending);
        let busy = sending.into_iter().find(|follow| targets.contains(&follow.target));
        busy.map(|follow| format!("nothing was sent: {} is already being updated", follow.name))
    }
}

impl Cluster {
    /// Returns the files and options of the stack's last deploy, as the user would type them.
    fn last_files(&self, stack: Option<&str>) -> String {
        let known = &self.remembered.files;
        let known = stack.and_then(|stack| known.iter().find(|one| one.stack == stack));
        known.map(|last| StackLine::format(last, self.settings.folders())).unwrap_or_default()
    }

    /// Records the specs that already match the Compose files as deployed, for a plan without
    /// changes.
    fn keep_unchanged(&mut self, plan: &StackPlan) {
        let at = self.now.shifted(self.link.skew);
        let deploy = StackDeploy { at, who: Some(self.settings.who.as_str().into()) };
        let specs = plan.unchanged_services(&deploy);
        if !self.is_read_only() && !specs.is_empty() {
            self.command(Command::KeepSpecs(specs));
        }
        if let Some(undone) = plan.undone.clone().filter(|_| !self.is_read_only()) {
            self.command(Command::KeepUndone(undone));
        }
    }
}

impl Workspace<'_> {
    pub(in crate::ui) fn ask_for_files(&mut self, stack: Option<&str>) {
        let line = self.cluster.last_files(stack);
        let prompt = StackPrompt::new(stack, LineEditor::with(&line));
        self.popups.push(Popup::StackFiles(prompt));
        if stack.is_some() {
            self.cluster.command(Command::DeployedFiles);
        }
    }

    /// Stores the files of each stack's last deploy, which may have come from another skep process.
    /// An open prompt is updated with them unless the user has edited it.
    pub(in crate::ui) fn deployed_files(&mut self, files: Vec<DeployedFiles>) {
        let prompt = match self.popups.last_mut() {
            Some(Popup::StackFiles(prompt)) if prompt.waiting.is_none() => Some(prompt),
            _ => None,
        };
        let offers = |one: &&mut StackPrompt, cluster: &Cluster| {
            one.input.text() == cluster.last_files(one.stack.as_deref())
        };
        let prompt = prompt.filter(|one| one.stack.is_some() && offers(one, self.cluster));
        self.cluster.remembered.files = files;
        if let Some(prompt) = prompt {
            prompt.input = LineEditor::with(&self.cluster.last_files(prompt.stack.as_deref()));
        }
    }

    pub(in crate::ui) fn record_stack(&mut self, wish: StackWish) {
        let token = self.cluster.token();
        match self.popups.last_mut() {
            Some(Popup::StackFiles(prompt)) => prompt.waiting = Some(token),
            // An automatic replan must not take keyboard focus until the plan is ready.
            _ if wish.notice.is_some() => {}
            _ => {
                let what = format!("stack {}", wish.request.stack());
                self.popups.push(Popup::Waiting(Waiting { token, what, verb: "Reading" }));
            }
        }
        self.cluster.command(Command::RecordStack(token, wish.request.clone()));
        self.cluster.operations.stack_plan = Some((token, wish));
    }

    pub(in crate::ui) fn end_recording(&mut self) {
        self.cluster.operations.stack_plan = None;
        self.cluster.command(Command::StopRecording);
    }

    /// Sends an approved stack plan and tracks it as a single action.
    pub(in crate::ui) fn send_stack(&mut self, approved: ApprovedStack, request: StackRequest) {
        let begun = self.cluster.now.shifted(self.cluster.link.skew);
        let stack = approved.plan().stack.clone();
        let steps = approved.plan().steps();
        let targets: Vec<Target> = steps.iter().map(|step| step.target.clone()).collect();
        let stacks = &self.cluster.operations.stacks;
        let is_sent = |one: &&StackUnderWay| one.follow.stack == stack && !one.follow.is_sent();
        let busy = self.is_busy_with(&targets).or_else(|| {
            let one = stacks.iter().find(is_sent)?;
            Some(format!("nothing was sent: {} is still in progress", one.follow.title))
        });
        if let Some(why) = busy {
            return self.cluster.notice(why);
        }
        if let Some(deployed) = request.deployed_files(approved.plan().watch().is_some()) {
            let known = &mut self.cluster.remembered.files;
            known.retain(|one| one.stack != stack);
            known.insert(0, deployed.clone());
            self.cluster.command(Command::KeepFiles(deployed));
        }
        let mut follow = StackFollow::new(
            &stack,
            request.title(approved.plan().watch().is_some()),
            steps,
            begun,
        );
        let mut policies = approved.plan().own_policies();
        let operations = &mut self.cluster.operations;
        if matches!(request, StackRequest::OwnPolicies { .. })
            && let Some(earlier) = operations.stacks.iter().find(|one| one.follow.stack == stack)
        {
            follow.succeed(&earlier.follow);
            policies.clone_from(&earlier.policies);
        }
        // Track only the most recent action on each object.
        operations.follows.retain(|follow| !targets.contains(&follow.target));
        operations.stacks.retain(|one| one.follow.stack != stack);
        operations.stacks.push(StackUnderWay { follow, request, policies });
        self.popups.clear();
        self.screens.clear_marks();
        self.cluster.command(Command::Deploy(Box::new(approved)));
    }
}
