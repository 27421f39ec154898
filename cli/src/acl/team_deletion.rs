//! `team delete`: removes the namespace of a team, and what exists only for this team.

use std::collections::BTreeSet;

use client::fields::text;
use client::{ApiResponse, ApiResult, BlockingClient};
use cmdline::flags::ParsedArgs;
use cmdline::{input, out};
use model::DEFAULT_NAMESPACE;
use model::acl::{ANONYMOUS_ACCESSOR, TeamRemoval};
use reqwest::{Method, StatusCode};
use serde::Serialize;
use serde_json::{Value, json};

use super::accounts::{Account, AclReader};
use super::moves::{self, EditPreview};
use super::object::{POLICY, ROLE, TOKEN, USER};
use super::show::AclLink;
use super::team_objects::{OtherDatacenters, TeamObjects, binding_rules};
use super::{CommandResult, Failure};
use crate::undo::{Deletion, UndoRoom};

/// All that the plan depends on.
#[derive(Debug, Default)]
struct TeamFacts {
    namespace: String,
    /// Whether this datacenter has the namespace.
    exists: bool,
    others: OtherDatacenters,
    objects: TeamObjects,
    /// The accounts that have a role or a policy of the team.
    accounts: Vec<Account>,
    binding_rules: Vec<String>,
}

/// An object to delete.
#[derive(Debug, PartialEq, Eq)]
struct Removal {
    /// A text such as `role shop-app`.
    object: String,
    path: String,
}

/// The ids of the objects to delete, as the body of a request.
#[derive(Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "PascalCase")]
struct ObjectIds {
    /// Includes the tokens of users.
    tokens: Vec<String>,
    roles: Vec<String>,
    policies: Vec<String>,
}

/// What the command does.
#[derive(Debug, Default, PartialEq, Eq)]
struct DeletionPlan {
    /// In the order of their execution. Accounts come before their roles, so that a repeated command
    /// still finds them.
    removals: Vec<Removal>,
    ids: ObjectIds,
    /// What stays, each with its reason.
    kept: Vec<String>,
}

/// Runs the command for the team with this namespace.
pub(super) fn delete(agent: &BlockingClient, given: &ParsedArgs, name: &str) -> CommandResult {
    if name == DEFAULT_NAMESPACE {
        return Err("the namespace default belongs to no team".into());
    }
    model::namespace::check_name(name)?;

    let facts = TeamFacts::read(agent, given, name)?;
    let plan = facts.plan();
    plan.print();
    if plan.removals.is_empty() {
        return Err(format!("there is nothing of a team {name} to delete here").into());
    }

    if !given.is("yes") && input::is_interactive() {
        if input::user_declines(&format!("Delete the team {name}, with all data of its namespace?"))
        {
            return Err("nothing was deleted".into());
        }
        // An account may have got another permission while the question was open.
        if TeamFacts::read(agent, given, name)?.plan() != plan {
            return Err("the team has changed meanwhile, so nothing was deleted".into());
        }
    }

    UndoRoom::confirm(agent, Deletion::Namespace(name), given.is("yes"))?;

    let preview = facts.preview(agent, &plan);
    let mut entries = Vec::new();
    let deleted = plan.run(agent, name, preview.query(), &mut entries);
    if deleted.is_ok() {
        preview.warn();
    }
    // Services need the tokens when they return, so the last entry is taken back first.
    for (datacenter, response) in entries.iter().rev() {
        let there = datacenter.as_deref().map(|name| agent.in_datacenter(name));
        crate::undo::hint(there.as_ref().unwrap_or(agent), response);
    }
    deleted
}

/// The response to a deletion that undo may take back, after its datacenter if that is another one.
type UndoEntry = (Option<String>, ApiResponse);

impl TeamFacts {
    fn read(agent: &BlockingClient, given: &ParsedArgs, namespace: &str) -> Result<Self, Failure> {
        let reader = AclReader::new(agent);
        let objects = TeamObjects::read(&reader, namespace)?;
        Ok(Self {
            namespace: namespace.to_owned(),
            exists: reader.find::<Value>(&namespace_path(namespace))?.is_some(),
            others: OtherDatacenters::ask(agent, given, namespace)?,
            accounts: objects.accounts(&reader)?,
            binding_rules: binding_rules(&reader, namespace),
            objects,
        })
    }

    fn plan(&self) -> DeletionPlan {
        let mut plan = DeletionPlan::default();
        if self.exists {
            plan.remove(format!("namespace {}", self.namespace), namespace_path(&self.namespace));
        }

        let having = self.others.having.iter().map(|dc| format!("{dc} has the namespace too"));
        let silent = self.others.silent.iter().map(|dc| format!("{dc} cannot be asked"));
        let reasons = Vec::from_iter(having.chain(silent)).join(", and ");
        if !reasons.is_empty() {
            plan.kept
                .push(format!("all roles, policies and accounts, which are global: {reasons}"));
            return plan;
        }

        for account in &self.accounts {
            if !self.is_only_of_team(account) {
                plan.kept.push(format!("{}: it has other uses", account.describe()));
                continue;
            }
            let accessor = &account.token.accessor;
            let path =
                account.user.as_ref().map_or_else(|| TOKEN.path(accessor), |name| USER.path(name));
            plan.remove(account.describe(), path);
            plan.ids.tokens.push(accessor.clone());
        }
        for AclLink { id, name } in &self.objects.roles {
            plan.remove(format!("role {name}"), ROLE.path(id));
            plan.ids.roles.push(id.clone());
        }
        for AclLink { id, name } in &self.objects.policies {
            plan.remove(format!("policy {name}"), POLICY.path(id));
            plan.ids.policies.push(id.clone());
        }

        let foreign = self.objects.foreign.iter();
        plan.kept.extend(foreign.map(|it| format!("{it}: its permissions are not the team's")));
        let rules = self.binding_rules.iter();
        plan.kept
            .extend(rules.map(|it| format!("{it}: it would apply to a new team of this name")));
        plan
    }

    fn is_only_of_team(&self, Account { token, .. }: &Account) -> bool {
        self.objects.covers(&token.permissions) && token.accessor != ANONYMOUS_ACCESSOR.to_string()
    }

    /// Returns the moves of the tokens that lose the team's permissions, but stay.
    fn preview(&self, agent: &BlockingClient, plan: &DeletionPlan) -> EditPreview {
        let mut edits = Vec::new();
        for (word, kind, links) in
            [("role", &ROLE, &self.objects.roles), ("policy", &POLICY, &self.objects.policies)]
        {
            let deleted = links.iter().filter(|link| plan.removes(&kind.path(&link.id)));
            edits.extend(deleted.map(|link| moves::edit(word, &link.id, Value::Null)));
        }

        let deleted = self.accounts.iter().filter(|account| self.is_only_of_team(account));
        let deleted: BTreeSet<_> = deleted.map(|account| &account.token.accessor).collect();
        EditPreview::for_warning(agent, &edits).without_tokens(|it| deleted.contains(&it.accessor))
    }
}

impl DeletionPlan {
    /// Deletes everything. `entries` gets the steps that have succeeded, also if a later one fails.
    fn run(
        &self,
        agent: &BlockingClient,
        name: &str,
        query: &[(&str, &str)],
        entries: &mut Vec<UndoEntry>,
    ) -> CommandResult {
        let has_objects = self.ids != ObjectIds::default();
        if has_objects && self.removals.len() <= TeamRemoval::OBJECTS_MAX {
            match self.run_at_once(agent, name, query, entries) {
                Ok(()) => {
                    out::lines(self.removals.iter().map(|it| format!("Deleted {}", it.object)));
                    return Ok(());
                }
                // The agent or a server has an earlier release.
                Err(error) if error.is_refusal(StatusCode::NOT_FOUND) => {}
                Err(error) => return Err(format!("cannot delete the team {name}: {error}").into()),
            }
        }

        self.run_one_by_one(agent, name, query, entries)?;
        if has_objects {
            out::error(format!(
                "There is no undo for the users, roles, policies and tokens. That needs upgraded agents and \
                 servers, and at most {} objects",
                TeamRemoval::OBJECTS_MAX
            ));
        }
        Ok(())
    }

    /// Makes one entry of undo. From a secondary datacenter, it makes another one in the primary one.
    fn run_at_once(
        &self,
        agent: &BlockingClient,
        name: &str,
        query: &[(&str, &str)],
        entries: &mut Vec<UndoEntry>,
    ) -> ApiResult<()> {
        let replication: Value = agent.get("/v1/acl/replication", &[])?;
        let path = client::path("/v1/acl/team/delete", name);
        let send = |query: &[(&str, &str)]| {
            let body = json!(self.ids).to_string().into_bytes();
            agent.call(Method::PUT, &path, query, Some(body))?.accepted()
        };

        entries.push((None, send(query)?));
        match text(&replication, "SourceDatacenter") {
            "" => {}
            primary => {
                let response = send(&[query, &[("primary", "")]].concat())?;
                entries.push((Some(primary.to_owned()), response));
            }
        }
        Ok(())
    }

    fn run_one_by_one(
        &self,
        agent: &BlockingClient,
        name: &str,
        query: &[(&str, &str)],
        entries: &mut Vec<UndoEntry>,
    ) -> CommandResult {
        for Removal { object, path } in &self.removals {
            match agent.call(Method::DELETE, path, query, None).and_then(ApiResponse::accepted) {
                Ok(response) if *path == namespace_path(name) => entries.push((None, response)),
                // It may have gone with an earlier step.
                Err(error) if !error.is_refusal(StatusCode::NOT_FOUND) => {
                    return Err(format!("cannot delete the {object}: {error}").into());
                }
                _ => {}
            }
            out::line(format!("Deleted {object}"));
        }
        Ok(())
    }

    fn remove(&mut self, object: String, path: String) {
        self.removals.push(Removal { object, path });
    }

    fn removes(&self, path: &str) -> bool {
        self.removals.iter().any(|removal| removal.path == path)
    }

    fn print(&self) {
        if !self.removals.is_empty() {
            out::line("To delete:");
            out::lines(self.removals.iter().map(|removal| format!("  {}", removal.object)));
        }
        if !self.kept.is_empty() {
            out::line("To keep:");
            out::lines(self.kept.iter().map(|text| format!("  {text}")));
        }
    }
}

fn namespace_path(name: &str) -> String {
    client::namespace::path(name)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn facts() -> TeamFacts {
        let account = |user: Option<&str>, token: Value| Account {
            user: user.map(str::to_owned),
            token: serde_json::from_value(token).expect("a token"),
        };
        let app = json!([{"ID": "r", "Name": "mail-app"}]);
        let home = json!([{"ID": "p", "Name": "mail-home"}]);
        let anonymous = ANONYMOUS_ACCESSOR.to_string();

        TeamFacts {
            namespace: "mail".into(),
            exists: true,
            objects: TeamObjects {
                roles: vec![AclLink { id: "r".into(), name: "mail-app".into() }],
                policies: vec![AclLink { id: "p".into(), name: "mail-home".into() }],
                foreign: vec!["role mail-reader".into()],
            },
            accounts: vec![
                account(Some("app"), json!({"Roles": app, "Policies": home})),
                account(Some("ann"), json!({"Roles": [app[0], {"ID": "other"}]})),
                account(None, json!({"AccessorID": "1", "Roles": app})),
                account(None, json!({"AccessorID": "2", "Roles": app, "NodeIdentities": [{}]})),
                account(None, json!({"AccessorID": anonymous, "Roles": app})),
            ],
            ..TeamFacts::default()
        }
    }

    fn removed(plan: &DeletionPlan) -> Vec<&str> {
        plan.removals.iter().map(|removal| removal.object.as_str()).collect()
    }

    #[test]
    fn only_accounts_without_other_permissions_are_removed() {
        let plan = facts().plan();

        let wanted = ["namespace mail", "user app", "token 1", "role mail-app", "policy mail-home"];
        assert_eq!(removed(&plan), wanted);
        assert_eq!(plan.kept.len(), 4, "{:?}", plan.kept);
    }

    #[test]
    fn global_objects_stay_while_another_datacenter_may_need_them() {
        let dc2 = || vec!["dc2".to_owned()];
        for others in [
            OtherDatacenters { having: dc2(), silent: Vec::new() },
            OtherDatacenters { having: Vec::new(), silent: dc2() },
        ] {
            let plan = TeamFacts { others, ..facts() }.plan();
            assert_eq!(removed(&plan), ["namespace mail"]);
            assert!(plan.kept[0].contains("dc2"), "{:?}", plan.kept);
        }
    }
}
