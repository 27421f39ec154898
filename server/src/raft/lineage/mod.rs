//! Keeps servers with different lineages apart.
//!
//! Raft takes two entries with the same term and index for the same entry. That holds only within one
//! *lineage*: the log of one cluster between two recoveries with `peers.json`. So each lineage has an id.
//! The manual and the log call it the *history* of a cluster.
//! A server stores it with its log, sends it with each message, and refuses messages with another one.
//!
//! | a server gets an id | if |
//! |---|---|
//! | from the log entry that raises the state version to [`net::LINEAGE_STATE_VERSION`] | it applies this entry, or finds it in its log |
//! | from the id before and the servers in `peers.json` | it applies this file |
//! | from another server | its log is empty; or that server's `peers.json` has listed it; or it has no id, and that server's log has its last entries |
//!
//! | module | purpose |
//! |---|---|
//! | `record` | the stored lineage, and which of two replaces the other (no I/O) |
//! | `terms` | the terms that a server has applied, which reveal a fork within one lineage (no I/O) |
//! | `stamp` | puts the lineage and the terms in front of outgoing messages |
//! | `guard` | decides about incoming messages, and adopts lineages |
//! | `divergence` | refuses the messages of the other side of a fork, and decides which side stays out |
//! | `survey` | asks the other servers for their lineages, and reports those that differ |

mod divergence;
mod guard;
mod record;
mod stamp;
mod survey;
mod terms;

pub(super) use self::guard::{LineageGuard, LineageStanding};
pub(super) use self::record::{LineageRecordV1, RECOVERY_TERM_GAP, StoredLineageV1};
pub(super) use self::stamp::StampingTransport;
pub(super) use self::survey::{LineageSurvey, require_same_lineage};
pub(super) use self::terms::{StoredTermsV1, TERMS_STATE_VERSION};
