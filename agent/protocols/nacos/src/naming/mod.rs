//! Instances and services, for both transports.
//!
//! | module | contents |
//! |---|---|
//! | `instance` | turns the instances of requests into registrations (no I/O) |
//! | `hosts` | selects and encodes the instances that a client gets (no I/O) |
//! | `mirror` | instances that are mirrored from a Nacos server (no I/O) |
//! | `heartbeat` | renews the leases of instances without a connection |
//! | `feed` | follows a service once for all its subscribers |
//! | `removals` | decides which removals subscribers learn of only after a moment (no I/O) |

pub(crate) mod feed;
mod heartbeat;
pub(crate) mod hosts;
pub(crate) mod instance;
mod local_hosts;
pub(crate) mod mirror;
mod removals;

use std::sync::{Arc, Mutex, Weak};

use adapter::Sender;
use cluster::leases::{ChangeTarget, ClientScope};
use cluster::traffic::{RouteChoice, RoutingVersion, RoutingWatch, ServiceRouter};
use cluster::view::ViewAnswer;
use model::Name;
use model::acl::Access;
use model::instance::names::{group_and_name, nacos_second_key};
use model::instance::{CatalogInstance, InstanceChangeV1, InstanceRead, InstanceReply};
use model::row::ClientKindV1;
use model::rpc::RpcError;
use rt::{BoundedCache, MemoryShare};

use self::feed::{ClientLabels, FeedReceiver, ServiceFeeds, ServiceSnapshot};
use self::hosts::{HostList, ServiceQuery, is_in_service};
use self::instance::{InstanceAddress, registration};
use self::local_hosts::LocalHosts;
use crate::access::{ClusterAccess, FRESH_HOLD, RequestScope, if_namespace_exists};
use crate::error::NacosResult;
use crate::names::ServiceName;

/// Memory of a kept list in addition to its text, in bytes.
const LIST_OVERHEAD_BYTES: usize = 2 << 10;

/// Stands for the names of all services in [`ClusterAccess::read`].
const ALL_NAMES: &str = "";

/// The service that Dubbo reads once, to test its connection. It never has instances, and empty answers
/// are kept only for minutes. Dubbo does not start after an error, so in an outage it counts as empty.
const DUBBO_PROBE: &str = "Dubbo-Nacos-Test";

/// A list of instances that several clients share: their namespace, token and query.
type ListKey = (Name, Name, ServiceQuery);

type ListSource = (Weak<ViewAnswer>, RoutingVersion);

/// Reads and changes instances.
pub(crate) struct NamingService {
    access: Arc<ClusterAccess>,
    feeds: Arc<ServiceFeeds>,
    lists: Mutex<EncodedLists>,
}

/// The lists that were sent last, each with the answer of the view and the routing from which it was
/// made.
type EncodedLists = BoundedCache<(ListKey, RouteChoice), (ListSource, Arc<HostList>)>;

impl NamingService {
    pub(crate) fn new(access: &Arc<ClusterAccess>) -> Arc<Self> {
        let feeds = ServiceFeeds::new(access);
        let lists = Mutex::new(BoundedCache::new("nacos_lists", MemoryShare(64)));
        Arc::new(Self { access: Arc::clone(access), feeds, lists })
    }

    /// Makes a change in a service. Returns false if its object does not exist.
    pub(crate) async fn write(
        &self,
        scope: &RequestScope,
        service: &str,
        change: InstanceChangeV1,
    ) -> NacosResult<bool> {
        let target = ChangeTarget { service: service.into(), ..ChangeTarget::default() };
        self.write_to(scope, &target, &change).await
    }

    /// Like [`NamingService::write`], for the instances of a connection.
    pub(crate) async fn write_to(
        &self,
        scope: &RequestScope,
        target: &ChangeTarget,
        change: &InstanceChangeV1,
    ) -> NacosResult<bool> {
        let (sender, writer) = (&scope.sender, &self.access.context.agent.cluster.instances);
        let send = || writer.write(lease_scope(sender), sender.address, change, target);
        let creates = !change.only_removes() && !matches!(change, InstanceChangeV1::Edit(..));
        let found = match if_namespace_exists(send().await)? {
            None if creates => {
                Box::pin(self.access.create_namespace(scope)).await?;
                send().await?
            }
            found => found.unwrap_or(false),
        };
        self.access.note_write(sender, &target.service);
        self.access.note_write(sender, ALL_NAMES);
        Ok(found)
    }

    /// Makes a change that only the leader can accept. Returns false if the namespace does not exist.
    pub(crate) async fn write_at_leader(
        &self,
        sender: &Sender,
        change: InstanceChangeV1,
    ) -> NacosResult<bool> {
        let instances = &self.access.context.agent.cluster.instances;
        let result = instances.write_at_leader(&lease_scope(sender), sender.address, change).await;
        Ok(if_namespace_exists(result)?.is_some())
    }

    /// Removes a persistent instance or one with heartbeats, but never that of a connection. Without
    /// `is_ephemeral`, prefers the second kind. Returns whether Nacos has any instance there.
    pub(crate) async fn deregister(
        &self,
        scope: &RequestScope,
        service: &ServiceName,
        endpoint: &InstanceAddress,
        is_ephemeral: Option<bool>,
    ) -> NacosResult<bool> {
        let (sender, name, usual) = (&scope.sender, &service.catalog, endpoint.key(service));
        let keys =
            vec![nacos_second_key(&usual, true), nacos_second_key(&usual, false), usual.clone()];
        let reply = match self.read_at_leader(sender, InstanceRead::Selected(keys)).await {
            Some(reply) => reply,
            // During an outage, an instance can also be removed from a service that was never read.
            None => {
                let known = tokio::time::timeout(FRESH_HOLD, self.service(sender, name)).await;
                known.ok().and_then(Result::ok).unwrap_or_default()
            }
        };
        let found = reply.instances.iter().filter(|it| endpoint.is_of(it));
        let found: Vec<_> = found.filter_map(|it| it.details_of(ClientKindV1::Nacos)).collect();
        let removable = found.iter().filter(|row| {
            row.service == *name
                && is_ephemeral.is_none_or(|wanted| wanted == row.lease.is_some())
                && row.lease.is_none_or(|id| endpoint.has_heartbeat_lease(service, id))
        });
        let key = match removable.max_by_key(|row| row.lease.is_some()) {
            Some(row) => row.key.clone(),
            None if found.is_empty() => usual,
            None => {
                return self
                    .access
                    .require_service(sender, Access::Write, name)
                    .await
                    .map(|()| true);
            }
        };
        self.write(scope, name, InstanceChangeV1::Deregister(key)).await
    }

    /// Repeats a deregistration for the client's earlier connections. Their instances stay for a while after they
    /// or their agents have ended, and a client that stops may not have registered on its new connection yet.
    ///
    /// Nothing says in time whether another agent has died. So its instance is removed in any case. If it still
    /// runs, it notices the loss, and registers the instance again once the client shows a sign of life.
    pub(crate) async fn deregister_earlier(
        &self,
        scope: &RequestScope,
        service: &ServiceName,
        endpoint: &InstanceAddress,
        target: &ChangeTarget,
    ) -> NacosResult<()> {
        let name = &service.catalog;
        let is_meant = |instance: &CatalogInstance| {
            let details = instance.details_of(ClientKindV1::Nacos).filter(|it| it.service == *name);
            let lease = details.and_then(|it| it.lease);
            endpoint.is_of(instance)
                && lease.is_some_and(|id| !endpoint.has_heartbeat_lease(service, id))
        };
        let registrar = &self.access.context.agent.cluster.instances;
        let closed =
            registrar.leases_without_connection(&lease_scope(&scope.sender), name, &is_meant);
        let Some(closed) = closed else { return Ok(()) };

        for lease in &closed {
            self.write_to(scope, target, &registration(service, Some(*lease), Vec::new())).await?;
        }

        let known = tokio::time::timeout(FRESH_HOLD, self.service(&scope.sender, name)).await;
        let known = known.ok().and_then(Result::ok).unwrap_or_default();
        for instance in known.instances.iter().filter(|it| is_meant(it)) {
            let lease = instance.details.as_ref().and_then(|details| details.lease);
            if closed.iter().all(|own| Some(own.id) != lease) {
                self.write(scope, name, InstanceChangeV1::Deregister(instance.key())).await?;
            }
        }
        Ok(())
    }

    /// Returns `None` if no leader answers in time.
    async fn read_at_leader(&self, sender: &Sender, read: InstanceRead) -> Option<InstanceReply> {
        if !self.access.has_leader() {
            return None;
        }
        let answer = tokio::time::timeout(FRESH_HOLD, self.access.ask(sender, read.into())).await;
        InstanceReply::of(&answer.ok()?.ok()??).ok().cloned()
    }

    /// Returns the time for the record of a list that is read after this call. It is earlier than
    /// the time in the push of any later change, which clients would otherwise ignore.
    pub(crate) fn answer_time_ms(&self) -> u64 {
        self.access.context.clock.wall_ms().saturating_sub(1)
    }

    /// Returns the encoded instances that a query selects for a client with these labels.
    pub(crate) async fn list(
        &self,
        sender: &Sender,
        query: &ServiceQuery,
        labels: &[(Name, Name)],
    ) -> NacosResult<Arc<HostList>> {
        let service = &query.service.catalog;
        let read = InstanceRead::Service(Name::clone(service));
        let answer = match self.access.read(sender, service, read.into()).await {
            Err(error) if error.kind().is_outage() && &**service == DUBBO_PROBE => None,
            answer => answer?,
        };

        let list = match answer {
            Some(answer) => {
                let mut routing = self.access.context.routing(sender, service).await;
                let key = list_key(sender, query);
                match self.feeds.held_list(&key, labels) {
                    Some(held) => Arc::new(held),
                    None => self.encoded(key, &answer, &mut routing, labels).await?,
                }
            }
            None => Arc::new(HostList::new(&InstanceReply::default(), query, None)),
        };
        self.explain_if_empty(sender, service, &list).await?;
        Ok(list)
    }

    /// Subscribes to the instances that a query selects. Also returns their current state.
    pub(crate) async fn subscribe(
        &self,
        sender: &Sender,
        query: &ServiceQuery,
        labels: ClientLabels,
    ) -> NacosResult<(FeedReceiver, Arc<ServiceSnapshot>)> {
        let mut receiver = self.feeds.subscribe(list_key(sender, query), labels);
        let snapshot = receiver.next_snapshot().await?;
        self.explain_if_empty(sender, &query.service.catalog, &snapshot.list).await?;
        Ok((receiver, snapshot))
    }

    /// Returns all instances and the settings of a service.
    pub(crate) async fn service(&self, sender: &Sender, name: &Name) -> NacosResult<InstanceReply> {
        self.access.require_service(sender, Access::Read, name).await?;
        let read = InstanceRead::Service(Name::clone(name));
        match self.access.read(sender, name, read.into()).await? {
            Some(answer) => Ok(with_spelling(InstanceReply::of(&answer.reply.body)?, name)),
            None => Ok(InstanceReply::default()),
        }
    }

    /// Like [`NamingService::service`], but reads from the leader, and so without following the service.
    pub(crate) async fn current_service(
        &self,
        sender: &Sender,
        name: &Name,
    ) -> NacosResult<InstanceReply> {
        match self.access.ask(sender, InstanceRead::Service(Name::clone(name)).into()).await? {
            Some(body) => Ok(with_spelling(InstanceReply::of(&body)?, name)),
            None => Ok(InstanceReply::default()),
        }
    }

    /// Returns the instances of all services that the client may read, without following the services.
    pub(crate) async fn all_instances(&self, sender: &Sender) -> NacosResult<Vec<CatalogInstance>> {
        let mut instances = Vec::new();
        let mut after = None;
        while let Some(answer) =
            self.access.read(sender, ALL_NAMES, InstanceRead::Page(after).into()).await?
        {
            let page = InstanceReply::of(&answer.reply.body)?;
            instances.extend(page.instances.iter().filter(|it| it.is_application()).cloned());
            after = page.next.clone();
            if after.is_none() {
                break;
            }
        }
        Ok(instances)
    }

    /// Returns the catalog's names for the services of all groups.
    pub(crate) async fn names(&self, sender: &Sender) -> NacosResult<Vec<Name>> {
        let answer = self.access.read(sender, ALL_NAMES, InstanceRead::ServiceNames.into()).await?;
        let Some(answer) = answer else { return Ok(Vec::new()) };
        let names = InstanceReply::of(&answer.reply.body)?.names.iter();
        Ok(names.filter(|name| &***name != "consul").cloned().collect())
    }

    /// Returns the names of the services in a group.
    pub(crate) async fn names_in(&self, sender: &Sender, group: &str) -> NacosResult<Vec<String>> {
        let names = self.names(sender).await?;
        let names = names.iter().map(|name| group_and_name(name));
        Ok(names.filter(|(own, _)| *own == group).map(|(_, name)| name.to_owned()).collect())
    }

    /// Servers leave out what a token may not read, but clients of Nacos expect an error.
    async fn explain_if_empty(
        &self,
        sender: &Sender,
        service: &str,
        list: &HostList,
    ) -> NacosResult<()> {
        match list.is_empty() {
            true => self.access.require_service(sender, Access::Read, service).await,
            false => Ok(()),
        }
    }

    /// Returns the encoded list of an answer. Without instances to call, it waits for other datacenters.
    async fn encoded(
        &self,
        key: ListKey,
        answer: &Arc<ViewAnswer>,
        watch: &mut RoutingWatch,
        labels: &[(Name, Name)],
    ) -> Result<Arc<HostList>, RpcError> {
        let choose =
            |watch: &RoutingWatch| watch.routing().map(|it| it.choose(labels)).unwrap_or_default();
        let mut key = (key, choose(watch));
        if let Some(((source, version), list)) = rt::lock(&self.lists).get(&key)
            && std::ptr::eq(source.as_ptr(), Arc::as_ptr(answer))
            && *version == watch.version()
        {
            return Ok(Arc::clone(list));
        }

        let reply = InstanceReply::of(&answer.reply.body)?;
        let ((_, _, query), choice) = &mut key;
        let mut is_settled = true;
        if watch.routing().is_some_and(ServiceRouter::may_leave) {
            let local = LocalHosts::new(reply, query);
            Box::pin(watch.close_gap(|router| local.gap(router))).await?;
            *choice = choose(watch);
            is_settled = watch.routing().is_none_or(|router| local.is_settled(router, choice));
        }

        let route = watch.routing().map(|routing| (routing, &*choice));
        let list = Arc::new(HostList::new(reply, query, route));
        if is_settled {
            let source = (Arc::downgrade(answer), watch.version());
            let bytes = LIST_OVERHEAD_BYTES + list.hosts.capacity();
            let mut lists = rt::lock(&self.lists);
            lists.sweep(|((answer, _), _)| answer.strong_count() > 0);
            lists.put(key, (source, Arc::clone(&list)), bytes);
        }
        Ok(list)
    }
}

fn with_spelling(reply: &InstanceReply, name: &Name) -> InstanceReply {
    let mut reply = reply.clone();
    reply.instances.retain(|instance| is_in_service(instance, name));
    reply
}

fn list_key(sender: &Sender, query: &ServiceQuery) -> ListKey {
    (Name::clone(&sender.namespace), Name::clone(&sender.token), query.clone())
}

/// Returns the scope of a client's leases and instances.
pub(crate) fn lease_scope(sender: &Sender) -> ClientScope {
    let (namespace, token) = (Name::clone(&sender.namespace), Name::clone(&sender.token));
    ClientScope { kind: ClientKindV1::Nacos, namespace, token }
}
