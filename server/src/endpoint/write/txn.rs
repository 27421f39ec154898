//! Validates transactions before they are proposed. Collects all errors, including missing
//! permissions.

use model::Name;
use model::acl::{Access, Resource};
use model::api::{characters, sizes};
use model::range::KEY_BYTES_MAX;
use model::row::CheckV1;
use model::rpc::{Op, Request, RpcError, TxnOp};
use model::txn::{CatalogVerbV1, KvTxnV1, KvVerbV1, OPERATIONS_MAX, TxnErrorV1, TxnOpV1};
use state::State;

use super::register;
use crate::acl::{RequiredPermission, check_size};
use crate::endpoint::{Caller, Endpoint, ReadConfirmation, rejected};

impl Endpoint {
    /// Checks a transaction before it runs. Fills in defaults and returns the errors of its
    /// operations.
    pub(in crate::endpoint) async fn check_txn(
        &self,
        request: &mut Request,
        confirm: ReadConfirmation,
    ) -> Result<Vec<TxnErrorV1>, RpcError> {
        let subject = match request.op.is_write() {
            true => self.authorize_write(request, Caller::Client).await?,
            false => {
                if self.parts.config.acl.enabled {
                    self.confirm(confirm).await?;
                }
                self.authorize(request).await?
            }
        };
        let Request { op: Op::Txn(ops), namespace, .. } = request else { return Ok(Vec::new()) };
        let state = self.parts.consensus.state();
        let limit = self.parts.config.kv_value_bytes_max;
        let permit = |need: &RequiredPermission<'_>| need.check(&subject, &state, namespace);
        check(ops, limit, permit, &state, namespace)
    }
}

/// Fills in defaults and returns the errors of the transaction's operations. `Err` rejects the
/// request as a whole.
///
/// `permit` fails if the caller lacks a permission. Lock-delay errors are only returned together with
/// other errors. If there are no other errors, the lock-delay is detected when the transaction is applied.
pub(in crate::endpoint) fn check(
    ops: &mut [TxnOp],
    value_bytes_max: usize,
    permit: impl Fn(&RequiredPermission<'_>) -> Result<(), RpcError>,
    state: &State,
    namespace: &str,
) -> Result<Vec<TxnErrorV1>, RpcError> {
    if ops.len() > OPERATIONS_MAX {
        return Err(rejected(format!(
            "Transaction contains too many operations ({} > {OPERATIONS_MAX})",
            ops.len()
        )));
    }
    let delayed = |key: &[u8]| state.lock_delayed(namespace, key);
    let (mut errors, mut delays) = (Vec::new(), Vec::new());
    for (index, op) in ops.iter_mut().enumerate() {
        let checked = match op {
            TxnOp::Wrong(_, what) => Err(rejected(&**what)),
            TxnOp::Do(op) => check_one(op, value_bytes_max)
                .and_then(|()| permit(&need(op)))
                .and_then(|()| check_characters(op, state, namespace).map_err(rejected)),
        };
        match checked {
            Ok(()) => match op {
                TxnOp::Do(TxnOpV1::Kv(op)) if op.verb == KvVerbV1::Lock && delayed(&op.key) => {
                    delays.push(TxnErrorV1::lock_delay(index, &op.key));
                }
                _ => {}
            },
            Err(error) => {
                let op_index = u32::try_from(index).unwrap_or(u32::MAX);
                errors.push(TxnErrorV1 { op_index, what: error.to_string() });
            }
        }
    }
    if !errors.is_empty() {
        errors.append(&mut delays);
        errors.sort_by_key(|error| error.op_index);
    }
    Ok(errors)
}

/// Returns the operations if all of them could be parsed, and `None` otherwise.
pub(super) fn known(ops: &[TxnOp]) -> Option<Vec<TxnOpV1>> {
    let known = |op: &TxnOp| match op {
        TxnOp::Do(op) => Some(op.clone()),
        TxnOp::Wrong(..) => None,
    };
    ops.iter().map(known).collect()
}

/// Returns the check that an operation stores.
pub(super) fn stored_check(op: &mut TxnOpV1) -> Option<&mut CheckV1> {
    match op {
        TxnOpV1::Check(CatalogVerbV1::Set | CatalogVerbV1::Cas, row) => Some(row),
        _ => None,
    }
}

fn check_one(op: &mut TxnOpV1, value_bytes_max: usize) -> Result<(), RpcError> {
    match op {
        TxnOpV1::Kv(op) => check_key(op, value_bytes_max),
        TxnOpV1::Node(CatalogVerbV1::Get, _) => Ok(()),
        TxnOpV1::Node(_, row) if row.name.is_empty() => Err(rejected("Must provide node")),
        TxnOpV1::Node(CatalogVerbV1::Set | CatalogVerbV1::Cas, row) => {
            sizes::check_node(row).map_err(rejected)
        }
        TxnOpV1::Node(..) => Ok(()),
        TxnOpV1::Service(verb, row) => {
            if row.id.is_empty() {
                row.id = Name::clone(&row.name);
            }
            if matches!(verb, CatalogVerbV1::Set | CatalogVerbV1::Cas) {
                sizes::check_service(row).map_err(rejected)?;
                let node = Name::clone(&row.node);
                register::complete_service(row, &node)?;
                if let Some(fault) = register::service_meta_fault(row) {
                    return Err(rejected(fault));
                }
            }
            Ok(())
        }
        TxnOpV1::Check(verb, row) => {
            if row.id.is_empty() {
                row.id = Name::clone(&row.name);
            }
            if !matches!(verb, CatalogVerbV1::Set | CatalogVerbV1::Cas) {
                return Ok(());
            }
            // Reject an empty check id. Otherwise a check without an id would be created.
            if row.id.is_empty() {
                return Err(rejected("failed inserting check: object missing primary index"));
            }
            sizes::check_health_check(row).map_err(rejected)
        }
    }
}

fn check_characters(op: &TxnOpV1, state: &State, namespace: &str) -> Result<(), String> {
    use CatalogVerbV1::{Cas, Set};

    match op {
        TxnOpV1::Node(Set | Cas, row) => {
            characters::check_node(row, state.node(namespace, &row.name).as_deref())
        }
        TxnOpV1::Service(Set | Cas, row) => {
            characters::check_service(row, state.service(namespace, &row.node, &row.id).as_deref())
        }
        TxnOpV1::Check(Set | Cas, row) => {
            let stored = state.check(namespace, &row.node, &row.id);
            characters::check_health_check(row, stored.as_deref())
        }
        _ => Ok(()),
    }
}

fn check_key(op: &KvTxnV1, value_bytes_max: usize) -> Result<(), RpcError> {
    if op.key.is_empty() && op.verb != KvVerbV1::DeleteTree {
        return Err(rejected("Must provide key"));
    }
    check_size("key", op.key.len(), KEY_BYTES_MAX)?;
    check_size("value", op.value.len(), value_bytes_max)
}

/// Returns the permission that an operation needs. The results of reads are filtered instead.
fn need(op: &TxnOpV1) -> RequiredPermission<'_> {
    match op {
        TxnOpV1::Kv(op) => match op.verb {
            KvVerbV1::Get | KvVerbV1::GetOrEmpty | KvVerbV1::GetTree => {
                RequiredPermission::ValidToken
            }
            KvVerbV1::CheckIndex | KvVerbV1::CheckSession => {
                RequiredPermission::Permission(Resource::Key, Access::Read, &op.key)
            }
            KvVerbV1::DeleteTree => RequiredPermission::WriteKeysBelow(&op.key),
            KvVerbV1::CheckNotExists
            | KvVerbV1::Set
            | KvVerbV1::Cas
            | KvVerbV1::Lock
            | KvVerbV1::Unlock
            | KvVerbV1::Delete
            | KvVerbV1::DeleteCas => {
                RequiredPermission::Permission(Resource::Key, Access::Write, &op.key)
            }
        },
        TxnOpV1::Node(CatalogVerbV1::Get, _)
        | TxnOpV1::Service(CatalogVerbV1::Get, _)
        | TxnOpV1::Check(CatalogVerbV1::Get, _) => RequiredPermission::ValidToken,
        TxnOpV1::Node(CatalogVerbV1::Set | CatalogVerbV1::Cas, row) => {
            RequiredPermission::WriteNode(row)
        }
        TxnOpV1::Node(CatalogVerbV1::Delete | CatalogVerbV1::DeleteCas, row) => {
            RequiredPermission::WriteOnNode(Resource::Node, &row.name)
        }
        TxnOpV1::Service(CatalogVerbV1::Set | CatalogVerbV1::Cas, row) => {
            RequiredPermission::StoreInstance(row)
        }
        TxnOpV1::Service(CatalogVerbV1::Delete | CatalogVerbV1::DeleteCas, row) => {
            RequiredPermission::WriteInstance { node: &row.node, id: &row.id, name: &row.name }
        }
        TxnOpV1::Check(_, row) => RequiredPermission::WriteCheck(row),
    }
}
