use model::row::AutopilotV1;
use serde_json::{Value, json};

use super::agent_config::{QUERY_TIME_MIN, RETRY_INTERVAL_MIN};
use super::*;

fn machine() -> MachineFacts {
    MachineFacts { host_name: "host".to_owned(), interfaces: Vec::new(), open_files: 1_000 }
}

fn built(object: Value, dev: bool) -> Result<Settings, String> {
    let mut tree = SettingsTree::default();
    tree.merge_object("a.json", &json!({"bind_addr": "127.0.0.1"})).expect("valid");
    tree.merge_object("a.json", &object).expect("valid keys");
    build(&tree, dev, &machine(), |_| Ok(NodeId([1; 16])))
}

#[test]
fn defaults_are_those_of_consul_except_for_some() {
    let settings = built(json!({"data_dir": "/tmp/x", "server": true, "bootstrap": true}), false)
        .expect("valid");
    assert_eq!(settings.agent.node_name, "host");
    assert_eq!(settings.agent.domain, "consul");
    assert_eq!(settings.agent.dns, ["127.0.0.1:8600".parse().expect("address")]);
    let server = settings.server.expect("a server");
    assert_eq!(server.rpc_advertise, "127.0.0.1:8300".parse().expect("address"));
    assert_eq!((server.raft_multiplier, server.raft_snapshot_threshold.get()), (1, 100_000));
    assert_eq!(server.raft_trailing_logs.get(), 20_000);
    assert!(!settings.leave_on_terminate && settings.skip_leave_on_interrupt);
    let client = built(json!({"data_dir": "/tmp/x"}), false).expect("valid");
    assert!(client.server.is_none());
    assert!(client.leave_on_terminate && !client.skip_leave_on_interrupt);
}

#[test]
fn mistakes_name_the_setting() {
    for (object, said) in [
        (json!({}), "data_dir cannot be empty"),
        (json!({"data_dir": "/x", "datacenter": "a b"}), "datacenter \"a b\""),
        (json!({"data_dir": "/x", "bootstrap": true}), "'bootstrap = true' requires"),
        (json!({"data_dir": "/x", "bootstrap_expect": 3}), "'bootstrap_expect > 0' requires"),
        (
            json!({"data_dir": "/x", "server": true, "bootstrap": true, "bootstrap_expect": 3}),
            "mutually exclusive",
        ),
        (json!({"data_dir": "/x", "raft_protocol": 2}), "raft_protocol 2"),
        (
            json!({"data_dir": "/x", "telemetry": {"statsd_address": "udp://me:secret@a:1"}}),
            "statsd_address \"udp://me:***@a:1\" is not",
        ),
        (json!({"data_dir": "/x", "ports": {"http": 70000}}), "ports.http: 70000 is out of range"),
        (json!({"data_dir": "/x", "ports": {"server": -1}}), "ports.server"),
        (json!({"data_dir": "/x", "ports": {"http": 8600}}), "already configured for HTTP"),
        (json!({"data_dir": "/x", "performance": {"raft_multiplier": 0}}), "between 1 and 10"),
        (json!({"data_dir": "/x", "node_meta": {"consul-x": "1"}}), "reserved for internal use"),
        (json!({"data_dir": "/x", "log_level": "loud"}), "log_level \"loud\""),
        (json!({"data_dir": "/x", "advertise_addr": "0.0.0.0"}), "advertise_addr cannot be"),
        (json!({"data_dir": "/x", "domain": "a..b"}), "not a DNS domain"),
        (json!({"data_dir": "/x", "non_voting_server": true}), "requires 'server = true'"),
        (
            json!({"data_dir": "/x", "server": true, "read_replica": true, "bootstrap": true}),
            "'read_replica = true' and 'bootstrap = true' are mutually exclusive",
        ),
        (
            json!({"data_dir": "/x", "server": true, "advertise_reconnect_timeout": "1h"}),
            "advertise_reconnect_timeout can only be used on a client",
        ),
        (json!({"data_dir": "/x", "retry_join": ["{{ x }}"]}), "retry_join: {{ x }}"),
        (
            json!({"data_dir": "/x", "retry_join": ["provider=other tag_key=a"]}),
            "retry_join: cannot join provider=other: this provider is not supported",
        ),
        (json!({"data_dir": "/x", "start_join": ["host:x"]}), "start_join: cannot join \"host:x\""),
        (json!({"data_dir": "/x", "retry_join_wan": ["exec=where"]}), "needs the full path"),
        (json!({"data_dir": "/x", "node_id": "web-1"}), "node_id \"web-1\" is"),
        (json!({"data_dir": "/dev/null"}), "data_dir /dev/null is not a directory"),
        (
            json!({"data_dir": "/x", "check": {"name": "c", "args": ["x"], "interval": "1m"}}),
            "Scripts are disabled",
        ),
        (
            json!({"data_dir": "/x", "server": true, "autopilot": {"min_quorum": -1}}),
            "autopilot.min_quorum -1 must be at least 0",
        ),
    ] {
        let error = built(object, false).expect_err(said);
        assert!(error.contains(said), "{error}");
    }
    let dev = built(json!({"server": true, "bootstrap_expect": 3}), true);
    assert!(dev.expect_err("dev").contains("not allowed in dev mode"));
}

#[test]
fn settings_of_autopilot_and_non_voters_reach_the_server() {
    let server = |object| built(object, false).expect("valid").server.expect("a server");
    let plain = server(json!({"data_dir": "/x", "server": true}));
    assert_eq!((plain.autopilot, plain.non_voter), (AutopilotV1::default(), false));
    let other = server(json!({"data_dir": "/x", "server": true, "non_voting_server": true,
        "autopilot": {"cleanup_dead_servers": false, "last_contact_threshold": "1s",
            "max_trailing_logs": 7, "min_quorum": 3, "server_stabilization_time": "1ms"}}));
    let autopilot = AutopilotV1 {
        cleanup_dead_servers: false,
        last_contact_threshold_ns: 1_000_000_000,
        max_trailing_logs: 7,
        min_quorum: 3,
        server_stabilization_time_ns: 1_000_000,
        ..AutopilotV1::default()
    };
    assert_eq!((other.autopilot, other.non_voter), (autopilot, true));
}

#[test]
fn reload_changes_the_protection_threshold_of_agent_and_server() {
    let settings = |threshold: f64| {
        let discovery = json!({"protection_threshold": threshold});
        built(json!({"data_dir": "/x", "server": true, "discovery": discovery}), false)
    };
    let (running, new) = (settings(0.0).expect("valid"), settings(0.5).expect("valid"));
    assert_eq!(new.agent.reloadable.protection_threshold.millionths(), 500_000);
    running.tunables.adopt(&new.tunables);
    assert_eq!(running.server.expect("a server").protection_threshold.get(), 500_000);
}

#[test]
fn short_periods_become_the_minimum() {
    let object = json!({"data_dir": "/x", "retry_interval": "0s", "default_query_time": "10ns",
        "max_query_time": "1ms"});
    let settings = built(object, false).expect("valid");
    assert_eq!(settings.agent.join.interval, RETRY_INTERVAL_MIN);
    assert_eq!(settings.agent.default_query_time, QUERY_TIME_MIN);
    assert_eq!(settings.agent.max_query_time, QUERY_TIME_MIN);
    assert_eq!(settings.warnings.len(), 3, "{:?}", settings.warnings);
}

#[test]
fn unusable_join_entries_are_ignored_if_there_are_others() {
    let object = json!({"data_dir": "/x", "retry_join": ["10.0.0.1", "provider=k8s namespace=a"]});
    let settings = built(object, false).expect("valid");
    assert_eq!(settings.agent.join.addresses, ["10.0.0.1"]);
    assert!(
        matches!(&settings.warnings[..], [one] if one.contains("headless service") && one.ends_with("ignored")),
        "{:?}",
        settings.warnings
    );
}

#[test]
fn no_port_for_grpc_is_announced_by_default() {
    for dev in [false, true] {
        let settings = built(json!({"data_dir": "/x"}), dev).expect("valid");
        assert_eq!(settings.agent.grpc_port, None, "dev: {dev}");
    }
}

#[test]
fn remote_execution_must_be_enabled() {
    for (object, enabled) in [
        (json!({"data_dir": "/x"}), false),
        (json!({"data_dir": "/x", "disable_remote_exec": true}), false),
        (json!({"data_dir": "/x", "disable_remote_exec": false}), true),
    ] {
        let settings = built(object, false).expect("valid");
        assert_eq!(settings.agent.remote_exec, enabled);
        let warned = settings.warnings.iter().any(|text| text.contains("can run programs"));
        assert_eq!(warned, enabled, "{:?}", settings.warnings);
    }
}

#[test]
fn port_of_minus_one_disables_the_listener() {
    let settings =
        built(json!({"data_dir": "/x", "ports": {"http": -1, "dns": -1}}), false).expect("valid");
    assert!(settings.agent.http.is_empty() && settings.agent.dns.is_empty());
}

#[test]
fn unprotected_ports_cause_a_warning_unless_on_loopback() {
    let inside = built(json!({"data_dir": "/x"}), false).expect("valid");
    assert!(inside.warnings.is_empty(), "{:?}", inside.warnings);
    let outside = built(json!({"data_dir": "/x", "bind_addr": "10.0.0.1"}), false).expect("ok");
    assert_eq!(outside.warnings.len(), 1);
}
