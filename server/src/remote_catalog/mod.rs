//! Reads services in other datacenters for failovers.
//!
//! Under one primary datacenter, this server reads without a token, and filters the rows for each caller with
//! the policies that hold in the other datacenter. So local tokens work, and all tokens share one read.
//! Otherwise it sends the caller's token.

mod shared_reads;

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::select_all;
use model::acl::Resource;
use model::instance::{CatalogInstance, InstanceReply};
use model::rpc::{Body, FailureKind, Op, Reply, Request, RpcError};
use model::text::case;
use model::traffic::remote::{CatalogPart, RemoteRead, RemoteService, TargetState};
use model::traffic::{RuleList, TrafficOp};
use model::{DEFAULT_NAMESPACE, LogIndex, Name};
use rt::{Clock, Tasks};
use tokio::time::Instant;

use self::shared_reads::{ReadKey, ReadState, SharedReads};
use crate::acl::{AclSubject, TokenResolver, filter};
use crate::datacenters::Datacenters;
use crate::watched::ValueReceiver;

/// Time after its start in which a server may not know all datacenters yet.
const JOIN_TIME: Duration = Duration::from_secs(30);

/// Time for which a read outlasts an agent's request. The agent sends its next one much sooner.
const KEPT_FOR_AGENTS: Duration = Duration::from_secs(30);

/// The same for a prepared query. A query that is rarer than this comes before the read each time.
const KEPT_FOR_QUERIES: Duration = Duration::from_secs(300);

/// The services of other datacenters that callers of this server use.
pub(crate) struct RemoteCatalog {
    reads: Arc<SharedReads>,
    clock: Clock,
    started: Instant,
}

/// One caller's read of a service in another datacenter.
pub(crate) struct RemoteLookup<'a> {
    catalog: &'a RemoteCatalog,
    resolver: &'a TokenResolver,
    request: &'a Request,
    datacenter: &'a Name,
    read: &'a RemoteRead,
    /// The shared reads on which the last result depends.
    inputs: Vec<ValueReceiver<ReadState>>,
}

/// A result whose rows are not filtered yet, so that its index costs little.
pub(crate) struct RemoteRows {
    state: TargetState,
    /// `None` if the rows are not known, and `Some(None)` if it is known that there are none.
    reply: Option<Option<Arc<Reply>>>,
    /// The permissions to apply, if the other datacenter has not done so.
    subject: Option<AclSubject>,
}

impl RemoteCatalog {
    pub(crate) fn new(datacenters: &Arc<dyn Datacenters>, clock: &Clock, tasks: &Tasks) -> Self {
        let reads = SharedReads::new(datacenters, tasks);
        Self { reads, clock: clock.clone(), started: clock.now() }
    }

    /// Prepares a read with the token and the namespace of a request.
    pub(crate) fn lookup<'a>(
        &'a self,
        resolver: &'a TokenResolver,
        request: &'a Request,
        datacenter: &'a Name,
        read: &'a RemoteRead,
    ) -> RemoteLookup<'a> {
        RemoteLookup { catalog: self, resolver, request, datacenter, read, inputs: Vec::new() }
    }
}

impl RemoteLookup<'_> {
    /// Returns what is known now, and starts the reads that are missing. `None` while these run.
    pub(crate) fn current(&mut self) -> Result<Option<RemoteRows>, RpcError> {
        self.inputs.clear();
        let service = Name::clone(&self.read.service);

        if self.read.may_be_missing {
            let Some((names, subject)) = self.part(CatalogPart::Names)? else { return Ok(None) };
            let listed = names.reply.as_ref().and_then(|it| InstanceReply::of(&it.body).ok());
            let name =
                listed.and_then(|it| it.names.iter().find(|name| case::same(name, &service)));
            if !name.is_some_and(|name| subject.is_none_or(|it| it.reads(Resource::Service, name)))
            {
                let state = self.state_of(&names);
                let is_refused = matches!(state, TargetState::Refused(_));
                return Ok(Some(RemoteRows {
                    state,
                    reply: (!is_refused).then_some(None),
                    subject: None,
                }));
            }
        }

        let drain =
            self.shared(DEFAULT_NAMESPACE.into(), Name::default(), TrafficOp::Drain.into())?;
        let part = match self.read.connect {
            true => CatalogPart::MeshInstances(service),
            false => CatalogPart::Instances(service),
        };
        let Some((rows, subject)) = self.part(part)? else { return Ok(None) };

        let mut state = self.state_of(&rows);
        if state == TargetState::Open {
            // A datacenter of the previous release refuses this read, and cannot be drained.
            let Some(drain) = drain else { return Ok(None) };
            let list = drain.reply.and_then(|reply| RuleList::of(&reply.body).ok());
            if list.is_some_and(|list| list.drain.is_some()) {
                state = TargetState::Drained;
            }
        }
        let is_known =
            rows.reply.is_some() || !matches!(state, TargetState::Silent | TargetState::Refused(_));
        Ok(Some(RemoteRows { state, reply: is_known.then_some(rows.reply), subject }))
    }

    /// Waits until [`Self::current`] may have another result. Returns false if `end` comes first.
    pub(crate) async fn changed_before(&mut self, end: Instant) -> bool {
        let changes = select_all(self.inputs.iter_mut().map(|input| Box::pin(input.changed())));
        tokio::select! {
            biased;
            () = self.catalog.clock.sleep_until(end) => false,
            (changed, ..) = changes => changed.is_ok(),
        }
    }

    /// Returns the first result. The datacenter counts as silent if there is none by `end`.
    pub(crate) async fn first(&mut self, end: Instant) -> Result<RemoteRows, RpcError> {
        loop {
            if let Some(rows) = self.current()? {
                return Ok(rows);
            }
            if !self.changed_before(end).await {
                return Ok(RemoteRows { state: TargetState::Silent, reply: None, subject: None });
            }
        }
    }

    /// Reads as a server if the other datacenter allows that, and else with the caller's token.
    fn part(
        &mut self,
        part: CatalogPart,
    ) -> Result<Option<(ReadState, Option<AclSubject>)>, RpcError> {
        let Request { namespace, token, .. } = self.request;
        let op = part.op();

        if let Some((domain, subject)) = self.resolver.resolve_in(token, self.datacenter)? {
            let own = TrafficOp::ForServer(domain, part).into();
            match self.shared(Name::clone(namespace), Name::default(), own)? {
                Some(ReadState { error: Some(error), .. }) if is_refusal(&error) => {}
                state => return Ok(state.map(|it| (it, Some(subject.in_namespace(namespace))))),
            }
        }
        Ok(self.shared(Name::clone(namespace), Name::clone(token), op)?.map(|state| (state, None)))
    }

    fn shared(
        &mut self,
        namespace: Name,
        token: Name,
        op: Op,
    ) -> Result<Option<ReadState>, RpcError> {
        let key = ReadKey { datacenter: Name::clone(self.datacenter), namespace, token, op };
        let is_query = matches!(self.request.op, Op::PreparedQueryExecute(_));
        let kept = if is_query { KEPT_FOR_QUERIES } else { KEPT_FOR_AGENTS };
        let mut input = self.catalog.reads.subscribe(key, kept)?;
        let state = input.get_new();
        self.inputs.push(input);
        Ok(Some(state).filter(|state| state.reply.is_some() || state.error.is_some()))
    }

    fn state_of(&self, read: &ReadState) -> TargetState {
        let has_joined = self.catalog.clock.now() >= self.catalog.started + JOIN_TIME;
        match &read.error {
            None => TargetState::Open,
            Some(error) if error.is_missing_namespace() => TargetState::Open,
            Some(error) if is_refusal(error) => TargetState::Refused(error.to_string().into()),
            Some(error) if error.kind() == FailureKind::UnknownDatacenter && has_joined => {
                TargetState::Unknown
            }
            Some(_) => TargetState::Silent,
        }
    }
}

impl RemoteRows {
    /// Returns a number that is above 0, equal on all servers, and changes with the result.
    pub(crate) fn index(&self) -> LogIndex {
        let rows = match &self.reply {
            None => 0,
            Some(reply) => reply.as_ref().map_or(1, |reply| reply.meta.index.0.saturating_add(1)),
        };
        let state = match self.state {
            TargetState::Open => 1,
            TargetState::Drained => 2,
            TargetState::Silent => 3,
            TargetState::Unknown => 4,
            TargetState::Refused(_) => 5,
        };
        LogIndex(rows.saturating_mul(8).saturating_add(state))
    }

    /// Returns the instances that the caller may read. If it may read none of several, that is a refusal.
    pub(crate) fn filtered(self, service: &Name) -> Result<RemoteService, RpcError> {
        let state = self.state;
        let reply = match self.reply {
            Some(Some(reply)) if state != TargetState::Unknown => reply,
            known => return Ok(RemoteService { state, instances: known.map(|_| Vec::new()) }),
        };

        let subject = self.subject.unwrap_or(AclSubject::unlimited());
        let op = CatalogPart::MeshInstances(Name::clone(service)).op();
        let (body, is_filtered) = filter(&subject, &op, reply.body.clone())?;
        let instances = match body {
            Body::ClientInstances(reply) => reply.instances,
            Body::Instances(rows) => {
                let plain = |rows: &model::rpc::Instance| CatalogInstance {
                    rows: rows.clone(),
                    details: None,
                };
                rows.iter().map(plain).collect()
            }
            _ => return Err(RpcError::unexpected_reply()),
        };

        let is_hidden =
            is_filtered || reply.meta.filtered || !subject.reads(Resource::Service, service);
        if instances.is_empty() && is_hidden {
            let text = format!("the token lacks service:read for {service} there, or node:read");
            return Ok(RemoteService { state: TargetState::Refused(text.into()), instances: None });
        }
        Ok(RemoteService { state, instances: Some(instances) })
    }
}

fn is_refusal(error: &RpcError) -> bool {
    !error.kind().is_temporary() && !error.is_missing_namespace()
}
