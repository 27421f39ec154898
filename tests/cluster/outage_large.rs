//! Tests 30 agents under load while all servers are down, and while the servers come back. The
//! agents must find all instances of a service in this time, even though some agents are restarted.
//!
//! `MUSTER_OUTAGE_SECONDS` sets how long the servers are down.

use std::time::Duration;

use serde_json::json;
use support::http::Answer;
use support::process::Cluster;
use support::processor_waits::IndependentAgent;
use support::{Muster, Network, PATIENCE, eventually, http, now, within};

use crate::outage::{
    INSTANCES, Load, PATHS, discover, look_up, resolve, until_last_known, until_responding,
    until_saved,
};

/// Default duration of the outage, in seconds.
const SECONDS: u64 = 15;
/// Number of agents that get requests all the time.
const ASKED: u8 = 26;
/// Number of agents that get no requests before the outage.
const NOT_ASKED: u8 = 4;
/// Pause of each client between two requests. Each of the agents has five clients.
const PAUSE: Duration = Duration::from_millis(500);
/// Minimum number of agents that are restarted.
const RESTARTS_MIN: usize = 4;
/// Time limit for starting all agents. Many unoptimized programs start at once.
const START_MAX: Duration = Duration::from_secs(180);

#[expect(clippy::disallowed_methods, reason = "this variable is an argument of the tests")]
fn outage_time() -> Duration {
    let asked = std::env::var("MUSTER_OUTAGE_SECONDS").ok().and_then(|text| text.parse().ok());
    Duration::from_secs(asked.unwrap_or(SECONDS))
}

/// Returns the number of elements of the list in an answer. `None` if the request has failed.
fn count(answer: &Answer) -> Option<usize> {
    if answer.status == 200 { answer.json().as_array().map(Vec::len) } else { None }
}

/// Registers an instance of `web` with a check.
fn register_instance(agent: &Muster) {
    let check = json!({"TCP": agent.address(), "Interval": "10s", "Timeout": "5s"});
    let service = json!({"Name": "web", "Port": 80, "Check": check});
    agent.put("/v1/agent/service/register", service.to_string());
}

/// Restarts an agent. If `number` is odd, the agent first gets SIGTERM, as from a service manager.
/// If it is even, the agent is killed, as in a crash.
fn restart(agent: &mut Muster, number: usize) {
    if number % 2 == 1 {
        agent.signal(libc::SIGTERM);
        agent.wait(PATIENCE);
    } else {
        agent.kill();
    }
    agent.start();
    until_responding(agent);
}

/// Panics if the agent returns only some of the instances, or an empty list. An error is allowed,
/// because nobody has asked this agent before.
fn assert_nothing_is_missing(agent: &Muster) {
    for path in PATHS {
        let answer = agent.get(path);
        let complete = count(&answer) == Some(INSTANCES);
        assert!(complete || answer.status == 500, "{path}: {} {}", answer.status, answer.text());
    }
    let (code, found) = look_up(&agent.ip, "web.service.consul").expect("an answer");
    // Code 2 is SERVFAIL, after which a resolver asks another server.
    assert!((code, found) == (0, INSTANCES) || code == 2, "code {code} with {found} answers");
}

/// Starts the agents. The first agents have an instance of `web`. So does the last agent, which
/// gets no requests.
fn start_agents(cluster: &Cluster) -> Vec<Muster> {
    let numbers = 11..11 + ASKED + NOT_ASKED;
    // Peers would rightly take out the instance of an agent whose restart is slow.
    let alone = ["-hcl=discovery { use_peers = false }"];
    let start =
        |n| Muster::member(cluster.dir.path(), &cluster.network, n, &format!("c{n}"), &alone);
    let agents: Vec<Muster> = numbers.map(start).collect();
    for agent in &agents {
        within(START_MAX, "the agent knows a leader", || {
            let answer = http(&agent.address(), "GET", "/v1/status/leader", b"")?;
            if answer.text().len() > 2 { Ok(()) } else { Err(answer.text()) }
        });
    }
    agents[..INSTANCES - 1].iter().chain(agents.last()).for_each(register_instance);
    for agent in &agents[..usize::from(ASKED)] {
        for path in PATHS {
            eventually("all instances are found", || discover(&agent.ip, path));
        }
        eventually("all instances are found over DNS", || resolve(&agent.ip));
    }
    agents
}

#[test]
#[expect(clippy::print_stderr, reason = "the figures are worth reading even when they are good")]
fn thirty_agents_give_no_wrong_answer_while_all_servers_are_down() {
    let mut cluster = Cluster::start_as(3, Network::new(), |_, server| server);
    let mut agents = start_agents(&cluster);
    let mut not_asked = agents.split_off(usize::from(ASKED));
    let _independent = IndependentAgent::start(cluster.dir.path());
    let start = |agent: &Muster| {
        // Start the clients one after another, so that they do not send all requests at once.
        std::thread::sleep(PAUSE / u32::from(ASKED));
        Load::start(&agent.ip, PAUSE)
    };
    let loads: Vec<Load> = agents.iter().map(start).collect();
    for n in 11..11 + ASKED {
        until_saved(&cluster.dir.path().join(format!("c{n}")));
    }

    let (outage, began) = (outage_time(), now());
    cluster.servers.iter_mut().for_each(Muster::kill);
    until_last_known(&agents, true);
    agents[0].put("/v1/agent/service/register", r#"{"Name": "late", "Port": 81}"#);
    let mut restarts = 0;
    while restarts < RESTARTS_MIN || began.elapsed() < outage {
        let number = restarts % agents.len();
        loads[number].pause_during(|| restart(&mut agents[number], restarts));
        if let Some(agent) = not_asked.get_mut(restarts) {
            restart(agent, restarts);
            assert_nothing_is_missing(agent);
        }
        restarts += 1;
    }

    cluster.servers.iter_mut().for_each(Muster::start);
    until_last_known(&agents, false);
    // Let each agent answer 50 more requests. In this time, the agents compare their services with
    // the catalog, and the answers must stay right.
    loads.iter().for_each(|load| load.more(50));
    not_asked.iter().for_each(|agent| {
        eventually("all instances are found", || discover(&agent.ip, PATHS[0]));
    });
    eventually("what was registered meanwhile is in the catalog", || {
        let found = agents[1].get("/v1/catalog/service/late");
        if count(&found) == Some(1) { Ok(()) } else { Err(found.text()) }
    });
    let answers: usize = loads.iter().map(Load::answers).sum();
    let faults: Vec<String> = loads.into_iter().flat_map(Load::end).collect();
    eprintln!("{answers} answers, {} faults, {restarts} agents restarted", faults.len());
    assert!(faults.is_empty(), "{} faults: {:#?}", faults.len(), &faults[..faults.len().min(20)]);
}
