//! `skep check`: a one-shot health check that follows the monitoring plugin conventions.

use std::io::IsTerminal;

use anyhow::{Context, Result};
use serde_json::json;
use skep_base::text::{clean, pluralize};
use skep_cluster::{Store, Timestamp, describe_clock_skew, wiring::Site};
use skep_session::NoUsableManager;
use skep_triage::{
    Problem, Severity, SiteRequests,
    evidence::Depth,
    facts::sites::{site_state, site_tally},
    rule,
};

use crate::CommandContext;
use crate::{
    ClusterSnapshot,
    shared::{
        disclosure::Output,
        error::{UNKNOWN, USAGE, WithExitCode},
        output::{print, print_notices},
        read_swarms::read_swarms,
    },
};

/// The arguments of `skep check`.
#[derive(Debug, clap::Args)]
pub struct CheckArgs {
    /// Print JSON
    #[arg(long)]
    pub json: bool,
    /// Also send one request to each site
    #[arg(long)]
    pub sites: bool,
    /// Check only this rule (can be repeated)
    #[arg(long, value_name = "RULE")]
    pub only: Vec<String>,
    /// Skip this rule (can be repeated)
    #[arg(long, value_name = "RULE")]
    pub ignore: Vec<String>,
}

/// Checks every Swarm, prints the verdict and returns it as the exit code.
pub async fn run(cx: &CommandContext<'_>, args: &CheckArgs) -> Result<u8> {
    let CheckArgs { json, only, ignore, .. } = args;
    let json = *json;
    let mut thresholds = cx.thresholds.clone();
    for id in only.iter().chain(ignore) {
        rule(id).with_context(|| format!("unknown rule '{id}'")).exit_code(USAGE)?;
    }
    thresholds.ignore.extend(ignore.iter().cloned());
    // Slowness needs a person's judgment, so it never changes the exit code.
    thresholds.ignore.insert(skep_triage::RuleId::SiteSlow.to_string());
    let depth = match thresholds.site_requests {
        SiteRequests::Always => Depth::Sites(skep_triage::evidence::Scope::default().since),
        SiteRequests::Interactive | SiteRequests::Never => Depth::Light,
    };
    let choose_depth = |_: &_, _| depth.clone();
    let result =
        read_swarms(&cx.clusters, &thresholds, &cx.history, &cx.configured, &choose_depth).await;
    print_notices(&result.notices);
    let mut snapshots = result.results;
    for snapshot in snapshots.iter_mut().flatten().filter(|_| !only.is_empty()) {
        snapshot.retain_rules(only);
    }
    let snapshots = snapshots.into_iter().map(|result| result.map_err(CheckError::Unreachable));
    let invalid = cx.notices.iter().cloned().map(|notice| Err(CheckError::Configuration(notice)));
    let snapshots: Vec<_> = snapshots.chain(invalid).collect();
    let (verdict, text) = check(&snapshots, json);
    // If the verdict can't be printed, the status is UNKNOWN.
    print(text).exit_code(UNKNOWN)?;
    if !json && verdict != Verdict::Unknown && std::io::stdout().is_terminal() {
        print("Run skep why to also examine the sites, the logs and the nodes.\n")
            .exit_code(UNKNOWN)?;
    }
    Ok(verdict.code())
}

/// The reason that a cluster could not be checked.
#[derive(Debug, thiserror::Error)]
pub enum CheckError {
    #[error(transparent)]
    Unreachable(NoUsableManager),
    /// The cluster's endpoints could not be determined, for the given reason.
    #[error("{0}")]
    Configuration(String),
}

type CheckInput = Result<ClusterSnapshot, CheckError>;

/// The overall result of a check. The discriminant is the exit code.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// There are no warnings or critical problems.
    Ok,
    /// The worst problem is a warning.
    Warning,
    /// At least one problem is critical.
    Critical,
    /// All or part of the Swarm can't be read.
    Unknown,
}

impl Verdict {
    /// Returns the exit code: 0 for OK, 1 for warning, 2 for critical and 3 for unknown.
    pub fn code(self) -> u8 {
        self as u8
    }

    /// Returns the rank used to pick the worst verdict. A cluster that is known to be broken is
    /// worse than one that can't be read.
    fn rank(self) -> u8 {
        match self {
            Self::Ok => 0,
            Self::Warning => 1,
            Self::Unknown => 2,
            Self::Critical => 3,
        }
    }

    pub(super) fn label(self) -> &'static str {
        match self {
            Self::Ok => "OK",
            Self::Warning => "WARNING",
            Self::Critical => "CRITICAL",
            Self::Unknown => "UNKNOWN",
        }
    }
}

/// Returns the worst verdict of all clusters and the output to print. The text output is a summary
/// line, followed by one line per problem.
pub fn check(snapshots: &[CheckInput], as_json: bool) -> (Verdict, Output) {
    let verdict =
        snapshots.iter().map(cluster_verdict).max_by_key(|v| v.rank()).unwrap_or(Verdict::Unknown);
    if as_json {
        return (verdict, Output::json(check_json(snapshots, verdict)));
    }
    let has_multiple = snapshots.len() > 1;
    let summaries: Vec<String> =
        snapshots.iter().map(|snapshot| summary(snapshot, has_multiple)).collect();
    let mut out = format!("SWARM {}: {}\n", verdict.label(), summaries.join("; "));
    for snapshot in snapshots
        .iter()
        .flatten()
        .filter(|snapshot| has_multiple || reportable_problems(snapshot).len() > 1)
    {
        let name =
            if has_multiple { format!("{}: ", clean(&snapshot.name)) } else { String::new() };
        for p in reportable_problems(snapshot) {
            out += &format!("{name}{} {}\n", p.severity.as_str(), describe(p));
        }
    }
    for gap in site_gaps(snapshots) {
        out += &format!("{}\n", clean(&gap).replace('|', "¦"));
    }
    (verdict, out.into())
}

/// Returns the reasons that sites may be missing. They don't change the verdict.
fn site_gaps(snapshots: &[CheckInput]) -> Vec<String> {
    snapshots.iter().flatten().flat_map(|snapshot| snapshot.store.skipped_route_files()).collect()
}

/// Describes a problem without any `|`, after which monitoring systems expect metrics.
fn describe(problem: &Problem) -> String {
    clean(&problem.message_with_log_line()).replace('|', "¦")
}

/// Returns the problems to report to monitoring, which excludes advice.
fn reportable_problems(snapshot: &ClusterSnapshot) -> Vec<&Problem> {
    snapshot.problems.iter().map(|p| &**p).filter(|p| p.needs_attention()).collect()
}

fn cluster_verdict(snapshot: &CheckInput) -> Verdict {
    let Ok(snapshot) = snapshot else { return Verdict::Unknown };
    let known = match snapshot.problems.iter().map(|p| p.severity).max() {
        None | Some(Severity::Advice) => Verdict::Ok,
        Some(Severity::Warning) => Verdict::Warning,
        Some(Severity::Critical) => Verdict::Critical,
    };
    // Unreadable nodes, services or tasks may hide a worse problem than the known ones.
    let incomplete = snapshot.store.unavailable().essential_names().map(|_| Verdict::Unknown);
    incomplete.into_iter().chain([known]).max_by_key(|v| v.rank()).unwrap_or(known)
}

fn summary(snapshot: &CheckInput, has_multiple: bool) -> String {
    let snapshot = match snapshot {
        Ok(snapshot) => snapshot,
        Err(error) => return clean(&error.to_string()).into_owned(),
    };
    let store = &snapshot.store;
    let status = match reportable_problems(snapshot).as_slice() {
        [] => {
            let nodes =
                store.nodes_known().then(|| pluralize(store.nodes().len(), "node", "nodes"));
            let services = store.services().len();
            let services =
                store.services_known().then(|| pluralize(services, "service", "services"));
            let tasks =
                store.running().map(|running| pluralize(running, "task running", "tasks running"));
            let counts =
                [nodes, services, tasks].into_iter().flatten().collect::<Vec<_>>().join(", ");
            // A paused or leftover container shows only on its own node.
            if store.has_inspected_all_nodes() || store.hosts().all(|(node, _)| node.is_embedded())
            {
                counts
            } else {
                format!(
                    "{counts}; containers read on only {}",
                    pluralize(store.inspected_nodes(), "node", "nodes")
                )
            }
        }
        [problem] => describe(problem),
        problems => format!("{} problems, worst: {}", problems.len(), describe(problems[0])),
    };
    let status = Some(status).filter(|status| !status.is_empty());
    let tally = site_tally(store, snapshot.at).describe();
    let sites = match snapshot.thresholds.site_requests {
        SiteRequests::Always => tally,
        SiteRequests::Interactive | SiteRequests::Never => {
            // Only a request or a log shows whether a published port is a site.
            let has_ports = store.services().any(|service| !service.ports.is_empty());
            (tally.is_some() || has_ports).then(|| "sites not tested".to_owned())
        }
    };
    let unavailable = store.unavailable().summary().map(|summary| clean(&summary).into_owned());
    let skew = describe_clock_skew(snapshot.skew)
        .map(|skew| format!("local clock is {skew} (relative to the manager)"));
    let text =
        [status, sites, unavailable, skew].into_iter().flatten().collect::<Vec<_>>().join("; ");
    if has_multiple { format!("{}: {text}", clean(&snapshot.name)) } else { text }
}

fn check_json(snapshots: &[CheckInput], verdict: Verdict) -> serde_json::Value {
    let mut problems = Vec::new();
    let mut errors = Vec::new();
    for snapshot in snapshots {
        match snapshot {
            Err(error) => errors.push(error.to_string()),
            Ok(snapshot) => problems.extend(
                super::snapshot::problems_json(snapshot).into_iter().map(|mut p| {
                    p["cluster"] = snapshot.name.as_str().into();
                    p
                }),
            ),
        }
    }
    let unknown: Vec<_> =
        snapshots.iter().flatten().flat_map(super::snapshot::unknown_parts_json).collect();
    let mut out =
        json!({ "status": verdict.label(), "code": verdict.code(), "problems": problems });
    let sites = snapshots.iter().flatten().flat_map(|snapshot| {
        let sites = snapshot.store.wiring().sites().iter();
        sites.map(|site| {
            let mut site = site_json(site, &snapshot.store, snapshot.at);
            site["cluster"] = snapshot.name.as_str().into();
            site
        })
    });
    let sites = Vec::from_iter(sites);
    if !sites.is_empty() {
        out["sites"] = sites.into();
    }
    let gaps = site_gaps(snapshots);
    if !gaps.is_empty() {
        out["site_gaps"] = gaps.into();
    }
    if !unknown.is_empty() {
        out["unknown"] = unknown.into();
    }
    if !errors.is_empty() {
        out["error"] = errors.join("; ").into();
    }
    out
}

/// Returns a site and its latest response as JSON. Fields may be added but never renamed.
pub(super) fn site_json(site: &Site, store: &Store, now: Timestamp) -> serde_json::Value {
    let check = store.site_check(site);
    let state = site_state(store, site, now);
    let response = check.and_then(|check| check.result.as_ref().ok());
    json!({
        "site": site.address,
        "service": store.service(&site.service).map(|service| &*service.name),
        "state": state.coarse_id(),
        "site_state": state.id(),
        "message": check.map(ToString::to_string),
        "status": response.map(|response| response.status),
        "seconds": response.map(|response| response.duration.as_secs_f64()),
        "bytes": response.and_then(|response| response.content_length),
    })
}
