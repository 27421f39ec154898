//! Names drains, and the actions that agents report.

use model::catalog::agent_action::{AgentAction, AgentActionKind};
use model::catalog::maintenance::is_request;
use model::row::{NODE_MAINTENANCE, SERVICE_MAINTENANCE, Status};
use model::rpc::Op;

use super::operation::{AuditedOperation, object};

const ENABLE: &str = "maintenance.enable";
const DISABLE: &str = "maintenance.disable";

/// Describes a write to the catalog that only begins or ends a drain.
pub(super) fn describe_drain(op: &Op) -> Option<AuditedOperation> {
    match op {
        Op::Register(registration) if registration.services.is_empty() => {
            let [check] = &registration.checks[..] else { return None };
            let name = if check.status == Status::Passing { DISABLE } else { ENABLE };
            is_request(check)
                .then(|| (name, objects(&registration.node.name, "service", &check.service_id)))
        }
        Op::Deregister { node, service_id: None, check_id: Some(id) } => {
            let of_node = (&**id == NODE_MAINTENANCE).then_some("");
            let service = of_node.or_else(|| id.strip_prefix(SERVICE_MAINTENANCE))?;
            Some((DISABLE, objects(node, "service", service)))
        }
        _ => None,
    }
}

pub(super) fn describe_action(action: &AgentAction, node: &str) -> AuditedOperation {
    let (name, kind) = match action.kind {
        AgentActionKind::DeregisterService => ("agent.deregister", "service"),
        AgentActionKind::DeregisterCheck => ("agent.deregister", "check"),
        AgentActionKind::BeginDrain => (ENABLE, "service"),
        AgentActionKind::EndDrain => (DISABLE, "service"),
    };
    (name, objects(node, kind, &action.id))
}

/// Names a node and, unless the id is empty, an object on it.
fn objects(node: &str, kind: &str, id: &str) -> Vec<String> {
    let mut objects = vec![object("node", node)];
    objects.extend((!id.is_empty()).then(|| object(kind, id)));
    objects
}
