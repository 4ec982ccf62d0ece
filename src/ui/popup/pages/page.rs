//! Full-screen, read-only pages such as describe, YAML, blast radius and stats.

use crossterm::event::KeyEvent;
use ratatui::{
    Frame,
    layout::Rect,
    text::{Line, Span},
};
use skep_action::{
    compose::DriftOverride,
    plan::ServiceHistory,
    spec::{mask_document, to_yaml},
};
use skep_cluster::{Drift, NodeId, Subject};
use skep_config::Slot;
use skep_session::Reply;

use crate::{
    actions::{ACTIONS, Action, ActionKind, KeyContext, Requirement},
    pane::{
        clear, draw_border,
        scroll::{Scroll, scroll_keys},
        search::PageSearch,
    },
    popup::{
        Help, LinePrompt, Popup,
        behavior::{Placement, PopupBehavior, Reaction, redraw, title},
        pages::{export::ExportPage, plugin_output::PluginOutput, stats},
        request::{OperatorRequest, PopupRequest},
    },
    screen::{
        availability::{has_stopped_service, is_rotation},
        describe::{
            self, DocumentResult,
            compare::{self, Comparison},
            yaml_line,
        },
        problems::answer::Trace,
        screen_state::ScreenState,
    },
    state::cluster::Cluster,
    table::rows::Navigable,
    widget::text,
};

/// The content of a page.
#[derive(Debug)]
pub enum PageKind {
    /// Details of an object. Most come from the live model, and the rest from `document`.
    Describe {
        subject: Subject,
        document: Option<DocumentResult>,
        reply: Reply<DocumentResult>,
        /// The stored specs of a service, which are the only record of who changed it.
        history: Reply<Result<Box<ServiceHistory>, String>>,
    },
    /// The impact of losing a node, computed from the live model.
    BlastRadius(NodeId),
    /// The trace of a connection or a request.
    Reach(Trace),
    /// A diff of two configs.
    Compare(Box<Comparison>),
    /// A stack as a Compose file, or a diff of two stacks.
    Export(Box<ExportPage>),
    /// Content that is regenerated from the cluster on every frame.
    Live(fn(&Cluster, usize) -> Vec<Line<'static>>),
    /// A comparison of software versions across nodes.
    Versions,
    /// The output of a plugin.
    Plugin(PluginOutput),
    /// skep's API usage and performance.
    Stats,
    /// An object's API representation, shown as YAML.
    Yaml { subject: Subject, value: Option<DocumentResult>, reply: Reply<DocumentResult> },
}

/// A scrollable, read-only popup that fills the screen.
#[derive(Debug)]
pub struct Page {
    pub title: String,
    pub kind: PageKind,
    pub scroll: Scroll,
    pub search: PageSearch,
    /// Whether sensitive values are shown unmasked.
    pub reveal: bool,
}

impl Page {
    /// Creates a page that is scrolled to the top, with sensitive values masked.
    pub fn new(title: String, kind: PageKind) -> Self {
        Self {
            title,
            kind,
            scroll: Scroll::default(),
            search: PageSearch::default(),
            reveal: false,
        }
    }

    /// Returns the node's ID if this page describes a node.
    pub fn node(&self) -> Option<NodeId> {
        match &self.kind {
            PageKind::Describe { subject: Subject::Node(id), .. } => Some(id.clone()),
            _ => None,
        }
    }

    /// Returns the object that this page is about, if any.
    pub fn subject(&self) -> Option<Subject> {
        match &self.kind {
            PageKind::Describe { subject, .. } | PageKind::Yaml { subject, .. } => {
                Some(subject.clone())
            }
            PageKind::BlastRadius(id) => Some(Subject::Node(id.clone())),
            PageKind::Export(_)
            | PageKind::Plugin(_)
            | PageKind::Stats
            | PageKind::Live(_)
            | PageKind::Versions
            | PageKind::Reach(_)
            | PageKind::Compare(_) => None,
        }
    }

    /// Returns the drift of the stack that this page describes, if a service has drifted.
    fn drift<'c>(&self, cluster: &'c Cluster) -> Option<&'c Drift> {
        let Subject::Stack(name) = self.subject()? else { return None };
        cluster.model.store().drift(&name).filter(|drift| !drift.services.is_empty())
    }

    /// Returns true if `action` has an effect on this page.
    fn offers(&self, action: &Action, cluster: &Cluster) -> bool {
        if !action.contexts.contains(&KeyContext::Page) || action.writes && cluster.is_read_only() {
            return false;
        }
        let subject = self.subject();
        let store = cluster.model.store();
        match (action.kind, &subject) {
            (ActionKind::Reveal, _) => match &self.kind {
                PageKind::Describe { subject, .. } => {
                    subject.is_inspectable() && !matches!(subject, Subject::Secret(_))
                }
                kind => matches!(
                    kind,
                    PageKind::Compare(_) | PageKind::Yaml { .. } | PageKind::Export(_)
                ),
            },
            (ActionKind::CopyPage, Some(_)) => self.drift(cluster).is_some(),
            (ActionKind::CopyPage | ActionKind::SavePage, _) => {
                matches!(&self.kind, PageKind::Export(page) if page.has_file())
            }
            (ActionKind::FailedRollback, _) => cluster.can_roll_back_action(),
            (ActionKind::NextMatch | ActionKind::PreviousMatch, _) => {
                !self.search.filter.is_empty()
            }
            (ActionKind::MeasureVolumes, _) => self.node().is_some(),
            (_, None) => matches!(action.requires, Requirement::Nothing | Requirement::Rows),
            (ActionKind::Yaml, Some(subject)) => {
                subject.is_inspectable() && !matches!(self.kind, PageKind::Yaml { .. })
            }
            (ActionKind::Compare, Some(subject)) => matches!(subject, Subject::Config(_)),
            (ActionKind::Shell, Some(Subject::Node(_))) => true,
            (ActionKind::Shell, Some(subject)) => cluster.model.shell_task(subject).is_some(),
            (ActionKind::Update, Some(Subject::Stack(name))) => !name.is_empty(),
            (ActionKind::Start, Some(Subject::Service(_))) => {
                has_stopped_service(subject.as_slice(), store)
            }
            (act, Some(subject)) if action.requires == Requirement::Service => {
                subject.service().is_some() || is_rotation(act, Some(subject))
            }
            _ => true,
        }
    }
}

impl PopupBehavior for Page {
    fn receive(&mut self, cluster: &mut Cluster) {
        if let PageKind::Describe { history, .. } = &mut self.kind
            && let Some(history) = history.take()
        {
            let newest = history.ok().and_then(|history| history.versions.into_iter().next());
            cluster.popup_memory.newest_spec = newest;
        }

        match &mut self.kind {
            PageKind::Describe { document, reply, .. }
            | PageKind::Yaml { value: document, reply, .. } => {
                if let Some(result) = reply.take() {
                    *document = Some(result);
                }
            }
            PageKind::Reach(trace) => trace.receive(cluster.model.live()),
            PageKind::Compare(comparison) => comparison.receive(),
            PageKind::Export(export) => export.receive(),
            _ => {}
        }
    }

    fn key(&mut self, key: &KeyEvent, view_state: ScreenState<'_>) -> Reaction {
        let cluster = view_state.cluster;
        let keymap = cluster.settings.keymap.for_subject(self.subject().as_ref());
        let Some(action) = keymap.lookup(KeyContext::Page, key) else {
            return Reaction::stay_and(PopupRequest::ShowUnboundKey(*key));
        };
        match action.kind {
            ActionKind::Reveal => self.reveal = !self.reveal,
            ActionKind::Redraw => return redraw(),
            ActionKind::Yaml if matches!(self.kind, PageKind::Yaml { .. }) => {}
            ActionKind::Yaml => {
                if let Some(subject) = self.subject() {
                    return Reaction::stay_and(PopupRequest::OpenYaml(subject));
                }
            }
            ActionKind::Compare => {
                if let Some(Subject::Config(id)) = self.subject() {
                    return Reaction::stay_and(PopupRequest::CompareConfig(id));
                }
            }
            ActionKind::MeasureVolumes => {
                let Some(node) = self.node() else {
                    return toast("Open a node's page to measure its disk.");
                };
                return Reaction::stay_and(PopupRequest::MeasureDisk(node));
            }
            ActionKind::Shell => {
                let subject = self.subject().unwrap_or(Subject::Other);
                return Reaction::stay_and(PopupRequest::ActOnSubject(ActionKind::Shell, subject));
            }
            act @ (ActionKind::CopyPage | ActionKind::SavePage) => {
                if let Some(drift) = self.drift(cluster).filter(|_| act == ActionKind::CopyPage) {
                    let text = DriftOverride::new(drift, cluster.model.store(), false).text;
                    return Reaction::stay_and(PopupRequest::Copy {
                        text,
                        description: "the drift".into(),
                        note: "Sensitive values are masked.",
                    });
                }
                return match &self.kind {
                    PageKind::Export(page) if act == ActionKind::SavePage => page.save(),
                    PageKind::Export(page) => page.copy(self.reveal),
                    _ => toast("This page has no Compose file."),
                };
            }
            ActionKind::OpenLogs => {
                let Some(subject) = self.subject() else {
                    return toast("No logs are available for this page.");
                };
                return Reaction::close_and(PopupRequest::OpenLogs(subject));
            }
            ActionKind::Help => {
                let offered = ACTIONS.iter().filter(|action| self.offers(action, cluster));
                let help =
                    Help::for_page(&self.title, self.subject(), offered.map(|a| a.kind).collect());
                return Reaction::stay_and(PopupRequest::OpenHelp(help));
            }
            ActionKind::Filter => {
                let prompt = Popup::Line(LinePrompt::page_search(&self.search.filter.text));
                return Reaction::stay_and(PopupRequest::Open(Box::new(prompt)));
            }
            ActionKind::NextMatch => self.search.step(1),
            ActionKind::PreviousMatch => self.search.step(-1),
            ActionKind::Back if !self.search.filter.text.is_empty() => {
                self.search = PageSearch::default()
            }
            ActionKind::Back => return Reaction::Cancel,
            act @ ActionKind::FailedRollback => {
                return Reaction::stay_and(PopupRequest::Act(act));
            }
            act @ ActionKind::GoTo(_) => return Reaction::close_and(PopupRequest::Act(act)),
            ActionKind::Update if matches!(self.subject(), Some(Subject::Stack(_))) => {
                if let Some(Subject::Stack(name)) = self.subject()
                    && !cluster.is_read_only()
                    && !name.is_empty()
                {
                    return Reaction::close_and(OperatorRequest::PromptForFiles(name.to_string()));
                }
            }
            act if is_rotation(act, self.subject().as_ref()) => {
                if cluster.is_read_only() {
                    return toast("Read-only: changes are disabled.");
                }
                if let Some(subject) = self.subject() {
                    let opens_editor = act == ActionKind::Edit;
                    return Reaction::close_and(OperatorRequest::RotateContent {
                        subject,
                        opens_editor,
                    });
                }
            }
            act if self.scroll.navigate(act) => {}
            // Service actions apply to the page's service, or to the service of its task.
            act => {
                if let Some(Subject::Service(id) | Subject::Task(_, id)) = self.subject()
                    && action.requires == Requirement::Service
                {
                    return Reaction::close_and(PopupRequest::ActOnService(act, id));
                }
                return toast("This action is available only for services.");
            }
        }
        Reaction::Stay
    }

    fn placement(&self) -> Placement {
        Placement::BelowStrip
    }

    fn draw(&self, view_state: ScreenState<'_>, frame: &mut Frame<'_>, area: Rect) {
        let cluster = view_state.cluster;
        clear(cluster, frame, area);
        let inner = draw_border(cluster, frame, area, title(cluster, &self.title), true);
        let body = Rect { height: inner.height.saturating_sub(1), ..inner };
        let back = cluster.key_for(ActionKind::Back, KeyContext::Page);
        let mut keys =
            vec![(Some(scroll_keys(cluster, KeyContext::Page)), "scroll"), (back, "back")];
        let reveal = (
            cluster.key_for(ActionKind::Reveal, KeyContext::Page),
            if self.reveal { "hide" } else { "reveal" },
        );
        let lines = match &self.kind {
            PageKind::Describe { subject, document, .. } => {
                if subject.is_inspectable() {
                    keys.push((cluster.key_for(ActionKind::Yaml, KeyContext::Page), "YAML"));
                    if !matches!(subject, Subject::Secret(_)) {
                        keys.push(reveal);
                    }
                }
                if matches!(subject, Subject::Stack(name) if !name.is_empty()) {
                    keys.push((
                        cluster.key_for(ActionKind::Yaml, KeyContext::Page),
                        "Compose file",
                    ));
                }
                if self.drift(cluster).is_some() {
                    keys.push((
                        cluster.key_for(ActionKind::CopyPage, KeyContext::Page),
                        "copy drift",
                    ));
                }
                if !cluster.is_read_only() && cluster.model.shell_task(subject).is_some() {
                    let keymap = cluster.settings.keymap.for_subject(Some(subject));
                    keys.push((keymap.first_key(ActionKind::Shell, KeyContext::Page), "shell"));
                }
                if matches!(subject, Subject::Service(_)) && !cluster.is_read_only() {
                    keys.push((cluster.key_for(ActionKind::Edit, KeyContext::Page), "edit"));
                }
                if matches!(subject, Subject::Stack(name) if !name.is_empty())
                    && !cluster.is_read_only()
                {
                    keys.push((cluster.key_for(ActionKind::Update, KeyContext::Page), "deploy"));
                }
                if let Subject::Config(id) = subject
                    && let Some(config) = cluster.model.store().config(id.as_str())
                    && compare::predecessor(cluster.model.store(), config).is_some()
                {
                    let key = cluster.key_for(ActionKind::Compare, KeyContext::Page);
                    keys.push((key, "diff with previous"));
                }
                let width = body.width as usize;
                describe::lines(cluster, subject, document.as_ref(), self.reveal, width)
            }
            PageKind::BlastRadius(id) => {
                describe::blast_radius_lines(cluster, id, body.width as usize)
            }
            PageKind::Reach(Trace { result, .. }) => {
                describe::connectivity::reach_lines(cluster, result.as_ref(), body.width as usize)
            }
            PageKind::Compare(comparison) => {
                keys.push(reveal);
                compare::lines(cluster, comparison, self.reveal, body.width as usize)
            }
            PageKind::Export(page) => {
                keys.push(reveal);
                if page.has_file() {
                    keys.push((cluster.key_for(ActionKind::CopyPage, KeyContext::Page), "copy"));
                    keys.push((cluster.key_for(ActionKind::SavePage, KeyContext::Page), "save"));
                }
                page.lines(cluster, self.reveal, body.width as usize)
            }
            PageKind::Versions => describe::versions::lines(cluster, body.width as usize),
            PageKind::Live(lines) => lines(cluster, body.width as usize),
            PageKind::Plugin(output) => output.lines(cluster, body.width as usize),
            PageKind::Stats => stats::lines(view_state),
            PageKind::Yaml { value: None, .. } => {
                vec![Line::styled("loading…", cluster.style(Slot::Dim))]
            }
            PageKind::Yaml { value: Some(Err(message)), .. } => {
                vec![Line::styled(text::clean(message).into_owned(), cluster.style(Slot::Critical))]
            }
            PageKind::Yaml { value: Some(Ok(value)), .. } => {
                keys.push(reveal);
                let yaml = if self.reveal {
                    to_yaml(value)
                } else {
                    let mut masked = (**value).clone();
                    mask_document(&mut masked);
                    to_yaml(&masked)
                };
                yaml.lines().map(|l| yaml_line(cluster, l)).collect()
            }
        };
        let status = self.search.draw(frame, body, lines, &self.scroll);
        if let Some(status) = &status {
            let pattern =
                format!("/{}", text::truncate(&text::clean(&self.search.filter.text), 24));
            keys.splice(
                ..0,
                [
                    (Some(pattern), status.as_str()),
                    (cluster.key_for(ActionKind::NextMatch, KeyContext::Page), "next"),
                ],
            );
        }
        if self.subject().is_some() {
            keys.push((cluster.key_for(ActionKind::OpenLogs, KeyContext::Page), "logs"));
        }
        keys.push((cluster.key_for(ActionKind::Help, KeyContext::Page), "help"));
        keys.push((cluster.key_for(ActionKind::Filter, KeyContext::Page), "search"));
        let footer = Rect { y: inner.bottom().saturating_sub(1), height: 1, ..inner };
        let mut spans: Vec<Span<'_>> = Vec::new();
        let mut remaining = footer.width as usize;
        for (key, label) in keys {
            let Some(key) = key.filter(|key| !key.is_empty()) else { continue };
            let key = format!(" {key} ");
            let label = format!("{label} ");
            let Some(rest) = remaining.checked_sub(text::width(&key) + text::width(&label)) else {
                break;
            };
            remaining = rest;
            spans.push(Span::styled(key, cluster.style(Slot::Key)));
            spans.push(Span::styled(label, cluster.style(Slot::Dim)));
        }
        frame.render_widget(Line::from(spans), footer);
    }
}

fn toast(message: &'static str) -> Reaction {
    Reaction::stay_and(PopupRequest::ShowToast(message.into()))
}
