//! Determines which requests Traefik writes to its access log, and under which names.

use hashbrown::{HashMap, HashSet};

use super::{Entrance, Proxy, Route, RouteSource, Topology, labels::parse_bool};

/// The entry points that are assumed if neither a router nor the proxy's settings name any.
const USUAL_ENTRY_POINTS: [&str; 4] = ["web", "websecure", "http", "https"];

/// The option with which a router or an entry point turns the access log off.
pub(super) const ACCESS_LOGS: &str = "observability.accesslogs";

/// The requests that a proxy writes to its standard output.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Logging {
    All,
    Filtered,
    Off,
}

impl Proxy {
    /// Returns `None` if the settings are unknown.
    pub fn logging(&self) -> Option<Logging> {
        let option = |name| self.flag(name).filter(|value| !value.is_empty());
        let is_off = !self.has_section("accesslog")?
            || option("accesslog").and_then(parse_bool) == Some(false);
        let is_in_file = option("accesslog.filepath")
            .is_some_and(|path| !path.starts_with("/dev/std") && !path.starts_with("/proc/"));
        // Traefik logs a request that passes any one of the filters.
        let is_filtered = match option("accesslog.filters.statuscodes") {
            Some(ranges) => !covers_all_statuses(ranges),
            None => {
                option("accesslog.filters.retryattempts").and_then(parse_bool) == Some(true)
                    || option("accesslog.filters.minduration")
                        .is_some_and(|time| time.contains(|c| matches!(c, '1'..='9')))
            }
        };
        Some(if is_off {
            Logging::Off
        } else if is_filtered {
            Logging::Filtered
        } else if is_in_file {
            Logging::Off
        } else {
            Logging::All
        })
    }
}

/// Returns true if a list such as `200,300-599` includes every final status.
fn covers_all_statuses(list: &str) -> bool {
    let ranges = Vec::from_iter(list.split(',').map(str::trim).filter_map(|range| {
        let (first, last) = range.split_once('-').unwrap_or((range, range));
        Some(first.parse::<u16>().ok()?..=last.parse().ok()?)
    }));
    (200..600).all(|status| ranges.iter().any(|range| range.contains(&status)))
}

/// Records how the entry points of each router affect its lines in the access log.
pub(super) fn apply_entry_points(topology: &Topology<'_>, routes: &mut [Route]) {
    let routers = routes.iter().filter_map(Route::router);
    let defined: HashSet<_> =
        routers.map(|router| (router.source == RouteSource::File, router.name.clone())).collect();
    let mut by_proxy = HashMap::new();
    for route in routes {
        let Entrance::Router(router) = &mut route.entrance else { continue };
        let Some(id) = &router.proxy else { continue };
        let entry_points = by_proxy.entry(id.clone()).or_insert_with(|| {
            let from_file = topology.proxy_files.get(id).map(|files| &files.proxy);
            from_file.or_else(|| topology.service(id)?.wiring.proxy.as_ref())?.entry_points()
        });
        let used = Vec::from_iter(entry_points.iter().flatten().filter(|entry| router.uses(entry)));
        // Users don't reach a site through an entry point for metrics, or one that redirects.
        let serving = used.iter().filter(|entry| entry.https_redirect.is_none());
        let main =
            serving.max_by_key(|entry| (matches!(entry.port, Some(80 | 443)), !entry.is_logged));
        router.is_logged = router.is_logged.or(main.map(|entry| entry.is_logged));
        let prefixes = match &router.entry_points[..] {
            [] if used.is_empty() => USUAL_ENTRY_POINTS.to_vec(),
            [] => used.iter().map(|entry| &*entry.name).collect(),
            named => named.iter().map(String::as_str).collect(),
        };
        let is_in_file = router.source == RouteSource::File;
        let copies = prefixes.iter().map(|prefix| format!("{prefix}-{}", router.name));
        router.copies =
            copies.filter(|name| !defined.contains(&(is_in_file, name.clone()))).collect();
    }
}
