//! `skep errors`: lists the distinct errors in the logs of services.

use std::collections::BTreeSet;

use anyhow::{Result, anyhow, bail};
use futures_util::StreamExt;
use serde_json::{Value, json};
use skep_base::text::{clean, format_age, pluralize};
use skep_cluster::{Service, Store, Timestamp, logs::GroupKind};
use skep_session::{Needs, read_errors};
use skep_triage::facts::errors::{
    Coverage, ErrorQuery, LoggedError, MAX_LISTED_PATHS, MIN_MESSAGE_COLUMNS, Novelty,
    ServiceErrors, ranked,
};

use crate::{
    CommandContext,
    shared::{
        args::parse_time,
        error::{FAILED, USAGE, WithExitCode},
        output::{print, print_wrapped, terminal_columns},
        table::{Fit, format_columns, json_text},
    },
};

/// The options of `skep errors`.
#[derive(Debug, clap::Args)]
pub struct ErrorsArgs {
    /// Service names, stack names or service IDs [default: all services]
    #[arg(value_name = "SERVICE|STACK")]
    pub names: Vec<String>,
    /// Search since this time (15m, 14:00, yesterday, 2026-11-21T14:00)
    #[arg(long, value_name = "TIME", default_value = "15m", allow_hyphen_values = true)]
    pub since: String,
    /// Also list the distinct warnings
    #[arg(long)]
    pub warnings: bool,
    /// Print JSON
    #[arg(long)]
    pub json: bool,
}

pub async fn run(cx: &CommandContext<'_>, args: &ErrorsArgs) -> Result<u8> {
    let since = parse_time("--since", &args.since)?;
    let needs = if args.names.is_empty() {
        Needs::everything()
    } else {
        Needs::specs_with_tasks_of(&args.names)
    };
    let mut session = cx.open(needs).await?;
    let now = session.loaded_at();
    let since = since.resolve(now);
    if since > now {
        return Err(anyhow!("--since is in the future")).exit_code(USAGE);
    }

    let make_queries = |store: &Store| {
        let services = select_services(&args.names, store)?.into_iter();
        anyhow::Ok(services.map(|service| ErrorQuery::recent(service, store, since, now)).collect())
    };
    let queries = session.evaluate(make_queries).await??;
    let results: Vec<ServiceErrors> = read_errors(session.logs().clone(), queries).collect().await;

    let coverage = session.evaluate(|store| Coverage::of(&results, store)).await?;
    if args.json {
        print(json_text(&to_json(&results, &coverage, args.warnings, now)))?;
    } else {
        print(table(&results, args.warnings, now))?;
        print_wrapped(&footer(&results, &coverage, now))?;
    }
    Ok(if coverage.is_complete { 0 } else { FAILED })
}

fn select_services<'s>(names: &[String], store: &'s Store) -> Result<Vec<&'s Service>> {
    if !store.services_known() {
        let reason = store.unavailable().essential_summary();
        bail!(
            "can't list the services: {}",
            reason.as_deref().unwrap_or("the Swarm has no leader")
        );
    }
    let mut ids = BTreeSet::new();
    for name in names {
        ids.extend(store.find_service_or_stack(name)?.services());
    }
    Ok(store.services().filter(|service| names.is_empty() || ids.contains(&service.id)).collect())
}

fn table(results: &[ServiceErrors], with_warnings: bool, now: Timestamp) -> String {
    const INDENT: &str = "    ";
    let errors =
        ranked(results, |s| s.rows().chain(s.warnings.iter().filter(move |_| with_warnings)));
    if errors.is_empty() {
        return String::new();
    }
    let mut rows = vec![["SERVICE", "COUNT", "LAST", "TREND", "NOTE"].map(str::to_owned).to_vec()];
    for (service, error) in &errors {
        rows.push(vec![
            clean(&service.name).into_owned(),
            format!("{:>5}", error.count),
            format!("{:>4}", format_age(error.last.age(now))),
            service.trend(error),
            clean(&service.note(error)).into_owned(),
        ]);
    }
    if errors.iter().all(|(service, error)| service.note(error).is_empty()) {
        rows.iter_mut().for_each(|row| drop(row.pop()));
    }
    let messages =
        errors.iter().map(|(service, error)| clean(&service.describe(error)).into_owned());
    let messages = Vec::from_iter(messages);

    // In a pipe, the messages stay whole.
    let columns = terminal_columns().unwrap_or(usize::MAX);
    let facts = format_columns(rows, Fit::default());
    let width = facts.lines().map(|line| line.chars().count()).max().unwrap_or(0) + 2;
    let room = columns.saturating_sub(width);
    let is_beside =
        room >= MIN_MESSAGE_COLUMNS || messages.iter().all(|m| m.chars().count() <= room);

    let mut lines = facts.lines();
    let header = lines.next().unwrap_or_default();
    let mut text =
        if is_beside { format!("{header:width$}ERROR\n") } else { format!("{header}\n") };
    for (line, ((_, error), message)) in lines.zip(errors.iter().zip(&messages)) {
        text += &if is_beside {
            format!("{line:width$}{}\n", error.fit(message, room))
        } else {
            format!(
                "{line}\n{INDENT}{}\n",
                error.fit(message, columns.saturating_sub(INDENT.len()))
            )
        };
    }
    text + "\n"
}

fn footer(results: &[ServiceErrors], coverage: &Coverage, now: Timestamp) -> String {
    let is_empty = results.iter().all(|service| service.errors.is_empty());
    let mut text = format!(
        "{}Searched {} to now, {} of {}.\n",
        if is_empty && coverage.read > 0 { "No errors found. " } else { "" },
        coverage.since.unwrap_or(now).format_date_time(),
        coverage.task_count(),
        pluralize(results.len(), "service", "services"),
    );
    coverage.gaps.iter().for_each(|gap| text += &format!("{}\n", clean(gap)));
    text
}

/// Returns the errors as JSON. Fields may be added but never renamed.
fn to_json(
    results: &[ServiceErrors],
    coverage: &Coverage,
    with_warnings: bool,
    now: Timestamp,
) -> Value {
    let error = |(service, error): (&ServiceErrors, &LoggedError)| {
        json!({
            "service": &*service.name,
            "pattern": error.pattern,
            "example": error.example,
            "task_id": error.example_task.as_str(),
            "count": error.count,
            "first": error.first.to_string(),
            "last": error.last.to_string(),
            "nodes": error.hosts,
            "new": (error.novelty != Novelty::Unknown).then(|| error.is_new()),
            "only_on": error.only_on,
        })
    };
    let status = |(service, requests): (&ServiceErrors, &LoggedError)| {
        let GroupKind::FailedRequests(status) = requests.kind else { return None };
        let paths = service.failed_paths(requests).into_iter().take(MAX_LISTED_PATHS);
        let paths = paths.map(|path| json!({ "request": path.message, "count": path.count }));
        Some(json!({
            "service": &*service.name,
            "status": status,
            "count": requests.count,
            "requests": service.requests,
            "paths": Vec::from_iter(paths),
        }))
    };
    let warnings = ranked(results, |service| service.warnings.iter()).into_iter().map(error);
    let statuses = ranked(results, |service| service.failed_requests.iter()).into_iter();
    json!({
        "errors": Vec::from_iter(ranked(results, |s| s.errors.iter()).into_iter().map(error)),
        "warnings": with_warnings.then(|| Vec::from_iter(warnings)),
        "failed_requests": Vec::from_iter(statuses.filter_map(status)),
        "coverage": {
            "complete": coverage.is_complete,
            "since": coverage.since.map(|at| at.to_string()),
            "until": now.to_string(),
            "services": results.len(),
            "tasks": coverage.tasks,
            "tasks_read": coverage.read,
            "ungrouped": results.iter().map(|service| service.ungrouped).sum::<u64>(),
            "gaps": coverage.gaps,
        },
    })
}
