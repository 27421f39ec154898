//! Measures the memory of a usual application of Nacos: a connection, an instance and five subscriptions.

use std::time::Duration;

use tokio::time::sleep;

use crate::Bench;
use crate::clients::nacos::{Fleet, FleetPlan, JAVA_REDO_INTERVAL};
use crate::measurements::avalanche::{SERVICE_SIZE, SUBSCRIPTIONS};
use crate::programs::cluster::{Cluster, Extra};
use crate::programs::program::Kind;
use crate::table::{Figures, Table};

/// Time that a server gets to release memory. Muster does that every 10 s.
const SETTLE: Duration = Duration::from_secs(22);

/// Number of applications that connect at once. Not every server could answer all of them in time.
const WAVE: u64 = 500;

/// Measures a new server for each number of applications.
pub(crate) async fn run(bench: &Bench<'_>, table: &mut Table) -> Result<(), String> {
    let kind = bench.program.kind;
    for &count in &bench.options.applications {
        let extra = Extra { protocol: Some("nacos"), ..Extra::default() };
        let dir = bench.dir.join("applications");
        let server = Cluster::start_with(bench.program, 1, &dir, extra).await?;

        // The first applications also make the server load its code.
        let first = connect(&server, 0, SERVICE_SIZE).await?;
        let before_kib = server.resident_kib();
        let connections = count.next_multiple_of(SERVICE_SIZE);
        let others = connect(&server, SERVICE_SIZE, connections).await?;

        let added_kib = server.resident_kib().saturating_sub(before_kib);
        let each_kib = Some(added_kib as f64 / connections as f64);
        let what = format!("{count} applications of Nacos with {SUBSCRIPTIONS} subscriptions each");
        table.add(what, kind, Figures { each_kib, ..Figures::default() });
        if kind == Kind::Muster {
            let mib = async |name| server.metric(0, name).await.map(|bytes| bytes as u64 >> 20);
            let resident = mib("process_resident_memory_bytes").await?;
            let explained = mib("muster_memory_bytes").await?;
            println!(
                "{count} applications: {resident} MiB are resident, and the holders have {explained}"
            );
        }

        drop((first, others));
        server.stop();
    }
    Ok(())
}

/// Starts this many applications, and waits until the server is at rest.
async fn connect(server: &Cluster, first_instance: u64, count: u64) -> Result<Vec<Fleet>, String> {
    let mut fleets = Vec::new();
    for started in (0..count).step_by(WAVE as usize) {
        let size = WAVE.min(count - started);
        let fleet = Fleet::start(FleetPlan {
            first_instance: first_instance + started,
            subscriptions: SUBSCRIPTIONS,
            redo_interval: JAVA_REDO_INTERVAL,
            ..FleetPlan::new(server.nacos_grpc_address(), size, size, SERVICE_SIZE)
        })?;
        fleet.until_served().await?;
        fleets.push(fleet);
    }

    sleep(SETTLE).await;
    for fleet in &fleets {
        fleet.until_served().await?;
    }
    Ok(fleets)
}
