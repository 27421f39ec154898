//! Numbers that a reload changes in the running process.

use model::catalog::protection::HealthyThreshold;
use rt::Tunable;

use super::discovery;
use crate::config::tree::SettingsTree;

/// Numbers that a reload changes in the running process. Clones share the values.
#[derive(Debug, Clone)]
pub(crate) struct Tunables {
    pub(super) raft_snapshot_threshold: Tunable,
    pub(super) raft_trailing_logs: Tunable,
    /// `discovery.protection_threshold`, in millionths.
    pub(super) protection_threshold: Tunable,
}

impl Tunables {
    pub(super) fn read(tree: &SettingsTree) -> Result<Self, String> {
        let number = |path, default| {
            Ok::<_, String>(Tunable::new(tree.positive_or_default(path, default)? as u64))
        };
        Ok(Self {
            raft_snapshot_threshold: number("raft_snapshot_threshold", 100_000)?,
            raft_trailing_logs: number("raft_trailing_logs", 20_000)?,
            protection_threshold: Tunable::new(discovery::protection_threshold(tree)?.millionths()),
        })
    }

    pub(super) fn protection_threshold(&self) -> HealthyThreshold {
        HealthyThreshold::from_millionths(self.protection_threshold.get())
    }

    /// Takes over the values of a new configuration.
    pub(crate) fn adopt(&self, new: &Self) {
        for (old, new) in [
            (&self.raft_snapshot_threshold, &new.raft_snapshot_threshold),
            (&self.raft_trailing_logs, &new.raft_trailing_logs),
            (&self.protection_threshold, &new.protection_threshold),
        ] {
            old.set(new.get());
        }
    }
}
