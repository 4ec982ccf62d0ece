//! `skep stack drift`: shows changes since the last deploy that skep applied or observed.

use anyhow::Result;
use serde_json::{Value, json};
use skep_action::compose::DriftOverride;
use skep_action::plan::hide_private_drift;
use skep_base::text::{clean, format_age, pluralize};
use skep_cluster::{Drift, ServiceDrift, Timestamp, UnfinishedDeploy, spec::Disclosure};
use skep_session::{Needs, compare_with_deploys};

use super::{CLEAR_TEXT_NOTICE, EXIT_CHANGES, list::report_unreadable};
use crate::{
    CommandContext,
    shared::{
        disclosure::{self, Output},
        error::FAILED,
        output::{print, print_notices},
        table::json_text,
    },
    snapshot::time_json,
};

/// Compares the named stack, or every stack, with its last deploy. Returns the exit code.
pub(super) async fn run(
    cx: &CommandContext<'_>,
    name: Option<&str>,
    json: bool,
    yaml: bool,
) -> Result<u8> {
    let session = cx.open(Needs::specs()).await?;
    let store = session.store();
    let now = session.loaded_at();
    let stacks = match name {
        Some(name) => vec![store.find_stack(name)?],
        None => store.relations().stacks().iter().filter(|stack| !stack.name.is_empty()).collect(),
    };
    let history = (&cx.history.versions, &*store.info().id);
    let (mut drifts, read_errors) = compare_with_deploys(store, stacks.into_iter(), history, now);
    let disclosure =
        if json { disclosure::for_documents() } else { disclosure::for_stream(&std::io::stdout()) };
    if disclosure == Disclosure::HarmlessOnly && !yaml {
        drifts.iter_mut().for_each(hide_private_drift);
    }
    let text = match (json, drifts.as_slice()) {
        (_, [drift]) if yaml => {
            let DriftOverride { text, manual_edits } = DriftOverride::new(drift, store, true);
            let edits = pluralize(manual_edits.len(), "change needs", "changes need");
            let notice = format!("{edits} an edit of the stack's file. See the comments.");
            print_notices(&drift.warnings);
            if text != DriftOverride::new(drift, store, false).text {
                print_notices(&[CLEAR_TEXT_NOTICE.into()]);
            }
            print_notices(&Vec::from_iter((!manual_edits.is_empty()).then_some(notice)));
            Output::verbatim(text)
        }
        (true, [drift]) if name.is_some() => json_text(&drift_json(drift)),
        (true, all) => {
            json_text(&json!({ "stacks": all.iter().map(drift_json).collect::<Vec<_>>() }))
        }
        (false, all) => drift_text(all, now).into(),
    };
    print(&text)?;
    print_notices(&read_errors);
    let code = report_unreadable(store);
    Ok(if drifts.iter().any(Drift::has_drifted) {
        EXIT_CHANGES
    } else if !read_errors.is_empty() {
        // The unreadable specs may hide a difference.
        FAILED
    } else {
        code
    })
}

/// Returns the drift as JSON, in the same format as the changes of `skep stack plan --json`.
/// Scripts depend on this format, so fields may be added but never renamed.
pub fn drift_json(drift: &Drift) -> Value {
    let change = |service: &ServiceDrift| {
        let diff = service.fields.iter();
        let diff = diff.map(|f| json!({ "path": f.path, "before": f.before, "after": f.after }));
        json!({
            "kind": "service",
            "name": service.name,
            "action": match (service.is_new, service.is_removed) {
                (true, _) => "create",
                (_, true) => "remove",
                _ => "update",
            },
            "diff": diff.collect::<Vec<_>>(),
            "changes": service.differences,
            "by": service.causes,
            "restarts": null,
            "warnings": [],
        })
    };
    let deploy = drift.deploy.as_ref();
    json!({
        "stack": drift.stack,
        "changed": drift.has_drifted(),
        "deployed": deploy.map(|deploy| json!({ "at": time_json(Some(deploy.at)), "who": deploy.who })),
        "changes": drift.services.iter().map(change).collect::<Vec<_>>(),
        "unfinished": drift.unfinished.as_ref().map(|unfinished| json!({
            "at": time_json(Some(unfinished.deploy.at)),
            "who": unfinished.deploy.who,
            "writes": unfinished.changes,
            "done": unfinished.applied,
            "under_way": unfinished.is_in_progress,
        })),
        "warnings": drift.warnings,
    })
}

/// Describes an unfinished deploy, such as `the deploy by ann 5m ago stopped after …`.
fn describe_unfinished(unfinished: &UnfinishedDeploy, now: Timestamp) -> String {
    let user = unfinished.deploy.who.as_deref().unwrap_or("an unknown user");
    format!(
        "the deploy by {user} {} ago {}",
        format_age(unfinished.deploy.at.age(now)),
        unfinished.summary()
    )
}

/// Formats the drift of each stack as human-readable text.
pub fn drift_text(drifts: &[Drift], now: Timestamp) -> String {
    let mut lines = Vec::new();
    for drift in drifts {
        let deployed = drift.deploy.as_ref().map(|deploy| {
            let author = deploy.who.as_deref().unwrap_or("an unknown user");
            format!(" (deployed {} ago by {author})", format_age(deploy.at.age(now)))
        });
        let summary = match drift.services.len() {
            0 if drift.deploy.is_none() => "no known changes".into(),
            0 => "no drift".into(),
            n => pluralize(n as u64, "service changed", "services changed"),
        };
        lines.push(format!("{}: {summary}{}", drift.stack, deployed.unwrap_or_default()));
        lines.extend(
            drift
                .unfinished
                .iter()
                .map(|unfinished| format!("  ! {}", describe_unfinished(unfinished, now))),
        );
        for service in &drift.services {
            let author = service.causes.last().map(|by| format!(" ({by})")).unwrap_or_default();
            let sign = match (service.is_new, service.is_removed) {
                (true, _) => "+",
                (_, true) => "-",
                _ => "~",
            };
            lines.push(format!(
                "  {sign} {}: {}{author}",
                service.name,
                service.differences.join(", ")
            ));
        }
        lines.extend(drift.warnings.iter().map(|warning| format!("  ! {warning}")));
    }
    lines.iter().map(|line| format!("{}\n", clean(line))).collect()
}
