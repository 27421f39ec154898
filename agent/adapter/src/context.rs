//! The settings, listeners and services that the agent gives to an adapter.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use cluster::Cluster;
use cluster::WaiterLimit;
use cluster::acl::{AclError, HomeLookup, LoginClient, LoginError};
use cluster::appconfig::{FileAnswer, FileClient};
use cluster::feed::{FeedClient, FeedScope};
use cluster::leases::{ClientScope, HeartbeatAnswer};
use cluster::view::{ASK_HOLD, ViewAnswer, ViewQuery};
use listener::HostRule;
use model::Name;
use model::acl::{Access, Resource, UNKNOWN_SECRET};
use model::appconfig::{AppClient, AppRead};
use model::backend::BoxFuture;
use model::client_lease::RenewalResult;
use model::gossip::members::Membership;
use model::history::TopicV1;
use model::rpc::{ClientProtocol, Op, Request, RpcError, RpcResult};
use model::text::network::IpNetwork;
use rt::net::SourceFilter;
use rt::{Clock, ConnectionLimit, Rng, Tasks};

use crate::{AdapterSettings, ErrorKind, ListenerSettings, MemoryBudget, Setting, SettingKind};

/// The setting that turns on [`AdapterContext::in_team_namespace`].
pub const TEAM_NAMESPACES: Setting = Setting::new("team_namespaces", SettingKind::Bool);

/// The parts and settings of the agent that all adapters share.
#[derive(Clone)]
pub struct AgentServices {
    /// Access to the servers.
    pub cluster: Cluster,
    /// The members of the datacenter.
    pub members: Arc<dyn Membership>,
    /// The budget for unfinished requests and unsent responses.
    pub memory: MemoryBudget,
    /// Limits the connections of all adapters.
    pub connections: ConnectionLimit,
    /// Limits the part of them that long polls take.
    pub waiters: Arc<WaiterLimit>,
    /// Name of this node.
    pub node_name: Name,
    /// Name of the datacenter.
    pub datacenter: Name,
    /// Address that this node announces to others.
    pub advertise: IpAddr,
    /// Whether requests need permissions.
    pub acl_enabled: bool,
    /// Longest time that a request waits for a leader, in milliseconds.
    pub hold_ms: u64,
    /// Networks of the proxies whose header `X-Forwarded-For` counts.
    pub trusted_proxies: Vec<IpNetwork>,
    /// The addresses of the clients that need no certificate.
    pub sources: SourceFilter,
    /// The names that plain listeners on loopback accept in the header `Host`.
    pub hosts: HostRule,
}

/// Everything that an adapter needs to serve one listener.
pub struct AdapterContext {
    /// The adapter's protocol.
    pub protocol: ClientProtocol,
    /// The adapter's own settings.
    pub settings: AdapterSettings,
    /// Port, namespace and default token of the listener.
    pub listener: ListenerSettings,
    /// The parts of the agent.
    pub agent: AgentServices,
    /// Source of the time.
    pub clock: Clock,
    /// Source of random numbers.
    pub rng: Rng,
    /// Tasks that stop with the agent.
    pub tasks: Tasks,
}

/// The client on whose behalf an adapter sends an operation.
#[derive(Clone, PartialEq, Eq)]
pub struct Sender {
    /// Secret of its token; empty for the anonymous token.
    pub token: Name,
    /// Namespace of its request.
    pub namespace: Name,
    /// Its address, for the audit log and the history of files.
    pub address: Option<IpAddr>,
}

/// The result of [`AdapterContext::renew_instance`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum HeartbeatResult {
    /// The lease was renewed. Its TTL has this many milliseconds.
    Renewed(u64),
    /// The lease will be renewed in the background.
    Queued,
    /// The client must register again.
    Unknown,
}

impl AdapterContext {
    /// Returns the sender for a client, in the listener's namespace. Without a token of its own, the
    /// client gets that of the listener.
    pub fn sender(&self, token: Option<Name>, address: Option<IpAddr>) -> Sender {
        Sender {
            token: token.unwrap_or_else(|| Name::clone(&self.listener.token)),
            namespace: Name::clone(&self.listener.namespace),
            address,
        }
    }

    /// Returns the sender for a client with a name and a password, which may be a token's secret.
    /// Accepted passwords are cached, so this can be called for each request.
    pub async fn log_in(
        &self,
        name: &str,
        password: &str,
        address: Option<IpAddr>,
    ) -> Result<Sender, LoginError> {
        let client = LoginClient { address, protocol: self.protocol };
        let token = self.agent.cluster.authorizer.log_in(name, password, client).await?;
        Ok(self.sender(Some(token), address))
    }

    /// With the setting [`TEAM_NAMESPACES`], moves a client that may read no file in the listener's
    /// namespace to that of its team. It is for protocols that cannot name a namespace.
    ///
    /// # Errors
    /// The token cannot be checked now, and may belong to a team.
    pub async fn in_team_namespace(&self, sender: Sender) -> Result<Sender, RpcError> {
        if !self.agent.acl_enabled || self.settings.bool(TEAM_NAMESPACES.name) != Some(true) {
            return Ok(sender);
        }

        let authorizer = &self.agent.cluster.authorizer;
        match Box::pin(authorizer.home_for_files(&sender.token, &sender.namespace)).await {
            HomeLookup::Known(home) => Ok(Sender { namespace: home.namespace().into(), ..sender }),
            // The servers refuse and audit the read. The real secret could become valid meanwhile.
            HomeLookup::InvalidToken => Ok(Sender { token: UNKNOWN_SECRET.into(), ..sender }),
            HomeLookup::Unavailable(cause) if authorizer.may_serve_without_home(&cause) => {
                Ok(sender)
            }
            HomeLookup::Unavailable(cause) => Err(cause),
        }
    }

    /// Creates the request for an operation. Change its consistency or wait if necessary, and pass
    /// it to [`AdapterContext::send`].
    pub fn request(&self, sender: &Sender, op: Op) -> Request {
        Request {
            token: Name::clone(&sender.token),
            namespace: Name::clone(&sender.namespace),
            hold_ms: self.agent.hold_ms,
            client: sender.address,
            protocol: self.protocol,
            ..Request::new(op)
        }
    }

    /// Sends a request to the servers.
    pub fn send(&self, request: Request) -> BoxFuture<'static, RpcResult> {
        self.agent.cluster.backend.ask(request)
    }

    /// Sends an operation to the leader.
    pub fn ask(&self, sender: &Sender, op: Op) -> BoxFuture<'static, RpcResult> {
        self.send(self.request(sender, op))
    }

    /// Creates the question for the view. All clients with one token share its entry.
    pub fn question(&self, sender: &Sender, op: Op) -> ViewQuery {
        ViewQuery {
            token: Name::clone(&sender.token),
            namespace: Name::clone(&sender.namespace),
            ..ViewQuery::new(op)
        }
    }

    /// Reads through the view, which also answers while no server can be reached. The answer has the
    /// configuration files that were published through this agent before.
    pub async fn read(&self, sender: &Sender, op: Op) -> Result<Arc<ViewAnswer>, RpcError> {
        Ok(self.agent.cluster.read(self.question(sender, op), self.clock.now()).await?)
    }

    /// Reads [`AppRead::File`] or [`AppRead::Files`] through the view.
    pub async fn read_files(&self, sender: &Sender, read: AppRead) -> Result<FileAnswer, RpcError> {
        FileAnswer::new(self.read(sender, read.into()).await?)
    }

    /// Returns a client as grey rules see it, without id, app and labels.
    pub fn app_client(&self, sender: &Sender) -> AppClient {
        AppClient::default().located(sender.address, &self.agent.node_name, self.agent.advertise)
    }

    /// Returns a client that follows the changes of a topic. For `needs_whole_ranges`, see
    /// [`FeedScope`].
    pub fn feed_client(
        &self,
        sender: Sender,
        topic: TopicV1,
        needs_whole_ranges: bool,
    ) -> FeedClient {
        let Sender { token, namespace, .. } = sender;
        let (dc, protocol) = (Name::default(), self.protocol);
        let scope = FeedScope {
            dc,
            namespace,
            topic,
            token,
            protocol,
            is_remote: false,
            needs_whole_ranges,
        };
        let mut client = FeedClient::new(&self.agent.cluster.feed, scope);
        client.hold_ms = self.agent.hold_ms;
        client
    }

    /// Returns a client that follows configuration files.
    pub fn file_client(&self, sender: &Sender, identity: AppClient) -> FileClient {
        FileClient {
            identity,
            protocol: self.protocol,
            dc: Name::default(),
            namespace: Name::clone(&sender.namespace),
            token: Name::clone(&sender.token),
            is_remote: false,
            hold: ASK_HOLD,
        }
    }

    /// Whether the agent reaches servers that have a leader.
    pub fn has_leader(&self) -> bool {
        self.agent.cluster.contact.has_leader()
    }

    /// Fails unless the client has this access to a service.
    pub async fn require_service(
        &self,
        sender: &Sender,
        access: Access,
        service: &str,
    ) -> Result<(), AclError> {
        if self.agent.acl_enabled {
            let caller = Box::pin(self.agent.cluster.authorizer.resolve(&sender.token)).await?;
            let caller = caller.in_namespace(&sender.namespace);
            caller.require(Resource::Service, access, Some(service))?;
        }
        Ok(())
    }

    /// Renews the lease of an instance for a client that may write its service. If the leader does
    /// not answer within `wait`, the lease is renewed in the background.
    pub async fn renew_instance(
        &self,
        scope: &ClientScope,
        service: &str,
        id: u64,
        wait: Duration,
    ) -> Result<HeartbeatResult, RpcError> {
        let cluster = &self.agent.cluster;
        match cluster.on_heartbeat(scope, service, id, true) {
            HeartbeatAnswer::Kept(ttl) => return Ok(HeartbeatResult::Renewed(rt::millis(ttl))),
            HeartbeatAnswer::Unknown => return Ok(HeartbeatResult::Unknown),
            HeartbeatAnswer::AskLeader => {}
        }
        if self.has_leader()
            && let Ok(answer) = tokio::time::timeout(wait, cluster.leases.renew(scope, id)).await
        {
            match answer.map(|renewal| renewal.result) {
                Ok(RenewalResult::Renewed(ttl_ms)) => return Ok(HeartbeatResult::Renewed(ttl_ms)),
                Ok(_) => return Ok(HeartbeatResult::Unknown),
                Err(error) if error.is_missing_namespace() => return Ok(HeartbeatResult::Unknown),
                Err(error) => match ErrorKind::of(&error) {
                    ErrorKind::Busy | ErrorKind::Unavailable => {}
                    _ => return Err(error),
                },
            }
        }
        let is_known = cluster.leases.renew_later(scope, id);
        Ok(if is_known { HeartbeatResult::Queued } else { HeartbeatResult::Unknown })
    }

    /// Returns the address at which clients reach the listener.
    pub fn address(&self) -> SocketAddr {
        self.listener.address(self.agent.advertise)
    }

    /// Returns the URL of [`AdapterContext::address`], without a slash at its end.
    pub fn url(&self) -> String {
        format!("{}://{}", self.listener.scheme(), self.address())
    }
}
