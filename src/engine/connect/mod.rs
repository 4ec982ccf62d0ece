//! Connects to Docker Engines over a local socket, TCP, TLS or the system's `ssh`.
//!
//! [`choose()`] selects the clusters to open, an [`Endpoint`] is the address of one engine, and a
//! [`Connector`] opens byte streams to it. skep's own HTTP client and bollard share the same
//! connector, so the layers above this module don't depend on the transport.

mod connector;
mod context;
mod credentials;
mod deadline;
mod endpoint;
mod node_endpoint;
mod node_network;
mod process;
pub mod prompts;
mod protection;
mod selection;
mod socket_dir;
mod ssh;
mod tls;
mod transport;

pub use connector::{Connector, Stream};
pub use context::{ContextError, DockerContext, DockerDir};
pub use credentials::{
    CredentialError, CredentialStore, RegistryAuth, RegistrySecret, registry_of,
};
pub use deadline::{evidence_deadline, read_timeout};
pub use endpoint::{Endpoint, EndpointError, SshTarget};
pub use node_endpoint::{NodeAddress, NodeRoute, NodeSettings, RouteError, node_route};
pub use node_network::Tunnel;
pub use process::Process;
pub use selection::{
    ClusterSelection, ClusterTarget, EnvironmentChoice, UnopenedCluster, choose,
    configured_clusters, unopened_clusters,
};
pub use socket_dir::{create_private_dir, private_dirs};
pub use ssh::error::{SshError, SshErrorKind};
pub use ssh::forwarded::PingHeaders;
pub use ssh::holder::run_ssh_holder;
pub use ssh::login::reset_login_backoff;
pub(crate) use ssh::one_time::OneTimeKey;
pub use ssh::session_pool::{EngineSession, IDLE_TIMEOUT};
pub use ssh::sessions::{SessionUse, SshSessions};
pub use tls::{TlsError, TlsFiles, describe_error as describe_tls_error};
pub use transport::Transport;
