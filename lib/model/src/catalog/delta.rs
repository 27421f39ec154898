//! Sends an agent only those instances of a service, or children of a znode, that have changed since its
//! last read.
//!
//! The agent names the [`ListVersion`] of the list that it has. Each server knows which instances the
//! recent log entries have changed, so any of them can answer, and none remembers what it has sent. A
//! server that cannot tell the difference sends the whole list.

use std::cmp::Ordering;
use std::collections::BTreeSet;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::instance_list::InstanceList;
use crate::id::{LogIndex, Name};
use crate::instance::{CatalogInstance, InstanceRead, InstanceReply};
use crate::query::QueryOutcome;
use crate::row::{CheckV1, InstanceKeyV1};
use crate::rpc::{Body, Instance, Op, RpcError};
use crate::text::case::fold;
use crate::znode::{ChildrenDelta, ZnodeOp, ZnodeRead, ZnodeReads};

/// Shorter lists are always sent whole, and agents do not keep them.
pub const ROWS_MIN: usize = 16;

/// Identifies one state of a list. The default value stands for no list.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListVersion {
    /// The index of the service, or the revision of the znodes.
    pub index: LogIndex,
    /// A hash of everything else that decides about the rows: the cluster, the token's permissions, and
    /// the definition of a prepared query.
    pub context: u64,
}

/// Content of [`Body::ListDelta`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListDelta {
    /// The version of the new list.
    pub version: ListVersion,
    /// The instances whose rows are removed from the known list, sorted and in lower case. An empty id
    /// stands for all instances of its node. `None` if `rows` is the whole list.
    pub changed: Option<Vec<InstanceKeyV1>>,
    /// The rows that are added, sorted by node and id.
    pub rows: ListRows,
    /// The order in which clients get the rows.
    pub order: ListOrder,
}

/// The usual body of a reply, with a part of its rows.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ListRows {
    /// Of [`Body::Instances`].
    Instances(Arc<[Instance]>),
    /// Of [`Body::Checks`].
    Checks(Vec<Arc<CheckV1>>),
    /// Of [`Body::ClientInstances`].
    Clients(InstanceReply),
    /// Of [`Body::PreparedQueryOutcome`], with [`QueryOutcome::protected`].
    Query(QueryOutcome, bool),
    /// Of [`Body::Znode`]. It names the removed rows itself, so [`ListDelta::changed`] is empty or `None`.
    Children(ChildrenDelta),
}

/// The order of a list.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ListOrder {
    /// By node and id.
    Sorted,
    /// Any order, but a new one for each client.
    Random,
    /// For each row, its position in the sorted list.
    Given(Vec<u32>),
}

/// Returns the service whose instances or checks a read lists, and whether the read is for the instances
/// that give access to it in the mesh.
pub fn service_of(op: &Op) -> Option<(&Name, bool)> {
    match op.unordered() {
        Op::HealthService { service, connect, .. } | Op::ServiceNodes { service, connect, .. } => {
            Some((service, *connect))
        }
        Op::HealthChecks { service, .. } => Some((service, false)),
        op => match InstanceRead::of(op)? {
            InstanceRead::Service(service) => Some((service, false)),
            _ => None,
        },
    }
}

/// Whether servers can answer a read with a [`ListDelta`].
#[inline]
pub fn is_supported(op: &Op) -> bool {
    matches!(op, Op::PreparedQueryExecute(execution) if execution.limit == 0)
        || service_of(op).is_some()
        || ChildrenDelta::path_of(op).is_some()
}

/// Returns a value that is equal for the reads that have the same list.
pub fn list_key(op: &Op) -> Op {
    let Some(path) = ChildrenDelta::path_of(op) else { return op.unordered().clone() };
    let reads = vec![ZnodeRead::Children(Name::clone(path))];
    ZnodeOp::Read(ZnodeReads { reads, ..ZnodeReads::default() }).into()
}

/// Returns the number of rows in a list of instances or checks; `None` for other bodies.
pub fn row_count(body: &Body) -> Option<usize> {
    match body {
        Body::Instances(rows) => Some(rows.len()),
        Body::Checks(rows) => Some(rows.len()),
        Body::ClientInstances(reply) => Some(reply.instances.len()),
        Body::PreparedQueryOutcome(outcome) => Some(outcome.instances.len()),
        _ => None,
    }
}

/// Returns the number of rows of `new` that have come over the network since `old`. They share no memory
/// with its rows.
pub fn new_row_count(old: &Body, new: &Body) -> usize {
    if let Body::Instances(rows) = new
        && let Some(received) = rows.received()
    {
        return if old == new { 0 } else { received };
    }

    let old: BTreeSet<usize> = row_addresses(old).into_iter().collect();
    row_addresses(new).iter().filter(|address| !old.contains(address)).count()
}

fn row_addresses(body: &Body) -> Vec<usize> {
    let address = |row: &Instance| Arc::as_ptr(&row.service).addr();
    match body {
        Body::Instances(rows) => rows.iter().map(address).collect(),
        Body::Checks(rows) => rows.iter().map(|row| Arc::as_ptr(row).addr()).collect(),
        Body::ClientInstances(reply) => {
            reply.instances.iter().map(|it| address(&it.rows)).collect()
        }
        _ => Vec::new(),
    }
}

impl ListDelta {
    /// Returns the body of the reply to a read that has named a known list. `body` has at least the rows
    /// of the `changed` instances, and is filtered for the token. With [`ListOrder::Given`], it has all
    /// rows, and its order fills that in.
    pub fn of(
        body: Body,
        version: ListVersion,
        changed: Option<Vec<InstanceKeyV1>>,
        mut order: ListOrder,
    ) -> Body {
        if changed.is_none() && row_count(&body).is_none_or(|count| count < ROWS_MIN) {
            return body;
        }
        let keys = changed.as_deref();
        let rows = match body {
            Body::Instances(rows) if keys.is_none() && order == ListOrder::Sorted => {
                ListRows::Instances(rows.into())
            }
            Body::Instances(rows) => ListRows::Instances(select(&rows, keys, &mut order).into()),
            Body::Checks(rows) => ListRows::Checks(select(&rows, keys, &mut order)),
            Body::ClientInstances(reply) => {
                let instances = select(&reply.instances, keys, &mut order);
                ListRows::Clients(InstanceReply { instances, ..*reply })
            }
            Body::PreparedQueryOutcome(outcome) => {
                let (instances, protected) =
                    (select(&outcome.instances, keys, &mut order), outcome.protected);
                ListRows::Query(QueryOutcome { instances, ..*outcome }, protected)
            }
            other => return other,
        };
        Body::ListDelta(Box::new(Self { version, changed, rows, order }))
    }

    /// Returns the whole list, sorted by node and id. `known` is the list that the request has named.
    pub fn apply(&self, known: Option<&Body>) -> Result<Body, RpcError> {
        let changed = self.changed.as_deref();
        Ok(match (&self.rows, known.filter(|_| changed.is_some())) {
            (ListRows::Instances(new), None) if changed.is_none() => {
                Body::Instances(InstanceList::followed(Arc::clone(new)))
            }
            // Encoded answers are found by the address of their list.
            (ListRows::Instances(_), Some(Body::Instances(old))) if changed == Some(&[]) => {
                Body::Instances(old.clone())
            }
            (ListRows::Instances(new), Some(Body::Instances(old))) => {
                Body::Instances(old.changed(changed.unwrap_or_default(), new))
            }
            (ListRows::Checks(new), known) => {
                let old = old_rows(known, changed, |body| match body {
                    Body::Checks(old) => Some(old),
                    _ => None,
                })?;
                Body::Checks(merge(old, changed, new))
            }
            (ListRows::Clients(new), known) => {
                let old = old_rows(known, changed, |body| {
                    Some(&InstanceReply::of(body).ok()?.instances)
                })?;
                let (instances, settings) =
                    (merge(old, changed, &new.instances), new.settings.clone());
                InstanceReply { instances, settings, ..InstanceReply::default() }.into()
            }
            (ListRows::Query(new, protected), known) => {
                let old = old_rows(known, changed, |body| match body {
                    Body::PreparedQueryOutcome(old) => Some(&old.instances),
                    _ => None,
                })?;
                let instances = merge(old, changed, &new.instances);
                let outcome = QueryOutcome { instances, protected: *protected, ..new.clone() };
                Body::PreparedQueryOutcome(Box::new(outcome))
            }
            (ListRows::Children(new), known) => {
                new.apply(old_rows(known, changed, ChildrenDelta::names_of)?)
            }
            (ListRows::Instances(_), _) => return Err(RpcError::unexpected_reply()),
        })
    }

    /// Makes this the difference to a list that already has its version.
    pub fn clear_changes(&mut self) {
        self.changed = Some(Vec::new());
        match &mut self.rows {
            ListRows::Instances(rows) => *rows = Arc::default(),
            ListRows::Checks(rows) => rows.clear(),
            ListRows::Clients(reply) => reply.instances.clear(),
            ListRows::Query(outcome, _) => outcome.instances.clear(),
            ListRows::Children(it) => (it.removed, it.added) = (Vec::new(), Vec::new()),
        }
    }

    /// Gives the result of [`ListDelta::apply`] the order in which clients get it.
    pub fn arrange(
        &self,
        mut body: Body,
        shuffle: impl FnOnce(&mut [Instance]),
    ) -> Result<Body, RpcError> {
        match (&self.order, &mut body) {
            (ListOrder::Sorted, _) => {}
            (ListOrder::Random, Body::PreparedQueryOutcome(it)) => shuffle(&mut it.instances),
            (ListOrder::Given(order), Body::PreparedQueryOutcome(it)) => {
                it.instances = in_order(&it.instances, order)?;
            }
            (ListOrder::Given(order), Body::Instances(rows)) => {
                *rows = in_order(rows, order)?.into()
            }
            (ListOrder::Given(order), Body::Checks(rows)) => *rows = in_order(rows, order)?,
            _ => return Err(RpcError::unexpected_reply()),
        }
        Ok(body)
    }
}

trait ListedRow: Clone {
    /// Returns the node and the id of the instance that the row belongs to.
    fn instance(&self) -> (&Name, &Name);

    /// Returns the node and the row's own id.
    fn key(&self) -> (&Name, &Name) {
        self.instance()
    }
}

impl ListedRow for Instance {
    fn instance(&self) -> (&Name, &Name) {
        (&self.service.node, &self.service.id)
    }
}

impl ListedRow for CatalogInstance {
    fn instance(&self) -> (&Name, &Name) {
        self.rows.instance()
    }
}

impl ListedRow for Arc<CheckV1> {
    fn instance(&self) -> (&Name, &Name) {
        (&self.node, &self.service_id)
    }

    fn key(&self) -> (&Name, &Name) {
        (&self.node, &self.id)
    }
}

/// Orders rows as the tables do.
fn compare<T: ListedRow>(one: &T, other: &T) -> Ordering {
    let ((node, id), (other_node, other_id)) = (one.key(), other.key());
    fold(node).cmp(&fold(other_node)).then_with(|| fold(id).cmp(&fold(other_id)))
}

/// Whether a row belongs to one of the changed instances. With `None`, all do.
fn is_changed<T: ListedRow>(row: &T, changed: Option<&[InstanceKeyV1]>) -> bool {
    let Some(changed) = changed else { return true };
    let (node, id) = row.instance();
    let node = fold(node);
    let rest = &changed[changed.partition_point(|key| key.node < node)..];
    rest.first().filter(|first| first.node == node).is_some_and(|first| {
        first.id.is_empty() || rest.binary_search(&InstanceKeyV1 { node, id: fold(id) }).is_ok()
    })
}

/// Returns the changed rows, sorted. Fills in [`ListOrder::Given`].
fn select<T: ListedRow>(
    rows: &[T],
    changed: Option<&[InstanceKeyV1]>,
    order: &mut ListOrder,
) -> Vec<T> {
    if let ListOrder::Given(positions) = order {
        let mut sorted: Vec<(usize, &T)> = rows.iter().enumerate().collect();
        sorted.sort_by(|one, other| compare(one.1, other.1));
        *positions = vec![0; rows.len()];
        for ((at, _), position) in sorted.into_iter().zip(0..) {
            positions[at] = position;
        }
    }
    let mut selected: Vec<T> =
        rows.iter().filter(|row| is_changed(*row, changed)).cloned().collect();
    if *order != ListOrder::Sorted {
        selected.sort_by(compare);
    }
    selected
}

/// Returns the rows of the known list; none if the reply has the whole list.
fn old_rows<'a, T>(
    known: Option<&'a Body>,
    changed: Option<&[InstanceKeyV1]>,
    rows_of: impl FnOnce(&'a Body) -> Option<&'a Vec<T>>,
) -> Result<&'a [T], RpcError> {
    match changed {
        None => Ok(&[]),
        Some(_) => {
            known.and_then(rows_of).map(Vec::as_slice).ok_or_else(RpcError::unexpected_reply)
        }
    }
}

/// Replaces the changed rows of a sorted list.
fn merge<T: ListedRow>(old: &[T], changed: Option<&[InstanceKeyV1]>, new: &[T]) -> Vec<T> {
    let mut rows = Vec::with_capacity(old.len() + new.len());
    let mut rest = old;
    for row in new {
        let (before, after) = rest.split_at(rest.partition_point(|it| compare(it, row).is_lt()));
        rows.extend(before.iter().filter(|it| !is_changed(*it, changed)).cloned());
        rows.push(row.clone());
        rest = after;
    }
    rows.extend(rest.iter().filter(|it| !is_changed(*it, changed)).cloned());
    rows
}

fn in_order<T: Clone>(sorted: &[T], positions: &[u32]) -> Result<Vec<T>, RpcError> {
    let rows = positions.iter().map(|position| sorted.get(*position as usize).cloned());
    let rows = (positions.len() == sorted.len()).then(|| rows.collect::<Option<Vec<T>>>());
    rows.flatten().ok_or_else(RpcError::unexpected_reply)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::collection::{btree_map, vec};
    use proptest::prelude::*;

    use super::*;
    use crate::row::ServiceV1;

    /// Returns 40 instances on 8 nodes. `ports` has other ports for some, and 0 for those that are absent.
    fn list(ports: &BTreeMap<u8, u16>) -> Vec<Instance> {
        let instance = |n: u8| {
            // Upper-case letters sort before all lower-case ones, unless names are folded.
            let id = format!("{}{}", if n % 2 == 1 { 'W' } else { 'w' }, n % 5).into();
            let (node, port) =
                (format!("Node{}", n / 5).into(), ports.get(&n).copied().unwrap_or(9));
            let service = Arc::new(ServiceV1 { node, id, port, ..ServiceV1::default() });
            Instance { node: Arc::default(), service, checks: Vec::new() }
        };
        (0..40).map(instance).filter(|row| row.service.port > 0).collect()
    }

    fn key(n: u8, is_whole_node: bool) -> InstanceKeyV1 {
        let id = if is_whole_node { String::new() } else { format!("w{}", n % 5) };
        InstanceKeyV1 { node: format!("node{}", n / 5).into(), id: id.into() }
    }

    fn delta(
        rows: &[Instance],
        changed: Option<Vec<InstanceKeyV1>>,
        order: ListOrder,
    ) -> ListDelta {
        match ListDelta::of(
            Body::Instances(rows.to_vec().into()),
            ListVersion::default(),
            changed,
            order,
        ) {
            Body::ListDelta(delta) => *delta,
            other => panic!("{other:?}"),
        }
    }

    proptest! {
        #[test]
        fn differences_restore_the_list_and_its_order(
            lists in vec(btree_map(0..40_u8, 0..3_u16, 0..9), 2),
            is_reversed: bool,
        ) {
            let (old, mut new) = (list(&lists[0]), list(&lists[1]));
            let changed: BTreeSet<_> =
                lists.iter().flat_map(BTreeMap::keys).map(|n| key(*n, n % 7 == 0)).collect();
            let mut order = ListOrder::Sorted;
            if is_reversed {
                new.reverse();
                order = ListOrder::Given(Vec::new());
            }
            let known = delta(&old, None, ListOrder::Sorted).apply(None).expect("whole");
            let delta = delta(&new, Some(Vec::from_iter(changed)), order);
            let applied = delta.apply(Some(&known)).and_then(|body| delta.arrange(body, |_| {}));
            prop_assert_eq!(applied, Ok(Body::Instances(new.into())));
        }

        #[test]
        fn a_wrong_order_cannot_change_the_length(positions in vec(0..50_u32, 38..42)) {
            let rows = list(&BTreeMap::new());
            let delta = ListDelta { order: ListOrder::Given(positions), ..delta(&rows, None, ListOrder::Sorted) };
            let arranged = delta.arrange(Body::Instances(rows.into()), |_| {});
            prop_assert!(arranged.ok().is_none_or(|body| row_count(&body) == Some(40)));
        }
    }

    #[test]
    fn only_changed_rows_are_sent_and_need_the_known_list() {
        let delta = delta(&list(&BTreeMap::new()), Some(vec![key(3, false)]), ListOrder::Sorted);
        assert!(matches!(&delta.rows, ListRows::Instances(rows) if rows.len() == 1));
        assert!(delta.apply(None).is_err() && delta.apply(Some(&Body::Done)).is_err());
    }
}
