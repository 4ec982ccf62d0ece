//! Judges skep's diagnosis by real requests through Traefik to an application and PostgreSQL.
//!
//! The suite applies one of the [`mutations`] at a time, and checks that:
//!
//! 1. if a request fails, `skep reach` names the broken step;
//! 2. if the specs prove the fault, the plan has warned of it and `skep check` reports it;
//! 3. if all requests succeed, nothing claims otherwise.
//!
//! The arguments after `wiring` select the mutations whose names contain any of them. Without any,
//! `SKEP_SWARM=full` runs all, and `SKEP_SWARM=1` runs the sample that `SKEP_SEED` selects. The
//! `traefik` program must be on the `PATH`.

mod mutations;
mod site;

use std::{
    panic::{AssertUnwindSafe, catch_unwind},
    process::ExitCode,
    time::{Duration, Instant},
};

use serde_json::Value;

use self::{
    mutations::{Expected, MUTATIONS, Mutation},
    site::{Site, Stacks},
};
use crate::{lab::Lab, support::wait};

/// The numbers of breaking and of harmless mutations in the sample.
const SAMPLE: [usize; 2] = [4, 2];
/// Traefik picks a network at random with each poll, so some faults take many polls to show.
const FAILURE_TIMEOUT: Duration = Duration::from_secs(120);
const WIRING_RULES: [&str; 5] =
    ["route-broken", "route-degraded", "proxy-broken", "name-ambiguous", "dependency-unreachable"];

pub fn run(filters: &[String]) -> ExitCode {
    let selected = select(filters);
    assert!(!selected.is_empty(), "no mutation matches {filters:?}");
    let started_at = Instant::now();
    let lab = Lab::with_size([1, 1]);
    let mut site = Site::start(&lab);
    let mut failed = 0;
    for (name, expected, mutate) in &selected {
        let mutation_started_at = Instant::now();
        site.restore();
        let mut stacks = site.stacks.clone();
        mutate(&mut stacks);
        let passed = catch_unwind(AssertUnwindSafe(|| judge(&mut site, stacks, *expected))).is_ok();
        failed += usize::from(!passed);
        let (result, time) = (if passed { "ok" } else { "FAILED" }, mutation_started_at.elapsed());
        println!("{result:8}{name} ({:.1} s)", time.as_secs_f64());
    }
    let (passed, seconds) = (selected.len() - failed, started_at.elapsed().as_secs());
    println!("{passed} mutations passed, {failed} failed ({seconds} s)");
    if failed == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

fn select(filters: &[String]) -> Vec<Mutation> {
    let mut all = MUTATIONS.to_vec();
    if !filters.is_empty() || crate::is_full() {
        all.retain(|(name, ..)| {
            filters.is_empty() || filters.iter().any(|part| name.contains(part))
        });
        return all;
    }
    fastrand::Rng::with_seed(crate::seed()).shuffle(&mut all);
    let (harmless, breaking): (Vec<_>, Vec<_>) =
        all.into_iter().partition(|(_, expected, _)| *expected == Expected::Works);
    let sample = [breaking, harmless].into_iter().zip(SAMPLE);
    sample.flat_map(|(mutations, count)| mutations.into_iter().take(count)).collect()
}

fn judge(site: &mut Site<'_>, stacks: Stacks, expected: Expected) {
    let warnings = site.deploy(stacks);
    if expected == Expected::Works {
        // A Traefik that has just been replaced needs a moment to read the labels.
        wait(FAILURE_TIMEOUT, "a request succeeds", || site.request_succeeds());
        assert!((0..6).all(|_| site.request_succeeds()), "the mutation is not harmless");
    } else {
        wait(FAILURE_TIMEOUT, "a request fails", || !site.request_succeeds());
    }
    let (url_code, url) = site.skep_json(&["reach", &site.stacks.url]);
    let (routes_code, routes) = site.skep_json(&["routes"]);
    let (_, check) = site.skep_json(&["check"]);
    let problems = check["problems"].as_array().unwrap().iter();
    let is_wiring =
        |p: &&Value| WIRING_RULES.iter().any(|id| p["rule"] == *id || p["cause"] == *id);
    let problems: Vec<&Value> = problems.filter(is_wiring).collect();
    let reach_database = || site.skep_json(&["reach", "shop_app", &site.stacks.database()]);

    let (step, fault) = match expected {
        Expected::Works => {
            assert_eq!(url_code, 0, "{url:#}");
            let (code, database) = reach_database();
            assert_eq!(code, 0, "{database:#}");
            assert_eq!(routes_code, 0, "{routes:#}");
            assert_eq!((problems, warnings), (Vec::new(), Vec::new()));
            return;
        }
        Expected::Proven(fault) | Expected::Observed(_, Some(fault)) => (
            if let Expected::Observed(step, _) = expected { Some(step) } else { None },
            Some(fault),
        ),
        Expected::Observed(step, None) => (Some(step), None),
    };
    // A request that happens to succeed says nothing about the name of the database.
    let (code, report) =
        if fault == Some("ambiguous-name") { reach_database() } else { (url_code, url) };
    println!("        {}", report["message"].as_str().unwrap());
    assert_eq!((code, report["failed"]["fault"].as_str()), (2, fault), "{report:#}");
    if let Some(step) = step {
        return assert_eq!(report["failed"]["step"], step, "{report:#}");
    }
    let cause = report["failed"]["message"].as_str().unwrap();
    assert!(warnings.iter().any(|text| text.contains(cause)), "the plan had {warnings:#?}");
    let names_cause = |problem: &&Value| problem["message"].as_str().unwrap().contains(cause);
    assert!(problems.iter().any(names_cause), "{check:#}");
}
