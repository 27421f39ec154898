//! Reads namespaces, files and instances through version 1 of Nacos's HTTP API.

use std::collections::BTreeMap;

use cli::client::AgentResponse;
use cli::console::flags::ParsedArgs;
use model::Name;
use model::instance::names::grouped_name;
use model::row::{AppFileIdV1, ServiceSettingsV1};
use reqwest::{Method, StatusCode};
use serde_json::{Value, json};

use super::persistent::{PersistentService, PersistentServices};
use crate::address::SourceAddress;
use crate::fields::{list, text};
use crate::migrate::inventory::SkippedItem;
pub(super) use crate::services::nacos::api::NAME;
use crate::services::nacos::api::{NacosApi, PAGE_SERVICES, ServiceQuery, accepted};
use crate::services::nacos::observation;
use crate::services::record::ObservedInstances;

/// Number of files on a page. Each can have megabytes.
const PAGE_FILES: &str = "50";

/// A namespace of Nacos.
#[derive(Debug, Clone, Default)]
pub(super) struct SourceNamespace {
    pub(super) id: String,
    /// The name that Nacos shows to people.
    pub(super) title: String,
    pub(super) description: String,
}

/// A blocking client of one Nacos server.
pub(super) struct NacosClient {
    api: NacosApi,
}

impl NacosClient {
    pub(super) fn new(given: &ParsedArgs, address: &SourceAddress) -> Result<Self, String> {
        Ok(Self { api: NacosApi::new(given, address)? })
    }

    /// Returns the URL below which the API is.
    pub(super) fn url(&self) -> &str {
        &self.api.url
    }

    pub(super) fn namespaces(&self) -> Result<Vec<SourceNamespace>, String> {
        let answer = self.api.run(self.api.json("/v1/console/namespaces", &[], "data"))?;
        let namespaces = list(&answer, "data").iter().map(|row| SourceNamespace {
            id: text(row, "namespace").to_owned(),
            title: text(row, "namespaceShowName").to_owned(),
            description: text(row, "namespaceDesc").to_owned(),
        });
        Ok(namespaces.collect())
    }

    /// Returns the files of a namespace with their contents, by group and name.
    pub(super) fn files(&self, id: &str) -> Result<Vec<Value>, String> {
        let query = [
            ("search", "blur"),
            ("dataId", ""),
            ("group", ""),
            ("tenant", id),
            ("pageSize", PAGE_FILES),
        ];
        let names = ["tenant", "group", "dataId"];
        let mut files = self.api.run(self.api.all_pages(
            "/v1/cs/configs",
            &query,
            "pageItems",
            "totalCount",
            &names,
        ))?;
        // In this search, an underscore in the id matches any character.
        let wanted = ::nacos::namespace_name(id);
        let is_own = |tenant: &str| ::nacos::namespace_name(tenant) == wanted;
        files.retain(|file| file["tenant"].as_str().is_none_or(is_own));
        for file in files.iter_mut().filter(|file| !file["content"].is_string()) {
            let query =
                [("dataId", text(file, "dataId")), ("group", text(file, "group")), ("tenant", id)];
            let body = accepted("/v1/cs/configs", self.send("/v1/cs/configs", &query)?)?.body;
            file["content"] = String::from_utf8_lossy(&body).into();
        }
        Ok(files)
    }

    /// Returns a file with its description and tags, which lists lack; `None` if it is gone.
    pub(super) fn file(&self, id: &str, file: &AppFileIdV1) -> Result<Option<Value>, String> {
        let query =
            [("show", "all"), ("dataId", &*file.name), ("group", &*file.app), ("tenant", id)];
        match self.find("/v1/cs/configs", &query)? {
            Some(found) if !found["content"].is_string() => {
                Err(format!("{NAME}: the answer for {file} has no content"))
            }
            found => Ok(found),
        }
    }

    /// Returns the ephemeral instances that the clients of a namespace get, and all persistent ones.
    pub(super) fn instances(
        &self,
        id: &str,
    ) -> Result<(BTreeMap<Name, ObservedInstances>, PersistentServices), String> {
        let (mut listing, mut services) = (BTreeMap::new(), PersistentServices::new());
        for row in self.api.run(self.api.services(id))? {
            let service = ServiceQuery::of(id, &row);
            let answer = self.api.run(self.api.hosts(&service))??;
            let (mut hosts, mut persistent) =
                (list(&answer, "hosts").to_vec(), PersistentService::default());
            // Clients do not get disabled instances.
            if hosts.iter().any(is_persistent) || row["ipCount"] != hosts.len() {
                persistent = self.persistent(&service.pairs(), service.group, service.name)?;
            }
            hosts.retain(|host| !is_persistent(host));
            services.insert(service.catalog_name(), persistent);
            listing.insert(service.catalog_name(), observation(&hosts, &service));
        }
        Ok((listing, services))
    }

    /// Reads the persistent instances and the settings of the service that `query` names.
    fn persistent(
        &self,
        query: &[(&str, &str)],
        group: &str,
        name: &str,
    ) -> Result<PersistentService, String> {
        // Only the console's route has the ports of checks, but not every server offers it.
        let details = match self.find("/v1/ns/catalog/service", query)? {
            Some(details) if details["clusters"].is_array() => details,
            _ => self.api.run(self.api.json("/v1/ns/service", query, "clusters"))?,
        };
        let mut service = PersistentService::default();
        for cluster in list(&details, "clusters") {
            let own = [("clusterName", text(cluster, "name")), ("pageSize", PAGE_SERVICES)];
            let (path, query) = ("/v1/ns/catalog/instances", [query, &own].concat());
            let hosts =
                self.api.run(self.api.all_pages(path, &query, "list", "count", &["ip", "port"]))?;
            if checker(cluster).is_none() {
                let what = format!("a health checker of {group}@@{name}");
                let why = "Muster does not have its type, so its instances are not checked";
                service.omissions.push(SkippedItem::note(what, why));
            }
            for host in hosts.iter().filter(|host| is_persistent(host)) {
                match ::nacos::read_mirrored(host, group, name) {
                    Ok((instance, _)) => service.instances.push(instance),
                    Err(why) => {
                        let what = format!("a persistent instance of {group}@@{name}");
                        service.omissions.push(SkippedItem::error(what, why));
                    }
                }
            }
        }
        service.settings = service.instances.first().map(|_| settings(&details, group, name));
        Ok(service)
    }

    /// Reads an object. Nacos reports a missing one with the status 404, or with an empty body.
    fn find(&self, path: &str, query: &[(&str, &str)]) -> Result<Option<Value>, String> {
        let response = self.send(path, query)?;
        if response.status == StatusCode::NOT_FOUND {
            return Ok(None);
        }
        let body = accepted(path, response)?.body;
        Ok((!body.is_empty()).then(|| serde_json::from_slice(&body).unwrap_or_default()))
    }

    fn send(&self, path: &str, query: &[(&str, &str)]) -> Result<AgentResponse, String> {
        self.api.run(self.api.send(Method::GET, path, query, &[]))
    }
}

fn is_persistent(host: &Value) -> bool {
    host["ephemeral"] == false
}

/// Turns the description of a service into the settings that the adapter would store.
fn settings(details: &Value, group: &str, name: &str) -> ServiceSettingsV1 {
    let service = details.get("service").unwrap_or(details);
    let metadata = |of: &Value| {
        let mut pairs = of["metadata"].as_object().cloned().unwrap_or_default();
        pairs.retain(|_, value| value.is_string());
        pairs
    };
    let mut record = json!({"metadata": metadata(service), "clusters": {}});
    for cluster in list(details, "clusters") {
        record["clusters"][text(cluster, "name")] = json!({
            "healthChecker": checker(cluster).unwrap_or_else(|| json!({"type": "NONE"})),
            "healthyCheckPort": cluster["defaultCheckPort"].as_u64().and_then(|port| u16::try_from(port).ok()).unwrap_or(80),
            "useInstancePortForCheck": cluster["useIPPort4Check"] != false,
            "metadata": metadata(cluster),
        });
    }
    let threshold = service["protectThreshold"].as_f64().filter(|threshold| *threshold > 0.0);
    ServiceSettingsV1 {
        name: grouped_name(group, name),
        protection_threshold: threshold.map(|it| it.to_string().into()).unwrap_or_default(),
        record: record.to_string().into_bytes().into(),
        ..ServiceSettingsV1::default()
    }
}

/// Returns the health checker of a cluster; `None` if its type comes from a plugin. The login of a
/// checker for MySQL is left out, because all readers of the service can see its settings.
fn checker(cluster: &Value) -> Option<Value> {
    let given = &cluster["healthChecker"];
    let kind = text(given, "type");
    let checker =
        json!({"type": kind, "path": text(given, "path"), "headers": text(given, "headers")});
    ["NONE", "TCP", "HTTP", "MYSQL"].contains(&kind).then_some(checker)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_have_no_password_and_no_unknown_checker() {
        let details = json!({"clusters": [
            {"name": "a", "healthChecker": {"type": "MYSQL", "pwd": "secret", "path": null}},
            {"name": "b", "healthChecker": {"type": "PLUGIN"}},
        ]});
        let record: Value =
            serde_json::from_slice(&settings(&details, "G", "db").record).expect("JSON");
        let stored = |cluster: &str| record["clusters"][cluster]["healthChecker"].clone();
        assert_eq!(stored("a"), json!({"type": "MYSQL", "path": "", "headers": ""}));
        assert_eq!(stored("b"), json!({"type": "NONE"}));
    }
}
