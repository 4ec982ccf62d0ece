//! The confirmation dialog: scrolling content with key hints and a prompt below it.

use ratatui::{
    Frame,
    layout::Rect,
    text::{Line, Span},
};
use skep_config::Slot;

use crate::{
    actions::KeyContext,
    pane::{
        draw_lines, popup,
        scroll::{Scroll, draw_scrolled, scroll_keys},
    },
    popup::{behavior::title, plan::ConfirmPrompt},
    screen::screen_state::ScreenState,
    state::cluster::Cluster,
    widget::{text, wrap::wrap},
};

/// The rows taken by the border, and by the screen's first and last row, which stay visible.
const MARGIN_ROWS: u16 = 4;

/// A dialog that shows content and asks for confirmation.
pub(crate) struct ConfirmDialog<'a> {
    pub title: String,
    pub width: u16,
    /// The scrolling content.
    pub lines: Vec<Line<'static>>,
    pub scroll: &'a Scroll,
    /// The state of the prompt, or `None` if there is nothing to confirm.
    pub prompt: Option<&'a ConfirmPrompt>,
    /// Additional key hints, as pairs of key and label.
    pub keys: Vec<(String, String)>,
}

/// The lines of a dialog that stay in sight while its content scrolls.
#[derive(Default)]
pub(crate) struct Pinned {
    pub above: Vec<Line<'static>>,
    /// These lines follow a rule.
    pub below: Vec<Line<'static>>,
}

/// A key and its label.
type Hint = (String, String);

impl ConfirmDialog<'_> {
    /// Returns the number of rows for the content and the pinned lines, including their rule.
    pub fn content_rows(&self, below: ScreenState<'_>, area: Rect) -> usize {
        let title_rows = self.title_lines(below).len().saturating_sub(1);
        let foot_rows = self.hint_rows(below).len() + self.prompt_lines(below).len();
        max_inner_height(area).saturating_sub(title_rows + foot_rows)
    }

    pub fn draw(self, below: ScreenState<'_>, frame: &mut Frame<'_>, area: Rect) {
        self.draw_with(Pinned::default(), below, frame, area);
    }

    /// Draws the dialog with `pinned` lines around its content.
    pub fn draw_with(
        self,
        pinned: Pinned,
        below: ScreenState<'_>,
        frame: &mut Frame<'_>,
        area: Rect,
    ) {
        let cluster = below.cluster;
        let width = usize::from(self.width).saturating_sub(4);

        // The target must be named in full, so a title that is too long continues in the dialog.
        let mut title_lines = self.title_lines(below).into_iter();
        let name = title_lines.next().unwrap_or_default();
        let title_style = cluster.style(Slot::Title);
        let mut head = Vec::from_iter(
            title_lines.map(|line| Line::styled(line.trim_start().to_owned(), title_style)),
        );
        head.extend(pinned.above);

        let mut foot = pinned.below;
        let has_warnings = !foot.is_empty();
        foot.extend(self.hint_rows(below).into_iter().map(|hints| hint_line(cluster, hints)));
        foot.extend(self.prompt_lines(below));

        // The rule also has the scroll position.
        let total = self.lines.len();
        let room = max_inner_height(area).saturating_sub(head.len() + foot.len());
        let has_rule = has_warnings || total > room;
        let visible = total.min(room.saturating_sub(has_rule.into()).max(1));
        if has_rule {
            foot.insert(0, self.rule(cluster, visible, width));
        }

        let height = (head.len() + visible + foot.len()).min(max_inner_height(area)) as u16 + 2;
        let inner = popup(cluster, frame, self.width, height, title(cluster, &name));
        let inner = Rect { x: inner.x + 1, width: inner.width - 1, ..inner };
        // On a tiny screen, the prompt is the last thing to go.
        foot.drain(..foot.len().saturating_sub(inner.height.into()));
        let foot_height = foot.len() as u16;
        let head_height = (head.len() as u16).min(inner.height - foot_height);
        let body_height = inner.height - foot_height - head_height;
        let body = Rect { y: inner.y + head_height, height: body_height, ..inner };

        draw_lines(frame, Rect { height: head_height, ..inner }, head);
        draw_scrolled(frame, body, self.lines, self.scroll);
        draw_lines(frame, Rect { y: body.bottom(), height: foot_height, ..inner }, foot);
    }

    /// Wraps the title. With several clusters, it names the target, as in
    /// `Plan: scale web 3 → 5 on prod`.
    fn title_lines(&self, below: ScreenState<'_>) -> Vec<String> {
        let cluster = below.cluster;
        let mut name = self.title.clone();
        if cluster.settings.has_custom_name || cluster.others.names.len() > 1 {
            name += &format!(" on {}", cluster.settings.name);
        }
        wrap(&text::clean(&name), usize::from(self.width).saturating_sub(4))
    }

    fn prompt_lines(&self, below: ScreenState<'_>) -> Vec<Line<'static>> {
        match self.prompt {
            Some(prompt) => prompt.prompt_lines(below, usize::from(self.width).saturating_sub(3)),
            None => vec![hint_line(below.cluster, vec![("Esc".to_owned(), "back".to_owned())])],
        }
    }

    /// Distributes the key hints over rows. There is always one, which sets the prompt apart.
    /// Enter and Esc work in every dialog, so they give way before a second row is taken.
    fn hint_rows(&self, below: ScreenState<'_>) -> Vec<Vec<Hint>> {
        let hint_width = |(key, label): &Hint| text::width(key) + text::width(label) + 4;
        let used = |row: &[Hint]| row.iter().map(hint_width).sum::<usize>();
        let max_width = usize::from(self.width - 1);

        let mut hints = self.keys.clone();
        if let Some(prompt) = self.prompt.filter(|prompt| prompt.requires_typing()) {
            let leave = if below.parent_popup.is_some() { "back" } else { "cancel" };
            let common = [("Enter", prompt.verb), ("Esc", leave)]
                .map(|(key, label)| (key.to_owned(), label.to_owned()));
            if used(&common) + used(&hints) <= max_width {
                hints.splice(..0, common);
            }
        }

        let mut rows: Vec<Vec<Hint>> = vec![Vec::new()];
        for hint in hints {
            match rows.last_mut() {
                Some(row) if row.is_empty() || used(row) + hint_width(&hint) <= max_width => {
                    row.push(hint)
                }
                _ => rows.push(vec![hint]),
            }
        }
        rows
    }

    /// Returns the rule below the content, with the scroll position if only a part is `visible`.
    fn rule(&self, cluster: &Cluster, visible: usize, width: usize) -> Line<'static> {
        let total = self.lines.len();
        let mut line = Line::default();
        if visible < total {
            // Letter keys are text while a name is being typed.
            let keys = if self.prompt.is_some_and(ConfirmPrompt::requires_typing) {
                "↑ ↓".to_owned()
            } else {
                scroll_keys(cluster, KeyContext::Plan)
            };
            let first = self.scroll.clamp(total, visible);
            let position = format!("scroll ({}–{} of {total})", first + 1, first + visible);
            line = hint_line(cluster, vec![(keys, position)]);
        }

        let dashes = "─".repeat(width.saturating_sub(line.width()));
        line.spans.insert(0, Span::styled(dashes, cluster.style(Slot::Border)));
        line
    }
}

fn max_inner_height(area: Rect) -> usize {
    area.height.saturating_sub(MARGIN_ROWS).into()
}

fn hint_line(cluster: &Cluster, hints: Vec<Hint>) -> Line<'static> {
    let mut spans = Vec::new();
    for (key, label) in hints {
        let gap = if spans.is_empty() { " " } else { "   " };
        spans.push(Span::styled(format!("{gap}{key} "), cluster.style(Slot::Key)));
        spans.push(Span::styled(label, cluster.style(Slot::Dim)));
    }
    Line::from(spans)
}
