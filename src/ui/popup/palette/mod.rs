//! The command palette, which finds actions, views and objects by name.

pub(crate) mod search;

use std::{borrow::Cow, cell::RefCell, time::Duration};

use crossterm::event::{KeyCode, KeyEvent};
use ratatui::{
    Frame,
    layout::Rect,
    text::{Line, Span},
};
use skep_base::sort::SharedSort;
use skep_cluster::{Node, Store, Subject, Timestamp};
use skep_config::{Slot, Theme, Themes};

use crate::{
    actions::{
        ACTIONS, Action, ActionKind, KeyContext, action,
        aliases::Aliases,
        keymap::Keymap,
        plugin::Plugin,
        synonyms::{self, applies_to_stack},
        views::{MultiClusterView, View},
    },
    names::{NameKind, order::natural_cmp},
    pane::{draw_lines, popup},
    popup::{
        behavior::{Placement, PopupBehavior, Reaction, input_spans, title},
        palette::search::{FuzzyMatcher, SearchResult, find},
        request::PopupRequest,
    },
    screen::screen_state::ScreenState,
    widget::{cursor, line_editor::LineEditor, text},
};

/// Width of the palette's content in columns.
const WIDTH: u16 = 68;
/// Maximum number of rows for an error message.
const MAX_ERROR_ROWS: usize = 3;

/// The state of the command palette.
#[derive(Debug, Default)]
pub struct Palette {
    pub input: LineEditor,
    /// Index of the highlighted suggestion.
    pub selected: usize,
    /// Whether the user has moved the highlight since the input changed.
    has_chosen: bool,
    /// The error from the last command that was entered.
    pub error: Option<String>,
    /// The theme to restore when a theme preview ends.
    pub original_theme: Option<Theme>,
    /// The cached results of the last object search.
    search_cache: RefCell<SearchCache>,
}

/// Object search results, cached between frames.
#[derive(Debug, Default)]
struct SearchCache {
    text: String,
    /// The store revision at the time of the search.
    revision: u64,
    searched_at: Option<Timestamp>,
    hits: Vec<SearchResult>,
}

impl SearchCache {
    /// Returns the objects that match `text`, searching again if the cache is out of date.
    fn search(&mut self, text: &str, sources: &CompletionSources<'_>) -> &[SearchResult] {
        let store = sources.store;
        let now = sources.now;
        let is_outdated = self.revision != store.revision()
            && self.searched_at.is_none_or(|searched_at| searched_at.age(now) >= SEARCH_INTERVAL);
        if is_outdated || self.text != text {
            *self = Self {
                text: text.to_owned(),
                revision: store.revision(),
                searched_at: Some(now),
                hits: find(store, text),
            };
        }
        &self.hits
    }
}

/// Minimum interval before the same query is repeated because the cluster changed.
const SEARCH_INTERVAL: Duration = Duration::from_millis(500);

/// The sources that the palette draws its suggestions from.
pub struct CompletionSources<'a> {
    store: &'a Store,
    now: Timestamp,
    clusters: Vec<&'a str>,
    themes: &'a Themes,
    keymap: &'a Keymap,
    aliases: &'a Aliases,
    plugins: Vec<&'a Plugin>,
    recent: &'a [String],
    context: KeyContext,
    is_demo_paced: bool,
}

impl<'a> CompletionSources<'a> {
    /// Collects the suggestion sources for the current view.
    pub fn new(view_state: ScreenState<'a>) -> Self {
        let cluster = view_state.cluster;
        let settings = &cluster.settings;
        Self {
            store: cluster.model.store(),
            now: cluster.now(),
            clusters: cluster.others.switchable_names(),
            themes: &settings.appearance.themes,
            keymap: view_state.keymap(),
            aliases: &settings.customization.aliases,
            plugins: view_state.enabled_plugins().collect(),
            recent: &cluster.popup_memory.commands,
            context: view_state.context(),
            is_demo_paced: settings.is_demo_paced,
        }
    }
}

/// A row in the palette's list of suggestions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Suggestion {
    /// The complete command text.
    pub command: String,
    pub description: String,
    /// The keyboard shortcut for the command, or an empty string.
    pub key: String,
    /// The object to navigate to, if this is a search result rather than a command.
    pub target: Option<Subject>,
}

/// Commands that take the name of a service, and in most cases that of a stack,
/// with their descriptions.
const SERVICE_COMMANDS: [(&str, &str); 19] = [
    ("tasks", "list the tasks"),
    ("logs", "view the logs"),
    ("describe", "describe a service or stack"),
    ("scale", "scale a service or stack"),
    ("update", "update a service or stack"),
    ("edit", "edit a service's spec"),
    ("form", "change a service's variables and other settings"),
    ("rollback", "roll back a service or stack"),
    ("restart", "replace the tasks"),
    ("remove", "remove a service or stack"),
    ("stop", "stop a service or stack"),
    ("start", "start a service or stack"),
    ("errors", "list the errors in the logs"),
    ("shell", "open a shell in a service's only task"),
    ("run", "run a command once"),
    ("exec-all", "run a command in all tasks"),
    ("yaml", "view as YAML"),
    ("reach", "test FROM TO[:PORT], or a URL"),
    ("why", "investigate a service, stack, node or site"),
];

/// Commands that take a node name, with their descriptions.
const NODE_COMMANDS: [(&str, &str); 10] = [
    ("drain", "drain a node"),
    ("activate", "activate a node"),
    ("pause-node", "pause scheduling on a node"),
    ("promote", "promote a node to manager"),
    ("demote", "demote a node to worker"),
    ("labels", "edit a node's labels"),
    ("blast", "show a node's blast radius"),
    ("node", "describe a node"),
    ("containers", "list a node's containers"),
    ("node-logs", "view a node's engine log"),
];

/// Commands for the open log, with their descriptions.
const LOG_COMMANDS: [(&str, &str); 3] = [
    ("since ", "show the log since TIME: 10m, 14:32"),
    ("until ", "show the log until TIME: 10m, 14:32"),
    ("goto ", "jump to TIME in the log: 10m, 14:32"),
];

/// Commands that work in every view, with their descriptions.
const SHORTCUTS: [(&str, &str); 4] = [
    ("grep ", "search the logs of all services: TEXT"),
    ("drift", "show what changed since a deploy"),
    ("export", "show a stack as a Compose file"),
    ("changes", "list what has changed, and when"),
];

/// Stack subcommands, with their descriptions.
const STACK_COMMANDS: [(&str, &str); 5] = [
    ("stack deploy ", "deploy Compose files: FILE… [NAME]"),
    ("stack plan ", "preview a deploy"),
    ("stack rm ", "remove a stack"),
    ("stack stop ", "stop a stack"),
    ("stack start ", "start a stopped stack"),
];

impl Palette {
    /// Replaces the input with `command` so that the user can continue typing.
    pub fn set_input(&mut self, command: &str) {
        self.input = LineEditor::with_text(command);
        self.selected = 0;
        self.has_chosen = false;
    }

    /// Returns the suggestions for the current input, best match first.
    pub fn suggestions(&self, sources: &CompletionSources<'_>) -> Vec<Suggestion> {
        let literal = self.input.text().trim_start();
        let alias = |(name, command): (&String, &String)| {
            suggestion(name.clone(), &format!("alias for {command}"), "")
        };
        let mut aliases: Vec<Suggestion> =
            sources.aliases.completions(literal).map(alias).collect();
        // A complete alias runs as it is written. Completing its command could pick another object.
        if sources.aliases.0.contains_key(literal) {
            return aliases;
        }
        let line = sources.aliases.expand(literal);
        let name = line.strip_prefix("plugin ").unwrap_or(&line);
        let is_match = |p: &&&Plugin| p.name().starts_with(name) || p.command().starts_with(&line);
        let plugins = sources.plugins.iter().filter(is_match).map(|plugin| {
            let key = plugin.key.map(|key| key.to_string()).unwrap_or_default();
            suggestion(plugin.command(), plugin.description(), &key)
        });
        aliases.extend(plugins);
        // The user's commands rank below those that start with the input, and above the rest.
        let mut results = self.builtin_suggestions(&line, sources);
        let position = results.iter().take_while(|s| s.command.starts_with(&line)).count();
        // Enter on a short name such as `svc` or `ps` must not run a plugin that starts with it.
        let is_short_name = View::from_name(&line).is_some() || synonyms::expand(&line) != line;
        let position = if is_short_name || line.contains(' ') { results.len() } else { position };
        results.splice(position..position, aliases);
        results
    }

    fn builtin_suggestions(
        &self,
        literal: &str,
        sources: &CompletionSources<'_>,
    ) -> Vec<Suggestion> {
        let &CompletionSources { store, ref clusters, themes, keymap, recent, context, .. } =
            sources;
        let expanded = synonyms::expand(literal);
        let typed = expanded.as_str();
        let (verb, rest) = match typed.split_once(' ') {
            Some((verb, rest)) => (verb, Some(rest.trim())),
            None => (typed, None),
        };
        let mut results = Vec::new();
        if let Some(rest) = rest {
            if verb == "theme" {
                for name in themes.completions(rest) {
                    results.push(suggestion(format!("theme {name}"), "theme", ""));
                }
            } else if matches!(verb, "cluster" | "ctx") {
                let command = (verb, "switch to this cluster");
                results.extend(complete_names(
                    command,
                    typed,
                    clusters.iter().copied(),
                    Arity::One,
                ));
            } else if let Some((verb, description)) = NODE_COMMANDS.iter().find(|(v, _)| *v == verb)
            {
                let matching = |n: &&Node| n.hostname.contains(rest) || n.id.as_str() == rest;
                let mut nodes: Vec<&Node> = store.nodes().filter(matching).collect();
                nodes.shared_sort_by(|a, b| {
                    let is_substring_match = |n: &Node| !n.hostname.starts_with(rest);
                    let names = || natural_cmp(&a.hostname, &b.hostname);
                    is_substring_match(a)
                        .cmp(&is_substring_match(b))
                        .then_with(names)
                        .then_with(|| a.id.cmp(&b.id))
                });
                if nodes.iter().filter(|n| *n.hostname == *rest).count() > 1 {
                    let label = "ambiguous name, choose an ID";
                    results.push(suggestion(format!("{verb} {rest}"), label, ""));
                }
                for node in nodes.into_iter().take(50) {
                    // Suggest the ID if the hostname is ambiguous.
                    let shared = store.has_duplicate_hostname(node);
                    let name = if shared { node.id.as_str() } else { &*node.hostname };
                    let label = if shared {
                        format!("{description}: {}", node.hostname)
                    } else {
                        (*description).into()
                    };
                    results.push(suggestion(format!("{verb} {name}"), &label, ""));
                }
            } else if let Some((verb, description)) =
                SERVICE_COMMANDS.iter().find(|(v, _)| *v == verb)
            {
                let names = object_names(verb, store);
                let names = names.iter().map(|name| &**name);
                let arity = if *verb == "reach" { Arity::Two } else { Arity::One };
                results.extend(complete_names((verb, description), typed, names, arity));
            } else if let Some(name) = rest.strip_prefix("rm ").filter(|_| verb == "stack") {
                let stacks = store.relations().stacks().iter().map(|stack| &*stack.name);
                let named = stacks.filter(|stack| !stack.is_empty() && stack.contains(name.trim()));
                results
                    .extend(named.map(|stack| {
                        suggestion(format!("stack rm {stack}"), "remove a stack", "")
                    }));
            } else if verb == "stack" {
                let matching =
                    STACK_COMMANDS.iter().filter(|(command, _)| command.starts_with(typed));
                results.extend(
                    matching.map(|(command, description)| {
                        suggestion((*command).into(), description, "")
                    }),
                );
            } else if matches!(verb, "drift" | "export") {
                let names = store
                    .relations()
                    .stacks()
                    .iter()
                    .map(|stack| &*stack.name)
                    .filter(|name| !name.is_empty());
                results.extend(complete_names((verb, "stack"), typed, names, Arity::One));
            } else if verb == "compare" {
                let names = store.configs().map(|config| &*config.name);
                let description = "diff two configs, or one with its predecessor";
                results.extend(complete_names((verb, description), typed, names, Arity::OneOrTwo));
            }
            return results;
        }
        let is_alias = |action: &Action| match action.kind {
            // `skep top` shows usage, but `top` is already the ID of another action.
            ActionKind::GoTo(View::Usage) if verb == "top" => true,
            ActionKind::GoTo(view) => view.kind().aliases.contains(&verb),
            ActionKind::Contexts => verb == "ctx",
            act => MultiClusterView::from_alias(verb).is_some_and(|view| view.action() == act),
        };
        // The demo's hint names its own command, which is of no use on a real cluster.
        let is_offered = |a: &Action| {
            a.is_in_palette()
                && (a.kind != ActionKind::NextIncident || sources.is_demo_paced || a.id == verb)
        };
        let matching = |a: &&Action| is_offered(a) && (a.id.contains(verb) || is_alias(a));
        for action in ACTIONS.iter().filter(matching) {
            let key = keymap.keys(action.kind, context);
            results.push(suggestion(action.id.to_owned(), action.description, &key));
        }
        for (name, description) in SERVICE_COMMANDS
            .iter()
            .chain(&NODE_COMMANDS)
            .filter(|(v, _)| !verb.is_empty() && v.starts_with(verb))
        {
            let description = format!("{name} NAME: {description}");
            results.push(suggestion(format!("{name} "), &description, ""));
        }
        if !verb.is_empty() && "stack".starts_with(verb) {
            results.extend(
                STACK_COMMANDS
                    .iter()
                    .map(|(name, description)| suggestion((*name).into(), description, "")),
            );
        }
        // A user who looks for a history may mean the changes rather than the tasks.
        let is_shortcut =
            |name: &str| name.starts_with(verb) || name == "changes" && verb.starts_with("hist");
        for (name, description) in SHORTCUTS.iter().filter(|(name, _)| is_shortcut(name)) {
            results.push(suggestion((*name).into(), description, ""));
        }
        if context == KeyContext::Log {
            let matching = LOG_COMMANDS.iter().filter(|(name, _)| name.starts_with(verb));
            results.extend(
                matching.map(|(name, description)| suggestion((*name).into(), description, "")),
            );
        }
        if clusters.len() > 1 && "cluster".starts_with(verb) {
            results.push(suggestion("cluster ".into(), "switch to another cluster", "[ ]"));
        }
        if "theme".starts_with(verb) {
            results.push(suggestion("theme ".into(), "change the color theme", ""));
        }
        if verb.is_empty() {
            let recent_commands = recent.iter().map(|c| suggestion(c.clone(), "recent", ""));
            results.splice(0..0, recent_commands);
            return results;
        }
        // `po` is a short name of the Tasks view, although `port-forward` starts with it.
        let aliased = ACTIONS.iter().find(|action| is_alias(action)).map(|action| action.id);
        // In the demo, `cont` stands for the command that the hint names, not for `containers`.
        let next_incident = action(ActionKind::NextIncident).id;
        results.shared_sort_by_key(|s| {
            let is_alias = Some(&*s.command) == aliased;
            let is_hinted = s.command == next_incident && verb.starts_with("cont");
            (s.command.trim() != verb, !is_alias, !s.command.starts_with(verb), !is_hinted)
        });
        let mut search_cache = self.search_cache.borrow_mut();
        let hits = search_cache.search(literal, sources).iter().cloned();
        let (exact_hits, partial_hits): (Vec<SearchResult>, _) =
            hits.partition(SearchResult::is_exact);
        // Exact object matches rank above commands that merely contain the text.
        let commands = results.iter().take_while(|s| s.command.starts_with(verb)).count();
        results.splice(commands..commands, exact_hits.into_iter().map(object_suggestion));
        for (synonym, command) in synonyms::completions(literal) {
            results.push(suggestion(synonym.into(), &format!("same as {command}"), ""));
        }
        results.extend(partial_hits.into_iter().map(object_suggestion));
        if let Some(mut fuzzy) = FuzzyMatcher::new(verb) {
            let others = ACTIONS.iter().filter(|a| is_offered(a) && !matching(a));
            let scored = |a: &'static Action| Some((fuzzy.fuzzy_distance(a.id)?, a));
            let mut scored: Vec<(u16, &Action)> = others.filter_map(scored).collect();
            scored.shared_sort_by_key(|(scored, _)| *scored);
            results.extend(scored.into_iter().map(|(_, action)| {
                let key = keymap.keys(action.kind, context);
                suggestion(action.id.to_owned(), action.description, &key)
            }));
        }
        results
    }
}

impl Palette {
    /// Returns true if the typed name fits several objects, and the user has not chosen one. No
    /// suggestion is highlighted then.
    fn is_ambiguous(&self, results: &[Suggestion]) -> bool {
        let typed = synonyms::expand(self.input.text().trim_start());
        let Some((start, name)) = typed.rsplit_once(' ') else { return false };
        let is_exact = results.iter().any(|s| s.command.trim() == typed.trim());
        // A theme is previewed, and a suggestion that ends in a space only completes the input.
        let runs = results.first().is_some_and(|s| !s.command.ends_with(' '));
        if self.has_chosen || is_exact || !runs || start == "theme" || results.len() == 1 {
            return false;
        }
        // `web` means `shop_web` rather than `blog_webhook`, and a node's name needs no domain.
        let has_short_name = |suggestion: &Suggestion| {
            let full = suggestion.command.rsplit(' ').next().unwrap_or_default();
            full.ends_with(&format!("_{name}")) || full.starts_with(&format!("{name}."))
        };
        !has_short_name(&results[0]) || results[1..].iter().any(has_short_name)
    }

    /// Returns the command that Enter would run, and its keyboard shortcut.
    fn command_to_run(&self, results: &[Suggestion]) -> (String, String) {
        let typed = self.input.text().trim().to_owned();
        let exact = results.iter().any(|s| s.command.trim() == typed);
        match results.get(self.selected) {
            Some(selected) if !exact || self.selected > 0 => {
                (selected.command.clone(), selected.key.clone())
            }
            _ => {
                let same = results.iter().find(|s| s.command == typed);
                (typed, same.map_or(String::new(), |s| s.key.clone()))
            }
        }
    }
}

impl PopupBehavior for Palette {
    fn key(&mut self, key: &KeyEvent, view_state: ScreenState<'_>) -> Reaction {
        // Computed lazily, because only some keys need the suggestions.
        let results = || self.suggestions(&CompletionSources::new(view_state));
        match key.code {
            KeyCode::Esc => return Reaction::Cancel,
            KeyCode::Down => {
                let results = results();
                let step = usize::from(!self.is_ambiguous(&results));
                self.selected = (self.selected + step).min(results.len().saturating_sub(1));
                self.has_chosen = true;
                self.error = None;
            }
            KeyCode::Up => self.selected = self.selected.saturating_sub(1),
            KeyCode::Tab => {
                if let Some(selected) = results().get(self.selected) {
                    self.set_input(&selected.command);
                }
            }
            KeyCode::Enter => {
                let results = results();
                if self.is_ambiguous(&results) {
                    self.error =
                        Some("Several names match. Choose one with ↓, or type more.".into());
                    return Reaction::Stay;
                }
                let (command, key) = self.command_to_run(&results);
                let is_command = results.iter().any(|s| s.target.is_none() && s.command == command);
                if let Some(subject) = results.get(self.selected).and_then(|s| s.target.clone())
                    && (self.selected > 0 || !is_command)
                {
                    return Reaction::close_and(PopupRequest::ShowObject(subject));
                }
                if command.ends_with(' ') {
                    self.set_input(&command);
                } else {
                    return Reaction::stay_and(PopupRequest::RunCommand { command, shortcut: key });
                }
            }
            _ if self.input.handle_key(key) => {
                self.selected = 0;
                self.has_chosen = false;
                self.error = None;
            }
            _ => return Reaction::Stay,
        }
        Reaction::stay_and(PopupRequest::PreviewTheme)
    }

    fn paste(&mut self, text: &str) -> Reaction {
        self.input.insert(text);
        self.selected = 0;
        self.has_chosen = false;
        Reaction::Stay
    }

    fn cancel(&mut self) -> Option<PopupRequest> {
        self.original_theme.take().map(PopupRequest::RestoreTheme)
    }

    fn placement(&self) -> Placement {
        if self.original_theme.is_some() { Placement::Preview } else { Placement::Dialog }
    }

    fn draw(&self, view_state: ScreenState<'_>, frame: &mut Frame<'_>, area: Rect) {
        let cluster = view_state.cluster;
        let sources = CompletionSources::new(view_state);
        let results = self.suggestions(&sources);
        let error = self.error.as_ref().map(|error| text::clean(error));
        let error = error.as_ref().into_iter().flat_map(|e| text::wrap_words(e, WIDTH.into()));
        let error: Vec<_> = error
            .take(MAX_ERROR_ROWS)
            .map(|line| Line::styled(format!(" {line}"), cluster.style(Slot::Critical)))
            .collect();
        let header_rows = 1 + error.len() as u16;
        let height = (results.len() as u16).max(1) + 2 + header_rows;
        let height = height.min(area.height).min(16);
        let inner = popup(cluster, frame, WIDTH + 4, height, title(cluster, "Command"));
        let mut line = vec![Span::styled(" : ", cluster.style(Slot::Key))];
        line.extend(input_spans(cluster, &self.input, inner.width.saturating_sub(3)));
        let typed = self.input.text();
        // Text after a space is an argument, which can be valid without matching a suggestion.
        let has_no_matches =
            results.is_empty() && header_rows == 1 && !typed.is_empty() && !typed.contains(' ');
        let no_matches = Line::styled(" no such command", cluster.style(Slot::Dim));
        let lines =
            [Line::from(line)].into_iter().chain(error).chain(has_no_matches.then_some(no_matches));
        draw_lines(frame, inner, lines.collect());
        let rows = inner.height.saturating_sub(header_rows) as usize;
        let from = self.selected.saturating_sub(rows.saturating_sub(1));
        let visible = &results[from.min(results.len())..results.len().min(from + rows)];
        let commands: Vec<_> =
            visible.iter().map(|results| text::clean(&results.command)).collect();
        let commands: Vec<&str> = commands.iter().map(|command| &**command).collect();
        // Commands must stay distinguishable, so they get width before descriptions do.
        let keys = visible.iter().map(|results| text::width(&results.key)).max().unwrap_or(0);
        let available_width = (inner.width as usize).saturating_sub(4 + keys);
        let command_width = commands.iter().map(|command| text::width(command)).max().unwrap_or(0);
        let command_width = command_width.max(21).min(available_width);
        let description_width = available_width.saturating_sub(command_width + 1).min(36);
        let commands = cluster.model.names.fit_all(NameKind::Object, &commands, command_width);
        let highlighted = (!self.is_ambiguous(&results)).then_some(self.selected);
        for (row, (results, command)) in (from..).zip(visible.iter().zip(commands)) {
            let y = inner.y + header_rows + (row - from) as u16;
            let row_area = Rect { y, height: 1, ..inner };
            let marker = if Some(row) == highlighted { "›" } else { " " };
            let padded = |label: &str, width: usize| {
                format!("{label}{}", " ".repeat(width.saturating_sub(text::width(label))))
            };
            let description = text::clean(&results.description);
            let description =
                padded(&text::truncate(&description, description_width), description_width);
            let line = Line::from(vec![
                Span::styled(
                    format!("{marker} {} ", padded(&command, command_width)),
                    cluster.style(Slot::Text),
                ),
                Span::styled(description, cluster.style(Slot::Dim)),
                Span::styled(format!(" {}", results.key), cluster.style(Slot::Key)),
            ]);
            frame.render_widget(line, row_area);
            if Some(row) == highlighted {
                cursor::draw(row_area, cluster.theme(), frame.buffer_mut());
            }
        }
    }
}

/// Returns the names that the command `verb` accepts.
fn object_names<'s>(verb: &str, store: &'s Store) -> Vec<Cow<'s, str>> {
    let stacks = store.relations().stacks().iter().map(|stack| &*stack.name);
    let stacks = stacks.filter(|name| !name.is_empty() && applies_to_stack(verb));
    let mut names: Vec<Cow<'_, str>> = store.services().map(|s| Cow::from(&*s.name)).collect();
    for stack in stacks {
        // `why` explains all that has a name.
        if verb != "why" && store.service_by_name(stack).is_some() {
            names.retain(|name| name != stack);
            names.extend(["service", "stack"].map(|kind| format!("{kind}/{stack}").into()));
        } else {
            names.push(stack.into());
        }
    }
    if verb == "why" {
        names.extend(store.nodes().map(|node| Cow::from(&*node.hostname)));
    }
    names
}

/// The number of names that a command accepts.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Arity {
    One,
    OneOrTwo,
    Two,
}

/// Returns a suggestion for each name that completes the command's last argument.
fn complete_names<'n>(
    (verb, description): (&str, &str),
    typed: &str,
    names: impl Iterator<Item = &'n str>,
    arity: Arity,
) -> Vec<Suggestion> {
    let rest = typed.split_once(' ').map_or("", |(_, rest)| rest.trim());
    // When completing the second of two names, preserve the first.
    let (prefix, rest) = match rest.rsplit_once(' ') {
        Some((is_substring_match, rest)) if arity != Arity::One => {
            (format!("{is_substring_match} "), rest)
        }
        _ if arity != Arity::One && typed.ends_with(' ') && !rest.is_empty() => {
            (format!("{rest} "), "")
        }
        _ => (String::new(), rest),
    };
    let mut names: Vec<&str> = names.filter(|name| name.contains(rest)).collect();
    // For `web`, rank `shop_web` above `blog_webhook`.
    let is_unprefixed_name =
        |name: &str| name.strip_suffix(rest).is_some_and(|stack| stack.ends_with('_'));
    names.shared_sort_by_key(|name| {
        (*name != rest && !is_unprefixed_name(name), !name.starts_with(rest), *name)
    });
    // Add a space after the first of two names so that the user can type the second.
    let suffix = if arity == Arity::Two && prefix.is_empty() { " " } else { "" };
    let command =
        |name: &str| suggestion(format!("{verb} {prefix}{name}{suffix}"), description, "");
    names.into_iter().take(50).map(command).collect()
}

/// Converts a search result into a suggestion that navigates to the object.
fn object_suggestion(result: SearchResult) -> Suggestion {
    let kind = result.subject.kind();
    let description = if result.matched_by.is_empty() {
        kind.to_owned()
    } else {
        format!("{kind}, {}", result.matched_by)
    };
    Suggestion {
        command: result.name,
        description,
        key: String::new(),
        target: Some(result.subject),
    }
}

fn suggestion(command: String, description: &str, key: &str) -> Suggestion {
    Suggestion { command, description: description.to_owned(), key: key.to_owned(), target: None }
}
