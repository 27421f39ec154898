//! The facts that a server reports about itself.

use std::collections::BTreeSet;
use std::time::Duration;

use model::Name;
use model::appconfig::limits::NAMESPACE_FILES_MAX;
use model::diagnosis::{DiskFacts, LimitUsage, ServerFacts};
use model::namespace::NAMESPACES_MAX;
use model::row::CaSettingsV1;
use model::text::duration::GoDuration;
use model::znode::SESSIONS_MAX;
use state::State;

use super::roots::ending_roots;
use crate::appconfig::missing_master_keys;
use crate::backups;
use crate::config::Config;
use crate::raft::free_bytes;

/// The setting under which a server reports the ids of its master keys, the newest last.
pub(super) const MASTER_KEYS_SETTING: &str = "appconfig.master_key_file";

/// Returns all facts except those that only a leader has. Blocks the thread.
pub(crate) fn own_facts(config: &Config, state: &State) -> ServerFacts {
    let mut agent = (config.agent_facts.0)();
    let now_ms = agent.now_ms;
    agent.settings.extend(settings(config).map(|(name, value)| (name.into(), value.into())));
    agent.limits.extend(limits(state).into_iter().filter(LimitUsage::is_high));
    let signs_for_agents = tls::current(&config.tls).issues_certificates();
    let first = state.connect().filter(|_| signs_for_agents);
    let services = state.service_ca_or_first(&CaSettingsV1::default());
    agent.expiring_certificates.extend(ending_roots(first.as_deref(), services.as_deref(), now_ms));
    let disk = config.data_dir.as_deref().map(|dir| match free_bytes(dir) {
        Ok(free) => Ok(DiskFacts { free, reserve: config.disk_reserve_bytes }),
        Err(error) => Err(error.to_string().into()),
    });
    let missing: BTreeSet<Name> = missing_master_keys(state, &config.master_keys).collect();
    ServerFacts {
        agent,
        disk,
        missing_master_keys: missing.into_iter().collect(),
        backups: config.snapshot_schedule.as_ref().map(|it| backups::facts(it, state, now_ms)),
        unhealthy_servers: Vec::new(),
    }
}

/// Returns the settings by which a request would have another result after a change of the leader.
fn settings(config: &Config) -> [(&'static str, String); 13] {
    let duration = |time: Duration| GoDuration::from_millis(rt::millis(time)).to_string();
    let acl = &config.acl;
    let intentions = acl.default_intention_allow.map(|it| if it { "allow" } else { "deny" });
    let interval = config.snapshot_schedule.as_ref().map(|it| duration(it.interval));
    [
        ("acl.enable_key_list_policy", acl.key_list_policy.to_string()),
        ("acl.enable_token_replication", acl.replicate_tokens.to_string()),
        (MASTER_KEYS_SETTING, config.master_keys.ids().join(" ")),
        ("audit.enabled", config.audit.is_some().to_string()),
        ("connect.enabled", config.connect.is_some().to_string()),
        ("default_intention_policy", intentions.unwrap_or_default().to_owned()),
        ("limits.kv_max_value_size", config.kv_value_bytes_max.to_string()),
        ("performance.raft_multiplier", config.raft_multiplier.to_string()),
        ("session_grace_period", duration(config.session_grace_period)),
        ("session_ttl_min", duration(config.session_ttl_min)),
        ("undo.enabled", config.undo.replicated.is_enabled.to_string()),
        ("undo.history_max_bytes", config.undo.replicated.history_bytes_max.to_string()),
        ("snapshot_schedule.interval", interval.unwrap_or_default()),
    ]
}

fn limits(state: &State) -> Vec<LimitUsage> {
    let usage = |limit: &str, namespace: &str, used: u64, max: u64| LimitUsage {
        limit: limit.into(),
        namespace: namespace.into(),
        used,
        max,
    };
    let mut all =
        vec![usage("namespaces", "", state.namespace_count() as u64, NAMESPACES_MAX as u64)];
    for name in state.namespaces() {
        let (files, znodes) = (state.appconfig(name).usage(), state.znodes(name).totals());
        all.extend([
            usage("appconfig-bytes", name, files.bytes, files.budget),
            usage("appconfig-files", name, files.files as u64, NAMESPACE_FILES_MAX as u64),
            usage("zookeeper-sessions", name, znodes.sessions, SESSIONS_MAX as u64),
        ]);
    }
    all
}
