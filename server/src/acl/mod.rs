//! Access control on a server: finds out what the token of a request may do, checks permissions,
//! removes unreadable objects from responses, and validates changes of tokens and policies.
//!
//! | module | purpose |
//! |---|---|
//! | `subject` | a token with its permissions |
//! | `undo` | permissions to take changes back |
//! | `resolver`, `expansion` | finds the token of a request, and everything that gives it permissions |
//! | `need` | the permissions that operations need |
//! | `config_entry` | who may read and write a config entry |
//! | `appconfig` | who may read and change what in the configuration centre |
//! | `ranges` | who may use ranges of keys, and the history |
//! | `clients` | who may read and change client leases, and the instances of Nacos and Eureka |
//! | `service_names` | who may use the other spellings and the virtual addresses of a service |
//! | `znodes` | who may see and change znodes |
//! | `names` | valid names of roles, policies and auth methods |
//! | `filter` | removes from responses what the token may not read |
//! | `read`, `write` | reads and changes of tokens, policies, roles, auth methods and binding rules |
//! | `moves` | refuses edits that move a token away from its locks |
//! | `recheck` | tells an agent which of the tokens and namespaces that it knows have changed |
//! | `grants` | certifies for an agent which services a token may register |
//! | `signed_change` | lets an agent write a change that a failed one has accepted |
//! | `login` | exchanges credentials of other systems for tokens |
//! | `password` | hashes and checks passwords, and limits wrong ones |
//! | `team` | lets the owners of a namespace choose its members |
//! | `etcd` | checks etcd's users and roles |
//! | `remote_clients` | without ACLs, keeps other machines from what etcd's logins and the ACLs of znodes protect |
//! | `remote` | asks the primary datacenter about tokens that are not replicated |
//!
//! [`crate::endpoint`] calls all of this. The tasks in [`crate::leader`] create the built-in objects,
//! delete expired tokens, and copy objects from the primary datacenter.

mod appconfig;
mod clients;
pub(crate) mod config_entry;
pub(crate) mod etcd;
mod expansion;
mod filter;
mod grants;
pub(crate) mod login;
mod moves;
mod names;
mod need;
mod password;
mod ranges;
mod read;
mod recheck;
pub(crate) mod remote;
mod remote_clients;
mod resolver;
mod service_names;
mod signed_change;
mod subject;
mod team;
#[cfg(test)]
mod tests;
pub(crate) mod undo;
mod write;
mod znodes;

use std::sync::Arc;

use model::Name;
use model::command::Rejection;
use model::row::AclPolicyV1;
use model::rpc::RpcError;

pub(crate) use self::appconfig::AppPermissions;
pub(crate) use self::clients::ClientPermissions;
pub(crate) use self::filter::{deciding_keys, filter, has_acl_prefix, needs_whole_keys};
pub(crate) use self::grants::sign_grants;
pub(crate) use self::login::{LoginClient, OidcLogins, try_directories, verify};
pub(crate) use self::moves::MoveCheck;
pub(crate) use self::need::RequiredPermission;
pub(crate) use self::password::{PasswordChecker, login_refused};
pub(crate) use self::read::{check_id, is_expired, look, owner_of_read, present, signing_token};
pub(crate) use self::recheck::recheck;
pub(crate) use self::remote_clients::RemoteAccess;
pub(crate) use self::resolver::{TokenHolder, TokenResolver, is_being_created};
pub(crate) use self::service_names::ServiceNames;
pub(crate) use self::signed_change::accept_signed_change;
pub(crate) use self::subject::AclSubject;
pub(crate) use self::team::Team;
pub(crate) use self::undo::UndoCaller;
pub(crate) use self::write::{
    AclChange, LoginKind, OwningDatacenter, VerifiedLogin, WriteContext, bootstrap,
    change_password, check_sizes, create_user, delete_team, empty_token, log_in, log_out,
    method_of_login, owner_of_write, plan, update_user,
};
pub(crate) use self::znodes::ZnodePermissions;

/// Consul's error text for requests that need ACLs while they are disabled.
pub(crate) const DISABLED: &str = "ACL support disabled";
/// Consul's error text for auth methods in a secondary datacenter that does not replicate tokens.
const NEEDS_REPLICATION: &str = "Token replication is required for auth methods to function";
/// Consul's error text in the cases in which Consul does not name the missing permission.
const PERMISSION_DENIED: &str = "Permission denied";
/// Shown instead of a secret that the reader may not see.
pub(crate) const HIDDEN: &str = "<hidden>";

/// Removes the rules of the policies that are not valid in this datacenter. The policies themselves stay,
/// so that agents can tell that the token has other rights elsewhere.
fn clear_foreign_rules(policies: &mut [Arc<AclPolicyV1>], datacenter: &str) {
    for policy in policies {
        let valid_in = &policy.datacenters;
        let is_valid = valid_in.is_empty()
            || valid_in.iter().any(|name| name.eq_ignore_ascii_case(datacenter));
        if !is_valid {
            Arc::make_mut(policy).rules = Name::default();
        }
    }
}

/// Creates a rejection with this text for the client.
pub(crate) fn rejected(text: impl Into<String>) -> RpcError {
    RpcError::Rejected(Rejection::Other(text.into()))
}

/// Rejects a part of a request that has more than `most` bytes. `what` names the part.
pub(crate) fn check_size(what: &str, bytes: usize, most: usize) -> Result<(), RpcError> {
    match bytes > most {
        true => Err(rejected(format!("{what} of {bytes} bytes exceeds {most}"))),
        false => Ok(()),
    }
}
