//! Checks the namespaces of requests, and creates, changes and deletes namespaces.

use model::acl::{Access, Resource, TeamRemoval};
use model::command::{Command, NamespaceCommandV1, Rejection};
use model::namespace::check_name;
use model::rpc::{Body, Op, Request, RpcError};
use model::{DEFAULT_NAMESPACE, Name};
use state::{State, query};

use crate::endpoint::table::is_namespaced;
use crate::endpoint::write::WriteScope;
use crate::endpoint::{Endpoint, WriteResult, rejected};

/// Fails unless a namespace exists.
pub(in crate::endpoint) fn require(state: &State, namespace: &str) -> Result<(), RpcError> {
    if state.has_namespace(namespace) {
        Ok(())
    } else if state.uses_namespaces() {
        Err(RpcError::Rejected(Rejection::missing_namespace(namespace)))
    } else {
        Err(RpcError::without_namespaces(namespace))
    }
}

impl Endpoint {
    /// Fails if a request names a namespace although its operation exists only in `default`.
    pub(in crate::endpoint) fn admit_namespace(&self, request: &Request) -> Result<(), RpcError> {
        if &*request.namespace == DEFAULT_NAMESPACE {
            return Ok(());
        }
        check_name(&request.namespace).map_err(rejected)?;
        if is_namespaced(&request.op) {
            Ok(())
        } else if self.parts.consensus.state().uses_namespaces() {
            Err(RpcError::only_in_default())
        } else {
            Err(RpcError::without_namespaces(&request.namespace))
        }
    }

    /// Fails unless the namespace of a write exists. The state checks this again when it applies
    /// the write, because a deletion may be ahead of it in the log.
    pub(in crate::endpoint) async fn require_for_write(
        &self,
        namespace: &str,
    ) -> Result<(), RpcError> {
        let consensus = &self.parts.consensus;
        if namespace == DEFAULT_NAMESPACE || consensus.state().has_namespace(namespace) {
            return Ok(());
        }
        // A new leader may not have applied the creation of the namespace yet.
        consensus.confirm_lease().await?;
        require(&consensus.state(), namespace)
    }

    /// Proposes `command`, which is the checked deletion of `team`. The caller has `acl:write`.
    pub(super) async fn delete_team(
        &self,
        frame: &WriteScope<'_>,
        team: &TeamRemoval,
        command: NamespaceCommandV1,
    ) -> WriteResult {
        if self.parts.consensus.state().has_namespace(&team.namespace) {
            if team.is_for_primary {
                let name = &team.namespace;
                return Err(rejected(format!(
                    "Bad request: the primary datacenter has the namespace {name}"
                )));
            }
            frame.subject.require(Resource::Operator, Access::Write, b"")?;
        }

        let deleted = self.propose(frame, Command::NamespaceV1(Box::new(command))).await?;
        // In a secondary datacenter, an object may have had a name that a copy needs.
        self.parts.duties.replication.acl.request();
        Ok(deleted)
    }

    pub(in crate::endpoint) async fn write_namespace(
        &self,
        frame: &WriteScope<'_>,
        command: &NamespaceCommandV1,
    ) -> WriteResult {
        command.check().map_err(rejected)?;
        let proposed = Command::NamespaceV1(Box::new(command.clone()));
        let (index, held) = self.propose(frame, proposed).await?;
        if held == Body::Bool(false) || command.deletes() {
            return Ok((index, held));
        }
        let read = Op::Namespaces { name: Some(Name::clone(command.name())) };
        let stored = query(&self.parts.consensus.state(), DEFAULT_NAMESPACE, &read);
        Ok((index, stored.map_or(held, |stored| stored.body)))
    }
}
