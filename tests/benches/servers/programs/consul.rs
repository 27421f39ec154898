//! The settings with which each release of Consul is fastest, among those that users ordinarily choose.

use std::path::Path;
use std::process::{Command, Stdio};

use serde_json::{Value, json};

/// The major and minor number of a release of Consul.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ConsulRelease(u32, u32);

impl ConsulRelease {
    /// Asks a program for its release.
    pub(crate) fn of(program: &Path) -> Option<Self> {
        let mut command = Command::new(program);
        command.arg("version").env("CHECKPOINT_DISABLE", "1").stdin(Stdio::null());
        Self::parse(&String::from_utf8_lossy(&command.output().ok()?.stdout))
    }

    fn parse(output: &str) -> Option<Self> {
        let mut numbers = output.strip_prefix("Consul v")?.split('.').map(str::parse);
        Some(Self(numbers.next()?.ok()?, numbers.next()?.ok()?))
    }

    /// Adds to the settings of an agent. Streaming is on by default in all releases that have it.
    pub(crate) fn tune(self, settings: &mut Value) {
        if settings.get("dns_config").is_none() {
            settings["dns_config"] = json!({"use_cache": true});
        }
        if self >= Self(1, 14) {
            // All servers would listen on port 8503, and the service mesh has become the default.
            settings["ports"]["grpc_tls"] = json!(-1);
            settings["peering"] = json!({"enabled": false});
            if settings.get("connect").is_none() {
                settings["connect"] = json!({"enabled": false});
            }
        }
        if self >= Self(1, 15) && settings["server"] == true {
            settings["raft_logstore"] = json!({"backend": "wal"});
        }
    }
}
