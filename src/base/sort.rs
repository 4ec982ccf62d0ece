//! Stable sorting with one shared copy of the algorithm.
//!
//! The standard library's sort is compiled again for every element type and every closure, which
//! slows the build. These methods sort the elements' indices through a dynamic comparison, at the
//! cost of an allocation. A hot path should use `sort_unstable` and its variants instead.

use std::cmp::Ordering;

/// The stable sorts of a slice. Each gives the same order as its namesake in the standard library.
pub trait SharedSort<T> {
    fn shared_sort_by(&mut self, compare: impl FnMut(&T, &T) -> Ordering);

    fn shared_sort_by_cached_key<K: Ord>(&mut self, key: impl FnMut(&T) -> K);

    fn shared_sort_by_key<K: Ord>(&mut self, mut key: impl FnMut(&T) -> K) {
        self.shared_sort_by(|a, b| key(a).cmp(&key(b)));
    }

    fn shared_sort(&mut self)
    where
        T: Ord,
    {
        self.shared_sort_by(T::cmp);
    }
}

impl<T> SharedSort<T> for [T] {
    fn shared_sort_by(&mut self, mut compare: impl FnMut(&T, &T) -> Ordering) {
        let order = sorted_indices(self.len(), &mut |a, b| compare(&self[a], &self[b]));
        rearrange(self, order);
    }

    fn shared_sort_by_cached_key<K: Ord>(&mut self, key: impl FnMut(&T) -> K) {
        let keys: Vec<K> = self.iter().map(key).collect();
        rearrange(self, sorted_indices(keys.len(), &mut |a, b| keys[a].cmp(&keys[b])));
    }
}

#[inline(never)]
#[allow(clippy::disallowed_methods, reason = "this is the shared copy")]
fn sorted_indices(len: usize, compare: &mut dyn FnMut(usize, usize) -> Ordering) -> Vec<usize> {
    let mut indices: Vec<usize> = (0..len).collect();
    indices.sort_by(|a, b| compare(*a, *b));
    indices
}

/// Moves the element at `order[index]` to `index`, for every index.
fn rearrange<T>(elements: &mut [T], order: Vec<usize>) {
    apply_cycles(order, &mut |a, b| elements.swap(a, b));
}

#[inline(never)]
fn apply_cycles(mut order: Vec<usize>, swap: &mut dyn FnMut(usize, usize)) {
    for start in 0..order.len() {
        let mut position = start;
        // A position that points to itself already has its element.
        while order[position] != position {
            let source = std::mem::replace(&mut order[position], position);
            if source == start {
                break;
            }
            swap(position, source);
            position = source;
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

        #[test]
        fn order_matches_the_standard_stable_sort(pairs in prop::collection::vec((0..5_u8, any::<u8>()), 0..60)) {
            let mut expected = pairs.clone();
            expected.sort_by_key(|pair| pair.0);
            let mut by_key = pairs.clone();
            by_key.shared_sort_by_key(|pair| pair.0);
            prop_assert_eq!(&by_key, &expected);
            let mut by_cached_key = pairs;
            by_cached_key.shared_sort_by_cached_key(|pair| pair.0);
            prop_assert_eq!(&by_cached_key, &expected);
        }
    }
}
