//! Reads the directory of an existing cluster. Its folder `admin` has all that the others are made from.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use client::BlockingClient;
use cmdline::config_file::ConfigBlock;
use cmdline::{flags, input, out};
use model::gossip::keyring::GossipKey;
use model::text::encoding;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::acl_setup::AclSetup;
use super::cluster::{ADMIN, CLIENTS, ClusterPlan, PlannedToken};
use super::config::{CA_FILE, CONFIG_FILE, MASTER_KEYS_FILE};
use super::datacenters::KnownDatacenters;
use super::features::{AdapterPort, ClusterFeatures};
use super::folders::{CA_KEY_FILE, DESCRIPTION_FILE, GOSSIP_KEY_FILE, MANAGEMENT_FILE, SETUP_FILE};
use crate::offline::certificates::CertificateWithKey;

/// All of a cluster that is not secret. Later releases must be able to read it.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct ClusterDescription {
    datacenter: String,
    /// Each has the form `name=address`.
    servers: Vec<String>,
    /// Names of the servers that never vote.
    #[serde(default)]
    non_voting: Vec<String>,
    /// `None` if this is the primary datacenter.
    primary: Option<OtherDatacenter>,
    #[serde(default)]
    promotions: u64,
    /// The datacenters except this one and the primary one.
    #[serde(default)]
    secondaries: Vec<OtherDatacenter>,
    #[serde(rename = "UI")]
    has_ui: bool,
    adapters: Vec<String>,
    apollo_port: Option<u16>,
    #[serde(rename = "Backups")]
    has_backups: bool,
    #[serde(default)]
    extra_names: Vec<String>,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct OtherDatacenter {
    name: String,
    /// HTTPS addresses of its servers.
    servers: Vec<SocketAddr>,
}

impl ClusterDescription {
    pub(super) fn of(plan: &ClusterPlan) -> Self {
        let KnownDatacenters { primary, promotions, others } = &plan.datacenters;
        let other = |name: &String| OtherDatacenter {
            name: name.clone(),
            servers: others.get(name).cloned().unwrap_or_default(),
        };
        let secondaries = others.keys().filter(|name| primary.as_ref() != Some(name));
        let non_voting = plan.servers.iter().filter(|server| !server.is_voter);

        Self {
            datacenter: plan.datacenter.clone(),
            servers: plan.servers.iter().map(|it| format!("{}={}", it.name, it.address)).collect(),
            non_voting: non_voting.map(|server| server.name.clone()).collect(),
            primary: primary.as_ref().map(other),
            promotions: *promotions,
            secondaries: secondaries.map(other).collect(),
            has_ui: plan.features.has_ui,
            adapters: plan.features.adapters.iter().map(|it| it.name.to_owned()).collect(),
            apollo_port: plan.features.apollo_port,
            has_backups: plan.features.has_backups,
            extra_names: plan.extra_names.all().to_vec(),
        }
    }

    fn datacenters(&self) -> KnownDatacenters {
        let others = self.primary.iter().chain(&self.secondaries);
        KnownDatacenters {
            primary: self.primary.as_ref().map(|it| it.name.clone()),
            promotions: self.promotions,
            others: others.map(|it| (it.name.clone(), it.servers.clone())).collect(),
        }
    }
}

/// A directory that `init` has written.
pub(super) struct ClusterDirectory<'a> {
    pub(super) path: &'a Path,
    /// The option that has named it.
    pub(super) flag: &'static str,
}

impl ClusterDirectory<'_> {
    /// `known` has all adapters.
    pub(super) fn plan(&self, known: &[AdapterPort]) -> Result<ClusterPlan, String> {
        let setup = self.acl_setup()?;
        let (description, gossip_key) = match self.in_admin(DESCRIPTION_FILE).exists() {
            true => (self.json(DESCRIPTION_FILE)?, self.text(&self.in_admin(GOSSIP_KEY_FILE))?),
            false => self.describe_from_settings(&setup, known)?,
        };
        if let Some(name) =
            description.adapters.iter().find(|name| known.iter().all(|it| it.name != *name))
        {
            return Err(format!(
                "{}: there is no adapter {name:?}",
                self.in_admin(DESCRIPTION_FILE).display()
            ));
        }
        let gossip_key = gossip_key.trim().parse::<GossipKey>();
        let gossip_key = gossip_key.map_err(|why| {
            format!("the gossip key in {} is damaged: {why}", self.path.display())
        })?;
        let master_keys = Some(self.in_admin(MASTER_KEYS_FILE)).filter(|file| file.exists());
        let mut plan = ClusterPlan {
            authority: self.authority(CA_FILE, CA_KEY_FILE)?,
            gossip_key: gossip_key.to_base64(),
            management_token: self.management_token()?,
            old_secrets: setup.old_secrets,
            retired_tokens: setup.retired_tokens,
            is_first: setup.tokens.iter().any(|token| token["Description"] == "client agents"),
            datacenters: description.datacenters(),
            features: ClusterFeatures {
                has_ui: description.has_ui,
                adapters: known
                    .iter()
                    .copied()
                    .filter(|it| description.adapters.iter().any(|name| name == it.name))
                    .collect(),
                apollo_port: description.apollo_port,
                master_keys: master_keys.map(|file| self.text(&file)).transpose()?,
                has_backups: description.has_backups,
            },
            ..ClusterPlan::new(&description.datacenter, &description.servers)?
        };
        plan.extra_names.add(&description.extra_names)?;
        for server in &mut plan.servers {
            server.is_voter = !description.non_voting.contains(&server.name);
        }

        let token = |plan: &ClusterPlan, purpose: &str| {
            let wanted = plan.token_description(purpose);
            let found = setup.tokens.iter().find(|token| token["Description"] == *wanted);
            let text = |field: &str| Some(found?[field].as_str()?.to_owned());
            let ids = text("AccessorID").zip(text("SecretID"));
            let missing =
                || format!("{} has no token \"{wanted}\"", self.in_admin(SETUP_FILE).display());
            ids.map(|(accessor, secret)| PlannedToken { accessor, secret }).ok_or_else(missing)
        };
        for at in 0..plan.servers.len() {
            plan.servers[at].token = token(&plan, &format!("agent of {}", plan.servers[at].name))?;
        }
        plan.client_token = token(&plan, "client agents")?;
        plan.dns_token = token(&plan, "DNS")?;
        plan.replication_token = match token(&plan, "replication") {
            Err(_) if plan.is_first => None,
            found => Some(found?),
        };
        Ok(plan)
    }

    /// Returns a client that uses HTTPS and the management token.
    pub(super) fn client_for(&self, server: SocketAddr) -> Result<BlockingClient, String> {
        let args = [
            format!("-http-addr=https://{server}"),
            format!("-ca-file={}", self.in_admin(CA_FILE).display()),
            format!("-token-file={}", self.in_admin(MANAGEMENT_FILE).display()),
        ];
        BlockingClient::new(&flags::parse(&[client::FLAGS], &args)?)
    }

    /// Reads an authority from two files in the folder `admin`.
    pub(super) fn authority(
        &self,
        file: &str,
        key_file: &str,
    ) -> Result<CertificateWithKey, String> {
        let certificate = self.text(&self.in_admin(file))?;
        Ok(CertificateWithKey { certificate, key: self.text(&self.in_admin(key_file))? })
    }

    pub(super) fn management_token(&self) -> Result<String, String> {
        Ok(self.text(&self.in_admin(MANAGEMENT_FILE))?.trim().to_owned())
    }

    pub(super) fn acl_setup(&self) -> Result<AclSetup, String> {
        self.json(SETUP_FILE)
    }

    pub(super) fn in_admin(&self, name: &str) -> PathBuf {
        self.path.join(ADMIN).join(name)
    }

    /// Up to release 0.3.0, only the settings of the agents have the description and the gossip key.
    fn describe_from_settings(
        &self,
        setup: &AclSetup,
        known: &[AdapterPort],
    ) -> Result<(ClusterDescription, String), String> {
        let clients = self.settings(CLIENTS)?;
        let setting = |name: &str| {
            let missing = || {
                format!(
                    "{} has no setting {name}",
                    self.path.join(CLIENTS).join(CONFIG_FILE).display()
                )
            };
            clients[name].as_str().map(str::to_owned).ok_or_else(missing)
        };
        let datacenter = setting("datacenter")?;
        let primary = setting("primary_datacenter").ok().filter(|name| *name != datacenter);
        let names =
            setup.tokens.iter().filter_map(|token| token["NodeIdentities"][0]["NodeName"].as_str());
        let names: Vec<&str> = names.collect();
        let addresses: Vec<String> = match primary {
            Some(_) => serde_json::from_value(clients["retry_join"].clone()).unwrap_or_default(),
            None => setup.servers.iter().map(|server| server.ip().to_string()).collect(),
        };
        if addresses.len() != names.len() {
            return Err(format!(
                "retry_join in {CLIENTS}/{CONFIG_FILE} must have the addresses of {}",
                names.join(", ")
            ));
        }
        // The folders of the servers may have been deleted.
        let kept = names.iter().find(|name| self.path.join(name).join(CONFIG_FILE).exists());
        let server = kept.map(|name| self.settings(name)).transpose()?.unwrap_or_default();
        if kept.is_none() {
            out::error(
                "warning: no folder of a server is left; give -ui if the servers have the web UI",
            );
        }
        let adapters = known.iter().filter(|adapter| !clients["ports"][adapter.name].is_null());
        let description = ClusterDescription {
            datacenter,
            servers: names
                .iter()
                .zip(addresses)
                .map(|(name, address)| format!("{name}={address}"))
                .collect(),
            non_voting: Vec::new(),
            primary: primary.map(|name| OtherDatacenter { name, servers: setup.servers.clone() }),
            promotions: 0,
            secondaries: Vec::new(),
            has_ui: !server["ui_config"].is_null(),
            adapters: adapters.map(|adapter| adapter.name.to_owned()).collect(),
            apollo_port: clients["ports"]["apollo"].as_u64().and_then(|port| port.try_into().ok()),
            has_backups: kept.is_none() || !server["snapshot_schedule"].is_null(),
            extra_names: Vec::new(),
        };
        Ok((description, setting("encrypt")?))
    }

    fn settings(&self, folder: &str) -> Result<Value, String> {
        let file = self.path.join(folder).join(CONFIG_FILE);
        Ok(ConfigBlock::of_file(&file.display().to_string(), &self.text(&file)?)?.0.value().clone())
    }

    fn json<T: DeserializeOwned>(&self, name: &str) -> Result<T, String> {
        let file = self.in_admin(name);
        // The text of the cause can contain a secret.
        let damaged = |error: serde_json::Error| {
            format!("{} is damaged in line {}", file.display(), error.line())
        };
        serde_json::from_str(&self.text(&file)?).map_err(damaged)
    }

    fn text(&self, path: &Path) -> Result<String, String> {
        let fail = |why: String| {
            format!(
                "cannot read {}: {why}; -{} names a directory that init wrote",
                path.display(),
                self.flag
            )
        };
        let bytes = input::file(path, input::BYTES_MAX).map_err(|error| fail(error.to_string()))?;
        Ok(encoding::decode(&bytes).map_err(fail)?.into_owned())
    }
}
