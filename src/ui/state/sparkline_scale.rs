//! The scale that the CPU sparklines of a list share.

use skep_cluster::{Subject, usage::Metric};

use crate::{state::model::Model, widget::history};

/// The number of history steps in a sparkline, which cover one minute.
pub(crate) const SPARKLINE_STEPS: usize = 6;

/// The number of rows that determine the scale of the sparklines, which is more than fit on screen.
const MAX_SCALED_ROWS: usize = 100;

/// Returns the scale that fits `subjects`, of which the visible ones come first.
pub(crate) fn cpu_scale(subjects: &[Subject], model: &Model) -> f64 {
    let store = model.store();
    // A node's row has a meter instead.
    let rows =
        subjects.iter().filter(|subject| !matches!(subject, Subject::Other | Subject::Node(_)));
    let scales = rows.take(MAX_SCALED_ROWS).map(|subject| {
        let tasks = store.usage_tasks(subject);
        let values = store.usage().history(tasks, Metric::Cpu, SPARKLINE_STEPS, model.now);
        history::scale(Metric::Cpu, &values, None)
    });
    scales.fold(0.0, f64::max)
}
