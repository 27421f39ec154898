//! `migrate -from=etcd://…`: copies the keys of a running etcd cluster.

mod client;

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use etcd::messages::KeyValue;
use percent_encoding::{NON_ALPHANUMERIC, percent_encode};
use reqwest::Method;
use serde_json::Value;

use self::client::EtcdClient;
use super::cluster::{Cluster, RequestError};
use super::inventory::{KeyContent, Keys, Omission};
use super::plan::{Difference, keys};
use super::source::{Mode, Source, SourceAddress, about_source};
use super::{compare, copy, read, write};
use crate::cli::CommandResult;
use crate::cli::console::flags::ParsedArgs;
use crate::cli::console::out;

const NAME: &str = "etcd";

pub(super) const SOURCE: Source = Source { scheme: NAME, port: 2379, run };

/// The keys of etcd, sorted by how they are copied.
#[derive(Default)]
struct EtcdKeys {
    named: Keys,
    /// Keys whose names are not UTF-8, so that JSON cannot contain them.
    binary: Vec<KeyValue>,
    /// The names of the keys of each lease. They are not copied.
    leased: BTreeMap<i64, Vec<String>>,
}

fn run(given: &ParsedArgs, address: &SourceAddress, mode: Mode) -> CommandResult {
    if mode == Mode::Follow {
        return Err("-follow does not work with etcd://; run the command again instead".into());
    }
    let muster = Cluster::target(given)?;
    let prefix = given.get("from-prefix").unwrap_or_default();
    let reading = async {
        let etcd = EtcdClient::connect(given, address).await?;
        Ok::<_, String>((etcd.keys(prefix).await?, etcd.token.is_some()))
    };
    let ((revision, listed), has_users) =
        muster.run(reading).map_err(|error| about_source(NAME, &error))?;
    let source = EtcdKeys::new(listed);
    let mut target = read::keys(&muster)?;
    source.keep_comparable(&mut target, prefix);
    let mut binary = Vec::new();
    for key in &source.binary {
        binary.extend(binary_difference(&muster, key)?.map(|difference| (key, difference)));
    }
    if mode == Mode::Compare {
        let mut lines = keys::differences(NAME, &source.named, &target);
        lines.extend(binary.iter().map(|(key, found)| found.line_for(NAME, &describe(key))));
        return compare::report(lines);
    }

    out::line(format!("Read etcd at revision {revision}"));
    let dry_run = mode == Mode::DryRun;
    let mut omissions = source.lease_notes();
    if has_users {
        let why = "etcd does not reveal passwords; create them again with etcdctl";
        omissions.push(Omission::note("users and roles", why));
    }
    let mut written = copy::write_keys(&muster, &source.named, &target, dry_run, &mut omissions)?;
    for (key, difference) in binary {
        if dry_run {
            let verb = if difference == Difference::OnlyInSource { "create" } else { "update" };
            out::line(format!("{verb} {}", describe(key)));
        } else if let Some(why) =
            write::refusal(muster.write_bytes(Method::PUT, &path(key), &[], key.value.to_vec()))?
        {
            omissions.push(Omission::error(describe(key), why));
            continue;
        }
        written += 1;
    }
    copy::summary_for(NAME, "Keys", source.count(), written, dry_run);
    copy::verdict(copy::report(&omissions))
}

impl EtcdKeys {
    fn new(listed: Vec<KeyValue>) -> Self {
        let mut keys = Self::default();
        for key in listed {
            if key.lease != 0 {
                let name = String::from_utf8_lossy(&key.key).into_owned();
                keys.leased.entry(key.lease).or_default().push(name);
            } else if let Ok(name) = std::str::from_utf8(&key.key) {
                let content = KeyContent { value: key.value.to_vec(), ..KeyContent::default() };
                keys.named.insert(name.to_owned(), content);
            } else {
                keys.binary.push(key);
            }
        }
        keys
    }

    fn count(&self) -> usize {
        self.named.len() + self.binary.len() + self.leased.values().map(Vec::len).sum::<usize>()
    }

    /// Removes those of Muster's keys that say nothing about the copy.
    fn keep_comparable(&self, target: &mut Keys, prefix: &str) {
        // Lists show bytes that are not UTF-8 as the replacement character.
        let is_exact = |name: &String| !name.contains('\u{fffd}') || self.named.contains_key(name);
        target.retain(|name, _| name.starts_with(prefix) && is_exact(name));
        for name in self.leased.values().flatten() {
            target.remove(name);
        }
    }

    /// A copy of a leased key would outlive its program, and could hold a lock for ever.
    fn lease_notes(&self) -> Vec<Omission> {
        let notes = self.leased.iter().filter_map(|(lease, names)| {
            let first = keys::describe(names.first()?);
            let what = match names.len() - 1 {
                0 => format!("{first} of lease {lease:x}"),
                others => format!("{first} and {others} more of lease {lease:x}"),
            };
            Some(Omission::note(what, "its program must get a new lease and write again"))
        });
        notes.collect()
    }
}

fn binary_difference(muster: &Cluster, key: &KeyValue) -> Result<Option<Difference>, RequestError> {
    let Some(found) = muster.find::<Value>(&path(key), &[])? else {
        return Ok(Some(Difference::OnlyInSource));
    };
    let is_equal = found[0]["Value"].as_str().unwrap_or_default() == STANDARD.encode(&key.value);
    Ok((!is_equal).then(|| Difference::Fields(vec!["Value".to_owned()])))
}

fn path(key: &KeyValue) -> String {
    format!("/v1/kv/{}", percent_encode(&key.key, NON_ALPHANUMERIC))
}

fn describe(key: &KeyValue) -> String {
    keys::describe(&key.key.escape_ascii().to_string())
}
