//! A client with one stream, which waits for each response.

use std::time::Duration;

use prost::Message;
use serde_json::json;
use support::grpc::{GrpcClient, GrpcError, GrpcReceiver, GrpcSender};
use support::{Muster, PATIENCE, eventually};
use tokio::runtime::Runtime;
use xds::messages::json_value::Kind;
use xds::messages::listed_endpoint::State;
use xds::messages::{
    ClientNode, DiscoveryRequest, DiscoveryResponse, EndpointList, JsonObject, JsonValue,
    RejectionReason, ResourceType,
};

use crate::harness::admin;

/// The setting that turns the adapter on.
pub(super) const PORT: &str = "ports { xds = 8502 }";

pub(super) const SERVICE: &str = "/envoy.service.discovery.v3.AggregatedDiscoveryService";

pub(crate) struct XdsClient {
    runtime: Runtime,
    pub(super) requests: GrpcSender,
    responses: GrpcReceiver,
    /// The next request, without its names.
    next: DiscoveryRequest,
}

impl XdsClient {
    /// Opens a stream for one type. `metadata` are the texts in the part `node` of a bootstrap file.
    pub(super) fn new(agent: &Muster, kind: ResourceType, metadata: &[(&str, &str)]) -> Self {
        Self::with_method(agent, "StreamAggregatedResources", kind, metadata)
    }

    pub(super) fn with_method(
        agent: &Muster,
        method: &str,
        kind: ResourceType,
        metadata: &[(&str, &str)],
    ) -> Self {
        let mut builder = tokio::runtime::Builder::new_multi_thread();
        let runtime = builder.worker_threads(1).enable_all().build().expect("a runtime");
        let open = async || {
            let connection = GrpcClient::connect((agent.ip.as_str(), 8502)).await?;
            connection.open(&format!("{SERVICE}/{method}")).await
        };
        let (requests, responses) = eventually("a stream", || Ok(runtime.block_on(open())?));
        let field = |(key, text): &(&str, &str)| {
            ((*key).to_owned(), JsonValue { kind: Some(Kind::Text((*text).to_owned())) })
        };
        let metadata = Some(JsonObject { fields: metadata.iter().map(field).collect() });
        let node = Some(ClientNode { id: "tester".to_owned(), metadata, ..<_>::default() });
        let next = DiscoveryRequest { node, type_url: kind.url().to_owned(), ..<_>::default() };
        Self { runtime, requests, responses, next }
    }

    /// Follows the endpoints of a service.
    pub(crate) fn following(agent: &Muster, service: &str, metadata: &[(&str, &str)]) -> Self {
        let mut client = Self::new(agent, ResourceType::Endpoints, metadata);
        client.ask(&[service]);
        client
    }

    /// Names the resources that the client wants, and accepts the last response.
    pub(super) fn ask(&mut self, names: &[&str]) {
        self.next.names = names.iter().map(|name| (*name).to_owned()).collect();
        // If the agent has ended the stream, the next read says why.
        let _ = self.requests.send(&self.next);
        self.next.node = None;
    }

    pub(super) fn reject(&mut self, reason: &str) {
        let rejection = Some(RejectionReason { message: reason.to_owned() });
        self.requests.send(&DiscoveryRequest { rejection, ..self.next.clone() }).expect("sent");
    }

    /// Returns `None` if no response comes in this time.
    pub(super) fn within(
        &mut self,
        time: Duration,
    ) -> Option<Result<DiscoveryResponse, GrpcError>> {
        let next = async { tokio::time::timeout(time, self.responses.next()).await.ok() };
        let response = self.runtime.block_on(next)?.map(|it| it.expect("the stream goes on"));
        Some(response.inspect(|it: &DiscoveryResponse| self.next.nonce.clone_from(&it.nonce)))
    }

    pub(crate) fn response(&mut self) -> DiscoveryResponse {
        self.within(PATIENCE).expect("a response in time").expect("no error")
    }

    /// Returns the status with which the agent ends the stream, before any further response.
    pub(super) fn error(&mut self) -> GrpcError {
        self.within(PATIENCE).expect("an end in time").expect_err("an error")
    }

    /// Accepts responses until `describe` makes this text of one.
    pub(crate) fn expect(&mut self, describe: fn(&DiscoveryResponse) -> String, wanted: &str) {
        loop {
            let found = describe(&self.response());
            self.requests.send(&self.next).expect("sent");
            if found == wanted {
                return;
            }
        }
    }
}

/// Describes the healthy endpoints by their ports.
pub(crate) fn ports(response: &DiscoveryResponse) -> String {
    let list = EndpointList::decode(response.resources[0].value.clone()).expect("endpoints");
    let all = list.localities.into_iter().flat_map(|locality| locality.endpoints);
    let sockets =
        all.filter(|it| it.state() == State::Healthy).flat_map(|it| it.endpoint?.address?.socket);
    sockets.map(|socket| socket.port.to_string()).collect::<Vec<_>>().join(" ")
}

/// Describes resources by their names, which are their first fields.
pub(super) fn names(response: &DiscoveryResponse) -> String {
    let names =
        response.resources.iter().map(|it| String::decode(it.value.clone()).expect("a name"));
    names.collect::<Vec<_>>().join(" ")
}

/// Registers an instance at an agent.
pub(super) fn register(agent: &Muster, service: &str, port: u16) {
    let instance = json!({"ID": format!("{service}{port}"), "Name": service, "Port": port});
    let answer = admin(agent).send("PUT", "/v1/agent/service/register", instance.to_string());
    assert_eq!(answer.status, 200);
}
