//! Lays out the table of the services that a plan affects, for the UI and for commands.

use skep_base::{
    sort::SharedSort,
    text::{clean, truncate_end, wrap_options},
};
use textwrap::core::display_width;

use super::{ChangeKind, Level, Reverted, RowChange, ServiceRow};

const GAP: usize = 2;
/// The width of the symbol before a name, with its space.
const SYMBOL_WIDTH: usize = 2;
/// The columns that a name leaves to the change and the impact.
const MIN_OTHER_WIDTH: usize = 42;
/// The width from which the table counts the tasks that stop, and has the whole impact.
const MIN_WIDE_WIDTH: usize = 96;
/// The maximum number of lines for the changes of one service, apart from its image.
pub const MAX_LINES_PER_ROW: usize = 4;
const SEPARATOR: &str = "; ";
const ARROW: &str = " → ";

/// The meaning of a piece of text, from which each front end derives its color.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tone {
    Plain,
    Dim,
    Removed,
    Level(Level),
}

/// One line of the table. Its pieces are sanitized and padded.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TableLine(pub Vec<(Tone, String)>);

impl TableLine {
    /// Sanitizes a change such as `replicas 3 → 5`, and dims it up to the new value.
    pub fn of_change(text: &str) -> Self {
        let text = clean(text);
        let mut line = Self::default();
        let (old, new) = text.split_at(text.find(ARROW).map_or(0, |at| at + ARROW.len()));
        if !old.is_empty() {
            line.push(Tone::Dim, old);
        }
        line.push(Tone::Plain, new);
        line
    }

    pub fn text(&self) -> String {
        self.0.iter().map(|(_, text)| text.as_str()).collect()
    }

    fn width(&self) -> usize {
        self.0.iter().map(|(_, text)| display_width(text)).sum()
    }

    fn push(&mut self, tone: Tone, text: impl Into<String>) {
        self.0.push((tone, text.into()));
    }

    fn pad_to(&mut self, column: usize) {
        self.push(Tone::Plain, " ".repeat(column.saturating_sub(self.width())));
    }
}

/// A service's name as the table shows it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RowName {
    /// What remains of the stack's prefix, which is dimmed.
    pub prefix: String,
    pub rest: String,
}

impl RowName {
    fn width(&self) -> usize {
        display_width(&self.prefix) + display_width(&self.rest)
    }
}

/// The rows of a plan, and the space for them.
pub struct Table<'r> {
    pub rows: &'r [ServiceRow],
    /// The sanitized name of each row. A name is never cut here.
    pub names: Vec<RowName>,
    /// The stack that is named above the rows, because they omit its prefix.
    pub heading: Option<&'r str>,
    pub width: usize,
}

impl Table<'_> {
    /// Returns the width up to which a name shares its line with the other cells.
    pub fn max_name_width(table_width: usize) -> usize {
        table_width.saturating_sub(MIN_OTHER_WIDTH + SYMBOL_WIDTH)
    }

    /// Returns the lines of the table. A row takes more than `lines_per_row` lines only for its
    /// image, its removals and an undone rotation, and counts the changes that it leaves out.
    pub fn lines(&self, lines_per_row: usize) -> Vec<TableLine> {
        if self.rows.is_empty() {
            return Vec::new();
        }

        let max_name_width = Self::max_name_width(self.width);
        let name_widths = self.names.iter().map(RowName::width);
        let name_width = widest("SERVICE", name_widths.filter(|width| *width <= max_name_width));
        let is_wide = self.width >= MIN_WIDE_WIDTH;
        let impact_width = widest("IMPACT", self.rows.iter().map(|row| row.impact(is_wide).len()));
        let tasks_width = if is_wide { "TASKS".len() + GAP } else { 0 };
        let change_column = SYMBOL_WIDTH + name_width + GAP;
        let room = self.width.saturating_sub(change_column + GAP + tasks_width + impact_width);
        let room = room.max("CHANGE".len());

        let cells = Vec::from_iter(self.rows.iter().map(|row| changes(row, room, lines_per_row)));
        let change_width = widest("CHANGE", cells.iter().flatten().map(TableLine::width));
        let tasks_column = change_column + change_width.min(room) + GAP;
        let finish = |line: &mut TableLine, tasks: (Tone, &str), impact: (Tone, &str)| {
            line.pad_to(tasks_column);
            if is_wide {
                line.push(tasks.0, format!("{:tasks_width$}", tasks.1));
            }
            line.push(impact.0, impact.1);
        };

        let mut headings = TableLine::default();
        headings.push(Tone::Dim, format!("  {:1$}CHANGE", "SERVICE", name_width + GAP));
        finish(&mut headings, (Tone::Dim, "TASKS"), (Tone::Dim, "IMPACT"));
        let mut lines = vec![headings];
        lines.extend(self.heading.map(|stack| TableLine(vec![(Tone::Dim, clean(stack).into())])));

        for ((row, name), cell) in self.rows.iter().zip(&self.names).zip(cells) {
            let mut line = name_line(row, name);
            if name.width() > name_width {
                lines.push(std::mem::take(&mut line));
            }
            for (index, change) in cell.into_iter().enumerate() {
                line.pad_to(change_column);
                line.0.extend(change.0);
                if index == 0 {
                    let tasks = if row.tasks == 0 { "-".into() } else { row.tasks.to_string() };
                    // Only harm has a color. A service that stays up may still lose something.
                    let level = row.level().max(Level::Neutral);
                    let impact = (Tone::Level(level), &*row.impact(is_wide));
                    finish(&mut line, (Tone::Plain, &tasks), impact);
                }
                lines.push(std::mem::take(&mut line));
            }
        }
        lines
    }
}

fn widest(heading: &str, widths: impl Iterator<Item = usize>) -> usize {
    widths.fold(heading.len(), usize::max)
}

/// Starts a row with its name, after a symbol that shows harm even without color.
fn name_line(row: &ServiceRow, name: &RowName) -> TableLine {
    let level = row.level();
    let symbol = if level >= Level::Disruptive { level.symbol() } else { " " };
    TableLine(vec![
        (Tone::Level(level), format!("{symbol} ")),
        (Tone::Dim, name.prefix.clone()),
        (Tone::Plain, name.rest.clone()),
    ])
}

/// Returns the cell with the changes of `row`, which has at least one line. Each change gets a line
/// of its own if there are enough.
fn changes(row: &ServiceRow, width: usize, max_lines: usize) -> Vec<TableLine> {
    let mut changes = Vec::from_iter(&row.changes);
    changes.shared_sort_by_key(|change| (change.reverts != Some(Reverted::Rotation), change.kind));

    let wrapped = Vec::from_iter(changes.iter().map(|change| change_lines(change, width)));
    if (1..=max_lines).contains(&wrapped.iter().map(Vec::len).sum()) {
        return wrapped.concat();
    }

    let mut lines = vec![TableLine::default()];
    for (index, (change, own)) in changes.iter().zip(wrapped).enumerate() {
        let limit = line_limit(change, max_lines);
        let count = omitted_count(&changes[index + 1..]);
        // The last line keeps room for the count of what follows.
        let reserved = if lines.len() >= limit { display_width(&count) } else { 0 };
        let used = lines.last().map_or(0, TableLine::width);

        if used == 0 {
            lines = cut_to(own, limit, width.saturating_sub(reserved));
        } else if let ([line], Some(last)) = (&own[..], lines.last_mut())
            && used + SEPARATOR.len() + line.width() + reserved <= width
        {
            last.push(Tone::Dim, SEPARATOR);
            last.0.extend(line.0.iter().cloned());
        } else if lines.len() < limit {
            let free_lines = limit - lines.len();
            lines.extend(cut_to(own, free_lines, width.saturating_sub(display_width(&count))));
        } else {
            append_count(&mut lines, &omitted_count(&changes[index..]), width);
            break;
        }
    }
    lines
}

/// Returns the number of lines up to which a row grows in order to show `change`.
fn line_limit(change: &RowChange, max_lines: usize) -> usize {
    if change.kind == ChangeKind::Image {
        usize::MAX
    } else if change.kind == ChangeKind::Removal || change.reverts == Some(Reverted::Rotation) {
        max_lines.max(MAX_LINES_PER_ROW)
    } else {
        max_lines
    }
}

/// Counts the changes that a row has no room for. A warning refers to the mark of a revert, so
/// the count keeps it.
fn omitted_count(omitted: &[&RowChange]) -> String {
    if omitted.is_empty() {
        return String::new();
    }

    let has_revert = omitted.iter().any(|change| change.reverts.is_some());
    let mark = if has_revert { Reverted::MARK } else { "" };
    format!(" +{}{mark}", omitted.len())
}

fn append_count(lines: &mut Vec<TableLine>, count: &str, width: usize) {
    match lines.last_mut() {
        Some(last) if last.width() + display_width(count) <= width => last.push(Tone::Dim, count),
        _ => lines.push(TableLine(vec![(Tone::Dim, count.trim_start().to_owned())])),
    }
}

/// Keeps up to `max_lines` of the lines of one change. If it fills them all, the last one is cut to
/// `last_width`.
fn cut_to(mut lines: Vec<TableLine>, max_lines: usize, last_width: usize) -> Vec<TableLine> {
    if lines.len() < max_lines {
        return lines;
    }

    let rest = Vec::from_iter(lines.split_off(max_lines).iter().map(TableLine::text));
    if let Some(last) = lines.last_mut()
        && let Some((tone, text)) = last.0.pop()
    {
        let text = [vec![text], rest].concat().join(" ");
        last.push(tone, truncate_end(&text, last_width.saturating_sub(last.width())));
    }
    lines
}

/// Wraps one change, after the mark of what it reverts.
fn change_lines(change: &RowChange, width: usize) -> Vec<TableLine> {
    let mut line = TableLine::default();
    if let Some(reverted) = change.reverts {
        let level = match reverted {
            Reverted::Drift => Level::Disruptive,
            Reverted::Rotation => Level::Dangerous,
        };
        line.push(Tone::Level(level), format!("{} ", Reverted::MARK));
    }

    let room = width.saturating_sub(line.width());
    let mut text = clean(&change.text).into_owned();
    if display_width(&text) + display_width(&change.suffix) <= room {
        text += &clean(&change.suffix);
    }

    let mut lines = Vec::new();
    for part in textwrap::wrap(&text, wrap_options(room).break_words(true)) {
        if change.kind == ChangeKind::Removal {
            line.push(Tone::Removed, part);
        } else {
            line.0.extend(TableLine::of_change(&part).0);
        }
        lines.push(std::mem::take(&mut line));
    }
    lines
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn lines(row: &ServiceRow, lines_per_row: usize) -> Vec<String> {
        let table = Table {
            rows: std::slice::from_ref(row),
            names: vec![RowName { prefix: String::new(), rest: row.name.clone() }],
            heading: None,
            width: 72,
        };
        let lines = Vec::from_iter(table.lines(lines_per_row).iter().map(TableLine::text));
        assert!(lines.iter().all(|line| display_width(line) <= 72), "{lines:#?}");
        lines
    }

    #[test]
    fn table_has_whole_names_and_every_changed_part_of_a_reference() {
        let spec = |image: &str| json!({ "TaskTemplate": { "ContainerSpec": { "Image": image } } });
        let before = spec("old.example/logistics/backend/tracking:1.8@sha256:1111111111");
        let after = spec("new.example/logistics/backend/tracking:1.9@sha256:2222222222");
        let name = "freightline_production_billing-reconciliation-scheduler";

        let text = lines(&ServiceRow::of_specs(name, [&before, &after], &[]), 1).concat();
        for part in [name, "old.example/", "new.example/", ":1.9"] {
            assert!(text.contains(part), "{part}: {text}");
        }
    }

    #[test]
    fn shortest_row_shows_that_a_secret_is_removed() {
        let spec = |image: &str, secrets| json!({ "TaskTemplate": { "ContainerSpec": { "Image": image, "Secrets": secrets } } });
        let name = "payment-gateway-password";
        let before = spec("api:1", json!([{ "SecretName": name, "File": { "Name": name } }]));
        let after = spec("api:2", json!([]));

        let row = ServiceRow::of_specs("checkout-payments-api", [&before, &after], &[]);
        let text = lines(&row, 1).concat();
        assert!(text.contains(name) && text.contains("removed"), "{text}");
    }

    #[test]
    fn count_of_omitted_changes_keeps_the_mark_of_a_revert() {
        let spec = |image: &str, user: &str| json!({ "TaskTemplate": { "ContainerSpec": { "Image": image, "User": user } } });
        let before = spec("api:1", "somebody-with-a-name-that-does-not-fit");
        let after = spec("api:2", "nobody");
        let mut row = ServiceRow::of_specs("checkout-payments-api", [&before, &after], &[]);
        let other = row.changes.iter_mut().find(|change| change.kind != ChangeKind::Image);
        other.unwrap().reverts = Some(Reverted::Drift);

        let text = lines(&row, 1).concat();
        assert!(text.contains("+1↶"), "{text}");
    }

    #[test]
    fn row_shows_or_counts_every_change() {
        for count in 1..30 {
            let changes = (0..count).map(|n| RowChange::other(format!("env NAME_{n}=1 added")));
            let row =
                ServiceRow { name: "web".into(), changes: changes.collect(), ..Default::default() };
            for max_lines in 1..=MAX_LINES_PER_ROW {
                let lines = lines(&row, max_lines);
                let text = lines.join(" ");
                let omitted = text.split(' ').find_map(|word| word.strip_prefix('+')?.parse().ok());
                assert_eq!(text.matches("added").count() + omitted.unwrap_or(0), count, "{text}");
                assert!(lines.len() <= 1 + max_lines, "{lines:#?}");
            }
        }
    }
}
