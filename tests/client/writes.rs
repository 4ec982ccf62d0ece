//! How the outcome of a write is determined from the engine's response and from reading the object
//! back. A scripted engine simulates each way in which a response can be lost.

use std::sync::{Arc, Mutex};

use serde_json::{Value, json};
use skep::{
    action::{
        audit::Audit,
        execute::{Executor, Outcome, StepEvent},
        plan::{Change, Confirm, Confirmation, Document, NodeChange, Plan, ScaleTo},
    },
    cluster::Store,
    commands::permit,
    connect::{Connector, Endpoint},
    engine::Engine,
    grant::ClusterNo,
};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

/// A scripted response.
#[derive(Clone, Debug)]
enum Answer {
    Says(u16, String),
    /// Closes the connection without responding.
    Cut,
    /// Closes the connection partway through the response body.
    Half,
    /// Never responds.
    Never,
}

/// Returns the confirmation that `plan` requires.
fn yes(plan: &Plan) -> Confirmation {
    match &plan.confirm {
        Confirm::Yes => Confirmation::Yes,
        Confirm::Type(word) => Confirmation::Typed(word.clone()),
    }
}

fn says(status: u16, body: impl ToString) -> Answer {
    Answer::Says(status, body.to_string())
}

fn fault(status: u16, message: &str) -> Answer {
    says(status, json!({ "message": message }))
}

/// An engine that replays scripted responses to writes and to reads. The last response in each
/// script is repeated for all later requests.
struct Scripted {
    engine: Engine,
    asked: Arc<Mutex<Vec<String>>>,
    _dir: tempfile::TempDir,
    audit: std::path::PathBuf,
    /// The ID of the Swarm that the plan was made for.
    swarm: &'static str,
    /// The errors that were reported while writing the audit log.
    unrecorded: Mutex<Vec<String>>,
}

impl Scripted {
    fn new(writes: &[Answer], reads: &[Answer]) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let socket = dir.path().join("d.sock");
        let listener = tokio::net::UnixListener::bind(&socket).unwrap();
        let asked: Arc<Mutex<Vec<String>>> = Arc::default();
        let answers = Arc::new(Mutex::new((writes.to_vec(), reads.to_vec())));
        let log = Arc::clone(&asked);
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                tokio::spawn(serve(stream, Arc::clone(&log), Arc::clone(&answers)));
            }
        });
        let endpoint = Endpoint::parse(&format!("unix://{}", socket.display()), None).unwrap();
        let engine = Engine::new(Connector::new(endpoint));
        let audit = dir.path().join("audit.jsonl");
        Self { engine, asked, _dir: dir, audit, swarm: "test", unrecorded: Mutex::default() }
    }

    /// Plans and applies `change`. Returns the outcome and the number of writes sent.
    async fn carry_out(&self, document: &Value, change: Change) -> (Outcome, usize) {
        let document = match &change {
            Change::Node(_) => Document::read_node(document).unwrap(),
            _ => Document::read(document).unwrap(),
        };
        let plan = Plan::new(ClusterNo(0), &[document], &change, &Store::default());
        assert!(plan.refused.is_empty(), "{:?}", plan.refused);
        let answer = yes(&plan);
        let grant = permit(ClusterNo(0), false, false).unwrap();
        let approved = plan.approve(&grant, &answer).unwrap();
        let audit = Audit::new(self.audit.clone(), "ops@test".into());
        let executor = Executor::new(&self.engine, &grant, audit, self.swarm.into());
        let mut outcomes = Vec::new();
        let mut unrecorded = Vec::new();
        let told = |_: &_, told| match told {
            StepEvent::Unrecorded(why) => unrecorded.push(why),
            StepEvent::Ended(outcome) => outcomes.push(outcome),
        };
        executor.carry_out(&approved, std::future::pending(), told).await;
        assert_eq!(outcomes.len(), 1);
        self.unrecorded.lock().unwrap().extend(unrecorded);
        let asked = self.asked.lock().unwrap();
        assert!(
            asked.iter().all(|a| a.split(' ').nth(1).unwrap().starts_with("/v1.")),
            "{asked:?}"
        );
        let written = asked.iter().filter(|a| !a.starts_with("GET ")).count();
        (outcomes.remove(0), written)
    }
}

async fn serve(
    mut stream: tokio::net::UnixStream,
    asked: Arc<Mutex<Vec<String>>>,
    answers: Arc<Mutex<(Vec<Answer>, Vec<Answer>)>>,
) {
    let mut heard = Vec::new();
    loop {
        let head = loop {
            if let Some(end) = heard.windows(4).position(|w| w == b"\r\n\r\n") {
                break end + 4;
            }
            match stream.read_buf(&mut heard).await {
                Ok(0) | Err(_) => return,
                Ok(_) => {}
            }
        };
        let text = String::from_utf8_lossy(&heard[..head]).to_lowercase();
        let length = text.split("content-length:").nth(1).and_then(|t| t.lines().next());
        let length: usize = length.map_or(0, |t| t.trim().parse().unwrap());
        while heard.len() < head + length {
            stream.read_buf(&mut heard).await.unwrap();
        }
        let line = String::from_utf8_lossy(&heard[..head]).lines().next().unwrap().to_owned();
        let body: Vec<u8> = heard.drain(..head + length).skip(head).collect();
        let line = format!("{line} {}", String::from_utf8_lossy(&body));
        let answer = if line.contains("/info ") {
            says(200, json!({ "Swarm": { "Cluster": { "ID": "test" } } }))
        } else {
            let mut answers = answers.lock().unwrap();
            let list = if line.starts_with("GET ") { &mut answers.1 } else { &mut answers.0 };
            if list.len() > 1 { list.remove(0) } else { list[0].clone() }
        };
        asked.lock().unwrap().push(line);
        match answer {
            Answer::Cut => return,
            Answer::Never => std::future::pending().await,
            Answer::Half => {
                let half = b"HTTP/1.1 200 OK\r\nContent-Length: 100\r\n\r\n{\"Warn";
                let _ = stream.write_all(half).await;
                return;
            }
            Answer::Says(status, body) => {
                let head = format!("HTTP/1.1 {status} X\r\nContent-Length: {}\r\n\r\n", body.len());
                let _ = stream.write_all(format!("{head}{body}").as_bytes()).await;
            }
        }
    }
}

fn service(version: u64, replicas: u64) -> Value {
    json!({ "ID": "s1", "Version": { "Index": version }, "Spec": {
        "Name": "web", "TaskTemplate": { "ContainerSpec": { "Image": "app:1" } },
        "Mode": { "Replicated": { "Replicas": replicas } }, "Unknown": [1] } })
}

fn node(version: u64) -> Value {
    json!({ "ID": "n1", "Version": { "Index": version }, "Description": { "Hostname": "node1" },
        "Spec": { "Role": "worker", "Availability": "drain" }, "Status": { "State": "down" } })
}

/// Returns every kind of response that leaves the outcome of a write unknown.
fn lost() -> Vec<Answer> {
    let rpc = |rest: &str| fault(500, &format!("rpc error: code = {rest}"));
    vec![
        rpc("Unknown desc = raft: lost leader status"),
        rpc("Unavailable desc = transport is closing"),
        rpc("Unavailable desc = error reading from server: EOF"),
        rpc("Canceled desc = context canceled"),
        rpc("Aborted desc = x"),
        rpc("DeadlineExceeded desc = context deadline exceeded"),
        rpc("Unknown desc = The swarm does not have a leader."),
        fault(500, "something"),
        says(502, "<html>Bad Gateway</html>"),
        says(503, "<html>No server is available</html>"),
        says(504, ""),
        // The responses below can't be rejections by the engine, which always sends JSON errors.
        says(301, ""),
        says(307, "<html>Moved</html>"),
        says(400, "<html>Bad Request</html>"),
        says(404, "<html>Not Found</html>"),
        says(408, "<html>Request Timeout</html>"),
        says(413, "too large"),
        says(429, "<html>Too Many Requests</html>"),
        fault(429, "slow down"),
        // These exceed the size limit for responses.
        says(200, "[".repeat(600_000)),
        says(500, "x".repeat(2 << 20)),
        Answer::Cut,
        Answer::Half,
    ]
}

#[tokio::test(flavor = "multi_thread")]
async fn write_with_a_lost_response_is_read_back_and_never_resent() {
    let scale = || Change::Scale(ScaleTo::Exactly(5));
    for answer in lost() {
        let done = Scripted::new(std::slice::from_ref(&answer), &[says(200, service(8, 5))]);
        let (outcome, written) = done.carry_out(&service(7, 2), scale()).await;
        assert!(matches!(&outcome, Outcome::Taken { version: 8, .. }), "{answer:?}: {outcome:?}");
        assert_eq!(written, 1, "{answer:?}");

        let not_yet = Scripted::new(std::slice::from_ref(&answer), &[says(200, service(7, 2))]);
        let (outcome, written) = not_yet.carry_out(&service(7, 2), scale()).await;
        assert!(matches!(outcome, Outcome::Unknown(_)), "{answer:?}: {outcome:?}");
        assert_eq!(written, 1, "{answer:?}");

        let other = Scripted::new(std::slice::from_ref(&answer), &[says(200, service(9, 3))]);
        let (outcome, _) = other.carry_out(&service(7, 2), scale()).await;
        assert!(
            matches!(&outcome, Outcome::Unknown(why) if why.contains("has since changed")),
            "{answer:?}: {outcome:?}"
        );
    }
}

/// A success response could come from a proxy.
#[tokio::test(flavor = "multi_thread")]
async fn write_succeeds_only_if_reading_back_confirms_it() {
    let warned = says(200, json!({ "Warnings": ["image is not pinned"] }));
    let engine = Scripted::new(&[warned], &[says(200, service(8, 5))]);
    let (outcome, _) = engine.carry_out(&service(7, 2), Change::Scale(ScaleTo::Exactly(5))).await;
    let warnings = vec!["image is not pinned".to_owned()];
    assert_eq!(outcome, Outcome::Taken { version: 8, warnings });
    let yes = [says(200, "{}"), says(200, "<html>log in</html>"), says(200, ""), says(204, "")];
    let looks = yes.map(async |answer| {
        let outcome_with = async |document: Value| {
            let writes = std::slice::from_ref(&answer);
            let engine = Scripted::new(writes, &[says(200, document)]);
            let change = Change::Scale(ScaleTo::Exactly(5));
            let (outcome, written) = engine.carry_out(&service(7, 2), change).await;
            assert_eq!(written, 1, "{answer:?}");
            (outcome, std::fs::read_to_string(&engine.audit).unwrap())
        };
        let (outcome, audit) = outcome_with(service(8, 5)).await;
        assert_eq!(outcome, Outcome::Taken { version: 8, warnings: vec![] }, "{answer:?}");
        assert!(audit.contains("\"taken\""), "{audit}");
        for (document, said) in [
            (service(7, 2), "the service is unchanged"),
            (service(8, 2), "the service is unchanged"),
            (service(9, 3), "replicas 5 → 3"),
        ] {
            let (outcome, audit) = outcome_with(document).await;
            assert!(
                matches!(&outcome, Outcome::Unknown(why) if why.contains(said)),
                "{answer:?}: {said}: {outcome:?}"
            );
            assert!(audit.contains("\"unknown\"") && !audit.contains("\"taken\""), "{audit}");
        }
        let remove = || Change::Node(NodeChange::Remove);
        let still = Scripted::new(std::slice::from_ref(&answer), &[says(200, node(7))]);
        let (outcome, _) = still.carry_out(&node(7), remove()).await;
        assert!(matches!(outcome, Outcome::Unknown(_)), "{answer:?}: {outcome:?}");
        let gone = fault(404, "node n1 not found");
        let gone = Scripted::new(std::slice::from_ref(&answer), &[gone]);
        let (outcome, _) = gone.carry_out(&node(7), remove()).await;
        assert!(matches!(outcome, Outcome::Taken { .. }), "{answer:?}: {outcome:?}");
    });
    // Run the cases concurrently. Each waits several seconds in case the object still changes.
    futures_util::future::join_all(looks).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn proxy_error_page_does_not_mean_that_an_object_was_removed() {
    let page = says(404, "<html>Not Found</html>");
    let engine = Scripted::new(&[says(200, "")], std::slice::from_ref(&page));
    let (outcome, _) = engine.carry_out(&node(7), Change::Node(NodeChange::Remove)).await;
    assert!(matches!(outcome, Outcome::Unknown(_)), "{outcome:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn version_conflict_is_read_back_before_reporting_the_outcome() {
    let stale = fault(500, "rpc error: code = Unknown desc = update out of sequence");
    let change = || Change::Scale(ScaleTo::Exactly(5));
    // A proxy sent the request twice, and the first copy was applied.
    let done = Scripted::new(std::slice::from_ref(&stale), &[says(200, service(8, 5))]);
    let (outcome, written) = done.carry_out(&service(7, 2), change()).await;
    assert!(
        matches!(&outcome, Outcome::Taken { version: 8, warnings } if warnings.len() == 1),
        "{outcome:?}"
    );
    assert_eq!(written, 1);
    let unread = Scripted::new(std::slice::from_ref(&stale), &[Answer::Cut]);
    let (outcome, _) = unread.carry_out(&service(7, 2), change()).await;
    assert!(matches!(outcome, Outcome::Unknown(_)), "{outcome:?}");
    let gone = Scripted::new(&[stale], &[fault(404, "service s1 not found")]);
    let (outcome, _) = gone.carry_out(&service(7, 2), change()).await;
    assert!(matches!(&outcome, Outcome::Outdated(why) if why.contains("removed")), "{outcome:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn failed_read_back_is_retried() {
    let no_leader =
        fault(500, "rpc error: code = Unknown desc = The swarm does not have a leader.");
    let reads = [no_leader.clone(), Answer::Cut, says(200, service(8, 5))];
    let engine = Scripted::new(&[no_leader], &reads);
    let change = Change::Scale(ScaleTo::Exactly(5));
    let (outcome, written) = engine.carry_out(&service(7, 2), change).await;
    assert!(matches!(outcome, Outcome::Taken { version: 8, .. }), "{outcome:?}");
    assert_eq!(written, 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn definite_rejection_is_reported_without_reading_back() {
    let clear = [
        fault(400, "invalid reference format"),
        fault(404, "service s1 not found"),
        fault(409, "name conflicts with an existing object"),
        fault(500, "rpc error: code = InvalidArgument desc = no such mode"),
        fault(503, "This node is not a swarm manager. Worker nodes can't be used …"),
        says(403, "<html>Forbidden</html>"),
    ];
    for answer in clear {
        // Reading back would wrongly show the write as applied.
        let engine = Scripted::new(std::slice::from_ref(&answer), &[says(200, service(8, 5))]);
        let change = Change::Scale(ScaleTo::Exactly(5));
        let (outcome, written) = engine.carry_out(&service(7, 2), change).await;
        assert!(matches!(outcome, Outcome::Refused(_)), "{answer:?}: {outcome:?}");
        assert_eq!(written, 1, "{answer:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn node_removal_with_a_lost_response_is_verified_by_reading_back() {
    let gone = fault(404, "node n1 not found");
    for answer in lost() {
        let engine = Scripted::new(std::slice::from_ref(&answer), std::slice::from_ref(&gone));
        let (outcome, written) = engine.carry_out(&node(7), Change::Node(NodeChange::Remove)).await;
        assert!(matches!(outcome, Outcome::Taken { .. }), "{answer:?}: {outcome:?}");
        assert_eq!(written, 1, "{answer:?}");
        let still = Scripted::new(std::slice::from_ref(&answer), &[says(200, node(7))]);
        let (outcome, _) = still.carry_out(&node(7), Change::Node(NodeChange::Remove)).await;
        assert!(matches!(outcome, Outcome::Unknown(_)), "{answer:?}: {outcome:?}");
    }
}

/// The engine now belongs to a different Swarm than the one that the plan was made for.
#[tokio::test(flavor = "multi_thread")]
async fn nothing_is_written_to_another_swarm() {
    let mut engine = Scripted::new(&[says(200, "{}")], &[says(200, service(8, 5))]);
    engine.swarm = "of-before";
    let (outcome, written) =
        engine.carry_out(&service(7, 2), Change::Scale(ScaleTo::Exactly(5))).await;
    let is_told =
        matches!(&outcome, Outcome::Refused(why) if why.contains("a different Swarm (test)"));
    assert!(is_told && written == 0, "{outcome:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn conflict_is_retried_only_if_the_spec_is_unchanged() {
    let stale = fault(500, "rpc error: code = Unknown desc = update out of sequence");
    let change = || Change::Scale(ScaleTo::Exactly(5));
    // Only the version changed, because the engine recorded the progress of an update.
    let moved = Scripted::new(
        &[stale.clone(), stale.clone(), says(200, "{}")],
        &[says(200, service(8, 2)), says(200, service(9, 2)), says(200, service(10, 5))],
    );
    let (outcome, written) = moved.carry_out(&service(7, 2), change()).await;
    assert_eq!(outcome, Outcome::Taken { version: 10, warnings: vec![] });
    assert_eq!(written, 3);
    let asked = moved.asked.lock().unwrap().join("\n");
    assert!(asked.contains("version=7&") && asked.contains("version=9&"), "{asked}");
    // Someone else scaled the service in the meantime, so the write is not retried.
    let changed = Scripted::new(std::slice::from_ref(&stale), &[says(200, service(8, 3))]);
    let (outcome, written) = changed.carry_out(&service(7, 2), change()).await;
    assert!(matches!(&outcome, Outcome::Conflict(now) if now.version == 8), "{outcome:?}");
    assert_eq!(written, 1);
    // If the version keeps changing, skep eventually gives up.
    let restless = Scripted::new(std::slice::from_ref(&stale), &[says(200, service(8, 2))]);
    let (outcome, written) = restless.carry_out(&service(7, 2), change()).await;
    assert!(matches!(&outcome, Outcome::Refused(why) if why.contains("keeps changing")));
    assert_eq!(written, 5);
    // A rollback is retried only if the previous spec is still the one that the plan showed.
    let with_previous = |version: u64, previous: u64| {
        let mut service = service(version, 2);
        service["PreviousSpec"] = self::service(0, previous)["Spec"].clone();
        service
    };
    let same = Scripted::new(
        &[stale.clone(), says(200, "{}")],
        &[says(200, with_previous(8, 3)), says(200, service(9, 3))],
    );
    let (outcome, _) = same.carry_out(&with_previous(7, 3), Change::Rollback).await;
    assert!(matches!(outcome, Outcome::Taken { version: 9, .. }), "{outcome:?}");
    // The request asks for a server-side rollback and includes the current spec.
    let asked = same.asked.lock().unwrap().clone();
    let written: Vec<_> = asked.iter().filter(|a| a.starts_with("POST ")).collect();
    let now = with_previous(7, 3)["Spec"].to_string();
    assert!(
        written.len() == 2
            && written.iter().all(|w| w.contains("&rollback=previous ") && w.ends_with(&now)),
        "{asked:?}"
    );
    let other = Scripted::new(&[stale], &[says(200, with_previous(8, 4))]);
    let (outcome, written) = other.carry_out(&with_previous(7, 3), Change::Rollback).await;
    assert!(matches!(outcome, Outcome::Conflict(_)), "{outcome:?}");
    assert_eq!(written, 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn audit_log_records_each_write_and_its_outcome() {
    let engine = Scripted::new(&[Answer::Cut], &[says(200, service(8, 5))]);
    engine.carry_out(&service(7, 2), Change::Scale(ScaleTo::Exactly(5))).await;
    let audit = std::fs::read_to_string(&engine.audit).unwrap();
    let lines: Vec<Value> = audit.lines().map(|l| serde_json::from_str(l).unwrap()).collect();
    let results: Vec<&str> = lines.iter().map(|l| l["result"].as_str().unwrap()).collect();
    assert_eq!(results, ["sent", "taken"]);
    assert!(lines.iter().all(|l| l["service"] == "web" && l["who"] == "ops@test"), "{audit}");
}

/// skep is killed between a write and its response. The next run determines the outcome and adds it
/// to the audit log once.
#[tokio::test(flavor = "multi_thread")]
async fn outcome_of_an_interrupted_write_is_resolved_on_the_next_run() {
    let scale = Change::Scale(ScaleTo::Exactly(5));
    let removed = fault(404, "service s1 not found");
    for (change, read, result, said) in [
        (scale.clone(), says(200, service(8, 5)), "taken", "as planned (version 8)"),
        (scale.clone(), says(200, service(7, 2)), "unknown", "the service does not match the plan"),
        (scale.clone(), says(200, service(9, 4)), "unknown", "the service does not match the plan"),
        (scale, removed.clone(), "unknown", "the service has since been removed"),
        (Change::Remove, removed, "taken", "the service was removed, by this write"),
    ] {
        let engine = Scripted::new(&[Answer::Cut], &[says(200, service(7, 2)), read]);
        engine.carry_out(&service(7, 2), change).await;
        let audit = std::fs::read_to_string(&engine.audit).unwrap();
        let sent: Value = serde_json::from_str(audit.lines().next().unwrap()).unwrap();
        assert_eq!(sent["result"], "sent");
        let grant = permit(ClusterNo(0), false, false).unwrap();
        let audit = Audit::new(engine.audit.clone(), "ops@test".into());
        let executor = Executor::new(&engine.engine, &grant, audit, "test".into());
        let told = executor.settle(&[sent]).await;
        assert!(told.len() == 1 && told[0].contains(said), "{told:?}");
        let audit = std::fs::read_to_string(&engine.audit).unwrap();
        let last: Value = serde_json::from_str(audit.lines().last().unwrap()).unwrap();
        assert_eq!((&last["result"], &last["service_id"]), (&result.into(), &"s1".into()));
        assert_eq!(last["read_back"], true, "the entry should be marked as resolved");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn plan_approved_for_another_cluster_is_rejected() {
    let engine = Scripted::new(&[says(200, "{}")], &[says(200, service(8, 5))]);
    let document = Document::read(&service(7, 2)).unwrap();
    let change = Change::Scale(ScaleTo::Exactly(5));
    let plan = Plan::new(ClusterNo(1), &[document], &change, &Store::default());
    let theirs = permit(ClusterNo(1), false, false).unwrap();
    let approved = plan.approve(&theirs, &Confirmation::Yes).unwrap();
    let ours = permit(ClusterNo(0), false, false).unwrap();
    let audit = Audit::new(engine.audit.clone(), "ops@test".into());
    let executor = Executor::new(&engine.engine, &ours, audit, "test".into());
    let mut outcomes = Vec::new();
    executor
        .carry_out(&approved, std::future::pending(), |_, outcome| outcomes.push(outcome))
        .await;
    assert!(
        matches!(outcomes.as_slice(), [StepEvent::Ended(Outcome::Refused(why))] if why.contains("a different cluster")),
        "{outcomes:?}"
    );
    assert!(engine.asked.lock().unwrap().is_empty());
    let audit = std::fs::read_to_string(&engine.audit).unwrap();
    assert!(audit.contains("refused") && !audit.contains("sent\""), "{audit}");
}

#[tokio::test(flavor = "multi_thread")]
async fn audit_log_failure_is_reported_once_and_does_not_block_the_write() {
    let engine = Scripted::new(&[says(200, "{}")], &[says(200, service(8, 5))]);
    // A directory makes writes fail like a full disk would, even for root.
    std::fs::create_dir(&engine.audit).unwrap();
    let (outcome, written) =
        engine.carry_out(&service(7, 2), Change::Scale(ScaleTo::Exactly(5))).await;
    assert!(matches!(outcome, Outcome::Taken { version: 8, .. }), "{outcome:?}");
    assert_eq!(written, 1);
    let told = engine.unrecorded.lock().unwrap();
    assert!(told.len() == 1 && told[0].contains("audit.jsonl"), "{told:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn accepted_write_succeeds_although_the_engine_drops_a_field() {
    let mut edited = service(7, 2)["Spec"].clone();
    edited["FutureField"] = true.into();
    let mut stored = service(8, 2);
    stored["PreviousSpec"] = service(7, 2)["Spec"].clone();
    let engine = Scripted::new(&[says(200, "{}")], &[says(200, stored)]);
    let (outcome, _) = engine.carry_out(&service(7, 2), Change::Spec(Box::new(edited))).await;
    assert!(
        matches!(&outcome, Outcome::Taken { version: 8, warnings } if warnings.len() == 1),
        "{outcome:?}"
    );
}

/// Covers both a successful response and a lost one.
#[tokio::test(flavor = "multi_thread")]
async fn service_removed_after_its_update_is_reported_as_gone() {
    let gone = fault(404, "service s1 not found");
    for (answer, said) in [(says(200, "{}"), "accepted, but"), (Answer::Cut, "; the service has")] {
        let engine = Scripted::new(&[answer], std::slice::from_ref(&gone));
        let change = Change::Scale(ScaleTo::Exactly(5));
        let (outcome, written) = engine.carry_out(&service(7, 2), change).await;
        assert!(
            matches!(&outcome, Outcome::Unknown(why) if why.contains(said) && why.contains("has since been removed")),
            "{outcome:?}"
        );
        assert_eq!(written, 1);
    }
}

/// A matching spec proves nothing unless the version has advanced.
#[tokio::test(flavor = "multi_thread")]
async fn outcome_is_unknown_when_the_version_is_unchanged() {
    for answer in [says(200, "{}"), Answer::Cut] {
        let engine = Scripted::new(&[answer], &[says(200, service(7, 5))]);
        let change = Change::Scale(ScaleTo::Exactly(5));
        let (outcome, _) = engine.carry_out(&service(7, 2), change).await;
        assert!(matches!(outcome, Outcome::Unknown(_)), "{outcome:?}");
    }
}

/// An election can take several seconds.
#[tokio::test(flavor = "multi_thread")]
async fn read_back_is_retried_throughout_a_leader_election() {
    let no_leader =
        fault(500, "rpc error: code = Unknown desc = The swarm does not have a leader.");
    let reads = [no_leader.clone(), no_leader.clone(), no_leader, says(200, service(8, 5))];
    let engine = Scripted::new(&[says(200, "{}")], &reads);
    let change = Change::Scale(ScaleTo::Exactly(5));
    let (outcome, written) = engine.carry_out(&service(7, 2), change).await;
    assert_eq!((outcome, written), (Outcome::Taken { version: 8, warnings: vec![] }, 1));
}

/// The connection is lost during the first of two writes. Its outcome is unknown, and the second
/// write is not sent.
#[tokio::test(flavor = "multi_thread")]
async fn connection_lost_during_a_write_aborts_the_plan() {
    let engine = Scripted::new(&[Answer::Never], &[says(200, service(8, 5))]);
    let other = |mut service: Value| {
        service["ID"] = json!("s2");
        service["Spec"]["Name"] = json!("db");
        service
    };
    let documents =
        [service(7, 2), other(service(7, 2))].map(|service| Document::read(&service).unwrap());
    let change = Change::Scale(ScaleTo::Exactly(5));
    let plan = Plan::new(ClusterNo(0), &documents, &change, &Store::default());
    let grant = permit(ClusterNo(0), false, false).unwrap();
    let answer = yes(&plan);
    let approved = plan.approve(&grant, &answer).unwrap();
    let audit = Audit::new(engine.audit.clone(), "ops@test".into());
    let executor = Executor::new(&engine.engine, &grant, audit, "test".into());
    let asked = Arc::clone(&engine.asked);
    let link_over = async move {
        while !asked.lock().unwrap().iter().any(|line| line.starts_with("POST")) {
            tokio::time::sleep(std::time::Duration::from_millis(5)).await;
        }
    };
    let mut told = Vec::new();
    executor
        .carry_out(&approved, link_over, |step, said| told.push((step.name.clone(), said)))
        .await;
    let [
        (first, StepEvent::Ended(Outcome::Unknown(why))),
        (second, StepEvent::Ended(Outcome::Refused(left))),
    ] = told.as_slice()
    else {
        panic!("{told:?}");
    };
    assert!(why.contains("d.sock: connection lost during the write"), "{why}");
    assert!(left.contains("nothing was sent: the connection was lost"), "{left}");
    assert_eq!((&**first, &**second), ("web", "db"));
    let asked = engine.asked.lock().unwrap().clone();
    assert_eq!(asked.iter().filter(|line| line.starts_with("POST")).count(), 1, "{asked:?}");
    let audit = std::fs::read_to_string(&engine.audit).unwrap();
    let lines: Vec<Value> = audit.lines().map(|l| serde_json::from_str(l).unwrap()).collect();
    let results: Vec<&str> = lines.iter().map(|l| l["result"].as_str().unwrap()).collect();
    assert_eq!(results, ["sent", "unknown", "refused"]);
}

/// The engine doesn't check the version when it removes a service, so skep has to.
#[tokio::test(flavor = "multi_thread")]
async fn removal_is_skipped_if_the_service_changed_since_planning() {
    let remove = async |now| {
        Scripted::new(&[says(200, "")], &[now]).carry_out(&service(7, 2), Change::Remove).await
    };
    assert!(matches!(remove(says(200, service(8, 5))).await, (Outcome::Conflict(_), 0)));
    assert!(matches!(remove(fault(404, "service s1 not found")).await, (Outcome::Outdated(_), 0)));
}

/// A removal writes no spec, so the only thing to check is whether the object still exists. A
/// stack's secret doesn't even have a spec to compare.
#[tokio::test(flavor = "multi_thread")]
async fn removal_with_a_lost_response_reports_that_the_object_still_exists() {
    let engine = Scripted::new(&[Answer::Cut], &[says(200, service(7, 2))]);
    let (outcome, _) = engine.carry_out(&service(7, 2), Change::Remove).await;
    let said = "the service still exists";
    assert!(matches!(&outcome, Outcome::Unknown(why) if why.ends_with(said)), "{outcome:?}");
}

/// The engine's own 404 response names the missing object.
#[tokio::test(flavor = "multi_thread")]
async fn gateway_404_does_not_mean_that_an_object_was_removed() {
    let no_route = || fault(404, "Route /v1.41/nodes/n1 not found");
    for (write, read) in [(no_route(), says(200, node(7))), (Answer::Cut, no_route())] {
        let engine = Scripted::new(&[write], &[read]);
        let (outcome, _) = engine.carry_out(&node(7), Change::Node(NodeChange::Remove)).await;
        assert!(!matches!(outcome, Outcome::Taken { .. }), "{outcome:?}");
    }
}
