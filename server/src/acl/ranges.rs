//! Checks the permissions for ranges of keys, and for reading and configuring the history.

use std::sync::Arc;

use model::acl::{Access, Resource};
use model::history::{
    ChangeBatch, ChangesRead, HistoryCommandV1, HistoryOp, RowChange, RowVersions, TopicV1,
};
use model::range::{KeyRangeV1, RangeTxnV1};
use model::rpc::RpcError;

use super::filter::reads_check;
use super::{AclSubject, ZnodePermissions};

/// Requires the permissions for all keys that a transaction may read or write. Leaving out unreadable
/// keys would not do, because counts and comparisons reveal them too.
pub(super) fn check_txn(subject: &AclSubject, txn: &RangeTxnV1) -> Result<(), RpcError> {
    txn.accesses().iter().try_for_each(|(access, range)| require(subject, *access, range))
}

pub(super) fn check_history(subject: &AclSubject, op: &HistoryOp) -> Result<(), RpcError> {
    let operator = |access| subject.require(Resource::Operator, access, b"");
    let all_keys = |access| require(subject, access, &KeyRangeV1::prefix(""));
    match op {
        HistoryOp::Changes(read) if read.needs_whole_ranges && read.topic == TopicV1::Kv => {
            match &read.ranges[..] {
                [] => all_keys(Access::Read),
                ranges => ranges.iter().try_for_each(|range| require(subject, Access::Read, range)),
            }
        }
        HistoryOp::Changes(_) => Ok(()),
        HistoryOp::Write(HistoryCommandV1::ContinueAbove(..)) => {
            subject.require(Resource::Acl, Access::Write, b"")
        }
        HistoryOp::Status => operator(Access::Read),
        HistoryOp::Write(HistoryCommandV1::Configure { .. }) => operator(Access::Write),
        HistoryOp::Write(HistoryCommandV1::Compact(_)) => {
            all_keys(Access::Write).or_else(|_| operator(Access::Write))
        }
        HistoryOp::Write(HistoryCommandV1::Enable(topic)) | HistoryOp::EnableRecent(topic) => {
            let reads = |resource| subject.allows_some(resource, Access::Read);
            let (resource, is_reader) = match topic {
                TopicV1::Kv => (Resource::Key, reads(Resource::Key)),
                TopicV1::Znodes => (Resource::Znode, reads(Resource::Znode)),
                TopicV1::Catalog => {
                    (Resource::Node, reads(Resource::Node) || reads(Resource::Service))
                }
            };
            if is_reader { Ok(()) } else { Err(subject.refusal(resource, Access::Read, b"")) }
        }
    }
}

fn require(subject: &AclSubject, access: Access, range: &KeyRangeV1) -> Result<(), RpcError> {
    let lists = access == Access::Read && !range.is_single() && subject.has_key_list_policy();
    subject.require_range(if lists { Access::List } else { access }, range)
}

/// Removes the changes that the subject may not read. Returns whether it has removed any.
pub(super) fn filter_changes(
    subject: &AclSubject,
    read: &ChangesRead,
    batch: &mut ChangeBatch,
) -> bool {
    // With `enable_key_list_policy`, the level `read` is only enough for keys that the client names.
    let access = |key: &[u8]| {
        let is_named = || read.ranges.iter().any(|range| range.is_single() && range.contains(key));
        if subject.has_key_list_policy() && !is_named() { Access::List } else { Access::Read }
    };
    let reads_instance = |node: &str, service: &str| {
        subject.reads(Resource::Node, node) && subject.reads(Resource::Service, service)
    };
    let mut removed = false;
    let mut is_visible = |change: &mut RowChange| match change {
        RowChange::Key(rows) => hide(rows, &mut removed, &|row| {
            subject.allows(Resource::Key, access(&row.key), &row.key)
        }),
        RowChange::Node(rows) => {
            hide(rows, &mut removed, &|row| subject.reads(Resource::Node, &row.name))
        }
        RowChange::Service(rows) => {
            hide(rows, &mut removed, &|row| reads_instance(&row.node, &row.name))
        }
        RowChange::Check(rows) => hide(rows, &mut removed, &|row| reads_check(subject, row)),
        RowChange::Znode(event) => {
            let is_visible = ZnodePermissions::new(subject).sees(&event.path);
            removed |= !is_visible;
            is_visible
        }
        RowChange::Details(rows) => {
            hide(rows, &mut removed, &|row| subject.reads(Resource::Service, &row.service))
        }
    };
    batch.entries.retain_mut(|entry| {
        entry.changes.retain_mut(&mut is_visible);
        !entry.changes.is_empty()
    });
    removed
}

/// Removes the unreadable versions of a row. Returns whether one is left.
fn hide<T>(
    rows: &mut RowVersions<T>,
    removed: &mut bool,
    is_readable: &dyn Fn(&T) -> bool,
) -> bool {
    for row in [&mut rows.before, &mut rows.after] {
        *removed |= row.take_if(|row: &mut Arc<T>| !is_readable(row)).is_some();
    }
    rows.latest().is_some()
}
