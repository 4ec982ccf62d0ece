//! Decides which actions apply to the current selection. The footer and help show only those.

use skep_action::plan::Target;
use skep_cluster::{Service, Store, Subject, TaskId};

use crate::{
    actions::{Action, ActionKind, KeyContext, Requirement, views::View},
    screen::{
        screen_state::{ScreenState, services_in},
        tasks::TaskScope,
    },
};

impl ScreenState<'_> {
    /// Returns true if `action` is currently available. Write actions never are in read-only mode.
    pub(crate) fn is_available(&self, action: &Action) -> bool {
        let context = self.context();
        if (action.writes && self.cluster.is_read_only()) || !action.contexts.contains(&context) {
            return false;
        }
        if let Some(available) = self.screen().is_action_enabled(action.kind, self.cluster) {
            return available;
        }
        let subject = || self.subject();
        let has_selection = match action.requires {
            Requirement::Nothing => true,
            Requirement::Rows => context != KeyContext::Log || self.screens.logs.log.is_some(),
            Requirement::Problem => {
                self.screens.focus() == View::Problems
                    && self.screens.problems.problem(self.cluster).is_some()
            }
            Requirement::Node if action.kind == ActionKind::Activate && self.is_on_stopped() => {
                true
            }
            Requirement::Node => matches!(subject(), Some(Subject::Node(_))),
            Requirement::Removable => subject().is_some_and(|subject| match &subject {
                Subject::Stack(name) => !name.is_empty(),
                Subject::Volume(_) | Subject::Container(..) => true,
                _ => Target::from_subject(&subject).is_some(),
            }),
            Requirement::NodeOrTask => {
                matches!(subject(), Some(Subject::Node(_) | Subject::Task(..)))
            }
            Requirement::Task if action.kind == ActionKind::Shell => {
                subject().is_some_and(|subject| {
                    matches!(subject, Subject::Node(_))
                        || self.cluster.model.shell_task(&subject).is_some()
                })
            }
            Requirement::Task => self.selected_task().is_some(),
            Requirement::Object => subject().is_some(),
            Requirement::Service if is_rotation(action.kind, subject().as_ref()) => true,
            Requirement::Service => {
                matches!(
                    subject(),
                    Some(Subject::Service(_) | Subject::Task(..) | Subject::Stack(_))
                )
            }
        };
        has_selection && self.meets_preconditions(action.kind)
    }

    /// Returns true if the cursor is on a stopped service, or on a stack that has one.
    pub(crate) fn is_on_stopped(&self) -> bool {
        has_stopped_service(self.subject().as_slice(), self.cluster.model.store())
    }

    /// Returns the task that corresponds to the selected object.
    fn selected_task(&self) -> Option<TaskId> {
        self.cluster.model.task_of(&self.subject()?)
    }

    /// Checks the preconditions that are specific to `act`.
    fn meets_preconditions(&self, act: ActionKind) -> bool {
        let screens = self.screens;
        let cluster = self.cluster;
        if let Some(available) = self.screen().is_action_enabled(act, cluster) {
            return available;
        }
        let rows = self.screen().rows();
        match act {
            ActionKind::GoTo(View::Overview) => {
                screens.view != View::Overview || screens.overview.zoomed
            }
            ActionKind::GoTo(View::Tasks) => {
                screens.view != View::Tasks || screens.tasks.scope != TaskScope::All
            }
            ActionKind::GoTo(View::Usage) => !screens.shows_usage,
            ActionKind::GoTo(view) => {
                screens.view != view || screens.shows_usage || screens.disk_node.is_some()
            }
            ActionKind::NextCluster | ActionKind::PreviousCluster => cluster.others.names.len() > 1,
            ActionKind::Back => self.multi_cluster.active.is_some() || screens.can_go_back(),
            ActionKind::LastView => self.multi_cluster.active.is_some() || screens.last.is_some(),
            ActionKind::PreviousLog => !matches!(self.subject(), Some(Subject::Stack(_))),
            ActionKind::Prune => matches!(
                screens.focus(),
                View::Nodes | View::Images | View::Containers | View::Volumes
            ),
            ActionKind::NextIncident => cluster.settings.is_demo_paced,
            ActionKind::MeasureVolumes => {
                screens.view == View::Volumes
                    || screens.main_view() == View::Nodes && screens.view != View::Map
            }
            ActionKind::Recover => {
                !cluster.operations.unfinished.is_empty()
                    || cluster.operations.has_running_job()
                    || cluster.model.live().services().any(|s| s.transfer_target().is_some())
            }
            ActionKind::BackUpVolume if let Some(Subject::Service(id)) = self.subject() => {
                cluster.model.store().service(&id).is_some_and(|s| s.only_named_volume().is_some())
            }
            ActionKind::BrowseVolume | ActionKind::BackUpVolume | ActionKind::RestoreVolume => {
                matches!(self.subject(), Some(Subject::Volume(_)))
            }
            ActionKind::CopyImage => self.screen().selected_image().is_some(),
            ActionKind::PortForward => cluster.forward_target(self.subject().as_ref()).is_ok(),
            ActionKind::MoveService => match self.subject() {
                Some(Subject::Service(id) | Subject::Task(_, id)) => {
                    cluster.model.store().service(&id).is_some_and(|s| s.local_volume().is_some())
                }
                _ => false,
            },
            ActionKind::Create => {
                matches!(
                    screens.focus(),
                    View::Services | View::Networks | View::Secrets | View::Configs
                )
            }
            ActionKind::Start => self.is_on_stopped(),
            ActionKind::Zoom => screens.can_zoom(),
            ActionKind::PreviousTab | ActionKind::NextTab => screens.has_tabs(),
            ActionKind::TogglePreview => screens.previewed_list().is_some(),
            ActionKind::RestartTask | ActionKind::CopyFiles => {
                self.selected_task().is_some_and(|id| {
                    let store = cluster.model.live();
                    store.task(&id).is_some_and(|task| store.is_running(task))
                })
            }
            ActionKind::Compare => {
                matches!(self.subject(), Some(Subject::Config(_)))
                    || matches!(self.action_targets()[..], [Subject::Stack(_), Subject::Stack(_)])
            }
            ActionKind::CheckNetwork => matches!(self.subject(), Some(Subject::Network(_))),
            ActionKind::Yaml => self.subject().is_some_and(|subject| {
                subject.is_inspectable() || matches!(subject, Subject::Stack(_))
            }),
            ActionKind::Mark => rows.is_some_and(|rows| rows.can_be_marked()),
            ActionKind::Sort | ActionKind::Reverse => rows.is_some_and(|rows| rows.can_be_sorted()),
            ActionKind::SortBy(key) => rows.is_some_and(|rows| rows.column_for(key).is_some()),
            ActionKind::History => !screens.is_shown(View::Tasks) || screens.tasks.has_history(),
            ActionKind::OpenLogs => !(screens.view == View::Logs && screens.logs.log.is_some()),
            ActionKind::OpenMoreLogs if self.text_for_all_logs().is_some() => true,
            ActionKind::OpenMoreLogs => match self.subject() {
                Some(Subject::Stack(name)) => !name.is_empty(),
                Some(Subject::Service(id) | Subject::Task(_, id)) => {
                    cluster.model.store().service(&id).is_some_and(|s| s.stack.is_some())
                }
                _ => false,
            },
            ActionKind::FailedLog => cluster.most_relevant_task().is_some(),
            ActionKind::FailedRollback => cluster.can_roll_back_action(),
            ActionKind::RestorePolicy => cluster.restore_policy_label().is_some(),
            ActionKind::Dismiss => cluster.has_finished_actions(),
            ActionKind::Actions => !cluster.operations.is_empty(),
            ActionKind::NextMatch | ActionKind::PreviousMatch => {
                screens.logs.log.as_ref().is_some_and(|log| !log.highlight.is_empty())
            }
            _ => true,
        }
    }
}

/// Returns true if `selection` includes a stopped service, directly or through its stack.
pub(crate) fn has_stopped_service(selection: &[Subject], store: &Store) -> bool {
    services_in(selection, store).iter().filter_map(|id| store.service(id)).any(Service::is_stopped)
}

/// Returns true if `act` rotates `subject`.
pub(crate) fn is_rotation(act: ActionKind, subject: Option<&Subject>) -> bool {
    matches!(
        (act, subject),
        (ActionKind::Update, Some(Subject::Secret(_)))
            | (ActionKind::Update | ActionKind::Edit, Some(Subject::Config(_)))
    )
}
