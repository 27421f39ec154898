//! Streams the keys with a prefix from one state, so that they are from one moment at any size.

use bytes::Bytes;
use futures_util::stream;
use model::acl::{Access, Resource};
use model::row::KvV1;
use model::rpc::{ARCHIVE_TIME_MAX, Body, Consistency, Meta, Reply, Request, RpcError};
use model::wire::{self, WireKind};
use state::{KeyListing, KvRow};
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::Instant;

use super::namespace;
use crate::acl::AclSubject;
use crate::datacenters::ReplyWithBody;
use crate::endpoint::{Endpoint, ReadConfirmation};

/// Maximum number of running exports with more than one part. Each keeps the rows in memory that are
/// replaced meanwhile. Further ones are refused.
pub(in crate::endpoint) const LARGE_EXPORTS_MAX: usize = 64;

/// Size in bytes at which a part gets no further key.
const PART_BYTES: usize = 128 << 10;

/// Estimated size of a key's other fields in bytes.
const FIELDS_BYTES: usize = 64;

/// The keys of an export, and the token that decides which of them are sent.
struct KeyExport {
    listing: KeyListing,
    subject: AclSubject,
    reads_all: bool,
}

#[derive(Default)]
struct KeyTotals {
    visible: u64,
    hidden: u64,
    bytes: usize,
}

/// An export that is being sent.
struct RunningExport {
    export: KeyExport,
    /// The first key of the next part; `None` after the last part.
    next_key: Option<Bytes>,
    deadline: Instant,
    _permit: Option<OwnedSemaphorePermit>,
}

impl Endpoint {
    pub(super) async fn export_keys(&self, request: &Request, prefix: &Bytes) -> ReplyWithBody {
        let confirmation = match request.consistency {
            Consistency::Default => ReadConfirmation::Lease,
            Consistency::Consistent => ReadConfirmation::Round,
            Consistency::Stale => ReadConfirmation::No,
        };
        self.confirm(confirmation).await?;
        let subject = self.authorize(request).await?;

        let state = self.parts.consensus.state();
        namespace::require(&state, &request.namespace)?;
        let meta = self.meta(state.applied(), request.consistency);
        let export = KeyExport {
            listing: state.key_listing(&request.namespace, prefix.clone()),
            reads_all: subject.reads_all_below(Resource::Key, prefix),
            subject,
        };
        drop(state);

        let (totals, export) = rt::large_work(move || (export.totals(), export)).await;
        let permit =
            (totals.bytes > PART_BYTES).then(|| self.key_exports.clone().try_acquire_owned());
        let permit = permit.transpose().map_err(|_| RpcError::Busy)?;

        // A caller without a token must not learn whether hidden keys exist.
        let filtered =
            if export.subject.is_anonymous() { !export.reads_all } else { totals.hidden > 0 };
        let reply = Reply { meta: Meta { filtered, ..meta }, body: Body::KvExport(totals.visible) };

        let running = RunningExport {
            export,
            next_key: Some(Bytes::new()),
            deadline: self.now() + ARCHIVE_TIME_MAX,
            _permit: permit,
        };
        Ok((reply, Box::pin(stream::try_unfold(running, RunningExport::next_part))))
    }
}

impl KeyExport {
    fn is_visible(&self, row: &KvRow) -> bool {
        self.reads_all || self.subject.allows(Resource::Key, Access::Read, row.key())
    }

    fn totals(&self) -> KeyTotals {
        let mut totals = KeyTotals::default();
        for row in self.listing.rows_from(b"") {
            totals.bytes += size(row);
            match self.is_visible(row) {
                true => totals.visible += 1,
                false => totals.hidden += 1,
            }
        }
        totals
    }

    /// Returns the visible rows of the part that begins at `start`, and the first key of the next part.
    /// Hidden rows count towards the size, so that each part takes little time.
    fn part(&self, start: &[u8]) -> (Vec<KvV1>, Option<Bytes>) {
        let mut rows = Vec::new();
        let mut bytes = 0;
        for row in self.listing.rows_from(start) {
            if bytes >= PART_BYTES {
                return (rows, Some(row.key_bytes()));
            }
            bytes += size(row);
            rows.extend(self.is_visible(row).then(|| row.unpack()));
        }
        (rows, None)
    }
}

impl RunningExport {
    async fn next_part(mut self) -> Result<Option<(Bytes, Self)>, RpcError> {
        let Some(start) = self.next_key.take() else { return Ok(None) };
        if Instant::now() > self.deadline {
            return Err(RpcError::Broken("the keys were not read in time".to_owned()));
        }

        // A fast reader would otherwise keep this thread from all other requests.
        tokio::task::yield_now().await;
        let (rows, next_key) = self.export.part(&start);
        Ok(Some((wire::encode(WireKind::Answer, &rows).into(), Self { next_key, ..self })))
    }
}

fn size(row: &KvRow) -> usize {
    FIELDS_BYTES + row.key().len() + row.value().len()
}
