//! Tests of the timeline.

use model::LogIndex;
use model::acl::Resource;
use model::command::{
    Command, EnvelopeV1, KvCommandV1, NamespaceCommandV1, NamespaceSettingsV1, STATE_VERSION,
};
use model::row::{CheckV1, SessionBehavior, Status};
use model::rpc::Body;
use model::timeline::{HealthV1, Timeline, TimelineGap, TimelineRead, duty};
use model::txn::{CatalogVerbV1, TxnOpV1};
use proptest::prelude::*;

use super::fixture::{Machine, NS, check, envelope, health, node, put, register, service, sid};
use super::random::command;
use super::restore::{commit, pieces};
use crate::apply;
use crate::snapshot::{SnapshotLoader, dump};

const HOUR_MS: u64 = 3_600_000;

fn machine() -> Machine {
    let mut machine = Machine::default();
    machine.run(Command::StateVersionV1(STATE_VERSION));
    machine
}

fn run_as(machine: &mut Machine, namespace: &str, actor: &str, command: Command) {
    machine.index += 1;
    let (namespace, actor) = (namespace.into(), actor.into());
    let entry = EnvelopeV1 { namespace, actor, ..envelope(command, None, machine.now_ms) };
    apply(&mut machine.state, &[(LogIndex(machine.index), entry)]);
}

fn of_service(name: &str) -> TimelineRead {
    TimelineRead { service: Some(name.into()), ..everything() }
}

fn everything() -> TimelineRead {
    TimelineRead { limit: TimelineRead::LIMIT_MAX, ..TimelineRead::default() }
}

fn read(machine: &Machine, namespace: &str, read: &TimelineRead) -> Timeline {
    machine.state.read_timeline(namespace, read, &|_, _| true).expect("a timeline")
}

/// Returns each event as its text, followed by the number of healthy instances if that is known.
fn lines(timeline: &Timeline) -> Vec<String> {
    let count = |healthy: Option<u32>| healthy.map(|it| format!(" = {it}")).unwrap_or_default();
    timeline.entries.iter().map(|it| it.event.text() + &count(it.healthy)).collect()
}

fn set_check(machine: &mut Machine, id: &str, instance: &str, status: Status, output: &str) {
    let row = CheckV1 {
        output: output.into(),
        notes: output.into(),
        ..check("n1", id, status, instance)
    };
    machine.register(node("n1", 1), vec![], vec![row]);
}

#[test]
fn changes_of_status_are_events_and_changes_of_output_are_none() {
    let mut machine = machine();
    let instances = || vec![service("w1", "web", &[]), service("w2", "Web", &[])];
    machine.register(
        node("n1", 1),
        instances(),
        vec![check("n1", "serfHealth", Status::Passing, "")],
    );
    machine.register(node("n1", 1), instances(), vec![]);
    set_check(&mut machine, "http", "w1", Status::Critical, "503 pool\nexhausted");
    set_check(&mut machine, "http", "w1", Status::Critical, "503 again");
    set_check(&mut machine, "_service_maintenance:w2", "w2", Status::Critical, "new disk");
    set_check(&mut machine, "serfHealth", "", Status::Critical, "");
    set_check(&mut machine, "http", "w1", Status::Passing, "200");
    set_check(&mut machine, "serfHealth", "", Status::Passing, "");
    machine.deregister("n1", Some("w1"), None);

    assert_eq!(
        lines(&read(&machine, NS, &of_service("WEB"))),
        [
            "registered: port 80 = 2",
            "registered: port 80 = 2",
            "critical: 503 pool exhausted (check: http) = 1",
            "maintenance: new disk = 0",
            "node failed: its agent does not answer = 0",
            "node failed: its agent does not answer = 0",
            "passing (check: http); status: critical = 0",
            "node is back = 1",
            "node is back; status: maintenance = 1",
            "deregistered: a request to the servers = 0",
        ]
    );
    let of_node =
        lines(&read(&machine, NS, &TimelineRead { node: Some("N1".into()), ..everything() }));
    assert_eq!(of_node.iter().filter(|line| line.starts_with("node ")).count(), 3, "{of_node:?}");
}

#[test]
fn history_of_a_node_counts_its_services_on_all_nodes() {
    let mut machine = machine();
    let instances = vec![service("w1", "web", &[]), service("d1", "db", &[])];
    machine.register(node("n1", 1), instances, vec![]);
    machine.register(node("n2", 2), vec![service("w2", "Web", &[])], vec![]);
    machine.deregister("n1", Some("w1"), None);
    machine.deregister("n1", Some("d1"), None);
    machine.deregister("n2", Some("w2"), None);

    let outages = |node: &str| {
        let found = read(&machine, NS, &TimelineRead { node: Some(node.into()), ..everything() });
        let last = found.entries.into_iter().filter(|entry| entry.healthy == Some(0));
        Vec::from_iter(last.filter_map(|entry| Some(entry.event.instance.as_ref()?.1.to_string())))
    };
    assert_eq!([outages("n1"), outages("n2")], [["d1"], ["w2"]]);
}

#[test]
fn lost_lock_has_its_cause_although_the_failure_of_the_check_was_never_visible() {
    let mut machine = machine();
    machine.with_session(1, SessionBehavior::Release);
    for key in ["jobs/a", "jobs/b"] {
        assert!(machine.kv(KvCommandV1::Acquire(put(key, ""), sid(1))));
    }
    let flip = [Status::Critical, Status::Passing]
        .map(|status| TxnOpV1::Check(CatalogVerbV1::Set, check("n1", "serfHealth", status, "")));
    run_as(&mut machine, NS, duty::RECONCILE, Command::TxnV1(flip.into()));

    let lost =
        "lock lost: jobs/a and 1 more; the session ended: the node failed, or its agent stopped";
    assert_eq!(lines(&read(&machine, NS, &everything())), ["node joined", lost]);
    let without_keys =
        machine.state.read_timeline(NS, &everything(), &|kind, _| kind != Resource::Key);
    assert_eq!(lines(&without_keys.expect("a timeline")), ["node joined"]);
}

#[test]
fn reader_counts_only_the_instances_that_it_may_read() {
    let mut machine = machine();
    for name in ["n1", "secret"] {
        machine.register(node(name, 0), vec![service("w", "web", &[])], vec![]);
    }

    let found = machine.state.read_timeline(NS, &of_service("web"), &|_, name| name != b"secret");
    let found = found.expect("a timeline");
    assert_eq!((lines(&found), found.is_filtered), (vec!["registered: port 80 = 1".into()], true));
}

#[test]
fn times_and_the_limit_select_events_and_a_day_ends_them() {
    let mut machine = machine();
    for hour in [1, 2, 3] {
        machine.now_ms = hour * HOUR_MS;
        machine.register(node("n1", 0), vec![service(&format!("w{hour}"), "web", &[])], vec![]);
    }
    let counts = |machine: &Machine, since_ms, until_ms, limit| {
        let found =
            read(machine, NS, &TimelineRead { since_ms, until_ms, limit, ..of_service("web") });
        let after: Vec<_> = found.entries.iter().filter_map(|entry| entry.healthy).collect();
        (found.healthy_before, after, found.has_more)
    };

    assert_eq!(counts(&machine, 2 * HOUR_MS, Some(2 * HOUR_MS), 9), (Some(1), vec![2], false));
    assert_eq!(counts(&machine, 0, None, 2), (Some(1), vec![2, 3], true));
    assert_eq!(counts(&machine, 4 * HOUR_MS, None, 9), (Some(3), vec![], false));
    assert_eq!(counts(&machine, HOUR_MS + 1, Some(HOUR_MS + 2), 9), (Some(1), vec![], false));

    machine.now_ms = 26 * HOUR_MS + HOUR_MS / 2;
    machine.deregister("n1", None, None);
    assert_eq!(counts(&machine, 0, None, 9), (Some(2), vec![3, 0, 0, 0], false));
    assert_eq!(read(&machine, NS, &everything()).kept_since_ms, 2 * HOUR_MS);
    assert_eq!(machine.state.vanished_services(NS, 26 * HOUR_MS), ["web".into()]);
    assert_eq!(machine.state.vanished_services(NS, 27 * HOUR_MS), []);
}

#[test]
fn largest_namespace_yields_and_a_deleted_one_leaves_nothing() {
    let mut machine = machine();
    let create = || {
        let settings = NamespaceSettingsV1 {
            name: "quiet".into(),
            description: "".into(),
            meta: Default::default(),
            appconfig_bytes_max: None,
            appconfig_file_bytes_max: None,
        };
        Command::NamespaceV1(Box::new(NamespaceCommandV1::Create(settings)))
    };
    let instance =
        |n: u64| register(node("n1", 0), vec![service(&format!("w{n}"), "web", &[])], vec![]);
    machine.run(create());
    run_as(&mut machine, "quiet", "", instance(0));
    for n in 0..1_000 {
        machine.now_ms += 1;
        run_as(&mut machine, NS, "", instance(n));
    }
    machine.state.verify().expect("within the limit");

    let (busy, quiet) = (read(&machine, NS, &everything()), read(&machine, "quiet", &everything()));
    assert_eq!((quiet.entries.len(), quiet.kept_since_ms), (1, 0));
    let web = read(&machine, NS, &of_service("web"));
    assert_eq!(web.kept_since_ms + 1, busy.entries[0].event.wall_ms);
    assert!((200..400).contains(&busy.entries.len()), "{}", busy.entries.len());

    machine.run(Command::NamespaceV1(Box::new(NamespaceCommandV1::Delete("quiet".into()))));
    machine.run(create());
    assert_eq!(read(&machine, "quiet", &everything()).entries, []);
}

#[test]
fn flapping_service_yields_first_and_leaves_a_gap() {
    let mut machine = machine();
    let instances = vec![service("o1", "orders", &[]), service("w1", "Web", &[])];
    machine.register(node("n1", 0), instances, vec![]);
    set_check(&mut machine, "http", "o1", Status::Critical, "503");
    let mut restarted = machine.clone();
    for (n, status) in [Status::Critical, Status::Passing].into_iter().cycle().take(600).enumerate()
    {
        for machine in [&mut machine, &mut restarted] {
            machine.now_ms += 1;
            let flap = register(node("n1", 0), vec![], vec![check("n1", "tcp", status, "w1")]);
            run_as(machine, NS, "", flap);
        }
        if n % 97 == 0 {
            restarted.reload();
        }
    }
    assert!(dump(&machine.state).eq(dump(&restarted.state)));

    let [orders, web] = ["orders", "WEB"].map(|name| read(&machine, NS, &of_service(name)));
    assert_eq!(lines(&orders), ["registered: port 80 = 1", "critical: 503 (check: http) = 0"]);
    assert_eq!(orders.kept_since_ms, 0);
    assert_eq!(web.kept_since_ms + 1, web.entries[0].event.wall_ms);

    let gap =
        TimelineGap { service: "Web".into(), is_prefix: false, kept_since_ms: web.kept_since_ms };
    assert_eq!(machine.state.timeline_gaps(NS, &|_, _| true), [gap]);
    assert_eq!(machine.state.timeline_gaps(NS, &|_, name| name != b"Web"), []);
}

#[test]
fn check_that_fails_from_the_start_has_its_first_output() {
    let mut machine = machine();
    let failing = |instance: &str, output: &str| CheckV1 {
        output: output.into(),
        ..check("n1", instance, Status::Critical, instance)
    };
    machine.register(node("n1", 0), vec![service("w1", "web", &[])], vec![failing("w1", "503")]);
    machine.register(node("n1", 0), vec![service("w2", "web", &[])], vec![failing("w2", "")]);
    for output in ["timeout", "refused"] {
        machine.register(node("n1", 0), vec![], vec![failing("w2", output)]);
    }

    assert_eq!(
        lines(&read(&machine, NS, &of_service("web"))),
        [
            "registered: port 80; status: critical = 0",
            "critical: 503 (check: w1) = 0",
            "registered: port 80; status: critical = 0",
            "critical: timeout (check: w2) = 0",
        ]
    );
}

#[test]
fn wrong_clock_drops_no_event_and_hides_none() {
    const START_MS: u64 = 500 * HOUR_MS;
    let instance = |id: &str| register(node("n1", 0), vec![service(id, "web", &[])], vec![]);

    for wrong_ms in [START_MS + 216 * HOUR_MS, START_MS - 216 * HOUR_MS] {
        let mut machine = Machine { now_ms: START_MS, ..machine() };
        machine.run(instance("w1"));
        machine.run_at(wrong_ms, instance("w2"));
        machine.run(instance("w3"));

        let recent = TimelineRead { since_ms: START_MS, until_ms: Some(START_MS), ..everything() };
        let times =
            Vec::from_iter(read(&machine, NS, &recent).entries.iter().map(|it| it.event.wall_ms));
        assert_eq!(times, [START_MS; 3]);

        machine.now_ms += 25 * HOUR_MS;
        machine.run(instance("w4"));
        assert_eq!(read(&machine, NS, &everything()).entries.len(), 1);
    }
}

#[test]
fn restore_is_an_event_and_keeps_the_earlier_ones() {
    let mut machine = machine();
    let archive = pieces(&Machine { state: machine.state.for_archive(), ..machine.clone() }, 4_000);
    machine.register(node("n1", 0), vec![service("w", "web", &[])], vec![]);

    let commit = Command::RestoreCommitV1(commit(&archive));
    machine.run_all(archive.into_iter().map(Command::RestoreChunkV1).chain([commit]).collect());
    let found = lines(&read(&machine, NS, &of_service("web")));
    assert_eq!(found, ["registered: port 80", "a snapshot was restored = 0"]);
}

fn healthy(machine: &Machine, service: &str) -> u32 {
    let Body::Instances(all) = machine.ask(&health(service)).body else { panic!("no instances") };
    all.iter().filter(|it| HealthV1::of(it.checks.iter().map(|it| &**it)).is_healthy()).count()
        as u32
}

proptest! {
    #[test]
    fn counts_in_the_timeline_are_those_that_the_catalog_had(
        commands in prop::collection::vec(command(), 1..40),
    ) {
        const SERVICES: [&str; 3] = ["web", "db", "api"];
        let mut machine = machine();
        let mut past = vec![(machine.index, [0; 3])];
        for command in commands {
            machine.run(command);
            past.push((machine.index, SERVICES.map(|name| healthy(&machine, name))));
        }
        let mut loader = SnapshotLoader::new();
        dump(&machine.state).for_each(|block| loader.push(&block).expect("a block"));
        machine.state = loader.finish().expect("a state");

        for (position, name) in SERVICES.into_iter().enumerate() {
            let found = read(&machine, NS, &of_service(name));
            for (index, counts) in &past {
                let last = found.entries.iter().rfind(|entry| entry.event.index.0 <= *index);
                let told = last.map_or(found.healthy_before, |entry| entry.healthy);
                prop_assert_eq!(told, Some(counts[position]), "{} at {}: {:#?}", name, index, found);
            }
        }
    }
}
