//! Kills the processes that a shell left behind. The engine keeps an exec running indefinitely
//! after its connection closes.

use std::time::Duration;

use super::open_shells::{ShellFact, ShellTeller, Tracked};
use crate::{
    engine::{Engine, EngineError, ExecSpec, Process, family},
    grant::ShellGrant,
    keep::{HeldNote, ShellNote},
    session::nodes::NodeEngines,
};

/// The timeout for one cleanup attempt.
const PATIENCE: Duration = Duration::from_secs(15);
/// The initial delay between cleanup attempts. It doubles up to [`LONGEST`].
const AGAIN: Duration = Duration::from_secs(2);
const LONGEST: Duration = Duration::from_secs(60);

/// The output limit for the cleanup script, which should print nothing but errors.
const WORDS: usize = 64 << 10;

/// The environment variable that marks every process started from a shell.
pub(super) const MARK: &str = "SKEP_EXEC";

/// Sends SIGHUP to all marked processes, the other processes in their sessions, and their
/// descendants. Survivors get SIGKILL. The script fails if any process remains.
const SCRIPT: &str = r#"sessions=' '
has() {
  case "$1" in *" $2 "*) ;; *) return 1 ;; esac
}
grow() {
  more=
  for p in /proc/[0-9]*; do
    { read -r stat <"$p/stat"; } 2>/dev/null || continue
    pid=${p#/proc/}
    set -- ${stat##*) }
    case $1 in Z | X) continue ;; esac
    has "$all" "$pid" || {
      has "$all" "$2" || has "$sessions" "$4" || continue
      all="$all$pid " more=1
    }
    [ "$4" = 0 ] || has "$sessions" "$4" || { sessions="$sessions$4 " more=1; }
  done
}
marked() {
  command -v grep >/dev/null && { grep -l "$mark" /proc/[0-9]*/environ; return; }
  for e in /proc/[0-9]*/environ; do
    case "$(cat "$e")" in *"$mark"*) echo "$e" ;; esac
  done
}
find() {
  all=' '
  for e in $(marked 2>/dev/null); do
    e=${e#/proc/}
    all="$all${e%/environ} "
  done
  more=1
  while [ -n "$more" ]; do grow; done
}
each() {
  find
  for pid in $all; do kill "-$1" "$pid" 2>/dev/null; done
}
gone() {
  find
  [ "$all" = ' ' ]
}
each HUP
gone && exit 0
sleep 1
each KILL
gone && exit 0
sleep 1
gone"#;

/// Generates a random value for [`MARK`].
pub(super) fn new_mark() -> String {
    std::iter::repeat_with(fastrand::alphanumeric).take(16).collect()
}

/// Kills leftover shell processes on any node.
#[derive(Clone, Debug)]
pub(super) struct Sweeper {
    pub nodes: NodeEngines,
    pub grant: ShellGrant,
}

impl Sweeper {
    /// Kills the shell that `note` describes and everything it started. Returns the processes that
    /// are known to have survived.
    async fn sweep(&self, note: &ShellNote) -> Result<Vec<Process>, Unswept> {
        let done = async {
            let engine = self.nodes.engine(&note.node.as_str().into()).await;
            let engine = engine.map_err(|no| match no.gone {
                true => Unswept::NodeGone,
                false => Unswept::Failed(no.why),
            })?;
            let engine = engine.for_shell(&self.grant);
            let Some(container) = &note.container else {
                let removed = engine.remove_debug(&note.mark).await;
                return removed.map(|()| Vec::new()).map_err(|e| Unswept::Failed(e.to_string()));
            };
            // List the processes first. Once the shell is gone, its children can't be distinguished
            // from the container's own processes.
            let before = its_processes(&engine, container, note).await;
            let ended = end_marked(&engine, container, &note.mark).await;
            let stays = match before {
                Some(before) if !before.is_empty() => still(&engine, container, &before).await,
                _ => Vec::new(),
            };
            if stays.is_empty() {
                ended.map(|()| stays).map_err(Unswept::Failed)
            } else {
                Ok(stays)
            }
        };
        let done = tokio::time::timeout(PATIENCE, done).await;
        done.unwrap_or_else(|_| Err(Unswept::Failed("timed out".into())))
    }

    /// Makes one attempt to clean up a shell.
    ///
    /// The record is deleted if the cleanup succeeds, or if it is abandoned, which is reported to
    /// the user. If a retry might help, the record is returned with the error.
    pub async fn try_once(
        &self,
        held: HeldNote,
        teller: &ShellTeller,
    ) -> Result<(), (HeldNote, String)> {
        match self.sweep(held.note()).await {
            Ok(stays) if stays.is_empty() => {}
            Ok(stays) => teller.tell(ShellFact::Stays(stays)),
            Err(Unswept::NodeGone) => teller.tell(ShellFact::NodeGone),
            Err(Unswept::Failed(why)) if held.is_old() => teller.tell(ShellFact::GivenUp(why)),
            Err(Unswept::Failed(why)) => return Err((held, why)),
        }
        held.forget();
        Ok(())
    }

    /// Cleans up a shell. Failures are reported, and retried if that might help.
    pub async fn end(self, Tracked { held, open }: Tracked) {
        if let Err((held, why)) = self.try_once(held, &open.teller()).await {
            open.tell(ShellFact::Left(why));
            let teller = open.teller();
            drop(open);
            self.until_done(held, teller).await;
        }
    }

    /// Retries the cleanup until it finishes or skep exits. The next run picks up any remaining
    /// records.
    pub async fn until_done(self, mut held: HeldNote, teller: ShellTeller) {
        let mut wait = AGAIN;
        while let Err((again, why)) = self.try_once(held, &teller).await {
            held = again;
            tracing::warn!(task = held.note().task, why, "failed to clean up a shell");
            tokio::time::sleep(wait).await;
            wait = (wait * 2).min(LONGEST);
        }
    }
}

/// An error from cleaning up a shell.
enum Unswept {
    /// The shell's node has left the Swarm.
    NodeGone,
    Failed(String),
}

/// Returns the shell's process tree, or `None` if it can't be determined.
async fn its_processes(engine: &Engine, container: &str, note: &ShellNote) -> Option<Vec<Process>> {
    let state = engine.exec_state(note.exec.as_ref()?).await.ok()?;
    let all = engine.processes(container).await.ok()?;
    // After the shell exits, its PID may be reused by an unrelated process.
    let is_its_own = state.running || all.iter().all(|process| process.pid != state.pid);
    (state.pid != 0 && is_its_own).then(|| family(&all, state.pid))
}

/// Returns the processes in `before` that are still running.
async fn still(engine: &Engine, container: &str, before: &[Process]) -> Vec<Process> {
    let Ok(mut all) = engine.processes(container).await else { return Vec::new() };
    all.retain(|one| before.iter().any(|other| other.pid == one.pid));
    all
}

async fn end_marked(engine: &Engine, container: &str, mark: &str) -> Result<(), String> {
    // Quote the `=` so that the script's own text does not contain the marker.
    let script = format!("mark={MARK}'='{mark}; {SCRIPT}");
    let spec = ExecSpec {
        container: container.into(),
        command: vec!["sh".into(), "-c".into(), script],
        env: Vec::new(),
        size: None,
        stdin: false,
    };
    let exec = match engine.create_exec(&spec).await {
        Ok(exec) => exec,
        // The processes died with the container.
        Err(error) if error.misses_container() => return Ok(()),
        Err(EngineError::Refusal { status: 409, said, .. }) if said.contains("not running") => {
            return Ok(());
        }
        Err(error) => return Err(error.to_string()),
    };
    let mut stream = engine.start_exec(&exec).await.map_err(|error| error.to_string())?;
    let mut said = Vec::new();
    while let Some(pieces) = stream.reader.next().await.map_err(|error| error.to_string())? {
        said.extend(pieces.into_iter().flat_map(|(_, bytes)| bytes));
        if said.len() > WORDS {
            return Err("the cleanup script produced too much output".into());
        }
    }
    let mut state = engine.exec_state(exec.id()).await.map_err(|error| error.to_string())?;
    while state.running {
        tokio::time::sleep(Duration::from_millis(50)).await;
        state = engine.exec_state(exec.id()).await.map_err(|error| error.to_string())?;
    }
    match state.exit_code {
        Some(0) => Ok(()),
        Some(126 | 127) => Err(super::refused::in_stream(&String::from_utf8_lossy(&said))),
        _ => Err("some processes could not be killed".into()),
    }
}
