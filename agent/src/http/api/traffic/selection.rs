//! The parameters of routed health reads and their explanations, and their wait for a change.

use std::sync::Arc;
use std::time::Duration;

use cluster::traffic::{
    LABELS_MAX, RemoteSelection, RouteChoice, RoutedList, RoutingCandidate, RoutingWatch,
    ServiceRouter, TrafficScope, parse_label,
};
use model::catalog::protection::{HealthyThreshold, ProtectionDecision};
use model::row::{NameMap, Status};
use model::rpc::{Instance, Meta, Op, RpcError};
use model::text::case;
use model::text::filter::{Filter, HEALTH, HealthRecord};
use model::traffic::remote::borrowed_from;
use model::{LogIndex, Name};

use crate::exact_weights::ExactWeights;
use crate::http::api::discovery::{elsewhere, filter, instances, near, node_meta, shown_dc, tags};
use crate::http::call::Call;
use crate::http::error::ApiError;
use crate::http::reads::cached::CacheStatus;
use crate::http::request::options::Options;

/// Longest wait for weights that are as new as the instances.
const WEIGHTS_WAIT: Duration = Duration::from_millis(200);

pub(super) fn scope(options: &Options) -> TrafficScope {
    let [dc, namespace, token] = [&options.dc, &options.namespace, &options.token].map(Name::clone);
    TrafficScope { dc, namespace, token }
}

/// Parses `label=key:value`.
pub(super) fn labels(call: &Call) -> Result<Vec<(Name, Name)>, ApiError> {
    let labels = call.params.all("label").map(|text| parse_label(&text));
    match labels.collect::<Result<Vec<_>, _>>() {
        Ok(labels) if labels.len() <= LABELS_MAX => Ok(labels),
        Ok(_) => Err(ApiError::BadRequest(format!("A request can have {LABELS_MAX} labels"))),
        Err(cause) => Err(ApiError::BadRequest(format!("Invalid value for ?label: {cause}"))),
    }
}

/// The parameters that say which instances of a service are routed, and for whom.
pub(crate) struct InstanceSelection {
    pub(crate) service: Name,
    pub(crate) labels: Vec<(Name, Name)>,
    /// Whether an instance with a warning is unhealthy.
    pub(crate) passing: bool,
    pub(crate) connect: bool,
    pub(crate) tags: Vec<Name>,
    node_meta: NameMap,
    filter: Option<Filter>,
    is_elsewhere: bool,
    /// Whether the caller has named a datacenter, and so gets only its instances.
    pub(crate) names_datacenter: bool,
}

/// All instances of a service with its routing.
pub(crate) struct InstancesWithRouting {
    pub(crate) rows: Arc<[Instance]>,
    pub(crate) weights: ExactWeights,
    pub(crate) watch: RoutingWatch,
    /// Its index also changes with the routing.
    pub(crate) meta: Meta,
    pub(crate) source: CacheStatus,
    /// Why there are no instances, if another datacenter may have some.
    pub(crate) failure: Option<RpcError>,
}

impl InstanceSelection {
    pub(crate) fn parse(call: &Call, connect: bool) -> Result<Self, ApiError> {
        Ok(Self {
            service: call.named(super::NO_SERVICE)?,
            labels: labels(call)?,
            passing: call.params.boolean("passing")?.unwrap_or(true),
            connect,
            tags: tags(call),
            node_meta: node_meta(call),
            filter: filter(call, &HEALTH)?,
            is_elsewhere: elsewhere(call)?,
            names_datacenter: !call.named_dc().is_empty(),
        })
    }

    /// Whether all instances are selected.
    pub(crate) fn is_whole(&self) -> bool {
        self.tags.is_empty()
            && self.node_meta.is_empty()
            && self.filter.is_none()
            && !self.is_elsewhere
    }

    /// Reads the instances and the routing. A blocking read waits until either changes. Its index is
    /// a sum from which that of the catalog cannot be told, so it first reads without waiting.
    pub(crate) async fn read(
        &self,
        call: &Call,
        options: &Options,
    ) -> Result<InstancesWithRouting, ApiError> {
        let (service, connect) = (Name::clone(&self.service), self.connect);
        let op = Op::HealthService { service, tags: Vec::new(), meta: NameMap::new(), connect };
        let op = near(call, options, op);
        let mut own = Options { min_index: LogIndex::ZERO, ..options.clone() };
        let (mut reply, mut source) = call.ask_cached(&own, op.clone()).await?;
        let mut watch = call.context.traffic.watch(&scope(options), &self.service).await;
        let index = |meta: &Meta, watch: &RoutingWatch| {
            LogIndex(meta.index.0.saturating_add(watch.version().index()))
        };
        if options.min_index > LogIndex::ZERO && options.min_index == index(&reply.meta, &watch) {
            own.min_index = reply.meta.index;
            tokio::select! {
                biased;
                () = watch.changed() => {}
                newer = call.ask_cached(&own, op) => (reply, source) = newer?,
            }
        }
        let rows = instances(reply.body)?;
        let weights =
            Box::pin(read_weights(call, own, &rows, reply.meta.index)).await.unwrap_or_default();

        let dc = shown_dc(call, options);
        let threshold = call.context.protection_threshold();
        let gap = |router: &ServiceRouter| {
            let may_leave = self.may_leave(router, (&rows, &weights), dc);
            may_leave.then(|| self.route(router, (&rows, &weights), dc, threshold).gap())?
        };
        let failure = Box::pin(watch.close_gap(gap)).await.err();
        let meta = Meta { index: index(&reply.meta, &watch), ..reply.meta };
        Ok(InstancesWithRouting { rows, weights, watch, meta, source, failure })
    }

    /// Returns false if the caller certainly gets no instances of other datacenters.
    pub(crate) fn may_leave(
        &self,
        router: &ServiceRouter,
        (rows, weights): (&[Instance], &ExactWeights),
        dc: &str,
    ) -> bool {
        let is_usable = |row| {
            self.is_healthy(row)
                && self.selects(row, dc)
                && weights.candidate(row, true).weight > 0.0
        };
        router.may_leave() && !(router.needs_only_one() && rows.iter().any(is_usable))
    }

    /// Finds the route and the place of the caller.
    pub(crate) fn choose(&self, router: &ServiceRouter) -> RouteChoice {
        match self.names_datacenter {
            true => router.choose_at_home(&self.labels),
            false => router.choose(&self.labels),
        }
    }

    /// Applies a router to the selected instances.
    pub(crate) fn route<'a>(
        &self,
        router: &'a ServiceRouter,
        (rows, weights): (&'a [Instance], &ExactWeights),
        dc: &str,
        threshold: HealthyThreshold,
    ) -> RoutedList<'a> {
        let choice = self.choose(router);
        let candidates = self.candidates((rows, weights), dc, threshold).into_iter();
        if self.names_datacenter {
            return router.route_at_home(&choice, candidates);
        }

        let is_other = |row: &Instance| self.is_healthy(row) && !self.selects(row, dc);
        let selection = RemoteSelection {
            connect: self.connect,
            is_by_tag: !self.tags.is_empty(),
            has_other_usable: router.may_leave() && !self.is_whole() && rows.iter().any(is_other),
            judge: &|it| {
                let is_selected = self.selects(&it.rows, borrowed_from(&it.rows)?);
                is_selected.then(|| (self.is_healthy(&it.rows), it.weight()))
            },
        };
        router.route(&choice, candidates, selection)
    }

    /// Returns the selected instances. Whether they are protected depends on all instances.
    pub(crate) fn candidates<'a>(
        &self,
        (rows, weights): (&'a [Instance], &ExactWeights),
        dc: &str,
        threshold: HealthyThreshold,
    ) -> Vec<RoutingCandidate<'a>> {
        let protection = ProtectionDecision::decide(rows, threshold, |row| self.is_healthy(row));
        let selected = rows.iter().filter(|row| self.selects(row, dc));
        selected
            .map(|it| {
                weights.candidate(it, self.is_healthy(it)).admitted(protection.admits(it, false))
            })
            .collect()
    }

    pub(crate) fn is_healthy(&self, row: &Instance) -> bool {
        let worst = if self.passing { Status::Passing } else { Status::Warning };
        row.checks.iter().all(|check| check.status <= worst)
    }

    fn selects(&self, row: &Instance, dc: &str) -> bool {
        let has_tag = |tag: &Name| row.service.tags.iter().any(|own| case::same(own, tag));
        let has_pair = |(key, value): (&Name, &Name)| {
            row.node.meta.as_ref().is_some_and(|meta| meta.get(key) == Some(value))
        };
        !self.is_elsewhere
            && self.tags.iter().all(has_tag)
            && self.node_meta.iter().all(has_pair)
            && self.filter.as_ref().is_none_or(|filter| filter.matches(&HealthRecord(row, dc)))
    }
}

/// Reads the exact weights of instances that were read at `index`. If that fails, the rounded ones
/// are better than no answer.
async fn read_weights(
    call: &Call,
    mut options: Options,
    rows: &[Instance],
    index: LogIndex,
) -> Option<ExactWeights> {
    let op = ExactWeights::read(rows)?;
    options.min_index = LogIndex::ZERO;
    let (mut reply, _) = call.ask_cached(&options, op.clone()).await.ok()?;
    if reply.meta.index < index && reply.meta.known_leader {
        options.min_index = reply.meta.index;
        if let Ok(Ok((newer, _))) =
            tokio::time::timeout(WEIGHTS_WAIT, call.ask_cached(&options, op)).await
        {
            reply = newer;
        }
    }
    Some(ExactWeights::of(&reply.body))
}
