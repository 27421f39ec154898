//! The file with the members that the next start tries to reach.

use std::fs::{self};
use std::io::{self};
use std::net::SocketAddr;
use std::path::Path;

use model::row::CoordinateV1;
use serde::{Deserialize, Serialize};

use crate::config::GossipError;
use crate::join::known::KnownPeers;

/// Version of the file format.
const VERSION: u32 = 1;
/// Maximum size of the file, in bytes. A larger file is not read.
const FILE_MAX: u64 = 16 * 1_024 * 1_024;
/// Maximum number of saved peers. This many are enough to find the cluster again.
pub(crate) const PEERS_MAX: usize = 256;

/// The content of the file of known peers.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub(crate) struct PeersFile {
    /// Version of the file's format. See [`VERSION`].
    pub(crate) version: u32,
    /// The highest number that this node may have used as its generation, record version or
    /// encryption epoch. The next run starts with a higher number.
    pub(crate) generation: u64,
    /// Whether the last run left the cluster on purpose.
    pub(crate) left: bool,
    /// The address at which this node last had other members. A run that was never admitted leaves it as
    /// it is.
    #[serde(default)]
    pub(crate) address: Option<SocketAddr>,
    /// The members that were alive.
    #[serde(flatten)]
    pub(crate) known: KnownPeers,
    /// The addresses from `muster join` that have answered, the newest last.
    #[serde(default)]
    pub(crate) manual_entries: Vec<String>,
    /// Our last network coordinate. Without it, the next run would need minutes to measure the
    /// coordinate again.
    #[serde(default)]
    pub(crate) coordinate: Option<CoordinateV1>,
}

impl PeersFile {
    /// Whether this node may have been a member at another address than this one.
    pub(crate) fn may_have_moved(&self, to: SocketAddr) -> bool {
        self.address.map_or(!self.known.is_empty(), |address| address != to)
    }
}

/// Reads the file of known peers. A missing or damaged file counts as empty, and a damaged one
/// causes a warning. This is safe: the addresses in the file are only hints, and a new generation
/// can be taken from the clock.
pub(crate) fn load(path: &Path) -> Result<PeersFile, GossipError> {
    let fail = |cause| GossipError::Peers { verb: "read", path: path.to_owned(), cause };
    let bytes = match fs::metadata(path) {
        Ok(meta) if meta.len() > FILE_MAX => Vec::new(),
        Ok(_) => fs::read(path).map_err(fail)?,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(PeersFile::default()),
        Err(error) => return Err(fail(error)),
    };
    match serde_json::from_slice::<PeersFile>(&bytes) {
        Ok(peers) if peers.version == VERSION => Ok(peers),
        Ok(peers) => {
            tracing::warn!(path = %path.display(), version = peers.version,
                "the saved list of members is from an incompatible release and is ignored; this \
                 node joins through `retry_join`");
            Ok(PeersFile { generation: peers.generation, ..PeersFile::default() })
        }
        Err(error) => {
            tracing::warn!(path = %path.display(), %error,
                "the saved list of members is damaged and is ignored; this node joins through \
                 `retry_join`");
            Ok(PeersFile::default())
        }
    }
}

/// Replaces the file of known peers.
pub(crate) fn store(path: &Path, peers: &PeersFile) -> Result<(), GossipError> {
    let fail = |cause| GossipError::Peers { verb: "write", path: path.to_owned(), cause };
    write(path, peers).map_err(fail)
}

fn write(path: &Path, peers: &PeersFile) -> io::Result<()> {
    let peers = PeersFile { version: VERSION, ..peers.clone() };
    let folder = path.parent().ok_or(io::ErrorKind::InvalidInput)?;
    rt::os::create_private_folders(folder)?;
    rt::disk::replace(path, &serde_json::to_vec(&peers)?)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::PoolKind;
    use crate::members::table::tests::id;

    #[test]
    fn stored_peers_are_loaded_and_a_damaged_file_counts_as_empty() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = PoolKind::Lan.peers_path(dir.path());
        assert_eq!(load(&path).expect("missing is empty"), PeersFile::default());
        let peers = PeersFile {
            version: VERSION,
            generation: 7,
            left: true,
            address: Some(id(2, 1).addr),
            known: KnownPeers::from_iter([id(1, 1)]),
            manual_entries: vec!["servers.example".to_owned()],
            coordinate: Some(CoordinateV1::default()),
        };
        store(&path, &peers).expect("written");
        assert_eq!(load(&path).expect("read"), peers);
        let elsewhere = "10.9.9.9:8301".parse().expect("an address");
        assert!(peers.may_have_moved(elsewhere) && !peers.may_have_moved(id(2, 1).addr));
        // The format of releases up to 0.4.0 lacks all later fields.
        fs::write(&path, br#"{"version":1,"generation":7,"left":true,"members":["10.0.0.1:1"]}"#)
            .expect("written");
        let known = KnownPeers { members: peers.known.members, ..KnownPeers::default() };
        let old = PeersFile {
            address: None,
            known,
            manual_entries: Vec::new(),
            coordinate: None,
            ..peers
        };
        assert_eq!(load(&path).expect("read"), old);
        assert!(old.may_have_moved(id(2, 1).addr));
        fs::write(&path, b"{").expect("written");
        assert_eq!(load(&path).expect("damaged is empty"), PeersFile::default());
        fs::write(&path, br#"{"version":9,"generation":7,"left":false,"members":[]}"#)
            .expect("written");
        assert_eq!(load(&path).expect("read").generation, 7);
    }

    #[test]
    fn an_error_names_the_path_that_cannot_be_written() {
        let dir = tempfile::tempdir().expect("a directory");
        fs::write(dir.path().join("serf"), b"a file").expect("written");
        let path = PoolKind::Lan.peers_path(dir.path());
        let error = store(&path, &PeersFile::default()).expect_err("serf is a file");
        assert!(error.to_string().contains("local.snapshot"), "{error}");
        assert!(load(&path).is_err());
    }
}
