//! A permission covers each name under which callers find a service.

use serde_json::{Value, json};
use support::eventually;

use crate::harness::{ACL, DevAgent, PortClient, ROOT, admin, token};

const PORTS: &str = "ports { eureka = 8761, nacos = 8848 }";

/// A token that writes one service, and reads all.
struct Team<'a>(&'a DevAgent, String);

impl<'a> Team<'a> {
    fn new(agent: &'a DevAgent, service: &str) -> Self {
        let rules = format!(
            r#"service "{service}" {{ policy = "write" intentions = "write" }}
            service_prefix "" {{ policy = "read" }} node "host" {{ policy = "write" }}"#
        );
        Self(agent, token(agent, &rules))
    }

    fn send(&self, port: u16, method: &str, path: &str, body: &Value) -> u16 {
        let client = PortClient::of(self.0, port).with("X-Consul-Token", &self.1);
        client.send(method, path, body.to_string()).status
    }

    fn put(&self, path: &str, body: &Value) -> u16 {
        self.send(8500, "PUT", &format!("/v1/{path}"), body)
    }

    fn eureka(&self, app: &str, field: &str, names: &str) -> u16 {
        let body = json!({"instance": {"app": app, "hostName": "h", "ipAddr": "10.0.0.1",
            "dataCenterInfo": {"name": "MyOwn"}, field: names}});
        self.send(8761, "POST", &format!("/eureka/apps/{app}"), &body)
    }

    fn nacos(&self, service: &str) -> u16 {
        let query = format!("serviceName={service}&ip=10.0.0.2&port=1&accessToken={}", self.1);
        PortClient::of(self.0, 8848)
            .send("POST", &format!("/nacos/v1/ns/instance?{query}"), "")
            .status
    }
}

fn registration(service: &str) -> Value {
    json!({"Node": "host", "Address": "10.0.0.3", "Service": {"Service": service}})
}

#[test]
fn the_names_of_another_service_cannot_be_taken_over() {
    let lenient = ACL.replacen('{', "{ strict_service_permissions = false\n", 1);
    let agent = DevAgent::start(&format!("{PORTS} {lenient}"));
    let [a, b, grouped] = ["a--pay", "b", "a@@pay"].map(|name| Team::new(&agent, name));
    assert_eq!(a.eureka("A--PAY", "vipAddress", "pay.example"), 204);
    for field in ["vipAddress", "secureVipAddress"] {
        for (names, status) in [("b,A--Pay", 403), ("pay.example", 403), ("b,free", 204)] {
            assert_eq!(b.eureka("B", field, names), status, "{field} {names}");
        }
    }
    assert_eq!(a.eureka("A--PAY", "vipAddress", "pay.example"), 204);
    assert_eq!(grouped.nacos("a@@pay"), 403);
    for (name, status) in [("a--pay", 403), ("b", 200)] {
        let (mut mirror, notes) = (registration("b"), json!({"vipAddress": name}).to_string());
        mirror["Check"] =
            json!({"CheckID": "mirror:b", "Name": "m", "ServiceID": "b", "Notes": notes});
        assert_eq!(b.put("catalog/register", &mirror), status);
    }
}

#[test]
fn the_dns_label_of_another_service_cannot_be_taken_over() {
    let agent = DevAgent::start(&format!("{PORTS} {ACL}"));
    for names in [["a-pay", "a.pay"], ["b.c.d", "b-c.d"]] {
        assert_eq!(names.map(|name| Team::new(&agent, name).nacos(name)), [200, 403], "{names:?}");
    }
}

#[test]
fn default_permissions_cover_unused_names_and_quota() {
    let agent = DevAgent::start(&format!("{PORTS} {ACL}"));
    let [owner, other] = ["web", "Web"].map(|name| Team::new(&agent, name));
    assert_eq!(["free", "WEB"].map(|name| owner.eureka("WEB", "vipAddress", name)), [403, 204]);
    let rules = json!({"Limits": [{"Name": "all", "Rate": 100, "Period": "1h"}]});
    admin(&agent).put("/v1/traffic/rules/web", rules.to_string());
    assert_eq!([&owner, &other].map(|team| team.put("traffic/quota/web", &json!({}))), [200, 403]);
    eventually("the agent has the rules", || match other.put("traffic/quota/Web", &json!({})) {
        403 => Ok(()),
        status => Err(status.to_string()),
    });
}

#[test]
fn the_registered_spelling_decides_and_its_owner_can_undo_other_writes() {
    let agent = DevAgent::start(&format!("{PORTS} {ACL}"));
    let [owner, other] = ["web", "Web"].map(|name| Team::new(&agent, name));
    let intention = "connect/intentions/exact?source=b&destination=";
    let writes = || {
        [
            other.put("config", &json!({"Kind": "service-resolver", "Name": "Web"})),
            other.put(&format!("{intention}Web"), &json!({"Action": "allow"})),
            other.put("traffic/rules/Web", &json!({"Limits": [{"Name": "all", "Rate": 1}]})),
        ]
    };
    assert_eq!(writes(), [200; 3], "the name is free");
    assert_eq!(owner.eureka("WEB", "vipAddress", "web"), 204);
    assert_eq!(writes(), [403; 3]);
    for path in ["config/service-resolver/", intention, "traffic/rules/"] {
        assert_eq!(
            owner.send(8500, "DELETE", &format!("/v1/{path}web"), &json!({})),
            200,
            "{path}"
        );
    }
    assert_eq!(writes(), [403; 3]);
    assert_eq!(other.nacos("Web"), 403);
    assert_eq!(other.put("agent/service/register", &json!({"Name": "Web"})), 403);
    assert_eq!(other.put("catalog/register", &registration("Web")), 403);

    assert_eq!(Team(&agent, ROOT.to_owned()).nacos("Web"), 200);
    let found = &admin(&agent).get("/v1/catalog/service/web").json()[1];
    assert_eq!(found["ServiceName"], "Web");
    let removal = json!({"Node": found["Node"], "ServiceID": found["ServiceID"]});
    assert_eq!(owner.put("catalog/deregister", &removal), 200);
}

#[test]
fn the_limit_for_wrong_passwords_names_its_cause() {
    let agent = DevAgent::start(&format!("{PORTS} {ACL}"));
    let login = |n: u32| json!({"Name": "ann", "Password": n.to_string()}).to_string();
    let http = |n| PortClient::of(&agent, 8500).send("POST", "/v1/acl/login/password", login(n));
    let eureka = |n: u32| {
        PortClient::of(&agent, 8761).with_password("ann", &n.to_string()).get("/eureka/apps")
    };
    let limited = [
        (0..500).map(http).find(|answer| answer.status == 429),
        (500..1_000).map(eureka).find(|answer| answer.status == 429),
    ];
    for text in limited.map(|answer| answer.expect("limited").text()) {
        assert!(text.contains("too many wrong passwords"), "{text}");
    }
}

#[test]
fn a_repeated_wrong_password_does_not_lock_out_the_right_one() {
    let agent = DevAgent::start(&format!("{PORTS} {ACL}"));
    let user = |password: &str| json!({"Name": "ann", "Password": password, "Policies": [{"Name": "global-management"}]});
    admin(&agent).put("/v1/acl/user", user("new").to_string());
    let eureka = PortClient::of(&agent, 8761);
    let status = |password| eureka.with_password("ann", password).get("/eureka/apps").status;

    for _ in 0..150 {
        assert_eq!(status("old"), 401);
    }
    assert_eq!(status("new"), 200);

    admin(&agent).put("/v1/acl/user/ann", user("old").to_string());
    assert_eq!(status("old"), 200);
}
