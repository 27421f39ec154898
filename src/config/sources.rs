//! Reads the sources of settings in Consul's order:
//!
//! 1. defaults of the development mode
//! 2. flags that are lists
//! 3. files and directories: those of the [image](super::image), then those of the command line
//! 4. addresses from the variables of the image
//! 5. all other flags
//! 6. settings of the flag `-hcl`

use std::collections::BTreeSet;
use std::io::{ErrorKind, Read};
use std::path::{Path, PathBuf};
use std::sync::{Arc, LazyLock};

use cmdline::flags::{Flag, Kind, ParsedArgs, flag};
use serde_json::{Value, json};

use self::FlagType::{Bool, Int, List, Pair, Text};
use super::block::SettingsSource;
use super::image::{ImageSources, LOCAL_CONFIG};
use super::text::{self, ConfigFormat};
use super::tree::SettingsTree;
use super::{file_contents, secrets};
use crate::protocols::ADAPTERS;

/// Maximum size of a configuration file, in bytes.
const FILE_BYTES_MAX: u64 = 16 << 20;

/// Maximum number of files in a directory.
pub(super) const FILES_MAX: usize = 10_000;

/// The type to which the text of a flag is converted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum FlagType {
    Text,
    Bool,
    Int,
    List,
    Pair,
}

/// A flag of `agent` that sets a setting. Columns: flag, setting, type, help text.
type SettingFlag = (&'static str, &'static str, FlagType, &'static str);

/// The flags that set settings, apart from those of the protocol adapters.
static SETTINGS: &[SettingFlag] = &[
    ("advertise", "advertise_addr", Text, "Address this agent advertises to other members."),
    (
        "advertise-wan",
        "advertise_addr_wan",
        Text,
        "Address this agent advertises to other datacenters.",
    ),
    (
        "allow-write-http-from",
        "http_config.allow_write_http_from",
        List,
        "Networks from which clients may write over HTTP.",
    ),
    ("alt-domain", "alt_domain", Text, "A second DNS domain."),
    (
        "auto-reload-config",
        "auto_reload_config",
        Bool,
        "Reload when files of the configuration or certificates change.",
    ),
    ("bind", "bind_addr", Text, "Address for cluster traffic. Default 0.0.0.0."),
    ("bootstrap", "bootstrap", Bool, "Start a new cluster with this server alone."),
    (
        "bootstrap-expect",
        "bootstrap_expect",
        Int,
        "Number of servers to wait for before starting a new cluster.",
    ),
    (
        "check_output_max_size",
        "check_output_max_size",
        Int,
        "Bytes of check output to keep. Default 4096.",
    ),
    (
        "client",
        "client_addr",
        Text,
        "Addresses for HTTP, DNS and protocol adapters. Default 127.0.0.1.",
    ),
    ("data-dir", "data_dir", Text, "Directory for all data."),
    (
        "cluster-label",
        "cluster_label",
        Text,
        "Label of the cluster. Nodes with different labels ignore each other.",
    ),
    ("datacenter", "datacenter", Text, "Name of the datacenter. Default dc1."),
    (
        "default-query-time",
        "default_query_time",
        Text,
        "How long a blocking query waits if it does not set a time. Default 300s.",
    ),
    (
        "disable-host-node-id",
        "disable_host_node_id",
        Bool,
        "Use a random node id. This is always on.",
    ),
    ("disable-keyring-file", "disable_keyring_file", Bool, "Keep gossip keys only in memory."),
    ("dns-port", "ports.dns", Int, "Port for DNS, or -1 to disable it. Default 8600."),
    ("domain", "domain", Text, "DNS domain. Default consul."),
    (
        "enable-local-script-checks",
        "enable_local_script_checks",
        Bool,
        "Allow command checks from files.",
    ),
    (
        "enable-script-checks",
        "enable_script_checks",
        Bool,
        "Allow command checks from files and over HTTP.",
    ),
    ("encrypt", "encrypt", Text, "Gossip key from muster keygen, which protects gossip and RPC."),
    ("encrypt-file", "encrypt_file", Text, "File with the gossip key, from muster keygen -out."),
    (
        "grpc-port",
        "ports.grpc",
        Int,
        "Port to advertise for gRPC, or -1 for none. Nothing listens on it yet.",
    ),
    ("grpc-tls-port", "ports.grpc_tls", Int, "Not supported yet: port for gRPC with TLS."),
    ("http-port", "ports.http", Int, "Port for HTTP, or -1 to disable it. Default 8500."),
    ("https-port", "ports.https", Int, "Port for HTTPS, or -1 to disable it. Default -1."),
    ("join", "start_join", List, "Address to join; the same as -retry-join."),
    (
        "join-wan",
        "start_join_wan",
        List,
        "Address to join over the WAN; the same as -retry-join-wan.",
    ),
    (
        "log-file",
        "log_file",
        Text,
        "File to log to, in addition to stdout. A path that ends with / is a directory.",
    ),
    ("log-json", "log_json", Bool, "Log as JSON."),
    ("log-level", "log_level", Text, "trace, debug, info, warn or error. Default info."),
    (
        "log-rotate-bytes",
        "log_rotate_bytes",
        Int,
        "Size in bytes at which the log file is rotated. Default 0: no limit.",
    ),
    (
        "log-rotate-duration",
        "log_rotate_duration",
        Text,
        "Time after which the log file is rotated. Default 24h.",
    ),
    (
        "log-rotate-max-files",
        "log_rotate_max_files",
        Int,
        "Rotated log files to keep. Default 0: all. -1: none.",
    ),
    ("max-query-time", "max_query_time", Text, "Longest wait of a blocking query. Default 600s."),
    ("node", "node_name", Text, "Name of the node. Default: the host name."),
    (
        "node-id",
        "node_id",
        Text,
        "UUID of the node. Default: a random one, kept in the data directory.",
    ),
    ("node-meta", "node_meta", Pair, "Metadata of the node, key:value."),
    ("non-voting-server", "non_voting_server", Bool, "Run a server that never votes."),
    ("pid-file", "pid_file", Text, "File to write the process id to."),
    (
        "primary-gateway",
        "primary_gateways",
        List,
        "Not supported yet: gateway of the primary datacenter.",
    ),
    ("protocol", "protocol", Int, "Protocol version, 2 or 3."),
    ("raft-protocol", "raft_protocol", Int, "Raft protocol version, only 3."),
    ("read-replica", "read_replica", Bool, "Same as -non-voting-server."),
    ("recursor", "recursors", List, "DNS server for names outside of the domain."),
    ("rejoin", "rejoin_after_leave", Bool, "Rejoin known members even after a leave."),
    ("retry-interval", "retry_interval", Text, "Longest pause between join attempts. Default 30s."),
    (
        "retry-interval-wan",
        "retry_interval_wan",
        Text,
        "Longest pause between join attempts over the WAN. Default 30s.",
    ),
    ("retry-join", "retry_join", List, "Address of a member to join."),
    (
        "retry-join-wan",
        "retry_join_wan",
        List,
        "Address of a server of another datacenter to join.",
    ),
    ("retry-max", "retry_max", Int, "Join attempts before giving up. Default 0: no limit."),
    (
        "retry-max-wan",
        "retry_max_wan",
        Int,
        "Join attempts over the WAN before giving up. Default 0: no limit.",
    ),
    ("segment", "segment", Text, "Not supported yet: network segment."),
    (
        "serf-lan-allowed-cidrs",
        "serf_lan_allowed_cidrs",
        List,
        "Networks from which members may join.",
    ),
    ("serf-lan-bind", "serf_lan", Text, "Address for gossip. Default: -bind."),
    ("serf-lan-port", "ports.serf_lan", Int, "Port for gossip. Default 8301."),
    (
        "serf-wan-allowed-cidrs",
        "serf_wan_allowed_cidrs",
        List,
        "Networks from which servers may join over the WAN.",
    ),
    ("serf-wan-bind", "serf_wan", Text, "Address for gossip over the WAN. Default: -bind."),
    (
        "serf-wan-port",
        "ports.serf_wan",
        Int,
        "Port of servers for gossip over the WAN, or -1 to disable it. Default 8302.",
    ),
    ("server", "server", Bool, "Also run as a server."),
    ("server-port", "ports.server", Int, "Port for server RPC. Default 8300."),
    ("syslog", "enable_syslog", Bool, "Log to syslog too."),
    (
        "trusted-networks",
        "trusted_networks",
        List,
        "Public networks that may use the ports that nothing protects.",
    ),
    ("ui", "ui_config.enabled", Bool, "Serve the web UI. On by default with -dev."),
    ("ui-content-path", "ui_config.content_path", Text, "Path of the web UI. Default /ui/."),
    ("ui-dir", "ui_config.dir", Text, "Serve the files of this directory as the web UI."),
];

/// Flags of `agent` that do not set a setting.
static OTHERS: &[Flag] = &[
    flag("dev", Kind::Bool, "Development mode: one server on loopback, with its data in memory."),
    flag("config-file", Kind::List, "HCL or JSON file with settings, services and checks."),
    flag(
        "config-dir",
        Kind::List,
        "Directory of HCL and JSON files, read in order of their names.",
    ),
    flag("config-format", Kind::Value, "hcl or json: format of all files, whatever their names."),
    flag("hcl", Kind::List, "Settings in HCL. They override files and other flags."),
    flag(
        "image-defaults",
        Kind::Bool,
        "Use the folders and variables of Consul's container image. Muster's image sets this.",
    ),
];

/// Returns all flags that set settings.
fn setting_flags() -> impl Iterator<Item = &'static SettingFlag> {
    static OF_ADAPTERS: LazyLock<Vec<SettingFlag>> = LazyLock::new(|| {
        let mut flags: Vec<SettingFlag> = Vec::new();
        for adapter in ADAPTERS {
            let (name, title) = (adapter.protocol().name(), adapter.title());
            let (flag, path) =
                (format!("{}-port", name.replace('_', "-")), format!("ports.{name}"));
            let usual = adapter.usual_port();
            let help =
                format!("Port for the clients of {title}, usually {usual}. Default -1: off.");
            flags.push((flag.leak(), path.leak(), FlagType::Int, help.leak()));
        }
        flags
    });
    SETTINGS.iter().chain(OF_ADAPTERS.iter())
}

/// Returns all flags of `agent`, sorted by name.
pub(crate) fn flags() -> Vec<Flag> {
    let settings = setting_flags().map(|(name, _, kind, help)| {
        let kind = match kind {
            FlagType::Bool => Kind::Bool,
            FlagType::List | FlagType::Pair => Kind::List,
            FlagType::Text | FlagType::Int => Kind::Value,
        };
        flag(name, kind, help)
    });
    let mut flags: Vec<Flag> = settings.chain(OTHERS.iter().copied()).collect();
    flags.sort_by_key(|flag| flag.name);
    flags
}

/// Reads the sources that the command line names.
pub(crate) fn load(given: &ParsedArgs) -> Result<SettingsTree, String> {
    load_with(given, &ImageSources::default())
}

/// Reads all sources, in Consul's order.
pub(crate) fn load_with(given: &ParsedArgs, image: &ImageSources) -> Result<SettingsTree, String> {
    let mut tree = SettingsTree::default();
    tree.warnings.clone_from(&image.warnings);
    if given.is("dev") {
        tree.merge_object("-dev", &dev_defaults())?;
    }
    let format = given.get("config-format").map(named_format).transpose()?;
    merge_flags(&mut tree, given, true)?;

    for file in all_files(given, image, format, &mut tree.warnings)? {
        match &image.local_config {
            Some(local) if local.path == file => {
                merge_text(
                    &mut tree,
                    LOCAL_CONFIG,
                    local.text.as_bytes(),
                    format.unwrap_or(ConfigFormat::Json),
                )?;
            }
            _ => merge_file(&mut tree, &file, format)?,
        }
    }

    for (variable, setting, address) in &image.addresses {
        tree.set(variable, setting, address.to_string().into())?;
    }
    merge_flags(&mut tree, given, false)?;
    for text in given.list("hcl") {
        merge_text(&mut tree, "-hcl", text.as_bytes(), ConfigFormat::Hcl)?;
    }

    if let Some(dir) = image.data_dir.as_deref().filter(|_| tree.filled("data_dir").is_none()) {
        tree.set("CONSUL_DATA_DIR", "data_dir", dir.into())?;
    }

    secrets::read_files(&mut tree)?;
    // Secrets are expected next to the configuration.
    tree.warnings.retain(|text| tree.secret_files.iter().all(|file| *text != skipped(file)));
    Ok(tree)
}

/// Returns the files with settings, in the order in which they are merged.
fn all_files(
    given: &ParsedArgs,
    image: &ImageSources,
    format: Option<ConfigFormat>,
    warnings: &mut Vec<String>,
) -> Result<Vec<PathBuf>, String> {
    let local = image.local_config.as_ref().map(|local| &local.path);
    let mut list = |path: &Path| -> Result<Vec<PathBuf>, String> {
        if local.is_some_and(|local| local == path) {
            return Ok(vec![path.to_owned()]);
        }
        let mut files = files_at(path, format, warnings)?;
        files.extend(local.filter(|local| local.parent() == Some(path)).cloned());
        files.sort();
        files.dedup();
        Ok(files)
    };

    let mut named = Vec::new();
    for path in given.list("config-file").iter().chain(given.list("config-dir")) {
        named.extend(list(Path::new(path))?);
    }
    let mut files = match &image.config_dir {
        Some(dir) => list(dir)?,
        None => local.into_iter().cloned().collect(),
    };

    // Command lines often name the image's files again. Read twice, each watch would run twice.
    let real = |file: &PathBuf| file.canonicalize().unwrap_or_else(|_| file.clone());
    let again: BTreeSet<PathBuf> = named.iter().map(real).collect();
    files.retain(|file| {
        if Some(file) == local { !named.contains(file) } else { !again.contains(&real(file)) }
    });
    files.extend(named);
    Ok(files)
}

/// Reads the services in files and directories; `-` means stdin. If a path leads to a file and not
/// to a directory, the file may have any name. Everything but services is ignored.
pub(crate) fn services(paths: &[String]) -> Result<SettingsTree, String> {
    let definitions =
        |tree: &SettingsTree| tree.blocks("services").len() + tree.blocks("checks").len();
    let mut tree = SettingsTree::of_services();
    for path in paths {
        let before = definitions(&tree);
        let warned = tree.warnings.len();
        if path == "-" {
            merge_text(&mut tree, "stdin", std::io::stdin().lock(), ConfigFormat::Hcl)?;
        } else {
            let path = Path::new(path);
            let by_name = path.is_dir() || extension(path) == "json";
            let format = (!by_name).then_some(ConfigFormat::Hcl);
            for file in files_at(path, format, &mut tree.warnings)? {
                merge_file(&mut tree, &file, format)?;
            }
        }
        // A file may have only the checks for a service of an earlier one.
        if definitions(&tree) == before || tree.blocks("services").is_empty() {
            let why = tree.warnings.get(warned).map(|warning| format!("; {warning}"));
            return Err(format!(
                "{path} contains no service in a block \"service\" or \"services\"{}",
                why.unwrap_or_default()
            ));
        }
    }
    secrets::read_files(&mut tree)?;
    Ok(tree)
}

fn dev_defaults() -> Value {
    json!({
        "bind_addr": "127.0.0.1", "server": true, "bootstrap": true, "log_level": "INFO",
        "ui_config": {"enabled": true},
    })
}

fn merge_flags(tree: &mut SettingsTree, given: &ParsedArgs, lists: bool) -> Result<(), String> {
    for (name, path, kind, _) in setting_flags() {
        if lists != matches!(kind, FlagType::List | FlagType::Pair) {
            continue;
        }
        let source = format!("-{name}");
        for text in given.list(name) {
            let value = match kind {
                FlagType::Text => Value::from(text.as_str()),
                FlagType::List => json!([text]),
                FlagType::Bool => Value::from(text == "true"),
                FlagType::Int => Value::from(text.parse::<i64>().map_err(|_| {
                    format!("invalid value \"{text}\" for flag -{name}: not a whole number")
                })?),
                FlagType::Pair => {
                    let (key, value) = text.split_once(':').unwrap_or((text, ""));
                    json!({ key: value })
                }
            };
            tree.set(&source, path, value)?;
        }
    }
    Ok(())
}

fn named_format(name: &str) -> Result<ConfigFormat, String> {
    ConfigFormat::named(name)
        .ok_or_else(|| format!("-config-format must be hcl or json, not {name:?}"))
}

/// Returns the file at a path, or the files of a directory in the order of their names. If `format`
/// is `None`, only those files of a directory count whose extension names a format.
fn files_at(
    path: &Path,
    format: Option<ConfigFormat>,
    warnings: &mut Vec<String>,
) -> Result<Vec<PathBuf>, String> {
    if file_contents::is_kept(path) {
        return Ok(vec![path.to_owned()]);
    }

    let shown = path.display();
    let about = std::fs::metadata(path).map_err(|error| format!("cannot read {shown}: {error}"))?;
    if !about.is_dir() {
        return Ok(vec![path.to_owned()]);
    }
    let entries =
        std::fs::read_dir(path).map_err(|error| format!("cannot list {shown}: {error}"))?;
    let mut files: Vec<PathBuf> = Vec::new();
    for entry in entries {
        if files.len() == FILES_MAX {
            return Err(format!("{shown}: a directory may hold at most {FILES_MAX} files"));
        }
        files.push(entry.map_err(|error| format!("cannot list {shown}: {error}"))?.path());
    }
    files.sort();

    let mut wanted = Vec::new();
    for file in files {
        if std::fs::metadata(&file).is_ok_and(|about| about.is_dir()) {
            continue;
        }
        if format.is_none() && !matches!(extension(&file).as_str(), "json" | "hcl") {
            // Certificates, master keys and backups are expected next to the configuration.
            if !matches!(extension(&file).as_str(), "pem" | "keys")
                && !file.to_string_lossy().ends_with('~')
            {
                let text = skipped(&file);
                if !warnings.contains(&text) {
                    warnings.push(text);
                }
            }
            continue;
        }
        wanted.push(file);
    }
    Ok(wanted)
}

fn skipped(file: &Path) -> String {
    format!("skipped {}: its name ends in neither .json nor .hcl", file.display())
}

/// Returns whether the agent reads this file if it is in a directory of the configuration.
pub(super) fn is_read(given: &ParsedArgs, file: &Path) -> bool {
    given.get("config-format").is_some() || matches!(extension(file).as_str(), "json" | "hcl")
}

/// Returns the extension of a file name, in lower case.
fn extension(path: &Path) -> String {
    path.extension().map(|name| name.to_string_lossy().to_lowercase()).unwrap_or_default()
}

fn merge_file(
    tree: &mut SettingsTree,
    path: &Path,
    format: Option<ConfigFormat>,
) -> Result<(), String> {
    let shown = path.display().to_string();
    let format = format.or_else(|| ConfigFormat::named(&extension(path))).ok_or_else(|| {
        format!(
            "{shown}: cannot tell its format by its name; name it .hcl or .json, or use \
             -config-format"
        )
    })?;
    let bytes = file_contents::read(path, FILE_BYTES_MAX).map_err(|error| match error.kind() {
        ErrorKind::FileTooLarge => too_large(&shown),
        _ => format!("cannot read {shown}: {error}"),
    })?;
    merge_text(tree, &shown, bytes.as_slice(), format)
}

fn too_large(shown: &str) -> String {
    format!("{shown}: a file may have at most {FILE_BYTES_MAX} bytes")
}

/// Merges the settings of a file.
fn merge_text(
    tree: &mut SettingsTree,
    shown: &str,
    file: impl Read,
    format: ConfigFormat,
) -> Result<(), String> {
    let mut bytes = Vec::new();
    file.take(FILE_BYTES_MAX + 1)
        .read_to_end(&mut bytes)
        .map_err(|error| format!("cannot read {shown}: {error}"))?;
    if bytes.len() as u64 > FILE_BYTES_MAX {
        return Err(too_large(shown));
    }
    let wrong = |error: String| format!("failed to parse {shown}: {error}");
    let text = text::decode(&bytes).map_err(wrong)?;
    if text.trim().is_empty() {
        return Ok(());
    }
    let (source, object) = SettingsSource::parse(shown, &text, format).map_err(wrong)?;
    tree.merge(&Arc::new(source), &object)
}

#[cfg(test)]
mod tests {
    use cmdline::flags;

    use super::*;
    use crate::config::keys;

    fn given(args: &[&str]) -> ParsedArgs {
        let args: Vec<String> = args.iter().map(|arg| (*arg).to_owned()).collect();
        flags::parse(&[&super::flags()], &args).expect("flags")
    }

    #[test]
    fn every_flag_has_a_setting_of_its_type_and_a_true_help_text() {
        for (name, path, kind, help) in setting_flags() {
            let key = keys::find(path).unwrap_or_else(|| panic!("-{name}: no setting {path}"));
            let fits = match kind {
                FlagType::Text => {
                    matches!(key.kind, keys::SettingType::Text | keys::SettingType::Duration)
                }
                FlagType::Bool => key.kind == keys::SettingType::Bool,
                FlagType::Int => key.kind == keys::SettingType::Int,
                FlagType::List => key.kind == keys::SettingType::Texts,
                FlagType::Pair => key.kind == keys::SettingType::TextMap,
            };
            assert!(fits, "-{name} and {path} differ in type");
            let missing = key.support == keys::SettingSupport::Later;
            assert!(!missing || help.starts_with("Not supported yet: "), "-{name} promises {help}");
        }
    }

    #[test]
    fn flags_win_over_files_but_their_list_items_come_first() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = |name: &str| dir.path().join(name).display().to_string();
        std::fs::write(path("b.json"), r#"{"node_name": "file-b", "retry_join": ["b"]}"#)
            .expect("b");
        std::fs::write(path("a.json"), r#"{"node_name": "file-a", "retry_join": ["a"]}"#)
            .expect("a");
        std::fs::write(path("empty.json"), "\n").expect("empty");
        std::fs::write(path("readme.txt"), "no settings").expect("txt");
        let dir_path = dir.path().display().to_string();
        let tree = load(&given(&["-config-dir", &dir_path, "-retry-join", "f"])).expect("loads");
        assert_eq!(tree.text("node_name"), Some("file-b"));
        assert_eq!(tree.texts("retry_join"), ["f", "a", "b"]);
        assert!(tree.warnings.iter().any(|warning| warning.contains("readme.txt")));
        let tree = load(&given(&["-node=flag", "-config-file", &path("a.json")])).expect("loads");
        assert_eq!(tree.text("node_name"), Some("flag"));
    }

    #[test]
    fn unreadable_files_are_refused_by_name() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = |name: &str| dir.path().join(name).display().to_string();
        std::fs::write(path("a.hcl"), "server = true\nport: 1").expect("hcl");
        std::fs::write(path("a.conf"), "server = true").expect("conf");
        std::fs::write(path("bad.json"), "{").expect("bad");
        for (args, said) in [
            (vec!["-config-file".to_owned(), path("a.hcl")], "a.hcl: line 2: write key = value"),
            (vec!["-hcl".to_owned(), "a = ".to_owned()], "-hcl: line 1: the file ends"),
            (vec!["-config-file".to_owned(), path("a.conf")], "cannot tell its format"),
            (vec!["-config-file".to_owned(), path("bad.json")], "failed to parse"),
            (vec!["-config-file".to_owned(), path("none.json")], "cannot read"),
            (vec!["-config-format=yaml".to_owned()], "must be hcl or json, not \"yaml\""),
        ] {
            let given = given(&args.iter().map(String::as_str).collect::<Vec<_>>());
            let error = load(&given).expect_err("refused");
            assert!(error.contains(said), "{error}");
        }
        std::fs::write(path("UPPER.JSON"), "{}").expect("written");
        assert!(load(&given(&["-config-file", &path("UPPER.JSON")])).is_ok());
        let forced = ["-config-format=hcl", "-config-file", &path("a.conf")];
        assert!(load(&given(&forced)).expect("loads").is_on("server"));
    }

    #[test]
    fn hcl_and_json_of_the_same_content_give_the_same_settings() {
        let dir = tempfile::tempdir().expect("a directory");
        let read = |name: &str, text: &str| {
            let path = dir.path().join(name);
            std::fs::write(&path, text).expect("written");
            load(&given(&["-config-file", &path.display().to_string()]))
        };
        let hcl = read(
            "a.hcl",
            "Server = true ports { http = 1 }\nnode_meta { rack = \"7\" }\n\
             service { name = \"a\" }\nservice {\nname = \"b\" }",
        )
        .expect("HCL");
        let json = read(
            "a.json",
            r#"{"server": true, "ports": {"http": 1}, "node_meta": {"rack": "7"},
                "services": [{"name": "a"}, {"name": "b"}]}"#,
        )
        .expect("JSON");
        for tree in [&hcl, &json] {
            assert!(tree.is_on("server") && tree.int("ports.http") == Some(1));
            assert_eq!(tree.text_map("node_meta")["rack"], "7");
            let names = tree.blocks("services").iter().map(|block| block.value()["name"].as_str());
            assert_eq!(names.collect::<Vec<_>>(), [Some("a"), Some("b")]);
        }
        assert!(hcl.blocks("services")[1].origin().ends_with("a.hcl: line 4: service \"b\""));
        let error = read("b.hcl", "ports {\nhttp = \"x\" }").expect_err("a string");
        assert!(error.contains("b.hcl: line 2: ports.http: expected a whole number"), "{error}");
        let error = read("c.hcl", "\nports { htp = 1 }").expect_err("unknown");
        assert!(error.contains("invalid config key ports.htp (line 2)"), "{error}");
    }

    #[test]
    fn files_of_the_image_are_read_once_and_its_addresses_yield_to_flags() {
        let dir = tempfile::tempdir().expect("a directory");
        let file = dir.path().join("a.json");
        std::fs::write(&file, r#"{"retry_join": ["a"], "bind_addr": "::1"}"#).expect("written");
        let address = [127, 0, 0, 2].into();
        let image = ImageSources {
            config_dir: Some(dir.path().to_owned()),
            addresses: vec![("A", "bind_addr", address), ("B", "client_addr", address)],
            ..ImageSources::default()
        };

        let given = given(&["-client=127.0.0.3", "-config-file", &file.display().to_string()]);
        let tree = load_with(&given, &image).expect("loads");
        assert_eq!(tree.texts("retry_join"), ["a"]);
        assert_eq!(tree.text("bind_addr"), Some("127.0.0.2"));
        assert_eq!(tree.text("client_addr"), Some("127.0.0.3"));
    }

    #[test]
    fn settings_of_the_flag_hcl_win() {
        let flags = ["-hcl", "node_name = \"b\" ports { dns = 1 }", "-node=a", "-http-port=2"];
        let tree = load(&given(&flags)).expect("loads");
        assert_eq!(tree.text("node_name"), Some("b"));
        assert_eq!((tree.int("ports.dns"), tree.int("ports.http")), (Some(1), Some(2)));
    }
}
