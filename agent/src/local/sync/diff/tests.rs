use std::time::Duration;

use model::acl::AgentTokens;
use model::row::{SecretV1, Status};
use serde_json::json;
use tokio::time::Instant;

use super::*;
use crate::definition::{parse_api_check, parse_api_service};
use crate::local::DefinitionSource;
use crate::local::state::LocalSettings;

const SECOND: Duration = Duration::from_secs(1);

pub(super) fn state(server: bool) -> LocalState {
    let node = NodeV1 {
        name: "n1".into(),
        id: None,
        address: "10.0.0.1".into(),
        tagged_addresses: None,
        meta: None,
        locality: None,
        ..NodeV1::default()
    };
    let rules = LocalSettings {
        server,
        check_update_interval: 300 * SECOND,
        output_bytes_max: 4096,
        discard_output: false,
    };
    LocalState::new(node, rules)
}

pub(super) fn now() -> Instant {
    // Any instant works, because the code under test only adds durations to it.
    static START: std::sync::OnceLock<Instant> = std::sync::OnceLock::new();
    *START.get_or_init(Instant::now)
}

fn with_service(state: &mut LocalState, body: serde_json::Value, token: &str) {
    let mut definition = parse_api_service(body.to_string().as_bytes()).expect("valid");
    definition.token = token.into();
    for check in &mut definition.checks {
        check.token = token.into();
    }
    state.add_service(definition, DefinitionSource::Api, false, now()).expect("room");
}

fn with_check(state: &mut LocalState, body: serde_json::Value, token: &str) {
    let mut definition = parse_api_check(body.to_string().as_bytes()).expect("valid");
    definition.token = token.into();
    state.add_check(definition, DefinitionSource::Api, now()).expect("room");
}

/// Returns what the catalog would contain if the agent had written all of its local state to it.
fn mirror(state: &LocalState) -> CatalogCopy {
    CatalogCopy {
        node: Some(Arc::clone(&state.node)),
        services: state.services.values().map(|entry| Arc::clone(&entry.row)).collect(),
        checks: state.checks.values().map(|entry| Arc::clone(&entry.row)).collect(),
    }
}

/// Formats pushes as text: `+` registers, `-` deregisters.
fn words(pushes: &[CatalogPush]) -> Vec<String> {
    let names = |ids: Vec<&Name>| ids.iter().map(|id| &***id).collect::<Vec<_>>().join(",");
    pushes
        .iter()
        .map(|push| match &push.op {
            Op::Register(r) => format!(
                "+{}{}/{}",
                if r.skip_node_update { "" } else { "node " },
                names(r.services.iter().map(|row| &row.id).collect()),
                names(r.checks.iter().map(|row| &row.id).collect()),
            ),
            Op::Deregister { service_id, check_id, .. } => format!(
                "-{}/{}",
                service_id.as_deref().unwrap_or_default(),
                check_id.as_deref().unwrap_or_default()
            ),
            other => format!("{other:?}"),
        })
        .collect()
}

fn pending(state: &LocalState) -> Vec<String> {
    words(&state.pending_up_to(&BTreeSet::new(), 100))
}

fn push_all(state: &mut LocalState) {
    loop {
        let pushes = state.pending_up_to(&BTreeSet::new(), 1);
        let [push] = pushes.as_slice() else { return };
        state.settle(push, PushOutcome::Done);
    }
}

#[test]
fn the_leaders_check_of_an_unreachable_instance_stays_only_while_gossip_is_blocked() {
    use model::catalog::{blocked_gossip, serf_health};

    let (mut state, gossip) = (state(false), ([10, 0, 0, 1], 8301).into());
    with_service(&mut state, json!({"Name": "web"}), "");
    push_all(&mut state);
    for (health, wanted) in [
        (blocked_gossip::health(&"n1".into(), gossip), &[][..]),
        (serf_health::check(&"n1".into(), Status::Passing), &["-/_unreachable:web"]),
    ] {
        let mut catalog = mirror(&state);
        let unreachable = blocked_gossip::unreachable(&catalog.services[0], gossip);
        catalog.checks = [unreachable, health].map(Arc::new).into();
        state.compare(&catalog);
        assert_eq!(pending(&state), wanted);
    }
}

#[test]
fn the_node_goes_first_and_alone_then_its_failing_check_then_services() {
    let mut state = state(false);
    with_service(&mut state, json!({"Name": "web", "Check": {"TTL": "1s"}}), "");
    with_service(&mut state, json!({"Name": "db"}), "");
    with_check(&mut state, json!({"Name": "mem", "TTL": "1s"}), "");
    let first = state.pending_up_to(&BTreeSet::new(), 100);
    assert_eq!(words(&first), ["+node /"]);
    assert!(state.pending(&[SyncTarget::Node].into()).is_empty(), "nothing before the node");
    state.settle(&first[0], PushOutcome::Done);
    assert_eq!(pending(&state), ["+/mem", "+db/", "+web/service:web"]);
    assert_eq!(words(&state.pending_up_to(&BTreeSet::new(), 2)).len(), 2);
    push_all(&mut state);
    assert!(pending(&state).is_empty());
}

#[test]
fn new_service_waits_for_a_new_check_of_the_node() {
    for (result, wanted) in [
        (None, ["+/disk", "+new/", "-old/"]),
        (Some(Status::Passing), ["+new/", "+/disk", "-old/"]),
    ] {
        let mut state = state(false);
        with_service(&mut state, json!({"Name": "old"}), "");
        push_all(&mut state);
        state.remove_service("old").expect("registered");
        with_service(&mut state, json!({"Name": "new"}), "");
        with_check(&mut state, json!({"Name": "disk", "TCP": "h:1", "Interval": "1h"}), "");
        assert_eq!(pending(&state), [""; 0], "the old service stays until the new one comes");
        // A check that is registered later does not make the service wait longer.
        let later = parse_api_check(br#"{"Name": "later", "TCP": "h:2", "Interval": "1h"}"#);
        state
            .add_check(later.expect("valid"), DefinitionSource::Api, now() + SECOND / 2)
            .expect("room");
        if let Some(status) = result {
            state.set_result("disk", state.checks["disk"].generation, status, "", now(), 0.0);
        } else {
            state.due_deferred(now() + SECOND);
        }
        assert_eq!(pending(&state), wanted);
    }
}

#[test]
fn only_changes_of_checks_in_the_catalog_are_reported_with_the_agents_token() {
    let mut state = state(false);
    state.tokens.agent = SecretV1("agent".into());
    let check = |id| json!({"CheckID": id, "TTL": "1h", "Status": "passing"});
    with_service(&mut state, json!({"Name": "web", "Checks": [check("a"), check("b")]}), "gone");
    let catalog = mirror(&state).checks;
    state.ttl_heartbeat("a", Status::Critical, "", now(), 0.0).expect("a TTL check");
    with_check(&mut state, json!({"Name": "new", "TTL": "1h"}), "gone");
    let refused = ["a", "b", "new"].map(Name::from).into();
    let reports = state.health_reports(&refused, &catalog, false);
    assert_eq!((words(&reports), &*reports[0].token), (vec!["+/a".to_owned()], "agent"));
    assert!(state.health_reports(&refused, &mirror(&state).checks, false).is_empty());
    assert!(state.health_reports(&refused, &[], false).is_empty());
    assert_eq!(words(&state.health_reports(&refused, &[], true)), ["+/a", "+/b"]);
}

#[test]
fn pushes_with_different_tokens_are_separate() {
    let mut state = state(false);
    push_all(&mut state);
    with_service(&mut state, json!({"Name": "web", "Check": {"TTL": "1s"}}), "t1");
    with_check(&mut state, json!({"Name": "extra", "TTL": "1s", "ServiceID": "web"}), "t2");
    with_check(&mut state, json!({"Name": "mem", "TTL": "1s"}), "t1");
    let first = state.pending_up_to(&BTreeSet::new(), 100);
    assert_eq!(words(&first), ["+/mem", "+web/service:web"]);
    assert!(first.iter().all(|push| push.token == "t1"));
    for push in &first {
        state.settle(push, PushOutcome::Done);
    }
    let second = state.pending_up_to(&BTreeSet::new(), 100);
    assert_eq!((words(&second), second[0].token.as_str()), (vec!["+web/extra".into()], "t2"));
}

#[test]
fn services_and_checks_without_a_token_use_one_of_the_agent() {
    let tokens = |[default, agent, files]: [&str; 3]| AgentTokens {
        default: SecretV1(default.into()),
        agent: SecretV1(agent.into()),
        config_file_service_registration: SecretV1(files.into()),
        ..AgentTokens::default()
    };
    // Columns: the tokens of the agent, then the token that is used for the node, for a service
    // from the API, for a service from a file, and for a removal.
    for (given, node, api, file, removal) in [
        (["", "", ""], "", "", "", "own"),
        (["d", "", ""], "d", "d", "d", "own"),
        (["", "a", ""], "a", "a", "a", "a"),
        (["d", "a", ""], "a", "d", "d", "a"),
        (["d", "a", "f"], "a", "d", "f", "a"),
    ] {
        let mut state = state(false);
        state.tokens = tokens(given);
        let next = |state: &LocalState| state.pending_up_to(&BTreeSet::new(), 1)[0].token.clone();
        assert_eq!(next(&state), node, "{given:?}");
        push_all(&mut state);
        for (source, used) in [(DefinitionSource::Api, api), (DefinitionSource::File, file)] {
            for (own, used) in [("", used), ("own", "own")] {
                let mut definition = parse_api_service(br#"{"Name":"web"}"#).expect("valid");
                definition.token = own.into();
                state.add_service(definition, source, false, now()).expect("room");
                assert_eq!(next(&state), used, "{given:?} {source:?} {own}");
                push_all(&mut state);
            }
        }
        state.remove_service("web").expect("registered");
        assert_eq!(next(&state), removal, "{given:?}");
    }
}

#[test]
fn equal_catalog_needs_no_push() {
    let mut state = state(false);
    with_service(
        &mut state,
        json!({"Name": "web", "Meta": {"a": "b"}, "Check": {"TTL": "1s"}}),
        "",
    );
    let mut catalog = mirror(&state);
    // Change fields that the comparison ignores.
    Arc::make_mut(&mut catalog.services[0]).modify_index = model::LogIndex(9);
    let check = Arc::make_mut(&mut catalog.checks[0]);
    check.kind = "http".into();
    check.interval = "9s".into();
    check.timeout = "9s".into();
    check.node = "N1".into();
    state.compare(&catalog);
    assert!(pending(&state).is_empty());
}

#[test]
fn node_under_another_name_is_registered_again() {
    let mut state = state(false);
    push_all(&mut state);
    let mut catalog = mirror(&state);
    Arc::make_mut(catalog.node.as_mut().expect("mirrored")).name = "n0".into();
    state.compare(&catalog);
    assert_eq!(pending(&state), ["+node /"]);
}

#[test]
fn every_difference_is_pushed() {
    type Change = fn(&mut CatalogCopy);
    let cases: [(&str, Change, &[&str]); 12] = [
        ("empty", |c| *c = CatalogCopy::default(), &["+node /"]),
        (
            "address",
            |c| Arc::make_mut(c.node.as_mut().expect("set")).address = "x".into(),
            &["+node /"],
        ),
        ("no services", |c| c.services.clear(), &["+web/"]),
        ("port", |c| Arc::make_mut(&mut c.services[0]).port = 9, &["+web/"]),
        ("tags", |c| Arc::make_mut(&mut c.services[0]).tags = vec!["x".into()], &["+web/"]),
        ("meta", |c| Arc::make_mut(&mut c.services[0]).meta = None, &["+web/"]),
        ("no checks", |c| c.checks.clear(), &["+/mem", "+web/service:web"]),
        ("status", |c| Arc::make_mut(&mut c.checks[0]).status = Status::Passing, &["+/mem"]),
        ("output", |c| Arc::make_mut(&mut c.checks[1]).output = "x".into(), &["+web/service:web"]),
        ("notes", |c| Arc::make_mut(&mut c.checks[1]).notes = "x".into(), &["+web/service:web"]),
        (
            "stray service",
            |c| {
                let mut row = c.services[0].as_ref().clone();
                row.id = "consul".into();
                c.services.push(Arc::new(row));
                let mut check = c.checks[1].as_ref().clone();
                (check.id, check.service_id) = ("s".into(), "consul".into());
                c.checks.push(Arc::new(check));
            },
            &["-consul/"],
        ),
        (
            "stray check",
            |c| {
                for id in ["serfHealth", "stray"] {
                    let mut row = c.checks[0].as_ref().clone();
                    row.id = id.into();
                    c.checks.push(Arc::new(row));
                }
            },
            &["-/stray"],
        ),
    ];
    for (name, change, wanted) in cases {
        let mut state = state(false);
        let body = json!({"Name": "web", "Meta": {"a": "b"}, "Check": {"TTL": "1s"}});
        with_service(&mut state, body, "");
        with_check(&mut state, json!({"Name": "mem", "TTL": "1s"}), "");
        let mut catalog = mirror(&state);
        change(&mut catalog);
        state.compare(&catalog);
        assert_eq!(pending(&state), wanted, "{name}");
    }
}

#[test]
fn on_a_server_the_leader_owns_service_consul() {
    let mut state = state(true);
    with_service(&mut state, json!({"Name": "consul"}), "");
    let catalog = mirror(&state);
    state.remove_service("consul").expect("there");
    push_all(&mut state);
    state.compare(&catalog);
    assert!(pending(&state).is_empty());
}

#[test]
fn tags_of_the_catalog_and_addresses_from_servers_are_kept() {
    let mut state = state(false);
    let body = json!({"Name": "web", "Tags": ["mine"], "EnableTagOverride": true,
        "Check": {"TTL": "1s"}, "TaggedAddresses": {"wan": {"Address": "1.2.3.4", "Port": 1}}});
    with_service(&mut state, body, "");
    let mut catalog = mirror(&state);
    let row = Arc::make_mut(&mut catalog.services[0]);
    row.tags = vec!["theirs".into()];
    let address = model::row::ServiceAddressV1 { address: "240.0.0.1".into(), port: 1 };
    let tags = ["consul-virtual", "consul-virtual:db"];
    row.tagged_addresses.extend(tags.map(|tag| (tag.into(), address.clone())));
    Arc::make_mut(&mut catalog.checks[0]).service_tags = vec!["theirs".into()];
    let before = state.version();
    state.compare(&catalog);
    assert!(pending(&state).is_empty());
    assert!(state.version() > before, "clients that wait for this service hear of it");
    let row = &state.services["web"].row;
    assert_eq!(row.tags, ["theirs".into()]);
    let found: Vec<&str> = row.tagged_addresses.keys().map(|tag| &**tag).collect();
    assert_eq!(found, ["consul-virtual", "consul-virtual:db", "wan"]);
}

#[test]
fn change_during_a_push_is_pushed_again() {
    let mut state = state(false);
    push_all(&mut state);
    with_service(&mut state, json!({"Name": "web"}), "");
    let pushes = state.pending_up_to(&BTreeSet::new(), 1);
    with_service(&mut state, json!({"Name": "web", "Port": 1}), "");
    state.settle(&pushes[0], PushOutcome::Done);
    assert_eq!(pending(&state), ["+web/"]);
    push_all(&mut state);
    state.remove_service("web").expect("there");
    assert_eq!(pending(&state), ["-web/"]);
    with_service(&mut state, json!({"Name": "web"}), "");
    assert_eq!(pending(&state), ["+web/"], "back before it was gone");
}

#[test]
fn failed_push_is_skipped_and_refused_push_counts_as_done() {
    let mut state = state(false);
    push_all(&mut state);
    with_service(&mut state, json!({"Name": "a"}), "");
    with_service(&mut state, json!({"Name": "b"}), "");
    let pushes = state.pending_up_to(&BTreeSet::new(), 100);
    state.settle(&pushes[0], PushOutcome::Failed);
    state.settle(&pushes[1], PushOutcome::Refused);
    assert_eq!(pending(&state), ["+a/"]);
    assert!(state.pending(&[SyncTarget::Service("a".into())].into()).is_empty());
    let gone = Op::Deregister { node: "n1".into(), service_id: None, check_id: None };
    let error = || Err(RpcError::NotFound("Unknown check".into()));
    assert_eq!(PushOutcome::of(&gone, &error()), PushOutcome::Done);
    assert_eq!(PushOutcome::of(&pushes[0].op, &error()), PushOutcome::Failed);
    assert_eq!(PushOutcome::of(&gone, &Err(RpcError::NoLeader)), PushOutcome::Failed);
    assert_eq!(PushOutcome::of(&gone, &Err(RpcError::AclNotFound)), PushOutcome::Refused);
}

#[test]
fn changed_output_is_deferred_and_changed_status_is_not() {
    let mut state = state(false);
    with_check(&mut state, json!({"Name": "mem", "TTL": "1h"}), "");
    push_all(&mut state);
    let heartbeat = |state: &mut LocalState, status, output: &str| {
        state.ttl_heartbeat("mem", status, output, now(), 0.5).expect("a TTL check")
    };
    assert!(heartbeat(&mut state, Status::Critical, "first"));
    assert_eq!(pending(&state), ["+/mem"], "the first result is never deferred");
    push_all(&mut state);
    let catalog = mirror(&state);
    assert!(heartbeat(&mut state, Status::Critical, "a"));
    assert!(!heartbeat(&mut state, Status::Critical, "a"), "nothing new");
    assert!(heartbeat(&mut state, Status::Critical, "b"));
    assert!(pending(&state).is_empty());
    assert_eq!(state.next_deferred(), Some(now() + 300 * SECOND), "not put off again");
    state.compare(&catalog);
    assert!(pending(&state).is_empty(), "a comparison leaves a deferred output alone");
    assert_eq!(state.due_deferred(now() + 299 * SECOND), Some(now() + 300 * SECOND));
    assert_eq!(state.due_deferred(now() + 300 * SECOND), None);
    assert_eq!(pending(&state), ["+/mem"]);
    push_all(&mut state);
    assert!(heartbeat(&mut state, Status::Critical, "c"));
    assert!(heartbeat(&mut state, Status::Passing, "d"));
    assert_eq!((pending(&state), state.next_deferred()), (vec!["+/mem".into()], None));
}

#[test]
fn critical_time_does_not_restart_when_the_output_changes() {
    let mut state = state(false);
    let check = json!({"TTL": "1h", "DeregisterCriticalServiceAfter": "60s"});
    with_service(&mut state, json!({"Name": "web", "Check": check}), "");
    let node_check = json!({"Name": "n", "TTL": "1h", "DeregisterCriticalServiceAfter": "60s"});
    with_check(&mut state, node_check, "");
    let at = |seconds: u32| now() + seconds * SECOND;
    let tell = |state: &mut LocalState, seconds, status, output: &str| {
        state.ttl_heartbeat("service:web", status, output, at(seconds), 0.0).expect("a TTL check");
    };
    tell(&mut state, 30, Status::Critical, "other words");
    assert!(state.to_reap(at(60)).is_empty());
    assert_eq!(state.to_reap(at(61)), [("web".into(), "service:web".into())], "never the node's");
    tell(&mut state, 62, Status::Passing, "");
    tell(&mut state, 63, Status::Critical, "");
    assert!(state.to_reap(at(120)).is_empty());
    assert_eq!(state.to_reap(at(124)).len(), 1);
}

#[test]
fn restored_ttl_check_gets_a_whole_ttl() {
    let mut state = state(false);
    with_check(&mut state, json!({"Name": "mem", "TTL": "60s"}), "");
    state.restore_status("mem", Status::Passing, "up", now());
    let touched = state.take_touched();
    let job = touched[0].1.as_ref().expect("registered");
    assert_eq!(job.deadline, Some(now() + 60 * SECOND));
    assert!(state.ttl_tick("mem", job.generation, now() + 60 * SECOND, 0.0).is_some());
    assert_eq!(state.checks["mem"].row.status, Status::Critical);
}

#[test]
fn a_service_with_several_checks_overdue_is_reaped_once() {
    let mut state = state(false);
    let check =
        |id: &str| json!({"CheckID": id, "TTL": "10s", "DeregisterCriticalServiceAfter": "1m"});
    with_service(&mut state, json!({"Name": "web", "Checks": [check("a"), check("c")]}), "");
    with_service(&mut state, json!({"Name": "db", "Check": check("b")}), "");
    let due = state.to_reap(now() + 61 * SECOND);
    let row = |service: &str, check: &str| (Name::from(service), Name::from(check));
    assert_eq!(due, [row("db", "b"), row("web", "a")]);
}

#[test]
fn checks_of_a_removed_service_are_removed_when_it_comes_back_without_them() {
    let mut state = state(false);
    with_service(&mut state, json!({"Name": "web", "Check": {"TTL": "1s"}}), "");
    push_all(&mut state);
    state.remove_service("web").expect("there");
    assert_eq!(pending(&state), ["-web/"], "the catalog removes its checks with it");
    with_service(&mut state, json!({"Name": "web"}), "");
    assert_eq!(pending(&state), ["+web/", "-/service:web"]);
    push_all(&mut state);
    assert!(pending(&state).is_empty());
}

#[test]
fn many_or_large_checks_are_split_into_several_registrations() {
    for (count, output) in [(1_100, 10), (100, 60_000)] {
        let mut state = state(false);
        state.rules.output_bytes_max = output;
        let check = |n| json!({"CheckID": format!("c{n}"), "TTL": "1h", "Status": "passing"});
        let checks: Vec<_> = (0..count).map(check).collect();
        with_service(&mut state, json!({"Name": "web", "Checks": checks}), "");
        let text = "x".repeat(output);
        for n in 0..count {
            let status = if n == count - 1 { Status::Critical } else { Status::Passing };
            state.ttl_heartbeat(&format!("c{n}"), status, &text, now(), 0.5).expect("a TTL check");
        }
        let mut catalog = crate::fake::Catalog::default();
        loop {
            let pushes = state.pending(&BTreeSet::new());
            if pushes.is_empty() {
                break;
            }
            let bytes: u64 = pushes.iter().map(|push| wire::size(&push.op)).sum();
            assert!(bytes <= BATCH_BYTES_MAX as u64, "{bytes}");
            for push in &pushes {
                catalog.write(push.op.clone()).expect("servers take it");
                state.settle(push, PushOutcome::Done);
                let critical = catalog.checks.values().any(|c| c.status == Status::Critical);
                assert!(
                    catalog.services.is_empty() || critical,
                    "it never looks healthier than it is"
                );
            }
        }
        assert_eq!(catalog.checks.len(), count);
    }
}

#[test]
fn cost_of_a_registration_does_not_grow_with_the_number_of_services() {
    let filled = |services: usize| {
        let mut state = state(false);
        for n in 0..services {
            let name = format!("s{n:05}");
            with_service(&mut state, json!({"Name": name, "Check": {"TTL": "1h"}}), "");
        }
        loop {
            let pushes = state.pending(&BTreeSet::new());
            if pushes.is_empty() {
                break;
            }
            pushes.iter().for_each(|push| state.settle(push, PushOutcome::Done));
        }
        state.take_touched();
        state
    };
    let mut books = [filled(100), filled(10_000)];
    // Compare the fastest of many rounds, which is least affected by other load on the machine.
    let mut fastest = [Duration::MAX; 2];
    for round in 0..100 {
        for (state, fastest) in books.iter_mut().zip(&mut fastest) {
            let body = json!({"Name": "s00050", "Port": round + 1, "Check": {"TTL": "1h"}});
            let definition = parse_api_service(body.to_string().as_bytes()).expect("valid");
            let start = Instant::now();
            state.add_service(definition, DefinitionSource::Api, true, now()).expect("room");
            state.due_deferred(now());
            for push in state.pending(&BTreeSet::new()) {
                state.settle(&push, PushOutcome::Done);
            }
            assert!(state.pending(&BTreeSet::new()).is_empty());
            state.next_deferred();
            state.take_touched();
            *fastest = start.elapsed().min(*fastest);
        }
    }
    let [few, many] = fastest;
    assert!(many < few * 10, "{few:?} with 100 services, {many:?} with 10,000");
}
