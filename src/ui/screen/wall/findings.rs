//! The wall's problems page, which uses large text where it fits.

use ratatui::{Frame, layout::Rect, text::Line};

use crate::{
    config::Slot,
    triage::{Onset, Problem},
    ui::{
        app::cluster::Cluster,
        screen::{problems::format, wall::draw::draw_all_clear},
        widget::{big_text, caption, text},
    },
};

/// A page taller than this also shows the cause of each problem.
const CAUSE_MIN_HEIGHT: u16 = 20;

/// The maximum number of lines of a reason in large letters.
const MAX_REASON_LINES: u16 = 2;
/// The number of problems that must stay on the page when others make way for large letters.
const MIN_SHOWN: usize = 2;

/// The rendered lines of one problem.
struct ProblemBlock {
    name: String,
    /// Whether the name is drawn in large letters.
    large: bool,
    /// The lines of the reason, which is drawn in large letters below the name.
    reason: Vec<String>,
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
        Self { name, large: false, reason: Vec::new(), lines }
    }

    /// Returns the block's height, including the blank row below it.
    fn height(&self) -> u16 {
        let name = if self.large { big_text::NAME_HEIGHT } else { 0 };
        name + self.reason.len() as u16 * caption::MIN_HEIGHT + self.lines.len() as u16 + 1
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
        let is_complete = store.is_loaded() && store.unavailable().essential_names().is_none();
        return draw_all_clear(
            cluster,
            frame,
            area,
            is_complete.then_some("no problems"),
            &content,
        );
    }
    let mut blocks: Vec<ProblemBlock> =
        problems.iter().map(|p| ProblemBlock::new(cluster, p, area)).collect();
    let total = cluster.active_problems().count();
    if !cluster.settings.appearance.ascii {
        enlarge(&mut blocks, &problems, total, area);
    }
    let mut shown = count_fitting(&blocks, area.height + 1);
    if shown < total {
        // Reserve the blank row after the last block for the number of omitted problems.
        shown = count_fitting(&blocks, area.height);
    }
    blocks.truncate(shown);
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
        for line in &block.reason {
            let rect = Rect { y, height: caption::MIN_HEIGHT, ..area }.intersection(area);
            caption::draw(
                line,
                caption::MIN_SCALE,
                rect,
                frame.buffer_mut(),
                cluster.style(Slot::Text),
            );
            y += caption::MIN_HEIGHT;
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

/// Gives problems a large name and reason, worst first. Only the worst problem may push others off
/// the page to do so.
fn enlarge(blocks: &mut [ProblemBlock], problems: &[&Problem], total: usize, area: Rect) {
    let free_rows = |blocks: &[ProblemBlock], count: usize| {
        let used: usize = blocks.iter().take(count).map(|block| usize::from(block.height())).sum();
        (usize::from(area.height) + usize::from(count >= total)).saturating_sub(used) as u16
    };
    for reason_lines in 1..=MAX_REASON_LINES {
        for (index, problem) in problems.iter().enumerate() {
            let is_first_step = index == 0 && reason_lines == 1;
            let free = free_rows(blocks, if is_first_step { MIN_SHOWN } else { total });
            let block = &mut blocks[index];
            let name_rows = if block.large { 0 } else { big_text::NAME_HEIGHT };
            if free < name_rows || !big_text::can_render_name(&block.name) {
                break;
            }
            block.large = true;
            let lines = block.reason.len() as u16 + (free - name_rows) / caption::MIN_HEIGHT;
            let lines = usize::from(lines.min(reason_lines));
            block.reason = caption::wrap_clauses(&reason(problem), area.width, lines);
        }
    }
}

/// Returns what a problem's summary says after the name of its object, such as `down`.
fn reason(problem: &Problem) -> String {
    let after_name = problem.message.split_once(&*problem.object).map(|(_, rest)| rest);
    let summary = match problem.brief.as_str() {
        "" => after_name.unwrap_or(&problem.message),
        brief => brief,
    };
    let summary =
        ["'s ", " is ", ": "].iter().find_map(|p| summary.strip_prefix(p)).unwrap_or(summary);
    text::clean(summary).into_owned()
}

/// Returns the number of blocks that fit in `free` rows.
fn count_fitting(blocks: &[ProblemBlock], mut free: u16) -> usize {
    let has_room = |block: &&ProblemBlock| {
        let remaining = free.checked_sub(block.height());
        free = remaining.unwrap_or(free);
        remaining.is_some()
    };
    blocks.iter().take_while(has_room).count()
}
