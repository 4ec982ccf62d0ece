//! Standalone containers that prevent the removal of a network.

use std::fmt;

use skep_base::text::clean;

/// A container that belongs to no service and is attached to a Swarm network.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AttachedContainer {
    /// The container's name, or its short ID if the manager does not know the name.
    pub name: String,
    /// The hostname of its node, or the node's ID.
    pub node: String,
}

/// A network that can't be removed because of standalone containers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NetworkInUse {
    /// The network's name.
    pub network: String,
    /// The first few attached containers.
    pub containers: Vec<AttachedContainer>,
    /// The number of further containers.
    pub omitted: usize,
}

impl fmt::Display for NetworkInUse {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let containers = self.containers.iter().map(|c| format!("{} on {}", c.name, c.node));
        let mut containers = containers.collect::<Vec<_>>().join(", ");
        if self.omitted > 0 {
            containers += &format!(" and {} more", self.omitted);
        }
        let (subject, object) =
            if self.containers.len() == 1 { ("container", "it") } else { ("containers", "them") };
        write!(
            f,
            "Network {} can't be removed while in use by {subject} {}. Stop or disconnect {object} \
             first.",
            clean(&self.network),
            clean(&containers)
        )
    }
}
