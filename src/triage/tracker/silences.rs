//! Decides which problems the Swarm's silences cover.

use std::sync::Arc;

use skep_cluster::{
    DataKind, Node, NodeId, Silence, SilenceScope, Store, Subject, Timestamp,
    scheduling::{is_eligible, unmet_constraint},
};

use crate::problem::{Problem, RuleId, Severity};

/// The silences that are in effect.
#[derive(Debug, Default)]
pub struct ActiveSilences {
    /// The revision of the config list that the silences were read from.
    revision: Option<u64>,
    /// The silences, with the one that lasts longest first.
    silences: Vec<Arc<Silence>>,
}

impl ActiveSilences {
    /// Reads the silences again if the configs have changed, and drops the expired ones.
    pub(crate) fn refresh(&mut self, store: &Store, now: Timestamp) {
        let revision = Some(store.revision_of(DataKind::Configs));
        if std::mem::replace(&mut self.revision, revision) != revision {
            self.silences = store.silences().into_iter().rev().map(Arc::new).collect();
        }
        self.silences.retain(|silence| silence.is_active(now));
    }

    /// Returns a silence that covers the problem and everything that is grouped under it.
    ///
    /// A grouped problem is covered together with its parent, unless it is an outage. A service
    /// that is down needs its own silence, because planned work such as a node's reboot should not
    /// cause an outage.
    pub fn covering(&self, store: &Store, problem: &Problem) -> Option<&Arc<Silence>> {
        if self.silences.is_empty() {
            return None;
        }
        let silence = self.find_matching(store, problem)?;
        let is_covered = |related: &Arc<Problem>| {
            related.subject == problem.subject
                || !related.is_service_down()
                || self.find_matching(store, related).is_some()
        };
        let is_advice = problem.severity == Severity::Advice;
        (!is_advice && problem.related.iter().all(is_covered)).then_some(silence)
    }

    /// Returns true if `rule` is silenced for the whole Swarm at `now`.
    pub fn covers_rule(&self, rule: &str, now: Timestamp) -> bool {
        let scopes = self.silences.iter().filter(|s| s.is_active(now)).map(|s| &s.scope);
        scopes.filter(|scope| !scope.has_objects()).any(|scope| contains(&scope.rules, rule))
    }

    /// Returns a silence whose scope includes the problem itself.
    fn find_matching(&self, store: &Store, problem: &Problem) -> Option<&Arc<Silence>> {
        let find = |subject: &Subject| {
            self.silences.iter().find(|silence| {
                selects_rule(&silence.scope, problem)
                    && selects_object(&silence.scope, store, subject)
            })
        };
        let for_missing_node = || {
            let service = problem.subject.service().and_then(|id| store.service(id))?;
            let wanted = || store.tasks_of(&service.id).filter(|task| task.is_wanted());
            let lacks_only_nodes = problem.rule == RuleId::ServiceBelow
                && !problem.is_service_down()
                && wanted().any(|task| task.node.is_none())
                && wanted().all(|task| task.node.is_none() || store.is_running(task));
            // Replicas are expected to wait while a node that could run them is drained or down.
            let is_missing = |node: &&Node| {
                lacks_only_nodes
                    && !is_eligible(service, node)
                    && unmet_constraint(&service.constraints, node).is_none()
            };
            store.nodes().filter(is_missing).find_map(|node| find(&Subject::Node(node.id.clone())))
        };
        find(&problem.subject).or_else(for_missing_node).or_else(|| {
            // Quorum is expected to be at risk while a manager reboots.
            let quorum = (problem.rule == RuleId::QuorumRisk).then(|| store.quorum())?;
            let lost = quorum.lost().into_iter().map(|voter| Subject::Node(voter.node.id.clone()));
            lost.map(|node| find(&node)).collect::<Option<Vec<_>>>()?.pop()
        })
    }
}

impl Problem {
    /// Returns the scope for a new silence that covers the problem. The scope lists the problem's
    /// node or service, and the services that are down because of the problem. For any other
    /// subject, it lists only the rule.
    pub fn silence_scope(&self, store: &Store) -> SilenceScope {
        let mut scope = SilenceScope::default();
        match &self.subject {
            Subject::Node(id) => scope.nodes.push(store.hostname(id).to_owned()),
            Subject::Service(_) | Subject::Task(..) => scope.services.push(self.object.clone()),
            _ => return SilenceScope { rules: vec![self.rule.to_string()], ..scope },
        }
        let down = self.related.iter().filter(|p| p.subject != self.subject && p.is_service_down());
        scope.services.extend(down.map(|problem| problem.object.clone()));
        scope
    }
}

fn contains(list: &[String], name: &str) -> bool {
    list.iter().any(|item| item == name)
}

fn selects_rule(scope: &SilenceScope, problem: &Problem) -> bool {
    let is_listed = |rule: RuleId| contains(&scope.rules, rule.as_str());
    // A service that is down is reported under its failed update, if it has one. Silencing the
    // rule of that update must not hide the outage.
    let rule = if problem.is_service_down() { RuleId::ServiceDown } else { problem.rule };
    scope.rules.is_empty() || is_listed(rule) || problem.cause.is_some_and(is_listed)
}

fn selects_object(scope: &SilenceScope, store: &Store, subject: &Subject) -> bool {
    let is_listed_node = |id: &NodeId| {
        contains(&scope.nodes, id.as_str()) || contains(&scope.nodes, store.hostname(id))
    };
    let is_listed = match subject {
        Subject::Node(id) => is_listed_node(id),
        Subject::Stack(name) => contains(&scope.stacks, name),
        other => other.service().and_then(|id| store.service(id)).is_some_and(|service| {
            contains(&scope.services, &service.name)
                || service.stack.as_deref().is_some_and(|stack| contains(&scope.stacks, stack))
        }),
    };
    is_listed || !scope.has_objects()
}
