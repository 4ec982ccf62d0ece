//! Judges skep's diagnosis by real requests through Traefik to an application and PostgreSQL.
//!
//! The suite applies one of the [`mutations`] at a time, and checks that:
//!
//! 1. if a request fails, `skep reach` names the broken step;
//! 2. if the specs prove the fault, the plan has warned of it and `skep check` reports it;
//! 3. `skep why` without an argument names the faulty service first, unless the mutation is one of
//!    the [`KNOWN_MISSES`], and a question about any object of its chain gives that chain;
//! 4. if all requests succeed, nothing claims otherwise;
//! 5. the [`first_step`] of `skep why URL` repairs the site, and changes no innocent service.
//!
//! It then does the same for the [`faults`] of programs, which only their logs reveal. Finally, it
//! sends requests to unusual [`sites`], and compares the verdicts on generated [`labels`] with
//! those of Traefik's API.
//!
//! The arguments after `wiring` select the mutations whose names contain any of them. Without any,
//! `SKEP_SWARM=full` runs all, and `SKEP_SWARM=1` runs the sample that `SKEP_SEED` selects. The
//! `traefik` program must be on the `PATH`.

mod faults;
mod first_step;
mod labels;
mod mutations;
pub mod panels;
mod site;
mod sites;

use std::{
    panic::{AssertUnwindSafe, catch_unwind},
    process::ExitCode,
    time::{Duration, Instant},
};

use serde_json::Value;

use self::{
    mutations::{Expected, KNOWN_MISSES, MUTATIONS, Mutation, OTHER_ENDS},
    site::{Site, Stacks},
};
use crate::{
    lab::Lab,
    support::{poll, wait},
};

/// The numbers of breaking mutations, harmless mutations and program faults in the sample.
const SAMPLE: [usize; 3] = [4, 2, 3];
/// Traefik picks a network at random with each poll, so some faults take many polls to show.
const FAILURE_TIMEOUT: Duration = Duration::from_secs(120);
/// How often `why` must be quiet again once it has settled.
const QUIET_CHECKS: usize = 3;
const WIRING_RULES: [&str; 5] =
    ["route-broken", "route-degraded", "proxy-broken", "name-ambiguous", "dependency-unreachable"];

pub fn run(filters: &[String]) -> ExitCode {
    let (harmless, breaking) =
        MUTATIONS.iter().partition(|(_, expected, _)| *expected == Expected::Works);
    assert!(first_step::WITHOUT_FIX.len() * 3 <= Vec::len(&breaking), "two of three need a fix");
    let mutations: Vec<Mutation> = [
        select(breaking, |m: &Mutation| m.0, filters, SAMPLE[0]),
        select(harmless, |m| m.0, filters, SAMPLE[1]),
    ]
    .concat();
    let faults = select(faults::FAULTS.to_vec(), |fault| fault.0, filters, SAMPLE[2]);
    let comparison = select(vec!["generated labels"], |name| *name, filters, 1);
    let requests = select(vec!["requests to sites"], |name| *name, filters, 1);
    let count = mutations.len() + faults.len() + requests.len() + comparison.len();
    assert!(count > 0, "no mutation matches {filters:?}");
    let started_at = Instant::now();
    let lab = Lab::with_size([1, 1]);
    let mut site = Site::start(&lab);
    let mut failed = 0;
    let mut broken = 0;
    let mut repaired = 0;
    for (name, expected, mutate) in mutations {
        site.restore();
        let mut stacks = site.stacks.clone();
        mutate(&mut stacks);
        let changed = site.stacks.services_that_differ(&stacks);
        broken += usize::from(expected != Expected::Works);
        failed += usize::from(!passes(name, || {
            judge(&mut site, stacks, (name, expected));
            if expected != Expected::Works {
                repaired += usize::from(first_step::judge(&mut site, name, &changed));
            }
        }));
    }
    site.restore();
    for fault in faults {
        failed += usize::from(!passes(fault.0, || faults::judge(&site, fault)));
        lab.try_docker(1, &["service", "rm", "worker"]);
    }
    for name in requests {
        failed += usize::from(!passes(name, || sites::judge(&mut site)));
    }
    for name in comparison {
        failed += usize::from(!passes(name, || labels::compare(&mut site)));
    }
    let passed = count - failed;
    let seconds = started_at.elapsed().as_secs();
    println!("the first step repaired {repaired} of {broken} broken sites");
    println!("{passed} mutations passed, {failed} failed ({seconds} s)");
    if failed == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

fn passes(name: &str, test: impl FnOnce()) -> bool {
    let started_at = Instant::now();
    let passed = catch_unwind(AssertUnwindSafe(test)).is_ok();
    let result = if passed { "ok" } else { "FAILED" };
    println!("{result:8}{name} ({:.1} s)", started_at.elapsed().as_secs_f64());
    passed
}

fn select<T>(mut cases: Vec<T>, name: fn(&T) -> &str, filters: &[String], sample: usize) -> Vec<T> {
    if !filters.is_empty() {
        cases.retain(|case| filters.iter().any(|part| name(case).contains(part)));
    } else if !crate::is_full() {
        fastrand::Rng::with_seed(crate::seed()).shuffle(&mut cases);
        cases.truncate(sample);
    }
    cases
}

/// Lets `why` settle, because the errors of an earlier mutation count for a moment after they end.
/// It must then stay quiet.
fn assert_quiet(site: &Site<'_>) {
    let is_quiet = || {
        site.request_succeeds();
        let (_, why) = site.skep_json(&["why"]);
        why["problems"][0].is_null().then_some(()).ok_or_else(|| format!("for quiet: {why:#}"))
    };
    poll(FAILURE_TIMEOUT, is_quiet);
    (0..QUIET_CHECKS).for_each(|_| is_quiet().unwrap());
}

/// Checks that a question about any object of the problem's chain gives that chain.
fn check_each_object(site: &Site<'_>, problem: &Value) -> Result<(), String> {
    let objects = |problem: &Value| -> Vec<String> {
        let links = problem["chain"].as_array().unwrap().iter();
        links.map(|link| link["object"].as_str().unwrap().to_owned()).collect()
    };
    let chain = objects(problem);
    // A service that was removed can't be asked about.
    let is_removed =
        |object: &&String| *object == "shop_db" && site.stacks.shop["services"].get("db").is_none();
    for object in chain.iter().filter(|object| !is_removed(object)) {
        let (_, why) = site.skep_json(&["why", object]);
        if !why["problems"].as_array().unwrap().iter().any(|other| objects(other) == chain) {
            return Err(format!("for the chain {chain:?} of {object}: {why:#}"));
        }
    }
    Ok(())
}

/// Waits until `why` names one of the `changed` services first. It may take a while to know, but it
/// must never blame another service.
fn wait_for_culprit(site: &Site<'_>, changed: &[String], name: &str) {
    let other_end =
        OTHER_ENDS.iter().find(|(mutation, _)| *mutation == name).map(|(_, service)| *service);
    let mut culprits = Vec::from_iter(changed.iter().map(String::as_str));
    culprits.extend(other_end);
    let first = poll(FAILURE_TIMEOUT, || {
        site.request_succeeds();
        let (_, why) = site.skep_json(&["why"]);
        let problem = &why["problems"][0];
        let is_right = culprits.iter().any(|culprit| problem["object"] == *culprit);
        assert!(is_right || problem["certainty"] != "cause", "a wrong answer: {why:#}");
        if KNOWN_MISSES.contains(&name) {
            assert!(!is_right, "remove this mutation from KNOWN_MISSES: {why:#}");
            return Ok("known miss".to_owned());
        }
        is_right.then_some(()).ok_or_else(|| format!("for the culprit: {why:#}"))?;
        check_each_object(site, problem).map(|()| problem["message"].to_string())
    });
    println!("        why: {first}");
}

fn judge(site: &mut Site<'_>, stacks: Stacks, (name, expected): (&str, Expected)) {
    let changed = site.stacks.services_that_differ(&stacks);
    let warnings = site.deploy(stacks);
    if expected == Expected::Works {
        // A Traefik that has just been replaced needs a moment to read the labels.
        wait(FAILURE_TIMEOUT, "a request succeeds", || site.request_succeeds());
        assert!((0..6).all(|_| site.request_succeeds()), "the mutation is not harmless");
    } else {
        wait(FAILURE_TIMEOUT, "a request fails", || !site.request_succeeds());
        wait_for_culprit(site, &changed, name);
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
            return assert_quiet(site);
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
    if expected == Expected::Observed("socket", Some("wrong-target-port")) {
        // Only a label has changed, so the plan has compared it with the running task.
        let cause = report["failed"]["message"].as_str().unwrap();
        assert!(warnings.iter().any(|text| text.contains(cause)), "the plan had {warnings:#?}");
    }
    if fault == Some("proxy-error") {
        let (_, why) = site.skep_json(&["why", "shop_app"]);
        assert_eq!(why["errors"][0]["service"], "edge_traefik", "{why:#}");
    }
    if let Some(step) = step {
        return assert_eq!(report["failed"]["step"], step, "{report:#}");
    }
    let cause = report["failed"]["message"].as_str().unwrap();
    assert!(warnings.iter().any(|text| text.contains(cause)), "the plan had {warnings:#?}");
    let names_cause = |problem: &&Value| problem["message"].as_str().unwrap().contains(cause);
    assert!(problems.iter().any(names_cause), "{check:#}");
}
