//! `skep sites`: prints the routes with their request rates, failures and latencies.

use std::collections::BTreeSet;

use anyhow::{Result, anyhow};
use serde_json::{Value, json};
use skep_base::text::{clean, format_duration};
use skep_cluster::{Since, Timestamp, wiring::RouteState};
use skep_session::missing_lists;
use skep_triage::{
    SiteRequests,
    evidence::Depth,
    facts::{
        periods::RECENT_PERIOD,
        sites::{FIGURES_PERIOD, Figures, PartKind, SiteRow},
    },
};

use crate::{
    CommandContext,
    shared::{
        args::parse_time,
        error::{UNKNOWN, USAGE, WithExitCode},
        output::{print, print_notices, print_wrapped},
        read_swarms::now,
        table::{Fit, format_columns, json_text},
    },
};

/// The exit code if a site fails.
const FAILING: u8 = 2;

/// The arguments of `skep sites`.
#[derive(Debug, clap::Args)]
pub struct SitesArgs {
    /// Count the requests since this time, such as 1h or 14:30 [default: 1m]
    #[arg(long, value_name = "TIME")]
    pub since: Option<String>,
    /// Print JSON
    #[arg(long)]
    pub json: bool,
}

pub async fn run(cx: &CommandContext<'_>, args: &SitesArgs) -> Result<u8> {
    let started_at = now();
    let period = args
        .since
        .as_ref()
        .map(|text| parse_time("--since", text))
        .transpose()?
        .map(|since| since.resolve(started_at).age(started_at));
    if period.is_some_and(|period| period.as_secs() == 0) {
        return Err(anyhow!("--since must be in the past")).exit_code(USAGE);
    }
    let periods = period.map_or([FIGURES_PERIOD, RECENT_PERIOD], |period| [period; 2]);
    // Only the earlier requests show what is usual.
    let since = Since::Ago(periods[1].max(RECENT_PERIOD));
    let depth = if cx.thresholds.site_requests == SiteRequests::Never {
        Depth::Traffic(since)
    } else {
        Depth::Sites(since)
    };
    let snapshot = cx.snapshot(&|_, _| depth.clone()).await?;
    if let Some(missing) = missing_lists(&snapshot.store) {
        return Err(anyhow!("{missing}")).exit_code(UNKNOWN);
    }
    let rows = SiteRow::all(&snapshot.store, periods, snapshot.at);
    let [period, chart_period] = periods.map(format_duration);
    let gaps = snapshot.store.skipped_route_files();
    print_notices(&gaps);
    if args.json {
        let sites = Vec::from_iter(rows.iter().map(to_json));
        print(json_text(&json!({ "seconds": periods[0].as_secs(), "sites": sites, "gaps": gaps })))
    } else if rows.is_empty() {
        print("No service publishes a port or has a Traefik router.\n")
    } else {
        let rows = SiteRow::fold_port_ranges(rows.clone());
        print(table(&rows, &chart_period, snapshot.at))
            .and_then(|()| print_wrapped(&footnotes(&rows, &period)))
    }
    .exit_code(UNKNOWN)?;
    Ok(if rows.iter().any(|row| row.state() <= RouteState::Failing) { FAILING } else { 0 })
}

fn table(rows: &[SiteRow], chart_period: &str, now: Timestamp) -> String {
    let cells = |row: &SiteRow| {
        let [rate, failed, p95] = Figures::cells(row.figures());
        let site = format!("{} {}", row.glyph(), row.status.address);
        [site, row.status.service_name.to_string(), rate, failed, p95, row.chart(now)]
            .map(|cell| clean(&cell).into_owned())
            .to_vec()
    };
    let chart = format!("LAST {chart_period}");
    let heading =
        ["  SITE", "SERVICE", "REQ/S", "FAILED", "P95", &chart].map(str::to_owned).to_vec();
    format_columns(
        [heading].into_iter().chain(rows.iter().map(cells)).collect(),
        Fit::without(&["FAILED", "SERVICE", "REQ/S", "P95", &chart]),
    )
}

fn footnotes(rows: &[SiteRow], period: &str) -> String {
    let has_sample = rows.iter().filter_map(SiteRow::figures).any(|figures| figures.is_sample);
    let sample = if has_sample { " ~ marks an estimate from a part of the log." } else { "" };
    let gaps = rows.iter().flat_map(|row| {
        row.traffic
            .iter()
            .flat_map(|traffic| &traffic.gaps)
            .map(|gap| format!("{}: {gap}", row.status.address))
    });
    let gaps = BTreeSet::from_iter(gaps).into_iter().map(|gap| format!("{}\n", clean(&gap)));
    format!("\nThe figures cover the last {period}.{sample}\n{}", String::from_iter(gaps))
}

fn with_figures(mut object: Value, figures: Option<&Figures>) -> Value {
    object["requests_per_second"] = json!(figures.map(|figures| figures.per_second));
    object["failed_share"] = json!(figures.and_then(|figures| figures.failed_share));
    object["p95_seconds"] = json!(figures.and_then(|figures| Some(figures.p95?.as_secs_f64())));
    object["sample"] = json!(figures.is_some_and(|figures| figures.is_sample));
    object
}

/// Returns a site as JSON. Fields may be added but never renamed.
fn to_json(row: &SiteRow) -> Value {
    let parts = row.traffic.iter().flat_map(|traffic| &traffic.parts);
    let (paths, tasks): (Vec<_>, Vec<_>) = parts.partition(|part| part.kind == PartKind::Path);
    let tasks = tasks.iter().map(|part| {
        with_figures(json!({ "task": part.name, "node": part.node }), Some(&part.figures))
    });
    let paths =
        paths.iter().map(|part| with_figures(json!({ "path": part.name }), Some(&part.figures)));
    let site = json!({
        "address": row.status.address,
        "service": &*row.status.service_name,
        "state": row.state().id(),
        "site_state": row.site_state.map(|state| state.id()),
        "slow": row.is_slow(),
        "note": row.traffic.is_none().then_some(&row.note),
        "gaps": Vec::from_iter(row.traffic.iter().flat_map(|traffic| &traffic.gaps)),
        "tasks": Vec::from_iter(tasks),
        "paths": Vec::from_iter(paths),
    });
    with_figures(site, row.figures())
}
