//! Reads the block `vault`. As in consul-template, a variable counts if its setting is missing.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use agent::config::{VaultClientSettings, VaultCredential, VaultLogin, VaultTiming};
use model::row::SecretV1;
use model::text::strconv::parse_bool;
use reqwest::Url;
use rustls::pki_types::ServerName;
use tls::ClientTls;

use crate::config::tree::SettingsTree;

/// The settings that say how to reach Vault, with their variables. Commands get these variables too.
const OF_SERVER: [(&str, &str); 8] = [
    ("address", "VAULT_ADDR"),
    ("namespace", "VAULT_NAMESPACE"),
    ("ssl.ca_cert", "VAULT_CACERT"),
    ("ssl.ca_cert_bytes", "VAULT_CACERT_BYTES"),
    ("ssl.ca_path", "VAULT_CAPATH"),
    ("ssl.cert", "VAULT_CLIENT_CERT"),
    ("ssl.key", "VAULT_CLIENT_KEY"),
    ("ssl.server_name", "VAULT_TLS_SERVER_NAME"),
];

const SERVICE_ACCOUNT_FILE: &str = "/run/secrets/kubernetes.io/serviceaccount/token";

/// Returns the settings, or `None` if there is no Vault. A mistake is only a warning when the agent
/// starts, and if the address comes from a variable, which may be meant for other programs.
pub(crate) fn read(
    tree: &SettingsTree,
    environment: &BTreeMap<String, String>,
    warnings: &mut Vec<String>,
) -> Result<Option<Arc<VaultClientSettings>>, String> {
    let sources = VaultSources { tree, environment };
    let address = sources.text("address").filter(|_| tree.bool("vault.enabled") != Some(false));
    match address.map(|address| sources.settings(address).map(Arc::new)).transpose() {
        Err(error) if tree.is_for_start || tree.filled("vault.address").is_none() => {
            warnings.push(format!("templates cannot use Vault: {error}"));
            Ok(None)
        }
        settings => settings,
    }
}

struct VaultSources<'a> {
    tree: &'a SettingsTree,
    environment: &'a BTreeMap<String, String>,
}

impl VaultSources<'_> {
    /// Returns the value of the variable for a key of the block, unless it is empty.
    fn variable(&self, key: &str) -> Option<&str> {
        let value = match OF_SERVER.iter().find(|(known, _)| *known == key) {
            Some((_, name)) => self.environment.get(*name),
            None => self.environment.get(&format!("VAULT_{}", key.to_uppercase())),
        };
        value.map(|text| text.trim()).filter(|text| !text.is_empty())
    }

    fn text(&self, key: &str) -> Option<&str> {
        self.tree.filled(&format!("vault.{key}")).or_else(|| self.variable(key))
    }

    fn switch(&self, key: &str) -> Result<Option<bool>, String> {
        match self.tree.bool(&format!("vault.{key}")) {
            Some(is_on) => Ok(Some(is_on)),
            None => self.variable_switch(key),
        }
    }

    fn variable_switch(&self, key: &str) -> Result<Option<bool>, String> {
        let value = self.variable(key).map(parse_bool).transpose();
        value.map_err(|_| format!("VAULT_{} must be true or false", key.to_uppercase()))
    }

    fn settings(&self, address: &str) -> Result<VaultClientSettings, String> {
        let skips_verification = match self.tree.bool("vault.ssl.verify") {
            Some(verifies) => !verifies,
            None => self.variable_switch("skip_verify")?.unwrap_or(false),
        };
        let variable = |(key, name)| Some((name, self.text(key)?.to_owned()));
        let mut variables: Vec<_> = OF_SERVER.into_iter().filter_map(variable).collect();
        variables.extend(skips_verification.then(|| ("VAULT_SKIP_VERIFY", "true".to_owned())));
        let (credential, login) = self.login()?;
        // Vault Agent renews the token in its file.
        let is_ours = self.tree.filled("vault.vault_agent_token_file").is_none();
        Ok(VaultClientSettings {
            address: self.url(address)?,
            namespace: self.text("namespace").unwrap_or_default().to_owned(),
            user_agent: self.tree.filled("vault.client_user_agent").unwrap_or("muster").to_owned(),
            tls: self.tls()?,
            skips_verification,
            credential,
            login,
            renews_token: self.switch("renew_token")?.unwrap_or(is_ours),
            timing: timing(self.tree)?,
            variables,
        })
    }

    fn url(&self, address: &str) -> Result<Url, &'static str> {
        let scheme = match self.tree.bool("vault.ssl.enabled") {
            _ if address.contains("://") => "",
            Some(false) => "http://",
            _ => "https://",
        };
        let url = Url::parse(&format!("{scheme}{address}")).ok();
        url.filter(|url| matches!(url.scheme(), "https" | "http" | "unix"))
            .ok_or("vault.address must be a URL such as https://vault.example.com:8200")
    }

    fn tls(&self) -> Result<ClientTls, String> {
        let [ca_file, ca_path, cert_file, key_file] =
            ["ssl.ca_cert", "ssl.ca_path", "ssl.cert", "ssl.key"]
                .map(|key| self.text(key).map(PathBuf::from));
        // The file of the certificate may also contain the key.
        let key_file = key_file.or_else(|| cert_file.clone());
        let files = tls::Settings { ca_file, ca_path, cert_file, key_file, ..Default::default() };
        let credentials =
            tls::Credentials::load(&files).map_err(|error| format!("vault.ssl: {error}"))?;
        let name = self.text("ssl.server_name").map(|name| ServerName::try_from(name.to_owned()));
        let name = name.transpose().map_err(|error| format!("vault.ssl.server_name: {error}"))?;
        let tls = ClientTls::new(credentials, name);
        match self.text("ssl.ca_cert_bytes").filter(|_| files.ca_file.is_none()) {
            Some(pem) => {
                tls.with_authorities(pem).map_err(|why| format!("vault.ssl.ca_cert_bytes: {why}"))
            }
            None => Ok(tls),
        }
    }

    fn login(&self) -> Result<(VaultCredential, VaultLogin), String> {
        let text = |text: &str| VaultCredential::Text(SecretV1(text.into()));
        let file = |path: &str| VaultCredential::File(path.to_owned());
        let given = self.tree.filled("vault.vault_agent_token_file").map(file);
        let given = given.or_else(|| self.text("token").map(text));
        if let (None, Some(role)) = (&given, self.text("k8s_auth_role_name")) {
            let path = self.text("k8s_service_account_token_path").unwrap_or(SERVICE_ACCOUNT_FILE);
            let mount = self.text("k8s_service_mount_path").unwrap_or("kubernetes");
            let login =
                VaultLogin::Kubernetes { mount: mount.trim_matches('/').into(), role: role.into() };
            return Ok((
                self.text("k8s_service_account_token").map_or_else(|| file(path), text),
                login,
            ));
        }
        let saved = || {
            let path = format!("{}/.vault-token", self.environment.get(rt::os::HOME_VARIABLE)?);
            Path::new(&path).exists().then(|| file(&path))
        };
        let is_wrapped = self.switch("unwrap_token")?.unwrap_or(false);
        let login = if is_wrapped { VaultLogin::Unwrap } else { VaultLogin::Direct };
        Ok((given.or_else(saved).unwrap_or_else(|| text("")), login))
    }
}

fn timing(tree: &SettingsTree) -> Result<VaultTiming, String> {
    let default = VaultTiming::default();
    let threshold = tree.number("vault.lease_renewal_threshold").unwrap_or(default.threshold);
    if !(0.01..1.0).contains(&threshold) {
        return Err("vault.lease_renewal_threshold must be at least 0.01, and below 1".into());
    }
    Ok(VaultTiming {
        default_lease: tree.nonzero_duration("vault.default_lease_duration", default.default_lease),
        threshold,
        retry_min: tree.nonzero_duration("vault.retry.backoff", default.retry_min),
        retry_max: tree.nonzero_duration("vault.retry.max_backoff", default.retry_max),
    })
}
