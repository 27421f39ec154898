//! The command `sync status`.

use client::{ApiClient, ApiResult};
use cmdline::flags::ParsedArgs;
use cmdline::{Command, CommandResult, FORMAT, Failure, no_arguments, out, wants_json};
use model::text::date::parse_rfc3339;
use model::text::duration::GoDuration;
use reqwest::StatusCode;
use rt::Clock;
use serde_json::json;

use super::lock;
use super::status_record::{StatusRecord, SyncState, SyncStatus};
use super::status_service::{self, StatusInstance};

pub(crate) const COMMAND: Command = Command {
    name: "sync status",
    summary: "Shows the state of all syncs, and the age of their last success.
With -namespace, it also shows the syncs that the team of this namespace runs with its own tokens.

The exit code is 2 if a sync fails or has stopped.",
    arguments: "",
    flags: || vec![FORMAT],
    client: true,
    run,
};

fn run(given: &ParsedArgs) -> CommandResult {
    no_arguments(given)?;
    let is_json = wants_json(given)?;
    let syncs = client::run(async {
        let mut muster = ApiClient::new(given).await?;
        muster.name_missing_namespace();
        muster.pin_namespace().await?;
        let mut home = muster.clone();
        home.enter_namespace(model::DEFAULT_NAMESPACE);
        let mut syncs = read(&home, status_service::instances(&home).await?).await?;
        if muster.pinned_namespace().is_some() {
            syncs.extend(read(&muster, Vec::new()).await?);
        }
        syncs.sort_by(|a, b| a.name.cmp(&b.name));
        Ok::<_, String>(syncs)
    })?;
    match (is_json, syncs.is_empty()) {
        (true, _) => out::value(&json!(syncs)),
        (false, true) => out::line("No syncs"),
        (false, false) => print(&syncs),
    }
    let is_failure =
        |sync: &SyncStatus| matches!(sync.state, SyncState::Failing | SyncState::Stopped);
    if syncs.iter().any(is_failure) { Err(Failure::Code(2)) } else { Ok(()) }
}

/// Returns the syncs whose status is in one namespace. For a token that may not read their records,
/// the instances alone describe them.
async fn read(home: &ApiClient, mut instances: Vec<StatusInstance>) -> ApiResult<Vec<SyncStatus>> {
    let records = match StatusRecord::read_all(home).await {
        Err(error) if error.is_refusal(StatusCode::FORBIDDEN) => Vec::new(),
        records => records?,
    };
    let mut syncs = Vec::new();
    for record in records {
        let name = &record.status.name;
        let own: Vec<_> = instances.extract_if(.., |it| it.status().name == *name).collect();
        let holder = lock::holder(home, name).await?;
        syncs.push(combine(record, holder.as_deref(), &own));
    }
    syncs.extend(instances.iter().map(StatusInstance::status));
    Ok(syncs)
}

/// Returns the state of a sync. `holder` is the session that has its lock.
fn combine(record: StatusRecord, holder: Option<&str>, instances: &[StatusInstance]) -> SyncStatus {
    let of_holder = instances.iter().find(|it| Some(it.session()) == holder).map(|it| it.status());
    let times = instances.iter().map(|instance| instance.status().last_success);
    let last_success = times.max().flatten().max(record.status.last_success.clone());
    let is_of_holder = holder == Some(&record.session);
    let status = match of_holder {
        Some(status) if status.state == SyncState::Stopped || !is_of_holder => status,
        _ if is_of_holder => record.status,
        _ => record.status.stopped(),
    };
    SyncStatus { last_success, ..status }
}

fn print(syncs: &[SyncStatus]) {
    let mut rows = Vec::new();
    let mut lines = vec![String::new()];
    for sync in syncs {
        let SyncStatus { name, kind, address, node, state, summary, details, .. } = sync;
        let cells = [name, kind, address, node, state.name(), &age_of_success(sync)];
        rows.push(cells.map(str::to_owned).to_vec());
        lines.extend([summary].into_iter().chain(details).map(|line| format!("{name}: {line}")));
    }
    out::print_table(&["Name", "Kind", "Address", "Node", "State", "Last success"], rows);
    out::lines(lines);
}

fn age_of_success(sync: &SyncStatus) -> String {
    let time = sync.last_success.as_deref().and_then(parse_rfc3339);
    match (sync.state, time.and_then(|ms| u64::try_from(ms).ok())) {
        // The time of a working sync is stored only every few minutes.
        (SyncState::Ok | SyncState::Incomplete, _) => "now".to_owned(),
        (_, None) => "never".to_owned(),
        (_, Some(ms)) => {
            let seconds = Clock::system().wall_ms().saturating_sub(ms) / 1_000;
            format!("{} ago", GoDuration::from_millis(seconds * 1_000))
        }
    }
}
