//! The work of gossip that reports its failures to [`rt::problems`].

use rt::ProblemKind;

/// The first join, and each later one.
pub static JOIN: ProblemKind = ProblemKind::new(
    "join",
    "join the cluster",
    "Check retry_join, the gossip key, the node's name, and the port 8301 for UDP and TCP.",
)
.with_own_finding();

/// The same between datacenters.
pub static JOIN_WAN: ProblemKind = ProblemKind::new(
    "join-wan",
    "join the servers of other datacenters",
    "Check retry_join_wan, the gossip key, and the port 8302 for UDP and TCP.",
);

/// The file with the members for the next start.
pub static MEMBER_FILE: ProblemKind = ProblemKind::new(
    "member-file",
    "save the list of members",
    "Check the free space and the permissions of its data directory.",
);

/// The upload of the coordinate.
pub static COORDINATE: ProblemKind = ProblemKind::new(
    "coordinate",
    "send its network coordinate to the servers",
    "Give acl.tokens.agent the permission node:write, or set disable_coordinates.",
)
.if_repeated()
.lapsing(60);

/// Datagrams to or from this node get lost, so only pings over TCP keep it in the pool.
pub static DATAGRAMS: ProblemKind = ProblemKind::new(
    "gossip-udp",
    "use gossip over UDP",
    "It learns late of failures and events. Open the port 8301 for UDP, in both directions.",
);

/// The subject is the address of the refused node, or empty if that is this one. A node that has only
/// moved is accepted within seconds, and any other stops trying after a minute.
pub static DUPLICATE_MEMBER: ProblemKind = ProblemKind::new(
    "duplicate-member",
    "tell apart two nodes that claim the same name or id",
    "Find out which machine is the original, and keep its data directory. Stop the other one, and \
     start it with its own node_name and another data_dir.",
)
.if_repeated()
.lapsing(300);

/// The setting `encrypt` has changed, and the old key is still valid. Servers name the members that lack
/// the new one.
pub static KEY_ROTATION: ProblemKind = ProblemKind::new(
    "key-rotation",
    "finish the rotation of the gossip key",
    "The old key is still valid. Give all agents of all datacenters the same key in encrypt, and reload \
     them. See `muster docs operating/encryption#rotate-the-key`.",
)
.severe()
.at_once();

/// The keyring lacks the key of the setting `encrypt`.
pub static OUTDATED_KEY: ProblemKind = ProblemKind::new(
    "outdated-key",
    "use the gossip key of its setting encrypt",
    "Put the key from `muster keyring -list-primary` into the setting, and reload. To change to the key \
     of the setting instead, use `muster keyring -install`, `-use` and `-remove`.",
)
.at_once();

/// The keyring, or the record next to it.
pub static KEY_FILES: ProblemKind = ProblemKind::new(
    "key-files",
    "save a change of its gossip keys",
    "Check the free space and the permissions of its data directory.",
);
