//! Finds and reads the secrets and configs of a task. Docker's archives have the file that such a
//! mount hides, which is usually empty.

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::{Context, Result, bail};
use skep_action::plan::task::{FileCopy, RemotePath};
use skep_engine::{Engine, ExecSpec, Output};
use tokio::time::{sleep, timeout};

use super::destination::{resolve, resolve_below};

/// More than Swarm allows for a secret or a config.
const MAX_FILE_BYTES: usize = 4 << 20;
const READ_TIMEOUT: Duration = Duration::from_secs(30);
const EXIT_POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Returns the secrets and configs at or below `root`, each with its path relative to `root`.
pub(super) async fn find_below(
    engine: &Engine,
    copy: &FileCopy,
    root: &RemotePath,
) -> Result<Vec<(RemotePath, PathBuf)>> {
    let mut found = Vec::new();
    if copy.mounted_files.is_empty() {
        return Ok(found);
    }

    let root = resolve(engine, copy, root).await?;
    let files = Vec::from_iter(copy.mounted_files.iter().filter_map(RemotePath::split));
    for siblings in files.chunk_by(|(a, _), (b, _)| a == b) {
        let directory = resolve(engine, copy, &siblings[0].0).await?;
        for (_, name) in siblings {
            let file = resolve_below(engine, copy, directory.clone(), name).await?;
            if let Ok(relative) = Path::new(file.as_str()).strip_prefix(root.as_str()) {
                found.push((file.clone(), relative.to_owned()));
            }
        }
    }
    Ok(found)
}

/// Reads `file` as the task sees it.
pub(super) async fn read(engine: &Engine, copy: &FileCopy, file: &RemotePath) -> Result<Vec<u8>> {
    let spec = ExecSpec {
        container: copy.container.id.to_string(),
        command: vec!["cat".into(), file.as_str().into()],
        env: Vec::new(),
        size: None,
        stdin: false,
    };
    timeout(READ_TIMEOUT, output_of(engine, &spec)).await.context("the task doesn't respond")?
}

async fn output_of(engine: &Engine, spec: &ExecSpec) -> Result<Vec<u8>> {
    let exec = engine.create_exec(spec).await?;
    let mut stream = engine.start_exec(&exec).await?;
    let mut content = Vec::new();
    while let Some(chunks) = stream.reader.next().await? {
        for (_, bytes) in chunks.iter().filter(|(output, _)| *output == Output::Stdout) {
            content.extend_from_slice(bytes);
        }
        if content.len() > MAX_FILE_BYTES {
            bail!("the file is too large");
        }
    }

    // The output can end before the engine has the exit code.
    let mut state = engine.exec_state(exec.id()).await?;
    while state.running {
        sleep(EXIT_POLL_INTERVAL).await;
        state = engine.exec_state(exec.id()).await?;
    }
    match state.exit_code {
        Some(0) => Ok(content),
        Some(126 | 127) => bail!("the image has no 'cat'"),
        _ => bail!("the task's user can't read it"),
    }
}
