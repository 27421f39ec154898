//! Unpacks an archive: a gzip-compressed tar file with `meta.json`, `state.bin` and `SHA256SUMS`.

use std::collections::BTreeMap;
use std::io::{self, BufReader, Read};

use cmdline::input;
use flate2::read::GzDecoder;
use model::text::hex;
use sha2::{Digest as _, Sha256};

use super::state::SnapshotState;

const META: &str = "meta.json";
const STATE: &str = "state.bin";
const SUMS: &str = "SHA256SUMS";

/// Maximum size of `state.bin`. What is copied of it is kept in memory.
const STATE_BYTES_MAX: u64 = 4 << 30;
/// Maximum size of each other file.
const SMALL_BYTES_MAX: u64 = 1 << 20;

pub(super) fn read(archive: impl Read) -> Result<SnapshotState, String> {
    let failed = |error: io::Error| error.to_string();
    let mut tar = tar::Archive::new(GzDecoder::new(archive));
    let mut state = None;
    let mut digests = BTreeMap::new();
    let mut sums = Vec::new();

    // In raw mode, the library reads no extension of unlimited size into memory.
    for entry in tar.entries().map_err(failed)?.raw(true) {
        let entry = entry.map_err(failed)?;
        let name = [META, STATE, SUMS].into_iter().find(|it| entry.path_bytes() == it.as_bytes());
        let name = name.filter(|name| !digests.contains_key(name));
        let name = name.ok_or_else(|| format!("it must hold only {META}, {STATE} and {SUMS}"))?;

        let size = entry.size();
        let mut file = HashingReader { bytes: entry, sha256: Sha256::new() };
        match name {
            STATE if size > STATE_BYTES_MAX => {
                return Err(format!("{STATE} has more than {STATE_BYTES_MAX} bytes"));
            }
            STATE => state = Some(SnapshotState::read(BufReader::new(&mut file))?),
            SUMS => sums = input::read(&mut file, SMALL_BYTES_MAX).map_err(failed)?,
            _ => drop(input::read(&mut file, SMALL_BYTES_MAX).map_err(failed)?),
        }
        digests.insert(name, hex(&file.sha256.finalize()));
    }

    let sums = String::from_utf8_lossy(&sums);
    for name in [META, STATE] {
        let digest = digests.get(name).ok_or_else(|| format!("it has no {name}"))?;
        let line = format!("{digest}  {name}");
        if !sums.lines().any(|said| said == line) {
            return Err(format!("the checksum of {name} is wrong"));
        }
    }
    state.ok_or_else(|| format!("it has no {STATE}"))
}

/// Hashes all that is read through it.
struct HashingReader<R> {
    bytes: R,
    sha256: Sha256,
}

impl<R: Read> Read for HashingReader<R> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        let count = self.bytes.read(out)?;
        self.sha256.update(&out[..count]);
        Ok(count)
    }
}
