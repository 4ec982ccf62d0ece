//! Builds Engine API responses and parses query strings.

use std::collections::HashMap;

use axum::{
    body::Body,
    http::{StatusCode, header},
    response::Response,
};
use serde_json::Value;

use crate::demo::{
    filters::Filters,
    sim::{Nanos, SECOND},
};

/// The newest API version that the simulated engine supports.
pub(in crate::demo) const API_VERSION: &str = "1.51";

/// The engine's error message when the Swarm has no leader.
pub(in crate::demo) const NO_LEADER: &str = "rpc error: code = Unknown desc = The swarm does not have a leader. It's \
    possible that too few managers are online. Make sure more than half of the managers are online.";

/// An Engine API error, with its status code and message.
pub(in crate::demo) struct ApiError(pub StatusCode, pub String);

pub(in crate::demo) type ApiResult = Result<Response, ApiError>;

pub(in crate::demo) fn api_error(status: u16, message: impl Into<String>) -> ApiError {
    ApiError(
        StatusCode::from_u16(status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR),
        message.into(),
    )
}

pub(in crate::demo) struct Query(HashMap<String, String>);

impl Query {
    /// Parses a query string without the leading `?`.
    pub fn parse(text: &str) -> Self {
        let pairs = text.split('&').filter(|p| !p.is_empty()).map(|pair| {
            let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
            (percent_decode(name), percent_decode(value))
        });
        Self(pairs.collect())
    }

    pub fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str)
    }

    /// Returns true if a boolean parameter is enabled.
    pub fn is_set(&self, name: &str) -> bool {
        matches!(self.get(name), Some("1" | "true" | "True"))
    }

    /// Parses a timestamp parameter in Docker's format of Unix seconds with an optional fraction.
    pub fn timestamp(&self, name: &str) -> Option<Nanos> {
        let text = self.get(name).filter(|t| !t.is_empty())?;
        let (secs, frac) = text.split_once('.').unwrap_or((text, ""));
        let frac: String = frac.chars().chain("000000000".chars()).take(9).collect();
        Some(secs.parse::<i64>().ok()? * SECOND + frac.parse::<i64>().ok()?)
    }

    /// Parses the `filters` parameter.
    pub fn filters(&self) -> Result<Filters, ApiError> {
        Filters::parse(self.get("filters")).map_err(|e| api_error(400, e.to_string()))
    }
}

fn percent_decode(text: &str) -> String {
    percent_encoding::percent_decode_str(&text.replace('+', " ")).decode_utf8_lossy().into_owned()
}

pub(in crate::demo) fn build_response(status: StatusCode, body: impl Into<Body>) -> Response {
    let mut response = Response::new(body.into());
    *response.status_mut() = status;
    let headers = response.headers_mut();
    headers.insert(header::CONTENT_TYPE, header::HeaderValue::from_static("application/json"));
    headers.insert("Api-Version", header::HeaderValue::from_static(API_VERSION));
    headers.insert("Ostype", header::HeaderValue::from_static("linux"));
    headers.insert(header::SERVER, header::HeaderValue::from_static("Docker/28.5.2 (linux)"));
    response
}

pub(in crate::demo) fn ok(value: &Value) -> Response {
    build_response(StatusCode::OK, value.to_string())
}
