//! The kinds of objects that a stack consists of.

/// The kind of an object in a stack.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum StackObject {
    Network,
    Secret,
    Config,
    Service,
}

impl StackObject {
    /// All kinds, in the order in which they are written.
    pub const CREATE_ORDER: [Self; 4] = [Self::Network, Self::Secret, Self::Config, Self::Service];

    /// All kinds, in the order in which they are removed.
    pub const REMOVE_ORDER: [Self; 4] = [Self::Service, Self::Secret, Self::Config, Self::Network];

    /// Returns the singular name of the kind, such as `network`.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Network => "network",
            Self::Secret => "secret",
            Self::Config => "config",
            Self::Service => "service",
        }
    }

    /// Returns the first segment of the API paths for this kind, such as `networks`.
    pub fn path(self) -> &'static str {
        match self {
            Self::Network => "networks",
            Self::Secret => "secrets",
            Self::Config => "configs",
            Self::Service => "services",
        }
    }

    /// Returns the kind whose API paths start with the segment `segment`.
    pub fn from_path(segment: &str) -> Option<Self> {
        Self::CREATE_ORDER.into_iter().find(|kind| kind.path() == segment)
    }
}
