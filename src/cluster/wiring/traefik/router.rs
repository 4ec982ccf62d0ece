//! A proxy's router, and the requests that it matches.

use super::{
    EntryPoint, Protocol,
    expression::{Expression, matches_regex},
    labels::{Kind, Object, parse_bool},
    logging::ACCESS_LOGS,
};
use crate::{ServiceId, wiring::HostReference};

const HOST_FUNCTIONS: [&str; 3] = ["host", "hostheader", "hostsni"];

/// Where skep has found a router.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RouteSource {
    Labels,
    /// A file of Traefik's file provider.
    File,
    /// The label `skep.probe` names the host.
    Declared,
    /// The proxy's log names the host.
    Log,
}

impl RouteSource {
    /// Returns the value in JSON output.
    pub fn id(self) -> &'static str {
        match self {
            Self::Labels => "labels",
            Self::File => "file",
            Self::Declared => "declared",
            Self::Log => "log",
        }
    }

    /// Returns true if skep has read the router's definition, and doesn't just know its host.
    pub fn is_traefik(self) -> bool {
        matches!(self, Self::Labels | Self::File)
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Router {
    pub name: String,
    pub source: RouteSource,
    /// The servers that must approve each request.
    pub auth_servers: Vec<HostReference>,
    pub protocol: Protocol,
    /// The service or the standalone container that serves the router, if one is known.
    pub proxy: Option<ServiceId>,
    /// The rule as it is written.
    pub rule: String,
    pub priority: i64,
    /// The names of the entry points. Empty for the default ones.
    pub entry_points: Vec<String>,
    pub has_tls: bool,
    pub has_middlewares: bool,
    /// True if an entry point adds middlewares to the router.
    pub has_entry_middlewares: bool,
    /// True unless the router's middlewares are known to include no plugin.
    pub may_use_plugin: bool,
    /// True if the backend speaks HTTP/2 without TLS, as gRPC servers do.
    pub uses_h2c: bool,
    /// True if a middleware answers every request, so that the port is only a placeholder.
    pub only_redirects: bool,
    /// True if a `redirectScheme` middleware sends plain requests to HTTPS.
    pub redirects_to_https: bool,
    /// True if Traefik has added the router with its built-in default rule. Such a router is often
    /// just the side effect of a dummy port.
    pub may_be_unused: bool,
    /// True if another service gets a larger share of the router's requests, and so has its site.
    pub is_minor_share: bool,
    /// The names of the copies that Traefik may make for entry points, such as `websecure-shop`.
    pub copies: Vec<String>,
    /// Whether the router or its entry point allows the access log, if that is known.
    pub is_logged: Option<bool>,
    /// True if Traefik serves the requests itself, as for its dashboard.
    pub is_internal: bool,
    pub(super) expression: Expression,
}

/// The parts of a GET request that a rule can test.
#[derive(Clone, Copy, Debug)]
pub struct Request<'a> {
    /// The host name in lowercase.
    pub host: &'a str,
    pub path: &'a str,
}

impl Router {
    pub(super) fn new(object: &Object) -> Self {
        let rule = object.option("rule").unwrap_or_default();
        let priority = object.option("priority").and_then(|number| number.parse().ok());
        let has_tls = object.sections().contains("tls");
        // The host of an invalid rule still shows which site the router is meant for.
        let expression = Expression::parse(rule).unwrap_or_else(|| {
            let words = rule.split(|c: char| !c.is_ascii_alphanumeric() && !".-".contains(c));
            let hosts: Vec<String> = words.filter(|w| w.contains('.')).map(Into::into).collect();
            if hosts.is_empty() {
                Expression::Unknown
            } else {
                Expression::Call("host".into(), hosts)
            }
        });
        Self {
            name: object.name.clone(),
            source: RouteSource::Labels,
            auth_servers: Vec::new(),
            protocol: object.protocol,
            proxy: None,
            rule: rule.to_owned(),
            priority: priority.filter(|number| *number != 0).unwrap_or(rule.len() as i64),
            entry_points: object.list("entrypoints").into_iter().map(str::to_owned).collect(),
            has_tls,
            has_middlewares: !object.list("middlewares").is_empty(),
            has_entry_middlewares: false,
            may_use_plugin: false,
            uses_h2c: false,
            only_redirects: false,
            redirects_to_https: false,
            may_be_unused: false,
            is_minor_share: false,
            copies: Vec::new(),
            is_logged: object.option(ACCESS_LOGS).and_then(parse_bool),
            is_internal: object.option("service").is_some_and(|name| name.ends_with("@internal")),
            expression,
        }
    }

    /// Returns the router of a proxy whose configuration is unknown.
    pub(in crate::wiring) fn for_host(source: RouteSource, host: &str, path: Option<&str>) -> Self {
        let prefix = path.map(|path| format!(" && PathPrefix(`{path}`)")).unwrap_or_default();
        let options = [("rule".to_owned(), format!("Host(`{host}`){prefix}").into())].into();
        let object =
            Object { protocol: Protocol::Http, kind: Kind::Router, name: host.to_owned(), options };
        // Any proxy may send a redirect itself.
        Self { source, has_middlewares: true, ..Self::new(&object) }
    }

    /// Returns true if `name`, such as `shop@file`, stands for this router in Traefik's log.
    pub fn is_logged_as(&self, name: &str) -> bool {
        let Some((name, provider)) = name.split_once('@') else { return false };
        (provider == "file") == (self.source == RouteSource::File)
            && self.names().any(|own| own == name)
    }

    /// Returns the names that the router may have in Traefik's log.
    pub fn logged_names(&self) -> impl Iterator<Item = String> {
        let providers: &[&str] = match self.source {
            RouteSource::Labels => &["swarm", "docker"],
            RouteSource::File => &["file"],
            RouteSource::Declared | RouteSource::Log => &[],
        };
        self.names().flat_map(move |name| {
            providers.iter().map(move |provider| format!("{name}@{provider}"))
        })
    }

    /// Returns the names of the router and of its copies, without the provider.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        std::iter::once(&self.name).chain(&self.copies).map(String::as_str)
    }

    pub fn has_host(&self, host: &str) -> bool {
        self.hosts().iter().any(|own| own.eq_ignore_ascii_case(host))
    }

    /// Returns the host names in the rule.
    pub fn hosts(&self) -> Vec<&str> {
        let hosts = self.expression.calls(&HOST_FUNCTIONS).into_iter().flatten();
        hosts.map(String::as_str).filter(|host| !matches!(*host, "*" | "")).collect()
    }

    /// Returns the first path or path prefix in the rule.
    pub fn path(&self) -> Option<&str> {
        let paths = self.expression.calls(&["path", "pathprefix"]).into_iter().flatten();
        paths.map(String::as_str).next().filter(|path| *path != "/")
    }

    /// Returns the first host and path, such as `shop.example/api`, or else the router's name.
    pub fn address(&self) -> String {
        match (self.hosts().first(), self.path()) {
            (None, None) => format!("router {}", self.name),
            (host, None) => host.unwrap_or(&"*").to_string(),
            (host, Some(path)) => {
                format!("{}/{}", host.unwrap_or(&"*"), path.trim_start_matches('/'))
            }
        }
    }

    /// Returns a URL that the router is meant to serve.
    pub fn url(&self) -> Option<String> {
        let host = *self.hosts().first().filter(|_| self.protocol == Protocol::Http)?;
        let scheme = if self.has_tls { "https" } else { "http" };
        Some(format!(
            "{scheme}://{host}/{}",
            self.path().unwrap_or_default().trim_start_matches('/')
        ))
    }

    /// Returns true if the rule singles out neither a host nor a path.
    pub fn is_catch_all(&self) -> bool {
        self.matches(Request { host: "any.invalid", path: "/" }) != Some(false)
    }

    /// Returns true if the router gets every connection without TLS on its entry points. Traefik
    /// tries TCP routers before HTTP routers, whatever their priorities.
    pub(super) fn takes_plain_connections(&self) -> bool {
        let wildcard = |function: &str, hosts: &[String]| {
            (function == "hostsni" && hosts == ["*"]).then_some(true)
        };
        let matches_all = self.expression.evaluate(&wildcard) == Some(true);
        self.protocol == Protocol::Tcp && !self.has_tls && matches_all
    }

    pub fn uses(&self, entry_point: &EntryPoint) -> bool {
        if self.entry_points.is_empty() {
            entry_point.is_default
        } else {
            self.entry_points.contains(&entry_point.name)
        }
    }

    /// Returns whether the rule matches `request`, or `None` if that depends on more, such as a
    /// header or the client's address.
    pub fn matches(&self, Request { host, path }: Request<'_>) -> Option<bool> {
        self.expression.evaluate(&|function, arguments| {
            let test = |argument: &String| match function {
                // Traefik 2 has its own syntax for patterns, as in `{name:[a-z]+}`.
                "hostregexp" if argument.starts_with('{') => {
                    (!host.ends_with(argument.rsplit('}').next()?)).then_some(false)
                }
                _ if argument.contains('{') => None,
                // The router is invalid, but may be meant for the request.
                "path" | "pathprefix" if !argument.starts_with('/') => None,
                "host" | "hostheader" | "hostsni" => match argument.strip_prefix('*') {
                    Some(suffix) => (!host.ends_with(suffix)).then_some(false),
                    None => Some(argument.trim_end_matches('.').eq_ignore_ascii_case(host)),
                },
                "hostregexp" => matches_regex(argument, host),
                "path" => Some(argument == path),
                "pathprefix" => Some(path.starts_with(argument)),
                "pathregexp" => matches_regex(argument, path),
                "method" => Some(argument.eq_ignore_ascii_case("GET")),
                _ => None,
            };
            let results: Vec<Option<bool>> = arguments.iter().map(test).collect();
            let is_known = results.contains(&Some(true)) || !results.contains(&None);
            is_known.then(|| results.contains(&Some(true)))
        })
    }
}
