//! Reads of namespaces.

use std::collections::BTreeMap;

use serde::Deserialize;

use super::read::{nullable, or_empty};
use super::{ApiClient, ApiResponse, Read};

/// A namespace with its settings.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
#[expect(missing_docs, reason = "the fields are those of the API")]
pub struct Namespace {
    pub name: String,
    #[serde(default)]
    pub description: String,
    #[serde(default, deserialize_with = "nullable")]
    pub meta: BTreeMap<String, String>,
    #[serde(default, deserialize_with = "nullable")]
    pub limits: BTreeMap<String, u64>,
    pub create_index: u64,
    pub modify_index: u64,
}

/// Returns the URL path of a namespace.
pub fn path(name: &str) -> String {
    super::path("/v1/namespace", name)
}

impl ApiClient {
    /// Reads the namespaces that the token can see.
    pub fn namespaces(&self) -> Read<'_, Vec<Namespace>> {
        self.typed("/v1/namespaces", or_empty)
    }

    /// Reads one namespace. A missing one is a refusal with the status 404.
    pub fn namespace_named(&self, name: &str) -> Read<'_, Namespace> {
        self.typed(&path(name), ApiResponse::json)
    }
}
