//! Checks that each crate uses only certain other crates (docs/ARCHITECTURE.md). Dependencies that
//! only tests need are not restricted.

use std::collections::{BTreeMap, BTreeSet};

use crate::{manifests, read, root};

/// The crates of this repository that a protocol adapter may use.
const OF_ADAPTERS: &[&str] = &["model", "formats", "rt", "cluster", "adapter"];

/// For each crate: its name, the crates of this repository that it may use, and the libraries that
/// it must not use.
const RULES: &[(&str, &[&str], &[&str])] = &[
    ("model", &[], &["tokio", "foca", "openraft", "redb", "axum"]),
    ("formats", &["model"], &["tokio"]),
    ("archives", &["model", "formats", "rt"], &["tokio"]),
    ("template", &["model", "formats"], &["tokio"]),
    ("rt", &[], &[]),
    ("tls", &["model", "rt"], &[]),
    ("net", &["model", "rt", "tls"], &["openraft", "redb"]),
    ("state", &["model"], &["tokio", "openraft", "redb", "rand"]),
    ("server", &["model", "formats", "rt", "tls", "net", "state"], &["axum", "hickory-proto"]),
    ("gossip", &["model", "rt", "tls"], &["openraft", "redb", "axum"]),
    ("peers", &["model", "rt"], &["openraft", "foca", "redb", "axum"]),
    ("cluster", &["model", "rt", "tls", "peers", "fake-gossip"], &["openraft", "foca", "axum"]),
    ("fake-gossip", &["model"], &[]),
    ("listener", &["model", "rt", "tls"], &["openraft", "foca"]),
    ("adapter", &["model", "rt", "tls", "cluster", "listener"], &["openraft", "foca"]),
    ("proxy", &["client", "model", "rt", "tls", "listener"], &["openraft", "foca"]),
    ("apollo", OF_ADAPTERS, &[]),
    ("etcd", OF_ADAPTERS, &[]),
    ("eureka", OF_ADAPTERS, &[]),
    ("nacos", &["model", "formats", "rt", "cluster", "adapter", "archives"], &[]),
    ("polaris", OF_ADAPTERS, &[]),
    ("spring", OF_ADAPTERS, &[]),
    ("xds", OF_ADAPTERS, &[]),
    ("zookeeper-core", &["model", "rt"], &["axum", "hyper"]),
    ("zookeeper", &["model", "rt", "cluster", "adapter", "zookeeper-core"], &[]),
    (
        "agent",
        &[
            "model", "formats", "rt", "tls", "net", "gossip", "cluster", "listener", "template",
            "peers", "archives",
        ],
        &["openraft", "foca"],
    ),
    ("manual", &[], &["tokio"]),
    ("cmdline", &["formats", "model", "rt"], &["openraft", "foca"]),
    ("client", &["cmdline", "model", "rt", "tls"], &["openraft", "foca"]),
    (
        "cli",
        &["archives", "client", "cmdline", "formats", "model", "rt", "tls"],
        &["openraft", "foca"],
    ),
    (
        "sync",
        &[
            "client",
            "cmdline",
            "etcd",
            "eureka",
            "formats",
            "model",
            "nacos",
            "rt",
            "spring",
            "tls",
            "zookeeper-core",
        ],
        &["openraft", "foca"],
    ),
    (
        "node",
        &[
            "model", "rt", "tls", "net", "gossip", "cluster", "listener", "agent", "server",
            "adapter",
        ],
        &["openraft", "foca"],
    ),
    (
        "muster",
        &[
            "node",
            "cli",
            "client",
            "cmdline",
            "manual",
            "sync",
            "model",
            "proxy",
            "rt",
            "tls",
            "net",
            "gossip",
            "cluster",
            "listener",
            "agent",
            "server",
            "formats",
            "template",
            "adapter",
            "apollo",
            "etcd",
            "eureka",
            "nacos",
            "polaris",
            "spring",
            "xds",
            "zookeeper",
            "zookeeper-core",
        ],
        &[],
    ),
    (
        "sim",
        &[
            "model",
            "cluster",
            "rt",
            "tls",
            "net",
            "gossip",
            "peers",
            "state",
            "server",
            "zookeeper-core",
            "node",
            "agent",
            "adapter",
            "eureka",
            "nacos",
            "polaris",
        ],
        &[],
    ),
    (
        "fuzz",
        &[
            "formats",
            "template",
            "net",
            "gossip",
            "peers",
            "cluster",
            "listener",
            "agent",
            "server",
            "adapter",
            "apollo",
            "etcd",
            "eureka",
            "nacos",
            "polaris",
            "spring",
            "sync",
            "xds",
            "zookeeper-core",
        ],
        &[],
    ),
    ("support", &["rt", "zookeeper-core"], &[]),
    ("test-features", &["adapter", "cluster"], &[]),
    ("benchmark", &["model", "adapter", "etcd", "zookeeper-core", "support"], &[]),
    ("nacos-client", &[], &[]),
];

#[test]
fn dependencies_point_one_way() {
    let texts: Vec<String> = manifests().iter().map(|path| read(path)).collect();
    let crates: BTreeMap<&str, Vec<&str>> =
        texts.iter().map(|text| (package_name(text), dependencies(text))).collect();
    assert!(crates["server"].contains(&"state"), "the manifests were not understood");
    for (name, used) in &crates {
        let Some((_, allowed, banned)) = RULES.iter().find(|rule| rule.0 == *name) else {
            panic!("add the crate {name} to RULES in {}", file!());
        };
        for other in used {
            let may_use = match crates.contains_key(other) {
                true => allowed.contains(other),
                false => !banned.contains(other),
            };
            assert!(may_use, "{name} must not use {other}");
        }
    }
}

/// The log treats a crate that it does not know as a library, and hides its debug lines.
#[test]
fn the_log_knows_each_crate_that_logs() {
    let mut paths = manifests();
    paths.retain(|path| !path.starts_with(root().join("tests")));
    let texts: Vec<String> = paths.iter().map(|path| read(path)).collect();
    let logging = texts.iter().filter(|text| dependencies(text).contains(&"tracing"));
    let logging: BTreeSet<&str> = logging.map(|text| package_name(text)).collect();

    let source = read(&root().join("src/log/mod.rs"));
    let (_, rest) = source.split_once("const CRATES").expect("the list exists");
    let (list, _) = rest.split_once("];").expect("the list ends");
    let listed: BTreeSet<&str> = list.split('"').skip(1).step_by(2).collect();

    assert_eq!(listed, logging, "correct CRATES in src/log/mod.rs");
}

fn package_name(manifest: &str) -> &str {
    let (_, rest) = manifest.split_once("[package]\nname = \"").expect("a package with a name");
    rest.split('"').next().unwrap_or_default()
}

/// Returns the names of the dependencies, including those for build scripts and single platforms.
fn dependencies(manifest: &str) -> Vec<&str> {
    let mut names = Vec::new();
    let mut is_in_list = false;
    for line in manifest.lines() {
        if line.starts_with('[') {
            is_in_list = line.ends_with("dependencies]")
                && !line.ends_with("dev-dependencies]")
                && !line.starts_with("[workspace");
        } else if is_in_list {
            names.extend(line.split(['.', ' ', '=']).next());
        }
    }
    names
}
