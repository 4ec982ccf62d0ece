//! Footer messages, shown for a few seconds or until the next keypress.

use crossterm::event::KeyEvent;

use crate::{
    cluster::Timestamp,
    ui::{app::cluster::Cluster, input::actions::KeyContext},
};

/// How long a transient toast is shown, in nanoseconds.
const TOAST_DURATION_NANOS: i64 = 6_000_000_000;
/// Minimum age, in nanoseconds, at which a keypress dismisses a toast. An earlier keypress cannot
/// be a reaction to it.
const MIN_DISPLAY_NANOS: i64 = 400_000_000;
/// Maximum number of sticky toasts in the queue.
const MAX_STICKY_TOASTS: usize = 4;

/// A message in the footer.
#[derive(Debug)]
pub(in crate::ui) struct Toast {
    pub text: String,
    shown_at: Timestamp,
    /// If true, the toast stays until a key is pressed, so that there is time to read instructions.
    sticky: bool,
}

impl Cluster {
    /// Shows a message in the footer for a few seconds.
    pub(in crate::ui) fn show_toast(&mut self, text: impl Into<String>) {
        self.toasts.retain(|toast| toast.sticky);
        self.toasts.push(Toast { text: text.into(), shown_at: self.now, sticky: false });
    }

    /// Shows a message in the footer until a key is pressed. Use this for errors and instructions.
    pub(in crate::ui) fn show_sticky_toast(&mut self, text: impl Into<String>) {
        let text = text.into();
        self.toasts.retain(|toast| toast.sticky && toast.text != text);
        self.toasts.drain(..self.toasts.len().saturating_sub(MAX_STICKY_TOASTS - 1));
        self.toasts.push(Toast { text, shown_at: self.now, sticky: true });
    }

    /// Appends to the current toast instead of replacing it, since it may not have been read yet.
    pub(in crate::ui) fn append_toast(&mut self, text: String) {
        match self.toasts.last_mut() {
            Some(toast) if !toast.text.contains(&text) => toast.text += &format!("; {text}"),
            Some(_) => {}
            None => self.show_sticky_toast(text),
        }
    }

    /// Returns the visible toast, which is the most recent one.
    pub(in crate::ui) fn toast(&self) -> Option<&Toast> {
        self.toasts.last()
    }

    /// Explains why a key that works in another view has no effect in this one.
    pub(in crate::ui) fn show_unbound_key_hint(&mut self, key: &KeyEvent, context: KeyContext) {
        if let Some(action) = self.settings.keymap.lookup_in_any_view(key) {
            self.show_toast(format!(
                "{} is not bound to a key {}",
                action.id,
                context.location_phrase()
            ));
        }
    }

    /// Dismisses the visible toast in response to a keypress. Returns true if one was dismissed.
    pub(in crate::ui) fn dismiss_toast(&mut self) -> bool {
        let now = self.now;
        let dismissed = self
            .toasts
            .pop_if(|toast| toast.shown_at.nanos_until(now) >= MIN_DISPLAY_NANOS)
            .is_some();
        if let Some(next) = self.toasts.last_mut().filter(|_| dismissed) {
            next.shown_at = now;
        }
        dismissed
    }

    /// Removes transient toasts that have expired.
    pub(in crate::ui) fn expire_toasts(&mut self) {
        let now = self.now;
        self.toasts.retain(|toast| {
            toast.sticky || toast.shown_at.nanos_until(now) <= TOAST_DURATION_NANOS
        });
    }
}
