//! Decides what is to blame for a symptom. Blame passes from a client to a server only over a link,
//! and whatever merely happened at the same time is a lead.

use std::mem::discriminant;

use skep_base::sort::SharedSort;
use skep_cluster::{evidence::ReachedLimit, logs::ErrorKind};

use super::case::{Connection, MIN_WAITING, OnsetError, Peer, Sign, SuspectFacts};

const MAX_LEADS: usize = 3;

/// A cause, up to three leads, or nothing. Numbers are the indexes of suspects.
#[derive(Clone, Debug)]
pub(super) struct Verdict {
    /// The suspects from the symptom to the cause, or else to the deepest one that is
    /// known to fail.
    pub path: Vec<usize>,
    pub cause: Option<Sign>,
    pub leads: Vec<(usize, Sign)>,
}

/// The evidence that a client fails because of a server.
enum Link<'a> {
    NoTask(&'a Sign),
    Waiting(usize),
    /// The server's error names the client, or the client's error repeats it.
    ServerError(&'a OnsetError),
    /// The client's error names the server.
    ClientError(&'a OnsetError),
    /// The server's requests began to fail or to slow down together with those of the client.
    FailingRequests,
    /// The server has changed or reached a limit, and takes part in the failing requests.
    Change,
}

/// Judges the symptom of the first of the `suspects`.
pub(super) fn judge(suspects: &[SuspectFacts]) -> Verdict {
    let mut verdict = Judge { suspects, verdicts: vec![None; suspects.len()], callers: Vec::new() }
        .follow(0, None);
    verdict.leads.truncate(MAX_LEADS);
    verdict
}

struct Judge<'a> {
    suspects: &'a [SuspectFacts],
    /// The result for each suspect that a link has led to. Several clients can share a server.
    verdicts: Vec<Option<Verdict>>,
    /// The path that is being followed. Services can call each other in a cycle.
    callers: Vec<usize>,
}

impl<'a> Judge<'a> {
    /// Judges the suspect `index`, which has the symptom or to which `link` has led.
    fn follow(&mut self, index: usize, link: Option<Link<'a>>) -> Verdict {
        if let Some(Link::NoTask(absence)) = link {
            return Verdict::cause(index, absence.clone());
        }
        if let Some(known) = &self.verdicts[index] {
            return known.clone();
        }
        let onward = strongest(self.follow_links(index, index));
        let verdict = match (&self.suspects[index].change, &onward[..]) {
            (Some(change), _) => self.weigh_change(index, change, onward),
            (None, []) => self.judge_last(index, link),
            (None, [only]) => only.clone(),
            (None, _) => Verdict::leads(index, onward.into_iter().flat_map(Verdict::candidates)),
        };
        self.verdicts[index].insert(verdict).clone()
    }

    /// Returns a verdict for each link of `client`. `failing` is the last service that is known to
    /// fail. It is the client itself, unless the client passes requests on
    /// without logging anything.
    fn follow_links(&mut self, client: usize, failing: usize) -> Vec<Verdict> {
        let facts = &self.suspects[client];
        let outside = facts
            .outside
            .iter()
            .filter(|sign| client == failing || matches!(sign, Sign::LostPackets { .. }));
        let mut verdicts = Vec::from_iter(outside.map(|sign| Verdict::cause(client, sign.clone())));
        self.callers.push(client);
        for to in facts.servers.iter().filter(|to| !to.is_cut_off) {
            let server = &self.suspects[to.server];
            let may_pass_requests_on =
                !to.is_guess && server.client == Some(client) && !server.serves_requests;
            let found = match self.link(client, failing, to) {
                _ if self.callers.contains(&to.server) => continue,
                Some(link) => vec![self.follow(to.server, Some(link))],
                None if may_pass_requests_on => {
                    // A link behind a silent service shows that the failing requests
                    // pass through it.
                    let onward = self.follow_links(to.server, failing);
                    match server.change.as_ref().filter(|_| !onward.is_empty()) {
                        Some(change) => vec![self.weigh_change(to.server, change, onward)],
                        None => onward,
                    }
                }
                None => continue,
            };
            verdicts.extend(
                found.into_iter().map(|v| Verdict { path: [vec![client], v.path].concat(), ..v }),
            );
        }
        self.callers.pop();
        verdicts
    }

    /// Returns the strongest evidence that `failing` fails because of the server behind `to`.
    fn link(&self, client: usize, failing: usize, to: &Connection) -> Option<Link<'a>> {
        let errors = &self.suspects[failing].errors;
        let server = &self.suspects[to.server];
        let naming_error = errors.iter().find(|error| error.peer == Peer::Suspect(to.server));
        let is_named = naming_error.is_some();
        // If an error names one host, events in the other servers count as coincidences.
        let names_a_server = errors.iter().any(|error| error.is_about_server(&self.callers));
        let is_candidate = is_named || !(to.is_guess || names_a_server);

        // Behind a silent service, an absence can't explain an error that involves no server.
        let absence_fits = client == failing
            || errors.iter().all(OnsetError::involves_server)
            || self.suspects[client].errors.iter().any(|error| may_fail_to_reach(error, to));
        let has_just_left = is_candidate && server.is_newly_absent && absence_fits;
        if let Some(absence) = server.absence.as_ref().filter(|_| is_named || has_just_left) {
            return Some(Link::NoTask(absence));
        }
        if is_candidate && to.waiting >= MIN_WAITING {
            return Some(Link::Waiting(to.waiting));
        }
        if let Some(error) = server.errors.iter().find(|e| concerns_client(e, client, errors, to)) {
            return Some(Link::ServerError(error));
        }
        if let Some(error) = naming_error {
            return Some(Link::ClientError(error));
        }
        if is_candidate && (server.fails_requests || server.slowdown.is_some()) {
            return Some(Link::FailingRequests);
        }
        let is_client_silent = errors.iter().all(|error| error.is_warning);
        let fails_with_client = server.errors.iter().any(|e| e.is_simultaneous && !e.is_warning);
        let has_bad_change =
            server.change.is_some() && (to.authorizes_requests || fails_with_client);
        (is_candidate && is_client_silent && has_bad_change).then_some(Link::Change)
    }

    /// Decides between the `change` in a failing service and the `onward` verdicts on its servers.
    fn weigh_change(&self, index: usize, change: &Sign, onward: Vec<Verdict>) -> Verdict {
        let overrules = |verdict: &&Verdict| match &verdict.cause {
            // A deploy often covers a whole stack.
            // A 5xx status puts the fault on the server's side.
            Some(Sign::Changed(_)) => self.suspects[verdict.end()].fails_requests,
            cause => cause.as_ref().is_some_and(Sign::is_absence),
        };
        if let Some(verdict) = onward.iter().find(overrules) {
            return verdict.clone();
        }
        let mut rivals = Vec::from_iter(onward.into_iter().flat_map(Verdict::candidates));
        rivals.retain(|(_, sign)| sign.is_independent_of_client());
        // A server that lacks resources or an outside host may be the cause even without a link.
        if rivals.is_empty() && matches!(change, Sign::Changed(_)) {
            rivals = self.coincidences(index);
            rivals.retain(|(_, sign)| sign.is_exhaustion() || sign.is_outside_outage());
        }
        if rivals.is_empty() {
            Verdict::cause(index, change.clone())
        } else {
            Verdict::leads(index, [(index, change.clone())].into_iter().chain(rivals))
        }
    }

    /// Judges a service from which no link leads on, and whose state has not changed.
    fn judge_last(&self, index: usize, link: Option<Link<'_>>) -> Verdict {
        let facts = &self.suspects[index];
        // A service that only waits for its server has busy workers and an empty pool too.
        let may_be_waiting = facts.servers.iter().any(|to| to.waiting > 0 || to.may_wait);
        let backlog = facts.backlog.map(|queued| Sign::Limit(ReachedLimit::Workers(queued)));
        if let Some(release) = facts.leaking_release.clone().filter(|_| !may_be_waiting) {
            return Verdict::cause(index, Sign::Changed(release));
        }
        // A service's own error shows how it fails, but not why.
        let has_own_error = facts.errors.iter().any(|error| !error.is_warning);
        let sign = match link {
            _ if facts.odd_replica.is_some() => facts.odd_replica.clone(),
            Some(Link::Waiting(count)) => Some(Sign::Unresponsive(count)),
            Some(Link::ServerError(error)) => Some(Sign::Logged(error.clone())),
            Some(Link::ClientError(error)) => match error.stated.kind {
                // The client may never have reached the server, which seems to be working.
                kind @ Some(
                    ErrorKind::NameNotResolved
                    | ErrorKind::ConnectionRefused
                    | ErrorKind::ConnectionFailed,
                ) => {
                    return Verdict {
                        path: Vec::new(),
                        cause: None,
                        leads: vec![(index, Sign::Named(kind))],
                    };
                }
                kind => Some(Sign::Named(kind)),
            },
            _ if has_own_error => None,
            Some(Link::FailingRequests) if facts.slowdown.is_some() => {
                facts.slowdown.map(Sign::Slow)
            }
            _ => backlog.clone().filter(|_| !may_be_waiting),
        };
        let leads = self.coincidences(index);
        // An error may come from a server that it doesn't name, so a change there leaves the
        // question open.
        let lacks_server = facts.errors.iter().any(OnsetError::involves_server);
        let is_rival = |(at, sign): &(usize, Sign)| {
            sign.is_independent_of_client()
                && facts.servers.iter().any(|to| to.server == *at && (lacks_server || !to.is_guess))
        };
        match sign {
            Some(sign) if !leads.iter().any(is_rival) => Verdict::cause(index, sign),
            _ => Verdict::leads(index, leads.into_iter().chain(backlog.map(|sign| (index, sign)))),
        }
    }

    /// Returns what happened at the onset in the suspect `index` and behind it, with errors last.
    fn coincidences(&self, index: usize) -> Vec<(usize, Sign)> {
        let mut queue = vec![index];
        let mut position = 0;
        let mut leads = Vec::new();
        while let Some(&at) = queue.get(position) {
            let facts = &self.suspects[at];
            let absence = facts.absence.clone().filter(|_| facts.is_newly_absent);
            let mut errors = facts.errors.iter().cloned().map(Sign::Logged);
            let exhaustion = errors.clone().find(Sign::is_exhaustion);
            let outage = facts.outside.iter().find(|sign| sign.is_outside_outage()).cloned();
            let change = facts.change.clone();
            let hint = facts.hint.clone();
            let signs = [absence, outage, change, exhaustion, hint, errors.next()];
            let is_lead = |sign: &Sign| at != index || !matches!(sign, Sign::Logged(_));
            leads.extend(signs.into_iter().flatten().find(is_lead).map(|sign| (at, sign)));
            for to in facts.servers.iter().filter(|to| !self.callers.contains(&to.server)) {
                leads.extend(
                    (to.waiting > 0).then_some((to.server, Sign::Unresponsive(to.waiting))),
                );
                queue.extend((!queue.contains(&to.server)).then_some(to.server));
            }
            position += 1;
        }
        leads.shared_sort_by_key(|(_, sign)| matches!(sign, Sign::Logged(_)));
        leads
    }
}

/// Returns true if `error` is a failure to connect that accompanies the symptom, and names no host
/// other than the server behind `to`.
fn may_fail_to_reach(error: &OnsetError, to: &Connection) -> bool {
    error.is_simultaneous
        && error.stated.is_connection_failure()
        && [Peer::None, Peer::Suspect(to.server)].contains(&error.peer)
}

/// Returns true if a server's `error` is about the suspect `client`, which has the `client_errors`.
fn concerns_client(
    error: &OnsetError,
    client: usize,
    client_errors: &[OnsetError],
    to: &Connection,
) -> bool {
    let names_client = error.peer == Peer::Suspect(client);
    if to.is_guess {
        // A neighbor may really be a client, or may log the same text about a shared server.
        return names_client && error.is_simultaneous && !error.stated.is_connection_failure();
    }
    names_client || client_errors.iter().any(|own| own.has_same_text(error))
}

/// Keeps one verdict for each cause. A cause that a client can't have produced displaces a logged
/// error, and any cause displaces a verdict without one.
fn strongest(mut verdicts: Vec<Verdict>) -> Vec<Verdict> {
    let strength = |verdict: &Verdict| verdict.cause.as_ref().map(Sign::is_independent_of_client);
    let best = verdicts.iter().map(strength).max();
    verdicts.retain(|verdict| Some(strength(verdict)) == best);
    verdicts.shared_sort_by_key(|verdict| verdict.path.len());
    let mut distinct: Vec<Verdict> = Vec::new();
    for verdict in verdicts {
        distinct.extend(
            (!distinct.iter().any(|known| known.has_same_cause(&verdict))).then_some(verdict),
        );
    }
    distinct
}

impl Verdict {
    fn cause(index: usize, sign: Sign) -> Self {
        Self { path: vec![index], cause: Some(sign), leads: Vec::new() }
    }

    fn leads(index: usize, leads: impl Iterator<Item = (usize, Sign)>) -> Self {
        Self { path: vec![index], cause: None, leads: leads.collect() }
    }

    pub fn end(&self) -> usize {
        self.path.last().copied().unwrap_or(0)
    }

    fn candidates(self) -> Vec<(usize, Sign)> {
        let end = self.end();
        self.cause.map_or(self.leads, |sign| vec![(end, sign)])
    }

    fn has_same_cause(&self, other: &Self) -> bool {
        self.cause.as_ref().zip(other.cause.as_ref()).is_some_and(|(a, b)| {
            a.is_same_outside(b) || self.end() == other.end() && discriminant(a) == discriminant(b)
        })
    }
}
