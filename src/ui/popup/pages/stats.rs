//! The `:stats` page: skep's load on the manager and the network, and its own performance.

use std::time::Duration;

use ratatui::text::{Line, Span};
use skep_base::text::{format_age, format_bytes, format_duration, format_elapsed, pluralize};
use skep_config::Slot;
use skep_session::Usage;

use crate::{
    screen::screen_state::ScreenState,
    state::{cluster::Cluster, performance::Performance},
    widget::text,
};

/// Builds the content of the stats page.
pub(crate) fn lines(view_state: ScreenState<'_>) -> Vec<Line<'static>> {
    let cluster = view_state.cluster;
    let mut lines = Vec::new();
    match &cluster.connection().usage {
        None => lines.push(Line::styled(" loading…", cluster.style(Slot::Dim))),
        Some(usage) => push_usage(cluster, usage, &mut lines),
    }
    lines.push(Line::default());
    push_model_stats(
        cluster,
        view_state.screens.logs.log.as_ref().map_or(0, |log| log.followed.dropped()),
        &mut lines,
    );
    if let Some(performance) = &cluster.performance {
        push_performance(cluster, performance, &mut lines);
    }
    lines
}

/// Summarizes the load on the manager and its limit in one line. Also shown in the help.
pub(crate) fn budget_summary(usage: &Usage) -> String {
    let rate_limit =
        usage.rate.map_or(String::new(), |r| format!(" and {}/s", format_bytes(r as u64)));
    let used = percent(usage.used_share());
    let share = percent(usage.share);
    format!("using {used} of manager time, limit {share}{rate_limit} (--budget)")
}

fn percent(share: f64) -> String {
    let percent = share * 100.0;
    if percent >= 10.0 { format!("{percent:.0}%") } else { format!("{percent:.1}%") }
}

fn push_usage(cluster: &Cluster, usage: &Usage, lines: &mut Vec<Line<'static>>) {
    let dim = cluster.style(Slot::Dim);
    let is_over_budget = usage.used_share() > usage.share;
    let slot = if is_over_budget { Slot::Warn } else { Slot::Text };
    lines.push(Line::styled(format!(" {}", budget_summary(usage)), cluster.style(slot)));
    lines.push(Line::styled(
        format!(
            " {} · last {}: {}, {}, {}, {}",
            if usage.is_idle { "idle" } else { "busy" },
            format_age(usage.elapsed),
            pluralize(usage.requests, "request", "requests"),
            format_bytes(usage.bytes),
            pluralize(usage.events, "event", "events"),
            pluralize(usage.failures, "failure", "failures"),
        ),
        dim,
    ));
    lines.push(Line::default());
    lines.push(Line::styled(
        format!(
            " {:<18}{:>9}{:>11}{:>12}{:>11}{:>10}",
            "RESOURCE", "REQUESTS", "BYTES", "MANAGER", "DECODING", "INTERVAL"
        ),
        dim,
    ));
    for cost in &usage.stats {
        let slot = if cost.requests == 0 { Slot::Dim } else { Slot::Text };
        lines.push(Line::styled(
            format!(
                " {:<18}{:>9}{:>11}{:>12}{:>11}{:>10}",
                cost.name,
                cost.requests,
                format_bytes(cost.bytes),
                format_elapsed(cost.time),
                format_elapsed(cost.decoding),
                format_duration(cost.interval),
            ),
            cluster.style(slot),
        ));
    }
}

fn push_model_stats(cluster: &Cluster, dropped: u64, lines: &mut Vec<Line<'static>>) {
    let store = cluster.model.live();
    push_field(
        cluster,
        lines,
        "model",
        format!(
            "{} nodes, {} services, {} tasks ({} active)",
            if store.nodes_known() { store.nodes().len().to_string() } else { "?".into() },
            if store.services_known() { store.services().len().to_string() } else { "?".into() },
            if store.tasks_unavailable() { "?".into() } else { store.task_count().to_string() },
            if store.tasks_unavailable() { "?".into() } else { store.total().desired.to_string() },
        ),
    );
    for (part, reason) in store.unavailable().iter() {
        push_field(
            cluster,
            lines,
            "",
            format!("{} unavailable: {}", part.as_str(), text::clean(reason)),
        );
    }
    let events = store.journal().iter().len();
    let problems = cluster.problems().len();
    let events = pluralize(events, "event", "events");
    let problems = pluralize(problems, "problem", "problems");
    push_field(cluster, lines, "", format!("{events}, {problems}"));
    let queued = cluster.connection().usage.as_ref().map_or(0, |u| u.queued);
    push_field(
        cluster,
        lines,
        "queues",
        format!("{queued} queued, {dropped} log lines dropped (buffer full)"),
    );
}

fn push_performance(cluster: &Cluster, performance: &Performance, lines: &mut Vec<Line<'static>>) {
    let format_percentiles = |[p50, p99, max]: [Duration; 3]| {
        format!(
            "p50 {}, p99 {}, max {}",
            format_elapsed(p50),
            format_elapsed(p99),
            format_elapsed(max)
        )
    };
    push_field(
        cluster,
        lines,
        "frames",
        format!(
            "{} drawn, {} written, {} delayed, min interval {}",
            performance.frames,
            format_bytes(performance.bytes),
            performance.delayed_frames,
            format_elapsed(performance.frame_interval)
        ),
    );
    push_field(cluster, lines, "drawing", format_percentiles(performance.draw_times.percentiles()));
    push_field(
        cluster,
        lines,
        "applying",
        format_percentiles(performance.apply_times.percentiles()),
    );
    push_field(
        cluster,
        lines,
        "loop",
        format!(
            "{}, {} events",
            format_percentiles(performance.iteration_times.percentiles()),
            performance.events_applied
        ),
    );
    push_field(cluster, lines, "memory", format!("{} resident", format_bytes(performance.memory)));
}

fn push_field(cluster: &Cluster, lines: &mut Vec<Line<'static>>, name: &str, value: String) {
    lines.push(Line::from(vec![
        Span::styled(format!(" {name:<9}"), cluster.style(Slot::Dim)),
        Span::raw(value),
    ]));
}
