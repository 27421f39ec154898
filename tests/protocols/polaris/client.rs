//! A client that waits for each response, with the calls that most tests need.

use std::sync::Arc;

use polaris::messages::{
    DiscoverRequest, DiscoverResponse, FileQuery, FileResponse, HealthCheck, Heartbeat, Instance,
    PublishRequest, Resource, Response, Service,
};
use prost::Message;
use support::grpc::{GrpcClient, GrpcError};
use support::{Muster, PATIENCE, eventually};
use tokio::runtime::Runtime;

/// The setting that turns the adapter on.
pub(super) const PORT: &str = "ports { polaris = 8091 }";

pub(super) const SUCCESS: u32 = 200_000;
pub(super) const NO_CHANGE: u32 = 200_001;
pub(super) const INVALID: u32 = 400_103;
pub(super) const NOT_FOUND: u32 = 400_202;
pub(super) const DENIED: u32 = 401_001;

/// The connections to both ports of an agent.
#[derive(Clone)]
pub(crate) struct PolarisClient {
    runtime: Arc<Runtime>,
    naming: GrpcClient,
    files: GrpcClient,
}

impl PolarisClient {
    pub(crate) fn of(agent: &Muster) -> Self {
        let mut builder = tokio::runtime::Builder::new_multi_thread();
        let runtime = Arc::new(builder.worker_threads(1).enable_all().build().expect("a runtime"));
        let [naming, files] = [8091, 8093].map(|port| {
            let connect = || runtime.block_on(GrpcClient::connect((agent.ip.as_str(), port)));
            eventually("the port is open", || Ok(connect()?))
        });
        Self { runtime, naming, files }
    }

    pub(crate) fn with_token(&self, token: &str) -> Self {
        let [naming, files] =
            [&self.naming, &self.files].map(|it| it.with("x-polaris-token", token));
        Self { runtime: Arc::clone(&self.runtime), naming, files }
    }

    /// Calls a method, whose name follows `/v1.Polaris`, with any bytes.
    pub(super) fn call<R: Message + Default>(
        &self,
        method: &str,
        request: &[u8],
    ) -> Result<R, GrpcError> {
        let port = if method.starts_with("Config") { &self.files } else { &self.naming };
        let path = format!("/v1.Polaris{method}");
        let call = async { tokio::time::timeout(PATIENCE, port.call_bytes(&path, request)).await };
        let response = self.runtime.block_on(call).expect("a response in time")?;
        Ok(R::decode(response).expect("a valid response"))
    }

    /// Calls a method about an instance, and returns the code.
    pub(super) fn send(&self, method: &str, instance: &Instance) -> u32 {
        let response = self.call::<Response>(&format!("GRPC/{method}"), &instance.encode_to_vec());
        response.map_or_else(|error| error.code, |it| it.code.expect("a code"))
    }

    #[track_caller]
    pub(super) fn register(&self, instance: &Instance) {
        assert_eq!(self.send("RegisterInstance", instance), SUCCESS);
    }

    /// Asks once. `name` is `NAMESPACE/SERVICE`, or a service in `default`.
    pub(super) fn discover(
        &self,
        resource: impl Into<i32>,
        name: &str,
        known: &str,
    ) -> DiscoverResponse {
        let (namespace, name) = split(name);
        let service =
            Some(Service { name, namespace, revision: Some(known.into()), ..Service::default() });
        let request = DiscoverRequest { resource: resource.into(), service };
        self.call("GRPC/Discover", &request.encode_to_vec()).expect("a response")
    }

    /// Opens a stream of `Discover`, gets one response, and calls `act`. Returns how the stream ends.
    pub(super) fn end_of_stream(&self, act: impl FnOnce()) -> Result<(), GrpcError> {
        let (namespace, name) = split("web");
        let service = Some(Service { name, namespace, ..Service::default() });
        let call = async {
            let (mut requests, mut responses) =
                self.naming.open("/v1.PolarisGRPC/Discover").await?;
            requests.send(&DiscoverRequest { resource: Resource::Instances.into(), service })?;
            responses.next_bytes().await?.expect("a response");
            act();
            responses.next_bytes().await.map(|further| assert_eq!(further, None))
        };
        let call = async { tokio::time::timeout(PATIENCE, call).await };
        self.runtime.block_on(call).expect("an end in time")
    }

    /// Waits until `show` makes this text of the response.
    #[track_caller]
    pub(super) fn expect(
        &self,
        (resource, name): (Resource, &str),
        show: impl Fn(&DiscoverResponse) -> String,
        wanted: &str,
    ) -> DiscoverResponse {
        eventually(wanted, || {
            let response = self.discover(resource, name, "");
            let shown = format!("{} {}", response.code.unwrap_or(0), show(&response));
            if shown == format!("{SUCCESS} {wanted}") { Ok(response) } else { Err(shown) }
        })
    }

    /// Waits until a service has these instances, as in `10.0.0.1 10.0.0.2:down 10.0.0.3:isolated`.
    #[track_caller]
    pub(crate) fn expect_hosts(&self, name: &str, wanted: &str) -> DiscoverResponse {
        let host = |it: &Instance| {
            let down = if it.healthy == Some(true) { "" } else { ":down" };
            let isolated = if it.isolate == Some(true) { ":isolated" } else { "" };
            format!("{}{down}{isolated}", it.host.as_deref().unwrap_or_default())
        };
        let show = |response: &DiscoverResponse| {
            let mut hosts = Vec::from_iter(response.instances.iter().map(host));
            hosts.sort();
            hosts.join(" ")
        };
        self.expect((Resource::Instances, name), show, wanted)
    }

    /// Calls a method about files.
    pub(super) fn config(&self, method: &str, request: &impl Message) -> FileResponse {
        self.call(&format!("ConfigGRPC/{method}"), &request.encode_to_vec()).expect("a response")
    }

    /// Returns the code, the content and the version of a file.
    pub(super) fn read(&self, query: &FileQuery) -> (u32, String, u64) {
        let response = self.config("GetConfigFile", query);
        let file = response.file.unwrap_or_default();
        (response.code.unwrap_or(0), file.content.unwrap_or_default(), file.version.unwrap_or(0))
    }

    /// Publishes a file if it has this MD5 sum, and returns the code.
    pub(super) fn publish(&self, name: &str, content: &str, md5: &str) -> u32 {
        let FileQuery { namespace, group, name, .. } = file(name, 0);
        let (content, md5) = (Some(content.into()), Some(md5.into()));
        let request = PublishRequest { namespace, group, name, content, md5, encrypted: None };
        self.config("UpsertAndPublishConfigFile", &request).code.unwrap_or(0)
    }
}

fn split(name: &str) -> (Option<String>, Option<String>) {
    let (namespace, name) = name.split_once('/').unwrap_or(("default", name));
    (Some(namespace.into()), Some(name.into()))
}

/// Returns the instance at `10.0.0.N:80`, with this many seconds between its heartbeats.
pub(super) fn instance(name: &str, n: u8, ttl: Option<u32>) -> Instance {
    let (namespace, service) = split(name);
    let health_check = ttl.map(|_| HealthCheck { kind: 1, heartbeat: Some(Heartbeat { ttl }) });
    let host = Some(format!("10.0.0.{n}"));
    Instance { namespace, service, host, port: Some(80), health_check, ..Instance::default() }
}

/// Names a file of the group `shop`, as `NAMESPACE/NAME` or in `default`.
pub(super) fn file(name: &str, version: u64) -> FileQuery {
    let (namespace, name) = split(name);
    FileQuery {
        namespace,
        group: Some("shop".into()),
        name,
        version: Some(version),
        labels: Vec::new(),
    }
}

pub(super) fn revision(response: &DiscoverResponse) -> &str {
    response.service.as_ref().and_then(|it| it.revision.as_deref()).expect("a revision")
}
