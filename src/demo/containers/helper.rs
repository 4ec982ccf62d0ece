//! Simulates the helper container of a port forward. A task responds to HTTP on each of its ports.

use axum::http::StatusCode;
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::TokioIo;
use serde_json::{Value, json};

use super::{SimContainer, exec::switching_protocols};
use crate::demo::{
    http::response::{ApiResult, api_error, build_response},
    sim::Sim,
};

/// A helper's ID is this prefix and the ID of the task's container, so helpers need no state.
const ID_PREFIX: &str = "helper-";

/// Returns the ID of the container whose network the helper `id` shares.
pub(super) fn target_of(id: &str) -> Option<&str> {
    id.strip_prefix(ID_PREFIX)
}

/// Returns the ports that well-known images expose.
pub(super) fn exposed_ports(image: &str) -> &'static [u16] {
    let known: [(&str, &[u16]); 4] =
        [("postgres", &[5432]), ("redis", &[6379]), ("nginx", &[80]), ("traefik", &[80, 443])];
    known.iter().find(|(name, _)| image.contains(name)).map_or(&[8080], |(_, ports)| ports)
}

/// Handles `POST /containers/create`.
pub(in crate::demo) fn create(body: &[u8]) -> ApiResult {
    let request: Value = serde_json::from_slice(body).unwrap_or_default();
    let target = request["Labels"]["skep.forward"].as_str();
    let target = target.ok_or_else(|| api_error(501, "the demo can't create containers"))?;
    Ok(build_response(
        StatusCode::CREATED,
        json!({ "Id": format!("{ID_PREFIX}{target}") }).to_string(),
    ))
}

/// Handles `POST /containers/{id}/attach`. The connection stays open until the client closes it.
pub(in crate::demo) fn attach(upgrade: Option<OnUpgrade>) -> ApiResult {
    let upgrade =
        upgrade.ok_or_else(|| api_error(400, "the request must upgrade the connection"))?;
    tokio::spawn(async move {
        let connection = upgrade.await.ok()?;
        tokio::io::copy(&mut TokioIo::new(connection), &mut tokio::io::sink()).await.ok()
    });
    Ok(switching_protocols())
}

/// Returns what `nc` prints for a connection to `port`, or its error message.
pub(super) fn connect(sim: &Sim, container: &SimContainer, port: &str) -> Result<String, String> {
    let service = container.labels["com.docker.swarm.service.id"].as_str().unwrap_or_default();
    let published = sim.services.get(service).map(|s| &s.spec["EndpointSpec"]["Ports"]);
    let published = published.and_then(Value::as_array).into_iter().flatten();
    let mut ports = published
        .filter_map(|port| port["TargetPort"].as_u64())
        .chain(exposed_ports(&container.image).iter().copied().map(u64::from));
    if !ports.any(|open| port.parse::<u64>() == Ok(open)) {
        return Err("nc: can't connect to remote host (127.0.0.1): Connection refused\n".into());
    }
    let body = format!("This is port {port} of {} in the simulated Swarm.\n", container.name);
    Ok(format!(
        "HTTP/1.1 200 OK\r\nContent-Length: {}\r\nConnection: close\r\n\r\n{body}",
        body.len()
    ))
}
