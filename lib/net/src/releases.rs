//! Reads the releases of the members from gossip.

use std::sync::Arc;

use model::gossip::members::{Member, Members, Membership};

use crate::NodeRole;

/// Maximum number of members that a problem names.
const NAMED_MAX: usize = 10;

/// The members of both gossip pools at one moment.
pub(crate) struct GossipPools {
    lan: Arc<Members>,
    wan: Arc<Members>,
}

impl GossipPools {
    pub(crate) fn of(gossip: &dyn Membership) -> Self {
        Self { lan: gossip.members(), wan: gossip.wan_members() }
    }

    /// Returns the members with which a node of this role can have connections, first those of the WAN pool.
    pub(crate) fn peers(&self, role: NodeRole) -> impl Iterator<Item = &Arc<Member>> {
        let all = self.wan.list.iter().chain(&self.lan.list);
        all.filter(move |member| role == NodeRole::Server || member.is_server())
    }

    /// Waits until either pool has changed.
    pub(crate) async fn changed(&self, gossip: &dyn Membership) {
        let wan_changed = async {
            match gossip.wan() {
                Some(pool) => pool.changed(self.wan.sequence).await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            biased;
            _ = gossip.changed(self.lan.sequence) => {}
            _ = wan_changed => {}
        }
    }
}

/// Returns Muster's major and minor version on a member.
pub(crate) fn release_of(member: &Member) -> Option<(u64, u64)> {
    parse(&member.tag("build"))
}

/// Parses a tag such as `1.21.4:0.6.0`.
fn parse(build: &str) -> Option<(u64, u64)> {
    let (_, version) = build.split_once(':')?;
    let mut numbers = version.split('.').map(str::parse);
    Some((numbers.next()?.ok()?, numbers.next()?.ok()?))
}

/// Lists the first members, and counts the others. Returns `None` if there are none.
pub(crate) fn summary<'a>(mut members: impl Iterator<Item = &'a str>) -> Option<String> {
    let named: Vec<&str> = members.by_ref().take(NAMED_MAX).collect();
    match members.count() {
        _ if named.is_empty() => None,
        0 => Some(named.join(", ")),
        more => Some(format!("{}, and {more} more", named.join(", "))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_release_is_the_second_version_in_the_tag() {
        for (build, release) in [
            ("1.21.4:0.4.9", Some((0, 4))),
            ("1.21.4:0.10.0", Some((0, 10))),
            ("1.21.4:1.0.0-rc1", Some((1, 0))),
            ("1.21.4:0a1b2c3d", None),
            ("", None),
        ] {
            assert_eq!(parse(build), release, "{build}");
        }
        assert!(parse(&format!("{}:{}", model::CONSUL_VERSION, model::MUSTER_VERSION)).is_some());
    }

    #[test]
    fn summary_names_the_first_members() {
        let of = |count| summary("a b c d e f g h i j k l".split(' ').take(count));
        assert_eq!(of(0), None);
        assert_eq!(of(2).as_deref(), Some("a, b"));
        assert!(of(12).is_some_and(|text| text.ends_with("j, and 2 more")));
    }
}
