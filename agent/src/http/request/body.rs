//! Reads request bodies, with limits for size and time.

use std::time::Duration;

use axum::body::Body;
use bytes::{Bytes, BytesMut};
use futures_util::FutureExt as _;
use http::HeaderMap;
use http_body_util::BodyExt as _;
use hyper::body::Body as _;
use model::backend::ByteStream;
use model::rpc::RpcError;

use crate::http::error::ApiError;

/// Longest pause between two parts of a body.
const STALL: Duration = Duration::from_secs(10);

/// Longest time for a whole body: enough for 8 MiB at 140 KiB/s.
const WHOLE: Duration = Duration::from_secs(60);

/// Maximum number of bytes to read and discard after an error, so that the client can read the
/// response instead of getting a reset connection.
const DRAIN_MAX: u64 = 16 << 20;

/// When a client sends its body.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum BodyTiming {
    /// Immediately after the headers.
    Immediate,
    /// After the server has sent `100 Continue`. The client asks for this with the header `Expect`.
    AfterContinue,
}

impl BodyTiming {
    pub(crate) fn of(headers: &HeaderMap) -> Self {
        if headers.contains_key(http::header::EXPECT) {
            Self::AfterContinue
        } else {
            Self::Immediate
        }
    }
}

/// Reads the whole body. It is an error if more than `limit` bytes are announced or arrive.
pub(crate) async fn read(
    mut body: Body,
    timing: BodyTiming,
    limit: usize,
) -> Result<Bytes, ApiError> {
    let limit = limit as u64;
    let length = body.size_hint().exact();
    if let Some(announced) = length.filter(|length| *length > limit) {
        // Discard a body that is already being sent. A client that waits for `100 Continue` gets
        // the error instead and sends no body.
        if timing == BodyTiming::Immediate {
            drain(body, announced).await;
        }
        return Err(ApiError::TooLarge { found: announced, limit });
    }
    let first = match body.frame().now_or_never() {
        None => None,
        Some(None) => return Ok(Bytes::new()),
        Some(Some(Err(_))) => return Err(broken()),
        Some(Some(Ok(frame))) => match frame.into_data() {
            // The common case: the whole body has arrived, in one part. It needs no timers.
            Ok(whole) if length == Some(whole.len() as u64) => return Ok(whole),
            part => part.ok(),
        },
    };
    match tokio::time::timeout(WHOLE, collect(&mut body, first, limit)).await {
        Err(_) => Err(ApiError::SlowBody),
        Ok(Err(ApiError::TooLong { limit })) => {
            drain(body, 0).await;
            Err(ApiError::TooLong { limit })
        }
        Ok(read) => read,
    }
}

/// Returns the body as a stream. It ends with an error if the client pauses for longer than
/// [`STALL`].
pub(crate) fn stream(body: Body) -> ByteStream {
    Box::pin(futures_util::stream::unfold(Some(body), |body| async {
        let mut body = body?;
        match next(&mut body).await {
            Ok(Some(part)) => Some((Ok(part), Some(body))),
            Ok(None) => None,
            Err(error) => Some((Err(RpcError::Broken(error.to_string())), None)),
        }
    }))
}

async fn next(body: &mut Body) -> Result<Option<Bytes>, ApiError> {
    loop {
        match tokio::time::timeout(STALL, body.frame()).await {
            Err(_) => return Err(ApiError::SlowBody),
            Ok(None) => return Ok(None),
            Ok(Some(Err(_))) => return Err(broken()),
            // Trailers are ignored.
            Ok(Some(Ok(frame))) => {
                if let Ok(data) = frame.into_data() {
                    return Ok(Some(data));
                }
            }
        }
    }
}

fn broken() -> ApiError {
    ApiError::BrokenBody("unexpected EOF".into())
}

/// Reads the rest of a body after its first part, if that has already arrived.
async fn collect(body: &mut Body, arrived: Option<Bytes>, limit: u64) -> Result<Bytes, ApiError> {
    let first = match arrived {
        Some(first) => Some(first),
        None => next(body).await?,
    };
    let Some(first) = first else { return Ok(Bytes::new()) };
    let fits = |bytes: usize| {
        if bytes as u64 > limit { Err(ApiError::TooLong { limit }) } else { Ok(()) }
    };
    fits(first.len())?;
    let Some(second) = next(body).await? else { return Ok(first) };
    fits(first.len() + second.len())?;
    let rest = usize::try_from(body.size_hint().lower()).unwrap_or(0);
    let mut all = BytesMut::with_capacity(first.len() + second.len() + rest);
    all.extend_from_slice(&first);
    all.extend_from_slice(&second);
    while let Some(part) = next(body).await? {
        fits(all.len() + part.len())?;
        all.extend_from_slice(&part);
    }
    Ok(all.freeze())
}

async fn drain(mut body: Body, announced: u64) {
    if announced > DRAIN_MAX {
        return;
    }
    let mut read = 0_u64;
    let work = async {
        while read <= DRAIN_MAX {
            match next(&mut body).await {
                Ok(Some(part)) => read += part.len() as u64,
                _ => break,
            }
        }
    };
    let _ = tokio::time::timeout(WHOLE, work).await;
}
