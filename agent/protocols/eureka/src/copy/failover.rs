//! Adds the instances of other datacenters to a copy, for the services that have a failover of their own.
//!
//! A client gets the whole registry, so a default for the namespace would make the agent follow all services.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use cluster::traffic::{
    ExclusionReason, RemoteSelection, RoutedList, RoutingCandidate, TrafficScope,
};
use futures_util::future::join_all;
use model::instance::{CatalogInstance, InstanceRead, InstanceReply};
use model::row::InstanceKeyV1;
use model::rpc::RpcError;
use model::traffic::remote::{DATACENTER_KEY, borrowed_from};
use model::{LogIndex, Name};
use tokio::sync::watch;
use tokio::time::timeout;

use super::follower::CatalogFollower;
use crate::catalog::{InstanceOrigin, ListedInstance};

/// Longest time that the first load of a copy waits for other datacenters.
const FIRST_WAIT: Duration = Duration::from_secs(2);

/// What the failover of one service has changed in the registry.
#[derive(Default)]
pub(super) struct FailoverEffect {
    borrowed: BTreeSet<InstanceKeyV1>,
    /// The application whose local instances are shown as out of service.
    drained_app: Option<Name>,
    /// Whether clients would get no instance only because a read has not ended.
    is_pending: bool,
}

/// The effects by service. `None` until the rules are known.
pub(super) type FailoverEffects = watch::Sender<Option<BTreeMap<Name, FailoverEffect>>>;

impl CatalogFollower {
    /// Follows the services that have a failover. Never returns.
    pub(super) async fn follow_failovers(&self) -> ! {
        let scope = TrafficScope {
            dc: Name::default(),
            namespace: Name::clone(&self.sender.namespace),
            token: Name::clone(&self.sender.token),
        };
        let mut list = self.context.agent.cluster.traffic.watch_failovers(&scope).await;

        loop {
            let services = list.services();
            self.set_services(&services);
            let following = join_all(services.iter().map(|service| self.follow_service(service)));
            tokio::select! {
                biased;
                () = list.changed(&services) => {}
                _ = following, if !services.is_empty() => {}
            }
        }
    }

    /// Waits briefly until no service lacks instances only because the copy is new.
    pub(super) async fn wait_for_failovers(&self) {
        let mut effects = self.failovers.subscribe();
        let is_ready = |all: &Option<BTreeMap<Name, FailoverEffect>>| {
            all.as_ref().is_some_and(|all| all.values().all(|effect| !effect.is_pending))
        };
        // During an outage, the rules may not come at all.
        if self.context.agent.cluster.contact.has_leader() {
            _ = timeout(FIRST_WAIT, effects.wait_for(is_ready)).await;
        }
    }

    /// Takes back the effects of the services that have lost their failover.
    fn set_services(&self, services: &[Name]) {
        let known: Vec<Name> =
            self.failovers.borrow().iter().flat_map(BTreeMap::keys).cloned().collect();
        for service in known.iter().filter(|service| services.binary_search(service).is_err()) {
            self.show(service, Vec::new(), None, false);
        }

        self.failovers.send_modify(|all| {
            let all = all.get_or_insert_default();
            all.retain(|service, _| services.binary_search(service).is_ok());
            for service in services {
                let new = || FailoverEffect { is_pending: true, ..FailoverEffect::default() };
                all.entry(Name::clone(service)).or_insert_with(new);
            }
        });
    }

    /// Never returns. After an error, the last instances stay.
    async fn follow_service(&self, service: &Name) {
        loop {
            let Err(error) = self.show_answers(service).await;
            self.context.pause_after("Eureka", &self.sender, &error).await;
        }
    }

    async fn show_answers(&self, service: &Name) -> Result<!, RpcError> {
        let read = InstanceRead::Service(Name::clone(service));
        let mut subscription = self.context.follow(&self.sender, read.into())?;
        let mut answer = subscription.answer().await?;
        let mut routing = self.context.routing(&self.sender, service).await;

        loop {
            let found = &InstanceReply::of(&answer.reply.body)?.instances;
            let local: Vec<_> = found.iter().filter(|it| it.is_application()).collect();
            let candidates = local.iter().map(|it| {
                RoutingCandidate::new(&it.rows, it.is_healthy() && !it.is_taken_out())
                    .with_weight(it.weight())
            });
            match routing
                .routing()
                .map(|it| it.fail_over(candidates, RemoteSelection::APPLICATIONS))
            {
                Some(list) => self.show_list(service, &local, &list),
                None => self.show(service, Vec::new(), None, false),
            }

            tokio::select! {
                biased;
                () = routing.changed() => {}
                next = subscription.answer() => answer = next?,
            }
        }
    }

    fn show_list(&self, service: &Name, local: &[&CatalogInstance], list: &RoutedList<'_>) {
        let borrowed = list.included().filter_map(|(candidate, _)| candidate.borrowed);
        let listed =
            borrowed.filter_map(|found| Some(as_borrowed(found, self.listed(found).ok()?)));

        let mut placed = local.iter().zip(&list.entries);
        let drained = placed.find(|(_, (_, at))| at.exclusion == Some(ExclusionReason::Drained));
        let drained_app =
            drained.map(|(found, _)| Name::clone(&ListedInstance::new(found).instance.app));
        self.show(service, listed.collect(), drained_app, !list.is_settled());
    }

    /// Replaces the effect of a service in one step, so that no client sees it without instances.
    fn show(
        &self,
        service: &Name,
        borrowed: Vec<ListedInstance>,
        drained_app: Option<Name>,
        is_pending: bool,
    ) {
        self.failovers.send_modify(|all| {
            let Some(effect) = all.as_mut().and_then(|all| all.get_mut(service)) else { return };
            let keys = borrowed.iter().map(|listed| listed.key.clone()).collect();
            let old = std::mem::replace(
                effect,
                FailoverEffect { borrowed: keys, drained_app, is_pending },
            );

            let mut registry = self.copy.registry();
            let now = self.context.clock.now();
            for key in old.borrowed.difference(&effect.borrowed) {
                registry.remove(key, LogIndex::ZERO, now);
            }
            for listed in borrowed {
                registry.put(listed, LogIndex::ZERO, now);
            }
            if old.drained_app != effect.drained_app {
                old.drained_app.iter().for_each(|app| registry.set_drained(app, false, now));
                effect.drained_app.iter().for_each(|app| registry.set_drained(app, true, now));
            }
        });
    }
}

/// Gives an instance a key and an id that no local one has.
fn as_borrowed(found: &CatalogInstance, mut listed: ListedInstance) -> ListedInstance {
    let datacenter = borrowed_from(&found.rows).cloned().unwrap_or_default();
    listed.key.node = format!("{datacenter}/{}", listed.key.node).into();
    listed.origin = InstanceOrigin::Other;

    let instance = Arc::make_mut(&mut listed.instance);
    instance.id = format!("{}@{datacenter}", instance.id).into();
    instance.metadata.insert(DATACENTER_KEY.into(), datacenter);

    // Clients call the host name, which would not lead to the address for the WAN.
    let of_service = found.rows.service.addresses().map(|(tag, tagged)| (tag, &tagged.address));
    let of_node = found.rows.node.tagged_addresses.iter().flatten();
    let mut tagged =
        of_service.map(|(tag, it)| (&**tag, it)).chain(of_node.map(|(tag, it)| (&**tag, it)));
    if tagged.any(|(tag, address)| tag.starts_with("wan") && address == found.address()) {
        instance.host = Name::clone(found.address());
    }
    listed
}
