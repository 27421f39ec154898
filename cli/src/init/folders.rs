//! Writes the folders of a cluster. Only their owner can read them.

use std::fs;
use std::io;
use std::path::Path;

use cmdline::escape::quoted;
use rt::disk::FileReplacement;
use rt::os;
use tls::CertificateIssuer;

use super::cluster::{ADMIN, CLIENTS, ClusterPlan};
use super::config::{self, CA_FILE, CERT_FILE, CONFIG_FILE, KEY_FILE, MASTER_KEYS_FILE};
use super::directory::ClusterDescription;
use crate::offline::certificates::{self, CERTIFICATE_DAYS};

/// Name of the authority's key, which `tls cert create` expects by default.
pub(super) const CA_KEY_FILE: &str = "consul-agent-ca-key.pem";
/// File with the secret of the token that has all permissions.
pub(super) const MANAGEMENT_FILE: &str = "management.token";
/// File with the `AclSetup` in JSON.
pub(super) const SETUP_FILE: &str = "agent-tokens.json";
/// File with the `ClusterDescription` in JSON.
pub(super) const DESCRIPTION_FILE: &str = "cluster.json";
pub(super) const GOSSIP_KEY_FILE: &str = "gossip.key";
/// Keeps the settings that an update has replaced. The command that installs a folder leaves it out.
pub(super) const OLD_CONFIG_FILE: &str = ".muster.hcl.old";
/// Shell script that sets the environment variables of the command line.
pub(super) const ENV_FILE: &str = "env";

/// Creates `dir` with all folders. Fails if `dir` exists, and leaves nothing behind after a failure.
pub(super) fn create(dir: &Path, cluster: &ClusterPlan) -> Result<(), String> {
    let shown = dir.display();
    os::create_private_folder(dir).map_err(|error| match error.kind() {
        io::ErrorKind::AlreadyExists => {
            format!("{shown} already exists; change that cluster with -update, or name a new directory with -dir")
        }
        _ => format!("cannot create {shown}: {error}"),
    })?;
    write_all(dir, cluster).inspect_err(|_| {
        let _ = fs::remove_dir_all(dir);
    })
}

/// Writes all folders, with new certificates for the servers. Other files in them stay.
pub(super) fn write_all(dir: &Path, cluster: &ClusterPlan) -> Result<(), String> {
    let (admin, ca) = (dir.join(ADMIN), &cluster.authority);
    let master_keys = cluster.features.master_keys.as_ref().map(|keys| (MASTER_KEYS_FILE, keys));
    // In this order, an interrupted change of the authority or of the tokens can be repeated.
    let files = [
        (CA_KEY_FILE, &ca.key),
        (CA_FILE, &ca.certificate),
        (SETUP_FILE, &json(&cluster.acl_setup())?),
        (MANAGEMENT_FILE, &format!("{}\n", cluster.management_token)),
        (GOSSIP_KEY_FILE, &format!("{}\n", cluster.gossip_key)),
        (DESCRIPTION_FILE, &json(&ClusterDescription::of(cluster))?),
        (ENV_FILE, &environment(&admin, cluster)?),
    ];
    write_folder(&admin, &[&files[..], master_keys.as_slice()].concat())?;

    let issuer = CertificateIssuer::load(&admin.join(CA_FILE), &admin.join(CA_KEY_FILE));
    let issuer = issuer.map_err(|error| error.to_string())?;
    let name = format!("server.{}.consul", cluster.datacenter);
    let (extra_addresses, mut dns_names) = cluster.extra_names.by_kind();
    dns_names.extend(cluster.name_of_round());
    for server in &cluster.servers {
        let addresses = [&[server.address.to_string()], &extra_addresses[..]].concat();
        let params = certificates::leaf(CERTIFICATE_DAYS, "server", &name, &dns_names, &addresses)?;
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

/// Writes only the description. Directories of release 0.3.0 also lack the file with the gossip key,
/// which is read together with it.
pub(super) fn write_description(dir: &Path, cluster: &ClusterPlan) -> Result<(), String> {
    let files = [
        (GOSSIP_KEY_FILE, &format!("{}\n", cluster.gossip_key)),
        (DESCRIPTION_FILE, &json(&ClusterDescription::of(cluster))?),
    ];
    write_folder(&dir.join(ADMIN), &files)
}

/// Returns shell commands after which the command line uses the first server that responds, over
/// HTTPS and with the management token.
fn environment(admin: &Path, cluster: &ClusterPlan) -> Result<String, String> {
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

fn json(value: &impl serde::Serialize) -> Result<String, String> {
    Ok(serde_json::to_string_pretty(value).map_err(|error| error.to_string())? + "\n")
}

/// Writes files, each given by its name and its text. A crash leaves the old file or the new one.
pub(super) fn write_folder(folder: &Path, files: &[(&str, &String)]) -> Result<(), String> {
    let created = os::create_private_folders(folder);
    created.map_err(|error| format!("cannot create {}: {error}", folder.display()))?;
    let write = |path: &Path, bytes: &[u8]| {
        let written = FileReplacement::begin(path, "new").and_then(|file| file.finish(bytes));
        written.map_err(|error| format!("cannot write {}: {error}", path.display()))
    };
    for (name, text) in files {
        let path = folder.join(name);
        match fs::read(&path) {
            Ok(old) if old == text.as_bytes() => continue,
            Ok(old) if *name == CONFIG_FILE => write(&folder.join(OLD_CONFIG_FILE), &old)?,
            _ => {}
        }
        write(&path, text.as_bytes())?;
    }
    Ok(())
}
