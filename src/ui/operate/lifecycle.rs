//! The UI's front end for an [`Operation`]: it sends the reads to the session, opens the plan, and
//! hands the writes to the Actions panel.

use skep_action::{plan::Target, spec::registry_name};
use skep_session::{
    Command, Event, Reply, Session, StackRequest,
    lifecycle::{
        Approval, Attendance, Operation, OperationError, Proposal, Read, Reading, Request,
        Revision, State, join_reasons,
    },
};

use crate::{
    operate::{MAX_REASONS, Operator, maintenance::STEP_TIMEOUT, pending::Step},
    popup::{Popup, WaitGuard, Waiting, review::OperationReview},
};

impl Operator<'_> {
    /// Starts an operation, which leads to its plan.
    pub(crate) fn start(&mut self, request: impl Into<Request>) {
        let review = self.new_operation(request);
        self.resume(review);
    }

    /// Does what the state of the operation asks for. Returns true if that has sent its writes.
    pub(crate) fn resume(&mut self, mut review: OperationReview) -> bool {
        for notice in review.operation.take_notices() {
            self.cluster.show_sticky_toast(notice);
        }

        match review.operation.state().clone() {
            // The polled store is good enough for a plan, but not for the check before a write.
            State::Reading(Read::Cluster) if review.operation.is_confirmed() => {
                self.refresh(review)
            }
            State::Reading(Read::Cluster) if self.cluster.model.live().is_loaded() => {
                return self.provide(review, Reading::Cluster);
            }
            State::Reading(read) => self.request_read(read, review),
            State::Reviewing => self.show_plan(review),
            State::Approved => return self.send_writes(review.operation),
            State::Writing => {}
            State::Failed(OperationError::Job(reason)) => {
                self.cluster.show_warning(format!("Nothing was started: {reason}"));
            }
            State::Failed(OperationError::Download(error)) => self.report_failed_download(&error),
            State::Finished => self.report_no_writes(review, None),
            State::Failed(error) => self.report_no_writes(review, Some(error)),
        }
        false
    }

    /// Continues the operation with the result of its read.
    pub(super) fn provide(&mut self, mut review: OperationReview, reading: Reading) -> bool {
        review.operation.provide(reading, self.cluster.situation());
        self.resume(review)
    }

    /// Has the session read what a confirmed plan depends on.
    fn refresh(&mut self, review: OperationReview) {
        let subjects = review.operation.subjects(self.cluster.model.live());
        let (responder, refreshed) = Reply::channel();
        self.cluster.send_command(Command::Refresh(subjects, responder));
        let mut indicator = Waiting::new("Checking", "the plan against the current state");
        indicator.held_keys = Some(Vec::new());

        self.wait(indicator, refreshed, |operator, result| {
            // The keys apply only after a start, so that none of them can answer a new plan.
            let keys = operator.pending.typed_ahead.take();
            if let Err(reason) = result {
                operator.show_error(format!("Nothing was sent: {reason}"), true);
            } else if operator.provide_refreshed(review) {
                operator.pending.typed_ahead = keys;
            }
        });
    }

    /// Continues the operation with the refreshed state. Returns true if that has started its plan.
    fn provide_refreshed(&mut self, mut review: OperationReview) -> bool {
        review.operation.provide(Reading::Cluster, self.cluster.situation());
        if matches!(review.operation.state(), State::Reading(Read::Cluster)) {
            // The tasks are still loading, so another refresh would not help.
            self.request_read(Read::Cluster, review);
            return false;
        }
        self.resume(review)
    }

    /// Passes a response to the runner.
    pub(crate) fn handle_runner_event(&mut self, event: Event) {
        let now = self.cluster.manager_now();
        let store = self.cluster.model.live();
        let output = self.cluster.operations.runner.handle_event(event, store, now);
        self.cluster.handle_output(output);
        self.resume_returned();
    }

    /// Continues the operations that need another plan.
    pub(crate) fn resume_returned(&mut self) {
        for operation in std::mem::take(&mut self.cluster.operations.returned) {
            // Don't replace a stack's plan that the user is waiting for.
            if operation.stack_request().is_none() || self.pending.recording.is_none() {
                self.resume(operation.into());
            }
        }
    }

    fn request_read(&mut self, read: Read, review: OperationReview) {
        match read {
            Read::Cluster => self.wait_for_tasks(|operator| {
                operator.provide(review, Reading::Cluster);
            }),
            Read::Downloads(approved) => self.download_images(approved, review),
            Read::Recording(request) => self.record_stack(request, review),
            Read::Documents(targets) => self.read_documents(targets, review),
            Read::History(service) => {
                let description = format!("roll back {}", self.cluster.service_name(&service));
                let history = self.cluster.call(Session::versions, service);
                self.wait(Waiting::new("Reading", description), history, |operator, history| {
                    operator.provide(review, history.map(Reading::History).into());
                });
            }
            Read::Image { image, .. } => {
                let description = format!("the image in {}", registry_name(&image));
                let resolved = self.cluster.call(Session::resolve_image, image);
                self.wait(Waiting::new("Resolving", description), resolved, |operator, image| {
                    operator.provide(review, Reading::Image(image));
                });
            }
            Read::NodeFacts(query) => self.look_up(*query, |operator| {
                operator.provide(review, Reading::NodeFacts);
            }),
        }
    }

    fn read_documents(&mut self, targets: Vec<Target>, review: OperationReview) {
        let verb = match review.operation.requested_change() {
            Some((change, _)) => change.verb(),
            None => "the spec of",
        };
        let description = format!("{verb} {}", self.cluster.targets_label(&targets));
        let mut documents = self.cluster.call(Session::documents, targets);
        let then = |operator: &mut Operator<'_>, documents: Result<_, String>| {
            operator.reset_prompt();
            operator.provide(review, documents.map(Reading::Documents).into());
        };

        // A prompt shows the wait itself, and stays below the plan so that Esc returns to it.
        if let Some(Popup::ValuePrompt(prompt)) = self.popups.last_mut() {
            let guard = prompt.pending_request.insert(WaitGuard::default()).downgrade();
            self.pending.steps.push(Step::new(Some(guard), move |_| documents.take(), then));
        } else {
            self.wait(Waiting::new("Reading", description), documents, then);
        }
    }

    fn show_plan(&mut self, review: OperationReview) {
        let operation = &review.operation;
        if let Some(proposal) = operation.proposal()
            && !review.is_preview
            && !self.cluster.is_read_only()
        {
            let records =
                proposal.unchanged_records(&self.cluster.settings.user, self.cluster.now());
            self.cluster.send_commands(records.into_iter().map(Command::Store));
        }

        // The editor reopens below the plan, so that the user does not have to type the edit again.
        if let Some(Revision::Conflicted(_)) = operation.revision()
            && let Some((change, [document])) = operation.requested_change()
            && let Some(edited) = change.edited_spec()
        {
            self.resume_in_editor(document.clone(), edited.clone());
        }

        let notice = review.notice();
        self.show_review(Box::new(review), notice);
    }

    /// Explains why an operation has ended before a write. `error` is `None` if there was no need.
    fn report_no_writes(&mut self, review: OperationReview, error: Option<OperationError>) {
        let operation = &review.operation;
        let plan = match operation.proposal() {
            Some(Proposal::Change(plan)) => Some(plan),
            _ => None,
        };
        let is_refused = matches!(error, None | Some(OperationError::Refused(_)));
        let reason = match (&error, plan) {
            (Some(OperationError::Refused(reasons)), _) => join_reasons(reasons, MAX_REASONS),
            (Some(error), _) => error.to_string(),
            (None, plan) => join_reasons(plan.map_or(&[], |plan| &plan.skipped), MAX_REASONS),
        };

        if operation.has_written() {
            let now = self.cluster.manager_now();
            self.cluster.operations.runner.add_unwritten_targets(operation, now);
            if error.is_some() {
                self.cluster.show_warning(format!("Nothing more was sent: {reason}"));
            }
        } else if is_refused
            && plan.is_some_and(|plan| !plan.is_empty() || operation.revision().is_some())
        {
            // The plan shows what is blocked, or what has become of the one that was confirmed.
            let notice = review.notice();
            self.show_review(Box::new(review), notice);
        } else {
            self.show_error(reason, !is_refused);
        }
    }

    /// Shows `reason` in the popup that the request came from, or else in a toast.
    pub(super) fn show_error(&mut self, reason: String, is_sticky: bool) {
        match self.popups.last_mut() {
            Some(Popup::ValuePrompt(prompt)) => prompt.error = Some(reason),
            Some(Popup::Editor(editor)) => editor.show_error(reason),
            Some(Popup::Form(form)) => form.error = Some(reason),
            Some(Popup::NewNetwork(prompt)) => prompt.error = Some(reason),
            Some(Popup::Content(prompt)) => prompt.error = Some(reason),
            Some(Popup::Arguments(form)) => form.error = Some(reason),
            _ if is_sticky => self.cluster.show_warning(reason),
            _ => self.cluster.show_toast(reason),
        }
    }

    /// Sends the writes of an approved operation, and tracks them. Returns false if another
    /// operation of this process is still writing to the same objects.
    fn send_writes(&mut self, mut operation: Operation) -> bool {
        if let Some(approved) = operation.approved_job() {
            self.start_job(approved);
            return true;
        }

        let Some(writes) = operation.take_writes(self.cluster.model.live()) else { return false };
        if let Err(busy) = self.cluster.operations.runner.check_not_busy(&writes, &operation) {
            self.cluster.show_warning(busy.to_string());
            return false;
        }

        if let Some(deployed) = &writes.deployed_files {
            let last_deploys = &mut self.cluster.popup_memory.files;
            last_deploys.retain(|files| files.stack != deployed.stack);
            last_deploys.insert(0, deployed.clone());
        }
        let is_maintenance = matches!(writes.approval, Some(Approval::Maintenance(_)));
        match operation.stack_request() {
            Some(StackRequest::RestorePolicies { .. }) => {}
            Some(StackRequest::Undo(..)) => self.cluster.watch_releases(&writes.steps, true),
            None if is_maintenance => {}
            Some(_) | None => self.cluster.watch_releases(&writes.steps, false),
        }
        // A plan without writes only resumes the tracking, and the user may be busy with another.
        if writes.approval.is_some() {
            self.popups.clear();
        }

        let now = self.cluster.manager_now();
        let output = self.cluster.operations.runner.start(writes, operation, STEP_TIMEOUT, now);
        self.cluster.handle_output(output);
        if is_maintenance {
            self.cluster.update_operations();
        }
        true
    }

    pub(crate) fn new_operation(&self, request: impl Into<Request>) -> OperationReview {
        let cluster = &*self.cluster;
        let mut operation =
            Operation::new(cluster.no, request.into(), Attendance::Attended, cluster.situation());
        operation.set_pre_pull(cluster.settings.pre_pull);
        operation.into()
    }
}
