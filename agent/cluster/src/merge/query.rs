//! Runs a prepared query on merged rows.

use std::collections::{BTreeMap, BTreeSet};

use model::catalog::protection::{HealthyThreshold, ProtectionDecision};
use model::query::{InstanceSelector, NEAR_AGENT, QueryExecution, QueryOutcome, has_meta};
use model::row::{PreparedQueryV1, QueryServiceV1, Status};
use model::rpc::{Body, Instance};
use model::{LogIndex, Name};
use rt::Rng;

use super::PeerReader;
use super::rows::{MergedBody, RowMerger, id_of, provides, sort_like};
use crate::acl::Caller;

/// Returns the definition if it can have led to the `known` result, which is from our datacenter.
/// Otherwise the query has changed since the agent has read the definition.
pub(crate) fn definition_for<'a>(
    definition: Option<&'a PreparedQueryV1>,
    known: Option<&QueryOutcome>,
) -> Option<&'a PreparedQueryV1> {
    definition.filter(|query| {
        let selector = InstanceSelector::new(&query.service);
        known.is_none_or(|known| {
            known.service == query.service.service
                && known.instances.iter().all(|instance| selector.matches(instance))
        })
    })
}

/// Removes the instances that `listed` lacks although it is newer than they are. It has all changes up to
/// `index`. Without an index, it is known to be newer.
pub(crate) fn keep_listed(
    instances: &mut Vec<Instance>,
    listed: &[Instance],
    index: Option<LogIndex>,
) {
    let ids: BTreeSet<_> = listed.iter().map(id_of).collect();
    let may_be_new = |row: &Instance| index.is_some_and(|index| row.latest_index() > index);
    instances.retain(|row| ids.contains(&id_of(row)) || may_be_new(row));
}

impl PeerReader {
    /// Returns those of the instances whose nodes have not spoken.
    pub(crate) fn of_silent_nodes(&self, instances: &[Instance]) -> Vec<Instance> {
        let report = self.subscription.report([]);
        instances.iter().filter(|row| !report.has_spoken(&row.node.name)).cloned().collect()
    }
}

/// The inputs for running a prepared query without the servers.
pub(crate) struct QueryRerun<'a> {
    pub(crate) execution: &'a QueryExecution,
    /// Without it, instances are only removed from the known result.
    pub(crate) definition: Option<&'a QueryServiceV1>,
    /// The last result in our datacenter. It has no instances if there is none.
    pub(crate) known: &'a QueryOutcome,
    /// Further instances that the servers have shown to the token.
    pub(crate) others: &'a [Instance],
    /// The index of `others`; 0 if there is none.
    pub(crate) others_index: LogIndex,
    pub(crate) threshold: HealthyThreshold,
    pub(crate) rng: &'a Rng,
}

impl QueryRerun<'_> {
    /// Returns the current result. It equals the known one if that is still right. `None` if it
    /// would be empty although there are new instances, which only the definition could select.
    pub(crate) fn run(&self, reader: &PeerReader, caller: Option<&Caller>) -> Option<MergedBody> {
        let known = self.known;
        let assumed = self.assumed_definition();
        let wanted = self.definition.unwrap_or(&assumed);
        let mut merger = RowMerger::new(reader, self.others_index, caller);
        // The two may be from different servers, and the newer rows of an instance count.
        let mut all = Vec::from_iter(self.others.iter().chain(&known.instances));
        all.sort_by_key(|row| row.latest_index());
        let distinct: BTreeMap<_, _> = all.into_iter().map(|row| (id_of(row), row)).collect();
        let mut rows = merger.rows(&Vec::from_iter(distinct.into_values().cloned()));
        let known_ids: BTreeSet<_> = known.instances.iter().map(id_of).collect();
        let connect = wanted.connect || self.execution.connect;
        let has_unjudged = self.definition.is_none()
            && rows.iter().any(|row| row.service.create_index.0 == 0 && wanted.is_healthy(row));
        rows.retain(|row| match self.definition {
            Some(_) => provides(&row.service, &wanted.service, connect),
            None => known_ids.contains(&id_of(row)),
        });
        let selector = InstanceSelector::new(wanted);
        let protection =
            ProtectionDecision::decide(&rows, self.threshold, |row| wanted.is_healthy(row));
        rows.retain(|row| {
            (protection.admits(row, wanted.is_healthy(row))
                || known.protected && known.instances.contains(row))
                && wanted.peer.is_empty()
                && selector.matches(row)
                && has_meta(row.node.meta.as_ref(), wanted.node_meta.as_ref())
        });
        if rows.is_empty() && has_unjudged {
            return None;
        }
        self.rng.shuffle(&mut rows);
        sort_like(&mut rows, &known.instances);
        self.limit(&mut rows, wanted);
        let protected = !rows.iter().all(|row| wanted.is_healthy(row));
        let outcome = QueryOutcome { instances: rows, protected, ..known.clone() };
        Some(merger.finish(Body::PreparedQueryOutcome(Box::new(outcome))))
    }

    /// Returns a definition that accepts the checks of the known result as they were.
    fn assumed_definition(&self) -> QueryServiceV1 {
        let checks = self.known.instances.iter().flat_map(|instance| &instance.checks);
        let ignored = checks.filter(|it| it.status == Status::Critical && !self.known.protected);
        QueryServiceV1 {
            ignore_check_ids: Some(ignored.map(|check| Name::clone(&check.id)).collect()),
            ..QueryServiceV1::default()
        }
    }

    /// Applies the limit. Agents know no distances, but their own node is nearest to themselves.
    fn limit(&self, rows: &mut Vec<Instance>, wanted: &QueryServiceV1) {
        let QueryExecution { near, agent, limit, .. } = self.execution;
        let near = if near.is_empty() { &wanted.near } else { near };
        if &**near == NEAR_AGENT && rows.first().is_some_and(|first| first.node.name != *agent) {
            rows.sort_by_key(|row| row.node.name != *agent);
        }
        if *limit > 0 {
            rows.truncate(*limit as usize);
        }
    }
}
