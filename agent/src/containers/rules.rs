//! Turns the description of a running container into definitions of services.
//!
//! The rules are Registrator's (Registrator docs, "Service Object" and "Registry Backends"). Each
//! definition is then validated like one in a configuration file.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};

use model::api::metadata::{self, ReservedKeys};
use model::text::duration::quote;
use model::text::shortened;
use serde_json::{Map, Value, json};

use super::description::{Container, ContainerPort};
use super::reasons::SkipReasons;
use super::variables::{ContainerVariables, PortVariables, split_tags};
use crate::config::ContainerSettings;
use crate::definition::{
    ContainerId, DefinitionRemark, ServiceDefinition, container_check, file_service, pause_check,
};

/// Maximum number of services of one container.
const SERVICES_MAX: usize = 256;
/// Interval of a check without `SERVICE_CHECK_INTERVAL`.
const INTERVAL: &str = "10s";

/// Everything besides the container that its services depend on.
#[derive(Debug)]
pub(super) struct ContainerRules {
    pub(super) settings: ContainerSettings,
    /// Name of the node, which is part of the ids.
    pub(super) node: String,
    /// Address of the node.
    pub(super) advertise: IpAddr,
}

/// A port that becomes a service.
struct ServicePort<'a> {
    port: ContainerPort,
    /// Where clients reach it.
    address: SocketAddr,
    variables: PortVariables<'a>,
    /// Whether clients can reach other ports of the container, too.
    has_siblings: bool,
}

impl ContainerRules {
    /// Returns the services of a running container, and why others were left out.
    pub(super) fn services(
        &self,
        id: ContainerId,
        container: &Container,
    ) -> (Vec<ServiceDefinition>, SkipReasons) {
        let mut reasons = SkipReasons::default();
        let services = self.try_services(id, container, &mut reasons).unwrap_or_else(|text| {
            reasons.refuse(&text);
            Vec::new()
        });
        (services, reasons)
    }

    fn try_services(
        &self,
        id: ContainerId,
        container: &Container,
        reasons: &mut SkipReasons,
    ) -> Result<Vec<ServiceDefinition>, String> {
        let variables = ContainerVariables::of(&container.config)?;
        let reachable = self.reachable_ports(container, &variables, reasons)?;
        let exposed = container.ports();
        let has_siblings = reachable.iter().filter(|(port, _)| exposed.contains(port)).count() > 1;
        let mut ports = Vec::new();
        for (port, address) in reachable {
            let variables = variables.of_port(port.number);
            if variables.get("ignore").is_some() {
                reasons.note(&format!("port {port}: SERVICE_IGNORE is set"));
            } else if self.settings.explicit && variables.get("name").is_none() {
                reasons.note(&format!("port {port}: containers.explicit needs a SERVICE_NAME"));
            } else {
                ports.push(ServicePort { port, address, variables, has_siblings });
            }
        }
        if ports.len() > SERVICES_MAX {
            return Err(format!(
                "it has more than {SERVICES_MAX} ports; set SERVICE_IGNORE=1, and an empty \
                 SERVICE_<port>_IGNORE for each port that is a service"
            ));
        }
        let health = container.health();
        let mut services: Vec<ServiceDefinition> = Vec::new();
        for port in ports {
            let Some(mut service) = self.service(id, container, &port, reasons) else { continue };
            let service_id = &service.service.id;
            if services.iter().any(|other| other.service.id == *service_id) {
                let port = port.port;
                reasons.refuse(&format!("port {port}: another port has the same SERVICE_ID"));
                continue;
            }
            if let Some((status, output)) = &health {
                service.checks.push(container_check(service_id, *status, output));
            }
            if container.state.paused {
                service.checks.push(pause_check(service_id));
            }
            services.push(service);
        }
        Ok(services)
    }

    /// Returns the ports that clients can reach, each with its address.
    fn reachable_ports(
        &self,
        container: &Container,
        variables: &ContainerVariables<'_>,
        reasons: &mut SkipReasons,
    ) -> Result<Vec<(ContainerPort, SocketAddr)>, String> {
        let labelled = self.labelled_address(container)?;
        let network = container.network_owner.as_deref().unwrap_or(container);
        let lan = container.lan_address.filter(|_| !self.settings.internal);
        let own = labelled.or(lan).or_else(|| network.address());
        let host = |bound: Option<IpAddr>| {
            labelled.or(self.settings.ip).or(bound).unwrap_or(self.advertise)
        };
        let is_direct =
            self.settings.internal || lan.is_some() || container.network_owner_name().is_some();
        let mut ports = container.ports();
        // Podman reports no ports in the host's network.
        if network.uses_host_network() {
            let exposed: BTreeSet<u16> = ports.iter().map(|port| port.number).collect();
            let named = variables.named_ports().into_iter().filter(|it| !exposed.contains(it));
            ports.extend(named.map(|number| ContainerPort { number, protocol: "tcp" }));
        }
        if ports.is_empty() {
            reasons.note("it exposes no port");
        }
        let mut reachable = Vec::new();
        for port in ports {
            let published = network.published(port).filter(|_| !self.settings.internal);
            let address = match published {
                _ if network.uses_host_network() => Ok((host(None), port.number)),
                Some((bound, number)) if !bound.is_unspecified() => Ok((host(Some(bound)), number)),
                Some((IpAddr::V6(_), _)) if labelled.is_none() && host(None).is_ipv4() => Err(
                    "it is published only for IPv6, but the host's address is IPv4; publish it on a specific address",
                ),
                Some((_, number)) => Ok((host(None), number)),
                None if is_direct => {
                    own.map(|own| (own, port.number)).ok_or("the container has no address")
                }
                None => Err("it is not published on the host"),
            };
            match address {
                Ok(address) => reachable.push((port, SocketAddr::from(address))),
                Err(why) => reasons.note(&format!("port {port}: {why}")),
            }
        }
        Ok(reachable)
    }

    /// Returns the address in the label that the setting `use_ip_from_label` names.
    fn labelled_address(&self, container: &Container) -> Result<Option<IpAddr>, String> {
        let (Some(label), Some(labels)) = (&self.settings.ip_label, &container.config.labels)
        else {
            return Ok(None);
        };
        let Some(text) = labels.get(label).filter(|text| !text.is_empty()) else { return Ok(None) };
        let address = text.split('/').next().unwrap_or_default().trim();
        let invalid =
            |_| format!("the label {label} is no IP address: {}", quote(&shortened(text)));
        address.parse::<IpAddr>().map(Some).map_err(invalid)
    }

    /// Returns the service of one port, or `None` if its variables are invalid.
    fn service(
        &self,
        id: ContainerId,
        container: &Container,
        port: &ServicePort<'_>,
        reasons: &mut SkipReasons,
    ) -> Option<ServiceDefinition> {
        let &ServicePort { port, address, variables, has_siblings } = port;
        let name = variables.get("name").unwrap_or_else(|| base_name(&container.config.image));
        if let Some(why) = unusable_name(name) {
            reasons.refuse(&format!("port {port}: {why}; set another SERVICE_NAME"));
            return None;
        }
        let name = if has_siblings && !variables.is_own("name") {
            format!("{name}-{}", port.number)
        } else {
            name.to_owned()
        };
        let mut default_id = format!("{}:{}:{}", self.node, container.name(), port.number);
        let mut tags = split_tags(variables.get("tags").unwrap_or_default());
        tags.extend_from_slice(&self.settings.tags);
        if port.protocol != "tcp" {
            default_id.extend([":", port.protocol]);
            tags.push(port.protocol.to_owned());
        }
        let locality = variables
            .get("region")
            .map(|region| json!({"region": region, "zone": variables.get("zone")}));
        let definition = json!({
            "id": variables.get("id").unwrap_or(&default_id),
            "name": name,
            "tags": tags,
            "address": address.ip().to_string(),
            "port": address.port(),
            "meta": meta(variables, reasons),
            "weights": weights(variables, reasons),
            "locality": locality,
            "checks": check(id, address, variables).as_slice(),
            "token": &*self.settings.token.0,
        });
        let explain = |remark: &DefinitionRemark| {
            format!("port {port}: {}{}", variable_at(&remark.pointer), remark.text)
        };
        let mut warnings = Vec::new();
        let service = file_service(&definition, &mut warnings);
        for warning in &warnings {
            reasons.note(&explain(warning));
        }
        service.inspect_err(|error| reasons.refuse(&explain(error))).ok()
    }
}

/// Returns the name of an image without its registry, path, tag and digest.
fn base_name(image: &str) -> &str {
    let last = image.rsplit('/').next().unwrap_or_default();
    last.split([':', '@']).next().unwrap_or_default()
}

/// Says why a container cannot have a service with this name.
fn unusable_name(name: &str) -> Option<&'static str> {
    match name.to_ascii_lowercase().as_str() {
        "consul" => Some("the service consul lists the servers"),
        "sha256" => Some("the image has only an id"),
        _ => None,
    }
}

/// Returns the variables that become metadata. Those that break its rules are left out, because
/// many were not meant for the catalog.
fn meta(variables: PortVariables<'_>, reasons: &mut SkipReasons) -> Map<String, Value> {
    let mut meta = Map::new();
    for (key, value) in variables.all() {
        if matches!(key, "id" | "name" | "tags" | "ignore") || key.starts_with("check_") {
            continue;
        }
        if meta.len() == metadata::PAIRS_MAX {
            reasons.note(&format!("only {} variables become metadata", metadata::PAIRS_MAX));
            break;
        }
        if metadata::validate([(key, value)].into_iter(), ReservedKeys::Refused).is_ok() {
            meta.insert(key.to_owned(), value.into());
        } else {
            // Do not quote the value, which may be a secret.
            reasons.note(&format!(
                "SERVICE_{} is left out: metadata needs a name of letters, digits, - and _, and a \
                 value of at most {} bytes",
                shortened(key).to_uppercase(),
                metadata::VALUE_BYTES_MAX
            ));
        }
    }
    meta
}

fn weights(variables: PortVariables<'_>, reasons: &mut SkipReasons) -> Option<Value> {
    let weight = variables.get("weight")?.parse::<u16>().ok().filter(|weight| *weight > 0);
    if weight.is_none() {
        reasons.note("SERVICE_WEIGHT is only metadata: a weight is a number from 1 to 65535");
    }
    weight.map(|weight| json!({"passing": weight}))
}

/// Returns the check that the variables ask for. The registry refuses one that runs a program,
/// unless script checks are allowed.
fn check(id: ContainerId, address: SocketAddr, variables: PortVariables<'_>) -> Option<Value> {
    let get = |key: &str| variables.get(key);
    // The slash keeps a path such as `@example.com` from changing the host.
    let url = |scheme: &str, path: &str| {
        format!("{scheme}://{address}/{}", path.strip_prefix('/').unwrap_or(path))
    };
    let filled = |line: &str| {
        let line = line.replace("$SERVICE_IP", &address.ip().to_string());
        line.replace("$SERVICE_PORT", &address.port().to_string())
    };
    let mut check = if let Some(path) = get("check_http") {
        json!({"http": url("http", path), "method": get("check_http_method")})
    } else if let Some(path) = get("check_https") {
        let method = get("check_https_method").or(get("check_http_method"));
        json!({"http": url("https", path), "method": method})
    } else if let Some(line) = get("check_cmd") {
        json!({"args": ["/bin/sh", "-c", filled(line)], "docker_container_id": id.to_string()})
    } else if let Some(line) = get("check_script") {
        json!({"args": rt::os::shell_words(&filled(line))})
    } else if let Some(ttl) = get("check_ttl") {
        json!({"ttl": ttl})
    } else if get("check_tcp").is_some() {
        json!({"tcp": address.to_string()})
    } else if get("check_grpc").is_some() {
        json!({"grpc": address.to_string(), "grpc_use_tls": variables.is_on("check_grpc_use_tls")})
    } else {
        return None;
    };
    if check.get("ttl").is_none() {
        check["interval"] = json!(get("check_interval").unwrap_or(INTERVAL));
        check["timeout"] = json!(get("check_timeout"));
    }
    check["status"] = json!(get("check_initial_status"));
    check["deregister_critical_service_after"] = json!(get("check_deregister_after"));
    check["tls_skip_verify"] = json!(variables.is_on("check_tls_skip_verify"));
    Some(check)
}

/// Returns the beginning of a message about this field of a definition.
fn variable_at(pointer: &str) -> &'static str {
    match pointer {
        "/name" => "SERVICE_NAME: ",
        "/checks/0/ttl" => "SERVICE_CHECK_TTL: ",
        "/checks/0/interval" => "SERVICE_CHECK_INTERVAL: ",
        "/checks/0/timeout" => "SERVICE_CHECK_TIMEOUT: ",
        "/checks/0/status" => "SERVICE_CHECK_INITIAL_STATUS: ",
        "/checks/0/deregister_critical_service_after" => "SERVICE_CHECK_DEREGISTER_AFTER: ",
        _ => "",
    }
}

#[cfg(test)]
mod tests;
