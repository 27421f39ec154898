//! Chooses the writes that begin or end a drain (no I/O).
//!
//! | target | begin | end |
//! |---|---|---|
//! | with an agent | a critical check, which the agent confirms | a passing check, which the agent removes |
//! | only in the catalog | a critical check | its removal |
//! | of another protocol | a critical check, and an override | the removal of the override, which removes the check |

use std::sync::Arc;

use model::Name;
use model::catalog::maintenance::check_id;
use model::instance::{CatalogInstance, InstanceEditV1};
use model::row::{
    CheckV1, ClientKindV1, InstanceKeyV1, InstanceStatusV1, NodeV1, SERF_HEALTH, Status,
};
use model::rpc::{Op, Registration};

use super::request::DrainRequest;
use crate::http::error::ApiError;

/// The reason for an instance of another protocol if the request has none. An override alone shows the same.
const OVERRIDE_REASON: &str = "Taken out by an operator";

/// The writes for one request, in their order.
#[derive(Debug, Default)]
pub(super) struct DrainWrites {
    /// Writes or removes the maintenance check, which holds the reason.
    pub(super) check: Option<Op>,
    /// Changes the override, which outlasts a restart of a client of Nacos.
    pub(super) edit: Option<InstanceEditV1>,
}

/// A node or an instance, with its names as the catalog spells them.
#[derive(Debug)]
pub(super) struct DrainTarget {
    node: Name,
    /// Empty for the node itself.
    service_id: Name,
    registrar: Registrar,
}

/// The kind of program that keeps a target in the catalog.
#[derive(Debug, Clone, Copy)]
enum Registrar {
    Agent,
    /// A client of the catalog's API.
    Catalog {
        may_be_drained: bool,
    },
    /// A client of another protocol, with the status that it reports, and that of the override.
    Client {
        kind: ClientKindV1,
        status: InstanceStatusV1,
        overridden: Option<InstanceStatusV1>,
    },
}

impl DrainWrites {
    pub(super) fn new(request: &DrainRequest, target: &DrainTarget) -> Result<Self, ApiError> {
        let of_check = |op| Self { check: Some(op), edit: None };
        let reason = &*request.reason;

        Ok(match (target.registrar, request.enable) {
            (Registrar::Agent | Registrar::Catalog { .. }, true) => {
                of_check(target.check_write(Status::Critical, reason))
            }
            (Registrar::Agent, false) => of_check(target.check_write(Status::Passing, "")),
            (Registrar::Catalog { may_be_drained: true }, false) => {
                of_check(target.check_removal())
            }
            // The servers refuse the removal of a missing check to a token with only `service:write`.
            (Registrar::Catalog { may_be_drained: false }, false) => Self::default(),
            (Registrar::Client { kind: ClientKindV1::ZooKeeper, .. }, true) => {
                let text = "The clients of ZooKeeper would still call this instance";
                return Err(ApiError::BadRequest(text.into()));
            }
            (Registrar::Client { .. }, true) => {
                let reason = if reason.is_empty() { OVERRIDE_REASON } else { reason };
                Self {
                    check: Some(target.check_write(Status::Critical, reason)),
                    edit: Some(InstanceEditV1::OverrideStatus(Some(
                        InstanceStatusV1::OutOfService,
                    ))),
                }
            }
            (Registrar::Client { status, overridden, .. }, false) => {
                let overrules =
                    request.overrules_client && status == InstanceStatusV1::OutOfService;
                let is_up = overrules || overridden == Some(InstanceStatusV1::Up);
                let edit = InstanceEditV1::OverrideStatus(is_up.then_some(InstanceStatusV1::Up));
                Self { check: None, edit: Some(edit) }
            }
        })
    }
}

impl DrainTarget {
    pub(super) fn of_node(name: &Name, checks: &[Arc<CheckV1>]) -> Self {
        let has_agent = checks.iter().any(|check| &*check.id == SERF_HEALTH);
        // The drain of its address can outlast the node's check.
        let registrar =
            if has_agent { Registrar::Agent } else { Registrar::Catalog { may_be_drained: true } };
        Self { node: Name::clone(name), service_id: Name::default(), registrar }
    }

    pub(super) fn of_instance(instance: &CatalogInstance) -> Self {
        let InstanceKeyV1 { node, id } = instance.key();
        let has_check = |wanted: &str| instance.rows.checks.iter().any(|it| *it.id == *wanted);

        let registrar = match &instance.details {
            Some(details) => Registrar::Client {
                kind: details.kind,
                status: details.status,
                overridden: details.overridden_status(),
            },
            // The service of a server is the leader's, and not its agent's.
            None if &*id != "consul" && has_check(SERF_HEALTH) => Registrar::Agent,
            None => Registrar::Catalog { may_be_drained: has_check(&check_id(&id)) },
        };
        Self { node, service_id: id, registrar }
    }

    /// Whether an agent has to confirm a change.
    pub(super) fn has_agent(&self) -> bool {
        matches!(self.registrar, Registrar::Agent)
    }

    pub(super) fn key(&self) -> InstanceKeyV1 {
        InstanceKeyV1 { node: Name::clone(&self.node), id: Name::clone(&self.service_id) }
    }

    fn check_write(&self, status: Status, reason: &str) -> Op {
        let kind = if self.service_id.is_empty() { "Node" } else { "Service" };
        let check = CheckV1 {
            node: Name::clone(&self.node),
            id: check_id(&self.service_id).into(),
            name: format!("{kind} Maintenance Mode").into(),
            service_id: Name::clone(&self.service_id),
            status,
            notes: reason.into(),
            ..CheckV1::default()
        };

        Op::Register(Box::new(Registration {
            node: NodeV1 { name: Name::clone(&self.node), ..NodeV1::default() },
            skip_node_update: true,
            services: Vec::new(),
            checks: vec![check],
        }))
    }

    fn check_removal(&self) -> Op {
        let check_id = Some(check_id(&self.service_id).into());
        Op::Deregister { node: Name::clone(&self.node), service_id: None, check_id }
    }
}
