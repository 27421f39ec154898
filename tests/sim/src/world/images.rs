//! Servers that return from older images of their disks.
//!
//! If they are a majority, they forget committed entries, so the invariants of one log cannot hold. This
//! scenario has its own: no other server loses an entry that it has applied, and the majority goes on.

use std::sync::Arc;
use std::time::Duration;

use model::DEFAULT_NAMESPACE;
use model::rpc::{KvWrite, Op, Request};
use tokio::time::{sleep, timeout};

use super::{World, lock};
use crate::disk::{Death, Disk};

/// Maximum time of a write, with an election before it.
const WRITE_MAX: Duration = Duration::from_secs(30);
/// Time in which all servers learn that the last write is committed, and store that.
const SETTLING: Duration = Duration::from_secs(2);
/// Number of writes after all servers have met again, and the pause after each. Together they take several
/// rounds of the survey.
const LATER_WRITES: u64 = 30;
const LATER_PAUSE: Duration = Duration::from_millis(500);

/// The servers and the writes of one run.
struct ImageRun<'a> {
    world: &'a Arc<World>,
    /// The servers that return from images.
    restored: Vec<u8>,
    /// The servers that keep their disks.
    intact: Vec<u8>,
    /// The keys that were written after the images were taken.
    lost: Vec<String>,
}

/// Runs the scenario.
pub(crate) async fn play(world: &Arc<World>) -> Result<(), String> {
    let rng = &world.rng;
    for number in 1..=world.scenario.voters {
        world.add(number, true)?;
        world.start(number).await;
    }

    let mut restored = world.numbers();
    rng.shuffle(&mut restored);
    let is_majority = !world.scenario.seed.is_multiple_of(4);
    let intact = restored.split_off(restored.len() / 2 + usize::from(is_majority));
    let mut run = ImageRun { world, restored, intact, lost: Vec::new() };

    run.write_many(&world.numbers(), "early", 1 + rng.below(40)).await?;
    sleep(SETTLING).await;
    let images = run.take_images();

    // After one restart, the lost writes have the very term that the restored servers will use.
    for _ in 0..rng.below(4) {
        run.restart(&world.numbers()).await;
        run.write_many(&world.numbers(), "between", 1).await?;
    }
    run.lost = run.write_many(&world.numbers(), "lost", 1 + rng.below(60)).await?;
    sleep(SETTLING).await;

    run.separate_intact_servers();
    run.restore(images).await;
    if is_majority { run.go_on_without_the_others().await } else { run.catch_up().await }
}

impl ImageRun<'_> {
    fn take_images(&self) -> Vec<Disk> {
        let nodes = lock(&self.world.nodes);
        self.restored.iter().map(|number| nodes[number].disk.image()).collect()
    }

    async fn restart(&self, servers: &[u8]) {
        servers.iter().for_each(|number| self.world.crash(*number, Death::Kill));
        for number in servers {
            self.world.start(*number).await;
        }
    }

    /// Stops each intact server, or cuts it off while it runs on, perhaps as a leader.
    fn separate_intact_servers(&self) {
        let world = self.world;
        for number in &self.intact {
            for other in &self.restored {
                world.net.cut(*number, *other);
                world.net.cut(*other, *number);
            }
            if world.rng.below(2) == 0 {
                world.crash(*number, Death::Kill);
            }
        }
    }

    async fn restore(&self, images: Vec<Disk>) {
        let world = self.world;
        for (number, image) in self.restored.iter().zip(images) {
            world.crash(*number, Death::Kill);
            world.trace.note(format_args!("server {number} returns from an image"));
            if let Some(node) = lock(&world.nodes).get_mut(number) {
                node.disk = image;
            }
        }
        self.restart(&self.restored).await;
    }

    async fn reunite(&self) {
        self.world.net.heal_all();
        for number in &self.intact {
            self.world.start(*number).await;
        }
    }

    /// Checks that a restored minority gets all writes back.
    async fn catch_up(&self) -> Result<(), String> {
        self.reunite().await;
        self.write_many(&self.world.numbers(), "later", LATER_WRITES).await?;
        sleep(SETTLING).await;

        self.world.numbers().into_iter().try_for_each(|number| self.require_lost_writes(number))
    }

    /// Checks that a restored majority keeps its leader, and that the others stay out with their data.
    async fn go_on_without_the_others(&self) -> Result<(), String> {
        // The new log can be shorter than the old one, or so much longer that the fork is purged.
        let mut new = self.write_many(&self.restored, "new", 1 + self.world.rng.below(200)).await?;
        sleep(SETTLING).await;
        let term = self.term_of_the_majority();

        self.reunite().await;
        for round in 0..LATER_WRITES {
            new.extend(self.write_many(&self.restored, &format!("later-{round}"), 1).await?);
            sleep(LATER_PAUSE).await;
        }

        for number in &self.intact {
            self.require_lost_writes(*number)?;
            if let Some(key) = new.iter().find(|key| self.has(*number, key)) {
                return Err(format!("server {number} has applied {key} on top of another log"));
            }
            if self.world.server(*number).is_none_or(|running| running.server.ready()) {
                return Err(format!("server {number} does not stay out"));
            }
        }
        match self.term_of_the_majority() {
            now if now == term => Ok(()),
            now => Err(format!("the leader of term {term:?} was deposed by term {now:?}")),
        }
    }

    fn term_of_the_majority(&self) -> Option<u64> {
        let running = self.restored.iter().filter_map(|number| self.world.server(*number));
        running.map(|it| it.server.look().term).max()
    }

    fn require_lost_writes(&self, number: u8) -> Result<(), String> {
        match self.lost.iter().find(|key| !self.has(number, key)) {
            Some(key) => Err(format!("server {number} has lost the applied write of {key}")),
            None => Ok(()),
        }
    }

    fn has(&self, number: u8, key: &str) -> bool {
        let state = self.world.server(number).map(|running| running.server.state());
        state.is_some_and(|state| state.kv(DEFAULT_NAMESPACE, key.as_bytes()).is_some())
    }

    /// Writes new keys, each through one of these servers. Returns the keys.
    async fn write_many(&self, at: &[u8], prefix: &str, count: u64) -> Result<Vec<String>, String> {
        let keys: Vec<String> = (0..count).map(|number| format!("{prefix}/{number}")).collect();
        for (key, number) in keys.iter().zip(at.iter().cycle()) {
            let written = timeout(WRITE_MAX, self.write(*number, key)).await;
            written.map_err(|_| format!("server {number} does not write {key}"))?;
        }
        Ok(keys)
    }

    async fn write(&self, number: u8, key: &str) {
        loop {
            let write = KvWrite::Set { key: key.to_owned().into(), value: "v".into(), flags: 0 };
            if let Some(server) = self.world.server(number)
                && server.backend.ask(Request::new(Op::Kv(write))).await.is_ok()
            {
                return;
            }
            sleep(Duration::from_millis(50)).await;
        }
    }
}
