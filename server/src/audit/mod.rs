//! The audit log: one line of JSON for each write of a client, refusal, login and read of a secret.
//!
//! The server that carries out a request writes its line, so forwarding adds none. A line names
//! objects, but never contains their values. For that reason it has no error texts, except for the
//! permission that was missing: other errors can quote the request.
//!
//! | module | purpose |
//! |---|---|
//! | `operation` | which operations get a line, and what they and their objects are called |
//! | `appconfig` | the same for the configuration centre |
//! | `ranges` | the same for ranges of keys, and for the history |
//! | `etcd_auth` | the same for etcd's users and roles |
//! | `clients` | the same for client leases, and the instances of Nacos and Eureka |
//! | `connect` | the same for the certificate authority and intentions |
//! | `znodes` | the same for znodes and ZooKeeper's sessions |
//! | `maintenance` | the same for drains, and for the actions that agents report |
//! | `result` | how a request has ended |

mod appconfig;
mod clients;
mod connect;
mod etcd_auth;
mod maintenance;
mod operation;
mod ranges;
mod result;
mod undo;
mod znodes;

use std::net::IpAddr;
use std::sync::Arc;

use model::catalog::agent_action::AgentAction;
use model::rpc::{Body, ClientProtocol, Op, Reply, Request, RpcError};
use model::text::date::rfc3339_millis;
use model::znode::{ZnodeOp, ZnodeReply};
use model::{LogIndex, Name};
use serde::Serialize;
use state::State;

use self::operation::AuditedOperation;
pub(crate) use self::operation::{is_audited_write, reveals_secret};
pub(crate) use self::result::AuditResult;
pub(crate) use self::znodes::has_session_writes;
use crate::acl::{HIDDEN, TokenHolder};
use crate::config::AuditSink;

/// Maximum number of objects that a line names. Each file of the largest batch is named.
const OBJECTS_MAX: usize = 256;

/// The line of a request that is being carried out. It is written when it is dropped, so a write
/// whose client has hung up gets a line too, with the result `unknown`.
pub(crate) struct AuditLine {
    /// `None` if the line is discarded.
    sink: Option<Arc<dyn AuditSink>>,
    fields: AuditFields,
    /// The parts of the request that get lines in place of this one, each with its client.
    parts: Vec<(AuditedOperation, Option<IpAddr>)>,
    /// Index of the last log entry that the request has written; 0 for none. Replies to the clients of
    /// etcd and ZooKeeper have a revision instead.
    pub(crate) entry: LogIndex,
}

/// The fields of a line. docs/operating/audit-log.md explains them.
#[derive(Clone, Serialize)]
struct AuditFields {
    time: String,
    accessor: Option<String>,
    user: Option<Name>,
    protocol: &'static str,
    client: Option<IpAddr>,
    node: Option<Name>,
    namespace: String,
    operation: &'static str,
    objects: Vec<String>,
    result: AuditResult,
    index: Option<u64>,
    reason: Option<String>,
    /// A text, because many readers of JSON round large numbers.
    trace_id: String,
}

impl AuditLine {
    pub(crate) fn new(
        sink: Arc<dyn AuditSink>,
        request: &Request,
        state: &State,
        now_ms: u64,
    ) -> Self {
        let parts = clients::describe_each(request, state);
        let (operation, mut objects) = if parts.is_empty() {
            maintenance::describe_drain(&request.op)
                .unwrap_or_else(|| operation::describe(&request.op))
        } else {
            AuditedOperation::default()
        };
        objects.truncate(OBJECTS_MAX);
        let fields = AuditFields {
            time: rfc3339_millis(now_ms),
            accessor: None,
            user: None,
            protocol: request.protocol.name(),
            client: request.client,
            node: None,
            namespace: operation::shortened(request.namespace.as_bytes()),
            operation,
            objects,
            result: AuditResult::Unknown,
            index: None,
            reason: None,
            trace_id: request.trace_id.to_string(),
        };
        Self { sink: Some(sink), fields, parts, entry: LogIndex::ZERO }
    }

    /// Opens the line of something that the agent of `node` has done for a client.
    pub(crate) fn of_action(
        sink: Arc<dyn AuditSink>,
        action: &AgentAction,
        namespace: &str,
        node: &Name,
        now_ms: u64,
    ) -> Self {
        let (operation, objects) = maintenance::describe_action(action, node);
        let fields = AuditFields {
            time: rfc3339_millis(now_ms),
            accessor: None,
            user: None,
            protocol: ClientProtocol::HTTP.name(),
            client: action.client,
            node: Some(Name::clone(node)),
            namespace: operation::shortened(namespace.as_bytes()),
            operation,
            objects,
            result: AuditResult::Ok,
            index: None,
            reason: None,
            trace_id: action.trace_id.to_string(),
        };
        Self { sink: Some(sink), fields, parts: Vec::new(), entry: LogIndex::ZERO }
    }

    /// Names the token of the request, unless the line has one already.
    pub(crate) fn identify(&mut self, holder: impl FnOnce() -> Option<TokenHolder>) {
        if self.fields.accessor.is_none()
            && let Some(TokenHolder { accessor, user }) = holder()
        {
            self.fields.accessor = Some(accessor.to_string());
            self.fields.user = Some(user).filter(|user| !user.is_empty());
        }
    }

    /// Names the node whose agent the client has asked.
    pub(crate) fn name_node(&mut self, node: Option<Name>) {
        self.fields.node = node;
    }

    /// Names the etcd user that has sent the request, in place of the user of its token.
    pub(crate) fn name_etcd_user(&mut self, name: &str) {
        self.fields.user = Some(format!("etcd:{name}").into());
    }

    /// Hides the names of objects for which `is_secret` is true. People send the secret of a token in
    /// place of its accessor id, or swap it with the name of a user or an access key.
    pub(crate) fn hide_secrets(&mut self, is_secret: impl Fn(&str) -> bool) {
        for object in &mut self.fields.objects {
            if let Some((kind, _)) = object.split_once(':').filter(|(_, name)| is_secret(name)) {
                *object = format!("{kind}:{HIDDEN}");
            }
        }
    }

    /// Writes the line with the end of the request. Parts that can succeed alone get their own lines, so
    /// that a failure hides no change.
    pub(crate) fn finish(mut self, op: &Op, answer: Result<&Reply, &RpcError>) {
        if self.entry == LogIndex::ZERO {
            self.entry = answer.map_or(LogIndex::ZERO, |reply| reply.meta.index);
        }
        let (body, client) = (answer.map(|reply| &reply.body), self.fields.client);
        match (op, body) {
            (Op::RangeTxn(txn), Ok(Body::RangeTxn(outcome))) => {
                self.fields.objects = ranges::describe_txn(&ranges::executed(txn, outcome)).1;
            }
            (Op::AgentWrites { ops, .. }, Ok(Body::Batch(results)))
                if results.iter().any(Result::is_err) =>
            {
                self.parts = ops.iter().map(|op| (operation::describe(op), client)).collect();
            }
            (Op::Znode(op), Ok(Body::Znode(reply))) => self.separate_refused_znodes(op, reply),
            _ => {}
        }
        match body {
            Ok(Body::Batch(results)) if !self.parts.is_empty() => {
                for (part, result) in std::mem::take(&mut self.parts).into_iter().zip(results) {
                    // An action that was accepted has its own line.
                    let is_accepted = part.0.0 == operation::AGENT_REPORT && result.is_ok();
                    if part.0.0 != clients::HEARTBEAT && !is_accepted {
                        self.line_for(part).set_result(result.as_ref());
                    }
                }
                self.discard();
            }
            body => self.set_result(body),
        }
    }

    /// Moves the znodes that an import has not stored to a line of their own.
    fn separate_refused_znodes(&mut self, op: &ZnodeOp, reply: &ZnodeReply) {
        let (ZnodeOp::Import(all), ZnodeReply::Imported(failures)) = (op, reply) else { return };
        let refused = failures.iter().filter_map(|failure| all.get(failure.position as usize));
        let refused: Vec<_> =
            refused.take(OBJECTS_MAX).map(|it| operation::object("znode", &*it.path)).collect();
        if !refused.is_empty() {
            self.fields.objects.retain(|object| !refused.contains(object));
            let mut line = self.line_for(((self.fields.operation, refused), self.fields.client));
            line.fields.result = AuditResult::Failed;
        }
    }

    fn line_for(
        &self,
        ((operation, mut objects), client): (AuditedOperation, Option<IpAddr>),
    ) -> Self {
        objects.truncate(OBJECTS_MAX);
        let fields = AuditFields { client, operation, objects, ..self.fields.clone() };
        Self { sink: self.sink.clone(), fields, parts: Vec::new(), entry: self.entry }
    }

    fn set_result(&mut self, answer: Result<&Body, &RpcError>) {
        let fields = &mut self.fields;
        fields.result = answer.map_or_else(AuditResult::of_error, AuditResult::of_body);
        match answer {
            Ok(Body::Znode(_)) if fields.result == AuditResult::Denied => {
                fields.reason =
                    Some("Permission denied by the token or the znode's ACL".to_owned());
            }
            Ok(body) => {
                let has_index = fields.result == AuditResult::Ok && self.entry.0 > 0;
                fields.index = has_index.then_some(self.entry.0);
                for object in operation::returned_objects(body) {
                    if fields.objects.len() < OBJECTS_MAX && !fields.objects.contains(&object) {
                        fields.objects.push(object);
                    }
                }
            }
            Err(error @ (RpcError::PermissionDenied(_) | RpcError::AclNotFound)) => {
                fields.reason = Some(operation::shortened(error.to_string().as_bytes()));
            }
            Err(_) => {}
        }
    }

    /// Drops the line without writing it.
    pub(crate) fn discard(mut self) {
        self.sink = None;
    }
}

impl Drop for AuditLine {
    fn drop(&mut self) {
        if !self.parts.is_empty() {
            for part in std::mem::take(&mut self.parts) {
                if part.0.0 != clients::HEARTBEAT {
                    drop(self.line_for(part));
                }
            }
        } else if let Some(sink) = &self.sink
            && let Ok(line) = serde_json::to_string(&self.fields)
        {
            sink.write(&line);
        }
    }
}
