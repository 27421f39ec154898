//! Copies the files of one namespace, with their descriptions and attributes.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use client::{ApiError, path};
use model::appconfig::has_cipher_prefix;
use model::appconfig::limits::TEXT_BYTES_MAX;
use model::row::{AppFileIdV1, AppFormatV1};
use reqwest::Method;
use serde_json::{Value, json};

use super::client::NacosClient;
use super::target::{CopyReport, CopyTarget};
use crate::fields::text;
use crate::migrate::inventory::SkippedItem;
use crate::migrate::plan::DifferenceKind;
use crate::migrate::source::MigrationMode;

/// The comment of a copy. It tells copies from the releases that were made in Muster.
const COMMENT: &str = "Copied from Nacos";

/// Copies files, once or repeatedly.
#[derive(Default)]
pub(super) struct FileCopier {
    /// The files that need no work until they change, each with a hash of its entry in Nacos's list.
    settled: BTreeMap<AppFileIdV1, u64>,
}

impl FileCopier {
    /// Compares the files that have changed since the last call, and writes them if the mode says so.
    pub(super) async fn run(
        &mut self,
        nacos: &NacosClient,
        target: &CopyTarget,
        report: &mut CopyReport,
    ) -> Result<(), String> {
        for listed in nacos.files(&target.source_id).await? {
            report.total += 1;
            let id = AppFileIdV1::new(text(&listed, "group"), text(&listed, "dataId"));
            let mut hasher = DefaultHasher::new();
            listed.to_string().hash(&mut hasher);
            if self.settled.get(&id) == Some(&hasher.finish()) {
                continue;
            }
            let what = format!("file {id} in {}", target.namespace);
            if let Err(why) = id.validate() {
                report.omissions.push(SkippedItem::error(what, why));
            } else if let Some(file) = nacos.file(&target.source_id, &id).await? {
                if [&listed, &file].iter().any(|it| !text(it, "encryptedDataKey").is_empty()) {
                    let why = "it is encrypted; publish it again with its client";
                    report.omissions.push(SkippedItem::error(what, why));
                    continue;
                }
                let result = copy(target, &id, &file, &what, report).await;
                if report.accept(what, result)? {
                    self.settled.insert(id, hasher.finish());
                }
            }
        }
        Ok(())
    }
}

async fn copy(
    target: &CopyTarget,
    id: &AppFileIdV1,
    file: &Value,
    what: &str,
    report: &mut CopyReport,
) -> Result<(), ApiError> {
    let mut entry = batch_entry(id, file);
    let history = path("/v1/appconfig/history", &id.path());
    let releases: Vec<Value> = target.find(&history).await?.unwrap_or_default();
    let current = releases.iter().find(|release| release["Kind"] != "grey");
    let difference = match current.filter(|current| current["Kind"] != "delete") {
        Some(current) => compare(target, id, &entry, current).await?,
        None => Some(DifferenceKind::OnlyInSource),
    };
    let Some(difference) = difference else { return Ok(()) };
    if target.mode == MigrationMode::Follow {
        // Programs that have moved publish and delete files in Muster, which must not be undone.
        let copy = releases.iter().find(|it| it["Kind"] == "import" && it["Comment"] == COMMENT);
        if current.map(|it| &it["Hash"]) != copy.map(|it| &it["Hash"]) {
            report.omissions.push(SkippedItem::note(what, "it was changed in Muster"));
            return Ok(());
        }
        entry["CAS"] = current.map_or(json!(0), |current| current["Release"].clone());
    }
    if target.mode != MigrationMode::Compare {
        let mut query = vec![("import", ""), ("force", ""), ("comment", COMMENT)];
        // Only the servers know their limits, and whether they can encrypt a file.
        query.extend((target.mode == MigrationMode::DryRun).then_some(("dry-run", "")));
        let body = json!({"Files": [entry]}).to_string().into_bytes();
        target.cluster.write_bytes(Method::PUT, "/v1/appconfig/batch", &query, body).await?;
    }
    report.add(target.mode, what, &difference);
    Ok(())
}

/// Compares the entry of a batch with the file in Muster, whose release is `current`.
async fn compare(
    target: &CopyTarget,
    id: &AppFileIdV1,
    entry: &Value,
    current: &Value,
) -> Result<Option<DifferenceKind>, ApiError> {
    let location = path("/v1/appconfig/file", &id.path());
    let content = target.cluster.find_bytes(&location, &[]).await?;
    let stored: Value = target.cluster.get(&location, &[("meta", "")]).await?;
    let lacks =
        |stored: &Value, field: &str| entry[field].is_string() && entry[field] != stored[field];
    let fields = [
        ("content", content.as_deref() != Some(text(entry, "Content").as_bytes())),
        ("description", lacks(&stored, "Description")),
        ("attributes", lacks(current, "AdapterData")),
    ];
    Ok(DifferenceKind::in_marked(&fields))
}

fn batch_entry(id: &AppFileIdV1, file: &Value) -> Value {
    // Nacos reports `text` if no type was chosen, and then the name says more.
    let format = AppFormatV1::parse(text(file, "type")).filter(|it| *it != AppFormatV1::Text);
    let description = file["desc"].as_str().filter(|it| (1..=TEXT_BYTES_MAX).contains(&it.len()));
    json!({"App": &*id.app, "Name": &*id.name, "Content": file["content"],
        "Format": format.map(AppFormatV1::as_str), "Description": description,
        "Secret": has_cipher_prefix(&id.name).then_some(true),
        "AdapterData": ::nacos::file_attributes(file)})
}
