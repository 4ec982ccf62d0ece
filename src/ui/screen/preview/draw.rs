//! Draws the preview.

use ratatui::{
    Frame,
    layout::{Margin, Rect},
    text::{Line, Span},
};
use skep_base::text::{format_age, pluralize};
use skep_cluster::Subject;
use skep_config::Slot;

use crate::{
    actions::ActionKind,
    pane::{dim, draw_border, draw_lines, paused_badge},
    screen::{
        describe::{brief, summary},
        logs,
        preview::{Preview, Tab, layout::Role, log::PreviewLog},
        sibling_tabs::TabTarget,
        usage::charts,
    },
    state::cluster::Cluster,
    widget::text,
};

/// The width of the borders and the gaps in a title with tabs.
const TITLE_CHROME_WIDTH: usize = 4;
/// The width that a name keeps in the title, even if a tab is cut off for it.
const MIN_NAME_WIDTH: usize = 16;
/// How long the status mentions that lines were skipped.
const SKIP_NOTICE_TIME: std::time::Duration = std::time::Duration::from_secs(30);

impl Preview {
    /// Draws the preview, and returns the area of each tab's label.
    pub(crate) fn draw(
        &self,
        cluster: &Cluster,
        role: Role,
        frame: &mut Frame<'_>,
        area: Rect,
    ) -> Vec<(Rect, TabTarget)> {
        let area = self.draw_neighbors(cluster, frame, area);
        self.area.set(area);
        let (title, tab_areas) = self.title(cluster, role, area);
        let title_width = title.width() as u16;
        let mut inner = draw_border(cluster, frame, area, title, self.has_focus());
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
            (Tab::Summary | Tab::Tasks, _) => {
                let content = self.config.as_ref().map(|config| &config.content);
                let lines = summary::lines(cluster, &self.subjects, content, width);
                self.draw_text(cluster, lines, frame, body)
            }
            (Tab::Disk, _) => self.draw_disk(cluster, frame, body),
            (Tab::Charts, _) => {
                let mut charted = self.charted(cluster);
                charted.notice.take_if(|_| role.is_below_usage);
                charts::draw(cluster, charted, frame, inner)
            }
            (Tab::Logs, _) | (_, None) => self.draw_log(cluster, frame, body),
            (Tab::Errors, _) => {
                self.draw_text(cluster, self.errors.brief_lines(cluster, width), frame, body)
            }
            (Tab::Settings, Some(service)) => {
                let lines = brief::settings(cluster, service, width);
                let mut status = self.draw_text(cluster, lines, frame, body);
                status.extend(form_hint(cluster));
                status
            }
            (Tab::Changes, Some(service)) => self.draw_text(
                cluster,
                brief::changes(cluster, service, &self.specs, width),
                frame,
                body,
            ),
        };
        // A summary stays current without reading anything.
        if self.is_paused && !matches!(self.tab(), Tab::Summary | Tab::Tasks | Tab::Disk) {
            let label =
                if cluster.model.is_paused() { " PAUSED " } else { " PAUSED: press any key " };
            status = Line::styled(label, cluster.style(Slot::Banner));
        }
        if let Some(pane) = role.other_focus {
            dim(cluster, frame, area);
            let label = format!(" keys act on {} ", pane.name().to_lowercase());
            status = Line::styled(label, cluster.style(Slot::Info));
        }
        // The status goes beside the title if it fits there, and on the bottom border otherwise.
        let width = (status.width() as u16).min(inner.width);
        let y = if title_width + width <= inner.width { area.y } else { area.bottom() - 1 };
        frame.render_widget(status, Rect::new(inner.right() - width, y, width, 1));
        tab_areas
    }

    pub(super) fn charted<'a>(&'a self, cluster: &'a Cluster) -> charts::Charted<'a> {
        charts::Charted::new(&self.subjects[0], self.traffic.as_ref(), cluster)
            .with_listed_figures(cluster)
    }

    fn title(
        &self,
        cluster: &Cluster,
        role: Role,
        area: Rect,
    ) -> (Line<'static>, Vec<(Rect, TabTarget)>) {
        let name_within = |width: usize| match &self.subjects[..] {
            [subject] => {
                cluster.model.names.title(&text::clean(&cluster.model.name_of(subject)), width)
            }
            several => format!("{}s", several.first().map_or("", Subject::kind)),
        };
        let [count, hidden] =
            describe_marks(role).map(|text| Span::styled(text, cluster.style(Slot::Marked)));
        let marks_width = count.width() + hidden.width();
        let (start, name_width) = if self.has_tabs() {
            (
                " ",
                usize::from(area.width)
                    .saturating_sub(self.tabs_width() + marks_width)
                    .max(MIN_NAME_WIDTH),
            )
        } else {
            (self.title_start(), usize::from(area.width) * 2 / 3)
        };
        let style = cluster.style(Slot::Title);
        let name = Span::styled(format!("{} ", name_within(name_width)), style);
        let mut title = Line::from(vec![Span::styled(start, style), count, name, hidden]);
        let mut tab_areas = Vec::new();
        for &tab in self.tabs() {
            let label = tab.label(TabTarget::Preview(self.tab()), cluster);
            let x = area.x + 1 + title.width() as u16;
            tab_areas.push((Rect::new(x, area.y, label.width() as u16, 1), tab));
            title.push_span(label);
        }
        (title, tab_areas)
    }

    /// Returns the width of all of the title except the name.
    fn tabs_width(&self) -> usize {
        TITLE_CHROME_WIDTH + self.tabs().iter().map(|tab| tab.name().len() + 2).sum::<usize>()
    }

    fn draw_disk(&self, cluster: &Cluster, frame: &mut Frame<'_>, area: Rect) -> Line<'static> {
        let Some(disk) = &self.disk else { return Line::default() };
        let hidden = self.draw_text(cluster, disk.lines(cluster, area.width.into()), frame, area);
        if hidden.width() > 0 { hidden } else { disk.status(cluster) }
    }

    /// Returns the words before the name in the title of a preview without tabs.
    fn title_start(&self) -> &'static str {
        match self.subjects.first() {
            Some(Subject::Node(_)) => " Tasks on ",
            Some(Subject::Container(..) | Subject::Config(_)) => " ",
            _ if self.tab() == Tab::Summary => " Services that use ",
            _ => " Log of ",
        }
    }

    /// Draws the log, and returns a status that says what it leaves out.
    fn draw_log(&self, cluster: &Cluster, frame: &mut Frame<'_>, area: Rect) -> Line<'static> {
        let Some(PreviewLog { pane: log, skipped_at, paused_until, .. }) = &self.log else {
            return Line::default();
        };
        logs::draw::draw_body(cluster, log, self.has_focus(), frame, area);
        let live = log.tasks.iter().filter(|task| task.alive).count();
        let has_skipped = skipped_at.is_some_and(|at| at.age(cluster.model.now) < SKIP_NOTICE_TIME);
        let pause = paused_until.map(|end| cluster.model.now.age(end)).unwrap_or_default();
        let coverage = match log.unfollowed.len() {
            _ if !pause.is_zero() => format!("high volume, paused for {}", format_age(pause)),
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
        if let Some(matches) = self.search.draw(frame, area, lines, &self.scroll) {
            let status = format!(" /{}: {matches} ", text::clean(&self.search.filter.text));
            return Line::styled(status, cluster.style(Slot::Info));
        }
        let (act, label) = if self.has_focus() {
            (ActionKind::Down, "scroll")
        } else {
            (ActionKind::Zoom, "zoom")
        };
        let status = format!(
            " {} · {} {label} ",
            pluralize(hidden, "more line", "more lines"),
            cluster.key_hint(act)
        );
        if hidden == 0 { Line::default() } else { Line::styled(status, cluster.style(Slot::Dim)) }
    }
}

/// Returns the key that opens the form, unless changes are disabled.
fn form_hint(cluster: &Cluster) -> Vec<Span<'static>> {
    if cluster.is_read_only() {
        return Vec::new();
    }
    let key = format!(" {} ", cluster.key_hint(ActionKind::Form));
    vec![
        Span::styled(key, cluster.style(Slot::Key)),
        Span::styled("change ", cluster.style(Slot::Dim)),
    ]
}

/// Returns the texts before and after the name in a title such as `3 marked services (1 hidden)`.
fn describe_marks(Role { marked, hidden_marks, .. }: Role) -> [String; 2] {
    let count = format!("{} marked ", marked + hidden_marks);
    match (marked, hidden_marks) {
        (0, 0) => [String::new(), String::new()],
        (_, 0) => [count, String::new()],
        (0, _) => [String::new(), format!("({hidden_marks} marked, hidden) ")],
        (1, _) => ["1 marked ".to_owned(), format!("(+{hidden_marks} hidden) ")],
        _ => [count, format!("({hidden_marks} hidden, ignored) ")],
    }
}
