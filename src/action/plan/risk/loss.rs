//! The side effects that `--yes` doesn't confirm.

use skep_base::text::{format_duration_exact, name_list};
use skep_cluster::spec::clean_path;

use super::{Advice, Notation, Risk, Severity};

/// A side effect that loses data, may leave it behind, runs a second writer on it or opens access.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Loss {
    /// The harm, in one line.
    pub message: String,
    /// The way to avoid the harm, unless the message has it. Each line ends with the text to paste.
    pub advice: Vec<String>,
}

/// Data that a service uses before a change, and may not use afterward.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DataLoss {
    pub service: String,
    pub cause: LossCause,
    /// The paths of the data in the containers.
    pub paths: Vec<String>,
    /// Where the data is stored, such as `the volume data`.
    pub places: Vec<String>,
    pub advice: Vec<Advice>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LossCause {
    /// Each task gets a new volume.
    Anonymous,
    /// Like [`Self::Anonymous`], but only the replicas that a scale-down removes are affected.
    ScaledDown,
    /// The path leads to other storage afterward, or to none.
    Unmounted,
    /// A task may start on another node.
    MayMove,
    /// No task can start on the node with the data.
    Moves,
    /// The volume is new, so only a later change can separate the service from its data.
    NotPinnedYet,
}

impl Loss {
    /// Creates a loss whose message also states how to avoid it.
    pub fn new(message: String) -> Self {
        Self { message, advice: Vec::new() }
    }
}

impl DataLoss {
    pub(super) fn harm(&self) -> String {
        let service = &self.service;
        let paths = name_list(self.paths.iter().map(String::as_str));
        let places = name_list(self.places.iter().map(String::as_str));
        match self.cause {
            LossCause::Anonymous | LossCause::ScaledDown => {
                format!("{service} loses its data in {paths}, where each task gets a new volume.")
            }
            LossCause::Unmounted => {
                format!("{service} no longer finds its data in {paths}, which stays in {places}.")
            }
            LossCause::MayMove => {
                format!("{service} starts without its data in {places} if it moves.")
            }
            LossCause::Moves => format!("{service} moves away from its data in {places}."),
            LossCause::NotPinnedYet => {
                format!(
                    "A later update can move {service} away from its data in {places}. Once it \
                     runs, a pin must name the node that it runs on."
                )
            }
        }
    }

    /// Returns true if the cause is that a task starts on another node.
    pub fn is_move(&self) -> bool {
        matches!(self.cause, LossCause::MayMove | LossCause::Moves)
    }
}

impl Risk {
    /// Returns the harm and the ways to avoid it, for the risks that keep the two apart.
    pub(super) fn harm_and_advice(&self) -> Option<(String, &[Advice])> {
        match self {
            Self::DataLeft(loss) => Some((loss.harm(), &loss.advice)),
            Self::SecondServer { service, other, mount, advice } => Some((
                format!("{service} and {other} may write to {mount} at once and corrupt it."),
                advice,
            )),
            Self::CopiesOverlap { service, mount, advice, .. } => {
                let consequence = match mount {
                    Some(path) if path.starts_with('/') => {
                        format!("write to {path} at once and corrupt it")
                    }
                    Some(volume) => format!("write to the volume {volume} at once and corrupt it"),
                    None => "run at once, despite skep.overlap=never".to_owned(),
                };
                Some((format!("Two copies of {service} may {consequence}."), advice))
            }
            _ => None,
        }
    }

    /// Returns the ways to avoid a risk to data, the best first.
    pub fn advice(&self) -> &[Advice] {
        self.harm_and_advice().map_or(&[], |(_, advice)| advice)
    }

    /// Returns the loss that this risk stands for, unless the user has asked for its cause.
    pub(in crate::plan) fn loss(&self, notation: Notation) -> Option<Loss> {
        if self.severity() != Severity::Danger {
            return None;
        }
        if matches!(self, Self::LoginNotStored { .. }) {
            return Some(Loss::new(self.to_string()));
        }

        let (message, advice) = self.harm_and_advice()?;
        let service = self.service()?;
        let advice = advice.iter().map(|advice| advice.line(service, notation)).collect();
        Some(Loss { message, advice })
    }

    /// Returns the loss that results if skep doesn't wait for a service to stop.
    pub(in crate::plan) fn loss_if_detached(&self) -> Option<Loss> {
        let Self::StopsFirst { service, grace } = self else { return None };
        let message = format!(
            "Two copies of {service} may write to its data at once, because it has {} to stop and \
             Swarm waits only a minute.",
            format_duration_exact(*grace)
        );
        Some(Loss { message, advice: vec!["Omit --detach, so that skep can wait for it.".into()] })
    }

    /// Returns true if the risk is part of a stop, a removal or a scale to 0.
    pub(in crate::plan) fn follows_from_stopping(&self) -> bool {
        !matches!(self, Self::DataLeft(loss) if loss.cause == LossCause::Unmounted)
    }

    /// Returns true if removing the mounts at `targets` is the only cause of this risk.
    pub(in crate::plan) fn follows_from_unmounting(&self, targets: &[String]) -> bool {
        let is_unmounted = |path: &String| targets.iter().any(|target| clean_path(target) == *path);
        matches!(self, Self::DataLeft(loss) if !loss.is_move() && loss.paths.iter().all(is_unmounted))
    }

    /// Returns true for a risk to the data of a service.
    pub(in crate::plan) fn is_about_data(&self) -> bool {
        self.harm_and_advice().is_some()
    }
}
