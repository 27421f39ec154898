//! Judges facts without I/O: whether the cluster is healthy and safe, and why a service gets no
//! calls. `/v1/doctor` collects the facts. `muster doctor`, `muster top` and the start page show the
//! findings.
//!
//! | module | purpose |
//! |---|---|
//! | `finding` | a finding, its level and its JSON |
//! | `kinds` | all kinds of findings, with their codes and texts |
//! | `topics` | the section of the manual for each kind |
//! | `cluster` | servers, backups, services, syncs, templates, and work that fails |
//! | `agents` | settings, keys, certificates and limits of the servers and of this agent |
//! | `gossip` | the servers of gossip and of Raft, in all datacenters |
//! | `primary` | the primary datacenter, and what replication holds back |
//! | `reports` | the problems that agents have reported to the leader |
//! | `trials` | the tokens, the DNS and the registrations of this agent |
//! | `service` | the calls of one service |
//! | `failover` | its calls to other datacenters, and the drain of this one |
//! | `history` | its recent events |
//! | `answers` | the results of prepared queries, and the responses of DNS |

mod agents;
mod answers;
mod cluster;
mod failover;
mod finding;
mod gossip;
mod history;
mod kinds;
mod primary;
mod reports;
mod service;
#[cfg(test)]
mod tests;
mod topics;
mod trials;

pub(crate) use self::answers::{
    judge_dns_label, judge_dns_response, judge_missing_query, judge_query,
};
pub(crate) use self::cluster::{ClusterEvidence, LocalEvidence, judge_cluster};
pub(crate) use self::failover::{
    DrainEvidence, FailoverEvidence, FailoverSource, RemoteCalls, TargetTrial, TrialOutcome,
};
pub(crate) use self::finding::{Finding, report};
pub(crate) use self::gossip::GossipEvidence;
pub(crate) use self::history::HistoryEvidence;
pub(crate) use self::service::{
    InstanceEvidence, IntentionsWithDefault, ServiceEvidence, judge_service,
};
pub(crate) use self::trials::AgentTrials;
