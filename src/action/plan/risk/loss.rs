//! The side effects that `--yes` doesn't confirm.

use skep_cluster::spec::clean_path;

use super::{Consequence, Risk, Severity};

/// A side effect that loses data, may leave it behind, runs a second writer on it or opens access.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Loss {
    /// The harm, followed by the way to avoid it.
    pub message: String,
    pub waiver: Option<Waiver>,
}

/// A statement in a service's own definition that a [`Loss`] is acceptable.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Waiver {
    /// The label `skep.disposable=true`.
    Disposable,
    /// A read-only mount, or the label `skep.disposable=true`.
    ReadOnly,
    /// A reference of the form `${VAR:-}`.
    EmptyDefault,
    /// The variable itself, set to the value of its default.
    SetVariable,
}

impl Waiver {
    pub fn advice(self) -> &'static str {
        match self {
            Self::Disposable => "If the data can be lost, add the label skep.disposable=true.",
            Self::ReadOnly => {
                "If the service only reads the files, mount them read-only. If they can be lost, \
                 add the label skep.disposable=true."
            }
            Self::EmptyDefault => "If the value should be empty, write ${VAR:-} in the file.",
            Self::SetVariable => "If the default is intended, set the variable to it.",
        }
    }
}

impl Loss {
    /// Creates the loss of a service's data.
    pub(in crate::plan) fn of_data(message: String) -> Self {
        Self { message, waiver: Some(Waiver::Disposable) }
    }
}

impl Risk {
    /// Returns the loss that this risk stands for, unless the user has asked for its cause.
    pub(in crate::plan) fn loss(&self) -> Option<Loss> {
        if self.severity() != Severity::Danger {
            return None;
        }

        let message = self.to_string();
        if matches!(self, Self::BindMountMayMove { .. }) {
            return Some(Loss { message, waiver: Some(Waiver::ReadOnly) });
        }
        if self.consequence() == Some(Consequence::DataLoss) {
            return Some(Loss::of_data(message));
        }
        let has_no_waiver =
            matches!(self, Self::CopiesOverlap { .. } | Self::LoginNotStored { .. });
        has_no_waiver.then_some(Loss { message, waiver: None })
    }

    /// Returns true if removing the mounts at `targets` is the only cause of this risk.
    pub(in crate::plan) fn follows_from_unmounting(&self, targets: &[String]) -> bool {
        let is_unmounted =
            |path: &String| targets.iter().any(|target| clean_path(target) == clean_path(path));
        match self {
            Self::VolumeUnmounted { path, .. } => is_unmounted(path),
            Self::AnonymousVolumeLost { paths, .. } => paths.iter().all(is_unmounted),
            _ => false,
        }
    }
}
