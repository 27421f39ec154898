//! The protocol adapters: `ports.NAME`, `addresses.NAME` and the block `NAME` of each.

use std::collections::BTreeMap;
use std::net::IpAddr;

use adapter::{Adapter, AdapterSettings, EnabledAdapter, ListenerSettings, SettingKind};
use model::text::duration::GoDuration;
use model::{DEFAULT_NAMESPACE, Name};
use serde_json::Value;

use super::{addresses, ports};
use crate::config::interface::InterfaceAddress;
use crate::config::keys::SettingType;
use crate::config::shortened;
use crate::config::tree::SettingsTree;
use crate::config::value::typed;
use crate::protocols::ADAPTERS;

/// Maximum number of entries in `listeners`: one for each namespace.
const LISTENERS_MAX: usize = model::namespace::NAMESPACES_MAX;

/// The keys of an entry in `listeners` that all adapters have.
const LISTENER_KEYS: [(&str, SettingType); 4] = [
    ("port", SettingType::Int),
    ("namespace", SettingType::Text),
    ("token", SettingType::Text),
    ("tls", SettingType::Bool),
];

/// A listener as the settings describe it, without its addresses.
struct ConfiguredListener {
    /// The name of the setting with its port.
    port_setting: String,
    listener: ListenerSettings,
    /// The adapter's own settings that it replaces.
    switches: BTreeMap<&'static str, Value>,
}

/// Reads the listeners of all adapters.
pub(super) fn read(
    tree: &SettingsTree,
    interfaces: &[InterfaceAddress],
    warnings: &mut Vec<String>,
) -> Result<Vec<EnabledAdapter>, String> {
    let mut enabled = Vec::new();
    for &adapter in ADAPTERS {
        let name = adapter.protocol().name();
        let settings = own_settings(tree, adapter)?;
        let listeners = listeners(tree, adapter)?;
        if listeners.is_empty() {
            let is_set = |key| tree.value(&format!("{name}.{key}")).is_some();
            let has_block =
                !settings.0.is_empty() || ["namespace", "token", "tls"].into_iter().any(is_set);
            if has_block && tree.int(&format!("ports.{name}")).is_none() {
                warnings.push(format!("the block {name} has no effect without ports.{name}"));
            }
            continue;
        }
        let addresses = ip_addresses(tree, name, interfaces)?;
        for ConfiguredListener { port_setting, listener, switches } in listeners {
            let port = listener.port;
            if let Some(far) =
                adapter.extra_ports().iter().find(|it| it.checked_add(port).is_none())
            {
                return Err(format!(
                    "{port_setting}: {port} is too high, because clients also use this port + {far}"
                ));
            }
            let listener = ListenerSettings { addresses: addresses.clone(), ..listener };
            let mut settings = settings.clone();
            settings.0.extend(switches);
            enabled.push(EnabledAdapter { adapter, settings, listener, port_setting });
        }
    }
    Ok(enabled)
}

/// Gives the adapters their share of the agent's connections and its certificate for HTTPS. Returns
/// the maximum number of their connections.
pub(super) fn share_with(
    tree: &SettingsTree,
    enabled: &[EnabledAdapter],
    rpc_tls: &tls::RpcTls,
    agent: &mut agent::Config,
    warnings: &mut Vec<String>,
) -> Result<usize, String> {
    for one in enabled {
        let name = one.adapter.protocol().name();
        if !agent.adapters.contains(&name) {
            agent.adapters.push(name);
        }
        agent.adapter_ports.push(agent::config::AdapterPort {
            protocol: name,
            address: one.listener.address(agent.advertise),
            has_all_addresses: one.listener.addresses.iter().any(IpAddr::is_unspecified),
            namespace: Name::clone(&one.listener.namespace),
            tls: one.listener.tls,
            serves_teams: one.settings.bool(adapter::TEAM_NAMESPACES.name) == Some(true),
        });
        if one.listener.tls && agent.reloadable.https.is_none() {
            agent.reloadable.https = super::tls::load_https(tree, rpc_tls, warnings)?;
            if agent.reloadable.https.is_none() {
                return Err(format!(
                    "{name}.tls needs a certificate: set cert_file and key_file in tls.https or \
                     tls.defaults"
                ));
            }
        }
        let open = one.sockets().into_iter().find(|it| !it.ip().to_canonical().is_loopback());
        if let Some(address) = open.filter(|_| !agent.acl.enabled) {
            warnings.push(format!(
                "ACLs are off: anyone who can reach {address} can use it as a client of {}; see \
                 acl.enabled",
                one.adapter.title()
            ));
        }
    }
    let share = if enabled.is_empty() { 0 } else { agent.http_access.connections_max / 2 };
    agent.http_access.connections_max -= share;
    Ok(share)
}

/// Reads and checks the settings that an adapter declares.
fn own_settings(tree: &SettingsTree, adapter: &dyn Adapter) -> Result<AdapterSettings, String> {
    let mut settings = AdapterSettings::default();
    for setting in adapter.settings() {
        let path = format!("{}.{}", adapter.protocol().name(), setting.name);
        let Some(value) = tree.value(&path) else { continue };
        match setting.kind {
            SettingKind::Number(least, most)
                if value.as_u64().is_none_or(|number| !(least..=most).contains(&number)) =>
            {
                return Err(format!("{path} {value} must be between {least} and {most}"));
            }
            SettingKind::Duration(least, most)
                if tree.duration(&path).is_none_or(|time| !(least..=most).contains(&time)) =>
            {
                let [least, most] = [least, most].map(|it| GoDuration::from_millis(rt::millis(it)));
                return Err(format!("{path} {value} must be between {least} and {most}"));
            }
            _ => settings.0.insert(setting.name, value.clone()),
        };
    }
    adapter.check(&settings)?;
    Ok(settings)
}

fn listeners(
    tree: &SettingsTree,
    adapter: &dyn Adapter,
) -> Result<Vec<ConfiguredListener>, String> {
    let name = adapter.protocol().name();
    let setting = format!("{name}.namespace");
    let block = ListenerSettings {
        addresses: Vec::new(),
        port: 0,
        namespace: namespace(&setting, tree.filled(&setting).unwrap_or(DEFAULT_NAMESPACE))?,
        token: tree.text(&format!("{name}.token")).unwrap_or_default().into(),
        tls: tree.is_on(&format!("{name}.tls")),
    };
    let mut all = Vec::new();
    let setting = format!("ports.{name}");
    if let Some(port) = ports::optional(tree, &setting, -1)? {
        let listener = ListenerSettings { port, ..block.clone() };
        all.push(ConfiguredListener { port_setting: setting, listener, switches: BTreeMap::new() });
    }
    let setting = format!("{name}.listeners");
    let entries = tree.value(&setting).and_then(Value::as_array).map_or(&[][..], Vec::as_slice);
    if entries.len() > LISTENERS_MAX {
        return Err(format!("{setting} may have at most {LISTENERS_MAX} entries"));
    }
    for (i, entry) in entries.iter().enumerate() {
        let place = format!("{setting}[{i}]");
        all.push(further_listener(&place, entry, &block, adapter.listener_switches())?);
    }
    Ok(all)
}

/// Reads an entry of `listeners`. It inherits the keys that it lacks from the adapter's block.
fn further_listener(
    place: &str,
    entry: &Value,
    block: &ListenerSettings,
    switches: &[&'static str],
) -> Result<ConfiguredListener, String> {
    let keys =
        LISTENER_KEYS.into_iter().chain(switches.iter().map(|key| (*key, SettingType::Bool)));
    let mut values = BTreeMap::new();
    for (key, value) in entry.as_object().into_iter().flatten() {
        let Some((key, kind)) = keys.clone().find(|it| it.0.eq_ignore_ascii_case(key)) else {
            let key = shortened(key);
            let known: Vec<_> = keys.map(|(key, _)| key).collect();
            return Err(format!("{place}: unknown key \"{key}\"; use one of {}", known.join(", ")));
        };
        let value = typed(kind, value.clone());
        values.insert(key, value.map_err(|wrong| format!("{place}.{key}: {}", wrong.text))?);
    }

    let text = |key| values.get(key).and_then(Value::as_str).map(str::trim);
    let port = values.get("port").and_then(|port| u16::try_from(port.as_u64()?).ok());
    let listener = ListenerSettings {
        addresses: Vec::new(),
        port: port
            .filter(|port| *port > 0)
            .ok_or_else(|| format!("{place} needs a port from 1 to 65535"))?,
        namespace: namespace(place, text("namespace").unwrap_or(&block.namespace))?,
        token: text("token").unwrap_or(&block.token).into(),
        tls: values.get("tls").and_then(Value::as_bool).unwrap_or(block.tls),
    };

    values.retain(|key, _| switches.contains(key));
    Ok(ConfiguredListener { port_setting: format!("{place}.port"), listener, switches: values })
}

pub(super) fn namespace(setting: &str, text: &str) -> Result<Name, String> {
    let name = text.to_ascii_lowercase();
    model::namespace::check_name(&name).map_err(|error| format!("{setting}: {error}"))?;
    Ok(name.into())
}

/// Returns the addresses of an adapter: its own setting, or `client_addr`.
fn ip_addresses(
    tree: &SettingsTree,
    name: &str,
    interfaces: &[InterfaceAddress],
) -> Result<Vec<IpAddr>, String> {
    let setting = format!("addresses.{name}");
    let texts = addresses::client_addresses(tree, &setting, interfaces)?;
    let parsed: Option<Vec<IpAddr>> = texts.iter().map(|text| text.parse().ok()).collect();
    parsed.filter(|list| !list.is_empty()).ok_or_else(|| {
        format!(
            "{setting} must have IP addresses, and no socket files; without this setting, \
             client_addr counts"
        )
    })
}

#[cfg(test)]
mod tests {
    use model::NodeId;
    use serde_json::json;

    use super::super::{MachineFacts, Settings, build};
    use super::*;

    fn built(object: &Value) -> Result<Settings, String> {
        let mut tree = SettingsTree::default();
        tree.merge_object("base.json", &json!({"bind_addr": "127.0.0.1", "data_dir": "/x"}))?;
        tree.merge_object("a.json", object)?;
        build(&tree, false, &MachineFacts::fake(), |_| Ok(NodeId([1; 16])))
    }

    #[test]
    fn adapters_are_off_by_default_and_otherwise_get_half_of_the_connections() {
        let off = built(&json!({})).expect("valid");
        assert!(off.adapters.is_empty());
        let on = built(&json!({"ports": {"etcd": 2379}})).expect("valid");
        let all = off.agent.http_access.connections_max;
        assert_eq!(on.adapter_connections_max, all / 2);
        assert_eq!(on.agent.http_access.connections_max, all - all / 2);
        let forgotten = built(&json!({"etcd": {"namespace": "a"}})).expect("valid");
        let warning = "the block etcd has no effect without ports.etcd".to_owned();
        assert!(forgotten.warnings.contains(&warning), "{:?}", forgotten.warnings);
    }

    #[test]
    fn further_listeners_inherit_from_the_block() {
        let settings =
            built(&json!({"ports": {"nacos": 8848}, "addresses": {"nacos": "127.0.0.2"},
            "nacos": {"token": "SECRET", "namespace": "Dev",
                "listeners": [{"port": 8850, "namespace": "test"}, {"Port": 8851, "token": ""}]}}));
        let settings = settings.expect("valid");
        let text = |one: &EnabledAdapter| {
            format!("{:?} {} {}", one.sockets(), one.listener.namespace, one.listener.token)
        };
        let wanted = [
            "[127.0.0.2:8848, 127.0.0.2:9848] dev SECRET",
            "[127.0.0.2:8850, 127.0.0.2:9850] test SECRET",
            "[127.0.0.2:8851, 127.0.0.2:9851] dev ",
        ];
        assert_eq!(settings.adapters.iter().map(text).collect::<Vec<_>>(), wanted);
        assert!(!format!("{:?}", settings.adapters).contains("SECRET"));
    }

    #[test]
    fn a_listener_can_replace_a_switch_of_its_adapter() {
        let listeners = json!([{"port": 2182}, {"port": 2183, "creator_means_rules": false}]);
        let block = json!({"creator_means_rules": true, "listeners": listeners});
        let settings = built(&json!({"ports": {"zookeeper": 2181}, "zookeeper": block}));
        let adapters = settings.expect("valid").adapters;
        let found: Vec<_> =
            adapters.iter().map(|it| it.settings.bool("creator_means_rules")).collect();
        assert_eq!(found, [Some(true), Some(true), Some(false)]);
    }

    #[test]
    fn mistakes_name_the_file_and_the_setting() {
        let listener = |entry: Value| json!({"etcd": {"listeners": [entry]}});
        for (object, said) in [
            (json!({"ports": {"etcd": 70_000}}), "ports.etcd: 70000 is out of range"),
            (json!({"ports": {"nacos": 65_000}}), "clients also use this port + 1000"),
            (json!({"ports": {"nacos": 7_500}}), "127.0.0.1:8500 already configured for HTTP"),
            (json!({"ports": {"etcd": 1, "apollo": 1}}), "already configured for etcd"),
            (json!({"ports": {"etcd": 1}, "etcd": {"tls": true}}), "etcd.tls needs a certificate"),
            (json!({"ports": {"etcd": 1}, "addresses": {"etcd": "unix:///a"}}), "no socket files"),
            (json!({"etcd": {"namespace": "a b"}}), "etcd.namespace: Invalid namespace name"),
            (json!({"etcd": {"tokn": "a"}}), "did you mean \"token\""),
            (listener(json!({})), "etcd.listeners[0] needs a port"),
            (listener(json!({"port": "1"})), "etcd.listeners[0].port: expected a whole number"),
            (listener(json!({"port": 1, "ns": "a"})), "unknown key \"ns\""),
            (listener(json!({"port": 1, "creator_means_rules": true})), "unknown key"),
            (listener(json!({"port": 8600})), "already configured for DNS"),
        ] {
            let error = built(&object).expect_err(said);
            assert!(error.contains(said) && error.contains("a.json"), "{error}");
        }
    }
}
