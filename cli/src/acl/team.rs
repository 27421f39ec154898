//! `team create|delete|members|grant|revoke`.

use client::fields::text;
use client::{ApiResult, BlockingClient, parse};
use cmdline::escape::quoted;
use cmdline::flags::{Flag, Kind, ParsedArgs, flag};
use cmdline::{FORMAT, input, out, wants_json};
use model::DEFAULT_NAMESPACE;
use model::acl::{HomePolicy, TeamEdition, TeamRole};
use reqwest::Method;
use serde_json::{Value, json};

use super::accounts::{Account, AclReader, short_list};
use super::moves::{self, EditPreview};
use super::object::{POLICY, ROLE, USER};
use super::team_objects::{OtherDatacenters, TeamObjects, binding_rules};
use super::{Command, CommandResult, Failure, password, required, team_deletion};
use crate::namespace::name_and_meta;
use crate::session::{indented, only};

const MEMBERS: &str = "/v1/acl/members";
const NAMESPACE: &str = "/v1/namespace";

static OWNER: Flag = flag("user", Kind::Value, "Name of the owner, who is created if necessary.");
static MEMBER: Flag = flag("user", Kind::Value, "Name of an existing user.");
static MEMBER_ROLE: Flag =
    flag("role", Kind::Value, "reader, editor or publisher. With acl:write, also owner.");

pub(super) const COMMANDS: [Command; 5] = [
    Command {
        name: "team create",
        summary: "Gives a team its namespace, its roles, and its first user as owner.
The roles are NAME-owner, NAME-publisher, NAME-editor, NAME-reader and NAME-app, each with a policy
of the same name. The policy NAME-home makes it the default namespace of an account. The command creates
only what is missing, and changes no password. It gives outdated roles their current
permissions, and names the accounts that are left over from an earlier team.

    muster team create shop -user=ann",
        arguments: "<name>",
        flags: || vec![OWNER, password::FILE, moves::YES],
        client: true,
        run: create,
    },
    Command {
        name: "team delete",
        summary: "Deletes a team: its namespace with all data, its roles and its policies.
It also deletes the users and tokens that have no other permission. It first shows what it will delete,
and asks. While another datacenter has the namespace, or cannot be asked, it deletes only the namespace
of this datacenter.

    muster team delete shop",
        arguments: "<name>",
        flags: || vec![input::YES],
        client: true,
        run: |given| {
            let id = only(given, "NAME")?;
            let agent = connect(given)?;
            let name = agent.run(agent.namespace_for(id))?;
            team_deletion::delete(&agent, given, &name)
        },
    },
    Command {
        name: "team members",
        summary: "Lists the members of a team.",
        arguments: "<name>",
        flags: || vec![FORMAT],
        client: true,
        run: |given| {
            let agent = connect(given)?;
            let namespace = agent.run(agent.namespace_for(only(given, "NAME")?))?;
            send(given, &agent, &namespace, Method::GET, &[], None).map(drop)
        },
    },
    Command {
        name: "team grant",
        summary: "Lets a user read, edit or publish the files of a team.
The role replaces the one that the user had in this team. The team's owner needs no acl:write.

    muster team grant shop -user=bob -role=editor",
        arguments: "<name>",
        flags: || vec![MEMBER, MEMBER_ROLE, moves::YES, FORMAT],
        client: true,
        run: grant,
    },
    Command {
        name: "team revoke",
        summary: "Takes a user's role in a team away. Removing an owner needs acl:write.

    muster team revoke shop -user=bob",
        arguments: "<name>",
        flags: || vec![MEMBER, FORMAT],
        client: true,
        run: revoke,
    },
];

/// Returns a client without a namespace, because users and roles belong to none.
fn connect(given: &ParsedArgs) -> Result<BlockingClient, Failure> {
    let mut agent = BlockingClient::new(given)?;
    agent.leave_namespace();
    Ok(agent)
}

/// Sends a request about the members. Prints and returns those that the team has afterwards.
fn send(
    given: &ParsedArgs,
    agent: &BlockingClient,
    namespace: &str,
    method: Method,
    query: &[(&str, &str)],
    body: Option<&Value>,
) -> Result<Vec<Value>, Failure> {
    let is_json = wants_json(given)?;
    let path = client::path(MEMBERS, namespace);
    let answer = agent.ok(method, &path, query, body.map(|body| body.to_string().into_bytes()))?;
    let members: Vec<Value> = parse(&answer)?;
    if is_json {
        indented(&answer)?;
    } else {
        let row = |it: &Value| vec![text(it, "User").to_owned(), text(it, "Role").to_owned()];
        out::print_table(&["User", "Role"], members.iter().map(row).collect());
    }
    Ok(members)
}

fn grant(given: &ParsedArgs) -> CommandResult {
    let user = required(given, "user")?;
    let role = required(given, "role")?;
    let agent = connect(given)?;
    let namespace = agent.run(agent.namespace_for(only(given, "NAME")?))?;

    let preview = EditPreview::confirmed(&agent, given, member_edit(&namespace, user, role))?;
    let member = json!({"User": user, "Role": role});
    send(given, &agent, &namespace, Method::PUT, preview.query(), Some(&member))?;
    preview.warn();
    Ok(())
}

/// Describes the change of a user's role in a team. `role` is empty if the user leaves it.
fn member_edit(namespace: &str, user: &str, role: &str) -> Value {
    moves::edit("member", user, json!({"Namespace": namespace, "Role": role}))
}

fn revoke(given: &ParsedArgs) -> CommandResult {
    let user = required(given, "user")?;
    let agent = connect(given)?;
    let namespace = agent.run(agent.namespace_for(only(given, "NAME")?))?;

    let preview = EditPreview::for_warning(&agent, &[member_edit(&namespace, user, "")]);
    let query = [&[("user", user)], preview.query()].concat();
    let members = send(given, &agent, &namespace, Method::DELETE, &query, None)?;
    if members.iter().any(|it| text(it, "User").to_lowercase() == user.to_lowercase()) {
        return Err(format!("{user} is still an owner: removing one needs acl:write").into());
    }
    preview.warn();
    Ok(())
}

fn create(given: &ParsedArgs) -> CommandResult {
    let (id, user, agent) = (only(given, "NAME")?, required(given, "user")?, connect(given)?);
    let (name, meta) = name_and_meta(&agent, id)?;
    if name == DEFAULT_NAMESPACE {
        return Err("the namespace default has the agents, so it cannot belong to a team".into());
    }
    // Find all objections, and ask for the password, before the first change.
    let mut missing: Vec<(&str, Value)> = Vec::new();
    let is_new = find_replicated(&agent, &USER.path(user))?.is_none();
    let is_new_here = find(&agent, &client::path(NAMESPACE, &name))?.is_none();
    if is_new_here {
        missing.push((NAMESPACE, json!({"Name": name, "Meta": meta})));
    }
    let roles = TeamRole::ALL.into_iter().map(|role| StoredRole::read(&agent, role, &name));
    let roles = roles.collect::<Result<Vec<_>, _>>()?;
    let leftovers = leftovers(&agent, given, &name, user, is_new_here)?;
    if is_new {
        let new = json!({"Name": user, "Password": password::read(given, true)?});
        missing.insert(0, (USER.one, new));
    }
    for (path, object) in missing {
        create_object(&agent, path, &object)?;
    }
    roles.iter().try_for_each(|role| role.complete(&agent, given, &name))?;

    complete_home(&agent, HomePolicy { namespace: &name })?;

    let role = TeamRole::Owner.word();
    let preview = match is_new {
        true => EditPreview::default(),
        false => EditPreview::confirmed(&agent, given, member_edit(&name, user, role))?,
    };
    let owner = json!({"User": user, "Role": role}).to_string();
    agent.put(&client::path(MEMBERS, &name), preview.query(), Some(owner.into_bytes()))?;
    preview.warn();

    if !leftovers.is_empty() {
        out::error(format!(
            "warning: these already have roles or policies of {name}: {}. If they are left over from \
             an earlier team, take these away, or run muster team delete and begin again",
            short_list(&leftovers)
        ));
    }
    let (app, password) =
        (TeamRole::App.name(&name), if is_new { "" } else { ", and keeps the password" });
    let login = quoted(user);
    let next = format!(
        "{user} owns the namespace {name}{password}.

Next, create a login for the team's applications, and users for its people:
  muster acl user create -name={app} -role-name={app}
  muster acl user create -name=USER
{user} then gives them roles, in the web UI under Namespaces, or with:
  muster login -user={login} -token-sink-file=token
  muster team grant {name} -user=USER -role=editor -token-file=token"
    );
    out::lines(next.lines());
    Ok(())
}

/// Describes the accounts and binding rules that have the team's permissions before it is created.
///
/// There are none if the command only repeats or extends a team that `owner` has: the namespace exists
/// already, here or in another datacenter.
fn leftovers(
    agent: &BlockingClient,
    given: &ParsedArgs,
    namespace: &str,
    owner: &str,
    is_new_here: bool,
) -> Result<Vec<String>, Failure> {
    let reader = AclReader::new(agent);
    let accounts = TeamObjects::read(&reader, namespace)?.accounts(&reader)?;
    let is_owner = |account: &Account| {
        account.user.as_ref().is_some_and(|name| name.to_lowercase() == owner.to_lowercase())
    };
    let exists_elsewhere =
        || OtherDatacenters::ask(agent, given, namespace).is_ok_and(|it| !it.having.is_empty());
    if accounts.iter().any(is_owner) && (!is_new_here || exists_elsewhere()) {
        return Ok(Vec::new());
    }

    let others = accounts.iter().filter(|account| !is_owner(account)).map(Account::describe);
    Ok(others.chain(binding_rules(&reader, namespace)).collect())
}

/// Creates the policy with the team's mark if it is missing. Warns if another policy has its name.
fn complete_home(agent: &BlockingClient, home: HomePolicy<'_>) -> CommandResult {
    let name = home.name();
    if let Some(found) = find_replicated(agent, &format!("{}/name/{name}", POLICY.one))? {
        let is_teams = home.has_rules(text(&found, "Rules")) && is_empty(&found["Datacenters"]);
        if !is_teams {
            out::error(format!(
                "The policy {name} has other rules than the team's, and is left alone."
            ));
        }
        return Ok(());
    }

    let description = format!("Makes {} the default namespace of an account", home.namespace);
    let policy = json!({"Name": name, "Description": description, "Rules": home.rules()});
    Ok(create_object(agent, POLICY.one, &policy)?)
}

fn is_empty(list: &Value) -> bool {
    list.as_array().is_none_or(Vec::is_empty)
}

fn create_object(agent: &BlockingClient, path: &str, object: &Value) -> ApiResult<()> {
    agent.put(path, &[], Some(object.to_string().into_bytes()))?;
    let kind = path.rsplit('/').next().unwrap_or_default();
    out::line(format!("Created {kind} {}", text(object, "Name")));
    Ok(())
}

/// What exists of one role of a team.
struct StoredRole {
    role: TeamRole,
    policy: Option<(Value, TeamEdition)>,
    exists: bool,
}

impl StoredRole {
    /// Fails if the role or its policy exists with other permissions, which the team must not get by
    /// accident.
    fn read(agent: &BlockingClient, role: TeamRole, namespace: &str) -> Result<Self, Failure> {
        let name = role.name(namespace);
        let differs = |kind: &str| {
            Failure::from(format!(
                "the {kind} {name} exists with other permissions than the team needs: rename or \
                 delete it, and repeat this command"
            ))
        };

        let with_edition = |found: Value| {
            let edition = role.edition_of(namespace, text(&found, "Rules"));
            let edition = edition.filter(|_| is_empty(&found["Datacenters"]));
            edition.map(|edition| (found, edition)).ok_or_else(|| differs("policy"))
        };
        let policy = find_replicated(agent, &format!("{}/name/{name}", POLICY.one))?
            .map(with_edition)
            .transpose()?;

        let is_unchanged = |found: &Value| {
            let others = ["ServiceIdentities", "NodeIdentities", "TemplatedPolicies"];
            text(&found["Policies"][0], "Name").eq_ignore_ascii_case(&name)
                && found["Policies"][1].is_null()
                && others.into_iter().all(|field| is_empty(&found[field]))
        };
        match find_replicated(agent, &format!("{}/name/{name}", ROLE.one))? {
            Some(found) if !is_unchanged(&found) => Err(differs("role")),
            found => Ok(Self { role, policy, exists: found.is_some() }),
        }
    }

    /// Creates what is missing, and updates a policy of an earlier edition.
    fn complete(
        &self,
        agent: &BlockingClient,
        given: &ParsedArgs,
        namespace: &str,
    ) -> CommandResult {
        let name = self.role.name(namespace);
        let rules = self.role.rules(namespace, TeamEdition::CURRENT);
        let description = format!("For the {}s of the team {namespace}", self.role.word());

        match &self.policy {
            None => {
                let policy = json!({"Name": name, "Description": description, "Rules": rules});
                create_object(agent, POLICY.one, &policy)?;
            }
            Some((old, edition)) if *edition != TeamEdition::CURRENT => {
                let policy =
                    json!({"Name": old["Name"], "Description": old["Description"], "Rules": rules});
                let path = client::path(POLICY.one, text(old, "ID"));
                agent.put(&path, moves::query_of(given), Some(policy.to_string().into_bytes()))?;
                out::line(format!("Updated policy {name}"));
            }
            Some(_) => {}
        }

        if !self.exists {
            let policies = [json!({"Name": name})];
            let role = json!({"Name": name, "Description": description, "Policies": policies});
            create_object(agent, ROLE.one, &role)?;
        }
        Ok(())
    }
}

/// Reads an object, if it exists.
fn find(agent: &BlockingClient, path: &str) -> Result<Option<Value>, String> {
    agent.call(Method::GET, path, &[], None)?.found()?.map(parse).transpose()
}

/// Like [`find`], for an object of access control. A secondary datacenter may not have its copy yet, so
/// only the primary one knows that it is missing.
fn find_replicated(agent: &BlockingClient, path: &str) -> Result<Option<Value>, String> {
    if let Some(copy) = find(agent, path)? {
        return Ok(Some(copy));
    }

    let replication: Value = agent.get("/v1/acl/replication", &[])?;
    match text(&replication, "SourceDatacenter") {
        "" => Ok(None),
        primary => find(&agent.in_datacenter(primary), path),
    }
}
