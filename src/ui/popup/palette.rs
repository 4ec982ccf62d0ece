//! The command palette, which finds actions, views and objects by name.

use std::{cell::RefCell, time::Duration};

use crossterm::event::{KeyCode, KeyEvent};
use ratatui::{
    Frame,
    layout::Rect,
    text::{Line, Span},
};

use crate::{
    cluster::{Node, Store, Subject, Timestamp},
    config::{Slot, Theme, Themes},
    ui::{
        chrome::popup,
        input::{
            actions::{ACTIONS, Act, Action, KeyContext},
            find::{FoundObject, Fuzzy, find},
            keymap::Keymap,
            line_editor::LineEditor,
            synonyms,
        },
        popup::behaviour::{Behaviour, Host, Reaction, input_spans, lines_at, title},
        screen::{below::Below, kinds::TogetherView},
        table::order::natural,
        widget::text,
    },
};

/// Width of the palette's content in columns.
const WIDTH: u16 = 68;
/// Maximum number of rows for an error message.
const WRONG: usize = 3;

/// The state of the command palette.
#[derive(Debug, Default)]
pub struct Palette {
    pub input: LineEditor,
    /// Index of the highlighted suggestion.
    pub chosen: usize,
    /// The error from the last command that was entered.
    pub error: Option<String>,
    /// The theme to restore when a theme preview ends.
    pub before: Option<Theme>,
    /// The cached results of the last object search.
    objects: RefCell<Objects>,
}

/// Object search results, cached between frames.
#[derive(Debug, Default)]
struct Objects {
    text: String,
    /// The store revision at the time of the search.
    revision: u64,
    at: Option<Timestamp>,
    hits: Vec<FoundObject>,
}

impl Objects {
    /// Returns the objects that match `text`, searching again if the cache is out of date.
    fn of(&mut self, text: &str, known: &KnownNames<'_>) -> &[FoundObject] {
        let (store, now) = (known.store, known.now);
        let moved =
            self.revision != store.revision() && self.at.is_none_or(|at| at.age(now) >= REST);
        if moved || self.text != text {
            *self = Self {
                text: text.to_owned(),
                revision: store.revision(),
                at: Some(now),
                hits: find(store, text),
            };
        }
        &self.hits
    }
}

/// Minimum interval before the same query is repeated because the cluster changed.
const REST: Duration = Duration::from_millis(500);

/// The sources that the palette draws its suggestions from.
pub struct KnownNames<'a> {
    store: &'a Store,
    now: Timestamp,
    clusters: &'a [String],
    themes: &'a Themes,
    keymap: &'a Keymap,
    recent: &'a [String],
    context: KeyContext,
}

impl<'a> KnownNames<'a> {
    /// Collects the suggestion sources for the current view.
    pub fn of(below: Below<'a>) -> Self {
        let cluster = below.cluster;
        let settings = &cluster.settings;
        Self {
            store: &cluster.model.store,
            now: cluster.now,
            clusters: &cluster.others.names,
            themes: &settings.appearance.themes,
            keymap: &settings.keymap,
            recent: &cluster.remembered.commands,
            context: below.context(),
        }
    }
}

/// A row in the palette's list of suggestions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Suggestion {
    /// The complete command text.
    pub command: String,
    pub words: String,
    /// The keyboard shortcut for the command, or an empty string.
    pub key: String,
    /// The object to navigate to, if this is a search result rather than a command.
    pub to: Option<Subject>,
}

/// Commands that take a service name, with their descriptions.
const OF_SERVICE: [(&str, &str); 12] = [
    ("tasks", "list a service's tasks"),
    ("logs", "view a service's logs"),
    ("describe", "describe a service"),
    ("scale", "scale a service"),
    ("update", "update a service"),
    ("edit", "edit a service's spec"),
    ("rollback", "roll back a service"),
    ("force", "replace a service's tasks"),
    ("remove", "remove a service"),
    ("shell", "open a shell in a service's only task"),
    ("yaml", "view a service as YAML"),
    ("reach", "check service connectivity"),
];

/// Commands that take a node name, with their descriptions.
const OF_NODE: [(&str, &str); 9] = [
    ("drain", "drain a node"),
    ("activate", "activate a node"),
    ("pause-node", "pause scheduling on a node"),
    ("promote", "promote a node to manager"),
    ("demote", "demote a node to worker"),
    ("labels", "edit a node's labels"),
    ("blast", "show a node's blast radius"),
    ("node", "describe a node"),
    ("containers", "list a node's containers"),
];

/// Stack subcommands, with their descriptions.
const OF_STACK: [(&str, &str); 3] = [
    ("stack deploy ", "deploy Compose files: FILE… [NAME]"),
    ("stack plan ", "preview a deploy"),
    ("stack rm ", "remove a stack"),
];

impl Palette {
    /// Replaces the input with `command` so that the user can continue typing.
    pub fn fill(&mut self, command: &str) {
        self.input = LineEditor::with(command);
        self.chosen = 0;
    }

    /// Returns the suggestions for the current input, best match first.
    pub fn suggestions(&self, known: &KnownNames<'_>) -> Vec<Suggestion> {
        let &KnownNames { store, clusters, themes, keymap, recent, context, .. } = known;
        let literal = self.input.text().trim_start();
        let expanded = synonyms::expand(literal);
        let typed = expanded.as_str();
        let (verb, rest) = match typed.split_once(' ') {
            Some((verb, rest)) => (verb, Some(rest.trim())),
            None => (typed, None),
        };
        let mut found = Vec::new();
        if let Some(rest) = rest {
            if verb == "theme" {
                for name in themes.completions(rest) {
                    found.push(suggestion(format!("theme {name}"), "theme", ""));
                }
            } else if verb == "cluster" {
                for name in clusters.iter().filter(|n| n.contains(rest)) {
                    found.push(suggestion(format!("cluster {name}"), "switch to this cluster", ""));
                }
            } else if let Some((verb, words)) = OF_NODE.iter().find(|(v, _)| *v == verb) {
                let meant = |n: &&Node| n.hostname.contains(rest) || n.id.as_str() == rest;
                let mut nodes: Vec<&Node> = store.nodes().filter(meant).collect();
                nodes.sort_by(|a, b| {
                    let first = |n: &Node| !n.hostname.starts_with(rest);
                    let names = || natural(&a.hostname, &b.hostname);
                    first(a).cmp(&first(b)).then_with(names).then_with(|| a.id.cmp(&b.id))
                });
                if nodes.iter().filter(|n| *n.hostname == *rest).count() > 1 {
                    let said = "ambiguous name, choose an ID";
                    found.push(suggestion(format!("{verb} {rest}"), said, ""));
                }
                for node in nodes.into_iter().take(50) {
                    // Suggest the ID if the hostname is ambiguous.
                    let shared = store.shares_name(node);
                    let name = if shared { node.id.as_str() } else { &*node.hostname };
                    let said = if shared {
                        format!("{words}: {}", node.hostname)
                    } else {
                        (*words).into()
                    };
                    found.push(suggestion(format!("{verb} {name}"), &said, ""));
                }
            } else if let Some((verb, words)) = OF_SERVICE.iter().find(|(v, _)| *v == verb) {
                let names = store.services().map(|service| &*service.name);
                let takes = if *verb == "reach" { Takes::Two } else { Takes::One };
                found.extend(completed((verb, words), typed, names, takes));
            } else if let Some(name) = rest.strip_prefix("rm ").filter(|_| verb == "stack") {
                let stacks = store.relations().stacks().iter().map(|stack| &*stack.name);
                let named = stacks.filter(|stack| !stack.is_empty() && stack.contains(name.trim()));
                found
                    .extend(named.map(|stack| {
                        suggestion(format!("stack rm {stack}"), "remove a stack", "")
                    }));
            } else if verb == "stack" {
                let meant = OF_STACK.iter().filter(|(command, _)| command.starts_with(typed));
                found
                    .extend(meant.map(|(command, words)| suggestion((*command).into(), words, "")));
            } else if verb == "compare" {
                let names = store.configs().map(|config| &*config.name);
                let words = "diff two configs, or one with its predecessor";
                found.extend(completed((verb, words), typed, names, Takes::OneOrTwo));
            }
            return found;
        }
        let is_alias = |action: &Action| match action.act {
            Act::Go(view) => view.kind().aliases.contains(&verb),
            Act::Contexts => verb == "ctx",
            act => TogetherView::named(verb).is_some_and(|over| over.act() == act),
        };
        let meant = |a: &&Action| a.has_name() && (a.id.contains(verb) || is_alias(a));
        for action in ACTIONS.iter().filter(meant) {
            let key = keymap.keys(action.act, context);
            found.push(suggestion(action.id.to_owned(), action.words, &key));
        }
        for (name, words) in OF_SERVICE
            .iter()
            .chain(&OF_NODE)
            .filter(|(v, _)| !verb.is_empty() && v.starts_with(verb))
        {
            found.push(suggestion(format!("{name} "), &format!("{words} (by name)"), ""));
        }
        if !verb.is_empty() && "stack".starts_with(verb) {
            found
                .extend(OF_STACK.iter().map(|(name, words)| suggestion((*name).into(), words, "")));
        }
        if clusters.len() > 1 && "cluster".starts_with(verb) {
            found.push(suggestion("cluster ".into(), "switch to another cluster", "[ ]"));
        }
        if "theme".starts_with(verb) {
            found.push(suggestion("theme ".into(), "change the color theme", ""));
        }
        if verb.is_empty() {
            let again = recent.iter().map(|c| suggestion(c.clone(), "recent", ""));
            found.splice(0..0, again);
            return found;
        }
        found.sort_by_key(|s| (s.command.trim() != verb, !s.command.starts_with(verb)));
        let mut objects = self.objects.borrow_mut();
        let hits = objects.of(literal, known).iter().cloned();
        let (near, far): (Vec<FoundObject>, _) = hits.partition(FoundObject::is_exact);
        // Exact object matches rank above commands that merely contain the text.
        let commands = found.iter().take_while(|s| s.command.starts_with(verb)).count();
        found.splice(commands..commands, near.into_iter().map(to_object));
        for (synonym, command) in synonyms::completions(literal) {
            found.push(suggestion(synonym.into(), &format!("same as {command}"), ""));
        }
        found.extend(far.into_iter().map(to_object));
        if let Some(mut fuzzy) = Fuzzy::new(verb) {
            let others = ACTIONS.iter().filter(|a| a.has_name() && !meant(a));
            let spread = |a: &'static Action| Some((fuzzy.spread(a.id)?, a));
            let mut spread: Vec<(u16, &Action)> = others.filter_map(spread).collect();
            spread.sort_by_key(|(spread, _)| *spread);
            found.extend(spread.into_iter().map(|(_, action)| {
                let key = keymap.keys(action.act, context);
                suggestion(action.id.to_owned(), action.words, &key)
            }));
        }
        found
    }
}

impl Palette {
    /// Returns the command that Enter would run, and its keyboard shortcut.
    fn entered(&self, found: &[Suggestion]) -> (String, String) {
        let typed = self.input.text().trim().to_owned();
        let exact = found.iter().any(|s| s.command.trim() == typed);
        match found.get(self.chosen) {
            Some(chosen) if !exact || self.chosen > 0 => {
                (chosen.command.clone(), chosen.key.clone())
            }
            _ => {
                let same = found.iter().find(|s| s.command == typed);
                (typed, same.map_or(String::new(), |s| s.key.clone()))
            }
        }
    }
}

impl Behaviour for Palette {
    fn key(&mut self, key: &KeyEvent, below: Below<'_>) -> Reaction {
        // Computed lazily, because only some keys need the suggestions.
        let found = || self.suggestions(&KnownNames::of(below));
        match key.code {
            KeyCode::Esc => return Reaction::GivenUp,
            KeyCode::Down => self.chosen = (self.chosen + 1).min(found().len().saturating_sub(1)),
            KeyCode::Up => self.chosen = self.chosen.saturating_sub(1),
            KeyCode::Tab => {
                if let Some(chosen) = found().get(self.chosen) {
                    self.fill(&chosen.command);
                }
            }
            KeyCode::Enter => {
                let found = found();
                let (command, key) = self.entered(&found);
                let is_command = found.iter().any(|s| s.to.is_none() && s.command == command);
                if let Some(subject) = found.get(self.chosen).and_then(|s| s.to.clone())
                    && (self.chosen > 0 || !is_command)
                {
                    return Reaction::done_then(move |host| host.show(&subject));
                }
                if command.ends_with(' ') {
                    self.fill(&command);
                } else {
                    return Reaction::stays_then(move |host| host.enter_command(command, &key));
                }
            }
            _ if self.input.key(key) => {
                self.chosen = 0;
                self.error = None;
            }
            _ => return Reaction::Stays,
        }
        Reaction::stays_then(|host| host.preview())
    }

    fn paste(&mut self, text: &str) -> Reaction {
        self.input.insert(text);
        Reaction::Stays
    }

    fn give_up(&mut self, host: &mut dyn Host) {
        if let Some(theme) = self.before.take() {
            host.cluster_mut().settings.appearance.theme = theme;
        }
    }

    fn draw(&self, below: Below<'_>, frame: &mut Frame<'_>, area: Rect) {
        let cluster = below.cluster;
        let known = KnownNames::of(below);
        let found = self.suggestions(&known);
        let error = self.error.as_ref().map(|error| text::clean(error));
        let error = error.as_ref().into_iter().flat_map(|e| text::wrapped(e, WIDTH.into()));
        let error: Vec<_> = error
            .take(WRONG)
            .map(|line| Line::styled(format!(" {line}"), cluster.style(Slot::Critical)))
            .collect();
        let above = 1 + error.len() as u16;
        let height = (found.len() as u16).max(1) + 2 + above;
        let height = height.min(area.height).min(16);
        let inner = popup(cluster, frame, WIDTH + 4, height, title(cluster, "Command"));
        let mut line = vec![Span::styled(" : ", cluster.style(Slot::Key))];
        line.extend(input_spans(cluster, &self.input, inner.width.saturating_sub(3)));
        let typed = self.input.text();
        // Text after a space is an argument, which can be valid without matching a suggestion.
        let is_none = found.is_empty() && above == 1 && !typed.is_empty() && !typed.contains(' ');
        let none = Line::styled(" no such command", cluster.style(Slot::Dim));
        let lines = [Line::from(line)].into_iter().chain(error).chain(is_none.then_some(none));
        lines_at(frame, inner, lines.collect());
        let rows = inner.height.saturating_sub(above) as usize;
        let from = self.chosen.saturating_sub(rows.saturating_sub(1));
        let seen = &found[from.min(found.len())..found.len().min(from + rows)];
        let commands: Vec<_> = seen.iter().map(|found| text::clean(&found.command)).collect();
        let commands: Vec<&str> = commands.iter().map(|command| &**command).collect();
        // Commands must stay distinguishable, so they get width before descriptions do.
        let keys = seen.iter().map(|found| text::width(&found.key)).max().unwrap_or(0);
        let room = (inner.width as usize).saturating_sub(4 + keys);
        let wide = commands.iter().map(|command| text::width(command)).max().unwrap_or(0);
        let wide = wide.max(21).min(room);
        let left = room.saturating_sub(wide + 1).min(36);
        let commands = text::names(&commands, wide);
        for (row, (found, command)) in (from..).zip(seen.iter().zip(commands)) {
            let y = inner.y + above + (row - from) as u16;
            let place = Rect { y, height: 1, ..inner };
            if row == self.chosen {
                frame.buffer_mut().set_style(place, cluster.style(Slot::Selected));
            }
            let marker = if row == self.chosen { "›" } else { " " };
            let padded = |said: &str, width: usize| {
                format!("{said}{}", " ".repeat(width.saturating_sub(text::width(said))))
            };
            let words = text::clean(&found.words);
            let words = padded(&text::cut(&words, left), left);
            let line = Line::from(vec![
                Span::styled(
                    format!("{marker} {} ", padded(&command, wide)),
                    cluster.style(Slot::Text),
                ),
                Span::styled(words, cluster.style(Slot::Dim)),
                Span::styled(format!(" {}", found.key), cluster.style(Slot::Key)),
            ]);
            frame.render_widget(line, place);
        }
    }
}

/// The number of names that a command accepts.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Takes {
    One,
    OneOrTwo,
    Two,
}

/// Returns a suggestion for each name that completes the command's last argument.
fn completed<'n>(
    (verb, words): (&str, &str),
    typed: &str,
    names: impl Iterator<Item = &'n str>,
    takes: Takes,
) -> Vec<Suggestion> {
    let rest = typed.split_once(' ').map_or("", |(_, rest)| rest.trim());
    // When completing the second of two names, preserve the first.
    let (before, rest) = match rest.rsplit_once(' ') {
        Some((first, rest)) if takes != Takes::One => (format!("{first} "), rest),
        _ if takes != Takes::One && typed.ends_with(' ') && !rest.is_empty() => {
            (format!("{rest} "), "")
        }
        _ => (String::new(), rest),
    };
    let mut names: Vec<&str> = names.filter(|name| name.contains(rest)).collect();
    // For `web`, rank `shop_web` above `blog_webhook`.
    let is_own = |name: &str| name.strip_suffix(rest).is_some_and(|stack| stack.ends_with('_'));
    names.sort_by_key(|name| (*name != rest && !is_own(name), !name.starts_with(rest), *name));
    // Add a space after the first of two names so that the user can type the second.
    let after = if takes == Takes::Two && before.is_empty() { " " } else { "" };
    let command = |name: &str| suggestion(format!("{verb} {before}{name}{after}"), words, "");
    names.into_iter().take(50).map(command).collect()
}

/// Converts a search result into a suggestion that navigates to the object.
fn to_object(found: FoundObject) -> Suggestion {
    let kind = found.subject.kind();
    let words = if found.by.is_empty() { kind.to_owned() } else { format!("{kind}, {}", found.by) };
    Suggestion { command: found.name, words, key: String::new(), to: Some(found.subject) }
}

fn suggestion(command: String, words: &str, key: &str) -> Suggestion {
    Suggestion { command, words: words.to_owned(), key: key.to_owned(), to: None }
}
