//! Runs commands in containers and creates debug containers.
//! Both require a [`skep_cluster::grant::ShellGrant`].

mod debug_container;
mod exec;
mod forward_helper;
mod processes;
mod stream;

pub use debug_container::DebugContainer;
pub use exec::{Exec, ExecSpec, ExecState, TerminalSize};
pub use forward_helper::ForwardHelper;
pub use processes::{Process, process_tree};
pub use stream::{ShellReader, ShellStream, ShellWriter};
