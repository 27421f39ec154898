//! Settings for access to the HTTP API: who may use it, for what, and how many connections it
//! accepts.

use agent::OpenFileLimits;
use agent::config::HttpAccess;
use listener::{HostRule, SocketFile};
use rt::net::SourceFilter;
use rt::os::{self, AccountKind};

use super::MachineFacts;
use crate::config::tree::SettingsTree;

/// Reads the settings that control access to HTTP. `domains` are the cluster's DNS domains.
pub(super) fn read(
    tree: &SettingsTree,
    machine: &MachineFacts,
    domains: [&str; 2],
    sources: SourceFilter,
) -> Result<HttpAccess, String> {
    Ok(HttpAccess {
        block_endpoints: tree.words("http_config.block_endpoints"),
        allow_write_from: tree.networks("http_config.allow_write_http_from")?,
        trusted_proxies: tree.networks("http_config.trusted_proxies")?,
        sources,
        hosts: host_rule(tree, &machine.host_name, domains)?,
        socket: SocketFile {
            user: id(tree, "unix_sockets.user", AccountKind::User)?,
            group: id(tree, "unix_sockets.group", AccountKind::Group)?,
            mode: mode(tree)?,
        },
        connections_max: OpenFileLimits::of(machine.open_files).http,
    })
}

fn host_rule(tree: &SettingsTree, host_name: &str, domains: [&str; 2]) -> Result<HostRule, String> {
    const SETTING: &str = "http_config.allowed_hosts";

    let mut rule = HostRule::default();
    for pattern in tree.words(SETTING) {
        rule.allow(&pattern).map_err(|advice| format!("{SETTING} \"{pattern}\": {advice}"))?;
    }

    // No request can name an empty domain, or a machine whose name is not valid.
    _ = rule.allow(host_name);
    for domain in domains {
        _ = rule.allow(&format!("*.{domain}"));
    }
    Ok(rule)
}

/// Returns the id of a user or group, given by name or number.
fn id(tree: &SettingsTree, setting: &str, kind: AccountKind) -> Result<Option<u32>, String> {
    let Some(text) = tree.filled(setting) else { return Ok(None) };
    let found = os::check_unix_sockets().and_then(|()| os::account_id(kind, text));
    let found = found.map_err(|error| format!("{setting}: {error}"))?;
    found
        .map(Some)
        .ok_or_else(|| format!("{setting} \"{text}\" is neither a known name nor a number"))
}

fn mode(tree: &SettingsTree) -> Result<Option<u32>, String> {
    const SETTING: &str = "unix_sockets.mode";
    let Some(text) = tree.filled(SETTING) else { return Ok(None) };
    u32::from_str_radix(text, 8)
        .ok()
        .filter(|mode| *mode <= 0o777)
        .map(Some)
        .ok_or_else(|| format!("{SETTING} \"{text}\" must be permissions in octal, such as 0770"))
}

#[cfg(test)]
mod tests {
    use rustix::process::{Resource, getrlimit};

    use super::*;

    #[test]
    fn accounts_are_given_by_name_or_number() {
        for (name, id) in [("root", Some(0)), ("4711", Some(4_711)), ("no such name", None)] {
            assert_eq!(os::account_id(AccountKind::User, name).expect("supported"), id);
        }
        assert_eq!(os::account_id(AccountKind::Group, "a\0b").expect("supported"), None);
    }

    #[test]
    fn the_limit_of_open_files_is_raised_to_what_is_allowed() {
        let limit = rt::raise_open_files();
        let now = getrlimit(Resource::Nofile);
        assert_eq!(now.current, now.maximum);
        assert!(limit >= 16);
    }
}
