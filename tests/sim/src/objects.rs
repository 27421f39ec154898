//! Sequential models of the objects that clients use: keys used as registers, keys used as locks,
//! and groups of keys changed by transactions.

use std::collections::BTreeSet;

use model::SessionId;

use crate::linear::Object;

/// A key that is used as a register. Every write has a unique value, so the value identifies the
/// version.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Default)]
pub(crate) struct Register(pub(crate) Option<u64>);

/// An operation on a register, together with its response. `held` says whether the operation's
/// condition was true. It is `None` if there was no response.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum RegisterOp {
    Set(u64),
    /// Sets the value if the register's current version is `expected`. `None` stands for an absent
    /// key.
    Cas {
        expected: Option<u64>,
        value: u64,
        held: Option<bool>,
    },
    Delete,
    /// Deletes the key if its version is `expected`. Also succeeds if the key is absent.
    DeleteCas {
        expected: u64,
        held: Option<bool>,
    },
    /// A restore replaced the register's version by this version.
    Restore(Option<u64>),
    /// A default or consistent read. Stale reads are checked in `history`.
    Get {
        found: Option<u64>,
    },
}

impl Object for Register {
    type Op = RegisterOp;

    fn step(&self, op: &RegisterOp) -> Option<Self> {
        let answer = |held: &Option<bool>, holds: bool| held.is_none_or(|held| held == holds);
        match op {
            RegisterOp::Set(value) => Some(Self(Some(*value))),
            RegisterOp::Cas { expected, value, held } => {
                let holds = self.0 == *expected;
                let next = if holds { Self(Some(*value)) } else { self.clone() };
                answer(held, holds).then_some(next)
            }
            RegisterOp::Delete => Some(Self(None)),
            RegisterOp::Restore(version) => Some(Self(*version)),
            RegisterOp::DeleteCas { expected, held } => {
                let holds = self.0.is_none_or(|now| now == *expected);
                let next = if holds { Self(None) } else { self.clone() };
                answer(held, holds).then_some(next)
            }
            RegisterOp::Get { found } => (self.0 == *found).then(|| self.clone()),
        }
    }
}

/// A key used as a lock by sessions without TTL and lock-delay.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Default)]
pub(crate) struct Lock {
    holder: Option<SessionId>,
    /// The sessions in the lock's queue, the next one first.
    waiters: Vec<SessionId>,
    live: BTreeSet<SessionId>,
}

/// Response to an attempt to acquire a lock.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Acquired {
    Yes,
    No,
    /// The session did not exist.
    NoSession,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum LockOp {
    /// A session was created.
    Begin {
        session: SessionId,
    },
    /// With `waits`, the session joins the queue if it does not get the lock.
    Acquire {
        session: SessionId,
        waits: bool,
        answer: Option<Acquired>,
    },
    Release {
        session: SessionId,
        held: Option<bool>,
    },
    End {
        session: SessionId,
    },
    Look {
        holder: Option<SessionId>,
    },
    Queue {
        holder: Option<SessionId>,
        waiters: Vec<SessionId>,
    },
    /// A restore replaced the lock's holder and the set of existing sessions by these values.
    Restore {
        holder: Option<SessionId>,
        live: BTreeSet<SessionId>,
    },
}

impl Lock {
    /// Takes the lock, or its place in the queue, from a session. Returns whether it had one.
    fn leave(&mut self, session: SessionId) -> bool {
        let had_one = self.holder == Some(session) || self.waiters.contains(&session);
        self.waiters.retain(|waiter| *waiter != session);
        if self.holder == Some(session) {
            self.holder = (!self.waiters.is_empty()).then(|| self.waiters.remove(0));
        }
        had_one
    }
}

impl Object for Lock {
    type Op = LockOp;

    fn step(&self, op: &LockOp) -> Option<Self> {
        let mut next = self.clone();
        match op {
            LockOp::Acquire { session, waits, answer } => {
                let free = self.holder.is_none_or(|holder| holder == *session);
                let says = match (self.live.contains(session), free) {
                    (false, _) => Acquired::NoSession,
                    (true, true) => Acquired::Yes,
                    (true, false) => Acquired::No,
                };
                if says == Acquired::Yes {
                    next.holder = Some(*session);
                }
                if says == Acquired::No && *waits && !self.waiters.contains(session) {
                    next.waiters.push(*session);
                }
                answer.is_none_or(|answer| answer == says).then_some(next)
            }
            LockOp::Release { session, held } => {
                let holds = next.leave(*session);
                held.is_none_or(|held| held == holds).then_some(next)
            }
            LockOp::End { session } => {
                next.live.remove(session);
                next.leave(*session);
                Some(next)
            }
            LockOp::Begin { session } => {
                next.live.insert(*session);
                Some(next)
            }
            LockOp::Restore { holder, live } => {
                Some(Self { holder: *holder, waiters: Vec::new(), live: live.clone() })
            }
            LockOp::Queue { holder, waiters } => {
                (self.holder == *holder && self.waiters == *waiters).then_some(next)
            }
            LockOp::Look { holder } => (self.holder == *holder).then_some(next),
        }
    }
}

/// Number of keys that transactions change together.
pub(crate) const GROUP: usize = 3;

/// The keys that transactions change together.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Default)]
pub(crate) struct Group(pub(crate) [Option<u64>; GROUP]);

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum GroupOp {
    /// A transaction sets all keys if the first key has the version `expected`. `None` stands for
    /// an absent key.
    SetIf { expected: Option<u64>, value: u64, held: Option<bool> },
    /// A transaction sets all keys.
    Set { value: u64 },
    /// A write outside of transactions that sets only one key.
    SetOne { at: usize, value: u64 },
    /// A transaction deletes all keys.
    Clear,
    /// A restore replaced the versions of all keys by these versions.
    Restore([Option<u64>; GROUP]),
    /// A read of all keys at once.
    Get { found: [Option<u64>; GROUP] },
    /// A read of one key.
    GetOne { at: usize, found: Option<u64> },
}

impl Object for Group {
    type Op = GroupOp;

    fn step(&self, op: &GroupOp) -> Option<Self> {
        match op {
            GroupOp::SetIf { expected, value, held } => {
                let holds = self.0[0] == *expected;
                let next = if holds { Self([Some(*value); GROUP]) } else { self.clone() };
                held.is_none_or(|held| held == holds).then_some(next)
            }
            GroupOp::Set { value } => Some(Self([Some(*value); GROUP])),
            GroupOp::SetOne { at, value } => {
                let mut next = self.clone();
                next.0[*at] = Some(*value);
                Some(next)
            }
            GroupOp::Clear => Some(Self::default()),
            GroupOp::Restore(brought) => Some(Self(*brought)),
            GroupOp::Get { found } => (self.0 == *found).then(|| self.clone()),
            GroupOp::GetOne { at, found } => (self.0[*at] == *found).then(|| self.clone()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_transaction_does_all_or_nothing() {
        let group = Group([Some(1), Some(2), None]);
        let set = |expected, held| GroupOp::SetIf { expected, value: 9, held: Some(held) };
        assert_eq!(group.step(&set(Some(1), true)), Some(Group([Some(9); 3])));
        assert_eq!(group.step(&set(None, true)), None);
        assert_eq!(group.step(&set(Some(2), false)), Some(group.clone()));
        assert_eq!(group.step(&GroupOp::Get { found: [Some(9), Some(2), None] }), None);
        assert_eq!(group.step(&GroupOp::GetOne { at: 1, found: Some(2) }), Some(group.clone()));
        let one = group.step(&GroupOp::SetOne { at: 2, value: 3 });
        assert_eq!(one, Some(Group([Some(1), Some(2), Some(3)])));
    }

    const A: SessionId = SessionId([1; 16]);
    const B: SessionId = SessionId([2; 16]);

    #[test]
    fn a_lock_has_one_holder_and_is_released_with_its_session() {
        let acquire =
            |session, answer| LockOp::Acquire { session, waits: false, answer: Some(answer) };
        let mut lock = Lock::default();
        let restored = |holder, live| LockOp::Restore { holder, live: BTreeSet::from([live]) };
        for (op, fits) in [
            (acquire(A, Acquired::Yes), false),
            (acquire(A, Acquired::NoSession), true),
            (LockOp::Begin { session: A }, true),
            (LockOp::Begin { session: B }, true),
            (acquire(A, Acquired::No), false),
            (acquire(A, Acquired::Yes), true),
            (acquire(B, Acquired::Yes), false),
            (acquire(B, Acquired::No), true),
            (acquire(A, Acquired::Yes), true),
            (LockOp::Release { session: B, held: Some(true) }, false),
            (LockOp::Release { session: B, held: Some(false) }, true),
            (LockOp::Look { holder: Some(A) }, true),
            (LockOp::End { session: A }, true),
            (LockOp::Look { holder: None }, true),
            (acquire(A, Acquired::NoSession), true),
            (acquire(B, Acquired::Yes), true),
            (LockOp::Release { session: B, held: Some(true) }, true),
            (restored(Some(A), A), true),
            (acquire(B, Acquired::NoSession), true),
            (LockOp::Release { session: A, held: Some(true) }, true),
            (acquire(A, Acquired::Yes), true),
            (LockOp::Begin { session: B }, true),
            (LockOp::Acquire { session: B, waits: true, answer: Some(Acquired::No) }, true),
            (LockOp::Queue { holder: Some(A), waiters: vec![] }, false),
            (LockOp::Release { session: A, held: Some(true) }, true),
            (acquire(A, Acquired::Yes), false),
            (LockOp::Queue { holder: Some(B), waiters: vec![] }, true),
        ] {
            let next = lock.step(&op);
            assert_eq!(next.is_some(), fits, "{op:?} on {lock:?}");
            lock = next.unwrap_or(lock);
        }
    }

    #[test]
    fn conditional_writes_follow_their_conditions() {
        let key = |value| Register(value);
        let cas = |expected, held| RegisterOp::Cas { expected, value: 9, held: Some(held) };
        assert_eq!(key(None).step(&cas(None, true)), Some(key(Some(9))));
        assert_eq!(key(Some(1)).step(&cas(None, true)), None);
        assert_eq!(key(Some(1)).step(&cas(Some(1), false)), None);
        assert_eq!(key(Some(1)).step(&cas(Some(2), false)), Some(key(Some(1))));
        let gone = RegisterOp::DeleteCas { expected: 1, held: Some(true) };
        assert_eq!(key(None).step(&gone), Some(key(None)));
        assert_eq!(key(Some(2)).step(&gone), None);
    }
}
