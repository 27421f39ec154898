//! Fixed sequences of faults. They require more of the cluster than random faults can.

use std::time::Duration;

use model::rpc::{KvWrite, Op, Request};
use tokio::time::{Instant, sleep, sleep_until, timeout, timeout_at};

use crate::disk::{FAST, ONE_SECOND};
use crate::net::{LinkFault, PACKET_BYTES_MAX};
use crate::world::World;
use crate::world::waiters::SETTLING_TIME;

/// Maximum time until there is a leader, even on slow disks.
const ELECTION_MAX: Duration = Duration::from_secs(30);
/// Time for which each leader must keep its term on slow disks.
const TERM_MIN: Duration = Duration::from_secs(20);
/// Maximum time of a write on slow disks.
const WRITE_MAX: Duration = Duration::from_secs(15);
/// How long a server may repeat such a write. This is the default of `rpc_hold_timeout`.
const HOLD_MS: u64 = 7_000;

/// A leader and its term.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct LeaderTerm {
    server: u8,
    term: u64,
}

/// Applies each fault of links to a minority of followers. The leader must stay, and the rule for
/// waiters must have applied at a follower that lagged.
pub(crate) async fn laggards(world: &World) -> Result<(), String> {
    // The first reads are exempt from the rule, so give them time to end.
    sleep(SETTLING_TIME + Duration::from_secs(3)).await;
    let leader = wait_for_leader(world).await?;

    let rng = &world.rng;
    let mut followers = world.numbers();
    followers.retain(|number| *number != leader.server);
    let mut faults = [LinkFault::narrow(rng), LinkFault::delayed(rng), LinkFault::LargeLost];
    rng.shuffle(&mut faults[..]);

    for fault in faults {
        rng.shuffle(&mut followers);
        for number in &followers[..followers.len() / 2] {
            world.net.impair(*number, fault);
        }
        sleep(Duration::from_millis(5_000 + rng.below(3_000))).await;

        followers.iter().for_each(|number| world.net.repair(*number));
        sleep(Duration::from_millis(1_000 + rng.below(4_000))).await;
        require_leader(world, leader)?;
    }

    if world.waiters().heard_at_laggards == 0 {
        let what = format!("the rule for waiters never applied at a lagging follower: {faults:?}");
        return Err(failure(world, &what));
    }
    Ok(())
}

/// Makes each flush take a second on all servers, and later crashes the leader. Before and after the
/// crash, a leader must keep its term and commit writes.
pub(crate) async fn slow_disks(world: &World) -> Result<(), String> {
    sleep(Duration::from_millis(1_000 + world.rng.below(1_000))).await;
    world.trace.note(format_args!("fault: slow disks"));
    world.disks().iter().for_each(|disk| disk.set_pace(ONE_SECOND));

    // The leader may change until the servers have measured their disks.
    sleep(ELECTION_MAX).await;
    let first = current_leader(world).ok_or_else(|| no_leader(world))?;
    write_during_term(world, first).await?;

    world.crash(first.server, world.death());
    let second = wait_for_leader(world).await?;
    write_during_term(world, second).await
}

/// Makes each flush take a second on all followers. The leader must stay and commit. Then it crashes,
/// and the next leader may have the only fast disk.
pub(crate) async fn slow_followers(world: &World) -> Result<(), String> {
    sleep(SETTLING_TIME).await;
    let first = wait_for_leader(world).await?;

    world.trace.note(format_args!("fault: slow disks at the followers"));
    let disks = world.numbers().into_iter().zip(world.disks());
    let of_followers = Vec::from_iter(disks.filter(|(number, _)| *number != first.server));
    of_followers.iter().for_each(|(_, disk)| disk.set_pace(ONE_SECOND));
    write_during_term(world, first).await?;

    of_followers[0].1.set_pace(FAST);
    sleep(SETTLING_TIME).await;
    world.crash(first.server, world.death());
    let second = wait_for_leader(world).await?;
    write_during_term(world, second).await
}

/// Loses the leader's large packets, after which another server must lead. Then loses those of all
/// servers, after which that one must stay.
pub(crate) async fn wrong_mtu(world: &World) -> Result<(), String> {
    sleep(SETTLING_TIME).await;
    let first = wait_for_leader(world).await?;
    world.net.impair(first.server, LinkFault::LargeLost);
    write_large_value(world).await?;

    let second = current_leader(world).filter(|leader| leader.server != first.server);
    let second = second.ok_or_else(|| failure(world, "the leader did not give way"))?;
    world.numbers().into_iter().for_each(|number| world.net.impair(number, LinkFault::LargeLost));
    write_large_value(world).await?;

    sleep(TERM_MIN).await;
    require_leader(world, second)
}

/// Sends the leader a write that needs a large packet, and waits for the usual hold time.
async fn write_large_value(world: &World) -> Result<(), String> {
    let leader = world.leader().ok_or_else(|| no_leader(world))?;
    let value = vec![b'x'; 2 * PACKET_BYTES_MAX].into();
    let write = KvWrite::Set { key: "large".into(), value, flags: 0 };

    let end = Instant::now() + Duration::from_millis(HOLD_MS);
    _ = timeout_at(end, leader.backend.ask(Request::new(Op::Kv(write)))).await;
    sleep_until(end).await;
    Ok(())
}

/// Writes through random servers for [`TERM_MIN`]. Each write must succeed, and the leader must stay.
async fn write_during_term(world: &World, leader: LeaderTerm) -> Result<(), String> {
    world.trace.note(format_args!("{leader:?} must stay"));
    let end = Instant::now() + TERM_MIN;

    while Instant::now() < end {
        let server = world.any().ok_or("no server runs")?;
        let value = world.value().to_string().into();
        let write = KvWrite::Set { key: "slow".into(), value, flags: 0 };
        let mut request = Request::new(Op::Kv(write));
        request.hold_ms = HOLD_MS;

        let asked_us = world.trace.now_us();
        let answer = timeout(WRITE_MAX, server.backend.ask(request)).await;
        require_leader(world, leader)?;
        if !matches!(answer, Ok(Ok(_))) {
            let number = server.number;
            let what = format!("a write sent to server {number} at {asked_us} us got {answer:?}");
            return Err(failure(world, &what));
        }
    }
    Ok(())
}

async fn wait_for_leader(world: &World) -> Result<LeaderTerm, String> {
    let end = Instant::now() + ELECTION_MAX;
    while Instant::now() < end {
        if let Some(leader) = current_leader(world) {
            return Ok(leader);
        }
        sleep(Duration::from_millis(50)).await;
    }
    Err(no_leader(world))
}

fn current_leader(world: &World) -> Option<LeaderTerm> {
    let leader = world.leader()?;
    Some(LeaderTerm { server: leader.number, term: leader.server.look().term })
}

fn require_leader(world: &World, leader: LeaderTerm) -> Result<(), String> {
    if current_leader(world) == Some(leader) {
        return Ok(());
    }
    Err(failure(world, &format!("server {} did not keep its term {}", leader.server, leader.term)))
}

fn no_leader(world: &World) -> String {
    failure(world, &format!("no leader has committed an entry after {ELECTION_MAX:?}"))
}

fn failure(world: &World, what: &str) -> String {
    format!("{what}\nthe servers at {} us:\n{}", world.trace.now_us(), world.describe_servers())
}
