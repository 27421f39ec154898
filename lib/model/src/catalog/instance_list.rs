//! A list of instances to which an agent can apply a change without copying it.
//!
//! An agent follows a service for minutes after the last lookup, so most versions of a list are never read. A
//! version therefore keeps only its differences to an earlier one, until its rows are needed.

use std::collections::BTreeMap;
use std::fmt;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::ops::Deref;
use std::sync::{Arc, OnceLock};

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::id::Name;
use crate::row::InstanceKeyV1;
use crate::rpc::Instance;
use crate::text::case::fold;
use crate::wire;

/// Differences are applied once they number this many times the square root of the rows. That balances two costs:
/// each new version copies the differences, and applying them copies the rows.
const DIFFERENCES_FACTOR: usize = 4;

/// Shared instances. It dereferences to its rows, which first applies the pending changes. Its own methods
/// do not.
#[derive(Clone)]
pub struct InstanceList(ListForm);

#[derive(Clone)]
enum ListForm {
    /// Rows in any order.
    Plain(Arc<[Instance]>),
    Followed(Arc<FollowedList>),
}

/// The node and the id of an instance, in lower case.
pub type RowKey = (Name, Name);

/// The rows in which a list differs from an earlier version; `None` for those that were removed.
pub type ListDifferences = BTreeMap<RowKey, Option<Instance>>;

struct FollowedList {
    /// An earlier version, sorted by [`RowKey`].
    base: Arc<[Instance]>,
    differences: ListDifferences,
    totals: ListTotals,
    /// Number of rows that the last change has brought.
    received: usize,
    /// `base` with the differences.
    whole: OnceLock<Arc<[Instance]>>,
}

/// Sums over all rows of a list.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ListTotals {
    /// Number of instances.
    pub rows: usize,
    /// Number of their checks.
    pub checks: usize,
    /// Size of their encoding in bytes.
    pub encoded: usize,
    /// See [`InstanceList::names_hash`].
    names_hash: u64,
    /// Sum of the indexes of the rows' last changes. It tells most versions apart.
    indexes: u64,
}

impl InstanceList {
    /// Creates a list that will get changes. The rows must be sorted by node and id.
    pub(super) fn followed(rows: Arc<[Instance]>) -> Self {
        Self(ListForm::Followed(Arc::new(FollowedList::new(rows))))
    }

    /// Creates a list from the result of [`InstanceList::as_differences`].
    pub fn from_differences(base: &[Instance], differences: &ListDifferences) -> Self {
        let mut rows = Vec::with_capacity(base.len() + differences.len());
        let mut rest = base;
        for (key, row) in differences {
            let (before, after) = rest.split_at(rest.partition_point(|it| key_of(it) < *key));
            rows.extend_from_slice(before);
            rows.extend(row.clone());

            let is_replaced = after.first().is_some_and(|old| key_of(old) == *key);
            rest = &after[usize::from(is_replaced)..];
        }

        rows.extend_from_slice(rest);
        rows.into()
    }

    /// Returns an earlier version, and how the list differs from it; `None` unless the list is followed.
    pub fn as_differences(&self) -> Option<(&Arc<[Instance]>, &ListDifferences)> {
        match &self.0 {
            ListForm::Plain(_) => None,
            ListForm::Followed(list) => Some((&list.base, &list.differences)),
        }
    }

    /// Returns the number of instances.
    #[inline]
    pub fn len(&self) -> usize {
        match &self.0 {
            ListForm::Plain(rows) => rows.len(),
            ListForm::Followed(list) => list.totals.rows,
        }
    }

    /// Whether there is no instance.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns the sums over all rows.
    pub fn totals(&self) -> ListTotals {
        match &self.0 {
            ListForm::Plain(rows) => ListTotals::of(rows),
            ListForm::Followed(list) => list.totals,
        }
    }

    /// Returns a hash of which instances the list has. It does not depend on their order or their content.
    pub fn names_hash(&self) -> u64 {
        match &self.0 {
            ListForm::Plain(rows) => rows.iter().map(name_hash).fold(0, u64::wrapping_add),
            ListForm::Followed(list) => list.totals.names_hash,
        }
    }

    /// Whether `test` holds for an instance on this node.
    pub fn any_on_node(&self, node: &Name, test: impl Fn(&Instance) -> bool) -> bool {
        let is_match = |row: &Instance| row.node.name == *node && test(row);
        match &self.0 {
            ListForm::Plain(rows) => rows.iter().any(is_match),
            ListForm::Followed(list) => list.rows_of(&fold(node), &Name::default()).any(is_match),
        }
    }

    /// Returns the rows for changing them. Copies them if they are shared.
    pub fn make_mut(&mut self) -> &mut [Instance] {
        if matches!(self.0, ListForm::Followed(_)) {
            self.0 = ListForm::Plain(Arc::clone(self));
        }
        match &mut self.0 {
            ListForm::Plain(rows) => Arc::make_mut(rows),
            ListForm::Followed(_) => &mut [],
        }
    }

    /// Returns the number of rows that the last change has brought; `None` unless the list is followed.
    pub(super) fn received(&self) -> Option<usize> {
        match &self.0 {
            ListForm::Plain(_) => None,
            ListForm::Followed(list) => Some(list.received),
        }
    }

    /// Returns the next version of a sorted list: without the `changed` instances, and with the `new` rows.
    pub(super) fn changed(&self, changed: &[InstanceKeyV1], new: &[Instance]) -> Self {
        let mut next = match &self.0 {
            ListForm::Plain(rows) => FollowedList::new(Arc::clone(rows)),
            ListForm::Followed(list) => list.successor(),
        };

        for InstanceKeyV1 { node, id } in changed {
            next.remove(node, id);
        }
        for row in new {
            next.insert(row.clone());
        }
        next.received = new.len();

        Self(ListForm::Followed(Arc::new(next)))
    }
}

impl FollowedList {
    fn new(base: Arc<[Instance]>) -> Self {
        Self {
            differences: BTreeMap::new(),
            totals: ListTotals::of(&base),
            received: base.len(),
            whole: OnceLock::new(),
            base,
        }
    }

    /// Returns a copy that can be changed.
    fn successor(&self) -> Self {
        let differences_max = DIFFERENCES_FACTOR * self.base.len().isqrt();
        let is_applied = self.whole.get().is_some() || self.differences.len() >= differences_max;
        let (base, differences) = match is_applied {
            true => (self.rows(), BTreeMap::new()),
            false => (&self.base, self.differences.clone()),
        };
        Self { base: Arc::clone(base), differences, whole: OnceLock::new(), ..*self }
    }

    /// Returns the current row of an instance, or with an empty `id`, those of the whole node.
    fn rows_of<'a>(
        &'a self,
        node: &Name,
        id: &Name,
    ) -> impl Iterator<Item = &'a Instance> + use<'a> {
        let first = (Name::clone(node), Name::clone(id));
        let start = self.base.partition_point(|row| key_of(row) < first);
        let differing = self.differences.range(first.clone()..);
        let is_named =
            move |key: &RowKey| key.0 == first.0 && (first.1.is_empty() || key.1 == first.1);

        let is_also_named = is_named.clone();
        let of_base = self.base[start..].iter().map(|row| (key_of(row), row));
        let of_base = of_base.take_while(move |(key, _)| is_named(key));
        let unchanged = of_base.filter(|(key, _)| !self.differences.contains_key(key));
        let differing = differing.take_while(move |(key, _)| is_also_named(key));

        unchanged.map(|(_, row)| row).chain(differing.filter_map(|(_, row)| row.as_ref()))
    }

    /// Removes the rows that [`FollowedList::rows_of`] returns.
    fn remove(&mut self, node: &Name, id: &Name) {
        let mut totals = self.totals;
        let rows = self.rows_of(node, id).inspect(|row| totals.subtract(row));
        let removed: Vec<_> = rows.map(|row| (key_of(row), None)).collect();

        self.totals = totals;
        self.differences.extend(removed);
    }

    fn insert(&mut self, row: Instance) {
        let (node, id) = key_of(&row);
        if !id.is_empty() {
            self.remove(&node, &id);
        }

        self.totals.add(&row);
        self.differences.insert((node, id), Some(row));
    }

    fn rows(&self) -> &Arc<[Instance]> {
        if self.differences.is_empty() {
            return &self.base;
        }

        self.whole
            .get_or_init(|| InstanceList::from_differences(&self.base, &self.differences).into())
    }
}

impl ListTotals {
    fn of(rows: &[Instance]) -> Self {
        let mut totals = Self::default();
        rows.iter().for_each(|row| totals.add(row));
        totals
    }

    fn add(&mut self, row: &Instance) {
        self.rows += 1;
        self.checks += row.checks.len();
        self.encoded += encoded_size(row);
        self.names_hash = self.names_hash.wrapping_add(name_hash(row));
        self.indexes = self.indexes.wrapping_add(index_sum(row));
    }

    /// Takes back [`ListTotals::add`].
    fn subtract(&mut self, row: &Instance) {
        self.rows -= 1;
        self.checks -= row.checks.len();
        self.encoded -= encoded_size(row);
        self.names_hash = self.names_hash.wrapping_sub(name_hash(row));
        self.indexes = self.indexes.wrapping_sub(index_sum(row));
    }
}

fn key_of(row: &Instance) -> RowKey {
    (fold(&row.service.node), fold(&row.service.id))
}

fn encoded_size(row: &Instance) -> usize {
    usize::try_from(wire::size(row)).unwrap_or_default()
}

fn name_hash(row: &Instance) -> u64 {
    let mut hasher = DefaultHasher::new();
    (&row.node.name, &row.service.id).hash(&mut hasher);
    hasher.finish()
}

fn index_sum(row: &Instance) -> u64 {
    row.latest_index().0.wrapping_add(row.node.modify_index.0)
}

impl Deref for InstanceList {
    type Target = Arc<[Instance]>;

    #[inline]
    fn deref(&self) -> &Self::Target {
        match &self.0 {
            ListForm::Plain(rows) => rows,
            ListForm::Followed(list) => list.rows(),
        }
    }
}

impl PartialEq for InstanceList {
    fn eq(&self, other: &Self) -> bool {
        if let (ListForm::Followed(one), ListForm::Followed(other)) = (&self.0, &other.0) {
            if Arc::ptr_eq(one, other) {
                return true;
            }
            if one.totals != other.totals {
                return false;
            }
        }
        **self == **other
    }
}

impl Eq for InstanceList {}

impl fmt::Debug for InstanceList {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        (**self).fmt(f)
    }
}

impl Default for InstanceList {
    fn default() -> Self {
        Self(ListForm::Plain(Arc::default()))
    }
}

impl From<Arc<[Instance]>> for InstanceList {
    #[inline]
    fn from(rows: Arc<[Instance]>) -> Self {
        Self(ListForm::Plain(rows))
    }
}

impl From<Vec<Instance>> for InstanceList {
    fn from(rows: Vec<Instance>) -> Self {
        Self(ListForm::Plain(rows.into()))
    }
}

impl<const N: usize> From<[Instance; N]> for InstanceList {
    fn from(rows: [Instance; N]) -> Self {
        Self(ListForm::Plain(rows.into()))
    }
}

impl FromIterator<Instance> for InstanceList {
    fn from_iter<I: IntoIterator<Item = Instance>>(rows: I) -> Self {
        Self(ListForm::Plain(rows.into_iter().collect()))
    }
}

impl From<InstanceList> for Arc<[Instance]> {
    #[inline]
    fn from(list: InstanceList) -> Self {
        match list.0 {
            ListForm::Plain(rows) => rows,
            ListForm::Followed(list) => Self::clone(list.rows()),
        }
    }
}

impl Serialize for InstanceList {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        (**self).serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for InstanceList {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Arc::<[Instance]>::deserialize(deserializer).map(Self::from)
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;
    use crate::row::{NodeV1, ServiceV1};

    fn instance((node, id): (u8, u8), port: u16) -> Instance {
        let name = Name::from(format!("Node{node:02}"));
        // Upper-case letters sort before all lower-case ones, unless names are folded.
        let id = format!("{}{id}", if id % 2 == 1 { 'W' } else { 'w' }).into();
        let service = ServiceV1 { node: Name::clone(&name), id, port, ..ServiceV1::default() };
        let node = Arc::new(NodeV1 { name, ..NodeV1::default() });
        Instance { node, service: Arc::new(service), checks: Vec::new() }
    }

    fn plain(ports: &BTreeMap<(u8, u8), u16>) -> InstanceList {
        ports.iter().map(|(key, port)| instance(*key, *port)).collect()
    }

    fn has_applied(list: &InstanceList) -> bool {
        matches!(&list.0, ListForm::Followed(list) if list.whole.get().is_some())
    }

    proptest! {
        #[test]
        fn each_version_equals_a_list_that_is_built_from_the_start(
            // A node, an id, a port, and whether the version is read. Id 9 is the whole node, and port 0 a removal.
            changes in vec((0..30_u8, 0..10_u8, 0..3_u16, prop::bool::weighted(0.02)), 1..150),
        ) {
            let mut ports: BTreeMap<_, _> = (0..100).map(|n| ((n / 5, n % 5), 9)).collect();
            let mut list = InstanceList::followed(plain(&ports).into());

            for (node, id, port, is_read) in changes {
                let name = if id == 9 { String::new() } else { format!("w{id}") };
                let key = InstanceKeyV1 { node: format!("node{node:02}").into(), id: name.into() };
                ports.retain(|key, _| key.0 != node || (id != 9 && key.1 != id));
                let new = Vec::from_iter((port > 0).then(|| instance((node, id % 9), port)));
                ports.extend((port > 0).then_some(((node, id % 9), port)));

                list = list.changed(&[key], &new);
                let expected = plain(&ports);
                let node = Name::from(format!("Node{node:02}"));
                let has_port = |list: &InstanceList| list.any_on_node(&node, |row| row.service.port == 9);
                prop_assert_eq!(list.totals(), expected.totals());
                prop_assert_eq!(list.names_hash(), expected.names_hash());
                prop_assert_eq!(has_port(&list), has_port(&expected));
                prop_assert!(!has_applied(&list), "nothing has read the rows");
                prop_assert!(!is_read || list == expected);
            }
            prop_assert_eq!(list, plain(&ports));
        }
    }
}
