//! The meta service, which tells clients where they can read and poll.
//!
//! A client asks it only every five minutes. If it knows a single address, it misses all releases in
//! that time when this agent stops. So servers name each other where the client can reach them.

use std::net::SocketAddr;

use adapter::http::{HttpRequest, HttpResponse, StatusCode, response};
use adapter::{AdapterContext, AdapterSettings, ListenerSettings, TEAM_NAMESPACES};
use model::gossip::members::Member;
use serde_json::{Value, json};

use crate::error::JSON;

/// Returns the name of the gossip tag with the address of a server's listener. Listeners with the same
/// name give a client the same answers.
pub(crate) fn tag_name(settings: &AdapterSettings, listener: &ListenerSettings) -> String {
    let teams = if settings.bool(TEAM_NAMESPACES.name) == Some(true) { "+" } else { "" };
    format!("apollo_{}_{}{teams}", listener.scheme(), listener.namespace)
}

/// Lists the addresses of a service, which needs no permission.
pub(crate) fn services(
    context: &AdapterContext,
    name: &str,
    request: &HttpRequest,
) -> HttpResponse {
    let services = urls(context, request).into_iter().map(|url| {
        let url = url.trim_end_matches('/');
        json!({
            "appName": name.to_ascii_uppercase(),
            "instanceId": format!("{name}:{url}"),
            // One client removes the last character without looking at it.
            "homepageUrl": format!("{url}/"),
        })
    });
    response(StatusCode::OK, JSON, Value::from_iter(services).to_string())
}

fn urls(context: &AdapterContext, request: &HttpRequest) -> Vec<String> {
    let advertised = context.settings.texts("advertise");
    if !advertised.is_empty() {
        return advertised.into_iter().map(str::to_owned).collect();
    }

    // The client has reached this agent under that name, also through NAT or a load balancer.
    let Some(host) = request.header("host").filter(|host| !host.is_empty()) else {
        return vec![context.url()];
    };
    let scheme = context.listener.scheme();
    let mut urls = vec![format!("{scheme}://{host}")];

    // Only a client that has come directly is known to reach the servers' own addresses.
    let agent = &context.agent;
    let own = SocketAddr::new(agent.advertise, context.listener.port);
    if agent.cluster.is_server && host.parse() == Ok(own) {
        let tag = tag_name(&context.settings, &context.listener);
        let members = agent.members.members();
        let others = members.alive().filter(|member| member.name != agent.node_name);
        let addresses = others.filter_map(|member| direct_address(member, &tag));
        urls.extend(addresses.map(|address| format!("{scheme}://{address}")));
    }
    urls
}

/// Returns the address of a running server's listener, if it is at the address that the server advertises.
fn direct_address(member: &Member, tag: &str) -> Option<SocketAddr> {
    let address: SocketAddr = member.tags.get(tag)?.parse().ok()?;
    let is_running = member.is_server() && !member.is_restarting();
    (is_running && address.ip() == member.address.ip()).then_some(address)
}
