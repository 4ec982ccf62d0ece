//! Task filtering. Even 100,000 tasks share only a few distinct strings, so each string is matched
//! once and the result is cached.

use std::fmt::Write;

use hashbrown::HashMap;
use skep_base::text::filter::{Filter, MIN_ID_PREFIX_LEN};
use skep_cluster::{NodeId, ServiceId, Store, Task, TaskRef, TaskState};
use skep_config::Slot;

use crate::{
    names::order::NameOrder,
    screen::tasks::{
        entry::{SharedFields, TaskEntry},
        slot,
    },
    table::TROUBLE_FILTER,
};

/// The state shown for a running task whose node is down.
pub(crate) const NODE_DOWN_LABEL: &str = "running? node down";

/// Returns true if the task's container ID starts with `id`.
fn has_container_prefix(task: &Task, id: &str) -> bool {
    task.container.as_ref().is_some_and(|container| container.starts_with(id))
}

/// Returns true if one of the task's addresses starts with `prefix`.
fn has_address_prefix(task: &Task, prefix: &str) -> bool {
    task.held_addresses()
        .iter()
        .any(|attachment| attachment.address.to_string().starts_with(prefix))
}

/// Applies a filter to tasks, one service at a time.
pub(super) struct TaskFilter<'s> {
    store: &'s Store,
    filter: &'s Filter,
    /// Match results for known nodes, indexed by rank.
    node_matches: Vec<bool>,
    /// Match results for other nodes, keyed by the memory address of the ID. This is cheaper than
    /// looking up the hostname.
    node_matches_by_id: HashMap<(*const u8, usize), bool>,
    /// Match results for strings, keyed by memory address.
    text_matches: HashMap<(*const u8, usize), bool>,
    /// The filter text, if it could be a container ID prefix.
    container_prefix: Option<&'s str>,
    /// The filter text, if it could be an IP address prefix.
    address_prefix: Option<&'s str>,
    /// Whether the filter matches the word "critical". The next two fields do the same for
    /// [`NODE_DOWN_LABEL`] and "warning".
    matches_critical: bool,
    matches_node_down: bool,
    matches_warning: bool,
    /// Whether the filter could match a task ID.
    may_match_ids: bool,
    /// Whether task names can be matched without building them, because no match can span the
    /// service name and the suffix.
    can_skip_full_name: bool,
    /// A buffer for task names, which starts with the current service's name.
    name: String,
    prefix_len: usize,
    /// The last slot checked for the current service, and whether its name matched.
    last_slot_match: Option<(u64, bool)>,
}

impl<'s> TaskFilter<'s> {
    pub fn new(store: &'s Store, order: &'s NameOrder, filter: &'s Filter) -> Self {
        let can_skip_full_name = filter
            .plain_text()
            .is_some_and(|t| !t.contains('.') && t.chars().any(|c| !c.is_ascii_digit()));
        let is_hex = |text: &&str| {
            text.len() >= MIN_ID_PREFIX_LEN && text.bytes().all(|b| b.is_ascii_hexdigit())
        };
        let asks_for_trouble = filter.plain_text() == Some(TROUBLE_FILTER);
        // One or two letters occur in too many words to imply a severity.
        let matches_keyword = |word: &str| match filter.plain_text() {
            Some(text) => text.len() >= MIN_ID_PREFIX_LEN && filter.matches(word),
            None => filter.matches(word),
        };
        let ranked = if filter.is_empty() { &[][..] } else { &order.nodes };
        Self {
            store,
            filter,
            node_matches: ranked.iter().map(|node| filter.matches(store.hostname(node))).collect(),
            node_matches_by_id: HashMap::new(),
            text_matches: HashMap::new(),
            container_prefix: filter.plain_text().filter(is_hex),
            address_prefix: filter.address_prefix(),
            matches_critical: asks_for_trouble || matches_keyword("critical"),
            matches_node_down: matches_keyword(NODE_DOWN_LABEL),
            matches_warning: asks_for_trouble || matches_keyword("warning"),
            may_match_ids: filter.plain_text().is_none_or(|text| text.len() >= MIN_ID_PREFIX_LEN),
            can_skip_full_name,
            name: String::new(),
            prefix_len: 0,
            last_slot_match: None,
        }
    }

    /// Selects the service whose tasks are checked next, and returns true if its name matches.
    pub fn passes_service(&mut self, id: &ServiceId) -> bool {
        let name = self.store.service(id).map_or(id.as_str(), |s| &*s.name);
        self.name.clear();
        self.name.push_str(name);
        self.name.push('.');
        self.prefix_len = self.name.len();
        self.last_slot_match = None;
        self.filter.matches(name)
    }

    /// Returns true if all of a service's tasks pass, given whether the service name matched.
    pub fn passes_all(&self, service_matches: bool) -> bool {
        self.filter.is_empty()
            || (service_matches && self.filter.plain_text().is_some() && !self.filter.is_inverted())
    }

    /// Returns true if the task passes the filter.
    pub fn passes(&mut self, task: &Task, service_matches: bool) -> bool {
        if self.filter.is_empty() {
            return true;
        }
        let is_match = (self.can_skip_full_name && service_matches)
            || self.matches_shared_fields(task)
            || task.node.as_ref().is_some_and(|node| self.matches_node(node))
            || self.matches_unique_fields(task);
        is_match != self.filter.is_inverted()
    }

    /// Returns a match result for each [`SharedFields`], given one representative task for each.
    pub fn match_shared_fields(&mut self, representatives: &[TaskRef]) -> Vec<bool> {
        let store = self.store;
        let results = representatives.iter().map(|task_ref| match store.task_at(*task_ref) {
            Some(task) => self.matches_shared_fields(task),
            None => false,
        });
        results.collect()
    }

    /// Like [`Self::passes`], but for a task of the current service, using the
    /// results from [`Self::match_shared_fields`].
    pub fn passes_line(
        &mut self,
        line: &TaskEntry,
        shared_matches: &[bool],
        service_matches: bool,
    ) -> bool {
        let hit = (self.can_skip_full_name && service_matches)
            || shared_matches.get(usize::from(line.shared_index)).is_some_and(|is_match| *is_match)
            || self.node_matches.get(line.node as usize).is_some_and(|is_match| *is_match)
            || self.matches_uncached(line);
        hit != self.filter.is_inverted()
    }

    /// Returns true if the filter matches a field that the cached results don't cover.
    fn matches_uncached(&mut self, line: &TaskEntry) -> bool {
        let has_uncached_fields = line.shared_index == TaskEntry::UNINDEXED;
        let has_unranked_node = line.node == TaskEntry::UNRANKED_NODE;
        let severity = self.matches_critical || self.matches_warning || self.matches_node_down;
        let needs_full_name = !self.can_skip_full_name && line.slot == 0;
        let needs_task = self.may_match_ids || severity || self.address_prefix.is_some();
        if !(needs_task || needs_full_name || has_uncached_fields || has_unranked_node) {
            // Avoid fetching the task, which would dominate the time spent filtering.
            return !self.can_skip_full_name && self.matches_slot(line.slot.into());
        }
        let Some(task) = self.store.task_at(line.task) else { return false };
        (has_uncached_fields && self.matches_shared_fields(task))
            || (has_unranked_node && task.node.as_ref().is_some_and(|node| self.matches_node(node)))
            || self.matches_unique_fields(task)
    }

    fn matches_shared_fields(&mut self, task: &Task) -> bool {
        let SharedFields { state, desired, image, err, exit } = SharedFields::from_task(task);
        self.filter.matches(state.as_str())
            || self.filter.matches(desired.as_str())
            || self.matches_text(image)
            || self.matches_text(err)
            || exit.is_some_and(|code| self.filter.matches(&format!("exit {code}")))
    }

    fn matches_text(&mut self, text: &str) -> bool {
        let filter = self.filter;
        *self
            .text_matches
            .entry((text.as_ptr(), text.len()))
            .or_insert_with(|| filter.matches(text))
    }

    fn matches_node(&mut self, node: &NodeId) -> bool {
        let filter = self.filter;
        let store = self.store;
        let key = (node.as_str().as_ptr(), node.as_str().len());
        *self.node_matches_by_id.entry(key).or_insert_with(|| filter.matches(store.hostname(node)))
    }

    /// Returns true if the filter matches the task's name, IDs, addresses, or severity.
    fn matches_unique_fields(&mut self, task: &Task) -> bool {
        (self.may_match_ids && self.filter.matches_id(task.id.as_str()))
            || self.container_prefix.is_some_and(|id| has_container_prefix(task, id))
            || self.address_prefix.is_some_and(|prefix| has_address_prefix(task, prefix))
            || ((self.matches_critical || self.matches_warning || self.matches_node_down)
                && self.matches_severity(task))
            || (!self.can_skip_full_name && self.matches_name(task))
    }

    fn matches_severity(&self, task: &Task) -> bool {
        if self.matches_node_down
            && task.state == TaskState::Running
            && !self.store.is_running(task)
        {
            return true;
        }
        match slot(task, self.store) {
            Slot::Critical => self.matches_critical,
            Slot::Warn => self.matches_warning,
            _ => false,
        }
    }

    /// Returns true if the filter matches the task's name, as built by [`Store::task_name`].
    fn matches_name(&mut self, task: &Task) -> bool {
        if task.slot > 0 {
            return self.matches_slot(task.slot);
        }
        self.name.truncate(self.prefix_len);
        self.name.push_str(task.node.as_ref().map_or(task.id.short(), |n| self.store.hostname(n)));
        self.filter.matches(&self.name)
    }

    /// Returns true if the filter matches the name shared by the tasks in `slot`.
    fn matches_slot(&mut self, slot: u64) -> bool {
        if let Some((_, is_match)) = self.last_slot_match.filter(|(last, _)| *last == slot) {
            return is_match;
        }
        self.name.truncate(self.prefix_len);
        let _ = write!(self.name, "{slot}");
        let is_match = self.filter.matches(&self.name);
        self.last_slot_match = Some((slot, is_match));
        is_match
    }
}
