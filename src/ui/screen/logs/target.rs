//! Decides which service or task an action in a log applies to.

use std::collections::BTreeSet;

use skep_cluster::{ServiceId, Store, Subject};
use skep_session::LogSourceId;

use super::{LogPane, LogSource};
use crate::{
    app::workspace::Workspace,
    input::actions::{ActionKind, KeyContext, Requirement, action},
    popup::{Popup, service_menu::ServiceMenu},
};

impl LogPane {
    /// Returns the source of the selected line. The newest line of a moving log is not a selection.
    fn selected_source(&self) -> Option<&LogSourceId> {
        let index =
            self.buffer().position(self.cursor?).filter(|index| self.buffer().is_shown(*index))?;
        Some(&self.buffer().lines()[index].source)
    }

    /// Returns the service of the selected line, or else all services of the log. A log that
    /// follows one task, container or journal has none.
    pub(super) fn target_services(&self, store: &Store) -> Vec<ServiceId> {
        let all: BTreeSet<&ServiceId> = match &self.source {
            LogSource::Services(ids) => ids.iter().collect(),
            LogSource::Node(_) => {
                self.writers.values().filter_map(|writer| writer.service.as_ref()).collect()
            }
            _ => return Vec::new(),
        };
        // A site's requests in a proxy's log are about two services, whichever line is selected.
        if let Some(backend) = self.filter.backend.as_ref().filter(|backend| !all.contains(backend))
        {
            return all.into_iter().chain([backend]).cloned().collect();
        }
        match self.selected_source().and_then(|source| self.writers.get(source)?.service.clone()) {
            Some(selected) => vec![selected],
            None => all.into_iter().filter(|id| store.service(id).is_some()).cloned().collect(),
        }
    }
}

impl Workspace<'_> {
    /// Performs an action on the selection. In a log, that is the task or the service of the
    /// selected line. If the log has several services and no selected line, the user is
    /// asked for one.
    pub(crate) fn act_on_selection(&mut self, act: ActionKind) {
        let state = self.view_state();
        let store = self.cluster.model.store();
        let targets = state.action_targets();
        let requires = action(act).requires;
        let needs_service = match requires {
            Requirement::Service | Requirement::Task => true,
            Requirement::Object | Requirement::Removable => targets.is_empty(),
            _ => false,
        };
        let Some(log) = self
            .screens
            .logs
            .log
            .as_ref()
            .filter(|_| needs_service && state.context() == KeyContext::Log)
        else {
            return self.act_on(act, &targets);
        };
        let task = log.selected_source().and_then(|source| store.task(source.task()?));
        let task = task.filter(|task| requires == Requirement::Task && store.is_running(task));
        match (task, log.target_services(store).as_slice()) {
            (Some(task), _) => {
                self.act_on_subject(act, Subject::Task(task.id.clone(), task.service.clone()))
            }
            (None, []) => self.act_on(act, &targets),
            (None, [id]) => self.act_on_subject(act, Subject::Service(id.clone())),
            (None, ids) => {
                self.popups.push(Popup::ServiceMenu(ServiceMenu::new(act, ids, self.cluster)))
            }
        }
    }
}
