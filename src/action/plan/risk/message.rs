//! The wording of warnings.

use std::fmt;

use skep_base::text::{format_bytes, format_duration_exact, name_list, pluralize};
use skep_cluster::{RegistryError, UpdateState};

use super::{Advice, Impact, OnFailure, OwnLogin, Risk, SHORT_DIGEST_LEN, Starts, Warning};
use crate::plan::object::command::quote_arg;

impl fmt::Display for Warning {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(object) = self.object.as_ref().filter(|name| self.risk.service() != Some(name))
        {
            write!(f, "{object}: ")?;
        }
        self.risk.fmt(f)
    }
}

impl fmt::Display for Risk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message())
    }
}

impl Risk {
    fn message(&self) -> String {
        let list = |names: &[String]| name_list(names.iter().map(String::as_str));
        match self {
            Self::IncompleteData { lists } => {
                format!("This plan may be incomplete because skep can't read all {lists}.")
            }
            Self::FieldAdjusted(adjustment) => adjustment.to_string(),
            Self::RemovalMatchesNothing { flag, value, suggestion } => {
                let hint = |value: &String| format!(" Did you mean --{flag} {}?", quote_arg(value));
                format!(
                    "--{flag} {} matches nothing, so it removes nothing.{}",
                    quote_arg(value),
                    suggestion.as_ref().map(hint).unwrap_or_default()
                )
            }
            Self::VolumeOptionsIgnored(change) => change.to_string(),
            Self::SubnetOverlaps { subnet, network } => {
                format!(
                    "No task can start on this network, because {subnet} overlaps a subnet of \
                     {network}."
                )
            }
            Self::SubnetHidesNode { subnet, node } => {
                format!("Tasks on this network can't reach {node} or other hosts in {subnet}.")
            }
            Self::SubnetTooSmall { network, needed, capacity } => format!(
                "Some tasks can't start, because network {network} has {capacity} addresses and \
                 needs at least {needed}. Use a larger subnet."
            ),
            Self::FaultInSpec { service, fault } => {
                format!("{service} may fail: {fault}. To fix it, {}.", fault.fix())
            }
            Self::ValueRejected { service, value, nodes } => {
                format!("{service} can't start on {}, because {value}.", list(nodes))
            }
            Self::BindSourceMissing { service, path, nodes } => format!(
                "{service} can't start on {}, where {path} does not exist. Swarm doesn't create \
                 bind sources.",
                list(nodes)
            ),
            Self::ImageForOtherPlatform { service, image, architecture, nodes } => format!(
                "{service} can't run on {} without emulation, because {image} is built for \
                 {architecture}.",
                list(nodes)
            ),
            Self::MemoryLimitTooLow { service, limit, usage } => format!(
                "New tasks of {service} may be killed. The memory limit is {}, and a task uses {} \
                 now.",
                format_bytes(*limit),
                format_bytes(*usage)
            ),
            Self::VolumeShared { volume, service } => {
                format!(
                    "This service can change the data of {service}. Both mount the volume {volume}."
                )
            }
            Self::MovableWithData { service } => {
                format!(
                    "To run {service} on another node with its data, use 'skep service move' first."
                )
            }
            Self::Miswired(new) => new.message(),
            Self::Affects(affected) => format!("The downtime affects {affected}."),
            Self::AllReplicasStop => "The service goes down because all replicas stop.".into(),
            Self::DownUntilStarted => "A stopped service is down until you start it.".into(),
            Self::NextRunCanceled => "The next scheduled run will not start.".into(),
            Self::JobScaledToZero => "The job will not run any tasks.".into(),
            Self::DataLeft(_) | Self::SecondServer { .. } | Self::CopiesOverlap { .. } => {
                let (harm, advice) = self.harm_and_advice().unwrap_or_default();
                let sentences = [harm].into_iter().chain(advice.first().map(Advice::summary));
                Vec::from_iter(sentences).join(" ")
            }
            Self::StopsFirst { service, grace } => format!(
                "skep stops {service} before the update and waits up to {}, because Swarm would \
                 start the new task after a minute.",
                format_duration_exact(*grace)
            ),
            Self::VolumeGone { service, volume } => format!(
                "{service} starts empty, because its node lacks the volume {volume}. Pin it to a \
                 node that has the data ('skep volume ls'), or restore a backup first."
            ),
            Self::VolumeSplit { service, volume, others, pin } => format!(
                "{service} and {} get separate copies of the local volume {volume} on different \
                 nodes. {}",
                list(others),
                pin.as_ref().map_or("Pin them to one node.".into(), |pin| format!(
                    "Pin {service} with {pin}."
                ))
            ),
            Self::UnknownLabelValue { service, value } => format!(
                "The label skep.overlap={value} of {service} is ignored. Use never or allow."
            ),
            Self::LabelOnContainers { service, label } => format!(
                "The label {label} of {service} is ignored, because it is a container label. Move \
                 it from labels to deploy.labels."
            ),
            Self::DataNodeRecorded { service, volume, node } => {
                format!("The volume {volume} is on {node}. A start pins {service} to that node.")
            }
            Self::StartPins { service, pin } => {
                format!("{service} is pinned to the node with its data ({pin}).")
            }
            Self::ImageUnavailable {
                service, image, nodes, reason, starts, has_digest, ..
            } => {
                let nodes = list(nodes);
                let unpin = unpin_advice(service, image, *has_digest);
                let consequence = match starts {
                    Starts::Later => format!("{service} can't be started again"),
                    _ => format!("New tasks of {service} fail on {nodes}"),
                };
                format!(
                    "{consequence}. The image {image} is missing and can't be pulled: {reason}. \
                     Use 'skep image copy'{unpin}."
                )
            }
            Self::TagMoved { service, image, earlier_build: Some(id) } => format!(
                "{service} does not get its earlier build back, because {image} now names a newer \
                 one. The earlier build is {}.",
                id.get(..SHORT_DIGEST_LEN).unwrap_or(id)
            ),
            Self::TagMoved { service, image, earlier_build: None } => format!(
                "This only restarts {service}. If {image} was rebuilt, it still runs the new build."
            ),
            Self::MajorVersionChanges { service, from, to, data } if to > from => format!(
                "{service} goes from major version {from} to {to}, which may convert or reject the \
                 data in {data}. A rollback may not undo that. Back it up first."
            ),
            Self::MajorVersionChanges { service, from, to, data } => format!(
                "{service} goes back to major version {to}, which may reject the data that {from} \
                 has written to {data}."
            ),
            Self::PortsNotApplied { tasks } => format!(
                "{} the old ports. Docker skips port changes after a placement change. Force an \
                 update to apply them.",
                pluralize(*tasks, "running task keeps", "running tasks keep"),
            ),
            Self::PausedNodesKeepOldSpec { service, nodes } => {
                format!("{service}: {}.", describe_paused_nodes(nodes))
            }
            Self::ActivationReplacesTasks { services } => format!(
                "Swarm replaces the outdated tasks of {} on this node immediately, without the \
                 update policy or an automatic rollback.",
                list(services)
            ),
            Self::Unschedulable(shortage) => format!("{}: {shortage}.", shortage.consequence()),
            Self::UpdateCausesOutage => "The service goes down because its tasks stop and no \
                replacement can start."
                .into(),
            Self::NoCapacityForStartFirst(shortage) => {
                format!("With start-first, no new task fits next to the old ones: {shortage}.")
            }
            Self::StartFirstBlocked { reason, stop_first_works } => format!(
                "The start-first update will hang: {}.{}",
                reason.explain(),
                if *stop_first_works { " Use stop-first." } else { "" }
            ),
            Self::UpdateCannotFinish { is_rollback, is_certain, capacity, desired, can_scale } => {
                format!(
                    "The {} {} finish because only {capacity} of {desired} tasks fit. {} capacity \
                     first.",
                    if *is_rollback { "rollback" } else { "update" },
                    if *is_certain { "can't" } else { "may not" },
                    if *can_scale { format!("Scale to {capacity} or add") } else { "Add".into() },
                )
            }
            Self::NewTasksFail { service, error, is_certain: true } => {
                format!("New tasks of {service} will fail like the last one did: {error}")
            }
            Self::NewTasksFail { service, error, is_certain: false } => {
                format!("New tasks of {service} will probably fail like a recent one: {error}")
            }
            Self::UpdatePaused { state, message } => {
                let action = if *state == UpdateState::Paused { "update" } else { "rollback" };
                match message.split_once("due to failure or early termination of task ") {
                    Some((_, task)) => {
                        // A task that the manager has pruned has only an ID, which has no slot.
                        let task = if task.contains('.') { task } else { "a task" };
                        format!("The last {action} paused because {task} failed or stopped early.")
                    }
                    None => format!("The last {action} is paused: {message}"),
                }
            }
            Self::UpdateInProgress(state) => format!(
                "This change supersedes the {} that is in progress.",
                if *state == UpdateState::Updating { "update" } else { "rollback" }
            ),
            Self::ResumesPausedUpdate { tasks } => format!(
                "This resumes the paused update and replaces {} on the old spec.",
                pluralize(*tasks, "task that is still", "tasks that are still")
            ),
            Self::CanaryAdvances => "A canary rollout is in progress. This change replaces its \
                next task immediately."
                .into(),
            Self::CanarySchedule { tasks, monitor, total } => format!(
                "Swarm updates {tasks} tasks, one every {0}, and watches the last for an extra {0} \
                 ({1} in total). A leader change or another update skips the wait.",
                format_duration_exact(*monitor),
                format_duration_exact(*total)
            ),
            Self::CanaryHasOneTask { monitor } => format!(
                "The canary is the only task. Swarm rolls back if it fails within {}.",
                format_duration_exact(*monitor)
            ),
            Self::CanaryPolicyStays => {
                "The canary update policy stays in place afterward. skep offers to restore the \
                 original."
                    .into()
            }
            Self::RollbackTargetReplaced => "After this, `docker service rollback` restores only \
                the update policy."
                .into(),
            Self::JobRerun { completed } => format!(
                "Any change reruns the whole job, including {}.",
                pluralize(*completed, "completed task", "completed tasks")
            ),
            Self::OneShotRerun { tasks } => format!(
                "{} again.",
                pluralize(*tasks, "task that has finished runs", "tasks that have finished run")
            ),
            Self::ScheduledRunStartsEarly { tasks } => format!(
                "{} now instead of waiting for the next scheduled run.",
                pluralize(*tasks, "task starts", "tasks start")
            ),
            Self::EarlyExitFailsUpdate { monitor, on_failure } => format!(
                "If a task exits within {}, even with code 0, Swarm {}.",
                format_duration_exact(*monitor),
                match on_failure {
                    OnFailure::RollBack => "rolls back and runs it again with the old spec",
                    OnFailure::Pause => "pauses the update and the other tasks may not run",
                }
            ),
            Self::ForceKeepsBuild => "The image is pinned, so this keeps its build. For a newer \
                one, update the image."
                .into(),
            Self::OldDigestDropped { digest } => {
                format!("The digest {digest}… is removed because it would keep the old image.")
            }
            Self::ImageNotPinned { image } => {
                format!("{image} has no digest, so nodes may run different images.")
            }
            Self::ImageUnresolved { registry, error, is_pinned } => {
                let consequence = if *is_pinned { "unverified" } else { "unpinned" };
                let hint = match error {
                    RegistryError::LoginRequired | RegistryError::LoginRejected => {
                        format!(" Run `docker login {}`.", quote_arg(registry))
                    }
                    _ => String::new(),
                };
                format!("The image from {registry} stays {consequence}: {error}.{hint}")
            }
            Self::LoginUnreadable { registry, reason } => {
                format!("Your login for {registry} is not sent: {reason}")
            }
            Self::LoginStored { registry } => {
                format!("The service stores your login for {registry}, so that nodes can pull.")
            }
            Self::LoginNotStored { image, own_login: OwnLogin::Missing } => format!(
                "The nodes can't pull {image}, because it needs a login and the service has none. \
                 Store yours with --with-registry-auth."
            ),
            Self::LoginNotStored { image, .. } => format!(
                "The nodes can't pull {image} unless the service has a login for it. To store \
                 yours, use --with-registry-auth."
            ),
            Self::ImageNotRunning { image } => {
                format!("No task runs {image}. New tasks fail if nodes can't pull it.")
            }
            Self::ImageFailedBefore { image, error } => {
                format!("The last task that used {image} failed: {error}")
            }
            Self::RollbackKeepsFailingImage { image, error } => {
                format!("The rollback keeps the image {image}, whose last task failed: {error}")
            }
            Self::RollbackTargetNeverRan { running, target } => format!(
                "The previous spec ({target}) may fail too. Its rollout never finished, and tasks \
                 still run an older spec ({running})."
            ),
            Self::RollbackUndoesRollback { error: None } => {
                "This returns to the spec that was rolled back.".into()
            }
            Self::RollbackUndoesRollback { error: Some(error) } => {
                format!("This returns to the spec that was rolled back. Its tasks failed: {error}")
            }
            Self::RollbackTargetWasFailing { error } => {
                format!("The previous spec was failing when it was replaced: {error}")
            }
            Self::RollbackKeepsFailingTasks { service } => format!(
                "The previous spec failed too: it runs the same containers. To choose an earlier \
                 spec, run skep and enter :rollback {service}."
            ),
            Self::RollbackChangesScale { from, to } => {
                format!("The rollback changes the replica count from {from} to {to}.")
            }
            Self::ServiceRemoved => "The service goes down.".into(),
            Self::DeployRecreatesService { stack } => {
                format!("The next deploy of stack {stack} recreates this service.")
            }
            Self::UndoEndsWithSession => {
                "Only the UI can undo this, and only until you quit it.".into()
            }
            Self::VolumesRemain { volumes } => {
                format!("Volumes stay on their nodes: {}.", list(volumes))
            }
            Self::ContentLost { kind } => format!("The {kind}'s content can't be recovered."),
            Self::RollbackNeedsObject { kind } => {
                format!(
                    "A service can no longer roll back, because its previous spec uses this {kind}."
                )
            }
            Self::Evicted { impact, services } => impact.message(&list(services), services.len()),
            Self::NotRestarted { service, reason } => {
                format!("{service} gets no replacement task because {reason}.")
            }
            Self::ConstraintsViolated { services } => format!(
                "Tasks of {} stop because the node no longer meets their constraints.",
                list(services)
            ),
            Self::UpdateInterrupted { service, is_rollback, on_failure, is_certain } => format!(
                "This {} the {} of {service} that is in progress.",
                match (on_failure, is_certain) {
                    (OnFailure::RollBack, true) => "rolls back",
                    (OnFailure::RollBack, false) => "may roll back",
                    (OnFailure::Pause, true) => "pauses",
                    (OnFailure::Pause, false) => "may pause",
                },
                if *is_rollback { "rollback" } else { "update" }
            ),
            Self::NoOtherNode => "All tasks on this node stay down because no other node is ready \
                and active."
                .into(),
            Self::ManagerNeededForQuorum { node, total: 1, .. } => {
                format!("{node} is the only manager. Don't shut it down after the drain.")
            }
            Self::ManagerNeededForQuorum { node, remaining, total, needed } => format!(
                "Don't shut {node} down after the drain. That leaves {remaining} of {total} \
                 managers, and quorum needs {needed}."
            ),
            Self::UnreachableManager(state) => {
                format!("The node is {state}. An unreachable manager weakens the quorum.")
            }
            Self::EvenManagerCount(total) => format!(
                "{total} managers are no more fault tolerant than {}. Use an odd number.",
                total - 1
            ),
            Self::NoFaultTolerance { remaining, total } => format!(
                "One more manager failure would lose quorum ({remaining} of {total} managers \
                 reachable)."
            ),
            Self::LeaderElection => "This node is the leader. The Swarm accepts no changes until \
                it elects a new one."
                .into(),
            Self::NodeMayBeRunning(state) => format!(
                "The node is {state}. If it is still running, its tasks will be duplicated. Wait \
                 until it is down."
            ),
            Self::LastEligibleNode { services } => {
                format!("No other node meets the constraints of {}.", list(services))
            }
            Self::DataStaysOnNode { places } => {
                format!("The data in {} stays on the node's disk.", list(places))
            }
            Self::NodeLabelsDeleted { labels } => format!(
                "The node's labels are deleted: {}. Add them again if the host rejoins.",
                labels.join(", ")
            ),
            Self::ConnectionMoves { to } => format!(
                "skep is connected to this manager and will switch to {}.",
                to.as_deref().unwrap_or("another one")
            ),
            Self::ConnectionLost { other_managers } => format!(
                "skep will lose its only connection to this Swarm. First connect to another \
                 manager with -H: {}.",
                other_managers.join(", ")
            ),
        }
    }
}

impl Impact {
    /// Describes the impact on the `number` services listed in `names`.
    fn message(self, names: &str, number: usize) -> String {
        let verb = |singular, plural| if number == 1 { singular } else { plural };
        let pronoun = verb("it", "them");
        match self {
            Self::Outage => {
                format!(
                    "{names} {} down because no other node can run {pronoun}.",
                    verb("goes", "go")
                )
            }
            Self::ReplicasUnplaced => {
                format!("{names} {} replicas that fit on no other node.", verb("loses", "lose"))
            }
            Self::CannotStart => {
                format!("{names} can't start because no other node can run {pronoun}.")
            }
            Self::Interruption => {
                format!("{names} {} down until rescheduled.", verb("is", "are"))
            }
            Self::LastGlobalTask => format!("{names} {} on no other node.", verb("runs", "run")),
            Self::MostReplicasMove => {
                format!("{names} {} below half capacity until rescheduled.", verb("drops", "drop"))
            }
            Self::SomeReplicasMove => format!(
                "{names} {} up with fewer replicas until rescheduled.",
                verb("stays", "stay")
            ),
        }
    }
}

/// Describes the paused `nodes` that an update of a global service skips.
pub(crate) fn describe_paused_nodes(nodes: &[String]) -> String {
    let names = name_list(nodes.iter().map(String::as_str));
    if nodes.len() == 1 {
        format!("{names} is paused, and keeps the old spec until it is activated")
    } else {
        format!("{names} are paused, and keep the old spec until they are activated")
    }
}

/// Returns the clause that follows the advice to copy an image. A copy has no digest.
pub(in crate::plan) fn unpin_advice(service: &str, tag: &str, has_digest: bool) -> String {
    if has_digest {
        format!(
            ", and unpin the digest with 'skep service update {service} --no-resolve-image --image \
             {tag}'"
        )
    } else {
        String::new()
    }
}
