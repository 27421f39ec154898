//! Writes the folders of a new cluster. Only their owner can read them.

use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::Path;

use tls::CertificateIssuer;

use super::cluster::{ADMIN, CLIENTS, NewCluster};
use super::config::{self, CA_FILE, CERT_FILE, CONFIG_FILE, KEY_FILE, MASTER_KEYS_FILE};
use crate::escape::quoted;
use crate::offline::certificates::{self, CA_DAYS, CERTIFICATE_DAYS, write_new};

/// Name of the authority's key, which `tls cert create` expects by default.
pub(super) const CA_KEY_FILE: &str = "consul-agent-ca-key.pem";
/// File with the secret of the token that has all permissions.
pub(super) const MANAGEMENT_FILE: &str = "management.token";
/// File with the `AclSetup` in JSON.
pub(super) const SETUP_FILE: &str = "agent-tokens.json";
/// Shell script that sets the environment variables of the command line.
pub(super) const ENV_FILE: &str = "env";

/// Creates `dir` with all folders. Fails if `dir` exists, and leaves nothing behind after a failure.
pub(super) fn create(dir: &Path, cluster: &NewCluster) -> Result<(), String> {
    write_folder(dir, &[])?;
    fill(dir, cluster).inspect_err(|_| {
        let _ = fs::remove_dir_all(dir);
    })
}

fn fill(dir: &Path, cluster: &NewCluster) -> Result<(), String> {
    let admin = dir.join(ADMIN);
    let ca = match &cluster.primary {
        Some(primary) => &primary.authority,
        None => &certificates::self_signed(&certificates::authority(CA_DAYS, None))?,
    };
    let master_keys = cluster.features.master_keys.as_ref().map(|keys| (MASTER_KEYS_FILE, keys));
    let setup = serde_json::to_string_pretty(&cluster.acl_setup());
    let setup = setup.map_err(|error| error.to_string())? + "\n";
    let management_token = format!("{}\n", cluster.management_token);
    let environment = environment(&admin, cluster)?;
    let files = [
        (CA_FILE, &ca.certificate),
        (CA_KEY_FILE, &ca.key),
        (MANAGEMENT_FILE, &management_token),
        (SETUP_FILE, &setup),
        (ENV_FILE, &environment),
    ];
    write_folder(&admin, &[&files[..], master_keys.as_slice()].concat())?;

    let issuer = CertificateIssuer::load(&admin.join(CA_FILE), &admin.join(CA_KEY_FILE));
    let issuer = issuer.map_err(|error| error.to_string())?;
    let name = format!("server.{}.consul", cluster.datacenter);
    for server in &cluster.servers {
        let addresses = [server.address.to_string()];
        let params = certificates::leaf(CERTIFICATE_DAYS, "server", &name, &[], &addresses)?;
        let own = certificates::signed(params, &issuer)?;
        let settings = config::server(cluster, server);
        let files = [
            (CONFIG_FILE, &settings),
            (CA_FILE, &ca.certificate),
            (CERT_FILE, &own.certificate),
            (KEY_FILE, &own.key),
        ];
        write_folder(&dir.join(&server.name), &[&files[..], master_keys.as_slice()].concat())?;
    }
    let settings = config::client(cluster);
    write_folder(&dir.join(CLIENTS), &[(CONFIG_FILE, &settings), (CA_FILE, &ca.certificate)])
}

/// Returns shell commands after which the command line uses the first server that responds, over
/// HTTPS and with the management token.
fn environment(admin: &Path, cluster: &NewCluster) -> Result<String, String> {
    let admin = std::path::absolute(admin)
        .map_err(|error| format!("cannot find {}: {error}", admin.display()))?;
    let admin = admin.to_str().ok_or_else(|| format!("{} is not UTF-8", admin.display()))?;
    let servers =
        cluster.servers.iter().map(|server| format!("https://{}", server.https_address()));
    let variables = [
        ("HTTP_ADDR", servers.collect::<Vec<_>>().join(",")),
        ("CACERT", format!("{admin}/{CA_FILE}")),
        ("HTTP_TOKEN_FILE", format!("{admin}/{MANAGEMENT_FILE}")),
    ];
    Ok(variables.map(|(name, value)| format!("export MUSTER_{name}={}\n", quoted(&value))).concat())
}

/// Creates a folder with files, each given by its name and its text.
fn write_folder(folder: &Path, files: &[(&str, &String)]) -> Result<(), String> {
    let shown = folder.display();
    DirBuilder::new().mode(0o700).create(folder).map_err(|error| match error.kind() {
        io::ErrorKind::AlreadyExists => {
            format!("{shown} already exists; name a new directory with -dir")
        }
        _ => format!("cannot create {shown}: {error}"),
    })?;
    files.iter().try_for_each(|(name, text)| write_new(&folder.join(name), text, 0o600))
}
