//! Resolves the name or ID of a task that the user typed.

use skep_base::sort::SharedSort;
use skep_cluster::{Store, Task, TaskState};

/// The maximum number of candidates listed when a name is ambiguous.
const MAX_CANDIDATES: usize = 8;

/// A query that does not identify one task.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum FindTaskError {
    #[error("no such task: {query}.{hint}")]
    NotFound { query: String, hint: String },
    #[error("'{query}' is ambiguous. Specify one of: {}", list_candidates(.candidates))]
    Ambiguous { query: String, candidates: Vec<String> },
}

fn list_candidates(candidates: &[String]) -> String {
    match candidates.split_at(candidates.len().min(MAX_CANDIDATES)) {
        (listed, []) => listed.join(", "),
        (listed, rest) => format!("{} and {} more", listed.join(", "), rest.len()),
    }
}

/// Finds the task that `query` refers to. Tries the task name as Docker prints it, then the
/// service name, then a prefix of the task or container ID. Running tasks take precedence.
///
/// # Errors
/// Fails if no task matches, or if several running tasks do.
pub fn find_task<'s>(store: &'s Store, query: &str) -> Result<&'s Task, FindTaskError> {
    let by_name: Vec<&Task> =
        store.tasks().filter(|task| matches_name(store, task, query)).collect();
    let by_service = || -> Vec<&Task> {
        let is_in_service =
            |task: &&Task| store.service(&task.service).is_some_and(|s| *s.name == *query);
        store.tasks().filter(is_in_service).collect()
    };
    let by_id = || -> Vec<&Task> {
        let has_prefix = |id: &str| id.starts_with(query);
        let matches_id = |task: &&Task| {
            has_prefix(task.id.as_str()) || task.container.as_deref().is_some_and(has_prefix)
        };
        store.tasks().filter(matches_id).collect()
    };
    let mut found = by_name;
    for more in [&by_service as &dyn Fn() -> Vec<&'s Task>, &by_id] {
        if found.is_empty() {
            found = more();
        }
    }
    if found.iter().any(|task| store.is_running(task)) {
        found.retain(|task| store.is_running(task));
    } else {
        // No match is running. Pick the newest, which best reflects the current state.
        found.shared_sort_by_key(|task| {
            std::cmp::Reverse((task.state == TaskState::Running, task.created))
        });
        found.truncate(1);
    }
    match found.as_slice() {
        [] => Err(FindTaskError::NotFound {
            query: query.to_owned(),
            hint: store.full_name_hint(query),
        }),
        [task] => Ok(task),
        candidates => {
            let mut names: Vec<String> = candidates.iter().map(|task| label(store, task)).collect();
            names.shared_sort();
            Err(FindTaskError::Ambiguous { query: query.to_owned(), candidates: names })
        }
    }
}

fn matches_name(store: &Store, task: &Task, query: &str) -> bool {
    let name = store.task_name(task);
    let Some(rest) = query.strip_prefix(&*name) else {
        // For a global service, Docker prints the node ID in place of the slot.
        let service = store.service(&task.service).map_or("", |service| &*service.name);
        let suffix = query.strip_prefix(service).and_then(|rest| rest.strip_prefix('.'));
        let node = task.node.as_ref().filter(|_| task.slot == 0);
        return node.zip(suffix).is_some_and(|(node, suffix)| {
            suffix == node.as_str()
                || suffix.strip_prefix(node.as_str()).is_some_and(|id| is_id_suffix(task, id))
        });
    };
    // Also accept the container's name, such as `web.2.<task ID>`.
    rest.is_empty() || is_id_suffix(task, rest)
}

fn is_id_suffix(task: &Task, rest: &str) -> bool {
    rest.strip_prefix('.') == Some(task.id.as_str())
}

fn label(store: &Store, task: &Task) -> String {
    let node = task.node.as_ref().map_or("", |node| store.hostname(node));
    format!("{} ({} on {node})", store.task_name(task), task.id.short())
}
