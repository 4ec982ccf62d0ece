//! What the spec of a Traefik service reveals about its version and its static configuration.

use std::{collections::BTreeMap, path::Path};

use super::{
    expression::{Expression, matches_regex},
    labels::{is_inside, parse_bool},
    logging::ACCESS_LOGS,
    rule::Syntax,
};
use crate::{
    ClusterInfo, Node, Service,
    object::image_parts,
    wiring::{Effect, Fault, FaultKind},
};

const DEFAULT_SOCKET: &str = "/var/run/docker.sock";
/// The mount targets from which Traefik may read a static file, which makes it ignore its flags.
const STATIC_FILE_PATHS: [&str; 5] = [
    "/etc/traefik/traefik.",
    "/traefik.",
    "traefik.",
    "/root/.config/traefik.",
    "/.config/traefik.",
];

/// A container that runs Traefik.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Proxy {
    /// The numbers in the image's tag. Empty for a tag such as `latest`.
    version: Vec<u32>,
    /// The flags by their lowercase names, if they are the real static configuration. `TRAEFIK_*`
    /// variables count as flags.
    flags: Option<BTreeMap<String, String>>,
    /// The names of the flags as they are written, in sorted order.
    spellings: Vec<String>,
    /// The paths in the container at which something is mounted.
    mounts: Vec<String>,
    /// The value of `--configFile`.
    config_file: Option<String>,
}

/// A port on which Traefik accepts connections.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EntryPoint {
    pub name: String,
    pub port: Option<u32>,
    /// True if the entry point turns on TLS for all its routers.
    pub has_tls: bool,
    /// The entry point to which this one redirects all requests, with the scheme HTTPS.
    pub https_redirect: Option<String>,
    /// True if the entry point adds middlewares to all its routers.
    pub has_middlewares: bool,
    /// True if routers that name no entry point use this one.
    pub is_default: bool,
    /// False if the entry point turns off the access log for its routers.
    pub is_logged: bool,
}

impl Proxy {
    /// Returns the proxy if `image` is Traefik 2 or later.
    pub fn detect(
        image: &str,
        (arguments, env): (&[String], &[String]),
        mounts: impl Iterator<Item = String>,
    ) -> Option<Self> {
        let (repository, tag) = image_parts(image);
        if repository.rsplit('/').next() != Some("traefik") {
            return None;
        }
        // The tag of an image that someone else has built need not be Traefik's version.
        let owner = repository.rsplit('/').nth(1).unwrap_or("library");
        let tag = if matches!(owner, "library" | "traefik") { tag } else { "" };
        let numbers = tag.trim_start_matches('v').split('-').next().unwrap_or_default().split('.');
        let version: Vec<u32> = numbers.map_while(|number| number.parse().ok()).collect();
        let mounts: Vec<String> = mounts.map(|path| path.trim_end_matches('/').into()).collect();
        let has_file = mounts.iter().any(|path| {
            path == "/etc/traefik" || STATIC_FILE_PATHS.iter().any(|file| path.starts_with(file))
        });
        // Traefik reads only one source: a file, or else flags, or else variables.
        let has_flags = arguments.iter().any(|argument| argument.starts_with('-'));
        let written = if has_flags { parse_flags(arguments) } else { parse_variables(env) };
        let spellings = written.keys().cloned().collect();
        let flags = BTreeMap::from_iter(
            written.into_iter().map(|(name, value)| (name.to_ascii_lowercase(), value)),
        );
        let config_file = flags.get("configfile").cloned();
        let flags = Some(flags).filter(|flags| {
            flags.keys().any(|key| key.starts_with("providers."))
                && !flags.contains_key("configfile")
                && !has_file
        });
        (version.first() != Some(&1)).then_some(Self {
            version,
            flags,
            spellings,
            mounts,
            config_file,
        })
    }

    /// Returns the mounted paths at which Traefik looks for its static file, in Traefik's order.
    pub fn static_file_paths(&self) -> Vec<String> {
        let defaults = STATIC_FILE_PATHS.iter().filter(|stem| stem.starts_with('/'));
        let defaults = defaults
            .flat_map(|stem| ["toml", "yaml", "yml"].map(|extension| format!("{stem}{extension}")));
        let is_mounted = |path: &String| {
            self.mounts
                .iter()
                .any(|mount| Path::new("/").join(path).starts_with(Path::new("/").join(mount)))
        };
        self.config_file.clone().into_iter().chain(defaults).filter(is_mounted).collect()
    }

    /// Returns the directory or the file that the file provider reads.
    pub fn file_provider_path(&self) -> Option<&str> {
        self.flag("providers.file.directory").or(self.flag("providers.file.filename"))
    }

    pub fn has_files(&self) -> bool {
        self.file_provider_path().is_some() || !self.static_file_paths().is_empty()
    }

    /// Returns true if the settings are known, and don't turn on the access log.
    pub fn lacks_access_log(&self) -> bool {
        self.has_section("accesslog") == Some(false)
    }

    pub(super) fn may_have_plugins(&self) -> bool {
        ["experimental.plugins", "experimental.localplugins"]
            .iter()
            .any(|section| self.has_section(section) != Some(false))
    }

    /// Uses the `settings` of a static file in place of the flags.
    pub(super) fn replace_settings(&mut self, settings: BTreeMap<String, String>) {
        self.spellings = settings.keys().cloned().collect();
        self.flags = Some(
            settings.into_iter().map(|(key, value)| (key.to_ascii_lowercase(), value)).collect(),
        );
    }

    /// Returns whether the version is at least `version`, or `None` if the tag leaves that open.
    pub(super) fn is_at_least(&self, version: &[u32]) -> Option<bool> {
        let length = self.version.len().min(version.len());
        match self.version[..length].cmp(&version[..length]) {
            std::cmp::Ordering::Equal => (length == version.len()).then_some(true),
            order => Some(order.is_gt()),
        }
    }

    /// Returns true if the flags are known to be the static configuration.
    pub fn is_configured_by_flags(&self) -> bool {
        self.flags.is_some()
    }

    pub(super) fn flag(&self, name: &str) -> Option<&str> {
        self.flags.as_ref()?.get(&name.to_ascii_lowercase()).map(String::as_str)
    }

    /// Returns whether the flags turn on `section`, by itself or through one of its options.
    pub(super) fn has_section(&self, section: &str) -> Option<bool> {
        let has_option = self.flags.as_ref()?.keys().any(|key| is_inside(key, section));
        Some(
            has_option
                || self
                    .flag(section)
                    .is_some_and(|value| value.is_empty() || parse_bool(value) == Some(true)),
        )
    }

    /// Returns the names that the flags define in `section`. References to them are case-sensitive.
    pub(super) fn names_in(&self, section: &str) -> Option<Vec<&str>> {
        self.flags.as_ref()?;
        let keys = self.spellings.iter().filter(|key| is_inside(key, section));
        let mut names = BTreeMap::new();
        for name in keys.filter_map(|key| key.split('.').nth(1)) {
            // Of several spellings, the first one counts.
            names.entry(name.to_ascii_lowercase()).or_insert(name);
        }
        Some(names.into_values().collect())
    }

    /// Returns true if the version has no label options other than those in `options.txt`.
    pub(super) fn has_known_options(&self) -> bool {
        self.is_at_least(&[2, 11]) == Some(true)
            && self.is_at_least(&[3, 8]) == Some(false)
            && self.is_at_least(&[3, 7, 10]) != Some(true)
    }

    /// Returns whether the major version is 3 or later. Only those have a Swarm provider.
    pub(super) fn is_version_3(&self) -> Option<bool> {
        self.is_at_least(&[3]).or(self.has_section("providers.swarm"))
    }

    /// Returns the syntax of a router that has the option `ruleSyntax=chosen`, if it is known.
    pub(super) fn rule_syntax(&self, chosen: Option<&str>) -> Option<Syntax> {
        match chosen.or(self.flag("core.defaultrulesyntax")) {
            _ if self.is_version_3() == Some(false) => Some(Syntax::V2),
            Some("v2") => Some(Syntax::V2),
            Some(_) => Some(Syntax::V3),
            None => self.is_configured_by_flags().then_some(Syntax::V3),
        }
    }

    /// Returns the rule of a router that has none, unless its template needs more than the name.
    pub(super) fn default_rule(&self, name: &str) -> Option<String> {
        self.flags.as_ref()?;
        let template = self.provider_option("defaultrule").unwrap_or("Host(`{{ .Name }}`)");
        let template = template.replace("{{ ", "{{").replace(" }}", "}}");
        let rule = template.replace("{{normalize .Name}}", name).replace("{{.Name}}", name);
        (!rule.contains("{{")).then_some(rule)
    }

    /// Returns true unless the labels of Swarm services are known to be the only source of routers.
    pub fn may_have_other_routers(&self) -> bool {
        let own = format!("providers.{}", self.provider());
        self.flags.as_ref().is_none_or(|flags| {
            let is_other = |key: &&String| key.starts_with("providers.") && !key.starts_with(&own);
            flags.keys().filter(is_other).any(|key| key != "providers.providersthrottleduration")
        })
    }

    fn has_swarm_mode(&self) -> bool {
        self.flag("providers.docker.swarmmode").and_then(parse_bool) == Some(true)
    }

    /// Returns the name of the provider that reads Swarm services, which is also their `@` suffix.
    pub(super) fn provider(&self) -> &'static str {
        if self.has_swarm_mode() || self.is_at_least(&[3]) == Some(false) {
            "docker"
        } else {
            "swarm"
        }
    }

    pub fn reads_services(&self) -> Option<bool> {
        Some(self.has_section("providers.swarm")? || self.has_swarm_mode())
    }

    pub(super) fn reads_containers(&self) -> Option<bool> {
        Some(self.has_section("providers.docker")? && !self.has_swarm_mode())
    }

    /// Returns an option of the provider that reads Swarm services.
    pub(super) fn provider_option(&self, name: &str) -> Option<&str> {
        self.flag(&format!("providers.{}.{name}", self.provider()))
    }

    /// Returns whether a service without `traefik.enable` is routed.
    pub(super) fn exposes_by_default(&self) -> Option<bool> {
        self.flags.as_ref()?;
        Some(self.provider_option("exposedbydefault").and_then(parse_bool).unwrap_or(true))
    }

    /// Returns whether the provider's constraints accept `service`, as far as they are known.
    pub(super) fn meets_constraints(&self, service: &Service) -> Option<bool> {
        let Some(constraints) = self.provider_option("constraints") else { return Some(true) };
        Expression::parse(constraints)?.evaluate(&|function, arguments| {
            let [key, expected] = arguments else { return None };
            let value = service.label(key).unwrap_or_default();
            match function {
                "label" => Some(value == expected),
                "labelregex" => matches_regex(expected, value),
                _ => None,
            }
        })
    }

    /// Returns the entry points, or `None` if they are unknown.
    pub fn entry_points(&self) -> Option<Vec<EntryPoint>> {
        let names = self.names_in("entrypoints")?;
        let option = |name: &str, option: &str| self.flag(&format!("entrypoints.{name}.{option}"));
        let has = |name: &str, section: &str| {
            self.has_section(&format!("entrypoints.{name}.http.{section}")) == Some(true)
        };
        let is_marked = |name: &str| option(name, "asdefault").and_then(parse_bool) == Some(true);
        let has_marked = names.iter().any(|name| is_marked(name));
        let entry_point = |name: &str, address: Option<&str>| EntryPoint {
            name: name.to_owned(),
            port: address.and_then(|a| a.trim_end_matches("/tcp").rsplit(':').next()?.parse().ok()),
            has_tls: has(name, "tls"),
            https_redirect: {
                let redirect = |key| option(name, &format!("http.redirections.entrypoint.{key}"));
                let is_total = redirect("priority").is_none() && redirect("scheme") != Some("http");
                redirect("to").filter(|_| is_total).map(str::to_owned)
            },
            has_middlewares: option(name, "http.middlewares").is_some(),
            is_logged: option(name, ACCESS_LOGS).and_then(parse_bool) != Some(false),
            is_default: name != "traefik" && (!has_marked || is_marked(name)),
        };
        let mut all: Vec<_> = names.iter().map(|n| entry_point(n, option(n, "address"))).collect();
        // Traefik adds these two if the configuration does not define them.
        all.extend(names.is_empty().then(|| entry_point("http", Some(":80"))));
        all.extend((!names.contains(&"traefik")).then(|| entry_point("traefik", Some(":8080"))));
        Some(all)
    }

    /// Returns the faults that keep this proxy from listing services while it runs on `nodes`.
    pub fn faults(&self, service: &Service, nodes: &[&Node], info: &ClusterInfo) -> Vec<Fault> {
        let mut faults = Vec::new();
        if !service.wants_tasks() || self.reads_services() == Some(false) {
            return faults;
        }
        let mut add = |kind, effect| faults.push(Fault::new(service, kind, effect));
        if self.has_swarm_mode() && self.is_at_least(&[3]) == Some(true) {
            add(FaultKind::ProxyRemovedFlag, Effect::Down);
        }
        let socket = match self.provider_option("endpoint") {
            Some(endpoint) => endpoint.strip_prefix("unix://"),
            None => Some(DEFAULT_SOCKET),
        };
        let Some(socket) = socket else { return faults };
        // In Traefik's image, /var/run is a link to /run.
        let canonical = |path: &'_ str| format!("{}/", path.strip_prefix("/var").unwrap_or(path));
        if !self.mounts.iter().any(|path| canonical(socket).starts_with(&canonical(path))) {
            if self.flags.is_some() {
                add(FaultKind::ProxyWithoutSocket { path: socket.into() }, Effect::Down);
            }
            return faults;
        }
        let effect = |count: usize| match self.flags {
            None => Effect::Uncertain,
            Some(_) if count < nodes.len() => Effect::Degraded,
            Some(_) => Effect::Down,
        };
        let workers = nodes.iter().filter(|node| node.manager.is_none());
        let mut workers: Vec<String> = workers.map(|node| node.hostname.to_string()).collect();
        if !workers.is_empty() {
            let effect = effect(workers.len());
            workers.sort_unstable();
            workers.dedup();
            add(FaultKind::ProxyOnWorker { nodes: workers }, effect);
        }
        let is_old = self.is_at_least(&[2, 11, 31]) == Some(false)
            || self.is_at_least(&[3]) == Some(true) && self.is_at_least(&[3, 6, 1]) == Some(false);
        // An engine's minimum can be lowered, and only that of the connected manager is known.
        let is_connected_manager = nodes.iter().any(|node| node.id.as_str() == &*info.manager_id);
        if is_old && is_connected_manager && info.rejects_oldest_api {
            add(FaultKind::ProxyTooOld, effect(nodes.len()));
        }
        faults
    }
}

/// Parses flags in the forms `--name=value`, `--name value` and `--name`.
fn parse_flags(arguments: &[String]) -> BTreeMap<String, String> {
    let mut flags = BTreeMap::new();
    let mut arguments = arguments.iter().peekable();
    while let Some(argument) = arguments.next() {
        let Some(flag) = argument.strip_prefix("--") else { continue };
        let (name, value) = flag.split_once('=').unwrap_or_else(|| {
            (flag, arguments.next_if(|next| !next.starts_with('-')).map_or("true", String::as_str))
        });
        flags.insert(name.to_owned(), value.to_owned());
    }
    flags
}

/// Converts variables such as `TRAEFIK_PROVIDERS_SWARM` to flags.
fn parse_variables(env: &[String]) -> BTreeMap<String, String> {
    let variables = env.iter().filter_map(|entry| entry.strip_prefix("TRAEFIK_")?.split_once('='));
    variables
        .map(|(name, value)| (name.to_ascii_lowercase().replace('_', "."), value.to_owned()))
        .collect()
}
