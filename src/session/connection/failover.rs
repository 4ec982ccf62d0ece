//! Schedules failover races among the other managers, with a cooldown after each race.

use std::{
    task::Poll,
    time::{Duration, Instant},
};

use skep_base::backoff::Backoff;
use tokio::task::JoinSet;

use super::race::RaceOutcome;
use crate::poller::{Poller, failover_reason::FailoverReason};

/// The cooldown after a race that found no better manager. It doubles only when a single list is
/// unavailable.
const COOLDOWN: Backoff = Backoff::new(Duration::from_secs(2), Duration::from_secs(60));

/// Runs the races for one category of failover reason, one at a time.
#[derive(Default)]
struct Lane {
    race: JoinSet<(FailoverReason, RaceOutcome)>,
    cooldowns: u32,
    cooldown_until: Option<Instant>,
}

/// Runs failover races. Each category of reason has its own lane, so that a list that no manager
/// can provide does not delay failover from a dead manager.
#[derive(Default)]
pub(crate) struct Failover {
    connection: Lane,
    tasks: Lane,
    nodes: Lane,
    speed: Lane,
}

impl Failover {
    /// Returns the start time and reason of the next race.
    /// Cancels the races whose reason no longer applies.
    pub fn due(&mut self, poller: &Poller) -> Option<(Instant, FailoverReason)> {
        let lanes = [
            (&mut self.connection, poller.connection_failover_reason()),
            (&mut self.tasks, poller.task_failover_reason()),
            (&mut self.nodes, poller.lacks_nodes().then_some(FailoverReason::NodesUnavailable)),
        ];
        let due = lanes.into_iter().filter_map(|(lane, reason)| {
            let Some(reason) = reason else {
                *lane = Lane::default();
                return None;
            };
            let start_at = reason.due_at().max(lane.cooldown_until).unwrap_or_else(Instant::now);
            lane.race.is_empty().then_some((start_at, reason))
        });
        due.min_by_key(|(start_at, _)| *start_at)
    }

    /// Returns true if no race is in progress.
    pub fn is_idle(&self) -> bool {
        [&self.connection, &self.tasks, &self.nodes, &self.speed]
            .iter()
            .all(|lane| lane.race.is_empty())
    }

    /// Spawns `race` in the lane for `reason`.
    pub fn start(
        &mut self,
        reason: FailoverReason,
        race: impl Future<Output = RaceOutcome> + Send + 'static,
    ) {
        self.lane(&reason).race.spawn(async move { (reason, race.await) });
    }

    /// Waits for a race to finish. This method is cancel safe.
    pub async fn next(&mut self) -> (FailoverReason, RaceOutcome) {
        std::future::poll_fn(|cx| {
            for lane in [&mut self.connection, &mut self.tasks, &mut self.nodes, &mut self.speed] {
                if let Poll::Ready(Some(Ok(result))) = lane.race.poll_join_next(cx) {
                    return Poll::Ready(result);
                }
            }
            Poll::Pending
        })
        .await
    }

    /// Starts the cooldown before the next race for this reason.
    pub fn start_cooldown(&mut self, reason: &FailoverReason, poller: &Poller) {
        let is_connection_problem =
            matches!(reason, FailoverReason::Unresponsive(_) | FailoverReason::Partitioned);
        let lane = self.lane(reason);
        if is_connection_problem {
            lane.cooldowns = 0;
        }
        let cooldown = COOLDOWN.delay_after(lane.cooldowns);
        lane.cooldowns = lane.cooldowns.saturating_add(1);
        lane.cooldown_until = Some(Instant::now() + cooldown).max(poller.next_retry(reason));
    }

    fn lane(&mut self, reason: &FailoverReason) -> &mut Lane {
        match reason {
            FailoverReason::Unresponsive(_) | FailoverReason::Partitioned => &mut self.connection,
            FailoverReason::TasksPending(..) | FailoverReason::TasksUnavailable(_) => {
                &mut self.tasks
            }
            FailoverReason::NodesUnavailable => &mut self.nodes,
            FailoverReason::Slow => &mut self.speed,
        }
    }
}
