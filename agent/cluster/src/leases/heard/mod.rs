//! The agent that hears the client of an instance speaks for it during an outage. It tells its peers
//! which instances run and which have fallen silent, and writes back those that have expired.
//!
//! | module | contents |
//! |---|---|
//! | `lease` | the state of one lease (no I/O) |
//! | `table` | all leases, and what peers and the disk get of them (no I/O) |
//! | `follower` | the requests to the servers for one service |

mod follower;
mod lease;
mod table;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{Semaphore, watch};
use tokio::time::{Instant, sleep};

pub use self::lease::override_edits;
pub(super) use self::table::{HeardLeases, SavedLease};

use self::follower::ServiceFollower;
use self::lease::OutageTimes;
use super::offers::{InstanceOffers, OutageInstances};
use super::partition::PartitionRisk;
use crate::merge::DiscoveryMode;

/// Time between two looks at the leases.
const LOOK: Duration = Duration::from_secs(1);

/// After a longer time between two looks, the process was suspended and has missed heartbeats.
const SUSPENDED: Duration = Duration::from_secs(4);

/// Maximum number of services that have a blocking read.
const BLOCKING_MAX: usize = 256;

/// Gives the leases the time and the mode, and starts the task of each service.
pub(super) async fn run(offers: Arc<InstanceOffers>, risk: watch::Receiver<PartitionRisk>) {
    let (keeper, blocking) = (&offers.writer.keeper, Arc::new(Semaphore::new(BLOCKING_MAX)));
    let (mut modes, mut looked) = (offers.source.peers.modes(), keeper.clock.now());
    loop {
        let (now, mode) = (keeper.clock.now(), *modes.borrow_and_update());
        let is_doubtful = *risk.borrow() != PartitionRisk::Unlikely || now - looked > SUSPENDED;
        let has_leader = keeper.backend.link().leader_known;
        let awaits_restore = mode == DiscoveryMode::Returning && offers.awaits_restore();
        looked = now;
        let (added, is_empty) = offers.change(|it| {
            let outage = match (mode, it.heard.outage) {
                (DiscoveryMode::Outage, old) => {
                    let new = OutageTimes::new(now);
                    let times = old.filter(|old| old.end.is_none()).unwrap_or(new);
                    Some(OutageTimes { doubt: is_doubtful.then_some(now).or(times.doubt), ..times })
                }
                (DiscoveryMode::Returning, old) => {
                    let old = old.unwrap_or(OutageTimes::new(now));
                    let end = old.end.filter(|_| !awaits_restore).or(Some(now));
                    Some(OutageTimes { end, awaits_restore, ..old })
                }
                // An agent that restarts during an outage begins in this mode.
                (DiscoveryMode::Normal, old) => old.filter(|_| !has_leader),
            };
            it.heard.on_time(now, outage);
            if is_doubtful {
                keep_successors(it, now);
            }
            let is_empty = it.heard.services.is_empty() && outage.is_none();
            (std::mem::take(&mut it.heard.added), is_empty)
        });
        for (service, versions) in added {
            let (offers, blocking) = (Arc::clone(&offers), Arc::clone(&blocking));
            let follower = ServiceFollower { offers, service, blocking };
            keeper.tasks.spawn_until_stop("heard service", follower.run(versions));
        }
        tokio::select! {
            _ = modes.changed() => {}
            () = offers.new_service.notified(), if is_empty => {}
            () = sleep(LOOK), if !is_empty => {}
        }
    }
}

/// Keeps the restored registrations whose services wait for a removal. A server that restarts without
/// a leader cannot check tokens, so it misses their heartbeats.
fn keep_successors(OutageInstances { heard, provisional, .. }: &mut OutageInstances, now: Instant) {
    for (service, leases) in heard.unheard() {
        if provisional.has_unwritten_removal(service) {
            leases.into_iter().for_each(|lease| _ = provisional.renew(service, lease, now));
        }
    }
}
