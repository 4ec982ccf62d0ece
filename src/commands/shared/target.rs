//! Reports which cluster a command is about to change.

use skep_config::ConfigFile;
use skep_engine::connect::{ClusterTarget, DockerDir, choose};

use super::output::print_notices;

/// Environment variables with which the Docker CLI selects an engine.
const SELECTORS: [&str; 2] = ["DOCKER_HOST", "DOCKER_CONTEXT"];

/// Prints the target cluster to stderr, with a warning if the environment selects a different one.
pub fn announce(cluster: &ClusterTarget) {
    print_notices(&[format!("Target cluster: {}", describe(cluster))]);
    warn_about_ignored_variables(cluster);
}

/// Warns if `DOCKER_HOST` or `DOCKER_CONTEXT` selects something other than `cluster`.
pub fn warn_about_ignored_variables(cluster: &ClusterTarget) {
    let env = |name: &str| std::env::var(name).ok();
    for name in ignored_variables(cluster, &DockerDir::find(env), env) {
        print_notices(&[format!(
            "Warning: {name} is set but ignored. Using {}.",
            describe(cluster)
        )]);
    }
}

fn describe(cluster: &ClusterTarget) -> String {
    let endpoints: Vec<String> = cluster.endpoints.iter().map(ToString::to_string).collect();
    let endpoints = endpoints.join(", ");
    match &cluster.name {
        Some(name) => format!("{name} ({endpoints})"),
        None => endpoints,
    }
}

fn ignored_variables(
    cluster: &ClusterTarget,
    docker: &DockerDir,
    env: impl Fn(&str) -> Option<String>,
) -> Vec<&'static str> {
    let selects_cluster = |selector: &str| {
        let only_selector =
            |name: &str| env(name).filter(|_| name == selector || !SELECTORS.contains(&name));
        let choice = choose(&[], &[], &ConfigFile::default(), docker, only_selector);
        let selected = choice.into_iter().flat_map(|choice| choice.clusters);
        // Endpoints are compared as text because their TLS settings may come from different places.
        selected.flat_map(|selected| selected.endpoints).any(|selected| {
            cluster.endpoints.iter().any(|endpoint| endpoint.to_string() == selected.to_string())
        })
    };
    let is_set = |name: &str| env(name).is_some_and(|value| !value.is_empty());
    SELECTORS.into_iter().filter(|name| is_set(name) && !selects_cluster(name)).collect()
}

#[cfg(test)]
mod tests {
    use skep_engine::connect::Endpoint;

    use super::*;

    #[test]
    fn only_variables_that_select_another_engine_count_as_ignored() {
        let endpoints = vec![Endpoint::parse("tcp://prod:2375", None).unwrap()];
        let cluster = ClusterTarget { endpoints, ..ClusterTarget::default() };
        let ignored = |host: &str, context: &str| {
            ignored_variables(&cluster, &DockerDir::at("/nowhere"), |name| match name {
                "DOCKER_HOST" => Some(host.into()),
                "DOCKER_CONTEXT" => Some(context.into()),
                _ => None,
            })
        };
        assert!(ignored("", "").is_empty());
        assert!(ignored("tcp://prod", "").is_empty());
        assert_eq!(ignored("tcp://staging", ""), ["DOCKER_HOST"]);
        assert_eq!(ignored("tcp://prod", "staging"), ["DOCKER_CONTEXT"]);
    }
}
