//! Determines which requests Traefik writes to its access log, and under which names.

use hashbrown::{HashMap, HashSet};

use super::{Entrance, Route, RouteSource, Topology};

/// The entry points that are assumed if neither a router nor the proxy's settings name any.
const USUAL_ENTRY_POINTS: [&str; 4] = ["web", "websecure", "http", "https"];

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
