//! Full-screen, read-only pages such as describe, YAML, blast radius and stats.

use crossterm::event::KeyEvent;
use ratatui::{
    Frame,
    layout::Rect,
    text::{Line, Span},
};

use crate::{
    action::plan::{mask_document, to_yaml},
    cluster::{NodeId, ServiceId, Subject},
    config::Slot,
    session::Token,
    ui::{
        app::cluster::Cluster,
        chrome::{clear, footer::said, frame_of},
        input::actions::{Act, KeyContext, Needs},
        popup::{
            behaviour::{Behaviour, Reaction, redraw, title},
            describe::{
                self,
                compare::{self, Comparison},
            },
            scroll::{Scroll, scroll_keys, scrolled},
            stats,
        },
        screen::below::Below,
        table::rows::Moving,
        widget::text,
    },
};

/// An object's API representation, or the error from fetching it.
pub type DocumentResult = Result<Box<serde_json::Value>, String>;

/// The content of a page.
#[derive(Debug)]
pub enum PageKind {
    /// Details of an object. Most come from the live model, and the rest from `document`.
    Describe { subject: Subject, document: Option<DocumentResult>, token: Token },
    /// The impact of losing a node, computed from the live model.
    Blast(NodeId),
    /// Whether one service can reach another.
    Reach(ServiceId, ServiceId),
    /// A diff of two configs.
    Compare(Box<Comparison>),
    /// Content that is regenerated from the cluster on every frame.
    Live(fn(&Cluster, usize) -> Vec<Line<'static>>),
    /// A comparison of software versions across nodes.
    Versions,
    /// skep's API usage and performance.
    Stats,
    /// An object's API representation, shown as YAML.
    Yaml { value: Option<DocumentResult>, token: Token },
}

/// A scrollable, read-only popup that fills the screen.
#[derive(Debug)]
pub struct Page {
    pub title: String,
    pub kind: PageKind,
    pub scroll: Scroll,
    /// Whether sensitive values are shown unmasked.
    pub reveal: bool,
}

impl Page {
    /// Creates a page that is scrolled to the top, with sensitive values masked.
    pub fn new(title: String, kind: PageKind) -> Self {
        Self { title, kind, scroll: Scroll::default(), reveal: false }
    }

    /// Returns the node's ID if this page describes a node.
    pub fn node(&self) -> Option<NodeId> {
        match &self.kind {
            PageKind::Describe { subject: Subject::Node(id), .. } => Some(id.clone()),
            _ => None,
        }
    }

    /// Returns the object that this page is about, if any.
    fn subject(&self) -> Option<Subject> {
        match &self.kind {
            PageKind::Describe { subject, .. } => Some(subject.clone()),
            PageKind::Blast(id) => Some(Subject::Node(id.clone())),
            PageKind::Yaml { .. }
            | PageKind::Stats
            | PageKind::Live(_)
            | PageKind::Versions
            | PageKind::Reach(..)
            | PageKind::Compare(_) => None,
        }
    }
}

impl Behaviour for Page {
    fn key(&mut self, key: &KeyEvent, below: Below<'_>) -> Reaction {
        let cluster = below.cluster;
        let Some(action) = cluster.settings.keymap.of(KeyContext::Page, key) else {
            let key = *key;
            return Reaction::stays_then(move |host| {
                host.cluster_mut().say_no_key(&key, KeyContext::Page);
            });
        };
        match action.act {
            Act::Reveal => self.reveal = !self.reveal,
            Act::Redraw => return redraw(),
            Act::Yaml => {
                let subject = self.subject();
                return Reaction::done_then(move |host| {
                    if let Some(subject) = subject {
                        host.yaml_of(&subject);
                    }
                });
            }
            Act::Compare => {
                if let Some(Subject::Config(id)) = self.subject() {
                    return Reaction::stays_then(move |host| host.compare(&[id]));
                }
            }
            Act::Shell => {
                let subject = self.subject();
                if let Some(id) = subject.and_then(|subject| cluster.model.task_of(&subject)) {
                    return Reaction::stays_then(move |host| host.ask_shell(&id));
                }
                return say("A shell requires a task. Select one first.");
            }
            Act::OpenLogs => {
                let Some(subject) = self.subject() else {
                    return say("No logs are available for this page.");
                };
                return Reaction::done_then(move |host| host.logs_of(subject));
            }
            Act::Help => return Reaction::stays_then(|host| host.help(KeyContext::Page)),
            Act::Back => return Reaction::GivenUp,
            act @ Act::Go(_) => return Reaction::done_then(move |host| host.act(act)),
            Act::Update if matches!(self.subject(), Some(Subject::Stack(_))) => {
                if let Some(Subject::Stack(name)) = self.subject()
                    && !cluster.is_read_only()
                    && !name.is_empty()
                {
                    return Reaction::done_then(move |host| host.ask_files(Some(&name)));
                }
            }
            act if self.scroll.moves(act) => {}
            // Service actions apply to the service that the page describes.
            act => {
                if let Some(Subject::Service(id)) = self.subject()
                    && action.needs == Needs::Service
                {
                    return Reaction::done_then(move |host| host.act_on(act, id));
                }
                return say("This action is available only for services.");
            }
        }
        Reaction::Stays
    }

    fn draw(&self, below: Below<'_>, frame: &mut Frame<'_>, area: Rect) {
        let cluster = below.cluster;
        clear(cluster, frame, area);
        let inner = frame_of(cluster, frame, area, title(cluster, &self.title), true);
        let body = Rect { height: inner.height.saturating_sub(1), ..inner };
        let back = cluster.key_of(Act::Back, KeyContext::Page);
        let mut keys =
            vec![(Some(scroll_keys(cluster, KeyContext::Page)), "scroll"), (back, "back")];
        let reveal = (
            cluster.key_of(Act::Reveal, KeyContext::Page),
            if self.reveal { "hide secrets" } else { "show secrets" },
        );
        let lines = match &self.kind {
            PageKind::Describe { subject, document, .. } => {
                if subject.has_document() {
                    keys.push((cluster.key_of(Act::Yaml, KeyContext::Page), "YAML"));
                    if !matches!(subject, Subject::Secret(_)) {
                        keys.push(reveal);
                    }
                }
                let store = &cluster.model.store;
                let task = cluster.model.task_of(subject);
                if !cluster.is_read_only()
                    && task
                        .and_then(|id| store.task(&id))
                        .is_some_and(|task| store.is_running(task))
                {
                    keys.push((cluster.key_of(Act::Shell, KeyContext::Page), "shell"));
                }
                if matches!(subject, Subject::Service(_)) && !cluster.is_read_only() {
                    keys.push((cluster.key_of(Act::Edit, KeyContext::Page), "edit"));
                }
                if matches!(subject, Subject::Stack(name) if !name.is_empty())
                    && !cluster.is_read_only()
                {
                    keys.push((cluster.key_of(Act::Update, KeyContext::Page), "deploy"));
                }
                if let Subject::Config(id) = subject
                    && let Some(config) = cluster.model.store.config(id.as_str())
                    && compare::predecessor(&cluster.model.store, config).is_some()
                {
                    let key = cluster.key_of(Act::Compare, KeyContext::Page);
                    keys.push((key, "diff with previous"));
                }
                let width = body.width as usize;
                describe::lines(cluster, subject, document.as_ref(), self.reveal, width)
            }
            PageKind::Blast(id) => describe::blast_lines(cluster, id, body.width as usize),
            PageKind::Reach(from, to) => {
                describe::reach::lines(cluster, (from, to), body.width as usize)
            }
            PageKind::Compare(both) => {
                keys.push(reveal);
                compare::lines(cluster, both, self.reveal, body.width as usize)
            }
            PageKind::Versions => describe::versions::lines(cluster, body.width as usize),
            PageKind::Live(lines) => lines(cluster, body.width as usize),
            PageKind::Stats => stats::lines(below),
            PageKind::Yaml { value: None, .. } => {
                vec![Line::styled("loading…", cluster.style(Slot::Dim))]
            }
            PageKind::Yaml { value: Some(Err(why)), .. } => {
                vec![Line::styled(text::clean(why).into_owned(), cluster.style(Slot::Critical))]
            }
            PageKind::Yaml { value: Some(Ok(value)), .. } => {
                keys.push(reveal);
                let shown = if self.reveal {
                    to_yaml(value)
                } else {
                    let mut masked = (**value).clone();
                    mask_document(&mut masked);
                    to_yaml(&masked)
                };
                shown.lines().map(|l| yaml_line(cluster, l)).collect()
            }
        };
        scrolled(frame, body, lines, &self.scroll);
        if self.subject().is_some() {
            keys.push((cluster.key_of(Act::OpenLogs, KeyContext::Page), "logs"));
        }
        keys.push((cluster.key_of(Act::Help, KeyContext::Page), "help"));
        let place = Rect { y: inner.bottom().saturating_sub(1), height: 1, ..inner };
        if let Some(toast) = cluster.toast() {
            return said(cluster, &text::clean(&toast.text), frame, place);
        }
        let mut spans: Vec<Span<'_>> = Vec::new();
        let mut left = place.width as usize;
        for (key, words) in keys {
            let Some(key) = key.filter(|key| !key.is_empty()) else { continue };
            let (key, words) = (format!(" {key} "), format!("{words} "));
            let Some(rest) = left.checked_sub(text::width(&key) + text::width(&words)) else {
                break;
            };
            left = rest;
            spans.push(Span::styled(key, cluster.style(Slot::Key)));
            spans.push(Span::styled(words, cluster.style(Slot::Dim)));
        }
        frame.render_widget(Line::from(spans), place);
    }
}

fn say(why: &'static str) -> Reaction {
    Reaction::stays_then(move |host| host.cluster_mut().say(why))
}

/// Styles a line of YAML, using different colors for the key and the value.
fn yaml_line(cluster: &Cluster, line: &str) -> Line<'static> {
    let clean = text::clean(line).into_owned();
    match clean.split_once(": ") {
        Some((key, value)) if !key.contains('"') => Line::from(vec![
            Span::styled(format!("{key}: "), cluster.style(Slot::Info)),
            Span::styled(value.to_owned(), cluster.style(Slot::Text)),
        ]),
        _ if clean.ends_with(':') => Line::styled(clean, cluster.style(Slot::Info)),
        _ => Line::styled(clean, cluster.style(Slot::Text)),
    }
}
