//! Benchmarks real servers of this release, and for comparison those of other systems if
//! they are installed. docs/reference/benchmarks.md explains the figures.

#![expect(clippy::print_stdout, reason = "the tables are what this program is for")]

mod catalog;
mod clients;
mod load;
mod measurements;
mod options;
mod programs;
mod protocols;
mod table;

use std::path::Path;
use std::time::Duration;

use clients::target::Target;
use load::Work;
use measurements::avalanche::{self, AvalancheSize};
use measurements::{
    access, appconfig, change, checks, containers, datacenters, dns, encryption, fanout, idle,
    keys, large_catalog, park, templates,
};
use options::Options;
use programs::bare;
use programs::cluster::Cluster;
use programs::program::{Kind, Program};
use table::{Figures, Table};

/// Number of clients for most measurements. Reads of keys are only measured with this many clients
/// or more.
const USUAL: usize = 64;
/// Number of clients for transactions, each of which writes 64 keys.
const BULK_CLIENTS: usize = 4;

fn main() -> Result<(), String> {
    let mut args = std::env::args().skip(1).peekable();
    if args.next_if(|arg| arg == bare::ARGUMENT).is_some() {
        return bare::serve(args);
    }
    let options = Options::parse(args)?;
    raise_files();
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(|cause| cause.to_string())?;
    let place = tempfile::tempdir().map_err(|cause| cause.to_string())?;
    let programs = Program::all(&options);
    for absent in Kind::ALL {
        if programs.iter().all(|program| program.kind != absent) {
            println!("{}: not found, left out", absent.name());
        }
    }
    if options.keys > 0 {
        return runtime.block_on(keys::run(&programs, options.keys, place.path()));
    }
    if options.avalanche > 0 {
        let size = AvalancheSize {
            instances: options.avalanche,
            connections: options.connections,
            observed: Duration::from_secs(options.secs),
        };
        return runtime.block_on(avalanche::run(&programs[0], size, place.path()));
    }
    let mut table = Table::default();
    let with_znodes =
        || programs.iter().filter(|it| matches!(it.kind, Kind::Muster | Kind::ZooKeeper));
    if options.has("zookeeper") {
        runtime.block_on(protocols::zookeeper::run(
            with_znodes().collect(),
            programs.iter().find(|it| it.kind == Kind::Bare),
            &options,
            place.path(),
            &mut table,
        ))?;
    }
    for program in with_znodes().filter(|_| options.has("storm")) {
        let bench = Bench { options: &options, program, dir: place.path() };
        runtime.block_on(protocols::zookeeper_storm::run(&bench, &mut table))?;
    }
    if let [muster, peers @ ..] = &programs[..] {
        let bench = Bench { options: &options, program: muster, dir: place.path() };
        for peer in peers.iter().filter(|_| options.has("java")) {
            runtime.block_on(protocols::java_servers::run(&bench, peer, &mut table))?;
        }
        for peer in peers.iter().filter(|_| options.has("reconnect")) {
            runtime.block_on(protocols::java_servers::run_reconnect(&bench, peer, &mut table))?;
        }
    }
    for round in 0..options.rounds {
        for program in &programs {
            let dir = place.path().join(format!("{}-{round}", program.kind.name()));
            let bench = Bench { options: &options, program, dir: &dir };
            runtime.block_on(bench.run(&mut table))?;
        }
        println!("round {} of {} is done", round + 1, options.rounds);
    }
    print!("{table}");
    Ok(())
}

/// Raises the limit of open files to its maximum, because thousands of connections are needed. The
/// measured servers inherit the limit.
fn raise_files() {
    use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
    let Rlimit { maximum, .. } = getrlimit(Resource::Nofile);
    // Ignore an error here. A benchmark that needs more connections will report one.
    let _ = setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum });
}

/// The measurements of one kind of server in one round.
struct Bench<'a> {
    options: &'a Options,
    program: &'a Program,
    dir: &'a Path,
}

impl Bench<'_> {
    async fn run(&self, table: &mut Table) -> Result<(), String> {
        let kind = self.program.kind;
        if self.options.has("nacos") && matches!(kind, Kind::Muster | Kind::Redis | Kind::Rnacos) {
            protocols::nacos::run(self, table).await?;
        }
        if self.options.has("applications")
            && matches!(kind, Kind::Muster | Kind::Nacos | Kind::Rnacos)
        {
            protocols::java_servers::applications::run(self, table).await?;
        }
        if self.options.has("deployment") && matches!(kind, Kind::Muster | Kind::Nacos) {
            measurements::deployment::run(self, table).await?;
        }
        if matches!(
            kind,
            Kind::Rnacos | Kind::ZooKeeper | Kind::Nacos | Kind::Eureka | Kind::ConfigServer
        ) {
            return Ok(());
        }
        if kind.is_cluster()
            && ["put", "get", "lock", "catalog"].iter().any(|set| self.options.has(set))
        {
            let cluster = Cluster::start(self.program, 3, &self.dir.join("three")).await?;
            self.three(&cluster, table).await?;
            cluster.stop();
        }
        let cluster = Cluster::start(self.program, 1, &self.dir.join("one")).await?;
        self.one(&cluster, table).await?;
        cluster.stop();
        if kind.is_consul() {
            self.with_own_servers(table).await?;
        }
        if self.options.has("dns") && (kind.is_consul() || kind == Kind::Bare) {
            dns::run(self, table).await?;
        }
        if self.options.has("checks") && checks::fits(kind) {
            checks::run(self, table).await?;
        }
        if self.options.has("etcd") && matches!(kind, Kind::Muster | Kind::Etcd) {
            protocols::etcd::run(self, table).await?;
        }
        if self.options.has("etcd") && kind == Kind::Bare {
            protocols::etcd::limit(self, table).await?;
        }
        if self.options.has("history") && kind == Kind::Muster {
            protocols::etcd::history(self, table).await?;
        }
        if self.options.has("appconfig") && kind == Kind::Muster {
            appconfig::next_to_keys(self, table).await?;
        }
        if self.options.has("eureka") && kind == Kind::Muster {
            protocols::eureka::run(self, table).await?;
        }
        if self.options.has("apollo") && matches!(kind, Kind::Muster | Kind::Redis) {
            protocols::apollo::run(self, table).await?;
        }
        if self.options.has("spring") && kind == Kind::Muster {
            protocols::spring::run(self, table).await?;
        }
        if self.options.has("push") && matches!(kind, Kind::Muster | Kind::Redis) {
            appconfig::push(self, table).await?;
        }
        if self.options.has("files") && kind == Kind::Muster {
            appconfig::many_files(self, table).await?;
        }
        Ok(())
    }

    /// Runs the measurements that need servers of their own, with much data or with other settings.
    async fn with_own_servers(&self, table: &mut Table) -> Result<(), String> {
        if self.options.has("fanout") && self.program.kind == Kind::Muster {
            fanout::in_cluster(self, table).await?;
        }
        if self.options.has("park") {
            // A new server has no freed memory, which would hide the growth.
            let cluster = Cluster::start(self.program, 1, &self.dir.join("park")).await?;
            let each_kib = Some(park::run(&cluster, true).await?);
            let what = format!("{} parked queries, on used connections", park::PARKED);
            table.add(what, cluster.kind(), Figures { each_kib, ..Figures::default() });
            cluster.stop();
        }
        if self.options.has("health") {
            large_catalog::run(self, table).await?;
        }
        if self.options.has("start-page") && self.program.kind == Kind::Muster {
            measurements::start_page::run(self, table).await?;
        }
        if self.options.has("overload") {
            measurements::overload::run(self, table).await?;
        }
        if self.options.has("containers") && self.program.kind == Kind::Muster {
            containers::run(self, table).await?;
        }
        if self.options.has("templates") && self.program.kind == Kind::Muster {
            templates::run(self, table).await?;
        }
        if self.options.has("traffic") && self.program.kind == Kind::Muster {
            measurements::traffic::run(self, table).await?;
        }
        if self.options.has("access") {
            access::run(self, table).await?;
        }
        if self.options.has("tls") {
            encryption::run(self, table).await?;
        }
        if self.options.has("datacenters") {
            datacenters::run(self, table).await?;
        }
        if self.options.has("proxies") {
            measurements::proxies::run(self, table).await?;
        }
        if self.options.has("idle") {
            idle::run(self, table).await?;
        }
        measurements::through_agent::run(self, table).await
    }

    async fn three(&self, cluster: &Cluster, table: &mut Table) -> Result<(), String> {
        if self.options.has("put") {
            for &clients in &self.options.clients {
                self.load(cluster, Work::Put, clients, 3, table).await?;
            }
        }
        if self.options.has("get") {
            load::fill(&cluster.target().await?).await?;
            self.reads(cluster, 3, table).await?;
        }
        if self.options.has("lock") {
            self.load(cluster, Work::Lock, USUAL, 3, table).await?;
        }
        if self.options.has("catalog") {
            self.load(cluster, Work::Churn, USUAL, 3, table).await?;
        }
        Ok(())
    }

    async fn reads(
        &self,
        cluster: &Cluster,
        servers: usize,
        table: &mut Table,
    ) -> Result<(), String> {
        for &clients in self.options.clients.iter().filter(|clients| **clients >= USUAL) {
            for work in [Work::GetDefault, Work::GetStale, Work::GetConsistent] {
                self.load(cluster, work, clients, servers, table).await?;
            }
        }
        Ok(())
    }

    async fn one(&self, cluster: &Cluster, table: &mut Table) -> Result<(), String> {
        let kind = cluster.kind();
        if self.options.has("put") {
            for &clients in &self.options.clients {
                self.load(cluster, Work::Put, clients, 1, table).await?;
            }
        }
        if self.options.has("get") {
            if kind != Kind::Bare {
                load::fill(&cluster.target().await?).await?;
            }
            // Show the result of the bare server next to those of three-server clusters. In such a
            // cluster, too, a single process answers all default reads: the leader.
            let servers = if kind.is_cluster() { 1 } else { 3 };
            for &clients in self.options.clients.iter().filter(|clients| **clients >= USUAL) {
                self.load(cluster, Work::GetDefault, clients, servers, table).await?;
            }
        }
        if self.options.has("bulk") {
            self.load(cluster, Work::Bulk, BULK_CLIENTS, 1, table).await?;
        }
        if self.options.has("change") && kind.is_consul() {
            let sync_us = load::fdatasync_us(self.dir)?;
            let run = change::run(cluster).await?;
            let what = "status of a check to 1 watcher";
            table.add(what.into(), kind, Figures::of(&run, Some(sync_us)));
        }
        if self.options.has("fanout") {
            fanout::at_single_server(cluster, self.options.watchers, table).await?;
        }
        if self.options.has("park") && (kind.is_consul() || kind == Kind::Bare) {
            let each_kib = Some(park::run(cluster, false).await?);
            let what = format!("{} parked queries", park::PARKED);
            table.add(what, kind, Figures { each_kib, ..Figures::default() });
        }
        Ok(())
    }

    async fn load(
        &self,
        cluster: &Cluster,
        work: Work,
        clients: usize,
        servers: usize,
        table: &mut Table,
    ) -> Result<(), String> {
        if !work.fits(cluster.kind()) {
            return Ok(());
        }
        let what = format!("{} c{clients}, {servers} server{}", work.name(), plural(servers));
        self.measure(cluster, &cluster.target().await?, work, clients, &what, table).await
    }

    /// Measures `work` with clients that connect to `target`.
    async fn measure(
        &self,
        cluster: &Cluster,
        target: &Target,
        work: Work,
        clients: usize,
        what: &str,
        table: &mut Table,
    ) -> Result<(), String> {
        self.measure_all(|| cluster.cpu(), target, work, clients, what, table).await
    }

    /// Like [`Bench::measure`], if more than one cluster does the work. `cpu` returns the processor
    /// time that all of them have used so far.
    async fn measure_all(
        &self,
        cpu: impl Fn() -> Duration,
        target: &Target,
        work: Work,
        clients: usize,
        what: &str,
        table: &mut Table,
    ) -> Result<(), String> {
        let sync_us = load::fdatasync_us(self.dir)?;
        let time = Duration::from_secs(self.options.secs);
        let run = load::run(target, work, clients, time, cpu).await?;
        table.add(what.to_owned(), target.kind, Figures::of(&run, Some(sync_us)));
        Ok(())
    }
}

fn plural(count: usize) -> &'static str {
    if count == 1 { "" } else { "s" }
}
