//! The section of the manual for each kind of finding, as `muster docs` takes it.

/// Returns the topic for a kind: its own, or else that of its subject.
pub(super) fn topic_of(code: &str, subject: &str) -> &'static str {
    match code {
        "no-servers" | "no-leader" | "quorum-at-risk" => "operating/troubleshooting#no-leader",
        "few-servers" => "operating/servers#add-a-server",
        "members-failed" | "agent-down" => "operating/members#states",
        "gossip-blocked" => "operating/failure-detection#a-firewall-in-front-of-gossip",
        "servers-outside" => "operating/members#separate-two-clusters-that-have-merged",
        "servers-emptied" => "operating/backup#restore-into-a-new-cluster",
        "servers-blocked" => "operating/ports#within-the-cluster",
        "dev-mode" => "operating/security#create-a-secure-cluster",
        "acls-off" | "acls-allow" => {
            "operating/access-control#switch-a-running-cluster-to-access-control"
        }
        "tls-incomplete" => "operating/tls#encrypt-rpc",
        "http-exposed" => "operating/tls#https",
        "gossip-plain" => "operating/encryption#in-a-running-cluster",
        "gossip-rotation" | "wrong-gossip-key" => "operating/encryption#rotate-the-key",
        "audit-off" => "operating/audit-log",
        "token-unknown" | "catalog-behind" => "operating/access-control#tokens-of-agents",
        "join-failing" => "operating/troubleshooting#an-agent-does-not-start-or-join",
        "client-silent" => "protocols/instances#removal-protection",
        "datacenter-drained" | "calls-drained" | "drain-ignored" | "drain-incomplete" => {
            "operating/drains#drain-a-whole-datacenter"
        }
        "differences-held" => "operating/primary#differences",
        "primary-disputed"
        | "primary-setting-old"
        | "handover-unfinished"
        | "replication-token-missing" => "operating/primary#promote-a-datacenter",
        "check-flaps" => "using/checks#options",
        _ => topic_of_subject(subject),
    }
}

fn topic_of_subject(subject: &str) -> &'static str {
    match subject {
        "servers" => "operating/servers",
        "disks" => "operating/troubleshooting#a-full-or-failing-disk",
        "versions" => "operating/upgrading",
        "settings" => "reference/settings",
        "security" => "operating/security#checklist",
        "certificates" => "operating/tls#rotate-certificates",
        "master keys" => "operating/secrets#if-a-server-lacks-the-key",
        "backups" => "operating/backup#scheduled-snapshots",
        "limits" => "reference/limits",
        "services" | "instances" => "operating/troubleshooting#a-service-gets-no-calls",
        "syncs" => "using/sync#status",
        "tasks" | "agents" => "operating/monitoring#failing-background-tasks",
        "templates" => "using/templates#what-happens-after-a-change",
        "datacenters" => "operating/datacenters",
        "dns" => "operating/troubleshooting#dns-finds-nothing",
        "queries" => "using/prepared-queries",
        "maintenance" => "operating/drains",
        "history" => "operating/incidents",
        "checks" => "using/checks",
        "weight" => "using/services#weights",
        "breakers" => "using/traffic#circuit-breakers",
        "routes" => "using/traffic#routes",
        "failover" => "operating/troubleshooting#calls-do-not-fail-over",
        "xds" => "protocols/xds",
        "proxies" => "using/proxy",
        "intentions" => "using/segmentation#intentions",
        "namespaces" => "using/namespaces#services",
        _ => "reference/command-line#muster-doctor",
    }
}
