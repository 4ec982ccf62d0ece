//! Serves `/metrics` and `/healthz` by passing each request to the monitor's loop.

use std::future::IntoFuture;

use axum::{
    Router,
    extract::State,
    http::{StatusCode, header::CONTENT_TYPE},
    response::{IntoResponse, Response},
    routing::get,
};
use skep_base::text::clean;
use tokio::{
    net::TcpListener,
    sync::{mpsc, oneshot},
};

const METRICS_CONTENT_TYPE: &str = "text/plain; version=0.0.4; charset=utf-8";

/// A request for the monitor's state, with the channel for the response.
pub(super) enum Request {
    Metrics(oneshot::Sender<String>),
    /// Requests each cluster's name and whether its data is current.
    Health(oneshot::Sender<Vec<(String, bool)>>),
}

/// Starts the server in the background and returns its requests.
pub(super) fn start(listener: TcpListener) -> mpsc::Receiver<Request> {
    let (monitor, requests) = mpsc::channel(4);
    let router = Router::new()
        .route("/", get(|| async { "skep monitor serves /metrics and /healthz.\n" }))
        .route("/metrics", get(metrics))
        .route("/healthz", get(health))
        .with_state(monitor);
    tokio::spawn(axum::serve(listener, router).into_future());
    requests
}

/// Returns the monitor's response, or `None` if it is shutting down.
async fn query<T>(
    monitor: &mpsc::Sender<Request>,
    request: fn(oneshot::Sender<T>) -> Request,
) -> Option<T> {
    let (reply, response) = oneshot::channel();
    monitor.send(request(reply)).await.ok()?;
    response.await.ok()
}

async fn metrics(State(monitor): State<mpsc::Sender<Request>>) -> Response {
    match query(&monitor, Request::Metrics).await {
        Some(text) => ([(CONTENT_TYPE, METRICS_CONTENT_TYPE)], text).into_response(),
        None => StatusCode::SERVICE_UNAVAILABLE.into_response(),
    }
}

async fn health(State(monitor): State<mpsc::Sender<Request>>) -> Response {
    let Some(clusters) = query(&monitor, Request::Health).await else {
        return StatusCode::SERVICE_UNAVAILABLE.into_response();
    };
    let line = |(name, is_current): &(String, bool)| {
        format!("{}: {}\n", clean(name), if *is_current { "ok" } else { "no current data" })
    };
    let is_healthy = clusters.iter().all(|(_, is_current)| *is_current);
    let status = if is_healthy { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE };
    (status, clusters.iter().map(line).collect::<String>()).into_response()
}
