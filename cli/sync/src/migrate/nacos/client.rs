//! Reads namespaces, files and instances from a Nacos server.

use std::collections::BTreeMap;

use cmdline::flags::ParsedArgs;
use model::Name;
use model::instance::names::grouped_name;
use model::namespace::nacos::namespace_name;
use model::row::{AppFileIdV1, ServiceSettingsV1};
use serde_json::{Value, json};

use super::persistent::{PersistentService, PersistentServices};
use crate::address::SourceAddress;
use crate::fields::{list, text};
use crate::migrate::inventory::SkippedItem;
use crate::services::nacos::api::{ApiVersion, NacosApi, ServiceQuery, or_public};
pub(super) use crate::services::nacos::http::NAME;
use crate::services::nacos::http::{NacosHttp, PageLayout, V3_PAGE, array};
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

/// A client of one Nacos server.
pub(super) struct NacosClient {
    api: NacosApi,
}

impl NacosClient {
    pub(super) async fn new(given: &ParsedArgs, address: &SourceAddress) -> Result<Self, String> {
        Ok(Self { api: NacosApi::new(NacosHttp::new(given, address).await?) })
    }

    /// Returns the URL below which the API is.
    pub(super) fn url(&self) -> &str {
        &self.api.http.url
    }

    pub(super) async fn namespaces(&self) -> Result<Vec<SourceNamespace>, String> {
        let path = match self.api.version().await? {
            ApiVersion::V1 => "/v1/console/namespaces",
            ApiVersion::V3 => "/v3/admin/core/namespace/list",
        };
        let answer = self.api.http.json(path, &[]).await?;
        let namespaces = array(path, &answer, "/data")?.iter().map(|row| SourceNamespace {
            id: text(row, "namespace").to_owned(),
            title: text(row, "namespaceShowName").to_owned(),
            description: text(row, "namespaceDesc").to_owned(),
        });
        Ok(namespaces.collect())
    }

    /// Returns the files of a namespace, by `group` and `dataId`. An entry changes with its content.
    pub(super) async fn files(&self, id: &str) -> Result<Vec<Value>, String> {
        let search = [("search", "blur"), ("dataId", ""), ("pageSize", PAGE_FILES)];
        let (http, version) = (&self.api.http, self.api.version().await?);
        let mut files = match version {
            ApiVersion::V1 => {
                let query = [&search[..], &[("group", ""), ("tenant", id)]].concat();
                let layout = PageLayout { items: "/pageItems", count: "/totalCount" };
                http.all_pages("/v1/cs/configs", &query, &layout, &["tenant", "group", "dataId"])
                    .await?
            }
            ApiVersion::V3 => {
                let query =
                    [&search[..], &[("groupName", ""), ("namespaceId", or_public(id))]].concat();
                let names = ["namespaceId", "groupName", "dataId"];
                let files =
                    http.all_pages("/v3/admin/cs/config/list", &query, &V3_PAGE, &names).await?;
                let entry = |file: &Value| {
                    json!({"tenant": file["namespaceId"], "group": file["groupName"], "dataId": file["dataId"],
                        "md5": file["md5"], "type": file["type"], "modifyTime": file["modifyTime"]})
                };
                files.iter().map(entry).collect()
            }
        };
        // In this search, an underscore in the id matches any character.
        let wanted = namespace_name(id);
        let is_own = |tenant: &str| namespace_name(tenant) == wanted;
        files.retain(|file| file["tenant"].as_str().is_none_or(is_own));
        let lacks_content =
            |file: &&mut Value| !file["content"].is_string() && !file["md5"].is_string();
        for file in files.iter_mut().filter(lacks_content) {
            let name = AppFileIdV1::new(text(file, "group"), text(file, "dataId"));
            file["content"] = self.file(id, &name).await?.unwrap_or_default()["content"].take();
        }
        Ok(files)
    }

    /// Returns a file with its description and tags, which lists lack; `None` if it is gone.
    pub(super) async fn file(&self, id: &str, file: &AppFileIdV1) -> Result<Option<Value>, String> {
        let (http, name, group) = (&self.api.http, &*file.name, &*file.app);
        let found = match self.api.version().await? {
            ApiVersion::V1 => {
                let query = [("show", "all"), ("dataId", name), ("group", group), ("tenant", id)];
                http.find("/v1/cs/configs", &query).await?
            }
            ApiVersion::V3 => {
                let query =
                    [("dataId", name), ("groupName", group), ("namespaceId", or_public(id))];
                http.find("/v3/admin/cs/config", &query).await?.map(|answer| answer["data"].clone())
            }
        };
        match found {
            Some(found) if !found["content"].is_string() => {
                Err(format!("{NAME}: the answer for {file} has no content"))
            }
            found => Ok(found),
        }
    }

    /// Returns the ephemeral instances that the clients of a namespace get, and all persistent ones.
    pub(super) async fn instances(
        &self,
        id: &str,
    ) -> Result<(BTreeMap<Name, ObservedInstances>, PersistentServices), String> {
        let (mut listing, mut services) = (BTreeMap::new(), PersistentServices::new());
        for row in self.api.services(id).await? {
            let service = ServiceQuery::of(id, &row);
            let mut hosts = self.api.hosts(&service).await??;
            let mut persistent = PersistentService::default();
            // Clients do not get disabled instances.
            if hosts.iter().any(is_persistent) || row["ipCount"] != hosts.len() {
                persistent = self.persistent(&service).await?;
            }
            hosts.retain(|host| !is_persistent(host));
            services.insert(service.catalog_name(), persistent);
            listing.insert(service.catalog_name(), observation(&hosts, &service));
        }
        Ok((listing, services))
    }

    /// Reads the persistent instances and the settings of the service that `query` names.
    async fn persistent(&self, query: &ServiceQuery<'_>) -> Result<PersistentService, String> {
        let ServiceQuery { group, name, .. } = *query;
        let details = self.api.details(query).await?;
        let mut service = PersistentService::default();
        for cluster in list(&details, "clusters") {
            let hosts = self.api.cluster_hosts(query, text(cluster, "name")).await?;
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
