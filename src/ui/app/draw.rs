//! Draws a frame: the header, tabs, problem strip, active screen, popups and footer.

use std::borrow::Cow;

use ratatui::{Frame, buffer::Buffer, layout::Rect};

use crate::{
    app::App,
    chrome::{actions_panel, demo_hint, footer, header, tabs},
    pane::{clear, dim},
    popup::{Placement, Popup},
    screen::{Cx, screen_state::ScreenState, tiny::draw_tiny},
    state::cluster::Cluster,
    widget::{ascii, text},
    workspace::layers::Layers,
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
    } else if appearance.is_linux_console {
        ascii::convert_for_console(frame.buffer_mut());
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
pub(crate) fn is_tiny(area: Rect) -> bool {
    area.width < 60 || area.height < 9
}

/// The rows of the header and the tabs.
const TOP_ROWS: u16 = 2;

/// Returns the area that remains after the header, tabs, problem strip and footer.
pub(crate) fn body_area(cluster: &Cluster, area: Rect) -> Rect {
    let top = (TOP_ROWS + strip_height(cluster, area)).min(area.height);
    Rect { y: area.y + top, height: area.height.saturating_sub(top + 1), ..area }
}

/// Returns the row of tabs.
pub(crate) fn tabs_area(area: Rect) -> Rect {
    Rect { y: area.y + 1, height: 1, ..area }
}

/// Returns the height of the problem strip, or 0 if there is nothing to report.
fn strip_height(cluster: &Cluster, area: Rect) -> u16 {
    let has_strip = cluster.active_problems().next().is_some()
        || !cluster.connection().is_connected()
        || cluster.model.store().unavailable().has_read_errors();
    if has_strip { header::strip_rows(cluster, area) } else { 0 }
}

fn screen(app: &App, frame: &mut Frame<'_>, area: Rect) {
    let view_state = app.view_state();
    let cx = Cx::new(&app.clusters, app.current);
    let Layers { screens, popups, .. } = &app.layers[app.current];
    let cluster = view_state.cluster;
    let overlay = app.multi_cluster.screen();

    if let Some(fullscreen) = overlay.filter(|screen| screen.is_fullscreen()) {
        fullscreen.draw(cx, frame, area);
    } else if is_tiny(area) {
        screens.preview.lacks_room.set(true);
        let popup_hint = "Dialog open. Enlarge the terminal or press Esc.";
        return draw_tiny(cluster, (!popups.is_empty()).then_some(popup_hint), frame, area);
    } else {
        header::draw(cluster, frame, Rect { height: 1, ..area });
        tabs::draw(view_state, frame, tabs_area(area));
        let strip = Rect { y: area.y + TOP_ROWS, height: strip_height(cluster, area), ..area };
        if !strip.is_empty() {
            header::draw_strip(cluster, frame, strip);
        }

        let body = body_area(cluster, area);
        match overlay {
            Some(screen) => screen.draw(cx, frame, body),
            None => {
                // Reserve space so that the progress card does not hide the bottom of the screen.
                let card_height = actions_panel::height(view_state, body);
                screens.draw(cx, frame, body, card_height);
                actions_panel::draw(view_state, frame, body);
                let view_area = Rect { height: body.height.saturating_sub(card_height), ..body };
                if popups.is_empty() {
                    demo_hint::draw(view_state, frame, last_row(view_area));
                }
            }
        }

        // The keys of the view don't work while a popup is open.
        if popups.is_empty() {
            footer::draw(view_state, frame, last_row(area));
            footer::draw_toast(cluster, frame, last_row(body));
        }
    }

    if !is_tiny(area) {
        draw_popups(view_state, popups, frame, area);
    }
}

fn last_row(area: Rect) -> Rect {
    Rect { y: area.bottom() - 1, height: 1, ..area }
}

/// Returns what remains of `area` below its first `rows` rows.
fn below(area: Rect, rows: u16) -> Rect {
    Rect { y: area.y + rows, height: area.height - rows, ..area }
}

/// Draws the header and `strip_rows` rows of the problem strip, for a popup that covers the rest of
/// the screen. Returns their height.
fn draw_popup_header(cluster: &Cluster, strip_rows: u16, frame: &mut Frame<'_>, area: Rect) -> u16 {
    clear(cluster, frame, Rect { height: 1 + strip_rows, ..area });
    header::draw(cluster, frame, Rect { height: 1, ..area });
    if strip_rows > 0 {
        header::draw_strip(cluster, frame, Rect { y: area.y + 1, height: strip_rows, ..area });
    }
    1 + strip_rows
}

fn draw_popups(mut state: ScreenState<'_>, popups: &[Popup], frame: &mut Frame<'_>, area: Rect) {
    let cluster = state.cluster;
    for (index, popup) in popups.iter().enumerate() {
        let is_top = index + 1 == popups.len();
        // A plan takes the place of these, because it would look like a part of them.
        if !is_top && matches!(popup, Popup::NetworkCheck(_) | Popup::Swarm(_)) {
            state.parent_popup = popup.back_label();
            continue;
        }

        let placement = popup.behavior().placement();
        let popup_area = match placement {
            Placement::Dialog | Placement::Preview => {
                if placement == Placement::Dialog {
                    // The header stays bright, because it shows which cluster a change applies to.
                    dim(cluster, frame, below(area, 1));
                }
                if is_top {
                    footer::draw_toast(cluster, frame, last_row(area));
                }
                area
            }
            Placement::Footer => {
                footer::draw_toast(cluster, frame, last_row(body_area(cluster, area)));
                last_row(area)
            }
            Placement::BelowHeader => below(area, draw_popup_header(cluster, 0, frame, area)),
            Placement::BelowStrip => {
                let strip_rows = strip_height(cluster, area);
                below(area, draw_popup_header(cluster, strip_rows, frame, area))
            }
        };

        popup.draw(state, frame, popup_area);
        if is_top && matches!(placement, Placement::BelowHeader | Placement::BelowStrip) {
            // These have their key hints inside the border, so the toast covers the border.
            footer::draw_toast(cluster, frame, last_row(area));
        }
        state.parent_popup = popup.back_label();
    }
}
