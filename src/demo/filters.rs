//! Parses the `filters` query parameter of list requests: `{"service":["web"]}`, or
//! the older `{"service":{"web":true}}`.

use std::collections::HashMap;

use serde_json::Value;

/// An invalid `filters` parameter. The message starts as a real engine's does.
#[derive(Debug, thiserror::Error)]
pub(super) enum FilterError {
    #[error("invalid filter: {0}")]
    Json(serde_json::Error),
    #[error("invalid filter: not a map")]
    NotAMap,
    #[error("invalid filter: {name}")]
    InvalidValues { name: String },
}

/// The filters of a request. An object must match every filter, and any one value of each.
#[derive(Debug, Default)]
pub(super) struct Filters(HashMap<String, Vec<String>>);

impl Filters {
    /// Parses the query parameter.
    pub fn parse(text: Option<&str>) -> Result<Self, FilterError> {
        let Some(text) = text.filter(|t| !t.is_empty()) else { return Ok(Self::default()) };
        let value: Value = serde_json::from_str(text).map_err(FilterError::Json)?;
        let map = value.as_object().ok_or(FilterError::NotAMap)?;
        let mut filters = HashMap::new();
        for (name, values) in map {
            let list = match values {
                Value::Array(items) => {
                    items.iter().filter_map(Value::as_str).map(str::to_owned).collect()
                }
                Value::Object(items) => items.keys().cloned().collect(),
                _ => return Err(FilterError::InvalidValues { name: name.clone() }),
            };
            filters.insert(name.clone(), list);
        }
        Ok(Self(filters))
    }

    /// Returns the values of a filter, or `None` if it is missing or empty.
    pub fn get(&self, name: &str) -> Option<&[String]> {
        self.0.get(name).map(Vec::as_slice).filter(|v| !v.is_empty())
    }

    /// Returns true if the filter is not set or `test` accepts one of its values.
    pub fn matches(&self, name: &str, test: impl Fn(&str) -> bool) -> bool {
        self.get(name).is_none_or(|values| values.iter().any(|v| test(v)))
    }

    /// Returns true if `labels` has every label in the filter, each given as `key` or `key=value`.
    pub fn matches_labels(&self, name: &str, labels: &Value) -> bool {
        self.get(name).is_none_or(|values| {
            values.iter().all(|v| match v.split_once('=') {
                Some((key, value)) => labels[key] == value,
                None => labels.get(v).is_some(),
            })
        })
    }
}
