//! Handles commands from the UI, both while connected and, as far as possible, while disconnected.

use futures_util::{FutureExt, future::ready};
use skep_action::{audit::Audit, follow::ResolvedOutcome};
use skep_engine::Engine;

use crate::{
    Session,
    access::shell::ShellStarter,
    actor::{
        Actor,
        writes::{PlanWriter, record_resolved_outcome, reject_steps},
    },
    forward::{ForwardError, ForwardEvent},
    job::{JobEvent, JobOutcome},
    logs::follow,
    poller::Poller,
    protocol::{Command, Event, outbox::UiClosed},
};

/// What a session has only while it is connected to a manager.
pub(super) struct Connection<'a> {
    pub engine: &'a Engine,
    pub poller: &'a mut Poller,
    pub writes: Option<&'a PlanWriter>,
    pub starter: Option<&'a ShellStarter>,
}

/// The connection, or the reason why there is none.
type MaybeConnected<'a> = Result<Connection<'a>, &'a str>;

impl Actor {
    /// Handles a command. A subscription that needs a manager takes effect with the next connection.
    pub(super) fn handle_command(&mut self, command: Command, connection: MaybeConnected<'_>) {
        let manager = connection.as_ref().ok().map(|connection| connection.engine);
        match command {
            Command::Call(call) => call.start(self.session(&connection), &self.out),

            // The poller
            Command::PollServices(services) => {
                self.polled.clone_from(&services);
                if let Ok(connection) = connection {
                    connection.poller.poll_services(services);
                }
            }
            Command::Background(is_background) => {
                self.is_background = is_background;
                if let Ok(connection) = connection {
                    connection.poller.set_background(is_background);
                }
            }
            Command::UserActive => {
                if let Ok(connection) = connection {
                    connection.poller.record_keypress();
                }
            }
            Command::Usage => {
                if let Ok(connection) = connection {
                    self.out.spawn(ready(Event::Usage(Box::new(connection.poller.usage()))));
                }
            }
            Command::Refresh(tasks, responder) => match connection {
                Ok(connection) => connection.poller.refresh(tasks, responder),
                Err(reason) => self.out.spawn(ready(responder.reply(Err(reason.to_owned())))),
            },

            // Logs and evidence
            Command::PreviewLogs(view, tasks) => {
                self.preview_logs = (view, tasks);
                if let Some(manager) = manager {
                    self.follow_preview_logs(manager);
                }
            }
            Command::Logs(view, tasks) => {
                self.logs = (view, tasks);
                if let Some(manager) = manager {
                    self.follow_logs(manager);
                }
            }
            Command::OlderLogs(view, tasks) => match manager {
                Some(manager) => {
                    follow::load_older_lines(&self.log_reader(manager), &self.out, view, tasks);
                }
                None => {
                    for (task, _, _) in tasks {
                        self.out.spawn(ready(Event::OlderLines(view, task, Vec::new())));
                    }
                }
            },
            Command::SearchLogs(searches) => self.search_logs(searches),
            Command::WatchLogs(services) => self.watch_logs(services),
            Command::PauseWatchedLogs(is_paused) => self.watcher.set_paused(is_paused),
            Command::Collect(batch) => self.collect(batch),

            // Nodes
            Command::PollNodes(nodes) => self.nodes.set_polled(nodes),
            Command::ShowMeters(shows_meters) => self.nodes.show_meters(shows_meters),
            Command::PollNode(node) => self.nodes.poll(node),
            Command::Sample(targets) => self.sampler.set_targets(targets),
            Command::Containers(node) => {
                self.containers.set(node, &self.nodes.on_request(), self.config.budget, &self.out);
            }

            // The history
            Command::Store(record) => self.persist(record),
            Command::DeployedFiles => self.read_deployed_files(),

            // The runner
            Command::Apply(approved) => match self.writer(connection) {
                Ok(writer) => writer.apply(approved),
                Err(reason) => reject_steps(&self.out, approved.plan().steps.clone(), reason),
            },
            Command::Deploy(approved) => match self.writer(connection) {
                Ok(writer) => writer.deploy(*approved),
                Err(reason) => reject_steps(&self.out, approved.steps(), reason),
            },
            Command::RecordOutcome(outcome) => self.record_outcome(*outcome),
            Command::ReadBack(targets) => {
                self.out.spawn(self.session(&connection).read_back(targets).map(Event::ReadBack));
            }
            Command::ReadForMaintenance(target) => {
                let document = self.session(&connection).document(target);
                self.out.spawn(document.map(Event::MaintenanceDocument));
            }
            Command::StackRemains(stack) => {
                let remains = self.session(&connection).stack_remains(stack.clone());
                self.out.spawn(remains.map(|remains| Event::StackRemains(stack, remains)));
            }

            // Other writes. A locked manager is unlocked without a connection to the Swarm.
            Command::ChangeSwarm(approved) => self.change_swarm(*approved, manager),
            Command::CleanUp(approved, responder) => self.clean_up(*approved, responder, manager),
            Command::Job(token, approved, canceled) => match connection {
                Ok(Connection { engine, starter, .. }) => {
                    self.start_job(token, *approved, canceled, engine, starter);
                }
                Err(reason) => {
                    let outcome = JobOutcome::NotStarted(format!("nothing was started: {reason}"));
                    self.out.spawn(ready(Event::Job(token, JobEvent::Finished(outcome))));
                }
            },
            Command::Forward(token, approved) => match connection {
                Ok(connection) => self.start_forward(token, &approved, connection.starter),
                Err(reason) => {
                    let error = ForwardError::Manager(reason.to_owned());
                    self.out.spawn(ready(Event::Forward(token, ForwardEvent::Ended(error))));
                }
            },
            Command::StopForward(token) => self.stop_forward(token),

            // Logins
            Command::LogIn(node) => {
                if manager.is_some() {
                    self.log_in_to_node(node);
                }
            }
            Command::Reconnect => {
                self.log_in_again();
                self.retry(connection);
            }
            Command::Retry => self.retry(connection),
        }
    }

    /// Returns a handle for the current connection.
    fn session(&self, connection: &MaybeConnected<'_>) -> Session {
        let (manager, starter) = match connection {
            Ok(connection) => (Ok(connection.engine.clone()), connection.starter),
            Err(reason) => (Err((*reason).to_owned()), None),
        };
        Session {
            manager,
            swarm: self.swarm.clone().unwrap_or_default(),
            nodes: self.nodes.clone(),
            logs: self.last_log_access.clone(),
            // Another configured cluster may have turned out to be the same Swarm and read-only.
            starter: if self.config.shell.is_some() { starter.cloned() } else { None },
            is_read_only: self.config.grant.is_none(),
            local: self.local.clone(),
        }
    }

    /// Returns the writer of plans, or the reason why nothing can be sent.
    fn writer<'a>(&self, connection: MaybeConnected<'a>) -> Result<&'a PlanWriter, &'a str> {
        match connection?.writes {
            // Another configured cluster may have turned out to be the same Swarm and read-only.
            Some(writer) if self.config.grant.is_some() => Ok(writer),
            _ => Err("this cluster is read-only"),
        }
    }

    fn record_outcome(&self, outcome: ResolvedOutcome) {
        let swarm = self.swarm.clone().unwrap_or_default();
        let audit = Audit::new(self.config.history.audit.clone(), self.config.user.clone());
        record_resolved_outcome(outcome, audit, &self.history_writer, swarm, &self.out);
    }

    fn retry(&mut self, connection: MaybeConnected<'_>) {
        self.nodes.retry();
        self.sampler.retry();
        self.containers.retry(&self.nodes.on_request(), self.config.budget, &self.out);

        let Ok(connection) = connection else { return };
        connection.poller.retry_failed_lists();
        // The log of a node or a container may be waiting for a login.
        if self.logs.1.iter().any(|log| log.source.task().is_none()) {
            self.tails.pause();
            self.follow_logs(connection.engine);
        }
    }

    /// Awaits `future` while handling commands without an engine. Commands that need an engine fail
    /// with the message `reason`.
    pub(super) async fn wait_disconnected<T>(
        &mut self,
        future: impl Future<Output = T>,
        reason: &str,
    ) -> Result<T, UiClosed>
    where
        T: Default,
    {
        tokio::pin!(future);
        loop {
            tokio::select! {
                output = &mut future => return Ok(output),
                Some(join) = self.joins.recv() => self.add_managers(join).await,
                command = self.inbox.recv() => {
                    let command = command.ok_or(UiClosed)?;
                    // Abandon the current connection attempt, so that the next one starts at once.
                    let ends_wait = matches!(command, Command::Retry | Command::Reconnect);
                    self.handle_command(command, Err(reason));
                    if ends_wait {
                        return Ok(T::default());
                    }
                }
            }
        }
    }
}
