//! What the UI knows about one cluster: its model, its settings and its operations in progress.
//! Nothing here knows about screens or popups.

mod calls;
pub(crate) mod cluster;
pub(crate) mod column_layout;
pub(crate) mod containers;
pub(crate) mod copying;
pub(crate) mod demo_history;
pub(crate) mod disk_contents;
pub(crate) mod effect;
pub(crate) mod external_edit;
pub(crate) mod forwards;
pub(crate) mod investigations;
pub(crate) mod model;
pub(crate) mod node_shares;
pub(crate) mod operations;
pub(crate) mod other_clusters;
pub(crate) mod other_containers;
pub(crate) mod paths;
pub(crate) mod performance;
pub(crate) mod report;
pub(crate) mod sampling;
pub(crate) mod settings;
pub(crate) mod shells;
pub(crate) mod sockets;
pub(crate) mod sparkline_scale;
pub(crate) mod storage;
pub(crate) mod storage_reads;
pub(crate) mod subscriptions;
pub(crate) mod toast;
pub(crate) mod traffic;
pub(crate) mod trend;
