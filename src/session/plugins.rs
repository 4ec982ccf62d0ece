//! Runs the user's plugins as local processes, and audits them.

use std::{
    collections::HashMap,
    fs::File,
    io,
    os::unix::fs::FileExt,
    process::{ExitStatus, Stdio},
    time::Duration,
};

use rustix::process::{Pid, Signal, kill_process, kill_process_group};
use skep_action::{
    audit::{Audit, ShellRecord},
    plan::{Approved, PluginPlan},
};
use skep_cluster::{AuditResult, grant::ClusterNo};
use skep_engine::connect::Endpoint;
use tokio::{
    io::AsyncReadExt,
    net::unix::pipe,
    process::{Child, Command},
};

use super::actor::SessionConfig;

/// The most output that is captured. A program that writes more is stopped.
const MAX_OUTPUT_BYTES: u64 = 1 << 20;
/// How much of the end of a background program's stderr is kept to explain a failure.
const ERROR_TAIL_BYTES: u64 = 1 << 10;
/// How long a program may take to exit after SIGTERM.
const TERMINATION_TIMEOUT: Duration = Duration::from_secs(1);

/// How a plugin's process ended.
#[derive(Debug)]
pub enum PluginOutcome {
    Exited(ExitStatus),
    /// skep stopped the process at the user's request, or because skep is exiting.
    Stopped,
    /// skep stopped the process after it wrote more than 1 MiB.
    TooMuchOutput,
    /// The process could not be started or waited for.
    Failed(io::Error),
}

impl PluginOutcome {
    pub fn is_success(&self) -> bool {
        matches!(self, Self::Exited(status) if status.success())
    }
}

impl std::fmt::Display for PluginOutcome {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Exited(status) => match status.code() {
                Some(0) => write!(f, "finished"),
                Some(code) => write!(f, "exited with code {code}"),
                None => write!(f, "was ended by {status}"),
            },
            Self::Stopped => write!(f, "was stopped"),
            Self::TooMuchOutput => write!(f, "was stopped after 1 MiB of output"),
            Self::Failed(error) if error.kind() == io::ErrorKind::NotFound => {
                write!(f, "could not run, because the program was not found")
            }
            Self::Failed(error) => write!(f, "could not run: {error}"),
        }
    }
}

/// The result of running a plugin.
#[derive(Debug)]
pub struct PluginReport {
    pub plan: PluginPlan,
    pub outcome: PluginOutcome,
    /// The captured output, or the end of a background program's stderr. The text is untrusted.
    pub output: String,
    /// The reason that an audit record is missing.
    pub audit_error: Option<String>,
}

/// The audit logs and the managers of all configured clusters.
#[derive(Default)]
pub(super) struct PluginLauncher {
    audits: HashMap<ClusterNo, Audit>,
    /// A manager may end up in a different session than the one that it was configured for.
    endpoints: Vec<Endpoint>,
}

impl PluginLauncher {
    pub fn add_cluster(&mut self, cluster: ClusterNo, config: &SessionConfig) {
        self.audits.insert(cluster, Audit::new(config.history.audit.clone(), config.user.clone()));
        self.endpoints.extend(config.managers.iter().map(|manager| manager.endpoint().clone()));
    }

    pub fn prepare(&self, approved: &Approved<PluginPlan>) -> PluginProcess {
        let plan = approved.plan().clone();
        let endpoint = self.endpoints.iter().find(|known| known.to_string() == plan.endpoint);
        let audit = self.audits.get(&plan.cluster).cloned();
        PluginProcess { endpoint: endpoint.cloned(), audit, plan }
    }
}

/// A plugin that is ready to run.
pub struct PluginProcess {
    plan: PluginPlan,
    endpoint: Option<Endpoint>,
    audit: Option<Audit>,
}

impl PluginProcess {
    /// Runs the program on skep's terminal until it exits or `stop` completes.
    pub async fn run_in_foreground(self, stop: impl Future) -> PluginReport {
        let command = self.command();
        self.audited(async move {
            let mut child = command?.kill_on_drop(true).spawn()?;
            tokio::select! {
                status = child.wait() => return Ok((PluginOutcome::Exited(status?), Vec::new())),
                _ = stop => {}
            }
            if let Some(pid) = pid_of(&child) {
                let _ = kill_process(pid, Signal::TERM);
                let _ = tokio::time::timeout(TERMINATION_TIMEOUT, child.wait()).await;
            }
            Ok((PluginOutcome::Stopped, Vec::new()))
        })
        .await
    }

    /// Runs the program without a terminal. It keeps running if skep exits.
    pub async fn run_in_background(self) -> PluginReport {
        let command = self.command();
        self.audited(async move {
            // With a pipe, the program's next write after skep exits would kill it.
            let errors = tempfile::tempfile()?;
            let mut command = command?;
            command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(errors.try_clone()?);
            let status = command.process_group(0).spawn()?.wait().await?;
            Ok((PluginOutcome::Exited(status), read_tail(&errors).unwrap_or_default()))
        })
        .await
    }

    /// Runs the program until it exits or `stop` completes, and captures stdout and stderr.
    pub async fn capture_output(self, stop: impl Future) -> PluginReport {
        let command = self.command();
        self.audited(async move {
            let (reader, writer) = io::pipe()?;
            let mut reader =
                pipe::Receiver::from_owned_fd(reader.into())?.take(MAX_OUTPUT_BYTES + 1);
            let mut command = command?;
            command.stdin(Stdio::null()).stdout(writer.try_clone()?).stderr(writer);
            let mut group = ProcessGroup(command.process_group(0).spawn()?);
            // The pipe reaches its end only once skep's own copies of the writer are closed.
            drop(command);
            let mut output = Vec::new();
            let run = async {
                if reader.read_to_end(&mut output).await? as u64 > MAX_OUTPUT_BYTES {
                    Ok(PluginOutcome::TooMuchOutput)
                } else {
                    group.0.wait().await.map(PluginOutcome::Exited)
                }
            };
            let outcome = tokio::select! {
                outcome = run => outcome?,
                _ = stop => PluginOutcome::Stopped,
            };
            group.signal(Signal::TERM);
            let _ = tokio::time::timeout(TERMINATION_TIMEOUT, group.0.wait()).await;
            Ok((outcome, output))
        })
        .await
    }

    /// Builds the command, with an environment that points `docker` at the cluster on screen.
    fn command(&self) -> io::Result<Command> {
        let (program, arguments) =
            self.plan.command.split_first().ok_or_else(|| io::Error::other("no program"))?;
        let mut command = Command::new(program);
        command.args(arguments).env("DOCKER_HOST", &self.plan.endpoint);
        for name in ["DOCKER_CONTEXT", "DOCKER_TLS", "DOCKER_TLS_VERIFY", "DOCKER_CERT_PATH"] {
            command.env_remove(name);
        }
        if let Some(Endpoint::Tls { files, .. }) = &self.endpoint {
            command.env(if files.verify { "DOCKER_TLS_VERIFY" } else { "DOCKER_TLS" }, "1");
            command.envs(files.dir.iter().map(|dir| ("DOCKER_CERT_PATH", dir)));
        }
        Ok(command)
    }

    /// Writes an audit record before and after `run`.
    async fn audited(
        self,
        run: impl Future<Output = io::Result<(PluginOutcome, Vec<u8>)>>,
    ) -> PluginReport {
        let started_at = jiff::Timestamp::now().to_string();
        let first_record = self.record(&started_at, None).await;
        let (outcome, output) =
            run.await.unwrap_or_else(|error| (PluginOutcome::Failed(error), Vec::new()));
        let (result, exit) = match &outcome {
            PluginOutcome::Exited(status) => (AuditResult::Exited, status.code().map(i64::from)),
            PluginOutcome::Stopped | PluginOutcome::TooMuchOutput => (AuditResult::Detached, None),
            PluginOutcome::Failed(_) => (AuditResult::Rejected, None),
        };
        let end = ShellRecord { result, exit, detail: outcome.to_string() };
        let second_record = self.record(&started_at, Some(end)).await;
        PluginReport {
            plan: self.plan,
            outcome,
            output: String::from_utf8_lossy(&output).into_owned(),
            audit_error: first_record.and(second_record).err().map(|error| error.to_string()),
        }
    }

    async fn record(&self, started_at: &str, end: Option<ShellRecord>) -> io::Result<()> {
        let audit =
            self.audit.clone().ok_or_else(|| io::Error::other("the cluster is not open"))?;
        let plan = self.plan.clone();
        let started_at = started_at.to_owned();
        let append = move || audit.record_session(&plan.swarm, &plan, &started_at, end.as_ref());
        tokio::task::spawn_blocking(append).await.map_err(io::Error::other)?
    }
}

/// A child that leads its own process group. Dropping this value kills a group that still runs.
struct ProcessGroup(Child);

impl ProcessGroup {
    /// Does nothing once the child has been waited for, because its ID may have been reused.
    fn signal(&self, signal: Signal) {
        if let Some(pid) = pid_of(&self.0) {
            let _ = kill_process_group(pid, signal);
        }
    }
}

impl Drop for ProcessGroup {
    fn drop(&mut self) {
        self.signal(Signal::KILL);
    }
}

fn pid_of(child: &Child) -> Option<Pid> {
    Pid::from_raw(i32::try_from(child.id()?).ok()?)
}

fn read_tail(file: &File) -> io::Result<Vec<u8>> {
    let len = file.metadata()?.len();
    let start = len.saturating_sub(ERROR_TAIL_BYTES);
    let mut tail = vec![0; (len - start) as usize];
    file.read_exact_at(&mut tail, start).map(|()| tail)
}
