//! The state machine that decides what to request next, records the responses, and knows when it
//! is done. It reads no clock and does no I/O. Commands, observers and tests all drive it.

use std::{
    collections::HashMap,
    mem::{Discriminant, discriminant},
    sync::Arc,
    time::Duration,
};

use skep_cluster::{NodeId, ServiceId, Store, Timestamp, hosts::Login};

use super::{
    Depth, EvidenceKey, EvidenceRequest, Purpose, needs,
    request::{Limit, MAX_OUTAGE_AGE, Quota},
    traffic::read_listed_traffic,
    watch::LogSelection,
};
use crate::{facts::errors::WatchedService, problem::Problem};

/// The time limit for the requests that an observer sends by itself. Nobody waits for them.
pub const BACKGROUND_TIME_LIMIT: Duration = Duration::from_secs(30);
/// How long a response may take to arrive after its time limit.
const DELIVERY_TIME: Duration = Duration::from_secs(1);
/// How often an observer checks which regular readings are due.
const SCAN_INTERVAL: Duration = Duration::from_secs(2);

/// The facts from which an investigation chooses its requests.
#[derive(Clone, Copy)]
pub struct Situation<'a> {
    pub store: &'a Store,
    pub problems: &'a [Arc<Problem>],
    /// The current time on the manager's clock.
    pub now: Timestamp,
    /// Returns true if reading a node needs no login that may fail.
    pub is_accessible: &'a dyn Fn(&NodeId) -> bool,
}

/// The evidence that an observer reads regularly, although no problem needs it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct BackgroundReads {
    /// The containers of the nodes that `check` reads. They may be paused or left over.
    pub connected_nodes: bool,
    /// The listening sockets of all routes, and the nodes through which their requests enter.
    /// The access logs are then read every few seconds.
    pub routes: bool,
    /// One request to each site.
    pub sites: bool,
    /// The logs that may have the requests of a site.
    pub logs: bool,
    /// With `logs`, also the logs of all other services.
    pub workers: bool,
    /// With `logs`, the access logs are read every few seconds.
    pub traffic: bool,
}

/// Requests that share a time limit.
#[derive(Debug)]
pub struct Batch {
    pub requests: Vec<EvidenceRequest>,
    pub time_limit: Duration,
    pub purpose: Purpose,
}

/// Chooses the evidence to request, in rounds that have a deadline and, for an
/// observer, in between.
#[derive(Debug, Default)]
pub struct Investigation {
    /// The latest request for each key.
    sent: HashMap<EvidenceKey, Sent>,
    round: Option<Round>,
    /// `None` for a command, which only runs a round.
    background: Option<Background>,
    /// True if the problems or the evidence have changed since the last requests.
    is_outdated: bool,
}

#[derive(Debug)]
struct Sent {
    at: Timestamp,
    login: Login,
    /// The time limit, until the response has arrived.
    pending: Option<Duration>,
}

#[derive(Debug)]
struct Round {
    depth: Depth,
    started_at: Timestamp,
    time_limit: Duration,
    /// The requests of the round, each with the highest [`Login`] level that it was sent with.
    keys: HashMap<EvidenceKey, Login>,
    counts: HashMap<Discriminant<EvidenceKey>, usize>,
}

#[derive(Debug, Default)]
struct Background {
    reads: BackgroundReads,
    /// The services whose request figures are on screen.
    listed: Vec<ServiceId>,
    scanned_at: Option<Timestamp>,
    logs: LogSelection,
    /// The requests that count toward each quota.
    spent: HashMap<Quota, Vec<(EvidenceKey, Timestamp)>>,
}

/// Returns true if `now` lies in the `period` that follows `start`. A clock that has been set back
/// ends the period, because it would otherwise last for an arbitrary time.
fn is_within(start: Timestamp, period: Duration, now: Timestamp) -> bool {
    start.age(now) < period && now.age(start) <= DELIVERY_TIME
}

impl Investigation {
    /// Creates an investigation that also follows the problems between its rounds.
    pub fn continuous() -> Self {
        Self { background: Some(Background::default()), ..Self::default() }
    }

    /// Starts a round that ends within `time_limit`. It takes over the scope of an unfinished one.
    pub fn start(&mut self, mut depth: Depth, time_limit: Duration, now: Timestamp) {
        if let (Depth::Full(new), Some(Depth::Full(old))) =
            (&mut depth, self.round.take().map(|round| round.depth))
        {
            new.services = new.services.take().zip(old.services).map(|(new, old)| &new | &old);
            new.is_cluster_wide |= old.is_cluster_wide;
        }
        self.round = Some(Round {
            depth,
            started_at: now,
            time_limit,
            keys: Default::default(),
            counts: Default::default(),
        });
        self.is_outdated = true;
    }

    /// Changes the evidence that a continuous investigation reads regularly.
    pub fn read_in_background(&mut self, reads: BackgroundReads) {
        if let Some(background) = self.background.as_mut().filter(|b| b.reads != reads) {
            background.reads = reads;
            background.scanned_at = None;
        }
    }

    /// Counts the requests in the logs of `services`, even if they are no site.
    pub fn count_requests_of(&mut self, services: Vec<ServiceId>) {
        if let Some(background) = &mut self.background {
            background.listed = services;
        }
    }

    /// Records that the problems or the connections to the nodes have changed.
    pub fn reconsider(&mut self) {
        self.is_outdated = true;
    }

    /// Returns the requests that are due, and expects a response to each.
    pub fn next_requests(&mut self, cx: &Situation<'_>) -> Vec<Batch> {
        let is_outdated = std::mem::take(&mut self.is_outdated);
        let follows_problems = self.background.is_some();
        let mut batches = Vec::from_iter(self.background_requests(cx, is_outdated));
        let Some(round) = self.round.as_mut().filter(|_| is_outdated) else { return batches };
        if is_within(round.started_at, round.time_limit, cx.now) {
            let time_limit = round.time_limit - round.started_at.age(cx.now);
            let depth = round.depth.clone();
            let mut plan = Plan::new(cx, &mut self.sent, Budget::Round(round), time_limit);
            needs::of_round(&mut plan, &depth, follows_problems);
            batches.extend(plan.into_batch());
        }
        if self.progress(cx.now).is_none_or(|(finished, all)| finished == all) {
            self.round = None;
        }
        batches
    }

    fn background_requests(&mut self, cx: &Situation<'_>, is_outdated: bool) -> Option<Batch> {
        let background = self.background.as_mut()?;
        let is_scan_due =
            background.scanned_at.is_none_or(|at| !is_within(at, SCAN_INTERVAL, cx.now));
        if !is_outdated && !is_scan_due {
            return None;
        }
        self.sent.retain(|key, sent| match key.task() {
            Some(task) => cx.store.task(task).is_some() || sent.is_pending(cx.now),
            None => is_within(sent.at, MAX_OUTAGE_AGE, cx.now),
        });
        background.spent.retain(|quota, requests| {
            requests.retain(|(key, at)| quota.counts(key, at.age(cx.now), cx));
            !requests.is_empty()
        });
        let budget = Budget::Quotas(&mut background.spent);
        let mut plan = Plan::new(cx, &mut self.sent, budget, BACKGROUND_TIME_LIMIT);
        if is_outdated {
            needs::of_problems(&mut plan);
        }
        if is_scan_due {
            background.scanned_at = Some(cx.now);
            background.logs.update(cx, background.reads);
            needs::of_background_reads(&mut plan, background.reads);
            read_listed_traffic(&mut plan, &background.listed);
        }
        plan.into_batch()
    }

    /// Returns the logs to follow, most important first, if they have changed since the last call.
    pub fn take_watched_logs(&mut self) -> Option<Vec<WatchedService>> {
        self.background.as_mut()?.logs.take_change()
    }

    /// Returns a request that a user has asked for, regardless of the limits, unless it is pending.
    pub fn demand(&mut self, request: EvidenceRequest, now: Timestamp) -> Option<Batch> {
        let key = request.key();
        let time_limit = BACKGROUND_TIME_LIMIT;
        (!self.is_pending(&key, now)).then(|| {
            self.sent.insert(
                key,
                Sent { at: now, login: Login::IfConfigured, pending: Some(time_limit) },
            );
            Batch { requests: vec![request], time_limit, purpose: Purpose::Request }
        })
    }

    /// Records the response to the request `key`. The caller applies its content to the store.
    pub fn record(&mut self, key: &EvidenceKey) {
        if let Some(sent) = self.sent.get_mut(key) {
            sent.pending = None;
        }
        self.is_outdated = true;
    }

    /// Returns true while a response to the request `key` is expected.
    pub fn is_pending(&self, key: &EvidenceKey, now: Timestamp) -> bool {
        self.sent.get(key).is_some_and(|sent| sent.is_pending(now))
    }

    /// Returns the numbers of finished and of all requests of the round, or `None` once it is done.
    pub fn progress(&self, now: Timestamp) -> Option<(usize, usize)> {
        let round = self.round.as_ref();
        let round = round.filter(|r| is_within(r.started_at, r.time_limit + DELIVERY_TIME, now))?;
        let finished = round.keys.keys().filter(|key| !self.is_pending(key, now)).count();
        Some((finished, round.keys.len()))
    }
}

impl Sent {
    fn is_pending(&self, now: Timestamp) -> bool {
        self.pending.is_some_and(|limit| is_within(self.at, limit + DELIVERY_TIME, now))
    }
}

/// The limits that apply to a [`Plan`].
enum Budget<'a> {
    Round(&'a mut Round),
    Quotas(&'a mut HashMap<Quota, Vec<(EvidenceKey, Timestamp)>>),
}

/// Collects the next batch. A request is built only after it has passed its limits.
pub(super) struct Plan<'a> {
    pub cx: Situation<'a>,
    sent: &'a mut HashMap<EvidenceKey, Sent>,
    budget: Budget<'a>,
    batch: Batch,
}

impl<'a> Plan<'a> {
    fn new(
        cx: &Situation<'a>,
        sent: &'a mut HashMap<EvidenceKey, Sent>,
        budget: Budget<'a>,
        time_limit: Duration,
    ) -> Self {
        let purpose = match &budget {
            Budget::Round(round) => round.depth.purpose(),
            Budget::Quotas(_) => Purpose::Watch,
        };
        Self { cx: *cx, sent, budget, batch: Batch { requests: Vec::new(), time_limit, purpose } }
    }

    fn into_batch(self) -> Option<Batch> {
        Some(self.batch).filter(|batch| !batch.requests.is_empty())
    }

    pub fn is_pending(&self, key: &EvidenceKey) -> bool {
        self.sent.get(key).is_some_and(|sent| sent.is_pending(self.cx.now))
    }

    /// Returns when the request `key` was last sent.
    pub fn sent_at(&self, key: &EvidenceKey) -> Option<Timestamp> {
        self.sent.get(key).map(|sent| sent.at)
    }

    /// Adds the request for `key`, unless it is pending or exceeds a limit.
    pub fn add(&mut self, key: EvidenceKey, build: impl FnOnce() -> Option<EvidenceRequest>) {
        self.add_with_login(key, Login::IfConfigured, build);
    }

    /// Like [`Self::add`], but repeats a request at once if `login` is a higher level than before.
    pub fn add_with_login(
        &mut self,
        key: EvidenceKey,
        login: Login,
        build: impl FnOnce() -> Option<EvidenceRequest>,
    ) {
        let now = self.cx.now;
        if self.is_pending(&key) {
            // Make the round wait for the pending response. Recording the lowest level lets the
            // round repeat the request afterward with a higher one.
            if let Budget::Round(round) = &mut self.budget {
                round.keys.entry(key).or_insert(Login::IfConfigured);
            }
            return;
        }
        let limit = key.limit(login, &self.cx);
        let Some(request) = self.allows(&key, login, &limit).then(build).flatten() else { return };
        match &mut self.budget {
            Budget::Round(round) => {
                *round.counts.entry(discriminant(&key)).or_default() += 1;
                round.keys.insert(key.clone(), login);
            }
            Budget::Quotas(spent) => {
                for (quota, _) in limit.quotas {
                    spent.entry(quota).or_default().push((key.clone(), now));
                }
            }
        }
        self.sent.insert(key, Sent { at: now, login, pending: Some(self.batch.time_limit) });
        self.batch.requests.push(request);
    }

    fn allows(&self, key: &EvidenceKey, login: Login, limit: &Limit) -> bool {
        match &self.budget {
            Budget::Round(round) => {
                round.keys.get(key).is_none_or(|tried| *tried < login)
                    && round.counts.get(&discriminant(key)).is_none_or(|n| *n < limit.per_round)
            }
            Budget::Quotas(spent) => {
                let has_room =
                    |(quota, size): &(Quota, usize)| spent.get(quota).map_or(0, Vec::len) < *size;
                let is_due = |sent: &Sent| {
                    sent.login < login || !is_within(sent.at, limit.pause, self.cx.now)
                };
                self.sent.get(key).is_none_or(is_due) && limit.quotas.iter().all(has_room)
            }
        }
    }
}
