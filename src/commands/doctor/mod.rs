//! `skep doctor`: checks this machine and the connections to its clusters.
//!
//! The output is meant for bug reports, so it never includes hostnames, addresses, user names,
//! paths or IDs. Error messages contain all of these, and are therefore replaced by fixed text.

mod cluster;
mod contacts;
mod local;

use anyhow::{Error, Result};
use serde_json::json;
use skep_base::text::pluralize;
use skep_config::{ConfigError, ConfigFile};
use skep_engine::connect::{DockerDir, choose};

use crate::{
    cli::Cli,
    context::demo_cluster,
    shared::{
        error::{FAILED, USAGE, WithExitCode},
        output::{print, print_wrapped},
        table::json_text,
    },
    with_contact_limits,
};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Status {
    Ok,
    /// Some features are unavailable, or the setup is unsafe.
    Warning,
    /// skep can't work as configured.
    Failed,
}

impl Status {
    fn id(self) -> &'static str {
        match self {
            Self::Ok => "ok",
            Self::Warning => "warning",
            Self::Failed => "failed",
        }
    }
}

/// The result of one check.
#[derive(Debug)]
struct Check {
    /// The kind of check, which scripts can rely on.
    id: &'static str,
    status: Status,
    message: String,
    fix: Option<&'static str>,
}

impl Check {
    fn ok(id: &'static str, message: impl Into<String>) -> Self {
        Self { id, status: Status::Ok, message: message.into(), fix: None }
    }

    fn warning(id: &'static str, message: impl Into<String>, fix: &'static str) -> Self {
        Self { id, status: Status::Warning, message: message.into(), fix: Some(fix) }
    }

    fn failed(id: &'static str, message: impl Into<String>, fix: &'static str) -> Self {
        Self { id, status: Status::Failed, message: message.into(), fix: Some(fix) }
    }
}

/// Reduces a version or a terminal type to its leading letters, digits, dots and dashes.
fn identifier(text: &str) -> String {
    const MAX_LEN: usize = 24;
    let is_plain = |c: &char| c.is_ascii_alphanumeric() || matches!(c, '.' | '-');
    let plain: String = text.chars().take_while(is_plain).take(MAX_LEN).collect();
    if plain.is_empty() { "unknown".into() } else { plain }
}

/// Runs all checks. Exits with [`FAILED`] if any of them fails.
pub async fn run(cli: &Cli, file: Result<ConfigFile, ConfigError>, json: bool) -> Result<u8> {
    let mut checks = vec![local::version(), local::config(cli, &file)];
    checks.extend([local::state_directory(), local::terminal()]);
    let (docker_cli, compose, ssh) =
        tokio::join!(local::docker_cli(), local::compose(), local::ssh());
    checks.extend([docker_cli, compose, ssh]);

    let is_config_valid = file.is_ok();
    let file = file.unwrap_or_else(|_| with_contact_limits(ConfigFile::default(), cli));
    let has_explicit_target = !cli.hosts.is_empty() || !cli.contexts.is_empty();
    if let Some(scenario) = &cli.demo {
        let started = skep_demo::start(scenario, skep_demo::Opening::DuringIncidents).await;
        let demo = started.map_err(Error::msg).exit_code(USAGE)?;
        checks.extend(cluster::check_all(&[demo_cluster(&demo, &file)], &file).await);
    } else if is_config_valid || has_explicit_target {
        // Without its config file, skep would otherwise check a cluster that the user doesn't mean.
        checks.extend(check_selection(cli, &file).await);
    }

    if json {
        print(json_text(&to_json(&checks)))?;
    } else {
        print_wrapped(&to_text(&checks))?;
    }
    Ok(if count(&checks, Status::Failed) == 0 { 0 } else { FAILED })
}

/// Checks the clusters that skep would open.
async fn check_selection(cli: &Cli, file: &ConfigFile) -> Vec<Check> {
    let env = |name: &str| std::env::var(name).ok();
    let Ok(choice) = choose(&cli.hosts, &cli.contexts, file, &DockerDir::find(env), env) else {
        let fix = "Use unix:///path, tcp://host:port or ssh://user@host, without a password.";
        return vec![Check::failed("endpoint", "-H or DOCKER_HOST is invalid", fix)];
    };
    let mut checks = Vec::new();
    if !choice.notices.is_empty() {
        let skipped = pluralize(choice.notices.len(), "entry is", "entries are");
        let message = format!("{skipped} skipped as invalid, unknown or duplicate");
        let fix = "Run 'skep check' to see which endpoints, contexts or clusters these are.";
        let status = if choice.clusters.is_empty() { Status::Failed } else { Status::Warning };
        checks.push(Check { status, ..Check::warning("endpoint", message, fix) });
    }
    checks.extend(cluster::check_all(&choice.clusters, file).await);
    checks
}

fn count(checks: &[Check], status: Status) -> usize {
    checks.iter().filter(|check| check.status == status).count()
}

fn to_text(checks: &[Check]) -> String {
    let mut out = String::new();
    for check in checks {
        out += &format!("{:8} {:12} {}\n", check.status.id(), check.id, check.message);
        if let Some(fix) = check.fix {
            out += &format!("{:22}{fix}\n", "");
        }
    }
    let failures = pluralize(count(checks, Status::Failed), "failure", "failures");
    let warnings = pluralize(count(checks, Status::Warning), "warning", "warnings");
    format!("{out}\n{failures}, {warnings}. This report has no names, addresses or paths.\n")
}

/// Returns the checks as JSON. Fields may be added but never renamed.
fn to_json(checks: &[Check]) -> serde_json::Value {
    let to_value = |check: &Check| {
        json!({
            "id": check.id,
            "status": check.status.id(),
            "message": check.message,
            "fix": check.fix,
        })
    };
    json!({ "checks": checks.iter().map(to_value).collect::<Vec<_>>() })
}
