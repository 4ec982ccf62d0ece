//! Predicts where tasks end up if a service is scaled up and then back down.
//!
//! The scheduler puts each new task into the emptiest branch of the service's spread preferences,
//! and there on the node with the fewest tasks. A scale-down ignores the preferences and removes
//! tasks from the nodes that have the most (swarmkit `scheduler` and `orchestrator/replicated`).
//! Between equally full nodes it removes the new task, so scaling can't move a service's only task.
//! A start-first update does, because the scheduler counts the old task against its node.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet, HashMap},
    sync::Arc,
};

use serde_json::Value;
use skep_base::sort::SharedSort;

use super::{
    Replacement, conflicts_with_port, host_bindings, is_available, is_eligible, replica_limit,
    supports_platform,
};
use crate::{Node, NodeId, Port, Resources, Service, Store, spec::items};

/// The number of spread preferences that are considered.
const MAX_PREFERENCES: usize = 8;
/// The number of equally empty nodes that count as likely targets of one task.
const MAX_TIED_NODES: usize = 8;

/// The result of rebalancing one service.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Rebalancing {
    /// The number of tasks that move.
    pub moves: u64,
    /// The number of tasks before and after, on each node where it changes.
    pub changes: BTreeMap<NodeId, (u64, u64)>,
}

/// The reason why a move that would even out the tasks can't be made.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Hindrance {
    /// The move would serve a spread preference, but the scale-down would undo it.
    Preference,
    /// The move would even out the nodes, but the scale-down would undo it.
    ScaleDown,
    /// The emptier nodes can't hold another task.
    NoRoom,
    /// The service may not run on the emptier nodes.
    Constraints,
}

impl Hindrance {
    /// Returns true if an emptier node could take a task.
    pub fn has_room(self) -> bool {
        matches!(self, Self::Preference | Self::ScaleDown)
    }
}

/// What all services together use on one node.
struct NodeLoad<'s> {
    node: &'s Node,
    free: Resources,
    tasks: u64,
    host_ports: Vec<Port>,
}

/// Rebalances services one after another, so that each sees the capacity that the others left.
pub struct Balancer<'s> {
    store: &'s Store,
    loads: Vec<NodeLoad<'s>>,
}

/// One service's tasks on the nodes. Every list is indexed like [`Balancer::loads`].
#[derive(Clone)]
struct Spread {
    /// The number of tasks on each node.
    counts: Vec<u64>,
    /// The number of tasks that each node can hold at most.
    limits: Vec<u64>,
    /// The highest slot on each node. A scale-down prefers to remove high slots.
    last_slots: Vec<u64>,
    /// The number of other services' tasks on each node, which breaks the scheduler's ties.
    others: Vec<u64>,
    /// For each preference, the branch that each node belongs to.
    branches: Vec<Vec<usize>>,
}

impl Spread {
    /// Returns the number of tasks in each branch of each preference.
    fn branch_totals(&self) -> Vec<Vec<u64>> {
        let total = |branches: &Vec<usize>| {
            let mut totals = vec![0; self.counts.len()];
            for (branch, count) in branches.iter().zip(&self.counts) {
                totals[*branch] += count;
            }
            totals
        };
        self.branches.iter().map(total).collect()
    }

    /// Returns the task count of each branch that contains `node`, outermost first.
    fn path(&self, totals: &[Vec<u64>], node: usize) -> Vec<u64> {
        totals.iter().zip(&self.branches).map(|(totals, branches)| totals[branches[node]]).collect()
    }

    /// Returns a measure that is lower for a more even spread. Outer branches matter most.
    fn imbalance(&self) -> Vec<u64> {
        let squares = |counts: &Vec<u64>| counts.iter().map(|count| count * count).sum::<u64>();
        self.branch_totals().iter().chain([&self.counts]).map(squares).collect()
    }

    /// Returns the key by which the scheduler prefers the lowest node.
    fn fullness(&self, totals: &[Vec<u64>], node: usize) -> (Vec<u64>, u64, u64) {
        (self.path(totals, node), self.counts[node], self.others[node])
    }

    /// Returns the node on which the scheduler would place a task, if `accepts` were its filter.
    fn emptiest(&self, accepts: impl Fn(usize) -> bool) -> Option<usize> {
        let totals = self.branch_totals();
        (0..self.counts.len()).filter(|n| accepts(*n)).min_by_key(|n| self.fullness(&totals, *n))
    }

    fn has_room(&self, node: usize) -> bool {
        self.counts[node] < self.limits[node]
    }

    /// Moves a task from the fullest node to the emptiest that `accepts` it. Returns `None` unless
    /// that evens out the service, or else the nodes.
    fn after_direct_move(&self, accepts: impl Fn(usize) -> bool) -> Option<Self> {
        let totals = self.branch_totals();
        let with_tasks = (0..self.counts.len()).filter(|n| self.counts[*n] > 0);
        let from = with_tasks.max_by_key(|n| self.fullness(&totals, *n))?;
        let to = self.emptiest(accepts)?;

        let mut after = self.clone();
        after.counts[from] -= 1;
        after.counts[to] += 1;

        let load = |spread: &Self| {
            [from, to].map(|n| spread.counts[n] + spread.others[n]).into_iter().max()
        };
        ((after.imbalance(), load(&after)) < (self.imbalance(), load(self))).then_some(after)
    }

    /// Returns the emptiest nodes that have room, if `slack` other tasks make no difference.
    fn tied_for_next_task(&self, slack: u64) -> Vec<usize> {
        let totals = self.branch_totals();
        let with_room = (0..self.counts.len()).filter(|node| self.has_room(*node));
        let mut ranked = Vec::from_iter(with_room.map(|node| (self.fullness(&totals, node), node)));
        ranked.shared_sort();
        ranked.truncate(MAX_TIED_NODES);

        let Some(((path, count, others), _)) = ranked.first().cloned() else { return Vec::new() };
        let limit = (path, count, others + slack);
        ranked
            .into_iter()
            .filter(|(fullness, _)| *fullness <= limit)
            .map(|(_, node)| node)
            .collect()
    }

    /// Scales up by one. Returns false if the new task does not fit.
    fn add_task(&mut self) -> bool {
        let Some(node) = self.emptiest(|node| self.has_room(node)) else { return false };
        self.counts[node] += 1;
        self.last_slots[node] = u64::MAX;
        true
    }

    /// Scales down by one. Among equally full nodes, assumes the worst choice for the preferences.
    fn remove_task(&mut self) {
        let totals = self.branch_totals();
        let key =
            |n: &usize| (self.counts[*n], Reverse(self.path(&totals, *n)), self.last_slots[*n]);
        if let Some(node) = (0..self.counts.len()).max_by_key(key) {
            self.counts[node] -= 1;
        }
    }

    /// Scales up by `moves` and back down. Returns `None` if the new tasks don't fit.
    fn after(&self, moves: u64) -> Option<Self> {
        let mut spread = self.clone();
        for _ in 0..moves {
            if !spread.add_task() {
                return None;
            }
        }
        for _ in 0..moves {
            spread.remove_task();
        }
        Some(spread)
    }

    /// Returns the number of single moves after which no further move improves the spread.
    fn useful_moves(&self) -> u64 {
        let mut spread = self.clone();
        let mut moves = 0;
        while let Some(next) = spread.after(1).filter(|next| next.imbalance() < spread.imbalance())
        {
            spread = next;
            moves += 1;
        }
        moves
    }
}

/// Returns true if `node` could run a task of `service`, provided that it has room.
fn is_suitable(service: &Service, node: &Node) -> bool {
    is_eligible(service, node) && supports_platform(&service.platforms, node)
}

/// Returns the node's value for a spread descriptor such as `node.labels.zone`.
fn spread_value<'n>(descriptor: &str, node: &'n Node) -> &'n str {
    let find = |prefix: &str, labels: &'n [(Arc<str>, Arc<str>)]| {
        let (head, name) = descriptor.split_at_checked(prefix.len())?;
        if !head.eq_ignore_ascii_case(prefix) {
            return None;
        }
        labels.iter().find(|(key, _)| &**key == name).map(|(_, value)| &**value)
    };
    let value = find("node.labels.", &node.labels);
    value.or_else(|| find("engine.labels.", &node.engine_labels)).unwrap_or_default()
}

impl<'s> Balancer<'s> {
    pub fn new(store: &'s Store) -> Self {
        let load = |node: &'s Node| {
            let tasks = || store.tasks_on(&node.id).filter(|task| task.is_wanted());
            let services = tasks().filter_map(|task| store.service(&task.service));
            let host_ports = services.flat_map(host_bindings).cloned().collect();
            NodeLoad { node, free: store.free_on(node), tasks: tasks().count() as u64, host_ports }
        };
        let mut loads: Vec<NodeLoad<'s>> = store.nodes().map(load).collect();
        loads.shared_sort_by_key(|load| (load.node.hostname.clone(), load.node.id.clone()));
        Self { store, loads }
    }

    /// Returns each node and its number of tasks, sorted by hostname.
    pub fn task_counts(&self) -> impl Iterator<Item = (&NodeId, u64)> {
        self.loads.iter().map(|load| (&load.node.id, load.tasks))
    }

    /// Returns the fewest moves that even out `service`.
    pub fn plan(&self, service: &Service) -> Rebalancing {
        let before = self.spread(service);
        let moves = before.useful_moves();
        let after = before.after(moves).filter(|after| after.imbalance() < before.imbalance());
        after.map_or_else(Rebalancing::default, |after| self.changes(moves, before, after))
    }

    /// Evens out the nodes with `services`, which each have one task. Returns the moves in the
    /// order in which they were planned and accounted for.
    pub fn level_nodes<'a>(&mut self, services: &[&'a Service]) -> Vec<(&'a Service, Rebalancing)> {
        let mut on_node: HashMap<&NodeId, Vec<&Service>> = HashMap::new();
        for service in services.iter().rev() {
            let task = self.store.tasks_of(&service.id).find(|task| task.is_wanted());
            if let Some(node) = task.and_then(|task| task.node.as_ref()) {
                on_node.entry(node).or_default().push(service);
            }
        }

        let mut moves = Vec::new();
        loop {
            let has_services =
                |load: &&NodeLoad<'_>| on_node.get(&load.node.id).is_some_and(|s| !s.is_empty());
            let fullest = self.loads.iter().filter(has_services).max_by_key(|load| load.tasks);
            let Some(service) = fullest.and_then(|load| on_node.get_mut(&load.node.id)?.pop())
            else {
                return moves;
            };
            let before = self.spread(service);
            if let Some(after) = before.after_direct_move(|node| before.has_room(node)) {
                let rebalancing = self.changes(1, before, after);
                self.apply(service, &rebalancing);
                moves.push((service, rebalancing));
            }
        }
    }

    /// Returns what keeps the tasks of `service` uneven once `applied` has been accounted for.
    pub fn hindrance(&self, service: &Service, applied: &Rebalancing) -> Option<Hindrance> {
        let spread = self.spread_after(service, applied);
        if let Some(after) = spread.after_direct_move(|index| spread.has_room(index)) {
            let serves_preference =
                !spread.branches.is_empty() && after.imbalance() < spread.imbalance();
            return Some(if serves_preference {
                Hindrance::Preference
            } else {
                Hindrance::ScaleDown
            });
        }

        // Relax the scheduler's filters one by one, until a move becomes possible.
        let node = |index: usize| self.loads[index].node;
        if spread.after_direct_move(|index| is_suitable(service, node(index))).is_some() {
            Some(Hindrance::NoRoom)
        } else if spread.after_direct_move(|index| is_available(node(index))).is_some() {
            Some(Hindrance::Constraints)
        } else {
            None
        }
    }

    /// Returns how many tasks on other nodes the scale-down at the end of a graceful drain of
    /// `node` removes, because those nodes are more crowded than the ones that
    /// get the replacements.
    pub fn displaced_by_drain(&self, service: &Service, node: &NodeId) -> u64 {
        let mut before = self.spread(service);
        let Some(drained) = self.loads.iter().position(|load| load.node.id == *node) else {
            return 0;
        };
        before.limits[drained] = 0;
        let moves = std::mem::take(&mut before.counts[drained]);

        let mut spread = before.clone();
        // Each task is replaced twice, once by the scale-up and once by the drain.
        let placed = (0..moves.saturating_mul(2)).take_while(|_| spread.add_task()).count() as u64;
        (moves..placed).for_each(|_| spread.remove_task());
        before.counts.iter().zip(spread.counts).map(|(from, to)| from.saturating_sub(to)).sum()
    }

    /// Returns the `candidates` that the scheduler may choose for the tasks of `replacement`. Loads
    /// that differ by up to `slack` tasks count as equal.
    pub(super) fn preferred_nodes(
        &self,
        replacement: &Replacement,
        candidates: &BTreeSet<NodeId>,
        slack: u64,
    ) -> BTreeSet<NodeId> {
        let mut spread = self.spread(&replacement.service);
        for (load, limit) in self.loads.iter().zip(&mut spread.limits) {
            if !candidates.contains(&load.node.id) {
                *limit = 0;
            }
        }

        let mut preferred = BTreeSet::new();
        for node in replacement.from.iter().take(candidates.len()) {
            let Some(old) = self.loads.iter().position(|load| load.node.id == *node) else {
                continue;
            };
            let stop =
                |spread: &mut Spread| spread.counts[old] = spread.counts[old].saturating_sub(1);
            if !replacement.starts_first {
                stop(&mut spread);
            }
            let tied = spread.tied_for_next_task(slack);
            preferred.extend(tied.into_iter().map(|index| self.loads[index].node.id.clone()));
            spread.add_task();
            if replacement.starts_first {
                stop(&mut spread);
            }
        }
        preferred
    }

    fn changes(&self, moves: u64, before: Spread, after: Spread) -> Rebalancing {
        let counts = before.counts.into_iter().zip(after.counts);
        let changes = self.loads.iter().map(|load| load.node.id.clone()).zip(counts);
        Rebalancing { moves, changes: changes.filter(|(_, (from, to))| from != to).collect() }
    }

    /// Accounts for the moves of `service` in later plans.
    pub fn apply(&mut self, service: &Service, rebalancing: &Rebalancing) {
        for load in &mut self.loads {
            let Some(&(from, to)) = rebalancing.changes.get(&load.node.id) else { continue };
            load.tasks = (load.tasks + to).saturating_sub(from);
            for _ in from..to {
                load.free = load.free.saturating_sub(&service.reserved);
                load.host_ports.extend(host_bindings(service).cloned());
            }
            for _ in to..from {
                load.free.add(&service.reserved);
            }
        }
    }

    fn spread(&self, service: &Service) -> Spread {
        self.spread_after(service, &Rebalancing::default())
    }

    fn spread_after(&self, service: &Service, applied: &Rebalancing) -> Spread {
        let mut on_node: HashMap<&NodeId, (u64, u64)> = HashMap::new();
        for task in self.store.tasks_of(&service.id).filter(|task| task.is_wanted()) {
            if let Some(node) = &task.node {
                let (count, last_slot) = on_node.entry(node).or_default();
                *count += 1;
                *last_slot = task.slot.max(*last_slot);
            }
        }
        for (node, (_, count)) in &applied.changes {
            on_node.entry(node).or_default().0 = *count;
        }

        let own = |load: &NodeLoad<'_>| on_node.get(&load.node.id).copied().unwrap_or_default();
        let (counts, last_slots): (Vec<u64>, Vec<u64>) = self.loads.iter().map(own).unzip();
        let loads = || self.loads.iter().zip(counts.iter().copied());
        let limits = loads().map(|(load, count)| load.limit(service, count)).collect();
        let others = loads().map(|(load, count)| load.tasks.saturating_sub(count)).collect();
        Spread { counts, limits, last_slots, others, branches: self.branches(service) }
    }

    /// Numbers the branches of each preference. Each preference subdivides the one before it.
    fn branches(&self, service: &Service) -> Vec<Vec<usize>> {
        let spec: Value = serde_json::from_str(&service.spec).unwrap_or_default();
        let preferences = items(&spec["TaskTemplate"]["Placement"]["Preferences"]);
        let mut levels: Vec<Vec<usize>> = Vec::new();
        for preference in preferences.iter().take(MAX_PREFERENCES) {
            let descriptor = preference["Spread"]["SpreadDescriptor"].as_str().unwrap_or_default();
            let mut numbers: HashMap<(usize, &str), usize> = HashMap::new();
            let mut level = Vec::with_capacity(self.loads.len());
            for (index, load) in self.loads.iter().enumerate() {
                let parent = levels.last().map_or(0, |parents| parents[index]);
                let branch = (parent, spread_value(descriptor, load.node));
                level.push(*numbers.entry(branch).or_insert(index));
            }
            levels.push(level);
        }
        levels
    }
}

impl NodeLoad<'_> {
    /// Returns how many tasks of `service` the scheduler would let the node have, given that
    /// it has `count`.
    fn limit(&self, service: &Service, count: u64) -> u64 {
        if !is_suitable(service, self.node)
            || self.host_ports.iter().any(|bound| conflicts_with_port(service, bound))
        {
            return 0;
        }

        let by_resource = service.reserved.amounts();
        let by_resource = by_resource.map(|(kind, n)| count + self.free.get(&kind) / n);
        let by_setting = replica_limit(service.max_per_node);
        let by_port = host_bindings(service).next().map(|_| 1);
        by_resource.chain(by_setting).chain(by_port).min().unwrap_or(u64::MAX)
    }
}
