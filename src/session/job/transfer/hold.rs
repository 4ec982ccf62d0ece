//! Stops the services of a transfer, and starts them again.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use serde_json::Value;
use skep_action::{
    audit::AuditRecord,
    execute::read,
    plan::{Document, Target, transfer::Hold},
};
use skep_base::text::{format_duration_exact, shell_quote};
use skep_cluster::{
    NodeId, Task,
    spec::{
        TRANSFER_LABEL, TRANSFER_OWNER_LABEL, is_stopped_spec, items, remove_temporary_pin,
        same_spec, start_pin,
    },
    volumes::Staleness,
};
use skep_engine::{EngineError, TaskExitStream};

use super::{Run, owner::Owner, volume::Helper};
use crate::job::stability::Start;

/// How long a task may take to stop after its grace period.
const STOP_TIMEOUT: Duration = Duration::from_secs(120);
/// How long to wait for the node's events after a task has stopped.
const EVENT_TIMEOUT: Duration = Duration::from_millis(300);
/// The maximum number of attempts at an update that fails with a version conflict.
const MAX_CONFLICTS: usize = 5;

impl Run<'_> {
    async fn read_service(self, hold: &Hold) -> Result<Document> {
        let target = &Target::from(hold.id.clone());
        let document = self.read(|engine| async move { read(&engine, target).await }).await;
        document.with_context(|| format!("can't read {}", hold.name))
    }

    /// Writes the spec that `edit` derives from the current document, and reads it back.
    async fn rewrite(
        self,
        hold: &Hold,
        (action, flag): (&str, &str),
        edit: impl Fn(&Document) -> Result<Value>,
    ) -> Result<Document> {
        for _ in 0..MAX_CONFLICTS {
            let current = self.read_service(hold).await?;
            let spec = edit(&current)?;
            let command = format!("docker service update {flag} {}", shell_quote(&hold.name));
            let record = AuditRecord::new(action, command)
                .with("service", hold.name.as_str())
                .with("service_id", hold.id.as_str());
            let manager = self.context.manager();
            let write = manager.update_service(&hold.id, current.version, &spec, false);
            let result = self.audited(record, write).await;
            // The labels show whether the update was applied. Each step of a hold sets different
            // labels, and the engine stores them unchanged.
            let written = self.uncancelable().read_service(hold).await?;
            let labels = |spec: &Value| spec["Labels"].as_object().cloned().unwrap_or_default();
            match result {
                _ if labels(&written.spec) == labels(&spec) => return Ok(written),
                Ok(_) => bail!("{} was changed by someone else", hold.name),
                Err(error) if error.downcast_ref() == Some(&EngineError::OutOfSequence) => {}
                // The version in the request keeps a late write from being applied as well.
                Err(_) if manager.endpoint() != self.context.manager().endpoint() => {}
                Err(error) => return Err(error),
            }
        }
        bail!("{} keeps changing", hold.name)
    }

    fn is_own_hold(self, spec: &Value) -> bool {
        let labels = &spec["Labels"];
        labels[TRANSFER_LABEL] == self.id && labels[TRANSFER_OWNER_LABEL] == self.owner
    }

    /// Stops the service, provided that it still has the planned spec. Returns its new document.
    pub(super) async fn stop(self, hold: &Hold, target: Option<&NodeId>) -> Result<Document> {
        self.interruptible(async {}).await?;
        if !is_stopped_spec(&hold.spec) {
            self.status(format!("stopping {}", hold.name)).await;
        }
        let edit = |current: &Document| {
            let is_planned = same_spec(&current.spec, &hold.spec);
            ensure!(is_planned, "{} has changed since the plan was made", hold.name);
            if let Some(owner) = current.spec["Labels"][TRANSFER_OWNER_LABEL].as_str() {
                let is_busy = Owner::of(owner) == Owner::Alive && is_stopped_spec(&current.spec);
                ensure!(!is_busy, "another skep ({owner}) is working on {}", hold.name);
            }
            Ok(hold.stopped((self.id, self.owner), target)?)
        };
        self.rewrite(hold, ("stop for transfer", "--replicas 0"), edit).await
    }

    /// Fails if the service differs from `held`, its document right after it was stopped.
    pub(super) async fn require_held(self, hold: &Hold, held: &Document) -> Result<()> {
        require_unchanged(hold, held, &self.read_service(hold).await?)
    }

    /// Updates the stopped service to the spec of `next`, without starting it. Returns the new
    /// document. Fails if the service differs from `held`.
    pub(super) async fn update_stopped(
        self,
        held: &Document,
        next: &Hold,
        target: Option<&NodeId>,
    ) -> Result<Document> {
        let edit = |current: &Document| {
            require_unchanged(next, held, current)?;
            Ok(next.stopped((self.id, self.owner), target)?)
        };
        self.rewrite(next, ("change node", "--constraint-add node.id==NODE"), edit).await
    }

    /// Returns the service's document if this transfer has stopped it and not started it again.
    pub(super) async fn read_if_held(self, hold: &Hold) -> Result<Option<Document>> {
        let current = self.read_service(hold).await?;
        Ok((self.is_own_hold(&current.spec) && is_stopped_spec(&current.spec)).then_some(current))
    }

    /// Waits until the service has no task on its nodes, and no container uses `volumes`.
    pub(super) async fn wait_until_stopped(self, hold: &Hold, volumes: &[&Helper]) -> Result<()> {
        let started_at = Instant::now();
        let timeout = hold.stop_grace.saturating_add(STOP_TIMEOUT);
        let is_active = |task: &Task| {
            task.node.as_ref().is_some_and(|node| hold.nodes.contains(node))
                && !task.state.is_terminal()
        };
        loop {
            let tasks = self.context.tasks_of(&hold.id).await;
            let mut is_stopped = tasks.is_ok_and(|tasks| !tasks.iter().any(is_active));
            for helper in volumes {
                let users = helper.users().await?;
                is_stopped &=
                    !users.iter().any(|u| u.is_running && u.service.as_ref() == Some(&hold.id));
            }
            if is_stopped {
                return Ok(());
            }
            ensure!(started_at.elapsed() < timeout, "{} has not stopped in time", hold.name);
            self.pause().await?;
        }
    }

    /// Stops all services of a backup or a restore, and waits for their tasks.
    pub(super) async fn stop_all(
        self,
        holds: &[Hold],
        volumes: &[&Helper],
    ) -> Result<Vec<Document>> {
        let mut documents = Vec::new();
        let exits = subscribe_to_exits(volumes).await;
        for hold in holds {
            documents.push(self.stop(hold, None).await?);
        }
        for hold in holds {
            self.wait_until_stopped(hold, volumes).await?;
        }
        self.report_kills(exits, holds).await;
        Ok(documents)
    }

    /// Starts the service if this transfer has stopped it. Returns the service's tasks from before
    /// the start, or `None` if no task is expected to start.
    pub(super) async fn release(self, hold: &Hold) -> Result<Option<Vec<Task>>> {
        let Some(held) = self.read_if_held(hold).await? else { return Ok(None) };
        let mounts = items(&held.spec["TaskTemplate"]["ContainerSpec"]["Mounts"]);
        for record in self.records().await? {
            let is_mounted = mounts.iter().any(|mount| mount["Source"] == record.volume.as_str());
            let is_partial = record.node == hold.node && record.staleness == Staleness::Incomplete;
            ensure!(!(is_mounted && is_partial), "its volume {} is incomplete", record.volume);
        }
        let before = self.read(|engine| async move { engine.tasks_of(&hold.id).await }).await?;
        let edit = |current: &Document| {
            ensure!(self.is_own_hold(&current.spec), "{} was changed by someone else", hold.name);
            Ok(hold.released(current.spec.clone())?)
        };
        self.rewrite(hold, ("start after transfer", "--replicas N"), edit).await?;
        Ok(hold.restarts.then_some(before))
    }

    /// Waits until the tasks that are not in `before` are up, and then removes a temporary pin.
    /// Swarm doesn't replace a task whose node still meets the constraints.
    pub(super) async fn wait_until_running(self, hold: &Hold, before: &[Task]) -> Result<()> {
        let started = self.wait_for_tasks(hold, before).await;
        let Some(pin) = hold.pin.as_deref().filter(|_| hold.is_pin_temporary) else {
            return started;
        };
        let edit = |current: &Document| {
            let mut spec = current.spec.clone();
            ensure!(start_pin(&spec) == Some(pin), "{} was changed by someone else", hold.name);
            remove_temporary_pin(&mut spec);
            Ok(spec)
        };
        let flag = format!("--constraint-rm {}", shell_quote(pin));
        let unpinned =
            self.uncancelable().rewrite(hold, ("unpin after transfer", &flag), edit).await;
        unpinned.with_context(|| format!("it may still have the constraint {pin}")).and(started)
    }

    async fn wait_for_tasks(self, hold: &Hold, before: &[Task]) -> Result<()> {
        self.status(format!("starting {}", hold.name)).await;
        let delay = Duration::ZERO;
        let monitor = hold.monitor;
        let may_complete = hold.may_complete;
        let start =
            Start { service: &hold.id, before, replaces: None, delay, monitor, may_complete };
        let is_here = |task: &Task| task.node.as_ref().is_none_or(|node| hold.nodes.contains(node));
        Ok(self.interruptible(self.context.until_stable(start, is_here)).await??)
    }

    /// Warns about each service in `holds` that was killed with SIGKILL. Swarm deletes a stopped
    /// task immediately, so only the node's events show the kill.
    pub(super) async fn report_kills(self, exits: Option<TaskExitStream>, holds: &[Hold]) {
        let Some(mut exits) = exits else { return };
        let mut killed = Vec::new();
        let read = async {
            while let Ok(Some(services)) = exits.next_killed().await {
                killed.extend(services);
            }
        };
        let _ = tokio::time::timeout(EVENT_TIMEOUT, read).await;
        for hold in holds.iter().filter(|hold| killed.contains(&hold.id)) {
            let message = format!(
                "{} was killed, because it did not exit within its stop grace period of {}. Its \
                 files are copied as after a crash.",
                hold.name,
                format_duration_exact(hold.stop_grace)
            );
            self.context.warn(message).await;
        }
    }

    /// Starts every service that this transfer has stopped, even after an interruption.
    pub(super) async fn start_all(self, holds: &[Hold]) -> Result<()> {
        let mut started = Vec::new();
        let mut failures = Vec::new();
        for hold in holds {
            match self.uncancelable().release(hold).await {
                Ok(before) => started.extend(before.map(|before| (hold, before))),
                Err(error) => failures.push(format!(
                    "{0} may still be stopped ({error:#}). Run the command again, or 'skep service \
                     start {0}'",
                    hold.name
                )),
            }
        }
        for (hold, before) in started {
            if let Err(error) = self.uncancelable().wait_until_running(hold, &before).await {
                failures.push(format!("{} was started, but {error:#}", hold.name));
            }
        }
        ensure!(failures.is_empty(), "{}", failures.join(". "));
        Ok(())
    }
}

/// Subscribes to the task exits on the node of `volumes`, if the engine allows that.
pub(super) async fn subscribe_to_exits(volumes: &[&Helper]) -> Option<TaskExitStream> {
    volumes.first()?.engine.task_exits().await.ok()
}

/// Fails if `current` differs from `held`. Comparing the previous specs also detects a service that
/// was started and then stopped again.
fn require_unchanged(hold: &Hold, held: &Document, current: &Document) -> Result<()> {
    let is_unchanged = current.spec == held.spec && current.previous == held.previous;
    ensure!(is_unchanged, "{} was changed by someone else during the transfer", hold.name);
    Ok(())
}
