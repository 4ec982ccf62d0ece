//! Starts a command in a task's container or in a debug container attached to it.

use std::time::Duration;

use skep_action::{
    audit::{Audit, ShellRecord},
    plan::{ApprovalError, Approved, ShellPlan},
};
use skep_cluster::{AuditResult, NodeId, grant::ShellGrant};
use skep_engine::{
    Engine, EngineError, Exec, ExecSpec, Image, ShellStream, ShellWriter, TerminalSize,
};
use skep_state::{LockedShell, ShellStore, StoredShell};

use super::{
    OpenShells, ShellError, ShellHandle, ShellIo, ShellWarningKind,
    cleanup::{MARKER_ENV_VAR, ShellCleaner, new_marker},
    exec_output::ExecOutput,
    open_shells::{OpenShellGuard, TrackedShell},
    run::{ExecTarget, RunningCommand},
    start_error::{describe_start_error, from_engine_error, is_missing_executable},
};
use crate::access::nodes::NodeEngines;

/// How long to wait for a shell's first output. A start error arrives immediately, so a shell that
/// stays silent is assumed to be running.
const FIRST_OUTPUT_TIMEOUT: Duration = Duration::from_secs(1);
/// The maximum number of images to try for a debug container.
const MAX_DEBUG_IMAGES: usize = 8;

/// Starts commands in the tasks of one cluster. Creating one requires a [`ShellGrant`].
#[derive(Clone, Debug)]
pub struct ShellStarter {
    pub grant: ShellGrant,
    /// The audit log that records each command.
    pub audit: Audit,
    /// Persistent records of running shells, used for cleanup after a crash.
    pub records: ShellStore,
    /// The shells that this process may still have running.
    pub open_shells: OpenShells,
    /// Identifies the Swarm in the audit log and in shell records.
    pub swarm: String,
    pub nodes: NodeEngines,
    /// The configured image for debug containers.
    pub debug_image: Option<String>,
}

impl ShellStarter {
    /// Starts an approved command.
    ///
    /// Once the node is connected, startup continues even if this future is dropped. In that case
    /// the command is terminated as soon as it has started.
    ///
    /// # Errors
    /// Returns an error if the node is unreachable or the command fails to start.
    pub async fn start(
        &self,
        approved: &Approved<ShellPlan>,
        io: ShellIo,
    ) -> Result<ShellHandle, ShellError> {
        let shell = approved.plan();
        if shell.cluster() != self.grant.cluster() {
            return Err(ShellError::NotStarted(ApprovalError::WrongCluster.to_string()));
        }
        let engine = self.engine(shell).await?;
        let shutting_down = || ShellError::NotStarted("skep is shutting down".into());
        let guard =
            self.open_shells.open(shell.cluster(), &shell.name).ok_or_else(shutting_down)?;
        let starter = self.clone();
        let shell = shell.clone();
        let startup = tokio::spawn(async move { starter.launch(engine, shell, io, guard).await });
        startup.await.unwrap_or_else(|_| Err(shutting_down()))
    }

    async fn launch(
        &self,
        engine: Engine,
        shell: ShellPlan,
        io: ShellIo,
        guard: OpenShellGuard,
    ) -> Result<ShellHandle, ShellError> {
        let started_at = jiff::Timestamp::now().to_string();
        let record =
            |end_record| self.audit.record_session(&self.swarm, &shell, &started_at, end_record);
        let report_audit_error =
            |error: std::io::Error| guard.report(ShellWarningKind::AuditFailed(error.to_string()));
        record(None).unwrap_or_else(report_audit_error);
        let started = match (&shell.debug_image, io.size) {
            (Some(image), Some(size)) => {
                self.start_debug_container(&engine, &shell, image, size, &guard).await
            }
            (Some(_), None) => {
                let reason = "a debug container needs a terminal";
                Err((ShellError::NotStarted(reason.into()), None))
            }
            (None, _) => self.exec(&engine, &shell, io, &guard).await,
        };
        let (shell_error, leftover) = match started {
            Ok((output, started, writer, shell_record)) => {
                let sweeper = self.cleaner();
                let audit = self.audit.clone();
                let tracked = TrackedShell { record: shell_record, guard };
                let running = RunningCommand {
                    engine,
                    target: started,
                    output,
                    writer,
                    tracked,
                    cleaner: sweeper,
                    audit,
                    shell,
                    started_at,
                };
                return Ok(running.spawn(io.size));
            }
            Err(failure) => failure,
        };
        let may_have_run = leftover.is_some() && matches!(shell_error, ShellError::Unreachable(_));
        let result = if may_have_run { AuditResult::Disconnected } else { AuditResult::Rejected };
        let end_record = ShellRecord { result, exit: None, detail: shell_error.to_string() };
        record(Some(&end_record)).unwrap_or_else(report_audit_error);
        if let Some(shell_record) = leftover {
            tokio::spawn(self.cleaner().clean_up(TrackedShell { record: shell_record, guard }));
        }
        Err(shell_error)
    }

    /// Cleans up shells that an earlier run of skep left in this Swarm. Returns a message for each
    /// shell that could not be cleaned up.
    pub async fn clean_up(&self) -> Vec<String> {
        let records = self.records.clone();
        let swarm = self.swarm.clone();
        let leftovers = tokio::task::spawn_blocking(move || records.claim_orphaned(&swarm)).await;
        let cleanups = leftovers
            .unwrap_or_default()
            .into_iter()
            .map(|shell_record| self.clean_up_leftover(shell_record));
        futures_util::future::join_all(cleanups).await.into_iter().flatten().collect()
    }

    fn cleaner(&self) -> ShellCleaner {
        ShellCleaner { nodes: self.nodes.clone(), grant: self.grant.clone() }
    }

    async fn clean_up_leftover(&self, shell_record: LockedShell) -> Option<String> {
        let reporter = self.open_shells.reporter(self.grant.cluster(), &shell_record.record().task);
        let (shell_record, reason) =
            self.cleaner().try_once(shell_record, &reporter).await.err()?;
        let task = &shell_record.record().task;
        let message = format!(
            "a shell from an earlier skep session may still be running in {task}: {reason}"
        );
        tokio::spawn(self.cleaner().retry_until_done(shell_record, reporter));
        Some(message)
    }

    /// Returns the candidate images for a debug container, in order of preference.
    ///
    /// # Errors
    /// Returns an error if the node is unreachable or has no suitable image.
    pub async fn debug_image_candidates(
        &self,
        shell: &ShellPlan,
    ) -> Result<Vec<String>, ShellError> {
        let engine = self.engine(shell).await?;
        self.debug_image_labels(&engine, shell, "").await
    }

    /// Returns the engine of the task's node, with exec requests enabled.
    async fn engine(&self, shell: &ShellPlan) -> Result<Engine, ShellError> {
        let engine = self.node_engine(&shell.node, &shell.name, &shell.host).await?;
        Ok(engine.for_shell(&self.grant))
    }

    /// Returns the read-only engine of `node`, which is named `host` and runs the task `name`.
    pub async fn node_engine(
        &self,
        node: &NodeId,
        name: &str,
        host: &str,
    ) -> Result<Engine, ShellError> {
        self.nodes.engine(node).await.map_err(|shell_error| {
            ShellError::Unreachable(format!(
                "{name} runs on {host}, which can't be reached: {}; {}",
                shell_error.reason, shell_error.hint
            ))
        })
    }

    /// Persists a record of a command before it starts. `exec` is `None` for a debug container.
    fn persist_record(
        &self,
        shell: &ShellPlan,
        marker: String,
        exec: Option<&Exec>,
        guard: &OpenShellGuard,
    ) -> LockedShell {
        let record = StoredShell {
            mark: marker,
            swarm: self.swarm.clone(),
            node: shell.node.as_str().into(),
            task: shell.name.clone(),
            container: exec.map(|_| shell.container.to_string()),
            exec: exec.map(|exec| exec.id().to_owned()),
        };
        let (shell_record, reason) = self.records.register(record);
        if let Some(reason) = reason {
            guard.report(ShellWarningKind::RecordNotSaved(reason));
        }
        shell_record
    }

    async fn exec(
        &self,
        engine: &Engine,
        shell: &ShellPlan,
        io: ShellIo,
        guard: &OpenShellGuard,
    ) -> Result<StartedCommand, StartFailure> {
        let marker = new_marker();
        let mut env = vec![format!("{MARKER_ENV_VAR}={marker}")];
        env.extend(io.size.map(|_| "TERM=xterm-256color".into()));
        let spec = ExecSpec {
            container: shell.container.to_string(),
            command: shell.argv(),
            env,
            size: io.size,
            stdin: io.stdin,
        };
        let exec = engine.create_exec(&spec).await;
        let exec = exec.map_err(|error| (from_engine_error(&error, shell), None))?;
        let shell_record = self.persist_record(shell, marker, Some(&exec), guard);
        let stream = match engine.start_exec(&exec).await {
            Ok(stream) => stream,
            Err(error) if error.is_outcome_unknown() => {
                let message = format!("{}: {error}; the command may have run", shell.host);
                return Err((ShellError::Unreachable(message), Some(shell_record)));
            }
            Err(error @ EngineError::SessionLimit { .. }) => {
                shell_record.remove();
                return Err((from_engine_error(&error, shell), None));
            }
            // The command may be running despite the error.
            Err(error) => return Err((from_engine_error(&error, shell), Some(shell_record))),
        };
        let ShellStream { reader, writer } = stream;
        let mut output = ExecOutput::new(reader);
        // A shell prints a prompt only if it has a TTY.
        if shell.is_shell()
            && io.size.is_some()
            && let Ok(Ok(false)) =
                tokio::time::timeout(FIRST_OUTPUT_TIMEOUT, output.wait_for_output()).await
            && let Some(message) = output.start_error()
        {
            shell_record.remove();
            return Err((self.shell_start_error(engine, shell, &message).await, None));
        }
        Ok((output, ExecTarget::Exec(exec), writer, shell_record))
    }

    /// Builds the error for a shell that failed to start. If the shell is missing, the error lists
    /// the candidate images for a debug container.
    async fn shell_start_error(
        &self,
        engine: &Engine,
        shell: &ShellPlan,
        message: &str,
    ) -> ShellError {
        let reason = describe_start_error(message);
        if !is_missing_executable(message) {
            return ShellError::NotStarted(reason);
        }
        let reason = format!("{reason}, and ");
        self.debug_image_labels(engine, shell, &reason)
            .await
            .map_or_else(|shell_error| shell_error, ShellError::NoShell)
    }

    async fn debug_image_labels(
        &self,
        engine: &Engine,
        shell: &ShellPlan,
        error_prefix: &str,
    ) -> Result<Vec<String>, ShellError> {
        let to_error =
            |reason: String| Err(ShellError::NotStarted(format!("{error_prefix}{reason}")));
        match (self.images(engine, shell).await, &self.debug_image) {
            (Err(error), _) => to_error(error.to_string()),
            (Ok(images), Some(configured)) if images.is_empty() => to_error(format!(
                "debug_image {configured} is not on the node (skep never pulls images)"
            )),
            (Ok(images), None) if images.is_empty() => to_error(
                "the node has no image for a debug container (skep never pulls images)".into(),
            ),
            (Ok(images), _) => Ok(images.iter().map(Image::label).collect()),
        }
    }

    /// Returns the candidate images for a debug container: the configured image, or else the newest
    /// images on the node.
    async fn images(&self, engine: &Engine, shell: &ShellPlan) -> Result<Vec<Image>, EngineError> {
        let mut images = match &self.debug_image {
            Some(_) => engine.images().await?,
            // Exclude the container's own image, which has no shell.
            None => engine.images_except_used_by(&shell.container).await?,
        };
        if let Some(configured) = &self.debug_image {
            images.retain(|image| image.has_name(configured));
        }
        images.truncate(MAX_DEBUG_IMAGES);
        Ok(images)
    }

    /// Starts a debug container from `image`, falling back to later candidates if it has no shell.
    async fn start_debug_container(
        &self,
        engine: &Engine,
        shell: &ShellPlan,
        image: &str,
        size: TerminalSize,
        guard: &OpenShellGuard,
    ) -> Result<StartedCommand, StartFailure> {
        let to_error = |error: &EngineError| from_engine_error(error, shell);
        let images = self.images(engine, shell).await.map_err(|error| (to_error(&error), None))?;
        let first = images.iter().position(|candidate| candidate.has_name(image)).unwrap_or(0);
        let marker = new_marker();
        let shell_record = self.persist_record(shell, marker.clone(), None, guard);
        let mut shell_error =
            ShellError::NotStarted(format!("{image} is no longer on {}", shell.host));
        for image in &images[first..] {
            let attempt = async {
                let target = &shell.container;
                let command = shell.argv();
                let container = engine.create_debug(image, target, &command, &marker).await?;
                let stream = engine.start_debug(&container, size).await?;
                Ok((container, stream))
            };
            match attempt.await {
                Ok((container, ShellStream { reader, writer })) => {
                    return Ok((
                        ExecOutput::new(reader),
                        ExecTarget::Debug(container),
                        writer,
                        shell_record,
                    ));
                }
                Err(error) => {
                    let error: EngineError = error;
                    shell_error = to_error(&error);
                    if engine.remove_debug(&marker).await.is_err() {
                        break;
                    }
                    if !is_missing_executable(&error.to_string()) {
                        break;
                    }
                    shell_error = ShellError::NotStarted(match &self.debug_image {
                        Some(configured) => format!("debug_image {configured} has no shell either"),
                        None => format!(
                            "none of the newest images on {} has a shell (last tried: {}); set \
                             debug_image in the config file",
                            shell.host,
                            image.label()
                        ),
                    });
                }
            }
        }
        Err((shell_error, Some(shell_record)))
    }
}

/// The parts of a successfully started command.
type StartedCommand = (ExecOutput, ExecTarget, ShellWriter, LockedShell);
/// A start error, with the command's record if it may be running anyway.
type StartFailure = (ShellError, Option<LockedShell>);
