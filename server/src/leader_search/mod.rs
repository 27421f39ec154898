//! A server that has no contact with a leader, or lags behind it, asks the other servers.
//!
//! If one of them reaches the leader, it becomes the *relay*: the agent in this process sends its
//! requests there, as a client agent would. If none does, this server answers from its own data.
//! `verdict` draws the conclusions from the answers (no I/O).

mod verdict;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{join_all, try_join};
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt as _, StreamExt as _};
use model::acl::{AclRead, RecheckRequest};
use model::gossip::members::Membership;
use model::rpc::Consistency;
use model::rpc::{Op, Request};
use rt::Clock;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep};

pub(crate) use self::verdict::{SearchResult, ServerAnswers};
use crate::config::Config;
use crate::consensus::{Consensus, Leadership};
use crate::peers::{Peers, ServerStatus};
use crate::watched::{ValueReceiver, ValueSender};

/// Pause between two rounds of questions.
const ROUND_PAUSE: Duration = Duration::from_millis(500);

/// Time limit of each question. Agents wait two seconds for an election before they declare an outage,
/// and the first round must end before that.
const QUESTION_MAX: Duration = Duration::from_secs(1);

/// Time after the start in which no relay is used. The leader normally connects sooner, and the
/// service manager must not take a server for ready that has yet to catch up. The agent declares an
/// outage after three seconds, and needs the relay before that.
const START_TIME: Duration = Duration::from_millis(1_500);

/// A server that lags asks the leader this much later than the followers to be its relay. The link to
/// the leader may be the slow one, and the leader has the most work.
const LEADER_DELAY: Duration = Duration::from_millis(100);

/// The state of the search, shared by its task and the endpoint.
#[derive(Debug, Default)]
pub(crate) struct LeaderSearch {
    result: ValueSender<SearchResult>,
    doubt: Notify,
}

/// Everything that the task of the search depends on.
pub(crate) struct SearchContext {
    pub(crate) search: Arc<LeaderSearch>,
    pub(crate) config: Arc<Config>,
    pub(crate) consensus: Arc<dyn Consensus>,
    pub(crate) gossip: Arc<dyn Membership>,
    pub(crate) peers: Arc<dyn Peers>,
    pub(crate) clock: Clock,
}

impl LeaderSearch {
    /// Returns the latest result. It is the default one while this server reaches the leader itself.
    pub(crate) fn result(&self) -> SearchResult {
        self.result.get()
    }

    pub(crate) fn set_result(&self, result: SearchResult) {
        self.result.set_if_new(result);
    }

    pub(crate) fn watch(&self) -> ValueReceiver<SearchResult> {
        self.result.watch()
    }

    /// Reports that a request could not be forwarded. A firewall may let the leader connect to this
    /// server, but not this server to the leader.
    pub(crate) fn on_forward_failed(&self) {
        self.doubt.notify_one();
    }
}

impl SearchContext {
    /// Searches whenever the leader is out of reach or this server lags, until the server stops.
    pub(crate) async fn run(self) {
        let started = self.clock.now();
        let mut leadership = self.consensus.leadership();
        let mut lags = self.consensus.lags();
        loop {
            tokio::select! {
                biased;
                lost = leadership.until(|now| now.leader.is_none()) => if lost.is_err() { return },
                () = self.search.doubt.notified() => {}
                Ok(()) = lags.changed() => if !lags.get() { continue },
            }
            self.until_leader_is_reached(started).await;
            self.publish(SearchResult::default());
        }
    }

    async fn until_leader_is_reached(&self, started: Instant) {
        let began = self.clock.now();
        let mut leadership = self.consensus.leadership();
        loop {
            let before = leadership.get_new();
            let relay = self.search.result().relay;
            let round = async {
                if self.lags_behind(&before) {
                    self.publish(self.find_current_server(&before).await);
                    sleep(ROUND_PAUSE).await;
                    return false;
                }

                // A copy of a running server would register its own address under that server's name.
                let may_relay =
                    self.clock.now() >= started + START_TIME && !self.gossip.is_id_refused();
                // A single late message can name a leader that will not answer, so the others are
                // asked at the same time.
                let asking = self.ask_others(relay, may_relay, began).map(Ok);
                let catching_up = self
                    .has_caught_up(&before)
                    .map(|is_done| if is_done { Err(()) } else { Ok(()) });
                let Ok(((), result)) = try_join(catching_up, asking).await else { return true };
                self.publish(result);
                sleep(ROUND_PAUSE).await;
                false
            };
            let is_elected = |now: &Leadership| now.leader.is_some() && *now != before;
            tokio::select! {
                biased;
                // The search goes on until this server has all that the agent has read at a relay. It begins
                // a new round, because the running one may wait for the old leader.
                Ok(now) = leadership.until(is_elected) => {
                    if !self.search.result().has_relayed && !self.lags_behind(&now) {
                        return;
                    }
                }
                is_reached = round => if is_reached { return },
            }
        }
    }

    fn lags_behind(&self, leadership: &Leadership) -> bool {
        leadership.is_follower() && self.consensus.lags().get()
    }

    /// Finds a relay for a server that lags: its present one, or else the first that proves current.
    async fn find_current_server(&self, leadership: &Leadership) -> SearchResult {
        let before = self.search.result();
        if let Some(relay) = before.relay
            && self.is_current(relay).await
        {
            return before;
        }

        let others = ServerAnswers::new(&self.config, self.consensus.configuration().1).others();
        let test = |(id, address)| async move {
            if leadership.leader.is_some_and(|(leader, _)| leader == id) {
                sleep(LEADER_DELAY).await;
            }
            self.is_current(address).await.then_some(address)
        };
        let mut tests: FuturesUnordered<_> = others.into_iter().map(test).collect();
        while let Some(tested) = tests.next().await {
            if let Some(current) = tested {
                return SearchResult::through(current);
            }
        }
        SearchResult { has_relayed: before.has_relayed, ..SearchResult::default() }
    }

    async fn is_current(&self, server: SocketAddr) -> bool {
        let status = self.peers.status(server, QUESTION_MAX).await;
        matches!(status, ServerStatus::Running(info) if info.ready)
            && self.reaches_leader_through(server).await
    }

    /// Whether this server reaches the leader, and has applied all that is committed.
    async fn has_caught_up(&self, leadership: &Leadership) -> bool {
        let Some((_, leader)) = leadership.leader else { return false };
        if leadership.is_leader {
            return true;
        }
        let catching_up = async {
            match self.peers.read_index(leader, Consistency::Consistent).await {
                Ok(index) => self.consensus.applied(index).await.is_ok(),
                Err(_) => false,
            }
        };
        let mut changes = self.consensus.leadership();
        tokio::select! {
            biased;
            is_done = catching_up => is_done,
            Ok(_) = changes.until(|now| now.leader.is_none()) => false,
        }
    }

    async fn ask_others(
        &self,
        relay: Option<SocketAddr>,
        may_relay: bool,
        began: Instant,
    ) -> SearchResult {
        // Requests wait for a silent relay until the round ends, so the others are asked at the same time.
        let testing = async {
            match relay {
                Some(relay) if self.reaches_leader_through(relay).await => Err(relay),
                _ => Ok(()),
            }
        };
        let asking = ask_servers(&self.config, &*self.consensus, &*self.peers).map(Ok);
        let answers = match try_join(testing, asking).await {
            Ok(((), answers)) => answers,
            Err(working_relay) => return SearchResult::through(working_relay),
        };
        for candidate in answers.with_leader().into_iter().filter(|_| may_relay) {
            if self.reaches_leader_through(candidate).await {
                return SearchResult::through(candidate);
            }
        }
        let has_relayed = self.search.result().has_relayed;
        SearchResult { has_relayed, ..answers.without_relay(self.clock.now() - began) }
    }

    /// Sends a read that needs the leader but no token. A server may name a leader that has just
    /// failed.
    async fn reaches_leader_through(&self, server: SocketAddr) -> bool {
        let op = Op::AclRead(AclRead::Recheck(RecheckRequest::default().into()));
        let request = Request { hold_ms: rt::millis(QUESTION_MAX / 2), ..Request::new(op) };
        self.peers.relay(server, request, QUESTION_MAX).await.is_ok()
    }

    fn publish(&self, result: SearchResult) {
        let before = self.search.result().relay;
        self.search.set_result(result);
        match result.relay {
            relay if relay == before => return,
            Some(relay) if self.consensus.delays().is_disk_slow() => tracing::warn!(%relay,
                "this server's disk is slow or hangs; sending requests through another server. \
                 Check the disk of the data directory"),
            Some(relay) if self.lags_behind(&self.consensus.leadership().get()) => {
                tracing::warn!(%relay,
                    "this server does not keep up with the leader's log; sending requests through \
                     another server. Check its load, and the bandwidth and MTU of its network");
            }
            Some(relay) => tracing::warn!(%relay,
                "cannot reach the leader directly; sending requests through another server. Check \
                 the network and firewalls"),
            None => tracing::info!("requests no longer go through another server"),
        }
        // The agent's waiting reads must move to the relay.
        self.consensus.registry().wake_all();
    }
}

/// Asks all other servers of the Raft configuration for their status.
pub(crate) async fn ask_servers(
    config: &Config,
    consensus: &dyn Consensus,
    peers: &dyn Peers,
) -> ServerAnswers {
    let mut answers = ServerAnswers::new(config, consensus.configuration().1);
    let others = answers.others().into_iter();
    let asking = others.map(|(id, address)| async move {
        (id, address, peers.status(address, QUESTION_MAX).await)
    });
    for (id, address, status) in join_all(asking).await {
        answers.add(id, address, status);
    }
    answers
}
