//! Lists and inspects containers through the engine of the node that they run on.

use std::time::{Duration, Instant};

use bollard::{Docker, models::ContainerInspectResponse};
use bytes::Bytes;

use crate::{
    cluster::{Container, ContainerExit, ContainerId},
    engine::{
        client::{Engine, ResponseCost},
        error::Result,
        gate::Limits,
        lists::percent_encode,
        probe::PROBE_TIMEOUT,
        wire::{DecodedList, decode_containers},
    },
    text::truncate_middle,
};

/// The timeout for the response headers of a container list.
const LIST_TIMEOUT: Duration = Duration::from_secs(10);

/// The maximum number of bytes stored from a container's error or health check output.
const MAX_MESSAGE_BYTES: usize = 200;

/// Extracts the details that explain why a container exited.
fn exit_details(container: ContainerInspectResponse) -> ContainerExit {
    let state = container.state.unwrap_or_default();
    let checks = state.health.and_then(|health| health.log).unwrap_or_default();
    let failed = checks.into_iter().rev().find(|check| check.exit_code.unwrap_or(0) != 0);
    ContainerExit {
        out_of_memory: state.oom_killed.unwrap_or_default(),
        error: single_line(&state.error.unwrap_or_default()).into(),
        health_output: single_line(&failed.and_then(|check| check.output).unwrap_or_default())
            .into(),
    }
}

/// Collapses `text` into a single line and truncates it.
fn single_line(text: &str) -> String {
    let line = truncate_middle(text, 4 * MAX_MESSAGE_BYTES)
        .split_whitespace()
        .collect::<Vec<_>>()
        .join(" ");
    truncate_middle(&line, MAX_MESSAGE_BYTES).into_owned()
}

impl Engine {
    /// Fetches the details of why a container on this node exited.
    ///
    /// # Errors
    /// Fails if the request fails or the response is invalid.
    pub async fn container_exit_details(&self, container: &str) -> Result<ContainerExit> {
        self.container_details(container, PROBE_TIMEOUT).await.map(exit_details)
    }

    /// Inspects a container on this node.
    pub(in crate::engine) async fn container_details(
        &self,
        container: &str,
        timeout: Duration,
    ) -> Result<ContainerInspectResponse> {
        let id = percent_encode(container);
        let inspect = |docker: Docker| async move { docker.inspect_container(&id, None).await };
        self.call(timeout, Limits::OPTIONAL, inspect).await
    }

    /// Lists all containers on this node and returns the cost of the request.
    ///
    /// # Errors
    /// Fails if the request fails or the response is invalid.
    pub async fn containers(&self) -> Result<(DecodedList<Container>, ResponseCost)> {
        let started_at = Instant::now();
        let response = self.get("/containers/json?all=1", LIST_TIMEOUT, Limits::BUFFERED).await?;
        let time = started_at.elapsed();
        let body = response.read_body().await?;
        let started_at = Instant::now();
        let decoded = decode_containers(&body)
            .map_err(|reason| self.invalid_response("/containers/json", &reason))?;
        Ok((
            decoded,
            ResponseCost { time, bytes: body.len() as u64, decoding: started_at.elapsed() },
        ))
    }

    /// Fetches the raw inspect JSON of a container.
    ///
    /// # Errors
    /// Fails if the request fails.
    pub async fn inspect_container(&self, id: &ContainerId) -> Result<Bytes> {
        let path = format!("/containers/{}/json", percent_encode(id.as_str()));
        self.get(&path, PROBE_TIMEOUT, Limits::BUFFERED).await?.read_body().await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(json: &str) -> ContainerExit {
        exit_details(serde_json::from_str(json).unwrap())
    }

    #[test]
    fn last_failed_health_check_is_reported_on_one_line() {
        assert_eq!(parse("{}"), ContainerExit::default());
        let long = "x".repeat(9_000);
        let json = format!(
            r#"{{"State":{{"OOMKilled":true,"Error":"{long}","Health":{{"Log":[
            {{"ExitCode":1,"Output":"old"}},{{"ExitCode":1,"Output":"db\n  unreachable\n"}},
            {{"ExitCode":0,"Output":"ok"}}]}}}}}}"#
        );
        let exit = parse(&json);
        assert!(exit.out_of_memory && exit.error.len() < 300, "{}", exit.error);
        assert_eq!(&*exit.health_output, "db unreachable");
    }
}
