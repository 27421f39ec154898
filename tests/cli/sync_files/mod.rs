//! Tests `muster sync files` with the real git, and with two clusters.

mod cluster;
mod git;
mod harm;
mod remote;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicUsize, Ordering};

use serde_json::{Value, json};
use support::appconfig::AppClient;
use support::child::ChildProcess;
use support::process::program;
use tempfile::TempDir;

use crate::{Muster, Network, cli, eventually};

const ROOT: &str = "11111111-1111-1111-1111-111111111111";
/// What the driver of a sync needs.
const DRIVER_RULES: &str = r#"key_prefix "muster-sync/" { policy = "write" }
    session_prefix "" { policy = "write" }
    service "muster-sync" { policy = "write" }
    node_prefix "" { policy = "read" }"#;

/// A cluster of one agent with a master key and Spring's port.
struct Site {
    agent: Muster,
    /// Has all permissions.
    api: AppClient,
    dir: TempDir,
}

impl Site {
    fn start() -> Self {
        Self::start_with(json!({}))
    }

    fn with_acls() -> Self {
        let tokens = json!({"initial_management": ROOT, "agent": ROOT});
        Self::start_with(
            json!({"acl": {"enabled": true, "default_policy": "deny", "tokens": tokens}}),
        )
    }

    fn start_with(mut settings: Value) -> Self {
        let dir = tempfile::tempdir().expect("a directory");
        let [key, file] = ["key", "agent.json"].map(|name| dir.path().join(name));
        assert_eq!(cli(&["appconfig", "key", "create", &key.to_string_lossy()]).0, 0);
        settings["appconfig"] = json!({"master_key_file": key});
        settings["ports"] = json!({"spring_config": 8888});
        fs::write(&file, settings.to_string()).expect("written");
        let args = ["-node=n", &format!("-config-file={}", file.display())];
        let agent = Muster::dev(dir.path(), &Network::new().ip(1), &args);
        let site = Self { api: AppClient::of(&agent).with("X-Consul-Token", ROOT), agent, dir };
        site.wait_until_ready();
        site
    }

    fn wait_until_ready(&self) {
        self.agent.wait_for_leader();
        self.api.wait_until_ready();
        self.wait_for("/v1/health/node/n", "serfHealth");
    }

    /// Creates a token with these rules, and returns its secret.
    fn token(&self, name: &str, rules: &str) -> String {
        self.api.put("/v1/acl/policy", json!({"Name": name, "Rules": rules}).to_string());
        let token = json!({"Description": name, "Policies": [{"Name": name}]});
        self.api.put("/v1/acl/token", token.to_string())["SecretID"]
            .as_str()
            .expect("a secret")
            .into()
    }

    fn command(&self, args: &[&str]) -> Command {
        let mut command = Command::new(program());
        command.args(["sync", "files"]).args(args);
        isolate(&mut command, self.dir.path());
        command.env("MUSTER_HTTP_ADDR", self.agent.address()).env("MUSTER_HTTP_TOKEN", ROOT);
        command
    }

    /// Runs a sync with `-once`, checks its exit code, and returns its output.
    #[track_caller]
    fn once(&self, args: &[&str], code: i32) -> String {
        let output = self.command(&[&["-once"], args].concat()).output().expect("it runs");
        let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        assert_eq!(output.status.code(), Some(code), "{args:?}: {text}");
        text
    }

    /// Starts a sync, whose interval is short unless `args` has another.
    fn follow(&self, args: &[&str]) -> RunningSync {
        static COUNT: AtomicUsize = AtomicUsize::new(0);
        let log =
            self.dir.path().join(format!("sync-{}.log", COUNT.fetch_add(1, Ordering::Relaxed)));
        let mut command = self.command(&[&["-interval=200ms"], args].concat());
        RunningSync { _process: ChildProcess::start(&mut command, &log).expect("it runs"), log }
    }

    /// Returns the content of a file, or of a key with `/v1/kv/…?raw`; or else the status.
    fn read(&self, path: &str) -> String {
        let answer =
            self.api.get(&if path.starts_with('/') { path.into() } else { format!("file/{path}") });
        if answer.status == 200 { answer.text() } else { answer.status.to_string() }
    }

    #[track_caller]
    fn wait_for(&self, path: &str, part: &str) {
        eventually(&format!("{path} has {part}"), || match self.read(path) {
            text if text.contains(part) => Ok(()),
            text => Err(text),
        });
    }

    #[track_caller]
    fn wait_for_status(&self, part: &str) {
        eventually(part, || {
            let (_, out, err) =
                crate::run(&self.agent, &["sync", "status"], &[&format!("-token={ROOT}")]);
            if out.contains(part) { Ok(()) } else { Err(out + &err) }
        });
    }

    fn newest_release(&self, file: &str) -> Value {
        self.api.ok("GET", &format!("history/{file}"), "")[0].take()
    }

    /// Returns an index that rises with each release and draft.
    fn files_index(&self) -> u64 {
        self.api.get("apps").index()
    }

    /// Returns the response of Spring's port with its status.
    fn spring(&self, path: &str, token: &str) -> String {
        let (address, headers) = (format!("{}:8888", self.agent.ip), [("X-Config-Token", token)]);
        let answer =
            support::http::request(&address, "GET", path, &headers, b"", support::PATIENCE);
        answer
            .map(|it| format!("{} {}", it.status, it.text().replace('\n', "; ")))
            .expect("a response")
    }

    #[track_caller]
    fn wait_for_spring(&self, path: &str, token: &str, beginning: &str) {
        eventually(&format!("{path} is {beginning}"), || match self.spring(path, token) {
            text if text.starts_with(beginning) => Ok(()),
            text => Err(text),
        });
    }
}

/// Keeps the user's settings, proxies and cache away from a program.
#[expect(clippy::disallowed_methods, reason = "git is searched in this variable")]
fn isolate(command: &mut Command, home: &Path) {
    command.env_clear().envs(std::env::var_os("PATH").map(|path| ("PATH", path)));
    command.env("HOME", home).env("GIT_CONFIG_NOSYSTEM", "1");
}

/// A sync that is killed on drop.
struct RunningSync {
    _process: ChildProcess,
    log: PathBuf,
}

impl RunningSync {
    fn output(&self) -> String {
        fs::read_to_string(&self.log).expect("a log")
    }

    #[track_caller]
    fn wait_for(&self, part: &str) {
        eventually(part, || {
            Some(self.output()).filter(|it| !it.contains(part)).map_or(Ok(()), Err)
        });
    }
}

/// A git repository with a working tree.
struct Repository(TempDir);

impl Repository {
    fn new() -> Self {
        let repository = Self(tempfile::tempdir().expect("a directory"));
        repository.git(&["init", "-b", "main"]);
        repository
    }

    fn url(&self) -> String {
        format!("git+file://{}", self.0.path().display())
    }

    fn command(&self, args: &[&str]) -> Command {
        let mut command = Command::new("git");
        isolate(&mut command, self.0.path());
        command.args(["-c", "user.name=Ann", "-c", "user.email=ann@example.com"]).args(args);
        command.current_dir(&self.0);
        command
    }

    #[track_caller]
    fn git(&self, args: &[&str]) -> String {
        let output = self.command(args).output().expect("git is installed");
        assert!(output.status.success(), "{args:?}: {}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8_lossy(&output.stdout).trim().to_owned()
    }

    /// Writes files, or deletes those with empty content. Returns the id of the commit.
    fn commit(&self, subject: &str, files: &[(&str, &str)]) -> String {
        for (name, content) in files {
            let path = self.0.path().join(name);
            fs::create_dir_all(path.parent().expect("a folder")).expect("created");
            if content.is_empty() { fs::remove_file(path) } else { fs::write(path, content) }
                .expect("done");
        }
        self.git(&["add", "--all"]);
        self.git(&["commit", "--allow-empty", "-m", subject]);
        self.git(&["rev-parse", "HEAD"])
    }
}

#[track_caller]
fn assert_has(text: &str, parts: &[&str]) {
    assert!(parts.iter().all(|part| text.contains(part)), "{parts:?} in:\n{text}");
}
