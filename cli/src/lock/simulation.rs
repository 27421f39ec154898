//! Runs the cores of several commands and their guards against a model of the servers, with seeded faults.
//!
//! The model is as hostile as the design allows: no blocking read reports a loss, jobs ignore SIGTERM and die
//! slowly, and the servers' clock runs fast.

use std::time::Duration;

use rt::Rng;
use rt::os::{DeadlineAction, DeadlineTimer, JobDeadline};

use super::REQUEST_MAX;
use super::timing::{
    DRIFT_PARTS, HoldTiming, LOCK_DELAY_DEFAULT, LOCK_DELAY_MAX, LOCK_DELAY_MIN, REACTION_TIME,
};
use super::waiter::{RETRY, Setback, WaitDecision, Waiter};

const STEP: Duration = Duration::from_millis(50);
const MACHINES: usize = 3;
const SEEDS: u64 = 400;
/// Time without a request after which the servers end a session, as they do for a failed node.
const SESSION_SILENCE: Duration = Duration::from_secs(9);

fn seconds(count: u64) -> Duration {
    Duration::from_secs(count)
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum FaultKind {
    /// Requests and responses of the machine are lost.
    Cut,
    /// They are held, and continue afterwards.
    AgentPaused,
    CommandPaused,
    NoLeader,
    SessionEnded,
    KeyDeleted,
    /// It is created again at the end of the fault.
    NamespaceDeleted,
}

const KINDS: [FaultKind; 7] = [
    FaultKind::Cut,
    FaultKind::AgentPaused,
    FaultKind::CommandPaused,
    FaultKind::NoLeader,
    FaultKind::SessionEnded,
    FaultKind::KeyDeleted,
    FaultKind::NamespaceDeleted,
];

#[derive(Debug, Clone, Copy)]
struct Fault {
    kind: FaultKind,
    machine: usize,
    from: Duration,
    length: Duration,
}

/// A mistake that the simulation must find.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum PlantedBug {
    DeadlineFromResponse,
    DeadlineWithoutMargin,
    GuardPausesWithCommand,
    UnmarkedSession,
}

#[derive(Debug, Clone)]
struct Scenario {
    lock_delay: Duration,
    faults: Vec<Fault>,
    bug: Option<PlantedBug>,
}

impl Scenario {
    /// Draws two faults that are close together. Most hit the first holder.
    fn draw(seed: u64, bug: Option<PlantedBug>) -> Self {
        let rng = Rng::from_seed(seed);
        let pick = |count: usize| rng.below(count as u64) as usize;
        let steps = |most: u64| STEP * rng.below(most) as u32;
        let lock_delay = [LOCK_DELAY_MIN, LOCK_DELAY_DEFAULT, LOCK_DELAY_MAX][pick(3)];

        let mut from = seconds(2);
        let faults = [0, pick(2) * pick(MACHINES)].map(|machine| {
            from += steps([20, 200][pick(2)]);
            let length = steps([100, 400, 2_000][pick(3)]);
            Fault { kind: KINDS[pick(KINDS.len())], machine, from, length }
        });
        Self { lock_delay, faults: faults.to_vec(), bug }
    }

    fn has(&self, kind: FaultKind, machine: Option<usize>, now: Duration) -> bool {
        self.faults.iter().any(|fault| {
            fault.kind == kind
                && machine.is_none_or(|machine| machine == fault.machine)
                && (fault.from..fault.from + fault.length).contains(&now)
        })
    }

    fn deadline(&self, sent: Duration, now: Duration) -> JobDeadline {
        let timing = HoldTiming::of_lock(self.lock_delay);
        match self.bug {
            Some(PlantedBug::DeadlineFromResponse) => timing.deadline(now),
            Some(PlantedBug::DeadlineWithoutMargin) => {
                JobDeadline { kill_at: sent + self.lock_delay, ..timing.deadline(sent) }
            }
            _ => timing.deadline(sent),
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Response {
    Held,
    NotHeld,
    Failed(Setback),
}

/// The servers. Each machine has at most one session.
#[derive(Default)]
struct Servers {
    /// When each session was last used.
    sessions: [Option<Duration>; MACHINES],
    holder: Option<usize>,
    closed_until: Duration,
}

impl Servers {
    fn on_tick(&mut self, now: Duration, scenario: &Scenario) {
        if scenario.has(FaultKind::NoLeader, None, now) {
            // A new leader starts the timers of sessions again.
            self.sessions = self.sessions.map(|session| session.and(Some(now)));
        }
        for machine in 0..MACHINES {
            if self.sessions[machine].is_some_and(|used| now > used + SESSION_SILENCE) {
                self.end_session(machine, now, scenario);
            }
        }

        for fault in scenario.faults.iter().filter(|fault| fault.from == now) {
            match fault.kind {
                FaultKind::SessionEnded => self.end_session(fault.machine, now, scenario),
                FaultKind::KeyDeleted => self.delete_key(now, scenario),
                FaultKind::NamespaceDeleted => {
                    self.delete_key(now, scenario);
                    self.sessions = [None; MACHINES];
                }
                _ => {}
            }
        }
    }

    fn end_session(&mut self, machine: usize, now: Duration, scenario: &Scenario) {
        self.sessions[machine] = None;
        if self.holder.take_if(|holder| *holder == machine).is_some() {
            self.start_delay(now, scenario);
        }
    }

    fn delete_key(&mut self, now: Duration, scenario: &Scenario) {
        if self.holder.take().is_some() && scenario.bug != Some(PlantedBug::UnmarkedSession) {
            self.start_delay(now, scenario);
        }
    }

    fn start_delay(&mut self, now: Duration, scenario: &Scenario) {
        self.closed_until = now + scenario.lock_delay - scenario.lock_delay / DRIFT_PARTS;
    }

    fn serve(&mut self, machine: usize, step: CommandStep, now: Duration) -> Response {
        if step == CommandStep::CreateSession {
            self.sessions[machine] = Some(now);
        }
        let Some(used) = &mut self.sessions[machine] else {
            return Response::Failed(Setback::SessionEnded);
        };
        *used = now;

        match step {
            CommandStep::Acquire if now >= self.closed_until => {
                _ = self.holder.get_or_insert(machine)
            }
            CommandStep::Release => _ = self.holder.take_if(|holder| *holder == machine),
            _ => {}
        }
        if self.holder == Some(machine) { Response::Held } else { Response::NotHeld }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum CommandStep {
    CreateSession,
    Acquire,
    ConfirmStart,
    Confirm,
    /// The command waits until its job is gone.
    EndJob,
    Release,
}

struct PendingRequest {
    sent: Duration,
    response: Option<Response>,
    is_lost: bool,
}

struct RunningJob {
    guard: DeadlineTimer,
    gone_at: Option<Duration>,
}

/// A machine whose supervisor starts the command again whenever it exits.
struct Machine {
    number: usize,
    waiter: Waiter,
    step: CommandStep,
    next_request: Duration,
    request: Option<PendingRequest>,
    job: Option<RunningJob>,
    starts: u32,
    terminations: u32,
    /// How often the command has given up waiting.
    failures: u32,
}

impl Machine {
    fn new(number: usize) -> Self {
        let mut waiter = Waiter::new(Duration::ZERO, None, None);
        waiter.on_answer();
        Self {
            number,
            waiter,
            step: CommandStep::CreateSession,
            next_request: STEP * 5 * number as u32,
            request: None,
            job: None,
            starts: 0,
            terminations: 0,
            failures: 0,
        }
    }

    fn on_tick(&mut self, now: Duration, servers: &mut Servers, scenario: &Scenario) {
        let has = |kind| scenario.has(kind, Some(self.number), now);
        let is_paused = has(FaultKind::CommandPaused);
        let is_cut = has(FaultKind::Cut);
        let is_reachable = !is_cut && !has(FaultKind::AgentPaused);

        if !(is_paused && scenario.bug == Some(PlantedBug::GuardPausesWithCommand)) {
            self.run_guard(now);
        }
        if !is_paused {
            self.run_command(now, is_reachable, scenario);
        }

        let Some(request) = &mut self.request else { return };
        request.is_lost |= is_cut;
        let has_leader = !scenario.has(FaultKind::NoLeader, None, now);
        if is_reachable && has_leader && !request.is_lost && request.response.is_none() {
            request.response = Some(match scenario.has(FaultKind::NamespaceDeleted, None, now) {
                true => Response::Failed(Setback::Refusal),
                false => servers.serve(self.number, self.step, now),
            });
        }
    }

    fn run_guard(&mut self, now: Duration) {
        let Some(job) = &mut self.job else { return };
        match job.guard.on_tick(now) {
            Some(DeadlineAction::Terminate) => self.terminations += 1,
            // The guard acts up to one step late, which is part of its reaction.
            Some(DeadlineAction::Kill) => job.gone_at = Some(now + REACTION_TIME - STEP),
            None => {}
        }
        self.job.take_if(|job| job.gone_at.is_some_and(|at| now >= at));
    }

    fn run_command(&mut self, now: Duration, is_reachable: bool, scenario: &Scenario) {
        if self.job.is_none() && matches!(self.step, CommandStep::Confirm | CommandStep::EndJob) {
            self.request = None;
            self.step = CommandStep::Release;
        }
        let limit = match self.step {
            CommandStep::EndJob => return,
            CommandStep::ConfirmStart | CommandStep::Confirm => {
                HoldTiming::of_lock(scenario.lock_delay).request_max()
            }
            _ => REQUEST_MAX,
        };

        if let Some(PendingRequest { sent, response, is_lost }) = self.request {
            let timeout = (now >= sent + limit).then_some(Response::Failed(Setback::Outage));
            let Some(response) = response.filter(|_| is_reachable && !is_lost).or(timeout) else {
                return;
            };
            self.request = None;
            self.next_request = now;
            self.step = self.on_response(response, sent, now, scenario);
        }
        if now >= self.next_request && self.step != CommandStep::EndJob {
            self.request = Some(PendingRequest { sent: now, response: None, is_lost: false });
        }
    }

    fn on_response(
        &mut self,
        response: Response,
        sent: Duration,
        now: Duration,
        scenario: &Scenario,
    ) -> CommandStep {
        let timing = HoldTiming::of_lock(scenario.lock_delay);
        match (self.step, response) {
            (CommandStep::Confirm, Response::Held | Response::Failed(Setback::Outage)) => {
                let is_confirmed = response == Response::Held;
                if let Some(job) = self.job.as_mut().filter(|_| is_confirmed) {
                    job.guard.extend(scenario.deadline(sent, now));
                }
                self.next_request = timing.next_request(sent, is_confirmed);
                CommandStep::Confirm
            }
            (CommandStep::Confirm | CommandStep::EndJob, _) => CommandStep::EndJob,
            (CommandStep::Release, _) => CommandStep::CreateSession,
            (_, Response::Failed(setback)) => self.on_setback(setback, now),
            (CommandStep::CreateSession, _) => {
                self.waiter.on_session();
                CommandStep::Acquire
            }
            (CommandStep::Acquire, Response::Held) => CommandStep::ConfirmStart,
            // The next holder asks at the earliest possible moment.
            (CommandStep::Acquire, Response::NotHeld) => CommandStep::Acquire,
            (CommandStep::ConfirmStart, Response::Held) if timing.may_start(sent, now) => {
                let guard = DeadlineTimer::new(scenario.deadline(sent, now));
                self.job = Some(RunningJob { guard, gone_at: None });
                self.starts += 1;
                self.next_request = timing.next_request(sent, true);
                CommandStep::Confirm
            }
            (CommandStep::ConfirmStart, _) => self.on_setback(Setback::Outage, now),
        }
    }

    fn on_setback(&mut self, setback: Setback, now: Duration) -> CommandStep {
        let WaitDecision::Retry { at, .. } = self.waiter.on_setback(now, setback) else {
            self.failures += 1;
            self.next_request = now + RETRY;
            return CommandStep::Release;
        };

        self.next_request = at;
        let needs_session =
            setback == Setback::SessionEnded || self.step == CommandStep::CreateSession;
        if needs_session { CommandStep::CreateSession } else { CommandStep::Acquire }
    }
}

/// Runs until the last fault is long over. Fails with the time at which two jobs run.
fn run(scenario: &Scenario) -> Result<[Machine; MACHINES], Duration> {
    let mut servers = Servers::default();
    let mut machines = std::array::from_fn(Machine::new);
    let calm = scenario.faults.iter().map(|fault| fault.from + fault.length).max();
    let end = calm.unwrap_or_default() + scenario.lock_delay * 2 + seconds(30);

    let mut now = Duration::ZERO;
    while now < end {
        servers.on_tick(now, scenario);
        for machine in &mut machines {
            machine.on_tick(now, &mut servers, scenario);
        }
        if running(&machines) > 1 {
            return Err(now);
        }
        now += STEP;
    }
    Ok(machines)
}

fn running(machines: &[Machine]) -> usize {
    machines.iter().filter(|machine| machine.job.is_some()).count()
}

#[test]
fn no_two_jobs_overlap_and_one_runs_after_the_faults() {
    for seed in 0..SEEDS {
        let scenario = Scenario::draw(seed, None);
        let machines = run(&scenario)
            .unwrap_or_else(|at| panic!("seed {seed}: two jobs at {at:?}: {scenario:?}"));
        assert_eq!(running(&machines), 1, "seed {seed}: {scenario:?}");

        let has_refusals = scenario.faults.iter().any(|it| it.kind == FaultKind::NamespaceDeleted);
        let gave_up = machines.iter().any(|machine| machine.failures > 0);
        assert!(has_refusals || !gave_up, "seed {seed}: a waiter gave up: {scenario:?}");
    }
}

#[test]
fn planted_bugs_make_jobs_overlap() {
    for bug in [
        PlantedBug::DeadlineFromResponse,
        PlantedBug::DeadlineWithoutMargin,
        PlantedBug::GuardPausesWithCommand,
        PlantedBug::UnmarkedSession,
    ] {
        assert!((0..SEEDS).any(|seed| run(&Scenario::draw(seed, Some(bug))).is_err()), "{bug:?}");
    }
}

#[test]
fn short_outage_ends_no_job_whenever_it_begins() {
    for (lock_delay, kind, length) in [
        (LOCK_DELAY_DEFAULT, FaultKind::NoLeader, seconds(5)),
        (LOCK_DELAY_DEFAULT, FaultKind::Cut, seconds(5)),
        (LOCK_DELAY_DEFAULT, FaultKind::AgentPaused, seconds(5)),
        (LOCK_DELAY_MIN, FaultKind::NoLeader, Duration::from_millis(2_900)),
    ] {
        for offset in 0..40 {
            let fault = Fault { kind, machine: 0, from: seconds(2) + STEP * offset, length };
            let scenario = Scenario { lock_delay, faults: vec![fault], bug: None };
            let [first, ..] = run(&scenario).expect("no overlap");
            assert_eq!((first.starts, first.terminations), (1, 0), "{scenario:?}");
        }
    }
}
