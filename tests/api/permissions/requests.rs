//! The requests that the test sends, and the responses that do not follow from a permission.

/// Stands for any status except 403.
pub(super) const ANY: u16 = 0;

/// Valid requests for all rows of the table, in the order in which they are sent: the row, the
/// value of the parameter in its path, and the body. For a path without a parameter, the second
/// value is appended. `$` marks a variable (see `Setup::fill`).
pub(crate) const REQUESTS: &[(&str, &str, &str)] = &[
    ("GET /v1/status/leader", "", ""),
    ("GET /v1/status/peers", "", ""),
    ("GET /v1/openapi.json", "", ""),
    ("GET /v1/agent/version", "", ""),
    ("GET /v1/agent/self", "", ""),
    ("GET /v1/agent/host", "", ""),
    ("GET /v1/agent/metrics", "", ""),
    ("GET /v1/agent/metrics/stream", "", ""),
    ("GET /v1/agent/monitor", "", ""),
    ("GET /v1/agent/profile", "", ""),
    ("GET /v1/agent/gossip", "", ""),
    ("GET /v1/agent/containers", "", ""),
    ("GET /v1/agent/members", "", ""),
    ("GET /v1/agent/services", "", ""),
    ("GET /v1/agent/service/<id>", "web", ""),
    ("GET /v1/agent/checks", "", ""),
    ("GET /v1/agent/health/service/id/<id>", "web", ""),
    ("GET /v1/agent/health/service/name/<name>", "web", ""),
    ("GET /v1/agent/connect/ca/roots", "", ""),
    ("GET /v1/connect/ca/roots", "", ""),
    ("PUT /v1/namespace", "", r#"{"Name": "team$n"}"#),
    ("PUT /v1/namespace/<name>", "team$n", r#"{"Description": "d", "Meta": {"a": "b"}}"#),
    ("GET /v1/namespace/<name>", "team2", ""),
    ("GET /v1/namespaces", "", ""),
    ("DELETE /v1/namespace/<name>", "team$n", ""),
    ("GET /v1/catalog/datacenters", "", ""),
    ("GET /v1/catalog/nodes", "", ""),
    ("GET /v1/catalog/services", "", ""),
    ("GET /v1/catalog/service/<service>", "db", ""),
    ("GET /v1/catalog/connect/<service>", "db", ""),
    ("GET /v1/catalog/node/<node>", "db1", ""),
    ("GET /v1/catalog/node-services/<node>", "db1", ""),
    ("GET /v1/health/node/<node>", "db1", ""),
    ("GET /v1/health/checks/<service>", "db", ""),
    ("GET /v1/health/state/<state>", "any", ""),
    ("GET /v1/health/service/<service>", "db", ""),
    ("GET /v1/health/connect/<service>", "db", ""),
    ("GET /v1/internal/ui/nodes", "", ""),
    ("GET /v1/internal/ui/node/<node>", "db1", ""),
    ("GET /v1/internal/ui/services", "", ""),
    ("GET /v1/internal/ui/catalog-overview", "", ""),
    ("GET /v1/internal/ui/locks", "", ""),
    ("GET /v1/internal/ui/locks?node=<node>", "n", ""),
    ("GET /v1/internal/ui/service-topology/<service>", "db?kind=", ""),
    ("GET /v1/internal/ui/exported-services", "", ""),
    ("GET /v1/internal/ui/gateway-services-nodes/<name>", "gateway", ""),
    ("GET /v1/internal/ui/gateway-intentions/<name>", "gateway", ""),
    ("GET /v1/internal/ui/metrics-proxy/<path>", "api/v1/query", ""),
    ("GET /v1/coordinate/datacenters", "", ""),
    ("GET /v1/coordinate/nodes", "", ""),
    ("GET /v1/coordinate/node/<node>", "db1", ""),
    ("PUT /v1/coordinate/update", "", COORDINATE),
    ("GET /v1/event/list", "", ""),
    ("PUT /v1/event/fire/<name>", "deploy", "now"),
    // Keys, transactions and sessions.
    ("GET /v1/kv/<key>", "a/b", ""),
    ("GET /v1/kv/<prefix>?keys", "a/", ""),
    ("GET /v1/kv/<prefix>?recurse", "a/", ""),
    ("PUT /v1/kv/<key>", "a/b", "2"),
    ("PUT /v1/txn", "", r#"[{"KV": {"Verb": "set", "Key": "a/c", "Value": "MQ=="}}]"#),
    ("DELETE /v1/kv/<key>", "a/b", ""),
    ("DELETE /v1/kv/<prefix>?recurse", "a/", ""),
    ("PUT /v1/session/create", "", ""),
    ("GET /v1/session/info/<id>", "$session", ""),
    ("GET /v1/session/list", "", ""),
    ("GET /v1/session/node/<node>", "n", ""),
    ("PUT /v1/session/renew/<id>", "$session", ""),
    ("PUT /v1/session/destroy/<id>", "$session", ""),
    // Prepared queries.
    ("GET /v1/query", "", ""),
    ("GET /v1/query/<id>", "$query1", ""),
    ("GET /v1/query/<name>/execute", "query1", ""),
    ("GET /v1/query/<name>/explain", "query1", ""),
    ("POST /v1/query", "", r#"{"Name": "new$n", "Service": {"Service": "db"}}"#),
    ("PUT /v1/query/<id>", "$query$n", r#"{"Name": "query$n", "Service": {"Service": "db"}}"#),
    ("DELETE /v1/query/<id>", "$query$n", ""),
    // Config entries.
    ("PUT /v1/config", "", r#"{"Kind": "service-defaults", "Name": "new$n"}"#),
    ("GET /v1/config/<kind>", "service-defaults", ""),
    ("GET /v1/config/<kind>/<name>", "service-defaults/db", ""),
    ("DELETE /v1/config/<kind>/<name>", "service-defaults/new$n", ""),
    // Services and checks.
    ("PUT /v1/agent/service/register", "", r#"{"Name": "new", "Port": 80}"#),
    ("PUT /v1/agent/service/maintenance/<id>", "web?enable=false", ""),
    ("PUT /v1/agent/service/deregister/<id>", "service$n", ""),
    ("PUT /v1/agent/check/register", "", r#"{"Name": "new", "TTL": "1h", "Status": "passing"}"#),
    ("PUT /v1/agent/check/fail/<id>", "check$n", ""),
    ("PUT /v1/agent/check/warn/<id>", "check$n", ""),
    ("PUT /v1/agent/check/pass/<id>", "check$n", ""),
    ("PUT /v1/agent/check/update/<id>", "check$n", r#"{"Status": "passing"}"#),
    ("PUT /v1/agent/check/deregister/<id>", "check$n", ""),
    ("PUT /v1/agent/maintenance", "?enable=false", ""),
    ("PUT /v1/catalog/register", "", r#"{"Node": "new$n", "Address": "10.0.0.9"}"#),
    ("PUT /v1/catalog/deregister", "", r#"{"Node": "new$n"}"#),
    ("GET /v1/catalog/lease/keepalive/<id>", "$lease", ""),
    ("PUT /v1/catalog/lease/renew/<id>", "$lease", ""),
    ("PUT /v1/catalog/lease/revoke/<id>", "$lease", ""),
    // Tokens, policies and the other objects of access control.
    ("GET /v1/acl/replication", "", ""),
    ("GET /v1/acl/token/self", "", ""),
    ("GET /v1/acl/tokens", "", ""),
    ("GET /v1/acl/token/<accessor>", "$token", ""),
    ("PUT /v1/acl/token", "", "{}"),
    ("PUT /v1/acl/token/<accessor>", "$token", "{}"),
    ("PUT /v1/acl/token/<accessor>/clone", "$token", "{}"),
    ("DELETE /v1/acl/token/<accessor>", "$token", ""),
    ("GET /v1/acl/roles", "", ""),
    ("GET /v1/acl/role/<id>", "$role", ""),
    ("GET /v1/acl/role/name/<name>", "role", ""),
    ("PUT /v1/acl/role", "", r#"{"Name": "new"}"#),
    ("PUT /v1/acl/role/<id>", "$role", r#"{"Name": "role"}"#),
    ("DELETE /v1/acl/role/<id>", "$role", ""),
    ("GET /v1/acl/policies", "", ""),
    ("GET /v1/acl/policy/<id>", "$policy", ""),
    ("GET /v1/acl/policy/name/<name>", "policy", ""),
    ("PUT /v1/acl/policy", "", r#"{"Name": "new"}"#),
    ("PUT /v1/acl/policy/<id>", "$policy", r#"{"Name": "policy"}"#),
    ("DELETE /v1/acl/policy/<id>", "$policy", ""),
    ("GET /v1/acl/templated-policies", "", ""),
    ("GET /v1/acl/templated-policy/name/<name>", "builtin/service", ""),
    ("POST /v1/acl/templated-policy/preview/<name>", "builtin/service", r#"{"name": "api"}"#),
    ("GET /v1/acl/binding-rules", "", ""),
    ("GET /v1/acl/binding-rule/<id>", "$rule", ""),
    ("PUT /v1/acl/binding-rule", "", RULE),
    ("PUT /v1/acl/binding-rule/<id>", "$rule", RULE),
    ("DELETE /v1/acl/binding-rule/<id>", "$rule", ""),
    ("GET /v1/acl/auth-methods", "", ""),
    ("GET /v1/acl/auth-method/<name>", "ci", ""),
    ("PUT /v1/acl/auth-method", "", r#"{"Name": "new", $method}"#),
    ("PUT /v1/acl/auth-method/<name>", "ci", r#"{"Name": "ci", $method}"#),
    ("DELETE /v1/acl/auth-method/<name>", "ci", ""),
    ("PUT /v1/acl/bootstrap", "", ""),
    ("POST /v1/acl/login", "", r#"{"AuthMethod": "none", "BearerToken": "x"}"#),
    ("POST /v1/acl/logout", "", ""),
    ("GET /v1/internal/ui/oidc-auth-methods", "", ""),
    ("POST /v1/acl/oidc/auth-url", "", r#"{"AuthMethod": "none", "RedirectURI": "x"}"#),
    ("POST /v1/acl/oidc/callback", "", r#"{"AuthMethod": "none", "State": "x", "Code": "x"}"#),
    ("POST /v1/internal/acl/authorize", "", r#"[{"Resource": "acl", "Access": "read"}]"#),
    ("POST /v1/internal/acl/explain", "", r#"{"Resource": "acl", "Access": "read"}"#),
    ("POST /v1/internal/acl/check", "", r#"namespace "a" { key "b" { policy = "read" } } x = 1"#),
    // Configuration files.
    ("POST /v1/appconfig/check", "?format=json", "{"),
    ("PUT /v1/appconfig/file/<app>/<name>", "shop/a.properties", "a=2"),
    ("GET /v1/appconfig/file/<app>/<name>", "shop/a.properties", ""),
    ("PUT /v1/appconfig/draft/<app>/<name>", "shop/a.properties", "b=1"),
    ("GET /v1/appconfig/draft/<app>/<name>", "shop/a.properties", ""),
    ("GET /v1/appconfig/apps", "", ""),
    ("GET /v1/appconfig/files/<app>", "shop", ""),
    ("GET /v1/appconfig/diff/<app>/<name>", "shop/a.properties", ""),
    ("POST /v1/appconfig/diff/<app>/<name>", "shop/a.properties?json", "c=1"),
    ("DELETE /v1/appconfig/draft/<app>/<name>", "shop/a.properties", ""),
    ("PUT /v1/appconfig/grey/<app>/<name>", "shop/a.properties?rule=new$n", GREY_RULE),
    ("GET /v1/appconfig/grey/<app>/<name>", "shop/a.properties", ""),
    ("PUT /v1/appconfig/promote/<app>/<name>", "shop/a.properties?rule=new$n", ""),
    ("DELETE /v1/appconfig/grey/<app>/<name>", "shop/a.properties?rule=end$n", ""),
    ("PUT /v1/appconfig/tag/<app>/<tag>", "shop/sale", ""),
    ("GET /v1/appconfig/tag/<app>/<tag>", "shop/sale", ""),
    ("GET /v1/appconfig/tags/<app>", "shop", ""),
    ("DELETE /v1/appconfig/tag/<app>/<tag>", "shop/sale", ""),
    ("PUT /v1/appconfig/rollback/<app>/<name>", "shop/a.properties?to=1", ""),
    ("PUT /v1/appconfig/rollback/<app>", "shop?at=2999-01-01T00:00:00Z", ""),
    ("GET /v1/appconfig/history/<app>/<name>", "shop/a.properties", ""),
    ("GET /v1/appconfig/subscribers/<app>/<name>", "shop/a.properties", ""),
    ("POST /v1/appconfig/watch", "", r#"{"Apps": ["shop"]}"#),
    ("PUT /v1/appconfig/batch", "", r#"{"Files": [{"App": "shop", "Name": "b", "Content": "1"}]}"#),
    ("DELETE /v1/appconfig/file/<app>/<name>", "shop/b", ""),
    ("DELETE /v1/appconfig/history/<app>/<name>", "shop/a.properties", ""),
    ("PUT /v1/appconfig/policy/<app>", "shop", r#"{"KeepReleases": 5, "KeepFor": "1h"}"#),
    ("GET /v1/appconfig/policy/<app>", "shop", ""),
    ("DELETE /v1/appconfig/policy/<app>", "shop", ""),
    ("GET /v1/appconfig/bound/<key>", "bound/a", ""),
    ("PUT /v1/appconfig/keys", "?rotate", ""),
    ("GET /v1/appconfig/keys", "", ""),
    // Operators.
    ("GET /v1/operator/usage", "", ""),
    ("GET /v1/peerings", "", ""),
    ("GET /v1/operator/autopilot/configuration", "", ""),
    ("PUT /v1/operator/autopilot/configuration", "", r#"{"CleanupDeadServers": true}"#),
    ("GET /v1/operator/autopilot/health", "", ""),
    ("GET /v1/operator/autopilot/state", "", ""),
    ("GET /v1/operator/keyring", "", ""),
    ("POST /v1/operator/keyring", "", r#"{"Key": "HwABAgMEBQYHCAkKCwwNDg8QERITFBUWFxgZGhscHR4="}"#),
    ("PUT /v1/operator/keyring", "", r#"{"Key": "$key"}"#),
    (
        "DELETE /v1/operator/keyring",
        "",
        r#"{"Key": "HwABAgMEBQYHCAkKCwwNDg8QERITFBUWFxgZGhscHR4="}"#,
    ),
    ("GET /v1/operator/raft/configuration", "", ""),
    ("PUT /v1/agent/token/<name>", "replication", r#"{"Token": ""}"#),
    ("PUT /v1/agent/reload", "", ""),
    ("PUT /v1/agent/join/<address>", "$ip", ""),
    ("PUT /v1/agent/force-leave/<node>", "n", ""),
    // Everything that could end the agent or replace its data comes last.
    ("GET /v1/snapshot", "", ""),
    ("PUT /v1/snapshot", "", "$archive"),
    ("POST /v1/operator/raft/transfer-leader", "", ""),
    ("DELETE /v1/operator/raft/peer", "?address=$ip:8300", ""),
    ("PUT /v1/agent/leave", "", ""),
];

/// Requests that are only sent with tokens that lack the permission, and why.
pub(crate) const ONLY_REFUSED: [(&str, &str); 8] = [
    ("GET /v1/catalog/lease/keepalive/<id>", "the response only ends with the lease"),
    ("GET /v1/agent/monitor", "its response has no end"),
    ("POST /v1/appconfig/watch", "its response has no end"),
    ("GET /v1/agent/metrics/stream", "its response has no end"),
    ("GET /v1/agent/profile", "its response has no end"),
    ("POST /v1/operator/raft/transfer-leader", "there is no other server"),
    ("DELETE /v1/operator/raft/peer", "it would remove the only server"),
    ("PUT /v1/agent/leave", "it would stop the agent"),
];

/// Statuses that do not follow from the permission, for the valid tokens from the least to the most
/// powerful.
pub(crate) const STATUSES: [(&str, [u16; 5]); 14] = [
    // If a token may not read an object, the response is the same as for an object that does not
    // exist.
    ("GET /v1/coordinate/node/<node>", [404, 404, 200, 200, 200]),
    ("GET /v1/internal/ui/node/<node>", [404, 404, 200, 200, 200]),
    ("GET /v1/namespace/<name>", [404, 404, 200, 200, 200]),
    ("GET /v1/kv/<prefix>?keys", [404, 404, 200, 200, 200]),
    ("GET /v1/kv/<prefix>?recurse", [404, 404, 200, 200, 200]),
    // Without the permission, the transaction fails with 409, and its list of errors has the
    // reason.
    ("PUT /v1/txn", [409, 409, 409, 200, 200]),
    // The status is 429 while the server is not healthy yet.
    ("GET /v1/operator/autopilot/health", [403, 403, ANY, ANY, ANY]),
    ("GET /v1/acl/token/self", [403, 200, 200, 200, 200]),
    // None of these tokens was created by a login.
    ("POST /v1/acl/logout", [401, 403, 403, 403, 403]),
    // These logins name an auth method that does not exist, because a successful login needs signed
    // credentials.
    ("POST /v1/acl/login", [403; 5]),
    ("POST /v1/acl/oidc/auth-url", [403; 5]),
    ("POST /v1/acl/oidc/callback", [403; 5]),
    // No metrics provider is configured.
    ("GET /v1/internal/ui/metrics-proxy/<path>", [404; 5]),
    // The first token exists already.
    ("PUT /v1/acl/bootstrap", [403; 5]),
];

/// Rows whose responses lack the header about hidden results, as in Consul.
pub(super) const SILENT: [&str; 1] = ["GET /v1/catalog/connect/<service>"];

/// A network coordinate of the node `db1`.
pub(super) const COORDINATE: &str = r#"{"Node": "db1", "Segment": "",
    "Coord": {"Vec": [0, 0, 0, 0, 0, 0, 0, 0], "Error": 0.1, "Adjustment": 0, "Height": 0.00001}}"#;
/// A grey rule with every kind of condition.
pub(super) const GREY_RULE: &str = r#"{"Content": "a=3", "Priority": 1, "Comment": "c", "Match": [
    {"Labels": {"a": ["b"]}, "Addresses": ["192.0.2.0/24"], "Apps": ["a"], "Nodes": ["n"]},
    {"Percent": 0.5, "Apps": ["a"]}]}"#;
/// A binding rule of the auth method `ci`.
pub(super) const RULE: &str = r#"{"AuthMethod": "ci", "BindType": "service", "BindName": "app"}"#;

/// Health checks of the agent's node, which the requests change and remove.
pub(super) const CHECKS: [&str; 2] = [
    r#"{"Name": "check1", "TTL": "1h", "Status": "passing"}"#,
    r#"{"Name": "check2", "TTL": "1h", "Status": "passing"}"#,
];
