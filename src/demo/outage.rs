//! The incident that opens the demo. The cache has been given a password that its client lacks, so
//! the shop fails while every task runs.

use std::{ops::Range, time::Duration};

use serde_json::json;

use super::sim::{Nanos, SECOND, Sim, SimState};

pub(super) const CACHE: &str = "shop_cache";
const PASSWORD_VARIABLE: &str = "REDIS_PASSWORD";

/// How long the outage has lasted when the demo starts.
pub(super) const LEAD_TIME: Nanos = 50 * SECOND;

/// The time after which the cache is rolled back, unless the user has done so.
const MAX_OUTAGE: Nanos = LEAD_TIME + 120 * SECOND;

/// The time in which the user can see the recovery, before the next incident.
const RECOVERY_TIME: Nanos = 30 * SECOND;

/// The period of the outage. It ends at [`Nanos::MAX`] until the cache has been fixed.
pub(super) type Outage = Range<Nanos>;

/// Updates the cache, and runs the simulation for [`LEAD_TIME`].
pub(super) fn start(sim: &mut Sim) {
    break_cache(sim);
    sim.advance(Duration::from_nanos(LEAD_TIME.unsigned_abs()));
}

pub(super) fn break_cache(sim: &mut Sim) {
    set_password(sim, true);
    sim.outage = sim.now + SECOND..Nanos::MAX;
}

/// Rolls the cache back if the user has not done so, and ends the outage.
pub(super) fn repair_cache(sim: &mut Sim) {
    if sim.find_service(CACHE).is_some_and(|cache| cache.template.contains(PASSWORD_VARIABLE)) {
        set_password(sim, false);
    }
    sim.outage.end = sim.outage.end.min(sim.now);
}

/// Holds back the rest of the story until the shop has recovered.
pub(super) fn wait_for_recovery(sim: &mut Sim) {
    let Some(cache) = sim.find_service(CACHE).filter(|_| sim.outage.end == Nanos::MAX) else {
        sim.outage.end = sim.outage.end.min(sim.now);
        if sim.now < sim.outage.end + RECOVERY_TIME {
            hold_story(sim);
        }
        return;
    };
    let has_password = cache.template.contains(PASSWORD_VARIABLE);
    let mut running = cache
        .tasks
        .iter()
        .map(|number| &sim.tasks[number])
        .filter(|t| t.state == SimState::Running);
    // A user who paces the demo may take any time.
    let is_overdue = sim.tour_position.is_none() && sim.now >= sim.outage.start + MAX_OUTAGE;
    if !has_password && running.any(|task| task.template == cache.template) {
        sim.outage.end = sim.now;
    } else if has_password && is_overdue {
        set_password(sim, false);
    }
    hold_story(sim);
}

fn hold_story(sim: &mut Sim) {
    sim.story_next -= 1;
    sim.story_started_at = sim.now;
}

fn set_password(sim: &mut Sim, is_set: bool) {
    let Some(cache) = sim.find_service(CACHE) else { return };
    let id = cache.id.clone();
    let mut spec = cache.spec.clone();
    let variables = Vec::from_iter(is_set.then(|| format!("{PASSWORD_VARIABLE}=beeswax-42")));
    spec["TaskTemplate"]["ContainerSpec"]["Env"] = json!(variables);
    sim.update_service(&id, spec, !is_set);
}

/// Returns the lines that `image` logs during the outage, if it is affected.
pub(super) fn log_lines(image: &str) -> Option<&'static [&'static str]> {
    match image.split(':').next()? {
        "shop/web" => Some(&[
            "GET / 500 4ms",
            "GET /cart 500 5ms",
            "level=error msg=\"http://api:8080/cart: unexpected status 500\"",
            "POST /checkout 500 7ms",
            "GET /healthz 200 0ms",
        ]),
        "redis" => Some(&[
            "WARNING rejected a client without a password",
            "- Accepted 10.0.1.{ms}:41{n}",
            "- 0 clients connected, {n}208 bytes in use",
            "- Client 10.0.1.{ms} closed the connection",
            "* DB saved on disk",
        ]),
        "shop/api" => Some(&["level=error msg=\"redis://cache:6379: NOAUTH Authentication \
            required\""]),
        _ => None,
    }
}

/// Returns what `image` logs in place of its `usual` line, once the database has lost its standby.
/// Every commit then waits, but nothing crashes and no access log shows a failure.
pub(super) fn stalled_line(image: &str, usual: &'static str, is_first: bool) -> &'static str {
    match image.split(':').next() {
        Some("postgres") if is_first => {
            "LOG:  terminating walsender process due to replication timeout"
        }
        Some("shop/api") if usual.contains("slow query") => {
            "level=error msg=\"order {n} not saved: context deadline exceeded\""
        }
        Some("shop/worker") => "queue empty, waiting",
        _ => usual,
    }
}
