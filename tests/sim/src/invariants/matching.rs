//! Checks log matching: entries with the same index and term are equal, and so are all entries
//! before them (Raft §5.3).

use std::collections::BTreeMap;

use server::sim::{LogPosition, LoggedEntry};

use super::Sight;

#[derive(Default)]
pub(super) struct Matching {
    entries: BTreeMap<(u64, u64), LoggedEntry>,
    /// The term of the preceding entry, for each entry. The map's key is the entry's index and
    /// term.
    before: BTreeMap<(u64, u64), u64>,
}

fn key((term, index): LogPosition) -> (u64, u64) {
    (index, term)
}

impl Matching {
    pub(super) fn see(&mut self, sight: &Sight) -> Result<(), String> {
        for entry in &sight.entries {
            let known = self.entries.entry(key(entry.at)).or_insert_with(|| entry.clone());
            if known != entry {
                let server = sight.server;
                return Err(format!("log matching: server {server} has {entry:?}, not {known:?}"));
            }
        }
        for two in sight.entries.windows(2) {
            let [first, second] = two else { continue };
            let ((first_term, first_index), (term, index)) = (first.at, second.at);
            if first_index + 1 != index || first_term > term {
                let server = sight.server;
                return Err(format!(
                    "server {server}: entry {index} of term {term} follows entry {first_index} of \
                     term {first_term}"
                ));
            }
            let known = *self.before.entry(key(second.at)).or_insert(first_term);
            if known != first_term {
                return Err(format!(
                    "log matching: entry {index} of term {term} follows terms {known} and {first_term}"
                ));
            }
        }
        Ok(())
    }
}
