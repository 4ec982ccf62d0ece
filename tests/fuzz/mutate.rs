//! Generates inputs from seeds by flipping bits, by deleting, duplicating and splicing ranges, and
//! by inserting dictionary tokens at random positions.

use fastrand::Rng;

/// Maximum input size. Parser bugs rarely need a longer input to trigger.
const MAX_INPUT_LEN: usize = 64 << 10;

pub struct Mutator {
    seeds: Vec<Vec<u8>>,
    dictionary: &'static [&'static [u8]],
    rng: Rng,
}

impl Mutator {
    pub fn new(mut seeds: Vec<Vec<u8>>, dictionary: &'static [&'static [u8]], seed: u64) -> Self {
        if seeds.is_empty() {
            seeds.push(Vec::new());
        }
        Self { seeds, dictionary, rng: Rng::with_seed(seed) }
    }

    pub fn next(&mut self) -> Vec<u8> {
        let mut input = self.rng.choice(&self.seeds).unwrap().clone();
        for _ in 0..self.rng.usize(1..=6) {
            self.mutate_once(&mut input);
        }
        input.truncate(MAX_INPUT_LEN);
        input
    }

    fn random_range(&mut self, length: usize) -> (usize, usize) {
        let from = self.rng.usize(0..=length);
        // Prefer short ranges.
        let max_len = if self.rng.u8(0..4) == 0 { length - from } else { (length - from).min(16) };
        (from, from + self.rng.usize(0..=max_len))
    }

    fn mutate_once(&mut self, input: &mut Vec<u8>) {
        let length = input.len();
        match self.rng.u8(0..9) {
            0 if length > 0 => {
                let index = self.rng.usize(..length);
                input[index] ^= 1 << self.rng.u8(0..8);
            }
            1 if length > 0 => {
                let index = self.rng.usize(..length);
                input[index] =
                    *self.rng.choice(&[0, 1, 9, 10, 27, 34, 92, 127, 128, 155, 255]).unwrap();
            }
            2 => {
                let (from, to) = self.random_range(length);
                input.drain(from..to);
            }
            3 => {
                let (from, to) = self.random_range(length);
                let chunk = input[from..to].to_vec();
                let index = self.rng.usize(0..=length);
                input.splice(index..index, chunk);
            }
            4 => {
                let other = self.rng.choice(&self.seeds).unwrap().clone();
                let (from, to) = self.random_range(other.len());
                let index = self.rng.usize(0..=length);
                input.splice(index..index, other[from..to].iter().copied());
            }
            5 => input.truncate(self.rng.usize(0..=length)),
            6 | 7 if !self.dictionary.is_empty() => {
                let token = *self.rng.choice(self.dictionary).unwrap();
                let (from, to) = self.random_range(length);
                let to = if self.rng.bool() { from } else { to };
                input.splice(from..to, token.iter().copied());
            }
            _ => {
                let index = self.rng.usize(0..=length);
                let byte = self.rng.u8(..);
                input.insert(index, byte);
            }
        }
    }
}
