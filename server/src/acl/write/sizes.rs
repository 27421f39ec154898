//! Limits on the free texts in changes of access control. They apply to requests only, so stored
//! objects with longer texts stay readable and are replicated.

use model::Name;
use model::acl::{AclUserInput, AclWrite};
use model::row::{NameMap, NodeIdentityV1, ServiceIdentityV1, TemplatedPolicyV1};
use model::rpc::RpcError;

use crate::acl::check_size;

/// Maximum size of a text, or of all texts of a list together, in bytes.
const TEXT_BYTES_MAX: usize = 64 << 10;

/// Fails if a field of a change is too large. Names and rules have lower or higher limits of their
/// own.
pub(crate) fn check_sizes(write: &AclWrite) -> Result<(), RpcError> {
    let sizes = match write {
        AclWrite::TokenCreate(token)
        | AclWrite::TokenUpdate(token)
        | AclWrite::UserCreate(AclUserInput { token, .. })
        | AclWrite::UserUpdateIf { input: AclUserInput { token, .. }, .. }
        | AclWrite::UserUpdate(AclUserInput { token, .. }) => vec![
            ("Description", token.description.len()),
            datacenters(
                &token.service_identities,
                &token.node_identities,
                &token.templated_policies,
            ),
        ],
        AclWrite::TokenClone { description, .. } => vec![("Description", description.len())],
        AclWrite::PolicyCreate(policy) | AclWrite::PolicyUpdate(policy) => vec![
            ("Description", policy.description.len()),
            ("Datacenters", list_bytes(&policy.datacenters)),
        ],
        AclWrite::RoleCreate(role) | AclWrite::RoleUpdate(role) => vec![
            ("Description", role.description.len()),
            datacenters(&role.service_identities, &role.node_identities, &role.templated_policies),
        ],
        AclWrite::AuthMethodPut(method) => vec![
            ("Description", method.description.len()),
            ("DisplayName", method.display_name.len()),
        ],
        AclWrite::BindingRuleCreate(rule) | AclWrite::BindingRuleUpdate(rule) => vec![
            ("Description", rule.description.len()),
            ("Selector", rule.selector.len()),
            ("BindName", rule.bind_name.len()),
            ("BindVars", map_bytes(&rule.bind_vars)),
        ],
        AclWrite::MemberSet { namespace, user, .. } => {
            vec![("Namespace", namespace.len()), ("User", user.len())]
        }
        AclWrite::TeamDelete(team) => vec![("Namespace", team.namespace.len())],
        // The description of the new token contains this data.
        AclWrite::Login { meta, .. } => vec![("Meta", map_bytes(meta))],
        AclWrite::OidcCallback(callback) => vec![("Meta", map_bytes(&callback.meta))],
        // The list of logins that have begun has a lower limit.
        AclWrite::OidcStart(_)
        | AclWrite::Bootstrap { .. }
        | AclWrite::TokenDelete { .. }
        | AclWrite::PolicyDelete { .. }
        | AclWrite::RoleDelete { .. }
        | AclWrite::AuthMethodDelete { .. }
        | AclWrite::BindingRuleDelete { .. }
        | AclWrite::UserDelete { .. }
        | AclWrite::PasswordChange { .. }
        | AclWrite::SignIn
        | AclWrite::Logout => Vec::new(),
    };
    sizes.into_iter().try_for_each(|(field, bytes)| check_size(field, bytes, TEXT_BYTES_MAX))
}

/// Returns the size of the datacenters in all identities of a token or role.
fn datacenters(
    services: &[ServiceIdentityV1],
    nodes: &[NodeIdentityV1],
    templated: &[TemplatedPolicyV1],
) -> (&'static str, usize) {
    let services = services.iter().flat_map(|row| &row.datacenters);
    let nodes = nodes.iter().map(|row| &row.datacenter);
    let templated = templated.iter().flat_map(|row| &row.datacenters);
    ("Datacenters", list_bytes(services.chain(nodes).chain(templated)))
}

/// Counts one more byte for each text, so that a list of empty texts has a limit too.
fn list_bytes<'a>(texts: impl IntoIterator<Item = &'a Name>) -> usize {
    texts.into_iter().map(|text| text.len() + 1).sum()
}

fn map_bytes(map: &NameMap) -> usize {
    list_bytes(map.iter().flat_map(|(key, value)| [key, value]))
}
