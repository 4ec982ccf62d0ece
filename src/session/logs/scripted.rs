//! Tests against a scripted engine whose log streams end, break and resume.

use std::{
    os::unix::net::UnixListener,
    sync::{Arc, Mutex},
    time::Duration,
};

use skep_cluster::{TaskId, Timestamp};
use skep_engine::{
    Engine,
    connect::{Connector, Endpoint},
};
use skep_triage::evidence::Purpose;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    sync::mpsc,
};

use crate::{
    logs::{
        access::LogAccess,
        ends,
        follow::{Tails, load_older_lines},
    },
    protocol::{Event, FollowedLog, LogSourceId, SessionEvent, Token, outbox::EventSender},
};

/// How a response ends after its lines.
#[derive(Clone, Copy)]
enum ResponseEnd {
    Clean,
    Truncated,
    /// The stream stays open, as a followed one does.
    Never,
}

/// A scripted response of `(seconds, text)` lines. A line at second 0 is sent without a timestamp.
type LogResponse = (Vec<(i64, &'static str)>, ResponseEnd);

struct ScriptedEngine {
    engine: Engine,
    requests: Arc<Mutex<Vec<String>>>,
    out: EventSender,
    events: mpsc::Receiver<SessionEvent>,
    _dir: tempfile::TempDir,
}

fn at(secs: i64) -> Timestamp {
    Timestamp::from_secs(1_700_000_000 + secs)
}

fn frame((secs, text): (i64, &str)) -> Vec<u8> {
    let line = format!("{} {text}\n", at(secs));
    let line = if secs == 0 { format!("{text}\n") } else { line };
    let mut frame = vec![1, 0, 0, 0];
    frame.extend(u32::try_from(line.len()).expect("the line should fit in a frame").to_be_bytes());
    frame.extend(line.into_bytes());
    frame
}

impl ScriptedEngine {
    /// Starts an engine that serves `responses` in order and leaves any further request hanging.
    fn new(responses: Vec<LogResponse>) -> Self {
        let dir = tempfile::tempdir().expect("create temp dir");
        let socket = dir.path().join("d.sock");
        let listener = UnixListener::bind(&socket).expect("bind socket");
        listener.set_nonblocking(true).expect("set nonblocking");
        let listener = tokio::net::UnixListener::from_std(listener).expect("register listener");
        let requests: Arc<Mutex<Vec<String>>> = Arc::default();
        let log = Arc::clone(&requests);
        tokio::spawn(async move {
            let mut responses = responses.into_iter();
            let mut open = Vec::new();
            while let Ok((mut stream, _)) = listener.accept().await {
                let mut head = Vec::new();
                while !head.ends_with(b"\r\n\r\n") {
                    if stream.read_buf(&mut head).await.unwrap_or(0) == 0 {
                        break;
                    }
                }
                let head = String::from_utf8_lossy(&head).into_owned();
                let path = head.split(' ').nth(1).unwrap_or_default().to_owned();
                log.lock().expect("lock poisoned").push(path);
                let Some((lines, end)) = responses.next() else {
                    open.push(stream);
                    continue;
                };
                let mut body = b"HTTP/1.1 200 OK\r\nConnection: close\r\n\
                    Content-Type: application/vnd.docker.multiplexed-stream\r\n\
                    Transfer-Encoding: chunked\r\n\r\n"
                    .to_vec();
                // Send all lines in one chunk so that they arrive as a single event.
                let frames: Vec<u8> = lines.into_iter().flat_map(frame).collect();
                body.extend(format!("{:x}\r\n", frames.len()).into_bytes());
                body.extend(frames);
                body.extend(b"\r\n");
                body.extend(match end {
                    ResponseEnd::Clean => b"0\r\n\r\n".as_slice(),
                    ResponseEnd::Truncated => b"ff\r\n",
                    ResponseEnd::Never => b"",
                });
                let _ = stream.write_all(&body).await;
                if matches!(end, ResponseEnd::Never) {
                    open.push(stream);
                }
            }
        });
        let engine = Engine::new(Connector::new(Endpoint::Unix(socket)));
        let (out, events) = EventSender::standalone(64);
        Self { engine, requests, out, events, _dir: dir }
    }

    /// Waits for the next event and returns a short description of it.
    async fn events(&mut self) -> String {
        let events = tokio::time::timeout(Duration::from_secs(60), self.events.recv()).await;
        let Some(SessionEvent::Cluster(_, event)) = events.expect("an event should arrive") else {
            return "nothing".into();
        };
        let texts = |frames: Vec<skep_engine::LogFrame>| {
            let text = |f: &skep_engine::LogFrame| String::from_utf8_lossy(&f.text).into_owned();
            frames.iter().map(text).collect::<Vec<_>>().join(" ")
        };
        match event {
            Event::Lines(Token(view), _, frames) => format!("{view}: {}", texts(frames)),
            Event::OlderLines(_, _, frames) => format!("older {}", texts(frames)),
            Event::LogGap(_, _, from, to) => {
                format!("gap {}", from.nanos_until(to) / 1_000_000_000)
            }
            Event::LogError(_, _, reason) => format!("trouble {}", reason.is_some()),
            Event::LogEnd(..) => "end".into(),
            other => format!("{other:?}"),
        }
    }

    fn access(&self) -> LogAccess {
        LogAccess::new(self.engine.clone(), "m1".into(), Default::default())
    }

    fn requests(&self, n: usize) -> String {
        self.requests.lock().expect("lock poisoned")[n].clone()
    }
}

fn task(alive: bool) -> [FollowedLog; 1] {
    [FollowedLog { source: TaskId::from("t1").into(), alive }]
}

#[tokio::test]
async fn log_resumes_after_its_last_line_and_reports_gaps() {
    let mut engine = ScriptedEngine::new(vec![
        (vec![(1, "a"), (2, "b")], ResponseEnd::Clean),
        (vec![(2, "b"), (3, "c")], ResponseEnd::Truncated),
        // The check after the break finds a newer line, so the stream was not merely idle.
        (vec![(9, "x")], ResponseEnd::Clean),
        (vec![(9, "x")], ResponseEnd::Clean),
        (vec![(9, "x")], ResponseEnd::Clean),
        (vec![(9, "x")], ResponseEnd::Clean),
    ]);
    let mut tails = Tails::default();
    tails.set(&engine.access(), &engine.out, Token(1), &task(true));
    let mut events = Vec::new();
    for _ in 0..6 {
        events.push(engine.events().await);
    }
    // While the task is alive, the end of a stream is not the end of the log.
    assert_eq!(events, ["1: a b", "1: c", "trouble true", "gap 6", "trouble false", "1: x"]);
    tails.set(&engine.access(), &engine.out, Token(1), &task(false));
    assert_eq!(engine.events().await, "end");
    assert!(engine.requests(0).contains("tail=500") && !engine.requests(0).contains("since="));
    for (n, since) in [(1, 2), (3, 3), (4, 9)] {
        let request = engine.requests(n);
        let since = format!("&since={}.", 1_700_000_000 + since);
        assert!(request.contains("tail=all") && request.contains(&since), "{request}");
    }
    // A new view starts from the beginning.
    tails.set(&engine.access(), &engine.out, Token(2), &task(false));
    assert_eq!(engine.events().await, "2: x");
}

#[tokio::test]
async fn error_ends_once_a_finished_log_is_readable_without_new_lines() {
    let mut engine = ScriptedEngine::new(vec![
        (vec![(1, "a")], ResponseEnd::Truncated),
        (vec![(1, "a")], ResponseEnd::Clean),
    ]);
    let mut tails = Tails::default();
    tails.set(&engine.access(), &engine.out, Token(1), &task(false));
    for expected in ["1: a", "trouble true", "trouble false", "end"] {
        assert_eq!(engine.events().await, expected);
    }
}

#[tokio::test]
async fn older_lines_are_those_before_the_oldest_loaded_line() {
    let lines = vec![(1, "a"), (2, "b"), (3, "c"), (4, "d")];
    let mut engine = ScriptedEngine::new(vec![
        (lines, ResponseEnd::Clean),
        (vec![(1, "a")], ResponseEnd::Truncated),
    ]);
    let all = || vec![(LogSourceId::from(TaskId::from("t1")), at(3), 2)];
    load_older_lines(&engine.access(), &engine.out, Token(1), all());
    assert_eq!(engine.events().await, "older a b");
    load_older_lines(&engine.access(), &engine.out, Token(1), all());
    assert_eq!(engine.events().await, "older a", "a partial result should be delivered");
}

#[tokio::test]
async fn last_lines_are_limited_to_ten_with_timestamps() {
    let mut lines: Vec<_> = (1..=12).map(|n| (n, "l")).collect();
    lines.push((0, "no time"));
    let engine = ScriptedEngine::new(vec![(lines, ResponseEnd::Clean)]);
    let deadline = tokio::time::Instant::now() + std::time::Duration::from_secs(600);
    let tail = ends::read_log_tail(&engine.access(), &TaskId::from("t1"), deadline).await.unwrap();
    assert_eq!(Vec::from_iter(tail.lines.iter().map(|(_, line)| &**line)), ["l"; 10]);
    assert!(engine.requests(0).contains("tail=200"));
}

#[tokio::test]
async fn repeated_read_follows_the_log_and_stops_at_its_newest_line() {
    let engine = ScriptedEngine::new(vec![
        (vec![(3, "c")], ResponseEnd::Never),
        (vec![(1, "a"), (2, "b"), (3, "c")], ResponseEnd::Never),
    ]);
    let access = engine.access().with_purpose(Purpose::FollowUp);
    let deadline = tokio::time::Instant::now() + Duration::from_secs(600);
    let tail = ends::read_log_tail(&access, &TaskId::from("t1"), deadline).await.unwrap();
    assert_eq!(Vec::from_iter(tail.lines.iter().map(|(_, line)| &**line)), ["a", "b", "c"]);
    assert!(engine.requests(0).contains("tail=1&follow=1"));
    assert!(engine.requests(1).contains("tail=200&follow=1"));
}
