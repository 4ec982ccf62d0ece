//! Investigates a release that has failed `--verify`, and decides whether a rollback would help.

use std::collections::BTreeSet;

use skep_cluster::{ServiceId, Store};
use skep_triage::{
    Context,
    evidence::{Depth, Scope},
    explain::why::{Explanation, LineStyle, Target},
    release::has_outside_cause,
};

use crate::CommandContext;

/// What `skep why` finds about a failed release.
#[derive(Default)]
pub(super) struct Blame {
    pub lines: Vec<String>,
    /// True if the trouble of every failing service has its cause outside the release.
    pub is_release_innocent: bool,
}

/// Investigates the `failing` services after a release of the `changed` ones.
pub(super) async fn investigate(
    command: &CommandContext<'_>,
    failing: &BTreeSet<ServiceId>,
    changed: &BTreeSet<ServiceId>,
) -> Blame {
    let target =
        Target::Services { name: String::new(), services: failing.iter().cloned().collect() };
    let since = Scope::default().since;
    // A rollback may be waiting, so the rest of the cluster is left out.
    let depth = |store: &Store, _| {
        Depth::Full(Scope { is_cluster_wide: false, ..target.scope(store, since) })
    };
    let Ok(snapshot) = command.snapshot(&depth).await else { return Blame::default() };

    let cx = Context::new(&snapshot.store, snapshot.at, &command.thresholds);
    let mut explanation =
        Explanation::new(&cx, &snapshot.problems, &target, target.scope(cx.store, since), None);
    if explanation.chains.is_empty() {
        return Blame::default();
    }
    // The command may roll back by itself, and a second rollback would restore the bad release.
    explanation.chains.iter_mut().for_each(|chain| chain.next_steps.clear());
    let lines = explanation
        .lines(u16::MAX.into())
        .into_iter()
        .filter(|(style, _)| *style != LineStyle::Footnote);
    Blame {
        lines: lines.map(|(_, line)| line).collect(),
        is_release_innocent: failing
            .iter()
            .all(|id| has_outside_cause(&snapshot.problems, id, changed)),
    }
}
