//! Counts the bytes of a response in the memory budget until they have been sent.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use axum::body::Body;
use bytes::Bytes;
use futures_util::FutureExt as _;
use http_body_util::BodyExt as _;
use hyper::body::{Body as _, Frame, SizeHint};
use model::backend::BoxFuture;

use crate::memory::{MemoryAccount, MemoryCharge, UNCOUNTED_BYTES};

/// Size of the pieces that hyper gets, in bytes. It asks for the next one when the client has read.
const PIECE_BYTES: usize = 64 << 10;

/// Wraps a body. Returns `None` if it is complete, and the budget has no room for it. A stream is
/// never refused, but waits for room.
pub(super) fn counted(
    mut inner: Body,
    account: &Arc<MemoryAccount>,
    is_http2: bool,
) -> Option<Body> {
    let size = inner.size_hint();
    let is_stream = size.lower() == 0 && size.upper().is_none();
    let mut rest = Bytes::new();
    if !is_stream {
        if size.lower() <= UNCOUNTED_BYTES as u64 {
            return Some(inner);
        }
        // A body that knows its size has all its bytes in its first frame.
        rest = inner.frame().now_or_never()??.ok()?.into_data().ok()?;
        if rest.is_unique() && !account.admits(rest.len()) {
            return None;
        }
    }
    let (rest, account) = (charged(rest, account), Arc::clone(account));
    Some(Body::new(CountedBody { inner, is_stream, is_http2, rest, account, room: None }))
}

fn charged(bytes: Bytes, account: &Arc<MemoryAccount>) -> Bytes {
    if bytes.len() <= UNCOUNTED_BYTES {
        return bytes;
    }
    // Bytes that a cache or other responses share need no further memory, but must be read in time too.
    let _charge = account.charge(if bytes.is_unique() { bytes.len() } else { UNCOUNTED_BYTES });
    Bytes::from_owner(ChargedBytes { bytes, _charge })
}

struct ChargedBytes {
    bytes: Bytes,
    _charge: MemoryCharge,
}

impl AsRef<[u8]> for ChargedBytes {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

struct CountedBody {
    inner: Body,
    is_stream: bool,
    /// With HTTP/1, frames stay whole, because some clients parse each chunk by itself.
    is_http2: bool,
    /// The part of the current frame that hyper has not got yet.
    rest: Bytes,
    account: Arc<MemoryAccount>,
    room: Option<BoxFuture<'static, ()>>,
}

impl hyper::body::Body for CountedBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        let this = self.get_mut();
        if this.rest.is_empty() {
            while this.is_stream && this.account.is_congested() {
                let room =
                    this.room.get_or_insert_with(|| Arc::clone(&this.account).emptied().boxed());
                ready!(room.poll_unpin(cx));
                this.room = None;
            }
            match ready!(Pin::new(&mut this.inner).poll_frame(cx)?).map(Frame::into_data) {
                Some(Ok(data)) => this.rest = charged(data, &this.account),
                Some(Err(trailers)) => return Poll::Ready(Some(Ok(trailers))),
                None => return Poll::Ready(None),
            }
        } else {
            this.account.note_progress();
        }
        let piece = match this.is_http2 && this.rest.len() > PIECE_BYTES {
            true => this.rest.split_to(PIECE_BYTES),
            false => std::mem::take(&mut this.rest),
        };
        Poll::Ready(Some(Ok(Frame::data(piece))))
    }

    fn is_end_stream(&self) -> bool {
        self.rest.is_empty() && self.inner.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        let size = self.inner.size_hint().exact();
        size.map_or_else(SizeHint::new, |size| SizeHint::with_exact(size + self.rest.len() as u64))
    }
}
