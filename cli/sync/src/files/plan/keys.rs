//! Decides which keys a sync writes.

use std::collections::{BTreeMap, BTreeSet};

use client::kv::KvEntry;
use serde::{Deserialize, Serialize};

use super::{FilePlanner, foreign, kept};
use crate::driver::KEY_PREFIX;

/// Marks a key as a copy. It is the value of another key, because flags belong to applications.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(in crate::files) struct KeyMark {
    pub(in crate::files) sync: String,
    /// The index of the key in the source when it was copied.
    pub(in crate::files) source_index: u64,
    /// The index of the mark itself.
    #[serde(skip)]
    pub(in crate::files) index: u64,
}

/// The keys of a cluster below a prefix, and the marks of those that are copies.
#[derive(Debug, Clone, Default)]
pub(in crate::files) struct KeyTree {
    pub(in crate::files) rows: BTreeMap<String, KvEntry>,
    pub(in crate::files) marks: BTreeMap<String, KeyMark>,
}

#[derive(Debug, Default)]
pub(in crate::files) struct KeyPlan {
    /// Keys of the source, each with the index that its copy must still have.
    pub(in crate::files) writes: Vec<(KvEntry, u64)>,
    /// Keys to delete after the writes, with the same index.
    pub(in crate::files) removals: Vec<(String, u64)>,
    pub(in crate::files) problems: Vec<String>,
    pub(in crate::files) notes: Vec<String>,
}

impl FilePlanner {
    /// `deleted` has the keys whose deletion the source has announced.
    pub(in crate::files) fn plan_keys(
        &self,
        source: &KeyTree,
        stored: &KeyTree,
        deleted: &BTreeSet<String>,
    ) -> KeyPlan {
        let mut plan = KeyPlan::default();
        let index_of = |key: &str| stored.rows.get(key).map_or(0, |row| row.modify_index);
        // Locks and the keys of syncs belong to their cluster, and a copy is not copied again.
        let originals = source.rows.values().filter(|row| {
            row.session.is_none()
                && !row.key.starts_with(KEY_PREFIX)
                && !source.marks.contains_key(&row.key)
        });
        for row in originals {
            let (title, here) = (format!("key {}", row.key), stored.rows.get(&row.key));
            let is_equal = here.is_some_and(|it| (&it.value, it.flags) == (&row.value, row.flags));
            let mark = stored.marks.get(&row.key);
            let writes = match mark.filter(|mark| mark.sync == self.mark.sync) {
                // JSON has replaced bytes of the name.
                _ if row.key.contains(char::REPLACEMENT_CHARACTER) => {
                    plan.problems.push(format!("{title} is not copied: its name is not UTF-8"));
                    false
                }
                Some(mark) if mark.source_index != row.modify_index => true,
                Some(_) if is_equal => false,
                // A source cluster that was set up again reuses its indexes.
                Some(mark) if here.is_some_and(|it| it.modify_index <= mark.index) => true,
                Some(_) => {
                    plan.notes
                        .push(format!("{title} differs from the source: it was changed here"));
                    false
                }
                None if here.is_none() || (self.adopts && mark.is_none()) => true,
                None => {
                    let lines = if is_equal { &mut plan.notes } else { &mut plan.problems };
                    lines.push(foreign(&title, mark.map(|mark| &*mark.sync)));
                    false
                }
            };
            plan.writes.extend(writes.then(|| (row.clone(), index_of(&row.key))));
        }
        // A list of keys has no record of deletions. So a copy that still matches must show that this
        // is the source from which the missing key came: it is not newer, or continues its indexes.
        let own = || stored.marks.iter().filter(|(_, mark)| mark.sync == self.mark.sync);
        let matching = own().filter(|(key, mark)| {
            source.rows.get(*key).is_some_and(|row| row.modify_index == mark.source_index)
        });
        let (oldest, highest) = matching.fold((u64::MAX, 0), |(oldest, highest), (_, mark)| {
            (mark.index.min(oldest), mark.source_index.max(highest))
        });
        for (key, mark) in own().filter(|(key, _)| !source.rows.contains_key(*key)) {
            if deleted.contains(key) || oldest <= mark.index || highest > mark.source_index {
                plan.removals.push((key.clone(), index_of(key)));
            } else if stored.rows.contains_key(key) {
                plan.problems.push(kept(&format!("key {key}")));
            }
        }
        plan
    }
}
