//! A client of Nacos's gRPC API for tests and benchmarks. It needs the module `grpc`.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use tokio::net::ToSocketAddrs;

use crate::grpc::{GrpcClient, GrpcReceiver, GrpcSender};

/// The address that the client reports as its own.
pub const CLIENT_IP: &str = "10.9.9.9";

/// The message in which each request and response travels.
#[derive(prost::Message)]
pub struct Payload {
    #[prost(message, optional, tag = "2")]
    metadata: Option<Metadata>,
    #[prost(message, optional, tag = "3")]
    body: Option<JsonBody>,
}

#[derive(prost::Message)]
struct Metadata {
    #[prost(string, tag = "3")]
    kind: String,
    #[prost(btree_map = "string, string", tag = "7")]
    headers: BTreeMap<String, String>,
    #[prost(string, tag = "8")]
    client_ip: String,
}

#[derive(prost::Message)]
struct JsonBody {
    #[prost(string, tag = "2")]
    value: String,
}

/// The name of a message's type, and its JSON.
pub type TypedJson = (String, Value);

impl Payload {
    pub fn new(kind: &str, headers: BTreeMap<String, String>, json: &Value) -> Self {
        let metadata = Metadata { kind: kind.to_owned(), headers, client_ip: CLIENT_IP.to_owned() };
        Self { metadata: Some(metadata), body: Some(JsonBody { value: json.to_string() }) }
    }

    fn read(self) -> Result<TypedJson, String> {
        let json = serde_json::from_str(&self.body.unwrap_or_default().value);
        Ok((self.metadata.unwrap_or_default().kind, json.map_err(|cause| cause.to_string())?))
    }
}

/// A connection to the gRPC port.
#[derive(Debug, Clone)]
pub struct NacosConnection {
    pub client: GrpcClient,
    /// The headers of each request.
    pub headers: BTreeMap<String, String>,
}

/// The stream of a connection.
pub struct NacosStream(GrpcSender, GrpcReceiver);

impl NacosConnection {
    pub async fn connect(address: impl ToSocketAddrs) -> Result<Self, String> {
        Ok(Self { client: GrpcClient::connect(address).await?, headers: BTreeMap::new() })
    }

    /// Opens the stream, and sends this `ConnectionSetupRequest`.
    pub async fn set_up(&self, setup: &Value) -> Result<NacosStream, String> {
        let (mut sender, receiver) = self.client.open("/BiRequestStream/requestBiStream").await?;
        sender.send(&Payload::new("ConnectionSetupRequest", BTreeMap::new(), setup))?;
        Ok(NacosStream(sender, receiver))
    }

    /// Sends a request, and returns the response, whether it reports success or not.
    pub async fn call(&self, kind: &str, json: &Value) -> Result<TypedJson, String> {
        let request = Payload::new(kind, self.headers.clone(), json);
        self.client.call::<Payload>("/Request/request", &request).await?.read()
    }

    /// Like [`NacosConnection::call`], but returns the JSON without parsing it.
    pub async fn call_text(&self, kind: &str, json: &Value) -> Result<String, String> {
        let request = Payload::new(kind, self.headers.clone(), json);
        let response = self.client.call::<Payload>("/Request/request", &request).await?;
        Ok(response.body.unwrap_or_default().value)
    }

    /// Sends a request that must succeed.
    pub async fn ok(&self, kind: &str, json: &Value) -> Result<Value, String> {
        let (_, response) = self.call(kind, json).await?;
        if response["resultCode"] == 200 {
            Ok(response)
        } else {
            Err(format!("{kind}: {response}"))
        }
    }
}

impl NacosStream {
    /// Waits for a push, and acknowledges it. Skips those that only ask for a sign of life.
    pub async fn next_push(&mut self) -> Result<TypedJson, String> {
        self.next_payload().await?.read()
    }

    /// Like [`NacosStream::next_push`], but returns the JSON without parsing it.
    pub async fn next_text(&mut self) -> Result<String, String> {
        Ok(self.next_payload().await?.body.unwrap_or_default().value)
    }

    /// Returns the size of all pushes so far, as they were sent.
    pub fn total_bytes(&self) -> u64 {
        self.1.total_bytes()
    }

    async fn next_payload(&mut self) -> Result<Payload, String> {
        loop {
            let push = self.1.next::<Payload>().await?.ok_or("the stream has ended")?;
            let kind = push.metadata.as_ref().map_or("", |metadata| &metadata.kind);
            let text = push.body.as_ref().map_or("", |body| &body.value);
            let id = text.split_once(r#""requestId":""#).and_then(|it| it.1.split('"').next());
            let answer = json!({"resultCode": 200, "errorCode": 0, "requestId": id});
            let response = kind.replace("Request", "Response");
            self.0.send(&Payload::new(&response, BTreeMap::new(), &answer))?;
            if kind != "ClientDetectionRequest" {
                return Ok(push);
            }
        }
    }
}
