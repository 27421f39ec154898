use super::*;

fn check(id: &str, service: &str, probe: Value) -> Value {
    json!({"Check": {"CheckID": id, "Name": id, "ServiceID": service, "Status": "passing"},
        "ChkType": probe, "Token": "t"})
}

fn web(port: u16) -> Value {
    json!({"Token": "t", "Service": {"ID": "w1", "Service": "web", "Tags": null, "Port": port,
        "Weights": {"Passing": 3, "Warning": 0}, "CreateIndex": 0}})
}

fn sidecar() -> Value {
    json!({"Token": "s", "LocallyRegisteredAsSidecar": true, "Service": {"ID": "w1-sidecar-proxy",
        "Service": "web-sidecar-proxy", "Port": 21_007, "Proxy": {"Config": {"retries": 0, "a": 1}}}})
}

fn machine() -> StoredRegistrations {
    let heartbeat =
        |id: &str, expires: u64| json!({"CheckID": id, "Status": "passing", "Expires": expires});
    let checks = [
        check("_service_maintenance:w1", "w1", Value::Null),
        check("beat", "w1", json!({"TTL": 5_000_000_000_u64, "HTTP": "", "Status": "passing"})),
        check("late", "from-a-file", json!({"TTL": 1})),
        check("disk", "", json!({"ScriptArgs": ["true"], "Interval": 1})),
    ];
    let heartbeats = vec![heartbeat("beat", 101), heartbeat("late", 99), heartbeat("gone", 101)];
    StoredRegistrations::of_files(&[web(80)], &checks, heartbeats)
}

/// Returns the record and the contents of an agent after a first takeover.
fn copied(stored: &StoredRegistrations) -> (TakeoverRecord, AgentContents) {
    let mut record = TakeoverRecord::default();
    for step in steps(stored, &AgentContents::default(), Some(&record), 100) {
        record.note(&step);
    }
    let contents = AgentContents {
        services: record.services.keys().cloned().collect(),
        checks: record.checks.keys().map(|id| (id.clone(), true)).collect(),
    };
    (record, contents)
}

fn titles(steps: &[TakeoverStep]) -> Vec<String> {
    steps.iter().map(|step| step.what.replace('"', "")).collect()
}

#[test]
fn service_is_registered_with_its_checks_and_gets_healthy_last() {
    let steps = steps(&machine(), &AgentContents::default(), None, 100);

    let wanted = [
        "check disk",
        "service w1",
        "check late",
        "the maintenance of service w1",
        "the status of check beat",
    ];
    assert_eq!(titles(&steps), wanted);
    let service = json!({"ID": "w1", "Name": "web", "Port": 80, "Weights": {"Passing": 3, "Warning": 0},
        "Checks": [{"CheckID": "beat", "Name": "beat", "TTL": 5_000_000_000_u64},
            {"CheckID": "migrate-hold:w1", "Name": "Awaits maintenance mode", "TTL": "1h"}]});
    assert_eq!(steps[1].changes, [AgentChange::RegisterService(service)]);
    assert_eq!(steps[3].changes[1], AgentChange::DeregisterCheck("migrate-hold:w1".to_owned()));
    assert!(steps.iter().all(|step| step.token.as_deref() == Some("t")));
}

#[test]
fn second_run_repeats_only_heartbeats() {
    let (record, agent) = copied(&machine());
    for record in [None, Some(&record)] {
        assert_eq!(titles(&steps(&machine(), &agent, record, 100)), ["the status of check beat"]);
    }
}

#[test]
fn changes_and_removals_in_consul_reach_only_copies() {
    let (record, mut agent) = copied(&machine());
    agent.services.insert("own".to_owned());

    let moved = StoredRegistrations::of_files(&[web(81)], &[], Vec::new());
    let wanted = [
        "the end of the maintenance of service w1",
        "the removal of check beat",
        "the removal of check disk",
        "the removal of check late",
        "service w1",
    ];
    assert_eq!(titles(&steps(&moved, &agent, Some(&record), 100)), wanted);

    let mut empty = StoredRegistrations::default();
    let removals = titles(&steps(&empty, &agent, Some(&record), 100));
    assert_eq!(removals[4..], ["the removal of service w1"]);
    empty.failures.push("a damaged file".to_owned());
    assert!(steps(&empty, &agent, Some(&record), 100).is_empty());
}

#[test]
fn lost_copies_return_until_the_machine_has_moved() {
    let (mut record, _) = copied(&machine());
    assert_eq!(steps(&machine(), &AgentContents::default(), Some(&record), 100).len(), 5);

    record.has_moved = true;
    assert!(steps(&machine(), &AgentContents::default(), Some(&record), 100).is_empty());
}

#[test]
fn sidecar_is_registered_inside_its_service_and_keeps_its_derived_checks() {
    let restarted = StoredRegistrations::of_files(&[web(80), sidecar()], &[], Vec::new());
    let first = steps(&restarted, &AgentContents::default(), None, 100);
    let [TakeoverStep { changes, .. }] = &first[..] else { panic!("{first:?}") };
    let [AgentChange::RegisterService(body)] = &changes[..] else { panic!("{changes:?}") };
    let wanted = json!({"Name": "web-sidecar-proxy", "Port": 21_007, "Token": "s", "Checks": [],
        "Proxy": {"Config": {"retries": 0, "a": 1}}});
    assert_eq!(body["Connect"]["SidecarService"], wanted);

    let listening = check("service:w1-sidecar-proxy:1", "w1-sidecar-proxy", json!({"TCP": "a:1"}));
    let fresh = StoredRegistrations::of_files(&[web(80), sidecar()], &[listening], Vec::new());
    let (record, agent) = copied(&fresh);
    assert!(steps(&restarted, &agent, Some(&record), 100).is_empty());
}

#[test]
fn registration_without_a_token_never_gets_the_operators() {
    let mut files =
        [web(80), check("c", "", json!({"TTL": 1})), check("_node_maintenance", "", json!({}))];
    files.iter_mut().for_each(|file| file["Token"] = "".into());
    let stored = StoredRegistrations::of_files(&files[..1], &files[1..], Vec::new());

    let steps = steps(&stored, &AgentContents::default(), None, 100);
    assert_eq!(steps.iter().map(|step| step.token.as_deref()).collect::<Vec<_>>(), [Some(""); 3]);
}

#[test]
fn status_of_a_registration_counts_for_one_ttl_or_until_a_heartbeat() {
    let mut file = check("c", "", json!({"TTL": 10_000_000_000_u64}));
    file["Written"] = 100.into();
    let expired = json!({"CheckID": "c", "Status": "passing", "Expires": 101});

    for (heartbeats, now, count) in [(vec![], 109, 2), (vec![], 110, 1), (vec![expired], 109, 1)] {
        let stored = StoredRegistrations::of_files(&[], std::slice::from_ref(&file), heartbeats);
        let steps = steps(&stored, &AgentContents::default(), None, now);
        assert_eq!(titles(&steps), ["check c", "the status of check c"][..count]);
    }
}
