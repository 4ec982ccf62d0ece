//! Leaves services out of a deploy.

use skep_base::text::name_list;

use super::{Blocker, Recording, StackPlan, WriteTarget};
use crate::{plan::object::name_of, spec::StackObject};

impl Recording {
    /// Returns the full name of the service that `name` stands for, with or without the stack's
    /// prefix. `plan` was built from this recording.
    fn full_service_name(&self, name: &str, plan: &StackPlan) -> Option<String> {
        let names = [name.to_owned(), format!("{}_{name}", self.stack)];
        let is_planned = |name: &String| {
            plan.changes.iter().any(|c| c.kind == StackObject::Service && c.name == *name)
        };
        names.into_iter().find(is_planned)
    }

    /// Drops the writes of the services `names`. `plan` was built from this recording.
    pub fn exclude(&mut self, names: &[String], plan: &StackPlan) {
        for name in names {
            let Some(service) = self.full_service_name(name, plan) else {
                self.blockers.push(Blocker::UnknownExclusion { name: name.clone() });
                continue;
            };
            if plan.changed_services().any(|changed| changed == service)
                && !self.excluded.contains(&service)
            {
                self.excluded.push(service);
            }
        }

        let Self { writes, known_objects, excluded, .. } = self;
        writes.retain(|write| {
            let object = match &write.target {
                WriteTarget::Removed(id) => known_objects.by_id(write.kind, id),
                WriteTarget::New(_) | WriteTarget::Existing { .. } => Some(&write.body),
            };
            let is_excluded =
                object.is_some_and(|o| excluded.iter().any(|name| name == name_of(o)));
            write.kind != StackObject::Service || !is_excluded
        });
    }
}

impl StackPlan {
    fn changed_services(&self) -> impl Iterator<Item = &str> {
        let changed = self.changes.iter().filter(|change| change.is_change());
        changed.filter(|change| change.kind == StackObject::Service).map(|change| &*change.name)
    }

    /// Returns the sorted names of the services that change, or that would if they weren't excluded.
    pub fn excludable_services(&self) -> Vec<&str> {
        let mut names = Vec::from_iter(self.changed_services());
        names.extend(self.excluded.iter().map(String::as_str));
        names.sort_unstable();
        names
    }

    /// Describes how the result differs from the request, also because of excluded services.
    pub fn remaining_difference(&self) -> Option<String> {
        let mut differences = Vec::from_iter(self.unmet().map(ToString::to_string));
        if !self.excluded.is_empty() {
            differences.push(describe_exclusion(&self.excluded));
        }
        (!differences.is_empty()).then(|| differences.join(" "))
    }
}

pub(super) fn describe_exclusion(services: &[String]) -> String {
    let verb = if services.len() == 1 { "is" } else { "are" };
    let names = name_list(services.iter().map(String::as_str));
    format!("The stack still differs from its files, because {names} {verb} excluded.")
}
