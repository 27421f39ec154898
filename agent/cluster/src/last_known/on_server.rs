//! A server has all data of its own datacenter. So its agent stores only the instances of other
//! datacenters, also as the result of a prepared query that has failed over.
//!
//! A client agent asks the leader regularly whether permissions have changed. A server knows them itself,
//! and checks them whenever it returns a stored answer.

use model::acl::{Access, Resource};
use model::rpc::{Body, Instance, Op, RpcError};

use super::restore::REJOIN_TIME;
use super::{LastKnown, ReadKey, rows};

/// Whether the answer to a read can have instances of another datacenter. `dc` is empty for ours.
pub(super) fn may_store(op: &Op, dc: &str) -> bool {
    match op.unordered() {
        Op::HealthService { .. } | Op::ServiceNodes { .. } => !dc.is_empty(),
        Op::PreparedQueryExecute(_) => true,
        _ => false,
    }
}

impl LastKnown {
    /// Whether this server has started so recently that it may not know the other datacenters yet.
    pub(super) fn is_on_new_server(&self) -> bool {
        self.is_on_server && self.clock.now() < self.search_end + REJOIN_TIME
    }

    /// Whether this is such a server, and has answers of other datacenters.
    pub fn may_know_further_datacenters(&self) -> bool {
        self.is_on_new_server() && !self.is_empty()
    }

    /// Removes the stored result of a prepared query that has now run without a failover. Fails instead if
    /// the new result is empty, and this server may only lack the other datacenters.
    pub(super) fn forget_failover(&self, read: &ReadKey, new: &Body) -> Result<(), RpcError> {
        let mut answers = self.answers(read.share());
        if answers.get(&read.bytes, self.clock.wall_ms()).is_none() {
            return Ok(());
        }
        if rows(new) == Some(0) && self.is_on_new_server() {
            return Err(RpcError::NotReady);
        }
        answers.remove(&read.bytes);
        self.unsaved.notify_one();
        Ok(())
    }

    /// Whether the token of a read may now read all instances of its stored answer.
    pub(super) async fn may_read(&self, read: &ReadKey, body: &Body) -> bool {
        let Ok(caller) = self.authorizer.resolve(&read.token).await else { return false };
        let caller = caller.in_namespace(&read.namespace);
        let is_readable = |row: &Instance| {
            caller.allows(Resource::Service, Access::Read, &row.service.name)
                && caller.allows(Resource::Node, Access::Read, &row.node.name)
        };
        match body {
            Body::Instances(rows) => rows.iter().all(is_readable),
            Body::PreparedQueryOutcome(outcome) => outcome.instances.iter().all(is_readable),
            _ => false,
        }
    }
}
