//! Rejects what is too large for a Swarm, before the Docker CLI spends gigabytes on loading it.

use std::{collections::BTreeMap, os::unix::fs::FileTypeExt};

use serde_norway::Value;
use skep_base::text::clean;

use super::{
    CliError, DeployOptions, env_file,
    input::unreadable,
    variables::{Variables, inherited},
};
use crate::plan::{ContentError, ContentKind};

/// The maximum number of ports of a service. Each one is an entry of its spec and of every task.
/// This leaves room for the usual ranges of TURN and RTP servers.
const MAX_PORTS: usize = 20_000;

/// Fails if a secret or config in the Compose `files` has a file that Swarm can't hold.
pub(super) async fn check_content_sizes(
    deploy: &DeployOptions,
    variables: &Variables,
    files: &[&Value],
) -> Result<(), CliError> {
    let (known, _) = variables.with_dot_env(deploy).await;
    for (section, kind) in [("secrets", ContentKind::Secret), ("configs", ContentKind::Config)] {
        // A definition in a later file replaces an earlier one.
        let entries = files.iter().filter_map(|file| file[section].as_mapping()).flatten();
        let definitions = BTreeMap::from_iter(entries.map(|(key, value)| (key.as_str(), value)));

        for definition in definitions.into_values() {
            let Some(file) = expand(&definition["file"], &known) else { continue };
            let file = deploy.project_dir().join(file);
            // Docker reports a missing file itself.
            let Ok(metadata) = tokio::fs::metadata(deploy.resolve(&file)).await else { continue };
            let file_type = metadata.file_type();
            if file_type.is_char_device() || file_type.is_block_device() {
                return Err(unreadable(&file, "is a device, not a file"));
            }
            if metadata.len() > kind.max_bytes() as u64 {
                return Err(unreadable(&file, ContentError::TooLarge { kind }));
            }
        }
    }
    Ok(())
}

/// Fails if the ranges of a service in the Compose `files` have too many ports.
pub(super) async fn check_port_counts(
    deploy: &DeployOptions,
    variables: &Variables,
    files: &[&Value],
) -> Result<(), CliError> {
    let (known, _) = variables.with_dot_env(deploy).await;
    for (name, service) in files.iter().filter_map(|file| file["services"].as_mapping()).flatten() {
        let entries = service["ports"].as_sequence().into_iter().flatten();
        let entries = entries.filter_map(|entry| expand(entry, &known));
        let count: usize = entries.map(|entry| count_ports(&entry)).sum();
        if count > MAX_PORTS {
            return Err(CliError::Input {
                file: format!("service {}", clean(name.as_str().unwrap_or_default())),
                reason: format!(
                    "publishes {count} ports, and the limit is {MAX_PORTS}. Use a smaller range, or \
                     the host network"
                ),
            });
        }
    }
    Ok(())
}

fn expand(value: &Value, known: &BTreeMap<String, String>) -> Option<String> {
    env_file::expand(value.as_str()?, |name| inherited(name).or_else(|| known.get(name).cloned()))
}

/// Counts the ports in an entry such as `8000-8009:80-89/udp`.
fn count_ports(entry: &str) -> usize {
    let range_len = |part: &str| {
        let (first, last) = part.split_once('-')?;
        Some((first.parse::<u16>().ok()?..=last.parse().ok()?).len())
    };
    entry.split([':', '/']).filter_map(range_len).max().unwrap_or(1)
}
