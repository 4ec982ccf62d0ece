//! The fallback for a terminal that is too small for panes or for the wall.

use ratatui::{
    Frame,
    layout::Rect,
    text::{Line, Span},
    widgets::Paragraph,
};
use skep_base::text::format_age;
use skep_config::Slot;
use skep_session::observer::ConnectionState;

use crate::{
    pane::{nodes_ready, services_healthy, tasks_running},
    screen::problems::format,
    state::cluster::Cluster,
};

/// Draws the fallback view for a terminal that is too small for panes: a summary, as many problems
/// as fit, and an optional note.
pub(crate) fn draw_tiny(
    cluster: &Cluster,
    note: Option<&'static str>,
    frame: &mut Frame<'_>,
    area: Rect,
) {
    let mut lines = vec![summary(cluster)];
    for problem in cluster.active_problems() {
        let slot = format::slot(problem.severity);
        let text = format::fit_message(
            problem,
            &cluster.model.names,
            area.width.saturating_sub(2) as usize,
        );
        lines.push(Line::styled(
            format!("{} {text}", format::glyph(problem.severity)),
            cluster.style(slot),
        ));
    }
    lines.extend(note.map(Line::from));
    frame.render_widget(Paragraph::new(lines), area);
}

/// Returns the connection status: `● live`, or what is wrong and for how long.
pub(crate) fn connection_status(cluster: &Cluster) -> Span<'static> {
    match &cluster.connection().state {
        ConnectionState::Connecting { .. } => {
            Span::styled("◌ connecting", cluster.style(Slot::Busy))
        }
        ConnectionState::Live { .. } if cluster.is_live() => {
            match cluster.observer().unresponsive_list() {
                Some((list, age)) => {
                    let label = format!("◍ {list} silent {}", format_age(age));
                    Span::styled(label, cluster.style(Slot::Warn))
                }
                None if cluster.model.live().unavailable().has_read_errors() => {
                    Span::styled("◍ partial data", cluster.style(Slot::Warn))
                }
                None => Span::styled("● live", cluster.style(Slot::Ok)),
            }
        }
        ConnectionState::Live { .. } => {
            let age = format_age(cluster.observer().data_age());
            Span::styled(format!("◍ silent {age}"), cluster.style(Slot::Warn))
        }
        ConnectionState::Lost { .. } => {
            let (lost_label, never_connected_label) = match cluster.observer().leaderless() {
                Some(_) => ("✗ no leader", "✗ no leader"),
                None => ("✗ lost", "✗ offline"),
            };
            let age = if cluster.connection().last_update.is_some() {
                format!("{lost_label}, data {} old", format_age(cluster.observer().data_age()))
            } else {
                never_connected_label.into()
            };
            Span::styled(age, cluster.style(Slot::Critical))
        }
    }
}

/// Returns a one-line cluster summary for a terminal that is too small for anything else.
pub(crate) fn summary(cluster: &Cluster) -> Line<'static> {
    let store = cluster.model.store();
    let health = store.health();
    let mut spans = vec![connection_status(cluster)];
    if cluster.connection().last_update.is_some() {
        spans.push(Span::raw(format!(
            " nodes {} services {} tasks {}",
            nodes_ready(store),
            services_healthy(cluster, store),
            tasks_running(store),
        )));
        if health.missing > 0 {
            let slot = format::service_count_color(cluster);
            spans.push(Span::styled(format!(" -{}", health.missing), cluster.style(slot)));
        }
    }
    Line::from(spans)
}
