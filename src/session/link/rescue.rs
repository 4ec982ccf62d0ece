//! Schedules failover races among the other managers, with a cooldown after each race.

use std::{
    task::Poll,
    time::{Duration, Instant},
};

use tokio::task::JoinSet;

use super::race::Finish;
use crate::session::watch::{Watch, complaints::Complaint};

/// The cooldown after a race that found no better manager.
const PAUSE: Duration = Duration::from_secs(2);
/// The maximum cooldown. The cooldown doubles only when a single list is unavailable.
const LONGEST: Duration = Duration::from_secs(60);

/// Runs the races for one category of failover reason, one at a time.
#[derive(Default)]
struct Lane {
    race: JoinSet<(Complaint, Finish)>,
    pause: Duration,
    rests_until: Option<Instant>,
}

/// Runs failover races. Each category of reason has its own lane, so that a list that no manager
/// can provide does not delay failover from a dead manager.
#[derive(Default)]
pub(in crate::session) struct Rescue {
    link: Lane,
    tasks: Lane,
    nodes: Lane,
    speed: Lane,
}

impl Rescue {
    /// Returns the start time and reason of the next race. Cancels the races whose reason no longer
    /// applies.
    pub fn due(&mut self, watch: &Watch) -> Option<(Instant, Complaint)> {
        let lanes = [
            (&mut self.link, watch.link_complaint()),
            (&mut self.tasks, watch.tasks_complaint()),
            (&mut self.nodes, watch.lacks_nodes().then_some(Complaint::LacksNodes)),
        ];
        let due = lanes.into_iter().filter_map(|(lane, complaint)| {
            let Some(complaint) = complaint else {
                *lane = Lane::default();
                return None;
            };
            let at = complaint.due().max(lane.rests_until).unwrap_or_else(Instant::now);
            lane.race.is_empty().then_some((at, complaint))
        });
        due.min_by_key(|(at, _)| *at)
    }

    /// Returns true if no race is in progress.
    pub fn is_idle(&self) -> bool {
        [&self.link, &self.tasks, &self.nodes, &self.speed].iter().all(|lane| lane.race.is_empty())
    }

    /// Spawns `race` in the lane for `why`.
    pub fn begin(&mut self, why: Complaint, race: impl Future<Output = Finish> + Send + 'static) {
        self.lane(&why).race.spawn(async move { (why, race.await) });
    }

    /// Waits for a race to finish. This method is cancel safe.
    pub async fn next(&mut self) -> (Complaint, Finish) {
        std::future::poll_fn(|cx| {
            for lane in [&mut self.link, &mut self.tasks, &mut self.nodes, &mut self.speed] {
                if let Poll::Ready(Some(Ok(ended))) = lane.race.poll_join_next(cx) {
                    return Poll::Ready(ended);
                }
            }
            Poll::Pending
        })
        .await
    }

    /// Starts the cooldown before the next race for this reason.
    pub fn rest(&mut self, why: &Complaint, watch: &Watch) {
        let is_of_link = matches!(why, Complaint::Hangs(_) | Complaint::CutOff);
        let lane = self.lane(why);
        lane.pause = if is_of_link { PAUSE } else { (lane.pause * 2).clamp(PAUSE, LONGEST) };
        lane.rests_until = Some(Instant::now() + lane.pause).max(watch.next_try(why));
    }

    fn lane(&mut self, why: &Complaint) -> &mut Lane {
        match why {
            Complaint::Hangs(_) | Complaint::CutOff => &mut self.link,
            Complaint::OwesTasks(..) | Complaint::LacksTasks(_) => &mut self.tasks,
            Complaint::LacksNodes => &mut self.nodes,
            Complaint::Slow => &mut self.speed,
        }
    }
}
