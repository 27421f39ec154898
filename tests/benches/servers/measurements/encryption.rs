//! Measures what TLS costs: HTTPS compared to HTTP, and RPC with TLS compared to RPC without.

use std::path::Path;
use std::sync::Arc;

use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use rustls::{ClientConfig, RootCertStore};
use serde_json::json;
use support::certificates::Authority;

use crate::load::{self, Work};
use crate::programs::cluster::{Cluster, Extra};
use crate::table::Table;
use crate::{Bench, USUAL};

/// Name in the certificate of the servers. Servers recognise each other by it.
pub(crate) const SERVER_NAME: &str = "server.dc1.consul";

/// Creates a certificate for the servers. Returns the settings with which Muster and Consul use the
/// certificate, and the TLS settings with which clients trust it.
pub(crate) fn certificate(dir: &Path) -> Result<(serde_json::Value, Arc<ClientConfig>), String> {
    std::fs::create_dir_all(dir).map_err(|cause| cause.to_string())?;
    let authority = Authority::new(dir, "authority");
    let issued = authority.issue(SERVER_NAME);
    let files = json!({
        "ca_file": authority.file, "cert_file": issued.certificate, "key_file": issued.key,
    });
    let failed = |cause: &dyn std::fmt::Display| format!("cannot set up TLS: {cause}");
    let mut roots = RootCertStore::empty();
    let root = CertificateDer::from_pem_file(&authority.file).map_err(|cause| failed(&cause))?;
    roots.add(root).map_err(|cause| failed(&cause))?;
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let config = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .map_err(|cause| failed(&cause))?
        .with_root_certificates(roots)
        .with_no_client_auth();
    Ok((files, Arc::new(config)))
}

/// Measures reads of keys over HTTP and HTTPS, and writes with and without TLS between the servers.
pub(crate) async fn run(bench: &Bench<'_>, table: &mut Table) -> Result<(), String> {
    let (files, config) = certificate(&bench.dir.join("tls"))?;
    let https = Extra { settings: files.clone(), ..Extra::default() };
    let cluster = Cluster::start_with(bench.program, 1, &bench.dir.join("https"), https).await?;
    let mut target = cluster.target().await?;
    load::fill(&target).await?;
    let [plain, secure] =
        ["get over HTTP", "get over HTTPS"].map(|what| format!("{what} c{USUAL}"));
    bench.measure(&cluster, &target, Work::GetDefault, USUAL, &plain, table).await?;
    target.address = cluster.https_address(0);
    target.tls = Some(config);
    bench.measure(&cluster, &target, Work::GetDefault, USUAL, &secure, table).await?;
    table.compare(&secure, &plain);
    cluster.stop();

    let [plain, secure] = ["plain RPC", "RPC over TLS"].map(|rpc| format!("put c{USUAL}, {rpc}"));
    let mut verified = files;
    for name in ["verify_incoming_rpc", "verify_outgoing"] {
        verified[name] = true.into();
    }
    for (what, settings) in [(&plain, json!({})), (&secure, verified)] {
        let extra = Extra { settings, ..Extra::default() };
        let dir = bench.dir.join(what.replace(' ', "-"));
        let cluster = Cluster::start_with(bench.program, 3, &dir, extra).await?;
        let target = cluster.target().await?;
        bench.measure(&cluster, &target, Work::Put, USUAL, what, table).await?;
        cluster.stop();
    }
    table.compare(&secure, &plain);
    Ok(())
}
