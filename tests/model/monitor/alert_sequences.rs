//! Feeds random sequences of states, restarts and receiver failures through the tracker and the
//! outbox, and compares what each receiver ends up with to the real state.

use std::{collections::BTreeMap, time::Duration};

use fastrand::Rng;
use skep::{
    cluster::Timestamp,
    config::{AlertSeverity, TargetKind},
    monitor::notify::{Alert, AlertTracker, DeliveryError, Message, Observation, Outbox, Policy},
};

use crate::{
    cluster_fixture::NOW,
    monitor::alerts::{Simulation, healthy, with_exits},
    support::Sweep,
};

const SEEDS: u64 = 40;
const TICK: Duration = Duration::from_secs(5);
const TICKS_PER_HOUR: u32 = 720;

/// Returns the observation of a healthy service, and one for each severity and cause.
fn states() -> Vec<Observation> {
    let observe = |(failing, code)| {
        let mut sim = Simulation::new("webhook", "");
        sim.load(&with_exits(healthy(), "web", 2, failing, code));
        sim.observe()
    };
    [(0, 0), (1, 3), (1, 137), (2, 3), (2, 137)].map(observe).into()
}

/// One target, with the part of the monitor that serves it.
struct Route {
    policy: Policy,
    state: (AlertTracker, Outbox),
    now: Timestamp,
    messages: usize,
    /// The alert of the last message, or `None` if that was a resolution.
    last: Option<Alert>,
    /// The severity and end of each alert in a model of Alertmanager, by its labels.
    firing: BTreeMap<String, (String, Timestamp)>,
}

impl Route {
    fn new(kind: &str, settings: &str) -> Self {
        let policy = Simulation::new(kind, settings).policy;
        let state = Default::default();
        Self { policy, state, now: NOW, messages: 0, last: None, firing: BTreeMap::new() }
    }

    fn restart(&mut self) {
        self.state = serde_json::from_str(&serde_json::to_string(&self.state).unwrap()).unwrap();
    }

    fn tick(&mut self, seen: &Observation, result: &Result<(), DeliveryError>) {
        self.now = self.now.saturating_add(TICK);
        let (tracker, outbox) = &mut self.state;
        let policy = &self.policy;
        let now = self.now;
        outbox.push(tracker.update(seen, policy, now));
        outbox.push_resends(tracker.take_resends(policy, now));
        let Some(notices) = outbox.start(policy.kind, now) else { return };
        outbox.finish(result, policy.kind, now);
        if result.is_err() {
            return;
        }
        self.messages += 1;
        self.last = notices.last().filter(|n| n.is_open()).map(|n| n.alert.clone());
        if policy.kind == TargetKind::Alertmanager {
            let message = Message { cluster: "prod".into(), notices, sent_at: now };
            for alert in message.alertmanager_json().as_array().unwrap() {
                let severity = alert["labels"]["severity"].as_str().unwrap().to_owned();
                let end = Timestamp::parse(alert["endsAt"].as_str().unwrap()).unwrap();
                self.firing.insert(alert["labels"].to_string(), (severity, end));
            }
        }
    }
}

#[test]
fn every_target_ends_up_with_the_real_state_after_a_bounded_number_of_messages() {
    let states = states();
    let summary = |alert: &Alert| (alert.severity, alert.rule.clone(), alert.cause.clone());
    let distinct: std::collections::BTreeSet<_> =
        states.iter().map(|s| s.conditions.first().map(|c| summary(&c.alert))).collect();
    assert_eq!(distinct.len(), states.len());
    let failures = [DeliveryError::temporary("busy"), DeliveryError::Rejected("no".into())];
    for seed in Sweep::Ordinary.one_in(8, 0..SEEDS) {
        let critical = "severity = 'critical'";
        let targets =
            [("webhook", ""), ("webhook", critical), ("command", ""), ("alertmanager", "")];
        for (kind, settings) in targets {
            let mut rng = Rng::with_seed(seed);
            let mut route = Route::new(kind, settings);
            let longest_phase = *rng.choice(&[3, 15, 100]).unwrap();
            let mut state = &states[0];
            let mut ticks = 0;
            let mut changes = 0;
            while ticks < TICKS_PER_HOUR {
                state = rng.choice(&states).unwrap();
                changes += 1;
                let result = failures.get(rng.usize(..8)).cloned().map_or(Ok(()), Err);
                if rng.u8(..8) == 0 {
                    route.restart();
                }
                for _ in 0..rng.u32(1..=longest_phase) {
                    route.tick(state, &result);
                    ticks += 1;
                }
            }
            // This outlasts the longest pause that an hour of failures can lead to.
            (0..3 * TICKS_PER_HOUR).for_each(|_| route.tick(state, &Ok(())));

            let context = format!("seed {seed}, {kind} {settings}");
            let real = state.conditions.first().map(|condition| &condition.alert);
            let real = real.filter(|alert| alert.severity >= route.policy.filter.severity);
            if route.policy.kind == TargetKind::Alertmanager {
                let firing = route.firing.values().filter(|(_, end)| *end > route.now);
                let firing: Vec<&str> = firing.map(|(severity, _)| severity.as_str()).collect();
                assert_eq!(firing, Vec::from_iter(real.map(|a| a.severity.as_str())), "{context}");
            } else {
                assert_eq!(route.last.as_ref().map(summary), real.map(summary), "{context}");
                let limit = changes.min(30);
                assert!(route.messages <= limit, "{context}: {} messages", route.messages);
            }
        }
    }
}

#[test]
fn flapping_severity_stays_critical_until_it_is_stable() {
    let states = states();
    let mut route = Route::new("webhook", "");
    for state in [1, 3].repeat(12) {
        (0..12).for_each(|_| route.tick(&states[state], &Ok(())));
    }
    let severity = |route: &Route| route.last.as_ref().map(|alert| alert.severity);
    assert_eq!((route.messages, severity(&route)), (6, Some(AlertSeverity::Critical)));
    (0..TICKS_PER_HOUR).for_each(|_| route.tick(&states[1], &Ok(())));
    assert_eq!((route.messages, severity(&route)), (7, Some(AlertSeverity::Warning)));
}

#[test]
fn outage_is_sent_after_a_command_has_failed_three_times() {
    let states = states();
    let mut route = Route::new("command", "");
    (0..10).for_each(|_| route.tick(&states[3], &Err(DeliveryError::temporary("failed"))));
    assert_eq!((route.messages, route.state.1.pending()), (0, 0));
    (0..20).for_each(|_| route.tick(&states[3], &Ok(())));
    assert_eq!((route.messages, route.last.is_some()), (1, true));
}
