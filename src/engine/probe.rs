//! Probes an engine for its API version and its Swarm, and checks that it can be read.

use std::time::{Duration, Instant};

use serde::Deserialize;

use super::{
    client::{API_MAX, API_MIN, Engine},
    error::{EngineError, Result},
    gate::{Answer, Limits},
    wire::WireInfo,
};
use crate::{
    cluster::{ClusterInfo, Timestamp},
    connect::Endpoint,
    text::brief,
};

/// Timeout for `/_ping` and `/info`. A live engine responds in milliseconds, even without quorum.
pub(super) const DEADLINE: Duration = Duration::from_secs(4);

/// Number of attempts for `/info`, which hangs during a leader election. Without retries, a manager
/// that serves lists could stay unidentified for the lifetime of the connection.
const TRIES: usize = 3;

/// Number of immediate retries when a connection closes before the request was sent.
const AT_ONCE: usize = 5;

/// Total timeout for a one-shot snapshot. All requests share it, so a hung engine is reported
/// within this time regardless of which request hangs.
const LOOK: Duration = Duration::from_secs(15);

/// Number of parallel requests. This exceeds the pool size, so at least two use new connections.
const CONNECTIONS: usize = 6;

/// Limits on the manager addresses suggested to the user. Anything beyond them is ignored.
const MOST_MANAGERS: usize = 20;
const LONGEST_ADDRESS: usize = 300;

/// The result of probing an engine.
#[derive(Clone, Debug)]
pub struct Probe {
    /// Details of the Swarm and the manager, to the extent that the engine reported them.
    pub info: ClusterInfo,
    /// The reason that `info` is incomplete, if `/info` was forbidden or timed out.
    pub unread: Option<String>,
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
        self.probe_for(now, false).await
    }

    /// Like [`Self::probe`], but for one-shot commands. If `/info` times out, it is not retried and
    /// the Swarm remains unidentified.
    ///
    /// # Errors
    /// Returns a distinct error for each reason that the engine can be unusable.
    pub async fn probe_once(&mut self, now: impl Fn() -> Timestamp) -> Result<Probe> {
        self.probe_for(now, true).await
    }

    async fn probe_for(&mut self, now: impl Fn() -> Timestamp, once: bool) -> Result<Probe> {
        // Log in first, because a login over a slow network can exceed the request timeout.
        self.log_in().await?;
        if once {
            self.gate.wait_at_most(LOOK);
        }
        let greeted = self.negotiate(&now).await?;
        let (mut sent, mut asked_at) = (Instant::now(), now());
        let mut info = self.info().await;
        for _ in 1..if once { 1 } else { TRIES } {
            if !info.as_ref().is_err_and(EngineError::is_timeout) {
                break;
            }
            (sent, asked_at) = (Instant::now(), now());
            info = self.info().await;
        }
        let info = match info {
            Err(error) if error.is_forbidden() || once && error.is_timeout() => {
                let info = ClusterInfo { api: self.api().into(), ..ClusterInfo::default() };
                return Ok(Probe { info, unread: Some(error.brief()), ..greeted });
            }
            info => info?,
        };
        let round_trip = sent.elapsed();
        let theirs = Timestamp::parse(&info.system_time);
        let exact = theirs.map(|theirs| ahead(theirs, asked_at, round_trip));
        let skew = credible(exact, greeted.skew, round_trip);
        self.judge(&info)?;
        Ok(Probe { info: info.cluster(self.api()), unread: None, skew, round_trip })
    }

    /// Diagnoses stalled list requests with `/info`, which usually responds immediately even
    /// without quorum. Returns `Ok` if no cause is found.
    ///
    /// A timeout of `/info` does not count as a cause. On a former leader it hangs for 20 s along
    /// with the lists (measured on 20.10), and behind some proxies it always hangs.
    pub async fn ask_why(&self) -> Result<()> {
        match self.info().await {
            Err(error) if error.is_forbidden() || error.is_timeout() => Ok(()),
            info => self.judge(&info?),
        }
    }

    /// Returns the ID of the Swarm that currently responds, or an empty string if none is reported.
    ///
    /// # Errors
    /// Returns an error if `/info` fails.
    pub async fn swarm_id(&self) -> Result<String> {
        Ok(self.info().await?.swarm.cluster.id)
    }

    /// Checks that the endpoint leads to a single Swarm, which a load balancer might not. The
    /// requests are sent concurrently so that they use several connections.
    ///
    /// # Errors
    /// Returns an error if two different Swarms respond.
    pub async fn is_one_swarm(&self) -> Result<()> {
        let asked = futures_util::future::join_all((0..CONNECTIONS).map(|_| self.swarm_id())).await;
        let mut told = asked.into_iter().flatten().filter(|id| !id.is_empty());
        let Some(one) = told.next() else { return Ok(()) };
        let Some(other) = told.find(|id| *id != one) else { return Ok(()) };
        let short = |id: String| id.chars().take(12).collect();
        let endpoint = self.endpoint().to_string();
        Err(EngineError::TwoSwarms { endpoint, one: short(one), other: short(other) })
    }

    async fn info(&self) -> Result<WireInfo> {
        let answer = self.get("/info", DEADLINE, Limits::OPTIONAL).await?;
        let body = answer.whole().await?;
        serde_json::from_slice(&body).map_err(|e| self.garbage("/info", &e.to_string()))
    }

    /// Checks that `/info` describes a working manager. The matched strings come from real engines.
    fn judge(&self, info: &WireInfo) -> Result<()> {
        let endpoint = self.endpoint().to_string();
        let swarm = &info.swarm;
        let said = brief(&swarm.error).into_owned();
        match swarm.local_node_state.as_str() {
            "locked" => {
                return Err(EngineError::Locked { endpoint, said: or_state(said, "locked") });
            }
            "inactive" | "" => {
                return Err(EngineError::NotSwarm {
                    endpoint,
                    said: or_state(said, "Swarm: inactive"),
                });
            }
            "error" if said.contains("certificate") => {
                return Err(EngineError::CertsExpired { endpoint, said });
            }
            _ => {}
        }
        if said.contains("does not have a leader") || said.contains("DeadlineExceeded") {
            let told = Some(Box::new(info.answering()));
            return Err(EngineError::NoQuorum { endpoint, said, told });
        }
        if !swarm.control_available {
            let is_address = |addr: &&String| addr.len() <= LONGEST_ADDRESS;
            let peers = swarm.remote_managers.iter().map(|peer| &peer.addr);
            let mut managers: Vec<_> = peers.filter(is_address).cloned().collect();
            managers.sort();
            managers.truncate(MOST_MANAGERS);
            // Suggest the same transport for each manager. The socket path is usually the same.
            let host = |addr: &String| {
                let (host, _) = addr.rsplit_once(':')?;
                Some(host.trim_matches(['[', ']']).to_owned())
            };
            let offer = managers.iter().filter_map(host);
            let offer = offer.filter_map(|host| Some(self.endpoint().on_host(&host)?.to_string()));
            let offer = offer.collect();
            return Err(EngineError::Worker { endpoint, managers, offer });
        }
        if !said.is_empty() {
            return Err(EngineError::Refusal { what: "GET /info".into(), status: 503, said });
        }
        Ok(())
    }

    /// Tries several paths until one is not forbidden. Every response carries the API version.
    async fn greet(&self) -> Result<Answer> {
        let mut refusal = None;
        for path in ["/_ping", "/version", "/info", "/services"] {
            let mut answer = self.gate.greet(path, DEADLINE).await;
            // A server that sends data before the request is not an engine, but on a busy machine
            // that is only detected some of the time, so retry. Skip this over SSH, where each
            // attempt may need a login and the remote end is known.
            let tries = if matches!(self.endpoint(), Endpoint::Ssh(_)) { 0 } else { AT_ONCE };
            for _ in 0..tries {
                if !answer.as_ref().is_err_and(EngineError::is_unasked) {
                    break;
                }
                answer = self.gate.greet(path, DEADLINE).await;
            }
            match answer {
                Err(error) if error.is_forbidden() => drop(refusal.get_or_insert(error)),
                answer => return answer,
            }
        }
        Err(match refusal {
            Some(EngineError::Forbidden { endpoint, said, .. }) => {
                EngineError::RefusesAll { endpoint, said }
            }
            other => other.unwrap_or_else(|| self.garbage("/_ping", "no response")),
        })
    }

    /// Selects the lower of the two API versions, as the Docker CLI does, and returns a probe based
    /// on the response headers.
    pub(super) async fn negotiate(&mut self, now: impl Fn() -> Timestamp) -> Result<Probe> {
        let (sent, asked_at) = (Instant::now(), now());
        let answer = self.greet().await?;
        let round_trip = sent.elapsed();
        // The Date header is truncated to whole seconds, so it is half a second behind on average.
        let date = answer.header("Date").replace("GMT", "+0000");
        let date = jiff::fmt::rfc2822::parse(&date).ok().map(|date| date.timestamp());
        let date = date.and_then(|at| i64::try_from(at.as_nanosecond()).ok());
        let theirs = date.map(|nanos| Timestamp::from_nanos(nanos).shifted(500_000_000));
        let skew = theirs.map_or(0, |theirs| ahead(theirs, asked_at, round_trip));
        let info = ClusterInfo::default();
        let greeted = Probe { info, unread: None, skew, round_trip };
        let theirs = answer.header("Api-Version").to_owned();
        let endpoint = self.endpoint().to_string();
        let Some(newest) = parse(&theirs) else {
            return Err(answer.garbage("the response has no API version".into()));
        };
        drop(answer.whole().await);
        let (Some(min), Some(max)) = (parse(API_MIN), parse(API_MAX)) else { return Ok(greeted) };
        if newest < min {
            return Err(EngineError::TooOld { endpoint, theirs, ours: API_MIN });
        }
        if newest <= max {
            self.gate.set_api(&theirs);
            return Ok(greeted);
        }
        self.gate.set_api(API_MAX);
        // The engine is newer than skep and may have dropped support for skep's API version.
        #[derive(Deserialize, Default)]
        #[serde(default)]
        struct Version {
            #[serde(rename = "MinAPIVersion")]
            min: String,
        }
        let version = match self.gate.greet("/version", DEADLINE).await {
            // If the version is unsupported, the engine reports that on the first real request.
            Err(error) if error.is_forbidden() => return Ok(greeted),
            answer => answer?.whole().await?,
        };
        let version: Version = serde_json::from_slice(&version).unwrap_or_default();
        if parse(&version.min).is_some_and(|oldest| oldest > max) {
            return Err(EngineError::TooNew { endpoint, theirs: version.min, ours: API_MAX });
        }
        Ok(greeted)
    }
}

/// Returns the remote clock's offset, assuming that it was read half a round trip after the
/// request.
fn ahead(theirs: Timestamp, asked_at: Timestamp, round_trip: Duration) -> i64 {
    asked_at.later(round_trip / 2).until(theirs)
}

/// Returns the clock offset from `/info` if it agrees with the coarser offset from the Date header,
/// and the header's offset otherwise.
///
/// `/info` hangs during a leader election, and later requests then receive the same response, which
/// carries the time of the first request.
fn credible(exact: Option<i64>, dated: i64, round_trip: Duration) -> i64 {
    let apart = Duration::from_secs(1) + round_trip;
    // An offset of zero means that there was no Date header.
    let is_near = |exact: i64| Duration::from_nanos(exact.abs_diff(dated)) <= apart;
    exact.filter(|exact| dated == 0 || is_near(*exact)).unwrap_or(dated)
}

fn or_state(said: String, state: &str) -> String {
    if said.is_empty() { state.into() } else { said }
}

/// Parses an API version into numbers so that `1.9` compares as older than `1.41`.
fn parse(version: &str) -> Option<(u32, u32)> {
    let (major, minor) = version.split_once('.')?;
    Some((major.parse().ok()?, minor.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stale_time_in_info_is_ignored_for_clock_skew() {
        const SECOND: i64 = 1_000_000_000;
        let quick = Duration::from_millis(2);
        assert_eq!(credible(Some(SECOND / 3), SECOND / 2, quick), SECOND / 3, "sources agree");
        assert_eq!(credible(Some(-9 * SECOND), SECOND / 2, quick), SECOND / 2, "stale response");
        assert_eq!(credible(Some(-9 * SECOND), -9 * SECOND - 1, quick), -9 * SECOND, "slow clock");
        assert_eq!(credible(Some(-9 * SECOND), 0, quick), -9 * SECOND, "no Date header");
        assert_eq!(credible(None, SECOND / 2, quick), SECOND / 2);
        assert_eq!(credible(Some(i64::MAX), -SECOND, quick), -SECOND, "extreme offset");
    }
}
