//! Shows the progress of the downloads that precede a confirmed change.

use std::sync::Arc;

use skep_action::plan::{Approved, DownloadPlan};
use skep_base::sort::SharedSort;
use skep_cluster::NodeId;
use skep_session::{
    DOWNLOAD_TIMEOUT, DownloadError, DownloadEvent, Reply, Session, lifecycle::Reading,
};

use crate::{
    actions::{ActionKind, KeyContext},
    operate::Operator,
    popup::{Waiting, review::OperationReview},
    state::cluster::Cluster,
};

/// The downloads of one operation.
struct Downloads {
    approved: Approved<DownloadPlan>,
    /// The images that have arrived, each with its node.
    arrived: Vec<(Arc<str>, NodeId)>,
    review: OperationReview,
}

impl Downloads {
    /// Returns the indicator, which has a line for each node and image. The pending ones come first.
    fn indicator(&self, cluster: &Cluster) -> Waiting {
        let mut lines = Vec::new();
        for download in &self.approved.plan().downloads {
            let image = download.tag().rsplit('/').next().unwrap_or_default();
            for (node, name) in &download.nodes {
                let has_arrived = self.arrived.contains(&(download.image.clone(), node.clone()));
                let glyph = if has_arrived { "✓" } else { "◐" };
                let name = cluster.model.names.node(name);
                lines.push((has_arrived, format!("{glyph} {name}  {image}")));
            }
        }
        lines.shared_sort();

        let description =
            format!("{} of {} done, nothing has stopped", self.arrived.len(), lines.len());
        let mut indicator = Waiting::new("Downloading", description);
        indicator.progress = lines.into_iter().map(|(_, line)| line).collect();
        indicator
    }
}

impl Operator<'_> {
    pub(super) fn download_images(
        &mut self,
        approved: Approved<DownloadPlan>,
        review: OperationReview,
    ) {
        let request = (approved.clone(), DOWNLOAD_TIMEOUT);
        let reply = self.cluster.stream(Session::download_images, request);
        self.await_downloads(Downloads { approved, arrived: Vec::new(), review }, reply);
    }

    /// Shows the indicator until there is progress, and then replaces it.
    fn await_downloads(&mut self, mut downloads: Downloads, reply: Reply<DownloadEvent>) {
        let mut reply = Some(reply);
        let poll = move |_: &mut Cluster| {
            let events = Vec::from_iter(std::iter::from_fn(|| reply.as_mut()?.take()));
            if events.is_empty() { None } else { Some((events, reply.take()?)) }
        };

        self.wait_until(downloads.indicator(self.cluster), poll, |operator, (events, reply)| {
            for event in events {
                match event {
                    DownloadEvent::Arrived { image, node } => downloads.arrived.push((image, node)),
                    DownloadEvent::Skipped(reason) => operator.cluster.show_sticky_toast(reason),
                    DownloadEvent::Finished(result) => {
                        operator.provide(downloads.review, Reading::Downloads(result));
                        return;
                    }
                }
            }
            operator.await_downloads(downloads, reply);
        });
    }

    pub(super) fn report_failed_download(&mut self, error: &DownloadError) {
        let key = self.cluster.key_for(ActionKind::TogglePrePull, KeyContext::Plan);
        let hint =
            key.map(|key| format!(" {key} in the plan skips the download, and risks an outage."));
        self.show_error(format!("Nothing was sent: {error}.{}", hint.unwrap_or_default()), true);
    }
}
