//! Services: reads their fields, applies the rules, and adds what the agent provides.

use std::collections::BTreeMap;
use std::net::IpAddr;

use model::Name;
use model::api::input::{self, InputError};
use model::api::{metadata, sizes};
use model::catalog::ports::{self, NamedPort};
use model::row::{LocalityV1, NameMap, ServiceAddressV1, ServiceV1, WeightsV1};
use model::text::duration::quote;
use model::text::network::{ip_address, without_brackets};
use serde_json::Value;

use super::check::{OwningService, RawCheck, status_of};
use super::connect::ConnectDefinition;
use super::fields::{
    DefinitionField, DefinitionFields, DefinitionSyntax, FieldError, LocatedValue,
};
use super::{
    CheckDefinition, DefinitionError, DefinitionRemark, ServiceDefinition, proxy, sidecar,
};

const SERVICE: &[DefinitionField] = &[
    DefinitionField("ID", &["id"], &[]),
    DefinitionField("Name", &["name"], &[]),
    DefinitionField("Kind", &["kind"], &[]),
    DefinitionField("Tags", &["tags"], &[]),
    DefinitionField("Address", &["address"], &[]),
    DefinitionField("TaggedAddresses", &["tagged_addresses"], &["tagged_addresses"]),
    DefinitionField("Meta", &["meta"], &[]),
    DefinitionField("Port", &["port"], &[]),
    DefinitionField("Ports", &["ports"], &[]),
    DefinitionField("SocketPath", &["socket_path"], &[]),
    DefinitionField("Check", &["check"], &[]),
    DefinitionField("Checks", &["checks"], &[]),
    DefinitionField("Weights", &["weights"], &[]),
    DefinitionField("Token", &["token"], &[]),
    DefinitionField("Namespace", &["namespace"], &[]),
    DefinitionField("EnableTagOverride", &["enable_tag_override"], &["enable_tag_override"]),
    DefinitionField("Locality", &["locality"], &[]),
    DefinitionField("Proxy", &["proxy"], &[]),
    DefinitionField("Connect", &["connect"], &[]),
];
const ADDRESS: &[DefinitionField] =
    &[DefinitionField("Address", &["address"], &[]), DefinitionField("Port", &["port"], &[])];
const PORT: &[DefinitionField] = &[
    DefinitionField("Name", &["name"], &[]),
    DefinitionField("Port", &["port"], &[]),
    DefinitionField("Default", &["default"], &[]),
];
const WEIGHTS: &[DefinitionField] =
    &[DefinitionField("Passing", &["passing"], &[]), DefinitionField("Warning", &["warning"], &[])];
const LOCALITY: &[DefinitionField] =
    &[DefinitionField("Region", &["region"], &[]), DefinitionField("Zone", &["zone"], &[])];

/// Maximum number of warnings that one registration over HTTP writes to the log.
const WARNINGS_LOGGED_MAX: usize = 20;

/// Reads a service from a configuration file.
pub fn file_service(
    value: &Value,
    warnings: &mut Vec<DefinitionRemark>,
) -> Result<ServiceDefinition, DefinitionRemark> {
    let raw =
        RawService::read(LocatedValue::whole(value), DefinitionSyntax::File, false, warnings)?;
    let token = raw.token.clone();
    let namespace = Name::clone(&raw.namespace);
    let is_foreign =
        |named: &Name| !named.is_empty() && **named != *super::file_namespace(&namespace);
    if raw.checks.iter().any(|check| is_foreign(&check.namespace)) {
        return Err(
            FieldError::invalid("", "a check must be in the namespace of its service").into()
        );
    }

    let mut definition = raw.build(DefinitionSyntax::File)?;
    definition.token = token;
    for check in &mut definition.checks {
        check.token.clone_from(&definition.token);
        check.namespace = Name::clone(&namespace);
    }
    definition.namespace = namespace;
    Ok(definition)
}

/// Returns the id under which a service from a file is registered, even if the rest of the
/// definition is invalid. The id is empty if the service has neither id nor name.
pub fn file_service_id(value: &Value) -> String {
    file_text(value, "id").or_else(|| file_text(value, "name")).unwrap_or_default().to_owned()
}

/// Like [`file_service_id`], for the namespace that the service names.
pub fn file_service_namespace(value: &Value) -> Option<&str> {
    file_text(value, "namespace")
}

fn file_text<'a>(value: &'a Value, wanted: &str) -> Option<&'a str> {
    let found = value.as_object()?.iter().rfind(|(key, _)| key.eq_ignore_ascii_case(wanted));
    found?.1.as_str().map(str::trim).filter(|text| !text.is_empty())
}

/// Parses the body of `/v1/agent/service/register`. Ignores a token in the body, because only the
/// token of the request counts. A sidecar may have a token of its own.
pub fn parse_api_service(body: &[u8]) -> Result<ServiceDefinition, DefinitionError> {
    let value =
        input::first_value(body).map_err(|error| DefinitionError::Decode(error.to_string()))?;
    let mut warnings = Vec::new();
    let raw =
        RawService::read(LocatedValue::whole(&value), DefinitionSyntax::Api, false, &mut warnings)?;
    let definition = raw.build(DefinitionSyntax::Api)?;
    for DefinitionRemark { pointer, text } in warnings.iter().take(WARNINGS_LOGGED_MAX) {
        tracing::warn!(target: "agent::local", service = %definition.service.name,
            "service definition: {pointer}: {text}");
    }
    Ok(definition)
}

/// Fields of a service before they are validated.
pub(super) struct RawService {
    /// JSON pointer to the service in its definition. Empty, except for a sidecar.
    pub(super) pointer: String,
    pub(super) id: String,
    pub(super) name: String,
    pub(super) kind: String,
    pub(super) tags: Vec<Name>,
    pub(super) address: String,
    port: u16,
    socket_path: String,
    tagged_addresses: BTreeMap<Name, ServiceAddressV1>,
    pub(super) meta: NameMap,
    weights: Option<(i64, i64)>,
    pub(super) token: String,
    namespace: Name,
    enable_tag_override: bool,
    pub(super) locality: Option<LocalityV1>,
    pub(super) proxy: proxy::ProxyDefinition,
    connect_native: bool,
    is_sidecar: bool,
    /// True if the service defines a sidecar, even if it is a sidecar itself.
    has_sidecar: bool,
    sidecar: Option<Box<RawService>>,
    checks: Vec<RawCheck>,
}

impl RawService {
    /// Reads a service. `warnings` gets the values that are accepted but probably not intended.
    fn read(
        from: LocatedValue<'_>,
        dialect: DefinitionSyntax,
        is_sidecar: bool,
        warnings: &mut Vec<DefinitionRemark>,
    ) -> Result<Self, FieldError> {
        let fields = DefinitionFields::read(from, SERVICE, dialect, "ServiceDefinition")?;
        let mut connect = ConnectDefinition::read(&fields, dialect)?;
        let mut service = Self {
            pointer: fields.pointer().to_owned(),
            id: fields.word("ID")?,
            name: fields.word("Name")?,
            kind: fields.word("Kind")?,
            tags: fields.names("Tags")?,
            address: fields.word("Address")?,
            port: fields.port("Port")?,
            socket_path: fields.text("SocketPath")?,
            tagged_addresses: read_addresses(&fields, dialect)?,
            meta: fields.text_map("Meta")?,
            weights: match fields.get("Weights") {
                None => None,
                Some(value) => {
                    let weights = DefinitionFields::read(value, WEIGHTS, dialect, "Weights")?;
                    // If `Weights` lacks a weight, the default is 1 in files, and 0 over HTTP.
                    let default = if dialect == DefinitionSyntax::File { 1 } else { 0 };
                    let weight =
                        |name| weights.int_option(name).map(|given| given.unwrap_or(default));
                    Some((weight("Passing")?, weight("Warning")?))
                }
            },
            token: fields.text("Token")?,
            namespace: fields.namespace()?,
            enable_tag_override: fields.flag("EnableTagOverride")?,
            locality: match fields.get("Locality") {
                None => None,
                Some(value) => {
                    let locality = DefinitionFields::read(value, LOCALITY, dialect, "Locality")?;
                    let (region, zone) = (locality.text("Region")?, locality.text("Zone")?);
                    Some(LocalityV1 { region: region.into(), zone: zone.into() })
                }
            },
            proxy: read_proxy(&fields, dialect)?,
            connect_native: connect.native,
            is_sidecar,
            has_sidecar: connect.sidecar.is_some(),
            sidecar: None,
            checks: read_checks(&fields, dialect)?,
        };
        service.read_ports(&fields, dialect)?;
        warnings.extend(doubts(&fields)?);
        warnings.append(&mut connect.warnings);
        for check in &mut service.checks {
            warnings.append(&mut check.warnings);
        }
        if let Some(given) = connect.sidecar.filter(|_| !is_sidecar) {
            service.sidecar = Some(Box::new(Self::read(given, dialect, true, warnings)?));
        }
        Ok(service)
    }

    fn read_ports(
        &mut self,
        fields: &DefinitionFields<'_>,
        dialect: DefinitionSyntax,
    ) -> Result<(), FieldError> {
        let mut given = Vec::new();
        for value in fields.list("Ports")? {
            let port = DefinitionFields::read(value, PORT, dialect, "ServicePort")?;
            given.push((port.word("Name")?, port.port("Port")?, port.flag("Default")?));
        }
        let named: Vec<_> = given
            .iter()
            .map(|(name, port, default)| NamedPort { name, port: *port, is_default: *default })
            .collect();
        ports::store(&named, &mut self.port, &mut self.tagged_addresses)
            .map_err(|text| fields.fault("Ports", text))
    }

    /// Validates and completes the service, in Consul's order.
    pub(super) fn build(self, dialect: DefinitionSyntax) -> Result<ServiceDefinition, FieldError> {
        let invalid = |text: String| Err(FieldError::invalid("", text));
        if self.name.is_empty() {
            return invalid("Missing service name".into());
        }
        if is_unspecified(&self.address) {
            return invalid("Invalid service address".into());
        }
        let weights = match weights(self.weights) {
            Ok(weights) => weights,
            Err(text) => return invalid(format!("Invalid Weights: {text}")),
        };
        if let Err(text) = metadata::validate_service(&self.meta, &self.kind) {
            let error = FieldError::invalid("", format!("Invalid Service Meta: {text}"));
            return Err(error.with_sidecar_text(format!("Invalid SidecarService: {text}")));
        }
        match (self.broken_rules().as_slice(), dialect) {
            ([], _) => {}
            (broken, DefinitionSyntax::File) => return invalid(broken.join("; ")),
            (broken, DefinitionSyntax::Api) => {
                let errors = if broken.len() == 1 { "error" } else { "errors" };
                let list = broken.join("\n\t* ");
                let text = format!("{} {errors} occurred:\n\t* {list}\n\n", broken.len());
                let error = FieldError::invalid("", format!("Validation failed: {text}"));
                return Err(error.with_sidecar_text(format!("Failed Validation: {text}")));
            }
        }

        let id: Name = if self.id.is_empty() { self.name.as_str() } else { &self.id }.into();
        let mut tagged_addresses = self.tagged_addresses;
        // A sidecar gets these addresses when its port is known.
        if !self.is_sidecar {
            add_tagged(&mut tagged_addresses, &self.address, self.port);
        }
        let families = check_families(&tagged_addresses);
        let service = ServiceV1 {
            node: "".into(),
            id,
            name: self.name.into(),
            kind: self.kind.into(),
            tags: self.tags,
            address: self.address.into(),
            port: self.port,
            socket_path: self.socket_path.into(),
            tagged_addresses: tagged_addresses.into_iter().collect(),
            meta: Some(self.meta),
            weights,
            enable_tag_override: self.enable_tag_override,
            proxy_json: self.proxy.into_json(),
            connect_native: self.connect_native,
            locality: self.locality.map(Box::new),
            ..ServiceV1::default()
        };
        sizes::check_service(&service).map_err(|text| FieldError::invalid("", text))?;

        let checks = build_checks(self.checks, &service.id, &service.name, dialect)?;
        let sidecar = self.sidecar.map(|raw| sidecar::build(*raw, &service, dialect));
        let sidecar = sidecar.transpose()?.map(Box::new);
        if let Err(text) = families {
            return Err(FieldError::new("", DefinitionError::Internal(text)));
        }

        let (token, is_sidecar) = (String::new(), self.is_sidecar);
        Ok(ServiceDefinition {
            service,
            checks,
            token,
            sidecar,
            is_sidecar,
            namespace: Name::default(),
            awaits_home: false,
        })
    }

    /// Returns the violated rules about the kind, the proxy, the sidecar and the locality.
    fn broken_rules(&self) -> Vec<String> {
        // A sidecar without a port gets one from the agent.
        let reachable = self.is_sidecar || self.port != 0 || !self.socket_path.is_empty();
        let mut broken = Vec::new();
        if self.locality.as_ref().is_some_and(|l| l.region.is_empty() && !l.zone.is_empty()) {
            broken.push("zone cannot be set without region".to_owned());
        }
        if self.connect_native && !reachable {
            broken.push("Port or SocketPath must be set for a Connect native service.".to_owned());
        }
        let properties = proxy::ServiceProperties {
            kind: &self.kind,
            port: self.port,
            reachable,
            connect_native: self.connect_native,
            has_sidecar: self.has_sidecar,
        };
        broken.extend(self.proxy.broken_rules(&properties));
        if let Some(sidecar) = &self.sidecar {
            if !sidecar.id.is_empty() {
                let text = "A SidecarService cannot specify an ID as this is managed by the agent";
                broken.push(text.to_owned());
            }
            if sidecar.has_sidecar {
                broken.push("A SidecarService cannot have a nested SidecarService".to_owned());
            }
        }
        broken
    }
}

/// Warns about a name that DNS clients may reject, and about an address that no client can use.
fn doubts(fields: &DefinitionFields<'_>) -> Result<Vec<DefinitionRemark>, FieldError> {
    let (name, address) = (fields.word("Name")?, fields.word("Address")?);
    let mut doubts = Vec::new();
    if !name.is_empty() && !is_dns_label(&name) {
        let text = "DNS clients may not find this name: use letters, digits and -, at most 63";
        doubts.push(fields.remark("Name", text));
    }
    let with_port = |(host, port): (&str, &str)| !host.contains(':') && port.parse::<u16>().is_ok();
    if address.rsplit_once(':').is_some_and(with_port) {
        doubts.push(fields.remark(
            "Address",
            "clients cannot use an address with a port: write the port under \"port\"",
        ));
    }
    Ok(doubts)
}

fn read_proxy(
    fields: &DefinitionFields<'_>,
    dialect: DefinitionSyntax,
) -> Result<proxy::ProxyDefinition, FieldError> {
    let Some(given) = fields.get("Proxy") else { return Ok(proxy::ProxyDefinition::default()) };
    let plain = match dialect {
        DefinitionSyntax::File => &unwrapped(given.value),
        DefinitionSyntax::Api => given.value,
    };
    proxy::ProxyDefinition::read(plain).map_err(|error| match (dialect, error) {
        (DefinitionSyntax::File, InputError::UnknownField(key)) => {
            FieldError::decode(&given.pointer, format!("unknown key {}", quote(&key)))
        }
        (_, error) => FieldError::decode(&given.pointer, error.to_string()),
    })
}

/// Removes the lists that tools put around the objects of a proxy when they convert HCL to JSON.
fn unwrapped(value: &Value) -> Value {
    /// Keys whose values really are lists.
    const LISTS: [&str; 3] = ["upstreams", "paths", "envoy_extensions"];
    match value {
        Value::Array(items) => match items.as_slice() {
            [item @ Value::Object(_)] => unwrapped(item),
            items => items.iter().map(unwrapped).collect(),
        },
        Value::Object(map) => {
            let member = |(key, value): (&String, &Value)| {
                let value = match value {
                    Value::Array(items) if LISTS.contains(&key.to_lowercase().as_str()) => {
                        items.iter().map(unwrapped).collect()
                    }
                    // In HCL, a list with one block looks like a single object, so convert the
                    // object to a list.
                    Value::Object(_) if LISTS.contains(&key.to_lowercase().as_str()) => {
                        Value::Array(vec![unwrapped(value)])
                    }
                    value => unwrapped(value),
                };
                (key.clone(), value)
            };
            Value::Object(map.iter().map(member).collect())
        }
        value => value.clone(),
    }
}

fn read_addresses(
    fields: &DefinitionFields<'_>,
    dialect: DefinitionSyntax,
) -> Result<BTreeMap<Name, ServiceAddressV1>, FieldError> {
    let pairs = fields.map("TaggedAddresses")?.into_iter().map(|(key, given)| {
        let address = DefinitionFields::read(given, ADDRESS, dialect, "ServiceAddress")?;
        let row = ServiceAddressV1 {
            address: address.word("Address")?.into(),
            port: address.port("Port")?,
        };
        Ok((Name::from(key), row))
    });
    pairs.collect()
}

/// Reads `Check` and `Checks`. The check in `Check` comes first over HTTP, and last in files. An
/// empty `Check` is ignored. In files, `check` may be a list, because tools that convert HCL to
/// JSON write repeated blocks as a list.
fn read_checks(
    fields: &DefinitionFields<'_>,
    dialect: DefinitionSyntax,
) -> Result<Vec<RawCheck>, FieldError> {
    let read = |given| RawCheck::read(given, dialect, true);
    let mut checks = Vec::new();
    for given in fields.list("Checks")? {
        checks.push(read(given)?);
    }
    match dialect {
        DefinitionSyntax::File => {
            for given in fields.list("Check")? {
                checks.extend(Some(read(given)?).filter(|check| !check.is_empty()));
            }
        }
        DefinitionSyntax::Api => {
            let check = fields.get("Check").map(read).transpose()?;
            if let Some(check) = check.filter(|check| !check.is_empty()) {
                checks.insert(0, check);
            }
        }
    }
    Ok(checks)
}

fn build_checks(
    raw: Vec<RawCheck>,
    id: &Name,
    name: &str,
    dialect: DefinitionSyntax,
) -> Result<Vec<CheckDefinition>, FieldError> {
    let several = raw.len() > 1;
    let bad_status = raw.iter().any(|check| status_of(&check.status).is_none());
    let mut checks = Vec::with_capacity(raw.len());
    for (i, check) in raw.into_iter().enumerate() {
        let owner = OwningService { id, name, position: several.then_some(i + 1) };
        checks.push(check.build(Some(&owner)).map_err(|fault| match dialect {
            DefinitionSyntax::File => fault,
            DefinitionSyntax::Api => fault.in_check(),
        })?);
    }
    if bad_status {
        let text = "Status for checks must 'passing', 'warning', 'critical'";
        return Err(FieldError::invalid("", text).with_sidecar_text(text));
    }
    Ok(checks)
}

/// Returns whether resolvers can query this text as one label of a name (RFC 1123 §2.1).
pub(super) fn is_dns_label(text: &str) -> bool {
    (1..=63).contains(&text.len()) && text.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'-')
}

/// Maximum number of tags that a warning quotes. Further tags are only counted.
const TAGS_QUOTED: usize = 3;

/// Warns about tags such as `a=b`, which DNS queries cannot contain. There is only one warning for
/// all tags, because such tags are often meant for other programs.
pub fn tag_warning<'a>(tags: impl IntoIterator<Item = &'a Name>) -> Option<String> {
    let odd = tags.into_iter().filter(|tag| !tag.split('.').all(is_dns_label));
    let odd: Vec<String> = odd.map(|tag| format!("{:?}", &**tag)).collect();
    let quoted = odd.get(..odd.len().min(TAGS_QUOTED)).filter(|some| !some.is_empty())?;
    let more = match odd.len() - quoted.len() {
        0 => String::new(),
        count => format!(" and {count} more"),
    };
    Some(format!(
        "tags that cannot be queried over DNS: {}{more}; use only letters, digits, - and dots",
        quoted.join(", ")
    ))
}

fn is_unspecified(address: &str) -> bool {
    without_brackets(address).parse::<IpAddr>().is_ok_and(|ip| ip.is_unspecified())
}

fn weights(given: Option<(i64, i64)>) -> Result<WeightsV1, &'static str> {
    let Some((passing, warning)) = given else { return Ok(WeightsV1::default()) };
    if passing < 1 {
        return Err("Passing must be greater than 0");
    }
    if warning < 0 {
        return Err("Warning must be greater or equal than 0");
    }
    match (u16::try_from(passing), u16::try_from(warning)) {
        (Ok(passing), Ok(warning)) => Ok(WeightsV1 { passing, warning }),
        _ => Err("DNS Weight must be between 0 and 65535"),
    }
}

/// Adds the service's own address as a tagged address for the LAN and the WAN, for example as
/// `lan_ipv4` and `wan_ipv4`. Keeps tagged addresses that the definition sets.
pub(super) fn add_tagged(tagged: &mut BTreeMap<Name, ServiceAddressV1>, address: &str, port: u16) {
    let Ok(ip) = address.parse::<IpAddr>() else { return };
    let keys = if ip.is_ipv4() { ["lan_ipv4", "wan_ipv4"] } else { ["lan_ipv6", "wan_ipv6"] };
    for key in keys {
        tagged
            .entry(key.into())
            .or_insert_with(|| ServiceAddressV1 { address: address.into(), port });
    }
}

fn check_families(tagged: &BTreeMap<Name, ServiceAddressV1>) -> Result<(), String> {
    for (key, address) in tagged {
        let ip = ip_address(&address.address);
        let family = match &**key {
            "lan_ipv4" | "wan_ipv4" if !ip.is_some_and(|ip| ip.is_ipv4()) => "ipv4",
            "lan_ipv6" | "wan_ipv6" if !ip.is_some_and(|ip| ip.is_ipv6()) => "ipv6",
            _ => continue,
        };
        return Err(format!(
            "Service tagged address {} must be a valid {family} address",
            quote(key)
        ));
    }
    Ok(())
}
