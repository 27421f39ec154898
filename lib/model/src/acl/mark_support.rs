//! Finds the agents that ignore the mark `home = true`. They would send a token's requests to another
//! namespace than the newer agents, so one lock could get two holders.

use crate::gossip::members::{Member, MemberState, Membership};
use crate::text::duration::quote;
use crate::text::shortened;

/// Major and minor version of the first release that reads the mark.
const FIRST_RELEASE: (u64, u64) = (0, 5);

/// Returns the reason why no mark may be written or attached now. It names a member of the LAN or the WAN
/// that would ignore the mark. A failed member counts too, because it can return at any time.
pub fn objection_to_marks(gossip: &dyn Membership) -> Option<String> {
    let lan = gossip.members();
    let wan = gossip.wan_members();
    let mut members = lan.list.iter().chain(&wan.list);
    let older = members.find(|it| it.state != MemberState::Left && !reads_marks(it))?;

    let (major, minor) = FIRST_RELEASE;
    Some(format!(
        "the member {} ({}) runs a release before {major}.{minor}.0, which ignores home = true, so a \
         lock could get two holders: upgrade all agents of all datacenters, and remove those that are \
         gone with `muster force-leave`",
        quote(&shortened(&older.name)),
        older.state.as_str()
    ))
}

fn reads_marks(member: &Member) -> bool {
    release(&member.tag("build")).is_some_and(|release| release >= FIRST_RELEASE)
}

/// Returns Muster's major and minor version from a tag such as `1.21.4:0.5.0`.
fn release(build: &str) -> Option<(u64, u64)> {
    let (_, version) = build.split_once(':')?;
    let mut numbers = version.split('.').map(str::parse);
    Some((numbers.next()?.ok()?, numbers.next()?.ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn releases_are_compared_as_numbers() {
        let own = format!("{}:{}", crate::CONSUL_VERSION, crate::MUSTER_VERSION);
        for (build, is_new) in [
            (&*own, true),
            ("1.21.4:0.10.0", true),
            ("1.21.4:1.0.0-rc1", true),
            ("1.21.4:0.4.9", false),
            ("1.21.4:0a1b2c3d", false),
            ("1.21.4", false),
            ("", false),
        ] {
            assert_eq!(release(build).is_some_and(|it| it >= FIRST_RELEASE), is_new, "{build}");
        }
    }
}
