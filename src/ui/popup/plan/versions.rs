//! Lists the versions that a service or stack can be rolled back to. Enter shows the plan.

use crossterm::event::{KeyCode, KeyEvent};
use ratatui::{
    Frame,
    layout::Rect,
    text::{Line, Span},
};
use skep_action::plan::{Change, Document, PastDeploy, RollbackTarget};
use skep_base::text::{format_age, pluralize};
use skep_cluster::{
    Store, Timestamp, failures_after,
    spec::{SpecVersion, Topic},
};
use skep_config::Slot;
use skep_session::StackRequest;

use crate::{
    pane::{draw_lines, popup},
    popup::{
        behavior::{PopupBehavior, Reaction, move_cursor, title},
        request::OperatorRequest,
    },
    screen::screen_state::ScreenState,
    state::cluster::Cluster,
    widget::{cursor, text, wrap::wrap},
};

/// The height of the details of the selected version, including a blank separator line.
const DETAIL_HEIGHT: usize = 7;
/// The width of the labels in the details.
const LABEL_WIDTH: usize = 14;
/// The number of versions that stay visible on a short terminal, at the expense of the details.
const MIN_LIST_ROWS: usize = 2;
const MAX_WIDTH: u16 = 120;

/// A popup that lists the versions available for a rollback.
#[derive(Clone, Debug)]
pub struct VersionsPopup {
    title: String,
    /// The heading of the column that holds each row's `subject`.
    subject_heading: &'static str,
    /// Notes shown above the list, such as why the engine's rollback is unavailable.
    notes: Vec<String>,
    versions: Vec<VersionRow>,
    /// The index of the selected row.
    selected: usize,
}

/// The label for a spec or deploy that was later reverted to its predecessor.
const REVERTED_LABEL: &str = "reverted";

/// One version in the list.
#[derive(Clone, Debug)]
struct VersionRow {
    /// When the version became current, and whether that time is exact.
    active_since: Option<(Timestamp, bool)>,
    author: String,
    /// The image of a service or, for a stack, the number of services that would change.
    subject: String,
    /// How the version did while it was current, worst first, such as `2 tasks failed`.
    results: Vec<String>,
    /// The long form of `results`, with the time and the author.
    history: String,
    /// The changes shown in the row, which leave out what `subject` shows.
    summary: String,
    /// The full list of changes that the rollback would make.
    changes: Vec<String>,
    /// How the version would be restored.
    method: String,
    /// Referenced objects that no longer exist. Any such object makes the rollback impossible.
    missing_objects: Vec<String>,
    /// Whether this is a good default selection: it was not reverted, none of its tasks failed, and
    /// it differs in more than the update policy.
    is_recommended: bool,
    /// Whether the version was reverted or had task failures.
    has_failed: bool,
    target: Selection,
}

/// The state that a rollback restores.
#[derive(Clone, Debug)]
enum Selection {
    Spec(Box<Document>, Change),
    Deploy(Box<PastDeploy>),
}

impl VersionsPopup {
    /// Creates the list for a service. `versions` must not be empty.
    pub fn for_service(
        document: &Document,
        versions: Vec<RollbackTarget>,
        notes: Vec<String>,
        store: &Store,
    ) -> Self {
        let title = format!("Roll back {}", document.name);
        let rows = versions.into_iter().map(|entry| {
            let since = entry.version.as_ref().filter(|version| version.exactly);
            let failures = since.zip(document.target.service());
            let failures = failures.map_or(0, |(version, id)| {
                failures_after(store, id, &version.spec, (version.start(), entry.next))
            });
            VersionRow::for_service(document, entry).with_failures(failures)
        });
        let rows = rows.collect();
        let mut popup = Self::new(title, "IMAGE", notes, rows);
        if popup.previous_spec().is_some_and(|row| row.has_failed) {
            popup
                .notes
                .push("The previous spec failed or was reverted, so choose a version.".into());
        }
        popup
    }

    fn previous_spec(&self) -> Option<&VersionRow> {
        self.versions.iter().find(
            |row| matches!(&row.target, Selection::Spec(_, change) if change.is_engine_rollback()),
        )
    }

    /// Returns true if nothing speaks against Docker's usual rollback to the previous spec.
    pub fn recommends_previous_spec(&self) -> bool {
        self.previous_spec().is_some_and(|row| row.is_recommended && row.missing_objects.is_empty())
    }

    /// Creates the list for a stack. `deploys` must not be empty.
    pub fn for_stack(deploys: Vec<PastDeploy>, store: &Store) -> Self {
        let stack = deploys.first().map_or("", |deploy| &deploy.stack);
        let title = format!("Roll back stack {stack}");
        let rows = deploys.into_iter().map(|past| {
            let time = (past.deploy.at.into(), past.until.map(Into::into));
            let failures = past.services.iter().filter_map(|service| {
                Some(failures_after(store, service.id.as_ref()?, &service.spec, time))
            });
            let failures = failures.sum();
            VersionRow::for_stack(past).with_failures(failures)
        });
        let rows = rows.collect();
        Self::new(title, "SERVICES", Vec::new(), rows)
    }

    fn new(
        title: String,
        subject: &'static str,
        notes: Vec<String>,
        versions: Vec<VersionRow>,
    ) -> Self {
        let selected = versions.iter().position(|entry| entry.is_recommended).unwrap_or_default();
        Self { title, subject_heading: subject, notes, versions, selected }
    }
}

impl VersionRow {
    /// Notes any task failures of this version, which rule it out as the default selection.
    fn with_failures(mut self, failures: u32) -> Self {
        if failures > 0 {
            let failed = pluralize(u64::from(failures), "task failed", "tasks failed");
            self.history += &format!("; {failed} afterward");
            self.results.insert(0, failed);
            self.is_recommended = false;
            self.has_failed = true;
        }
        self
    }

    fn for_service(document: &Document, entry: RollbackTarget) -> Self {
        let reverted = entry.is_undone.then(|| REVERTED_LABEL.to_owned());
        let duration = match entry.brief_duration() {
            Some(duration) => Some(format!("only {}", format_age(duration))),
            None => entry.active_duration.map(|duration| format!("for {}", format_age(duration))),
        };
        let method = if entry.change.is_engine_rollback() {
            "Docker's rollback to the previous spec"
        } else {
            "a service update"
        };
        // The image has a column of its own.
        let changes = entry.changes.iter().filter(|change| change.topic != Topic::Image);
        Self {
            active_since: entry.version.as_ref().map(|version| (version.at, version.exactly)),
            author: entry.version.as_ref().and_then(author).unwrap_or_else(|| "?".into()),
            subject: without_digest(&entry.image).to_owned(),
            results: reverted.into_iter().chain(duration).collect(),
            history: describe_history(&entry),
            summary: Vec::from_iter(changes.map(|change| &*change.text)).join(", "),
            method: method.to_owned(),
            changes: entry.changes.into_iter().map(|change| change.text).collect(),
            missing_objects: entry.missing_references,
            is_recommended: !entry.is_undone && !entry.is_policy_only,
            has_failed: entry.is_undone,
            target: Selection::Spec(Box::new(document.clone()), entry.change),
        }
    }

    fn for_stack(past: PastDeploy) -> Self {
        let who = past.deploy.who.as_deref();
        let by = who.unwrap_or("an unknown user");
        let reverted = past.is_undone.then(|| REVERTED_LABEL.to_owned());
        let duration = past.until.map(|end| format!("for {}", format_age(past.deploy.at.age(end))));
        let unaffected = past
            .skipped
            .iter()
            .map(|content| format!(". {content}").trim_end_matches('.').to_owned());
        Self {
            active_since: Some((past.deploy.at, true)),
            author: who.unwrap_or("?").into(),
            subject: format!(
                "{} of {}",
                past.changes.len(),
                past.services.len() + past.skipped.len()
            ),
            results: reverted.into_iter().chain(duration).collect(),
            history: format!(
                "deployed {} by {by}{}",
                past.deploy.at.format_date_time(),
                if past.is_undone { "; later reverted" } else { "" },
            ),
            summary: past.changes.join(", "),
            changes: past.changes.clone(),
            method: format!("a deploy of the whole stack{}", unaffected.collect::<String>()),
            missing_objects: Vec::new(),
            is_recommended: !past.is_undone && !past.is_policy_only,
            has_failed: past.is_undone,
            target: Selection::Deploy(Box::new(past)),
        }
    }

    /// Returns at most `height` lines that describe the rollback and the version's history.
    fn details(&self, cluster: &Cluster, width: usize, height: usize) -> Vec<Line<'static>> {
        let field = |label: &str, content: &str, slot: Slot, max_lines: usize| {
            let content = text::clean(content);
            let width = width.saturating_sub(LABEL_WIDTH).max(1);
            let mut rows: Vec<String> = text::wrap_words(&content, width).map(Into::into).collect();
            if rows.len() > max_lines {
                let rest = rows.split_off(max_lines - 1).join(" ");
                rows.push(text::truncate(&rest, width).into_owned());
            }
            let labels = [label].into_iter().chain(std::iter::repeat(""));
            let lines = labels.zip(rows).map(|(label, row)| {
                let label = Span::styled(format!("{label:LABEL_WIDTH$}"), cluster.style(Slot::Dim));
                Line::from(vec![label, Span::styled(row, cluster.style(slot))])
            });
            lines.collect::<Vec<_>>()
        };
        let method = if self.missing_objects.is_empty() {
            field("Restored by", &self.method, Slot::Text, 2)
        } else {
            field("✗ Impossible", &self.missing_objects.join(", "), Slot::Critical, 2)
        };
        let history = field("How it ran", &self.history, Slot::Text, 3);
        let remaining = height.saturating_sub(method.len() + history.len()).max(1);
        let changes = field("Would change", &self.changes.join(", "), Slot::Text, remaining);
        let mut lines = if self.missing_objects.is_empty() {
            [changes, history, method].concat()
        } else {
            [method, changes, history].concat()
        };
        lines.truncate(height);
        lines
    }
}

impl PopupBehavior for VersionsPopup {
    fn key(&mut self, key: &KeyEvent, _: ScreenState<'_>) -> Reaction {
        if let Some(index) = move_cursor(key, self.selected, self.versions.len()) {
            self.selected = index;
        }
        match key.code {
            KeyCode::Esc | KeyCode::Char('q') => return Reaction::Cancel,
            KeyCode::Enter => {
                let Some(entry) = self.versions.get(self.selected) else { return Reaction::Stay };
                return Reaction::stay_and(match entry.target.clone() {
                    Selection::Spec(document, change) => {
                        OperatorRequest::PlanDocument(*document, change)
                    }
                    Selection::Deploy(past) => {
                        OperatorRequest::Start(StackRequest::PastDeploy(past).into())
                    }
                });
            }
            _ => {}
        }
        Reaction::Stay
    }

    fn draw(&self, below: ScreenState<'_>, frame: &mut Frame<'_>, area: Rect) {
        let cluster = below.cluster;
        let width = (area.width - 4).min(MAX_WIDTH);
        let text_width = width.saturating_sub(4) as usize;
        let notes: Vec<String> =
            self.notes.iter().flat_map(|note| wrap(&text::clean(note), text_width)).collect();
        let rows = self.versions.len() + notes.len() + 1 + DETAIL_HEIGHT + 1 + 2;
        let height = u16::try_from(rows).unwrap_or(u16::MAX).min(area.height - 2);
        let inner = popup(cluster, frame, width, height, title(cluster, &self.title));
        let inner = Rect { x: inner.x + 1, width: inner.width.saturating_sub(2), ..inner };
        let dim = cluster.style(Slot::Dim);
        let mut lines: Vec<Line<'_>> = Vec::new();
        lines.extend(notes.into_iter().map(|n| Line::styled(n, cluster.style(Slot::Warn))));
        let columns = Columns::new(&self.versions, inner.width.into());
        lines.push(Line::styled(columns.header(self.subject_heading), dim));
        let top = lines.len() as u16;
        let available = usize::from(inner.height).saturating_sub(lines.len() + 1);
        let list_rows = self.versions.len().min(MIN_LIST_ROWS);
        let detail_height = DETAIL_HEIGHT.min(available.saturating_sub(list_rows));
        let rows = available - detail_height;
        let first_row = (self.selected + 1).saturating_sub(rows);
        for (row, entry) in self.versions.iter().enumerate().skip(first_row).take(rows) {
            lines.push(columns.row(cluster, entry, row == self.selected));
        }
        draw_lines(frame, inner, lines);
        if rows > 0 {
            let row = top + (self.selected - first_row) as u16;
            let selected_area = Rect { y: inner.y + row, height: 1, ..inner };
            cursor::draw(selected_area, cluster.theme(), frame.buffer_mut());
        }
        let height = 1 + detail_height as u16;
        let footer = Rect { y: inner.bottom() - height, height, ..inner };
        let mut lines = vec![Line::default()];
        if let Some(entry) = self.versions.get(self.selected) {
            lines.extend(entry.details(cluster, text_width, detail_height.saturating_sub(1)));
        }
        lines.resize(detail_height, Line::default());
        let key = cluster.style(Slot::Key);
        let keys = [("j k ", "move  "), ("Enter ", "show the plan  "), ("Esc ", "back")];
        let keys = keys
            .into_iter()
            .flat_map(|(name, label)| [Span::styled(name, key), Span::styled(label, dim)]);
        lines.push(Line::from(keys.collect::<Vec<_>>()));
        draw_lines(frame, footer, lines);
    }
}

/// Describes when a version was current, who applied it and how it ended.
fn describe_history(entry: &RollbackTarget) -> String {
    let Some(version) = &entry.version else { return "not recorded".into() };
    let since = if version.exactly { "active from" } else { "active before" };
    let by = author(version).map_or("by an unknown user".into(), |by| format!("by {by}"));
    let duration = entry
        .active_duration
        .map_or(String::new(), |duration| format!(" for {}", format_age(duration)));
    let reverted = match entry.is_undone {
        _ if entry.has_failed() => "; rolled back by the engine",
        true => "; later reverted",
        false => "",
    };
    let short_lived =
        if entry.brief_duration().is_some() { "; too short to tell whether it works" } else { "" };
    format!("{since} {}{duration}, {by}{reverted}{short_lived}", version.at.format_date_time())
}

/// Returns who applied `version` and with which action.
fn author(version: &SpecVersion) -> Option<String> {
    if version.start().is_auto_rollback {
        return Some("the engine".into());
    }
    let who = version.who.as_ref()?;
    // Actions in the audit file end in "of" because an object name follows them there.
    let action = version.action.as_ref().map(|action| action.trim_end_matches(" of"));
    Some(action.map_or(who.to_string(), |action| format!("{who} ({action})")))
}

/// The widths of the columns.
struct Columns {
    author: usize,
    result: usize,
    subject: usize,
    rest: usize,
}

const AGE_WIDTH: usize = 5;
const RESULT_HEADING: &str = "HOW IT RAN";

impl Columns {
    fn new(versions: &[VersionRow], width: usize) -> Self {
        let widest = |field: fn(&VersionRow) -> String, min: usize, max: usize| {
            let widths = versions.iter().map(|entry| text::width(&text::clean(&field(entry))));
            widths.max().unwrap_or(0).min(max).max(min)
        };
        let author = widest(|entry| entry.author.clone(), 2, width / 7);
        let result = widest(|entry| entry.results.join(", "), RESULT_HEADING.len(), width / 5);
        let subject = widest(|entry| entry.subject.clone(), 8, width / 4);
        let used = 2 + AGE_WIDTH + 2 + author + 2 + result + 3 + subject + 2;
        Self { author, result, subject, rest: width.saturating_sub(used) }
    }

    /// Returns the headings. A divider separates the version's past from the rollback's effect.
    fn header(&self, subject_heading: &str) -> String {
        let Self { author, result, subject, .. } = *self;
        format!(
            "  {:<AGE_WIDTH$}  {:<author$}  {RESULT_HEADING:<result$} │ \
             {subject_heading:<subject$}  WOULD CHANGE",
            "AGE", "BY"
        )
    }

    fn row(&self, cluster: &Cluster, entry: &VersionRow, is_selected: bool) -> Line<'static> {
        let cell = |content: &str, width: usize| {
            format!("{content}{}  ", " ".repeat(width.saturating_sub(text::width(content))))
        };
        let since = entry.active_since.map_or("?".into(), |(at, exactly)| {
            let age = format_age(at.age(cluster.manager_now()));
            if exactly { age } else { format!(">{age}") }
        });
        let by = text::clean(&entry.author);
        let subject = text::clean(&entry.subject);
        let result = if entry.results.is_empty() { "?".into() } else { entry.results.join(", ") };
        let result = text::truncate(&result, self.result);
        let result_slot = if entry.has_failed { Slot::Warn } else { Slot::Dim };
        let (mark, slot) = match (entry.missing_objects.is_empty(), is_selected) {
            (false, _) => ("✗ ", Slot::Dim),
            (true, true) => ("› ", Slot::Text),
            (true, false) => ("  ", Slot::Text),
        };
        Line::from(vec![
            Span::styled(mark, cluster.style(Slot::Focus)),
            Span::styled(cell(&since, AGE_WIDTH), cluster.style(Slot::Dim)),
            Span::styled(
                cell(&text::truncate(&by, self.author), self.author),
                cluster.style(Slot::Dim),
            ),
            Span::styled(format!("{result:<0$} ", self.result), cluster.style(result_slot)),
            Span::styled("│ ", cluster.style(Slot::Dim)),
            Span::styled(
                cell(&text::end(&subject, self.subject), self.subject),
                cluster.style(slot),
            ),
            Span::styled(
                text::truncate(&text::clean(&entry.summary), self.rest).into_owned(),
                cluster.style(slot),
            ),
        ])
    }
}

/// Returns the image reference without its digest.
fn without_digest(image: &str) -> &str {
    image.split('@').next().unwrap_or(image)
}
