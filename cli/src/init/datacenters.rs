//! What a directory knows about the other datacenters, and about which one is the primary.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use serde::Deserialize;

/// The other datacenters, as seen from the directory of one.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct KnownDatacenters {
    /// Name of the datacenter that owns the policies and tokens. `None` for the directory's own.
    pub(super) primary: Option<String>,
    /// Number of the promotion that has chosen the primary datacenter; 0 before the first.
    pub(super) promotions: u64,
    /// HTTPS addresses of the servers, by the name of their datacenter.
    pub(super) others: BTreeMap<String, Vec<SocketAddr>>,
}

/// The part of a response from `/v1/operator/primary` that says which datacenter is the primary.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct PrimaryChoice {
    pub(super) primary: String,
    pub(super) promotions: u64,
}

/// A server in the WAN pool that has not left.
pub(super) struct PoolServer {
    pub(super) datacenter: String,
    /// Its HTTPS address, if it comes from `init`.
    pub(super) address: SocketAddr,
    pub(super) is_alive: bool,
}

impl KnownDatacenters {
    /// Returns the servers of the primary datacenter, unless that is the directory's own.
    pub(super) fn primary_servers(&self) -> &[SocketAddr] {
        self.primary.as_ref().and_then(|name| self.others.get(name)).map_or(&[], Vec::as_slice)
    }

    pub(super) fn all_servers(&self) -> impl Iterator<Item = SocketAddr> {
        self.others.values().flatten().copied()
    }

    /// Takes the newest choice, or the first of several equally new ones. A datacenter that has missed a
    /// promotion cannot undo it.
    pub(super) fn follow<'a>(
        &mut self,
        own: &str,
        choices: impl Iterator<Item = &'a PrimaryChoice>,
    ) {
        let usable = choices.filter(|it| it.promotions >= self.promotions && is_name(&it.primary));
        if let Some(newest) = usable.min_by_key(|it| std::cmp::Reverse(it.promotions)) {
            self.primary = Some(newest.primary.clone()).filter(|name| name != own);
            self.promotions = newest.promotions;
        }
    }

    /// Takes the addresses of each datacenter in which a server is alive. A retired datacenter can stay
    /// in the pool for days, and must not become known again.
    pub(super) fn learn(&mut self, own: &str, pool: &[PoolServer]) {
        for PoolServer { datacenter, .. } in pool.iter().filter(|it| it.is_alive) {
            if datacenter != own && is_name(datacenter) {
                let servers = pool.iter().filter(|it| it.datacenter == *datacenter);
                self.insert(datacenter, servers.map(|it| it.address).collect());
            }
        }
    }

    /// Sets the servers of a datacenter. They are sorted, so that settings change only with them.
    pub(super) fn insert(&mut self, name: &str, mut servers: Vec<SocketAddr>) {
        servers.sort();
        self.others.insert(name.to_owned(), servers);
    }
}

/// Whether a text from a server can be the name of a datacenter, and so needs no quoting in settings.
fn is_name(text: &str) -> bool {
    !text.is_empty() && text.chars().all(|c| c.is_ascii_alphanumeric() || "-_".contains(c))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_newest_choice_wins_and_is_never_undone() {
        let mut known = KnownDatacenters { primary: Some("dc1".into()), ..Default::default() };
        for (answers, primary, promotions) in [
            (&[][..], Some("dc1"), 0),
            (&[("dc3", 0), ("dc1", 0)], Some("dc3"), 0),
            (&[("dc1", 0), ("own", 1), ("dc3", 1)], None, 1),
            (&[("dc1", 0)], None, 1),
            (&[("", 5), ("a\"b", 5), ("dc1", 2)], Some("dc1"), 2),
        ] {
            let choice = |&(name, promotions): &(&str, u64)| PrimaryChoice {
                primary: name.to_owned(),
                promotions,
            };
            known.follow("own", answers.iter().map(choice).collect::<Vec<_>>().iter());
            assert_eq!((known.primary.as_deref(), known.promotions), (primary, promotions));
        }
    }

    #[test]
    fn only_datacenters_with_a_live_server_are_learned() {
        let address = |number| SocketAddr::from(([127, 0, 0, number], 8501));
        let mut known = KnownDatacenters::default();
        known.insert("lost", vec![address(1)]);
        known.insert("moved", vec![address(2)]);

        let pool =
            [("own", 3, true), ("retired", 4, false), ("moved", 6, true), ("moved", 5, false)];
        let pool = pool.map(|(name, number, is_alive)| PoolServer {
            datacenter: name.to_owned(),
            address: address(number),
            is_alive,
        });
        known.learn("own", &pool);
        assert_eq!(known.all_servers().collect::<Vec<_>>(), [1, 5, 6].map(address));
    }
}
