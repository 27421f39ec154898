//! The work of a server that reports its failures to [`rt::problems`].

use rt::ProblemKind;

pub(crate) static ACL_REPLICATION: ProblemKind = ProblemKind::new(
    "acl-replication",
    "copy tokens and policies from the primary datacenter",
    "Tokens that were deleted there may still work. Check the way to its servers, and give \
     acl.tokens.replication the permission acl:write.",
)
.severe();

pub(crate) static CONFIG_REPLICATION: ProblemKind = ProblemKind::new(
    "config-replication",
    "copy config entries from the primary datacenter",
    "Check the way to its servers, and the permissions of acl.tokens.replication.",
);

pub(crate) static CA_REPLICATION: ProblemKind = ProblemKind::new(
    "ca-replication",
    "get the certificate authority of services from the primary datacenter",
    "Check the way to its servers, and the permissions of acl.tokens.replication.",
);

pub(crate) static CA_CREATION: ProblemKind = ProblemKind::new(
    "ca-creation",
    "create the certificate authority of services",
    "Check connect.ca_config, and finish an upgrade that has begun.",
);

pub(crate) static CA_RENEWAL: ProblemKind =
    ProblemKind::new("ca-renewal", "renew a root certificate", "Finish an upgrade that has begun.");

pub(crate) static CONFIG_BOOTSTRAP: ProblemKind = ProblemKind::new(
    "config-bootstrap",
    "create a config entry from its settings",
    "Correct config_entries.bootstrap, and reload the server.",
);

pub(crate) static BOOTSTRAP: ProblemKind = ProblemKind::new(
    "bootstrap",
    "create a new cluster",
    "Give all servers the same bootstrap_expect, and check their port 8300.",
);

pub(crate) static OPEN_PORT: ProblemKind = ProblemKind::new(
    "open-port",
    "enforce its ACLs, because nothing protects its RPC port",
    "Give all agents a gossip key, or require certificates. To accept the open port, name the \
     network of the agents in trusted_networks.",
)
.severe()
.at_once();

/// The subject is the address of the agent, which tries again within a minute.
pub(crate) static OTHER_MACHINE: ProblemKind = ProblemKind::new(
    "other-machine",
    "admit agents on other machines, because nothing protects its RPC port",
    "Give all agents a gossip key. Or accept the open port, and name the network of the agents in \
     trusted_networks. Then restart the server.",
)
.severe()
.at_once()
.lapsing(120);

/// The subject is the duty that proposes. Most duties try again within 30 s.
pub(crate) static DRAIN_NOTICES: ProblemKind = ProblemKind::new(
    "drain-notices",
    "tell agents about drains",
    "They learn of them within minutes. Send fewer events through this server.",
)
.if_repeated();

pub(crate) static LEADER_WRITE: ProblemKind = ProblemKind::new(
    "leader-write",
    "store the changes that it makes as the leader",
    "Check the disks of the servers, and the network between them.",
)
.if_repeated()
.lapsing(35);

pub(crate) static RAFT_SERVERS: ProblemKind = ProblemKind::new(
    "raft-servers",
    "change the servers of Raft or their roles",
    "See `muster operator autopilot state`, and check the port 8300 of the servers.",
)
.if_repeated()
.lapsing(25);

/// The subject is the name of the other cluster's server.
pub(crate) static MERGED_CLUSTERS: ProblemKind = ProblemKind::new(
    "merged-clusters",
    "keep its cluster apart from another one",
    "Two clusters have merged in gossip, so agents may read and write in either. Keep the data of \
     both, and separate them: `muster docs operating/members#separate-two-clusters-that-have-merged`.",
)
.severe()
.if_repeated()
.lapsing(25);

pub(crate) static OTHER_LINEAGE: ProblemKind = ProblemKind::new(
    "other-history",
    "form one cluster with all servers",
    "Keep the data of both sides, because either may have the only copy of a write. To let a server join \
     the other side, stop it and run `muster operator raft reset -force`, which moves its data aside. See \
     `muster docs operating/disaster-recovery#servers-with-another-history`.",
)
.severe()
.at_once();

/// The leader compares the states each second while they differ.
pub(crate) static STATES_DIFFER: ProblemKind = ProblemKind::new(
    "states-differ",
    "confirm that all servers have the same data",
    "Save a snapshot of each server with `muster snapshot save -stale`, and keep their data directories. \
     Then run `muster operator raft reset -force` on those whose data is wrong.",
)
.severe()
.at_once()
.lapsing(15);

pub(crate) static LOST_DATA: ProblemKind = ProblemKind::new(
    "lost-data",
    "elect a leader, because too many servers lack their data",
    "Start the missing servers with their old data directories. If these are lost, recover the cluster \
     with peers.json on a server that has the data. Do not empty that server's data directory. See \
     `muster docs operating/disaster-recovery#recovering-from-permanent-loss-of-quorum`.",
)
.severe()
.at_once();

pub(crate) static FIRST_CONTACT: ProblemKind = ProblemKind::new(
    "first-contact",
    "reach the servers with which it should form a cluster",
    "Open the port for RPC, usually 8300, between all servers.",
)
.at_once();

pub(crate) static RAFT_DISK: ProblemKind = ProblemKind::new(
    "raft-disk",
    "write the log or a snapshot of Raft",
    "Free up space on the disk of its data directory.",
)
.severe();

pub(crate) static WAN_POOL: ProblemKind = ProblemKind::new(
    "wan-pool",
    "add a server of its datacenter to the WAN pool",
    "Open the port 8302 between the servers, for UDP and TCP.",
);

pub(crate) static LOGIN_KEYS: ProblemKind = ProblemKind::new(
    "login-keys",
    "read the keys of an auth method's provider",
    "Check the provider, and the URL and the authority in the auth method.",
)
.lapsing(300);

pub(crate) static ERASED_VALUES: ProblemKind = ProblemKind::new(
    "erased-values",
    "remove erased values from the files of Raft",
    "Check the free space and the permissions of its data directory.",
);

pub(crate) static UNDO_FILES: ProblemKind = ProblemKind::new(
    "undo-files",
    "save an undo file or a default snapshot",
    "Free up space in its data directory, or raise undo.disk_max_bytes.",
);

pub(crate) static SNAPSHOTS: ProblemKind = ProblemKind::new(
    "scheduled-snapshots",
    "save scheduled snapshots",
    "Make snapshot_schedule.path a writable folder with free space.",
)
.with_own_finding();

pub(crate) static SNAPSHOT_SWEEP: ProblemKind = ProblemKind::new(
    "snapshot-sweep",
    "delete the files of an interrupted snapshot transfer",
    "Check the permissions of its data directory.",
);

pub(crate) static SILENT_CLIENTS: ProblemKind = ProblemKind::new(
    "silent-clients",
    "hear many clients of Nacos, Eureka or Polaris",
    "Their instances stay for at most ten minutes, and may be dead. Either the programs have lost their \
     way to their agents: check the load balancer and the network. Or many have ended without \
     deregistering, as in a scale-down or a power failure: check that they run.",
)
.at_once();

pub(crate) static DIRECTORY: ProblemKind = ProblemKind::new(
    "directory",
    "ask the LDAP directory of an auth method",
    "Its people cannot sign in. Check the directory, and URLs, CACert, BindDN and BindPassword in the \
     auth method.",
)
.at_once()
.lapsing(300);
