//! The weights that routing and DNS use for instances of other protocols.
//!
//! The rows of Consul's API have whole weights of at least 1. Fractions and the weight 0, which drains
//! an instance, are only in the details, and so take a second read.

use std::collections::BTreeMap;

use cluster::traffic::RoutingCandidate;
use model::Name;
use model::instance::{InstanceRead, InstanceReply};
use model::rpc::{Body, Instance, Op};

/// The weights that differ from those in the rows, by node and id.
#[derive(Default)]
pub(crate) struct ExactWeights(BTreeMap<(Name, Name), f64>);

impl ExactWeights {
    /// Returns the read of the details, if one of these instances can have some.
    pub(crate) fn read<'a>(rows: impl IntoIterator<Item = &'a Instance>) -> Option<Op> {
        let found = rows.into_iter().find(|row| row.node.name.starts_with("external-"))?;
        Some(InstanceRead::Service(Name::clone(&found.service.name)).into())
    }

    /// Takes the weights from the reply to [`ExactWeights::read`].
    pub(crate) fn of(body: &Body) -> Self {
        let all = InstanceReply::of(body).into_iter().flat_map(|reply| &reply.instances);
        let rounded = all.filter(|it| it.weight() != RoutingCandidate::new(&it.rows, true).weight);
        Self(rounded.map(|it| (key(&it.rows), it.weight())).collect())
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Removes the instances whose details have the weight 0, unless no other one has a weight. This is
    /// for answers that no traffic rule shapes, in which Consul's own weights exclude nothing.
    pub(crate) fn remove_weightless(&self, usable: &mut Vec<&Instance>) {
        if !self.is_empty() && usable.iter().any(|rows| self.candidate(rows, true).weight > 0.0) {
            usable.retain(|rows| self.0.get(&key(rows)).is_none_or(|weight| *weight > 0.0));
        }
    }

    pub(crate) fn candidate<'a>(
        &self,
        rows: &'a Instance,
        is_healthy: bool,
    ) -> RoutingCandidate<'a> {
        match self.0.get(&key(rows)) {
            Some(&weight) => RoutingCandidate::new(rows, is_healthy).with_weight(weight),
            None => RoutingCandidate::new(rows, is_healthy),
        }
    }
}

fn key(rows: &Instance) -> (Name, Name) {
    (Name::clone(&rows.node.name), Name::clone(&rows.service.id))
}
