//! The reads that plan, export or follow a stack.

use std::path::{Path, PathBuf};

use skep_action::{compose::StackSource, plan::Recording};
use skep_base::sort::SharedSort;
use skep_cluster::StackRemains;

use super::Session;
use crate::{StackRequest, read_stack};

/// Maximum number of directory entries to offer as completions.
const MAX_DIR_ENTRIES: usize = 10_000;

impl Session {
    /// Records the input for a stack plan. Canceling the call kills the Docker CLI.
    pub async fn record_stack(self, request: StackRequest) -> Result<Box<Recording>, String> {
        let record = async |manager| {
            let versions = self.local.versions.clone();
            request.record_with_history(&manager, versions, self.swarm.clone(), None).await
        };
        self.with_manager(record).await.map(Box::new)
    }

    /// Reads the objects of `stacks` for an export.
    pub async fn stack_sources(self, stacks: Vec<String>) -> Result<Vec<StackSource>, String> {
        let mut sources = Vec::new();
        for stack in &stacks {
            sources
                .push(self.with_manager(async |manager| read_stack(&manager, stack).await).await?);
        }
        Ok(sources)
    }

    /// Reads what is left of a stack after its removal.
    pub(crate) async fn stack_remains(self, stack: String) -> Result<StackRemains, String> {
        self.with_manager(async |manager| manager.stack_remains(&stack).await).await
    }

    /// Lists a local directory, with a slash after each subdirectory. The list is empty if the
    /// directory is unreadable.
    pub async fn list_directory(self, dir: PathBuf) -> Vec<String> {
        tokio::task::spawn_blocking(move || entry_names(&dir)).await.unwrap_or_default()
    }
}

fn entry_names(dir: &Path) -> Vec<String> {
    let files = std::fs::read_dir(dir).into_iter().flatten().flatten().take(MAX_DIR_ENTRIES);
    let name = |file: std::fs::DirEntry| {
        // `Path::is_dir` follows symlinks, so links to directories get a slash too.
        let slash = if file.path().is_dir() { "/" } else { "" };
        Some(format!("{}{slash}", file.file_name().to_str()?))
    };
    let mut names: Vec<String> = files.filter_map(name).collect();
    names.shared_sort();
    names
}
