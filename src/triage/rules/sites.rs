//! Rules for the requests that fail, whatever the tasks show.

use std::{collections::BTreeMap, sync::Arc};

use crate::{
    cluster::{EVIDENCE_VALIDITY, PROBE_LABEL, Probe, ServiceId, Site, SiteCheck, Subject},
    logs::StatedError,
    text::name_list,
    triage::{Context, Onset, Remedy, ServiceContext, rule::Finding, wording::predicate},
};

/// Returns the latest result for `site` if it is a recent, confirmed failure.
pub(in crate::triage) fn site_failure<'s>(cx: &Context<'s>, site: &Site) -> Option<&'s SiteCheck> {
    let check = cx.store.site_check(site).filter(|check| check.shows_failure(site))?;
    cx.is_recent(check.at, EVIDENCE_VALIDITY).then_some(check)
}

/// Reports the services with a site that responds with a server error, or not at all.
pub fn site_failing(cx: &Context<'_>) -> Vec<Finding> {
    let mut by_service: BTreeMap<&ServiceId, Vec<(&Site, &SiteCheck)>> = BTreeMap::new();
    for site in cx.store.wiring().sites() {
        if let Some(check) = site_failure(cx, site) {
            by_service.entry(&site.service).or_default().push((site, check));
        }
    }
    let finding = |(id, failures): (&ServiceId, Vec<(&Site, &SiteCheck)>)| {
        let (name, (site, check)) = (&cx.store.service(id)?.name, *failures.first()?);
        let sites = name_list(failures.iter().map(|(site, _)| &*site.address));
        let message = match failures.len() {
            1 => format!("{sites} {check}"),
            _ => format!("{sites} fail: {} {check}", site.address),
        };
        let mut finding = Finding::critical(message, Onset::Unknown)
            .about(Subject::Service(id.clone()))
            .explanation(format!(
                "Two requests in a row have failed. The cause may lie in {name}, in a service that it uses, or on the way to it."
            ))
            .remedy(Remedy::Logs, format!("read the log of {name}"));
        for (site, check) in failures.iter().take(5) {
            finding = finding.fact(None, format!("{} {check}", site.address));
        }
        finding.logged_error = page_title(check);
        Some(finding)
    };
    by_service.into_iter().filter_map(finding).collect()
}

/// Returns the title of the error page, in the form of a logged error.
pub(in crate::triage) fn page_title(check: &SiteCheck) -> Option<Arc<StatedError>> {
    let line = check.result.as_ref().ok()?.title.clone()?;
    Some(Arc::new(StatedError { line, kind: None, host: None, port: None, path: None }))
}

/// Reports a `skep.probe` label that has no meaning. Its service gets no requests.
pub fn probe_invalid(s: &ServiceContext<'_>) -> Option<Finding> {
    (s.service.probe() == Some(Probe::Invalid)).then(|| {
        Finding::advice(predicate(format!(
            "gets no requests, because its label {PROBE_LABEL} is invalid"
        )))
        .explanation(
            "Use off, a path such as /health, or a published port and a path such as :8080/health.",
        )
        .remedy(Remedy::Edit, "correct the label")
    })
}
