//! Prompts for the argument of an action: a replica count, an image or node labels.

use std::error::Error;

use crossterm::event::{KeyCode, KeyEvent};
use ratatui::{
    Frame,
    layout::Rect,
    text::{Line, Span},
};
use skep_action::{
    plan::{Change, NodeChange, ScaleTo, Target, diff_labels, parse_labels},
    spec::{image::tagged_name, strip_stale_digest},
};
use skep_cluster::{Mode, Service, Store, Subject, image_parts};
use skep_config::Slot;
use skep_session::lifecycle::{ChangeRequest, Scope};

use crate::{
    actions::{ActionKind, KeyContext},
    pane::{draw_lines, popup},
    popup::{
        WaitGuard,
        behavior::{PopupBehavior, Reaction, input_spans, key_hints, title},
        form::FormPurpose,
        prompts::tag_choices::TagChoices,
        request::OperatorRequest,
    },
    screen::screen_state::ScreenState,
    state::cluster::Cluster,
    widget::{line_editor::LineEditor, text, wrap::wrap},
};

/// The kind of value that a prompt asks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PromptKind {
    /// A service's replica count.
    Scale,
    /// A service's image.
    Image,
    /// A node's labels.
    Labels,
}

/// A prompt for the argument of an action.
#[derive(Debug)]
pub struct ValuePrompt {
    pub kind: PromptKind,
    /// The objects that the action applies to.
    pub targets: Vec<Target>,
    /// How the user has selected the targets.
    pub scope: Scope,
    pub title: String,
    /// The value that the prompt was prefilled with.
    pub initial_value: String,
    pub input: LineEditor,
    /// The error from parsing the input or fetching the targets.
    pub error: Option<String>,
    /// Set while the targets' specs are being read.
    pub pending_request: Option<WaitGuard>,
    /// The tags to choose an image from.
    pub tags: Option<TagChoices>,
}

/// Maximum number of rows for an error message.
const MAX_ERROR_ROWS: usize = 4;
const WIDTH: usize = 72;
const MAX_WIDTH: usize = 120;
/// The width of the borders and the label, and of some room for a longer tag.
const IMAGE_MARGIN: usize = 16;

impl ValuePrompt {
    /// Parses the input into a change.
    fn change(&self) -> Result<Change, Box<dyn Error>> {
        let text = self.input.text().trim();
        match self.kind {
            PromptKind::Scale => Ok(Change::Scale(ScaleTo::parse(text)?)),
            PromptKind::Image if text.is_empty() => Err("Enter an image, such as api:1.9".into()),
            PromptKind::Image => Ok(Change::Image(self.image(text)?)),
            PromptKind::Labels => {
                let initial_value = parse_labels(&self.initial_value)?;
                let labels = diff_labels(&initial_value, parse_labels(text)?);
                Ok(Change::Node(NodeChange::Labels(labels)))
            }
        }
    }

    /// Returns the image that `text` stands for. Docker would take a bare tag such as `1.9` for the
    /// name of an image on Docker Hub.
    fn image(&self, text: &str) -> Result<String, Box<dyn Error>> {
        if text.contains(['/', ':', '@']) || self.initial_value.is_empty() {
            return Ok(text.to_owned());
        }
        let (repository, _) = image_parts(&self.initial_value);
        let listed = self.tags.as_ref().map_or(&[][..], TagChoices::all);
        let is_version = text.trim_start_matches('v').starts_with(|c: char| c.is_ascii_digit());
        if listed.iter().any(|tag| tag == text) {
            Ok(format!("{repository}:{text}"))
        } else if text != repository && listed.iter().any(|tag| tag.contains(text)) {
            Err(format!("{text} is only part of a tag. Choose one with ↓, or type IMAGE:TAG.")
                .into())
        } else if is_version && text != repository {
            Ok(format!("{repository}:{text}"))
        } else {
            Ok(text.to_owned())
        }
    }

    fn filter_tags(&mut self) {
        if let Some(tags) = &mut self.tags {
            tags.set_typed(self.input.text());
        }
    }

    /// Returns true if the input is still the prefilled value but the service has since changed.
    /// Submitting it would revert that change by accident. Updates `initial_value`, so it warns
    /// only once.
    fn is_prefill_outdated(&mut self, store: &Store) -> bool {
        if self.kind == PromptKind::Labels || self.input.text() != self.initial_value {
            return false;
        }
        let services = self.targets.iter().filter_map(|target| store.service(target.service()?));
        let current = current_value(self.kind, services);
        current != std::mem::replace(&mut self.initial_value, current.clone())
    }
}

/// Returns the value to prefill a prompt with, or an empty string if the services disagree.
pub(crate) fn current_value<'s>(
    kind: PromptKind,
    services: impl Iterator<Item = &'s Service>,
) -> String {
    let mut values: Vec<String> = services
        .map(|service| match (kind, &service.mode) {
            // Without its digest, the reference stands for the newest build of the tag.
            (PromptKind::Image | PromptKind::Labels, _) => match service.image.split_once('@') {
                Some(_) => tagged_name(&service.image).unwrap_or_else(|| service.image.to_string()),
                None => service.image.to_string(),
            },
            (PromptKind::Scale, Mode::Replicated(n)) => n.to_string(),
            (PromptKind::Scale, Mode::ReplicatedJob { total, .. }) => total.to_string(),
            (PromptKind::Scale, _) => String::new(),
        })
        .collect();
    values.dedup();
    if values.len() == 1 { values.remove(0) } else { String::new() }
}

impl PopupBehavior for ValuePrompt {
    fn key(&mut self, key: &KeyEvent, below: ScreenState<'_>) -> Reaction {
        let cluster = below.cluster;
        let act = cluster.settings.keymap.lookup(KeyContext::Prompt, key).map(|action| action.kind);
        match key.code {
            KeyCode::Esc => return Reaction::Cancel,
            _ if act == Some(ActionKind::Edit) && self.kind == PromptKind::Image => {
                if let [Target::Service(service_id)] = self.targets.as_slice() {
                    let service = Subject::Service(service_id.clone());
                    return Reaction::stay_and(OperatorRequest::EditService(service));
                }
                self.error = Some("You can edit only one service at a time.".into());
            }
            KeyCode::Up | KeyCode::Down
                if self.tags.as_ref().is_some_and(TagChoices::takes_arrows) =>
            {
                let image =
                    self.tags.as_mut().and_then(|tags| tags.step(key.code == KeyCode::Down));
                if let Some(image) = image {
                    self.input = LineEditor::with_text(&image);
                    self.error = None;
                }
            }
            KeyCode::Tab | KeyCode::Down
                if self.kind == PromptKind::Image && self.pending_request.is_none() =>
            {
                if let [Target::Service(service)] = self.targets.as_slice() {
                    let service = service.clone();
                    let text = self.input.text().trim();
                    let is_typed = !text.is_empty() && text != self.initial_value;
                    let purpose =
                        FormPurpose::Edit { typed_image: is_typed.then(|| text.to_owned()) };
                    return Reaction::stay_and(OperatorRequest::ReadForForm(service, purpose));
                }
                self.error = Some("You can edit only one service at a time.".into());
            }
            KeyCode::Enter
                if self.pending_request.is_none()
                    && self.is_prefill_outdated(cluster.model.live()) =>
            {
                let current = match self.initial_value.as_str() {
                    "" => "The values now differ".to_owned(),
                    current => format!("The value is now {current}"),
                };
                self.error = Some(format!("Changed in the meantime. {current}."));
            }
            KeyCode::Enter if self.pending_request.is_none() => match self.change() {
                Err(error) => self.error = Some(error.to_string()),
                Ok(change) => {
                    self.error = None;
                    let request = ChangeRequest::new(self.scope.clone(), change);
                    return Reaction::stay_and(OperatorRequest::Start(request.into()));
                }
            },
            _ => {
                let before = self.input.text().to_owned();
                if self.input.handle_key(key) {
                    self.error = None;
                }
                if self.input.text() != before {
                    self.filter_tags();
                }
            }
        }
        Reaction::Stay
    }

    fn paste(&mut self, text: &str) -> Reaction {
        self.input.insert(text);
        self.filter_tags();
        Reaction::Stay
    }

    fn receive(&mut self, cluster: &mut Cluster) {
        let store = cluster.model.live();
        if let Some(tags) = &mut self.tags
            && let Some(service) = self.targets.first().and_then(|t| store.service(t.service()?))
            && let Some(result) = tags.reply.take()
        {
            tags.set_result(result, service, store);
        }
    }

    fn draw(&self, below: ScreenState<'_>, frame: &mut Frame<'_>, _: Rect) {
        let cluster = below.cluster;
        // The registry and the path of an image are often longer than a narrow prompt.
        let needed = text::width(&self.initial_value) + IMAGE_MARGIN;
        let is_image = self.kind == PromptKind::Image;
        let width = if is_image { needed.clamp(WIDTH, MAX_WIDTH) } else { WIDTH };
        let width = frame.area().width.min(width as u16);
        let names = match self.targets.as_slice() {
            [] | [_] => Vec::new(),
            many => wrap(&text::clean(&cluster.target_names(many)), width.saturating_sub(4).into()),
        };
        let rows = names.len().min(frame.area().height.saturating_sub(5).into());
        let error_lines = self.error.as_ref().map_or_else(Vec::new, |error| {
            let max_width = width.saturating_sub(4) as usize;
            let error = text::clean(error).into_owned();
            let error = text::wrap_words(&error, max_width).take(MAX_ERROR_ROWS);
            error
                .map(|line| Line::styled(format!(" {line}"), cluster.style(Slot::Critical)))
                .collect()
        });
        let height = 4 + rows as u16 + error_lines.len().max(1) as u16;
        let spare_rows = frame.area().height.saturating_sub(height).into();
        let tags = self.tags.as_ref().filter(|_| spare_rows > 0);
        let tags = tags.map(|tags| tags.lines(cluster, width.saturating_sub(2).into(), spare_rows));
        let tags = tags.unwrap_or_default();
        let height = height + tags.len() as u16;
        let inner = popup(cluster, frame, width, height, title(cluster, &self.title));
        let names = names.into_iter().take(rows);
        let names = names.map(|line| Line::styled(format!(" {line}"), cluster.style(Slot::Text)));
        let label = match self.kind {
            PromptKind::Scale => " replicas: ",
            PromptKind::Image => " image: ",
            PromptKind::Labels => " labels: ",
        };
        let mut line = vec![Span::styled(label, cluster.style(Slot::Dim))];
        let max_width = inner.width.saturating_sub(label.len() as u16);
        line.extend(input_spans(cluster, &self.input, max_width));
        let below = match (&self.pending_request, self.kind) {
            (Some(_), _) => Line::styled(" loading…", cluster.style(Slot::Busy)),
            (_, PromptKind::Labels) => {
                let hint = " space-separated key=value pairs; omitted labels are removed";
                Line::styled(hint, cluster.style(Slot::Dim))
            }
            (_, PromptKind::Scale) => {
                Line::styled(" a count, or a change such as +2 or -1", cluster.style(Slot::Dim))
            }
            (_, PromptKind::Image) if has_stale_digest(cluster, self) => {
                let hint = " the digest belongs to the old tag and will be dropped";
                Line::styled(hint, cluster.style(Slot::Warn))
            }
            (_, PromptKind::Image) if self.targets.len() > 1 => Line::default(),
            (_, PromptKind::Image) => {
                let edit_key = cluster.key_for(ActionKind::Edit, KeyContext::Prompt);
                let mut keys = vec![("Tab", "variables, ports, limits and more")];
                keys.extend(edit_key.as_deref().map(|key| (key, "edit as YAML")));
                key_hints(cluster, &keys)
            }
        };
        let has_choices = tags.len() > 1;
        let keys = [("↑↓", "choose"), ("Enter", "show plan"), ("Esc", "back")];
        let keys = key_hints(cluster, &keys[usize::from(!has_choices)..]);
        let below = if error_lines.is_empty() { vec![below] } else { error_lines };
        let lines = names.chain([Line::from(line)]).chain(tags).chain(below).chain([keys]);
        draw_lines(frame, inner, lines.collect());
    }
}

/// Returns true if the input combines a new tag with the digest of the current image.
fn has_stale_digest(cluster: &Cluster, prompt: &ValuePrompt) -> bool {
    let mut current = prompt.targets.iter().filter_map(|target| {
        cluster.model.live().service(target.service()?).map(|service| &*service.image)
    });
    current.any(|image| strip_stale_digest(image, prompt.input.text().trim()).is_some())
}
