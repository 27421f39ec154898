//! Reads the archives of `consul snapshot save`.
//!
//! | module | contents |
//! |---|---|
//! | `archive` | the gzip-compressed tar file around the state, and its checksums |
//! | `packed` | MessagePack as Consul writes it |
//! | `state` | the records of the state, in the form of Consul's HTTP API |
//! | `authority` | `-write-ca-config`: the root certificate with its key |

mod archive;
mod authority;
mod packed;
mod state;
#[cfg(test)]
mod tests;

use std::fs::File;
use std::io::BufReader;
use std::path::Path;

use cmdline::input;

pub(super) use self::authority::write_ca_config;
use self::state::SnapshotState;
use super::records::ConsulSnapshot;

/// First bytes of a gzip file (RFC 1952).
const GZIP_MAGIC: [u8; 2] = [0x1f, 0x8b];

/// Returns the file that `-from` names, or `None` for an address. A mistyped file must not be taken for a host,
/// which would get the token. Nor must the host `consul` be taken for the program of that name.
pub(super) fn named_by(from: &str) -> Option<&Path> {
    let path = Path::new(from);
    let is_spelled_so = from.starts_with(['/', '.']) || from.ends_with(".snap");
    let is_archive = || {
        let beginning = || input::beginning(File::open(path)?, GZIP_MAGIC.len());
        path.is_file() && beginning().is_ok_and(|bytes| bytes == GZIP_MAGIC)
    };
    (!from.contains("://") && (is_spelled_so || is_archive())).then_some(path)
}

/// Reads a whole archive, and verifies its checksums.
pub(super) fn read(path: &Path) -> Result<ConsulSnapshot, String> {
    read_state(path).map(|state| state.snapshot)
}

fn read_state(path: &Path) -> Result<SnapshotState, String> {
    let shown = path.display();
    let file = rt::os::open_input(path).map_err(|error| format!("cannot read {shown}: {error}"))?;
    archive::read(BufReader::new(file))
        .map_err(|why| format!("{shown} is damaged or is not a snapshot of Consul: {why}"))
}

/// Reads any bytes as an archive, and as the records inside one.
#[cfg(any(test, fuzzing))]
#[cfg_attr(not(fuzzing), expect(unreachable_pub, reason = "only fuzzing exports it"))]
pub fn fuzz(bytes: &[u8]) {
    _ = archive::read(bytes);
    _ = SnapshotState::read(&[b"\x81\xa9LastIndex\x01", bytes].concat()[..]);
}
