//! Probes an engine for its API version and its Swarm, and checks that it can be read.

use std::time::{Duration, Instant};

use serde::Deserialize;
use skep_base::{sort::SharedSort, text::truncate_message};
use skep_cluster::{ClusterInfo, Timestamp};

use super::{
    CertificateFault,
    client::{API_MAX, API_MIN, Engine},
    error::{EngineError, Result},
    gate::{EngineResponse, Limits},
    wire::WireInfo,
};
use crate::connect::Endpoint;
use crate::connect::PingHeaders;

/// Timeout for `/_ping` and `/info`. A live engine responds in milliseconds, even without quorum.
pub(super) const PROBE_TIMEOUT: Duration = Duration::from_secs(4);

/// The API version of the first engine that rejects version 1.24 by default.
const ENGINE_29_API: &str = "1.52";

/// Number of attempts for `/info`, which hangs during a leader election. Without retries, a manager
/// that serves lists could stay unidentified for the lifetime of the connection.
const INFO_ATTEMPTS: usize = 3;

/// Number of immediate retries when a connection closes before the request was sent.
const IMMEDIATE_RETRIES: usize = 5;

/// Total timeout for a one-shot snapshot. All requests share it, so a hung engine is reported
/// within this time regardless of which request hangs.
const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(15);

/// Number of parallel requests. This exceeds the pool size, so at least two use new connections.
const SWARM_CHECK_REQUESTS: usize = 6;

/// Limits on the manager addresses suggested to the user. Anything beyond them is ignored.
const MAX_MANAGERS: usize = 20;
const MAX_ADDRESS_LEN: usize = 300;

/// The result of probing an engine.
#[derive(Clone, Debug)]
pub struct Probe {
    /// Details of the Swarm and the manager, to the extent that the engine reported them.
    pub info: ClusterInfo,
    /// The reason that `info` is incomplete, if `/info` was forbidden or timed out.
    pub info_error: Option<String>,
    /// The manager's clock minus the local clock in nanoseconds, accurate to half a round trip.
    pub skew: i64,
    pub round_trip: Duration,
}

impl Engine {
    /// Negotiates an API version and checks that the engine is a working manager. If `/info` is
    /// forbidden, the Swarm and the manager remain unidentified.
    ///
    /// # Errors
    /// Returns a distinct error for each reason that the engine can be unusable.
    pub async fn probe(&mut self, now: impl Fn() -> Timestamp) -> Result<Probe> {
        // Log in first, because a login over a slow network can exceed the request timeout.
        self.log_in().await?;
        let started = self.negotiate(&now).await?;
        self.identify(started, now, false).await
    }

    /// Like [`Self::probe`], but for one-shot commands. If `/info` times out, it is not retried and
    /// the Swarm remains unidentified.
    ///
    /// # Errors
    /// Returns a distinct error for each reason that the engine can be unusable.
    pub async fn probe_once(&mut self, now: impl Fn() -> Timestamp) -> Result<Probe> {
        let started = self.start_probe(&now).await?;
        self.finish_probe(started, now).await
    }

    /// Starts a one-shot probe: logs in and negotiates the API version. Other requests can then be
    /// sent alongside [`Self::finish_probe`], which takes the result.
    ///
    /// # Errors
    /// Returns an error if the engine is unreachable or has no supported API version.
    pub async fn start_probe(&mut self, now: impl Fn() -> Timestamp) -> Result<Probe> {
        // Log in first, because a login over a slow network can exceed the request timeout.
        self.log_in().await?;
        self.restart_overall_timeout();
        self.negotiate(now).await
    }

    /// Checks that the engine is a working manager, as [`Self::probe_once`] does.
    ///
    /// # Errors
    /// Returns a distinct error for each reason that the engine can be unusable.
    pub async fn finish_probe(&self, started: Probe, now: impl Fn() -> Timestamp) -> Result<Probe> {
        self.identify(started, now, true).await
    }

    /// Restarts the timeout that all requests after [`Self::probe_once`] share.
    pub fn restart_overall_timeout(&mut self) {
        self.gate.set_overall_timeout(SNAPSHOT_TIMEOUT);
    }

    /// Returns a client for streams and long waits, whose requests have only their own timeouts.
    #[must_use]
    pub fn without_overall_timeout(&self) -> Self {
        let mut engine = self.clone();
        engine.gate.set_overall_timeout(Duration::MAX);
        engine
    }

    async fn identify(
        &self,
        header_probe: Probe,
        now: impl Fn() -> Timestamp,
        one_shot: bool,
    ) -> Result<Probe> {
        let (probe, oldest_api) =
            tokio::join!(self.read_info(header_probe, now, one_shot), self.oldest_api());
        let mut probe = probe?;
        probe.info.rejects_oldest_api =
            oldest_api.is_ok_and(|oldest| parse_api_version(&oldest) > parse_api_version("1.24"));
        Ok(probe)
    }

    /// Returns the oldest API version that the engine accepts. It is empty for an engine before 29,
    /// which accepts all versions.
    async fn oldest_api(&self) -> Result<String> {
        #[derive(Deserialize, Default)]
        #[serde(default)]
        struct Version {
            #[serde(rename = "MinAPIVersion")]
            min: String,
        }
        if parse_api_version(self.api()) < parse_api_version(ENGINE_29_API) {
            return Ok(String::new());
        }
        let body = self.gate.get_unversioned("/version", PROBE_TIMEOUT).await?.read_body().await?;
        Ok(serde_json::from_slice::<Version>(&body).unwrap_or_default().min)
    }

    async fn read_info(
        &self,
        header_probe: Probe,
        now: impl Fn() -> Timestamp,
        one_shot: bool,
    ) -> Result<Probe> {
        let mut started_at = Instant::now();
        let mut requested_at = now();
        let mut info = self.info().await;
        for _ in 1..if one_shot { 1 } else { INFO_ATTEMPTS } {
            if !info.as_ref().is_err_and(EngineError::is_timeout) {
                break;
            }
            started_at = Instant::now();
            requested_at = now();
            info = self.info().await;
        }
        let info = match info {
            Err(error) if error.is_forbidden() || one_shot && error.is_timeout() => {
                let info = ClusterInfo { api: self.api().into(), ..ClusterInfo::default() };
                return Ok(Probe { info, info_error: Some(error.brief()), ..header_probe });
            }
            info => info?,
        };
        let round_trip = started_at.elapsed();
        let remote_time = Timestamp::parse(&info.system_time);
        let exact =
            remote_time.map(|remote_time| clock_offset(remote_time, requested_at, round_trip));
        let skew = choose_clock_offset(exact, header_probe.skew, round_trip);
        self.check_manager(&info)?;
        Ok(Probe { info: info.cluster(self.api()), info_error: None, skew, round_trip })
    }

    /// Diagnoses stalled list requests with `/info`, which usually responds immediately even
    /// without quorum. Returns `Ok` if no cause is found.
    ///
    /// A timeout of `/info` does not count as a cause. On a former leader it hangs for 20 s along
    /// with the lists (measured on 20.10), and behind some proxies it always hangs.
    pub async fn diagnose_stall(&self) -> Result<()> {
        match self.info().await {
            Err(error) if error.is_forbidden() || error.is_timeout() => Ok(()),
            info => self.check_manager(&info?),
        }
    }

    /// Returns the ID of the Swarm that currently responds, or an empty string if none is reported.
    ///
    /// # Errors
    /// Returns an error if `/info` fails.
    pub async fn swarm_id(&self) -> Result<String> {
        Ok(self.info().await?.swarm.cluster.id)
    }

    /// Checks that the endpoint leads only to the Swarm with `probed_id`, which a load balancer
    /// might not. The requests are sent concurrently so that they use several connections.
    ///
    /// # Errors
    /// Returns an error if two different Swarms respond, or if the Swarm has changed since the probe.
    pub async fn ensure_single_swarm(&self, probed_id: &str) -> Result<()> {
        let responses =
            futures_util::future::join_all((0..SWARM_CHECK_REQUESTS).map(|_| self.swarm_id()))
                .await;
        let mut ids = responses.into_iter().flatten().filter(|id| !id.is_empty());
        let Some(first) = ids.next() else { return Ok(()) };

        let endpoint = self.endpoint().to_string();
        if let Some(second) = ids.find(|id| *id != first) {
            let short = |id: String| id.chars().take(12).collect();
            return Err(EngineError::TwoSwarms {
                endpoint,
                first: short(first),
                second: short(second),
            });
        }
        if !probed_id.is_empty() && first != probed_id {
            let reason = "this address now leads to a different Swarm".into();
            return Err(EngineError::ConnectionLost { endpoint, reason });
        }
        Ok(())
    }

    pub(super) async fn info(&self) -> Result<WireInfo> {
        let response = self.get("/info", PROBE_TIMEOUT, Limits::OPTIONAL).await?;
        let body = response.read_body().await?;
        let _ = self.first_info.set(body.clone());
        serde_json::from_slice(&body).map_err(|e| self.invalid_response("/info", &e.to_string()))
    }

    /// Checks that `/info` describes a working manager. The matched strings come from real engines.
    pub(super) fn check_manager(&self, info: &WireInfo) -> Result<()> {
        let endpoint = self.endpoint().to_string();
        let swarm = &info.swarm;
        let message = truncate_message(&swarm.error).into_owned();
        match swarm.local_node_state.as_str() {
            "locked" => {
                return Err(EngineError::Locked {
                    endpoint,
                    message: message_or_state(message, "locked"),
                });
            }
            "inactive" | "" => {
                return Err(EngineError::NotSwarm {
                    endpoint,
                    message: message_or_state(message, "Swarm: inactive"),
                });
            }
            "error" if message.contains("certificate") => {
                let fault = CertificateFault::from_message(&swarm.error);
                return Err(EngineError::SwarmCertificate { endpoint, fault, message });
            }
            _ => {}
        }
        if message.contains("does not have a leader") || message.contains("DeadlineExceeded") {
            let manager = Some(Box::new(info.responding_manager()));
            return Err(EngineError::NoQuorum { endpoint, message, managers: manager });
        }
        // A manager that can't load its state doesn't report itself as a manager.
        if swarm.local_node_state == "error" {
            let message = message_or_state(message, "Swarm: error");
            return Err(EngineError::SwarmFailed { endpoint, message });
        }
        if !swarm.control_available {
            let is_address = |addr: &&String| addr.len() <= MAX_ADDRESS_LEN;
            let peers = swarm.remote_managers.iter().map(|peer| &peer.addr);
            let mut managers: Vec<_> = peers.filter(is_address).cloned().collect();
            managers.shared_sort();
            managers.truncate(MAX_MANAGERS);
            // Suggest the same transport for each manager. The socket path is usually the same.
            let host = |addr: &String| {
                let (host, _) = addr.rsplit_once(':')?;
                Some(host.trim_matches(['[', ']']).to_owned())
            };
            let suggestions = managers.iter().filter_map(host);
            let suggestions =
                suggestions.filter_map(|host| Some(self.endpoint().on_host(&host)?.to_string()));
            let suggestions = suggestions.collect();
            return Err(EngineError::Worker {
                endpoint,
                managers,
                suggested_endpoints: suggestions,
            });
        }
        if !message.is_empty() {
            return Err(EngineError::Api { request: "GET /info".into(), status: 503, message });
        }
        Ok(())
    }

    /// Tries several paths until one is not forbidden. Every response carries the API version.
    async fn ping(&self) -> Result<EngineResponse> {
        let mut first_forbidden = None;
        for path in ["/_ping", "/version", "/info", "/services"] {
            let mut response = self.gate.get_unversioned(path, PROBE_TIMEOUT).await;
            // A server that sends data before the request is not an engine, but on a busy machine
            // that is only detected some of the time, so retry. Skip this over SSH, where each
            // attempt may need a login and the remote end is known.
            let retries =
                if matches!(self.endpoint(), Endpoint::Ssh(_)) { 0 } else { IMMEDIATE_RETRIES };
            for _ in 0..retries {
                if !response.as_ref().is_err_and(EngineError::is_closed_before_request) {
                    break;
                }
                response = self.gate.get_unversioned(path, PROBE_TIMEOUT).await;
            }
            match response {
                Err(error) if error.is_forbidden() => drop(first_forbidden.get_or_insert(error)),
                response => return response,
            }
        }
        Err(match first_forbidden {
            Some(EngineError::Forbidden { endpoint, message, .. }) => {
                EngineError::AllForbidden { endpoint, message }
            }
            error => error.unwrap_or_else(|| self.invalid_response("/_ping", "no response")),
        })
    }

    /// Selects the lower of the two API versions, as the Docker CLI does, and returns a probe based
    /// on the response headers.
    pub(super) async fn negotiate(&mut self, now: impl Fn() -> Timestamp) -> Result<Probe> {
        let ping = match self.connector().take_ping() {
            Some(ping) if parse_api_version(&ping.api_version).is_some() => ping,
            _ => self.read_ping_headers().await?,
        };
        let round_trip = ping.round_trip;
        let age = i64::try_from(ping.sent_at.elapsed().as_nanos()).unwrap_or_default();
        let requested_at = now().add_nanos(-age);
        // The Date header is truncated to whole seconds, so it is half a second behind on average.
        let date = ping.date.replace("GMT", "+0000");
        let date = jiff::fmt::rfc2822::parse(&date).ok().map(|date| date.timestamp());
        let date = date.and_then(|at| i64::try_from(at.as_nanosecond()).ok());
        let remote = date.map(|nanos| Timestamp::from_nanos(nanos).add_nanos(500_000_000));
        let skew = remote.map_or(0, |remote| clock_offset(remote, requested_at, round_trip));
        let info = ClusterInfo::default();
        let header_probe = Probe { info, info_error: None, skew, round_trip };
        let remote = ping.api_version;
        let endpoint = self.endpoint().to_string();
        let (Some(newest), Some(min), Some(max)) =
            (parse_api_version(&remote), parse_api_version(API_MIN), parse_api_version(API_MAX))
        else {
            return Ok(header_probe);
        };
        if newest < min {
            return Err(EngineError::TooOld {
                endpoint,
                engine_version: remote,
                skep_version: API_MIN,
            });
        }
        self.gate.set_api(if newest <= max { &remote } else { API_MAX });
        if newest <= max {
            return Ok(header_probe);
        }

        // A newer engine may have dropped support for skep's API version.
        let oldest = match self.oldest_api().await {
            // If the version is unsupported, the engine reports that on the first real request.
            Err(error) if error.is_forbidden() => return Ok(header_probe),
            oldest => oldest?,
        };
        if parse_api_version(&oldest).is_some_and(|oldest| oldest > max) {
            return Err(EngineError::TooNew {
                endpoint,
                engine_version: oldest,
                skep_version: API_MAX,
            });
        }
        Ok(header_probe)
    }

    async fn read_ping_headers(&self) -> Result<PingHeaders> {
        let sent_at = Instant::now();
        let response = self.ping().await?;
        let round_trip = sent_at.elapsed();
        let api_version = response.header("Api-Version").to_owned();
        if parse_api_version(&api_version).is_none() {
            return Err(response.invalid_response_error("the response has no API version".into()));
        }

        let date = response.header("Date").to_owned();
        drop(response.read_body().await);
        Ok(PingHeaders { api_version, date, sent_at, round_trip })
    }
}

/// Returns the remote clock's offset, assuming that it was read half a round trip
/// after the request.
fn clock_offset(remote_time: Timestamp, requested_at: Timestamp, round_trip: Duration) -> i64 {
    requested_at.saturating_add(round_trip / 2).nanos_until(remote_time)
}

/// Returns the clock offset from `/info` if it agrees with the coarser offset from the Date header,
/// and the header's offset otherwise.
///
/// `/info` hangs during a leader election, and later requests then receive the same response, which
/// carries the time of the first request.
fn choose_clock_offset(exact: Option<i64>, from_header: i64, round_trip: Duration) -> i64 {
    let tolerance = Duration::from_secs(1) + round_trip;
    // An offset of zero means that there was no Date header.
    let is_near = |exact: i64| Duration::from_nanos(exact.abs_diff(from_header)) <= tolerance;
    exact.filter(|exact| from_header == 0 || is_near(*exact)).unwrap_or(from_header)
}

fn message_or_state(message: String, state: &str) -> String {
    if message.is_empty() { state.into() } else { message }
}

/// Parses an API version into numbers so that `1.9` compares as older than `1.41`.
pub(super) fn parse_api_version(version: &str) -> Option<(u32, u32)> {
    let (major, minor) = version.split_once('.')?;
    Some((major.parse().ok()?, minor.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stale_time_in_info_is_ignored_for_clock_skew() {
        const SECOND: i64 = 1_000_000_000;
        let round_trip = Duration::from_millis(2);
        assert_eq!(
            choose_clock_offset(Some(SECOND / 3), SECOND / 2, round_trip),
            SECOND / 3,
            "sources agree"
        );
        assert_eq!(
            choose_clock_offset(Some(-9 * SECOND), SECOND / 2, round_trip),
            SECOND / 2,
            "stale response"
        );
        assert_eq!(
            choose_clock_offset(Some(-9 * SECOND), -9 * SECOND - 1, round_trip),
            -9 * SECOND,
            "slow clock"
        );
        assert_eq!(
            choose_clock_offset(Some(-9 * SECOND), 0, round_trip),
            -9 * SECOND,
            "no Date header"
        );
        assert_eq!(choose_clock_offset(None, SECOND / 2, round_trip), SECOND / 2);
        assert_eq!(
            choose_clock_offset(Some(i64::MAX), -SECOND, round_trip),
            -SECOND,
            "extreme offset"
        );
    }
}
