//! Predicts what happens to a service whose tasks the Swarm stops on one node.

use std::collections::BTreeMap;

use skep_base::text::name_list;
use skep_cluster::{Service, Store, scheduling::EvictionImpact};

use super::Prediction;
use crate::plan::risk::{Consequence, Severity, Warning, WarningId};

/// What happens to a service whose tasks are evicted from a node, worst first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Impact {
    /// All running tasks stop, and no other node can run them.
    Outage,
    /// Some running tasks stop, and no other node can run them.
    ReplicasUnplaced,
    /// The tasks are not running yet, and no other node can run them.
    CannotStart,
    /// All running tasks stop until their replacements start.
    Interruption,
    /// A global service loses its only task.
    LastGlobalTask,
    /// Fewer than half of the replicas keep running during the move.
    MostReplicasMove,
    /// Some replicas move while the others keep running.
    SomeReplicasMove,
}

/// Leaves out the loss of capacity, which [`impact_warnings`] reports for all services together.
pub(super) fn predict(service: &Service, leaving: &EvictionImpact) -> Prediction {
    let not_restarted = leaving.no_restart.map(|reason| {
        let text = format!("{} gets no replacement task because {reason}.", service.name);
        Warning::danger(WarningId::NotRestarted, text).for_service(&service.name)
    });
    Prediction {
        warnings: Vec::from_iter(not_restarted),
        stops: leaving.tasks,
        ..Prediction::default()
    }
}

/// Classifies the loss of capacity. Returns `None` if there is none, or if another warning (a restart
/// policy or a failing spec) describes it better.
fn impact(leaving: &EvictionImpact) -> Option<Impact> {
    let EvictionImpact { running, running_elsewhere: elsewhere, .. } = *leaving;
    if leaving.global {
        return (running > 0 && elsewhere == 0).then_some(Impact::LastGlobalTask);
    }

    if leaving.has_unschedulable {
        return Some(if running == 0 {
            Impact::CannotStart
        } else if elsewhere + leaving.rescheduled() == 0 {
            Impact::Outage
        } else {
            Impact::ReplicasUnplaced
        });
    }

    if running == 0 || leaving.successful_moves() == 0 {
        None
    } else if elsewhere == 0 {
        Some(Impact::Interruption)
    } else if elsewhere < running {
        Some(Impact::MostReplicasMove)
    } else {
        Some(Impact::SomeReplicasMove)
    }
}

/// Returns one warning per impact, so that draining a busy node does not produce a warning for each
/// service.
pub(super) fn impact_warnings(evictions: &[EvictionImpact], store: &Store) -> Vec<Warning> {
    let mut by_impact: BTreeMap<Impact, Vec<String>> = BTreeMap::new();
    for leaving in evictions {
        if let Some((impact, service)) = impact(leaving).zip(store.service(&leaving.service)) {
            by_impact.entry(impact).or_default().push(service.name.to_string());
        }
    }
    by_impact.into_iter().map(|(impact, services)| impact.warning(services)).collect()
}

impl Impact {
    fn warning(self, mut services: Vec<String>) -> Warning {
        services.sort_unstable();
        let (severity, consequence) = match self {
            Self::Outage | Self::ReplicasUnplaced | Self::CannotStart => (Severity::Danger, None),
            Self::Interruption => (Severity::Danger, Some(Consequence::Downtime)),
            Self::LastGlobalTask | Self::MostReplicasMove => (Severity::Caution, None),
            Self::SomeReplicasMove => (Severity::Note, Some(Consequence::Downtime)),
        };
        let text = self.message(&name_list(&services), services.len());
        Warning { consequence, ..Warning::new(severity, WarningId::Evicted, text) }
            .affecting(services)
    }

    /// Describes the impact on the `number` services listed in `names`.
    fn message(self, names: &str, number: usize) -> String {
        let verb = |singular, plural| if number == 1 { singular } else { plural };
        let pronoun = verb("it", "them");
        match self {
            Self::Outage => {
                format!(
                    "{names} {} down because no other node can run {pronoun}.",
                    verb("goes", "go")
                )
            }
            Self::ReplicasUnplaced => {
                format!("{names} {} replicas that fit on no other node.", verb("loses", "lose"))
            }
            Self::CannotStart => {
                format!("{names} can't start because no other node can run {pronoun}.")
            }
            Self::Interruption => {
                format!("{names} {} down until rescheduled.", verb("is", "are"))
            }
            Self::LastGlobalTask => format!("{names} {} on no other node.", verb("runs", "run")),
            Self::MostReplicasMove => {
                format!("{names} {} below half capacity until rescheduled.", verb("drops", "drop"))
            }
            Self::SomeReplicasMove => format!(
                "{names} {} up with fewer replicas until rescheduled.",
                verb("stays", "stay")
            ),
        }
    }
}
