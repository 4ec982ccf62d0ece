//! The table: the operations, the service shapes, and what is expected where they cross.
//!
//! To add an operation, add a variant and its name here, and the commands that run it in `drive`.
//! To add a shape, add a row to [`SHAPES`].

use self::{Image::*, Storage::*};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operation {
    ForceUpdate,
    ImageUpdate,
    Rollback,
    ScaleUp,
    ScaleDown,
    StopAndStart,
    TaskRestart,
    StackDeploy,
    PlainDrain,
    GracefulDrain,
    /// Someone deploys the unchanged file while the service is being moved.
    GracefulDrainDuringDeploy,
    Rebalance,
    RebalanceDuringDeploy,
}

pub const OPERATIONS: [(&str, Operation); 13] = [
    ("force-update", Operation::ForceUpdate),
    ("image-update", Operation::ImageUpdate),
    ("rollback", Operation::Rollback),
    ("scale-up", Operation::ScaleUp),
    ("scale-down", Operation::ScaleDown),
    ("stop-start", Operation::StopAndStart),
    ("task-restart", Operation::TaskRestart),
    ("stack-deploy", Operation::StackDeploy),
    ("plain-drain", Operation::PlainDrain),
    ("graceful-drain", Operation::GracefulDrain),
    ("graceful-drain-during-deploy", Operation::GracefulDrainDuringDeploy),
    ("rebalance", Operation::Rebalance),
    ("rebalance-during-deploy", Operation::RebalanceDuringDeploy),
];

impl Operation {
    pub fn is_drain(self) -> bool {
        matches!(self, Self::PlainDrain | Self::GracefulDrain | Self::GracefulDrainDuringDeploy)
    }

    pub fn is_rebalance(self) -> bool {
        matches!(self, Self::Rebalance | Self::RebalanceDuringDeploy)
    }

    /// Returns true if the operation affects every service, so that its cells share one run.
    pub fn is_node_wide(self) -> bool {
        self.is_drain() || self.is_rebalance()
    }

    pub fn has_concurrent_deploy(self) -> bool {
        matches!(self, Self::GracefulDrainDuringDeploy | Self::RebalanceDuringDeploy)
    }
}

/// Where PostgreSQL stores its data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Storage {
    Named,
    /// An anonymous volume in the service's spec.
    Anonymous,
    /// An anonymous volume from the image's `VOLUME`.
    ImageVolume,
    /// A bind mount of a directory that each node has its own copy of.
    Bind,
    /// A bind mount of a directory that all nodes share, as with NFS. A label states this, because
    /// the directory can't be distinguished from a local one.
    Shared,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Image {
    /// Every node has the image, and no registry does.
    Local,
    /// The nodes pull the image from a private registry.
    Pulled,
    /// Like `Pulled`, but the registry login has changed since the tasks started.
    PulledWithOldToken,
    /// The tag was removed from every node under the running tasks.
    Removed,
}

/// A service. It runs PostgreSQL if it has storage, and otherwise nginx.
#[derive(Clone, Copy, Debug)]
pub struct Shape {
    pub storage: Option<Storage>,
    pub replicas: u64,
    pub image: Image,
    pub is_pinned: bool,
    pub starts_first: bool,
    pub has_health_check: bool,
    /// True if every task binds the same port on its node.
    pub has_host_port: bool,
    /// True if a node has enough memory for only one task.
    pub fills_node: bool,
    pub restarts: bool,
    /// True if skep reaches the nodes over SSH, and can see whether a host's directory is empty.
    pub has_host_shells: bool,
}

const fn web(replicas: u64) -> Shape {
    Shape {
        storage: None,
        replicas,
        image: Local,
        is_pinned: false,
        starts_first: false,
        has_health_check: true,
        has_host_port: false,
        fills_node: false,
        restarts: true,
        has_host_shells: false,
    }
}

const fn db(storage: Storage) -> Shape {
    Shape { storage: Some(storage), has_health_check: false, ..web(1) }
}

pub const SHAPES: &[(&str, Shape)] = &[
    ("db-named", db(Named)),
    ("db-named-pinned", Shape { is_pinned: true, ..db(Named) }),
    ("db-named-pinned-pulled", Shape { is_pinned: true, image: Pulled, ..db(Named) }),
    ("db-named-start-first", Shape { starts_first: true, ..db(Named) }),
    ("db-named-pinned-start-first", Shape { is_pinned: true, starts_first: true, ..db(Named) }),
    ("db-anonymous", db(Anonymous)),
    ("db-image-volume", db(ImageVolume)),
    ("db-bind", db(Bind)),
    ("db-bind-ssh", Shape { has_host_shells: true, ..db(Bind) }),
    ("db-bind-pinned", Shape { is_pinned: true, ..db(Bind) }),
    ("db-shared", db(Shared)),
    ("db-shared-start-first", Shape { starts_first: true, ..db(Shared) }),
    ("web-1", web(1)),
    ("web-1-start-first", Shape { starts_first: true, ..web(1) }),
    ("web-1-image-removed", Shape { image: Removed, ..web(1) }),
    ("web-3", web(3)),
    ("web-2-pulled-start-first", Shape { image: Pulled, starts_first: true, ..web(2) }),
    ("web-3-old-token", Shape { image: PulledWithOldToken, ..web(3) }),
    ("web-2-host-port", Shape { has_host_port: true, ..web(2) }),
    ("web-1-host-port", Shape { has_host_port: true, ..web(1) }),
    ("web-3-no-capacity", Shape { fills_node: true, ..web(3) }),
    ("web-1-no-health-check", Shape { has_health_check: false, ..web(1) }),
    ("web-1-no-restart", Shape { restarts: false, ..web(1) }),
];

#[derive(Clone, Debug)]
pub struct Cell {
    /// The names of the operation and the shape, such as `rollback/db-named`.
    pub name: String,
    /// The position in the table, which makes the cell's stack name and host port unique.
    pub number: usize,
    pub operation: Operation,
    pub shape: Shape,
}

/// Whether a service can run without the node that it started on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Mobility {
    Movable,
    /// Swarm creates or places no replacement.
    Stuck,
    /// The replacement fails.
    Failing,
}

pub fn cells() -> Vec<Cell> {
    let mut cells = Vec::new();
    for (operation_name, operation) in OPERATIONS {
        for (shape_name, shape) in SHAPES.iter().filter(|(_, shape)| shape.is_tested_by(operation))
        {
            let name = format!("{operation_name}/{shape_name}");
            cells.push(Cell { name, number: cells.len(), operation, shape: *shape });
        }
    }
    cells
}

impl Shape {
    fn is_tested_by(&self, operation: Operation) -> bool {
        if operation.has_concurrent_deploy() {
            return self.storage.is_none() && self.mobility() == Mobility::Movable;
        }
        // A single command covers all cells of a node-wide operation, and it has only sockets.
        if self.has_host_shells && operation.is_node_wide() {
            return false;
        }
        // A service that fills the nodes would starve the cells beside it.
        let is_for_nodes = self.fills_node
            || !self.restarts
            || self.storage.is_none() && !self.has_health_check
            || self.has_host_port && self.replicas == 1;
        match operation {
            _ if is_for_nodes => operation.is_node_wide(),
            Operation::ScaleDown => self.replicas > 1,
            // The deploy that changes the token also erases the previous spec.
            Operation::Rollback => self.image != PulledWithOldToken,
            _ => true,
        }
    }

    pub fn mobility(&self) -> Mobility {
        if self.image == Removed {
            Mobility::Failing
        } else if self.is_pinned || self.fills_node || !self.restarts {
            Mobility::Stuck
        } else {
            Mobility::Movable
        }
    }
}

impl Cell {
    /// Returns true if the operation puts nothing at risk, so it must succeed without a danger.
    pub fn is_harmless(&self) -> bool {
        let Self { operation, shape, .. } = self;
        let keeps_data = match shape.storage {
            None | Some(Shared) => true,
            Some(Named | Bind) => shape.is_pinned,
            Some(Anonymous | ImageVolume) => false,
        };
        let has_one_writer = shape.storage.is_none() || !shape.starts_first;
        let can_move = shape.storage.is_none() && shape.mobility() == Mobility::Movable;
        shape.image != Removed
            && match operation {
                Operation::ForceUpdate
                | Operation::ImageUpdate
                | Operation::Rollback
                | Operation::StackDeploy => keeps_data && has_one_writer,
                // A stop is never harmless, so only the plan of the start is judged.
                Operation::StopAndStart | Operation::TaskRestart => keeps_data,
                Operation::ScaleUp | Operation::ScaleDown => shape.storage.is_none(),
                Operation::PlainDrain => can_move && shape.replicas > 1,
                Operation::GracefulDrain | Operation::GracefulDrainDuringDeploy => can_move,
                Operation::Rebalance | Operation::RebalanceDuringDeploy => true,
            }
    }
}
