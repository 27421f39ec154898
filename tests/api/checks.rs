//! Health checks against real programs: nginx, Redis, databases, a script.

use std::io::{Read as _, Write as _};
use std::net::{TcpListener, TcpStream, UdpSocket};
use std::os::unix::fs::{PermissionsExt as _, chown};
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use serde_json::{Value, json};
use support::certificates::Authority;
use support::{Muster, Network, eventually, installed};

/// User id and group id of `nobody`.
const NOBODY: u32 = 65_534;

struct Backend(Child);

impl Drop for Backend {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Starts a program, which `scripts/test` installs.
fn start(program: &str, args: &[&str]) -> Backend {
    let child = Command::new(installed(program))
        .args(args)
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .spawn()
        .unwrap_or_else(|error| panic!("{program} does not start: {error}"));
    Backend(child)
}

fn nginx(dir: &Path, listen: &str) -> Backend {
    let locations = "location /ok { return 200 'fine'; } location /busy { return 429; }";
    nginx_with(dir, &format!("server {{ listen {listen}; {locations} }}"))
}

/// Starts nginx. `servers` has the `server` blocks of its configuration.
fn nginx_with(dir: &Path, servers: &str) -> Backend {
    let shown = dir.display();
    let configuration = format!(
        "daemon off; master_process off; pid {shown}/nginx.pid; error_log {shown}/nginx.log;\n\
         events {{}}\nhttp {{ access_log off; client_body_temp_path {shown}/b; proxy_temp_path {shown}/p;\n\
         fastcgi_temp_path {shown}/f; uwsgi_temp_path {shown}/u; scgi_temp_path {shown}/s;\n\
         {servers} }}\n"
    );
    let file = dir.join("nginx.conf");
    std::fs::write(&file, configuration).expect("written");
    start("nginx", &["-c", &file.display().to_string()])
}

/// Returns a check as the catalog shows it, or null.
fn in_catalog(dev: &Muster, check: &str) -> Value {
    let checks = dev.json("/v1/health/node/n");
    let found = checks.as_array().and_then(|list| list.iter().find(|one| one["CheckID"] == check));
    found.cloned().unwrap_or_default()
}

/// Waits until a check has this status in the catalog, and returns its output.
fn status(dev: &Muster, check: &str, wanted: &str) -> String {
    eventually(&format!("{check} is {wanted}"), || {
        let found = in_catalog(dev, check);
        if found["Status"] == wanted {
            Ok(found["Output"].as_str().unwrap_or("").to_owned())
        } else {
            Err(found.to_string())
        }
    })
}

support::test_in_namespaces!(
    http_and_tcp_checks_follow_nginx_and_redis,
    alias_udp_and_redis_checks_follow_their_targets,
    a_ttl_that_runs_out_turns_critical,
);

fn http_and_tcp_checks_follow_nginx_and_redis(namespace: Option<&str>) {
    let dir = tempfile::tempdir().expect("a directory");
    let network = Network::new();
    let ip = network.ip(1);
    let dev = Muster::dev(dir.path(), &ip, &["-node=n"]).enter(namespace);
    dev.wait_for_leader();
    let web = format!("{ip}:18080");
    let redis_port = "16379";
    let register = |body: serde_json::Value| dev.put("/v1/agent/check/register", body.to_string());
    register(
        json!({"ID": "ok", "Name": "ok", "HTTP": format!("http://{web}/ok"), "Interval": "1s"}),
    );
    register(
        json!({"ID": "busy", "Name": "busy", "HTTP": format!("http://{web}/busy"), "Interval": "1s"}),
    );
    register(
        json!({"ID": "gone", "Name": "gone", "HTTP": format!("http://{web}/none"), "Interval": "1s"}),
    );
    register(
        json!({"ID": "redis", "Name": "redis", "TCP": format!("{ip}:{redis_port}"), "Interval": "1s"}),
    );
    status(&dev, "ok", "critical");
    status(&dev, "redis", "critical");

    let server = nginx(dir.path(), &web);
    let redis = start("redis-server", &["--port", redis_port, "--bind", &ip, "--save", ""]);
    let output = status(&dev, "ok", "passing");
    assert!(output.contains("200 OK") && output.contains("fine"), "{output}");
    status(&dev, "busy", "warning");
    status(&dev, "gone", "critical");
    let output = status(&dev, "redis", "passing");
    assert_eq!(output, format!("TCP connect {ip}:{redis_port}: Success"));

    drop(server);
    drop(redis);
    status(&dev, "ok", "critical");
    status(&dev, "redis", "critical");
}

/// Waits until a check is critical and its output contains this text. A check that has not run yet is
/// critical too, but has no output.
///
/// Asks the agent for the output. If only the output of a check changes, the catalog gets it minutes
/// later.
fn fails_with(dev: &Muster, check: &str, text: &str) {
    status(dev, check, "critical");
    eventually(&format!("{check} fails with {text}"), || {
        let found = dev.json("/v1/agent/checks")[check].clone();
        let output = found["Output"].as_str().unwrap_or_default();
        if found["Status"] == "critical" && output.contains(text) {
            Ok(())
        } else {
            Err(found.to_string())
        }
    });
}

/// Registers a check that runs every second. Its name is its id.
fn register(dev: &Muster, id: &str, fields: &Value) {
    let mut body = json!({"ID": id, "Name": id, "Interval": "1s"});
    for (key, value) in fields.as_object().expect("an object") {
        body[key] = value.clone();
    }
    dev.put("/v1/agent/check/register", body.to_string());
}

#[test]
fn http2_and_tls_checks_follow_nginx() {
    let dir = tempfile::tempdir().expect("a directory");
    let (network, shown) = (Network::new(), dir.path().display());
    let authority = Authority::new(dir.path(), "authority");
    let (agent, shop) = (authority.issue("agent"), authority.issue("shop.example"));
    let ip = network.ip(1);
    let tls = format!(
        "-hcl=enable_agent_tls_for_checks = true tls {{ defaults {{ ca_file = {:?} cert_file = {:?} \
         key_file = {:?} }} }}",
        authority.file, agent.certificate, agent.key
    );
    let dev = Muster::dev(dir.path(), &ip, &["-node=n", &tls]);
    dev.wait_for_leader();

    // nginx can answer a gRPC call with a file and a trailer.
    std::fs::write(dir.path().join("serving"), b"\0\0\0\0\x02\x08\x01").expect("written");
    let locations = format!(
        "root {shown}; default_type application/grpc; add_trailer grpc-status 0; \
         location = /grpc.health.v1.Health/Check {{ error_page 404 =200 /serving; }}"
    );
    let (plain, secure) = (format!("{ip}:18081"), format!("{ip}:18443"));
    let servers = format!(
        "server {{ listen {plain} http2; {locations} }}\n\
         server {{ listen {secure} ssl http2; ssl_certificate {}; ssl_certificate_key {}; \
         ssl_client_certificate {}; ssl_verify_client on; {locations} }}",
        shop.certificate.display(),
        shop.key.display(),
        authority.file.display()
    );
    let server = nginx_with(dir.path(), &servers);

    let name = "shop.example";
    let url = format!("https://{secure}/serving");
    let checks = [
        ("h2", json!({"H2PING": plain, "H2PingUseTLS": false})),
        ("grpc", json!({"GRPC": format!("{plain}/shop")})),
        ("h2-tls", json!({"H2PING": secure, "TLSServerName": name})),
        ("grpc-tls", json!({"GRPC": secure, "GRPCUseTLS": true, "TLSServerName": name})),
        ("tcp-tls", json!({"TCP": secure, "TCPUseTLS": true, "TLSServerName": name})),
        ("http-tls", json!({"HTTP": url, "TLSServerName": name})),
    ];
    for (id, fields) in &checks {
        register(&dev, id, fields);
    }
    register(&dev, "other-name", &json!({"HTTP": url, "TLSServerName": "bank.example"}));
    for (id, output) in [
        ("h2", "HTTP2 ping was successful".to_owned()),
        ("grpc", format!("gRPC check {plain}/shop: success")),
        ("h2-tls", "HTTP2 ping was successful".to_owned()),
        ("grpc-tls", format!("gRPC check {secure}: success")),
        ("tcp-tls", format!("TCP+TLS connect {secure}: Success")),
    ] {
        assert_eq!(status(&dev, id, "passing"), output);
    }
    assert!(status(&dev, "http-tls", "passing").contains("200 OK"));
    fails_with(&dev, "other-name", "certificate");
    drop(server);
    for (id, _) in &checks {
        status(&dev, id, "critical");
    }
}

#[test]
fn with_the_agents_tls_a_check_sends_nginx_its_own_host_and_accepts_either_name() {
    let dir = tempfile::tempdir().expect("a directory");
    let authority = Authority::new(dir.path(), "authority");
    let tls = format!(
        "-hcl=enable_agent_tls_for_checks = true tls {{ defaults {{ ca_file = {:?} }} }}",
        authority.file
    );
    let dev = Muster::dev(dir.path(), &Network::new().ip(1), &["-node=n", &tls]);
    dev.wait_for_leader();

    let names = ["localhost", "n", "other"];
    let sockets = names.map(|_| TcpListener::bind("127.0.0.1:0").expect("a free port"));
    let ports = sockets.map(|socket| socket.local_addr().expect("an address").port());
    let server = |(name, port): (&&str, u16)| {
        let issued = authority.issue(name);
        format!(
            "server {{ listen 127.0.0.1:{port} ssl; ssl_certificate {:?}; ssl_certificate_key {:?}; \
             return 200 sni=$ssl_server_name; }}",
            issued.certificate, issued.key
        )
    };
    let _nginx = nginx_with(dir.path(), &names.iter().zip(ports).map(server).collect::<String>());

    let urls = ports.map(|port| format!("https://localhost:{port}/"));
    for (name, url) in names.iter().zip(&urls) {
        register(&dev, name, &json!({"HTTP": url}));
    }
    register(&dev, "named", &json!({"HTTP": urls[1], "TLSServerName": "localhost"}));

    for name in ["localhost", "n"] {
        assert!(status(&dev, name, "passing").ends_with("sni=localhost"), "{name}");
    }
    for name in ["other", "named"] {
        fails_with(&dev, name, "not for the name localhost");
    }
}

fn alias_udp_and_redis_checks_follow_their_targets(namespace: Option<&str>) {
    let dir = tempfile::tempdir().expect("a directory");
    let network = Network::new();
    let ip = network.ip(1);
    let dev = Muster::dev(dir.path(), &ip, &["-node=n"]).enter(namespace);
    dev.wait_for_leader();
    let redis_address = format!("{ip}:16380");
    let service = json!({"Name": "cache", "Check": {"Redis": redis_address, "Interval": "1s"}});
    dev.put("/v1/agent/service/register", service.to_string());
    let body = json!({"ID": "alias", "Name": "alias", "AliasService": "cache"});
    dev.put("/v1/agent/check/register", body.to_string());
    // This agent does not run the service, so its alias check reads the service's state from the
    // catalog.
    let other = Muster::member(dir.path(), &network, 2, "other", &[]).enter(namespace);
    other.wait_for_leader();
    let body = json!({"Name": "remote", "AliasNode": "n", "AliasService": "cache"});
    other.put("/v1/agent/check/register", body.to_string());
    let socket = UdpSocket::bind((ip.as_str(), 0)).expect("a free port");
    let udp = socket.local_addr().expect("bound").to_string();
    register(&dev, "udp", &json!({"UDP": udp, "Timeout": "100ms"}));
    assert_eq!(status(&dev, "udp", "passing"), format!("UDP connect {udp}: Success"));
    drop(socket);
    status(&dev, "udp", "critical");
    dev.put("/v1/agent/check/deregister/udp", "");

    fails_with(&dev, "alias", "Aliased check \"Service 'cache' check\" failing: Redis connect ");
    let args = ["--port", "16380", "--bind", &ip, "--save", "", "--requirepass", "secret"];
    let redis = start("redis-server", &args);
    let output = status(&dev, "service:cache", "passing");
    assert_eq!(output, format!("Redis connect {redis_address}: Success"));
    assert_eq!(status(&dev, "alias", "passing"), "All checks passing.");
    let remote = |wanted: &str| {
        eventually(&format!("the remote alias is {wanted}"), || {
            let check = other.json("/v1/agent/checks")["remote"].clone();
            if check["Status"] == wanted { Ok(()) } else { Err(check.to_string()) }
        });
    };
    remote("passing");
    drop(redis);
    status(&dev, "alias", "critical");
    remote("critical");
}

/// Prepares a program of a database. If the test runs as root, the program runs as another user,
/// because databases refuse to run as root.
fn as_user(program: &Path) -> Command {
    let mut command = Command::new(program);
    command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    if rustix::process::geteuid().is_root() {
        command.uid(NOBODY).gid(NOBODY);
    }
    command
}

/// Creates a directory for the data of a database.
fn database_dir(dir: &Path, name: &str) -> PathBuf {
    let data = dir.join(name);
    std::fs::create_dir(&data).expect("created");
    if rustix::process::geteuid().is_root() {
        std::fs::set_permissions(dir, std::fs::Permissions::from_mode(0o755)).expect("permitted");
        chown(&data, Some(NOBODY), Some(NOBODY)).expect("owned by nobody");
    }
    data
}

/// Runs a program, waits until it has ended, and checks that it succeeded.
fn run(mut command: Command) {
    let ended = command.status().expect("it runs");
    assert!(ended.success(), "{command:?}: {ended}");
}

/// Starts a database. Returns it with the path of its log.
fn start_logged(dir: &Path, name: &str, mut server: Command) -> (Backend, PathBuf) {
    let log = dir.join(format!("{name}.log"));
    server.stderr(std::fs::File::create(&log).expect("a log"));
    (Backend(server.spawn().expect("it starts")), log)
}

/// Waits until a log has several lines with this text. Returns the whole log.
fn log_with(path: &Path, text: &str) -> String {
    eventually(&format!("lines with {text}"), || {
        let log = std::fs::read_to_string(path).map_err(|error| error.to_string())?;
        if log.matches(text).count() >= 5 { Ok(log) } else { Err(log) }
    })
}

/// Opens connections to a database that wait for their login. `hello` is what a client sends first,
/// and `accepts` judges the first bytes of the response.
fn occupy(
    address: &str,
    count: usize,
    hello: &[u8],
    accepts: fn([u8; 5]) -> bool,
) -> Vec<TcpStream> {
    let open = || -> std::io::Result<TcpStream> {
        let (mut stream, mut head) = (TcpStream::connect(address)?, [0; 5]);
        stream.write_all(hello)?;
        stream.read_exact(&mut head)?;
        if accepts(head) { Ok(stream) } else { Err(std::io::Error::other("refused")) }
    };
    (0..count).map(|_| eventually("a connection", || open().map_err(|e| e.to_string()))).collect()
}

#[test]
fn postgresql_check_leaves_no_errors_in_the_log() {
    let (initdb, postgres) = (installed("initdb"), installed("postgres"));
    let dir = tempfile::tempdir().expect("a directory");
    let ip = Network::new().ip(1);
    let dev = Muster::dev(dir.path(), &ip, &["-node=n"]);
    dev.wait_for_leader();
    let address = format!("{ip}:15432");
    register(&dev, "db", &json!({"PostgreSQL": address}));
    status(&dev, "db", "critical");
    // With the method `trust`, PostgreSQL looks for the user of the check, and logs an error
    // because this user does not exist. The check must cause this error only once.
    for (method, errors) in [("scram-sha-256", 0), ("trust", 1)] {
        let data = database_dir(dir.path(), method);
        let password = dir.path().join("password");
        std::fs::write(&password, "secret").expect("written");
        let mut create = as_user(&initdb);
        create.arg("-D").arg(&data).args(["-A", method, "--no-sync", "--pwfile"]).arg(password);
        run(create);
        let mut server = as_user(&postgres);
        server.arg("-D").arg(&data).args(["-h", &ip, "-p", "15432"]);
        server.args(["-c", "unix_socket_directories=", "-c", "log_connections=on"]);
        server.args(["-c", "max_connections=10", "-c", "authentication_timeout=600"]);
        let (server, log) = start_logged(dir.path(), method, server);
        assert_eq!(status(&dev, "db", "passing"), format!("PostgreSQL connect {address}: Success"));
        let log = log_with(&log, "connection received");
        let failed = log.lines().filter(|line| line.contains("FATAL"));
        let failed = failed.filter(|line| !line.contains("starting up")).count();
        assert_eq!(failed, errors, "{method}: {log}");
        if method != "trust" {
            // Only the three connections for administrators are left.
            let hello = b"\0\0\0\x10\0\x03\0\0user\0a\0\0";
            let _clients = occupy(&address, 7, hello, |head| head[0] == b'R');
            assert!(status(&dev, "db", "warning").contains("too many clients"));
        }
        status(&dev, "db", "passing");
        drop(server);
        status(&dev, "db", "critical");
    }
}

#[test]
fn mysql_check_never_logs_in() {
    let (install, mariadb) = (installed("mariadb-install-db"), installed("mariadbd"));
    let dir = tempfile::tempdir().expect("a directory");
    let ip = Network::new().ip(1);
    let dev = Muster::dev(dir.path(), &ip, &["-node=n"]);
    dev.wait_for_leader();
    let address = format!("{ip}:13306");
    register(&dev, "db", &json!({"MySQL": address}));
    let data = database_dir(dir.path(), "mariadb");
    // This also creates a user without a name and without a password. Because of this user, a login
    // without a password would succeed under any name.
    let mut create = as_user(&install);
    create.args(["--no-defaults", "--auth-root-authentication-method=normal"]);
    create.arg(format!("--datadir={}", data.display()));
    run(create);
    let mut server = as_user(&mariadb);
    server.args(["--no-defaults", "--port=13306", "--max-connections=10", "--connect-timeout=600"]);
    server.arg(format!("--bind-address={ip}")).arg(format!("--datadir={}", data.display()));
    server.arg(format!("--socket={}", data.join("socket").display()));
    let (server, log) = start_logged(dir.path(), "mariadb", server);
    assert_eq!(status(&dev, "db", "passing"), format!("MySQL connect {address}: Success"));
    // The check causes refused logins, which MariaDB logs as warnings. It must cause no errors and
    // no aborted connections.
    let log = log_with(&log, "Access denied for user 'muster'");
    assert!(!log.contains("Aborted connection") && !log.contains("[ERROR]"), "{log}");
    // Only the connection for administrators is left.
    let clients = occupy(&address, 10, b"", |head| head[4] == 10);
    assert!(status(&dev, "db", "warning").contains("Too many connections"));
    drop(clients);
    status(&dev, "db", "passing");
    drop(server);
    status(&dev, "db", "critical");
}

#[test]
fn docker_is_found_through_the_environment() {
    let dir = tempfile::tempdir().expect("a directory");
    let ip = Network::new().ip(1);
    let args = ["-dev", "-node=n", "-enable-script-checks"].map(str::to_owned);
    let addresses = [format!("-bind={ip}"), format!("-client={ip}")];
    let args = args.into_iter().chain(addresses).collect();
    let socket = dir.path().join("docker.sock").display().to_string();
    let mut dev = Muster::prepare(dir.path(), &ip, "dev", args)
        .variable("DOCKER_HOST", &format!("unix://{socket}"));
    dev.start();
    dev.wait_for_leader();
    register(&dev, "c", &json!({"DockerContainerID": "c", "ScriptArgs": ["true"]}));
    fails_with(&dev, "c", &format!("cannot connect to Docker at {socket}: "));
}

#[test]
fn a_script_check_runs_only_when_allowed() {
    let dir = tempfile::tempdir().expect("a directory");
    let network = Network::new();
    let body = json!({"ID": "script", "Name": "script", "ScriptArgs": ["sh", "-c", "echo up; exit $(cat code)"],
        "Interval": "1s"});
    let forbidden = Muster::dev(dir.path(), &network.ip(2), &["-node=n"]);
    forbidden.wait_for_leader();
    let refused = forbidden.http("PUT", "/v1/agent/check/register", body.to_string());
    assert_eq!(refused.status, 500);
    assert!(refused.text().starts_with("Scripts are disabled on this agent"), "{}", refused.text());
    drop(forbidden);

    let code = dir.path().join("code");
    let body = body.to_string().replace("cat code", &format!("cat {}", code.display()));
    std::fs::write(&code, "0").expect("written");
    let dev = Muster::dev(dir.path(), &network.ip(1), &["-node=n", "-enable-script-checks"]);
    dev.wait_for_leader();
    dev.put("/v1/agent/check/register", body);
    assert_eq!(status(&dev, "script", "passing").trim(), "up");
    std::fs::write(&code, "1").expect("written");
    status(&dev, "script", "warning");
    std::fs::write(&code, "7").expect("written");
    status(&dev, "script", "critical");
}

fn a_ttl_that_runs_out_turns_critical(namespace: Option<&str>) {
    let dir = tempfile::tempdir().expect("a directory");
    let network = Network::new();
    let dev = Muster::dev(dir.path(), &network.ip(1), &["-node=n"]).enter(namespace);
    dev.wait_for_leader();
    dev.put("/v1/agent/check/register", r#"{"Name": "beat", "TTL": "2s"}"#);
    // On a busy machine, the TTL may run out before the test reads the catalog. So the report is
    // repeated until the catalog shows it.
    let report = |path: &str, body: &str, output: &str| {
        eventually(&format!("{output:?} in the catalog"), || {
            dev.put(path, body);
            let found = in_catalog(&dev, "beat");
            let is_right = found["Status"] == "passing" && found["Output"] == output;
            if is_right { Ok(()) } else { Err(found.to_string()) }
        });
    };
    report("/v1/agent/check/pass/beat?note=here", "", "here");
    let output = status(&dev, "beat", "critical");
    assert!(output.contains("TTL expired") && output.contains("here"), "{output}");
    let update = r#"{"Status": "passing", "Output": "back"}"#;
    report("/v1/agent/check/update/beat", update, "back");
}
