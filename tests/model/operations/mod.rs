//! Operations with several steps, and their tracking.

pub mod canary;
pub mod data_location;
pub mod deploys;
mod downloads;
pub mod follow;
pub mod lifecycle;
pub mod maintenance;
mod rotated_rollbacks;
pub mod rotation;
pub mod tasks;
pub mod transfers;
pub mod volume_archives;
