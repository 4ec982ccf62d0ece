//! Rewrites a task's error for a place that may cut its end.

use crate::logs::cause_first;

/// The clauses in which the layers of the engine wrap an error, without adding anything to it.
const WRAPPERS: [&str; 16] = [
    "task",
    "dockerexec",
    "starting container failed",
    "Error response from daemon",
    "failed to create task for container",
    "failed to create shim task",
    "failed to create shim",
    "OCI runtime create failed",
    "OCI runtime start failed",
    "runc create failed",
    "unable to start container process",
    "error during container init",
    "failed to set up container networking",
    "rpc error",
    "connect",
    // containerd appends the name of its error code.
    "unknown",
];

/// Returns a task's error with its innermost reason first, and without the engine's preamble.
pub fn task_reason(error: &str) -> String {
    let scheduler_reasons = error.strip_prefix("no suitable node (");
    match scheduler_reasons.and_then(|reasons| reasons.strip_suffix(')')) {
        Some(reasons) => format!("{reasons} (no suitable node)"),
        None => cause_first(error, |clause| WRAPPERS.contains(&clause)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn innermost_reason_comes_first() {
        let start = "starting container failed: failed to create task for container";
        let runc = format!(
            "{start}: failed to create shim task: OCI runtime create failed: runc create failed: \
             unable to start container process"
        );
        for (error, expected) in [
            (
                format!(
                    "{start}: failed to initialize logging driver: dial tcp 10.0.0.9:514: \
                     connect: connection refused"
                ),
                "connection refused (failed to initialize logging driver: dial tcp 10.0.0.9:514)",
            ),
            (
                format!("{runc}: exec: \"/app\": stat /app: no such file or directory: unknown"),
                "no such file or directory (exec: \"/app\": stat /app)",
            ),
            (
                "invalid mount config for type \"bind\": bind source path does not exist: /srv/a"
                    .to_owned(),
                "bind source path does not exist: /srv/a (invalid mount config for type \"bind\")",
            ),
            (
                "task: non-zero exit (137): dockerexec: unhealthy container".to_owned(),
                "unhealthy container (non-zero exit (137))",
            ),
            (
                "no suitable node (insufficient resources on 3 nodes)".to_owned(),
                "insufficient resources on 3 nodes (no suitable node)",
            ),
            ("task: non-zero exit (1)".to_owned(), "non-zero exit (1)"),
            ("No such image: shop/api:9".to_owned(), "No such image: shop/api:9"),
            ("unknown".to_owned(), "unknown"),
            (String::new(), ""),
        ] {
            assert_eq!(task_reason(&error), expected);
        }
    }
}
