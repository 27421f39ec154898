//! Handles requests for prepared queries. [`crate::query`] does the work.

use std::sync::Arc;

use model::acl::{Access, Resource};
use model::catalog::protection::HealthyThreshold;
use model::command::{Command, PreparedQueryCommandV1, RetryV1};
use model::query::QueryWrite;
use model::row::PreparedQueryV1;
use model::rpc::{Meta, Reply, Request, RpcError, RpcResult};
use model::{DEFAULT_NAMESPACE, LogIndex, QueryId};
use state::Table;
use tokio::time::Instant;

use super::namespace;
use crate::acl::{AclSubject, RequiredPermission, has_acl_prefix};
use crate::endpoint::write::session;
use crate::endpoint::{Endpoint, rejected};
use crate::query::{self, QueryRunner};

/// Returns the permission that is needed to write the new definition of a prepared query.
pub(in crate::endpoint) fn need(write: &QueryWrite) -> RequiredPermission<'_> {
    match write {
        QueryWrite::Create(row) | QueryWrite::Update(row) => need_to_write(row),
        QueryWrite::Delete(_) => RequiredPermission::ValidToken,
    }
}

fn need_to_write(row: &PreparedQueryV1) -> RequiredPermission<'_> {
    match has_acl_prefix(row) {
        true => RequiredPermission::Permission(Resource::Query, Access::Write, row.name.as_bytes()),
        false => RequiredPermission::ValidToken,
    }
}

impl Endpoint {
    /// Runs or explains a prepared query. `end` is the end of the request's hold time, which is the
    /// time for finding a leader.
    pub(in crate::endpoint) async fn run_query(
        &self,
        request: &Request,
        end: Instant,
    ) -> RpcResult {
        let parts = &self.parts;
        let subject = self.authorize(request).await?;
        namespace::require(&parts.consensus.state(), &request.namespace)?;
        let runner = QueryRunner {
            state: parts.consensus.state(),
            datacenter: &parts.config.datacenter,
            datacenters: &*parts.datacenters,
            remote_catalog: &self.remote_catalog,
            subject,
            resolver: &self.resolver,
            patterns: &self.patterns,
            clock: &parts.clock,
            rng: &parts.rng,
            protection_threshold: HealthyThreshold::from_millionths(
                parts.config.protection_threshold.get(),
            ),
            process: self.process,
            end,
        };
        let (body, filtered) = runner.run(request).await?;
        // Clients cannot wait for a change of the result, so the result has no index of its own. But
        // agents drop the last known answers that are older than their namespace.
        let index = match &*request.namespace {
            DEFAULT_NAMESPACE => LogIndex(1),
            namespace => parts.consensus.state().table_index(namespace, Table::Namespaces),
        };
        let meta = self.meta(index, request.consistency);
        Ok(Reply { meta: Meta { filtered, ..meta }, body })
    }

    /// Checks a change of the prepared queries. Returns the id of the query and the command to
    /// propose.
    pub(in crate::endpoint) async fn check_query(
        &self,
        namespace: &str,
        subject: &AclSubject,
        retry: Option<RetryV1>,
        write: &QueryWrite,
    ) -> Result<(QueryId, Command), RpcError> {
        let valid = |row: &PreparedQueryV1| {
            query::check(row, &self.patterns).map_err(|error| rejected(error.to_string()))
        };
        let (id, command) = match write {
            QueryWrite::Create(row) => {
                valid(row)?;
                // A retry must return the id that the first attempt created. The id is therefore
                // derived from the retry stamp, which identifies the write in all attempts. The ids
                // of sessions are made in the same way. A query and a session never have the same
                // id, because each write has its own stamp.
                let id = QueryId(session::id(retry, &self.parts.rng).0);
                let row = PreparedQueryV1 { id, ..row.clone() };
                (id, PreparedQueryCommandV1::Create(Box::new(row)))
            }
            QueryWrite::Update(row) => {
                self.may_write_stored(namespace, subject, row.id).await?;
                valid(row)?;
                (row.id, PreparedQueryCommandV1::Update(Box::new(row.clone())))
            }
            QueryWrite::Delete(id) => {
                self.may_write_stored(namespace, subject, *id).await?;
                (*id, PreparedQueryCommandV1::Delete(*id))
            }
        };
        Ok((id, Command::PreparedQueryV1(command)))
    }

    /// Checks that the token may write the query that is stored under this id. The general
    /// permission check of the request only covers the new definition.
    async fn may_write_stored(
        &self,
        namespace: &str,
        subject: &AclSubject,
        id: QueryId,
    ) -> Result<(), RpcError> {
        let consensus = &self.parts.consensus;
        let stored = || consensus.state().prepared_query(namespace, id);
        let found: Option<Arc<PreparedQueryV1>> = match stored() {
            Some(row) => Some(row),
            None => {
                // A new leader may not have applied the creation of the query yet. Wait until it
                // has.
                consensus.confirm_lease().await?;
                stored()
            }
        };
        // The state rejects a write to a query that does not exist.
        match found {
            Some(row) => need_to_write(&row).check(subject, &consensus.state(), namespace),
            None => Ok(()),
        }
    }
}
