//! Adds the instances of other datacenters to the result of a prepared query that has too few.
//!
//! They come from the reads that this server shares ([`crate::remote_catalog`]). So a slow datacenter never
//! delays a result that has healthy local instances, and local tokens work.

use model::Name;
use model::catalog::protection::in_maintenance;
use model::query::{FailoverTarget, InstanceSelector, QueryOutcome, failover_targets, has_meta};
use model::row::QueryServiceV1;
use model::rpc::{Instance, Request, RpcError};
use model::traffic::Shortfall;
use model::traffic::remote::{
    RemoteRead, RemoteService, TargetState, borrowed_from, mark_borrowed, refusal,
};
use rt::Rng;
use tokio::time::Instant;

use crate::acl::TokenResolver;
use crate::remote_catalog::RemoteCatalog;

/// The inputs of one execution.
pub(super) struct SpillOver<'a> {
    pub(super) catalog: &'a RemoteCatalog,
    pub(super) resolver: &'a TokenResolver,
    pub(super) request: &'a Request,
    pub(super) wanted: &'a QueryServiceV1,
    /// The other datacenters, nearest first.
    pub(super) nearest: Vec<Name>,
    pub(super) rng: &'a Rng,
    /// The latest time for the result.
    pub(super) end: Instant,
}

impl SpillOver<'_> {
    /// Completes the local result in `outcome`. Fails if it stays empty while a datacenter cannot be read.
    pub(super) async fn run(
        &self,
        mut shortfall: Shortfall,
        outcome: &mut QueryOutcome,
    ) -> Result<(), RpcError> {
        let has_local = outcome.instances.iter().any(|it| self.wanted.is_healthy(it));
        let mut added = Vec::new();
        let mut passed = Vec::new();

        for place in failover_targets(&self.wanted.failover, &self.nearest) {
            if !shortfall.is_open() {
                break;
            }
            outcome.failovers = outcome.failovers.saturating_add(1);
            let FailoverTarget::Datacenter(dc) = place else { continue };

            let may_wait = !has_local && added.is_empty();
            let Some(service) = self.read(&dc, may_wait).await? else { break };
            let found = self.healthy(&dc, &service);
            if service.state == TargetState::Open {
                shortfall.add(found.len());
                added.extend(found);
            } else {
                passed.push((dc, service.state, found));
            }
        }

        if added.is_empty() && !has_local {
            let first = |wanted: TargetState| {
                let mut all = passed.iter();
                all.find(|(_, state, found)| *state == wanted && !found.is_empty())
            };
            let silent = first(TargetState::Silent).filter(|_| outcome.instances.is_empty());
            match first(TargetState::Drained).or(silent) {
                Some((_, _, found)) => added.clone_from(found),
                None if outcome.instances.is_empty() => return failure(&passed),
                None => {}
            }
        }
        self.append(added, shortfall.keeps_local(), outcome);
        Ok(())
    }

    /// Returns `None` if the datacenter has not been read yet, and the caller must not wait for that.
    async fn read(&self, dc: &Name, may_wait: bool) -> Result<Option<RemoteService>, RpcError> {
        let service = Name::clone(&self.wanted.service);
        let read = RemoteRead { service, connect: self.wanted.connect, may_be_missing: false };
        let mut lookup = self.catalog.lookup(self.resolver, self.request, dc, &read);

        let rows = if may_wait { Some(lookup.first(self.end).await?) } else { lookup.current()? };
        rows.map(|rows| rows.filtered(&read.service)).transpose()
    }

    /// Returns the healthy instances that the query selects, in random order, without those of other
    /// protocols that have the weight 0.
    fn healthy(&self, dc: &Name, service: &RemoteService) -> Vec<Instance> {
        let selector = InstanceSelector::new(self.wanted);
        let all = service.instances.iter().flatten();
        let all = all.filter(|it| it.details.is_none() || it.weight() > 0.0).map(|it| &it.rows);
        let is_wanted = |it: &&Instance| {
            self.wanted.is_healthy(it)
                && !in_maintenance(it)
                && selector.matches(it)
                && has_meta(it.node.meta.as_ref(), self.wanted.node_meta.as_ref())
        };

        let mut found: Vec<Instance> = all.filter(is_wanted).cloned().collect();
        found.iter_mut().for_each(|instance| mark_borrowed(instance, dc));
        self.rng.shuffle(&mut found);
        found
    }

    fn append(&self, added: Vec<Instance>, keeps_local: bool, outcome: &mut QueryOutcome) {
        let Some(first) = added.first() else {
            // Agents take a result with failovers for one without local instances.
            if !outcome.instances.is_empty() {
                outcome.failovers = 0;
            }
            return;
        };

        outcome.instances.retain(|it| keeps_local && self.wanted.is_healthy(it));
        outcome.protected = false;
        if outcome.instances.is_empty()
            && let Some(dc) = borrowed_from(first)
        {
            outcome.datacenter = Name::clone(dc);
        }
        outcome.instances.extend(added);
        // Many clients call only the first instance, which must not always be a local one.
        self.rng.shuffle(&mut outcome.instances);
    }
}

/// Returns why a result without instances is not certain, if it is not.
fn failure(passed: &[(Name, TargetState, Vec<Instance>)]) -> Result<(), RpcError> {
    let silent = passed.iter().filter(|(_, state, _)| *state == TargetState::Silent);
    let silent: Vec<&str> = silent.map(|(dc, ..)| &**dc).collect();
    for (dc, state, _) in passed {
        if let TargetState::Refused(reason) = state {
            return Err(refusal(dc, reason));
        }
    }
    if silent.is_empty() { Ok(()) } else { Err(RpcError::partial_remote_outage(&silent)) }
}
