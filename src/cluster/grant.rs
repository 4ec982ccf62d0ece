//! The permissions for one cluster, without the function that creates them.

pub use skep_grant::{
    CleanupGrant, ClusterNo, Grant, MayCleanUp, MayRunShells, MayWrite, ShellGrant, WriteGrant,
};
