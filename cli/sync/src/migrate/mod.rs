//! `migrate`: moves a running Consul cluster to Muster.
//!
//! `read` turns the `records` of a cluster into the types of `inventory`. `plan` compares two
//! inventories without any I/O, and `write` carries out the result. `consul` combines these steps.
//! `snapshot` reads the same records from a file. `data_dir` is separate: it works on one machine.
//! `source` selects the module of another system by the scheme of `-from`. `mirror` follows the
//! instances of such a system.

mod cluster;
mod compare;
mod consul;
mod copy;
mod data_dir;
mod etcd;
mod eureka;
mod follow;
mod inventory;
mod mirror;
mod nacos;
mod plan;
mod read;
mod records;
pub(crate) mod snapshot;
mod source;
mod write;
mod zookeeper;

use std::path::Path;

use cmdline::flags::{Flag, Kind, ParsedArgs, flag};
use cmdline::{Command, CommandResult, no_arguments};

pub(crate) use self::inventory::{MIRROR_MARK, SOURCE_MARK};
use self::source::{MigrationMode, MigrationSource};
use crate::address::SourceAddress;

/// The sources other than Consul.
static SOURCES: &[MigrationSource] =
    &[self::etcd::SOURCE, self::eureka::SOURCE, self::nacos::SOURCE, self::zookeeper::SOURCE];

static FLAGS: &[Flag] = &[
    flag(
        "from",
        Kind::Value,
        "Address of a Consul agent: host:port, http://…, https://… or unix://…. Or a snapshot of Consul. Or the address of another system: etcd://…, eureka://…, nacos://… or zookeeper://…, each with [user:password@]host:port.",
    ),
    flag(
        "dry-run",
        Kind::Bool,
        "Print what would be copied, changed or left out, and change nothing. For Consul, it needs no Muster.",
    ),
    flag("compare", Kind::Bool, "List the differences. The exit code is 0 only if there are none."),
    flag(
        "follow",
        Kind::Bool,
        "Keep running. Mirror instances in both directions, and keys, tokens and all other data from Consul to Muster.",
    ),
    flag(
        "cleanup",
        Kind::Bool,
        "Remove the mirrors and records of -follow from Muster, and with -from also from Consul.",
    ),
    flag(
        "from-data-dir",
        Kind::Value,
        "Data directory of this machine's Consul agent. Registers its services and checks with the Muster agent.",
    ),
    flag(
        "from-nacos-namespace",
        Kind::Value,
        "Id of the only namespace of Nacos to move. With -namespace, it is public by default.",
    ),
    flag("from-prefix", Kind::Value, "Copy only those keys of etcd that have this prefix."),
    flag(
        "from-token",
        Kind::Value,
        "Token for Consul, with the policy global-management. For other systems, the password of the user in -from.",
    ),
    flag("from-token-file", Kind::Value, "File that holds this token."),
    flag("from-ca-file", Kind::Value, "Like -ca-file, for the source."),
    flag("from-ca-path", Kind::Value, "Like -ca-path, for the source."),
    flag("from-client-cert", Kind::Value, "Like -client-cert, for the source."),
    flag("from-client-key", Kind::Value, "Like -client-key, for the source."),
    flag("from-tls-server-name", Kind::Value, "Like -tls-server-name, for the source."),
    flag(
        "write-ca-config",
        Kind::Value,
        "Copy nothing, but write the root certificate of the snapshot in -from and its key to this new file, as connect.ca_config.",
    ),
];

pub(super) const COMMAND: Command = Command {
    name: "migrate",
    summary: "Moves a Consul cluster to Muster.

Copies keys, policies, roles, tokens with their secrets, auth methods, binding rules,
prepared queries, config entries, external nodes, and the settings of autopilot and
of the certificate authority. It names what it cannot copy.
It can be run again. Environment variables apply only to Muster.
To move a machine, see muster migrate prepare -help.
From etcd, it copies the keys that have no lease.
From ZooKeeper, it copies the persistent znodes.
From Eureka, -follow mirrors the instances.
From Nacos, it copies the configuration files, and -follow mirrors the instances.

    muster migrate -from=http://consul:8500 -from-token-file=consul.token -dry-run
    muster migrate -from=http://consul:8500 -from-token-file=consul.token -follow
    muster migrate -from=backup.snap
    muster migrate -from-data-dir=/opt/consul
    muster migrate -from=eureka://eureka1:8761 -follow
    muster migrate -from=nacos://nacos@nacos1:8848 -from-token-file=password.txt
    muster migrate -from=zookeeper://zk1:2181
    muster migrate -from=etcd://etcd1:2379 -namespace=kubernetes",
    arguments: "",
    flags: || FLAGS.to_vec(),
    client: true,
    run,
};

/// Refuses a flag that narrows the copy only for another kind of source. All would be copied.
fn refuse_foreign_flags(given: &ParsedArgs) -> CommandResult {
    let from = given.get("from").unwrap_or_default();
    let scheme = from.split_once("://").map(|(scheme, _)| scheme.trim_end_matches("+https"));

    for (flag, own) in [("from-prefix", "etcd"), ("from-nacos-namespace", "nacos")] {
        if given.get(flag).is_some() && scheme != Some(own) {
            return Err(format!("-{flag} works only with -from={own}://").into());
        }
    }
    Ok(())
}

fn run(given: &ParsedArgs) -> CommandResult {
    no_arguments(given)?;
    let modes = ["dry-run", "compare", "follow", "cleanup"];
    let modes: Vec<&str> = modes.into_iter().filter(|mode| given.is(mode)).collect();
    if let [first, second, ..] = modes[..] {
        return Err(format!("-{first} and -{second} cannot be used together").into());
    }
    if given.is("stale") {
        return Err("-stale cannot be used: a migration needs current data".into());
    }
    let mode = modes.first().copied();
    let action = match mode {
        Some("dry-run") => MigrationMode::DryRun,
        Some("compare") => MigrationMode::Compare,
        Some("follow") => MigrationMode::Follow,
        _ => MigrationMode::Copy,
    };
    if given.get("from").is_some() && given.get("from-data-dir").is_some() {
        return Err("-from and -from-data-dir cannot be used together".into());
    }
    refuse_foreign_flags(given)?;

    let file = given.get("from").and_then(snapshot::named_by);
    match (file, given.get("write-ca-config"), mode) {
        (Some(_), _, Some(mode @ ("follow" | "cleanup"))) => {
            return Err(format!("-{mode} needs a running Consul, and not a snapshot").into());
        }
        (Some(file), None, _) => {
            return client::run(consul::run(given, action, Some(snapshot::read(file)?)));
        }
        (Some(file), Some(to), None) => return snapshot::write_ca_config(file, Path::new(to)),
        (_, Some(_), _) => {
            return Err("-write-ca-config needs a snapshot in -from, and no other mode".into());
        }
        (None, None, _) => {}
    }

    for source in SOURCES {
        let from = given.get("from").unwrap_or_default();
        let Some(address) = SourceAddress::parse(given, from, source.scheme, source.port)? else {
            continue;
        };
        if mode == Some("cleanup") {
            return Err(format!("-cleanup does not work with {}://", source.scheme).into());
        }
        return client::run((source.run)(given, &address, action));
    }
    match (given.get("from"), given.get("from-data-dir"), mode) {
        (_, Some(dir), None | Some("dry-run")) => data_dir::run(given, dir, mode.is_some()),
        (_, Some(_), Some(mode)) => {
            Err(format!("-{mode} does not work with -from-data-dir").into())
        }
        (_, None, Some("cleanup")) => client::run(consul::clean_up(given)),
        (None, None, _) => {
            Err("name a Consul agent or a server of etcd, Eureka, Nacos or ZooKeeper with -from, or Consul's data with -from-data-dir".into())
        }
        (Some(_), None, _) => client::run(consul::run(given, action, None)),
    }
}
