//! Runs the scenarios in a seeded order, several at a time, so that none can affect another.

use std::{process::ExitCode, sync::Mutex, thread, time::Instant};

use crate::{
    inventory::{Inventory, RestoreError},
    lab::Lab,
    scenarios::{self, Scenario, Swarm},
};

/// The number of scenarios that run at once. They mostly wait, so this suits two cores.
const DEFAULT_JOBS: usize = 3;

/// A Swarm on which one worker runs scenarios one after another.
struct SharedSwarm {
    lab: Lab,
    initial_state: Inventory,
    /// The titles of the scenarios that have used the Swarm.
    history: Vec<&'static str>,
}

/// The result of one attempt at a scenario.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Outcome {
    Passed,
    Failed,
    /// The scenario failed after one of Docker's engines had crashed by itself.
    EngineCrashed,
}

/// Runs the scenarios whose titles contain any of `filters`, or else those of the current tier.
pub fn run(filters: &[String]) -> ExitCode {
    let seed = crate::seed();
    let started_at = Instant::now();
    let selected = order(select(filters), seed);
    assert!(!selected.is_empty(), "no scenario matches {filters:?}");
    let is_regular = |scenario: &&Scenario| {
        scenarios::REGULAR.iter().any(|regular| regular.title == scenario.title)
    };
    crate::tools::install(if selected.iter().all(is_regular) { &[] } else { &["traefik", "full"] });
    let count = selected.len();
    let jobs = crate::setting("SKEP_JOBS").unwrap_or(DEFAULT_JOBS);
    assert!(jobs > 0, "SKEP_JOBS must be at least 1");
    println!("running {count} scenarios with SKEP_SEED={seed} SKEP_JOBS={jobs}");

    let (exclusive, others) = selected.into_iter().partition(|scenario| scenario.is_exclusive);
    let mut failed = run_concurrently(others, jobs);
    failed.extend(run_concurrently(exclusive, 1));

    let seconds = started_at.elapsed().as_secs();
    failed.iter().for_each(|title| println!("FAILED  {title}"));
    let passed = count - failed.len();
    println!("{passed} scenarios passed, {} failed (seed {seed}, {seconds} s)", failed.len());
    if failed.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

/// Runs `jobs` of the scenarios at a time, and returns the titles of those that fail.
fn run_concurrently(scenarios: Vec<&'static Scenario>, jobs: usize) -> Vec<&'static str> {
    let queue = Mutex::new(scenarios.into_iter());
    let failed = Mutex::new(Vec::new());
    let next = || queue.lock().unwrap().next();
    thread::scope(|scope| {
        for _ in 0..jobs {
            scope.spawn(|| {
                let mut shared = None;
                while let Some(scenario) = next() {
                    if !passes(scenario, &mut shared) {
                        failed.lock().unwrap().push(scenario.title);
                    }
                }
            });
        }
    });
    failed.into_inner().unwrap()
}

fn select(filters: &[String]) -> Vec<&'static Scenario> {
    let in_full = if crate::is_full() || !filters.is_empty() { scenarios::FULL_ONLY } else { &[] };
    let matches = |scenario: &&Scenario| {
        filters.is_empty() || filters.iter().any(|filter| scenario.title.contains(filter.as_str()))
    };
    scenarios::REGULAR.iter().chain(in_full).filter(matches).collect()
}

/// Shuffles the scenarios within their two groups. Those with a Swarm of their own come first,
/// because they take longest, and because no shared Swarm then sits idle beside them.
fn order(mut scenarios: Vec<&'static Scenario>, seed: u64) -> Vec<&'static Scenario> {
    fastrand::Rng::with_seed(seed).shuffle(&mut scenarios);
    scenarios.sort_by_key(|scenario| matches!(scenario.swarm, Swarm::Shared(_)));
    scenarios
}

/// Runs a scenario, prints its result, and returns true if it passes.
///
/// Docker itself occasionally crashes, so a scenario that loses an engine that way gets a second
/// attempt. A crash that the scenario causes every time still fails it.
fn passes(scenario: &'static Scenario, shared: &mut Option<SharedSwarm>) -> bool {
    let started_at = Instant::now();
    let mut outcome = attempt(scenario, shared);
    if outcome == Outcome::EngineCrashed {
        println!("RETRY   {}", scenario.title);
        outcome = attempt(scenario, shared);
    }
    let label = if outcome == Outcome::Passed { "ok" } else { "FAILED" };
    println!("{label:7} {} ({:.1} s)", scenario.title, started_at.elapsed().as_secs_f64());
    outcome == Outcome::Passed
}

/// Runs a scenario on a thread of its own, which gives it a new state directory and puts its title
/// into the message of a panic.
fn attempt(scenario: &'static Scenario, shared: &mut Option<SharedSwarm>) -> Outcome {
    let run = || match scenario.swarm {
        Swarm::Shared(test) => run_on_shared_swarm(scenario.title, test, shared),
        Swarm::Fresh(test) => run_on(&Lab::up(), test),
        Swarm::Custom(test) => {
            test();
            Outcome::Passed
        }
    };
    thread::scope(|scope| {
        let thread = thread::Builder::new().name(scenario.title.to_owned());
        thread.spawn_scoped(scope, run).unwrap().join().unwrap_or(Outcome::Failed)
    })
}

/// Runs `test`, and prints the state of the Swarm if it fails.
fn run_on(lab: &Lab, test: fn(&Lab)) -> Outcome {
    if std::panic::catch_unwind(|| test(lab)).is_ok() {
        return Outcome::Passed;
    }
    lab.print_diagnostics();
    let Some(stack_trace) = lab.engine_crash() else { return Outcome::Failed };
    print!("{stack_trace}");
    Outcome::EngineCrashed
}

/// Runs `test` on the Swarm in `slot`. The Swarm stays there for the next scenario only if `test`
/// passes and the Swarm returns to its initial state.
fn run_on_shared_swarm(
    title: &'static str,
    test: fn(&Lab),
    slot: &mut Option<SharedSwarm>,
) -> Outcome {
    let mut swarm = slot.take().unwrap_or_else(|| {
        let lab = Lab::up();
        SharedSwarm { initial_state: Inventory::take(&lab), lab, history: Vec::new() }
    });
    let outcome = run_on(&swarm.lab, test);
    if outcome != Outcome::Passed {
        println!("        earlier on this Swarm: {:#?}", swarm.history);
        return outcome;
    }
    swarm.history.push(title);
    let restored = swarm.initial_state.restore(&swarm.lab);
    match (restored, swarm.lab.engine_crash()) {
        (Ok(()), None) => *slot = Some(swarm),
        (_, Some(stack_trace)) => {
            print!("        replacing the Swarm after a crash:\n{stack_trace}")
        }
        (Err(RestoreError::Stuck(objects)), None) => {
            println!("        replacing the Swarm, because Docker has not removed {objects}");
        }
        (Err(RestoreError::Changed(changes)), None) => {
            println!("        \"{title}\" has changed the shared Swarm: {changes}");
            return Outcome::Failed;
        }
    }
    Outcome::Passed
}
