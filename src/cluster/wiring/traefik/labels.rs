//! Decodes the Traefik labels of one service.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use super::options::{self, LabelError, OptionType};

const PREFIX: &str = "traefik.";
/// Traefik decodes every key that starts like this, which includes `https.` and `enabled`.
const DECODED_PREFIXES: [&str; 6] = ["http", "tcp", "udp", "enable", "docker.", "swarm."];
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
    /// Labels can refer to TLS options, but can't define them.
    TlsOptions,
}

impl Kind {
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Router => "router",
            Self::Service => "service",
            Self::Middleware => "middleware",
            Self::TlsOptions => "TLS options",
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

    /// Returns the items of an option that is a list.
    pub fn list(&self, key: &str) -> Vec<&str> {
        self.option(key).into_iter().flat_map(|value| value.split(',')).map(str::trim).collect()
    }

    /// Returns the key of the label that sets `option`.
    pub fn key(&self, option: &str) -> String {
        format!("{PREFIX}{}.{}s.{}.{option}", self.protocol.as_str(), self.kind.as_str(), self.name)
    }

    /// Returns the first part of each option's key. For a middleware, these are its types.
    pub fn sections(&self) -> BTreeSet<&str> {
        self.options.keys().filter_map(|key| key.split('.').next()).collect()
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
    /// The keys that Traefik can't decode.
    pub invalid: Vec<(String, LabelError)>,
}

impl Labels {
    pub fn decode(labels: &[(Arc<str>, Arc<str>)]) -> Self {
        let mut decoded = Self::default();
        let mut disabled_sections = Vec::new();
        for (key, value) in labels.iter().filter(|(key, _)| is_label(key)) {
            let lowercase = key[PREFIX.len()..].to_ascii_lowercase();
            if DECODED_PREFIXES.iter().any(|prefix| lowercase.starts_with(prefix)) {
                match check_label((key, &lowercase), value, labels) {
                    Ok(OptionType::Switch)
                        if !value.is_empty() && !value.eq_ignore_ascii_case("true") =>
                    {
                        disabled_sections.push(key)
                    }
                    Ok(_) => {}
                    Err(error) => decoded.invalid.push((key.to_string(), error)),
                }
            }
            match lowercase.split_once('.').unwrap_or((&lowercase, "")) {
                ("enable", "") => decoded.enable = parse_bool(value),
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
        for section in disabled_sections {
            for object in &mut decoded.objects {
                let prefix = object.key("");
                object
                    .options
                    .retain(|option, _| !is_inside(&format!("{prefix}{option}."), section));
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
            _ => return,
        };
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

    pub fn of_kind(&self, protocol: Protocol, kind: Kind) -> impl Iterator<Item = &Object> {
        self.objects.iter().filter(move |o| o.protocol == protocol && o.kind == kind)
    }

    /// Returns true if `object` is a router that names no service, while there are several.
    pub fn has_ambiguous_service(&self, object: &Object) -> bool {
        object.kind == Kind::Router
            && object.option("service").is_none()
            && self.of_kind(object.protocol, Kind::Service).count() > 1
    }

    pub fn has_routers(&self) -> bool {
        self.objects.iter().any(|object| object.kind == Kind::Router)
    }
}

/// Returns the type of one of the `labels`, whose `key` ends in the lowercase `path`.
fn check_label(
    (key, path): (&str, &str),
    value: &str,
    labels: &[(Arc<str>, Arc<str>)],
) -> Result<OptionType, LabelError> {
    if !key.starts_with(PREFIX) {
        return Err(LabelError::MalformedKey);
    }
    let option_type = options::type_of(path)?;
    // A key that ends in a name, such as `http.routers.web`, defines an object without options.
    let needs_options = option_type == OptionType::Section && path.split('.').count() != 3;
    if needs_options && !labels.iter().any(|(other, _)| is_inside(other, key)) {
        return Err(LabelError::EmptySection);
    }
    option_type.check(value).map(|()| option_type)
}

/// Returns true if `key` starts with `section` and a dot, ignoring case.
pub(super) fn is_inside(key: &str, section: &str) -> bool {
    key.split_at_checked(section.len())
        .is_some_and(|(start, rest)| start.eq_ignore_ascii_case(section) && rest.starts_with('.'))
}

/// Returns Traefik's name for a Swarm service, such as `shop-web` for `shop_web`.
pub fn traefik_name(service: &str) -> String {
    let words = service.split(|c: char| !c.is_alphanumeric()).filter(|word| !word.is_empty());
    Vec::from_iter(words).join("-")
}

pub(in crate::wiring) fn is_label(key: &str) -> bool {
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
