//! The members of a run that has left the cluster, as a stop with SIGTERM does by default.
//!
//! They are the only way back while the servers are down. But the node may have left in order to join
//! another cluster, and would then merge the two. So it uses them only if `retry_join` is unchanged.

use std::path::PathBuf;

use super::known::KnownPeers;

/// The members of the last run, if that run has left.
#[derive(Debug, Clone, Default)]
pub(crate) struct FormerMembers {
    /// `None` unless the last run has left.
    pub(crate) members: Option<KnownPeers>,
    /// The file with the CRC-32 of the last run's entries of `retry_join`. Until a run has joined, the
    /// members follow in JSON.
    pub(crate) path: Option<PathBuf>,
}

impl FormerMembers {
    /// Returns the members if the last run had the same entries. Records both, because this run may end
    /// before it has joined.
    pub(super) async fn with_entries(&self, entries: &[String]) -> KnownPeers {
        let latest = self.members.clone().unwrap_or_default();
        self.replace(entries, |stored| if latest.is_empty() { stored } else { latest }).await
    }

    /// Removes the members from the file, because this run has joined.
    pub(super) async fn forget(&self, entries: &[String]) {
        self.replace(entries, |_| KnownPeers::default()).await;
    }

    /// Changes the members in the file, and returns them. There are none if it was for other entries.
    async fn replace(
        &self,
        entries: &[String],
        change: impl FnOnce(KnownPeers) -> KnownPeers + Send + 'static,
    ) -> KnownPeers {
        let Some(path) = self.path.clone() else { return KnownPeers::default() };
        // The command line of a program may contain secrets.
        let hash = crc32fast::hash(entries.join("\n").as_bytes()).to_le_bytes();
        let replacing = rt::spawn_blocking(move || {
            let old = std::fs::read(&path).unwrap_or_default();
            let stored = old.strip_prefix(&hash).map(decode);
            let members = stored.map(change).unwrap_or_default();
            let mut new = hash.to_vec();
            if !members.is_empty() {
                new.extend(serde_json::to_vec(&members).unwrap_or_default());
            }
            if new != old
                && let Err(error) = rt::disk::replace(&path, &new)
            {
                tracing::debug!(path = %path.display(), %error, "cannot record the join addresses");
            }
            members
        });
        replacing.await.unwrap_or_default()
    }
}

/// Reads the members in the file. Releases up to 0.4.0 wrote only a list of addresses.
fn decode(json: &[u8]) -> KnownPeers {
    match serde_json::from_slice(json) {
        Ok(members) => KnownPeers { members, ..KnownPeers::default() },
        Err(_) => serde_json::from_slice(json).unwrap_or_default(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::members::table::tests::id;

    #[tokio::test]
    async fn members_are_kept_until_a_run_joins_or_has_other_entries() {
        let folder = tempfile::tempdir().expect("a folder");
        let members = KnownPeers::from_iter([id(4, 1)]);
        let none = KnownPeers::default();
        let run = |members| FormerMembers { members, path: Some(folder.path().join("join")) };
        let (killed, left_alone, left) =
            (run(None), run(Some(none.clone())), run(Some(members.clone())));
        let (entries, others) = (["servers".to_owned()], ["other servers".to_owned()]);
        assert_eq!(killed.with_entries(&entries).await, none);
        for former in [&left, &killed, &left_alone] {
            assert_eq!(former.with_entries(&entries).await, members);
        }
        killed.forget(&entries).await;
        assert_eq!(killed.with_entries(&entries).await, none);

        assert_eq!(left.with_entries(&entries).await, members);
        for former in [&left, &killed] {
            assert_eq!(former.with_entries(&others).await, none);
        }
    }

    #[test]
    fn the_addresses_of_an_earlier_release_have_no_ids() {
        let found = decode(br#"["10.0.0.4:8301"]"#);
        assert_eq!(found.members, [([10, 0, 0, 4], 8301).into()]);
        assert!(found.ids.is_empty());
    }
}
