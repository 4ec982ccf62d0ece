//! Answers requests for evidence, as the collector would.

use skep::{
    cluster::{
        Delta, Store, Task, Timestamp,
        evidence::{LogTail, Reading, TaskOutput},
        hosts::HostReading,
    },
    session::{Command, Event},
    triage::{
        Thresholds,
        evidence::{Depth, EvidenceRequest, Investigation, Situation},
        problems,
    },
    ui::Effect,
};

use super::{
    cluster_fixture::{NOW, ago},
    driver::Driver,
};

/// Returns the requests for evidence in `command`.
pub fn requests_in(command: &Command) -> Vec<EvidenceRequest> {
    match command {
        Command::Collect(batch) => batch.requests.clone(),
        _ => Vec::new(),
    }
}

/// Runs a round as a command does, with `respond` in place of the collector. Returns its requests.
pub fn investigate(
    store: &mut Store,
    depth: &Depth,
    respond: impl FnMut(&Store, &EvidenceRequest) -> Option<Delta>,
) -> Vec<EvidenceRequest> {
    investigate_at(store, depth, NOW, respond)
}

pub fn investigate_at(
    store: &mut Store,
    depth: &Depth,
    now: Timestamp,
    mut respond: impl FnMut(&Store, &EvidenceRequest) -> Option<Delta>,
) -> Vec<EvidenceRequest> {
    let mut investigation = Investigation::default();
    let mut requests = Vec::new();
    investigation.start(depth.clone(), depth.time_limit(), now);
    while investigation.progress(now).is_some() {
        let problems = &problems(store, now, &Thresholds::default());
        let situation = Situation { store, problems, now, is_accessible: &|_| false };
        for request in investigation.next_requests(&situation).into_iter().flat_map(|b| b.requests)
        {
            investigation.record(&request.key());
            respond(store, &request).into_iter().for_each(|delta| store.apply(delta, now));
            requests.push(request);
        }
    }
    requests
}

/// Returns the evidence that the log of `task` ends with `lines`.
pub fn output_of(task: &Task, lines: &[&str]) -> Delta {
    let lines = Vec::from_iter(lines.iter().map(|line| (ago(12), (*line).to_owned())));
    Delta::Evidence(Reading::TaskOutput(
        TaskOutput { task: task.clone(), tail: Ok(LogTail::new(&lines)) }.into(),
    ))
}

/// Responds with `lines` to a request for the end of a log, and with no finding to any other.
pub fn response(request: &EvidenceRequest, lines: &[&str]) -> Event {
    let delta = match request {
        EvidenceRequest::TaskOutput(task) => Some(output_of(task, lines)),
        EvidenceRequest::Host(query) => Some(Delta::Evidence(Reading::Host(
            query.node.id.clone(),
            HostReading::Contents(Default::default()).into(),
        ))),
        _ => None,
    };
    Event::Evidence((request.key(), delta).into())
}

impl Driver {
    /// Returns the requests for evidence so far, and removes them from the effects.
    pub fn take_evidence_requests(&mut self) -> Vec<EvidenceRequest> {
        let mut requests = Vec::new();
        self.effects.retain_mut(|effect| {
            let Effect::Session(_, Command::Collect(batch)) = effect else { return true };
            requests.append(&mut batch.requests);
            false
        });
        requests
    }

    /// Answers all requests with [`response`], including those that follow from the responses.
    /// Returns the number of logs that were read.
    pub fn respond_with_log(&mut self, lines: &[&str]) -> usize {
        let mut logs = 0;
        while let requests @ [_, ..] = &self.take_evidence_requests()[..] {
            for request in requests {
                logs += usize::from(matches!(request, EvidenceRequest::TaskOutput(_)));
                self.send(response(request, lines));
            }
        }
        logs
    }
}
