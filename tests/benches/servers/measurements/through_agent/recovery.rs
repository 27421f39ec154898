//! Undo, erasing, the timeline, drains and the reading of Consul's snapshots, over HTTP and with the command line.

use super::site::{Site, text};
use super::{catalog, keys};
use crate::Bench;
use crate::clients::client::asked;
use crate::clients::http::Http;
use crate::programs::cluster::Cluster;
use crate::programs::program::{Kind, Program};
use crate::table::Table;

pub(super) async fn undo(bench: &Bench<'_>, count: u64, table: &mut Table) -> Result<(), String> {
    let mut site = Site::start(bench, format!("agent, {count} keys"), table).await?;
    let (mut http, commands) = (site.connect().await?, site.command_line());
    keys::fill(&mut http, count).await?;

    // Returns the index of the deletion.
    let delete = async || {
        let said = commands.run("kv delete -recurse tree/").await?;
        let hint = said.split("muster undo ").nth(1).unwrap_or_default();
        let digits = hint.split(|it: char| !it.is_ascii_digit()).next().unwrap_or_default();
        digits.parse::<u64>().map_err(|_| format!("a deletion names no index: {said}"))
    };
    let request =
        async |index: u64| asked(&mut http, "PUT", &format!("/v1/undo/{index}"), b"").await;
    site.measure_prepared("undo of a deleted tree", &delete, request).await?;
    let command = async |index: u64| commands.run(&format!("undo -yes {index}")).await;
    site.measure_prepared("the same with the command", &delete, command).await?;

    site.reads(&["undo", "kv-history/tree/0/0"]).await?;
    site.stop();
    Ok(())
}

pub(super) async fn erasing(
    bench: &Bench<'_>,
    count: u64,
    table: &mut Table,
) -> Result<(), String> {
    let mut site = Site::start(bench, format!("agent, {count} keys"), table).await?;
    let mut http = site.connect().await?;
    let commands = site.command_line();
    let delete_tree = async |http: &mut Http| {
        keys::fill(http, count).await?;
        asked(http, "DELETE", "/v1/kv/tree/?recurse", b"").await
    };

    delete_tree(&mut http).await?;
    let one = asked(&mut http, "DELETE", "/v1/kv-history/tree/0/0", b"");
    site.measure_once("erasing a key", one).await?;
    let all = asked(&mut http, "DELETE", "/v1/kv-history/tree/?recurse", b"");
    site.measure_once("erasing a deleted tree", all).await?;

    delete_tree(&mut http).await?;
    site.measure_once("undo -erase of a deleted tree", commands.run("undo -erase -yes tree/"))
        .await?;
    site.stop();
    Ok(())
}

/// Copies a snapshot of Consul with this many keys, and a tenth as many instances. It needs a Consul.
pub(super) async fn consul_snapshot(
    bench: &Bench<'_>,
    count: u64,
    table: &mut Table,
) -> Result<(), String> {
    let programs = Program::all(bench.options);
    let Some(consul) = programs.iter().find(|it| it.kind == Kind::Consul) else { return Ok(()) };
    let source = Cluster::start(consul, 1, &bench.dir.join("source")).await?;
    let target = source.target().await?;
    let size = crate::catalog::Size { services: count / 100, instances: 10, nodes: count / 100 };
    crate::catalog::fill(&target, size).await?;

    let mut http = Http::open(&target).await.map_err(text)?;
    keys::fill(&mut http, count).await?;
    let snapshot = asked(&mut http, "GET", "/v1/snapshot", b"").await?;
    source.stop();

    let mut site = Site::start(bench, format!("agent, {count} keys"), table).await?;
    std::fs::write(site.dir.join("consul.snap"), snapshot).map_err(text)?;
    let commands = site.command_line();
    for line in ["migrate -from=consul.snap -dry-run", "migrate -from=consul.snap"] {
        site.measure_once(line, commands.run(line)).await?;
    }
    site.stop();
    Ok(())
}

pub(super) async fn timeline(
    bench: &Bench<'_>,
    count: u64,
    table: &mut Table,
) -> Result<(), String> {
    let mut site = Site::start(bench, format!("agent, {count} instances"), table).await?;
    catalog::fill(&site, count).await?;

    site.reads(&[
        "catalog/history",
        "catalog/history?service=svc-1",
        "catalog/history?node=node-5",
    ])
    .await?;
    site.commands(&["catalog history"]).await?;
    site.stop();
    Ok(())
}

pub(super) async fn drains(bench: &Bench<'_>, count: u64, table: &mut Table) -> Result<(), String> {
    let mut site = Site::start(bench, format!("agent, {count} instances"), table).await?;
    let (mut http, commands) = (site.connect().await?, site.command_line());
    catalog::fill(&site, count).await?;

    let at_agent = async |number: u64| {
        let path = format!("/v1/agent/maintenance?enable={}", number.is_multiple_of(2));
        asked(&mut http, "PUT", &path, b"").await
    };
    site.measure("begin or end the agent's maintenance", at_agent).await?;

    // `a0` has an agent, which confirms the change. The other nodes have none.
    for choice in ["-node=a0", "-node=node-5", "-service-name=svc-1"] {
        let drain = async |_| {
            commands.run(&format!("maint -enable {choice}")).await?;
            commands.run(&format!("maint -disable {choice}")).await
        };
        site.measure(&format!("maint -enable and -disable {choice}"), drain).await?;
    }

    commands.run("maint -enable -service-name=svc-1").await?;
    site.commands(&["maint -list"]).await?;
    site.stop();
    Ok(())
}
