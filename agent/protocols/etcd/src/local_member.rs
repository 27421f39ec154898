//! What the calls of one listener share. For its clients, a listener is a member of an etcd cluster.

use std::sync::atomic::{AtomicU64, Ordering};

use adapter::AdapterContext;
use model::LogIndex;
use model::rpc::{Op, Reply, Request};

use crate::error::EtcdResult;
use crate::messages::{self, ResponseHeader};

/// One listener, which serves one namespace.
pub(crate) struct LocalMember {
    pub(crate) context: AdapterContext,
    cluster_id: AtomicU64,
    id: u64,
    raft_term: AtomicU64,
    /// The highest revision in a response so far.
    revision: AtomicU64,
}

impl LocalMember {
    /// Creates a request with the token and the namespace of the listener.
    pub(crate) fn request(&self, op: Op) -> Request {
        self.context.request(op)
    }

    /// Sends a request to the servers.
    pub(crate) async fn send(&self, request: Request) -> EtcdResult<Reply> {
        Ok(self.context.backend.ask(request).await?)
    }

    /// Returns the header of a response with this revision.
    pub(crate) fn header(&self, revision: LogIndex) -> Option<ResponseHeader> {
        self.revision.fetch_max(revision.0, Ordering::Relaxed);
        Some(ResponseHeader {
            cluster_id: self.cluster_id.load(Ordering::Relaxed),
            member_id: self.id,
            revision: messages::revision(revision),
            raft_term: self.raft_term.load(Ordering::Relaxed),
        })
    }

    /// Returns a header with the highest revision that this listener has seen.
    pub(crate) fn recent_header(&self) -> Option<ResponseHeader> {
        self.header(LogIndex(self.revision.load(Ordering::Relaxed)))
    }
}
