//! The help popup, which lists the currently available keys from the action table.

use crossterm::event::{KeyCode, KeyEvent};
use ratatui::{
    Frame,
    layout::Rect,
    text::{Line, Span},
};
use skep_cluster::Subject;
use skep_config::Slot;

use crate::{
    actions::{
        ACTIONS, Action, ActionKind, KeyContext, Requirement, synonyms, table::LIST_VIEWS,
        views::View,
    },
    pane::{
        popup,
        scroll::{Scroll, draw_scrolled, scroll_keys},
    },
    popup::{
        behavior::{PopupBehavior, Reaction, input_spans, redraw, title},
        pages::stats,
    },
    screen::{availability::is_rotation, screen_state::ScreenState},
    table::{health::Health, rows::Navigable},
    widget::{line_editor::LineEditor, text, wrap::wrap},
};

/// The maximum width of the search text in the title.
const SEARCH_WIDTH: u16 = 24;

/// The number of keys in the first section.
const MOST_USEFUL_COUNT: usize = 12;
/// The candidates for the first section, most useful first. Each view offers only some of them.
#[rustfmt::skip]
const MOST_USEFUL: &[ActionKind] = {
    use ActionKind::*;
    &[
        Enter, OpenLogs, Filter, Palette, NextTab, GoTo(View::Problems),
        Acknowledge, Mute, Silence, OnlySeverity, WidenRange, NextError, Highlight, Wrap, OnlyTask,
        Describe, Scale, Update, Rollback, Force, Shell,
        Drain, Activate, Prune, BrowseVolume, BackUpVolume, Containers, BlastRadius, Compare,
        CheckNetwork, MeasureVolumes, Create, Form, Edit, Reveal,
        Back, GoTo(View::All), NextPane, Yaml, Copy, Mark, Sort, Quit,
        Down, Up, PageDown, PageUp, Top, Bottom,
    ]
};

/// A scrollable and searchable list of the keys that work in the focused view or on a page.
#[derive(Debug, Default)]
pub struct Help {
    /// The page that the help was opened from, if any.
    page: Option<PageKeys>,
    scroll: Scroll,
    search: LineEditor,
    /// Whether keys go to the search text.
    pub(super) is_typing: bool,
}

/// The keys of a page, which don't depend on the view behind it.
#[derive(Debug)]
struct PageKeys {
    title: String,
    subject: Option<Subject>,
    offered: Vec<ActionKind>,
}

impl Help {
    /// Creates the help for a page about `subject`, on which the `offered` actions work.
    pub fn for_page(title: &str, subject: Option<Subject>, offered: Vec<ActionKind>) -> Self {
        let title = text::clean(title).into_owned();
        Self { page: Some(PageKeys { title, subject, offered }), ..Self::default() }
    }

    fn title(&self, view_state: ScreenState<'_>, overflows: bool) -> Line<'static> {
        let cluster = view_state.cluster;
        if self.is_typing {
            let mut line = Line::from(Span::styled(" Help · /", cluster.style(Slot::Title)));
            line.extend(input_spans(cluster, &self.search, SEARCH_WIDTH));
            line.push_span(Span::styled(" Esc closes ", cluster.style(Slot::Dim)));
            return line;
        }
        let search = match self.search.text() {
            "" => "/ search".to_owned(),
            search => format!("/{}", text::truncate(search, SEARCH_WIDTH.into())),
        };
        let scroll = if overflows {
            format!("{} scroll, ", scroll_keys(cluster, KeyContext::Page))
        } else {
            String::new()
        };
        title(cluster, &format!("Help · {search}, {scroll}any other key closes"))
    }
}

impl PopupBehavior for Help {
    fn key(&mut self, key: &KeyEvent, view_state: ScreenState<'_>) -> Reaction {
        if self.is_typing && self.search.handle_key(key) {
            self.scroll.jump(true);
            return Reaction::Stay;
        }
        let keymap = &view_state.cluster.settings.keymap;
        match (keymap.lookup(KeyContext::Page, key).map(|action| action.kind), key.code) {
            (Some(ActionKind::Redraw), _) => return redraw(),
            (Some(act), _) if self.scroll.navigate(act) => {}
            (_, KeyCode::Enter) if self.is_typing => self.is_typing = false,
            (_, KeyCode::Char('/')) => {
                self.search = LineEditor::default();
                self.is_typing = true;
            }
            _ => return Reaction::Cancel,
        }
        Reaction::Stay
    }

    fn paste(&mut self, text: &str) -> Reaction {
        if self.is_typing {
            self.search.insert(text);
        }
        Reaction::Stay
    }

    fn draw(&self, view_state: ScreenState<'_>, frame: &mut Frame<'_>, area: Rect) {
        let max_width = area.width - 4;
        let max_height = area.height - 2;
        let matching = |search| lines(view_state, self.page.as_ref(), max_width.into(), search);
        // The size depends on the whole list, so that it doesn't change during a search.
        let all = matching("");
        let height = (all.len() as u16 + 2).min(max_height);
        let width = all.iter().map(Line::width).max().unwrap_or(0) as u16 + 3;
        let lines = matching(self.search.text());
        let title = self.title(view_state, lines.len() + 2 > usize::from(max_height));
        let inner = popup(view_state.cluster, frame, width.min(max_width), height, title);
        draw_scrolled(frame, inner, lines, &self.scroll);
    }
}

/// Returns true if the palette would complete `search` to the action or to one of its synonyms. A
/// single letter is a search for a key.
fn is_known_as(action: &Action, search: &str) -> bool {
    let mut names = synonyms::of(action.id).chain([action.id]);
    search.len() > 1 && names.any(|name| name.starts_with(search))
}

/// Builds the content of the help popup from the entries that contain `search`, ignoring case.
fn lines(
    view_state: ScreenState<'_>,
    page: Option<&PageKeys>,
    width: usize,
    search: &str,
) -> Vec<Line<'static>> {
    let cluster = view_state.cluster;
    let (name, context, subject) = match page {
        Some(page) => (&*page.title, KeyContext::Page, page.subject.clone()),
        None => (view_state.name(), view_state.context(), view_state.subject()),
    };
    let mut lines = vec![Line::styled(
        format!(" {name} · {}", if cluster.is_read_only() { "read-only" } else { "read-write" }),
        cluster.style(Slot::Dim),
    )];
    // List view-specific actions before global ones, and omit those that are unavailable.
    let is_global = |a: &&Action| {
        LIST_VIEWS.iter().all(|view| a.contexts.contains(view))
            && matches!(a.requires, Requirement::Nothing | Requirement::Rows)
    };
    let keymap = match page {
        Some(_) => cluster.settings.keymap.for_subject(subject.as_ref()),
        None => view_state.keymap(),
    };
    let has_key = |act: ActionKind| keymap.first_key(act, context).is_some();
    let is_listed = |action: &&Action| match page {
        Some(page) => page.offered.contains(&action.kind),
        // `sort` and `reverse` already do what these do.
        None if matches!(action.kind, ActionKind::SortBy(_)) && !has_key(action.kind) => false,
        None => view_state.is_available(action),
    };
    let available: Vec<&Action> = ACTIONS.iter().filter(is_listed).collect();
    let find =
        |act: &ActionKind| available.iter().copied().find(|a| a.kind == *act && has_key(*act));
    let view = page.is_none().then_some(view_state.screens.view);
    let first: &[ActionKind] = match view.filter(|_| view_state.multi_cluster.active.is_none()) {
        Some(View::Problems) => &[ActionKind::NextPane, ActionKind::Copy],
        Some(View::Map) => &[ActionKind::NextPane],
        Some(View::Tasks) => &[ActionKind::History, ActionKind::RestartTask],
        _ => &[],
    };
    let candidates = first.iter().chain(MOST_USEFUL.iter().filter(|act| !first.contains(act)));
    let useful: Vec<_> = candidates.filter_map(find).take(MOST_USEFUL_COUNT).collect();
    let others = available.iter().copied().filter(|a| useful.iter().all(|u| u.kind != a.kind));
    let (global, local): (Vec<_>, Vec<_>) = others.partition(is_global);
    let search = search.trim().to_lowercase();
    let is_match = |(keys, description): &(String, String)| {
        [keys, description].iter().any(|text| text.to_lowercase().contains(&search))
    };
    let entries = |actions: Vec<&Action>| -> Vec<(String, String)> {
        let entry = |action: &Action| {
            let description = if is_rotation(action.kind, subject.as_ref()) {
                if action.kind == ActionKind::Edit {
                    "edit the content, then rotate to it"
                } else {
                    "rotate to new content"
                }
            } else if context == KeyContext::Table
                && view == Some(View::Map)
                && action.kind == ActionKind::NextPane
            {
                "select the next task"
            } else {
                action.description_in(context)
            };
            let entry = (keymap.keys_or_command(action, context), description.to_owned());
            (is_match(&entry) || is_known_as(action, &search)).then_some(entry)
        };
        actions.into_iter().filter_map(entry).collect()
    };
    // Plugins don't work on a page.
    let plugins =
        view_state.enabled_plugins().filter(|_| context != KeyContext::Page).map(|plugin| {
            let key =
                plugin.key.map_or_else(|| format!(":{}", plugin.command()), |key| key.to_string());
            (key, text::clean(plugin.description()).into_owned())
        });
    let sections: [(&str, Vec<(String, String)>); 4] = [
        ("Most useful", entries(useful)),
        ("Plugins", plugins.filter(is_match).collect()),
        ("More in this view", entries(local)),
        ("Global", entries(global)),
    ];
    let header_len = lines.len();
    for (title, entries) in sections {
        if entries.is_empty() {
            continue;
        }
        lines.push(Line::styled(format!(" {title}"), cluster.style(Slot::Title)));
        for (keys, description) in entries {
            let keys = format!("{keys:>14}  ");
            let max_width = width.saturating_sub(text::width(&keys) + 3);
            for (row, description) in wrap(&description, max_width).into_iter().enumerate() {
                let keys = if row == 0 { keys.clone() } else { " ".repeat(text::width(&keys)) };
                lines.push(Line::from(vec![
                    Span::styled(keys, cluster.style(Slot::Key)),
                    Span::styled(description, cluster.style(Slot::Text)),
                ]));
            }
        }
    }
    if lines.len() == header_len {
        lines.push(Line::styled(" No key in this view matches.", cluster.style(Slot::Text)));
    }
    lines.push(Line::default());
    if let Some(usage) = &cluster.connection().usage {
        lines.push(Line::styled(
            format!(" {}", stats::budget_summary(usage)),
            cluster.style(Slot::Dim),
        ));
    }
    lines.push(Line::styled(format!(" {}", Health::LEGEND), cluster.style(Slot::Dim)));
    lines
}
