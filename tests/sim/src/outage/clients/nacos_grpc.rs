//! The session of a Nacos client over gRPC.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};

use prost::Message as _;
use serde_json::{Value, json};

use super::http2::GrpcConnection;
use super::{Connections, INSTANCE_PORT, Instance, nacos};
use crate::outage::settings::NACOS_GRPC_PORT;

/// The time for which the instances of a connection stay after its agent has stopped renewing them.
pub(super) const LEASE_SECONDS: u64 = 45;
const USER_AGENT: (&str, &str) = ("user-agent", "Nacos-Java-Client:v2.3.0");

#[derive(prost::Message)]
struct Payload {
    #[prost(message, required, tag = "2")]
    metadata: Metadata,
    #[prost(message, required, tag = "3")]
    body: JsonBody,
}

#[derive(prost::Message)]
struct Metadata {
    #[prost(string, tag = "3")]
    kind: String,
    #[prost(btree_map = "string, string", tag = "7")]
    headers: BTreeMap<String, String>,
}

#[derive(prost::Message)]
struct JsonBody {
    #[prost(bytes = "vec", tag = "2")]
    value: Vec<u8>,
}

/// A connection with its stream of pushes. Any error ends it, and with it its instances.
pub(super) struct NacosSession {
    connection: GrpcConnection,
    token: String,
    pushes: u32,
    /// The newest list of the subscribed service.
    hosts: Vec<String>,
}

impl NacosSession {
    async fn open(agent: IpAddr, token: &str) -> Result<Self, String> {
        let mut connection = GrpcConnection::open(SocketAddr::new(agent, NACOS_GRPC_PORT)).await?;
        let pushes = connection.begin("/BiRequestStream/requestBiStream", USER_AGENT);
        let mut session = Self { connection, token: token.to_owned(), pushes, hosts: Vec::new() };
        let labels = json!({"module": "naming", "source": "sdk"});
        session.send(pushes, "ConnectionSetupRequest", &json!({"labels": labels}));
        Ok(session)
    }

    fn send(&mut self, stream: u32, kind: &str, body: &Value) {
        let token = Some(&*self.token).filter(|token| !token.is_empty());
        let headers =
            token.map(|it| ("accessToken".to_owned(), it.to_owned())).into_iter().collect();
        let payload = Payload {
            metadata: Metadata { kind: kind.to_owned(), headers },
            body: JsonBody { value: body.to_string().into_bytes() },
        };
        self.connection.send(stream, &payload.encode_to_vec(), stream != self.pushes);
    }

    async fn call(&mut self, kind: &str, body: &Value) -> Result<Value, String> {
        let stream = self.connection.begin("/Request/request", USER_AGENT);
        self.send(stream, kind, body);
        let response = self.receive(Some(stream)).await?;
        match response["resultCode"] == 200 {
            true => Ok(response),
            false => Err(format!("{} {}", response["errorCode"], response["message"])),
        }
    }

    /// Handles pushes until the response on the stream `wanted` arrives.
    async fn receive(&mut self, wanted: Option<u32>) -> Result<Value, String> {
        loop {
            let (stream, message) = self.connection.receive().await?;
            if stream != self.pushes && Some(stream) != wanted {
                continue;
            }
            let message = message.ok_or("the agent has ended the stream")?;
            let payload = Payload::decode(message.as_slice()).map_err(|it| it.to_string())?;
            let body: Value =
                serde_json::from_slice(&payload.body.value).map_err(|it| it.to_string())?;
            match payload.metadata.kind.as_str() {
                _ if stream != self.pushes => return Ok(body),
                "ConnectResetRequest" => return Err("the agent asks to reconnect".to_owned()),
                "NotifySubscriberRequest" => self.hosts = nacos::usable_hosts(&body["serviceInfo"]),
                _ => {}
            }
            let kind = payload.metadata.kind.replace("Request", "Response");
            self.send(self.pushes, &kind, &json!({"resultCode": 200}));
        }
    }
}

/// Handles pushes, and returns why the session has ended. Never returns without a session.
pub(super) async fn until_broken(connections: &mut Connections) -> String {
    let Some(session) = &mut connections.nacos else { return std::future::pending().await };
    let reason = session.receive(None).await.err().unwrap_or_default();
    connections.nacos = None;
    reason
}

/// Sends a request with the type `registerInstance` or `deregisterInstance`.
pub(super) async fn change(
    connections: &mut Connections,
    agent: IpAddr,
    verb: &str,
    instance: Instance,
) -> Result<(), String> {
    let mut session = match connections.nacos.take() {
        Some(session) => session,
        None => NacosSession::open(agent, &connections.token).await?,
    };
    let request = json!({
        "serviceName": instance.service, "groupName": "DEFAULT_GROUP", "type": verb,
        "instance": {"ip": instance.ip, "port": INSTANCE_PORT, "ephemeral": true},
    });
    session.call("InstanceRequest", &request).await?;
    connections.nacos = Some(session);
    Ok(())
}

/// Tests the session. Returns false if there is none.
pub(super) async fn renew(connections: &mut Connections) -> Result<bool, String> {
    let Some(mut session) = connections.nacos.take() else { return Ok(false) };
    session.call("HealthCheckRequest", &json!({})).await?;
    connections.nacos = Some(session);
    Ok(true)
}

/// Returns the newest list of a service. Subscribes to it if there is no session.
pub(super) async fn subscribed(
    connections: &mut Connections,
    agent: IpAddr,
    service: &str,
) -> Result<Vec<String>, String> {
    if !renew(connections).await? {
        let mut session = NacosSession::open(agent, &connections.token).await?;
        let request =
            json!({"serviceName": service, "groupName": "DEFAULT_GROUP", "subscribe": true});
        let response = session.call("SubscribeServiceRequest", &request).await?;
        session.hosts = nacos::usable_hosts(&response["serviceInfo"]);
        connections.nacos = Some(session);
    }
    Ok(connections.nacos.iter().flat_map(|session| session.hosts.clone()).collect())
}
