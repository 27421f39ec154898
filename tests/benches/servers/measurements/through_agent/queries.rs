//! Prepared queries and DNS, for a service with many instances.

use serde_json::json;
use tokio::net::{TcpStream, UdpSocket};
use tokio::task::JoinSet;

use super::site::{Site, dns_address, send, text};
use crate::Bench;
use crate::catalog::{self, Size};
use crate::clients::client::asked;
use crate::measurements::dns::{Resolver, TYPE_A, TYPE_PTR, TYPE_SRV, addresses_over_tcp};
use crate::programs::agents;
use crate::table::Table;

pub(super) async fn run(bench: &Bench<'_>, count: u64, table: &mut Table) -> Result<(), String> {
    let recursor = UdpSocket::bind("127.0.0.1:0").await.map_err(text)?;
    let own = json!({"recursors": [recursor.local_addr().map_err(text)?]});
    let mut answering = JoinSet::new();
    answering.spawn(answer_without_records(recursor));

    let label = format!("agent, service of {count}");
    let mut site = Site::start_with(bench, label, 1, &json!({}), &own, table).await?;
    let size = Size { services: 1, instances: count, nodes: count };
    catalog::fill(&site.servers.target().await?, size).await?;

    prepared_queries(&mut site).await?;
    dns(&mut site).await?;
    site.label = format!("agent, {count} templates");
    templates(&mut site, count).await?;
    site.stop();
    Ok(())
}

async fn prepared_queries(site: &mut Site<'_>) -> Result<(), String> {
    let mut http = site.connect().await?;
    for (name, service) in [
        ("plain", json!({"Service": "svc-0"})),
        ("near", json!({"Service": "svc-0", "Near": "_agent"})),
        ("tags", json!({"Service": "svc-0", "Tags": ["v1", "!v2"]})),
        ("failover", json!({"Service": "svc-0", "Failover": {"NearestN": 2}})),
    ] {
        send(&mut http, "POST", "/v1/query", &json!({"Name": name, "Service": service})).await?;
        site.reads(&[&format!("query/{name}/execute")]).await?;
    }
    site.reads(&["query/plain/execute?cached"]).await
}

async fn dns(site: &mut Site<'_>) -> Result<(), String> {
    let mut resolver = Resolver::connect(dns_address()).await.map_err(text)?;
    let names = [
        ("query", "near.query.consul", TYPE_A),
        ("tag", "v1.svc-0.service.consul", TYPE_A),
        ("SRV", "svc-0.service.consul", TYPE_SRV),
        ("PTR", "1.0.77.127.in-addr.arpa", TYPE_PTR),
    ];
    for (what, name, record_type) in names {
        let labels: Vec<&str> = name.split('.').collect();
        let ask = async |_| match resolver.ask(&labels, record_type).await? {
            0 => Err(format!("{name} has no records")),
            _ => Ok(()),
        };
        site.measure(&format!("DNS {what}"), ask).await?;
    }

    let ask =
        async |number: u64| resolver.ask(&[&format!("n{number}"), "bench", "test"], TYPE_A).await;
    site.measure("DNS recursor", ask).await?;

    // Servers end a connection after some queries, so each query gets its own.
    let over_tcp = async |_| {
        let mut socket = TcpStream::connect(dns_address()).await.map_err(text)?;
        addresses_over_tcp(&mut socket, "svc-0").await.map_err(text)
    };
    site.measure("DNS over TCP", over_tcp).await
}

/// Executes templates in turn, each with its own regular expression.
async fn templates(site: &mut Site<'_>, count: u64) -> Result<(), String> {
    let mut http = site.connect().await?;
    for number in 0..count {
        let template = json!({"Type": "name_prefix_match", "Regexp": format!("^t{number}-(.+)$")});
        let query = json!({
            "Name": format!("t{number}-"),
            "Template": template,
            "Service": {"Service": "${match(1)}"},
        });
        send(&mut http, "POST", "/v1/query", &query).await?;
    }

    let execute = async |number: u64| {
        let path = format!("/v1/query/t{}-{}/execute", number % count, agents::SERVICE);
        asked(&mut http, "GET", &path, b"").await
    };
    site.measure("query templates in turn", execute).await
}

/// Sends each query back as its own response.
async fn answer_without_records(socket: UdpSocket) {
    let mut packet = [0; 512];
    while let Ok((length, from)) = socket.recv_from(&mut packet).await {
        // The bits "response" and "recursion available" (RFC 1035 §4.1.1).
        packet[2] |= 0x80;
        packet[3] |= 0x80;
        // The benchmark reports a lost response.
        let _ = socket.send_to(&packet[..length], from).await;
    }
}
