//! Pins a service to the node that holds its local volume.

use super::{Change, Plan, Risk, document::set_field};

impl Plan {
    /// Returns the constraint that would keep this plan's service on the node with its data.
    pub fn pin_constraint(&self) -> Option<&str> {
        let [_] = self.steps.as_slice() else { return None };
        self.warnings.iter().find_map(|warning| match &warning.risk {
            Risk::VolumeMayMove { pin, .. } => pin.as_deref(),
            _ => None,
        })
    }

    /// Returns a change that writes this plan's spec with [`Plan::pin_constraint`] added.
    pub fn pinned_change(&self) -> Option<Change> {
        const PATH: [&str; 3] = ["TaskTemplate", "Placement", "Constraints"];
        let pin = self.pin_constraint()?;
        let planned = &self.steps.first()?.change;
        // Start from the change itself, so that a canary policy is not made permanent.
        let mut spec = planned.split_canary().0.apply(self.documents.first()?).ok()?;
        let current = PATH.iter().fold(&spec, |part, field| &part[field]);
        let mut constraints = current.as_array().cloned().unwrap_or_default();
        constraints.push(pin.into());
        set_field(&mut spec, &PATH, constraints).ok()?;
        Some(Change::Spec(Box::new(spec)).with_modifiers_of(planned))
    }
}
