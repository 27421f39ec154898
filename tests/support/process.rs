//! Starts and controls real `muster` processes.

use std::fs::{self, File};
use std::io;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::OnceLock;
use std::time::Duration;

use serde_json::Value;

use super::child::ChildProcess;
use super::http::{Answer, http, http_in};
use super::{Network, eventually, within};

/// Returns the path of the program under test. Cargo names it in a variable. A test that is started
/// without cargo finds it above its own folder.
#[expect(clippy::disallowed_methods, reason = "this variable is an argument of the tests")]
pub fn program() -> &'static str {
    static PATH: OnceLock<String> = OnceLock::new();
    PATH.get_or_init(|| {
        std::env::var("CARGO_BIN_EXE_muster").unwrap_or_else(|_| {
            let test = std::env::current_exe().expect("the path of the test");
            let mut paths = test.ancestors().map(|folder| folder.join("muster"));
            paths.find(|path| path.is_file()).expect("the program is built").display().to_string()
        })
    })
}

/// Prepares a command that can neither use the AWS account of the user nor ask a cloud's metadata
/// service.
pub fn command_without_cloud(program: &str) -> Command {
    let mut command = Command::new(program);
    let names = std::env::vars_os().map(|(name, _)| name);
    for name in names.filter(|name| name.as_encoded_bytes().starts_with(b"AWS_")) {
        command.env_remove(name);
    }
    command.env("AWS_EC2_METADATA_DISABLED", "true");

    // Tests that run under `nohup` or in the background ignore these signals, and commands would keep that.
    // SAFETY: the hook runs between fork and exec, and only makes system calls.
    #[expect(unsafe_code, reason = "the standard library cannot change the effect of a signal")]
    unsafe {
        command.pre_exec(|| {
            for number in [libc::SIGHUP, libc::SIGINT, libc::SIGQUIT] {
                libc::signal(number, libc::SIG_DFL);
            }
            Ok(())
        });
    }
    command
}

/// Runs a command and waits for its end. Returns exit code, stdout and stderr.
pub fn cli(args: &[&str]) -> (i32, String, String) {
    cli_with(&[], args)
}

/// Like [`cli`], with additional environment variables. Variables of the environment that contain
/// the address of an agent are removed.
pub fn cli_with(variables: &[(&str, &str)], args: &[&str]) -> (i32, String, String) {
    let output = command_without_cloud(program())
        .args(args)
        .env_remove("CONSUL_HTTP_ADDR")
        .env_remove("MUSTER_HTTP_ADDR")
        .envs(variables.iter().copied())
        .stdin(Stdio::null())
        .output()
        .expect("the program runs");
    (
        output.status.code().unwrap_or(-1),
        String::from_utf8_lossy(&output.stdout).into_owned(),
        String::from_utf8_lossy(&output.stderr).into_owned(),
    )
}

/// Sends a signal to a process. Returns whether the process exists. Signal 0 only checks this.
pub fn signal(pid: u32, number: i32) -> bool {
    let pid = i32::try_from(pid).expect("a process id");
    // SAFETY: kill takes two numbers and touches no memory of ours.
    #[expect(unsafe_code, reason = "the standard library can send only SIGKILL")]
    let result = unsafe { libc::kill(pid, number) };
    result == 0
}

/// A command that runs in the background; killed on drop.
#[derive(Debug)]
pub struct BackgroundProcess {
    child: Option<Child>,
}

impl BackgroundProcess {
    /// Starts a command.
    pub fn start(args: &[&str]) -> Self {
        Self::with_output(args, Stdio::piped(), Stdio::piped())
    }

    /// Starts a command whose stdout goes to this file, where it can be read while the command
    /// runs.
    pub fn with_stdout_file(args: &[&str], file: &Path) -> Self {
        Self::with_output(args, File::create(file).expect("a file").into(), Stdio::piped())
    }

    /// Like [`BackgroundProcess::with_stdout_file`], for stderr.
    pub fn with_stderr_file(args: &[&str], file: &Path) -> Self {
        Self::with_output(args, Stdio::piped(), File::create(file).expect("a file").into())
    }

    fn with_output(args: &[&str], stdout: Stdio, stderr: Stdio) -> Self {
        let child = command_without_cloud(program())
            .args(args)
            .env_remove("CONSUL_HTTP_ADDR")
            .env_remove("MUSTER_HTTP_ADDR")
            .env_remove("SHELL")
            .stdin(Stdio::null())
            .stdout(stdout)
            .stderr(stderr)
            .spawn()
            .expect("the program runs");
        Self { child: Some(child) }
    }

    pub fn pid(&self) -> u32 {
        self.child.as_ref().expect("not waited for yet").id()
    }

    pub fn signal(&self, number: i32) {
        assert!(signal(self.pid(), number), "signal {number} to {}", self.pid());
    }

    /// Waits until the command ends. Returns exit code, stdout and stderr.
    #[track_caller]
    pub fn end(mut self, limit: Duration) -> (i32, String, String) {
        let child = self.child.as_mut().expect("not waited for yet");
        within(limit, "the command ends", || match child.try_wait() {
            Ok(Some(_)) => Ok(()),
            Ok(None) => Err("still running".to_owned()),
            Err(error) => Err(error.to_string()),
        });
        let output = self.child.take().expect("above").wait_with_output().expect("its output");
        (
            output.status.code().unwrap_or(-1),
            String::from_utf8_lossy(&output.stdout).into_owned(),
            String::from_utf8_lossy(&output.stderr).into_owned(),
        )
    }
}

impl Drop for BackgroundProcess {
    fn drop(&mut self) {
        if let Some(mut child) = self.child.take() {
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}

/// A `muster agent` process; killed on drop.
#[derive(Debug)]
pub struct Muster {
    child: Option<ChildProcess>,
    program: String,
    args: Vec<String>,
    /// Program with arguments that starts the agent, for example in a network namespace. If the
    /// list is empty, the agent is started directly.
    wrap: Vec<String>,
    /// The namespace that requests and commands name; see [`Muster::enter`].
    namespace: Option<String>,
    /// Additional environment variables.
    pub variables: Vec<(String, String)>,
    /// IP address of the agent.
    pub ip: String,
    /// File that receives the agent's output.
    pub log: PathBuf,
}

impl Muster {
    /// Starts `agent -dev` on this address with additional arguments.
    pub fn dev(dir: &Path, ip: &str, args: &[&str]) -> Self {
        let mut all = vec!["-dev".to_owned(), format!("-bind={ip}"), format!("-client={ip}")];
        all.extend(args.iter().map(|arg| (*arg).to_owned()));
        let mut muster = Self::prepare(dir, ip, "dev", all);
        muster.start();
        muster
    }

    /// Starts server `n` of a cluster of `expect` servers.
    pub fn server(dir: &Path, network: &Network, n: u8, expect: u8) -> Self {
        let expect = format!("-bootstrap-expect={expect}");
        Self::member(dir, network, n, &format!("s{n}"), &["-server", &expect])
    }

    /// Starts a client agent on the network's address `n`.
    pub fn client(dir: &Path, network: &Network, n: u8) -> Self {
        Self::member(dir, network, n, &format!("c{n}"), &[])
    }

    /// Starts an agent named `name` on the network's address `n`. The agent joins through address
    /// 1.
    pub fn member(dir: &Path, network: &Network, n: u8, name: &str, args: &[&str]) -> Self {
        let mut muster = Self::prepare_member(dir, network, n, name, args);
        muster.start();
        muster
    }

    /// Prepares server `n` of a cluster of `expect` servers without starting it. The server joins
    /// all others.
    pub fn prepare_server(dir: &Path, network: &Network, n: u8, expect: u8) -> Self {
        let mut args = vec!["-server".to_owned(), format!("-bootstrap-expect={expect}")];
        args.extend((2..=expect).map(|other| format!("-retry-join={}", network.ip(other))));
        let args: Vec<&str> = args.iter().map(String::as_str).collect();
        Self::prepare_member(dir, network, n, &format!("s{n}"), &args)
    }

    /// Prepares an agent like [`Self::member`] without starting it.
    pub fn prepare_member(dir: &Path, network: &Network, n: u8, name: &str, args: &[&str]) -> Self {
        let ip = network.ip(n);
        let data = dir.join(name);
        let mut all = vec![
            format!("-node={name}"),
            format!("-bind={ip}"),
            format!("-client={ip}"),
            format!("-data-dir={}", data.display()),
            format!("-retry-join={}", network.ip(1)),
            "-retry-interval=2s".to_owned(),
        ];
        all.extend(args.iter().map(|arg| (*arg).to_owned()));
        Self::prepare(dir, &ip, name, all)
    }

    /// Prepares a process without starting it.
    pub fn prepare(dir: &Path, ip: &str, name: &str, args: Vec<String>) -> Self {
        let log = dir.join(format!("{name}.log"));
        let (wrap, variables) = (Vec::new(), Vec::new());
        Self {
            child: None,
            program: program().to_owned(),
            args,
            wrap,
            namespace: None,
            variables,
            ip: ip.to_owned(),
            log,
        }
    }

    /// Prepares an agent of `program`, which may be another release or Consul. Its settings, its
    /// data and its log are in `dir`, which is created.
    pub fn with_settings(
        program: &Path,
        dir: &Path,
        ip: &str,
        mut settings: Value,
    ) -> io::Result<Self> {
        settings["data_dir"] = dir.join("data").display().to_string().into();
        settings["bind_addr"] = ip.into();
        settings["client_addr"] = ip.into();
        settings["disable_update_check"] = true.into();
        let file = dir.join("settings.json");
        fs::create_dir_all(dir)?;
        fs::write(&file, settings.to_string())?;
        let mut agent =
            Self::prepare(dir, ip, "agent", vec![format!("-config-file={}", file.display())]);
        agent.program = program.display().to_string();
        agent.log = dir.join("log");
        Ok(agent)
    }

    /// Sets the program that starts the agent. It must replace itself by the agent (`exec`).
    pub fn wrapped(mut self, wrap: Vec<String>) -> Self {
        self.wrap = wrap;
        self
    }

    /// Makes another release the program of the next start.
    pub fn use_program(&mut self, program: &str) {
        program.clone_into(&mut self.program);
    }

    /// Adds an environment variable.
    pub fn variable(mut self, name: &str, value: &str) -> Self {
        self.variables.push((name.to_owned(), value.to_owned()));
        self
    }

    /// Adds a command-line argument.
    pub fn argument(mut self, argument: &str) -> Self {
        self.args.push(argument.to_owned());
        self
    }

    /// Starts the agent, or starts it again with the same arguments.
    pub fn start(&mut self) {
        assert!(self.child.is_none(), "already running");
        self.child = Some(self.spawn().expect("the program runs"));
    }

    /// Starts the agent, and leaves its process to the caller.
    pub fn spawn(&self) -> io::Result<ChildProcess> {
        let mut line = self.wrap.clone();
        line.push(self.program.clone());
        let mut command = command_without_cloud(&line[0]);
        command
            .args(&line[1..])
            .arg("agent")
            .args(&self.args)
            .envs(self.variables.iter().map(|(name, value)| (name, value)));
        ChildProcess::start(&mut command, &self.log)
    }

    /// Changes the address of a stopped agent. Its other arguments and its data stay the same.
    pub fn move_to(&mut self, ip: &str) {
        for name in ["bind", "client"] {
            self.replace_argument(&format!("-{name}={}", self.ip), &format!("-{name}={ip}"));
        }
        ip.clone_into(&mut self.ip);
    }

    /// Replaces a command-line argument of a stopped agent.
    pub fn replace_argument(&mut self, old: &str, new: &str) {
        assert!(self.child.is_none(), "still running");
        let found = self.args.iter_mut().find(|arg| **arg == old);
        new.clone_into(found.unwrap_or_else(|| panic!("no argument {old}")));
    }

    pub fn pid(&self) -> u32 {
        self.child.as_ref().expect("running").pid()
    }

    pub fn signal(&self, number: i32) {
        assert!(signal(self.pid(), number), "signal {number} to {}", self.pid());
    }

    /// Kills the process with SIGKILL and waits until it is gone.
    pub fn kill(&mut self) {
        self.child = None;
    }

    /// Waits until the process exits on its own.
    pub fn wait(&mut self, limit: Duration) -> ExitStatus {
        let mut child = self.child.take().expect("running");
        within(limit, "the process ends", || match child.0.try_wait() {
            Ok(Some(status)) => Ok(status),
            Ok(None) => Err("still running".to_owned()),
            Err(error) => Err(error.to_string()),
        })
    }

    pub fn running(&mut self) -> bool {
        self.child.as_mut().is_some_and(|child| matches!(child.0.try_wait(), Ok(None)))
    }

    /// Returns the HTTP address, `ip:8500`.
    pub fn address(&self) -> String {
        format!("{}:8500", self.ip)
    }

    /// Returns Consul's text for a missing object, as the HTTP API gives it in the present namespace.
    pub fn missing(&self, text: &str) -> String {
        match &self.namespace {
            Some(namespace) => format!("{text} (namespace {namespace:?})"),
            None => text.to_owned(),
        }
    }

    /// Creates a namespace, and names it in later requests and commands. The methods that
    /// wait for nodes still read `default`.
    #[track_caller]
    pub fn enter(mut self, namespace: Option<&str>) -> Self {
        let Some(name) = namespace else { return self };
        eventually("the namespace is created", || {
            http(&self.address(), "PUT", &format!("/v1/namespace/{name}"), b"{}")?.try_json()
        });

        self.namespace = Some(name.to_owned());
        self
    }

    /// Returns the flags with which a command uses this agent.
    fn flags(&self) -> Vec<String> {
        let mut flags = vec![format!("-http-addr={}", self.address())];
        flags.extend(self.namespace.iter().map(|name| format!("-namespace={name}")));
        flags
    }

    /// Runs a command against this agent, like [`cli`]. `words` is its name, and `rest` has its flags
    /// and arguments.
    pub fn command(&self, words: &[&str], rest: &[&str]) -> (i32, String, String) {
        let flags = self.flags();
        let flags: Vec<&str> = flags.iter().map(String::as_str).collect();
        cli(&[words, &flags[..], rest].concat())
    }

    /// Like [`Self::command`], in the background.
    pub fn start_command(&self, words: &[&str], rest: &[&str]) -> BackgroundProcess {
        let flags = self.flags();
        let flags: Vec<&str> = flags.iter().map(String::as_str).collect();
        BackgroundProcess::start(&[words, &flags[..], rest].concat())
    }

    /// Returns the value of a gauge or counter, or 0 if it was never set.
    pub fn metric(&self, name: &str) -> f64 {
        let text = self.get("/v1/agent/metrics?format=prometheus").text();
        let value = text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
        value.map_or(0.0, |value| value.parse().expect("a number"))
    }

    /// Sends an HTTP request; panics with the agent's log if there is no response.
    #[track_caller]
    pub fn http(&self, method: &str, path: &str, body: impl AsRef<[u8]>) -> Answer {
        match http_in(self.namespace.as_deref(), &self.address(), method, path, body.as_ref()) {
            Ok(answer) => answer,
            Err(error) => panic!("{method} {path} at {}: {error}; log:\n{}", self.ip, self.tail()),
        }
    }

    /// Sends a GET request.
    #[track_caller]
    pub fn get(&self, path: &str) -> Answer {
        self.http("GET", path, "")
    }

    /// Sends a GET request that must return status 200 and JSON.
    #[track_caller]
    pub fn json(&self, path: &str) -> Value {
        let answer = self.get(path);
        assert_eq!(answer.status, 200, "{path}: {}", answer.text());
        answer.json()
    }

    /// Sends a PUT request that must return status 200. Returns the body as text.
    #[track_caller]
    pub fn put(&self, path: &str, body: impl AsRef<[u8]>) -> String {
        let answer = self.http("PUT", path, body);
        assert_eq!(answer.status, 200, "{path}: {}", answer.text());
        answer.text()
    }

    /// Waits until the agent knows a leader, and returns its address.
    #[track_caller]
    pub fn wait_for_leader(&self) -> String {
        eventually("a leader", || {
            let answer = http(&self.address(), "GET", "/v1/status/leader", b"")?;
            let leader = answer.text();
            if answer.status == 200 && leader.len() > 2 { Ok(leader) } else { Err(leader) }
        })
    }

    /// Waits until this node is healthy in the catalog. Sessions cannot belong to it before that.
    #[track_caller]
    pub fn wait_for_node(&self, name: &str) {
        eventually(&format!("node {name} is healthy"), || {
            let path = format!("/v1/health/node/{name}");
            let answer = http(&self.address(), "GET", &path, b"")?;
            if answer.text().contains("\"passing\"") { Ok(()) } else { Err(answer.text()) }
        });
    }

    /// Waits until this agent reports this status for all members in `names`, and for no others.
    #[track_caller]
    pub fn wait_for_members(&self, limit: Duration, status: u64, names: &[&str]) {
        within(limit, &format!("members {names:?} in status {status} at {}", self.ip), || {
            let answer = http(&self.address(), "GET", "/v1/agent/members", b"")?;
            let members: Vec<Value> =
                serde_json::from_slice(&answer.body).map_err(|error| error.to_string())?;
            let mut found: Vec<&str> = members
                .iter()
                .filter(|member| member["Status"] == status)
                .filter_map(|member| member["Name"].as_str())
                .collect();
            found.sort_unstable();
            if found == names { Ok(()) } else { Err(format!("{found:?}")) }
        });
    }

    /// Waits until the log contains `text`, and returns the whole log. An agent answers requests before
    /// it has printed its addresses.
    #[track_caller]
    pub fn wait_for_log(&self, text: &str) -> String {
        eventually(&format!("{text:?} in the log of {}", self.ip), || {
            let log = fs::read_to_string(&self.log).unwrap_or_default();
            if log.contains(text) { Ok(log) } else { Err(self.tail()) }
        })
    }

    /// Returns the last 40 lines of the log.
    pub fn tail(&self) -> String {
        let text = fs::read_to_string(&self.log).unwrap_or_default();
        let lines: Vec<&str> = text.lines().collect();
        lines[lines.len().saturating_sub(40)..].join("\n")
    }
}

impl Drop for Muster {
    #[expect(clippy::print_stderr, reason = "a failed test prints the logs of its processes")]
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("--- {} ---\n{}", self.log.display(), self.tail());
        }
        self.kill();
    }
}

/// Argument for servers whose leader should not change by chance. It makes Raft's timeouts ten
/// times as long. With the usual ones, a stall of the machine of 0.3 s can cause an election.
pub const RARE_ELECTIONS: &str = "-hcl=performance { raft_multiplier = 10 }";

/// Argument for agents and servers that may fail no request while servers die.
///
/// On a busy machine, an election can take longer than the 7 s for which a request usually waits
/// for a leader. A restart can take so long that autopilot would remove the server, and the next
/// failure would cost the quorum. Autopilot would also wait long until a new server may vote.
pub const PATIENT: &str = r#"-hcl=performance { rpc_hold_timeout = "60s" }
    autopilot { cleanup_dead_servers = false server_stabilization_time = "1ms"
        last_contact_threshold = "5s" max_trailing_logs = 100000 }"#;

/// Three servers with a leader, on addresses 1 to 3 of their own network.
#[derive(Debug)]
pub struct Cluster {
    /// The servers. This field is declared first, because fields are dropped in this order: a
    /// failed test then prints the servers' logs before the logs are deleted.
    pub servers: Vec<Muster>,
    /// Directory of the servers' data and logs.
    pub dir: tempfile::TempDir,
    /// Network of the servers.
    pub network: Network,
}

impl Cluster {
    /// Starts three servers and waits until each knows a leader.
    pub fn start() -> Self {
        Self::start_with(&[])
    }

    /// Like [`Self::start`], with additional arguments for each server.
    pub fn start_with(args: &[&str]) -> Self {
        let dir = tempfile::tempdir().expect("a directory");
        let network = Network::new();
        let args = [&["-server", "-bootstrap-expect=3"][..], args].concat();
        let start = |n| Muster::member(dir.path(), &network, n, &format!("s{n}"), &args);
        let servers: Vec<Muster> = (1..=3).map(start).collect();
        for server in &servers {
            server.wait_for_leader();
        }
        Self { dir, network, servers }
    }

    /// Starts `size` servers that join each other. `change` can modify each server before it
    /// starts.
    pub fn start_as(size: u8, network: Network, change: impl Fn(u8, Muster) -> Muster) -> Self {
        let dir = tempfile::tempdir().expect("a directory");
        let prepare = |n| change(n, Muster::prepare_server(dir.path(), &network, n, size));
        let mut servers: Vec<Muster> = (1..=size).map(prepare).collect();
        for server in &mut servers {
            server.start();
        }
        for server in &servers {
            server.wait_for_leader();
        }
        Self { dir, network, servers }
    }

    /// Returns a server's term and whether the server is the leader. Returns `None` if there is no
    /// response.
    pub fn standing(&self, i: usize) -> Option<(u64, bool)> {
        standing(&self.servers[i].address())
    }

    /// Waits until all servers have the same term and exactly one of them is the leader. Returns
    /// the term.
    pub fn settled_term(&self) -> u64 {
        eventually("one leader, one term", || {
            let seen: Vec<_> = (0..self.servers.len()).map(|i| self.standing(i)).collect();
            let term = seen[0].map_or(0, |(term, _)| term);
            let agree = seen.iter().all(|one| one.is_some_and(|(its, _)| its == term));
            let leaders = seen.iter().flatten().filter(|(_, leads)| *leads).count();
            if agree && leaders == 1 { Ok(term) } else { Err(format!("{seen:?}")) }
        })
    }

    /// Starts a client agent on the network's address `n`. Waits until the agent can write and its
    /// node is healthy in the catalog, because sessions cannot belong to the node before that.
    pub fn client(&self, n: u8) -> Muster {
        self.client_with(n, &[])
    }

    /// Like [`Self::client`], with additional arguments.
    pub fn client_with(&self, n: u8, args: &[&str]) -> Muster {
        let client = Muster::member(self.dir.path(), &self.network, n, &format!("c{n}"), args);
        client.wait_for_leader();
        client.wait_for_node(&format!("c{n}"));
        client
    }

    /// Waits until one of the running servers leads, and returns its index. Asks each server about
    /// itself, because after an election the others may still name the former leader.
    pub fn leader(&self) -> usize {
        eventually("a leader among the running servers", || {
            let standings = (0..self.servers.len()).map(|i| (self.standing(i), i));
            // If a former leader does not know of the election yet, the higher term counts.
            let latest = standings.filter(|(one, _)| one.is_some_and(|(_, leads)| leads)).max();
            latest.map(|(_, i)| i).ok_or_else(|| "none".to_owned())
        })
    }
}

/// Returns the term of the server at this address, and whether the server is the leader. Returns
/// `None` if there is no response.
pub fn standing(address: &str) -> Option<(u64, bool)> {
    let limit = Duration::from_secs(10);
    let answer = super::http::request(address, "GET", "/v1/agent/self", &[], b"", limit).ok()?;
    let facts: Value = serde_json::from_slice(&answer.body).ok()?;
    let raft = &facts["Stats"]["raft"];
    let term = raft["term"].as_str()?.parse().ok()?;
    Some((term, raft["state"] == "Leader"))
}
