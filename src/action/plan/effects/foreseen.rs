//! Failures that the last tasks of a service foretell.

use serde_json::Value;

use crate::cluster::{Service, Store, Task, spec_fails};

/// Error of a service's last task of an image, or of those among them that have this template: with another one the
/// reason may be gone.
pub(super) fn last_failure(
    service: &Service,
    image: &str,
    template: Option<u64>,
    store: &Store,
) -> Option<String> {
    let tasks = store.tasks_of(&service.id).filter(|task| {
        task.image_tag() == image && template.is_none_or(|wanted| task.spec.template == wanted)
    });
    let last = tasks.max_by_key(|task| task.created).filter(|task| task.state.is_failure())?;
    let why = if last.err.is_empty() { last.state.word() } else { &last.err };
    Some(format!("its last task of {image} failed: {why}"))
}

/// Says so where tasks are to start that are made as those in force, and these fail. A forced update makes them so
/// as well.
pub(super) fn starts_in_vain(
    before: &Value,
    after: &Value,
    service: &Service,
    store: &Store,
) -> Option<String> {
    let bare = |spec: &Value| {
        let mut template = spec["TaskTemplate"].clone();
        if let Some(template) = template.as_object_mut() {
            template.shift_remove("ForceUpdate");
        }
        template
    };
    let task = spec_fails(service, store).filter(|_| bare(before) == bare(after))?;
    let why = if task.err.is_empty() { task.state.word() } else { &task.err };
    let runs_since = |next: &Task| next.created > task.created && store.is_running(next);
    Some(match store.tasks_of(&service.id).any(runs_since) {
        true => {
            format!("what starts may fail: its tasks have only just started after failures ({why})")
        }
        false => format!("what starts will fail, as its last task did: {why}"),
    })
}
