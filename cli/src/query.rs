//! `query list|get|put|delete|execute|explain`: prepared queries. Consul has no such commands.

use std::collections::BTreeMap;
use std::path::Path;

use client::health::HealthEntry;
use client::{BlockingClient, parse};
use cmdline::flags::{self, Flag, Kind, ParsedArgs, flag};
use cmdline::{
    Command, CommandResult, FORMAT, Failure, config_file, no_arguments, out, wants_json,
};
use reqwest::Method;
use serde::Deserialize;
use serde_json::{Map, Value, json};

use super::kv::value_argument;
use super::session::{indented, only, or_hyphen};
use crate::unmatched;

static PUT: &[Flag] = &[
    flag("name", Kind::Value, "Name of the query."),
    flag("service", Kind::Value, "Service whose instances the query returns."),
    flag("tag", Kind::List, "Tag that the instances must have; with ! in front: must not have."),
    flag("only-passing", Kind::Bool, "Leave out instances in warning state, too."),
    flag(
        "near",
        Kind::Value,
        "Sort by distance from this node. _agent: the node of the agent that is asked.",
    ),
    flag(
        "nearest",
        Kind::Value,
        "If there is no healthy instance, try this number of other datacenters, nearest first.",
    ),
    flag(
        "failover",
        Kind::List,
        "Datacenter to try if there is still no healthy instance. Tried in the order given.",
    ),
    flag(
        "min-healthy",
        Kind::Value,
        "Add other datacenters while less than this share of the local instances is healthy, such as 0.5.",
    ),
    flag(
        "min-instances",
        Kind::Value,
        "Add other datacenters while there are fewer healthy instances than this.",
    ),
    flag("ttl", Kind::Value, "TTL of DNS responses, such as 10s. Default: the agent's setting."),
];
static EXECUTE: &[Flag] = &[
    flag("connect", Kind::Bool, "Return the mesh-capable instances of the service."),
    flag("limit", Kind::Value, "Maximum number of instances."),
    flag("near", Kind::Value, "Sort by distance from this node, whatever the query says."),
];

pub(super) const COMMANDS: [Command; 6] = [
    Command {
        name: "query list",
        summary: "Lists the prepared queries.",
        arguments: "",
        flags: || vec![FORMAT],
        client: true,
        run: list,
    },
    Command {
        name: "query get",
        summary: "Prints the definition of a prepared query as JSON.
Change it and write it back with query put.",
        arguments: "<id or name>",
        flags: Vec::new,
        client: true,
        run: get,
    },
    Command {
        name: "query put",
        summary: "Creates or replaces a prepared query and prints its id.
A query with the same id or name is replaced. Give the query by flags, or its whole definition as
JSON: as an argument, @file, or - for stdin. A list of definitions writes all of them.

    muster query put -name=web -service=web -tag=v2 -nearest=2
    muster query put @web.json",
        arguments: "[<definition>]",
        flags: || PUT.to_vec(),
        client: true,
        run: put,
    },
    Command {
        name: "query delete",
        summary: "Deletes a prepared query.",
        arguments: "<id or name>",
        flags: Vec::new,
        client: true,
        run: delete,
    },
    Command {
        name: "query execute",
        summary: "Runs a prepared query and lists the instances that it finds.
Fails if there is none.

    muster query execute -limit=1 web",
        arguments: "<id or name>",
        flags: || [EXECUTE, &[FORMAT]].concat(),
        client: true,
        run: execute,
    },
    Command {
        name: "query explain",
        summary: "Prints the definition that query execute uses for a name, as JSON.
If a template matches the name, its expressions are replaced.",
        arguments: "<id or name>",
        flags: Vec::new,
        client: true,
        run: explain,
    },
];

/// Returns the only argument, the id or name of a query.
fn query_argument(given: &ParsedArgs) -> Result<&str, Failure> {
    only(given, "ID or NAME")
}

fn print_json(value: &Value) -> CommandResult {
    indented(value.to_string().as_bytes())
}

/// Returns a field of a definition. As in the agent, the case of its name does not matter.
fn field<'a>(definition: &'a Value, name: &str) -> &'a Value {
    let fields = definition.as_object().into_iter().flatten();
    let mut found = fields.filter(|(key, _)| key.eq_ignore_ascii_case(name));
    found.next_back().map_or(&Value::Null, |(_, value)| value)
}

/// Returns a text field of a definition, or an empty text if the field is missing.
fn text<'a>(definition: &'a Value, name: &str) -> &'a str {
    field(definition, name).as_str().unwrap_or("")
}

/// Whether a text field has this value. Ids and names are compared regardless of case.
fn is(definition: &Value, name: &str, value: &str) -> bool {
    text(definition, name).to_lowercase() == value.to_lowercase()
}

fn definitions(agent: &BlockingClient) -> Result<Vec<Value>, String> {
    Ok(agent.get("/v1/query", &[])?)
}

/// Returns the query with this id or name. An id takes precedence over a name.
fn find(agent: &BlockingClient, query: &str) -> Result<Value, Failure> {
    let mut all = definitions(agent)?;
    let with = |name: &str| all.iter().position(|definition| is(definition, name, query));
    match with("ID").or_else(|| with("Name")) {
        Some(at) => Ok(all.swap_remove(at)),
        None => Err(format!("there is no prepared query with the id or name \"{query}\"").into()),
    }
}

fn list(given: &ParsedArgs) -> CommandResult {
    no_arguments(given)?;
    let json = wants_json(given)?;
    let all: Vec<Value> =
        BlockingClient::new(given)?.list(&[("query", "")], "/v1/query", &[])?.json()?;
    if json {
        return print_json(&all.into());
    }
    if all.is_empty() {
        return Ok(());
    }
    let head = ["ID", "Name", "Type", "Service"];
    let rows = all.iter().map(|definition| {
        let kind = match text(&definition["Template"], "Type") {
            "" => "query",
            _ => "template",
        };
        vec![
            text(definition, "ID").to_owned(),
            or_hyphen(text(definition, "Name").to_owned()),
            kind.to_owned(),
            text(&definition["Service"], "Service").to_owned(),
        ]
    });
    out::print_table(&head, rows.collect());
    Ok(())
}

fn get(given: &ParsedArgs) -> CommandResult {
    let query = query_argument(given)?;
    print_json(&find(&BlockingClient::new(given)?, query)?)
}

fn put(given: &ParsedArgs) -> CommandResult {
    let definitions = match given.rest.as_slice() {
        [] => vec![from_flags(given)?],
        [_] if PUT.iter().any(|flag| given.get(flag.name).is_some()) => {
            return Err("give the query either by flags or as a definition".into());
        }
        [argument] => from_argument(argument)?,
        _ => return Err("Too many arguments: quote the definition".into()),
    };
    let agent = BlockingClient::new(given)?;
    let several = definitions.len() > 1;
    let mut known = KnownQueries::read(&agent)?;
    for definition in &definitions {
        let name = text(definition, "Name");
        let id = write(&agent, &mut known, definition.clone()).map_err(|error| match several {
            true => format!("query \"{name}\": {error}"),
            false => error,
        })?;
        out::line(id);
    }
    warn_of_unmatched(&agent, &definitions);
    Ok(())
}

/// Warns of the services and datacenters in the definitions that do not exist.
fn warn_of_unmatched(agent: &BlockingClient, definitions: &[Value]) {
    let (mut local, mut anywhere, mut datacenters) = (Vec::new(), Vec::new(), Vec::new());
    for selection in definitions.iter().map(|definition| field(definition, "Service")) {
        let failover = field(selection, "Failover");
        let list = |name: &str| field(failover, name).as_array().into_iter().flatten();
        let before = datacenters.len();
        datacenters.extend(list("Datacenters").filter_map(Value::as_str));
        datacenters.extend(list("Targets").map(|target| text(target, "Datacenter")));
        // With a failover, the service may exist only in other datacenters.
        let fails_over =
            datacenters.len() > before || field(failover, "NearestN").as_u64() > Some(0);
        let services = if fails_over { &mut anywhere } else { &mut local };
        services.push(text(selection, "Service"));
    }
    // The names in templates are not known yet.
    for names in [&mut local, &mut anywhere, &mut datacenters] {
        names.retain(|name| !name.is_empty() && !name.contains("${"));
    }
    unmatched::services(agent, &local);
    unmatched::mistyped_services(agent, &anywhere);
    unmatched::datacenters(agent, &datacenters);
}

/// Parses a definition, or a list of them, as `query list -format=json` and the agent's API print
/// it.
fn from_argument(argument: &str) -> Result<Vec<Value>, Failure> {
    let bytes = value_argument(Some(argument))?;
    match config_file::text::decode(&bytes).and_then(|text| config_file::text::parse(&text)) {
        Ok(Value::Array(definitions)) => Ok(definitions),
        Ok(definition) => Ok(vec![definition]),
        Err(_) if Path::new(argument).is_file() => {
            Err(format!("write @{argument} to read the definition from this file").into())
        }
        Err(error) => Err(format!("the definition is not JSON: {error}").into()),
    }
}

/// Ids and names of the existing queries, in lower case. They are read only once, even if the
/// command writes many definitions.
#[derive(Debug, Default)]
struct KnownQueries {
    /// The [`unique_name`] of each query, by its id.
    names: BTreeMap<String, Option<String>>,
    /// Id of each query that has such a name, by that name.
    ids: BTreeMap<String, String>,
}

impl KnownQueries {
    fn read(agent: &BlockingClient) -> Result<Self, String> {
        Ok(Self::new(&definitions(agent)?))
    }

    fn new(definitions: &[Value]) -> Self {
        let mut known = Self::default();
        for definition in definitions {
            known.insert(text(definition, "ID"), unique_name(definition));
        }
        known
    }

    /// Adds a query, or changes the name of a known one.
    fn insert(&mut self, id: &str, name: Option<String>) {
        let id = id.to_lowercase();
        if let Some(Some(old)) = self.names.insert(id.clone(), name.clone()) {
            self.ids.remove(&old);
        }
        if let Some(name) = name {
            self.ids.insert(name, id);
        }
    }

    /// Returns the id of the query that a definition replaces: the one with the same id, or else
    /// the one with the same name.
    fn replaced_by(&self, definition: &Value) -> Option<String> {
        let id = text(definition, "ID").to_lowercase();
        if self.names.contains_key(&id) {
            return Some(id);
        }
        self.ids.get(&unique_name(definition)?).cloned()
    }
}

/// Returns the name of a query in lower case, if no other query can have it. Many plain queries can have the
/// empty name, but only one template.
fn unique_name(definition: &Value) -> Option<String> {
    let name = text(definition, "Name");
    let is_template = !text(field(definition, "Template"), "Type").is_empty();
    (is_template || !name.is_empty()).then(|| name.to_lowercase())
}

/// Creates a query, or replaces the one with the same id or name. Returns its id.
fn write(
    agent: &BlockingClient,
    known: &mut KnownQueries,
    mut definition: Value,
) -> Result<String, String> {
    let name = unique_name(&definition);
    let replaced = known.replaced_by(&definition);
    if let Some(fields) = definition.as_object_mut() {
        // Remove the id, because the definition may come from another cluster.
        fields.retain(|key, _| !key.eq_ignore_ascii_case("ID"));
    }
    let body = Some(definition.to_string().into_bytes());
    let id = match replaced {
        Some(id) => {
            agent.put(&client::path("/v1/query", &id), &[], body)?;
            id
        }
        None => client::created_id(&agent.ok(Method::POST, "/v1/query", &[], body)?)?,
    };
    known.insert(&id, name);
    Ok(id)
}

/// Returns the definition that the flags describe.
fn from_flags(given: &ParsedArgs) -> Result<Value, Failure> {
    let (Some(name), Some(service)) = (given.get("name"), given.get("service")) else {
        return Err("give -name and -service, or a definition".into());
    };
    if service.contains("${") {
        out::error(
            "warning: only a template replaces ${…}, and flags make an ordinary query; see \
             muster docs using/prepared-queries#templates",
        );
    }

    let mut selection = Map::new();
    selection.insert("Service".to_owned(), json!(service));
    selection.insert("OnlyPassing".to_owned(), json!(given.is("only-passing")));
    if let Some(near) = given.get("near") {
        selection.insert("Near".to_owned(), json!(near));
    }
    if !given.list("tag").is_empty() {
        selection.insert("Tags".to_owned(), json!(given.list("tag")));
    }
    if let Some(failover) = failover_from_flags(given)? {
        selection.insert("Failover".to_owned(), failover);
    }
    let ttl = given.get("ttl").unwrap_or("");
    Ok(json!({"Name": name, "Service": selection, "DNS": {"TTL": ttl}}))
}

fn failover_from_flags(given: &ParsedArgs) -> Result<Option<Value>, Failure> {
    let nearest = given.number("nearest")?.unwrap_or(0);
    let datacenters = given.list("failover");
    let mut failover = json!({"NearestN": nearest, "Datacenters": datacenters});

    let share = given.get("min-healthy");
    if let Some(text) = share {
        let share = text.parse::<f64>().ok().filter(|share| (0.0..=1.0).contains(share));
        let wrong = || flags::invalid(text, "min-healthy", "must be a number from 0 to 1");
        failover["MinHealthy"] = json!(share.ok_or_else(wrong)?);
    }
    let count = given.number("min-instances")?;
    if let Some(count) = count {
        failover["MinInstances"] = json!(count);
    }

    let has_targets = nearest > 0 || !datacenters.is_empty();
    if !has_targets && (share.is_some() || count.is_some()) {
        return Err("-min-healthy and -min-instances need -failover or -nearest".into());
    }
    Ok(has_targets.then_some(failover))
}

fn delete(given: &ParsedArgs) -> CommandResult {
    let query = query_argument(given)?;
    let agent = BlockingClient::new(given)?;
    let found = find(&agent, query)?;
    let path = client::path("/v1/query", text(&found, "ID"));
    agent.ok(Method::DELETE, &path, &[], None)?;
    out::line(format!("Deleted prepared query: {query}"));
    Ok(())
}

/// Lets the agent run an operation of a query, such as `execute`. Returns the body of the response.
fn ask(
    agent: &BlockingClient,
    query: &str,
    operation: &str,
    parameters: &[(&str, &str)],
) -> Result<Vec<u8>, Failure> {
    let path = client::path("/v1/query", &format!("{query}/{operation}"));
    let answer = agent.call(Method::GET, &path, parameters, None)?;
    let body = answer.found()?.ok_or_else(|| format!("no prepared query matches \"{query}\""))?;
    Ok(body.to_vec())
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Outcome {
    service: String,
    nodes: Vec<HealthEntry>,
    datacenter: String,
    failovers: u32,
}

fn execute(given: &ParsedArgs) -> CommandResult {
    let query = query_argument(given)?;
    let json = wants_json(given)?;
    let limit = given.number("limit")?.unwrap_or(0).to_string();
    let connect = given.is("connect").to_string();
    let near = given.get("near").unwrap_or("");
    let parameters = [("limit", &*limit), ("connect", &*connect), ("near", near)];
    let answer = ask(&BlockingClient::new(given)?, query, "execute", &parameters)?;
    if json {
        return indented(&answer);
    }
    let outcome: Outcome = parse(&answer)?;
    if outcome.nodes.is_empty() {
        let others = match outcome.failovers {
            0 => String::new(),
            1 => ", nor in 1 other datacenter".to_owned(),
            number => format!(", nor in {number} other datacenters"),
        };
        return Err(format!("found no healthy instance of \"{}\"{others}", outcome.service).into());
    }
    let head = ["Node", "Service ID", "Address", "Port", "DC"];
    let rows = outcome.nodes.into_iter().map(|HealthEntry { node, service, .. }| {
        let address = service.host(&node);
        let port = service.port.to_string();
        // A result can have instances of several datacenters.
        let datacenter =
            if node.datacenter.is_empty() { &*outcome.datacenter } else { &node.datacenter };
        [&*node.name, &service.id, address, &port, datacenter].map(str::to_owned).into()
    });
    out::print_table(&head, rows.collect());
    Ok(())
}

fn explain(given: &ParsedArgs) -> CommandResult {
    let query = query_argument(given)?;
    let answer: Value = parse(&ask(&BlockingClient::new(given)?, query, "explain", &[])?)?;
    print_json(&answer["Query"])
}

#[cfg(test)]
mod tests {
    use super::*;

    fn given(args: &[&str]) -> ParsedArgs {
        let args: Vec<String> = args.iter().map(|arg| (*arg).to_owned()).collect();
        cmdline::flags::parse(&[PUT], &args).expect("flags")
    }

    #[test]
    fn flags_describe_a_query() {
        let args = ["-name=a", "-service=web", "-tag=v2", "-tag=!old", "-nearest=2", "-ttl=5s"];
        assert_eq!(
            from_flags(&given(&args)).expect("valid"),
            json!({
                "Name": "a",
                "Service": {"Service": "web", "OnlyPassing": false, "Tags": ["v2", "!old"],
                    "Failover": {"NearestN": 2, "Datacenters": []}},
                "DNS": {"TTL": "5s"}})
        );
        assert!(from_flags(&given(&["-service=web"])).is_err());
    }

    #[test]
    fn a_definition_replaces_the_query_with_its_id_or_name() {
        let existing = [json!({"ID": "a1", "Name": "Web"}), json!({"ID": "b2", "Name": ""})];
        let mut known = KnownQueries::new(&existing);
        for (definition, replaced) in [
            (json!({"ID": "A1", "Name": "db"}), Some("a1")),
            (json!({"id": "c3", "name": "wEB"}), Some("a1")),
            (json!({"ID": "b2", "Name": "web"}), Some("b2")),
            (json!({"Name": "db"}), None),
            (json!({"ID": "", "Name": ""}), None),
        ] {
            assert_eq!(known.replaced_by(&definition).as_deref(), replaced, "{definition}");
        }
        // Queries that were written after the list was read are found too, by their new names.
        known.insert("a1", Some("db".into()));
        known.insert("c3", Some("web".into()));
        assert_eq!(known.replaced_by(&json!({"Name": "DB"})).as_deref(), Some("a1"));
        assert_eq!(known.replaced_by(&json!({"Name": "web"})).as_deref(), Some("c3"));
    }

    #[test]
    fn fields_are_found_regardless_of_case() {
        let definition = json!({"id": "1", "Name": 5});
        assert_eq!((text(&definition, "ID"), text(&definition, "Name")), ("1", ""));
        assert_eq!((text(&definition, "Token"), text(&json!(null), "ID")), ("", ""));
    }
}
