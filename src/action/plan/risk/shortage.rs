//! Describes why the scheduler can place only some of a service's tasks.

use std::fmt;

use skep_base::text::pluralize;
use skep_cluster::{
    Platform, Resource, Service, format_resource,
    scheduling::{CapacityLimit, Constraint, PlacementCapacity},
};

use super::{Warning, WarningId};

/// One reason why the scheduler can place only some of a service's tasks.
pub(in crate::plan) struct Shortage<'a> {
    limit: &'a CapacityLimit,
    /// The number of tasks that this limit allows.
    fitting: u64,
    /// The number of tasks that need a node.
    desired: u64,
    /// The number of nodes that meet the constraints.
    nodes: u64,
    /// The service with its new placement settings.
    service: &'a Service,
}

/// Returns one shortage for each limit in `room`.
pub(in crate::plan) fn shortages<'a>(
    room: &'a PlacementCapacity,
    service: &'a Service,
) -> impl Iterator<Item = Shortage<'a>> {
    room.limits.iter().map(|(limit, fitting)| Shortage {
        limit,
        fitting: *fitting,
        desired: room.desired,
        nodes: room.nodes,
        service,
    })
}

impl Shortage<'_> {
    /// Warns that some tasks will find no node.
    pub fn unschedulable(self) -> Warning {
        let consequence = match self.fitting {
            0 if self.service.mode.is_global() && *self.limit == CapacityLimit::Nodes => {
                "The service will run nowhere".into()
            }
            0 => "New tasks will stay pending".into(),
            fitting => format!("Only {fitting} of {} tasks can run", self.desired),
        };
        let text = format!("{consequence}: {self}.");
        Warning::caution(WarningId::Unschedulable, text).about(&self.service.name)
    }

    /// Warns that a start-first update can't place new tasks while the old ones run.
    pub fn blocks_start_first(self) -> Warning {
        let text = format!("With start-first, no new task fits next to the old ones: {self}.");
        Warning::caution(WarningId::NoCapacityForStartFirst, text).about(&self.service.name)
    }
}

/// Formats the cause as a clause, such as `host port 80 is free on 1 of 3 nodes`.
impl fmt::Display for Shortage<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { fitting, nodes, service, .. } = self;
        let eligible_nodes = pluralize(*nodes, "eligible node", "eligible nodes");
        match self.limit {
            CapacityLimit::Nodes if service.constraints.is_empty() => {
                f.write_str("no node is ready and active")
            }
            CapacityLimit::Nodes => {
                let mut parsed = service.constraints.iter().filter_map(|c| Constraint::parse(c));
                match parsed.find(|constraint| !constraint.has_known_key()) {
                    Some(Constraint { key, .. }) => {
                        write!(f, "the constraint key {key} is unknown and matches no node")
                    }
                    None => write!(f, "no active node matches {}", service.constraints.join(", ")),
                }
            }
            CapacityLimit::Platform => {
                let name =
                    |p: &Platform| format!("{}/{}", p.os, p.arch).trim_matches('/').to_owned();
                let platforms: Vec<String> = service.platforms.iter().map(name).collect();
                write!(f, "no eligible node has the image's platform ({})", platforms.join(", "))
            }
            CapacityLimit::Resource { kind, best_node: best, available: left } if *fitting == 0 => {
                write!(
                    f,
                    "no node has {} to reserve",
                    format_resource(kind, service.reserved.get(kind))
                )?;
                match left {
                    0 => Ok(()),
                    left => write!(f, " ({best} has the most, {})", format_resource(kind, *left)),
                }
            }
            CapacityLimit::Resource { kind, .. } => {
                let kind = match kind {
                    Resource::Memory => "memory",
                    Resource::Cpu => "CPU",
                    Resource::Generic(kind) => kind,
                };
                write!(f, "the nodes do not have enough unreserved {kind}")
            }
            CapacityLimit::MaxPerNode => {
                write!(f, "the limit is {} per node, with {eligible_nodes}", service.max_per_node)
            }
            CapacityLimit::Port(port) if fitting >= nodes => {
                write!(f, "host port {port} allows one task per node, with {eligible_nodes}")
            }
            CapacityLimit::Port(port) => {
                write!(f, "host port {port} is free on {fitting} of {eligible_nodes}")
            }
            CapacityLimit::Combined => {
                f.write_str("too few nodes meet all of the requirements at once")
            }
        }
    }
}
