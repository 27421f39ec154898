//! Handles writes on the leader: validates them, fills in defaults, proposes them and waits until
//! they are applied.
//!
//! | module | purpose |
//! |---|---|
//! | `register`, `session`, `key`, `txn` | validation and defaults |
//! | `lease` | catalog leases; deregistration everywhere |
//! | `maintenance` | requests for maintenance mode; drained addresses |
//! | `agent_action` | who has asked an agent for a removal or a drain |
//! | `clients` | client leases |
//! | `renewal` | renewals of sessions; what all renewals wait for |
//! | `instances` | the instances of Nacos, Eureka and Polaris |
//! | `config_entry` | changes of config entries, see [`crate::config_entry`] |
//! | `appconfig` | the configuration centre, see [`crate::appconfig`] |
//! | `traffic` | traffic rules, and the buckets of global limits |
//! | `node_copy` | permissions for the writes of agents outside of `default`; nodes that are in their way |
//! | `newcomer` | requests for nodes that the catalog does not know yet |

mod agent_action;
mod appconfig;
mod clients;
mod config_entry;
mod instances;
mod key;
mod lease;
mod maintenance;
mod newcomer;
mod node_copy;
mod register;
pub(super) mod renewal;
pub(super) mod session;
pub(super) mod traffic;
pub(super) mod txn;

use std::sync::atomic::{AtomicU64, Ordering};

use futures_util::future::join_all;
use model::acl::Resource;
use model::appconfig::AppReply;
use model::catalog::agent_action::AgentAction;
use model::command::{
    AclCommandV1, AutopilotCommandV1, CatalogWriteV1, Command, DeregisterV1, NodeWriteV1, Outcome,
    RetryV1,
};
use model::rpc::{Body, CoordinateUpdate, KvWrite, Op, Request, RpcError, RpcResult};
use model::undo::UndoReply;
use model::znode::ZnodeReply;
use model::{AclId, DEFAULT_NAMESPACE, LogIndex, Name, NodeId, SessionId};

use super::family::acl::actor;
use super::table::need;
use super::{Caller, Endpoint, WriteResult, rejected};
use crate::acl::{self, AclSubject, MoveCheck, RequiredPermission};
use crate::consensus::Proposal;

/// Maximum number of operations in a batch.
const BATCH_MAX: usize = 1_024;

/// Context of a write: namespace, permissions, and the retry stamp by which the log detects
/// repetitions.
pub(super) struct WriteScope<'a> {
    pub(super) namespace: &'a Name,
    pub(super) subject: &'a AclSubject,
    pub(super) retry: Option<RetryV1>,
    /// The condition of the write; see [`Command::IfIndexV1`].
    if_index: Option<LogIndex>,
    /// Whether this is an edit of access control that needs a [`MoveCheck`].
    checks_moves: bool,
    /// If an agent sent the write, the id of its node.
    agent: Option<NodeId>,
    /// What the agent has reported about this write.
    action: Option<&'a AgentAction>,
    /// Whether the write comes from another datacenter.
    is_remote: bool,
    /// Receives the index of the write's last log entry.
    last_entry: &'a AtomicU64,
}

impl WriteScope<'_> {
    /// Returns the accessor id of the token. `None` if ACLs are disabled.
    pub(super) fn accessor(&self) -> Option<AclId> {
        self.subject.identity().map(|identity| identity.accessor)
    }

    /// Returns the same scope for a write of several log entries, because a retry stamp is only valid
    /// for one.
    pub(super) fn without_retry(&self) -> Self {
        Self { retry: None, ..*self }
    }
}

impl Endpoint {
    pub(super) async fn write(
        &self,
        request: &Request,
        caller: Caller,
        last_entry: &AtomicU64,
    ) -> RpcResult {
        let subject = self.authorize_write(request, caller).await?;
        self.require_for_write(&request.namespace).await?;
        let frame = WriteScope {
            namespace: &request.namespace,
            subject: &subject,
            retry: request.retry,
            if_index: request.if_index,
            checks_moves: matches!(request.op, Op::AclWrite(_)) && !request.confirms_moves(),
            agent: None,
            action: None,
            is_remote: !request.dc.is_empty(),
            last_entry,
        };
        let (index, body) = match &request.op {
            Op::AgentWrites { id, ops } => {
                let is_allowed = |op: &Op| {
                    matches!(op, Op::Register(_) | Op::Deregister { .. } | Op::AgentAction(_))
                };
                if !ops.iter().all(is_allowed) {
                    return Err(rejected("agents can only send registrations and deregistrations"));
                }
                if ops.is_empty() {
                    node_copy::require_room(&self.parts.consensus.state(), frame.namespace, *id)?;
                }
                if let Some(Op::Register(first)) = ops.first()
                    && &**frame.namespace != DEFAULT_NAMESPACE
                {
                    self.await_health(DEFAULT_NAMESPACE, &first.node.name).await;
                }
                self.batch(&WriteScope { agent: Some(*id), ..frame }, *id, ops).await?
            }
            Op::AclWrite(write) => {
                let began = self.now();
                let written = self.write_acl(&frame, request, write).await;
                self.meters.wrote(&request.op, self.now() - began);
                written?
            }
            Op::ConfigEntryWrite(write) => self.write_config_entry(&frame, request, write).await?,
            Op::AppConfig(op) => Box::pin(self.write_appconfig(&frame, request, op)).await?,
            Op::Connect(op) => Box::pin(self.write_connect(&frame, request, op)).await?,
            Op::Znode(op) => Box::pin(self.write_znodes(&frame, request, op)).await?,
            op => self.write_one(&frame, op).await?,
        };
        self.reply(index, body)
    }

    async fn write_one(&self, frame: &WriteScope<'_>, op: &Op) -> WriteResult {
        let began = self.now();
        let written = self.write_any(frame, op).await;
        self.meters.wrote(op, self.now() - began);
        written
    }

    async fn write_any(&self, frame: &WriteScope<'_>, op: &Op) -> WriteResult {
        let config = &self.parts.config;
        match op {
            Op::Register(registration) => {
                if frame.agent.is_none() {
                    self.check_texts(frame.namespace, registration).await?;
                }
                let mut checked = self.check_registration(frame.namespace, registration).await?;
                self.await_name(frame.namespace, registration).await;
                let asked = self.stamp_requests(frame, checked.checks.iter_mut());
                let written = self.write_catalog(frame, CatalogWriteV1::Register(checked)).await?;
                self.parts.duties.drain_notices.add(asked);
                Ok(written)
            }
            Op::Deregister { node, service_id, check_id } => {
                if node.is_empty() {
                    return Err(rejected("Must provide node"));
                }
                let gone = DeregisterV1 {
                    node: node.clone(),
                    service_id: service_id.clone().filter(|id| !id.is_empty()),
                    check_id: check_id.clone().filter(|id| !id.is_empty()),
                };
                self.protect_address_drain(frame, &gone)?;
                self.write_catalog(frame, CatalogWriteV1::Deregister(gone)).await
            }
            Op::Kv(KvWrite::Import(import)) => Box::pin(self.import_keys(frame, import)).await,
            Op::Kv(write) => match key::check(write, config.kv_value_bytes_max)? {
                key::CheckedWrite::Propose(command) => {
                    self.propose(frame, Command::KvV1(command)).await
                }
                key::CheckedWrite::Answer(held) => {
                    Ok((self.parts.consensus.state().applied(), Body::Bool(held)))
                }
            },
            Op::SessionCreate(new) | Op::MarkedSessionCreate(new) => {
                let id = session::id(frame.retry, &self.parts.rng);
                let row = session::check(new, id, config.session_ttl_min)?;
                self.await_session_node(&row).await;
                if row.lives_by_ttl() && !frame.is_remote {
                    self.require_session_node(frame.namespace, &row.node).await?;
                }
                let command = match op {
                    Op::MarkedSessionCreate(_) => Command::MarkedSessionCreateV1(row),
                    _ => Command::SessionCreateV1(row),
                };
                let created = self.propose(frame, command).await;
                let (index, _) = created.map_err(|error| {
                    let state = self.parts.consensus.state();
                    node_copy::explain_session_error(error, &state, frame.namespace, &new.node)
                })?;
                Ok((index, Body::Session(id)))
            }
            Op::SessionDestroy { id } => match id.parse::<SessionId>() {
                Ok(id) => self.propose(frame, Command::SessionDestroyV1(id)).await,
                // The text is not a session id, so there is no session to end.
                Err(_) => Ok((self.parts.consensus.state().applied(), Body::Done)),
            },
            Op::SessionRenew { id } => self.renew_session(frame.namespace, id).await,
            Op::Txn(ops) => {
                let Some(mut ops) = txn::known(ops) else {
                    return Err(rejected("this transaction contains an invalid operation"));
                };
                let asked =
                    self.stamp_requests(frame, ops.iter_mut().filter_map(txn::stored_check));
                let (index, body) = self.propose(frame, Command::TxnV1(ops)).await?;
                self.parts.duties.drain_notices.add(asked);
                // As in Consul, the response to a transaction does not say whether results were
                // removed because of missing permissions.
                Ok((index, acl::filter(frame.subject, op, body)?.0))
            }
            Op::RangeTxn(txn) => self.write_ranges(frame, txn).await,
            Op::History(op) => self.write_history(frame, op).await,
            Op::TransferLeader { to } => self.transfer(*to).await,
            Op::RemovePeer { id } => self.remove_peer(*id).await,
            Op::AutopilotConfigure { configuration, cas } => {
                let row = configuration.0.clone();
                let command = match cas {
                    // Before the first configuration is stored, readers see index 0. A conditional
                    // write with index 0 therefore stores the first configuration.
                    Some(LogIndex::ZERO) => AutopilotCommandV1::Seed(row),
                    Some(index) => AutopilotCommandV1::Cas(row, *index),
                    None => AutopilotCommandV1::Set(row),
                };
                self.propose(frame, Command::AutopilotV1(command)).await
            }
            Op::PreparedQueryWrite(write) => {
                let WriteScope { namespace, subject, retry, .. } = frame;
                let (id, command) = self.check_query(namespace, subject, *retry, write).await?;
                let (index, _) = self.propose(frame, command).await?;
                Ok((index, Body::PreparedQueryId(id)))
            }
            Op::NamespaceWrite(command) => self.write_namespace(frame, command).await,
            Op::EtcdAuth(op) => Box::pin(self.write_etcd_auth(frame, op)).await,
            Op::ClientLease(op) => Box::pin(self.client_lease(frame, op)).await,
            Op::ClientInstances(op) => Box::pin(self.write_instances(frame, op)).await,
            Op::Traffic(op) => Box::pin(self.write_traffic(frame, op)).await,
            Op::LeaseCreate(new) => self.create_lease(frame, new).await,
            Op::LeaseRenew { id } => self.renew_lease(frame.namespace, id).await,
            Op::LeaseRevoke { id } => self.revoke_lease(frame, id).await,
            Op::DeregisterEverywhere { node, service_id } => {
                self.deregister_everywhere(frame, node, service_id).await
            }
            Op::CoordinateUpdate(update) => self.locate(frame.namespace, update).await,
            // Reading autopilot's state is not a write, but only the leader has this state.
            Op::AutopilotState => {
                let state = self.parts.duties.autopilot.state();
                Ok((self.parts.consensus.state().applied(), Body::AutopilotState(state)))
            }
            _ => Err(rejected("this operation is not a write")),
        }
    }

    /// Applies each operation of a batch separately, in order. If leadership is lost before the
    /// end, the whole batch fails and is retried. Repeating these operations is harmless.
    async fn batch(&self, frame: &WriteScope<'_>, agent: NodeId, ops: &[Op]) -> WriteResult {
        if ops.len() > BATCH_MAX {
            let text = format!("a batch of {} operations exceeds {BATCH_MAX}", ops.len());
            return Err(rejected(text));
        }
        let frame = &frame.without_retry();
        let mut actions = Vec::new();
        let mut permissions = Vec::with_capacity(ops.len());
        for op in ops {
            permissions.push(match op {
                Op::AgentAction(action) => {
                    self.accept_action(frame, agent, action).map(|()| actions.push(&**action))
                }
                op => self.permit_in_batch(frame, op),
            });
        }

        let actions = &actions;
        let each = ops.iter().zip(permissions).map(|(op, permission)| async move {
            permission?;
            if matches!(op, Op::AgentAction(_)) {
                return Ok((LogIndex::ZERO, Body::Done));
            }
            let action = actions.iter().rfind(|action| action.explains(op)).copied();
            self.write_one(&WriteScope { action, ..*frame }, op).await
        });
        // `join_all` first polls the futures in order, and each proposal enters the log's queue
        // when it is first polled. A node is therefore registered before its services.
        let results = join_all(each).await;
        let mut index = LogIndex::ZERO;
        let mut bodies = Vec::with_capacity(results.len());
        for result in results {
            match result {
                Err(error) if error.may_retry() => return Err(error),
                Err(error) => bodies.push(Err(error)),
                Ok((at, body)) => {
                    index = index.max(at);
                    bodies.push(Ok(body));
                }
            }
        }
        Ok((index, Body::Batch(bodies)))
    }

    /// Fails if the sender of a batch lacks the permission for one of its operations.
    fn permit_in_batch(&self, frame: &WriteScope<'_>, op: &Op) -> Result<(), RpcError> {
        let state = self.parts.consensus.state();
        if frame.agent.is_some() && &**frame.namespace != DEFAULT_NAMESPACE {
            return node_copy::permit(frame.subject, &state, frame.namespace, op);
        }

        let need = match op {
            Op::Register(asked)
                if frame.agent.is_some()
                    && register::only_reports_health(asked, &state, frame.namespace) =>
            {
                RequiredPermission::WriteOnNode(Resource::Node, &asked.node.name)
            }
            op => need(op),
        };
        need.check(frame.subject, &state, frame.namespace)
    }

    /// Proposes a write to the catalog. A write that an agent sent is rejected if the name of the
    /// agent's node now belongs to another node.
    async fn write_catalog(&self, frame: &WriteScope<'_>, write: CatalogWriteV1) -> WriteResult {
        let command = match frame.agent {
            Some(id) => Command::NodeWriteV1(NodeWriteV1 { id, write }),
            None => write.into(),
        };
        self.propose(frame, command).await
    }

    pub(super) async fn propose(&self, frame: &WriteScope<'_>, command: Command) -> WriteResult {
        self.admit_global(&command)?;
        let command = match frame.if_index {
            Some(seen) => Self::with_condition(seen, command)?,
            None => command,
        };
        if frame.checks_moves {
            Box::pin(self.check_moves(frame, &command)).await?;
        }

        let (actor, reason) = match frame.action {
            Some(AgentAction { accessor, cause, .. }) => {
                (accessor.map(|id| id.to_string().into()).unwrap_or_default(), cause.name().into())
            }
            None => (actor(frame.subject), Name::default()),
        };
        let namespace = frame.namespace.clone();
        let proposal = Proposal { namespace, retry: frame.retry, actor, reason, command };
        let (index, outcome) = self.parts.consensus.propose(proposal).await?;
        frame.last_entry.fetch_max(index.0, Ordering::Relaxed);
        match outcome {
            Outcome::Rejected(rejection) => Err(Box::pin(self.outlast_handover(rejection)).await),
            outcome => Ok((index, body_of(outcome)?)),
        }
    }

    /// Fails if a command would move a token to another namespace while it may hold a lock.
    async fn check_moves(&self, frame: &WriteScope<'_>, command: &Command) -> Result<(), RpcError> {
        let state = self.parts.consensus.state();
        if frame.retry.is_some_and(|retry| state.was_applied(&retry)) {
            return Ok(());
        }
        let Some(check) = MoveCheck::new(command, state, &self.parts.config) else { return Ok(()) };

        let now_ms = self.parts.clock.wall_ms();
        let blocked = rt::large_work(move || check.run(now_ms)).await;
        blocked.map_or(Ok(()), |blocked| Err(blocked.refusal(frame.subject)))
    }

    /// Adds the condition to a command that stores what an operator has edited.
    fn with_condition(seen: LogIndex, command: Command) -> Result<Command, RpcError> {
        let is_edit = match &command {
            Command::NamespaceV1(write) => !write.deletes(),
            other => matches!(
                other,
                Command::AclV1(AclCommandV1::Put(..))
                    | Command::AppConfigV1(_)
                    | Command::ConfigEntryV1(_)
                    | Command::InstancesV2(_)
                    | Command::PreparedQueryV1(_)
                    | Command::RegisterV1(_)
            ),
        };
        if !is_edit {
            return Err(rejected("Bad request: this write cannot have the condition if-index"));
        }

        Ok(Command::IfIndexV1(seen, Box::new(command)))
    }

    /// Queues the network coordinate of a node, to be written later in a batch. Returns whether the
    /// node exists, without waiting for the write.
    async fn locate(&self, namespace: &str, update: &CoordinateUpdate) -> WriteResult {
        let row = &update.row;
        if !row.coordinate.is_finite() {
            return Err(rejected("invalid coordinate"));
        }
        let consensus = &self.parts.consensus;
        if consensus.state().node(namespace, &row.node).is_none() {
            // A new leader may not have applied the node's registration yet. Wait until it has.
            consensus.confirm_lease().await?;
        }
        let state = consensus.state();
        let known = state.node(namespace, &row.node).is_some();
        let written =
            || state.coordinates_of_node(namespace, &row.node).iter().any(|old| **old == *row);
        if known && !written() {
            self.parts.duties.coordinates.add(row.clone(), update.soon);
        }
        Ok((state.applied(), Body::Bool(known)))
    }
}

/// Converts the outcome of a command to the content of a reply.
pub(super) fn body_of(outcome: Outcome) -> Result<Body, RpcError> {
    match outcome {
        Outcome::Done => Ok(Body::Done),
        Outcome::Bool(held) => Ok(Body::Bool(held)),
        Outcome::Txn(done) => Ok(Body::Txn(done)),
        Outcome::RangeTxn(done) => Ok(Body::RangeTxn(done)),
        Outcome::AppConfig(outcome) => {
            Ok(AppReply::Written { outcome: *outcome, problems: Vec::new() }.into())
        }
        Outcome::Znode(outcome) => Ok(ZnodeReply::from(*outcome).into()),
        Outcome::Undo(report) => Ok(UndoReply::Report(*report).into()),
        Outcome::Rejected(rejection) => Err(RpcError::Rejected(rejection)),
    }
}
