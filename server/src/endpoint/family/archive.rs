//! Operations whose request or response has a body: saving and restoring archives of the whole
//! state (Consul API docs, /v1/snapshot), and the [export of keys](super::key_export).
//!
//! A request waits for a leader like any other request. After that, only a request without a
//! body is retried. A request to restore the state has a body, which can be read only once.

use std::sync::Arc;
use std::time::Duration;

use futures_util::stream;
use model::Name;
use model::backend::ByteStream;
use model::rpc::{ARCHIVE_TIME_MAX, Body, Consistency, Op, Reply, Request, RpcError};
use net::retry_pause;
use tokio::time::Instant;

use super::acl::actor;
use crate::datacenters::ReplyWithBody;
use crate::endpoint::admission::AdmittedRequest;
use crate::endpoint::forward::ANSWER_GRACE;
use crate::endpoint::route::{Caller, RequestRoute, TimeLimits, may_retry};
use crate::endpoint::table::{OpLocation, OpRule, RetryPolicy, rule};
use crate::endpoint::{Endpoint, ReadConfirmation, rejected};

impl Endpoint {
    /// Handles a request that has a body or whose reply has one.
    pub(crate) async fn exchange(
        self: &Arc<Self>,
        request: Request,
        caller: Caller,
        body: ByteStream,
    ) -> ReplyWithBody {
        let rule = rule(&request.op);
        if rule.target != OpLocation::Archive {
            return Err(rejected("this operation does not support a body"));
        }
        self.limit_rate(&request, &rule)?;
        self.admit_namespace(&request)?;
        let elsewhere = self.other_datacenter(&request, caller)?;
        if request.op == Op::SnapshotRestore && request.consistency == Consistency::Stale {
            return Err(rejected("stale not allowed for restore"));
        }
        let entered = self.admission.enter(rule.class)?;
        if let Some(datacenter) = elsewhere {
            return self.parts.datacenters.exchange(&datacenter, request, body).await;
        }
        let mut time = TimeLimits::new(0, request.hold_ms, self.now());
        let mut body = Some(body);
        let mut tries = 0_u32;
        loop {
            let (began, before) = (self.now(), self.leadership.get());
            let way = self.way(&rule, &request, caller, &mut time, &entered).await?;
            let body = body.take().unwrap_or_else(|| Box::pin(stream::empty()));
            let error = match self.exchange_at(way, &request, body, &time).await {
                Ok(exchanged) => return Ok(exchanged),
                Err(error) => error,
            };
            let again = rule.again == RetryPolicy::Harmless && self.retries(caller, &rule, &error);
            let (true, Some(end)) = (again, time.failed(began, self.now())) else {
                return Err(error);
            };
            let pause = retry_pause(&error, tries, &self.parts.rng);
            self.pause(pause, end, before, &entered).await;
            tries = tries.saturating_add(1);
        }
    }

    /// Sends a request to the leader, or handles it on this server.
    async fn exchange_at(
        &self,
        way: RequestRoute,
        request: &Request,
        body: ByteStream,
        time: &TimeLimits,
    ) -> ReplyWithBody {
        match way {
            RequestRoute::Forward(leader) => {
                let (_, hold_ms) = time.left_ms(self.now());
                let limit = match request.op.may_restore() {
                    true => ARCHIVE_TIME_MAX,
                    false => Duration::from_millis(hold_ms) + ANSWER_GRACE,
                };
                let request = Request { hold_ms, ..request.clone() };
                self.parts.peers.exchange(leader, request, body, limit).await
            }
            RequestRoute::Here(_) => {
                let line = self.begin_audit(request);
                let exchanged = self.exchange_here(request, body).await;
                self.end_audit(line, request, exchanged.as_ref().map(|(reply, _)| reply));
                exchanged
            }
        }
    }

    async fn exchange_here(&self, request: &Request, body: ByteStream) -> ReplyWithBody {
        if let Op::KvExport { prefix } = &request.op {
            return self.export_keys(request, prefix).await;
        }
        if let Op::Undo(op) = &request.op {
            return Box::pin(self.exchange_undo(request, op, body)).await;
        }

        // A new leader first applies all earlier log entries, because they can contain tokens and
        // policies.
        if self.has_rules_for(request) && request.consistency != Consistency::Stale {
            self.confirm(ReadConfirmation::Lease).await?;
        }
        // Authorise before reading any of the body.
        let subject = self.authorize(request).await?;
        match request.op {
            Op::SnapshotRestore => self.restore(body, actor(&subject)).await,
            _ => self.save(request.consistency).await,
        }
    }

    /// Whether this server may retry a request after this error.
    fn retries(&self, caller: Caller, rule: &OpRule, error: &RpcError) -> bool {
        caller.needs_retries()
            && !self.parts.stop.is_cancelled()
            && may_retry(error, rule.again, false)
    }

    /// Returns which server handles the request. If there is no leader, waits for one.
    async fn way(
        &self,
        rule: &OpRule,
        request: &Request,
        caller: Caller,
        time: &mut TimeLimits,
        entered: &AdmittedRequest,
    ) -> Result<RequestRoute, RpcError> {
        let mut tries = 0_u32;
        loop {
            let began: Instant = self.now();
            let before = self.leadership.get();
            let error = match self.find_route(rule, request.consistency, caller, false) {
                Ok(way) => return Ok(way),
                Err(error) => error,
            };
            let again = self.retries(caller, rule, &error);
            let (true, Some(end)) = (again, time.failed(began, self.now())) else {
                return Err(error);
            };
            let pause = retry_pause(&error, tries, &self.parts.rng);
            self.pause(pause, end, before, entered).await;
            tries = tries.saturating_add(1);
        }
    }

    async fn save(&self, consistency: Consistency) -> ReplyWithBody {
        if consistency != Consistency::Stale {
            // The archive must contain everything that was acknowledged before the request.
            self.parts.consensus.read_index().await?;
        }
        let (index, archive) = self.parts.consensus.archive(&self.parts.config.datacenter)?;
        Ok((Reply { meta: self.meta(index, consistency), body: Body::Done }, archive))
    }

    async fn restore(&self, archive: ByteStream, actor: Name) -> ReplyWithBody {
        let index = self.parts.consensus.restore(archive, actor).await?;
        let meta = self.meta(index, Consistency::Default);
        Ok((Reply { meta, body: Body::Done }, Box::pin(stream::empty())))
    }
}
