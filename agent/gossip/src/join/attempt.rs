//! One attempt to join: contacts the addresses of join entries, or the members of an earlier run.
//!
//! Only a join entry may lead to a node that this one does not know. An address that was merely
//! remembered may belong to a node of another cluster by now.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use futures_util::stream::{self, FuturesUnordered, StreamExt};
use model::gossip::members::MembershipError;
use rt::Backoff;
use tokio::sync::Semaphore;

use super::PAUSE_MIN;
use super::known::KnownPeers;
use crate::discovery::{JoinEntrySource, addresses};
use crate::handle::{AnsweringNode, Gossip};

/// Number of addresses that are contacted at the same time. Silent servers must not take all places.
pub(super) const PARALLEL: usize = 8;

/// The pauses after which an entry is tried again while the attempt still waits for another one.
const ENTRY_RETRY: Backoff = Backoff { first: PAUSE_MIN, longest: Duration::from_secs(8) };

/// The result of contacting some addresses.
#[derive(Debug, Default)]
pub(crate) struct AttemptResult {
    /// Number of members that answered and whose tables were merged.
    pub(crate) members: usize,
    /// Number of addresses that turned out to be this node's own.
    pub(super) ourselves: usize,
    /// The addresses and entries that failed, those with the most useful error first.
    failures: Vec<JoinFailure>,
}

#[derive(Debug)]
struct JoinFailure {
    kind: JoinFailureKind,
    /// The error with the address or entry.
    text: String,
    /// The error without them, for callers that may not learn of addresses.
    cause: String,
}

/// Ordered by how much a failure tells the operator.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum JoinFailureKind {
    IdTaken,
    NameTaken,
    Unresolved,
    Unanswered,
    Stranger,
}

impl AttemptResult {
    /// Whether a member refused this node because a live node has the same name or id.
    pub(super) fn is_taken(&self) -> bool {
        self.failures.first().is_some_and(|it| it.kind <= JoinFailureKind::NameTaken)
    }

    /// Whether a member refused this node because a live node has the same id.
    pub(super) fn is_id_taken(&self) -> bool {
        self.failures.first().is_some_and(|it| it.kind == JoinFailureKind::IdTaken)
    }

    /// Whether no address has led to this node's cluster.
    pub(super) fn is_unanswered(&self) -> bool {
        self.members + self.ourselves == 0 && !self.is_taken()
    }

    /// Returns the most useful error. It stays the same as long as the addresses fail in the same way.
    pub(super) fn error(&self) -> Option<&str> {
        self.failures.first().map(|failure| &*failure.text)
    }

    /// Returns the errors of the entries that have led to no address.
    pub(super) fn lookup_errors(&self) -> impl Iterator<Item = &str> {
        let unresolved = self.failures.iter().filter(|it| it.kind == JoinFailureKind::Unresolved);
        unresolved.map(|failure| &*failure.text)
    }

    /// Returns how many addresses have answered, or the error if none has.
    pub(crate) fn answered(&self) -> Result<usize, MembershipError> {
        match (self.members + self.ourselves, self.error()) {
            (0, Some(error)) => Err(MembershipError::Join(error.to_owned())),
            (count, _) => Ok(count),
        }
    }

    /// Records the result for `muster doctor`.
    pub(crate) fn publish(&self, gossip: &Gossip) {
        if self.members > 0 || !self.failures.is_empty() {
            let failure = self.failures.first().filter(|_| self.members == 0);
            *rt::lock(&gossip.link.join_failure) = failure.map(|it| it.cause.clone());
        }
    }

    /// Returns the sum of two results.
    pub(super) fn and(mut self, other: Self) -> Self {
        self.members += other.members;
        self.ourselves += other.ourselves;
        self.failures.extend(other.failures);
        self.failures.sort_by(|a, b| (a.kind, &a.text).cmp(&(b.kind, &b.text)));
        self
    }

    fn failure(kind: JoinFailureKind, text: String, cause: String) -> Self {
        Self { failures: vec![JoinFailure { kind, text, cause }], ..Self::default() }
    }

    /// Returns the result for one address.
    pub(crate) fn of(address: SocketAddr, answer: Result<AnsweringNode, MembershipError>) -> Self {
        let (kind, cause) = match answer {
            Ok(AnsweringNode::Member(_)) => return Self { members: 1, ..Self::default() },
            Ok(AnsweringNode::Ourselves) => return Self { ourselves: 1, ..Self::default() },
            Ok(AnsweringNode::Stranger(_)) => (
                JoinFailureKind::Stranger,
                "the address of a member now belongs to an unknown node. If that node is part of \
                 this cluster, run `muster join` with its address"
                    .to_owned(),
            ),
            Err(MembershipError::IdTaken(text)) => {
                // The addresses of the two processes follow the colon.
                let cause = text.split_once(": ").map_or(&*text, |(cause, _)| cause).to_owned();
                let text = format!("cannot join {address}: {text}");
                return Self::failure(JoinFailureKind::IdTaken, text, cause);
            }
            Err(MembershipError::Taken(text)) => (JoinFailureKind::NameTaken, text),
            Err(error) => (JoinFailureKind::Unanswered, error.to_string()),
        };
        Self::failure(kind, format!("cannot join {address}: {cause}"), cause)
    }
}

/// Resolves the entries, and joins whichever nodes answer at their addresses. A slow lookup delays
/// only its own entry.
pub(crate) async fn join_entries(
    gossip: &Gossip,
    entries: &[String],
    source: JoinEntrySource,
) -> AttemptResult {
    let places = &Semaphore::new(PARALLEL);
    let start = |index: usize, pause: Option<Duration>| async move {
        if let Some(pause) = pause {
            tokio::time::sleep(pause).await;
        }
        (index, pause, join_entry(gossip, &entries[index], source, places).await)
    };

    let mut order: Vec<usize> = (0..entries.len()).collect();
    gossip.rng.shuffle(&mut order);
    let mut running: FuturesUnordered<_> = order.into_iter().map(|it| start(it, None)).collect();

    let mut results = BTreeMap::new();
    while results.len() < entries.len()
        && let Some((index, pause, result)) = running.next().await
    {
        if result.is_unanswered() {
            running.push(start(index, Some(ENTRY_RETRY.after(pause.unwrap_or_default()))));
        }
        results.insert(index, result);
    }
    results.into_values().fold(AttemptResult::default(), AttemptResult::and)
}

async fn join_entry(
    gossip: &Gossip,
    entry: &str,
    source: JoinEntrySource,
    places: &Semaphore,
) -> AttemptResult {
    let found = match addresses(entry, gossip.local_addr().port(), source).await {
        Ok(found) => found,
        Err(text) => {
            let cause = "its join addresses cannot be resolved".to_owned();
            return AttemptResult::failure(JoinFailureKind::Unresolved, text, cause);
        }
    };

    let contact = |address| async move {
        let _place = places.acquire().await;
        gossip.contact(address).await
    };
    contact_all(gossip, found, contact).await
}

/// Joins those members of an earlier run that still answer.
pub(super) async fn join_known(gossip: &Gossip, known: &KnownPeers) -> AttemptResult {
    let contact = |address| contact_known(gossip, known, address);
    contact_all(gossip, known.members.clone(), contact).await
}

/// Joins the node at the address of a known member, unless that node is a stranger.
pub(super) async fn contact_known(
    gossip: &Gossip,
    known: &KnownPeers,
    address: SocketAddr,
) -> Result<AnsweringNode, MembershipError> {
    match gossip.contact_node(address, known.ids.get(&address).copied()).await? {
        // Members that restart together may get each other's addresses.
        AnsweringNode::Stranger(node) if known.has_id(node) => {
            gossip.contact_node(address, Some(node)).await
        }
        answer => Ok(answer),
    }
}

async fn contact_all<F>(
    gossip: &Gossip,
    mut addresses: Vec<SocketAddr>,
    contact: impl Fn(SocketAddr) -> F,
) -> AttemptResult
where
    F: Future<Output = Result<AnsweringNode, MembershipError>>,
{
    addresses.sort_unstable();
    addresses.dedup();
    gossip.rng.shuffle(&mut addresses);

    let results = stream::iter(addresses).map(|address| {
        let answer = contact(address);
        async move { AttemptResult::of(address, answer.await) }
    });
    let results: Vec<AttemptResult> = results.buffer_unordered(PARALLEL).collect().await;
    results.into_iter().fold(AttemptResult::default(), AttemptResult::and)
}
