//! Parses the query string of a request.

use std::collections::HashMap;

use super::response::{ApiError, api_error};
use crate::{
    filters::Filters,
    sim::{Nanos, SECOND},
};

pub(crate) struct Query(HashMap<String, String>);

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
