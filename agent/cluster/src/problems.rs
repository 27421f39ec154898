//! The work of an agent's access to the servers that reports its failures to [`rt::problems`].

use rt::ProblemKind;

/// How long a refused stream counts. gRPC tries again after at most 120 s, plus a fifth.
pub(crate) const REFUSAL_SECONDS: u64 = 150;

/// Reads and writes that wait for the servers. It lapses, because a read that works again may block.
pub static SERVER_REQUESTS: ProblemKind = ProblemKind::new(
    "server-requests",
    "complete its background requests to the servers",
    "Its answers may be outdated. Check the load of the servers, their limits, and the network.",
)
.if_repeated()
.lapsing(15);

/// The last known answers, and the other files for an outage.
pub static OUTAGE_FILES: ProblemKind = ProblemKind::new(
    "outage-files",
    "save what it needs after a restart without servers",
    "Check the free space and the permissions of its data directory.",
);

/// The report of the clients that follow files.
pub static SUBSCRIBERS: ProblemKind = ProblemKind::new(
    "subscribers",
    "report the subscribers of configuration files",
    "Check the permissions of acl.tokens.agent.",
)
.if_repeated()
.lapsing(90);

/// That report has left out files.
pub static SUBSCRIBER_LIMIT: ProblemKind = ProblemKind::new(
    "subscriber-limit",
    "report all subscriptions of configuration files",
    "Spread its clients over more agents. Until then, -wait and -rollout fail for the files that it leaves out.",
)
.at_once();

/// A target of a failover that refuses the caller's token. The subject is the service and the datacenter.
pub static FAILOVER_REFUSED: ProblemKind = ProblemKind::new(
    "failover-refused",
    "read a service in another datacenter",
    "Its callers cannot fail over there. Give their token service:read and node:read in that \
     datacenter. A local token needs the same primary datacenter and default policy in both.",
)
.at_once();

/// A stream of xDS that was refused.
pub static XDS_STREAM: ProblemKind = ProblemKind::new(
    "xds-stream",
    "serve a client of xDS",
    "The client keeps its old addresses. Give it a valid token with service:read and node:read, \
     or let it follow fewer services.",
)
.at_once()
.lapsing(REFUSAL_SECONDS);

/// Changes of instances during an outage. A refused client comes again within its time for a move.
pub static PROVISIONAL_INSTANCES: ProblemKind = ProblemKind::new(
    "provisional-instances",
    "accept further instances without the servers",
    "Bring back a majority of the servers. Until then, new instances are missing from the lists.",
)
.severe()
.at_once()
.lapsing(model::instance::owners::CLIENTS_MOVE_TIME.as_secs());
