//! The connector for `eureka://`.

use std::collections::BTreeMap;
use std::io::Read as _;
use std::time::Duration;

use client::{ANSWER_BYTES_MAX, ApiClient, ApiResponse, Credential, escape};
use cmdline::flags::ParsedArgs;
use flate2::read::MultiGzDecoder;
use futures_util::future::LocalBoxFuture;
use model::Name;
use model::instance::aliases::{group_alias, is_url_safe};
use model::instance::names::application_name;
use model::row::{InstanceStatusV1, NameMap};
use reqwest::{Method, StatusCode};
use rt::Clock;
use serde_json::{Value, json};

use super::connector::{
    ConnectOptions, Connector, ConnectorScheme, InstanceSource, Observer, READ_MAX, WRITE_MAX, poll,
};
use super::record::{Instance, ORIGIN_KEY, OWNER_KEY, ObservedInstances, ServiceChange};
use crate::address::{SourceAddress, about_source};
use crate::fields::only;

pub(crate) const PORT: u16 = 8761;
pub(crate) const SCHEME: ConnectorScheme =
    ConnectorScheme { name: "eureka", flags: &[], connect: |options| Box::pin(connect(options)) };

/// The key of metadata from which Spring's load balancer takes the weight.
const WEIGHT_KEY: &str = "weight";
/// Pause between two heartbeats, in seconds. With a takeover it stays far below the lease's 90 s.
const RENEWAL_SECS: u64 = 25;
/// Eureka refreshes its list every 30 s, and may get a write from a peer only then.
const LAG: Duration = Duration::from_secs(65);
/// The fields of Eureka's record that say how an instance is called. An export keeps them.
const CALLER_FIELDS: [&str; 11] = [
    "hostName",
    "ipAddr",
    "port",
    "securePort",
    "vipAddress",
    "secureVipAddress",
    "appGroupName",
    "homePageUrl",
    "statusPageUrl",
    "healthCheckUrl",
    "secureHealthCheckUrl",
];

async fn connect(options: ConnectOptions<'_>) -> Result<Box<dyn Connector>, String> {
    let address = options.server(SCHEME.name, PORT)?;
    Ok(Box::new(EurekaConnector::new(options.given, &address).await?))
}

/// A client of one Eureka server.
pub(crate) struct EurekaConnector {
    agent: ApiClient,
    url: String,
}

impl EurekaConnector {
    pub(crate) async fn new(given: &ParsedArgs, address: &SourceAddress) -> Result<Self, String> {
        let url = address.base_or("/eureka");
        let mut agent = address.client(given, "Eureka", &url).await?;
        if address.login.is_some() {
            agent.replace_token(Credential::default());
        }
        agent.add_header("Accept", "application/json".to_owned());
        agent.add_header("Accept-Encoding", "gzip".to_owned());
        agent.add_header("Content-Type", "application/json".to_owned());
        Ok(Self { agent, url })
    }

    async fn read(&self) -> Result<BTreeMap<Name, ObservedInstances>, String> {
        let mut response = self.agent.request(Method::GET, "/apps/").within(READ_MAX).await?;
        if response.status != StatusCode::OK {
            return Err(format!("the list of applications has the status {}", response.status));
        }
        if response.header("content-encoding") == Some("gzip") {
            let compressed = std::mem::take(&mut response.body);
            let mut decoder = MultiGzDecoder::new(&compressed[..]).take(ANSWER_BYTES_MAX as u64);
            decoder.read_to_end(&mut response.body).map_err(|error| error.to_string())?;
        }
        let mut all = BTreeMap::new();
        for found in ::eureka::read_registry(&response.body)? {
            let name = found.as_ref().map_or_else(|_| "".into(), |it| application_name(&it.app));
            let seen = all.entry(name).or_insert_with(|| ObservedInstances::known(Vec::new()));
            match found {
                Ok(found) => seen.instances.get_or_insert_default().push(instance(found)),
                Err(why) => seen.problems.push(format!("cannot copy an instance: {why}")),
            }
        }
        Ok(all)
    }

    /// Returns false for the status 404.
    async fn change(
        &self,
        method: Method,
        path: &str,
        body: Option<Value>,
    ) -> Result<bool, String> {
        let body = body.map(|body| body.to_string().into_bytes());
        let response = self.agent.request(method, path).body(body).within(WRITE_MAX).await;
        let ApiResponse { status, .. } =
            response.map_err(|error| about_source("Eureka", &error.to_string()))?;
        match status.is_success() || status == StatusCode::NOT_FOUND {
            true => Ok(status.is_success()),
            false => Err(format!("Eureka has answered with the status {status}")),
        }
    }
}

impl InstanceSource for EurekaConnector {
    fn origin(&self) -> String {
        self.url.clone()
    }

    fn watch<'a>(&'a self, observer: &'a dyn Observer) -> LocalBoxFuture<'a, Result<!, String>> {
        Box::pin(poll(observer, async || {
            self.read().await.map_err(|it| about_source("Eureka", &it))
        }))
    }
}

impl Connector for EurekaConnector {
    fn service_name(&self, name: &str) -> Name {
        // Eureka keeps names in upper case, which turns some letters into others.
        application_name(&group_alias(name).as_deref().unwrap_or(name).to_uppercase())
    }

    fn stored_form(&self, service: &str, copy: Instance) -> Result<Option<Instance>, String> {
        let found = registered_record(&copy).or_else(|| default_record(service, &copy));
        let Instance { address, port, status, weight, metadata, mark, .. } = copy;
        if !is_url_safe(service) || service.starts_with('.') {
            return Err("Eureka's names can have only letters, digits, dots, - and _".to_owned());
        }
        if address.trim().is_empty() {
            return Err("it has no address".to_owned());
        }
        // The id of an original must never be used, even if that is the same program.
        let id = format!("{address}:{port}:{}", mark.as_ref().map_or("", |mark| &mark.owner));
        let mut metadata: NameMap =
            metadata.into_iter().filter(|(key, value)| fits_xml(key, value)).collect();
        if weight != 1 {
            metadata.insert(WEIGHT_KEY.into(), weight.to_string().into());
        }
        // A registration cannot change between UP and OUT_OF_SERVICE.
        let status = if status == InstanceStatusV1::Up { status } else { InstanceStatusV1::Down };
        let found = found.ok_or("Eureka cannot describe it")?;
        let base = Instance::new(id.into(), found.main_address(false), found.main_port());
        let (weight, record) = (weight_in(&metadata), caller_fields(&found));
        Ok(Some(Instance { status, weight, metadata, record, mark, ..base }))
    }

    fn write<'a>(&'a self, change: &'a ServiceChange) -> LocalBoxFuture<'a, Result<(), String>> {
        Box::pin(async move {
            let (path, mut result) = (app_path(&change.service), Ok(()));
            for copy in &change.put {
                let done = self
                    .change(Method::POST, &path, Some(registration(&change.service, copy)))
                    .await;
                result = result.and(
                    done.and_then(|it| it.then_some(()).ok_or(format!("Eureka has no {path}"))),
                );
            }
            for copy in &change.remove {
                self.change(Method::DELETE, &format!("{path}/{}", escape(&copy.id)), None).await?;
            }
            result
        })
    }

    fn lag(&self) -> Duration {
        LAG
    }

    fn heartbeat_interval(&self) -> Option<Duration> {
        Some(Duration::from_secs(RENEWAL_SECS))
    }

    fn heartbeat<'a>(
        &'a self,
        service: &'a str,
        copy: &'a Instance,
    ) -> LocalBoxFuture<'a, Result<bool, String>> {
        let path = format!("{}/{}", app_path(service), escape(&copy.id));
        Box::pin(async move { self.change(Method::PUT, &path, None).await })
    }
}

fn app_path(service: &str) -> String {
    format!("/apps/{}", escape(&service.to_uppercase()))
}

/// Eureka makes elements of the keys. One that is no name of XML breaks the list for all clients.
fn fits_xml(key: &str, value: &str) -> bool {
    let is_name =
        key.starts_with(|c: char| c.is_ascii_alphabetic()) && key.is_ascii() && is_url_safe(key);
    is_name && key != ORIGIN_KEY && !value.contains(char::is_control)
}

fn weight_in(metadata: &NameMap) -> u16 {
    metadata.get(WEIGHT_KEY).and_then(|weight| weight.parse().ok()).unwrap_or(1).max(1)
}

fn instance(mut found: ::eureka::Instance) -> Instance {
    let mut base = Instance::new(found.id.clone(), found.main_address(false), found.main_port());
    if found.metadata.contains_key(OWNER_KEY) {
        base.record = caller_fields(&found);
    } else {
        found.derive_metadata();
        base.record = found.record(true);
    }
    let (status, weight) = (found.status, weight_in(&found.metadata));
    Instance { status, weight, ..base }.with_marked_metadata(found.metadata)
}

/// Returns the [`CALLER_FIELDS`] as JSON.
fn caller_fields(found: &::eureka::Instance) -> String {
    only(&serde_json::from_str(&found.record(false)).unwrap_or_default(), &CALLER_FIELDS)
        .to_string()
}

/// Returns what a client of Eureka has registered, unless it no longer describes the instance, or has
/// characters that would break Eureka's XML.
fn registered_record(original: &Instance) -> Option<::eureka::Instance> {
    let found = ::eureka::read_record(original.record.as_bytes())?;
    let fields: Value = serde_json::from_str(&caller_fields(&found)).ok()?;
    let mut texts = CALLER_FIELDS.iter().filter_map(|name| fields[name].as_str());
    let is_usable = texts.all(|text| !text.contains(char::is_control))
        && found.main_port() == original.port
        && [&found.address, &found.main_address(true)].contains(&&original.address);
    is_usable.then_some(found)
}

/// Returns a record for an instance of another protocol.
fn default_record(service: &str, original: &Instance) -> Option<::eureka::Instance> {
    let Instance { address, port, metadata, .. } = original;
    let is_secure = metadata.get("secure").is_some_and(|secure| &**secure == "true");
    let scheme = if is_secure { "https" } else { "http" };
    let host = if address.contains(':') { format!("[{address}]") } else { address.to_string() };
    let record = json!({
        "app": service, "hostName": address, "ipAddr": address, "dataCenterInfo": {"name": "MyOwn"},
        "vipAddress": service, "secureVipAddress": service,
        "port": {"$": port, "@enabled": !is_secure}, "securePort": {"$": port, "@enabled": is_secure},
        "homePageUrl": format!("{scheme}://{host}:{port}/"),
    });
    ::eureka::read_record(record.to_string().as_bytes())
}

/// `copy` is a result of [`Connector::stored_form`].
fn registration(service: &str, copy: &Instance) -> Value {
    let mut instance = json!({
        "instanceId": copy.id, "app": service.to_uppercase(), "status": copy.status.name(),
        "dataCenterInfo": {"@class": "com.netflix.appinfo.InstanceInfo$DefaultDataCenterInfo", "name": "MyOwn"},
        "leaseInfo": {"renewalIntervalInSecs": RENEWAL_SECS, "durationInSecs": 90},
        "metadata": copy.marked_metadata(),
        "lastDirtyTimestamp": Clock::system().wall_ms().to_string(),
    });
    let fields: serde_json::Map<_, _> = serde_json::from_str(&copy.record).unwrap_or_default();
    for (name, mut value) in fields {
        // Eureka's clients send this flag as a text.
        if let Some(flag) = value.get_mut("@enabled") {
            *flag = flag.to_string().into();
        }
        instance[name] = value;
    }
    json!({"instance": instance})
}
