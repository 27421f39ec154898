//! Decides about the gossip tag of an agent that cannot send a report (no I/O).
//!
//! Each change of a tag reaches all members, and the cause can be common to all agents. So an agent waits
//! for a random time, and sets no tag that [`TAGGED_MAX`] members already have.

use std::time::Duration;

use model::gossip::members::Members;
use model::problem_report::{SERVERS_UNREACHABLE, TAGGED_MAX, UNREPORTED_TAG, report_interval};
use tokio::time::Instant;

/// Each member lengthens the random wait by this time, so that at most ten tags change per second.
const SPREAD_PER_MEMBER: Duration = Duration::from_millis(100);
/// Servers must be unreachable for this many intervals. Gossip notices within that time if they are down.
const UNREACHABLE_INTERVALS: u32 = 2;

/// The tag that this agent has, and the one for which it waits.
#[derive(Debug)]
pub(super) struct ObstacleTag {
    /// Each kind of report has a tag of its own.
    pub(super) name: &'static str,
    value: Option<&'static str>,
    next: Option<(&'static str, Instant)>,
}

impl ObstacleTag {
    pub(super) fn new(name: &'static str) -> Self {
        Self { name, value: None, next: None }
    }

    pub(super) fn value(&self) -> Option<&'static str> {
        self.value
    }

    /// Ends the wait and keeps the tag, because no server is alive that could read it.
    pub(super) fn pause(&mut self) {
        self.next = None;
    }

    /// Records what keeps the agent from reporting, while servers are alive. `draw` returns a random
    /// number between 0 and 1. Returns whether the tag has changed.
    pub(super) fn on_look(
        &mut self,
        obstacle: Option<&'static str>,
        members: &Members,
        now: Instant,
        draw: impl FnOnce() -> f64,
    ) -> bool {
        let Some(wanted) = obstacle.filter(|_| obstacle != self.value) else {
            self.next = None;
            return std::mem::replace(&mut self.value, obstacle) != obstacle;
        };

        let waiting = self.next.take().filter(|(next, _)| *next == wanted);
        let due = waiting.map_or_else(|| now + self.wait(wanted, members, draw()), |(_, due)| due);
        if now < due {
            self.next = Some((wanted, due));
            return false;
        }

        // If there is no room, the next look begins another wait.
        let tagged = members.alive().filter(|member| member.tag(self.name) == wanted);
        let has_room = tagged.count() < TAGGED_MAX;
        if has_room {
            self.value = Some(wanted);
        }
        has_room
    }

    fn wait(&self, obstacle: &str, members: &Members, draw: f64) -> Duration {
        let interval = report_interval(members);
        let intervals = if obstacle == SERVERS_UNREACHABLE { UNREACHABLE_INTERVALS } else { 0 };

        // Lists of clients are wrong until their tag is set, so small pools set it at once.
        let least = if self.name == UNREPORTED_TAG { interval } else { Duration::ZERO };
        let spread = SPREAD_PER_MEMBER.mul_f64(members.list.len() as f64).max(least);
        interval * intervals + spread.mul_f64(draw)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use model::NodeId;
    use model::gossip::members::{Member, MemberState};
    use rt::Rng;

    use super::*;

    fn pool(count: usize) -> Members {
        let member = Arc::new(Member {
            id: NodeId([1; 16]),
            generation: 1,
            name: "n".into(),
            address: ([127, 0, 0, 1], 8301).into(),
            tags: Default::default(),
            state: MemberState::Alive,
        });
        Members { sequence: 1, list: vec![member; count] }
    }

    #[test]
    fn tag_needs_an_obstacle_that_lasts_while_servers_are_alive() {
        let start = rt::Clock::system().now();
        let members = pool(5);
        let mut tag = ObstacleTag::new(UNREPORTED_TAG);
        let look = |tag: &mut ObstacleTag, second, obstacle| {
            tag.on_look(obstacle, &members, start + Duration::from_secs(second), || 0.0)
        };
        let lost = Some(SERVERS_UNREACHABLE);

        assert!(!look(&mut tag, 0, lost) && !look(&mut tag, 29, lost));
        tag.pause();
        assert!(!look(&mut tag, 600, lost) && !look(&mut tag, 629, lost));
        assert!(look(&mut tag, 630, lost) && !look(&mut tag, 700, lost));
        tag.pause();
        assert_eq!(tag.value(), lost);
        assert!(look(&mut tag, 900, None) && tag.value().is_none());
    }

    #[test]
    fn common_obstacle_changes_few_tags() {
        let start = rt::Clock::system().now();
        let rng = Rng::from_seed(1);
        let mut members = pool(1_000);
        let mut tags: Vec<ObstacleTag> =
            members.list.iter().map(|_| ObstacleTag::new(UNREPORTED_TAG)).collect();

        // The agents see each other's tags only at their next look.
        let mut changes = 0;
        for second in (0..200).step_by(2) {
            let now = start + Duration::from_secs(second);
            let known = members.clone();
            for (tag, member) in tags.iter_mut().zip(&mut members.list) {
                if tag.on_look(Some(SERVERS_UNREACHABLE), &known, now, || rng.unit()) {
                    let own = [(UNREPORTED_TAG.into(), SERVERS_UNREACHABLE.into())];
                    Arc::make_mut(member).tags = own.into();
                    changes += 1;
                }
            }
        }
        assert!((TAGGED_MAX..2 * TAGGED_MAX).contains(&changes), "{changes}");
    }
}
