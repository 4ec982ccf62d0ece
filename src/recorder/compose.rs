//! Records a deploy of files that Docker Compose resolves.

use std::{collections::BTreeSet, ffi::OsString, path::PathBuf, process::Stdio};

use serde_json::Value;

use super::{
    BufferedInputs, CliError, DeployOptions,
    docker_cli::{docker_command, staged_path, warnings},
    input::display_name,
    query::{QueryOutput, capture},
    record_files,
    socket::RecordingSocket,
    variables::Variables,
};
use crate::{
    action::{
        compose::{Attachment, Conversion},
        plan::{Recording, StackWarning},
    },
    engine::Engine,
    text::{clean, truncate_message},
};

/// The project name for a stack whose own name Compose would reject, such as `Shop`. It is replaced
/// in the output, so that objects get the same names as in a plain deploy.
const SUBSTITUTE_PROJECT: &str = "skep0substitute0project";

/// Has Compose resolve the files, converts the result and records its deploy.
pub(super) async fn record(
    engine: &Engine,
    deploy: &DeployOptions,
    variables: &Variables,
) -> Result<Recording, CliError> {
    let compose = Compose { engine, deploy, variables };
    let output = compose.config(&deploy.profiles, "--format=json").await?;
    let project = output.stdout.replace(SUBSTITUTE_PROJECT, &deploy.stack);
    let project: Value = serde_json::from_str(&project).map_err(|error| {
        CliError::Failed(format!("compose config printed invalid JSON ({error})"))
    })?;
    let conversion = Conversion::new(&deploy.stack, &project);
    let mut recording = Recording { stack: deploy.stack.clone(), ..Recording::default() };
    if conversion.blockers.is_empty() {
        let converted = DeployOptions {
            prune: deploy.prune,
            registry_auth: deploy.registry_auth,
            resolve_image: deploy.resolve_image.clone(),
            attachments: attachments(&conversion, deploy, variables).await?,
            ..DeployOptions::from_text(&deploy.stack, conversion.text.clone())
        };
        recording =
            record_files(engine, &converted, variables).await.map_err(|error| match error {
                CliError::InvalidFiles { message, .. } => compose.invalid(message),
                other => other,
            })?;
    }
    conversion.complete(&mut recording);
    if recording.has_unlisted_services() {
        let all = compose.config(&["*".into()], "--services").await?;
        let names = all.stdout.lines().map(|key| format!("{}_{}", deploy.stack, key.trim()));
        recording.keep_inactive(&names.collect::<BTreeSet<_>>());
    }
    // Compose calls `version` obsolete, but files for `docker stack deploy` may need it.
    let notices = compose.messages(&output.stderr).into_iter();
    let notices: BTreeSet<String> = notices.filter(|line| !line.contains("is obsolete")).collect();
    recording.warnings.extend(notices.into_iter().map(StackWarning::Docker));
    recording.command = deploy.command();
    Ok(recording)
}

/// Returns the content of the configs and secrets that have no file.
async fn attachments(
    conversion: &Conversion,
    deploy: &DeployOptions,
    variables: &Variables,
) -> Result<BufferedInputs, CliError> {
    let mut files = BufferedInputs::default();
    for (file, attachment) in &conversion.attachments {
        let content = match attachment {
            Attachment::Text(text) => text.clone(),
            Attachment::Variable(name) => {
                variables.compose_value(deploy, name).await?.ok_or_else(|| CliError::Input {
                    file: format!("variable {name}"),
                    reason: "is not set, but a secret or config takes its content from it".into(),
                })?
            }
        };
        files.insert(file.into(), content.into());
    }
    Ok(files)
}

/// Runs the Compose plugin for one deploy.
struct Compose<'c> {
    engine: &'c Engine,
    deploy: &'c DeployOptions,
    variables: &'c Variables,
}

impl Compose<'_> {
    /// Runs `docker compose config OPTION` with `profiles` enabled.
    async fn config(&self, profiles: &[String], option: &str) -> Result<QueryOutput, CliError> {
        let io = |error: std::io::Error| CliError::Socket(error.to_string());
        let (deploy, socket) =
            (self.deploy, RecordingSocket::bind(self.engine.clone()).map_err(io)?);
        let is_valid = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || "_-".contains(c);
        let is_project =
            deploy.stack.chars().all(is_valid) && !deploy.stack.starts_with(['_', '-']);
        let project = if is_project { deploy.stack.as_str() } else { SUBSTITUTE_PROJECT };
        let mut args: Vec<OsString> = vec![format!("--project-name={project}").into()];
        if deploy.files.first().is_some_and(|file| deploy.buffered.get(file).is_some()) {
            args.extend([
                "--project-directory".into(),
                PathBuf::from(".").join(deploy.project_dir()).into(),
            ]);
        }
        for (index, file) in deploy.files.iter().enumerate() {
            let mut path = file.clone();
            if let Some(contents) = deploy.buffered.get(file) {
                path = staged_path(&socket.path(), index);
                std::fs::write(&path, contents).map_err(io)?;
            }
            args.extend(["--file".into(), path.into()]);
        }
        // Env files take the place of `.env`. Their variables are passed in the environment.
        args.extend((!deploy.env_files.is_empty()).then(|| "--env-file=/dev/null".into()));
        args.extend(profiles.iter().map(|profile| format!("--profile={profile}").into()));
        args.extend(["config".into(), option.into()]);
        let mut output = self.run(&socket, &args).await?;
        for (index, file) in deploy.files.iter().enumerate() {
            let copy = staged_path(&socket.path(), index).display().to_string();
            output.stderr = output.stderr.replace(&copy, &display_name(file));
        }
        if output.is_success {
            return Ok(output);
        }
        let socket = RecordingSocket::bind(self.engine.clone()).map_err(io)?;
        if !self.run(&socket, &["version".into()]).await?.is_success {
            return Err(CliError::ComposeMissing);
        }
        Err(self.invalid(truncate_message(&self.messages(&output.stderr).join(" ")).into_owned()))
    }

    async fn run(
        &self,
        socket: &RecordingSocket,
        args: &[OsString],
    ) -> Result<QueryOutput, CliError> {
        let mut command = docker_command(&socket.path(), self.variables.iter());
        command.arg("compose").args(args).stdin(Stdio::null());
        if let Some(dir) = &self.deploy.dir {
            command.current_dir(dir);
        }
        capture(command, Some(socket)).await
    }

    /// Returns the warnings and errors that Compose printed, without the values of variables.
    fn messages(&self, stderr: &str) -> Vec<String> {
        let stderr = self.variables.redact(&stderr.replace(SUBSTITUTE_PROJECT, &self.deploy.stack));
        let lines = stderr.lines().map(|line| clean(&truncate_message(line.trim())).into_owned());
        warnings(&lines.collect::<Vec<_>>())
    }

    fn invalid(&self, message: String) -> CliError {
        let files = self.deploy.files.iter().map(|file| display_name(file)).collect();
        CliError::InvalidFiles { files, message }
    }
}
