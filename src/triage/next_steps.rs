//! Translates a problem's remedies into commands that the reader can paste.

use crate::{
    cluster::{Mount, NodeId, Overlap, Repin, Service, Store, Subject, without_temporary_changes},
    text::is_valid_host,
    triage::{CauseEdge, Family, Problem, Remedy, RuleId},
};

const MAX_NEXT_STEPS: usize = 3;
/// Longer names are replaced by IDs, so that a command is never truncated.
const MAX_NAME_BYTES: usize = 100;

/// A suggestion, and the command that applies it. The command is empty if the user has to decide
/// on a value, work on another machine, or review a plan first.
pub type NextStep = (String, String);

/// Returns the first steps for a problem. At least one of them has a command.
pub fn next_steps(store: &Store, problem: &Problem) -> Vec<NextStep> {
    let mut steps: Vec<NextStep> = Vec::new();
    for (remedy, text) in problem.remedies.iter().take(MAX_NEXT_STEPS) {
        let command = command(store, problem, *remedy);
        let command = command.filter(|new| steps.iter().all(|(_, earlier)| earlier != new));

        let description = match remedy {
            // This description is only a fragment, such as "back to 3".
            Remedy::Scale => format!("scale: {text}"),
            Remedy::Node if inactive_node(store, problem).is_some() => {
                "make the node active again".to_owned()
            }
            _ => text.clone(),
        };
        steps.push((description, command.unwrap_or_default()));
    }
    if steps.iter().all(|(_, command)| command.is_empty()) {
        steps.truncate(MAX_NEXT_STEPS - 1);
        steps.push(match command(store, problem, Remedy::Tasks) {
            Some(command) => ("list the tasks".to_owned(), command),
            None => ("see the details".to_owned(), "skep report".to_owned()),
        });
    }
    steps
}

fn command(store: &Store, problem: &Problem, remedy: Remedy) -> Option<String> {
    match (&problem.subject, remedy) {
        // The description has the command, which has to run on the node.
        _ if problem.family() == Family::Container => None,
        // The managers can't list nodes without quorum.
        (_, Remedy::Node) if problem.rule == RuleId::QuorumLost => Some("docker info".to_owned()),
        (_, Remedy::Scale) => restart_command(store, problem),
        (_, Remedy::Events) => Some("skep report".to_owned()),
        (Subject::Node(id), _) => node_command(store, problem, id, remedy),
        (_, Remedy::Node) => match inactive_node(store, problem) {
            Some(id) => node_command(store, problem, id, Remedy::Activate),
            None => Some("docker node ls".to_owned()),
        },
        (Subject::Service(id), Remedy::Update) if problem.rule == RuleId::VolumeLeft => {
            let service = store.service(id)?;
            Some(
                Repin::to_data(service, store)?.command(plain_name([&*service.name, id.as_str()])?),
            )
        }
        (other, _) => service_command(store.service(other.service()?)?, problem, remedy),
    }
}

/// Returns the node that causes `problem` only because it is drained or paused.
fn inactive_node<'p>(store: &Store, problem: &'p Problem) -> Option<&'p NodeId> {
    let Some(CauseEdge::OnlyNode(id)) = &problem.caused_by else { return None };
    store.node(id)?.is_up().then_some(id)
}

/// Returns the command that starts the stopped service behind `problem` again.
fn restart_command(store: &Store, problem: &Problem) -> Option<String> {
    let service = store
        .service(problem.scale_target.as_ref().map(|(id, _)| id).or(problem.subject.service())?)?;
    let name = plain_name([&*service.name, service.id.as_str()])?;
    if service.is_stopped() {
        return Some(format!("skep service start {name}"));
    }
    let replicas =
        service.previous_replicas().filter(|replicas| *replicas > 0 && !service.wants_tasks())?;
    Some(format!("skep service scale {name}={replicas}"))
}

/// Returns the first name that needs no quoting. A node chooses its own hostname, so a name could
/// otherwise add to the command.
fn plain_name<'n>(names: impl IntoIterator<Item = &'n str>) -> Option<&'n str> {
    names.into_iter().find(|name| is_valid_host(name) && name.len() <= MAX_NAME_BYTES)
}

fn node_command(store: &Store, problem: &Problem, id: &NodeId, remedy: Remedy) -> Option<String> {
    let hostname = store.hostname(id);
    let is_unique = store.nodes().filter(|node| &*node.hostname == hostname).count() == 1;
    let node = plain_name(is_unique.then_some(hostname).into_iter().chain([id.as_str()]))?;
    let is_about_disk =
        matches!(problem.rule, RuleId::DiskFull | RuleId::NodeDiskLow | RuleId::NodeDiskFilling);
    Some(match remedy {
        Remedy::Node | Remedy::Describe if is_about_disk => format!("skep prune --node {node}"),
        Remedy::Describe | Remedy::Tasks => format!("docker node ps {node}"),
        Remedy::Node => "docker node ls".to_owned(),
        // Unlike Docker's commands, these show their effect and ask for confirmation.
        Remedy::Drain => format!("skep node drain {node}"),
        Remedy::Activate => format!("skep node activate {node}"),
        Remedy::NodeLogs => format!("skep node logs {node}"),
        Remedy::Demote => format!("docker node demote {node}"),
        Remedy::Delete => format!("docker node rm {node}"),
        _ => return None,
    })
}

fn service_command(service: &Service, problem: &Problem, remedy: Remedy) -> Option<String> {
    let name = plain_name([&*service.name, service.id.as_str()])?;
    let is_out_of_memory =
        problem.rule == RuleId::OomRepeated || problem.cause == Some(RuleId::OomKilled);
    let action = match remedy {
        Remedy::Logs => "logs --tail 50".to_owned(),
        Remedy::Tasks => "ps --no-trunc".to_owned(),
        Remedy::Describe => "inspect --pretty".to_owned(),
        _ if needs_plan(service) => return None,
        Remedy::Rollback if problem.needs_older_spec || has_temporary_previous_spec(service) => {
            return None;
        }
        Remedy::Rollback => "rollback".to_owned(),
        Remedy::Force => "update --force".to_owned(),
        Remedy::Update if is_out_of_memory && service.limits.memory > 0 => {
            format!("update --limit-memory {}M", service.limits.memory.div_ceil(1 << 19))
        }
        _ => return None,
    };
    Some(format!("docker service {action} {name}"))
}

/// Returns true if replacing the service's tasks can lose data, start a second writer or disturb a
/// drain. Docker's commands would do so without a warning.
fn needs_plan(service: &Service) -> bool {
    let has_data = !service.is_disposable() && service.mounts.iter().any(Mount::holds_data);
    has_data || service.overlap() == Overlap::Never || service.handover_marker().is_some()
}

/// Returns true if `docker service rollback` would stop the service or bring back a drain's spec.
fn has_temporary_previous_spec(service: &Service) -> bool {
    let previous = service.previous.as_deref().and_then(|spec| serde_json::from_str(spec).ok());
    previous.is_some_and(|spec| without_temporary_changes(&spec) != spec)
        || service.previous_replicas() == Some(0)
}
