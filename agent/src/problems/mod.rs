//! The work of an agent that reports its failures to [`rt::problems`].
//!
//! | module | contents |
//! |---|---|
//! | `process` | the kinds that the binary reports: settings, logs, watches |
//! | `known` | finds the kind that another agent's report names |

mod known;
pub mod process;

use rt::ProblemKind;

pub(crate) use self::known::kind_of;

pub(crate) static CATALOG_SYNC: ProblemKind = ProblemKind::new(
    "catalog-sync",
    "write its node, services or checks to the catalog",
    "Check acl.tokens.agent, and the tokens of its services.",
)
.with_own_finding();

pub(crate) static TEMPLATE: ProblemKind = ProblemKind::new(
    "template",
    "keep the file of a template current",
    "Correct the template, its command or its data.",
)
.with_own_finding();

pub(crate) static REGISTRATION_FILE: ProblemKind = ProblemKind::new(
    "registration-file",
    "save its services and checks",
    "Check the free space and the permissions of its data directory.",
)
.severe();

pub(crate) static REAPING: ProblemKind = ProblemKind::new(
    "service-removal",
    "deregister services that were critical for too long",
    "Check the free space and the permissions of its data directory.",
)
.if_repeated()
.lapsing(90);

pub(crate) static SHARED_CHECK_ID: ProblemKind = ProblemKind::new(
    "shared-check-id",
    "tell checks apart that have the same id",
    "Give each check an id of its own. Until then, a report for a TTL check reaches all with its id.",
)
.at_once();

pub(crate) static ALIAS_CHECK: ProblemKind = ProblemKind::new(
    "alias-check",
    "read the checks that an alias check follows",
    "Check the token of that check, and the servers.",
)
.if_repeated()
.lapsing(90);

pub(crate) static SERVICE_CERTIFICATE: ProblemKind = ProblemKind::new(
    "service-certificate",
    "renew the certificate of a service",
    "Check the servers and `muster connect ca get-config` before the certificate expires.",
);

pub(crate) static GRANTS: ProblemKind = ProblemKind::new(
    "grants",
    "get the grants that prove its registrations during an outage",
    "Remove the cause that the servers name, or set discovery.trust_peers.",
)
.lapsing(300);

pub(crate) static VAULT_TOKEN: ProblemKind = ProblemKind::new(
    "vault-token",
    "get or renew its token for Vault",
    "Check Vault, and the block vault in the settings.",
)
.if_repeated()
.lapsing(90);

pub(crate) static VAULT_SECRET: ProblemKind = ProblemKind::new(
    "vault-secret",
    "read or renew a secret of Vault",
    "Check Vault, and the policy of the agent's token there.",
);

pub(crate) static CONTAINERS: ProblemKind = ProblemKind::new(
    "containers",
    "follow its containers",
    "Start Docker or Podman, and let the agent's user open its socket.",
);

pub(crate) static RECURSORS: ProblemKind = ProblemKind::new(
    "dns-recursors",
    "reach any DNS recursor",
    "Outside names get SERVFAIL. Start a recursor, or correct the setting recursors and reload.",
)
.lapsing(300);

/// A success proves nothing, because UDP reports an error only for every second datagram.
pub(crate) static METRICS: ProblemKind = ProblemKind::new(
    "metrics-push",
    "send its metrics",
    "Start the receiver, or correct its address in the block telemetry.",
)
.if_repeated()
.lapsing(30);

/// Only queries reveal it, and a cached answer says nothing about the token.
pub(crate) static DNS_TOKEN: ProblemKind = ProblemKind::new(
    "dns-token",
    "answer DNS, because the token for it does not exist",
    "Create acl.tokens.dns again, in a cluster from init with `muster init -finish`.",
)
.severe()
.with_own_finding()
.if_repeated()
.lapsing(60);

// A client agent finds the following by examining itself. `doctor` asks servers for the same facts.

pub(crate) static DATA_DIR: ProblemKind = ProblemKind::new(
    "data-dir",
    "use its data directory",
    "Free up space on its disk. If its files were deleted, restart the agent.",
)
.severe()
.at_once();

pub(crate) static CERTIFICATE_LIFETIME: ProblemKind = ProblemKind::new(
    "certificate-lifetime",
    "rely on a certificate, which expires soon or is not valid",
    "Check the clock. Otherwise replace the certificate, and reload the agent.",
)
.with_own_finding()
.at_once();

pub(crate) static FILE_RESERVE: ProblemKind = ProblemKind::new(
    "file-reserve",
    "open many more files",
    "Raise LimitNOFILE of the service, and restart it.",
)
.with_own_finding()
.at_once();

pub(crate) static DIRECT_CONNECTION: ProblemKind = ProblemKind::new(
    "direct-connection",
    "reach all servers without the help of another agent",
    "Open the way to the port 8300 of the servers.",
)
.with_own_finding();

// The leader finds the following in the gossip tag of an agent that cannot send its report.

pub(crate) static TOKEN_REFUSED: ProblemKind = ProblemKind::new(
    "use-token",
    "use its own token, which the servers refuse",
    "Give acl.tokens.agent a token with node:write. In a cluster from init, run `muster init -finish`.",
)
.severe();

pub(crate) static SERVERS_UNREACHABLE: ProblemKind = ProblemKind::new(
    "reach-servers",
    "connect to any server, although gossip reaches them",
    "Check the port 8300 of the servers, and the certificates, the clock and the token of the agent.",
)
.severe();
