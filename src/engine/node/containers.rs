//! Lists and inspects containers through the engine of the node that they run on.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use bollard::{
    Docker,
    models::{ContainerInspectResponse, HealthcheckResult},
};
use bytes::Bytes;
use skep_base::text::{shell_quote, truncate_middle};
use skep_cluster::{
    Container, ContainerExit, ContainerId, Platform, Timestamp, logs::mask_credentials,
};

use crate::{
    client::{Engine, ResponseCost},
    error::Result,
    gate::Limits,
    lists::percent_encode,
    probe::PROBE_TIMEOUT,
    wire::{DecodedList, decode_containers},
};

/// The timeout for the response headers of a container list.
const LIST_TIMEOUT: Duration = Duration::from_secs(10);

/// The maximum number of bytes stored from a container's error or health check output.
const MAX_MESSAGE_BYTES: usize = 200;

/// A container that ran longer than this has executed its command.
const MAX_FAILED_EXEC_TIME: Duration = Duration::from_secs(3);

/// The owners of mounts are optional, so they must not hold up the other details of an exit.
const OWNER_TIMEOUT: Duration = Duration::from_secs(1);

/// The maximum number of a container's mounts that are examined on its host.
pub(super) const MAX_MOUNTS: usize = 8;

/// Extracts the details that explain why a container exited.
fn exit_details(container: ContainerInspectResponse) -> ContainerExit {
    let state = container.state.unwrap_or_default();
    let health = state.health.unwrap_or_default();
    let mut checks = health.log.unwrap_or_default();
    let interrupted = i64::from(checks.pop_if(|check| was_interrupted(check)).is_some());
    let user = container.config.and_then(|config| config.user).unwrap_or_default();
    let failed = checks.into_iter().rev().find(|check| check.exit_code.unwrap_or(0) != 0);
    ContainerExit {
        out_of_memory: state.oom_killed.unwrap_or_default(),
        error: single_line(&state.error.unwrap_or_default()).into(),
        health_output: mask_credentials(&failed.and_then(|check| check.output).unwrap_or_default())
            .map(single_line),
        failed_checks: health
            .failing_streak
            .unwrap_or(0)
            .saturating_sub(interrupted)
            .try_into()
            .unwrap_or(0),
        user: single_line(&user).into(),
        unexecutable_platform: None,
        mount_owners: Vec::new(),
    }
}

/// Returns true if a health check failed only because its container stopped.
fn was_interrupted(check: &HealthcheckResult) -> bool {
    let output = check.output.as_deref().unwrap_or_default();
    check.exit_code == Some(137)
        || output.contains("cannot exec in a stopped")
        || check.exit_code == Some(-1) && output.contains("is not running")
}

/// Returns true if the container exited at once with a code that runc uses for a failed `execve`.
fn may_have_failed_to_execute(container: &ContainerInspectResponse) -> bool {
    container.state.as_ref().is_some_and(|state| {
        let time = |text: &Option<String>| Timestamp::parse(text.as_deref()?);
        let run = time(&state.started_at).zip(time(&state.finished_at));
        matches!(state.exit_code, Some(1 | 255))
            && run.is_some_and(|(start, end)| start.age(end) < MAX_FAILED_EXEC_TIME)
    })
}

/// Collapses `text` into a single line and truncates it.
pub(super) fn single_line(text: &str) -> String {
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
        let details = self.container_details(container, PROBE_TIMEOUT).await?;
        let unexecutable_platform = match &details.image {
            Some(image) if may_have_failed_to_execute(&details) => {
                self.unexecutable_platform(container, image).await
            }
            _ => None,
        };
        let owners = tokio::time::timeout(OWNER_TIMEOUT, self.mount_owners(&details)).await;
        let mount_owners = owners.ok().flatten().unwrap_or_default();
        Ok(ContainerExit { unexecutable_platform, mount_owners, ..exit_details(details) })
    }

    /// Reads the owner of each mount if the container has a configured user, who may lack access.
    async fn mount_owners(
        &self,
        details: &ContainerInspectResponse,
    ) -> Option<Vec<(Arc<str>, u32)>> {
        details.config.as_ref()?.user.as_ref().filter(|user| !user.is_empty())?;
        let mounts = details.mounts.as_ref().filter(|mounts| !mounts.is_empty())?;
        let sources = mounts.iter().take(MAX_MOUNTS).filter_map(|mount| mount.source.as_deref());
        // A socket may be forwarded from another host.
        // Only the right one has the container's files.
        let command = format!(
            "test -e {} && stat -L -c '%u %n' -- {}",
            shell_quote(details.hostname_path.as_ref()?),
            Vec::from_iter(sources.map(shell_quote)).join(" ")
        );
        let output = self.connector().run_on_host(&command).await.ok()?;
        let owners = output.lines().filter_map(|line| {
            let (owner, source) = line.split_once(' ')?;
            let mount = mounts.iter().find(|mount| mount.source.as_deref() == Some(source))?;
            Some((mount.destination.as_deref()?.into(), owner.parse().ok()?))
        });
        Some(owners.collect())
    }

    /// Returns the platform of `image` if `container` could not execute its command. The runtime
    /// reports that only in the container's log.
    async fn unexecutable_platform(&self, container: &str, image: &str) -> Option<Platform> {
        let path =
            format!("/containers/{}/logs?stdout=1&stderr=1&tail=1", percent_encode(container));
        let response = self.get(&path, PROBE_TIMEOUT, Limits::OPTIONAL).await.ok()?;
        let last_line = response.read_body().await.ok()?;
        last_line.trim_ascii_end().ends_with(b"exec format error").then_some(())?;
        self.image_platform_and_user(image).await.ok().map(|(platform, _)| platform)
    }

    /// Inspects a container on this node.
    pub(crate) async fn container_details(
        &self,
        container: &str,
        timeout: Duration,
    ) -> Result<ContainerInspectResponse> {
        let inspect =
            |docker: Docker| async move { docker.inspect_container(container, None).await };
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

    #[test]
    fn health_check_that_was_killed_with_its_container_does_not_count() {
        let exit = parse(
            r#"{"State":{"Health":{"FailingStreak":2,"Log":[
            {"ExitCode":127,"Output":"curl: not found"},{"ExitCode":137,"Output":""}]}}}"#,
        );
        assert_eq!((&*exit.health_output, exit.failed_checks), ("curl: not found", 1));
    }
}
