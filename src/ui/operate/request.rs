//! Performs the step of an operation that a popup asks for.

use skep_action::plan::Change;
use skep_cluster::Subject;

use crate::{actions::ActionKind, operate::Operator, popup::request::OperatorRequest};

impl Operator<'_> {
    /// Performs `request`. Returns true if that has applied an operation to the marked rows.
    pub(crate) fn perform(&mut self, request: OperatorRequest) -> bool {
        match request {
            OperatorRequest::EditService(service) => self.edit(&[service], ActionKind::Edit),
            OperatorRequest::ResumeInEditor(document, spec) => {
                self.resume_in_editor(document, spec)
            }
            OperatorRequest::OpenForm(document, purpose) => self.open_form(document, purpose),
            OperatorRequest::ReadForForm(id, purpose) => self.read_for_form(id, purpose),
            OperatorRequest::OpenEmptyForm => self.open_empty_form(),
            OperatorRequest::PromptForImage(id) => self.prompt_for_image(&[Subject::Service(id)]),
            OperatorRequest::PromptForFiles(stack) => self.prompt_for_files(Some(&stack)),
            OperatorRequest::RotateContent { subject, opens_editor } => {
                self.rotate_content(&[subject], opens_editor)
            }
            OperatorRequest::ListDirectory(dir) => self.list_dir(dir),
            OperatorRequest::FollowSuggestion(suggestion) => self.follow(&suggestion),

            OperatorRequest::Start(request) => self.start(request),
            OperatorRequest::ReadAndPlan(target, change) => {
                self.read_and_plan(vec![target], change)
            }
            OperatorRequest::PlanDocument(document, change) => self.plan_document(document, change),
            OperatorRequest::PlanRestart(service) => self.plan(&[service], Change::Force),
            OperatorRequest::PlanDeploy { request, is_canary, can_apply } => {
                self.plan_deploy(request, is_canary, can_apply)
            }
            OperatorRequest::PlanMaintenance(request) => self.plan_maintenance(request),
            OperatorRequest::PlanPrune(request) => self.read_for_prune(request),
            OperatorRequest::MarkForPrune(request) => self.read_for_marking(request),
            OperatorRequest::PlanSilence(request) => self.plan_silence(request),
            OperatorRequest::ReadVolume(read) => self.read_volume(read),
            OperatorRequest::OpenForward(plan) => self.open_forward(plan),
            OperatorRequest::Review(review) => self.show_review(review, None),

            OperatorRequest::Resume(review) => return self.resume(*review),
            OperatorRequest::StartCleanup(approved) => {
                self.start_cleanup(approved);
                return true;
            }
            OperatorRequest::ChangeSwarm(approved) => self.change_swarm(approved),
            OperatorRequest::StartForward(approved) => self.start_forward(approved),
            OperatorRequest::StartProbe(approved) => self.start_probe(approved),
            OperatorRequest::StartShell(approved) => self.start_shell(approved),
            OperatorRequest::StartHostShell(approved) => self.start_host_shell(approved),
        }
        false
    }
}
