//! Reads and adds the placement constraints of a spec.

use serde_json::Value;
use skep_cluster::{scheduling::Constraint, spec::items};

use super::{DocumentError, document::set_field};

const CONSTRAINTS: [&str; 3] = ["TaskTemplate", "Placement", "Constraints"];

/// Appends a placement constraint to a service's spec.
pub(in crate::plan) fn add_constraint(
    spec: &mut Value,
    constraint: &str,
) -> Result<(), DocumentError> {
    let mut constraints = items(&spec["TaskTemplate"]["Placement"]["Constraints"]).to_vec();
    constraints.push(constraint.into());
    set_field(spec, &CONSTRAINTS, constraints)
}

/// Returns true if `constraint` selects one node by its name or its ID.
pub(in crate::plan) fn is_pin(constraint: &str) -> bool {
    let is_identity = |key: &str| {
        ["node.hostname", "node.id"].iter().any(|identity| key.eq_ignore_ascii_case(identity))
    };
    constraint.contains("==") && Constraint::parse(constraint).is_some_and(|c| is_identity(c.key))
}
