//! Parses the body of `/v1/txn` into operations and encodes the response.

use base64::Engine as _;
use bytes::{Bytes, BytesMut};

use super::catalog::{self, EmptyListStyle};
use super::input::{InputError, JsonValue, JsonView, ObjectReader};
use super::json::{Json, ObjectWriter};
use super::registration::{
    RegistrationError, locality, names, read_check, read_service, uuid_fault,
};
use super::{fast_base64, kv};
use crate::id::{LogIndex, Name};
use crate::row::NodeV1;
use crate::rpc::{Meta, TxnOp};
use crate::txn::{CatalogVerbV1, KvTxnV1, KvVerbV1, TxnOpV1, TxnOutcomeV1, TxnResultV1};

/// Returns the error for invalid base64, with Go's text. `at` is the position that the text names.
fn illegal(at: usize) -> InputError {
    InputError::Syntax(format!("illegal base64 data at input byte {at}"))
}

/// Decodes standard base64 with padding. Line breaks are skipped, as in Go.
pub(crate) fn base64(text: &str) -> Result<Vec<u8>, InputError> {
    // Fast path, about ten times as fast as the loop below. If it fails, the text may still be
    // valid base64 with line breaks, which the loop can decode. For invalid base64, the loop finds
    // the position of the error.
    if let Ok(bytes) = fast_base64::engine().decode(text) {
        return Ok(bytes);
    }
    let mut out = Vec::with_capacity(text.len() / 4 * 3);
    let (mut bits, mut count, mut padding) = (0_u32, 0_usize, 0_usize);
    for (at, byte) in text.bytes().enumerate() {
        // If the second `=` is missing, Go reports the position before the byte that stands in its
        // place.
        if (count % 4, padding) == (2, 1) && !matches!(byte, b'=' | b'\r' | b'\n') {
            return Err(illegal(at - 1));
        }
        let digit = match byte {
            b'A'..=b'Z' => byte - b'A',
            b'a'..=b'z' => byte - b'a' + 26,
            b'0'..=b'9' => byte - b'0' + 52,
            b'+' => 62,
            b'/' => 63,
            b'\r' | b'\n' => continue,
            b'=' if count % 4 >= 2 && count % 4 + padding < 4 => {
                padding += 1;
                continue;
            }
            _ => return Err(illegal(at)),
        };
        if padding > 0 {
            return Err(illegal(at));
        }
        bits = bits << 6 | u32::from(digit);
        count += 1;
        if count.is_multiple_of(4) {
            out.extend_from_slice(&bits.to_be_bytes()[1..]);
            bits = 0;
        }
    }
    match (count % 4, padding) {
        (0, 0) => {}
        (2, 2) => out.push((bits >> 4).to_be_bytes()[3]),
        (3, 1) => out.extend_from_slice(&(bits >> 2).to_be_bytes()[2..]),
        // Without padding, Go reports the position where the last group of four characters begins.
        (digits, 0) => return Err(illegal(text.len() - digits)),
        _ => return Err(illegal(text.len())),
    }
    Ok(out)
}

/// Memory for the keys and values of a transaction. They share a few large allocations, so that an
/// operation can be created and cloned without allocating memory for its key and value.
struct TextBuffer {
    /// The memory that is not used yet.
    free: BytesMut,
    /// Number of operations that are not parsed yet.
    left: usize,
    /// The empty text, for all operations that name no session.
    empty: Name,
}

impl TextBuffer {
    /// Maximum size of an allocation in bytes, unless a single text is larger.
    const SHARED_BYTES_MAX: usize = 64 << 10;

    /// Creates the memory for this number of operations.
    fn new(operations: usize) -> Self {
        // `Name::default()` would count its references in memory that all threads use.
        Self { free: BytesMut::new(), left: operations, empty: "".into() }
    }

    /// Makes space for this number of bytes. If that needs an allocation, also makes space for the
    /// remaining operations, up to [`Self::SHARED_BYTES_MAX`], as if each of them needed as many
    /// bytes.
    fn reserve(&mut self, bytes: usize) {
        if self.free.capacity() < bytes {
            let expected = bytes.saturating_mul(self.left).min(Self::SHARED_BYTES_MAX);
            self.free = BytesMut::with_capacity(expected.max(bytes));
        }
    }

    fn copy(&mut self, bytes: &[u8]) -> Bytes {
        self.reserve(bytes.len());
        self.free.extend_from_slice(bytes);
        self.free.split().freeze()
    }

    fn name(&self, text: &str) -> Name {
        if text.is_empty() { Name::clone(&self.empty) } else { text.into() }
    }

    /// Like [`base64()`].
    fn base64(&mut self, text: &str) -> Result<Bytes, InputError> {
        if text.is_empty() {
            return Ok(Bytes::new());
        }
        let bytes_max = text.len().div_ceil(4) * 3;
        self.reserve(bytes_max);
        self.free.resize(bytes_max, 0);
        let Ok(length) = fast_base64::engine().decode_slice(text, &mut self.free) else {
            self.free.clear();
            return base64(text).map(Bytes::from);
        };
        self.free.truncate(length);
        Ok(self.free.split().freeze())
    }
}

/// Parses the operations of a body. An element without an operation is skipped.
pub fn operations<V: JsonValue>(body: &V) -> Result<Vec<TxnOp>, InputError> {
    let items = match body.view() {
        JsonView::Null => return Ok(Vec::new()),
        JsonView::List(items) => items,
        _ => {
            let found = super::input::kind(body);
            return Err(InputError::Whole { found, wanted: "api.TxnOps" });
        }
    };
    let mut ops = Vec::with_capacity(items.len().min(crate::txn::OPERATIONS_MAX));
    let mut texts = TextBuffer::new(items.len());
    for item in items {
        let mut object = ObjectReader::new(item, "api.TxnOp")?;
        let found = [
            object.object("KV", "api.KVTxnOp")?.map(|op| key(op, &mut texts)).transpose()?,
            object.object("Node", "api.NodeTxnOp")?.map(node).transpose()?,
            object.object("Service", "api.ServiceTxnOp")?.map(service).transpose()?,
            object.object("Check", "api.CheckTxnOp")?.map(check).transpose()?,
        ];
        object.finish()?;
        ops.extend(found.into_iter().flatten().next());
        texts.left -= 1;
    }
    Ok(ops)
}

fn wrong(write: bool, text: &str) -> TxnOp {
    TxnOp::Wrong(write, text.into())
}

fn key<V: JsonValue>(value: &V, texts: &mut TextBuffer) -> Result<TxnOp, InputError> {
    // In error texts, Go names fields relative to the operation.
    let mut object = ObjectReader::new(value, "KVTxnOp.KV")?;
    let verb = object.text(&["Verb"])?;
    let value = texts.base64(object.base64(&["Value"])?)?;
    let mut op = KvTxnV1 {
        verb: KvVerbV1::Get,
        key: texts.copy(object.text(&["Key"])?.as_bytes()),
        value,
        flags: object.u64(&["Flags"])?,
        index: LogIndex(object.u64(&["Index"])?),
        session: texts.name(object.text(&["Session"])?),
    };
    if op.key.is_empty() {
        op.key = texts.base64(object.base64(&["KeyBase64"])?)?;
    }
    // `namespace::of_body` reads the value.
    object.text(&["Namespace"])?;
    object.ignore(&["Partition"]);
    object.finish()?;
    // As in Consul, the key is checked before the verb.
    if op.key.is_empty() && verb != "delete-tree" {
        let write = KvVerbV1::parse(verb).is_some_and(KvVerbV1::is_write);
        return Ok(wrong(write, "Must provide key"));
    }
    let Some(verb) = KvVerbV1::parse(verb) else {
        return Ok(wrong(false, &format!("unknown KV operation: {verb}")));
    };
    op.verb = verb;
    Ok(TxnOp::Do(TxnOpV1::Kv(op)))
}

/// Parses the verb of a catalog operation. If the verb is invalid, the inner `Err` contains a
/// [`TxnOp::Wrong`], which reports the error when the transaction runs.
fn catalog_verb<V: JsonValue>(
    object: &mut ObjectReader<'_, V>,
    what: &str,
) -> Result<Result<CatalogVerbV1, TxnOp>, InputError> {
    let word = object.text(&["Verb"])?;
    let unknown = || wrong(true, &format!("unknown {what} operation: {word}"));
    Ok(CatalogVerbV1::parse(word).ok_or_else(unknown))
}

/// Returns the object's `ModifyIndex`, which a `cas` operation compares with the stored index.
fn modify_index<V: JsonValue>(value: &V) -> Result<LogIndex, InputError> {
    ObjectReader::new(value, "TxnOp")?.u64(&["ModifyIndex"]).map(LogIndex)
}

fn node<V: JsonValue>(value: &V) -> Result<TxnOp, InputError> {
    let null = V::null();
    let mut object = ObjectReader::new(value, "NodeTxnOp.Node")?;
    let verb = catalog_verb(&mut object, "node")?;
    let value = object.object("Node", "api.Node")?.unwrap_or(&null);
    object.finish()?;
    let mut object = ObjectReader::new(value, "Node")?;
    let id = object.text(&["ID"])?;
    let mut row = NodeV1 {
        name: object.text(&["Node"])?.into(),
        id: None,
        address: object.text(&["Address"])?.into(),
        tagged_addresses: names(object.text_map(&["TaggedAddresses"])?),
        meta: names(object.text_map(&["Meta"])?),
        locality: locality(object.take(&["Locality"]))?,
        modify_index: modify_index(value)?,
        ..NodeV1::default()
    };
    object.ignore(&["Datacenter", "Partition", "CreateIndex", "ModifyIndex"]);
    super::registration::refuse_peer(&mut object)?;
    object.finish()?;
    let verb = match verb {
        Ok(verb) => verb,
        Err(wrong) => return Ok(wrong),
    };
    if !id.is_empty() {
        match id.parse() {
            Ok(id) => row.id = Some(id),
            Err(_) if verb == CatalogVerbV1::Get => {
                let fault = uuid_fault(id);
                let text = format!("node lookup by ID failed, wrong UUID: {fault} for '{id}'");
                return Ok(wrong(false, &text));
            }
            Err(_) => return Ok(wrong(true, &format!("Bad node ID: {}", uuid_fault(id)))),
        }
    }
    Ok(TxnOp::Do(TxnOpV1::Node(verb, row)))
}

fn service<V: JsonValue>(value: &V) -> Result<TxnOp, InputError> {
    let null = V::null();
    let mut object = ObjectReader::new(value, "ServiceTxnOp.Service")?;
    let verb = catalog_verb(&mut object, "service")?;
    let node = object.text(&["Node"])?;
    let value = object.object("Service", "api.AgentService")?.unwrap_or(&null);
    object.finish()?;
    let mut row = read_service(value, node)?;
    row.modify_index = modify_index(value)?;
    Ok(verb.map_or_else(|wrong| wrong, |verb| TxnOp::Do(TxnOpV1::Service(verb, row))))
}

fn check<V: JsonValue>(value: &V) -> Result<TxnOp, InputError> {
    let null = V::null();
    let mut object = ObjectReader::new(value, "CheckTxnOp.Check")?;
    let verb = catalog_verb(&mut object, "check")?;
    let value = object.object("Check", "api.HealthCheck")?.unwrap_or(&null);
    object.finish()?;
    let row = read_check(value, "");
    let index = modify_index(value)?;
    let verb = match verb {
        Ok(verb) => verb,
        Err(wrong) => return Ok(wrong),
    };
    match row {
        Ok(mut row) => {
            row.modify_index = index;
            Ok(TxnOp::Do(TxnOpV1::Check(verb, row)))
        }
        Err(RegistrationError::Decode(error)) => Err(error),
        Err(RegistrationError::Invalid(text)) => Ok(wrong(verb != CatalogVerbV1::Get, &text)),
    }
}

/// Encodes the response, which contains either results or errors. If the transaction contained only
/// reads, `read` is the metadata of the reply. As in Consul, the response then also contains this
/// metadata.
pub fn answer(outcome: &TxnOutcomeV1, dc: &str, namespace: &Name, read: Option<&Meta>) -> Vec<u8> {
    let results = outcome.as_deref().unwrap_or_default();
    // Most responses fit into this capacity, so the buffer rarely grows.
    let capacity = 256 + results.iter().map(expected_length).sum::<usize>();
    let mut json = Json::with_capacity(capacity).in_namespace(namespace);
    json.object(|fields| {
        match outcome {
            Ok(results) => {
                fields.name("Results").array(results, |json, row| {
                    json.object(|fields| result(fields, row, dc));
                });
                fields.name("Errors").null();
            }
            Err(errors) => {
                fields.name("Results").null();
                fields.name("Errors").array(errors, |json, error| {
                    json.object(|fields| {
                        fields.number("OpIndex", error.op_index);
                        fields.text("What", &error.what);
                    });
                });
            }
        }
        if let Some(meta) = read {
            // As in Consul, the index is always 1, because transactions do not block.
            fields.number("Index", 1_u64);
            fields.number("LastContact", meta.last_contact_ms.saturating_mul(1_000_000));
            fields.bool("KnownLeader", meta.known_leader);
            fields.text("ConsistencyLevel", "");
            fields.bool("NotModified", false);
            fields.number("Backend", 0_u64);
            fields.bool("ResultsFilteredByACLs", false);
        }
    });
    json.into_bytes()
}

fn expected_length(row: &TxnResultV1) -> usize {
    match row {
        TxnResultV1::Kv(row) => 160 + row.key.len() + row.value.len() * 4 / 3,
        TxnResultV1::Node(_) | TxnResultV1::Service(_) | TxnResultV1::Check(_) => 640,
    }
}

fn result(fields: &mut ObjectWriter<'_>, row: &TxnResultV1, dc: &str) {
    match row {
        TxnResultV1::Kv(row) => kv::entry(fields.name("KV"), row),
        TxnResultV1::Node(row) => catalog::node(fields.name("Node"), row, dc),
        TxnResultV1::Service(row) => {
            catalog::service_with(fields.name("Service"), row, EmptyListStyle::Null);
        }
        TxnResultV1::Check(row) => {
            catalog::check_with(fields.name("Check"), row, EmptyListStyle::Null)
        }
    }
}

#[cfg(test)]
mod tests {
    use base64::prelude::BASE64_STANDARD;
    use serde_json::json;

    use super::*;

    #[test]
    fn keys_and_values_may_have_any_size() {
        let texts = |bytes: usize| (0_u8..40).map(move |n| vec![n; bytes / (usize::from(n) + 1)]);
        for bytes in [0, 1, 300, 100_000] {
            let body: Vec<_> = texts(bytes)
                .map(|text| {
                    let key = format!("k{}", "x".repeat(text.len()));
                    json!({"KV": {"Verb": "set", "Key": key, "Value": BASE64_STANDARD.encode(text)}})
                })
                .collect();
            let ops = operations(&json!(body)).expect("readable");
            for (op, text) in ops.iter().zip(texts(bytes)) {
                let TxnOp::Do(TxnOpV1::Kv(op)) = op else { panic!("{op:?}") };
                assert!(op.value == text && op.key.len() == text.len() + 1, "{bytes}");
            }
            assert_eq!(ops.len(), 40);
        }
    }

    #[test]
    fn values_are_gos_base64() {
        for (text, bytes) in [
            ("", Ok(&b""[..])),
            ("eA==", Ok(b"x")),
            ("eHk=", Ok(b"xy")),
            ("eHl6", Ok(b"xyz")),
            ("eH\nl6", Ok(b"xyz")),
            ("/+8=", Ok(b"\xff\xef")),
            ("eA", Err(0)),
            ("eHl6eHk", Err(4)),
            ("eA=", Err(3)),
            ("eA=x", Err(2)),
            ("eA=\n=", Ok(b"x")),
            ("eHk=x", Err(4)),
            ("e===", Err(1)),
            ("eA==eA==", Err(4)),
            ("e!==", Err(1)),
        ] {
            let wanted = bytes.map(<[u8]>::to_vec).map_err(illegal);
            assert_eq!(base64(text), wanted, "{text:?}");
            let mut texts = TextBuffer::new(1);
            assert_eq!(texts.base64(text), wanted.map(Bytes::from), "{text:?}");
        }
    }

    #[test]
    fn operations_are_decoded_and_invalid_ones_sent_to_the_server() {
        let body = json!([
            {"KV": {"Verb": "cas", "Key": "a", "Value": "eA==", "Flags": 7, "Index": 5}},
            {},
            {"kv": {"verb": "what", "key": "a"}},
            {"KV": {"Verb": "set", "Key": ""}},
            {"Node": {"Verb": "set", "Node": {"ID": "x", "Node": "n"}}},
            {"Node": {"Verb": "get", "Node": {"ID": "x", "Node": "n"}}},
            {"Check": {"Verb": "get", "Check": {"Node": "n", "CheckID": "c", "Status": "odd"}}},
            {"Service": {"Verb": "cas", "Node": "n", "Service": {"Service": "web", "ModifyIndex": 9}}},
        ]);
        let ops = operations(&body).expect("readable");
        assert_eq!(ops.len(), 7, "the empty object is skipped");
        let TxnOp::Do(TxnOpV1::Kv(op)) = &ops[0] else { panic!("{:?}", ops[0]) };
        assert_eq!(
            (op.verb, &*op.value, op.flags, op.index),
            (KvVerbV1::Cas, &b"x"[..], 7, LogIndex(5))
        );
        assert_eq!(ops[1], wrong(false, "unknown KV operation: what"));
        assert_eq!(ops[2], wrong(true, "Must provide key"));
        assert!(matches!(&ops[3], TxnOp::Wrong(true, text) if text.starts_with("Bad node ID: ")));
        let lookup = "node lookup by ID failed, wrong UUID: uuid string is wrong length for 'x'";
        assert_eq!(ops[4], wrong(false, lookup));
        assert!(
            matches!(&ops[5], TxnOp::Wrong(false, text) if text.starts_with("Invalid check status"))
        );
        let TxnOp::Do(TxnOpV1::Service(CatalogVerbV1::Cas, row)) = &ops[6] else {
            panic!("{:?}", ops[6])
        };
        assert_eq!((&*row.node, &*row.name, row.modify_index), ("n", "web", LogIndex(9)));
        for (body, text) in [
            (json!([{"Session": {}}]), "json: unknown field \"Session\""),
            (json!([{"KV": {"Key": "a", "Odd": 1}}]), "json: unknown field \"Odd\""),
            (json!([{"KV": {"Key": "a", "Value": "!"}}]), "illegal base64 data at input byte 0"),
            (
                json!([{"KV": []}]),
                "json: cannot unmarshal array into Go struct field TxnOp.KV of type api.KVTxnOp",
            ),
            (
                json!([{"Node": {"Node": 5}}]),
                "json: cannot unmarshal number into Go struct field NodeTxnOp.Node.Node of type \
                 api.Node",
            ),
            (json!([5]), "json: cannot unmarshal number into Go value of type api.TxnOp"),
        ] {
            assert_eq!(operations(&body).expect_err("refused").to_string(), text);
        }
    }
}
