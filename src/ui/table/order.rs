//! Sorts table rows by a column.
//!
//! Text keys are converted to integer ranks before sorting, because even 100,000 rows usually have
//! only a few distinct values.

use std::borrow::Cow;

use hashbrown::HashMap;

use crate::{names::order::natural_cmp, table::columns::Key};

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
                Key::Largest(n) => !((n as u64) ^ (1 << 63)),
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

#[cfg(test)]
mod tests {
    use super::*;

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
