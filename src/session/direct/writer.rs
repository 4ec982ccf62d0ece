//! Performs the commands of a runner, and stores what they have written.

use std::{sync::Arc, time::Duration};

use futures_util::FutureExt;
use skep_action::{audit::Audit, execute::Executor};
use skep_cluster::{Service, grant::WriteGrant};
use skep_state::{History, HistoryWriter, Record};
use tokio::sync::mpsc;

use super::DirectSession;
use crate::{
    Command, Event, Session, SessionEvent,
    access::clock::wall_clock,
    actor::writes::{PlanWriter, record_resolved_outcome},
    poller::new_specs::NewSpecs,
    protocol::outbox::EventSender,
};

/// How long a command waits for its history to reach the disk.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(5);

/// What a session needs to write.
#[derive(Clone)]
pub struct WriteSettings {
    pub grant: WriteGrant,
    pub history: History,
    /// The user name recorded in the audit file.
    pub user: String,
}

pub(super) struct Writer {
    settings: WriteSettings,
    /// Created for the first write over each connection.
    plans: Option<PlanWriter>,
    history: HistoryWriter,
    /// The messages about records that could not be stored. This closes once all have been tried.
    save_errors: mpsc::UnboundedReceiver<String>,
    new_specs: NewSpecs,
    has_checked_pending_writes: bool,
    pub out: EventSender,
    events: mpsc::Receiver<SessionEvent>,
}

impl Writer {
    /// Stops waiting for the response to a write in flight, whose outcome is then unknown.
    pub fn disconnect(&mut self) {
        self.plans = None;
    }

    /// Returns the next response to a command. This method is cancel safe.
    pub async fn next_event(&mut self) -> Event {
        loop {
            if let Some(SessionEvent::Cluster(_, event)) = self.events.recv().await {
                return event;
            }
        }
    }

    fn audit(&self) -> Audit {
        Audit::new(self.settings.history.audit.clone(), self.settings.user.clone())
    }
}

impl DirectSession {
    /// Lets the session apply plans.
    pub fn allow_writes(&mut self, settings: WriteSettings) {
        let (errors, save_errors) = mpsc::unbounded_channel();
        let history = HistoryWriter::new(settings.history.clone(), move |e| drop(errors.send(e)));
        let (out, events) = EventSender::standalone(64);
        self.writer = Some(Writer {
            settings,
            plans: None,
            history,
            save_errors,
            new_specs: NewSpecs::default(),
            has_checked_pending_writes: false,
            out,
            events,
        });
    }

    /// Performs a command of a runner. Its response arrives as an event.
    pub fn send(&mut self, command: Command) {
        let engine = self.manager_without_timeout();
        let session = Session { manager: Ok(engine.clone()), ..self.handle() };
        let swarm = self.swarm_name();
        let swarm_checked_at = self.swarm_checked_at;
        let Some(writer) = &mut self.writer else { return };
        let audit = writer.audit();
        let Writer { settings, plans, history, has_checked_pending_writes, out, .. } = writer;

        // The transport may write only from the first approved plan on.
        let connect = || {
            let executor = || Executor::new(&engine, &settings.grant, audit.clone(), swarm.clone());
            // This can wait for another process, so it must not keep the history open.
            if !std::mem::replace(has_checked_pending_writes, true) {
                let writer = PlanWriter::new(executor(), out);
                writer.resolve_pending_writes(settings.history.clone(), swarm.clone());
            }
            let executor = executor()
                .with_history(history.clone(), settings.history.versions.clone())
                .with_swarm_checked_at(swarm_checked_at);
            PlanWriter::new(executor, out)
        };
        match command {
            Command::Apply(approved) => plans.get_or_insert_with(connect).apply(approved),
            Command::Deploy(approved) => plans.get_or_insert_with(connect).deploy(*approved),
            Command::ReadBack(targets) => {
                out.spawn(session.read_back(targets).map(Event::ReadBack))
            }
            Command::ReadForMaintenance(target) => {
                out.spawn(session.document(target).map(Event::MaintenanceDocument));
            }
            Command::StackRemains(stack) => {
                let remains = session.stack_remains(stack.clone());
                out.spawn(remains.map(|remains| Event::StackRemains(stack, remains)));
            }
            Command::RecordOutcome(outcome) => {
                record_resolved_outcome(*outcome, audit, history, swarm, out);
            }
            Command::Store(record) => history.enqueue(&swarm, record, wall_clock()),
            other => tracing::error!(?other, "a runner has no use for this command"),
        }
    }

    /// Adds the specs of the services named `names` to the history, as far as they are new.
    pub(super) fn store_specs(&mut self, names: &[&str]) {
        let swarm = self.swarm_name();
        let Some(writer) = &mut self.writer else { return };
        let services = self.store.services().filter(|service| names.contains(&&*service.name));
        let services: Vec<Arc<Service>> = services.cloned().map(Arc::new).collect();
        writer.new_specs.update(&services);

        let specs = writer.new_specs.take();
        if !specs.is_empty() && writer.settings.history.versions.is_enabled() {
            writer.history.enqueue(&swarm, Record::Specs(specs), wall_clock());
        }
    }

    /// Stops all writes, and waits for the history. Returns the last events, such as the outcomes of
    /// the writes that were in flight and the records that could not be stored.
    pub async fn stop_writing(&mut self) -> Vec<Event> {
        let Some(writer) = self.writer.take() else { return Vec::new() };
        let Writer { plans, history, mut save_errors, mut events, .. } = writer;
        drop((plans, history));

        let mut last_events = Vec::new();
        let flush = async {
            loop {
                tokio::select! {
                    biased;
                    Some(SessionEvent::Cluster(_, event)) = events.recv() => last_events.push(event),
                    error = save_errors.recv() => match error {
                        Some(message) => last_events.push(Event::SaveFailed(message)),
                        None => break,
                    },
                }
            }
        };
        let _ = tokio::time::timeout(FLUSH_TIMEOUT, flush).await;
        last_events
    }
}
