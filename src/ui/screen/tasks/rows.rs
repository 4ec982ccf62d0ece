//! Builds task rows sorted by name and slot, with older tasks folded under the current one.
//!
//! A table of 100,000 tasks must be filtered and traversed within one frame. Each service's sorted
//! tasks, shared fields, and filter results are therefore cached until one of its tasks changes.
//! When many services change at once, the off-screen ones are updated over the following frames.

use std::ops::Range;

use hashbrown::{HashMap, HashSet};
use skep_base::{sort::SharedSort, text::filter::Filter};
use skep_cluster::{DataKind, ServiceId, TaskRef};

use crate::{
    screen::tasks::{
        TaskRow, TaskScope,
        entry::{TaskEntry, sort_tasks},
        filter::TaskFilter,
        has_problem,
    },
    state::model::Model,
    table::TROUBLE_FILTER,
};

/// A per-service cache of task rows.
#[derive(Debug, Default)]
pub struct RowsByService {
    names_version: Option<u64>,
    blocks: HashMap<ServiceId, ServiceRows>,
    /// The results of applying `filter`.
    filter_results: HashMap<ServiceId, FilteredRows>,
    filter: Filter,
    /// The number of tasks that may still be sorted in this frame.
    budget: usize,
    /// Whether some services have changed but have not been sorted again yet.
    has_deferred_work: bool,
    /// The parts of the latest rows that can have tasks in trouble, in ascending order.
    suspects: Vec<SuspectRows>,
    /// The slots that were in trouble when each service's rows were last examined.
    troubled: HashMap<ServiceId, TroubledSlots>,
    /// The revision of the nodes for which `troubled` holds.
    nodes_revision: u64,
}

/// Rows that can have tasks in trouble.
#[derive(Debug)]
struct SuspectRows {
    range: Range<usize>,
    /// The service and the revision of its tasks, if the rows are those of one service.
    service: Option<(ServiceId, u64)>,
}

/// The result of examining the rows of one service. Time alone only takes a slot out of trouble, so
/// the other slots need no second look until the rows, the tasks or the nodes change.
#[derive(Debug)]
struct TroubledSlots {
    revision: u64,
    rows: Vec<TaskRow>,
    /// The position of each slot in trouble among the service's slots, in ascending order.
    positions: Vec<usize>,
}

/// How many of the changed tasks to sort in one call.
#[derive(Debug)]
pub enum SortBudget {
    All,
    /// The tasks of the visible services, plus a limited number of others.
    Limited {
        /// The visible services.
        visible: HashSet<ServiceId>,
        /// The approximate limit for tasks of other services.
        max_other_tasks: usize,
    },
}

/// A service's sorted tasks at a given revision.
#[derive(Debug)]
struct ServiceRows {
    revision: u64,
    lines: Vec<TaskEntry>,
    /// One representative task for each distinct set of shared fields.
    representatives: Vec<TaskRef>,
}

/// The tasks of a service that matched the filter at a given revision.
#[derive(Debug)]
enum FilteredRows {
    All(u64),
    Some { revision: u64, shows_history: bool, rows: Vec<TaskRow> },
}

impl RowsByService {
    /// Returns true if some services' rows are outdated. The next build continues with them.
    pub fn has_deferred_work(&self) -> bool {
        self.has_deferred_work
    }

    /// Returns the rows for the tasks in `scope` that pass `filter`, sorted by name and slot. Older
    /// tasks are folded under the current task of their slot unless `shows_history` is true.
    pub fn build_rows(
        &mut self,
        model: &Model,
        scope: &TaskScope,
        filter: &Filter,
        (shows_history, sort_budget): (bool, &SortBudget),
    ) -> Vec<TaskRow> {
        let store = model.store();
        let order = &model.order;
        if self.names_version != order.names_version() {
            self.names_version = order.names_version();
            self.blocks.clear();
            self.filter_results.clear();
        }
        self.set_filter(filter);
        self.has_deferred_work = false;
        self.budget = match sort_budget {
            SortBudget::All => usize::MAX,
            SortBudget::Limited { max_other_tasks, .. } => *max_other_tasks,
        };
        let mut task_filter = TaskFilter::new(store, order, filter);
        let mut rows = Vec::new();
        self.suspects.clear();
        let nodes_revision = store.revision_of(DataKind::Nodes);
        if std::mem::replace(&mut self.nodes_revision, nodes_revision) != nodes_revision {
            self.troubled.clear();
        }
        match scope {
            TaskScope::Node(id) => {
                let passing = store.task_refs_on(id).filter(|(_, t)| {
                    let name = task_filter.passes_service(&t.service);
                    task_filter.passes(t, name)
                });
                let (lines, _) = sort_tasks(order, passing);
                fold(&lines, shows_history, |_| true, &mut rows);
                self.suspects.push(SuspectRows { range: 0..rows.len(), service: None });
            }
            TaskScope::Service(id) => {
                self.append_service_rows(
                    model,
                    id,
                    &mut task_filter,
                    (shows_history, &SortBudget::All),
                    &mut rows,
                );
                self.suspects.push(SuspectRows { range: 0..rows.len(), service: None });
            }
            TaskScope::All => {
                rows.reserve(store.task_count());
                let mut unknown_services: Vec<&ServiceId> = store
                    .services_with_tasks()
                    .filter(|id| !order.service_ranks.contains_key(*id))
                    .collect();
                unknown_services.shared_sort();
                for id in order.services.iter().chain(unknown_services) {
                    let start = rows.len();
                    self.append_service_rows(
                        model,
                        id,
                        &mut task_filter,
                        (shows_history, sort_budget),
                        &mut rows,
                    );
                    if has_problem(id, model) {
                        let service = Some((id.clone(), store.tasks_revision(id)));
                        self.suspects.push(SuspectRows { range: start..rows.len(), service });
                    }
                }
            }
        }
        rows
    }

    /// Moves the slots that are in trouble to the top of `rows`, which [`Self::build_rows`] has
    /// just returned. This is much faster than sorting all rows.
    pub fn with_trouble_first(
        &mut self,
        rows: Vec<TaskRow>,
        is_in_trouble: impl Fn(&TaskRow) -> bool,
    ) -> Vec<TaskRow> {
        if self.suspects.is_empty() {
            return rows;
        }

        let mut first = Vec::new();
        let mut others = Vec::with_capacity(rows.len());
        let mut handled = 0;
        let mut known = std::mem::take(&mut self.troubled);
        for SuspectRows { range, service } in &self.suspects {
            others.extend_from_slice(&rows[handled..range.start]);
            let own_rows = &rows[range.clone()];
            let earlier = service.as_ref().and_then(|(id, revision)| {
                known.remove(id).filter(|old| old.revision == *revision && old.rows == own_rows)
            });

            let mut positions = Vec::new();
            for (position, slot) in own_rows.chunk_by(|_, next| next.nested).enumerate() {
                let is_candidate = earlier
                    .as_ref()
                    .is_none_or(|old| old.positions.binary_search(&position).is_ok());
                if is_candidate && is_in_trouble(&slot[0]) {
                    positions.push(position);
                    first.extend_from_slice(slot);
                } else {
                    others.extend_from_slice(slot);
                }
            }

            if let Some((id, revision)) = service {
                let rows = earlier.map_or_else(|| own_rows.to_vec(), |old| old.rows);
                self.troubled
                    .insert(id.clone(), TroubledSlots { revision: *revision, rows, positions });
            }
            handled = range.end;
        }
        others.extend_from_slice(&rows[handled..]);

        others.splice(0..0, first);
        others
    }

    /// Switches to a new filter. If it narrows the previous one, services that had no matches don't
    /// need to be searched again.
    fn set_filter(&mut self, filter: &Filter) {
        if filter.text == self.filter.text {
            return;
        }
        // The keyword finds tasks that its first letters don't.
        let narrows = filter.narrows(&self.filter) && filter.plain_text() != Some(TROUBLE_FILTER);
        let is_empty =
            |f: &FilteredRows| matches!(f, FilteredRows::Some { rows, .. } if rows.is_empty());
        self.filter_results.retain(|_, result| narrows && is_empty(result));
        self.filter = filter.clone();
    }

    /// Returns the revision to use for a service: `current`, or the cached revision if the update
    /// is deferred.
    fn revision(&mut self, current: u64, id: &ServiceId, sort_budget: &SortBudget) -> u64 {
        let SortBudget::Limited { visible, .. } = sort_budget else { return current };
        match self.blocks.get(id) {
            Some(block)
                if block.revision != current && self.budget == 0 && !visible.contains(id) =>
            {
                self.has_deferred_work = true;
                block.revision
            }
            _ => current,
        }
    }

    fn append_service_rows(
        &mut self,
        model: &Model,
        id: &ServiceId,
        task_filter: &mut TaskFilter<'_>,
        (shows_history, sort_budget): (bool, &SortBudget),
        rows: &mut Vec<TaskRow>,
    ) {
        let store = model.store();
        let order = &model.order;
        let revision = self.revision(store.tasks_revision(id), id, sort_budget);
        let name = task_filter.passes_service(id);
        let mut passes_all = task_filter.passes_all(name);
        if !passes_all {
            match self.filter_results.get(id) {
                Some(FilteredRows::All(cached_revision)) if *cached_revision == revision => {
                    passes_all = true
                }
                Some(FilteredRows::Some {
                    revision: cached_revision,
                    shows_history: cached_shows_history,
                    rows: matching,
                }) if *cached_revision == revision && *cached_shows_history == shows_history => {
                    return rows.extend_from_slice(matching);
                }
                _ => {}
            }
        }
        if self.blocks.get(id).is_none_or(|block| block.revision != revision) {
            let (lines, shared_matches) = sort_tasks(order, store.task_refs_of(id));
            self.budget = self.budget.saturating_sub(lines.len());
            self.blocks.insert(
                id.clone(),
                ServiceRows { revision, lines, representatives: shared_matches },
            );
        }
        let Some(block) = self.blocks.get(id) else { return };
        if passes_all {
            return fold(&block.lines, shows_history, |_| true, rows);
        }
        let shared_matches = task_filter.match_shared_fields(&block.representatives);
        let start = rows.len();
        let mut passed = 0;
        let passes = |line: &TaskEntry| {
            let passes = task_filter.passes_line(line, &shared_matches, name);
            passed += usize::from(passes);
            passes
        };
        fold(&block.lines, shows_history, passes, rows);
        let matching = if passed == block.lines.len() {
            FilteredRows::All(revision)
        } else {
            FilteredRows::Some { revision, shows_history, rows: rows[start..].to_vec() }
        };
        self.filter_results.insert(id.clone(), matching);
    }
}

/// Appends rows for the tasks that pass, grouping each slot under its first task.
fn fold(
    lines: &[TaskEntry],
    shows_history: bool,
    mut passes: impl FnMut(&TaskEntry) -> bool,
    rows: &mut Vec<TaskRow>,
) {
    let mut head = None;
    for line in lines {
        if line.starts_group {
            head = None;
        }
        if !passes(line) {
            continue;
        }
        match head {
            Some(head) if !shows_history => {
                let head: &mut TaskRow = &mut rows[head];
                head.folded_count += 1;
                head.previous.get_or_insert(line.task);
            }
            _ => {
                rows.push(TaskRow {
                    task: line.task,
                    folded_count: 0,
                    previous: None,
                    nested: head.is_some(),
                });
                head = head.or(Some(rows.len() - 1));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use fastrand::Rng;
    use skep_base::text::filter::MIN_ID_PREFIX_LEN;
    use skep_cluster::{Delta, ListId, ListScope, NodeId, Store, Task, TaskState, Timestamp};
    use skep_config::Slot;
    use skep_engine::{ServiceReader, TaskReader, decode_nodes};

    use super::*;
    use crate::screen::tasks::{filter::NODE_DOWN_LABEL, slot};

    const WORDS: &[&str] = &["web", "api.7", "a1", "7", "db"];
    const STATES: &[&str] = &["running", "failed", "pending", "shutdown", "dreaming"];
    const ERRORS: &[&str] = &["", "task: non-zero exit (7)", "no suitable node", "API gone"];

    /// Generates random tasks, whose services and nodes may be unknown to the store.
    fn tasks(rng: &mut Rng, round: usize) -> Vec<Task> {
        let mut json = String::from("[");
        for i in 0..rng.usize(1..60) {
            let mut one_of =
                |items: &[&str]| (*rng.choice(items).expect("non-empty list")).to_owned();
            let service = one_of(WORDS);
            let node = one_of(WORDS);
            let image = one_of(WORDS);
            let state = one_of(STATES);
            let desired = one_of(STATES);
            let err = one_of(ERRORS);
            let container = one_of(&["", "cafe07", "7777"]);
            let slot = rng.u8(0..12);
            let code = rng.u8(0..3);
            let comma = if i == 0 { "" } else { "," };
            json += &format!(
                r#"{comma}{{"ID":"webz{i:04}","Version":{{"Index":{round}}},"ServiceID":"id-{service}","NodeID":"id-{node}",
                "Slot":{slot},"Spec":{{"ContainerSpec":{{"Image":"{image}:1.7"}}}},"DesiredState":"{desired}","Status":{{
                "State":"{state}","Err":"{err}","ContainerStatus":{{"ContainerID":"{container}","ExitCode":{code}}}}}}}"#
            );
        }
        TaskReader::default().feed(format!("{json}]").as_bytes()).expect("tasks")
    }

    /// Fills the store with nodes and services named after a random subset of `WORDS`.
    fn populate_store(rng: &mut Rng, store: &mut Store, now: Timestamp) {
        let random_list = |rng: &mut Rng, fields: fn(&mut Rng, &str) -> String| {
            let subset: Vec<_> = WORDS.iter().filter(|_| rng.u8(..) < 190).collect();
            let items: Vec<_> =
                subset.iter().map(|w| format!(r#"{{"ID":"id-{w}",{}}}"#, fields(rng, w))).collect();
            format!("[{}]", items.join(","))
        };
        let nodes = random_list(rng, |rng, name| {
            let state = rng.choice(["ready", "down"]).expect("non-empty list");
            format!(r#""Description":{{"Hostname":"host-{name}"}},"Status":{{"State":"{state}"}}"#)
        });
        let services = random_list(rng, |_, name| format!(r#""Spec":{{"Name":"shop_{name}"}}"#));
        store.apply(Delta::Nodes(decode_nodes(nodes.as_bytes()).expect("nodes").items), now);
        let services = ServiceReader::default().read(services.as_bytes()).expect("services");
        store.apply(Delta::Services(services.items), now);
    }

    /// A naive reference implementation that matches the filter against each field in turn.
    fn naive_matches(store: &Store, filter: &Filter, task: &Task) -> bool {
        let plain = filter.plain_text();
        let exit = task.exit_code.map_or(String::new(), |code| format!("exit {code}"));
        let node = task.node.as_ref().map_or("", |node| store.hostname(node));
        let state = task.state.as_str();
        let desired = task.desired.as_str();
        let name = store.task_name(task);
        let fields = [&name, node, state, desired, &task.spec.image, &task.err, &exit];
        let matches_keyword =
            |word| plain.is_none_or(|p| p.len() >= MIN_ID_PREFIX_LEN) && filter.matches(word);
        let is_hex =
            |p: &&str| p.len() >= MIN_ID_PREFIX_LEN && p.bytes().all(|b| b.is_ascii_hexdigit());
        let container = task.container.as_deref().unwrap_or_default();
        let color = slot(task, store);
        let lost = task.state == TaskState::Running && !store.is_running(task);
        let is_match = fields.iter().any(|text| filter.matches(text))
            || filter.matches_id(task.id.as_str())
            || plain.filter(is_hex).is_some_and(|p| container.starts_with(p))
            || (color == Slot::Critical && matches_keyword("critical"))
            || (color == Slot::Warn && matches_keyword("warning"))
            || (lost && matches_keyword(NODE_DOWN_LABEL));
        filter.is_empty() || is_match != filter.is_inverted()
    }

    /// Applies random filters in random order while the cluster changes.
    #[test]
    fn cached_filter_matches_naive_filter() {
        const FILTERS: &[&str] = &[
            "",
            "7",
            "71",
            "w",
            "we",
            "web",
            "webz",
            "webz0",
            "a",
            "ap",
            "api",
            "api.",
            "api.7",
            ".",
            ".7",
            "API",
            "e",
            "exit",
            "exit 1",
            "x",
            "zq",
            "cafe",
            "cafe0",
            "7777",
            "crit",
            "warn",
            "node",
            "node down",
            "shop",
            "host-w",
            "id-",
            "dream",
            "run",
            "/",
            "/7$",
            "/^shop.*7/",
            "/^webz/",
            "/[",
            "~sw7",
            "~",
            "(7)",
            "no",
        ];
        for seed in 0..400 {
            let mut rng = Rng::with_seed(seed);
            let now = Timestamp::from_secs(1);
            let mut model = Model::at(now);
            let mut cache = RowsByService::default();
            populate_store(&mut rng, model.live_mut(), now);
            for round in 1..12 {
                if round == 1 || rng.u8(..) < 60 {
                    let list = ListId(round as u64);
                    let changed = Delta::Tasks(list, tasks(&mut rng, round));
                    let end = if rng.bool() { Delta::TasksEnd } else { Delta::TasksAbort };
                    for delta in [Delta::TasksBegin(list, ListScope::All), changed, end(list)] {
                        model.live_mut().apply(delta, now);
                    }
                }
                if rng.u8(..) < 40 {
                    populate_store(&mut rng, model.live_mut(), now);
                }
                model.refresh_order();
                let not = if rng.u8(..) < 80 { "!" } else { "" };
                let filter =
                    Filter::new(&format!("{not}{}", rng.choice(FILTERS).expect("non-empty list")));
                let scope = match rng.u8(..6) {
                    0 => TaskScope::Node(NodeId::from("id-web")),
                    1 => TaskScope::Service(ServiceId::from("id-web")),
                    _ => TaskScope::All,
                };
                let shows_history = rng.bool();
                let limited = SortBudget::Limited {
                    visible: HashSet::new(),
                    max_other_tasks: rng.usize(1..30),
                };
                let sort_budget = if rng.bool() { SortBudget::All } else { limited };
                let mut rows =
                    cache.build_rows(&model, &scope, &filter, (shows_history, &sort_budget));
                while cache.has_deferred_work() {
                    rows = cache.build_rows(&model, &scope, &filter, (shows_history, &sort_budget));
                }
                let store = model.store();
                let is_in_scope = |t: &&Task| match &scope {
                    TaskScope::All => true,
                    TaskScope::Service(id) => t.service == *id,
                    TaskScope::Node(id) => t.node.as_ref() == Some(id),
                };
                let expected: BTreeSet<_> = store
                    .tasks()
                    .filter(is_in_scope)
                    .filter(|task| naive_matches(store, &filter, task))
                    .map(|task| task.id.clone())
                    .collect();
                let case = format!("seed {seed}, round {round}: {:?} {scope:?}", filter.text);
                let counted: u32 = rows.iter().map(|row| row.folded_count + 1).sum();
                assert_eq!(counted as usize, expected.len(), "{case}");
                let actual: BTreeSet<_> = rows
                    .iter()
                    .map(|row| store.task_at(row.task).expect("a task").id.clone())
                    .collect();
                assert!(actual.is_subset(&expected) && actual.len() == rows.len(), "{case}");
                assert!(!shows_history || actual == expected, "{case}");
            }
        }
    }
}
