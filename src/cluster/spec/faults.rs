//! Finds settings that the engine accepts but that keep a service's tasks from working.
//!
//! Plans report the faults that a change introduces, and rules report the faults of a failing spec.
//! A check stays quiet if the result depends on something that the spec doesn't show.

use std::{
    fmt,
    path::{Component, Path, PathBuf},
};

use serde_json::Value;
use skep_base::text::name_list;

use super::{Element, health_hosts::called_hosts, identity::SECRETS_DIR, items};

/// A mistake in a service spec. It holds no environment values.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SpecFault {
    /// The health check connects to a name that resolves only once a task is healthy.
    HealthCheckCallsOwnName { host: String },
    /// A `_FILE` variable names a path under `/run/secrets` that nothing supplies.
    SecretFileNotMounted { variable: String },
    /// The owner and mode of a secret's file deny access to the task's user.
    SecretUnreadable { secret: String, user: String, owner: String, mode: u64 },
}

impl SpecFault {
    /// Returns the faults of a service spec. `image_user` is the `USER` of the image, if known.
    pub fn find(spec: &Value, image_user: Option<&str>) -> Vec<Self> {
        let container = &spec["TaskTemplate"]["ContainerSpec"];
        let user = container["User"].as_str().filter(|user| !user.is_empty()).or(image_user);
        let mut faults = Vec::from_iter(own_name_in_health_check(spec));
        faults.extend(unmounted_secret_files(container));
        faults.extend(user.into_iter().flat_map(|user| unreadable_secrets(container, user)));
        faults
    }

    /// Returns the fix, as a lowercase imperative.
    pub fn fix(&self) -> &'static str {
        match self {
            Self::HealthCheckCallsOwnName { .. } => "use 127.0.0.1 in the health check",
            Self::SecretFileNotMounted { .. } => {
                "add the secret, or correct its target or the path"
            }
            Self::SecretUnreadable { .. } => "set the secret's uid or mode",
        }
    }
}

/// Formats the fault as a lowercase clause.
impl fmt::Display for SpecFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::HealthCheckCallsOwnName { host } => {
                write!(
                    f,
                    "the health check calls {host}, which resolves only once a task is healthy"
                )
            }
            Self::SecretFileNotMounted { variable } => {
                write!(f, "{variable} names a file in {SECRETS_DIR} that is not mounted")
            }
            Self::SecretUnreadable { secret, user, owner, mode } => {
                write!(f, "user {user} can't read secret {secret} (uid {owner}, mode {mode:04o})")
            }
        }
    }
}

/// Returns the names and values of a service spec's environment variables. If a variable is set
/// twice, only the last value counts.
pub fn variables(spec: &Value) -> impl Iterator<Item = (&str, &str)> {
    container_variables(&spec["TaskTemplate"]["ContainerSpec"])
}

fn container_variables(container: &Value) -> impl Iterator<Item = (&str, &str)> {
    let entries = Element::Env.effective(items(&container["Env"]));
    entries.into_iter().filter_map(|entry| entry.as_str()?.split_once('='))
}

/// The variables whose values are enclosed in quotes, as `docker stack` leaves them in an env file.
/// This is not a [`SpecFault`], because the spec doesn't show whether the quotes are intended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QuotedVariables(pub Vec<String>);

impl QuotedVariables {
    /// Returns the quoted variables of a service spec for which `include` holds, if there are any.
    pub fn find(spec: &Value, include: impl Fn(&str, &str) -> bool) -> Option<Self> {
        let is_quoted = |value: &str| {
            ['"', '\''].into_iter().any(|quote| {
                let inner = value.strip_prefix(quote).and_then(|rest| rest.strip_suffix(quote));
                inner.is_some_and(|inner| !inner.replace("\\\"", "").contains(quote))
            })
        };
        let quoted =
            variables(spec).filter(|(name, value)| is_quoted(value) && include(name, value));
        let names: Vec<String> = quoted.map(|(name, _)| name.to_owned()).collect();
        (!names.is_empty()).then_some(Self(names))
    }
}

impl fmt::Display for QuotedVariables {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "Quotes are part of the value of {}. Unlike Compose, docker stack keeps the quotes in \
             an env_file.",
            name_list(self.0.iter().map(String::as_str))
        )
    }
}

fn strings(list: &Value) -> impl Iterator<Item = &str> {
    items(list).iter().filter_map(Value::as_str)
}

/// Returns the hosts that must resolve for the health check of a service spec to pass.
pub fn health_check_hosts(spec: &Value) -> Vec<String> {
    let test = &spec["TaskTemplate"]["ContainerSpec"]["Healthcheck"]["Test"];
    called_hosts(&Vec::from_iter(strings(test)), variables(spec).collect())
}

fn own_name_in_health_check(spec: &Value) -> Option<SpecFault> {
    let template = &spec["TaskTemplate"];
    let name = spec["Name"].as_str()?;
    let container = &template["ContainerSpec"];
    let networks = items(&template["Networks"]);
    // Without a network, the name is looked up outside the Swarm.
    if networks.is_empty() {
        return None;
    }
    // These names are in the task's own /etc/hosts.
    let hostname = container["Hostname"].as_str().unwrap_or_default().replace(' ', "");
    let hostname = hostname.replace("{{.Service.Name}}", name);
    let extra_hosts = strings(&container["Hosts"]).flat_map(str::split_whitespace);
    let local: Vec<&str> = extra_hosts.chain(hostname.split('.').next()).collect();
    // An alias with a dot may also exist in public DNS.
    let aliases = networks.iter().flat_map(|network| strings(&network["Aliases"]));
    let own: Vec<&str> = aliases.chain([name]).filter(|name| !name.contains('.')).collect();
    let is_among = |names: &[&str], host: &str| names.iter().any(|n| n.eq_ignore_ascii_case(host));
    let hosts = health_check_hosts(spec);
    let is_own = |host: &String| {
        is_among(&own, host.strip_prefix("tasks.").unwrap_or(host)) && !is_among(&local, host)
    };
    hosts.into_iter().find(is_own).map(|host| SpecFault::HealthCheckCallsOwnName { host })
}

/// Resolves `path` against `base`, following the usual link from `/var/run` to `/run`.
fn container_path(base: &str, path: &str) -> PathBuf {
    let path = Path::new(base).join(path);
    path.strip_prefix("/var/run").map_or_else(|_| path.clone(), |rest| Path::new("/run").join(rest))
}

fn unmounted_secret_files(container: &Value) -> Vec<SpecFault> {
    let files = |list: &str, base: &'static str| {
        let names = items(&container[list]).iter().filter_map(|item| item["File"]["Name"].as_str());
        names.map(move |name| container_path(base, name))
    };
    let mounts = items(&container["Mounts"]).iter().filter_map(|mount| mount["Target"].as_str());
    let mounts = mounts.map(|target| container_path("/", target));
    let targets: Vec<PathBuf> =
        files("Secrets", SECRETS_DIR).chain(files("Configs", "/")).chain(mounts).collect();
    let is_plain = |path: &Path| {
        let is_expanded_later = path.to_string_lossy().contains(['{', '$', ',', '*', ' ']);
        !is_expanded_later && path.components().all(|part| part != Component::ParentDir)
    };
    let is_missing = |path: &Path| {
        path.parent().is_some_and(|parent| parent.starts_with(SECRETS_DIR))
            && is_plain(path)
            && targets.iter().all(|target| {
                is_plain(target) && !path.starts_with(target) && !target.starts_with(path)
            })
    };
    container_variables(container)
        .filter(|(name, _)| name.to_ascii_uppercase().ends_with("_FILE"))
        .filter(|(_, value)| is_missing(Path::new(value)))
        .map(|(name, _)| SpecFault::SecretFileNotMounted { variable: name.to_owned() })
        .collect()
}

/// `user` has the form `USER[:GROUP]`. Only the image can translate names to IDs, so a named user
/// is only known not to be root, and the groups are known only if they are all given as numbers.
fn unreadable_secrets(container: &Value, user: &str) -> Vec<SpecFault> {
    let (name, group) = user.split_once(':').unwrap_or((user, ""));
    let id = |text: &str| text.parse::<u32>().ok();
    if matches!(name, "" | "root") || id(name) == Some(0) {
        return Vec::new();
    }
    let groups: Option<Vec<u32>> = strings(&container["Groups"]).chain([group]).map(id).collect();
    let fault = |secret: &Value| {
        let file = &secret["File"];
        let uid = id(file["UID"].as_str()?)?;
        let gid = id(file["GID"].as_str()?)?;
        let mode = file["Mode"].as_u64()?;
        let may_be_owner = id(name).map_or(uid != 0, |own| own == uid);
        let may_be_in_group = groups.as_ref().is_none_or(|groups| groups.contains(&gid));
        let may_read = mode & 0o004 != 0
            || may_be_owner && mode & 0o400 != 0
            || may_be_in_group && mode & 0o040 != 0;
        let secret = secret["SecretName"].as_str()?.to_owned();
        let user = name.to_owned();
        let owner = uid.to_string();
        (!may_read).then_some(SpecFault::SecretUnreadable { secret, user, owner, mode })
    };
    items(&container["Secrets"]).iter().filter_map(fault).collect()
}
