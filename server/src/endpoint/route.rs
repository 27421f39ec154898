//! Determines where a request is handled (no I/O).

use std::net::SocketAddr;
use std::time::Duration;

use model::rpc::{Consistency, RpcError};
use tokio::time::Instant;

use super::table::{OpLocation, OpRule, RetryPolicy};
use crate::consensus::Leadership;
use crate::planted::{Bug, planted};

/// Maximum wait of a blocking read: 600 s plus a jitter of one sixteenth, as in Consul.
const WAIT_MAX: Duration = Duration::from_millis(637_500);
/// Maximum time that a request may wait for a leader (its hold time).
const HOLD_MAX: Duration = Duration::from_secs(60);

/// Sender of a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Caller {
    /// The agent in this process.
    Agent,
    /// The agent of another node. It can also send its requests to other servers.
    Client,
    /// Another server of this datacenter that forwards a client's request. The other server does
    /// the retries.
    Server,
    /// A server of another datacenter that forwards a client's request.
    Remote,
    /// This server itself, which leaves the cluster.
    Itself,
    /// Another server of this datacenter, which leaves the cluster and asks to be removed.
    Leaver,
}

impl Caller {
    /// Whether this server must find the leader and retry on behalf of the caller.
    pub(crate) fn needs_retries(self) -> bool {
        !matches!(self, Caller::Server | Caller::Leaver)
    }

    /// Whether the caller can send its request to another server of this datacenter.
    pub(crate) fn has_other_servers(self) -> bool {
        matches!(self, Caller::Client | Caller::Remote)
    }

    /// Whether the caller's token is checked. A server needs no permission to leave the cluster.
    pub(crate) fn needs_token(self) -> bool {
        !matches!(self, Caller::Itself | Caller::Leaver)
    }

    /// Whether this server may forward the request to another datacenter. A request that has
    /// already been forwarded may not be forwarded again. Otherwise it could go round in circles.
    pub(crate) fn may_leave(self) -> bool {
        matches!(self, Caller::Agent | Caller::Client)
    }
}

/// State of this server that determines whether it may answer stale reads.
#[derive(Debug, Clone, Copy)]
pub(crate) struct StaleReadStatus {
    pub(crate) leadership: Leadership,
    /// Whether this server has caught up with the other servers since its start.
    pub(crate) ready: bool,
    /// Whether this server has any data that it may use. A new server has none until a leader sends it.
    pub(crate) has_data: bool,
    /// Whether the other servers have been asked, and no leader is in sight.
    pub(crate) is_last_resort: bool,
}

/// Confirmation that this server needs before it reads from its own state.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ReadConfirmation {
    /// This server needs no confirmation.
    No,
    /// This server must hold the leader's lease.
    Lease,
    /// This server, as the leader, must complete a new quorum round.
    Round,
    /// This server must get a read index from the current leader.
    AskLeader,
    /// The same, but the leader may rely on its lease.
    AskLease,
}

/// Where a request is handled.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RequestRoute {
    /// This server handles the request, after it has obtained this confirmation.
    Here(ReadConfirmation),
    /// The request is forwarded to the leader or the relay at this address.
    Forward(SocketAddr),
}

/// Returns the route, or the reason why the request cannot be handled now. Calls `server_status`
/// only for stale reads, because it costs more than the rest of this function.
pub(crate) fn route(
    rule: &OpRule,
    consistency: Consistency,
    caller: Caller,
    leadership: &Leadership,
    server_status: impl FnOnce() -> StaleReadStatus,
) -> Result<RequestRoute, RpcError> {
    match (rule.target, consistency) {
        (OpLocation::Here | OpLocation::Gossip, _)
        | (OpLocation::LeaderUnlessStale, Consistency::Stale) => {
            Ok(RequestRoute::Here(ReadConfirmation::No))
        }
        (OpLocation::Tables | OpLocation::Archive, Consistency::Stale) => {
            caught_up(&server_status())?;
            Ok(RequestRoute::Here(ReadConfirmation::No))
        }
        (OpLocation::Tables, Consistency::Consistent)
            if !leadership.is_leader && planted(Bug::StaleAsConsistent) =>
        {
            caught_up(&server_status())?;
            Ok(RequestRoute::Here(ReadConfirmation::No))
        }
        (OpLocation::Tables, Consistency::Consistent) if !leadership.is_leader => {
            leadership.leader.ok_or(RpcError::NoLeader)?;
            Ok(RequestRoute::Here(ReadConfirmation::AskLeader))
        }
        (OpLocation::Tables, Consistency::Consistent) => {
            Ok(RequestRoute::Here(ReadConfirmation::Round))
        }
        (OpLocation::Tables, Consistency::Default) => {
            to_leader(ReadConfirmation::Lease, caller, leadership)
        }
        (OpLocation::Leader | OpLocation::LeaderUnlessStale | OpLocation::Archive, _) => {
            to_leader(ReadConfirmation::No, caller, leadership)
        }
    }
}

/// Returns the route of a default read that waits for a change, if `route` is that of other default reads.
/// A follower holds it itself, so that the leader need not send each change to all readers.
pub(crate) fn route_of_waiting_read(
    route: RequestRoute,
    rule: &OpRule,
    is_ready: bool,
) -> RequestRoute {
    match route {
        RequestRoute::Forward(_) if rule.target == OpLocation::Tables && is_ready => {
            RequestRoute::Here(ReadConfirmation::AskLease)
        }
        route => route,
    }
}

/// Whether a request goes to the relay while this server has one. Only its own agent needs that: other
/// callers can ask another server themselves. Questions about this server stay here.
pub(crate) fn may_use_relay(rule: &OpRule, consistency: Consistency, caller: Caller) -> bool {
    let stays = match rule.target {
        OpLocation::Here | OpLocation::Gossip | OpLocation::Archive => true,
        OpLocation::LeaderUnlessStale => consistency == Consistency::Stale,
        OpLocation::Tables => consistency == Consistency::Stale && rule.is_stale_local,
        OpLocation::Leader => false,
    };
    caller == Caller::Agent && !stays
}

fn caught_up(server_status: &StaleReadStatus) -> Result<(), RpcError> {
    // A server without data must not claim that there are no services and keys.
    if server_status.ready || server_status.has_data && server_status.is_last_resort {
        return Ok(());
    }
    Err(if server_status.leadership.leader.is_some() {
        RpcError::NotReady
    } else {
        RpcError::NoLeader
    })
}

/// Returns the route of a request that only the leader can answer.
pub(crate) fn to_leader(
    confirm: ReadConfirmation,
    caller: Caller,
    leadership: &Leadership,
) -> Result<RequestRoute, RpcError> {
    if leadership.is_leader {
        return Ok(RequestRoute::Here(confirm));
    }
    match (caller, leadership.leader) {
        (Caller::Agent | Caller::Client | Caller::Remote | Caller::Itself, Some((_, address))) => {
            Ok(RequestRoute::Forward(address))
        }
        // The server that forwarded the request must find the leader itself. If this server
        // forwarded the request again, the two servers could send it back and forth, because each
        // believes that the other one is the leader.
        (Caller::Server | Caller::Leaver, _) | (_, None) => Err(RpcError::NoLeader),
    }
}

/// Whether the request may be retried after this error. `stamped` means that the request has a
/// retry stamp, by which the log detects a repeated write.
pub(crate) fn may_retry(error: &RpcError, again: RetryPolicy, stamped: bool) -> bool {
    match error {
        // After these errors it is certain that the request had no effect.
        RpcError::NoLeader | RpcError::NotReady | RpcError::Leaving => true,
        RpcError::Broken(_) => match again {
            RetryPolicy::Harmless => true,
            RetryPolicy::Stamped => stamped,
            RetryPolicy::Never => false,
        },
        // Retry here, because no other server can execute the write either.
        error if error.is_leader_limited() => true,
        // All other errors are final. For example, an overloaded server has rejected the request,
        // and a retry would only add to the load.
        _ => false,
    }
}

/// Whether the caller should repeat the request at another server at once. This server may still be
/// catching up with the log, which takes minutes if there is much data. Or it `is_cut_off`: it has no
/// leader, while the other servers may have one.
pub(crate) fn is_for_others(
    error: &RpcError,
    caller: Caller,
    consistency: Consistency,
    is_cut_off: bool,
) -> bool {
    caller == Caller::Client
        && match error {
            RpcError::NotReady => consistency == Consistency::Stale,
            RpcError::NoLeader => is_cut_off,
            _ => false,
        }
}

/// Time limits of a request: how long it may wait as a blocking read, and how long it may wait for
/// a leader (the hold time).
#[derive(Debug, Clone, Copy)]
pub(crate) struct TimeLimits {
    pub(crate) wait_end: Instant,
    pub(crate) hold: Duration,
    /// When the current series of failed attempts began. `None` if no attempt has failed yet.
    failing_since: Option<Instant>,
}

impl TimeLimits {
    pub(crate) fn new(wait_ms: u64, hold_ms: u64, now: Instant) -> Self {
        let wait = Duration::from_millis(wait_ms).min(WAIT_MAX);
        let hold = Duration::from_millis(hold_ms).min(HOLD_MAX);
        Self { wait_end: now + wait, hold, failing_since: None }
    }

    /// Records that the attempt that began at `began` has failed now. Returns the deadline for
    /// retries, or `None` if the deadline has passed.
    ///
    /// The hold time (the time for finding a leader) starts with the first failure of a series. A
    /// read that has waited for minutes therefore still gets the full hold time when its leader
    /// fails. If the attempt did not wait for a change, its own duration is part of the hold time.
    pub(crate) fn failed(&mut self, began: Instant, now: Instant) -> Option<Instant> {
        let since = match self.failing_since {
            Some(since) if now - began < self.hold => since,
            _ if now - began < self.hold => began,
            _ => now.min(self.wait_end).max(began),
        };
        self.failing_since = Some(since);
        let end = since + self.hold;
        (now < end).then_some(end)
    }

    /// Gives the next failure the full hold time.
    pub(crate) fn restart_hold(&mut self) {
        self.failing_since = None;
    }

    /// Returns the remaining times in milliseconds for an attempt that starts now: for waiting as a
    /// blocking read, and for finding a leader.
    pub(crate) fn left_ms(&self, now: Instant) -> (u64, u64) {
        let hold_end = self.failing_since.map_or(now + self.hold, |since| since + self.hold);
        let ms = |end: Instant| rt::millis(end.saturating_duration_since(now));
        (ms(self.wait_end), ms(hold_end))
    }
}

#[cfg(test)]
mod tests {
    use model::NodeId;
    use model::rpc::{KvWrite, Op};

    use super::super::table::rule;
    use super::*;

    const LEADER: ([u8; 16], &str) = ([9; 16], "127.0.0.9:8300");

    fn server_status(leads: bool, leader: bool) -> StaleReadStatus {
        let address = LEADER.1.parse().expect("valid");
        let leader = (leads || leader).then_some((NodeId(LEADER.0), address));
        StaleReadStatus {
            leadership: Leadership { term: 1, leader, is_leader: leads },
            ready: true,
            has_data: true,
            is_last_resort: false,
        }
    }

    #[test]
    fn each_kind_of_request_finds_its_server() {
        use Consistency::{Consistent, Default, Stale};
        let read = Op::KvGet { key: "a".into() };
        let write = Op::Kv(KvWrite::Delete { key: "a".into() });
        let (here, forward) = (
            |confirm| Ok(RequestRoute::Here(confirm)),
            Ok(RequestRoute::Forward(LEADER.1.parse().expect("v"))),
        );
        let none = || Err(RpcError::NoLeader);
        // Columns: operation, consistency mode, caller, then the route on the leader, on a follower
        // and without a leader.
        for (op, consistency, caller, on_leader, on_follower, alone) in [
            (&read, Default, Caller::Agent, here(ReadConfirmation::Lease), forward.clone(), none()),
            (&read, Default, Caller::Server, here(ReadConfirmation::Lease), none(), none()),
            (
                &read,
                Default,
                Caller::Remote,
                here(ReadConfirmation::Lease),
                forward.clone(),
                none(),
            ),
            (
                &read,
                Consistent,
                Caller::Agent,
                here(ReadConfirmation::Round),
                here(ReadConfirmation::AskLeader),
                none(),
            ),
            (
                &read,
                Stale,
                Caller::Agent,
                here(ReadConfirmation::No),
                here(ReadConfirmation::No),
                here(ReadConfirmation::No),
            ),
            (&write, Default, Caller::Agent, here(ReadConfirmation::No), forward.clone(), none()),
            (&write, Stale, Caller::Agent, here(ReadConfirmation::No), forward.clone(), none()),
            (&write, Default, Caller::Server, here(ReadConfirmation::No), none(), none()),
            (
                &Op::StatusLeader,
                Default,
                Caller::Agent,
                here(ReadConfirmation::No),
                here(ReadConfirmation::No),
                here(ReadConfirmation::No),
            ),
            (
                &Op::RaftConfiguration,
                Default,
                Caller::Agent,
                here(ReadConfirmation::No),
                forward,
                none(),
            ),
            (
                &Op::RaftConfiguration,
                Stale,
                Caller::Agent,
                here(ReadConfirmation::No),
                here(ReadConfirmation::No),
                here(ReadConfirmation::No),
            ),
        ] {
            let go = |status: StaleReadStatus| {
                route(&rule(op), consistency, caller, &status.leadership, || status)
            };
            assert_eq!(go(server_status(true, true)), on_leader, "{op:?} {consistency:?} leader");
            assert_eq!(
                go(server_status(false, true)),
                on_follower,
                "{op:?} {consistency:?} follower"
            );
            assert_eq!(go(server_status(false, false)), alone, "{op:?} {consistency:?} alone");
        }
    }

    #[test]
    fn a_server_that_lags_answers_stale_reads_only_as_the_last_resort() {
        let read = rule(&Op::Nodes { meta: Default::default() });
        let mut fresh = StaleReadStatus { ready: false, ..server_status(false, false) };
        let go = |s: &StaleReadStatus| {
            route(&read, Consistency::Stale, Caller::Agent, &s.leadership, || *s)
        };
        assert_eq!(go(&fresh), Err(RpcError::NoLeader));
        fresh.is_last_resort = true;
        assert_eq!(go(&fresh), Ok(RequestRoute::Here(ReadConfirmation::No)));
        fresh.has_data = false;
        assert_eq!(go(&fresh), Err(RpcError::NoLeader));
        let catching_up = StaleReadStatus { ready: false, ..server_status(false, true) };
        assert_eq!(go(&catching_up), Err(RpcError::NotReady));
    }

    #[test]
    fn requests_are_only_retried_if_repeating_them_is_safe() {
        let lost = RpcError::Broken("x".into());
        assert!(may_retry(&lost, RetryPolicy::Harmless, false));
        assert!(may_retry(&lost, RetryPolicy::Stamped, true));
        assert!(!may_retry(&lost, RetryPolicy::Stamped, false));
        assert!(!may_retry(&lost, RetryPolicy::Never, true));
        assert!(may_retry(&RpcError::NoLeader, RetryPolicy::Never, false));
        assert!(!may_retry(&RpcError::Busy, RetryPolicy::Harmless, true));
        assert!(may_retry(&RpcError::leader_limited(), RetryPolicy::Never, false));
    }

    #[test]
    fn only_stale_reads_of_agents_are_sent_from_a_new_server_to_others() {
        use Consistency::{Default, Stale};
        for (error, caller, consistency, sent) in [
            (RpcError::NotReady, Caller::Client, Stale, true),
            (RpcError::NotReady, Caller::Agent, Stale, false),
            (RpcError::NotReady, Caller::Client, Default, false),
            (RpcError::NoLeader, Caller::Client, Stale, false),
        ] {
            let is_sent = |is_cut_off| is_for_others(&error, caller, consistency, is_cut_off);
            assert_eq!(is_sent(false), sent, "{error} {caller:?}");
            let lacks_leader = error == RpcError::NoLeader && caller == Caller::Client;
            assert_eq!(is_sent(true), sent || lacks_leader, "{error} {caller:?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn the_hold_time_begins_with_the_first_of_several_failures() {
        let start = Instant::now();
        let after = |ms| start + Duration::from_millis(ms);
        let mut time = TimeLimits::new(60_000, 7_000, start);
        assert_eq!(time.failed(start, after(10)), Some(after(7_000)));
        assert_eq!(time.left_ms(after(1_000)), (59_000, 6_000));
        assert_eq!(time.failed(after(6_000), after(7_000)), None);
        // The read had waited for half a minute since the last failure, so a new series of failures
        // begins.
        assert_eq!(time.failed(after(7_000), after(40_000)), Some(after(47_000)));
        // Both attempts ran for 3.3 s beyond their wait time. That is more than the hold time of 3
        // s, so there is no retry.
        assert_eq!(TimeLimits::new(0, 3_000, start).failed(start, after(3_300)), None);
        assert_eq!(TimeLimits::new(5_000, 3_000, start).failed(start, after(8_300)), None);
        assert_eq!(TimeLimits::new(u64::MAX, u64::MAX, start).left_ms(start), (637_500, 60_000));
    }
}
