//! What a plan does to one object of a stack.

/// What a deploy does to an object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StackAction {
    Create,
    Update,
    /// The object is removed and recreated because it can't be updated in place.
    Replace,
    Remove,
    /// The object already matches the desired spec.
    Unchanged,
}

impl StackAction {
    /// Returns the name of the action as it appears in JSON output.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Create => "create",
            Self::Update => "update",
            Self::Replace => "replace",
            Self::Remove => "remove",
            Self::Unchanged => "unchanged",
        }
    }

    /// Returns the symbol that is shown before an object: `+`, `~`, `±`, `-` or `=`.
    pub fn symbol(self) -> &'static str {
        match self {
            Self::Create => "+",
            Self::Update => "~",
            Self::Replace => "±",
            Self::Remove => "-",
            Self::Unchanged => "=",
        }
    }
}
