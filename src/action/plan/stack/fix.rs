//! Applies the fixes that a plan offers to the services of a stack.

use super::{Recording, StackPlan};
use crate::{
    plan::{object::name_of, risk::Fix},
    spec::StackObject,
};

impl StackPlan {
    /// Returns the name of each service that `fix` helps, with the value to write.
    pub fn fix_values(&self, fix: Fix) -> impl Iterator<Item = (&str, &str)> {
        self.changes.iter().filter_map(move |change| {
            let value = change.warnings.iter().find_map(|warning| fix.value_for(warning));
            Some((change.name.as_str(), value?))
        })
    }
}

impl Recording {
    /// Applies `fix` to the services that it helps in `plan`, which was built from this recording.
    pub fn apply_fix(&mut self, fix: Fix, plan: &StackPlan) {
        for (service, value) in plan.fix_values(fix) {
            let mut writes = self.writes.iter_mut().filter(|w| w.kind == StackObject::Service);
            if let Some(write) = writes.find(|write| name_of(&write.body) == service) {
                // The engine rejects a malformed spec anyway.
                let _ = fix.apply(&mut write.body, value);
            }
        }
    }
}
