//! Read-only access to the cluster and the focused screen underneath any popups.

use crate::{
    cluster::{ServiceId, Subject},
    ui::{
        app::cluster::Cluster,
        input::actions::KeyContext,
        screen::{
            Screen,
            registry::{Screens, Together},
        },
    },
};

/// A read-only view of a cluster, its screens, and the multi-cluster screens that may cover them.
#[derive(Clone, Copy)]
pub(in crate::ui) struct Below<'a> {
    pub cluster: &'a Cluster,
    pub screens: &'a Screens,
    pub together: &'a Together,
    /// The name of the popup that Esc returns to, or `None` if Esc returns to the screen.
    pub beneath: Option<&'static str>,
}

impl<'a> Below<'a> {
    /// Returns the focused screen.
    pub fn screen(&self) -> &'a dyn Screen {
        self.together.screen().unwrap_or_else(|| self.screens.focused())
    }

    /// Returns the name of the current screen. For a pane, this is the name of the Overview.
    pub fn name(&self) -> &'static str {
        self.together.over.map_or_else(|| self.screens.view.name(), |over| over.name())
    }

    /// Returns the key context of the focused screen.
    pub fn context(&self) -> KeyContext {
        self.screen().context()
    }

    /// Returns the object under the cursor.
    pub fn subject(&self) -> Option<Subject> {
        self.screen().subject(self.cluster).filter(|s| *s != Subject::Other)
    }

    /// Returns the objects that an action applies to: the marked rows of the focused list, or the
    /// row under the cursor.
    pub fn chosen(&self) -> Vec<Subject> {
        let chosen = self.screen().chosen(self.cluster);
        chosen.into_iter().filter(|s| *s != Subject::Other).collect()
    }

    /// Returns the services that an action applies to, resolving tasks and stacks to services.
    pub fn targets(&self) -> Vec<ServiceId> {
        let services = |subject| match subject {
            Subject::Service(id) | Subject::Task(_, id) => vec![id],
            stack @ Subject::Stack(_) => self.cluster.model.store.users_of(&stack).to_vec(),
            _ => Vec::new(),
        };
        self.chosen().into_iter().flat_map(services).collect()
    }

    /// Returns the target of an action that takes one object. If several objects are marked, the
    /// cursor must be on one of them.
    ///
    /// # Errors
    /// Returns a message for the user if there is no target or the target is ambiguous.
    pub fn single(&self) -> Result<Subject, String> {
        match (self.chosen().as_slice(), self.subject()) {
            ([one], _) => Ok(one.clone()),
            (many, Some(here)) if many.contains(&here) => Ok(here),
            ([], _) => Err("nothing is selected".into()),
            (many, _) => Err(format!(
                "{} rows are marked; move the cursor to one of them, or press Esc to clear the marks",
                many.len()
            )),
        }
    }
}
