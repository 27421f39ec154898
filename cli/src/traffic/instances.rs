//! The instances of a service in one datacenter, against which rules are tried.

use std::collections::BTreeSet;

use client::catalog::{Locality, OptionalPairs};
use client::health::HealthEntry;
use client::{ApiClient, ApiResult};
use model::row::InstanceGroupV2;
use reqwest::Method;
use serde_json::Value;

use super::{items, text};

pub(super) struct PreviewInstance {
    pub(super) entry: HealthEntry,
    /// Whether its health and its own weight let it get calls.
    pub(super) is_usable: bool,
}

impl PreviewInstance {
    /// Reads the instances of a service. The client must name its datacenter, so that the agent adds
    /// none of others. `query` has the consistency mode.
    pub(super) async fn read_all(
        client: &ApiClient,
        service: &str,
        query: &[(&str, &str)],
    ) -> ApiResult<Vec<Self>> {
        let entries = client.instances(service).query(query).value().await?;
        let path = client::path("/v1/traffic/explain", service);
        let explained: Value = client.request(Method::GET, &path).query(query).await?.json()?;

        // These two steps come before the stored rules, and know the weights of all protocols.
        let unusable: BTreeSet<(String, String)> = items(&explained["Instances"])
            .iter()
            .filter(|it| it["Step"] == "health" || it["Step"] == "weight")
            .map(|it| (text(&it["Node"]), text(&it["ID"])))
            .collect();
        let instance = |entry: HealthEntry| {
            let key = (entry.node.name.to_string(), entry.service.id.to_string());
            Self { is_usable: !unusable.contains(&key), entry }
        };
        Ok(entries.into_iter().map(instance).collect())
    }

    /// Looks up a key in the same order as `cluster::traffic::property`.
    pub(super) fn property(&self, key: &str) -> Option<&str> {
        let HealthEntry { node, service, .. } = &self.entry;
        property(key, &service.meta, service.locality.as_deref())
            .or_else(|| property(key, &node.meta, node.locality.as_deref()))
    }

    /// Whether it has the metadata of a group.
    pub(super) fn belongs(&self, group: &InstanceGroupV2) -> bool {
        group.meta.iter().all(|(key, value)| self.property(key) == Some(&**value))
    }
}

/// Looks up a key in the metadata of an instance or a node, and then in its locality.
fn property<'a>(
    key: &str,
    meta: &'a OptionalPairs,
    locality: Option<&'a Locality>,
) -> Option<&'a str> {
    let place = match key {
        "zone" => locality.map(|it| &it.zone),
        "region" => locality.map(|it| &it.region),
        _ => None,
    };
    let own = meta.as_ref().and_then(|meta| meta.get(key));
    own.or(place.filter(|place| !place.is_empty())).map(|value| &**value)
}
