//! Chooses the handovers of a rebalance, and explains what stays uneven.

use skep_cluster::{
    Mode, Service, Store,
    hosts::NodeQuery,
    scheduling::{Balancer, Hindrance, Rebalancing, Replacement},
};

use super::{MaintenancePlan, Obstacle, PlannedHandover, ServiceOutline, Treatment};
use crate::plan::{effects::assess_handover, risk::Details};

type Move<'s> = (&'s Service, Rebalancing);

fn has_one_replica(service: &Service) -> bool {
    service.mode == Mode::Replicated(1)
}

/// Returns the reason why `service` is not moved, and the lookups that the answer depends on. A
/// rebalance is optional, so it skips a service that the impact analysis would warn about.
fn find_obstacle(service: &Service, store: &Store) -> (Option<Obstacle>, NodeQuery) {
    let own = Obstacle::to_rebalance(service, store);
    let mut running = store.tasks_of(&service.id).filter(|task| task.is_wanted());
    let Some(node) = running.find_map(|task| task.node.as_ref()).filter(|_| own.is_none()) else {
        return (own, NodeQuery::default());
    };
    let (warnings, query) = assess_handover(service, node, store);
    let obstacle = warnings.into_iter().find_map(|warning| match warning.details? {
        Details::DataLoss(loss) if !loss.is_move() => {
            Some(Obstacle::AnonymousVolume(loss.paths.join(", ").into()))
        }
        Details::MissingImage(missing) => Some(Obstacle::ImageMissing(missing.nodes)),
        _ => None,
    });
    (obstacle, query)
}

/// Evens out each service with several replicas, and then the nodes with the other services.
fn choose_handovers<'s>(
    services: impl Iterator<Item = &'s Service>,
    balancer: &mut Balancer<'_>,
) -> Vec<Move<'s>> {
    let (single, replicated): (Vec<_>, Vec<_>) = services.partition(|s| has_one_replica(s));
    let mut moves = Vec::new();
    for service in replicated {
        let rebalancing = balancer.plan(service);
        balancer.apply(service, &rebalancing);
        moves.extend((rebalancing.moves > 0).then_some((service, rebalancing)));
    }
    moves.extend(balancer.level_nodes(&single));
    moves
}

fn replacement_of((service, rebalancing): &Move<'_>) -> Replacement {
    let mut from = Vec::new();
    for (node, (before, after)) in &rebalancing.changes {
        from.extend((*after..*before).map(|_| node.clone()));
    }
    Replacement { service: (*service).clone().into(), from, starts_first: true, vacated: None }
}

impl MaintenancePlan {
    /// Adds the handovers that even out `services`, and the reasons why some of them stay uneven.
    pub(super) fn add_rebalancing(&mut self, services: &[&Service], store: &Store) {
        let mut balancer = Balancer::new(store);
        let before: Vec<u64> = balancer.task_counts().map(|(_, tasks)| tasks).collect();
        let mut candidates = Vec::new();
        for service in services {
            let (obstacle, query) = find_obstacle(service, store);
            // The results may rule out a service, so look up all that could take its place.
            if balancer.hindrance(service, &Rebalancing::default()).is_some_and(Hindrance::has_room)
            {
                self.query.merge(query);
            }
            candidates.push((*service, obstacle));
        }
        let movable = candidates.iter().filter(|(_, obstacle)| obstacle.is_none());
        let moves = choose_handovers(movable.map(|(service, _)| *service), &mut balancer);
        for (service, rebalancing) in &moves {
            let planned = PlannedHandover::by_scaling(&service.id, rebalancing.moves);
            self.goal
                .handovers
                .push(PlannedHandover { forces_update: has_one_replica(service), ..planned });
            self.services
                .push(ServiceOutline::new(service, Treatment::Rebalanced(rebalancing.clone())));
            self.query.merge(find_obstacle(service, store).1);
        }
        // The lookups above also cover services that stay where they are.
        self.query.replacements = moves.iter().map(replacement_of).collect();

        let is_named = !self.selection.is_empty();
        let unmoved = Rebalancing::default();
        for (service, own) in candidates {
            let moved = moves.iter().find(|(other, _)| other.id == service.id);
            let hindrance = balancer.hindrance(service, moved.map_or(&unmoved, |(_, moved)| moved));
            let obstacle = match hindrance.filter(|_| matches!(service.mode, Mode::Replicated(_))) {
                None => own.filter(|_| is_named),
                // These are too common to list unless they explain an empty plan.
                Some(Hindrance::Constraints) if !is_named && !moves.is_empty() => None,
                Some(Hindrance::ScaleDown) if !moves.is_empty() || has_one_replica(service) => own,
                Some(hindrance) => own.or(Some(Obstacle::of_hindrance(hindrance, service))),
            };
            let skipped = |obstacle| ServiceOutline::new(service, Treatment::Skipped(obstacle));
            self.services.extend(obstacle.map(skipped));
        }
        let counts = balancer.task_counts().zip(before);
        self.nodes = counts.map(|((node, after), before)| (node.clone(), before, after)).collect();
    }
}
