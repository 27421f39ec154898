//! `telemetry`: names of the metrics, and the systems that they are sent to.

use agent::telemetry::push::{Destination, Protocol};
use agent::telemetry::{MetricNaming, PrefixFilter};
use model::text::network::{HostPort, without_brackets};

use super::host_name;
use crate::config::tree::SettingsTree;

/// Default port of all systems that get the metrics.
const PORT: u16 = 8125;

/// Reads the settings for the names of metrics. A reload can change these settings.
pub(super) fn naming(tree: &SettingsTree, warnings: &mut Vec<String>) -> MetricNaming {
    let default = tree.bool("telemetry.filter_default").unwrap_or(true);
    let rules = tree.texts("telemetry.prefix_filter");
    let (filter, wrong) = PrefixFilter::parse(&rules, default);
    warnings.extend(wrong);
    MetricNaming {
        prefix: tree.filled("telemetry.metrics_prefix").unwrap_or("consul").to_owned(),
        host: (!tree.is_on("telemetry.disable_hostname")).then(host_name),
        filter,
    }
}

/// Reads the systems that get the metrics.
pub(super) fn destinations(tree: &SettingsTree) -> Result<Vec<Destination>, String> {
    let tags = tree.texts("telemetry.dogstatsd_tags");
    let mut found = Vec::new();
    for (key, protocol) in [
        ("telemetry.statsd_address", Protocol::Statsd),
        ("telemetry.statsite_address", Protocol::Statsite),
        ("telemetry.dogstatsd_addr", Protocol::Dogstatsd(tags)),
    ] {
        if let Some(text) = tree.filled(key) {
            let is_socket = matches!(protocol, Protocol::Dogstatsd(_))
                && text.strip_prefix("unix://").is_some_and(|path| !path.is_empty());
            if is_socket {
                rt::os::check_unix_sockets().map_err(|why| format!("{key} \"{text}\": {why}"))?;
            }
            let address = if is_socket { Some(text.to_owned()) } else { address(text) };
            let address = address.ok_or_else(|| {
                format!("{key} \"{text}\" is not an address such as 127.0.0.1:{PORT}")
            })?;
            found.push(Destination { protocol, address });
        }
    }
    Ok(found)
}

/// Checks an address, and adds the default port if it has none.
fn address(text: &str) -> Option<String> {
    if text.contains(['/', ' ']) {
        return None;
    }

    // An IPv6 address without brackets has no port.
    let parts = HostPort::split(text).filter(|it| !it.lacks_brackets);
    let port = parts.map_or(Some(PORT), |it| it.valid_port())?;
    Some(match parts.map_or(without_brackets(text), |it| it.host) {
        "" => format!("127.0.0.1:{port}"),
        host if host.contains(':') => format!("[{host}]:{port}"),
        host => format!("{host}:{port}"),
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn addresses_get_the_default_port() {
        for (text, wanted) in [
            ("127.0.0.1:9", Some("127.0.0.1:9")),
            ("statsd", Some("statsd:8125")),
            (":8126", Some("127.0.0.1:8126")),
            ("[::1]:9", Some("[::1]:9")),
            ("[::1]", Some("[::1]:8125")),
            ("::1", Some("[::1]:8125")),
            ("a:b", None),
            ("a:0", None),
            ("a:70000", None),
            ("unix:///var/run/datadog", None),
        ] {
            assert_eq!(address(text).as_deref(), wanted, "{text}");
        }
    }

    #[test]
    fn settings_are_those_of_consul() {
        let (mut tree, mut warnings) = (SettingsTree::default(), Vec::new());
        let text = json!({"telemetry": {"statsd_address": "a:1", "dogstatsd_addr": "b:2",
            "dogstatsd_tags": ["x:y"], "metrics_prefix": "p", "disable_hostname": true,
            "filter_default": false, "prefix_filter": ["+p.raft", "oops"]}});
        tree.merge_object("a.json", &text).expect("known settings");
        let found = destinations(&tree).expect("valid");
        let wanted = [(Protocol::Statsd, "a:1"), (Protocol::Dogstatsd(vec!["x:y".into()]), "b:2")];
        let wanted =
            wanted.map(|(protocol, address)| Destination { protocol, address: address.to_owned() });
        assert_eq!(found, wanted);
        let naming = naming(&tree, &mut warnings);
        assert_eq!((naming.prefix.as_str(), naming.host), ("p", None));
        let filter = PrefixFilter::parse(&["+p.raft".to_owned()], false).0;
        assert_eq!(naming.filter, filter);
        assert_eq!(warnings.len(), 1, "{warnings:?}");
    }
}
