//! The keys of services and checks. Each row is in several maps, which are ordered by different
//! names. All keys of a row refer to one [`RowNames`]. If each key contained the names themselves,
//! the maps would take more memory than the rows.

use std::cmp::Ordering;
use std::ops::Deref;
use std::sync::Arc;

use equivalent::{Comparable, Equivalent};
use imbl::OrdMap;
use model::Name;
use model::row::InstanceKeyV1;

use crate::fold::empty;

/// The names by which a row is found, in lower case.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct RowNames {
    /// Name of the row's node.
    pub(crate) node: Name,
    /// Id of the row, unique on its node.
    pub(crate) id: Name,
    /// Name of the service.
    pub(crate) service: Name,
    /// Id of the instance that a check belongs to. Empty in all other rows.
    pub(crate) instance: Name,
}

impl RowNames {
    /// Returns the node and the id, for the row of an instance.
    pub(crate) fn instance_key(&self) -> InstanceKeyV1 {
        InstanceKeyV1 { node: Name::clone(&self.node), id: Name::clone(&self.id) }
    }
}

/// Defines types of keys. Each compares by the listed names, in this order.
macro_rules! keys {
    ($($(#[$doc:meta])+ $key:ident: $first:ident $(, $next:ident)+;)+) => {$(
        $(#[$doc])+
        #[derive(Debug, Clone, Default)]
        pub(crate) struct $key(pub(crate) Arc<RowNames>);

        impl From<RowNames> for $key {
            fn from(names: RowNames) -> Self {
                Self(Arc::new(names))
            }
        }

        impl Deref for $key {
            type Target = RowNames;

            fn deref(&self) -> &RowNames {
                &self.0
            }
        }

        impl Ord for $key {
            fn cmp(&self, other: &Self) -> Ordering {
                compare(&self.$first, &other.$first)
                    $(.then_with(|| compare(&self.$next, &other.$next)))+
            }
        }

        impl PartialOrd for $key {
            fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
                Some(self.cmp(other))
            }
        }

        impl PartialEq for $key {
            fn eq(&self, other: &Self) -> bool {
                self.cmp(other).is_eq()
            }
        }

        impl Eq for $key {}
    )+};
}

keys! {
    /// Identifies a row, and orders rows by node and id.
    ByNode: node, id;
    /// Orders rows by service, node and id.
    ByService: service, node, id;
    /// Orders checks by node, instance and id.
    ByInstance: node, instance, id;
}

impl ByNode {
    /// Returns the key of the row with this node and id.
    pub(crate) fn new(node: &Name, id: &Name) -> Self {
        let (node, id) = (Name::clone(node), Name::clone(id));
        RowNames { node, id, service: empty(), instance: empty() }.into()
    }
}

/// Finds a [`ByNode`] by its node and its id, without allocating a key.
pub(super) struct NodeAndId<'a>(pub(super) &'a Name, pub(super) &'a Name);

impl Comparable<ByNode> for NodeAndId<'_> {
    fn compare(&self, key: &ByNode) -> Ordering {
        compare(self.0, &key.node).then_with(|| compare(self.1, &key.id))
    }
}

impl Equivalent<ByNode> for NodeAndId<'_> {
    fn equivalent(&self, key: &ByNode) -> bool {
        self.compare(key).is_eq()
    }
}

/// Returns the rows on the node with this lower-case name, ordered by id.
pub(super) fn rows_on_node<'a, V>(
    rows: &'a OrdMap<ByNode, V>,
    node: &Name,
) -> impl Iterator<Item = &'a V> {
    let rest = rows.range(ByNode::new(node, &empty())..);
    rest.take_while(move |(key, _)| key.node == *node).map(|(_, row)| row)
}

/// Stores a row, and returns its names and the row that it replaces.
///
/// If the replaced row has the same names, returns its [`RowNames`] and drops `names`. Otherwise
/// the old and the new names would both stay in memory, because some maps keep their old key if
/// only the content of the row changes.
pub(super) fn store<V: Clone>(
    rows: &mut OrdMap<ByNode, V>,
    names: RowNames,
    row: V,
) -> (Arc<RowNames>, Option<V>) {
    let key = ByNode::from(names);
    if let Some((ByNode(known), old)) = rows.get_key_value_mut(&key)
        && **known == *key
    {
        return (Arc::clone(known), Some(std::mem::replace(old, row)));
    }
    let before = rows.insert(key.clone(), row);
    (key.0, before)
}

/// Compares two names. Equal names mostly share one allocation (see `intern`), so their texts need
/// not be read.
fn compare(one: &Name, other: &Name) -> Ordering {
    if Arc::ptr_eq(one, other) { Ordering::Equal } else { one.cmp(other) }
}
