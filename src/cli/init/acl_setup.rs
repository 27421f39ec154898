//! The file with the policies and tokens that `init -finish` creates.

use std::net::SocketAddr;
use std::path::Path;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::console::input;

/// The objects to create, as bodies of requests to the HTTP API.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct AclSetup {
    /// HTTPS addresses of the servers of the primary datacenter.
    pub(super) servers: Vec<SocketAddr>,
    pub(super) policies: Vec<Value>,
    pub(super) tokens: Vec<Value>,
}

impl AclSetup {
    /// Reads the file. `flag` is the option that has named its directory.
    pub(super) fn read(path: &Path, flag: &str) -> Result<Self, String> {
        let shown = path.display();
        let bytes = input::file(path, input::BYTES_MAX).map_err(|error| {
            format!("cannot read {shown}: {error}; name the directory that init wrote with -{flag}")
        })?;
        // The text of the cause can contain a secret.
        serde_json::from_slice(&bytes)
            .map_err(|error| format!("{shown} is damaged in line {}", error.line()))
    }
}
