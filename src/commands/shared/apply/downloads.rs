//! Prints the progress of the downloads that precede a change.

use std::time::Instant;

use skep_base::text::format_elapsed;
use skep_session::{
    DownloadEvent,
    direct::{DirectSession, ReadOptions},
    lifecycle::{Operation, Read, State},
};

use crate::shared::output::print_notices;

pub(crate) const NO_PRE_PULL: &str = "--no-pre-pull";
/// Follows the reason of a failed download.
pub(crate) const PRE_PULL_HINT: &str = "Fix that, or use 'skep image copy'. --no-pre-pull goes on without the download, but \
    may stop a task that can't start again.";

/// Performs the read that `operation` waits for. `print` receives the progress of a download.
pub(crate) async fn serve(
    session: &mut DirectSession,
    operation: &mut Operation,
    options: &ReadOptions,
    mut print: impl FnMut(&str),
) {
    let downloads = match operation.state() {
        State::Reading(Read::Downloads(approved)) => approved.plan().downloads.clone(),
        _ => Vec::new(),
    };
    for download in &downloads {
        print(&format!("  downloading {} on {}", download.tag(), download.node_names()));
    }

    let started_at = Instant::now();
    let mut report = |event| match event {
        DownloadEvent::Arrived { image, node } => {
            let elapsed = format_elapsed(started_at.elapsed());
            if let Some(download) = downloads.iter().find(|download| download.image == image)
                && let Some(name) = download.nodes.get(&node)
            {
                print(&format!("  {name} has {} after {elapsed}", download.tag()));
            }
        }
        DownloadEvent::Skipped(reason) => print_notices(&[reason]),
        DownloadEvent::Finished(_) => {}
    };
    Box::pin(session.serve(operation, options, &mut report)).await;
}
