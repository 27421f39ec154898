//! Handles requests from the network.

use std::net::IpAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt as _, stream};
use model::acl::AclRead;
use model::backend::{BoxFuture, ByteStream};
use model::command::Rejection;
use model::etcd_auth::EtcdAuthOp;
use model::rpc::{Consistency, Op, Request, RpcError, RpcResult};
use model::undo::UndoOp;
use model::{DEFAULT_NAMESPACE, LogIndex, NodeId};
use net::{
    Channel, Handler, LineageV1, NetError, NodeRole, Peer, PeerPolicy, ReceivedRequest,
    decode_request, encode_answer, encode_any_answer, method,
};
use rt::{Rate, RateLimit};
use tokio::runtime::Handle;
use tokio::time::Instant;

use super::{Caller, Endpoint, ReadConfirmation};
use crate::config::BootstrapMode;
use crate::open_port;
use crate::peers::{ServerInfo, ServerInfoRequest, message, read_message};

/// Time for which a bootstrap promise is valid. During this time, a server gives no other server
/// the same promise.
pub(crate) const BOOTSTRAP_PROMISE_TIME: Duration = Duration::from_secs(5);

/// Maximum rate at which a server issues certificates to agents. Signing takes processor time, and
/// even peers without a certificate can send such requests.
const CERTIFICATES: Rate = Rate { per_second: 50.0, burst: 50.0 };

/// Error text for a request that does not ask for a certificate, although its connection is only
/// for such requests.
const CERTIFICATES_ONLY: &str = "this connection is only for requesting a certificate";

/// Handles requests of agents and other servers. Passes Raft messages on to Raft's own handler.
pub(crate) struct RpcHandler {
    shared: Arc<HandlerState>,
    raft: Arc<dyn Handler>,
}

struct HandlerState {
    endpoint: Arc<Endpoint>,
    bootstrap_promise: Mutex<Option<(NodeId, Instant)>>,
    /// Enforces [`CERTIFICATES`].
    certificates: RateLimit,
    sent_bytes: metrics::Counter,
}

impl RpcHandler {
    pub(crate) fn new(endpoint: Arc<Endpoint>, raft: Arc<dyn Handler>) -> Self {
        let (bootstrap_promise, certificates) = (Mutex::default(), RateLimit::new(CERTIFICATES));
        let sent_bytes = metrics::counter!("muster.rpc.sent_bytes");
        Self {
            shared: Arc::new(HandlerState {
                endpoint,
                bootstrap_promise,
                certificates,
                sent_bytes,
            }),
            raft,
        }
    }
}

impl HandlerState {
    /// Answers a request. `id` and `address` are those of the peer that opened the connection.
    async fn ask(
        &self,
        sender: Sender,
        (id, address): (NodeId, IpAddr),
        channel: Channel,
        body: Bytes,
    ) -> Result<Bytes, NetError> {
        let answer = match decode_request(&body) {
            Err(error) => Err(error),
            Ok(received) => {
                // Free the memory of the request's body now, because a blocking read may wait for
                // minutes.
                drop(body);
                let ReceivedRequest { mut request, forwarded } = received;
                let caller = match sender.leaves(&request, id) {
                    true => Caller::Leaver,
                    false => sender.caller(forwarded),
                };
                // Check the channel first: a peer without a certificate must not learn anything
                // from the other checks.
                if !may_ask(channel, &request) {
                    Err(RpcError::PermissionDenied(CERTIFICATES_ONLY.to_owned()))
                } else if channel == Channel::Certificate
                    && !self.certificates.admit(&self.endpoint.parts.clock)
                {
                    Err(RpcError::Busy)
                } else if sender.role != NodeRole::Server
                    && matches!(&request.op, Op::Primary(op) if op.is_for_servers())
                {
                    Err(only_for_servers())
                } else if let Some(error) = self.refusal(&request, caller, id) {
                    Err(error)
                } else if let Err(error) =
                    self.endpoint.accept_for_server(&mut request, sender.role)
                {
                    Err(error)
                } else {
                    if caller == Caller::Client {
                        request.agent = Some(id);
                    }
                    self.locate_login(&mut request, id, address);
                    self.endpoint.ask(&mut request, caller, || None).await
                }
            }
        };
        let bytes = encode_any_answer(answer).await;
        self.sent_bytes.increment(bytes.len() as u64);
        Ok(bytes)
    }

    /// Returns an error if this server must not handle the request. A server that is leaving
    /// handles no requests. An agent's update of its own coordinate is rejected if the agent's node
    /// name now belongs to another node.
    fn refusal(&self, request: &Request, caller: Caller, id: NodeId) -> Option<RpcError> {
        if self.endpoint.is_leaving() {
            return Some(RpcError::Leaving);
        }
        // Check only coordinates that agents send for their own nodes. If `soon` is set, the
        // coordinate comes from a client of the HTTP API and may be that of any node.
        let update = match &request.op {
            Op::CoordinateUpdate(update) if caller == Caller::Client && !update.soon => update,
            _ => return None,
        };
        let name = &update.row.node;
        let holder = self.endpoint.parts.consensus.state().node(&request.namespace, name)?.id?;
        let error = || RpcError::Rejected(Rejection::name_passed_on(name, id, holder));
        (holder != id).then(error)
    }

    /// Gives a login from an agent's own machine the address of that agent. Wrong passwords are
    /// limited by address, and the loopback address is the same on all machines.
    fn locate_login(&self, request: &mut Request, agent: NodeId, connected_from: IpAddr) {
        let is_login = match &request.op {
            Op::EtcdAuth(op) => matches!(**op, EtcdAuthOp::Authenticate(_)),
            op => matches!(op, Op::AclRead(AclRead::Login { .. })),
        };
        if is_login && request.client.is_none_or(|client| client.to_canonical().is_loopback()) {
            // Several agents can connect through one gateway.
            let node = self.endpoint.parts.consensus.state().node_by_id(DEFAULT_NAMESPACE, agent);
            request.client =
                node.and_then(|node| node.address.parse().ok()).or(Some(connected_from));
        }
    }

    /// Handles a request with a body. Returns the reply and its body as messages.
    async fn exchange(
        self: Arc<Self>,
        sender: Sender,
        first: Bytes,
        body: ByteStream,
    ) -> ByteStream {
        let exchanged = match decode_request(&first) {
            Err(error) => Err(error),
            Ok(_) if self.endpoint.is_leaving() => Err(RpcError::Leaving),
            Ok(received) if !sender.may_exchange(&received.request.op) => Err(only_for_servers()),
            Ok(ReceivedRequest { request, forwarded }) => {
                self.endpoint.exchange(request, sender.caller(forwarded), body).await
            }
        };
        let (answer, rest): (RpcResult, ByteStream) = match exchanged {
            Ok((reply, rest)) => (Ok(reply), rest),
            Err(error) => (Err(error), Box::pin(stream::empty())),
        };
        let answer = encode_answer(&answer);
        Box::pin(stream::once(std::future::ready(Ok(answer))).chain(rest))
    }

    fn sender(&self, peer: &Peer) -> Sender {
        let remote = peer.datacenter != self.endpoint.parts.config.datacenter;
        Sender { role: peer.role, remote }
    }

    /// Returns a read index to a follower. The body has the mode of its reads.
    async fn read_index(&self, body: &[u8]) -> Result<Bytes, NetError> {
        let consensus = &self.endpoint.parts.consensus;
        if read_message::<Consistency>(body)? != Consistency::Default {
            return Ok(message(&consensus.read_index().await?));
        }
        self.endpoint.confirm(ReadConfirmation::Lease).await?;
        let state = consensus.state();
        Ok(message(&state.log_position(state.applied())))
    }

    /// Gives the report of a deaf agent to the leader. Only the first server passes it on.
    async fn note_deaf(
        &self,
        role: NodeRole,
        sender: NodeId,
        body: Bytes,
    ) -> Result<Bytes, NetError> {
        let parts = &self.endpoint.parts;
        let node = if role == NodeRole::Server { read_message(&body)? } else { sender };
        let leadership = parts.consensus.leadership().get();
        if !leadership.is_leader {
            let leader = leadership.leader.filter(|_| role == NodeRole::Client);
            parts.peers.report_deaf(leader.ok_or(RpcError::NoLeader)?.1, node).await?;
        } else if parts.consensus.state().node_by_id(DEFAULT_NAMESPACE, node).is_some() {
            parts.duties.deaf_reports.add(node);
        }
        Ok(Bytes::new())
    }

    fn info(&self, asker: &Peer, body: &[u8]) -> Result<Bytes, NetError> {
        let question: ServerInfoRequest = read_message(body)?;
        let parts = &self.endpoint.parts;
        let is_uninitialized = parts.consensus.is_uninitialized();
        Ok(message(&ServerInfo {
            id: parts.config.node_id,
            expect: match parts.config.bootstrap {
                BootstrapMode::Expect(number) => number,
                BootstrapMode::Alone | BootstrapMode::Wait => 0,
            },
            is_uninitialized,
            bootstrap_promised: question.bootstrap_promise
                && is_uninitialized
                && asker.role == NodeRole::Server
                && !open_port::bypasses_acls(&parts.config)
                && self.promise_bootstrap(asker.node_id),
            leader: parts.consensus.leadership().get().leader.map(|(_, at)| at),
            ready: parts.consensus.ready() && !self.endpoint.is_lagging(),
        }))
    }

    /// Promises that this server supports the initial Raft configuration of the server `asker`.
    /// Only one server at a time can have this promise.
    ///
    /// Without promises, two servers with different views of the membership could each create a
    /// configuration that includes this server.
    fn promise_bootstrap(&self, asker: NodeId) -> bool {
        let now = self.endpoint.now();
        let mut bootstrap_promise = rt::lock(&self.bootstrap_promise);
        let free = bootstrap_promise
            .is_none_or(|(to, at)| to == asker || now - at >= BOOTSTRAP_PROMISE_TIME);
        if free {
            *bootstrap_promise = Some((asker, now));
        }
        free
    }
}

/// Whether a request may arrive on this channel. A peer needs no certificate to open the channel
/// for certificates. On this channel, it may only request a certificate from this server, and ask
/// without blocking what its token may do. An agent needs the latter before it lets an operator set
/// the token for its certificate.
fn may_ask(channel: Channel, request: &Request) -> bool {
    let is_open = matches!(request.op, Op::AgentCertificate(_) | Op::AclRead(AclRead::Identity));
    channel != Channel::Certificate
        || is_open && request.dc.is_empty() && request.min_index == LogIndex::ZERO
}

/// The peer that sent a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Sender {
    role: NodeRole,
    /// Whether the peer belongs to another datacenter.
    remote: bool,
}

fn only_for_servers() -> RpcError {
    RpcError::Forbidden("only a server may send this request".to_owned())
}

impl Sender {
    /// Undo files are copied without a token, so only for those that get all data through Raft anyway.
    fn may_exchange(&self, op: &Op) -> bool {
        let is_copy = matches!(op, Op::Undo(op) if matches!(**op, UndoOp::CopyForServer(_)));
        !is_copy || (self.role == NodeRole::Server && !self.remote)
    }

    /// Returns the caller for the endpoint. A server does not mark a request as forwarded if it uses
    /// this one as its relay.
    fn caller(self, forwarded: bool) -> Caller {
        match (self.role, forwarded) {
            (NodeRole::Client, false) => Caller::Client,
            _ if self.remote => Caller::Remote,
            (_, false) => Caller::Client,
            (_, true) => Caller::Server,
        }
    }

    /// Whether the sender is a server that asks for its own removal from the cluster. `id` is the
    /// sender's id. If a client asked for the removal, the sender has checked the client's token.
    fn leaves(self, request: &Request, id: NodeId) -> bool {
        self.role == NodeRole::Server && !self.remote && request.op == Op::RemovePeer { id }
    }
}

impl Handler for RpcHandler {
    fn threads(&self, channel: Channel) -> Option<Handle> {
        match channel {
            Channel::Rpc | Channel::Certificate => None,
            _ => self.raft.threads(channel),
        }
    }

    fn lineage(&self) -> Option<LineageV1> {
        self.raft.lineage()
    }

    fn policy(&self) -> PeerPolicy {
        self.shared.endpoint.parts.config.peer_policy.clone()
    }

    /// Called when the connection to a peer breaks. The peer may have crashed. Gossip therefore
    /// probes the peer immediately, without waiting for the next regular probe.
    fn lost(&self, peer: &Peer) {
        if self.shared.sender(peer).remote {
            return;
        }
        self.shared.endpoint.parts.gossip.probe_now(peer.node_id);
    }

    fn call(
        &self,
        peer: &Peer,
        channel: Channel,
        method: u16,
        body: Bytes,
    ) -> BoxFuture<'static, Result<Bytes, NetError>> {
        if !matches!(channel, Channel::Rpc | Channel::Certificate) {
            return self.raft.call(peer, channel, method, body);
        }
        let shared = Arc::clone(&self.shared);
        let (sender, id) = (shared.sender(peer), peer.node_id);
        let is_internal = channel == Channel::Rpc && !sender.remote;
        match (method, peer.role) {
            (method::ASK, _) => {
                let origin = (id, peer.address.ip());
                Box::pin(async move { shared.ask(sender, origin, channel, body).await })
            }
            // The methods from here on are only for the servers and agents of this datacenter.
            (method::READ_INDEX, NodeRole::Server) if is_internal => {
                Box::pin(async move { shared.read_index(&body).await })
            }
            (method::DEAF, role) if is_internal => {
                Box::pin(async move { shared.note_deaf(role, id, body).await })
            }
            (method::SERVER_INFO, _) if is_internal => {
                Box::pin(std::future::ready(shared.info(peer, &body)))
            }
            _ => {
                let unknown = NetError::unknown_method(channel, method);
                Box::pin(std::future::ready(Err(unknown)))
            }
        }
    }

    fn stream(
        &self,
        peer: &Peer,
        channel: Channel,
        method: u16,
        first: Bytes,
        incoming: ByteStream,
    ) -> BoxFuture<'static, Result<ByteStream, NetError>> {
        if !matches!(channel, Channel::Rpc | Channel::Certificate) {
            return self.raft.stream(peer, channel, method, first, incoming);
        }
        if method != method::STREAM || channel == Channel::Certificate {
            let unknown = NetError::unknown_method(channel, method);
            return Box::pin(std::future::ready(Err(unknown)));
        }
        let sender = self.shared.sender(peer);
        let exchange = Arc::clone(&self.shared).exchange(sender, first, incoming);
        // Accept the stream immediately. The reply is the first message of the stream, however long
        // the reply takes.
        let messages: ByteStream = Box::pin(stream::once(exchange).flatten());
        Box::pin(std::future::ready(Ok(messages)))
    }
}

#[cfg(test)]
mod tests {
    use model::command::{Command, RegisterV1};
    use model::row::{CoordinateV1, NodeCoordinateV1, NodeV1};
    use model::rpc::{Body, CertificateRequest, CoordinateUpdate};
    use net::{decode_answer, encode_request};

    use super::super::fake::TestEndpoint;
    use super::*;

    /// A Raft handler for tests that do not use Raft.
    struct NoRaft;

    impl Handler for NoRaft {
        fn call(
            &self,
            _peer: &Peer,
            channel: Channel,
            method: u16,
            _body: Bytes,
        ) -> BoxFuture<'static, Result<Bytes, NetError>> {
            Box::pin(std::future::ready(Err(NetError::unknown_method(channel, method))))
        }

        fn stream(
            &self,
            _peer: &Peer,
            channel: Channel,
            method: u16,
            _first: Bytes,
            _incoming: ByteStream,
        ) -> BoxFuture<'static, Result<ByteStream, NetError>> {
            Box::pin(std::future::ready(Err(NetError::unknown_method(channel, method))))
        }
    }

    fn peer(n: u8, role: NodeRole) -> Peer {
        let address = super::super::fake::address(n);
        let datacenter = "dc1".to_owned();
        Peer { address, node_id: NodeId([n; 16]), role, datacenter, state_version: 1 }
    }

    async fn call(
        handler: &RpcHandler,
        peer: &Peer,
        method: u16,
        body: Bytes,
    ) -> Result<Bytes, NetError> {
        handler.call(peer, Channel::Rpc, method, body).await
    }

    async fn asked(handler: &RpcHandler, body: Bytes) -> RpcResult {
        let bytes =
            call(handler, &peer(9, NodeRole::Client), method::ASK, body).await.expect("an answer");
        decode_answer(&bytes)
    }

    #[tokio::test(start_paused = true)]
    async fn bootstrap_is_promised_to_one_server_and_only_without_data() {
        let stage = TestEndpoint::leading();
        let handler = RpcHandler::new(Arc::clone(&stage.endpoint), Arc::new(NoRaft));
        let bootstrap_promised = async |n: u8, bootstrap_promise: bool| {
            let body = message(&ServerInfoRequest { bootstrap_promise });
            let bytes = call(&handler, &peer(n, NodeRole::Server), method::SERVER_INFO, body).await;
            read_message::<ServerInfo>(&bytes.expect("an answer"))
                .expect("well-formed")
                .bootstrap_promised
        };
        assert!(!bootstrap_promised(2, false).await);
        assert!(bootstrap_promised(3, true).await);
        assert!(!bootstrap_promised(2, true).await);
        assert!(bootstrap_promised(3, true).await);
        // An agent cannot create a Raft configuration. So a request from an agent must not get a
        // promise, which would delay the servers.
        tokio::time::sleep(BOOTSTRAP_PROMISE_TIME).await;
        let body = message(&ServerInfoRequest { bootstrap_promise: true });
        let bytes = call(&handler, &peer(9, NodeRole::Client), method::SERVER_INFO, body).await;
        assert!(
            !read_message::<ServerInfo>(&bytes.expect("an answer"))
                .expect("well-formed")
                .bootstrap_promised
        );
        assert!(bootstrap_promised(3, true).await);
        tokio::time::sleep(BOOTSTRAP_PROMISE_TIME).await;
        assert!(bootstrap_promised(2, true).await);
        // Once a server has a log entry, it belongs to a cluster and gives no more promises.
        stage.consensus.apply(crate::consensus::Proposal {
            namespace: "default".into(),
            retry: None,
            actor: "".into(),
            reason: "".into(),
            command: model::command::Command::TickV1,
        });
        assert!(!bootstrap_promised(2, true).await);
    }

    #[tokio::test(start_paused = true)]
    async fn invalid_messages_and_wrong_roles_are_refused() {
        let stage = TestEndpoint::leading();
        let handler = RpcHandler::new(Arc::clone(&stage.endpoint), Arc::new(NoRaft));
        for garbage in [&b""[..], b"\x02", b"\x02\x01garbage", b"GET / HTTP/1.1\r\n\r\n"] {
            let answer = asked(&handler, Bytes::from_static(garbage)).await;
            assert!(matches!(answer, Err(RpcError::Protocol(_))), "{answer:?}");
        }
        let (client, server) = (peer(9, NodeRole::Client), peer(2, NodeRole::Server));
        let mode = || message(&Consistency::Consistent);
        assert!(call(&handler, &client, method::READ_INDEX, mode()).await.is_err());
        assert!(call(&handler, &server, method::READ_INDEX, mode()).await.is_ok());
        assert!(call(&handler, &server, method::SERVER_INFO, Bytes::new()).await.is_err());
        assert!(call(&handler, &server, 15, Bytes::new()).await.is_err());
    }

    #[test]
    fn only_servers_of_this_datacenter_copy_undo_files() {
        let copy = UndoOp::CopyForServer(model::LogIndex(7)).into();
        for (role, remote, may_copy) in [
            (NodeRole::Server, false, true),
            (NodeRole::Server, true, false),
            (NodeRole::Client, false, false),
        ] {
            let sender = Sender { role, remote };
            assert_eq!(sender.may_exchange(&copy), may_copy, "{role:?}, remote: {remote}");
            assert!(sender.may_exchange(&Op::SnapshotSave));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn servers_of_other_datacenters_may_only_forward_requests() {
        let stage = TestEndpoint::leading();
        let handler = RpcHandler::new(Arc::clone(&stage.endpoint), Arc::new(NoRaft));
        let remote = Peer { datacenter: "dc2".to_owned(), ..peer(2, NodeRole::Server) };
        let mode = message(&Consistency::Consistent);
        assert!(call(&handler, &remote, method::READ_INDEX, mode).await.is_err());
        let question = message(&ServerInfoRequest { bootstrap_promise: true });
        assert!(call(&handler, &remote, method::SERVER_INFO, question).await.is_err());
        let request = |dc: &str| Request { dc: dc.into(), ..Request::new(Op::Datacenters) };
        let ask = async |dc: &str| {
            let body = encode_request(&request(dc), true);
            decode_answer(&call(&handler, &remote, method::ASK, body).await.expect("an answer"))
        };
        assert!(ask("dc1").await.is_ok());
        assert_eq!(ask("dc3").await, Err(RpcError::NoPathToDatacenter));
        // A node of this datacenter may have the same id as the remote node. It is still a
        // different node, and must not be probed.
        handler.lost(&remote);
        assert!(stage.gossip.probed.lock().expect("no panic").is_empty());
    }

    #[tokio::test(start_paused = true)]
    async fn the_channel_for_certificates_serves_nothing_else() {
        let stage = TestEndpoint::leading();
        let handler = RpcHandler::new(Arc::clone(&stage.endpoint), Arc::new(NoRaft));
        let certificate = Op::AgentCertificate(Box::new(CertificateRequest {
            node: "n9".into(),
            csr: Bytes::new(),
            dns_names: vec![],
            addresses: vec![],
        }));
        let identity = Op::AclRead(AclRead::Identity);
        let request = |dc: &str, op: &Op| Request { dc: dc.into(), ..Request::new(op.clone()) };
        for role in [NodeRole::Client, NodeRole::Server] {
            let peer = peer(9, role);
            let send = |method, body| handler.call(&peer, Channel::Certificate, method, body);
            for (request, refused) in [
                (request("", &certificate), false),
                (request("dc2", &certificate), true),
                (request("", &identity), false),
                (request("dc2", &identity), true),
                (Request { min_index: LogIndex(1), ..request("", &identity) }, true),
                (request("", &Op::AclRead(AclRead::Replication)), true),
                (request("", &Op::StatusLeader), true),
                (
                    request(
                        "",
                        &Op::AgentWrites { id: peer.node_id, ops: vec![certificate.clone()] },
                    ),
                    true,
                ),
                (request("", &Op::RemovePeer { id: peer.node_id }), true),
            ] {
                for forwarded in [false, true] {
                    let bytes = send(method::ASK, encode_request(&request, forwarded)).await;
                    let answer = decode_answer(&bytes.expect("an answer"));
                    let found = matches!(answer, Err(RpcError::PermissionDenied(_)));
                    assert_eq!(found, refused, "{role:?} {request:?}: {answer:?}");
                }
            }
            for method in [method::READ_INDEX, method::SERVER_INFO, method::RAFT] {
                assert!(send(method, Bytes::new()).await.is_err(), "{role:?} {method}");
            }
        }
    }

    #[test]
    fn requests_without_the_mark_count_as_those_of_an_agent() {
        let sender = |role, remote| Sender { role, remote };
        for (sender, forwarded, caller) in [
            (sender(NodeRole::Client, false), false, Caller::Client),
            (sender(NodeRole::Client, false), true, Caller::Server),
            (sender(NodeRole::Server, false), true, Caller::Server),
            (sender(NodeRole::Server, false), false, Caller::Client),
            (sender(NodeRole::Server, true), true, Caller::Remote),
        ] {
            let found = sender.caller(forwarded);
            assert_eq!(found, caller, "{sender:?} {forwarded}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_replaced_agent_does_not_change_the_coordinate_of_its_successor() {
        let stage = TestEndpoint::leading();
        let handler = RpcHandler::new(Arc::clone(&stage.endpoint), Arc::new(NoRaft));
        let node = NodeV1 {
            name: "db1".into(),
            id: Some(NodeId([8; 16])),
            address: "10.0.0.1".into(),
            ..NodeV1::default()
        };
        stage.consensus.apply(crate::consensus::Proposal {
            namespace: "default".into(),
            retry: None,
            actor: "".into(),
            reason: "".into(),
            command: Command::RegisterV1(RegisterV1 {
                node,
                skip_node_update: false,
                services: Vec::new(),
                checks: Vec::new(),
            }),
        });
        let update = async |n: u8, soon: bool| {
            let coordinate = CoordinateV1::default();
            let row = NodeCoordinateV1 { node: "db1".into(), segment: "".into(), coordinate };
            let op = Op::CoordinateUpdate(Box::new(CoordinateUpdate { row, soon }));
            let body = encode_request(&Request::new(op), false);
            let answer = call(&handler, &peer(n, NodeRole::Client), method::ASK, body).await;
            decode_answer(&answer.expect("an answer")).map(|reply| reply.body)
        };
        assert_eq!(update(8, false).await, Ok(Body::Bool(true)));
        let error = update(9, false).await.expect_err("another node has the name");
        assert!(error.to_string().contains("Node name db1 belongs to node"), "{error}");
        assert_eq!(update(9, true).await, Ok(Body::Bool(true)), "from a client of the HTTP API");
    }

    #[tokio::test(start_paused = true)]
    async fn a_leaving_server_rejects_requests_so_that_clients_ask_others() {
        let stage = TestEndpoint::leading();
        let handler = RpcHandler::new(Arc::clone(&stage.endpoint), Arc::new(NoRaft));
        let request = || encode_request(&Request::new(Op::Datacenters), false);
        let body = asked(&handler, request()).await.map(|reply| reply.body);
        assert_eq!(body, Ok(Body::Names(vec!["dc1".into()])));
        stage.endpoint.begin_leaving();
        assert_eq!(asked(&handler, request()).await, Err(RpcError::Leaving));
    }

    #[tokio::test(start_paused = true)]
    async fn gossip_looks_after_an_agent_whose_connection_broke() {
        let stage = TestEndpoint::leading();
        let handler = RpcHandler::new(Arc::clone(&stage.endpoint), Arc::new(NoRaft));
        handler.lost(&peer(9, NodeRole::Client));
        assert_eq!(
            *stage.gossip.probed.lock().expect("no panic"),
            [peer(9, NodeRole::Client).node_id]
        );
    }
}
