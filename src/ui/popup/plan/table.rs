//! Draws the table of a plan's services with short names.

use ratatui::text::{Line, Span};
use skep_action::plan::{
    ChangeKind, Level, MAX_LINES_PER_ROW, PlanOutline, RowName, ServiceRow, Table, TableLine, Tone,
};
use skep_config::Slot;

use crate::{
    names::{NameKind, image::short_version},
    state::cluster::Cluster,
    widget::text,
};

/// Returns the most detailed table that fits into `rows`, or else the shortest.
pub(super) fn lines(
    cluster: &Cluster,
    plan: &PlanOutline,
    width: usize,
    rows: usize,
) -> Vec<Line<'static>> {
    let services = Vec::from_iter(plan.services.iter().map(with_short_versions));
    let names = row_names(cluster, plan, width);
    let table = Table { rows: &services, names, heading: plan.table_heading(), width };

    // Even the shortest table has a line for each service.
    let max_lines = rows.saturating_sub(services.len()).min(MAX_LINES_PER_ROW);
    let mut layouts = (2..=max_lines).rev().map(|lines_per_row| table.lines(lines_per_row));
    let lines = layouts.find(|lines| lines.len() <= rows).unwrap_or_else(|| table.lines(1));

    let span = |(tone, text)| Span::styled(text, cluster.style(tone_color(tone)));
    lines.into_iter().map(|TableLine(pieces)| pieces.into_iter().map(span).collect()).collect()
}

/// Returns the names without the plan's stack. A list of several stacks has full names if all fit.
/// Otherwise it omits each prefix that it can, and cuts the others.
fn row_names(cluster: &Cluster, plan: &PlanOutline, width: usize) -> Vec<RowName> {
    let shown = plan.services.iter().map(|row| text::clean(plan.short_name(&row.name)));
    let shown = Vec::from_iter(shown);
    if plan.scope.is_some() {
        let whole = |name: &str| RowName { prefix: String::new(), rest: name.to_owned() };
        return shown.iter().map(|name| whole(name)).collect();
    }

    let names = &cluster.model.names;
    let max_width = Table::max_name_width(width);
    let mut shown = Vec::from_iter(shown.iter().map(|name| &**name));
    if shown.iter().any(|name| text::width(name) > max_width) {
        shown.iter_mut().for_each(|name| *name = names.unique_part(name));
    }

    let fit = |name: &&str| {
        let width = max_width.max(names.min_width(NameKind::Object, name));
        let fitted = names.fit(NameKind::Object, name, &shown, width);
        let (prefix, rest) = fitted.text.split_at(fitted.dimmed_len);
        RowName { prefix: prefix.to_owned(), rest: rest.to_owned() }
    };
    shown.iter().map(fit).collect()
}

/// Shortens the commit hashes in a change of image, unless that makes both sides look the same.
fn with_short_versions(row: &ServiceRow) -> ServiceRow {
    let mut row = row.clone();
    for change in row.changes.iter_mut().filter(|change| change.kind == ChangeKind::Image) {
        let words = Vec::from_iter(change.text.split(' ').map(short_version));
        let has_twins = (1..words.len()).any(|index| words[..index].contains(&words[index]));
        if !has_twins {
            change.text = words.join(" ");
        }
    }
    row
}

pub(super) fn tone_color(tone: Tone) -> Slot {
    match tone {
        Tone::Plain => Slot::Text,
        Tone::Dim => Slot::Dim,
        Tone::Removed => Slot::Removed,
        Tone::Level(level) => level_color(level),
    }
}

pub(super) fn level_color(level: Level) -> Slot {
    match level {
        Level::Safe => Slot::Ok,
        Level::Neutral => Slot::Text,
        Level::Disruptive => Slot::Warn,
        Level::Dangerous => Slot::Critical,
    }
}
