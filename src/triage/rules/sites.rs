//! Rules for the requests that fail, whatever the tasks show.
//!
//! [`crate::facts::sites::state`] decides when a site has an outage. The limits for an access log
//! are in [`crate::facts::sites::thresholds`].

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use skep_base::{sort::SharedSort, text::name_list};
use skep_cluster::{
    Service, ServiceId, Store, Subject, Timestamp,
    evidence::{EVIDENCE_VALIDITY, FailingRequests},
    logs::StatedError,
    sites::{LostRoute, SiteCheck, SiteOutage, SiteState},
    wiring::{PROBE_LABEL, Probe, Site},
};

use crate::{
    facts::{
        context::{Context, ServiceContext},
        sites::{
            signals::{affect_everyone, slow_requests},
            site_state, site_status,
            state::MAX_EXACT_ONSET,
        },
        wiring_fixes::rejected_route_fix,
    },
    problem::{Onset, Remedy, Severity, wording::predicate},
    rules::finding::{Finding, MAX_EVIDENCE_ITEMS},
};

/// How long before its expiry a certificate is reported.
const CERTIFICATE_NOTICE: Duration = Duration::from_secs(7 * 86_400);
/// A short-lived certificate is renewed well before the last tenth of its lifetime.
const CERTIFICATE_NOTICE_DIVISOR: u32 = 10;

/// Returns the sites that have an outage, busiest first.
pub(crate) fn outages<'s>(cx: &Context<'s>) -> Vec<(&'s Site, SiteOutage)> {
    let outage_of =
        |site: &'s Site| Some((site, site_status(cx.store, site, cx.now).outage()?.clone()));
    let mut outages = Vec::from_iter(cx.store.wiring().sites().iter().filter_map(outage_of));
    outages.shared_sort_by_key(|(_, outage)| Reverse(outage.traffic));
    outages
}

/// Returns the start of the first of `outages`.
fn onset_of<'o>(outages: impl Iterator<Item = &'o SiteOutage>) -> Onset {
    outages.map(outage_onset).fold(Onset::Unknown, Onset::or_earlier)
}

fn outage_onset(outage: &SiteOutage) -> Onset {
    if outage.is_start_exact {
        Onset::At(outage.started_at)
    } else if outage.logged_failures.is_some() {
        Onset::By(outage.started_at)
    } else {
        Onset::Unknown
    }
}

/// Reports the services with a site that has failed skep's own request during its current outage.
pub fn site_failing(cx: &Context<'_>) -> Vec<Finding> {
    let outages = outages(cx);
    let mut by_service: BTreeMap<&ServiceId, Vec<(&Site, &SiteCheck)>> = BTreeMap::new();
    for (site, outage) in &outages {
        if let Some(check) = &outage.failed_request {
            let subject = match cx.store.lost_route(site) {
                Some(LostRoute::ProxyChanged(proxy)) => &proxy.id,
                _ => site.stopped_proxy().unwrap_or(&site.service),
            };
            by_service.entry(subject).or_default().push((site, check));
        }
    }

    by_service
        .into_iter()
        .filter_map(|(id, failures)| failing_sites_finding(cx, &outages, id, &failures))
        .collect()
}

/// Builds the finding for the service `id`, which is blamed for the failed requests in `failures`.
fn failing_sites_finding(
    cx: &Context<'_>,
    outages: &[(&Site, SiteOutage)],
    id: &ServiceId,
    failures: &[(&Site, &SiteCheck)],
) -> Option<Finding> {
    let name = &cx.store.service(id)?.name;
    let (site, check) = *failures.first()?;
    let mut own_outages = outages.iter().filter(|(other, _)| other.service == site.service);
    let onset = onset_of(own_outages.clone().map(|(_, outage)| outage));
    let (_, outage) = own_outages.find(|(other, _)| other.address == site.address)?;
    let sites = name_list(failures.iter().map(|(site, _)| &*site.address));

    if site.stopped_proxy().is_some() {
        let statement = predicate(format!("has 0 replicas and can't serve {sites}"));
        let mut finding = Finding::critical(statement, onset)
            .explanation("The services behind this proxy still run, but nothing serves its port.")
            .remedy(Remedy::Scale, format!("scale {name} up again"));
        finding.wording.reason = Some("it was scaled down".to_owned());
        return Some(finding.about(Subject::Service(id.clone())));
    }

    let message = if failures.len() > 1 {
        format!("{sites} fail: {} {check}", site.address)
    } else if let Some(FailingRequests { failed, total, status, .. }) = outage.logged_failures
        && site_state(cx.store, site, cx.now) == SiteState::Failing
    {
        // If only some requests fail, the response to skep's own is a matter of chance.
        format!("{sites} has failed {failed} of {total} requests, most often with {status}")
    } else {
        format!("{sites} {check}")
    };

    let mut finding = Finding::critical(message, onset)
        .about(Subject::Service(id.clone()))
        .explanation(format!(
            "Two requests in a row have failed. The cause may lie in {name}, in a service that it \
             uses, or on the way to it."
        ))
        .remedy(Remedy::Logs, format!("read the log of {name}"));
    for (site, check) in failures.iter().take(MAX_EVIDENCE_ITEMS) {
        finding = finding.fact(None, format!("{} {check}", site.address));
    }
    finding.logged_error = failure_quote(cx.store, site);
    finding.traffic = outage.traffic;
    Some(with_lost_route(finding, cx.store, site, &sites))
}

/// Blames the proxy or the router if Traefik has lost the route of `site`. `sites` names all
/// failing sites.
fn with_lost_route(mut finding: Finding, store: &Store, site: &Site, sites: &str) -> Finding {
    match store.lost_route(site) {
        Some(LostRoute::ProxyChanged(proxy)) => {
            finding.wording.statement =
                predicate(format!("returns 404 for {sites} since its update"));
            finding.wording.reason = Some("it has no routes".to_owned());
            finding.logged_error =
                store.running_errors(&proxy.id).next().map(|logged| logged.error.clone());
            finding.explanation(
                "All sites of this proxy get the page that Traefik sends for an unknown host. An \
                 API in Go can send the same page, so test a path that should exist.",
            )
        }
        Some(LostRoute::Rejected) => {
            finding.wording.reason = Some("Traefik has rejected its router".to_owned());
            finding.remedies =
                vec![(Remedy::Describe, "check the definition of the router".into())];
            finding.fixes.extend(rejected_route_fix(store, site));
            finding.explanation(
                "Traefik has rejected the site's router, so no request reaches the service.",
            )
        }
        Some(LostRoute::WorkedBefore) | None => finding,
    }
}

/// Returns true if the sites of `service` may fail only for skep. A WebSocket server or an API can
/// fail a plain GET while its clients work.
pub(crate) fn may_fail_only_for_skep(store: &Store, service: &Service) -> bool {
    let mut sites = store.wiring().sites().iter().filter(|site| site.service == service.id);
    let has_worked = sites.any(|site| {
        store.site_worked_at(site).is_some()
            || store.lost_route(site).is_some()
            || store.site_check(site).is_some_and(|check| check.failed_path.is_some())
    });
    let has_log_evidence = store.failing_requests(&service.id).is_some()
        || store.recent_errors(&service.id).is_some_and(|recent| recent.home_served_at.is_some());

    service.wiring.proxy.is_none()
        && service.wants_tasks()
        && service.probe().is_none()
        && !has_worked
        && !has_log_evidence
}

/// The certificate of a site, which has expired or is about to.
struct ExpiringCertificate<'s> {
    site: &'s Site,
    expires_at: Timestamp,
    has_expired: bool,
}

/// Reports the services with a site whose certificate has expired or is about to.
///
/// The thresholds are [`CERTIFICATE_NOTICE`] and [`CERTIFICATE_NOTICE_DIVISOR`].
pub fn site_certificate(cx: &Context<'_>) -> Vec<Finding> {
    let sites = cx.store.wiring().sites().iter();
    let mut expiring = Vec::from_iter(sites.filter_map(|site| expiring_certificate(cx, site)));
    expiring.shared_sort_by_key(|certificate| (&certificate.site.service, certificate.expires_at));
    expiring.chunk_by(|a, b| a.site.service == b.site.service).map(certificate_finding).collect()
}

fn expiring_certificate<'s>(cx: &Context<'s>, site: &'s Site) -> Option<ExpiringCertificate<'s>> {
    let check = cx.store.site_check(site)?;
    let lifetime = check.result.as_ref().ok()?.certificate_lifetime.unwrap_or(Duration::MAX);
    let notice = CERTIFICATE_NOTICE.min(lifetime / CERTIFICATE_NOTICE_DIVISOR);
    let expires_at = check.certificate_expires_at()?;
    if check.at.age(expires_at) > notice || !cx.is_recent(check.at, EVIDENCE_VALIDITY) {
        return None;
    }
    Some(ExpiringCertificate { site, expires_at, has_expired: check.has_expired_certificate() })
}

/// Builds the finding for the `certificates` of one service, which are sorted by expiry.
fn certificate_finding(certificates: &[ExpiringCertificate<'_>]) -> Finding {
    let ExpiringCertificate { site, expires_at, has_expired } = certificates[0];
    let hosts = certificates
        .iter()
        .filter(|other| other.has_expired || other.expires_at == expires_at)
        .map(|other| other.site.host.as_deref().unwrap_or(&other.site.address));
    let host = name_list(BTreeSet::from_iter(hosts));
    let date = expires_at.format_date_time();

    let finding = if has_expired {
        Finding::warning(format!("the certificate of {host} has expired"), Onset::At(expires_at))
    } else {
        Finding::advice(format!("the certificate of {host} expires on {date}"))
    };
    finding
        .about(Subject::Service(site.service.clone()))
        .explanation(
            "Browsers reject an expired certificate, although a CDN may accept it. Renew the \
             certificate. If the proxy should have done so, its log may have the reason.",
        )
        .fact(None, format!("the certificate is valid until {date}"))
        .remedy(Remedy::Describe, "see the service's routes and TLS settings")
}

/// Reports the services and the standalone proxies whose access logs show that requests fail.
///
/// The finding is critical if [`FailingRequests::is_majority`] holds.
pub fn requests_failing(cx: &Context<'_>) -> Vec<Finding> {
    let store = cx.store;
    let outages = outages(cx);
    let services = store.services().map(|service| (service, Subject::Service(service.id.clone())));
    let proxies = store.standalone_proxies().filter(|proxy| proxy.is_running());
    let proxies = proxies.map(|proxy| (&proxy.service, Subject::Node(proxy.node.clone())));
    services
        .chain(proxies)
        .filter_map(|(service, subject)| failing_requests_finding(cx, &outages, service, subject))
        .collect()
}

fn failing_requests_finding(
    cx: &Context<'_>,
    outages: &[(&Site, SiteOutage)],
    service: &Service,
    subject: Subject,
) -> Option<Finding> {
    let store = cx.store;
    let own_outages = outages.iter().filter(|(site, _)| site.service == service.id);
    let logged = own_outages
        .clone()
        .find_map(|(site, outage)| Some((*site, outage, outage.logged_failures?)))
        .filter(|(site, ..)| !is_due_to_other_service(store, site));
    let (failures, onset) = match logged {
        Some((.., failures)) => (failures, onset_of(own_outages.map(|(_, outage)| outage))),
        None => failures_without_site(cx, service)?,
    };
    let FailingRequests { failed, total, status, first, last_success } = failures;

    let address = match logged {
        Some((site, ..)) if site.host.is_some() => Some(site.address.clone()),
        _ => store.most_failing_route(&service.id).map(|(route, _)| route.address()),
    };
    let site = address.map(|address| format!(" for {address}")).unwrap_or_default();
    let text = format!("has failed {failed} of {total} requests{site}, most often with {status}");
    let statement = match &subject {
        Subject::Node(node) => {
            format!("the container {} on {} {text}", service.name, store.hostname(node)).into()
        }
        _ => predicate(text),
    };

    let severity = if failures.is_majority() { Severity::Critical } else { Severity::Warning };
    let mut finding = Finding::new(severity, statement, onset)
        .explanation(
            "An access log shows these failures. Their cause may lie in a service that it uses.",
        )
        .fact(first, "the first of these requests failed");
    finding.traffic = logged.map_or(0, |(_, outage, _)| outage.traffic);
    if let Some(at) = last_success {
        finding = finding.fact(at, "the last request before that succeeded");
    }

    let remedy = if subject.service().is_some() { Remedy::Logs } else { Remedy::Describe };
    Some(finding.about(subject).remedy(remedy, format!("read the log of {}", service.name)))
}

/// Returns true if `site` is a weighted site with several services, and the log shows that a
/// service other than its own fails.
fn is_due_to_other_service(store: &Store, site: &Site) -> bool {
    store.wiring().route_of(site).is_some_and(|route| store.route_failures(route).is_some())
        && store.most_failing_route(&site.service).is_none()
}

/// Returns the failures that belong to no site's outage, such as those of an internal API, and
/// their onset.
fn failures_without_site(cx: &Context<'_>, service: &Service) -> Option<(FailingRequests, Onset)> {
    let store = cx.store;
    let id = &service.id;
    let failures = failing_requests(cx, id)?;
    let has_no_task = store.service(id).is_some() && store.tally(id).running == 0;
    if has_no_task {
        return None;
    }
    if store.wiring().sites().iter().any(|site| belong_to_site(cx, site, id, &failures)) {
        return None;
    }

    let is_exact =
        failures.last_success.is_some_and(|at| at.age(failures.first) <= MAX_EXACT_ONSET);
    let onset = if is_exact { Onset::At(failures.first) } else { Onset::By(failures.first) };
    Some((failures, onset))
}

/// Returns true if the `failures` of `service` are part of an outage of `site`. A site's failures
/// are in the logs of both its service and its proxy, which are read at different times.
fn belong_to_site(
    cx: &Context<'_>,
    site: &Site,
    service: &ServiceId,
    failures: &FailingRequests,
) -> bool {
    let is_own_site = site.service == *service;
    if !is_own_site && site.entry.as_ref().is_none_or(|entry| entry.front != *service) {
        return false;
    }

    let status = site_status(cx.store, site, cx.now);
    let is_passed_on = !is_own_site
        && (status.state.is_outage() || cx.store.failing_requests(&site.service).is_some());
    let has_recovered_since =
        status.last_outage.as_ref().is_some_and(|outage| outage.ended_at > Some(failures.first));
    is_passed_on || (has_recovered_since && status.state == SiteState::Recovering)
}

/// Returns the recent, confirmed failures of a service's requests.
pub(crate) fn failing_requests(cx: &Context<'_>, service: &ServiceId) -> Option<FailingRequests> {
    let failures = cx.store.failing_requests(service)?;

    let proxy =
        cx.store.most_failing_route(service).and_then(|(route, _)| cx.store.proxy_of(route));
    let mut logs = proxy
        .map(|proxy| &proxy.id)
        .into_iter()
        .chain([service])
        .filter_map(|id| cx.store.logged_requests(id));
    let is_confirmed = logs.any(|log| {
        cx.is_recent(log.read_at, EVIDENCE_VALIDITY)
            && cx.store.are_confirmed(&log.service, &failures)
    });
    if !is_confirmed {
        return None;
    }

    let mut sites = cx.store.wiring().sites().iter().filter(|site| site.service == *service);
    sites.all(|site| affect_everyone(cx.store, site, &failures)).then_some(failures)
}

/// Reports the services whose requests have become much slower.
///
/// [`crate::facts::sites::request_changes`] decides what counts as slower, and
/// [`crate::facts::sites::thresholds::MIN_SLOW_TIME`] for how long.
pub fn site_slow(cx: &Context<'_>) -> Vec<Finding> {
    cx.store.services().filter_map(|service| slowdown_finding(cx, service)).collect()
}

fn slowdown_finding(cx: &Context<'_>, service: &Service) -> Option<Finding> {
    let (slowdown, since, read_at) = slow_requests(cx.store, &service.id)?;
    let sites = cx.store.wiring().sites().iter().filter(|site| site.service == service.id);
    let state = sites.map(|site| site_state(cx.store, site, cx.now)).min();
    if state == Some(SiteState::Recovering) || !cx.is_recent(read_at, EVIDENCE_VALIDITY) {
        return None;
    }

    let finding = Finding::warning(predicate(format!("answers in {slowdown}")), Onset::At(since))
        .about(Subject::Service(service.id.clone()))
        .explanation("These are the median durations in an access log.")
        .remedy(Remedy::Logs, format!("read the log of {}", service.name));
    Some(finding)
}

/// Returns the proxy's error about a lost route, or else the title of the error page.
pub(crate) fn failure_quote(store: &Store, site: &Site) -> Option<Arc<StatedError>> {
    if let Some(LostRoute::Rejected) = store.lost_route(site) {
        return Some(store.proxy_error(store.wiring().route_of(site)?)?.error.clone());
    }
    let line = store.site_check(site)?.result.as_ref().ok()?.title.clone()?;
    Some(Arc::new(StatedError { line, kind: None, host: None, port: None, path: None }))
}

/// Reports a `skep.probe` label that has no meaning. Its service gets no requests.
pub fn probe_invalid(s: &ServiceContext<'_>) -> Option<Finding> {
    (s.service.probe() == Some(Probe::Invalid)).then(|| {
        Finding::advice(predicate(format!(
            "is not tested as a site, because its label {PROBE_LABEL} is invalid"
        )))
        .explanation(
            "Use off, a path such as /health, a published port and a path such as :8080/health, or \
             a URL without a port such as https://shop.example/health.",
        )
        .remedy(Remedy::Edit, "correct the label")
    })
}
