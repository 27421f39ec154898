//! Keeps servers with different histories apart.
//!
//! Raft takes two entries with the same term and index for the same entry. That holds only within one
//! *history*: the log of one cluster between two recoveries with `peers.json`. So each history has an id.
//! A server stores it with its log, sends it with each message, and refuses messages with another one.
//!
//! | a server gets an id | if |
//! |---|---|
//! | from the log entry that raises the state version to [`net::HISTORY_STATE_VERSION`] | it applies this entry, or finds it in its log |
//! | from the id before and the servers in `peers.json` | it applies this file |
//! | from another server | its log is empty; or that server's `peers.json` has listed it; or it has no id, and that server's log has its last entries |
//!
//! | module | purpose |
//! |---|---|
//! | `record` | the stored history, and which of two replaces the other (no I/O) |
//! | `stamp` | puts the history in front of outgoing messages |
//! | `guard` | decides about incoming messages, and adopts histories |
//! | `survey` | asks the other servers for their histories, and reports those that differ |

mod guard;
mod record;
mod stamp;
mod survey;

pub(super) use self::guard::{HistoryGuard, HistoryStanding};
pub(super) use self::record::{HistoryV1, RECOVERY_TERM_GAP, StoredHistoryV1};
pub(super) use self::stamp::StampingTransport;
pub(super) use self::survey::{HistorySurvey, require_same_history};
