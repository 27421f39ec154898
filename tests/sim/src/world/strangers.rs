//! Servers that return with the disk of another cluster, whose servers had the same ids.
//!
//! A stranger is on the network, so the others send it Raft's messages and requests. But the
//! invariants of the cluster's log do not apply to it, and no client asks it directly.

use std::sync::Arc;
use std::time::Duration;

use model::rpc::{KvWrite, Op, Request};
use rt::Tasks;
use server::sim::{SimHost, SimServer};
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::{World, empty_directory, lock};
use crate::client::register_key;
use crate::disk::{Death, Disk};
use crate::scenario::Scenario;

/// Maximum time until the other cluster has stored a write.
const WRITE_MAX: Duration = Duration::from_secs(30);
/// Maximum number of writes in the other cluster. Its log can be shorter or longer than ours.
const WRITES_MAX: u64 = 300;

impl World {
    /// Runs another cluster for a while, and keeps the disks of its servers.
    pub(crate) async fn prepare_strangers(&self) -> Result<(), String> {
        let seed = self.rng.u64();
        let other = World::new(Scenario { seed, ..self.scenario.clone() });
        for number in 1..=self.scenario.voters {
            other.add(number, true)?;
            other.start(number).await;
        }

        for _ in 0..=self.rng.below(WRITES_MAX) {
            let written = timeout(WRITE_MAX, other.write_foreign_value()).await;
            written.map_err(|_| "the other cluster takes no writes")?;
        }
        other.tasks.stop();
        other.numbers().into_iter().for_each(|number| other.crash(number, Death::Kill));

        *lock(&self.foreign_disks) = other.numbers().into_iter().zip(other.disks()).collect();
        other.failure().map_or(Ok(()), Err)
    }

    /// Gives a register a value that no client of our cluster writes.
    async fn write_foreign_value(&self) {
        loop {
            let value = (u64::MAX - self.value()).to_string().into();
            let write = KvWrite::Set { key: register_key(0), value, flags: 0 };
            let Some(server) = self.any() else { return };
            if server.backend.ask(Request::new(Op::Kv(write))).await.is_ok() {
                return;
            }
            sleep(Duration::from_millis(50)).await;
        }
    }

    /// Crashes a server, runs it for a while with the disk of the other cluster, and then with its own
    /// again. There is only one stranger at a time, because two could elect each other.
    pub(crate) fn swap_disk(self: &Arc<Self>, number: u8) {
        let Some(disk) = lock(&self.foreign_disks).get(&number).cloned() else { return };
        if lock(&self.nodes).values().any(|node| node.is_stranger) {
            return;
        }

        self.crash(number, self.death());
        self.set_stranger(number, true);
        let world = Arc::clone(self);
        self.tasks.spawn_until_stop("stranger", async move {
            if let Err(what) = world.run_stranger(number, disk).await {
                world.fail(format!("server {number} with the disk of another cluster: {what}"));
            }
            world.set_stranger(number, false);
            world.start(number).await;
        });
    }

    fn set_stranger(&self, number: u8, is_stranger: bool) {
        if let Some(node) = lock(&self.nodes).get_mut(&number) {
            node.is_stranger = is_stranger;
        }
    }

    async fn run_stranger(self: &Arc<Self>, number: u8, disk: Disk) -> Result<(), String> {
        self.trace.note(format_args!("server {number} starts with the disk of another cluster"));
        let up = CancellationToken::new();
        let host = SimHost::new(0, false);
        let tasks = Tasks::on(Arc::clone(&host));
        let directory = empty_directory()?;
        let components = self.components(number, &disk, directory.path(), up.clone(), host);
        let started = server::sim::start(self.config(number, true), components, &tasks).await;
        let server = started.map_err(|error| error.to_string())?;

        let before = log_and_term(&server);
        self.net.attach(number, Arc::clone(&server.handler), up.clone());
        sleep(Duration::from_millis(500 + self.rng.below(5_000))).await;
        let after = log_and_term(&server);

        up.cancel();
        disk.die(Death::Kill, &self.rng);
        tasks.stop();
        self.tasks.spawn("end of server", async move { server.stop_remaining_tasks().await });

        if after != before {
            return Err(format!("its last entry and term went from {before:?} to {after:?}"));
        }
        Ok(())
    }
}

fn log_and_term(server: &SimServer) -> (Option<(u64, u64)>, Option<u64>) {
    let status = server.look();
    (status.last, status.vote.map(|(term, ..)| term))
}
