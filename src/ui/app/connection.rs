//! The connection types that the views display.

pub(in crate::ui) use crate::watcher::ClusterHealth;
