//! Runs an operation as a user would: with a command if there is one, and otherwise in the TUI.

use std::{
    process::Stdio,
    time::{Duration, Instant},
};

use regex::Regex;

use super::{
    claims::Plan,
    site::HOME,
    stack::Stack,
    table::{Mobility, Operation},
};
use crate::support::skep_command;
use crate::tui::{LONG_TIMEOUT, Tui};

const TUI_TIMEOUT: Duration = Duration::from_secs(180);
/// How long to wait for a task that can't start. The TUI follows it for as long as Swarm retries.
const FAILING_TIMEOUT: Duration = Duration::from_secs(20);
/// Starts the message of the UI if a node can't download the image.
const REFUSED: &str = "Nothing was sent";

/// What skep showed and reported.
pub struct Run {
    /// The plans, in the order in which they were confirmed.
    pub plans: Vec<Plan>,
    pub reported_success: bool,
    /// True if a command has run with no other consent than `--yes`.
    pub has_only_yes: bool,
    /// All output, for the report of a failed cell.
    pub transcript: String,
}

/// Runs the operation of the stack's cell.
pub fn operate(stack: &Stack<'_>) -> Run {
    let service = stack.service.as_str();
    let shape = stack.cell.shape;
    let node = format!("node{HOME}");
    // Don't wait long for a task that can't start.
    let can_start = shape.mobility() != Mobility::Failing;
    let timeout = if can_start { "--timeout=3m" } else { "--timeout=20s" };
    match stack.cell.operation {
        Operation::ForceUpdate => in_tui(stack, "f", None),
        Operation::ImageUpdate => in_tui(stack, "u", Some(("image:", stack.image(2)))),
        Operation::Rollback => in_tui(stack, "r", None),
        Operation::ScaleUp => in_tui(stack, "s", Some(("replicas:", "+1".into()))),
        Operation::ScaleDown => in_tui(stack, "s", Some(("replicas:", "-1".into()))),
        Operation::StopAndStart => {
            let stop = command(stack, &["service", "stop", service, timeout]);
            assert!(stop.reported_success, "{}", stop.transcript);
            let start = command(stack, &["service", "start", service, timeout]);
            Run {
                plans: stop.plans.into_iter().chain(start.plans).collect(),
                transcript: stop.transcript + &start.transcript,
                ..start
            }
        }
        Operation::TaskRestart => command(stack, &["task", "restart", &stack.running()[0].id]),
        Operation::StackDeploy => {
            let file = stack.write_file(|service| service["environment"]["RELEASE"] = "2".into());
            command(stack, &[stack.deploy_args(&file), vec![timeout]].concat())
        }
        Operation::PlainDrain => command(stack, &["node", "drain", &node, timeout]),
        Operation::GracefulDrain | Operation::GracefulDrainDuringDeploy => {
            command(stack, &["node", "drain", "--graceful", &node, timeout])
        }
        Operation::Rebalance | Operation::RebalanceDuringDeploy => {
            command(stack, &["rebalance", timeout])
        }
    }
}

/// Returns the arguments and the environment that give skep the cell's login and its own state.
fn settings(stack: &Stack<'_>) -> ([String; 2], Vec<(String, String)>) {
    let site = stack.site;
    let dirs = ["XDG_STATE_HOME", "XDG_CONFIG_HOME", "DOCKER_CONFIG"];
    let mut env = dirs.map(|name| (name.to_owned(), stack.dir().display().to_string())).to_vec();
    let (host, config) = if stack.cell.shape.has_host_shells {
        env.extend(site.ssh.env());
        (site.lab.ssh_endpoint(1), site.ssh_config_file())
    } else {
        (site.lab.endpoint(1), site.config_file())
    };
    ([format!("--host={host}"), format!("--config={}", config.display())], env)
}

/// Runs a command with `--yes`. If that stops at a loss, accepts the loss, so that the plan's
/// prediction is still put to the test.
fn command(stack: &Stack<'_>, args: &[&str]) -> Run {
    let run = command_with_yes(stack, args);
    if run.reported_success || !run.transcript.contains("(--fail-on loss)") {
        return run;
    }
    Run { has_only_yes: false, ..command_with_yes(stack, &[args, &["--fail-on=never"]].concat()) }
}

fn command_with_yes(stack: &Stack<'_>, args: &[&str]) -> Run {
    let (global, env) = settings(stack);
    let mut skep = skep_command();
    skep.args(global).args(args).arg("--yes").envs(env).env_remove("DOCKER_AUTH_CONFIG");
    let output = skep.stdin(Stdio::null()).output().unwrap();
    let [out, errors] = [&output.stdout, &output.stderr].map(|text| String::from_utf8_lossy(text));
    Run {
        // A command that passes on a task's output prints its plan to stderr.
        plans: vec![Plan::parse(out.lines().chain(errors.lines()))],
        reported_success: output.status.success(),
        has_only_yes: true,
        transcript: format!("$ skep {}\n{out}{errors}{}\n", args.join(" "), output.status),
    }
}

/// Presses `key` on the service, answers the prompt, confirms the plan and waits for the result.
fn in_tui(stack: &Stack<'_>, key: &str, prompt: Option<(&str, String)>) -> Run {
    let ([host, config], env) = settings(stack);
    let mut tui = Tui::start_with_env(160, 60, &[&host, &config, "--view=services"], &env);
    tui.wait_for_text(LONG_TIMEOUT, "● live");
    tui.keys(&format!("/{}\r", stack.service));
    let replicas = format!("{0}/{0}", stack.cell.shape.replicas);
    tui.wait_for_line(LONG_TIMEOUT, &["›", &stack.service, &replicas]);
    tui.keys(key);
    if let Some((label, answer)) = prompt {
        tui.wait_for_text(LONG_TIMEOUT, label);
        tui.keys(&format!("\x15{answer}\r"));
    }
    let typed = Regex::new(r#"type "(.+)" to confirm"#).unwrap();
    let is_open = |screen: &str| screen.contains("y apply") || typed.is_match(screen);
    tui.wait_until(LONG_TIMEOUT, "the plan is shown", is_open);
    tui.show_plan_details();
    // A plan that has just changed ignores a confirmation. The last one shown is the one applied.
    let mut shown = String::new();
    crate::support::wait(LONG_TIMEOUT, "the plan is confirmed", || {
        let screen = tui.screen();
        if !is_open(&screen) {
            return !shown.is_empty();
        }
        match typed.captures(&screen) {
            Some(name) => tui.keys(&format!("\x15{}\r", &name[1])),
            None => tui.keys("y"),
        }
        tui.allow_time_for(|screen| !is_open(screen));
        shown = screen;
        false
    });
    let has_card = |screen: &str, glyph: &str| {
        let mut panel = screen.lines().skip_while(|line| !line.contains("╭ Actions "));
        panel.any(|line| line.starts_with(&format!("│ {glyph} ")))
    };
    let result = std::cell::RefCell::default();
    let confirmed_at = Instant::now();
    let can_start = stack.cell.shape.mobility() != Mobility::Failing;
    tui.wait_until(TUI_TIMEOUT, "the action has a result", |screen| {
        result.replace(screen.to_owned());
        ["✓", "✗", "!"].iter().any(|glyph| has_card(screen, glyph))
            || screen.contains(REFUSED)
            || !can_start && confirmed_at.elapsed() > FAILING_TIMEOUT
    });
    let plan = popup_lines(&shown, "Plan: ");
    let result = result.into_inner();
    let outcome = match result.lines().find(|line| line.contains(REFUSED)) {
        Some(refusal) => vec![refusal.to_owned()],
        None => popup_lines(&result, "Actions "),
    };
    Run {
        reported_success: has_card(&result, "✓"),
        has_only_yes: false,
        transcript: [&plan[..], &outcome].concat().join("\n"),
        plans: vec![Plan::parse(plan.iter().map(String::as_str))],
    }
}

/// Returns the lines inside the box whose title starts with `title`.
fn popup_lines(screen: &str, title: &str) -> Vec<String> {
    let corner = format!("╭ {title}");
    let mut lines = screen.lines().skip_while(|line| !line.contains(&corner));
    let (before, _) = lines.next().and_then(|top| top.split_once(&corner)).expect(screen);
    let rows = lines.map(|line| line.chars().skip(before.chars().count()).collect::<String>());
    let inside =
        |row: String| Some(row.strip_prefix("│ ")?.split('│').next()?.trim_end().to_owned());
    rows.map_while(inside).collect()
}
