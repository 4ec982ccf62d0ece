//! Sends requests to one server, and decides which servers a registry may direct skep to.

use std::{net::IpAddr, time::Instant};

use skep_cluster::TagError;
use skep_engine::connect::{Connector, Endpoint};
use tokio::runtime::Handle;
use ureq::{
    Agent, Body,
    config::Config,
    http::{self, StatusCode, Uri, header::LOCATION},
    unversioned::{
        resolver::{DefaultResolver, ResolvedSocketAddrs, Resolver},
        transport::{Connector as _, DefaultConnector, NextTimeout, RustlsConnector},
    },
};

use super::tunnel::TunnelConnector;
use crate::https::{proxy, tls_config};

const MAX_REDIRECTS: usize = 3;

pub(super) type Response = http::Response<Vec<u8>>;

/// What all requests of one listing share.
pub(super) struct Network {
    pub manager: Connector,
    pub runtime: Handle,
    pub deadline: Instant,
}

/// A server. No request to it leads to another one.
pub(super) struct Origin {
    /// The scheme and the authority, such as `https://registry.example`.
    base: String,
    host: String,
    agent: Agent,
    deadline: Instant,
}

impl Origin {
    /// Sends the first request to the registry at `address`, without a login. Only a registry on
    /// loopback may use plain HTTP.
    pub fn connect_to_registry(
        network: &Network,
        address: &str,
        path: &str,
        max_bytes: usize,
    ) -> Result<(Self, Response), TagError> {
        let request = |scheme: &str| {
            let uri = parse(&format!("{scheme}://{address}"))?;
            let origin = Self::new(network, &uri, None)?;
            let response = origin.get(path, None, max_bytes)?;
            Ok((origin, response))
        };
        if !is_loopback(parse(&format!("http://{address}"))?.host().unwrap_or_default()) {
            return request("https");
        }
        match request("http") {
            // A server with TLS responds to plain HTTP with 400, or with something that isn't HTTP.
            Ok((_, response)) if response.status() == StatusCode::BAD_REQUEST => request("https"),
            Err(TagError::InvalidResponse | TagError::Unreachable(_)) => request("https"),
            result => result,
        }
    }

    /// Returns the token service at the URL `realm`, and the path of its endpoint.
    pub fn of_token_service(
        network: &Network,
        realm: &str,
        registry: &Self,
    ) -> Result<(Self, String), TagError> {
        let uri = parse(realm)?;
        let host = uri.host().unwrap_or_default();
        let is_allowed = if is_loopback(host) {
            is_loopback(&registry.host)
        } else {
            uri.scheme_str() == Some("https")
        };
        if !is_allowed {
            return Err(TagError::UnsafeTokenService);
        }
        // The image names the registry's host, but any other host is only the registry's choice.
        let foreign_host = (!host.eq_ignore_ascii_case(&registry.host)).then(|| host.to_owned());
        let path = uri.path_and_query().map_or("/", |path| path.as_str()).to_owned();
        Ok((Self::new(network, &uri, foreign_host)?, path))
    }

    fn new(network: &Network, uri: &Uri, foreign_host: Option<String>) -> Result<Self, TagError> {
        let (Some(scheme), Some(host)) = (uri.scheme_str(), uri.host()) else {
            return Err(TagError::InvalidResponse);
        };
        let port = uri.port().map_or(String::new(), |port| format!(":{port}"));
        let base = format!("{scheme}://{host}{port}");
        let tls = tls_config(&base).map_err(|error| TagError::Unreachable(error.to_string()))?;
        let config = Agent::config_builder()
            .tls_config(tls)
            .http_status_as_error(false)
            .max_redirects(0)
            .user_agent(concat!("skep/", env!("CARGO_PKG_VERSION")));
        let agent = if is_loopback(host) {
            if let Endpoint::Tcp { host, .. } | Endpoint::Tls { host, .. } =
                network.manager.endpoint()
                && !is_loopback(host)
            {
                return Err(TagError::RemoteLoopback);
            }
            let tunnel = TunnelConnector {
                manager: network.manager.clone(),
                runtime: network.runtime.clone(),
            };
            let connector = tunnel.chain(RustlsConnector::default());
            Agent::with_parts(config.proxy(None).build(), connector, DefaultResolver::default())
        } else {
            let config = config.proxy(proxy(&base)).build();
            Agent::with_parts(config, DefaultConnector::new(), RemoteResolver { foreign_host })
        };
        Ok(Self { base, host: host.to_owned(), agent, deadline: network.deadline })
    }

    /// Requests `path`, and follows redirects on this server.
    pub fn get(
        &self,
        path: &str,
        authorization: Option<&str>,
        max_bytes: usize,
    ) -> Result<Response, TagError> {
        let mut path = path.to_owned();
        for _ in 0..=MAX_REDIRECTS {
            let mut request = self.agent.get(format!("{}{path}", self.base));
            if let Some(authorization) = authorization {
                request = request.header("authorization", authorization);
            }
            let request = request.config().timeout_global(Some(self.time_left()?)).build();
            let response = read(request.call(), max_bytes)?;
            let location = response.headers().get(LOCATION).and_then(|value| value.to_str().ok());
            match location.filter(|_| response.status().is_redirection()) {
                Some(location) => path = self.resolve(&path, location)?,
                None => return Ok(response),
            }
        }
        Err(TagError::InvalidResponse)
    }

    pub fn post_form(
        &self,
        path: &str,
        fields: &[(&str, &str)],
        max_bytes: usize,
    ) -> Result<Response, TagError> {
        let request = self.agent.post(format!("{}{path}", self.base));
        let request = request.config().timeout_global(Some(self.time_left()?)).build();
        read(request.send_form(fields.iter().copied()), max_bytes)
    }

    /// Returns the path that `link` leads to from `current`.
    ///
    /// The scheme and the port always stay. A registry behind a proxy often gets them wrong.
    pub fn resolve(&self, current: &str, link: &str) -> Result<String, TagError> {
        let (without_query, _) = current.split_once('?').unwrap_or((current, ""));
        let uri = match link.split_once("//") {
            Some(("", _)) => parse(&format!("https:{link}"))?,
            Some(("http:" | "https:", _)) => parse(link)?,
            _ if link.starts_with('/') => return Ok(link.to_owned()),
            _ if link.starts_with('?') => return Ok(format!("{without_query}{link}")),
            _ => return Err(TagError::InvalidResponse),
        };
        if !uri.host().is_some_and(|host| host.eq_ignore_ascii_case(&self.host)) {
            return Err(TagError::OtherHost);
        }
        Ok(uri.path_and_query().map_or("/", |path| path.as_str()).to_owned())
    }

    fn time_left(&self) -> Result<std::time::Duration, TagError> {
        self.deadline.checked_duration_since(Instant::now()).ok_or(TagError::TimedOut)
    }
}

fn parse(url: &str) -> Result<Uri, TagError> {
    url.parse().map_err(|_| TagError::InvalidResponse)
}

fn read(
    response: Result<http::Response<Body>, ureq::Error>,
    max_bytes: usize,
) -> Result<Response, TagError> {
    let (head, body) = response.map_err(classify)?.into_parts();
    let body = body.into_with_config().limit(max_bytes as u64).read_to_vec().map_err(classify)?;
    Ok(Response::from_parts(head, body))
}

fn classify(error: ureq::Error) -> TagError {
    use ureq::Error as E;
    match error {
        E::Timeout(_) => TagError::TimedOut,
        E::BodyExceedsLimit(_) => TagError::TooLong,
        // Only `RemoteResolver` returns this.
        E::RedirectFailed => TagError::UnsafeTokenService,
        E::Io(error) => TagError::Unreachable(error.to_string()),
        E::HostNotFound | E::ConnectionFailed | E::Rustls(_) | E::ConnectProxyFailed(_) => {
            TagError::Unreachable(error.to_string())
        }
        _ => TagError::InvalidResponse,
    }
}

fn is_loopback(host: &str) -> bool {
    let address = host.trim_matches(['[', ']']).parse::<IpAddr>();
    host.eq_ignore_ascii_case("localhost")
        || address.is_ok_and(|address| address.to_canonical().is_loopback())
}

/// Resolves names, but doesn't let the host that a registry has chosen lead back to this machine.
#[derive(Debug)]
struct RemoteResolver {
    foreign_host: Option<String>,
}

impl Resolver for RemoteResolver {
    fn resolve(
        &self,
        uri: &Uri,
        config: &Config,
        timeout: NextTimeout,
    ) -> Result<ResolvedSocketAddrs, ureq::Error> {
        let addresses = DefaultResolver::default().resolve(uri, config, timeout)?;
        let is_local = |address: IpAddr| match address.to_canonical() {
            IpAddr::V4(v4) => v4.is_loopback() || v4.is_unspecified() || v4.is_link_local(),
            IpAddr::V6(v6) => v6.is_loopback() || v6.is_unspecified() || v6.is_unicast_link_local(),
        };
        let is_foreign = uri.host() == self.foreign_host.as_deref();
        if is_foreign && addresses.iter().any(|address| is_local(address.ip())) {
            return Err(ureq::Error::RedirectFailed);
        }
        Ok(addresses)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn network(endpoint: &str) -> Network {
        let manager = Connector::new(Endpoint::parse(endpoint, None).unwrap());
        let deadline = Instant::now() + Duration::from_secs(5);
        Network { manager, runtime: Handle::current(), deadline }
    }

    #[tokio::test]
    async fn remote_registry_cannot_direct_skep_to_loopback_or_to_plain_http() {
        let network = network("unix:///nonexistent.sock");
        let registry =
            Origin::new(&network, &parse("http://registry.example").unwrap(), None).unwrap();
        for realm in [
            "http://auth.example/token",
            "http://registry.example/token",
            "https://localhost/token",
            "https://127.0.0.2:5000/token",
            "https://[::ffff:127.0.0.1]/token",
        ] {
            let result = Origin::of_token_service(&network, realm, &registry);
            assert_eq!(result.err(), Some(TagError::UnsafeTokenService), "{realm}");
        }
        // This spelling of 127.0.0.1 is recognized only once it has been resolved.
        let disguised = parse("http://2130706433:9").unwrap();
        let service = Origin::new(&network, &disguised, Some("2130706433".into())).unwrap();
        assert_eq!(service.get("/token", None, 10).err(), Some(TagError::UnsafeTokenService));
    }

    #[tokio::test]
    async fn loopback_of_a_remote_manager_is_not_mistaken_for_this_machine() {
        let result =
            Origin::connect_to_registry(&network("tcp://192.0.2.1:2375"), "localhost:9", "/", 10);
        assert_eq!(result.err(), Some(TagError::RemoteLoopback));
    }
}
