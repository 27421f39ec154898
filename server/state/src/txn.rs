//! The read operations of transactions. They run either on a published state, or within a
//! transaction that also writes.

use std::sync::Arc;

use bytes::Bytes;
use model::row::{KvV1, NodeV1};
use model::rpc::TxnOp;
use model::text::duration::quote;
use model::txn::{
    CatalogVerbV1, KvTxnV1, KvVerbV1, TxnErrorV1, TxnOpV1, TxnOutcomeV1, TxnResultV1,
};

use crate::fold::fold;
use crate::kv_row::KvRow;
use crate::state::Space;

/// Results of one operation, or Consul's error text.
pub(crate) type OpResult = Result<Vec<TxnResultV1>, String>;

/// Maximum size in bytes of the keys and values that a transaction may read. Consul has no such
/// limit. In Muster, the response must fit in an RPC frame, and the outcome of a transaction that
/// also writes is kept for retries.
const READ_BYTES_MAX: usize = 8 << 20;

/// Collects the results of the operations, or all errors if an operation fails.
#[derive(Debug, Default)]
pub(crate) struct TxnResults {
    results: Vec<TxnResultV1>,
    errors: Vec<TxnErrorV1>,
    bytes: usize,
}

impl TxnResults {
    /// Creates an empty list with space for this number of results.
    pub(crate) fn with_capacity(capacity: usize) -> Self {
        Self { results: Vec::with_capacity(capacity), ..Self::default() }
    }

    /// Returns how many more bytes the transaction may read; `None` if it has read too many.
    pub(crate) fn bytes_left(&self) -> Option<usize> {
        READ_BYTES_MAX.checked_sub(self.bytes)
    }

    pub(crate) fn add(
        &mut self,
        op_index: usize,
        found: Result<impl IntoIterator<Item = TxnResultV1>, String>,
    ) {
        let op_index = u32::try_from(op_index).unwrap_or(u32::MAX);
        let more = match found {
            Ok(more) => more,
            Err(what) => return self.errors.push(TxnErrorV1 { op_index, what }),
        };
        for result in more {
            if let TxnResultV1::Kv(row) = &result {
                self.bytes = self.bytes.saturating_add(row.key.len() + row.value.len());
            }
            self.results.push(result);
        }
        if self.bytes > READ_BYTES_MAX {
            let what = format!("transaction reads more than {READ_BYTES_MAX} bytes");
            self.results = Vec::new();
            self.errors.push(TxnErrorV1 { op_index, what });
        }
    }

    pub(crate) fn finish(self) -> TxnOutcomeV1 {
        if self.errors.is_empty() { Ok(self.results) } else { Err(self.errors) }
    }
}

/// Runs a transaction that only reads.
pub(crate) fn read(space: &Space, ops: &[TxnOp]) -> TxnOutcomeV1 {
    let mut results = TxnResults::default();
    for (index, op) in ops.iter().enumerate() {
        let found = match op {
            TxnOp::Do(op) => {
                read_one(space, op, results.bytes_left()).unwrap_or_else(|| Ok(Vec::new()))
            }
            TxnOp::Wrong(_, what) => Err(what.to_string()),
        };
        results.add(index, found);
    }
    results.finish()
}

/// Runs one operation if it is a read; returns `None` if it writes.
///
/// `bytes_left` is [`TxnResults::bytes_left`]. The transaction fails beyond it, so the results end with
/// the first key that does not fit. Errors are the same as without a limit, because the outcome lists them.
pub(crate) fn read_one(space: &Space, op: &TxnOpV1, bytes_left: Option<usize>) -> Option<OpResult> {
    match op {
        TxnOpV1::Kv(op) => kv(space, op, bytes_left),
        TxnOpV1::Node(CatalogVerbV1::Get, wanted) => Some(match node(space, wanted) {
            Some(row) => Ok(vec![TxnResultV1::Node(Arc::clone(row))]),
            None => Err(format!("node {} doesn't exist", quote(&wanted.name))),
        }),
        TxnOpV1::Service(CatalogVerbV1::Get, wanted) => {
            let found = space.services.get(&fold(&wanted.node), &fold(&wanted.id));
            Some(match found {
                Some(row) => Ok(vec![TxnResultV1::Service(Arc::clone(row))]),
                None => Err(missing("service", &wanted.id, &wanted.node)),
            })
        }
        TxnOpV1::Check(CatalogVerbV1::Get, wanted) => {
            let found = space.checks.get(&fold(&wanted.node), &fold(&wanted.id));
            Some(match found {
                Some(row) => Ok(vec![TxnResultV1::Check(Arc::clone(row))]),
                None => Err(missing("check", &wanted.id, &wanted.node)),
            })
        }
        TxnOpV1::Node(..) | TxnOpV1::Service(..) | TxnOpV1::Check(..) => None,
    }
}

fn missing(what: &str, id: &str, node: &str) -> String {
    format!("{what} {} on node {} doesn't exist", quote(id), quote(node))
}

/// Finds a node by its id if one is given, otherwise by name.
fn node<'a>(space: &'a Space, wanted: &NodeV1) -> Option<&'a Arc<NodeV1>> {
    match &wanted.id {
        Some(id) => space.nodes.by_id(id),
        None => space.nodes.get(&fold(&wanted.name)),
    }
}

/// Quotes a key as Go's `%q` does.
pub(crate) fn quoted(key: &Bytes) -> String {
    quote(&String::from_utf8_lossy(key))
}

/// Returns a row without its value, as the result of an operation.
fn bare(row: &KvRow) -> TxnResultV1 {
    TxnResultV1::Kv(Arc::new(row.unpack_bare()))
}

/// Returns rows with their values, up to the first one that exceeds `bytes_left`.
fn within<'a>(
    mut rows: impl Iterator<Item = &'a KvRow>,
    mut bytes_left: Option<usize>,
) -> Vec<TxnResultV1> {
    let mut results = Vec::new();
    while let Some(left) = bytes_left
        && let Some(row) = rows.next()
    {
        bytes_left = left.checked_sub(row.key().len() + row.value().len());
        results.push(TxnResultV1::Kv(row.unpack_shared()));
    }
    results
}

fn kv(space: &Space, op: &KvTxnV1, bytes_left: Option<usize>) -> Option<OpResult> {
    if op.verb.is_write() {
        return None;
    }
    let row = space.kv.get(&op.key);
    let key = || quoted(&op.key);
    Some(match (op.verb, row) {
        (KvVerbV1::Get | KvVerbV1::GetOrEmpty, Some(row)) => {
            Ok(within(std::iter::once(row), bytes_left))
        }
        (KvVerbV1::Get, None) => Err(format!("key {} doesn't exist", key())),
        (KvVerbV1::GetOrEmpty, None) => Ok(vec![echo(op)]),
        (KvVerbV1::GetTree, _) => Ok(within(space.kv.under(&op.key), bytes_left)),
        (KvVerbV1::CheckIndex, None) => {
            Err(format!("failed to check index, key {} doesn't exist", key()))
        }
        (KvVerbV1::CheckIndex, Some(row)) if row.modify_index() == op.index => Ok(vec![bare(row)]),
        (KvVerbV1::CheckIndex, Some(row)) => Err(format!(
            "failed index check for key {}, current modify index {} != {}",
            key(),
            row.modify_index(),
            op.index
        )),
        (KvVerbV1::CheckSession, None) => {
            Err(format!("failed to check session, key {} doesn't exist", key()))
        }
        (KvVerbV1::CheckSession, Some(row)) => {
            let holder = row.session().map_or(String::new(), |id| id.to_string());
            if holder == *op.session {
                Ok(vec![bare(row)])
            } else {
                Err(format!(
                    "failed session check for key {}, current session {} != {}",
                    key(),
                    quote(&holder),
                    quote(&op.session)
                ))
            }
        }
        (KvVerbV1::CheckNotExists, None) => Ok(Vec::new()),
        (KvVerbV1::CheckNotExists, Some(_)) => Err(format!("key {} exists", key())),
        _ => return None,
    })
}

/// The result of `get-or-empty` for a missing key: the fields of the request, without a value.
fn echo(op: &KvTxnV1) -> TxnResultV1 {
    TxnResultV1::Kv(Arc::new(KvV1 {
        key: op.key.clone(),
        value: Bytes::new(),
        flags: op.flags,
        lock_index: 0,
        session: op.session.parse().ok(),
        version: 0,
        lease: None,
        create_index: model::LogIndex::ZERO,
        modify_index: model::LogIndex::ZERO,
    }))
}
