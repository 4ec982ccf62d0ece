//! Finds the service, stack, task or node that the user has named.
//!
//! An exact name wins over an ID. An ID may be shortened to the 12 characters that Docker prints.

use std::{cmp::Reverse, fmt};

use skep_base::sort::SharedSort;

use super::Store;
use crate::{Node, Service, ServiceId, Stack, StatePart, Task, TaskState};

/// The length of the IDs that Docker prints. A shorter prefix could be a mistyped name.
const MIN_ID_PREFIX_LEN: usize = 12;
/// The maximum number of candidates listed when a name is ambiguous.
const MAX_CANDIDATES: usize = 8;

/// The kind of object that a name was expected to refer to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LookupKind {
    Service,
    Stack,
    ServiceOrStack,
    ServiceOrTask,
    Task,
    Node,
}

impl fmt::Display for LookupKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Service => "service",
            Self::Stack => "stack",
            Self::ServiceOrStack => "service or stack",
            Self::ServiceOrTask => "service or task",
            Self::Task => "task",
            Self::Node => "node",
        })
    }
}

/// The reason why a name does not identify one object.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LookupError {
    /// `hint` suggests a similar name, or is empty.
    #[error("No such {kind}: {name}.{hint}")]
    NotFound { kind: LookupKind, name: String, hint: String },
    #[error("'{name}' is ambiguous. Specify one of: {}", list_candidates(.candidates))]
    Ambiguous { name: String, candidates: Vec<String> },
    /// The object may be in a list that can't be read.
    #[error("can't look up {name}: {reason}")]
    Unreadable { name: String, reason: String },
}

impl LookupError {
    /// Returns the same error for a lookup that would have accepted objects of `kind`.
    fn for_kind(self, kind: LookupKind) -> Self {
        match self {
            Self::NotFound { name, hint, .. } => Self::NotFound { kind, name, hint },
            other => other,
        }
    }
}

fn list_candidates(candidates: &[String]) -> String {
    match candidates.split_at(candidates.len().min(MAX_CANDIDATES)) {
        (listed, []) => listed.join(", "),
        (listed, rest) => format!("{} and {} more", listed.join(", "), rest.len()),
    }
}

/// Returns true if `query` is `id`, or a prefix of it that is long enough.
pub fn matches_id(id: &str, query: &str) -> bool {
    id == query || query.len() >= MIN_ID_PREFIX_LEN && id.starts_with(query)
}

/// What a name that may be a service's or a stack's refers to.
#[derive(Clone, Copy, Debug)]
pub enum ServiceOrStack<'s> {
    Service(&'s Service),
    Stack(&'s Stack),
}

impl ServiceOrStack<'_> {
    pub fn services(self) -> Vec<ServiceId> {
        match self {
            Self::Service(service) => vec![service.id.clone()],
            Self::Stack(stack) => stack.services.clone(),
        }
    }
}

/// What a name that may be a service's or a task's refers to.
#[derive(Clone, Copy, Debug)]
pub enum ServiceOrTask<'s> {
    Service(&'s Service),
    Task(&'s Task),
}

impl Store {
    /// Finds a service by name or ID.
    ///
    /// # Errors
    /// Fails unless exactly one service matches.
    pub fn find_service(&self, name: &str) -> Result<&Service, LookupError> {
        if let Some(service) = self.service_by_name(name).or_else(|| self.service(&name.into())) {
            return Ok(service);
        }

        let found = Vec::from_iter(self.services().filter(|s| matches_id(s.id.as_str(), name)));
        self.only_match(found, LookupKind::Service, name, |service| service.name.to_string())
    }

    /// Finds a stack by name.
    ///
    /// # Errors
    /// Fails if no service belongs to such a stack.
    pub fn find_stack(&self, name: &str) -> Result<&Stack, LookupError> {
        // The empty name stands for the services that belong to no stack.
        match self.relations().stack(name) {
            Some(stack) if !name.is_empty() => Ok(stack),
            _ => Err(self.not_found(LookupKind::Stack, name)),
        }
    }

    /// Finds a service by name, or else a stack, or else a service by ID.
    ///
    /// # Errors
    /// Fails if nothing matches.
    pub fn find_service_or_stack(&self, name: &str) -> Result<ServiceOrStack<'_>, LookupError> {
        if self.service_by_name(name).is_none()
            && let Ok(stack) = self.find_stack(name)
        {
            return Ok(ServiceOrStack::Stack(stack));
        }

        let service = self.find_service(name);
        service.map(ServiceOrStack::Service).map_err(|e| e.for_kind(LookupKind::ServiceOrStack))
    }

    /// Finds a service, or else a task.
    ///
    /// # Errors
    /// Fails if nothing matches, or if several running tasks do.
    pub fn find_service_or_task(&self, name: &str) -> Result<ServiceOrTask<'_>, LookupError> {
        if let Ok(service) = self.find_service(name) {
            return Ok(ServiceOrTask::Service(service));
        }

        let task = self.find_task(name);
        task.map(ServiceOrTask::Task).map_err(|error| error.for_kind(LookupKind::ServiceOrTask))
    }

    /// Finds a node by hostname or ID.
    ///
    /// # Errors
    /// Fails unless exactly one node matches.
    pub fn find_node(&self, name: &str) -> Result<&Node, LookupError> {
        let mut found = Vec::from_iter(self.nodes().filter(|node| *node.hostname == *name));
        if found.is_empty() {
            found.extend(self.nodes().filter(|node| matches_id(node.id.as_str(), name)));
        }
        self.only_match(found, LookupKind::Node, name, |node| node.id.to_string())
    }

    /// Finds a task by its name as Docker prints it, by its service's name, or by the ID of the task
    /// or of its container. Running tasks take precedence.
    ///
    /// # Errors
    /// Fails if no task matches, or if several running tasks do.
    pub fn find_task(&self, name: &str) -> Result<&Task, LookupError> {
        let mut found = self.tasks_by_name(name);
        if found.is_empty() {
            found = self.tasks_by_id(name);
        }

        if found.iter().any(|task| self.is_running(task)) {
            found.retain(|task| self.is_running(task));
        } else {
            // The newest task best reflects the current state.
            found.shared_sort_by_key(|task| {
                Reverse((task.state == TaskState::Running, task.created))
            });
            found.truncate(1);
        }

        let label = |task: &Task| {
            let node = task.node.as_ref().map_or("", |node| self.hostname(node));
            format!("{} ({} on {node})", self.task_name(task), task.id.short())
        };
        self.only_match(found, LookupKind::Task, name, label)
    }

    fn tasks_by_name(&self, name: &str) -> Vec<&Task> {
        let mut found = Vec::new();
        for service in self.services() {
            let Some(rest) = name.strip_prefix(&*service.name) else { continue };
            if rest.is_empty() {
                found.extend(self.tasks_of(&service.id));
            } else if let Some(suffix) = rest.strip_prefix('.') {
                let tasks = self.tasks_of(&service.id);
                found.extend(tasks.filter(|task| self.has_task_name(task, name, suffix)));
            }
        }
        found
    }

    /// Returns true if `task` is called `name`, of which `suffix` follows the service's name.
    fn has_task_name(&self, task: &Task, name: &str, suffix: &str) -> bool {
        // A container's name has the task's ID at the end.
        let id_suffix = format!(".{}", task.id);
        if name.strip_suffix(&id_suffix).unwrap_or(name) == self.task_name(task) {
            return true;
        }

        // For a global service, Docker prints the node ID in place of the slot.
        let suffix = suffix.strip_suffix(&id_suffix).unwrap_or(suffix);
        task.slot == 0 && task.node.as_ref().is_some_and(|node| node.as_str() == suffix)
    }

    fn tasks_by_id(&self, id: &str) -> Vec<&Task> {
        if let Some(task) = self.task(&id.into()) {
            return vec![task];
        }
        if id.len() < MIN_ID_PREFIX_LEN {
            return Vec::new();
        }

        let is_match = |task: &&Task| {
            matches_id(task.id.as_str(), id)
                || task.container.as_deref().is_some_and(|container| matches_id(container, id))
        };
        self.tasks().filter(is_match).collect()
    }

    fn only_match<'s, T>(
        &self,
        found: Vec<&'s T>,
        kind: LookupKind,
        name: &str,
        label: impl Fn(&T) -> String,
    ) -> Result<&'s T, LookupError> {
        match found.as_slice() {
            [] => Err(self.not_found(kind, name)),
            [only] => Ok(only),
            several => {
                let mut candidates = Vec::from_iter(several.iter().map(|object| label(object)));
                candidates.shared_sort();
                Err(LookupError::Ambiguous { name: name.to_owned(), candidates })
            }
        }
    }

    fn not_found(&self, kind: LookupKind, name: &str) -> LookupError {
        let lists: &[StatePart] = match kind {
            LookupKind::Node => &[StatePart::Nodes],
            LookupKind::Task | LookupKind::ServiceOrTask => {
                &[StatePart::Services, StatePart::Tasks]
            }
            LookupKind::Service | LookupKind::Stack | LookupKind::ServiceOrStack => {
                &[StatePart::Services]
            }
        };
        if lists.iter().any(|list| self.unavailable().reason(*list).is_some())
            && let Some(reason) = self.unavailable().essential_summary()
        {
            return LookupError::Unreadable { name: name.to_owned(), reason };
        }

        let hint = match kind {
            LookupKind::Node | LookupKind::Stack => String::new(),
            _ => self.full_name_hint(name),
        };
        LookupError::NotFound { kind, name: name.to_owned(), hint }
    }

    /// Returns a hint such as ` Did you mean shop_web.1?` if `name` is a service or task name
    /// without its stack prefix. Returns an empty string otherwise.
    pub fn full_name_hint(&self, name: &str) -> String {
        let short_name = name.split('.').next().unwrap_or(name);
        let stacks = self.services().filter_map(|service| {
            let stack = service.stack.as_deref()?;
            (service.name.strip_prefix(stack)?.strip_prefix('_')? == short_name).then_some(stack)
        });
        stacks.min().map_or_else(String::new, |stack| format!(" Did you mean {stack}_{name}?"))
    }
}
