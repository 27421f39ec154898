//! Instances that `muster migrate -follow` mirrors from a Nacos server (no I/O).
//!
//! A mirror is registered through Consul's API, which has no clusters, no fractions in weights and
//! no dots in keys of metadata. So the notes of its check hold these, as
//! `nacos CLUSTER WEIGHT METADATA`.

use model::instance::names::MIRROR_CHECK;
use model::instance::{CatalogInstance, NewInstanceV1};
use model::row::NameMap;
use serde_json::{Value, json};

use super::instance::{self, DEFAULT_CLUSTER};
use crate::fields::{RequestFields, pairs_of};
use crate::names::ServiceName;

/// Reads an instance in the list of a Nacos server. Also returns the notes for its mirror.
pub fn read_mirrored(
    host: &Value,
    group: &str,
    name: &str,
) -> Result<(NewInstanceV1, String), String> {
    let (names, host) =
        (json!({"serviceName": name, "groupName": group}).into(), host.clone().into());
    let service = ServiceName::parse(RequestFields::Json(&names)).map_err(|error| error.message)?;
    let fields = RequestFields::Json(&host);
    let instance = instance::parse(fields, &service).map_err(|error| error.message)?;
    let cluster = fields.text("clusterName").unwrap_or(DEFAULT_CLUSTER.into());
    // The same instance must have the same notes each time, so the keys are sorted.
    let pairs =
        instance.metadata.iter().map(|(key, value)| (key.to_string(), Value::from(&**value)));
    let (weight, metadata) = (instance.weight.number(), pairs.collect::<Value>());
    Ok((instance, format!("nacos {cluster} {weight} {metadata}")))
}

/// The notes of a mirror.
pub(super) struct MirrorNotes<'a> {
    pub(super) cluster: &'a str,
    rest: &'a str,
}

impl<'a> MirrorNotes<'a> {
    /// Returns `None` if the instance is no mirror of an instance of Nacos.
    pub(super) fn of(instance: &'a CatalogInstance) -> Option<Self> {
        let check = instance.rows.checks.iter().find(|check| check.id.starts_with(MIRROR_CHECK))?;
        let (cluster, rest) = check.notes.strip_prefix("nacos ")?.split_once(' ')?;
        Some(Self { cluster, rest })
    }

    pub(super) fn weight_and_metadata(&self) -> Option<(f64, NameMap)> {
        let (weight, metadata) = self.rest.split_once(' ')?;
        let weight = weight.parse::<f64>().ok().filter(|weight| weight.is_finite())?;
        Some((weight, pairs_of(&serde_json::from_str(metadata).ok()?)?))
    }
}
