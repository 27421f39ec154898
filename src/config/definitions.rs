//! Reads the service and check definitions in configuration files, for the commands `agent`,
//! `validate` and `services register`.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use agent::definition::{
    self, CheckDefinition, DefinitionRemark, ServiceDefinition, SidecarPorts, file_namespace,
};
use agent::local::{
    CHECKS_MAX, DefinitionSource, NAMESPACE_PART, SERVICES_MAX, permit_check, permit_service,
    reason_to_skip_check, reason_to_skip_service,
};

use super::block::ConfigBlock;
use super::tree::SettingsTree;

fn service(block: &ConfigBlock, warnings: &mut Vec<String>) -> Result<ServiceDefinition, String> {
    let mut remarks = Vec::new();
    let read = definition::file_service(block.value(), &mut remarks);
    warnings.extend(remarks.iter().map(|remark| block.describe(remark)));
    let service = read.map_err(|remark| block.describe(&remark))?;

    let skipped = reason_to_skip_service(&service);
    warnings
        .extend(skipped.map(|why| format!("{}: this service is ignored: {why}", block.origin())));
    Ok(service)
}

/// Reads a check that is not part of a service definition.
fn check(block: &ConfigBlock, warnings: &mut Vec<String>) -> Result<CheckDefinition, String> {
    let mut remarks = Vec::new();
    let read = definition::file_check(block.value(), &mut remarks);
    warnings.extend(remarks.iter().map(|remark| block.describe(remark)));
    let check = read.map_err(|remark| block.describe(&remark))?;

    let skipped = reason_to_skip_check(&check);
    warnings.extend(skipped.map(|why| format!("{}: this check is ignored: {why}", block.origin())));
    Ok(check)
}

/// Reads all services and checks, in the order of their blocks. Errors and warnings name the
/// position of the mistake.
pub(crate) fn all(
    tree: &SettingsTree,
    warnings: &mut Vec<String>,
) -> Result<(Vec<ServiceDefinition>, Vec<CheckDefinition>), String> {
    let services = tree.blocks("services").iter().map(|block| service(block, warnings));
    let services: Vec<ServiceDefinition> = services.collect::<Result<_, _>>()?;
    let checks = tree.blocks("checks").iter().map(|block| check(block, warnings));
    let checks: Vec<CheckDefinition> = checks.collect::<Result<_, _>>()?;
    warn_of_equal_ids(tree, &services, &checks, warnings);
    warnings.extend(definition::tag_warning(services.iter().flat_map(|one| &one.service.tags)));
    Ok((services, checks))
}

/// Warns about duplicate ids. If ids are equal, the agent uses the last service, and all checks. If they
/// differ only in case, it uses the first.
///
/// A service without an id uses its name as the id, so several such instances of one service all
/// have the same id.
fn warn_of_equal_ids(
    tree: &SettingsTree,
    services: &[ServiceDefinition],
    checks: &[CheckDefinition],
    warnings: &mut Vec<String>,
) {
    let mut ids = Ids::default();
    let blocks = tree.blocks("services");
    for (block, definition) in blocks.iter().zip(services) {
        warnings.extend(ids.add("service", &definition.namespace, &definition.service.id, block));
    }
    // A later service with the same id replaces both this service and its checks.
    let counts = |(block, definition): &(&ConfigBlock, &ServiceDefinition)| {
        let last = ids.0.get(&key_of(&definition.namespace, &definition.service.id));
        last.is_some_and(|(_, last)| std::ptr::eq(*last, *block))
    };
    let of_services = blocks.iter().zip(services).filter(counts);
    let of_services = of_services
        .flat_map(|(block, definition)| definition.checks.iter().map(move |check| (block, check)));
    let mut ids = Ids::default();
    for (block, definition) in of_services.chain(tree.blocks("checks").iter().zip(checks)) {
        warnings.extend(ids.add("check", &definition.namespace, &definition.check.id, block));
    }
}

/// Returns a text that is equal for ids that an agent cannot have both.
fn key_of(namespace: &str, id: &str) -> String {
    format!("{}/{}", file_namespace(namespace), id.to_lowercase())
}

/// The ids that were added so far, by [`key_of`]. Each has its original spelling and its block.
#[derive(Default)]
struct Ids<'a>(BTreeMap<String, (&'a str, &'a ConfigBlock)>);

impl<'a> Ids<'a> {
    /// Adds an id. Returns a warning if the id is already in use.
    fn add(
        &mut self,
        kind: &str,
        namespace: &str,
        id: &'a str,
        block: &'a ConfigBlock,
    ) -> Option<String> {
        let (before, other) = self.0.insert(key_of(namespace, id), (id, block))?;
        let advice = format!("give each {kind} an \"id\" of its own");
        let (here, there) = (block.origin(), other.origin());
        Some(if before == id && kind == "check" {
            format!("{here}: the check shares the id {id:?} with the one at {there}; {advice}")
        } else if before == id {
            format!("{here}: the {kind} with the id {id:?} replaces the one at {there}; {advice}")
        } else {
            format!(
                "{here}: the {kind} with the id {id:?} is left out, because {before:?} at {there} \
                 differs only in case; {advice}"
            )
        })
    }
}

/// Returns an error if the agent cannot start with these definitions: if a check runs a command
/// although commands are not allowed, if the service of a check does not exist, if there are too
/// many services or checks, or if no port is left for a sidecar.
pub(super) fn startable(
    tree: &SettingsTree,
    services: &[ServiceDefinition],
    checks: &[CheckDefinition],
    sidecar_ports: &SidecarPorts,
    commands_allowed: bool,
    data_dir: Option<&Path>,
    warnings: &mut Vec<String>,
) -> Result<(), String> {
    let alone = || tree.blocks("checks").iter().zip(checks);
    for (block, service) in tree.blocks("services").iter().zip(services) {
        permit_service(file_namespace(&service.namespace), service)
            .map_err(|error| format!("{}: {error}", block.origin()))?;
    }
    let (blocks, services) = with_sidecars(tree, services, sidecar_ports)?;
    let with_blocks = || blocks.iter().copied().zip(&services);
    let of_services = with_blocks()
        .flat_map(|(block, definition)| definition.checks.iter().map(move |check| (block, check)));
    let service_ids = with_blocks().map(|(block, one)| (block, &*one.namespace, &*one.service.id));
    check_count("services", SERVICES_MAX, service_ids)?;
    let check_ids = of_services
        .clone()
        .chain(alone())
        .map(|(block, one)| (block, &*one.namespace, &*one.check.id));
    check_count("checks", CHECKS_MAX, check_ids)?;
    for (block, definition) in of_services.chain(alone()) {
        permit_check(file_namespace(&definition.namespace), definition, DefinitionSource::File)
            .map_err(|error| format!("{}: {error}", block.origin()))?;
        if definition.probe.runs_program() && !commands_allowed {
            return Err(format!(
                "{}: check {:?}: Scripts are disabled on this agent; to enable, configure \
                 'enable_script_checks' or 'enable_local_script_checks' to true",
                block.origin(),
                &*definition.check.name
            ));
        }
    }
    // The service may exist although no file defines it: the data directory can contain services
    // that were registered over HTTP.
    let may_be_stored = data_dir.is_some_and(|dir| dir.join("local.redb").exists());
    // If ids differ only in case, the agent uses the first one and leaves the others out.
    let mut ids: BTreeMap<String, &str> = BTreeMap::new();
    for service in &services {
        ids.entry(key_of(&service.namespace, &service.service.id)).or_insert(&service.service.id);
    }
    for (block, definition) in alone() {
        let id = &definition.check.service_id;
        let found = ids.get(&key_of(&definition.namespace, id)).copied();
        if id.is_empty() || found == Some(&**id) {
            continue;
        }
        let named = services.iter().find(|service| service.service.name == *id);
        let hint = match (found, named) {
            (Some(found), _) => format!("; {found:?} differs in case"),
            (None, _) if services.iter().any(|it| it.service.id == *id) => {
                " in the namespace of the check".to_owned()
            }
            (None, Some(service)) => {
                format!("; the service of this name has the id {:?}", &*service.service.id)
            }
            (None, None) => String::new(),
        };
        let text = format!("no service in these files has the id {:?}{hint}", &**id);
        let told = block.describe(&DefinitionRemark { pointer: "/service_id".to_owned(), text });
        // The data directory may contain a service with exactly this id. But if a file defines a
        // service whose id differs only in case, the agent replaces the stored service by the one
        // in the file. So no service has exactly the id that the check names.
        if !may_be_stored || found.is_some() {
            return Err(told);
        }
        warnings.push(format!(
            "{told}; the agent only starts if that service was registered over HTTP"
        ));
    }
    Ok(())
}

/// Returns the services that the agent registers, including sidecars, and the block of each.
fn with_sidecars<'a>(
    tree: &'a SettingsTree,
    services: &[ServiceDefinition],
    ports: &SidecarPorts,
) -> Result<(Vec<&'a ConfigBlock>, Vec<ServiceDefinition>), String> {
    let mut defined = tree.blocks("services").iter().zip(services);
    let blocks = defined.clone().flat_map(|(block, definition)| {
        std::iter::once(block).chain(definition.sidecar.as_ref().map(|_| block))
    });
    match definition::with_sidecars(services.to_vec(), ports, std::iter::empty()) {
        Ok(all) => Ok((blocks.collect(), all)),
        Err(error) => {
            let found = defined.find(|(_, definition)| definition.service.id == error.service);
            let place = found.map(|(block, _)| block.origin()).unwrap_or_default();
            Err(format!("{place}: {error}; see ports.sidecar_min_port and ports.sidecar_max_port"))
        }
    }
}

/// Returns an error at the first definition that exceeds its namespace's part of the `limit` of
/// different ids.
fn check_count<'a>(
    what: &str,
    limit: usize,
    ids: impl Iterator<Item = (&'a ConfigBlock, &'a str, &'a str)>,
) -> Result<(), String> {
    let mut by_namespace: BTreeMap<&str, BTreeSet<String>> = BTreeMap::new();
    for (block, named, id) in ids {
        let namespace = file_namespace(named);
        let limit =
            if namespace == model::DEFAULT_NAMESPACE { limit } else { limit / NAMESPACE_PART };
        let seen = by_namespace.entry(namespace).or_default();
        seen.insert(id.to_lowercase());
        if seen.len() > limit {
            return Err(format!("{}: an agent can have at most {limit} {what}", block.origin()));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::super::block::SettingsSource;
    use super::super::text::ConfigFormat;
    use super::*;

    fn tree(file: &str) -> SettingsTree {
        let mut tree = SettingsTree::default();
        let (source, value) =
            SettingsSource::parse("a.json", file, ConfigFormat::Json).expect("JSON");
        tree.merge(&Arc::new(source), &value).expect("settings");
        tree
    }

    fn warnings(file: &str) -> Vec<String> {
        let mut warnings = Vec::new();
        all(&tree(file), &mut warnings).expect("valid");
        warnings
    }

    #[test]
    fn mistakes_name_file_line_service_and_key() {
        for (file, said) in [
            (
                "{\"services\": [{\"name\": \"a\"},\n{\"name\": \"web\",\n \"check\": {\n\"Args\": \"x\"}}]}",
                "a.json: line 4: service \"web\": check.Args: expected a list of strings, got a string",
            ),
            (
                "{\"Services\": [{\"name\": \"a\"},\n{\"port\": 80}]}",
                "a.json: line 2: Services[1]: Missing service name",
            ),
            (
                "{\n\"service\": [{\"name\": \"web\",\n\"checks\": [{\"ttl\": 5}]}]}",
                "a.json: line 3: service \"web\": checks[0].ttl: 5 has no unit; write a duration \
                 such as \"5s\"",
            ),
            (
                "{\n\"check\": {\"name\": \"up\", \"script\": \"x\"}}",
                "a.json: line 2: check \"up\": script: unknown key; write \"args\", a list of the \
                 program and its arguments",
            ),
        ] {
            assert_eq!(all(&tree(file), &mut Vec::new()).expect_err(said), said);
        }
    }

    #[test]
    fn equal_ids_cause_a_warning() {
        let found = warnings(
            "{\"services\": [{\"name\": \"web\", \"port\": 8081},\n{\"name\": \"web\", \"port\": 8082}]}",
        );
        assert_eq!(
            found,
            [
                "a.json: line 2: service \"web\": the service with the id \"web\" replaces the one at \
              a.json: line 1: service \"web\"; give each service an \"id\" of its own"
            ]
        );
        let found = warnings(
            "{\"services\": [{\"name\": \"a\", \"check\": {\"id\": \"up\", \"ttl\": \"1m\"}},\n\
             {\"name\": \"b\", \"check\": {\"id\": \"up\", \"ttl\": \"1m\"}}]}",
        );
        assert!(
            matches!(&found[..], [one] if one.contains("the check shares the id \"up\" with")),
            "{found:?}"
        );
        let own =
            "{\"services\": [{\"name\": \"a\", \"id\": \"1\"}, {\"name\": \"a\", \"id\": \"2\"}]}";
        assert!(warnings(own).is_empty());
    }

    #[test]
    fn tags_that_dns_cannot_query_cause_one_warning() {
        let found = warnings(
            "{\"services\": [{\"name\": \"a\", \"tags\": [\"v1.2\", \"a=1\", \"b c\"]},\n\
             {\"name\": \"b\", \"tags\": [\"d_\", \"e/\", \"f:\"]}]}",
        );
        assert!(
            matches!(&found[..], [one] if one.contains("\"a=1\", \"b c\", \"d_\" and 2 more")),
            "{found:?}"
        );
    }

    #[test]
    fn definitions_beyond_the_limits_of_an_agent_are_rejected() {
        let judged = |file: &str| {
            let tree = tree(file);
            let (services, checks) = all(&tree, &mut Vec::new()).expect("valid");
            startable(&tree, &services, &checks, &Some(7..=7), false, None, &mut Vec::new())
        };
        let meshed =
            |name| format!(r#"{{"name": "{name}", "connect": {{"sidecar_service": {{}}}}}}"#);
        let (a, b) = (meshed("a"), meshed("b"));
        let check = r#"{"id": "c", "ttl": "1m", "service_id": "a-sidecar-proxy"}"#;
        assert_eq!(judged(&format!(r#"{{"service": {a}, "check": {check}}}"#)), Ok(()));
        let error = judged(&format!("{{\"services\": [{a},\n{b}]}}")).expect_err("one port");
        assert!(error.starts_with("a.json: line 2: service \"b\": no port provided"), "{error}");
        // The sidecar is one service too many.
        let many: Vec<String> =
            (1..SERVICES_MAX).map(|n| format!(r#"{{"name":"s{n}"}}"#)).collect();
        let error = judged(&format!("{{\"services\": [{},\n{a}]}}", many.join(",")));
        let said = "a.json: line 2: service \"a\": an agent can have at most 16384 services";
        assert_eq!(error, Err(said.to_owned()));
    }

    #[test]
    fn definitions_that_prevent_the_start_are_rejected() {
        let judged = |file: &str, allowed, dir: Option<&Path>| {
            let (tree, mut warnings) = (tree(file), Vec::new());
            let (services, checks) = all(&tree, &mut warnings).expect("valid");
            startable(&tree, &services, &checks, &None, allowed, dir, &mut warnings)
                .map(|()| warnings.len())
        };
        let command = "{\"service\": {\"name\": \"a\", \"check\": {\"args\": [\"x\"], \"interval\": \"1m\"}}}";
        assert_eq!(judged(command, true, None), Ok(0));
        let error = judged(command, false, None).expect_err("not allowed");
        assert!(
            error.contains("service \"a\"") && error.contains("enable_local_script"),
            "{error}"
        );
        let homeless = "{\"service\": {\"name\": \"web\", \"id\": \"web-1\"},\n\
                        \"check\": {\"name\": \"c\", \"ttl\": \"1m\", \"service_id\": \"web\"}}";
        let error = judged(homeless, false, None).expect_err("no such service");
        assert_eq!(
            error,
            "a.json: line 2: check \"c\": service_id: no service in these files has the id \"web\"; \
             the service of this name has the id \"web-1\""
        );
        let left_out = "{\"services\": [{\"name\": \"web\"}, {\"name\": \"Web\"}],\n\
                        \"check\": {\"name\": \"c\", \"ttl\": \"1m\", \"service_id\": \"Web\"}}";
        let error = judged(left_out, false, None).expect_err("its service is left out");
        assert!(error.ends_with("has the id \"Web\"; \"web\" differs in case"), "{error}");
        let dir = tempfile::tempdir().expect("a directory");
        std::fs::write(dir.path().join("local.redb"), "").expect("written");
        assert_eq!(judged(homeless, false, Some(dir.path())), Ok(1), "it may be stored there");
    }
}
