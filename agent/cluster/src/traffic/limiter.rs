//! The rate limits of an agent, and the tasks that borrow tokens for the global ones.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use model::Name;
use model::backend::Backend;
use model::rpc::{Body, Reply, Request};
use model::traffic::{QuotaRequest, TrafficOp};
use rt::{Clock, Rng, Tasks};
use tokio::time::{Instant, sleep};

use super::labels::CallerLabels;
use super::quota::{QuotaDecision, QuotaLoanResult, QuotaTable};
use super::rule_feeds::{ServiceKey, ServiceRules};
use crate::problems::SERVER_REQUESTS;

/// Average pause between two requests for the same service. Each pause is random, because an agent
/// that always came just after another one would always find the bucket empty.
const PAUSE: Duration = Duration::from_millis(100);

/// Like [`PAUSE`], while the leader counts as unreachable.
const LOST_PAUSE: Duration = Duration::from_secs(1);

/// How long a request looks for the leader, in milliseconds.
const HOLD_MS: u64 = 1_000;

pub(super) struct QuotaLimiter {
    table: Mutex<QuotaTable>,
    backend: Arc<dyn Backend>,
    clock: Clock,
    started: Instant,
    rng: Rng,
    tasks: Tasks,
}

impl QuotaLimiter {
    pub(super) fn new(
        backend: Arc<dyn Backend>,
        clock: &Clock,
        rng: &Rng,
        tasks: &Tasks,
    ) -> Arc<Self> {
        let (clock, started, rng, tasks) = (clock.clone(), clock.now(), rng.clone(), tasks.clone());
        Arc::new(Self { table: Mutex::default(), backend, clock, started, rng, tasks })
    }

    pub(super) fn take(
        self: &Arc<Self>,
        rules: &ServiceRules,
        token: &Name,
        labels: CallerLabels<'_>,
        count: u32,
    ) -> QuotaDecision {
        let now = self.now();
        let (decision, starts) = rt::lock(&self.table).take(rules, (token, labels), count, now);
        if starts {
            let service = (rules.key.clone(), Name::clone(&rules.row.service));
            self.tasks.spawn_until_stop("traffic-quota", Arc::clone(self).borrow_tokens(service));
        }
        let [allowed, refused] = rules.quota_counters.get_or_init(|| {
            ["allowed", "refused"].map(|result| {
                let service = rules.key.name.to_string();
                metrics::counter!("muster.traffic.quota", "service" => service, "result" => result)
            })
        });
        let counter = if matches!(decision, QuotaDecision::Allowed(_)) { allowed } else { refused };
        counter.increment(1);
        decision
    }

    /// Talks to the leader about the buckets of a service, until none has had calls.
    async fn borrow_tokens(self: Arc<Self>, (key, service): (ServiceKey, Name)) {
        let mut problem = SERVER_REQUESTS.handle();
        loop {
            let next = rt::lock(&self.table).next_requests(&key, self.now());
            let Some((token, requests)) = next else { return };
            let op = TrafficOp::Borrow(Name::clone(&service), requests.clone());
            let (dc, namespace) = (Name::clone(&key.dc), Name::clone(&key.namespace));
            let request =
                Request { token, dc, namespace, hold_ms: HOLD_MS, ..Request::new(op.into()) };
            let reply = self.backend.ask(request).await;
            let result = match &reply {
                Ok(Reply { body: Body::QuotaGrants(grants), .. }) => {
                    QuotaLoanResult::Granted(grants)
                }
                Err(error) if error.kind().is_outage() => QuotaLoanResult::Unanswered,
                _ => QuotaLoanResult::Refused,
            };

            problem.set(reply.as_ref().err().map(|error| format!("quota of {service}: {error}")));
            if let Err(error) = &reply {
                metrics::counter!("muster.traffic.borrow.failed").increment(1);
                tracing::debug!(service = &*service, %error, "cannot borrow quota from the leader");
            }

            let has_more = reply.is_ok() && requests.len() == QuotaRequest::BATCH_MAX;
            let has_leader = rt::lock(&self.table).on_result(&key, requests, &result, self.now());
            if !has_more {
                let pause = if has_leader { PAUSE } else { LOST_PAUSE };
                sleep(pause / 2 + self.rng.jitter(pause)).await;
            }
        }
    }

    fn now(&self) -> Duration {
        self.clock.now() - self.started
    }
}
