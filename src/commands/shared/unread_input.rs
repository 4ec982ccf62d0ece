//! Detects piped input that a one-off command or `exec --all` would drop.

use std::io::IsTerminal;

use skep_action::plan::task::{INPUT_IGNORED, TaskOperation, TaskPlan};

use crate::shared::output::print_notices;

/// Returns true if a pipe or a file on standard input has unread bytes. This reads none of them.
fn is_input_waiting() -> bool {
    let stdin = std::io::stdin();
    !stdin.is_terminal() && rustix::io::ioctl_fionread(&stdin).is_ok_and(|bytes| bytes > 0)
}

/// Warns about input once: in the plan, or afterward if the input arrives late.
pub struct UnreadInput {
    needs_check: bool,
}

impl UnreadInput {
    /// Adds a warning to `plan` if it runs a command and input is waiting.
    pub fn check(plan: &mut TaskPlan) -> Self {
        let runs_command =
            matches!(plan.operation, TaskOperation::Run(_) | TaskOperation::ExecAll(_));
        let is_dropped = runs_command && is_input_waiting();
        if is_dropped {
            plan.warn_about_input();
        }
        Self { needs_check: runs_command && !is_dropped }
    }

    /// Prints the warning if input has arrived since the plan was made.
    pub fn check_again(self) {
        if self.needs_check && is_input_waiting() {
            print_notices(&[INPUT_IGNORED.to_owned()]);
        }
    }
}
