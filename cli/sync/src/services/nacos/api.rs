//! The services and instances of a Nacos server, through version 1 or 3 of its HTTP API.

use std::cell::Cell;

use model::Name;
use model::instance::names::{DEFAULT_GROUP, grouped_name};
use reqwest::{Method, StatusCode};
use serde_json::{Value, json};

use super::http::{NAME, NacosHttp, PageLayout, Pairs, V3_PAGE, array, body_of};
use crate::fields::{list, text};

/// Number of services or instances on a page.
const PAGE_SIZE: &str = "500";
const V3_SERVICES: &str = "/v3/admin/ns/service/list";
/// The codes in the answer to a heartbeat for an unknown instance, in versions 1 and 3.
const NOT_FOUND_CODES: [u64; 2] = [20_404, 21_003];

/// The version of the HTTP API. Nacos 3 has turned version 1 off, and Nacos 2 lacks version 3.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ApiVersion {
    V1,
    V3,
}

/// What a client can do with its instance.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum InstanceAction {
    Register,
    Deregister,
    Heartbeat,
}

/// Names a service in requests.
pub(crate) struct ServiceQuery<'a> {
    namespace: &'a str,
    pub(crate) group: &'a str,
    pub(crate) name: &'a str,
    /// `GROUP@@name`.
    pub(crate) full_name: String,
}

impl<'a> ServiceQuery<'a> {
    pub(super) fn new(namespace: &'a str, group: &'a str, name: &'a str) -> Self {
        Self { namespace: or_public(namespace), group, name, full_name: format!("{group}@@{name}") }
    }

    /// Names a service from [`NacosApi::services`].
    pub(crate) fn of(namespace: &'a str, row: &'a Value) -> Self {
        Self::new(namespace, row["groupName"].as_str().unwrap_or(DEFAULT_GROUP), text(row, "name"))
    }

    pub(crate) fn catalog_name(&self) -> Name {
        grouped_name(self.group, self.name)
    }

    fn pairs(&self, version: ApiVersion) -> [(&str, &str); 3] {
        let name = if version == ApiVersion::V1 { &self.full_name } else { self.name };
        [("namespaceId", self.namespace), ("serviceName", name), ("groupName", self.group)]
    }
}

/// Returns the id of a namespace, which can be empty for `public`.
pub(crate) fn or_public(namespace: &str) -> &str {
    if namespace.is_empty() { "public" } else { namespace }
}

/// A client of one Nacos server.
pub(crate) struct NacosApi {
    pub(crate) http: NacosHttp,
    version: Cell<Option<ApiVersion>>,
}

impl NacosApi {
    pub(crate) fn new(http: NacosHttp) -> Self {
        Self { http, version: Cell::default() }
    }

    /// Returns version 3 if the server offers it to this user.
    pub(crate) async fn version(&self) -> Result<ApiVersion, String> {
        if let Some(version) = self.version.get() {
            return Ok(version);
        }
        let response = self.http.get(V3_SERVICES, &[("pageNo", "1"), ("pageSize", "1")]).await?;
        let page = body_of(V3_SERVICES, response).unwrap_or_default();
        let version =
            if page.pointer(V3_PAGE.items).is_some() { ApiVersion::V3 } else { ApiVersion::V1 };
        self.version.set(Some(version));
        Ok(version)
    }

    /// Returns the services of a namespace, in all groups.
    pub(crate) async fn services(&self, namespace: &str) -> Result<Vec<Value>, String> {
        let query = [
            ("namespaceId", or_public(namespace)),
            ("withInstances", "false"),
            ("hasIpCount", "false"),
            ("pageSize", PAGE_SIZE),
        ];
        let (path, layout) = match self.version().await? {
            ApiVersion::V1 => {
                ("/v1/ns/catalog/services", PageLayout { items: "/serviceList", count: "/count" })
            }
            ApiVersion::V3 => (V3_SERVICES, V3_PAGE),
        };
        let services = self.http.all_pages(path, &query, &layout, &["groupName", "name"]).await;
        // The server may have been upgraded.
        services.inspect_err(|_| self.version.set(None))
    }

    /// Returns the instances that the clients of a service get. The inner error concerns only this
    /// service.
    pub(crate) async fn hosts(
        &self,
        service: &ServiceQuery<'_>,
    ) -> Result<Result<Vec<Value>, String>, String> {
        let hosts = match self.version().await? {
            ApiVersion::V1 => {
                let path = "/v1/ns/instance/list";
                let response = self.http.get(path, &service.pairs(ApiVersion::V1)).await?;
                body_of(path, response)
                    .and_then(|answer| Ok(array(path, &answer, "/hosts")?.to_vec()))
            }
            ApiVersion::V3 => self.enabled_hosts(service).await,
        };
        Ok(hosts.map_err(|why| format!("cannot read {}: {why}", service.full_name)))
    }

    /// Version 3 lists instances only for one cluster at a time.
    async fn enabled_hosts(&self, service: &ServiceQuery<'_>) -> Result<Vec<Value>, String> {
        let mut hosts = Vec::new();
        for cluster in list(&self.details(service).await?, "clusters") {
            hosts.extend(self.cluster_hosts(service, text(cluster, "name")).await?);
        }
        hosts.retain(|host| host["enabled"] != false);
        Ok(hosts)
    }

    /// Returns the settings of a service with the list `clusters`, in the form of version 1.
    pub(crate) async fn details(&self, service: &ServiceQuery<'_>) -> Result<Value, String> {
        let version = self.version().await?;
        let query = service.pairs(version);
        if version == ApiVersion::V3 {
            return details_of_v3(self.http.json("/v3/admin/ns/service", &query).await?);
        }
        // Only the console's route has the ports of checks, but not every server offers it.
        match self.http.find("/v1/ns/catalog/service", &query).await? {
            Some(details) if details["clusters"].is_array() => Ok(details),
            _ => {
                let details = self.http.json("/v1/ns/service", &query).await?;
                array("/v1/ns/service", &details, "/clusters")?;
                Ok(details)
            }
        }
    }

    /// Returns all instances of one cluster of a service, also the disabled ones.
    pub(crate) async fn cluster_hosts(
        &self,
        service: &ServiceQuery<'_>,
        cluster: &str,
    ) -> Result<Vec<Value>, String> {
        let version = self.version().await?;
        let own = [("clusterName", cluster), ("pageSize", PAGE_SIZE)];
        let query = [&service.pairs(version)[..], &own].concat();
        if version == ApiVersion::V1 {
            let layout = PageLayout { items: "/list", count: "/count" };
            return self
                .http
                .all_pages("/v1/ns/catalog/instances", &query, &layout, &["ip", "port"])
                .await;
        }
        let path = "/v3/admin/ns/instance/list";
        let response = self.http.get(path, &query).await?;
        // A cluster ends with its last instance.
        let is_gone = String::from_utf8_lossy(&response.body).contains(" is not found!");
        if response.status == StatusCode::NOT_FOUND && is_gone {
            return Ok(Vec::new());
        }
        Ok(array(path, &body_of(path, response)?, "/data")?.to_vec())
    }

    /// Acts for the instance that `instance` names. Returns false if the server does not know it.
    pub(super) async fn act(
        &self,
        action: InstanceAction,
        service: &ServiceQuery<'_>,
        instance: &Pairs<'_>,
        form: &Pairs<'_>,
    ) -> Result<bool, String> {
        let version = self.version().await?;
        let mut query = [&service.pairs(version)[..], instance].concat();
        let mut path =
            if version == ApiVersion::V1 { "/v1/ns/instance" } else { "/v3/client/ns/instance" };
        let mut method =
            if action == InstanceAction::Deregister { Method::DELETE } else { Method::POST };
        match (action, version) {
            (InstanceAction::Heartbeat, ApiVersion::V1) => {
                (method, path) = (Method::PUT, "/v1/ns/instance/beat")
            }
            (InstanceAction::Heartbeat, ApiVersion::V3) => query.push(("heartBeat", "true")),
            _ => {}
        }
        let answer = body_of(path, self.http.send(method, path, &query, form).await?)?;
        Ok(!NOT_FOUND_CODES.iter().any(|code| answer["code"] == *code))
    }
}

fn details_of_v3(answer: Value) -> Result<Value, String> {
    let service = &answer["data"];
    let clusters = service["clusterMap"].as_object();
    let clusters =
        clusters.ok_or_else(|| format!("{NAME}: the description of a service has no clusters"))?;
    let clusters = clusters.iter().map(|(name, cluster)| {
        json!({"name": name, "healthChecker": cluster["healthChecker"], "metadata": cluster["metadata"],
            "defaultCheckPort": cluster["healthyCheckPort"], "useIPPort4Check": cluster["useInstancePortForCheck"]})
    });
    Ok(json!({"metadata": service["metadata"], "protectThreshold": service["protectThreshold"],
        "clusters": clusters.collect::<Value>()}))
}
