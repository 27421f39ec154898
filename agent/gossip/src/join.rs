//! Joins the cluster, and joins it again after members were lost. This implements the setting
//! `retry_join`.

pub(crate) mod attempt;
pub(crate) mod former;
mod id_conflict;
pub(crate) mod known;
mod servers;

use std::future::ready;
use std::sync::Arc;
use std::time::Duration;

use futures_util::stream::{self, StreamExt};
use model::gossip::members::Membership;
use rt::{Backoff, Clock, ProblemHandle, Rng};
use tokio::time::timeout;

use self::attempt::{AttemptResult, PARALLEL, contact_known, join_entries, join_known};
use self::id_conflict::IdConflict;
use self::known::KnownPeers;
use crate::config::JoinSettings;
use crate::discovery::JoinEntrySource;
use crate::handle::{AnsweringNode, Gossip};
use crate::pool::PoolKind;
use crate::problems;

/// Time after which the members of a run that has left and the addresses from `muster join` are tried,
/// although the other addresses may still answer.
const FALLBACK_AFTER: Duration = Duration::from_secs(2);
/// The first pause between two attempts.
const PAUSE_MIN: Duration = Duration::from_secs(1);
/// Pause between attempts while a live node seems to have our name or id. Meanwhile, the members
/// check whether that node is alive. Once it is marked as failed, this node can join.
const TAKEN_PAUSE: Duration = Duration::from_secs(1);
/// Maximum number of pauses of length [`TAKEN_PAUSE`]. The usual, longer pauses follow. Detecting a
/// failure takes about four of the short pauses.
const TAKEN_PAUSES: u32 = 10;

/// The error with which the agent exits when all allowed attempts to join have failed (Consul:
/// `retry_max`).
#[derive(Debug, thiserror::Error)]
#[error("agent: max join {pool} retry exhausted, exiting ({attempts} attempts; last: {last})")]
pub struct JoinExhausted {
    /// The pool that this node tried to join.
    pub pool: PoolKind,
    /// Number of attempts.
    pub attempts: u32,
    /// Why the last attempt failed.
    pub last: String,
}

/// Joins the cluster. Tries the configured addresses and the peers of the previous run until a
/// member answers. The first attempt is immediate. The pauses after it are 1, 2, 4 ... s up to the
/// configured interval, with jitter.
///
/// If an address turns out to be our own, this is not a failure. But if other addresses are
/// configured too, the search continues until one of them answers, or until this node knows another
/// member.
pub async fn run(
    gossip: Arc<Gossip>,
    settings: JoinSettings,
    clock: Clock,
    rng: Rng,
) -> Result<(), JoinExhausted> {
    let former = gossip.former.with_entries(&settings.addresses).await;
    if search(&gossip, &settings, &former, &clock, &rng).await? == SearchOutcome::OnlyOurselves {
        tracing::info!("no other node to join: all join addresses belong to this node");
    }
    if !former.is_empty() {
        gossip.former.forget(&settings.addresses).await;
    }
    Ok(())
}

/// The outcome of trying all addresses until a member answers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum SearchOutcome {
    /// There was no address to try.
    Nothing,
    Members,
    OnlyOurselves,
}

/// `former` are tried only if no other address answers.
async fn search(
    gossip: &Gossip,
    settings: &JoinSettings,
    former: &KnownPeers,
    clock: &Clock,
    rng: &Rng,
) -> Result<SearchOutcome, JoinExhausted> {
    let peers = &gossip.peers;
    if settings.addresses.is_empty() && peers.is_empty() {
        return Ok(SearchOutcome::Nothing);
    }

    let since = clock.now();
    let mut next_pause = pauses(settings.interval, rng);
    let (mut failed, mut taken) = (0_u32, 0_u32);
    let mut id_conflict = IdConflict::default();
    let mut problem = join_problem(gossip);
    loop {
        let attempt = attempt_with_fallback(gossip, &settings.addresses, former).await;
        attempt.publish(gossip);

        let others = gossip.members().alive().count() > 1;
        // In two cases, it is enough that this node knows any other live member: if a configured
        // address is our own, or if no addresses are configured. In the second case, only peers of
        // the previous run can be tried, and they may be gone for good.
        let enough = attempt.ourselves > 0 || settings.addresses.is_empty();
        if attempt.members > 0 || (enough && others) {
            for error in attempt.lookup_errors() {
                tracing::warn!(%error, "a join entry has led to no address");
            }
            let took = clock.now().duration_since(since);
            tracing::info!(members = attempt.members, ?took, "join completed");
            return Ok(SearchOutcome::Members);
        }
        let Some(last) = attempt.error() else {
            return Ok(SearchOutcome::OnlyOurselves);
        };
        if attempt.ourselves == 0 && !settings.addresses.is_empty() {
            failed += 1;
            if settings.attempts_max > 0 && failed >= settings.attempts_max {
                let last = last.to_owned();
                return Err(JoinExhausted { pool: gossip.pool, attempts: failed, last });
            }
        }

        let time_for_id = id_conflict.on_attempt(attempt.is_id_taken() && !others, clock.now());
        if time_for_id == Some(Duration::ZERO) {
            tracing::error!(error = %last, "{}", id_conflict::EXPLANATION);
            problem.fail(id_conflict::EXPLANATION);
            gossip.link.stopped_joining.get_or_init(|| id_conflict::EXPLANATION);
            return std::future::pending().await;
        }

        taken += u32::from(attempt.is_taken());
        let soon = attempt.is_taken() && taken <= TAKEN_PAUSES;
        let pause = if soon { TAKEN_PAUSE.min(settings.interval) } else { next_pause() };
        let pause = pause.min(time_for_id.unwrap_or(pause));
        problem.fail(last);
        tracing::warn!(error = %last, retry_in = ?pause, "join failed, will retry");

        // A limited number of attempts must last for as long as the operator expects.
        let may_hurry = settings.attempts_max == 0 && !attempt.is_taken();
        let earlier = if peers.is_empty() && attempt.ourselves == 0 { former } else { peers };
        tokio::select! {
            biased;
            () = tokio::time::sleep(pause) => {}
            () = until_sought(gossip), if may_hurry => {}
            () = until_one_answers(gossip, earlier), if may_hurry && !earlier.is_empty() => {}
        }
    }
}

/// Waits for a datagram, and at least for [`PAUSE_MIN`]. Members keep sending some to the last run of this
/// node, so the first one that gets through shows that a partition has ended.
async fn until_sought(gossip: &Gossip) {
    tokio::join!(gossip.link.sought.notified(), tokio::time::sleep(PAUSE_MIN));
}

/// Contacts one of the `known` members of the last run after each [`PAUSE_MIN`], until one answers. If
/// they have restarted too, or have seen this node leave, they send it no datagrams.
async fn until_one_answers(gossip: &Gossip, known: &KnownPeers) {
    let mut members = known.members.clone();
    gossip.rng.shuffle(&mut members);
    let paced = stream::iter(members.into_iter().cycle()).then(|address| async move {
        tokio::time::sleep(PAUSE_MIN).await;
        address
    });

    let answers = paced.map(|address| contact_known(gossip, known, address));
    let answers = answers.buffer_unordered(PARALLEL);
    answers.any(|answer| ready(matches!(answer, Ok(AnsweringNode::Member(_))))).await;
}

/// Contacts the configured entries and the members of the last run. If none of them answers soon,
/// also contacts the `former` members and the addresses from `muster join`.
async fn attempt_with_fallback(
    gossip: &Gossip,
    entries: &[String],
    former: &KnownPeers,
) -> AttemptResult {
    let mut trying = Box::pin(async {
        let configured = join_entries(gossip, entries, JoinEntrySource::Settings);
        let (configured, known) = tokio::join!(configured, join_known(gossip, &gossip.peers));
        configured.and(known)
    });
    let early = timeout(FALLBACK_AFTER, &mut trying).await.ok();
    let is_unanswered = match &early {
        Some(done) => done.is_unanswered(),
        None => gossip.members().alive().count() <= 1,
    };

    let finishing = async {
        match early {
            Some(done) => done,
            None => trying.await,
        }
    };
    if !is_unanswered {
        return finishing.await;
    }

    let none = KnownPeers::default();
    let former = if gossip.peers.is_empty() { former } else { &none };
    let manual = gossip.link.manual_entries();
    let (mut done, of_former, of_manual) = tokio::join!(
        finishing,
        join_known(gossip, former),
        join_entries(gossip, &manual, JoinEntrySource::Client)
    );
    done.members += of_former.members + of_manual.members;
    done
}

/// The delays of [`keep`], which joins the cluster again.
#[derive(Debug, Clone, Copy)]
pub(crate) struct RejoinDelays {
    /// Time after the first successful join at which all addresses are tried once more. Some nodes
    /// may have started later than this one and found only each other.
    pub(crate) second_look: Duration,
    /// If more than half of the members are missing for this long, this node joins again, because a
    /// partition may have divided the pool. Members that merely restart are back sooner.
    pub(crate) thin: Duration,
    /// If a server or a whole datacenter is missing for this long, this node looks for it. It may have
    /// been replaced by servers that know no member of this pool.
    pub(crate) serverless: Duration,
}

const REJOIN_DELAYS: RejoinDelays = RejoinDelays {
    second_look: Duration::from_secs(10),
    thin: Duration::from_secs(60),
    serverless: Duration::from_secs(5),
};

/// Runs after [`run`], and never ends. Joins the cluster again after a minute in which this node
/// was alone, or in which more than half of the members that it once knew were missing. Also does so
/// while a server or a datacenter is missing.
pub async fn keep(gossip: Arc<Gossip>, settings: JoinSettings, clock: Clock, rng: Rng) -> ! {
    keep_with(REJOIN_DELAYS, gossip, settings, clock, rng).await
}

/// Like [`keep`], with these delays.
pub(crate) async fn keep_with(
    delays: RejoinDelays,
    gossip: Arc<Gossip>,
    settings: JoinSettings,
    clock: Clock,
    rng: Rng,
) -> ! {
    tokio::select! {
        biased;
        never = keep_members(delays, &gossip, settings.clone(), &clock, &rng) => never,
        never = servers::keep(delays.serverless, &gossip, &settings, &rng) => never,
    }
}

/// Joins the cluster again whenever most members are missing.
async fn keep_members(
    delays: RejoinDelays,
    gossip: &Gossip,
    settings: JoinSettings,
    clock: &Clock,
    rng: &Rng,
) -> ! {
    if settings.addresses.is_empty() && gossip.peers.is_empty() {
        std::future::pending::<!>().await;
    }
    let settings = JoinSettings { attempts_max: 0, ..settings };
    tokio::time::sleep(delays.second_look).await;
    join_entries(gossip, &settings.addresses, JoinEntrySource::Settings).await.publish(gossip);
    let mut most = 1;
    loop {
        most = until(gossip, most, is_thin).await;
        let back = until(gossip, most, |live, most| !is_thin(live, most));
        if let Ok(now) = timeout(delays.thin, back).await {
            most = now;
            continue;
        }
        if most > 1 {
            tracing::info!(
                members_before = most,
                "lost contact with most members: trying the join addresses again"
            );
        }
        // The search also ends when other members find this node. It cannot fail, because the
        // number of its attempts is unlimited.
        let none = KnownPeers::default();
        tokio::select! {
            biased;
            _ = until(gossip, most, |live, most| !is_thin(live, most)) => {}
            _ = search(gossip, &settings, &none, clock, rng) => {}
        }
        // No address led to the members that are still missing, so stop expecting these members.
        most = gossip.members().alive().count();
    }
}

/// Returns whether this node is alone, or now knows fewer than half of the members that it once
/// knew.
fn is_thin(live: usize, most: usize) -> bool {
    live <= 1 || live * 2 < most
}

/// Waits until `wanted` returns true. Its arguments are the current number of live members, and the
/// highest number so far. Returns the highest number.
async fn until(gossip: &Gossip, mut most: usize, wanted: impl Fn(usize, usize) -> bool) -> usize {
    let mut members = gossip.members();
    loop {
        let live = members.alive().count();
        most = most.max(live);
        if wanted(live, most) {
            return most;
        }
        members = gossip.changed(members.sequence).await;
    }
}

/// Returns the source of the pauses between attempts to join: about 1, 2, 4 ... s up to a limit.
fn pauses(longest: Duration, rng: &Rng) -> impl FnMut() -> Duration {
    let mut pause = Duration::ZERO;
    move || {
        pause = Backoff { first: PAUSE_MIN, longest }.after(pause);
        rng.spread(pause)
    }
}

fn join_problem(gossip: &Gossip) -> ProblemHandle {
    if gossip.pool == PoolKind::Lan { problems::JOIN.handle() } else { problems::JOIN_WAN.handle() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_that_is_alone_or_misses_more_than_half_joins_again() {
        for (live, most, thin) in
            [(1, 1, true), (1, 9, true), (2, 3, false), (2, 4, false), (2, 5, true), (9, 9, false)]
        {
            assert_eq!(is_thin(live, most), thin, "{live} of {most}");
        }
    }
}
