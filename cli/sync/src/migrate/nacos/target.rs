//! The namespace that gets the copies, and the report about them.

use client::{ApiError, path};
use cmdline::{CommandResult, Failure, out};
use model::namespace::nacos::namespace_settings;
use model::{DEFAULT_NAMESPACE, Name};
use reqwest::Method;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value, json};

use super::client::{NAME, SourceNamespace};
use crate::migrate::cluster::ClusterClient;
use crate::migrate::inventory::SkippedItem;
use crate::migrate::plan::DifferenceKind;
use crate::migrate::source::MigrationMode;
use crate::migrate::write;

/// A namespace of Muster that gets the data of a namespace of Nacos.
pub(super) struct CopyTarget {
    pub(super) mode: MigrationMode,
    /// The id of the namespace in Nacos.
    pub(super) source_id: String,
    pub(super) namespace: Name,
    /// A client for the namespace. If that does not exist, `default` stands in for it in dry runs.
    pub(super) cluster: ClusterClient,
    exists: bool,
}

impl CopyTarget {
    /// Creates the namespace if the mode writes.
    pub(super) async fn open(
        muster: &ClusterClient,
        mode: MigrationMode,
        source: &SourceNamespace,
        name: &Name,
    ) -> Result<Self, Failure> {
        let cluster = muster.in_namespace(DEFAULT_NAMESPACE);
        let exists = &**name == DEFAULT_NAMESPACE
            || cluster.find::<Value>(&path("/v1/namespace", name), &[]).await?.is_some();
        let (source_id, namespace) = (source.id.clone(), Name::clone(name));
        let mut target = Self { mode, source_id, namespace, cluster, exists };
        if !exists && target.writes() {
            create_namespace(&target.cluster, source, name).await?;
            target.exists = true;
        }
        if target.exists {
            target.cluster = muster.in_namespace(name);
        }
        Ok(target)
    }

    pub(super) fn writes(&self) -> bool {
        matches!(self.mode, MigrationMode::Copy | MigrationMode::Follow)
    }

    /// Reads an object. Returns `None` if it or the namespace is missing.
    pub(super) async fn find<T: DeserializeOwned>(
        &self,
        path: &str,
    ) -> Result<Option<T>, ApiError> {
        if self.exists { self.cluster.find(path, &[]).await } else { Ok(None) }
    }
}

async fn create_namespace(
    muster: &ClusterClient,
    source: &SourceNamespace,
    name: &str,
) -> CommandResult {
    let settings = namespace_settings(&source.id, &source.title, &source.description);
    let settings = settings.unwrap_or_default();
    let meta = settings.meta.iter().map(|(key, value)| (key.to_string(), Value::from(&**value)));
    let body = json!({"Name": name, "Description": &*settings.description,
        "Meta": meta.collect::<Map<_, _>>()});
    muster.write(Method::PUT, "/v1/namespace", &body).await?;
    out::line(format!("Created the namespace {name}"));
    Ok(())
}

/// The result for the objects of one kind.
#[derive(Default)]
pub(super) struct CopyReport {
    /// Number of objects in Nacos.
    pub(super) total: usize,
    /// One line for each object that was written, or would be.
    pub(super) lines: Vec<String>,
    pub(super) omissions: Vec<SkippedItem>,
}

impl CopyReport {
    pub(super) fn add(&mut self, mode: MigrationMode, what: &str, difference: &DifferenceKind) {
        self.lines.push(match (mode, difference) {
            (MigrationMode::Compare, _) => difference.line_for(NAME, what),
            (_, DifferenceKind::OnlyInSource) => format!("create {what}"),
            (_, DifferenceKind::OnlyInTarget) => format!("delete {what}"),
            (_, DifferenceKind::Fields(_)) => format!("update {what}"),
        });
    }

    /// Returns whether a copy has succeeded, and records a refusal. Fails if Muster is unavailable.
    pub(super) fn accept(
        &mut self,
        what: String,
        result: Result<(), ApiError>,
    ) -> Result<bool, String> {
        let Some(why) = write::refusal(result).map_err(|error| error.to_string())? else {
            return Ok(true);
        };
        self.omissions.push(SkippedItem::error(what, why));
        Ok(false)
    }
}
