//! Removes members that are gone. A member is removed after a time that depends on its state. If
//! there are too many such members, those that have been gone the longest are removed earlier.

use std::collections::BTreeMap;
use std::time::Duration;

use model::Name;
use model::gossip::members::{MemberState, RESTARTING_TAG};
use model::gossip::tags::Tags;
use model::text::duration::GoDuration;

use crate::config::GossipConfig;
use crate::context::CoreContext;
use crate::lifecycle::claims::report_rivals;
use crate::members::entry::MemberEntry;
use crate::members::table::MemberTable;
use crate::pool::PoolKind;
use crate::timers::TimerAction;
use crate::wire::envelope::ExtensionKind;
use crate::wire::identity::Id;

/// Interval at which expired members are removed from the table.
pub(crate) const SWEEP_EVERY: Duration = Duration::from_secs(15);
/// Maximum number of members to which a node announces its restart directly.
const TOLD_MAX: usize = 16;
/// If more members than this have left, those that left first are removed early. The same limit
/// applies separately to failed members. In larger pools, both limits are higher.
const TOMBSTONES_MIN: usize = 1_000;
/// Minimum time for which the members of a LAN pool remember a failed voting server; 8 h as in
/// Consul. The leader removes a server from Raft when gossip forgets it. This must not happen while
/// the server restarts.
const VOTERS_MIN: Duration = Duration::from_secs(8 * 3_600);
/// Name of the tag that [`reconnect_tag`] returns.
const RECONNECT_TAG: &str = "rc_tm";

/// Returns the name and value of a tag. With this tag, a node sets how long other members keep it
/// in their tables after it has failed.
pub fn reconnect_tag(time: Duration) -> (Name, Name) {
    let text = GoDuration::from_millis(rt::millis(time)).to_string();
    (RECONNECT_TAG.into(), text.into())
}

/// How long members that are gone stay in the member table.
#[derive(Debug, Clone, Copy)]
pub(crate) struct MemberRetention {
    /// How long failed members stay in the table if they have no [`RECONNECT_TAG`].
    pub(crate) failed: Duration,
    /// Minimum time for which failed voting servers stay in the table.
    pub(crate) voters_min: Duration,
    /// How long members that left stay in the table.
    pub(crate) left: Duration,
}

impl MemberRetention {
    pub(crate) fn new(config: &GossipConfig) -> Self {
        let voters_min = match config.pool {
            PoolKind::Lan => VOTERS_MIN,
            PoolKind::Wan => Duration::ZERO,
        };
        let (failed, left) = (config.reconnect_timeout, config.tombstone_timeout);
        Self { failed, voters_min, left }
    }

    /// Returns how long a member with this state and these tags stays in the table.
    pub(crate) fn of(&self, state: MemberState, tags: Option<&Tags>) -> Duration {
        if state == MemberState::Left {
            return self.left;
        }
        let own = tags.and_then(|tags| tags.get(RECONNECT_TAG));
        let own = own.and_then(|text| GoDuration::parse(&text).ok());
        let time = own.map_or(self.failed, GoDuration::to_std);
        if tags.is_some_and(is_voter) { time.max(self.voters_min) } else { time }
    }
}

fn is_voter(tags: &Tags) -> bool {
    tags.get("role").as_deref() == Some("consul") && !tags.contains_key("nonvoter")
}

/// Sets how long other members keep this node in their tables after it has failed. The time is one
/// of this node's tags, so the members learn it from the node's new record.
pub(crate) fn set_remembered(ctx: &mut CoreContext, time: Option<Duration>) {
    set_own_tag(ctx, RECONNECT_TAG, time.map(|time| reconnect_tag(time).1));
}

/// Adds a tag that tells the other members that this process is about to restart. The next run of
/// the node starts without this tag.
///
/// Some members get the tag directly, because the few that gossip chooses may have stopped too.
pub(crate) fn announce_restart(ctx: &mut CoreContext) {
    set_own_tag(ctx, RESTARTING_TAG, Some("true".into()));
    let Some(own) = ctx.table.get(&ctx.config.node_id).and_then(MemberEntry::record) else {
        return;
    };
    let told: Vec<Id> = ctx.table.live_others().map(MemberEntry::id).take(TOLD_MAX).collect();
    for member in told {
        ctx.send_extra(member, ExtensionKind::Record, own.encode());
    }
}

/// Sets or removes one of this node's tags.
pub(crate) fn set_own_tag(ctx: &mut CoreContext, name: &str, value: Option<Name>) {
    let Some(own) = ctx.table.get(&ctx.config.node_id).and_then(MemberEntry::record) else {
        return;
    };
    let others = own.tags.iter().filter(|(other, _)| *other != name);
    let mut tags: BTreeMap<Name, Name> =
        others.map(|(name, value)| (name.into(), (&*value).into())).collect();
    tags.extend(value.map(|value| (name.into(), value)));
    ctx.set_own_tags(tags.into());
}

/// Removes expired members, and other data that is no longer needed.
pub(crate) fn sweep(ctx: &mut CoreContext) {
    for id in ctx.table.expired(ctx.now, MemberRetention::new(&ctx.config)) {
        metrics::counter!("serf.member.reap").increment(1);
        ctx.forget(&id);
    }
    ctx.table.tidy();
    report_rivals(ctx);
    ctx.seal.sweep(ctx.table.iter().map(|(node, _)| *node));
    ctx.schedule(SWEEP_EVERY, TimerAction::Sweep);
}

impl MemberTable {
    /// Returns the expired members, which must be removed now.
    pub(crate) fn expired(&self, now: Duration, retention: MemberRetention) -> Vec<Id> {
        // If too many members are gone, remove some of them early, beginning with the one that has
        // been gone the longest. This happens in a pool whose machines are often replaced. The
        // limit for failed members is higher than the number of members that were ever alive at the
        // same time. Otherwise, a long partition would cause the nodes of the other side to be
        // forgotten and deregistered.
        let mut expired =
            self.expired_of(MemberState::Left, TOMBSTONES_MIN + self.live() / 10, now, retention);
        let failed = TOMBSTONES_MIN + self.most_live();
        expired.extend(self.expired_of(MemberState::Failed, failed, now, retention));
        expired
    }

    fn live(&self) -> usize {
        self.digest().live as usize
    }

    fn expired_of(
        &self,
        state: MemberState,
        most: usize,
        now: Duration,
        retention: MemberRetention,
    ) -> Vec<Id> {
        let gone = |entry: &&MemberEntry| !entry.is_live() && entry.state() == state;
        let mut gone: Vec<&MemberEntry> =
            self.iter().map(|(_, entry)| entry).filter(gone).collect();
        gone.sort_by_key(|entry| entry.since());
        let surplus = gone.len().saturating_sub(most);
        let due = |entry: &MemberEntry| {
            now.saturating_sub(entry.since()) >= retention.of(state, Some(entry.tags()))
        };
        gone.iter()
            .enumerate()
            .filter(|(i, entry)| *i < surplus || due(entry))
            .map(|(_, entry)| entry.id())
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use model::NodeId;

    use super::*;
    use crate::members::table::tests::table;
    use crate::wire::record::NodeRecord;

    const HOUR: Duration = Duration::from_secs(3_600);
    const MEMORY: MemberRetention = MemberRetention {
        failed: Duration::from_secs(72 * 3_600),
        voters_min: VOTERS_MIN,
        left: Duration::from_secs(24 * 3_600),
    };

    fn add(table: &mut MemberTable, node: u32, state: MemberState, since: u64) {
        let node = NodeId(u128::from(node).to_be_bytes());
        let id = Id::new(node, "10.0.0.1:1".parse().expect("address"), 1);
        if state == MemberState::Alive {
            assert!(table.register(id, 0));
        } else {
            assert!(table.add_gone(id, 0, state, Duration::from_secs(since)));
        }
    }

    fn expired(table: &MemberTable, now: Duration) -> Vec<u128> {
        table.expired(now, MEMORY).iter().map(|id| u128::from_be_bytes(id.node.0)).collect()
    }

    #[test]
    fn members_that_are_gone_expire_by_their_state_or_their_own_tag() {
        let mut table = table();
        for (node, state) in [
            (1, MemberState::Left),
            (2, MemberState::Failed),
            (3, MemberState::Alive),
            (4, MemberState::Failed),
            (5, MemberState::Failed),
        ] {
            add(&mut table, node, state, 0);
        }
        for (node, time) in [(4_u128, "8h"), (5, "soon")] {
            let tags = [(RECONNECT_TAG.into(), time.into())].into();
            let node = NodeId(node.to_be_bytes());
            table.set_record(NodeRecord { node, version: 1, name: time.into(), tags });
        }
        assert_eq!(expired(&table, HOUR * 7), []);
        assert_eq!(expired(&table, HOUR * 8), [4]);
        assert_eq!(expired(&table, HOUR * 24), [1, 4]);
        assert_eq!(expired(&table, HOUR * 72), [1, 2, 4, 5]);
    }

    #[test]
    fn a_short_time_applies_to_all_but_voting_servers() {
        let minute = Duration::from_secs(60);
        let lan = MemberRetention { failed: minute, ..MEMORY };
        let wan = MemberRetention { voters_min: Duration::ZERO, ..lan };
        // Columns: the tags of a failed member, and how long the member stays in the tables of a
        // LAN pool and of a WAN pool.
        type Case = (&'static [(&'static str, &'static str)], Duration, Duration);
        let cases: [Case; 5] = [
            (&[("role", "node")], minute, minute),
            (&[("role", "consul")], HOUR * 8, minute),
            (&[("role", "consul"), ("nonvoter", "1")], minute, minute),
            (&[("role", "consul"), (RECONNECT_TAG, "9h")], HOUR * 9, HOUR * 9),
            (&[("role", "node"), (RECONNECT_TAG, "2m")], minute * 2, minute * 2),
        ];
        for (pairs, in_lan, in_wan) in cases {
            let pairs = pairs.iter().map(|(name, value)| (Name::from(*name), Name::from(*value)));
            let tags: Tags = pairs.collect();
            let of = |retention: MemberRetention| retention.of(MemberState::Failed, Some(&tags));
            assert_eq!((of(lan), of(wan)), (in_lan, in_wan), "{tags:?}");
        }
    }

    #[test]
    fn the_oldest_of_too_many_expire_early_but_never_half_of_a_cluster() {
        let mut table = table();
        for node in 0..2_999 {
            add(&mut table, node, MemberState::Alive, 0);
        }
        for node in 0..2_990 {
            add(&mut table, node, MemberState::Failed, u64::from(node));
        }
        assert_eq!(expired(&table, HOUR), [], "the others may be behind a cut");
        for node in 10_000..11_004 {
            add(&mut table, node, MemberState::Left, u64::from(node));
        }
        assert_eq!(expired(&table, HOUR * 4), [10_000, 10_001, 10_002]);
        for node in 20_000..21_012 {
            add(&mut table, node, MemberState::Failed, 10_000);
        }
        assert_eq!(expired(&table, HOUR * 4), [10_000, 10_001, 10_002, 0, 1]);
    }
}
