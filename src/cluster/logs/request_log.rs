//! Keeps the requests of an access log in a compact form, in bounded memory.

use std::{
    collections::{HashMap, HashSet, VecDeque},
    hash::{DefaultHasher, Hash, Hasher},
    num::NonZeroU64,
    time::Duration,
};

use serde::{Deserialize, Serialize};

use super::{Request, host_in, line::prefix_of, request::host_in_error};

/// The maximum number of requests that are kept for a log, and for a service. The oldest go first.
pub const MAX_REQUESTS: usize = 50_000;
/// The status that a proxy logs when its client has given up.
pub const ABANDONED: u16 = 499;
const MAX_NAMES: usize = 20_000;
const MAX_NAME_BYTES: usize = 256;
/// The last segments of the paths that load balancers and monitoring request.
const HEALTH_PATHS: [&str; 9] =
    ["health", "healthz", "healthcheck", "livez", "readyz", "ready", "ping", "up", "metrics"];

/// Stands for a path, a host, a router, an upstream or a user agent. The same text has the same ID
/// in every log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct NameId(NonZeroU64);

/// The untrusted text behind each [`NameId`].
#[derive(Clone, Debug, Default)]
pub struct Names(hashbrown::HashMap<NameId, Box<str>>);

impl Names {
    pub fn get(&self, id: NameId) -> Option<&str> {
        self.0.get(&id).map(|name| &**name)
    }

    /// Returns the names that `requests` refer to.
    #[must_use]
    pub fn used_by(&self, requests: &[LoggedRequest]) -> Self {
        let ids: hashbrown::HashSet<NameId> = requests
            .iter()
            .flat_map(|r| [Some(r.path), r.host, r.router, r.upstream, r.user_agent])
            .flatten()
            .collect();
        Self(ids.into_iter().filter_map(|id| Some((id, self.0.get(&id)?.clone()))).collect())
    }

    fn add(&mut self, name: &str) -> NameId {
        let name = prefix_of(name, MAX_NAME_BYTES);
        let mut hasher = DefaultHasher::new();
        hasher.write(name.as_bytes());
        let id = NameId(NonZeroU64::MIN | hasher.finish());
        if self.0.len() < MAX_NAMES {
            self.0.entry(id).or_insert_with(|| name.into());
        }
        id
    }

    fn add_host(&mut self, host: &str) -> NameId {
        self.add(&host.split(':').next().unwrap_or(host).to_ascii_lowercase())
    }

    fn add_path(&mut self, method: &str, path: &str) -> NameId {
        let mut name = String::with_capacity(method.len() + path.len() + 4);
        name.extend([method, " "]);
        for segment in path.split('/').skip(1) {
            // A segment with a digit is usually an ID, and a long one may be a token.
            let is_version = matches!(segment.as_bytes(), [b'v', b'0'..=b'9']);
            let is_id = segment.len() > 24
                || segment.bytes().any(|byte| byte.is_ascii_digit() || byte == b'@');
            name.extend(["/", if is_id && !is_version { "…" } else { segment }]);
        }
        self.add(&name)
    }

    /// Returns the ID that `path` shares with its siblings, unless it names a file.
    fn section(method: &str, path: &str) -> Option<NameId> {
        let segments = path.trim_matches('/');
        let first = segments.split_once('/').map_or("", |(first, _)| first);
        let depth = segments.matches('/').count();
        // A section is never shown, so it needs no name.
        (!segments.contains('.')).then(|| {
            let mut hasher = DefaultHasher::new();
            (method, first, depth).hash(&mut hasher);
            NameId(NonZeroU64::MIN | hasher.finish())
        })
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LoggedRequest {
    /// The time in nanoseconds since the Unix epoch.
    pub at: i64,
    pub status: u16,
    /// The method and the path, without IDs and the query.
    pub path: NameId,
    /// The method, the first directory and the depth, which `/blog/first-post`
    /// and `/blog/news` share.
    pub section: Option<NameId>,
    pub host: Option<NameId>,
    pub router: Option<NameId>,
    pub upstream: Option<NameId>,
    pub duration: Option<Duration>,
    /// The index of the log that has the request, among the logs that were merged.
    pub log: u32,
    /// The number of requests that this one stands for in a sample.
    pub weight: u32,
    /// True if the request came from the same container, as that of a health check does.
    pub is_local: bool,
    /// True for `GET /`.
    pub is_home: bool,
    /// Without a user agent in the line, skep may have sent the request.
    pub user_agent: Option<NameId>,
}

impl LoggedRequest {
    /// Returns true if the client gave up waiting. A search is canceled sooner, while the user
    /// keeps typing.
    pub fn was_abandoned(&self) -> bool {
        self.status == ABANDONED && self.duration.is_none_or(|time| time.as_secs() >= 1)
    }
}

/// How one of skep's requests appears in a log without user agents.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fingerprint {
    path: NameId,
    status: u16,
    /// The site's host and the names of its router.
    site: Vec<NameId>,
}

impl Fingerprint {
    pub fn new(target: &str, status: u16, site: &[String]) -> Self {
        let mut names = Names::default();
        let path = names.add_path("GET", target.split('?').next().unwrap_or(target));
        Self { path, status, site: site.iter().map(|name| names.add(name)).collect() }
    }
}

/// Returns the paths that clients have abandoned from the start, as they do with event streams.
pub fn streamed_paths<'r>(
    requests: impl IntoIterator<Item = &'r LoggedRequest>,
) -> HashSet<NameId> {
    const FIRST_REQUESTS: usize = 5;
    let mut counts = HashMap::new();
    let mut streams = HashSet::new();
    for request in requests {
        let count = counts.entry(request.path).and_modify(|count| *count += 1).or_insert(1);
        if *count <= FIRST_REQUESTS && request.status == ABANDONED {
            streams.insert(request.path);
        }
    }
    streams
}

/// The requests of a log in their order, without those of skep and those for a health path.
#[derive(Clone, Debug, Default)]
pub struct RequestLog {
    pub requests: VecDeque<LoggedRequest>,
    pub names: Names,
    /// True if older requests had to make room.
    pub is_truncated: bool,
    /// The times of the requests that any skep has sent, unless they failed.
    pub own: Vec<i64>,
    /// For each host in a proxy's errors, the last upstream that they name and their number.
    pub failed_upstreams: HashMap<NameId, (NameId, usize)>,
}

impl RequestLog {
    pub fn add(&mut self, request: &Request<'_>, at: i64) {
        let path = request.path();
        let details = request.details();
        let last_segment = path.trim_end_matches('/').rsplit('/').next().unwrap_or_default();
        let is_own = details.user_agent.is_some_and(|agent| agent.starts_with("skep/"));
        if is_own && !request.is_server_error() && self.own.len() < MAX_REQUESTS {
            self.own.push(at);
        }
        if is_own || HEALTH_PATHS.contains(&last_segment) {
            return;
        }
        self.requests.push_back(LoggedRequest {
            at,
            status: request.status,
            path: self.names.add_path(request.method, path),
            section: Names::section(request.method, path),
            host: details.host.map(|host| self.names.add_host(host)),
            router: details.router.map(|router| self.names.add(router)),
            upstream: details.upstream.map(|upstream| self.names.add(upstream)),
            duration: details.duration,
            log: 0,
            weight: 1,
            is_local: request.is_from_loopback(),
            user_agent: details.user_agent.map(|agent| self.names.add(agent)),
            is_home: path == "/" && request.method == "GET",
        });
        self.drop_oldest();
    }

    /// Records the upstream in an error, if the error also names the host that was requested.
    pub(super) fn add_error(&mut self, line: &str, message: &str) {
        let Some(host) = host_in_error(line).filter(|_| self.failed_upstreams.len() < MAX_NAMES)
        else {
            return;
        };
        // nginx names the upstream after the request, whose text the client controls.
        let field = line.rsplit_once(", upstream: ").map(|(_, field)| field);
        let Some(upstream) = host_in(field.unwrap_or(message)) else { return };
        let host = self.names.add_host(host);
        let upstream = self.names.add(&upstream);
        let known = self.failed_upstreams.entry(host).or_insert((upstream, 0));
        *known = (upstream, known.1 + 1);
    }

    /// Adds the requests of another log, whose clock is ahead by `clock_lead` nanoseconds.
    pub fn merge(&mut self, other: Self, log: u32, clock_lead: i64) {
        let shift =
            |r: LoggedRequest| LoggedRequest { at: r.at.saturating_sub(clock_lead), log, ..r };
        self.is_truncated |= other.is_truncated;
        self.own.extend(other.own.iter().map(|at| at.saturating_sub(clock_lead)));
        other.names.0.values().for_each(|name| _ = self.names.add(name));
        for (host, (upstream, count)) in other.failed_upstreams {
            self.failed_upstreams.entry(host).or_insert((upstream, 0)).1 += count;
        }
        self.requests.extend(other.requests.into_iter().map(shift));
        #[allow(clippy::disallowed_methods, reason = "an access log can have many requests")]
        self.requests.make_contiguous().sort_by_key(|request| request.at);
        self.drop_oldest();
    }

    /// Removes the requests for the `paths` of known health checks, and those of local clients that
    /// behave like one. Behind a proxy in the same container, users are local too, but
    /// their paths vary.
    pub fn drop_health_checks(&mut self, paths: &[String]) {
        let checks = paths.iter().flat_map(|path| [("GET", path), ("HEAD", path)]);
        let checks = Vec::from_iter(checks.map(|(method, path)| self.names.add_path(method, path)));
        self.requests.retain(|request| !checks.contains(&request.path));
        let has_remote_clients = self.requests.iter().any(|request| !request.is_local);
        if has_remote_clients
            || self.requests.iter().all(|request| request.path == self.requests[0].path)
        {
            self.requests.retain(|request| !request.is_local);
        }
    }

    /// Removes the line of a request that skep finished at the time `at`. In the log of the site's
    /// own service, the line need not name the site.
    pub fn remove_own(
        &mut self,
        own: &Fingerprint,
        at: i64,
        is_log_of_site: bool,
    ) -> Option<LoggedRequest> {
        /// The tolerance for network latency and clock skew, in nanoseconds.
        const TOLERANCE: i64 = 1_000_000_000;
        let is_alike = |r: &LoggedRequest| {
            let is_for_site = match r.host.or(r.router) {
                Some(name) if !own.site.is_empty() => own.site.contains(&name),
                _ => is_log_of_site,
            };
            is_for_site
                && r.user_agent.is_none()
                && (r.path, r.status, r.weight) == (own.path, own.status, 1)
        };
        let [from, to] = [-TOLERANCE, TOLERANCE]
            .map(|offset| self.requests.partition_point(|r| r.at < at.saturating_add(offset)));
        let alike = (from..to).filter(|index| is_alike(&self.requests[*index]));
        let nearest = alike.min_by_key(|index| self.requests[*index].at.abs_diff(at))?;
        self.requests.remove(nearest)
    }

    fn drop_oldest(&mut self) {
        while self.requests.len() > MAX_REQUESTS {
            self.requests.pop_front();
            self.is_truncated = true;
        }
    }
}
