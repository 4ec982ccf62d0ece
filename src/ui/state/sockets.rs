//! Checks the ports of a service at the end of its rollout.

use std::collections::HashSet;

use skep_action::follow::{ActionTracker, Phase};
use skep_cluster::{
    Delta, ServiceId,
    evidence::Reading,
    wiring::{SocketCheck, SocketQuery},
};
use skep_session::Session;

use crate::state::cluster::Cluster;

impl Cluster {
    /// Reads the sockets of the services whose rollouts have just converged.
    pub(super) fn check_rolled_out_ports(&mut self) {
        let is_done = |follow: &&ActionTracker| {
            follow.phase == Phase::Done && follow.step().may_change_ports()
        };
        let key =
            |follow: &ActionTracker| Some((follow.services().next()?.clone(), follow.started_at));
        let done: HashSet<_> =
            self.operations.runner.trackers().filter(is_done).filter_map(key).collect();
        let new: HashSet<&ServiceId> =
            done.difference(&self.checked_rollouts).map(|(id, _)| id).collect();
        if !new.is_empty() {
            let queries =
                self.model.live().route_socket_queries(self.manager_now(), |s| new.contains(&s.id));
            if !queries.is_empty() {
                self.check_sockets(queries, true);
            }
        }
        self.checked_rollouts = done;
    }

    /// Warns about closed ports. With `waits`, a new task gets time to open them.
    pub(super) fn check_sockets(&mut self, queries: Vec<SocketQuery>, waits: bool) {
        let checks = self.call(Session::sockets, (queries, waits));
        self.on_each(checks, Self::record_sockets);
    }

    fn record_sockets(&mut self, checks: Vec<SocketCheck>) {
        let warnings = self.model.live().closed_port_warnings(&checks);
        let now = self.manager_now();
        warnings.into_iter().for_each(|warning| self.show_warning(warning));
        // Store the sockets, so that Problems uses the same evidence as these warnings.
        for check in checks {
            self.model.live_mut().apply(Delta::Evidence(Reading::Sockets(check.into())), now);
        }
    }
}
