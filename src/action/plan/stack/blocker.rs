//! The reasons why a stack plan can't be applied.

use std::{collections::HashSet, fmt};

use serde::{Serialize, Serializer};
use skep_cluster::Store;

use super::{DependencyFailure, Recording, StackChange};
use crate::{
    compose::Unsupported,
    plan::{
        effects::check_startup,
        object::{StaleUse, id_of, stale_use::check_stale_use},
        review::StackAction,
    },
    spec::{
        StackObject,
        validate::{Rejection, check_object, is_local_network, network_targets},
    },
};

/// A reason why a deploy would stop halfway. A plan with a blocker writes nothing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Blocker {
    /// An object was removed while the deploy was being recorded.
    Vanished { kind: StackObject },
    /// The file of an existing config has new content.
    ConfigChanged { name: String },
    /// The file of an existing secret has new content.
    SecretChanged { name: String },
    /// The file of a rotated secret has unknown content, which may be that of the removed original.
    SecretMayBeReplaced { name: String },
    /// The engine would reject the spec of an object.
    Rejected { kind: StackObject, name: String, reason: Rejection },
    /// An earlier spec refers to a network, secret or config that no longer exists.
    MissingReference { service: String, reference: String },
    /// The new spec of `service` would undo a transfer.
    StaleVolume { service: String, reason: StaleUse },
    /// A service has a Compose setting that Swarm lacks.
    Unsupported { service: String, setting: Unsupported },
    /// `service` would wait for a dependency that will not become ready.
    DependencyFailed { service: String, dependency: String, reason: DependencyFailure },
    /// `service` has to release a port before its own dependency can be written.
    DependencyNeedsPort { service: String, dependency: String },
    /// A new object has the name of one that belongs to another stack, or to none.
    NameTaken { kind: StackObject, name: String, stack: Option<String> },
    /// The user has excluded a service that the deploy doesn't have.
    UnknownExclusion { name: String },
    /// A new network has the name of a local network on the manager.
    LocalNetworkExists { name: String },
    /// Another service still publishes a port when `service` is written.
    PortTaken { service: String, port: u64, holder: String },
}

impl fmt::Display for Blocker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Vanished { kind } => {
                write!(f, "a {} was removed during planning. Plan again", kind.as_str())
            }
            Self::ConfigChanged { name } => write!(f, "config {name} has changed"),
            Self::SecretChanged { name } => write!(
                f,
                "secret {name} has changed. Secrets are immutable. Use --rotate-secret {name} to \
                 create a new version"
            ),
            Self::SecretMayBeReplaced { name } => write!(
                f,
                "secret {name} was rotated, and its file may still have the old content. Put the \
                 current content in the file, or use --rotate-secret {name} to deploy the file"
            ),
            Self::Rejected { kind, name, reason } => {
                write!(f, "{} {name}: {reason}", kind.as_str())
            }
            Self::MissingReference { service, reference } => {
                write!(f, "service {service}: {reference}")
            }
            Self::StaleVolume { service, reason } => write!(f, "service {service}: {reason}"),
            Self::Unsupported { service, setting } => write!(f, "service {service}: {setting}"),
            Self::DependencyFailed { service, dependency, reason } => {
                write!(f, "{service} depends on {dependency}, but {reason}")?;
                match reason {
                    DependencyFailure::TaskEnded { .. } => {
                        write!(f, ". Change it, or run 'skep service update --force {dependency}'")
                    }
                    _ => Ok(()),
                }
            }
            Self::DependencyNeedsPort { service, dependency } => write!(
                f,
                "{service} waits for {dependency}, which waits for one of its ports. Move the \
                 port in a separate deploy"
            ),
            Self::NameTaken { kind, name, stack } => {
                write!(f, "{} {name} already exists ", kind.as_str())?;
                match stack {
                    Some(stack) => write!(f, "in stack {stack}")?,
                    None => write!(f, "outside any stack")?,
                }
                match kind {
                    StackObject::Network => write!(f, ". Set external: true to use it"),
                    _ => Ok(()),
                }
            }
            Self::UnknownExclusion { name } => {
                write!(f, "--exclude names {name}, but the deploy has no such service")
            }
            Self::LocalNetworkExists { name } => {
                write!(f, "network {name} already exists as a local network on the manager")
            }
            Self::PortTaken { service, port, holder } => {
                write!(f, "service {service}: port {port} is already published by {holder}")
            }
        }
    }
}

impl Blocker {
    pub(super) fn is_changed_secret(&self) -> bool {
        matches!(self, Self::SecretChanged { .. } | Self::SecretMayBeReplaced { .. })
    }
}

impl Serialize for Blocker {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

/// Checks every spec that the plan writes.
pub(super) fn rejected_specs(changes: &[StackChange], store: &Store) -> Vec<Blocker> {
    let networks = changes.iter().filter(|change| change.kind == StackObject::Network);
    let networks = networks.filter(|network| network.action != StackAction::Remove);
    let local: Vec<&StackChange> = networks.filter(|n| is_local_network(&n.after)).collect();
    let mut blockers = Vec::new();
    for change in changes {
        if matches!(change.action, StackAction::Unchanged | StackAction::Remove) {
            continue;
        }
        let mut reasons = check_object(change.kind, &change.after, &change.before, store);
        // Swarm's own rejection comes first, and may be about the same value.
        if reasons.is_empty() {
            reasons = check_startup(&change.before, &change.after, store);
        }
        for target in network_targets(&change.after) {
            let is_target = |n: &&&StackChange| n.name == target || id_of(&n.after) == target;
            let network = local.iter().find(is_target);
            reasons.extend(network.map(|network| Rejection::LocalNetwork(network.name.clone())));
        }
        blockers.extend(reasons.into_iter().map(|reason| change.rejected(reason)));
        if let Err(reason) = check_stale_use(&change.before, &change.after, store) {
            blockers.push(Blocker::StaleVolume { service: change.name.clone(), reason });
        }
    }
    blockers
}

impl StackChange {
    pub(super) fn rejected(&self, reason: Rejection) -> Blocker {
        Blocker::Rejected { kind: self.kind, name: self.name.clone(), reason }
    }
}

/// Finds new services and networks whose names are in use outside the stack.
pub(super) fn names_taken(
    changes: &[StackChange],
    recording: &Recording,
    store: &Store,
) -> Vec<Blocker> {
    let new = changes.iter().filter(|change| change.action == StackAction::Create);
    let new: HashSet<(StackObject, &str)> =
        new.map(|change| (change.kind, change.name.as_str())).collect();
    let taken = |kind, name: &str, stack: Option<&str>| Blocker::NameTaken {
        kind,
        name: name.to_owned(),
        stack: stack.filter(|stack| !stack.is_empty()).map(str::to_owned),
    };
    let services = store.services().filter(|service| {
        service.stack.as_deref() != Some(&recording.stack)
            && new.contains(&(StackObject::Service, &service.name))
    });
    let services = services
        .map(|service| taken(StackObject::Service, &service.name, service.stack.as_deref()));
    let networks = recording.foreign_networks.iter();
    let networks = networks.filter(|network| new.contains(&(StackObject::Network, &network.name)));
    let networks = networks.map(|network| {
        if network.is_swarm_scoped {
            taken(StackObject::Network, &network.name, network.stack.as_deref())
        } else {
            Blocker::LocalNetworkExists { name: network.name.clone() }
        }
    });
    networks.chain(services).collect()
}
