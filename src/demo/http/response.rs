//! Builds Engine API responses.

use axum::{
    body::Body,
    http::{StatusCode, header},
    response::Response,
};
use serde_json::Value;

/// The newest API version that the simulated engine supports.
pub(crate) const API_VERSION: &str = "1.51";

/// The engine's error message when the Swarm has no leader.
pub(crate) const NO_LEADER: &str = "rpc error: code = Unknown desc = The swarm does not \
    have a leader. It's possible that too few managers are online. Make sure more than half of the \
    managers are online.";

/// An Engine API error, with its status code and message.
pub(crate) struct ApiError(pub StatusCode, pub String);

pub(crate) type ApiResult = Result<Response, ApiError>;

pub(crate) fn api_error(status: u16, message: impl Into<String>) -> ApiError {
    ApiError(
        StatusCode::from_u16(status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR),
        message.into(),
    )
}

pub(crate) fn build_response(status: StatusCode, body: impl Into<Body>) -> Response {
    let mut response = Response::new(body.into());
    *response.status_mut() = status;
    let headers = response.headers_mut();
    headers.insert(header::CONTENT_TYPE, header::HeaderValue::from_static("application/json"));
    headers.insert("Api-Version", header::HeaderValue::from_static(API_VERSION));
    headers.insert("Ostype", header::HeaderValue::from_static("linux"));
    headers.insert(header::SERVER, header::HeaderValue::from_static("Docker/28.5.2 (linux)"));
    response
}

pub(crate) fn ok(value: &Value) -> Response {
    build_response(StatusCode::OK, value.to_string())
}
