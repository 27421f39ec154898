//! Translates messages from and to JSON, by the rules of Protocol Buffers.
//!
//! The translation uses descriptors instead of generated code. That is slower, but generated code
//! would add thousands of lines to every build.

use std::sync::LazyLock;

use adapter::grpc::GrpcCode;
use bytes::Bytes;
use prost::Message as _;
use prost_reflect::{
    DescriptorPool, DeserializeOptions, DynamicMessage, Kind, MessageDescriptor, SerializeOptions,
};
use serde::de::IgnoredAny;
use serde_json::{Deserializer, Serializer, Value};

use crate::error::{EtcdError, EtcdResult};

/// Maximum number of messages in the body of a streaming request.
pub(super) const STREAM_MESSAGES_MAX: usize = 10_000;

static DESCRIPTORS: LazyLock<DescriptorPool> = LazyLock::new(|| {
    let bytes = include_bytes!("../messages/descriptors.bin");
    DescriptorPool::decode(&bytes[..]).expect("the generator has written valid descriptors")
});

fn descriptor(type_name: &str) -> MessageDescriptor {
    let found = DESCRIPTORS.get_message_by_name(&format!("etcd.{type_name}"));
    found.expect("the types and the descriptors come from the same files")
}

/// Encodes the JSON objects that follow each other in a body. An empty body is one empty message.
pub(super) fn decode(type_name: &str, body: &[u8], count_max: usize) -> EtcdResult<Vec<Bytes>> {
    let invalid = |text: String| EtcdError::new(GrpcCode::InvalidArgument, text);
    let text = model::text::encoding::decode(body).map_err(invalid)?;
    let body = text.as_bytes();
    let mut values = Deserializer::from_slice(body).into_iter::<IgnoredAny>();
    let (mut messages, mut start) = (Vec::new(), 0);
    while let Some(value) = values.next() {
        value.map_err(|error| invalid(error.to_string()))?;
        if messages.len() == count_max {
            return Err(invalid(format!("the body has more JSON values than {count_max}")));
        }
        let message = parse(&descriptor(type_name), &body[start..values.byte_offset()]);
        messages.push(message.map_err(|error| invalid(error.to_string()))?.encode_to_vec().into());
        start = values.byte_offset();
    }
    if messages.is_empty() {
        messages.push(Bytes::new());
    }
    Ok(messages)
}

fn parse(descriptor: &MessageDescriptor, text: &[u8]) -> serde_json::Result<DynamicMessage> {
    const OPTIONS: DeserializeOptions = DeserializeOptions::new().deny_unknown_fields(false);
    let parse = |text: &[u8]| {
        DynamicMessage::deserialize_with_options(
            descriptor.clone(),
            &mut Deserializer::from_slice(text),
            &OPTIONS,
        )
    };
    match parse(text) {
        Err(error) if error.to_string().starts_with("invalid base64") => {
            let mut value = serde_json::from_slice(text)?;
            join_lines(&Kind::Message(descriptor.clone()), &mut value);
            parse(&serde_json::to_vec(&value)?)
        }
        result => result,
    }
}

/// Removes the line breaks from all base64 in a value. The parser has limited its depth.
fn join_lines(kind: &Kind, value: &mut Value) {
    match (kind, value) {
        (Kind::Bytes, Value::String(text)) => text.retain(|c| c != '\r' && c != '\n'),
        (_, Value::Array(items)) => items.iter_mut().for_each(|item| join_lines(kind, item)),
        (Kind::Message(message), Value::Object(members)) => {
            for (name, value) in members {
                if let Some(field) =
                    message.get_field_by_name(name).or_else(|| message.get_field_by_json_name(name))
                {
                    join_lines(&field.kind(), value);
                }
            }
        }
        _ => {}
    }
}

/// Appends an encoded message as JSON.
pub(super) fn encode(type_name: &str, message: &[u8], text: &mut Vec<u8>) -> EtcdResult<()> {
    const OPTIONS: SerializeOptions = SerializeOptions::new().use_proto_field_name(true);
    let message = DynamicMessage::decode(descriptor(type_name), message)?;
    let written = message.serialize_with_options(&mut Serializer::new(text), &OPTIONS);
    written.map_err(|error| EtcdError::new(GrpcCode::Internal, error.to_string()))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::messages::{PutRequest, RangeRequest};
    use crate::method::MethodHandler;

    fn range(body: &str) -> EtcdResult<RangeRequest> {
        Ok(RangeRequest::decode(decode("RangeRequest", body.as_bytes(), 1)?.remove(0))?)
    }

    #[test]
    fn every_method_of_the_gateway_has_descriptors() {
        for method in crate::methods::all() {
            if !matches!(method.handler, MethodHandler::Refused(_))
                && !method.gateway_path.is_empty()
            {
                let (request, response) = method.types;
                assert_eq!(decode(request, b"{}", 1), Ok(vec![Bytes::new()]));
                assert_eq!(descriptor(response).name(), response);
            }
        }
    }

    #[test]
    fn fields_are_accepted_in_all_spellings() {
        let wanted = RangeRequest {
            range_end: Bytes::from_static(b"\xfb\xff"),
            limit: 5,
            sort_order: 2,
            ..RangeRequest::default()
        };
        for body in [
            r#"{"range_end": "+/8=", "limit": "5", "sort_order": "DESCEND", "key": null}"#,
            "\u{feff}{\"rangeEnd\": \"-_8\", \"limit\": 5, \"sortOrder\": 2, \"new\": [1]}\r\n",
        ] {
            assert_eq!(range(body).as_ref(), Ok(&wanted), "{body}");
        }
        assert_eq!(range(" "), Ok(RangeRequest::default()));
    }

    #[test]
    fn line_breaks_are_ignored_only_in_base64() {
        for (name, body) in [
            (
                "TxnRequest",
                r#"{"success": [{"requestPut": {"key": "aw==~", "value": "YWFh~YQ==~"}}]}"#,
            ),
            ("RoleRevokePermissionRequest", r#"{"role": "a\nb", "key": "aw==~"}"#),
        ] {
            let with =
                |gap: &str| decode(name, body.replace('~', gap).as_bytes(), 1).expect("valid");
            assert_eq!(with(r"\r\n"), with(""));
        }
    }

    #[test]
    fn malformed_bodies_are_invalid_arguments() {
        for body in ["{", "[]", "{}{}", "{} x", r#"{"key": "!!"}"#, r#"{"limit": 1e99}"#] {
            assert_eq!(
                range(body).map_err(|error| error.code),
                Err(GrpcCode::InvalidArgument),
                "{body}"
            );
        }
        let deep = r#"{"success":[{"request_txn":"#.repeat(10_000) + "{}" + &"}]}".repeat(10_000);
        assert!(decode("TxnRequest", deep.as_bytes(), 1).is_err());
    }

    proptest! {
        #[test]
        fn streams_of_messages_survive_the_translation(
            puts in prop::collection::vec(any::<(Vec<u8>, i64, bool)>(), 1..4),
            gap in "[ \r\n]{0,2}",
        ) {
            let (mut text, mut messages) = (Vec::new(), Vec::<Bytes>::new());
            for (key, lease, prev_kv) in puts {
                let put = PutRequest { key: key.into(), lease, prev_kv, ..PutRequest::default() };
                messages.push(put.encode_to_vec().into());
                encode("PutRequest", &put.encode_to_vec(), &mut text)?;
                text.extend_from_slice(gap.as_bytes());
            }
            prop_assert_eq!(decode("PutRequest", &text, 3)?, messages);
        }
    }
}
