//! Client leases.
//!
//! Permissions and results depend on the stored rows, so each operation first confirms that this
//! server still leads and has applied all earlier entries. Operations that only move timers wait briefly for these.

use std::collections::BTreeSet;
use std::sync::Arc;

use model::client_lease::{
    ClientLeaseCommandV1, LEASES_MAX, LeaseDisconnect, LeaseOp, LeaseReply, LeaseStatus,
    PAGE_LEASES_MAX, RENEWALS_MAX, RenewalResult, TTL_MS,
};
use model::command::Command;
use model::row::{ClientKindV1, ClientLeaseV1, InstanceKeyV1, LeaseKeyV1};
use model::rpc::{Body, RpcError};
use model::{LogIndex, Name};
use state::{State, Table};

use super::{WriteScope, session};
use crate::acl::ClientPermissions;
use crate::endpoint::{Endpoint, WriteResult, rejected};
use crate::leader::BRAKED_KINDS;

impl Endpoint {
    pub(super) async fn client_lease(&self, frame: &WriteScope<'_>, op: &LeaseOp) -> WriteResult {
        let consensus = &self.parts.consensus;
        match op {
            LeaseOp::Renew(..) | LeaseOp::Disconnect(..) => self.confirm_for_renewal().await?,
            _ => consensus.confirm_lease().await?,
        }
        frame.permissions(&consensus.state()).check(op)?;
        let revision = || consensus.state().table_index(frame.namespace, Table::Kv);
        let mut index = revision();
        let reply = match op {
            LeaseOp::Grant { id, ttl_ms } => {
                LeaseReply::Granted(self.grant(frame, *id, *ttl_ms).await?)
            }
            LeaseOp::Revoke(key) => {
                let (at, existed) =
                    self.propose_lease(frame, ClientLeaseCommandV1::Revoke(*key)).await?;
                index = revision().min(at);
                LeaseReply::Revoked(existed)
            }
            LeaseOp::Renew(_, ids) if ids.len() > RENEWALS_MAX => {
                return Err(rejected(format!("more than {RENEWALS_MAX} renewals at once")));
            }
            LeaseOp::Renew(kind, ids) => {
                if *kind == ClientKindV1::ZooKeeper {
                    self.end_revoked_sessions(frame, ids).await?;
                }
                LeaseReply::Renewed(self.renew_client_leases(frame, *kind, ids).await?)
            }
            LeaseOp::Disconnect(kind, reports) => {
                LeaseReply::Disconnected(self.disconnect(frame, *kind, reports)?)
            }
            LeaseOp::Inspect { key, with_attached } => {
                LeaseReply::Lease(self.inspect_lease(frame, *key, *with_attached)?)
            }
            LeaseOp::List { kind, after, limit } => {
                let state = consensus.state();
                let leases = state.clients(frame.namespace).leases();
                let kinds = ClientKindV1::ALL.into_iter();
                let kinds = kinds.filter(|one| kind.is_none_or(|kind| kind == *one));
                let rows = kinds.flat_map(|kind| leases.of_kind(kind, *after));
                let rows: Vec<_> = rows.take(PAGE_LEASES_MAX.min(*limit) as usize).collect();
                LeaseReply::Leases(self.lease_statuses(frame.namespace, &rows)?)
            }
        };
        Ok((index.max(LogIndex(1)), reply.into()))
    }

    async fn grant(
        &self,
        frame: &WriteScope<'_>,
        chosen: Option<u64>,
        ttl_ms: u64,
    ) -> Result<Option<u64>, RpcError> {
        if !TTL_MS.contains(&ttl_ms) {
            return Err(rejected("a lease must last for 1 to 9,000,000,000 seconds"));
        }
        admit_lease(&self.parts.consensus.state(), frame.namespace, ClientKindV1::Etcd)?;
        let id = chosen.unwrap_or_else(|| {
            // A retry gets the same id. It is positive as a signed number.
            let random = u128::from_be_bytes(session::id(frame.retry, &self.parts.rng).0);
            (((random >> 64) ^ random) as u64 >> 1).max(1)
        });
        let grant = ClientLeaseCommandV1::Grant { id, ttl_ms, owner: frame.accessor() };
        Ok(self.propose_lease(frame, grant).await?.1.then_some(id))
    }

    async fn propose_lease(
        &self,
        frame: &WriteScope<'_>,
        command: ClientLeaseCommandV1,
    ) -> Result<(LogIndex, bool), RpcError> {
        let (index, body) = self.propose(frame, Command::ClientLeaseV1(Box::new(command))).await?;
        Ok((index, body != Body::Bool(false)))
    }

    /// Restarts the timers of leases. Only overdue ones need a log entry.
    pub(super) async fn renew_client_leases(
        &self,
        frame: &WriteScope<'_>,
        kind: ClientKindV1,
        ids: &[u64],
    ) -> Result<Vec<RenewalResult>, RpcError> {
        let (consensus, namespace) = (&self.parts.consensus, frame.namespace);
        let mut denied = BTreeSet::new();
        let late = {
            let state = consensus.state();
            let (leases, permissions) =
                (state.clients(namespace).leases(), frame.permissions(&state));
            let found = ids.iter().filter_map(|id| leases.get(LeaseKeyV1 { kind, id: *id }));
            let (allowed, refused): (Vec<&ClientLeaseV1>, Vec<_>) =
                found.map(|row| &**row).partition(|row| permissions.renews(row));
            denied.extend(refused.iter().map(|row| row.key.id));
            self.parts.duties.client_leases.renew(&state, namespace, &allowed, self.now())?
        };
        if !late.is_empty() {
            // The stamp of a retry may stand for other leases.
            let frame = frame.without_retry();
            self.propose_lease(&frame, ClientLeaseCommandV1::Revive(late)).await?;
        }
        // Look again, because a lease may have ended meanwhile.
        let state = consensus.state();
        let leases = state.clients(namespace).leases();
        let result = |id: &u64| match leases.get(LeaseKeyV1 { kind, id: *id }) {
            None => RenewalResult::Unknown,
            Some(_) if denied.contains(id) => RenewalResult::Denied,
            Some(row) => RenewalResult::Renewed(row.ttl_ms),
        };
        Ok(ids.iter().map(result).collect())
    }

    /// Shortens the timers of leases whose connections have closed.
    fn disconnect(
        &self,
        frame: &WriteScope<'_>,
        kind: ClientKindV1,
        reports: &[LeaseDisconnect],
    ) -> Result<Vec<bool>, RpcError> {
        if reports.len() > RENEWALS_MAX || !BRAKED_KINDS.contains(&kind) {
            return Err(rejected(format!("expected at most {RENEWALS_MAX} leases of instances")));
        }
        let state = self.parts.consensus.state();
        let leases = state.clients(frame.namespace).leases();
        let permissions = frame.permissions(&state);
        let timers = &self.parts.duties.client_leases;

        let shorten = |report: &LeaseDisconnect| {
            let row = leases.get(LeaseKeyV1 { kind, id: report.id });
            let Some(row) = row.filter(|row| permissions.renews(row)) else { return Ok(false) };
            timers.on_disconnect(frame.namespace, row, report.grace_ms, self.now()).map(|()| true)
        };
        reports.iter().map(shorten).collect()
    }

    fn inspect_lease(
        &self,
        frame: &WriteScope<'_>,
        key: LeaseKeyV1,
        with_attached: bool,
    ) -> Result<Option<LeaseStatus>, RpcError> {
        let state = self.parts.consensus.state();
        // A key may have joined the lease since the first check.
        frame.permissions(&state).check(&LeaseOp::Inspect { key, with_attached })?;
        let tables = state.clients(frame.namespace);
        let rows = Vec::from_iter(tables.leases().get(key));
        let mut found = self.lease_statuses(frame.namespace, &rows)?.pop();
        if let Some(status) = found.as_mut().filter(|_| with_attached) {
            status.keys = tables.keys_of(key).cloned().collect();
            status.instances = tables
                .instances_of(key)
                .map(|row| InstanceKeyV1 { node: Name::clone(&row.node), id: Name::clone(&row.id) })
                .collect();
        }
        Ok(found)
    }

    fn lease_statuses(
        &self,
        namespace: &str,
        rows: &[&Arc<ClientLeaseV1>],
    ) -> Result<Vec<LeaseStatus>, RpcError> {
        let plain: Vec<&ClientLeaseV1> = rows.iter().map(|row| &***row).collect();
        let remaining =
            self.parts.duties.client_leases.remaining_ms(namespace, &plain, self.now())?;
        let statuses = rows.iter().zip(remaining).map(|(row, remaining_ms)| LeaseStatus {
            row: Arc::clone(row),
            remaining_ms,
            keys: Vec::new(),
            instances: Vec::new(),
        });
        Ok(statuses.collect())
    }
}

impl WriteScope<'_> {
    pub(super) fn permissions<'a>(&'a self, state: &'a State) -> ClientPermissions<'a> {
        ClientPermissions { subject: self.subject, state, namespace: self.namespace }
    }
}

/// Fails if a namespace has no room for another lease of this kind.
pub(super) fn admit_lease(
    state: &State,
    namespace: &str,
    kind: ClientKindV1,
) -> Result<(), RpcError> {
    match state.clients(namespace).leases().count(kind) < LEASES_MAX {
        true => Ok(()),
        false => Err(rejected(format!(
            "a namespace can have {LEASES_MAX} leases of {} at most",
            kind.name()
        ))),
    }
}
