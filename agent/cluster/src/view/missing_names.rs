//! Counts the questions for names that do not exist, so that only repeated ones are followed (no I/O).
//!
//! Search domains and the names of pods bring thousands that never return. Each would cost a task here, and a
//! blocking read on a server.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use super::ViewQuery;

/// Number of reads for a name that go to the servers before it is followed. One lookup makes two, for IPv4
/// and IPv6.
pub(super) const READS_BEFORE_FOLLOWING: u8 = 2;

/// Number of names after which counting begins again.
const NAMES_MAX: usize = 16_384;

/// The number of reads, by the hash of their question.
#[derive(Default)]
pub(super) struct MissingNames(BTreeMap<u64, u8>);

impl MissingNames {
    /// Counts a read that has found nothing. Returns whether its question should be followed.
    pub(super) fn on_read(&mut self, question: &ViewQuery) -> bool {
        if self.0.len() >= NAMES_MAX {
            self.0.clear();
        }

        let mut hasher = DefaultHasher::new();
        question.hash(&mut hasher);
        let reads = self.0.entry(hasher.finish()).or_default();
        *reads = reads.saturating_add(1);

        *reads > READS_BEFORE_FOLLOWING
    }
}
