//! Tests of names that have no records, but other names below them (RFC 8020).

use std::collections::BTreeMap;

use super::goldens::{NODATA, NXDOMAIN, check};
use super::{Catalog, TestClient};

fn client() -> TestClient {
    let web = || Catalog::default().node("foo", "10.1.2.3").service("web", 80).tag("v1.primary");
    TestClient::new(Catalog {
        datacenters: BTreeMap::from([("dc2", web())]),
        namespaces: BTreeMap::from([("dev", web())]),
        ..web()
    })
}

#[test]
fn all_parents_of_a_name_exist() {
    let mut client = client();
    client.zone.alt_domain = "a.b.consul".into();
    for name in [
        "foo.node.dc1.consul",
        "web.service.dc2.dc.consul",
        "web.service.dc2.consul",
        "web.service.dev.ns.consul",
        "web.service.dev.ns.default.ap.dc1.dc.consul",
        "web.service.dev.dc1.consul",
        "_web._tcp.service.consul",
        "_web._tcp.dc2.consul",
        "_q._tcp.query.consul",
        "0a010203.addr.dc1.consul",
        "a.b.consul",
        "3.2.1.10.in-addr.arpa",
        "f.0.ip6.arpa",
    ] {
        for (dot, _) in name.match_indices('.') {
            for kind in ["A", "SRV"] {
                check(&client, &format!("{} {kind}", &name[dot + 1..]), NODATA);
            }
        }
    }
    check(&client, "primary.web.service.consul A", NODATA);
    check(&client, "_web._tcp.consul A", NODATA);
}

#[test]
fn names_without_others_below_them_do_not_exist() {
    for asked in [
        "dc9.consul A",
        "service.dc9.consul A",
        "_tcp.dc9.consul A",
        "service.prod.ns.consul A",
        "prod.ns.consul A",
        "service.p.peer.consul A",
        "v1.web.service.consul A",
        "_db._tcp.consul SRV",
        "_db._tcp.service.consul A",
        "256.in-addr.arpa A",
        "home.arpa A",
    ] {
        check(&client(), asked, NXDOMAIN);
    }
}
