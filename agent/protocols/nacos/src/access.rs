//! Reads and writes in the namespace of a request.
//!
//! In Nacos, a namespace need not be created. So a missing one is empty for reads, and is created
//! by the first write.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

pub(crate) use adapter::if_namespace_exists;
use adapter::{AdapterContext, Sender};
use cluster::view::{ViewAnswer, ViewQuery};
use model::acl::Access;
use model::backend::BoxFuture;
use model::command::NamespaceCommandV1;
use model::namespace::nacos::{namespace_name, namespace_settings};
use model::rpc::{Body, Consistency, Op, RpcError};
use model::{DEFAULT_NAMESPACE, Name};
use tokio::time::Instant;

use crate::error::{NacosError, NacosResult};
use crate::names::{SHORT_NAME_BYTES_MAX, is_word};

/// Time after a write in which reads of the same service go to the leader, in milliseconds. The
/// view needs some milliseconds to learn of a change, and clients expect to read what they have
/// written.
const FRESH_MS: u64 = 500;

/// Number of such times that are kept. Objects that share one only cause needless reads.
const FRESH_SLOTS: usize = 4_096;

/// Longest time that such a read looks for the leader, before the view answers it.
pub(crate) const FRESH_HOLD: Duration = Duration::from_secs(1);

/// The client of a request, in the namespace that it has named.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct RequestScope {
    pub(crate) sender: Sender,
    /// The id of the namespace as the client wrote it.
    pub(crate) tenant: Name,
    /// The namespace that `public` stands for.
    pub(crate) public: Name,
}

impl RequestScope {
    /// Returns the client in `public`, for [`ClusterAccess::scope`] of further ids in the same request.
    pub(crate) fn in_public(&self) -> Sender {
        Sender { namespace: Name::clone(&self.public), ..self.sender.clone() }
    }
}

/// The adapter's access to the servers.
pub(crate) struct ClusterAccess {
    pub(crate) context: Arc<AdapterContext>,
    /// By the hash of an object: the time until which it is read from the leader, in milliseconds
    /// since `started`.
    fresh_until: Vec<AtomicU64>,
    started: Instant,
}

impl ClusterAccess {
    pub(crate) fn new(context: Arc<AdapterContext>) -> Self {
        let fresh_until = (0..FRESH_SLOTS).map(|_| AtomicU64::new(0)).collect();
        Self { started: context.clock.now(), context, fresh_until }
    }

    /// Returns the scope of a client's request that names this namespace. `sender` is in `public`.
    pub(crate) fn scope(&self, sender: &Sender, tenant: &str) -> NacosResult<RequestScope> {
        let is_blank = tenant.len() <= SHORT_NAME_BYTES_MAX && tenant.trim().is_empty();
        if !is_blank && !is_word(tenant, SHORT_NAME_BYTES_MAX) {
            let wanted = "at most 128 bytes without spaces";
            return Err(NacosError::illegal("namespaceId", wanted).with_code(20_001));
        }
        let public = Name::clone(&sender.namespace);
        let namespace = namespace_name(tenant).unwrap_or_else(|| Name::clone(&public));
        let sender = Sender { namespace, ..sender.clone() };
        Ok(RequestScope { sender, tenant: tenant.into(), public })
    }

    /// Reads instances through the view. `object` is the name that [`ClusterAccess::note_write`]
    /// gets. Returns `None` if the namespace does not exist.
    pub(crate) async fn read(
        &self,
        sender: &Sender,
        object: &str,
        op: Op,
    ) -> Result<Option<Arc<ViewAnswer>>, RpcError> {
        let (view, question) =
            (&self.context.agent.cluster.view, self.context.question(sender, op));
        if self.now_ms() < self.slot(sender, object).load(Ordering::Relaxed) && self.has_leader() {
            let fresh = ViewQuery { consistency: Consistency::Default, ..question.clone() };
            if let Ok(answer) = Box::pin(view.ask_within(fresh, FRESH_HOLD)).await {
                return Ok(Some(answer));
            }
        }
        if_namespace_exists(view.ask(question).await.map_err(RpcError::from))
    }

    /// Sends an operation to the leader. Returns `None` if the namespace does not exist.
    pub(crate) async fn ask(&self, sender: &Sender, op: Op) -> Result<Option<Body>, RpcError> {
        self.require_servers()?;
        if_namespace_exists(self.context.ask(sender, op).await.map(|reply| reply.body))
    }

    /// Sends an operation about namespaces to the leader.
    pub(crate) async fn ask_in_default(&self, sender: &Sender, op: Op) -> Result<Body, RpcError> {
        self.require_servers()?;
        Ok(self.context.ask(&in_default(sender), op).await?.body)
    }

    /// Fails at once during an outage. Clients give up after three seconds, and then would not
    /// learn the reason.
    pub(crate) fn require_servers(&self) -> Result<(), RpcError> {
        if self.context.agent.cluster.contact.is_unreachable() {
            Err(RpcError::NoServers)
        } else {
            Ok(())
        }
    }

    pub(crate) fn has_leader(&self) -> bool {
        self.context.has_leader()
    }

    /// Makes the next reads of an object see what a client has just written.
    pub(crate) fn note_write(&self, sender: &Sender, object: &str) {
        self.slot(sender, object).store(self.now_ms() + FRESH_MS, Ordering::Relaxed);
    }

    /// Creates the namespace of a request, unless it exists.
    pub(crate) async fn create_namespace(&self, scope: &RequestScope) -> NacosResult<()> {
        let name = &scope.sender.namespace;
        let Some(settings) =
            namespace_settings(&scope.tenant, "", "").or_else(|| namespace_settings(name, "", ""))
        else {
            return Err(NacosError::invalid(format!("namespace {name} does not exist")));
        };
        let op = Op::NamespaceWrite(Box::new(NamespaceCommandV1::Create(settings)));
        self.ask_in_default(&scope.sender, op).await.map(drop).map_err(|error| {
            let error = NacosError::from(error);
            let message = format!("cannot create the namespace {name}: {}", error.message);
            NacosError { message, ..error }
        })
    }

    /// Fails unless the client has this access to a service.
    pub(crate) async fn require_service(
        &self,
        sender: &Sender,
        access: Access,
        service: &str,
    ) -> NacosResult<()> {
        Ok(self.context.require_service(sender, access, service).await?)
    }

    /// Waits until a read that has failed with this error is worth repeating.
    pub(crate) fn pause_after(&self, sender: &Sender, error: &RpcError) -> BoxFuture<'static, ()> {
        self.context.pause_after("Nacos", sender, error)
    }

    fn slot(&self, sender: &Sender, object: &str) -> &AtomicU64 {
        let mut hasher = DefaultHasher::new();
        (&sender.namespace, object).hash(&mut hasher);
        &self.fresh_until[hasher.finish() as usize % FRESH_SLOTS]
    }

    fn now_ms(&self) -> u64 {
        rt::millis(self.context.clock.now() - self.started)
    }
}

fn in_default(sender: &Sender) -> Sender {
    Sender { namespace: DEFAULT_NAMESPACE.into(), ..sender.clone() }
}
