//! Rules for what a full investigation measures in running tasks. A monitor never reads that
//! evidence, so they send no alerts.

use std::collections::{BTreeMap, BTreeSet};

use skep_base::text::name_list;
use skep_cluster::{
    Service, Task,
    evidence::{ReachedLimit, VITALS_VALIDITY},
};

use crate::{
    facts::context::ServiceContext,
    problem::{Fix, Onset, Remedy, Setting, wording::predicate},
    rules::finding::Finding,
};

/// Reports a task that has reached a limit. `cpu-throttled` covers the CPU limit.
///
/// [`skep_cluster::Store::reached_limits`] decides when a limit counts as reached.
pub fn limit_reached(s: &ServiceContext<'_>) -> Option<Finding> {
    let mut limits = s.cx.store.reached_limits(&s.service.id, s.cx.now).into_iter();
    let (task, limit) = limits.find(|(task, limit)| is_reported(s, task, limit))?;
    // Schedule another evaluation, so that the finding disappears when the vitals expire.
    s.cx.has_elapsed(s.cx.now, VITALS_VALIDITY / 10);

    let since = match limit {
        ReachedLimit::Memory { .. } => {
            s.cx.store.memory_kills(&s.service.id).map(|(_, at)| at).min()
        }
        _ => None,
    };
    let finding = Finding::warning(predicate(limit.to_string()), Onset::from(since))
        .condition(limit.condition())
        .tasks(s.cx, [task]);
    Some(with_remedy_for(finding, s.service, &limit))
}

fn is_reported(s: &ServiceContext<'_>, task: &Task, limit: &ReachedLimit) -> bool {
    match limit {
        ReachedLimit::Cpu { .. } | ReachedLimit::Workers(1) => false,
        // A server often opens its port before its workers are ready.
        ReachedLimit::Workers(_) => {
            s.cx.store.is_running(task) && s.cx.has_elapsed(task.since, s.cx.thresholds.grace)
        }
        _ => !limit.is_only_near(),
    }
}

pub(crate) fn with_remedy_for(
    finding: Finding,
    service: &Service,
    limit: &ReachedLimit,
) -> Finding {
    let raise = |setting: fn(u64) -> Setting, limit: u64| {
        Fix::Update(service.id.clone(), setting(limit.saturating_mul(2)))
    };
    match limit {
        ReachedLimit::Space { target, .. } | ReachedLimit::Inodes { target } => finding.remedy(
            Remedy::Manual,
            format!("enlarge the disk that holds {target}, or free up space on it"),
        ),
        ReachedLimit::Memory { limit: 0, .. } => {
            finding.remedy(Remedy::Node, "free up memory on the node")
        }
        ReachedLimit::Memory { limit, .. } => finding.fix(raise(Setting::MemoryLimit, *limit)),
        ReachedLimit::Processes(usage) => finding.fix(raise(Setting::PidsLimit, usage.limit)),
        ReachedLimit::OpenFiles(_) => finding.remedy(Remedy::Update, "raise the ulimit nofile"),
        ReachedLimit::Cpu { nano_cpus, .. } => finding.fix(raise(Setting::CpuLimit, *nano_cpus)),
        ReachedLimit::Workers(_) => finding.remedy(Remedy::Logs, "read its last output"),
    }
}

/// Reports a tag that is a different image on different nodes. This is only advice, because
/// building the same source on each node has the same effect.
pub fn image_differs(s: &ServiceContext<'_>) -> Option<Finding> {
    let store = s.cx.store;
    // An image has another ID in each image store and on each architecture.
    let mut comparable: BTreeMap<_, BTreeMap<&str, BTreeSet<&str>>> = BTreeMap::new();
    for (task, vitals) in store.vitals(&s.service.id, s.cx.now) {
        let node = task.node.as_ref().and_then(|id| store.node(id));
        if let Some(((driver, id), node)) = vitals.image.as_ref().zip(node)
            && task.spec.image == s.service.image
        {
            let images = comparable.entry((driver, &node.arch)).or_default();
            images.entry(id.trim_start_matches("sha256:")).or_default().insert(&node.hostname);
        }
    }
    let images = comparable.into_values().find(|images| images.len() > 1)?;
    let images = images.into_iter().map(|(id, nodes)| format!("{id:.12} on {}", name_list(nodes)));
    let tag = s.service.image_tag();
    let images = Vec::from_iter(images).join("; ");
    let finding = Finding::advice(predicate(format!("runs different images as {tag}: {images}")))
        .explanation(
            "Without a digest in the spec, each node runs the image that it has under the tag.",
        )
        .remedy(Remedy::Update, "deploy a unique tag or a digest");
    Some(finding)
}
