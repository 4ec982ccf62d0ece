//! The page that shows a stack as a Compose file, or the difference between two stacks.

use ratatui::text::Line;
use skep_action::compose::{ConfigStyle, StackDiff, StackSource};
use skep_config::Slot;
use skep_session::{Reply, Session};

use crate::{
    popup::{ArgumentForm, Popup, Reaction, request::PopupRequest},
    screen::describe::yaml_line,
    state::cluster::Cluster,
    widget::{diff, text},
};

/// Maximum number of lines to show. They are laid out on every frame.
const MAX_LINES: usize = 10_000;

/// The export of one stack, or the comparison of two.
#[derive(Debug)]
pub struct ExportPage {
    reply: Reply<Result<Vec<StackSource>, String>>,
    content: Content,
}

/// Each array holds the masked form, followed by the revealed form.
#[derive(Debug)]
enum Content {
    Loading,
    Failed(String),
    File { stack: String, texts: [String; 2] },
    Diff { stacks: [String; 2], diffs: [StackDiff; 2] },
}

impl ExportPage {
    pub(crate) fn read(stacks: Vec<String>, cluster: &mut Cluster) -> Self {
        Self { reply: cluster.call(Session::stack_sources, stacks), content: Content::Loading }
    }

    pub(super) fn receive(&mut self) {
        let Some(result) = self.reply.take() else { return };
        self.content = match result.as_deref() {
            Ok([old, new]) => Content::Diff {
                stacks: [old.stack.clone(), new.stack.clone()],
                diffs: [false, true].map(|reveal| old.diff(new, reveal)),
            },
            Ok([source, ..]) => Content::File {
                stack: source.stack.clone(),
                texts: [&source.masked(), source]
                    .map(|source| source.export(ConfigStyle::External).text),
            },
            Ok([]) => return,
            Err(reason) => Content::Failed(reason.clone()),
        };
    }

    pub(crate) fn has_file(&self) -> bool {
        matches!(self.content, Content::File { .. })
    }

    /// Copies the Compose file as it is shown.
    pub(crate) fn copy(&self, reveal: bool) -> Reaction {
        let Content::File { texts, .. } = &self.content else { return Reaction::Stay };
        let text = texts[usize::from(reveal)].clone();
        let note = if text == texts[1] { "" } else { "Sensitive values are masked." };
        Reaction::stay_and(PopupRequest::Copy {
            text,
            description: "the Compose file".into(),
            note,
        })
    }

    /// Opens the form that saves the Compose file.
    pub(crate) fn save(&self) -> Reaction {
        let Content::File { stack, texts } = &self.content else { return Reaction::Stay };
        let form = Box::new(ArgumentForm::export(stack, texts.clone()));
        Reaction::stay_and(PopupRequest::Open(Box::new(Popup::Arguments(form))))
    }

    pub(crate) fn lines(
        &self,
        cluster: &Cluster,
        reveal: bool,
        width: usize,
    ) -> Vec<Line<'static>> {
        let styled = |message: &str, slot: Slot| {
            let message = text::clean(message);
            let lines = text::wrap_words(&message, width.max(20));
            lines.map(|line| Line::styled(line.to_owned(), cluster.style(slot))).collect::<Vec<_>>()
        };
        let mut lines = Vec::new();
        match &self.content {
            Content::Loading => return styled("loading…", Slot::Dim),
            Content::Failed(reason) => return styled(reason, Slot::Critical),
            Content::File { texts, .. } => {
                for line in texts[usize::from(reveal)].lines().take(MAX_LINES + 1) {
                    if line.starts_with('#') {
                        lines.extend(styled(line, Slot::Warn))
                    } else {
                        lines.push(yaml_line(cluster, line))
                    }
                }
            }
            Content::Diff { stacks: [old, new], diffs } => {
                let StackDiff { lines: changes, changed_configs } = &diffs[usize::from(reveal)];
                lines.extend(styled(&format!("- {old}"), Slot::Removed));
                lines.extend(styled(&format!("+ {new}"), Slot::Added));
                if !changed_configs.is_empty() {
                    let message =
                        format!("Configs with different content: {}", changed_configs.join(", "));
                    lines.extend(styled(&message, Slot::Warn));
                }
                lines.push(Line::default());
                if changes.is_empty() {
                    lines.extend(styled("The Compose files are identical.", Slot::Dim));
                }
                let shown = &changes[..changes.len().min(MAX_LINES)];
                lines.extend(diff::lines(|slot| cluster.style(slot), shown, width));
            }
        }
        if lines.len() > MAX_LINES {
            lines.truncate(MAX_LINES);
            lines.extend(styled("The rest is not shown. Run skep stack export.", Slot::Dim));
        }
        lines
    }
}
