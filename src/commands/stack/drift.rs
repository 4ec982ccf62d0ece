//! `skep stack drift`: shows changes since the last deploy that skep applied or observed.

use serde_json::{Value, json};

use super::{
    CHANGES,
    list::{no_stack, tell_unread},
};
use crate::{
    action::plan::{KeptSpecs, drift_of},
    cluster::{
        Drift, ServiceDrift, ServiceId, SpecInForce, SpecVersion, Stack, Store, Subject, Timestamp,
        UnfinishedDeploy,
    },
    commands::{
        fault::{FAILED, Fault},
        output::{complain, print},
        snapshot::time,
        table::json_text,
    },
    connect::Wanted,
    keep::{DISK, Versions},
    text::{age, clean, count},
};

/// Compares the named stack, or every stack, with its last deploy. Returns the exit code.
pub(super) async fn run(
    cluster: &Wanted,
    name: Option<&str>,
    json: bool,
    kept: &Versions,
) -> Result<u8, Fault> {
    let (store, now) = super::list::read(cluster).await?;
    let stacks = store.relations().stacks().iter().filter(|stack| !stack.name.is_empty());
    let stacks: Vec<_> =
        stacks.filter(|stack| name.is_none_or(|name| *stack.name == *name)).collect();
    if let (Some(name), []) = (name, stacks.as_slice()) {
        return Err(no_stack(name, &store));
    }
    let (drifts, unread) = drifts(&store, stacks.into_iter(), kept, now);
    let text = match (json, drifts.as_slice()) {
        (true, [one]) if name.is_some() => json_text(&drift_json(one)),
        (true, all) => {
            json_text(&json!({ "stacks": all.iter().map(drift_json).collect::<Vec<_>>() }))
        }
        (false, all) => drift_text(all, now),
    };
    print(&text)?;
    complain(&unread);
    let code = tell_unread(&store);
    Ok(match drifts.iter().any(Drift::is_any) {
        true => CHANGES,
        // The unreadable specs may hide a difference.
        false if !unread.is_empty() => FAILED,
        false => code,
    })
}

/// Compares `stacks` with their last deploys. Returns the differences and an error message for each
/// service whose stored specs are unreadable.
///
/// Also stores the current specs as a baseline for later comparisons.
pub(super) fn drifts<'s>(
    store: &'s Store,
    stacks: impl Iterator<Item = &'s Stack>,
    kept: &Versions,
    now: Timestamp,
) -> (Vec<Drift>, Vec<String>) {
    let seen: Vec<SpecInForce> =
        store.services().filter(|s| !s.is_unread).map(Into::into).collect();
    let (versions, swarm) = (kept.clone(), store.info().id.clone());
    if let Err(error) = DISK.run(move || versions.add(&swarm, &seen, now), drop) {
        tracing::error!(%error, "cannot store service specs");
    }
    let mut specs = ReadSpecs { store, kept, unread: Vec::new() };
    let drifts = stacks.map(|stack| drift_of(store, stack, &mut specs)).collect();
    (drifts, specs.unread)
}

/// Reads stored specs and collects the errors.
struct ReadSpecs<'s> {
    store: &'s Store,
    kept: &'s Versions,
    unread: Vec<String>,
}

impl KeptSpecs for ReadSpecs<'_> {
    fn of(&mut self, service: &ServiceId) -> Vec<SpecVersion> {
        let read = self.kept.of(&self.store.info().id, service);
        read.unwrap_or_else(|error| {
            let name = self.store.name_of(&Subject::Service(service.clone()));
            self.unread.push(format!("cannot read the spec history of {name}: {error}"));
            Vec::new()
        })
    }

    fn gone(&mut self, since: Timestamp) -> Vec<Vec<SpecVersion>> {
        self.kept.gone(&self.store.info().id, |id| self.store.service(id).is_some(), since)
    }

    fn unfinished(&mut self, stack: &str) -> Option<UnfinishedDeploy> {
        self.kept.unfinished_deploy(&self.store.info().id, stack)
    }
}

/// Returns the drift as JSON, in the same format as the changes of `skep stack plan --json`.
/// Scripts depend on this format, so fields may be added but never renamed.
pub fn drift_json(drift: &Drift) -> Value {
    let change = |service: &ServiceDrift| {
        let diff = service.fields.iter();
        let diff = diff.map(|f| json!({ "path": f.path, "before": f.before, "after": f.after }));
        json!({
            "kind": "service",
            "name": service.name,
            "action": match (service.is_new, service.is_gone) {
                (true, _) => "create",
                (_, true) => "remove",
                _ => "update",
            },
            "diff": diff.collect::<Vec<_>>(),
            "changes": service.words,
            "by": service.by,
            "restarts": null,
            "warnings": [],
        })
    };
    let deploy = drift.deploy.as_ref();
    json!({
        "stack": drift.stack,
        "changed": drift.is_any(),
        "deployed": deploy.map(|deploy| json!({ "at": time(Some(deploy.at)), "who": deploy.who })),
        "changes": drift.services.iter().map(change).collect::<Vec<_>>(),
        "unfinished": drift.unfinished.as_ref().map(|one| json!({
            "at": time(Some(one.deploy.at)),
            "who": one.deploy.who,
            "writes": one.writes,
            "done": one.done,
            "under_way": one.is_under_way,
        })),
        "warnings": drift.warnings,
    })
}

/// Describes an unfinished deploy, such as `the deploy by ann 5m ago stopped after …`.
fn said_of(one: &UnfinishedDeploy, now: Timestamp) -> String {
    let who = one.deploy.who.as_deref().unwrap_or("an unknown user");
    format!("the deploy by {who} {} ago {}", age(one.deploy.at.age(now)), one.brief())
}

/// Formats the drift of each stack as human-readable text.
pub fn drift_text(all: &[Drift], now: Timestamp) -> String {
    let mut lines = Vec::new();
    for drift in all {
        let deployed = drift.deploy.as_ref().map(|deploy| {
            let by = deploy.who.as_deref().unwrap_or("an unknown user");
            format!("deployed {} ago by {by}: ", age(deploy.at.age(now)))
        });
        let differ = match drift.services.len() {
            0 if drift.deploy.is_none() => "no known changes".into(),
            0 => "no changes since then".into(),
            n => format!("{} since then", count(n as u64, "service changed", "services changed")),
        };
        lines.push(format!("{}: {}{differ}", drift.stack, deployed.unwrap_or_default()));
        lines.extend(drift.unfinished.iter().map(|one| format!("  ! {}", said_of(one, now))));
        for service in &drift.services {
            let by = match service.by.as_slice() {
                [] => String::new(),
                by => format!(" ({})", by.join(", ")),
            };
            let sign = match (service.is_new, service.is_gone) {
                (true, _) => "+",
                (_, true) => "-",
                _ => "~",
            };
            lines.push(format!("  {sign} {}: {}{by}", service.name, service.words.join(", ")));
        }
        lines.extend(drift.warnings.iter().map(|warning| format!("  ! {warning}")));
    }
    lines.iter().map(|line| format!("{}\n", clean(line))).collect()
}
