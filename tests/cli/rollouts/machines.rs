//! Three machines with an instance of `cart` each, in a network namespace of the test's own.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpListener;
use std::path::PathBuf;
use std::process::Command;
use std::sync::{Arc, Mutex};

use serde_json::json;
use support::appconfig::AppClient;
use support::http::request;
use support::namespaces::Namespaces;
use support::{Muster, PATIENCE, eventually, thread};
use tempfile::TempDir;

pub(super) const ADDRESSES: [&str; 3] = ["10.0.0.1", "10.0.0.2", "10.0.0.3"];

/// One agent that listens on all addresses, and advertises the last one. A connection to an address
/// also comes from it.
pub(super) struct Machines {
    pub(super) agent: Muster,
    dir: TempDir,
    _namespaces: Namespaces,
}

impl Machines {
    /// Moves this thread into the namespace. Returns `None` if the test is skipped.
    pub(super) fn start(settings: &str) -> Option<Self> {
        let namespaces = Namespaces::new(0)?;
        namespaces.enter();
        for address in ADDRESSES {
            let added = Command::new("ip").args(["address", "add", address, "dev", "lo"]).status();
            assert!(added.expect("ip runs").success());
        }

        let dir = tempfile::tempdir().expect("a directory");
        let args =
            ["-dev", "-node=n3", "-bind=10.0.0.3", "-client=0.0.0.0", &format!("-hcl={settings}")];
        let mut agent =
            Muster::prepare(dir.path(), "127.0.0.1", "dev", args.map(str::to_owned).into());
        agent.start();
        agent.wait_for_leader();
        Some(Self { agent, dir, _namespaces: namespaces })
    }

    /// Starts a datacenter without clients. Its name `all` has a second meaning for some commands.
    pub(super) fn start_second_datacenter(&self) -> Muster {
        let args = "-dev -datacenter=all -node=m -bind=10.0.0.1 -client=127.0.0.1 -server-port=9300 \
                    -serf-lan-port=9301 -serf-wan-port=9302 -http-port=9500 -dns-port=-1 \
                    -retry-join-wan=10.0.0.3:8302";
        let args = args.split(' ').map(str::to_owned).collect();
        let mut server = Muster::prepare(self.dir.path(), "127.0.0.1", "all", args);
        server.start();
        server
    }
}

/// Waits until the list of a file's subscribers is complete, and has this many that are up to date.
pub(super) fn wait_for_clients(api: &AppClient, file: &str, count: usize) {
    eventually("the clients", || {
        let answer = api.get(&format!("subscribers/{file}"));
        // A template still reports its failure for a moment after a rollout was taken back.
        let is_ready = answer.header("X-Muster-Complete") == "true"
            && !answer.text().contains("has failed")
            && answer.text().matches(r#""current""#).count() == count;
        if is_ready { Ok(()) } else { Err(answer.text()) }
    });
}

/// Starts the instances. They get `shop/cart.yml` through Apollo, through Nacos, and from the file of a
/// template. Returns the contents that each has had when it was probed. The threads that follow the
/// file end with the agent.
pub(super) fn start_carts(api: &AppClient, template_file: PathBuf) -> [Arc<Mutex<Vec<String>>>; 3] {
    let [by_apollo, by_nacos] = [follow_with_apollo, follow_with_nacos].map(|follow| {
        let content = Arc::new(Mutex::new(String::new()));
        let shared = Arc::clone(&content);
        thread(move || follow(&|text| *shared.lock().expect("a lock") = text));
        Box::new(move || content.lock().expect("a lock").clone()) as Box<dyn Fn() -> String + Send>
    });
    let from_file = Box::new(move || std::fs::read_to_string(&template_file).unwrap_or_default());

    let mut addresses = ADDRESSES.into_iter();
    [by_apollo, by_nacos, from_file].map(|content| {
        let address = addresses.next().expect("an address");
        register_cart(api, address);
        serve(address, content)
    })
}

pub(super) fn register_cart(api: &AppClient, address: &str) {
    let service = json!({"Name": "cart", "ID": address, "Address": address, "Port": 9000});
    let answer = api.send("PUT", "/v1/agent/service/register", service.to_string());
    assert_eq!(answer.status, 200, "{}", answer.text());
}

/// Answers `/cart/ping` with status 500 if the content has a pool of 0, and redirects `/moved` there.
fn serve(address: &str, content: Box<dyn Fn() -> String + Send>) -> Arc<Mutex<Vec<String>>> {
    let listener = TcpListener::bind((address, 9000)).expect("a free port");
    let seen = Arc::new(Mutex::new(Vec::new()));
    let shared = Arc::clone(&seen);
    thread(move || {
        for mut socket in listener.incoming().flatten() {
            let lines = BufReader::new(&socket).lines().map_while(Result::ok);
            let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
            let content = content();
            let status = match head.concat() {
                head if head.starts_with("GET /moved") => "302 Found\r\nLocation: /cart/ping",
                _ if content.contains("pool: 0") => "500 Internal Server Error",
                _ => "200 OK",
            };
            shared.lock().expect("a lock").push(content);
            let _ = write!(socket, "HTTP/1.1 {status}\r\nContent-Length: 0\r\n\r\n");
        }
    });
    seen
}

fn follow_with_apollo(store: &dyn Fn(String)) -> Option<()> {
    let get = |path: String| request("127.0.0.1:8080", "GET", &path, &[], b"", 2 * PATIENCE).ok();
    let mut known = "-1".to_owned();
    loop {
        let list =
            format!("%5B%7B%22namespaceName%22:%22cart.yml%22,%22notificationId%22:{known}%7D%5D");
        let answer = get(format!(
            "/notifications/v2?appId=shop&cluster=default&ip=10.0.0.1&notifications={list}"
        ))?;
        if answer.status == 200 {
            known = answer.json()[0]["notificationId"].to_string();
            store(get("/configfiles/raw/shop/default/cart.yml?ip=10.0.0.1".to_owned())?.text());
        }
    }
}

fn follow_with_nacos(store: &dyn Fn(String)) -> Option<()> {
    let headers =
        [("Long-Pulling-Timeout", "30000"), ("Content-Type", "application/x-www-form-urlencoded")];
    let send = |method, path, form: String| {
        request("10.0.0.2:8848", method, path, &headers, form.as_bytes(), PATIENCE).ok()
    };
    loop {
        let answer = send("GET", "/nacos/v1/cs/configs?group=shop&dataId=cart.yml", String::new())?;
        store(answer.text());
        let form =
            format!("Listening-Configs=cart.yml%02shop%02{}%01", answer.header("Content-MD5"));
        send("POST", "/nacos/v1/cs/configs/listener", form)?;
    }
}
