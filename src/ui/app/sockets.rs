//! Reads the listening sockets of tasks for the Routes screen, and at the end of a rollout.

use std::{collections::HashSet, time::Duration};

use crate::{
    action::follow::{ActionTracker, Phase},
    cluster::{Delta, ServiceId, SocketCheck, Timestamp},
    session::{Command, Token},
    ui::app::cluster::Cluster,
};

/// The interval between reads while the Routes screen is open.
const READ_INTERVAL: Duration = Duration::from_secs(15);

#[derive(Default)]
pub(in crate::ui) struct Sockets {
    /// The latest results for the Routes screen.
    pub checks: Vec<SocketCheck>,
    /// The screen's pending request.
    pending: Option<Token>,
    read_at: Option<Timestamp>,
    /// The finished rollouts whose ports have been checked, by service and start time.
    checked_rollouts: HashSet<(ServiceId, Timestamp)>,
}

impl Cluster {
    /// Reads the sockets of all routes, unless that happened recently.
    pub(in crate::ui) fn refresh_route_sockets(&mut self) {
        let is_due = self.sockets.read_at.is_none_or(|at| at.age(self.now()) >= READ_INTERVAL);
        if is_due
            && self.sockets.pending.is_none()
            && self.is_live()
            && self.model.live().is_loaded()
        {
            let queries = self.model.live().route_socket_queries(self.manager_now(), |_| true);
            let token = self.new_token();
            self.sockets.pending = Some(token);
            self.model.watcher.request_entrances();
            self.send_watcher_commands();
            self.send_command(Command::ReadSockets { token, queries, waits: false });
        }
    }

    /// Reads the sockets of the services whose rollouts have just converged.
    pub(super) fn check_rolled_out_ports(&mut self) {
        let is_done = |follow: &&ActionTracker| {
            follow.phase == Phase::Done && follow.step().may_change_ports()
        };
        let key =
            |follow: &ActionTracker| Some((follow.services().next()?.clone(), follow.started_at));
        let done: HashSet<_> = self.operations.all().filter(is_done).filter_map(key).collect();
        let new: HashSet<&ServiceId> =
            done.difference(&self.sockets.checked_rollouts).map(|(id, _)| id).collect();
        if !new.is_empty() {
            let queries =
                self.model.live().route_socket_queries(self.manager_now(), |s| new.contains(&s.id));
            if !queries.is_empty() {
                let token = self.new_token();
                self.send_command(Command::ReadSockets { token, queries, waits: true });
            }
        }
        self.sockets.checked_rollouts = done;
    }

    pub(super) fn handle_sockets(&mut self, token: Token, checks: Vec<SocketCheck>) {
        // The rules must not contradict what the Routes screen shows.
        let now = self.manager_now();
        for check in &checks {
            self.model.live_mut().apply(Delta::Sockets(check.clone().into()), now);
        }

        if self.sockets.pending.take_if(|pending| *pending == token).is_some() {
            (self.sockets.checks, self.sockets.read_at) = (checks, Some(self.now()));
        } else {
            let warnings = self.model.live().closed_port_warnings(&checks);
            warnings.into_iter().for_each(|warning| self.show_warning(warning));
        }
    }
}
