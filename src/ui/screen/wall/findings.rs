//! The wall's problems page, which uses large text where it fits.

use ratatui::{Frame, layout::Rect, text::Line};

use crate::{
    config::Slot,
    triage::{Onset, Problem},
    ui::{
        app::cluster::Cluster,
        screen::{problems::format, wall::draw::draw_all_clear},
        widget::{big_text, text},
    },
};

/// A page taller than this also shows the cause of each problem.
const CAUSE_MIN_HEIGHT: u16 = 20;

/// The rendered lines of one problem.
struct ProblemBlock {
    name: String,
    /// Whether the name is drawn in large letters.
    large: bool,
    lines: Vec<Line<'static>>,
}

impl ProblemBlock {
    fn new(cluster: &Cluster, problem: &Problem, area: Rect) -> Self {
        let width = area.width as usize;
        let style = cluster.style(format::slot(problem.severity));
        let since = if problem.since != Onset::Unknown {
            format!("{:>4}", problem.since.format_age(cluster.model.now))
        } else {
            "    ".into()
        };
        let prefix = format::new_prefix(problem, cluster.model.now);
        // Limit the name to one line and the message to half the page, to leave room for others.
        let available = width.saturating_sub(9);
        let name = text::clean(&problem.object).into_owned();
        let message = if text::width(&name) > available {
            problem.message.replace(&*problem.object, &text::name(&name, available))
        } else {
            problem.message.to_string()
        };
        let message = format!("{prefix}{}", text::clean(&message));
        let max_lines = usize::from(area.height / 2).max(1);
        let parts: Vec<&str> = text::wrap_words(&message, available).take(max_lines + 1).collect();
        let mut lines: Vec<Line<'static>> = parts
            .iter()
            .take(max_lines)
            .enumerate()
            .map(|(index, part)| match index {
                0 => format!("{} {since}  {part}", format::glyph(problem.severity)),
                _ if index + 1 == max_lines && parts.len() > max_lines => {
                    format!("        {part}…")
                }
                _ => format!("        {part}"),
            })
            .map(|content| Line::styled(content, style))
            .collect();
        let cause = text::clean(&problem.explanation).into_owned();
        if !cause.is_empty() && area.height > CAUSE_MIN_HEIGHT {
            let content = format!("        {}", text::truncate(&cause, width.saturating_sub(8)));
            lines.push(Line::styled(content, cluster.style(Slot::Dim)));
        }
        Self { name, large: false, lines }
    }

    /// Returns the block's height, including the blank row below it.
    fn height(&self) -> u16 {
        self.lines.len() as u16 + 1 + if self.large { big_text::NAME_HEIGHT } else { 0 }
    }
}

/// Draws the problems with their age and cause. The worst come first and get large names.
pub(in crate::ui) fn draw(cluster: &Cluster, frame: &mut Frame<'_>, area: Rect) {
    let problems: Vec<_> = cluster.active_problems().take(area.height as usize).collect();
    if problems.is_empty() {
        let store = cluster.model.live();
        let content = match (store.is_loaded(), store.unavailable().essential_names()) {
            (false, _) => "loading tasks…".to_owned(),
            (true, None) => "✓ no problems".to_owned(),
            (true, Some(parts)) => format!("✓ no problems in the available data; {parts} unknown"),
        };
        return draw_all_clear(cluster, frame, area, &content);
    }
    let mut blocks: Vec<ProblemBlock> =
        problems.iter().map(|p| ProblemBlock::new(cluster, p, area)).collect();
    let total = cluster.active_problems().count();
    let (mut shown, mut free) = count_fitting(&blocks, area.height + 1);
    if shown < total {
        // Reserve the blank row after the last block for the number of omitted problems.
        (shown, free) = count_fitting(&blocks, area.height);
    }
    blocks.truncate(shown);
    // Enlarge the first names only if that doesn't push another problem off the page.
    for block in blocks.iter_mut().take_while(|_| shown == total) {
        block.large = !cluster.settings.appearance.ascii && big_text::can_render_name(&block.name);
        let Some(remaining) = free.checked_sub(if block.large { big_text::NAME_HEIGHT } else { 0 })
        else {
            block.large = false;
            break;
        };
        free = remaining;
    }
    let mut large = blocks.iter().filter(|block| block.large);
    let wide = large.all(|block| big_text::fits_at_full_width(&block.name, area.width));
    let mut y = area.y;
    for (block, problem) in blocks.iter().zip(&problems) {
        let style = cluster.style(format::slot(problem.severity));
        if block.large {
            let rect = Rect { y, height: big_text::NAME_HEIGHT, ..area }.intersection(area);
            big_text::name(&block.name, wide, rect, frame.buffer_mut(), style);
            y += big_text::NAME_HEIGHT;
        }
        for line in &block.lines {
            frame.render_widget(line, Rect { y, height: 1, ..area }.intersection(area));
            y += 1;
        }
        y += 1;
    }
    if shown < total {
        let more = format!("        and {} more", total - shown);
        let rect = Rect { y: y.saturating_sub(1).max(area.y), height: 1, ..area };
        frame.render_widget(Line::styled(more, cluster.style(Slot::Dim)), rect);
    }
}

/// Returns the number of blocks that fit in `free` rows, and the number of rows left over.
fn count_fitting(blocks: &[ProblemBlock], mut free: u16) -> (usize, u16) {
    let has_room = |block: &&ProblemBlock| {
        let remaining = free.checked_sub(block.height());
        free = remaining.unwrap_or(free);
        remaining.is_some()
    };
    let shown = blocks.iter().take_while(has_room).count();
    (shown, free)
}
