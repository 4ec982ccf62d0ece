//! Rules for cluster capacity. They use reservations, because the API does not expose actual usage.

use std::collections::BinaryHeap;

use crate::{
    cluster::{Node, Resource, Resources, amount},
    text::{bytes, count, cpus},
    triage::{Began, Context, Remedy, Severity, rule::Found},
};

/// Reports that reservations use almost all capacity of the available nodes, so new tasks may stay
/// pending. For generic resources this is only advice, since GPUs are meant to be fully allocated.
pub fn full(cx: &Context<'_>) -> Option<Found> {
    let (mut used, mut all) = (Resources::default(), Resources::default());
    for node in cx.usable() {
        used.add(&cx.store.reserved_on(node));
        all.add(&node.capacity());
    }
    let percent = |used: u64, all: u64| {
        u64::try_from(u128::from(used) * 100 / u128::from(all.max(1))).unwrap_or(u64::MAX)
    };
    let mut severity = Severity::Advice;
    let mut said = Vec::new();
    for (kind, all) in all.parts() {
        let used = used.of(&kind);
        if percent(used, all) < cx.thresholds.full_percent {
            continue;
        }
        let percent = percent(used, all);
        said.push(match &kind {
            Resource::Cpu => format!("{percent}% of CPU ({} of {} CPU)", cpus(used), cpus(all)),
            Resource::Memory => {
                format!("{percent}% of memory ({} of {})", bytes(used), bytes(all))
            }
            Resource::Generic(name) => format!("{percent}% of {name} ({used} of {all})"),
        });
        if !matches!(kind, Resource::Generic(_)) {
            severity = Severity::Warning;
        }
    }
    (!said.is_empty()).then(|| {
        Found::new(
            severity,
            format!("{} reserved on the available nodes", said.join(" and ")),
            Began::Unknown,
        )
        .why("New tasks may not be scheduled even if nodes are idle. The scheduler counts reservations, not actual usage.")
        .remedy(Remedy::Node, "see which nodes are full, then add a node or reserve less")
    })
}

/// Reports that the tasks of the node with the largest reservations would not fit on the others.
pub fn spare(cx: &Context<'_>) -> Option<Found> {
    let mut nodes: Vec<&Node> = cx.usable().collect();
    if nodes.len() < 2 {
        return None;
    }
    nodes.sort_by_key(|n| {
        let tally = cx.store.node_tally(&n.id);
        (std::cmp::Reverse((tally.memory, tally.nano_cpus)), &n.hostname)
    });
    let largest = nodes[0];
    let homeless = homeless(cx, largest);
    (homeless > 0).then(|| {
        let held = cx.store.reserved_on(largest);
        let held: Vec<String> = [(Resource::Cpu, held.nano_cpus), (Resource::Memory, held.memory)]
            .into_iter()
            .chain(held.parts().filter(|(kind, _)| matches!(kind, Resource::Generic(_))))
            .map(|(kind, n)| if kind == Resource::Memory { bytes(n) } else { amount(&kind, n) })
            .collect();
        Found::advice(format!(
            "if {} fails, {} can't be rescheduled ({} reserved there)",
            largest.hostname,
            count(homeless, "task", "tasks"),
            held.join(" and "),
        ))
        .remedy(Remedy::Node, "add a node, or reserve less")
    })
}

/// Counts the tasks of `lost` whose reservations would not fit on another node. Places the largest
/// task first, on the node with the most free memory, and ignores constraints.
pub fn homeless(cx: &Context<'_>, lost: &Node) -> usize {
    let others = cx.usable().filter(|n| n.id != lost.id);
    let mut rooms: Vec<Resources> = others.map(|n| cx.store.free_on(n)).collect();
    // The heap yields the node with the most free memory first.
    let order = |room: &Resources, at: usize| (room.memory, room.nano_cpus, at);
    let mut by_room: BinaryHeap<(u64, u64, usize)> =
        rooms.iter().enumerate().map(|(at, room)| order(room, at)).collect();
    let mut wants: Vec<&Resources> = cx
        .store
        .tasks_on(&lost.id)
        .filter(|t| t.is_wanted() && !t.spec.reserved.is_empty())
        .map(|t| &t.spec.reserved)
        .collect();
    wants.sort_by_key(|want| std::cmp::Reverse((want.memory, want.nano_cpus, &want.generic)));
    let mut homeless = 0;
    for want in wants {
        // The top node may lack another resource. Try the next ones, and push skipped nodes back
        // later.
        let mut full = Vec::new();
        let mut place = None;
        while let Some(top) = by_room.pop() {
            if want.fits(&rooms[top.2]) {
                place = Some(top.2);
                break;
            }
            let no_memory = top.0 < want.memory;
            full.push(top);
            // The remaining nodes have even less memory.
            if no_memory {
                break;
            }
        }
        match place {
            Some(at) => {
                rooms[at] = rooms[at].less(want);
                by_room.push(order(&rooms[at], at));
            }
            None => homeless += 1,
        }
        by_room.extend(full);
    }
    homeless
}
