//! Follows services by name, because a service gets a new ID when it is removed and created again.

use std::{collections::BTreeMap, fmt, sync::Arc};

use super::{ServiceId, Store};

#[derive(Clone, Debug, Default)]
pub struct NamedServices {
    /// The current ID for each name, or `None` while no service has that name.
    ids: BTreeMap<Arc<str>, Option<ServiceId>>,
    /// The stacks whose future services are followed too.
    pub stacks: Vec<String>,
}

/// What has happened to a followed name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NameEvent {
    Removed(Arc<str>),
    Recreated(Arc<str>),
    Added(Arc<str>),
}

impl NamedServices {
    pub fn new(ids: &[ServiceId], store: &Store) -> Self {
        let services = ids.iter().filter_map(|id| store.service(id));
        Self {
            ids: services.map(|service| (service.name.clone(), Some(service.id.clone()))).collect(),
            stacks: Vec::new(),
        }
    }

    /// Returns the services that currently exist.
    pub fn ids(&self) -> Vec<ServiceId> {
        self.ids.values().flatten().cloned().collect()
    }

    pub fn has_removed(&self) -> bool {
        self.ids.values().any(Option::is_none)
    }

    /// Looks the names up again, and returns what has changed.
    pub fn update(&mut self, store: &Store) -> Vec<NameEvent> {
        let mut events = Vec::new();
        if !store.services_known() {
            return events;
        }
        let is_gone =
            |id: &Option<ServiceId>| id.as_ref().is_none_or(|id| store.service(id).is_none());
        for (name, id) in self.ids.iter_mut().filter(|(_, id)| is_gone(id)) {
            events.extend(id.is_some().then(|| NameEvent::Removed(name.clone())));
            *id = store.service_by_name(name).map(|service| service.id.clone());
            events.extend(id.is_some().then(|| NameEvent::Recreated(name.clone())));
        }
        for stack in &self.stacks {
            for service in
                store.services().filter(|service| service.stack.as_deref() == Some(stack))
            {
                if self.ids.insert(service.name.clone(), Some(service.id.clone())).is_none() {
                    events.push(NameEvent::Added(service.name.clone()));
                }
            }
        }
        events
    }
}

impl fmt::Display for NameEvent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Removed(name) => {
                write!(f, "{name} was removed. Its log continues if it is created again.")
            }
            Self::Recreated(name) => write!(f, "{name} was created again."),
            Self::Added(name) => write!(f, "{name} was added to the stack."),
        }
    }
}
