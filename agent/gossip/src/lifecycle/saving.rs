//! Saves the file of known peers, with which the next start finds the cluster.

use std::net::SocketAddr;
use std::time::Duration;

use crate::context::{CoreContext, DriverAction};
use crate::io::peers::{PEERS_MAX, PeersFile};
use crate::join::known::KnownPeers;
use crate::timers::TimerAction;

/// Interval at which the file of known peers is written if something has changed.
const SAVE_EVERY: Duration = Duration::from_secs(60);
/// Delay between the arrival of a new member and the write of the file. One write then covers many
/// new members. The delay is short, because a node may be killed soon after its first start. The
/// file may then be the node's only way back to the cluster.
const SAVE_SOON: Duration = Duration::from_secs(1);

/// State for writing the file of known peers.
#[derive(Debug, Default)]
pub(crate) struct SavedPeers {
    /// The peers that the driver was last asked to write to the file.
    last: Option<PeersFile>,
    /// The peers that the previous run knew, if writing them to disk failed when this run started.
    /// They must still be written.
    pub(crate) unwritten: Option<KnownPeers>,
    /// See [`PeersFile::manual_entries`].
    pub(crate) manual_entries: Vec<String>,
    /// See [`PeersFile::address`].
    pub(crate) address: Option<SocketAddr>,
    next: Duration,
}

impl SavedPeers {
    /// Schedules the first write of the file.
    pub(super) fn start(&mut self, ctx: &mut CoreContext) {
        self.next = ctx.now + SAVE_EVERY;
        ctx.timers.push(self.next, TimerAction::Persist);
    }

    /// Schedules a write of the file soon, because there is a new member.
    pub(super) fn save_soon(&mut self, ctx: &mut CoreContext) {
        if self.next > ctx.now + SAVE_SOON {
            self.next = ctx.now + SAVE_SOON;
            ctx.timers.push(self.next, TimerAction::Persist);
        }
    }

    /// Writes the file if a write is due. Ignores timers that were scheduled earlier for another
    /// time.
    pub(crate) fn on_due(&mut self, ctx: &mut CoreContext) {
        if ctx.now >= self.next {
            self.save(ctx, false);
            self.start(ctx);
        }
    }

    /// Ensures that the next call of [`SavedPeers::save`] writes the file, even if nothing has
    /// changed.
    pub(crate) fn forget_last(&mut self) {
        self.last = None;
    }

    /// Asks the driver to write the file, unless the file is up to date. `left` says whether this
    /// node is leaving on purpose.
    pub(crate) fn save(&mut self, ctx: &mut CoreContext, left: bool) {
        if ctx.config.data_dir.is_none() || (ctx.leaving && !left) {
            return;
        }
        let own = ctx.own();
        let version = ctx.table.get(&own.node).map_or(0, |entry| entry.version());
        let mut known: KnownPeers =
            ctx.table.live_others().map(|entry| entry.id()).take(PEERS_MAX).collect();
        let last = self.last.as_ref();
        if known.is_empty() && !left {
            // No other member is alive, and perhaps none has been since the start. Keep the
            // addresses in the file, because they are the only way back to the cluster.
            let written = last.map(|last| &last.known);
            let Some(earlier) = written.or(self.unwritten.as_ref()) else { return };
            known.clone_from(earlier);
        }
        let generation = own.generation.max(version).max(ctx.seal.epoch());
        // Ignore the coordinate in this comparison. It changes all the time, so it is no reason to
        // write the file.
        let coordinate = last.and_then(|last| last.coordinate);
        let manual_entries = self.manual_entries.clone();
        let address = self.address;
        let mut peers =
            PeersFile { version: 0, generation, left, address, known, manual_entries, coordinate };
        if last != Some(&peers) {
            peers.coordinate = Some(*ctx.rtts.coordinate());
            self.last = Some(peers.clone());
            ctx.effects.push_back(DriverAction::Persist(peers));
        }
    }
}
