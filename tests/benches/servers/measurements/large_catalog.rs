//! Measures one server with many instances: the time to register them, their memory, reads, and the
//! delivery of changes.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use crate::load::Work;
use crate::measurements::fanout::{self, Watched};
use crate::programs::cluster::Cluster;
use crate::table::{Figures, Table};
use crate::{Bench, catalog};

/// Number of clients that read.
const CLIENTS: usize = 16;
/// Number of instances of each service.
const PER_SERVICE: u64 = 10;
/// Number of instances on each node.
pub(crate) const PER_NODE: u64 = 100;
/// Time that a server gets to release memory after the instances are registered.
const SETTLE: Duration = Duration::from_secs(3);

pub(crate) async fn run(bench: &Bench<'_>, table: &mut Table) -> Result<(), String> {
    let (total, kind) = (bench.options.instances, bench.program.kind);
    let (services, nodes) = (total / PER_SERVICE, total / PER_NODE);
    let cluster = Cluster::start(bench.program, 1, &bench.dir.join("large")).await?;
    let target = cluster.target().await?;

    let (began, empty_kib, cpu) = (Instant::now(), cluster.resident_kib(), cluster.cpu());
    catalog::fill(&target, catalog::Size { services, instances: PER_SERVICE, nodes }).await?;
    let (took, cpu) = (began.elapsed(), cluster.cpu().saturating_sub(cpu));
    sleep(SETTLE).await;
    let filled = Figures {
        ops_s: Some(total as f64 / took.as_secs_f64()),
        cpu_us: Some(cpu.as_secs_f64() * 1e6 / total as f64),
        each_kib: Some(cluster.resident_kib().saturating_sub(empty_kib) as f64 / total as f64),
        ..Figures::default()
    };
    table.add(format!("bulk load, {total} instances"), kind, filled);

    let work = Work::Health { services };
    let what = format!("{} c{CLIENTS}, {total} instances", work.name());
    bench.measure(&cluster, &target, work, CLIENTS, &what, table).await?;

    let watchers = bench.options.watchers;
    let run = fanout::run(&cluster, Watched::Service, watchers).await?;
    let what = format!("{}, {total} instances", Watched::Service.name(watchers));
    table.add(what, kind, Figures::of(&run, None));
    cluster.stop();
    Ok(())
}
