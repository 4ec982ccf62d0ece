//! Decodes Traefik's static file and the files of its file provider.
//!
//! These files can hold password hashes, API tokens and keys. Only the options that describe routes
//! are stored, and no error quotes a file's content.

use std::collections::{BTreeMap, BTreeSet};

use serde_norway::Value;
use skep_base::sort::SharedSort;

use super::{
    Protocol, Proxy,
    labels::{Kind, Object, URL},
    logging::ACCESS_LOGS,
};
use crate::bounded_yaml::{self, Reason, Size};

pub const MAX_PROXY_FILES: usize = 500;
pub const MAX_PROXY_FILE_BYTES: usize = 256 << 10;
const MAX_OBJECTS: usize = 5_000;
pub(super) const AUTH_ADDRESS: &str = "forwardauth.address";
/// Not an option of Traefik: the services that share the requests of a service,
/// largest share first.
pub(super) const MEMBERS: &str = "members";
pub(super) const FALLBACK: &str = "failover.fallback";
/// The options whose values are stored. Of any other option, only the first part of the key is.
const STORED_OPTIONS: [&str; 9] = [
    "rule",
    "priority",
    "entrypoints",
    "service",
    "middlewares",
    "chain.middlewares",
    "redirectscheme.scheme",
    FALLBACK,
    ACCESS_LOGS,
];

/// What the files of one proxy define.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProxyFiles {
    /// The proxy with the settings of its static file. Labels are judged without these settings, so
    /// that their faults don't depend on whether a node can be read.
    pub proxy: Proxy,
    pub(super) objects: Vec<Object>,
    /// Clauses about the files that were skipped. They contain untrusted text.
    pub gaps: Vec<String>,
}

impl ProxyFiles {
    pub fn new(proxy: Proxy) -> Self {
        Self { proxy, objects: Vec::new(), gaps: Vec::new() }
    }

    /// Returns the hosts of all routers, except for those that Traefik serves itself.
    pub fn hosts(&self) -> Vec<String> {
        let is_forwarded = |object: &&Object| {
            object.kind == Kind::Router
                && object.option("service").is_some_and(|name| !name.ends_with("@internal"))
        };
        let routers =
            Vec::from_iter(self.objects.iter().filter(is_forwarded).map(super::Router::new));
        routers.iter().flat_map(super::Router::hosts).map(str::to_ascii_lowercase).collect()
    }

    pub fn is_unreadable(&self) -> bool {
        self.objects.is_empty() && !self.gaps.is_empty()
    }

    /// Returns true if Traefik's file provider would read a file with this name.
    pub fn is_configuration(path: &str) -> bool {
        [".yml", ".yaml", ".toml"].iter().any(|extension| path.ends_with(extension))
    }

    pub fn add_static_file(&mut self, path: &str, content: &str) {
        let Some(document) = self.parse(path, content) else { return };
        let settings = flatten(&document).into_iter().map(|(key, value)| {
            let lowercase = key.to_ascii_lowercase();
            let is_needed =
                ["entrypoints.", "providers.file.", "accesslog.filters.", "accesslog.filepath"]
                    .iter()
                    .any(|section| lowercase.starts_with(section));
            if is_needed || lowercase == "accesslog" {
                (key, value)
            } else {
                (Vec::from_iter(key.split('.').take(2)).join("."), String::new())
            }
        });
        self.proxy.replace_settings(settings.collect());
    }

    pub fn add_dynamic_file(&mut self, path: &str, content: &str) {
        if content.lines().any(|line| line.contains("{{") && !line.trim_start().starts_with('#')) {
            return self.gaps.push(format!("{path} is a Go template"));
        }
        let Some(document) = self.parse(path, content) else { return };
        for (section, kind) in [
            ("routers", Kind::Router),
            ("services", Kind::Service),
            ("middlewares", Kind::Middleware),
        ] {
            for (name, definition) in entries(child(child(&document, "http"), section)) {
                if self.objects.len() == MAX_OBJECTS {
                    return self
                        .gaps
                        .push(format!("{path} exceeds the total of {MAX_OBJECTS} definitions"));
                }
                let options =
                    flatten(definition).into_iter().map(|(key, value)| stored_option(&key, &value));
                let members =
                    (kind == Kind::Service).then(|| (MEMBERS.to_owned(), members(definition)));
                let options =
                    options.chain(members).map(|(key, value)| (key, value.into())).collect();
                self.objects.push(Object { protocol: Protocol::Http, kind, name, options });
            }
        }
    }

    fn parse(&mut self, path: &str, content: &str) -> Option<Value> {
        let document = parse_file(path, content);
        document.inspect_err(|reason| self.gaps.push(format!("{path} {reason}"))).ok()
    }

    /// Looks up a name, which may end in `@file`. Of several definitions, Traefik uses the first.
    pub(super) fn object(&self, kind: Kind, name: &str) -> Option<&Object> {
        let name = name.trim_end_matches("@file");
        self.objects.iter().find(|object| object.kind == kind && object.name == name)
    }
}

/// Returns the value of [`MEMBERS`]. Mirrors don't count, because their responses are discarded.
fn members(service: &Value) -> String {
    let lists =
        ["weighted", "highestRandomWeight"].map(|kind| child(child(service, kind), "services"));
    let weight = |member: &Value| scalar(child(member, "weight")).parse::<i64>().unwrap_or(1);
    let mut weighted = Vec::from_iter(lists.into_iter().filter_map(Value::as_sequence).flatten());
    weighted.retain(|member| weight(member) > 0);
    weighted.shared_sort_by_key(|member| -weight(member));
    let main = ["failover", "mirroring"].map(|kind| child(child(service, kind), "service"));
    let names = weighted.into_iter().map(|member| child(member, "name")).chain(main);
    Vec::from_iter(names.map(scalar).filter(|name| !name.is_empty())).join(",")
}

/// Converts an option to the form that it has in a label, without any credentials.
fn stored_option(key: &str, value: &str) -> (String, String) {
    let key = key.to_ascii_lowercase();
    let origin = || {
        let (scheme, rest) = value.split_once("://")?;
        let authority = rest.split(['/', '?']).next()?.rsplit('@').next()?.split(',').next()?;
        Some(format!("{scheme}://{authority}"))
    };
    match &*key {
        "loadbalancer.servers.url" => (URL.to_owned(), origin().unwrap_or_default()),
        AUTH_ADDRESS => (key, origin().unwrap_or_default()),
        "rule" => (key, without_matched_secrets(value)),
        _ if STORED_OPTIONS.contains(&&*key) => (key, value.to_owned()),
        _ => (key.split('.').next().unwrap_or_default().to_owned(), String::new()),
    }
}

/// Hides the arguments of the matchers for headers and queries, which may be API keys.
fn without_matched_secrets(rule: &str) -> String {
    let mut is_hidden = false;
    let parts = rule.split(['`', '"']).enumerate().map(|(index, part)| {
        let is_argument = index % 2 == 1;
        if !is_argument && part.contains('(') {
            is_hidden = ["header", "query"]
                .iter()
                .any(|name| part.to_ascii_lowercase().replace("hostheader", "").contains(name));
        }
        if is_argument && is_hidden { "<hidden>" } else { part }
    });
    Vec::from_iter(parts).join("`")
}

fn scalar(value: &Value) -> String {
    match value {
        Value::String(text) => text.clone(),
        Value::Number(number) => number.to_string(),
        Value::Bool(value) => value.to_string(),
        _ => String::new(),
    }
}

/// Returns the entries of a mapping, followed by those that it inherits through YAML's `<<`.
fn entries(value: &Value) -> std::vec::IntoIter<(String, &Value)> {
    let own = value.as_mapping().into_iter().flatten().map(|(key, value)| (scalar(key), value));
    let parents = match value.get("<<") {
        Some(Value::Sequence(parents)) => Vec::from_iter(parents),
        parent => Vec::from_iter(parent),
    };
    let mut all = Vec::from_iter(own.chain(parents.into_iter().flat_map(entries)));
    let mut seen = BTreeSet::new();
    all.retain(|(key, _)| key != "<<" && seen.insert(key.clone()));
    all.into_iter()
}

/// Looks up an option. Traefik ignores the case of its name.
fn child<'v>(value: &'v Value, name: &str) -> &'v Value {
    entries(value)
        .find(|(key, _)| key.eq_ignore_ascii_case(name))
        .map_or(&Value::Null, |(_, child)| child)
}

/// Returns the values by their dotted keys. As in labels, commas separate the items of a list.
fn flatten(document: &Value) -> BTreeMap<String, String> {
    fn add(key: &str, value: &Value, flat: &mut BTreeMap<String, String>) {
        match value {
            Value::Mapping(mapping) if !mapping.is_empty() => {
                entries(value).for_each(|(name, child)| add(&format!("{key}.{name}"), child, flat));
            }
            Value::Sequence(items) => items.iter().for_each(|item| add(key, item, flat)),
            _ => {
                let list =
                    flat.entry(key.to_owned()).and_modify(|list| list.push(',')).or_default();
                list.push_str(&scalar(value));
            }
        }
    }
    let mut flat = BTreeMap::new();
    entries(document).for_each(|(key, value)| add(&key, value, &mut flat));
    flat
}

/// Parses a TOML or YAML file. The error completes a sentence that starts with the file's path.
fn parse_file(path: &str, content: &str) -> Result<Value, &'static str> {
    if content.len() > MAX_PROXY_FILE_BYTES {
        return Err("is larger than 256 KiB");
    }
    if path.ends_with(".toml") {
        return toml::from_str(content).map_err(|_| "is not valid TOML");
    }

    match bounded_yaml::parse(content, &mut Size::default()) {
        // Traefik reads only the first document.
        Ok(documents) => Ok(documents.into_iter().next().unwrap_or_default()),
        Err(error) if matches!(error.reason, Reason::Syntax(_)) => Err("is not valid YAML"),
        Err(_) => Err("is nested too deeply or has too many aliases"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn deeply_nested_file_is_rejected() {
        let nested = format!("a: {}{}", "[".repeat(100_000), "]".repeat(100_000));
        assert_eq!(
            parse_file("a.yml", &nested),
            Err("is nested too deeply or has too many aliases")
        );
        assert!(parse_file("a.yml", "a: [[1]]").is_ok());
    }
}
