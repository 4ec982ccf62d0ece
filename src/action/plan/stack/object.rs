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
    pub const ALL: [Self; 4] = [Self::Network, Self::Secret, Self::Config, Self::Service];

    /// All kinds, in the order in which they are removed.
    pub const REMOVED: [Self; 4] = [Self::Service, Self::Secret, Self::Config, Self::Network];

    /// Returns the singular name of the kind, such as `network`.
    pub fn word(self) -> &'static str {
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

    /// Returns the kind whose API paths start with the segment `part`.
    pub fn of_path(part: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|kind| kind.path() == part)
    }
}
