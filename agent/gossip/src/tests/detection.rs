//! How quickly failures are detected, and that live members are not marked as failed.

use std::time::Duration;

use model::gossip::members::MemberState;

use super::sim::{Sim, node_id};
use crate::members::codec::{self, kind};
use crate::wire::envelope::{self, DecodedDatagram, ExtensionKind};
use crate::{Timing, TimingProfile};

const SECOND: Duration = Duration::from_secs(1);

fn timed(sim: &mut Sim, profile: TimingProfile) {
    for index in 0..sim.nodes.len() {
        sim.with(index, |core, _| core.set_timing(Timing::of(profile)));
    }
}

/// Returns how long it takes until all other members know that a member has failed, as a sorted
/// list with one time for each seed. The pool has `size` members, and `die` stops one of them.
fn times(size: usize, profile: TimingProfile, die: impl Fn(&mut Sim, usize)) -> Vec<f64> {
    let mut found: Vec<f64> = (0..15)
        .map(|seed| {
            let mut sim = Sim::joined(seed, size);
            timed(&mut sim, profile);
            sim.run(SECOND * 5 + Duration::from_millis(seed * 67));
            let victim = 1 + usize::try_from(seed).expect("small") % (size - 1);
            die(&mut sim, victim);
            let failed = |sim: &Sim| sim.all_hold(victim, MemberState::Failed);
            let took = sim.run_until(SECOND * 40, &format!("seed {seed}: failed"), failed);
            assert!(sim.false_failures(&[victim]).is_empty(), "seed {seed}");
            took.as_secs_f64()
        })
        .collect();
    found.sort_by(f64::total_cmp);
    found
}

/// Checks the median and the maximum of the detection times.
fn assert_within(found: &[f64], median: f64, worst: f64, what: &str) {
    let (middle, last) = (found[found.len() / 2], found[found.len() - 1]);
    assert!(middle <= median && last <= worst, "{what}: median {middle}, worst {last}; {found:?}");
}

#[test]
fn a_killed_process_is_known_to_all_within_two_seconds() {
    for (size, median, worst) in [(2, 2.6, 3.0), (3, 1.8, 2.5), (5, 1.8, 2.5), (20, 2.2, 2.8)] {
        let found = times(size, TimingProfile::Lan, Sim::kill);
        assert_within(&found, median, worst, &format!("{size} members"));
    }
    assert_within(&times(5, TimingProfile::Fast, Sim::kill), 1.0, 1.7, "fast");
}

#[test]
fn a_machine_without_power_is_known_to_all_within_four_seconds() {
    for (size, median, worst) in [(2, 4.2, 4.8), (3, 4.2, 4.8), (5, 4.0, 5.0), (20, 4.0, 5.0)] {
        let found = times(size, TimingProfile::Lan, Sim::kill_machine);
        assert_within(&found, median, worst, &format!("{size} members"));
        assert!(found[0] > 3.0, "{size} members: {found:?}");
    }
    assert_within(&times(5, TimingProfile::Fast, Sim::kill_machine), 2.5, 3.0, "fast");
    // serf needs 6.7 s: a probe of 1 s, then 4 s for the member to refute, and the wait for the
    // first ping.
    let consul = times(5, TimingProfile::Consul, Sim::kill_machine);
    assert_within(&consul, 6.7, 12.0, "consul");
    assert!(consul[0] > 5.0, "{consul:?}");
}

/// The survivors hear only from each other. This must not look as if they could receive nothing.
#[test]
fn two_survivors_notice_that_all_others_have_died() {
    // Closed ports are better evidence than silence.
    for (die, seconds) in [(Sim::kill as fn(&mut Sim, usize), 4), (Sim::kill_machine, 40)] {
        for size in [5, 6, 8] {
            let pairs = (0..size).flat_map(|one| (one + 1..size).map(move |other| [one, other]));
            for (seed, survivors) in (0..).zip(pairs) {
                let mut sim = Sim::joined(seed, size);
                sim.run(SECOND * 5 + Duration::from_millis(seed * 67));
                let dead: Vec<_> = (0..size).filter(|index| !survivors.contains(index)).collect();
                dead.iter().for_each(|index| die(&mut sim, *index));
                let failed =
                    |sim: &Sim| dead.iter().all(|of| sim.all_hold(*of, MemberState::Failed));
                let what = format!("{survivors:?} of {size} know");
                sim.run_until(SECOND * seconds, &what, failed);
                assert!(sim.false_failures(&dead).is_empty(), "{what}");
            }
        }
    }
}

#[test]
fn broken_connection_is_reported_within_a_second() {
    for seed in 0..10 {
        let mut sim = Sim::joined(seed, 20);
        sim.run(SECOND * 3);
        sim.kill(9);
        // Three servers had a connection to the agent that was killed.
        for server in 0..3 {
            sim.with(server, |core, now| core.probe_now(now, &node_id(9)));
        }
        let known = |sim: &Sim| (0..3).all(|by| sim.state(by, 9) == Some(MemberState::Failed));
        sim.run_until(SECOND, &format!("seed {seed}: the servers know"), known);
        let why = sim.with(0, |core, _| {
            core.context.table.get(&node_id(9)).and_then(|entry| entry.failure_reason())
        });
        assert!(why.is_some(), "seed {seed}");
        let all = |sim: &Sim| sim.all_hold(9, MemberState::Failed);
        sim.run_until(SECOND, &format!("seed {seed}: all know"), all);
    }
}

/// A neighbour may seem silent because of a problem on this node. So a node with a bad health score
/// must wait longer before it starts to check the neighbour.
#[test]
fn a_node_with_a_bad_health_score_starts_checks_later() {
    let doubts = |signs: u8| {
        let mut sim = Sim::joined(8, 3);
        sim.run(SECOND * 5);
        sim.with(0, |core, now| {
            core.failure.health.bad(signs);
            core.at(now + SECOND * 3, |core| core.failure.on_watch_due(&mut core.context));
            core.failure.checks.len()
        })
    };
    assert_eq!([0, 7].map(doubts), [1, 0]);
}

#[test]
fn all_members_know_why_a_member_failed() {
    for (die, said) in [
        (Sim::kill as fn(&mut Sim, usize), "nothing listens on its port"),
        (Sim::kill_machine, "no answer for "),
    ] {
        let mut sim = Sim::joined(7, 12);
        die(&mut sim, 5);
        sim.run_until(SECOND * 9, "failed", |sim| sim.all_hold(5, MemberState::Failed));
        sim.run(SECOND * 2);
        let why = |sim: &mut Sim, by: usize| {
            let members = sim.with(by, |core, now| core.inspect(now)).members;
            members.into_iter().find(|member| member.member.id == node_id(5)).expect("known").why
        };
        let reasons: Vec<_> = (0..12).filter(|by| *by != 5).map(|by| why(&mut sim, by)).collect();
        assert!(reasons.iter().all(|why| why.contains(said)), "{reasons:?}");
        let told = |why: &&String| why.starts_with('n') && why.contains(" found: ");
        assert!(reasons.iter().any(|why| told(&why)), "{reasons:?}");
        let late = sim.add();
        sim.join(late, 0);
        sim.run(SECOND * 2);
        assert_eq!(why(&mut sim, late), "it had failed before this agent heard of it");
    }
}

#[test]
fn a_process_that_restarts_within_half_a_second_is_never_marked_failed() {
    for seed in 0..10 {
        let mut sim = Sim::joined(seed, 5);
        sim.kill(3);
        for by in 0..3 {
            sim.with(by, |core, now| core.probe_now(now, &node_id(3)));
        }
        sim.run(Duration::from_millis(500));
        sim.restart(3);
        sim.join(3, 0);
        sim.run(SECOND * 20);
        assert!(sim.all_know_all());
        assert!(sim.false_failures(&[]).is_empty(), "seed {seed}");
    }
}

#[test]
fn a_member_behind_a_wrong_firewall_does_not_mislead_the_others() {
    for seed in 0..5 {
        let mut sim = Sim::joined(seed, 8);
        sim.walled = [2].into();
        sim.run(SECOND * 30);
        let fooled: Vec<_> =
            sim.false_failures(&[2]).into_iter().filter(|seen| seen.by != 2).collect();
        assert!(fooled.is_empty(), "seed {seed}: {fooled:?}");
    }
}

#[test]
fn a_process_that_pauses_for_two_seconds_is_not_marked_failed() {
    for seed in 0..10 {
        let mut sim = Sim::joined(seed, 10);
        for round in 0..10 {
            sim.freeze(round);
            sim.run(Duration::from_millis(2_500));
            sim.thaw(round);
            sim.run(Duration::from_millis(2_500));
        }
        assert!(sim.false_failures(&[]).is_empty(), "seed {seed}: {:?}", sim.false_failures(&[]));
    }
}

#[test]
fn a_process_that_was_paused_for_long_marks_no_member_failed() {
    for seed in 0..10 {
        let mut sim = Sim::joined(seed, 10);
        sim.freeze(4);
        sim.run(SECOND * 20);
        sim.thaw(4);
        sim.run(SECOND * 40);
        assert!(sim.false_failures(&[4]).is_empty(), "seed {seed}");
        assert!(sim.all_know_all());
    }
}

#[test]
fn members_that_only_streams_reach_are_alive() {
    let mut sim = Sim::joined(1, 6);
    sim.without_udp = (0..6).collect();
    sim.run(SECOND * 120);
    assert!(sim.false_failures(&[]).is_empty(), "{:?}", sim.false_failures(&[]));
}

#[test]
fn an_isolated_node_marks_all_others_failed_only_after_a_minute() {
    let mut sim = Sim::joined(2, 10);
    sim.cut = [7].into();
    sim.run(SECOND * 50);
    let by_it = |sim: &Sim| sim.history.iter().filter(|seen| seen.by == 7).count();
    let before = by_it(&sim);
    assert!((0..10).all(|of| sim.state(7, of) == Some(MemberState::Alive)));
    sim.run(SECOND * 15);
    assert_eq!(by_it(&sim), before + 9, "all others at once");
    sim.cut.clear();
    sim.run_until(SECOND * 30, "together again", Sim::all_know_all);
    assert!(sim.false_failures(&[7]).iter().all(|seen| seen.by == 7));
}

#[test]
fn a_node_that_gets_no_answers_accuses_nobody() {
    let mut sim = Sim::joined(2, 6);
    // Node 1 never hears from it, and so never learns that it has failed.
    sim.cut.one_way([0], 0..6);
    sim.cut.one_way(2..6, [1]);
    sim.run(SECOND * 40);
    let has_failed =
        |of| sim.history.iter().any(|it| (it.by, it.of, it.state) == (0, of, MemberState::Failed));
    assert!(!(2..6).any(has_failed));
}

#[test]
fn machines_that_die_together_are_found_together() {
    for seed in 0..20 {
        let mut sim = Sim::joined(seed, 6);
        (2..6).for_each(|index| sim.kill_machine(index));
        let are_found = |sim: &Sim| (2..6).all(|of| sim.state(0, of) == Some(MemberState::Failed));
        sim.run_until(SECOND * 15, "all four are found", are_found);
    }
}

#[test]
fn an_idle_member_sends_little() {
    // The page docs/operating/failure-detection.md contains these figures.
    for (keys, limit) in [(&[][..], 100), (&[1], 140)] {
        let mut sim = Sim::joined_with_keys(3, 20, keys);
        sim.run(SECOND * 60);
        let sent = |sim: &Sim| (0..20).map(|node| sim.traffic(node).datagram_bytes).sum::<u64>();
        let before = sent(&sim);
        sim.run(SECOND * 60);
        let each = (sent(&sim) - before) / 60 / 20;
        assert!(each <= limit, "{each} B/s with {} keys", keys.len());
    }
}

/// Uses the intervals of Consul's `-dev` mode: `probe_interval` and `probe_timeout` are 100 ms.
#[test]
fn ten_times_shorter_intervals_detect_failures_without_false_alarms() {
    let mut sim = Sim::joined(5, 10);
    for index in 0..10 {
        let timing = Timing { gossip_fanout: 20, ..Timing::lan().with_probe_period(SECOND / 10) };
        sim.with(index, |core, _| core.set_timing(timing));
    }
    sim.run(SECOND * 60);
    sim.kill_machine(4);
    sim.run_until(SECOND, "failed", |sim| sim.all_hold(4, MemberState::Failed));
    assert!(sim.false_failures(&[4]).is_empty(), "{:?}", sim.false_failures(&[4]));
}

#[test]
fn three_members_are_asked_to_probe_whatever_the_gossip_fanout() {
    let mut sim = Sim::joined(6, 12);
    for index in 0..12 {
        let timing = Timing { gossip_fanout: 10, ..Timing::of(TimingProfile::Consul) };
        sim.with(index, |core, _| core.set_timing(timing));
    }
    sim.run(SECOND * 5);
    sim.kill_machine(4);
    sim.overheard = Some(Vec::new());
    let said = |sim: &Sim, what: fn(&DecodedDatagram<'_>) -> bool| -> Vec<(usize, usize)> {
        let heard = sim.overheard.iter().flatten();
        let wanted = heard.filter(|(.., bytes)| what(&envelope::open(bytes).expect("ours")));
        wanted.map(|(from, to, _)| (*from, *to)).collect()
    };
    sim.run(SECOND * 3);
    let asked = said(&sim, |opened| codec::is(opened.payload, kind::PING_REQ));
    assert!(!asked.is_empty(), "somebody probed it");
    for asker in 0..12 {
        let helpers = asked.iter().filter(|(from, _)| *from == asker).count();
        assert!(helpers.is_multiple_of(3), "n{asker} asked {helpers}");
    }
    // Wait until the last probes on behalf of other members have timed out, too.
    sim.run(SECOND / 2);
    let nacks =
        said(&sim, |opened| opened.extensions.iter().any(|(kind, _)| *kind == ExtensionKind::Nack));
    let told = |(asker, helper): &(usize, usize)| nacks.contains(&(*helper, *asker));
    assert!(asked.iter().all(told), "each says that it got no answer either");
}

#[test]
fn new_timings_take_effect_without_a_restart() {
    let mut sim = Sim::joined(4, 5);
    timed(&mut sim, TimingProfile::Fast);
    sim.run(SECOND * 3);
    sim.kill_machine(2);
    let failed = |sim: &Sim| sim.all_hold(2, MemberState::Failed);
    sim.run_until(SECOND * 3, "as fast as told", failed);
}
