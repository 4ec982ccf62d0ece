//! Footer messages, shown for a few seconds or until the next keypress.

use crossterm::event::KeyEvent;

use crate::{
    cluster::Timestamp,
    ui::{app::cluster::Cluster, input::actions::KeyContext},
};

/// How long a transient toast is shown, in nanoseconds.
const STANDS: i64 = 6_000_000_000;
/// Minimum age, in nanoseconds, at which a keypress dismisses a toast. An earlier keypress cannot
/// be a reaction to it.
const READ: i64 = 400_000_000;
/// Maximum number of sticky toasts in the queue.
const MOST: usize = 4;

/// A message in the footer.
#[derive(Debug)]
pub(in crate::ui) struct Toast {
    pub text: String,
    said: Timestamp,
    /// If true, the toast stays until a key is pressed, so that there is time to read instructions.
    stays: bool,
}

impl Cluster {
    /// Shows a message in the footer for a few seconds.
    pub(in crate::ui) fn say(&mut self, text: impl Into<String>) {
        self.toasts.retain(|toast| toast.stays);
        self.toasts.push(Toast { text: text.into(), said: self.now, stays: false });
    }

    /// Shows a message in the footer until a key is pressed. Use this for errors and instructions.
    pub(in crate::ui) fn say_until_key(&mut self, text: impl Into<String>) {
        let text = text.into();
        self.toasts.retain(|toast| toast.stays && toast.text != text);
        self.toasts.drain(..self.toasts.len().saturating_sub(MOST - 1));
        self.toasts.push(Toast { text, said: self.now, stays: true });
    }

    /// Appends to the current toast instead of replacing it, since it may not have been read yet.
    pub(in crate::ui) fn say_too(&mut self, text: String) {
        match self.toasts.last_mut() {
            Some(toast) if !toast.text.contains(&text) => toast.text += &format!("; {text}"),
            Some(_) => {}
            None => self.say_until_key(text),
        }
    }

    /// Returns the visible toast, which is the most recent one.
    pub(in crate::ui) fn toast(&self) -> Option<&Toast> {
        self.toasts.last()
    }

    /// Explains why a key that works in another view has no effect in this one.
    pub(in crate::ui) fn say_no_key(&mut self, key: &KeyEvent, context: KeyContext) {
        if let Some(action) = self.settings.keymap.elsewhere(key) {
            self.say(format!("{} is not bound to a key {}", action.id, context.place()));
        }
    }

    /// Dismisses the visible toast in response to a keypress. Returns true if one was dismissed.
    pub(in crate::ui) fn pass_toast(&mut self) -> bool {
        let now = self.now;
        let is_read = self.toasts.pop_if(|toast| toast.said.until(now) >= READ).is_some();
        if let Some(next) = self.toasts.last_mut().filter(|_| is_read) {
            next.said = now;
        }
        is_read
    }

    /// Removes transient toasts that have expired.
    pub(in crate::ui) fn age_toasts(&mut self) {
        let now = self.now;
        self.toasts.retain(|toast| toast.stays || toast.said.until(now) <= STANDS);
    }
}
