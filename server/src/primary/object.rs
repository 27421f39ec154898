//! The names and links of global objects, and their comparison.

use std::sync::Arc;

use model::acl::RESERVED_PREFIX;
use model::primary::GlobalObject;
use model::row::{AclPolicyV1, AclRoleV1, AclTokenV1, AclUserV1, ConfigEntryV1, ObjectKeyV1};
use model::{LogIndex, Name};

/// Maximum number of characters of a token's description in its label.
const LABEL_CHARS_MAX: usize = 80;

/// A text that no two objects can share, with the kind of these objects.
pub(super) type UniqueName = (&'static str, String);

/// Returns the texts of an object that are unique in addition to its key.
pub(super) fn unique_names(object: &GlobalObject) -> Vec<UniqueName> {
    match object {
        GlobalObject::Policy(row) => vec![("policy", row.name.to_lowercase())],
        GlobalObject::Role(row) => vec![("role", row.name.to_lowercase())],
        GlobalObject::User(row) => vec![("user", row.name.to_lowercase())],
        // No accessor id may be the secret of another token.
        GlobalObject::Token(row) => {
            vec![("token", row.accessor.to_string()), ("token", row.secret.0.to_string())]
        }
        GlobalObject::Entry(_) => Vec::new(),
    }
}

/// Returns the objects without which an object would mean something else.
pub(super) fn links(object: &GlobalObject) -> Vec<ObjectKeyV1> {
    match object {
        GlobalObject::Policy(_) | GlobalObject::Entry(_) => Vec::new(),
        GlobalObject::Role(row) => row.policies.iter().copied().map(ObjectKeyV1::Policy).collect(),
        GlobalObject::User(row) => vec![ObjectKeyV1::Token(row.accessor)],
        GlobalObject::Token(row) => {
            let policies = row.policies.iter().copied().map(ObjectKeyV1::Policy);
            let roles = row.roles.iter().copied().map(ObjectKeyV1::Role);
            let user = ObjectKeyV1::User(row.signed_in_user().unwrap_or(row.accessor));
            policies.chain(roles).chain([user]).collect()
        }
    }
}

/// Returns the text by which operators know an object. Never a secret.
pub(super) fn label(object: &GlobalObject) -> Name {
    match object {
        GlobalObject::Policy(row) => Name::clone(&row.name),
        GlobalObject::Role(row) => Name::clone(&row.name),
        GlobalObject::User(row) => Name::clone(&row.name),
        GlobalObject::Token(row) => {
            let title = model::acl::AclLabel::of(&row.description).title();
            title.chars().take(LABEL_CHARS_MAX).collect::<String>().into()
        }
        GlobalObject::Entry(row) => Name::clone(&row.name),
    }
}

/// Whether every primary datacenter has an object, even if it creates it only after its first election.
pub(super) fn is_builtin(key: &ObjectKeyV1) -> bool {
    matches!(key, ObjectKeyV1::Policy(id) | ObjectKeyV1::Token(id)
        if id.to_string().starts_with(RESERVED_PREFIX))
}

/// Whether two objects are equal except for their indexes and the time of their creation. Each cluster
/// has created its anonymous token at another time.
pub(super) fn has_same_content(one: &GlobalObject, other: &GlobalObject) -> bool {
    content(one) == content(other)
}

fn content(object: &GlobalObject) -> GlobalObject {
    const NONE: LogIndex = LogIndex::ZERO;
    macro_rules! cleared {
        ($type:ident, $row:ident $(, $field:ident)?) => {
            Arc::new($type { create_index: NONE, modify_index: NONE, $($field: 0,)? ..(**$row).clone() })
        };
    }

    match object {
        GlobalObject::Policy(row) => GlobalObject::Policy(cleared!(AclPolicyV1, row)),
        GlobalObject::Role(row) => GlobalObject::Role(cleared!(AclRoleV1, row)),
        GlobalObject::User(row) => GlobalObject::User(cleared!(AclUserV1, row)),
        GlobalObject::Token(row) => GlobalObject::Token(cleared!(AclTokenV1, row, created_ms)),
        GlobalObject::Entry(row) => GlobalObject::Entry(cleared!(ConfigEntryV1, row)),
    }
}
