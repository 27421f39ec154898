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
//! | `result` | how a request has ended |

mod appconfig;
mod clients;
mod connect;
mod etcd_auth;
mod operation;
mod ranges;
mod result;
mod znodes;

use std::net::IpAddr;
use std::sync::Arc;

use model::Name;
use model::rpc::{Reply, Request, RpcError};
use model::text::date::rfc3339_millis;
use serde::Serialize;

pub(crate) use self::operation::{is_audited_write, reveals_secret};
pub(crate) use self::result::AuditResult;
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
}

/// The fields of a line. docs/operating/audit-log.md explains them.
#[derive(Serialize)]
struct AuditFields {
    time: String,
    accessor: Option<String>,
    user: Option<Name>,
    protocol: &'static str,
    client: Option<IpAddr>,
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
    pub(crate) fn new(sink: Arc<dyn AuditSink>, request: &Request, now_ms: u64) -> Self {
        let (operation, mut objects) = operation::describe(&request.op);
        objects.truncate(OBJECTS_MAX);
        let fields = AuditFields {
            time: rfc3339_millis(now_ms),
            accessor: None,
            user: None,
            protocol: request.protocol.name(),
            client: request.client,
            namespace: operation::shortened(request.namespace.as_bytes()),
            operation,
            objects,
            result: AuditResult::Unknown,
            index: None,
            reason: None,
            trace_id: request.trace_id.to_string(),
        };
        Self { sink: Some(sink), fields }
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

    /// Writes the line with the end of the request.
    pub(crate) fn finish(mut self, result: AuditResult, answer: Result<&Reply, &RpcError>) {
        let fields = &mut self.fields;
        fields.result = result;
        match answer {
            Ok(reply) => {
                let has_index = result == AuditResult::Ok && reply.meta.index.0 > 0;
                fields.index = has_index.then_some(reply.meta.index.0);
                for object in operation::returned_objects(&reply.body) {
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
        if let Some(sink) = &self.sink
            && let Ok(line) = serde_json::to_string(&self.fields)
        {
            sink.write(&line);
        }
    }
}
