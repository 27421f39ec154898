//! The members of teams, whom the owners of a namespace choose without `acl:write`.
//!
//! A name proves nothing, so an owner can give a role only while it has exactly the rules of its
//! [`TeamRole`]. Members can always be listed and revoked, because access must end when a person leaves.

use std::sync::Arc;

use model::acl::{Authority, PolicyRules, Resource, TeamEdition, TeamMember, TeamRole};
use model::command::{AclCommandV1, AclPutModeV1, AclRowV1};
use model::namespace::check_name;
use model::row::{AclPolicyV1, AclRoleV1, AclTokenV1};
use model::rpc::RpcError;
use model::text::duration::quote;
use model::text::shortened;
use model::{AclId, DEFAULT_NAMESPACE, LogIndex, Name};
use state::AclTables;

use super::expansion::TokenExpansion;
use super::{AclSubject, is_expired, rejected};

/// The team of a namespace, as one state has it.
pub(crate) struct Team<'a> {
    pub(crate) namespace: &'a Name,
    pub(crate) tables: AclTables,
    /// Whether the namespace, or any of its apps, requires approvals.
    pub(crate) has_approvals: bool,
    /// Current time in Unix milliseconds.
    pub(crate) now_ms: u64,
}

impl Team<'_> {
    /// Fails unless the token owns the namespace, and no other policy of it denies a part of what
    /// it would hand out. Roles apply in all datacenters, so the policies of all of them count.
    pub(crate) fn require_owner(&self, subject: &AclSubject) -> Result<(), RpcError> {
        let token = subject.identity().and_then(|identity| self.tables.token(identity.accessor));
        let policies = token.map(|token| self.policies_of(&token)).unwrap_or_default();
        let has_all_rights = || {
            let rules = policies.iter().map(|policy| {
                Some((Name::clone(&policy.name), PolicyRules::parse_stored(&policy.rules).ok()?))
            });
            rules.collect::<Option<Vec<_>>>().is_some_and(|rules| {
                let authority = Authority::new(rules, false).in_namespace(self.namespace);
                let resources = [Resource::AppConfig, Resource::AppConfigDraft];
                resources.into_iter().all(|resource| authority.allows_write_below(resource, b""))
            })
        };
        let is_owners =
            |policy: &Arc<AclPolicyV1>| TeamRole::Owner.is_policy(self.namespace, policy);
        if policies.iter().any(is_owners) && has_all_rights() {
            return Ok(());
        }
        let name = quote(&shortened(self.namespace));
        Err(RpcError::PermissionDenied(format!("the token does not own the namespace {name}")))
    }

    /// Returns the users who have a role of the team, ordered by name.
    pub(crate) fn members(&self) -> Result<Vec<TeamMember>, RpcError> {
        let (roles, mut members) = (self.roles()?, Vec::new());
        for user in self.tables.users() {
            let Some(token) = self.valid_token(user.accessor) else { continue };
            let held = roles.iter().filter(|(_, id)| token.roles.contains(id));
            members
                .extend(held.map(|&(role, _)| TeamMember { user: Name::clone(&user.name), role }));
        }
        Ok(members)
    }

    /// Returns the command that replaces a user's role in the team; `None` if nothing changes.
    pub(crate) fn set_member(
        &self,
        subject: &AclSubject,
        user: &str,
        role: Option<TeamRole>,
    ) -> Result<Option<AclCommandV1>, RpcError> {
        let manages = subject.manages();
        if !manages {
            self.require_owner(subject)?;
        }
        let mut roles = self.roles()?;
        roles.retain(|(role, _)| manages || *role != TeamRole::Owner);
        let given = role.map(|role| self.role_to_give(role, manages)).transpose()?;
        let token = self.tables.user_named(user).and_then(|user| self.valid_token(user.accessor));
        let token = token.filter(|it| {
            manages
                || role
                    .is_none_or(|role| !self.overrules(role, it) && !self.lends_identity(role, it))
        });
        let Some(token) = token else {
            // One text for both cases, so that an owner learns nothing about a user's permissions.
            let missing = RpcError::NotFound(format!(
                "There is no user {}, or only an administrator can give this role to that user",
                quote(&shortened(user))
            ));
            return if role.is_some() { Err(missing) } else { Ok(None) };
        };
        let mut links = token.roles.clone();
        links.retain(|link| Some(*link) == given || !roles.iter().any(|(_, id)| id == link));
        links.extend(given.filter(|id| !token.roles.contains(id)));
        Ok((links != token.roles).then(|| {
            let (create_index, modify_index) = (LogIndex::ZERO, LogIndex::ZERO);
            let row = AclTokenV1 { roles: links, create_index, modify_index, ..(*token).clone() };
            let mode = AclPutModeV1::UpdateAt(token.modify_index);
            AclCommandV1::Put(vec![AclRowV1::Token(Box::new(row))], mode)
        }))
    }

    /// Whether a role would let the account of any team's programs write or approve drafts. An owner of
    /// both teams knows its password, and could then approve their own changes.
    fn lends_identity(&self, role: TeamRole, token: &AclTokenV1) -> bool {
        let own = TeamRole::App.name(self.namespace);
        let is_of_programs = |policy: &Arc<AclPolicyV1>| {
            policy.name.eq_ignore_ascii_case(&own)
                || TeamRole::is_app_policy(&policy.name, &policy.rules)
        };

        self.has_approvals
            && role != TeamRole::Reader
            && self.policies_of(token).iter().any(is_of_programs)
    }

    /// Whether a role would lift a `deny` of the token, or lower one of its levels. It can, because
    /// a block `namespace` comes before the blocks `namespace_prefix`.
    fn overrules(&self, role: TeamRole, token: &AclTokenV1) -> bool {
        self.policies_of(token).iter().any(|policy| {
            let Ok(rules) = PolicyRules::parse_stored(&policy.rules) else { return true };
            let covers =
                |(name, is_prefix): (&str, bool)| is_prefix && self.namespace.starts_with(name);
            let mut covering = rules.list().filter(|rule| rule.namespace.is_some_and(covers));
            covering.any(|rule| {
                let mut levels = role.levels(TeamEdition::CURRENT).into_iter();
                levels.any(|(resource, level)| rule.resource == resource && rule.level > level)
            })
        })
    }

    /// Returns the ids of the roles for members that exist. Fails if there is none.
    fn roles(&self) -> Result<Vec<(TeamRole, AclId)>, RpcError> {
        let namespace = &**self.namespace;
        check_name(namespace).map_err(rejected)?;
        if namespace == DEFAULT_NAMESPACE {
            return Err(RpcError::NotFound("The namespace \"default\" has no team".to_owned()));
        }

        let find = |role: TeamRole| Some((role, self.tables.role_named(&role.name(namespace))?.id));
        let roles: Vec<_> = TeamRole::OF_MEMBERS.into_iter().filter_map(find).collect();
        if roles.is_empty() { Err(self.missing(TeamRole::OF_MEMBERS[0])) } else { Ok(roles) }
    }

    /// Returns the id of a role that is about to be given. `manages` says whether the caller has `acl:write`.
    fn role_to_give(&self, role: TeamRole, manages: bool) -> Result<AclId, RpcError> {
        if !TeamRole::OF_MEMBERS.contains(&role) || !manages && role == TeamRole::Owner {
            let text = "an owner can only choose publishers, editors and readers";
            return Err(RpcError::PermissionDenied(text.to_owned()));
        }

        let name = role.name(self.namespace);
        let row = self.tables.role_named(&name).ok_or_else(|| self.missing(role))?;
        if !manages && !self.is_unchanged(role, &row) {
            return Err(RpcError::PermissionDenied(format!(
                "the role {name} is not as `muster team create` makes it, so only a token with acl:write \
                 can give it"
            )));
        }
        Ok(row.id)
    }

    fn missing(&self, role: TeamRole) -> RpcError {
        let name = role.name(self.namespace);
        RpcError::NotFound(format!(
            "The role {name} does not exist: `muster team create` creates it"
        ))
    }

    fn is_unchanged(&self, role: TeamRole, row: &AclRoleV1) -> bool {
        let policies: Vec<_> =
            row.policies.iter().filter_map(|id| self.tables.policy(*id)).collect();
        matches!(&policies[..], [policy] if role.is_policy(self.namespace, policy))
            && row.service_identities.is_empty()
            && row.node_identities.is_empty()
            && row.templated_policies.is_empty()
    }

    fn valid_token(&self, accessor: AclId) -> Option<Arc<AclTokenV1>> {
        self.tables.token(accessor).filter(|token| !is_expired(token, self.now_ms))
    }

    fn policies_of(&self, token: &AclTokenV1) -> Vec<Arc<AclPolicyV1>> {
        TokenExpansion::of(token, &self.tables).policies
    }
}
