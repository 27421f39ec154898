//! `services`: registers services with the agent and deregisters them.

mod check;
mod lease;

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use agent::definition::{self, DefinitionRemark, ServiceDefinition};
use client::BlockingClient;
use client::identity::TargetAgent;
use cmdline::flags::{Flag, Kind, ParsedArgs, flag};
use cmdline::{Command, CommandResult, input, out};
use model::text::network::HostPort;
use serde_json::{Map, Value, json};

use crate::config;

static REGISTER: &[Flag] = &[
    flag("id", Kind::Value, "Id of the service. Default: its name."),
    flag("name", Kind::Value, "Name of the service."),
    flag("address", Kind::Value, "Address. Default: the node's."),
    flag("port", Kind::Value, "Port."),
    flag("socket", Kind::Value, "Path of a Unix socket."),
    flag("meta", Kind::List, "Metadata, key=value."),
    flag("tag", Kind::List, "Tag."),
    flag("tagged-address", Kind::List, "Further address, name=address:port."),
    flag("kind", Kind::Value, "Kind of service."),
    flag(
        "check-http",
        Kind::Value,
        "Health check: URL that the agent requests. A status of 2xx passes.",
    ),
    flag(
        "check-tcp",
        Kind::Value,
        "Health check: host:port to which the agent connects. Not with -check-http.",
    ),
    flag(
        "check-interval",
        Kind::Value,
        "Time between two runs of the check, at least 1s. Default 10s.",
    ),
    flag(
        "lease",
        Kind::Value,
        "For a machine without an agent: keep the service in the catalog until this command is stopped. After a crash, the service disappears within this time, 1s to 24h. Needs -address.",
    ),
    flag("node", Kind::Value, "With -lease: name of this machine. Default: its host name."),
];
static DEREGISTER: &[Flag] = &[flag("id", Kind::Value, "Id of the service.")];

pub(super) const COMMANDS: [Command; 2] = [
    Command {
        name: "services register",
        summary: "Registers services with the agent, from JSON files or from flags.
A service from a file gets the checks that the files have for it, and loses all others.

    muster services register -name=web -port=80
    muster services register -name=web -port=80 -check-http=http://127.0.0.1/health
    muster services register -name=db -address=10.0.0.9 -lease=30s -http-addr=10.0.0.1:8500",
        arguments: "[<file or directory>…]",
        flags: || REGISTER.to_vec(),
        client: true,
        run: register,
    },
    Command {
        name: "services deregister",
        summary: "Deregisters services from the agent, named by files or by -id.",
        arguments: "[<file or directory>…]",
        flags: || DEREGISTER.to_vec(),
        client: true,
        run: deregister,
    },
];

fn register(given: &ParsedArgs) -> CommandResult {
    let mut origins = BTreeMap::new();
    let services = if given.rest.is_empty() {
        let mut warnings = Vec::new();
        let read = definition::file_service(&from_flags(given)?, &mut warnings);
        // A `Remark` names a key of a definition file. The flag for this key has the same name, so
        // the message can name the flag.
        let told = |remark: DefinitionRemark| match remark.pointer.trim_start_matches('/') {
            "" => remark.text,
            flag => format!("{flag}: {}", remark.text),
        };
        warnings.into_iter().map(told).for_each(out::error);
        let service = read.map_err(told)?;
        definition::tag_warning(&service.service.tags).into_iter().for_each(out::error);
        vec![service]
    } else if given.get("name").is_some() || given.get("id").is_some() {
        return Err("give services either as files or by flags".into());
    } else if let Some(name) = check::given_flag(given) {
        refuse_names(&given.rest, "name")?;
        return Err(format!("-{name} does not apply to files; put the check into the file").into());
    } else {
        refuse_names(&given.rest, "name")?;
        from_files(&given.rest, &mut origins)?
    };

    if let Some(ttl) = given.get("lease") {
        return lease::run(given, ttl, &services);
    }
    if given.get("node").is_some() {
        return Err("-node needs -lease: the agent registers services on its own node".into());
    }

    let agent = TargetAgent::First.connect(given)?;
    let query: &[_] =
        if given.rest.is_empty() { &[] } else { &[("replace-existing-checks", "true")] };
    for service in services {
        let body = service.to_api_body().to_string().into_bytes();
        agent.put("/v1/agent/service/register", query, Some(body)).map_err(|error| {
            let error = with_advice(error.into());
            match origins.get(&*service.service.id) {
                Some(origin) => format!("{origin}: {error}"),
                None => error,
            }
        })?;
        out::line(format!("Registered service: {}", service.service.name));
    }
    Ok(())
}

/// Adds the safe way to Consul's error about command checks, which names only the dangerous setting.
fn with_advice(error: String) -> String {
    if !error.contains("'enable_script_checks'") {
        return error;
    }
    format!(
        "{error}. That lets every caller run programs; it is safer to put the file into the agent's \
         configuration directory, see muster docs using/checks#command-checks"
    )
}

fn deregister(given: &ParsedArgs) -> CommandResult {
    let mut agent = TargetAgent::First.connect(given)?;
    let of_flag = agent.named_namespace().map(str::to_owned);
    // Each id comes with the namespace that its file names.
    let ids: BTreeSet<(String, Option<String>)> = match (given.get("id"), given.rest.as_slice()) {
        (Some(id), []) => [(id.to_owned(), None)].into(),
        // Deregistering needs only the id, so ignore other mistakes in the definition.
        (None, files) if !files.is_empty() => {
            refuse_names(files, "id")?;
            let tree = config::services(files)?;
            let ids = tree.blocks("services").iter().map(|block| {
                let namespace = definition::file_service_namespace(block.value());
                (definition::file_service_id(block.value()), namespace.map(str::to_owned))
            });
            ids.collect()
        }
        _ => return Err("give services either as files or by -id".into()),
    };
    for (id, namespace) in ids {
        match namespace.as_ref().or(of_flag.as_ref()) {
            Some(namespace) => agent.enter_namespace(namespace),
            None => agent.leave_namespace(),
        }

        let path = client::path("/v1/agent/service/deregister", &id);
        agent.put(&path, &[], None).map_err(|error| {
            let is_unknown = error.is_refusal(reqwest::StatusCode::NOT_FOUND);
            match is_unknown.then(|| node_with_service(&agent, &id)).flatten() {
                Some(node) => format!(
                    "{error}; the node {node} has it, so run this command at its agent, or else \
                     deregister it at /v1/catalog/deregister"
                ),
                None => error.to_string(),
            }
        })?;
        out::line(format!("Deregistered service: {id}"));
    }
    Ok(())
}

/// Returns a node that has a service with this id in the catalog.
fn node_with_service(agent: &BlockingClient, id: &str) -> Option<String> {
    let filter = format!("ServiceID == {}", serde_json::Value::from(id));
    let query = [("filter", filter.as_str())];
    let services = agent.read(agent.services().query(&query)).ok()?;
    let instances = agent.read(agent.service_nodes(services.keys().next()?).query(&query)).ok()?;
    Some(instances.first()?.node.name.to_string())
}

/// Fails if an argument is no file, and looks like the value of `flag`.
fn refuse_names(arguments: &[String], flag: &str) -> Result<(), String> {
    arguments.iter().try_for_each(|argument| {
        input::refuse_at_sign(argument)?;
        let is_path = argument.contains(std::path::is_separator)
            || [".json", ".hcl"].iter().any(|end| argument.ends_with(end));
        match is_path || Path::new(argument).exists() {
            true => Ok(()),
            false => Err(format!("there is no file {argument}; did you mean -{flag}={argument}?")),
        }
    })
}

/// Reads services and their checks from files and directories as the agent does. All files are read
/// before the first service is registered. Adds the file and line of each service to `origins`, by
/// its id.
fn from_files(
    paths: &[String],
    origins: &mut BTreeMap<String, String>,
) -> Result<Vec<ServiceDefinition>, String> {
    let mut tree = config::services(paths)?;
    for block in tree.blocks("services") {
        origins.insert(definition::file_service_id(block.value()), block.origin());
    }
    let mut warnings = std::mem::take(&mut tree.warnings);
    let read = config::definitions(&tree, &mut warnings);
    warnings.into_iter().for_each(out::error);

    let (mut services, checks) = read?;
    for (check, block) in checks.into_iter().zip(tree.blocks("checks")) {
        let is_its = |it: &&mut ServiceDefinition| {
            it.service.id == check.check.service_id
                && (check.namespace.is_empty() || check.namespace == it.namespace)
        };
        // Of several services with the same id, the last one counts.
        match services.iter_mut().rfind(is_its) {
            Some(service) => service.checks.push(check),
            None => out::error(format!(
                "{}: not registered, because its service_id names no service of these files",
                block.origin()
            )),
        }
    }
    Ok(services)
}

/// Returns the service that the flags describe, in the format of a definition file.
fn from_flags(given: &ParsedArgs) -> Result<Value, String> {
    let Some(name) = given.get("name") else {
        return Err("name the service with -name, or give files".to_owned());
    };

    let mut service = Map::new();
    service.insert("name".to_owned(), json!(name));
    for (flag, key) in
        [("id", "id"), ("address", "address"), ("socket", "socket_path"), ("kind", "kind")]
    {
        if let Some(value) = given.get(flag) {
            service.insert(key.to_owned(), json!(value));
        }
    }
    if let Some(port) = given.number("port")? {
        service.insert("port".to_owned(), json!(port));
    }
    if !given.list("tag").is_empty() {
        service.insert("tags".to_owned(), json!(given.list("tag")));
    }

    let mut meta = Map::new();
    for pair in given.list("meta") {
        let (key, value) = pair.split_once('=').ok_or(format!("-meta {pair}: use key=value"))?;
        meta.insert(key.to_owned(), json!(value));
    }
    if !meta.is_empty() {
        service.insert("meta".to_owned(), Value::Object(meta));
    }

    let mut tagged = Map::new();
    for pair in given.list("tagged-address") {
        let wrong = || format!("-tagged-address {pair}: use name=address:port");
        let (key, value) = pair.split_once('=').ok_or_else(wrong)?;
        let HostPort { host, port, .. } = HostPort::split(value).ok_or_else(wrong)?;
        let port: u16 = port.parse().map_err(|_| wrong())?;
        tagged.insert(key.to_owned(), json!({"address": host, "port": port}));
    }
    if !tagged.is_empty() {
        service.insert("tagged_addresses".to_owned(), Value::Object(tagged));
    }

    if let Some(check) = check::from_flags(given)? {
        service.insert("check".to_owned(), check);
    }
    Ok(Value::Object(service))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Writes a definition file to a directory. Returns the services that are read from the
    /// directory.
    fn registered(file: &str) -> Result<Vec<Value>, String> {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("a.json");
        std::fs::write(&path, file).expect("written");
        let read = |path: &std::path::Path| {
            from_files(&[path.display().to_string()], &mut BTreeMap::new())
        };
        let bodies = |services: Vec<ServiceDefinition>| -> Vec<Value> {
            services.iter().map(ServiceDefinition::to_api_body).collect()
        };
        let of_folder = read(dir.path()).map(bodies);
        if of_folder.is_ok() {
            assert_eq!(read(&path).map(bodies), of_folder, "a file is read like its folder");
        }
        of_folder
    }

    #[test]
    fn files_are_read_as_the_agent_reads_them() {
        let web = json!({"ID": "web", "Name": "web", "Port": 80,
            "Weights": {"Passing": 1, "Warning": 1},
            "Checks": [{"CheckID": "service:web", "Name": "Service 'web' check",
                "Status": "critical", "TTL": "30s"}]});
        for file in [
            r#"{"service": {"name": "web", "port": 80, "check": {"ttl": "30s"}}}"#,
            r#"{"Service": [{"name": "web", "port": 80, "check": [{"ttl": "30s"}]}], "acl": {"enabled": true}}"#,
            "\u{feff}{\"services\": [{\"name\": \"web\", \"port\": 80, \"checks\": [{\"ttl\": \"30s\"}]}]}",
        ] {
            assert_eq!(registered(file), Ok(vec![web.clone()]), "{file}");
        }
    }

    #[test]
    fn numbers_without_a_unit_are_refused_like_in_files_of_the_agent() {
        for (key, check) in [
            ("interval", r#"{"tcp": "127.0.0.1:1", "interval": 10}"#),
            ("ttl", r#"{"ttl": 30}"#),
            (
                "deregister_critical_service_after",
                r#"{"ttl": "30s", "deregister_critical_service_after": 3600}"#,
            ),
        ] {
            let file = format!(r#"{{"service": {{"name": "web", "checks": [{check}]}}}}"#);
            let error = registered(&file).expect_err("no unit");
            let said = format!("line 1: service \"web\": checks[0].{key}: ");
            assert!(error.contains(&said) && error.contains("has no unit"), "{error}");
        }
        assert!(
            registered("{\"data_dir\": \"/x\"}")
                .expect_err("empty")
                .contains("contains no service")
        );
    }

    #[test]
    fn flags_describe_a_service_as_a_file_does() {
        let args =
            ["-name=web", "-port=80", "-tag=a", "-meta=k=v", "-tagged-address=lan=10.0.0.1:1"];
        let given = cmdline::flags::parse(&[REGISTER], &args.map(str::to_owned)).expect("flags");
        let service =
            definition::file_service(&from_flags(&given).expect("flags"), &mut Vec::new());
        let body = service.expect("valid").to_api_body();
        assert_eq!(
            (&body["Port"], &body["Tags"], &body["Meta"]),
            (&json!(80), &json!(["a"]), &json!({"k": "v"}))
        );
        assert_eq!(body["TaggedAddresses"]["lan"], json!({"Address": "10.0.0.1", "Port": 1}));
    }
}
