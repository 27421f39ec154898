//! Finds the roles, policies and accounts of a team, and the datacenters that have its namespace.

use std::collections::BTreeSet;

use client::agent::AgentIdentity;
use client::fields::text;
use client::{ApiClient, ApiResult, BlockingClient};
use cmdline::flags::ParsedArgs;
use cmdline::out;
use model::DEFAULT_NAMESPACE;
use model::acl::{HomePolicy, TeamRole};
use reqwest::Method;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::accounts::{Account, AclReader, short_list};
use super::object::{BINDING_RULE, ObjectKind, POLICY, ROLE};
use super::show::{AclLink, Permissions, Policy, Role};

/// The roles and policies that have the names of a team's.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct TeamObjects {
    pub(super) roles: Vec<AclLink>,
    pub(super) policies: Vec<AclLink>,
    /// Describes those that have other permissions, and so are not the team's.
    pub(super) foreign: Vec<String>,
}

impl TeamObjects {
    pub(super) fn read(reader: &AclReader<'_>, namespace: &str) -> ApiResult<Self> {
        let home = HomePolicy { namespace };
        let mut objects = Self::default();

        for kind in TeamRole::ALL {
            let name = kind.name(namespace);
            if let Some(policy) = find::<Policy>(reader, &POLICY, &name)? {
                let has_rules = kind.edition_of(namespace, &policy.rules).is_some();
                objects.add_policy(policy, has_rules);
            }
            if let Some(role) = find(reader, &ROLE, &name)? {
                objects.add_role(role);
            }
        }
        if let Some(policy) = find::<Policy>(reader, &POLICY, &home.name())? {
            let has_rules = home.has_rules(&policy.rules);
            objects.add_policy(policy, has_rules);
        }
        Ok(objects)
    }

    fn add_policy(&mut self, policy: Policy, has_rules: bool) {
        match has_rules && policy.datacenters.is_empty() {
            true => self.policies.push(AclLink { id: policy.id, name: policy.name }),
            false => self.foreign.push(format!("policy {}", policy.name)),
        }
    }

    /// A role whose policy was deleted is still the team's.
    fn add_role(&mut self, role: Role) {
        match self.covers(&role.permissions) {
            true => self.roles.push(AclLink { id: role.id, name: role.name }),
            false => self.foreign.push(format!("role {}", role.name)),
        }
    }

    /// Whether at least one of these permissions is the team's.
    pub(super) fn is_linked_by(&self, permissions: &Permissions) -> bool {
        permissions.roles.iter().any(|link| self.roles.contains(link))
            || permissions.policies.iter().any(|link| self.policies.contains(link))
    }

    /// Whether all of these permissions are the team's.
    pub(super) fn covers(&self, permissions: &Permissions) -> bool {
        permissions.roles.iter().all(|link| self.roles.contains(link))
            && permissions.policies.iter().all(|link| self.policies.contains(link))
            && permissions.service_identities.is_empty()
            && permissions.node_identities.is_empty()
            && permissions.templated_policies.is_empty()
    }

    /// Returns the accounts that have a role or a policy of the team.
    pub(super) fn accounts(&self, reader: &AclReader<'_>) -> ApiResult<Vec<Account>> {
        if self.roles.is_empty() && self.policies.is_empty() {
            return Ok(Vec::new());
        }

        let mut accounts = reader.accounts()?;
        accounts.retain(|account| self.is_linked_by(&account.token.permissions));
        Ok(accounts)
    }
}

fn find<T: DeserializeOwned>(
    reader: &AclReader<'_>,
    kind: &ObjectKind,
    name: &str,
) -> ApiResult<Option<T>> {
    reader.find(&client::path(&format!("{}/name", kind.one), name))
}

/// Describes the binding rules that give logins a role or a policy with the name of a team's. They apply to
/// any later team of this name too.
pub(super) fn binding_rules(reader: &AclReader<'_>, namespace: &str) -> Vec<String> {
    let roles = TeamRole::ALL.map(|role| role.name(namespace));
    let names: BTreeSet<_> = roles.into_iter().chain([HomePolicy { namespace }.name()]).collect();
    let is_of_team = |rule: &&Value| {
        matches!(text(rule, "BindType"), "role" | "policy")
            && names.contains(&text(rule, "BindName").to_lowercase())
    };

    // A datacenter that does not copy tokens has no binding rules, and refuses this request.
    let rules: Vec<Value> = reader.get(BINDING_RULE.all, &[]).unwrap_or_default();
    rules
        .iter()
        .filter(is_of_team)
        .map(|rule| format!("binding rule {}", text(rule, "ID")))
        .collect()
}

/// What the other datacenters say about a namespace.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct OtherDatacenters {
    /// Those that have it.
    pub(super) having: Vec<String>,
    /// Those that could not be asked.
    pub(super) silent: Vec<String>,
}

impl OtherDatacenters {
    pub(super) fn ask(
        agent: &BlockingClient,
        given: &ParsedArgs,
        namespace: &str,
    ) -> Result<Self, String> {
        let names = agent.read(agent.datacenters())?;
        let mut others = Self::default();
        if names.len() <= 1 {
            return Ok(others);
        }

        let own = match given.get("datacenter").filter(|name| !name.is_empty()) {
            Some(name) => name.to_owned(),
            None => AgentIdentity::of(agent)?.datacenter,
        };
        let mut client = ApiClient::clone(agent);
        client.leave_datacenter();

        for name in names.into_iter().filter(|name| !name.eq_ignore_ascii_case(&own)) {
            match agent.run(has_namespace(&client, &name, namespace)) {
                Some(true) => others.having.push(name),
                Some(false) => {}
                None => others.silent.push(name),
            }
        }
        Ok(others)
    }
}

/// Returns `None` if the datacenter does not answer, or might hide the namespace from the token.
async fn has_namespace(client: &ApiClient, dc: &str, namespace: &str) -> Option<bool> {
    let in_datacenter = |method, path: &str| client.request(method, path).query(&[("dc", dc)]);
    let read = in_datacenter(Method::GET, &client::namespace::path(namespace)).await.ok()?;
    if read.found().ok()?.is_some() {
        return Some(true);
    }

    let question = json!([{"Resource": "operator", "Access": "read"}]);
    let asked = in_datacenter(Method::POST, "/v1/internal/acl/authorize").json(&question).await;
    let verdicts: Value = asked.ok()?.json().ok()?;
    (verdicts[0]["Allow"] == true).then_some(false)
}

/// Names the users that have the role `app` of any team, and may write or approve drafts in a namespace.
pub(crate) fn warn_of_programs_that_edit(agent: &BlockingClient, namespace: &str) {
    if namespace == DEFAULT_NAMESPACE {
        return;
    }

    match programs_that_edit(&AclReader::new(agent), namespace) {
        Ok(users) if users.is_empty() => {}
        Ok(users) => out::error(format!(
            "warning: these users have the role app of a team, and are editors or publishers of \
             {namespace}: {}. Whoever knows their passwords can approve alone; see muster team revoke",
            short_list(&users)
        )),
        // Without access control, there are no users.
        Err(error) if error.is_refusal(reqwest::StatusCode::UNAUTHORIZED) => {}
        Err(error) => out::error(format!(
            "warning: cannot check whether the users of programs are editors or publishers: {error}"
        )),
    }
}

fn programs_that_edit(reader: &AclReader<'_>, namespace: &str) -> ApiResult<Vec<String>> {
    let editing = [TeamRole::Editor, TeamRole::Publisher].map(|role| role.name(namespace));
    let edits = |name: &str| editing.iter().any(|role| role.eq_ignore_ascii_case(name));

    let mut found = Vec::new();
    for user in reader.users()? {
        let Permissions { roles, policies, .. } = &user.token.permissions;
        let has_more = roles.len() + policies.len() > 1;
        if !has_more || !roles.iter().any(|link| edits(&link.name)) {
            continue;
        }

        let expanded = reader.token(&user.token.accessor, &[("expanded", "")])?;
        let mut policies = expanded.expanded_policies.iter();
        if policies.any(|policy| TeamRole::is_app_policy(&policy.name, &policy.rules)) {
            found.push(user.name);
        }
    }
    Ok(found)
}
