//! The details that some risks carry about their cause.

use skep_base::text::name_list;
use skep_cluster::wiring::{Effect, Fault, FaultStage};

/// The reason why two copies of a service run at the same time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OverlapCause {
    StartFirst,
    /// The stop grace period is longer than Swarm waits.
    SlowStop,
    /// A one-replica service gets more replicas.
    ScaleUp,
}

/// The purpose of the tasks that a change starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Starts {
    /// They take the place of running tasks.
    Replacements,
    /// They add to the running tasks, if there are any.
    Additions,
    /// They are the service's only tasks, and no node can run them.
    Nowhere,
    /// The service is stopped now, and needs new tasks when it is started again.
    Later,
}

/// A fault that a change introduces.
#[derive(Clone, Debug, PartialEq)]
pub struct NewFault {
    pub fault: Fault,
    /// The addresses of the routes that have the fault. Empty for other faults.
    pub sites: Vec<String>,
    /// True if the fault breaks a route or a connection that works now.
    pub is_regression: bool,
}

impl NewFault {
    pub(in crate::plan) fn message(&self) -> String {
        format!("{}: {}. {}", self.consequence(), self.fault.cause(), self.fault.fix())
    }

    /// Describes what users will notice, in a clause that starts the message.
    fn consequence(&self) -> String {
        let sites = name_list(self.sites.iter().map(String::as_str));
        let effect = self.fault.effect;
        let stage = self.fault.stage();
        if matches!(stage, FaultStage::Name) {
            return "Connections may reach the wrong service".into();
        }

        if sites.is_empty() {
            return match (stage, effect) {
                (FaultStage::Proxy, Effect::Degraded) => "Routes may be lost".into(),
                (FaultStage::Proxy, _) => "No route will work".into(),
                _ => "Connections will fail".into(),
            };
        }

        if effect != Effect::Down {
            format!("{sites} will be unreliable")
        } else if self.is_regression {
            format!("Takes {sites} down")
        } else {
            format!("{sites} will not work")
        }
    }
}
