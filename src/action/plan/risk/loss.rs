//! The side effects that `--yes` doesn't confirm.

use skep_base::text::name_list;
use skep_cluster::spec::clean_path;

use super::{Advice, Consequence, Details, Fix, Notation, Suggestion, Warning, WarningId};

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
    pub(in crate::plan) fn into_warning(self, advice: Vec<Advice>) -> Warning {
        let id = WarningId::DataLeft;
        let warning = match self.cause {
            LossCause::ScaledDown | LossCause::NotPinnedYet => Warning::caution(id, self.harm()),
            LossCause::Anonymous | LossCause::Unmounted | LossCause::MayMove | LossCause::Moves => {
                Warning::danger(id, self.harm()).causing(Consequence::DataLoss).counting_as_loss()
            }
        };
        let warning = match advice.first() {
            Some(Advice::Pin(pin)) => warning.with_fix(Fix::Pin, Some(pin.clone())),
            Some(Advice::Move(_)) => warning.suggesting(Suggestion::Move(self.service.clone())),
            _ => warning,
        };
        warning.for_service(&self.service).with_advice(advice).with_details(Details::DataLoss(self))
    }

    fn harm(&self) -> String {
        let service = &self.service;
        let paths = name_list(&self.paths);
        let places = name_list(&self.places);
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

impl Warning {
    /// Makes the warning a [`Loss`], whose message is the text so far.
    pub(crate) fn counting_as_loss(self) -> Self {
        Self { harm: Some(self.text.clone()), ..self }
    }

    /// Sets the ways to avoid the harm, and appends the first one to the text.
    pub(in crate::plan) fn with_advice(mut self, advice: Vec<Advice>) -> Self {
        if let Some(best) = advice.first() {
            self.text = format!("{} {}", self.text, best.summary());
        }
        Self { advice, ..self }
    }

    /// Returns the loss that this warning stands for, unless the user has asked for its cause.
    pub(in crate::plan) fn loss(&self, notation: Notation) -> Option<Loss> {
        let message = self.harm.clone()?;
        let service = self.service.as_deref().unwrap_or_default();
        let advice = self.advice.iter().map(|advice| advice.line(service, notation)).collect();
        Some(Loss { message, advice })
    }

    pub fn data_loss(&self) -> Option<&DataLoss> {
        if let Some(Details::DataLoss(loss)) = &self.details { Some(loss) } else { None }
    }

    /// Returns true for a risk to data that is part of a stop, a removal or a scale to 0.
    pub(in crate::plan) fn follows_from_stopping(&self) -> bool {
        self.is_about_data()
            && self.data_loss().is_none_or(|loss| loss.cause != LossCause::Unmounted)
    }

    /// Returns true if removing the mounts at `targets` is the only cause of this warning.
    pub(in crate::plan) fn follows_from_unmounting(&self, targets: &[String]) -> bool {
        let is_unmounted = |path: &String| targets.iter().any(|target| clean_path(target) == *path);
        self.data_loss().is_some_and(|loss| !loss.is_move() && loss.paths.iter().all(is_unmounted))
    }

    /// Returns true for a risk to the data of a service.
    pub(in crate::plan) fn is_about_data(&self) -> bool {
        matches!(self.id, WarningId::DataLeft | WarningId::SecondServer | WarningId::CopiesOverlap)
    }
}
