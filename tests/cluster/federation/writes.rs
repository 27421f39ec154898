//! A write changes the datacenter that it names.

use serde_json::Value;
use support::{Muster, Network, eventually};

use super::Federation;

const INTENTION: &str = "/v1/connect/intentions/exact?source=web&destination=pay";
const ENTRY: &str = r#"{"Kind": "service-defaults", "Name": "web"}"#;

fn has_objects(server: &Muster) -> [bool; 2] {
    [INTENTION, "/v1/config/service-defaults/web"].map(|path| server.get(path).status == 200)
}

fn create_objects(both: &Federation, datacenter: &str) {
    let writes =
        [(format!("{INTENTION}&"), r#"{"Action": "deny"}"#), ("/v1/config?".to_owned(), ENTRY)];
    for (path, body) in writes {
        eventually(&path, || {
            let text = both.ask("PUT", &format!("{path}dc={datacenter}"), body)?.text();
            if text == "true" { Ok(()) } else { Err(text) }
        });
    }
}

#[test]
fn independent_datacenters_have_their_own_intentions_and_config_entries() {
    let both = Federation::start(&[1, 1]);
    let [near, far] = [0, 1].map(|at| &both.servers[at][0]);
    create_objects(&both, "dc2");
    assert_eq!((has_objects(near), has_objects(far)), ([false; 2], [true; 2]));

    create_objects(&both, "dc1");
    for path in [format!("{INTENTION}&dc=dc2"), "/v1/config/service-defaults/web?dc=dc2".to_owned()]
    {
        assert_eq!(both.client.http("DELETE", &path, "").status, 200);
    }
    assert_eq!((has_objects(near), has_objects(far)), ([true; 2], [false; 2]));

    let (code, _, err) =
        both.client.command(&["services", "register"], &["-datacenter=dc2", "-name=web"]);
    assert!(code == 1 && err.contains("send it to an agent in \"dc2\""), "{err}");
    assert_eq!(both.client.json("/v1/agent/services")["web"], Value::Null);

    // An empty parameter names no datacenter, so that of the body counts.
    both.client
        .put("/v1/catalog/register?dc=", r#"{"Datacenter": "dc2", "Node": "x", "Address": "a"}"#);
    assert_eq!(far.json("/v1/catalog/node/x")["Node"]["Node"], "x");
}

#[test]
fn secondary_datacenter_passes_such_a_write_on_to_the_primary_one() {
    let both = Federation::start_as(&[1, 1], Network::new(), |_, agent| {
        agent.argument(r#"-hcl=primary_datacenter = "dc1""#)
    });
    create_objects(&both, "dc2");

    assert_eq!(has_objects(&both.servers[0][0]), [true; 2]);
    eventually("dc2 has the copies", || match has_objects(&both.servers[1][0]) {
        [true, true] => Ok(()),
        found => Err(format!("{found:?}")),
    });
}
