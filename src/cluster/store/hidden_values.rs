//! Collects the values that text about the Swarm must not repeat.

use std::sync::Arc;

use super::Store;
use crate::{
    Service,
    spec::{HiddenValues, ValueSources},
};

/// The number of replaced specs that are remembered. Problems and events can still quote them.
const MAX_RETIRED_SPECS: usize = 256;

impl Store {
    /// Returns the hidden values of all services and tasks, including those of earlier specs.
    pub fn hidden_values(&self) -> &HiddenValues {
        self.hidden_values.get_or_init(|| {
            let mut sources = ValueSources::default();
            for service in self.services.values() {
                sources.specs.extend(service.previous.iter().chain([&service.spec]).cloned());
            }
            sources.specs.extend(self.retired_specs.iter().cloned());
            let tasks = self.tasks.rows().map(|(_, row)| &row.task);
            let outdated = tasks.filter(|task| !self.has_current_template(task));
            sources.specs.extend(outdated.map(|task| Arc::clone(&task.spec.json)));

            for node in self.nodes() {
                sources.names.insert(Arc::clone(&node.hostname));
                sources.names.extend(node.labels.iter().map(|(_, value)| Arc::clone(value)));
            }
            sources.names.extend(self.networks.values().map(|network| Arc::clone(&network.name)));
            HiddenValues::new(sources)
        })
    }

    pub(super) fn has_current_template(&self, task: &crate::Task) -> bool {
        self.services.get(&task.service).is_some_and(|own| own.template == task.spec.template)
    }

    /// Remembers the spec of a service that was updated or removed.
    pub(super) fn retire_spec(&mut self, service: &Service) {
        if self.retired_specs.len() == MAX_RETIRED_SPECS {
            self.retired_specs.pop_front();
        }
        self.retired_specs.push_back(Arc::clone(&service.spec));
        self.hidden_values.take();
    }
}
