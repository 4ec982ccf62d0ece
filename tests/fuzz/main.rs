//! Fuzzes every parser of external input with mutations of real data. No input may cause a panic,
//! and streaming parsers must give the same result for whole and chunked input.
//!
//! In the normal test suite, each target runs for less than a second. For a longer run, use
//! `SKEP_FUZZ_SECONDS=600 cargo test --release --test fuzz`. Failing inputs are saved in `corpus/`
//! and run first the next time.

#![allow(clippy::print_stdout, clippy::unwrap_used, reason = "custom test harness")]

mod mutate;
mod targets;

use std::{
    fs,
    panic::{AssertUnwindSafe, catch_unwind},
    path::PathBuf,
    process::ExitCode,
    thread,
    time::{Duration, Instant},
};

use mutate::Mutator;
use targets::{TARGETS, Target};

fn corpus_dir(target: &Target) -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("tests/fuzz/corpus").join(target.name)
}

/// Loads the inputs that failed in earlier runs.
fn load_corpus(target: &Target) -> Vec<Vec<u8>> {
    let files = fs::read_dir(corpus_dir(target)).into_iter().flatten().flatten();
    files.filter_map(|f| fs::read(f.path()).ok()).collect()
}

/// Runs one input and returns true if it passes. A failing input is saved to the corpus.
fn passes(target: &Target, input: &[u8]) -> bool {
    if catch_unwind(AssertUnwindSafe(|| (target.check)(input))).is_ok() {
        return true;
    }
    let dir = corpus_dir(target);
    fs::create_dir_all(&dir).unwrap();
    let checksum = input.iter().fold(0xcbf2_9ce4_8422_2325_u64, |hash, byte| {
        (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3)
    });
    let path = dir.join(format!("{checksum:016x}"));
    fs::write(&path, input).unwrap();
    println!("FAILED {}: {} ({} bytes)", target.name, path.display(), input.len());
    false
}

fn run(target: &Target, duration: Duration, seed: u64) -> bool {
    let mut seeds = (target.seeds)();
    let regressions = load_corpus(target);
    let mut ok = regressions.iter().chain(&seeds).all(|input| passes(target, input));
    seeds.extend(regressions);
    let mut mutator = Mutator::new(seeds, target.dictionary, seed);
    let started_at = Instant::now();
    let mut runs = 0_u64;
    while ok && started_at.elapsed() < duration {
        for _ in 0..50 {
            runs += 1;
            ok = ok && passes(target, &mutator.next());
        }
    }
    println!("{} {}: {runs} inputs", if ok { "ok" } else { "FAILED" }, target.name);
    ok
}

fn main() -> ExitCode {
    let seconds =
        std::env::var("SKEP_FUZZ_SECONDS").ok().and_then(|s| s.parse().ok()).unwrap_or(0.1);
    let filters: Vec<String> = std::env::args().skip(1).filter(|a| !a.starts_with('-')).collect();
    // Short runs use a fixed seed so that the suite is reproducible. Long runs use a random one.
    let seed = if seconds > 5.0 { fastrand::u64(..) } else { 7 };
    let is_selected =
        |t: &&Target| filters.is_empty() || filters.iter().any(|n| t.name.contains(n));
    let selected: Vec<&Target> = TARGETS.iter().filter(is_selected).collect();
    let run_all = |batch: &[&Target]| {
        let run = |target: &&Target| run(target, Duration::from_secs_f64(seconds), seed);
        batch.iter().filter(|target| !run(target)).count()
    };
    // Split the targets into one batch per core.
    let cores = thread::available_parallelism().map_or(1, usize::from);
    let failed: usize = thread::scope(|scope| {
        let batches = selected.chunks(selected.len().div_ceil(cores).max(1));
        let threads: Vec<_> = batches.map(|batch| scope.spawn(move || run_all(batch))).collect();
        threads.into_iter().map(|thread| thread.join().unwrap_or(1)).sum()
    });
    if failed == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}
