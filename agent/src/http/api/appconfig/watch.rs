//! `POST /v1/appconfig/watch`: the changes of many files, as lines of JSON.

use std::sync::{Arc, Mutex};

use bytes::Bytes;
use cluster::appconfig::{
    FileChange, FileStream, STREAM_CONTENT_BYTES_MAX, StreamUpdate, hash_text,
};
use futures_util::{StreamExt as _, stream};
use model::api::json::{Json, ObjectWriter};
use model::appconfig::{ContentBody, ContentView};
use model::rpc::RpcError;
use rt::{BoundedCache, MemoryShare};

use super::body::{self, WatchBody};
use super::{client, request};
use crate::http::call::Call;
use crate::http::error::ApiError;
use crate::http::response::ApiResponse;

/// Maximum size of all contents in one line, in bytes. Further ones are left out like large ones,
/// so that a client that does not read holds little memory.
const LINE_CONTENT_BYTES_MAX: usize = 1 << 20;

/// The contents that were sent last, as JSON. So a release is encoded once for all streams.
pub(super) struct EncodedContents(Mutex<BoundedCache<[u8; 32], EncodedContent>>);

impl Default for EncodedContents {
    fn default() -> Self {
        Self(Mutex::new(BoundedCache::new("stream_contents", MemoryShare(2))))
    }
}

/// The name and the value of a field.
type EncodedContent = (&'static str, Arc<str>);

pub(super) async fn open(
    call: Call,
    encoded: Arc<EncodedContents>,
) -> Result<ApiResponse, ApiError> {
    let client = client::follower(&call, client::identity(&call)?, &call.write_options()?);
    let variant = request::variant(&call)?.unwrap_or_default();
    let wanted = body::decode::<WatchBody>(&call).await?.into_request(variant)?;
    let (changes, first) = FileStream::open(&call.context.files, client, wanted).await?;
    metrics::counter!("muster.appconfig.streams").increment(1);
    let first = stream::iter([line(&first, &encoded)]);
    let rest = stream::unfold(Some((changes, encoded)), |state| async move {
        let (mut changes, encoded) = state?;
        Some(match changes.next_update().await {
            Ok(update) => (line(&update, &encoded), Some((changes, encoded))),
            Err(error) => (ApiError::from(error).last_line(), None),
        })
    });
    let lines = first.chain(rest).map(Ok::<_, RpcError>);
    Ok(ApiResponse::lines(Box::pin(lines)))
}

fn line(update: &StreamUpdate, encoded: &EncodedContents) -> Bytes {
    let mut json = Json::with_capacity(256);
    let mut room = LINE_CONTENT_BYTES_MAX;
    json.object(|fields| {
        if !update.changes.is_empty() {
            metrics::counter!("muster.appconfig.events").increment(update.changes.len() as u64);
            fields.name("Files").array(&update.changes, |json, change| {
                json.object(|fields| event(fields, change, &mut room, encoded));
            });
        }
        if let Some(checksum) = &update.checksum {
            fields.text("Checksum", &hash_text(checksum));
        }
        if update.is_last_known {
            fields.text("Source", "last-known-good");
        }
    });
    json.raw("\n");
    json.into_bytes().into()
}

/// Writes a change. `room` is the size of the contents that still fit into its line.
fn event(
    fields: &mut ObjectWriter<'_>,
    change: &FileChange,
    room: &mut usize,
    encoded: &EncodedContents,
) {
    fields.text("App", &change.file.app);
    fields.text("Name", &change.file.name);
    fields.number("Release", change.number);
    fields.number("Index", change.index.0);
    let Some(release) = &change.release else { return fields.bool("Deleted", true) };
    let content = &release.content;
    fields.text("Hash", &hash_text(&content.hash));
    fields.text("Format", release.info.format.as_str());
    fields.text_unless_empty("Rule", &change.rule);
    fields.number("Size", content.size);
    if content.size <= STREAM_CONTENT_BYTES_MAX
        && let ContentBody::Plain(text) = &content.body
        && let Some(left) = room.checked_sub(text.0.len())
    {
        *room = left;
        let (name, value) = encoded.get(content, &text.0);
        fields.name(name).raw(&value);
    }
}

impl EncodedContents {
    /// Returns the field for a content with these bytes. Secrets are not kept.
    fn get(&self, content: &ContentView, bytes: &[u8]) -> EncodedContent {
        if content.secret {
            return encode_content(bytes);
        }
        // Other streams wait here for the first one, instead of doing the same work.
        let mut recent = rt::lock(&self.0);
        if let Some(field) = recent.get(&content.hash) {
            return field.clone();
        }
        let field = encode_content(bytes);
        recent.put(content.hash, field.clone(), field.1.len());
        field
    }
}

fn encode_content(bytes: &[u8]) -> EncodedContent {
    let mut json = Json::with_capacity(bytes.len() + bytes.len() / 2);
    let text = std::str::from_utf8(bytes);
    match text {
        Ok(text) => json.text(text),
        Err(_) => json.base64_or_null(bytes),
    }
    let name = if text.is_ok() { "Content" } else { "ContentBase64" };
    (name, Arc::from(&*String::from_utf8_lossy(&json.into_bytes())))
}
