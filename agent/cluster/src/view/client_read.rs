//! A read with the demands of its client, and its answer with the source.

use std::time::Duration;

use model::LogIndex;
use model::backend::BoxFuture;
use model::rpc::{Reply, RpcResult};
use tokio::time::Instant;

use super::{ViewAnswer, ViewQuery};
use crate::Deadline;

/// What a client prefers if the servers cannot answer as its question demands. The README of this crate
/// has a table of the differences.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReadPolicy {
    /// The client has named no consistency mode. Without a leader, any server may answer.
    PreferLeader,
    /// The client has named its mode, and would rather wait than get an answer in another one.
    AsNamed,
    /// Any answer is better than an error, and an error is better than a long wait.
    Available,
}

/// A read that is not answered from a cache entry, or the first read of an entry.
#[derive(Debug, Clone)]
pub struct ClientRead {
    /// The operation, with its token and consistency mode.
    pub question: ViewQuery,
    /// What the client prefers if the servers fail.
    pub policy: ReadPolicy,
    /// The time that the read has left, without its wait for a change.
    pub deadline: Deadline,
    /// Its wait for a change.
    pub blocking: BlockingWait,
    /// Maximum age of a stale answer, beyond which the leader is asked.
    pub max_stale: Option<Duration>,
}

/// The wait of a blocking read. The default is that of a read that does not block.
#[derive(Debug, Clone, Copy, Default)]
pub struct BlockingWait {
    /// The read waits for an index above this one, unless this is 0.
    pub after: LogIndex,
    /// The time for which it waits.
    pub time: Duration,
    /// Up to this much time is added at random.
    pub jitter_max: Duration,
}

impl ClientRead {
    /// Creates a read with [`ReadPolicy::Available`] that does not block.
    pub(super) fn available(question: ViewQuery, deadline: Deadline) -> Self {
        let blocking = BlockingWait::default();
        Self { question, policy: ReadPolicy::Available, deadline, blocking, max_stale: None }
    }

    pub(super) fn is_blocking(&self) -> bool {
        self.blocking.after > LogIndex::ZERO
    }

    /// Returns the deadline for a step that begins now. Waiting for a change uses none of its time.
    pub(super) fn deadline_at(&self, now: Instant) -> Deadline {
        if self.is_blocking() { self.deadline.after_wait(now) } else { self.deadline }
    }

    /// Returns the maximum age of an answer from the agent's own data. A `max_stale` that the client has
    /// not named is a setting, which only spreads reads over the servers.
    pub(super) fn last_known_age_max(&self) -> Option<Duration> {
        self.max_stale.filter(|_| self.policy == ReadPolicy::AsNamed)
    }
}

/// One request of a read to the servers.
#[derive(Debug, Clone, Copy)]
pub enum ServerAttempt {
    /// With the consistency mode and the times of the read.
    AsAsked,
    /// As a stale read, without a limit for its age.
    AnyServer {
        /// How long the request may look for a server.
        hold: Duration,
        /// The time that a blocking read has already waited.
        waited: Duration,
    },
}

/// Sends the requests of a read. A protocol implements this to add fields of its own, or to share requests.
pub trait RequestSender: Sync {
    /// Sends one request.
    fn send(&self, read: &ClientRead, attempt: ServerAttempt) -> BoxFuture<'_, RpcResult>;
}

/// Where an answer has come from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AnswerSource {
    /// A server that was asked as the client has demanded, or one that has a leader.
    Servers,
    /// A server without a leader, which was asked in place of the leader.
    LeaderlessServer,
    /// The answers that the agent has stored.
    LastKnown,
    /// The rows of one of these sources, merged with what peers say.
    Merged,
}

/// An answer with its source.
#[derive(Debug)]
pub struct SourcedAnswer {
    /// The answer.
    pub answer: ViewAnswer,
    /// Its source.
    pub source: AnswerSource,
}

impl SourcedAnswer {
    pub(super) fn new(reply: Reply, source: AnswerSource) -> Self {
        debug_assert!(source != AnswerSource::Merged, "a merge says whether peers have spoken");
        Self { answer: ViewAnswer::of_servers(reply), source }
    }

    /// Whether the answer stands in for one that a server with a leader could not give.
    pub fn is_substitute(&self) -> bool {
        match self.source {
            AnswerSource::Servers => false,
            AnswerSource::LeaderlessServer | AnswerSource::LastKnown => true,
            AnswerSource::Merged => {
                self.answer.is_from_peers || !self.answer.reply.meta.known_leader
            }
        }
    }
}
