//! `GET /v1/kv/<prefix>?recurse&streamed`: any number of keys from one moment, encoded while they arrive.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt as _, stream};
use http::HeaderName;
use model::backend::ByteStream;
use model::row::KvV1;
use model::rpc::{Body, FailureKind, Op, RpcError};
use model::wire::{self, WireKind};
use model::{Name, api};

use crate::http::call::{Call, unexpected_reply};
use crate::http::error::ApiError;
use crate::http::request::options::Options;
use crate::http::response::ApiResponse;

/// Response header with the number of keys.
const KEY_COUNT: HeaderName = HeaderName::from_static("x-muster-key-count");

/// Maximum size of a part in bytes: that of a frame of RPC.
const PART_BYTES_MAX: usize = 16 << 20;

/// Turns the parts of an export into one JSON list.
struct ListEncoder {
    parts: ByteStream,
    namespace: Name,
    exact_keys: bool,
    /// Number of keys that have not arrived yet.
    missing: u64,
    is_open: bool,
}

/// Returns `None` if a server runs a release that cannot stream keys.
pub(super) async fn export(
    call: &Call,
    options: &Options,
    exact_keys: bool,
) -> Result<Option<ApiResponse>, ApiError> {
    let request = call.request(options, Op::KvExport { prefix: call.rest.clone() }, Duration::ZERO);
    let (reply, parts) = match call.context.backend.stream(request, Box::pin(stream::empty())).await
    {
        Err(error) if error.kind() == FailureKind::Protocol => return Ok(None),
        opened => opened?,
    };
    let Body::KvExport(count) = reply.body else { return Err(unexpected_reply()) };

    let encoder = ListEncoder {
        parts,
        namespace: Name::clone(&call.namespace),
        exact_keys,
        missing: count,
        is_open: false,
    };
    let json = Box::pin(stream::try_unfold(encoder, ListEncoder::next_text));
    let response = match count {
        0 => ApiResponse::missing(),
        _ => ApiResponse::stream(json, "application/json"),
    };
    Ok(Some(response.meta(&reply.meta).header(KEY_COUNT, count.into())))
}

impl ListEncoder {
    /// Returns the next entries. The list gets its end only with its last key, so that no client can take
    /// a part of it for the whole.
    async fn next_text(mut self) -> Result<Option<(Bytes, Self)>, RpcError> {
        if self.missing == 0 {
            return Ok(None);
        }

        let rows = self.next_rows().await?;
        let missing = self.missing.checked_sub(rows.len() as u64);
        self.missing = missing.ok_or_else(RpcError::unexpected_reply)?;

        let mut text = api::kv::entries_with(&rows, &self.namespace, self.exact_keys);
        super::kv::continue_list(&mut text, self.is_open, self.missing > 0);
        Ok(Some((text.into(), Self { is_open: true, ..self })))
    }

    /// Returns the rows of the next part that has any.
    async fn next_rows(&mut self) -> Result<Vec<Arc<KvV1>>, RpcError> {
        while let Some(part) = self.parts.next().await {
            let rows: Vec<_> = wire::decode(WireKind::Answer, &part?, PART_BYTES_MAX)
                .map_err(|error| RpcError::Protocol(error.to_string()))?;
            if !rows.is_empty() {
                return Ok(rows);
            }
        }
        Err(RpcError::Broken("the keys have ended early".to_owned()))
    }
}
