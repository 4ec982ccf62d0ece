//! Finds out which Swarms some endpoints lead to.

use std::time::{Duration, Instant};

use futures_util::{StreamExt, stream::FuturesUnordered};
use skep_engine::{Engine, Membership, connect::Connector};

/// The time allowed for a login without a prompt and two requests.
const TIMEOUT: Duration = Duration::from_secs(10);
/// After one endpoint has responded, the others get twice as long as it took, plus this much.
const GRACE_PERIOD: Duration = Duration::from_secs(1);

/// The responses of the endpoints of one cluster.
#[derive(Debug, Default)]
pub struct Identification {
    /// The endpoints that are in a Swarm.
    pub members: Vec<(Connector, Membership)>,
    /// The reason why some endpoint has not named its Swarm. An engine in no Swarm has no error.
    pub error: Option<String>,
}

impl Identification {
    /// Returns the endpoints that have named their Swarm, each with its ID.
    pub fn swarm_ids(&self) -> impl Iterator<Item = (&skep_engine::connect::Endpoint, &str)> {
        self.members.iter().filter_map(|(own, member)| Some((own.endpoint(), member.swarm_id()?)))
    }

    /// Returns the endpoints that lead to a Swarm of `other`.
    pub fn shared_with<'s>(&'s self, other: &'s Self) -> impl Iterator<Item = &'s Connector> {
        let is_shared = |own: &Membership| other.members.iter().any(|(_, m)| m.is_same_swarm(own));
        self.members.iter().filter(move |(_, own)| is_shared(own)).map(|(connector, _)| connector)
    }

    /// Returns two endpoints that lead to different Swarms, if there are any.
    pub fn different_swarms(&self) -> Option<[&Connector; 2]> {
        let (first, swarm) = self.members.first()?;
        let (second, _) = self.members.iter().find(|(_, other)| !other.is_same_swarm(swarm))?;
        Some([first, second])
    }
}

/// Asks each of `connectors` for its Swarm. This never prompts.
pub async fn identify(connectors: &[Connector]) -> Identification {
    let ask = async |connector: &Connector| {
        (connector.clone(), Engine::new(connector.clone()).membership().await)
    };
    let mut responses = FuturesUnordered::from_iter(connectors.iter().map(ask));

    let started_at = Instant::now();
    let mut timeout = TIMEOUT;
    let mut found = Identification::default();
    loop {
        match tokio::time::timeout_at((started_at + timeout).into(), responses.next()).await {
            Ok(Some((connector, Ok(Some(membership))))) => {
                // A manager that is down must not delay the others.
                timeout = timeout.min(started_at.elapsed() * 2 + GRACE_PERIOD);
                found.members.push((connector, membership));
            }
            Ok(Some((_, Ok(None)))) => {}
            Ok(Some((_, Err(error)))) => found.error = Some(error.brief()),
            Ok(None) => return found,
            Err(_) => {
                found.error.get_or_insert_with(|| "no response".to_owned());
                return found;
            }
        }
    }
}
