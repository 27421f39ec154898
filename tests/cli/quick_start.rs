//! Runs the quick start's tour of two datacenters on `scripts/dev-cluster`, and tests how that script fails.
//!
//! The commands run as printed, except that each datacenter gets a loopback network of its own.

use std::net::{TcpListener, TcpStream};
use std::time::Duration;

use support::process::program;
use support::{Network, within};

use crate::docs::{CLUSTER_START, Names, read, steps};
use crate::terminal::Terminal;

/// Time limit for the start. The script has shorter limits for its steps, and reports them.
const START_MAX: Duration = Duration::from_secs(300);
const READY: &str = "the cluster is ready";

/// The first three numbers of the addresses in each datacenter.
struct ClusterNetworks {
    dc1: String,
    dc2: String,
}

impl ClusterNetworks {
    fn claim() -> Self {
        let prefix = || Network::new().ip(1).strip_suffix(".1").expect("an address").to_owned();
        Self { dc1: prefix(), dc2: prefix() }
    }

    /// Replaces the page's addresses by those of these networks.
    fn translate(&self, text: &str) -> String {
        text.replace("127.0.0.", &format!("{}.", self.dc1))
            .replace("127.0.1.", &format!("{}.", self.dc2))
    }

    /// Starts the script with this program, and waits until it is ready or has given up.
    fn start_cluster(&self, binary: &str) -> Terminal {
        let mut terminal = Terminal::open(&[
            ("MUSTER_BINARY", binary),
            ("MUSTER_DC1_NETWORK", self.dc1.as_str()),
            ("MUSTER_DC2_NETWORK", self.dc2.as_str()),
        ]);
        terminal.run(&format!("{CLUSTER_START} &"));

        within(START_MAX, "the start of the cluster", || {
            let output = terminal.output();
            if output.contains(READY) || output.contains("stopped;") { Ok(()) } else { Err(output) }
        });
        terminal
    }

    /// Asserts that no program listens on an address, which is written as on the page.
    fn assert_closed(&self, address: &str) {
        assert!(TcpStream::connect(self.translate(address)).is_err(), "{address} is still open");
    }
}

/// Returns each command after the start of the cluster, with its printed output.
fn tour() -> Vec<(String, String)> {
    let (_, text) = read("docs/quick-start.md");
    let lines: Vec<&str> = text.lines().skip_while(|line| line.trim() != CLUSTER_START).collect();

    let found: Vec<(String, String)> = steps(&lines)
        .into_iter()
        .map(|step| (step.command, lines[step.shown].join("\n")))
        .collect();
    assert!(found.len() >= 15, "the tour has {} steps", found.len());
    found
}

#[test]
fn tour_works_as_printed() {
    let networks = ClusterNetworks::claim();
    let cluster = networks.start_cluster(program());
    assert!(cluster.output().contains(READY), "{}", cluster.output());

    let default_agent = networks.translate("127.0.0.1:8500");
    let mut terminal = Terminal::open(&[
        ("MUSTER_HTTP_ADDR", default_agent.as_str()),
        // Python's web server looks up the name of its address. Keep it from asking a resolver.
        ("RES_OPTIONS", "attempts:0"),
    ]);
    terminal.run("PATH=$PWD/target/debug:$PATH");

    let mut names = Names::default();
    for (command, shown) in tour() {
        let command = networks.translate(&command);
        let compared =
            terminal.run_and_check(&command, |output| names.matches(&shown, output.trim_end()));
        assert_eq!(compared, Ok(()), "$ {command}{shown}\nbut got:\n{}", terminal.output());
    }

    drop(terminal);
    drop(cluster);
    for address in ["127.0.0.1:8500", "127.0.0.12:8500", "127.0.1.1:8500", "127.0.1.11:8500"] {
        networks.assert_closed(address);
    }
}

#[test]
fn dev_cluster_names_a_taken_port_and_stops_its_agents() {
    let networks = ClusterNetworks::claim();
    let taken = networks.translate("127.0.0.2:8500");
    let _listener = TcpListener::bind(taken.as_str()).expect("a free port");

    let mut terminal = networks.start_cluster(program());
    let output = terminal.output();
    assert!(output.contains("A port of the cluster is taken"), "{output}");
    assert!(output.contains(taken.as_str()), "{output}");

    terminal.run("wait $!; echo $?");
    assert_eq!(terminal.output(), "1\n");
    networks.assert_closed("127.0.0.1:8500");
}

#[test]
fn dev_cluster_names_an_agent_that_ends_at_the_start() {
    let output = ClusterNetworks::claim().start_cluster("/bin/false").output();

    assert!(output.contains("agent s1 ended during the start"), "{output}");
    assert!(!output.contains("is taken"), "{output}");
}
