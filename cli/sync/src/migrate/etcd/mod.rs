//! `migrate -from=etcd://…`: copies the keys of a running etcd cluster.

mod client;

use std::collections::BTreeMap;

use ::client::ApiError;
use ::client::batch::batches;
use ::client::kv::KvEntry;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use cmdline::flags::ParsedArgs;
use cmdline::progress::Progress;
use cmdline::{CommandResult, out};
use etcd::messages::KeyValue;
use model::range::KeyImport;
use reqwest::Method;
use serde_json::json;

use self::client::EtcdClient;
use super::cluster::ClusterClient;
use super::inventory::SkippedItem;
use super::plan::{DifferenceKind, keys};
use super::source::{MigrationMode, MigrationSource};
use super::{compare, copy};
use crate::address::{SourceAddress, about_source};

const NAME: &str = "etcd";
/// Most bytes of keys and values in a request, unless it has only one key.
const BATCH_BYTES: usize = 512 << 10;

pub(super) const SOURCE: MigrationSource = MigrationSource {
    scheme: NAME,
    port: 2379,
    run: |given, address, mode| Box::pin(run(given, address, mode)),
};

async fn run(given: &ParsedArgs, address: &SourceAddress, mode: MigrationMode) -> CommandResult {
    if mode == MigrationMode::Follow {
        return Err("-follow does not work with etcd://; run the command again instead".into());
    }
    let muster = ClusterClient::target(given).await?;
    let prefix = given.get("from-prefix").unwrap_or_default();
    let reading = async {
        let etcd = EtcdClient::connect(given, address).await?;
        Ok::<_, String>((etcd.keys(prefix).await?, etcd.token.is_some()))
    };
    let ((revision, mut source), has_users) =
        reading.await.map_err(|error| about_source(NAME, &error))?;
    let mut target = read_muster(&muster, prefix).await?;
    // Each copy gets a new `mod_revision`, so the order of the writes matters.
    source.sort_by_key(|key| key.mod_revision);
    let changes = source.iter().filter_map(|key| {
        let copy = target.remove(&key.key[..]);
        let found = difference(key, copy.as_ref()).filter(|_| key.lease == 0)?;
        let is_locked = copy.and_then(|it| it.session).is_some_and(|it| !it.is_empty());
        Some((key, found, is_locked))
    });
    if mode == MigrationMode::Compare {
        let mut lines: Vec<_> =
            changes.map(|(key, found, _)| found.line_for(NAME, &describe(&key.key))).collect();
        lines.extend(target.keys().map(|key| DifferenceKind::OnlyInTarget.line(&describe(key))));
        return compare::report(lines);
    }

    out::line(format!("Read etcd at revision {revision}"));
    let dry_run = mode == MigrationMode::DryRun;
    let (mut omissions, mut writes) = (lease_notes(&source), Vec::new());
    if has_users {
        let why = "etcd does not reveal passwords; create them again with etcdctl";
        omissions.push(SkippedItem::note("users and roles", why));
    }
    for (key, difference, is_locked) in changes {
        let what = describe(&key.key);
        if is_locked {
            omissions.push(SkippedItem::error(what, "a session in Muster holds it"));
        } else if KeyImport::validate_key(&key.key, &key.value).is_err() {
            omissions.push(SkippedItem::error(what, "a key can have 64 KiB, and a value 8 MiB"));
        } else {
            writes.push(key);
            if dry_run {
                let verb =
                    if difference == DifferenceKind::OnlyInSource { "create" } else { "update" };
                out::line(format!("{verb} {what}"));
            }
        }
    }
    if !dry_run {
        write(&muster, revision, &writes).await?;
    }
    copy::summary_for(NAME, "Keys", source.len(), writes.len(), dry_run);
    copy::verdict(copy::report(&omissions))
}

async fn read_muster(
    muster: &ClusterClient,
    prefix: &str,
) -> Result<BTreeMap<Vec<u8>, KvEntry>, ApiError> {
    let query = [("recurse", ""), ("exact-keys", "")];
    let listed: Option<Vec<KvEntry>> = muster.find("/v1/kv/", &query).await?;
    let named = listed.into_iter().flatten().map(|copy| {
        let exact = copy.key_base64.as_ref().and_then(|text| STANDARD.decode(text).ok());
        (exact.unwrap_or_else(|| copy.key.clone().into_bytes()), copy)
    });
    Ok(named.filter(|(key, _)| key.starts_with(prefix.as_bytes())).collect())
}

fn difference(source: &KeyValue, copy: Option<&KvEntry>) -> Option<DifferenceKind> {
    let Some(copy) = copy else { return Some(DifferenceKind::OnlyInSource) };
    let fields = [
        ("Flags", copy.flags != 0),
        ("Value", copy.value.as_deref().unwrap_or_default() != STANDARD.encode(&source.value)),
        ("CreateIndex", i64::try_from(copy.create_index) != Ok(source.create_revision)),
    ];
    DifferenceKind::in_marked(&fields)
}

/// Writes keys in their order. Even without any, Muster must learn etcd's revision.
async fn write(muster: &ClusterClient, revision: i64, keys: &[&KeyValue]) -> Result<(), ApiError> {
    let progress = Progress::count("Copying keys", keys.len() as u64);
    let mut all =
        batches(keys, KeyImport::KEYS_MAX, BATCH_BYTES, |it| (1, it.key.len() + it.value.len()));
    if all.is_empty() {
        all.push(&[]);
    }
    for batch in all {
        let entries = batch.iter().map(|key| {
            json!({
                "KeyBase64": STANDARD.encode(&key.key),
                "Value": STANDARD.encode(&key.value),
                "CreateIndex": key.create_revision,
                "Version": key.version,
            })
        });
        let body = json!({"Revision": revision, "Keys": entries.collect::<Vec<_>>()});
        muster.write(Method::PUT, "/v1/operator/keys", &body).await?;
        progress.add(batch.len() as u64);
    }
    Ok(())
}

/// A copy of a leased key would outlive its program, and could hold a lock for ever.
fn lease_notes(source: &[KeyValue]) -> Vec<SkippedItem> {
    let mut leases = BTreeMap::new();
    for key in source.iter().filter(|key| key.lease != 0) {
        leases.entry(key.lease).or_insert_with(|| (describe(&key.key), 0_usize)).1 += 1;
    }
    let notes = leases.into_iter().map(|(lease, (first, count))| {
        let what = match count - 1 {
            0 => format!("{first} of lease {lease:x}"),
            others => format!("{first} and {others} more of lease {lease:x}"),
        };
        SkippedItem::note(what, "its program must get a new lease and write again")
    });
    notes.collect()
}

fn describe(key: &[u8]) -> String {
    str::from_utf8(key)
        .map_or_else(|_| keys::describe(&key.escape_ascii().to_string()), keys::describe)
}
