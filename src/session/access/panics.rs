//! Converts panics in background work into errors that can be reported and retried.
//!
//! If a task died silently, anything waiting for its result would hang. A session therefore runs
//! its work under [`catch_panic`], and the UI shows a panic like any other error, such as a lost
//! connection or an unreadable log.

use std::{any::Any, panic::AssertUnwindSafe};

use futures_util::FutureExt;
use skep_engine::EngineError;
use tokio::task::JoinSet;

/// Runs `work` and converts a panic into an error.
///
/// A panic can leave state inconsistent, so `work` must own the state that it modifies, or the
/// caller must not rely on that state afterward.
pub async fn catch_panic<T>(
    endpoint: &str,
    work: impl Future<Output = T>,
) -> Result<T, EngineError> {
    AssertUnwindSafe(work)
        .catch_unwind()
        .await
        .map_err(|panic| internal_error(endpoint, panic_message(panic.as_ref())))
}

/// A set of concurrent jobs in which a panic is reported as an error.
pub struct WorkSet<T> {
    endpoint: String,
    running: JoinSet<T>,
}

impl<T: Send + 'static> WorkSet<T> {
    pub fn new(endpoint: String) -> Self {
        Self { endpoint, running: JoinSet::new() }
    }

    pub fn spawn(&mut self, job: impl Future<Output = T> + Send + 'static) {
        // See `skep_base::background` for why the job is boxed.
        self.running.spawn(job.boxed());
    }

    /// Waits for the next job to finish. Returns `None` if no job is running. Cancel safe.
    pub async fn next(&mut self) -> Option<Result<T, EngineError>> {
        let result = self.running.join_next().await?;
        Some(result.map_err(|error| match error.try_into_panic() {
            Ok(panic) => internal_error(&self.endpoint, panic_message(panic.as_ref())),
            Err(error) => internal_error(&self.endpoint, error.to_string()),
        }))
    }
}

fn internal_error(endpoint: &str, reason: String) -> EngineError {
    EngineError::Internal { endpoint: endpoint.to_owned(), reason }
}

/// Extracts the message from a panic payload.
fn panic_message(panic: &(dyn Any + Send)) -> String {
    let text = panic.downcast_ref::<&str>().copied();
    text.or_else(|| panic.downcast_ref::<String>().map(String::as_str))
        .unwrap_or("panic without a message")
        .to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn panic_becomes_a_connection_error() {
        let error = catch_panic("unix:///x", async { panic!("index {} of 3", 4) }).await;
        let error: EngineError = error.map(|()| "nothing").expect_err("the future should panic");
        assert!(error.to_string().contains("index 4 of 3"), "{error}");
        assert!(error.is_connection_error() && error.is_outcome_unknown());
        assert_eq!(catch_panic("unix:///x", async { 7 }).await, Ok(7));
    }

    #[tokio::test]
    async fn panicking_job_is_reported_as_an_error() {
        let mut jobs = WorkSet::new("unix:///x".into());
        assert!(jobs.next().await.is_none());
        jobs.spawn(async { 7 });
        assert_eq!(jobs.next().await, Some(Ok(7)));
        jobs.spawn(async { panic!("in a job") });
        let error =
            jobs.next().await.expect("a job was spawned").expect_err("the job should panic");
        assert!(error.is_connection_error() && error.to_string().contains("in a job"), "{error}");
    }
}
