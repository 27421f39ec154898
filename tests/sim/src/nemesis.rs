//! Injects faults, one after another.

pub(crate) mod scripts;

use std::sync::Arc;
use std::time::Duration;

use model::NodeId;
use model::gossip::members::MemberState;
use model::rpc::{Op, Request};
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use crate::client::Client;
use crate::disk::{Death, FAST, ONE_SECOND, SLOW};
use crate::net::{LinkFault, Weather, node_id};
use crate::world::{Running, World};

/// Highest number that a server can have. Each new server gets the next number.
const SERVERS_MAX: u8 = 12;
/// Number of times that `usurp` restarts the other servers to get its candidate elected as leader.
const USURP_TRIES: usize = 15;
/// Time limit for requests to openraft's core task, which may not answer because the server's
/// process is paused.
const CORE_MAX: Duration = Duration::from_secs(2);
/// Duration of a pause, in milliseconds, after which gossip may report the paused process as
/// failed.
const GOSSIP_NOTICES_MS: u64 = 3_000;

/// Injects faults until its task is stopped.
pub(crate) async fn run(world: Arc<World>) {
    let (least, most) = world.scenario.pause_ms;
    loop {
        sleep(Duration::from_millis(least + world.rng.below(most - least + 1))).await;
        one(&world).await;
    }
}

async fn one(world: &Arc<World>) {
    let faults = world.scenario.faults;
    let table: [(u64, &str); 30] = [
        (faults.isolate, "isolate"),
        (faults.one_way, "one way"),
        (faults.split, "split"),
        (faults.heal, "heal"),
        (faults.weather, "weather"),
        (faults.breaks, "break"),
        (faults.crash, "crash"),
        (faults.bounce, "bounce"),
        (faults.fuse, "fuse"),
        (faults.sync, "sync fails"),
        (faults.slow, "slow"),
        (faults.blackout, "blackout"),
        (faults.transfer, "transfer"),
        (faults.snapshot, "snapshot"),
        (faults.remove, "remove"),
        (faults.suspect, "suspect"),
        (faults.usurp, "usurp"),
        (faults.file_sync, "file sync fails"),
        (faults.full, "full"),
        (faults.stumble, "stumble"),
        (faults.dump, "dump"),
        (faults.lag, "lag"),
        (faults.pause, "pause"),
        (faults.doze, "doze"),
        (faults.replace, "replace"),
        (faults.wipe, "wipe"),
        (faults.slow_link, "slow link"),
        (faults.large_lost, "large lost"),
        (faults.slow_disks, "slow disks"),
        (faults.stranger, "stranger"),
    ];
    let total = table.iter().map(|(weight, _)| weight).sum();
    let mut drawn = world.rng.below(total);
    let mut chosen = "";
    for (weight, name) in table {
        if drawn < weight {
            chosen = name;
            break;
        }
        drawn -= weight;
    }
    let Some(victim) = world.any() else { return };
    world.trace.note(format_args!("fault: {chosen} {}", victim.number));
    if !matches!(chosen, "heal" | "slow link" | "large lost") {
        world.waiters().on_fault();
    }
    strike(world, chosen, victim).await;
}

async fn strike(world: &Arc<World>, fault: &str, victim: Running) {
    let rng = &world.rng;
    let numbers = world.numbers();
    let number = victim.number;
    let other = numbers[rng.below(numbers.len() as u64) as usize];
    match fault {
        "isolate" => cut(world, &[number], &numbers, true),
        "one way" => world.net.cut(number, other),
        "split" => split(world, numbers),
        "heal" => world.net.heal_all(),
        "weather" => world.net.set_weather(Weather {
            lost: rng.below(200),
            twice: rng.below(200),
            delay_us: (100, 2_000 + rng.below(40_000)),
        }),
        "break" => world.net.break_pair(number, other),
        "crash" => crash(world, number, 50 + rng.below(6_000)),
        "bounce" => crash(world, number, rng.below(15)),
        "fuse" => victim.disk.light_fuse(rng.below(60)),
        "sync fails" => victim.disk.fail_next_sync(),
        "file sync fails" => victim.disk.fail_next_file_sync(),
        "full" => {
            victim.disk.set_full(true);
            later(world, rng.below(5_000), move |_| victim.disk.set_full(false));
        }
        "stumble" => {
            victim.disk.light_fuse_of_next(rng.below(40));
            crash(world, number, rng.below(1_000));
        }
        "dump" => {
            ask_for_snapshot(&victim).await;
            sleep(Duration::from_micros(rng.below(15_000))).await;
            crash(world, number, rng.below(1_000));
        }
        "lag" => lag(world, &victim).await,
        "doze" => doze(world).await,
        "replace" => replace(world, number).await,
        "wipe" => wipe(world, number),
        "stranger" => world.swap_disk(number),
        "pause" => pause(world, victim),
        "slow" => {
            victim.disk.set_pace(SLOW);
            later(world, rng.below(5_000), move |_| victim.disk.set_pace(FAST));
        }
        "blackout" => blackout(world, numbers),
        "transfer" => order(world, &victim, Op::TransferLeader { to: None }),
        "snapshot" => {
            ask_for_snapshot(&victim).await;
            sleep(Duration::from_millis(20)).await;
            let _ = timeout(CORE_MAX, victim.server.purge()).await;
        }
        "remove" => remove(world, &victim, other),
        "suspect" => {
            world.rumour(other, MemberState::Failed);
            later(world, rng.below(5_000), move |world| world.rumour(other, MemberState::Alive));
        }
        "usurp" => usurp(world).await,
        "slow link" if rng.below(2) == 0 => impair(world, number, LinkFault::narrow(rng)),
        "slow link" => impair(world, number, LinkFault::delayed(rng)),
        "large lost" => impair(world, number, LinkFault::LargeLost),
        "slow disks" => slow_down_disks(world),
        _ => {}
    }
}

/// Impairs the links to a server for a while.
fn impair(world: &Arc<World>, number: u8, fault: LinkFault) {
    world.net.impair(number, fault);
    later(world, 2_000 + world.rng.below(10_000), move |world| world.net.repair(number));
}

/// Makes each flush take a second on all servers for a while.
fn slow_down_disks(world: &Arc<World>) {
    world.disks().iter().for_each(|disk| disk.set_pace(ONE_SECOND));
    later(world, 2_000 + world.rng.below(8_000), |world| {
        world.trace.note(format_args!("all disks are fast again"));
        world.disks().iter().for_each(|disk| disk.set_pace(FAST));
    });
}

/// Cuts the network between two halves of the servers, usually in both directions.
fn split(world: &World, mut numbers: Vec<u8>) {
    world.rng.shuffle(&mut numbers);
    let (left, right) = numbers.split_at(numbers.len() / 2);
    cut(world, left, right, world.rng.below(4) > 0);
}

/// Crashes all servers at once.
fn blackout(world: &Arc<World>, numbers: Vec<u8>) {
    let how = world.death();
    for number in numbers {
        world.crash(number, how);
        world.restart_later(number, world.rng.below(2_000));
    }
}

/// Loses a server for good and replaces it. Does so only while all servers run and vote, because a
/// cluster of three can lose only one server for good.
async fn replace(world: &Arc<World>, number: u8) {
    if !crate::run::all_vote(world) || !fresh_left(&world.numbers()) {
        return;
    }
    if let Err(what) = world.replace(number).await {
        world.fail(what);
    }
    if let Some(other) = world.any() {
        order(world, &other, Op::RemovePeer { id: node_id(number) });
    }
}

/// Empties a server's disk. Does so only while all servers vote and none has just lost its log. So
/// the other servers have all the data that this server had.
fn wipe(world: &Arc<World>, number: u8) {
    if !crate::run::all_vote(world) || !world.all_have_a_log() {
        return;
    }
    if let Err(what) = world.wipe(number) {
        world.fail(what);
    }
    world.restart_later(number, world.rng.below(2_000));
}

/// Removes a server from the Raft configuration. Does nothing if there are only two voters. If the
/// remaining voter were lost, the cluster could not recover, because it takes a minute to add
/// another voter. For the same reason, does nothing while a voter does not run. It may have been
/// replaced, and would then never return.
fn remove(world: &Arc<World>, at: &Running, number: u8) {
    let running: Vec<NodeId> = world.running().iter().map(|one| node_id(one.number)).collect();
    let voters = at.server.look().voters;
    let is_safe = |half: &Vec<NodeId>| half.len() > 2 && half.iter().all(|id| running.contains(id));
    if !voters.is_empty() && voters.iter().all(is_safe) && running.len() == world.numbers().len() {
        order(world, at, Op::RemovePeer { id: node_id(number) });
    }
}

/// Writes through one server and reads from another. Runs as a separate task that continues when
/// the fault ends, because its writes must be in the history.
async fn contest(world: &Arc<World>, at: &Running, then_at: &Running) {
    let (client, at, then_at) = (Client::new(world, 400), at.clone(), then_at.clone());
    let done = CancellationToken::new();
    let end = done.clone().drop_guard();
    world.tasks.spawn("contest", async move {
        client.contest(&at, &then_at).await;
        drop(end);
    });
    done.cancelled().await;
}

/// Runs `what` after a delay.
fn later(world: &Arc<World>, after_ms: u64, what: impl FnOnce(&World) + Send + 'static) {
    let world = Arc::clone(world);
    world.clone().tasks.spawn_until_stop("later", async move {
        sleep(Duration::from_millis(after_ms)).await;
        what(&world);
    });
}

/// Asks a server to take a snapshot. The request has a time limit, because the server may be
/// paused.
async fn ask_for_snapshot(victim: &Running) {
    let _ = timeout(CORE_MAX, victim.server.snapshot()).await;
}

/// Pauses a process at whatever point it has reached. In half of the cases, this is the leader's
/// process.
fn pause(world: &Arc<World>, victim: Running) {
    let rng = &world.rng;
    let leader = world.running().into_iter().find(|running| running.server.look().leads);
    let victim = leader.filter(|_| rng.below(2) == 0).unwrap_or(victim);
    let time_ms = match rng.below(10) {
        0..6 => 100 + rng.below(900),
        6..9 => 1_000 + rng.below(4_000),
        _ => 5_000 + rng.below(25_000),
    };
    let number = victim.number;
    world.trace.note(format_args!("server {number} is stopped for {time_ms} ms"));
    victim.host.pause();
    later(world, time_ms, move |world| {
        world.trace.note(format_args!("server {number} goes on"));
        victim.wake(world.trace.now_us());
    });
    // In half of the long pauses, gossip reports the process as failed.
    if time_ms > GOSSIP_NOTICES_MS && rng.below(2) == 0 {
        let noticed = move |state| move |world: &World| world.rumour(number, state);
        later(world, GOSSIP_NOTICES_MS, noticed(MemberState::Failed));
        later(world, time_ms + rng.below(1_000), noticed(MemberState::Alive));
    }
}

/// Returns whether another server can be added. The number of servers is limited, because the
/// invariants keep data for each of them.
fn fresh_left(numbers: &[u8]) -> bool {
    numbers.last().is_some_and(|last| *last < SERVERS_MAX)
}

/// Pauses the leader until another server leads, and then resumes the old leader. The old leader
/// must not answer reads from its outdated state.
async fn doze(world: &Arc<World>) {
    let leads = |running: &Running| running.server.look().leads;
    let Some(former) = world.running().into_iter().find(leads) else { return };
    former.host.pause();
    let mut new = None;
    for _ in 0..200 {
        sleep(Duration::from_millis(10)).await;
        let leader = |running: &Running| running.number != former.number && leads(running);
        new = world.running().into_iter().find(leader);
        if new.is_some() {
            break;
        }
    }
    // The new leader may need some time until it accepts writes.
    sleep(Duration::from_millis(world.rng.below(100))).await;
    if let Some(new) = new {
        world.trace.note(format_args!("{} dozed while {} led", former.number, new.number));
        let contest = contest(world, &new, &former);
        let waking = async {
            sleep(Duration::from_millis(world.rng.below(40))).await;
            former.wake(world.trace.now_us());
        };
        tokio::join!(contest, waking);
    }
    former.wake(world.trace.now_us());
}

/// Lets a server fall so far behind that it needs a snapshot. In most cases, also crashes the
/// server while it receives the snapshot.
async fn lag(world: &Arc<World>, victim: &Running) {
    let (rng, number) = (&world.rng, victim.number);
    cut(world, &[number], &world.numbers(), true);
    sleep(Duration::from_millis(1_500 + rng.below(1_000))).await;
    for running in world.running() {
        if running.number != number {
            ask_for_snapshot(&running).await;
            sleep(Duration::from_millis(30)).await;
            let _ = timeout(CORE_MAX, running.server.purge()).await;
        }
    }
    world.net.heal_all();
    sleep(Duration::from_millis(rng.below(400))).await;
    if rng.below(3) > 0 {
        crash(world, number, rng.below(1_000));
    }
}

fn cut(world: &World, left: &[u8], right: &[u8], both: bool) {
    for a in left {
        for b in right.iter().filter(|b| *b != a) {
            world.net.cut(*a, *b);
            if both {
                world.net.cut(*b, *a);
            }
        }
    }
}

fn crash(world: &Arc<World>, number: u8, down_ms: u64) {
    world.crash(number, world.death());
    world.restart_later(number, down_ms);
}

fn order(world: &Arc<World>, at: &Running, op: Op) {
    let (world, at) = (Arc::clone(world), at.clone());
    world.clone().tasks.spawn_until_stop("order", async move {
        let mut request = Request::new(op);
        request.hold_ms = 2_000;
        let answer = timeout(Duration::from_secs(5), at.backend.ask(request)).await;
        let text = answer.map(|answer| answer.map(|_| ()).map_err(|error| error.to_string()));
        world.trace.note(format_args!("order at {}: {text:?}", at.number));
    });
}

/// Makes a follower campaign while the leader is running. The follower is cut off from the leader
/// but has the whole log.
///
/// The other servers restart. They must not vote before the lease that they granted to the leader
/// has expired.
async fn usurp(world: &Arc<World>) {
    world.net.heal_all();
    world.hush(true);
    sleep(Duration::from_millis(300 + world.rng.below(700))).await;
    let running = world.running();
    let leader = running.iter().find(|running| running.server.look().leads);
    let Some(leader) = leader.map(|leader| leader.number) else { return world.hush(false) };
    let mut others: Vec<u8> =
        world.numbers().into_iter().filter(|number| *number != leader).collect();
    world.rng.shuffle(&mut others);
    let Some((usurper, rest)) = others.split_first() else { return world.hush(false) };
    cut(world, &[leader], &[*usurper], true);
    sleep(Duration::from_millis(600)).await;
    for _ in 0..USURP_TRIES {
        // The leader has just heard from the other servers. Cut the leader off, so that it does not
        // learn that they vote for another server.
        cut(world, &[leader], rest, true);
        for number in rest {
            world.crash(*number, Death::Kill);
            world.restart_later(*number, world.rng.below(3));
        }
        for _ in 0..50 {
            sleep(Duration::from_millis(3)).await;
            if leads(world, *usurper) {
                break;
            }
        }
        if leads(world, *usurper) {
            if let (Some(new), Some(old)) = (world.server(*usurper), world.server(leader)) {
                contest(world, &new, &old).await;
            }
            break;
        }
        for number in rest {
            world.net.heal(leader, *number);
            world.net.heal(*number, leader);
        }
        sleep(Duration::from_millis(250 + world.rng.below(150))).await;
    }
    world.trace.note(format_args!("usurper {usurper} leads: {}", leads(world, *usurper)));
    world.hush(false);
    sleep(Duration::from_millis(400)).await;
    world.net.heal_all();
}

fn leads(world: &World, number: u8) -> bool {
    world.server(number).is_some_and(|running| running.server.look().leads)
}
