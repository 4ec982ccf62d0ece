//! Compares a lower memory limit with what the running tasks use.

use skep_base::{sort::SharedSort, text::format_bytes};
use skep_cluster::{Service, Store};

use super::{Prediction, SpecUpdate, running_tasks};
use crate::plan::risk::{Consequence, Warning, WarningId};

/// The number of tasks whose usage is read. An old engine needs a second for each.
const MAX_SAMPLED_TASKS: usize = 4;

pub(super) fn predict_limit(
    update: SpecUpdate<'_>,
    service: &Service,
    store: &Store,
) -> Prediction {
    let mut prediction = Prediction::default();
    let Some(limit) = memory_limit(update.after) else { return prediction };
    if memory_limit(&update.document.spec).is_some_and(|old| old <= limit) {
        return prediction;
    }

    let mut tasks = running_tasks(service, store);
    tasks.shared_sort_by_key(|task| (task.created, &task.id));
    let mut usage = 0;
    for task in tasks.into_iter().take(MAX_SAMPLED_TASKS) {
        let (Some(node), Some(container)) = (&task.node, &task.container) else { continue };
        prediction.query.add_memory(node, container);
        let used = store.node_facts().nodes.get(node).and_then(|facts| facts.memory.get(container));
        usage = usage.max(used.copied().unwrap_or(0));
    }

    if usage > limit {
        let text = format!(
            "New tasks of {} may be killed. The memory limit is {}, and a task uses {} now.",
            service.name,
            format_bytes(limit),
            format_bytes(usage)
        );
        let warning = Warning::caution(WarningId::MemoryLimitTooLow, text);
        prediction
            .warnings
            .push(warning.for_service(&service.name).causing(Consequence::FailingTasks));
    }
    prediction
}

fn memory_limit(spec: &serde_json::Value) -> Option<u64> {
    spec["TaskTemplate"]["Resources"]["Limits"]["MemoryBytes"].as_u64().filter(|bytes| *bytes > 0)
}
