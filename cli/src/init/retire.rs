//! `init -retire`: deletes the tokens and policies that a datacenter was given. It finds them in the
//! running cluster, because the datacenter's directory may be lost with it.

use std::collections::BTreeSet;
use std::time::Duration;

use client::{ApiResult, BlockingClient};
use cmdline::{CommandResult, out};
use reqwest::Method;
use serde_json::Value;

use super::directory::ClusterDirectory;
use super::features::AdapterPort;
use super::probe::{self, ServerReaction};
use super::{folders, promotion, steps};

/// Time limit for reading one list.
const LIST_MAX: Duration = Duration::from_secs(30);

pub(super) fn run(
    name: &str,
    directory: &ClusterDirectory<'_>,
    adapters: &[AdapterPort],
) -> CommandResult {
    let name = &name.trim().to_ascii_lowercase();
    let mut plan = promotion::current_plan(directory, adapters)?;
    let primary = plan.primary_name().to_owned();
    if *name == primary {
        return Err(format!(
            "{name} is the primary datacenter; first run \"muster operator primary promote\" in another one"
        )
        .into());
    }
    if !plan.is_primary() {
        return Err(
            format!("name the directory of the primary datacenter {primary} with -dir").into()
        );
    }

    let reactions = probe::ask(&plan.https_addresses(), directory, None)?;
    let accepting = reactions.iter().find(|(_, reaction)| *reaction == ServerReaction::Accepts);
    let (address, _) = accepting.ok_or_else(|| {
        format!("no server of {primary} accepts the management token, so nothing was changed")
    })?;
    let server = directory.client_for(*address)?;
    let members = promotion::wan_members(*address, directory)?;
    let retired = members.iter().filter(|member| member.tag("dc") == name);
    let retired: Vec<&str> = retired.map(|member| member.name.as_str()).collect();

    let has_deleted = delete_given_objects(&server, name)?;
    let was_known = plan.datacenters.others.remove(name).is_some();
    if !has_deleted && !was_known && retired.is_empty() {
        return Err(format!("there is no datacenter named {name:?}, and no token of one").into());
    }
    folders::write_description(directory.path, &plan)?;

    let mut remaining: BTreeSet<&str> = members.iter().map(|member| member.tag("dc")).collect();
    remaining.insert(&primary);
    remaining.remove(name.as_str());
    for datacenter in remaining {
        if let Err(error) = print_failovers(&server, datacenter, name) {
            out::error(format!("warning: cannot check the failovers of {datacenter}: {error}"));
        }
    }

    let dir = directory.path.to_string_lossy();
    out::lines(steps::after_retirement(&dir, name, &retired).lines());
    Ok(())
}

/// Returns whether there was anything to delete.
fn delete_given_objects(server: &BlockingClient, name: &str) -> ApiResult<bool> {
    let tokens = list(server, "/v1/acl/tokens", &[("consistent", "")])?;
    let tokens = given_tokens(&tokens, name);
    for token in &tokens {
        let path = client::path("/v1/acl/token", text(&token["AccessorID"]));
        server.ok(Method::DELETE, &path, &[], None)?;
        out::line(format!("Deleted the token {}", token["Description"]));
    }

    let names = [format!("client-agents-{name}"), format!("replication-{name}")];
    let mut policies = list(server, "/v1/acl/policies", &[("consistent", "")])?;
    policies.retain(|policy| names.iter().any(|name| policy["Name"] == *name));
    for policy in &policies {
        server.ok(
            Method::DELETE,
            &client::path("/v1/acl/policy", text(&policy["ID"])),
            &[],
            None,
        )?;
        out::line(format!("Deleted the policy {}", policy["Name"]));
    }
    Ok(!tokens.is_empty() || !policies.is_empty())
}

/// Returns the tokens that `init` or a handover has created for a datacenter, also replaced ones.
///
/// The descriptions of the first datacenter lack its name, so its token for DNS is known only through
/// the others. That token comes first, which lets a second attempt finish an interrupted one.
fn given_tokens<'a>(tokens: &'a [Value], name: &str) -> Vec<&'a Value> {
    let policy = format!("client-agents-{name}");
    let is_of_agent = |token: &Value, purpose: &str| match purpose.strip_prefix("agent of ") {
        Some(node) => items(&token["NodeIdentities"])
            .any(|identity| identity["NodeName"] == node && identity["Datacenter"] == name),
        None => {
            purpose == "client agents" && items(&token["Policies"]).any(|it| it["Name"] == policy)
        }
    };
    let is_for_dns = |token: &Value, purpose: &str| {
        purpose == "DNS"
            && items(&token["TemplatedPolicies"]).any(|it| it["TemplateName"] == "builtin/dns")
    };
    let is_first = tokens.iter().any(|token| is_of_agent(token, text(&token["Description"])));

    let suffix = format!(" in {name}");
    let is_given = |token: &&Value| {
        let description = text(&token["Description"]);
        match description.strip_suffix(&suffix) {
            Some("replication") => true,
            Some(purpose) => is_of_agent(token, purpose) || is_for_dns(token, purpose),
            None => is_of_agent(token, description) || is_first && is_for_dns(token, description),
        }
    };
    let mut given: Vec<&Value> = tokens.iter().filter(is_given).collect();
    given.sort_by_key(|token| token["Description"] != "DNS");
    given
}

/// Prints the prepared queries and traffic rules of a datacenter that name the `retired` one.
fn print_failovers(server: &BlockingClient, datacenter: &str, retired: &str) -> ApiResult<()> {
    let mut server = server.in_datacenter(datacenter);
    server.leave_namespace();
    for namespace in list(&server, "/v1/namespaces", &[])? {
        let namespace = text(&namespace["Name"]);
        let print = |what: &str, name: &Value| {
            out::line(format!(
                "Change the {what} {name} in {datacenter}, namespace {namespace}: {retired} is still a target."
            ));
        };

        for query in list(&server, "/v1/query", &[("ns", namespace)])? {
            let failover = &query["Service"]["Failover"];
            if names(failover, items(&failover["Targets"]), retired) {
                print("prepared query", &query[if query["Name"] == "" { "ID" } else { "Name" }]);
            }
        }
        for rules in list(&server, "/v1/traffic/rules", &[("ns", namespace)])? {
            let groups = items(&rules["Routes"]).flat_map(|route| items(&route["To"]));
            if names(&rules["Failover"], groups, retired) {
                print("traffic rules of", &rules["Service"]);
            }
        }
    }
    Ok(())
}

/// Whether a failover or one of these targets names a datacenter.
fn names<'a>(failover: &'a Value, targets: impl Iterator<Item = &'a Value>, name: &str) -> bool {
    let mut named = items(&failover["Datacenters"]).chain(targets.map(|it| &it["Datacenter"]));
    named.any(|it| text(it).eq_ignore_ascii_case(name))
}

fn list(server: &BlockingClient, path: &str, query: &[(&str, &str)]) -> ApiResult<Vec<Value>> {
    server.run(server.request(Method::GET, path).query(query).within(LIST_MAX))?.list()
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::super::cluster::{ClusterPlan, PlannedToken};
    use super::*;

    #[test]
    fn only_the_tokens_of_the_datacenter_are_chosen() {
        let plan = |name| ClusterPlan::new(name, &["10.0.0.1".to_owned()]).expect("valid");
        let replication_token = Some(PlannedToken::random());
        let second = ClusterPlan { is_first: false, replication_token, ..plan("dc2") };
        let mut tokens = [plan("dc1").acl_setup().tokens, second.acl_setup().tokens].concat();
        let further =
            ["replication in dc1", "backups in dc1", "DNS in dc2", "agent of a in dc2", "DNS"];
        tokens.extend(further.map(|description| json!({"Description": description})));

        let chosen = |name| -> Vec<&str> {
            given_tokens(&tokens, name).iter().map(|token| text(&token["Description"])).collect()
        };
        assert_eq!(
            chosen("dc1"),
            ["DNS", "agent of server-1", "client agents", "replication in dc1"]
        );
        assert_eq!(
            chosen("dc2"),
            [
                "agent of server-1 in dc2",
                "client agents in dc2",
                "DNS in dc2",
                "replication in dc2"
            ]
        );
        assert_eq!(chosen("dc"), [""; 0]);
    }
}
