//! The arguments of the commands that copy volumes and images.

use std::path::PathBuf;

use clap::Subcommand;

use super::ConfirmArgs;

/// The subcommands of `skep volume`.
#[derive(Debug, Subcommand)]
pub enum VolumeCommand {
    /// List each copy of each volume with its node, size and users
    #[command(visible_alias = "list")]
    Ls {
        /// Print JSON
        #[arg(long)]
        json: bool,
    },
    /// Write a volume to a .tar.gz archive
    Backup(BackupArgs),
    /// Create a volume from a .tar or .tar.gz archive
    Restore(RestoreArgs),
    /// Remove one node's copy of a volume, with its data
    #[command(visible_alias = "remove")]
    Rm {
        /// Volume name
        #[arg(value_name = "NAME")]
        name: String,
        /// Node to remove the volume from
        #[arg(long, value_name = "NODE")]
        node: String,
        /// How the plan is confirmed.
        #[command(flatten)]
        confirm: ConfirmArgs,
    },
}

/// The options of `skep volume backup`.
#[derive(Debug, clap::Args)]
pub struct BackupArgs {
    /// Volume name
    #[arg(value_name = "NAME")]
    pub name: String,
    /// File to write, or - for standard output
    #[arg(long, short, value_name = "FILE")]
    pub output: PathBuf,
    /// Node to read from [default: the only node with a current copy]
    #[arg(long, value_name = "NODE")]
    pub node: Option<String>,
    /// Stop the services that use the volume, and start them again afterward
    #[arg(long, conflicts_with = "live")]
    pub stop: bool,
    /// Read the volume while it is in use, which may give an inconsistent copy
    #[arg(long)]
    pub live: bool,
    /// Read the copy even if its service uses another one
    #[arg(long)]
    pub stale: bool,
    /// How the plan is confirmed.
    #[command(flatten)]
    pub confirm: ConfirmArgs,
}

/// The options of `skep volume restore`.
#[derive(Debug, clap::Args)]
pub struct RestoreArgs {
    /// Volume name
    #[arg(value_name = "NAME")]
    pub name: String,
    /// Archive to read, or - for standard input
    #[arg(value_name = "FILE")]
    pub file: PathBuf,
    /// Node to write to [default: the only node with a current copy]
    #[arg(long, value_name = "NODE")]
    pub node: Option<String>,
    /// Replace an existing volume, and keep its data in a new volume
    #[arg(long)]
    pub replace: bool,
    /// Replace the copy even if its service uses another one
    #[arg(long)]
    pub stale: bool,
    /// Remove N leading directories from each name in the archive
    #[arg(long, value_name = "N")]
    pub strip_components: Option<usize>,
    /// How the plan is confirmed.
    #[command(flatten)]
    pub confirm: ConfirmArgs,
}

/// The options of `skep service move`.
#[derive(Debug, clap::Args)]
pub struct MoveArgs {
    /// Service name
    #[arg(value_name = "NAME")]
    pub name: String,
    /// Hostname or ID of the new node
    #[arg(long, value_name = "NODE", required_unless_present = "undo")]
    pub to: Option<String>,
    /// Node to copy from, if several may have the current data
    #[arg(long, value_name = "NODE", conflicts_with = "undo")]
    pub from: Option<String>,
    /// Return the service of an interrupted move to its old node
    #[arg(long, conflicts_with = "to")]
    pub undo: bool,
    /// How the plan is confirmed.
    #[command(flatten)]
    pub confirm: ConfirmArgs,
}

/// The subcommands of `skep image`.
#[derive(Debug, Subcommand)]
pub enum ImageCommand {
    /// Copy an image from a node that has it to other nodes, without a registry
    Copy {
        /// Image name and tag
        #[arg(value_name = "IMAGE")]
        image: String,
        /// Node to read from [default: any node that has the image]
        #[arg(long, value_name = "NODE")]
        from: Option<String>,
        /// Node to copy to (can be repeated) [default: all nodes that lack the image]
        #[arg(long, value_name = "NODE")]
        to: Vec<String>,
        /// How the plan is confirmed.
        #[command(flatten)]
        confirm: ConfirmArgs,
    },
}
