//! Reads the state that a confirmed plan depends on, without waiting for the regular polling.

use skep_cluster::{ListId, TaskScope};

use super::Poller;
use crate::{
    access::panics::catch_panic,
    connection::{fetch::read_deltas, needs::Needs},
    protocol::Responder,
};

impl Poller {
    /// Reads the nodes, the specs and `tasks` in the background, and reports when they have been sent.
    pub fn refresh(&mut self, tasks: TaskScope, responder: Responder<Result<(), String>>) {
        let needs = Needs {
            // A list without counts would make every service look changed.
            task_counts: true,
            nodes: !self.lacks_nodes(),
            tasks: if self.lacks_tasks() { TaskScope::default() } else { tasks },
            ..Needs::specs()
        };
        let first_list = ListId(self.next_list_id);
        self.next_list_id += needs.list_count();

        let engine = self.engine.clone();
        let sender = self.delta_sender.clone();
        tokio::spawn(async move {
            let read = read_deltas(&engine, &needs, first_list);
            let read = catch_panic(&engine.endpoint().to_string(), read).await;
            let result = match read.and_then(|read| read) {
                Ok(mut deltas) => {
                    // Only the poller marks a list as unavailable, because it also retries the list.
                    deltas.retain(|delta| !matches!(delta, skep_cluster::Delta::Unavailable(..)));
                    sender.send(deltas).await;
                    Ok(())
                }
                Err(error) => Err(error.to_string()),
            };
            let _ = sender.out.send(responder.reply(result)).await;
        });
    }
}
