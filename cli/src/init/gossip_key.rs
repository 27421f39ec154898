//! Keeps the gossip key in the folder `admin` equal to that of the running cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use client::BlockingClient;
use cmdline::out;
use reqwest::Method;
use serde::Deserialize;

use super::cluster::ClusterPlan;
use super::directory::ClusterDirectory;
use crate::control::keyring::{PATH, change_key, new_key};

/// Time limit for asking one server which key is in use.
const QUESTION_MAX: Duration = Duration::from_secs(5);

/// The keys of one gossip pool, each with the number of members that have it.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct PoolKeys {
    keys: Option<BTreeMap<String, usize>>,
    primary_keys: Option<BTreeMap<String, usize>>,
}

/// The keyring of a running cluster.
pub(super) struct ClusterKeyring {
    server: BlockingClient,
    /// The key with which most members encrypt.
    pub(super) current: String,
}

impl ClusterKeyring {
    /// Asks the servers in turn, and then those of the primary datacenter.
    pub(super) fn find(
        directory: &ClusterDirectory<'_>,
        plan: &ClusterPlan,
    ) -> Result<Self, String> {
        let mut error = String::new();
        let of_primary = plan.datacenters.primary_servers().iter().copied();
        for address in plan.https_addresses().into_iter().chain(of_primary) {
            let server = directory.client_for(address)?;
            let question = server.request(Method::GET, PATH).query(&[("local-only", "true")]);
            let response = server.run(question.within(QUESTION_MAX));
            match response.and_then(|response| response.json::<Vec<PoolKeys>>()) {
                Ok(pools) => {
                    let keys =
                        pools.into_iter().flat_map(|pool| pool.primary_keys.unwrap_or_default());
                    let current = keys.max_by_key(|(_, members)| *members).map(|(key, _)| key);
                    return Ok(Self { server, current: current.ok_or("its gossip has no key")? });
                }
                Err(why) => error = why.into(),
            }
        }
        Err(error)
    }

    /// Makes all members of all datacenters encrypt with a new key.
    pub(super) fn use_new_key(&mut self) -> Result<(), String> {
        let key = new_key()?;
        change_key(&self.server, Method::POST, &key, &[])?;
        change_key(&self.server, Method::PUT, &key, &[])?;
        self.current = key;
        out::line("All members encrypt with a new gossip key.");
        Ok(())
    }

    /// Removes all keys but the current one.
    pub(super) fn remove_old_keys(&self) -> Result<(), String> {
        let pools: Vec<PoolKeys> = self.server.get(PATH, &[])?;
        let all: BTreeSet<String> =
            pools.into_iter().flat_map(|pool| pool.keys.unwrap_or_default().into_keys()).collect();
        Ok(all
            .iter()
            .filter(|key| **key != self.current)
            .try_for_each(|key| change_key(&self.server, Method::DELETE, key, &[]))?)
    }
}

/// Returns the gossip key of the running cluster, which `muster keyring` may have replaced.
pub(super) fn running_key(
    directory: &ClusterDirectory<'_>,
    stored: &ClusterPlan,
) -> Option<String> {
    let keyring = ClusterKeyring::find(directory, stored).inspect_err(|why| {
        out::error(format!(
            "warning: using the stored gossip key, because no server has named its own: {why}"
        ));
    });
    keyring.ok().map(|keyring| keyring.current)
}
