//! How the outcome of a write is determined from the engine's response and from reading the object
//! back. A scripted engine simulates each way in which a response can be lost.

use std::sync::{Arc, Mutex};

use serde_json::{Value, json};
use skep::{
    action::{
        audit::Audit,
        execute::{Executor, Outcome, StepEvent},
        plan::{Change, ConfirmMode, Confirmation, Document, NodeChange, Plan, ScaleTo},
    },
    cluster::{Store, grant::ClusterNo},
    commands::write_grant,
    engine::{
        Engine,
        connect::{Connector, Endpoint},
    },
};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

/// A scripted response.
#[derive(Clone, Debug)]
enum Response {
    Complete(u16, String),
    /// Closes the connection without responding.
    Disconnect,
    /// Closes the connection partway through the response body.
    Truncated,
    /// Never responds.
    Hang,
}

/// Returns the confirmation that `plan` requires.
fn confirmation_for(plan: &Plan) -> Confirmation {
    match &plan.confirm {
        ConfirmMode::Yes => Confirmation::Yes,
        ConfirmMode::Type(word) => Confirmation::Typed(word.clone()),
    }
}

fn respond(status: u16, body: impl ToString) -> Response {
    Response::Complete(status, body.to_string())
}

fn engine_error(status: u16, message: &str) -> Response {
    respond(status, json!({ "message": message }))
}

/// An engine that replays scripted responses to writes and to reads. The last response in each
/// script is repeated for all later requests.
struct ScriptedEngine {
    engine: Engine,
    requests: Arc<Mutex<Vec<String>>>,
    _dir: tempfile::TempDir,
    audit: std::path::PathBuf,
    /// The ID of the Swarm that the plan was made for.
    swarm: &'static str,
    /// The errors that were reported while writing the audit log.
    audit_errors: Mutex<Vec<String>>,
}

impl ScriptedEngine {
    fn new(writes: &[Response], reads: &[Response]) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let socket = dir.path().join("d.sock");
        let listener = tokio::net::UnixListener::bind(&socket).unwrap();
        let requests: Arc<Mutex<Vec<String>>> = Arc::default();
        let responses = Arc::new(Mutex::new((writes.to_vec(), reads.to_vec())));
        let log = Arc::clone(&requests);
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                tokio::spawn(serve(stream, Arc::clone(&log), Arc::clone(&responses)));
            }
        });
        let endpoint = Endpoint::parse(&format!("unix://{}", socket.display()), None).unwrap();
        let engine = Engine::new(Connector::new(endpoint));
        let audit = dir.path().join("audit.jsonl");
        Self { engine, requests, _dir: dir, audit, swarm: "test", audit_errors: Mutex::default() }
    }

    /// Plans and applies `change`. Returns the outcome and the number of writes sent.
    async fn apply(&self, document: &Value, change: Change) -> (Outcome, usize) {
        let document = match &change {
            Change::Node(_) => Document::from_node(document).unwrap(),
            _ => Document::from_service(document).unwrap(),
        };
        let plan = Plan::new(ClusterNo(0), &[document], &change, &Store::default());
        assert!(plan.skipped.is_empty(), "{:?}", plan.skipped);
        let confirmation = confirmation_for(&plan);
        let grant = write_grant(ClusterNo(0), false, false).unwrap();
        let approved = plan.approve(&grant, &confirmation).unwrap();
        let audit = Audit::new(self.audit.clone(), "ops@test".into());
        let executor = Executor::new(&self.engine, &grant, audit, self.swarm.into());
        let mut outcomes = Vec::new();
        let mut audit_errors = Vec::new();
        let on_event = |_: &_, on_event| match on_event {
            StepEvent::AuditFailed(reason) => audit_errors.push(reason),
            StepEvent::Finished(outcome) => outcomes.push(outcome),
        };
        executor.apply(&approved, std::future::pending(), on_event).await;
        assert_eq!(outcomes.len(), 1);
        self.audit_errors.lock().unwrap().extend(audit_errors);
        let requests = self.requests.lock().unwrap();
        assert!(
            requests.iter().all(|a| a.split(' ').nth(1).unwrap().starts_with("/v1.")),
            "{requests:?}"
        );
        let write_count = requests.iter().filter(|a| !a.starts_with("GET ")).count();
        (outcomes.remove(0), write_count)
    }
}

async fn serve(
    mut stream: tokio::net::UnixStream,
    requests: Arc<Mutex<Vec<String>>>,
    responses: Arc<Mutex<(Vec<Response>, Vec<Response>)>>,
) {
    let mut buffer = Vec::new();
    loop {
        let head = loop {
            if let Some(end) = buffer.windows(4).position(|w| w == b"\r\n\r\n") {
                break end + 4;
            }
            match stream.read_buf(&mut buffer).await {
                Ok(0) | Err(_) => return,
                Ok(_) => {}
            }
        };
        let text = String::from_utf8_lossy(&buffer[..head]).to_lowercase();
        let length = text.split("content-length:").nth(1).and_then(|t| t.lines().next());
        let length: usize = length.map_or(0, |t| t.trim().parse().unwrap());
        while buffer.len() < head + length {
            stream.read_buf(&mut buffer).await.unwrap();
        }
        let line = String::from_utf8_lossy(&buffer[..head]).lines().next().unwrap().to_owned();
        let body: Vec<u8> = buffer.drain(..head + length).skip(head).collect();
        let line = format!("{line} {}", String::from_utf8_lossy(&body));
        let response = if line.contains("/info ") {
            respond(200, json!({ "Swarm": { "Cluster": { "ID": "test" } } }))
        } else {
            let mut responses = responses.lock().unwrap();
            let list = if line.starts_with("GET ") { &mut responses.1 } else { &mut responses.0 };
            if list.len() > 1 { list.remove(0) } else { list[0].clone() }
        };
        requests.lock().unwrap().push(line);
        match response {
            Response::Disconnect => return,
            Response::Hang => std::future::pending().await,
            Response::Truncated => {
                let half = b"HTTP/1.1 200 OK\r\nContent-Length: 100\r\n\r\n{\"Warn";
                let _ = stream.write_all(half).await;
                return;
            }
            Response::Complete(status, body) => {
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
fn ambiguous_responses() -> Vec<Response> {
    let rpc = |rest: &str| engine_error(500, &format!("rpc error: code = {rest}"));
    vec![
        rpc("Unknown desc = raft: lost leader status"),
        rpc("Unavailable desc = transport is closing"),
        rpc("Unavailable desc = error reading from server: EOF"),
        rpc("Canceled desc = context canceled"),
        rpc("Aborted desc = x"),
        rpc("DeadlineExceeded desc = context deadline exceeded"),
        rpc("Unknown desc = The swarm does not have a leader."),
        engine_error(500, "something"),
        respond(502, "<html>Bad Gateway</html>"),
        respond(503, "<html>No server is available</html>"),
        respond(504, ""),
        // The responses below can't be rejections by the engine, which always sends JSON errors.
        respond(301, ""),
        respond(307, "<html>Moved</html>"),
        respond(400, "<html>Bad Request</html>"),
        respond(404, "<html>Not Found</html>"),
        respond(408, "<html>Request Timeout</html>"),
        respond(413, "too large"),
        respond(429, "<html>Too Many Requests</html>"),
        engine_error(429, "slow down"),
        // These exceed the size limit for responses.
        respond(200, "[".repeat(600_000)),
        respond(500, "x".repeat(2 << 20)),
        Response::Disconnect,
        Response::Truncated,
    ]
}

#[tokio::test(flavor = "multi_thread")]
async fn write_with_a_lost_response_is_read_back_and_never_resent() {
    let scale = || Change::Scale(ScaleTo::Exactly(5));
    for response in ambiguous_responses() {
        let applied =
            ScriptedEngine::new(std::slice::from_ref(&response), &[respond(200, service(8, 5))]);
        let (outcome, write_count) = applied.apply(&service(7, 2), scale()).await;
        assert!(
            matches!(&outcome, Outcome::Applied { version: 8, .. }),
            "{response:?}: {outcome:?}"
        );
        assert_eq!(write_count, 1, "{response:?}");

        let unchanged =
            ScriptedEngine::new(std::slice::from_ref(&response), &[respond(200, service(7, 2))]);
        let (outcome, write_count) = unchanged.apply(&service(7, 2), scale()).await;
        assert!(matches!(outcome, Outcome::Unknown(_)), "{response:?}: {outcome:?}");
        assert_eq!(write_count, 1, "{response:?}");

        let other =
            ScriptedEngine::new(std::slice::from_ref(&response), &[respond(200, service(9, 3))]);
        let (outcome, _) = other.apply(&service(7, 2), scale()).await;
        assert!(
            matches!(&outcome, Outcome::Unknown(reason) if reason.contains("has since changed")),
            "{response:?}: {outcome:?}"
        );
    }
}

/// A success response could come from a proxy.
#[tokio::test(flavor = "multi_thread")]
async fn write_succeeds_only_if_reading_back_confirms_it() {
    let warned = respond(200, json!({ "Warnings": ["image is not pinned"] }));
    let engine = ScriptedEngine::new(&[warned], &[respond(200, service(8, 5))]);
    let (outcome, _) = engine.apply(&service(7, 2), Change::Scale(ScaleTo::Exactly(5))).await;
    let warnings = vec!["image is not pinned".to_owned()];
    assert_eq!(outcome, Outcome::Applied { version: 8, warnings });
    let successes = [
        respond(200, "{}"),
        respond(200, "<html>log in</html>"),
        respond(200, ""),
        respond(204, ""),
    ];
    let cases = successes.map(async |response| {
        let outcome_with = async |document: Value| {
            let writes = std::slice::from_ref(&response);
            let engine = ScriptedEngine::new(writes, &[respond(200, document)]);
            let change = Change::Scale(ScaleTo::Exactly(5));
            let (outcome, write_count) = engine.apply(&service(7, 2), change).await;
            assert_eq!(write_count, 1, "{response:?}");
            (outcome, std::fs::read_to_string(&engine.audit).unwrap())
        };
        let (outcome, audit) = outcome_with(service(8, 5)).await;
        assert_eq!(outcome, Outcome::Applied { version: 8, warnings: vec![] }, "{response:?}");
        assert!(audit.contains("\"taken\""), "{audit}");
        for (document, expected) in [
            (service(7, 2), "the service is unchanged"),
            (service(8, 2), "the service is unchanged"),
            (service(9, 3), "replicas 5 → 3"),
        ] {
            let (outcome, audit) = outcome_with(document).await;
            assert!(
                matches!(&outcome, Outcome::Unknown(reason) if reason.contains(expected)),
                "{response:?}: {expected}: {outcome:?}"
            );
            assert!(audit.contains("\"unknown\"") && !audit.contains("\"taken\""), "{audit}");
        }
        let remove = || Change::Node(NodeChange::Remove);
        let still_present =
            ScriptedEngine::new(std::slice::from_ref(&response), &[respond(200, node(7))]);
        let (outcome, _) = still_present.apply(&node(7), remove()).await;
        assert!(matches!(outcome, Outcome::Unknown(_)), "{response:?}: {outcome:?}");
        let gone = engine_error(404, "node n1 not found");
        let gone = ScriptedEngine::new(std::slice::from_ref(&response), &[gone]);
        let (outcome, _) = gone.apply(&node(7), remove()).await;
        assert!(matches!(outcome, Outcome::Applied { .. }), "{response:?}: {outcome:?}");
    });
    // Run the cases concurrently. Each waits several seconds in case the object still changes.
    futures_util::future::join_all(cases).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn proxy_error_page_does_not_mean_that_an_object_was_removed() {
    let page = respond(404, "<html>Not Found</html>");
    let engine = ScriptedEngine::new(&[respond(200, "")], std::slice::from_ref(&page));
    let (outcome, _) = engine.apply(&node(7), Change::Node(NodeChange::Remove)).await;
    assert!(matches!(outcome, Outcome::Unknown(_)), "{outcome:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn version_conflict_is_read_back_before_reporting_the_outcome() {
    let stale = engine_error(500, "rpc error: code = Unknown desc = update out of sequence");
    let change = || Change::Scale(ScaleTo::Exactly(5));
    // A proxy sent the request twice, and the first copy was applied.
    let applied = ScriptedEngine::new(std::slice::from_ref(&stale), &[respond(200, service(8, 5))]);
    let (outcome, write_count) = applied.apply(&service(7, 2), change()).await;
    assert!(
        matches!(&outcome, Outcome::Applied { version: 8, warnings } if warnings.len() == 1),
        "{outcome:?}"
    );
    assert_eq!(write_count, 1);
    let unreadable = ScriptedEngine::new(std::slice::from_ref(&stale), &[Response::Disconnect]);
    let (outcome, _) = unreadable.apply(&service(7, 2), change()).await;
    assert!(matches!(outcome, Outcome::Unknown(_)), "{outcome:?}");
    let gone = ScriptedEngine::new(&[stale], &[engine_error(404, "service s1 not found")]);
    let (outcome, _) = gone.apply(&service(7, 2), change()).await;
    assert!(
        matches!(&outcome, Outcome::Outdated(reason) if reason.contains("removed")),
        "{outcome:?}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn failed_read_back_is_retried() {
    let no_leader =
        engine_error(500, "rpc error: code = Unknown desc = The swarm does not have a leader.");
    let reads = [no_leader.clone(), Response::Disconnect, respond(200, service(8, 5))];
    let engine = ScriptedEngine::new(&[no_leader], &reads);
    let change = Change::Scale(ScaleTo::Exactly(5));
    let (outcome, write_count) = engine.apply(&service(7, 2), change).await;
    assert!(matches!(outcome, Outcome::Applied { version: 8, .. }), "{outcome:?}");
    assert_eq!(write_count, 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn definite_rejection_is_reported_without_reading_back() {
    let rejections = [
        engine_error(400, "invalid reference format"),
        engine_error(404, "service s1 not found"),
        engine_error(409, "name conflicts with an existing object"),
        engine_error(500, "rpc error: code = InvalidArgument desc = no such mode"),
        engine_error(503, "This node is not a swarm manager. Worker nodes can't be used …"),
        respond(403, "<html>Forbidden</html>"),
    ];
    for response in rejections {
        // Reading back would wrongly show the write as applied.
        let engine =
            ScriptedEngine::new(std::slice::from_ref(&response), &[respond(200, service(8, 5))]);
        let change = Change::Scale(ScaleTo::Exactly(5));
        let (outcome, write_count) = engine.apply(&service(7, 2), change).await;
        assert!(matches!(outcome, Outcome::Rejected(_)), "{response:?}: {outcome:?}");
        assert_eq!(write_count, 1, "{response:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn node_removal_with_a_lost_response_is_verified_by_reading_back() {
    let gone = engine_error(404, "node n1 not found");
    for response in ambiguous_responses() {
        let engine =
            ScriptedEngine::new(std::slice::from_ref(&response), std::slice::from_ref(&gone));
        let (outcome, write_count) = engine.apply(&node(7), Change::Node(NodeChange::Remove)).await;
        assert!(matches!(outcome, Outcome::Applied { .. }), "{response:?}: {outcome:?}");
        assert_eq!(write_count, 1, "{response:?}");
        let still_present =
            ScriptedEngine::new(std::slice::from_ref(&response), &[respond(200, node(7))]);
        let (outcome, _) = still_present.apply(&node(7), Change::Node(NodeChange::Remove)).await;
        assert!(matches!(outcome, Outcome::Unknown(_)), "{response:?}: {outcome:?}");
    }
}

/// The engine now belongs to a different Swarm than the one that the plan was made for.
#[tokio::test(flavor = "multi_thread")]
async fn nothing_is_written_to_another_swarm() {
    let mut engine = ScriptedEngine::new(&[respond(200, "{}")], &[respond(200, service(8, 5))]);
    engine.swarm = "of-before";
    let (outcome, write_count) =
        engine.apply(&service(7, 2), Change::Scale(ScaleTo::Exactly(5))).await;
    let is_rejected = matches!(&outcome, Outcome::Rejected(reason) if reason.contains("a different Swarm (test)"));
    assert!(is_rejected && write_count == 0, "{outcome:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn conflict_is_retried_only_if_the_spec_is_unchanged() {
    let stale = engine_error(500, "rpc error: code = Unknown desc = update out of sequence");
    let change = || Change::Scale(ScaleTo::Exactly(5));
    // Only the version changed, because the engine recorded the progress of an update.
    let moved = ScriptedEngine::new(
        &[stale.clone(), stale.clone(), respond(200, "{}")],
        &[respond(200, service(8, 2)), respond(200, service(9, 2)), respond(200, service(10, 5))],
    );
    let (outcome, writes) = moved.apply(&service(7, 2), change()).await;
    assert_eq!(outcome, Outcome::Applied { version: 10, warnings: vec![] });
    assert_eq!(writes, 3);
    let requests = moved.requests.lock().unwrap().join("\n");
    assert!(requests.contains("version=7&") && requests.contains("version=9&"), "{requests}");
    // Someone else scaled the service in the meantime, so the write is not retried.
    let changed = ScriptedEngine::new(std::slice::from_ref(&stale), &[respond(200, service(8, 3))]);
    let (outcome, writes) = changed.apply(&service(7, 2), change()).await;
    assert!(matches!(&outcome, Outcome::Conflict(current) if current.version == 8), "{outcome:?}");
    assert_eq!(writes, 1);
    // If the version keeps changing, skep eventually gives up.
    let always_conflicting =
        ScriptedEngine::new(std::slice::from_ref(&stale), &[respond(200, service(8, 2))]);
    let (outcome, writes) = always_conflicting.apply(&service(7, 2), change()).await;
    assert!(matches!(&outcome, Outcome::Rejected(reason) if reason.contains("keeps changing")));
    assert_eq!(writes, 5);
    // A rollback is retried only if the previous spec is still the one that the plan showed.
    let with_previous = |version: u64, previous: u64| {
        let mut service = service(version, 2);
        service["PreviousSpec"] = self::service(0, previous)["Spec"].clone();
        service
    };
    let same = ScriptedEngine::new(
        &[stale.clone(), respond(200, "{}")],
        &[respond(200, with_previous(8, 3)), respond(200, service(9, 3))],
    );
    let (outcome, _) = same.apply(&with_previous(7, 3), Change::Rollback).await;
    assert!(matches!(outcome, Outcome::Applied { version: 9, .. }), "{outcome:?}");
    // The request asks for a server-side rollback and includes the current spec.
    let requests = same.requests.lock().unwrap().clone();
    let writes: Vec<_> = requests.iter().filter(|a| a.starts_with("POST ")).collect();
    let current = with_previous(7, 3)["Spec"].to_string();
    assert!(
        writes.len() == 2
            && writes.iter().all(|w| w.contains("&rollback=previous ") && w.ends_with(&current)),
        "{requests:?}"
    );
    let other = ScriptedEngine::new(&[stale], &[respond(200, with_previous(8, 4))]);
    let (outcome, writes) = other.apply(&with_previous(7, 3), Change::Rollback).await;
    assert!(matches!(outcome, Outcome::Conflict(_)), "{outcome:?}");
    assert_eq!(writes, 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn audit_log_records_each_write_and_its_outcome() {
    let engine = ScriptedEngine::new(&[Response::Disconnect], &[respond(200, service(8, 5))]);
    engine.apply(&service(7, 2), Change::Scale(ScaleTo::Exactly(5))).await;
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
    let removed = engine_error(404, "service s1 not found");
    for (change, read, result, expected) in [
        (scale.clone(), respond(200, service(8, 5)), "taken", "as planned (version 8)"),
        (
            scale.clone(),
            respond(200, service(7, 2)),
            "unknown",
            "the service does not match the plan",
        ),
        (
            scale.clone(),
            respond(200, service(9, 4)),
            "unknown",
            "the service does not match the plan",
        ),
        (scale, removed.clone(), "unknown", "the service has since been removed"),
        (Change::Remove, removed, "taken", "the service was removed, by this write"),
    ] {
        let engine =
            ScriptedEngine::new(&[Response::Disconnect], &[respond(200, service(7, 2)), read]);
        engine.apply(&service(7, 2), change).await;
        let audit = std::fs::read_to_string(&engine.audit).unwrap();
        let sent: Value = serde_json::from_str(audit.lines().next().unwrap()).unwrap();
        assert_eq!(sent["result"], "sent");
        let grant = write_grant(ClusterNo(0), false, false).unwrap();
        let audit = Audit::new(engine.audit.clone(), "ops@test".into());
        let executor = Executor::new(&engine.engine, &grant, audit, "test".into());
        let messages = executor.resolve_interrupted_writes(&[sent]).await;
        assert!(messages.len() == 1 && messages[0].contains(expected), "{messages:?}");
        let audit = std::fs::read_to_string(&engine.audit).unwrap();
        let last: Value = serde_json::from_str(audit.lines().last().unwrap()).unwrap();
        assert_eq!((&last["result"], &last["service_id"]), (&result.into(), &"s1".into()));
        assert_eq!(last["read_back"], true, "the entry should be marked as resolved");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn plan_approved_for_another_cluster_is_rejected() {
    let engine = ScriptedEngine::new(&[respond(200, "{}")], &[respond(200, service(8, 5))]);
    let document = Document::from_service(&service(7, 2)).unwrap();
    let change = Change::Scale(ScaleTo::Exactly(5));
    let plan = Plan::new(ClusterNo(1), &[document], &change, &Store::default());
    let theirs = write_grant(ClusterNo(1), false, false).unwrap();
    let approved = plan.approve(&theirs, &Confirmation::Yes).unwrap();
    let ours = write_grant(ClusterNo(0), false, false).unwrap();
    let audit = Audit::new(engine.audit.clone(), "ops@test".into());
    let executor = Executor::new(&engine.engine, &ours, audit, "test".into());
    let mut outcomes = Vec::new();
    executor.apply(&approved, std::future::pending(), |_, outcome| outcomes.push(outcome)).await;
    assert!(
        matches!(outcomes.as_slice(), [StepEvent::Finished(Outcome::Rejected(reason))] if reason.contains("a different cluster")),
        "{outcomes:?}"
    );
    assert!(engine.requests.lock().unwrap().is_empty());
    let audit = std::fs::read_to_string(&engine.audit).unwrap();
    assert!(audit.contains("refused") && !audit.contains("sent\""), "{audit}");
}

#[tokio::test(flavor = "multi_thread")]
async fn audit_log_failure_is_reported_once_and_does_not_block_the_write() {
    let engine = ScriptedEngine::new(&[respond(200, "{}")], &[respond(200, service(8, 5))]);
    // A directory makes writes fail like a full disk would, even for root.
    std::fs::create_dir(&engine.audit).unwrap();
    let (outcome, write_count) =
        engine.apply(&service(7, 2), Change::Scale(ScaleTo::Exactly(5))).await;
    assert!(matches!(outcome, Outcome::Applied { version: 8, .. }), "{outcome:?}");
    assert_eq!(write_count, 1);
    let errors = engine.audit_errors.lock().unwrap();
    assert!(errors.len() == 1 && errors[0].contains("audit.jsonl"), "{errors:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn accepted_write_succeeds_although_the_engine_drops_a_field() {
    let mut edited = service(7, 2)["Spec"].clone();
    edited["FutureField"] = true.into();
    let mut stored = service(8, 2);
    stored["PreviousSpec"] = service(7, 2)["Spec"].clone();
    let engine = ScriptedEngine::new(&[respond(200, "{}")], &[respond(200, stored)]);
    let (outcome, _) = engine.apply(&service(7, 2), Change::Spec(Box::new(edited))).await;
    assert!(
        matches!(&outcome, Outcome::Applied { version: 8, warnings } if warnings.len() == 1),
        "{outcome:?}"
    );
}

/// Covers both a successful response and a lost one.
#[tokio::test(flavor = "multi_thread")]
async fn service_removed_after_its_update_is_reported_as_gone() {
    let gone = engine_error(404, "service s1 not found");
    for (response, expected) in
        [(respond(200, "{}"), "accepted, but"), (Response::Disconnect, "; the service has")]
    {
        let engine = ScriptedEngine::new(&[response], std::slice::from_ref(&gone));
        let change = Change::Scale(ScaleTo::Exactly(5));
        let (outcome, write_count) = engine.apply(&service(7, 2), change).await;
        assert!(
            matches!(&outcome, Outcome::Unknown(reason) if reason.contains(expected) && reason.contains("has since been removed")),
            "{outcome:?}"
        );
        assert_eq!(write_count, 1);
    }
}

/// A matching spec proves nothing unless the version has advanced.
#[tokio::test(flavor = "multi_thread")]
async fn outcome_is_unknown_when_the_version_is_unchanged() {
    for response in [respond(200, "{}"), Response::Disconnect] {
        let engine = ScriptedEngine::new(&[response], &[respond(200, service(7, 5))]);
        let change = Change::Scale(ScaleTo::Exactly(5));
        let (outcome, _) = engine.apply(&service(7, 2), change).await;
        assert!(matches!(outcome, Outcome::Unknown(_)), "{outcome:?}");
    }
}

/// An election can take several seconds.
#[tokio::test(flavor = "multi_thread")]
async fn read_back_is_retried_throughout_a_leader_election() {
    let no_leader =
        engine_error(500, "rpc error: code = Unknown desc = The swarm does not have a leader.");
    let reads = [no_leader.clone(), no_leader.clone(), no_leader, respond(200, service(8, 5))];
    let engine = ScriptedEngine::new(&[respond(200, "{}")], &reads);
    let change = Change::Scale(ScaleTo::Exactly(5));
    let (outcome, write_count) = engine.apply(&service(7, 2), change).await;
    assert_eq!((outcome, write_count), (Outcome::Applied { version: 8, warnings: vec![] }, 1));
}

/// The connection is lost during the first of two writes. Its outcome is unknown, and the second
/// write is not sent.
#[tokio::test(flavor = "multi_thread")]
async fn connection_lost_during_a_write_aborts_the_plan() {
    let engine = ScriptedEngine::new(&[Response::Hang], &[respond(200, service(8, 5))]);
    let other = |mut service: Value| {
        service["ID"] = json!("s2");
        service["Spec"]["Name"] = json!("db");
        service
    };
    let documents = [service(7, 2), other(service(7, 2))]
        .map(|service| Document::from_service(&service).unwrap());
    let change = Change::Scale(ScaleTo::Exactly(5));
    let plan = Plan::new(ClusterNo(0), &documents, &change, &Store::default());
    let grant = write_grant(ClusterNo(0), false, false).unwrap();
    let confirmation = confirmation_for(&plan);
    let approved = plan.approve(&grant, &confirmation).unwrap();
    let audit = Audit::new(engine.audit.clone(), "ops@test".into());
    let executor = Executor::new(&engine.engine, &grant, audit, "test".into());
    let requests = Arc::clone(&engine.requests);
    let disconnected = async move {
        while !requests.lock().unwrap().iter().any(|line| line.starts_with("POST")) {
            tokio::time::sleep(std::time::Duration::from_millis(5)).await;
        }
    };
    let mut events = Vec::new();
    executor
        .apply(&approved, disconnected, |step, event| events.push((step.name.clone(), event)))
        .await;
    let [
        (first, StepEvent::Finished(Outcome::Unknown(reason))),
        (second, StepEvent::Finished(Outcome::Rejected(skipped_reason))),
    ] = events.as_slice()
    else {
        panic!("{events:?}");
    };
    assert!(reason.contains("d.sock: connection lost during the write"), "{reason}");
    assert!(
        skipped_reason.contains("nothing was sent: the connection was lost"),
        "{skipped_reason}"
    );
    assert_eq!((&**first, &**second), ("web", "db"));
    let requests = engine.requests.lock().unwrap().clone();
    assert_eq!(requests.iter().filter(|line| line.starts_with("POST")).count(), 1, "{requests:?}");
    let audit = std::fs::read_to_string(&engine.audit).unwrap();
    let lines: Vec<Value> = audit.lines().map(|l| serde_json::from_str(l).unwrap()).collect();
    let results: Vec<&str> = lines.iter().map(|l| l["result"].as_str().unwrap()).collect();
    assert_eq!(results, ["sent", "unknown", "refused"]);
}

/// The engine doesn't check the version when it removes a service, so skep has to.
#[tokio::test(flavor = "multi_thread")]
async fn removal_is_skipped_if_the_service_changed_since_planning() {
    let remove = async |current| {
        ScriptedEngine::new(&[respond(200, "")], &[current])
            .apply(&service(7, 2), Change::Remove)
            .await
    };
    assert!(matches!(remove(respond(200, service(8, 5))).await, (Outcome::Conflict(_), 0)));
    assert!(matches!(
        remove(engine_error(404, "service s1 not found")).await,
        (Outcome::Outdated(_), 0)
    ));
}

/// A removal writes no spec, so the only thing to check is whether the object still exists. A
/// stack's secret doesn't even have a spec to compare.
#[tokio::test(flavor = "multi_thread")]
async fn removal_with_a_lost_response_reports_that_the_object_still_exists() {
    let engine = ScriptedEngine::new(&[Response::Disconnect], &[respond(200, service(7, 2))]);
    let (outcome, _) = engine.apply(&service(7, 2), Change::Remove).await;
    let expected = "the service still exists";
    assert!(
        matches!(&outcome, Outcome::Unknown(reason) if reason.ends_with(expected)),
        "{outcome:?}"
    );
}

/// The engine's own 404 response names the missing object.
#[tokio::test(flavor = "multi_thread")]
async fn gateway_404_does_not_mean_that_an_object_was_removed() {
    let no_route = || engine_error(404, "Route /v1.41/nodes/n1 not found");
    for (write, read) in [(no_route(), respond(200, node(7))), (Response::Disconnect, no_route())] {
        let engine = ScriptedEngine::new(&[write], &[read]);
        let (outcome, _) = engine.apply(&node(7), Change::Node(NodeChange::Remove)).await;
        assert!(!matches!(outcome, Outcome::Applied { .. }), "{outcome:?}");
    }
}
