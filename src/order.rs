//! Stable sorts that share one copy of the sorting algorithm.
//!
//! The standard library compiles its sort again for every element type and closure. With hundreds
//! of call sites, those copies are a large part of the build time. The methods here sort a list of
//! indexes instead, at the cost of an allocation and a dynamic call for each comparison.
//!
//! Use the standard library only to sort strings or integers by their natural order, or to sort
//! all tasks, services or log lines of a cluster on a hot path.

use std::cmp::Ordering;

/// Counterparts of the stable sorts of slices, with the same results.
pub trait Order<T> {
    /// Sorts like [`slice::sort`].
    fn order(&mut self)
    where
        T: Ord;

    /// Sorts like [`slice::sort_by`].
    fn order_by(&mut self, compare: impl FnMut(&T, &T) -> Ordering);

    /// Sorts like [`slice::sort_by_key`].
    fn order_by_key<K: Ord>(&mut self, key: impl FnMut(&T) -> K);

    /// Sorts like [`slice::sort_by_cached_key`], which computes each key at most once.
    fn order_by_cached_key<K: Ord>(&mut self, key: impl FnMut(&T) -> K);
}

impl<T> Order<T> for [T] {
    fn order(&mut self)
    where
        T: Ord,
    {
        self.order_by(T::cmp);
    }

    fn order_by(&mut self, mut compare: impl FnMut(&T, &T) -> Ordering) {
        let swaps = sorting_swaps(self.len(), &mut |a, b| compare(&self[a], &self[b]));
        apply_swaps(self, &swaps);
    }

    fn order_by_key<K: Ord>(&mut self, mut key: impl FnMut(&T) -> K) {
        let swaps = sorting_swaps(self.len(), &mut |a, b| key(&self[a]).cmp(&key(&self[b])));
        apply_swaps(self, &swaps);
    }

    fn order_by_cached_key<K: Ord>(&mut self, key: impl FnMut(&T) -> K) {
        if self.len() < 2 {
            return;
        }
        let keys: Vec<K> = self.iter().map(key).collect();
        let swaps = sorting_swaps(keys.len(), &mut |a, b| keys[a].cmp(&keys[b]));
        apply_swaps(self, &swaps);
    }
}

fn apply_swaps<T>(items: &mut [T], swaps: &[usize]) {
    for (index, other) in swaps.iter().enumerate() {
        items.swap(index, *other);
    }
}

/// Returns, for each index in turn, the index to swap it with in order to sort `len` items.
/// `compare` takes the original indexes of two items. Sorted items need no swaps.
#[inline(never)]
fn sorting_swaps(len: usize, compare: &mut dyn FnMut(usize, usize) -> Ordering) -> Vec<usize> {
    if (1..len).all(|index| compare(index - 1, index).is_le()) {
        return Vec::new();
    }
    let mut sources: Vec<usize> = (0..len).collect();
    sources.sort_by(|a, b| compare(*a, *b));
    for index in 0..len {
        // An earlier swap has moved any item from before `index`, so follow it to its position.
        let mut source = sources[index];
        while source < index {
            source = sources[source];
        }
        sources[index] = source;
    }
    sources
}

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, prelude::*};

    use super::*;

    proptest! {
        /// The keys repeat and each item has its original index, so an unstable sort would differ.
        #[test]
        fn every_method_matches_the_standard_stable_sort(keys in vec(0..8_u8, 0..100)) {
            let items: Vec<(u8, usize)> = keys.into_iter().zip(0..).collect();
            let mut expected = items.clone();
            expected.sort_by_key(|item| item.0);
            let mut sorted = [(); 4].map(|()| items.clone());
            sorted[0].order();
            sorted[1].order_by(|a, b| a.0.cmp(&b.0));
            sorted[2].order_by_key(|item| item.0);
            sorted[3].order_by_cached_key(|item| item.0);
            for actual in &sorted {
                prop_assert_eq!(actual, &expected);
            }
        }
    }

    #[test]
    fn sorted_items_need_no_swaps() {
        for len in [0, 1, 50] {
            assert!(sorting_swaps(len, &mut |a, b| (a / 2).cmp(&(b / 2))).is_empty());
        }
    }

    #[test]
    fn cached_key_is_computed_once_for_each_item() {
        let (mut items, mut calls) = ([3, 1, 4, 1, 5], 0);
        items.order_by_cached_key(|item| {
            calls += 1;
            *item
        });
        assert_eq!((items, calls), ([1, 1, 3, 4, 5], 5));
    }
}
