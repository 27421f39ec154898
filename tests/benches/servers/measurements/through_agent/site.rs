//! Servers with one client agent, and the measurement of operations there.

use std::fmt::Display;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use serde_json::{Value, json};
use support::child::Processes;
use tokio::process::Command;
use tokio::time::{Instant, sleep};

use crate::Bench;
use crate::clients::client::asked;
use crate::clients::http::Http;
use crate::clients::target::Target;
use crate::load::{self, Run};
use crate::measurements::deployment::bytes_to_agents;
use crate::programs::agents;
use crate::programs::cluster::{Cluster, Extra};
use crate::table::{Figures, Table};

/// Time for the work that follows a change, before a measurement at rest.
const SETTLE: Duration = Duration::from_secs(15);
/// Duration of a measurement at rest. An agent checks its tokens in each such time.
const REST: Duration = Duration::from_secs(20);

/// Running servers and their agent.
pub(super) struct Site<'a> {
    bench: &'a Bench<'a>,
    table: &'a mut Table,
    /// The end of the name of each row, such as `10000 keys`.
    pub(super) label: String,
    pub(super) dir: PathBuf,
    pub(super) servers: Cluster,
    pub(super) agent: Processes,
    /// How clients reach the agent.
    pub(super) target: Target,
}

impl<'a> Site<'a> {
    /// Starts one server and an agent with the default settings.
    pub(super) async fn start(
        bench: &'a Bench<'a>,
        label: String,
        table: &'a mut Table,
    ) -> Result<Self, String> {
        Self::start_with(bench, label, 1, &json!({}), &json!({}), table).await
    }

    /// Starts servers and an agent. `shared` has settings for all of them, and `own` for the agent.
    pub(super) async fn start_with(
        bench: &'a Bench<'a>,
        label: String,
        servers: usize,
        shared: &Value,
        own: &Value,
        table: &'a mut Table,
    ) -> Result<Self, String> {
        let dir = bench.dir.join("through-agent");
        let extra = Extra { settings: shared.clone(), ..Extra::default() };
        let servers = Cluster::start_with(bench.program, servers, &dir, extra).await?;

        let settings = [shared, own].into_iter().filter_map(Value::as_object).flatten();
        let settings = settings.map(|(name, value)| (name.clone(), value.clone())).collect();
        let mut agent = Processes::default();
        agent.push(agents::spawn(bench.program, &servers, 0, &dir, &Value::Object(settings))?);
        load::until_ready(async || agents::until_healthy(&servers, 1).await).await?;

        let target = Target::new(bench.program.kind, agents::address(0));
        Ok(Self { bench, table, label, dir, servers, agent, target })
    }

    pub(super) async fn connect(&self) -> Result<Http, String> {
        Http::open(&self.target).await.map_err(text)
    }

    /// Measures an operation, which gets the number of its call. The first call does not count.
    pub(super) async fn measure<T>(
        &mut self,
        what: &str,
        mut operation: impl AsyncFnMut(u64) -> Result<T, String>,
    ) -> Result<(), String> {
        operation(0).await?;

        let (bytes, cpu) = (bytes_to_agents(&self.servers).await?, self.cpu());
        let (began, mut latencies) = (Instant::now(), Vec::new());
        while latencies.is_empty() || began.elapsed() < self.duration() {
            let asked = Instant::now();
            operation(latencies.len() as u64 + 1).await?;
            latencies.push(asked.elapsed());
        }

        let run = Run { took: began.elapsed(), latencies, cpu: self.cpu().saturating_sub(cpu) };
        let bytes = bytes_to_agents(&self.servers).await? - bytes;
        self.add(what, run, bytes);
        Ok(())
    }

    /// Like [`Site::measure`], if each call needs a preparation, which does not count.
    pub(super) async fn measure_prepared<P, T>(
        &mut self,
        what: &str,
        mut prepare: impl AsyncFnMut() -> Result<P, String>,
        mut operation: impl AsyncFnMut(P) -> Result<T, String>,
    ) -> Result<(), String> {
        let mut run = Run { took: Duration::ZERO, latencies: Vec::new(), cpu: Duration::ZERO };
        let began = Instant::now();
        while run.latencies.is_empty() || began.elapsed() < self.duration() {
            let prepared = prepare().await?;
            let (cpu, asked) = (self.cpu(), Instant::now());
            operation(prepared).await?;
            run.latencies.push(asked.elapsed());
            run.cpu += self.cpu().saturating_sub(cpu);
        }

        run.took = run.latencies.iter().sum();
        self.add(what, run, 0.0);
        Ok(())
    }

    /// Measures an operation that cannot be repeated.
    pub(super) async fn measure_once<T>(
        &mut self,
        what: &str,
        operation: impl Future<Output = Result<T, String>>,
    ) -> Result<(), String> {
        let cpu = self.cpu();
        let began = Instant::now();
        operation.await?;

        let took = began.elapsed();
        self.add(
            what,
            Run { took, latencies: vec![took], cpu: self.cpu().saturating_sub(cpu) },
            0.0,
        );
        Ok(())
    }

    /// Measures reads of each of these paths below `/v1/`.
    pub(super) async fn reads(&mut self, paths: &[&str]) -> Result<(), String> {
        let mut http = self.connect().await?;
        for path in paths {
            let whole = format!("/v1/{path}");
            self.measure(path, async |_| asked(&mut http, "GET", &whole, b"").await).await?;
        }
        Ok(())
    }

    /// Measures each of these commands; see [`Commands::run`].
    pub(super) async fn commands(&mut self, lines: &[&str]) -> Result<(), String> {
        let commands = self.command_line();
        for line in lines {
            self.measure(line, async |_| commands.run(line).await).await?;
        }
        Ok(())
    }

    /// Measures the servers and the agent while they get no requests.
    pub(super) async fn at_rest(&mut self, what: &str) -> Result<(), String> {
        sleep(SETTLE).await;
        let (bytes, cpu) = (bytes_to_agents(&self.servers).await?, self.cpu());
        sleep(REST).await;
        let share = self.cpu().saturating_sub(cpu).div_duration_f64(REST);
        let bytes = bytes_to_agents(&self.servers).await? - bytes;

        let figures = Figures {
            cpu_percent: Some(share * 100.0),
            each_kib: Some((self.servers.resident_kib() + self.agent.resident_kib()) as f64),
            to_agents_mb: (bytes > 0.0).then_some(bytes / 1e6),
            ..Figures::default()
        };
        self.add_figures(what, figures);
        Ok(())
    }

    pub(super) fn add_figures(&mut self, what: &str, figures: Figures) {
        self.table.add(format!("{what}, {}", self.label), self.target.kind, figures);
    }

    pub(super) fn command_line(&self) -> Commands {
        Commands { program: self.bench.program.path.clone(), dir: self.dir.clone() }
    }

    /// Stops all programs and deletes their data.
    pub(super) fn stop(self) {
        drop(self.agent);
        self.servers.stop();
    }

    fn duration(&self) -> Duration {
        Duration::from_secs(self.bench.options.secs)
    }

    pub(super) fn cpu(&self) -> Duration {
        self.servers.cpu() + self.agent.cpu() + cpu_of_ended_children()
    }

    fn add(&mut self, what: &str, mut run: Run, bytes: f64) {
        run.latencies.sort_unstable();
        let to_agents_mb = (bytes > 0.0).then(|| bytes / 1e6 / run.latencies.len() as f64);
        let figures = Figures { to_agents_mb, ..Figures::of(&run, None) };
        self.add_figures(what, figures);
    }
}

/// The command line of the measured program, for the first agent.
pub(super) struct Commands {
    pub(super) program: PathBuf,
    /// The working directory.
    pub(super) dir: PathBuf,
}

impl Commands {
    /// Runs a command whose arguments are separated by spaces. Returns its standard output,
    /// followed by its standard error.
    pub(super) async fn run(&self, line: &str) -> Result<String, String> {
        self.run_with(line.split(' ').collect()).await
    }

    pub(super) async fn run_with(&self, arguments: Vec<&str>) -> Result<String, String> {
        // A relative path would be looked up in the other working directory.
        let program = std::fs::canonicalize(&self.program).unwrap_or_else(|_| self.program.clone());
        let mut command = Command::new(program);
        command.args(&arguments).current_dir(&self.dir);
        for name in ["CONSUL_HTTP_ADDR", "MUSTER_HTTP_ADDR"] {
            command.env(name, agents::address(0).to_string());
        }

        let output = command.output().await.map_err(text)?;
        let said = [output.stdout, output.stderr].concat();
        let said = String::from_utf8_lossy(&said).into_owned();
        if output.status.success() { Ok(said) } else { Err(format!("{arguments:?}: {said}")) }
    }
}

/// Returns the address at which the first agent serves DNS.
pub(super) fn dns_address() -> SocketAddr {
    (agents::address(0).ip(), 8_600).into()
}

/// Sends JSON, and returns the JSON of the response.
pub(super) async fn send(
    http: &mut Http,
    method: &str,
    path: &str,
    body: &Value,
) -> Result<Value, String> {
    let response = asked(http, method, path, body.to_string().as_bytes()).await?;
    serde_json::from_slice(&response).map_err(text)
}

pub(super) fn text(cause: impl Display) -> String {
    cause.to_string()
}

/// Returns the processor time of all commands so far: `cutime` and `cstime` in proc_pid_stat(5).
fn cpu_of_ended_children() -> Duration {
    /// Linux shows these times in hundredths of a second on all common processors.
    const TICK: Duration = Duration::from_millis(10);

    let stat = std::fs::read_to_string("/proc/self/stat").unwrap_or_default();
    let after_name = stat.rsplit(") ").next().unwrap_or_default();
    let ticks = after_name.split(' ').skip(13).take(2).filter_map(|it| it.parse::<u32>().ok());
    TICK * ticks.sum::<u32>()
}
