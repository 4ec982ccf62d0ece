//! TLS support. Like the Docker CLI, it reads `ca.pem`, `cert.pem` and `key.pem`
//! from one directory.

use std::{
    io,
    path::{Path, PathBuf},
    pin::Pin,
    sync::{Arc, Mutex},
    task::{Context, Poll},
};

use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, RootCertStore, SignatureScheme,
    client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
    crypto::{CryptoProvider, ring},
    pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime, pem::PemObject},
};
use tokio::{
    io::{AsyncRead, ReadBuf},
    net::TcpStream,
};
use tokio_rustls::client::TlsStream;

/// A TLS configuration error. It has its own type so that it isn't mistaken for a network error.
#[derive(Clone, Debug, thiserror::Error)]
pub enum TlsError {
    #[error("cannot read ca.pem: directory {0} does not exist")]
    MissingDirectory(PathBuf),
    #[error("{0} is missing")]
    MissingFile(PathBuf),
    #[error("{0} is missing and the system has no CA certificates")]
    NoCaCertificates(PathBuf),
    #[error("{path}: {reason}")]
    InvalidFile { path: PathBuf, reason: String },
    #[error("cannot use cert.pem and key.pem: {0}")]
    InvalidClientIdentity(rustls::Error),
    #[error("'{0}': invalid dns name")]
    InvalidHost(String),
    #[error("{0}")]
    Provider(rustls::Error),
}

impl TlsError {
    fn invalid_file(path: &Path, reason: impl ToString) -> Self {
        Self::InvalidFile { path: path.to_owned(), reason: reason.to_string() }
    }
}

/// The TLS settings of an endpoint.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct TlsFiles {
    /// The certificate directory. If `None`, skep uses the system's CAs and no client certificate.
    pub dir: Option<PathBuf>,
    /// Whether to verify the engine's certificate.
    pub verify: bool,
}

impl TlsFiles {
    /// Uses the system's CAs and no client certificate.
    pub fn system() -> Self {
        Self { dir: None, verify: true }
    }

    /// Uses `ca.pem`, `cert.pem` and `key.pem` in `dir`. The files are optional.
    pub fn in_dir(dir: impl Into<PathBuf>, verify: bool) -> Self {
        Self { dir: Some(dir.into()), verify }
    }

    /// Builds a client configuration from the certificate files.
    ///
    /// # Errors
    /// Fails if a file is missing or invalid.
    pub fn load(&self) -> Result<Arc<ClientConfig>, TlsError> {
        #[allow(deprecated, reason = "aws-lc needs a C toolchain and complicates static builds")]
        let provider = Arc::new(ring::default_provider());
        let builder = ClientConfig::builder_with_provider(Arc::clone(&provider))
            .with_safe_default_protocol_versions()
            .map_err(TlsError::Provider)?;
        let builder = if self.verify {
            builder.with_root_certificates(self.root_certificates()?)
        } else {
            builder.dangerous().with_custom_certificate_verifier(Arc::new(NoVerification(provider)))
        };
        let config = match self.client_identity()? {
            None => builder.with_no_client_auth(),
            Some((chain, key)) => builder
                .with_client_auth_cert(chain, key)
                .map_err(TlsError::InvalidClientIdentity)?,
        };
        Ok(Arc::new(config))
    }

    fn file(&self, name: &str) -> Option<PathBuf> {
        self.dir.as_ref().map(|d| d.join(name)).filter(|p| p.exists())
    }

    fn root_certificates(&self) -> Result<RootCertStore, TlsError> {
        let mut roots = RootCertStore::empty();
        let Some(path) = self.file("ca.pem") else {
            if let Some(dir) = self.dir.as_deref().filter(|dir| !dir.is_dir()) {
                return Err(TlsError::MissingDirectory(dir.to_owned()));
            }
            let system = rustls_native_certs::load_native_certs();
            roots.add_parsable_certificates(system.certs);
            if roots.is_empty() {
                let dir = self.dir.as_deref().unwrap_or(Path::new("."));
                return Err(TlsError::NoCaCertificates(dir.join("ca.pem")));
            }
            return Ok(roots);
        };
        for cert in read_certificates(&path)? {
            roots.add(cert).map_err(|e| TlsError::invalid_file(&path, e))?;
        }
        Ok(roots)
    }

    fn client_identity(
        &self,
    ) -> Result<Option<(Vec<CertificateDer<'static>>, PrivateKeyDer<'static>)>, TlsError> {
        let Some(dir) = &self.dir else { return Ok(None) };
        match (self.file("cert.pem"), self.file("key.pem")) {
            (None, None) => Ok(None),
            (Some(_), None) => Err(TlsError::MissingFile(dir.join("key.pem"))),
            (None, Some(_)) => Err(TlsError::MissingFile(dir.join("cert.pem"))),
            (Some(cert), Some(key)) => {
                let chain = read_certificates(&cert)?;
                let key = PrivateKeyDer::from_pem_file(&key)
                    .map_err(|e| TlsError::invalid_file(&key, e))?;
                Ok(Some((chain, key)))
            }
        }
    }
}

fn read_certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    let file_error = |e: &dyn std::fmt::Display| TlsError::invalid_file(path, e);
    let certs: Result<Vec<_>, _> =
        CertificateDer::pem_file_iter(path).map_err(|e| file_error(&e))?.collect();
    let certs = certs.map_err(|e| file_error(&e))?;
    if certs.is_empty() { Err(file_error(&"no certificates found")) } else { Ok(certs) }
}

/// Returns a user-facing message if `error` wraps a TLS error.
pub fn describe_error(error: &io::Error) -> Option<String> {
    let error = error.get_ref()?.downcast_ref::<rustls::Error>()?;
    Some(match error {
        rustls::Error::InvalidCertificate(reason) => match reason {
            CertificateError::UnknownIssuer => {
                "the engine's certificate is signed by an unknown CA. Check that ca.pem exists and \
                 matches this engine"
                    .into()
            }
            CertificateError::Expired | CertificateError::ExpiredContext { .. } => {
                "the engine's certificate has expired; renew it on that node".into()
            }
            CertificateError::NotValidYet | CertificateError::NotValidYetContext { .. } => {
                "the engine's certificate is not valid yet. Check the clocks on both hosts".into()
            }
            CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. } => {
                "the engine's certificate does not match this hostname. Use the name it was issued \
                 for"
                .into()
            }
            reason => format!("the engine's certificate can't be trusted: {reason:?}"),
        },
        rustls::Error::AlertReceived(alert) => {
            use rustls::AlertDescription as Alert;
            match alert {
                Alert::CertificateRequired => {
                    "the engine requires a client certificate. Put cert.pem and key.pem next to \
                     ca.pem"
                        .into()
                }
                Alert::CertificateExpired => {
                    "the client certificate has expired. Renew cert.pem".into()
                }
                Alert::BadCertificate
                | Alert::UnknownCA
                | Alert::CertificateUnknown
                | Alert::DecryptError => {
                    "the engine rejected the client certificate. Check that cert.pem is signed by \
                     the engine's CA and has not expired"
                        .into()
                }
                alert => format!("the engine aborted the handshake: {alert:?}"),
            }
        }
        rustls::Error::InvalidMessage(_) => "this port does not use TLS. It may be the plain TCP \
            port"
            .into(),
        other => other.to_string(),
    })
}

/// The most recent TLS error, shared between a connector and its streams.
#[derive(Clone, Debug, Default)]
pub(super) struct LastTlsError(Arc<Mutex<Option<String>>>);

impl LastTlsError {
    /// Takes the error message, leaving `None` in its place.
    pub fn take(&self) -> Option<String> {
        self.0.lock().ok()?.take()
    }

    fn record(&self, message: String) {
        if let Ok(mut last_error) = self.0.lock() {
            *last_error = Some(message);
        }
    }
}

/// A TLS stream that records TLS errors from reads.
///
/// With TLS 1.3, the engine checks the client certificate after the client has finished its
/// handshake. If the rejection arrives before the first request is sent, the HTTP client only
/// reports a closed connection.
#[derive(Debug)]
pub struct ErrorRecordingStream {
    pub(super) stream: TlsStream<TcpStream>,
    last_error: LastTlsError,
}

impl ErrorRecordingStream {
    pub(super) fn new(stream: TlsStream<TcpStream>, last_error: LastTlsError) -> Self {
        Self { stream, last_error }
    }

    pub(super) fn poll_read(
        &mut self,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let read = Pin::new(&mut self.stream).poll_read(cx, buf);
        if let Poll::Ready(Err(error)) = &read
            && let Some(message) = describe_error(error)
        {
            self.last_error.record(message);
        }
        read
    }
}

/// A verifier that accepts any server certificate, for contexts with `skip-tls-verify`.
#[derive(Debug)]
struct NoVerification(Arc<CryptoProvider>);

impl ServerCertVerifier for NoVerification {
    fn verify_server_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        let algorithms = &self.0.signature_verification_algorithms;
        rustls::crypto::verify_tls12_signature(message, cert, dss, algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        let algorithms = &self.0.signature_verification_algorithms;
        rustls::crypto::verify_tls13_signature(message, cert, dss, algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.signature_verification_algorithms.supported_schemes()
    }
}
