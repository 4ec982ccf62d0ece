//! Carries the results of a call to the state that waits for them.
//!
//! A result travels in the session's event channel, so it arrives after the updates that were sent
//! before it, and only while the front end handles an event.

use std::fmt;

use futures_util::{Stream, StreamExt};
use tokio::sync::mpsc::{self, error::TryRecvError};

use crate::protocol::{Event, outbox::EventSender};

/// The results of a call, as they arrive. Dropping the reply cancels the call.
///
/// The default reply belongs to no call, and has no results.
#[derive(Debug)]
pub struct Reply<T>(Option<mpsc::UnboundedReceiver<Option<T>>>);

impl<T> Reply<T> {
    pub fn channel() -> (Responder<T>, Self) {
        let (sender, receiver) = mpsc::unbounded_channel();
        (Responder(sender), Self(Some(receiver)))
    }

    /// Takes the next result that has arrived.
    pub fn take(&mut self) -> Option<T> {
        match self.0.as_mut()?.try_recv() {
            Ok(Some(result)) => Some(result),
            Err(TryRecvError::Empty) => None,
            Ok(None) | Err(TryRecvError::Disconnected) => {
                self.0 = None;
                None
            }
        }
    }

    /// Returns true once [`Self::take`] has found that no more results will arrive.
    pub fn has_ended(&self) -> bool {
        self.0.is_none()
    }
}

impl<T> Default for Reply<T> {
    fn default() -> Self {
        Self(None)
    }
}

/// The sending side of a [`Reply`].
#[derive(Debug)]
pub struct Responder<T>(mpsc::UnboundedSender<Option<T>>);

impl<T: Send + 'static> Responder<T> {
    /// Returns the event that delivers `result`.
    pub fn reply(&self, result: T) -> Event {
        self.event(Some(result))
    }

    /// Returns the event that ends a stream of results.
    pub fn end(&self) -> Event {
        self.event(None)
    }

    fn event(&self, message: Option<T>) -> Event {
        let sender = self.0.clone();
        Event::Reply(Delivery(Box::new(move || drop(sender.send(message)))))
    }

    /// Returns true if the [`Reply`] has been dropped.
    pub fn is_canceled(&self) -> bool {
        self.0.is_closed()
    }

    /// Sends each of `results`, and then the end of the stream.
    pub(crate) async fn forward(&self, results: impl Stream<Item = T>, out: &EventSender) {
        let mut results = std::pin::pin!(results);
        while let Some(result) = results.next().await {
            let Ok(()) = out.send(self.reply(result)).await else { return };
        }
        let _ = out.send(self.end()).await;
    }

    /// Runs `work` until it completes or the [`Reply`] is dropped.
    pub(crate) async fn unless_canceled(&self, work: impl Future) {
        tokio::select! {
            // Confirmed work detaches itself in its first poll, which must therefore happen.
            biased;
            _ = work => {}
            () = self.0.closed() => {}
        }
    }
}

impl<T> Clone for Responder<T> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}

/// A result on its way to a [`Reply`].
pub struct Delivery(Box<dyn FnOnce() + Send>);

impl Delivery {
    pub fn deliver(self) {
        (self.0)();
    }
}

impl fmt::Debug for Delivery {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("Delivery")
    }
}
