//! The agent itself: identity, version, host, reload and maintenance mode.

use std::collections::BTreeMap;
use std::sync::Arc;

use http::header::{HeaderName, HeaderValue};
use model::api::json::{Json, ObjectWriter};
use model::api::{self};
use rt::os;

use super::{enable, json, members, with};
use crate::config::HttpListen;
use crate::http::Route;
use crate::http::call::Call;
use crate::http::context::{AgentCommand, RoutePermission};
use crate::http::error::ApiError;
use crate::http::response::ApiResponse;
use crate::local::LocalRegistry;
use crate::registries::LocalRegistries;

/// Placeholder for the build date that Consul reports. Clients only need a valid time.
const BUILD_DATE: &str = "1970-01-01T00:00:01Z";

pub(super) fn routes(all: &Arc<LocalRegistries>) -> Vec<Route> {
    vec![
        Route::get("/v1/agent/self", with(all, myself)).needs(RoutePermission::AgentRead),
        Route::get("/v1/agent/version", version).needs(RoutePermission::Open),
        Route::get("/v1/agent/host", host).needs(RoutePermission::OperatorRead),
        Route::put("/v1/agent/reload", reload).needs(RoutePermission::AgentWrite),
        Route::put("/v1/agent/maintenance", with(all.of_default(), maintenance))
            .needs(RoutePermission::NodeWrite),
    ]
}

/// Answers `/v1/agent/self`. Every top-level value is an object, because the Go client decodes the
/// response into a map of maps.
async fn myself(all: Arc<LocalRegistries>, call: Call) -> Result<ApiResponse, ApiError> {
    call.check_namespace()?;
    let local = all.of_default();
    let mut groups = stats_of(local, &call);
    groups.extend(stats_of_namespaces(&all, &call).await?);

    let config = &call.context.config;
    let members = call.context.gossip.members();
    let body = Json::build_object(|top| {
        top.name("Config").object(|fields| {
            fields.text("Datacenter", &config.datacenter);
            let primary = &config.federation.primary_datacenter;
            let primary = if primary.is_empty() { &config.datacenter } else { primary };
            fields.text("PrimaryDatacenter", primary);
            fields.text("NodeName", &config.node_name);
            fields.name("NodeID").plain(config.node_id);
            fields.text("Revision", "");
            fields.bool("Server", config.server);
            fields.text("Version", model::CONSUL_VERSION);
            fields.text("MusterVersion", model::MUSTER_VERSION);
            fields.text("BuildDate", BUILD_DATE);
        });
        top.name("DebugConfig").object(|fields| {
            let serf = config.serf_lan_advertise;
            fields.name("SerfAdvertiseAddrLAN").plain(format_args!("tcp://{serf}"));
            fields.number("SerfPortLAN", serf.port());
            fields.name("AdvertiseAddrLAN").plain(config.advertise);
            fields.name("BindAddr").plain(config.bind);
            fields.text("Datacenter", &config.datacenter);
            fields.text("DNSDomain", &config.domain);
            fields.text("NodeName", &config.node_name);
            fields.bool("DevMode", config.dev);
            fields.bool("ServerMode", config.server);
            fields.number("ServerPort", config.server_port);
            listeners(fields, "HTTP", &config.http);
            listeners(fields, "HTTPS", &config.tls.https);
            fields.number("DNSPort", config.dns.first().map_or(-1, |dns| i32::from(dns.port())));
            let dns = config.dns.iter();
            let dns = dns.flat_map(|dns| [format!("tcp://{dns}"), format!("udp://{dns}")]);
            fields.name("DNSAddrs").texts(dns);
            // Nothing listens for gRPC, even if `ports.grpc` is set.
            listeners(fields, "GRPC", &[]);
            listeners(fields, "GRPCTLS", &[]);
            fields.name("ProtocolAdapters").texts(&config.adapters);
            fields.name("ACLTokens").object(|tokens| {
                let is_on = config.acl.persist_tokens.unwrap_or(config.data_dir.is_some());
                tokens.bool("EnablePersistence", is_on);
            });
            fields.bool("ConnectEnabled", config.connect_enabled);
            fields.bool("EnableScriptChecks", config.enable_script_checks);
            // Consul's `debug` command needs the next two fields.
            fields.bool("EnableDebug", false);
            fields.bool("ACLsEnabled", config.acl.enabled);
        });
        match call.context.gossip.coordinate().filter(|_| !config.disable_coordinates) {
            Some(place) => api::coordinate::coordinate(top.name("Coord"), &place),
            None => top.name("Coord").null(),
        }
        match members.by_name(&config.node_name) {
            Some(me) => members::member(top.name("Member"), me),
            None => top.name("Member").null(),
        }
        top.name("Stats").object(|stats| write_stats(stats, &groups));
        json::map(top, "Meta", local.node().meta.as_ref());
        // Leave out `xDS`: clients would read it as the port of a gRPC server, which does not exist
        // here.
    });
    Ok(ApiResponse::json(body))
}

/// Writes the addresses and the port of the listeners for a protocol. The port is -1 if there are
/// no listeners, as in the settings.
fn listeners(fields: &mut ObjectWriter<'_>, protocol: &str, listeners: &[HttpListen]) {
    let port = listeners.iter().find_map(|listen| match listen {
        HttpListen::Tcp(address) => Some(i32::from(address.port())),
        HttpListen::Unix(_) => None,
    });
    fields.number(&format!("{protocol}Port"), port.unwrap_or(-1));
    let addresses = listeners.iter().map(|listen| match listen {
        HttpListen::Tcp(address) => format!("tcp://{address}"),
        HttpListen::Unix(path) => format!("unix://{}", path.display()),
    });
    fields.name(&format!("{protocol}Addrs")).texts(addresses);
}

fn write_stats(stats: &mut ObjectWriter<'_>, groups: &BTreeMap<String, BTreeMap<String, String>>) {
    for (group, values) in groups {
        stats.key(group).object(|fields| {
            for (key, value) in values {
                fields.key(key).text(value);
            }
        });
    }
}

fn stats_of(local: &LocalRegistry, call: &Call) -> BTreeMap<String, BTreeMap<String, String>> {
    let texts = |pairs: &[(&str, String)]| {
        pairs.iter().map(|(key, value)| ((*key).to_owned(), value.clone())).collect()
    };
    let (monitors, ttls) = local.check_kinds();
    let mut groups = call.context.backend_control.stats();
    let agent = texts(&[
        ("check_monitors", monitors.to_string()),
        ("check_ttls", ttls.to_string()),
        ("checks", local.checks().len().to_string()),
        ("services", local.services().len().to_string()),
    ]);
    groups.insert("agent".into(), agent);
    let build = texts(&[
        ("prerelease", String::new()),
        ("revision", String::new()),
        ("version", model::CONSUL_VERSION.into()),
        ("version_metadata", String::new()),
    ]);
    groups.insert("build".into(), build);
    let cpus = std::thread::available_parallelism().map_or(1, usize::from);
    let runtime = texts(&[
        ("arch", std::env::consts::ARCH.into()),
        ("cpu_count", cpus.to_string()),
        ("max_procs", cpus.to_string()),
        ("os", std::env::consts::OS.into()),
        ("version", format!("muster {}", model::MUSTER_VERSION)),
    ]);
    groups.insert("runtime".into(), runtime);
    groups.insert("serf_lan".into(), call.context.gossip.stats());
    groups
}

/// Returns a group of statistics for each other namespace in which this agent has something, and in which the
/// token may read something.
async fn stats_of_namespaces(
    all: &LocalRegistries,
    call: &Call,
) -> Result<BTreeMap<String, BTreeMap<String, String>>, ApiError> {
    let mut groups = BTreeMap::new();
    for registry in all.all().into_iter().filter(|it| !it.is_default() && !it.is_empty()) {
        let caller = call.caller().await?.in_namespace(registry.namespace());
        if !caller.authority().allows_reading_something() {
            continue;
        }

        let (services, checks) = registry.counts();
        let counts = [("checks", checks), ("services", services)];
        let counts = counts.map(|(name, count)| (name.to_owned(), count.to_string()));
        groups.insert(format!("namespace {}", registry.namespace()), counts.into());
    }
    Ok(groups)
}

async fn version(call: Call) -> Result<ApiResponse, ApiError> {
    call.check_namespace()?;
    let body = Json::build_object(|fields| {
        fields.text("SHA", "");
        fields.text("BuildDate", BUILD_DATE);
        fields.text("HumanVersion", model::CONSUL_VERSION);
        fields.text("MusterVersion", model::MUSTER_VERSION);
        fields.text("FIPS", "");
    });
    Ok(ApiResponse::json(body))
}

async fn host(call: Call) -> Result<ApiResponse, ApiError> {
    call.check_namespace()?;
    let read = || (os::host_name(), os::machine_description());
    let (hostname, info) = tokio::task::spawn_blocking(read)
        .await
        .map_err(|error| ApiError::Internal(error.to_string()))?;
    let body = Json::build_object(|top| {
        top.name("Memory").object(|fields| {
            let os::MachineMemory { total, available, free, buffers, cached } = info.memory;
            let used = total.saturating_sub(available);
            fields.number("total", total);
            fields.number("available", available);
            fields.number("used", used);
            fields.number("usedPercent", (used * 100).checked_div(total).unwrap_or(0));
            fields.number("free", free);
            fields.number("buffers", buffers);
            fields.number("cached", cached);
        });
        top.name("CPU").array(info.processors.iter().enumerate(), |out, (number, name)| {
            out.object(|fields| {
                fields.number("cpu", number as u64);
                fields.text("modelName", name);
                fields.number("cores", 1);
            });
        });
        top.name("Host").object(|fields| {
            fields.text("hostname", &hostname);
            fields.number("uptime", info.uptime_s);
            fields.number(
                "bootTime",
                (call.context.clock.wall_ms() / 1000).saturating_sub(info.uptime_s),
            );
            fields.text("os", std::env::consts::OS);
            fields.text("platform", "");
            fields.text("kernelVersion", &info.kernel);
            fields.text("kernelArch", std::env::consts::ARCH);
        });
        top.name("Disk").null();
        let now_ns = u128::from(call.context.clock.wall_ms()) * 1_000_000;
        top.number("CollectionTime", i128::try_from(now_ns).unwrap_or(i128::MAX));
        top.name("Errors").null();
    });
    Ok(ApiResponse::json(body))
}

async fn reload(call: Call) -> Result<ApiResponse, ApiError> {
    call.check_namespace()?;
    // The body stays empty, as Consul's clients expect.
    let settings = members::send_control(&call, AgentCommand::Reload).await?.join(", ");
    Ok(match HeaderValue::from_str(&settings) {
        Ok(value) if !settings.is_empty() => {
            ApiResponse::empty().header(HeaderName::from_static("x-muster-needs-restart"), value)
        }
        _ => ApiResponse::empty(),
    })
}

async fn maintenance(local: Arc<LocalRegistry>, call: Call) -> Result<ApiResponse, ApiError> {
    call.check_namespace()?;
    let enable = enable(&call)?;
    let reason = call.params.text("reason");
    let requester = super::permission::requester(&call).await?;
    local.set_maintenance(None, enable.then_some(&*reason), &requester).await?;
    local.sync_now().await;
    Ok(ApiResponse::empty())
}
