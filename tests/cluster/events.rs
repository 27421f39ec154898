//! User events among several agents.

use std::path::Path;
use std::time::Duration;

use serde_json::{Value, json};
use support::process::{BackgroundProcess, Cluster, cli};
use support::{Muster, Network, PATIENCE, eventually, now};

/// Longest time until a crash is detected. It takes 18 s if the reports of other members are lost.
const DETECTED_MAX: Duration = Duration::from_secs(12);
/// Number of attempts. On a busy machine, a single crash may be detected late for another reason.
const ATTEMPTS: usize = 5;

/// Fires an event with the command line. Returns its id.
fn fire(agent: &Muster, rest: &[&str]) -> String {
    let address = format!("-http-addr={}", agent.address());
    let (code, out, err) = cli(&[&["event", &address], rest].concat());
    assert_eq!((code, err.as_str()), (0, ""), "{rest:?}");
    let id = out.strip_prefix("Event ID: ").expect("its id").trim_end();
    id.to_owned()
}

fn ids(agent: &Muster) -> Vec<String> {
    let list = agent.json("/v1/event/list");
    let ids = list.as_array().expect("a list").iter();
    ids.map(|event| event["ID"].as_str().expect("an id").to_owned()).collect()
}

/// Waits until these agents have received an event with this name.
#[track_caller]
fn wait_for<'a>(agents: impl IntoIterator<Item = &'a Muster>, name: &str) {
    for agent in agents {
        eventually(&format!("{name} at {}", agent.ip), || {
            let list = agent.json(&format!("/v1/event/list?name={name}"));
            if list == json!([]) { Err(list.to_string()) } else { Ok(()) }
        });
    }
}

#[test]
fn an_event_that_is_sent_twice_with_one_id_is_kept_once() {
    const ID: &str = "0a1b2c3d-0000-4000-8000-00000000000e";
    let dir = tempfile::tempdir().expect("a directory");
    let agent = Muster::dev(dir.path(), &Network::new().ip(1), &[]);
    agent.wait_for_leader();

    for _ in 0..2 {
        agent.put(&format!("/v1/event/fire/deploy?id={ID}"), "v2");
    }
    let last = fire(&agent, &["-name=last"]);
    wait_for([&agent], "last");

    assert_eq!(ids(&agent), [ID, last.as_str()]);
}

#[test]
fn events_reach_exactly_the_selected_agents_and_once() {
    let cluster = Cluster::start();
    let clients = [cluster.client(11), cluster.client(12)];
    let [web, db] = &clients;
    web.put("/v1/agent/service/register", r#"{"Name": "web", "ID": "web-1", "Tags": ["v1"]}"#);
    db.put("/v1/agent/service/register", r#"{"Name": "db", "Tags": ["v2"]}"#);
    for agent in cluster.servers.iter().chain(&clients) {
        agent.wait_for_members(PATIENCE, 1, &["c11", "c12", "s1", "s2", "s3"]);
    }
    let all = || cluster.servers.iter().chain(&clients);
    let events = [
        (web, &["-name=all", "hi"][..], vec!["s1", "s2", "s3", "c11", "c12"]),
        (db, &["-name=clients", "-node=^c"], vec!["c11", "c12"]),
        (&cluster.servers[0], &["-name=web", "-service=^web$"], vec!["c11"]),
        (web, &["-name=v2", "-service=.", "-tag=^v2$"], vec!["c12"]),
        (web, &["-name=none", "-node=^c11$", "-service=db"], vec![]),
    ];
    let mut expected: Vec<Vec<String>> = vec![Vec::new(); 5];
    for (by, arguments, meant) in &events {
        let id = fire(by, arguments);
        for (name, list) in ["s1", "s2", "s3", "c11", "c12"].iter().zip(&mut expected) {
            if meant.contains(name) {
                list.push(id.clone());
            }
        }
    }
    let sorted = |mut ids: Vec<String>| {
        ids.sort();
        ids
    };
    let expected: Vec<Vec<String>> = expected.into_iter().map(sorted).collect();
    for (agent, wanted) in all().zip(&expected) {
        eventually(&format!("its events at {}", agent.ip), || {
            let found = sorted(ids(agent));
            if found == *wanted { Ok(()) } else { Err(format!("{found:?}, not {wanted:?}")) }
        });
    }
    // Fire one more event. Once it has arrived everywhere, the earlier events have also reached all
    // agents that they could reach.
    fire(&cluster.servers[1], &["-name=last"]);
    wait_for(all(), "last");
    for (agent, wanted) in all().zip(&expected) {
        assert_eq!(ids(agent).len(), wanted.len() + 1, "at {}", agent.ip);
    }
    let heard = &db.json("/v1/event/list?name=all")[0];
    assert_eq!((&heard["Payload"], &heard["Version"]), (&json!("aGk="), &json!(1)));
    assert!(heard["LTime"].as_u64().is_some_and(|time| time > 0), "{heard}");

    // An agent that joins later receives only later events.
    let late = cluster.client(13);
    let id = fire(web, &["-name=late"]);
    wait_for([&late], "late");
    assert_eq!(ids(&late), [id]);
}

#[test]
fn many_events_do_not_delay_the_detection_of_failures() {
    // Otherwise, autopilot would mark the dead server as `left`.
    let mut cluster = Cluster::start_with(&["-hcl=autopilot { cleanup_dead_servers = false }"]);
    let clients = [cluster.client(11), cluster.client(12)];
    let names = ["c11", "c12", "s1", "s2", "s3"];
    clients[0].wait_for_members(PATIENCE, 1, &names);
    // Choose a follower, but not the first server, because client agents join through the first
    // server's address.
    let victim = if cluster.leader() == 1 { 2 } else { 1 };
    let stop = std::sync::Arc::new(std::sync::atomic::AtomicBool::new(false));
    let storm = {
        let (stop, address) = (stop.clone(), clients[0].address());
        support::thread(move || {
            let mut fired = 0_u32;
            while !stop.load(std::sync::atomic::Ordering::Relaxed) {
                let payload = [b'x'; 400];
                let path = format!("/v1/event/fire/storm{fired}");
                let answer = support::http(&address, "PUT", &path, &payload);
                fired += u32::from(answer.is_ok_and(|answer| answer.status == 200));
            }
            fired
        })
    };
    eventually("the storm is felt", || match ids(&clients[1]).len() {
        count if count > 50 => Ok(()),
        count => Err(format!("{count} events")),
    });
    let dead = format!("s{}", victim + 1);
    let mut times = Vec::new();
    loop {
        let start = now();
        cluster.servers[victim].kill();
        clients[1].wait_for_members(PATIENCE, 4, &[&dead]);
        times.push(start.elapsed());
        if times.last().is_some_and(|took| *took <= DETECTED_MAX) {
            break;
        }
        assert!(times.len() < ATTEMPTS, "the crashes were detected after {times:?}");
        cluster.servers[victim].start();
        clients[1].wait_for_members(PATIENCE, 1, &names);
    }
    let late = Muster::client(cluster.dir.path(), &cluster.network, 13);
    clients[1].wait_for_members(
        PATIENCE,
        1,
        &["c11", "c12", "c13", "s1", "s2", "s3"]
            .into_iter()
            .filter(|name| *name != dead)
            .collect::<Vec<_>>(),
    );
    stop.store(true, std::sync::atomic::Ordering::Relaxed);
    let fired = storm.join().expect("no panic");
    assert!(fired > 50, "{fired} events; the crashes were detected after {times:?}");
    drop(late);
}

/// Returns the calls of a watch's program. The program wrote one line per call, with the index and
/// the events.
fn calls(file: &Path) -> Vec<(String, Value)> {
    let text = std::fs::read_to_string(file).unwrap_or_default();
    let line = |line: &str| {
        let (index, events) = line.split_once(' ').expect("index and events");
        (index.to_owned(), serde_json::from_str(events).expect("JSON"))
    };
    // Ignore the last line if it is incomplete.
    let whole = text.rfind('\n').map_or("", |end| &text[..end]);
    whole.lines().map(line).collect()
}

#[test]
fn a_watch_hands_over_each_event_once() {
    let dir = tempfile::tempdir().expect("a directory");
    let ip = support::Network::new().ip(1);
    let (by_agent, by_command) = (dir.path().join("agent"), dir.path().join("command"));
    let script = |file: &Path| format!("(echo -n \"$CONSUL_INDEX \"; cat) >>{}", file.display());
    let config = dir.path().join("watches.json");
    let watch =
        json!({"type": "event", "name": "deploy", "args": ["/bin/sh", "-c", script(&by_agent)]});
    std::fs::write(&config, json!({"watches": [watch]}).to_string()).expect("written");
    let flag = format!("-config-file={}", config.display());
    let dev = Muster::dev(dir.path(), &ip, &["-node=n", &flag]);
    dev.wait_for_leader();
    let first = fire(&dev, &["-name=deploy", "-node=^n$", "one"]);
    wait_for([&dev], "deploy");
    let address = format!("-http-addr={}", dev.address());
    let watch_command =
        BackgroundProcess::start(&["watch", &address, "-type=event", &script(&by_command)]);
    let ids = |file: &Path| -> Vec<String> {
        let calls = calls(file);
        let events = calls.iter().flat_map(|(_, events)| events.as_array().expect("a list"));
        events.map(|event| event["ID"].as_str().expect("an id").to_owned()).collect()
    };
    let wait = |file: &Path, wanted: &[String]| {
        eventually(&format!("{wanted:?}"), || {
            let found = ids(file);
            if found == wanted { Ok(()) } else { Err(format!("{found:?}")) }
        });
    };
    wait(&by_command, std::slice::from_ref(&first));
    fire(&dev, &["-name=other"]);
    let others: Vec<String> = (0..5).map(|_| fire(&dev, &["-name=deploy", "more"])).collect();
    let wanted: Vec<String> = [first].into_iter().chain(others).collect();
    wait(&by_agent, &wanted);
    eventually("all seven", || {
        let found = ids(&by_command);
        if found.len() == 7 { Ok(()) } else { Err(format!("{found:?}")) }
    });
    // The index identifies the last event, and the next blocking query starts from it.
    let (index, _) = calls(&by_agent).pop().expect("calls");
    let last = dev.get("/v1/event/list?name=deploy");
    assert_eq!(last.index().to_string(), index);
    let waited = now();
    let same = dev.get(&format!("/v1/event/list?name=deploy&index={index}&wait=300ms"));
    assert!(same.index() == last.index() && waited.elapsed() >= Duration::from_millis(300));
    watch_command.signal(libc::SIGTERM);
    assert_eq!(watch_command.end(PATIENCE).0, 0);
}
