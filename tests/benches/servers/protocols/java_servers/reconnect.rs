//! Measures how fast the clients of Nacos are registered again after all their connections broke.

use std::time::Duration;

use serde_json::json;
use support::nacos::NacosConnection;
use tokio::time::Instant;

use super::Comparison;
use super::nacos::session;
use crate::clients::nacos::{Fleet, FleetPlan, service_name};
use crate::load::{Run, until_ready};
use crate::programs::cluster::Cluster;

/// Number of services that each client registers.
const SERVICES_PER_CLIENT: u64 = 10;
/// Number of clients that register the same services.
const CLIENTS_PER_SERVICE: u64 = 100;

pub(super) async fn run(comparison: &mut Comparison<'_>) -> Result<(), String> {
    let clients = comparison.options.connections.next_multiple_of(CLIENTS_PER_SERVICE);
    let instances = clients * SERVICES_PER_CLIENT;

    let mut fleets = Vec::new();
    for server in comparison.servers {
        let address = server.nacos_grpc_address();
        let fleet = Fleet::start(FleetPlan::new(address, clients, instances, CLIENTS_PER_SERVICE))?;
        fleet.until_served().await?;
        fleets.push(fleet);
    }

    let muster = comparison.servers[0].kind();
    let run = async |server: &Cluster, _: Duration| {
        let fleet = &fleets[usize::from(server.kind() != muster)];
        fleet.take_events();
        let began = Instant::now();
        let cpu = server.cpu();

        fleet.break_connections().await;
        fleet.until_served().await?;
        wait_for_lists(server, fleet.plan().services()).await?;

        let mut latencies = fleet.take_events().latencies;
        latencies.sort_unstable();
        Ok(Run { took: began.elapsed(), latencies, cpu: server.cpu().saturating_sub(cpu) })
    };
    comparison.measure(&format!("{instances} instances register again"), run).await
}

/// Returns once each service lists all its instances.
async fn wait_for_lists(server: &Cluster, services: u64) -> Result<(), String> {
    let (connection, _stream) = session(server).await?;
    for service in 0..services {
        until_ready(async || check_list(&connection, service).await).await?;
    }
    Ok(())
}

async fn check_list(connection: &NacosConnection, service: u64) -> Result<(), String> {
    let name = service_name(service);
    let request = json!({"namespace": "public", "groupName": "DEFAULT_GROUP", "serviceName": name});
    let list = connection.ok("ServiceQueryRequest", &request).await?;

    match list["serviceInfo"]["hosts"].as_array().map_or(0, Vec::len) as u64 {
        CLIENTS_PER_SERVICE => Ok(()),
        count => Err(format!("{name} lists {count} of {CLIENTS_PER_SERVICE} instances")),
    }
}
