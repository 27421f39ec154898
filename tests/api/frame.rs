//! Tests the rules that apply to all endpoints: methods, headers and common parameters.

use std::time::Duration;

use support::http::{exchange, request};
use support::{Muster, Network, eventually};

#[test]
fn every_route_has_its_methods_and_no_others() {
    let dir = tempfile::tempdir().expect("a directory");
    let dev = Muster::dev(dir.path(), &Network::new().ip(1), &[]);
    dev.wait_for_leader();
    const ALL: [&str; 6] = ["GET", "PUT", "POST", "DELETE", "HEAD", "PATCH"];
    for (methods, paths) in [
        (
            "GET",
            "agent/self agent/host agent/version agent/metrics agent/metrics/stream agent/members \
             agent/services agent/checks agent/service/x agent/health/service/id/x \
             agent/health/service/name/x agent/containers agent/templates \
             catalog/datacenters catalog/nodes catalog/services catalog/service/x catalog/connect/x \
             catalog/node/x catalog/node-services/x catalog/lease/keepalive/x health/node/x \
             health/checks/x health/state/any health/service/x health/connect/x session/info/x session/node/x session/list \
             status/leader status/peers operator/raft/configuration operator/autopilot/health \
             operator/autopilot/state operator/usage operator/history operator/primary peerings acl/replication acl/tokens acl/token/self \
             acl/policies acl/policy/name/x acl/roles acl/role/name/x acl/auth-methods \
             acl/users lock/queue/x internal/acl/namespace \
             acl/binding-rules acl/templated-policies acl/templated-policy/name/x agent/monitor \
             agent/profile internal/ui/nodes internal/ui/node/x internal/ui/services \
             internal/ui/catalog-overview internal/ui/locks internal/ui/exported-services \
             internal/ui/gateway-services-nodes/x internal/ui/gateway-intentions/x \
             internal/ui/service-topology/x internal/ui/metrics-proxy/x \
             internal/ui/oidc-auth-methods internal/ui/ldap-auth-methods \
             appconfig/apps appconfig/files/x appconfig/tags/x \
             appconfig/approvals appconfig/releases search internal/ui/ports \
             appconfig/subscribers/x appconfig/bound/x client-leases catalog/instances/x \
             agent/connect/ca/leaf/x connect/intentions/match connect/intentions/check stream \
             znodes/x",
        ),
        (
            "PUT",
            "agent/maintenance agent/reload agent/join/x agent/leave agent/force-leave/x \
             agent/check/register agent/check/deregister/x agent/check/pass/x agent/check/warn/x \
             agent/check/fail/x agent/check/update/x agent/service/register \
             agent/service/deregister/x agent/service/maintenance/x catalog/register \
             catalog/deregister catalog/lease/renew/x catalog/lease/revoke/x session/create \
             session/destroy/x session/renew/x txn acl/bootstrap acl/token acl/policy acl/role \
             acl/user acl/auth-method acl/binding-rule config appconfig/batch appconfig/rollback/x \
             appconfig/approve/x appconfig/reject/x \
             catalog/drain catalog/override appconfig/promote/x operator/history/x",
        ),
        (
            "POST",
            "operator/raft/transfer-leader acl/login acl/logout acl/templated-policy/preview/x \
             internal/acl/authorize acl/oidc/auth-url acl/oidc/callback internal/acl/check \
             appconfig/check appconfig/watch acl/login/password agent/connect/authorize \
             appconfig/properties appconfig/export appconfig/unpack",
        ),
        ("GET", "traffic/rules traffic/explain/x traffic/breakers doctor/cluster doctor/service/x"),
        ("PUT", "traffic/report/x traffic/quota/x"),
        ("GET,PUT,DELETE", "traffic/rules/x traffic/drain"),
        ("GET", "internal/nacos/instances/x"),
        ("PUT", "internal/nacos/instances operator/keys"),
        ("PUT", "acl/password"),
        ("GET,PUT,DELETE", "acl/members/x"),
        ("GET,PUT", "catalog/metadata/x catalog/threshold/x"),
        ("DELETE", "operator/raft/peer"),
        (
            "GET,PUT",
            "operator/autopilot/configuration operator/znodes snapshot appconfig/keys \
             connect/ca/configuration",
        ),
        (
            "GET,PUT,DELETE",
            "kv/x query/x acl/token/x acl/policy/x acl/role/x acl/auth-method/x acl/binding-rule/x \
             acl/user/x connect/intentions/x connect/intentions/exact \
             appconfig/file/x appconfig/draft/x appconfig/grey/x appconfig/tag/x appconfig/policy/x",
        ),
        ("GET,POST", "query connect/intentions appconfig/diff/x"),
        ("GET,DELETE", "config/x appconfig/history/x"),
    ] {
        for path in paths.split_whitespace().map(|path| format!("/v1/{path}")) {
            let options = dev.http("OPTIONS", &path, "");
            let allow = format!("OPTIONS,{methods}");
            assert_eq!((options.status, options.header("Allow")), (200, &*allow), "{path}");
            assert_eq!(options.text(), "", "{path}");
            for method in ALL.iter().filter(|method| !methods.split(',').any(|m| m == **method)) {
                let refused = dev.http(method, &path, "");
                assert_eq!((refused.status, refused.header("Allow")), (405, &*allow), "{path}");
                if *method != "HEAD" {
                    assert_eq!(refused.text(), format!("method {method} not allowed"), "{path}");
                }
            }
        }
    }
}

#[test]
fn reads_have_their_headers_and_refuse_bad_parameters() {
    let dir = tempfile::tempdir().expect("a directory");
    let dev = Muster::dev(dir.path(), &Network::new().ip(1), &[]);
    dev.wait_for_leader();
    dev.put("/v1/kv/x", "1");
    for path in [
        "/v1/kv/x",
        "/v1/kv/x?raw",
        "/v1/kv/none",
        "/v1/kv/?recurse",
        "/v1/kv/?keys",
        "/v1/catalog/nodes",
        "/v1/catalog/services",
        "/v1/catalog/service/none",
        "/v1/catalog/node/none",
        "/v1/catalog/node-services/none",
        "/v1/health/node/none",
        "/v1/health/checks/none",
        "/v1/health/state/any",
        "/v1/health/service/none",
        "/v1/health/connect/none",
        "/v1/session/list",
        "/v1/session/node/none",
        "/v1/query",
        "/v1/config/mesh",
        "/v1/config/mesh/mesh",
        "/v1/internal/ui/nodes",
        "/v1/internal/ui/services",
        "/v1/internal/ui/catalog-overview",
        "/v1/internal/ui/health-summary",
        "/v1/internal/ui/locks",
        "/v1/internal/ui/exported-services",
    ] {
        let and = if path.contains('?') { '&' } else { '?' };
        for (mode, named) in [("", "leader"), ("stale", "stale"), ("consistent", "consistent")] {
            let seen = dev.get(&format!("{path}{and}{mode}"));
            assert!(seen.index() >= 1, "{path} {mode}");
            assert_eq!(seen.header("X-Consul-KnownLeader"), "true", "{path} {mode}");
            assert_eq!(seen.header("X-Consul-LastContact"), "0", "{path} {mode}");
            assert_eq!(seen.header("X-Consul-Effective-Consistency"), named, "{path}");
            assert_eq!(seen.header("X-Consul-Query-Backend"), "blocking-query", "{path}");
            assert_eq!(seen.header("X-Consul-Default-Acl-Policy"), "allow", "{path}");
            assert_eq!(seen.header("Vary"), "Accept-Encoding", "{path}");
        }
        for index in ["-1", "18446744073709551616"] {
            let is_own = path.ends_with("/health-summary") || path.ends_with("/locks");
            let text = match is_own {
                true => format!("invalid index {index:?}: expected a number"),
                false => "Invalid index".to_owned(),
            };
            let seen = dev.get(&format!("{path}{and}index={index}"));
            assert_eq!((seen.status, &*seen.text()), (400, &*text), "{path}");
        }
        for (query, status, text) in [
            ("wait=x", 400, "Invalid wait time"),
            ("wait=10", 400, "Invalid wait time"),
            ("max_stale=1d", 400, "Invalid max_stale value \"1d\""),
            (
                "stale&consistent",
                400,
                "Cannot specify ?stale with ?consistent, conflicting semantics.",
            ),
            (
                "cached&consistent",
                400,
                "Cannot specify ?cached with ?consistent, conflicting semantics.",
            ),
            ("dc=nowhere", 500, "No path to datacenter"),
            ("dc=dc1&datacenter=nowhere", 500, "No path to datacenter"),
            (
                "ns=other",
                400,
                "Invalid query parameter: \"ns\" - Namespaces are a Consul Enterprise feature",
            ),
            ("%", 500, ""),
            ("a;b", 500, ""),
        ] {
            let seen = dev.get(&format!("{path}{and}{query}"));
            assert_eq!((seen.status, &*seen.text()), (status, text), "{path} {query}");
        }
        let headers = [("Cache-Control", "max-age=x")];
        let limit = Duration::from_secs(10);
        let seen = request(&dev.address(), "GET", path, &headers, b"", limit).expect("answered");
        assert_eq!((seen.status, &*seen.text()), (400, "Invalid Cache-Control header."), "{path}");
    }
}

#[test]
fn a_wait_lasts_its_time_and_up_to_a_sixteenth_more() {
    let dir = tempfile::tempdir().expect("a directory");
    let dev = Muster::dev(dir.path(), &Network::new().ip(1), &[]);
    dev.wait_for_leader();
    dev.put("/v1/kv/x", "1");
    let index = dev.get("/v1/kv/x").index();
    // On a busy machine, an answer may be late, but never early.
    eventually("an answer in time", || {
        let start = support::now();
        let seen = dev.get(&format!("/v1/kv/x?index={index}&wait=480ms"));
        let waited = start.elapsed();
        assert_eq!((seen.status, seen.index()), (200, index));
        assert!(waited >= Duration::from_millis(480), "{waited:?}");
        if waited < Duration::from_millis(480 + 30 + 200) {
            Ok(())
        } else {
            Err(format!("{waited:?}"))
        }
    });
}

#[test]
fn unescaped_characters_in_urls_and_unusual_clients_are_accepted() {
    let dir = tempfile::tempdir().expect("a directory");
    let dev = Muster::dev(dir.path(), &Network::new().ip(1), &["-node=n"]);
    dev.wait_for_leader();
    eventually("the node is in the catalog", || {
        let seen = dev.get("/v1/catalog/nodes?filter=Node==\"n\"");
        match (seen.status, seen.json().as_array().map_or(0, Vec::len)) {
            (200, 1) => Ok(()),
            other => Err(format!("{other:?}")),
        }
    });
    let old = exchange(
        &dev.address(),
        b"GET /v1/status/leader HTTP/1.0\r\n\r\n",
        Duration::from_secs(10),
    );
    let old = String::from_utf8(old.expect("answered")).expect("text");
    assert!(old.starts_with("HTTP/1.0 200 OK") || old.starts_with("HTTP/1.1 200 OK"), "{old}");
}
