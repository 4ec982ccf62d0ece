//! Draws the service form: the sections on the left, their rows on the right, and help below.

use ratatui::{
    Frame,
    layout::{Constraint, Layout, Rect},
    text::{Line, Span},
};

use super::ServiceForm;
use crate::{
    action::plan::{FORM_SECTIONS, FormRow},
    cluster::{Availability, Node, NodeState},
    config::Slot,
    text::{name_list, pluralize},
    ui::{
        app::cluster::Cluster,
        chrome::{clear, draw_border},
        input::actions::{ActionKind, KeyContext},
        popup::behavior::{draw_lines, input_spans, key_hints, title},
        widget::text,
    },
};

const SIDEBAR_WIDTH: u16 = 19;
const HELP_ROWS: u16 = 3;
/// The number of lines that stay visible below the cursor, so that the choices are not hidden.
const LOOKAHEAD: usize = 5;

pub(super) fn draw(form: &ServiceForm, cluster: &Cluster, frame: &mut Frame<'_>, area: Rect) {
    clear(cluster, frame, area);
    let name = match form.draft.existing() {
        Some(document) => format!("Update {}", document.name),
        None => "Create a service".to_owned(),
    };
    let inner = draw_border(cluster, frame, area, title(cluster, &name), true);
    let heights = [Constraint::Fill(1), Constraint::Length(HELP_ROWS), Constraint::Length(1)];
    let [body, help, keys] = Layout::vertical(heights).areas(inner);
    let widths = [Constraint::Length(SIDEBAR_WIDTH), Constraint::Fill(1)];
    let [sidebar, rows] = Layout::horizontal(widths).areas(body);
    draw_lines(frame, sidebar, sidebar_lines(form, cluster, sidebar.height.into()));
    draw_lines(frame, rows, row_lines(form, cluster, rows));
    draw_lines(frame, help, help_lines(form, cluster, help.width.saturating_sub(2).into()));
    draw_lines(frame, keys, vec![key_line(form, cluster)]);
}

fn sidebar_lines(form: &ServiceForm, cluster: &Cluster, height: usize) -> Vec<Line<'static>> {
    let divider = Span::styled("│", cluster.style(Slot::Border));
    let sections = FORM_SECTIONS.iter().enumerate().skip((form.section + 1).saturating_sub(height));
    let lines = sections.map(|(index, section)| {
        let is_entry = |row: &&FormRow| matches!(row, FormRow::Entry(..));
        let label = match form.draft.rows(section).iter().filter(is_entry).count() {
            0 => section.title.to_owned(),
            count => format!("{} {count}", section.title),
        };
        let (cursor, slot) =
            if index == form.section { ("▸", Slot::Selected) } else { (" ", Slot::Text) };
        Line::from(vec![
            Span::styled(format!("{cursor}{label:<15}"), cluster.style(slot)),
            change_marker(cluster, form.draft.is_section_changed(section)),
            divider.clone(),
        ])
    });
    let blank =
        Line::from(vec![Span::raw(" ".repeat(usize::from(SIDEBAR_WIDTH) - 1)), divider.clone()]);
    lines.chain(std::iter::repeat(blank)).take(height).collect()
}

fn change_marker(cluster: &Cluster, is_changed: bool) -> Span<'static> {
    Span::styled(if is_changed { "* " } else { "  " }, cluster.style(Slot::Added))
}

/// Returns the visible part of the section's rows, which are followed by the choices.
fn row_lines(form: &ServiceForm, cluster: &Cluster, area: Rect) -> Vec<Line<'static>> {
    let (rows, choices) = (form.rows(), form.choices(cluster.model.live()));
    let cursor = form.choice_index(&choices).map_or(form.row_index(), |index| rows.len() + index);
    let (total, height) = (rows.len() + choices.len(), usize::from(area.height));
    let first = (cursor + 1 + LOOKAHEAD).min(total).saturating_sub(height).min(cursor);
    let labels = rows.iter().filter(|row| matches!(row, FormRow::Value(_)));
    let label_width = labels.map(|row| row.setting().label.len() + 2).max().unwrap_or(0);
    let line = |index: usize| match rows.get(index) {
        Some(row) => row_line(form, cluster, *row, label_width, area.width.into()),
        None => {
            let choice = &choices[index - rows.len()];
            let (marker, slot) =
                if index == cursor { ("▸", Slot::Selected) } else { (" ", Slot::Dim) };
            let mut line = Line::default();
            line.push_span(Span::styled(
                format!("   {marker} {}", text::clean(choice)),
                cluster.style(slot),
            ));
            line.extend(match_count(cluster, form.row, choice));
            line
        }
    };
    (first..total).take(height).map(line).collect()
}

fn row_line(
    form: &ServiceForm,
    cluster: &Cluster,
    row: FormRow,
    label_width: usize,
    width: usize,
) -> Line<'static> {
    let label = match row {
        FormRow::Value(setting) => format!("{:<label_width$}", setting.label),
        FormRow::Entry(..) => String::new(),
        FormRow::New(setting) => format!("+ {}: ", setting.label),
    };
    let max_width = width.saturating_sub(label.len() + 3);
    let is_focused = row == form.row;
    let mut line = Line::from(vec![
        Span::raw(" "),
        change_marker(cluster, form.draft.is_row_changed(row)),
        Span::styled(label, cluster.style(if is_focused { Slot::Key } else { Slot::Dim })),
    ]);
    let value = if is_focused { form.input.text().to_owned() } else { form.draft.text(row) };
    if is_focused {
        line.extend(input_spans(cluster, &form.input, max_width.try_into().unwrap_or(u16::MAX)));
    } else {
        let shown = text::truncate(&text::clean(&value), max_width).into_owned();
        line.push_span(Span::styled(shown, cluster.style(Slot::Text)));
    }
    line.extend(match_count(cluster, row, &value));
    line
}

/// Returns the number of nodes that `value` matches, if it is a constraint.
fn match_count(cluster: &Cluster, row: FormRow, value: &str) -> Option<Span<'static>> {
    let count = row.matching_nodes(value, cluster.model.live())?.len();
    let slot = if count == 0 { Slot::Warn } else { Slot::Dim };
    Some(Span::styled(format!("  {}", pluralize(count, "node", "nodes")), cluster.style(slot)))
}

/// Returns the error, or else the notation of the focused row and the effect of its text.
fn help_lines(form: &ServiceForm, cluster: &Cluster, width: usize) -> Vec<Line<'static>> {
    let (store, pending) = (cluster.model.live(), form.pending_text());
    let mut messages = Vec::new();
    messages.extend(form.error.as_ref().map(|error| (format!("✗ {error}"), Slot::Critical)));
    messages.extend(form.notice.clone().map(|notice| (notice, Slot::Info)));
    if let Some(eligible) = form.draft.eligible_nodes(form.row, pending, store) {
        let matching = form.row.matching_nodes(pending, store);
        let differing = matching.filter(|matching| matching.len() != eligible.len());
        messages.extend(differing.map(|nodes| describe_nodes("This constraint matches", &nodes)));
        messages.push(describe_nodes("The service can run on", &eligible));
    } else if let Some(replaced) = form.draft.replaced_entry(form.row, pending) {
        messages.push((format!("Replaces {}", form.draft.text(replaced)), Slot::Info));
    }
    messages.push((form.row.setting().hint.to_owned(), Slot::Dim));
    let mut lines = Vec::new();
    for (message, slot) in messages {
        let message = text::clean(&message);
        let wrapped = text::wrap_words(&message, width.max(1)).take(HELP_ROWS.into());
        lines.extend(wrapped.map(|line| Line::styled(format!(" {line}"), cluster.style(slot))));
    }
    // Keep the help next to the keys.
    let padding = usize::from(HELP_ROWS).saturating_sub(lines.len());
    std::iter::repeat_n(Line::default(), padding).chain(lines).collect()
}

/// Lists `nodes`, and marks those that accept no tasks at the moment.
fn describe_nodes(prefix: &str, nodes: &[&Node]) -> (String, Slot) {
    if nodes.is_empty() {
        return (format!("{prefix} no node."), Slot::Warn);
    }
    let label = |node: &&Node| match (&node.state, &node.availability) {
        (NodeState::Ready, Availability::Active) => node.hostname.to_string(),
        (NodeState::Ready, other) => format!("{} ({})", node.hostname, other.as_str()),
        (other, _) => format!("{} ({})", node.hostname, other.as_str()),
    };
    let labels: Vec<String> = nodes.iter().map(label).collect();
    (format!("{prefix} {}.", name_list(labels.iter().map(String::as_str))), Slot::Info)
}

fn key_line(form: &ServiceForm, cluster: &Cluster) -> Line<'static> {
    if form.confirming_discard {
        let question = " Discard changes? y to discard, any other key to keep editing";
        return Line::styled(question, cluster.style(Slot::Banner));
    }
    let plan_key = cluster.key_for(ActionKind::ShowPlan, KeyContext::Editor);
    let yaml_key = cluster.key_for(ActionKind::Edit, KeyContext::Prompt);
    let mut keys = Vec::new();
    if form.has_pending_input() {
        keys.push(("Enter", "set"));
        keys.extend(plan_key.as_deref().map(|key| (key, "show plan")));
        keys.extend([("Tab", "next section"), ("Esc", "revert")]);
    } else {
        keys.extend([("Enter", "show plan"), ("Tab", "next section")]);
        keys.push(match form.row {
            FormRow::Entry(..) => ("Ctrl-d", "remove"),
            _ => ("↑↓", "move"),
        });
        keys.extend(form.draft.existing().and(yaml_key.as_deref()).map(|key| (key, "YAML")));
        keys.push(("Esc", "close"));
    }
    key_hints(cluster, &keys)
}
