//! TLS settings for requests to web servers, such as Prometheus and notification receivers.

use std::sync::Arc;

use ureq::tls::{Certificate, RootCerts, TlsConfig};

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
