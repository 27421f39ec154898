//! Tries the agent's own tokens and its DNS.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use cluster::acl::AclError;
use hickory_proto::op::{Message, Query, ResponseCode};
use hickory_proto::rr::{Name as DnsName, RecordType};
use model::acl::{Access, Resource};
use model::rpc::RpcError;
use rt::net::UdpSocket;
use tokio::time::timeout;

use crate::doctor::AgentTrials;
use crate::http::context::ApiContext;

/// Time limit for resolving a token, and for a query.
const TRIAL_MAX: Duration = Duration::from_secs(3);
/// Size of a response over UDP to a query without extensions.
const RESPONSE_BYTES_MAX: usize = 512;

/// Tries all tokens of the agent, and its DNS.
pub(super) async fn try_agent(context: &ApiContext) -> AgentTrials {
    let tokens = context.authorizer.tokens().current();
    let others = [
        ("agent", &tokens.agent),
        ("default", &tokens.default),
        ("replication", &tokens.replication),
    ];
    let resolved = others.map(|(kind, token)| async move {
        let result = timeout(TRIAL_MAX, context.authorizer.resolve(&token.0)).await;
        matches!(result, Ok(Err(AclError::Rpc(RpcError::AclNotFound)))).then_some(kind)
    });
    let (unknown, mut trials, dns_error) = tokio::join!(
        futures_util::future::join_all(resolved),
        try_dns_token(context, None),
        ask_own_dns(context),
    );
    trials.unknown_tokens.extend(unknown.into_iter().flatten());
    trials.unknown_tokens.sort_unstable();
    trials.unknown_tokens.dedup();
    AgentTrials { dns_error: dns_error.err(), ..trials }
}

/// Tries whether the token of DNS may read this service, or else any.
pub(super) async fn try_dns_token(context: &ApiContext, service: Option<&str>) -> AgentTrials {
    let (tokens, mut trials) = (context.authorizer.tokens().current(), AgentTrials::default());
    if context.config.dns.is_empty() {
        return trials;
    }
    match timeout(TRIAL_MAX, context.authorizer.resolve(&tokens.for_dns().0)).await {
        Ok(Ok(caller)) => {
            let reads_some = |resource| caller.authority().allows_some(resource, Access::Read);
            let reads_service = match service {
                Some(name) => caller.allows(Resource::Service, Access::Read, name),
                None => reads_some(Resource::Service),
            };
            trials.is_dns_denied = !reads_service || !reads_some(Resource::Node);
        }
        Ok(Err(AclError::Rpc(RpcError::AclNotFound))) => {
            trials.unknown_tokens.push(if tokens.dns.0.is_empty() { "default" } else { "dns" });
        }
        // Other findings report the outage.
        Ok(Err(_)) | Err(_) => {}
    }
    trials
}

/// Asks for the servers. A name that the token may not read does not exist, which is no failure.
async fn ask_own_dns(context: &ApiContext) -> Result<(), String> {
    let Some(server) = context.config.dns.first().copied() else { return Ok(()) };
    let name = format!("consul.service.{}", context.config.domain);
    match exchange(server, &name, RecordType::A).await?.metadata.response_code {
        ResponseCode::NoError | ResponseCode::NXDomain => Ok(()),
        other => Err(code_name(other)),
    }
}

/// Asks the agent's own DNS whether a name has records. `None` if it has no DNS.
pub(super) async fn ask_dns_for(context: &ApiContext, name: &str) -> Option<Result<(), String>> {
    let server = context.config.dns.first().copied()?;
    let kind = if name.starts_with('_') { RecordType::SRV } else { RecordType::ANY };

    let response = exchange(server, name, kind).await;
    Some(response.and_then(|response| match response.metadata.response_code {
        ResponseCode::NoError if response.answers.is_empty() && !response.metadata.truncation => {
            Err("an empty answer".to_owned())
        }
        ResponseCode::NoError => Ok(()),
        other => Err(code_name(other)),
    }))
}

fn code_name(code: ResponseCode) -> String {
    match code {
        ResponseCode::NXDomain => "NXDOMAIN".to_owned(),
        ResponseCode::ServFail => "SERVFAIL".to_owned(),
        other => other.to_string(),
    }
}

async fn exchange(mut server: SocketAddr, name: &str, kind: RecordType) -> Result<Message, String> {
    let (any, loopback): (IpAddr, IpAddr) = match server {
        SocketAddr::V4(_) => (Ipv4Addr::UNSPECIFIED.into(), Ipv4Addr::LOCALHOST.into()),
        SocketAddr::V6(_) => (Ipv6Addr::UNSPECIFIED.into(), Ipv6Addr::LOCALHOST.into()),
    };
    if server.ip() == any {
        server.set_ip(loopback);
    }
    let exchange = async {
        let name = DnsName::from_labels(name.trim_end_matches('.').split('.').map(str::as_bytes))?;
        let mut query = Message::query();
        query.add_query(Query::query(name, kind));
        let socket = UdpSocket::bind(SocketAddr::new(server.ip(), 0)).await?;
        socket.connect(server).await?;
        socket.send(&query.to_vec()?).await?;
        let mut response = vec![0; RESPONSE_BYTES_MAX];
        let length = socket.recv(&mut response).await?;
        Ok::<_, Box<dyn std::error::Error + Send + Sync>>(Message::from_vec(&response[..length])?)
    };
    let response =
        timeout(TRIAL_MAX, exchange).await.map_err(|_| format!("no answer from {server}"))?;
    response.map_err(|error| format!("{server}: {error}"))
}
