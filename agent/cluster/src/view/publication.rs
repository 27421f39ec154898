//! Decides whether the result of a merge becomes the answer of a cache entry (no I/O).
//!
//! An entry that has an answer takes nearly every result. The first answer needs more care: clients
//! remove the instances that it lacks, and peers speak one after the other.

use crate::merge::DiscoveryMode;

/// What happens with the result of a merge.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Publication {
    /// The entry stays as it is. If it has no answer yet, its clients go on waiting.
    Wait,
    /// Its first clients get an error, because an empty list could be wrong.
    Unknown,
    /// The result becomes the entry's answer.
    Publish,
}

/// The last answer of the servers, on which a merge is based.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct KnownAnswer {
    pub(super) is_empty: bool,
    /// Whether the server knew a leader.
    pub(super) has_leader: bool,
}

/// What the first client of an entry accepts while not all peers have spoken. This grows with its wait.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum AcceptedRows {
    #[default]
    None,
    /// Rows of the servers, with the corrections so far.
    OfServers,
    /// Also rows that only peers have. The client is about to give up.
    Any,
}

/// All that the decision depends on.
#[derive(Debug, Clone, Copy)]
pub(super) struct MergeFacts {
    /// Whether the entry has no answer yet, and still follows the peers.
    pub(super) is_first: bool,
    pub(super) accepted: AcceptedRows,
    /// `None` if no server has answered this very question, now or before.
    pub(super) known: Option<KnownAnswer>,
    /// Whether the agent has tried to get the permissions of the token.
    pub(super) has_checked_token: bool,

    /// Whether the result has no rows.
    pub(super) is_empty: bool,
    /// Whether waiting longer for peers would add nothing.
    pub(super) is_settled: bool,
    /// Whether the result is based on rows of the servers. Without `known`, another entry about the same
    /// service has shared them.
    pub(super) has_server_rows: bool,
    /// Whether the agent's last run has seen the instances end, and none are hidden from the token.
    pub(super) has_seen_removals: bool,

    pub(super) mode: DiscoveryMode,
    /// Whether the agent has just restarted in an outage.
    pub(super) is_resuming: bool,
    /// Whether the agent has a working leader, or has just found a server.
    pub(super) expects_server_rows: bool,
}

impl MergeFacts {
    pub(super) fn decide(&self) -> Publication {
        let is_final = self.is_settled && self.has_checked_token;
        if self.is_first && !is_final && !self.may_answer_early() {
            return Publication::Wait;
        }

        let knows_nothing = self.known.is_none() && self.is_empty;
        if !knows_nothing {
            Publication::Publish
        } else if self.is_first && !self.has_seen_removals {
            // The name may have instances without an agent.
            Publication::Unknown
        } else if self.expects_server_rows {
            // Peers stop to offer what the catalog has, and its first rows are about to arrive.
            Publication::Wait
        } else {
            Publication::Publish
        }
    }

    /// Whether the result may be the first answer although further peers may speak.
    fn may_answer_early(&self) -> bool {
        let is_accepted = match self.accepted {
            AcceptedRows::None => false,
            AcceptedRows::OfServers => {
                self.known.is_some() || self.has_server_rows && !self.is_empty
            }
            AcceptedRows::Any => self.known.is_some() || !self.is_empty,
        };
        // Without permissions, the corrections of the last run would be left out.
        let lacks_corrections = self.is_resuming && !self.has_checked_token;

        is_accepted && !lacks_corrections && !self.may_be_wrongly_empty()
    }

    fn may_be_wrongly_empty(&self) -> bool {
        let Some(known) = self.known.filter(|_| self.is_empty) else { return false };
        match self.mode {
            // A leader without disk space takes removals and refuses registrations.
            DiscoveryMode::Outage => known.has_leader,
            // The rows of a member that has just returned are left out until it has spoken.
            DiscoveryMode::Returning => !known.is_empty,
            DiscoveryMode::Normal => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Publication::{Publish, Unknown, Wait};
    use super::*;

    const OLD_ROWS: KnownAnswer = KnownAnswer { is_empty: false, has_leader: false };
    const LEADERS_ROWS: KnownAnswer = KnownAnswer { is_empty: false, has_leader: true };
    const NO_ROWS: KnownAnswer = KnownAnswer { is_empty: true, has_leader: false };

    /// A new entry in an outage. It has old rows of the servers, and not all peers have spoken.
    const NEW: MergeFacts = MergeFacts {
        is_first: true,
        accepted: AcceptedRows::None,
        known: Some(OLD_ROWS),
        has_checked_token: true,
        is_empty: false,
        is_settled: false,
        has_server_rows: true,
        has_seen_removals: false,
        mode: DiscoveryMode::Outage,
        is_resuming: false,
        expects_server_rows: false,
    };
    const SETTLED: MergeFacts = MergeFacts { is_settled: true, ..NEW };
    const EARLY: MergeFacts = MergeFacts { accepted: AcceptedRows::OfServers, ..NEW };
    const EARLY_EMPTY: MergeFacts = MergeFacts { is_empty: true, ..EARLY };
    const ONLY_PEERS: MergeFacts = MergeFacts { known: None, has_server_rows: false, ..EARLY };
    const LATE: MergeFacts = MergeFacts { accepted: AcceptedRows::Any, ..ONLY_PEERS };
    const NOTHING: MergeFacts = MergeFacts { is_empty: true, is_settled: true, ..ONLY_PEERS };
    const LATER: MergeFacts = MergeFacts { is_first: false, ..NEW };

    fn check(cases: &[(&str, MergeFacts, Publication)]) {
        for (case, facts, expected) in cases {
            assert_eq!(facts.decide(), *expected, "{case}");
        }
    }

    #[test]
    fn the_first_answer_waits_for_peers_as_long_as_its_client_can() {
        let unchecked = MergeFacts { has_checked_token: false, ..EARLY };
        check(&[
            ("peers may still speak", NEW, Wait),
            ("all have spoken", SETTLED, Publish),
            ("the token is not checked", MergeFacts { has_checked_token: false, ..SETTLED }, Wait),
            ("the client accepts old rows", EARLY, Publish),
            ("also if the token is not checked", unchecked, Publish),
            ("but not after a restart", MergeFacts { is_resuming: true, ..unchecked }, Wait),
            ("only the first peers have spoken", ONLY_PEERS, Wait),
            (
                "rows of another question",
                MergeFacts { has_server_rows: true, ..ONLY_PEERS },
                Publish,
            ),
            ("the client is about to give up", LATE, Publish),
            ("and there are no rows", MergeFacts { is_empty: true, ..LATE }, Wait),
        ]);
    }

    #[test]
    fn an_early_empty_answer_waits_where_instances_are_likely_to_be_missing() {
        let disk_full = MergeFacts { known: Some(LEADERS_ROWS), ..EARLY_EMPTY };
        let returning = MergeFacts { mode: DiscoveryMode::Returning, ..EARLY_EMPTY };
        check(&[
            ("peers have removed all rows", EARLY_EMPTY, Publish),
            ("the leader's disk is full", disk_full, Wait),
            ("until all have spoken", MergeFacts { is_settled: true, ..disk_full }, Publish),
            ("members are returning", returning, Wait),
            (
                "the servers had none either",
                MergeFacts { known: Some(NO_ROWS), ..returning },
                Publish,
            ),
        ]);
    }

    #[test]
    fn knowing_nothing_is_no_empty_list() {
        let removed = MergeFacts { has_seen_removals: true, ..NOTHING };
        let later = MergeFacts { is_first: false, ..NOTHING };
        check(&[
            ("neither servers nor peers have rows", NOTHING, Unknown),
            ("the servers had no rows", MergeFacts { known: Some(NO_ROWS), ..NOTHING }, Publish),
            ("the last run saw them end", removed, Publish),
            ("but a server is back", MergeFacts { expects_server_rows: true, ..removed }, Wait),
            ("peers withdraw their rows", later, Publish),
            ("because a server is back", MergeFacts { expects_server_rows: true, ..later }, Wait),
        ]);
    }

    #[test]
    fn later_results_do_not_wait_for_peers() {
        check(&[
            ("a change", LATER, Publish),
            ("the last instance ends", MergeFacts { is_empty: true, ..LATER }, Publish),
            ("a server is back", MergeFacts { expects_server_rows: true, ..LATER }, Publish),
        ]);
    }
}
