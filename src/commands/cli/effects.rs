//! What a command line does to clusters, as far as their selection depends on that.

use super::{
    Cli, CliCommand, NetworkCommand, NodeCommand, ServiceCommand, StackCommand, VolumeCommand,
};

/// The clusters that a command covers.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Coverage {
    OneCluster,
    AllClusters,
    /// All clusters, of which the first is on screen.
    Ui,
}

impl Cli {
    pub(crate) fn coverage(&self) -> Coverage {
        match &self.command {
            None => Coverage::Ui,
            Some(
                CliCommand::Check(_)
                | CliCommand::Monitor(_)
                | CliCommand::Report(_)
                | CliCommand::Snapshot(_)
                | CliCommand::Nodes(_),
            ) => Coverage::AllClusters,
            Some(_) => Coverage::OneCluster,
        }
    }

    /// Returns true if the command line turns on read-only mode.
    pub(crate) fn is_read_only(&self) -> bool {
        self.read_only || self.wall || matches!(self.command, Some(CliCommand::Monitor(_)))
    }

    /// Returns false for the commands that are known to only read.
    pub(crate) fn may_write(&self) -> bool {
        let Some(command) = &self.command else { return true };
        match command {
            CliCommand::Service { command } => !matches!(
                command,
                ServiceCommand::Ls { .. }
                    | ServiceCommand::Ps { .. }
                    | ServiceCommand::Inspect { .. }
                    | ServiceCommand::Logs { .. }
            ),
            CliCommand::Stack { command, .. } => !matches!(
                command,
                StackCommand::Ls { .. }
                    | StackCommand::Ps { .. }
                    | StackCommand::Services { .. }
                    | StackCommand::Plan { .. }
                    | StackCommand::Drift { .. }
                    | StackCommand::Export { .. }
            ),
            CliCommand::Network { command: NetworkCommand::Check(args) } => args.probe,
            CliCommand::Network { command: NetworkCommand::Ls(_) }
            | CliCommand::Node { command: NodeCommand::Logs(_) }
            | CliCommand::Volume { command: VolumeCommand::Ls { .. } }
            | CliCommand::Why(_)
            | CliCommand::Logs(_)
            | CliCommand::Errors(_)
            | CliCommand::Events(_)
            | CliCommand::Sites(_)
            | CliCommand::Routes(_)
            | CliCommand::Top(_)
            | CliCommand::Images(_)
            | CliCommand::Df(_) => false,
            _ => self.coverage() == Coverage::OneCluster,
        }
    }
}
