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
        let Self { fault, sites, is_regression } = self;
        let sites = name_list(sites.iter().map(String::as_str));
        let consequence = match (fault.effect, fault.stage()) {
            (_, FaultStage::Name) => "Connections may reach the wrong service".into(),
            (Effect::Degraded, FaultStage::Proxy) if sites.is_empty() => {
                "Routes may be lost".into()
            }
            (_, FaultStage::Proxy) if sites.is_empty() => "No route will work".into(),
            _ if sites.is_empty() => "Connections will fail".into(),
            (Effect::Down, _) if *is_regression => format!("Takes {sites} down"),
            (Effect::Down, _) => format!("{sites} will not work"),
            _ => format!("{sites} will be unreliable"),
        };
        format!("{consequence}: {}. {}", fault.cause(), fault.fix())
    }
}
