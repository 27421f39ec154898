//! Reports the progress of the start to systemd.
//!
//! The machine's applications start after the agent, so the agent never waits long for other machines.
//! It is ready without them, and its status says what is missing.

use std::sync::Arc;
use std::time::Duration;

use cluster::acl::TokenStore;
use model::Name;
use model::backend::{Backend, BackendControl, ServerLinkState};
use model::rpc::{Consistency, Request};
use tokio::time::{Instant, sleep};

use super::notify::ServiceManager;
use super::readiness::servers;

/// Longest time that a client agent waits for a server.
const CLIENT_WAIT_MAX: Duration = Duration::from_secs(3);
/// Longest time that a server waits for other servers. The time in which it catches up does not count.
const SERVER_WAIT_MAX: Duration = Duration::from_secs(30);
/// Pause between two looks at the state of the agent, until a server has answered.
const LOOK_PAUSE: Duration = Duration::from_millis(500);

/// Gives the start another 30 s.
const EXTEND: &str = "EXTEND_TIMEOUT_USEC=30000000";
/// Interval at which [`extend_start`] repeats that.
const EXTEND_PERIOD: Duration = Duration::from_secs(10);

/// Asks systemd for more time while the agent reads its data, until this future is dropped.
pub(super) async fn extend_start(manager: &ServiceManager) -> ! {
    loop {
        manager.notify(&format!("{EXTEND}\nSTATUS=reading its data"));
        sleep(EXTEND_PERIOD).await;
    }
}

/// What keeps an agent from giving current answers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Obstacle {
    NoServer,
    NoLeader,
    CatchingUp,
    StaysOut,
}

impl Obstacle {
    fn status(self) -> &'static str {
        match self {
            Self::NoServer => "no server can be reached; answering from what this agent knows",
            Self::NoLeader => "waiting for the servers to elect a leader",
            Self::CatchingUp => "catching up with the leader",
            Self::StaysOut => {
                "staying out, because the other servers have other data; see muster doctor"
            }
        }
    }
}

/// Decides when an agent is ready although no server has answered.
struct StartWait {
    left: Duration,
    last_look: Instant,
}

impl StartWait {
    fn new(is_server: bool, now: Instant) -> Self {
        Self { left: if is_server { SERVER_WAIT_MAX } else { CLIENT_WAIT_MAX }, last_look: now }
    }

    /// Counts the time since the last look. Returns whether the wait is over.
    fn is_over(&mut self, obstacle: Obstacle, now: Instant) -> bool {
        let passed = now - std::mem::replace(&mut self.last_look, now);
        if obstacle != Obstacle::CatchingUp {
            self.left = self.left.saturating_sub(passed);
        }
        self.left.is_zero()
    }
}

/// Reports `READY=1` for an agent whose ports are open, and then keeps its status current.
pub(super) struct StartReport {
    pub(super) manager: Arc<ServiceManager>,
    pub(super) tokens: Arc<TokenStore>,
    pub(super) backend: Arc<dyn Backend>,
    pub(super) control: Arc<dyn BackendControl>,
    pub(super) is_server: bool,
}

impl StartReport {
    pub(super) async fn run(self) {
        tokio::select! {
            biased;
            () = self.until_answered() => {}
            never = self.report_wait() => match never {},
        }

        loop {
            let link = self.backend.link();
            let status = self.obstacle(link).map_or("", Obstacle::status);
            self.manager.notify(&format!("READY=1\nSTATUS={status}"));
            self.backend.link_changed(link).await;
        }
    }

    /// Waits until a server answers a stale read. A server asks itself, and answers once it has caught up,
    /// or has found that the others have no leader either.
    ///
    /// A refusal of the agent's token counts, because operators cannot create it before the cluster runs.
    async fn until_answered(&self) {
        loop {
            let token = Name::clone(&self.tokens.current().for_agent().0);
            let request = Request { token, consistency: Consistency::Stale, ..servers() };
            if self.backend.ask(request).await.err().is_none_or(|error| error.is_denied()) {
                return;
            }
            sleep(LOOK_PAUSE).await;
        }
    }

    async fn report_wait(&self) -> ! {
        let mut wait = StartWait::new(self.is_server, Instant::now());
        let mut reported = String::new();
        loop {
            let otherwise = if self.is_server { Obstacle::CatchingUp } else { Obstacle::NoServer };
            let obstacle = self.obstacle(self.backend.link()).unwrap_or(otherwise);
            let is_ready = wait.is_over(obstacle, Instant::now());

            let state = if is_ready { "READY=1" } else { EXTEND };
            let message = format!("{state}\nSTATUS={}", obstacle.status());
            if !is_ready || message != reported {
                self.manager.notify(&message);
            }
            reported = message;
            sleep(LOOK_PAUSE).await;
        }
    }

    fn obstacle(&self, link: ServerLinkState) -> Option<Obstacle> {
        if self.control.stays_out() {
            Some(Obstacle::StaysOut)
        } else if !link.connected && !self.is_server {
            Some(Obstacle::NoServer)
        } else {
            (!link.leader_known).then_some(Obstacle::NoLeader)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_catching_up_extends_the_start() {
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);

        let mut client = StartWait::new(false, start);
        assert!(!client.is_over(Obstacle::NoServer, at(2)));
        assert!(client.is_over(Obstacle::NoLeader, at(3)));

        for last in [Obstacle::NoLeader, Obstacle::StaysOut] {
            let mut server = StartWait::new(true, start);
            assert!(!server.is_over(Obstacle::NoLeader, at(20)));
            assert!(!server.is_over(Obstacle::CatchingUp, at(600)));
            assert!(!server.is_over(last, at(609)));
            assert!(server.is_over(last, at(610)));
        }
    }
}
