//! Samples the exhaustive tests, so that `cargo test` stays quick.
//!
//! `SKEP_SWEEPS=essential` runs the essential sweeps whole, and `SKEP_SWEEPS=all` runs all of them
//! whole. `SKEP_SEED` selects the samples, and defaults to 1.

use std::cell::RefCell;

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Sweep {
    /// Protects data, read-only mode or a released interface, so CI runs it whole on every change.
    Essential,
    Ordinary,
}

impl Sweep {
    pub fn is_whole(self) -> bool {
        match std::env::var("SKEP_SWEEPS").as_deref() {
            Ok("all") => true,
            Ok("essential") => self == Self::Essential,
            Ok(other) => panic!("SKEP_SWEEPS must be essential or all, not {other}"),
            Err(_) => false,
        }
    }

    /// Returns one in every `ratio` cases in their order, or all cases if the sweep is whole. Each
    /// call in a test takes another sample.
    pub fn one_in<T>(self, ratio: usize, cases: impl IntoIterator<Item = T>) -> Vec<T> {
        thread_local! {
            static RNG: RefCell<fastrand::Rng> = RefCell::new(fastrand::Rng::with_seed(seed()));
        }
        let cases = Vec::from_iter(cases.into_iter().enumerate());
        let count = if self.is_whole() { cases.len() } else { cases.len().div_ceil(ratio) };
        let mut sample = RNG.with_borrow_mut(|rng| rng.choose_multiple(cases, count));
        sample.sort_by_key(|(index, _)| *index);
        sample.into_iter().map(|(_, case)| case).collect()
    }
}

fn seed() -> u64 {
    std::env::var("SKEP_SEED").map_or(1, |seed| seed.parse().expect("SKEP_SEED must be a number"))
}
