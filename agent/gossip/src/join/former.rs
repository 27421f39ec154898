//! The members of a run that has left the cluster, as a stop with SIGTERM does by default.
//!
//! They are the only way back while the servers are down. But the node may have left in order to join
//! another cluster, and would then merge the two. So it uses them only if `retry_join` is unchanged.

use std::net::SocketAddr;
use std::path::PathBuf;

/// The members of the last run, if that run has left.
#[derive(Debug, Clone, Default)]
pub(crate) struct FormerMembers {
    /// `None` unless the last run has left.
    pub(crate) addresses: Option<Vec<SocketAddr>>,
    /// The file with a hash of the last run's entries of `retry_join`.
    pub(crate) path: Option<PathBuf>,
}

impl FormerMembers {
    /// Returns the members if the last run had the same entries, and records these for the next run.
    pub(super) async fn with_entries(&self, entries: &[String]) -> Vec<SocketAddr> {
        let Some(path) = self.path.clone() else { return Vec::new() };
        // The command line of a program may contain secrets.
        let hash = crc32fast::hash(entries.join("\n").as_bytes()).to_le_bytes();
        let comparing = rt::spawn_blocking(move || {
            let is_same = std::fs::read(&path).is_ok_and(|stored| stored == hash);
            if !is_same && let Err(error) = std::fs::write(&path, hash) {
                tracing::debug!(path = %path.display(), %error, "cannot record the join addresses");
            }
            is_same
        });
        let is_same = comparing.await.unwrap_or(false);
        self.addresses.clone().filter(|_| is_same).unwrap_or_default()
    }
}
