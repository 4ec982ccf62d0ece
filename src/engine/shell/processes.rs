//! Lists the processes in a container, like `docker top`.

use std::{collections::HashSet, time::Duration};

use bollard::{Docker, query_parameters::TopOptions};

use crate::{client::Engine, error::Result, gate::Limits, lists::percent_encode};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// The `ps` columns to request. `comm` omits the command's arguments, which may contain secrets.
const PS_COLUMNS: [&str; 5] = ["pid", "ppid", "sid", "stat", "comm"];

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
        let path = format!("/containers/{}/top", percent_encode(container));
        let options = TopOptions { ps_args: format!("-eo {}", PS_COLUMNS.join(",")) };
        let top =
            |docker: Docker| async move { docker.top_processes(container, Some(options)).await };
        let list = self.call(REQUEST_TIMEOUT, Limits::OPTIONAL, top).await?;
        let rows = list.processes.unwrap_or_default();
        let processes: Option<Vec<Option<Process>>> =
            rows.iter().map(|row| parse_process(row)).collect();
        let processes =
            processes.ok_or_else(|| self.invalid_response(&path, "malformed process entry"))?;
        Ok(processes.into_iter().flatten().collect())
    }
}

/// Parses a row of `ps` output. Returns `None` if it is malformed and `Some(None)` for a zombie.
fn parse_process(row: &[String]) -> Option<Option<Process>> {
    let [pid, parent, session, state, name] = row else { return None };
    let pid = pid.parse().ok()?;
    let parent = parent.parse().ok()?;
    let session = session.parse().ok()?;
    let is_dead = state.starts_with(['Z', 'X']);
    Some((!is_dead).then(|| Process { pid, parent, session, name: name.clone() }))
}

/// Returns the process with PID `root_pid` and all processes related to it, following both child
/// processes and session membership transitively.
pub fn process_tree(processes: &[Process], root_pid: u64) -> Vec<Process> {
    let mut pids = HashSet::from([root_pid]);
    let mut sessions = HashSet::from([root_pid]);
    loop {
        let previous_len = pids.len();
        for process in processes {
            let is_related = pids.contains(&process.pid)
                || pids.contains(&process.parent)
                || sessions.contains(&process.session);
            if is_related {
                pids.insert(process.pid);
                sessions.insert(process.session);
            }
        }
        if pids.len() == previous_len {
            break;
        }
    }
    processes.iter().filter(|process| pids.contains(&process.pid)).cloned().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse_rows(lines: &[&str]) -> Vec<Process> {
        let row = |line: &&str| -> Vec<String> { line.split(' ').map(str::to_owned).collect() };
        lines.iter().filter_map(|line| parse_process(&row(line)).expect("a row")).collect()
    }

    #[test]
    fn process_tree_includes_orphans_and_daemonized_children() {
        let processes = parse_rows(&[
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
        let names = |root_pid| {
            process_tree(&processes, root_pid)
                .into_iter()
                .map(|process| process.name)
                .collect::<Vec<_>>()
        };
        assert_eq!(names(20), ["sh", "child", "orphan", "daemon", "its-orphan"]);
        assert_eq!(names(99), [""; 0]);
        assert_eq!(parse_process(&["1".into()]), None);
    }
}
