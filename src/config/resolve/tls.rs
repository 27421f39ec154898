//! `tls`: certificates, trusted authorities, and which connections need TLS. Each interface has a
//! block of its own. Settings that are not in this block are inherited from `tls.defaults`.

use std::path::PathBuf;

use agent::config::{CheckTls, ReloadableSettings};
use listener::HttpsTls;
use tls::{CertificateLifetime, ClientTls, Credentials, RpcTls, Settings, TlsError, Version};

use super::{dns, host_name};
use crate::config::tree::SettingsTree;

/// Settings that name files.
const FILES: [&str; 4] = ["ca_path", "ca_file", "key_file", "cert_file"];

/// Reads the TLS settings of RPC, and the files that they name.
pub(crate) fn rpc(tree: &SettingsTree, warnings: &mut Vec<String>) -> Result<RpcTls, String> {
    refuse_misplaced(tree)?;
    let block = TlsBlock { tree, name: "internal_rpc" };
    let settings = block.settings(warnings)?;
    RpcTls::load(&settings, &dns::domain(tree)?).map_err(|error| block.describe(&error))
}

/// Returns whether RPC clients need a certificate.
pub(super) fn protects_rpc(tree: &SettingsTree) -> bool {
    TlsBlock { tree, name: "internal_rpc" }.is_on("verify_incoming")
}

/// Reads the TLS settings of HTTPS, and the files that they name. Returns `None` if HTTPS is
/// disabled or has no certificate.
pub(super) fn https(
    tree: &SettingsTree,
    rpc: &RpcTls,
    warnings: &mut Vec<String>,
) -> Result<Option<HttpsTls>, String> {
    if tree.int("ports.https").is_none_or(|port| port <= 0) {
        return Ok(None);
    }
    let tls = load_https(tree, rpc, warnings)?;
    if tls.is_none() {
        // Only warn, as Consul does, because the test servers of its Go packages always set this
        // port.
        warnings.push(
            "ports.https has no effect without a certificate: set cert_file and key_file in \
             tls.https or tls.defaults"
                .to_owned(),
        );
    }
    Ok(tls)
}

/// Reads `tls.https`, and the files that it names. Returns `None` if neither they nor
/// `auto_encrypt` provide a certificate.
pub(super) fn load_https(
    tree: &SettingsTree,
    rpc: &RpcTls,
    warnings: &mut Vec<String>,
) -> Result<Option<HttpsTls>, String> {
    let block = TlsBlock { tree, name: "https" };
    let credentials = rpc.listener_credentials(&block.settings(warnings)?);
    credentials.and_then(HttpsTls::new).map_err(|error| block.describe(&error))
}

/// Reads the TLS settings of checks. With `enable_agent_tls_for_checks`, checks use the certificate
/// and the trusted authorities that are configured for RPC.
pub(super) fn checks(tree: &SettingsTree, warnings: &mut Vec<String>) -> Result<CheckTls, String> {
    if !tree.is_on("enable_agent_tls_for_checks") {
        return Ok(CheckTls::default());
    }
    let block = TlsBlock { tree, name: "internal_rpc" };
    let credentials = Credentials::load(&block.settings(warnings)?);
    let credentials = credentials.map_err(|error| block.describe(&error))?;
    let name = tree.filled("server_name").or_else(|| tree.filled("node_name"));
    let name = name.map_or_else(host_name, str::to_owned);
    Ok(CheckTls {
        trust_with_agent_name: ClientTls::with_other_name(credentials.clone(), &name),
        trust: ClientTls::new(credentials, None),
    })
}

/// Returns the lifetimes of the certificates of HTTPS and DNS.
pub(crate) fn listener_lifetimes(settings: &ReloadableSettings) -> Vec<CertificateLifetime> {
    let https = settings.https.as_ref().map(HttpsTls::credentials);
    let all = https.into_iter().chain(&settings.dns.certificate);
    all.flat_map(Credentials::lifetimes).cloned().collect()
}

/// Warns about certificates that have expired or will soon. They do not prevent the start, because
/// the agent may still be useful on its other interfaces.
pub(super) fn warn_of_expiry(
    rpc: &RpcTls,
    settings: &ReloadableSettings,
    warnings: &mut Vec<String>,
) {
    let now = rt::Clock::system().wall();
    let lifetimes = rpc.lifetimes().into_iter().chain(listener_lifetimes(settings));
    for text in lifetimes.filter_map(|lifetime| lifetime.warning(now)) {
        warn_once(warnings, text);
    }
}

/// Adds a warning unless it is known. Several interfaces can inherit the same setting.
fn warn_once(warnings: &mut Vec<String>, text: String) {
    if !warnings.contains(&text) {
        warnings.push(text);
    }
}

/// Refuses settings in blocks where they have no meaning, with Consul's texts.
fn refuse_misplaced(tree: &SettingsTree) -> Result<(), String> {
    let is_set = |path: &str| tree.bool(path).is_some();
    let text = if is_set("tls.grpc.verify_outgoing") {
        "verify_outgoing is not valid in the tls.grpc stanza"
    } else if is_set("tls.grpc.verify_server_hostname")
        || is_set("tls.https.verify_server_hostname")
    {
        "verify_server_hostname is only valid in the tls.internal_rpc stanza"
    } else if ["defaults", "internal_rpc", "https"]
        .iter()
        .any(|name| is_set(&format!("tls.{name}.use_auto_cert")))
    {
        "use_auto_cert is only valid in the tls.grpc stanza"
    } else {
        return Ok(());
    };
    Err(text.to_owned())
}

/// The block of an interface, such as `tls.https`.
#[derive(Clone, Copy)]
struct TlsBlock<'a> {
    tree: &'a SettingsTree,
    name: &'static str,
}

impl<'a> TlsBlock<'a> {
    /// Returns the paths of a setting: in this block, and in `tls.defaults`.
    fn paths(self, key: &str) -> [String; 2] {
        [format!("tls.{}.{key}", self.name), format!("tls.defaults.{key}")]
    }

    /// Returns the path and the value of a text setting. An empty text counts as not set.
    fn text(self, key: &str) -> Option<(String, &'a str)> {
        let found = |path: String| self.tree.text(&path).map(|text| (path, text));
        self.paths(key).into_iter().find_map(found).filter(|(_, text)| !text.is_empty())
    }

    fn is_on(self, key: &str) -> bool {
        self.paths(key).iter().find_map(|path| self.tree.bool(path)).unwrap_or(false)
    }

    fn settings(self, warnings: &mut Vec<String>) -> Result<Settings, String> {
        let file = |key| self.text(key).map(|(_, path)| PathBuf::from(path));
        let min_version = self.min_version(warnings)?;
        let is_rpc = self.name == "internal_rpc";
        let verify_server_hostname = is_rpc && self.is_on("verify_server_hostname");
        let requests_certificate = is_rpc && self.tree.is_on("auto_encrypt.tls");
        Ok(Settings {
            ca_file: file("ca_file"),
            ca_path: file("ca_path"),
            cert_file: file("cert_file"),
            key_file: file("key_file"),
            min_version,
            cipher_suites: self.cipher_suites(min_version, warnings)?,
            // An agent that requests its certificate from the servers accepts no RPC connections
            // itself.
            verify_incoming: self.is_on("verify_incoming") && !requests_certificate,
            // The name of a server can only be checked if the connection uses TLS.
            verify_outgoing: self.is_on("verify_outgoing")
                || verify_server_hostname
                || requests_certificate,
            verify_server_hostname,
            issues_certificates: is_rpc && self.tree.is_on("auto_encrypt.allow_tls"),
            requests_certificate,
        })
    }

    fn min_version(self, warnings: &mut Vec<String>) -> Result<Version, String> {
        let Some((path, text)) = self.text("tls_min_version") else {
            return Ok(Version::default());
        };
        match text {
            // The names in lower case belong to the old top-level setting.
            "TLSv1_2" | "tls12" | "TLS_AUTO" => Ok(Version::Tls12),
            "TLSv1_3" | "tls13" => Ok(Version::Tls13),
            "TLSv1_0" | "TLSv1_1" | "tls10" | "tls11" => {
                warn_once(warnings, format!("{path} {text} is changed to TLSv1_2, the minimum"));
                Ok(Version::Tls12)
            }
            _ => Err(format!("{path} \"{text}\" is neither TLSv1_2 nor TLSv1_3")),
        }
    }

    fn cipher_suites(
        self,
        min_version: Version,
        warnings: &mut Vec<String>,
    ) -> Result<Vec<String>, String> {
        let Some((path, text)) = self.text("tls_cipher_suites") else { return Ok(Vec::new()) };
        if min_version == Version::Tls13 {
            return Err(format!("{path} cannot be set if tls_min_version is TLSv1_3"));
        }
        let names = text.split(',').map(str::trim).filter(|name| !name.is_empty());
        let (old, names): (Vec<_>, Vec<_>) = names.partition(|name| tls::is_obsolete_suite(name));
        if !old.is_empty() {
            let (old, used) = (old.join(", "), if names.is_empty() { "all" } else { "the other" });
            let text = format!("{path}: ignoring {old} as too weak; using {used} secure suites");
            warn_once(warnings, text);
        }
        Ok(names.into_iter().map(str::to_owned).collect())
    }

    /// Formats an error with the setting that names the file, or with the name of this block.
    fn describe(self, error: &TlsError) -> String {
        let text = error.to_string();
        let named = FILES.iter().filter_map(|key| self.text(key));
        let named = named.filter(|(_, path)| text.contains(path));
        // If one path is the beginning of another, the error is about the longer one.
        let setting = named.max_by_key(|(_, path)| path.len()).map(|(setting, _)| setting);
        format!("{}: {text}", setting.unwrap_or_else(|| format!("tls.{}", self.name)))
    }
}

#[cfg(test)]
mod tests;
