//! Draws the preview.

use ratatui::{
    Frame,
    layout::{Margin, Rect},
    text::{Line, Span},
};

use super::{Preview, Tab, charts, log::PreviewLog};
use crate::{
    cluster::Subject,
    config::Slot,
    text::pluralize,
    ui::{
        app::cluster::Cluster,
        chrome::{draw_border, paused_badge},
        input::actions::ActionKind,
        popup::{behavior::draw_lines, pages::describe::brief, scroll::draw_scrolled},
        screen::logs,
        widget::text,
    },
};

/// The width of the borders and of all tabs in the title.
const TABS_WIDTH: usize = 46;
/// How long the status mentions that lines were skipped.
const SKIP_NOTICE_TIME: std::time::Duration = std::time::Duration::from_secs(30);

impl Preview {
    pub(in crate::ui) fn draw(&self, cluster: &Cluster, frame: &mut Frame<'_>, area: Rect) {
        let Some(subject) = &self.subject else { return };
        let title = self.title(cluster, subject, area);
        let title_width = title.width() as u16;
        let mut inner = draw_border(cluster, frame, area, title, self.is_zoomed);
        let margin = Margin::new(1, 0);
        if let Some(rollout) = self
            .rollout
            .as_ref()
            .filter(|_| !self.is_paused && matches!(self.tab(), Tab::Logs | Tab::Errors))
        {
            let lines = rollout.lines(cluster, inner.inner(margin).width.into());
            let versions = Rect { height: inner.height.min(lines.len() as u16), ..inner };
            frame.buffer_mut().set_style(versions, cluster.style(Slot::Header));
            draw_lines(frame, versions.inner(margin), lines);
            inner = Rect { y: versions.bottom(), height: inner.height - versions.height, ..inner };
        }
        let body = inner.inner(margin);
        let width = body.width.into();
        let mut status = match (self.tab(), self.service(cluster)) {
            (Tab::Logs, _) | (_, None) => self.draw_log(cluster, frame, body),
            (Tab::Charts, Some(service)) => {
                charts::draw(cluster, service, self.traffic.as_ref(), frame, inner)
            }
            (Tab::Errors, _) => {
                self.draw_text(cluster, self.errors.brief_lines(cluster, width), frame, body)
            }
            (Tab::Settings, Some(service)) => {
                self.draw_text(cluster, brief::settings(cluster, service, width), frame, body)
            }
            (Tab::Changes, Some(service)) => self.draw_text(
                cluster,
                brief::changes(cluster, service, &self.specs, width),
                frame,
                body,
            ),
        };
        if self.is_paused {
            let label =
                if cluster.model.is_paused() { " PAUSED " } else { " PAUSED: press any key " };
            status = Line::styled(label, cluster.style(Slot::Banner));
        }
        // The status goes beside the title if it fits there, and on the bottom border otherwise.
        let width = (status.width() as u16).min(inner.width);
        let y = if title_width + width <= inner.width { area.y } else { area.bottom() - 1 };
        frame.render_widget(status, Rect::new(inner.right() - width, y, width, 1));
    }

    fn title(&self, cluster: &Cluster, subject: &Subject, area: Rect) -> Line<'static> {
        let name = cluster.model.name_of(subject);
        let name = text::clean(&name);
        if !self.has_tabs() {
            let name = cluster.model.names.title(&name, usize::from(area.width) * 2 / 3);
            return Line::styled(format!(" Log of {name} "), cluster.style(Slot::Title));
        }
        let name =
            cluster.model.names.title(&name, usize::from(area.width).saturating_sub(TABS_WIDTH));
        let mut title = Line::from(Span::styled(format!(" {name} "), cluster.style(Slot::Title)));
        self.tab_areas.set(Tab::ALL.map(|tab| {
            let label = match tab == self.tab() {
                true => Span::styled(format!("[{}]", tab.name()), cluster.style(Slot::Focus)),
                false => Span::styled(format!(" {} ", tab.name()), cluster.style(Slot::Dim)),
            };
            let tab_area =
                Rect::new(area.x + 1 + title.width() as u16, area.y, label.width() as u16, 1);
            title.push_span(label);
            tab_area
        }));
        title
    }

    /// Draws the log, and returns a status that says what it leaves out.
    fn draw_log(&self, cluster: &Cluster, frame: &mut Frame<'_>, area: Rect) -> Line<'static> {
        let Some(PreviewLog { pane: log, skipped_at, .. }) = &self.log else {
            return Line::default();
        };
        logs::draw::draw_body(cluster, log, self.is_zoomed, frame, area);
        let live = log.tasks.iter().filter(|task| task.alive).count();
        let has_skipped = skipped_at.is_some_and(|at| at.age(cluster.model.now) < SKIP_NOTICE_TIME);
        let coverage = match log.unfollowed.len() {
            0 if has_skipped => "lines skipped".to_owned(),
            others if has_skipped => format!("{live} of {} tasks, lines skipped", live + others),
            0 => "tail".to_owned(),
            others => format!("{live} of {} tasks", live + others),
        };
        let status = format!(" {coverage} · {} full log ", cluster.key_hint(ActionKind::OpenLogs));
        paused_badge(cluster, log.lines_since_pause())
            .unwrap_or(Span::styled(status, cluster.style(Slot::Dim)))
            .into()
    }

    /// Draws `lines`, and returns a status that counts those that don't fit.
    fn draw_text(
        &self,
        cluster: &Cluster,
        lines: Vec<Line<'_>>,
        frame: &mut Frame<'_>,
        area: Rect,
    ) -> Line<'static> {
        let height = area.height.into();
        let hidden = lines.len().saturating_sub(self.scroll.clamp(lines.len(), height) + height);
        draw_scrolled(frame, area, lines, &self.scroll);
        let (act, label) =
            if self.is_zoomed { (ActionKind::Down, "scroll") } else { (ActionKind::Zoom, "zoom") };
        let status = format!(
            " {} · {} {label} ",
            pluralize(hidden, "more line", "more lines"),
            cluster.key_hint(act)
        );
        if hidden == 0 { Line::default() } else { Line::styled(status, cluster.style(Slot::Dim)) }
    }
}
