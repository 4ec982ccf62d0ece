//! TLS, credentials and proxies for requests to Prometheus, registries and notification receivers.

use std::{net::IpAddr, sync::Arc};

use base64::{Engine, prelude::BASE64_STANDARD};
use ipnet::IpNet;
use percent_encoding::percent_decode_str;
use ureq::{
    Proxy,
    http::{HeaderValue, Uri},
    tls::{Certificate, RootCerts, TlsConfig},
};

/// The system has no CA certificates, so no server can be verified.
#[derive(Clone, Copy, Debug, thiserror::Error)]
#[error("no CA certificates were found")]
pub struct NoCertificates;

/// Returns the TLS settings for requests to `url`. They trust the system's CAs, which are loaded
/// only if the URL uses HTTPS.
pub fn tls_config(url: &str) -> Result<TlsConfig, NoCertificates> {
    #[allow(deprecated, reason = "aws-lc needs a C toolchain and complicates static builds")]
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let tls = TlsConfig::builder().unversioned_rustls_crypto_provider(provider);
    if !url.starts_with("https:") {
        return Ok(tls.build());
    }
    let system = rustls_native_certs::load_native_certs().certs;
    let roots: Vec<_> = system.iter().map(|c| Certificate::from_der(c).to_owned()).collect();
    if roots.is_empty() {
        return Err(NoCertificates);
    }
    Ok(tls.root_certs(RootCerts::new_with_certs(&roots)).build())
}

/// Returns the `Authorization` header for the user and password in `url`, if it has any. The HTTP
/// client would send them without percent-decoding.
pub fn basic_authorization(url: &str) -> Option<HeaderValue> {
    let uri: Uri = url.parse().ok()?;
    let (credentials, _) = uri.authority()?.as_str().rsplit_once('@')?;
    let (user, password) = credentials.split_once(':').unwrap_or((credentials, ""));
    let decoded: Vec<u8> = percent_decode_str(&format!("{user}:{password}")).collect();
    HeaderValue::try_from(format!("Basic {}", BASE64_STANDARD.encode(decoded))).ok()
}

/// Returns the proxy that the environment sets for `url`. Plain HTTP never uses one, because the
/// proxy could read the URL, and such servers are usually local.
pub fn proxy(url: &str) -> Option<Proxy> {
    let uri = url.parse::<Uri>().ok().filter(|uri| uri.scheme_str() == Some("https"))?;
    let read = |name| std::env::var(name).ok().filter(|list| !list.is_empty());
    let exceptions = read("no_proxy").or_else(|| read("NO_PROXY")).unwrap_or_default();
    Proxy::try_from_env().filter(|_| !bypasses_proxy(&exceptions, uri.host().unwrap_or_default()))
}

/// Returns true if `host` is in a `NO_PROXY` list. As in curl, a name includes its subdomains, and
/// an address can be a CIDR range.
fn bypasses_proxy(list: &str, host: &str) -> bool {
    let normalize = |name: &str| name.trim_matches(['.', '[', ']']).to_ascii_lowercase();
    let host = normalize(host);
    let address = host.parse::<IpAddr>().ok();
    let mut entries = list.split([',', ' ', '\t']).map(normalize).filter(|entry| !entry.is_empty());
    entries.any(|entry| match address {
        _ if entry == "*" => true,
        Some(address) => match entry.parse::<IpNet>() {
            Ok(range) => range.contains(&address),
            Err(_) => entry.parse() == Ok(address),
        },
        None => {
            host.strip_suffix(&entry).is_some_and(|rest| rest.is_empty() || rest.ends_with('.'))
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_proxy_matches_subdomains_and_ipv6_ranges() {
        let list = "corp.example, fd00::/8";
        let hosts = ["hooks.corp.example", "[fd00::1]", "megacorp.example", "[fe00::1]"];
        assert_eq!(hosts.map(|host| bypasses_proxy(list, host)), [true, true, false, false]);
    }
}
