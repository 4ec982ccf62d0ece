//! Follows the logs of all services in the background, within an allowance that they share.
//!
//! The recent lines stay in memory. An observer gets only a summary of the new ones, and then has
//! the stored lines searched by the code that also searches an engine's logs.

mod allowance;
mod recording;
mod schedule;
mod stream;

use std::{
    collections::HashMap,
    sync::Arc,
    time::{Duration, Instant},
};

use skep_cluster::{Period, TaskId, Timestamp};
use skep_triage::facts::errors::{TaskLog, WatchedService};
use tokio::{
    sync::{Semaphore, mpsc, oneshot},
    task::AbortHandle,
    time::MissedTickBehavior,
};

pub(crate) use self::{recording::Excerpt, stream::read_activity};
use self::{
    recording::period_of,
    schedule::{Schedule, StreamId},
    stream::{Stream, StreamUpdate},
};
use super::access::LogAccess;
use crate::protocol::{Event, outbox::EventSender};

/// How often streams are opened and their new lines are summarized.
const TICK: Duration = Duration::from_secs(1);
const MAX_QUEUED_UPDATES: usize = 16;

/// A handle to the task that follows the logs. That task ends with the last handle.
#[derive(Clone, Debug)]
pub(crate) struct LogWatcher(mpsc::UnboundedSender<Request>);

enum Request {
    Watch(Vec<WatchedService>),
    UseAccess(Option<Box<LogAccess>>),
    SetPaused(bool),
    Excerpt {
        task: TaskId,
        period: Period,
        now: Timestamp,
        reply: oneshot::Sender<Option<Excerpt>>,
    },
}

impl LogWatcher {
    pub fn start(out: EventSender) -> Self {
        let (sender, requests) = mpsc::unbounded_channel();
        let (update_sender, updates) = mpsc::channel(MAX_QUEUED_UPDATES);
        let watcher = Watcher {
            out,
            access: None,
            is_paused: false,
            schedule: Schedule::default(),
            streams: HashMap::new(),
            update_sender,
            scarce_session: Arc::new(Semaphore::new(1)),
        };
        tokio::spawn(watcher.run(requests, updates));
        Self(sender)
    }

    /// Replaces the services whose logs are followed.
    pub fn watch(&self, services: Vec<WatchedService>) {
        let _ = self.0.send(Request::Watch(services));
    }

    /// Moves the streams to a new connection, or closes them while there is none.
    pub fn use_access(&self, access: Option<LogAccess>) {
        let _ = self.0.send(Request::UseAccess(access.map(Box::new)));
    }

    pub fn set_paused(&self, is_paused: bool) {
        let _ = self.0.send(Request::SetPaused(is_paused));
    }

    /// Returns the stored lines of `log`, or `None` if it has not been followed. `now` is the time
    /// on the manager's clock.
    pub async fn excerpt(&self, log: &TaskLog, now: Timestamp) -> Option<Excerpt> {
        let (reply, excerpt) = oneshot::channel();
        let task = log.task.clone();
        let _ = self.0.send(Request::Excerpt { task, period: period_of(log, now), now, reply });
        excerpt.await.ok().flatten()
    }
}

struct Watcher {
    out: EventSender,
    access: Option<LogAccess>,
    is_paused: bool,
    schedule: Schedule,
    streams: HashMap<StreamId, (TaskId, AbortHandle)>,
    update_sender: mpsc::Sender<StreamUpdate>,
    scarce_session: Arc<Semaphore>,
}

impl Watcher {
    async fn run(
        mut self,
        mut requests: mpsc::UnboundedReceiver<Request>,
        mut updates: mpsc::Receiver<StreamUpdate>,
    ) {
        let mut ticks = tokio::time::interval(TICK);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            tokio::select! {
                request = requests.recv() => match request {
                    Some(request) => self.handle(request),
                    None => return,
                },
                Some((task, id, event)) = updates.recv() => {
                    self.schedule.record(&task, id, event, Instant::now());
                    if !self.schedule.is_open(&task, id) {
                        self.close_streams();
                    }
                }
                _ = ticks.tick(), if self.is_active() => {
                    let activity = self.schedule.take_activity(Instant::now());
                    self.open_streams();
                    if !activity.is_empty() {
                        let Ok(()) = self.out.send(Event::LogActivity(activity)).await else { return };
                    }
                }
            }
        }
    }

    fn is_active(&self) -> bool {
        self.access.is_some() && !self.is_paused && !self.schedule.is_idle()
    }

    fn handle(&mut self, request: Request) {
        match request {
            Request::Watch(services) => self.schedule.watch(services, Instant::now()),
            Request::UseAccess(access) => {
                self.access = access.map(|access| *access);
                self.schedule.close_all(Instant::now());
                self.close_streams();
            }
            Request::SetPaused(is_paused) => {
                self.is_paused = is_paused;
                self.schedule.close_all(Instant::now());
                self.close_streams();
            }
            Request::Excerpt { task, period, now, reply } => {
                let _ = reply.send(self.schedule.excerpt(&task, period, (Instant::now(), now)));
            }
        }
    }

    fn open_streams(&mut self) {
        let Some(access) = self.access.clone() else { return };
        let openings = self.schedule.advance(Instant::now());
        self.close_streams();
        for opening in openings {
            let id = opening.id;
            let task = opening.log.task.clone();
            let stream = Stream {
                access: access.clone(),
                opening,
                updates: self.update_sender.clone(),
                scarce_session: Arc::clone(&self.scarce_session),
            };
            self.streams.insert(id, (task, tokio::spawn(stream.run()).abort_handle()));
        }
    }

    /// Closes the streams that the schedule no longer has.
    fn close_streams(&mut self) {
        self.streams.retain(|id, (task, handle)| {
            let is_open = self.schedule.is_open(task, *id);
            if !is_open {
                handle.abort();
            }
            is_open
        });
    }
}

impl Drop for Watcher {
    fn drop(&mut self) {
        self.streams.values().for_each(|(_, handle)| handle.abort());
    }
}
