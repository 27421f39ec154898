//! Entries that are refused.

use super::*;

#[test]
fn payload_that_is_no_entry_is_refused() {
    let many = json!({
        "Kind": "http-route",
        "Name": "r",
        "Rules": vec![json!({}); 30_000],
    });
    for (payload, said) in [
        (json!([]), "Payload does not contain a kind/Kind key at the top level"),
        (json!({"KIND": "mesh"}), "Payload does not contain a kind/Kind key at the top level"),
        (json!({"Kind": 1}), "Kind value in payload is not a string"),
        (json!({"Kind": "x"}), "invalid config entry kind: x"),
        (
            json!({"Kind": "sameness-group"}),
            "invalid config entry kind: sameness-group, which is a Consul Enterprise feature",
        ),
        (
            json!({"Kind": "mesh", "bogus": 1}),
            "1 error occurred:\n\t* invalid config key \"bogus\"\n\n",
        ),
        (
            json!({
                "Kind": "service-router",
                "Name": "web",
                "Namespace": "team",
                "Routes": [{}, {"Match": {"http": {"path": "/"}}}],
            }),
            "2 errors occurred:\n\t* invalid config key \"Namespace\", namespaces are a consul \
             enterprise feature\n\t* invalid config key \"Routes[1].Match.HTTP.path\"\n\n",
        ),
        (
            json!({"Kind": "service-defaults", "Name": "web", "Expose": {"Paths": [{"Path": []}]}}),
            "'Expose.Paths[0].Path' expected type 'string', got unconvertible type 'array'",
        ),
        (
            json!({"Kind": "service-defaults", "Name": "web", "Expose": [{}, {}]}),
            "'Expose' expected type 'map', got unconvertible type 'array'",
        ),
        (
            json!({"Kind": "service-resolver", "Name": "web", "ConnectTimeout": "1d"}),
            "'ConnectTimeout' cannot be read: time: unknown unit \"d\" in duration \"1d\"",
        ),
        (
            json!({"Kind": "ingress-gateway", "Name": "in", "Listeners": [{"Port": "x"}]}),
            "'Listeners[0].Port' cannot be read: strconv.ParseInt: parsing \"x\": invalid syntax",
        ),
        (many, "a config entry has at most 100000 values"),
    ] {
        assert_eq!(error(&payload), said);
    }
}

#[test]
fn entry_that_is_too_large_is_refused() {
    let text = "x".repeat(ENTRY_BYTES_MAX);
    let payload = json!({"Kind": "proxy-defaults", "Config": {"a": text}});
    let entry = ConfigEntry::decode(&payload).expect("valid").checked().expect("valid");
    let error = entry.to_row().expect_err("too large").to_string();
    assert_eq!(error, "a config entry has at most 1048576 bytes");
}

/// Checks that entries of this kind are refused. Each case contains the fields of an entry, and the
/// expected error text. The name is `web`, unless the fields contain another one.
fn refused<const N: usize>(kind: &str, cases: [(Value, &str); N]) {
    for (fields, said) in cases {
        let mut payload = json!({"Kind": kind, "Name": "web"});
        let object = payload.as_object_mut().expect("an object");
        object.extend(fields.as_object().expect("an object").clone());
        assert_eq!(error(&payload), said, "{payload}");
    }
}

#[test]
fn rules_for_all_kinds() {
    let many: serde_json::Map<String, Value> =
        (0..65).map(|i| (i.to_string(), "x".into())).collect();
    let long = "k".repeat(129);
    refused(
        "service-defaults",
        [
            (json!({"Name": ""}), "Name is required"),
            (json!({"Meta": many}), "Meta exceeds maximum element count 64"),
            (
                json!({"Meta": {&long: ""}}),
                &format!("Meta key \"{long}\" exceeds maximum length 128"),
            ),
            (
                json!({"Meta": {"k": "v".repeat(513)}}),
                "Meta value for key \"k\" exceeds maximum length 512",
            ),
        ],
    );
}

#[test]
fn rules_for_service_and_proxy_defaults() {
    refused(
        "service-defaults",
        [
            (
                json!({"Name": "*"}),
                "service-defaults name must be the name of a service, and not a wildcard",
            ),
            (
                json!({"BalanceInboundConnections": "x"}),
                "invalid value for balance_inbound_connections: x",
            ),
            (
                json!({"RateLimits": {}}),
                "invalid rate_limit config. Rate limiting is a consul enterprise feature",
            ),
            (
                json!({"UpstreamConfig": {}, "Destination": {}}),
                "UpstreamConfig and Destination are mutually exclusive for service defaults",
            ),
            (
                json!({"UpstreamConfig": {"Overrides": [{"Protocol": "http"}]}}),
                "UpstreamConfig.Overrides[0]: Name is required",
            ),
            (
                json!({"UpstreamConfig": {"Defaults": {"Name": "a"}}}),
                "UpstreamConfig.Defaults: Name must be empty",
            ),
            (
                json!({
                    "UpstreamConfig": {
                        "Defaults": {"PassiveHealthCheck": {"MaxEjectionPercent": 101}},
                    },
                }),
                "UpstreamConfig.Defaults.PassiveHealthCheck: MaxEjectionPercent must be a \
                 percentage from 0 to 100",
            ),
            (json!({"Destination": {"Port": 1}}), "Destination: at least one address is required"),
            (
                json!({"Destination": {"Addresses": ["a.test", "10.0.0.256"], "Port": 1}}),
                "Destination: \"10.0.0.256\" is neither an IP address nor a hostname",
            ),
            (json!({"Destination": {"Addresses": ["a.test"]}}), "Destination: invalid port 0"),
        ],
    );
    refused(
        "proxy-defaults",
        [
            (json!({"Name": "x"}), "invalid name (\"x\"), only \"global\" is supported"),
            (
                json!({"Name": "global", "MutualTLSMode": "x"}),
                "Invalid MutualTLSMode \"x\". Must be one of \"\", \"strict\", or \"permissive\".",
            ),
            (
                json!({"Name": "global", "AccessLogs": {"Type": "file"}}),
                "path must be specified when using file type access logs",
            ),
        ],
    );
}

#[test]
fn rules_for_routers_and_splitters() {
    refused(
        "service-router",
        [
            (
                json!({"Routes": [{"Match": {"HTTP": {"PathPrefix": "a"}}}]}),
                "Route[0] PathPrefix doesn't start with '/': \"a\"",
            ),
            (
                json!({"Routes": [{}, {"Match": {"HTTP": {"PathExact": "/", "PathRegex": "a"}}}]}),
                "Route[1] should only contain at most one of PathExact, PathPrefix, or PathRegex",
            ),
            (
                json!({"Routes": [{"Match": {"HTTP": {"Header": [{"Exact": "a"}]}}}]}),
                "Route[0] Header[0] missing required Name field",
            ),
            (
                json!({"Routes": [{"Match": {"HTTP": {"QueryParam": [{"Name": "a"}]}}}]}),
                "Route[0] QueryParam[0] should only contain one of Present, Exact, or Regex",
            ),
            (
                json!({"Routes": [{"Match": {"HTTP": {"Methods": ["get", "GET"]}}}]}),
                "Route[0] Methods contains \"GET\" more than once",
            ),
            (
                json!({"Routes": [{"Destination": {"PrefixRewrite": "/"}}]}),
                "Route[0] cannot make use of PrefixRewrite without configuring either PathExact or \
                 PathPrefix",
            ),
        ],
    );
    refused(
        "service-splitter",
        [
            (json!({}), "no splits configured"),
            (
                json!({"Splits": [{"Weight": 50}, {"Weight": 50, "Service": "web"}]}),
                "split destination occurs more than once: service=\"web\", subset=\"\", \
                 namespace=\"\"",
            ),
            (
                json!({"Splits": [{"Weight": 99.98}]}),
                "the sum of all split weights must be 100, not 99.980000",
            ),
        ],
    );
}

#[test]
fn rules_for_resolvers() {
    refused(
        "service-resolver",
        [
            (json!({"DefaultSubset": "v1"}), "DefaultSubset \"v1\" is not a valid subset"),
            (
                json!({"Subsets": {"V1": {}}}),
                "Subset \"V1\" is invalid: must be 63 characters or fewer, begin or end with lower \
                 case alphanumeric characters, and contain lower case alphanumeric characters or \
                 '-' in between",
            ),
            (
                json!({"Subsets": {"v1": {"Filter": "Service == web\n and Port =="}}}),
                "Filter for subset \"v1\" is not valid: 2:13 (27): no match found",
            ),
            (json!({"Redirect": {}}), "Redirect is empty"),
            (
                json!({"Redirect": {"Service": "a"}, "Failover": {"*": {"Service": "b"}}}),
                "Redirect and Failover cannot both be set",
            ),
            (
                json!({"Redirect": {"ServiceSubset": "a"}}),
                "Redirect.ServiceSubset defined without Redirect.Service",
            ),
            (
                json!({"Failover": {"v1": {"Service": "b"}}}),
                "Bad Failover[\"v1\"]: not a valid subset",
            ),
            (
                json!({"Failover": {"*": {}}}),
                "Bad Failover[\"*\"] one of Service, ServiceSubset, Namespace, Targets, \
                 SamenessGroup, or Datacenters is required",
            ),
            (
                json!({"Failover": {"*": {"Datacenters": [""]}}}),
                "Bad Failover[\"*\"].Datacenters: found empty datacenter",
            ),
            (json!({"ConnectTimeout": "-1s"}), "Bad ConnectTimeout '-1s', must be >= 0"),
            (
                json!({"LoadBalancer": {"Policy": "x"}}),
                "Bad LoadBalancer policy: \"x\" is not supported",
            ),
        ],
    );
}

#[test]
fn rules_for_intentions() {
    refused(
        "service-intentions",
        [
            (json!({}), "At least one source is required"),
            (
                json!({"Name": "w*", "Sources": [{"Name": "a", "Action": "allow"}]}),
                "Name: wildcard character '*' cannot be used with partial values",
            ),
            (
                json!({"Sources": [{"Name": "a"}]}),
                "Sources[0].Action must be set to 'allow' or 'deny'",
            ),
            (
                json!({
                    "Sources": [{"Name": "a", "Action": "deny"}, {"Name": "a", "Action": "allow"}],
                }),
                "Sources[1] defines \"a\" more than once",
            ),
            (
                json!({
                    "Name": "*",
                    "Sources": [{
                        "Name": "a",
                        "Permissions": [{"Action": "allow", "HTTP": {"PathExact": "/"}}],
                    }],
                }),
                "Sources[0].Permissions cannot be specified on intentions with wildcarded \
                 destinations",
            ),
            (
                json!({
                    "Sources": [{"Name": "a", "Permissions": [{"Action": "allow", "HTTP": {}}]}],
                }),
                "Sources[0].Permissions[0].HTTP should not be empty",
            ),
        ],
    );
}

#[test]
fn rules_for_gateways_and_the_mesh() {
    refused(
        "ingress-gateway",
        [
            (
                json!({
                    "Listeners": [
                        {"Port": 80, "Services": [{"Name": "a"}]},
                        {"Port": 80, "Services": [{"Name": "b"}]},
                    ],
                }),
                "port 80 declared on two listeners",
            ),
            (
                json!({"Listeners": [{"Port": 80, "Protocol": "x"}]}),
                "protocol must be 'tcp', 'http', 'http2', or 'grpc'. 'x' is an unsupported \
                 protocol",
            ),
            (json!({"Listeners": [{"Port": 80}]}), "No service declared for listener with port 80"),
            (
                json!({"Listeners": [{"Port": 80, "Services": [{"Name": "a"}, {"Name": "b"}]}]}),
                "Multiple services per listener are only supported for protocol = 'http' (listener \
                 on port 80)",
            ),
            (
                json!({
                    "TLS": {"Enabled": true},
                    "Listeners": [{
                        "Port": 80, "Protocol": "http", "Services": [{"Name": "a", "Hosts": ["*"]}],
                    }],
                }),
                "Host '*' is not allowed when TLS is enabled, all hosts must be valid DNS records \
                 to add as a DNSSAN",
            ),
        ],
    );
    refused(
        "terminating-gateway",
        [
            (json!({"Services": [{}]}), "Service name cannot be blank."),
            (
                json!({"Services": [{"Name": "a", "CertFile": "a.pem"}]}),
                "Service \"a\" must have a CertFile, CAFile, and KeyFile specified for TLS \
                 origination",
            ),
        ],
    );
    refused(
        "mesh",
        [(
            json!({
                "TLS": {"Incoming": {"TLSMinVersion": "TLSv1_3", "TLSMaxVersion": "TLSv1_2"}},
            }),
            "TLS.Incoming: the highest TLS version is lower than the lowest one",
        )],
    );
    refused(
        "exported-services",
        [
            (json!({}), "exported-services Name must be \"default\""),
            (
                json!({"Name": "default", "Services": [{"Name": "a"}]}),
                "Services[0]: must have at least one consumer",
            ),
        ],
    );
    refused(
        "api-gateway",
        [(
            json!({"Listeners": [{"Name": "a", "Port": 80, "Protocol": "udp"}]}),
            "unsupported listener protocol \"udp\", must be one of 'tcp', or 'http'",
        )],
    );
    refused("inline-certificate", [(json!({"Certificate": "a"}), "PrivateKey is required")]);
}

#[test]
fn the_name_has_a_limit() {
    let named = |bytes: usize| {
        let payload = json!({"Kind": "service-defaults", "Name": "x".repeat(bytes)});
        ConfigEntry::decode(&payload).expect("valid").checked().map(drop)
    };
    assert_eq!(named(4_096), Ok(()));
    assert_eq!(named(4_097), Err(InvalidEntry("Name of 4097 bytes exceeds 4096".to_owned())));
}
