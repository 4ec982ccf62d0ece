//! Deploys, rolls back and removes stacks: prompts for the files, shows the plan and tracks the
//! result.

use std::path::PathBuf;

use skep_action::{
    follow::{Phase, PlanEvent, PlanTracker, Stop, StopCause},
    plan::{ApprovedStack, Change, NodeChange, Recording, Target},
};
use skep_cluster::Subject;
use skep_session::{
    Command, DeployedFiles, Outcome, Record, StackRequest, Token, start_deploy, unchanged_records,
};

use super::Operator;
use crate::{
    app::{cluster::Cluster, settings::StackPlanOptions},
    input::deploy_args::DeployArgs,
    operate::operations::StackOperation,
    popup::{ArgumentForm, Popup, Waiting, form::Purpose, review::StackReview},
};

const SINGLE_STACK_HINT: &str = "Select a single stack. Esc clears the marks.";
/// The usage of the palette's stack commands.
const USAGE: &str = "stack deploy FILE… [NAME], stack plan FILE… [NAME], stack rm NAME";

impl Operator<'_> {
    /// Redeploys the selected stack, or prompts for an image if services are selected.
    pub(crate) fn update(&mut self, selection: &[Subject]) {
        match selection {
            [Subject::Stack(name)] if !name.is_empty() => {
                let name = name.to_string();
                self.prompt_for_files(Some(&name));
            }
            [Subject::Stack(_), _, ..] => self.cluster.show_toast(SINGLE_STACK_HINT),
            _ => self.prompt_for_image(selection),
        }
    }

    /// Plans the removal of the selected objects.
    pub(crate) fn remove(&mut self, selection: &[Subject]) {
        match selection {
            [Subject::Stack(name)] if name.is_empty() => {
                self.cluster.show_toast("These services don't belong to a stack.");
            }
            [Subject::Stack(name)] => {
                let name = name.to_string();
                self.remove_stack(name);
            }
            [Subject::Stack(_), _, ..] => self.cluster.show_toast(SINGLE_STACK_HINT),
            [] => self.cluster.show_toast("Nothing is selected to remove."),
            [Subject::Volume(_), ..] => self.remove_volume(selection),
            [Subject::Node(_), ..] => self.plan(selection, Change::Node(NodeChange::Remove)),
            _ => self.plan(selection, Change::Remove),
        }
    }

    fn remove_stack(&mut self, name: String) {
        let request = StackRequest::Removal(name);
        self.plan_stack(StackPlanOptions::new(request));
    }

    /// Plans the rollback of the most recent deploy that can be rolled back.
    pub(crate) fn roll_back_deploy(&mut self) {
        let failed = self.cluster.operations.stack_to_roll_back();
        let Some((stack, written)) = failed.and_then(|operation| {
            Some((
                operation.request.stack().to_owned(),
                operation.follow.undoable_objects()?.clone(),
            ))
        }) else {
            return;
        };
        let request = StackRequest::Undo(stack, written);
        self.plan_stack(StackPlanOptions::new(request));
    }

    /// Runs a `stack` palette command. Returns `None` if `rest` does not start with a known verb.
    pub(crate) fn stack_command(&mut self, rest: &str) -> Option<Result<(), String>> {
        let (verb, rest) = rest.split_once(' ').unwrap_or((rest, ""));
        let rest = rest.trim();
        let can_apply = match verb {
            "plan" => false,
            "deploy" | "rm" | "stop" | "start" => true,
            _ => return None,
        };
        if can_apply && self.cluster.is_read_only() {
            return Some(Err("Read-only: changes are disabled.".into()));
        }
        if matches!(verb, "stop" | "start") {
            if rest.is_empty() {
                return Some(Err(format!("Missing stack name. Usage: stack {verb} NAME")));
            }
            if self.cluster.model.store().relations().stack(rest).is_none() {
                return Some(Err(format!("No such stack: {rest}")));
            }
            self.popups.pop();
            let change = if verb == "stop" { Change::Stop } else { Change::Start };
            self.plan(&[Subject::Stack(rest.into())], change);
            return Some(Ok(()));
        }
        if verb == "rm" {
            if rest.is_empty() {
                return Some(Err(format!("Missing stack name. Usage: {USAGE}")));
            }
            self.popups.pop();
            self.remove_stack(rest.to_owned());
            return Some(Ok(()));
        }
        let mut line = match DeployArgs::parse(rest, false) {
            Ok(line) => line,
            Err(reason) => return Some(Err(reason)),
        };
        self.popups.pop();
        if line.files.is_empty() {
            self.open_deploy_form(line.name.as_deref(), can_apply);
            return Some(Ok(()));
        }
        // Without a stack name, the form stays open and suggests the directory's name.
        let dirs = self.cluster.settings.base_dirs();
        let request = line.request(None, dirs).ok().filter(|_| line.name.is_some());
        line.name = line.stack(dirs);
        let mut form = ArgumentForm::deploy(None, can_apply, &line);
        form.is_from_command = request.is_some();
        self.popups.push(Popup::Arguments(Box::new(form)));
        if let Some(request) = request {
            let is_canary = line.canary;
            self.plan_stack(StackPlanOptions {
                can_apply,
                is_canary,
                ..StackPlanOptions::new(request)
            });
        }
        Some(Ok(()))
    }

    /// Handles a finished recording and shows the plan built from it.
    pub(crate) fn stack_recorded(
        &mut self,
        token: Token,
        recorded: Result<Box<Recording>, String>,
    ) {
        let pending = self.cluster.operations.stack_plan.take_if(|(t, _)| *t == token);
        let Some((_, options)) = pending else { return };
        self.close_waiting_popup(token);
        if let Some(Popup::Content(prompt)) = self.popups.last_mut()
            && prompt.waiting.take().is_some()
            && let Err(reason) = &recorded
        {
            prompt.error = Some(reason.clone());
            return;
        }
        let prompt = match self.popups.last_mut() {
            Some(Popup::Arguments(prompt)) if prompt.waiting == Some(token) => Some(prompt),
            _ => None,
        };
        match (recorded, prompt) {
            (Err(reason), Some(prompt)) => {
                prompt.waiting = None;
                prompt.error = Some(reason);
                prompt.is_from_command = false;
            }
            (Err(reason), None) => self.cluster.show_warning(reason),
            (Ok(recording), prompt) => {
                // If the user typed in the prompt, it stays below the plan so that Esc returns to
                // it.
                match prompt {
                    Some(prompt) if prompt.is_from_command => drop(self.popups.pop()),
                    Some(prompt) => prompt.waiting = None,
                    None => {}
                }
                let can_apply = options.can_apply;
                let notice = options.notice.clone();
                let review = StackReview::new(self.cluster, *recording, options);
                if can_apply && !review.plan.has_changes() && !self.cluster.is_read_only() {
                    let user = &self.cluster.settings.user;
                    let now = self.cluster.now();
                    let records = unchanged_records(&review.plan, user, now);
                    self.cluster.send_commands(records.into_iter().map(Command::Store));
                }
                self.review(review, notice);
            }
        }
    }

    /// Handles the outcome of one step of a stack plan.
    pub(crate) fn stack_outcome(&mut self, target: &Target, outcome: Outcome) {
        let mut stacks = self.cluster.operations.stacks.iter_mut();
        let Some(operation) = stacks.find(|operation| operation.follow.expects(target)) else {
            return;
        };
        let started_at = operation.follow.started_at;
        let step = operation.follow.next_step().cloned();
        let event = operation.follow.record_outcome(target, outcome.clone());
        let new_plan = match &event {
            Some(PlanEvent::Stopped(stop)) => operation.replan_after(stop),
            _ => None,
        };
        if let Some(step) = &step {
            self.cluster.record_outcome(started_at, step, &outcome);
        }
        if let Some(PlanEvent::Applied { warnings, .. }) = event
            && !warnings.is_empty()
        {
            self.cluster.show_sticky_toast(warnings.join("; "));
        }
        // Don't replace a plan that the user is waiting for.
        if let Some(options) = new_plan.filter(|_| self.cluster.operations.stack_plan.is_none()) {
            self.plan_stack(options);
        }
    }

    /// Returns an error message if a write to one of `targets` is already in flight.
    fn busy_message(&self, targets: &[Target]) -> Option<String> {
        let sending = self.cluster.operations.follows.iter().filter(|f| f.phase == Phase::Sending);
        let busy = sending.into_iter().find(|follow| targets.contains(&follow.target));
        busy.map(|follow| format!("nothing was sent: {} is already being updated", follow.name))
    }
}

impl StackOperation {
    /// Returns the plan to offer next, if a new plan can get past `stop`.
    fn replan_after(&self, stop: &Stop) -> Option<StackPlanOptions> {
        let mut request = self.request.clone();
        let reason = match (&stop.cause, &mut request) {
            (StopCause::Outdated, _) => stop.reason.clone(),
            (StopCause::ChangedSecret(name), StackRequest::Deploy(_, rotation)) => {
                rotation.secrets.push(name.clone());
                format!("The file for secret {name} has changed, so a new version is needed")
            }
            _ => return None,
        };
        let (applied, total) = self.follow.write_progress();
        let notice = Some(format!("{reason}. Applied {applied} of {total} steps. New plan:"));
        let is_canary = matches!(request, StackRequest::Deploy(..)) && self.follow.is_canary();
        Some(StackPlanOptions { notice, is_canary, ..StackPlanOptions::new(request) })
    }
}

impl Cluster {
    /// Returns the deploy form, filled in with the arguments of the stack's last deploy.
    fn deploy_form(&self, stack: Option<&str>, can_apply: bool) -> Option<ArgumentForm> {
        let last = self.popup_memory.files.iter().find(|last| Some(&*last.stack) == stack)?;
        let line = DeployArgs::format(last, self.settings.base_dirs());
        Some(ArgumentForm::deploy(stack, can_apply, &DeployArgs::parse(&line, true).ok()?))
    }
}

impl Operator<'_> {
    pub(crate) fn prompt_for_files(&mut self, stack: Option<&str>) {
        self.open_deploy_form(stack, true);
    }

    fn open_deploy_form(&mut self, stack: Option<&str>, can_apply: bool) {
        let empty = || ArgumentForm::deploy(stack, can_apply, &DeployArgs::default());
        let form = self.cluster.deploy_form(stack, can_apply).unwrap_or_else(empty);
        self.popups.push(Popup::Arguments(Box::new(form)));
        if stack.is_some() {
            self.cluster.send_command(Command::DeployedFiles);
        }
        self.list_dir(self.cluster.settings.base_dirs().absolute(""));
    }

    /// Stores the files of each stack's last deploy, which may have come from another skep process.
    /// An open form is updated with them unless the user has edited it.
    pub(crate) fn handle_deployed_files(&mut self, files: Vec<DeployedFiles>) {
        self.cluster.popup_memory.files = files;
        if let Some(Popup::Arguments(form)) = self.popups.last_mut()
            && let Purpose::Deploy { stack, can_apply } = &form.purpose
            && !form.is_edited
            && let Some(current) = self.cluster.deploy_form(stack.as_deref(), *can_apply)
        {
            **form = current;
        }
    }

    /// Records the inputs of a stack plan, then shows the plan.
    pub(crate) fn plan_stack(&mut self, options: StackPlanOptions) {
        let token = self.cluster.new_token();
        match self.popups.last_mut() {
            Some(Popup::Arguments(form)) if options.notice.is_none() => form.waiting = Some(token),
            Some(Popup::Content(prompt)) if options.notice.is_none() => {
                prompt.waiting = Some(token)
            }
            // An automatic replan must not take keyboard focus until the plan is ready.
            _ if options.notice.is_some() => {}
            _ => {
                let description = match &options.request {
                    StackRequest::Silence(_) => "the silences".to_owned(),
                    request => format!("stack {}", request.stack()),
                };
                self.popups.push(Popup::Waiting(Waiting { token, description, verb: "Reading" }));
            }
        }
        self.cluster.send_command(Command::RecordStack(token, options.request.clone()));
        self.cluster.operations.stack_plan = Some((token, options));
    }

    /// Requests a directory listing, for path completion or a default file.
    pub(crate) fn list_dir(&mut self, dir: PathBuf) {
        let token = self.cluster.new_token();
        match self.popups.last_mut() {
            Some(Popup::Arguments(form)) => form.listing = Some(token),
            Some(Popup::Content(prompt)) => prompt.completing = Some(token),
            _ => {}
        }
        self.cluster.send_command(Command::ListDirectory(token, dir));
    }

    pub(crate) fn stop_recording(&mut self) {
        self.cluster.operations.stack_plan = None;
        self.cluster.send_command(Command::StopRecording);
    }

    /// Sends an approved stack plan and tracks it as a single action. Returns false if another
    /// write is still in flight.
    pub(crate) fn apply_stack_plan(
        &mut self,
        approved: ApprovedStack,
        request: StackRequest,
    ) -> bool {
        let started_at = self.cluster.manager_now();
        let stack = approved.plan().stack.clone();
        let steps = approved.plan().steps();
        let targets: Vec<Target> = steps.iter().map(|step| step.target.clone()).collect();
        let stacks = &self.cluster.operations.stacks;
        let is_sending = |operation: &&StackOperation| {
            operation.request.stack() == stack && !operation.follow.all_steps_finished()
        };
        let busy = self.busy_message(&targets).or_else(|| {
            let operation = stacks.iter().find(is_sending)?;
            Some(format!("nothing was sent: {} is still in progress", operation.follow.title))
        });
        if let Some(reason) = busy {
            self.cluster.show_warning(reason);
            return false;
        }
        if let Some(deployed) = request.deployed_files(approved.plan().monitor().is_some()) {
            let last_deploys = &mut self.cluster.popup_memory.files;
            last_deploys.retain(|files| files.stack != stack);
            last_deploys.insert(0, deployed.clone());
            self.cluster.send_command(Command::Store(Record::DeployedFiles(deployed)));
        }
        if !matches!(request, StackRequest::RestorePolicies { .. }) {
            self.cluster.watch_releases(&steps, matches!(request, StackRequest::Undo(..)));
        }
        let title = request.title(approved.plan().monitor().is_some());
        let mut follow =
            PlanTracker::new(title, steps, started_at).waiting_for(approved.plan().unconverged());
        let mut policies = approved.plan().original_policies();
        let operations = &mut self.cluster.operations;
        if matches!(request, StackRequest::RestorePolicies { .. })
            && let Some(earlier) =
                operations.stacks.iter().find(|operation| operation.request.stack() == stack)
        {
            follow.continue_from(&earlier.follow);
            policies.clone_from(&earlier.policies);
        }
        // Track only the most recent action on each object.
        operations.follows.retain(|follow| !targets.contains(&follow.target));
        operations.stacks.retain(|operation| operation.request.stack() != stack);
        let first = start_deploy(&mut follow, approved);
        operations.stacks.push(StackOperation { follow, request, policies });
        self.popups.clear();
        self.cluster.send_commands(first);
        true
    }
}
