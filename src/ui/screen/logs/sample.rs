//! Chooses the few tasks whose logs the preview follows.

use std::{cmp::Reverse, collections::HashMap};

use skep_base::sort::SharedSort;
use skep_cluster::Task;

const MAX_LIVE_TASKS: usize = 8;
/// The last lines of a task that has just ended often explain why it did.
const MAX_ENDED_TASKS: usize = 2;

/// Reduces `tasks` to a sample, and returns the live tasks that it leaves out. The services and
/// their versions take turns, so that each is in the sample if possible.
pub(super) fn keep_sample<'t>(tasks: &mut Vec<&'t Task>) -> Vec<&'t Task> {
    let (mut live, mut others): (Vec<&Task>, Vec<&Task>) =
        tasks.iter().partition(|task| task.is_live() && task.container.is_some());
    live.sort_unstable_by_key(|task| (Reverse(task.created), &task.id));
    let mut turns: HashMap<_, usize> = HashMap::new();
    let mut next_turn = |task: &'t Task| {
        *turns.entry((&task.service, task.spec.template)).and_modify(|turn| *turn += 1).or_default()
    };
    let mut live = Vec::from_iter(live.into_iter().map(|task| (next_turn(task), task)));
    live.shared_sort_by_key(|(turn, _)| *turn);
    let mut live = live.into_iter().map(|(_, task)| task);

    others.retain(|task| task.container.is_some() || task.state.is_failure());
    // A task that is still stopping comes first, so that its last lines are not lost.
    others.sort_unstable_by_key(|task| (task.state.is_terminal(), Reverse(task.since), &task.id));
    *tasks = live
        .by_ref()
        .take(MAX_LIVE_TASKS)
        .chain(others.into_iter().take(MAX_ENDED_TASKS))
        .collect();
    live.collect()
}
