//! `/v1/internal/ui/ports`: where applications can reach this agent. Unlike `/v1/agent/self`, it needs
//! no permission, because those who write applications rarely may read an agent's settings.

use std::net::SocketAddr;

use model::api::json::Json;

use crate::config::{AdapterPort, HttpListen};
use crate::http::call::Call;
use crate::http::context::RoutePermission;
use crate::http::error::ApiError;
use crate::http::response::ApiResponse;
use crate::http::route::Route;

pub(crate) fn routes() -> Vec<Route> {
    vec![Route::get("/v1/internal/ui/ports", ports).needs(RoutePermission::ByHandler)]
}

async fn ports(call: Call) -> Result<ApiResponse, ApiError> {
    call.check_namespace()?;
    call.caller().await?;
    let config = &call.context.config;
    let dns: Vec<_> = config.dns.iter().copied().map(HttpListen::Tcp).collect();
    let own =
        [("http", &config.http, false), ("http", &config.tls.https, true), ("dns", &dns, false)];
    let own = own.map(|(protocol, listeners, tls)| {
        let addresses = listeners.iter().filter_map(|listener| match listener {
            HttpListen::Tcp(address) if address.ip().is_unspecified() => {
                Some((SocketAddr::new(config.advertise, address.port()), true))
            }
            HttpListen::Tcp(address) => Some((*address, false)),
            HttpListen::Unix(_) => None,
        });
        let (address, has_all_addresses) =
            addresses.min_by_key(|(address, _)| address.ip().is_loopback())?;
        let namespace = model::DEFAULT_NAMESPACE.into();
        Some(AdapterPort {
            protocol,
            address,
            has_all_addresses,
            namespace,
            tls,
            serves_teams: false,
        })
    });
    let ports = own.iter().flatten().chain(&config.adapter_ports);
    Ok(ApiResponse::json(Json::build(|json| {
        json.array(ports, |json, port| {
            json.object(|fields| {
                fields.text("Protocol", port.protocol);
                fields.name("Host").plain(port.address.ip());
                fields.bool("AnyHost", port.has_all_addresses);
                fields.number("Port", port.address.port());
                fields.bool("TLS", port.tls);
                fields.bool("InNamespace", port.namespace == call.namespace);
                fields.bool("ServesTeams", port.serves_teams && config.acl.enabled);
            });
        });
    })))
}
