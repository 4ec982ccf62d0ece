//! Turns a problem's fixes and remedies into the steps that every front end shows.

use serde_json::Value;
use skep_base::sort::SharedSort;
use skep_cluster::{Availability, Service, ServiceId, Store, Subject, spec::differences};

use crate::{
    facts::{
        initial_password::undo_rotation_advice, observations::failing_replica,
        rollback::has_temporary_previous_spec,
    },
    problem::{
        CauseEdge, Caution, Certainty, Family, Fix, Lead, Problem, Remedy, RuleId, Setting,
        fix::command_name,
    },
    rules::sites::may_fail_only_for_skep,
};

const MAX_NEXT_STEPS: usize = 3;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NextStep {
    /// The kind of action, which decides the key.
    pub remedy: Remedy,
    pub subject: Subject,
    /// The change, unless the step only looks at something or the user has to choose a value.
    pub fix: Option<Fix>,
    /// A lowercase imperative.
    pub description: String,
    pub cautions: Vec<Caution>,
    /// The command, without the options that select the cluster.
    pub command: Option<String>,
}

/// The order of the steps. Steps of the same rank stay in the order of their rules.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Rank {
    /// A fix that removes the cause.
    Exact,
    /// The rollback of the update with which the problem began.
    Rollback,
    Estimate,
    Other,
    /// A step that changes nothing, or a rollback that nothing ties to the problem.
    Last,
}

impl NextStep {
    pub fn of_fix(store: &Store, fix: Fix) -> Self {
        let fix = match fix {
            // Scaling would ignore the node on which the stopped service has its data.
            Fix::Scale(id, _) if store.service(&id).is_some_and(Service::is_stopped) => {
                Fix::Start(id)
            }
            other => other,
        };
        Self {
            remedy: fix.remedy(),
            subject: fix.subject(),
            description: fix.describe(store),
            cautions: fix.cautions(store),
            command: fix.command(store),
            fix: Some(fix),
        }
    }

    /// Returns the step for a service of which one replica fails while the others work.
    fn restart_replica(store: &Store, service: &ServiceId) -> Option<Self> {
        let task = failing_replica(store, store.service(service)?)?;
        Some(Self {
            remedy: Remedy::RestartTask,
            subject: Subject::Task(task.id.clone(), task.service.clone()),
            fix: None,
            description: format!(
                "restart {}, which loses the files outside its volumes",
                store.task_name(task)
            ),
            cautions: Vec::new(),
            command: Some(format!(
                "skep task restart {}",
                skep_base::text::shell_quote(task.id.short())
            )),
        })
    }

    /// Returns the description, followed by the cautions.
    pub fn text(&self) -> String {
        let period = if self.cautions.is_empty() { "" } else { "." };
        let cautions = self.cautions.iter().map(|caution| format!(" {caution}"));
        format!("{}{period}{}", self.description, String::from_iter(cautions))
    }
}

/// Returns the first steps for an open problem, with the most promising one first.
pub fn next_steps(store: &Store, problem: &Problem) -> Vec<NextStep> {
    if problem.resolved_at.is_some() {
        return Vec::new();
    }
    let fixes = problem.fixes.iter().cloned().chain(fix_of_cause(store, problem));
    let mut ranked = Vec::from_iter(fixes.filter(|fix| !fix.is_outdated(store)).map(|fix| {
        let rank = if fix.is_estimate() { Rank::Estimate } else { Rank::Exact };
        (rank, NextStep::of_fix(store, fix))
    }));
    for (remedy, text) in
        problem.remedies.iter().filter(|(r, _)| is_remedy_useful(store, problem, *r))
    {
        ranked.push((rank(problem, *remedy), remedy_step(store, problem, *remedy, text)));
    }
    let failing = problem.subject.service().filter(|_| problem.is_about_requests());
    let restart = failing.and_then(|id| NextStep::restart_replica(store, id));
    let for_leads = problem.leads.iter().filter_map(|lead| look_at(store, lead));
    ranked.extend(for_leads.chain(restart).map(|step| (Rank::Estimate, step)));
    ranked.retain(|(_, step)| is_justified(problem, step.remedy));
    if let Some(advice) = undo_rotation_advice(store, problem) {
        // Changing one service would leave the others with the rejected password.
        ranked.retain(|(_, step)| !matches!(step.remedy, Remedy::Rollback | Remedy::Force));
        ranked.push((Rank::Exact, remedy_step(store, problem, Remedy::Manual, &advice)));
    }
    ranked.extend(probe_step(store, problem).map(|step| (Rank::Last, step)));
    ranked.shared_sort_by_key(|(rank, _)| *rank);

    let mut steps: Vec<NextStep> = Vec::new();
    for (_, mut step) in ranked {
        step.cautions.retain(|caution| !repeats_change(problem, caution));
        let replaces_step = |earlier: &NextStep| {
            let is_same_action = earlier.remedy == step.remedy && earlier.subject == step.subject;
            is_same_action && earlier.fix.is_some() && step.fix.is_none()
                || step.command.is_some() && earlier.command == step.command
        };
        if steps.len() < MAX_NEXT_STEPS && !steps.iter().any(replaces_step) {
            steps.push(step);
        }
    }
    steps
}

/// Returns false for a step that would change something that is not known to be the cause.
fn is_justified(problem: &Problem, remedy: Remedy) -> bool {
    use Remedy::{CheckNetwork, Describe, Events, Logs, Node, NodeLogs, Tasks};
    match remedy {
        Logs | Describe | Tasks | Node | Events | NodeLogs | CheckNetwork => true,
        // An unfinished update has to be ended, whatever has made it fail.
        Remedy::Rollback if problem.family() == Family::Update => true,
        _ => problem.certainty() == Certainty::Cause && problem.outside_cause.is_none(),
    }
}

/// Returns the step for a lead, which changes nothing.
fn look_at(store: &Store, lead: &Lead) -> Option<NextStep> {
    let (remedy, verb) = if store.service(&lead.service)?.wants_tasks() {
        (Remedy::Logs, "read the log of")
    } else {
        (Remedy::Describe, "inspect")
    };
    let subject = Subject::Service(lead.service.clone());
    let command = command(store, &subject, remedy);
    let description = format!("{verb} {}", lead.name);
    Some(NextStep { remedy, subject, fix: None, description, cautions: Vec::new(), command })
}

/// Returns the step that changes skep's request, if nothing else shows the site to fail.
fn probe_step(store: &Store, problem: &Problem) -> Option<NextStep> {
    let service = store.service(problem.subject.service()?)?;
    let is_doubtful = problem.rule == RuleId::SiteFailing
        && problem.trace.as_ref().is_none_or(|trace| trace.symptom.subject == problem.subject)
        && may_fail_only_for_skep(store, service);
    let text = "if it serves only WebSockets or an API, label it skep.probe=/PATH or \
        skep.probe=off";
    is_doubtful.then(|| remedy_step(store, problem, Remedy::Edit, text))
}

/// Returns true if a rollback undoes nothing but the change that the problem already shows.
fn repeats_change(problem: &Problem, caution: &Caution) -> bool {
    let (Caution::Undoes(changes), Some(shown)) = (caution, &problem.preceding_change) else {
        return false;
    };
    matches!(&changes[..], [only] if shown.text.starts_with(only))
}

/// Returns the fix if the cause is a drained or paused node, or a stopped server.
fn fix_of_cause(store: &Store, problem: &Problem) -> Option<Fix> {
    match problem.caused_by.as_ref()? {
        CauseEdge::OnlyNode(id) => {
            let node = store.node(id).filter(|node| node.is_up())?;
            (node.availability != Availability::Active).then(|| Fix::Activate(id.clone()))
        }
        CauseEdge::Server(id, _) => Fix::resume(store.service(id)?),
        _ => None,
    }
}

/// Returns true if `fix` raises a limit, and the last change did nothing but raise the same limit.
fn continues_last_change(store: &Store, fix: &Fix) -> bool {
    let (id, field) = match fix {
        Fix::Update(id, Setting::MemoryLimit(_)) => (id, "MemoryBytes"),
        Fix::Update(id, Setting::CpuLimit(_)) => (id, "NanoCPUs"),
        Fix::Update(id, Setting::PidsLimit(_)) => (id, "Pids"),
        _ => return false,
    };
    let pointer = format!("/TaskTemplate/Resources/Limits/{field}");
    let split_off_limit = |spec: &str| {
        let mut rest: Value = serde_json::from_str(spec).ok()?;
        let limit = rest.pointer_mut(&pointer)?.take().as_u64().filter(|limit| *limit > 0)?;
        Some((limit, rest))
    };
    let Some(service) = store.service(id) else { return false };
    let previous = service.previous.as_deref().and_then(split_off_limit);
    previous.zip(split_off_limit(&service.spec)).is_some_and(|((old_limit, old), (limit, new))| {
        old_limit < limit && differences(&old, &new).is_empty()
    })
}

fn is_remedy_useful(store: &Store, problem: &Problem, remedy: Remedy) -> bool {
    match remedy {
        // A limit that is still too low would only be lower after a rollback.
        Remedy::Rollback => !problem.fixes.iter().any(|fix| continues_last_change(store, fix)),
        // The list of tasks shows only the errors that a rule has already explained.
        Remedy::Tasks => problem.cause.is_none_or(|cause| cause.rule().family == Family::Waiting),
        _ => true,
    }
}

fn rank(problem: &Problem, remedy: Remedy) -> Rank {
    match remedy {
        Remedy::Rollback if problem.needs_older_spec => Rank::Other,
        // A slow update has not failed, and may only need time.
        Remedy::Rollback if problem.rule != RuleId::UpdateSlow => Rank::Rollback,
        Remedy::Rollback | Remedy::Describe | Remedy::Disk | Remedy::Tasks | Remedy::Events => {
            Rank::Last
        }
        // Until skep can quote the reason, the log is the best lead.
        Remedy::Logs if problem.logged_error.is_some() => Rank::Last,
        _ => Rank::Other,
    }
}

fn remedy_step(store: &Store, problem: &Problem, remedy: Remedy, text: &str) -> NextStep {
    let network = problem.outside_cause.as_ref().filter(|_| remedy == Remedy::CheckNetwork);
    let subject = network.map_or(&problem.subject, |cause| &cause.subject).clone();
    let service = subject.service().and_then(|id| store.service(id));
    let fix = service.and_then(|service| match remedy {
        Remedy::Rollback if problem.needs_older_spec || has_temporary_previous_spec(service) => {
            None
        }
        Remedy::Rollback => Some(Fix::Rollback(service.id.clone())),
        Remedy::Scale => Fix::resume(service),
        _ => None,
    });
    match fix {
        Some(fix) => NextStep::of_fix(store, fix),
        None => {
            let command = command(store, &subject, remedy);
            let description = text.to_owned();
            NextStep { remedy, subject, fix: None, description, cautions: Vec::new(), command }
        }
    }
}

/// Returns the command that does what the remedy's key does in the UI.
fn command(store: &Store, subject: &Subject, remedy: Remedy) -> Option<String> {
    let start = match (subject, remedy) {
        (_, Remedy::CheckNetwork) => return Some("skep network check".to_owned()),
        (_, Remedy::Events) => return Some("skep report".to_owned()),
        (Subject::Node(_), Remedy::Drain) => "skep node drain",
        (Subject::Node(_), Remedy::Activate) => "skep node activate",
        (Subject::Node(_), Remedy::NodeLogs) => "skep node logs",
        (Subject::Node(_), Remedy::Prune) => "skep prune --node",
        (Subject::Node(_), Remedy::Disk) => "skep df --node",
        // skep has no subcommands for these.
        (Subject::Node(_), Remedy::Tasks) => "docker node ps",
        (Subject::Node(_), Remedy::Demote) => "docker node demote",
        (Subject::Node(_), Remedy::Delete) => "docker node rm",
        (Subject::Node(_), _) => return None,
        (_, Remedy::Force) => return Fix::Restart(subject.service()?.clone()).command(store),
        (_, Remedy::Logs) => "skep service logs --tail 50",
        (_, Remedy::Tasks) => "skep service ps",
        (_, Remedy::Describe) => "skep service inspect",
        _ => return None,
    };
    Some(format!("{start} {}", command_name(store, subject)?))
}
