//! A network whose links can be cut. Each server has its own network namespace, and all traffic
//! passes through the namespace of a router. The router can silently drop packets. Needs root. All
//! addresses exist only inside these namespaces.

use std::fs::File;
use std::os::fd::AsRawFd as _;
use std::process::Command;
use std::sync::atomic::{AtomicU32, Ordering};

use super::Network;

static NEXT: AtomicU32 = AtomicU32::new(0);

/// Last byte of the router's address. Threads that [enter](Namespaces::enter) the router's
/// namespace also have this address.
const ROUTER: u8 = 254;

/// The namespaces; deleted on drop.
#[derive(Debug)]
pub struct Namespaces {
    prefix: String,
    servers: u8,
}

fn ip(arguments: &str) -> Result<(), String> {
    run("ip", arguments)
}

fn run(program: &str, arguments: &str) -> Result<(), String> {
    let output = Command::new(program)
        .args(arguments.split(' '))
        .output()
        .map_err(|error| format!("{program}: {error}"))?;
    if output.status.success() {
        return Ok(());
    }
    let text = String::from_utf8_lossy(&output.stderr);
    Err(format!("{program} {arguments}: {}", text.trim()))
}

impl Namespaces {
    /// Creates namespaces for servers 1 to `servers`. If that is not possible, skips the test and
    /// returns `None`.
    pub fn new(servers: u8) -> Option<Self> {
        let skip = |why: &String| crate::skip(&format!("cannot create network namespaces ({why})"));
        Self::create(servers).inspect_err(skip).ok()
    }

    fn create(servers: u8) -> Result<Self, String> {
        let number = NEXT.fetch_add(1, Ordering::Relaxed);
        let prefix = format!("mt{}-{number}-", std::process::id());
        // If a later step fails, dropping this value removes the namespaces.
        let namespaces = Self { prefix, servers };
        let router = namespaces.name(0);
        ip(&format!("netns add {router}"))?;
        ip(&format!("-n {router} link set lo up"))?;
        namespaces.inside(0, "sysctl -q -w net.ipv4.ip_forward=1")?;
        let network = Network::apart();
        let gate = network.ip(ROUTER);
        for n in 1..=servers {
            let (space, address) = (namespaces.name(n), network.ip(n));
            ip(&format!("netns add {space}"))?;
            ip(&format!("-n {space} link set lo up"))?;
            ip(&format!("link add v{n} netns {router} type veth peer name eth0 netns {space}"))?;
            ip(&format!("-n {router} addr add {gate}/32 dev v{n}"))?;
            ip(&format!("-n {router} link set v{n} up"))?;
            ip(&format!("-n {router} route add {address}/32 dev v{n}"))?;
            ip(&format!("-n {space} addr add {address}/32 dev eth0"))?;
            ip(&format!("-n {space} link set eth0 up"))?;
            ip(&format!("-n {space} route add {gate}/32 dev eth0"))?;
            ip(&format!("-n {space} route add default via {gate}"))?;
        }
        Ok(namespaces)
    }

    fn name(&self, n: u8) -> String {
        format!("{}{n}", self.prefix)
    }

    fn inside(&self, n: u8, command: &str) -> Result<(), String> {
        ip(&format!("netns exec {} {command}", self.name(n)))
    }

    /// Gives server `n` an additional address. The number 0 stands for the router.
    pub fn add_address(&self, n: u8, address: &str) {
        self.change_address("add", n, address);
        if n != 0 {
            let router = self.name(0);
            ip(&format!("-n {router} route replace {address}/32 dev v{n}")).expect("a route");
        }
    }

    /// Removes an address that [`Self::add_address`] has given.
    pub fn remove_address(&self, n: u8, address: &str) {
        self.change_address("del", n, address);
    }

    fn change_address(&self, verb: &str, n: u8, address: &str) {
        let device = if n == 0 { "lo" } else { "eth0" };
        ip(&format!("-n {} addr {verb} {address}/32 dev {device}", self.name(n)))
            .expect("a change");
    }

    /// Returns the command that runs a program in the namespace of server `n`.
    pub fn wrap(&self, n: u8) -> Vec<String> {
        vec!["nsenter".to_owned(), format!("--net=/run/netns/{}", self.name(n))]
    }

    /// Moves the calling thread into the router's namespace, together with the threads and
    /// processes that it starts later. From there every server can be reached, even if its links to
    /// other servers are cut.
    pub fn enter(&self) {
        let path = format!("/run/netns/{}", self.name(0));
        let space = File::open(&path).expect("the router's namespace");
        // SAFETY: setns takes two numbers and touches no memory of ours; the file is open.
        #[expect(unsafe_code, reason = "the standard library cannot change a thread's namespace")]
        let result = unsafe { libc::setns(space.as_raw_fd(), libc::CLONE_NEWNET) };
        assert_eq!(result, 0, "setns: {}", std::io::Error::last_os_error());
    }

    /// Drops all packets from `from` to `to`.
    pub fn cut(&self, from: u8, to: u8) {
        let network = Network::apart();
        let rule = format!("from {} to {}", network.ip(from), network.ip(to));
        ip(&format!("-n {} rule add {rule} blackhole pref 100", self.name(0))).expect("a rule");
    }

    /// Drops all packets to a port of server `n`, over UDP and TCP.
    pub fn block(&self, n: u8, port: u16) {
        let rule = format!("to {} dport {port}", Network::apart().ip(n));
        ip(&format!("-n {} rule add {rule} blackhole pref 100", self.name(0))).expect("a rule");
    }

    /// Answers all packets to server `n` with the ICMP message "port unreachable", as a firewall's `REJECT`
    /// does. Needs `nft`. [`Self::mend`] does not end this.
    pub fn reject(&self, n: u8) {
        let rule = format!("ip daddr {} reject", Network::apart().ip(n));
        let chain = format!("chain forward {{ type filter hook forward priority 0; {rule}; }}");
        self.inside(0, &format!("nft add table ip firewall {{ {chain}; }}")).expect("a rule");
    }

    /// Sets the MTU of the router's end of the link to server `n`, as on the port of a switch. Larger
    /// packets are lost in both directions, and no ICMP message reports it. Needs `nft`.
    pub fn set_mtu(&self, n: u8, bytes: u16) {
        let chain = "chain output { type filter hook output priority 0; ip protocol icmp drop; }";
        self.inside(0, &format!("nft add table ip silent {{ {chain}; }}")).expect("a rule");

        // A virtual link would pass a large packet that stands for several segments.
        ip(&format!("-n {} link set eth0 gso_max_segs 1", self.name(n))).expect("single segments");
        ip(&format!("-n {} link set v{n} mtu {bytes}", self.name(0))).expect("an MTU");
    }

    /// Limits what server `n` sends to this many kilobits a second. Needs `tc`.
    pub fn limit_rate(&self, n: u8, kbit: u32) {
        let limit = format!("tbf rate {kbit}kbit burst 16kb latency 20ms");
        self.inside(n, &format!("tc qdisc add dev eth0 root {limit}")).expect("a limit");
    }

    /// Restores all links.
    pub fn mend(&self) {
        while ip(&format!("-n {} rule del pref 100", self.name(0))).is_ok() {}
    }
}

impl Drop for Namespaces {
    fn drop(&mut self) {
        for n in 0..=self.servers {
            let _ = ip(&format!("netns del {}", self.name(n)));
        }
    }
}
