//! Renders a stack deploy in the Actions panel: a summary line, then a line for each service that
//! has not converged.

use ratatui::text::Line;
use skep_action::{
    follow::{ActionTracker, Phase, PlanStatus, Rollout, StopCause},
    plan::Target,
    spec::StackObject,
};
use skep_base::{
    sort::SharedSort,
    text::{format_age, pluralize, shorten_names},
};
use skep_config::Slot;
use skep_session::lifecycle::StackOperation;

use crate::{
    chrome::actions_panel::{
        action_card::{canary_comparison, next_step},
        card::{Card, short_text},
    },
    names::without_prefix,
    state::cluster::Cluster,
    widget::{text, wrap::wrap},
};

/// The maximum number of lines per detail message.
const MAX_DETAIL_LINES: usize = 3;

/// Returns the lines of a deploy, most important first.
/// Detail messages are truncated to fit `rows`.
pub(crate) fn lines(
    cluster: &Cluster,
    operation: &StackOperation,
    (width, rows): (usize, usize),
) -> Vec<Line<'static>> {
    let render = |max_lines| lines_with_limit(cluster, operation, width, max_lines);
    let fitting = (2..=MAX_DETAIL_LINES).rev().map(render).find(|lines| lines.len() <= rows);
    fitting.unwrap_or_else(|| render(1))
}

/// Returns the lines of a deploy, with each detail message limited to `max_lines` lines.
pub(super) fn lines_with_limit(
    cluster: &Cluster,
    operation: &StackOperation,
    width: usize,
    max_lines: usize,
) -> Vec<Line<'static>> {
    let plan = &operation.follow;
    let (written, total) = plan.write_progress();
    let (converged, services) = plan.converged();
    let progress =
        format!("{converged} of {} converged", pluralize(services, "service", "services"));
    let (glyph, slot, message) = match plan.status() {
        PlanStatus::Stopped(stop) => {
            let glyph = if stop.cause == StopCause::Unknown { "?" } else { "✗" };
            (glyph, Slot::Critical, format!("stopped, {written} of {total} applied"))
        }
        PlanStatus::Writing => ("◌", Slot::Busy, format!("{written} of {total} applied")),
        PlanStatus::Converging if plan.removed_stack().is_some() => {
            let stopping =
                pluralize(plan.removal.stopping, "task is stopping", "tasks are stopping");
            ("◐", Slot::Busy, if plan.removal.stopping > 0 { stopping } else { "checking".into() })
        }
        PlanStatus::Converging if !plan.has_failed() => ("◐", Slot::Busy, progress),
        PlanStatus::Converging | PlanStatus::Failed => ("✗", Slot::Critical, progress),
        PlanStatus::Converged if plan.has_new_errors => {
            ("!", Slot::Critical, format!("{progress}, new errors"))
        }
        PlanStatus::Converged if services == 0 => ("✓", Slot::Ok, "done".into()),
        PlanStatus::Converged => ("✓", Slot::Ok, progress),
    };
    let status = match plan.status() {
        PlanStatus::Stopped(_) | PlanStatus::Converged | PlanStatus::Failed => message,
        PlanStatus::Writing | PlanStatus::Converging => {
            let age = plan.started_at.age(cluster.manager_now());
            format!("{message} {}", format_age(age))
        }
    };
    let card = Card { glyph, slot, title: plan.title.clone(), status, details: Vec::new() };
    let finished = if plan.is_finished() { &plan.services[..] } else { &[] };
    let card =
        card.with_downtimes(finished.iter().flat_map(ActionTracker::downtimes).collect(), true);
    let mut lines = card.lines(cluster, width, max_lines);
    let mut push_detail = |message: &str, slot, max_lines| {
        let clean = short_text(cluster, &without_stack(message, operation));
        let width = width.saturating_sub(2);
        if max_lines == 1 {
            return lines.push(Line::styled(
                format!("  {}", text::truncate(&clean, width)),
                cluster.style(slot),
            ));
        }
        for line in wrap(&clean, width).into_iter().take(max_lines) {
            lines.push(Line::styled(format!("  {line}"), cluster.style(slot)));
        }
    };
    if let PlanStatus::Stopped(stop) = plan.status() {
        let result = match stop.cause {
            StopCause::Unknown => "result unknown: ",
            StopCause::ResponseLost => "applied, but the response was lost: ",
            StopCause::NotConverged
            | StopCause::Rejected
            | StopCause::Outdated
            | StopCause::ChangedSecret(_) => "",
        };
        push_detail(
            &format!("{}: {result}{}", stop.title, stop.reason),
            Slot::Critical,
            max_lines.max(2),
        );
        for (label, titles) in
            [("applied", plan.applied_titles()), ("not applied", plan.remaining_titles())]
        {
            if !titles.is_empty() {
                push_detail(&format!("{label}: {}", titles.join(", ")), Slot::Text, max_lines);
            }
        }
    }
    if let Some(difference) = &plan.remaining_difference {
        push_detail(difference, Slot::Warn, max_lines);
    }
    for dependency in plan.pending_dependencies() {
        push_detail(&format!("waiting until {dependency}"), Slot::Busy, max_lines);
    }
    let mut unconverged: Vec<&ActionTracker> = plan.unconverged().collect();
    unconverged.shared_sort_by_key(|service| {
        (service.phase.failure().is_none(), service.failing().is_none())
    });
    for tracked in unconverged {
        let (message, slot) = service_line(cluster, tracked);
        push_detail(&message, slot, max_lines);
    }
    for service in &plan.services {
        for (text, slot) in cluster.request_details(service) {
            push_detail(&text, slot, max_lines);
        }
        for (error, slot) in cluster.operations.new_error_details(service) {
            push_detail(&format!("{}: {error}", service.name), slot, max_lines);
        }
    }
    for warning in plan.removal.note.iter().chain(&plan.audit_error) {
        push_detail(warning, Slot::Warn, max_lines);
    }
    lines
}

/// Removes the prefix of the stack that the card's title names from its services and their tasks.
fn without_stack(message: &str, operation: &StackOperation) -> String {
    shorten_names(message, |name| {
        let service = name.split('.').next()?;
        let plan = &operation.follow;
        let is_own = plan.services.iter().any(|own| own.name == service)
            || plan.writes_to(&Target::New(StackObject::Service, service.into()));
        is_own.then(|| without_prefix(name, operation.request.stack()).to_owned())
    })
}

/// Returns the text and color for a service that has not converged.
fn service_line(cluster: &Cluster, service: &ActionTracker) -> (String, Slot) {
    let name = &service.name;
    let progress = format!("{name} {}/{}", service.done(), service.total());
    let task_error = service.failing().map(|(_, error)| error.as_str());
    let rollout = service.rollout();
    if let Some(failure) = service.phase.failure() {
        // The task's error comes first because it is more useful than "update paused".
        let cause = task_error.filter(|error| !failure.contains(error));
        let cause = cause.map(|error| format!("{error}; ")).unwrap_or_default();
        (format!("✗ {name}: {cause}{failure}"), Slot::Critical)
    } else if let Some(reason) = service.stuck() {
        (format!("! {progress}: {reason}"), Slot::Critical)
    } else if let Some(error) = task_error {
        (format!("! {progress}: {error}"), Slot::Warn)
    } else if rollout.is_some_and(Rollout::is_rolling_back) {
        (format!("◐ {progress}, rolling back"), Slot::Warn)
    } else if let Some(canary) = rollout.and_then(|rollout| rollout.canary.as_ref()) {
        let next = next_step(cluster, canary.next);
        let comparison = canary_comparison(cluster, canary);
        (format!("◐ {progress} new, {next}; {comparison}"), Slot::Busy)
    } else if matches!(service.phase, Phase::Verifying(_)) {
        (format!("◑ {progress}, verifying"), Slot::Dim)
    } else {
        let unstarted = rollout.and_then(|rollout| rollout.tasks.first_unstarted());
        let state = unstarted.map(|bar| format!(", {}", bar.state.as_str())).unwrap_or_default();
        (format!("◐ {progress}{state}"), Slot::Busy)
    }
}
