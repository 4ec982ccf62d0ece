//! Reads an error in Traefik's log, in its console, JSON or logfmt format.

use super::{LogLevel, ParsedLine, Quote, fields::value_of, mask_credentials, shorten};

const MAX_MESSAGE_CHARS: usize = 400;

/// An error, and the objects that it is about.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProxyError<'l> {
    pub line: &'l str,
    /// The router, usually with its provider, as in `shop@file`.
    pub router: Option<&'l str>,
    /// Traefik's name for the Swarm service whose labels it has dropped.
    pub service: Option<&'l str>,
    pub provider: Option<&'l str>,
}

/// A router, or all the labels of a service, by the name that Traefik uses.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LabeledObject {
    Router(String),
    Service(String),
}

impl LabeledObject {
    /// Returns true if the object is or includes the `router` in the labels of `service`.
    pub fn includes(&self, router: &str, service: &str) -> bool {
        match self {
            Self::Router(name) => name == router,
            Self::Service(name) => name == service,
        }
    }
}

impl<'l> ProxyError<'l> {
    /// Parses a line without escape sequences. A client can put any text into an access log line,
    /// so those never count.
    pub fn parse(line: &'l str) -> Option<Self> {
        let parsed = ParsedLine::parse(line);
        if parsed.level != LogLevel::Error || parsed.request.is_some() {
            return None;
        }
        // The container is the name of the service, followed by the ID of a task.
        let service =
            value_of(line, &["container"]).and_then(|name| Some(name.rsplit_once('-')?.0));
        Some(Self {
            line,
            router: value_of(line, &["routerName"]),
            service,
            provider: value_of(line, &["providerName"]),
        })
    }

    /// Returns the router or the labels that the error is about.
    pub fn labeled_object(&self) -> Option<LabeledObject> {
        let router = self.router.map(|name| name.split_once('@').unwrap_or((name, "swarm")));
        match router {
            // A router without its certificate still serves requests.
            Some((_, "file")) if self.is_about_certificate() => None,
            Some((name, "swarm" | "docker" | "file")) => {
                Some(LabeledObject::Router(name.to_owned()))
            }
            _ => {
                self.provider.and(self.service).map(|name| LabeledObject::Service(name.to_owned()))
            }
        }
    }

    /// Returns true if the error quotes a rule with a host name.
    pub fn names_any_host(&self) -> bool {
        self.line.contains("Host(")
    }

    pub fn names_host(&self, host: &str) -> bool {
        self.line
            .split(|c: char| !c.is_ascii_alphanumeric() && !".-_".contains(c))
            .any(|word| word == host)
    }

    pub fn is_about_certificate(&self) -> bool {
        self.provider.is_some_and(|name| name.ends_with("acme"))
            || value_of(self.line, &["certificateResolver"]).is_some()
    }

    pub fn message(&self) -> Quote {
        let message = mask_credentials(&ParsedLine::parse(self.line).message());
        message.map(|text| shorten(text, MAX_MESSAGE_CHARS))
    }
}
