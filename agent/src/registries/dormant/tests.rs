//! Gives an agent the replies about a namespace. No server answers its other requests.

use model::namespace::NamespaceDeletion;
use model::row::Status;
use rt::{Clock, Rng, Tasks};
use serde_json::{Value, json};

use super::*;
use crate::config::{Config, ReloadableSettings};
use crate::definition::{parse_api_service, parse_file_service};
use crate::fake::{self, CatalogServers, FakeMembership};
use crate::local::DefinitionSource;

const SHOP: &str = "shop";
const CREATED: LogIndex = LogIndex(5);
const BACK: NamespaceState = NamespaceState::Present { created: CREATED, modified: LogIndex(20) };
const NEW: NamespaceState =
    NamespaceState::Present { created: LogIndex(20), modified: LogIndex(20) };

struct Agent {
    all: Arc<LocalRegistries>,
    tasks: Tasks,
}

impl Agent {
    async fn start(config: &Config) -> Self {
        let tasks = Tasks::new();
        let (servers, gossip) = (CatalogServers::new(false), FakeMembership::alone());
        let started = LocalRegistries::start(
            config,
            servers,
            gossip,
            Clock::system(),
            Rng::from_seed(7),
            &tasks,
        );
        Self { all: started.await.expect("it starts"), tasks }
    }

    /// Starts with the service `cart`, which has a check, and `mail`, which has none.
    async fn with_services(config: &Config) -> Self {
        let agent = Self::start(config).await;
        agent.register(json!({"Name": "cart", "Check": {"TTL": "9h", "Status": "passing"}})).await;
        agent.register(json!({"Name": "mail"})).await;
        agent
    }

    fn shop(&self) -> Arc<LocalRegistry> {
        self.all.open(&SHOP.into()).expect("room")
    }

    async fn register(&self, service: Value) {
        let definition = parse_api_service(service.to_string().as_bytes()).expect("valid");
        self.shop()
            .add_service(definition, DefinitionSource::Api, false)
            .await
            .expect("registered");
    }

    async fn pass(&self, check: &str) {
        self.shop().ttl_update(check, Status::Passing, "").await.expect("a TTL check");
    }

    fn hear(&self, state: NamespaceState, undoable: &[NamespaceDeletion]) {
        let life = NamespaceLife { name: SHOP.into(), state, undoable: undoable.to_vec() };
        self.all.on_lives(&[life], &KnownStates::new());
    }

    /// Reports a deletion of this many minutes ago.
    fn delete(&self, minutes: u64) -> NamespaceDeletion {
        let wall_ms = self.all.default.clock().wall_ms() - minutes * 60_000;
        let deletion = NamespaceDeletion { wall_ms, created: CREATED };
        self.hear(NamespaceState::Deleted(Some(deletion)), &[deletion]);
        deletion
    }

    /// Returns the services that the catalog and the peers get.
    fn offered(&self) -> Vec<String> {
        let (offers, _) = self.all.offers().expect("not paused");
        offers.iter().flat_map(|it| &it.services).map(|it| it.service.id.to_string()).collect()
    }

    async fn stop(self) {
        let left = self.tasks.stop_and_wait(Duration::from_secs(60)).await;
        assert!(left.unfinished.is_empty(), "{left:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_service_returns_when_it_passes_and_one_without_checks_only_within_an_hour() {
    for (minutes, at_once) in [(59, &["mail"][..]), (61, &[][..])] {
        let agent = Agent::with_services(&fake::config()).await;
        let deletion = agent.delete(minutes);
        assert!(agent.offered().is_empty() && agent.all.get(SHOP).is_none());

        agent.hear(BACK, &[deletion]);
        assert_eq!(agent.offered(), at_once);
        agent.pass("service:cart").await;
        assert_eq!(agent.offered(), [&["cart"][..], at_once].concat());
        assert!(agent.all.dormant_registries().is_empty());
        agent.stop().await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_new_namespace_gets_no_dormant_service_and_its_own_stay_apart() {
    let agent = Agent::with_services(&fake::config()).await;
    let first = agent.delete(2);
    agent.hear(NEW, &[first]);
    agent.register(json!({"Name": "other"})).await;
    assert_eq!(agent.offered(), ["other"]);

    let second = NamespaceDeletion { wall_ms: first.wall_ms + 1, created: LogIndex(20) };
    agent.hear(NamespaceState::Deleted(Some(second)), &[first, second]);
    agent.hear(BACK, &[first, second]);
    assert_eq!(agent.offered(), ["mail"]);
    assert_eq!(agent.all.dormant_registries().len(), 1);

    agent.hear(BACK, &[]);
    assert!(agent.all.dormant_registries().is_empty(), "that deletion can no longer be undone");
    agent.stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_drain_and_the_ids_of_checks_outlast_the_deletion() {
    let agent = Agent::start(&fake::config()).await;
    for name in ["web", "api"] {
        agent.register(json!({"Name": name, "Check": {"CheckID": "ping", "TTL": "9h"}})).await;
    }
    agent
        .shop()
        .set_maintenance(Some("web"), Some("disk"), &Default::default())
        .await
        .expect("known");
    let checks = || {
        Vec::from_iter(
            agent.shop().checks().iter().map(|it| (it.id.clone(), it.service_id.clone())),
        )
    };
    let before = checks();

    let deletion = agent.delete(0);
    agent.hear(BACK, &[deletion]);
    assert_eq!(checks(), before);
    assert_eq!(agent.shop().checks_named("ping").len(), 2);
    agent.pass("ping").await;
    assert_eq!(agent.offered(), ["web"]);
    agent.stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_returned_service_that_never_passes_is_deregistered_as_usual() {
    let agent = Agent::start(&fake::config()).await;
    let check = json!({"TTL": "9h", "Status": "passing", "DeregisterCriticalServiceAfter": "1m"});
    agent.register(json!({"Name": "cart", "Check": check})).await;

    let deletion = agent.delete(0);
    agent.hear(BACK, &[deletion]);
    assert!(agent.shop().service("cart").is_some());
    tokio::time::sleep(Duration::from_secs(120)).await;
    assert!(agent.shop().is_empty());
    agent.stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_reload_changes_the_dormant_services_of_files() {
    let files = |name: &str| {
        let service = parse_file_service(&json!({"name": name, "namespace": SHOP})).expect("valid");
        ReloadableSettings { services: vec![service], ..fake::reloadable() }
    };
    let agent = Agent::start(&Config { reloadable: files("old"), ..fake::config() }).await;
    let deletion = agent.delete(0);

    agent.all.reload(&files("new")).await.expect("valid");
    agent.hear(NamespaceState::Deleted(Some(deletion)), &[deletion]);
    assert!(agent.offered().is_empty());
    agent.hear(BACK, &[deletion]);
    assert_eq!(agent.offered(), ["new"]);
    agent.stop().await;
}
