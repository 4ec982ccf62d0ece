//! Registry credentials for a write.

use std::fmt;

/// Registry credentials as the CLI sends them to the engine. They are never displayed.
#[derive(Clone, PartialEq, Eq)]
pub struct Credentials(pub String);

impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Credentials(…)")
    }
}
