//! Prepared queries: stored queries for healthy instances of a service, which clients run by name
//! (Consul API docs, /v1/query).
//!
//! This module checks the definitions of queries; the replicated state stores them. To run a query,
//! the server finds the query by name, renders it if it is a template, and selects instances from
//! the state. If there are no healthy instances, the server sends the rendered definition to other
//! datacenters. They do not store the query themselves.
//!
//! | module | purpose |
//! |---|---|
//! | `definition` | checks definitions |
//! | `template` | renders templates, with [`crate::expression`] |
//! | `select` | finds, filters and sorts instances (pure) |
//! | `failover` | asks other datacenters to run the query |
//! | `spill_over` | adds their instances to the local ones |

mod definition;
mod failover;
mod select;
mod spill_over;
mod template;
#[cfg(test)]
mod tests;

use std::borrow::Cow;
use std::sync::Arc;

use model::catalog::delta::ListOrder;
use model::catalog::protection::HealthyThreshold;
use model::query::{QueryExecution, QueryOutcome, RemoteExecution};
use model::row::{PreparedQueryV1, QueryServiceV1};
use model::rpc::{Body, Op, Request, RpcError};
use model::traffic::{LocalSupply, Shortfall};
use model::{Name, QueryId};
use rt::{Clock, Rng};
use state::State;
use tokio::time::Instant;

use self::spill_over::SpillOver;
use crate::acl::{AclSubject, TokenResolver, check_size, filter, rejected};
use crate::datacenters::Datacenters;
use crate::lists::ListContext;
use crate::remote_catalog::RemoteCatalog;

pub(crate) use self::definition::check;
pub(crate) use self::template::RegexCache;

/// Whether an operation runs or explains a prepared query.
pub(crate) fn runs(op: &Op) -> bool {
    matches!(
        op,
        Op::PreparedQueryExecute(_) | Op::PreparedQueryExplain { .. } | Op::PreparedQueryRemote(_)
    )
}

/// Everything that running a prepared query depends on.
pub(crate) struct QueryRunner<'a> {
    pub(crate) state: Arc<State>,
    /// Name of this datacenter.
    pub(crate) datacenter: &'a str,
    pub(crate) datacenters: &'a dyn Datacenters,
    pub(crate) remote_catalog: &'a RemoteCatalog,
    /// The permissions of the request's token.
    pub(crate) subject: AclSubject,
    /// Resolves the tokens that queries contain.
    pub(crate) resolver: &'a TokenResolver,
    pub(crate) patterns: &'a RegexCache,
    pub(crate) clock: &'a Clock,
    pub(crate) rng: &'a Rng,
    /// Protection threshold of services that have none of their own.
    pub(crate) protection_threshold: HealthyThreshold,
    /// See [`ListContext::process`].
    pub(crate) process: u64,
    /// The latest time at which the caller expects the result, even if other datacenters must be
    /// asked.
    pub(crate) end: Instant,
}

impl QueryRunner<'_> {
    /// Handles an operation that runs or explains a prepared query (see [`runs`]). Also returns
    /// whether anything was left out of the result because the token may not read it.
    pub(crate) async fn run(self, request: &Request) -> Result<(Body, bool), RpcError> {
        match &request.op {
            Op::PreparedQueryExecute(execution) => self.execute(request, execution).await,
            Op::PreparedQueryExplain { query } => {
                let row = self.resolve(&request.namespace, query)?;
                filter(&self.subject, &request.op, Body::PreparedQueries(vec![row]))
            }
            Op::PreparedQueryRemote(remote) => {
                let (mut outcome, filtered) =
                    self.select(request, &remote.service, &remote.dns_ttl)?;
                outcome.instances.truncate(limit(remote.limit));
                outcome.failovers = self.state.datacenter_drain().is_some().into();
                Ok((Body::PreparedQueryOutcome(Box::new(outcome)), filtered))
            }
            _ => Err(rejected("this operation does not run a prepared query")),
        }
    }

    /// Finds the query whose name or id is `text`, and renders the query if it is a template.
    fn resolve(&self, namespace: &str, text: &Name) -> Result<Arc<PreparedQueryV1>, RpcError> {
        if text.is_empty() {
            return Err(rejected("Missing Query ID"));
        }
        check_size("query name", text.len(), definition::NAME_BYTES_MAX)?;
        let row = self.state.resolve_prepared_query(namespace, text);
        let row = row.ok_or_else(|| RpcError::NotFound("Query not found".to_owned()))?;
        if !row.is_template() {
            return Ok(row);
        }
        if text.parse::<QueryId>() == Ok(row.id) {
            let text = "prepared query templates can only be resolved up by name, not by ID";
            return Err(rejected(text));
        }
        let rendered = template::render(&row, text, self.patterns);
        rendered.map(Arc::new).map_err(|error| rejected(error.to_string()))
    }

    async fn execute(
        mut self,
        request: &Request,
        execution: &QueryExecution,
    ) -> Result<(Body, bool), RpcError> {
        let query = self.resolve(&request.namespace, &execution.query)?;
        // Most queries have no token of their own, and are run as they are stored. Then neither the
        // request nor the definition needs to be copied.
        let mut request = Cow::Borrowed(request);
        if !query.token.0.is_empty() {
            request.to_mut().token = Name::clone(&query.token.0);
            let subject = self.resolver.resolve(&request.token).await?;
            self.subject = subject.in_namespace(&request.namespace);
        }
        let mut service = Cow::Borrowed(&query.service);
        if execution.connect && !service.connect {
            service.to_mut().connect = true;
        }
        let (mut outcome, mut filtered) = self.select(&request, &service, &query.dns_ttl)?;
        let near = &service.near;
        let mut order = ListOrder::Random;
        if let Some(to) = select::source(&self.state, &request, execution, near, self.datacenter) {
            select::sort(&self.state, &to, &mut outcome.instances);
            order = ListOrder::Given(Vec::new());
        }
        let usable = outcome.instances.iter().filter(|it| service.is_healthy(it)).count();
        let some_healthy = usable > 0;
        if let Some(shortfall) = self.shortfall(&request, &service, usable) {
            let Self { state, remote_catalog: catalog, resolver, rng, end, .. } = self;
            drop(state);
            let nearest = self.datacenters.nearest_first();
            let spill_over = SpillOver {
                catalog,
                resolver,
                request: &request,
                wanted: &service,
                nearest,
                rng,
                end,
            };
            spill_over.run(shortfall, &mut outcome).await?;
            outcome.instances.truncate(limit(execution.limit));
            return Ok((Body::PreparedQueryOutcome(Box::new(outcome)), filtered));
        }
        outcome.instances.truncate(limit(execution.limit));
        let context =
            ListContext { state: &self.state, subject: &self.subject, process: self.process };
        // Protection adds instances that have not changed, and so does the loss of the last one with a weight.
        let first = outcome.instances.first();
        let is_weightless =
            first.is_some_and(|it| select::is_weightless(&self.state, &request.namespace, it));
        let definition = (query.id, query.modify_index, outcome.protected, is_weightless);
        if some_healthy
            && execution.limit == 0
            && let Some(changes) =
                context.changes(&request, (&service.service, service.connect), definition)
        {
            let body = Body::PreparedQueryOutcome(Box::new(outcome));
            return Ok((changes.reply(&self.subject, &service.service, body, order), filtered));
        }
        if !some_healthy {
            let Self { state, datacenters, clock, end, .. } = self;
            // The requests to other datacenters may take seconds. Release this version of the
            // state, so that it does not stay in memory for that time.
            drop(state);
            let dns_ttl = Name::clone(&query.dns_ttl);
            let service = service.into_owned();
            let remote = RemoteExecution { service, dns_ttl, limit: execution.limit };
            filtered |=
                failover::run(datacenters, clock, &request, &remote, end, &mut outcome).await?;
        }
        Ok((Body::PreparedQueryOutcome(Box::new(outcome)), filtered))
    }

    /// Returns what the local instances lack, if a [`SpillOver`] must add it. A plain failover needs none: it
    /// lets other datacenters run the query, with the caller's token and consistency mode.
    fn shortfall(
        &self,
        request: &Request,
        service: &QueryServiceV1,
        usable: usize,
    ) -> Option<Shortfall> {
        let failover = &service.failover;
        if !failover.has_places() || !service.peer.is_empty() {
            return None;
        }
        let is_drained = self.state.datacenter_drain().is_some();
        let has_local_token = self.subject.identity().is_some_and(|identity| identity.local);
        if !(failover.has_minimum() || is_drained || has_local_token) {
            return None;
        }

        let minimum = failover.minimum();
        let registered = match minimum.share {
            0 => usable,
            _ => select::registered(&self.state, &request.namespace, service),
        };
        let shortfall = Shortfall::new(minimum, LocalSupply { registered, usable, is_drained });
        shortfall.is_open().then_some(shortfall)
    }

    /// Returns the matching instances of this datacenter in random order. Leaves out instances that
    /// the token may not read. Also returns whether any instance was left out.
    fn select(
        &self,
        request: &Request,
        service: &QueryServiceV1,
        dns_ttl: &Name,
    ) -> Result<(QueryOutcome, bool), RpcError> {
        let threshold = self.protection_threshold;
        let found = select::instances(&self.state, &request.namespace, service, threshold);
        let (readable, filtered) =
            filter(&self.subject, &request.op, Body::Instances(found.into()))?;
        let mut instances = match readable {
            Body::Instances(instances) => instances.to_vec(),
            _ => Vec::new(),
        };
        self.rng.shuffle(&mut instances);
        let protected = !instances.iter().all(|instance| service.is_healthy(instance));
        let outcome = QueryOutcome {
            service: Name::clone(&service.service),
            instances,
            dns_ttl: Name::clone(dns_ttl),
            datacenter: self.datacenter.into(),
            peer: Name::clone(&service.peer),
            failovers: 0,
            protected,
        };
        Ok((outcome, filtered))
    }
}

/// Converts a request's limit for the number of results. In the request, 0 means "no limit".
fn limit(number: u32) -> usize {
    match number {
        0 => usize::MAX,
        number => usize::try_from(number).unwrap_or(usize::MAX),
    }
}
