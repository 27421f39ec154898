//! Validates changes of tokens, policies and the other objects of access control, and fills in ids,
//! secrets and times. All errors have Consul's texts.
//!
//! Names, ids and secrets must be unique. The state checks this when it applies the command, so a
//! retried request does not fail because of its own first attempt.
//!
//! | module | purpose |
//! |---|---|
//! | `datacenter` | which datacenter owns an object |
//! | `token`, `policy`, `role`, `method`, `user` | changes of one kind of object |
//! | `team` | the deletion of a team |
//! | `links` | policies, roles and identities that tokens and roles have |
//! | `sizes` | limits on descriptions and other free texts |
//! | `bootstrap` | the first token |
//! | `login` | logging in and out |

mod bootstrap;
mod datacenter;
mod links;
mod login;
mod method;
mod policy;
mod role;
mod sizes;
mod team;
mod token;
mod user;

use model::acl::{AclRead, AclWrite, RESERVED_PREFIX};
use model::command::{AclCommandV1, AclKeyV1, AclPutModeV1, AclRowV1};
use model::rpc::RpcError;
use model::text::duration::quote;
use model::{AclId, Name};
use rt::Rng;
use state::AclTables;

pub(crate) use self::bootstrap::bootstrap;
pub(crate) use self::datacenter::{OwningDatacenter, owner_of_write};
pub(crate) use self::login::{LoginKind, VerifiedLogin, log_in, log_out, method_of_login};
pub(crate) use self::sizes::check_sizes;
pub(crate) use self::team::delete_team;
pub(crate) use self::token::empty_token;
pub(crate) use self::user::{change_password, create_user, update_user};
use super::read::lookup_id;
use super::rejected;
use crate::config::Config;
use crate::primary::DatacenterRole;

/// Everything that validating a change depends on.
pub(crate) struct WriteContext<'a> {
    pub(crate) config: &'a Config,
    pub(crate) tables: AclTables,
    /// Whether this datacenter has ever copied from a primary one.
    pub(crate) has_copied: bool,
    /// The token of the request.
    pub(crate) secret: &'a str,
    /// Current time in Unix milliseconds.
    pub(crate) now_ms: u64,
    /// Id for a new object. A retried request has the same id as its first attempt.
    pub(crate) new_id: AclId,
    pub(crate) rng: &'a Rng,
}

impl WriteContext<'_> {
    pub(crate) fn role(&self) -> DatacenterRole<'_> {
        DatacenterRole::new(self.config, self.tables.global())
    }
}

/// The action for a valid request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum AclChange {
    /// Propose this command, then return the object that this read finds.
    Put(AclCommandV1, AclRead),
    /// Delete an object.
    Delete(AclKeyV1),
    /// The object to delete does not exist.
    Missing,
}

impl AclChange {
    fn put(row: AclRowV1, mode: AclPutModeV1) -> Self {
        let id = |id: &AclId| Name::from(id.to_string());
        let read = match &row {
            AclRowV1::Token(row) => AclRead::Token { accessor: id(&row.accessor), expanded: false },
            AclRowV1::Policy(row) => AclRead::Policy { id: id(&row.id) },
            AclRowV1::Role(row) => AclRead::Role { id: id(&row.id) },
            AclRowV1::AuthMethod(row) => AclRead::AuthMethod { name: Name::clone(&row.name) },
            AclRowV1::BindingRule(row) => AclRead::BindingRule { id: id(&row.id) },
            AclRowV1::User(row) => AclRead::User { name: Name::clone(&row.name) },
        };
        Self::Put(AclCommandV1::Put(vec![row], mode), read)
    }

    fn create(row: AclRowV1) -> Self {
        Self::put(row, AclPutModeV1::Create)
    }

    fn update(row: AclRowV1) -> Self {
        Self::put(row, AclPutModeV1::Update)
    }

    /// Deletes an object if it exists.
    fn delete<T>(row: Option<T>, key: impl FnOnce(T) -> AclKeyV1) -> Self {
        row.map_or(Self::Missing, |row| Self::Delete(key(row)))
    }
}

/// Validates a change. Does not handle the first token, logins, logouts and passwords: see
/// [`bootstrap()`], [`log_in`], [`log_out`], [`create_user`] and [`update_user`].
pub(crate) fn plan(write: &AclWrite, context: &WriteContext<'_>) -> Result<AclChange, RpcError> {
    match write {
        AclWrite::TokenCreate(input) => token::create(input, context),
        AclWrite::TokenUpdate(input) => token::update(input, context),
        AclWrite::TokenClone { accessor, description } => {
            token::copy(accessor, description, context)
        }
        AclWrite::TokenDelete { accessor } => token::delete(accessor, context),
        AclWrite::PolicyCreate(input) => policy::create(input, context),
        AclWrite::PolicyUpdate(input) => policy::update(input, context),
        AclWrite::PolicyDelete { id } => policy::delete(id, context),
        AclWrite::RoleCreate(input) => role::create(input, context),
        AclWrite::RoleUpdate(input) => role::update(input, context),
        AclWrite::RoleDelete { id } => {
            let row = context.tables.role(lookup_id("role", id)?);
            Ok(AclChange::delete(row, |row| AclKeyV1::Role(row.id)))
        }
        AclWrite::AuthMethodPut(row) => method::put(row, context),
        AclWrite::AuthMethodDelete { name } => {
            let row = context.tables.auth_method(name);
            Ok(AclChange::delete(row, |row| AclKeyV1::AuthMethod(Name::clone(&row.name))))
        }
        AclWrite::BindingRuleCreate(input) => method::create_rule(input, context),
        AclWrite::BindingRuleUpdate(input) => method::update_rule(input, context),
        AclWrite::BindingRuleDelete { id } => {
            let row = context.tables.binding_rule(lookup_id("binding rule", id)?);
            Ok(AclChange::delete(row, |row| AclKeyV1::BindingRule(row.id)))
        }
        AclWrite::SignIn => login::sign_in(context),
        AclWrite::UserDelete { name } => user::delete(name, context),
        AclWrite::Bootstrap { .. }
        | AclWrite::UserCreate(_)
        | AclWrite::UserUpdate(_)
        | AclWrite::UserUpdateIf { .. }
        | AclWrite::PasswordChange { .. }
        | AclWrite::MemberSet { .. }
        | AclWrite::TeamDelete(_)
        | AclWrite::Login { .. }
        | AclWrite::Logout
        | AclWrite::OidcStart(_)
        | AclWrite::OidcCallback(_) => Err(rejected("this request does not change an object")),
    }
}

/// Checks an id or a secret that the client has chosen for a new token. `field` is the name of the
/// field that contains it in the request.
fn check_chosen(field: &str, text: &str) -> Result<AclId, RpcError> {
    if text.to_ascii_lowercase().starts_with(RESERVED_PREFIX) {
        let prefix = quote(RESERVED_PREFIX);
        let text = format!("Invalid Token: {field} - UUIDs with the prefix {prefix} are reserved");
        return Err(rejected(text));
    }
    text.parse().map_err(|_| rejected(format!("Invalid Token: {field} - not a valid UUID")))
}

/// Generates a secret.
fn new_secret(rng: &Rng) -> Name {
    AclId::from_random(rng.bytes16()).to_string().into()
}
