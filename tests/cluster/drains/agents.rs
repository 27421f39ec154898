//! The last command for a node or an instance wins, wherever it was given.

use std::time::Duration;

use serde_json::json;
use support::{Muster, Network, eventually, within};

use super::{counts, listed, maint, shut_down, wait_for_counts, wait_for_start};

/// Time in which an agent must learn of a request. It would find it by itself after a minute or more.
const SOON: Duration = Duration::from_secs(10);

/// A server, and the agent `c2` with the service `web`.
struct SmallCluster {
    server: Muster,
    agent: Muster,
    network: Network,
    dir: tempfile::TempDir,
}

impl SmallCluster {
    fn start() -> Self {
        let dir = tempfile::tempdir().expect("a directory");
        let network = Network::new();
        let server = Muster::server(dir.path(), &network, 1, 1);
        let agent = Muster::client(dir.path(), &network, 2);
        agent.wait_for_node("c2");

        agent.put("/v1/agent/service/register", r#"{"Name": "web"}"#);
        wait_for_counts(&server, "web", (1, 1));
        Self { server, agent, network, dir }
    }

    /// Returns whether the instance is out of use at its agent, and in the catalog.
    fn is_out(&self) -> (bool, bool) {
        let at_agent = self.agent.get("/v1/agent/health/service/id/web").status == 503;
        (at_agent, counts(&self.server, "web?consistent") == Ok((1, 0)))
    }

    #[track_caller]
    fn wait_for(&self, is_out: bool) {
        eventually("agent and catalog agree", || match self.is_out() {
            found
                if found == (is_out, is_out)
                    && listed(&self.server).len() == usize::from(is_out) =>
            {
                Ok(())
            }
            found => Err(format!("{found:?}")),
        });
    }

    /// Begins or ends the node's maintenance with a check in the catalog, without waiting for the agent.
    fn request(&self, status: &str) {
        let check = json!({"CheckID": "_node_maintenance", "Name": "m", "Status": status});
        let body = json!({"Node": "c2", "SkipNodeUpdate": true, "Check": check});
        self.server.put("/v1/catalog/register", body.to_string());
    }
}

#[test]
fn commands_at_the_agent_and_elsewhere_hold_when_they_return() {
    let cluster = SmallCluster::start();
    for target in [&[][..], &["-service=web"]] {
        let steps = [(true, true), (false, false), (false, true), (true, false), (false, true)];
        for (is_remote, enable) in
            steps.into_iter().chain([(true, true), (true, false), (true, false)])
        {
            let mut flags = vec![if enable { "-enable" } else { "-disable" }];
            flags.extend(target);
            flags.extend(is_remote.then_some("-node=c2"));

            maint(if is_remote { &cluster.server } else { &cluster.agent }, &flags);
            assert_eq!(cluster.is_out(), (enable, enable), "{flags:?}");
        }
    }
    assert!(!cluster.server.get("/v1/health/node/c2").text().contains("_maintenance"));
}

#[test]
fn agent_learns_of_a_request_at_once_and_keeps_it_through_a_reboot() {
    let mut cluster = SmallCluster::start();
    cluster.request("critical");
    within(SOON, "the agent follows", || {
        if cluster.is_out() == (true, true) { Ok(()) } else { Err("in use".into()) }
    });

    for (status, is_out) in [("passing", false), ("critical", true)] {
        // The signal arrives together with the news of the request.
        cluster.agent.signal(libc::SIGSTOP);
        cluster.request(status);
        cluster.agent.signal(libc::SIGTERM);
        cluster.agent.signal(libc::SIGCONT);
        cluster.agent.wait(support::PATIENCE);
        wait_for_counts(&cluster.server, "web", (0, 0));

        cluster.agent.start();
        wait_for_start(&cluster.agent);
        assert_eq!(cluster.is_out().0, is_out);
        wait_for_counts(&cluster.server, "web", (1, usize::from(!is_out)));
    }
}

#[test]
fn command_says_that_an_agent_has_not_confirmed_it() {
    let mut cluster = SmallCluster::start();
    cluster.agent.kill();

    let (code, out, error) = cluster.server.command(&["maint"], &["-enable", "-node=c2"]);
    assert_eq!((code, &*out), (2, "Node maintenance is now enabled for \"c2\"\n  web on c2\n"));
    assert!(error.contains("has not confirmed this"), "{error}");
    assert_eq!(listed(&cluster.server), ["default c2 - - unconfirmed -"]);

    cluster.agent.start();
    wait_for_start(&cluster.agent);
    cluster.wait_for(true);
}

#[test]
fn command_at_an_agent_without_servers_is_ordered_by_its_time() {
    let mut cluster = SmallCluster::start();
    cluster.agent.kill();
    cluster.request("critical");
    cluster.server.kill();

    // This command is later than the request, changes nothing at the agent, and must outlast a crash.
    cluster.agent.start();
    wait_for_start(&cluster.agent);
    maint(&cluster.agent, &["-disable"]);
    cluster.agent.kill();
    cluster.server.start();
    cluster.agent.start();
    cluster.agent.wait_for_leader();
    cluster.wait_for(false);

    // This one is earlier than the request.
    cluster.server.kill();
    let given = cluster.agent.start_command(&["maint"], &["-enable"]);
    assert_eq!(given.end(support::PATIENCE).0, 0);
    cluster.agent.kill();
    cluster.server.start();
    cluster.server.wait_for_leader();
    cluster.request("passing");
    cluster.agent.start();
    cluster.agent.wait_for_leader();
    cluster.wait_for(false);
}

#[test]
fn all_instances_of_a_service_are_drained_and_listed() {
    let cluster = SmallCluster::start();
    let server = &cluster.server;
    server.put("/v1/namespace/shop", "{}");
    let others = (3..=7).map(|n| Muster::client(cluster.dir.path(), &cluster.network, n));
    let others: Vec<Muster> = others.collect();
    for agent in others.iter().chain([&cluster.agent]) {
        agent.wait_for_leader();
        agent.put("/v1/agent/service/register?ns=shop", r#"{"Name": "cart"}"#);
    }
    let external = json!({"Node": "db", "Address": "10.0.0.9", "Service": {"Service": "cart"}});
    server.put("/v1/catalog/register?ns=shop", external.to_string());
    wait_for_counts(server, "cart?ns=shop", (7, 7));

    let cart = ["-namespace=shop", "-service-name=cart"];
    let out = maint(server, &[&cart[..], &["-enable", "-reason=move"]].concat());
    assert_eq!(out.matches("Service maintenance is now enabled for \"cart\" on").count(), 7);
    assert_eq!(counts(server, "cart?ns=shop"), Ok((7, 0)));
    let out = maint(server, &["-enable", "-node=c2", "-reason=disk"]);
    assert!(out.ends_with("  web on c2\n  cart on c2 in the namespace shop\n"), "{out}");
    let rows = listed(server);
    assert_eq!(rows[..2], ["default c2 - - drained disk", "shop c2 cart cart drained move"]);
    assert_eq!(rows.len(), 8);

    let (code, _, error) = server.command(&["maint"], &[&cart[..], &["-disable"]].concat());
    assert_eq!((code, &*error), (0, "\"cart\" on \"c2\" stays out of use: Its node is drained\n"));
    assert_eq!(counts(server, "cart?ns=shop"), Ok((7, 6)));
}

#[test]
fn drains_outlast_a_reboot_after_the_token_of_their_operator_has_gone() {
    let dir = tempfile::tempdir().expect("a directory");
    let network = Network::new();
    let acl = |tokens: &str| {
        format!(r#"-hcl=acl {{ enabled = true, default_policy = "deny", tokens {{ {tokens} }} }}"#)
    };
    let of_server = acl(r#"initial_management = "root", agent = "root""#);
    let server =
        Muster::member(dir.path(), &network, 1, "s1", &["-server", "-bootstrap", &of_server]);
    server.wait_for_leader();
    let token = |body: serde_json::Value| {
        let create = || server.http("PUT", "/v1/acl/token?token=root", body.to_string()).try_json();
        let created = eventually("a token", create);
        ["SecretID", "AccessorID"].map(|field| created[field].as_str().expect("an id").to_owned())
    };
    let [of_node, _] = token(json!({"NodeIdentities": [{"NodeName": "c2", "Datacenter": "dc1"}]}));
    let [of_services, _] =
        token(json!({"ServiceIdentities": [{"ServiceName": "web"}, {"ServiceName": "db"}]}));
    let [operator, accessor] = token(json!({"Policies": [{"Name": "global-management"}]}));

    let mut agent =
        Muster::member(dir.path(), &network, 2, "c2", &[&acl(&format!("agent = {of_node:?}"))]);
    agent.wait_for_leader();
    for name in ["web", "db"] {
        agent.put(
            &format!("/v1/agent/service/register?token={of_services}"),
            json!({"Name": name}).to_string(),
        );
        wait_for_counts(&server, &format!("{name}?token=root"), (1, 1));
    }
    let as_operator = format!("-token={operator}");
    maint(&agent, &[&as_operator, "-enable"]);
    maint(&agent, &[&as_operator, "-enable", "-service=web"]);
    maint(&server, &[&as_operator, "-enable", "-node=c2", "-service=db"]);
    assert_eq!(
        server.http("DELETE", &format!("/v1/acl/token/{accessor}?token=root"), "").status,
        200
    );

    shut_down(&mut agent);
    wait_for_counts(&server, "web?token=root", (0, 0));
    agent.start();
    for name in ["web", "db"] {
        wait_for_counts(&server, &format!("{name}?token=root"), (1, 0));
    }
    assert_eq!(maint(&server, &["-token=root", "-list"]).matches("drained").count(), 3);
}
