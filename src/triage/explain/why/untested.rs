//! Names the sites that skep could not test, and a step that would change that.

use std::collections::BTreeSet;

use skep_base::text::name_list;
use skep_cluster::{
    Store,
    sites::{Response, SiteState},
    wiring::{ProxyFiles, Route, Router, Site},
};

use crate::{
    facts::{context::Context, sites::site_state},
    problem::SiteRequests,
};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UntestedSite {
    pub address: String,
    /// The text that follows the address.
    pub reason: String,
    /// A lowercase imperative.
    pub step: Option<String>,
}

impl UntestedSite {
    pub(super) fn find(cx: &Context<'_>, sites: &[Site]) -> Vec<Self> {
        let is_untested = |site: &&Site| {
            cx.thresholds.site_requests != SiteRequests::Never
                && site_state(cx.store, site, cx.now) == SiteState::Untested
        };
        let describe = |site: &Site| Self {
            address: site.address.clone(),
            reason: cx.store.untested_reason(site),
            step: describe_step_to_test(cx.store, site),
        };
        sites.iter().filter(is_untested).map(describe).collect()
    }

    /// Returns the hosts in Traefik's files whose server was removed, is misspelled
    /// or runs elsewhere.
    pub(super) fn without_service(store: &Store) -> impl Iterator<Item = Self> {
        let files = store.proxies_with_files().filter_map(|proxy| store.proxy_files(&proxy.id));
        let mut hosts = BTreeSet::from_iter(files.flat_map(ProxyFiles::hosts));
        for host in store.wiring().routes().iter().filter_map(Route::router).flat_map(Router::hosts)
        {
            hosts.remove(&host.to_ascii_lowercase());
        }
        hosts.into_iter().map(|address| Self {
            address,
            reason: "is in Traefik's files, but leads to no service of this Swarm".into(),
            step: None,
        })
    }
}

fn describe_step_to_test(store: &Store, site: &Site) -> Option<String> {
    let name = &store.service(&site.service)?.name;
    let check = store.site_check(site)?;
    match check.result {
        _ if check.is_transient => None,
        Ok(_) if site.may_be_default_page => {
            Some(format!("label each service behind {name} with skep.probe=http://HOST/PATH"))
        }
        Ok(Response { status: 300..400 | 401 | 403, .. })
            if site.has_middlewares && traefik_lacks_access_log(store, site) =>
        {
            Some("turn on Traefik's access log, which shows the requests of users".into())
        }
        Ok(Response { status: 300.., .. }) => {
            Some(format!("label {name} with skep.probe=/PATH, for a path that returns 200"))
        }
        _ => None,
    }
}

fn traefik_lacks_access_log(store: &Store, site: &Site) -> bool {
    let proxy = store.wiring().route_of(site).and_then(|route| store.proxy_of(route));
    let settings = proxy.and_then(|proxy| {
        store.proxy_files(&proxy.id).map(|files| &files.proxy).or(proxy.wiring.proxy.as_ref())
    });
    settings.is_some_and(|proxy| proxy.lacks_access_log())
}

/// Describes how little was tested of the `sites` that only respond, and how to change that.
pub(super) fn describe_unlogged_traffic(cx: &Context<'_>, sites: &[Site]) -> Option<String> {
    let responding = Vec::from_iter(
        sites.iter().filter(|site| site_state(cx.store, site, cx.now) == SiteState::Responds),
    );
    responding.first()?;
    // Another path may contain a token.
    let tested = if responding.iter().all(|site| site.path == "/") { "/" } else { "one path" };
    let names = name_list(responding.iter().map(|site| &*site.address));
    let step = if responding.iter().any(|site| traefik_lacks_access_log(cx.store, site)) {
        "To see the users' requests, start Traefik with --accesslog, or add accessLog to its \
             static file."
    } else {
        "No access log shows requests from users. If the proxy's log is off, turn it on."
    };
    Some(format!("Only {tested} was tested on {names}. {step}"))
}
