//! Checks that a server's term and vote never go back, not even after a crash. Applied entries are
//! never replaced.
//!
//! The committed index and the applied index never go back while a server runs. They may do so at a
//! restart, because they need not be on disk.

use std::collections::BTreeMap;

use model::NodeId;
use server::sim::LogPosition;

use super::{Sight, index};

/// How far a server has got: term, last committed entry, last applied entry.
type Reached = (u64, Option<LogPosition>, Option<LogPosition>);

#[derive(Default)]
pub(super) struct Monotone {
    votes: BTreeMap<u8, (u64, NodeId, bool)>,
    reached: BTreeMap<(u8, u64), Reached>,
}

impl Monotone {
    /// Forgets the vote of a server that lost its disk.
    pub(super) fn forget(&mut self, server: u8) {
        self.votes.remove(&server);
    }

    pub(super) fn see(&mut self, sight: &Sight) -> Result<(), String> {
        let (server, look) = (sight.server, &sight.look);
        let before = self.votes.get(&server).copied();
        match (before, look.vote) {
            (Some((term, ..)), None) => {
                return Err(format!("server {server} forgot its vote in term {term}"));
            }
            (Some((term, for_whom, won)), Some((now, whom, wins))) => {
                // In one term, a server may accept another server as leader, but must not vote for
                // another candidate.
                let other = whom != for_whom && (won || !wins);
                if now < term || (now == term && (other || (won && !wins))) {
                    return Err(format!(
                        "the vote of server {server} went back: {} in term {term}, then {} in {now}",
                        for_whom.0[0], whom.0[0]
                    ));
                }
            }
            (None, _) => {}
        }
        if let Some(vote) = look.vote {
            self.votes.insert(server, vote);
        }
        let now = (look.term, look.committed, look.applied);
        let key = (server, sight.start);
        if let Some((term, committed, applied)) = self.reached.get(&key)
            && (now.0 < *term || now.1 < *committed || now.2 < *applied)
        {
            return Err(format!(
                "server {server} went back: term {term}, committed {}, applied {}, then {now:?}",
                index(*committed),
                index(*applied)
            ));
        }
        self.reached.insert(key, now);
        Ok(())
    }
}
