//! The wall's problems page, which uses large text where it fits.

use ratatui::{Frame, layout::Rect, text::Line};

use crate::{
    config::Slot,
    triage::{Began, Problem},
    ui::{
        app::cluster::Cluster,
        screen::{problems::words, wall::draw::all_well},
        widget::{big, text},
    },
};

/// A page taller than this also shows the cause of each problem.
const TALL: u16 = 20;

/// The rendered lines of one problem.
struct ProblemBlock {
    name: String,
    /// Whether the name is drawn in large letters.
    large: bool,
    lines: Vec<Line<'static>>,
}

impl ProblemBlock {
    fn of(cluster: &Cluster, problem: &Problem, area: Rect) -> Self {
        let width = area.width as usize;
        let style = cluster.style(words::slot(problem.severity));
        let since = if problem.since != Began::Unknown {
            format!("{:>4}", problem.since.short(cluster.model.now))
        } else {
            "    ".into()
        };
        let news = words::news(problem, cluster.model.now);
        // Limit the name to one line and the message to half the page, to leave room for others.
        let room = width.saturating_sub(9);
        let name = text::clean(&problem.object).into_owned();
        let message = if text::width(&name) > room {
            problem.message.replace(&*problem.object, &text::name(&name, room))
        } else {
            problem.message.to_string()
        };
        let message = format!("{news}{}", text::clean(&message));
        let most = usize::from(area.height / 2).max(1);
        let parts: Vec<&str> = text::wrapped(&message, room).take(most + 1).collect();
        let mut lines: Vec<Line<'static>> = parts
            .iter()
            .take(most)
            .enumerate()
            .map(|(at, part)| match at {
                0 => format!("{} {since}  {part}", words::glyph(problem.severity)),
                _ if at + 1 == most && parts.len() > most => format!("        {part}…"),
                _ => format!("        {part}"),
            })
            .map(|said| Line::styled(said, style))
            .collect();
        let why = text::clean(&problem.why).into_owned();
        if !why.is_empty() && area.height > TALL {
            let said = format!("        {}", text::cut(&why, width.saturating_sub(8)));
            lines.push(Line::styled(said, cluster.style(Slot::Dim)));
        }
        Self { name, large: false, lines }
    }

    /// Returns the block's height, including the blank row below it.
    fn height(&self) -> u16 {
        self.lines.len() as u16 + 1 + if self.large { big::NAME } else { 0 }
    }
}

/// Draws the problems with their age and cause. The worst come first and get large names.
pub(in crate::ui) fn draw(cluster: &Cluster, frame: &mut Frame<'_>, area: Rect) {
    let loud: Vec<_> = cluster.loud().take(area.height as usize).collect();
    if loud.is_empty() {
        let store = cluster.model.live();
        let said = match (store.is_loaded(), store.unread().unjudged()) {
            (false, _) => "loading tasks…".to_owned(),
            (true, None) => "✓ no problems".to_owned(),
            (true, Some(parts)) => format!("✓ no problems in the available data; {parts} unknown"),
        };
        return all_well(cluster, frame, area, &said);
    }
    let mut blocks: Vec<ProblemBlock> =
        loud.iter().map(|p| ProblemBlock::of(cluster, p, area)).collect();
    let all = cluster.loud().count();
    let (mut shown, mut free) = fitting(&blocks, area.height + 1);
    if shown < all {
        // Reserve the blank row after the last block for the number of omitted problems.
        (shown, free) = fitting(&blocks, area.height);
    }
    blocks.truncate(shown);
    // Enlarge the first names only if that doesn't push another problem off the page.
    for block in blocks.iter_mut().take_while(|_| shown == all) {
        block.large = !cluster.settings.appearance.ascii && big::is_name(&block.name);
        let Some(left) = free.checked_sub(if block.large { big::NAME } else { 0 }) else {
            block.large = false;
            break;
        };
        free = left;
    }
    let mut large = blocks.iter().filter(|block| block.large);
    let wide = large.all(|block| big::is_wide(&block.name, area.width));
    let mut y = area.y;
    for (block, problem) in blocks.iter().zip(&loud) {
        let style = cluster.style(words::slot(problem.severity));
        if block.large {
            let place = Rect { y, height: big::NAME, ..area }.intersection(area);
            big::name(&block.name, wide, place, frame.buffer_mut(), style);
            y += big::NAME;
        }
        for line in &block.lines {
            frame.render_widget(line, Rect { y, height: 1, ..area }.intersection(area));
            y += 1;
        }
        y += 1;
    }
    if shown < all {
        let more = format!("        and {} more", all - shown);
        let place = Rect { y: y.saturating_sub(1).max(area.y), height: 1, ..area };
        frame.render_widget(Line::styled(more, cluster.style(Slot::Dim)), place);
    }
}

/// Returns the number of blocks that fit in `free` rows, and the number of rows left over.
fn fitting(blocks: &[ProblemBlock], mut free: u16) -> (usize, u16) {
    let has_room = |block: &&ProblemBlock| {
        let left = free.checked_sub(block.height());
        free = left.unwrap_or(free);
        left.is_some()
    };
    let shown = blocks.iter().take_while(has_room).count();
    (shown, free)
}
