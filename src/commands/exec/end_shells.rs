//! Terminates the shells that skep started before it exits.

use std::time::Duration;

use tokio::sync::mpsc;

use crate::{
    commands::output::complain,
    session::{OpenShells, ShellFact, ShellNews},
    ui::Ends,
};

/// Terminates all open shells and warns about any that may still be running. Stops waiting after
/// `patience`, or when a signal arrives.
pub(in crate::commands) async fn end_shells(
    shells: OpenShells,
    mut news: mpsc::UnboundedReceiver<ShellNews>,
    patience: Duration,
) {
    let enough = async {
        let Ok(mut ends) = Ends::new() else { return tokio::time::sleep(patience).await };
        tokio::select! {
            _ = ends.next() => {}
            () = tokio::time::sleep(patience) => {}
        }
    };
    let silent = shells.close(enough).await;
    complain_of(&mut news);
    silent.iter().for_each(tell);
}

/// Prints all pending shell events to stderr.
pub(super) fn complain_of(news: &mut mpsc::UnboundedReceiver<ShellNews>) {
    while let Ok(news) = news.try_recv() {
        tell(&news);
    }
}

fn tell(news: &ShellNews) {
    complain(&[match &news.what {
        ShellFact::Left(_) => format!("{news}. skep will retry the next time it runs."),
        _ => news.to_string(),
    }]);
}
