//! Checks that one-shot services, scheduled work and slow starts do not raise false alarms.

use super::{
    lab::{Lab, open_tui},
    support::wait,
    triage::{above_advice, create, problems, wait_for_top_problem, wait_until_healthy},
    tui::{LONG_TIMEOUT, SHORT_TIMEOUT},
};

/// Returns true if Docker reports a task of `service` in `state`, such as `complete` or `starting`.
fn has_task_in_state(lab: &Lab, service: &str, state: &str) -> bool {
    let args = ["service", "ps", "--format", "{{.CurrentState}}", service];
    let out = lab.try_docker(1, &args).stdout;
    let out = String::from_utf8_lossy(&out).to_lowercase();
    out.lines().any(|line| line.starts_with(state))
}

fn wait_for_task_state(lab: &Lab, service: &str, state: &str) {
    wait(LONG_TIMEOUT, &format!("{service} is {state}"), || has_task_in_state(lab, service, state));
}

/// Asserts that `service` has no problem more severe than advice.
fn assert_no_problems(lab: &Lab, service: &str) {
    let all = problems(lab, 1);
    let reported: Vec<_> =
        above_advice(&all).into_iter().filter(|p| p["object"] == service).collect();
    assert!(!all.is_empty() && reported.is_empty(), "{reported:#?}");
}

/// Services that are meant to exit are not reported unless their last run failed.
pub fn completed_services_are_not_reported(lab: &Lab) {
    wait_until_healthy(lab);
    let app = "lab/app:1.0";
    create(lab, "backup", &["--restart-condition", "none", app, "sh", "-c", "echo done"]);
    create(lab, "migrate", &["--restart-condition", "on-failure", app, "sh", "-c", "sleep 1"]);
    let global = ["--mode", "global", "--restart-condition", "none", app, "sh", "-c", "sleep 1"];
    create(lab, "everywhere", &global);
    let args = ["service", "create", "-d", "--no-resolve-image", "--name", "cron"];
    let extra_args = ["--restart-delay", "24h", app, "sh", "-c", "sleep 1"];
    lab.docker(1, &[&args[..], &extra_args[..]].concat());
    for service in ["backup", "migrate", "everywhere", "cron"] {
        wait_for_task_state(lab, service, "complete");
        assert_no_problems(lab, service);
    }
    wait_until_healthy(lab);
    assert_eq!(lab.skep(1, &["check"]).0, 0);
    let mut tui = open_tui(lab, 1);
    tui.keys("2");
    tui.wait_for_line(SHORT_TIMEOUT, &["●", "backup", "0/1 1 done"]);
    tui.wait_for_line(SHORT_TIMEOUT, &["●", "migrate", "0/1 1 done"]);
    tui.wait_for_line(SHORT_TIMEOUT, &["●", "everywhere", "0/5 5 done"]);
    tui.wait_for_line(SHORT_TIMEOUT, &["●", "cron", "0/1 next in 23h"]);
    tui.wait_until(SHORT_TIMEOUT, "no tasks are reported missing", |s| !s.contains("missing"));
    tui.quit();
    // Only the most recent run counts.
    lab.docker(
        1,
        &["service", "update", "-d", "--no-resolve-image", "--args", "sh -c 'exit 4'", "backup"],
    );
    wait_for_top_problem(lab, "backup", &["service-down", "update-paused"], "", "exit 4");
}

/// No problem is reported while a slow health check is pending, even when the task is replaced.
pub fn slow_starts_are_not_reported(lab: &Lab) {
    let health_check = ["--health-cmd", "true", "--health-interval", "6s", "--health-retries", "3"];
    create(lab, "slow", &[&health_check[..], &["lab/app:1.0", "sleep", "100000"]].concat());
    let assert_quiet_until_running = |description: &str| {
        wait_for_task_state(lab, "slow", "starting");
        wait(LONG_TIMEOUT, description, || {
            assert_no_problems(lab, "slow");
            !has_task_in_state(lab, "slow", "starting") && has_task_in_state(lab, "slow", "running")
        });
    };
    assert_quiet_until_running("the task has started");
    lab.docker(1, &["service", "update", "-d", "--no-resolve-image", "--force", "slow"]);
    assert_quiet_until_running("the task has been replaced");
}
