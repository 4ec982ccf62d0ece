//! Presents the problems of a service, a site, a node or the cluster as chains that end at their
//! causes. The rules have already made the diagnosis, so nothing here judges the cluster.

mod chain;
mod coverage;
mod idle_copies;
mod page;
mod target;
mod text;
mod untested;

use std::{cmp::Reverse, collections::BTreeSet, sync::Arc};

use skep_base::sort::SharedSort;
use skep_cluster::{
    Service, Store, Subject, Timestamp, evidence::RunningError, sites::SiteTally, wiring::Site,
};

pub use self::{
    chain::Chain,
    coverage::Coverage,
    idle_copies::IdleCopy,
    page::{LineStyle, Page},
    target::{Target, TargetError},
    untested::UntestedSite,
};
use super::{differences::Differences, next_steps::NextStep};
pub use crate::problem::{ChainText, Link};
use crate::{
    checks::reach::{PROXY_ERROR, ReachReport, StepKind, Verdict},
    evidence::Scope,
    facts::{
        context::Context, periods::QUIET_PERIOD, preceding_change::attribution, sites::site_state,
        suspects::suspects_of, wiring_fixes::lost_route_fix,
    },
    problem::{Fix, Problem, RuleId, Severity, TraceEnd, urgency::rank},
};

const MAX_LISTED: usize = 3;
/// The result of an investigation.
#[derive(Clone, Debug)]
pub struct Explanation {
    /// The name of the target, or `None` for the cluster.
    pub target: Option<String>,
    /// The problems, most relevant first.
    pub chains: Vec<Chain>,
    /// The sites of the target.
    pub sites: Vec<Site>,
    pub site_tally: SiteTally,
    /// A note on the sites that only respond, with a step that would show their traffic.
    pub describe_unlogged_traffic: Option<String>,
    pub untested: Vec<UntestedSite>,
    /// True if one of the sites fails although no rule reports a problem with its service. The
    /// rules give starting tasks time, but users already see the failure.
    pub has_unexplained_site_failure: bool,
    /// The trace of a request, if the target is a URL.
    pub request: Option<ReachReport>,
    /// The steps for a request that has failed although the target has no problem.
    pub next_steps: Vec<NextStep>,
    /// Facts that are not problems, but may be what the user is looking for.
    pub notes: Vec<String>,
    pub idle_copies: Vec<IdleCopy>,
    pub differences: Differences,
    /// Without a cause, the most frequent errors, each with the name of its service.
    pub errors: Vec<(Arc<str>, RunningError)>,
    /// Without a cause, the last changes, newest first.
    pub changes: Vec<LastChange>,
    pub coverage: Coverage,
    now: Timestamp,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LastChange {
    pub service: Arc<str>,
    pub at: Timestamp,
    pub description: String,
}

impl Explanation {
    /// Explains `target` by the `problems` that an investigation of `scope` has found.
    pub fn new(
        cx: &Context<'_>,
        problems: &[Arc<Problem>],
        target: &Target,
        scope: Scope,
        request: Option<ReachReport>,
    ) -> Self {
        let store = cx.store;
        let mut open = problems.to_vec();
        open.retain(|problem| problem.resolved_at.is_none());
        rank(&mut open);

        let mut own = Vec::new();
        let mut nearby = Vec::new();
        for root in open.iter().filter(|problem| problem.severity > Severity::Advice) {
            if root.with_related().any(|problem| target.has(store, problem)) {
                own.push(Chain::new(cx, root, target));
            } else if root.with_related().any(|problem| target.depends_on(store, &scope, problem)) {
                nearby.push(Chain::new(cx, root, &Target::Cluster));
            }
        }
        let sites = store.wiring().sites().iter().filter(|site| scope.includes(&site.service));
        let is_other_host = |site: &Site| matches!(target, Target::Site { host, url: None, .. } if site.host.as_ref() != Some(host));
        let sites = Vec::from_iter(sites.filter(|site| !is_other_host(site)).cloned());
        let is_reported = |site: &Site| {
            let mut all = open.iter().flat_map(|root| root.with_related());
            all.any(|p| p.severity > Severity::Advice && p.subject.service() == Some(&site.service))
        };
        let mut failing = sites.iter().filter(|site| site_state(store, site, cx.now).is_outage());
        let has_unexplained_site_failure = failing.any(|site| !is_reported(site))
            && !cx.thresholds.ignore.contains(RuleId::SiteFailing.as_str());
        let is_asked = |site: &UntestedSite| match target {
            Target::Site { host, .. } => *host == site.address,
            _ => scope.services.is_none(),
        };
        let chains = [&own[..], &nearby].concat();
        let named = target.services().unwrap_or_default();
        let mut explanation = Self {
            untested: UntestedSite::without_service(store)
                .filter(is_asked)
                .chain(UntestedSite::find(cx, &sites))
                .collect(),
            has_unexplained_site_failure,
            describe_unlogged_traffic: untested::describe_unlogged_traffic(cx, &sites),
            site_tally: SiteTally::of(sites.iter().map(|site| site_state(store, site, cx.now))),
            sites,
            target: target.name(store),
            differences: Differences::new(store, (&scope, named), &chains, cx.now),
            chains,
            next_steps: Vec::new(),
            request,
            notes: target.notes(store, &open),
            idle_copies: IdleCopy::find(store, target, &own),
            errors: Vec::new(),
            changes: Vec::new(),
            coverage: Coverage::new(cx, &scope),
            now: cx.now,
        };
        let traces = own.iter().filter_map(|chain| chain.root.trace.as_ref());
        let unexplained = traces.filter(|trace| trace.end == TraceEnd::Unknown);
        let failing =
            unexplained.filter_map(|trace| store.service(trace.symptom.subject.service()?));
        let suspects = failing.flat_map(|service| suspects_of(store, service, None, cx.now));
        let services = Vec::from_iter(suspects.map(|suspect| suspect.service.id.clone()));
        if own.is_empty() {
            explanation.add_errors_and_changes(store, target);
            let fix =
                explanation.request.as_ref().and_then(|report| request_fix(store, target, report));
            explanation.next_steps.extend(fix.map(|fix| NextStep::of_fix(store, fix)));
        } else if !services.is_empty() {
            explanation
                .add_errors_and_changes(store, &Target::Services { name: String::new(), services });
        }
        if explanation.errors.is_empty() {
            let failing =
                own.iter().filter_map(|chain| store.service(chain.root.subject.service()?));
            explanation
                .errors
                .extend(failing.flat_map(|service| proxy_errors(store, service)).take(MAX_LISTED));
        }
        explanation
    }

    /// Adds the last changes and the errors of the target's services. A change such as a typo in a
    /// host name breaks a site without leaving anything that a rule could call wrong.
    fn add_errors_and_changes(&mut self, store: &Store, target: &Target) {
        let is_listed = |service: &&Service| match target.services() {
            Some(services) => services.contains(&service.id),
            None => {
                *target == Target::Cluster
                    && store.spec_changed_at(service) >= Some(self.coverage.since)
            }
        };
        let mut services: Vec<&Service> = store.services().filter(is_listed).collect();
        services
            .shared_sort_by_key(|service| (Reverse(store.spec_changed_at(service)), &service.name));
        self.changes =
            services.iter().filter_map(|s| last_change(store, s)).take(MAX_LISTED).collect();
        let has_recent_onset = |service: &&Service| {
            let onset = self.coverage.since.saturating_add(QUIET_PERIOD);
            store
                .running_errors(&service.id)
                .any(|error| error.keeps_occurring && error.first > onset)
        };
        if *target == Target::Cluster {
            services.extend(store.services().filter(|s| !is_listed(s)).filter(has_recent_onset));
        }
        for service in services {
            let errors = store.running_errors(&service.id).take(MAX_LISTED);
            self.errors.extend(errors.map(|error| (service.name.clone(), error.clone())));
            for error in proxy_errors(store, service) {
                self.errors.extend((!self.errors.contains(&error)).then_some(error));
            }
        }
        self.errors.shared_sort_by_key(|(_, error)| {
            (error.proxy_object.is_none(), !error.keeps_occurring, Reverse(error.count))
        });
        self.errors.truncate(MAX_LISTED);
    }

    /// Returns the severity of the worst problem or of a failed request, if there is one.
    pub fn severity(&self) -> Option<Severity> {
        let has_failed = self.request.as_ref().is_some_and(|report| report.verdict == Verdict::No);
        let severities = self.chains.iter().map(|chain| chain.root.severity);
        // Traefik's error about a certificate is a warning, because the request itself succeeds.
        let mut steps = self.request.iter().flat_map(|report| &report.steps);
        let severities = severities
            .chain(steps.any(|step| step.fault == Some(PROXY_ERROR)).then_some(Severity::Warning));
        severities.chain(has_failed.then_some(Severity::Critical)).max()
    }

    /// Returns the services whose `errors` have not ended.
    pub fn services_with_ongoing_errors(&self) -> BTreeSet<&str> {
        self.errors
            .iter()
            .filter(|(_, error)| error.keeps_occurring)
            .map(|(name, _)| &**name)
            .collect()
    }

    /// Returns true if everything in scope was examined.
    pub fn is_complete(&self) -> bool {
        self.coverage.gaps.is_empty()
            && self.request.as_ref().is_none_or(|report| report.verdict != Verdict::NotFullyTested)
    }
}

/// Returns the fix for a request that has found no router or no task.
fn request_fix(store: &Store, target: &Target, report: &ReachReport) -> Option<Fix> {
    let Target::Site { url: Some(url), services, .. } = target else { return None };
    match report.decisive_step().filter(|_| report.verdict == Verdict::No)?.kind {
        StepKind::Router => lost_route_fix(store, url),
        StepKind::Tasks => services.iter().find_map(|id| Fix::resume(store.service(id)?)),
        _ => None,
    }
}

/// Returns what the proxies have logged about the routers of `service` since its last change.
fn proxy_errors(store: &Store, service: &Service) -> Vec<(Arc<str>, RunningError)> {
    let routes = store.wiring().routes_to(&service.id);
    routes
        .filter_map(|route| {
            Some((store.proxy_of(route)?.name.clone(), store.proxy_error(route)?.clone()))
        })
        .collect()
}

/// Returns the last change to the spec of `service`, if the service still shows it.
pub fn last_change(store: &Store, service: &Service) -> Option<LastChange> {
    let at = store.spec_changed_at(service)?;
    let changes = store.last_changes(service);
    let description = match service.previous {
        None if service.update.is_none() => "created".to_owned(),
        _ if service.was_rolled_back() => "rolled back".to_owned(),
        _ if changes.is_empty() => return None,
        _ => changes.join(", "),
    };
    let author = attribution(store, &Subject::Service(service.id.clone()), at);
    Some(LastChange { service: service.name.clone(), at, description: description + &author })
}
