//! Sorts table rows by name in natural order, and optionally by another column.
//!
//! Text keys are converted to integer ranks before sorting, because even 100,000 rows usually have
//! only a few distinct values.

use std::{borrow::Cow, cmp::Ordering};

use hashbrown::{HashMap, HashSet};
use skep_cluster::{NodeId, ServiceId, Store};

use crate::table::columns::Key;

/// A cached ordering of services and nodes by name.
#[derive(Debug, Default)]
pub struct NameOrder {
    names_version: Option<u64>,
    /// Services sorted by name.
    pub services: Vec<ServiceId>,
    /// Nodes sorted by hostname.
    pub nodes: Vec<NodeId>,
    /// The replicated jobs. Their slots start at 0, which is also the slot of every global task.
    pub jobs: HashSet<ServiceId>,
    /// The index of each service in `services`.
    pub service_ranks: HashMap<ServiceId, u32>,
    /// The index of each node in `nodes`.
    pub node_ranks: HashMap<NodeId, u32>,
}

impl NameOrder {
    /// Rebuilds the ordering if the store's service or node names have changed.
    pub fn refresh(&mut self, store: &Store) {
        if self.names_version == Some(store.names_revision()) {
            return;
        }
        self.names_version = Some(store.names_revision());
        let mut services: Vec<_> = store.services().collect();
        services
            .sort_unstable_by(|a, b| natural_cmp(&a.name, &b.name).then_with(|| a.id.cmp(&b.id)));
        let jobs = services.iter().filter(|s| s.mode.has_zero_based_slots());
        self.jobs = jobs.map(|s| s.id.clone()).collect();
        self.services = services.into_iter().map(|s| s.id.clone()).collect();
        let mut nodes: Vec<_> = store.nodes().collect();
        nodes.sort_unstable_by(|a, b| {
            natural_cmp(&a.hostname, &b.hostname).then_with(|| a.id.cmp(&b.id))
        });
        self.nodes = nodes.into_iter().map(|n| n.id.clone()).collect();
        let to_rank = |index: usize| u32::try_from(index).unwrap_or(u32::MAX);
        self.service_ranks = self
            .services
            .iter()
            .enumerate()
            .map(|(index, id)| (id.clone(), to_rank(index)))
            .collect();
        self.node_ranks =
            self.nodes.iter().enumerate().map(|(index, id)| (id.clone(), to_rank(index))).collect();
    }

    /// Returns a version number that changes whenever a service or node is added,
    /// removed, or renamed.
    pub fn names_version(&self) -> Option<u64> {
        self.names_version
    }
}

/// Returns `rows` stably sorted by `key`. A `nested` row stays directly below the row before it.
pub fn sort<'a, R: Clone>(
    rows: &'a [R],
    reverse: bool,
    nested: impl Fn(&R) -> bool,
    key: impl Fn(&'a R) -> Key<'a>,
) -> Vec<R> {
    let mut keys = Vec::with_capacity(rows.len());
    let mut interner = TextInterner::default();
    let mut last = 0;
    for (index, row) in rows.iter().enumerate() {
        if !nested(row) {
            last = match key(row) {
                Key::Position => index as u64,
                // Flip the sign bit so that negative numbers sort first.
                Key::Number(n) => (n as u64) ^ (1 << 63),
                Key::Text(text) => interner.intern(text),
            };
        }
        keys.push((last, index as u32));
    }
    let ranks = interner.ranks();
    for (key, _) in &mut keys {
        if !ranks.is_empty() {
            *key = u64::from(ranks[*key as usize]);
        }
        if reverse {
            *key = !*key;
        }
    }
    if !keys.is_sorted() {
        keys.sort_unstable();
    }
    keys.into_iter().map(|(_, index)| rows[index as usize].clone()).collect()
}

/// Interns sort keys so that each distinct string is ranked only once.
#[derive(Default)]
struct TextInterner<'a> {
    ids: HashMap<Cow<'a, str>, u32>,
    ids_by_address: HashMap<(*const u8, usize), u32>,
}

impl<'a> TextInterner<'a> {
    fn intern(&mut self, text: Cow<'a, str>) -> u64 {
        let address = match &text {
            Cow::Borrowed(text) => Some((text.as_ptr(), text.len())),
            Cow::Owned(_) => None,
        };
        if let Some(id) = address.and_then(|p| self.ids_by_address.get(&p)) {
            return u64::from(*id);
        }
        let next = self.ids.len() as u32;
        let id = *self.ids.entry(text).or_insert(next);
        if let Some(address) = address {
            self.ids_by_address.insert(address, id);
        }
        u64::from(id)
    }

    /// Returns the sort rank of each interned string, indexed by its ID.
    fn ranks(self) -> Vec<u32> {
        let mut sorted: Vec<_> = self.ids.into_iter().collect();
        sorted.sort_unstable_by(|a, b| natural_cmp(&a.0, &b.0).then_with(|| a.0.cmp(&b.0)));
        let mut ranks = vec![0; sorted.len()];
        for (rank, (_, id)) in sorted.into_iter().enumerate() {
            ranks[id as usize] = rank as u32;
        }
        ranks
    }
}

/// Compares names in natural order, so that `node2` sorts before `node10`.
pub fn natural_cmp(a: &str, b: &str) -> Ordering {
    let mut a = a.as_bytes();
    let mut b = b.as_bytes();
    let digits = |text: &[u8]| text.iter().take_while(|c| c.is_ascii_digit()).count();
    loop {
        let (Some(x), Some(y)) = (a.first(), b.first()) else { return a.len().cmp(&b.len()) };
        if x.is_ascii_digit() && y.is_ascii_digit() {
            let (n, rest_a) = a.split_at(digits(a));
            let (m, rest_b) = b.split_at(digits(b));
            let zeros = |n: &[u8]| n.iter().take_while(|c| **c == b'0').count();
            let n = &n[zeros(n)..];
            let m = &m[zeros(m)..];
            let order = n.len().cmp(&m.len()).then_with(|| n.cmp(m));
            if order.is_ne() {
                return order;
            }
            a = rest_a;
            b = rest_b;
        } else {
            if x != y {
                return x.cmp(y);
            }
            a = &a[1..];
            b = &b[1..];
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_sort_in_natural_order() {
        let mut names = ["node10", "node2", "web", "node2b", "a-10-2", "a-9-11", "node02", "a"];
        names.sort_by(|a, b| natural_cmp(a, b));
        assert_eq!(names, ["a", "a-9-11", "a-10-2", "node2", "node02", "node2b", "node10", "web"]);
    }

    #[test]
    fn sort_is_stable_and_keeps_nested_rows_under_their_parent() {
        let rows =
            [("b", 1, false), ("a", 2, false), ("x", 3, true), ("b", 4, false), ("a", 5, false)];
        let order = |reverse| {
            let key = |r: &'static (&'static str, i32, bool)| Key::Text(r.0.into());
            let rows: &'static _ = Vec::leak(rows.to_vec());
            sort(rows, reverse, |r| r.2, key).iter().map(|r| r.1).collect::<Vec<_>>()
        };
        assert_eq!(order(false), [2, 3, 5, 1, 4]);
        assert_eq!(order(true), [1, 4, 2, 3, 5]);
        let numbers: &'static [i64] = &[3, -1, 2];
        assert_eq!(sort(numbers, false, |_| false, |n| Key::Number(*n)), [-1, 2, 3]);
        assert_eq!(sort(numbers, true, |_| false, |_| Key::Position), [2, -1, 3]);
    }
}
