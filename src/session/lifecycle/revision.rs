//! Explains why the user sees another plan than the one that they have confirmed.

use std::fmt;

use skep_base::text::name_list;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Revision {
    /// The plan has become riskier, or would write something else.
    Outdated,
    /// Someone else has changed the objects with these names before the first write.
    Changed(Vec<String>),
    /// The writes to the objects with these names have met a conflict.
    Conflicted(Vec<String>),
    /// A stack's plan has stopped for this reason, after `applied` of its `total` steps.
    Stopped { reason: String, applied: usize, total: usize },
}

impl fmt::Display for Revision {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let list = |names: &[String]| name_list(names.iter().map(String::as_str));
        match self {
            Self::Outdated => {
                f.write_str("The Swarm has changed since this was planned. Nothing was sent.")
            }
            Self::Changed(names) => {
                let verb = if names.len() == 1 { "has" } else { "have" };
                write!(
                    f,
                    "{} {verb} changed since this was planned. Nothing was sent.",
                    list(names)
                )
            }
            Self::Conflicted(names) if names.len() == 1 => {
                write!(f, "{} has changed since it was read, so it was not written.", list(names))
            }
            Self::Conflicted(names) => {
                let names = list(names);
                write!(f, "{names} have changed since they were read, so they were not written.")
            }
            Self::Stopped { reason, applied, total } => {
                write!(f, "{reason}. Applied {applied} of {total} steps.")
            }
        }
    }
}
