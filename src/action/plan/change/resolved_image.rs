//! Applies a registry's response to a spec, as `docker service update` does.

use serde_json::{Map, Value};
use skep_cluster::{Manifest, Platform, RegistryError};

use crate::{
    plan::{
        object::{Credentials, Refusal, command::quote_arg, document::set_field},
        risk::{Consequence, Warning, WarningId},
    },
    spec::image::{drops_only_digest, image_of, is_same_repository, registry_name, with_digest},
};

const IMAGE_PATH: [&str; 3] = ["TaskTemplate", "ContainerSpec", "Image"];
const PLATFORMS_PATH: [&str; 3] = ["TaskTemplate", "Placement", "Platforms"];
/// The encoding of `{}`, which replaces a service's stored credentials with none.
const NO_CREDENTIALS: &str = "e30=";

/// What the registry and the user's Docker configuration have for an image.
#[derive(Clone, Debug, PartialEq)]
pub struct ResolvedImage {
    /// The reference that was resolved.
    pub image: String,
    /// The registry's response, or `None` if the registry was not queried.
    pub manifest: Option<Result<Manifest, RegistryError>>,
    /// The user's login for the registry, or the reason why it can't be read.
    pub login: Result<Option<Credentials>, String>,
    /// True if the registry serves the image with that login, but not without one.
    pub needs_login: bool,
    /// True if the user has asked to store the login in the service.
    pub stores_login: bool,
}

impl ResolvedImage {
    /// Completes the result of an operation on the spec `before`. An operation that has no effect
    /// by itself still needs a write if the tag names another build, or to renew the login.
    pub(in crate::plan) fn apply(
        &self,
        before: &Value,
        result: Result<Value, Refusal>,
    ) -> Result<Value, Refusal> {
        let mut after = match result {
            Err(Refusal::NoEffect(_)) => before.clone(),
            result => result?,
        };
        self.pin(before, &mut after)?;
        if after != *before || self.login_to_store().is_some() {
            return Ok(after);
        }
        let image = &self.image;
        Err(Refusal::NoEffect(match &self.manifest {
            Some(Ok(_)) => format!("already runs the latest {image}"),
            Some(Err(error)) => format!("already has {image}, which may be outdated: {error}"),
            None => "nothing was changed".into(),
        }))
    }

    /// Refuses to replace the pinned image in the spec `before` with its own tag, if the registry
    /// has no digest for that. The tag alone may name an older build that a node still has.
    pub(in crate::plan) fn require_digest_for_same_tag(
        &self,
        before: &Value,
    ) -> Result<(), Refusal> {
        let is_same_tag = image_of(before).is_some_and(|old| drops_only_digest(old, &self.image));
        match &self.manifest {
            Some(Err(error)) if is_same_tag => {
                Err(Refusal::NoEffect(format!("keeps its current build, because {error}")))
            }
            _ => Ok(()),
        }
    }

    /// Pins the image in the spec `after`, and restricts it to the image's platforms.
    fn pin(&self, before: &Value, after: &mut Value) -> Result<(), Refusal> {
        let Some(Ok(manifest)) = &self.manifest else { return Ok(()) };
        if image_of(after) != Some(self.image.as_str()) {
            return Ok(());
        }
        let pinned = with_digest(&self.image, &manifest.digest);
        set_field(after, &IMAGE_PATH, pinned.as_str())?;
        let is_edited = image_of(before).is_some() && platforms(before) != platforms(after);
        if image_of(before) != Some(pinned.as_str()) && !is_edited && !manifest.platforms.is_empty()
        {
            let list: Vec<Value> = manifest.platforms.iter().map(platform_json).collect();
            set_field(after, &PLATFORMS_PATH, list)?;
        }
        Ok(())
    }

    /// Returns the login to store in the service. A login that the registry rejected must not
    /// replace one that may work.
    fn login_to_store(&self) -> Option<&Credentials> {
        if !self.stores_login || self.manifest == Some(Err(RegistryError::LoginRejected)) {
            return None;
        }
        self.login.as_ref().ok()?.as_ref()
    }

    /// Returns the credentials to send to a service with the spec `before`, or `None` if it keeps
    /// its stored ones.
    pub(in crate::plan) fn credentials(&self, before: &Value) -> Option<&str> {
        // Nodes would otherwise offer the old registry's credentials to the new one.
        let changes_registry =
            image_of(before).is_some_and(|old| registry_name(old) != registry_name(&self.image));
        let login = self.login_to_store().map(|login| login.0.as_str());
        login.or(changes_registry.then_some(NO_CREDENTIALS))
    }

    /// Returns the equivalent command for a write from `before` to `after`. `build` returns the
    /// command for a given new spec.
    pub(in crate::plan) fn command(
        &self,
        before: &Value,
        after: &Value,
        build: impl FnOnce(&Value) -> String,
    ) -> String {
        // The Docker CLI derives the platforms from the image, so they need no flag.
        let mut after = after.clone();
        let resolved: Vec<Value> =
            self.manifest.iter().flatten().flat_map(|m| &m.platforms).map(platform_json).collect();
        if platforms(&after).as_array() == Some(&resolved) {
            let _ = set_field(&mut after, &PLATFORMS_PATH, platforms(before).clone());
        }
        let command = build(&after);
        let with_auth =
            ["docker service update", "docker service create"].iter().find_map(|verb| {
                Some(format!("{verb} --with-registry-auth{}", command.strip_prefix(verb)?))
            });
        match with_auth {
            Some(with_auth) if self.login_to_store().is_some() => with_auth,
            _ => command,
        }
    }

    /// Returns the warnings for a service with the spec `before`. `is_on_all_nodes` is true if every
    /// node that may get a task is known to have the image.
    pub(in crate::plan) fn warnings(&self, before: &Value, is_on_all_nodes: bool) -> Vec<Warning> {
        let image = &self.image;
        let registry = registry_name(image);
        let mut warnings = Vec::new();
        if let Some(Err(error)) = &self.manifest {
            let consequence = if image.contains('@') { "unverified" } else { "unpinned" };
            let mut text = format!("The image from {registry} stays {consequence}: {error}.");
            if matches!(error, RegistryError::LoginRequired | RegistryError::LoginRejected) {
                text += &format!(" Run `docker login {}`.", quote_arg(registry));
            }
            warnings.push(Warning::caution(WarningId::ImageUnresolved, text));
        }
        if let Err(reason) = &self.login {
            let text = format!("Your login for {registry} is not sent: {reason}");
            warnings.push(Warning::caution(WarningId::LoginUnreadable, text));
        }
        if self.login_to_store().is_some() {
            let text =
                format!("The service stores your login for {registry}, so that nodes can pull.");
            warnings.push(Warning::note(WarningId::LoginStored, text));
        } else if self.needs_login && !is_on_all_nodes {
            warnings.push(self.missing_login_warning(before));
        }
        warnings
    }

    /// Judges whether a service with the spec `before` can pull this image with a login of its own.
    /// The engine never reveals whether it has one.
    fn missing_login_warning(&self, before: &Value) -> Warning {
        let image = &self.image;
        let id = WarningId::LoginNotStored;
        let current = image_of(before).filter(|old| registry_name(old) == registry_name(image));
        let Some(current) = current else {
            let text = format!(
                "The nodes can't pull {image}, because it needs a login and the service has none. \
                 Store yours with --with-registry-auth."
            );
            return Warning::danger(id, text).causing(Consequence::FailingTasks).counting_as_loss();
        };

        let text = format!(
            "The nodes can't pull {image} unless the service has a login for it. To store yours, \
             use --with-registry-auth."
        );
        if is_same_repository(current, image) {
            Warning::note(id, text)
        } else {
            Warning::caution(id, text)
        }
    }
}

fn platforms(spec: &Value) -> &Value {
    PLATFORMS_PATH.iter().fold(spec, |part, field| &part[field])
}

/// Formats a platform as the engine stores it. The architecture `arm` is left out, as the Docker
/// CLI does, because nodes report a variant such as `armv7l` and would never match.
fn platform_json(platform: &Platform) -> Value {
    let arch = if platform.arch.eq_ignore_ascii_case("arm") { "" } else { &*platform.arch };
    let fields = [("Architecture", arch), ("OS", &*platform.os)].into_iter();
    let fields = fields.filter(|(_, value)| !value.is_empty());
    fields.map(|(name, value)| (name.to_owned(), value.into())).collect::<Map<_, _>>().into()
}
