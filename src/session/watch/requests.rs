//! Sends the list requests that are due.

use std::time::{Duration, Instant};

use super::{Finished, Got, Watch};
use crate::{
    cluster::{ListId, Scope},
    engine::{Price, ServiceReader},
    session::{
        clock::wall,
        watch::{
            lists::{Teller, stream_list},
            objects::read_objects,
            usage::RequestKind,
        },
    },
};

/// How long to defer a service request while another one is in flight.
const SOON: Duration = Duration::from_millis(50);

impl Watch {
    pub(super) fn send_due(&mut self) {
        let now = Instant::now();
        self.rest(now);
        self.hot_services.is_attended = self.is_attended(now);
        self.ask_services(now);
        self.put_off_refused(now);
        if self.pace(RequestKind::Nodes).is_due(now) {
            self.pace(RequestKind::Nodes).sent(now);
            let engine = self.engine.clone();
            self.jobs.spawn(async move {
                let (result, price) = match engine.nodes().await {
                    Ok((nodes, price)) => (Ok(Got::Nodes(nodes)), price),
                    Err(error) => (Err(error), Price::default()),
                };
                Finished { kind: RequestKind::Nodes, price, result }
            });
        }
        for kind in [RequestKind::InView, RequestKind::Hot] {
            // While task requests are failing, only the sweep is used to detect recovery.
            if self.silent_tasks.is_some() {
                self.pace(kind).skip(now);
            }
            if !self.pace(kind).is_due(now) {
                continue;
            }
            let mut services = match kind {
                RequestKind::InView => self.hot_services.in_view(now),
                _ => self.hot_services.hot(now),
            };
            // Add the hot services to this request if there are only a few, and either they are due
            // soon or the user is idle.
            if kind == RequestKind::InView
                && !services.is_empty()
                && (!self.is_attended(now)
                    || self.paces[RequestKind::Hot as usize]
                        .is_due_with(&self.paces[kind as usize], now))
                && let Some(few) = self.hot_services.few_hot(now)
            {
                services.extend(few);
                self.pace(RequestKind::Hot).skip(now);
            }
            if self.pace(RequestKind::Sweep).is_running() {
                // The sweep returns these tasks just as soon, and listing them twice costs the
                // manager seconds.
                services.retain(|id| !self.hot_services.is_large(id));
            }
            if services.is_empty() {
                self.pace(kind).skip(now);
            } else {
                self.ask_tasks(kind, Scope::Services(services), now);
            }
        }
        if self.pace(RequestKind::Sweep).is_due(now) {
            self.ask_tasks(RequestKind::Sweep, Scope::All, now);
        }
        for kind in RequestKind::OBJECTS {
            if self.pace(kind).is_due(now) {
                self.ask_objects(kind, now);
            }
        }
    }

    /// Defers rejected lists until their retry time.
    fn put_off_refused(&mut self, now: Instant) {
        for kind in RequestKind::ALL {
            let Some(again) = self.refused.again(kind) else { continue };
            match kind {
                // The sweep detects when tasks are available again.
                RequestKind::InView | RequestKind::Hot => self.pace(kind).skip(now),
                _ => self.pace(kind).put_off(again.max(now)),
            }
        }
    }

    /// Requests all services, or only the recently changed ones, if either request is due.
    fn ask_services(&mut self, now: Instant) {
        use RequestKind::{Changed, Pulse};
        let Some(kind) = [Pulse, Changed].into_iter().find(|kind| self.pace(*kind).is_due(now))
        else {
            return;
        };
        let changing = self.named_services.changing(now);
        // Without a full list to merge into, a partial list would be mistaken for all services.
        let has_all = self.reader.as_ref().is_none_or(ServiceReader::has_read);
        if kind == Changed && (changing.is_empty() || !has_all) {
            return self.pace(kind).skip(now);
        }
        // Service requests share one reader, so only one can be in flight.
        let Some(mut reader) = self.reader.take() else {
            return self.pace(kind).put_off(now + SOON);
        };
        self.pace(kind).sent(now);
        if kind == Pulse {
            // The full list includes the changed services.
            self.pace(Changed).skip(now);
        }
        let engine = self.engine.clone();
        self.jobs.spawn(async move {
            let read = match kind {
                Pulse => engine.services(&mut reader, true).await,
                _ => engine.some_services(&mut reader, &changing).await,
            };
            let (result, price) = match read {
                Ok((services, price)) => (Ok(Got::Services(reader, services)), price),
                Err(error) => (Err(error), Price::default()),
            };
            Finished { kind, price, result }
        });
    }

    fn ask_tasks(&mut self, kind: RequestKind, scope: Scope, now: Instant) {
        let teller = self.teller.clone();
        self.ask_tasks_for(kind, scope, std::future::ready(Some(teller)), now);
    }

    /// Requests tasks immediately, and delivers the response once `teller` resolves.
    pub(super) fn ask_tasks_for(
        &mut self,
        kind: RequestKind,
        scope: Scope,
        teller: impl Future<Output = Option<Teller>> + Send + 'static,
        now: Instant,
    ) {
        self.pace(kind).sent(now);
        self.asked_tasks.push((kind, scope.clone()));
        let list = ListId(self.next_list);
        self.next_list += 1;
        let (engine, at) = (self.engine.clone(), wall().shifted(self.teller.skew));
        self.jobs.spawn(async move {
            let read = async {
                let tasks = engine.tasks(&scope).await?;
                stream_list(tasks, list, scope, at, teller).await
            };
            match read.await {
                Ok(read) => {
                    Finished { kind, price: read.price, result: Ok(Got::Tasks(list, read)) }
                }
                Err(error) => Finished { kind, price: Price::default(), result: Err(error) },
            }
        });
    }

    /// Requests the list of networks, secrets or configs.
    fn ask_objects(&mut self, kind: RequestKind, now: Instant) {
        let Some(part) = kind.objects() else { return };
        self.pace(kind).sent(now);
        let (engine, sought) = (self.engine.clone(), self.references.wanted(part));
        let gone = self.references.gone();
        self.jobs.spawn(async move {
            match read_objects(&engine, part, sought, &gone).await {
                Ok(read) => {
                    Finished { kind, price: read.price, result: Ok(Got::Objects(Box::new(read))) }
                }
                Err(error) => Finished { kind, price: Price::default(), result: Err(error) },
            }
        });
    }
}
