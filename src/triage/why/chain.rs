//! Arranges a group of problems as a chain, from what users notice to what has caused it.

use std::sync::Arc;

use super::{Target, format_moment, target::serves_host};
use crate::{
    cluster::{Availability, EntryCategory, Node, Route, Store, Subject},
    logs::StatedError,
    triage::{
        Context, NextStep, Onset, Problem, RuleId, next_steps, preceding_change::attribution,
        upstream::obstacle,
    },
};

/// One problem, with the objects through which it reaches the target.
#[derive(Clone, Debug)]
pub struct Chain {
    /// The problem under which the others are grouped.
    pub root: Arc<Problem>,
    /// A sentence that names the effect and the cause.
    pub headline: String,
    /// The objects from the effect to the cause. There is at least one.
    pub links: Vec<Link>,
    /// The objects that have the same cause, but are not in the chain.
    pub also_affected: Vec<String>,
    pub next_steps: Vec<NextStep>,
}

#[derive(Clone, Debug)]
pub struct Link {
    pub object: String,
    /// The object's state, without a final period.
    pub text: String,
    pub logged_error: Option<Arc<StatedError>>,
    /// A clause that describes the object as the start of a chain, such as `shop_db is down`.
    as_effect: String,
    /// A clause that describes the object as the end of a chain.
    as_cause: String,
}

impl Chain {
    pub fn new(cx: &Context<'_>, root: &Arc<Problem>, target: &Target) -> Self {
        let path = longest_path(cx.store, root, target);
        let mut links = Vec::from_iter(site_link(cx.store, path[0], target));
        links.extend(path.iter().map(|problem| problem_link(cx, problem)));
        links.extend(
            cause_link(cx, root).filter(|cause| links.iter().all(|l| l.object != cause.object)),
        );

        let headline = match links.as_slice() {
            [effect, .., cause] => format!("{}, because {}.", effect.as_effect, cause.as_cause),
            _ => format!("{}.", links[0].as_cause),
        };
        let others =
            root.related.iter().filter(|p| p.subject != Subject::Other).map(|p| p.object.clone());
        let mut also_affected: Vec<String> =
            others.filter(|name| links.iter().all(|l| l.object != *name)).collect();
        also_affected.sort_unstable();
        also_affected.dedup();
        Self {
            root: Arc::clone(root),
            headline,
            links,
            also_affected,
            next_steps: next_steps(cx.store, root),
        }
    }

    /// Returns the name of the object at which the chain ends.
    pub fn cause(&self) -> &str {
        self.links.last().map_or(&self.root.object, |link| &link.object)
    }
}

/// Returns the path to `root` from the target's problem that is closest to the users.
fn longest_path<'p>(store: &Store, root: &'p Problem, target: &Target) -> Vec<&'p Problem> {
    let starts =
        root.related.iter().filter(|p| p.subject != root.subject && p.subject.service().is_some());
    let paths = starts.filter(|start| target.has(store, start)).map(|start| path_to(root, start));
    // The last of equal paths wins, and the worst problem is listed first.
    let longest =
        paths.rev().max_by_key(|path| (site_link(store, path[0], target).is_some(), path.len()));
    longest.unwrap_or_else(|| vec![root])
}

fn path_to<'p>(root: &'p Problem, start: &'p Problem) -> Vec<&'p Problem> {
    let (mut path, mut current) = (vec![start], start);
    while let Some(cause) = current.caused_by.as_ref().filter(|cause| **cause != root.subject)
        && let Some(next) = root.related.iter().find(|problem| problem.subject == *cause)
        && path.iter().all(|visited| visited.subject != *cause)
    {
        current = next;
        path.push(current);
    }
    path.push(root);
    path
}

/// Returns the site that is down because of `problem`, unless the user has asked about a service.
fn site_link(store: &Store, problem: &Problem, target: &Target) -> Option<Link> {
    let service = problem.subject.service().filter(|_| problem.is_service_down())?;
    let is_asked_for = |route: &&Route| match target {
        Target::Site { host, .. } => serves_host(route, host),
        Target::Services { .. } => false,
        Target::Cluster | Target::Node(_) => true,
    };
    // With a fault, the route either has its own problem or is also served by another service.
    let routes = store.wiring().routes_to(service).filter(|route| route.faults.is_empty());
    let site = routes.filter(is_asked_for).find_map(Route::router)?.address();
    let text = format!("Traefik has no stable task of {} to send requests to", problem.object);
    Some(Link::new(&site, format!("{site} is down"), text))
}

fn problem_link(cx: &Context<'_>, problem: &Problem) -> Link {
    let name = &problem.object;
    let as_effect = match problem.rule {
        _ if problem.is_service_down() => format!("{name} is down"),
        RuleId::NodeDown => format!("{name} is down"),
        RuleId::ServiceBelow | RuleId::GlobalMissing => format!("{name} is missing replicas"),
        RuleId::DependencyFailing => format!("{name} keeps failing to connect"),
        _ => problem.summary.clone(),
    };
    let (as_cause, state) = match problem.cause_summary.as_str() {
        "" if problem.rule == RuleId::NodeDown => (as_effect.clone(), problem.summary.clone()),
        "" => (problem.summary.clone(), problem.summary.clone()),
        cause => (format!("{as_effect}: {cause}"), format!("{}: {cause}", problem.summary)),
    };
    let since = match problem.since {
        Onset::At(at) => format!(", since {}", format_moment(at, cx.now)),
        Onset::By(at) => format!(", since {} or earlier", format_moment(at, cx.now)),
        Onset::Unknown => String::new(),
    };
    let link = Link::new(name, as_cause, state + &since);
    Link { as_effect, logged_error: problem.logged_error.clone(), ..link }
}

/// Returns the object that causes `root` without having a problem itself, such as a drained node.
fn cause_link(cx: &Context<'_>, root: &Problem) -> Option<Link> {
    let store = cx.store;
    if let Subject::Node(id) = root.caused_by.as_ref()? {
        return inactive_node_link(cx, store.node(id)?);
    }
    let client = store.service(root.subject.service()?)?;
    let obstacle = obstacle(cx, client, root.logged_error.as_ref()?)?;
    Some(Link::new(&obstacle.server()?.name, obstacle.cause(), obstacle.cause()))
}

fn inactive_node_link(cx: &Context<'_>, node: &Node) -> Option<Link> {
    let state = match node.availability {
        Availability::Drain => "drained",
        Availability::Pause => "paused",
        _ => return None,
    };
    let subject = Subject::Node(node.id.clone());
    let mut changes = cx.store.observations().changes(&subject);
    let changed_at = changes.rfind(|change| change.category == EntryCategory::Change).map(|c| c.at);
    let clause = format!("{} is {state}", node.hostname);
    let text = changed_at.max(node.updated).map_or(clause.clone(), |at| {
        let author = attribution(cx.store, &subject, at);
        format!("{clause}, and was last changed at {}{author}", format_moment(at, cx.now))
    });
    Some(Link::new(&node.hostname, clause, text))
}

impl Link {
    fn new(object: &str, clause: String, text: String) -> Self {
        // The object has its own column.
        let prefixes = [format!("{object} "), format!("node {object} ")];
        let text = prefixes
            .iter()
            .find_map(|prefix| text.strip_prefix(prefix))
            .unwrap_or(&text)
            .to_owned();
        Self {
            object: object.to_owned(),
            text,
            logged_error: None,
            as_effect: clause.clone(),
            as_cause: clause,
        }
    }
}
