//! Encodes an answer for the disk (no I/O). A long list of instances is written as an earlier version, its *base*,
//! and the differences to that. So most of its changes cost no more than those of a short list.

use std::sync::{Arc, Weak};

use model::catalog::instance_list::{InstanceList, ListDifferences};
use model::rpc::{Body, Instance};
use model::wire::{self, WireKind};

use crate::record;

/// Shorter lists are always written whole.
const ROWS_MIN: usize = 256;

/// The first byte of the keys of differences. No other key begins with it.
const DIFFERENCES: &[u8] = b"d";

/// What must be written for one answer.
#[derive(Debug)]
pub(super) struct AnswerRecords {
    /// The body, or the base of a long list. `None` if the file has this base already.
    pub(super) body: Option<Vec<u8>>,
    pub(super) differences: Option<(ListBase, Vec<u8>)>,
    /// Size in bytes of all that the file then has of the answer.
    pub(super) size: usize,
    /// A checksum by which equal answers are recognised.
    pub(super) checksum: u32,
}

/// Identifies the base of a long list.
#[derive(Debug, Clone)]
pub(super) struct ListBase {
    /// While this reference exists, no other list can have the same address.
    rows: Weak<[Instance]>,
    /// Size of its record in bytes.
    size: usize,
    /// Checksum of its record.
    checksum: u32,
}

impl AnswerRecords {
    /// Encodes an answer. `written` is the base that the file has for the same read.
    pub(super) fn new(body: &Body, written: Option<ListBase>) -> Self {
        if let Body::Instances(list) = body
            && let Some((base, differences)) = list.as_differences()
            && base.len() >= ROWS_MIN
        {
            return Self::of_long_list(base, differences, written);
        }

        let record = record::encode(body);
        let checksum = checksum(body, &record);
        Self { size: record.len(), body: Some(record), differences: None, checksum }
    }

    fn of_long_list(
        rows: &Arc<[Instance]>,
        differences: &ListDifferences,
        written: Option<ListBase>,
    ) -> Self {
        let rows_ref = Arc::downgrade(rows);
        let (base, body) = match written.filter(|base| base.rows.ptr_eq(&rows_ref)) {
            Some(base) => (base, None),
            None => {
                let record = record::encode(&Body::Instances(Arc::clone(rows).into()));
                let checksum = crc32fast::hash(&record);
                (ListBase { rows: rows_ref, size: record.len(), checksum }, Some(record))
            }
        };

        let record = record::encode(&(base.checksum, differences));
        Self {
            body,
            size: base.size + record.len(),
            checksum: crc32fast::hash(&record),
            differences: Some((base, record)),
        }
    }

    /// Returns the number of bytes to write.
    pub(super) fn new_bytes(&self) -> usize {
        let differences = self.differences.as_ref().map(|(_, record)| record);
        self.body.iter().chain(differences).map(Vec::len).sum()
    }
}

impl ListBase {
    /// Whether a later answer can still have this base.
    pub(super) fn is_in_use(&self) -> bool {
        self.rows.strong_count() > 0
    }
}

/// Returns the key under which the file has the differences of the answer with this key.
pub(super) fn differences_key(key: &[u8]) -> Vec<u8> {
    [DIFFERENCES, key].concat()
}

/// Decodes an answer. Returns an error text if a record is damaged.
pub(super) fn decode_answer(body: &[u8], differences: Option<&[u8]>) -> Result<Body, String> {
    let decoded = record::decode(body)?;
    let (Body::Instances(base), Some(differences)) = (&decoded, differences) else {
        return Ok(decoded);
    };

    let (base_checksum, differences): (u32, ListDifferences) = record::decode(differences)?;
    // A release that knows no differences leaves them behind when it replaces the list.
    if base_checksum != crc32fast::hash(body) {
        return Ok(decoded);
    }
    Ok(Body::Instances(InstanceList::from_differences(base, &differences)))
}

/// Prepared queries return their instances in random order, so the checksum of their results does not depend on
/// the order.
fn checksum(body: &Body, record: &[u8]) -> u32 {
    let Body::PreparedQueryOutcome(outcome) = body else { return crc32fast::hash(record) };
    let mut sorted = outcome.clone();
    sorted
        .instances
        .sort_by(|a, b| (&a.node.name, &a.service.id).cmp(&(&b.node.name, &b.service.id)));
    crc32fast::hash(&wire::encode(WireKind::AgentRecord, &sorted))
}
