//! Runs the first step of `skep why` as it is printed, and judges it by a real request.

use std::{collections::BTreeSet, time::Duration};

use super::site::Site;
use crate::support::wait;

/// The breaking mutations for which skep may know no fix. The first step must repair all others.
pub const WITHOUT_FIX: &[&str] = &[
    "another stack reuses the router",
    "another stack reuses the service",
    "another stack copies all labels",
    "another stack's db answers first",
    "two stacks share the name db",
    "redirect to a router without TLS",
    "Traefik on a worker",
    "port 80 not published",
    "server bound to loopback",
    "HTTPS to a plain server",
    "database removed",
    "database on another port",
];

/// Returns true if the step has repaired the site. It may only touch the `changed` services.
pub fn judge(site: &mut Site<'_>, name: &str, changed: &[String]) -> bool {
    let (_, answer) = site.run(&["why", &site.stacks.url]);
    let mut step = answer.lines().skip_while(|l| !l.starts_with("Fix:") && !l.starts_with("Next:"));
    let is_fix = step.next().is_some_and(|line| line.starts_with("Fix:"));
    let command = step.next().and_then(|line| line.trim().strip_prefix("skep "));
    let Some(command) = command.filter(|_| is_fix) else {
        assert!(WITHOUT_FIX.contains(&name), "the first step is not a fix:\n{answer}");
        return false;
    };
    println!("        fix: skep {command}");
    let before = specs(site);
    let words = shlex::split(command).unwrap();
    let (code, output) =
        site.run_as_given(&Vec::from_iter(words.iter().map(String::as_str).chain(["--yes"])));
    assert_eq!(code, 0, "{output}");
    for (service, _) in specs(site).symmetric_difference(&before) {
        assert!(changed.contains(service), "the step has changed {service}:\n{answer}");
    }
    site.wait_for_traefik();
    wait(Duration::from_secs(60), "the fix works", || (0..3).all(|_| site.request_succeeds()));
    true
}

/// Returns the name and the spec of each service.
fn specs(site: &Site<'_>) -> BTreeSet<(String, String)> {
    let names = site.lab.docker(1, &["service", "ls", "--format={{.Name}}"]);
    let spec = |name| site.lab.docker(1, &["service", "inspect", "--format={{json .Spec}}", name]);
    names.lines().map(|name| (name.to_owned(), spec(name))).collect()
}
