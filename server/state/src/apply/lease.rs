//! Creates and ends catalog leases.
//!
//! A service or check belongs to at most one lease, the last one with which it was registered. A
//! later registration without a lease does not remove it from its lease. Otherwise, tools that
//! update the status of checks would make registrations permanent. A lease also ends when nothing
//! belongs to it any more.

use std::collections::BTreeSet;
use std::sync::Arc;

use model::command::{LeaseCommandV1, Outcome, RegisterV1, Rejection};
use model::row::{LeaseV1, NodeV1};
use model::{LeaseId, LogIndex, Name};

use super::ApplyContext;
use crate::fold::fold;
use crate::table::LeasedRow;

impl ApplyContext<'_> {
    pub(super) fn lease(&mut self, command: &LeaseCommandV1) -> Result<Outcome, Rejection> {
        match command {
            LeaseCommandV1::Create { id, ttl_ms, owner, register } => {
                let row = LeaseV1 {
                    id: *id,
                    ttl_ms: *ttl_ms,
                    owner: *owner,
                    node: Name::clone(&register.node.name),
                    owns_node: self.would_own(&register.node),
                    services: BTreeSet::new(),
                    checks: BTreeSet::new(),
                    create_index: LogIndex::ZERO,
                    modify_index: LogIndex::ZERO,
                };
                self.create_lease(row, register)?;
            }
            LeaseCommandV1::End(id) => self.end_lease(*id),
        }
        Ok(Outcome::Done)
    }

    /// Whether a new lease owns its node: the node does not exist yet, or another lease owns it.
    fn would_own(&self, node: &NodeV1) -> bool {
        let by_id = || self.space.nodes.by_id(&node.id?);
        match self.space.nodes.get(&fold(&node.name)).or_else(by_id) {
            None => true,
            Some(known) => self.space.leases.on_node(&fold(&known.name)).any(|row| row.owns_node),
        }
    }

    fn create_lease(&mut self, mut row: LeaseV1, register: &RegisterV1) -> Result<(), Rejection> {
        if self.space.leases.get(row.id).is_some() {
            return Err(Rejection::Other(format!("lease {} exists already", row.id)));
        }
        if register.services.is_empty() && register.checks.is_empty() {
            return Err(Rejection::Other("a lease needs a service or a check".into()));
        }
        self.register(register)?;
        let node = fold(&row.node);
        for service in &register.services {
            let id = fold(&service.id);
            self.leave_lease(LeasedRow::Service(Name::clone(&node), Name::clone(&id)));
            row.services.insert(id);
        }
        for check in &register.checks {
            let id = fold(&check.id);
            self.leave_lease(LeasedRow::Check(Name::clone(&node), Name::clone(&id)));
            // The checks of a service are removed together with the service, so the lease only
            // lists the service.
            if row.services.contains(&fold(&check.service_id)) {
                row.checks.remove(&id);
            } else {
                row.checks.insert(id);
            }
        }
        (row.create_index, row.modify_index) = (self.index, self.index);
        self.put_lease(row);
        Ok(())
    }

    pub(super) fn put_lease(&mut self, row: LeaseV1) {
        let row = self.interned(row);
        let before = self.space.leases.put(Arc::clone(&row));
        self.changed(before, Some(row));
    }

    pub(super) fn remove_lease(&mut self, id: LeaseId) -> Option<Arc<LeaseV1>> {
        let row = self.space.leases.remove(id)?;
        self.changed(Some(Arc::clone(&row)), None);
        Some(row)
    }

    /// Removes a service or check from its lease, because it was deregistered or belongs to another
    /// lease now.
    pub(super) fn leave_lease(&mut self, object: LeasedRow) {
        let Some(row) = self.space.leases.of(&object) else { return };
        let mut row = LeaseV1::clone(row);
        match &object {
            LeasedRow::Service(_, id) => row.services.remove(id),
            LeasedRow::Check(_, id) => row.checks.remove(id),
        };
        row.modify_index = self.index;
        if row.is_empty() {
            self.empty_leases.push(row.id);
        }
        self.put_lease(row);
    }

    /// Ends a lease, and deregisters everything that belongs to it. Also removes the node if the
    /// lease owns it and nothing else is on it. Does nothing if the lease does not exist.
    fn end_lease(&mut self, id: LeaseId) {
        let Some(row) = self.remove_lease(id) else { return };
        let node = fold(&row.node);
        row.checks.iter().for_each(|check| self.remove_check(&node, check));
        row.services.iter().for_each(|service| self.remove_service(&node, service));
        let is_used = self.space.services.on_node(&node).next().is_some()
            || self.space.checks.on_node(&node).next().is_some();
        if !row.owns_node || is_used {
            return;
        }
        if self.space.sessions.on_node(&node).next().is_none() {
            return self.remove_node(&node);
        }
        // The node still has sessions. Keep the row of the lease until the last session has ended,
        // and only then remove the node.
        self.put_lease(LeaseV1 {
            ttl_ms: 0,
            services: BTreeSet::new(),
            checks: BTreeSet::new(),
            modify_index: self.index,
            ..LeaseV1::clone(&row)
        });
    }

    /// Drops the leases of a node that is about to be removed.
    pub(super) fn drop_leases_of_node(&mut self, node: &Name) {
        let ids: Vec<LeaseId> = self.space.leases.on_node(node).map(|row| row.id).collect();
        ids.into_iter().for_each(|id| _ = self.remove_lease(id));
    }

    /// Called when a session of a node has ended. If no session is left, an ended lease can now
    /// remove the node that it owns.
    pub(super) fn free_leased_node(&mut self, node: &Name) {
        if self.space.sessions.on_node(node).next().is_none() {
            let ended = self.space.leases.on_node(node).filter(|row| row.is_empty());
            self.empty_leases.extend(ended.map(|row| row.id));
        }
    }

    /// Ends the leases to which nothing belongs any more. Runs after the command, because a later
    /// operation of a transaction may need the node. If the transaction was undone, the leases have
    /// their services again, and remain.
    pub(super) fn end_empty_leases(&mut self) {
        for id in std::mem::take(&mut self.empty_leases) {
            let row = self.space.leases.get(id).filter(|row| row.is_empty());
            let Some(row) = row else { continue };
            let node = fold(&row.node);
            if row.ttl_ms > 0 || self.space.sessions.on_node(&node).next().is_none() {
                self.end_lease(id);
            }
        }
    }
}
