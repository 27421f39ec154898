//! `xds bootstrap`: prints the file with which gRPC or Envoy finds an agent.

mod envoy;
mod grpc;

use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};

use client::{BlockingClient, Credential, environment, https};
use cmdline::flags::{Flag, Kind, ParsedArgs, flag};
use cmdline::{Command, CommandResult, no_arguments, out};
use model::rpc::ClientProtocol;
use model::text::network::HostPort;
use reqwest::Url;
use serde::Deserialize;
use serde_json::{Map, Value, json};

use super::acl::write_secret;
use super::traffic;

static FLAGS: [Flag; 7] = [
    flag("client", Kind::Value, "The program that reads the file: grpc or envoy."),
    flag("output", Kind::Value, "File to write, which only its owner can read. Default: stdout."),
    flag("label", Kind::List, "Label of the caller for traffic rules, key=value."),
    flag("node-id", Kind::Value, "Name of the client in the agent's log. Default: grpc or envoy."),
    flag(
        "xds-addr",
        Kind::Value,
        "Host and port at which the client reaches the agent; with https:// for TLS. Default: the agent is asked.",
    ),
    flag(
        "listen",
        Kind::Value,
        "IP address and port of Envoy's listener. Default: 127.0.0.1:10000.",
    ),
    flag(
        "admin",
        Kind::Value,
        "IP address and port of Envoy's pages for administrators. Default: off.",
    ),
];

pub(super) const COMMAND: Command = Command {
    name: "xds bootstrap",
    summary: "Prints the bootstrap file with which gRPC or Envoy follows the services of an agent.
The file contains the token, so keep it private. With TLS, it names the files of -ca-file, -client-cert
and -client-key.

    muster xds bootstrap -client=grpc -output bootstrap.json
    GRPC_XDS_BOOTSTRAP=bootstrap.json my-program",
    arguments: "",
    flags: || FLAGS.to_vec(),
    client: true,
    run,
};

/// All that a bootstrap file says.
struct BootstrapSettings {
    agent: AgentAddress,
    node_id: String,
    token: Option<String>,
    /// The namespace and the labels.
    metadata: Map<String, Value>,
    tls_files: TlsFiles,
}

/// The agent's port for xDS.
#[derive(Deserialize)]
struct AgentAddress {
    #[serde(rename = "Host")]
    host: String,
    #[serde(rename = "Port")]
    port: u16,
    #[serde(rename = "TLS")]
    is_tls: bool,
}

/// An item of `/v1/internal/ui/ports`.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct AgentPort {
    protocol: String,
    in_namespace: bool,
    #[serde(default)]
    any_host: bool,
    #[serde(flatten)]
    address: AgentAddress,
}

/// Absolute paths, because the client runs in another folder.
#[derive(Default)]
struct TlsFiles {
    authority: Option<String>,
    /// The client's certificate and its key.
    identity: Option<(String, String)>,
    /// The name that the agent's certificate must have, if it is not the host.
    server_name: Option<String>,
}

fn run(given: &ParsedArgs) -> CommandResult {
    no_arguments(given)?;
    let file = match given.get("client").map(str::to_ascii_lowercase).as_deref() {
        Some("grpc") if given.get("listen").or(given.get("admin")).is_some() => {
            return Err("-listen and -admin apply only to -client=envoy".into());
        }
        Some("grpc") => grpc::bootstrap(settings(given, "grpc")?),
        Some("envoy") => {
            let listen = socket_address(given, "listen")?;
            let listen = listen.unwrap_or(SocketAddr::from(([127, 0, 0, 1], 10_000)));
            let admin = socket_address(given, "admin")?;
            envoy::bootstrap(settings(given, "envoy")?, listen, admin)?
        }
        _ => return Err("name the program with -client=grpc or -client=envoy".into()),
    };

    if let Some(path) = given.get("output") {
        return write_secret(Path::new(path), || Ok(format!("{file:#}\n")));
    }
    out::value(&file);
    Ok(())
}

fn settings(given: &ParsedArgs, client: &str) -> Result<BootstrapSettings, String> {
    if given.get("datacenter").is_some() {
        return Err(
            "clients of xDS see only their agent's datacenter; leave out -datacenter".into()
        );
    }
    let labels = traffic::labels(given)?;
    let labels = labels.iter().filter_map(|label| label.split_once(':'));
    let labels: Map<String, Value> = labels.map(|(key, it)| (key.to_owned(), json!(it))).collect();
    let mut metadata = Map::new();
    if !labels.is_empty() {
        metadata.insert("labels".to_owned(), labels.into());
    }
    let token = Credential::token(given, environment)?.value();
    let named = given.get("namespace").map(str::to_owned).or_else(|| environment("NAMESPACE"));
    let namespace = match named {
        None if token.is_some() => namespace_of_token(given)?,
        named => named,
    };
    if let Some(namespace) = namespace {
        metadata.insert("namespace".to_owned(), namespace.into());
    }
    let agent = match given.get("xds-addr") {
        Some(text) => AgentAddress::parse(text)?,
        None => ask_agent(given)?,
    };
    Ok(BootstrapSettings {
        node_id: given.get("node-id").unwrap_or(client).to_owned(),
        token,
        metadata,
        tls_files: if agent.is_tls { TlsFiles::new(given)? } else { TlsFiles::default() },
        agent,
    })
}

/// Asks the agent for the namespace of the token, which clients of xDS must name unless it is `default`.
fn namespace_of_token(given: &ParsedArgs) -> Result<Option<String>, String> {
    let agent = BlockingClient::new(given)?;
    match agent.run(agent.namespace()) {
        Ok(namespace) => Ok((namespace != model::DEFAULT_NAMESPACE).then_some(namespace)),
        // With this flag, the command works where no agent runs.
        Err(client::ApiError::Unreachable(_)) if given.get("xds-addr").is_some() => {
            out::error("warning: no agent tells the token's namespace; a team needs -namespace");
            Ok(None)
        }
        Err(error) => Err(error.into()),
    }
}

/// Asks an agent for its port for xDS.
pub(crate) fn agent_port(agent: &BlockingClient) -> Result<Option<AgentPort>, String> {
    let ports: Vec<AgentPort> = agent.get("/v1/internal/ui/ports", &[])?;
    let own = ports.into_iter().filter(|port| port.protocol == ClientProtocol::XDS.name());
    // Any listener serves a client that names its namespace, but its token may be for another one.
    Ok(own.min_by_key(|port| !port.in_namespace))
}

fn ask_agent(given: &ParsedArgs) -> Result<AgentAddress, String> {
    let agent = BlockingClient::new(given)?;
    let port = agent_port(&agent)?.ok_or_else(|| {
        let agent = client::address::without_login(&client::given_address(given, environment));
        format!("the agent at {agent} has no port for xDS; start it with -xds-port=8502")
    })?;

    // The advertised address can be that of one container, or of a network that the client is not in.
    match named_host(given, &agent) {
        Some(host) if port.any_host => Ok(AgentAddress { host, ..port.address }),
        _ => Ok(port.address),
    }
}

/// Returns the host at which the agent has responded, if the user has named it.
fn named_host(given: &ParsedArgs, agent: &BlockingClient) -> Option<String> {
    let named = given.get("http-addr").map(str::to_owned).or_else(|| environment("HTTP_ADDR"))?;
    if named.starts_with("unix://") {
        return None;
    }

    let url = Url::parse(agent.current_address()).ok()?;
    Some(url.host_str()?.trim_matches(['[', ']']).to_owned())
}

fn socket_address(given: &ParsedArgs, name: &str) -> Result<Option<SocketAddr>, String> {
    let invalid = |text| format!("-{name} {text:?} must be an IP address with a port");
    given.get(name).map(|text| text.parse().map_err(|_| invalid(text))).transpose()
}

impl AgentAddress {
    fn parse(text: &str) -> Result<Self, String> {
        let is_tls = text.starts_with("https://");
        let rest = text.trim_start_matches("https://").trim_start_matches("http://");
        let parts = HostPort::split(rest.trim_end_matches('/')).and_then(|parts| {
            let host = parts.host;
            let is_name = host.bytes().all(|it| it.is_ascii_alphanumeric() || b"-._".contains(&it));
            let is_host = !host.is_empty() && is_name || host.parse::<IpAddr>().is_ok();
            Some((host, parts.valid_port().filter(|_| is_host)?))
        });
        let (host, port) =
            parts.ok_or_else(|| format!("-xds-addr {text:?} must have the form host:port"))?;
        Ok(Self { host: host.to_owned(), port, is_tls })
    }
}

impl TlsFiles {
    fn new(given: &ParsedArgs) -> Result<Self, String> {
        let files = https::files(given, environment);
        if files.ca_file.is_none() && files.ca_path.is_some() {
            return Err("a bootstrap file cannot name a folder of authorities; use -ca-file".into());
        }
        let absolute = |path: PathBuf| {
            let failed = |error| format!("cannot find the path of {}: {error}", path.display());
            Ok::<_, String>(std::path::absolute(&path).map_err(failed)?.display().to_string())
        };
        let identity = match (files.cert_file, files.key_file) {
            (Some(certificate), Some(key)) => Some((absolute(certificate)?, absolute(key)?)),
            (None, None) => None,
            _ => return Err("-client-cert and -client-key must be set together".into()),
        };
        let server_name = given.get("tls-server-name").map(str::to_owned);
        Ok(Self {
            authority: files.ca_file.map(absolute).transpose()?,
            identity,
            server_name: server_name.or_else(|| environment("TLS_SERVER_NAME")),
        })
    }
}
