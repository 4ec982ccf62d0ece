//! Starts a network check and its probes.

use skep_action::plan::ApprovedProbes;
use skep_cluster::Subject;

use super::Operator;
use crate::popup::{NetworkCheckPopup, Popup};

impl Operator<'_> {
    /// Checks the network that `subject` stands for.
    pub(crate) fn check_network(&mut self, subject: Option<Subject>) {
        let Some(Subject::Network(id)) = subject else {
            return self.cluster.show_toast("Select a network first. :networks lists them.");
        };
        let network = self.cluster.model.live().network(id.as_str());
        let Some(network) = network.filter(|network| network.is_overlay()).cloned() else {
            return self.cluster.show_toast("Only overlay networks can be checked.");
        };
        let popup = NetworkCheckPopup::start(self.cluster, &network);
        self.popups.push(Popup::NetworkCheck(Box::new(popup)));
    }

    /// Starts the probes of the open check.
    pub(crate) fn start_probe(&mut self, approved: ApprovedProbes) {
        if let Some(Popup::NetworkCheck(popup)) = self.popups.last_mut() {
            popup.start_probe(approved, self.cluster);
        }
    }
}
