//! `skep contexts`: lists the available contexts and clusters, and whether each one responds.

use super::{fault::Fault, output::print, table::columns};
use crate::{
    config::ConfigFile,
    connect::{Connector, DockerDir, Endpoint, choose},
    session::greeting,
    text::clean,
};

pub(super) async fn run(
    file: &ConfigFile,
    docker: &DockerDir,
    env: impl Fn(&str) -> Option<String>,
) -> Result<u8, Fault> {
    print(&contexts_text(&contexts(file, docker, env).await)).map(|()| 0)
}

/// A Docker context, or a cluster from the config file.
pub struct ContextLine {
    pub name: String,
    /// Whether skep connects to this entry by default.
    pub current: bool,
    /// Where the entry is defined: `docker`, `config` or `DOCKER_HOST`.
    pub source: &'static str,
    /// The engine's address. Empty if the entry is invalid.
    pub endpoint: String,
    /// A description of the engine that responded, or the error.
    pub answer: Result<String, String>,
}

/// Formats the contexts as a table.
pub fn contexts_text(lines: &[ContextLine]) -> String {
    let head = ["", "NAME", "SOURCE", "ENDPOINT", "STATUS"].map(str::to_owned).to_vec();
    let rows = lines.iter().map(|line| {
        let answer = match &line.answer {
            Ok(said) => said.clone(),
            Err(why) => format!("✗ {why}"),
        };
        let mark = if line.current { "*" } else { "" };
        vec![
            mark.into(),
            clean(&line.name).into_owned(),
            line.source.into(),
            clean(&line.endpoint).into_owned(),
            clean(&answer).into_owned(),
        ]
    });
    columns(std::iter::once(head).chain(rows).collect())
}

/// The name, source and endpoint of a context or cluster.
type FoundContext = (String, &'static str, Result<Endpoint, String>);

/// Probes all available contexts and clusters concurrently.
async fn contexts(
    file: &ConfigFile,
    docker: &DockerDir,
    env: impl Fn(&str) -> Option<String>,
) -> Vec<ContextLine> {
    let lines = openable(file, docker, env).into_iter().map(|(found, current)| async move {
        let (name, source, endpoint) = found;
        let shown = endpoint.as_ref().map_or(String::new(), ToString::to_string);
        let answer = match endpoint {
            Err(why) => Err(why),
            Ok(endpoint) => greeting(Connector::new(endpoint)).await,
        };
        ContextLine { name, current, source, endpoint: shown, answer }
    });
    futures_util::future::join_all(lines).await
}

/// Returns all available contexts and clusters, each with a flag that is true if it is the default.
fn openable(
    file: &ConfigFile,
    docker: &DockerDir,
    env: impl Fn(&str) -> Option<String>,
) -> Vec<(FoundContext, bool)> {
    let set = |name: &str| env(name).filter(|value| !value.is_empty());
    let is_configured = !file.clusters.is_empty() || !file.hosts.is_empty();
    let source = match set("DOCKER_HOST") {
        _ if is_configured => "config",
        Some(_) => "DOCKER_HOST",
        None => "docker",
    };
    let current = set("DOCKER_CONTEXT").or_else(|| docker.current());
    let current = current.unwrap_or_else(|| "default".into());
    let mut found: Vec<FoundContext> =
        vec![("default".into(), "docker", Ok(Endpoint::default_socket()))];
    found.extend(docker.contexts().into_iter().map(|c| (c.name, "docker", c.endpoint)));
    let is_listed = source == "docker" && found.iter().any(|(name, ..)| *name == current);
    match choose(&[], &[], file, docker, &env) {
        _ if is_listed => {}
        Err(why) => found.push((String::new(), source, Err(why.to_string()))),
        Ok(chosen) => {
            for cluster in chosen.clusters {
                let name = cluster.name.unwrap_or_default();
                found.extend(cluster.endpoints.into_iter().map(|e| (name.clone(), source, Ok(e))));
            }
            let name = if source == "docker" { current.as_str() } else { "" };
            found.extend(chosen.notices.into_iter().map(|why| (name.to_owned(), source, Err(why))));
        }
    }
    let with_mark = |one: FoundContext| {
        let is_current = one.1 == source && (source != "docker" || one.0 == current);
        (one, is_current)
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
            let all = openable(&file, &DockerDir::at(dir.path()), env).into_iter();
            let shown = |end: Result<Endpoint, String>| end.map_or_else(|e| e, |e| e.to_string());
            let starred = all.filter(|(_, current)| *current);
            starred.map(|((name, from, end), _)| (name, from, shown(end))).collect()
        };
        let one = |name: &str, from, end: &str| vec![(name.to_owned(), from, end.to_owned())];
        let (host, context) = (("DOCKER_HOST", "unix:///tmp/d.sock"), ("DOCKER_CONTEXT", "lab"));
        assert_eq!(starred("", &[]), one("default", "docker", "unix:///var/run/docker.sock"));
        assert_eq!(starred("", &[context]), one("lab", "docker", "tcp://lab:1"));
        assert_eq!(starred("", &[host, context]), one("", "DOCKER_HOST", "unix:///tmp/d.sock"));
        let gone = starred("", &[("DOCKER_CONTEXT", "gone")]);
        assert!(gone.len() == 1 && gone[0].2.starts_with("context 'gone' not found"), "{gone:?}");
        let wrong = starred("", &[("DOCKER_HOST", "tcp://u:secret@h")]);
        assert!(wrong.len() == 1 && !wrong[0].2.contains("secret"), "{wrong:?}");
        let config = "hosts = [\"tcp://conf:1\"]";
        assert_eq!(starred(config, &[host]), one("", "config", "tcp://conf:1"));
    }
}
