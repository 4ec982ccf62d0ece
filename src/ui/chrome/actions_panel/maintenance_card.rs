//! The lines that graceful drains and rebalances add to the Actions panel.

use ratatui::text::Line;
use skep_action::{follow::MaintenanceTracker, plan::maintenance::Maintenance};
use skep_base::{sort::SharedSort, text::format_age};
use skep_config::Slot;
use skep_session::job::JobOutcome;

use crate::{
    actions::{ActionKind, KeyContext},
    chrome::actions_panel::card::Card,
    state::cluster::Cluster,
};

pub(super) fn tracker_card(tracker: &MaintenanceTracker, cluster: &Cluster) -> Card {
    let outcome = JobOutcome::of_maintenance(tracker);
    let is_predicted = tracker.is_degraded_as_predicted();
    let (glyph, slot) =
        if is_predicted { ("✓", Slot::Warn) } else { Card::mark(outcome.as_ref()) };
    let age = format_age(tracker.started_at.age(cluster.manager_now()));
    let (status, failure) = match (&outcome, &tracker.failure) {
        (None, None) => (format!("running {age}"), None),
        (None, Some(cause)) => ("undoing".to_owned(), Some(cause.to_string())),
        (Some(done @ JobOutcome::Done(_)), _) => (done.label().to_owned(), None),
        (Some(outcome), _) if is_predicted => {
            ("done, as predicted".to_owned(), Some(describe(tracker, outcome)))
        }
        (Some(outcome), _) => (outcome.label().to_owned(), Some(describe(tracker, outcome))),
    };
    let awaited = tracker.awaited.as_ref().filter(|_| outcome.is_none());
    let awaited = awaited.map(|awaited| format!("waiting for {awaited}"));
    let mut details: Vec<String> = failure.iter().cloned().chain(awaited).collect();
    if outcome.is_some() && failure.is_some() {
        let mut states = tracker.service_states(cluster.model.live());
        states.shared_sort_by_key(|state| !state.is_short());
        let states: Vec<String> = states.iter().map(ToString::to_string).collect();
        details.extend((!states.is_empty()).then(|| states.join("; ")));
    }
    let details = details.into_iter().map(|detail| (detail, slot)).collect();
    let downtimes = if outcome.is_some() { tracker.downtimes() } else { Vec::new() };
    Card { glyph, slot, title: tracker.title().to_owned(), status, details }
        .with_downtimes(downtimes, true)
}

/// Returns a sentence about an `outcome` that is not a plain success.
fn describe(tracker: &MaintenanceTracker, outcome: &JobOutcome) -> String {
    match tracker.operation() {
        Maintenance::Drain(_) => format!("The drain {outcome}"),
        Maintenance::Rebalance => format!("The rebalance {outcome}"),
    }
}

/// Returns the lines of the unfinished operations that this process is not running. Each detail is
/// limited to `max_lines` lines.
pub(super) fn unfinished_lines(
    cluster: &Cluster,
    width: usize,
    max_lines: usize,
) -> Vec<Line<'static>> {
    let operations = &cluster.operations;
    let mut cards = Vec::new();
    let running = operations.runner.running_maintenance().map(MaintenanceTracker::operation);
    let key = cluster.key_for(ActionKind::Recover, KeyContext::Table);
    let hint = key.filter(|_| !cluster.is_read_only());
    let hint = hint.map_or_else(String::new, |key| format!(" Press {key} to finish or undo it."));
    for operation in operations.unfinished.iter().filter(|other| Some(*other) != running) {
        cards.push(Card {
            glyph: "!",
            slot: Slot::Warn,
            title: operation.title(cluster.model.live()),
            status: "unfinished".to_owned(),
            details: vec![(format!("Interrupted, or running in another skep.{hint}"), Slot::Warn)],
        });
    }
    cards.into_iter().flat_map(|card| card.lines(cluster, width, max_lines)).collect()
}
