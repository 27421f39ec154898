//! The policies, roles and tokens of a cluster, as far as they decide about namespaces, and edits of them.

use std::collections::BTreeMap;
use std::sync::Arc;

use model::acl::{
    AclIdentity, AclLink, AclPolicyInput, AclRoleInput, AclTokenInput, HomePolicy,
    ParsedPolicyCache, TeamRole, TokenHome, TokenRights, synthetic_policies,
};
use model::row::{
    AclPolicyV1, AclRoleV1, AclTokenV1, NodeIdentityV1, ServiceIdentityV1, TemplatedPolicyV1,
};
use model::text::duration::quote;
use model::text::shortened;
use model::{AclId, Name};

/// Maximum number of links of one kind. The servers accept no more.
const LINKS_MAX: usize = 1_024;

/// A change that a client is about to make.
pub(super) enum AclEdit {
    /// Creates a token or a user.
    NewAccount(AclTokenInput),
    /// Replaces the permissions of the token with this accessor id.
    Account(AclId, AclTokenInput),
    /// Replaces the role that a user's token has in a team.
    Member { accessor: AclId, namespace: String, role: Option<TeamRole> },
    /// Replaces a role, or deletes it.
    Role(AclId, Option<AclRoleInput>),
    /// Replaces a policy, or deletes it.
    Policy(AclId, Option<AclPolicyInput>),
}

/// All policies and roles, and the tokens that an edit may concern.
#[derive(Clone)]
pub(super) struct AclObjects {
    default_allow: bool,
    policies: BTreeMap<AclId, Arc<AclPolicyV1>>,
    roles: BTreeMap<AclId, GrantHolder>,
    tokens: BTreeMap<AclId, GrantHolder>,
}

/// A token or a role.
#[derive(Clone, Default)]
struct GrantHolder {
    /// The description of a token, or the name of a role.
    title: Name,
    policies: Vec<AclId>,
    roles: Vec<AclId>,
    /// The policies that stand for its identities and templates.
    synthetic: Vec<Arc<AclPolicyV1>>,
}

/// The policies of a token and of its roles, ordered by their ids.
pub(super) type TokenPolicies = Vec<Arc<AclPolicyV1>>;

impl AclObjects {
    pub(super) fn new(default_allow: bool) -> Self {
        Self {
            default_allow,
            policies: BTreeMap::new(),
            roles: BTreeMap::new(),
            tokens: BTreeMap::new(),
        }
    }

    pub(super) fn add_policy(&mut self, row: Arc<AclPolicyV1>) {
        self.policies.insert(row.id, row);
    }

    pub(super) fn add_role(&mut self, row: &AclRoleV1) {
        let role = GrantHolder {
            title: Name::clone(&row.name),
            policies: row.policies.clone(),
            roles: Vec::new(),
            synthetic: made_for(
                &row.service_identities,
                &row.node_identities,
                &row.templated_policies,
            ),
        };
        self.roles.insert(row.id, role);
    }

    pub(super) fn add_token(&mut self, row: &AclTokenV1) {
        let token = GrantHolder {
            title: model::acl::AclLabel::of(&row.description).title().into(),
            policies: row.policies.clone(),
            roles: row.roles.clone(),
            synthetic: made_for(
                &row.service_identities,
                &row.node_identities,
                &row.templated_policies,
            ),
        };
        self.tokens.insert(row.accessor, token);
    }

    /// Carries out an edit. Fails if it names an object that does not exist.
    pub(super) fn apply(&mut self, edit: &AclEdit) -> Result<(), String> {
        match edit {
            AclEdit::NewAccount(_) => {}
            AclEdit::Account(accessor, input) => {
                self.tokens.insert(*accessor, self.token_of(input)?);
            }
            AclEdit::Member { accessor, namespace, role } => {
                let id_of = |role: TeamRole| self.role_named(&role.name(namespace));
                let of_team = Vec::from_iter(TeamRole::OF_MEMBERS.into_iter().filter_map(id_of));
                let given = role.and_then(id_of);

                let token = self.tokens.entry(*accessor).or_default();
                token.roles.retain(|id| !of_team.contains(id));
                token.roles.extend(given);
            }
            AclEdit::Role(id, Some(input)) => {
                let role = GrantHolder {
                    title: Name::clone(&input.name),
                    policies: linked(&input.policies, |name| self.policy_named(name))?,
                    roles: Vec::new(),
                    synthetic: made_for(
                        &input.service_identities,
                        &input.node_identities,
                        &input.templated_policies,
                    ),
                };
                self.roles.insert(*id, role);
            }
            AclEdit::Role(id, None) => _ = self.roles.remove(id),
            AclEdit::Policy(id, Some(input)) => {
                let row =
                    Arc::make_mut(self.policies.get_mut(id).ok_or("There is no such policy")?);
                row.rules = Name::clone(&input.rules);
                row.datacenters.clone_from(&input.datacenters);
            }
            AclEdit::Policy(id, None) => _ = self.policies.remove(id),
        }
        Ok(())
    }

    /// Returns the name of the policy with the mark that a new account should get too: that of the team
    /// whose namespace its rules make its home, if it has the role of that team's programs.
    ///
    /// The accounts of people get none. They may join further teams, and then name the namespace.
    pub(super) fn home_policy_for(&self, input: &AclTokenInput) -> Result<Option<String>, String> {
        let account = self.token_of(input)?;
        let home = self.compile(self.expand(&account), &ParsedPolicyCache::default())?.home;
        let TokenHome::Derived(namespace) = home else { return Ok(None) };

        let app = self.role_named(&TeamRole::App.name(&namespace));
        if !app.is_some_and(|id| account.roles.contains(&id)) {
            return Ok(None);
        }

        let mark = HomePolicy { namespace: &namespace };
        let policy = self.policy_named(&mark.name()).and_then(|id| self.policies.get(&id));
        let is_teams =
            policy.is_some_and(|it| mark.has_rules(&it.rules) && it.datacenters.is_empty());
        Ok(is_teams.then(|| mark.name()))
    }

    pub(super) fn accessors(&self) -> impl Iterator<Item = AclId> {
        self.tokens.keys().copied()
    }

    pub(super) fn description(&self, accessor: AclId) -> &str {
        self.tokens.get(&accessor).map_or("", |token| &token.title)
    }

    pub(super) fn policies_of(&self, accessor: AclId) -> TokenPolicies {
        self.tokens.get(&accessor).map(|token| self.expand(token)).unwrap_or_default()
    }

    /// Returns the home and the permissions of a token other than the anonymous one. The rules of all
    /// datacenters count, because its programs may run in any.
    pub(super) fn compile(
        &self,
        policies: TokenPolicies,
        cache: &ParsedPolicyCache,
    ) -> Result<TokenRights, String> {
        let identity = AclIdentity {
            accessor: AclId([0xff; 16]),
            policies,
            default_allow: self.default_allow,
            expires_ms: 0,
            local: false,
        };
        TokenRights::of(identity, cache).map_err(|error| error.to_string())
    }

    fn expand(&self, token: &GrantHolder) -> TokenPolicies {
        let roles = token.roles.iter().filter_map(|id| self.roles.get(id));
        let mut policies = BTreeMap::new();
        for holder in roles.chain([token]) {
            let linked = holder.policies.iter().filter_map(|id| self.policies.get(id));
            policies.extend(linked.chain(&holder.synthetic).map(|it| (it.id, Arc::clone(it))));
        }
        policies.into_values().collect()
    }

    fn token_of(&self, input: &AclTokenInput) -> Result<GrantHolder, String> {
        Ok(GrantHolder {
            title: model::acl::AclLabel::of(&input.description).title().into(),
            policies: linked(&input.policies, |name| self.policy_named(name))?,
            roles: linked(&input.roles, |name| self.role_named(name))?,
            synthetic: made_for(
                &input.service_identities,
                &input.node_identities,
                &input.templated_policies,
            ),
        })
    }

    fn policy_named(&self, name: &str) -> Option<AclId> {
        self.policies.values().find(|it| it.name.eq_ignore_ascii_case(name)).map(|it| it.id)
    }

    fn role_named(&self, name: &str) -> Option<AclId> {
        self.roles.iter().find(|(_, it)| it.title.eq_ignore_ascii_case(name)).map(|(id, _)| *id)
    }
}

/// Returns the ids of the objects to which links point.
fn linked(links: &[AclLink], named: impl Fn(&str) -> Option<AclId>) -> Result<Vec<AclId>, String> {
    if links.len() > LINKS_MAX {
        return Err(format!("There are more than {LINKS_MAX} links"));
    }

    let resolve = |AclLink { id, name }: &AclLink| {
        let found = if id.is_empty() { named(name) } else { id.parse().ok() };
        let given = if id.is_empty() { name } else { id };
        found.ok_or_else(|| format!("There is no role or policy {}", quote(&shortened(given))))
    };
    links.iter().map(resolve).collect()
}

fn made_for(
    services: &[ServiceIdentityV1],
    nodes: &[NodeIdentityV1],
    templated: &[TemplatedPolicyV1],
) -> Vec<Arc<AclPolicyV1>> {
    synthetic_policies(services, nodes, templated).into_iter().map(Arc::new).collect()
}
