//! Tests `watch`.

use std::path::Path;
use std::time::Duration;

use serde_json::{Value, json};
use support::appconfig::AppClient;
use support::process::BackgroundProcess;

use crate::{Muster, dev, eventually, run};

const SOON: Duration = Duration::from_secs(30);

#[track_caller]
fn now(dev: &Muster, flags: &[&str]) -> Value {
    let (code, out, err) = run(dev, &["watch"], flags);
    assert_eq!((code, err.as_str()), (0, ""), "{flags:?}");
    serde_json::from_str(&out).unwrap_or_else(|error| panic!("{error}: {out}"))
}

#[test]
fn without_a_program_the_current_data_is_printed() {
    let (_dir, dev) = dev();
    assert_eq!(now(&dev, &["-type=key", "-key=a/b"]), Value::Null);
    assert_eq!(now(&dev, &["-type=keyprefix", "-prefix=a"]), Value::Null);
    dev.put("/v1/kv/a/b?flags=7", "<x>");
    let index = dev.json("/v1/kv/a/b")[0]["ModifyIndex"].clone();
    let pair = format!(
        "{{\n    \"Key\": \"a/b\",\n    \"CreateIndex\": {index},\n    \"ModifyIndex\": {index},\n    \
         \"LockIndex\": 0,\n    \"Flags\": 7,\n    \"Value\": \"PHg+\",\n    \"Session\": \"\"\n}}\n"
    );
    assert_eq!(run(&dev, &["watch"], &["-type=key", "-key=/a/b"]).1, pair);
    assert_eq!(now(&dev, &["-type=keyprefix", "-prefix=a"])[0]["Key"], "a/b");
    assert_eq!(now(&dev, &["-type=services"]), json!({"consul": []}));
    assert_eq!(now(&dev, &["-type=nodes", "-stale"])[0]["Node"], "n");
    assert_eq!(now(&dev, &["-type=nodes", "-filter=Node != n"]), json!([]));
    let service = now(&dev, &["-type=service", "-service=consul", "-passingonly=true"]);
    assert_eq!(service[0]["Service"]["Service"], "consul");
    assert_eq!(now(&dev, &["-type=service", "-service=consul", "-tag=x", "-tag=y"]), json!([]));
    assert_eq!(now(&dev, &["-type=checks"])[0]["CheckID"], "serfHealth");
    assert_eq!(now(&dev, &["-type=checks", "-state=critical"]), json!([]));
    assert_eq!(now(&dev, &["-type=checks", "-service=web"]), json!([]));
    assert_eq!(now(&dev, &["-type=event", "-name=none"]), json!([]));
    let types = "-type takes one of: key, keyprefix, services, nodes, service, checks, event, connect_roots, connect_leaf, approvals, appconfig\n";
    for (flags, said) in [
        (&[][..], &*format!("Watch type must be specified\n{types}")),
        (&["-type=key"], "Must specify a single key to watch\n"),
        (&["-type=key", "-key=a", "-state=any"], "Invalid parameters: [state]\n"),
        (&["-type=peerings"], &format!("Unsupported watch type: peerings\n{types}")),
        (
            &["-type=service", "-service=a", "-passingonly=x"],
            "Failed to parse passingonly flag: x: use true or false\n",
        ),
    ] {
        let (code, out, err) = run(&dev, &["watch"], flags);
        assert_eq!((code, out.as_str(), err.as_str()), (1, "", said), "{flags:?}");
    }
}

/// Starts a watch of key `k`. For each change, the watch's program appends a line to `file`. The
/// line contains the index and the data.
fn following(dev: &Muster, file: &Path) -> BackgroundProcess {
    let address = format!("-http-addr={}", dev.address());
    let script = format!("(echo -n \"$CONSUL_INDEX \"; cat) >>{}", file.display());
    BackgroundProcess::start(&["watch", &address, "-type=key", "-key=k", &script])
}

fn lines(file: &Path) -> Vec<String> {
    let text = std::fs::read_to_string(file).unwrap_or_default();
    // Ignore the last line if it is incomplete.
    let whole = text.rfind('\n').map_or("", |end| &text[..end]);
    whole.lines().map(str::to_owned).collect()
}

#[track_caller]
fn wait_for_lines(file: &Path, count: usize) -> Vec<String> {
    eventually(&format!("{count} calls"), || {
        let lines = lines(file);
        if lines.len() == count { Ok(lines) } else { Err(format!("{lines:?}")) }
    })
}

#[test]
fn a_program_runs_at_the_start_and_only_after_changes() {
    let (dir, dev) = dev();
    let file = dir.path().join("calls");
    let watch = following(&dev, &file);
    assert!(wait_for_lines(&file, 1)[0].ends_with(" null"));
    dev.put("/v1/kv/k", "one");
    let second = wait_for_lines(&file, 2).remove(1);
    let index = dev.json("/v1/kv/k")[0]["ModifyIndex"].to_string();
    assert!(second.starts_with(&format!("{index} {{\"Key\":\"k\",")), "{second}");
    dev.put("/v1/kv/k", "one");
    dev.put("/v1/kv/other", "x");
    dev.put("/v1/kv/k", "two");
    assert!(wait_for_lines(&file, 3)[2].contains("\"dHdv\""));
    dev.http("DELETE", "/v1/kv/k", "");
    assert!(wait_for_lines(&file, 4)[3].ends_with(" null"));
    watch.signal(libc::SIGTERM);
    assert_eq!(watch.end(SOON), (0, String::new(), String::new()));
    assert_eq!(lines(&file).len(), 4);
}

#[test]
fn a_watch_continues_after_a_restart_of_its_agent() {
    let (dir, mut dev) = dev();
    let file = dir.path().join("calls");
    dev.put("/v1/kv/k", "before");
    let watch = following(&dev, &file);
    wait_for_lines(&file, 1);
    dev.kill();
    dev.start();
    dev.wait_for_leader();
    // The restarted agent has no data, and its indexes are lower than before.
    let again = wait_for_lines(&file, 2);
    assert!(again[1].ends_with(" null"), "{again:?}");
    watch.signal(libc::SIGINT);
    let (code, _, err) = watch.end(SOON);
    assert!(
        code == 0 && err.contains("Watch errored: ") && err.contains("next try in 5s"),
        "{err}"
    );
}

#[test]
fn a_watch_needs_an_agent_at_the_start_and_then_retries() {
    let (code, _, err) = crate::cli(&["watch", "-http-addr=127.0.0.1:1", "-type=key", "-key=k"]);
    let said = "Error querying Consul agent: cannot reach the agent at http://127.0.0.1:1: ";
    assert!(code == 1 && err.starts_with(said), "{err}");

    let (dir, dev) = dev();
    let (address, errors) = (format!("-http-addr={}", dev.address()), dir.path().join("errors"));
    let args = ["watch", &address, "-datacenter=mars", "-type=key", "-key=k"];
    let watch = BackgroundProcess::with_stderr_file(&args, &errors);
    let said = "Watch errored: Unexpected response code: 500 (No path to datacenter); next try in ";
    eventually("a failure that it bears", || {
        let text = std::fs::read_to_string(&errors).expect("its errors");
        if text.starts_with(said) { Ok(()) } else { Err(text) }
    });
    watch.signal(libc::SIGTERM);
    assert_eq!(watch.end(SOON), (0, String::new(), String::new()));
}

#[test]
fn a_program_that_fails_ends_the_watch() {
    let (dir, dev) = dev();
    let (code, _, err) = run(&dev, &["watch"], &["-type=key", "-key=k", "exit 3"]);
    assert_eq!((code, err.as_str()), (1, "Error executing handler: exit status 3\n"));
    let (code, _, err) =
        run(&dev, &["watch"], &["-type=key", "-key=k", "-shell=false", "/none/program"]);
    assert!(code == 1 && err.starts_with("Error starting handler: "), "{err}");

    // If the handler program is running when the watch is stopped, the program gets the signal too.
    let file = dir.path().join("told");
    let address = format!("-http-addr={}", dev.address());
    let script = format!(
        "trap 'echo told >>{0}; exit' TERM; echo up >>{0}; while :; do sleep 0.05; done",
        file.display()
    );
    let watch = BackgroundProcess::start(&["watch", &address, "-type=key", "-key=k", &script]);
    wait_for_lines(&file, 1);
    watch.signal(libc::SIGTERM);
    assert_eq!(watch.end(SOON).0, 0);
    assert_eq!(lines(&file), ["up", "told"]);
}

/// Starts an HTTP server at this address that responds to each request with 200. The returned
/// receiver gets the text of each request.
pub(crate) fn hook(address: &str) -> std::sync::mpsc::Receiver<String> {
    hook_over(address, |stream| stream)
}

/// Like [`hook`], but passes each connection through `wrap`, for example to add TLS.
pub(crate) fn hook_over<S: std::io::Read + std::io::Write>(
    address: &str,
    wrap: impl Fn(std::net::TcpStream) -> S + Send + 'static,
) -> std::sync::mpsc::Receiver<String> {
    hook_with(address, wrap, |_| 200)
}

/// Like [`hook_over`]. `status` chooses the response to a request.
fn hook_with<S: std::io::Read + std::io::Write>(
    address: &str,
    wrap: impl Fn(std::net::TcpStream) -> S + Send + 'static,
    mut status: impl FnMut(&str) -> u16 + Send + 'static,
) -> std::sync::mpsc::Receiver<String> {
    let listener = std::net::TcpListener::bind(address).expect("a free port");
    let (sender, requests) = std::sync::mpsc::sync_channel(16);
    support::thread(move || {
        for stream in listener.incoming() {
            let mut stream = wrap(stream.expect("a connection"));
            let mut text = String::new();
            let mut part = [0; 4096];
            while !text.contains("}") && !text.ends_with("null") {
                match stream.read(&mut part) {
                    Ok(count) if count > 0 => text += &String::from_utf8_lossy(&part[..count]),
                    _ => break,
                }
            }
            let status = status(&text);
            let response =
                format!("HTTP/1.1 {status} -\r\nContent-Length: 0\r\nConnection: close\r\n\r\n");
            let _ = stream.write_all(response.as_bytes());
            if sender.send(text).is_err() {
                return;
            }
        }
    });
    requests
}

#[test]
fn an_agent_runs_the_watches_of_its_configuration() {
    let dir = tempfile::tempdir().expect("a directory");
    let ip = crate::Network::new().ip(1);
    let requests = hook(&format!("{ip}:9000"));
    let (file, other) = (dir.path().join("calls"), dir.path().join("other"));
    let config = dir.path().join("watches.json");
    let script = |key: &str, file: &Path| {
        let line = format!("(echo -n \"$CONSUL_INDEX \"; cat) >>{}; echo said", file.display());
        json!({"type": "key", "key": key, "args": ["/bin/sh", "-c", line]})
    };
    let http = json!({"type": "key", "key": "h", "handler_type": "http", "http_handler_config":
        {"path": format!("http://{ip}:9000/hook"), "method": "PUT", "header": {"X-A": ["b"]}}});
    let write = |watches: &[&Value]| {
        std::fs::write(&config, json!({"watches": watches}).to_string()).expect("written");
    };
    write(&[&script("k", &file), &http]);
    let flag = format!("-config-file={}", config.display());
    let dev = Muster::dev(dir.path(), &ip, &["-node=n", &flag]);
    dev.wait_for_leader();
    wait_for_lines(&file, 1);
    let first = requests.recv_timeout(SOON).expect("a request");
    assert!(first.starts_with("PUT /hook HTTP/1.1\r\n") && first.ends_with("\r\nnull"), "{first}");
    dev.put("/v1/kv/k", "one");
    assert!(wait_for_lines(&file, 2)[1].contains(" {\"Key\":\"k\","));
    dev.put("/v1/kv/h?flags=9", "x");
    let second = requests.recv_timeout(SOON).expect("a request").to_lowercase();
    let index = dev.json("/v1/kv/h")[0]["ModifyIndex"].to_string();
    for part in [
        format!("x-consul-index: {index}\r\n"),
        "content-type: application/json\r\n".to_owned(),
        "x-a: b\r\n".to_owned(),
        "\"flags\":9".to_owned(),
    ] {
        assert!(second.contains(&part), "{part}: {second}");
    }

    // The reload removes one watch, adds another, and leaves the third running.
    write(&[&http, &script("o", &other)]);
    assert_eq!(run(&dev, &["reload"], &[]).0, 0);
    wait_for_lines(&other, 1);
    dev.put("/v1/kv/k", "two");
    dev.put("/v1/kv/o", "x");
    dev.put("/v1/kv/h", "y");
    wait_for_lines(&other, 2);
    let third = requests.recv_timeout(SOON).expect("a request");
    assert!(third.contains("\"Value\":\"eQ==\""), "it was not called again: {third}");
    assert_eq!(lines(&file).len(), 2, "it has ended");
    let logged = "the handler of a watch has written this output: watch=/v1/kv/o output=said";
    eventually("the output of the handler", || match dev.tail() {
        tail if tail.contains(logged) => Ok(()),
        tail => Err(tail),
    });

    // An invalid configuration leaves the old watches running.
    write(&[&json!({"type": "key", "key": "k"})]);
    let (code, _, err) = run(&dev, &["reload"], &[]);
    assert!(code == 1 && err.contains("watches[0]: Must define a watch handler"), "{err}");
    dev.put("/v1/kv/o", "z");
    wait_for_lines(&other, 3);
}

#[test]
fn each_release_reaches_the_program_with_its_difference_unless_it_is_secret() {
    let keys = tempfile::tempdir().expect("a directory");
    let key = keys.path().join("key");
    assert_eq!(crate::cli(&["appconfig", "key", "create", &key.to_string_lossy()]).0, 0);
    let (dir, dev) =
        crate::dev_with_acls("root", &[&format!("-hcl=appconfig {{ master_key_file = {key:?} }}")]);
    let api = AppClient::of(&dev).with("X-Consul-Token", "root");
    api.put(
        "/v1/acl/policy",
        json!({"Name": "chat", "Rules": r#"appconfig_prefix "shop/" { policy = "read" }
        appconfig_secret_prefix "" { policy = "read" }"#})
        .to_string(),
    );
    let token = api.put("/v1/acl/token", r#"{"Policies": [{"Name": "chat"}]}"#)["SecretID"].take();
    let token = format!("-token={}", token.as_str().expect("a secret"));
    let file = dir.path().join("calls");
    let (address, script) =
        (format!("-http-addr={}", dev.address()), format!("cat >>{}", file.display()));
    api.put("file/shop/older.txt", "x");
    let _watch = BackgroundProcess::start(&["watch", &address, &token, "-type=appconfig", &script]);
    let releases = || -> Vec<Value> {
        lines(&file)
            .iter()
            .flat_map(|line| serde_json::from_str::<Vec<Value>>(line).expect("JSON"))
            .collect()
    };
    let mut probes = 0;
    eventually("the watch has started", || {
        probes += 1;
        api.put("file/shop/probe.txt", probes.to_string());
        releases().pop().ok_or_else(String::new)
    });
    for (path, content) in [
        ("shop/db.yml", "pool: 1\n"),
        ("shop/db.yml?comment=sale", "pool: 2\n"),
        ("pay/db.yml", "pool: 3\n"),
        ("shop/login.yml?secret", "password: hunter2\n"),
    ] {
        api.put(&format!("file/{path}"), content);
    }
    api.ok("DELETE", "file/shop/login.yml", "");
    let found = eventually("four releases", || {
        let mut all = releases();
        all.retain(|release| release["Name"] != "probe.txt");
        if all.len() == 4 { Ok(all) } else { Err(format!("{all:?}")) }
    });
    assert_eq!((&found[1]["Comment"], &found[1]["Release"]), (&json!("sale"), &json!(2)));
    assert!(found[1]["Author"].as_str().is_some_and(|author| !author.is_empty()));
    assert!(
        found[1]["Difference"].as_str().is_some_and(|it| it.contains("-pool: 1\n+pool: 2")),
        "{found:?}"
    );
    assert_eq!(
        [&found[2]["NoDifference"], &found[3]["NoDifference"], &found[3]["Kind"]],
        ["secret", "secret", "delete"]
    );
    let newest = now(&dev, &["-token=root", "-type=appconfig", "-app=shop", "-name=login.yml"]);
    assert_eq!(newest[0]["Release"], 2);
    assert_eq!(newest[0]["Namespace"], "default");
    assert_eq!(now(&dev, &["-token=root", "-type=appconfig", "-name=shop/login.yml"]), newest);
    assert!(!format!("{found:?}{newest}").contains("hunter2"));
}

#[test]
fn http_handler_gets_a_result_again_until_it_takes_it_or_there_is_a_newer_one() {
    // The values `one` and `two`, in Base64.
    const ONE: &str = "b25l";
    const TWO: &str = "dHdv";
    let dir = tempfile::tempdir().expect("a directory");
    let ip = crate::Network::new().ip(1);
    let watch = |mut watch: Value, port: u16| {
        watch["handler_type"] = json!("http");
        watch["http_handler_config"] = json!({"path": format!("http://{ip}:{port}/")});
        watch
    };
    let watches =
        [watch(json!({"type": "key", "key": "k"}), 9000), watch(json!({"type": "event"}), 9001)];
    let config = dir.path().join("watches.json");
    std::fs::write(&config, json!({"watches": watches}).to_string()).expect("written");
    let dev = Muster::dev(dir.path(), &ip, &[&format!("-config-file={}", config.display())]);
    dev.wait_for_leader();

    // Both handlers refuse connections so far.
    dev.put("/v1/kv/k", "one");
    dev.put("/v1/event/fire/deploy", "");
    let log = dev.wait_for_log("it runs again after the next change");
    let mut given_up =
        log.lines().filter(|line| line.contains("it runs again after the next change"));
    assert!(given_up.all(|line| line.contains("watch=/v1/event")), "{log}");

    let mut answers_to_two = [429, 200].into_iter();
    let status = move |request: &str| {
        if request.contains(TWO) { answers_to_two.next().unwrap_or(200) } else { 503 }
    };
    let requests = hook_with(&format!("{ip}:9000"), |stream| stream, status);
    let mut requests =
        std::iter::repeat_with(|| requests.recv_timeout(support::PATIENCE).expect("a request"));
    assert_eq!(requests.by_ref().filter(|it| it.contains(ONE)).take(2).count(), 2);

    dev.put("/v1/kv/k", "two");
    let newer: Vec<_> = requests.skip_while(|it| it.contains(ONE)).take(2).collect();
    assert!(newer.iter().all(|request| request.contains(TWO)), "{newer:?}");
}
