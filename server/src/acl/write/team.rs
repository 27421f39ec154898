//! Validates the deletion of a team.

use model::AclId;
use model::acl::{AclWrite, TeamRemoval};
use model::command::NamespaceCommandV1;
use model::rpc::RpcError;

use super::{AclChange, OwningDatacenter, WriteContext, owner_of_write, plan};
use crate::acl::rejected;

/// Returns the command for the objects that this datacenter has and owns. Each is checked like a deletion of
/// its own.
pub(crate) fn delete_team(
    team: &TeamRemoval,
    context: &WriteContext<'_>,
) -> Result<NamespaceCommandV1, RpcError> {
    NamespaceCommandV1::Delete(team.namespace.clone()).check().map_err(rejected)?;
    if team.tokens.len() + team.roles.len() + team.policies.len() > TeamRemoval::OBJECTS_MAX {
        let most = TeamRemoval::OBJECTS_MAX;
        return Err(rejected(format!("Bad request: one step deletes at most {most} objects")));
    }

    let text = |id: &AclId| id.to_string().into();
    let tokens = team.tokens.iter().map(|id| AclWrite::TokenDelete { accessor: text(id) });
    let roles = team.roles.iter().map(|id| AclWrite::RoleDelete { id: text(id) });
    let policies = team.policies.iter().map(|id| AclWrite::PolicyDelete { id: text(id) });

    let mut keys = Vec::new();
    for write in tokens.chain(roles).chain(policies) {
        let change = plan(&write, context)?;
        if let AclChange::Delete(key) = change
            && owner_of_write(&write, context)? == OwningDatacenter::Here
        {
            keys.push(key);
        }
    }
    Ok(NamespaceCommandV1::DeleteTeam(team.namespace.clone(), keys))
}
