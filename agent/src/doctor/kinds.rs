//! All kinds of findings. Scripts and the web UI rely on the codes and on the names of the
//! arguments, so these never change. `agent/ui/js/text/findings.js` has the Chinese texts.

use super::finding::FindingLevel::{Failure, Fine, Unknown, Warning};
use super::finding::{FindingKind, FindingLevel};

const fn problem(
    (code, level, subject): (&'static str, FindingLevel, &'static str),
    message: &'static str,
    advice: &'static str,
) -> FindingKind {
    FindingKind { code, level, subject, message, advice }
}

const fn fine(code: &'static str, subject: &'static str, message: &'static str) -> FindingKind {
    problem((code, Fine, subject), message, "")
}

// Findings about the cluster.

pub(super) static NO_SERVERS: FindingKind = problem(
    ("no-servers", Failure, "servers"),
    "No server answers: {error}",
    "Start the servers, and check the network with `muster members`. Until then, only this \
     agent is checked.",
);
pub(super) static NO_SERVERS_UNJOINED: FindingKind = FindingKind {
    advice: "The servers may run. First remove the cause for which this agent cannot join.",
    ..NO_SERVERS
};
pub(super) static CLUSTER_UNKNOWN: FindingKind = problem(
    ("cluster-unknown", Unknown, "servers"),
    "Servers, backups and services were not checked: {reason}",
    "Remove this cause, and try again.",
);
pub(super) static NO_LEADER: FindingKind = problem(
    ("no-leader", Failure, "servers"),
    "The cluster has no leader, so nothing can be changed.",
    "More than half of the voting servers must run with their data, and reach each other. Their logs \
     name the missing ones.",
);
pub(super) static SERVERS_HIDDEN: FindingKind = problem(
    ("servers-hidden", Unknown, "servers"),
    "The servers, their security and their backups were not checked.",
    "Use a token with operator:read.",
);
pub(super) static SERVER_DOWN: FindingKind = problem(
    ("server-down", Warning, "servers"),
    "The server {server} has failed or left.",
    "Start it. If it will not return, run `muster force-leave {server}`.",
);
pub(super) static SERVER_UNKNOWN: FindingKind = problem(
    ("server-unknown", Unknown, "servers"),
    "Disk, settings, keys and snapshots of {server} were not checked: {reason}",
    "Run `muster doctor` on that server, and read its log.",
);
pub(super) static SERVER_BEHIND: FindingKind = problem(
    ("server-behind", Warning, "servers"),
    "The server {server} does not keep up with the leader.",
    "See `muster operator autopilot state`, and check its disk and network.",
);
pub(super) static QUORUM_AT_RISK: FindingKind = problem(
    ("quorum-at-risk", Failure, "servers"),
    "Only {alive} of {voters} voting servers run. If another fails, nothing can be changed.",
    "Start or replace the missing servers now.",
);
pub(super) static FEW_SERVERS: FindingKind = problem(
    ("few-servers", Warning, "servers"),
    "No server may fail, because the number of voters is {voters}.",
    "Run three or five servers.",
);
pub(super) static QUORUM_OK: FindingKind = fine(
    "quorum-ok",
    "servers",
    "There is a leader, and {tolerance} of {voters} voting servers may fail.",
);
pub(super) static MEMBERS_FAILED: FindingKind = problem(
    ("members-failed", Warning, "servers"),
    "Client agents have failed ({count}): {nodes}",
    "Start them. `muster force-leave` removes one that will not return.",
);
pub(super) static GOSSIP_BLOCKED: FindingKind = problem(
    ("gossip-blocked", Warning, "servers"),
    "The agent {node} talks to the servers, but gossip cannot reach it at {address}.",
    "Open this port for UDP and TCP. Until then, only the instances to which the leader can \
     connect get calls. If the address does not lead to that machine, correct advertise_addr.",
);
pub(super) static DISK_FULL: FindingKind = problem(
    ("disk-full", Failure, "disks"),
    "The disk of {server} has only {free} MiB free. A leader with so little refuses writes.",
    "Free up space on the disk of its data directory.",
);
pub(super) static DISK_LOW: FindingKind = problem(
    ("disk-low", Warning, "disks"),
    "The disk of {server} has only {free} MiB free.",
    "Free up space. Writes are refused below {reserve} MiB.",
);
pub(super) static DISK_UNKNOWN: FindingKind = problem(
    ("disk-unknown", Unknown, "disks"),
    "The disk of {server} was not checked: {reason}",
    "Check its data directory.",
);
pub(super) static DISKS_OK: FindingKind =
    fine("disks-ok", "disks", "All servers have enough free space.");
pub(super) static VERSIONS_DIFFER: FindingKind = problem(
    ("versions-differ", Warning, "versions"),
    "Different releases run: {values}",
    "Finish the upgrade.",
);
pub(super) static VERSIONS_OK: FindingKind =
    fine("versions-ok", "versions", "All servers run {version}.");
pub(super) static SETTING_DIFFERS: FindingKind = problem(
    ("setting-differs", Warning, "settings"),
    "The setting {setting} differs: {values}",
    "Give it the same value on these nodes, and restart those that you have changed.",
);
pub(super) static SETTINGS_OK: FindingKind =
    fine("settings-ok", "settings", "The servers agree on their settings.");
pub(super) static DEV_MODE: FindingKind = problem(
    ("dev-mode", Warning, "security"),
    "{nodes} runs with -dev: without encryption, and with its data only in memory.",
    "For production, create a cluster with `muster init`.",
);
pub(super) static ACLS_OFF: FindingKind = problem(
    ("acls-off", Warning, "security"),
    "Access control is off on {nodes}: every client may read and change everything.",
    "Set acl.enabled, with default_policy = \"deny\".",
);
pub(super) static ACLS_ALLOW: FindingKind = problem(
    ("acls-allow", Warning, "security"),
    "On {nodes}, access control allows all that no rule forbids.",
    "Give the clients tokens, then set acl.default_policy = \"deny\".",
);
pub(super) static TLS_INCOMPLETE: FindingKind = problem(
    ("tls-incomplete", Warning, "security"),
    "RPC of {nodes} does not check certificates fully, so any member can pose as a server. These \
     settings are off: {settings}",
    "Turn them on in tls.internal_rpc, as `muster init` does. `muster tls` creates the certificates.",
);
pub(super) static HTTP_EXPOSED: FindingKind = problem(
    ("http-exposed", Warning, "security"),
    "{nodes} accepts plain HTTP from other machines, so tokens can be overheard.",
    "Use HTTPS, and let HTTP listen only on 127.0.0.1.",
);
pub(super) static GOSSIP_PLAIN: FindingKind = problem(
    ("gossip-plain", Warning, "security"),
    "Gossip of {nodes} sends or accepts messages without encryption.",
    "Set encrypt to a key from `muster keygen`, and leave encrypt_verify_incoming and \
     encrypt_verify_outgoing on.",
);
pub(super) static GOSSIP_ROTATION: FindingKind = problem(
    ("gossip-rotation", Warning, "security"),
    "A change of the gossip key is not finished on {nodes}.",
    "See `muster keyring -list`. Use one key everywhere, and remove the others.",
);
pub(super) static AUDIT_OFF: FindingKind = problem(
    ("audit-off", Warning, "security"),
    "No audit log is written on {nodes}.",
    "Set audit.enabled on all servers.",
);
pub(super) static SECURITY_OK: FindingKind = fine(
    "security-ok",
    "security",
    "The servers use access control, TLS, encrypted gossip and an audit log.",
);
pub(super) static CERTIFICATE_INVALID: FindingKind = problem(
    ("certificate-invalid", Failure, "certificates"),
    "The certificate {place} of {nodes} is valid only from {begins} to {ends}.",
    "Check the clock. Otherwise replace it, and reload the agent.",
);
pub(super) static CERTIFICATE_EXPIRES: FindingKind = problem(
    ("certificate-expires", Warning, "certificates"),
    "The certificate {place} of {nodes} expires at {ends}.",
    "Replace it before then, and reload the agent.",
);
pub(super) static SERVICES_ROOT_ENDS: FindingKind = problem(
    ("services-root-ends", Warning, "certificates"),
    "The root certificate of services is valid only until {ends}.",
    "In the primary datacenter, give a new root of your own to `muster connect ca set-config`, or run \
     `muster connect ca rotate`.",
);
pub(super) static SERVICES_ROOT_ENDED: FindingKind =
    FindingKind { level: Failure, ..SERVICES_ROOT_ENDS };
pub(super) static FIRST_ROOT_ENDS: FindingKind = problem(
    ("first-root-ends", Warning, "certificates"),
    "The root that signs the certificates of agents is valid only until {ends}.",
    "In the primary datacenter, give a new certificate with the same key and name to \
     `muster connect ca set-config`. Or give the agents certificate files instead of auto_encrypt.",
);
pub(super) static FIRST_ROOT_ENDED: FindingKind = FindingKind { level: Failure, ..FIRST_ROOT_ENDS };
pub(super) static ROOT_RENEWED: FindingKind = problem(
    ("root-renewed", Warning, "certificates"),
    "The root that signs the certificates of agents was renewed. Programs that trust a copy of it \
     must fetch it again before {ends}.",
    "See `muster docs operating/tls#certificates-from-the-servers`.",
);
/// The previous certificate lasts for years, and nothing can say that all programs have the new one.
pub(super) static ROOT_RENEWED_EARLY: FindingKind = FindingKind { level: Fine, ..ROOT_RENEWED };
pub(super) static CERTIFICATES_OK: FindingKind =
    fine("certificates-ok", "certificates", "No certificate of a server expires soon.");
pub(super) static MASTER_KEY_MISSING: FindingKind = problem(
    ("master-key-missing", Failure, "master keys"),
    "The master key {key} is missing on {nodes}, so secret files cannot be read there.",
    "Add the key to the file in appconfig.master_key_file, and reload these servers.",
);
pub(super) static MASTER_KEYS_OK: FindingKind =
    fine("master-keys-ok", "master keys", "No server lacks a master key.");
pub(super) static BACKUPS_OFF: FindingKind = problem(
    ("backups-off", Warning, "backups"),
    "No snapshots are scheduled.",
    "Set snapshot_schedule on all servers, unless another program runs `muster snapshot save`.",
);
pub(super) static BACKUP_FAILING: FindingKind = problem(
    ("backup-failing", Failure, "backups"),
    "{server} cannot save scheduled snapshots: {error}",
    "Make snapshot_schedule.path a writable folder with free space. Under systemd, see \
     ReadWritePaths.",
);
pub(super) static BACKUP_AWAITS_RESTORE: FindingKind = problem(
    ("backup-awaits-restore", Failure, "backups"),
    "{server} saves no snapshots, because its folder has those of an earlier cluster.",
    "Restore one with `muster snapshot restore`, or move them to another folder.",
);
pub(super) static BACKUP_OLD: FindingKind = problem(
    ("backup-old", Failure, "backups"),
    "The last scheduled snapshot is {age} old, but one is due every {interval}.",
    "Look for \"scheduled snapshot failed\" in the leader's log.",
);
pub(super) static BACKUP_NONE: FindingKind = problem(
    ("backup-none", Warning, "backups"),
    "No scheduled snapshot was found.",
    "If this stays so, look for \"scheduled snapshot failed\" in the leader's log.",
);
pub(super) static BACKUP_EMPTY: FindingKind =
    fine("backup-empty", "backups", "The cluster has no data to save yet.");
pub(super) static BACKUP_OK: FindingKind =
    fine("backup-ok", "backups", "The last scheduled snapshot is {age} old, on {server}.");
pub(super) static OPEN_FILES_HIGH: FindingKind = problem(
    ("open-files-high", Warning, "limits"),
    "{node} has {used} open files, and refuses new HTTP connections at {max}.",
    "Raise LimitNOFILE of its service.",
);
pub(super) static BUDGET_HIGH: FindingKind = problem(
    ("budget-high", Warning, "limits"),
    "The configuration files of the namespace {namespace} use {used} of {max} bytes.",
    "Remove old releases with `muster appconfig prune`, or raise the limit with `muster \
     namespace update`.",
);
pub(super) static LIMIT_HIGH: FindingKind = problem(
    ("limit-high", Warning, "limits"),
    "The limit {limit} is nearly reached: {used} of {max}.",
    "It cannot be raised. Remove what is no longer needed.",
);
pub(super) static LIMITS_OK: FindingKind = fine(
    "limits-ok",
    "limits",
    "No limit of files, namespaces or sessions of ZooKeeper is nearly reached.",
);
pub(super) static SERVICES_DOWN: FindingKind = problem(
    ("services-down", Failure, "services"),
    "Services without a healthy instance in the namespace {namespace} ({count}): {services}",
    "Run `muster doctor -namespace={namespace} SERVICE`.",
);
pub(super) static SERVICES_DEGRADED: FindingKind = problem(
    ("services-degraded", Warning, "services"),
    "Services with unhealthy or mostly drained instances in the namespace {namespace} ({count}): {services}",
    "Run `muster doctor -namespace={namespace} SERVICE`.",
);
pub(super) static SERVICES_OUTDATED: FindingKind = problem(
    ("services-outdated", Unknown, "services"),
    "The health of services may be outdated, because no server with current data has answered.",
    "Try again when the cluster has a leader.",
);
pub(super) static SERVICES_HIDDEN: FindingKind = problem(
    ("services-hidden", Unknown, "services"),
    "Services and syncs that the token may not read were not checked.",
    "Use a token with service:read and node:read in all namespaces.",
);
pub(super) static SERVICES_OK: FindingKind = fine(
    "services-ok",
    "services",
    "All services in all namespaces are healthy, apart from drained instances, and no sync fails.",
);
pub(super) static SYNC_FAILING: FindingKind = problem(
    ("sync-failing", Failure, "syncs"),
    "The sync {sync} fails or has stopped.",
    "`muster sync status` has the reason.",
);
pub(super) static SYNC_INCOMPLETE: FindingKind = problem(
    ("sync-incomplete", Warning, "syncs"),
    "The sync {sync} does not fully succeed.",
    "`muster sync status` has the reason.",
);
pub(super) static AGENT_UNKNOWN: FindingKind = problem(
    ("agent-unknown", Unknown, "agent"),
    "Templates, settings and certificates of this agent were not checked: {reason}",
    "Use a token with agent:read.",
);
pub(super) static AGENT_UNVERIFIED: FindingKind = FindingKind {
    advice: "Read its log, or use the token in acl.tokens.agent_recovery.",
    ..AGENT_UNKNOWN
};
pub(super) static TASK_FAILING: FindingKind = problem(
    ("task-failing", Failure, "tasks"),
    "Since {since}, {node} cannot {action}: {error}",
    "{remedy}",
);
pub(super) static TASK_RETRYING: FindingKind = problem(
    ("task-retrying", Warning, "tasks"),
    "Since {since}, {node} cannot {action}: {error}",
    "{remedy}",
);
pub(super) static AGENTS_FAILING: FindingKind = problem(
    ("agents-failing", Failure, "agents"),
    "An agent cannot {action}. Nodes ({count}): {nodes}",
    "{remedy} The node's log or `muster doctor` there has the error.",
);
pub(super) static AGENTS_RETRYING: FindingKind =
    FindingKind { code: "agents-retrying", level: Warning, ..AGENTS_FAILING };
pub(super) static AGENTS_UNKNOWN: FindingKind = problem(
    ("agents-unknown", Unknown, "agents"),
    "The problems of other agents were not checked: {reason}",
    "Remove this cause, or run `muster doctor` on their machines.",
);
pub(super) static AGENTS_PENDING: FindingKind = problem(
    ("agents-pending", Unknown, "agents"),
    "The leader is new, so the list of the agents' problems is not complete yet.",
    "Try again in 20 seconds, or later with over 1,000 nodes.",
);
pub(super) static AGENTS_TRUNCATED: FindingKind = problem(
    ("agents-truncated", Unknown, "agents"),
    "The agents have more problems than the leader lists.",
    "Solve those that are listed, and try again.",
);
pub(super) static AGENTS_OK: FindingKind =
    fine("agents-ok", "agents", "No client agent reports a problem, of {count}.");
pub(super) static TEMPLATE_FAILING: FindingKind = problem(
    ("template-failing", Failure, "templates"),
    "The template for {file} on {node} is not current: {error}",
    "Correct the template, its command or its data.",
);
pub(super) static TEMPLATES_OK: FindingKind =
    fine("templates-ok", "templates", "No template fails on {node}.");
pub(super) static SERVERS_OUTSIDE: FindingKind = problem(
    ("servers-outside", Failure, "servers"),
    "These servers of {datacenter} run, but are not in its Raft cluster: {servers}",
    "If they have a leader of their own, two clusters have merged in gossip. Keep the data of both, \
     and separate them. The leader's log has other causes.",
);
pub(super) static SERVERS_REMOVED: FindingKind = problem(
    ("servers-removed", Warning, "servers"),
    "These servers have failed or left, and are no longer in Raft: {servers}",
    "Start or replace them. `muster force-leave -prune` forgets one that will not return.",
);
pub(super) static DATACENTER_DOWN: FindingKind = problem(
    ("datacenter-down", Failure, "datacenters"),
    "No server of the datacenter {datacenter} responds: {servers}",
    "Start them, and check the ports 8300 and 8302. `muster force-leave -wan` removes one that \
     will not return.",
);
pub(super) static REMOTE_SERVERS_DOWN: FindingKind = problem(
    ("remote-servers-down", Warning, "datacenters"),
    "Servers of the datacenter {datacenter} have failed: {servers}",
    "Run `muster doctor -datacenter={datacenter}`.",
);
pub(super) static DATACENTER_SILENT: FindingKind = problem(
    ("datacenter-silent", Warning, "datacenters"),
    "The leader of the datacenter {datacenter} does not answer: {error}",
    "Check the port 8300 of its servers, and run `muster doctor` there.",
);
pub(super) static PRIMARY_DISPUTED: FindingKind = problem(
    ("primary-disputed", Failure, "datacenters"),
    "The datacenters do not agree on the primary one, so a revoked token may still work: {values}",
    "If this lasts, give all servers the same primary_datacenter, and restart them.",
);
pub(super) static PRIMARY_SETTING_OLD: FindingKind = problem(
    ("primary-setting-old", Warning, "datacenters"),
    "{primary} has been promoted, but the settings of {datacenter} still make {configured} the \
     primary datacenter.",
    "The promotion counts. Set primary_datacenter to {primary} before the servers next start, or run \
     `muster init -update`.",
);
pub(super) static HANDOVER_UNFINISHED: FindingKind = problem(
    ("handover-unfinished", Failure, "datacenters"),
    "{datacenter} is handing the role of the primary datacenter over to {next}, so tokens and config \
     entries cannot be changed.",
    "Run `muster operator primary promote` in the datacenter that should have the role.",
);
pub(super) static REPLICATION_TOKEN_MISSING: FindingKind = problem(
    ("replication-token-missing", Failure, "datacenters"),
    "The former primary datacenter {datacenter} has no token with which it can copy from the new one.",
    "Run `muster init -finish` with its directory. Or create a token with `muster acl token create \
     -policy-name=global-management`, and run `muster acl set-agent-token replication SECRET` on its servers.",
);
pub(super) static DIFFERENCES_HELD: FindingKind = problem(
    ("differences-held", Warning, "datacenters"),
    "{datacenter} holds back differences from the primary datacenter ({count}): {objects}",
    "List them with `muster operator primary -datacenter={datacenter}`, and choose a side.",
);
// Regions often differ on purpose, so these two must not make every diagnosis fail.
pub(super) static AUTH_METHODS_DIFFER: FindingKind = fine(
    "auth-methods-differ",
    "datacenters",
    "{datacenter} lacks auth methods that another datacenter has, and they are not copied: {names}",
);
pub(super) static NAMESPACES_DIFFER: FindingKind = fine(
    "namespaces-differ",
    "datacenters",
    "{datacenter} lacks namespaces that another datacenter has, and they are not copied: {names}",
);
pub(super) static DATACENTER_DRAINED: FindingKind = problem(
    ("datacenter-drained", Warning, "maintenance"),
    "The datacenter {datacenter} has been drained for {age}. Reason: {reason}",
    "End this with `muster maint -disable -whole-datacenter -datacenter={datacenter}`.",
);
pub(super) static WRONG_GOSSIP_KEY: FindingKind = problem(
    ("wrong-gossip-key", Warning, "security"),
    "Agents with another gossip key have tried to join in the last minute, from: {addresses}",
    "Give them the current key in encrypt, and restart them. If they have it already, delete \
     serf/local.keyring in their data directories first.",
);
pub(super) static CLOCK_DIFFERS: FindingKind = problem(
    ("clock-differs", Warning, "clocks"),
    "The clock of {node} differs from that of {other} by {seconds} s.",
    "Synchronize the clocks. Certificates and tokens begin and end by them.",
);
pub(super) static TOKEN_UNKNOWN: FindingKind = problem(
    ("token-unknown", Failure, "agent"),
    "The token in acl.tokens.{token} of this agent does not exist.",
    "Create it again, in a cluster from init with `muster init -finish`. Or give the agent \
     another one.",
);
pub(super) static DNS_DENIED: FindingKind = problem(
    ("dns-denied", Warning, "dns"),
    "The token of this agent's DNS may not read services or nodes, so callers get NXDOMAIN.",
    "Set acl.tokens.dns to a token with the templated policy builtin/dns. If nothing uses DNS, \
     set ports.dns = -1.",
);
pub(super) static DNS_FAILING: FindingKind = problem(
    ("dns-failing", Failure, "dns"),
    "A query to this agent's DNS has failed: {error}",
    "Check acl.tokens.dns and the port, and read the agent's log.",
);
pub(super) static CATALOG_BEHIND: FindingKind = problem(
    ("catalog-behind", Failure, "agent"),
    "This agent cannot write its node, services or checks to the catalog: {error}",
    "Its log names them. The node needs acl.tokens.agent, and a service the token with which it \
     was registered.",
);
pub(super) static SERVERS_BLOCKED: FindingKind = problem(
    ("servers-blocked", Warning, "agent"),
    "This agent reaches these servers only through another agent: {addresses}",
    "Check the routes and the firewalls between them.",
);
pub(super) static SERVERS_EMPTIED: FindingKind = problem(
    ("servers-emptied", Warning, "servers"),
    "The servers are a new cluster, without the data that this agent has known.",
    "Restore a snapshot with `muster snapshot restore`. Otherwise the agent forgets that data \
     within an hour.",
);
pub(super) static JOIN_FAILING: FindingKind = problem(
    ("join-failing", Failure, "agent"),
    "This agent cannot join the cluster: {error}",
    "Check retry_join, the gossip key, and the port 8301 for UDP and TCP. A cloned machine needs \
     its own node_name and another data_dir.",
);

// Findings about one service.

pub(super) static INSTANCES_UNKNOWN: FindingKind = problem(
    ("instances-unknown", Unknown, "instances"),
    "The instances could not be read: {reason}",
    "Run `muster doctor` without a service.",
);
pub(super) static INSTANCES_OUTDATED: FindingKind = problem(
    ("instances-outdated", Unknown, "instances"),
    "No leader has confirmed this answer, so it may be outdated.",
    "Run `muster doctor` without a service.",
);
pub(super) static INSTANCES_HIDDEN: FindingKind = problem(
    ("instances-hidden", Unknown, "instances"),
    "The token may not read all nodes, and sees no instances on the others.",
    "A caller with this token does not find them either. Give it node:read.",
);
pub(super) static NO_INSTANCES: FindingKind = problem(
    ("no-instances", Failure, "instances"),
    "{service} has no instances in the namespace {namespace}.",
    "Check the name, and that its program has registered it. With ACLs, that needs service:write.",
);
pub(super) static SIMILAR_SERVICE: FindingKind = problem(
    ("similar-service", Warning, "instances"),
    "There is a service with a similar name: {other}",
    "If you mean that one, run `muster doctor {other}`.",
);
pub(super) static NO_QUERY: FindingKind = problem(
    ("no-query", Failure, "queries"),
    "The prepared query {query} cannot be read: {reason}",
    "Compare the name with `muster query list`.",
);
pub(super) static QUERY_TARGET: FindingKind = fine(
    "query-target",
    "queries",
    "The prepared query {query} asks for {service}, and returns this number of instances: {count}.",
);
pub(super) static QUERY_FAILOVER: FindingKind = problem(
    ("query-failover", Warning, "queries"),
    "The prepared query {query} finds no instance of {service} here, and returns those of the \
     datacenter {datacenter}: {count}.",
    "Callers are served. To bring the calls back, repair the local instances.",
);
pub(super) static QUERY_SPILL_OVER: FindingKind = FindingKind {
    message: "The prepared query {query} finds too few usable instances of {service} here, and returns \
              those of {datacenter}. All that it returns: {count}.",
    advice: "Callers are served. To bring the calls back, repair the local instances, or end the \
             drain of this datacenter.",
    ..QUERY_FAILOVER
};
pub(super) static QUERY_EMPTY: FindingKind = problem(
    ("query-empty", Failure, "queries"),
    "The prepared query {query} returns no instance of {service}.",
    "Compare its filters and failover in `muster query get {query}` with the instances.",
);
pub(super) static NO_TAG: FindingKind = problem(
    ("no-tag", Failure, "instances"),
    "No instance of {service} has the tag {tag}, of {all}. Their tags: {tags}",
    "Correct the tag in the caller or in the registration.",
);
pub(super) static NO_DNS_NAME: FindingKind = problem(
    ("no-dns-name", Warning, "dns"),
    "DNS cannot find the service {other}: a name must be one label, without dots and of at most 63 bytes.",
    "Use hyphens in its name, or find it through a prepared query or the HTTP API.",
);
pub(super) static DNS_NO_ANSWER: FindingKind = problem(
    ("dns-no-answer", Failure, "dns"),
    "The DNS of this agent has no record for {name}: {response}",
    "A name has the form [TAG.]SERVICE.service, NODE.node or QUERY.query, and then the domain. An \
     instance needs a valid address, and the token of DNS must be able to read it.",
);
pub(super) static DNS_ANSWERS: FindingKind =
    fine("dns-answers", "dns", "The DNS of this agent has records for {name}.");
pub(super) static MOSTLY_DRAINED: FindingKind = problem(
    ("mostly-drained", Warning, "maintenance"),
    "Most instances of {service} are taken out: {drained} of {all}. Those that get calls: {included}.",
    "End the drains that are no longer needed. `muster maint -list` shows all.",
);
pub(super) static STATUS_SINCE: FindingKind = fine(
    "status-since",
    "history",
    "{instance} on {node} has had the status {status} since {since}.",
);
pub(super) static STATUS_OLDER: FindingKind = fine(
    "status-older",
    "history",
    "{instance} on {node} has had the status {status} at least since {since}.",
);
pub(super) static CHECK_FLAPS: FindingKind = problem(
    ("check-flaps", Warning, "checks"),
    "A check of {instance} on {node} flaps, with {count} changes in the last ten minutes: {check}",
    "`muster catalog history {service}` has the outputs. Repair the instance, or raise \
     failures_before_critical and success_before_passing.",
);
pub(super) static LAST_REMOVED: FindingKind = problem(
    ("last-removed", Warning, "history"),
    "The last instance, {instance} on {node}, was deregistered at {since}: {reason}",
    "`muster catalog history {service}` shows what happened before.",
);
pub(super) static NO_CALLS: FindingKind = problem(
    ("no-calls", Failure, "instances"),
    "No instance of {service} gets calls, of {all}.",
    "Remove one of the reasons below.",
);
pub(super) static GETS_CALLS: FindingKind = fine(
    "gets-calls",
    "instances",
    "Instances that get calls from this caller: {included} of {all}.",
);
pub(super) static CHECK_FAILING: FindingKind = problem(
    ("check-failing", Warning, "checks"),
    "{instance} on {node} fails the check {check}: {output}",
    "Repair the instance, or correct the check.",
);
pub(super) static AGENT_DOWN: FindingKind = problem(
    ("agent-down", Warning, "checks"),
    "{instance} on {node} is left out, because the agent there does not answer.",
    "Start that agent, or look at its machine. `muster members -debug` says what the others saw.",
);
pub(super) static IN_MAINTENANCE: FindingKind = problem(
    ("in-maintenance", Warning, "maintenance"),
    "{instance} on {node} is taken out: {reason}",
    "End this with `muster maint -disable {flags}`.",
);
pub(super) static TAKEN_OUT_ITSELF: FindingKind = problem(
    ("taken-out-itself", Warning, "maintenance"),
    "{instance} on {node} has taken itself out: {reason}",
    "This is no drain. Let its program report that it is up, or let its container continue.",
);
pub(super) static CLIENT_SILENT: FindingKind = problem(
    ("client-silent", Warning, "checks"),
    "{instance} on {node} may be dead: its client is silent, and only removal protection keeps it.",
    "Check that the program runs, and the load balancer and the network between it and its agent.",
);
pub(super) static WEIGHT_ZERO: FindingKind = problem(
    ("weight-zero", Warning, "weight"),
    "{instance} on {node} has the weight 0.",
    "Raise its weight, or remove the override.",
);
pub(super) static BREAKER_OPEN: FindingKind = problem(
    ("breaker-open", Warning, "breakers"),
    "The calls of {instance} on {node} have failed, so this agent's breaker is open.",
    "Repair the instance. It returns after the breaker's pause.",
);
pub(super) static NOT_ROUTED: FindingKind = problem(
    ("not-routed", Warning, "routes"),
    "{instance} on {node} is left out by the route {route}: {reason}.",
    "Compare `muster traffic read {service}` with its metadata. -label gives the caller's labels.",
);
pub(super) static NOT_NEARBY: FindingKind = problem(
    ("not-nearby", Warning, "routes"),
    "{instance} on {node} is too far from the caller.",
    "It gets calls from its own zone, or when too few nearer instances are healthy.",
);
pub(super) static CALLS_FAILED_OVER: FindingKind = problem(
    ("calls-failed-over", Warning, "failover"),
    "Too few local instances of {service} are usable, so {share} of the calls go to {datacenter}. \
     Instances that get them: {count}.",
    "Callers are served. To bring the calls back, repair or add local instances.",
);
pub(super) static CALLS_DRAINED: FindingKind = problem(
    ("calls-drained", Warning, "failover"),
    "This datacenter is drained, so {share} of the calls go to {datacenter}. Instances that get \
     them: {count}.",
    "Callers are served. `muster maint -disable -whole-datacenter` brings the calls back.",
);
pub(super) static CALLS_SHIFTED: FindingKind = fine(
    "calls-shifted",
    "routes",
    "The route {route} sends {share} of the calls to {datacenter}. Instances that get them: {count}.",
);
pub(super) static DRAIN_IGNORED: FindingKind = problem(
    ("drain-ignored", Warning, "failover"),
    "This datacenter is drained, but calls stay here, because {service} has no failover.",
    "Give it a Failover with `muster traffic write`, and no Nearby.Strict.",
);
pub(super) static DRAIN_INCOMPLETE: FindingKind = problem(
    ("drain-incomplete", Warning, "failover"),
    "This datacenter is drained, but calls stay here, because the targets have too few usable \
     instances of {service}.",
    "Add instances there, or lower MinHealthy and MinInstances.",
);
pub(super) static TARGET_OK: FindingKind = fine(
    "target-ok",
    "failover",
    "The target {datacenter} accepts a connection at {address}. Its usable instances: {count}.",
);
pub(super) static TARGET_UNREACHABLE: FindingKind = problem(
    ("target-unreachable", Warning, "failover"),
    "This agent cannot connect to {service} in the target {datacenter}, at {address}: {error}",
    "Callers get such addresses in a failover. Check the routes and firewalls between the \
     datacenters, and translate_wan_addrs.",
);
pub(super) static TARGET_NOT_TRIED: FindingKind = problem(
    ("target-not-tried", Unknown, "failover"),
    "No connection was tried to {service} in the target {datacenter}, at {address}.",
    "The instance needs a port, and a loopback address only if this agent has one too.",
);
pub(super) static TARGET_EMPTY: FindingKind = problem(
    ("target-empty", Warning, "failover"),
    "The target {datacenter} has no instances of {service}.",
    "Register it there in the same namespace, or remove this target from its rules.",
);
pub(super) static TARGET_SKIPPED: FindingKind = fine(
    "target-skipped",
    "failover",
    "The default failover of the namespace skips {datacenter}, which has no instances of {service}.",
);
pub(super) static TARGET_UNUSABLE: FindingKind = problem(
    ("target-unusable", Warning, "failover"),
    "No instance of {service} in the target {datacenter} is usable for this caller, of {all}.",
    "Run `muster doctor -datacenter={datacenter} {service}`.",
);
pub(super) static TARGET_DRAINED: FindingKind = problem(
    ("target-drained", Warning, "failover"),
    "The target {datacenter} is drained, so it gets calls only if no other instance is usable.",
    "`muster maint -list -datacenter={datacenter}` has the reason.",
);
pub(super) static TARGET_SILENT: FindingKind = problem(
    ("target-silent", Warning, "failover"),
    "The target {datacenter} does not answer.",
    "Run `muster doctor` without a service.",
);
pub(super) static TARGET_UNKNOWN: FindingKind = problem(
    ("target-unknown", Warning, "failover"),
    "The target {datacenter} is no known datacenter.",
    "Compare the traffic rules with `muster catalog datacenters`.",
);
pub(super) static TARGET_REFUSES: FindingKind = problem(
    ("target-refuses", Warning, "failover"),
    "The target {datacenter} refuses this token: {reason}",
    "A caller with this token cannot fail over. Give it service:read and node:read in that \
     datacenter.",
);
pub(super) static TARGET_UNREAD: FindingKind = problem(
    ("target-unread", Unknown, "failover"),
    "The target {datacenter} was not checked: {reason}",
    "Run `muster doctor` without a service.",
);
pub(super) static XDS_REJECTED: FindingKind = problem(
    ("xds-rejected", Failure, "xds"),
    "The client {client} has rejected an update of {service}: {reason}",
    "It keeps what it had before. Change the rule or the instance that the reason names, or upgrade \
     the client.",
);
pub(super) static XDS_REFUSED: FindingKind = problem(
    ("xds-refused", Warning, "xds"),
    "The stream of the client {client} was refused: {reason}",
    "It keeps the old addresses of {service}. Correct the token in its bootstrap file.",
);
pub(super) static XDS_UNREACHABLE: FindingKind = problem(
    ("xds-unreachable", Warning, "xds"),
    "Clients of xDS do not get {instance} on {node}, which has no IP address or no port. All such \
     instances: {count}.",
    "Register them with both. gRPC and Envoy accept no host names here.",
);
pub(super) static MORE_INSTANCES: FindingKind = problem(
    ("more-instances", Warning, "instances"),
    "Further instances have such problems: {count}.",
    "`muster traffic explain {service}` lists all.",
);
pub(super) static PROXIES_DOWN: FindingKind = problem(
    ("proxies-down", Failure, "proxies"),
    "No sidecar proxy of {service} is healthy.",
    "Start `muster connect proxy -sidecar-for` next to each instance.",
);
pub(super) static INTENTION_DENIES: FindingKind = problem(
    ("intention-denies", Failure, "intentions"),
    "The proxies of {service} refuse calls from {callers}.",
    "Allow a caller with `muster intention create -replace CALLER {service}`.",
);
pub(super) static INTENTION_LIMITS: FindingKind = problem(
    ("intention-limits", Warning, "intentions"),
    "Intentions deny calls of {service} from {callers}. Only proxies enforce this.",
    "Check one caller with -from, and allow it with `muster intention create -replace CALLER \
     {service}`.",
);
pub(super) static INTENTIONS_UNKNOWN: FindingKind = problem(
    ("intentions-unknown", Unknown, "intentions"),
    "The intentions were not checked: {reason}",
    "Use a token that may read the intentions of {service}.",
);
pub(super) static INTENTIONS_OK: FindingKind =
    fine("intentions-ok", "intentions", "Intentions allow calls from {callers}.");
pub(super) static NAMESAKE_INSTEAD: FindingKind = problem(
    ("namesake-instead", Warning, "namespaces"),
    "There is a service {other} in the namespace {namespace}.",
    "A caller finds only the exact name in its own namespace. Correct the caller or the \
     registration.",
);
pub(super) static NAMESAKE_TOO: FindingKind = fine(
    "namesake-too",
    "namespaces",
    "There is also a service {other} in the namespace {namespace}. Its callers do not find \
     these instances.",
);
pub(super) static NAMESAKES_UNKNOWN: FindingKind = problem(
    ("namesakes-unknown", Unknown, "namespaces"),
    "Other namespaces were not searched: {reason}",
    "Run `muster doctor` without a service.",
);
