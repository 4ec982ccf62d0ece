//! Terminates the shells that skep started before it exits.

use std::time::Duration;

use skep_session::{
    access::{OpenShells, ShellWarning, ShellWarningKind},
    terminal::ExitSignals,
};
use tokio::sync::mpsc;

use crate::shared::output::print_notices;

/// Terminates all open shells and warns about any that may still be running. Stops waiting after
/// `timeout`, or when a signal arrives.
pub async fn terminate_shells(
    shells: OpenShells,
    mut events: mpsc::UnboundedReceiver<ShellWarning>,
    timeout: Duration,
) {
    let deadline = async {
        let Ok(mut signals) = ExitSignals::new() else { return tokio::time::sleep(timeout).await };
        tokio::select! {
            _ = signals.next() => {}
            () = tokio::time::sleep(timeout) => {}
        }
    };
    let unconfirmed = shells.close(deadline).await;
    print_shell_events(&mut events);
    unconfirmed.iter().for_each(print_shell_event);
}

/// Prints all pending shell events to stderr.
pub(super) fn print_shell_events(events: &mut mpsc::UnboundedReceiver<ShellWarning>) {
    while let Ok(events) = events.try_recv() {
        print_shell_event(&events);
    }
}

fn print_shell_event(event: &ShellWarning) {
    print_notices(&[match &event.kind {
        ShellWarningKind::CleanupFailed(_) => {
            format!("{event}. skep will retry the next time it runs.")
        }
        _ => event.to_string(),
    }]);
}
