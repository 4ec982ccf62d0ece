//! Replays the lists and logs of real applications, and checks the first screen of `why`.
//!
//! `tests/bench/diagnosis/pack` writes the recording. A replay opens no connection. It has no
//! measurements of the hosts, so the faults that only sockets show are left out.

use std::{collections::HashMap, io::Read, sync::LazyLock};

use regex::Regex;
use serde_json::Value;
use skep::{
    cluster::{
        Delta, ListId, ListScope, Store, TaskId, Timestamp,
        evidence::{LogTail, Reading, TaskOutput},
        hosts::HostReading,
        logs::{CRASH_LOG_LINES, ErrorGrouper, RawLine},
        sites::{RequestError, Response},
    },
    engine::{
        EventReader, LogReader, ServiceReader, TaskReader, decode_configs, decode_networks,
        decode_nodes, decode_secrets,
    },
    triage::{
        Context, Thresholds,
        evidence::{Depth, EvidenceRequest, Scope},
        explain::why::{Explanation, Target},
        facts::errors::{ErrorQuery, ErrorTally, LogScan, TaskLog},
        problems,
    },
};

use crate::support::{cluster_fixture::cluster, evidence_fixture::investigate_at};

#[derive(Default)]
struct Recording {
    cases: HashMap<String, Vec<u8>>,
    logs: HashMap<String, Vec<RawLine>>,
}

static RECORDING: LazyLock<Recording> = LazyLock::new(|| {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/fixtures/incidents.tar.gz");
    let mut archive =
        tar::Archive::new(flate2::read::GzDecoder::new(std::fs::File::open(path).unwrap()));
    let mut recording = Recording::default();
    for mut entry in archive.entries().unwrap().map(Result::unwrap) {
        let name = entry.path().unwrap().display().to_string();
        let mut bytes = Vec::new();
        entry.read_to_end(&mut bytes).unwrap();
        if bytes.starts_with(b"{") {
            recording.cases.insert(name, bytes);
        } else {
            let (frames, _) = LogReader::default().feed(&bytes);
            recording.logs.insert(name, frames.into_iter().map(RawLine::from).collect());
        }
    }
    recording
});

fn load(case: &Value, now: Timestamp) -> Store {
    let list = |name: &str| case[name].to_string().into_bytes();
    let id = ListId(1);
    let mut store = Store::default();
    let mut info = cluster().manager("m1").info();
    info.manager_id = case["manager"].as_str().unwrap().into();
    for delta in [
        Delta::Cluster(info),
        Delta::Nodes(decode_nodes(&list("nodes")).unwrap().items),
        Delta::Services(ServiceReader::default().read(&list("services")).unwrap().items),
        Delta::TasksBegin(id, ListScope::All),
        Delta::Tasks(id, TaskReader::default().feed(&list("tasks")).unwrap()),
        Delta::TasksEnd(id),
        Delta::Networks(decode_networks(&list("networks")).unwrap().items),
        Delta::Secrets(decode_secrets(&list("secrets")).unwrap().items),
        Delta::Configs(decode_configs(&list("configs")).unwrap().items),
    ] {
        store.apply(delta, now);
    }
    let events = String::from_iter(
        case["events"].as_array().unwrap().iter().map(|event| format!("{event}\n")),
    );
    store.replay_events(&EventReader::default().feed(events.as_bytes()).unwrap());
    store
}

fn lines_of(task: &TaskId, since: Option<Timestamp>, until: Timestamp) -> Vec<&'static RawLine> {
    let period = since.map_or(0, Timestamp::nanos)..=until.nanos();
    let all = RECORDING.logs.get(task.as_str()).into_iter().flatten();
    all.filter(|line| period.contains(&line.at)).collect()
}

fn scan(query: &ErrorQuery, log: &TaskLog) -> LogScan {
    let (start, end) = query.period.clone().into_inner();
    let mut grouper = ErrorGrouper::new(start.nanos()..=end.nanos()).with_all_levels();
    let lines = lines_of(&log.task, log.since, log.until.unwrap_or(end));
    lines.iter().for_each(|line| grouper.push(line));
    let [oldest, newest] =
        [lines.first(), lines.last()].map(|line| Some(Timestamp::from_nanos(line?.at)));
    LogScan { groups: grouper.finish(), oldest, newest, ..LogScan::default() }
}

fn respond(case: &Value, request: &EvidenceRequest, now: Timestamp) -> Option<Reading> {
    Some(match request {
        EvidenceRequest::RecentErrors(query) | EvidenceRequest::EarlierErrors(query) => {
            let mut tally = ErrorTally::new(query);
            query.logs.iter().for_each(|log| tally.add(log, scan(query, log)));
            tally
                .baseline_logs()
                .iter()
                .for_each(|log| tally.add_to_baseline(log, scan(query, log)));
            Reading::RecentErrors(tally.finish().into_evidence())
        }
        EvidenceRequest::TaskOutput(task) => {
            let all = lines_of(&task.id, None, now);
            let last = all[all.len().saturating_sub(CRASH_LOG_LINES)..].iter();
            let lines = last.map(|l| {
                (Timestamp::from_nanos(l.at), String::from_utf8_lossy(&l.text).into_owned())
            });
            let tail = Ok(LogTail::new(&Vec::from_iter(lines)));
            Reading::TaskOutput(TaskOutput { task: task.clone(), tail }.into())
        }
        EvidenceRequest::Site(query) => {
            let (status, content_length): (Option<u16>, _) =
                serde_json::from_value(case["sites"].get(&query.site.address)?.clone()).unwrap();
            let response =
                status.map(|status| Response { status, content_length, ..Response::default() });
            Reading::Site(query.site.address.clone(), response.ok_or(RequestError::TimedOut))
        }
        EvidenceRequest::Host(query) => {
            Reading::Host(query.node.id.clone(), HostReading::Contents(Default::default()).into())
        }
        _ => return None,
    })
}

/// Returns the answer to the case `name`, and what a terminal of 80x24 shows of it.
#[allow(clippy::print_stdout, reason = "a failed test shows the screen")]
fn replay(name: &str) -> (Explanation, String) {
    let case: Value = serde_json::from_slice(&RECORDING.cases[&name.replace('_', "-")]).unwrap();
    let now = Timestamp::parse(case["now"].as_str().unwrap()).unwrap();
    let thresholds = Thresholds::default();
    let mut store = load(&case, now);
    investigate_at(&mut store, &Depth::Full(Scope::default()), now, |_, request| {
        respond(&case, request, now).map(Delta::Evidence)
    });
    let cx = Context::new(&store, now, &thresholds);
    let found = problems(&store, now, &thresholds);
    let answer = Explanation::new(&cx, &found, &Target::Cluster, Scope::default(), None);
    let screen =
        String::from_iter(answer.lines(80).into_iter().take(24).map(|(_, line)| line + "\n"));
    println!("{name}\n{screen}");
    (answer, Vec::from_iter(screen.split_whitespace()).join(" "))
}

fn assert_shown(name: &str, facts: &[&str], may_change: &str) {
    let (answer, screen) = replay(name);
    for fact in facts {
        assert!(Regex::new(fact).unwrap().is_match(&screen), "the screen lacks {fact}");
    }
    for step in
        answer.chains.iter().flat_map(|chain| &chain.next_steps).filter(|step| step.fix.is_some())
    {
        assert!(
            step.command.as_ref().unwrap().split(' ').any(|word| word == may_change),
            "{step:?}"
        );
    }
}

/// Each fault has the patterns of its decisive facts, and the only service that a fix may change.
macro_rules! faults {
    ($($name:ident: $facts:expr, $may_change:literal;)*) => {$(
        #[test]
        fn $name() {
            assert_shown(stringify!($name), &$facts, $may_change);
        }
    )*};
}

faults! {
    id_overflow: ["orders_api", "Out of range"], "";
    grant_lost: ["data_postgres", "permission denied for table"], "";
    broker_alarm: ["orders_mq", "disk"], "";
    migration_queued: ["tracker_migrate", "ALTER TABLE"], "";
    cert_expired: ["orders_pricing", "Expired|NotAfter"], "";
    deploy_then_owner: ["git_gitea", "permission denied|dubious ownership"], "";
    poison_message: ["orders_worker", "not valid JSON"], "";
    release_leaks: ["orders/api:2.1", "Connection is not available"], "orders_api";
    two_faults: ["git_caddy", "3001", "ACCESS.REFUSED|invalid credentials"], "git_caddy";
    snapshot_fails: ["git_cache", "MISCONF|RDB|Background sav"], "";
    router_copied: ["docs_web", "multiple times|same|both|also"], "docs_web";
    login_server_down: ["git_gitea", "2525", "refused"], "";
    vhost_missing: ["orders_worker", "AMQP_URL|vhost"], "orders_worker";
    alias_shared: ["wiki_cache", "NOAUTH"], "wiki_cache";
    past_query_quota: ["orders_api", "has exceeded"], "";
}

#[test]
fn harmless_situations_are_no_problem() {
    for name in ["calm_deploy", "calm_scanner", "calm_restart", "calm_login_wall", "calm_batch"] {
        assert_eq!(replay(name).0.severity(), None, "{name}");
    }
}
