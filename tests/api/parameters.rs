//! Muster's own routes and parameters read booleans and numbers strictly.

use support::appconfig::AppClient;
use support::{Muster, Network};
use tempfile::TempDir;

const ROOT: &str = "11111111-1111-1111-1111-111111111111";

/// Requests whose query ends with the name of a boolean, each with its body.
const BOOLEANS: &[&str] = &[
    "GET /v1/appconfig/file/shop/a?meta",
    "GET /v1/appconfig/file/shop/a?stale",
    "GET /v1/appconfig/files/shop?deleted",
    "GET /v1/appconfig/draft/shop/a?meta",
    "GET /v1/appconfig/diff/shop/a?json",
    "PUT /v1/appconfig/file/shop/a?public",
    "PUT /v1/appconfig/file/shop/a?secret",
    "PUT /v1/appconfig/file/shop/a?force",
    "PUT /v1/appconfig/file/shop/a?dry-run",
    "PUT /v1/appconfig/draft/shop/a?delete",
    "PUT /v1/appconfig/tag/shop/v1?apply",
    "PUT /v1/appconfig/batch?import",
    "PUT /v1/appconfig/keys?rotate",
    "PUT /v1/appconfig/keys?rewrap",
    "DELETE /v1/appconfig/history/shop/a?unencrypted",
    r#"POST /v1/acl/login/password?sign-in {"Name":"a","Password":"b"}"#,
    "POST /v1/internal/acl/check?stored",
    r#"PUT /v1/catalog/deregister?everywhere {"Node":"none"}"#,
    r#"PUT /v1/connect/ca/configuration?rotate {"Provider":"consul"}"#,
    "GET /v1/doctor/cluster?consistent",
    "GET /v1/health/service/web?routed",
    "GET /v1/kv/a?recurse&exact-keys",
    "GET /v1/kv/a?recurse&streamed",
    "PUT /v1/kv/a?acquire=00000000-0000-4000-8000-000000000000&queue",
    "PUT /v1/kv-history/a?to=1&recurse",
    "DELETE /v1/kv-history/a?recurse",
    "PUT /v1/operator/keyring?force",
    "DELETE /v1/operator/keyring?force",
    "GET /v1/search?q=a&public",
    "PUT /v1/snapshot/part?part-of=default&overwrite",
    "GET /v1/stream?topic=kv&index=99999999&keys",
    "GET /v1/stream?topic=kv&index=99999999&recent",
    "GET /v1/traffic/explain/web?connect",
    "GET /v1/traffic/explain/web?passing",
    "PUT /v1/undo/1?dry-run",
];

/// Requests whose query ends with the name of a number.
const NUMBERS: &[&str] = &[
    "GET /v1/appconfig/apps?limit",
    "GET /v1/appconfig/apps?index",
    "PUT /v1/appconfig/file/shop/a?cas",
    "PUT /v1/appconfig/file/shop/a?if-index",
    "GET /v1/catalog/history?limit",
    "GET /v1/client-leases?limit",
    "GET /v1/internal/ui/locks?limit",
    "GET /v1/kv/a?at-index",
    "GET /v1/kv-history/a?up-to",
    "PUT /v1/traffic/quota/web?count",
    "DELETE /v1/traffic/rules/web?cas",
    "GET /v1/undo?of",
    "GET /v1/znodes/?limit",
];

/// Starts an agent whose default token may do everything. Without ACLs, their routes would refuse every request.
fn start() -> (Muster, TempDir) {
    let dir = tempfile::tempdir().expect("a directory");
    let tokens = format!(r#"initial_management = "{ROOT}", default = "{ROOT}""#);
    let acl = format!("-hcl=acl {{ enabled = true, tokens {{ {tokens} }} }}");
    let dev = Muster::dev(dir.path(), &Network::new().ip(1), &["-node=n", &acl]);
    dev.wait_for_leader();
    AppClient::of(&dev).wait_until_ready();
    (dev, dir)
}

#[test]
fn value_that_is_not_understood_is_refused_and_named() {
    let (dev, _dir) = start();
    let booleans = BOOLEANS.iter().flat_map(|request| [(request, "no"), (request, "fAlSe")]);
    let numbers = NUMBERS.iter().flat_map(|request| [(request, "+1"), (request, "1e3")]);

    let mut mistakes = Vec::new();
    for (request, value) in booleans.chain(numbers) {
        let mut words = request.splitn(3, ' ');
        let [method, path, body] = [(); 3].map(|()| words.next().unwrap_or_default());
        let name = path.rsplit(['?', '&']).next().expect("a parameter");

        let answer = dev.http(method, &format!("{path}={}", value.replace('+', "%2B")), body);
        let wanted = format!("invalid {name} {value:?}: expected");
        if answer.status != 400 || !answer.text().starts_with(&wanted) {
            mistakes.push(format!(
                "{method} {path}={value}: {} {:.60}",
                answer.status,
                answer.text()
            ));
        }
    }
    assert!(mistakes.is_empty(), "{}", mistakes.join("\n"));
}

#[test]
fn booleans_have_the_spellings_of_go() {
    let (dev, _dir) = start();
    dev.put("/v1/appconfig/file/shop/a", "content");

    let on = ["", "=", "=1", "=t", "=T", "=true", "=True", "=TRUE"];
    let off = ["=0", "=f", "=F", "=false", "=False", "=FALSE"];
    for value in on.into_iter().chain(off) {
        let is_on = on.contains(&value);
        let file = dev.get(&format!("/v1/appconfig/file/shop/a?meta{value}"));
        assert_eq!((file.status, file.text() != "content"), (200, is_on), "meta{value}");

        let both = dev.get(&format!("/v1/appconfig/apps?consistent&stale{value}"));
        assert_eq!(both.status, if is_on { 400 } else { 200 }, "stale{value}");
    }
}

#[test]
fn part_of_a_snapshot_overwrites_only_if_asked_to() {
    let (dev, _dir) = start();
    dev.put("/v1/kv/p/k", "old");
    let snapshot = dev.get("/v1/snapshot").body;
    dev.put("/v1/kv/p/k", "new");

    for (value, status, stored) in [("no", 400, "new"), ("f", 200, "new"), ("t", 200, "old")] {
        let path = format!("/v1/snapshot/part?part-of=default&prefix=p/&overwrite={value}");
        let answer = dev.http("PUT", &path, &snapshot);
        assert_eq!(
            (answer.status, &*dev.get("/v1/kv/p/k?raw").text()),
            (status, stored),
            "{value}"
        );
    }
}

#[test]
fn flags_of_consul_count_by_their_presence() {
    let (dev, _dir) = start();
    dev.put("/v1/kv/p/k", "1");

    assert_eq!(dev.json("/v1/kv/p?recurse=no&stale=maybe")[0]["Key"], "p/k");
}
