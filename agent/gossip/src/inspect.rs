//! Reports the whole member table to operators, with the reasons for each member's state.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use model::gossip::inspect::{InspectedMember, PoolInspection};
use model::gossip::members::{FailureKind, MemberState};
use model::{Name, NodeId};

use crate::context::CoreContext;
use crate::core::Core;
use crate::failure::reason;
use crate::members::entry::{MemberEntry, PeerState};
use crate::wire::failure_reason::{FailureEvidence, FailureReason};

impl Core {
    /// Returns everything that helps to diagnose the state of the pool.
    pub(crate) fn inspect(&mut self, now: Duration) -> PoolInspection {
        self.context.own_incarnation();
        let ctx = &self.context;
        let members = ctx.table.iter().map(|(node, entry)| {
            let peer = ctx.table.other(node).map(|entry| entry.peer);
            InspectedMember {
                member: Arc::clone(entry.member()),
                listed: ctx.table.is_listed(entry),
                since: now.saturating_sub(entry.since()),
                generation: entry.id().generation,
                incarnation: entry.peer.incarnation,
                heard: peer.map(|peer| now.saturating_sub(peer.heard)),
                rtt: peer.as_ref().and_then(PeerState::rtt),
                suspected: self.suspicion(now, node),
                why: why(ctx, entry),
            }
        });
        let mut members: Vec<InspectedMember> = members.collect();
        members.sort_by(|a, b| a.member.name.cmp(&b.member.name));
        PoolInspection { facts: self.stats(), members }
    }

    /// Returns how the failures of members were detected. Leaves out members for which this is not
    /// known.
    pub(crate) fn failures(&self) -> BTreeMap<NodeId, FailureKind> {
        let kind = |entry: &MemberEntry| match entry.failure_reason()?.evidence {
            FailureEvidence::Refused { .. } => Some(FailureKind::Process),
            FailureEvidence::Silent { silence, .. } => Some(FailureKind::Silence(silence)),
            FailureEvidence::Isolated(_) => Some(FailureKind::Isolation),
            FailureEvidence::Unsaid => None,
        };
        let failed = self.context.table.iter().filter(|(_, entry)| entry.is_failed());
        failed.filter_map(|(node, entry)| Some((*node, kind(entry)?))).collect()
    }

    /// Returns how long ago each failed member was marked, unless this node was isolated then.
    pub(crate) fn failure_ages(&self, now: Duration) -> BTreeMap<NodeId, Duration> {
        let was_isolated = |entry: &MemberEntry| {
            entry
                .failure_reason()
                .is_some_and(|reason| matches!(reason.evidence, FailureEvidence::Isolated(_)))
        };
        let failed =
            self.context.table.iter().filter(|(_, it)| it.is_failed() && !was_isolated(it));
        failed.map(|(node, entry)| (*node, now.saturating_sub(entry.since()))).collect()
    }

    /// Returns the failed members that another member could not reach either.
    pub(crate) fn confirmed_failures(&self) -> BTreeSet<NodeId> {
        let is_confirmed = |reason: FailureReason| match reason.evidence {
            FailureEvidence::Refused { witnesses: 1.. }
            | FailureEvidence::Silent { confirmed: 1.., .. } => true,
            _ => reason.by != self.context.config.node_id,
        };
        let failed = self.context.table.iter().filter(|(_, entry)| entry.is_failed());
        let confirmed =
            failed.filter(|(_, entry)| entry.failure_reason().is_some_and(is_confirmed));
        confirmed.map(|(node, _)| *node).collect()
    }

    /// Returns for how long this member has not answered, and which members noticed that. `None` if
    /// this node does not suspect the member.
    fn suspicion(&self, now: Duration, node: &NodeId) -> Option<(Duration, Vec<Name>)> {
        let (silence, others) = self.failure.checks.get(node)?.suspicion(now)?;
        let ctx = &self.context;
        let name = |node: &NodeId| {
            let entry = ctx.table.get(node)?;
            entry.name().cloned()
        };
        let by = std::iter::once(&ctx.config.node_id).chain(&others).filter_map(name).collect();
        Some((silence, by))
    }
}

/// Explains why a member is in its current state.
fn why(ctx: &CoreContext, entry: &MemberEntry) -> String {
    let said_by_itself = entry.intent().is_some_and(|intent| intent.by_itself);
    let rival = || {
        let name = entry.name()?;
        let holder = ctx.table.by_name(name).filter(|holder| holder.id() != entry.id())?;
        let id = holder.id();
        Some(format!("node {} at {} has the same name and started later", id.node, id.addr))
    };
    match entry.state() {
        MemberState::Left if said_by_itself => "it left on its own".to_owned(),
        MemberState::Left => "an operator made it leave".to_owned(),
        MemberState::Leaving => "it is leaving".to_owned(),
        MemberState::Failed => match entry.failure_reason() {
            Some(why) => reason::explain(ctx, &why),
            None => "it had failed before this agent heard of it".to_owned(),
        },
        MemberState::Alive if entry.name().is_none() => "its name is not known yet".to_owned(),
        MemberState::Alive => rival().unwrap_or_default(),
    }
}
