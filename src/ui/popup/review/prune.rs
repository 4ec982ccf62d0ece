//! The review of a prune, whose keys change the options of `skep prune`.

use std::time::Duration;

use skep_action::plan::{
    Confirmation, PlanOutline, Severity,
    cleanup::{Candidate, CleanupPlan, MissingSpecs, PruneOptions},
};
use skep_base::text::format_duration_exact;
use skep_cluster::NodeId;

use crate::{
    actions::ActionKind,
    popup::{
        behavior::Reaction,
        request::OperatorRequest,
        review::{CleanupReview, ConfirmResult, Response, Review},
    },
    state::cluster::Cluster,
};

/// The values of `older_than` that the user can cycle through, in hours.
const AGES: [u64; 5] = [7 * 24, 24, 1, 0, 30 * 24];

/// What the user has chosen for a prune.
#[derive(Clone, Debug, Default)]
pub(crate) struct PruneRequest {
    pub nodes: Vec<NodeId>,
    pub options: PruneOptions,
    pub marked: Vec<Candidate>,
}

#[derive(Debug)]
pub(crate) struct PruneReview {
    request: PruneRequest,
    cleanup: CleanupReview,
}

impl PruneReview {
    /// Plans a prune from what has been read from its nodes.
    ///
    /// # Errors
    /// Fails if some specs are unknown.
    pub fn new(cluster: &Cluster, request: PruneRequest) -> Result<Self, MissingSpecs> {
        let PruneRequest { nodes, options, marked } = &request;
        let store = cluster.model.live();
        let storage = &cluster.model.storage;
        let rules = storage.prune_rules(store, *options, cluster.manager_now());
        let plan = CleanupPlan::prune(cluster.no, nodes, &storage.images.by_node, &rules, store)?
            .with_disk_usage(nodes, &storage.prune_usage, &rules, store)
            .with_marked(marked);
        Ok(Self { request, cleanup: CleanupReview::new(plan) })
    }
}

fn next_age(current: Duration) -> Duration {
    let ages = AGES.map(|hours| Duration::from_secs(hours * 3_600));
    let index = ages.iter().position(|age| *age == current).map_or(0, |index| index + 1);
    ages[index % ages.len()]
}

impl Review for PruneReview {
    fn outline(&self, cluster: &Cluster) -> PlanOutline {
        let mut outline = self.cleanup.outline(cluster);
        if self.cleanup.plan.removals.is_empty() {
            let note = "Stopped containers and unused volumes are not included.";
            outline.warnings.push((Severity::Note, note.to_owned()));
        }
        outline
    }

    fn confirm(&mut self, confirmation: &Confirmation, cluster: &Cluster) -> ConfirmResult {
        self.cleanup.confirm(confirmation, cluster)
    }

    fn keys(&self, _: &Cluster) -> Vec<(ActionKind, String)> {
        let state = |is_on: bool| if is_on { "on" } else { "off" };
        let PruneOptions { older_than, include_local, build_cache } = self.request.options;
        vec![
            (ActionKind::PruneData, "add containers, volumes".to_owned()),
            (
                ActionKind::ToggleCanary,
                format!("older than: {}", format_duration_exact(older_than)),
            ),
            (ActionKind::PruneLocal, format!("local images: {}", state(include_local))),
            (ActionKind::PruneBuildCache, format!("build cache: {}", state(build_cache))),
        ]
    }

    fn act(&mut self, action: ActionKind, cluster: &Cluster) -> Option<Response> {
        let mut request = self.request.clone();
        let options = &mut request.options;
        match action {
            ActionKind::PruneData => {
                return Some(Response::React(Reaction::close_and(OperatorRequest::MarkForPrune(
                    request,
                ))));
            }
            ActionKind::ToggleCanary => options.older_than = next_age(options.older_than),
            ActionKind::PruneLocal => options.include_local ^= true,
            ActionKind::PruneBuildCache => options.build_cache ^= true,
            _ => return None,
        }
        if options.build_cache && !self.request.options.build_cache {
            // The build cache of old engines has not been measured yet.
            let read = Reaction::close_and(OperatorRequest::PlanPrune(request));
            return Some(Response::React(read));
        }
        Some(match Self::new(cluster, request) {
            Ok(review) => {
                *self = review;
                Response::Replanned(None)
            }
            Err(missing) => Response::Refused(format!("Can't prune: {missing}")),
        })
    }
}
