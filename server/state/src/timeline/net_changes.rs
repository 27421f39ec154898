//! The rows of the catalog before and after a whole log entry. A row can change several times in one, and
//! nobody sees the steps in between.

use model::Name;
use model::row::{CheckV1, ServiceV1, Status};
use model::timeline::HealthV1;

use crate::change::{Change, Row};
use crate::fold::fold;
use crate::versions;

/// A row before and after a log entry.
pub(super) struct NetChange<'a, T> {
    pub(super) before: Option<&'a T>,
    pub(super) after: Option<&'a T>,
}

impl<'a, T> NetChange<'a, T> {
    /// Returns the row after the entry, or else the removed one.
    pub(super) fn latest(&self) -> Option<&'a T> {
        self.after.or(self.before)
    }
}

/// A row before or after one change, with its key in lower case.
pub(super) struct RowVersion<'a> {
    pub(super) node: Name,
    /// `None` for the node and its own checks.
    pub(super) instance: Option<Name>,
    /// `None` for the row of the node or the instance.
    check: Option<Name>,
    row: &'a Row,
    is_after: bool,
}

/// Returns the versions of the rows whose changes can be events. They are sorted by node, instance and
/// check, and then in the order of the changes.
pub(super) fn sorted_versions<'a>(
    changes: impl Iterator<Item = &'a Change>,
    version: u32,
) -> Vec<RowVersion<'a>> {
    let mut versions = Vec::new();
    for change in changes.filter(|change| can_be_event(change, version)) {
        versions.extend(change.before.as_ref().and_then(|row| RowVersion::of(row, false)));
        versions.extend(change.after.as_ref().and_then(|row| RowVersion::of(row, true)));
    }
    versions.sort_by(|one, other| one.key().cmp(&other.key()));
    versions
}

/// Spares new outputs, tags and metadata all further work.
pub(super) fn can_be_event(change: &Change, version: u32) -> bool {
    match (&change.before, &change.after) {
        (Some(Row::Node(_)), Some(_)) => false,
        (Some(Row::Service(old)), Some(Row::Service(new))) => {
            (&old.name, &old.address, old.port) != (&new.name, &new.address, new.port)
        }
        (Some(Row::Check(old)), Some(Row::Check(new))) => {
            (old.status, &old.id, &old.service_id) != (new.status, &new.id, &new.service_id)
                || is_first_reason(Some(old), new, version)
        }
        (before, after) => matches!(
            after.as_ref().or(before.as_ref()),
            Some(Row::Node(_) | Row::Service(_) | Row::Check(_))
        ),
    }
}

/// Whether a check tells for the first time why it fails. A new check is critical before it has a result.
pub(super) fn is_first_reason(old: Option<&CheckV1>, new: &CheckV1, version: u32) -> bool {
    old.is_none_or(|old| old.output.is_empty())
        && !new.output.is_empty()
        && new.status != Status::Passing
        && version >= versions::FIRST_OUTPUTS
        && HealthV1::of([new]) != HealthV1::Maintenance
}

impl<'a> RowVersion<'a> {
    fn of(row: &'a Row, is_after: bool) -> Option<Self> {
        let (node, instance, check) = match row {
            Row::Node(it) => (&it.name, None, None),
            Row::Service(it) => (&it.node, Some(&it.id), None),
            Row::Check(it) => {
                (&it.node, Some(&it.service_id).filter(|id| !id.is_empty()), Some(&it.id))
            }
            _ => return None,
        };
        let (instance, check) = (instance.map(fold), check.map(fold));
        Some(Self { node: fold(node), instance, check, row, is_after })
    }

    fn key(&self) -> (&Name, &Option<Name>, &Option<Name>) {
        (&self.node, &self.instance, &self.check)
    }
}

/// The sorted versions of one node without its instances, or of one instance, each with its checks.
#[derive(Clone, Copy, Default)]
pub(super) struct OwnerChanges<'v, 'a>(pub(super) &'v [RowVersion<'a>]);

impl<'a> OwnerChanges<'_, 'a> {
    /// Returns the change of the row of the node or the instance itself.
    pub(super) fn own_row(self) -> Option<NetChange<'a, Row>> {
        let own = &self.0[..self.0.partition_point(|version| version.check.is_none())];
        (!own.is_empty()).then(|| net(own, Some))
    }

    pub(super) fn service(self) -> Option<NetChange<'a, ServiceV1>> {
        let service = |row: Option<&'a Row>| match row? {
            Row::Service(service) => Some(&**service),
            _ => None,
        };
        self.own_row()
            .map(|row| NetChange { before: service(row.before), after: service(row.after) })
    }

    pub(super) fn checks(self) -> impl Iterator<Item = NetChange<'a, CheckV1>> {
        let check = |row: &'a Row| match row {
            Row::Check(check) => Some(&**check),
            _ => None,
        };
        let by_check = self.0.chunk_by(|one, next| one.check == next.check);
        by_check.map(move |versions| net(versions, check)).filter(|it| it.latest().is_some())
    }

    /// Returns the checks before the entry, given those after it.
    pub(super) fn checks_before(
        self,
        after: impl Iterator<Item = &'a CheckV1>,
    ) -> impl Iterator<Item = &'a CheckV1> {
        let is_unchanged = move |check: &&CheckV1| {
            let id = Some(fold(&check.id));
            self.0.binary_search_by(|version| version.check.cmp(&id)).is_err()
        };
        after.filter(is_unchanged).chain(self.checks().filter_map(|check| check.before))
    }
}

/// Sums up the versions of one row.
fn net<'a, T>(
    versions: &[RowVersion<'a>],
    typed: impl Fn(&'a Row) -> Option<&'a T>,
) -> NetChange<'a, T> {
    NetChange {
        before: versions.first().filter(|it| !it.is_after).and_then(|it| typed(it.row)),
        after: versions.last().filter(|it| it.is_after).and_then(|it| typed(it.row)),
    }
}
