//! The options of a deploy, which `skep stack deploy` and the UI's `:stack deploy` share.

use std::path::PathBuf;

use skep_action::{deploy_recorder::DeployOptions, plan::Rotation};

/// The options that determine the plan of a deploy, apart from its stack and its Compose files.
#[derive(Clone, Debug, Default, PartialEq, Eq, clap::Args)]
pub struct DeployFlags {
    /// Read variables for the Compose files from FILE, such as .env (can be repeated)
    #[arg(long = "env-file", value_name = "FILE")]
    pub env_files: Vec<PathBuf>,
    /// Read the files with Docker Compose, and deploy in the order of depends_on
    #[arg(long)]
    pub compose_spec: bool,
    /// Enable the services of this Compose profile (can be repeated)
    #[arg(long = "profile", value_name = "NAME")]
    pub profiles: Vec<String>,
    /// Remove services that are not in the Compose files
    #[arg(long)]
    pub prune: bool,
    /// Leave this service as it is (can be repeated)
    #[arg(long, value_name = "SERVICE")]
    pub exclude: Vec<String>,
    /// When to query the registry for image digests [default: always]
    #[arg(long, value_name = "WHEN", value_parser = ["always", "changed", "never"])]
    pub resolve_image: Option<String>,
    /// Create a new version (NAME-HASH) of each config whose content has changed
    #[arg(long)]
    pub rotate: bool,
    /// Deploy this secret as the files have it, as NAME-HASH if needed (can be repeated)
    #[arg(long, value_name = "NAME")]
    pub rotate_secret: Vec<String>,
    /// Send registry credentials to the nodes
    #[arg(long)]
    pub with_registry_auth: bool,
    /// Update one task of each service at a time, and monitor it before continuing
    #[arg(long)]
    pub canary: bool,
}

#[derive(Debug, thiserror::Error)]
#[error("--profile requires --compose-spec")]
pub struct ProfileWithoutComposeSpec;

impl DeployFlags {
    /// Returns the options for a deploy of `files` as `stack`.
    ///
    /// # Errors
    /// Fails if the flags contradict each other.
    pub fn options(
        &self,
        stack: String,
        files: Vec<PathBuf>,
    ) -> Result<DeployOptions, ProfileWithoutComposeSpec> {
        if !self.profiles.is_empty() && !self.compose_spec {
            return Err(ProfileWithoutComposeSpec);
        }
        Ok(DeployOptions {
            stack,
            files,
            env_files: self.env_files.clone(),
            prune: self.prune,
            registry_auth: self.with_registry_auth,
            resolve_image: self.resolve_image.clone(),
            compose_spec: self.compose_spec,
            profiles: self.profiles.clone(),
            excluded: self.exclude.clone(),
            ..DeployOptions::default()
        })
    }

    pub fn rotation(&self) -> Rotation {
        Rotation { configs: self.rotate, secrets: self.rotate_secret.clone() }
    }
}
