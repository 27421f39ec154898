//! `-write-ca-config`: lets Muster's servers sign with Consul's root, so that the proxies of both clusters trust
//! each other.

use std::io::Write as _;
use std::path::Path;

use cmdline::{CommandResult, out};
use model::connect::CaConfig;
use rt::{Clock, os};
use serde_json::{Value, json};

use super::state::SnapshotState;

/// Writes `connect.ca_config` with the root of a snapshot to a new private file.
pub(in crate::migrate) fn write_ca_config(snapshot: &Path, to: &Path) -> CommandResult {
    let state = super::read_state(snapshot)?;
    let settings = settings(&state, Clock::system().wall_ms())
        .map_err(|why| format!("{}: {why}", snapshot.display()))?;

    let write = || {
        let mut file = os::create_new(to, os::PRIVATE)?;
        writeln!(file, "{settings:#}")?;
        file.sync_all()
    };
    write().map_err(|error| format!("cannot write {}: {error}", to.display()))?;
    out::line(format!(
        "Wrote {}. It holds the root's private key. Give it to Muster's servers of the primary \
         datacenter before their first start",
        to.display()
    ));
    Ok(())
}

/// Returns the settings with the active root, and with the key that belongs to it. A secondary datacenter has
/// only the key of its intermediate certificate.
pub(super) fn settings(state: &SnapshotState, now_ms: u64) -> Result<Value, String> {
    let root = state.root_pem.as_deref().ok_or("it has no root certificate: the mesh was off")?;
    let root = Value::from(root);

    let mut cause = "it has no key of the built-in authority".to_owned();
    for key in &state.key_pems {
        let key = Value::from(key.as_str());
        let config = CaConfig::parse(&[("RootCert", &root), ("PrivateKey", &key)]);
        match config.and_then(|it| tls::authority::first_root(&state.cluster_id, &it, now_ms)) {
            Ok(_) => {
                let config =
                    json!({"cluster_id": state.cluster_id, "root_cert": root, "private_key": key});
                return Ok(json!({"connect": {"ca_config": config}}));
            }
            Err(why) => cause = why,
        }
    }
    Err(format!(
        "it lacks the root's private key, which only the primary datacenter has, and only with \
         Consul's built-in authority: {cause}"
    ))
}
