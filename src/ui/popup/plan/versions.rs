//! Lists the versions that a service or stack can be rolled back to. Enter shows the plan.

use crossterm::event::{KeyCode, KeyEvent};
use ratatui::{
    Frame,
    layout::Rect,
    text::{Line, Span},
};

use crate::{
    action::plan::{Change, Document, PastDeploy, WayBack},
    cluster::{SpecVersion, Store, Timestamp, failures_after},
    config::Slot,
    session::StackRequest,
    text::{age, count},
    ui::{
        app::{cluster::Cluster, settings::StackWish},
        chrome::popup,
        popup::{
            behaviour::{Behaviour, Reaction, lines_at, moved, title},
            plan::wrap,
        },
        screen::below::Below,
        widget::text,
    },
};

/// The height of the details of the selected version, including a blank separator line.
const DETAIL: usize = 6;
const WIDEST: u16 = 120;

/// A popup that lists the versions available for a rollback.
#[derive(Debug)]
pub struct VersionsBox {
    title: String,
    /// The heading of the third column.
    what: &'static str,
    /// Notes shown above the list, such as why the engine's rollback is unavailable.
    notes: Vec<String>,
    ways: Vec<ListedWay>,
    /// The index of the selected row.
    at: usize,
}

/// The label for a spec or deploy that was later reverted to its predecessor.
const UNDONE: &str = "reverted";

/// One version in the list.
#[derive(Debug)]
struct ListedWay {
    /// When the version became current, and whether that time is exact.
    from: Option<(Timestamp, bool)>,
    by: String,
    /// The image of a service or, for a stack, the number of services that would change.
    what: String,
    /// The summary shown in the row.
    brief: Vec<String>,
    /// The full list of changes that the rollback would make.
    changes: Vec<String>,
    /// The description shown when the row is selected.
    told: String,
    /// Referenced objects that no longer exist. Any such object makes the rollback impossible.
    gone: Vec<String>,
    /// Whether this is a good default selection: it was not reverted, none of its tasks failed, and
    /// it differs in more than the update policy.
    is_likely: bool,
    goal: Goal,
}

/// The state that a rollback restores.
#[derive(Clone, Debug)]
enum Goal {
    Spec(Box<Document>, Change),
    Deploy(Box<PastDeploy>),
}

impl VersionsBox {
    /// Creates the list for a service. `ways` must not be empty.
    pub fn of_service(
        document: &Document,
        ways: Vec<WayBack>,
        notes: Vec<String>,
        store: &Store,
    ) -> Self {
        let title = format!("Roll back {}", document.name);
        let listed = ways.into_iter().map(|way| {
            let since = way.version.as_ref().filter(|version| version.exactly);
            let failures = since.zip(document.target.service());
            let failures = failures.map_or(0, |(one, id)| {
                failures_after(store, id, &way.image, (one.start(), way.next))
            });
            ListedWay::of_service(document, way).with_failures(failures)
        });
        let listed = listed.collect();
        Self::new(title, "IMAGE", notes, listed)
    }

    /// Creates the list for a stack. `deploys` must not be empty.
    pub fn of_stack(deploys: Vec<PastDeploy>, store: &Store) -> Self {
        let stack = deploys.first().map_or("", |deploy| &deploy.stack);
        let title = format!("Roll back stack {stack}");
        let listed = deploys.into_iter().map(|past| {
            let time = (past.deploy.at.into(), past.until.map(Into::into));
            let failures = past.services.iter().filter_map(|service| {
                Some(failures_after(store, service.id.as_ref()?, service.image(), time))
            });
            let failures = failures.sum();
            ListedWay::of_stack(past).with_failures(failures)
        });
        let listed = listed.collect();
        Self::new(title, "SERVICES", Vec::new(), listed)
    }

    fn new(title: String, what: &'static str, notes: Vec<String>, ways: Vec<ListedWay>) -> Self {
        let at = ways.iter().position(|way| way.is_likely).unwrap_or_default();
        Self { title, what, notes, ways, at }
    }
}

impl ListedWay {
    /// Notes any task failures of this version, which rule it out as the default selection.
    fn with_failures(mut self, failures: u32) -> Self {
        if failures > 0 {
            let failed =
                format!("{} afterward", count(u64::from(failures), "task failed", "tasks failed"));
            self.told += &format!("; {failed}");
            self.brief.insert(0, failed);
            self.is_likely = false;
        }
        self
    }

    fn of_service(document: &Document, way: WayBack) -> Self {
        let own = (way.change == Change::Rollback).then(|| "previous spec".to_owned());
        let undone = way.is_undone.then(|| UNDONE.to_owned());
        let moment = way.moment().map(|lasted| format!("lasted only {}", age(lasted)));
        // The image has a column of its own.
        let is_image = |said: &str| said.starts_with("image ") && !said.contains(": digest ");
        let changes = way.changes.iter().filter(|said| !is_image(said)).cloned();
        Self {
            from: way.version.as_ref().map(|version| (version.at, version.exactly)),
            by: way.version.as_ref().and_then(by).unwrap_or_else(|| "?".into()),
            what: tag(&way.image).to_owned(),
            brief: undone.into_iter().chain(own).chain(moment).chain(changes).collect(),
            told: told(&way),
            changes: way.changes,
            gone: way.gone,
            is_likely: !way.is_undone && !way.is_policy_only,
            goal: Goal::Spec(Box::new(document.clone()), way.change),
        }
    }

    fn of_stack(past: PastDeploy) -> Self {
        let who = past.deploy.who.as_deref();
        let by = who.unwrap_or("an unknown user");
        let undone = past.is_undone.then(|| UNDONE.to_owned());
        let stay =
            past.stay.iter().map(|said| format!(". {said}").trim_end_matches('.').to_owned());
        Self {
            from: Some((past.deploy.at, true)),
            by: who.unwrap_or("?").into(),
            what: format!("{}/{}", past.changes.len(), past.services.len() + past.stay.len()),
            brief: undone.into_iter().chain(past.changes.iter().cloned()).collect(),
            changes: past.changes.clone(),
            told: format!(
                "the whole stack as deployed {} by {by}{}{}",
                past.deploy.at.date_clock(),
                if past.is_undone { "; later reverted" } else { "" },
                stay.collect::<String>()
            ),
            gone: Vec::new(),
            is_likely: !past.is_undone && !past.is_policy_only,
            goal: Goal::Deploy(Box::new(past)),
        }
    }
}

impl Behaviour for VersionsBox {
    fn key(&mut self, key: &KeyEvent, _: Below<'_>) -> Reaction {
        if let Some(at) = moved(key, self.at, self.ways.len()) {
            self.at = at;
        }
        match key.code {
            KeyCode::Esc | KeyCode::Char('q') => return Reaction::GivenUp,
            KeyCode::Enter => {
                let Some(way) = self.ways.get(self.at) else { return Reaction::Stays };
                let goal = way.goal.clone();
                return Reaction::stays_then(move |host| match goal {
                    Goal::Spec(document, change) => {
                        let plan = host.cluster_mut().plan(&[*document], &change);
                        host.open_plan(plan, None);
                    }
                    Goal::Deploy(past) => {
                        let request = StackRequest::PastDeploy(past);
                        host.plan_stack(StackWish::new(request));
                    }
                });
            }
            _ => {}
        }
        Reaction::Stays
    }

    fn draw(&self, below: Below<'_>, frame: &mut Frame<'_>, area: Rect) {
        let cluster = below.cluster;
        let width = area.width.min(WIDEST);
        let room = width.saturating_sub(4) as usize;
        let notes: Vec<String> =
            self.notes.iter().flat_map(|note| wrap(&text::clean(note), room)).collect();
        let rows = self.ways.len() + notes.len() + 1 + DETAIL + 1 + 2;
        let height = u16::try_from(rows).unwrap_or(u16::MAX).min(area.height);
        let inner = popup(cluster, frame, width, height, title(cluster, &self.title));
        let inner = Rect { x: inner.x + 1, width: inner.width.saturating_sub(2), ..inner };
        let dim = cluster.style(Slot::Dim);
        let mut lines: Vec<Line<'_>> = Vec::new();
        lines.extend(notes.into_iter().map(|n| Line::styled(n, cluster.style(Slot::Warn))));
        let columns = Columns::new(&self.ways, inner.width.into());
        lines.push(Line::styled(columns.head(self.what), dim));
        let top = lines.len() as u16;
        let rows = (inner.height as usize).saturating_sub(lines.len() + DETAIL + 1);
        let from = (self.at + 1).saturating_sub(rows);
        for (row, way) in self.ways.iter().enumerate().skip(from).take(rows) {
            lines.push(columns.row(cluster, way, row == self.at));
        }
        lines_at(frame, inner, lines);
        if rows > 0 {
            let row = top + (self.at - from) as u16;
            let here = Rect { y: inner.y + row, height: 1, ..inner };
            frame.buffer_mut().set_style(here, cluster.style(Slot::Selected));
        }
        let foot = Rect { y: inner.bottom().saturating_sub(1 + DETAIL as u16), ..inner };
        let mut lines = vec![Line::default()];
        if let Some(way) = self.ways.get(self.at) {
            let mut say = |said: &str, slot: Slot| {
                for line in wrap(&text::clean(said), inner.width.into()) {
                    lines.push(Line::styled(line, cluster.style(slot)));
                }
            };
            if !way.gone.is_empty() {
                say(
                    &format!("✗ Can't roll back to this version: {}", way.gone.join(", ")),
                    Slot::Critical,
                );
            }
            say(&way.told, Slot::Dim);
            say(&way.changes.join(", "), Slot::Text);
        }
        lines.truncate(DETAIL);
        lines.resize(DETAIL, Line::default());
        let key = cluster.style(Slot::Key);
        let keys = [("j k ", "move  "), ("Enter ", "show the plan  "), ("Esc ", "back")];
        let keys = keys
            .into_iter()
            .flat_map(|(name, does)| [Span::styled(name, key), Span::styled(does, dim)]);
        lines.push(Line::from(keys.collect::<Vec<_>>()));
        lines_at(frame, Rect { height: 1 + DETAIL as u16, ..foot }, lines);
    }
}

/// Describes a version: how it would be restored, when it was current and who applied it.
fn told(way: &WayBack) -> String {
    let how = match way.change {
        Change::Rollback => "previous spec, restored by Docker's rollback",
        _ => "restored by a service update",
    };
    let Some(version) = &way.version else { return how.into() };
    let since = if version.exactly { "active from" } else { "active before" };
    let by = by(version).map_or("by an unknown user".into(), |by| format!("by {by}"));
    let lasted = way.lasted.map_or(String::new(), |lasted| format!(" for {}", age(lasted)));
    let undone = match way.is_undone {
        _ if way.has_failed() => "; rolled back by the engine",
        true => "; later reverted",
        false => "",
    };
    let moment = if way.moment().is_some() { "; too short to tell whether it works" } else { "" };
    format!("{how}; {since} {}{lasted}, {by}{undone}{moment}", version.at.date_clock())
}

/// Returns who applied `version` and with which action.
fn by(version: &SpecVersion) -> Option<String> {
    if version.start().by_engine {
        return Some("the engine".into());
    }
    let who = version.who.as_ref()?;
    // Actions in the audit file end in "of" because an object name follows them there.
    let action = version.action.as_ref().map(|action| action.trim_end_matches(" of"));
    Some(action.map_or(who.to_string(), |action| format!("{who}: {action}")))
}

/// The widths of the columns.
struct Columns {
    by: usize,
    what: usize,
    rest: usize,
}

const AGE: usize = 6;

impl Columns {
    fn new(ways: &[ListedWay], width: usize) -> Self {
        let widest = |of: fn(&ListedWay) -> &str, least: usize, most: usize| {
            let all = ways.iter().map(|way| text::width(&text::clean(of(way))));
            all.max().unwrap_or(0).clamp(least, most)
        };
        let by = widest(|way| &way.by, 2, width / 5);
        let what = widest(|way| &way.what, 8, width / 3);
        Self { by, what, rest: width.saturating_sub(2 + AGE + 2 + by + 2 + what + 2) }
    }

    fn head(&self, third: &str) -> String {
        let (by, what) = (self.by, self.what);
        format!("  {:<AGE$}  {:<by$}  {:<what$}  {}", "SINCE", "BY", third, "ROLLBACK CHANGES")
    }

    fn row(&self, cluster: &Cluster, way: &ListedWay, is_here: bool) -> Line<'static> {
        let cell = |said: &str, wide: usize| {
            format!("{said}{}  ", " ".repeat(wide.saturating_sub(text::width(said))))
        };
        let from = way.from.map_or("?".into(), |(at, exactly)| {
            let age = age(at.age(cluster.now.shifted(cluster.link.skew)));
            if exactly { age } else { format!(">{age}") }
        });
        let (by, what) = (text::clean(&way.by), text::clean(&way.what));
        let said = way.brief.join(", ");
        let (mark, slot) = match (way.gone.is_empty(), is_here) {
            (false, _) => ("✗ ", Slot::Dim),
            (true, true) => ("› ", Slot::Text),
            (true, false) => ("  ", Slot::Text),
        };
        Line::from(vec![
            Span::styled(mark, cluster.style(Slot::Focus)),
            Span::styled(cell(&from, AGE), cluster.style(Slot::Dim)),
            Span::styled(cell(&text::cut(&by, self.by), self.by), cluster.style(Slot::Dim)),
            Span::styled(cell(&text::end(&what, self.what), self.what), cluster.style(slot)),
            Span::styled(
                text::cut(&text::clean(&said), self.rest).into_owned(),
                cluster.style(Slot::Dim),
            ),
        ])
    }
}

/// Returns the image reference without its digest.
fn tag(image: &str) -> &str {
    image.split('@').next().unwrap_or(image)
}
