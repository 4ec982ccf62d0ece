//! Deploys, rolls back and removes stacks: prompts for the files, shows the plan and
//! tracks the result.

use std::path::PathBuf;

use skep_action::plan::{Change, NodeChange};
use skep_cluster::Subject;
use skep_session::{
    Command, DeployedFiles, Session, StackRequest,
    lifecycle::{Reading, Request, StackOptions},
};

use crate::{
    operate::{Operator, pending::Step},
    popup::{
        ArgumentForm, Popup, WaitGuard, Waiting,
        form::{Purpose, deploy_args::DeployArgs},
        review::OperationReview,
    },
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
            [Subject::Container(node, id)] => self.remove_container(node, id),
            [Subject::Container(..), ..] => self.prune_selected(selection, None),
            [Subject::Node(_), ..] => self.plan(selection, Change::Node(NodeChange::Remove)),
            _ => self.plan(selection, Change::Remove),
        }
    }

    fn remove_stack(&mut self, name: String) {
        self.start(StackRequest::Removal(name));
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
        self.start(StackRequest::Undo(stack, written));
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
            if let Err(error) = self.cluster.model.store().find_stack(rest) {
                return Some(Err(error.to_string()));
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
            self.plan_deploy(request, line.flags.canary, can_apply);
        }
        Some(Ok(()))
    }

    /// Plans a deploy. Without `can_apply`, the plan is only shown.
    pub(crate) fn plan_deploy(&mut self, request: StackRequest, is_canary: bool, can_apply: bool) {
        let canary = is_canary.then_some(self.cluster.settings.canary_duration);
        let options = StackOptions { canary, ..request.into() };
        let mut review = self.new_operation(Request::Stack(options));
        review.is_preview = !can_apply;
        self.resume(review);
    }

    /// Returns the deploy form, filled in with the arguments of the stack's last deploy.
    fn deploy_form(&self, stack: Option<&str>, can_apply: bool) -> Option<ArgumentForm> {
        let last =
            self.cluster.popup_memory.files.iter().find(|last| Some(&*last.stack) == stack)?;
        let line = DeployArgs::format(last, self.cluster.settings.base_dirs());
        Some(ArgumentForm::deploy(stack, can_apply, &DeployArgs::parse(&line, true).ok()?))
    }

    pub(crate) fn prompt_for_files(&mut self, stack: Option<&str>) {
        self.open_deploy_form(stack, true);
    }

    fn open_deploy_form(&mut self, stack: Option<&str>, can_apply: bool) {
        let empty = || ArgumentForm::deploy(stack, can_apply, &DeployArgs::default());
        let form = self.deploy_form(stack, can_apply).unwrap_or_else(empty);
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
        if let Some(Popup::Arguments(form)) = self.popups.last()
            && let Purpose::Deploy { stack, can_apply } = &form.purpose
            && !form.is_edited
            && let Some(current) = self.deploy_form(stack.as_deref(), *can_apply)
        {
            self.popups.pop();
            self.popups.push(Popup::Arguments(Box::new(current)));
        }
    }

    /// Has the session record the inputs of a stack plan.
    pub(super) fn record_stack(&mut self, request: StackRequest, review: OperationReview) {
        let guard = match self.popups.last_mut() {
            // A plan that follows a conflict must not take keyboard focus until it is ready.
            _ if review.operation.has_written() => None,
            Some(Popup::Arguments(form)) => {
                Some(form.waiting.insert(WaitGuard::default()).downgrade())
            }
            Some(Popup::Content(prompt)) => {
                Some(prompt.waiting.insert(WaitGuard::default()).downgrade())
            }
            _ => {
                let description = match &request {
                    StackRequest::Silence(_) => "the silences".to_owned(),
                    request => format!("stack {}", request.stack()),
                };
                let indicator = Waiting::new("Reading", description);
                let guard = indicator.guard.downgrade();
                self.popups.push(Popup::Waiting(indicator));
                Some(guard)
            }
        };

        let mut recording = self.cluster.call(Session::record_stack, request);
        let poll = move |_: &mut _| recording.take();
        self.pending.recording = Some(Step::new(guard, poll, |operator, recorded| {
            operator.end_wait_of_form(recorded.is_ok());
            operator.provide(review, recorded.map(Reading::Recording).into());
        }));
    }

    /// Lets the form or the prompt that has waited for a recording accept input again.
    fn end_wait_of_form(&mut self, is_recorded: bool) {
        match self.popups.last_mut() {
            Some(Popup::Content(prompt)) => prompt.waiting = None,
            // A form that the user has typed in stays below the plan, so that Esc returns to it.
            Some(Popup::Arguments(form)) if form.waiting.is_some() => {
                form.waiting = None;
                if std::mem::take(&mut form.is_from_command) && is_recorded {
                    self.popups.pop();
                }
            }
            _ => {}
        }
    }

    /// Requests a directory listing, for path completion or a default file.
    pub(crate) fn list_dir(&mut self, dir: PathBuf) {
        let entries = self.cluster.call(Session::list_directory, dir);
        match self.popups.last_mut() {
            Some(Popup::Arguments(form)) => form.listing = entries,
            Some(Popup::Content(prompt)) => prompt.completing = entries,
            _ => {}
        }
    }
}
