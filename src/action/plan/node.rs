//! Changes to a node, their effect on its spec, and their risks.

use std::{collections::BTreeMap, sync::Arc};

use serde_json::Value;

use super::{
    Document, Risk,
    command::word,
    document::set,
    effects::{Cause, Prediction, interrupted::interrupted, merge_impacts, predict},
};
use crate::{
    cluster::{
        Availability, Delta, Leaving, Manager, Mode, Node, NodeState, Reachability, Role, Service,
        Store, Task, TaskState, Timestamp, breaks_constraints, eligible, leaving, needed,
    },
    text::{count, words},
};

/// A change to a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NodeChange {
    /// Sets whether the scheduler may place tasks on the node.
    Availability(Availability),
    /// Promotes or demotes the node.
    Role(Role),
    /// Sets labels, or removes those whose value is `None`. Other labels are preserved.
    Labels(BTreeMap<String, Option<String>>),
    /// Removes the node from the Swarm.
    Remove,
}

impl NodeChange {
    /// Returns the action's name, such as `drain`. These names are stored in the audit file.
    pub(super) fn word(&self) -> &'static str {
        match self {
            Self::Availability(Availability::Drain) => "drain",
            Self::Availability(Availability::Pause) => "pause",
            Self::Availability(_) => "activate",
            Self::Role(Role::Manager) => "promote",
            Self::Role(_) => "demote",
            Self::Labels(_) => "label",
            Self::Remove => "remove",
        }
    }

    /// Returns the spec that results from this change.
    pub(super) fn apply(&self, document: &Document) -> Result<Value, String> {
        let mut spec = document.spec.clone();
        match self {
            Self::Availability(to) => {
                if spec["Availability"] == to.word() {
                    return Err(format!("availability is already set to {to}"));
                }
                set(&mut spec, &["Availability"], to.word())?;
            }
            Self::Role(to) => {
                if spec["Role"] == to.word() {
                    return Err(format!("the node is already a {to}"));
                }
                set(&mut spec, &["Role"], to.word())?;
            }
            Self::Labels(labels) => {
                let now = spec["Labels"].as_object().cloned().unwrap_or_default();
                let mut wished = now.clone();
                for (key, value) in labels {
                    match value {
                        Some(value) => drop(wished.insert(key.clone(), value.as_str().into())),
                        None => drop(wished.shift_remove(key)),
                    }
                }
                if wished == now {
                    return Err("no labels were changed".into());
                }
                set(&mut spec, &["Labels"], wished)?;
            }
            Self::Remove => spec = Value::Null,
        }
        Ok(spec)
    }

    /// Returns the reason for rejecting the change, if it would damage the Swarm.
    pub(super) fn refuses(&self, document: &Document, store: &Store) -> Option<String> {
        let node = node(document, store)?;
        match self {
            Self::Role(Role::Worker) => {
                let after = store.quorum().without(&node.id);
                let (left, all, needed) = (after.kept(), after.total(), after.needed());
                if all == 0 {
                    Some("can't demote the last manager. Promote another node first".into())
                } else if left < needed {
                    Some(format!(
                        "the Swarm would lose quorum: {left} of {all} managers reachable, {needed} \
                         needed"
                    ))
                } else {
                    None
                }
            }
            // As in Docker, a node that has left the Raft cluster can be removed regardless of its
            // role (swarmkit `controlapi/node.go`). This applies to the old managers after
            // `--force-new-cluster`.
            Self::Remove if node.manager.is_some() => {
                Some("can't remove a manager. Demote it first".into())
            }
            // Ready is the only state in which the engine refuses to remove a node.
            Self::Remove if node.state == NodeState::Ready => Some(
                "can't remove a node that is ready. Drain it, then run 'docker swarm leave' on it \
                 or stop its engine"
                    .into(),
            ),
            _ => None,
        }
    }

    /// Simulates this change in `store`, so that the rest of the plan can account for it.
    pub fn foresee(&self, documents: &[Document], store: &mut Store) {
        let is_changed = |n: &Node| documents.iter().any(|d| d.target.node() == Some(&n.id));
        let changed = |n: &Node| if is_changed(n) { self.changed(n) } else { n.clone() };
        let nodes = store.nodes().map(changed).collect();
        store.apply(Delta::Nodes(nodes), Timestamp::from(0));
    }

    /// Predicts the effect on the node's tasks and on the Swarm's quorum.
    pub(super) fn predict(&self, document: &Document, store: &Store) -> Prediction {
        let mut prediction = Prediction::default();
        let Some(node) = node(document, store) else {
            prediction.summary = "effect unknown: the node has not been loaded yet".into();
            return prediction;
        };
        if *self == Self::Remove {
            prediction = predict_removal(node, store);
        } else {
            prediction.leaving = leaving(store, node, self.stopped(node, store));
            prediction.summary = self.summary(node, &prediction.leaving, store);
            self.add_node_risks(node, store, &mut prediction);
            add_service_risks(store, &mut prediction);
        }
        prediction.risks.extend(interrupted(node, store, self.stopped(node, store)));
        prediction
    }

    fn add_node_risks(&self, node: &Node, store: &Store, prediction: &mut Prediction) {
        let Prediction { risks, quorum_risk, leaving, .. } = prediction;
        let quorum = || store.quorum();
        match self {
            Self::Availability(Availability::Drain) => {
                let has_other_node = store.nodes().any(|n| n.id != node.id && is_open(n));
                if tasks_on(node, store) > 0 && !has_other_node {
                    risks.push(Risk::NoOtherNode);
                }
                // A node is usually drained in order to shut it down.
                let after = quorum().losing(&node.id);
                if quorum().keeps(&node.id) && after.spare().is_none() {
                    risks.push(Risk::ManagerNeededForQuorum {
                        node: node.hostname.to_string(),
                        left: after.kept(),
                        total: after.total(),
                        needed: after.needed(),
                    });
                }
                return;
            }
            Self::Role(Role::Manager) => {
                risks.extend((!node.is_up()).then(|| Risk::UnreachableManager(node.state.clone())));
                let total = quorum().total() + 1;
                *quorum_risk = (total % 2 == 0).then_some(Risk::EvenManagerCount(total));
            }
            Self::Role(_) => {
                let after = quorum().without(&node.id);
                let (left, total) = (after.kept(), after.total());
                *quorum_risk =
                    (after.spare() == Some(0)).then_some(Risk::NoFaultTolerance { left, total });
                risks.extend(node.is_leader().then_some(Risk::LeaderElection));
            }
            Self::Availability(_) | Self::Labels(_) | Self::Remove => {}
        }
        let evicted = leaving.iter().filter_map(|tasks| store.service(&tasks.service));
        let mut services: Vec<String> = evicted.map(|service| service.name.to_string()).collect();
        services.sort_unstable();
        risks.extend((!services.is_empty()).then_some(Risk::ConstraintsViolated { services }));
    }

    fn summary(&self, node: &Node, leaving: &[Leaving], store: &Store) -> String {
        let tasks = || self.task_summary(node, leaving, store);
        let quorum = || store.quorum();
        let managers = quorum().total();
        match self {
            Self::Availability(Availability::Drain) => {
                eviction_summary(leaving, "no tasks are running on this node")
            }
            Self::Availability(Availability::Pause) => {
                "no tasks are affected; new tasks go to other nodes".into()
            }
            Self::Availability(_) => format!(
                "{}; the node accepts new tasks. Tasks that moved away return only when their \
                 service is redeployed",
                tasks()
            ),
            Self::Role(Role::Manager) => {
                let spare = (quorum().kept() + 1).checked_sub(needed(managers + 1));
                format!("{}; managers {managers} → {}: {}", tasks(), managers + 1, tolerance(spare))
            }
            Self::Role(_) => {
                let after = quorum().without(&node.id);
                let (total, spare) = (after.total(), after.spare());
                format!("{}; managers {} → {total}: {}", tasks(), total + 1, tolerance(spare))
            }
            Self::Labels(_) | Self::Remove => tasks(),
        }
    }

    /// Returns a copy of `node` with this change applied.
    fn changed(&self, node: &Node) -> Node {
        let mut after = node.clone();
        match self {
            Self::Availability(to) => after.availability = to.clone(),
            Self::Role(to) => {
                after.role = to.clone();
                after.manager = (*to == Role::Manager).then(|| {
                    let reachability = if node.is_up() {
                        Reachability::Reachable
                    } else {
                        Reachability::Unreachable
                    };
                    Manager { leader: false, reachability, addr: Arc::clone(&node.addr) }
                });
            }
            Self::Labels(labels) => {
                after.labels.retain(|(key, _)| !labels.contains_key(&**key));
                let set = labels.iter();
                let set =
                    set.filter_map(|(k, to)| Some((k.as_str().into(), to.as_deref()?.into())));
                after.labels.extend(set);
            }
            Self::Remove => {}
        }
        after
    }

    /// Returns a predicate for the tasks that the Swarm stops on the node. A drain stops all of
    /// them, and other changes stop those whose constraints no longer hold. A removal also orphans
    /// tasks that have already been replaced.
    fn stopped(&self, node: &Node, store: &Store) -> impl Fn(&Task) -> bool {
        let (after, removes) = (self.changed(node), *self == Self::Remove);
        let drains = *self == Self::Availability(Availability::Drain);
        let breaks = |node: &Node, task: &Task| breaks_constraints(store, node, task);
        move |task| {
            removes || task.is_wanted() && (drains || breaks(&after, task) && !breaks(node, task))
        }
    }

    /// Summarizes the tasks that stop or start because the node meets different constraints.
    fn task_summary(&self, node: &Node, leaving: &[Leaving], store: &Store) -> String {
        let (global, waiting) = starting(node, &self.changed(node), store);
        let mut parts = Vec::new();
        if !leaving.is_empty() || global + waiting == 0 {
            parts.push(eviction_summary(leaving, "no tasks are affected"));
        }
        if global > 0 {
            let (one, many) = ("task of a global service starts", "tasks of global services start");
            parts.push(count(global, one, many));
        }
        if waiting > 0 {
            let (one, many) = ("pending task may start here", "pending tasks may start here");
            parts.push(count(waiting, one, many));
        }
        parts.join("; ")
    }

    /// Returns the equivalent `docker` command.
    pub(super) fn command(&self, name: &str, before: &Value) -> String {
        let name = word(name);
        match self {
            Self::Availability(to) => format!("docker node update --availability {to} {name}"),
            Self::Role(Role::Manager) => format!("docker node promote {name}"),
            Self::Role(_) => format!("docker node demote {name}"),
            Self::Labels(labels) => {
                let had = before["Labels"].as_object();
                let old = |key: &str| had.and_then(|map| map.get(key)).and_then(Value::as_str);
                let gone = labels.iter().filter(|(key, to)| to.is_none() && old(key).is_some());
                let gone = gone.map(|(key, _)| format!("--label-rm {} ", word(key)));
                let come = labels.iter().filter_map(|(key, to)| Some((key, to.as_deref()?)));
                let come = come.filter(|(key, to)| old(key) != Some(to));
                let come = come.map(|(k, v)| format!("--label-add {} ", word(&format!("{k}={v}"))));
                let flags: String = gone.chain(come).collect();
                format!("docker node update {flags}{name}")
            }
            Self::Remove => format!("docker node rm {name}"),
        }
    }
}

fn node<'s>(document: &Document, store: &'s Store) -> Option<&'s Node> {
    document.target.node().and_then(|id| store.node(id))
}

fn is_open(node: &Node) -> bool {
    node.state == NodeState::Ready && node.availability == Availability::Active
}

fn predict_removal(node: &Node, store: &Store) -> Prediction {
    if node.never_joined() {
        let summary = "the entry is removed; this node never ran any tasks".into();
        return Prediction { summary, ..Prediction::default() };
    }
    let summary = match store.tasks_on(&node.id).filter(|t| !t.state.is_terminal()).count() {
        0 => "the node is removed; any containers on it are left as they are".into(),
        n => format!("the node is removed and {} orphaned", count(n, "task is", "tasks are")),
    };
    Prediction {
        summary,
        risks: node
            .is_up()
            .then(|| Risk::NodeMayBeRunning(node.state.clone()))
            .into_iter()
            .collect(),
        is_destructive: true,
        stops: tasks_on(node, store) as u64,
        ..Prediction::default()
    }
}

/// Adds the prediction for each service that has tasks evicted.
fn add_service_risks(store: &Store, node: &mut Prediction) {
    let mut risks = Vec::new();
    for leaving in &node.leaving {
        let Some(service) = store.service(&leaving.service) else { continue };
        let prediction = predict(service, Cause::Eviction(leaving), store);
        node.stops += prediction.stops;
        node.is_destructive |= prediction.is_destructive;
        risks.extend(prediction.risks);
    }
    node.risks.extend(merge_impacts(risks.into_iter()));
}

/// Summarizes where evicted tasks go, or returns `if_none` if no task stops.
fn eviction_summary(leaving: &[Leaving], if_none: &str) -> String {
    let part = |tasks: fn(&Leaving) -> u64, singular, plural| {
        let total: u64 = leaving.iter().map(tasks).sum();
        (total > 0).then(|| count(total, singular, plural))
    };
    let stops = [
        part(Leaving::moves, "task moves to another node", "tasks move to other nodes"),
        part(
            |l| l.starts() - l.moves(),
            "task stops and its replacement fails",
            "tasks stop and their replacements fail",
        ),
        part(
            |l| l.homeless,
            "task stops and fits on no other node",
            "tasks stop and fit on no other node",
        ),
        part(
            |l| l.not_restarted,
            "task stops and is not replaced",
            "tasks stop and are not replaced",
        ),
        part(|l| if l.global { l.tasks } else { 0 }, "global task stops", "global tasks stop"),
    ];
    let mut parts: Vec<String> = stops.into_iter().flatten().collect();
    if parts.is_empty() {
        parts.push(if_none.to_owned());
    }
    parts.extend(part(
        |l| l.waiting,
        "task moves after its restart delay",
        "tasks move after their restart delay",
    ));
    parts.join("; ")
}

/// Counts the tasks that can start on `node` only once it has changed to `after`. Returns the
/// number of new global tasks and the number of pending tasks.
fn starting(node: &Node, after: &Node, store: &Store) -> (usize, usize) {
    let is_new = |service: &&Service| eligible(service, after) && !eligible(service, node);
    let waits = |t: &&Task| t.is_wanted() && t.state == TaskState::Pending && t.node.is_none();
    let (mut global, mut waiting) = (0, 0);
    for service in store.services().filter(is_new) {
        if service.mode == Mode::Global {
            let has_one = |t: &Task| t.service == service.id && t.is_wanted();
            global += usize::from(!store.tasks_on(&node.id).any(has_one));
        } else {
            waiting += store.tasks_of(&service.id).filter(waits).count();
        }
    }
    (global, waiting)
}

fn tasks_on(node: &Node, store: &Store) -> usize {
    store.tasks_on(&node.id).filter(|t| t.is_live() && t.is_wanted()).count()
}

/// Describes how many more managers can fail without losing quorum.
fn tolerance(spare: Option<usize>) -> String {
    match spare {
        None | Some(0) => "the Swarm will tolerate no failures".into(),
        Some(1) => "the Swarm will tolerate one failure".into(),
        Some(n) => format!("the Swarm will tolerate {n} failures"),
    }
}

/// Parses labels with shell quoting, such as `zone=a disk="fast ssd" rack='r 1' gpu=`.
///
/// # Errors
/// Returns a user-facing message for bad quoting, an empty key or a duplicate key.
pub fn parse_labels(text: &str) -> Result<BTreeMap<String, String>, String> {
    let words = words(text).ok_or("unclosed quote or trailing backslash")?;
    let mut labels = BTreeMap::new();
    for word in words.into_iter().filter(|w| !w.is_empty()) {
        let (key, value) = word.split_once('=').unwrap_or((&word, ""));
        if key.is_empty() {
            return Err(format!("'{word}' has no key: expected key=value"));
        }
        if labels.insert(key.to_owned(), value.to_owned()).is_some() {
            return Err(format!("duplicate label {key}"));
        }
    }
    Ok(labels)
}

/// Returns the edits that turn `before` into `after`. Applying only these edits preserves labels
/// that someone else adds in the meantime.
pub fn changed_labels(
    before: &BTreeMap<String, String>,
    after: BTreeMap<String, String>,
) -> BTreeMap<String, Option<String>> {
    let gone = before.keys().filter(|key| !after.contains_key(*key)).cloned();
    let gone: Vec<_> = gone.map(|key| (key, None)).collect();
    let set = after.into_iter().filter(|(key, value)| before.get(key) != Some(value));
    set.map(|(key, value)| (key, Some(value))).chain(gone).collect()
}

/// Formats labels in the syntax that [`parse_labels`] accepts.
pub fn labels_text<'a>(labels: impl Iterator<Item = (&'a str, &'a str)>) -> String {
    let word = |(key, value): (&str, &str)| {
        let pair = format!("{key}={value}");
        if pair.contains(|c: char| c.is_whitespace() || "'\"\\".contains(c)) {
            format!("\"{}\"", pair.replace('\\', "\\\\").replace('"', "\\\""))
        } else {
            pair
        }
    };
    labels.map(word).collect::<Vec<_>>().join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn labels_round_trip_and_invalid_syntax_is_rejected() {
        let odd = [("zone", "a"), ("note", "a \"b\" \\ c"), ("gpu", ""), ("of", "ann's")];
        let labels = parse_labels(&labels_text(odd.into_iter())).unwrap();
        let read: Vec<(&str, &str)> = labels.iter().map(|(k, v)| (&**k, &**v)).collect();
        assert_eq!(read, [("gpu", ""), ("note", "a \"b\" \\ c"), ("of", "ann's"), ("zone", "a")]);
        for line in ["rack='r 1'", "'rack=r 1'", "rack=\"r 1\"", "rack=r\\ 1"] {
            assert_eq!(parse_labels(line).unwrap()["rack"], "r 1", "{line}");
        }
        assert!(parse_labels("").unwrap().is_empty());
        assert_eq!(parse_labels("  a=1   b ").unwrap().len(), 2);
        for bad in ["=x", "a=1 a=2", "a=\"b", "a='b", "a=it's"] {
            assert!(parse_labels(bad).is_err(), "{bad}");
        }
    }
}
