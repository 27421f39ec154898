//! The id that tells the exports of a sync from those of other clusters and namespaces.
//!
//! A key has the id. If it is lost, in a restore or with the whole cluster, the sync must arrive at the
//! same id, or else its old exports would stay for ever. So a running process remembers the id, and a new
//! one derives it from the datacenter and the servers. The name alone would not do: two clusters often
//! have the same names for their datacenters and syncs, and would then delete each other's exports.

use std::cell::Cell;
use std::net::SocketAddr;

use client::{ApiClient, ApiResult};
use reqwest::Method;
use sha2::{Digest as _, Sha256};

use super::{REQUEST_MAX, key_path, request};

pub(super) struct ExportId {
    home: ApiClient,
    title: String,
    remembered: Cell<Option<u32>>,
}

impl ExportId {
    pub(super) fn new(home: &ApiClient, title: &str) -> Self {
        Self { home: home.clone(), title: title.to_owned(), remembered: Cell::default() }
    }

    /// Returns the id that the key has. A stored id can differ from the derived one.
    pub(super) async fn stored(&self) -> ApiResult<Option<u32>> {
        let read = request(&self.home, Method::GET, &key_path(&self.title, "id"));
        read.query(&[("raw", "")]).await?.optional()
    }

    /// Returns the id, and writes a missing key if `may_write` is set.
    pub(super) async fn get(&self, may_write: bool) -> ApiResult<u32> {
        let stored = self.stored().await?;
        let id = match stored.or(self.remembered.get()) {
            Some(id) => id,
            None => self.derive().await?,
        };
        if stored.is_none() && may_write {
            let write = request(&self.home, Method::PUT, &key_path(&self.title, "id"));
            write.json(&id.into()).await?.accepted()?;
        }
        self.remembered.set(Some(id));
        Ok(id)
    }

    /// Ids are stored in other systems, so this function must never change.
    async fn derive(&self) -> ApiResult<u32> {
        let datacenters = self.home.datacenters().within(REQUEST_MAX).value().await?;
        let mut servers: Vec<String> =
            request(&self.home, Method::GET, "/v1/status/peers").await?.json()?;
        let is_local = |it: &String| it.parse::<SocketAddr>().is_ok_and(|it| it.ip().is_loopback());
        // The agents of all developers have the same address.
        if servers.iter().all(is_local) {
            let agents = [("filter", r#""consul-network-segment" in Meta"#)];
            let nodes = self.home.nodes().query(&agents).within(REQUEST_MAX).value().await?;
            servers.extend(nodes.iter().map(|node| node.name.to_string()));
        }
        servers.sort();
        let datacenter = datacenters.first().map_or("", String::as_str);
        let hash = Sha256::digest(format!("{} {datacenter} {}", self.title, servers.join(" ")));
        Ok(u32::from_be_bytes([hash[0], hash[1], hash[2], hash[3]]))
    }
}
