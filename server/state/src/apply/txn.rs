//! Applies transactions. Each operation sees the results of the previous ones. If one operation
//! fails, the whole transaction is undone.

use std::sync::Arc;

use bytes::Bytes;
use model::command::{Outcome, RegisterV1, Rejection};
use model::row::{CheckV1, NodeV1, ServiceV1};
use model::text::duration::quote;
use model::txn::{CatalogVerbV1, KvTxnV1, KvVerbV1, TxnErrorV1, TxnOpV1, TxnResultV1};
use model::{LogIndex, SessionId};

use super::ApplyContext;
use crate::fold::fold;
use crate::kv_row::KvNumbers;
use crate::txn::{TxnResults, quoted, read_one};

/// Result of an operation that writes: `Some` with the written row, `None` after a deletion, or
/// Consul's error text.
type WriteResult = Result<Option<TxnResultV1>, String>;

const MISSING_NODE: &str = "Missing node registration";

impl ApplyContext<'_> {
    pub(super) fn transaction(&mut self, ops: &[TxnOpV1]) -> Outcome {
        let delayed = self.lock_delays_of(ops);
        if !delayed.is_empty() {
            return Outcome::Txn(Err(delayed));
        }
        // Cloning the tables is cheap, because a clone shares its data with the original.
        let before = self.space.clone();
        let mut results = TxnResults::with_capacity(ops.len());
        self.changes.reserve(ops.len());
        // Continue after an error, so that the client gets all errors at once.
        for (index, op) in ops.iter().enumerate() {
            match read_one(self.space, op, results.bytes_left()) {
                Some(found) => results.add(index, found),
                None => results.add(index, self.operate(op)),
            }
        }
        let done = results.finish();
        if done.is_err() {
            *self.space = before;
            self.changes.clear();
        }
        Outcome::Txn(done)
    }

    /// Returns an error for each key that has an active lock-delay. As in Consul, lock-delays are
    /// checked before any operation runs. If there is such an error, no other errors are returned.
    fn lock_delays_of(&self, ops: &[TxnOpV1]) -> Vec<TxnErrorV1> {
        let mut errors = Vec::new();
        for (index, op) in ops.iter().enumerate() {
            if let TxnOpV1::Kv(op) = op
                && op.verb == KvVerbV1::Lock
                && self.space.lock_delays.active(&op.key, self.now_ms)
            {
                errors.push(TxnErrorV1::lock_delay(index, &op.key));
            }
        }
        errors
    }

    fn operate(&mut self, op: &TxnOpV1) -> WriteResult {
        match op {
            TxnOpV1::Kv(op) => self.write_key(op),
            TxnOpV1::Node(verb, row) => self.write_node(*verb, row),
            TxnOpV1::Service(verb, row) => self.write_service(*verb, row),
            TxnOpV1::Check(verb, row) => self.write_check(*verb, row),
        }
    }

    fn write_key(&mut self, op: &KvTxnV1) -> WriteResult {
        let key = || quoted(&op.key);
        let written = match op.verb {
            KvVerbV1::Set => self.set(op.into()),
            KvVerbV1::Cas => {
                let stale = || format!("failed to set key {}, index is stale", key());
                Some(self.cas(op.into(), op.index).ok_or_else(stale)?)
            }
            KvVerbV1::Lock => {
                let invalid = || format!("invalid session {}", quote(&op.session));
                let session = session(op)?.ok_or_else(invalid)?;
                let held = || format!("failed to lock key {}, lock is already held", key());
                let locked = self.acquire_despite_delay(op.into(), session);
                Some(locked.map_err(|_| invalid())?.ok_or_else(held)?)
            }
            KvVerbV1::Unlock => {
                let session = session(op)?;
                let unlocked = session.and_then(|session| self.release(op.into(), session));
                Some(unlocked.ok_or_else(|| {
                    format!(
                        "failed to unlock key {}, lock isn't held, or is held by another session",
                        key()
                    )
                })?)
            }
            KvVerbV1::Delete => {
                self.delete_key(&op.key);
                None
            }
            KvVerbV1::DeleteCas => {
                if !self.delete_cas(&op.key, op.index) {
                    return Err(format!("failed to delete key {}, index is stale", key()));
                }
                None
            }
            KvVerbV1::DeleteTree => {
                self.delete_tree(&op.key);
                None
            }
            // `read_one` has already handled reads.
            KvVerbV1::Get
            | KvVerbV1::GetOrEmpty
            | KvVerbV1::GetTree
            | KvVerbV1::CheckIndex
            | KvVerbV1::CheckSession
            | KvVerbV1::CheckNotExists => None,
        };
        // Copy the key, because it may be a slice of a much larger buffer.
        let row = |numbers: KvNumbers| numbers.row(Bytes::copy_from_slice(&op.key), Bytes::new());
        Ok(written.map(|numbers| TxnResultV1::Kv(Arc::new(row(numbers)))))
    }

    fn write_node(&mut self, verb: CatalogVerbV1, row: &NodeV1) -> WriteResult {
        // As in Consul, writes find the node only by its name. Reads can also find it by its id.
        let key = fold(&row.name);
        let old = || self.space.nodes.get(&key).map(|old| old.modify_index);
        check_index(verb, row.modify_index, old, || format!("node {}", quote(&row.name)))?;
        if deletes(verb) {
            self.protect_copy(&key, None).map_err(|rejection| rejection.to_string())?;
            self.remove_node(&key);
            return Ok(None);
        }
        let request = RegisterV1 {
            node: row.clone(),
            skip_node_update: false,
            services: Vec::new(),
            checks: Vec::new(),
        };
        self.register(&request).map_err(|rejection| match rejection {
            Rejection::Node(text) => text,
            other => other.to_string(),
        })?;
        Ok(self.space.nodes.get(&key).map(|row| TxnResultV1::Node(Arc::clone(row))))
    }

    fn write_service(&mut self, verb: CatalogVerbV1, row: &ServiceV1) -> WriteResult {
        let (node, id) = (fold(&row.node), fold(&row.id));
        let old = || self.space.services.get(&node, &id).map(|old| old.modify_index);
        let place = || format!("service {} on node {}", quote(&row.id), quote(&row.node));
        check_index(verb, row.modify_index, old, place)?;
        if deletes(verb) {
            self.remove_service(&node, &id);
            return Ok(None);
        }
        let on = self.space.nodes.get(&node).ok_or(MISSING_NODE)?.name.clone();
        Ok(Some(TxnResultV1::Service(self.register_service(&on, row))))
    }

    fn write_check(&mut self, verb: CatalogVerbV1, row: &CheckV1) -> WriteResult {
        let (node, id) = (fold(&row.node), fold(&row.id));
        let old = || self.space.checks.get(&node, &id).map(|old| old.modify_index);
        let place = || format!("check {} on node {}", quote(&row.id), quote(&row.node));
        check_index(verb, row.modify_index, old, place)?;
        self.protect_copy(&node, Some(&id)).map_err(|rejection| rejection.to_string())?;
        if deletes(verb) {
            self.remove_check(&node, &id);
            return Ok(None);
        }
        let on = self.space.nodes.get(&node).ok_or(MISSING_NODE)?.name.clone();
        let service = self.service_of_check(&node, row);
        if !row.service_id.is_empty() && service.is_none() {
            return Err("Missing service registration".into());
        }
        Ok(Some(TxnResultV1::Check(self.register_check_of(service.as_deref(), &on, row.clone()))))
    }
}

fn deletes(verb: CatalogVerbV1) -> bool {
    matches!(verb, CatalogVerbV1::Delete | CatalogVerbV1::DeleteCas)
}

/// Fails if the verb compares indexes, and the `old` index of the object is not the `wanted` one.
/// `place` names the object in the error.
fn check_index(
    verb: CatalogVerbV1,
    wanted: LogIndex,
    old: impl Fn() -> Option<LogIndex>,
    place: impl Fn() -> String,
) -> Result<(), String> {
    let action = match verb {
        CatalogVerbV1::Cas if stale(old(), wanted) => "set",
        CatalogVerbV1::DeleteCas if old() != Some(wanted) => "delete",
        _ => return Ok(()),
    };
    Err(format!("failed to {action} {}, index is stale", place()))
}

/// Returns whether a `cas` operation must fail. `wanted` is the index that the client expects the
/// object to have. 0 means that the object must not exist yet.
fn stale(old: Option<LogIndex>, wanted: LogIndex) -> bool {
    match old {
        None => wanted != LogIndex::ZERO,
        Some(old) => wanted == LogIndex::ZERO || old != wanted,
    }
}

/// Parses the session of an operation. `None` if the text cannot be the id of a session.
fn session(op: &KvTxnV1) -> Result<Option<SessionId>, String> {
    if op.session.is_empty() {
        return Err("missing session".into());
    }
    Ok(op.session.parse().ok())
}
