//! Interprets the results of probes. Tasks that have changed since the probes were planned are
//! ignored, because they may have been stopping or starting at the time.

use std::{collections::BTreeSet, net::IpAddr};

use skep_base::{sort::SharedSort, text::pluralize};
use skep_cluster::{
    EndpointMode, NodeId, Service, TaskId,
    overlay::{
        PingResult, ProbeOutput, ProbeRun, ProbeTargets, ServiceTarget, StandaloneContainer,
        VipResult,
    },
};

use super::{diagnosis::Diagnosis, issue::IssueKind, paths::PathState};

/// The most addresses that are certain to fit in one DNS response. Longer answers may be truncated.
const MAX_COMPLETE_ANSWER: usize = 16;

impl<'s> Diagnosis<'s> {
    /// Records the results of this network's probes. Returns true if they cover every node that
    /// runs a task, and every pair of these nodes in at least one direction.
    pub(super) fn add_probes(&mut self, runs: &[ProbeRun]) -> bool {
        let store = self.store;
        let network = self.network;
        let mut finished: Vec<(&'s NodeId, &ProbeTargets, &ProbeOutput)> = Vec::new();
        for run in runs.iter().filter(|run| run.targets.network == network.id) {
            let Some(node) = self.paths.nodes.iter().copied().find(|node| **node == run.node)
            else {
                continue;
            };
            let subject = format!("probe on {}", store.node_label(node));
            match &run.output {
                Err(reason) => self.not_tested(subject, reason.as_str()),
                Ok(_) if !self.is_serving(&run.source) => {
                    self.not_tested(subject, "its task stopped")
                }
                Ok(output) => finished.push((node, &*run.targets, output)),
            }
        }
        let mut covered: BTreeSet<(&NodeId, &NodeId)> = BTreeSet::new();
        for &(node, targets, output) in &finished {
            for target in self.add_pings(node, targets, output) {
                covered.extend([(node, target), (target, node)]);
            }
        }
        for &(node, targets, output) in &finished {
            self.add_names(node, targets, output);
            self.add_vips(node, targets, output);
            if output.lacks_ipvs {
                self.add_missing_ipvs(node);
            }
        }
        self.add_untested_paths(&covered);
        if let Some((_, targets, _)) = finished.first() {
            for (count, singular, plural) in
                [(targets.omitted.0, "task", "tasks"), (targets.omitted.1, "service", "services")]
            {
                if count > 0 {
                    self.not_tested(pluralize(count, singular, plural), "over the probe's limit");
                }
            }
        }
        let hosts = store.serving_tasks(&network.id).filter_map(|task| task.node.as_ref());
        let hosts: BTreeSet<&NodeId> = hosts.collect();
        let is_covered = |a: &NodeId| {
            hosts.iter().all(|b| (a == *b && hosts.len() > 1) || covered.contains(&(a, *b)))
        };
        hosts.iter().all(|host| is_covered(host))
    }

    /// Lists the nodes with standalone containers that no probe has reached.
    fn add_untested_paths(&mut self, covered: &BTreeSet<(&NodeId, &NodeId)>) {
        let store = self.store;
        let network = self.network;
        for container in store.standalone_containers(&network.id) {
            if !covered.iter().any(|(_, node)| **node == container.node) {
                let subject = format!("containers on {}", store.node_label(&container.node));
                self.not_tested(subject, "no probe was sent to them");
            }
        }
    }

    /// Returns the network's services that have a serving task.
    fn services(&self) -> impl Iterator<Item = &'s Service> + use<'s> {
        let store = self.store;
        let ids = store.relations().on_network(&self.network.id).iter();
        let ids = ids.filter(move |id| store.tasks_of(id).any(|task| store.is_serving(task)));
        ids.filter_map(move |id| store.service(id))
    }

    /// Reports the services that can't be reached on a node without IPVS. A virtual IP is needed if
    /// it is behind a published port, or if the network has other clients.
    pub(super) fn add_missing_ipvs(&mut self, node: &NodeId) {
        let has_clients = self.services().count() > 1
            || self.store.standalone_containers(&self.network.id).next().is_some();
        let needs_vip = |service: &&Service| {
            if self.network.ingress {
                service.uses_mesh()
            } else {
                has_clients && service.endpoint_mode != EndpointMode::RoundRobin
            }
        };
        let mut names: Vec<String> =
            self.services().filter(needs_vip).map(|service| service.name.to_string()).collect();
        names.shared_sort();
        self.add_issue(IssueKind::NoIpvs, node, "has no IPVS, so it can't route to", &names);
    }

    fn is_serving(&self, task: &TaskId) -> bool {
        self.store.task(task).is_some_and(|task| self.store.is_serving(task))
    }

    /// Returns true if no task of `service` has started or stopped since the probe was planned.
    fn is_unchanged(&self, service: &ServiceTarget, targets: &ProbeTargets) -> bool {
        let live = || self.store.tasks_of(&service.id).filter(|task| !task.state.is_terminal());
        self.store.tasks_of(&service.id).all(|task| task.version <= targets.version)
            && live().all(|task| task.node.is_none() || self.store.is_serving(task))
            && live().filter(|task| self.store.is_serving(task)).count() == service.addresses.len()
    }

    /// Records the state of the paths from `source`, and returns the nodes that they lead to.
    fn add_pings(
        &mut self,
        source: &'s NodeId,
        targets: &ProbeTargets,
        output: &ProbeOutput,
    ) -> Vec<&'s NodeId> {
        let store = self.store;
        let mut tested = Vec::new();
        let mut unreachable = Vec::new();
        for node in self.paths.nodes.clone() {
            let tasks = targets.tasks.iter().filter(|t| t.node == *node && self.is_serving(&t.id));
            let is_attached = |container: &&StandaloneContainer| {
                store.standalone_containers(&targets.network).any(|current| current == *container)
            };
            let containers =
                targets.containers.iter().filter(|c| c.node == *node).filter(is_attached);
            let results: Vec<(Option<&TaskId>, PingResult)> = tasks
                .map(|task| (Some(&task.id), task.address))
                .chain(containers.map(|container| (None, container.address)))
                .filter_map(|(task, address)| Some((task, *output.pings.get(&address)?)))
                .collect();
            if results.is_empty() {
                continue;
            }
            tested.push(node);
            let count = |expected| results.iter().filter(|(_, result)| *result == expected).count();
            let lost = count(PingResult::Lost);
            let state = if lost > 0 && self.paths.has(source, node, PathState::NoGossip) {
                PathState::NoGossip
            } else if lost == results.len() && node != source {
                PathState::NoReply
            } else if lost > 0 {
                let ids = results.iter().filter(|(_, result)| *result == PingResult::Lost);
                let tasks = ids.filter_map(|(id, _)| store.task((*id)?));
                unreachable.extend(tasks.map(|task| store.task_name(task)));
                PathState::Partial
            } else if count(PingResult::Ok) == 0 {
                PathState::SmallOnly
            } else {
                PathState::Ok
            };
            // Packets can keep passing for a while after gossip has stopped.
            if self.paths.get(source, node) != PathState::NoGossip {
                self.paths.set(source, node, state);
            }
        }
        self.add_issue(IssueKind::TaskUnreachable, source, "gets no reply from", &unreachable);
        tested
    }

    fn add_names(&mut self, source: &'s NodeId, targets: &ProbeTargets, output: &ProbeOutput) {
        if targets.services.is_empty() {
            return;
        }
        let subject = format!("names on {}", self.store.node_label(source));
        // The node always knows the probe's own task, so the lookups themselves must have failed.
        if output.names.values().all(BTreeSet::is_empty) {
            return self.not_tested(subject, "neither getent nor nslookup returned any address");
        }
        let mut others = self.paths.nodes.iter();
        if others.any(|other| self.paths.has(source, other, PathState::NoGossip)) {
            return self.not_tested(subject, "they depend on the missing peers");
        }
        let mut wrong = Vec::new();
        for service in &targets.services {
            if !self.is_unchanged(service, targets) {
                self.not_tested(format!("name {}", service.name), "its tasks are changing");
                continue;
            }
            let vip: Option<BTreeSet<IpAddr>> = service.vip.map(|vip| [vip].into());
            for (name, expected) in [
                (service.name.clone(), vip.as_ref().unwrap_or(&service.addresses)),
                (service.tasks_name(), &service.addresses),
            ] {
                let Some(answer) = output.names.get(&name) else { continue };
                let can_be_complete = expected.len() <= MAX_COMPLETE_ANSWER;
                if let Some(address) = answer.difference(expected).next() {
                    wrong.push(format!("{name} (includes {address})"));
                } else if let Some(address) = expected.difference(answer).next()
                    && can_be_complete
                {
                    wrong.push(format!("{name} (lacks {address})"));
                }
            }
        }
        self.add_issue(IssueKind::StaleDns, source, "has stale DNS records for", &wrong);
    }

    fn add_vips(&mut self, source: &NodeId, targets: &ProbeTargets, output: &ProbeOutput) {
        let mut broken = Vec::new();
        for service in &targets.services {
            let Some(vip) = service.vip else { continue };
            let reason = match output.vips.get(&vip) {
                Some(VipResult::Ok) => continue,
                Some(VipResult::Lost) if self.paths.is_any_broken() => "some tasks are unreachable",
                Some(VipResult::Lost) if !self.is_unchanged(service, targets) => {
                    "its tasks are changing"
                }
                Some(VipResult::Lost) => {
                    broken.push(format!("{} ({vip})", service.name));
                    continue;
                }
                Some(VipResult::NoIpvs) => "the kernel has no IPVS, which virtual IPs need",
                Some(VipResult::NoListener) => "a direct connection to a task failed too",
                None => "no TCP port is published",
            };
            self.not_tested(format!("virtual IP of {}", service.name), reason);
        }
        self.add_issue(IssueKind::VirtualIp, source, "can't connect to the virtual IP of", &broken);
    }
}
