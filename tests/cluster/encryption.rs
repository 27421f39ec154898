//! Encrypted gossip: who can join, what an eavesdropper learns, and changing keys in a running
//! cluster.

use std::fs;
use std::io::{Read as _, Write as _};
use std::net::{TcpListener, TcpStream, UdpSocket};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use support::process::{Cluster, PATIENT, cli};
use support::processor_waits;
use support::{Muster, Network, PATIENCE, eventually, http, thread};

const KEY: &str = "AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8=";
const OTHER: &str = "qxycTi/SsePj/TZzCBmNXw==";
const ALL: [&str; 3] = ["s1", "s2", "s3"];
/// Number of datagrams that the eavesdropper records.
const RECORDED: usize = 40;

fn encrypted() -> Cluster {
    let flag = format!("-encrypt={KEY}");
    Cluster::start_as(3, Network::new(), |_, server| server.argument(&flag).argument(PATIENT))
}

/// Runs `muster keyring` on this server.
/// Runs the command, and repeats it while an election holds it up.
fn keyring(server: &Muster, args: &[&str]) -> (i32, String, String) {
    let address = format!("-http-addr={}", server.address());
    eventually("a leader", || match cli(&[&["keyring", &address], args].concat()) {
        (_, _, error) if error.contains("has no leader") => Err(error),
        result => Ok(result),
    })
}

/// Returns the members that this server has reported as failed so far.
fn failed(server: &Muster) -> Vec<String> {
    let log = fs::read_to_string(&server.log).unwrap_or_default();
    let lines = log.lines().filter(|line| line.contains("member failed"));
    lines
        .filter_map(|line| line.split("name=").nth(1)?.split(' ').next().map(str::to_owned))
        .collect()
}

/// Fails if the server has reported other members as failed than these.
fn only_failed(server: &Muster, names: &[&str]) -> Result<(), String> {
    let failed = failed(server);
    let is_expected = failed.iter().all(|name| names.contains(&name.as_str()));
    if is_expected { Ok(()) } else { Err(format!("{failed:?} have failed at {}", server.ip)) }
}

fn keys_on_disk(cluster: &Cluster) -> Vec<Vec<String>> {
    let path = |n: usize| cluster.dir.path().join(format!("s{}/serf/local.keyring", n + 1));
    let read = |path: &Path| fs::read(path).expect("a keyring");
    (0..3).map(|n| serde_json::from_slice(&read(&path(n))).expect("a list")).collect()
}

#[test]
fn only_nodes_with_the_key_can_join_and_both_sides_log_the_reason() {
    let cluster = encrypted();
    let (dir, network) = (cluster.dir.path(), &cluster.network);
    for server in &cluster.servers {
        server.wait_for_members(PATIENCE, 1, &ALL);
        eventually("it says that gossip is encrypted", || {
            let stats = server.json("/v1/agent/self")["Stats"]["serf_lan"]["encrypted"].clone();
            if stats == "true" { Ok(()) } else { Err(stats.to_string()) }
        });
    }
    let file = dir.join("s1/serf/local.keyring");
    assert_eq!(fs::metadata(&file).expect("a keyring").permissions().mode() & 0o777, 0o600);

    let without = Muster::member(dir, network, 21, "without", &[]);
    let wrong = format!("-encrypt={OTHER}");
    let wrong = Muster::member(dir, network, 22, "wrong", &[&wrong]);
    for stranger in [&without, &wrong] {
        stranger.wait_for_log("wrong gossip key");
        stranger.wait_for_members(
            PATIENCE,
            1,
            &[match stranger.ip == without.ip {
                true => "without",
                false => "wrong",
            }],
        );
    }
    cluster.servers[0].wait_for_log("wrong gossip key");
    let right = format!("-encrypt={KEY}");
    let friend = Muster::member(dir, network, 23, "friend", &[&right]);
    let with_friend = ["friend", "s1", "s2", "s3"];
    for member in cluster.servers.iter().chain([&friend]) {
        member.wait_for_members(PATIENCE, 1, &with_friend);
    }
}

/// Forwards datagrams to an agent, and records them like an eavesdropper. Ends when `stop` is set
/// and there are enough of them.
fn eavesdrop(
    at: String,
    to: String,
    stop: Arc<AtomicBool>,
) -> std::thread::JoinHandle<Vec<Vec<u8>>> {
    let socket = UdpSocket::bind((at.as_str(), 8301)).expect("bound");
    socket.set_read_timeout(Some(Duration::from_millis(100))).expect("set");
    thread(move || {
        let (mut heard, mut buffer) = (Vec::new(), [0; 2_000]);
        while heard.len() < RECORDED || !stop.load(Ordering::Relaxed) {
            if let Ok((length, _)) = socket.recv_from(&mut buffer) {
                heard.push(buffer[..length].to_vec());
                socket.send_to(&buffer[..length], (to.as_str(), 8301)).expect("sent");
            }
        }
        heard
    })
}

fn drops(server: &Muster, reason: &str) -> u64 {
    let text = server.get("/v1/agent/metrics?format=prometheus").text();
    let name = format!("consul_memberlist_msg_dropped{{reason=\"{reason}\"}} ");
    text.lines().find_map(|line| line.strip_prefix(&name)?.parse().ok()).unwrap_or(0)
}

#[test]
fn an_eavesdropper_can_neither_read_nor_replay_nor_forge_packets() {
    processor_waits::repeat_after_stalls(replay_and_forge_packets);
}

fn replay_and_forge_packets() -> Result<(), String> {
    let cluster = encrypted();
    let (dir, network) = (cluster.dir.path(), &cluster.network);
    let stop = Arc::new(AtomicBool::new(false));
    let tap = eavesdrop(network.ip(99), network.ip(11), Arc::clone(&stop));
    let args = [format!("-encrypt={KEY}"), format!("-advertise={}", network.ip(99))];
    let args: Vec<&str> = args.iter().map(String::as_str).collect();
    let tapped = Muster::member(dir, network, 11, "c11", &args);
    let all = ["c11", "s1", "s2", "s3"];
    for member in cluster.servers.iter().chain([&tapped]) {
        member.wait_for_members(PATIENCE, 1, &all);
    }
    tapped.put("/v1/agent/reload", "");
    let before = drops(&tapped, "replay");
    stop.store(true, Ordering::Relaxed);
    eventually("enough was said", || match tap.is_finished() {
        true => Ok(()),
        false => Err("too few datagrams".to_owned()),
    });
    let heard = tap.join().expect("no panic");
    // The recorded datagrams must not contain any readable text. Forwarding has stopped, so the
    // next datagrams that c11 receives will come from the attacker.
    for word in [&b"c11"[..], b"role", b"consul", b"dc1"] {
        let said = heard.iter().any(|bytes| bytes.windows(word.len()).any(|part| part == word));
        assert!(!said, "{} was readable", String::from_utf8_lossy(word));
    }
    let attacker = UdpSocket::bind((network.ip(66).as_str(), 0)).expect("bound");
    attacker.set_read_timeout(Some(Duration::from_millis(500))).expect("set");
    for bytes in &heard {
        for to in [&tapped.ip, &cluster.servers[0].ip] {
            attacker.send_to(bytes, (to.as_str(), 8301)).expect("sent");
            let mut forged = bytes.clone();
            forged[40] ^= 1;
            forged[24] ^= 0x80; // use a counter that the receiver has not seen yet
            attacker.send_to(&forged, (to.as_str(), 8301)).expect("sent");
        }
    }
    eventually("all is dropped", || {
        let (replayed, forged) = (drops(&tapped, "replay") - before, drops(&tapped, "forged"));
        let wanted = heard.len() as u64 / 2;
        if replayed >= wanted && forged >= wanted {
            Ok(())
        } else {
            Err(format!("{replayed} {forged}"))
        }
    });
    assert!(attacker.recv_from(&mut [0; 2_000]).is_err(), "nobody answers");

    // Record the first message of a node that has no key. Then send this message to a server, and
    // read the response.
    let listener = TcpListener::bind((network.ip(67).as_str(), 8301)).expect("bound");
    let join = format!("-retry-join={}", network.ip(67));
    let without = Muster::member(dir, network, 21, "without", &[&join]);
    listener.set_nonblocking(true).expect("set");
    let (mut stream, _) =
        eventually("it joins us, too", || listener.accept().map_err(|error| error.to_string()));
    stream.set_read_timeout(Some(PATIENCE)).expect("set");
    let mut hello = vec![0];
    stream.read_exact(&mut hello).expect("its first message");
    // The node waits for a response now, so its first message ends here.
    stream.set_read_timeout(Some(Duration::from_secs(3))).expect("set");
    let _ = stream.read_to_end(&mut hello);
    drop(without);
    assert!(hello.len() > 50, "{hello:?}");
    let mut stream = TcpStream::connect((cluster.servers[0].ip.as_str(), 8301)).expect("open");
    stream.set_read_timeout(Some(PATIENCE)).expect("set");
    stream.write_all(&hello).expect("sent");
    let mut answer = Vec::new();
    stream.read_to_end(&mut answer).expect("read");
    assert!(answer.len() < hello.len(), "{} for {}", answer.len(), hello.len());
    let answer = String::from_utf8_lossy(&answer).into_owned();
    assert!(answer.contains("wrong gossip key") && !answer.contains("s1"), "{answer}");
    for server in &cluster.servers {
        only_failed(server, &["c11"])?;
    }
    Ok(())
}

#[test]
fn a_key_is_replaced_under_load() {
    processor_waits::repeat_after_stalls(replace_a_key_under_load);
}

fn replace_a_key_under_load() -> Result<(), String> {
    let cluster = encrypted();
    let stop = Arc::new(AtomicBool::new(false));
    let written = Arc::new(AtomicUsize::new(0));
    let writers: Vec<_> = (0..3)
        .map(|n| {
            let (address, stop) = (cluster.servers[n].address(), Arc::clone(&stop));
            let written = Arc::clone(&written);
            thread(move || {
                while !stop.load(Ordering::Relaxed) {
                    let answer = http(&address, "PUT", &format!("/v1/kv/load/{n}"), b"x");
                    assert_eq!(answer.expect("an answer").text(), "true");
                    written.fetch_add(1, Ordering::Relaxed);
                }
            })
        })
        .collect();
    let [first, second, third] = &cluster.servers[..] else { panic!("three") };
    let both = |lan: &str| {
        let pool = |name: &str| format!("\n{name}:\n{lan}");
        format!("==> Gathering installed encryption keys...\n{}{}", pool("WAN"), pool("dc1 (LAN)"))
    };
    // The servers have a leader before each of them knows all others.
    eventually("all servers are listed", || match keyring(first, &["-list"]) {
        (0, out, err) if out == both(&format!("  {KEY} [3/3]\n")) && err.is_empty() => Ok(()),
        other => Err(format!("{other:?}")),
    });
    let (code, _, err) = keyring(first, &["-use", OTHER]);
    assert!(code == 1 && err.contains("3/3 nodes reported failure"), "{err}");
    assert!(err.contains("s2: requested key is not in the keyring"), "{err}");
    let done = |(code, out, err): (i32, String, String), doing: &str| {
        assert_eq!((code, out, err), (0, format!("==> {doing}...\n"), String::new()));
    };
    done(keyring(first, &["-install", OTHER]), "Installing new gossip encryption key");
    assert_eq!(keys_on_disk(&cluster), [[KEY, OTHER], [KEY, OTHER], [KEY, OTHER]]);
    let list = both(&format!("  {KEY} [3/3]\n  {OTHER} [3/3]\n"));
    assert_eq!(keyring(second, &["-list"]).1, list);
    let (code, _, err) = keyring(first, &["-remove", KEY]);
    assert!(code == 1 && err.contains("s3: removing the primary key is not allowed"), "{err}");
    done(keyring(second, &["-use", OTHER]), "Changing primary gossip encryption key");
    assert_eq!(keys_on_disk(&cluster), [[OTHER, KEY], [OTHER, KEY], [OTHER, KEY]]);
    let primary = keyring(third, &["-list-primary", "-local-only"]).1;
    let text = "==> Gathering installed primary encryption keys...\n\ndc1 (LAN):\n";
    assert_eq!(primary, format!("{text}  {OTHER} [3/3]\n"));
    done(keyring(third, &["-remove", KEY]), "Removing gossip encryption key");
    assert_eq!(keys_on_disk(&cluster), [[OTHER], [OTHER], [OTHER]]);
    // Wait for 8 s. If members could not decrypt each other's messages, they would be marked as
    // failed within this time.
    let so_far = written.load(Ordering::Relaxed);
    std::thread::sleep(Duration::from_secs(8));
    stop.store(true, Ordering::Relaxed);
    writers.into_iter().for_each(|writer| writer.join().expect("every write succeeded"));
    assert!(written.load(Ordering::Relaxed) > so_far);
    for server in &cluster.servers {
        only_failed(server, &[])?;
        server.wait_for_members(PATIENCE, 1, &ALL);
    }

    // Restart with the old key in the flag. The keyring file has the new key and takes precedence.
    let mut cluster = cluster;
    cluster.servers[1].kill();
    cluster.servers[1].start();
    cluster.servers[1].wait_for_members(PATIENCE, 1, &ALL);
    cluster.servers[1].wait_for_log("put the current key into the settings");
    Ok(())
}

#[test]
fn encryption_is_switched_on_without_a_stop() {
    processor_waits::repeat_after_stalls(switch_encryption_on);
}

fn switch_encryption_on() -> Result<(), String> {
    let settings = tempfile::tempdir().expect("a directory");
    let file = settings.path().join("gossip.json");
    let write = |text: String| fs::write(&file, text).expect("written");
    write("{}".to_owned());
    let flag = format!("-config-file={}", file.display());
    let mut cluster = Cluster::start_as(3, Network::new(), |_, server| server.argument(&flag));
    for (incoming, outgoing) in [(false, false), (false, true), (true, true)] {
        write(format!(
            r#"{{"encrypt": "{KEY}", "encrypt_verify_incoming": {incoming},
                "encrypt_verify_outgoing": {outgoing}}}"#
        ));
        for n in 0..3 {
            let before: Vec<usize> = cluster.servers.iter().map(|s| failed(s).len()).collect();
            cluster.servers[n].signal(libc::SIGTERM);
            cluster.servers[n].wait(PATIENCE);
            cluster.servers[n].start();
            for server in &cluster.servers {
                server.wait_for_members(PATIENCE, 1, &ALL);
                server.wait_for_leader();
            }
            let restarted = format!("s{}", n + 1);
            for (server, before) in cluster.servers.iter().zip(before) {
                // On a busy machine, a restart may take so long that the member is marked as
                // failed.
                let new = failed(server).split_off(before);
                if new.iter().any(|name| *name != restarted) {
                    return Err(format!("{new:?} have failed while {restarted} restarted"));
                }
            }
        }
    }
    let stranger = Muster::member(cluster.dir.path(), &cluster.network, 21, "without", &[]);
    stranger.wait_for_log("wrong gossip key");
    eventually("all have the key", || {
        let (_, out, err) = keyring(&cluster.servers[0], &["-list", "-local-only"]);
        if out.contains(&format!("{KEY} [3/3]")) { Ok(()) } else { Err(out + &err) }
    });
    Ok(())
}
