//! Turns a verdict into the hops of a chain, and into a finding with the steps that follow from it.

use std::{net::Ipv4Addr, sync::Arc};

use super::{
    Hop,
    onset::ChangeKind,
    suspects::{connections_of, socket_tables},
    verdict::{Case, OnsetError, Sign, is_rejection},
};
use crate::{
    cluster::{ListenFault, ReachedLimit, Service},
    logs::ErrorKind,
    text::{name_list, pluralize},
    triage::{
        Evidence, Fix, Onset, Remedy, Setting, evidence::RECOVERY_TIME, rule::Finding,
        rules::limits::with_remedy_for, why::format_moment, wording::predicate,
    },
};

impl Case<'_> {
    /// Returns the hops from the symptom's service to the client of the suspect `end`.
    pub fn hops_before(&self, end: usize) -> Vec<Hop> {
        let (mut hops, mut index) = (Vec::new(), end);
        while let Some(client) = self.suspects[index].client {
            let server = &self.suspects[index];
            let port = server.port.map(|port| format!(":{port}")).unwrap_or_default();
            let verb = if server.is_guess { "shares a network with" } else { "connects to" };
            let mut hop = self.hop(client, format!("{verb} {}{port}", server.service.name));
            let client_error = self.client_errors_about(index).next().cloned().map(Arc::new);
            // A stuck client logs its own timeouts and kills, which distract from the server.
            hop.logged_error = client_error.or(hop.logged_error.filter(|_| !self.symptom.is_stall));
            hops.insert(0, hop);
            index = client;
        }
        hops
    }

    /// Returns the hop of the suspect `index`, which `sign` shows to be the cause.
    pub fn last_hop(&self, index: usize, sign: Option<&Sign<'_>>) -> Hop {
        let service = self.suspects[index].service;
        let error = match sign {
            Some(Sign::Logged(error)) => Some(error),
            _ => self.errors[index].first(),
        };
        let mut text = match (sign, error) {
            (Some(Sign::Stopped), _) => "has 0 replicas".to_owned(),
            (Some(Sign::Starting), _) => "has no running task yet".to_owned(),
            (Some(Sign::Limit(limit)), _) => limit.to_string(),
            (Some(Sign::Unresponsive(count)), _) => {
                format!(
                    "keeps {} waiting for a reply",
                    pluralize(*count, "connection", "connections")
                )
            }
            (_, Some(error)) => self.describe_error(error),
            (_, None) => self
                .closed_port(index)
                .map_or_else(|| self.describe_silent(service), |fault| fault.to_string()),
        };
        if self.rejection(index, sign) == Some(ErrorKind::TooManyConnections)
            && let Some((client, count, total)) = self.largest_client(service)
        {
            text += &format!("; {} holds {count} of the {total} connections found", client.name);
        }
        let logged_error = error.map(|error| error.logged.error.clone());
        Hop { logged_error, ..self.hop(index, text) }
    }

    fn hop(&self, index: usize, text: String) -> Hop {
        let service = self.suspects[index].service;
        let error = self.errors[index].iter().find(|error| !error.logged.is_warning);
        let logged_error = error.map(|error| error.logged.error.clone());
        Hop { service: service.id.clone(), name: service.name.clone(), text, logged_error }
    }

    fn describe_error(&self, error: &OnsetError<'_>) -> String {
        let times = pluralize(error.count, "time", "times");
        match error.began_at {
            Some(at) => format!("began to log this at {}, {times}", format_moment(at, self.now)),
            None => format!("has logged this {times}"),
        }
    }

    /// Returns the reason that the server `index` can't accept its client's connections.
    fn closed_port(&self, index: usize) -> Option<ListenFault> {
        const DOCKER_DNS: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 11);
        let server = Some(&self.suspects[index]).filter(|suspect| suspect.client.is_some())?;
        let (check, _) = self.store.sockets(server.service)?;
        // Without a known port, any socket that other tasks can reach may be the right one.
        let own = check.listeners.as_ref().ok()?.iter().filter(|socket| socket.ip() != DOCKER_DNS);
        let likely = own.min_by_key(|socket| socket.ip().is_loopback()).map(|socket| socket.port());
        check.fault_on(server.port.or(likely)?.into())
    }

    fn describe_silent(&self, service: &Service) -> String {
        let tasks = pluralize(self.store.tally(&service.id).running, "task", "tasks");
        match self.has_read_log(service) {
            true => format!("runs {tasks}, and logs no new error"),
            false => format!("runs {tasks}"),
        }
    }

    fn has_read_log(&self, service: &Service) -> bool {
        let is_running = |id| self.store.task(id).is_some_and(|task| self.store.is_running(task));
        let recent = self.store.recent_errors(&service.id);
        recent.is_some_and(|recent| !recent.unread.iter().any(|(task, _)| is_running(task)))
    }

    /// Returns how the suspect `index` rejects its client, if it does.
    fn rejection(&self, index: usize, sign: Option<&Sign<'_>>) -> Option<ErrorKind> {
        // If the suspect is also a client, its error may mean that another server rejected it.
        let is_only_a_server = index > 0 && self.suspects.iter().all(|s| s.client != Some(index));
        match sign? {
            Sign::Rejects(kind) => Some(*kind),
            Sign::Logged(OnsetError { logged, .. }) if is_only_a_server => {
                logged.error.kind.filter(|kind| is_rejection(*kind))
            }
            _ => None,
        }
    }

    /// Returns the cause as a clause that follows the service's name. It contains no log text.
    pub fn condition(&self, index: usize, sign: &Sign<'_>) -> String {
        let suspect = &self.suspects[index];
        let client = &self.suspects[suspect.client.unwrap_or(0)].service.name;
        match (sign, self.rejection(index, Some(sign))) {
            (_, Some(ErrorKind::TooManyConnections)) => "has too many connections".into(),
            (Sign::Rejects(_), _) | (_, Some(_)) => format!("rejects the login of {client}"),
            (Sign::Stopped, _) if suspect.service.is_stopped() => "is stopped".into(),
            (Sign::Stopped, _) => "is scaled to 0".into(),
            (Sign::Broken(_), _) => "is failing".into(),
            (Sign::Starting, _) => "is restarting".into(),
            (Sign::Limit(limit), _) => limit.condition().into(),
            (Sign::Changed(ChangeKind::Scaled { from, to }), _) => {
                format!("was scaled {from} → {to}")
            }
            (Sign::Changed(_), _) if suspect.service.was_rolled_back() => "was rolled back".into(),
            (Sign::Changed(_), _) => "was updated".into(),
            (Sign::Named(kind), _) if *kind != Some(ErrorKind::Timeout) => {
                format!("returns errors to {client}")
            }
            (Sign::Unresponsive(_) | Sign::Named(_), _) => format!("does not respond to {client}"),
            (Sign::Logged(OnsetError { logged, .. }), _) => match logged.error.kind {
                Some(kind) => format!("reports an error ({})", kind.label()),
                None if logged.is_warning => "reports a new warning".into(),
                None => "reports a new error".into(),
            },
        }
    }

    /// Returns the finding for the suspect `index`. Without a `sign`, it lists what was ruled out.
    pub fn finding(&self, index: usize, sign: Option<&Sign<'_>>) -> Finding {
        let service = self.suspects[index].service;
        let condition = sign.map(|sign| self.condition(index, sign)).unwrap_or_default();
        let since = self.symptom.onset.map_or(Onset::Unknown, |onset| Onset::By(onset.latest));
        let mut finding = Finding::warning(predicate(condition), since);
        let sentences = [self.what_was_ruled_out(index, sign), self.other_changes(index)];
        finding.explanation = Vec::from_iter(sentences.into_iter().flatten()).join(" ");

        let error = self.errors[index].first().map(|error| error.logged);
        let task = error.and_then(|error| self.store.task(&error.task));
        finding.evidence.extend(task.or(self.store.representative_task(service)).map(|task| {
            Evidence {
                at: error.map(|error| error.last),
                text: format!("the log of {}", self.store.task_name(task)),
                task: Some(task.id.clone()),
            }
        }));
        self.with_remedies(finding, service, sign)
    }

    /// Returns the number of replicas that `service` had before it caused the symptom.
    fn earlier_replicas(&self, service: &Service, sign: Option<&Sign<'_>>) -> Option<u64> {
        match (sign?, self.change_at_onset(service).map(|change| change.kind)) {
            (Sign::Stopped, _) if service.transfer().is_some() => None,
            (Sign::Stopped, _) => {
                Some(self.store.scaled_to_zero(service).map_or(1, |(_, from)| from))
            }
            (_, Some(ChangeKind::Scaled { from, .. })) => (from > 0).then_some(from),
            _ => None,
        }
    }

    fn with_remedies(
        &self,
        mut finding: Finding,
        service: &Service,
        sign: Option<&Sign<'_>>,
    ) -> Finding {
        if let Some(replicas) = self.earlier_replicas(service, sign) {
            finding = finding.fix(Fix::Scale(service.id.clone(), replicas));
        }
        let release = self.change_at_onset(service).filter(|c| c.kind == ChangeKind::Released);
        let may_be_undone = match sign {
            Some(Sign::Limit(ReachedLimit::Space { .. } | ReachedLimit::Inodes { .. })) => false,
            Some(Sign::Limit(_) | Sign::Changed(_)) => true,
            _ => false,
        };
        if let Some(release) = release.filter(|_| may_be_undone && !service.was_rolled_back()) {
            finding = match release.earlier_image {
                Some(image) => finding.fix(Fix::Update(service.id.clone(), Setting::Image(image))),
                None => finding.remedy(Remedy::Rollback, "restore the previous spec"),
            };
        }
        match sign {
            Some(Sign::Limit(limit)) => with_remedy_for(finding, service, limit),
            Some(Sign::Stopped) => finding,
            _ => finding.remedy(Remedy::Logs, format!("read the log of {}", service.name)),
        }
    }

    fn what_was_ruled_out(&self, index: usize, sign: Option<&Sign<'_>>) -> Option<String> {
        let names = |is_listed: &dyn Fn(&Service) -> bool| {
            let services = self.suspects.iter().map(|suspect| suspect.service);
            let running = services.filter(|s| self.store.tally(&s.id).running > 0);
            Some(name_list(running.filter(|s| is_listed(s)).map(|s| &*s.name)))
                .filter(|n| !n.is_empty())
        };
        if let Some(Sign::Limit(ReachedLimit::Workers(_))) = sign {
            let stuck = self.suspects[index].service;
            let servers = names(&|server| {
                let mut all = connections_of(self.store, stuck, self.now);
                all.any(|(to, connections)| to.id == server.id && connections.open > 0)
            })?;
            return Some(format!(
                "{} has connections open to {servers}, which may be idle.",
                stuck.name
            ));
        }
        if sign.is_some() {
            return None;
        }
        let has_vitals = |s: &Service| socket_tables(self.store, s, self.now).next().is_some();
        let sentences = [
            Some("The cause is unknown.".to_owned()),
            names(&|s| self.has_read_log(s))
                .map(|names| format!("No error in {names} explains it.")),
            names(&has_vitals).map(|names| format!("No limit of {names} explains it.")),
            names(&|s| !has_vitals(s))
                .map(|names| format!("The connections and limits of {names} were not read.")),
        ];
        Some(Vec::from_iter(sentences.into_iter().flatten()).join(" "))
    }

    /// Names the other suspects that changed at the onset, or else the time of the last change.
    fn other_changes(&self, cause: usize) -> Option<String> {
        let services =
            || self.suspects.iter().filter(|s| !s.is_guess).map(|suspect| suspect.service);
        let cause = self.suspects[cause].service;
        let changed = services().filter(|s| s.id != cause.id && self.change_at_onset(s).is_some());
        let names = name_list(changed.map(|service| &*service.name));
        if !names.is_empty() {
            return Some(format!("{names} also changed at about the same time."));
        }
        let is_attempted_fix = |service: &&Service| {
            let times = self.store.spec_changed_at(service).zip(self.symptom.onset);
            times.is_some_and(|(at, onset)| at > onset.latest && at.age(self.now) < RECOVERY_TIME)
                && self.change_at_onset(service).is_none()
        };
        if let Some(service) = services().find(is_attempted_fix) {
            return Some(format!(
                "{} has just been changed. If that was the fix, the problem should clear within a minute.",
                service.name
            ));
        }
        let last = services().chain([cause]).filter_map(|s| self.store.spec_changed_at(s)).max()?;
        let last = format_moment(last, self.now);
        self.change_at_onset(cause).is_none().then(|| match self.suspects.len() {
            1 => format!("{} has not changed since {last}.", cause.name),
            _ => format!("None of these services has changed since {last}."),
        })
    }
}
