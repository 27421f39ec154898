//! Writes the lines of [`crate::audit`] for the requests that this server carries out.

use std::sync::Arc;

use model::etcd_auth::EtcdCaller;
use model::rpc::{Op, Reply, Request, RpcError};
use model::{DEFAULT_NAMESPACE, Name};

use super::Endpoint;
use crate::acl::etcd;
use crate::audit::{AuditLine, AuditResult, has_session_writes, is_audited_write, reveals_secret};

impl Endpoint {
    /// Opens the line of a write, before the write can delete its own token. Other requests get
    /// their line at their end, if at all. So do writes that the primary datacenter carries out.
    pub(super) fn begin_audit(&self, request: &Request) -> Option<Box<AuditLine>> {
        self.parts.config.audit.as_ref()?;
        if !is_audited_write(&request.op) || self.is_for_primary(request) {
            return None;
        }
        self.audit_line(request).map(Box::new)
    }

    /// Writes the line of a request, if it needs one. `open` comes from [`Endpoint::begin_audit`].
    pub(super) fn end_audit(
        &self,
        open: Option<Box<AuditLine>>,
        request: &Request,
        answer: Result<&Reply, &RpcError>,
    ) {
        let Some(result) = AuditResult::of(answer) else {
            if let Some(line) = open {
                line.discard();
            }
            return;
        };
        let is_needed = || {
            if has_session_writes(&request.op) {
                return answer.is_err() && result == AuditResult::Denied;
            }
            result == AuditResult::Denied
                || answer.is_ok_and(|reply| reveals_secret(&request.op, &reply.body))
        };
        let line = match open {
            Some(line) => Some(*line),
            None if is_needed() => self.audit_line(request),
            None => None,
        };
        if let Some(mut line) = line {
            // A new leader, or a secondary datacenter, may have learnt of the token only now.
            line.identify(|| self.resolver.holder(&request.token));
            line.finish(&request.op, answer);
        }
    }

    /// Returns the name of the node whose agent the client of a request has asked, if it is known.
    pub(super) fn node_of(&self, request: &Request) -> Option<Name> {
        let config = &self.parts.config;
        if request.agent? == config.node_id {
            return Some(config.node_name.as_str().into());
        }
        let node = self.parts.consensus.state().node_by_id(DEFAULT_NAMESPACE, request.agent?)?;
        Some(Name::clone(&node.name))
    }

    /// Opens a line, if there is an audit log.
    pub(super) fn audit_line(&self, request: &Request) -> Option<AuditLine> {
        let sink = Arc::clone(self.parts.config.audit.as_ref()?);
        let mut line = AuditLine::new(
            sink,
            request,
            &self.parts.consensus.state(),
            self.parts.clock.wall_ms(),
        );
        line.identify(|| self.resolver.holder(&request.token));
        line.name_node(self.node_of(request));
        if let Some(caller) = EtcdCaller::decode(&request.token) {
            let state = self.parts.consensus.state();
            let tables = state.etcd_auth(&request.namespace);
            if let Some(user) =
                etcd::user_of(caller, tables).ok().filter(|_| tables.status().enabled)
            {
                line.name_etcd_user(&user.name);
            }
        }
        if matches!(request.op, Op::AclRead(_) | Op::AclWrite(_) | Op::EtcdAuth(_)) {
            let tables = self.parts.consensus.state().acl();
            line.hide_secrets(|id| tables.token_by_secret(id).is_some());
        }
        Some(line)
    }
}
