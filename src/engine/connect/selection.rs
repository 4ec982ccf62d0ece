//! Chooses the clusters to open.

use std::path::PathBuf;

use skep_config::{ClusterConfig, ConfigFile, FailOn};

use super::{Endpoint, EndpointError, NodeSettings, context::DockerDir, tls::TlsFiles};

/// A cluster to open, with its manager endpoints and settings.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClusterTarget {
    /// The name from the config file or Docker context, if any.
    pub name: Option<String>,
    /// The known manager endpoints.
    pub endpoints: Vec<Endpoint>,
    /// Whether the endpoints were merely listed together, with `-H` or `hosts`. They are treated as
    /// managers of one Swarm until they report different cluster IDs.
    pub may_span_clusters: bool,
    /// Disables all changes to the cluster.
    pub read_only: bool,
    /// The default of `--fail-on`.
    pub fail_on: Option<FailOn>,
    /// Shows a banner and requires typed confirmation for every plan.
    pub production: bool,
    /// The name of another configured cluster whose protections this one has taken over.
    pub protected_as: Option<String>,
    /// The configured clusters with stricter protections that may be this Swarm. A session compares
    /// them once it has connected.
    pub uncompared: Vec<ClusterTarget>,
    /// The color of the cluster's badge.
    pub color: Option<String>,
    /// Node access settings.
    pub nodes: NodeSettings,
    /// The directory of the stored timelines, if history is persisted.
    pub timeline: Option<std::path::PathBuf>,
}

impl ClusterTarget {
    /// Fills in unset node access settings from the top level of the config file.
    fn inherit_node_settings(&mut self, global: &ConfigFile) {
        self.nodes.config = std::mem::take(&mut self.nodes.config).or(&global.nodes);
        self.nodes.prometheus = self.nodes.prometheus.take().or_else(|| global.prometheus.clone());
        if global.manager_only {
            self.nodes.manager_only = true;
            self.nodes.prometheus = None;
        }
        for endpoint in &mut self.endpoints {
            *endpoint = endpoint.with_sudo(self.nodes.config.defaults.sudo);
        }
    }
}

/// The clusters selected for opening, with notices about anything that was skipped.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClusterSelection {
    pub clusters: Vec<ClusterTarget>,
    /// A one-line message for each skipped endpoint or cluster.
    pub notices: Vec<String>,
    /// The engine that the environment names, if the clusters come from the config file. Only a
    /// request can show whether it belongs to one of them.
    pub environment: Option<EnvironmentChoice>,
}

/// The engine that `DOCKER_HOST` or `DOCKER_CONTEXT` names.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EnvironmentChoice {
    /// The variable with its value, such as `DOCKER_CONTEXT=staging`.
    pub setting: String,
    /// The engine, or the reason why the value is invalid.
    pub target: Result<ClusterTarget, String>,
}

impl ClusterSelection {
    fn add(&mut self, mut target: ClusterTarget) {
        let mut unique: Vec<Endpoint> = Vec::new();
        for endpoint in std::mem::take(&mut target.endpoints) {
            let is_duplicate = unique.contains(&endpoint)
                || self.clusters.iter().any(|c| c.endpoints.contains(&endpoint));
            if is_duplicate {
                self.notices.push(format!("ignoring duplicate endpoint {endpoint}"));
            } else {
                unique.push(endpoint);
            }
        }
        if !unique.is_empty() {
            self.clusters.push(ClusterTarget { endpoints: unique, ..target });
        }
    }
}

/// Selects the clusters to open from the first of these sources that is set: `-H` and `-c` flags,
/// the config file, `DOCKER_HOST`, `DOCKER_CONTEXT`, Docker's current context, the default socket.
///
/// Endpoints given with `-H` are treated as managers of one Swarm until they prove to belong to
/// different ones, so a dead endpoint doesn't block the live ones.
///
/// # Errors
/// Fails if an endpoint in `-H` or `DOCKER_HOST` is invalid. That is usually a typo, which the user
/// would rather fix than have skipped.
pub fn choose(
    hosts: &[String],
    contexts: &[String],
    config: &ConfigFile,
    docker: &DockerDir,
    env: impl Fn(&str) -> Option<String>,
) -> Result<ClusterSelection, EndpointError> {
    let mut selection = select_clusters(hosts, contexts, config, docker, env)?;
    let configured = configured_clusters(config, docker);
    let from_environment = selection.environment.iter_mut().flat_map(|choice| &mut choice.target);
    for cluster in selection.clusters.iter_mut().chain(from_environment) {
        cluster.inherit_node_settings(config);
        cluster.adopt_protections_by_address(&configured);
    }
    Ok(selection)
}

/// Returns each cluster of the config file with all of its valid endpoints.
pub fn configured_clusters(config: &ConfigFile, docker: &DockerDir) -> Vec<ClusterTarget> {
    let resolve = |cluster| {
        let mut found = ClusterSelection::default();
        add_configured_cluster(cluster, docker, &mut found);
        found.clusters.pop()
    };
    config.clusters.iter().filter_map(resolve).collect()
}

fn select_clusters(
    hosts: &[String],
    contexts: &[String],
    config: &ConfigFile,
    docker: &DockerDir,
    env: impl Fn(&str) -> Option<String>,
) -> Result<ClusterSelection, EndpointError> {
    let env = |name: &str| env(name).filter(|value| !value.is_empty());
    let tls = tls_from_env(docker, env);
    let mut selection = ClusterSelection::default();
    let nodes = || NodeSettings { tls: tls.clone(), ..NodeSettings::default() };
    let group_target = |endpoints: Vec<Endpoint>| ClusterTarget {
        may_span_clusters: true,
        endpoints,
        nodes: nodes(),
        ..ClusterTarget::default()
    };
    let single_target = |endpoint| ClusterTarget {
        endpoints: vec![endpoint],
        nodes: nodes(),
        ..ClusterTarget::default()
    };
    if !hosts.is_empty() || !contexts.is_empty() {
        let endpoints = hosts.iter().map(|text| Endpoint::parse(text, tls.as_ref()));
        selection.add(group_target(endpoints.collect::<Result<_, _>>()?));
        for name in contexts {
            add_named_cluster(name, config, docker, &mut selection);
        }
        return Ok(selection);
    }
    let mut endpoints = Vec::new();
    for text in &config.hosts {
        match Endpoint::parse(text, tls.as_ref()) {
            Ok(endpoint) => endpoints.push(endpoint),
            Err(error) => selection.notices.push(format!("config: {error}")),
        }
    }
    selection.add(group_target(endpoints));
    for (index, cluster) in config.clusters.iter().enumerate() {
        if config.clusters[..index].iter().any(|c| c.name == cluster.name) {
            selection.notices.push(format!(
                "config: ignoring duplicate cluster '{}'. Give each cluster a unique name",
                cluster.name
            ));
        } else {
            add_configured_cluster(cluster, docker, &mut selection);
        }
    }
    if !selection.clusters.is_empty() || !config.clusters.is_empty() || !config.hosts.is_empty() {
        if let Some(host) = env("DOCKER_HOST") {
            let endpoint = Endpoint::parse(&host, tls.as_ref()).map_err(|error| error.to_string());
            let setting = format!("DOCKER_HOST={host}");
            selection.environment =
                Some(EnvironmentChoice { setting, target: endpoint.map(single_target) });
        } else if let Some(name) = env("DOCKER_CONTEXT") {
            let setting = format!("DOCKER_CONTEXT={name}");
            selection.environment =
                Some(EnvironmentChoice { setting, target: docker_context(&name, docker) });
        }
        return Ok(selection);
    }
    if let Some(host) = env("DOCKER_HOST") {
        selection.add(single_target(Endpoint::parse(&host, tls.as_ref())?));
        return Ok(selection);
    }
    match env("DOCKER_CONTEXT").or_else(|| docker.current()) {
        Some(name) if name != "default" => add_named_cluster(&name, config, docker, &mut selection),
        _ => selection.add(single_target(Endpoint::default_socket())),
    }
    Ok(selection)
}

/// A configured cluster or Docker context that is not open.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UnopenedCluster {
    pub name: String,
    /// Where the entry is defined: `docker` or `config`.
    pub source: &'static str,
    /// The cluster, or the reason it can't be opened.
    pub target: Result<ClusterTarget, String>,
}

/// Returns the Docker contexts and configured clusters that are not part of `selection`.
pub fn unopened_clusters(
    selection: &ClusterSelection,
    config: &ConfigFile,
    docker: &DockerDir,
) -> Vec<UnopenedCluster> {
    let configured = configured_clusters(config, docker);
    let mut all = Vec::new();
    let mut add = |name: &str, source, mut target: Result<ClusterTarget, String>| {
        if let Ok(target) = &mut target {
            target.inherit_node_settings(config);
            target.adopt_protections_by_address(&configured);
        }
        // Compare endpoints, because the cluster may be open under another name.
        let is_open = |endpoint: &Endpoint| {
            let mut open = selection.clusters.iter().flat_map(|open| &open.endpoints);
            open.any(|open| open.with_sudo(None) == endpoint.with_sudo(None))
        };
        if target.as_ref().is_ok_and(|target| target.endpoints.iter().any(is_open)) {
            return;
        }
        all.push(UnopenedCluster { name: name.to_owned(), source, target });
    };
    for cluster in &config.clusters {
        let mut found = ClusterSelection::default();
        add_configured_cluster(cluster, docker, &mut found);
        let target = found.clusters.pop().ok_or_else(|| found.notices.join("; "));
        add(&cluster.name, "config", target);
    }
    let default = ("default".to_owned(), Ok(Endpoint::default_socket()));
    let contexts = docker.contexts().into_iter().map(|context| (context.name, context.endpoint));
    for (name, endpoint) in std::iter::once(default).chain(contexts) {
        let target = endpoint.map_err(|error| error.to_string()).map(|endpoint| ClusterTarget {
            name: Some(name.clone()),
            endpoints: vec![endpoint],
            ..ClusterTarget::default()
        });
        add(&name, "docker", target);
    }
    all
}

/// Adds the configured cluster called `name` to `selection`, falling back to a Docker context.
fn add_named_cluster(
    name: &str,
    config: &ConfigFile,
    docker: &DockerDir,
    selection: &mut ClusterSelection,
) {
    if let Some(cluster) = config.clusters.iter().find(|c| c.name == name) {
        return add_configured_cluster(cluster, docker, selection);
    }
    match docker_context(name, docker) {
        Ok(target) => selection.add(target),
        Err(reason) => selection.notices.push(reason),
    }
}

/// Returns the Docker context called `name`, or the reason why it can't be used.
fn docker_context(name: &str, docker: &DockerDir) -> Result<ClusterTarget, String> {
    let endpoint = match name {
        "default" => Endpoint::default_socket(),
        name => docker.context(name).map_err(|error| error.to_string())?,
    };
    Ok(ClusterTarget {
        name: Some(name.into()),
        endpoints: vec![endpoint],
        ..ClusterTarget::default()
    })
}

fn add_configured_cluster(
    cluster: &ClusterConfig,
    docker: &DockerDir,
    selection: &mut ClusterSelection,
) {
    let files = cluster.tls_dir.as_ref().map(|dir| TlsFiles::in_dir(dir, !cluster.tls_skip_verify));
    let mut endpoints = Vec::new();
    let mut report_error = |reason: String| {
        selection.notices.push(format!("config: cluster '{}': {reason}", cluster.name));
    };
    for text in &cluster.endpoints {
        match Endpoint::parse(text, files.as_ref()) {
            Ok(endpoint) => endpoints.push(endpoint),
            Err(error) => report_error(error.to_string()),
        }
    }
    for name in &cluster.contexts {
        match docker.context(name) {
            Ok(endpoint) => endpoints.push(endpoint),
            Err(error) => report_error(error.to_string()),
        }
    }
    if cluster.endpoints.is_empty() && cluster.contexts.is_empty() {
        report_error("no endpoints configured".into());
    }
    selection.add(ClusterTarget {
        timeline: None,
        name: Some(cluster.name.clone()),
        endpoints,
        may_span_clusters: false,
        read_only: cluster.read_only,
        fail_on: None,
        production: cluster.production,
        protected_as: None,
        uncompared: Vec::new(),
        color: cluster.color.clone(),
        nodes: NodeSettings {
            config: cluster.nodes.clone(),
            tls: files,
            prometheus: cluster.prometheus.clone(),
            manager_only: false,
        },
    });
}

/// Reads TLS settings from the environment like the Docker CLI. `DOCKER_TLS_VERIFY` verifies the
/// engine's certificate, while `DOCKER_TLS` only encrypts.
fn tls_from_env(docker: &DockerDir, env: impl Fn(&str) -> Option<String>) -> Option<TlsFiles> {
    let verify = env("DOCKER_TLS_VERIFY").is_some();
    if !verify && env("DOCKER_TLS").is_none() {
        return None;
    }
    let dir = env("DOCKER_CERT_PATH")
        .map(PathBuf::from)
        .or_else(|| docker.path().map(std::path::Path::to_owned));
    Some(TlsFiles { dir, verify })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pick(hosts: &[&str], config: &str, env: &[(&str, &str)]) -> ClusterSelection {
        let hosts: Vec<String> = hosts.iter().map(|s| (*s).to_owned()).collect();
        let config: ConfigFile = toml::from_str(config).unwrap();
        let docker = DockerDir::at("/nowhere");
        let env = |k: &str| env.iter().find(|(n, _)| *n == k).map(|(_, v)| (*v).to_owned());
        choose(&hosts, &[], &config, &docker, env).unwrap()
    }

    fn endpoint_strings(selection: &ClusterSelection) -> Vec<String> {
        selection.clusters.iter().flat_map(|c| &c.endpoints).map(ToString::to_string).collect()
    }

    #[test]
    fn flags_override_config_and_environment() {
        let config = "hosts = [\"tcp://conf:1\"]";
        let env = [("DOCKER_HOST", "tcp://env:1")];
        assert_eq!(endpoint_strings(&pick(&["tcp://flag:1"], config, &env)), ["tcp://flag:1"]);
        assert_eq!(pick(&["tcp://flag:1"], config, &env).environment, None);
        let unsettled = pick(&[], config, &env);
        assert_eq!(endpoint_strings(&unsettled), ["tcp://conf:1"]);
        assert_eq!(unsettled.environment.unwrap().setting, "DOCKER_HOST=tcp://env:1");
        assert_eq!(endpoint_strings(&pick(&[], "", &env)), ["tcp://env:1"]);
        assert_eq!(endpoint_strings(&pick(&[], "", &[])), ["unix:///var/run/docker.sock"]);
        // Enabling TLS doesn't change the default port (verified against the Docker CLI).
        let tls = [("DOCKER_HOST", "tcp://env"), ("DOCKER_TLS_VERIFY", "1")];
        assert_eq!(endpoint_strings(&pick(&[], "", &tls)), ["tcp://env:2375"]);
    }

    #[test]
    fn clusters_inherit_global_node_settings() {
        let config = r#"
            nodes.ssh = "ops@{hostname}"
            [[cluster]]
            name = "prod"
            endpoints = ["ssh://a"]
            nodes.jump = true
        "#;
        let node_config =
            |selection: ClusterSelection| selection.clusters[0].nodes.config.defaults.clone();
        let prod = node_config(pick(&[], config, &[]));
        assert_eq!((prod.ssh.as_deref(), prod.jump), (Some("ops@{hostname}"), Some(true)));
        let host = node_config(pick(&["ssh://b"], config, &[]));
        assert_eq!((host.ssh.as_deref(), host.jump), (Some("ops@{hostname}"), None));
    }

    #[test]
    fn unopened_lists_clusters_and_contexts_that_are_not_open() {
        let config = r#"
            [[cluster]]
            name = "prod"
            endpoints = ["ssh://a", "ssh://b"]
            production = true
            [[cluster]]
            name = "test"
            contexts = ["gone"]
        "#;
        let names = |selection: &ClusterSelection| -> Vec<(String, bool)> {
            let all = unopened_clusters(
                selection,
                &toml::from_str(config).unwrap(),
                &DockerDir::at("/nowhere"),
            );
            all.iter().map(|entry| (entry.name.clone(), entry.target.is_ok())).collect()
        };
        let available = |name: &str| (name.to_owned(), true);
        let broken = ("test".to_owned(), false);
        let local = pick(&[], "", &[]);
        assert_eq!(
            names(&local),
            [available("prod"), broken.clone()],
            "the default context is open"
        );
        let prod = pick(&["ssh://b"], "", &[]);
        assert_eq!(
            names(&prod),
            [broken, available("default")],
            "prod is open through one of its managers"
        );
        let all =
            unopened_clusters(&local, &toml::from_str(config).unwrap(), &DockerDir::at("/nowhere"));
        assert!(all[0].target.as_ref().unwrap().production, "settings come from the config file");
    }

    #[test]
    fn invalid_entries_are_reported_and_skipped() {
        let config = r#"
            [[cluster]]
            name = "prod"
            endpoints = ["ssh://a", "tcp://::1:2375", "ssh://a"]
            production = true
            [[cluster]]
            name = "prod"
            endpoints = ["ssh://b"]
            [[cluster]]
            name = "test"
            contexts = ["gone"]
        "#;
        let selection = pick(&[], config, &[]);
        assert_eq!(endpoint_strings(&selection), ["ssh://a"]);
        let all = selection.notices.join("\n");
        for expected in
            ["port must be", "duplicate endpoint", "duplicate cluster 'prod'", "context 'gone'"]
        {
            assert!(all.contains(expected), "{expected}: {all}");
        }
    }
}
