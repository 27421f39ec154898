//! Measures reads of files through the adapter for Spring Cloud Config, next to reads of keys.

use crate::clients::client::asked;
use crate::clients::target::Target;
use crate::load::Work;
use crate::measurements::appconfig::{self, FEW_FILES, READ_BYTES};
use crate::programs::cluster::Extra;
use crate::table::Table;
use crate::{Bench, USUAL};

pub(super) const HEADERS: &str = "Accept: application/vnd.spring-cloud.config-server.v2+json\r\n";

/// Returns the name of an application. Each has one file.
pub(crate) fn application(number: u64) -> String {
    format!("spring{}", number % FEW_FILES)
}

pub(crate) async fn run(bench: &Bench<'_>, table: &mut Table) -> Result<(), String> {
    let extra = Extra { protocol: Some("spring_config"), ..Extra::default() };
    let (cluster, target) = appconfig::start_with(bench, 1, "spring", extra).await?;
    let mut http = appconfig::connect(&target).await?;
    for number in 0..FEW_FILES {
        let (app, content) = (application(number), appconfig::content(number, 0, READ_BYTES));
        for path in
            [format!("kv/{}", appconfig::key(number)), format!("appconfig/file/{app}/{app}.yml")]
        {
            asked(&mut http, "PUT", &format!("/v1/{path}"), content.as_bytes()).await?;
        }
    }
    let spring =
        Target { address: cluster.protocol_address().await?, headers: HEADERS, ..target.clone() };
    // The first request for an application fills the caches, which is not what is compared.
    let mut http = appconfig::connect(&spring).await?;
    for number in 0..FEW_FILES {
        asked(&mut http, "GET", &format!("/{}/dev", application(number)), b"").await?;
    }
    let key_read = format!("{} before Spring c{USUAL}, 1 server", Work::GetLarge.name());
    let file_read = format!("{} of 4 KiB c{USUAL}, 1 server", Work::GetEnvironment.name());
    bench.measure(&cluster, &target, Work::GetLarge, USUAL, &key_read, table).await?;
    bench.measure(&cluster, &spring, Work::GetEnvironment, USUAL, &file_read, table).await?;
    table.compare(&file_read, &key_read);
    cluster.stop();
    Ok(())
}
