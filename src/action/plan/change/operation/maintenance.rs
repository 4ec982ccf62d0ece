//! The individual writes of a graceful drain or a rebalance.

use serde_json::Value;
use skep_cluster::{
    Availability, NodeId, Store,
    spec::{DRAIN_LABEL, ForcedUpdate, HandoverSettings, undo_handover, with_handover},
};

use super::Operation;
use crate::plan::{
    effects::{Prediction, SpecUpdate},
    object::{
        Document, Names, Profile, Refusal, Request, RolloutRole, Targets,
        command::{quote_arg, update_command},
        document::set_field,
    },
};

/// One write of a graceful drain or a rebalance.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MaintenanceWrite {
    /// Pauses a node, and records its availability in a label.
    PauseNode,
    /// Drains a node, and removes that label.
    DrainNode,
    /// Restores a node's availability, and removes that label.
    ReleaseNode,
    /// Gives a service a temporary spec.
    Handover(HandoverSettings),
    /// Restores a service's own spec.
    Restore,
    /// Adds only the label of a handover, so that Swarm completes a scale-down. Holds the node that
    /// is being drained.
    RepeatScaleDown(Option<NodeId>),
}

impl MaintenanceWrite {
    /// Returns true if this write begins a handover or a drain, which happens once per object.
    pub fn is_start(&self) -> bool {
        match self {
            Self::PauseNode => true,
            Self::Handover(settings) => !settings.is_canceled() && !settings.is_stuck,
            Self::DrainNode | Self::ReleaseNode | Self::Restore | Self::RepeatScaleDown(_) => false,
        }
    }
}

/// Removes the drain label from a node's spec, and returns its value.
fn take_drain_label(spec: &mut Value) -> Option<Value> {
    spec.get_mut("Labels")?.as_object_mut()?.shift_remove(DRAIN_LABEL)
}

impl Operation for &MaintenanceWrite {
    fn profile(&self) -> Profile {
        let (verb, stored_name, targets) = match self {
            MaintenanceWrite::PauseNode => ("pause", "pause", Targets::Nodes),
            MaintenanceWrite::DrainNode => ("drain", "drain", Targets::Nodes),
            MaintenanceWrite::ReleaseNode => {
                ("restore the availability of", "restore availability", Targets::Nodes)
            }
            MaintenanceWrite::Handover(settings)
                if settings.blocks_new_tasks
                    || settings.forced_update == Some(ForcedUpdate::Reverted) =>
            {
                ("cancel the replacements for", "cancel move", Targets::Services)
            }
            MaintenanceWrite::Handover(_) if !self.is_start() => {
                ("allow new tasks of", "cancel move", Targets::Services)
            }
            MaintenanceWrite::Handover(_) => {
                ("start replacements for", "start move", Targets::Services)
            }
            MaintenanceWrite::Restore => ("restore the spec of", "end move", Targets::Services),
            MaintenanceWrite::RepeatScaleDown(_) => {
                ("repeat the scale-down of", "end move", Targets::Services)
            }
        };
        Profile {
            names: Names { verb, ..Names::all(stored_name) },
            targets,
            request: Request::Update,
            rollout: RolloutRole::None,
            done_label: None,
        }
    }

    fn apply(&self, document: &Document) -> Result<Value, Refusal> {
        let mut spec = document.spec.clone();
        let active = Availability::Active.as_str();
        let pause = Availability::Pause.as_str();
        match self {
            MaintenanceWrite::PauseNode => {
                let earlier = spec["Availability"].clone();
                set_field(&mut spec, &["Labels", DRAIN_LABEL], earlier)?;
                set_field(&mut spec, &["Availability"], pause)?;
            }
            MaintenanceWrite::DrainNode => {
                take_drain_label(&mut spec);
                set_field(&mut spec, &["Availability"], Availability::Drain.as_str())?;
            }
            MaintenanceWrite::ReleaseNode => {
                let was_active = take_drain_label(&mut spec).is_some_and(|label| label == active);
                if was_active && spec["Availability"] == pause {
                    set_field(&mut spec, &["Availability"], active)?;
                }
            }
            MaintenanceWrite::Handover(settings) => {
                spec = with_handover(&spec, settings).ok_or(Refusal::NotScalable)?;
            }
            MaintenanceWrite::Restore => undo_handover(&mut spec),
            MaintenanceWrite::RepeatScaleDown(drain) => {
                let settings = HandoverSettings { drain: drain.clone(), ..Default::default() };
                spec = with_handover(&spec, &settings).ok_or(Refusal::NotScalable)?;
            }
        }
        if spec == document.spec {
            return Err(Refusal::NoEffect("this step has already been applied".into()));
        }
        Ok(spec)
    }

    fn command(&self, document: &Document, name: &str, after: &Value) -> String {
        if document.target.service().is_some() {
            return update_command(document, name, after);
        }
        let label = match after["Labels"][DRAIN_LABEL].as_str() {
            Some(value) => format!("--label-add {}", quote_arg(&format!("{DRAIN_LABEL}={value}"))),
            None => format!("--label-rm {DRAIN_LABEL}"),
        };
        let availability = quote_arg(after["Availability"].as_str().unwrap_or_default());
        format!("docker node update --availability {availability} {label} {}", quote_arg(name))
    }

    /// The maintenance plan has already predicted the effect of all writes together.
    fn predict(&self, _: SpecUpdate<'_>, _: &Store) -> Prediction {
        Prediction::default()
    }
}
