//! Decodes the Traefik labels of one service.

use std::{collections::BTreeMap, sync::Arc};

const PREFIX: &str = "traefik.";
const SECTIONS: [&str; 4] = ["routers", "services", "middlewares", "serverstransports"];
const ROUTER_OPTIONS: [&str; 9] = [
    "rule",
    "rulesyntax",
    "entrypoints",
    "middlewares",
    "service",
    "priority",
    "tls",
    "observability",
    "parentrefs",
];
pub(super) const PORT: &str = "loadbalancer.server.port";
pub(super) const URL: &str = "loadbalancer.server.url";

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Protocol {
    Http,
    Tcp,
    Udp,
}

impl Protocol {
    pub const ALL: [Self; 3] = [Self::Http, Self::Tcp, Self::Udp];

    pub fn as_str(self) -> &'static str {
        match self {
            Self::Http => "http",
            Self::Tcp => "tcp",
            Self::Udp => "udp",
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) enum Kind {
    Router,
    Service,
    Middleware,
}

impl Kind {
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Router => "router",
            Self::Service => "service",
            Self::Middleware => "middleware",
        }
    }
}

/// A router, a service or a middleware.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Object {
    pub protocol: Protocol,
    pub kind: Kind,
    pub name: String,
    /// The values by their lowercase keys, such as `loadbalancer.server.port`.
    pub options: BTreeMap<String, Arc<str>>,
}

impl Object {
    pub fn option(&self, key: &str) -> Option<&str> {
        self.options.get(key).map(|value| value.trim()).filter(|value| !value.is_empty())
    }

    /// Returns the items of an option that is a list, written with commas or with indexes.
    pub fn list(&self, key: &str) -> Vec<&str> {
        let values = self.options.iter().filter(|(name, _)| name.split('[').next() == Some(key));
        let items = values.flat_map(|(_, value)| value.split(',')).map(str::trim);
        items.filter(|item| !item.is_empty()).collect()
    }
}

#[derive(Clone, Debug, Default)]
pub(super) struct Labels {
    pub enable: Option<bool>,
    pub objects: Vec<Object>,
    pub docker_network: Option<Arc<str>>,
    pub swarm_network: Option<Arc<str>>,
    pub has_docker_prefix: bool,
    pub has_swarm_prefix: bool,
    /// The value of `traefik.frontend.rule`, which only Traefik 1 reads.
    pub version_1_rule: Option<Arc<str>>,
    /// The keys that Traefik can't decode, each with whether that is certain. A key that skep
    /// doesn't know may belong to a newer Traefik.
    pub invalid: Vec<(String, bool)>,
}

impl Labels {
    pub fn decode(labels: &[(Arc<str>, Arc<str>)]) -> Self {
        let mut decoded = Self::default();
        for (key, value) in labels.iter().filter(|(key, _)| is_label(key)) {
            let lowercase = key[PREFIX.len()..].to_ascii_lowercase();
            match lowercase.split_once('.').unwrap_or((&lowercase, "")) {
                ("enable", "") => match parse_bool(value) {
                    None => decoded.invalid.push((key.to_string(), true)),
                    enable => decoded.enable = enable,
                },
                ("docker", option) => {
                    decoded.has_docker_prefix = true;
                    if option == "network" {
                        decoded.docker_network = Some(value.clone());
                    }
                }
                ("swarm", option) => {
                    decoded.has_swarm_prefix = true;
                    if option == "network" {
                        decoded.swarm_network = Some(value.clone());
                    }
                }
                ("frontend", "rule") => decoded.version_1_rule = Some(value.clone()),
                (protocol, rest) => {
                    if let Some(protocol) = Protocol::ALL.iter().find(|p| p.as_str() == protocol) {
                        decoded.add_option(*protocol, (key, rest), value);
                    }
                }
            }
        }
        decoded
    }

    /// Adds a label whose `key` ends in the lowercase `path`, such as `routers.web.rule`.
    fn add_option(&mut self, protocol: Protocol, (key, path): (&str, &str), value: &Arc<str>) {
        let mut parts = path.splitn(3, '.');
        let [section, name, option] = [(); 3].map(|()| parts.next().unwrap_or_default());
        let kind = match section {
            "routers" => Kind::Router,
            "services" => Kind::Service,
            "middlewares" => Kind::Middleware,
            _ => return self.check_spelling(key, section, &SECTIONS),
        };
        if kind == Kind::Router {
            let field = option.split(['.', '[']).next().unwrap_or_default();
            self.check_spelling(key, field, &ROUTER_OPTIONS);
        } else if kind == Kind::Service && matches!(option, "loadbalancer.port" | "server.port") {
            self.invalid.push((key.to_owned(), true));
        }
        let is_same = |object: &Object| {
            (object.protocol, object.kind) == (protocol, kind)
                && object.name.eq_ignore_ascii_case(name)
        };
        let index = self.objects.iter().position(is_same).unwrap_or_else(|| {
            let name = key.split('.').nth(3).unwrap_or(name).to_owned();
            self.objects.push(Object { protocol, kind, name, options: BTreeMap::new() });
            self.objects.len() - 1
        });
        self.objects[index].options.insert(option.to_owned(), value.clone());
    }

    fn check_spelling(&mut self, key: &str, word: &str, known: &[&str]) {
        if !known.contains(&word) {
            let is_typo = |name: &&str| name.trim_end_matches('s') == word.trim_end_matches('s');
            self.invalid.push((key.to_owned(), known.iter().any(is_typo)));
        }
    }

    pub fn of_kind(&self, protocol: Protocol, kind: Kind) -> impl Iterator<Item = &Object> {
        self.objects.iter().filter(move |o| o.protocol == protocol && o.kind == kind)
    }

    pub fn has_routers(&self) -> bool {
        self.objects.iter().any(|object| object.kind == Kind::Router)
    }
}

pub(in crate::cluster::wiring) fn is_label(key: &str) -> bool {
    key.get(..PREFIX.len()).is_some_and(|prefix| prefix.eq_ignore_ascii_case(PREFIX))
}

/// Parses the spellings that Go accepts.
pub(super) fn parse_bool(text: &str) -> Option<bool> {
    match text {
        "1" | "t" | "T" | "true" | "True" | "TRUE" => Some(true),
        "0" | "f" | "F" | "false" | "False" | "FALSE" => Some(false),
        _ => None,
    }
}
