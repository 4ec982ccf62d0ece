//! Rules for measured usage. They take no samples themselves, so they report only on tasks and
//! nodes whose usage has recently been on screen or polled by the monitor.

use std::time::Duration;

use skep_base::text::{format_bytes, format_cpus, format_duration};
use skep_cluster::{
    Node, Task, Timestamp,
    evidence::{ReachedLimit, VITALS_VALIDITY},
    usage::{HostUsage, Metric, TaskUsage},
};

use crate::{
    facts::context::{Context, ServiceContext},
    problem::{Fix, Onset, Remedy, Setting, wording::predicate},
    rules::finding::Finding,
};

/// How long a sample supports a finding. Sampling stops when the user opens the Problems view, and
/// the finding has to outlast that.
const SAMPLE_VALIDITY: Duration = Duration::from_secs(300);
/// How long a task must be throttled before it is reported. Many programs are throttled at startup.
const MIN_THROTTLED_TIME: Duration = Duration::from_secs(30);
/// A disk with this much free space is not reported, however large it is.
const ENOUGH_FREE_DISK: u64 = 20 << 30;
/// A disk is reported if its recent growth would fill it within this time.
const FILL_HORIZON: Duration = Duration::from_secs(4 * 3_600);

/// Names the directory on each of a host's disks.
const DISK_CONTENTS: [&str; 2] = ["Docker's data directory", "containerd's root directory"];

/// Returns the service's running tasks that have a recent sample.
fn sampled_tasks<'a>(s: &ServiceContext<'a>) -> impl Iterator<Item = (&'a Task, &'a TaskUsage)> {
    let sampled = |task: &&'a Task| Some((*task, s.cx.store.usage().task(&task.id)?));
    s.running.iter().filter_map(sampled).filter(|(_, u)| s.cx.is_recent(u.at, SAMPLE_VALIDITY))
}

fn host<'a>(cx: &Context<'a>, node: &Node) -> Option<&'a HostUsage> {
    let host = cx.store.usage().host(&node.id)?;
    (node.is_up() && cx.is_recent(host.at, HostUsage::VALIDITY)).then_some(host)
}

/// Returns true if `free` leaves no more of `total` unused than the
/// `full_percent` threshold allows.
fn is_nearly_full(cx: &Context<'_>, free: u64, total: u64) -> bool {
    let used = u128::from(total.saturating_sub(free));
    total > 0 && used * 100 >= u128::from(total) * u128::from(cx.thresholds.full_percent)
}

/// Reports the task that is closest to its memory limit.
///
/// The threshold is [`crate::Thresholds::full_percent`].
pub fn memory_near_limit(s: &ServiceContext<'_>) -> Option<Finding> {
    let with_percent = sampled_tasks(s).filter_map(|(task, usage)| {
        let used = usage.latest.get(Metric::Memory)?;
        Some((task, usage.at, used, used / Metric::Memory.limit(task)? * 100.0))
    });
    let (task, at, used, percent) = with_percent.max_by(|a, b| a.3.total_cmp(&b.3))?;
    (percent >= s.cx.thresholds.full_percent as f64).then(|| {
        let name = s.cx.store.task_name(task);
        let limit = format_bytes(task.spec.limits.memory);
        Finding::warning(
            format!("{name} uses {percent:.0}% of its {limit} memory limit"),
            Onset::Unknown,
        )
        .brief(format!("memory at {percent:.0}% of the limit"))
        .explanation(
            "The kernel kills the task if it needs more memory than its limit. Steady growth \
             suggests a leak.",
        )
        .fact(at, format!("{name} used {} of {limit}", format_bytes(used as u64)))
        .remedy(Remedy::Describe, "see whether memory is growing")
        .fix(super::exits::higher_memory_limit(s, task.spec.limits.memory))
    })
}

/// A measurement that shows a task to be throttled.
struct Throttling<'a> {
    task: &'a Task,
    at: Timestamp,
    percent: f64,
    since: Timestamp,
}

fn sampled_throttling<'a>(task: &'a Task, usage: &TaskUsage) -> Option<Throttling<'a>> {
    let since = usage.throttled_since?;
    if since.age(usage.at) < MIN_THROTTLED_TIME || task.spec.limits.nano_cpus == 0 {
        return None;
    }
    Some(Throttling { task, at: usage.at, percent: usage.latest.throttled_percent?, since })
}

fn investigated_throttling<'a>(
    s: &ServiceContext<'_>,
    task: &'a Task,
    limit: &ReachedLimit,
) -> Option<Throttling<'a>> {
    let ReachedLimit::Cpu { percent, .. } = *limit else { return None };
    let mut readings = s.cx.store.vitals_readings(&s.service.id, s.cx.now);
    let at = readings.find(|reading| reading.task == task.id)?.read_at;

    // An investigation has only one sample, so ignore young tasks, which may be busy starting up.
    if task.since?.age(at) < MIN_THROTTLED_TIME || !s.cx.is_recent(at, VITALS_VALIDITY) {
        return None;
    }
    Some(Throttling { task, at, percent: percent.into(), since: at })
}

/// Reports the task that its CPU limit has been slowing down for the longest time.
///
/// The threshold is [`MIN_THROTTLED_TIME`].
pub fn cpu_throttled(s: &ServiceContext<'_>) -> Option<Finding> {
    let sampled = sampled_tasks(s).filter_map(|(task, usage)| sampled_throttling(task, usage));
    let limits = s.cx.store.reached_limits(&s.service.id, s.cx.now).into_iter();
    let investigated = limits.filter_map(|(task, limit)| investigated_throttling(s, task, &limit));
    let Throttling { task, at, percent, since } =
        sampled.chain(investigated).min_by_key(|found| (found.since, &found.task.id))?;

    let name = s.cx.store.task_name(task);
    let limit = format_cpus(task.spec.limits.nano_cpus);
    let higher = Setting::CpuLimit(task.spec.limits.nano_cpus.saturating_mul(2));

    Some(
        Finding::warning(
            format!("{name} is throttled by its limit of {limit} CPU"),
            Onset::By(since),
        )
        .brief("CPU throttled")
        .explanation(
            "The kernel pauses the task whenever it has used its CPU quota, which increases its \
             response time.",
        )
        .fact(at, format!("{name} was throttled in {percent:.0}% of scheduler periods"))
        .fix(Fix::Update(s.service.id.clone(), higher))
        .remedy(Remedy::Scale, "spread the load over more replicas"),
    )
}

/// Reports a node whose memory usage has reached [`crate::Thresholds::full_percent`].
pub fn node_memory_low(cx: &Context<'_>, node: &Node) -> Option<Finding> {
    let host = host(cx, node)?;
    let free = host.machine.available_memory?;
    let total = host.machine.memory?;
    is_nearly_full(cx, free, total).then(|| {
        let amount = format!("{} of {} available", format_bytes(free), format_bytes(total));
        Finding::warning(predicate(format!("is low on memory ({amount})")), Onset::Unknown)
            .explanation(
                "When memory runs out, the kernel kills processes, including tasks that are within \
                 their limits.",
            )
            .fact(host.at, amount)
            .remedy(Remedy::Tasks, "find the tasks that use the most memory")
    })
}

/// Reports a node whose inode or disk usage has reached [`crate::Thresholds::full_percent`]. A disk
/// with [`ENOUGH_FREE_DISK`] is exempt.
pub fn node_disk_low(cx: &Context<'_>, node: &Node) -> Option<Finding> {
    let host = host(cx, node)?;
    if let Some(inodes) = host.machine.inodes.filter(|i| is_nearly_full(cx, i.free, i.total)) {
        let statement =
            predicate(format!("is low on inodes ({} of {} free)", inodes.free, inodes.total));
        let finding = Finding::warning(statement, Onset::Unknown)
            .explanation(
                "Without inodes, no file can be created on Docker's disk, even if it has free \
                 space.",
            )
            .remedy(Remedy::Disk, "see what uses the disk");
        return Some(finding);
    }
    host.machine.disks().into_iter().zip(DISK_CONTENTS).find_map(|(disk, directory)| {
        let disk =
            disk.filter(|d| d.free < ENOUGH_FREE_DISK && is_nearly_full(cx, d.free, d.usable()))?;
        let amount = format!("{} of {} free", format_bytes(disk.free), format_bytes(disk.usable()));
        let finding =
            Finding::warning(predicate(format!("is low on disk space ({amount})")), Onset::Unknown)
                .explanation(format!(
                    "Image pulls and new tasks fail when the disk with {directory} is \
                full. Old images and container logs are the usual cause."
                ))
                .fact(host.at, amount)
                .remedy(Remedy::Disk, "see what uses the space")
                .remedy(Remedy::Prune, "remove unused images");
        Some(finding)
    })
}

/// Reports a disk that keeps filling fast, however much of it is still free.
///
/// The threshold is [`FILL_HORIZON`].
pub fn node_disk_filling(cx: &Context<'_>, node: &Node) -> Option<Finding> {
    let host = host(cx, node)?;
    let disks = host.machine.disks().into_iter().zip(&host.disk_trends).zip(DISK_CONTENTS);
    let forecasts = disks.filter_map(|((disk, trend), directory)| {
        let free = disk?.free;
        let growth = trend.growth()?;
        Some((Duration::try_from_secs_f64(free as f64 / growth).ok()?, free, growth, directory))
    });
    let (time_left, free, growth, directory) = forecasts.min_by_key(|forecast| forecast.0)?;
    (time_left <= FILL_HORIZON).then(|| {
        let time_left = format_duration(Duration::from_secs(time_left.as_secs().max(60) / 60 * 60));
        let hourly = format_bytes((growth * 3_600.0) as u64);
        let amount = format!("{} free, growing by {hourly} per hour", format_bytes(free));
        Finding::warning(
            predicate(format!(
                "runs out of disk space in about {time_left} \
            ({amount})"
            )),
            Onset::Unknown,
        )
        .explanation(format!(
            "The disk with {directory} has been filling steadily. A container \
                log without rotation is the usual cause."
        ))
        .fact(host.at, amount)
        .remedy(Remedy::Disk, "see what uses the space")
        .remedy(Remedy::Tasks, "find the task that writes the data")
    })
}
