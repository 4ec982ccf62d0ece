//! Recognizes the lines of an access log.

use std::{ops::Range, sync::LazyLock, time::Duration};

use memchr::memmem;

use super::{
    LogLevel,
    fields::{Field, field, fields_containing, value_of},
    severity::stated_level,
};

const METHODS: [&str; 7] = ["GET", "POST", "PUT", "PATCH", "DELETE", "HEAD", "OPTIONS"];
/// The methods of WebDAV and its extensions. Outside a field, they could be ordinary words.
const WEBDAV_METHODS: [&str; 10] = [
    "PROPFIND",
    "PROPPATCH",
    "MKCOL",
    "MKCALENDAR",
    "COPY",
    "MOVE",
    "LOCK",
    "UNLOCK",
    "REPORT",
    "SEARCH",
];
/// The keys of the status that the client received. Traefik's `OriginStatus` is another one.
const STATUS_KEYS: [&str; 6] =
    ["status", "statusCode", "status_code", "DownstreamStatus", "http_status", "http.status_code"];
pub(super) const METHOD_KEYS: [&str; 4] =
    ["method", "RequestMethod", "request_method", "http.method"];
pub(super) const PATH_KEYS: [&str; 5] = ["path", "RequestPath", "uri", "request_uri", "url"];
const CLIENT_KEYS: [&str; 5] =
    ["ClientHost", "remoteAddress", "remote_ip", "remote_addr", "client_ip"];
const HOST_KEYS: [&str; 5] = ["RequestHost", "authority", "http_host", "vhost", "host"];
const UPSTREAM_KEYS: [&str; 4] = ["ServiceAddr", "ServiceURL", "upstream_host", "upstream_addr"];
const USER_AGENT_KEYS: [&str; 6] = [
    "request_User-Agent",
    "User-Agent",
    "user-agent",
    "user_agent",
    "http_user_agent",
    "userAgent",
];

/// The layouts of an access log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Format<'l> {
    /// `"GET /cart HTTP/1.1" 502 …`, and the formats that append to it.
    Common,
    /// `… shop/a 0/0/1/2/3 502 … "GET /cart HTTP/1.1"`
    Haproxy,
    /// `[GIN] … | 502 | 1.2ms | 10.0.1.4 | GET "/cart"`
    Gin,
    /// `GET /cart 502 12ms`, or `… completed GET /cart for 10.0.1.4:0, 502 Bad Gateway in 12ms`
    Words,
    /// `Completed 502 Bad Gateway in 12ms`
    Rails,
    /// JSON or logfmt, with the key of the status.
    Fields(&'l str),
}

/// An HTTP request that a line reports. All of its text is untrusted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Request<'l> {
    /// Empty for a line of Rails that [`super::SplitRequests`] has not completed.
    pub method: &'l str,
    pub status: u16,
    /// The offset at which the request starts, after the client's address and the time.
    pub start: usize,
    /// The bytes that show the status, including its key if it has one.
    pub status_span: Range<usize>,
    format: Format<'l>,
    /// The path and the query, unless they are in a field.
    target: &'l str,
    line: &'l str,
}

/// The facts about a request that only some formats have.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RequestDetails<'l> {
    pub duration: Option<Duration>,
    /// The host that the client asked for, possibly with a port.
    pub host: Option<&'l str>,
    /// The address to which a proxy passed the request. HAProxy logs `backend/server` instead.
    pub upstream: Option<&'l str>,
    pub user_agent: Option<&'l str>,
    /// Traefik's name for the router, such as `shop@file`.
    pub router: Option<&'l str>,
}

impl<'l> Request<'l> {
    pub(super) fn parse(line: &'l str) -> Option<Self> {
        Self::from_gin(line)
            .or_else(|| Self::from_quoted(line))
            .or_else(|| Self::from_words(line))
            .or_else(|| Self::from_fields(line))
            .or_else(|| Self::from_rails(line))
    }

    pub fn is_server_error(&self) -> bool {
        self.status >= 500
    }

    /// Returns the path without its query, or an empty string if the line has none.
    pub fn path(&self) -> &'l str {
        let target = match self.format {
            Format::Fields(_) => value_of(self.line, &PATH_KEYS)
                .or_else(|| value_of(self.line, &["request"])?.split(' ').nth(1))
                .unwrap_or_default(),
            _ => self.target,
        };
        // For HTTP/2, HAProxy logs the whole URL.
        let path = split_url(target).map_or(target, |(_, path)| path);
        path.split('?').next().unwrap_or(path)
    }

    /// Returns true if the client is in the same container.
    pub(super) fn is_from_loopback(&self) -> bool {
        let is_loopback = |word: &str| {
            let address = word.trim_start_matches("::ffff:");
            address == "::1" || address.starts_with("127.0.0.1") || address.starts_with("[::1]")
        };
        match self.format {
            Format::Fields(_) => value_of(self.line, &CLIENT_KEYS).is_some_and(is_loopback),
            Format::Common => self.line.split_ascii_whitespace().take(2).any(is_loopback),
            Format::Gin => self.line.split(' ').any(is_loopback),
            _ => self.line[..self.status_span.start].split(' ').any(is_loopback),
        }
    }

    /// Reads the optional facts, which takes longer than recognizing the request.
    pub fn details(&self) -> RequestDetails<'l> {
        let before = &self.line[..self.status_span.start];
        let after = &self.line[self.status_span.end..];
        let mut details = RequestDetails::default();
        match self.format {
            Format::Common => {
                details = details_after_status(after);
                details.host =
                    details.host.or_else(|| host_before_request(&self.line[..self.start]));
            }
            Format::Fields(status_key) => details = details_in_fields(self.line, status_key),
            Format::Haproxy => {
                let mut words = before.split_whitespace().rev();
                let total = words.next().and_then(|timers| timers.rsplit('/').next());
                details.duration = total.and_then(|total| duration(total, "ms"));
                details.upstream = words.next().filter(|server| !server.ends_with("<NOSRV>"));
                // The format `httpslog` ends with the server name, the TLS version and the cipher.
                let server_name = after.rsplit(' ').next().and_then(|word| word.split_once("/TLS"));
                details.host = split_url(self.target).or(server_name).map(|(host, _)| host);
            }
            Format::Gin | Format::Words | Format::Rails => details.duration = first_duration(after),
        }
        let present = |text: Option<&'l str>| text.filter(|text| !["", "-"].contains(text));
        let upstream = present(details.upstream);
        RequestDetails {
            duration: details.duration,
            host: present(details.host),
            upstream: upstream.map(|url| split_url(url).map_or(url, |(address, _)| address)),
            user_agent: present(details.user_agent),
            router: present(details.router),
        }
    }

    /// Returns the key of the status, in a JSON or logfmt line.
    pub(super) fn status_key(&self) -> Option<&'l str> {
        match self.format {
            Format::Fields(key) => Some(key),
            _ => None,
        }
    }

    /// Returns the part of `line` to search for a level. In a plain-text line, this excludes the
    /// request, whose text the client controls.
    pub(super) fn own_text(&self, line: &'l str) -> &'l str {
        let head = &line[..self.start];
        match self.format {
            Format::Fields(_) => line,
            // The usual prefix is an address and a time. Searching it would take longer than all
            // the rest.
            Format::Common
                if head
                    .trim_start_matches(|c: char| c.is_ascii_digit() || c == '.')
                    .starts_with(" - - [") =>
            {
                ""
            }
            _ => head,
        }
    }

    /// Creates a request whose status is the first word of `at_status`, which is a part of `line`.
    fn new(
        format: Format<'l>,
        line: &'l str,
        start: usize,
        (method, target): (&'l str, &'l str),
        at_status: &str,
    ) -> Option<Self> {
        let status = parse_status(at_status.split([' ', '"']).next()?)?;
        let offset = at_status.as_ptr() as usize - line.as_ptr() as usize;
        let start = start.min(offset);
        let status_span = offset..offset + 3;
        Some(Self { method, status, start, status_span, format, target, line })
    }

    /// Parses the formats that quote the request line.
    fn from_quoted(line: &'l str) -> Option<Self> {
        static PROTOCOL: LazyLock<memmem::Finder<'_>> =
            LazyLock::new(|| memmem::Finder::new(" HTTP/"));
        let Some(protocol) = PROTOCOL.find(line.as_bytes()) else {
            return Self::from_php_fpm(line);
        };
        let start = line[..protocol].rfind('"')?;
        let request = line[start + 1..protocol].split_once(' ')?;
        let (_, rest) =
            line[protocol..].split_once('"').filter(|(version, _)| version.len() < 12)?;
        Self::new(Format::Common, line, start, request, rest.trim_start_matches(' ')).or_else(
            || {
                // HAProxy's status follows five timers, and comes before the request.
                let is_timers = |word: &&str| {
                    word.matches('/').count() == 4 && !word.contains(char::is_alphabetic)
                };
                let status = line[..start].split(' ').skip_while(|word| !is_timers(word)).nth(1)?;
                Self::new(Format::Haproxy, line, start, request, status)
            },
        )
    }

    /// Parses the common format without a protocol: `… "GET /index.php" 500`.
    fn from_php_fpm(line: &'l str) -> Option<Self> {
        let start = memchr::memchr(b'"', line.as_bytes())?;
        let (method, rest) = split_method(&line[start + 1..])?;
        let (target, rest) = rest.split_once("\" ").filter(|_| rest.starts_with('/'))?;
        Self::new(Format::Common, line, start, (method, target), rest)
    }

    fn from_gin(line: &'l str) -> Option<Self> {
        let mut columns = line.strip_prefix("[GIN] ")?.splitn(5, '|').map(str::trim);
        let status = columns.nth(1)?;
        let request = columns.nth(2)?;
        let (method, target) = request.split_once(' ')?;
        Self::new(Format::Gin, line, line.len(), (method, target.trim().trim_matches('"')), status)
    }

    /// Parses a method, a path and a status that are separate words.
    fn from_words(line: &'l str) -> Option<Self> {
        let (head, rest) =
            line.split_at(memmem::find(line.as_bytes(), b" /").filter(|_| !line.starts_with('{'))?);
        let method = head.rsplit(' ').next().filter(|word| METHODS.contains(word))?;
        let start = head.len() - method.len();
        let mut words = rest.split_ascii_whitespace();
        let target = words.next()?;
        // The client's address may come between the path and the status.
        let is_filler = |word: &&str| {
            matches!(*word, "for" | "from" | "-" | "->" | "=>")
                || word.starts_with("HTTP/")
                || word.contains([':', '.']) && word.contains(|c: char| c.is_ascii_digit())
        };
        let status = words.by_ref().take(4).find(|word| !is_filler(word))?;
        let request = Self::new(Format::Words, line, start, (method, target), status)?;
        // Inside a sentence, these words may describe a call to another server, or a delay.
        let is_measurement = words
            .next()
            .is_some_and(|unit| duration(status, unit.trim_end_matches([',', '.', ';'])).is_some());
        let is_access_line = || {
            first_duration(&line[request.status_span.end..]).is_some()
                && stated_level(head).is_none_or(|stated| stated.level <= LogLevel::Info)
        };
        (!is_measurement && (start == 0 || is_access_line())).then_some(request)
    }

    fn from_rails(line: &'l str) -> Option<Self> {
        const COMPLETED: &str = "Completed ";
        let start = memmem::find(line.as_bytes(), COMPLETED.as_bytes())?;
        let rest = &line[start + COMPLETED.len()..];
        // `Completed 500 jobs in 12ms` is no request.
        let (status_and_reason, time) = rest.split_once(" in ")?;
        let has_reason = status_and_reason.get(4..)?.starts_with(char::is_uppercase);
        first_duration(time).filter(|_| has_reason)?;
        let started = line[..start].strip_suffix("\" ").and_then(|head| head.rsplit_once(" \""));
        let (start, request) = match started {
            Some((head, target)) => (head.len(), (head.rsplit(' ').next()?, target)),
            None => (start, ("", "")),
        };
        Self::new(Format::Rails, line, start, request, rest)
    }

    /// Parses JSON and logfmt. Without a method, a status could be that of a job or an order.
    fn from_fields(line: &'l str) -> Option<Self> {
        let field = fields_containing(line, "tatus").find(|f| STATUS_KEYS.contains(&f.key));
        let field = field.or_else(|| fields_containing(line, "response_code").next())?;
        let status = parse_status(field.value)?;
        let methods = fields_containing(line, "ethod").filter(|f| METHOD_KEYS.contains(&f.key));
        let is_method =
            |f: &Field<'_>| METHODS.contains(&f.value) || WEBDAV_METHODS.contains(&f.value);
        let method = methods
            .chain(std::iter::once(line).filter_map(method_of_request_field))
            .find(is_method)?;
        // Caddy repeats the request next to its error. Its access log has another line for it.
        if memmem::find(line.as_bytes(), b"http.log.error").is_some_and(|at| at < method.span.start)
        {
            return None;
        }
        Some(Self {
            method: method.value,
            status,
            start: method.span.start.min(field.span.start),
            status_span: field.span,
            format: Format::Fields(field.key),
            target: "",
            line,
        })
    }
}

/// Returns the method in nginx's `"request": "GET /cart HTTP/1.1"`.
fn method_of_request_field(line: &str) -> Option<Field<'_>> {
    let request = field(line, &["request"]).filter(|request| request.value.contains(" HTTP/"))?;
    Some(Field { value: request.value.split(' ').next()?, ..request })
}

/// Returns the requested host in an error of nginx or Caddy.
pub(super) fn host_in_error(line: &str) -> Option<&str> {
    match line.split_once(", host: \"") {
        Some((_, rest)) => rest.split('"').next(),
        None => value_of(line.split_once("\"request\":")?.1, &["host"]),
    }
}

/// Returns the host that a custom format puts directly before the request, or before the client.
fn host_before_request(head: &str) -> Option<&str> {
    if let Some(quoted) = head.strip_suffix("\" ") {
        return quoted.rsplit('"').next();
    }
    // nginx-proxy starts each line with the name of a process, as in `nginx.1 | `.
    let mut words = head.rsplit('|').next()?.split_ascii_whitespace();
    // Unlike an address or a time, a host name has a letter after its last dot.
    let is_name = |word: &&str| {
        word.rsplit_once('.').is_some_and(|(_, end)| end.starts_with(char::is_alphabetic))
    };
    let first = words.next().filter(is_name)?;
    words.next()?.parse::<std::net::IpAddr>().is_ok().then_some(first)
}

/// Reads what nginx, Traefik and Envoy append to the common format.
fn details_after_status(text: &str) -> RequestDetails<'_> {
    let mut buffer = [""; 12];
    let mut count = 0;
    let mut start = 0;
    for end in memchr::memchr_iter(b'"', text.as_bytes()).chain([text.len()]).take(buffer.len()) {
        (buffer[count], count, start) = (&text[start..end], count + 1, end + 1);
    }
    let parts = &buffer[..count];
    let quoted = |index: usize| parts.get(2 * index + 1).copied();
    let words = if count == 11 { Vec::from_iter(parts[0].split_whitespace()) } else { Vec::new() };
    let details = RequestDetails { user_agent: quoted(1), ..RequestDetails::default() };
    match (&words[..], parts.len()) {
        // Envoy logs its flags, two sizes and two times, and then five quoted fields.
        ([_, .., _, _, total, _], 11) => RequestDetails {
            duration: duration(total, "ms"),
            host: quoted(3),
            upstream: quoted(4),
            ..details
        },
        // Traefik appends a count, the router, the server and the duration.
        (_, 9) if parts[8].ends_with("ms") => RequestDetails {
            duration: first_duration(parts[8]),
            router: quoted(2),
            upstream: quoted(3),
            ..details
        },
        _ => RequestDetails { duration: nginx_duration(parts), ..details },
    }
}

/// Finds `$request_time` in the `parts` between the quotes of a line. It is either named, or the
/// first number with three decimals. Other numbers have no known unit.
fn nginx_duration(parts: &[&str]) -> Option<Duration> {
    // The client controls the text inside the quotes.
    let mut words = parts
        .iter()
        .enumerate()
        .step_by(2)
        .flat_map(|(index, part)| part.split_ascii_whitespace().map(move |word| (index, word)));
    let named = words.clone().find_map(|(index, word)| match word.split_once('=')? {
        ("rt" | "request_time", "") => parts.get(index + 1).copied(),
        ("rt" | "request_time", value) => Some(value),
        _ => None,
    });
    match named {
        Some(value) => nginx_seconds(value),
        None => words.find_map(|(_, word)| nginx_seconds(word)),
    }
}

/// Parses seconds as nginx writes them, such as `0.300`. A longer number is a timestamp.
fn nginx_seconds(text: &str) -> Option<Duration> {
    text.split_once('.').filter(|(whole, decimals)| whole.len() <= 5 && decimals.len() == 3)?;
    duration(text, "s")
}

/// Returns the duration in a JSON or logfmt line, if its value, its key or its program
/// implies a unit.
fn duration_in_fields(line: &str, status_key: &str) -> Option<Duration> {
    let keys = ["Duration", "request_time", "duration_ms", "responseTime", "duration"];
    let Field { key, value, .. } = field(line, &keys)?;
    let unit = match (key, status_key) {
        // Traefik
        ("Duration", "DownstreamStatus") => "ns",
        // nginx
        ("request_time", _) if value.contains('.') => "s",
        // Pino and Envoy
        ("responseTime", "statusCode") | ("duration", "response_code") | ("duration_ms", _) => "ms",
        // Caddy
        ("duration", _) if line.contains("http.log.access") => "s",
        // Rails
        ("duration", _) if field(line, &["controller"]).is_some() => "ms",
        _ => "",
    };
    duration(value, unit)
}

fn details_in_fields<'l>(line: &'l str, status_key: &str) -> RequestDetails<'l> {
    RequestDetails {
        duration: duration_in_fields(line, status_key),
        host: value_of(line, &HOST_KEYS),
        upstream: value_of(line, &UPSTREAM_KEYS),
        user_agent: value_of(line, &USER_AGENT_KEYS),
        router: value_of(line, &["RouterName"]),
    }
}

/// Returns the first number that has a unit, as in `12ms` or `12.3 ms`.
fn first_duration(text: &str) -> Option<Duration> {
    let words = text.split(' ');
    words.clone().zip(words.skip(1).chain([""])).find_map(|(word, next)| duration(word, next))
}

/// Parses a number with a unit, or else in the `default_unit`.
fn duration(text: &str, default_unit: &str) -> Option<Duration> {
    let number = text.trim_end_matches(char::is_alphabetic);
    let unit = if number.len() == text.len() { default_unit } else { &text[number.len()..] };
    let nanos = match unit {
        "ns" => 1.0,
        "µs" | "us" => 1e3,
        "ms" => 1e6,
        "s" => 1e9,
        _ => return None,
    };
    let number: f64 = number.parse().ok().filter(|number| *number >= 0.0)?;
    Some(Duration::from_nanos((number * nanos).round() as u64))
}

/// Splits `http://host/path` into its host and its path.
fn split_url(text: &str) -> Option<(&str, &str)> {
    let (_, rest) = text.split_once("://").filter(|_| !text.starts_with('/'))?;
    Some(rest.split_at(rest.find('/').unwrap_or(rest.len())))
}

/// Splits `GET /cart` after its method.
fn split_method(text: &str) -> Option<(&str, &str)> {
    METHODS.iter().find_map(|method| Some((*method, text.strip_prefix(method)?.strip_prefix(' ')?)))
}

pub(super) fn parse_status(text: &str) -> Option<u16> {
    text.parse().ok().filter(|status| text.len() == 3 && (100..600).contains(status))
}
