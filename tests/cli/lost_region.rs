//! Follows the manual's page on a lost region, while services call each other through their proxies.

use std::collections::BTreeMap;
use std::io::{self, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use support::eventually;
use support::process::BackgroundProcess;

use crate::secure_setup::{command_blocks, repository_file};
use crate::small_cluster::SmallCluster;

/// Port at which each proxy of `web` offers `db`.
const UPSTREAM_PORT: u16 = 9191;
const PAUSE: Duration = Duration::from_millis(50);

/// What must stay true while the administrator works. Datacenters are named by their server's address.
#[derive(Default)]
struct Invariants {
    /// The datacenters from which `web` has reached `db`.
    callers: Mutex<Vec<String>>,
    /// The datacenters that are asked about the leaked token, each with whether it has refused it.
    refusals: Mutex<BTreeMap<String, bool>>,
    is_over: AtomicBool,
}

/// Ends [`Invariants::watch`], also after a failure.
struct EndOfWatch<'a>(&'a Invariants);

impl Drop for EndOfWatch<'_> {
    fn drop(&mut self) {
        self.0.is_over.store(true, Ordering::Relaxed);
    }
}

impl Invariants {
    /// Returns the violations.
    fn watch(&self, token: &str) -> Vec<String> {
        let mut violations = Vec::new();
        while !self.is_over.load(Ordering::Relaxed) && violations.is_empty() {
            let callers = self.callers.lock().expect("no panic").clone();
            for ip in callers {
                violations
                    .extend(call(&ip).err().map(|error| format!("a call from {ip}: {error}")));
            }

            let refusals = self.refusals.lock().expect("no panic").clone();
            for (ip, has_refused) in refusals {
                match accepts(&ip, token) {
                    Some(true) if has_refused => {
                        violations.push(format!("{ip} accepts the token again"))
                    }
                    Some(false) => drop(self.refusals.lock().expect("no panic").insert(ip, true)),
                    _ => {}
                }
            }
            std::thread::sleep(PAUSE);
        }
        violations
    }

    /// Waits for the first call from a datacenter. All later ones must succeed.
    fn expect_calls_from(&self, ip: &str) {
        eventually(&format!("a call from {ip}"), || call(ip).map_err(|error| error.to_string()));
        self.callers.lock().expect("no panic").push(ip.to_owned());
    }

    /// Waits until a datacenter refuses the token. It must never accept it again.
    fn expect_refusal_at(&self, ip: &str, token: &str) {
        eventually(&format!("a refusal at {ip}"), || match accepts(ip, token) {
            Some(false) => Ok(()),
            other => Err(format!("{other:?}")),
        });
        self.refusals.lock().expect("no panic").insert(ip.to_owned(), true);
    }
}

/// Returns `None` if the server does not decide.
fn accepts(ip: &str, token: &str) -> Option<bool> {
    let path = format!("/v1/acl/token/self?token={token}");
    let response = support::http::http(&format!("{ip}:8500"), "GET", &path, b"").ok()?;
    [200, 403].contains(&response.status).then_some(response.status == 200)
}

/// Opens a new connection from `web` to `db`, so that both proxies check certificates.
fn call(ip: &str) -> io::Result<()> {
    let mut stream = TcpStream::connect((ip, UPSTREAM_PORT))?;
    stream.set_read_timeout(Some(support::PATIENCE))?;
    stream.read_exact(&mut [0])
}

fn start_proxy(cluster: &SmallCluster, ip: &str, flags: &[&str]) -> BackgroundProcess {
    let address = format!("-http-addr={ip}:8500");
    let token = format!("-token-file={}", cluster.dir.path().join("proxy.token").display());
    let args = [&["connect", "proxy", &address, &token], flags].concat();
    BackgroundProcess::with_stderr_file(
        &args,
        &cluster.dir.path().join(format!("proxy-{ip}{}", flags[0])),
    )
}

fn start_web(cluster: &SmallCluster, ip: &str, target: &str) -> BackgroundProcess {
    let upstream = format!("-upstream=db.service.{target}:{ip}:{UPSTREAM_PORT}");
    start_proxy(cluster, ip, &["-service=web", &upstream])
}

/// Starts a service that sends one byte to each caller, and its proxy.
fn start_db(cluster: &SmallCluster, ip: &str) -> BackgroundProcess {
    let listener = TcpListener::bind((ip, 0)).expect("a socket");
    let service = format!("-service-addr={}", listener.local_addr().expect("an address"));
    support::thread(move || {
        for mut stream in listener.incoming().flatten() {
            let _ = stream.write_all(b"!");
        }
    });
    start_proxy(cluster, ip, &["-service=db", &service, &format!("-listen={ip}:8443"), "-register"])
}

/// Creates the intention and the token for the proxies. Returns the accessor id and the secret of a
/// further token.
fn prepare_services(cluster: &SmallCluster) -> (String, String) {
    let script = r#"muster intention create web db >&2
        muster acl policy create -name=proxy \
            -rules='service_prefix "" { policy = "write" } node_prefix "" { policy = "read" }' >&2
        muster acl token create -policy-name=proxy | sed -n 's/^SecretID: *//p' >proxy.token
        muster acl token create -policy-name=proxy | sed -n 's/^\(Accessor\|Secret\)ID: *//p'"#;
    let ids = cluster.run(script).expect("created");
    let (accessor, secret) = ids.trim().split_once('\n').expect("two ids");
    (accessor.to_owned(), secret.to_owned())
}

#[test]
fn the_primary_is_lost_and_returns_without_a_failed_call_or_a_revived_token() {
    let mut cluster = SmallCluster::start();
    let [dc1, dc2, dc3, dc4] = [1, 2, 3, 4].map(|number| cluster.network.ip(number));
    let (accessor, leaked) = prepare_services(&cluster);
    cluster.add_datacenter("muster-cluster", "muster-dc2/server-1", 2);
    cluster.add_datacenter("muster-cluster", "muster-dc3/server-1", 3);

    let page = repository_file("docs/operating/lost-region.md")
        .replace("10.3.0.1 10.3.0.2 10.3.0.3", &dc4)
        .replace("ACCESSOR", &accessor);
    let blocks = command_blocks(&page);
    let [preview, promote, revoke, update, add, finish, reconnect, follow, move_back] = &blocks[..]
    else {
        panic!("{blocks:?}")
    };

    let mut proxies = vec![start_db(&cluster, &dc2), start_db(&cluster, &dc3)];
    proxies.extend([start_web(&cluster, &dc2, "dc3"), start_web(&cluster, &dc3, "dc2")]);
    let invariants = Invariants::default();
    for ip in [&dc2, &dc3] {
        invariants.expect_calls_from(ip);
        assert_eq!(accepts(ip, &leaked), Some(true));
        invariants.refusals.lock().expect("no panic").insert(ip.clone(), false);
    }

    let violations = std::thread::scope(|threads| {
        let watch = threads.spawn(|| invariants.watch(&leaked));
        let end = EndOfWatch(&invariants);

        cluster.agents[0].2.kill();
        cluster.work_in("muster-dc2");
        cluster.run(preview).expect("a preview");
        cluster.run(promote).expect("promoted");
        cluster.run(revoke).expect("revoked");
        invariants.expect_refusal_at(&dc2, &leaked);
        invariants.expect_refusal_at(&dc3, &leaked);
        cluster.run(update).expect("written");

        cluster.run(add).expect("written");
        cluster.add("muster-dc4/server-1", 4);
        cluster.run(finish).expect("the tokens are created");
        cluster.wait_for_copies("muster-dc4");
        proxies.push(start_web(&cluster, &dc4, "dc3"));
        invariants.expect_calls_from(&dc4);
        invariants.expect_refusal_at(&dc4, &leaked);

        // The former primary refuses the token before it can copy, and copies after a restart too.
        cluster.agents[0].2.start();
        cluster.agents[0].2.wait_for_leader();
        invariants.expect_refusal_at(&dc1, &leaked);
        cluster.work_in("muster-cluster");
        let said = cluster.run(reconnect).expect("connected");
        assert!(said.contains("Created the token \"replication in dc1\""), "{said}");
        cluster.restart(0);
        cluster.wait_for_copies("muster-cluster");
        cluster.run(follow).expect("followed");
        proxies.push(start_web(&cluster, &dc1, "dc2"));
        invariants.expect_calls_from(&dc1);

        cluster.run(move_back).expect("promoted");
        for dir in ["muster-dc2", "muster-dc3", "muster-dc4"] {
            cluster.wait_for_copies(dir);
        }
        cluster
            .run("! grep primary_datacenter muster-cluster/server-1/muster.hcl")
            .expect("the primary");

        drop(end);
        watch.join().expect("no panic")
    });

    assert_eq!(violations, [""; 0]);
    for ip in [&dc1, &dc2, &dc3, &dc4] {
        call(ip).expect("a call");
        assert_eq!(accepts(ip, &leaked), Some(false), "{ip}");
    }
}
