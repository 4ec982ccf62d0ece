//! Rules for cluster capacity. They use reservations, because the API does not expose actual usage.

use std::collections::BinaryHeap;

use skep_base::{
    sort::SharedSort,
    text::{format_bytes, format_cpus, pluralize},
};
use skep_cluster::{Node, Resource, Resources, format_resource};

use crate::{
    facts::context::Context,
    problem::{Onset, Remedy, Severity},
    rules::finding::Finding,
};

/// Reports that reservations use almost all capacity of the available nodes, so new tasks may stay
/// pending. For generic resources this is only advice, since GPUs are meant to be fully allocated.
///
/// The threshold is [`crate::Thresholds::full_percent`].
pub fn full(cx: &Context<'_>) -> Option<Finding> {
    let mut used = Resources::default();
    let mut total = Resources::default();
    for node in cx.schedulable_nodes() {
        used.add(&cx.store.reserved_on(node));
        total.add(&node.capacity());
    }
    let percent = |used: u64, total: u64| {
        u64::try_from(u128::from(used) * 100 / u128::from(total.max(1))).unwrap_or(u64::MAX)
    };
    let mut severity = Severity::Advice;
    let mut descriptions = Vec::new();
    for (kind, total) in total.amounts() {
        let used = used.get(&kind);
        if percent(used, total) < cx.thresholds.full_percent {
            continue;
        }
        let percent = percent(used, total);
        descriptions.push(match &kind {
            Resource::Cpu => {
                format!("{percent}% of CPU ({} of {} CPU)", format_cpus(used), format_cpus(total))
            }
            Resource::Memory => {
                format!("{percent}% of memory ({} of {})", format_bytes(used), format_bytes(total))
            }
            Resource::Generic(name) => format!("{percent}% of {name} ({used} of {total})"),
        });
        if !matches!(kind, Resource::Generic(_)) {
            severity = Severity::Warning;
        }
    }
    (!descriptions.is_empty()).then(|| {
        Finding::new(
            severity,
            format!("{} reserved on the available nodes", descriptions.join(" and ")),
            Onset::Unknown,
        )
        .explanation(
            "New tasks may not be scheduled even if nodes are idle. The scheduler counts \
            reservations, not actual usage.",
        )
        .remedy(Remedy::Node, "see which nodes are full, then add a node or reserve less")
    })
}

/// Reports that the tasks of the node with the largest reservations would not fit on the others.
pub fn no_spare_capacity(cx: &Context<'_>) -> Option<Finding> {
    // A single node has nowhere to move its tasks to, whatever its capacity.
    cx.schedulable_nodes().nth(1)?;
    let largest = cx.schedulable_nodes().min_by_key(|n| {
        let tally = cx.store.node_tally(&n.id);
        (std::cmp::Reverse((tally.memory, tally.nano_cpus)), &n.hostname)
    })?;
    let unplaced = unschedulable_tasks(cx, largest);
    (unplaced > 0).then(|| {
        let reserved = cx.store.reserved_on(largest);
        let reserved: Vec<String> =
            [(Resource::Cpu, reserved.nano_cpus), (Resource::Memory, reserved.memory)]
                .into_iter()
                .chain(reserved.amounts().filter(|(kind, _)| matches!(kind, Resource::Generic(_))))
                .map(|(kind, n)| {
                    if kind == Resource::Memory {
                        format_bytes(n)
                    } else {
                        format_resource(&kind, n)
                    }
                })
                .collect();
        Finding::advice(format!(
            "if {} fails, {} can't be rescheduled ({} reserved there)",
            largest.hostname,
            pluralize(unplaced, "task", "tasks"),
            reserved.join(" and "),
        ))
        .remedy(Remedy::Node, "add a node, or reserve less")
    })
}

/// Counts the tasks of `lost` whose reservations would not fit on another node. Places the largest
/// task first, on the node with the most free memory, and ignores constraints.
pub fn unschedulable_tasks(cx: &Context<'_>, lost: &Node) -> usize {
    let others = cx.schedulable_nodes().filter(|n| n.id != lost.id);
    let mut free_resources: Vec<Resources> = others.map(|n| cx.store.free_on(n)).collect();
    // The heap yields the node with the most free memory first.
    let order = |free: &Resources, index: usize| (free.memory, free.nano_cpus, index);
    let mut by_free_memory: BinaryHeap<(u64, u64, usize)> =
        free_resources.iter().enumerate().map(|(index, free)| order(free, index)).collect();
    let mut reservations: Vec<&Resources> = cx
        .store
        .tasks_on(&lost.id)
        .filter(|t| t.is_wanted() && !t.spec.reserved.is_empty())
        .map(|t| &t.spec.reserved)
        .collect();
    reservations.shared_sort_by_key(|reservation| {
        std::cmp::Reverse((reservation.memory, reservation.nano_cpus, &reservation.generic))
    });
    let mut unplaced = 0;
    for reservation in reservations {
        // The top node may lack another resource.
        // Try the next ones, and push skipped nodes back later.
        let mut skipped = Vec::new();
        let mut target = None;
        while let Some(top) = by_free_memory.pop() {
            if reservation.fits_in(&free_resources[top.2]) {
                target = Some(top.2);
                break;
            }
            let no_memory = top.0 < reservation.memory;
            skipped.push(top);
            // The remaining nodes have even less memory.
            if no_memory {
                break;
            }
        }
        match target {
            Some(index) => {
                free_resources[index] = free_resources[index].saturating_sub(reservation);
                by_free_memory.push(order(&free_resources[index], index));
            }
            None => unplaced += 1,
        }
        by_free_memory.extend(skipped);
    }
    unplaced
}
