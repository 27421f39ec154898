//! Tests that agents keep answering requests for services while no server runs, also after their
//! own restart.

use std::net::UdpSocket;
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use support::http::request;
use support::process::Muster;
use support::processor_waits::{self, IndependentAgent};
use support::{Network, eventually, http, now, thread};

/// Longest time that an answer may take. An agent that waits for a server takes at least a second.
/// Unoptimized programs need much more processor time, and several tests may run at once.
const ANSWER_MAX: Duration = Duration::from_millis(if cfg!(debug_assertions) { 900 } else { 200 });

/// Time after which a request is given up.
const GIVE_UP: Duration = Duration::from_secs(30);

/// Number of instances of the service `web`, one on each of the first client agents.
pub(crate) const INSTANCES: usize = 3;

/// Requests that each agent gets all the time. Each answer is a list with [`INSTANCES`] entries.
pub(crate) const PATHS: [&str; 4] = [
    "/v1/health/service/web?passing",
    "/v1/health/service/web?stale",
    "/v1/health/service/web?cached",
    "/v1/catalog/service/web",
];

/// Looks up the addresses of a name. Returns the response code and the number of answers.
pub(crate) fn look_up(ip: &str, name: &str) -> Result<(u8, usize), String> {
    let mut packet = vec![0x12, 0x34, 1, 0, 0, 1, 0, 0, 0, 0, 0, 0];
    for label in name.split('.') {
        packet.push(u8::try_from(label.len()).expect("a short label"));
        packet.extend_from_slice(label.as_bytes());
    }
    packet.extend_from_slice(&[0, 0, 1, 0, 1]);
    let exchange = || -> std::io::Result<(u8, usize)> {
        let socket = UdpSocket::bind("0.0.0.0:0")?;
        socket.set_read_timeout(Some(GIVE_UP))?;
        socket.send_to(&packet, format!("{ip}:8600"))?;
        let mut answer = [0; 512];
        socket.recv(&mut answer)?;
        Ok((answer[3] & 15, usize::from(u16::from_be_bytes([answer[6], answer[7]]))))
    };
    exchange().map_err(|error| error.to_string())
}

/// Returns an error unless the agent returns all instances.
pub(crate) fn discover(ip: &str, path: &str) -> Result<(), String> {
    let answer = request(&format!("{ip}:8500"), "GET", path, &[], b"", GIVE_UP)?;
    let found = if answer.status == 200 { answer.json().as_array().map(Vec::len) } else { None };
    match found {
        Some(INSTANCES) => Ok(()),
        _ => Err(format!("{} {}", answer.status, answer.text())),
    }
}

/// Like [`discover`], over DNS.
pub(crate) fn resolve(ip: &str) -> Result<(), String> {
    match look_up(ip, "web.service.consul")? {
        (0, INSTANCES) => Ok(()),
        found => Err(format!("code and answers: {found:?}")),
    }
}

/// Clients that send requests to one agent all the time.
pub(crate) struct Load {
    shared: Arc<Shared>,
    threads: Vec<JoinHandle<()>>,
}

struct Shared {
    /// Pause of each client between two requests.
    pause: Duration,
    /// Number of times that the requests have been paused or resumed. Odd while they are paused.
    pauses: AtomicUsize,
    stop: AtomicBool,
    answers: AtomicUsize,
    /// Answers that were wrong, missing or too slow.
    faults: Mutex<Vec<Fault>>,
}

struct Fault {
    what: String,
    sent: Instant,
    took: Duration,
    /// Whether the answer was right, but took too long.
    is_only_slow: bool,
}

impl Fault {
    /// Whether the answer would have come in time if no other program had used the processors.
    fn is_excused(&self) -> bool {
        let waited = processor_waits::between(self.sent, self.sent + self.took);
        self.is_only_slow && self.took.saturating_sub(waited) <= ANSWER_MAX
    }
}

impl Shared {
    fn run(&self, what: &str, ask: impl Fn() -> Result<(), String>) {
        while !self.stop.load(Ordering::SeqCst) {
            std::thread::sleep(self.pause);
            let pauses = self.pauses.load(Ordering::SeqCst);
            if pauses % 2 == 1 {
                continue;
            }
            let sent = now();
            let answer = ask();
            let took = sent.elapsed();
            // The agent was stopped during this request.
            if self.pauses.load(Ordering::SeqCst) != pauses {
                continue;
            }
            self.answers.fetch_add(1, Ordering::SeqCst);
            if answer.is_err() || took > ANSWER_MAX {
                let what = format!("{what} after {took:?}: {answer:?}");
                let fault = Fault { what, sent, took, is_only_slow: answer.is_ok() };
                self.faults.lock().expect("no panic").push(fault);
            }
        }
    }
}

impl Load {
    /// Starts one client for each of [`PATHS`], and one for DNS.
    pub(crate) fn start(ip: &str, pause: Duration) -> Self {
        processor_waits::measure();
        let shared = Arc::new(Shared {
            pause,
            pauses: AtomicUsize::new(0),
            stop: AtomicBool::new(false),
            answers: AtomicUsize::new(0),
            faults: Mutex::default(),
        });
        let run = |path: Option<&'static str>| {
            let (shared, ip) = (Arc::clone(&shared), ip.to_owned());
            thread(move || match path {
                Some(path) => shared.run(&format!("{ip}{path}"), || discover(&ip, path)),
                None => shared.run(&format!("{ip} DNS"), || resolve(&ip)),
            })
        };
        let threads = PATHS.map(Some).into_iter().chain([None]).map(run).collect();
        Self { shared, threads }
    }

    /// Returns the number of answers so far.
    pub(crate) fn answers(&self) -> usize {
        self.shared.answers.load(Ordering::SeqCst)
    }

    /// Waits for this many more answers.
    pub(crate) fn more(&self, count: usize) {
        let before = self.answers();
        eventually("more answers", || match self.answers() {
            answers if answers >= before + count => Ok(()),
            answers => Err(answers.to_string()),
        });
    }

    /// Sends no requests while `restart` runs.
    pub(crate) fn pause_during(&self, restart: impl FnOnce()) {
        self.shared.pauses.fetch_add(1, Ordering::SeqCst);
        restart();
        self.shared.pauses.fetch_add(1, Ordering::SeqCst);
    }

    /// Stops the clients. Returns the answers that were wrong, missing or too slow.
    pub(crate) fn end(self) -> Vec<String> {
        self.shared.stop.store(true, Ordering::SeqCst);
        for thread in self.threads {
            thread.join().expect("no panic");
        }
        let mut faults = self.shared.faults.lock().expect("no panic");
        faults.retain(|fault| !fault.is_excused());
        faults.drain(..).map(|fault| fault.what).collect()
    }
}

/// Whether the agent says that no leader has confirmed its answer.
fn is_last_known(agent: &Muster) -> bool {
    let answer = agent.get(PATHS[0]);
    let marked = answer.header("X-Consul-KnownLeader") == "false";
    // Peers may still correct the answers of servers that have just returned.
    let source = answer.header("X-Muster-Source");
    assert!(source == "peers" || source == if marked { "last-known-good" } else { "" }, "{source}");
    assert_eq!(answer.header("Age").parse::<u64>().is_ok(), !source.is_empty());
    marked
}

pub(crate) fn until_last_known<'a>(agents: impl IntoIterator<Item = &'a Muster>, wanted: bool) {
    for agent in agents {
        eventually("the source of the answers changes", || match is_last_known(agent) {
            found if found == wanted => Ok(()),
            found => Err(found.to_string()),
        });
    }
}

/// Waits until the agent has written all answers to disk. It writes new ones within two seconds.
pub(crate) fn until_saved(data: &Path) {
    eventually("the answers are on disk", || {
        let file = std::fs::metadata(data.join("last-known.redb"));
        let changed = file.and_then(|file| file.modified()).map_err(|error| error.to_string())?;
        match changed.elapsed() {
            Ok(quiet) if quiet > Duration::from_secs(5) => Ok(()),
            quiet => Err(format!("{quiet:?}")),
        }
    });
}

/// Waits until an agent that has just been started responds.
pub(crate) fn until_responding(agent: &Muster) {
    eventually("the restarted agent responds", || {
        http(&agent.address(), "GET", "/v1/agent/self", b"").map(drop)
    });
}

#[test]
fn agents_answer_discovery_without_servers_and_after_their_restart() {
    let dir = tempfile::tempdir().expect("a directory");
    let network = Network::new();
    let mut server = Muster::server(dir.path(), &network, 1, 1);
    server.wait_for_leader();
    // `without_servers` has the tests with peers.
    let alone = ["-hcl=discovery { use_peers = false }"];
    let mut agents =
        [11, 12, 13].map(|n| Muster::member(dir.path(), &network, n, &format!("c{n}"), &alone));
    for agent in &agents {
        agent.wait_for_leader();
        agent.put("/v1/agent/service/register", r#"{"Name": "web", "Port": 80}"#);
    }
    for agent in &agents {
        for path in PATHS {
            eventually("all instances are found", || discover(&agent.ip, path));
        }
        eventually("all instances are found over DNS", || resolve(&agent.ip));
    }
    let _independent = IndependentAgent::start(dir.path());
    let loads = agents.each_ref().map(|agent| Load::start(&agent.ip, Duration::from_millis(10)));
    for n in [11, 12, 13] {
        until_saved(&dir.path().join(format!("c{n}")));
    }
    assert!(!is_last_known(&agents[0]));

    server.kill();
    until_last_known(&agents, true);
    loads.iter().for_each(|load| load.more(100));
    agents[0].put("/v1/agent/service/register", r#"{"Name": "late", "Port": 81}"#);
    for (agent, load) in agents.iter_mut().zip(&loads) {
        load.pause_during(|| {
            agent.kill();
            agent.start();
            until_responding(agent);
        });
        load.more(100);
    }
    for agent in &agents {
        assert_eq!(agent.get(PATHS[0]).header("X-Muster-Source"), "last-known-good");
        // These agents were never asked for this service, so they have no answer for it.
        assert_eq!(agent.get("/v1/health/service/late").status, 500);
        assert_eq!(look_up(&agent.ip, "late.service.consul"), Ok((2, 0)));
        for path in ["/v1/kv/a", "/v1/session/list", "/v1/health/service/web?consistent"] {
            assert_eq!(agent.get(path).status, 500, "{path}");
        }
    }

    server.start();
    until_last_known(&agents, false);
    loads.iter().for_each(|load| load.more(100));
    eventually("what was registered meanwhile is in the catalog", || {
        let found = agents[2].json("/v1/catalog/service/late");
        if found.as_array().is_some_and(|list| list.len() == 1) {
            Ok(())
        } else {
            Err(found.to_string())
        }
    });
    let faults: Vec<String> = loads.into_iter().flat_map(Load::end).collect();
    assert!(faults.is_empty(), "{} faults: {:#?}", faults.len(), &faults[..faults.len().min(20)]);
}
