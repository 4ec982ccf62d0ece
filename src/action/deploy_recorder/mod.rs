//! Records the writes of a `docker stack deploy` without applying them.
//!
//! The user's Docker CLI runs against a private socket. Its reads are forwarded to the manager,
//! while its writes are recorded and get simulated success responses. As a result, skep needs no
//! Compose loader, and a plan contains exactly what the user's CLI would send.

mod cleanup;
mod compose;
mod compose_files;
mod docker_cli;
mod encoding;
mod env_file;
mod input;
mod interpolation;
mod limits;
mod pending_removal;
mod query;
mod request_log;
mod socket;
mod unset_references;
mod variables;

use std::{io, sync::Arc};

use serde_json::json;
use serde_norway::Value;
use tokio::task::JoinSet;

pub use cleanup::clean_up_stale_recordings;
pub use compose::{ComposeDefect, compose_version};
pub use docker_cli::{CliError, DeployOptions, docker_cli_version};
pub use input::BufferedInputs;
pub use query::{QueryOutput, query};
use skep_base::sort::SharedSort;
use skep_engine::Engine;

use self::{
    compose_files::ComposeFiles,
    input::display_name,
    pending_removal::{foreign_networks, wait_for_pending_removal},
    socket::RecordingSocket,
    variables::{Variables, private_values},
};
use crate::{
    compose::compose_spec_keys,
    plan::{
        Recording, Warning, WarningId, container_names, ignored_key_warnings,
        separate_harmless_keys, unused_networks,
    },
    spec::StackObject,
};

/// Maximum number of networks to look up individually.
const MAX_NETWORK_LOOKUPS: usize = 50;

/// Records a deploy without changing anything.
///
/// # Errors
/// Fails if an input is unreadable, or if the Docker CLI is missing, fails or times out.
pub async fn record(engine: &Engine, deploy: &DeployOptions) -> Result<Recording, CliError> {
    deploy.reject_devices().await?;
    let mut sources = ComposeFiles::load(deploy).await?;
    let variables = &Variables::load(deploy).await?;
    encoding::check_env_files(deploy, variables, &mut sources).await?;
    limits::check_port_counts(deploy, variables, &sources.all()).await?;
    let files = sources.named();
    if deploy.compose_spec {
        let recording = compose::record(engine, deploy, variables, &sources).await?;
        let container_names = container_names(&deploy.stack, &files);
        let private_values = private_values(variables.with_dot_env(deploy).await.0, &files);
        return Ok(Recording { container_names, private_values, ..recording });
    }

    limits::check_content_sizes(deploy, variables, &files).await?;
    let recorded = record_files(engine, &sources.with_same_version(deploy), variables).await;
    let mut recording = match recorded {
        Ok(recording) => recording,
        Err(error) => return Err(explain_error(error, deploy, variables, &sources).await),
    };
    // These checks draw conclusions from what no file has.
    let all_or_none: &[&Value] = if sources.is_complete() { &files } else { &[] };
    separate_harmless_keys(&mut recording.warnings, all_or_none);
    recording.note_env_files(all_or_none);
    recording.warnings.extend(files.iter().copied().flat_map(ignored_key_warnings));
    let unused = unused_networks(all_or_none);
    if !unused.is_empty() {
        let text = format!("Networks that no service uses are not created: {}", unused.join(", "));
        recording.warnings.push(Warning::note(WarningId::UnusedNetworks, text));
    }

    let unset = variables.find_unset(deploy, &files).await;
    if !unset.is_empty() {
        recording.warnings.push(Warning::caution(WarningId::UnsetVariables, unset.to_string()));
    }
    let is_unset = |_: &_, name: &str| variables.is_unset(name);
    recording.unset_references = unset_references::find(&deploy.stack, &files, is_unset, is_unset);
    let loaded = variables.iter().map(|(name, value)| (name.clone(), value.clone()));
    recording.private_values = private_values(loaded.collect(), &files);
    recording.command = deploy.command();
    recording.container_names = container_names(&deploy.stack, &files);
    Ok(recording)
}

/// Adds the likely cause to the error of a deploy in the stack format.
async fn explain_error(
    error: CliError,
    deploy: &DeployOptions,
    variables: &Variables,
    sources: &ComposeFiles,
) -> CliError {
    let keys = compose_spec_keys(&sources.named());
    if matches!(error, CliError::InvalidFiles { .. }) && !keys.is_empty() {
        return CliError::NeedsComposeSpec { error: Box::new(error), keys };
    }
    error.with_unset(variables.find_missing(deploy, &sources.all()).await)
}

/// Records the deploy of files in the stack format.
async fn record_files(
    engine: &Engine,
    deploy: &DeployOptions,
    variables: &Variables,
) -> Result<Recording, CliError> {
    let mut recorded = record_once(engine, deploy, variables, true).await;
    let mut detach = true;
    if recorded.as_ref().is_err_and(CliError::is_detach_unsupported) {
        // Check the version only when needed, because it takes half as long as a small deploy.
        docker_cli_version().await?;
        detach = false;
        recorded = record_once(engine, deploy, variables, detach).await;
    }
    let mut recording = match recorded {
        Ok(recording) => recording,
        Err(error) => return Err(locate_error(engine, deploy, variables, detach, error).await),
    };
    if let Some(waited) = wait_for_pending_removal(engine, &recording).await {
        recording = record_once(engine, deploy, variables, detach).await?;
        let text = format!("The stack was just removed. Its last tasks took {waited} to stop.");
        recording.warnings.push(Warning::note(WarningId::WaitedForRemoval, text));
    }
    recording.foreign_networks = foreign_networks(engine, &recording).await;
    resolve_network_names(engine, &mut recording).await;
    Ok(recording)
}

/// Narrows a loading error down to one file, because Docker's messages don't name the file.
///
/// The culprit is the file that produces the same message when it is loaded alone.
async fn locate_error(
    engine: &Engine,
    deploy: &DeployOptions,
    variables: &Variables,
    detach: bool,
    error: CliError,
) -> CliError {
    let CliError::InvalidFiles { message, .. } = &error else { return error };
    for file in &deploy.files {
        // A wrong encoding is clearer than the YAML error that it causes.
        if let Some(encoding_error) = deploy.check_encoding(file).await {
            return encoding_error;
        }
        if deploy.files.len() == 1 {
            break;
        }
        let resolve_image = Some("never".into());
        let single_file =
            DeployOptions { files: vec![file.clone()], resolve_image, ..deploy.clone() };
        if let Err(candidate) = record_once(engine, &single_file, variables, detach).await
            && matches!(&candidate, CliError::InvalidFiles { message: same, .. } if same == message)
        {
            return candidate;
        }
    }
    error
}

async fn record_once(
    engine: &Engine,
    deploy: &DeployOptions,
    variables: &Variables,
    detach: bool,
) -> Result<Recording, CliError> {
    let io = |error: io::Error| CliError::Socket(error.to_string());
    let socket = Arc::new(RecordingSocket::bind(engine.clone()).map_err(io)?);
    let run = deploy.start(&socket, variables, detach)?;
    socket.serve_only(run.group());
    let serving = Arc::clone(&socket);
    // Dropping the set stops the server, even if this future is canceled.
    let mut server = JoinSet::new();
    server.spawn(async move { serving.serve().await });
    let result = run.wait(|| socket.last_request()).await;
    server.shutdown().await;
    let warnings = result.map_err(|error| match socket.explain(error) {
        CliError::Failed(message) if socket.has_failed() => {
            CliError::Connection(variables.redact(&message))
        }
        CliError::Failed(message) if socket.has_loaded_files() => {
            CliError::Failed(variables.redact(&message))
        }
        CliError::Failed(message) => CliError::InvalidFiles {
            files: deploy.files.iter().map(|file| display_name(file)).collect(),
            message: variables.redact(&message),
        },
        other => other,
    })?;
    let warnings = warnings.iter().map(|warning| variables.redact(warning)).collect();
    if socket.last_request().is_none() {
        let message = "exited without contacting the engine, so it may not be the Docker CLI";
        return Err(CliError::Missing(message.into()));
    }
    Ok(socket.recording(&deploy.stack, warnings))
}

/// Looks up the names of attached networks that the CLI did not read: node-local networks, and
/// networks that the Compose files no longer mention.
async fn resolve_network_names(engine: &Engine, recording: &mut Recording) {
    let read = &mut recording.known_objects;
    let services = read.of_kind(StackObject::Service);
    let attachments =
        services.filter_map(|s| s["Spec"]["TaskTemplate"]["Networks"].as_array()).flatten();
    let mut ids: Vec<String> = attachments
        .filter_map(|attachment| attachment["Target"].as_str())
        .map(str::to_owned)
        .collect();
    ids.retain(|id| read.by_id(StackObject::Network, id).is_none());
    ids.shared_sort();
    ids.dedup();
    ids.truncate(MAX_NETWORK_LOOKUPS);
    for id in ids {
        // If the lookup fails, the plan shows the network's ID instead.
        if let Ok(Some(network)) = engine.unlisted_network(&id.as_str().into()).await {
            read.insert(StackObject::Network, json!({ "Id": id, "Name": &*network.name }));
        }
    }
}
