//! Tests of the index and content of catalog reads.

use model::Name;
use model::row::{NameMap, NodeV1, ServiceV1, Status};
use model::rpc::{AddressOwner, Body, CheckStateFilter, Op};

use super::fixture::{Machine, NS, check, connect, health, node, proxy, service};

fn service_nodes(name: &str, tags: &[&str]) -> Op {
    let tags = tags.iter().map(|tag| Name::from(*tag)).collect();
    Op::ServiceNodes { service: name.into(), tags, meta: NameMap::new(), connect: false }
}

/// Every registration wakes the blocking reads of the list of services. All of these reads must
/// share one list, which is only created again after a name or tag was added or removed.
#[test]
fn the_list_of_services_is_reused_until_a_name_or_tag_changes() {
    let mut machine = Machine::default();
    let list = |machine: &Machine| machine.state.space(NS).services.names_and_tags().as_ptr();
    let web = |id: &str, tags: &[&str]| vec![service(id, "web", tags)];
    machine.register(node("a", 1), web("w1", &["v1"]), vec![]);
    let first = list(&machine);
    let index = machine.index_of(&services());
    machine.register(node("a", 1), web("w2", &["v1"]), vec![]);
    machine.register(
        node("a", 1),
        vec![ServiceV1 { port: 1, ..web("w2", &["v1"])[0].clone() }],
        vec![],
    );
    assert_eq!(list(&machine), first);
    assert!(machine.index_of(&services()) > index, "the index rises as before");
    machine.register(node("a", 1), web("w2", &["v2"]), vec![]);
    let Body::Services(found) = machine.ask(&services()).body else { panic!("services") };
    assert_eq!(found, [("web".into(), vec!["v1".into(), "v2".into()])]);
    machine.deregister("a", Some("w1"), None);
    let Body::Services(found) = machine.ask(&services()).body else { panic!("services") };
    assert_eq!(found, [("web".into(), vec!["v2".into()])]);
}

/// Looks up the owner of an address and compares the result with a search through all rows.
#[test]
fn an_address_leads_to_its_node_or_else_to_its_service() {
    let mut machine = Machine::default();
    let owner = |machine: &Machine, address: &str| {
        let address = address.parse().expect("an address");
        match machine.ask(&Op::AddressOwner { address }).body {
            Body::AddressOwner(owner) => owner,
            other => panic!("{other:?}"),
        }
    };
    let at = |address: &str, row: ServiceV1| ServiceV1 { address: address.into(), ..row };
    let node_at = |address: &str, row: NodeV1| NodeV1 { address: address.into(), ..row };
    let services = vec![
        at("10.0.0.9", service("s2", "db", &[])),
        at("10.0.0.1", service("s1", "Web", &[])),
        at("fe80:0::1", service("s3", "six", &[])),
        at("db.example", service("s4", "named", &[])),
    ];
    machine.register(node_at("10.0.0.1", node("B", 2)), services, vec![]);
    machine.register(node_at("::ffff:10.0.0.1", node("a", 1)), vec![], vec![]);
    let [node_a, node_b] = ["a", "B"].map(|name| Some(AddressOwner::Node(name.into())));
    let service = |name: &str| Some(AddressOwner::Service(name.into()));
    assert_eq!(owner(&machine, "10.0.0.1"), node_a);
    assert_eq!(owner(&machine, "::ffff:10.0.0.9"), service("db"));
    assert_eq!(owner(&machine, "fe80::1"), service("six"));
    assert_eq!(owner(&machine, "10.0.0.2"), None);
    machine.deregister("a", None, None);
    assert_eq!(owner(&machine, "10.0.0.1"), node_b);
    machine.register(node_at("10.0.0.2", node("B", 2)), vec![], vec![]);
    assert_eq!(owner(&machine, "10.0.0.1"), service("Web"));
    assert_eq!(owner(&machine, "10.0.0.2"), node_b);
    machine.deregister("b", None, None);
    for address in ["10.0.0.1", "10.0.0.2", "10.0.0.9", "fe80::1"] {
        assert_eq!(owner(&machine, address), None);
    }
}

#[test]
fn an_address_leads_to_a_failed_node_only_if_nothing_else_has_it() {
    let mut machine = Machine::default();
    let address = [10, 0, 0, 1].into();
    let owner = |machine: &Machine| machine.ask(&Op::AddressOwner { address }).body;
    let register = |machine: &mut Machine, name: &str, id, status| {
        let row = NodeV1 { address: "10.0.0.1".into(), ..node(name, id) };
        machine.register(row, vec![], vec![check(name, "serfHealth", status, "")]);
    };
    let [old, new] =
        ["ip-1", "new-1"].map(|it| Body::AddressOwner(Some(AddressOwner::Node(it.into()))));

    register(&mut machine, "ip-1", 1, Status::Critical);
    assert_eq!(owner(&machine), old);
    register(&mut machine, "new-1", 2, Status::Passing);
    assert_eq!(owner(&machine), new);
    register(&mut machine, "new-1", 2, Status::Critical);
    assert_eq!(owner(&machine), old);

    let pod = ServiceV1 { address: "10.0.0.1".into(), ..service("pod", "web", &[]) };
    machine.register(NodeV1 { address: "10.0.0.2".into(), ..node("other", 3) }, vec![pod], vec![]);
    assert_eq!(owner(&machine), Body::AddressOwner(Some(AddressOwner::Service("web".into()))));
}

fn nodes() -> Op {
    Op::Nodes { meta: NameMap::new() }
}

fn services() -> Op {
    Op::Services { meta: NameMap::new() }
}

fn node_services(name: &str) -> Op {
    Op::NodeServices { node: name.into() }
}

fn state(status: Option<Status>) -> Op {
    Op::HealthState { state: status.map(CheckStateFilter::Only), meta: NameMap::new() }
}

/// Returns the names of the reads whose index was raised by the last log entry.
fn moved(machine: &Machine, reads: &[(&'static str, Op)]) -> Vec<&'static str> {
    let at = machine.index;
    reads.iter().filter(|(_, op)| machine.index_of(op) == at).map(|(name, _)| *name).collect()
}

#[test]
fn each_change_raises_only_the_indexes_of_affected_reads() {
    let reads = [
        ("nodes", nodes()),
        ("services", services()),
        ("node n1", node_services("n1")),
        ("node n2", node_services("n2")),
        ("web", health("web")),
        ("web list", service_nodes("web", &[])),
        ("db", health("db")),
        ("none", health("none")),
        ("checks", state(None)),
    ];
    let mut machine = Machine::at(10);
    type Step = fn(&mut Machine);
    let steps: &[(&str, Step, &[&str])] = &[
        (
            "first node: nothing was ever extinct, so a missing service reports the tables",
            |m| drop(m.register(node("n1", 1), vec![], vec![])),
            &["nodes", "node n1", "web", "web list", "db", "none"],
        ),
        (
            "web on n1",
            |m| drop(m.register(node("n1", 1), vec![service("w1", "web", &[])], vec![])),
            &["nodes", "services", "node n1", "web", "web list", "db", "none"],
        ),
        (
            "a second node",
            |m| drop(m.register(node("n2", 2), vec![service("d1", "db", &[])], vec![])),
            &["nodes", "services", "node n2", "db", "none"],
        ),
        (
            "a check of the node moves its services",
            |m| {
                let checks = vec![check("", "serfHealth", Status::Passing, "")];
                drop(m.register(node("n1", 1), vec![], checks));
            },
            &["web", "web list", "none", "checks"],
        ),
        (
            "a check of the instance",
            |m| {
                let checks = vec![check("", "c", Status::Passing, "d1")];
                drop(m.register(node("n2", 2), vec![], checks));
            },
            &["db", "none", "checks"],
        ),
        (
            "the node's address moves its services",
            |m| {
                let moved = NodeV1 { address: "10.9.9.9".into(), ..node("n2", 2) };
                drop(m.register(moved, vec![], vec![]));
            },
            &["nodes", "node n2", "db", "none"],
        ),
        (
            "the last instance goes: extinction, which missing services report from now on",
            |m| m.deregister("n2", Some("d1"), None),
            &["nodes", "services", "node n2", "db", "none", "checks"],
        ),
        (
            "an unrelated registration leaves a missing service alone",
            |m| drop(m.register(node("n1", 1), vec![service("w2", "web", &["x"])], vec![])),
            &["nodes", "services", "node n1", "web", "web list"],
        ),
        (
            "one of two instances goes",
            |m| m.deregister("n1", Some("w2"), None),
            &["nodes", "services", "node n1", "web", "web list"],
        ),
        (
            "the end of a node's check shows in the list of services",
            |m| m.deregister("n1", None, Some("serfHealth")),
            &["services", "web", "web list", "checks"],
        ),
        (
            "renaming an instance's service is an extinction of the old name",
            |m| drop(m.register(node("n1", 1), vec![service("w1", "api", &[])], vec![])),
            &["nodes", "services", "node n1", "web", "web list", "db", "none"],
        ),
        ("the node goes", |m| m.deregister("n2", None, None), &["nodes", "node n2"]),
        ("nothing", |m| m.deregister("n2", None, None), &[]),
    ];
    for (what, step, wanted) in steps {
        step(&mut machine);
        assert_eq!(moved(&machine, &reads), *wanted, "{what}");
    }
}

#[test]
fn health_and_list_of_a_service_that_never_existed_have_different_indexes() {
    let mut machine = Machine::default();
    machine.register(node("n1", 1), vec![], vec![check("", "c", Status::Passing, "")]);
    machine.register(node("n1", 1), vec![], vec![check("", "c", Status::Warning, "")]);
    assert_eq!(machine.index_of(&health("none")), 2);
    assert_eq!(machine.index_of(&service_nodes("none", &[])), 1);
    assert_eq!(Machine::default().index_of(&health("none")), 1, "never 0");
}

#[test]
fn answers_are_ordered_folded_and_narrowed() {
    let mut machine = Machine::default();
    let zone =
        |n: NodeV1, zone: &str| NodeV1 { meta: Some([("zone".into(), zone.into())].into()), ..n };
    machine.register(zone(node("b", 2), "east"), vec![service("w", "Web", &["V1", "x"])], vec![]);
    machine.register(
        zone(node("A", 1), "west"),
        vec![service("w2", "web", &["v1"]), service("w1", "web", &["v2", "v1"])],
        vec![
            check("", "zz-node", Status::Passing, ""),
            check("", "c1", Status::Critical, "w1"),
            check("", "c2", Status::Warning, "w2"),
        ],
    );
    assert_eq!(machine.instances(&health("WEB")), ["A/w1", "A/w2", "b/w"]);
    assert_eq!(machine.instances(&service_nodes("web", &["v1", "X"])), ["b/w"]);
    assert_eq!(machine.instances(&service_nodes("web", &["v1"])).len(), 3);
    assert_eq!(machine.instances(&service_nodes("web", &[""])), [""; 0]);
    let west: NameMap = [("zone".into(), "west".into())].into();
    let narrowed = Op::HealthService {
        service: "web".into(),
        tags: vec!["v2".into()],
        meta: west.clone(),
        connect: false,
    };
    assert_eq!(machine.instances(&narrowed), ["A/w1"]);
    assert_eq!(
        machine.instances(&Op::AllInstances { meta: NameMap::new() }),
        ["A/w1", "A/w2", "b/w"]
    );
    let Body::Services(found) = machine.ask(&Op::Services { meta: west.clone() }).body else {
        panic!("services")
    };
    assert_eq!(found, [("web".into(), vec!["v1".into(), "v2".into()])]);
    let Body::Nodes(found) = machine.ask(&nodes()).body else { panic!("nodes") };
    assert_eq!(found.iter().map(|row| &*row.name).collect::<Vec<_>>(), ["A", "b"]);

    let Body::Instances(found) = machine.ask(&health("web")).body else { panic!("instances") };
    let checks: Vec<&str> = found[0].checks.iter().map(|row| &*row.id).collect();
    assert_eq!(checks, ["zz-node", "c1"], "the node's first, none of a neighbour");
    let checks = |op: Op| match machine.ask(&op).body {
        Body::Checks(rows) => rows.iter().map(|row| row.id.to_string()).collect::<Vec<_>>(),
        other => panic!("{other:?}"),
    };
    assert_eq!(checks(Op::HealthNode { node: "a".into() }), ["c1", "c2", "zz-node"]);
    let of = |meta| Op::HealthChecks { service: "WEB".into(), meta };
    assert_eq!(checks(of(NameMap::new())), ["c1", "c2"]);
    assert_eq!(checks(of(west.clone())), ["c1", "c2"]);
    assert_eq!(checks(of([("zone".into(), "east".into())].into())), [""; 0]);
    assert_eq!(checks(state(None)), ["c1", "c2", "zz-node"]);
    assert_eq!(checks(state(Some(Status::Warning))), ["c2"]);
    let nothing = Op::HealthState { state: Some(CheckStateFilter::Nothing), meta: NameMap::new() };
    assert_eq!(checks(nothing), [""; 0]);
}

#[test]
fn mesh_reads_find_proxies_and_native_instances() {
    let mut machine = Machine::default();
    let native = ServiceV1 { connect_native: true, ..service("n", "web", &[]) };
    machine.register(
        node("n1", 1),
        vec![service("w", "web", &[]), native, proxy("p", "web-proxy", "WEB"), proxy("q", "q", "")],
        vec![],
    ); // index 1
    assert_eq!(machine.instances(&connect("web")), ["n1/n", "n1/p"]);
    assert_eq!(machine.index_of(&connect("web")), 1);
    machine.register(node("n1", 1), vec![service("db", "db", &[])], vec![]); // index 2
    assert_eq!(machine.index_of(&connect("web")), 1);
    machine.register(node("n1", 1), vec![], vec![check("", "c", Status::Critical, "p")]); // index 3
    assert_eq!(machine.index_of(&connect("web")), 3);
    machine.register(node("n1", 1), vec![proxy("p", "web-proxy", "db")], vec![]); // index 4
    assert_eq!(machine.instances(&connect("web")), ["n1/n"]);
    assert_eq!(machine.index_of(&connect("web")), 4, "an instance turned away");
    assert_eq!(machine.instances(&connect("db")), ["n1/p"]);
    machine.deregister("n1", Some("n"), None); // index 5
    assert_eq!(machine.index_of(&connect("web")), 5, "the last one went");
    machine.register(node("n1", 1), vec![service("x", "x", &[])], vec![]); // index 6
    assert_eq!(machine.index_of(&connect("web")), 5);
}

#[test]
fn an_invalid_proxy_definition_serves_no_service() {
    let mut machine = Machine::default();
    for json in ["", "[]", "{\"DestinationServiceName\":7}", "{}"] {
        let broken = ServiceV1 { proxy_json: Some(json.into()), ..proxy("p", "web-proxy", "web") };
        machine.register(node("n1", 1), vec![broken], vec![]);
        assert_eq!(machine.instances(&connect("web")), [""; 0], "{json}");
    }
}
