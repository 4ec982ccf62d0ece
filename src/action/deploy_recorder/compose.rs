//! Records a deploy of files that Docker Compose resolves.

use std::{
    collections::BTreeSet,
    ffi::OsString,
    path::{Path, PathBuf},
    process::Stdio,
};

use serde_json::Value;
use skep_base::text::{clean, truncate_message};
use skep_cluster::bounded_yaml::Size;
use skep_engine::Engine;

use super::{
    BufferedInputs, CliError, DeployOptions,
    compose_files::{ComposeFile, ComposeFiles},
    docker_cli::{docker_command, staged_path, warnings},
    encoding::is_active,
    input::display_name,
    limits::check_content_sizes,
    query::{NO_SOCKET, QueryOutput, capture},
    record_files,
    socket::RecordingSocket,
    unset_references,
    variables::Variables,
};
use crate::{
    compose::{Attachment, Conversion},
    plan::{ComposeSetting, Recording, UnsetReference, Warning, WarningId},
};

/// The project name for a stack whose own name Compose would reject, such as `Shop`. It is replaced
/// in the output, so that objects get the same names as in a plain deploy.
const SUBSTITUTE_PROJECT: &str = "skep0substitute0project";

/// A bug in `docker compose config` that affects `--compose-spec`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ComposeDefect {
    #[error("doesn't resolve env_file, profiles and some short forms")]
    Unresolved,
    #[error("prints YAML instead of JSON")]
    IgnoresFormat,
}

impl ComposeDefect {
    /// Returns the defect of a version such as `2.24.7-desktop.1`.
    pub fn of(version: &str) -> Option<Self> {
        match version.split(['-', '+']).next()? {
            "2.24.7" => Some(Self::Unresolved),
            "2.25.0" => Some(Self::IgnoresFormat),
            _ => None,
        }
    }
}

/// Returns the version of the Compose plugin, or `None` if the plugin doesn't run.
pub async fn compose_version() -> Option<String> {
    version_with(&Variables::default()).await
}

async fn version_with(variables: &Variables) -> Option<String> {
    let mut command = docker_command(Path::new(NO_SOCKET), variables.iter());
    command.args(["compose", "version", "--short"]).stdin(Stdio::null());
    let output = capture(command, None).await.ok().filter(|output| output.is_success)?;
    Some(clean(output.stdout.trim().trim_start_matches('v')).into_owned())
}

/// Returns the path of a setting that the conversion would get wrong if Compose had
/// not resolved it.
fn unresolved_setting(project: &Value, profiles: &[String]) -> Option<String> {
    project["services"].as_object()?.iter().find_map(|(name, service)| {
        let list = |key: &str| service[key].as_array().into_iter().flatten();
        let settings = [
            ("env_file", list("env_file").next().is_some()),
            ("profiles", !is_active(list("profiles").flat_map(Value::as_str), &profiles.join(","))),
            ("environment", service["environment"].is_array()),
            ("extra_hosts", service["extra_hosts"].is_object()),
            ("group_add", list("group_add").any(Value::is_number)),
            ("tmpfs", service["tmpfs"].is_string()),
            ("shm_size", service["shm_size"].is_string()),
            ("volumes", list("volumes").any(|mount| mount["tmpfs"]["size"].is_string())),
        ];
        let (key, _) = settings.into_iter().find(|(_, is_unresolved)| *is_unresolved)?;
        Some(clean(&format!("services.{name}.{key}")).into_owned())
    })
}

/// Has Compose resolve the files, converts the result and records its deploy.
pub(super) async fn record(
    engine: &Engine,
    deploy: &DeployOptions,
    variables: &Variables,
    sources: &ComposeFiles,
) -> Result<Recording, CliError> {
    let compose = Compose { engine, deploy, variables, sources };
    let output = compose.config(&deploy.profiles, "--format=json").await?;
    let project = output.stdout.replace(SUBSTITUTE_PROJECT, &deploy.stack);
    let project: Value = serde_json::from_str(&project).or_else(|error| {
        // Compose 2.25.0 ignores `--format`.
        let yaml = parse_output(project.clone());
        let json = yaml.document().and_then(|document| serde_json::to_value(document).ok());
        json.filter(Value::is_object).ok_or_else(|| {
            CliError::Failed(format!("compose config printed invalid JSON ({error})"))
        })
    })?;
    if let Some(setting) = unresolved_setting(&project, &deploy.profiles)
        && let Some(version) = version_with(variables).await
        && ComposeDefect::of(&version) == Some(ComposeDefect::Unresolved)
    {
        return Err(CliError::ComposeUnresolved { version, setting });
    }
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
        let file = parse_output(conversion.text.clone());
        check_content_sizes(&converted, variables, file.document().as_slice()).await?;
        recording = match record_files(engine, &converted, variables).await {
            Ok(recording) => recording,
            Err(error) => return Err(compose.explain(error, &output.stderr).await),
        };
    }
    conversion.complete(&mut recording);
    if recording.has_unlisted_services() {
        let all = compose.config(&["*".into()], "--services").await?;
        let names = all.stdout.lines().map(|key| format!("{}_{}", deploy.stack, key.trim()));
        recording.keep_inactive(&names.collect::<BTreeSet<_>>());
    }
    recording.unset_references = compose.unset_references(&output.stderr).await;
    // Compose calls `version` obsolete, but files for `docker stack deploy` may need it.
    let notices = compose.messages(&output.stderr).into_iter();
    let notices: BTreeSet<String> = notices.filter(|line| !line.contains("is obsolete")).collect();
    recording
        .warnings
        .extend(notices.into_iter().map(|line| Warning::caution(WarningId::Docker, line)));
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

/// Returns true if the settings of a file's services may come from elsewhere.
fn uses_other_files(file: &serde_norway::Value) -> bool {
    let mut services = file["services"].as_mapping().into_iter().flatten();
    file.get("include").is_some() || services.any(|(_, service)| service.get("extends").is_some())
}

/// Parses the YAML that Compose has printed.
fn parse_output(text: String) -> ComposeFile {
    ComposeFile::parse(text.into(), &mut Size::default()).unwrap_or_default()
}

/// Returns true if `text` has the variable `name` as a whole word.
fn mentions(text: &str, name: &str) -> bool {
    text.split(|c: char| !c.is_ascii_alphanumeric() && c != '_').any(|word| word == name)
}

/// Runs the Compose plugin for one deploy.
struct Compose<'c> {
    engine: &'c Engine,
    deploy: &'c DeployOptions,
    variables: &'c Variables,
    sources: &'c ComposeFiles,
}

impl Compose<'_> {
    /// Runs `docker compose config OPTION` with `profiles` enabled.
    async fn config(&self, profiles: &[String], option: &str) -> Result<QueryOutput, CliError> {
        let io = |error: std::io::Error| CliError::Socket(error.to_string());
        let deploy = self.deploy;
        let socket = RecordingSocket::bind(self.engine.clone()).map_err(io)?;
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
        let mut command = socket.docker_command(self.variables.iter());
        command.arg("compose").args(args).stdin(Stdio::null());
        if let Some(dir) = &deploy.dir {
            command.current_dir(dir);
        }
        let mut output = capture(command, Some(&socket)).await?;
        for (index, file) in deploy.files.iter().enumerate() {
            let copy = staged_path(&socket.path(), index).display().to_string();
            output.stderr = output.stderr.replace(&copy, &display_name(file));
        }
        if output.is_success {
            return Ok(output);
        }
        version_with(self.variables).await.ok_or(CliError::ComposeMissing)?;
        let message = truncate_message(&self.messages(&output.stderr).join(" ")).into_owned();
        Err(self.explain(self.invalid(message), &output.stderr).await)
    }

    /// Adds the user's files and their unset variables to `error`. `warnings` is Compose's error
    /// output.
    async fn explain(&self, error: CliError, warnings: &str) -> CliError {
        let error = match error {
            CliError::InvalidFiles { message, .. } => self.invalid(message),
            other => other,
        };
        let mut unset = self.variables.find_missing(self.deploy, &self.sources.all()).await;
        // An included project has its own env files, so only Compose knows what it lacks.
        unset.empty.retain(|name| mentions(warnings, name));
        error.with_unset(unset)
    }

    /// Returns the settings whose variables are unset. `warnings` is Compose's error output.
    async fn unset_references(&self, warnings: &str) -> Vec<UnsetReference> {
        let documents = self.sources.all();
        let mut merged = ComposeFile::default();
        if documents.iter().copied().any(uses_other_files)
            && let Ok(output) = self.config(&self.deploy.profiles, "--no-interpolate").await
        {
            merged = parse_output(output.stdout);
        }
        let mut files = self.sources.named();
        files.extend(merged.document());

        // An included project has its own env files, so only Compose knows what it lacks.
        let is_unset = |setting: &ComposeSetting, name: &str| {
            let is_passed = matches!(setting, ComposeSetting::PassedVariable(_));
            self.variables.is_unset(name) && (is_passed || mentions(warnings, name))
        };
        // Compose doesn't report a default. The plan finds it in the new value, except in a number.
        let has_includes = documents.iter().any(|file| file.get("include").is_some());
        let (loaded, _) = self.variables.with_dot_env(self.deploy).await;
        let falls_back = |setting: &ComposeSetting, name: &str| {
            let is_uncertain = has_includes && matches!(setting, ComposeSetting::Number { .. });
            self.variables.is_unset(name) && !loaded.contains_key(name) && !is_uncertain
        };
        unset_references::find(&self.deploy.stack, &files, is_unset, falls_back)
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
