//! Read-only access to the cluster and the focused screen underneath any popups.

use skep_cluster::{ServiceId, Store, Subject};

use crate::{
    actions::{KeyContext, keymap::Keymap, plugin::Plugin},
    screen::{
        Screen,
        registry::{MultiClusterScreens, Screens},
    },
    state::cluster::Cluster,
};

/// A read-only view of a cluster, its screens, and the multi-cluster screens that may cover them.
#[derive(Clone, Copy)]
pub(crate) struct ScreenState<'a> {
    pub cluster: &'a Cluster,
    pub screens: &'a Screens,
    pub multi_cluster: &'a MultiClusterScreens,
    /// The name of the popup that Esc returns to, or `None` if Esc returns to the screen.
    pub parent_popup: Option<&'static str>,
}

impl<'a> ScreenState<'a> {
    /// Returns the focused screen.
    pub fn screen(&self) -> &'a dyn Screen {
        self.multi_cluster.screen().unwrap_or_else(|| self.screens.focused())
    }

    /// Returns the name of the current screen. For a pane, this is the name of the Overview.
    pub fn name(&self) -> &'static str {
        self.multi_cluster.active.map_or_else(|| self.screens.view.name(), |view| view.name())
    }

    /// Returns the key context of the focused screen.
    pub fn context(&self) -> KeyContext {
        self.screen().context()
    }

    /// Returns the key bindings that apply to the object under the cursor.
    pub fn keymap(&self) -> &'a Keymap {
        let keymap = self.cluster.settings.keymap.for_view(self.screens.focus());
        keymap.for_subject(self.subject().as_ref())
    }

    /// Returns the plugins that apply to the focused screen.
    pub fn plugins(&self) -> impl Iterator<Item = &'a Plugin> + use<'a> {
        let view = self.multi_cluster.active.is_none().then(|| self.screens.focus());
        let all = self.cluster.settings.customization.plugins.iter();
        all.filter(move |plugin| view.is_some_and(|view| plugin.views.contains(&view)))
    }

    /// Like [`Self::plugins`], but without those that read-only mode disables.
    pub fn enabled_plugins(&self) -> impl Iterator<Item = &'a Plugin> + use<'a> {
        let is_read_only = self.cluster.is_read_only();
        self.plugins().filter(move |plugin| plugin.config.safe || !is_read_only)
    }

    /// Returns the object that stands for the selection. That is the one under the cursor, unless
    /// other rows are marked.
    pub fn subject(&self) -> Option<Subject> {
        let under_cursor = self.under_cursor();
        if !self.has_marks() {
            return under_cursor;
        }
        let targets = self.action_targets();
        under_cursor.filter(|subject| targets.contains(subject)).or(targets.into_iter().next())
    }

    fn under_cursor(&self) -> Option<Subject> {
        let subject = self.screens.page_subject.clone();
        subject.or_else(|| self.screen().subject(self.cluster)).filter(|s| *s != Subject::Other)
    }

    /// Returns the filter that a key can look for in the logs of all services: that of a log, or
    /// one that hides every row of a list.
    pub fn text_for_all_logs(&self) -> Option<String> {
        let rows = self.screen().rows()?;
        let is_offered = self.context() == KeyContext::Log || rows.row_count() == 0;
        (is_offered && !rows.filter_text().is_empty()).then(|| rows.filter_text().to_owned())
    }

    /// Returns true if the focused list has marks.
    pub fn has_marks(&self) -> bool {
        self.screen().rows().is_some_and(|rows| rows.has_marks())
    }

    /// Returns the objects that an action applies to: the marked rows of the focused list, or the
    /// row under the cursor.
    pub fn action_targets(&self) -> Vec<Subject> {
        let chosen = match &self.screens.page_subject {
            Some(subject) => vec![subject.clone()],
            None => self.screen().action_targets(self.cluster),
        };
        chosen.into_iter().filter(|s| *s != Subject::Other).collect()
    }

    /// Returns the services that an action applies to, resolving tasks and stacks to services.
    pub fn target_services(&self) -> Vec<ServiceId> {
        services_in(&self.action_targets(), self.cluster.model.store())
    }

    /// Returns the target of an action that takes one object. If several objects are marked, the
    /// cursor must be on one of them.
    ///
    /// # Errors
    /// Returns a message for the user if there is no target or the target is ambiguous.
    pub fn single_target(&self) -> Result<Subject, String> {
        match (self.action_targets().as_slice(), self.under_cursor()) {
            ([target], _) => Ok(target.clone()),
            (marked, Some(current)) if marked.contains(&current) => Ok(current),
            ([], _) => Err("Nothing is selected.".into()),
            (marked, _) => Err(format!(
                "{} rows are marked. Move the cursor to one of them, or press Esc to clear the \
                 marks.",
                marked.len()
            )),
        }
    }
}

/// Returns the services in `selection`, resolving tasks and stacks to their services.
pub(crate) fn services_in(selection: &[Subject], store: &Store) -> Vec<ServiceId> {
    let services = |subject: &Subject| match subject {
        Subject::Service(id) | Subject::Task(_, id) => vec![id.clone()],
        Subject::Stack(_) => store.users_of(subject).to_vec(),
        _ => Vec::new(),
    };
    selection.iter().flat_map(services).collect()
}
