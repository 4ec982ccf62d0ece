//! Makes sure that a command works on the cluster that the user meant, with that cluster's
//! protections.

use std::io::{self, IsTerminal};

use anyhow::{Result, anyhow};
use futures_util::future::{join, join_all};
use skep_engine::connect::{
    ClusterSelection, ClusterTarget, Connector, Endpoint, EnvironmentChoice,
    prompts::{prompt, prompt_for_manager},
};
use skep_session::{ConfiguredClusters, Identification, identify};

use super::{
    error::{USAGE, WithExitCode},
    output::print_notices,
};
use crate::cli::Coverage;

/// Asks engines for their Swarms, and keeps their SSH connections open for the command.
pub struct TargetResolver {
    coverage: Coverage,
    connections: Vec<Connector>,
}

/// How the engine that the environment names relates to the configured clusters.
enum Relation {
    NoSwarm,
    /// The engine belongs to the configured cluster with this index. The cluster is narrowed to
    /// that engine's Swarm.
    Configured(usize, Box<ClusterTarget>),
    /// The engine belongs to no configured cluster that responds. The text is for the message.
    Unmatched(String),
}

impl TargetResolver {
    pub fn new(coverage: Coverage) -> Self {
        Self { coverage, connections: Vec::new() }
    }

    /// Reconciles `DOCKER_HOST` or `DOCKER_CONTEXT` with the clusters from the config file.
    ///
    /// # Errors
    /// Fails with [`USAGE`] if the command is about one cluster, and the two disagree.
    pub async fn apply_environment(&mut self, selection: &mut ClusterSelection) -> Result<()> {
        let Some(EnvironmentChoice { setting, target }) = selection.environment.take() else {
            return Ok(());
        };
        let relation = match &target {
            Ok(target) => self.relate(target, &selection.clusters).await,
            Err(reason) => Relation::Unmatched(format!("can't be used ({reason})")),
        };

        let clusters = &mut selection.clusters;
        match (relation, self.coverage, target) {
            (Relation::NoSwarm, ..) | (Relation::Configured(..), Coverage::AllClusters, _) => {}
            (Relation::Configured(_, cluster), Coverage::OneCluster, _) => {
                *clusters = vec![*cluster]
            }
            (Relation::Configured(index, _), Coverage::Ui, _) => clusters[..=index].rotate_right(1),
            (Relation::Unmatched(finding), Coverage::OneCluster, _) => {
                let configured = Vec::from_iter(clusters.iter().map(describe)).join(" and ");
                let error = anyhow!(
                    "{setting} {finding}, and the config file has {configured}. Choose a cluster \
                     with -H or -c."
                );
                return Err(error).exit_code(USAGE);
            }
            (Relation::Unmatched(_), Coverage::AllClusters, Ok(target)) => clusters.push(target),
            (Relation::Unmatched(_), Coverage::Ui, Ok(target)) => clusters.insert(0, target),
            (Relation::Unmatched(finding), _, Err(_)) => {
                selection.notices.push(format!("{setting} {finding}"));
            }
        }
        Ok(())
    }

    async fn relate(&mut self, target: &ClusterTarget, configured: &[ClusterTarget]) -> Relation {
        for (index, cluster) in configured.iter().enumerate() {
            if let Some(endpoint) = cluster.shared_endpoint(target) {
                return Relation::Configured(index, narrowed(cluster, vec![endpoint.clone()]));
            }
        }

        let named = self.identify_selected(target).await;
        if named.members.is_empty() {
            return match named.error {
                Some(error) => Relation::Unmatched(format!("can't be reached ({error})")),
                None => Relation::NoSwarm,
            };
        }

        let found = self.identify_configured(configured.iter()).await;
        for (index, (cluster, found)) in configured.iter().zip(&found).enumerate() {
            let shared = Vec::from_iter(found.shared_with(&named).map(|c| c.endpoint().clone()));
            if !shared.is_empty() {
                return Relation::Configured(index, narrowed(cluster, shared));
            }
        }
        let is_certain = found.iter().all(|found| !found.members.is_empty());
        let finding = if is_certain { "is another Swarm" } else { "may be another Swarm" };
        Relation::Unmatched(finding.to_owned())
    }

    /// Prepares `cluster` for writes. It gets the protections of each `configured` cluster that is
    /// the same Swarm under another address.
    ///
    /// # Errors
    /// Fails with [`USAGE`] if the command is about one cluster, and its endpoints lead to several.
    pub async fn guard_writes(
        &mut self,
        cluster: &mut ClusterTarget,
        configured: &ConfiguredClusters,
    ) -> Result<()> {
        let has_several_hosts = cluster.may_span_clusters && cluster.endpoints.len() > 1;
        let stricter = possible_aliases(cluster, configured).await;
        let must_be_one_swarm = has_several_hosts && self.coverage == Coverage::OneCluster;
        if cluster.read_only || stricter.is_empty() && !must_be_one_swarm {
            return Ok(());
        }

        let mut others = Self::new(self.coverage);
        let identify_others = others.identify_configured(stricter.iter());
        let (selected, found) = join(self.identify_selected(cluster), identify_others).await;
        if must_be_one_swarm && let Some([first, second]) = selected.different_swarms() {
            let error = anyhow!(
                "{} and {} belong to different Swarms. Choose one with -H.",
                first.endpoint(),
                second.endpoint()
            );
            return Err(error).exit_code(USAGE);
        }

        if selected.members.is_empty() {
            cluster.uncompared.clone_from(&stricter);
        }
        for (other, found) in stricter.iter().zip(&found) {
            let id = configured.current_id(other, found).await;
            let has_same_id = selected.swarm_ids().any(|(_, own)| Some(own) == id.as_deref());
            if has_same_id || found.shared_with(&selected).next().is_some() {
                cluster.adopt_protection(other);
            } else if found.members.is_empty()
                && id.is_none()
                && let Some(error) = &found.error
            {
                let name = describe(other);
                print_notices(&[format!("Not checked: whether this Swarm is {name}: {error}")]);
            }
        }
        Ok(())
    }

    /// Identifies a cluster that the user has selected, and prompts for a login if necessary.
    async fn identify_selected(&mut self, cluster: &ClusterTarget) -> Identification {
        let connectors = self.connect(cluster);
        let found = identify(&connectors).await;
        if !found.members.is_empty() {
            return found;
        }

        let logins = Vec::from_iter(connectors.iter().filter_map(Connector::pending_login));
        let has_logged_in = if self.coverage == Coverage::Ui {
            let is_terminal = io::stdin().is_terminal() && io::stdout().is_terminal();
            !logins.is_empty() && is_terminal && prompt(logins).await
        } else {
            prompt_for_manager(&connectors).await
        };
        if has_logged_in { identify(&connectors).await } else { found }
    }

    async fn identify_configured<'c>(
        &mut self,
        clusters: impl Iterator<Item = &'c ClusterTarget>,
    ) -> Vec<Identification> {
        let connectors = Vec::from_iter(clusters.map(|cluster| self.connect(cluster)));
        join_all(connectors.iter().map(|connectors| identify(connectors))).await
    }

    fn connect(&mut self, cluster: &ClusterTarget) -> Vec<Connector> {
        let connectors = Vec::from_iter(cluster.endpoints.iter().cloned().map(Connector::new));
        self.connections.extend(connectors.iter().cloned());
        connectors
    }
}

/// Returns the configured clusters that are stricter than `cluster`, and may be the same Swarm.
pub async fn possible_aliases(
    cluster: &ClusterTarget,
    configured: &ConfiguredClusters,
) -> Vec<ClusterTarget> {
    let has_several_hosts = cluster.may_span_clusters && cluster.endpoints.len() > 1;
    let own_entry =
        configured.clusters.iter().find(|other| other.shared_endpoint(cluster).is_some());

    let mut aliases = Vec::new();
    for other in configured.clusters.iter().filter(|other| other.is_stricter_than(cluster)) {
        // Two entries of the config file are different Swarms, unless their IDs suggest otherwise.
        if let Some(own_entry) = own_entry
            && !has_several_hosts
        {
            let Some(other_id) = configured.last_id(other).await else { continue };
            if configured.last_id(own_entry).await.is_some_and(|own_id| own_id != other_id) {
                continue;
            }
        }
        aliases.push(other.clone());
    }
    aliases
}

/// Returns `cluster`, with only `endpoints` if its others may lead to another Swarm.
fn narrowed(cluster: &ClusterTarget, endpoints: Vec<Endpoint>) -> Box<ClusterTarget> {
    let mut cluster = Box::new(cluster.clone());
    if cluster.may_span_clusters {
        cluster.endpoints = endpoints;
    }
    cluster
}

/// Prints the target cluster to stderr.
pub fn announce(cluster: &ClusterTarget) {
    print_notices(&[format!("Target cluster: {}", describe(cluster))]);
}

/// Explains why `cluster` is protected, if its protections are those of another cluster.
pub fn protection_notice(cluster: &ClusterTarget) -> Option<String> {
    let name = cluster.protected_as.as_ref()?;
    let mark = if cluster.read_only { "read-only" } else { "production" };
    Some(format!("Note: the config file marks this cluster ({name}) as {mark}."))
}

fn describe(cluster: &ClusterTarget) -> String {
    let endpoints: Vec<String> = cluster.endpoints.iter().map(ToString::to_string).collect();
    let endpoints = endpoints.join(", ");
    match &cluster.name {
        Some(name) => format!("{name} ({endpoints})"),
        None => endpoints,
    }
}
