//! Handles commands from the UI, both while connected and, as far as possible, while disconnected.

use std::slice::from_ref;

use skep_action::{
    audit::Audit,
    follow::ResolvedOutcome,
    plan::{ReadBack, Step},
};
use skep_cluster::{NodeId, TagError};
use skep_engine::Engine;

use crate::{
    access::shell::{ShellError, ShellHandle, ShellStarter},
    actor::{
        Actor, documents,
        registry::unresolved,
        writes::{PlanWriter, record_resolved_outcome, reject_steps},
    },
    forward::{ForwardError, ForwardEvent},
    job::{JobEvent, JobOutcome},
    logs::follow,
    poller::{Poller, containers},
    protocol::{Command, Event, Token, outbox::UiClosed},
    sampler::other_containers,
    stacks::{export::fetch_stacks, list_dir, read_remains},
};

impl Actor {
    pub(super) fn handle_command(
        &mut self,
        command: Command,
        engine: &Engine,
        poller: &mut Poller,
        (writes, starter): (Option<&PlanWriter>, Option<&ShellStarter>),
    ) {
        // Another configured cluster may have turned out to be the same Swarm and read-only.
        let writes = writes.filter(|_| self.config.grant.is_some());

        match command {
            Command::PollServices(services) => {
                self.polled.clone_from(&services);
                poller.poll_services(services);
            }

            Command::PreviewLogs(view, tasks) => {
                self.preview_logs = (view, tasks);
                self.follow_preview_logs(engine);
            }
            Command::Logs(view, tasks) => {
                self.logs = (view, tasks.clone());
                self.tails.set(&self.log_reader(engine).on_request(), &self.out, view, &tasks);
            }
            Command::OlderLogs(view, tasks) => {
                follow::load_older_lines(&self.log_reader(engine), &self.out, view, tasks);
            }
            Command::SearchLogs(searches) => self.search_logs(searches),
            Command::ReadErrors(token, queries, purpose) => {
                self.read_errors(token, queries, purpose)
            }
            Command::StopReadingErrors(token) => self.stop_reading_errors(token),

            Command::WatchLogs(services) => self.watch_logs(services),
            Command::PauseWatchedLogs(is_paused) => self.watcher.set_paused(is_paused),
            Command::Collect(batch) => self.collect(batch),
            Command::Store(record) => self.persist(record),
            Command::PollNodes(nodes) => self.nodes.set_polled(nodes),
            Command::ShowMeters(shows_meters) => self.nodes.show_meters(shows_meters),
            Command::PollNode(node) => self.nodes.poll(node),
            Command::SampleOtherContainers(node) => self.sample_other_containers(node),
            Command::Sample(targets) => self.sampler.set_targets(targets),
            Command::Containers(node) => self.list_containers(node),
            Command::ContainerDocument(token, node, id) => {
                containers::inspect_container(
                    &self.nodes.on_request(),
                    &self.out,
                    token,
                    (node, id),
                );
            }
            Command::Background(is_background) => {
                self.is_background = is_background;
                poller.set_background(is_background);
            }
            Command::UserActive => poller.record_keypress(),
            Command::Usage => {
                let out = self.out.clone();
                let usage = Box::new(poller.usage());
                tokio::spawn(async move { out.send(Event::Usage(usage)).await });
            }

            Command::Refresh(token, tasks) => poller.refresh(token, tasks),
            Command::Documents(token, ids) => {
                documents::fetch_documents(engine, &self.out, token, ids)
            }
            Command::ResolveImage(token, image) => self.resolve_image(token, image, engine),
            Command::ListTags(token, repository) => self.list_tags(token, repository, engine),
            Command::CheckTags(token, query) => self.check_tags(token, query, engine),
            Command::ReadSwarm => self.read_swarm(engine),
            Command::ChangeSwarm(approved) => self.change_swarm(*approved, Some(engine)),
            Command::Versions(token, service) => {
                documents::versions(engine, &self.out, token, service, self.spec_history());
            }
            Command::PastDeploys(token, services) => {
                documents::past_deploys(&self.out, token, services, self.spec_history());
            }
            Command::RecordOutcome(outcome) => self.record_outcome(*outcome),
            Command::ReadBack(token, ids) => documents::read_back(engine, &self.out, token, ids),
            Command::ReadStacks(token, stacks) => fetch_stacks(engine, &self.out, token, stacks),
            Command::Raw(token, kind, id) => {
                documents::fetch_raw_document(engine, &self.out, token, kind, id)
            }

            Command::Apply(approved) => match writes {
                Some(writes) => writes.apply(approved),
                None => self.reject_as_read_only(approved.plan().steps.clone()),
            },
            Command::Deploy(approved) => match writes {
                Some(writes) => writes.deploy(*approved),
                None => self.reject_as_read_only(approved.steps()),
            },
            Command::RecordStack(token, request) => {
                let history =
                    (self.config.history.versions.clone(), self.swarm.clone().unwrap_or_default());
                self.recorder.start(engine, history, &self.out, token, request);
            }
            Command::StackRemains(stack) => read_remains(engine, &self.out, stack),
            Command::StopRecording => self.recorder.stop(),
            Command::DeployedFiles => self.read_deployed_files(),
            Command::ListDirectory(token, folder) => list_dir(&self.out, token, folder),

            Command::Storage(token, request) => {
                self.handle_storage_request(token, request, Some(engine))
            }
            Command::CheckNetwork(token, network, probes) => {
                self.check_network(token, (network, probes), engine, starter);
            }
            Command::Reach(token, query) => self.reach(token, *query, engine, starter),
            Command::ReadSockets { token, queries, waits } => {
                self.read_sockets(token, queries, waits)
            }
            Command::Forward(token, approved) => self.start_forward(token, &approved, starter),
            Command::StopForward(token) => self.stop_forward(token),
            Command::ExposedPorts(token, node, id) => self.read_exposed_ports(token, node, id),
            Command::Job(token, approved, canceled) => {
                self.start_job(token, *approved, canceled, engine, starter)
            }
            Command::Shell(token, approved, means) => {
                self.spawn_shell(token, starter, |starter| async move {
                    starter.nodes.log_in(from_ref(&approved.plan().node)).await;
                    starter.start(&approved, means).await
                });
            }
            Command::HostShell(token, approved, size) => {
                self.spawn_shell(token, starter, |starter| async move {
                    starter.nodes.log_in(from_ref(&approved.plan().node)).await;
                    starter.start_on_host(&approved, size).await
                });
            }

            Command::LogIn(node) => self.log_in_to_node(node),
            Command::Reconnect => {
                self.log_in_again();
                self.handle_command(Command::Retry, engine, poller, (writes, starter));
            }
            Command::Retry => {
                poller.retry_failed_lists();
                self.retry_nodes();
                // The log of a node or a container may be waiting for a login.
                if self.logs.1.iter().any(|log| log.source.task().is_none()) {
                    self.tails.pause();
                    self.tails.set(
                        &self.log_reader(engine).on_request(),
                        &self.out,
                        self.logs.0,
                        &self.logs.1,
                    );
                }
            }
        }
    }

    /// Runs `start` in the background and reports its result, unless shells are not allowed.
    fn spawn_shell<F>(
        &self,
        token: Token,
        starter: Option<&ShellStarter>,
        start: impl FnOnce(ShellStarter) -> F,
    ) where
        F: Future<Output = Result<ShellHandle, ShellError>> + Send + 'static,
    {
        let is_allowed = self.config.shell.is_some();
        let starting = if is_allowed { starter.cloned().map(start) } else { None };
        let out = self.out.clone();
        tokio::spawn(async move {
            let started = match starting {
                Some(starting) => starting.await,
                None => Err(ShellError::NotStarted("this cluster is read-only".into())),
            };
            let _ = out.send(Event::Shell(token, Box::new(started))).await;
        });
    }

    fn reject_as_read_only(&self, steps: Vec<Step>) {
        let out = self.out.clone();
        tokio::spawn(async move { reject_steps(&out, &steps, "this cluster is read-only").await });
    }

    fn list_containers(&mut self, node: Option<NodeId>) {
        self.containers.set(node, &self.nodes.on_request(), self.config.budget, &self.out);
    }

    fn sample_other_containers(&self, node: NodeId) {
        let engines = self.nodes.clone();
        let out = self.out.clone();
        tokio::spawn(async move {
            let samples = other_containers::sample(&engines, &node).await;
            out.send(Event::OtherContainers(node, samples)).await
        });
    }

    fn record_outcome(&self, outcome: ResolvedOutcome) {
        let swarm = self.swarm.clone().unwrap_or_default();
        let audit = Audit::new(self.config.history.audit.clone(), self.config.user.clone());
        record_resolved_outcome(outcome, audit, &self.history_writer, swarm, &self.out);
    }

    fn retry_nodes(&mut self) {
        self.nodes.retry();
        self.sampler.retry();
        self.containers.retry(&self.nodes.on_request(), self.config.budget, &self.out);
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
                    self.handle_disconnected(command, reason).await?;
                    if ends_wait {
                        return Ok(T::default());
                    }
                }
            }
        }
    }

    /// Handles a command without an engine. One that needs an engine fails with `reason`.
    async fn handle_disconnected(
        &mut self,
        command: Command,
        reason: &str,
    ) -> Result<(), UiClosed> {
        match command {
            // These take effect with the next connection.
            Command::PollServices(services) => self.polled = services,
            Command::Background(is_background) => self.is_background = is_background,
            Command::Logs(view, tasks) => self.logs = (view, tasks),
            Command::PreviewLogs(view, tasks) => self.preview_logs = (view, tasks),
            Command::Usage | Command::UserActive | Command::LogIn(_) => {}

            // The nodes can serve these.
            Command::SearchLogs(searches) => self.search_logs(searches),
            Command::ReadErrors(token, queries, purpose) => {
                self.read_errors(token, queries, purpose)
            }
            Command::StopReadingErrors(token) => self.stop_reading_errors(token),
            Command::WatchLogs(services) => self.watch_logs(services),
            Command::PauseWatchedLogs(is_paused) => self.watcher.set_paused(is_paused),
            Command::Collect(batch) => self.collect(batch),
            Command::PollNodes(nodes) => self.nodes.set_polled(nodes),
            Command::ShowMeters(shows_meters) => self.nodes.show_meters(shows_meters),
            Command::PollNode(node) => self.nodes.poll(node),
            Command::SampleOtherContainers(node) => self.sample_other_containers(node),
            Command::Sample(targets) => self.sampler.set_targets(targets),
            Command::Containers(node) => self.list_containers(node),
            Command::ContainerDocument(token, node, id) => {
                containers::inspect_container(
                    &self.nodes.on_request(),
                    &self.out,
                    token,
                    (node, id),
                );
            }
            Command::Storage(token, request) => self.handle_storage_request(token, request, None),
            Command::ReadSockets { token, queries, waits } => {
                self.read_sockets(token, queries, waits)
            }
            Command::ExposedPorts(token, node, id) => self.read_exposed_ports(token, node, id),
            // A locked manager is unlocked without a connection to the Swarm.
            Command::ChangeSwarm(approved) => self.change_swarm(*approved, None),

            // These need only this host.
            Command::Store(record) => self.persist(record),
            Command::RecordOutcome(outcome) => self.record_outcome(*outcome),
            Command::StopRecording => self.recorder.stop(),
            Command::StopForward(token) => self.stop_forward(token),
            Command::DeployedFiles => self.read_deployed_files(),
            Command::ListDirectory(token, folder) => list_dir(&self.out, token, folder),
            Command::PastDeploys(token, services) => {
                documents::past_deploys(&self.out, token, services, self.spec_history());
            }
            Command::Retry => self.retry_nodes(),
            Command::Reconnect => {
                self.log_in_again();
                self.retry_nodes();
            }

            // The rest fail, each with the response that its sender waits for.
            Command::RecordStack(token, _) => {
                self.out.send(Event::StackRecorded(token, Err(reason.to_owned()))).await?;
            }
            Command::StackRemains(stack) => {
                self.out.send(Event::StackRemains(stack, Err(reason.to_owned()))).await?;
            }
            Command::OlderLogs(view, tasks) => {
                for (task, _, _) in tasks {
                    self.out.send(Event::OlderLines(view, task, Vec::new())).await?;
                }
            }
            Command::Refresh(token, _) => {
                self.out.send(Event::Refreshed(token, Err(reason.to_owned()))).await?;
            }
            Command::Documents(token, _) => {
                self.out.send(Event::Documents(token, Err(reason.to_owned()))).await?;
            }
            Command::ResolveImage(token, image) => {
                self.out.send(unresolved(token, image, reason)).await?
            }
            Command::ListTags(token, _) => {
                let error = TagError::Unreachable(reason.to_owned());
                self.out.send(Event::TagsListed(token, Err(error))).await?;
            }
            Command::CheckTags(token, _) => {
                self.out.send(Event::TagsChecked(token, Err(reason.to_owned()))).await?;
            }
            Command::ReadSwarm => self.out.send(Event::Swarm(Err(reason.to_owned()))).await?,
            Command::Versions(token, _) => {
                self.out.send(Event::Versions(token, Err(reason.to_owned()))).await?;
            }
            Command::ReadBack(token, targets) => {
                let unreadable = |target| (target, ReadBack::Unreadable(reason.to_owned()));
                let found = targets.into_iter().map(unreadable).collect();
                self.out.send(Event::ReadBack(token, found)).await?;
            }
            Command::ReadStacks(token, _) => {
                self.out.send(Event::Stacks(token, Err(reason.to_owned()))).await?;
            }
            Command::Raw(token, _, _) => {
                self.out.send(Event::Raw(token, Err(reason.to_owned()))).await?;
            }
            Command::CheckNetwork(token, ..) => {
                self.out.send(Event::NetworkChecked(token, Err(reason.to_owned()))).await?;
            }
            Command::Reach(token, _) => {
                self.out.send(Event::Reached(token, Err(reason.to_owned()))).await?
            }
            Command::Forward(token, _) => {
                let error = ForwardError::Manager(reason.to_owned());
                self.out.send(Event::Forward(token, ForwardEvent::Ended(error))).await?;
            }
            Command::Job(token, ..) => {
                let outcome = JobOutcome::NotStarted(format!("nothing was started: {reason}"));
                self.out.send(Event::Job(token, JobEvent::Finished(outcome))).await?;
            }
            Command::Shell(token, ..) | Command::HostShell(token, ..) => {
                let error = ShellError::Unreachable(reason.to_owned());
                self.out.send(Event::Shell(token, Box::new(Err(error)))).await?;
            }
            Command::Apply(approved) => {
                reject_steps(&self.out, &approved.plan().steps, reason).await?;
            }
            Command::Deploy(approved) => {
                reject_steps(&self.out, &approved.steps(), reason).await?;
            }
        }
        Ok(())
    }
}
