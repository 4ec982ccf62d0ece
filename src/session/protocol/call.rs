//! A call of a [`Session`] method as a value, so that code without I/O can ask for it.

use std::{
    any::{Any, TypeId},
    fmt,
};

use futures_util::{FutureExt, Stream, future::BoxFuture};

use crate::{
    Session,
    protocol::{Reply, Responder, outbox::EventSender},
};

type Input = Box<dyn Any + Send>;
type Start = dyn FnOnce(Session, Input, EventSender) -> Option<BoxFuture<'static, ()>> + Send;

/// A call that has not started yet.
pub struct Call {
    method: TypeId,
    /// The argument and the responder. They are stored outside `start`, so that tests can see them.
    input: Input,
    start: Box<Start>,
}

impl Call {
    /// Prepares a call of an async method.
    pub fn new<M, A, F>(method: M, argument: A) -> (Self, Reply<F::Output>)
    where
        M: FnOnce(Session, A) -> F + Send + 'static,
        A: Send + 'static,
        F: Future<Output: Send> + Send + 'static,
    {
        Self::prepare(TypeId::of::<M>(), argument, |session, argument, responder, out| {
            let result = method(session, argument).boxed();
            async move {
                let respond = async { out.send(responder.reply(result.await)).await };
                responder.unless_canceled(respond).await;
            }
            .boxed()
        })
    }

    /// Prepares a call of a method that returns a stream.
    pub fn stream<M, A, S>(method: M, argument: A) -> (Self, Reply<S::Item>)
    where
        M: FnOnce(Session, A) -> S + Send + 'static,
        A: Send + 'static,
        S: Stream<Item: Send> + Send + 'static,
    {
        Self::prepare(TypeId::of::<M>(), argument, |session, argument, responder, out| {
            let results = method(session, argument);
            async move { responder.unless_canceled(responder.forward(results, &out)).await }.boxed()
        })
    }

    fn prepare<A: Send + 'static, T: Send + 'static>(
        method: TypeId,
        argument: A,
        run: impl FnOnce(Session, A, Responder<T>, EventSender) -> BoxFuture<'static, ()>
        + Send
        + 'static,
    ) -> (Self, Reply<T>) {
        let (responder, reply) = Reply::<T>::channel();
        let start = move |session, input: Input, out| {
            let (argument, responder) = *input.downcast::<(A, Responder<T>)>().ok()?;
            Some(run(session, argument, responder, out))
        };
        (Self { method, input: Box::new((argument, responder)), start: Box::new(start) }, reply)
    }

    /// Returns the argument and the responder if this is a call of `method`.
    pub fn input<M: 'static, A: 'static, T: 'static>(&self, _: M) -> Option<&(A, Responder<T>)> {
        if self.method == TypeId::of::<M>() { self.input.downcast_ref() } else { None }
    }

    /// Runs the call in the background.
    pub(crate) fn start(self, session: Session, out: &EventSender) {
        if let Some(work) = (self.start)(session, self.input, out.clone()) {
            tokio::spawn(work);
        }
    }
}

impl fmt::Debug for Call {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("Call")
    }
}
