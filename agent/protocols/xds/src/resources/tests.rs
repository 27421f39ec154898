//! The translation of instances and rules.

use std::sync::Arc;

use cluster::traffic::ServiceRouter;
use model::catalog::protection::HealthyThreshold;
use model::instance::CatalogInstance;
use model::row::{
    CheckV1, NODE_MAINTENANCE, NodeV1, ServiceAddressV1, ServiceV1, Status, WeightsV1,
};
use model::rpc::Instance;
use model::traffic::document;
use model::{LogIndex, Name};
use prost::Message as _;
use serde_json::{Value, json};

use super::names::ClusterRole;
use super::{ResourceName, RoutePlan, ServiceSnapshot, routes_by_host};
use crate::caller::CallerTraits;
use crate::caller::ClientProgram::{self, Envoy, Grpc, GrpcJava};
use crate::messages::{
    EndpointList, Expression, HeaderCondition, ListedEndpoint, LocalityEndpoints, RouteTable,
    header_condition, text_condition,
};

/// Reads an instance such as `10.0.0.1 zone=a weight=3 down`.
fn instance(text: &str) -> CatalogInstance {
    let mut words = text.split(' ');
    let address = words.next().unwrap_or_default().into();
    let (mut meta, mut checks, mut weight) = (Vec::new(), Vec::new(), 1);
    let mut tagged = Vec::new();
    for word in words {
        let failing =
            |id: &str| CheckV1 { id: id.into(), status: Status::Critical, ..<_>::default() };
        match word.split_once('=') {
            Some(("lan_ipv6", ip)) => {
                tagged.push(("lan_ipv6".into(), ServiceAddressV1 { address: ip.into(), port: 0 }));
            }
            Some(("weight", number)) => weight = number.parse().expect("a number"),
            Some(("output", text)) => checks.push(Arc::new(CheckV1 {
                output: text.into(),
                status: Status::Passing,
                ..<_>::default()
            })),
            Some((key, value)) => meta.push((Name::from(key), Name::from(value))),
            None if word == "down" => checks.push(Arc::new(failing("alive"))),
            None => checks.push(Arc::new(failing(NODE_MAINTENANCE))),
        }
    }
    let service = ServiceV1 {
        name: "web".into(),
        address,
        port: 80,
        tagged_addresses: tagged.into_iter().collect(),
        meta: Some(meta.into_iter().collect()),
        weights: WeightsV1 { passing: weight, warning: weight },
        ..ServiceV1::default()
    };
    let node = Arc::new(NodeV1::default());
    CatalogInstance { rows: Instance { node, service: Arc::new(service), checks }, details: None }
}

/// Returns a service with these rules, which have this index. `null` stands for no rules.
pub(crate) fn snapshot(instances: &[&str], rules: &Value, index: u64) -> ServiceSnapshot {
    let instances: Vec<_> = instances.iter().map(|text| instance(text)).collect();
    let mut router = ServiceRouter::default();
    if !rules.is_null() {
        let mut rules = document::parse("web", rules).expect("valid rules");
        rules.modify_index = LogIndex(index);
        router = ServiceRouter::fake(rules);
    }
    ServiceSnapshot::new(&instances, router, HealthyThreshold::OFF)
}

fn labels(text: &str) -> Vec<(Name, Name)> {
    let pairs = text.split(' ').filter_map(|pair| pair.split_once('='));
    pairs.map(|(key, value)| (key.into(), value.into())).collect()
}

fn localities(snapshot: &ServiceSnapshot, cluster: &str, caller: &str) -> Vec<String> {
    localities_for(Envoy, snapshot, cluster, caller)
}

/// Describes each locality as `PRIORITY PERCENT: ADDRESSES`, with the last part of each address, and its
/// port unless that is 80.
fn localities_for(
    program: ClientProgram,
    snapshot: &ServiceSnapshot,
    cluster: &str,
    caller: &str,
) -> Vec<String> {
    let caller = CallerTraits { labels: labels(caller), program };
    let bytes = snapshot.endpoints(&cluster.into(), &caller).bytes;
    let endpoint = |it: &ListedEndpoint| {
        let socket = it.endpoint.clone().and_then(|it| it.address?.socket).expect("an address");
        let state = ["?", "", ":down", ":out"][it.state as usize];
        let port = if socket.port == 80 { String::new() } else { format!(":{}", socket.port) };
        let additional = it.endpoint.iter().flat_map(|it| &it.additional);
        let seconds = additional.flat_map(|it| it.address.clone()?.socket);
        let second: String = seconds.map(|it| format!("+[{}]:{}", it.ip, it.port)).collect();
        format!(" {}{port}{second}{state}", socket.ip.trim_start_matches("10.0.0."))
    };
    let locality = |it: &LocalityEndpoints| {
        let endpoints: String = it.endpoints.iter().map(endpoint).collect();
        format!("{} {}%:{endpoints}", it.priority, it.weight.unwrap_or(0) / 10_000)
    };
    EndpointList::decode(bytes).expect("a list").localities.iter().map(locality).collect()
}

#[test]
fn instances_with_the_same_share_form_a_locality() {
    let all =
        ["10.0.0.1", "10.0.0.2", "10.0.0.3 weight=8", "10.0.0.4 down", "10.0.0.5 maintenance"];
    let found = localities(&snapshot(&all, &Value::Null, 0), "web", "");
    assert_eq!(found, ["0 20%: 1 2", "0 80%: 3", "1 0%: 4:down 5:out"]);
}

#[test]
fn lists_have_nothing_that_clients_would_reject() {
    let all = ["web.example", "10.0.0.1 down", "10.0.0.1", "10.0.0.1", "10.0.0.2 weight=0", "::1"];
    assert_eq!(localities(&snapshot(&all, &Value::Null, 0), "web", ""), ["0 100%: 1 ::1"]);
}

#[test]
fn second_family_is_an_additional_address_unless_the_list_has_it() {
    let all = [
        "10.0.0.1 lan_ipv6=fd00::1 gRPC_port=90",
        "10.0.0.2 lan_ipv6=fd00::2",
        "10.0.0.3 lan_ipv6=fd00::2",
        "10.0.0.4 lan_ipv6=fd00::4",
        "[FD00:0::4]",
    ];
    let found = localities_for(Grpc, &snapshot(&all, &Value::Null, 0), "web", "");
    assert_eq!(found, ["0 100%: 1:90+[fd00::1]:90 2+[fd00::2]:80 3 4 fd00::4"]);
}

#[test]
fn only_grpc_gets_the_port_in_the_metadata() {
    let all = [
        "10.0.0.1 gRPC_port=90 gRPC.port=91",
        "10.0.0.1 gRPC.port=92",
        "10.0.0.1 gRPC_port=92",
        "10.0.0.2 gRPC_port=-1",
        "10.0.0.3 gRPC_port=0",
        "10.0.0.4 gRPC_port=65536",
    ];
    let service = snapshot(&all, &Value::Null, 0);

    assert_eq!(localities_for(Envoy, &service, "web", ""), ["0 100%: 1 2 3 4"]);
    for program in [Grpc, GrpcJava] {
        assert_eq!(localities_for(program, &service, "web", ""), ["0 100%: 1:90 1:92 2 3 4"]);
    }
}

#[test]
fn only_java_gets_a_closed_address_if_no_instance_is_usable() {
    let service = snapshot(&["10.0.0.1 down"], &Value::Null, 0);
    assert_eq!(localities_for(Grpc, &service, "web", ""), ["0 0%: 1:down"]);
    assert_eq!(
        localities_for(GrpcJava, &service, "web", ""),
        ["0 0%: 127.0.0.1:0", "1 0%: 1:down"]
    );
}

#[test]
fn snapshots_differ_only_by_what_clients_or_rules_read() {
    let rules = json!({"Routes": [{"Name": "r", "To": [{"Meta": {"v": "1"}}]}], "Nearby": {}});
    let old = snapshot(&["10.0.0.1"], &rules, 1);
    let is_same = |word| old.is_same(&snapshot(&[&format!("10.0.0.1 {word}")], &rules, 1));

    for word in ["output=new", "build=7"] {
        assert!(is_same(word), "{word}");
    }
    for word in ["v=1", "zone=a", "gRPC_port=90", "weight=2", "down", "maintenance"] {
        assert!(!is_same(word), "{word}");
    }
}

#[test]
fn further_priorities_have_what_routing_would_choose_next() {
    let all = [
        "10.0.0.1 v=1 zone=a region=eu",
        "10.0.0.2 v=2 zone=b region=eu",
        "10.0.0.3 v=1 zone=b region=eu",
        "10.0.0.4 v=1 zone=a region=us",
        "10.0.0.5 v=3 zone=a region=eu",
        "10.0.0.6 v=4 zone=a region=eu",
    ];
    let group = |v: &str, weight: u32, priority: u32| json!({"Meta": {"v": v}, "Weight": weight, "Priority": priority});
    let to = [group("1", 95, 0), group("2", 5, 0), group("3", 1, 1)];
    let expected = ["0 95%: 1", "0 5%: 2", "1 100%: 3", "2 100%: 4", "3 100%: 5", "4 100%: 6"];
    for (is_strict, count) in [(false, 6), (true, 5)] {
        let rules = json!({"Routes": [{"Name": "r", "To": to, "Strict": is_strict}], "Nearby": {}});
        let found = localities(&snapshot(&all, &rules, 1), "web", "zone=a region=eu");
        assert_eq!(found, expected[..count]);
    }
}

#[test]
fn the_name_of_a_cluster_selects_its_route() {
    let route =
        json!({"Name": "r", "When": {"user": "ann"}, "To": [{"Meta": {"v": "2"}}], "Strict": true});
    let service = snapshot(&["10.0.0.1", "10.0.0.2 v=2"], &json!({"Routes": [route]}), 1);
    for (cluster, caller, wanted) in [
        ("web", "", "0 100%: 1 2"),
        ("web", "user=ann", "0 100%: 2"),
        ("web~r", "", "0 100%: 2"),
        ("web~r+breaker", "", "0 100%: 2"),
        ("web~*", "user=ann", "0 100%: 1 2"),
        ("web~deleted", "user=ann", "0 100%: 2"),
    ] {
        assert_eq!(localities(&service, cluster, caller), [wanted], "{cluster} for {caller}");
    }
    for service in ["web", "a~b", "~all", "a~", "a+breaker", "a~+breaker"] {
        for role in [ClusterRole::Plain, ClusterRole::Breaker, ClusterRole::Aggregate] {
            let name = ResourceName { service, route: "", role };
            assert_eq!(ResourceName::parse(&name.to_name()), name);
        }
    }
}

/// Decides as the strictest client of a kind does.
fn is_met(program: ClientProgram, condition: &HeaderCondition, headers: &[(Name, Name)]) -> bool {
    let value = headers.iter().find(|(key, _)| **key == *condition.name).map(|(_, value)| &**value);
    let matches = |it: &Expression| {
        let whole = regex::Regex::new(&format!("^{}$", it.text)).expect("valid");
        value.is_some_and(|value| whole.is_match(value))
    };

    match (condition.test.as_ref().expect("a test"), program) {
        (header_condition::Test::IsPresent(_), _) => value.is_some() != condition.is_inverted,
        (header_condition::Test::Exact(exact), Grpc) => value == Some(exact.as_str()),
        (header_condition::Test::Expression(it), Grpc) => matches(it),
        (header_condition::Test::Text(text), Envoy) => match text.test.as_ref().expect("a test") {
            text_condition::Test::Exact(exact) => value == Some(exact.as_str()),
            text_condition::Test::Expression(it) => matches(it),
        },
        (test, _) => panic!("{program:?} must not get {test:?}"),
    }
}

proptest::proptest! {
    #[test]
    fn a_call_gets_the_route_that_its_headers_would_select_as_labels(
        conditions in proptest::collection::btree_set(
            proptest::collection::btree_map("[abc]", proptest::collection::vec("x|y|\\.", 1..3), 1..4),
            1..5,
        ),
        own in "([abc]=[xyz.] ){0,3}",
        headers in "(a=[xyz.]{1,2} )?(b=[xyz.] )?(c=[xyz.] )?",
        program in proptest::sample::select(vec![Envoy, Grpc]),
    ) {
        let routes = conditions.iter().enumerate();
        let routes = routes.map(|(at, when)| json!({"Name": format!("r{at}"), "When": when, "To": [{}]}));
        let Ok(rules) = document::parse("web", &json!({"Routes": Vec::from_iter(routes)})) else {
            return Ok(());
        };
        let (router, own, headers) = (ServiceRouter::fake(rules), labels(&own), labels(&headers));
        let caller = CallerTraits { labels: own.clone(), program };
        let table = RouteTable::decode(RoutePlan::new("web", &router, &caller).routes("web").bytes)?;
        let route = table.hosts[0].routes.iter().find(|route| {
            route.condition.iter().flat_map(|it| &it.headers).all(|it| is_met(program, it, &headers))
        });
        let cluster = &route.and_then(|it| it.action.as_ref()).expect("a route").cluster;
        let chosen = match ResourceName::parse(cluster).route {
            "" => router.choose(&own).route,
            name => name.strip_prefix('r').and_then(|position| position.parse().ok()),
        };
        proptest::prop_assert_eq!(chosen, router.choose(&[own, headers].concat()).route);
    }
}

#[test]
fn envoy_gets_each_host_name_once_and_no_name_that_it_would_reject() {
    let names = ["Web", "web", "group@@web", "*", "db.v2"].map(Name::from);
    let caller = CallerTraits::default();
    let plans =
        names.each_ref().map(|name| RoutePlan::new(name, &ServiceRouter::default(), &caller));
    let table = RouteTable::decode(routes_by_host(names.iter().zip(&plans)).bytes).expect("routes");
    let domains: Vec<String> = table.hosts.into_iter().flat_map(|host| host.domains).collect();
    assert_eq!(domains, ["web", "db.v2"]);
}

#[test]
fn envoy_repeats_a_call_at_another_instance() {
    let name = Name::from("web");
    let plan = RoutePlan::new(&name, &ServiceRouter::default(), &CallerTraits::default());
    let table =
        RouteTable::decode(routes_by_host([(&name, &plan)].into_iter()).bytes).expect("routes");

    let retries = table.hosts[0].retries.as_ref().expect("retries");
    assert_eq!(retries.endpoint_filters[0].name, "envoy.retry_host_predicates.previous_hosts");
    assert!(retries.picks_max > 1);
}

#[test]
fn envoy_stays_with_a_priority_while_one_of_a_thousand_instances_is_usable() {
    let caller = CallerTraits { labels: Vec::new(), program: Envoy };
    let bytes = snapshot(&["10.0.0.1"], &Value::Null, 0).endpoints(&"web".into(), &caller).bytes;

    let policy = EndpointList::decode(bytes).expect("a list").policy.expect("a policy");
    assert!(policy.overprovisioning >= Some(100 * 1_000), "{policy:?}");
}
