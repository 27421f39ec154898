//! The one way in which adapters change instances: through the leader, or without one on this agent.

use std::net::IpAddr;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use model::Name;
use model::acl::{Access, Resource};
use model::backend::BoxFuture;
use model::client_lease::{RECONNECT_GRACE, are_many_or_all};
use model::command::Rejection;
use model::instance::{CatalogInstance, InstanceChangeV1, InstanceLeaseV1, InstanceStatementV1};
use model::rpc::RpcError;
use tokio::time::{sleep, sleep_until};

use super::disconnects::DisconnectReports;
use super::owned::{ClientChange, EntryKey, HeartbeatEffect, OwnedInstances, entry_key};
use super::{ChangeTarget, ClientScope, InstanceWriter, OpenConnection};
use crate::acl::{AclError, RestoreGuard};
use crate::merge::PeerSource;
use crate::problems::PROVISIONAL_INSTANCES;

/// How long a failed change waits for the outage to begin, if the servers are gone or lack disk space. An
/// agent that has just started needs three seconds to declare one.
const OUTAGE_WAIT: Duration = Duration::from_secs(4);

/// How long the instances of a closed connection stay. In this time, the leader learns whether many other
/// connections have closed too.
const CLOSE_GRACE: Duration = Duration::from_millis(700);

/// The same after a timeout, which the connections of one outage reach up to 5 s apart. A client that has
/// given up on this agent may also try another silent one before it registers again.
///
/// It also applies while this server sends clients away. The Java client then sometimes connects twice in a
/// row, closes the first of these connections itself, and registers again only after 3 s.
const LONG_GRACE: Duration = Duration::from_secs(7);

/// Changes instances, and speaks for those whose clients this agent hears.
pub struct InstanceRegistrar {
    owned: Arc<OwnedInstances>,
    disconnects: Arc<DisconnectReports>,
    /// Number of leases whose connections have closed, and whose grace this agent waits for.
    closing: AtomicUsize,
}

/// Why the connection of a lease has ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ConnectionEnd {
    /// One side has closed it.
    Closed,
    /// The client has stopped to answer.
    TimedOut,
}

/// What an adapter does with a heartbeat.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum HeartbeatAnswer {
    /// Accept it. This agent keeps the instance for this TTL.
    Kept(Duration),
    /// Ask the client to register again, because this agent cannot speak for the instance.
    Unknown,
    /// Renew the lease at the leader.
    AskLeader,
}

/// Marks a registration while a change of its client is on its way to the leader.
struct LiveWrite<'a> {
    owned: &'a OwnedInstances,
    key: &'a EntryKey,
}

impl InstanceRegistrar {
    /// Starts the registrar of the agent on this node. Without `source`, it accepts no change itself.
    pub fn start(
        node: Name,
        writer: Arc<InstanceWriter>,
        source: Option<Arc<PeerSource>>,
    ) -> Arc<Self> {
        let disconnects = DisconnectReports::new(Arc::clone(&writer.keeper));
        let owned = OwnedInstances::start(node, writer, source);
        Arc::new(Self { owned, disconnects, closing: AtomicUsize::new(0) })
    }

    /// Accepts the changes again that the last run could not write, and saves new ones from now on.
    pub async fn restore(&self, data_dir: &Path) {
        if self.owned.source.is_some() {
            self.owned.restore(data_dir).await;
        }
    }

    /// Records whether other agents ask this one about its instances. When this returns, the protocol
    /// between peers has them.
    pub fn set_asked(&self, is_asked: bool) {
        self.owned.set_asked(is_asked);
    }

    /// Lets a new leader learn which clients have fallen silent, so that an election does not keep their
    /// instances for another TTL.
    pub fn on_new_leader(&self) {
        self.owned.change(|table| table.on_new_leader(self.owned.writer.keeper.clock.now()));
    }

    /// Whether registrations are provisional now.
    pub fn is_provisional(&self) -> bool {
        let OwnedInstances { source, contact, .. } = &*self.owned;
        source.is_some() && contact.phase().is_outage()
    }

    /// Makes a change for the client with this address, and returns whether its object exists. During an
    /// outage, accepts a registration or removal itself if the token is known to allow it.
    pub fn write<'a>(
        &'a self,
        scope: ClientScope,
        client: Option<IpAddr>,
        change: &'a InstanceChangeV1,
        target: &'a ChangeTarget,
    ) -> BoxFuture<'a, Result<bool, RpcError>> {
        Box::pin(async move {
            let Some(key) = entry_key(&scope, &target.service, change) else {
                self.require_servers()?;
                let statement =
                    InstanceStatementV1::new(Name::clone(&target.service), change.clone());
                return Ok(self.owned.writer.write(&scope, client, statement).await?.is_found);
            };
            let made = ClientChange { key: &key, scope: &scope, change, target };
            match &self.owned.source {
                Some(source) => self.commit_or_accept(source, &made, client).await,
                None => {
                    self.require_servers()?;
                    self.commit(&made, client).await
                }
            }
        })
    }

    async fn commit_or_accept(
        &self,
        source: &PeerSource,
        made: &ClientChange<'_>,
        client: Option<IpAddr>,
    ) -> Result<bool, RpcError> {
        let (contact, ClientScope { token, namespace, .. }) = (&self.owned.contact, made.scope);
        // This also puts the token into the cache, where an outage needs it.
        let caller = source.caller(token, namespace).await;
        if matches!(caller, Ok(Some(_))) {
            source.note_writer(token, namespace);
        }
        let committing = async {
            let result = self.commit(made, client).await;
            if result.as_ref().is_err_and(RpcError::is_disk_full) {
                contact.on_alarm();
                sleep(OUTAGE_WAIT).await;
            } else if result.is_err() && !contact.has_leader() {
                sleep(OUTAGE_WAIT).await;
            }
            result
        };
        // Repeating a change has no further effect, so it may also reach a server.
        tokio::select! {
            biased;
            _ = contact.until(|status| status.phase.is_outage()) => {}
            result = committing => {
                if !result.as_ref().is_err_and(RestoreGuard::has_caused) {
                    return result;
                }
            }
        }
        made.change.check().map_err(|text| RpcError::Rejected(Rejection::Other(text)))?;
        let caller = caller?.ok_or(RpcError::NoLeader)?;
        let allowed = caller.require(Resource::Service, Access::Write, Some(&made.target.service));
        allowed.map_err(|refusal| match refusal {
            AclError::Unchecked(_) => RpcError::NoServers,
            refusal => RpcError::Forbidden(refusal.to_string()),
        })?;
        let now = self.owned.now();
        let accepted = self.owned.change(|table| table.accept(made, now));
        if accepted == Err(RpcError::Busy) {
            report_refusal(source, &made.target.service);
        }
        accepted?;
        // The catalog may not get the change as soon as a leader is back.
        contact.on_catalog_doubted();
        // A client repeats only a registration with a lease if this agent crashes now.
        if !matches!(made.change, InstanceChangeV1::Register(new) if new.lease.is_some()) {
            self.owned.until_saved().await?;
        }
        Ok(true)
    }

    /// Has the leader commit a change, and becomes the owner of its registration.
    async fn commit(
        &self,
        made: &ClientChange<'_>,
        client: Option<IpAddr>,
    ) -> Result<bool, RpcError> {
        let owned = &self.owned;
        let has_room = owned.change(|table| {
            table.count_live_write(made.key, true);
            table.has_room()
        });
        let _live = LiveWrite { owned, key: made.key };
        let statement = InstanceStatementV1 {
            owner: owned.owner.clone().filter(|_| has_room),
            ..InstanceStatementV1::new(Name::clone(&made.target.service), made.change.clone())
        };
        let outcome = owned.writer.write(made.scope, client, statement).await?;
        // Another client may have taken over the instances in the same log entry.
        let is_found = outcome.is_found || outcome.registration.is_some();
        owned.on_committed(made, outcome);
        Ok(is_found)
    }

    /// Sends a change in a request of its own, and never accepts it provisionally. So a server that
    /// does not know the change fails no others.
    pub async fn write_at_leader(
        &self,
        scope: &ClientScope,
        client: Option<IpAddr>,
        change: InstanceChangeV1,
    ) -> Result<(), RpcError> {
        self.require_servers()?;
        let statement = InstanceStatementV1::new(Name::default(), change);
        let results = self.owned.writer.send(scope, &[&statement], vec![client]).await?;
        results.into_iter().try_for_each(|result| result.map(drop))
    }

    /// Ends the lease of a connection in the background, unless the leader keeps it. `targets` are the
    /// services in which it has instances.
    pub fn end_lease(
        self: &Arc<Self>,
        scope: ClientScope,
        client: Option<IpAddr>,
        id: u64,
        mut targets: Vec<ChangeTarget>,
        cause: ConnectionEnd,
    ) {
        // A registration may have been stored although its client has got no answer.
        if targets.is_empty() {
            targets.push(ChangeTarget::default());
        }
        let (this, end) = (Arc::clone(self), InstanceChangeV1::EndLease(id));
        self.owned.writer.keeper.tasks.spawn_until_stop("end of lease", async move {
            this.closing.fetch_add(1, Ordering::Relaxed);
            let must_end = this.wait_for_grace(&scope, id, cause).await;
            this.closing.fetch_sub(1, Ordering::Relaxed);
            if !must_end {
                return;
            }

            let mut has_ended = false;
            for target in targets {
                let owned = &this.owned;
                // The leader ends the lease in all services at once, but peers are told of each.
                let is_told = |unwritten| unwritten == 0 && owned.contact.phase().is_normal();
                if has_ended && is_told(owned.change(|table| table.unwritten())) {
                    if let Some(key) = entry_key(&scope, &target.service, &end) {
                        owned.change(|table| table.remove(&key));
                    }
                } else {
                    has_ended = this.write(scope.clone(), client, &end, &target).await.is_ok();
                }
            }
        });
    }

    /// Gives the client of a closed connection time to return. Returns whether this agent must then end the
    /// lease itself.
    async fn wait_for_grace(&self, scope: &ClientScope, id: u64, cause: ConnectionEnd) -> bool {
        let now = self.owned.writer.keeper.clock.now();
        let has_stalled = self.owned.change(|table| table.has_just_stalled(now));
        let is_timeout = has_stalled || cause == ConnectionEnd::TimedOut;
        let is_sending_away = self.owned.contact.status().may_be_cut_off();
        let grace = if is_timeout || is_sending_away { LONG_GRACE } else { CLOSE_GRACE };
        if self.leave_to_leader(scope, id, grace).await {
            return false;
        }
        let is_leaderless = !self.owned.contact.has_leader();
        sleep_until(now + grace).await;

        // Only a leader has a brake on removals. In the longer time, the clients return or a leader is elected.
        if is_leaderless && self.have_many_closed() {
            sleep_until(now + RECONNECT_GRACE).await;
            if self.leave_to_leader(scope, id, CLOSE_GRACE).await {
                return false;
            }
        }

        // This server would not see the new registration, so the client counts as one that was sent away.
        !(is_timeout && self.owned.contact.status().may_be_cut_off())
    }

    /// Whether many of this agent's connections with instances are within their grace.
    fn have_many_closed(&self) -> bool {
        let closing = self.closing.load(Ordering::Relaxed);
        let open = self.owned.writer.keeper.held.load(Ordering::Relaxed);
        are_many_or_all(closing, closing + open)
    }

    /// Returns the leases in which this agent still has an instance that `is_meant` selects, although their
    /// connections have closed. Only leases of the same token count. `None` if an open connection has the instance.
    pub fn leases_without_connection(
        &self,
        scope: &ClientScope,
        service: &str,
        is_meant: &dyn Fn(&CatalogInstance) -> bool,
    ) -> Option<Vec<InstanceLeaseV1>> {
        self.owned.change(|table| table.leases_without_connection(scope, service, is_meant))
    }

    /// Registers the instances again that a connection has lost. Call this when its client answers the request
    /// of [`OpenConnection::poll_question`].
    pub fn on_sign_of_life(&self, connection: &OpenConnection) {
        self.owned.change(|table| table.on_sign_of_life(connection));
    }

    /// Reports a closed connection. Returns false if this agent must end its lease itself: there is no
    /// leader, or it lacks the lease, or its release knows no such reports.
    async fn leave_to_leader(&self, scope: &ClientScope, id: u64, grace: Duration) -> bool {
        let contact = &self.owned.contact;
        tokio::select! {
            biased;
            _ = contact.until(|status| status.phase.is_outage()) => false,
            result = self.disconnects.report(scope, id, grace) => {
                // If the leader is only overloaded, the lease runs out by itself.
                result.unwrap_or_else(|error| error.kind().is_outage() && contact.has_leader())
            }
        }
    }

    /// Records a heartbeat. `may_write` says whether its token is known to have `service:write`.
    pub(crate) fn renew(
        &self,
        scope: &ClientScope,
        service: &str,
        id: u64,
        may_write: bool,
    ) -> HeartbeatAnswer {
        let (keeper, lease) = (&self.owned.writer.keeper, (service, id));
        let now = keeper.clock.now();
        match self.owned.change(|table| table.on_heartbeat(scope, lease, may_write, now)) {
            HeartbeatEffect::Unwritten(ttl) => HeartbeatAnswer::Kept(ttl),
            // The next leader may not know the lease, and the client would learn that only at its next heartbeat.
            HeartbeatEffect::Unknown if may_write && self.is_electing() => HeartbeatAnswer::Unknown,
            _ if !self.is_provisional() => HeartbeatAnswer::AskLeader,
            // A leader without disk space still keeps its timers.
            HeartbeatEffect::Owned(ttl) if keeper.renew_later(scope, id) => {
                HeartbeatAnswer::Kept(ttl)
            }
            HeartbeatEffect::Undelivered => HeartbeatAnswer::AskLeader,
            HeartbeatEffect::Unknown if !may_write => HeartbeatAnswer::AskLeader,
            HeartbeatEffect::Owned(_) | HeartbeatEffect::Unknown => HeartbeatAnswer::Unknown,
        }
    }

    /// Whether the agent has no leader, and will accept registrations itself if none follows.
    fn is_electing(&self) -> bool {
        let OwnedInstances { source, contact, .. } = &*self.owned;
        source.is_some() && !contact.has_leader()
    }

    /// Records that the heartbeat of this lease was refused, so that its client tries other servers.
    pub(crate) fn on_sent_away(&self, scope: &ClientScope, service: &str, id: u64) {
        self.owned.change(|table| table.on_sent_away(scope, service, id));
    }

    /// Fails at once if no server can be reached. Clients would give up before they learn why.
    fn require_servers(&self) -> Result<(), RpcError> {
        if self.owned.contact.is_unreachable() { Err(RpcError::NoServers) } else { Ok(()) }
    }
}

/// Reports that the table had no room for a change. Its client runs, so its instance must stay in the lists.
fn report_refusal(source: &PeerSource, service: &str) {
    source.peers.on_client_refused();
    if PROVISIONAL_INSTANCES.fail("", "its table of instances is full") {
        tracing::warn!(
            service,
            "refusing changes of instances without the servers, because this agent has too many"
        );
    }
}

impl Drop for LiveWrite<'_> {
    fn drop(&mut self) {
        self.owned.change(|table| table.count_live_write(self.key, false));
    }
}
