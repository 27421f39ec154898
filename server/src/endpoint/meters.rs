//! Metrics of requests, with Consul's names, and the log of slow requests.

use std::time::Duration;

use metrics::{Counter, Histogram};
use model::rpc::Op;
use tokio::time::Instant;

use super::Endpoint;
use super::admission::RequestClass;
use crate::delays::WaitTimes;

/// Minimum duration of a request that is logged as slow. Blocking reads that have waited for a
/// change are not logged.
pub(super) const SLOW: Duration = Duration::from_secs(1);

/// Counters and timers of requests.
pub(super) struct RequestMetrics {
    requests: Counter,
    reads: Counter,
    failed: Counter,
    pub(super) other_datacenter: Counter,
    kv: Histogram,
    txn: Histogram,
    register: Histogram,
    deregister: Histogram,
    session: Histogram,
    session_renew: Histogram,
    prepared_query: Histogram,
    acl: Histogram,
    /// Durations of the requests of each class.
    classes: [(RequestClass, Histogram); RequestClass::ALL.len()],
}

impl Default for RequestMetrics {
    fn default() -> Self {
        Self {
            requests: metrics::counter!("rpc.request"),
            reads: metrics::counter!("rpc.query"),
            failed: metrics::counter!("rpc.request_error"),
            other_datacenter: metrics::counter!("rpc.cross-dc"),
            kv: metrics::histogram!("kvs.apply"),
            txn: metrics::histogram!("txn.apply"),
            register: metrics::histogram!("catalog.register"),
            deregister: metrics::histogram!("catalog.deregister"),
            session: metrics::histogram!("session.apply"),
            session_renew: metrics::histogram!("session.renew"),
            prepared_query: metrics::histogram!("prepared-query.apply"),
            acl: metrics::histogram!("acl.apply"),
            classes: RequestClass::ALL.map(|class| {
                (class, metrics::histogram!("muster.endpoint.seconds", "class" => class.label()))
            }),
        }
    }
}

impl RequestMetrics {
    /// Counts a request that was received.
    pub(super) fn received(&self, op: &Op) {
        self.requests.increment(1);
        if !op.is_write() {
            self.reads.increment(1);
        }
    }

    /// Records the duration of a request that did not wait for a change.
    pub(super) fn finished(&self, class: RequestClass, took: Duration) {
        if let Some((_, timer)) = self.classes.iter().find(|(found, _)| *found == class) {
            timer.record(took.as_secs_f64());
        }
    }

    /// Counts a request that has failed.
    pub(super) fn failed(&self) {
        self.failed.increment(1);
    }

    /// Records the duration of a write on the leader.
    pub(super) fn wrote(&self, op: &Op, took: Duration) {
        let timer = match op {
            Op::Kv(_) => &self.kv,
            Op::Txn(_) | Op::RangeTxn(_) => &self.txn,
            Op::Register(_) => &self.register,
            Op::Deregister { .. } => &self.deregister,
            Op::SessionCreate(_) | Op::MarkedSessionCreate(_) | Op::SessionDestroy { .. } => {
                &self.session
            }
            Op::SessionRenew { .. } => &self.session_renew,
            Op::PreparedQueryWrite(_) => &self.prepared_query,
            Op::AclWrite(_) => &self.acl,
            _ => return,
        };
        timer.record(took.as_secs_f64());
    }
}

impl Endpoint {
    /// Logs a slow request, and how long it has waited for the disk, in the queue of proposals, and
    /// for a leader. A follower leaves out the disk and the queue: these times are in the leader's
    /// log.
    pub(super) fn log_slow(&self, trace_id: u64, class: &str, began: Instant, success: bool) {
        let now = self.now();
        let mut waited = self.delays.between(began, now);
        if !self.leadership.get().is_leader {
            (waited.disk, waited.queue) = Default::default();
        }
        let [disk_ms, queue_ms, leader_ms] =
            [waited.disk, waited.queue, waited.leader].map(WaitTimes::shown);
        let took = now - began;
        tracing::info!(
            trace_id,
            class,
            ?took,
            success,
            disk_ms,
            queue_ms,
            leader_ms,
            "slow request"
        );
    }
}
