//! Sends one GET request from the manager's host to a published port of the Swarm.
//!
//! The URL's host is never resolved. It only fills in the `Host` header and the TLS server name.

use std::{
    io,
    net::{IpAddr, SocketAddr},
    time::Duration,
};

use bytes::Bytes;
use http_body_util::{BodyExt, Empty};
use hyper::{
    Request,
    body::Incoming,
    header::{ACCEPT, CONTENT_LENGTH, HOST, LOCATION, USER_AGENT},
};
use hyper_util::rt::TokioIo;
use rustls::{
    CertificateError, RootCertStore,
    client::{verify_server_cert_signed_by_trust_anchor, verify_server_name},
    pki_types::{CertificateDer, ServerName, UnixTime},
    server::ParsedCertificate,
};
use skep_action::plan::host_connection_command;
use skep_base::text::truncate_end;
use skep_cluster::{
    Node, Period, Timestamp,
    logs::{Quote, mask_credentials},
    overlay::{ConnectResult, ProbeOutput},
    sites::{RequestError, RequestResult, Response},
};
use skep_engine::connect::{Connector, Endpoint, TlsFiles, Transport, Tunnel};
use skep_triage::checks::reach::{Destination, Exchange, TargetUrl};
use tokio::{
    io::{AsyncRead, AsyncWrite},
    time::{Instant, timeout, timeout_at},
};
use tokio_rustls::TlsConnector;

use super::Tracer;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(8);
/// The limit for reading a body, whose status is known by then.
const BODY_TIMEOUT: Duration = Duration::from_secs(1);
const FIRST_BYTE_TIMEOUT: Duration = Duration::from_secs(3);
const MAX_BODY_BYTES: usize = 64 << 10;
const MAX_TITLE_CHARS: usize = 200;

/// Sends the request. If the server's certificate is rejected, sends it without verification.
pub(super) async fn get(
    tracer: &Tracer<'_>,
    Destination { node, port }: Destination<'_>,
    url: &TargetUrl,
) -> Exchange {
    let mut certificate_error = None;
    let exchange = async {
        let is_manager = node.id.as_str() == &*tracer.store.info().manager_id;
        let address = SocketAddr::new(address_of(tracer.manager, node, is_manager)?, port);
        let connect = |verifies| connect(tracer.manager, address, url, verifies);
        let connection = match connect(true).await? {
            Err(error) => match describe_certificate_error(&error, &url.host) {
                Some(text) => {
                    certificate_error = Some(text);
                    connect(false).await?
                }
                None => Err(error),
            },
            connection => connection,
        };
        exchange(connection, url).await
    };
    let result = exchange.await;
    Exchange { result, certificate_error }
}

/// Sends the request, whatever certificate the server has. No credentials are sent.
pub(crate) async fn get_unverified(
    manager: &Connector,
    address: SocketAddr,
    url: &TargetUrl,
) -> RequestResult {
    exchange(connect(manager, address, url, false).await?, url).await
}

pub(crate) fn address_of(
    manager: &Connector,
    node: &Node,
    is_manager: bool,
) -> Result<IpAddr, RequestError> {
    if node.is_embedded() {
        return Err(RequestError::NotSent(
            "the simulated Swarm has no network to send a request to".into(),
        ));
    }
    let is_own_host =
        is_manager && matches!(manager.endpoint(), Endpoint::Ssh(_) | Endpoint::Unix(_));
    let addresses = node.ip_addresses().filter(|ip| !ip.is_unspecified());
    let address =
        addresses.filter(|ip| is_own_host || !ip.is_loopback()).min_by_key(|ip| ip.is_loopback());
    address.ok_or_else(|| RequestError::NotSent(format!("{} has no usable address", node.hostname)))
}

/// Connects to `address`, and tells a closed port from a path that only skep can't use.
pub(crate) async fn open(manager: &Connector, address: SocketAddr) -> Result<Tunnel, RequestError> {
    let error = match timeout(CONNECT_TIMEOUT, manager.open_tunnel(address)).await {
        Ok(Ok(tunnel)) => return Ok(tunnel),
        Ok(Err(error)) => error,
        Err(elapsed) => elapsed.into(),
    };
    let is_refused = error.kind() == io::ErrorKind::ConnectionRefused;
    if !matches!(manager.endpoint(), Endpoint::Ssh(_)) {
        return Err(if is_refused && manager.transport() == Transport::Local {
            RequestError::Refused
        } else {
            RequestError::NotSent(format!("this machine can't connect to {address}: {error}"))
        });
    }
    // sshd gives the same response for a closed port as when it does not allow forwarding.
    let output = manager.run_on_host(&host_connection_command(address)).await.ok();
    let output = output.as_deref().and_then(ProbeOutput::parse).unwrap_or_default();
    Err(match output.ports.get(&address.port().into()) {
        Some(ConnectResult::Failed) => RequestError::Refused,
        _ => RequestError::NotSent(format!(
            "the manager's sshd did not forward a connection to {address}"
        )),
    })
}

trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

/// A connection that is ready for a request.
struct Connection {
    stream: Box<dyn Stream>,
    /// Keeps the tunnel open.
    _lifeline: Option<tokio::net::UnixStream>,
    /// The period in which the server's certificate is valid.
    validity: Option<Period>,
}

/// Connects to `address`. The inner error is that of the TLS handshake.
async fn connect(
    manager: &Connector,
    address: SocketAddr,
    url: &TargetUrl,
    verifies: bool,
) -> Result<io::Result<Connection>, RequestError> {
    let Tunnel { reader, writer, lifeline } = open(manager, address).await?;
    let stream = tokio::io::join(reader, writer);
    let handshake = async {
        if !url.is_https {
            return Ok((Box::new(stream) as Box<dyn Stream>, None));
        }
        let config = TlsFiles { dir: None, verify: verifies }.load().map_err(|_| {
            // Without the system's CAs, no issuer is known.
            io::Error::other(rustls::Error::InvalidCertificate(CertificateError::UnknownIssuer))
        })?;
        let name = ServerName::try_from(url.host.clone()).map_err(io::Error::other)?;
        let stream = TlsConnector::from(config).connect(name.clone(), stream).await?;
        let certificate = stream.get_ref().1.peer_certificates().and_then(<[_]>::first);
        let validity = certificate.and_then(|certificate| validity_for(&name, certificate));
        Ok((Box::new(stream), validity))
    };
    // The kernel accepts connections for a server that hangs, so the handshake is what times out.
    let result = timeout(RESPONSE_TIMEOUT, handshake).await.map_err(|_| RequestError::TimedOut)?;
    Ok(result.map(|(stream, validity)| Connection { stream, _lifeline: lifeline, validity }))
}

/// Returns the period in which `certificate` is valid, unless it is for another host.
fn validity_for(host: &ServerName<'_>, certificate: &CertificateDer<'_>) -> Option<Period> {
    let parsed = ParsedCertificate::try_from(certificate).ok()?;
    verify_server_name(&parsed, host).ok()?;
    // rustls reveals each date only in the error for a time beyond that date.
    let date_nearest_to = |time| {
        let roots = RootCertStore::empty();
        let time = UnixTime::since_unix_epoch(time);
        match verify_server_cert_signed_by_trust_anchor(&parsed, &roots, &[], time, &[]) {
            Err(rustls::Error::InvalidCertificate(
                CertificateError::ExpiredContext { not_after: date, .. }
                | CertificateError::NotValidYetContext { not_before: date, .. },
            )) => Some(Timestamp::from_nanos(
                i64::try_from(date.as_secs()).ok()?.saturating_mul(1_000_000_000),
            )),
            _ => None,
        }
    };
    let from = date_nearest_to(Duration::ZERO).unwrap_or(Timestamp::from_nanos(0));
    Some(Period { from, to: date_nearest_to(Duration::MAX)? })
}

/// Sends the request, and reads the head of the response and the start of its body.
async fn exchange(connection: io::Result<Connection>, url: &TargetUrl) -> RequestResult {
    fn invalid(error: impl ToString) -> RequestError {
        RequestError::Protocol(error.to_string())
    }
    let Connection { stream, _lifeline, validity } = connection.map_err(invalid)?;
    let request = Request::get(&url.target)
        .header(HOST, url.authority())
        .header(USER_AGENT, concat!("skep/", env!("CARGO_PKG_VERSION")))
        .header(ACCEPT, "*/*")
        .body(Empty::<Bytes>::new())
        .map_err(invalid)?;
    let handshake = hyper::client::conn::http1::handshake(TokioIo::new(stream));
    let (mut sender, connection) = handshake.await.map_err(invalid)?;
    // Dropping the set closes the connection.
    let mut driver = tokio::task::JoinSet::new();
    driver.spawn(connection);
    let sent_at = Instant::now();
    let response = timeout(RESPONSE_TIMEOUT, sender.send_request(request)).await;
    let (head, body) = response.map_err(|_| RequestError::TimedOut)?.map_err(invalid)?.into_parts();
    let BodyStart { bytes: body, started_at } = read_start(body).await;
    let duration = started_at.unwrap_or_else(Instant::now) - sent_at;
    let header = |name| head.headers.get(name)?.to_str().ok();
    let stated_length = header(CONTENT_LENGTH).and_then(|length| length.parse().ok());
    Ok(Response {
        status: head.status.as_u16(),
        location: header(LOCATION).filter(|_| head.status.is_redirection()).map(Into::into),
        content_length: stated_length.or(started_at.map(|_| body.len() as u64)),
        certificate_expires_at: validity.map(|period| period.to),
        certificate_lifetime: validity.map(|period| period.duration()),
        duration,
        is_body_late: started_at.is_none(),
        title: head.status.is_server_error().then(|| title_of(&body)).flatten(),
    })
}

struct BodyStart {
    bytes: Vec<u8>,
    /// When the first bytes or the end of the body arrived, or `None` if neither did in time.
    started_at: Option<Instant>,
}

async fn read_start(mut body: Incoming) -> BodyStart {
    let mut bytes = Vec::new();
    let mut started_at = None;
    let mut deadline = Instant::now() + FIRST_BYTE_TIMEOUT;
    while bytes.len() < MAX_BODY_BYTES
        && let Ok(frame) = timeout_at(deadline, body.frame()).await
    {
        deadline = *started_at.get_or_insert_with(Instant::now) + BODY_TIMEOUT;
        let Some(Ok(frame)) = frame else { break };
        bytes.extend(frame.into_data().unwrap_or_default());
    }
    bytes.truncate(MAX_BODY_BYTES);
    BodyStart { bytes, started_at }
}

/// Returns the title of an HTML page.
fn title_of(body: &[u8]) -> Option<Quote> {
    let page = String::from_utf8_lossy(body);
    let lowercase = page.to_ascii_lowercase();
    let tag = lowercase.find("<title")?;
    let start = tag + lowercase[tag..].find('>')? + 1;
    let text = &page[start..start + lowercase[start..].find("</title")?];
    // Escaped quotation marks would hide a credential from the masking.
    let text = html_escape::decode_html_entities(text);
    let text = Vec::from_iter(text.split_whitespace()).join(" ");
    let title = mask_credentials(&text).map(|text| truncate_end(text, MAX_TITLE_CHARS));
    Some(title).filter(|title| !title.is_empty())
}

fn describe_certificate_error(error: &io::Error, host: &str) -> Option<String> {
    use CertificateError as E;
    let rustls::Error::InvalidCertificate(reason) = error.get_ref()?.downcast_ref()? else {
        return None;
    };
    let problem = match reason {
        E::UnknownIssuer => "is not from a CA that this machine trusts",
        E::Expired | E::ExpiredContext { .. } => "has expired",
        E::NotValidYet | E::NotValidYetContext { .. } => "is not valid yet",
        E::NotValidForName | E::NotValidForNameContext { .. } => "is for another name",
        _ => "is invalid or self-signed",
    };
    Some(format!("the certificate of {host} {problem}"))
}

#[cfg(test)]
mod tests {
    use tokio::{
        io::{AsyncReadExt, AsyncWriteExt},
        net::TcpListener,
    };

    use super::*;

    /// Requests a page from a server that sends `response` and then hangs.
    async fn request(is_https: bool, response: &'static str) -> RequestResult {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let serve = async {
            let (mut stream, _) = listener.accept().await.unwrap();
            stream.read_u8().await.unwrap();
            stream.write_all(response.as_bytes()).await.unwrap();
            stream
        };
        let url = TargetUrl {
            is_https,
            host: "shop.test".into(),
            explicit_port: None,
            target: "/".into(),
        };
        let manager = Connector::new(Endpoint::Unix("/unused".into()));
        tokio::join!(get_unverified(&manager, address, &url), serve).0
    }

    #[tokio::test]
    async fn missing_handshake_is_a_timeout_but_another_protocol_is_not() {
        assert_eq!(request(true, "").await, Err(RequestError::TimedOut));
        assert!(matches!(
            request(true, "SSH-2.0-OpenSSH\r\n").await,
            Err(RequestError::Protocol(_))
        ));
    }

    #[tokio::test]
    async fn late_body_is_slow_and_not_empty() {
        let late =
            request(false, "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n").await.unwrap();
        assert!(late.content_length.is_none() && late.is_body_late, "{late:?}");
        let empty =
            request(false, "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n").await;
        assert_eq!(empty.unwrap().content_length, Some(0));
    }

    #[test]
    fn expiry_is_read_only_from_a_certificate_for_the_host() {
        let mut params = rcgen::CertificateParams::new(["*.shop.test".to_owned()]).unwrap();
        params.not_before = rcgen::date_time_ymd(2020, 1, 1);
        params.not_after = rcgen::date_time_ymd(2020, 1, 2);
        let certificate = params.self_signed(&rcgen::KeyPair::generate().unwrap()).unwrap();
        let validity =
            |host: &'static str| validity_for(&host.try_into().unwrap(), certificate.der());
        let period = validity("www.shop.test").unwrap();
        assert_eq!(Some(period.to), Timestamp::parse("2020-01-02T00:00:00Z"));
        assert_eq!(period.duration().as_secs(), 86_400);
        assert!(validity("blog.test").is_none());
    }

    #[test]
    fn password_between_escaped_quotes_is_masked() {
        let title = title_of(b"<title>&#39;password&#x27;: &quot;hunter2&quot;</title>").unwrap();
        assert_eq!(&*title, "'password': \"<hidden>\"");
    }
}
