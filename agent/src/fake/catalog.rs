//! Fake servers with the catalog of one node in memory.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};

use model::backend::{Backend, BackendControl, BoxFuture, ByteStream, ServerLinkState};
use model::command::Rejection;
use model::row::{CheckV1, NodeV1, ServiceV1, Status};
use model::rpc::{
    Body, Consistency, ErrorCause, Meta, Op, Reply, Request, RpcError, RpcResult, TxnOp,
};
use model::txn::{CatalogVerbV1, TxnOpV1};
use model::{LogIndex, Name};
use tokio::sync::watch;

/// State of the fake servers, and the writes they have received.
#[derive(Debug, Default)]
pub(crate) struct Catalog {
    pub(crate) node: Option<Arc<NodeV1>>,
    pub(crate) services: BTreeMap<Name, Arc<ServiceV1>>,
    pub(crate) checks: BTreeMap<Name, Arc<CheckV1>>,
    /// All writes so far, with the oldest first. The operations of a batch are listed one by one.
    pub(crate) writes: Vec<Op>,
    /// Errors that the servers return for the registration of services, by the id of the service.
    pub(crate) refuse: BTreeMap<Name, RpcError>,
    /// Makes every read fail.
    pub(crate) unreadable: bool,
}

/// A backend that answers from a [`Catalog`].
#[derive(Debug)]
pub(crate) struct CatalogServers {
    catalog: Mutex<Catalog>,
    up: watch::Sender<bool>,
    writes: watch::Sender<usize>,
}

impl CatalogServers {
    pub(crate) fn new(up: bool) -> Arc<Self> {
        Arc::new(Self {
            catalog: Mutex::default(),
            up: watch::Sender::new(up),
            writes: watch::Sender::new(0),
        })
    }

    pub(crate) fn set_up(&self, up: bool) {
        self.up.send_replace(up);
    }

    pub(crate) fn catalog(&self) -> MutexGuard<'_, Catalog> {
        rt::lock(&self.catalog)
    }

    /// Waits until the catalog meets a condition.
    pub(crate) async fn until(&self, what: &str, mut so: impl FnMut(&Catalog) -> bool) {
        let mut writes = self.writes.subscribe();
        let wait = async {
            while !so(&self.catalog()) {
                writes.changed().await.expect("the sender is here");
            }
        };
        let limit = std::time::Duration::from_secs(600);
        tokio::time::timeout(limit, wait).await.unwrap_or_else(|_| panic!("never: {what}"));
    }

    pub(crate) fn status_of(&self, check: &str) -> Option<Status> {
        self.catalog().checks.get(check).map(|check| check.status)
    }

    fn answer(&self, op: Op) -> Result<Body, RpcError> {
        if !*self.up.borrow() {
            return Err(RpcError::NoLeader);
        }
        let mut catalog = self.catalog();
        match op {
            Op::NodeServices { .. } | Op::HealthNode { .. } if catalog.unreadable => {
                Err(RpcError::NoLeader)
            }
            Op::NodeServices { .. } => Ok(Body::Node(
                catalog
                    .node
                    .clone()
                    .map(|node| (node, catalog.services.values().cloned().collect())),
            )),
            Op::HealthNode { .. } => Ok(Body::Checks(catalog.checks.values().cloned().collect())),
            Op::AgentWrites { id, ops } => {
                drop(catalog);
                let each = |op| {
                    let holder = self.catalog().node.as_ref().and_then(|node| node.id);
                    if holder.is_some_and(|holder| holder != id) {
                        let text = "the name belongs to another node now".into();
                        return Err(RpcError::Rejected(Rejection::Other(text)));
                    }
                    self.answer(op)
                };
                Ok(Body::Batch(ops.into_iter().map(each).collect()))
            }
            op => {
                catalog.writes.push(op.clone());
                let result = catalog.write(op);
                drop(catalog);
                self.writes.send_modify(|count| *count += 1);
                result
            }
        }
    }
}

/// Maximum number of services or checks in one registration, as on real servers.
const PARTS_MAX: usize = 1_024;
/// Maximum size of a request in bytes, as on real connections.
const REQUEST_BYTES_MAX: u64 = 15 << 20;

/// Adds a row, or replaces one whose id differs only in case.
fn put<T>(rows: &mut BTreeMap<Name, Arc<T>>, id: &Name, row: T) {
    rows.retain(|other, _| !other.eq_ignore_ascii_case(id));
    rows.insert(Arc::clone(id), Arc::new(row));
}

impl Catalog {
    /// Removes a service, and refuses its registration until the agent has removed it too.
    pub(crate) fn deregister_everywhere(&mut self, id: &str) {
        let gone = Op::Deregister { node: "".into(), service_id: Some(id.into()), check_id: None };
        self.write(gone).expect("it always succeeds");
        let error = RpcError::Rejected(Rejection::deregistered_everywhere(id));
        self.refuse.insert(id.into(), error);
    }

    /// Applies a write as the servers' state machine does.
    pub(crate) fn write(&mut self, op: Op) -> Result<Body, RpcError> {
        let rejected = |text: &str| Err(RpcError::Rejected(Rejection::Other(text.into())));
        if model::wire::size(&op) > REQUEST_BYTES_MAX {
            return Err(RpcError::Protocol("larger than a frame".into()));
        }
        match op {
            Op::Register(registration) => {
                for service in &registration.services {
                    if let Some(error) = self.refuse.get(&service.id) {
                        return Err(error.clone());
                    }
                }
                if registration.checks.len() > PARTS_MAX || registration.services.len() > PARTS_MAX
                {
                    return rejected("more than 1024 services or checks at once");
                }
                let given = registration.services.iter().map(|service| &service.id);
                let known: Vec<&Name> = given.chain(self.services.keys()).collect();
                for check in &registration.checks {
                    let service = &check.service_id;
                    if !service.is_empty()
                        && !known.iter().any(|id| id.eq_ignore_ascii_case(service))
                    {
                        return rejected("Unknown service ID");
                    }
                }
                if !registration.skip_node_update || self.node.is_none() {
                    self.node = Some(Arc::new(registration.node));
                }
                for service in registration.services {
                    put(&mut self.services, &service.id.clone(), service);
                }
                for check in registration.checks {
                    put(&mut self.checks, &check.id.clone(), check);
                }
            }
            Op::Deregister { service_id: Some(id), .. } => {
                self.refuse.retain(|other, error| {
                    let is_removed = error.classify() == ErrorCause::DeregisteredEverywhere;
                    !is_removed || !other.eq_ignore_ascii_case(&id)
                });
                self.services.retain(|other, _| !other.eq_ignore_ascii_case(&id));
                self.checks.retain(|_, check| !check.service_id.eq_ignore_ascii_case(&id));
            }
            Op::Deregister { check_id: Some(id), .. } => {
                self.checks.retain(|other, _| !other.eq_ignore_ascii_case(&id));
            }
            Op::Txn(ops) => {
                for op in ops {
                    let TxnOp::Do(TxnOpV1::Check(verb, row)) = op else {
                        return rejected("only checks");
                    };
                    if self.checks.get(&row.id).map(|old| old.modify_index)
                        != Some(row.modify_index)
                    {
                        return rejected("index is stale");
                    }
                    match verb {
                        CatalogVerbV1::Cas => put(&mut self.checks, &row.id.clone(), row),
                        _ => _ = self.checks.remove(&row.id),
                    }
                }
            }
            other => {
                return Err(RpcError::Protocol(format!("unexpected operation: {other:?}")));
            }
        }
        Ok(Body::Done)
    }
}

impl Backend for CatalogServers {
    fn ask(&self, request: Request) -> BoxFuture<'static, RpcResult> {
        let answer = self.answer(request.op);
        Box::pin(async move {
            let meta = Meta::new(LogIndex(1), Consistency::Default);
            answer.map(|body| Reply { meta, body })
        })
    }

    fn stream(
        &self,
        _request: Request,
        _body: ByteStream,
    ) -> BoxFuture<'static, Result<(Reply, ByteStream), RpcError>> {
        Box::pin(async { Err(RpcError::Protocol("no streams here".into())) })
    }

    fn link(&self) -> ServerLinkState {
        let up = *self.up.borrow();
        ServerLinkState::new(up, up)
    }

    fn link_changed(&self, known: ServerLinkState) -> BoxFuture<'static, ()> {
        let mut up = self.up.subscribe();
        Box::pin(async move {
            if up.wait_for(|up| *up != known.connected).await.is_err() {
                std::future::pending().await
            }
        })
    }
}

impl BackendControl for CatalogServers {
    fn leave(&self) -> BoxFuture<'static, Result<(), RpcError>> {
        Box::pin(async { Ok(()) })
    }

    fn resign(&self) -> BoxFuture<'static, ()> {
        Box::pin(std::future::ready(()))
    }

    fn stopped_servers(&self) -> Vec<Name> {
        Vec::new()
    }

    fn stats(&self) -> BTreeMap<String, BTreeMap<String, String>> {
        let consul = [("server", "true"), ("leader", "true")];
        let consul = consul.map(|(key, value)| (key.to_owned(), value.to_owned())).into();
        [("consul".to_owned(), consul)].into()
    }
}
