//! Settings of a run: number of servers, duration and faults.

use std::time::Duration;

#[cfg(doc)]
use crate::run;

/// Settings of one run. Equal scenarios produce equal traces. See [`run()`].
#[derive(Debug, Clone)]
pub struct Scenario {
    /// Seed of all random decisions.
    pub seed: u64,
    /// Number of servers in the first configuration.
    pub voters: u8,
    /// Number of servers that join later.
    pub spares: u8,
    /// How long faults are injected.
    pub chaos: Duration,
    /// Number of clients that read and write.
    pub clients: usize,
    /// Number of clients that save and restore archives. If there are any, an archive is also
    /// restored after the faults are repaired.
    pub restorers: usize,
    /// Number of clients that change configuration files. As many others follow these files.
    pub publishers: usize,
    /// Whether clients also use transactions on ranges, the history, client leases and lock queues.
    pub has_revisions: bool,
    /// Whether the servers create a root certificate, by which agents recognise the cluster. Its key
    /// comes from the system's random source, so the same seed does not produce the same bytes.
    pub has_authority: bool,
    /// Whether servers return from older images of their disks. This replaces all clients and faults.
    pub has_images: bool,
    /// Number of clients of ZooKeeper's protocol.
    pub zookeeper_clients: usize,
    /// Minimum and maximum pause of a client between requests, in milliseconds.
    pub think_ms: (u64, u64),
    /// Number of entries after which a snapshot is taken.
    pub snapshot_every: u64,
    /// Number of entries that are kept although a snapshot covers them.
    pub trailing: u64,
    /// Minimum and maximum pause between faults, in milliseconds.
    pub pause_ms: (u64, u64),
    /// Maximum deviation of a clock, in microseconds per second.
    ///
    /// Up to a deviation of 66,000, a leader's lease expires before another server can be elected.
    /// The lease is 175 ms, whatever the multiplier of the timeouts is. Measured by the slowest clock, it is
    /// still shorter than the shortest election timeout (200 ms) measured by the fastest clock.
    pub drift_ppm: i64,
    /// Highest `raft_multiplier`. Each server draws its own multiplier whenever it starts.
    pub multiplier_max: u32,
    /// Relative probability of each fault.
    pub faults: Faults,
    /// A fixed sequence of faults, which replaces `faults`, `pause_ms` and `chaos`.
    pub script: Option<FaultScript>,
    /// A deliberate bug that the run should find.
    pub bug: Option<server::planted::Bug>,
    /// Like `bug`, in the adapter for ZooKeeper.
    pub zookeeper_bug: Option<zookeeper_core::planted::Bug>,
}

/// A fixed sequence of faults, with checks of its own.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FaultScript {
    /// See [`Scenario::laggards`].
    Laggards,
    /// See [`Scenario::slow_disks`].
    SlowDisks,
    /// See [`Scenario::slow_followers`].
    SlowFollowers,
    /// See [`Scenario::wrong_mtu`].
    WrongMtu,
}

/// Relative probability of each fault. A fault with probability 0 never happens.
#[derive(Debug, Clone, Copy, Default)]
pub struct Faults {
    /// A server is cut off from all others, in both directions.
    pub isolate: u64,
    /// The messages from one server to another are lost, but not those in the opposite direction.
    pub one_way: u64,
    /// The servers are split into two halves.
    pub split: u64,
    /// All links between servers are restored. Messages are no longer lost, duplicated or delayed
    /// for long.
    pub heal: u64,
    /// Messages are lost, delayed or duplicated.
    pub weather: u64,
    /// All connections between two servers break.
    pub breaks: u64,
    /// A server crashes and starts again later.
    pub crash: u64,
    /// A server crashes and starts again within milliseconds.
    pub bounce: u64,
    /// A server crashes during a commit.
    pub fuse: u64,
    /// A sync of the log fails.
    pub sync: u64,
    /// A disk is slow for a while.
    pub slow: u64,
    /// All servers crash at once.
    pub blackout: u64,
    /// Leadership is transferred.
    pub transfer: u64,
    /// A server takes a snapshot and purges its log.
    pub snapshot: u64,
    /// A server is removed from the Raft configuration. Gossip still lists the server, so the
    /// leader adds the server again.
    pub remove: u64,
    /// Gossip reports a running server as failed.
    pub suspect: u64,
    /// The leader is cut off from one follower, and the other followers restart. They must not vote
    /// before the lease that they granted to the leader has expired. Clients do not write during
    /// this fault.
    pub usurp: u64,
    /// The sync of a file other than the log fails.
    pub file_sync: u64,
    /// A server's disk is full for files other than the log, for a while.
    pub full: u64,
    /// A server crashes, and crashes again while it starts.
    pub stumble: u64,
    /// A server crashes while it writes a snapshot.
    pub dump: u64,
    /// A server falls behind, and crashes while it receives a snapshot.
    pub lag: u64,
    /// A process is paused for a while, at any point.
    pub pause: u64,
    /// The leader's process is paused until another server leads. Then clients write to the new
    /// leader and read from the old one.
    pub doze: u64,
    /// A server is lost for good and replaced by a new one.
    pub replace: u64,
    /// A server loses its disk and comes back with the same id. This fault is never used together
    /// with faults in which other servers lose data.
    pub wipe: u64,
    /// A server runs for a while with its id, but with the disk that it had in another cluster.
    pub stranger: u64,
    /// The streams to a server have little bandwidth or a long delay for a while. Heartbeats pass.
    pub slow_link: u64,
    /// Only the large packets to a server are lost for a while.
    pub large_lost: u64,
    /// Each flush takes a second on all servers for a while.
    pub slow_disks: u64,
}

impl Faults {
    /// All faults except `wipe`, `stranger` and those that [`Scenario::general`] adds. A change of this mix changes
    /// which seeds find the planted bugs.
    pub const ALL: Faults = Faults {
        isolate: 8,
        one_way: 8,
        split: 5,
        heal: 14,
        weather: 8,
        breaks: 6,
        crash: 12,
        bounce: 5,
        fuse: 6,
        sync: 3,
        slow: 5,
        blackout: 1,
        transfer: 6,
        snapshot: 8,
        remove: 2,
        suspect: 2,
        usurp: 3,
        file_sync: 3,
        full: 3,
        stumble: 5,
        dump: 6,
        lag: 4,
        pause: 8,
        doze: 3,
        replace: 2,
        wipe: 0,
        stranger: 0,
        slow_link: 0,
        large_lost: 0,
        slow_disks: 0,
    };

    /// No faults. Scenarios with only a few faults start from this value.
    pub const NONE: Faults = Faults {
        isolate: 0,
        one_way: 0,
        split: 0,
        heal: 0,
        weather: 0,
        breaks: 0,
        crash: 0,
        bounce: 0,
        fuse: 0,
        sync: 0,
        slow: 0,
        blackout: 0,
        transfer: 0,
        snapshot: 0,
        remove: 0,
        suspect: 0,
        usurp: 0,
        file_sync: 0,
        full: 0,
        stumble: 0,
        dump: 0,
        lag: 0,
        pause: 0,
        doze: 0,
        replace: 0,
        wipe: 0,
        stranger: 0,
        slow_link: 0,
        large_lost: 0,
        slow_disks: 0,
    };
}

impl Scenario {
    /// Creates a scenario with three or five servers and all faults of [`Faults::ALL`].
    pub fn new(seed: u64) -> Self {
        let (voters, spares) = match seed % 4 {
            0 => (5, 0),
            1 => (3, 2),
            _ => (3, 0),
        };
        Self {
            seed,
            voters,
            spares,
            chaos: Duration::from_secs(40),
            clients: 5,
            restorers: 0,
            publishers: 0,
            has_revisions: false,
            has_authority: false,
            has_images: false,
            zookeeper_clients: 0,
            think_ms: (0, 120),
            snapshot_every: 20 + seed % 7 * 40,
            trailing: seed % 5 * 25,
            pause_ms: (50, 1_500),
            drift_ppm: if seed.is_multiple_of(2) { 60_000 } else { 0 },
            multiplier_max: if seed.is_multiple_of(3) { 5 } else { 1 },
            faults: Faults::ALL,
            script: None,
            bug: None,
            zookeeper_bug: None,
        }
    }

    /// Like [`Self::new`], but also with slow links, lost large packets and slow disks on all servers.
    pub fn general(seed: u64) -> Self {
        let faults = Faults { slow_link: 6, large_lost: 4, slow_disks: 2, ..Faults::ALL };
        Self { faults, ..Self::new(seed) }
    }

    /// Creates a scenario in which followers hear a stable leader, but get its log late or not at all.
    pub fn laggards(seed: u64) -> Self {
        Self::scripted(seed, FaultScript::Laggards)
    }

    /// Creates a scenario in which each flush takes a second on all servers for more than 70 s, and the
    /// leader crashes. All servers have the shortest timeouts.
    pub fn slow_disks(seed: u64) -> Self {
        Self { multiplier_max: 1, ..Self::scripted(seed, FaultScript::SlowDisks) }
    }

    /// Like [`Self::slow_disks`], but the leader's disk stays fast.
    pub fn slow_followers(seed: u64) -> Self {
        Self { multiplier_max: 1, ..Self::scripted(seed, FaultScript::SlowFollowers) }
    }

    /// Creates a scenario in which large packets are lost: first those of the leader, then all.
    pub fn wrong_mtu(seed: u64) -> Self {
        Self { multiplier_max: 1, ..Self::scripted(seed, FaultScript::WrongMtu) }
    }

    fn scripted(seed: u64, script: FaultScript) -> Self {
        Self {
            voters: if seed % 3 == 2 { 5 } else { 3 },
            spares: 0,
            clients: 2,
            faults: Faults::NONE,
            script: Some(script),
            ..Self::new(seed)
        }
    }

    /// Like [`Self::new`], but with additional clients that save and restore archives.
    pub fn restores(seed: u64) -> Self {
        Self { restorers: 2, ..Self::new(seed) }
    }

    /// Like [`Self::new`], but shorter, and with clients of configuration files.
    pub fn releases(seed: u64) -> Self {
        Self { chaos: Duration::from_secs(20), clients: 1, publishers: 2, ..Self::new(seed) }
    }

    /// Like [`Self::new`], but shorter, and with clients that behave like those of etcd.
    pub fn revisions(seed: u64) -> Self {
        Self { chaos: Duration::from_secs(20), has_revisions: true, ..Self::new(seed) }
    }

    /// Like [`Self::new`], but shorter, and with clients of ZooKeeper's protocol. These cannot stop
    /// writing, as the fault `usurp` requires.
    pub fn zookeeper(seed: u64) -> Self {
        let (chaos, faults) = (Duration::from_secs(25), Faults { usurp: 0, ..Faults::ALL });
        Self { chaos, faults, clients: 1, zookeeper_clients: 8, ..Self::new(seed) }
    }

    /// Like [`Self::new`], but shorter, and with writes that follow each other so closely that the
    /// leader collects entries for followers that the majority does not need.
    pub fn busy(seed: u64) -> Self {
        Self {
            chaos: Duration::from_secs(6),
            clients: 8,
            think_ms: (0, 2),
            pause_ms: (50, 800),
            ..Self::new(seed)
        }
    }

    /// Creates a scenario in which all servers crash at once, often while their disks are slow.
    pub fn blackouts(seed: u64) -> Self {
        Self {
            pause_ms: (50, 600),
            faults: Faults { slow: 6, blackout: 1, ..Faults::NONE },
            ..Self::new(seed)
        }
    }

    /// Creates a scenario in which leaders are paused until another server leads.
    pub fn dozers(seed: u64) -> Self {
        Self {
            chaos: Duration::from_secs(20),
            clients: 2,
            faults: Faults { doze: 1, ..Faults::NONE },
            ..Self::new(seed)
        }
    }

    /// Like [`Self::dozers`], but with three servers whose timeouts differ widely. Restarts change
    /// the timeouts, and transfers of leadership make servers with long timeouts lead.
    pub fn multipliers(seed: u64) -> Self {
        Self {
            voters: 3,
            spares: 0,
            chaos: Duration::from_secs(40),
            multiplier_max: 10,
            faults: Faults { doze: 3, transfer: 3, bounce: 2, ..Faults::NONE },
            ..Self::dozers(seed)
        }
    }

    /// Creates a scenario with frequent snapshots, and with crashes while snapshots are written and
    /// received.
    pub fn snapshots(seed: u64) -> Self {
        let faults = Faults {
            heal: 2,
            crash: 2,
            bounce: 2,
            fuse: 4,
            file_sync: 2,
            full: 2,
            slow: 1,
            blackout: 2,
            snapshot: 4,
            stumble: 4,
            dump: 6,
            lag: 4,
            ..Faults::NONE
        };
        Self { snapshot_every: 20, faults, ..Self::new(seed) }
    }

    /// Creates a scenario in which servers lose their disks but keep their ids, while other servers
    /// are behind.
    pub fn wipes(seed: u64) -> Self {
        let faults = Faults {
            isolate: 6,
            split: 2,
            heal: 4,
            crash: 6,
            blackout: 1,
            snapshot: 2,
            wipe: 6,
            ..Faults::NONE
        };
        Self { voters: 3, spares: 0, faults, ..Self::new(seed) }
    }

    /// Creates a scenario in which servers return with the data of another lineage, among faults that
    /// make the cluster depend on their votes.
    pub fn strangers(seed: u64) -> Self {
        let faults = Faults {
            isolate: 3,
            heal: 4,
            crash: 3,
            transfer: 3,
            snapshot: 2,
            remove: 1,
            stranger: 8,
            ..Faults::NONE
        };
        Self { spares: 0, chaos: Duration::from_secs(25), faults, ..Self::new(seed) }
    }

    /// Creates a scenario in which servers return from older images of their disks. With three of four
    /// seeds, they are a majority.
    pub fn images(seed: u64) -> Self {
        Self { has_images: true, spares: 0, ..Self::new(seed) }
    }

    /// Creates a scenario with three servers and many clients that read. One follower campaigns
    /// against a running leader.
    pub fn usurpers(seed: u64) -> Self {
        Self {
            voters: 3,
            spares: 0,
            clients: 12,
            think_ms: (0, 8),
            pause_ms: (10, 200),
            faults: Faults { usurp: 1, ..Faults::NONE },
            ..Self::new(seed)
        }
    }

    /// Returns whether the disks of all servers become slow at once.
    pub(crate) fn has_slow_disks(&self) -> bool {
        matches!(self.script, Some(FaultScript::SlowDisks | FaultScript::SlowFollowers))
            || self.faults.slow_disks > 0
    }

    /// Returns whether links become slow or lose large packets.
    pub(crate) fn has_link_faults(&self) -> bool {
        matches!(self.script, Some(FaultScript::Laggards | FaultScript::WrongMtu))
            || self.faults.slow_link > 0
            || self.faults.large_lost > 0
    }
}
