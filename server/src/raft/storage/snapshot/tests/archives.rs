//! Tests of archives: reading them completely, and rejecting damaged and hostile ones.

use std::io::{self, Write as _};

use super::super::archive::{
    self, ArchiveMeta, ArchiveServers, ArchiveSummary, ChecksumsOnly, RowCounter,
};
use super::*;

fn archive(state: &State) -> Vec<u8> {
    let description = ArchiveMeta {
        version: 1,
        id: "2-5-0".into(),
        index: 5,
        term: 2,
        peers: String::new(),
        configuration: ArchiveServers { servers: Vec::new() },
        configuration_index: 1,
        size: 0,
        datacenter: None,
    };
    let mut out = Vec::new();
    archive::write(&mut out, description, &meta(5), state).expect("written");
    out
}

fn counter() -> RowCounter<impl FnMut(&[u8], u64)> {
    RowCounter::new(|_, _| {})
}

fn refused(bytes: &[u8]) -> String {
    archive::inspect(bytes, counter()).expect_err("refused").to_string()
}

#[test]
fn an_archive_is_read_back_and_counted() {
    let ArchiveSummary { meta, rows, .. } =
        archive::inspect(&archive(&filled(3_000))[..], counter()).expect("whole");
    assert_eq!((meta.version, meta.index, meta.term), (1, 5, 2));
    assert_eq!(rows["KVS"].0, 3_000);
    let sum: u64 = rows.values().map(|(_, bytes)| bytes).sum();
    assert!(rows["KVS"].1 > 3_000_000 && sum <= meta.size, "{rows:?}");
    let empty = archive::inspect(&archive(&State::default())[..], counter()).expect("whole");
    assert!(empty.rows.is_empty());
}

#[test]
fn a_state_file_is_read_with_or_without_its_description() {
    let packed = archive(&filled(10));
    let members = members(&packed);
    let [description, state] = [0, 1].map(|at| members[at].1.as_slice());
    assert!(archive::is_state(state) && !archive::is_state(&packed));
    let size = state.len() as u64;
    let found = archive::inspect_state(state, size, Some(description), counter()).expect("whole");
    assert_eq!((found.meta.id.as_str(), found.rows["KVS"].0), ("2-5-0", 10));
    let found = archive::inspect_state(state, size, None, counter()).expect("whole");
    assert_eq!((found.meta.id.as_str(), found.meta.index, found.meta.size), ("2-5", 5, size));
    let other = archive::inspect_state(state, size + 1, Some(description), counter());
    assert!(other.expect_err("not its description").to_string().contains("bytes, not"));
    assert!(archive::inspect_state(&state[..state.len() - 3], size, None, counter()).is_err());
}

#[test]
fn flipped_bytes_and_truncated_archives_are_rejected() {
    let whole = archive(&filled(3));
    let mut harmless = 0;
    for at in 0..whole.len() {
        // Some bytes of the gzip header do not affect the content. They contain the time, the
        // operating system and the compression flags.
        if (4..10).contains(&at) {
            continue;
        }
        let mut flipped = whole.clone();
        flipped[at] ^= 0x10;
        if archive::inspect(&flipped[..], ChecksumsOnly).is_ok() {
            // The flipped bit makes gzip copy zeros from another position, so the output is the
            // same.
            assert_eq!(members(&flipped), members(&whole), "byte {at} is flipped");
            harmless += 1;
        }
    }
    assert!(harmless < whole.len() / 10, "{harmless} bytes can be flipped");
    for length in 0..whole.len() {
        assert!(archive::inspect(&whole[..length], ChecksumsOnly).is_err(), "cut to {length}");
    }
    assert!(refused(b"").starts_with("failed to decompress snapshot: "));
    assert!(refused(b"no gzip at all, but text").starts_with("failed to decompress snapshot"));
}

#[test]
fn every_beginning_of_an_archive_is_accepted() {
    for (rows, step) in [(3, 1), (200, 97)] {
        let whole = archive(&filled(rows));
        for length in (0..whole.len()).step_by(step).chain([whole.len()]) {
            let checked = archive::check_beginning(&whole[..length]);
            assert!(checked.is_ok(), "{length} of {} bytes: {checked:?}", whole.len());
        }
    }
    assert!(archive::check_beginning(&vec![0; archive::BEGINNING_BYTES]).is_err());
    assert!(archive::check_beginning(&tarred(&[("disk.img", b"x")])).is_err());
}

/// Returns a compressed tar file that contains these files.
fn tarred(members: &[(&str, &[u8])]) -> Vec<u8> {
    let gzip = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    let mut tar = tar::Builder::new(gzip);
    for (name, bytes) in members {
        let mut header = tar::Header::new_ustar();
        // Write the name directly into the header, because the library rejects names that an
        // attacker would use.
        header.as_mut_bytes()[..name.len()].copy_from_slice(name.as_bytes());
        header.set_size(bytes.len() as u64);
        header.set_cksum();
        tar.append(&header, *bytes).expect("in memory");
    }
    tar.into_inner().expect("in memory").finish().expect("in memory")
}

/// Returns the names and contents of the files in an archive.
fn members(archive: &[u8]) -> Vec<(String, Vec<u8>)> {
    let mut tar = tar::Archive::new(flate2::read::GzDecoder::new(archive));
    let entries = tar.entries().expect("a tar");
    entries
        .map(|entry| {
            let mut entry = entry.expect("an entry");
            let name = String::from_utf8_lossy(&entry.path_bytes()).into_owned();
            let mut bytes = Vec::new();
            entry.read_to_end(&mut bytes).expect("in memory");
            (name, bytes)
        })
        .collect()
}

#[test]
fn checksums_may_have_any_place() {
    let whole = members(&archive(&filled(3)));
    for order in [[2, 0, 1], [0, 2, 1]] {
        let packed = tarred(&order.map(|at: usize| (&whole[at].0[..], &whole[at].1[..])));
        archive::inspect(&packed[..], counter()).expect("whole");
        assert!(archive::ArchiveMeta::from_beginning(&packed).is_some());
    }
}

#[test]
fn unexpected_members_and_contents_are_rejected() {
    let whole = members(&archive(&filled(3)));
    let [meta, state, sums] = &whole[..] else { panic!("three members") };
    let member = |(name, bytes): &(String, Vec<u8>)| (name.clone(), bytes.clone());
    let with = |list: Vec<(String, Vec<u8>)>| {
        let list: Vec<(&str, &[u8])> =
            list.iter().map(|(name, bytes)| (&name[..], &bytes[..])).collect();
        refused(&tarred(&list))
    };
    let named = |name: &str, bytes: &[u8]| (name.to_owned(), bytes.to_owned());
    for (list, said) in [
        (vec![], "it ends before meta.json"),
        (vec![member(state), member(meta), member(sums)], "unexpected file \"state.bin\""),
        (vec![named("../../etc/passwd", b"x")], "unexpected file \"../../etc/passwd\""),
        (vec![member(meta), member(state)], "it ends before SHA256SUMS"),
        (
            vec![member(meta), member(state), member(sums), named("more", b"")],
            "unexpected file \"more\"",
        ),
        (vec![named("meta.json", b"{"), member(state), member(sums)], "cannot be parsed"),
        (vec![named("meta.json", &[b' '; 2 << 20])], "more than 1048576 bytes"),
        (
            vec![member(meta), named("state.bin", &vec![0; state.1.len()]), member(sums)],
            "magic number of a snapshot",
        ),
        (vec![member(meta), named("state.bin", b"short"), member(sums)], "has 5 bytes, not"),
        (
            vec![member(meta), member(state), named("SHA256SUMS", b"")],
            "hash check failed for \"meta.json\"",
        ),
    ] {
        let text = with(list);
        assert!(text.contains(said), "{text}, not {said}");
        assert!(text.starts_with("failed to read snapshot file: "), "{text}");
    }
    // Creates a `meta.json` with another version, and matching checksums.
    let text = String::from_utf8_lossy(&meta.1).replace("\"Version\":1", "\"Version\":9");
    assert!(with(vec![named("meta.json", text.as_bytes())]).contains("version 9, not 1"));
}

/// A small archive must not expand to gigabytes before it is rejected.
#[test]
fn a_decompression_bomb_is_rejected_early() {
    struct Zeros(u64);
    impl io::Read for Zeros {
        fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
            let count = self.0.min(out.len() as u64);
            self.0 -= count;
            out[..count as usize].fill(0);
            Ok(count as usize)
        }
    }
    let mut description = members(&archive(&filled(3)))[0].1.clone();
    let huge = 64_u64 << 20;
    let text = String::from_utf8_lossy(&description).into_owned();
    let size = text.rsplit_once("\"Size\":").expect("last").0;
    description = format!("{size}\"Size\":{huge}}}").into_bytes();
    let gzip = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::best());
    let mut tar = tar::Builder::new(gzip);
    let mut header = tar::Header::new_ustar();
    header.set_path("meta.json").expect("short");
    header.set_size(description.len() as u64);
    header.set_cksum();
    tar.append(&header, &description[..]).expect("in memory");
    let mut header = tar::Header::new_ustar();
    header.set_path("state.bin").expect("short");
    header.set_size(huge);
    header.set_cksum();
    tar.append(&header, Zeros(huge)).expect("in memory");
    let bomb = tar.into_inner().expect("in memory").finish().expect("in memory");
    assert!(bomb.len() < 1 << 20);

    /// Counts the bytes that are read from the archive.
    struct Counted<'a>(&'a [u8], &'a std::cell::Cell<usize>);
    impl io::Read for Counted<'_> {
        fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
            let count = io::Read::read(&mut self.0, out)?;
            self.1.set(self.1.get() + count);
            Ok(count)
        }
    }
    let read = std::cell::Cell::new(0);
    let text = archive::inspect(Counted(&bomb, &read), counter()).expect_err("refused").to_string();
    assert!(text.contains("magic number of a snapshot"), "{text}");
    assert!(read.get() <= 64 << 10, "{} of {} bytes were read", read.get(), bomb.len());
    io::sink().write_all(&bomb).expect("nothing fails there");
}
