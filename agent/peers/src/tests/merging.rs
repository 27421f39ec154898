//! The effect of a report on the last known rows.

use std::sync::Arc;

use bytes::Bytes;
use model::LogIndex;
use model::catalog::blocked_gossip;
use model::catalog::overview::FullNode;
use model::instance::names::node_name;
use model::instance::owners;
use model::row::{
    CheckV1, ClientKindV1, InstanceDetailsV1, InstanceKeyV1, InstanceStatusV1, InstanceWeightV1,
    NameMap, NodeV1, ServiceV1,
};
use model::rpc::Instance;

use super::*;
use crate::{ClientOffer, RemovedInstance};

/// Returns an instance of `web` that a client of Nacos has registered.
pub(super) fn client_instance(id: &str, port: u16, updated_ms: u64) -> CatalogInstance {
    let address = Name::from("192.0.2.1");
    let key = InstanceKeyV1 { node: node_name(&address), id: id.into() };
    let node = NodeV1 { name: key.node.clone(), address: address.clone(), ..NodeV1::default() };
    let (name, id) = (Name::from("web"), key.id.clone());
    let service =
        ServiceV1 { node: key.node.clone(), id, name, address, port, ..Default::default() };
    let details = InstanceDetailsV1 {
        key,
        service: "web".into(),
        kind: ClientKindV1::Nacos,
        lease: None,
        status: InstanceStatusV1::Up,
        weight: InstanceWeightV1::ONE,
        metadata: NameMap::new(),
        record: Bytes::new(),
        version: 0,
        overrides: None,
        registered_ms: 0,
        updated_ms,
        create_index: LogIndex::ZERO,
        modify_index: LogIndex::ZERO,
    };
    let rows = Instance { node: Arc::new(node), service: Arc::new(service), checks: Vec::new() };
    CatalogInstance { rows, details: Some(Arc::new(details)) }
}

/// Lets an agent offer instances of clients, and the removal of others.
pub(super) fn offer(
    network: &mut Network,
    agent: usize,
    instances: &[CatalogInstance],
    removed: &[(&str, u64)],
) {
    let removal = |(id, removed_ms): &(&str, u64)| RemovedInstance {
        key: client_instance(id, 0, 0).key(),
        service: "web".into(),
        removed_ms: *removed_ms,
    };
    let removed = removed.iter().map(removal).collect();
    let offer = ClientOffer { instances: instances.to_vec(), removed };
    network.core(agent).set_clients(&DEFAULT_NAMESPACE.into(), "web", offer);
}

#[test]
fn rows_that_have_not_changed_keep_their_indexes_and_outputs() {
    let mut network = clients(4, false);
    let mut known = [client_instance("external", 80, 0), register(&mut network, 1, "a")];
    let rows = &mut known[1].rows;
    Arc::make_mut(&mut rows.service).modify_index = LogIndex(7);
    Arc::make_mut(&mut rows.node).modify_index = LogIndex(8);
    Arc::make_mut(&mut rows.checks[1]).output = "an earlier output".into();
    begin_outage(&mut network);
    assert_eq!(merged(&mut network, &known, SECOND * 2), known);

    // A new output alone is not worth a message.
    let before = network.traffic(1);
    Arc::make_mut(&mut network.services(1)[0].checks[0]).output = "12:00 ok".into();
    network.run(SECOND);
    assert_eq!(network.traffic(1), before);
    Arc::make_mut(&mut network.services(1)[0].checks[0]).status = Status::Critical;
    assert_eq!(answer(&mut network, &known, SECOND), "external");
}

#[test]
fn failed_nodes_become_critical_and_nodes_that_left_are_removed() {
    let mut network = clients(6, false);
    let known = [register(&mut network, 1, "failed"), register(&mut network, 2, "left")];
    network.stop(1, false);
    network.stop(2, true);
    begin_outage(&mut network);
    let found = merged(&mut network, &known, SECOND * 5);
    let [only] = &found[..] else { panic!("{found:?}") };
    assert_eq!((&*only.rows.service.id, only.is_healthy()), ("failed", false));
}

#[test]
fn a_live_owner_corrects_what_the_servers_say_about_its_node() {
    let mut network = clients(4, false);
    register(&mut network, 1, "a");
    let local = local_service(1, "web", "a", Status::Passing);
    let known = [catalog_row(&node_row(1), &local, Status::Critical)];
    begin_outage(&mut network);
    assert_eq!(answer(&mut network, &known, SECOND * 2), "a");
}

#[test]
fn a_proxy_is_found_under_the_name_of_its_destination() {
    let mut network = clients(4, false);
    let mut proxy = local_service(1, "web-proxy", "proxy", Status::Passing);
    let row = Arc::make_mut(&mut proxy.service);
    row.kind = "connect-proxy".into();
    row.proxy_json = Some(r#"{"DestinationServiceName":"web"}"#.into());
    network.services(1).push(proxy);
    begin_outage(&mut network);
    assert_eq!(answer(&mut network, &[], SECOND * 2), "proxy");
}

#[test]
fn the_latest_change_of_a_client_counts_on_whichever_agent_it_was_made() {
    let mut network = clients(6, false);
    let known = [client_instance("gone", 80, 10), client_instance("newer", 80, 50)];
    begin_outage(&mut network);
    let moved = [client_instance("moved", 81, 20), client_instance("moved", 82, 30)];
    offer(&mut network, 1, &[moved[0].clone(), owned_instance("new", &[])], &[("gone", 20)]);
    offer(&mut network, 2, &moved[1..], &[("newer", 40)]);
    let found = merged(&mut network, &known, SECOND * 2);
    assert_eq!(healthy(&found), names(&["moved", "new", "newer"]));
    assert_eq!(found[0].port(), 82);

    // The clients of a dead agent have time to move, and its removals stay.
    network.stop(1, false);
    assert_eq!(answer(&mut network, &known, SECOND * 39), "moved new newer");
    assert_eq!(answer(&mut network, &known, SECOND * 11), "moved newer");
}

#[test]
fn an_instance_with_a_lease_stays_while_any_agent_hears_it() {
    let mut network = clients(6, false);
    let known = ["crashed", "local", "moved"].map(|id| {
        let mut instance = client_instance(id, 80, 10);
        Arc::make_mut(instance.details.as_mut().expect("details")).lease = Some(1);
        instance
    });
    begin_outage(&mut network);
    offer(&mut network, 1, &known[1..2], &[("crashed", 0), ("moved", 0)]);
    offer(&mut network, 2, &known[2..], &[]);
    assert_eq!(answer(&mut network, &known, SECOND * 2), "local moved");
    network.stop(1, false);
    assert_eq!(answer(&mut network, &known, SECOND * 55), "moved");
    assert_eq!(answer(&mut network, &known, SECOND * 120), "moved");
}

/// Returns an instance with a lease whose rows name these agents as its owners.
fn owned_instance(id: &str, agents: &[usize]) -> CatalogInstance {
    let mut instance = client_instance(id, 80, 10);
    Arc::make_mut(instance.details.as_mut().expect("details")).lease = Some(1);
    let names: Vec<Name> = agents.iter().map(|agent| node_row(*agent).name.clone()).collect();
    instance.rows.checks.push(Arc::new(CheckV1 {
        id: format!("service:{id}").into(),
        status: Status::Passing,
        notes: owners::notes(&names),
        ..CheckV1::default()
    }));
    instance
}

#[test]
fn an_instance_goes_with_owners_that_have_died_before_they_could_speak() {
    let mut network = clients(6, false);
    let known = [
        owned_instance("dead", &[1]),
        owned_instance("moved", &[1]),
        owned_instance("shared", &[1, 2]),
        owned_instance("unowned", &[]),
    ];
    network.stop(1, false);
    begin_outage(&mut network);
    offer(&mut network, 2, &known[2..3], &[]);
    assert_eq!(answer(&mut network, &known, SECOND * 20), "dead moved shared unowned");
    offer(&mut network, 3, &known[1..2], &[]);
    assert_eq!(answer(&mut network, &known, SECOND * 45), "moved shared unowned");
}

#[test]
fn silence_at_one_owner_does_not_remove_what_another_one_hears() {
    let mut network = clients(6, false);
    let known = [owned_instance("balanced", &[1, 2]), owned_instance("crashed", &[1])];
    begin_outage(&mut network);
    offer(&mut network, 1, &[], &[("balanced", 0), ("crashed", 0)]);
    offer(&mut network, 2, &known[..1], &[]);
    assert_eq!(answer(&mut network, &known, SECOND * 2), "balanced");
    offer(&mut network, 2, &[], &[("balanced", 0)]);
    assert_eq!(answer(&mut network, &known, SECOND * 2), "");
}

#[test]
fn a_client_that_has_left_a_failed_owner_gets_time_to_return_to_a_restarted_one() {
    let mut network = clients(6, false);
    let known = [owned_instance("a", &[1, 2])];
    begin_outage(&mut network);
    offer(&mut network, 1, &[], &[("a", 0), ("a", 1)]);
    offer(&mut network, 2, &known, &[]);
    assert_eq!(answer(&mut network, &known, SECOND * 2), "a");
    network.stop(1, false);
    assert_eq!(answer(&mut network, &known, SECOND * 20), "a");
    network.restart(2);
    assert_eq!(answer(&mut network, &known, SECOND * 20), "a");
    assert_eq!(answer(&mut network, &known, SECOND * 30), "");
}

#[test]
fn the_last_server_gives_up_the_last_instance_of_servers_that_have_stopped() {
    let mut network = Network::new(1, &[Role::Server, Role::Server, Role::Client], false);
    let known = [owned_instance("of-client", &[2]), owned_instance("of-server", &[1])];
    network.stop(1, false);
    network.stop(2, false);
    begin_outage(&mut network);
    network.core(0).set_stopped_servers(&[node_row(1).name.clone()]);
    assert_eq!(answer(&mut network, &known, SECOND * 20), "of-client of-server");
    assert_eq!(answer(&mut network, &known, SECOND * 45), "of-client");
}

#[test]
fn the_last_server_keeps_the_instances_of_stopped_ones_while_it_refuses_clients() {
    let mut network = Network::new(1, &[Role::Server, Role::Server], false);
    let known = [owned_instance("refused", &[1])];
    network.stop(1, false);
    begin_outage(&mut network);
    network.core(0).set_stopped_servers(&[node_row(1).name.clone()]);
    for _ in 0..6 {
        assert_eq!(answer(&mut network, &known, SECOND * 15), "refused");
        network.core(0).on_client_refused();
    }
    assert_eq!(answer(&mut network, &known, SECOND * 45), "");
}

#[test]
fn a_server_keeps_the_instances_that_may_have_moved_to_a_silent_one() {
    let mut network = Network::new(1, &[Role::Server, Role::Server], false);
    let known = [owned_instance("moved", &[0])];
    network.split(&|agent| u8::from(agent == 0));
    begin_outage(&mut network);
    assert_eq!(answer(&mut network, &known, SECOND * 90), "moved");
    network.core(0).set_stopped_servers(&[node_row(1).name.clone()]);
    assert_eq!(answer(&mut network, &known, SECOND * 6), "");
}

#[test]
fn the_time_that_an_owner_has_run_before_the_outage_counts() {
    for (seconds, wanted) in [(10, "crashed"), (60, "")] {
        let mut network = clients(6, false);
        network.run(SECOND * seconds);
        begin_outage(&mut network);
        assert_eq!(answer(&mut network, &[owned_instance("crashed", &[1])], SECOND * 5), wanted);
    }
}

#[test]
fn a_silent_instance_that_the_catalog_never_had_is_not_shown() {
    let mut network = clients(6, false);
    begin_outage(&mut network);
    let offered = ["running", "silent"].map(|id| owned_instance(id, &[]));
    offer(&mut network, 1, &offered, &[("silent", 0)]);
    assert_eq!(answer(&mut network, &[], SECOND * 2), "running");
}

#[test]
fn a_node_tells_its_own_services_and_checks() {
    let mut network = clients(4, false);
    let old = register(&mut network, 1, "old").rows;
    let known = FullNode { node: old.node, services: vec![old.service], checks: old.checks };
    *network.services(1) = vec![local_service(1, "db", "new", Status::Warning)];
    begin_outage(&mut network);
    let subject = DiscoverySubject::node(&known.node.name.to_uppercase());
    network.core(0).watch(&subject);
    network.run(SECOND);
    let report = network.report(0, &subject, &[]);
    assert!(report.is_complete);
    for known in [Some(&known), None] {
        let node = report.merge_node(known).expect("a member");
        assert_eq!(node.node, node_row(1));
        assert_eq!(node.services.iter().map(|it| &*it.id).collect::<Vec<_>>(), ["new"]);
        let checks: Vec<_> = node.checks.iter().map(|it| (&*it.id, it.status)).collect();
        assert_eq!(checks, [("serfHealth", Status::Passing), ("service:new", Status::Warning)]);
    }
}

#[test]
fn an_older_change_stays_overtaken_after_the_later_one_is_no_longer_offered() {
    let mut network = clients(6, false);
    begin_outage(&mut network);
    offer(
        &mut network,
        1,
        &[client_instance("old", 80, 10), client_instance("other", 80, 10)],
        &[],
    );
    offer(&mut network, 2, &[], &[("old", 20)]);
    assert_eq!(answer(&mut network, &[], SECOND * 2), "other");
    offer(&mut network, 2, &[], &[]);
    assert_eq!(answer(&mut network, &[], SECOND * 2), "other");
}

#[test]
fn an_instance_that_was_given_up_returns_only_when_an_agent_hears_it() {
    let mut network = clients(6, false);
    let known = [owned_instance("crashed", &[1])];
    begin_outage(&mut network);
    offer(&mut network, 1, &[], &[("crashed", RemovedInstance::SILENT_MS)]);
    assert_eq!(answer(&mut network, &known, SECOND * 2), "");
    offer(&mut network, 1, &known, &[("crashed", RemovedInstance::UNCONFIRMED_MS)]);
    assert_eq!(answer(&mut network, &known, SECOND * 2), "");
    offer(&mut network, 1, &known, &[]);
    assert_eq!(answer(&mut network, &known, SECOND * 2), "crashed");
}

#[test]
fn only_an_agent_that_hears_a_client_overrules_a_catalog_that_has_removed_it() {
    let mut stored = owned_instance("a", &[1]);
    Arc::make_mut(stored.details.as_mut().expect("details")).modify_index = LogIndex(5);
    Arc::make_mut(&mut stored.rows.service).modify_index = LogIndex(5);
    let doubt = [("a", RemovedInstance::UNCONFIRMED_MS)];
    for (marks, known_index, count) in [(&doubt[..], 4, 1), (&doubt, 6, 0), (&[], 6, 1)] {
        let mut network = clients(6, false);
        begin_outage(&mut network);
        offer(&mut network, 1, std::slice::from_ref(&stored), marks);
        merged(&mut network, &[], SECOND * 2);
        let mut report = network.report(0, &web(), &[]);
        report.known_index = LogIndex(known_index);
        assert_eq!(report.merge(&[]).len(), count, "{marks:?} at {known_index}");
    }
}

#[test]
fn a_removed_instance_stays_out_after_its_agent_has_forgotten_the_removal() {
    let mut network = clients(6, false);
    let known = [owned_instance("running", &[1]), owned_instance("stopped", &[1])];
    begin_outage(&mut network);
    offer(&mut network, 1, &known[..1], &[("stopped", 20)]);
    assert_eq!(answer(&mut network, &known, SECOND * 2), "running");
    offer(&mut network, 1, &known[..1], &[]);
    assert_eq!(answer(&mut network, &known, SECOND * 2), "running");
    offer(&mut network, 1, &known, &[]);
    assert_eq!(answer(&mut network, &known, SECOND * 2), "running stopped");
}

/// Returns agents of which agent 0 has learned of `old` in an outage, and now has a leader but no gossip.
fn deaf_after_outage() -> Network {
    let mut network = clients(6, false);
    begin_outage(&mut network);
    offer(&mut network, 1, &[owned_instance("old", &[1])], &[]);
    assert_eq!(answer(&mut network, &[], SECOND * 45), "old");
    network.set_link(0, true, true);
    network.core(0).set_deaf(true);
    network
}

#[test]
fn an_agent_with_a_leader_and_without_gossip_follows_the_catalog() {
    let mut network = deaf_after_outage();
    assert_eq!(answer(&mut network, &[], SECOND), "old");
    assert_eq!(answer(&mut network, &[owned_instance("new", &[1])], SECOND * 5), "new");
}

#[test]
fn an_isolated_client_agent_gives_up_the_instances_that_only_it_has_owned() {
    let mut network = clients(6, false);
    let known = [owned_instance("own", &[0]), owned_instance("shared", &[0, 1])];
    network.run(SECOND * 40);
    network.split(&|agent| u8::from(agent == 0));
    begin_outage(&mut network);
    assert_eq!(answer(&mut network, &known, SECOND * 45), "shared");
}

#[test]
fn a_deaf_agent_does_not_return_to_outdated_statements_in_the_next_outage() {
    let mut network = deaf_after_outage();
    network.run(SECOND * 6);
    network.set_link(0, false, false);
    assert_eq!(answer(&mut network, &[owned_instance("new", &[1])], SECOND * 5), "new");
}

#[test]
fn an_older_removal_counts_again_once_the_change_that_overtook_it_is_undone() {
    let mut network = clients(6, false);
    let known = [client_instance("a", 80, 10), client_instance("b", 80, 10)];
    begin_outage(&mut network);
    offer(&mut network, 1, &[], &[("a", 20)]);
    offer(&mut network, 2, &[client_instance("a", 80, 30)], &[]);
    assert_eq!(answer(&mut network, &known, SECOND * 5), "a b");
    offer(&mut network, 2, &[], &[("a", 40)]);
    assert_eq!(answer(&mut network, &known, SECOND * 5), "b");
    offer(&mut network, 2, &[], &[]);
    assert_eq!(answer(&mut network, &known, SECOND), "b");
}

#[test]
fn a_first_question_late_in_an_outage_lacks_the_instances_of_long_dead_owners() {
    let mut network = clients(6, false);
    let known = [owned_instance("dead", &[1]), client_instance("external", 80, 0)];
    network.stop(1, false);
    begin_outage(&mut network);
    network.run(SECOND * 60);
    assert_eq!(answer(&mut network, &known, SECOND * 5), "external");
}

#[test]
fn rows_that_arrive_late_in_an_outage_do_not_bring_instances_of_long_dead_owners() {
    let mut network = clients(6, false);
    network.stop(1, false);
    begin_outage(&mut network);
    network.run(SECOND * 60);
    assert_eq!(answer(&mut network, &[owned_instance("dead", &[1])], Duration::ZERO), "");
}

#[test]
fn the_only_client_agent_without_a_server_suspects_its_own_network() {
    for (is_connected, wanted) in [(true, ""), (false, "a")] {
        let mut network = Network::new(1, &[Role::Client, Role::Client, Role::Server], false);
        let known = [register(&mut network, 1, "a")];
        begin_outage(&mut network);
        network.set_link(0, is_connected, false);
        network.split(&|agent| u8::from(agent == 1));
        assert_eq!(answer(&mut network, &known, SECOND * 20), wanted);
    }
}

#[test]
fn a_client_agent_that_returns_from_a_partition_needs_no_time_to_find_its_clients() {
    let mut network = clients(6, false);
    let known = [owned_instance("stopped", &[1])];
    network.run(SECOND * 60);
    network.split(&|agent| u8::from(agent == 1));
    begin_outage(&mut network);
    assert_eq!(answer(&mut network, &known, SECOND * 20), "stopped");
    network.heal();
    assert_eq!(answer(&mut network, &known, SECOND * 15), "");
}

/// Returns the catalog's rows of an instance that agent 1 owns, before and after its TTL.
fn healthy_and_overdue() -> ([CatalogInstance; 1], [CatalogInstance; 1]) {
    let mut healthy_rows = [owned_instance("a", &[1])];
    Arc::make_mut(healthy_rows[0].details.as_mut().expect("details")).modify_index = LogIndex(5);
    let mut overdue = healthy_rows.clone();
    let check = Arc::make_mut(&mut overdue[0].rows.checks[0]);
    (check.status, check.output) = (Status::Critical, owners::OVERDUE_OUTPUT.into());
    (healthy_rows, overdue)
}

#[test]
fn a_node_with_an_agent_that_gossip_never_finds_fails_after_some_time() {
    let mut network = clients(4, false);
    let local = local_service(9, "web", "dead", Status::Passing);
    let mut external = client_instance("external", 80, 0);
    external.details = None;
    let known = [catalog_row(&node_row(9), &local, Status::Passing), external];
    begin_outage(&mut network);
    assert!(answer(&mut network, &known, SECOND * 30).contains("dead"));
    assert_eq!(answer(&mut network, &known, SECOND * 15), "external");
}

#[test]
fn the_first_settled_answer_lacks_what_a_long_running_owner_does_not_hear() {
    let mut network = clients(6, false);
    network.run(SECOND * 60);
    for agent in 0..network.size() {
        network.set_link(agent, false, false);
    }
    network.run(SECOND * 10);
    assert!(network.core(0).watch(&web()));
    assert_eq!(answer(&mut network, &[owned_instance("crashed", &[1])], SECOND), "");
}

#[test]
fn a_server_that_refuses_connections_loses_its_instances_although_gossip_has_it_alive() {
    let mut network = Network::new(1, &[Role::Server, Role::Server, Role::Client], false);
    let known = [owned_instance("a", &[1])];
    network.run(SECOND * 10);
    network.cuts.extend([(1, 0), (1, 2)]);
    begin_outage(&mut network);
    network.core(0).set_stopped_servers(&[node_row(1).name.clone()]);
    assert_eq!(answer(&mut network, &known, SECOND * 20), "a");
    assert_eq!(answer(&mut network, &known, SECOND * 25), "");
}

#[test]
fn a_provisional_row_of_the_last_run_stays_out_after_its_removal_is_no_longer_offered() {
    let inherited = [client_instance("a", 80, 10)];
    let mut network = clients(6, false);
    begin_outage(&mut network);
    offer(&mut network, 0, &[], &[("a", 20)]);
    assert_eq!(answer(&mut network, &inherited, SECOND), "");
    offer(&mut network, 0, &[], &[]);
    assert_eq!(answer(&mut network, &inherited, SECOND), "");
}

#[test]
fn an_agent_with_blocked_gossip_can_remove_its_services_in_an_outage() {
    let mut network = clients(6, false);
    let mut known = ["kept", "removed"].map(|id| register(&mut network, 1, id));
    for instance in &mut known {
        let address = ([10, 0, 0, 1], 8301).into();
        instance.rows.checks[0] = Arc::new(blocked_gossip::health(&node_row(1).name, address));
    }
    begin_outage(&mut network);
    network.services(1).pop();
    assert_eq!(answer(&mut network, &known, SECOND * 3), "kept");
    network.split(&|agent| u8::from(agent == 1));
    assert_eq!(answer(&mut network, &known, SECOND * 20), "kept");
}

#[test]
fn a_server_does_not_withhold_its_first_rows_because_it_has_looked_at_its_peers_before() {
    let mut network = Network::new(1, &[Role::Server; 3], false);
    let known = [register(&mut network, 0, "own"), register(&mut network, 1, "remote")];
    network.cuts.extend([(1, 0), (2, 0)]);
    begin_outage(&mut network);
    assert_eq!(answer(&mut network, &[], SECOND * 5), "own");
    assert_eq!(answer(&mut network, &known, SECOND), "own remote");
}

#[test]
fn an_agent_that_was_long_without_gossip_gives_failed_members_time_to_be_found() {
    let mut network = clients(6, false);
    let known = [register(&mut network, 1, "a")];
    begin_outage(&mut network);
    network.core(0).set_deaf(true);
    network.stop(1, false);
    assert_eq!(answer(&mut network, &known, SECOND * 20), "a");
    network.core(0).set_deaf(false);
    assert_eq!(answer(&mut network, &known, SECOND * 2), "a");
    assert_eq!(answer(&mut network, &known, SECOND * 3), "");
}

#[test]
fn an_isolated_client_agent_keeps_the_instances_of_an_owner_that_has_failed_before() {
    let mut network = clients(6, false);
    let known = [owned_instance("a", &[1])];
    network.stop(1, false);
    begin_outage(&mut network);
    assert_eq!(answer(&mut network, &known, SECOND * 25), "a");
    network.split(&|agent| u8::from(agent == 0));
    assert_eq!(answer(&mut network, &known, SECOND * 60), "a");
}

#[test]
fn a_cut_off_server_keeps_all_instances_although_one_client_has_come_back() {
    let mut network = Network::new(1, &[Role::Server; 3], false);
    let known = [("back", 0), ("far", 1), ("moved", 0)].map(|(id, at)| owned_instance(id, &[at]));
    network.split(&|agent| u8::from(agent == 0));
    begin_outage(&mut network);
    offer(&mut network, 0, &known[..1], &[]);
    for _ in 0..6 {
        assert_eq!(answer(&mut network, &known, SECOND * 20), "back far moved");
    }
}

#[test]
fn silence_counts_only_if_its_agent_is_sure_of_it() {
    for (marks, wanted) in [(&[("a", 0), ("a", 1)][..], "a"), (&[("a", 0)], "")] {
        let mut network = clients(6, false);
        begin_outage(&mut network);
        offer(&mut network, 1, &[], marks);
        assert_eq!(answer(&mut network, &[owned_instance("a", &[1])], SECOND * 60), wanted);
    }
}

#[test]
fn only_an_agent_that_hears_a_client_overrules_an_overdue_lease() {
    let (healthy_rows, overdue) = healthy_and_overdue();
    for (marks, wanted) in [(&[("a", RemovedInstance::UNCONFIRMED_MS)][..], ""), (&[], "a")] {
        let mut network = clients(6, false);
        begin_outage(&mut network);
        offer(&mut network, 1, &healthy_rows, marks);
        assert_eq!(answer(&mut network, &overdue, SECOND * 5), wanted);
    }
}

#[test]
fn an_instance_that_was_given_up_returns_when_a_leader_has_newer_rows() {
    let (mut known, _) = healthy_and_overdue();
    let mut network = clients(6, false);
    begin_outage(&mut network);
    offer(&mut network, 1, &[], &[("a", RemovedInstance::SILENT_MS)]);
    assert_eq!(answer(&mut network, &known, SECOND * 5), "");

    network.set_link(0, true, true);
    assert_eq!(answer(&mut network, &known, SECOND * 10), "");
    Arc::make_mut(&mut known[0].rows.service).modify_index = LogIndex(9);
    assert_eq!(answer(&mut network, &known, SECOND), "a");
}
