//! The requests of a connection that have not been answered yet.

use std::collections::VecDeque;

use model::Name;
use tokio::time::Instant;

use crate::codec::{Malformed, Request, Response, WatchLists, code};
use crate::watch::WatchKind;

/// Number of entries, and their size in bytes, at which the connection is not read any further.
const ENTRIES_MAX: usize = 1_024;
const BYTES_MAX: usize = 2 << 20;

/// A request, or a piece of one that needs many reads.
pub(super) enum RequestPart {
    /// A request that is answered as a whole.
    Request(Request),
    /// A watch that the client had on its previous connection, where it has seen this zxid.
    Rewatch(FormerWatchKind, Name, i64),
    /// Begins a `multiRead`, so that its parts get an operation of their own.
    BeginParts,
    /// A read of a `multiRead`.
    Part(Request),
    /// Answers a `multiRead`.
    EndParts,
    /// Gives an answer that is known already.
    Answer(Result<Response, i32>),
}

/// The list of `setWatches` that contains a watch.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum FormerWatchKind {
    /// A watch for the data of a znode that did not exist.
    Creation,
    Other(WatchKind),
    /// A one-time watch for a znode that the client may not read. It gets no missed event.
    Unreadable(WatchKind),
}

/// An entry of the queue.
pub(super) struct QueuedWork {
    pub(super) xid: i32,
    pub(super) work: RequestPart,
    /// Size of the request, or of this piece.
    pub(super) bytes: usize,
    pub(super) arrived: Instant,
}

/// The work of a connection, in the order of its requests.
#[derive(Default)]
pub(super) struct RequestQueue {
    entries: VecDeque<QueuedWork>,
    bytes: usize,
}

impl RequestQueue {
    pub(super) fn entries(&self) -> &VecDeque<QueuedWork> {
        &self.entries
    }

    pub(super) fn is_full(&self) -> bool {
        self.entries.len() >= ENTRIES_MAX || self.bytes >= BYTES_MAX
    }

    /// Appends a request whose frame has this many bytes.
    pub(super) fn push(
        &mut self,
        xid: i32,
        request: Result<Request, Malformed>,
        bytes: usize,
        arrived: Instant,
    ) {
        let mut push = |work: RequestPart, bytes: usize| {
            self.bytes += bytes;
            self.entries.push_back(QueuedWork { xid, work, bytes, arrived });
        };
        match request {
            Ok(Request::SetWatches(lists)) => {
                let WatchLists { last_zxid, data, exist, children, lasting } = *lists;
                let (persistent, recursive) = lasting.unwrap_or_default();
                for (former, paths) in [
                    (FormerWatchKind::Other(WatchKind::Data), data),
                    (FormerWatchKind::Creation, exist),
                    (FormerWatchKind::Other(WatchKind::Children), children),
                    (FormerWatchKind::Other(WatchKind::Persistent), persistent),
                    (FormerWatchKind::Other(WatchKind::Recursive), recursive),
                ] {
                    for path in paths {
                        let bytes = path.len();
                        push(RequestPart::Rewatch(former, path, last_zxid), bytes);
                    }
                }
                push(RequestPart::Answer(Ok(Response::Empty)), 0);
            }
            Ok(Request::MultiRead(parts)) => {
                push(RequestPart::BeginParts, 0);
                for part in parts {
                    let bytes = match &part {
                        Request::GetData { path, .. } | Request::GetChildren { path, .. } => {
                            path.len()
                        }
                        _ => 0,
                    };
                    push(RequestPart::Part(part), bytes);
                }
                push(RequestPart::EndParts, 0);
            }
            Ok(Request::Multi(parts)) if parts.iter().any(has_unknown_kind) => {
                push(RequestPart::Answer(Err(code::MARSHALLING_ERROR)), 0);
            }
            Ok(request) => push(RequestPart::Request(request), bytes),
            Err(Malformed) => push(RequestPart::Answer(Err(code::MARSHALLING_ERROR)), 0),
        }
    }

    pub(super) fn insert(&mut self, position: usize, entry: QueuedWork) {
        self.bytes += entry.bytes;
        self.entries.insert(position, entry);
    }

    pub(super) fn pop(&mut self) -> Option<QueuedWork> {
        let first = self.entries.pop_front()?;
        self.bytes -= first.bytes;
        if self.entries.is_empty() {
            self.entries.shrink_to(16);
        }
        Some(first)
    }
}

/// Whether a request creates a znode of no known kind. ZooKeeper cannot decode a `multi` with one.
fn has_unknown_kind(request: &Request) -> bool {
    matches!(request, Request::Create(new) if !(0..=6).contains(&new.flags))
}
