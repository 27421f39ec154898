//! Access control lists.
//!
//! | module | contents |
//! |---|---|
//! | `rules` | parses the rules of a policy |
//! | `item` | values in rules, from HCL or JSON |
//! | `authority` | combines policies and decides what they allow |
//! | `home` | chooses the namespace for a token's requests that name none |
//! | `moves` | decides which changes of that namespace need a confirmation |
//! | `layer`, `shared` | parsed policies, which tokens share |
//! | `table` | finds the rule for a name |
//! | `builtin` | policies and templates that every cluster has |
//! | `spelling` | upper-case letters in accessor ids |
//! | `label` | the names of tokens |
//! | `tokens` | the tokens that an agent uses for its own requests |
//! | `down_policy` | the choices for tokens that cannot be checked |
//! | `grant` | signed permissions, with which agents prove registrations to each other |
//! | `request` | requests and replies for tokens, policies and the other objects |
//! | `user` | requests and replies for users, passwords and signatures |
//! | `sign_in` | the short-lived tokens of users in the web UI |
//! | `team` | the roles of a team, which the owner of its namespace hands out |

mod authority;
mod builtin;
mod down_policy;
mod grant;
mod home;
mod item;
mod known_rules;
mod label;
mod layer;
mod moves;
mod recheck;
mod request;
mod rules;
mod shared;
mod sign_in;
mod spelling;
mod table;
mod team;
#[cfg(test)]
mod tests;
mod tokens;
mod user;

pub use authority::{Access, AclDecision, Authority, Resource};
pub use builtin::{
    ANONYMOUS_ACCESSOR, ANONYMOUS_SECRET, GLOBAL_MANAGEMENT, GLOBAL_READ_ONLY, PolicyTemplate,
    RESERVED_PREFIX, TemplateError, UNCHECKED_ACCESSOR, UNKNOWN_SECRET, builtin_policies,
    is_identity_name, synthetic_policies, template, templates,
};
pub use down_policy::DownPolicy;
pub use grant::{GrantReply, GrantRequest, GrantTerms, NamePattern, PublicKey, SignedGrant};
pub use home::TokenHome;
pub use known_rules::KnownRules;
pub use label::AclLabel;
pub use moves::{HomeChange, MOVE_TOKENS, MOVES_CONFIRMED, TokenRights};
pub use recheck::{
    RECHECK_ITEMS_MAX, RecheckReply, RecheckRequest, TokenFingerprint, TokenVerdict, secret_hash,
};
pub use request::{
    AclIdentity, AclLink, AclNames, AclPolicyInput, AclRead, AclReplication, AclReply,
    AclRoleInput, AclTokenInput, AclWrite, BindingRuleInput, ExpandedToken, OidcCallback,
    OidcStart, TokenFilter,
};
pub use rules::{AccessLevel, ListedRule, PolicyRules, RulesError};
pub use shared::{ParsedPolicyCache, UnreadablePolicy};
pub use sign_in::{may_be_sign_in, sign_in_method, sign_in_secret};
pub use team::{HomePolicy, TeamEdition, TeamMember, TeamRemoval, TeamRole};
pub use tokens::AgentTokens;
pub use user::{
    ACCESS_KEY_PREFIX, AclUser, AclUserInput, LOGIN_REFUSED, PASSWORD_BYTES_MAX, PasswordLogin,
    SignedText, USER_NAME_BYTES_MAX,
};
