//! Fake servers with a catalog, which can lose their leader, go silent or stop.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use model::acl::{AclRead, AclReply};
use model::id::AclId;
use model::query::QueryOutcome;
use model::row::{CheckV1, PreparedQueryV1, Status};
use model::rpc::{Body, Consistency, Instance, Meta, Op, Reply, Request, RpcError, RpcResult};
use model::{LogIndex, Name};
use tokio::sync::watch;

use super::rows::{catalog_row, local_service};
use super::{FakeServers, identity};

/// Name of the datacenter of the agent under test.
pub(super) const DATACENTER: &str = "dc1";

/// How the servers of the agent's own datacenter behave.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ServerHealth {
    /// They answer all reads.
    Working,
    /// They answer stale reads. Other reads wait for their hold time, and then fail.
    Leaderless,
    /// The agent has not noticed any fault, but gets no answers.
    Silent,
    /// The agent has no connection. Reads wait for their hold time, and then fail.
    Stopped,
}

/// Servers that answer the reads of discovery from rows that the test writes.
pub struct FakeCatalog {
    /// The servers, with the requests that they have got.
    pub servers: FakeServers,
    content: Arc<Mutex<CatalogContent>>,
    health: watch::Sender<ServerHealth>,
}

#[derive(Default)]
struct CatalogContent {
    index: u64,
    /// By datacenter, and then by node and id. The agent's own datacenter has the empty name.
    instances: BTreeMap<Name, BTreeMap<(u8, Name), Instance>>,
    query: Option<Arc<PreparedQueryV1>>,
    /// The rules of all tokens.
    rules: String,
}

impl FakeCatalog {
    /// Creates an empty catalog. With access control, each token has these rules.
    pub fn new(rules: &str) -> Self {
        let content = CatalogContent { index: 1, rules: rules.into(), ..CatalogContent::default() };
        let content = Arc::new(Mutex::new(content));
        let health = watch::Sender::new(ServerHealth::Working);

        let for_delay = health.clone();
        let for_answer = health.clone();
        let current = Arc::clone(&content);
        let servers = FakeServers::delayed(
            move |request| wait_for_servers(for_delay.subscribe(), request.clone()),
            move |request| rt::lock(&current).answer(request, *for_answer.borrow()),
        );

        Self { servers, content, health }
    }

    /// Changes how the servers behave.
    pub fn set_health(&self, health: ServerHealth) {
        let has_leader = matches!(health, ServerHealth::Working | ServerHealth::Silent);

        self.health.send_replace(health);
        self.servers.set_link(health != ServerHealth::Stopped, has_leader);
        self.servers.notify();
    }

    /// Writes an instance such as `web-1`. `dc` is empty for the agent's own datacenter.
    pub fn register(&self, dc: &str, node: u8, id: &str, status: Status) {
        self.write(|content| {
            let row = catalog_row(node, &local_service(node, id, status), LogIndex(content.index));
            content.instances.entry(dc.into()).or_default().insert((node, id.into()), row);
        });
    }

    /// Removes an instance from the agent's own datacenter.
    pub fn deregister(&self, node: u8, id: &str) {
        self.write(|content| {
            content.instances.entry("".into()).or_default().remove(&(node, id.into()));
        });
    }

    /// Sets the one prepared query, which is found under any name. The servers never fail over.
    pub fn set_query(&self, query: PreparedQueryV1) {
        self.write(|content| content.query = Some(Arc::new(query)));
    }

    fn write(&self, change: impl FnOnce(&mut CatalogContent)) {
        let mut content = rt::lock(&self.content);
        content.index += 1;
        change(&mut content);

        drop(content);
        self.servers.notify();
    }
}

/// Waits as long as real servers would, before they answer a request or it fails.
async fn wait_for_servers(mut health: watch::Receiver<ServerHealth>, request: Request) {
    _ = health.wait_for(|health| *health != ServerHealth::Silent).await;

    let working = health.wait_for(|health| failure(&request, *health).is_none());
    _ = tokio::time::timeout(Duration::from_millis(request.hold_ms), working).await;
}

fn failure(request: &Request, health: ServerHealth) -> Option<RpcError> {
    let needs_leader = request.consistency != Consistency::Stale && request.dc.is_empty();
    match health {
        ServerHealth::Stopped => Some(RpcError::NoServers),
        ServerHealth::Leaderless if needs_leader => Some(RpcError::NoLeader),
        _ => None,
    }
}

impl CatalogContent {
    fn answer(&self, request: &Request, health: ServerHealth) -> RpcResult {
        if let Some(error) = failure(request, health) {
            return Err(error);
        }

        let known_leader = health != ServerHealth::Leaderless || !request.dc.is_empty();
        let meta = Meta { known_leader, ..Meta::new(LogIndex(self.index), request.consistency) };
        Ok(Reply { meta, body: self.body(request)? })
    }

    fn body(&self, request: &Request) -> Result<Body, RpcError> {
        let rows = self.instances.get(&request.dc);
        if rows.is_none() && !request.dc.is_empty() {
            return Err(RpcError::NoPathToDatacenter);
        }
        let rows = rows.into_iter().flat_map(BTreeMap::values);

        Ok(match &request.op {
            Op::HealthService { service, tags, .. } => {
                let has_tags = |row: &Instance| tags.iter().all(|it| row.service.tags.contains(it));
                let found = rows.filter(|row| row.service.name == *service && has_tags(row));
                Body::Instances(found.cloned().collect())
            }
            Op::HealthChecks { service, .. } => {
                Body::Checks(checks(rows, |check| check.service_name == *service))
            }
            Op::HealthNode { node } => Body::Checks(checks(rows, |check| check.node == *node)),
            Op::HealthState { .. } => Body::Checks(checks(rows, |_| true)),
            Op::Services { .. } => {
                let names = BTreeSet::from_iter(rows.map(|row| Name::clone(&row.service.name)));
                Body::Services(names.into_iter().map(|name| (name, Vec::new())).collect())
            }
            Op::Datacenters => {
                let others = self.instances.keys().filter(|dc| !dc.is_empty()).cloned();
                Body::Names(std::iter::once(DATACENTER.into()).chain(others).collect())
            }
            Op::PreparedQueryExplain { .. } => Body::PreparedQueries(vec![self.query()?]),
            Op::PreparedQueryExecute(_) => execute(&*self.query()?, rows),
            Op::AclRead(AclRead::Identity) => {
                Body::Acl(Box::new(AclReply::Identity(identity(AclId([1; 16]), &self.rules))))
            }
            _ => Body::Names(Vec::new()),
        })
    }

    fn query(&self) -> Result<Arc<PreparedQueryV1>, RpcError> {
        self.query.clone().ok_or_else(|| RpcError::NotFound("Query not found".into()))
    }
}

/// Returns the wanted checks of these instances and their nodes, sorted by node and id.
fn checks<'a>(
    rows: impl Iterator<Item = &'a Instance>,
    is_wanted: impl Fn(&CheckV1) -> bool,
) -> Vec<Arc<CheckV1>> {
    let wanted = rows.flat_map(|row| &row.checks).filter(|check| is_wanted(check));
    let by_id = wanted.map(|check| ((&check.node, check.id.to_lowercase()), Arc::clone(check)));
    BTreeMap::from_iter(by_id).into_values().collect()
}

fn execute<'a>(query: &PreparedQueryV1, rows: impl Iterator<Item = &'a Instance>) -> Body {
    let wanted = &query.service;
    let found = rows.filter(|row| row.service.name == wanted.service && wanted.is_healthy(row));

    Body::PreparedQueryOutcome(Box::new(QueryOutcome {
        service: Name::clone(&wanted.service),
        instances: found.cloned().collect(),
        dns_ttl: Name::default(),
        datacenter: DATACENTER.into(),
        peer: Name::default(),
        failovers: 0,
        protected: false,
    }))
}
