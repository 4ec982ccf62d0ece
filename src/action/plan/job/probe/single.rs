//! Single tests that only read. They need the shell grant and are audited, but need no
//! confirmation, because they run a fixed script and create no container.

use std::net::{IpAddr, SocketAddr};

use skep_cluster::{Store, Task, grant::ShellGrant};

use super::LISTENERS_SCRIPT;
use crate::plan::{
    job::{ShellPlan, ShellRefusal},
    review::Approved,
};

const CONNECTION_SCRIPT: &str = concat!(include_str!("connect.sh"), include_str!("connection.sh"));

/// A test that runs in a task.
#[derive(Clone, Debug)]
pub enum TaskProbe {
    Listeners,
    /// Resolves `host`, and connects to it and to each of `addresses`.
    Connection {
        host: String,
        port: Option<u16>,
        addresses: Vec<IpAddr>,
    },
}

impl TaskProbe {
    /// Returns the program and the arguments of this test.
    pub fn command(&self) -> Vec<String> {
        match self {
            Self::Listeners => {
                ["sh", "-c", LISTENERS_SCRIPT, "listeners"].map(str::to_owned).into()
            }
            Self::Connection { host, port, addresses } => {
                let port = port.unwrap_or_default().to_string();
                let start = ["sh", "-c", CONNECTION_SCRIPT, "connection", host, &port];
                start
                    .map(str::to_owned)
                    .into_iter()
                    .chain(addresses.iter().map(IpAddr::to_string))
                    .collect()
            }
        }
    }

    /// Returns the command that runs this test in `task`.
    ///
    /// # Errors
    /// Fails if no command can run in the task.
    pub fn approve(
        &self,
        grant: &ShellGrant,
        task: &Task,
        store: &Store,
    ) -> Result<Approved<ShellPlan>, ShellRefusal> {
        let command = self.command();
        Ok(Approved::new(ShellPlan::for_task(grant.cluster(), task, command, store)?))
    }
}

/// Returns the command that lists a container's sockets on its host, or `None` for an invalid ID.
///
/// The engine may run in another PID namespace or on another host than the shell, so the command
/// first checks that the process belongs to the container.
pub fn host_listeners_command(container: &str, pid: u64) -> Option<String> {
    let is_id = !container.is_empty() && container.bytes().all(|byte| byte.is_ascii_hexdigit());
    is_id.then(|| {
        format!(
            "grep -qs {container} /proc/{pid}/cgroup || {{ echo hidden; exit; }}\nset -- \
             {pid}\n{LISTENERS_SCRIPT}"
        )
    })
}

/// Returns the command that connects to `address` from a host.
pub fn host_connection_command(address: SocketAddr) -> String {
    format!("set -- {} {}\n{CONNECTION_SCRIPT}", address.ip(), address.port())
}
