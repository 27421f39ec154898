//! The bootstrap file of Envoy. It has the listener, so that users can add TLS, logs and filters to it.

use std::net::{IpAddr, SocketAddr};

use model::traffic::xds::ALL_ROUTES;
use serde_json::{Value, json};

use super::{AgentAddress, BootstrapSettings, TlsFiles};

/// Name of the cluster for the agent. No service has a cluster with this name.
const AGENT_CLUSTER: &str = "~muster";

/// Envoy's limit for the size of a regular expression. Its default allows a `When` of only about 100 bytes.
const EXPRESSION_SIZE_MAX: u32 = 200_000;

pub(super) fn bootstrap(
    settings: BootstrapSettings,
    listen: SocketAddr,
    admin: Option<SocketAddr>,
) -> Result<Value, String> {
    let BootstrapSettings { agent, node_id, token, metadata, tls_files } = settings;
    let headers = token.map(|token| json!({"key": "x-consul-token", "value": token}));
    let mut file = json!({
        "node": {"id": node_id, "cluster": "envoy", "metadata": metadata},
        "dynamic_resources": {
            "ads_config": {
                "api_type": "GRPC",
                "transport_api_version": "V3",
                "set_node_on_first_message_only": true,
                "grpc_services": [{
                    "envoy_grpc": {"cluster_name": AGENT_CLUSTER, "authority": "muster"},
                    "initial_metadata": Vec::from_iter(headers),
                }],
            },
            "cds_config": same_stream(),
        },
        "static_resources": {
            "listeners": [listener(listen)],
            "clusters": [agent_cluster(&agent, tls_files)?],
        },
        "layered_runtime": {"layers": [{
            "name": "muster",
            "static_layer": {"re2.max_program_size.error_level": EXPRESSION_SIZE_MAX},
        }]},
    });
    if let Some(admin) = admin {
        file["admin"] = json!({"address": address(&admin.ip().to_string(), admin.port())});
    }
    Ok(file)
}

fn listener(listen: SocketAddr) -> Value {
    let manager = "filters.network.http_connection_manager.v3.HttpConnectionManager";
    json!({
        "name": "services",
        "address": address(&listen.ip().to_string(), listen.port()),
        "filter_chains": [{"filters": [{
            "name": "envoy.filters.network.http_connection_manager",
            "typed_config": {
                "@type": extension(manager),
                "stat_prefix": "services",
                "strip_any_host_port": true,
                "upgrade_configs": [{"upgrade_type": "websocket"}],
                "http_protocol_options": {
                    // By default, nginx uses this version.
                    "accept_http_10": true,
                    // Apache's HttpClient offers TLS in each GET (RFC 2817), which Envoy would refuse.
                    "ignore_http_11_upgrade": [{"prefix": "TLS/"}],
                },
                "rds": {"route_config_name": ALL_ROUTES, "config_source": same_stream()},
                "http_filters": [{
                    "name": "envoy.filters.http.router",
                    "typed_config": {"@type": extension("filters.http.router.v3.Router")},
                }],
            },
        }]}],
    })
}

fn agent_cluster(agent: &AgentAddress, tls_files: TlsFiles) -> Result<Value, String> {
    let options = "upstreams.http.v3.HttpProtocolOptions";
    let endpoint = json!({"endpoint": {"address": address(&agent.host, agent.port)}});
    let mut cluster = json!({
        "name": AGENT_CLUSTER,
        "type": if agent.host.parse::<IpAddr>().is_ok() { "STATIC" } else { "STRICT_DNS" },
        "load_assignment": {
            "cluster_name": AGENT_CLUSTER,
            "endpoints": [{"lb_endpoints": [endpoint]}],
        },
        "typed_extension_protocol_options": {format!("envoy.extensions.{options}"): {
            "@type": extension(options),
            // Without pings, Envoy would wait for ever at an agent whose machine has gone.
            "explicit_http_config": {"http2_protocol_options": {
                "connection_keepalive": {"interval": "30s", "timeout": "20s"},
            }},
        }},
    });
    if agent.is_tls {
        cluster["transport_socket"] = tls_socket(agent, tls_files)?;
    }
    Ok(cluster)
}

fn tls_socket(agent: &AgentAddress, files: TlsFiles) -> Result<Value, String> {
    let authority = files.authority.ok_or(
        "the port for xDS uses TLS, and Envoy trusts no authority by itself; name one with -ca-file",
    )?;
    let name = files.server_name.unwrap_or_else(|| agent.host.clone());
    let kind = if name.parse::<IpAddr>().is_ok() { "IP_ADDRESS" } else { "DNS" };
    let identity = files.identity.map(|(certificate, key)| {
        json!({"certificate_chain": {"filename": certificate}, "private_key": {"filename": key}})
    });
    Ok(json!({
        "name": "envoy.transport_sockets.tls",
        "typed_config": {
            "@type": extension("transport_sockets.tls.v3.UpstreamTlsContext"),
            "common_tls_context": {
                "alpn_protocols": ["h2"],
                "tls_params": {"tls_maximum_protocol_version": "TLSv1_3"},
                "tls_certificates": Vec::from_iter(identity),
                "validation_context": {
                    "trusted_ca": {"filename": authority},
                    "match_typed_subject_alt_names": [{"san_type": kind, "matcher": {"exact": name}}],
                },
            },
        },
    }))
}

fn same_stream() -> Value {
    json!({"ads": {}, "resource_api_version": "V3"})
}

fn address(host: &str, port: u16) -> Value {
    json!({"socket_address": {"address": host, "port_value": port}})
}

fn extension(name: &str) -> String {
    format!("type.googleapis.com/envoy.extensions.{name}")
}
