//! `connect proxy`: reads the flags, and connects the crate `proxy` with the agent and the signals.

use std::sync::Arc;
use std::time::Duration;

use client::ApiClient;
use cmdline::flags::{Flag, Kind, ParsedArgs, flag, invalid};
use cmdline::{Command, CommandResult, no_arguments, signals};
use model::backend::BoxFuture;
use model::connect::DEFAULT_POLICY_HEADER;
use proxy::{
    Address, AgentAnswer, AgentApi, AgentRequest, InboundSettings, OwnRegistration, ProxySettings,
    SettingsSource, UpstreamSettings,
};
use reqwest::Method;
use serde_json::{Map, Value};

use crate::log;

/// Maximum number of threads. A machine may have many processors, and a proxy for each service.
const THREADS_MAX: usize = 8;

/// Time limit for finding the sidecar of a service.
const LOOKUP_MAX: Duration = Duration::from_secs(30);

static FLAGS: &[Flag] = &[
    flag(
        "sidecar-for",
        Kind::Value,
        "Id of a service on the agent, whose registered sidecar to run. Default: CONNECT_SIDECAR_FOR.",
    ),
    flag("proxy-id", Kind::Value, "Id of the registered proxy to run. Default: CONNECT_PROXY_ID."),
    flag("service", Kind::Value, "Name of the service, for a proxy without a registration."),
    flag(
        "upstream",
        Kind::List,
        "With -service: a service to call and its local port, as name[.service|.query][.datacenter]:[address:]port.",
    ),
    flag(
        "listen",
        Kind::Value,
        "With -service: address at which other services connect, such as :8443.",
    ),
    flag(
        "service-addr",
        Kind::Value,
        "With -listen: address of the service, such as 127.0.0.1:8080.",
    ),
    flag(
        "register",
        Kind::Bool,
        "With -listen: register the proxy as <service>-proxy while it runs.",
    ),
    flag(
        "register-id",
        Kind::Value,
        "With -register: suffix for the id, if a node has several proxies.",
    ),
    flag("log-level", Kind::Value, "trace, debug, info, warn or error. Default info."),
    flag("log-json", Kind::Bool, "Write the log as JSON."),
];

pub(super) const COMMAND: Command = Command {
    name: "connect proxy",
    summary: "Runs a proxy that carries the connections of a service over mutual TLS.
It accepts the connections of other services if intentions allow them, and offers each upstream on a
local port. Its token needs service:write for the service, and service:read and node:read for the
upstreams.

    muster connect proxy -sidecar-for=web
    muster connect proxy -service=web -upstream=db:8181
    muster connect proxy -service=db -service-addr=127.0.0.1:5432 -listen=:8443 -register",
    arguments: "",
    flags: || FLAGS.to_vec(),
    client: true,
    run,
};

fn run(given: &ParsedArgs) -> CommandResult {
    no_arguments(given)?;
    let level = log::parse_level(given.get("log-level").unwrap_or("info"));
    let level = level.map_err(|why| format!("-log-level {why}"))?;
    let _log = log::start(&level, given.is("log-json"), &log::OutputSettings::default());
    let threads = std::thread::available_parallelism().map_or(1, usize::from).min(THREADS_MAX);
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(threads)
        .on_thread_start(rt::allocations::begin_batches)
        .on_thread_stop(rt::allocations::end_batches)
        .enable_all()
        .build()
        .map_err(|error| format!("cannot start: {error}"))?;
    let mut agent = runtime.block_on(ApiClient::new(given))?;
    // `-datacenter` applies only to upstreams. The identity is that of the agent's datacenter.
    agent.leave_datacenter();
    let agent = Arc::new(LocalAgent(agent));
    let source = runtime.block_on(source(given, &agent.0))?;
    let stop = async {
        match signals::interrupted().await {
            Ok(()) => tracing::info!("stopping"),
            Err(error) => tracing::error!(error, "cannot receive signals; stopping"),
        }
    };
    Ok(runtime.block_on(proxy::run(agent.clone(), source, rt::Rng::from_os(), stop))?)
}

async fn source(given: &ParsedArgs, agent: &ApiClient) -> Result<SettingsSource, String> {
    let named = |flag| given.get(flag).filter(|value| !value.is_empty()).map(str::to_owned);
    let (mut id, mut parent) = (named("proxy-id"), named("sidecar-for"));
    if let Some(service) = named("service") {
        if id.is_some() || parent.is_some() {
            return Err("-service cannot be combined with -proxy-id or -sidecar-for".to_owned());
        }
        return of_flags(given, service);
    }
    let needs_service = ["upstream", "listen", "service-addr", "register", "register-id"];
    if let Some(flag) = needs_service.into_iter().find(|flag| given.get(flag).is_some()) {
        return Err(format!("-{flag} needs -service; a registered proxy follows its definition"));
    }
    if id.is_none() && parent.is_none() {
        (id, parent) = (variable("CONNECT_PROXY_ID"), variable("CONNECT_SIDECAR_FOR"));
    }
    match (id, parent) {
        (Some(id), _) => Ok(SettingsSource::Definition(id)),
        (None, Some(parent)) => sidecar_of(agent, &parent).await.map(SettingsSource::Definition),
        (None, None) => Err("-sidecar-for, -proxy-id or -service must be specified".to_owned()),
    }
}

fn of_flags(given: &ParsedArgs, service: String) -> Result<SettingsSource, String> {
    let address = |flag: &str, default_host: &str| {
        let parse =
            |text| Address::parse(text, default_host).map_err(|why| invalid(text, flag, &why));
        given.get(flag).map(parse).transpose()
    };
    let mut upstreams = Vec::new();
    for text in given.list("upstream") {
        let upstream = UpstreamSettings::parse(text);
        let mut upstream = upstream.map_err(|why| invalid(text, "upstream", &why))?;
        if upstream.datacenter.is_empty() {
            given.get("datacenter").unwrap_or_default().clone_into(&mut upstream.datacenter);
        }
        upstreams.push(upstream);
    }
    let listen = address("listen", "0.0.0.0")?;
    let suffix = given.get("register-id").unwrap_or_default();
    let registration = match (&listen, given.is("register")) {
        (Some(listen), true) => Some(OwnRegistration::new(&service, suffix, listen)),
        (None, true) => return Err("-register needs -listen".to_owned()),
        (_, false) => None,
    };
    let inbound = match (listen, address("service-addr", "127.0.0.1")?) {
        (Some(listen), Some(service)) => Some(InboundSettings::new(listen, service)),
        (None, None) if upstreams.is_empty() => {
            return Err("-service needs -upstream or -listen".to_owned());
        }
        (None, None) => None,
        _ => return Err("-listen and -service-addr must be specified together".to_owned()),
    };
    Ok(SettingsSource::Fixed(Box::new(ProxySettings { service, inbound, upstreams }), registration))
}

/// Returns the id of the only proxy that is registered for a service.
async fn sidecar_of(agent: &ApiClient, parent: &str) -> Result<String, String> {
    let answer = agent.request(Method::GET, "/v1/agent/services").within(LOOKUP_MAX).await?;
    if !answer.status.is_success() {
        return Err(answer.error().into());
    }
    let services: Map<String, Value> = client::parse(&answer.body)?;
    let is_sidecar = |service: &Value| {
        let destination = service["Proxy"]["DestinationServiceID"].as_str();
        service["Kind"] == "connect-proxy"
            && destination.is_some_and(|id| id.eq_ignore_ascii_case(parent))
    };
    let found = services.iter().filter(|(_, service)| is_sidecar(service));
    match &found.map(|(id, _)| id.as_str()).collect::<Vec<_>>()[..] {
        [id] => Ok((*id).to_owned()),
        [] => Err(format!(
            "No sidecar proxy registered for {parent}; add connect {{ sidecar_service {{}} }} to \
             its definition, and use a token that may read the sidecar"
        )),
        several => Err(format!(
            "More than one sidecar proxy registered for {parent}; choose one with -proxy-id: {}",
            several.join(", ")
        )),
    }
}

#[expect(clippy::disallowed_methods, reason = "the environment of the command line is read here")]
fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}

/// The agent as the proxy uses it.
struct LocalAgent(ApiClient);

impl AgentApi for LocalAgent {
    fn send(&self, request: AgentRequest) -> BoxFuture<'_, Result<AgentAnswer, String>> {
        let AgentRequest { route, name, query, body, limit } = request;
        let path = if name.is_empty() { route.to_owned() } else { client::path(route, &name) };
        let query: Vec<_> = query.iter().map(|(name, value)| (*name, value.as_str())).collect();
        let method = if body.is_some() { Method::PUT } else { Method::GET };
        let sending = self.0.request(method, &path).query(&query).body(body).within(limit);
        Box::pin(async move {
            let answer = sending.await?;
            let position = match answer.header("x-consul-contenthash") {
                Some(hash) => Some(("hash", hash.to_owned())),
                None => (answer.index > 0).then(|| ("index", answer.index.to_string())),
            };
            Ok(AgentAnswer {
                status: answer.status.as_u16(),
                position,
                is_routed: answer.header("x-muster-routed") == Some("true"),
                allows_by_default: answer.header(DEFAULT_POLICY_HEADER) == Some("allow"),
                body: answer.body,
            })
        })
    }
}
