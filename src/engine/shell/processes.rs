//! Lists the processes in a container, like `docker top`.

use std::{collections::HashSet, time::Duration};

use serde::Deserialize;

use crate::engine::{client::Engine, error::Result, gate::Limits, lists::encode_text};

const DEADLINE: Duration = Duration::from_secs(10);

/// The `ps` columns to request. `comm` omits the command's arguments, which may contain secrets.
const COLUMNS: [&str; 5] = ["pid", "ppid", "sid", "stat", "comm"];

/// A process in a container. All IDs are in the node's PID namespace.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Process {
    pub pid: u64,
    parent: u64,
    session: u64,
    /// The name of the executable.
    pub name: String,
}

impl Engine {
    /// Lists the live processes in a container.
    ///
    /// # Errors
    /// Fails if the container doesn't exist (404) or isn't running (409), or if `ps` on the node
    /// doesn't support the columns.
    pub async fn processes(&self, container: &str) -> Result<Vec<Process>> {
        #[derive(Deserialize)]
        #[serde(rename_all = "PascalCase")]
        struct Wire {
            processes: Option<Vec<Vec<String>>>,
        }
        let columns = encode_text(&format!("-eo {}", COLUMNS.join(",")));
        let path = format!("/containers/{}/top?ps_args={columns}", encode_text(container));
        let body = self.get(&path, DEADLINE, Limits::OPTIONAL).await?.whole().await?;
        let list: Wire =
            serde_json::from_slice(&body).map_err(|e| self.garbage(&path, &e.to_string()))?;
        let rows = list.processes.unwrap_or_default();
        let all: Option<Vec<Option<Process>>> = rows.iter().map(|row| process(row)).collect();
        let all = all.ok_or_else(|| self.garbage(&path, "malformed process entry"))?;
        Ok(all.into_iter().flatten().collect())
    }
}

/// Parses a row of `ps` output. Returns `None` if it is malformed and `Some(None)` for a zombie.
fn process(row: &[String]) -> Option<Option<Process>> {
    let [pid, parent, session, state, name] = row else { return None };
    let (pid, parent, session) = (pid.parse().ok()?, parent.parse().ok()?, session.parse().ok()?);
    let is_dead = state.starts_with(['Z', 'X']);
    Some((!is_dead).then(|| Process { pid, parent, session, name: name.clone() }))
}

/// Returns the process with PID `command` and all processes related to it, following both child
/// processes and session membership transitively.
pub fn family(all: &[Process], command: u64) -> Vec<Process> {
    let mut pids = HashSet::from([command]);
    let mut sessions = HashSet::from([command]);
    loop {
        let before = pids.len();
        for one in all {
            let is_in = pids.contains(&one.pid)
                || pids.contains(&one.parent)
                || sessions.contains(&one.session);
            if is_in {
                pids.insert(one.pid);
                sessions.insert(one.session);
            }
        }
        if pids.len() == before {
            break;
        }
    }
    all.iter().filter(|one| pids.contains(&one.pid)).cloned().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn listed(lines: &[&str]) -> Vec<Process> {
        let row = |line: &&str| -> Vec<String> { line.split(' ').map(str::to_owned).collect() };
        lines.iter().filter_map(|line| process(&row(line)).expect("a row")).collect()
    }

    #[test]
    fn process_tree_includes_orphans_and_daemonized_children() {
        let all = listed(&[
            "10 1 10 Ss app",
            "11 10 10 S worker",
            "20 1 20 Ss+ sh",
            "21 20 20 S child",
            // This process was reparented after its parent exited.
            "22 10 20 S orphan",
            "30 21 30 Ss daemon",
            "31 30 30 Z dead",
            "32 10 30 S its-orphan",
        ]);
        let names = |of| family(&all, of).into_iter().map(|one| one.name).collect::<Vec<_>>();
        assert_eq!(names(20), ["sh", "child", "orphan", "daemon", "its-orphan"]);
        assert_eq!(names(99), [""; 0]);
        assert_eq!(process(&["1".into()]), None);
    }
}
