//! A temporary server of Muster, on which a report tries the copy.

use std::io::{self, Write as _};
use std::net::{Ipv4Addr, TcpListener};
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use client::{ApiClient, Credential};
use cmdline::child::{ChildInput, Job};
use model::AclId;
use model::range::KeyImport;
use rt::{Rng, os};
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::time::{sleep, timeout};

use crate::migrate::cluster::ClusterClient;
use crate::migrate::read::{AUTHORITY_PATH, AUTOPILOT_PATH};

/// Time limit for the server's start.
const START_MAX: Duration = Duration::from_secs(60);
/// Pause between two looks at whether the server is ready.
const LOOK: Duration = Duration::from_millis(50);
/// Number of starts. Another program can take a port between its choice and the start.
const ATTEMPTS: usize = 3;

/// This program as `agent -dev`, which keeps its data in memory. It has keys of its own, and ends
/// when this value is dropped or the command dies.
pub(super) struct TrialServer {
    client: ClusterClient,
    _job: Job,
    /// Has the configuration, the log and the socket. Only the user can enter it.
    _folder: TempDir,
}

impl TrialServer {
    pub(super) async fn start(datacenter: Option<&str>) -> Result<Self, String> {
        let mut result = Self::start_once(datacenter).await;
        for _ in 1..ATTEMPTS {
            if result.is_err() {
                result = Self::start_once(datacenter).await;
            }
        }
        result
            .map_err(|why| format!("cannot start the temporary server that checks the data: {why}"))
    }

    pub(super) fn client(&self) -> &ClusterClient {
        &self.client
    }

    async fn start_once(datacenter: Option<&str>) -> Result<Self, String> {
        let failed = |error: io::Error| error.to_string();
        let folder = private_folder().map_err(failed)?;
        let (config, agent) = configure(folder.path(), datacenter)?;
        let config_path = folder.path().join("config.json");
        let mut file = os::create_new(&config_path, 0o600).map_err(failed)?;
        file.write_all(config.to_string().as_bytes()).map_err(failed)?;

        let log_path = folder.path().join("errors");
        let log = os::create_new(&log_path, 0o600).map_err(failed)?;
        let program = std::env::current_exe().map_err(failed)?.display().to_string();
        let words = [
            program,
            "agent".into(),
            "-dev".into(),
            format!("-config-file={}", config_path.display()),
        ];
        let (mut job, ()) = Job::start(&words, false, ChildInput::Empty, |command| {
            // These are meant for the machine's real agent.
            command.env_remove("CONSUL_LOCAL_CONFIG").env_remove("NOTIFY_SOCKET");
            command.stdout(Stdio::null()).stderr(log);
            Ok(())
        })
        .await?;

        let client = ClusterClient::of_own_server(agent);
        let is_ready = tokio::select! {
            ready = timeout(START_MAX, wait_until_ready(&client)) => ready.is_ok(),
            _ = job.supervise(None, std::future::pending(), async || Ok(())) => false,
        };
        if !is_ready {
            let said = tokio::fs::read_to_string(&log_path).await.unwrap_or_default();
            return Err(said.lines().last().unwrap_or("it does not respond").to_owned());
        }
        Ok(Self { client, _job: job, _folder: folder })
    }
}

fn private_folder() -> io::Result<TempDir> {
    let mut builder = tempfile::Builder::new();
    if let Some(permissions) = os::private_folder_permissions() {
        builder.permissions(permissions);
    }
    builder.prefix("muster-").tempdir()
}

/// Returns the server's configuration, and a client for it.
fn configure(folder: &Path, datacenter: Option<&str>) -> Result<(Value, ApiClient), String> {
    let rng = Rng::from_os();
    let secret = AclId::from_random(rng.bytes16()).to_string();
    let [server, gossip, http] = free_ports().map_err(|error| error.to_string())?;
    let mut config = json!({
        "datacenter": datacenter.unwrap_or("dc1"),
        "node_name": format!("trial-{:x}", rng.u64()),
        "log_level": "error",
        "encrypt": STANDARD.encode([rng.bytes16(), rng.bytes16()].concat()),
        "ports": {"server": server, "serf_lan": gossip, "serf_wan": -1, "dns": -1, "http": http},
        "ui_config": {"enabled": false},
        "acl": {"enabled": true, "default_policy": "deny", "tokens": {"initial_management": secret}},
        // A prepared machine has Consul's limit, so only the highest possible one counts.
        "limits": {"kv_max_value_size": KeyImport::VALUE_BYTES_MAX},
    });

    let socket = os::check_unix_sockets().is_ok().then(|| folder.join("http"));
    if let Some(socket) = &socket {
        config["addresses"] = json!({"http": format!("unix://{}", socket.display())});
    }
    let base = format!("http://{}:{http}", Ipv4Addr::LOCALHOST);
    let mut agent = ApiClient::without_flags(&base, socket.as_deref(), None)?;
    agent.replace_token(Credential::fixed(&secret));
    Ok((config, agent))
}

fn free_ports() -> io::Result<[u16; 3]> {
    let mut listeners = Vec::new();
    let mut ports = [0; 3];
    for port in &mut ports {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
        *port = listener.local_addr()?.port();
        listeners.push(listener);
    }
    Ok(ports)
}

/// Waits until the leader has created the token and the settings.
async fn wait_until_ready(server: &ClusterClient) {
    for path in [AUTHORITY_PATH, AUTOPILOT_PATH] {
        while server.get::<Value>(path, &[]).await.is_err() {
            sleep(LOOK).await;
        }
    }
}
