//! When the protocol begins and ends, and how changes reach a reader.

use super::*;
use crate::sim::Scenario;
use crate::wire::MessagePart;

#[test]
fn all_answers_are_true_during_a_long_outage() {
    for (needs_evidence, seed) in [(false, 1), (true, 2)] {
        Scenario { agents: 16, needs_evidence, seed }.run();
    }
}

#[test]
fn an_election_starts_no_outage() {
    let mut network = clients(5, false);
    register(&mut network, 1, "a");
    for (leader_known, time) in [(false, SECOND * 3 / 2), (true, SECOND * 60)] {
        for agent in 0..5 {
            network.set_link(agent, true, leader_known);
        }
        network.run(time);
    }
    assert!((0..5).all(|agent| network.traffic(agent) == 0));
    assert_eq!(network.core(1).deadline(), None);
}

#[test]
fn one_agent_alarms_all_idle_ones_that_have_no_leader() {
    let mut network = clients(60, false);
    for agent in 1..60 {
        network.lose_leader_silently(agent);
    }
    network.set_link(0, true, false);
    network.run(SECOND * 3);
    assert_eq!(modes(&network), [DiscoveryMode::Outage; 60]);
}

#[test]
fn owners_that_reach_the_servers_speak_only_when_they_are_asked() {
    let mut network = clients(40, false);
    let known = [register(&mut network, 1, "a"), register(&mut network, 2, "b")];
    network.services(1).clear();
    network.set_link(0, false, false);
    network.run(SECOND);
    network.core(0).watch(&web());
    assert_eq!(answer(&mut network, &known, SECOND * 2), "b");
    assert!(!network.report(0, &web(), &known).is_complete);

    // The directories renew the leases for as long as the reader needs them.
    network.run(SECOND * 200);
    network.services(2).clear();
    assert_eq!(answer(&mut network, &known, SECOND), "");
    assert_eq!(modes(&network)[1..], [DiscoveryMode::Normal; 39]);
    let involved = (0..40).filter(|agent| network.traffic(*agent) > 0).count();
    assert!(involved <= 20, "{involved}");
}

#[test]
fn changes_arrive_although_the_directories_die_one_after_the_other() {
    let mut network = clients(8, false);
    begin_outage(&mut network);
    for agent in 2..8 {
        network.stop(agent, false);
        network.services(1).clear();
        register(&mut network, 1, &format!("a{agent}"));
        assert_eq!(answer(&mut network, &[], SECOND), format!("a{agent}"));
        network.run(SECOND * 5);
    }
}

#[test]
fn changes_arrive_through_a_server_while_the_reader_is_cut_off_from_all_other_directories() {
    for is_incoming in [true, false] {
        let roles = [Role::Client, Role::Client, Role::Client, Role::Server];
        let mut network = Network::new(1, &roles, false);
        begin_outage(&mut network);
        network.cuts = [1, 2].map(|other| if is_incoming { (other, 0) } else { (0, other) }).into();
        for (id, pause) in [("a", 0), ("b", 300)] {
            network.run(SECOND * pause);
            network.services(1).clear();
            register(&mut network, 1, id);
            assert_eq!(answer(&mut network, &[], SECOND * 3), id);
        }
    }
}

#[test]
fn changes_arrive_after_all_other_agents_have_restarted() {
    let mut network = clients(8, false);
    begin_outage(&mut network);
    register(&mut network, 1, "a");
    register(&mut network, 2, "b");
    assert_eq!(answer(&mut network, &[], SECOND * 2), "a b");
    network.services(1).clear();
    for agent in 1..8 {
        network.restart(agent);
    }
    assert_eq!(answer(&mut network, &[], SECOND * 3), "b");
}

#[test]
fn dead_servers_are_not_chosen_as_directories() {
    let roles = [[Role::Client; 2].as_slice(), &[Role::Server; 7]].concat();
    let mut network = Network::new(1, &roles, false);
    register(&mut network, 1, "a");
    for server in 2..9 {
        network.stop(server, false);
    }
    begin_outage(&mut network);
    assert_eq!(answer(&mut network, &[], SECOND * 3 / 2), "a");
    assert!(network.report(0, &web(), &[]).is_complete);
}

#[test]
fn older_agents_get_no_messages_and_keep_their_instances() {
    let roles = [Role::Client, Role::Client, Role::Older, Role::Older, Role::Older];
    let mut network = Network::new(1, &roles, false);
    let known = [register(&mut network, 2, "old")];
    register(&mut network, 1, "new");
    begin_outage(&mut network);
    assert_eq!(answer(&mut network, &known, SECOND * 2), "new old");
    assert!(network.report(0, &web(), &known).is_settled);
    assert!((2..5).all(|agent| network.traffic(agent) == 0));
}

#[test]
fn a_large_service_arrives_over_a_bad_network() {
    let mut network = clients(6, false);
    network.loss = 0.2;
    for number in 0..1_500 {
        register(&mut network, 1 + number % 5, &format!("web-{number}"));
    }
    begin_outage(&mut network);
    assert_eq!(merged(&mut network, &[], SECOND * 5).len(), 1_500);
}

#[test]
fn an_agent_that_is_alone_keeps_its_answers_and_finds_its_own_instances() {
    let mut network = clients(6, false);
    let known = [register(&mut network, 1, "dead"), register(&mut network, 2, "b")];
    begin_outage(&mut network);
    network.stop(1, false);
    assert_eq!(answer(&mut network, &known, SECOND * 30), "b");
    network.split(&|agent| u8::from(agent == 0));
    register(&mut network, 0, "own");
    assert_eq!(answer(&mut network, &known, SECOND / 10), "own b");
    assert_eq!(answer(&mut network, &known, SECOND * 100), "own b");
}

#[test]
fn the_return_lasts_while_the_catalog_is_behind() {
    let mut network = clients(4, false);
    let known = [register(&mut network, 1, "a")];
    begin_outage(&mut network);
    network.services(1).clear();
    assert_eq!(answer(&mut network, &known, SECOND * 2), "");
    for agent in 0..4 {
        network.set_link(agent, true, true);
    }
    network.run(SECOND);
    // The others have answered nothing in this short outage.
    assert_eq!(
        modes(&network),
        [
            DiscoveryMode::Returning,
            DiscoveryMode::Normal,
            DiscoveryMode::Normal,
            DiscoveryMode::Normal
        ]
    );
    for _ in 0..29 {
        assert_eq!(answer(&mut network, &known, SECOND * 10), "");
        network.on_catalog_behind(0);
    }
    assert_eq!(answer(&mut network, &known, SECOND * 10), "a");
    assert_eq!(modes(&network), [DiscoveryMode::Normal; 4]);
}

#[test]
fn the_list_of_names_follows_new_services() {
    let mut network = clients(12, false);
    let subject = DiscoverySubject::service_names(&DEFAULT_NAMESPACE.into());
    let known = [(Name::from("external"), names(&["tcp"]))];
    begin_outage(&mut network);
    network.core(0).watch(&subject);
    for (agent, name) in [(1, "db"), (2, "web"), (3, "web"), (4, "cache")] {
        network.services(agent).push(local_service(agent, name, name, Status::Passing));
    }
    let listed = |network: &mut Network| {
        network.run(SECOND * 2);
        let report = network.report(0, &subject, &[]);
        assert!(report.is_complete && report.is_settled);
        report.merge_names(&known)
    };
    let found = listed(&mut network);
    let found_names: Vec<Name> = found.iter().map(|(name, _)| Name::clone(name)).collect();
    assert_eq!(found_names, names(&["cache", "db", "external", "web"]));
    assert_eq!(found[3].1, names(&["http", "v1"]));
    network.services(4).clear();
    assert_eq!(listed(&mut network), found[1..]);
}

#[test]
fn an_old_catalog_brings_back_no_instance_of_a_name_that_was_first_asked_in_the_outage() {
    let mut network = clients(6, false);
    let known = [register(&mut network, 1, "gone"), register(&mut network, 2, "b")];
    network.services(1).clear();
    begin_outage(&mut network);
    assert_eq!(answer(&mut network, &[], SECOND * 2), "b");
    for agent in 0..6 {
        network.set_link(agent, true, true);
    }
    for time in [Duration::ZERO, SECOND / 50, SECOND * 5] {
        assert_eq!(answer(&mut network, &known, time), "b");
    }
    assert!(network.report(0, &web(), &known).is_settled);
}

#[test]
fn a_message_that_an_agent_passes_on_is_not_forwarded_again() {
    let mut network = clients(4, false);
    begin_outage(&mut network);
    let [sender, receiver, carrier] = [1, 2, 3].map(|agent| node_row(agent).id.expect("an id"));
    let (core, message) = (network.core(0), bytes::Bytes::from_static(b"for the receiver"));
    // Now the agent's own messages to the receiver go through the carrier too.
    core.on_message(
        carrier,
        &MessagePart::Forwarded { from: receiver, message: Default::default() }.encode(),
    );
    core.on_message(
        sender,
        &MessagePart::Forward { to: receiver, message: message.clone() }.encode(),
    );
    core.set_time(core.deadline().expect("work"), 0);
    let mut sent = core.turn();
    sent.retain(|(_, bytes)| bytes.windows(message.len()).any(|part| part == message));
    assert_eq!(Vec::from_iter(sent.iter().map(|(to, _)| *to)), [receiver]);
}

#[test]
fn a_backup_and_its_withdrawal_reach_other_agents_over_a_bad_network() {
    let mut network = clients(3, false);
    begin_outage(&mut network);
    network.loss = 0.2;
    for content in ["changes", ""] {
        network.core(1).set_backup("n1", content.into());
        network.run(SECOND * 5);
        let latest =
            [0, 1, 2].map(|agent| network.core(agent).take_backups().pop().map(|it| it.1.content));
        assert_eq!(latest, [Some(content.into()), None, Some(content.into())]);
    }
}
