//! The one message of Nacos's gRPC services: the name of a type, headers, and JSON (no I/O).

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};

use adapter::grpc::EncodedMessage;
use bytes::Bytes;
use model::api::input::BodyValue;
use model::api::json::ObjectWriter;
use prost::Message as _;

use crate::error::{NacosError, NacosResult};
use crate::fields::{RequestFields, object, parse_json, sized_object};

/// The type of the response to a request that was not understood. Clients send it again at once.
pub(super) const ERROR_RESPONSE: &str = "ErrorResponse";

/// The type of the answer to a [`detection_request`].
pub(super) const DETECTION_RESPONSE: &str = "ClientDetectionResponse";

#[derive(prost::Message)]
struct Payload {
    #[prost(message, optional, tag = "2")]
    metadata: Option<Metadata>,
    #[prost(message, optional, tag = "3")]
    body: Option<JsonBody>,
}

#[derive(prost::Message)]
struct Metadata {
    #[prost(string, tag = "3")]
    kind: String,
    #[prost(btree_map = "string, string", tag = "7")]
    headers: BTreeMap<String, String>,
    #[prost(string, tag = "8")]
    client_ip: String,
}

/// A `google.protobuf.Any` without its type.
#[derive(prost::Message)]
struct JsonBody {
    #[prost(bytes = "bytes", tag = "2")]
    value: Bytes,
}

/// A message from a client, whose JSON has not been parsed yet.
pub(crate) struct GrpcMessage {
    metadata: Metadata,
    json: Bytes,
}

/// The content of a [`GrpcMessage`].
pub(crate) struct GrpcRequest<'a> {
    /// Name of its type, such as `InstanceRequest`.
    pub(super) kind: &'a str,
    headers: &'a BTreeMap<String, String>,
    /// The address that the client believes to have.
    pub(super) client_ip: &'a str,
    pub(super) body: BodyValue<'a>,
}

impl GrpcMessage {
    pub(crate) fn decode(bytes: Bytes) -> NacosResult<Self> {
        let payload = Payload::decode(bytes).map_err(|it| NacosError::invalid(it.to_string()))?;
        let json = payload.body.unwrap_or_default().value;
        Ok(Self { metadata: payload.metadata.unwrap_or_default(), json })
    }

    /// Returns the name of its type.
    pub(super) fn kind(&self) -> &str {
        &self.metadata.kind
    }

    pub(crate) fn parse(&self) -> NacosResult<GrpcRequest<'_>> {
        let Metadata { kind, headers, client_ip } = &self.metadata;
        let body = if self.json.is_empty() { BodyValue::Null } else { parse_json(&self.json)? };
        Ok(GrpcRequest { kind, headers, client_ip, body })
    }
}

impl GrpcRequest<'_> {
    pub(super) fn fields(&self) -> RequestFields<'_> {
        RequestFields::Json(&self.body)
    }

    /// Returns a header unless it is empty.
    pub(super) fn header(&self, name: &str) -> Option<&str> {
        let found = self.headers.iter().find(|(own, _)| own.eq_ignore_ascii_case(name));
        found.map(|(_, value)| value.as_str()).filter(|value| !value.is_empty())
    }

    /// Returns an array of the body. It is empty if it is missing.
    pub(super) fn list(&self, name: &str) -> &[BodyValue<'_>] {
        self.body[name].as_list().unwrap_or_default()
    }

    /// Returns the id that the response repeats.
    pub(super) fn id(&self) -> &str {
        self.body["requestId"].as_str().unwrap_or_default()
    }
}

fn encode(kind: &str, json: Vec<u8>) -> EncodedMessage {
    let metadata = Metadata { kind: kind.to_owned(), ..Metadata::default() };
    EncodedMessage::encode(&Payload {
        metadata: Some(metadata),
        body: Some(JsonBody { value: json.into() }),
    })
}

/// Encodes a response. `fields` is a JSON object or empty, and `failure` is an error's code and
/// text. No field may be `null`, which the client for Python refuses.
pub(super) fn response(
    kind: &str,
    id: &str,
    failure: Option<(u16, &str)>,
    fields: &[u8],
) -> EncodedMessage {
    let (code, message) = failure.unwrap_or_default();
    let mut json = sized_object(fields.len(), |head| {
        head.number("resultCode", if failure.is_some() { 500 } else { 200 });
        head.number("errorCode", code);
        head.text("message", message);
        head.text("requestId", id);
        head.bool("success", failure.is_none());
    });
    if let [b'{', rest @ ..] = fields
        && rest.len() > 1
    {
        json.pop();
        json.push(b',');
        json.extend_from_slice(rest);
    }
    encode(kind, json)
}

/// Encodes the request for a sign of life, which clients answer with [`DETECTION_RESPONSE`].
pub(super) fn detection_request() -> EncodedMessage {
    push("ClientDetectionRequest", "internal", &|_| {})
}

/// Encodes a request to clients. Many can get the same one, because any acknowledgement only counts
/// as a sign of life: the stream loses nothing while it exists.
pub(super) fn push(
    kind: &str,
    module: &str,
    fill: &dyn Fn(&mut ObjectWriter<'_>),
) -> EncodedMessage {
    static NEXT_ID: AtomicU64 = AtomicU64::new(1);
    let json = object(|request| {
        request.name("requestId").plain(NEXT_ID.fetch_add(1, Ordering::Relaxed));
        request.text("module", module);
        request.name("headers").raw("{}");
        fill(request);
    });
    encode(kind, json)
}
