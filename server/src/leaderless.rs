//! Reports that the cluster has no leader. Autopilot's metrics drop to 0 at once. After a few
//! seconds, a warning with the cause is logged, and it is repeated every minute.

use std::collections::BTreeMap;
use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use model::gossip::members::Membership;
use model::rpc::RaftServer;
use model::{Name, NodeId};
use rt::Clock;
use tokio::time::{Instant, sleep};

use crate::config::{BootstrapMode, Config};
use crate::consensus::{Consensus, Leadership};
use crate::delays::DelayCause;
use crate::leader::LeaderState;
use crate::leader_search::ask_servers;
use crate::peers::{Peers, ServerInfo, ServerInfoRequest};
use crate::problems;

/// Time without a leader before the first warning, in addition to [`ELECTION_MAX`]. By then, a
/// normal start or election is over.
const PATIENCE: Duration = Duration::from_secs(3);
/// Duration of the longest normal election with `raft_multiplier` 1.
const ELECTION_MAX: Duration = Duration::from_secs(1);
/// Interval between warnings.
const WARN_EVERY: Duration = Duration::from_secs(60);
/// Interval at which this task checks whether autopilot has stopped on a server that lost
/// leadership. Until autopilot has stopped, it may still overwrite the metrics that this task sets.
const AUTOPILOT_LOOK: Duration = Duration::from_millis(100);

/// Everything that the task of this module depends on.
pub(crate) struct LeaderlessContext {
    pub(crate) config: Arc<Config>,
    pub(crate) consensus: Arc<dyn Consensus>,
    pub(crate) gossip: Arc<dyn Membership>,
    pub(crate) peers: Arc<dyn Peers>,
    pub(crate) duties: Arc<LeaderState>,
    pub(crate) clock: Clock,
}

/// Reports a missing leader until the server stops.
pub(crate) async fn run(context: LeaderlessContext) {
    let mut leadership = context.consensus.leadership();
    let delays = context.consensus.delays();
    let mut reminder = Reminder::new(PATIENCE + ELECTION_MAX * context.config.raft_multiplier);
    let mut problem = problems::FIRST_CONTACT.handle();
    let mut lost_data = problems::LOST_DATA.handle();
    loop {
        let seen = leadership.get_new();
        set_gauges(&seen);
        let now = context.clock.now();
        match seen.leader {
            Some(_) => delays.end(DelayCause::Leader, now),
            None => delays.begin(DelayCause::Leader, now),
        }
        match reminder.look(seen.leader.is_some(), context.clock.now()) {
            Report::Nothing => {}
            Report::Missing => {
                let (cause, unreachable) = context.cause().await;
                let errors = context.errors(unreachable).await;
                let is_new_cluster = matches!(cause, Cause::NoCluster { .. });
                problem.set(errors.as_ref().filter(|_| is_new_cluster));
                lost_data.set(cause.lost_data());

                let warning = match errors {
                    Some(errors) => format!("{cause}. Cannot reach {errors}"),
                    None => cause.to_string(),
                };
                // The errors of a running cluster vary, but only another cause is news.
                let news = if is_new_cluster { warning.clone() } else { cause.to_string() };
                let is_due = reminder.on_cause(&news, now);
                // Finding the cause takes a moment. Do not warn if a leader has been elected in the
                // meantime.
                if is_due && leadership.get().leader.is_none() {
                    tracing::warn!("{warning}");
                }
            }
            Report::Found(without) => {
                problem.succeed();
                lost_data.succeed();
                tracing::info!(
                    seconds_without = without.as_secs(),
                    "the cluster has a leader again"
                );
            }
        }
        let autopilot_runs = !seen.is_leader && context.duties.autopilot.state().is_some();
        let due = reminder.due().map(|due| due.saturating_duration_since(context.clock.now()));
        let pause = if autopilot_runs { Some(AUTOPILOT_LOOK) } else { due };
        tokio::select! {
            biased;
            changed = leadership.changed() => if changed.is_err() { return },
            () = sleep(pause.unwrap_or_default()), if pause.is_some() => {}
        }
    }
}

/// Sets autopilot's metrics on a server that does not lead. Without a leader they are 0. If another
/// server leads, this server does not know the values and sets NaN, as Consul's followers do.
fn set_gauges(seen: &Leadership) {
    if seen.is_leader {
        return;
    }
    let value = if seen.leader.is_none() { 0.0 } else { f64::NAN };
    metrics::gauge!("autopilot.healthy").set(value);
    metrics::gauge!("autopilot.failure_tolerance").set(value);
}

/// Decides when to report a missing leader, without doing any I/O.
#[derive(Debug)]
struct Reminder {
    patience: Duration,
    /// Since when the cluster has had no leader, and the time of the next warning. `None` while
    /// there is a leader.
    missing: Option<(Instant, Instant)>,
    warned: bool,
    /// The cause in the last warning, and its time.
    last_warning: Option<(String, Instant)>,
}

/// The message about the missing leader that is due now.
#[derive(Debug, PartialEq, Eq)]
enum Report {
    Nothing,
    Missing,
    /// The cluster has a leader again after a warning was logged. Contains the duration without a
    /// leader.
    Found(Duration),
}

impl Reminder {
    fn new(patience: Duration) -> Self {
        Self { patience, missing: None, warned: false, last_warning: None }
    }

    /// Records whether a leader is known now, and returns what to report.
    fn look(&mut self, known: bool, now: Instant) -> Report {
        if known {
            self.last_warning = None;
            let since = self.missing.take().map_or(now, |(since, _)| since);
            return match std::mem::take(&mut self.warned) {
                true => Report::Found(now.saturating_duration_since(since)),
                false => Report::Nothing,
            };
        }
        let (since, due) = *self.missing.get_or_insert((now, now + self.patience));
        if now < due {
            return Report::Nothing;
        }
        self.missing = Some((since, now + WARN_EVERY));
        self.warned = true;
        Report::Missing
    }

    /// Schedules the next look soon, because servers start one after the other.
    /// Returns whether the cause is news, or has not been logged for a while.
    fn on_cause(&mut self, warning: &str, now: Instant) -> bool {
        self.missing = self.missing.map(|(since, _)| (since, now + self.patience));

        let last = self.last_warning.as_ref();
        let is_due = last.is_none_or(|(text, at)| text != warning || now >= *at + WARN_EVERY);
        if is_due {
            self.last_warning = Some((warning.to_owned(), now));
        }
        is_due
    }

    /// Returns the time of the next warning, or `None` while there is a leader.
    fn due(&self) -> Option<Instant> {
        self.missing.map(|(_, due)| due)
    }
}

/// Why there is no leader, as far as this server can tell. The `Display` text is logged as a
/// warning.
#[derive(Debug, PartialEq, Eq)]
enum Cause {
    /// See [`Consensus::has_other_lineage`].
    OtherLineage,
    /// This server has no Raft configuration yet. `others` is the number of other servers that it
    /// knows, and `non_voting` names those of them that never vote.
    NoCluster { bootstrap: BootstrapMode, others: usize, non_voting: Vec<Name> },
    /// Too few servers with data run, and the servers `empty` cannot take the place of the others.
    /// `holders` have the data.
    LostData { empty: Vec<Name>, holders: Vec<Name> },
    /// Other servers have contact with a leader, but this server receives nothing from that leader.
    NotHeard { leader: SocketAddr, us: SocketAddr },
    /// Enough servers answer, but this one cannot store votes and entries in time.
    SlowDisk,
    /// Too few voters of the Raft configuration can vote.
    NoMajority { voters: usize, silent: Vec<Name>, without_log: Vec<Name> },
}

impl Cause {
    /// Says which servers lack their data, if that is the cause.
    fn lost_data(&self) -> Option<String> {
        let Self::LostData { empty, holders } = self else { return None };
        Some(format!(
            "these servers run, but have no data, so they cannot vote: {}. The cluster's data is on: {}",
            empty.join(", "),
            holders.join(", ")
        ))
    }

    /// Whether enough servers answer to elect a leader.
    fn has_quorum(&self) -> bool {
        match self {
            Self::OtherLineage | Self::NoCluster { .. } | Self::LostData { .. } => false,
            Self::NotHeard { .. } | Self::SlowDisk => true,
            Self::NoMajority { voters, silent, without_log } => {
                voters - silent.len() - without_log.len() > voters / 2
            }
        }
    }
}

impl LeaderlessContext {
    /// Also returns the names and addresses of the servers that may be out of reach.
    async fn cause(&self) -> (Cause, Vec<(Name, SocketAddr)>) {
        let Config { node_id, rpc_advertise, .. } = *self.config;
        if self.consensus.has_other_lineage() {
            return (Cause::OtherLineage, Vec::new());
        }

        let others = self.other_servers();
        let asking = ask_servers(&self.config, &*self.consensus, &*self.peers);
        let (answers, running) = tokio::join!(asking, self.running_servers(&others));
        if answers.servers.is_empty() {
            let cause = Cause::NoCluster {
                bootstrap: self.config.bootstrap,
                others: others.len(),
                non_voting: self.non_voting(&others),
            };
            return (lost_data(&running).unwrap_or(cause), others);
        }

        let cause = match judge(node_id, rpc_advertise, &answers.servers, &answers.infos) {
            cause if !cause.has_quorum() => lost_data(&running).unwrap_or(cause),
            _ if self.consensus.delays().is_disk_slow() => Cause::SlowDisk,
            cause => cause,
        };
        let is_silent = |it: &&RaftServer| it.id != node_id && !answers.infos.contains_key(&it.id);
        let silent = answers.servers.iter().filter(is_silent);
        let silent = silent.filter_map(|it| Some((it.node.clone(), it.address.parse().ok()?)));
        (cause, silent.collect())
    }

    /// Returns the other live servers of this datacenter that gossip knows.
    fn other_servers(&self) -> Vec<(Name, SocketAddr)> {
        let members = self.gossip.members();
        let others = members.alive().filter(|member| {
            member.id != self.config.node_id && member.tag("dc") == *self.config.datacenter
        });
        let servers = others.filter(|member| member.is_server());
        servers.filter_map(|it| Some((it.name.clone(), it.rpc_address()?))).collect()
    }

    /// Returns the names of those servers that never vote.
    fn non_voting(&self, servers: &[(Name, SocketAddr)]) -> Vec<Name> {
        let members = self.gossip.members();
        let never_votes = |name: &&Name| {
            members.alive().any(|it| it.name == **name && it.tags.contains_key("nonvoter"))
        };
        servers.iter().map(|(name, _)| name).filter(never_votes).cloned().collect()
    }

    /// Returns the names of this server and of those that answer, each with whether it has data. Returns
    /// none if one of them has a leader.
    async fn running_servers(&self, others: &[(Name, SocketAddr)]) -> Vec<(Name, bool)> {
        let question = ServerInfoRequest { bootstrap_promise: false };
        let infos = join_all(others.iter().map(|(_, at)| self.peers.info(*at, question))).await;

        let mut running =
            vec![(self.config.node_name.as_str().into(), !self.consensus.is_uninitialized())];
        for ((name, _), info) in others.iter().zip(infos) {
            match info {
                Ok(info) if info.leader.is_some() => return Vec::new(),
                Ok(info) => running.push((name.clone(), !info.is_uninitialized)),
                Err(_) => {}
            }
        }
        running.sort();
        running
    }

    /// Asks these servers for their status. Returns the name, address and error of those that do not
    /// answer, or `None` if all do.
    async fn errors(&self, servers: Vec<(Name, SocketAddr)>) -> Option<String> {
        let asking = servers.into_iter().map(|(name, address)| async move {
            let question = ServerInfoRequest { bootstrap_promise: false };
            let error = self.peers.info(address, question).await.err()?;
            Some(format!("{name} at {address}: {error}"))
        });

        let errors: Vec<String> = join_all(asking).await.into_iter().flatten().collect();
        (!errors.is_empty()).then(|| errors.join("; "))
    }
}

/// Returns [`Cause::LostData`] if some of the running servers have data, and others have none.
fn lost_data(running: &[(Name, bool)]) -> Option<Cause> {
    let names = |with_data: bool| -> Vec<Name> {
        running.iter().filter(|it| it.1 == with_data).map(|(name, _)| name.clone()).collect()
    };
    let empty = names(false);
    let holders = names(true);
    (!empty.is_empty() && !holders.is_empty()).then_some(Cause::LostData { empty, holders })
}

/// Determines from the other servers' responses why there is no leader.
fn judge(
    us: NodeId,
    our_address: SocketAddr,
    servers: &[RaftServer],
    answers: &BTreeMap<NodeId, ServerInfo>,
) -> Cause {
    // If another server still names this server as the leader, it has not noticed yet that this
    // server has lost leadership.
    let leader = answers.values().filter_map(|info| info.leader).find(|at| *at != our_address);
    if let Some(leader) = leader {
        return Cause::NotHeard { leader, us: our_address };
    }
    let (mut voters, mut silent, mut without_log) = (0, Vec::new(), Vec::new());
    for server in servers.iter().filter(|server| server.voter) {
        voters += 1;
        match answers.get(&server.id) {
            _ if server.id == us => {}
            None => silent.push(server.node.clone()),
            Some(info) if info.is_uninitialized => without_log.push(server.node.clone()),
            Some(_) => {}
        }
    }
    Cause::NoMajority { voters, silent, without_log }
}

impl fmt::Display for Cause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NoCluster { bootstrap: BootstrapMode::Wait, others: 0, .. } => f.write_str(
                "no leader: this server belongs to no cluster and knows no other server. To start a \
                 new cluster, set bootstrap_expect on each of its servers to the number of these \
                 servers (1 for a single server). To join an existing cluster, set retry_join to the \
                 address of one of its members",
            ),
            Self::NoCluster { bootstrap: BootstrapMode::Wait, others, .. } => write!(
                f,
                "no leader: this server belongs to no cluster. It knows {others} other server(s) \
                 and waits for their leader to add it. If they have no leader either, set \
                 bootstrap_expect on each server to the number of all servers, and restart them"
            ),
            Self::NoCluster { bootstrap: BootstrapMode::Expect(expected), others, non_voting }
                if others.saturating_sub(non_voting.len()) as u64 + 1 >= u64::from(*expected) =>
            {
                write!(
                    f,
                    "no leader: bootstrap_expect is {expected}, and enough servers are known. The \
                     cluster starts when {expected} servers with this setting reach each other's \
                     port for RPC"
                )
            }
            Self::NoCluster { bootstrap: BootstrapMode::Expect(expected), others, non_voting }
                if !non_voting.is_empty() =>
            {
                write!(
                    f,
                    "no leader: bootstrap_expect is {expected}, and {} voting server(s) are known, \
                     this one included. Non-voting servers do not count: {}. Start the missing \
                     voters, or set bootstrap_expect to the number of voters and restart them",
                    others.saturating_sub(non_voting.len()) + 1,
                    non_voting.join(", ")
                )
            }
            Self::NoCluster { bootstrap: BootstrapMode::Expect(expected), others, .. } => write!(
                f,
                "no leader: bootstrap_expect is {expected}, and {} server(s) are known, this one \
                 included. The cluster starts when {expected} servers with this setting have joined \
                 each other; retry_join makes them do so",
                others + 1
            ),
            Self::NoCluster { bootstrap: BootstrapMode::Alone, .. } => f.write_str(
                "no leader: this server should start a new cluster but has not been able to; \
                 an earlier error says why",
            ),
            Self::OtherLineage => f.write_str(
                "no leader: the other servers have another history than this one; see `muster doctor`",
            ),
            Self::LostData { .. } => {
                let servers = self.lost_data().unwrap_or_default();
                write!(f, "no leader: {servers}. {}", problems::LOST_DATA.remedy)
            }
            Self::NotHeard { leader, us } => write!(
                f,
                "no leader: other servers follow the leader at {leader}, but it does not reach this \
                 server. Either it cannot connect to {us}, or this server was removed from the \
                 cluster"
            ),
            Self::SlowDisk => f.write_str(
                "no leader: enough servers answer, but this server's disk is slow or hangs. \
                 Check the disk of the data directory",
            ),
            Self::NoMajority { voters, silent, without_log } => {
                let able = voters - silent.len() - without_log.len();
                let needed = voters / 2 + 1;
                write!(
                    f,
                    "no leader: {able} of {voters} voting servers answer, {needed} are needed to \
                     elect a leader. Writes fail until there is a leader"
                )?;
                if !silent.is_empty() {
                    write!(f, ". No answer from: {}", silent.join(", "))?;
                }
                if !without_log.is_empty() {
                    write!(f, ". Without their Raft log, so not voting: {}", without_log.join(", "))?;
                }
                if self.has_quorum() {
                    f.write_str(
                        ". Enough servers answer: check that none of their disks hangs, and that all \
                         of them can reach each other",
                    )?;
                }
                Ok(())
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashMap;
    use std::sync::Mutex;
    use std::sync::atomic::{AtomicU64, Ordering};

    use metrics::{
        Counter, Gauge, Histogram, Key, KeyName, Metadata, Recorder, SharedString, Unit,
    };
    use model::gossip::members::MemberState;

    use super::*;
    use crate::endpoint::fake::{self, FakeConsensus, FakeMembership, FakePeers};

    /// Records gauges and ignores all other metrics.
    #[derive(Default)]
    struct Gauges(Mutex<HashMap<String, Arc<AtomicU64>>>);

    impl Gauges {
        fn of(&self, name: &str) -> Arc<AtomicU64> {
            Arc::clone(self.0.lock().expect("no panic").entry(name.to_owned()).or_default())
        }

        fn value(&self, name: &str) -> f64 {
            f64::from_bits(self.of(name).load(Ordering::SeqCst))
        }
    }

    impl Recorder for Gauges {
        fn describe_counter(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}
        fn describe_gauge(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}
        fn describe_histogram(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}
        fn register_counter(&self, _: &Key, _: &Metadata<'_>) -> Counter {
            Counter::noop()
        }
        fn register_gauge(&self, key: &Key, _: &Metadata<'_>) -> Gauge {
            Gauge::from_arc(self.of(key.name()))
        }
        fn register_histogram(&self, _: &Key, _: &Metadata<'_>) -> Histogram {
            Histogram::noop()
        }
    }

    #[tokio::test(start_paused = true)]
    async fn gauges_drop_when_the_leader_is_lost_and_are_unknown_on_followers() {
        let gauges = Gauges::default();
        let _recording = metrics::set_default_local_recorder(&gauges);
        let consensus = FakeConsensus::new();
        consensus.lead(Some(1));
        let context = LeaderlessContext {
            config: Arc::new(fake::config()),
            consensus: consensus.clone(),
            gossip: FakeMembership::new(vec![fake::member(1, MemberState::Alive, true, &[])]),
            peers: FakePeers::silent(),
            duties: Arc::default(),
            clock: Clock::system(),
        };
        let tasks = rt::Tasks::new();
        tasks.spawn_until_stop("leaderless", run(context));
        let settle = || tokio::time::sleep(Duration::from_millis(1));
        for name in ["autopilot.healthy", "autopilot.failure_tolerance"] {
            consensus.lead(Some(1));
            settle().await;
            metrics::gauge!(name).set(1.0);
            settle().await;
            assert_eq!(gauges.value(name).to_bits(), 1.0_f64.to_bits(), "the leader's own");
            consensus.lead(None);
            settle().await;
            assert_eq!(gauges.value(name).to_bits(), 0, "{name}");
            consensus.lead(Some(2));
            settle().await;
            assert!(gauges.value(name).is_nan(), "{name}");
        }
        tasks.stop_and_wait(Duration::from_secs(1)).await;
    }

    #[tokio::test]
    async fn a_missing_leader_is_reported_after_a_while_and_then_each_minute() {
        let start = Clock::system().now();
        let mut reminder = Reminder::new(Duration::from_secs(4));
        for (second, known, report) in [
            (0, false, Report::Nothing),
            (3, false, Report::Nothing),
            (3, true, Report::Nothing),
            (5, false, Report::Nothing),
            (9, false, Report::Missing),
            (10, false, Report::Nothing),
            (68, false, Report::Nothing),
            (69, false, Report::Missing),
            (75, true, Report::Found(Duration::from_secs(70))),
            (76, true, Report::Nothing),
        ] {
            let found = reminder.look(known, start + Duration::from_secs(second));
            assert_eq!(found, report, "at {second} s");
            assert_eq!(reminder.due().is_some(), !known);
        }
    }

    fn server(n: u8, voter: bool) -> RaftServer {
        RaftServer {
            id: NodeId([n; 16]),
            node: format!("s{n}").into(),
            address: fake::address(n).to_string().into(),
            leader: false,
            voter,
            last_index: 0,
        }
    }

    fn info(n: u8, is_uninitialized: bool, leader: Option<u8>) -> (NodeId, ServerInfo) {
        let (id, leader) = (NodeId([n; 16]), leader.map(fake::address));
        (
            id,
            ServerInfo {
                id,
                expect: 0,
                is_uninitialized,
                bootstrap_promised: false,
                leader,
                ready: true,
            },
        )
    }

    fn cause(answers: &[(NodeId, ServerInfo)]) -> String {
        let servers = [server(1, true), server(2, true), server(3, true), server(4, false)];
        let answers = answers.iter().cloned().collect();
        judge(NodeId([1; 16]), fake::address(1), &servers, &answers).to_string()
    }

    #[test]
    fn the_warning_counts_the_voting_servers_that_answer() {
        let alone = cause(&[info(4, false, None)]);
        assert!(alone.contains("1 of 3 voting servers answer, 2 are needed"), "{alone}");
        assert!(alone.ends_with("No answer from: s2, s3"), "{alone}");
        let wiped = cause(&[info(2, true, None)]);
        assert!(wiped.contains("1 of 3 voting servers answer"), "{wiped}");
        assert!(wiped.contains("No answer from: s3. Without their Raft log"), "{wiped}");
        let enough = cause(&[info(2, false, Some(1))]);
        assert!(
            enough.contains("2 of 3 voting") && enough.contains("reach each other"),
            "{enough}"
        );
        let elsewhere = cause(&[info(2, false, Some(3))]);
        assert!(elsewhere.contains(&format!("the leader at {}", fake::address(3))), "{elsewhere}");
    }

    #[test]
    fn the_warning_is_repeated_when_it_changes() {
        let start = Clock::system().now();
        let mut reminder = Reminder::new(Duration::from_secs(4));
        reminder.look(false, start);
        for (second, warning, is_due) in
            [(4, "alone", true), (8, "alone", false), (12, "closed", true), (72, "closed", true)]
        {
            let now = start + Duration::from_secs(second);
            assert_eq!(reminder.look(false, now), Report::Missing);
            assert_eq!(reminder.on_cause(warning, now), is_due, "at {second} s");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn non_voting_servers_do_not_count_for_a_new_cluster() {
        let members = vec![
            fake::member(1, MemberState::Alive, true, &[]),
            fake::member(2, MemberState::Alive, true, &[]),
            fake::member(3, MemberState::Alive, true, &[("nonvoter", "1")]),
        ];
        let name = members[2].name.clone();
        let context = LeaderlessContext {
            config: Arc::new(fake::config()),
            consensus: FakeConsensus::new(),
            gossip: FakeMembership::new(members),
            peers: FakePeers::silent(),
            duties: Arc::default(),
            clock: Clock::system(),
        };
        let others = context.other_servers();
        let text = |expected| {
            let bootstrap = BootstrapMode::Expect(expected);
            let non_voting = context.non_voting(&others);
            Cause::NoCluster { bootstrap, others: others.len(), non_voting }.to_string()
        };

        assert!(text(2).contains("enough servers are known"), "{}", text(2));
        assert!(text(3).contains("2 voting server(s) are known"), "{}", text(3));
        assert!(text(3).contains(&format!("do not count: {name}.")), "{}", text(3));
    }

    #[test]
    fn a_server_without_a_cluster_is_told_what_to_set() {
        let text = |bootstrap, others| {
            Cause::NoCluster { bootstrap, others, non_voting: Vec::new() }.to_string()
        };
        let nothing_set = text(BootstrapMode::Wait, 0);
        for setting in ["bootstrap_expect", "retry_join"] {
            assert!(nothing_set.contains(setting), "{nothing_set}");
        }
        assert!(text(BootstrapMode::Wait, 2).contains("waits for their leader"));
        let short = text(BootstrapMode::Expect(3), 1);
        assert!(short.contains("bootstrap_expect is 3, and 2 server(s) are known"), "{short}");
    }
}
