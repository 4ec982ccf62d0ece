//! Simulates a task's ports, for the helper container of a port forward and for connection tests. A
//! task responds to HTTP on each of its ports.

use axum::http::StatusCode;
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::TokioIo;
use serde_json::{Value, json};

use super::{SimContainer, exec::switching_protocols};
use crate::{
    http::response::{ApiResult, api_error, build_response},
    sim::{Sim, SimService},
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
pub(crate) fn create(body: &[u8]) -> ApiResult {
    let request: Value = serde_json::from_slice(body).unwrap_or_default();
    let target = request["Labels"]["skep.forward"].as_str();
    let target = target.ok_or_else(|| api_error(501, "the demo can't create containers"))?;
    Ok(build_response(
        StatusCode::CREATED,
        json!({ "Id": format!("{ID_PREFIX}{target}") }).to_string(),
    ))
}

/// Handles `POST /containers/{id}/attach`. The connection stays open until the client closes it.
pub(crate) fn attach(upgrade: Option<OnUpgrade>) -> ApiResult {
    let upgrade =
        upgrade.ok_or_else(|| api_error(400, "the request must upgrade the connection"))?;
    tokio::spawn(async move {
        let connection = upgrade.await.ok()?;
        tokio::io::copy(&mut TokioIo::new(connection), &mut tokio::io::sink()).await.ok()
    });
    Ok(switching_protocols())
}

/// Returns the ports on which a container listens.
fn open_ports(sim: &Sim, container: &SimContainer) -> Vec<u64> {
    let service = container.labels["com.docker.swarm.service.id"].as_str().unwrap_or_default();
    sim.services.get(service).map(ports_of).unwrap_or_default()
}

fn ports_of(service: &SimService) -> Vec<u64> {
    let published = service.spec["EndpointSpec"]["Ports"].as_array().into_iter().flatten();
    let published = published.filter_map(|port| port["TargetPort"].as_u64());
    published.chain(exposed_ports(service.image()).iter().copied().map(u64::from)).collect()
}

/// Returns the output of the script that lists a task's listening sockets.
pub(super) fn list_sockets(sim: &Sim, container: &SimContainer) -> String {
    let lines =
        open_ports(sim, container).into_iter().map(|port| format!("listen 00000000:{port:04X}\n"));
    lines.collect::<String>() + "end\n"
}

/// Returns the output of the script that connects to a service by its name or alias.
pub(super) fn test_connection(sim: &Sim, host: &str, port: &str) -> String {
    let has_name = |service: &&SimService| {
        let networks = service.spec["TaskTemplate"]["Networks"].as_array().into_iter().flatten();
        service.name() == host || networks.map(|n| &n["Aliases"][0]).any(|alias| alias == host)
    };
    match sim.services.values().find(has_name).map(ports_of) {
        None => format!("name {host}\nend\n"),
        Some(ports) if ports.iter().any(|open| port.parse() == Ok(*open)) => {
            format!("port {port} ok\nend\n")
        }
        Some(_) => format!("port {port} failed\nend\n"),
    }
}

/// Returns what `nc` prints for a connection to `port`, or its error message.
pub(super) fn connect(sim: &Sim, container: &SimContainer, port: &str) -> Result<String, String> {
    if !open_ports(sim, container).into_iter().any(|open| port.parse::<u64>() == Ok(open)) {
        return Err("nc: can't connect to remote host (127.0.0.1): Connection refused\n".into());
    }
    let body = format!("This is port {port} of {} in the simulated Swarm.\n", container.name);
    Ok(format!(
        "HTTP/1.1 200 OK\r\nContent-Length: {}\r\nConnection: close\r\n\r\n{body}",
        body.len()
    ))
}
