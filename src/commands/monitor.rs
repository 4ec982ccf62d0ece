//! `skep monitor`: serves metrics and sends notifications until it is stopped.

use std::net::SocketAddr;

use anyhow::{Context, Result, anyhow, bail};
use futures_util::future::join_all;
use skep_base::text::{clean, shell_quote};
use skep_config::ConfigFile;
use skep_engine::connect::{ClusterTarget, Connector, CredentialStore, Endpoint};
use skep_monitor::{
    Monitor, MonitorOptions, NamedTarget,
    notify::{CommandTarget, Message, Notice, Policy, Target},
};
use skep_session::{SessionConfig, Sessions, terminal::ExitSignals};
use tokio::net::TcpListener;

use crate::{
    CommandContext,
    shared::{
        error::{FAILED, USAGE, WithExitCode},
        output::{print, print_notices},
        read_swarms::now,
        user::whoami,
    },
};

/// The options of `skep monitor`.
#[derive(Debug, clap::Args)]
pub struct MonitorArgs {
    /// IP address and port for /metrics and /healthz [default: 127.0.0.1:9675]
    #[arg(long, value_name = "ADDRESS")]
    pub listen: Option<SocketAddr>,
    /// Also send one request to each site every minute
    #[arg(long)]
    pub sites: bool,
    /// Send a sample message to each notification target and exit
    #[arg(long, conflicts_with = "listen")]
    pub test: bool,
}

pub async fn run(cx: &CommandContext<'_>, args: &MonitorArgs) -> Result<u8> {
    let file = cx.file;
    print_notices(&cx.notices);
    let mut selected = cx.clusters.clone();
    // The path of the demo's socket is different in every run.
    if let (Some(_), [cluster]) = (&cx.demo, selected.as_mut_slice()) {
        cluster.name = Some("demo".to_owned());
    }
    let clusters: Vec<String> = selected.iter().map(cluster_name).collect();
    let targets = load_targets(file, &clusters).exit_code(USAGE)?;
    if args.test {
        return send_samples(targets, clusters.first().cloned().unwrap_or_default()).await;
    }
    let mut signals = ExitSignals::new()?;
    let address = args.listen.unwrap_or(file.monitor.listen);
    let listener = TcpListener::bind(address).await;
    let listener = listener.with_context(|| format!("can't listen on {address}"))?;
    print_notices(&[format!("serving metrics at http://{}/metrics", listener.local_addr()?)]);
    if targets.is_empty() {
        print_notices(&["no [[notify]] target is configured. See 'skep help monitor'.".into()]);
    }
    let command_targets = selected.iter().map(|c| command_target(c, file)).collect();
    let session = |cluster| read_only_session(cx, cluster);
    let sessions = Sessions::start(selected.iter().map(session).collect(), Vec::new());
    let monitor = Monitor::new(MonitorOptions {
        clusters,
        command_targets,
        targets,
        config: file.monitor.clone(),
        thresholds: cx.thresholds.clone(),
        history: cx.history.clone(),
        log: |line| print_notices(&[line]),
    });
    monitor.run(sessions, listener, signals.next()).await;
    Ok(signals.failure_exit_code().unwrap_or(0))
}

/// Returns the settings of a session that only watches one Swarm.
pub(super) fn read_only_session(cx: &CommandContext<'_>, cluster: &ClusterTarget) -> SessionConfig {
    SessionConfig {
        configured: cx.configured.clone(),
        uncompared: Vec::new(),
        tag_source: Default::default(),
        credentials: CredentialStore::default(),
        managers: cluster.endpoints.iter().cloned().map(Connector::new).collect(),
        // Alerts are stored under the cluster's name, and an unexpected second Swarm has none.
        allow_multiple_swarms: false,
        grant: None,
        shell: None,
        history: cx.history.clone(),
        user: whoami(),
        budget: cx.budget,
        nodes: cluster.nodes.clone(),
    }
}

/// Returns the configured name of a cluster, or else its first endpoint.
fn cluster_name(cluster: &ClusterTarget) -> String {
    let endpoint = || cluster.endpoints.first().map(ToString::to_string);
    cluster.name.clone().or_else(endpoint).unwrap_or_default()
}

/// Returns the options with which skep and the Docker CLI reach `cluster`.
pub(super) fn command_target(cluster: &ClusterTarget, file: &ConfigFile) -> CommandTarget {
    // Docker doesn't know the clusters of skep's config file.
    let is_configured = file.clusters.iter().any(|c| Some(&c.name) == cluster.name.as_ref());
    let mut target = target_options(cluster, !is_configured);
    if cluster.nodes.manager_only {
        target.skep = format!("{} --manager-only", target.skep).trim_start().to_owned();
    }
    target
}

pub(super) fn target_options(cluster: &ClusterTarget, is_docker_context: bool) -> CommandTarget {
    if cluster.endpoints == [Endpoint::default_socket()] {
        return CommandTarget::default();
    }
    let option = |flag: &str, value: &str| format!("{flag} {}", shell_quote(&clean(value)));
    let host = |endpoint: &Endpoint| option("-H", &endpoint.to_string());
    let context = cluster.name.as_deref().map(|name| option("--context", name));
    let docker = |endpoint: &Endpoint| match (&context, endpoint) {
        (Some(context), _) if is_docker_context => context.clone(),
        (_, Endpoint::Tls { files, .. }) => {
            format!("--tls{} {}", if files.verify { "verify" } else { "" }, host(endpoint))
        }
        _ => host(endpoint),
    };
    let endpoints = cluster.endpoints.iter();
    let hosts: Vec<String> = endpoints.clone().map(host).collect();
    CommandTarget {
        docker: endpoints.map(|endpoint| (endpoint.to_string(), docker(endpoint))).collect(),
        skep: context.unwrap_or_else(|| hosts.join(" ")),
    }
}

fn load_targets(file: &ConfigFile, watched: &[String]) -> Result<Vec<NamedTarget>> {
    let is_known =
        |name: &String| watched.contains(name) || file.clusters.iter().any(|c| c.name == *name);
    let mut targets: Vec<NamedTarget> = Vec::new();
    for config in &file.notify {
        let name = config.name.clone();
        if targets.iter().any(|target| target.name == name) {
            bail!("two [[notify]] targets are named '{name}'. Give each a unique name.");
        }
        if let Some(unknown) = config.filter.clusters.iter().find(|name| !is_known(name)) {
            bail!("target {name}: no such cluster: {unknown}. Watching: {}", watched.join(", "));
        }
        let target = Target::load(config).with_context(|| format!("target {name}"))?;
        targets.push(NamedTarget { name, policy: Policy::new(config, &file.monitor), target });
    }
    Ok(targets)
}

/// Sends one sample message to each target, regardless of its filters, and prints the results.
async fn send_samples(targets: Vec<NamedTarget>, cluster: String) -> Result<u8> {
    if targets.is_empty() {
        let error = anyhow!("no [[notify]] target is configured. See 'skep help monitor'.");
        return Err(error).exit_code(USAGE);
    }
    let message = Message { cluster, notices: vec![Notice::sample(now())], sent_at: now() };
    let results = join_all(targets.iter().map(|t| t.target.clone().send(message.clone()))).await;
    for (target, result) in targets.iter().zip(&results) {
        let line = match result {
            Ok(()) => format!("{}: sent", target.name),
            Err(error) => format!("{}: failed: {error}", target.name),
        };
        print(format!("{}\n", clean(&line)))?;
    }
    Ok(if results.iter().all(Result::is_ok) { 0 } else { FAILED })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_select_the_cluster_in_a_way_that_each_program_understands() {
        let file: ConfigFile = toml::from_str("[[cluster]]\nname = 'prod'").unwrap();
        for (name, endpoint, expected) in [
            (Some("prod"), "unix:///var/run/docker.sock", ["", ""]),
            (Some("prod"), "ssh://a", ["--context prod", "-H ssh://a"]),
            (Some("my lab"), "ssh://a", ["--context 'my lab'"; 2]),
            (None, "ssh://a", ["-H ssh://a"; 2]),
        ] {
            let name = name.map(str::to_owned);
            let endpoints = vec![endpoint.parse().unwrap()];
            let target =
                command_target(&ClusterTarget { name, endpoints, ..Default::default() }, &file);
            let docker = target.docker.first().map_or("", |(_, options)| options);
            assert_eq!([&target.skep, docker], expected);
        }
    }
}
