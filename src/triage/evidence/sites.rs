//! Decides which sites get a request, and in which order.

use std::collections::{HashMap, HashSet};

use skep_base::sort::SharedSort;
use skep_cluster::{
    Node, PublishMode, ServiceId, Store,
    evidence::PortAddress,
    sites::{Response, SiteCheck, is_failure},
    wiring::Site,
};

use super::{EvidenceKey, EvidenceRequest, Situation, investigation::Plan, needs::open_problems};
use crate::problem::Severity;

/// One request to a site, through a published port of `node`.
#[derive(Clone, Debug)]
pub struct SiteQuery {
    pub site: Site,
    pub node: Node,
    pub port: u16,
    pub is_https: bool,
    /// True if `node` is the manager that skep is connected to.
    pub is_manager: bool,
    /// The host and the routers by which an access log may name the site.
    pub logged_names: Vec<String>,
    /// Another path to request, because the user has asked about it.
    pub asked_path: Option<String>,
}

/// One connection to a published port, over which nothing is sent.
#[derive(Clone, Debug)]
pub struct PortQuery {
    pub address: PortAddress,
    pub node: Node,
    /// True if `node` is the manager that skep is connected to.
    pub is_manager: bool,
}

impl PortQuery {
    /// Returns the query, or `None` if the node is unknown.
    pub(crate) fn new(address: PortAddress, store: &Store) -> Option<Self> {
        let node = store.node(&address.node)?.clone();
        let is_manager = node.id.as_str() == &*store.info().manager_id;
        Some(Self { address, node, is_manager })
    }
}

impl SiteQuery {
    /// Returns the query, or `None` if no node is known to accept the site's connections.
    pub(crate) fn new(site: &Site, store: &Store) -> Option<Self> {
        let entry = site.entry.as_ref()?;
        let node = store.entry_node(&entry.front, &entry.port)?;
        if entry.port.mode != PublishMode::Host && store.lacks_ipvs(&node.id) {
            return None;
        }
        let router = store.wiring().route_of(site).and_then(|route| route.router());
        let routers = router.into_iter().flat_map(|router| router.logged_names());
        // An observer repeats a failed path for a few minutes, so that it notices a fix.
        let is_recent = |check: &&SiteCheck| {
            check
                .failing_since
                .is_some_and(|at| at.age(check.at) < 5 * crate::facts::periods::RECOVERY_TIME)
        };
        Some(Self {
            asked_path: store
                .site_check(site)
                .filter(is_recent)
                .and_then(|check| check.failed_path.clone()),
            logged_names: routers.chain(site.host.clone()).collect(),
            site: site.clone(),
            node: node.clone(),
            port: entry.port.published.try_into().ok()?,
            is_https: entry.is_https,
            is_manager: node.id.as_str() == &*store.info().manager_id,
        })
    }
}

/// Returns true if a request that nobody has asked for can do no harm. Through a plugin, it could
/// keep a sleeping service awake, and after a rejection, it could get the manager banned.
pub(super) fn may_repeat(site: &Site, store: &Store) -> bool {
    !site.may_use_plugin && !store.site_check(site).is_some_and(SiteCheck::was_rejected)
}

/// Requests the sites for which `is_wanted` holds. If the limits don't allow all, the suspects come
/// first, and then those that have waited longest, one for each service at a time.
pub(super) fn request_sites(
    plan: &mut Plan<'_>,
    is_suspect: impl Fn(&ServiceId) -> bool,
    is_wanted: impl Fn(&Site) -> bool,
) {
    let cx @ Situation { store, .. } = plan.cx;
    let problems = open_problems(&cx).filter(|problem| problem.severity > Severity::Advice);
    let troubled: HashSet<&ServiceId> = problems.filter_map(|p| p.subject.service()).collect();
    let mut counts: HashMap<&ServiceId, usize> = HashMap::new();
    let mut sites = Vec::new();
    for site in store.wiring().sites().iter().filter(|site| is_wanted(site)) {
        let position = counts.entry(&site.service).and_modify(|count| *count += 1).or_default();
        let is_urgent = is_suspect(&site.service) || troubled.contains(&site.service);
        sites.push(((!is_urgent, store.site_check(site).map(|check| check.at), *position), site));
    }
    let has_error = |site| {
        store.site_check(site).is_some_and(|check| {
            is_failure(&check.result) || check.result.as_ref().is_ok_and(Response::may_be_unrouted)
        })
    };
    if sites.iter().any(|(_, site)| has_error(site)) {
        plan.add(EvidenceKey::EarlierResponses, || Some(EvidenceRequest::EarlierResponses));
    }
    sites.shared_sort_by_key(|(priority, _)| *priority);
    for (_, site) in sites {
        let request = || Some(EvidenceRequest::Site(SiteQuery::new(site, store)?.into()));
        plan.add(EvidenceKey::Site(site.address.clone()), request);
    }
}
