//! Reads `state.bin`: the map `{LastIndex}`, and then records. Each is one byte for its type and one value, so
//! unknown types can be skipped.

use std::collections::BTreeMap;
use std::io::{BufRead, Read};

use model::text::duration::GoDuration;
use rmpv::Value as Packed;
use serde_json::{Value, json};

use super::packed;
use crate::fields::{only, text, without};
use crate::migrate::inventory::KeyContent;
use crate::migrate::records::ConsulSnapshot;

/// Go's zero time, which stands for no time.
const NO_TIME: [u8; 13] = [1, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0];

/// What a snapshot holds.
#[derive(Debug, Default)]
pub(super) struct SnapshotState {
    pub(super) snapshot: ConsulSnapshot,
    /// The certificate of the root that signs for the service mesh.
    pub(super) root_pem: Option<String>,
    /// The private keys of the built-in authority, also earlier ones.
    pub(super) key_pems: Vec<String>,
    pub(super) cluster_id: String,
    /// The nodes so far, by the name of their peer and their own.
    nodes: BTreeMap<(String, String), Value>,
}

impl SnapshotState {
    pub(super) fn read(mut bytes: impl BufRead) -> Result<Self, String> {
        let index = packed::read(&mut bytes).ok().and_then(|header| header["LastIndex"].as_u64());
        let index =
            index.ok_or("it has another format; for Muster's, use muster snapshot restore")?;
        let mut state = Self::default();
        state.snapshot.index = index;

        for number in 1_u64.. {
            let Some(kind) = (&mut bytes).bytes().next() else { break };
            let kind = kind.map_err(|error| error.to_string())?;
            packed::read(&mut bytes)
                .and_then(|record| state.add(kind, &record))
                .map_err(|why| format!("record {number}, of type {kind}: {why}"))?;
        }
        state.snapshot.nodes = std::mem::take(&mut state.nodes).into_values().collect();
        Ok(state)
    }

    fn add(&mut self, kind: u8, record: &Packed) -> Result<(), String> {
        let objects = &mut self.snapshot.objects;
        match kind {
            0 => self.add_registration(&object(record)?)?,
            2 => self.add_key(record)?,
            3 => objects.sessions.push(object(record)?),
            7 => objects.queries.push(object(record)?),
            9 => {
                let durations = ["LastContactThreshold", "ServerStabilizationTime"];
                objects.autopilot = Some(with_durations(object(record)?, &durations));
            }
            12 => objects.intentions.push(without(&object(record)?, &["CreatedAt", "UpdatedAt"])),
            13 if record["Active"].as_bool() == Some(true) => {
                self.root_pem = record["RootCert"].as_str().map(str::to_owned);
            }
            14 => self.key_pems.extend(record["PrivateKey"].as_str().map(str::to_owned)),
            15 => {
                let settings = object(record)?;
                text(&settings, "ClusterID").clone_into(&mut self.cluster_id);
                objects.authority = Some(without(&settings, &["ClusterID"]));
            }
            17 => objects.tokens.push(token(record)?),
            19 => objects.policies.push(without(&object(record)?, &["Syntax"])),
            22 => objects.config_entries.push(config_entry(record)?),
            23 => objects.roles.push(object(record)?),
            25 => objects.binding_rules.push(object(record)?),
            27 => objects.auth_methods.push(with_durations(object(record)?, &["MaxTokenTTL"])),
            // Each cluster derives these itself: tombstones, coordinates, the mark of the ACL bootstrap, earlier
            // roots, indexes, unfinished writes, the states of gateways, flags of upgrades, and virtual addresses.
            5 | 6 | 11 | 13 | 16 | 29..=34 => {}
            4 => self.count("legacy tokens"),
            10 => self.count("network areas"),
            35 | 38 | 40 => self.count("cluster peering"),
            42 => self.count("resources"),
            kind => self.count(&format!("type {kind}")),
        }
        Ok(())
    }

    fn count(&mut self, what: &str) {
        *self.snapshot.unknown.entry(what.to_owned()).or_default() += 1;
    }

    /// Adds a node, alone or with one service or check.
    fn add_registration(&mut self, record: &Value) -> Result<(), String> {
        let name = record["Node"].as_str().ok_or("it names no node")?;
        let key = (text(record, "PeerName").to_owned(), name.to_owned());
        let node = self.nodes.entry(key).or_insert_with(|| {
            let fields = ["ID", "Node", "Address", "TaggedAddresses", "PeerName", "Locality"];
            let mut node = only(record, &fields);
            node["Meta"] = record["NodeMeta"].clone();
            node["Services"] = json!([]);
            node["Checks"] = json!([]);
            node
        });

        if let (Value::Object(_), Value::Array(services)) =
            (&record["Service"], &mut node["Services"])
        {
            let mut service = without(&record["Service"], &["LocallyRegisteredAsSidecar"]);
            service["Proxy"] = without(&service["Proxy"], &["MutualTLSMode"]);
            services.push(service);
        }
        if let (Value::Object(_), Value::Array(checks)) = (&record["Check"], &mut node["Checks"]) {
            let mut check = record["Check"].clone();
            let durations = ["Interval", "Timeout", "DeregisterCriticalServiceAfter"];
            check["Definition"] = with_durations(check["Definition"].take(), &durations);
            checks.push(check);
        }
        Ok(())
    }

    fn add_key(&mut self, record: &Packed) -> Result<(), String> {
        let key = packed::bytes(&record["Key"]).ok_or("it names no key")?;
        let Ok(key) = str::from_utf8(key) else {
            self.count("keys whose names are not UTF-8");
            return Ok(());
        };

        let content = KeyContent {
            flags: record["Flags"].as_u64().unwrap_or(0),
            value: packed::bytes(&record["Value"]).unwrap_or_default().to_vec(),
            session: record["Session"].as_str().filter(|id| !id.is_empty()).map(str::to_owned),
        };
        self.snapshot.keys.insert(key.to_owned(), content);
        Ok(())
    }
}

/// Converts a record, without the fields that each cluster generates.
fn object(record: &Packed) -> Result<Value, String> {
    if !record.is_map() {
        return Err("it is no map".to_owned());
    }
    Ok(without(&packed::json(record), &[]))
}

/// Writes the durations in these fields as texts, where the HTTP API does.
fn with_durations(mut object: Value, fields: &[&str]) -> Value {
    for field in fields {
        if let Some(value) = object.get_mut(field)
            && let Some(nanoseconds) = value.as_i64()
        {
            *value = GoDuration(nanoseconds).to_string().into();
        }
    }
    object
}

/// Fails for an expiry that cannot be read, because the token would be valid for ever.
fn token(record: &Packed) -> Result<Value, String> {
    let mut token = without(&object(record)?, &["ExpirationTime", "ExpirationTTL"]);
    let expiry = &record["ExpirationTime"];
    if !expiry.is_nil() && !packed::bytes(expiry).is_some_and(|time| time.starts_with(&NO_TIME)) {
        token["ExpirationTime"] = packed::time(expiry).ok_or("its expiry is no time")?.into();
    }
    Ok(token)
}

/// Reads bytes that hold the kind, and then a request with the entry. That of `proxy-defaults` is bytes again.
fn config_entry(record: &Packed) -> Result<Value, String> {
    let mut bytes = packed::bytes(record).ok_or("it is no config entry")?;
    let kind = packed::read(&mut bytes)?;
    let request = packed::read(&mut bytes)?;
    let entry = match packed::bytes(&request["Entry"]) {
        Some(inner) => object(&packed::read(inner)?)?,
        None => object(&request["Entry"])?,
    };

    let mut entry = with_durations(entry, &["ConnectTimeout", "RequestTimeout"]);
    entry["Kind"] = kind.as_str().ok_or("it has no kind")?.into();
    for route in entry.get_mut("Routes").and_then(Value::as_array_mut).into_iter().flatten() {
        if let Some(destination) = route.get_mut("Destination") {
            *destination = with_durations(destination.take(), &["RequestTimeout", "IdleTimeout"]);
        }
    }
    for source in entry.get_mut("Sources").and_then(Value::as_array_mut).into_iter().flatten() {
        *source = without(source, &["LegacyCreateTime", "LegacyUpdateTime"]);
    }
    Ok(entry)
}
