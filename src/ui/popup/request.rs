//! What a popup can ask for after it has handled input. A popup changes only its own state, and
//! the workspace performs the rest.

use std::path::PathBuf;

use crossterm::event::KeyEvent;
use serde_json::Value;
use skep_action::plan::{
    Approved, ApprovedForward, ApprovedProbes, ApprovedSwarmChange, Change, Document, ForwardPlan,
    HostShellPlan, PluginPlan, ShellPlan, SilenceRequest, Suggestion, Target,
    cleanup::ApprovedCleanup, maintenance::MaintenanceRequest, task::VolumeRead,
};
use skep_cluster::{ConfigId, NodeId, ServiceId, Subject, grant::ClusterNo};
use skep_config::{PluginMode, Theme};
use skep_session::{StackRequest, lifecycle::Request};
use skep_triage::{Problem, Quiet};

use crate::{
    actions::ActionKind,
    popup::{
        Help, Popup,
        form::FormPurpose,
        review::{OperationReview, PruneRequest, Review},
    },
    state::{effect::Effect, external_edit::EditRequest},
};

/// A request from a popup to the workspace below it.
pub(crate) enum PopupRequest {
    /// Starts or continues an operation.
    Operate(OperatorRequest),
    /// Performs an action on the selection.
    Act(ActionKind),
    /// Performs an action on the given service.
    ActOnService(ActionKind, ServiceId),
    /// Performs an action as if the cursor were on the given object.
    ActOnSubject(ActionKind, Subject),
    /// Runs a palette command. `shortcut` is its key, which is shown as a tip unless it is empty.
    RunCommand {
        command: String,
        shortcut: String,
    },
    StartPlugin(Box<Approved<PluginPlan>>, PluginMode),

    /// Opens another popup.
    Open(Box<Popup>),
    OpenHelp(Help),
    OpenLogs(Subject),
    OpenYaml(Subject),
    /// Compares a config with its predecessor.
    CompareConfig(ConfigId),
    /// Opens the view that lists the object, and selects the object.
    ShowObject(Subject),
    OpenCluster(ClusterNo),

    /// Sets the filter of the focused list.
    SetFilter(String),
    /// Sets the text to highlight in the log.
    SetHighlight(String),
    /// Sets the text to search for on the topmost page, or else in the preview.
    SearchPage(String),
    /// Shows the theme that is highlighted in the palette.
    PreviewTheme,
    /// Ends the preview of a theme.
    RestoreTheme(Theme),

    ShowToast(String),
    ShowStickyToast(String),
    ShowWarning(String),
    /// Reports that the key has no effect here, if it has one in another view.
    ShowUnboundKey(KeyEvent),
    /// Copies `text`. The toast names it as `description`, and adds `note`.
    Copy {
        text: String,
        description: String,
        note: &'static str,
    },
    MeasureDisk(NodeId),
    /// Acknowledges or mutes a problem for this user.
    Suppress(Box<Problem>, Quiet),
    /// Opens the user's editor. The result goes to the topmost popup.
    EditExternally(EditRequest),
    /// Passes an effect to the event loop.
    Effect(Effect),
}

/// A step of an operation that a popup asks for.
pub(crate) enum OperatorRequest {
    /// Opens the YAML editor for a service.
    EditService(Subject),
    /// Opens the YAML editor with a spec that the user has already edited.
    ResumeInEditor(Document, Value),
    /// Opens the form for a service that has already been read.
    OpenForm(Document, FormPurpose),
    /// Reads a service, and then opens its form.
    ReadForForm(ServiceId, FormPurpose),
    OpenEmptyForm,
    PromptForImage(ServiceId),
    /// Prompts for the Compose files of the named stack.
    PromptForFiles(String),
    /// Prompts for the new content of a secret or config, optionally in the user's editor.
    RotateContent {
        subject: Subject,
        opens_editor: bool,
    },
    /// Lists a directory for the completion of a path.
    ListDirectory(PathBuf),
    /// Starts the operation that a plan recommends.
    FollowSuggestion(Suggestion),

    /// Starts an operation, which leads to its plan.
    Start(Request),
    /// Reads the target's current spec, and then plans a change.
    ReadAndPlan(Target, Change),
    /// Plans a change to an object that has already been read.
    PlanDocument(Document, Change),
    /// Plans to replace all tasks of a service.
    PlanRestart(Subject),
    /// Plans a deploy. Without `can_apply`, the plan is only shown.
    PlanDeploy {
        request: StackRequest,
        is_canary: bool,
        can_apply: bool,
    },
    PlanMaintenance(MaintenanceRequest),
    PlanPrune(PruneRequest),
    /// Lets the user mark containers and volumes, and then shows the plan again.
    MarkForPrune(PruneRequest),
    PlanSilence(SilenceRequest),
    /// Reads from a volume for the file browser, or shows the plan if that needs a confirmation.
    ReadVolume(VolumeRead),
    /// Starts a forward, or shows its plan if it needs a confirmation.
    OpenForward(ForwardPlan),
    /// Shows a plan that edits no spec.
    Review(Box<dyn Review>),

    /// Continues an operation, such as one that the user has confirmed.
    Resume(Box<OperationReview>),
    ChangeSwarm(ApprovedSwarmChange),
    StartCleanup(ApprovedCleanup),
    StartForward(ApprovedForward),
    StartProbe(ApprovedProbes),
    StartShell(Approved<ShellPlan>),
    StartHostShell(Approved<HostShellPlan>),
}

impl OperatorRequest {
    pub(crate) fn review(review: impl Review + 'static) -> Self {
        Self::Review(Box::new(review))
    }
}

impl From<OperatorRequest> for PopupRequest {
    fn from(request: OperatorRequest) -> Self {
        Self::Operate(request)
    }
}
