//! Draws a frame: the header, problem strip, active screen, popups and footer.

use std::borrow::Cow;

use ratatui::{Frame, buffer::Buffer, layout::Rect};

use crate::ui::{
    app::{App, cluster::Cluster, workspace::Layers},
    chrome::{clear, draw_tiny, footer, header},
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
    sanitize_buffer(frame.buffer_mut());
    if appearance.ascii {
        ascii::convert_to_ascii(frame.buffer_mut());
    }
}

/// Sanitizes every cell, as a last defense against untrusted text drawn by third-party widgets.
fn sanitize_buffer(buffer: &mut Buffer) {
    for cell in &mut buffer.content {
        if let [b' '..=b'~'] = cell.symbol().as_bytes() {
            continue;
        }
        if let Cow::Owned(sanitized) = text::clean(cell.symbol()) {
            cell.set_symbol(if sanitized.is_empty() { " " } else { &sanitized });
        }
    }
}

/// Returns true if the terminal is too small for the normal layout.
pub(in crate::ui) fn is_tiny(area: Rect) -> bool {
    area.width < 60 || area.height < 9
}

/// Returns the area that remains after the header, problem strip and footer.
pub(in crate::ui) fn body_area(cluster: &Cluster, area: Rect) -> Rect {
    let top = (1 + strip_height(cluster, area)).min(area.height);
    Rect { y: area.y + top, height: area.height.saturating_sub(top + 1), ..area }
}

/// Returns the height of the problem strip, or 0 if there is nothing to report.
fn strip_height(cluster: &Cluster, area: Rect) -> u16 {
    let has_strip = cluster.active_problems().next().is_some()
        || !cluster.connection().is_connected()
        || cluster.model.store().unavailable().has_read_errors();
    if has_strip { header::strip_rows(cluster, area) } else { 0 }
}

fn screen(app: &App, frame: &mut Frame<'_>, area: Rect) {
    let (view_state, cx) = (app.view_state(), Cx::new(&app.clusters, app.current));
    let Layers { screens, popups } = &app.layers[app.current];
    let cluster = view_state.cluster;
    let overlay = app.multi_cluster.screen();
    if let Some(fullscreen) = overlay.filter(|screen| screen.is_fullscreen()) {
        fullscreen.draw(cx, frame, area);
    } else if is_tiny(area) {
        let popup_hint = "Dialog open. Enlarge the terminal or press Esc.";
        return draw_tiny(cluster, (!popups.is_empty()).then_some(popup_hint), frame, area);
    } else {
        header::draw(cluster, frame, Rect { height: 1, ..area });
        let body = body_area(cluster, area);
        if body.y > area.y + 1 {
            let height = body.y - area.y - 1;
            header::draw_strip(cluster, frame, Rect { y: area.y + 1, height, ..area });
        }
        match overlay {
            Some(screen) => screen.draw(cx, frame, body),
            None => {
                // Reserve space so that the progress card does not hide the bottom of the screen.
                let card_height = progress::height(cluster, body);
                screens.draw(cx, frame, body, card_height);
                progress::draw(view_state, frame, body);
            }
        }
        // The keys of the view don't work while a popup is open.
        if popups.is_empty() || cluster.toast().is_some() {
            footer::draw(view_state, frame, Rect { y: area.bottom() - 1, height: 1, ..area });
        }
    }
    let mut view_state = view_state;
    for (index, popup) in popups.iter().enumerate() {
        // A plan takes the place of these, because it would look like a part of them.
        if index + 1 < popups.len() && matches!(popup, Popup::NetworkCheck(_) | Popup::Swarm(_)) {
            view_state.parent_popup = popup.back_label();
            continue;
        }
        // Pages can stay open for minutes, so keep the problem strip visible above them.
        let is_page = matches!(popup, Popup::Page(_));
        let strip = if is_page { strip_height(cluster, area) } else { 0 };
        if strip > 0 {
            let strip_area = Rect { height: strip, ..area };
            clear(cluster, frame, strip_area);
            header::draw_strip(cluster, frame, strip_area);
        }
        let area = Rect { y: area.y + strip, height: area.height - strip, ..area };
        popup.draw(view_state, frame, area);
        view_state.parent_popup = popup.back_label();
    }
}
