//! Turns a verdict into the hops of a chain, and into a finding with the steps that follow from it.

use skep_base::text::{name_list, pluralize};
use skep_cluster::{
    Service, ServiceId, Subject, Timestamp, evidence::ReachedLimit, logs::ErrorKind,
};

use super::{
    case::{Case, OnsetError, Peer, Sign},
    judge::Verdict,
};
use crate::{
    facts::{
        onset_window::{ChangeKind, SpecChange},
        periods::RECOVERY_TIME,
        suspects::{connections_of, socket_tables},
        upstream::neighbors,
    },
    problem::{Evidence, Fix, Hop, Lead, Onset, OutsideCause, Remedy, Setting, wording::predicate},
    rules::{finding::Finding, limits::with_remedy_for},
};

impl Case<'_> {
    /// Returns the hop from the suspect `client` to the suspect `index`.
    pub fn hop_between(&self, client: usize, index: usize) -> Hop {
        let server = &self.suspects[index];
        let errors = &self.facts[client].errors;
        let port = server.port.map(|port| format!(":{port}")).unwrap_or_default();
        // A stuck client logs its own timeouts and kills, which distract from the server.
        let other = || errors.iter().find(|error| !error.is_warning && !self.symptom.is_stall);
        let error = errors.iter().find(|error| error.peer == Peer::Suspect(index)).or_else(other);
        self.hop(client, format!("connects to {}{port}", server.service.name), error)
    }

    /// Returns the hop of the suspect `index`, at which the trace has ended with `sign`.
    pub fn last_hop(&self, index: usize, sign: Option<&Sign>) -> Hop {
        let service = self.suspects[index].service;
        let errors = &self.facts[index].errors;
        let error = match sign {
            Some(Sign::Logged(error)) => Some(error),
            Some(Sign::OutsideHost { .. } | Sign::Removed { .. } | Sign::UnknownName) => {
                errors.iter().find(|error| matches!(error.peer, Peer::Host(_))).or(errors.first())
            }
            _ => errors.first(),
        };
        let mut text = match (sign, error) {
            (Some(Sign::Stopped), _) => "has 0 replicas".to_owned(),
            (Some(Sign::Starting), _) => "has no running task yet".to_owned(),
            (Some(Sign::Repaired), _) => "has just started to run again".to_owned(),
            (Some(Sign::Returned), _) => "has just been scaled up again".to_owned(),
            (Some(Sign::Limit(limit)), _) => limit.to_string(),
            (Some(Sign::Slow(slowdown)), _) => format!("answers in {slowdown}"),
            (Some(Sign::FileWritten(path, at)), _) => {
                format!("mounts {path}, which was written at {}", at.format_moment(self.now))
            }
            (Some(Sign::Unresponsive(count)), _) => format!(
                "keeps {} waiting for a reply",
                pluralize(*count, "connection", "connections")
            ),
            (Some(sign @ (Sign::LostPackets { .. } | Sign::WrongNetwork { .. })), _) => {
                self.condition(index, sign)
            }
            (_, Some(error)) => self.describe_error(error),
            (_, None) => self
                .closed_port(index)
                .map_or_else(|| self.describe_silent(service), |fault| fault.to_string()),
        };
        if sign.and_then(|sign| self.rejection(index, sign)) == Some(ErrorKind::TooManyConnections)
            && let Some((client, count, total)) = self.largest_client(service)
        {
            text += &format!("; {} holds {count} of the {total} connections found", client.name);
        }
        Hop { is_impaired: sign.is_some_and(Sign::is_impairment), ..self.hop(index, text, error) }
    }

    fn hop(&self, index: usize, text: String, error: Option<&OnsetError>) -> Hop {
        let service = self.suspects[index].service;
        let logged_error = error.map(|error| error.stated.clone());
        Hop {
            service: service.id.clone(),
            name: service.name.clone(),
            text,
            logged_error,
            is_impaired: false,
        }
    }

    fn describe_error(&self, error: &OnsetError) -> String {
        let times = pluralize(error.count, "time", "times");
        match error.began_at {
            Some(at) => format!("began to log this at {}, {times}", at.format_moment(self.now)),
            None => format!("has logged this {times}"),
        }
    }

    fn describe_silent(&self, service: &Service) -> String {
        let tasks = pluralize(self.store.tally(&service.id).running, "task", "tasks");
        let is_running = |id| self.store.task(id).is_some_and(|task| self.store.is_running(task));
        let log = self.store.recent_errors(&service.id);
        let was_read = log.is_some_and(|log| !log.unread.iter().any(|(task, _)| is_running(task)));
        format!("runs {tasks}{}", if was_read { ", and logs no new error" } else { "" })
    }

    /// Returns the service with the most connections to `server`, their number, and the total. They
    /// are counted in the clients, because a server behind a virtual IP sees only
    /// the load balancer.
    fn largest_client(&self, server: &Service) -> Option<(&Service, u64, u64)> {
        let counts = Vec::from_iter(neighbors(self.store, server).map(|client| {
            let own =
                connections_of(self.store, client, self.now).filter(|(to, _)| to.id == server.id);
            (client, own.map(|(_, connections)| connections.open).fold(0, u64::saturating_add))
        }));
        let total = counts.iter().map(|(_, count)| *count).fold(0, u64::saturating_add);
        let (client, count) = counts.into_iter().max_by_key(|(_, count)| *count)?;
        (count > 0).then_some((client, count, total))
    }

    /// Returns how the suspect `index` rejects its client, if it does.
    fn rejection(&self, index: usize, sign: &Sign) -> Option<ErrorKind> {
        let kind = match sign {
            Sign::Named(kind) => *kind,
            // If the suspect is also a client, its error may mean that another server rejected it.
            Sign::Logged(error) if index > 0 && self.suspects[index].servers.is_empty() => {
                error.stated.kind
            }
            _ => None,
        };
        kind.filter(|kind| kind.is_rejection())
    }

    fn name_of(&self, service: &ServiceId) -> &str {
        self.store.service_or_proxy(service).map_or("a service", |service| &service.name)
    }

    /// Returns `sign` as a clause that follows the service's name. It contains no log text.
    fn condition(&self, index: usize, sign: &Sign) -> String {
        let suspect = &self.suspects[index];
        let client = &self.suspects[suspect.client.unwrap_or(0)].service.name;
        match self.rejection(index, sign) {
            Some(ErrorKind::TooManyConnections) => return "has too many connections".into(),
            Some(_) => return format!("rejects the login of {client}"),
            None => {}
        }
        match sign {
            Sign::Stopped if suspect.service.is_stopped() => "is stopped".into(),
            Sign::Stopped => "is scaled to 0".into(),
            Sign::Repaired => "was crashing".into(),
            Sign::Returned => "was scaled to 0".into(),
            Sign::Broken(_) => "is failing".into(),
            Sign::Starting => "is restarting".into(),
            Sign::Slow(_) => "is slow".into(),
            Sign::NotListening(fault) => fault.to_string(),
            Sign::Limit(limit) => limit.condition().into(),
            Sign::Changed(change) => match change.kind {
                ChangeKind::Scaled { from, to } => format!("was scaled {from} → {to}"),
                ChangeKind::Created => "was created".into(),
                ChangeKind::Released if suspect.service.was_rolled_back() => {
                    "was rolled back".into()
                }
                _ => "was updated".into(),
            },
            Sign::FileWritten(..) => "uses a changed file".into(),
            Sign::OddReplica(task) => format!("has one failing task, {task}"),
            Sign::Unresponsive(_) | Sign::Named(Some(ErrorKind::Timeout)) => {
                format!("does not respond to {client}")
            }
            Sign::Named(Some(kind)) if kind.is_connection_failure() => {
                format!("can't be reached by {client}")
            }
            Sign::Named(_) => format!("returns errors to {client}"),
            Sign::Logged(error) => match error.stated.kind {
                Some(kind) => format!("reports an error ({})", kind.label()),
                None if error.is_warning => "reports a new warning".into(),
                None => "reports a new error".into(),
            },
            Sign::OutsideHost { .. } => "can't use a host outside the Swarm".into(),
            Sign::UnknownName => "uses a host name that no service has".into(),
            Sign::Removed { name, .. } => format!("uses {name}, which was removed"),
            Sign::LostPackets { peer, .. } => {
                format!("can't exchange packets with {}", self.name_of(peer))
            }
            Sign::WrongNetwork { peer, .. } => {
                format!("uses an address of {} on another network", self.name_of(peer))
            }
        }
    }

    /// Returns the end of the chain, if the cause is not a service.
    pub fn outside_cause(&self, verdict: &Verdict) -> Option<OutsideCause> {
        let service = self.suspects[verdict.end()].service;
        let client = &service.name;
        let sign = verdict.cause.as_ref()?;
        let subject = match sign {
            Sign::LostPackets { network, .. } | Sign::WrongNetwork { network, .. } => {
                Subject::Network(network.clone())
            }
            _ => Subject::Service(service.id.clone()),
        };
        let network = self.store.name_of(&subject);
        let (name, clause, text) = match sign {
            Sign::OutsideHost { host, .. } => (
                host.clone(),
                format!("{client} can't use {host}"),
                "is not a service of this Swarm".to_owned(),
            ),
            Sign::Removed { name, at } => (
                name.to_string(),
                format!("{name} was removed"),
                format!("was removed at {}", at.format_moment(self.now)),
            ),
            Sign::LostPackets { nodes, .. } => {
                let [from, to] = nodes.each_ref().map(|node| self.store.hostname(node));
                let clause = format!("the overlay network loses packets between {from} and {to}");
                (network, clause, format!("packets from {from} to {to} stay unacknowledged"))
            }
            Sign::WrongNetwork { .. } => (
                network.clone(),
                format!("{client} uses an address on the network {network}"),
                format!("has that address, but {client} is not attached to it"),
            ),
            _ => return None,
        };
        Some(OutsideCause { subject, name, clause, text })
    }

    pub fn leads(&self, verdict: &Verdict) -> Vec<Lead> {
        let lead = |(index, sign): &(usize, Sign)| {
            let service = self.suspects[*index].service;
            let mut text = self.condition(*index, sign);
            if let Sign::Changed(change) = sign {
                let details = change.describe(service, self.store).text;
                text += &format!(" at {} ({details})", change.at.format_moment(self.now));
            }
            let error = match sign {
                Sign::Logged(error) => Some(error),
                // The last hop already quotes the error of its own service.
                Sign::OutsideHost { host, .. } if *index != verdict.end() => {
                    let peer = Peer::Host(host.clone());
                    self.facts[*index].errors.iter().find(|error| error.peer == peer)
                }
                _ => None,
            };
            Lead { is_impaired: sign.is_impairment(), ..self.hop(*index, text, error) }
        };
        verdict.leads.iter().map(lead).collect()
    }

    /// Returns the change that has led to the cause, and that a fix would undo.
    pub fn blamed_change(&self, verdict: &Verdict) -> Option<SpecChange> {
        let service = self.suspects[verdict.end()].service;
        let at_onset = self.change_at_onset(service);
        match verdict.cause.as_ref()? {
            Sign::Changed(change) => Some(change.clone()),
            Sign::Limit(ReachedLimit::Space { .. } | ReachedLimit::Inodes { .. }) => None,
            Sign::Stopped | Sign::Unresponsive(_) | Sign::Limit(ReachedLimit::Workers(_)) => {
                at_onset.filter(
                    |change| matches!(change.kind, ChangeKind::Scaled { from, to } if to < from),
                )
            }
            Sign::Limit(_) => at_onset
                .filter(|change| change.kind == ChangeKind::Released)
                .or_else(|| self.recent_release(service)),
            _ => None,
        }
    }

    /// Returns the finding for the end of the trace. Without a cause, it lists what was not read.
    pub fn finding(&self, verdict: &Verdict) -> Finding {
        let index = verdict.end();
        let sign = verdict.cause.as_ref();
        let service = self.suspects[index].service;
        let condition = sign.map(|sign| self.condition(index, sign)).unwrap_or_default();
        let since = self.symptom.onset.map_or(Onset::Unknown, |onset| Onset::By(onset.latest));
        let mut finding = Finding::warning(predicate(condition), since);
        finding.explanation = match sign {
            Some(Sign::LostPackets { .. }) => {
                "A firewall may drop UDP port 4789, or the network's \
                MTU may be too large."
                    .into()
            }
            None if verdict.leads.is_empty() => {
                self.describe_attempted_fix().unwrap_or_else(|| self.describe_unknown_cause())
            }
            _ => self.describe_attempted_fix().unwrap_or_default(),
        };
        let last = self.facts[index].errors.first().and_then(|error| error.last.as_ref());
        let task = last
            .and_then(|(task, _)| self.store.task(task))
            .or(self.store.representative_task(service));
        finding.evidence.extend(task.map(|task| Evidence {
            at: last.map(|(_, at)| *at),
            text: format!("the log of {}", self.store.task_name(task)),
            task: Some(task.id.clone()),
        }));
        self.with_remedies(finding, service, verdict)
    }

    fn with_remedies(&self, finding: Finding, service: &Service, verdict: &Verdict) -> Finding {
        let id = service.id.clone();
        if let Some(Sign::Stopped) = verdict.cause {
            let replicas = self.store.scaled_to_zero(service).map_or(1, |(_, from)| from);
            return finding.fix(service.transfer().is_none().then_some(Fix::Scale(id, replicas)));
        }
        let finding =
            match self.blamed_change(verdict).map(|change| (change.kind, change.earlier_image)) {
                Some((ChangeKind::Scaled { from, .. }, _)) => finding.fix(Fix::Scale(id, from)),
                _ if service.was_rolled_back() => finding,
                Some((ChangeKind::Released, Some(image))) => {
                    finding.fix(Fix::Update(id, Setting::Image(image)))
                }
                Some((ChangeKind::Released, None)) => {
                    finding.remedy(Remedy::Rollback, "restore the previous spec")
                }
                _ => finding,
            };
        match &verdict.cause {
            Some(Sign::Limit(limit)) => with_remedy_for(finding, service, limit),
            Some(Sign::LostPackets { .. } | Sign::WrongNetwork { .. }) => {
                finding.remedy(Remedy::CheckNetwork, "check the overlay networks")
            }
            _ => finding.remedy(Remedy::Logs, format!("read the log of {}", service.name)),
        }
    }

    fn describe_unknown_cause(&self) -> String {
        let services = self.suspects.iter().map(|suspect| suspect.service);
        let running = services.filter(|s| self.store.tally(&s.id).running > 0);
        let unmeasured = running.filter(|s| socket_tables(self.store, s, self.now).count() == 0);
        match name_list(unmeasured.map(|s| &*s.name)).as_str() {
            "" => "The cause is unknown.".to_owned(),
            names => format!("The cause is unknown. The connections of {names} were not read."),
        }
    }

    /// Names a suspect that was changed after the onset, too recently to show any effect.
    fn describe_attempted_fix(&self) -> Option<String> {
        let onset = self.symptom.onset?;
        let is_recent = |at: Timestamp| {
            at > onset.latest && !onset.includes(at) && at.age(self.now) < RECOVERY_TIME
        };
        let mut services = self.suspects.iter().filter(|s| !s.is_guess).map(|s| s.service);
        let name = &services.find(|s| self.store.spec_changed_at(s).is_some_and(is_recent))?.name;
        Some(format!(
            "{name} has just been changed. If that was the fix, the problem should clear within a \
             minute."
        ))
    }
}
