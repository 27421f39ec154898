//! The task of one service with heard leases. It keeps their rows current, because an outage comes
//! without warning, and settles the leases with the leader afterwards.

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{join_all, try_join_all};
use model::client_lease::{LeaseOp, LeaseReply, LeaseStatus, RenewalResult};
use model::instance::{CatalogInstance, InstanceLeaseV1, InstanceRead, InstanceReply};
use model::row::LeaseKeyV1;
use model::rpc::{Consistency, Request, RpcError};
use model::{LogIndex, Name};
use peers::{DiscoverySubject, Subscription};
use tokio::sync::{Semaphore, watch};
use tokio::time::sleep;

use super::lease::{ClientLiveness, HeardLease};
use crate::leases::ClientScope;
use crate::leases::offers::InstanceOffers;
use crate::leases::provisional::ServiceKey;
use crate::merge::DiscoveryMode;
use crate::view::is_outage;

/// Shortest pause between two reads of a service.
const READ_PAUSE: Duration = Duration::from_millis(250);

/// The pause grows by this for each instance of the service and for each other service, so that
/// reads cost the servers little however much changes.
const PAUSE_STEP: Duration = Duration::from_millis(10);

/// Longest wait of a blocking read, and the pause between reads of services that get none.
const READ_WAIT: Duration = Duration::from_secs(60);

/// Pause between two rounds during an outage and just after it.
const SETTLE_PAUSE: Duration = Duration::from_millis(500);

pub(super) struct ServiceFollower {
    pub(super) offers: Arc<InstanceOffers>,
    pub(super) service: ServiceKey,
    /// A permit for each blocking read.
    pub(super) blocking: Arc<Semaphore>,
}

impl ServiceFollower {
    /// Runs until the table has forgotten the service.
    pub(super) async fn run(self, versions: watch::Receiver<u64>) {
        let mut closing = versions.clone();
        let settling = async {
            loop {
                self.offers.source.until(|mode| mode != DiscoveryMode::Normal).await;
                Box::pin(self.settle()).await;
            }
        };
        tokio::select! {
            biased;
            () = async { while closing.changed().await.is_ok() {} } => {}
            () = self.keep_reading(versions) => {}
            () = settling => {}
        }
    }

    fn select(&self, is_wanted: fn(&HeardLease) -> bool) -> Vec<(LeaseKeyV1, ClientScope)> {
        self.offers.change(|it| it.heard.select(&self.service, is_wanted))
    }

    async fn keep_reading(&self, mut versions: watch::Receiver<u64>) {
        let (mut index, mut instances) = (LogIndex::ZERO, 0);
        loop {
            let steps = instances + self.offers.change(|it| it.heard.services.len());
            sleep(READ_PAUSE + PAUSE_STEP * u32::try_from(steps).unwrap_or(u32::MAX)).await;
            self.offers.source.until(|mode| mode != DiscoveryMode::Outage).await;
            let Some((_, scope)) = self.select(|_| true).pop() else { continue };
            if versions.has_changed().unwrap_or(false) {
                index = LogIndex::ZERO;
            }
            let version = *versions.borrow_and_update();
            let is_waiting = index > LogIndex::ZERO;
            let result = tokio::select! {
                biased;
                _ = versions.changed(), if is_waiting => Ok((LogIndex::ZERO, 0)),
                result = self.read(&scope, index, version) => result,
            };
            if result.as_ref().is_err_and(|error| !is_outage(error)) {
                let token = Some(scope.token);
                self.offers.change(|it| it.heard.retain(&self.service, |_, it| it.token != token));
            }
            (index, instances) = result.unwrap_or((LogIndex::ZERO, instances));
        }
    }

    /// Reads the service once it has changed after `index`. Returns its index and its size.
    async fn read(
        &self,
        scope: &ClientScope,
        index: LogIndex,
        version: u64,
    ) -> Result<(LogIndex, usize), RpcError> {
        let mut request = scope.request(InstanceRead::Service(Name::clone(&self.service.1)).into());
        let permit = (index > LogIndex::ZERO).then(|| self.blocking.try_acquire());
        match &permit {
            Some(Ok(_)) => {
                let (consistency, wait_ms) = (Consistency::Stale, rt::millis(READ_WAIT));
                request = Request { consistency, min_index: index, wait_ms, ..request };
            }
            Some(Err(_)) => sleep(READ_WAIT).await,
            None => {}
        }
        let reply = self.offers.writer.keeper.backend.ask(request).await?;
        let rows = &InstanceReply::of(&reply.body)?.instances;
        let is_current = reply.meta.known_leader && reply.meta.index >= index;
        self.offers.change(|it| {
            if !is_current || it.provisional.state_of(&self.service).1 {
                return Err(RpcError::NotReady);
            }
            it.heard.on_read(&self.service, version, rows);
            Ok(())
        })?;
        // These clients have registered at another agent, or before this one started.
        for (key, scope) in self.select(|it| it.terms.is_none() && !it.rows.is_empty()) {
            self.offers.source.note_writer(&scope.token, &scope.namespace);
            let Some(LeaseStatus { row, .. }) = self.inspect(key, &scope).await? else { continue };
            let terms = InstanceLeaseV1 { id: key.id, ttl_ms: row.ttl_ms, grace_ms: row.grace_ms };
            self.update(key, |lease| lease.terms = Some(terms));
        }
        Ok((reply.meta.index, rows.len()))
    }

    async fn inspect(
        &self,
        key: LeaseKeyV1,
        scope: &ClientScope,
    ) -> Result<Option<LeaseStatus>, RpcError> {
        let request = scope.request(LeaseOp::Inspect { key, with_attached: false }.into());
        match LeaseReply::try_from(self.offers.writer.keeper.backend.ask(request).await?.body)? {
            LeaseReply::Lease(status) => Ok(status),
            _ => Err(RpcError::unexpected_reply()),
        }
    }

    fn update(&self, key: LeaseKeyV1, change: impl FnOnce(&mut HeardLease)) {
        self.offers.change(|it| {
            let Some(lease) = it.heard.get(&self.service, key) else { return };
            let before = (lease.is_running(), lease.is_silent());
            change(lease);
            if before != (lease.is_running(), lease.is_silent()) {
                it.heard.touch(&self.service);
            }
        });
    }

    /// Accompanies an outage, until the mode is normal again.
    async fn settle(&self) {
        let (source, (namespace, name)) = (&self.offers.source, &self.service);
        let following = async {
            if let Some(peers) = source.peers.subscribe(DiscoverySubject::service(namespace, name))
            {
                let mut changes = peers.changes();
                while changes.changed().await.is_ok() {
                    self.forget_removed(&peers);
                    sleep(READ_PAUSE).await;
                }
            }
            pending().await
        };
        let settling = async {
            while source.mode() != DiscoveryMode::Normal {
                source.until(|mode| mode != DiscoveryMode::Outage).await;
                let due =
                    self.select(|it| it.is_unconfirmed && it.state == ClientLiveness::Beating);
                join_all(due.into_iter().map(|(key, scope)| self.confirm(key, scope))).await;
                self.watch_silent().await;
                sleep(SETTLE_PAUSE).await;
            }
        };
        tokio::select! {
            () = following => {}
            () = settling => {}
        }
    }

    /// Forgets the instances whose clients have deregistered through another agent.
    fn forget_removed(&self, peers: &Subscription) {
        self.offers.change(|it| {
            let removed = peers.report([]).overruled();
            if !removed.is_empty() {
                it.heard.retain(&self.service, |_, lease| {
                    lease.state == ClientLiveness::Connected
                        || !lease.rows.iter().any(|row| removed.contains(&row.key()))
                });
            }
        });
    }

    async fn confirm(&self, key: LeaseKeyV1, scope: ClientScope) {
        let result = self.write_back(key, &scope).await;
        if !result.is_err_and(|error| is_outage(&error) || error.is_disk_full()) {
            self.offers.change(|it| it.heard.confirm(&self.service, key));
        }
    }

    /// Renews a lease after an outage, and registers its instances again if it has expired.
    async fn write_back(&self, key: LeaseKeyV1, scope: &ClientScope) -> Result<(), RpcError> {
        let (writer, now) = (&self.offers.writer, self.offers.writer.keeper.clock.now());
        // A client that has missed its latest heartbeats may have ended, or deregistered elsewhere.
        let is_fresh = |lease: &&mut HeardLease| now - lease.heard <= lease.ttl() / 2;
        let is_due = self.offers.change(|it| match it.provisional.state_of(&self.service) {
            (_, true) => Err(RpcError::NotReady),
            _ => Ok(it.heard.get(&self.service, key).filter(is_fresh).is_some()),
        });
        if !is_due? {
            return Ok(());
        }
        let is_lost = writer.keeper.renew(scope, key.id).await?.result == RenewalResult::Unknown;
        // The changes are queued under the lock, so that they cannot overtake a removal.
        let writes = self.offers.change(|it| {
            let (outage, lease) = (it.heard.outage?, it.heard.get(&self.service, key)?);
            // After a shorter outage, a missing lease was ended on purpose, or by a restore.
            let has_expired =
                is_lost && (now - outage.start >= lease.ttl() / 2 || outage.awaits_restore);
            let is_needed = has_expired || lease.rows.iter().any(CatalogInstance::is_provisional);
            let changes = is_needed.then(|| lease.changes())?.into_iter();
            Some(Vec::from_iter(changes.map(|change| writer.write(scope, None, change))))
        });
        try_join_all(writes.unwrap_or_default()).await.map(drop)
    }

    /// Keeps silent instances out of answers until the leader has expired them, unless it gets their
    /// heartbeats through another agent.
    async fn watch_silent(&self) {
        let clock = &self.offers.writer.keeper.clock;
        for (key, scope) in self.select(HeardLease::is_silent) {
            let asked = clock.now();
            let Ok(status) = self.inspect(key, &scope).await else { return };
            // A lease that comes back has more time than one that has run out.
            let remaining = status.filter(|it| !it.row.is_overdue).map_or(0, |it| it.remaining_ms);
            let remaining = Duration::from_millis(remaining);
            if !remaining.is_zero() {
                self.offers.source.peers.catalog_is_behind();
            }
            self.update(key, |lease| lease.on_remaining(remaining, asked, clock.now()));
            sleep(PAUSE_STEP).await;
        }
    }
}
