//! Runs one read of a range.

use std::sync::Arc;

use model::LogIndex;
use model::history::TopicV1;
use model::range::{
    IndexBoundsV1, RangeContentV1, RangeReadV1, RangeRejectionV1, RangeRowsV1, SortFieldV1,
};

use super::{PastKeys, ReadBudget, require_kept};
use crate::kv_row::KvRow;
use crate::state::Space;

/// Fails if the revision of a read cannot be read.
pub(crate) fn check_revision(space: &Space, read: &RangeReadV1) -> Result<(), RangeRejectionV1> {
    let newest = space.revision(TopicV1::Kv);
    match read.revision {
        LogIndex::ZERO => Ok(()),
        revision if revision > newest => Err(RangeRejectionV1::Future { newest }),
        revision => require_kept(space, revision),
    }
}

/// Runs a read that has passed [`check_revision`].
pub(crate) fn read_range(
    space: &Space,
    read: &RangeReadV1,
    budget: &mut ReadBudget,
) -> Result<RangeRowsV1, RangeRejectionV1> {
    let at = Some(read.revision).filter(|revision| *revision > LogIndex::ZERO);
    let keys = PastKeys::new(space, &read.range, at);
    // A single key is counted below, which saves a search.
    let is_counted = !read.range.is_single() || !is_plain(read);
    let count = is_counted.then(|| keys.count());
    budget.visit(keys.visited + count.unwrap_or(1))?;
    let limit = Some(read.limit as usize).filter(|limit| *limit > 0).unwrap_or(usize::MAX);
    let mut found = match read.content {
        RangeContentV1::CountOnly => Vec::new(),
        _ => select(keys, read, limit.saturating_add(1)),
    };
    let (count, more) = (count.unwrap_or(found.len()) as u64, found.len() > limit);
    found.truncate(limit);
    let with_values = read.content == RangeContentV1::Rows;
    found.iter().try_for_each(|row| budget.take(row, with_values))?;
    let unpack = if with_values { KvRow::unpack } else { KvRow::unpack_bare };
    let rows = found.into_iter().map(|row| Arc::new(unpack(row))).collect();
    Ok(RangeRowsV1 { revision: space.revision(TopicV1::Kv), rows, more, count })
}

/// Whether a read returns every row that it counts, up to its limit.
fn is_plain(read: &RangeReadV1) -> bool {
    read.content != RangeContentV1::CountOnly
        && [read.created, read.modified] == [IndexBoundsV1::default(); 2]
}

/// Returns the rows that pass the filters, sorted. Those after the first `needed` may be missing.
fn select<'a>(keys: PastKeys<'a>, read: &RangeReadV1, needed: usize) -> Vec<&'a KvRow> {
    let is_plain = is_plain(read);
    let passing = keys.into_rows().filter(|row| {
        is_plain || {
            let numbers = row.numbers();
            read.created.contains(numbers.create_index)
                && read.modified.contains(numbers.modify_index)
        }
    });
    if read.sort == SortFieldV1::Key && !read.descending {
        return passing.take(needed).collect();
    }
    let field = |row: &'a KvRow| -> (u64, &'a [u8]) {
        match read.sort {
            SortFieldV1::Key => (0, row.key()),
            SortFieldV1::Value => (0, row.value()),
            SortFieldV1::Version => (row.numbers().version, &[]),
            SortFieldV1::CreateIndex => (row.numbers().create_index.0, &[]),
            SortFieldV1::ModifyIndex => (row.numbers().modify_index.0, &[]),
        }
    };
    let mut rows: Vec<_> = passing.map(|row| (field(row), row)).collect();
    // The sort is stable, so rows with equal fields stay in the order of their keys.
    rows.sort_by(|(a, _), (b, _)| if read.descending { b.cmp(a) } else { a.cmp(b) });
    rows.into_iter().map(|(_, row)| row).take(needed).collect()
}
