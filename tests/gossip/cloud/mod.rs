//! Tests entries of `retry_join` that name a cloud. All of them lead to mocks on loopback addresses.

mod aws;
mod discover;
mod mock;
mod slow;

use support::process::cli_with;
use support::{Muster, Network, PATIENCE};
use tempfile::TempDir;

/// A part of each secret in these tests.
const SECRET: &str = "s3cret";
/// The status of a live member.
const ALIVE: u64 = 1;

/// The folder and the addresses of one test.
struct Site {
    dir: TempDir,
    network: Network,
}

impl Site {
    fn new() -> Self {
        Self { dir: tempfile::tempdir().expect("a directory"), network: Network::new() }
    }

    /// Starts the server `s1` at the address 1.
    fn server(&self) -> Muster {
        let server = Muster::dev(self.dir.path(), &self.network.ip(1), &["-node=s1"]);
        server.wait_for_leader();
        server
    }

    /// Starts the agent `n2` at the address 2, with the most detailed log.
    fn agent(&self, variables: &[(&str, &str)], arguments: &[&str]) -> Muster {
        let ip = self.network.ip(2);
        let mut all = vec![
            format!("-bind={ip}"),
            format!("-client={ip}"),
            format!("-data-dir={}", self.dir.path().join("n2").display()),
        ];
        let common = ["-node=n2", "-retry-interval=1s", "-log-level=trace"];
        all.extend(common.iter().chain(arguments).map(|argument| (*argument).to_owned()));

        let mut agent = Muster::prepare(self.dir.path(), &ip, "n2", all);
        for (name, value) in variables {
            agent = agent.variable(name, value);
        }
        agent.start();
        agent
    }

    /// Runs `muster validate` with these entries, and with the site's folder as its `PATH`. Returns
    /// the exit code and the output.
    fn validate(&self, entries: &[&str]) -> (i32, String) {
        let settings = serde_json::json!({
            "data_dir": self.dir.path(), "bind_addr": self.network.ip(2), "retry_join": entries,
        });
        let file = self.dir.path().join("settings.json");
        std::fs::write(&file, settings.to_string()).expect("written");

        let (code, out, error) =
            cli_with(&[("PATH", self.folder())], &["validate", &file.display().to_string()]);
        (code, out + &error)
    }

    fn folder(&self) -> &str {
        self.dir.path().to_str().expect("UTF-8")
    }
}

/// Waits until the agent has joined the server, and checks that its log has no secret.
#[track_caller]
fn assert_joins(agent: &Muster) {
    agent.wait_for_members(PATIENCE, ALIVE, &["n2", "s1"]);
    let log = agent.wait_for_log("join completed");
    assert!(!log.contains(SECRET), "{log}");
}
