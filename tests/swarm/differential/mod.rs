//! Compares stack plans with what a real engine does, for generated services and changes.
//!
//! `SKEP_SEED` selects the cases, and `SKEP_CASES` sets their number.

mod cases;
mod observe;

use std::{
    collections::{BTreeMap, BTreeSet},
    process::Output,
};

use serde_json::Value;

use self::{
    cases::{BATCH_SIZE, BUSY_HOST_PORT, Capacity, Case, NETWORK, TAKEN_PORT},
    observe::{Stack, TIMEOUT, Task},
};
use crate::{
    lab::Lab,
    support::{skep_command, wait},
};

/// A plan, and the result of applying the change.
struct Attempt {
    /// Null if the Docker CLI can't load the file.
    plan: Value,
    is_blocked: bool,
    deploy: Output,
}

/// What the engine did with a change.
#[derive(Debug)]
struct Outcome {
    is_accepted: bool,
    /// Running tasks that were replaced or stopped.
    restarts: u64,
    /// Slots with a task that found no node.
    unplaced: u64,
    /// Those of the unplaced slots in which no old task is still running.
    vacant: u64,
    /// The update is waiting for a task that found no node.
    is_stalled: bool,
}

pub fn plans_match_the_engine() {
    let seed = crate::seed();
    let count = crate::setting("SKEP_CASES").unwrap_or(if crate::is_full() { 300 } else { 30 });
    // On a small Swarm, global services need fewer tasks.
    let lab = Lab::with_one_engine([1, 2]);
    let capacity = prepare(&lab);
    let cases: Vec<Case> = (0..count).map(|index| Case::generate(seed, index, capacity)).collect();

    let mut mismatches = 0;
    let mut coverage: BTreeMap<&str, usize> = BTreeMap::new();
    for batch in cases.chunks(BATCH_SIZE) {
        for (outcome, matches) in run_batch(&lab, seed, batch) {
            mismatches += usize::from(!matches);
            *coverage.entry(outcome.category()).or_default() += 1;
        }
    }
    println!("        seed {seed}: {count} cases, {mismatches} mismatches, {coverage:?}");
    assert_eq!(mismatches, 0, "reproduce with SKEP_SEED={seed} SKEP_CASES={count}");
}

/// Creates the labels, the network and the services that the cases refer to.
fn prepare(lab: &Lab) -> Capacity {
    lab.docker(1, &["node", "update", "--label-add=zone=a", "node2"]);
    lab.docker(1, &["node", "update", "--label-add=zone=b", "node3"]);
    lab.docker(1, &["network", "create", "--driver=overlay", NETWORK]);
    lab.service("ingress-port", 0, &[&format!("--publish={TAKEN_PORT}:80")]);
    let host_port = format!("--publish=mode=host,published={BUSY_HOST_PORT},target=80");
    lab.service("host-port", 1, &[&host_port, "--constraint=node.hostname==node3"]);
    // Keep the network attached to every node. Attaching or detaching it changes the node, and
    // Swarm then stops the tasks there that are outdated or violate a constraint, even those of
    // other cases.
    let network = format!("--network={NETWORK}");
    for node in ["node1", "node2", "node3"] {
        let constraint = format!("--constraint=node.hostname=={node}");
        lab.service(&format!("attach-{node}"), 1, &[&network, &constraint]);
    }
    let resources = &observe::get(lab, "/nodes")[0]["Description"]["Resources"];
    Capacity {
        cpus: resources["NanoCPUs"].as_f64().unwrap() / 1e9,
        memory_bytes: resources["MemoryBytes"].as_f64().unwrap(),
    }
}

/// Runs cases at the same time. Returns each outcome, and whether it matches the plan.
fn run_batch(lab: &Lab, seed: u64, batch: &[Case]) -> Vec<(Outcome, bool)> {
    in_parallel(batch, |case| {
        let output = docker_deploy(lab, case, &case.before);
        assert!(output.status.success(), "seed {seed}: {output:?}\n{:#}", case.before);
    });
    let before = observe::settled(lab);
    let attempts = in_parallel(batch, |case| plan_and_apply(lab, case));
    let after = observe::settled(lab);
    let next_plans = in_parallel(batch, |case| plan(lab, case).1);

    let mut results = Vec::new();
    for ((case, attempt), next_plan) in batch.iter().zip(attempts).zip(next_plans) {
        let before = &before[&case.stack];
        let after = &after[&case.stack];
        let outcome = Outcome::new(&attempt, before, after);
        let mismatch = if before.is_idle() && after.is_idle() {
            compare(&attempt, &outcome, &next_plan)
        } else {
            Some("the tasks did not settle")
        };
        if let Some(mismatch) = mismatch {
            println!("MISMATCH in {} of seed {seed}, {}: {mismatch}", case.stack, case.key);
            println!("  before.yml: {}\n  after.yml: {}", case.before, case.after);
            println!("  plan: {}\n  next plan: {next_plan}", attempt.plan);
            println!("  deploy errors: {}", String::from_utf8_lossy(&attempt.deploy.stderr));
            println!("  {outcome:?}\n  before: {before:?}\n  after: {after:?}");
        }
        results.push((outcome, mismatch.is_none()));
    }

    let services: Vec<String> = batch.iter().map(|case| format!("{}_app", case.stack)).collect();
    let remove = ["service", "rm"].into_iter().chain(services.iter().map(String::as_str));
    lab.docker(1, &remove.collect::<Vec<_>>());
    wait(TIMEOUT, "the batch has released its ports and reservations", || {
        observe::stacks(lab).is_empty()
    });
    results
}

fn plan_and_apply(lab: &Lab, case: &Case) -> Attempt {
    let (exit_code, plan) = plan(lab, case);
    let is_blocked = match exit_code {
        Some(0 | 2) => false,
        Some(1) => true,
        other => panic!("{}: stack plan exited with {other:?}\n{:#}", case.stack, case.after),
    };
    let deploy = if is_blocked {
        docker_deploy(lab, case, &case.after)
    } else {
        // Some changes put a volume's data at risk. They must reach the engine too, or their
        // predictions would go unchecked.
        skep_stack(lab, case, &["deploy", "--yes", "--fail-on=never", "--detach"])
    };
    Attempt { plan, is_blocked, deploy }
}

/// Returns the first way in which the plan was wrong.
fn compare(attempt: &Attempt, outcome: &Outcome, next_plan: &Value) -> Option<&'static str> {
    match (attempt.is_blocked, outcome.is_accepted) {
        (true, true) => {
            return Some("the plan was blocked, but the engine accepted the change");
        }
        (false, false) => return Some("the plan was not blocked, but the deploy failed"),
        (true, false) => return None,
        (false, true) => {}
    }
    let mut changes = attempt.plan["changes"].as_array().unwrap().iter();
    let service = changes.find(|change| change["kind"] == "service").unwrap();
    let restarts = service["restarts"].as_u64().unwrap_or(0);
    let unplaced = service["unplaced"].as_u64();

    let is_upper_bound = service["restarts_is_upper_bound"] == true;
    if outcome.restarts > restarts || outcome.restarts < restarts && !is_upper_bound {
        return Some("wrong number of replaced tasks");
    }
    // A stalled update has not yet created all of the tasks that would find no node. With
    // start-first, old tasks can also block others, depending on which slot is scheduled first.
    let is_unplaced_right = |unplaced| {
        if outcome.is_stalled {
            unplaced > 0 && outcome.unplaced > 0 && outcome.vacant <= unplaced
        } else {
            outcome.unplaced == unplaced
        }
    };
    if service["action"] != "unchanged" && !unplaced.is_some_and(is_unplaced_right) {
        return Some("wrong number of unplaced tasks");
    }
    (next_plan["changed"] != false).then_some("the next plan is not empty")
}

impl Outcome {
    fn new(attempt: &Attempt, before: &Stack, after: &Stack) -> Self {
        let was_running = before.tasks.iter().filter(|(_, task)| task.is_running());
        let stopped =
            was_running.filter(|(id, _)| !after.tasks.get(*id).is_some_and(Task::is_running));
        let unplaced = after.tasks.iter().filter(|(_, task)| task.is_unplaced());
        let slots: BTreeSet<&str> = unplaced.map(|(_, task)| task.slot.as_str()).collect();
        let running = after.tasks.values().filter(|task| task.is_running());
        let occupied: BTreeSet<&str> = running.map(|task| task.slot.as_str()).collect();
        Self {
            is_accepted: attempt.deploy.status.success(),
            restarts: stopped.count() as u64,
            unplaced: slots.len() as u64,
            vacant: slots.difference(&occupied).count() as u64,
            is_stalled: after.is_updating,
        }
    }

    fn category(&self) -> &'static str {
        match self {
            Self { is_accepted: false, .. } => "rejected",
            Self { unplaced: 1.., .. } => "unplaced",
            Self { restarts: 1.., .. } => "replaced",
            _ => "not replaced",
        }
    }
}

/// Plans the case's change. Returns the exit code and the plan.
fn plan(lab: &Lab, case: &Case) -> (Option<i32>, Value) {
    let output = skep_stack(lab, case, &["plan", "--json"]);
    (output.status.code(), serde_json::from_slice(&output.stdout).unwrap_or_default())
}

fn skep_stack(lab: &Lab, case: &Case, args: &[&str]) -> Output {
    skep_command()
        .args(["-H", &lab.endpoint(1), "stack"])
        .args(args)
        .args(["--resolve-image=never", "-c", &write_file(lab, case, &case.after), &case.stack])
        .output()
        .expect("skep runs")
}

fn docker_deploy(lab: &Lab, case: &Case, compose: &Value) -> Output {
    let file = write_file(lab, case, compose);
    lab.try_docker(1, &["stack", "deploy", "--resolve-image=never", "-c", &file, &case.stack])
}

/// Writes a Compose file as JSON, which is valid YAML, and returns its path.
fn write_file(lab: &Lab, case: &Case, compose: &Value) -> String {
    let path = lab.path(&format!("{}.yml", case.stack));
    std::fs::write(&path, format!("{compose:#}")).unwrap();
    path.to_str().unwrap().to_owned()
}

fn in_parallel<T: Send>(batch: &[Case], run: impl Fn(&Case) -> T + Sync) -> Vec<T> {
    std::thread::scope(|scope| {
        let threads: Vec<_> = batch.iter().map(|case| scope.spawn(|| run(case))).collect();
        threads.into_iter().map(|thread| thread.join().unwrap()).collect()
    })
}
