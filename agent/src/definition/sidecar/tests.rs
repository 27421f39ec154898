use serde_json::json;

use super::*;
use crate::definition::{Probe, parse_api_service, parse_file_service};

/// Returns a service with this definition of a sidecar.
fn meshed(name: &str, sidecar: &Value) -> ServiceDefinition {
    let service = json!({"name": name, "port": 80, "connect": {"sidecar_service": sidecar}});
    parse_file_service(&service).expect("valid")
}

fn sidecar_of(service: &Value) -> ServiceDefinition {
    parse_file_service(service).expect("valid").completed_sidecar(21_000).expect("a sidecar")
}

fn proxy(definition: &ServiceDefinition) -> Value {
    serde_json::from_str(definition.service.proxy_json.as_deref().expect("a proxy")).expect("JSON")
}

#[test]
fn sidecar_gets_its_defaults_from_its_service() {
    let sidecar = sidecar_of(&json!({"name": "web", "id": "web-1", "port": 80, "tags": ["a"],
        "address": "fd00::8", "meta": {"k": "v"}, "weights": {"passing": 5}, "token": "t",
        "locality": {"region": "r"}, "connect": [{"sidecar_service": [{}]}]}));
    let plain = json!({"name": "web-sidecar-proxy", "id": "web-1-sidecar-proxy", "port": 21_000,
        "kind": "connect-proxy", "tags": ["a"], "address": "fd00::8", "meta": {"k": "v"},
        "token": "t", "locality": {"region": "r"},
        "proxy": {"destination_service_name": "web", "destination_service_id": "web-1",
            "local_service_address": "127.0.0.1", "local_service_port": 80},
        "checks": [
            {"name": "Connect Sidecar Listening", "tcp": "[fd00::8]:21000", "interval": "10s"},
            {"name": "Connect Sidecar Aliasing web-1", "alias_service": "web-1"}]});
    let plain = parse_file_service(&plain).expect("valid");
    assert_eq!(sidecar, ServiceDefinition { is_sidecar: true, ..plain });

    let on_socket = json!({"name": "a", "socket_path": "/s", "connect": {"sidecar_service": {}}});
    let sidecar = sidecar_of(&on_socket);
    assert_eq!(proxy(&sidecar)["LocalServiceSocketPath"], "/s");
    assert_eq!(proxy(&sidecar).get("LocalServiceAddress"), None);
    let listening = Probe::Tcp { address: "127.0.0.1:21000".into(), tls: false };
    assert_eq!(sidecar.checks[0].probe, listening);
}

#[test]
fn own_values_of_a_sidecar_replace_the_defaults_also_over_http() {
    let own = json!({"name": "envoy", "port": 9, "tags": ["b"], "token": "own",
        "check": {"ttl": "1m"}, "proxy": {"local_service_port": 81,
            "upstreams": {"destination_name": "db", "local_bind_port": 9191}}});
    let sidecar = meshed("web", &own).completed_sidecar(21_000).expect("a sidecar");
    let row = &sidecar.service;
    assert_eq!((&*row.id, &*row.name, row.port), ("web-sidecar-proxy", "envoy", 9));
    assert_eq!(proxy(&sidecar)["LocalServicePort"], 81);
    assert_eq!(proxy(&sidecar)["Upstreams"][0]["DestinationName"], "db");
    let checks: Vec<_> = sidecar.checks.iter().map(|one| (&*one.check.id, &*one.token)).collect();
    assert_eq!(checks, [("service:web-sidecar-proxy", "own")]);
    for sidecar in [json!({}), own] {
        let service = meshed("web", &sidecar);
        assert_eq!(parse_api_service(service.to_api_body().to_string().as_bytes()), Ok(service));
    }
}

#[test]
fn invalid_sidecars_are_refused_with_consuls_texts() {
    for (kind, sidecar, text) in [
        ("", json!({"ID": "x"}), "A SidecarService cannot specify an ID"),
        ("", json!({"Connect": {"SidecarService": {}}}), "cannot have a nested SidecarService"),
        ("mesh-gateway", json!({}), "A mesh-gateway cannot have a sidecar service defined"),
        ("", json!({"Nope": 1}), "json: unknown field \"Nope\""),
        ("", json!({"Meta": {"consul-x": ""}}), "Invalid SidecarService: Couldn't load metadata"),
        ("", json!({"Check": {"TCP": "h:1"}}), "Invalid check in sidecar_service: Interval must"),
        ("", json!({"Connect": {"Native": true}}), "Failed Validation: 1 error occurred"),
    ] {
        let body =
            json!({"Name": "a", "Kind": kind, "Port": 1, "Connect": {"SidecarService": sidecar}});
        let error = parse_api_service(body.to_string().as_bytes()).expect_err(text).to_string();
        assert!(error.contains(text), "{error}");
    }
    let file = json!({"name": "a", "connect": {"sidecar_service": {"weights": {"passing": 0}}}});
    assert_eq!(parse_file_service(&file).expect_err("weight").pointer, "/connect/sidecar_service");
}

#[test]
fn sidecars_keep_their_ports_and_new_ones_get_the_lowest_free_one() {
    let ports = |range: SidecarPorts, registered: &[(&str, u16, bool)]| {
        let none = json!({});
        let services =
            vec![meshed("a", &none), meshed("b", &none), meshed("c", &json!({"port": 2}))];
        let row = |id: &str, port| ServiceV1 { id: id.into(), port, ..ServiceV1::default() };
        let rows: Vec<_> =
            registered.iter().map(|(id, port, stays)| (row(id, *port), *stays)).collect();
        let all = with_sidecars(services, &range, rows.iter().map(|(row, stays)| (row, *stays)));
        let sidecars = all.map_err(|error| error.to_string())?.into_iter().skip(1).step_by(2);
        Ok::<Vec<u16>, String>(sidecars.map(|one| one.service.port).collect())
    };
    assert_eq!(ports(Some(1..=9), &[]), Ok(vec![1, 3, 2]));
    assert_eq!(ports(Some(1..=9), &[("b-sidecar-proxy", 1, false)]), Ok(vec![3, 1, 2]));
    assert_eq!(ports(Some(1..=9), &[("b-sidecar-proxy", 10, true)]), Ok(vec![1, 3, 2]));
    assert_eq!(ports(Some(1..=9), &[("x", 1, true), ("y", 3, false)]), Ok(vec![3, 4, 2]));
    let refusal = |why| Err(format!("no port provided for sidecar_service and {why}"));
    assert_eq!(ports(Some(1..=2), &[]), refusal("none left in the configured range [1, 2]"));
    assert_eq!(ports(None, &[]), refusal("auto-assignment disabled in config"));
}
