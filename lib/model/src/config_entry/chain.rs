//! Compiles the discovery chain of a service: its router, splitters and resolvers as one graph
//! (Consul API docs, /v1/discovery-chain).

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;

use serde_json::{Map, Value, json};
use sha2::{Digest as _, Sha256};

use super::decode::{DecodeError, decode};
use super::graph::{ChainTarget, ConfigEntryGraph, StoredEntries, failover_targets};
use super::schema::{EntryField, EntryFieldType, field, flag, list, map, object, set, text};
use super::{ConfigEntry, ConfigKind, InvalidEntry, referenced_services};
use crate::id::Name;
use crate::row::{ConfigEntryV1, SecretV1};
use crate::text::case;
use crate::text::duration::{GoDuration, quote};

/// The kinds of entries from which chains are compiled.
pub const CHAIN_INPUTS: [ConfigKind; 5] = [
    ConfigKind::ProxyDefaults,
    ConfigKind::ServiceDefaults,
    ConfigKind::ServiceResolver,
    ConfigKind::ServiceRouter,
    ConfigKind::ServiceSplitter,
];

/// Maximum size of the nodes and targets of a chain, in bytes of JSON. Nested splitters multiply
/// their splits, so small entries can describe a huge chain.
const CHAIN_BYTES_MAX: usize = 8 << 20;
/// Maximum number of redirects that are followed for one chain.
const REDIRECTS_MAX: usize = 100_000;

/// The fields of another service's `service-defaults` that a chain needs.
const SHOWN_DEFAULTS: [&str; 6] =
    ["Kind", "Name", "Protocol", "TransparentProxy", "MeshGateway", "ExternalSNI"];

static NULL: Value = Value::Null;

const OVERRIDES: &[EntryField] = &[
    field("OverrideMeshGateway", EntryFieldType::Object(&[field("Mode", EntryFieldType::Text)])),
    field("OverrideProtocol", EntryFieldType::Text),
    field("OverrideConnectTimeout", EntryFieldType::Duration),
];

/// Values with which a client replaces those of the entries. An empty text replaces nothing.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ChainOverrides {
    /// Mode of mesh gateways.
    pub mesh_gateway: String,
    /// Protocol of the chain. One that is not based on HTTP leaves out routers and splitters.
    pub protocol: String,
    /// Time limit for connecting, such as `5s`.
    pub connect_timeout: String,
}

impl ChainOverrides {
    /// Reads the body of a request, in all spellings that config entries accept.
    pub fn decode(payload: &Value) -> Result<Self, DecodeError> {
        let fields = decode(OVERRIDES, payload)?;
        let timeout = text(&fields, "OverrideConnectTimeout");
        let is_positive = GoDuration::parse(timeout).is_ok_and(|timeout| timeout.0 > 0);
        Ok(Self {
            mesh_gateway: text(&fields["OverrideMeshGateway"], "Mode").to_owned(),
            protocol: text(&fields, "OverrideProtocol").to_owned(),
            connect_timeout: if is_positive { timeout.to_owned() } else { String::new() },
        })
    }
}

/// The chain to compile.
#[derive(Debug, Clone, Copy)]
pub struct ChainRequest<'a> {
    /// The service at which the chain begins.
    pub service: &'a str,
    /// The datacenter of targets that name none.
    pub datacenter: &'a str,
    /// The trust domain of the cluster, which ends with `.consul`.
    pub trust_domain: &'a str,
    /// Values that replace those of the entries.
    pub overrides: &'a ChainOverrides,
}

/// Returns all entries that the chain of a service can depend on, ordered by kind and name. `get`
/// finds an entry without regard to the case of its name.
///
/// The reader may lack the permission for other services, so their `service-defaults` have only the
/// fields that the chain shows.
pub fn chain_entries(
    service: &Name,
    get: &dyn Fn(ConfigKind, &Name) -> Option<Arc<ConfigEntryV1>>,
) -> Vec<Arc<ConfigEntryV1>> {
    let mut rows: Vec<_> = get(ConfigKind::ProxyDefaults, &"global".into()).into_iter().collect();
    let mut seen = BTreeSet::new();
    let mut waiting = vec![Name::clone(service)];
    while let Some(name) = waiting.pop() {
        let is_first = seen.is_empty();
        if !seen.insert(name.to_lowercase()) {
            continue;
        }
        let defaults = get(ConfigKind::ServiceDefaults, &name);
        rows.extend(defaults.map(|row| if is_first { row } else { reduced_defaults(&row) }));
        let router = is_first.then_some(ConfigKind::ServiceRouter);
        let kinds = [ConfigKind::ServiceSplitter, ConfigKind::ServiceResolver];
        for row in kinds.into_iter().chain(router).filter_map(|kind| get(kind, &name)) {
            waiting.extend(referenced_services(&row));
            rows.push(row);
        }
    }
    rows.sort_by(|a, b| (&a.kind, &a.name).cmp(&(&b.kind, &b.name)));
    rows
}

fn reduced_defaults(row: &ConfigEntryV1) -> Arc<ConfigEntryV1> {
    let mut fields: Map<String, Value> = serde_json::from_str(&row.json.0).unwrap_or_default();
    fields.retain(|key, _| SHOWN_DEFAULTS.contains(&key.as_str()));
    let json = SecretV1(Value::Object(fields).to_string().into());
    Arc::new(ConfigEntryV1 { json, ..row.clone() })
}

/// Compiles a chain from its [`chain_entries`], and returns it as clients receive it.
pub fn compile_chain(
    rows: &[Arc<ConfigEntryV1>],
    request: ChainRequest<'_>,
) -> Result<Value, InvalidEntry> {
    let keyed = rows.iter().map(|row| ((&*row.kind, row.name.to_lowercase()), row));
    let stored = ChainEntries(keyed.collect());
    let graph = ConfigEntryGraph::unchanged(&stored);
    // The compiler relies on this check: it finds circles, and limits the depth of splitters.
    graph.check_chain(request.service)?;
    let protocol = &*request.overrides.protocol;
    let compiler = ChainCompiler {
        graph: &graph,
        request,
        follows_requests: matches!(protocol, "" | "http" | "http2" | "grpc"),
        applied: ChainOverrides::default(),
        nodes: BTreeMap::new(),
        targets: BTreeMap::new(),
        splits: BTreeMap::new(),
        bytes: 0,
        redirects: 0,
    };
    compiler.compile()
}

/// The entries of one chain, by kind and lower-case name.
struct ChainEntries<'a>(BTreeMap<(&'a str, String), &'a Arc<ConfigEntryV1>>);

impl StoredEntries for ChainEntries<'_> {
    fn get(&self, kind: ConfigKind, name: &str) -> Option<Arc<ConfigEntryV1>> {
        self.0.get(&(kind.word(), name.to_lowercase())).map(|row| Arc::clone(row))
    }

    fn of_kind(&self, kind: ConfigKind) -> Vec<Arc<ConfigEntryV1>> {
        let rows = self.0.values().filter(|row| &*row.kind == kind.word());
        rows.map(|row| Arc::clone(row)).collect()
    }

    fn referring_to(&self, kind: ConfigKind, service: &str) -> Vec<Arc<ConfigEntryV1>> {
        let mut rows = self.of_kind(kind);
        rows.retain(|row| referenced_services(row).iter().any(|to| case::same(to, service)));
        rows
    }
}

struct ChainCompiler<'a> {
    graph: &'a ConfigEntryGraph<'a>,
    request: ChainRequest<'a>,
    /// Whether routers and splitters are part of the chain.
    follows_requests: bool,
    /// The overrides that have changed something.
    applied: ChainOverrides,
    nodes: BTreeMap<String, Value>,
    targets: BTreeMap<String, Value>,
    /// The splits of each splitter, after those of nested splitters were inserted.
    splits: BTreeMap<String, Rc<[Value]>>,
    bytes: usize,
    redirects: usize,
}

impl ChainCompiler<'_> {
    fn compile(mut self) -> Result<Value, InvalidEntry> {
        let ChainRequest { service, datacenter, overrides, .. } = self.request;
        let start = match self.request_rules(ConfigKind::ServiceRouter, service) {
            Some(router) => self.router_node(router.fields())?,
            None => self.next_node(&self.local(service))?,
        };
        let mut protocol = self.graph.protocol(service);
        if !overrides.protocol.is_empty() && overrides.protocol != protocol {
            protocol.clone_from(&overrides.protocol);
            self.applied.protocol.clone_from(&overrides.protocol);
        }
        let resolver = self.nodes.get(&start).map_or(&NULL, |node| &node["Resolver"]);
        let target = self.targets.get(text(resolver, "Target"));
        let is_default = flag(resolver, "Default")
            && target.is_some_and(|target| text(target, "Service") == service);
        let own = self.graph.get(ConfigKind::ServiceDefaults, service);
        let global = self.graph.get(ConfigKind::ProxyDefaults, "global");
        let extensions =
            [fields(&global), fields(&own)].map(|of| list(of, "EnvoyExtensions")).concat();
        let mut chain = without_defaults(json!({
            "ServiceName": service,
            "Namespace": "default",
            "Partition": "default",
            "Datacenter": datacenter,
            "CustomizationHash": self.customization_hash(),
            "Default": is_default,
            "Protocol": protocol,
            "ServiceMeta": fields(&own)["Meta"],
            "EnvoyExtensions": extensions,
            "StartNode": start,
        }));
        set(&mut chain, "Nodes", Value::Object(self.nodes.into_iter().collect()));
        set(&mut chain, "Targets", Value::Object(self.targets.into_iter().collect()));
        set(&mut chain, "AutoVirtualIPs", Value::Null);
        set(&mut chain, "ManualVirtualIPs", Value::Null);
        Ok(chain)
    }

    /// Returns eight digits that distinguish a chain with overrides; empty if they changed nothing.
    fn customization_hash(&self) -> String {
        if self.applied == ChainOverrides::default() {
            return String::new();
        }
        let ChainOverrides { mesh_gateway, protocol, connect_timeout } = &self.applied;
        let hash = Sha256::digest(format!("{mesh_gateway} {connect_timeout} {protocol}"));
        crate::text::hex(&hash[..4])
    }

    fn local(&self, service: &str) -> ChainTarget {
        ChainTarget { datacenter: self.request.datacenter.to_owned(), ..ChainTarget::new(service) }
    }

    /// Returns the router or splitter of a service, unless the client's protocol excludes it.
    fn request_rules(&mut self, kind: ConfigKind, service: &str) -> Option<Rc<ConfigEntry>> {
        let entry = self.graph.get(kind, service)?;
        if !self.follows_requests {
            self.applied.protocol.clone_from(&self.request.overrides.protocol);
        }
        self.follows_requests.then_some(entry)
    }

    /// Adds the size of a part to that of the chain, and returns the part.
    fn counted(&mut self, part: Value) -> Result<Value, InvalidEntry> {
        self.bytes += part.to_string().len();
        if self.bytes > CHAIN_BYTES_MAX { Err(self.too_large()) } else { Ok(part) }
    }

    fn too_large(&self) -> InvalidEntry {
        InvalidEntry(format!("discovery chain {} is too large", quote(self.request.service)))
    }

    /// Stores a node, and returns its key.
    fn add_node(&mut self, node: Value) -> Result<String, InvalidEntry> {
        let key = format!("{}:{}", text(&node, "Type"), text(&node, "Name"));
        let node = self.counted(without_defaults(node))?;
        self.nodes.insert(key.clone(), node);
        Ok(key)
    }

    fn router_node(&mut self, router: &Value) -> Result<String, InvalidEntry> {
        let service = self.request.service;
        let other_requests = json!({
            "Match": {"HTTP": {"PathPrefix": "/"}},
            "Destination": {"Service": service, "Namespace": "default", "Partition": "default"},
        });
        let mut routes = Vec::new();
        for route in list(router, "Routes").iter().chain([&other_requests]) {
            let next = self.next_node(&self.local(service).rewritten(&route["Destination"]))?;
            routes.push(json!({"Definition": route, "NextNode": next}));
        }
        let name = format!("{service}.default.default");
        self.add_node(json!({"Type": "router", "Name": name, "Routes": routes}))
    }

    /// Returns the key of the splitter for a target, or else that of its resolver.
    fn next_node(&mut self, target: &ChainTarget) -> Result<String, InvalidEntry> {
        let Some(splits) = self.splits(target)? else { return self.resolver_node(target) };
        let name = format!("{}.default.default", target.service);
        let key = format!("splitter:{name}");
        if self.nodes.contains_key(&key) {
            return Ok(key);
        }
        let next = splits.iter().filter_map(|split| self.nodes.get(text(split, "NextNode")));
        let balancer = next
            .map(|node| &node["LoadBalancer"])
            .find(|balancer| matches!(text(balancer, "Policy"), "ring_hash" | "maglev"));
        let node =
            json!({"Type": "splitter", "Name": name, "Splits": &*splits, "LoadBalancer": balancer});
        self.add_node(node)
    }

    /// Returns the splits for a target, each of which leads to a resolver. `None` without a splitter.
    fn splits(&mut self, target: &ChainTarget) -> Result<Option<Rc<[Value]>>, InvalidEntry> {
        let service = &target.service;
        if !target.subset.is_empty() {
            return Ok(None);
        }
        let Some(splitter) = self.request_rules(ConfigKind::ServiceSplitter, service) else {
            return Ok(None);
        };
        if let Some(known) = self.splits.get(service) {
            return Ok(Some(Rc::clone(known)));
        }
        let mut splits = Vec::new();
        for split in list(splitter.fields(), "Splits") {
            let (next, weight) = (target.rewritten(split), weight_of(split));
            let is_own = case::same(&next.service, service);
            let Some(nested) = (if is_own { None } else { self.splits(&next)? }) else {
                let node = self.resolver_node(&next)?;
                splits.push(self.counted(compiled_split(split.clone(), weight, &node))?);
                continue;
            };
            for inner in nested.iter() {
                let definition = with_headers_of(split, inner["Definition"].clone());
                let share = (weight * weight_of(inner)).round() / 100.0;
                let compiled = compiled_split(definition, share, text(inner, "NextNode"));
                splits.push(self.counted(compiled)?);
            }
        }
        let splits: Rc<[Value]> = splits.into();
        self.splits.insert(service.clone(), Rc::clone(&splits));
        Ok(Some(splits))
    }

    fn resolver_node(&mut self, target: &ChainTarget) -> Result<String, InvalidEntry> {
        let (target, id) = self.add_target(target.clone())?;
        let key = format!("resolver:{id}");
        if self.nodes.contains_key(&key) {
            return Ok(key);
        }
        let entry = self.graph.get(ConfigKind::ServiceResolver, &target.service);
        let resolver = fields(&entry);
        let mut others = Vec::new();
        for other in failover_targets(&target, resolver) {
            others.push(self.add_target(other)?.1);
        }
        let rules = &resolver["Failover"];
        let own_policy = &rules.get(&target.subset).unwrap_or(&rules["*"])["Policy"];
        let global = self.graph.get(ConfigKind::ProxyDefaults, "global");
        let policy = match text(own_policy, "Mode") {
            "" => &fields(&global)["FailoverPolicy"],
            _ => own_policy,
        };
        let failover = (!others.is_empty())
            .then(|| without_defaults(json!({"Targets": others, "Policy": policy})));
        let is_default = resolver.as_object().is_none_or(|fields| {
            fields.keys().all(|key| matches!(key.as_str(), "Kind" | "Name" | "Meta"))
        });
        let details = without_defaults(json!({
            "Default": is_default,
            "ConnectTimeout": self.connect_timeout(resolver),
            "RequestTimeout": resolver["RequestTimeout"],
            "Target": id,
            "Failover": failover,
            // Only a redirect to the target itself is left here. Muster's proxy then stays in that datacenter.
            "Redirected": resolver["Redirect"].is_object(),
        }));
        self.add_node(json!({
            "Type": "resolver",
            "Name": id,
            "Resolver": details,
            "LoadBalancer": resolver["LoadBalancer"],
        }))
    }

    /// Follows the redirects and default subsets that apply to a target. Returns where they end,
    /// and the name of the cluster peer if the last redirect names one.
    fn redirected(
        &mut self,
        mut target: ChainTarget,
    ) -> Result<(ChainTarget, String), InvalidEntry> {
        loop {
            let entry = self.graph.get(ConfigKind::ServiceResolver, &target.service);
            let redirect = &fields(&entry)["Redirect"];
            let mut next = target.rewritten(redirect);
            if next == target && target.subset.is_empty() {
                text(fields(&entry), "DefaultSubset").clone_into(&mut next.subset);
            }
            let peer = text(redirect, "Peer");
            if next == target || !peer.is_empty() {
                return Ok((next, peer.to_owned()));
            }
            self.redirects += 1;
            if self.redirects > REDIRECTS_MAX {
                return Err(self.too_large());
            }
            target = next;
        }
    }

    /// Stores the target to which `wanted` leads. Returns that target and its id.
    fn add_target(&mut self, wanted: ChainTarget) -> Result<(ChainTarget, String), InvalidEntry> {
        let (target, peer) = self.redirected(wanted)?;
        let ChainTarget { service, subset, datacenter } = &target;
        let name = if subset.is_empty() { service.clone() } else { format!("{subset}.{service}") };
        let is_peered = !peer.is_empty();
        let id = match is_peered {
            true => format!("{service}.default.default.external.{peer}"),
            false => format!("{name}.default.default.{datacenter}"),
        };
        if self.targets.contains_key(&id) {
            return Ok((target, id));
        }
        let name = match is_peered {
            true => String::new(),
            false => format!("{name}.default.{datacenter}.internal.{}", self.request.trust_domain),
        };
        let resolver = self.graph.get(ConfigKind::ServiceResolver, service);
        let own = self.graph.get(ConfigKind::ServiceDefaults, service);
        let global = self.graph.get(ConfigKind::ProxyDefaults, "global");
        let external = text(fields(&own), "ExternalSNI");
        // Requests to a service outside of the mesh pass no gateway.
        let defaults = [fields(&own), fields(&global)].map(|of| match external {
            "" => of,
            _ => &NULL,
        });
        let modes = defaults.map(|of| text(&of["MeshGateway"], "Mode"));
        let mut mode = modes.into_iter().find(|mode| !mode.is_empty()).unwrap_or_default();
        let overrides = self.request.overrides;
        if external.is_empty()
            && !overrides.mesh_gateway.is_empty()
            && overrides.mesh_gateway != mode
        {
            mode = &overrides.mesh_gateway;
            self.applied.mesh_gateway.clone_from(&overrides.mesh_gateway);
        }
        let is_direct = defaults.iter().any(|of| flag(&of["TransparentProxy"], "DialedDirectly"));
        let sni = if external.is_empty() { name.as_str() } else { external };
        let selection = fields(&resolver)["Subsets"].get(subset).cloned();
        let compiled = without_defaults(json!({
            "ID": id,
            "Service": service,
            "ServiceSubset": subset,
            "Namespace": "default",
            "Partition": "default",
            "Datacenter": (!is_peered).then_some(datacenter),
            "Peer": peer,
            "MeshGateway": without_defaults(json!({"Mode": mode})),
            "Subset": selection.unwrap_or_else(|| json!({})),
            "TransparentProxy": without_defaults(json!({"DialedDirectly": is_direct})),
            "ConnectTimeout": self.connect_timeout(fields(&resolver)),
            "External": !external.is_empty(),
            "SNI": sni,
            "Name": name,
        }));
        let compiled = self.counted(compiled)?;
        self.targets.insert(id.clone(), compiled);
        Ok((target, id))
    }

    fn connect_timeout(&mut self, resolver: &Value) -> String {
        let own = match text(resolver, "ConnectTimeout") {
            "" => "5s",
            own => own,
        };
        let wanted = &self.request.overrides.connect_timeout;
        if wanted.is_empty() || wanted == own {
            return own.to_owned();
        }
        self.applied.connect_timeout.clone_from(wanted);
        wanted.clone()
    }
}

/// Returns the fields of an entry; null if it does not exist.
fn fields(entry: &Option<Rc<ConfigEntry>>) -> &Value {
    entry.as_ref().map_or(&NULL, |entry| entry.fields())
}

/// Removes the fields that Consul omits: null, false, empty texts and empty lists.
fn without_defaults(mut object: Value) -> Value {
    if let Some(fields) = object.as_object_mut() {
        fields.retain(|_, value| match value {
            Value::Null | Value::Bool(false) => false,
            Value::String(text) => !text.is_empty(),
            Value::Array(items) => !items.is_empty(),
            _ => true,
        });
    }
    object
}

/// Returns the weight of a split, in percent.
fn weight_of(split: &Value) -> f64 {
    split["Weight"].as_f64().unwrap_or_default()
}

fn compiled_split(definition: Value, weight: f64, next: &str) -> Value {
    let weight = if weight.fract() == 0.0 { json!(weight as u64) } else { json!(weight) };
    json!({"Definition": definition, "Weight": weight, "NextNode": next})
}

/// Adds the changes of headers that an outer split defines to a nested split, whose own ones win.
fn with_headers_of(outer: &Value, mut inner: Value) -> Value {
    for part in ["RequestHeaders", "ResponseHeaders"] {
        let Some(mut merged) = object(outer, part).cloned() else { continue };
        for action in ["Add", "Set"] {
            for (header, value) in map(&inner[part], action) {
                merged[action][header] = value.clone();
            }
        }
        let removed = [list(&merged, "Remove"), list(&inner[part], "Remove")].concat();
        set(&mut merged, "Remove", removed.into());
        set(&mut inner, part, without_defaults(merged));
    }
    inner
}
