//! Compares a lower memory limit with what the running tasks use.

use skep_base::sort::SharedSort;
use skep_cluster::{Service, Store};

use super::{Prediction, SpecUpdate, running_tasks};
use crate::plan::risk::Risk;

/// The number of tasks whose usage is read. An old engine needs a second for each.
const MAX_SAMPLED_TASKS: usize = 4;

pub(super) fn predict_limit(
    update: SpecUpdate<'_>,
    service: &Service,
    store: &Store,
) -> Prediction {
    let mut prediction = Prediction::default();
    let limit_of = |spec: &serde_json::Value| {
        spec["TaskTemplate"]["Resources"]["Limits"]["MemoryBytes"].as_u64().filter(|n| *n > 0)
    };
    let is_lower = |new: &u64| limit_of(&update.document.spec).is_none_or(|old| *new < old);
    let Some(limit) = limit_of(update.after).filter(is_lower) else { return prediction };
    let mut tasks = running_tasks(service, store);
    tasks.shared_sort_by_key(|task| (task.created, &task.id));
    let mut usage = 0;
    for task in tasks.into_iter().take(MAX_SAMPLED_TASKS) {
        let (Some(node), Some(container)) = (&task.node, &task.container) else { continue };
        prediction.query.add_memory(node, container);
        let used = store.node_facts().nodes.get(node).and_then(|facts| facts.memory.get(container));
        usage = usage.max(used.copied().unwrap_or(0));
    }
    let service = service.name.to_string();
    prediction.risks.extend((usage > limit).then_some(Risk::MemoryLimitTooLow {
        service,
        limit,
        usage,
    }));
    prediction
}
