//! Streaming responses: events and logs.

use std::{collections::HashMap, convert::Infallible, time::Duration};

use axum::{
    body::{Body, Bytes},
    http::{StatusCode, header},
    response::Response,
};
use serde_json::Value;
use skep_base::sort::SharedSort;
use tokio::sync::mpsc;

use super::{
    Shared,
    containers::logs,
    hostile,
    http::{
        query::Query,
        response::{ApiResult, build_response},
    },
    sim::Nanos,
};

/// Interval at which log streams poll for new lines.
const LOG_POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Returns a response whose body is written by `feed` in a background task. The body ends when
/// `feed` returns or after the `timeout` timeout.
pub(super) fn streaming_response<F>(
    content_type: &'static str,
    timeout: Option<Duration>,
    feed: impl FnOnce(mpsc::Sender<Bytes>) -> F,
) -> Response
where
    F: Future<Output = ()> + Send + 'static,
{
    let (tx, rx) = mpsc::channel::<Bytes>(64);
    let feed = feed(tx);
    tokio::spawn(async move {
        match timeout {
            Some(timeout) => drop(tokio::time::timeout(timeout, feed).await),
            None => feed.await,
        }
    });
    let stream = futures_util::stream::unfold(rx, |mut rx| async move {
        rx.recv().await.map(|bytes| (Ok::<_, Infallible>(bytes), rx))
    });
    let mut response = build_response(StatusCode::OK, Body::from_stream(stream));
    let value = header::HeaderValue::from_static(content_type);
    response.headers_mut().insert(header::CONTENT_TYPE, value);
    response
}

pub(super) fn events(shared: &Shared, query: &Query) -> ApiResult {
    let filters = query.filters()?;
    let since = query.timestamp("since");
    let until = query.timestamp("until");
    let (past, mut live, now) = {
        let sim = shared.sim();
        let past: Vec<String> = match since {
            None => Vec::new(),
            Some(since) => {
                let after = sim.events.iter().filter(|(at, _)| *at >= since);
                after
                    .filter(|(at, _)| until.is_none_or(|u| *at <= u))
                    .map(|(_, l)| l.clone())
                    .collect()
            }
        };
        (past, sim.publish.subscribe(), sim.now)
    };
    let silent = shared.faults.skip_events;
    let poisoned = shared.faults.hostile;
    let encode = move |line: &str| {
        let line = if poisoned { hostile::poison_event(line) } else { line.to_owned() };
        Bytes::from(line + "\n")
    };
    let timeout = shared.faults.cut_events;
    Ok(streaming_response("application/json", timeout, move |tx| async move {
        let passes = move |line: &str| {
            let event: Value = serde_json::from_str(line).unwrap_or_default();
            let is = |field: &str, v: &str| event[field] == v;
            filters.matches("type", |v| is("Type", v))
                && filters.matches("scope", |v| is("scope", v))
                && filters.matches("event", |v| is("Action", v))
                && filters.matches_labels("label", &event["Actor"]["Attributes"])
                && filters.matches("service", |v| {
                    event["Actor"]["ID"] == v || event["Actor"]["Attributes"]["name"] == v
                })
        };
        for line in past {
            if !silent && passes(&line) && tx.send(encode(&line)).await.is_err() {
                return;
            }
        }
        if until.is_some_and(|u| u <= now) {
            return;
        }
        let timeout = until.map(|u| Duration::from_nanos(u64::try_from(u - now).unwrap_or(0)));
        let forward_live_events = async {
            loop {
                let line = tokio::select! {
                    () = tx.closed() => return,
                    line = live.recv() => line,
                };
                match line {
                    Ok(line) => {
                        if !silent && passes(&line) && tx.send(encode(&line)).await.is_err() {
                            return;
                        }
                    }
                    // A slow reader silently misses events, as with a real engine.
                    Err(tokio::sync::broadcast::error::RecvError::Lagged(_)) => {}
                    Err(tokio::sync::broadcast::error::RecvError::Closed) => return,
                }
            }
        };
        match timeout {
            Some(timeout) => drop(tokio::time::timeout(timeout, forward_live_events).await),
            None => forward_live_events.await,
        }
    }))
}

/// The error that the engine sends when it can't continue a log stream.
const BROKEN_LOG_MESSAGE: &str = "Error grabbing logs: rpc error: code = Unknown desc = warning: \
    incomplete log stream";

/// Time after which the `stall-logs` fault stalls a log stream.
const STALL_AFTER: std::time::Duration = std::time::Duration::from_secs(3);

/// Streams the logs of the given tasks or standalone containers.
pub(super) fn log_stream(shared: &Shared, tasks: Vec<String>, query: &Query) -> Response {
    let follow = query.is_set("follow") || shared.faults.endless_logs;
    let timestamps = query.is_set("timestamps");
    let details = query.is_set("details");
    let out = query.is_set("stdout");
    let err = query.is_set("stderr");
    let suffix: &[u8] = if shared.faults.hostile { hostile::LOG_LINE_SUFFIX } else { b"" };
    let tail = query.get("tail").and_then(|t| t.parse::<usize>().ok());
    let since = query.timestamp("since").unwrap_or(0);
    let shared = shared.clone();
    streaming_response("application/vnd.docker.multiplexed-stream", None, move |tx| async move {
        let mut from: HashMap<String, Nanos> = tasks.iter().map(|t| (t.clone(), since)).collect();
        let mut tail = tail;
        let started_at = std::time::Instant::now();
        let runs_on = |node: &Option<String>| {
            let Some(hostname) = node else { return false };
            let sim = shared.sim();
            let nodes = tasks.iter().filter_map(|t| sim.find_task(t)?.node.as_ref());
            nodes.filter_map(|id| sim.nodes.get(id)).any(|n| n.hostname == *hostname)
        };
        let is_truncated = runs_on(&shared.faults.truncated_logs);
        if runs_on(&shared.faults.silent_logs) || is_truncated && tail.is_some() {
            return tx.closed().await;
        }
        if runs_on(&shared.faults.broken_logs) {
            let _ = tx.send(logs::error_frame(BROKEN_LOG_MESSAGE).into()).await;
            return;
        }
        loop {
            if follow && shared.faults.stall_logs && started_at.elapsed() > STALL_AFTER {
                return tx.closed().await;
            }
            let mut all_exited = true;
            let mut frames: Vec<(Nanos, Vec<u8>)> = Vec::new();
            {
                let sim = shared.sim();
                for (id, from) in &mut from {
                    let Some(source) = logs::LogSource::find(&sim, id) else { continue };
                    all_exited &= source.has_exited();
                    for line in logs::lines(sim.now, &source, *from, tail) {
                        *from = line.at + 1;
                        if (line.stderr && err) || (!line.stderr && out) {
                            frames.push((
                                line.at,
                                logs::frame(&line, &source, timestamps, details, suffix),
                            ));
                        }
                    }
                }
            }
            frames.shared_sort_by_key(|(at, _)| *at);
            tail = None;
            for batch in frames.chunks(64) {
                let batch = Vec::from_iter(batch.iter().map(|(_, frame)| &frame[..]));
                if tx.send(batch.concat().into()).await.is_err() {
                    return;
                }
            }
            if !follow || all_exited {
                return;
            }
            if is_truncated {
                return tx.closed().await;
            }
            tokio::select! {
                () = tx.closed() => return,
                () = tokio::time::sleep(LOG_POLL_INTERVAL) => {}
            }
        }
    })
}
