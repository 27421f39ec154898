//! Tests of compiled discovery chains.

use super::*;

fn rows(entries: &[Value]) -> Vec<Arc<ConfigEntryV1>> {
    let row = |entry| {
        let entry = ConfigEntry::decode(entry).expect("decoded").checked().expect("valid");
        Arc::new(entry.to_row().expect("small"))
    };
    let all: Vec<_> = entries.iter().map(row).collect();
    chain_entries(&"web".into(), &|kind, name| {
        all.iter().find(|row| &*row.kind == kind.word() && row.name == *name).cloned()
    })
}

/// Compiles the chain of `web` in dc1.
fn compiled(entries: &[Value], overrides: &Value) -> Result<Value, String> {
    let overrides = &ChainOverrides::decode(overrides).expect("valid");
    let request =
        ChainRequest { service: "web", datacenter: "dc1", trust_domain: "t.consul", overrides };
    compile_chain(&rows(entries), request).map_err(|error| error.0)
}

fn keys(object: &Value) -> Vec<&str> {
    object.as_object().expect("an object").keys().map(String::as_str).collect()
}

fn all_http() -> Value {
    json!({"Kind": "proxy-defaults", "Name": "global", "Config": {"protocol": "http"}})
}

#[test]
fn chain_without_entries_is_that_of_consul() {
    let (id, name) = ("web.default.default.dc1", "web.default.dc1.internal.t.consul");
    let wanted = json!({
        "ServiceName": "web", "Namespace": "default", "Partition": "default", "Datacenter": "dc1",
        "Default": true, "Protocol": "tcp", "StartNode": "resolver:web.default.default.dc1",
        "Nodes": {"resolver:web.default.default.dc1": {"Type": "resolver", "Name": id,
            "Resolver": {"Default": true, "ConnectTimeout": "5s", "Target": id}}},
        "Targets": {id: {"ID": id, "Service": "web", "Namespace": "default", "Partition": "default",
            "Datacenter": "dc1", "MeshGateway": {}, "Subset": {}, "TransparentProxy": {},
            "ConnectTimeout": "5s", "SNI": name, "Name": name}},
        "AutoVirtualIPs": null, "ManualVirtualIPs": null,
    });
    assert_eq!(compiled(&[], &json!({})), Ok(wanted.clone()));
    let same = json!({"override_protocol": "tcp", "OverrideConnectTimeout": 5_000_000_000_u64});
    assert_eq!(compiled(&[], &same), Ok(wanted));
}

#[test]
fn redirects_default_subsets_and_failovers_are_followed() {
    let entries = [
        json!({"Kind": "service-resolver", "Name": "web", "Redirect": {"Service": "new"}}),
        json!({"Kind": "service-resolver", "Name": "new", "DefaultSubset": "v2",
            "ConnectTimeout": "9s", "Subsets": {"v2": {"Filter": "Service.Port == 2"}},
            "Failover": {"v2": {"Targets": [{"Datacenter": "dc2"}, {"Service": "old"}]}}}),
        json!({"Kind": "service-resolver", "Name": "old", "Redirect": {"Datacenter": "dc3"}}),
        json!({"Kind": "service-resolver", "Name": "unrelated", "ConnectTimeout": "1s"}),
        json!({"Kind": "service-defaults", "Name": "old", "MeshGateway": {"Mode": "local"},
            "Meta": {"team": "hidden"}}),
    ];
    let read = rows(&entries);
    assert!(read.len() == 4 && read.iter().all(|row| !row.json.0.contains("hidden")));
    let chain = compiled(&entries, &json!({})).expect("a chain");
    let [first, far, old] =
        ["v2.new.default.default.dc1", "v2.new.default.default.dc2", "old.default.default.dc3"];
    assert_eq!(keys(&chain["Nodes"]), [format!("resolver:{first}")]);
    assert_eq!(keys(&chain["Targets"]), [old, first, far]);
    let wanted =
        json!({"ConnectTimeout": "9s", "Target": first, "Failover": {"Targets": [far, old]}});
    assert_eq!(chain["Nodes"][format!("resolver:{first}")]["Resolver"], wanted);
    assert_eq!(chain["Targets"][far]["Subset"], json!({"Filter": "Service.Port == 2"}));
    assert_eq!(chain["Targets"][far]["SNI"], "v2.new.default.dc2.internal.t.consul");
    assert_eq!(chain["Targets"][old]["MeshGateway"], json!({"Mode": "local"}));
    assert_eq!(chain.get("Default"), None);
}

#[test]
fn router_gets_a_last_route_and_nested_splitters_become_one() {
    let entries = [
        all_http(),
        json!({"Kind": "service-router", "Name": "web", "Routes": [
            {"Match": {"HTTP": {"PathPrefix": "/a"}}, "Destination": {"Service": "admin"}}]}),
        json!({"Kind": "service-splitter", "Name": "web", "Splits": [{"Weight": 75},
            {"Weight": 25, "Service": "next", "RequestHeaders": {"Set": {"a": "1", "b": "1"}}}]}),
        json!({"Kind": "service-splitter", "Name": "next", "Splits": [
            {"Weight": 90, "RequestHeaders": {"Set": {"b": "2"}}}, {"Weight": 10, "Service": "last"}]}),
    ];
    let chain = compiled(&entries, &json!({})).expect("a chain");
    assert_eq!(chain["StartNode"], "router:web.default.default");
    assert_eq!(keys(&chain["Nodes"]).len(), 6, "{chain}");
    let routes = &chain["Nodes"]["router:web.default.default"]["Routes"];
    assert_eq!(routes[0]["NextNode"], "resolver:admin.default.default.dc1");
    assert_eq!(routes[1]["Definition"]["Match"], json!({"HTTP": {"PathPrefix": "/"}}));
    assert_eq!(routes[1]["NextNode"], "splitter:web.default.default");
    let splits = &chain["Nodes"]["splitter:web.default.default"]["Splits"];
    for (at, (weight, service)) in [(75.0, "web"), (22.5, "next"), (2.5, "last")].iter().enumerate()
    {
        assert_eq!(splits[at]["Weight"], *weight);
        assert_eq!(splits[at]["NextNode"], format!("resolver:{service}.default.default.dc1"));
    }
    assert_eq!(splits[1]["Definition"]["RequestHeaders"], json!({"Set": {"a": "1", "b": "2"}}));

    let overrides = json!({"OverrideProtocol": "tcp", "OverrideConnectTimeout": "22s",
        "OverrideMeshGateway": {"Mode": "remote"}});
    let chain = compiled(&entries, &overrides).expect("a chain");
    assert_eq!(keys(&chain["Nodes"]), ["resolver:web.default.default.dc1"]);
    let target = &chain["Targets"]["web.default.default.dc1"];
    assert_eq!([&chain["Protocol"], &target["ConnectTimeout"]], ["tcp", "22s"]);
    assert_eq!(target["MeshGateway"]["Mode"], "remote");
    assert_eq!(chain["CustomizationHash"].as_str().map(str::len), Some(8));
}

#[test]
fn different_overrides_give_different_customization_hashes() {
    let hash = |overrides: &Value| {
        let chain = compiled(&[], overrides).expect("a chain");
        chain["CustomizationHash"].as_str().unwrap_or_default().to_owned()
    };
    let overrides = [
        json!({}),
        json!({"OverrideProtocol": "http"}),
        json!({"OverrideProtocol": "grpc"}),
        json!({"OverrideConnectTimeout": "22s"}),
        json!({"OverrideConnectTimeout": "23s"}),
        json!({"OverrideMeshGateway": {"Mode": "local"}}),
        json!({"OverrideMeshGateway": {"Mode": "remote"}}),
        json!({"OverrideProtocol": "grpc", "OverrideConnectTimeout": "22s"}),
    ];
    assert_eq!(hash(&overrides[0]), "");
    for one in &overrides {
        for other in &overrides {
            assert_eq!(hash(one) == hash(other), one == other, "{one} and {other}");
        }
    }
}

#[test]
fn circles_and_huge_chains_are_errors() {
    let redirect =
        |from, to| json!({"Kind": "service-resolver", "Name": from, "Redirect": {"Service": to}});
    let circle = compiled(&[redirect("web", "db"), redirect("db", "web")], &json!({}));
    assert_eq!(circle, Err("detected circular resolver redirect: [web -> db -> web]".to_owned()));

    // Each level doubles the number of splits.
    let name = |side: char, level: u32| format!("{side}{level}{}", "x".repeat(4_000));
    let splitter = |own: String, level: u32| {
        let splits = ['a', 'b'].map(|side| json!({"Weight": 50, "Service": name(side, level)}));
        json!({"Kind": "service-splitter", "Name": own, "Splits": splits})
    };
    let mut entries = vec![all_http(), splitter("web".to_owned(), 0)];
    for level in 0..12 {
        entries.extend(['a', 'b'].map(|side| splitter(name(side, level), level + 1)));
    }
    assert_eq!(compiled(&entries, &json!({})), Err("discovery chain \"web\" is too large".into()));
}
