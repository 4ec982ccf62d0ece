//! Lists how each service's image compares with its tag and with newer versions, and offers
//! the updates.

use crossterm::event::{KeyCode, KeyEvent};
use ratatui::{
    Frame,
    layout::Rect,
    text::{Line, Span},
};
use skep_action::plan::{ImageStatus, TagCheck, TagSurvey, VersionCheck, summarize_tag_checks};
use skep_cluster::{TagError, TagList, image_parts};
use skep_config::Slot;
use skep_session::{Reply, Session};

use crate::{
    names::{NameKind, Names},
    pane::{draw_lines, popup},
    popup::{
        behavior::{PopupBehavior, Reaction, move_cursor, title},
        request::{OperatorRequest, PopupRequest},
    },
    screen::screen_state::ScreenState,
    state::cluster::Cluster,
    widget::{cursor, text},
};

const MAX_WIDTH: u16 = 130;
/// The rows that explain the status of the selected service.
const DETAIL_ROWS: usize = 3;
/// The rows for the border, the column headings, a separator, the detail and the keys.
const CHROME_ROWS: usize = 5 + DETAIL_ROWS;
const GAP: usize = 2;
/// The width down to which a tag is cut before a service's name is.
const MIN_TAG_WIDTH: usize = 12;

/// The results of an image check.
#[derive(Debug)]
pub struct ImageUpdates {
    checks: Vec<TagCheck>,
    selected: usize,
    /// The search for newer versions, unless skep may not list tags.
    survey: Option<TagSurvey>,
    /// The listings that are in progress, each with its repository.
    listings: Vec<(String, Reply<Result<TagList, TagError>>)>,
}

/// A column with its cells, which are sanitized.
struct Column {
    heading: &'static str,
    cells: Vec<(String, Slot)>,
    width: usize,
}

impl Column {
    /// Shortens the names of services so that they stay distinct.
    fn fit_names(&mut self, names: &Names) {
        let whole = Vec::from_iter(self.cells.iter().map(|(name, _)| name.as_str()));
        let fitted = names.fit_all(NameKind::Object, &whole, self.width);
        self.cells.iter_mut().zip(fitted).for_each(|((name, _), fitted)| *name = fitted);
    }
}

impl ImageUpdates {
    pub fn new(checks: Vec<TagCheck>, lists_tags: bool) -> Self {
        let survey = lists_tags.then(|| TagSurvey::new(&checks));
        Self { checks, selected: 0, survey, listings: Vec::new() }
    }

    fn keys(&self, cluster: &Cluster) -> Line<'static> {
        let check = self.checks.get(self.selected).filter(|_| !cluster.is_read_only());
        let update = check.map(|check| match check.update() {
            Some(_) => ("Enter", "plan the update"),
            None => ("Enter", "choose a tag"),
        });
        let keys = update.into_iter().chain([("j k", "move"), ("Esc", "back")]);
        keys.flat_map(|(key, label)| {
            let label = Span::styled(format!("{label}  "), cluster.style(Slot::Dim));
            [Span::styled(format!(" {key} "), cluster.style(Slot::Key)), label]
        })
        .collect()
    }

    fn heading(&self) -> String {
        match self.survey.as_ref().and_then(TagSurvey::progress) {
            Some((done, total)) => format!("Image updates · listing tags, {done} of {total}"),
            None => format!("Image updates · {}", summarize_tag_checks(&self.checks)),
        }
    }

    fn column<'c>(
        &'c self,
        heading: &'static str,
        cell: impl Fn(&'c TagCheck) -> (&'c str, Slot),
    ) -> Column {
        let cells = self.checks.iter().map(cell);
        let cells =
            Vec::from_iter(cells.map(|(cell, slot)| (text::clean(cell).into_owned(), slot)));
        let widest = cells.iter().map(|(cell, _)| text::width(cell)).max().unwrap_or(0);
        Column { heading, cells, width: widest.max(heading.len()) }
    }

    /// Returns the most detailed columns that fit into `width`. The names are cut last.
    fn columns(&self, width: usize) -> Vec<Column> {
        let layout = |shows_image: bool, shows_sizes: bool| {
            let mut columns = vec![
                self.column("SERVICE", |check| (&check.name, Slot::Text)),
                self.column("STATUS", status),
                if shows_image {
                    self.column("IMAGE", |check| (&check.image, Slot::Text))
                } else {
                    self.column("TAG", |check| (image_parts(&check.image).1, Slot::Text))
                },
            ];
            if self.survey.is_some() && shows_sizes {
                for (index, heading) in ["PATCH", "MINOR", "MAJOR"].into_iter().enumerate() {
                    columns.push(self.column(heading, |c| (c.version_cells()[index], Slot::Text)));
                }
            } else if self.survey.is_some() {
                columns.push(self.column("NEWEST", |check| {
                    (check.newest_version().unwrap_or(check.version_cells()[0]), Slot::Text)
                }));
            }
            columns
        };
        let excess = |columns: &[Column]| {
            columns
                .iter()
                .map(|column| column.width + GAP)
                .sum::<usize>()
                .saturating_sub(width + GAP)
        };

        let mut detailed = [(true, true), (false, true)].into_iter().map(|(a, b)| layout(a, b));
        if let Some(columns) = detailed.find(|columns| excess(columns) == 0) {
            return columns;
        }

        // The detail of the selected service has its whole image and all newer versions.
        let mut columns = layout(false, false);
        while excess(&columns) > 0 {
            let tags = columns.iter_mut().skip(2).filter(|column| column.width > MIN_TAG_WIDTH);
            match tags.max_by_key(|column| column.width) {
                Some(widest) => widest.width -= 1,
                None => {
                    columns[0].width = columns[0].width.saturating_sub(excess(&columns));
                    break;
                }
            }
        }
        columns
    }
}

impl PopupBehavior for ImageUpdates {
    /// Records the tags that have arrived, and lists the next repositories. The rows keep their
    /// order, so the cursor stays in place.
    fn receive(&mut self, cluster: &mut Cluster) {
        let Some(survey) = &mut self.survey else { return };
        self.listings.retain_mut(|(repository, reply)| {
            let Some(tags) = reply.take() else { return true };
            survey.record(repository, &tags, &mut self.checks);
            false
        });

        for repository in survey.start_listings(&mut self.checks) {
            let reply = cluster.call(Session::list_tags, repository.clone());
            self.listings.push((repository, reply));
        }
    }

    fn key(&mut self, key: &KeyEvent, below: ScreenState<'_>) -> Reaction {
        if let Some(selected) = move_cursor(key, self.selected, self.checks.len()) {
            self.selected = selected;
        }
        match key.code {
            KeyCode::Esc | KeyCode::Char('q') => Reaction::Cancel,
            KeyCode::Enter | KeyCode::Char('u') => {
                let Some(check) = self.checks.get(self.selected) else { return Reaction::Stay };
                if below.cluster.is_read_only() {
                    let message = "Read-only: changes are disabled.".to_owned();
                    return Reaction::stay_and(PopupRequest::ShowToast(message));
                }

                let service = check.service.clone();
                Reaction::stay_and(match check.update() {
                    Some(change) => OperatorRequest::ReadAndPlan(service.into(), change),
                    None => OperatorRequest::PromptForImage(service),
                })
            }
            _ => Reaction::Stay,
        }
    }

    fn draw(&self, below: ScreenState<'_>, frame: &mut Frame<'_>, area: Rect) {
        let cluster = below.cluster;
        let max_rows = usize::from(area.height).saturating_sub(2 + CHROME_ROWS).max(1);
        let rows = self.checks.len().min(max_rows);
        let size = (area.width.min(MAX_WIDTH), (rows + CHROME_ROWS) as u16);
        let inner = popup(cluster, frame, size.0, size.1, title(cluster, &self.heading()));
        let width = usize::from(inner.width).saturating_sub(3);

        let mut columns = self.columns(width);
        columns[0].fit_names(&cluster.model.names);
        let row = |marker: &'static str, index: Option<usize>| {
            let cells = columns.iter().map(|column| {
                let cell = index.map(|index| &column.cells[index]);
                let (content, slot) = cell.map_or((column.heading, Slot::Dim), |(c, s)| (c, *s));
                let content = text::pad(&text::truncate(content, column.width), column.width + GAP);
                Span::styled(content.to_string(), cluster.style(slot))
            });
            let marker = Span::styled(marker, cluster.style(Slot::Focus));
            std::iter::once(marker).chain(cells).collect::<Line<'static>>()
        };

        let mut lines = vec![row("  ", None)];
        let first = (self.selected + 1).saturating_sub(rows);
        for index in first..first + rows {
            lines.push(if index == self.selected {
                cursor::highlight(row("› ", Some(index)), cluster.theme())
            } else {
                row("  ", Some(index))
            });
        }
        lines.push(Line::default());

        let detail = self.checks.get(self.selected).map(describe).unwrap_or_default();
        let detail = text::clean(&detail);
        let detail =
            text::wrap_words(&detail, width).chain(std::iter::repeat("")).take(DETAIL_ROWS);
        lines
            .extend(detail.map(|line| Line::styled(format!(" {line}"), cluster.style(Slot::Text))));
        lines.push(self.keys(cluster));
        draw_lines(frame, inner, lines);
    }
}

/// Explains the status of a service's image, and lists its newer versions.
fn describe(check: &TagCheck) -> String {
    let mut parts = Vec::from_iter(Some(check.detail()).filter(|detail| !detail.is_empty()));
    if let Some(VersionCheck { newer, gap }) = &check.versions {
        let sizes = [
            ("patch", &newer.patch),
            ("minor", &newer.minor),
            ("major", &newer.major),
            ("in another variant", &newer.successor),
        ];
        let found =
            sizes.into_iter().filter_map(|(size, tag)| Some(format!("{size} {}", tag.as_ref()?)));
        let found = Vec::from_iter(found);
        parts.extend((!found.is_empty()).then(|| format!("newest {}", found.join(", "))));
        parts.extend(gap.as_ref().map(|gap| format!("newer versions may be missing: {gap}")));
    }

    if parts.is_empty() {
        check.image.clone()
    } else {
        format!("{}: {}", check.image, parts.join("; "))
    }
}

fn status(check: &TagCheck) -> (&str, Slot) {
    match check.status {
        ImageStatus::Outdated => ("outdated", Slot::Warn),
        ImageStatus::StaleTasks => ("stale tasks", Slot::Warn),
        ImageStatus::Current if check.newest_version().is_some() => ("newer tag", Slot::Info),
        ImageStatus::Unknown => ("unknown", Slot::Dim),
        ImageStatus::Current => ("current", Slot::Ok),
        ImageStatus::NoTag => ("no tag", Slot::Dim),
    }
}
