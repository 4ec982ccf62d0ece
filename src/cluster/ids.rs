//! Typed object IDs, so that a task ID can't be passed where a node ID is expected.

use std::{fmt, sync::Arc};

macro_rules! id {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(Clone, PartialEq, Eq, Hash, PartialOrd, Ord, serde::Serialize, serde::Deserialize)]
        pub struct $name(Arc<str>);

        impl $name {
            /// Returns the full ID.
            pub fn as_str(&self) -> &str {
                &self.0
            }

            /// Returns the first 12 characters, as shown by the Docker CLI.
            pub fn short(&self) -> &str {
                self.0.char_indices().nth(12).map_or(&self.0, |(end, _)| &self.0[..end])
            }
        }

        impl From<&str> for $name {
            fn from(id: &str) -> Self {
                Self(id.into())
            }
        }

        impl From<Arc<str>> for $name {
            fn from(id: Arc<str>) -> Self {
                Self(id)
            }
        }

        impl std::borrow::Borrow<str> for $name {
            fn borrow(&self) -> &str {
                &self.0
            }
        }

        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(&self.0)
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.pad(&self.0)
            }
        }
    };
}

id!(NodeId);
id!(ServiceId);
id!(TaskId);
id!(NetworkId);
id!(SecretId);
id!(ConfigId);
id!(ContainerId);
