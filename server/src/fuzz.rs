//! Parsers of data from disk and from znodes, for the fuzz targets in `tests/fuzz/` and for tests. Not
//! part of other builds.

use crate::config::{RegistrationFormat, ZnodeServices};

/// Parses a record of the log file.
pub fn log_record(bytes: &[u8]) {
    crate::raft::fuzz_log_record(bytes);
}

/// Parses a journal of the log. `bytes` is the content after the journal's header.
pub fn journal(bytes: &[u8]) {
    crate::raft::fuzz_journal(bytes);
}

/// Loads the blocks of a snapshot. Before each block, `bytes` contains its length in two bytes.
pub fn snapshot_blocks(bytes: &[u8]) {
    let mut loader = state::snapshot::SnapshotLoader::new();
    let mut left = bytes;
    while let Some((length, rest)) = left.split_first_chunk::<2>() {
        let (block, later) = rest.split_at(rest.len().min(u16::from_le_bytes(*length).into()));
        if loader.push(block).is_err() {
            return;
        }
        left = later;
    }
    if let Ok(state) = loader.finish() {
        let mut again = state::snapshot::SnapshotLoader::new();
        for block in state::snapshot::dump(&state) {
            again.push(&block).expect("what was loaded is dumped in order");
        }
    }
}

/// Reads an archive of the state.
pub fn archive(bytes: &[u8]) {
    use crate::raft::archive::{RowCounter, TableLoader, inspect};

    let is_loaded = inspect(bytes, TableLoader::default()).is_ok();
    let is_counted = inspect(bytes, RowCounter::new(|_, _| {})).is_ok();
    assert!(is_counted || !is_loaded, "what can be loaded can be counted");
}

/// Parses the name of a Dubbo provider's znode, and the data of a Curator instance.
pub fn znode_registration(bytes: &[u8]) {
    let text = String::from_utf8_lossy(bytes);
    for (format, path) in [
        (RegistrationFormat::Dubbo, format!("/web/providers/{text}")),
        (RegistrationFormat::Curator, "/web/1".to_owned()),
    ] {
        let (namespace, prefix) = Default::default();
        let source = ZnodeServices { namespace, path: "/".into(), format, prefix };
        crate::leader::registration(&source, &path, bytes);
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn no_bytes_of_a_disk_panic(bytes in proptest::collection::vec(any::<u8>(), 0..300)) {
            super::log_record(&bytes);
            super::journal(&bytes);
            super::snapshot_blocks(&bytes);
            super::archive(&bytes);
            super::znode_registration(&bytes);
        }
    }
}
