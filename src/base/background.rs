//! Starts asynchronous work with one shared copy of Tokio's task code.
//!
//! Tokio compiles that code again for every type of future, which slows the build. Boxing the
//! future leaves one copy for each type of result, at the cost of an allocation.

use futures_util::FutureExt;
use tokio::task::JoinHandle;

/// Starts `future` like [`tokio::spawn`].
pub fn spawn<T: Send + 'static>(future: impl Future<Output = T> + Send + 'static) -> JoinHandle<T> {
    tokio::spawn(future.boxed())
}
