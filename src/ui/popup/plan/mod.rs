//! The popup that shows the outline of any plan and asks for confirmation.

mod alerts;
mod changes;
mod dialog;
mod exclusions;
mod layout;
mod prompt;
mod recheck;
mod sheet;
mod table;
mod versions;

use crossterm::event::{KeyCode, KeyEvent};
use ratatui::{Frame, layout::Rect};
use skep_action::plan::{ConfirmMode, PlanOutline, Suggestion};
use skep_base::text::pluralize;

use crate::{
    actions::{ActionKind, KeyContext},
    pane::scroll::Scroll,
    popup::{
        behavior::{PopupBehavior, Reaction, move_cursor, redraw},
        request::OperatorRequest,
        review::{Response, Review},
    },
    screen::screen_state::ScreenState,
    state::cluster::Cluster,
    widget::text,
};

pub(crate) use self::{
    dialog::{ConfirmDialog, Pinned},
    layout::{PlanLayout, PlanView},
    prompt::ConfirmPrompt,
    recheck::RecheckTimer,
    sheet::PlanSheet,
    versions::VersionsPopup,
};

const MAX_WIDTH: u16 = 110;

/// A popup that shows a plan and asks for confirmation.
#[derive(Debug)]
pub struct PlanPopup {
    review: Box<dyn Review>,
    outline: PlanOutline,
    /// The state of the confirmation prompt. It is hidden if there is nothing to confirm.
    pub prompt: ConfirmPrompt,
    scroll: Scroll,
    /// Explains why the plan appeared without being requested, such as after a conflict.
    notice: Option<String>,
    /// Whether the details are shown.
    is_expanded: bool,
    /// Whether the hints avoid letter keys, which are text while a name is being typed. This is
    /// decided once, so that no hint changes while the popup is open.
    avoids_letters: bool,
    /// The position of the cursor while the user selects the services to exclude.
    selected_service: Option<usize>,
}

impl PlanPopup {
    pub(crate) fn new(review: Box<dyn Review>, notice: Option<String>, cluster: &Cluster) -> Self {
        let outline = review.outline(cluster);
        let prompt = prompt_for(&outline, ConfirmMode::Yes, cluster);
        // Any key that changes the plan may lead to a typed confirmation.
        let avoids_letters = prompt.requires_typing() || !review.keys(cluster).is_empty();
        Self {
            review,
            outline,
            prompt,
            scroll: Scroll::default(),
            notice,
            is_expanded: false,
            avoids_letters,
            selected_service: None,
        }
    }

    /// Replaces the plan if changes in the cluster have made it riskier.
    pub fn refresh(&mut self, cluster: &Cluster) {
        if let Some(notice) = self.review.refresh(cluster) {
            self.respond(Response::Replanned(Some(notice)), cluster);
        }
    }

    fn respond(&mut self, response: Response, cluster: &Cluster) -> Reaction {
        match response {
            Response::React(reaction) => return reaction,
            Response::Refused(reason) => self.notice = Some(reason),
            Response::Replanned(notice) => {
                self.notice = notice.or(self.notice.take());
                self.outline = self.review.outline(cluster);
                // If nothing is left to confirm, a name being typed must not turn into shortcuts.
                self.prompt = prompt_for(&self.outline, self.prompt.confirm.clone(), cluster);
            }
        }
        self.scroll = Scroll::default();
        Reaction::Stay
    }

    /// Handles a key in the list of the services to exclude, whose cursor is at `selected`.
    fn select_exclusions(
        &mut self,
        key: &KeyEvent,
        selected: usize,
        cluster: &Cluster,
    ) -> Reaction {
        if let Some(index) = move_cursor(key, selected, self.review.exclusions().len()) {
            self.selected_service = Some(index);
        } else if matches!(key.code, KeyCode::Enter | KeyCode::Esc) {
            self.selected_service = None;
        } else if key.code == KeyCode::Char(' ')
            && let Some(response) = self.review.toggle_exclusion(selected, cluster)
        {
            return self.respond(response, cluster);
        }
        Reaction::Stay
    }

    /// Returns the keys that change the plan or its layout, each with its label. `details` is the
    /// label of the key that opens them.
    fn key_hints(&self, cluster: &Cluster, details: Option<String>) -> Vec<(String, String)> {
        let mut actions = Vec::from_iter(details.map(|label| (ActionKind::ToggleDiff, label)));
        actions.extend(self.review.keys(cluster));
        actions.extend(self.outline.suggestion.as_ref().map(|suggestion| {
            let label = match suggestion {
                Suggestion::Move(service) => {
                    format!("move {}", cluster.model.names.unique_part(&text::clean(service)))
                }
                Suggestion::CopyImage(_) => "copy the image".to_owned(),
            };
            (ActionKind::FollowSuggestion, label)
        }));
        let hint = |(action, label): (ActionKind, String)| {
            let keys = cluster.settings.keymap.keys(action, KeyContext::Plan);
            let is_typing = self.prompt.requires_typing();
            let chord = keys.split(' ').find(|key| key.len() > 1);
            let any = keys.split(' ').find(|key| !key.is_empty()).filter(|_| !is_typing);
            // The details have the same key in every plan, so that key can't be a letter.
            let avoids_letters = self.avoids_letters || action == ActionKind::ToggleDiff;
            let key = if avoids_letters { chord.or(any) } else { any.or(chord) };
            Some((key?.to_owned(), label))
        };
        actions.into_iter().filter_map(hint).collect()
    }

    /// Returns the label of the key for the details, or `None` if they would add nothing.
    fn details_label(&self, layout: &PlanLayout) -> Option<String> {
        if self.is_expanded {
            Some("summary".to_owned())
        } else if layout.hidden_notes > 0 {
            Some(format!("details ({})", pluralize(layout.hidden_notes, "more note", "more notes")))
        } else {
            layout.has_details.then(|| "details".to_owned())
        }
    }
}

/// Returns an empty prompt for `outline`. It has the mode `fallback` if there is
/// nothing to confirm.
fn prompt_for(outline: &PlanOutline, fallback: ConfirmMode, cluster: &Cluster) -> ConfirmPrompt {
    let mode = outline.confirm_mode(cluster.settings.grant.as_ref()).unwrap_or(fallback);
    ConfirmPrompt { verb: outline.verb, ..ConfirmPrompt::new(mode) }
}

impl PopupBehavior for PlanPopup {
    fn key(&mut self, key: &KeyEvent, below: ScreenState<'_>) -> Reaction {
        let cluster = below.cluster;
        if let Some(selected) = self.selected_service {
            return self.select_exclusions(key, selected, cluster);
        }

        let act = self.prompt.action_for(key, cluster);
        match act {
            Some(ActionKind::ExcludeService) if !self.review.exclusions().is_empty() => {
                self.selected_service = Some(0);
                return Reaction::Stay;
            }
            Some(ActionKind::Back) => return Reaction::Cancel,
            Some(ActionKind::Redraw) => return redraw(),
            Some(ActionKind::ToggleDiff) => {
                self.is_expanded = !self.is_expanded;
                self.scroll = Scroll::default();
                return Reaction::Stay;
            }
            Some(ActionKind::FollowSuggestion) => {
                if let Some(suggestion) = self.outline.suggestion.clone() {
                    return Reaction::close_and(OperatorRequest::FollowSuggestion(suggestion));
                }
            }
            _ => {}
        }
        if let Some(response) = act.and_then(|act| self.review.act(act, cluster)) {
            return self.respond(response, cluster);
        }
        let confirmation = self.prompt.key(key, act, cluster, &mut self.scroll);
        let Some(confirmation) = confirmation.filter(|_| self.outline.confirm.is_some()) else {
            return Reaction::Stay;
        };
        match self.review.confirm(&confirmation, cluster) {
            Ok(response) => self.respond(response, cluster),
            Err(error) => self.prompt.reject(error),
        }
    }

    fn paste(&mut self, text: &str) -> Reaction {
        self.prompt.input.insert(text);
        Reaction::Stay
    }

    fn draw(&self, below: ScreenState<'_>, frame: &mut Frame<'_>, area: Rect) {
        if let Some(selected) = self.selected_service {
            let mut services = self.review.exclusions();
            for (name, _) in &mut services {
                *name = self.outline.short_name(name).to_owned();
            }
            return exclusions::draw(&services, selected, below.cluster, frame, area);
        }

        let cluster = below.cluster;
        let width = area.width.min(MAX_WIDTH);
        let view = PlanView {
            cluster,
            plan: &self.outline,
            notice: self.notice.as_deref(),
            is_expanded: self.is_expanded,
            width: usize::from(width) - 4,
        };
        let mut dialog = ConfirmDialog {
            title: format!("Plan: {}", self.outline.title),
            width,
            lines: Vec::new(),
            scroll: &self.scroll,
            prompt: self.outline.confirm.is_some().then_some(&self.prompt),
            keys: self.key_hints(cluster, None),
        };

        // The hint for the details depends on the layout, and may take a row from it.
        let mut rows = dialog.content_rows(below, area);
        let layout = loop {
            let layout = view.layout(rows);
            dialog.keys = self.key_hints(cluster, self.details_label(&layout));
            let remaining_rows = dialog.content_rows(below, area);
            if remaining_rows >= rows {
                break layout;
            }
            rows = remaining_rows;
        };
        dialog.lines = layout.body;
        dialog.draw_with(Pinned { above: layout.head, below: layout.warnings }, below, frame, area);
    }
}
