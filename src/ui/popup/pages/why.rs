//! The page of `:why`, which follows the live problems.

use ratatui::text::Line;

use crate::{
    config::Slot,
    triage::{
        Context,
        evidence::Scope,
        reach::ReachReport,
        why::{Explanation, LineStyle, Target},
    },
    ui::{app::cluster::Cluster, screen::problems::format},
};

/// Builds the page. For a URL, `request` is `None` while the trace runs.
pub(super) fn lines(
    cluster: &Cluster,
    target: &Target,
    request: Option<&Result<ReachReport, String>>,
    width: usize,
) -> Vec<Line<'static>> {
    let cx =
        Context::new(cluster.model.live(), cluster.manager_now(), &cluster.settings.thresholds);
    let report = request.and_then(|result| result.clone().ok());
    let mut explanation =
        Explanation::new(&cx, cluster.problems(), target, Scope::default().since, report);
    if let Some(Err(reason)) = request {
        explanation.coverage.gaps.push(format!("the request: {reason}"));
    }
    if !cluster.is_live() || !cx.store.is_loaded() {
        explanation.coverage.gaps.push("the current state: no manager has delivered it".into());
    }
    let progress = match cluster.watcher().investigation_progress() {
        Some((finished, all)) => Some(format!(" Reading logs and nodes: {finished} of {all}")),
        None => {
            target.request().filter(|_| request.is_none()).map(|_| " Sending the request…".into())
        }
    };
    let mut content = explanation.lines(width.saturating_sub(2));
    // Known problems are shown at once, but an all-clear has to wait for the evidence.
    if progress.is_some() {
        content
            .retain(|(style, _)| *style != LineStyle::Footnote && explanation.severity().is_some());
    }
    let styled = content.into_iter().map(|(style, text)| {
        let slot = match style {
            LineStyle::Headline(severity) => severity.map_or(Slot::Ok, format::slot),
            LineStyle::Text => Slot::Text,
            LineStyle::Footnote => Slot::Dim,
        };
        Line::styled(format!(" {text}"), cluster.style(slot))
    });
    styled.chain(progress.map(|text| Line::styled(text, cluster.style(Slot::Busy)))).collect()
}
