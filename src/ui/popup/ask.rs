//! Prompts for the argument of an action: a replica count, an image or node labels.

use crossterm::event::{KeyCode, KeyEvent};
use ratatui::{
    Frame,
    layout::Rect,
    text::{Line, Span},
};

use crate::{
    action::plan::{
        Change, NodeChange, ScaleTo, Target, changed_labels, parse_labels, without_old_digest,
    },
    cluster::{Mode, Service, Store},
    config::Slot,
    session::Token,
    ui::{
        app::cluster::Cluster,
        chrome::popup,
        input::{
            actions::{Act, KeyContext},
            line_editor::LineEditor,
        },
        popup::{
            behaviour::{Behaviour, Host, Reaction, input_spans, lines_at, title},
            plan::wrap,
        },
        screen::below::Below,
        widget::text,
    },
};

/// The kind of value that a prompt asks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Asking {
    /// A service's replica count.
    Scale,
    /// A service's image.
    Image,
    /// A node's labels.
    Labels,
}

/// A prompt for the argument of an action.
#[derive(Debug)]
pub struct Ask {
    pub asking: Asking,
    /// The objects that the action applies to.
    pub targets: Vec<Target>,
    pub title: String,
    /// The value that the prompt was prefilled with.
    pub shown: String,
    pub input: LineEditor,
    /// The error from parsing the input or fetching the targets.
    pub error: Option<String>,
    /// Identifies the pending request for the targets' specs.
    pub waiting: Option<Token>,
}

/// Maximum number of rows for an error message.
const WRONG: usize = 4;

impl Ask {
    /// Parses the input into a change.
    fn change(&self) -> Result<Change, String> {
        let text = self.input.text().trim();
        match self.asking {
            Asking::Scale => ScaleTo::parse(text).map(Change::Scale),
            Asking::Image if text.is_empty() => Err("Enter an image, such as api:1.9".into()),
            Asking::Image => Ok(Change::Image(text.to_owned())),
            Asking::Labels => {
                let shown = parse_labels(&self.shown)?;
                let labels = changed_labels(&shown, parse_labels(text)?);
                Ok(Change::Node(NodeChange::Labels(labels)))
            }
        }
    }

    /// Returns true if the input is still the prefilled value but the service has since changed.
    /// Submitting it would revert that change by accident. Updates `shown`, so it warns only once.
    fn is_overtaken(&mut self, store: &Store) -> bool {
        if self.asking == Asking::Labels || self.input.text() != self.shown {
            return false;
        }
        let services = self.targets.iter().filter_map(|one| store.service(one.service()?));
        let now = value_of(self.asking, services);
        now != std::mem::replace(&mut self.shown, now.clone())
    }
}

/// Returns the value to prefill a prompt with, or an empty string if the services disagree.
pub(in crate::ui) fn value_of<'s>(
    asking: Asking,
    services: impl Iterator<Item = &'s Service>,
) -> String {
    let mut values: Vec<String> = services
        .map(|service| match (asking, &service.mode) {
            (Asking::Image | Asking::Labels, _) => service.image.to_string(),
            (Asking::Scale, Mode::Replicated(n)) => n.to_string(),
            (Asking::Scale, Mode::ReplicatedJob { total, .. }) => total.to_string(),
            (Asking::Scale, _) => String::new(),
        })
        .collect();
    values.dedup();
    if values.len() == 1 { values.remove(0) } else { String::new() }
}

impl Behaviour for Ask {
    fn key(&mut self, key: &KeyEvent, below: Below<'_>) -> Reaction {
        let cluster = below.cluster;
        let act = cluster.settings.keymap.of(KeyContext::Prompt, key).map(|action| action.act);
        match key.code {
            KeyCode::Esc => return Reaction::GivenUp,
            _ if act == Some(Act::Edit) && self.asking == Asking::Image => {
                if let [Target::Service(one)] = self.targets.as_slice() {
                    let one = one.clone();
                    return Reaction::stays_then(move |host| host.edit(one));
                }
                self.error = Some("You can edit only one service at a time.".into());
            }
            KeyCode::Enter if self.waiting.is_none() && self.is_overtaken(cluster.model.live()) => {
                let now = match self.shown.as_str() {
                    "" => "The values now differ".to_owned(),
                    now => format!("The value is now {now}"),
                };
                self.error = Some(format!("Changed in the meantime. {now}."));
            }
            KeyCode::Enter if self.waiting.is_none() => match self.change() {
                Err(why) => self.error = Some(why),
                Ok(change) => {
                    self.error = None;
                    let targets = self.targets.clone();
                    return Reaction::stays_then(move |host| {
                        let names = host.cluster_mut().names_of_targets(&targets);
                        host.read_and_plan(targets, &names, change);
                    });
                }
            },
            _ => {
                if self.input.key(key) {
                    self.error = None;
                }
            }
        }
        Reaction::Stays
    }

    fn paste(&mut self, text: &str) -> Reaction {
        self.input.insert(text);
        Reaction::Stays
    }

    fn give_up(&mut self, host: &mut dyn Host) {
        host.cluster_mut().operations.pending = None;
    }

    fn draw(&self, below: Below<'_>, frame: &mut Frame<'_>, _: Rect) {
        let cluster = below.cluster;
        let width = 72.min(frame.area().width);
        let names = match self.targets.as_slice() {
            [] | [_] => Vec::new(),
            many => wrap(&text::clean(&cluster.each_name(many)), width.saturating_sub(4).into()),
        };
        let rows = names.len().min(frame.area().height.saturating_sub(5).into());
        let wrong = self.error.as_ref().map_or_else(Vec::new, |error| {
            let room = width.saturating_sub(4) as usize;
            let error = text::clean(error).into_owned();
            let error = text::wrapped(&error, room).take(WRONG);
            error
                .map(|line| Line::styled(format!(" {line}"), cluster.style(Slot::Critical)))
                .collect()
        });
        let height = 4 + rows as u16 + wrong.len().max(1) as u16;
        let inner = popup(cluster, frame, width, height, title(cluster, &self.title));
        let names = names.into_iter().take(rows);
        let names = names.map(|line| Line::styled(format!(" {line}"), cluster.style(Slot::Text)));
        let word = match self.asking {
            Asking::Scale => " replicas: ",
            Asking::Image => " image: ",
            Asking::Labels => " labels: ",
        };
        let mut line = vec![Span::styled(word, cluster.style(Slot::Dim))];
        let room = inner.width.saturating_sub(word.len() as u16);
        line.extend(input_spans(cluster, &self.input, room));
        let below = match (self.waiting, self.asking) {
            (Some(_), _) => Line::styled(" loading…", cluster.style(Slot::Busy)),
            (_, Asking::Labels) => {
                let said = " space-separated key=value pairs; omitted labels are removed";
                Line::styled(said, cluster.style(Slot::Dim))
            }
            (_, Asking::Scale) => {
                Line::styled(" a count, or a change such as +2 or -1", cluster.style(Slot::Dim))
            }
            (_, Asking::Image) if leaves_digest_out(cluster, self) => {
                let said = " the digest belongs to the old tag and will be dropped";
                Line::styled(said, cluster.style(Slot::Warn))
            }
            (_, Asking::Image) => match cluster.key_of(Act::Edit, KeyContext::Prompt) {
                Some(key) => Line::from(vec![
                    Span::styled(format!(" {key} "), cluster.style(Slot::Key)),
                    Span::styled("edit the full spec as YAML", cluster.style(Slot::Dim)),
                ]),
                None => Line::default(),
            },
        };
        let keys = Line::from(vec![
            Span::styled(" Enter ", cluster.style(Slot::Key)),
            Span::styled("show plan  ", cluster.style(Slot::Dim)),
            Span::styled("Esc ", cluster.style(Slot::Key)),
            Span::styled("back", cluster.style(Slot::Dim)),
        ]);
        let below = if wrong.is_empty() { vec![below] } else { wrong };
        let lines = names.chain([Line::from(line)]).chain(below).chain([keys]);
        lines_at(frame, inner, lines.collect());
    }
}

/// Returns true if the input combines a new tag with the digest of the current image.
fn leaves_digest_out(cluster: &Cluster, ask: &Ask) -> bool {
    let mut now = ask.targets.iter().filter_map(|target| {
        cluster.model.live().service(target.service()?).map(|service| &*service.image)
    });
    now.any(|image| without_old_digest(image, ask.input.text().trim()).is_some())
}
