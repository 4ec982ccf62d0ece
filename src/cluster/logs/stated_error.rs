//! Recognizes what kind of error a log line states, and the host or path that it names.

use std::{ops::Range, sync::LazyLock};

use regex::{Regex, RegexSet, RegexSetBuilder};

use super::{ParsedLine, Quote, mask_credentials, shorten};

const MAX_QUOTE_CHARS: usize = 240;

/// A class of errors that have the same remedy in any program.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ErrorKind {
    NameNotResolved,
    LoginRejected,
    TooManyConnections,
    AddressInUse,
    ConnectionRefused,
    /// A host did not respond, or there is no route to it.
    Timeout,
    /// A failed connection, whose reason the line does not state.
    ConnectionFailed,
    DiskFull,
    ReadOnly,
    OutOfMemory,
    PermissionDenied,
    FileMissing,
    Certificate,
}

/// The wording of each kind, most specific first. Most runtimes use the C library's message or the
/// name of the errno value.
const WORDINGS: [(ErrorKind, &str); 13] = [
    (
        ErrorKind::NameNotResolved,
        "name or service not known|name does not resolve|failure in name resolution|no such \
         host|\\bENOTFOUND|EAI_AGAIN|UnknownHost|unknown (mysql )?(server )?host|host not \
         found|bad address '|(not|n't|to) (resolve|translate) (host|address)|no address \
         associated|getaddrinfo.* failed|failed to lookup address|lookup .* server \
         misbehaving|nxdomain|could not be resolved",
    ),
    (
        ErrorKind::LoginRejected,
        "authentication (failed|required)|access denied for user|login failed for \
         user|\\bWRONGPASS|\\bNOAUTH\\b|ACCESS_REFUSED|(invalid|incorrect|wrong|bad) \
         (password|credentials)|no password supplied|no pg_hba.conf entry|pg_hba.conf rejects\
         |not (allowed|permitted) to (connect to this|log ?in)|401:? (client error: )?unauthorized",
    ),
    (
        ErrorKind::TooManyConnections,
        "too many (connections|clients)|connection slots are reserved|max number of clients",
    ),
    (ErrorKind::AddressInUse, "address (already )?in use|EADDRINUSE|port .* already in use"),
    (ErrorKind::ConnectionRefused, "connection (to \\S+ )?refused|ECONNREFUSED"),
    (
        ErrorKind::Timeout,
        "i/o timeout|(connect|connection|operation|download|read) timed out|ETIMEDOUT|timeout \
         expired|no route to host|(host|network) is unreachable|E(HOST|NET)UNREACH|: timed out$",
    ),
    (ErrorKind::DiskFull, "no space left|\\bENOSPC|disk quota exceeded|disk (is )?full"),
    (ErrorKind::ReadOnly, "read-only file ?system|\\bEROFS|readonly database"),
    (
        ErrorKind::OutOfMemory,
        "out of memory|MemoryError|cannot allocate memory|allowed memory size|bad_alloc",
    ),
    (
        ErrorKind::PermissionDenied,
        "permission denied|operation not permitted|\\bEACCES|\\bEPERM\\b|invalid permissions\
         |wrong ownership",
    ),
    (
        ErrorKind::FileMissing,
        "no such file|\\bENOENT|FileNotFound|NoSuchFile|: (command )?not found$|failed opening \
         required",
    ),
    (
        ErrorKind::Certificate,
        "certificate (verify failed|problem|has expired)|x509: |self.signed certificate\
         |valid certification path|unable to verify the first certificate",
    ),
    (
        ErrorKind::ConnectionFailed,
        "(not|n't|unable to|failed to) (connect|create a connection) to (host|server) ",
    ),
];

static KINDS: LazyLock<Option<RegexSet>> = LazyLock::new(|| {
    RegexSetBuilder::new(WORDINGS.map(|(_, wording)| wording.replace("\\b", "(?-u:\\b)")))
        .case_insensitive(true)
        .build()
        .ok()
});

/// Returns the position of the last words in `message` that state a known kind of error.
pub(super) fn known_reason(message: &str) -> Option<Range<usize>> {
    static ANY_KIND: LazyLock<Option<Regex>> =
        LazyLock::new(|| Regex::new(&format!("(?i){}", KINDS.as_ref()?.patterns().join("|"))).ok());
    let found = ANY_KIND.as_ref()?.find_iter(message).last()?;
    Some(found.range())
}

/// The ways in which programs name a host, most reliable first.
static HOSTS: LazyLock<Vec<Regex>> = LazyLock::new(|| {
    [
        r":[0-9]+ ?-> ?HOST:[0-9]",
        r#"(?:server at|server on|host name|host|upstream|address)[ =]['"‘]HOST"#,
        r"(?:ENOTFOUND|EAI_AGAIN|UnknownHostException:|resolve host:|getaddrinfo for) HOST",
        r"(?:tcp|udp)[46]?: lookup HOST",
        r"remote host \(HOST", r"(?:^| )HOST could not be resolved",
        r"(?:ECONNREFUSED|ETIMEDOUT|UNREACH|tcp[46]?| to| at| host) \(?HOST(?::|(?: and)? port )[0-9]",
        r"://(?:[^@ /]*@)?HOST",
        r"(?:^|[ (\[])HOST:[0-9]{2,5}(?:$|[ :,)\]])",
    ]
    .iter()
    .filter_map(|form| Regex::new(&form.replace("HOST", "([A-Za-z0-9][A-Za-z0-9_.-]*)")).ok())
    .collect()
});

/// Matches the port in the text that follows a host.
static PORT: LazyLock<Option<Regex>> =
    LazyLock::new(|| Regex::new(r"^(?::|.{0,30}?port[ =])([0-9]{1,5})").ok());

/// A source location such as `client.rb:1214` looks like a host and a port.
pub(super) const SOURCE_SUFFIXES: [&str; 9] =
    [".rb", ".py", ".js", ".ts", ".go", ".rs", ".php", ".java", ".c"];

impl ErrorKind {
    /// Returns the kind of error that `line` states.
    pub fn of(line: &str) -> Option<Self> {
        KINDS.as_ref()?.matches(line).iter().next().map(|index| WORDINGS[index].0)
    }

    /// Returns the value in JSON output.
    pub fn id(self) -> &'static str {
        self.names().0
    }

    pub fn label(self) -> &'static str {
        self.names().1
    }

    fn names(self) -> (&'static str, &'static str) {
        match self {
            Self::NameNotResolved => ("name-not-resolved", "name not resolved"),
            Self::LoginRejected => ("login-rejected", "login rejected"),
            Self::TooManyConnections => ("too-many-connections", "too many connections"),
            Self::AddressInUse => ("address-in-use", "address in use"),
            Self::ConnectionRefused => ("connection-refused", "connection refused"),
            Self::ConnectionFailed => ("connection-failed", "connection failed"),
            Self::Timeout => ("timeout", "host not responding"),
            Self::DiskFull => ("disk-full", "disk full"),
            Self::ReadOnly => ("read-only", "read-only file system"),
            Self::OutOfMemory => ("out-of-memory", "out of memory"),
            Self::PermissionDenied => ("permission-denied", "permission denied"),
            Self::FileMissing => ("file-missing", "file missing"),
            Self::Certificate => ("certificate", "certificate rejected"),
        }
    }

    /// Returns true if the program could not connect to a server.
    pub fn is_connection_failure(self) -> bool {
        matches!(
            self,
            Self::NameNotResolved
                | Self::ConnectionRefused
                | Self::Timeout
                | Self::ConnectionFailed
        )
    }

    /// Returns true if a server has turned its client away.
    pub fn is_rejection(self) -> bool {
        matches!(self, Self::LoginRejected | Self::TooManyConnections)
    }

    /// Returns true if the program has no usable storage or memory left.
    pub fn is_exhaustion(self) -> bool {
        matches!(self, Self::DiskFull | Self::ReadOnly | Self::OutOfMemory)
    }

    /// Returns true if a server takes part in the error.
    pub fn involves_server(self) -> bool {
        self.is_connection_failure()
            || matches!(self, Self::LoginRejected | Self::TooManyConnections | Self::Certificate)
    }
}

/// An error that a program has logged. All of its text is untrusted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StatedError {
    /// The line without its time, its level and any credentials.
    pub line: Quote,
    pub kind: Option<ErrorKind>,
    /// The lowercase name or the address of the server that the error is about.
    pub host: Option<String>,
    pub port: Option<u16>,
    /// The absolute path that the error is about.
    pub path: Option<String>,
}

impl StatedError {
    /// Returns true if the program could not connect to a server.
    pub fn is_connection_failure(&self) -> bool {
        self.kind.is_some_and(ErrorKind::is_connection_failure)
    }

    /// Returns true if both errors are of the same kind and about the same server.
    pub fn is_like(&self, other: &Self) -> bool {
        (self.kind, &self.host) == (other.kind, &other.host)
    }

    pub fn parse(line: &str) -> Self {
        let message = mask_credentials(&ParsedLine::parse(line.trim()).message());
        Self::with_message(&mask_credentials(line.trim()), &message)
    }

    /// Reads a line whose message is known. The line may have been cut before the end
    /// of the message.
    pub fn with_message(line: &Quote, message: &Quote) -> Self {
        let kind_in_message = ErrorKind::of(message);
        let kind = ErrorKind::of(line).or(kind_in_message);
        let find_server = |_| server(line).or_else(|| server(message));
        let (host, port) = kind.filter(|kind| kind.involves_server()).and_then(find_server).unzip();
        let path = kind.filter(|kind| !kind.involves_server()).and_then(|_| path(line));
        // The message is quoted only if it still states the error.
        let quote = if kind_in_message == kind { message } else { line };
        let line = quote.map(|text| shorten(text, MAX_QUOTE_CHARS));
        Self { line, kind, host, port: port.flatten(), path }
    }
}

/// Returns the lowercase name or the address of a host that `line` mentions.
pub fn host_in(line: &str) -> Option<String> {
    server(line).map(|(host, _)| host)
}

/// Returns true if `line` reports that the other side has ended an established connection.
pub fn is_about_dropped_connection(line: &str) -> bool {
    const PHRASES: [&str; 11] = [
        "connection reset",
        "econnreset",
        "broken pipe",
        "epipe",
        "unexpected eof",
        "aborted connection",
        "closed connection",
        "connection closed",
        "unexpectedly closed",
        "client lost",
        "client disconnected",
    ];
    let line = line.to_ascii_lowercase();
    PHRASES.iter().any(|phrase| line.contains(phrase))
}

/// Returns true if `line` reports that a program got nothing from a pool of its own.
pub fn is_about_exhausted_pool(line: &str) -> bool {
    let line = line.to_ascii_lowercase();
    // Some HTTP clients name their pool in every error about a host.
    line.contains("pool")
        && ["exhausted", "full", "timed out", "timeout", "could not obtain"]
            .iter()
            .any(|phrase| line.contains(phrase))
        && host_in(&line).is_none()
}

/// Returns the package of the exception that starts `line`,
/// as in `redis.exceptions.ResponseError:`.
pub fn package_in(line: &str) -> Option<String> {
    let (exception, _) = line.split_once(": ").filter(|(name, _)| !name.contains(' '))?;
    exception.split_once(['.', ':']).map(|(package, _)| package.to_ascii_lowercase())
}

/// Returns the host in `line`, and its port.
fn server(line: &str) -> Option<(String, Option<u16>)> {
    let is_host = |name: &str| {
        let is_time = name.chars().all(|c| c.is_ascii_digit() || "-T".contains(c));
        !is_time && !SOURCE_SUFFIXES.iter().any(|suffix| name.ends_with(suffix))
    };
    // JSON and logfmt escape the quotes around a name.
    let line = line.replace("\\\"", "\"");
    let candidates = HOSTS.iter().flat_map(|form| form.captures_iter(&line));
    let host = candidates.filter_map(|found| found.get(1)).find(|host| is_host(host.as_str()))?;
    let port = PORT.as_ref().and_then(|port| port.captures(&line[host.end()..])?[1].parse().ok());
    Some((host.as_str().trim_end_matches('.').to_ascii_lowercase(), port))
}

/// Returns the first absolute path in `line`.
/// The first word is skipped, because it names the program.
fn path(line: &str) -> Option<String> {
    let mut words = line.split([' ', '\'', '"', '(', ')', ',', ':']).skip(1);
    words.find(|word| word.len() > 1 && word.starts_with('/')).map(str::to_owned)
}
