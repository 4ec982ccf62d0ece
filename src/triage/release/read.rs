//! The reads that the judges of a release request from their front end.

use skep_cluster::{Store, Timestamp, wiring::SocketQuery};

use super::RequestWatch;
use crate::{evidence::EvidenceRequest, facts::errors::ErrorQuery};

/// A read that is due. The front end passes it to its session, and records the result.
pub enum ReleaseRead {
    /// Requests to sites, and connections to ports. Their responses go into the store.
    Sites(Vec<EvidenceRequest>),
    AccessLogs(Vec<ErrorQuery>),
    Errors(Vec<ErrorQuery>),
    Sockets(Vec<SocketQuery>),
}

impl RequestWatch {
    /// Returns the requests to the sites, if any are due.
    pub(super) fn next_site_read(&mut self, store: &Store, now: Timestamp) -> Option<ReleaseRead> {
        let requests = self.next_requests(store, now);
        (!requests.is_empty()).then_some(ReleaseRead::Sites(requests))
    }

    /// Returns the queries for the access logs that were last read before `due`, if there are any.
    pub(super) fn next_log_read(
        &mut self,
        store: &Store,
        due: Timestamp,
        now: Timestamp,
    ) -> Option<ReleaseRead> {
        let queries = self.next_queries(store, due, now);
        (!queries.is_empty()).then_some(ReleaseRead::AccessLogs(queries))
    }
}
