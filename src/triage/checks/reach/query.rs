//! Parses the arguments of `reach`.

use std::fmt;

use http::Uri;

const MAX_URL_BYTES: usize = 2_048;
const MAX_HOST_BYTES: usize = 253;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ReachQuery {
    /// A connection from a service or task to a host name.
    Service { from: String, host: String, port: Option<u16> },
    /// A request from outside.
    Url(TargetUrl),
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum QueryError {
    #[error("Usage: reach FROM TO[:PORT], or reach URL")]
    Usage,
    #[error("Invalid host name. Use letters, digits, dots, hyphens and underscores.")]
    Host,
    #[error("Invalid port. Use a number from 1 to 65535.")]
    Port,
    #[error("Invalid URL. Use http://HOST/PATH or https://HOST/PATH, up to {MAX_URL_BYTES} bytes.")]
    Url,
    #[error("The URL has a user name or a password. skep sends no credentials.")]
    Credentials,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TargetUrl {
    pub is_https: bool,
    /// The host name in lowercase.
    pub host: String,
    pub explicit_port: Option<u16>,
    /// The path and the query string.
    pub target: String,
}

impl ReachQuery {
    /// Parses `FROM TO[:PORT]` or `URL`.
    ///
    /// # Errors
    /// Fails if the arguments have neither form.
    pub fn parse(arguments: &[&str]) -> Result<Self, QueryError> {
        // A pasted URL may come with a line break, or with the brackets that a chat puts around it.
        let trimmed = arguments.iter().map(|text| text.trim().trim_matches(['<', '>', '"']));
        match Vec::from_iter(trimmed).as_slice() {
            [url] if url.contains("://") => TargetUrl::parse(url).map(Self::Url),
            [site] if site.contains(['.', '/', ':']) => {
                TargetUrl::parse(&format!("http://{site}")).map(Self::Url)
            }
            [_, to] if to.contains("://") && !to.starts_with("http") => Err(QueryError::Usage),
            [from, to] if to.contains("://") => {
                let url = TargetUrl::parse(to)?;
                Ok(Self::Service { from: (*from).into(), port: Some(url.port()), host: url.host })
            }
            [from, to] => {
                let (host, port) = split_port(to)?;
                Ok(Self::Service { from: (*from).into(), host: host.into(), port })
            }
            _ => Err(QueryError::Usage),
        }
    }
}

fn split_port(authority: &str) -> Result<(&str, Option<u16>), QueryError> {
    let (host, port) = authority.split_once(':').map_or((authority, None), |(h, p)| (h, Some(p)));
    let is_valid = host.len() <= MAX_HOST_BYTES
        && host.starts_with(|c: char| c.is_ascii_alphanumeric())
        && host.chars().all(|c| c.is_ascii_alphanumeric() || "._-".contains(c));
    is_valid.then_some(()).ok_or(QueryError::Host)?;
    let parse = |port: &str| port.parse().ok().filter(|port| *port > 0).ok_or(QueryError::Port);
    Ok((host.trim_end_matches('.'), port.map(parse).transpose()?))
}

impl TargetUrl {
    fn parse(text: &str) -> Result<Self, QueryError> {
        let uri = text.parse::<Uri>().ok().filter(|_| text.len() <= MAX_URL_BYTES);
        let uri = uri.filter(|uri| matches!(uri.scheme_str(), Some("http" | "https")));
        let uri = uri.ok_or(QueryError::Url)?;
        let authority = uri.authority().ok_or(QueryError::Url)?.as_str();
        if authority.contains('@') {
            return Err(QueryError::Credentials);
        }
        let (host, explicit_port) = split_port(authority)?;
        let query = uri.query().map(|query| format!("?{query}")).unwrap_or_default();
        Ok(Self {
            is_https: uri.scheme_str() == Some("https"),
            host: host.to_ascii_lowercase(),
            explicit_port,
            target: format!("{}{query}", uri.path()),
        })
    }

    pub fn port(&self) -> u16 {
        self.explicit_port.unwrap_or(if self.is_https { 443 } else { 80 })
    }

    pub fn path(&self) -> &str {
        self.target.split('?').next().unwrap_or_default()
    }

    /// Returns the value of the `Host` header.
    pub fn authority(&self) -> String {
        self.explicit_port.map_or_else(|| self.host.clone(), |port| format!("{}:{port}", self.host))
    }

    /// Returns the target of a redirect, if it only switches this URL's host to HTTPS.
    pub fn https_redirect(&self, location: &str) -> Option<Self> {
        Self::parse(location)
            .ok()
            .filter(|to| !self.is_https && to.is_https && to.host == self.host)
    }
}

/// Formats the URL without its query string, which may hold a token.
impl fmt::Display for TargetUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let scheme = if self.is_https { "https" } else { "http" };
        write!(f, "{scheme}://{}{}", self.authority(), self.path())
    }
}

/// Formats the query as a question.
impl fmt::Display for ReachQuery {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Service { from, host, port: None } => write!(f, "Can {from} reach {host}?"),
            Self::Service { from, host, port: Some(port) } => {
                write!(f, "Can {from} reach {host}:{port}?")
            }
            Self::Url(url) => write!(f, "Does {url} respond?"),
        }
    }
}
