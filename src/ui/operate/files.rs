//! Opens the file browser of a volume, and runs its reads.

use skep_action::plan::{
    Confirmation,
    task::{ApprovedTaskPlan, TaskPlan, TaskRequest, VolumeRead},
    transfer::Site,
};
use skep_cluster::{NodeId, Subject, volumes::VolumeUse};
use skep_session::{Command, Token, job::JobEvent};

use super::Operator;
use crate::popup::{FileBrowser, Popup, files::CopyRow, review::OperationReview};

impl Operator<'_> {
    /// Opens the selected volume. If it has several copies, the user picks one.
    pub(crate) fn browse_volume(&mut self, selection: &[Subject]) {
        let [Subject::Volume(name)] = selection else {
            return self.cluster.show_toast("Select one volume in :volumes.");
        };
        self.open_browser(name, self.copies_of(name));
    }

    pub(crate) fn browse_copy(&mut self, name: &str, node: &NodeId) {
        let mut copies = self.copies_of(name);
        copies.retain(|copy| copy.site.id == *node);
        self.open_browser(name, copies);
    }

    fn open_browser(&mut self, name: &str, copies: Vec<CopyRow>) {
        if copies.is_empty() {
            return self.cluster.show_toast(format!("No reachable node has the volume {name}."));
        }

        let browser = FileBrowser::new(name, copies);
        let first_read = browser.only_root();
        self.popups.push(Popup::Files(Box::new(browser)));
        if let Some(read) = first_read {
            self.read_volume(read);
        }
    }

    /// Returns the copies of a volume. For a node that has not been read, the task history decides.
    fn copies_of(&self, name: &str) -> Vec<CopyRow> {
        let model = &self.cluster.model;
        let store = model.live();
        let usage = VolumeUse::new(name, store);
        let likely = store.nodes_that_mounted(name);
        let has_copy = |node: &&NodeId| match model.storage.volumes.on(node) {
            Some(volumes) => volumes.iter().any(|volume| *volume.name == *name),
            None => likely.contains(node),
        };
        let row = |node: &NodeId| {
            let recorded = store.stale_copy(name, node).map(|copy| copy.staleness);
            let status = match recorded.or_else(|| usage.staleness(node)) {
                Some(staleness) => staleness.describe(),
                None if usage.is_current(node) => "current",
                None => "",
            };
            CopyRow { site: Site { id: node.clone(), name: store.node_label(node) }, status }
        };
        model.order.nodes.iter().filter(has_copy).map(row).collect()
    }

    fn browser(&mut self) -> Option<&mut FileBrowser> {
        self.popups.iter_mut().rev().find_map(|popup| match popup {
            Popup::Files(browser) => Some(&mut **browser),
            _ => None,
        })
    }

    /// Starts `read`. In production, the first read of each copy is confirmed.
    pub(super) fn read_volume(&mut self, read: VolumeRead) {
        if let Some(approved) = self.browser().and_then(|browser| browser.approve(&read)) {
            return self.start_volume_read(approved);
        }

        let request = TaskRequest::Browse(read);
        let cluster = &*self.cluster;
        let plan = TaskPlan::new(cluster.no, &request, cluster.model.live(), cluster.now());
        let approvable = plan.ok().zip(cluster.settings.grant.as_ref());
        match approvable.map(|(plan, grant)| plan.approve(grant, &Confirmation::Yes)) {
            Some(Ok(approved)) => self.start_volume_read(approved),
            _ => match OperationReview::of_job(self.cluster, request) {
                Ok(review) => _ = self.resume(review),
                Err(reason) => self.cluster.show_toast(reason),
            },
        }
    }

    pub(super) fn start_volume_read(&mut self, approved: ApprovedTaskPlan) {
        self.popups.pop_if(|top| matches!(top, Popup::TaskPrompt(_)));
        let token = self.cluster.new_token();
        let Some(canceled) = self.browser().and_then(|browser| browser.start(token, &approved))
        else {
            return;
        };
        self.pending.volume_reads.push(token);
        self.cluster.send_command(Command::Job(token, Box::new(approved), Some(canceled)));
    }

    /// Passes the event of a job to the file browser, or else to the Actions panel.
    pub(crate) fn handle_job_event(&mut self, token: Token, event: JobEvent) {
        if !self.pending.volume_reads.contains(&token) {
            return self.cluster.handle_job_event(token, event);
        }

        if matches!(event, JobEvent::Finished(_)) {
            self.pending.volume_reads.retain(|other| *other != token);
        }
        match (event, self.browser()) {
            (JobEvent::Warning(warning), _) => self.cluster.show_warning(warning),
            (event, Some(browser)) => browser.handle_event(token, event),
            (_, None) => {}
        }
    }
}
