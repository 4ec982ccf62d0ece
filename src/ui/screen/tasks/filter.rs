//! Task filtering. Even 100,000 tasks share only a few distinct strings, so each string is matched
//! once and the result is cached.

use std::fmt::Write;

use hashbrown::HashMap;

use crate::{
    cluster::{NodeId, ServiceId, Store, Task, TaskRef, TaskState},
    config::Slot,
    ui::{
        screen::tasks::{
            line::{TaskLine, TaskLook},
            slot,
        },
        table::{
            filter::{Filter, LEAST_OF_ID},
            order::NameOrder,
        },
    },
};

/// The state shown for a running task whose node is down.
pub(in crate::ui) const LOST: &str = "running? node down";

/// Returns true if the task's container ID starts with `id`.
fn is_of(task: &Task, id: &str) -> bool {
    task.container.as_ref().is_some_and(|container| container.starts_with(id))
}

/// Returns true if one of the task's addresses starts with `begins`.
fn is_at(task: &Task, begins: &str) -> bool {
    task.attachments.iter().any(|at| at.address.to_string().starts_with(begins))
}

/// Applies a filter to tasks, one service at a time.
pub(super) struct TaskFilter<'s> {
    store: &'s Store,
    filter: &'s Filter,
    /// Match results for known nodes, indexed by rank.
    nodes: Vec<bool>,
    /// Match results for other nodes, keyed by the memory address of the ID. This is cheaper than
    /// looking up the hostname.
    by_id: HashMap<(*const u8, usize), bool>,
    /// Match results for strings, keyed by memory address.
    texts: HashMap<(*const u8, usize), bool>,
    /// The filter text, if it could be a container ID prefix.
    container: Option<&'s str>,
    /// The filter text, if it could be an IP address prefix.
    address: Option<&'s str>,
    /// Whether the filter matches the word "critical". The next two fields do the same for
    /// [`LOST`] and "warning".
    critical: bool,
    lost: bool,
    warning: bool,
    /// Whether the filter could match a task ID.
    finds_ids: bool,
    /// Whether task names can be matched without building them, because no match can span the
    /// service name and the suffix.
    parts_do: bool,
    /// A buffer for task names, which starts with the current service's name.
    name: String,
    service: usize,
    /// The last slot checked for the current service, and whether its name matched.
    named: Option<(u64, bool)>,
}

impl<'s> TaskFilter<'s> {
    pub fn new(store: &'s Store, order: &'s NameOrder, filter: &'s Filter) -> Self {
        let parts_do = filter
            .plain()
            .is_some_and(|t| !t.contains('.') && t.chars().any(|c| !c.is_ascii_digit()));
        let is_hex =
            |text: &&str| text.len() >= LEAST_OF_ID && text.bytes().all(|b| b.is_ascii_hexdigit());
        // One or two letters occur in too many words to imply a severity.
        let means = |word: &str| match filter.plain() {
            Some(text) => text.len() >= LEAST_OF_ID && filter.hits(word),
            None => filter.hits(word),
        };
        let ranked = if filter.is_empty() { &[][..] } else { &order.nodes };
        Self {
            store,
            filter,
            nodes: ranked.iter().map(|node| filter.hits(store.hostname(node))).collect(),
            by_id: HashMap::new(),
            texts: HashMap::new(),
            container: filter.plain().filter(is_hex),
            address: filter.address(),
            critical: means("critical"),
            lost: means(LOST),
            warning: means("warning"),
            finds_ids: filter.plain().is_none_or(|text| text.len() >= LEAST_OF_ID),
            parts_do,
            name: String::new(),
            service: 0,
            named: None,
        }
    }

    /// Selects the service whose tasks are checked next, and returns true if its name matches.
    pub fn passes_service(&mut self, id: &ServiceId) -> bool {
        let name = self.store.service(id).map_or(id.as_str(), |s| &*s.name);
        self.name.clear();
        self.name.push_str(name);
        self.name.push('.');
        self.service = self.name.len();
        self.named = None;
        self.filter.hits(name)
    }

    /// Returns true if all of a service's tasks pass, given whether the service name matched.
    pub fn passes_all(&self, name_hits: bool) -> bool {
        self.filter.is_empty()
            || (name_hits && self.filter.plain().is_some() && !self.filter.is_inverted())
    }

    /// Returns true if the task passes the filter.
    pub fn passes(&mut self, task: &Task, name_hits: bool) -> bool {
        if self.filter.is_empty() {
            return true;
        }
        let hit = (self.parts_do && name_hits)
            || self.finds_look(task)
            || task.node.as_ref().is_some_and(|node| self.finds_node(node))
            || self.finds_own(task);
        hit != self.filter.is_inverted()
    }

    /// Returns a match result for each [`TaskLook`], given one representative task for each.
    pub fn looks(&mut self, looks: &[TaskRef]) -> Vec<bool> {
        let store = self.store;
        let found = looks.iter().map(|place| match store.task_at(*place) {
            Some(task) => self.finds_look(task),
            None => false,
        });
        found.collect()
    }

    /// Like [`Self::passes`], but for a task of the current service, using the results from
    /// [`Self::looks`].
    pub fn passes_line(&mut self, line: &TaskLine, looks: &[bool], name_hits: bool) -> bool {
        let hit = (self.parts_do && name_hits)
            || looks.get(usize::from(line.look)).is_some_and(|found| *found)
            || self.nodes.get(line.node as usize).is_some_and(|found| *found)
            || self.finds_alone(line);
        hit != self.filter.is_inverted()
    }

    /// Returns true if the filter matches a field that the cached results don't cover.
    fn finds_alone(&mut self, line: &TaskLine) -> bool {
        let own_look = line.look == TaskLine::OWN_LOOK;
        let own_node = line.node == TaskLine::OWN_NODE;
        let severity = self.critical || self.warning || self.lost;
        let own_name = !self.parts_do && line.slot == 0;
        let own = self.finds_ids || severity || self.address.is_some();
        if !(own || own_name || own_look || own_node) {
            // Avoid fetching the task, which would dominate the time spent filtering.
            return !self.parts_do && self.finds_slot(line.slot.into());
        }
        let Some(task) = self.store.task_at(line.task) else { return false };
        (own_look && self.finds_look(task))
            || (own_node && task.node.as_ref().is_some_and(|node| self.finds_node(node)))
            || self.finds_own(task)
    }

    fn finds_look(&mut self, task: &Task) -> bool {
        let TaskLook { state, desired, image, err, exit } = TaskLook::of(task);
        self.filter.hits(state.word())
            || self.filter.hits(desired.word())
            || self.finds_text(image)
            || self.finds_text(err)
            || exit.is_some_and(|code| self.filter.hits(&format!("exit {code}")))
    }

    fn finds_text(&mut self, text: &str) -> bool {
        let filter = self.filter;
        *self.texts.entry((text.as_ptr(), text.len())).or_insert_with(|| filter.hits(text))
    }

    fn finds_node(&mut self, node: &NodeId) -> bool {
        let (filter, store) = (self.filter, self.store);
        let place = (node.as_str().as_ptr(), node.as_str().len());
        *self.by_id.entry(place).or_insert_with(|| filter.hits(store.hostname(node)))
    }

    /// Returns true if the filter matches the task's name, IDs, addresses, or severity.
    fn finds_own(&mut self, task: &Task) -> bool {
        (self.finds_ids && self.filter.hits_id(task.id.as_str()))
            || self.container.is_some_and(|id| is_of(task, id))
            || self.address.is_some_and(|begins| is_at(task, begins))
            || ((self.critical || self.warning || self.lost) && self.finds_severity(task))
            || (!self.parts_do && self.finds_name(task))
    }

    fn finds_severity(&self, task: &Task) -> bool {
        if self.lost && task.state == TaskState::Running && !self.store.is_running(task) {
            return true;
        }
        match slot(task, self.store) {
            Slot::Critical => self.critical,
            Slot::Warn => self.warning,
            _ => false,
        }
    }

    /// Returns true if the filter matches the task's name, as built by [`Store::task_name`].
    fn finds_name(&mut self, task: &Task) -> bool {
        if task.slot > 0 {
            return self.finds_slot(task.slot);
        }
        self.name.truncate(self.service);
        self.name.push_str(task.node.as_ref().map_or(task.id.short(), |n| self.store.hostname(n)));
        self.filter.hits(&self.name)
    }

    /// Returns true if the filter matches the name shared by the tasks in `slot`.
    fn finds_slot(&mut self, slot: u64) -> bool {
        if let Some((_, found)) = self.named.filter(|(last, _)| *last == slot) {
            return found;
        }
        self.name.truncate(self.service);
        let _ = write!(self.name, "{slot}");
        let found = self.filter.hits(&self.name);
        self.named = Some((slot, found));
        found
    }
}
