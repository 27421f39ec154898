//! Feeds objects in the API server's form to the store, and checks what it makes of them.

use std::collections::BTreeSet;

use k8s_openapi::api::core::v1::Service;
use k8s_openapi::api::discovery::v1::EndpointSlice;
use model::Name;
use model::row::InstanceStatusV1;
use proptest::prelude::*;
use serde_json::{Value, from_value, json};

use super::export::{self, ServiceExport, SliceWrite};
use super::import::ImportSettings;
use super::objects::{ObjectKey, SliceRecord, node_address};
use super::store::ObjectStore;
use super::watch::ClusterEvent;
use crate::services::record::{CopyMark, Instance, ServiceChange};

fn store(change: impl FnOnce(&mut ImportSettings)) -> ObjectStore {
    let mut settings =
        ImportSettings { home: "home".into(), namespaces: None, merges: false, is_external: false };
    change(&mut settings);
    ObjectStore::new(settings, false)
}

fn key(path: &str) -> ObjectKey {
    let (namespace, name) = path.split_once('/').unwrap_or(("home", path));
    ObjectKey { namespace: namespace.into(), name: name.into() }
}

fn service(path: &str, object: Value) -> ClusterEvent {
    let object: Service = from_value(object).expect("a Service");
    ClusterEvent::Service(key(path), Some(object.into()))
}

/// Returns a Service with the ports `http` and `admin`, and these annotations for the import.
fn web(annotations: &[(&str, &str)]) -> Value {
    let annotations =
        annotations.iter().map(|(k, v)| (format!("consul.hashicorp.com/service-{k}"), *v));
    let ports = json!([
        {"name": "http", "port": 80, "nodePort": 30080},
        {"name": "admin", "port": 81, "nodePort": 30081},
    ]);
    json!({
        "metadata": {"annotations": Value::from_iter(annotations)},
        "spec": {"selector": {"app": "web"}, "ipFamilies": ["IPv4", "IPv6"], "ports": ports},
    })
}

/// Returns a slice of the Service at `path`. An address with `!` is not ready.
fn slice(path: &str, name: &str, addresses: &[&str]) -> ClusterEvent {
    let endpoints = addresses.iter().map(|address| {
        let (ready, address) = (!address.contains('!'), address.trim_matches('!'));
        let node = format!("node-{}", address.len());
        json!({"addresses": [address], "conditions": {"ready": ready}, "nodeName": node, "zone": "a"})
    });
    let owner = key(path);
    let object = from_value(json!({
        "metadata": {"labels": {"kubernetes.io/service-name": owner.name}},
        "addressType": if addresses.concat().contains(':') { "IPv6" } else { "IPv4" },
        "ports": [{"name": "admin", "port": 8081}, {"name": "http", "port": 8080}],
        "endpoints": Value::from_iter(endpoints),
    }));
    let key = ObjectKey { name: name.into(), ..owner };
    ClusterEvent::Slice(key, SliceRecord::new(object.expect("a slice")))
}

fn instances(store: &ObjectStore, name: &str) -> Vec<Instance> {
    store.observe(name, true).instances.expect("known instances")
}

/// Returns the instances as `address:port`, with `!` after those that are down.
fn shown(store: &ObjectStore, name: &str) -> String {
    let health = |it: &Instance| if it.status == InstanceStatusV1::Up { "" } else { "!" };
    let all = instances(store, name);
    let all: Vec<_> =
        all.iter().map(|it| format!("{}:{}{}", it.address, it.port, health(it))).collect();
    all.join(" ")
}

fn names(names: &[&str]) -> BTreeSet<Name> {
    names.iter().map(|name| Name::from(*name)).collect()
}

#[test]
fn each_pod_is_one_instance_whichever_object_comes_first() {
    let mut store = store(|_| {});
    store.apply(slice("web", "one", &["10.0.0.1!", "10.0.0.2!"]));
    store.apply(slice("web", "two", &["10.0.0.1"]));
    store.apply(slice("web", "six", &["fd00::1"]));
    assert_eq!(shown(&store, "web"), "");
    store.apply(service("web", web(&[])));
    assert_eq!(shown(&store, "web"), "10.0.0.1:8080 10.0.0.2:8080!");
    assert_eq!(store.apply(slice("other", "two", &["10.0.0.1"])), names(&["other", "web"]));
    assert_eq!(shown(&store, "web"), "10.0.0.1:8080! 10.0.0.2:8080!");
    store.apply(ClusterEvent::Service(key("web"), None));
    assert_eq!(shown(&store, "web"), "");
    for name in ["one", "two", "six"] {
        store.apply(ClusterEvent::Slice(key(name), None));
    }
    assert_eq!(store.names(), names(&[]));
}

#[test]
fn annotations_describe_the_instances() {
    let mut store = store(|_| {});
    store.apply(slice("web", "one", &["10.0.0.1"]));
    let annotations = [
        ("name", "Shop"),
        ("port", "admin"),
        ("tags", r"a, b\,c,,k8s"),
        ("meta-v", "2"),
        ("weight", "7"),
    ];
    assert_eq!(store.apply(service("web", web(&annotations))), names(&["Shop", "web"]));
    let [shop] = &instances(&store, "Shop")[..] else { panic!("not one instance") };
    assert_eq!((shop.port, shop.weight, shop.tags.join("|")), (8081, 7, "k8s|a|b,c".to_owned()));
    assert_eq!(
        json!(shop.metadata),
        json!({"external-k8s-ns": "home", "port-admin": "8081", "port-http": "8080", "v": "2", "zone": "a"})
    );
    assert_eq!(store.apply(service("web", web(&[("port", "99")]))), names(&["Shop", "web"]));
    assert_eq!((shown(&store, "Shop"), shown(&store, "web")), ("".into(), "10.0.0.1:99".into()));
    for text in ["false", "no"] {
        store.apply(service("web", web(&[("sync", text)])));
        assert_eq!(shown(&store, "web"), "");
    }
}

#[test]
fn mistakes_are_reported_and_remove_nothing() {
    let mut renamed = web(&[]);
    renamed["spec"]["ports"][0]["name"] = "new".into();
    for (object, count, problem) in [
        (web(&[("weight", "0")]), Some(1), "service-weight must be from 1 to 65535"),
        (web(&[("tags", &"a,".repeat(49))]), Some(1), "only 48 tags"),
        (web(&[("port", "htp")]), None, "service-port is neither a number nor"),
        (renamed, None, "none of its endpoints has its port"),
    ] {
        let mut store = store(|_| {});
        store.apply(slice("web", "one", &["10.0.0.1"]));
        store.apply(service("web", object));
        let found = store.observe("web", true);
        assert_eq!(found.instances.map(|all| all.len()), count, "{problem}");
        assert!(matches!(&found.problems[..], [line] if line.contains(problem)), "{problem}");
        assert!(store.observe("web", false).problems.is_empty());
    }
}

#[test]
fn namespaces_are_merged_only_on_request() {
    let fill = |mut store: ObjectStore| {
        let all = [("web", ""), ("b-c/web", ""), ("c/web-b", ""), ("a/named", "WEB")];
        for (number, (path, name)) in all.into_iter().enumerate() {
            let mut object = web(&[("name", name)]);
            object["metadata"]["creationTimestamp"] =
                format!("2025-01-0{}T00:00:00Z", 9 - number).into();
            store.apply(service(path, object));
            store.apply(slice(path, "one", &[&format!("10.0.0.{number}")]));
        }
        store
    };
    let mut apart = fill(store(|_| {}));
    assert_eq!(shown(&apart, "web"), "10.0.0.0:8080");
    assert_eq!(shown(&apart, "web-b-c"), "10.0.0.2:8080", "the older one keeps the name");
    assert_eq!(
        apart.observe("web-b-c", true).problems,
        ["Service b-c/web: not imported, because the namespace c has the name web-b-c"]
    );
    assert_eq!(shown(&apart, "WEB"), "", "an annotation takes no name away");
    assert_eq!(apart.apply(ClusterEvent::Service(key("web"), None)), names(&["WEB", "web"]));
    assert_eq!(shown(&apart, "WEB"), "10.0.0.3:8080");

    assert_eq!(shown(&fill(store(|it| it.merges = true)), "web"), "10.0.0.0:8080 10.0.0.1:8080");
    let chosen = fill(store(|it| it.namespaces = Some(names(&["b-c"]))));
    assert_eq!(
        (shown(&chosen, "web"), shown(&chosen, "web-b-c")),
        ("".into(), "10.0.0.1:8080".into())
    );
}

#[test]
fn external_addresses_are_those_of_nodes_and_load_balancers() {
    let node = |name: &str, addresses: Value| {
        let object = from_value(json!({"status": {"addresses": addresses}})).expect("a node");
        ClusterEvent::Node(name.into(), node_address(object))
    };
    let internal = json!({"type": "InternalIP", "address": "192.168.0.1"});
    let mut store = store(|it| it.is_external = true);
    let mut object = web(&[]);
    store.apply(service("web", object.clone()));
    store.apply(slice("web", "one", &["10.0.0.1!", "10.0.0.2", "10.0.0.10!"]));
    assert_eq!(store.apply(node("node-8", json!([internal]))), names(&["web"]));
    assert_eq!(store.apply(node("node-8", json!([internal]))), names(&[]));
    store.apply(node("node-9", json!([internal, {"type": "ExternalIP", "address": "192.0.2.1"}])));
    assert_eq!(shown(&store, "web"), "");

    object["spec"]["type"] = "NodePort".into();
    store.apply(service("web", object.clone()));
    assert_eq!(shown(&store, "web"), "192.0.2.1:30080! 192.168.0.1:30080");

    object["spec"]["type"] = "LoadBalancer".into();
    object["status"] =
        json!({"loadBalancer": {"ingress": [{"ip": "192.0.2.7"}, {"hostname": "lb"}]}});
    store.apply(service("web", object));
    assert_eq!(shown(&store, "web"), "192.0.2.7:80 lb:80");
    store.apply(slice("web", "one", &["10.0.0.1!"]));
    assert_eq!(shown(&store, "web"), "192.0.2.7:80! lb:80!");
}

fn mark(owner: &str) -> CopyMark {
    CopyMark { owner: owner.into(), origin: "muster://dc1".into() }
}

fn copy(owner: &str, address: &str, port: u16) -> Result<Instance, String> {
    let original = Instance::new("id".into(), address.into(), port);
    export::stored_form(&Instance { mark: Some(mark(owner)), weight: 5, ..original })
}

fn change(owner: &str, put: Vec<Instance>) -> ServiceChange {
    ServiceChange { service: "db".into(), mark: mark(owner), put, remove: vec![], keep: vec![] }
}

/// Creates the Service `db` as the sync `a` does.
fn exported() -> ObjectStore {
    let mut store = store(|_| {});
    let copies = [("10.0.0.1", 1), ("10.0.0.2", 2), ("10.0.0.3", 2)];
    let copies = copies.map(|(address, port)| copy("a", address, port).expect("a valid copy"));
    let object = ServiceExport::new(&change("a", copies.into())).service();
    assert_eq!(json!(object.spec), json!({"ports": [{"port": 2}]}));
    store.apply(ClusterEvent::Service(key("db"), Some(object.into())));
    store
}

fn writes(store: &ObjectStore, change: &ServiceChange) -> Vec<SliceWrite> {
    ServiceExport::new(change).slice_writes(store.at_home("db").expect("objects"))
}

fn carry_out(store: &mut ObjectStore, write: SliceWrite) {
    let (name, slice): (String, Option<EndpointSlice>) = match write {
        SliceWrite::Put(slice) => (slice.metadata.name.clone().expect("a name"), Some(*slice)),
        SliceWrite::Delete { name, .. } => (name.to_string(), None),
    };
    assert!(slice.as_ref().is_none_or(|slice| slice.endpoints.len() <= 100));
    store.apply(ClusterEvent::Slice(key(&name), slice.and_then(SliceRecord::new)));
}

#[test]
fn addresses_that_the_api_server_refuses_are_left_out() {
    for address in ["db.example.com", "", "127.0.0.1", "::", "169.254.0.1", "fe80::1", "224.0.0.1"]
    {
        assert!(copy("a", address, 1).is_err(), "{address}");
    }
    assert!(copy("a", "10.0.0.1", 0).is_err());
    assert_eq!(copy("a", "::ffff:10.0.0.1", 1), copy("a", "10.0.0.1", 1));
    assert_eq!(copy("a", "FD00:0::1", 1), copy("a", "fd00::1", 1));
}

#[test]
fn damaged_exports_differ_from_what_the_planner_wants() {
    let mut store = exported();
    assert_eq!(instances(&store, "db"), [], "the Service stays without instances");
    store.is_cleanup = true;
    assert!(matches!(&instances(&store, "db")[..], [empty] if empty.mark == Some(mark("a"))));
    store.is_cleanup = false;
    let wanted = change("a", vec![copy("a", "10.0.0.1", 1).expect("a valid copy")]);
    writes(&store, &wanted).into_iter().for_each(|write| carry_out(&mut store, write));
    assert_eq!(instances(&store, "db"), wanted.put);

    let mut object = web(&[]);
    object["metadata"]["annotations"] = json!({"muster/accept-copies": "true"});
    store.apply(service("db", object));
    assert_ne!(instances(&store, "db"), wanted.put, "the port has another name");
    writes(&store, &wanted).into_iter().for_each(|write| carry_out(&mut store, write));
    assert_eq!(instances(&store, "db"), wanted.put, "and no copy counts as an original");

    store.apply(service("db", web(&[])));
    assert_ne!(instances(&store, "db"), wanted.put, "the Service accepts no copies");
    assert!(matches!(&writes(&store, &wanted)[..], [SliceWrite::Delete { .. }]));
    store.apply(ClusterEvent::Service(key("db"), None));
    assert_ne!(instances(&store, "db"), wanted.put, "the Service is gone");
}

fn copies(owner: &'static str) -> impl Strategy<Value = Vec<Instance>> {
    let group = (0..250_u8, 0..250_u8, any::<bool>(), 1..3_u16, any::<bool>());
    prop::collection::vec(group, 0..4).prop_map(move |groups| {
        let copies = groups.into_iter().flat_map(|(from, to, is_ipv6, port, is_up)| {
            (from..to).map(move |n| {
                let address = if is_ipv6 { format!("fd00::{n}") } else { format!("10.0.0.{n}") };
                let mut copy = copy(owner, &address, port).expect("a valid copy");
                copy.status = if is_up { InstanceStatusV1::Up } else { InstanceStatusV1::Starting };
                copy.metadata.insert("zone".into(), (from % 3).to_string().into());
                export::stored_form(&copy).expect("a valid copy")
            })
        });
        super::import::without_duplicates(copies.collect())
    })
}

proptest! {
    #[test]
    fn writes_reach_the_wanted_copies_without_a_gap(
        other in copies("b"),
        steps in prop::collection::vec(copies("a"), 1..4),
    ) {
        let mut store = exported();
        let of = |store: &ObjectStore, owner: &str| -> Vec<Instance> {
            let is_wanted = |it: &Instance| it.mark == Some(mark(owner)) && it.port != 0;
            instances(store, "db").into_iter().filter(is_wanted).collect()
        };
        let ids = |all: &[Instance]| all.iter().map(|it| it.id.clone()).collect::<BTreeSet<_>>();
        let ready = |all: &[Instance]| all.iter().filter(|it| it.status == InstanceStatusV1::Up).count();
        for write in writes(&store, &change("b", other.clone())) {
            carry_out(&mut store, write);
        }
        for wanted in steps {
            let (before, change) = (of(&store, "a"), change("a", wanted));
            let staying = &ids(&before) & &ids(&change.put);
            for write in writes(&store, &change) {
                carry_out(&mut store, write);
                let now = of(&store, "a");
                prop_assert!(ids(&now).is_superset(&staying));
                prop_assert!(ready(&now) >= ready(&before).min(ready(&change.put)));
            }
            prop_assert_eq!(&of(&store, "a"), &change.put);
            prop_assert_eq!(&of(&store, "b"), &other);
            prop_assert_eq!(writes(&store, &change), []);
        }
    }

    #[test]
    fn each_name_becomes_a_valid_name_of_a_service(name in "[aZ1_.é-]{0,5}(a{55,60})?[a1_-]{0,5}") {
        let label = export::service_name(&name);
        prop_assert!(label.len() <= 63 && !label.ends_with('-'), "{}", label);
        prop_assert!(label.starts_with(|c: char| c.is_ascii_lowercase()), "{}", label);
        prop_assert!(label.bytes().all(|b| matches!(b, b'a'..=b'z' | b'0'..=b'9' | b'-')));
        prop_assert_eq!(export::service_name(&label), label);
    }
}

#[test]
fn names_in_other_scripts_stay_apart() {
    assert_eq!(&*export::service_name("DB_Main"), "db-main");
    assert_ne!(export::service_name("订单-api"), export::service_name("用户-api"));
}
