//! The plan and the core, against a model of a cluster with four hosts.

use std::net::IpAddr;
use std::time::Duration;

use super::core::{OUTAGE_MAX, Rollout, RolloutAction, RolloutEvent, RolloutOutcome, RolloutRule};
use super::options::{RolloutOptions, StepSize};
use super::plan::{ClusterView, Instance, Reach, RolloutPlan, host_address};
use super::tally::{Judge, Verdict};
use crate::appconfig::subscribers::{ClientDoubt, ClientState, Subscriber, Subscribers};

pub(super) const RULE: &str = "rollout-own";
pub(super) const BASE: u64 = 4;
pub(super) const GREY: u64 = 6;

pub(super) fn ip(host: u8) -> IpAddr {
    [10, 0, 0, host].into()
}

pub(super) fn client(address: IpAddr) -> Subscriber {
    let address = address.to_string();
    Subscriber { address, release: BASE, state: ClientState::Current, ..Subscriber::default() }
}

pub(super) fn instance(host: u8) -> Instance {
    Instance { address: (ip(host), 80).into(), has_real_check: false, critical_check: None }
}

pub(super) fn options() -> RolloutOptions {
    RolloutOptions {
        steps: vec![StepSize::Addresses(1), StepSize::Percent(50)],
        hold: Duration::from_secs(10),
        timeout: Duration::from_secs(20),
        service: Some("cart".into()),
        probe: Some("/ping".into()),
        check: None,
    }
}

fn view() -> ClusterView {
    let clients = (1..=4).map(ip).map(client).collect();
    ClusterView {
        release: BASE,
        subscribers: Subscribers { clients, gap: None },
        instances: (1..=4).map(instance).collect(),
        ..ClusterView::default()
    }
}

/// The cluster in one second of a run. A scenario changes it before each request.
struct World {
    second: u64,
    view: ClusterView,
    has_leader: bool,
    /// The failure of the command.
    failure: Option<String>,
    /// The part of this second in which the process has run.
    watched: Duration,
    /// Whether clients receive what the rule gives them.
    delivers: bool,
    /// Whether a write takes effect, but its response is lost.
    loses_responses: bool,
    refuses_widening: bool,
    is_stopped: bool,
}

impl World {
    fn has_rule(&self) -> bool {
        self.view.rules.iter().any(|(id, _)| id == RULE)
    }

    fn remove_host(&mut self, host: u8) {
        self.view.subscribers.clients.retain(|client| host_address(client) != Some(ip(host)));
        self.view.instances.retain(|instance| instance.address.ip() != ip(host));
    }

    fn during(&self, seconds: std::ops::Range<u64>) -> bool {
        seconds.contains(&self.second)
    }

    fn sample(mut self, reach: &Reach) -> RolloutEvent {
        let is_reached = |client: &Subscriber| match reach {
            Reach::All => true,
            Reach::Addresses(chosen) => host_address(client).is_some_and(|it| chosen.contains(&it)),
        };
        for client in &mut self.view.subscribers.clients {
            match client.state {
                ClientState::Current if is_reached(client) && self.delivers => {
                    client.rule = RULE.into()
                }
                ClientState::Current if is_reached(client) => client.state = ClientState::Behind,
                _ => {}
            }
        }
        let view = if self.has_leader { Ok(self.view) } else { Err("no leader".into()) };
        let verdicts = vec![Verdict { judge: Judge::Command, failure: self.failure }];
        RolloutEvent::Sampled { view, verdicts, watched: self.watched }
    }
}

/// Runs a rollout with one sample a second. Returns the writes that took effect, each with its second,
/// and the outcome.
fn run(scenario: fn(&mut World)) -> (String, RolloutOutcome) {
    let rule = RolloutRule { id: RULE.into(), release: GREY, base: BASE };
    let mut rollout = Rollout::new(options(), rule, &view());
    let mut stored = ClusterView { rules: vec![(RULE.into(), GREY)], ..view() };
    let mut reach = rollout.reach().clone();
    let mut writes = Vec::new();
    let mut second = 0;

    let mut event = RolloutEvent::Written;
    loop {
        let action = rollout.on_event(event, Duration::from_secs(second));
        second += u64::from(action == RolloutAction::Sample);
        assert!(second < 3 * OUTAGE_MAX.as_secs(), "no end after {writes:?}");
        let mut world = World {
            second,
            view: stored.clone(),
            has_leader: true,
            failure: None,
            watched: Duration::from_secs(1),
            delivers: true,
            loses_responses: false,
            refuses_widening: false,
            is_stopped: false,
        };
        scenario(&mut world);

        let write = match action {
            RolloutAction::Finish(outcome) => return (writes.join(", "), outcome),
            RolloutAction::Sample if world.is_stopped => {
                Err(RolloutEvent::Stopped("a signal".into()))
            }
            RolloutAction::Sample => {
                event = world.sample(&reach);
                continue;
            }
            _ if !world.has_leader => Err(RolloutEvent::Unanswered("no leader".into())),
            _ if !world.has_rule() => Err(RolloutEvent::Refused("no rule".into())),
            RolloutAction::Widen(_) if world.refuses_widening => {
                Err(RolloutEvent::Refused("denied".into()))
            }
            RolloutAction::Widen(wider) => {
                reach = wider;
                Ok(super::report::describe(&reach).replace("10.0.0.", "h").replace(", ", "+"))
            }
            RolloutAction::Promote => {
                stored = ClusterView { release: GREY + 1, promoted_from: Some(GREY), ..view() };
                Ok("promote".into())
            }
            RolloutAction::EndRule => {
                stored.rules.clear();
                Ok("end".into())
            }
        };
        event = match write {
            Ok(write) => {
                writes.push(format!("{second}: {write}"));
                match world.loses_responses {
                    true => RolloutEvent::Unanswered("timeout".into()),
                    false => RolloutEvent::Written,
                }
            }
            Err(event) => event,
        };
    }
}

const UNDISTURBED: &str = "11: h1+h2, 22: all clients, 33: promote";

/// A scenario, the writes that must follow, and the beginning of the outcome with a part of its reason.
type Row = (fn(&mut World), &'static str, &'static str, &'static str);

#[track_caller]
fn check(rows: &[Row]) {
    for (number, (scenario, writes, kind, reason)) in rows.iter().enumerate() {
        let (found, outcome) = run(*scenario);
        let outcome = format!("{outcome:?}");
        assert_eq!(found, *writes, "row {number}: {outcome}");
        assert!(outcome.starts_with(kind) && outcome.contains(reason), "row {number}: {outcome}");
    }
}

fn fail_probe(world: &mut World, seconds: std::ops::Range<u64>) {
    world.failure = world.during(seconds).then(|| "status 500".to_owned());
}

fn leave_gap(world: &mut World, seconds: std::ops::Range<u64>) {
    world.view.subscribers.gap = world.during(seconds).then(|| "an agent has stopped".to_owned());
}

fn doubt(world: &mut World, host: usize, doubt: ClientDoubt, seconds: std::ops::Range<u64>) {
    world.view.subscribers.clients[host - 1].doubt = world.during(seconds).then_some(doubt);
}

#[test]
fn a_good_release_is_held_at_each_step_and_a_harmful_one_is_taken_back() {
    check(&[
        (|_| {}, UNDISTURBED, "Promoted", ""),
        (|w| fail_probe(w, 3..5), UNDISTURBED, "Promoted", ""),
        (|w| fail_probe(w, 3..99), "5: end", "TakenBack", "status 500"),
        (|w| fail_probe(w, 30..99), "11: h1+h2, 22: all clients, 32: end", "TakenBack", "500"),
        (|w| w.delivers = false, "20: end", "TakenBack", "has not arrived in time: 10.0.0.1"),
        (|w| w.view.instances[0].critical_check = Some("db".into()), "3: end", "TakenBack", "db"),
        (|w| w.view.instances[3].critical_check = Some("db".into()), UNDISTURBED, "Promoted", ""),
        (|w| _ = w.view.instances.remove(0), "3: end", "TakenBack", "10.0.0.1:80 has vanished"),
        (
            |w| w.view.subscribers.clients[0].error = "nginx -t".into(),
            "3: end",
            "TakenBack",
            "nginx",
        ),
    ]);
}

#[test]
fn a_step_fails_at_its_end_if_a_judge_has_failed_too_often() {
    fn fail_if(world: &mut World, fails: bool) {
        world.failure = fails.then(|| "status 500".to_owned());
    }
    check(&[
        (|w| fail_if(w, w.second % 3 != 1), "13: end", "TakenBack", "8 of 12 tries have failed"),
        (|w| fail_if(w, [2, 5, 8].contains(&w.second)), "11: end", "TakenBack", "3 of 10 tries"),
        (|w| fail_if(w, w.second % 11 == 3 || w.second % 11 == 5), UNDISTURBED, "Promoted", ""),
        (
            |w| {
                fail_if(w, [2, 5, 8].contains(&w.second));
                w.watched /= 4;
            },
            "41: h1+h2, 82: all clients, 123: promote",
            "Promoted",
            "",
        ),
    ]);
}

#[test]
fn a_gap_is_not_watched_and_a_slow_sample_is() {
    check(&[
        (
            |w| w.watched *= u32::from(!w.during(4..20)),
            "27: h1+h2, 38: all clients, 49: promote",
            "Promoted",
            "",
        ),
        (|w| w.watched *= 20, "4: h1+h2, 8: all clients, 12: promote", "Promoted", ""),
    ]);
}

#[test]
fn it_waits_until_a_doubt_has_ended_but_not_beyond_the_timeout() {
    fn stop_agent(world: &mut World, until: u64) {
        leave_gap(world, 5..7);
        if world.during(5..until) {
            world.remove_host(1);
        }
    }
    fn count_twice(world: &mut World) {
        if world.during(9..15) {
            world.view.subscribers.clients.push(client(ip(2)));
            doubt(world, 2, ClientDoubt::Ended, 9..15);
        }
    }
    fn keep_moving(world: &mut World) {
        doubt(world, 1 + world.second as usize % 4, ClientDoubt::Several, 0..99);
    }
    check(&[
        (|w| stop_agent(w, 20), "26: h1+h2, 37: all clients, 48: promote", "Promoted", ""),
        (|w| stop_agent(w, 99), "27: end", "TakenBack", "10.0.0.1 has vanished, or is moving"),
        (count_twice, "15: h1+h2, 26: all clients, 37: promote", "Promoted", ""),
        (keep_moving, "12: h1+h2, 24: all clients, 36: promote", "Promoted", ""),
        (
            |w| doubt(w, 1, ClientDoubt::Ended, 9..99),
            "30: end",
            "TakenBack",
            "has not polled again",
        ),
    ]);
}

#[test]
fn a_new_leader_stops_the_clock_and_an_absence_then_proves_nothing() {
    fn elect(world: &mut World) {
        if world.during(5..35) {
            world.view.subscribers.clients.clear();
            leave_gap(world, 5..35);
            world.view.instances.clear();
        }
    }
    check(&[
        (elect, "42: h1+h2, 53: all clients, 64: promote", "Promoted", ""),
        (
            |w| {
                elect(w);
                fail_probe(w, 10..99);
            },
            "12: end",
            "TakenBack",
            "500",
        ),
    ]);
}

#[test]
fn without_a_leader_it_never_widens_and_repeats_the_end_of_the_rule() {
    check(&[
        (
            |w| w.has_leader = !w.during(5..105),
            "112: h1+h2, 123: all clients, 134: promote",
            "Promoted",
            "",
        ),
        (
            |w| {
                w.has_leader = !w.during(2..60);
                fail_probe(w, 3..6);
            },
            "60: end",
            "TakenBack",
            "500",
        ),
        (|w| w.has_leader = !w.during(5..700), "700: end", "TakenBack", "10 minutes"),
        (|w| w.has_leader = w.second < 5, "", "RuleRemains", "cannot be ended: no leader"),
        (
            |w| w.loses_responses = w.second != 12 && w.second != 23,
            "11: h1+h2, 12: h1+h2, 23: all clients, 34: promote",
            "Promoted",
            "",
        ),
    ]);
}

#[test]
fn a_deployment_ends_it_only_if_canaries_vanish() {
    check(&[
        (|w| w.remove_host(1), "3: end", "TakenBack", "10.0.0.1 has vanished\")"),
        (
            |w| [1, 3].into_iter().for_each(|host| w.remove_host(host)),
            "3: end",
            "TakenBack",
            "10.0.0.3 have vanished too",
        ),
        (|w| w.remove_host(2), "11: h1+h3, 22: all clients, 33: promote", "Promoted", ""),
        (
            |w| w.view.subscribers.clients.push(client(ip(9))),
            "11: h1+h2+h3, 22: all clients, 33: promote",
            "Promoted",
            "",
        ),
    ]);
}

#[test]
fn another_publication_ends_the_rule_at_once() {
    check(&[(
        |w| w.view.release += 3 * u64::from(w.second >= 5),
        "5: end",
        "TakenBack",
        "release 7 was",
    )]);
}

#[test]
fn it_stops_if_another_command_ends_promotes_or_changes_the_rule() {
    check(&[
        (|w| w.view.rules.retain(|_| w.second < 5), "", "TakenBack", "by another command"),
        (
            |w| w.view = ClusterView { release: 7, promoted_from: Some(GREY), ..view() },
            "",
            "Promoted",
            "",
        ),
        (|w| w.view.rules[0].1 = 7, "", "RuleRemains", "content of release 7"),
        (|w| w.refuses_widening = true, "12: end", "TakenBack", "refused the next step: denied"),
    ]);
}

#[test]
fn the_later_of_two_rollouts_yields() {
    check(&[
        (
            |w| w.view.rules.insert(0, ("rollout-a".into(), GREY - 1)),
            "1: end",
            "TakenBack",
            "rollout-a",
        ),
        (|w| w.view.rules.push(("rollout-b".into(), GREY + 1)), UNDISTURBED, "Promoted", ""),
    ]);
}

#[test]
fn a_signal_ends_the_rule_and_a_second_one_gives_up() {
    check(&[
        (|w| w.is_stopped = w.second == 5, "5: end", "TakenBack", "a signal"),
        (
            |w| (w.is_stopped, w.has_leader) = (w.second == 5 || w.second == 9, false),
            "",
            "RuleRemains",
            "a signal",
        ),
    ]);
}

#[test]
fn even_the_last_step_is_taken_back_without_a_publication_that_would_need_approval() {
    let writes = "11: h1+h2, 22: all clients, 27: end";
    check(&[(|w| fail_probe(w, 25..99), writes, "TakenBack", "500")]);
}

#[test]
fn a_plan_is_refused_unless_there_are_clients_and_a_judge() {
    type Change = fn(&mut RolloutOptions, &mut ClusterView);
    fn each_client(view: &mut ClusterView, change: fn(&mut Subscriber)) {
        view.subscribers.clients.iter_mut().for_each(change);
    }
    let rows: [(Change, &str); 13] = [
        (|_, _| {}, "[{10.0.0.1}, {10.0.0.1, 10.0.0.2}]"),
        (|o, _| o.steps = vec![StepSize::Percent(10), StepSize::Percent(20)], "[{10.0.0.1}]"),
        (|o, _| o.steps = vec![StepSize::Addresses(9)], "[{10.0.0.1, 10.0.0.2, 10.0.0.3}]"),
        (|_, v| v.release = 0, "does not exist yet"),
        (|_, v| v.subscribers.clients.clear(), "no client follows the file; publish it without"),
        (|_, v| v.rules.push(("r1".into(), 5)), "grey rule r1"),
        (|_, v| v.subscribers.clients.truncate(1), "two or more addresses"),
        (|_, v| each_client(v, |it| it.address = it.address.replace("10.", "127.")), "loopback"),
        (|_, v| v.subscribers.clients[2].error = "nginx -t".into(), "fails already"),
        (|_, v| v.instances = vec![instance(7)], "Spring Cloud Config"),
        (|o, _| o.probe = None, "nothing can judge"),
        (|o, v| (o.probe, v.instances[2].has_real_check) = (None, true), "[{10.0.0.3}]"),
        (
            |o, v| (o.probe, o.check, v.instances) = (None, Some("true".into()), vec![instance(4)]),
            "[{10.0.0.4}, {10.0.0.1, 10.0.0.4}]",
        ),
    ];
    for (change, expected) in rows {
        let (mut options, mut view) = (options(), view());
        change(&mut options, &mut view);
        let found = RolloutPlan::new(&options, &view)
            .map_or_else(|why| why, |it| format!("{:?}", it.steps));
        assert!(found.contains(expected), "{found}");
    }
}
