//! What keeps strangers out of a cluster: the gossip key, and the refusal of public addresses. Each
//! machine has its own network namespace, and the "public" addresses exist only there.

mod gossip_key;
mod new_clusters;
mod public_sources;

use std::process::Command;

use support::namespaces::Namespaces;
use support::{Muster, Network};

const KEY: &str = "-encrypt=AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8=";
const ALIVE: u64 = 1;

/// The flags of the only server of a datacenter.
const ONLY_SERVER: [&str; 2] = ["-server", "-bootstrap-expect=1"];

/// Machines with the private addresses of [`Network::apart`].
struct Machines {
    namespaces: Namespaces,
    dir: tempfile::TempDir,
}

impl Machines {
    /// Creates the machines, and moves this thread to their router. `None` if the test is skipped.
    fn new(count: u8) -> Option<Self> {
        let namespaces = Namespaces::new(count)?;
        namespaces.enter();
        Some(Self { namespaces, dir: tempfile::tempdir().expect("a directory") })
    }

    /// Prepares the agent `nN` on machine `n`, which joins machine 1.
    fn prepare(&self, n: u8, flags: &[&str]) -> Muster {
        Muster::prepare_member(self.dir.path(), &Network::apart(), n, &format!("n{n}"), flags)
            .wrapped(self.namespaces.wrap(n))
    }

    fn start(&self, n: u8, flags: &[&str]) -> Muster {
        let mut agent = self.prepare(n, flags);
        agent.start();
        agent
    }

    /// Gives machine `n` a public address, and returns it.
    fn make_public(&self, n: u8) -> String {
        let address = format!("203.0.113.{n}");
        self.namespaces.add_address(n, &address);
        address
    }

    /// Runs a shell script on machine `n`, and returns its output.
    fn shell(&self, n: u8, script: &str) -> String {
        let wrap = self.namespaces.wrap(n);
        let output = Command::new(&wrap[0]).args(&wrap[1..]).args(["bash", "-c", script]).output();
        String::from_utf8_lossy(&output.expect("the shell runs").stdout).into_owned()
    }
}
