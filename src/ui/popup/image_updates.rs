//! Lists how each service's image compares with its tag and with newer versions, and offers
//! the updates.

use crossterm::event::{KeyCode, KeyEvent};
use ratatui::{Frame, layout::Rect, text::Line};
use skep_action::plan::{ImageStatus, TagCheck, TagSurvey, VersionCheck, summarize_tag_checks};
use skep_cluster::{TagError, TagList};
use skep_config::Slot;
use skep_session::{Reply, Session};

use crate::{
    pane::{draw_lines, draw_rows, popup},
    popup::{
        behavior::{PopupBehavior, Reaction, key_hints, move_cursor, title},
        request::{OperatorRequest, PopupRequest},
    },
    screen::screen_state::ScreenState,
    state::cluster::Cluster,
    table::{
        Table,
        columns::{Cell, Column, column},
    },
    widget::text,
};

const MAX_WIDTH: u16 = 130;
/// The rows that explain the status of the selected service.
const DETAIL_ROWS: usize = 3;
/// The rows for the border, the column headings, a separator, the detail and the keys.
const CHROME_ROWS: usize = 5 + DETAIL_ROWS;

const COLUMNS: &[Column<TagCheck>] = &[
    column("SERVICE", 7..=63).cells(|check, _| Cell::name(&*check.name, Slot::Text)),
    column("STATUS", 7..=11).cells(|check, _| status(check)),
    column("IMAGE", 12..=60).cells(|check, _| Cell::image(&check.image, Slot::Text)),
    column("NEWEST", 12..=24)
        .priority(1)
        .cells(|check, _| Cell::text(check.newest_version().unwrap_or(check.version_cells()[0]))),
    column("PATCH", 12..=24).priority(4).cells(|check, _| Cell::text(check.version_cells()[0])),
    column("MINOR", 12..=24).priority(5).cells(|check, _| Cell::text(check.version_cells()[1])),
    column("MAJOR", 12..=24).priority(6).cells(|check, _| Cell::text(check.version_cells()[2])),
];
/// The number of columns that need no list of tags.
const COLUMNS_WITHOUT_VERSIONS: usize = 3;

/// The results of an image check.
#[derive(Debug)]
pub struct ImageUpdates {
    checks: Vec<TagCheck>,
    table: Table<usize>,
    /// The search for newer versions, unless skep may not list tags.
    survey: Option<TagSurvey>,
    /// The listings that are in progress, each with its repository.
    listings: Vec<(String, Reply<Result<TagList, TagError>>)>,
}

impl ImageUpdates {
    pub fn new(checks: Vec<TagCheck>, lists_tags: bool) -> Self {
        let survey = lists_tags.then(|| TagSurvey::new(&checks));
        let table = Table::of_indexes(0..checks.len());
        Self { checks, table, survey, listings: Vec::new() }
    }

    fn keys(&self, cluster: &Cluster) -> Line<'static> {
        let check = self.checks.get(self.table.index()).filter(|_| !cluster.is_read_only());
        let update = check.map(|check| match check.update() {
            Some(_) => ("Enter", "plan the update"),
            None => ("Enter", "choose a tag"),
        });
        let keys = update.into_iter().chain([("j k", "move"), ("Esc", "back")]);
        key_hints(cluster, &Vec::from_iter(keys))
    }

    fn heading(&self) -> String {
        match self.survey.as_ref().and_then(TagSurvey::progress) {
            Some((done, total)) => format!("Image updates · listing tags, {done} of {total}"),
            None => format!("Image updates · {}", summarize_tag_checks(&self.checks)),
        }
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
        if let Some(selected) = move_cursor(key, self.table.index(), self.checks.len()) {
            self.table.move_to(selected);
        }
        match key.code {
            KeyCode::Esc | KeyCode::Char('q') => Reaction::Cancel,
            KeyCode::Enter | KeyCode::Char('u') => {
                let Some(check) = self.checks.get(self.table.index()) else {
                    return Reaction::Stay;
                };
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

        let columns =
            if self.survey.is_some() { COLUMNS } else { &COLUMNS[..COLUMNS_WITHOUT_VERSIONS] };
        let list = Rect { height: inner.height.min(rows as u16 + 1), ..inner };
        draw_rows(cluster, frame, list, (&self.table, columns, true), |row| self.checks.get(*row));

        let mut lines = vec![Line::default()];
        let detail = self.checks.get(self.table.index()).map(describe).unwrap_or_default();
        let detail = text::clean(&detail);
        let detail =
            text::wrap_words(&detail, width).chain(std::iter::repeat("")).take(DETAIL_ROWS);
        lines
            .extend(detail.map(|line| Line::styled(format!(" {line}"), cluster.style(Slot::Text))));
        lines.push(self.keys(cluster));
        draw_lines(
            frame,
            Rect { y: list.bottom(), height: inner.height - list.height, ..inner },
            lines,
        );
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

fn status(check: &TagCheck) -> Cell<'static> {
    let (label, slot) = match check.status {
        ImageStatus::Outdated => ("outdated", Slot::Warn),
        ImageStatus::StaleTasks => ("stale tasks", Slot::Warn),
        ImageStatus::Current if check.newest_version().is_some() => ("newer tag", Slot::Info),
        ImageStatus::Unknown => ("unknown", Slot::Dim),
        ImageStatus::Current => ("current", Slot::Ok),
        ImageStatus::NoTag => ("no tag", Slot::Dim),
    };
    Cell::new(label, slot)
}
