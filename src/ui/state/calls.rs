//! Starts calls of the session's methods.
//!
//! Each call returns a [`Reply`]. The screen or popup that needs the results stores the reply, so
//! closing it cancels the call. Results that only fill the model go to [`Cluster::on_each`].

use futures_util::Stream;
use skep_session::{Call, Command, Reply, Session};

use crate::state::cluster::Cluster;

/// Handles the results that have arrived. Returns true if more may follow.
pub(super) type ReplyHandler = Box<dyn FnMut(&mut Cluster) -> bool + Send>;

impl Cluster {
    /// Calls an async method of the session.
    #[must_use = "dropping the reply cancels the call"]
    pub(crate) fn call<A: Send + 'static, F: Future<Output: Send> + Send + 'static>(
        &mut self,
        method: impl FnOnce(Session, A) -> F + Send + 'static,
        argument: A,
    ) -> Reply<F::Output> {
        let (call, reply) = Call::new(method, argument);
        self.send_command(Command::Call(call));
        reply
    }

    /// Calls a method of the session that returns a stream.
    #[must_use = "dropping the reply cancels the call"]
    pub(crate) fn stream<A: Send + 'static, S: Stream<Item: Send> + Send + 'static>(
        &mut self,
        method: impl FnOnce(Session, A) -> S + Send + 'static,
        argument: A,
    ) -> Reply<S::Item> {
        let (call, reply) = Call::stream(method, argument);
        self.send_command(Command::Call(call));
        reply
    }

    /// Passes each result of `reply` to `handle`, whatever is on screen by then.
    pub(crate) fn on_each<T: Send + 'static>(
        &mut self,
        mut reply: Reply<T>,
        mut handle: impl FnMut(&mut Self, T) + Send + 'static,
    ) {
        self.reply_handlers.push(Box::new(move |cluster| {
            while let Some(result) = reply.take() {
                handle(cluster, result);
            }
            !reply.has_ended()
        }));
    }

    /// Runs the handlers of [`Self::on_each`].
    pub(crate) fn receive(&mut self) {
        let mut handlers = std::mem::take(&mut self.reply_handlers);
        handlers.retain_mut(|handler| handler(self));
        self.reply_handlers.append(&mut handlers);
    }
}
