//! Plans for what runs by itself instead of editing a spec: jobs on tasks and volumes, shells, probes,
//! port forwards, plugins, cleanups and changes to the Swarm itself.

pub mod cleanup;
mod download;
pub(super) mod forward;
mod host_shell;
pub(super) mod plugin;
pub(super) mod probe;
pub(super) mod shell;
pub(super) mod swarm;
mod swarm_access;
pub mod task;
pub mod transfer;

pub use self::{
    download::{Download, DownloadPlan, describe_private_image},
    forward::{ApprovedForward, ForwardPlan, ForwardRefusal, ForwardTarget, PortMapping},
    host_shell::HostShellPlan,
    plugin::{PluginPlan, PluginRefusal},
    probe::{
        ApprovedProbes, PlannedProbe, ProbeId, ProbePlan, TaskProbe, TooManyProbes,
        host_connection_command, host_listeners_command,
    },
    shell::{ShellPlan, ShellRefusal, TaskContainer},
    swarm::{ApprovedSwarmChange, SwarmChange, SwarmReport, TokenRotation},
    swarm_access::SwarmAccessPlan,
};
