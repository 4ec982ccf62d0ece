//! `skep contexts`: lists the available contexts and clusters, and whether each one responds.

use anyhow::Result;
use skep_base::text::clean;
use skep_config::ConfigFile;
use skep_engine::connect::{Connector, DockerDir, Endpoint, choose};
use skep_session::describe_endpoint;

use crate::shared::{
    output::print,
    table::{Fit, format_columns},
};

pub async fn run(file: &ConfigFile) -> Result<u8> {
    let env = |name: &str| std::env::var(name).ok();
    print(contexts_text(&probe_contexts(file, &DockerDir::find(env), env).await)).map(|()| 0)
}

/// A Docker context, or a cluster from the config file.
pub struct ContextRow {
    pub name: String,
    /// Whether skep connects to this entry by default.
    pub current: bool,
    /// Where the entry is defined: `docker`, `config` or `DOCKER_HOST`.
    pub source: &'static str,
    /// The engine's address. Empty if the entry is invalid.
    pub endpoint: String,
    /// A description of the engine that responded, or the error.
    pub status: Result<String, String>,
}

/// Formats the contexts as a table.
pub fn contexts_text(lines: &[ContextRow]) -> String {
    let header = ["", "NAME", "SOURCE", "ENDPOINT", "STATUS"].map(str::to_owned).to_vec();
    let rows = lines.iter().map(|line| {
        let status = match &line.status {
            Ok(description) => description.clone(),
            Err(reason) => format!("✗ {reason}"),
        };
        let mark = if line.current { "*" } else { "" };
        vec![
            mark.into(),
            clean(&line.name).into_owned(),
            line.source.into(),
            clean(&line.endpoint).into_owned(),
            clean(&status).into_owned(),
        ]
    });
    format_columns(
        std::iter::once(header).chain(rows).collect(),
        Fit::without(&["ENDPOINT", "SOURCE"]).ending_with_message(),
    )
}

/// The name, source and endpoint of a context or cluster.
type ContextEntry = (String, &'static str, Result<Endpoint, String>);

/// Probes all available contexts and clusters concurrently.
async fn probe_contexts(
    file: &ConfigFile,
    docker: &DockerDir,
    env: impl Fn(&str) -> Option<String>,
) -> Vec<ContextRow> {
    let lines =
        available_contexts(file, docker, env).into_iter().map(|(found, current)| async move {
            let (name, source, endpoint) = found;
            let address = endpoint.as_ref().map_or(String::new(), ToString::to_string);
            let status = match endpoint {
                Err(reason) => Err(reason),
                Ok(endpoint) => describe_endpoint(Connector::new(endpoint))
                    .await
                    .map_err(|error| error.to_string()),
            };
            ContextRow { name, current, source, endpoint: address, status }
        });
    futures_util::future::join_all(lines).await
}

/// Returns all available contexts and clusters, each with a flag that is true if it is the default.
fn available_contexts(
    file: &ConfigFile,
    docker: &DockerDir,
    env: impl Fn(&str) -> Option<String>,
) -> Vec<(ContextEntry, bool)> {
    let non_empty_var = |name: &str| env(name).filter(|value| !value.is_empty());
    let is_configured = !file.clusters.is_empty() || !file.hosts.is_empty();
    let source = match non_empty_var("DOCKER_HOST") {
        _ if is_configured => "config",
        Some(_) => "DOCKER_HOST",
        None => "docker",
    };
    let current = non_empty_var("DOCKER_CONTEXT").or_else(|| docker.current());
    let current = current.unwrap_or_else(|| "default".into());
    let mut found: Vec<ContextEntry> =
        vec![("default".into(), "docker", Ok(Endpoint::default_socket()))];
    let with_sudo = |endpoint: Endpoint| endpoint.with_sudo(file.nodes.defaults.sudo);
    found.extend(
        docker
            .contexts()
            .into_iter()
            .map(|c| (c.name, "docker", c.endpoint.map(with_sudo).map_err(|e| e.to_string()))),
    );
    let is_listed = source == "docker" && found.iter().any(|(name, ..)| *name == current);
    match choose(&[], &[], file, docker, &env) {
        _ if is_listed => {}
        Err(reason) => found.push((String::new(), source, Err(reason.to_string()))),
        Ok(chosen) => {
            for cluster in chosen.clusters {
                let name = cluster.name.unwrap_or_default();
                found.extend(cluster.endpoints.into_iter().map(|e| (name.clone(), source, Ok(e))));
            }
            let name = if source == "docker" { current.as_str() } else { "" };
            found.extend(
                chosen.notices.into_iter().map(|reason| (name.to_owned(), source, Err(reason))),
            );
        }
    }
    let with_mark = |entry: ContextEntry| {
        let is_current = entry.1 == source && (source != "docker" || entry.0 == current);
        (entry, is_current)
    };
    found.into_iter().map(with_mark).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn star_marks_the_default_context() {
        let dir = tempfile::tempdir().unwrap();
        let meta = dir.path().join("contexts/meta/1");
        std::fs::create_dir_all(&meta).unwrap();
        let lab = r#"{"Name":"lab","Endpoints":{"docker":{"Host":"tcp://lab:1"}}}"#;
        std::fs::write(meta.join("meta.json"), lab).unwrap();
        let starred = |config: &str, env: &[(&str, &str)]| -> Vec<(String, &'static str, String)> {
            let env = |k: &str| env.iter().find(|(n, _)| *n == k).map(|(_, v)| (*v).to_owned());
            let file = toml::from_str(config).unwrap();
            let all = available_contexts(&file, &DockerDir::at(dir.path()), env).into_iter();
            let describe =
                |endpoint: Result<Endpoint, String>| endpoint.map_or_else(|e| e, |e| e.to_string());
            let starred = all.filter(|(_, current)| *current);
            starred
                .map(|((name, source, endpoint), _)| (name, source, describe(endpoint)))
                .collect()
        };
        let expected = |name: &str, source, endpoint: &str| {
            vec![(name.to_owned(), source, endpoint.to_owned())]
        };
        let host = ("DOCKER_HOST", "unix:///tmp/d.sock");
        let context = ("DOCKER_CONTEXT", "lab");
        assert_eq!(starred("", &[]), expected("default", "docker", "unix:///var/run/docker.sock"));
        assert_eq!(starred("", &[context]), expected("lab", "docker", "tcp://lab:1"));
        assert_eq!(
            starred("", &[host, context]),
            expected("", "DOCKER_HOST", "unix:///tmp/d.sock")
        );
        let missing = starred("", &[("DOCKER_CONTEXT", "gone")]);
        assert!(
            missing.len() == 1 && missing[0].2.starts_with("context 'gone' not found"),
            "{missing:?}"
        );
        let invalid = starred("", &[("DOCKER_HOST", "tcp://u:secret@h")]);
        assert!(invalid.len() == 1 && !invalid[0].2.contains("secret"), "{invalid:?}");
        let config = "hosts = [\"tcp://conf:1\"]";
        assert_eq!(starred(config, &[host]), expected("", "config", "tcp://conf:1"));
    }
}
