//! Limits the number of concurrent requests. When a server is overloaded, it rejects less important
//! classes of requests first, before it does any work for them. A small part of the capacity is
//! reserved for each class, so that no class can keep another one out completely.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use metrics::Gauge;
use model::rpc::RpcError;

/// Maximum number of active requests of all classes together. Blocking reads do not count while
/// they wait. Each active request needs a few KiB of memory.
const ACTIVE_MAX: usize = 16_384;
/// Each class may always have [`ACTIVE_MAX`] / [`RESERVED_PART`] active requests, even if the total
/// has already reached [`ACTIVE_MAX`]. So the total can be slightly higher than [`ACTIVE_MAX`].
const RESERVED_PART: usize = 32;
/// Maximum number of waiting blocking reads. Each needs about 1 KiB of memory.
const PARKED_MAX: usize = 262_144;

/// After an election, the requests that have waited for the new leader continue one by one, this
/// far apart on average. Otherwise they could overload the leader during its first tasks.
const RESUME_PAUSE: Duration = Duration::from_micros(50);
/// Minimum of [`AdmittedRequest::resume_time`]. It is short, because it prolongs each leadership transfer.
pub(super) const RESUME_MIN: Duration = Duration::from_millis(5);
/// Maximum of [`AdmittedRequest::resume_time`] for active requests.
const RESUME_ACTIVE_MAX: Duration = Duration::from_millis(500);
/// Maximum of [`AdmittedRequest::resume_time`] for waiting blocking reads. It is longer, because these
/// reads usually wait for minutes anyway.
const RESUME_PARKED_MAX: Duration = Duration::from_secs(2);

/// Class of a request, from the most to the least important. Raft messages use separate connections
/// and are not limited here.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RequestClass {
    /// Requests about sessions and leases, commands of operators, and status requests. Agents use
    /// the responses to status requests to choose a server.
    Session,
    /// The writes that agents make by themselves: their services, and the results of health checks.
    Agent,
    /// All other writes.
    Write,
    /// Reads that do not wait for a change.
    Read,
    /// Blocking reads, before they begin to wait. Their clients already have the data, and only
    /// want to know whether it has changed.
    Watch,
}

impl RequestClass {
    pub(super) const ALL: [Self; 5] =
        [Self::Session, Self::Agent, Self::Write, Self::Read, Self::Watch];

    /// Returns the total number of active requests, of all classes together, at which further
    /// requests of this class are rejected. `all` is the maximum number of active requests.
    fn room(self, all: usize) -> usize {
        match self {
            RequestClass::Session => all,
            RequestClass::Agent => all / 8 * 7,
            RequestClass::Write => all / 4 * 3,
            RequestClass::Read => all / 2,
            RequestClass::Watch => all / 8 * 3,
        }
    }

    pub(crate) fn label(self) -> &'static str {
        match self {
            RequestClass::Session => "session",
            RequestClass::Agent => "agent",
            RequestClass::Write => "write",
            RequestClass::Read => "read",
            RequestClass::Watch => "watch",
        }
    }
}

/// Counts active requests and waiting reads.
#[derive(Clone)]
pub(crate) struct RequestAdmission(Arc<Counts>);

struct Counts {
    active: AtomicUsize,
    /// The active requests of each class, in the order of [`RequestClass::ALL`].
    active_by_class: [AtomicUsize; RequestClass::ALL.len()],
    parked: AtomicUsize,
    active_max: usize,
    parked_max: usize,
    /// Number of waiting blocking reads, as a metric.
    parked_gauge: Gauge,
}

impl Default for RequestAdmission {
    fn default() -> Self {
        Self::with_limits(ACTIVE_MAX, PARKED_MAX)
    }
}

impl RequestAdmission {
    pub(crate) fn with_limits(active_max: usize, parked_max: usize) -> Self {
        Self(Arc::new(Counts {
            active: AtomicUsize::new(0),
            active_by_class: Default::default(),
            parked: AtomicUsize::new(0),
            active_max,
            parked_max,
            parked_gauge: metrics::gauge!("muster.watch.parked"),
        }))
    }

    /// Admits a request, or rejects it if there are too many.
    pub(crate) fn enter(&self, class: RequestClass) -> Result<AdmittedRequest, RpcError> {
        let counts = &self.0;
        let reserved = counts.active_max / RESERVED_PART;
        let room = match counts.of(class).load(Ordering::Relaxed) < reserved {
            true => usize::MAX,
            false => class.room(counts.active_max),
        };
        take(&counts.active, room).inspect_err(|_| refused(class.label()))?;
        counts.of(class).fetch_add(1, Ordering::Relaxed);
        Ok(AdmittedRequest { counts: Arc::clone(counts), class, parked: false })
    }
}

impl Counts {
    fn of(&self, class: RequestClass) -> &AtomicUsize {
        &self.active_by_class[class as usize]
    }

    /// Records that a request of this class is no longer active.
    fn leave(&self, class: RequestClass) {
        self.active.fetch_sub(1, Ordering::Relaxed);
        self.of(class).fetch_sub(1, Ordering::Relaxed);
    }
}

fn take(count: &AtomicUsize, room: usize) -> Result<(), RpcError> {
    let add = |now: usize| (now < room).then_some(now + 1);
    count
        .try_update(Ordering::Relaxed, Ordering::Relaxed, add)
        .map(drop)
        .map_err(|_| RpcError::Busy)
}

fn refused(class: &'static str) {
    metrics::counter!("muster.rpc.refused", "class" => class).increment(1);
}

/// An admitted request. Dropping it frees its slot.
pub(crate) struct AdmittedRequest {
    counts: Arc<Counts>,
    class: RequestClass,
    parked: bool,
}

impl AdmittedRequest {
    /// Whether the request has ever waited as a blocking read.
    pub(crate) fn has_parked(&self) -> bool {
        self.parked
    }

    /// After an election, requests do not all continue at the same moment. Returns the length of
    /// the period over which they are spread. It is proportional to the number of waiting requests,
    /// within limits. Blocking reads that wait are counted separately from all other requests.
    pub(crate) fn resume_time(&self) -> Duration {
        let (count, longest) = match self.parked {
            true => (&self.counts.parked, RESUME_PARKED_MAX),
            false => (&self.counts.active, RESUME_ACTIVE_MAX),
        };
        let count = u32::try_from(count.load(Ordering::Relaxed)).unwrap_or(u32::MAX);
        RESUME_PAUSE.saturating_mul(count).clamp(RESUME_MIN, longest)
    }

    /// Counts the request as a waiting blocking read from now on, and no longer as an active
    /// request. Fails if too many reads are waiting.
    pub(crate) fn park(&mut self) -> Result<(), RpcError> {
        if !self.parked {
            take(&self.counts.parked, self.counts.parked_max).inspect_err(|_| refused("watch"))?;
            self.counts.leave(self.class);
            self.counts.parked_gauge.increment(1.0);
            self.parked = true;
        }
        Ok(())
    }
}

impl Drop for AdmittedRequest {
    fn drop(&mut self) {
        if self.parked {
            self.counts.parked_gauge.decrement(1.0);
            self.counts.parked.fetch_sub(1, Ordering::Relaxed);
        } else {
            self.counts.leave(self.class);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn active(admission: &RequestAdmission) -> usize {
        admission.0.active.load(Ordering::Relaxed)
    }

    #[test]
    fn less_important_classes_are_rejected_first() {
        use RequestClass::{Agent, Read, Session, Watch, Write};
        // Columns: active requests, and the classes that are still admitted.
        let cases: [(usize, &[RequestClass]); 7] = [
            (1, &[Session, Agent, Write, Read, Watch]),
            (2, &[Session, Agent, Write, Read, Watch]),
            (3, &[Session, Agent, Write, Read]),
            (4, &[Session, Agent, Write]),
            (6, &[Session, Agent]),
            (7, &[Session]),
            (8, &[]),
        ];
        for (requests, admitted) in cases {
            let admission = RequestAdmission::with_limits(8, 1);
            let held: Vec<_> = (0..requests).map(|_| admission.enter(Session)).collect();
            assert!(held.iter().all(Result::is_ok));
            for class in RequestClass::ALL {
                let entered = admission.enter(class).map(drop);
                let expected = if admitted.contains(&class) { Ok(()) } else { Err(RpcError::Busy) };
                assert_eq!(entered, expected, "{class:?} with {requests} requests");
            }
            drop(held);
            assert_eq!(active(&admission), 0);
        }
    }

    #[test]
    fn no_class_keeps_another_one_out() {
        const ALL: usize = 2 * RESERVED_PART;
        for busy in RequestClass::ALL {
            let admission = RequestAdmission::with_limits(ALL, 1);
            let mut held: Vec<_> =
                std::iter::from_fn(|| admission.enter(busy).ok()).take(2 * ALL).collect();
            assert!(held.len() <= ALL, "{busy:?}");
            for other in RequestClass::ALL.into_iter().filter(|other| *other != busy) {
                let admitted = std::iter::from_fn(|| admission.enter(other).ok()).take(2);
                held.extend(admitted);
                assert_eq!(admission.0.of(other).load(Ordering::Relaxed), 2, "{busy:?} {other:?}");
            }
            held.clear();
            assert_eq!(active(&admission), 0);
            let of_class =
                RequestClass::ALL.map(|class| admission.0.of(class).load(Ordering::Relaxed));
            assert_eq!(of_class, [0; 5]);
        }
    }

    #[test]
    fn waiting_reads_have_a_limit_of_their_own() {
        let admission = RequestAdmission::with_limits(4, 1);
        let mut held: Vec<_> = (0..2)
            .map(|_| admission.enter(RequestClass::Read).expect("half is for reads"))
            .collect();
        held[0].park().expect("one may wait");
        held[0].park().expect("it already waits");
        assert_eq!(held[1].park(), Err(RpcError::Busy));
        assert_eq!(active(&admission), 1);
        held.clear();
        assert_eq!(active(&admission), 0);
        assert_eq!(admission.0.parked.load(Ordering::Relaxed), 0);
    }

    #[test]
    fn more_requests_take_more_time_to_continue() {
        for (requests, parked, ms) in [
            (1, false, 5),
            (1_000, false, 50),
            (12_000, false, 500),
            (1_000, true, 50),
            (12_000, true, 600),
            (50_000, true, 2_000),
        ] {
            let admission = RequestAdmission::with_limits(usize::MAX, usize::MAX);
            let enter = |_| {
                let mut entered = admission.enter(RequestClass::Session).expect("no limit");
                if parked {
                    entered.park().expect("no limit");
                }
                entered
            };
            let held: Vec<_> = (0..requests).map(enter).collect();
            let time = held.first().map(AdmittedRequest::resume_time);
            assert_eq!(time, Some(Duration::from_millis(ms)), "{requests}, parked: {parked}");
        }
    }
}
