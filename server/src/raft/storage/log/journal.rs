//! The journal makes a commit durable with one short write and one sync. The database redb would
//! instead write pages in many places of its file. When a half of the journal is full, all of its
//! commits are moved to redb at once. Meanwhile, new commits are written to the other half.
//!
//! The journal file has a fixed size. After the commits of a half were moved, the half is written
//! from the beginning again, without erasing the old records. A commit number distinguishes new
//! records from old ones. A random mark, unknown to clients, distinguishes records from data that
//! clients wrote. The README of folder `raft` describes the format.

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;

use model::wire::{self, WireKind};
use redb::StorageBackend as _;

use super::changes::LogChangesV1;
use super::disk::SharedBackend;
use crate::raft::storage::checksum;

/// Minimum size of the journal file in bytes. If the journal is larger, its commits are moved to
/// redb less often and at a lower total cost, but each move takes longer.
pub(super) const BYTES_MIN: u64 = 2 << 20;
/// The journal's size is [`BYTES_MIN`] plus a random number of bytes up to this maximum. All
/// servers write the same entries. If their journals have different sizes, they do not become full
/// at the same time.
pub(super) const BYTES_MORE: u64 = 1 << 20;

const MAGIC: &[u8; 8] = b"MSTRJRN\n";
/// Length of the journal file's header: magic number, random mark, and the CRC32 of both. Records
/// follow.
const HEADER: usize = 8 + 8 + 4;
/// Length of a record's header: random mark, commit number, length of the body, and the CRC32 of
/// number and body. The body follows.
const HEAD: usize = 8 + 8 + 4 + CRC_BYTES;
const CRC_BYTES: usize = 4;

/// The journal is created with writes of this size, which is the usual size of a memory page.
///
/// Linux may cache a file in units that are as large as the writes that created them. Each later
/// write and sync then goes through all blocks of a unit. With a single write for the whole file,
/// this took a quarter of the processor time of a commit.
const PAGE_BYTES: usize = 4_096;

/// Why a journal is rejected.
#[derive(Debug, thiserror::Error)]
pub(super) enum JournalError {
    /// The journal file cannot be read.
    #[error(transparent)]
    Io(#[from] io::Error),
    /// The journal belongs to another log, or its header is damaged.
    #[error("it does not start with the magic number of this log's journal")]
    Foreign,
    /// A commit is missing, but a later one is intact. So at least one synced commit is lost.
    #[error("commit {missing} is unreadable, though the later commit {found} is intact")]
    Hole {
        /// Number of the first unreadable commit.
        missing: u64,
        /// Number of the first readable commit after the unreadable one.
        found: u64,
    },
    /// The checksum is correct, but the record with this number cannot be decoded.
    #[error("commit {0} cannot be decoded: {1}")]
    Malformed(u64, wire::WireError),
}

/// An open journal.
#[derive(Debug)]
pub(super) struct Journal {
    file: SharedBackend,
    mark: [u8; 8],
    /// Length of each half in bytes.
    half: u64,
    /// The unused part of the current half. The next record is written at its beginning.
    free: Range<u64>,
}

impl Journal {
    /// Returns the journal in a file with this many bytes. It begins with the first half.
    fn new(file: SharedBackend, mark: [u8; 8], bytes: u64) -> Self {
        let first = HEADER as u64;
        let half = bytes.saturating_sub(first) / 2;
        Self { file, mark, half, free: first..first + half }
    }

    /// Creates an empty journal and syncs it to disk.
    ///
    /// The file is filled with zeros, so that the file system allocates all blocks. Otherwise each
    /// later sync would also have to write file system metadata.
    pub(super) fn create(file: SharedBackend, mark: [u8; 8], bytes: u64) -> io::Result<Self> {
        file.set_len(bytes)?;
        write_zeros(&file, 0..bytes)?;
        file.write(0, &header(mark))?;
        file.sync_data()?;
        Ok(Self::new(file, mark, bytes))
    }

    /// Opens the journal whose records have this random mark. Returns the changes of all commits
    /// whose number is higher than `after`, and the number of the last commit.
    ///
    /// The caller must store these changes in redb before the next append, which may overwrite
    /// them.
    pub(super) fn open(
        file: SharedBackend,
        mark: [u8; 8],
        after: u64,
    ) -> Result<(Self, LogChangesV1, u64), JournalError> {
        let length = file.len().map_err(io::Error::from)?;
        if length > BYTES_MIN + BYTES_MORE {
            return Err(JournalError::Foreign);
        }
        let mut bytes = vec![0; usize::try_from(length).map_err(io::Error::other)?];
        file.read(0, &mut bytes).map_err(io::Error::from)?;
        if bytes.get(..HEADER) != Some(&header(mark)) {
            return Err(JournalError::Foreign);
        }
        // Each commit is synced before the next one is written, so a crash can only damage the last
        // commit. If a commit is missing but a later one is intact, a synced commit is lost.
        let (mut all, mut last) = (LogChangesV1::default(), after);
        for (number, body) in records_after(&bytes, mark, after) {
            if number != last + 1 {
                return Err(JournalError::Hole { missing: last + 1, found: number });
            }
            let changes = wire::decode(WireKind::RaftRecord, body, bytes.len())
                .map_err(|cause| JournalError::Malformed(number, cause))?;
            all.add(changes);
            last = number;
        }
        Ok((Self::new(file, mark, length), all, last))
    }

    /// Writes a commit to the current half and syncs it. If there is not enough space, writes
    /// nothing and returns `false`.
    pub(super) fn append(&mut self, number: u64, changes: &LogChangesV1) -> io::Result<bool> {
        let length = wire::encoded_length(changes);
        let whole = HEAD + length;
        let Ok(length) = u32::try_from(length) else { return Ok(false) };
        if whole as u64 > self.free.end - self.free.start {
            return Ok(false);
        }
        let mut record = Vec::with_capacity(whole);
        record.extend_from_slice(&self.mark);
        record.extend_from_slice(&number.to_le_bytes());
        record.extend_from_slice(&length.to_le_bytes());
        // The checksum is filled in below, when the body is known.
        record.resize(HEAD, 0);
        let mut record = wire::append(record, WireKind::RaftRecord, changes);
        let crc = checksum(&number.to_le_bytes(), &record[HEAD..]);
        record[HEAD - CRC_BYTES..HEAD].copy_from_slice(&crc.to_le_bytes());
        self.file.write(self.free.start, &record)?;
        self.file.sync_data()?;
        self.free.start += whole as u64;
        Ok(true)
    }

    /// Overwrites all records. Call this only after redb has stored all commits.
    pub(super) fn clear(&mut self) -> io::Result<()> {
        write_zeros(&self.file, HEADER as u64..self.file.len()?)?;
        Ok(self.file.sync_data()?)
    }

    /// Returns whether a commit fits into an empty half.
    pub(super) fn fits(&self, changes: &LogChangesV1) -> bool {
        (HEAD + wire::encoded_length(changes)) as u64 <= self.half
    }

    /// Continues at the beginning of the other half, and overwrites its old records. Call this only
    /// after redb has stored all commits of that half.
    pub(super) fn switch(&mut self) {
        let first = HEADER as u64;
        let middle = first + self.half;
        let was_first = self.free.end == middle;
        self.free = if was_first { middle..middle + self.half } else { first..middle };
    }
}

/// Opens two journals with a valid header. In the first one, the header is followed by these bytes.
/// In the second one, it is followed by a record that contains these bytes and has a correct
/// checksum.
#[cfg(any(test, fuzzing))]
pub(super) fn fuzz(bytes: &[u8]) {
    let mark = [7; 8];
    let mut record = [&mark[..], &1_u64.to_le_bytes()].concat();
    record.extend_from_slice(&u32::try_from(bytes.len()).unwrap_or(u32::MAX).to_le_bytes());
    record.extend_from_slice(&checksum(&1_u64.to_le_bytes(), bytes).to_le_bytes());
    record.extend_from_slice(bytes);
    for content in [bytes, &record] {
        let file = SharedBackend(std::sync::Arc::new(redb::backends::InMemoryBackend::new()));
        let whole = [&header(mark), content].concat();
        let written = file.set_len(whole.len() as u64).and_then(|()| file.write(0, &whole));
        written.expect("memory does not fail");
        let _ = Journal::open(file, mark, 0);
    }
}

/// Fills a part of the file with zeros, one page at a time.
fn write_zeros(file: &SharedBackend, part: Range<u64>) -> io::Result<()> {
    const PAGE: u64 = PAGE_BYTES as u64;
    let zeros = [0; PAGE_BYTES];

    let mut at = part.start;
    while at < part.end {
        let end = part.end.min((at / PAGE + 1) * PAGE);
        file.write(at, &zeros[..(end - at) as usize])?;
        at = end;
    }
    Ok(())
}

fn header(mark: [u8; 8]) -> [u8; HEADER] {
    let mut header = [0; HEADER];
    header[..8].copy_from_slice(MAGIC);
    header[8..16].copy_from_slice(&mark);
    let crc = crc32fast::hash(&header[..16]);
    header[16..].copy_from_slice(&crc.to_le_bytes());
    header
}

/// Returns the bodies of all intact records whose commit number is higher than `after`, sorted by
/// this number. Finds them anywhere in the file, because a stored journal may not be divided into
/// halves.
fn records_after(bytes: &[u8], mark: [u8; 8], after: u64) -> BTreeMap<u64, &[u8]> {
    let marks = memchr::memmem::Finder::new(&mark);
    let (mut found, mut at) = (BTreeMap::new(), HEADER);
    while let Some(distance) = bytes.get(at..).and_then(|rest| marks.find(rest)) {
        at += distance;
        let Some((number, body)) = record(bytes, at, mark) else {
            at += 1;
            continue;
        };
        if number > after {
            found.insert(number, body);
        }
        at += HEAD + body.len();
    }
    found
}

/// Returns the number and the body of the record at this offset, if it is intact.
fn record(bytes: &[u8], at: usize, mark: [u8; 8]) -> Option<(u64, &[u8])> {
    let (head, rest) = bytes.get(at..)?.split_first_chunk::<HEAD>()?;
    let number = u64::from_le_bytes(head[8..16].try_into().ok()?);
    let length = u32::from_le_bytes(head[16..20].try_into().ok()?);
    let crc = u32::from_le_bytes(head[20..].try_into().ok()?);
    let body = rest.get(..usize::try_from(length).ok()?)?;
    (head[..8] == mark && checksum(&number.to_le_bytes(), body) == crc).then_some((number, body))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use bytes::Bytes;
    use redb::backends::InMemoryBackend;

    use super::*;

    const MARK: [u8; 8] = *b"\x91unknown";

    fn one(index: u64, bytes: usize) -> LogChangesV1 {
        let entries = vec![(index, Bytes::from(vec![index as u8; bytes]))];
        LogChangesV1 { entries, ..LogChangesV1::default() }
    }

    fn file() -> SharedBackend {
        SharedBackend(Arc::new(InMemoryBackend::new()))
    }

    fn open(file: &SharedBackend, after: u64) -> Result<(Vec<u64>, u64), JournalError> {
        let (_, all, last) = Journal::open(file.clone(), MARK, after)?;
        Ok((all.entries.iter().map(|(index, _)| *index).collect(), last))
    }

    #[test]
    fn commits_are_replayed_until_redb_has_them() {
        let file = file();
        let mut journal = Journal::create(file.clone(), MARK, 1_000).expect("made");
        assert_eq!(open(&file, 6).expect("opens"), (vec![], 6));
        assert!(!journal.fits(&one(7, 500)));
        // Each half has space for two commits.
        for numbers in [7..=8, 9..=10] {
            for number in numbers {
                assert!(journal.append(number, &one(number, 200)).expect("written"));
            }
            assert!(!journal.append(11, &one(11, 200)).expect("no space"));
            journal.switch();
        }
        assert_eq!(open(&file, 6).expect("opens"), (vec![7, 8, 9, 10], 10));
        // redb already contains the first half, or both.
        assert_eq!(open(&file, 8).expect("opens"), (vec![9, 10], 10));
        assert_eq!(open(&file, 10).expect("opens"), (vec![], 10));
        // The next commit overwrites the beginning of the first half.
        assert!(journal.append(11, &one(11, 20)).expect("written"));
        assert_eq!(open(&file, 8).expect("opens"), (vec![9, 10, 11], 11));
        // redb has rolled back the transaction with the commits 7 and 8, so commit 7 is lost.
        assert!(matches!(open(&file, 6), Err(JournalError::Hole { missing: 7, found: 8 })));
    }

    #[test]
    fn the_undivided_journal_of_an_older_release_is_replayed() {
        let file = file();
        let mut journal = Journal::create(file.clone(), MARK, 1_000).expect("made");
        journal.free.end = 1_000;
        for number in 7..=10 {
            assert!(journal.append(number, &one(number, 200)).expect("written"));
        }
        assert_eq!(open(&file, 6).expect("opens"), (vec![7, 8, 9, 10], 10));
    }

    #[test]
    fn an_incomplete_last_commit_is_ignored_and_a_gap_is_damage() {
        let file = file();
        let mut journal = Journal::create(file.clone(), MARK, 4_096).expect("made");
        let mut ends = vec![journal.free.start];
        for number in 1..=5 {
            assert!(journal.append(number, &one(number, 100)).expect("written"));
            ends.push(journal.free.start);
        }
        let mut whole = vec![0; 4_096];
        file.read(0, &mut whole).expect("readable");
        for bit in 0..(ends[5] as usize + 64) * 8 {
            let mut bad = whole.clone();
            bad[bit / 8] ^= 1 << (bit % 8);
            file.write(0, &bad).expect("written");
            match (open(&file, 0), (bit / 8) as u64) {
                (Err(JournalError::Foreign), at) => assert!(at < ends[0]),
                (Err(JournalError::Hole { missing, .. }), at) => {
                    assert!((ends[missing as usize - 1]..ends[missing as usize]).contains(&at));
                }
                (Ok((_, 4)), at) => assert!((ends[4]..ends[5]).contains(&at), "{at}"),
                (Ok((_, 5)), at) => assert!(at >= ends[5]),
                (other, at) => panic!("byte {at}: {other:?}"),
            }
        }
    }

    #[test]
    fn client_data_is_not_mistaken_for_a_journal_record() {
        let file = file();
        let forged = |mark: [u8; 8]| {
            let other = self::file();
            let mut journal = Journal::create(other.clone(), mark, 512).expect("made");
            assert!(journal.append(2, &one(2, 10)).expect("written"));
            let mut bytes = vec![0; journal.free.start as usize - HEADER];
            other.read(HEADER as u64, &mut bytes).expect("readable");
            bytes
        };
        for (mark, believed) in [([7; 8], false), (MARK, true)] {
            let mut journal = Journal::create(file.clone(), MARK, 4_096).expect("made");
            let entries = vec![(1, Bytes::from(forged(mark)))];
            let changes = LogChangesV1 { entries, ..LogChangesV1::default() };
            assert!(journal.append(1, &changes).expect("written"));
            // Damage the outer record. Its data contains a forged record from a client, which must
            // not be accepted.
            file.write(HEADER as u64 + 8, &[9]).expect("written");
            assert_eq!(open(&file, 0).is_err(), believed);
        }
    }
}
