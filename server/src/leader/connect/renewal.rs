//! Renews the roots whose keys this datacenter has. [`tls::authority`] decides when.

use std::time::Duration;

use model::command::Command;
use model::rpc::RpcError;
use tls::authority::{renew_first_root, renew_services_root};
use tokio::time::sleep;

use crate::acl::rejected;
use crate::leader::LeaderContext;
use crate::problems;

/// Time between two looks at the roots and the wall clock.
const LOOK_EVERY: Duration = Duration::from_secs(600);

pub(in crate::leader) async fn run(context: LeaderContext) {
    let mut problem = problems::CA_RENEWAL.handle();
    loop {
        match renew(&context).await {
            Ok(()) => problem.succeed(),
            Err(error) => {
                problem.fail(&error);
                tracing::warn!(%error, "cannot renew a root certificate; retrying");
            }
        }
        sleep(LOOK_EVERY).await;
    }
}

/// Stores what is due. A command that another change has overtaken has no effect, and the next look
/// repeats it.
async fn renew(context: &LeaderContext) -> Result<(), RpcError> {
    let now_ms = context.clock.wall_ms();
    let services = context.consensus.state().service_ca();
    let Some(first) = context.consensus.state().connect() else { return Ok(()) };

    if let Some(roots) = renew_first_root(&first, services.as_deref(), now_ms).map_err(rejected)? {
        let is_renewal = roots.last() != first.roots.last();
        context.propose("connect", Command::ConnectCaRenewV1(first.modify_index, roots)).await?;
        if is_renewal {
            tracing::info!("renewed the first root; programs with a copy must fetch it again");
        }
    }

    let first = context.consensus.state().connect().unwrap_or(first);
    let Some(services) = services else { return Ok(()) };
    if let Some(renewed) = renew_services_root(&services, &first, now_ms).map_err(rejected)? {
        context.propose("connect", Command::ServiceCaV1(Box::new(renewed))).await?;
        tracing::info!("renewed the root of services");
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicU64, Ordering};

    use model::connect::CaConfig;
    use model::row::{ConnectCaV1, ServiceCaV1};
    use rt::{Clock, Rng, Tasks};
    use state::{Table, WatchKey, WatchedData};

    use super::*;
    use crate::config::ConnectCaSettings;
    use crate::endpoint::fake::{self, FakeConsensus, FakeMembership};
    use crate::leader::NAMESPACE;

    const START_MS: u64 = 1_800_000_000_000;
    const DAY_MS: u64 = 24 * 3_600_000;

    /// A leader with a first root for 3,650 days, and a wall clock that the test sets.
    struct RenewingLeader {
        context: LeaderContext,
        wall_ms: Arc<AtomicU64>,
        _tasks: Tasks,
    }

    impl RenewingLeader {
        async fn start() -> Self {
            let wall_ms = Arc::new(AtomicU64::new(START_MS));
            let consensus = FakeConsensus::new();
            consensus.lead(Some(1));
            let context = LeaderContext {
                config: Arc::new(fake::config()),
                consensus,
                gossip: FakeMembership::new(Vec::new()),
                datacenters: fake::no_datacenters(),
                duties: Arc::default(),
                clock: Clock::with_wall(Arc::clone(&wall_ms)),
                rng: Rng::from_seed(1),
            };
            let settings = ConnectCaSettings { cluster_id: None, config: CaConfig::default() };
            super::super::seed(&context, &settings).await;

            let tasks = Tasks::new();
            tasks.spawn_until_stop("root renewal", run(context.clone()));
            Self { context, wall_ms, _tasks: tasks }
        }

        async fn reach_day(&self, day: u64) {
            self.wall_ms.store(START_MS + day * DAY_MS, Ordering::Relaxed);
            sleep(2 * LOOK_EVERY).await;
        }

        fn first(&self) -> Arc<ConnectCaV1> {
            self.context.consensus.state().connect().expect("a root")
        }

        fn services(&self) -> ServiceCaV1 {
            let state = self.context.consensus.state();
            let found = state.service_ca_or_first(&CaConfig::default().settings);
            ServiceCaV1::clone(&found.expect("a root"))
        }

        async fn store(&self, services: ServiceCaV1) {
            let command = Command::ServiceCaV1(Box::new(services));
            self.context.propose("test", command).await.expect("stored");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn the_first_root_is_renewed_after_two_thirds_of_its_life_and_wakes_its_readers() {
        let leader = RenewingLeader::start().await;
        let old = leader.first();
        let watched = WatchedData::Table(Table::ServiceCa);
        let keys = [WatchKey { namespace: NAMESPACE.into(), watched }];
        let reader = leader.context.consensus.registry().register(&keys);

        leader.reach_day(2_433).await;
        assert!(leader.first() == old && !reader.is_woken());

        leader.reach_day(2_434).await;
        let services = leader.services();
        assert!(reader.is_woken());
        assert_eq!(services.roots[0].root.id, old.roots[0].id);
        assert_eq!(services.roots[1].root.not_after_ms, old.roots[0].not_after_ms + 2_434 * DAY_MS);

        leader.reach_day(3_660).await;
        assert_eq!(leader.first().roots, [services.roots[1].root.clone()]);
    }

    #[tokio::test(start_paused = true)]
    async fn agents_and_services_with_one_root_get_one_new_certificate() {
        let leader = RenewingLeader::start().await;
        leader.store(leader.services()).await;

        leader.reach_day(2_434).await;
        let services = leader.services();
        let removal_ms = START_MS + 2_434 * DAY_MS + 2 * services.settings.leaf_ttl_ms;
        assert_eq!(services.next_removal_ms(), Some(removal_ms));
        assert_eq!(services.active_root(), Some(&leader.first().roots[1]));
    }

    #[tokio::test(start_paused = true)]
    async fn a_rotated_root_is_renewed_in_its_own_time() {
        let leader = RenewingLeader::start().await;
        let now_ms = START_MS + 100 * DAY_MS;
        leader.reach_day(100).await;
        let config = CaConfig::default();
        let rotated = tls::authority::configure(&leader.services(), &config, true, false, now_ms);
        leader.store(rotated.expect("rotated")).await;
        let old = leader.services().active_root().cloned().expect("a root");

        leader.reach_day(2_533).await;
        assert_eq!(leader.services().active_root(), Some(&old));

        leader.reach_day(2_534).await;
        let new = leader.services().active_root().cloned().expect("a root");
        assert!(new.id != old.id && new.key_pem == old.key_pem);
    }

    #[tokio::test(start_paused = true)]
    async fn a_copy_of_a_root_is_left_to_its_datacenter() {
        let primary = RenewingLeader::start().await;
        let secondary = RenewingLeader::start().await;
        let mut copy = secondary.services();
        copy.copy_roots(&primary.services().public(), START_MS);
        secondary.store(copy.clone()).await;

        secondary.reach_day(2_434).await;
        assert_eq!(secondary.services().roots, copy.roots);
        assert_eq!(secondary.first().roots.len(), 2);
    }
}
