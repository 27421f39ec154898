//! Resolvers that forward queries to an agent. They run with the configuration that
//! `docs/using/dns.md` recommends, so that this page stays correct. `scripts/test` installs the
//! programs.

use std::fs::File;
use std::path::Path;
use std::process::{Child, Command, Stdio};

use serde_json::json;
use support::{Muster, Network, eventually, installed};

use super::{dig, short};

/// Port on which the resolvers listen.
const PORT: &str = "5300";

/// Digest of the key with which the root zone of the Internet is signed.
const ROOT_KEY: &str =
    ". DS 20326 8 2 E06D44B80B8F1D39A95C0B0D7C65D08458E880409BBC683457104237C7F8EC8D";

/// Returns the block of `docs/using/dns.md` that contains `mark`. In the block, the agent's
/// address `ip` replaces 127.0.0.1.
fn recipe(mark: &str, ip: &str) -> String {
    let page = format!("{}/docs/using/dns.md", env!("CARGO_MANIFEST_DIR"));
    let page = std::fs::read_to_string(page).expect("the page exists");
    let mut blocks = page.split("```").skip(1).step_by(2);
    let block = blocks.find(|block| block.contains(mark)).expect("the page has this block");
    let (_language, text) = block.split_once('\n').expect("a block has lines");
    text.replace("127.0.0.1", ip)
}

/// A running resolver; killed on drop.
struct Resolver(Child);

impl Resolver {
    fn start(dir: &Path, program: &str, args: &[&str]) -> Self {
        let log = File::create(dir.join(program)).expect("a log file");
        let child = Command::new(installed(program))
            .args(args)
            .stdin(Stdio::null())
            .stdout(log.try_clone().expect("a second handle"))
            .stderr(log)
            .spawn();
        Self(child.unwrap_or_else(|error| panic!("{program} does not start: {error}")))
    }
}

impl Drop for Resolver {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Starts an agent with a service on three nodes.
fn agent(dir: &Path, ip: &str) -> Muster {
    let dev = Muster::dev(dir, ip, &["-node=n"]);
    dev.wait_for_leader();
    for n in 1..=3 {
        let body = json!({"Node": format!("web{n}"), "Address": format!("10.0.0.{n}"),
            "Service": {"Service": "web", "Port": 8080}});
        dev.put("/v1/catalog/register", body.to_string());
    }
    dev
}

/// Checks lookups by name and by address, over UDP and TCP, through a resolver on `ip`.
fn check(dir: &Path, program: &str, ip: &str) {
    let ask = |args: &[&str]| short(ip, &[&["-p", PORT], args].concat());
    let addresses = ["10.0.0.1", "10.0.0.2", "10.0.0.3"];
    eventually(&format!("{program} passes queries on"), || {
        let found = ask(&["web.service.consul"]);
        let log = || std::fs::read_to_string(dir.join(program)).unwrap_or_default();
        if found == addresses { Ok(()) } else { Err(format!("{found:?}\n{}", log())) }
    });
    for transport in ["+notcp", "+tcp"] {
        assert_eq!(ask(&[transport, "wEb.Service.consul"]), addresses, "{program} {transport}");
        let srv = ask(&[transport, "_web._tcp.service.consul", "SRV"]);
        let targets = [1, 2, 3].map(|n| format!("1 1 8080 web{n}.node.dc1.consul."));
        assert_eq!(srv, targets, "{program} {transport}");
        assert_eq!(ask(&[transport, "web1.node.consul"]), ["10.0.0.1"], "{program} {transport}");
        let reverse = ask(&[transport, "-x", "10.0.0.2"]);
        assert_eq!(reverse, ["web2.node.dc1.consul."], "{program} {transport}");
        for missing in [&["no.service.consul"][..], &["-x", "10.9.9.9"]] {
            let whole = dig(ip, &[&["-p", PORT, transport], missing].concat());
            assert!(whole.contains("status: NXDOMAIN"), "{program} {transport}: {whole}");
        }
        let whole = dig(ip, &["-p", PORT, transport, "web.service.consul", "AAAA"]);
        assert!(whole.contains("NOERROR") && whole.contains("ANSWER: 0"), "{program}: {whole}");
    }
}

#[test]
fn dnsmasq_forwards_to_an_agent() {
    let dir = tempfile::tempdir().expect("a directory");
    let network = Network::new();
    let (dev, ip) = (agent(dir.path(), &network.ip(1)), network.ip(2));
    let file = dir.path().join("dnsmasq.conf");
    // Without `no-resolv`, queries for other names would go to the DNS servers of this machine.
    let settings = format!(
        "listen-address={ip}\nport={PORT}\nbind-interfaces\nno-resolv\nno-hosts\nuser=root\n\
         pid-file=\nstop-dns-rebind\n{}",
        recipe("rev-server=", &dev.ip)
    );
    std::fs::write(&file, settings).expect("written");
    let file = format!("--conf-file={}", file.display());
    let args = ["--keep-in-foreground", "--log-facility=-", &file];
    let _dnsmasq = Resolver::start(dir.path(), "dnsmasq", &args);
    check(dir.path(), "dnsmasq", &ip);
}

#[test]
fn unbound_forwards_to_an_agent() {
    let dir = tempfile::tempdir().expect("a directory");
    let network = Network::new();
    let (dev, ip) = (agent(dir.path(), &network.ip(1)), network.ip(2));
    let file = dir.path().join("unbound.conf");
    // As on a normal system, answers are validated with the key of the root zone. Queries for other
    // names also go to the agent, and the agent refuses them. So no query leaves this machine.
    let settings = format!(
        "server:\n  interface: {ip}\n  port: {PORT}\n  access-control: 127.0.0.0/8 allow\n  \
         do-daemonize: no\n  use-syslog: no\n  username: \"\"\n  chroot: \"\"\n  pidfile: \"\"\n  \
         directory: \"{dir}\"\n  trust-anchor: \"{ROOT_KEY}\"\n  \
         use-caps-for-id: yes\n  private-address: 10.0.0.0/8\n\
         forward-zone:\n  name: \".\"\n  forward-addr: {agent}@8600\n{recipe}",
        dir = dir.path().display(),
        agent = dev.ip,
        recipe = recipe("stub-zone:", &dev.ip)
    );
    std::fs::write(&file, settings).expect("written");
    let _unbound =
        Resolver::start(dir.path(), "unbound", &["-d", "-c", &file.display().to_string()]);
    check(dir.path(), "unbound", &ip);
}

/// Sends the same queries as systemd-resolved and CoreDNS. These programs cannot be installed for a
/// test: systemd-resolved would become the resolver of the machine.
#[test]
fn queries_of_other_resolvers_are_answered() {
    let dir = tempfile::tempdir().expect("a directory");
    let network = Network::new();
    let file = dir.path().join("dns.json");
    std::fs::write(&file, r#"{"dns_config": {"enable_truncate": true}}"#).expect("written");
    let dev = Muster::dev(
        dir.path(),
        &network.ip(1),
        &["-node=n", &format!("-config-file={}", file.display())],
    );
    dev.wait_for_leader();
    for n in 0..100 {
        let body = json!({"Node": format!("web{n}"), "Address": format!("10.0.0.{n}"),
            "Service": {"Service": "web", "Port": 8080}});
        dev.put("/v1/catalog/register", body.to_string());
    }
    let ip = dev.ip.clone();
    eventually("all instances", || {
        let found = short(&ip, &["+tcp", "web.service.consul"]).len();
        if found == 100 { Ok(()) } else { Err(found.to_string()) }
    });
    // Clients that validate signatures set the DO bit. The response repeats it.
    let signed = dig(&ip, &["+dnssec", "+bufsize=4096", "+ignore", "web.service.consul"]);
    assert!(signed.contains("ANSWER: 100,"), "{signed}");
    assert!(signed.contains("; EDNS: version: 0, flags: do; udp: 4096"), "{signed}");
    let newer = dig(&ip, &["+edns=1", "+noednsnegotiation", "web.service.consul"]);
    assert!(newer.contains("status: BADVERS") && newer.contains("EDNS: version: 0"), "{newer}");
    // Some resolvers write random letters of a name in upper case, which makes it harder to forge
    // an answer. The answer must contain the name in the same spelling.
    let mixed = dig(&ip, &["+norecurse", "wEb7.nOdE.CONSul"]);
    assert!(
        mixed.contains(";wEb7.nOdE.CONSul.") && mixed.contains("\nwEb7.nOdE.CONSul."),
        "{mixed}"
    );
    // After a truncated answer, the resolver repeats the query over TCP.
    let cut = dig(&ip, &["+bufsize=512", "+ignore", "web.service.consul"]);
    assert!(cut.contains("flags: qr aa tc rd;"), "{cut}");
    assert_eq!(short(&ip, &["+bufsize=512", "web.service.consul"]).len(), 100);
    // CoreDNS queries the root zone to check whether the server is up. Any response is sufficient.
    let health = dig(&ip, &[".", "NS"]);
    assert!(health.contains("status: REFUSED"), "{health}");
}
