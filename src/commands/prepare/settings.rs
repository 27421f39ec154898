//! Turns the settings of a Consul agent into those of a Muster agent that runs next to it (no I/O).

use std::path::Path;

use model::text::network::HostPort;
use serde_json::{Value, json};

/// The ports that programs use, with their defaults. Muster gets Consul's in the end.
const CLIENT_PORTS: [(&str, i64); 3] = [("http", 8500), ("https", -1), ("dns", 8600)];
/// The ports that only agents use, with their defaults. Muster keeps its own.
const CLUSTER_PORTS: [(&str, i64); 3] = [("server", 8300), ("serf_lan", 8301), ("serf_wan", 8302)];
const JOIN_LISTS: [&str; 4] = ["retry_join", "start_join", "retry_join_wan", "start_join_wan"];
/// The listeners that can be Unix sockets.
const SOCKET_LISTENERS: [&str; 2] = ["http", "https"];

/// Consul's settings, and what Muster needs instead.
pub(super) struct SettingsTranslation<'a> {
    pub(super) consul: &'a Value,
    pub(super) data_dir: &'a Path,
    pub(super) log_dir: &'a Path,
    /// Distance of Muster's ports from Consul's.
    pub(super) offset: u16,
}

impl SettingsTranslation<'_> {
    /// Returns Muster's settings for the time in which both agents run, or for the time after it.
    pub(super) fn settings(&self, is_final: bool) -> Result<Value, String> {
        // The package's file sets these for a single server.
        let mut settings = json!({"server": false, "bootstrap_expect": 0, "bind_addr": "0.0.0.0"});
        for (name, value) in self.consul.as_object().into_iter().flatten() {
            settings[name] = value.clone();
        }
        // The restart for the final ports must not take the services out of use.
        settings["skip_leave_on_interrupt"] = true.into();

        settings["data_dir"] = self.data_dir.to_string_lossy().into();
        for (name, path) in [
            ("pid_file", self.data_dir.join("muster.pid")),
            ("log_file", self.log_dir.join("muster.log")),
        ] {
            if self.is_set(&format!("/{name}")) {
                settings[name] = path.to_string_lossy().into();
            }
        }

        for (name, default) in CLUSTER_PORTS {
            settings["ports"][name] = self.own_port(self.consuls_port(name, default))?.into();
        }
        for (name, default) in CLIENT_PORTS {
            let port = self.consuls_port(name, default);
            settings["ports"][name] = if is_final { port } else { self.own_port(port)? }.into();
        }
        for name in JOIN_LISTS.into_iter().filter(|name| self.consul.get(name).is_some()) {
            settings[name] = self.join_entries(name).map(|entry| self.own_entry(entry)).collect();
        }

        // An agent that is not root cannot give its sockets to Consul's user.
        if let Some(sockets) = settings.get_mut("unix_sockets").and_then(Value::as_object_mut) {
            sockets.shift_remove("user");
        }
        if !is_final {
            self.leave_to_consul(&mut settings);
        }
        Ok(settings)
    }

    /// Removes what only one of the two agents can have. A watch would run its handler for both clusters.
    fn leave_to_consul(&self, settings: &mut Value) {
        for name in SOCKET_LISTENERS.into_iter().filter(|name| self.sockets(name).next().is_some())
        {
            let addresses = self.consul["addresses"][name].as_str().unwrap_or_default();
            let own = format!("unix://{}", self.data_dir.join(format!("{name}.sock")).display());
            let mut kept: Vec<&str> = addresses.split_whitespace().collect();
            kept.retain(|address| !address.starts_with("unix://"));
            kept.push(&own);
            settings["addresses"][name] = kept.join(" ").into();
        }
        if let Some(settings) = settings.as_object_mut() {
            settings.retain(|name, _| name != "watches" && name != "unix_sockets");
        }
    }

    /// Returns what the operator must see to, because Consul's files do not say it.
    pub(super) fn notes(&self) -> Vec<String> {
        let is_set = |pointers: &[&str]| pointers.iter().any(|pointer| self.is_set(pointer));
        let is_server = is_set(&["/server"]);
        let is_alone = is_set(&["/bootstrap"]) || self.consul["bootstrap_expect"] == 1;
        let datacenter = self.consul["datacenter"].as_str().unwrap_or("dc1");
        let primary = self.consul["primary_datacenter"].as_str().unwrap_or_default();
        let is_secondary = !primary.is_empty() && !primary.eq_ignore_ascii_case(datacenter);
        let mut entries = JOIN_LISTS.into_iter().flat_map(|name| self.join_entries(name));

        let notes = [
            (
                !is_alone && !is_set(&["/retry_join", "/start_join"]),
                "this agent joins no other; add -retry-join=ADDRESS to Consul's command line",
            ),
            (
                is_server && is_secondary && !is_set(&["/retry_join_wan", "/start_join_wan"]),
                "this server joins no other datacenter; add -retry-join-wan=ADDRESS to Consul's \
                 command line",
            ),
            (
                is_server && !is_set(&["/bootstrap", "/bootstrap_expect"]),
                "this server starts no cluster; unless another does, add -bootstrap-expect=NUMBER to \
                 Consul's command line",
            ),
            (
                entries.any(|entry| entry.contains("provider=srv")),
                "the SRV records in retry_join have Consul's ports; add -retry-join=ADDRESS to \
                 Consul's command line",
            ),
            (
                is_set(&["/acl/enabled"]) && !is_set(&["/acl/tokens/agent", "/acl/tokens/default"]),
                "Consul's files have no token for the agent; set it with muster acl set-agent-token",
            ),
        ];
        let notes = notes.into_iter().filter(|(applies, _)| *applies);

        let sockets = SOCKET_LISTENERS.into_iter().flat_map(|name| self.sockets(name));
        let sockets = sockets.map(|socket| {
            format!("for the final ports, Muster's agent must be allowed to create {socket}")
        });
        notes.map(|(_, text)| text.to_owned()).chain(sockets).collect()
    }

    fn is_set(&self, pointer: &str) -> bool {
        let empty = [json!(false), json!(0), json!(""), json!([])];
        self.consul.pointer(pointer).is_some_and(|value| !empty.contains(value))
    }

    fn sockets(&self, listener: &str) -> impl Iterator<Item = &str> {
        let addresses = self.consul["addresses"][listener].as_str().unwrap_or_default();
        addresses.split_whitespace().filter(|address| address.starts_with("unix://"))
    }

    fn join_entries(&self, list: &str) -> impl Iterator<Item = &str> {
        self.consul[list].as_array().into_iter().flatten().filter_map(Value::as_str)
    }

    fn consuls_port(&self, name: &str, default: i64) -> i64 {
        self.consul["ports"][name].as_i64().unwrap_or(default)
    }

    /// Returns Muster's port for one of Consul's. One that is turned off stays so.
    fn own_port(&self, port: i64) -> Result<i64, String> {
        if port <= 0 {
            return Ok(port);
        }

        let own = port.saturating_add(self.offset.into());
        let mut all = CLIENT_PORTS.into_iter().chain(CLUSTER_PORTS).chain([("grpc", -1)]);
        if own > i64::from(u16::MAX)
            || all.any(|(name, default)| self.consuls_port(name, default) == own)
        {
            return Err(format!(
                "Muster cannot use the port {own} in place of {port}; choose another -port-offset"
            ));
        }
        Ok(own)
    }

    /// Returns an entry of `retry_join` with Muster's ports. An address without a port, also one from a cloud,
    /// means the port of the agent that joins, and needs no change.
    fn own_entry(&self, entry: &str) -> String {
        if entry.contains("provider=") {
            return entry.to_owned();
        }

        let own = |word: &str| {
            let address = HostPort::split(word).filter(|address| !address.lacks_brackets)?;
            let port = u32::from(address.valid_port()?) + u32::from(self.offset);
            Some(format!("{}{port}", word.strip_suffix(address.port)?))
        };
        let words = entry.split(' ').map(|word| own(word).unwrap_or_else(|| word.to_owned()));
        words.collect::<Vec<_>>().join(" ")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(consul: &Value) -> SettingsTranslation<'_> {
        SettingsTranslation {
            consul,
            data_dir: Path::new("d"),
            log_dir: Path::new("l"),
            offset: 1_000,
        }
    }

    #[test]
    fn only_the_ports_of_clients_return_to_consuls() {
        let consul = json!({"ports": {"http": -1, "https": 8501, "dns": 53, "serf_wan": 0}});
        for (is_final, https, dns) in [(false, 9501, 1053), (true, 8501, 53)] {
            let ports = json!({"http": -1, "https": https, "dns": dns, "server": 9300, "serf_lan": 9301,
                "serf_wan": 0});
            assert_eq!(of(&consul).settings(is_final).expect("valid")["ports"], ports);
        }
        for ports in [json!({"https": 9500}), json!({"http": 65_000})] {
            let error = of(&json!({"ports": ports})).settings(false).expect_err("no port");
            assert!(error.contains("-port-offset"), "{error}");
        }
    }

    #[test]
    fn addresses_to_join_get_musters_ports() {
        for (entry, wanted) in [
            ("10.0.0.1", "10.0.0.1"),
            ("s1.example:8301", "s1.example:9301"),
            ("[fd00::1]:7000", "[fd00::1]:8000"),
            ("fd00::1:80", "fd00::1:80"),
            ("{{ GetInterfaceIP \"eth0:1\" }}:8301", "{{ GetInterfaceIP \"eth0:1\" }}:9301"),
            ("provider=aws tag_key=role tag_value=a:1", "provider=aws tag_key=role tag_value=a:1"),
        ] {
            let settings = of(&json!({"retry_join_wan": [entry]})).settings(true).expect("valid");
            assert_eq!(settings["retry_join_wan"], json!([wanted]));
        }
    }

    #[test]
    fn files_sockets_and_watches_are_not_shared_with_consul() {
        let consul = json!({"pid_file": "c.pid", "log_file": "c/", "watches": [{"type": "nodes"}],
            "addresses": {"http": "unix:///run/c.sock 127.0.0.1"},
            "unix_sockets": {"user": "consul", "mode": "0660"}});
        let path = |dir: &str, file: &str| Path::new(dir).join(file).display().to_string();

        let shared = of(&consul).settings(false).expect("valid");
        assert_eq!(shared["pid_file"], path("d", "muster.pid"));
        assert_eq!(shared["log_file"], path("l", "muster.log"));
        assert_eq!(
            shared["addresses"]["http"],
            format!("127.0.0.1 unix://{}", path("d", "http.sock"))
        );
        assert!(shared.get("watches").is_none(), "{shared}");

        let alone = of(&consul).settings(true).expect("valid");
        assert_eq!(
            (&alone["addresses"], &alone["watches"]),
            (&consul["addresses"], &consul["watches"])
        );
        assert_eq!(alone["unix_sockets"], json!({"mode": "0660"}));
    }

    #[test]
    fn what_was_only_ever_typed_is_named() {
        let consul =
            json!({"server": true, "primary_datacenter": "east", "acl": {"enabled": true}});
        let notes = of(&consul).notes().join("\n");
        for advice in ["-retry-join=", "-retry-join-wan=", "-bootstrap-expect=", "set-agent-token"]
        {
            assert!(notes.contains(advice), "{notes}");
        }
        assert!(of(&json!({"retry_join": ["a"]})).notes().is_empty());
    }
}
