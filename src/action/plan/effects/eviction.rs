//! Predicts what happens to a service whose tasks the Swarm stops on one node.

use std::collections::BTreeMap;

use skep_cluster::{Service, scheduling::EvictionImpact};

use super::Prediction;
use crate::plan::risk::{Impact, Risk};

pub(super) fn predict(service: &Service, leaving: &EvictionImpact) -> Prediction {
    let name = || service.name.to_string();
    let not_restarted =
        leaving.no_restart.map(|reason| Risk::NotRestarted { service: name(), reason });
    let impact = impact(leaving).map(|impact| Risk::Evicted { impact, services: vec![name()] });
    Prediction {
        risks: not_restarted.into_iter().chain(impact).collect(),
        stops: leaving.tasks,
        ..Prediction::default()
    }
}

/// Classifies the loss of capacity. Returns `None` if there is none, or if another risk (a restart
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

/// Combines the [`Risk::Evicted`] entries of several services into one entry per impact, so that
/// draining a busy node does not produce a warning for each service.
pub(super) fn merge_impacts(risks: impl Iterator<Item = Risk>) -> Vec<Risk> {
    let mut by_impact: BTreeMap<Impact, Vec<String>> = BTreeMap::new();
    let mut merged = Vec::new();
    for risk in risks {
        match risk {
            Risk::Evicted { impact, services } => {
                by_impact.entry(impact).or_default().extend(services)
            }
            other => merged.push(other),
        }
    }

    merged.extend(by_impact.into_iter().map(|(impact, mut services)| {
        services.sort_unstable();
        Risk::Evicted { impact, services }
    }));
    merged
}
