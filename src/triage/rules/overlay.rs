//! Rules for nodes that can't take part in the overlay networks.

use std::{collections::BTreeMap, time::Duration};

use skep_base::{sort::SharedSort, text::name_list};
use skep_cluster::{Absence, Node, NodeId, NodeState, PeerList, Subject, Task};

use crate::{
    checks::network_check::{IssueKind, describe_wrong_address},
    facts::context::Context,
    problem::{Onset, Remedy, wording::predicate},
    rules::finding::Finding,
};

/// How long a node gets to rejoin the gossip cluster after it becomes ready. It usually takes a few
/// seconds, but a failed attempt is repeated only once a minute.
const JOIN_TIME: Duration = Duration::from_secs(60);
/// How long a peer list supports a finding if it can't be read again.
const PEER_LIST_VALIDITY: Duration = Duration::from_secs(300);

/// Reports nodes that run tasks on overlay networks but are missing from the manager's peer lists.
///
/// If the manager has lost all of several peers, the manager itself is reported.
///
/// The thresholds are [`JOIN_TIME`] and [`PEER_LIST_VALIDITY`].
pub fn peer_missing(cx: &Context<'_>) -> Vec<Finding> {
    let store = cx.store;
    let Some(manager) = store.node(&NodeId::from(&*store.info().manager_id)) else {
        return Vec::new();
    };

    let mut findings: BTreeMap<&NodeId, Finding> = BTreeMap::new();
    let mut lists: Vec<_> = store.peer_lists().collect();
    lists.shared_sort_by_key(|(id, _)| *id);
    for (id, list) in lists {
        let Some(network) = store.network(id.as_str()) else { continue };
        if list.absent.is_empty()
            || !has_had_time_to_join(cx, manager, list)
            || !cx.is_recent(list.read_at, PEER_LIST_VALIDITY)
        {
            continue;
        }

        let absent = confirmed_absences(cx, list);
        let is_manager_cut_off = list.is_alone && list.absent.len() > 1;
        let missing = name_list(absent.iter().map(|(node, _)| &*node.hostname));
        for (node, absence) in absent {
            let node = if is_manager_cut_off { manager } else { node };
            let network = &network.name;
            let manager = &manager.hostname;
            let fact = format!("the peers of {network} on {manager} don't include {missing}");
            findings.entry(&node.id).or_insert_with(|| cut_off(cx, node, absence, fact));
        }
    }
    findings.into_values().collect()
}

/// Returns the nodes that run overlay tasks and should be in `list` by now, sorted by hostname.
fn confirmed_absences<'a>(cx: &Context<'a>, list: &'a PeerList) -> Vec<(&'a Node, &'a Absence)> {
    let store = cx.store;
    let mut absent: Vec<(&Node, &Absence)> =
        list.absent.iter().filter_map(|(id, absence)| Some((store.node(id)?, absence))).collect();

    // A node that returns from a partition announces that the others have failed, which can remove
    // healthy nodes from the peer lists until the next full exchange of state.
    let is_settling = store.nodes().any(|node| has_just_changed_state(cx, node, list));
    absent.retain(|(node, absence)| {
        absence.is_confirmed
            && (!is_settling || absence.since.age(list.read_at) >= JOIN_TIME)
            && has_had_time_to_join(cx, node, list)
            && !overlay_tasks(cx, node).is_empty()
    });
    absent.shared_sort_by_key(|(node, _)| &node.hostname);
    absent
}

fn has_had_time_to_join(cx: &Context<'_>, node: &Node, list: &PeerList) -> bool {
    node.state == NodeState::Ready && !has_just_changed_state(cx, node, list)
}

fn has_just_changed_state(cx: &Context<'_>, node: &Node, list: &PeerList) -> bool {
    cx.state_since(node).is_some_and(|since| since.age(list.read_at) < JOIN_TIME)
}

fn overlay_tasks<'a>(cx: &Context<'a>, node: &Node) -> Vec<&'a Task> {
    let store = cx.store;
    let is_on_overlay = |task: &Task| {
        let mut networks =
            task.held_addresses().iter().filter_map(|a| store.network(a.network.as_str()));
        networks.any(|network| network.is_overlay())
    };
    store.tasks_on(&node.id).filter(|task| store.is_serving(task) && is_on_overlay(task)).collect()
}

fn cut_off(cx: &Context<'_>, node: &Node, absence: &Absence, fact: String) -> Finding {
    let manager = cx.store.node(&NodeId::from(&*cx.store.info().manager_id));
    let misaddressed = [node]
        .into_iter()
        .chain(manager)
        .find_map(|end| Some((end, end.wrong_address(cx.store.host_facts(&end.id))?)));
    let cause = misaddressed.map_or("port 7946 may be blocked".to_owned(), |(end, address)| {
        describe_wrong_address(&end.hostname, address)
    });
    let message = predicate(format!("is cut off from the overlay networks: {cause}"));
    let finding = Finding::warning(message, Onset::By(absence.since))
        .affected_tasks(overlay_tasks(cx, node).len())
        .about(Subject::Node(node.id.clone()))
        .fact(absence.since, fact);
    if misaddressed.is_some() {
        return finding
            .explanation(IssueKind::WrongAddress.hint())
            .remedy(Remedy::Describe, "check the node's addresses");
    }
    finding
        .explanation(
            "The node responds to the manager but takes no part in gossip, so its tasks \
            and those on other nodes can't find each other. Overlay networks need TCP and UDP port \
            7946 and UDP port 4789 between all nodes.",
        )
        .remedy(
            Remedy::Manual,
            "open these ports in the node's firewall, then run skep network \
            check --probe",
        )
        .remedy(Remedy::Drain, "move its tasks to other nodes until the ports are open")
}

/// Reports a node that needs IPVS but has none. Whether requests arrive there is unknown, so this
/// is advice. The module is loaded on demand, so a node that doesn't need it proves nothing.
pub fn no_ipvs(cx: &Context<'_>, node: &Node) -> Option<Finding> {
    let store = cx.store;
    let has_vip =
        |task: &&Task| store.service(&task.service).is_some_and(|service| !service.vips.is_empty());
    let is_needed = || {
        store.services().any(|service| service.uses_mesh() && store.tally(&service.id).running > 0)
            || overlay_tasks(cx, node).iter().any(has_vip)
    };
    (store.lacks_ipvs(&node.id) && is_needed()).then(|| {
        let message = predicate("has no IPVS, so virtual IPs and the routing mesh fail there");
        Finding::advice(message).explanation(IssueKind::NoIpvs.hint())
    })
}
