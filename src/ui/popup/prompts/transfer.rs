//! The arguments of a backup, a restore, a move or an image copy, as they are typed in the palette.

use std::path::PathBuf;

use skep_action::plan::transfer::{BackupMode, CopyChoice, TransferRequest};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TransferKind {
    Backup,
    Restore,
    Move,
    Image,
}

/// The words of a command that have not been interpreted yet.
struct Words(Vec<String>);

impl Words {
    fn take_flag(&mut self, flag: &str) -> bool {
        let index = self.0.iter().position(|word| word == flag);
        index.map(|index| self.0.remove(index)).is_some()
    }

    fn take_option(&mut self, flag: &str) -> Option<String> {
        let index = self.0.windows(2).position(|pair| pair[0] == flag)?;
        self.0.drain(index..index + 2).next_back()
    }
}

impl TransferKind {
    /// Returns the kind whose action has the ID `verb`.
    pub fn from_verb(verb: &str) -> Option<Self> {
        match verb {
            "backup" => Some(Self::Backup),
            "restore" => Some(Self::Restore),
            "move" => Some(Self::Move),
            "copy-image" => Some(Self::Image),
            _ => None,
        }
    }

    fn usage(self) -> &'static str {
        match self {
            Self::Backup => " NAME FILE [--stop | --live] [--node NODE] [--stale]",
            Self::Restore => {
                " NAME FILE [--replace] [--node NODE] [--stale] [--strip-components N]"
            }
            Self::Move => " SERVICE NODE [--from NODE], or SERVICE --undo after an interruption",
            Self::Image => " IMAGE [NODE…] [--from NODE]",
        }
    }

    /// Interprets `words`. `expand` resolves a leading `~` in a path.
    ///
    /// # Errors
    /// Returns a message for the user if the words don't match the command's usage.
    pub fn parse(
        self,
        words: Vec<String>,
        expand: impl Fn(&str) -> PathBuf,
    ) -> Result<TransferRequest, String> {
        let mut words = Words(words);
        // The flags that the commands need for these arguments are accepted too.
        while words.take_flag("--to") || words.take_flag("-o") {}
        let node = match self {
            Self::Backup | Self::Restore => words.take_option("--node"),
            Self::Move | Self::Image => words.take_option("--from"),
        };
        let mode = match self {
            Self::Backup if words.take_flag("--stop") => BackupMode::Stop,
            Self::Backup if words.take_flag("--live") => BackupMode::Live,
            _ => BackupMode::Unused,
        };
        let replace = self == Self::Restore && words.take_flag("--replace");
        let undo = self == Self::Move && words.take_flag("--undo");
        let file = |path: &String| Some(expand(path));
        let usage = || Err(format!("Enter{}.", self.usage()));
        let allows_stale =
            matches!(self, Self::Backup | Self::Restore) && words.take_flag("--stale");
        let strip = (self == Self::Restore).then(|| words.take_option("--strip-components"));
        let Ok(strip) = strip.flatten().map(|count| count.parse()).transpose() else {
            return usage();
        };
        let copy = |volume: &String| CopyChoice {
            volume: volume.clone(),
            node: node.clone(),
            allows_stale,
        };
        Ok(match (self, words.0.as_slice()) {
            (_, words) if words.iter().any(|word| word.starts_with('-')) => return usage(),
            (Self::Backup, [volume, path]) => {
                TransferRequest::Backup { copy: copy(volume), mode, output: file(path) }
            }
            (Self::Restore, [volume, path]) => {
                TransferRequest::Restore { copy: copy(volume), replace, strip, input: file(path) }
            }
            (Self::Move, [service] | [service, _]) if undo => {
                TransferRequest::UndoMove { service: service.clone() }
            }
            (Self::Move, [service, to]) => {
                TransferRequest::Move { service: service.clone(), from: node, to: to.clone() }
            }
            (Self::Image, [image, to @ ..]) => {
                TransferRequest::CopyImage { image: image.clone(), from: node, to: to.to_vec() }
            }
            _ => return usage(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_accept_the_flags_that_choose_a_copy_or_a_layout() {
        let parse = |kind: TransferKind, line: &str| {
            kind.parse(line.split(' ').map(String::from).collect(), |path| path.into())
        };
        let copy = CopyChoice { volume: "data".into(), node: None, allows_stale: true };
        assert_eq!(
            parse(TransferKind::Restore, "data a.tar --stale --strip-components 2"),
            Ok(TransferRequest::Restore {
                copy,
                replace: false,
                strip: Some(2),
                input: Some("a.tar".into())
            })
        );
        assert!(parse(TransferKind::Restore, "data a.tar --strip-components x").is_err());
        assert_eq!(
            parse(TransferKind::Move, "db n2 --from n1"),
            Ok(TransferRequest::Move {
                service: "db".into(),
                from: Some("n1".into()),
                to: "n2".into()
            })
        );
    }
}
