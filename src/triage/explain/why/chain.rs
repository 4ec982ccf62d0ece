//! Arranges a group of problems as a chain, from what users notice to what has caused it.

use std::sync::Arc;

use skep_base::text::pluralize;
use skep_cluster::{
    Availability, EntryCategory, Node, ServiceId, Subject, evidence::FailingRequests, wiring::Route,
};

use super::{Target, target::serves_host};
use crate::{
    explain::next_steps::{NextStep, next_steps},
    facts::{
        context::Context, observations::is_sampled, preceding_change::attribution,
        sites::site_state,
    },
    problem::{
        CauseEdge, ChainText, Family, Fix, Hop, Link, Onset, Problem, Remedy, RuleId, Trace,
        TraceEnd, wording::format_optional,
    },
    rules::sites::{failing_requests, failure_quote, outages},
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

impl ChainText {
    pub(crate) fn new(cx: &Context<'_>, root: &Problem, target: &Target) -> Self {
        let mut links =
            traced_links(cx, root, target).unwrap_or_else(|| grouped_links(cx, root, target));
        links.extend(root.outside_cause.as_ref().map(|cause| Link {
            as_cause: cause.clause.clone(),
            ..Link::new(cause.subject.clone(), &cause.name, "", cause.text.clone())
        }));
        let has_cause =
            root.trace.as_ref().map_or(!root.is_about_requests(), |t| t.end != TraceEnd::Unknown);
        let headline = match links.as_slice() {
            // A summary of similar advice is not the cause of its members.
            _ if root.severity == crate::problem::Severity::Advice
                && root.subject == Subject::Other =>
            {
                format!("{}.", root.summary())
            }
            [effect, ..] if !has_cause => format!("{}.", effect.as_cause),
            [effect, .., cause] => {
                format!("{}, because {}.", effect.as_effect, cause.as_cause_of(effect))
            }
            [only] if has_counts_as_summary(root) => format!("{}.", only.as_effect),
            _ => match &root.wording.reason {
                Some(reason) => format!("{}, because {reason}.", root.summary()),
                None => format!("{}.", root.summary()),
            },
        };
        Self { headline, links }
    }
}

impl Chain {
    pub fn new(cx: &Context<'_>, root: &Arc<Problem>, target: &Target) -> Self {
        let ChainText { headline, links } =
            root.record.as_deref().cloned().unwrap_or_else(|| ChainText::new(cx, root, target));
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

    /// Returns each link with the text to show below the headline, which may be empty.
    pub fn rows(&self) -> impl Iterator<Item = (&Link, &str)> {
        let is_alone = self.links.len() == 1;
        self.links
            .iter()
            .map(move |link| (link, if is_alone { &*link.remainder } else { &link.text }))
    }

    /// Returns the rule's explanation, unless the last link or the fix makes it redundant.
    pub fn explanation(&self) -> Option<&str> {
        let root = &self.root;
        // The explanation of a faulty route is advice on how to correct it.
        let is_corrected =
            root.wording.reason.is_some() && matches!(root.fixes[..], [Fix::Update(..)]);
        let is_needed =
            (self.cause() == root.object || root.outside_cause.is_some()) && !is_corrected;
        Some(&*root.explanation).filter(|text| is_needed && !text.is_empty())
    }

    /// Returns the name of the object at which the chain ends.
    pub fn cause(&self) -> &str {
        self.links.last().map_or(&self.root.object, |link| &link.object)
    }
}

/// Returns the links along the edges that the rules have named.
fn grouped_links(cx: &Context<'_>, root: &Problem, target: &Target) -> Vec<Link> {
    let path = longest_path(cx, root, target);
    let mut links = Vec::from_iter(site_link(cx, root, path[0], target));
    // The site's link already describes the failing requests, so the service's link omits them.
    let has_site = !links.is_empty();
    links.extend(path.iter().map(|problem| match problem.rule {
        RuleId::SiteFailing if has_site => serving_link(cx, problem),
        _ => problem_link(cx, problem),
    }));
    links.extend(cause_link(cx, root));
    links
}

/// Returns the links along a trace that ends in the group of `root`, preferably that of the target.
fn traced_links(cx: &Context<'_>, root: &Problem, target: &Target) -> Option<Vec<Link>> {
    let ends_here = |trace: &Trace| match &trace.end {
        TraceEnd::Problem(_) => root.trace.is_none(),
        _ => {
            root.trace.is_some()
                && trace.hops.last().map(|hop| &hop.service) == root.subject.service()
        }
    };
    let traced =
        root.with_related().filter(|problem| problem.trace.as_deref().is_some_and(ends_here));
    let trace = traced.min_by_key(|problem| !target.has(cx.store, problem))?.trace.as_ref()?;

    let mut links = Vec::from_iter(trace.hops.iter().map(hop_link));
    let first = links.first_mut()?;
    let symptom = problem_link(cx, &trace.symptom);
    first.as_effect = symptom.as_effect;
    first.as_cause = symptom.as_cause;
    match &trace.end {
        TraceEnd::Unknown => {}
        TraceEnd::Cause => links.last_mut()?.as_cause = root.summary(),
        TraceEnd::Problem(server) => {
            let broken =
                root.with_related().find(|problem| problem.subject.service() == Some(server))?;
            links.extend(
                root.path_from(broken).into_iter().map(|problem| problem_link(cx, problem)),
            );
            links.extend(cause_link(cx, root));
        }
    }
    links.splice(..0, requests_link(cx, &trace.symptom, target));
    Some(links)
}

fn hop_link(hop: &Hop) -> Link {
    Link {
        logged_error: hop.logged_error.clone(),
        ..Link::new(Subject::Service(hop.service.clone()), &hop.name, &hop.text, hop.text.clone())
    }
}

/// Returns the link that shows how the requests of `symptom` fail, preferably by its access log.
fn requests_link(cx: &Context<'_>, symptom: &Problem, target: &Target) -> Option<Link> {
    let site = site_link(cx, symptom, symptom, target);
    let service = symptom.subject.service()?;
    let Some(requests) = failing_requests(cx, service) else { return site };
    let mut sites = cx.store.wiring().sites().iter().filter(|site| site.service == *service);
    // A service's own log rarely names the host, so it counts only if the service has
    // a single site.
    let name = sites
        .next()
        .filter(|_| sites.next().is_none())
        .map_or(&symptom.object, |site| &site.address);
    let name =
        &cx.store.most_failing_route(service).map_or(name.clone(), |(route, _)| route.address());
    let condition = if requests.is_majority() { "fails" } else { "partly fails" };
    let link =
        site.unwrap_or_else(|| Link::new(symptom.subject.clone(), name, condition, String::new()));
    let sample = if is_sampled(cx.store, service) { " (in a sample)" } else { "" };
    let FailingRequests { failed, total, status, first, last_success } = requests;
    let since =
        first.format_moment(cx.now) + if last_success.is_some() { "" } else { " or earlier" };
    Some(Link {
        text: format!("{failed} of {total} requests get a {status}, since {since}{sample}"),
        ..link
    })
}

/// Returns the path to `root` that involves the target and starts closest to the users.
fn longest_path<'p>(cx: &Context<'_>, root: &'p Problem, target: &Target) -> Vec<&'p Problem> {
    let effects =
        root.related.iter().filter(|p| p.subject != root.subject && p.subject.service().is_some());
    let paths = effects.map(|effect| root.path_from(effect));
    let paths = paths.filter(|path| path.iter().any(|problem| target.has(cx.store, problem)));
    // The last of equal paths wins, and the worst problem is listed first.
    let longest =
        paths.rev().max_by_key(|path| (site_link(cx, root, path[0], target).is_some(), path.len()));
    longest.unwrap_or_else(|| vec![root])
}

/// Returns the site that is down because of `problem`, which is in the group of `root`.
fn site_link(cx: &Context<'_>, root: &Problem, problem: &Problem, target: &Target) -> Option<Link> {
    let store = cx.store;
    let service = problem.subject.service()?;
    if !problem.is_service_down() {
        // The message about a faulty route already starts with its site.
        let names_site = problem.family() == Family::Wiring;
        // Another problem of the same service is not the cause unless an edge has put both
        // in one group.
        let is_cause = (root.with_related().flat_map(Problem::own_findings))
            .any(|other| other.rule == RuleId::SiteFailing && other.subject == problem.subject);
        return failing_site_link(cx, service, target).filter(|_| is_cause && !names_site);
    }
    let is_asked_for = |route: &&Route| match target {
        Target::Site { host, .. } => serves_host(route, host),
        _ => true,
    };
    // With a fault, the route either has its own problem or is also served by another service.
    let routes = store.wiring().routes_to(service).filter(|route| route.faults.is_empty());
    let router = routes.filter(is_asked_for).find_map(Route::router)?;
    let site = router.address();
    let proxy = if router.source.is_traefik() { "Traefik" } else { "the proxy" };
    // After a crash loop, the site works again before the new task counts as stable.
    if store.wiring().site(&site).is_some_and(|s| site_state(store, s, cx.now).is_up()) {
        return None;
    }
    let text = format!("{proxy} has no stable task of {} to send requests to", problem.object);
    Some(Link::new(problem.subject.clone(), &site, "is down", text))
}

/// Returns a site of `service` that has failed skep's requests, preferably the one in question.
fn failing_site_link(cx: &Context<'_>, service: &ServiceId, target: &Target) -> Option<Link> {
    let own = outages(cx).into_iter().filter(|(site, _)| site.service == *service);
    let failures = own.filter_map(|(site, outage)| Some((site, outage.failed_request?)));
    let (site, check) = failures.min_by_key(|(site, _)| {
        !matches!(target, Target::Site { host, .. } if site.host.as_ref() == Some(host))
    })?;
    let link = Link::new(
        Subject::Service(service.clone()),
        &site.address,
        &check.to_string(),
        check.to_string(),
    );
    let as_effect = format!("{} fails", site.address);
    Some(Link { as_effect, logged_error: failure_quote(cx.store, site), ..link })
}

/// Returns the link of a service about which nothing is known, except that its site fails.
fn serving_link(cx: &Context<'_>, problem: &Problem) -> Link {
    let running = problem.subject.service().map_or(0, |id| cx.store.tally(id).running);
    let text =
        format!("serves the site with {}", pluralize(running, "running task", "running tasks"));
    Link::new(problem.subject.clone(), &problem.object, &text, text.clone())
}

/// Returns true for a summary such as `web 0/2`, which makes a worse headline than the condition.
fn has_counts_as_summary(problem: &Problem) -> bool {
    problem.family() == Family::Shortage && problem.wording.condition.is_some()
}

fn problem_link(cx: &Context<'_>, problem: &Problem) -> Link {
    let name = &problem.object;
    let wording = &problem.wording;
    // If an outage is grouped under an update problem, show the outage, which matters more.
    let outage = problem.own_findings().find(|own| own.rule == RuleId::ServiceDown);
    let as_effect = match outage.unwrap_or(problem).wording.condition {
        Some(condition) => format!("{name} {condition}"),
        None => problem.summary(),
    };
    let as_cause = match &wording.cause {
        Some(_) => as_effect.clone(),
        None if problem.rule == RuleId::NodeDown => as_effect.clone(),
        None => problem.summary(),
    };
    let since = match problem.since {
        Onset::At(at) => format!(", since {}", at.format_moment(cx.now)),
        Onset::By(at) => format!(", since {} or earlier", at.format_moment(cx.now)),
        Onset::Unknown => String::new(),
    };
    let rest = format!(
        "{}{}{since}",
        format_optional(": ", wording.cause.as_ref()),
        format_optional("; ", wording.details.as_ref())
    );
    let logged_error = problem.logged_error.clone();
    let text = format!("{}{rest}", wording.statement.text());
    let remainder = if has_counts_as_summary(problem) && outage.is_none() {
        text.clone()
    } else {
        rest.trim_start_matches([':', ';', ',', ' ']).to_owned()
    };
    Link {
        object: name.clone(),
        subject: problem.subject.clone(),
        remainder,
        text,
        logged_error,
        as_effect,
        as_cause,
    }
}

/// Returns the object that causes `root` without having a problem itself, such as a drained node.
fn cause_link(cx: &Context<'_>, root: &Problem) -> Option<Link> {
    let edge = root.caused_by.as_ref()?;
    match edge {
        // The edge would close a cycle.
        _ if root.with_related().any(|problem| problem.subject == edge.subject()) => None,
        CauseEdge::NodeFailure(id) | CauseEdge::OnlyNode(id) => {
            inactive_node_link(cx, cx.store.node(id)?)
        }
        // The chain ends at a release that has made the client use the wrong port.
        CauseEdge::Server(..)
            if root.family() == Family::Log
                && root.remedies.iter().any(|(remedy, _)| *remedy == Remedy::Rollback) =>
        {
            None
        }
        CauseEdge::Server(id, fault) => {
            let condition = fault.to_string();
            Some(Link::new(
                edge.subject(),
                &cx.store.service(id)?.name,
                &condition,
                condition.clone(),
            ))
        }
        CauseEdge::NoAddress(_)
        | CauseEdge::Stop { .. }
        | CauseEdge::Backend(_)
        | CauseEdge::Proxy(_)
        | CauseEdge::Quorum => None,
    }
}

fn inactive_node_link(cx: &Context<'_>, node: &Node) -> Option<Link> {
    let condition = match node.availability {
        Availability::Drain => "is drained",
        Availability::Pause => "is paused",
        _ => return None,
    };
    let subject = Subject::Node(node.id.clone());
    let mut changes = cx.store.observations().changes(&subject);
    let changed_at = changes.rfind(|change| change.category == EntryCategory::Change).map(|c| c.at);
    let text = changed_at.max(node.updated).map_or(condition.to_owned(), |at| {
        let author = attribution(cx.store, &subject, at);
        format!("{condition}, and was last changed at {}{author}", at.format_moment(cx.now))
    });
    Some(Link::new(subject.clone(), &node.hostname, condition, text))
}

impl Link {
    /// Returns the clause that follows "because".
    /// It doesn't repeat the name that `effect` starts with.
    fn as_cause_of(&self, effect: &Self) -> String {
        let name = format!("{} ", effect.object);
        match self.as_cause.strip_prefix(&name) {
            Some(predicate) if effect.as_effect.starts_with(&name) => format!("it {predicate}"),
            _ => self.as_cause.clone(),
        }
    }

    /// Creates the link of an object without a problem. `condition` follows its name in a headline.
    fn new(subject: Subject, object: &str, condition: &str, text: String) -> Self {
        let clause = format!("{object} {condition}");
        Self {
            object: object.to_owned(),
            subject,
            remainder: text.clone(),
            text,
            logged_error: None,
            as_effect: clause.clone(),
            as_cause: clause,
        }
    }
}
