//! Draws a frame: the header, problem strip, active screen, popups and footer.

use std::borrow::Cow;

use ratatui::{Frame, buffer::Buffer, layout::Rect};

use crate::ui::{
    app::{App, cluster::Cluster, link::LinkState, workspace::Layers},
    chrome::{clear, footer, header, tiny},
    operate::progress,
    popup::Popup,
    screen::Cx,
    terminal::ascii,
    widget::text,
};

/// Draws one frame without reading the clock or performing I/O.
pub fn draw(app: &App, frame: &mut Frame<'_>) {
    let appearance = &app.cluster().settings.appearance;
    let area = frame.area();
    frame.buffer_mut().set_style(area, appearance.theme.screen());
    screen(app, frame, area);
    disarm(frame.buffer_mut());
    if appearance.ascii {
        ascii::flatten(frame.buffer_mut());
    }
}

/// Sanitizes every cell, as a last defense against untrusted text drawn by third-party widgets.
fn disarm(buffer: &mut Buffer) {
    for cell in &mut buffer.content {
        if let [b' '..=b'~'] = cell.symbol().as_bytes() {
            continue;
        }
        if let Cow::Owned(harmless) = text::clean(cell.symbol()) {
            cell.set_symbol(if harmless.is_empty() { " " } else { &harmless });
        }
    }
}

/// Returns true if the terminal is too small for the normal layout.
pub(in crate::ui) fn is_tiny(area: Rect) -> bool {
    area.width < 60 || area.height < 9
}

/// Returns the area that remains after the header, problem strip and footer.
pub(in crate::ui) fn body(cluster: &Cluster, area: Rect) -> Rect {
    let top = (1 + strip_rows(cluster, area)).min(area.height);
    Rect { y: area.y + top, height: area.height.saturating_sub(top + 1), ..area }
}

/// Returns the height of the problem strip, or 0 if there is nothing to report.
fn strip_rows(cluster: &Cluster, area: Rect) -> u16 {
    let has_strip = cluster.loud().next().is_some()
        || !matches!(cluster.link.state, LinkState::Live { .. })
        || cluster.model.store.unread().has_gaps();
    if has_strip { header::strip_rows(cluster, area) } else { 0 }
}

fn screen(app: &App, frame: &mut Frame<'_>, area: Rect) {
    let (below, cx) = (app.below(), Cx::new(&app.clusters, app.current));
    let Layers { screens, popups } = &app.layers[app.current];
    let cluster = below.cluster;
    let over = app.together.screen();
    if let Some(whole) = over.filter(|screen| screen.is_whole()) {
        whole.draw(cx, frame, area);
    } else if is_tiny(area) {
        let question = "Dialog open. Enlarge the terminal or press Esc.";
        return tiny(cluster, (!popups.is_empty()).then_some(question), frame, area);
    } else {
        header::draw(cluster, frame, Rect { height: 1, ..area });
        let body = body(cluster, area);
        if body.y > area.y + 1 {
            let height = body.y - area.y - 1;
            header::strip(cluster, frame, Rect { y: area.y + 1, height, ..area });
        }
        match over {
            Some(screen) => screen.draw(cx, frame, body),
            None => {
                // Reserve space so that the progress card does not hide the bottom of the screen.
                let card = progress::height(cluster, body);
                screens.draw(cx, frame, body, card);
                progress::draw(below, frame, body);
            }
        }
        footer::draw(below, frame, Rect { y: area.bottom() - 1, height: 1, ..area });
    }
    let mut below = below;
    for popup in popups {
        // Pages can stay open for minutes, so keep the problem strip visible above them.
        let is_page = matches!(popup, Popup::Page(_));
        let strip = if is_page { strip_rows(cluster, area) } else { 0 };
        if strip > 0 {
            let lines = Rect { height: strip, ..area };
            clear(cluster, frame, lines);
            header::strip(cluster, frame, lines);
        }
        let area = Rect { y: area.y + strip, height: area.height - strip, ..area };
        popup.draw(below, frame, area);
        below.beneath = popup.input();
    }
}
