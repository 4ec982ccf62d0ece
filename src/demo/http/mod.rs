//! Serves the Docker Engine HTTP API from the simulation.

pub(super) mod query;
pub(super) mod response;

use std::{convert::Infallible, time::Duration};

use axum::{
    body::{Body, Bytes},
    extract::Request,
    http::{Method, StatusCode, header},
    response::Response,
};
use hyper::{body::Incoming, server::conn::http1, service::service_fn, upgrade::OnUpgrade};
use hyper_util::rt::TokioIo;
use serde_json::{Value, json};
use tokio::{net::UnixListener, task::JoinSet};

use query::Query;
use response::{ApiError, ApiResult, NO_LEADER, api_error, build_response, ok};

use super::{
    Shared, containers,
    filters::Filters,
    host, hostile,
    objects::{ObjectKind, api, services as made},
    registry, render,
    sim::{Sim, SimService, SimState, SimTask},
    storage, streams, swarm, system_info, transfer,
};

/// The pause after a failed `accept`, which usually means that no file descriptor is free.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(100);

/// Serves the API. Dropping the future closes every connection, which `axum::serve` would not do.
pub(super) async fn serve(listener: UnixListener, shared: Shared) {
    let mut connections = JoinSet::new();
    loop {
        let Ok((stream, _)) = listener.accept().await else {
            tokio::time::sleep(ACCEPT_RETRY_DELAY).await;
            continue;
        };
        while connections.try_join_next().is_some() {}
        let shared = shared.clone();
        let service = service_fn(move |request: Request<Incoming>| {
            let response = handle(shared.clone(), request.map(Body::new));
            async { Ok::<_, Infallible>(response.await) }
        });
        let connection = http1::Builder::new().serve_connection(TokioIo::new(stream), service);
        connections.spawn(connection.with_upgrades());
    }
}

async fn handle(shared: Shared, request: Request) -> Response {
    let (mut parts, body) = request.into_parts();
    let path = parts.uri.path().to_owned();
    shared.record_request(format!("{} {path}", parts.method));
    if !shared.faults.delay.is_zero() {
        tokio::time::sleep(shared.faults.delay).await;
    }
    let query = Query::parse(parts.uri.query().unwrap_or(""));
    let path = match path.strip_prefix("/v1.") {
        Some(rest) => rest.find('/').map_or("", |i| &rest[i..]).to_owned(),
        None => path,
    };
    let segments: Vec<&str> = path.split('/').filter(|s| !s.is_empty()).collect();
    if is_denied(&shared, &parts.method, &segments) {
        return forbidden();
    }
    if shared.faults.is_silent_on(first_segment(&segments)) {
        std::future::pending::<()>().await;
    }
    let body = axum::body::to_bytes(body, 64 << 20).await.unwrap_or_default();
    let upgrade = parts.extensions.remove::<OnUpgrade>();
    let result = route(&shared, &parts.method, &segments, &query, &body, upgrade).await;
    let response = result.unwrap_or_else(|ApiError(status, message)| {
        build_response(status, json!({ "message": message }).to_string())
    });
    if shared.faults.hostile { hostile::poison(response).await } else { response }
}

fn first_segment<'p>(path: &[&'p str]) -> &'p str {
    path.first().map_or("", |part| part.trim_start_matches('_'))
}

fn is_denied(shared: &Shared, method: &Method, path: &[&str]) -> bool {
    let part = first_segment(path);
    shared.faults.denies(part) || (method != Method::GET && shared.faults.denies("post"))
}

/// Returns HAProxy's HTML error page for a denied request.
fn forbidden() -> Response {
    let page = "<html><body><h1>403 Forbidden</h1>\nRequest forbidden by administrative \
        rules.\n</body></html>\n";
    let mut response = Response::new(Body::from(page));
    *response.status_mut() = StatusCode::FORBIDDEN;
    let html = header::HeaderValue::from_static("text/html");
    response.headers_mut().insert(header::CONTENT_TYPE, html);
    response
}

async fn route(
    shared: &Shared,
    method: &Method,
    path: &[&str],
    query: &Query,
    body: &Bytes,
    upgrade: Option<OnUpgrade>,
) -> ApiResult {
    let node = &shared.node_id();
    if shared.node.as_ref().is_some_and(|id| !shared.sim().nodes.get(id).is_some_and(|n| n.up)) {
        return Err(api_error(503, "the simulated node is down"));
    }
    match (method.as_str(), path) {
        ("GET" | "HEAD", ["_ping"]) => {
            let mut pong = build_response(StatusCode::OK, "OK");
            let api = header::HeaderValue::from_static(system_info::versions(&shared.faults).1);
            pong.headers_mut().insert("Api-Version", api);
            return Ok(pong);
        }
        ("GET", ["version"]) => return Ok(ok(&system_info::version(&shared.faults))),
        ("GET", ["info"]) if query.is_set("host") => {
            let node = shared.node_id();
            return Ok(build_response(StatusCode::OK, host::report(&shared.sim(), &node)));
        }
        ("GET", ["info"]) => return Ok(ok(&system_info::info(shared))),
        ("POST", ["swarm", "unlock"]) => {
            let is_locked = shared.is_locked();
            return swarm::unlock(&mut shared.sim_mut(), is_locked, body);
        }
        ("GET", ["images", "json"]) => return storage::list_images(&shared.sim(), node),
        ("DELETE", ["images", id]) => {
            return storage::remove_image(&mut shared.sim_mut(), node, id);
        }
        ("GET", ["images", name, "json"]) => {
            return storage::inspect_image(&shared.sim(), node, name);
        }
        ("GET", ["images", "get"]) => {
            let name = query.get("names").unwrap_or_default();
            return transfer::save_image(&shared.sim(), node, name);
        }
        ("POST", ["images", "load"]) => {
            return transfer::load_image(&mut shared.sim_mut(), node, body);
        }
        ("POST", ["volumes", "create"]) => {
            return transfer::create_volume(&mut shared.sim_mut(), node, body);
        }
        ("GET", ["volumes"]) => return storage::list_volumes(&shared.sim(), node),
        ("DELETE", ["volumes", name]) => {
            return storage::remove_volume(&mut shared.sim_mut(), node, name);
        }
        ("POST", ["build", "prune"]) => {
            return storage::prune_build_cache(&mut shared.sim_mut(), node, query);
        }
        ("GET", ["system", "df"]) => return storage::disk_usage(&shared.sim(), node),
        ("POST", ["exec", id, "start"]) => {
            return containers::exec::start(&shared.sim(), id, upgrade);
        }
        ("POST", ["containers", "create"]) => {
            // Only the helpers of transfers have names.
            return match query.get("name") {
                Some(name) => transfer::create_helper(&mut shared.sim_mut(), node, name, body),
                None => containers::helper::create(body),
            };
        }
        ("POST", ["containers", _, "attach"]) => return containers::helper::attach(upgrade),
        ("POST", ["containers", _, "start"]) => {
            return Ok(build_response(StatusCode::NO_CONTENT, ""));
        }
        ("GET", ["exec", id, "json"]) => return containers::exec::inspect(&shared.sim(), id),
        _ => {}
    }
    // Container endpoints also work on workers, so handle them before the Swarm faults.
    if let ["containers", rest @ ..] = path {
        return route_containers(shared, method, rest, query, body).await;
    }
    check_swarm_faults(shared)?;
    if matches!(path, ["nodes" | "services" | "tasks"]) {
        check_list_faults(shared).await?;
    }
    if let [kind, rest @ ..] = path
        && let Some(kind) = ObjectKind::from_path_segment(kind)
    {
        return route_objects(shared, kind, method, rest, query, body).await;
    }
    match (method.as_str(), path) {
        ("GET", ["swarm"]) => Ok(ok(&system_info::swarm_with_tokens(&shared.sim()))),
        ("POST", ["swarm", "update"]) => {
            let mut sim = shared.sim_mut();
            check_version(query, sim.swarm.version(), shared.faults.conflict)?;
            swarm::update(&mut sim, query, body)
        }
        ("GET", ["events"]) => streams::events(shared, query),
        ("GET", ["nodes"]) => list(shared, query, nodes).await,
        ("GET", ["nodes", id]) => inspect_node(&shared.sim(), id),
        ("POST", ["nodes", id, "update"]) => update_node(shared, id, query, body),
        ("DELETE", ["nodes", id]) => remove_node(shared, id, query),
        ("GET", ["services"]) if query.is_set("status") => {
            list(shared, query, services_with_status).await
        }
        ("GET", ["services"]) => list(shared, query, services).await,
        ("GET", ["services", id]) => {
            let sim = shared.sim();
            let service = find_service(&sim, id)?;
            Ok(ok(&render::service(&sim, service, false)))
        }
        ("POST", ["services", "create"]) => made::create(&mut shared.sim_mut(), body),
        ("DELETE", ["services", id]) => made::remove(&mut shared.sim_mut(), id),
        ("POST", ["services", id, "update"]) => update_service(shared, id, query, body),
        ("GET", ["services", id, "logs"]) => {
            let ids = {
                let sim = shared.sim();
                let service = find_service(&sim, id)?;
                service.tasks.iter().map(|n| sim.tasks[n].id.clone()).collect()
            };
            Ok(streams::log_stream(shared, ids, query))
        }
        ("GET", ["tasks"]) if shared.faults.trickle => Ok(trickle()),
        ("GET", ["tasks"]) => list(shared, query, tasks).await,
        ("GET", ["tasks", id]) => {
            let sim = shared.sim();
            let mut out = String::new();
            render::task(&mut out, find_task(&sim, id)?);
            Ok(build_response(StatusCode::OK, out))
        }
        ("GET", ["tasks", id, "logs"]) => {
            let id = find_task(&shared.sim(), id)?.id.clone();
            Ok(streams::log_stream(shared, vec![id], query))
        }
        ("GET", ["distribution", name @ .., "json"]) => registry::inspect(name),
        _ => Err(api_error(404, "page not found")),
    }
}

/// Handles requests for the local node's containers.
async fn route_containers(
    shared: &Shared,
    method: &Method,
    path: &[&str],
    query: &Query,
    body: &Bytes,
) -> ApiResult {
    let file = query.get("path").unwrap_or_default();
    let node = &shared.node_id();
    match (method.as_str(), path) {
        ("GET", ["json"]) => {
            let include_stopped = query.is_set("all");
            let node = node.clone();
            list(shared, query, move |sim, _| containers::list(sim, &node, include_stopped)).await
        }
        ("GET", [id, "json"]) => containers::inspect(&shared.sim(), node, id),
        ("GET", [id, "logs"]) => {
            let writer = containers::log_source_id(&shared.sim(), node, id)
                .ok_or_else(|| api_error(404, format!("No such container: {id}")))?;
            Ok(streams::log_stream(shared, vec![writer], query))
        }
        ("GET", [id, "stats"]) => containers::stats::stats(&shared.sim(), id),
        ("GET", [id, "archive"]) => containers::files::read(&mut shared.sim_mut(), node, id, file),
        ("PUT", [id, "archive"]) => {
            containers::files::write(&mut shared.sim_mut(), node, id, file, body)
        }
        ("DELETE", [id]) => containers::remove(&mut shared.sim_mut(), node, id),
        ("POST", [id, "stop"]) => containers::stop(&mut shared.sim_mut(), node, id),
        ("POST", [id, "exec"]) => containers::exec::create(&mut shared.sim_mut(), node, id, body),
        _ => Err(api_error(404, "page not found")),
    }
}

fn check_swarm_faults(shared: &Shared) -> Result<(), ApiError> {
    let faults = &shared.faults;
    if faults.no_leader {
        return Err(api_error(500, NO_LEADER));
    }
    if faults.worker {
        return Err(api_error(
            503,
            "This node is not a swarm manager. Worker nodes can't be used to view or modify \
             cluster state. Please run this command on a manager node or promote the current node \
             to a manager.",
        ));
    }
    if shared.is_locked() {
        return Err(api_error(503, LOCKED));
    }
    if faults.expired {
        return Err(api_error(503, EXPIRED));
    }
    if faults.no_swarm {
        return Err(api_error(
            503,
            "This node is not a swarm manager. Use \"docker swarm init\" or \"docker swarm join\" \
             to connect this node to swarm and try again.",
        ));
    }
    Ok(())
}

async fn check_list_faults(shared: &Shared) -> Result<(), ApiError> {
    if shared.faults.error {
        return Err(api_error(500, "something broke in the engine"));
    }
    if shared.faults.silent {
        std::future::pending::<()>().await;
    }
    Ok(())
}

const EXPIRED: &str = "Swarm certificates have expired. To replace them, leave the swarm and join \
    again.";
const LOCKED: &str = "Swarm is encrypted and needs to be unlocked before it can be used. Please \
    use \"docker swarm unlock\" to unlock it.";

/// Renders a list response and applies any faults. Rendering runs on a blocking thread so that a
/// long list doesn't delay other requests, as on a real engine.
async fn list(
    shared: &Shared,
    query: &Query,
    write: impl FnOnce(&Sim, &Filters) -> String + Send + 'static,
) -> ApiResult {
    let filters = query.filters()?;
    let model = shared.clone();
    let body = tokio::task::spawn_blocking(move || write(&model.sim(), &filters)).await;
    let body = body.map_err(|error| api_error(500, error.to_string()))?;
    if shared.faults.garbage {
        return Ok(build_response(StatusCode::OK, "<html>this is no engine</html>"));
    }
    if shared.faults.cut || shared.faults.endless {
        let half = Bytes::from(body[..body.len() / 2].to_owned());
        let endless = shared.faults.endless;
        let stream = futures_util::stream::unfold(0, move |n: u32| {
            let half = half.clone();
            async move {
                match (n, endless) {
                    (0, _) => Some((Ok(half), 1)),
                    (_, true) => Some((Ok(Bytes::from(vec![b' '; 1 << 16])), n.saturating_add(1))),
                    (_, false) => {
                        // Give the first half time to be sent before closing the connection.
                        tokio::time::sleep(Duration::from_millis(50)).await;
                        Some((Err(std::io::Error::other("cut")), n + 1))
                    }
                }
            }
        });
        return Ok(build_response(StatusCode::OK, Body::from_stream(stream)));
    }
    Ok(build_response(StatusCode::OK, body))
}

/// Returns a list response that arrives at one byte per second.
fn trickle() -> Response {
    let stream = futures_util::stream::unfold("[", |chunk| async move {
        tokio::time::sleep(Duration::from_secs(1)).await;
        Some((Ok::<_, std::io::Error>(Bytes::from(chunk)), " "))
    });
    build_response(StatusCode::OK, Body::from_stream(stream))
}

fn nodes(sim: &Sim, filters: &Filters) -> String {
    let found = sim.nodes.values().filter(|n| {
        filters.matches("id", |v| n.id.starts_with(v))
            && filters.matches("name", |v| n.hostname.contains(v))
            && filters.matches("role", |v| n.spec["Role"] == v)
            && filters.matches_labels("node.label", &n.spec["Labels"])
    });
    Value::Array(found.map(render::node).collect()).to_string()
}

fn inspect_node(sim: &Sim, id: &str) -> ApiResult {
    let node = sim.find_node(id).ok_or_else(|| api_error(404, format!("node {id} not found")))?;
    Ok(ok(&render::node(node)))
}

fn check_version(query: &Query, version: u64, conflict: bool) -> Result<(), ApiError> {
    let requested: Option<u64> = query.get("version").and_then(|v| v.parse().ok());
    let requested = requested.ok_or_else(|| {
        api_error(400, "invalid version value: strconv.ParseUint: parsing \"\": invalid syntax")
    })?;
    if requested != version || conflict {
        return Err(api_error(500, "rpc error: code = Unknown desc = update out of sequence"));
    }
    Ok(())
}

fn update_node(shared: &Shared, id: &str, query: &Query, body: &Bytes) -> ApiResult {
    let spec: Value =
        serde_json::from_slice(body).map_err(|e| api_error(400, format!("invalid JSON: {e}")))?;
    let mut sim = shared.sim_mut();
    let node = sim.find_node(id).ok_or_else(|| api_error(404, format!("node {id} not found")))?;
    check_version(query, node.version, shared.faults.conflict)?;
    let id = node.id.clone();
    let name = node.hostname.clone();
    let old = node.spec.clone();
    let index = sim.next_version();
    let now = sim.now;
    if let Some(node) = sim.nodes.get_mut(&id) {
        node.spec = spec.clone();
        node.version = index;
        node.updated = now;
    }
    let mut attributes = json!({ "name": name });
    for (field, key) in [("Availability", "availability"), ("Role", "role")] {
        if old[field] != spec[field] {
            attributes[format!("{key}.old")] = old[field].clone();
            attributes[format!("{key}.new")] = spec[field].clone();
        }
    }
    sim.event("node", "update", &id, attributes);
    sim.node_changed(&id);
    Ok(build_response(StatusCode::OK, ""))
}

fn remove_node(shared: &Shared, id: &str, query: &Query) -> ApiResult {
    let mut sim = shared.sim_mut();
    let node = sim.find_node(id).ok_or_else(|| api_error(404, format!("node {id} not found")))?;
    let id = node.id.clone();
    let name = node.hostname.clone();
    let precondition = |message: String| {
        api_error(400, format!("rpc error: code = FailedPrecondition desc = {message}"))
    };
    if node.manager {
        return Err(precondition(format!(
            "node {id} is a cluster manager and is a member of the raft cluster. It must be \
             demoted to worker before removal"
        )));
    }
    if node.up && !query.is_set("force") {
        return Err(precondition(format!("node {id} is not down and can't be removed")));
    }
    sim.remove_node(&id);
    sim.event("node", "remove", &id, json!({ "name": name }));
    Ok(build_response(StatusCode::OK, ""))
}

fn find_service<'s>(sim: &'s Sim, id: &str) -> Result<&'s SimService, ApiError> {
    sim.find_service(id).ok_or_else(|| api_error(404, format!("service {id} not found")))
}

fn find_task<'s>(sim: &'s Sim, id: &str) -> Result<&'s SimTask, ApiError> {
    sim.find_task(id).ok_or_else(|| api_error(404, format!("task {id} not found")))
}

fn services(sim: &Sim, filters: &Filters) -> String {
    write_services(sim, filters, false)
}

/// Renders the service list with running and desired task counts.
fn services_with_status(sim: &Sim, filters: &Filters) -> String {
    write_services(sim, filters, true)
}

fn write_services(sim: &Sim, filters: &Filters, status: bool) -> String {
    let found = sim.services.values().filter(|s| {
        filters.matches("id", |v| s.id.starts_with(v))
            && filters.matches("name", |v| s.name().starts_with(v))
            && filters.matches_labels("label", &s.spec["Labels"])
            && filters
                .matches("mode", |v| super::orchestrator::mode_of(&s.spec).eq_ignore_ascii_case(v))
    });
    Value::Array(found.map(|s| render::service(sim, s, status)).collect()).to_string()
}

fn update_service(shared: &Shared, id: &str, query: &Query, body: &Bytes) -> ApiResult {
    let mut spec: Value =
        serde_json::from_slice(body).map_err(|e| api_error(400, format!("invalid JSON: {e}")))?;
    let mut sim = shared.sim_mut();
    made::resolve(&sim, &mut spec)?;
    let service = find_service(&sim, id)?;
    check_version(query, service.version, shared.faults.conflict)?;
    let rollback = query.get("rollback") == Some("previous");
    let spec = if rollback {
        service.previous.clone().ok_or_else(|| {
            api_error(
                400,
                "rpc error: code = FailedPrecondition desc = service does not have a previous spec",
            )
        })?
    } else {
        spec
    };
    if spec["Name"] != service.spec["Name"] {
        return Err(api_error(
            501,
            "rpc error: code = Unimplemented desc = renaming services is not supported",
        ));
    }
    if super::orchestrator::mode_of(&spec) != super::orchestrator::mode_of(&service.spec) {
        return Err(api_error(
            501,
            "rpc error: code = Unimplemented desc = service mode change is not allowed",
        ));
    }
    let id = service.id.clone();
    sim.update_service(&id, spec, rollback);
    Ok(ok(&json!({ "Warnings": null })))
}

fn tasks(sim: &Sim, filters: &Filters) -> String {
    let by_service = filters.get("service").map(|requested| {
        let mut numbers = Vec::new();
        for name in requested {
            if let Some(service) = sim.find_service(name) {
                numbers.extend(service.tasks.iter().copied());
            }
        }
        numbers
    });
    let up_to_date_only = filters.get("_up-to-date").is_some();
    let labels = |t: &SimTask| {
        let service = sim.services.get(&t.service);
        filters.matches_labels(
            "label",
            service.map_or(&Value::Null, |service| &service.spec["Labels"]),
        )
    };
    let passes = |t: &&SimTask| {
        filters.matches("id", |v| t.id.starts_with(v))
            && labels(t)
            && filters.matches("node", |v| {
                t.node.as_deref().is_some_and(|n| n == v || sim.nodes[n].hostname == v)
            })
            && filters.matches("desired-state", |v| match v {
                "running" => t.desired <= SimState::Running,
                "accepted" => t.desired == SimState::Accepted,
                _ => t.desired > SimState::Running,
            })
            && (!up_to_date_only
                || sim.services.get(&t.service).is_some_and(|s| sim.is_up_to_date(t, s)))
    };
    let mut out = String::from("[");
    let mut push = |task: &SimTask| {
        if out.len() > 1 {
            out.push(',');
        }
        render::task(&mut out, task);
    };
    match by_service {
        Some(numbers) => {
            numbers
                .iter()
                .filter_map(|n| sim.tasks.get(n))
                .filter(|t| passes(t))
                .for_each(&mut push);
        }
        None => sim.tasks.values().filter(|t| passes(t)).for_each(&mut push),
    }
    out.push(']');
    out
}

/// Handles requests for networks, secrets and configs.
async fn route_objects(
    shared: &Shared,
    kind: ObjectKind,
    method: &Method,
    path: &[&str],
    query: &Query,
    body: &Bytes,
) -> ApiResult {
    match (method.as_str(), path) {
        ("GET", []) => list(shared, query, move |sim, filters| api::list(sim, kind, filters)).await,
        ("GET", [id]) if kind == ObjectKind::Network => {
            api::inspect_network(&shared.sim(), id, query.is_set("verbose"))
        }
        ("GET", [id]) => api::inspect(&shared.sim(), kind, id),
        ("POST", ["create"]) => api::create(&mut shared.sim_mut(), kind, body),
        ("POST", [id, "update"]) => {
            let mut sim = shared.sim_mut();
            check_version(query, api::version(&sim, kind, id)?, shared.faults.conflict)?;
            api::update(&mut sim, kind, id, body)
        }
        ("DELETE", [id]) => api::remove(&mut shared.sim_mut(), kind, id),
        _ => Err(api_error(404, "page not found")),
    }
}
