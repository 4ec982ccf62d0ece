//! What every command gets: the selected clusters, the history, credentials and a session on demand.

use std::{path::Path, sync::Once, time::Duration};

use anyhow::{Error, Result, anyhow};
use skep_action::audit::Audit;
use skep_cluster::{Store, Timestamp, grant::ShellGrant};
use skep_config::{ConfigFile, NodeConfig, state_dir};
use skep_demo::{Demo, Opening};
use skep_engine::connect::{
    ClusterSelection, ClusterTarget, CredentialStore, DockerDir, Endpoint, UnopenedCluster, choose,
    configured_clusters, unopened_clusters,
};
use skep_session::{
    Budget, ConfiguredClusters, LocalSources, Needs, TagSource,
    access::{OpenShells, ShellStarter},
    direct::DirectSession,
    missing_lists,
};
use skep_state::{History, Retention, SpecHistory};
use skep_triage::{Thresholds, evidence::Depth};

use crate::{
    ClusterSnapshot,
    cli::Cli,
    shared::{
        disclosure::hide_from_output,
        error::{UNKNOWN, USAGE, WithExitCode},
        output::print_notices,
        read_swarms::{Snapshots, read_swarms},
        stays::add_stays,
        swarm_access::{swarm_access, with_prompt},
        target::TargetResolver,
        user::whoami,
    },
};

/// The minimum time that the engine waits between tasks in a canary rollout.
const MIN_CANARY_WATCH: Duration = Duration::from_secs(1);

pub struct CommandContext<'f> {
    pub file: &'f ConfigFile,
    /// The selected clusters. There is at least one.
    pub clusters: Vec<ClusterTarget>,
    /// The reasons why other clusters could not be selected.
    pub notices: Vec<String>,
    /// The configured clusters that the UI can open later.
    pub unopened: Vec<UnopenedCluster>,
    pub configured: ConfiguredClusters,
    pub history: History,
    pub thresholds: Thresholds,
    pub budget: Budget,
    /// The simulated Swarm, which runs until it is dropped.
    pub demo: Option<Demo>,
    /// Whether the nodes download images before a change stops a task.
    pub pre_pull: bool,
    /// True if the command may offer the route through the Swarm.
    offers_swarm_route: bool,
    notices_printed: Once,
    /// Keeps the SSH connections open that the selection has used.
    _resolver: TargetResolver,
}

impl<'f> CommandContext<'f> {
    /// Selects the clusters that `cli` names.
    ///
    /// # Errors
    /// Fails with [`USAGE`] if there is none, or if the choice is ambiguous.
    pub async fn new(cli: &Cli, file: &'f ConfigFile, budget: Budget) -> Result<Self> {
        let env = |name: &str| std::env::var(name).ok();
        let docker = DockerDir::find(env);
        let mut demo = None;
        let mut choice = match &cli.demo {
            None => choose(&cli.hosts, &cli.contexts, file, &docker, env).exit_code(USAGE)?,
            Some(scenario) => {
                let opening =
                    if cli.command.is_some() { Opening::DuringIncidents } else { Opening::Start };
                let started = skep_demo::start(scenario, opening).await.map_err(Error::msg);
                let clusters = vec![demo_cluster(demo.insert(started.exit_code(USAGE)?), file)];
                ClusterSelection { clusters, ..ClusterSelection::default() }
            }
        };
        if choice.clusters.is_empty() {
            return Err(anyhow!(choice.notices.join("; "))).exit_code(USAGE);
        }

        let mut resolver = TargetResolver::new(cli.coverage());
        resolver.apply_environment(&mut choice).await?;
        // In demo mode, don't offer the real clusters that are configured on this machine.
        let mut unopened =
            if demo.is_none() { unopened_clusters(&choice, file, &docker) } else { Vec::new() };

        let is_read_only = cli.is_read_only() || file.read_only || is_read_only_by_environment();
        let others = unopened.iter_mut().filter_map(|entry| entry.target.as_mut().ok());
        for cluster in choice.clusters.iter_mut().chain(others) {
            cluster.read_only |= is_read_only;
            cluster.fail_on = file.fail_on;
            if cli.via_swarm {
                cluster.nodes.config.via_swarm = Some(true);
            }
            cluster.timeline = history(file, demo.as_ref(), cluster.read_only).timeline;
        }
        if cli.via_swarm && choice.clusters.iter().all(|cluster| cluster.read_only) {
            choice.notices.push("--via-swarm is ignored, because the cluster is read-only".into());
        }
        let mut configured = ConfiguredClusters::default();
        if demo.is_none() {
            let clusters = configured_clusters(file, &docker).into();
            configured = ConfiguredClusters { clusters, dir: state_dir() };
        }
        for cluster in &mut choice.clusters {
            // A helper on a node is a write, even for a command that only reads.
            if cli.may_write() || cluster.nodes.config.is_via_swarm() {
                resolver.guard_writes(cluster, &configured).await?;
            }
        }

        let are_all_read_only = choice.clusters.iter().all(|cluster| cluster.read_only);
        Ok(Self {
            file,
            clusters: choice.clusters,
            notices: choice.notices,
            unopened,
            configured,
            history: history(file, demo.as_ref(), are_all_read_only),
            thresholds: file.triage.thresholds(),
            budget,
            demo,
            pre_pull: file.rollout.pre_pull && !cli.skips_pre_pull,
            offers_swarm_route: cli.may_write() && !cli.is_unattended,
            notices_printed: Once::new(),
            _resolver: resolver,
        })
    }

    /// Returns the only cluster.
    ///
    /// # Errors
    /// Fails with [`USAGE`] if several are selected.
    pub fn cluster(&self) -> Result<&ClusterTarget> {
        self.notices_printed.call_once(|| print_notices(&self.notices));
        if let [cluster] = self.clusters.as_slice() {
            return Ok(cluster);
        }

        let names = Vec::from_iter(self.clusters.iter().filter_map(|c| c.name.as_deref()));
        let names = names.join(", ");
        Err(anyhow!("this command needs a single cluster. Select one with -c ({names})"))
            .exit_code(USAGE)
    }

    /// Connects to the only cluster, and loads `needs`.
    pub async fn open(&self, needs: Needs) -> Result<DirectSession> {
        let cluster = self.cluster()?;
        let mut session = DirectSession::open(cluster, needs).await?;
        session.use_local_sources(LocalSources {
            versions: self.history.versions.clone(),
            timeline: cluster.timeline.clone(),
            credentials: self.credentials(),
            tag_source: self.tag_source(),
            debug_image: cluster.nodes.config.debug_image.clone(),
        });
        let mut access = swarm_access(cluster, &self.history, &session.swarm_name());
        if self.offers_swarm_route {
            access = access.map(|access| with_prompt(access, cluster));
        }
        session.nodes().set_swarm_access(access);
        self.configured.remember(session.manager().endpoint(), &session.store().info().id).await;
        add_stays(session.store_mut(), cluster).await;
        hide_from_output(session.store().hidden_values());
        Ok(session)
    }

    /// Connects to the only cluster, and loads what a plan needs in addition to `needs`.
    pub async fn open_for_plan(&self, needs: Needs) -> Result<DirectSession> {
        let mut session = self.open(needs).await?;
        // A plan names the sites that it would break, including those in Traefik's files.
        let has_route_files = |store: &Store| {
            store.may_have_standalone_proxy() || store.proxies_with_files().next().is_some()
        };
        if session.evaluate(has_route_files).await? {
            session.add_route_evidence(Depth::ProxyFiles).await?;
        }
        Ok(session)
    }

    /// Connects to the only cluster, and loads all of it.
    ///
    /// # Errors
    /// Fails with [`UNKNOWN`] unless its nodes, services, tasks and networks can be read.
    pub async fn open_complete(&self) -> Result<DirectSession> {
        let session = self.open(Needs::everything()).await.default_exit_code(UNKNOWN)?;
        match missing_lists(session.store()) {
            Some(missing) => Err(anyhow!(missing)).exit_code(UNKNOWN),
            None => Ok(session),
        }
    }

    /// Takes a snapshot of every selected Swarm, with the evidence that `depth` chooses.
    pub async fn snapshots(&self, depth: &dyn Fn(&Store, Timestamp) -> Depth) -> Snapshots {
        let read =
            read_swarms(&self.clusters, &self.thresholds, &self.history, &self.configured, depth)
                .await;
        print_notices(&read.notices);
        read
    }

    /// Like [`Self::snapshots`], for a command that is about one Swarm.
    pub async fn snapshot(
        &self,
        depth: &dyn Fn(&Store, Timestamp) -> Depth,
    ) -> Result<ClusterSnapshot> {
        self.cluster()?;
        self.snapshots(depth).await.into_single()
    }

    /// Returns a starter of commands in the containers of `session`.
    pub fn shell_starter(
        &self,
        session: &DirectSession,
        grant: ShellGrant,
        open_shells: OpenShells,
    ) -> Result<ShellStarter> {
        Ok(ShellStarter {
            audit: self.audit(),
            records: self.history.shells(),
            open_shells,
            swarm: session.swarm_name(),
            nodes: session.nodes().on_request(),
            debug_image: self.cluster()?.nodes.config.debug_image.clone(),
            grant,
        })
    }

    pub fn audit(&self) -> Audit {
        Audit::new(self.history.audit.clone(), whoami())
    }

    /// Returns the user's registry credentials. A demo never reads them.
    pub fn credentials(&self) -> CredentialStore {
        match self.demo {
            Some(_) => CredentialStore::default(),
            None => CredentialStore::find(|name| std::env::var(name).ok()),
        }
    }

    /// Returns where tags are listed. The demo never contacts a real registry.
    pub fn tag_source(&self) -> TagSource {
        match self.demo {
            Some(_) => TagSource::Simulated(skep_demo::tags),
            None => TagSource::Registry,
        }
    }

    /// Returns how long a canary rollout monitors each task.
    pub fn canary_watch(&self) -> Duration {
        self.file.rollout.watch.max(MIN_CANARY_WATCH)
    }
}

/// Returns the locations of the persistent history. A demo's history is temporary, because its
/// Swarm is recreated on every run.
pub fn history(file: &ConfigFile, demo: Option<&Demo>, is_read_only: bool) -> History {
    let demo = demo.and_then(|demo| demo.socket().parent());
    let dir = demo.map_or_else(state_dir, Path::to_owned);

    // Specs contain the values of variables, and a read-only run can't roll back to them.
    let specs = SpecHistory::new(Some(dir.join("versions")));
    let versions = match file.history.specs {
        Some(false) => SpecHistory::new(None),
        None if is_read_only && demo.is_none() => specs.in_memory(),
        Some(true) | None => specs,
    };
    History {
        timeline: demo.is_none().then(|| dir.join("timeline")),
        audit: dir.join("audit.jsonl"),
        versions,
        retention: Retention {
            max_age: file.history.retention,
            max_bytes: file.history.max_size_mib.saturating_mul(1 << 20),
        },
    }
}

/// Returns the connection settings for the manager and the nodes of `demo`.
pub fn demo_cluster(demo: &Demo, file: &ConfigFile) -> ClusterTarget {
    let endpoints = vec![Endpoint::Unix(demo.socket().to_owned())];
    let mut cluster = ClusterTarget { endpoints, ..ClusterTarget::default() };
    cluster.nodes.manager_only = file.manager_only;
    for (hostname, socket) in demo.node_sockets() {
        let endpoint = Some(Endpoint::Unix(socket.clone()).to_string());
        let config = NodeConfig { endpoint, ..NodeConfig::default() };
        cluster.nodes.config.overrides.insert(hostname.clone(), config);
    }
    cluster
}

/// Returns true if `SKEP_READ_ONLY` is set.
/// An unexpected value counts as set, which is the safe side.
fn is_read_only_by_environment() -> bool {
    let value = std::env::var_os("SKEP_READ_ONLY").unwrap_or_default();
    !["", "0", "false", "no", "off"].iter().any(|off| value.eq_ignore_ascii_case(off))
}
