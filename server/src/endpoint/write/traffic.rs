//! Changes traffic rules and the drain of the datacenter, and lends the tokens of global limits to agents.

use std::sync::Mutex;

use model::Name;
use model::acl::{Access, Resource};
use model::command::Command;
use model::row::{DatacenterDrainV1, TrafficRulesV2};
use model::rpc::{Body, RpcError};
use model::traffic::{
    self, QuotaBucket, QuotaGrant, QuotaRate, QuotaRequest, RecentBuckets, TrafficCommandV1,
    TrafficOp,
};

use super::WriteScope;
use crate::acl::{ServiceNames, check_size};
use crate::endpoint::{Endpoint, ReadConfirmation, WriteResult, rejected};

/// Maximum size of the reason for a drain, in bytes.
const REASON_BYTES_MAX: usize = 1_024;

/// The buckets of global limits, by namespace, service, limit and [`QuotaRequest::bucket`], and the
/// term in which this server has led when it filled them.
pub(in crate::endpoint) type GlobalBuckets =
    Mutex<(u64, RecentBuckets<(Name, Name, Name, u64), QuotaBucket>)>;

impl Endpoint {
    pub(super) async fn write_traffic(
        &self,
        frame: &WriteScope<'_>,
        op: &TrafficOp,
    ) -> WriteResult {
        match op {
            TrafficOp::Write(command) => {
                let command = self.checked_traffic(frame, command)?;
                self.propose(frame, Command::TrafficV1(Box::new(command))).await
            }
            TrafficOp::Borrow(_, requests) if requests.len() > QuotaRequest::BATCH_MAX => {
                Err(rejected("too many requests for quota in one operation"))
            }
            TrafficOp::Borrow(service, requests) => {
                self.confirm(ReadConfirmation::Lease).await?;
                self.lend(frame, service, requests)
            }
            TrafficOp::List
            | TrafficOp::Read(_)
            | TrafficOp::Rules(_)
            | TrafficOp::Drain
            | TrafficOp::Remote(_)
            | TrafficOp::ForServer(..) => Err(rejected("this operation is not a write")),
        }
    }

    /// Checks a write, and returns the command to propose for it.
    fn checked_traffic(
        &self,
        frame: &WriteScope<'_>,
        command: &TrafficCommandV1,
    ) -> Result<TrafficCommandV1, RpcError> {
        let state = self.parts.consensus.state();
        let check = |rules: &TrafficRulesV2| {
            traffic::check(rules).map_err(|error| rejected(error.to_string()))
        };

        if let Some(service) = command.service() {
            let old = state.traffic_rules(frame.namespace, service);
            let names =
                ServiceNames { subject: frame.subject, state: &state, namespace: frame.namespace };
            names.change(Resource::Service, service, old.as_ref().map(|old| &*old.service))?;
            if &**service == TrafficRulesV2::NAMESPACE_DEFAULT {
                frame.subject.require_write_below(Resource::Service, b"")?;
            }
        }

        match command {
            TrafficCommandV1::Put(rules, _)
                if state.has_regional_rules(frame.namespace, &rules.service) =>
            {
                Err(rejected(
                    "the stored rules name other datacenters, which this agent cannot show; change \
                     them through an upgraded agent",
                ))
            }
            TrafficCommandV1::Put(rules, _) => check(&rules.into()).map(|()| command.clone()),
            TrafficCommandV1::PutV2(rules, cas) => {
                check(rules)?;
                Ok(match rules.is_regional() {
                    true => command.clone(),
                    false => TrafficCommandV1::Put(rules.local_part(), *cas),
                })
            }
            TrafficCommandV1::Drain(Some(drain)) => {
                check_size("reason", drain.reason.len(), REASON_BYTES_MAX)?;
                let since_ms = self.parts.clock.wall_ms();
                Ok(TrafficCommandV1::Drain(Some(DatacenterDrainV1 { since_ms, ..drain.clone() })))
            }
            TrafficCommandV1::Delete(..) | TrafficCommandV1::Drain(None) => Ok(command.clone()),
        }
    }

    fn lend(
        &self,
        frame: &WriteScope<'_>,
        service: &str,
        requests: &[QuotaRequest],
    ) -> WriteResult {
        let state = self.parts.consensus.state();
        let rules = state.traffic_rules(frame.namespace, service).unwrap_or_default();
        if !rules.limits.is_empty() {
            let is_strict = self.parts.config.acl.strict_service_permissions;
            let access = if is_strict { Access::Write } else { Access::Read };
            frame.subject.require(Resource::Service, access, rules.service.as_bytes())?;
        }
        let (term, now) = (self.leadership.get().term, self.now() - self.started);
        let (filled_in, buckets) = &mut *rt::lock(&self.global_buckets);
        if std::mem::replace(filled_in, term) != term {
            *buckets = RecentBuckets::default();
        }
        let grants = requests.iter().map(|request| {
            let Some(limit) = rules.limits.iter().find(|limit| limit.name == request.limit) else {
                // The agent has not yet learnt that the limit is gone.
                return QuotaGrant { tokens: request.wanted, level: request.assumed_level };
            };
            let [namespace, service, name] =
                [frame.namespace, &rules.service, &limit.name].map(Name::clone);
            let key = (namespace, service, name, request.bucket);
            let bucket = buckets.get_or_insert(key, || QuotaBucket::assumed_by(request, now));
            bucket.lend(request, QuotaRate::new(limit.rate, limit), now)
        });
        Ok((state.applied(), Body::QuotaGrants(grants.collect())))
    }
}
