//! Tests of the driver, with fake servers and real files and commands.

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use cluster::acl::{Authorizer, TokenStore};
use cluster::fake::FakeServers;
use cluster::view::View;
use model::LogIndex;
use model::acl::AgentTokens;
use model::row::{KvV1, SecretV1};
use model::rpc::{Body, Consistency, Meta, Op, Reply, Request, RpcError, RpcResult};
use rt::os::shell_words;
use rt::{Clock, Rng, Tasks};
use serde_json::Value;
use template::{Dialect, Options, Template};
use tokio::sync::watch;

use super::{TemplateDependencies, TemplateStatuses, start};
use crate::config::{
    ReloadCommand, ReloadableSettings, TemplateDefinition, TemplateDestination, TemplateSettings,
    TemplateWait,
};
use crate::fake;

/// The keys of the fake servers.
#[derive(Default)]
struct Keys {
    values: BTreeMap<Bytes, Bytes>,
    index: u64,
}

impl Keys {
    /// Only the token `reader` may read keys below `private/`.
    fn answer(&self, request: &Request) -> RpcResult {
        let Op::KvGet { key } = &request.op else { return Err(RpcError::NoServers) };
        if key.starts_with(b"private/") && &*request.token != "reader" {
            return Err(RpcError::AclNotFound);
        }
        let index = LogIndex(self.index + 1);
        let row = |value: &Bytes| KvV1 {
            key: key.clone(),
            value: value.clone(),
            flags: 0,
            lock_index: 0,
            session: None,
            version: 1,
            lease: None,
            create_index: LogIndex(1),
            modify_index: LogIndex(1),
        };
        let meta = Meta::new(index, Consistency::Stale);
        Ok(Reply { meta, body: Body::KvEntry(self.values.get(key).map(row).map(Arc::new)) })
    }
}

/// The templates of an agent, with its servers and a folder for files.
struct Fixture {
    dir: tempfile::TempDir,
    keys: Arc<Mutex<Keys>>,
    servers: FakeServers,
    settings: watch::Sender<Arc<ReloadableSettings>>,
    tokens: watch::Sender<AgentTokens>,
    tasks: Tasks,
    statuses: TemplateStatuses,
}

impl Fixture {
    fn new() -> Self {
        let keys = Arc::<Mutex<Keys>>::default();
        let shared = Arc::clone(&keys);
        let mut fixture = Self {
            dir: tempfile::tempdir().expect("a directory"),
            keys,
            servers: FakeServers::new(move |request| rt::lock(&shared).answer(request)),
            settings: watch::Sender::new(Arc::new(fake::reloadable())),
            tokens: watch::Sender::default(),
            tasks: Tasks::new(),
            statuses: TemplateStatuses::default(),
        };
        fixture.start();
        fixture
    }

    fn start(&mut self) {
        self.tasks = Tasks::new();
        let config = Arc::new(fake::config());
        let tokens = Arc::new(TokenStore::open(AgentTokens::default(), None));
        let (backend, clock) = (self.servers.backend(), Clock::system());
        let view =
            View::new(self.servers.backend(), Clock::system(), Rng::from_seed(1), &self.tasks);
        let files = cluster::appconfig::FileFollower::start(
            &config.cluster(),
            Arc::clone(&view),
            self.servers.backend(),
            Arc::clone(&tokens),
            clock.clone(),
            &self.tasks,
        );
        let sources = TemplateDependencies {
            subscribers: Arc::clone(&files.subscribers),
            authorizer: Authorizer::new(
                &config.cluster(),
                tokens,
                backend,
                cluster::contact::Contact::start(
                    self.servers.backend(),
                    rt::Clock::system(),
                    &self.tasks,
                ),
                clock,
                &self.tasks,
            ),
            config,
            is_paused: tokio::sync::watch::channel(false).1,
            settings: self.settings.subscribe(),
            tokens: self.tokens.subscribe(),
            leaves: crate::leaves::Leaves::new(
                self.servers.backend(),
                Arc::clone(&view),
                Clock::system(),
                Rng::from_seed(1),
                &self.tasks,
            ),
            view,
            clock: Clock::system(),
        };
        self.statuses = start(sources, &self.tasks);
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    /// Returns a template that writes the file `name`. Its commands run in the folder of the test.
    fn template(
        &self,
        name: &str,
        source: &str,
        check: &str,
        reload: &str,
    ) -> Arc<TemplateDefinition> {
        let line = |command: &str| {
            (!command.is_empty()).then(|| format!("cd {:?} && {command}", self.dir.path()))
        };
        let parse = |source: &str, dialect| {
            Template::parse(name, source, Options::new(dialect)).expect("valid")
        };
        Arc::new(TemplateDefinition {
            template: parse(source, Dialect::ConsulTemplate),
            source: None,
            destination: TemplateDestination {
                path: self.path(name),
                ..TemplateDestination::default()
            },
            check: line(check).map(|line| parse(&line, Dialect::Confd)),
            reload: line(reload).map(|line| ReloadCommand {
                words: shell_words(&line),
                timeout: Duration::from_secs(60),
                environment: Default::default(),
            }),
            wait: TemplateWait { min: Duration::from_millis(10), max: Duration::from_millis(100) },
            token: None,
            interval: Duration::from_secs(60),
            load_error: None,
        })
    }

    fn load(&self, definitions: Vec<Arc<TemplateDefinition>>) {
        let templates = TemplateSettings { definitions, ..TemplateSettings::default() };
        self.settings
            .send_replace(Arc::new(ReloadableSettings { templates, ..fake::reloadable() }));
    }

    fn put(&self, key: &'static str, value: &'static str) {
        let mut keys = rt::lock(&self.keys);
        keys.values.insert(key.into(), value.into());
        keys.index += 1;
        drop(keys);
        self.servers.notify();
    }

    fn file(&self, name: &str) -> String {
        fs::read_to_string(self.path(name)).unwrap_or_default()
    }

    async fn until(&self, what: &str, is_met: &dyn Fn(&Value) -> bool) -> Value {
        for _ in 0..6_000 {
            let statuses = self.statuses.json(false);
            if is_met(&statuses) {
                return statuses;
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        panic!("never happened: {what}; {}", self.statuses.json(false));
    }

    /// Waits until a field of the first template's status has this value, and returns the status.
    async fn until_first(&self, field: &str, value: impl Into<Value>) -> Value {
        let value = value.into();
        self.until(&format!("{field} is {value}"), &|all| all[0][field] == value).await[0].clone()
    }
}

impl Drop for Fixture {
    fn drop(&mut self) {
        self.tasks.stop();
    }
}

#[tokio::test]
async fn file_that_fails_its_check_is_neither_installed_nor_reloaded() {
    let agent = Fixture::new();
    let check = "grep good {{.src}} || { echo refused; exit 3; }";
    agent.load(vec![agent.template("a", "{{ key `k` }}", check, "cat a >>reloads")]);
    agent.until_first("Error", "a: line 1: key(k): the key does not exist").await;
    assert!(!agent.path("a").exists());
    agent.put("k", "good 1;");
    agent.until_first("State", "current").await;
    agent.put("k", "bad;");
    let status = agent.until_first("State", "failed").await;
    assert_eq!(status["Error"], "the check command has failed: exit status: 3");
    assert_eq!(
        (&status["LastCommand"]["ExitCode"], &status["LastCommand"]["Output"]),
        (&3.into(), &"refused\n".into())
    );
    assert_eq!(agent.file("a"), "good 1;");
    agent.put("k", "good 1;");
    agent.until_first("State", "current").await;
    agent.put("k", "good 2;");
    agent.until_first("Changes", 2).await;
    assert_eq!(agent.file("reloads"), "good 1;good 2;");
    assert_eq!(
        fs::read_dir(agent.dir.path()).expect("a folder").count(),
        2,
        "no hidden file is left"
    );
}

#[tokio::test]
async fn equal_reload_commands_of_one_round_run_once_after_all_files() {
    let agent = Fixture::new();
    agent.load(vec![
        agent.template("a", "1", "", "cat a b >>reloads"),
        agent.template("b", "2", "", "cat a b >>reloads"),
    ]);
    agent
        .until("both are current", &|all| {
            all[0]["State"] == "current" && all[1]["State"] == "current"
        })
        .await;
    assert_eq!(agent.file("reloads"), "12");
}

#[tokio::test]
async fn reload_that_a_crash_has_prevented_runs_at_the_next_start_and_only_then() {
    let mut agent = Fixture::new();
    agent.load(vec![agent.template("a", "1", "", "touch begun; sleep 1000")]);
    agent.until("the reload has begun", &|_| agent.path("begun").exists()).await;
    for _ in 0..2 {
        agent.tasks.stop_and_wait(Duration::from_secs(60)).await;
        agent.load(vec![agent.template("a", "1", "", "cat a >>reloads")]);
        agent.start();
        assert_eq!(agent.until_first("State", "current").await["Changes"], 0);
        assert_eq!(agent.file("reloads"), "1");
    }
}

#[tokio::test]
async fn failed_reload_is_repeated_without_a_change() {
    let agent = Fixture::new();
    agent.load(vec![agent.template("a", "1", "", "test -e ready")]);
    agent.until_first("Error", "the reload command has failed: exit status: 1").await;
    fs::write(agent.path("ready"), "").expect("written");
    assert_eq!(agent.until_first("State", "current").await["Changes"], 1);
}

#[tokio::test]
async fn command_is_killed_after_its_timeout() {
    let command = ReloadCommand {
        words: shell_words("sleep 1000"),
        timeout: Duration::from_millis(50),
        environment: Default::default(),
    };
    let run = super::run_reload(&command, &Vec::new(), super::CommandParent::Agent).await;
    assert_eq!((run.exit_code, run.failure.as_deref()), (None, Some("it was killed after 50ms")));
}

#[tokio::test]
async fn refused_read_keeps_the_file_until_the_token_may_read() {
    let agent = Fixture::new();
    fs::write(agent.path("a"), "old").expect("written");
    agent.load(vec![agent.template("a", "{{ keyOrDefault `private/k` `default` }}", "", "")]);
    agent.until_first("Error", "a: line 1: keyOrDefault(private/k): ACL not found").await;
    assert_eq!(agent.file("a"), "old");
    agent.tokens.send_modify(|tokens| tokens.default = SecretV1("reader".into()));
    agent.until_first("State", "current").await;
    assert_eq!(agent.file("a"), "default");
}

#[tokio::test]
async fn reads_follow_the_template_and_unreachable_data_makes_it_wait() {
    let agent = Fixture::new();
    fs::write(agent.path("local"), "!").expect("written");
    let source = format!("{{{{ key (key `which`) }}}}{{{{ file {:?} }}}}", agent.path("local"));
    for (key, value) in [("which", "x"), ("x", "1"), ("y", "2")] {
        agent.put(key, value);
    }
    agent.load(vec![
        agent.template("a", &source, "", ""),
        agent.template("b", "{{ service `web` }}", "", ""),
    ]);
    agent.until_first("Changes", 1).await;
    agent.put("which", "y");
    let status = agent.until_first("Changes", 2).await;
    assert_eq!((agent.file("a").as_str(), &status["Reads"][1]), ("2!", &"key(y)".into()));
    let all = agent.until("the reason is known", &|all| all[1]["Error"] != "").await;
    assert_eq!(all[1]["State"], "waiting");
    assert!(!agent.path("b").exists());
    agent.load(Vec::new());
    agent.until("the templates are gone", &|all| all[0].is_null()).await;
}

#[tokio::test]
async fn file_outside_of_the_sandbox_is_not_read() {
    let agent = Fixture::new();
    fs::create_dir(agent.path("box")).expect("created");
    fs::write(agent.path("outside"), "1").expect("written");
    std::os::unix::fs::symlink("../outside", agent.path("box/link")).expect("linked");
    let text = |name: &str| agent.path(name).display().to_string();
    let read = |sandbox| template::DataRequest::File {
        path: text("box/link"),
        sandbox: Some(text(sandbox)),
    };
    assert_eq!(super::read_locally(&read("")).await, template::DataAnswer::File("1".into()));
    let refusal = template::DataAnswer::Failed("the file is outside of sandbox_path".into());
    assert_eq!(super::read_locally(&read("box")).await, refusal);
}
