//! `migrate -from=zookeeper://…`: copies the persistent znodes of a running ensemble.

mod client;

use std::collections::BTreeMap;

use ::client::{ApiError, https};
use cmdline::flags::ParsedArgs;
use cmdline::progress::Progress;
use cmdline::{CommandResult, out};
use model::Name;
use model::row::ZnodeV1;
use model::znode::{BATCH_MAX, copy as json};
use percent_encoding::percent_decode_str;
use serde_json::Value;

use self::client::{SourceTree, ZooKeeperClient};
use super::cluster::ClusterClient;
use super::inventory::SkippedItem;
use super::plan::DifferenceKind;
use super::source::{MigrationMode, MigrationSource};
use super::{compare, copy};
use crate::address::{SourceAddress, about_source, client_flags};
use crate::fields::text;

const NAME: &str = "ZooKeeper";
/// The route that lists and stores whole znodes.
const ROUTE: &str = "/v1/operator/znodes";
/// Size of the JSON in bytes after which a request gets no further znode.
const BATCH_BYTES: usize = 256 << 10;

pub(super) const SOURCE: MigrationSource = MigrationSource {
    scheme: "zookeeper",
    port: 2181,
    run: |given, address, mode| Box::pin(run(given, address, mode)),
};

/// Znodes by their paths, so that each comes after its parent.
type Znodes = BTreeMap<Name, ZnodeV1>;

async fn run(given: &ParsedArgs, address: &SourceAddress, mode: MigrationMode) -> CommandResult {
    if mode == MigrationMode::Follow {
        return Err("-follow does not work with zookeeper://; run the command again instead".into());
    }
    let muster = ClusterClient::target(given).await?;
    let (scheme, rest) = address.base.split_once("://").unwrap_or_default();
    let (host, top) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
    let top = percent_decode_str(top).decode_utf8_lossy();
    let read = async || {
        let tls = match scheme {
            "https" => Some(https::settings(&client_flags(given, &address.base)?, |_| None).await?),
            _ => None,
        };
        // This client blocks, and nothing else runs meanwhile.
        ZooKeeperClient::connect(host, tls.as_deref(), address.user_and_password().as_ref())?
            .read_tree(&top)
    };
    let SourceTree { mut persistent, ephemeral, unreadable } =
        read().await.map_err(|error| about_source(NAME, &error))?;
    if !top.is_empty()
        && !persistent.contains_key(&*top)
        && unreadable.iter().all(|(path, _)| **path != *top)
    {
        return Err(format!("{NAME} has no persistent {} to copy", describe(&top)).into());
    }
    let mut target = read_muster(&muster).await?;
    target.retain(|path, _| is_related(path, &top) && !is_reserved(path));
    let mut omissions = Vec::new();
    for (path, why) in unreadable {
        let is_ancestor = !is_within(&path, &top);
        if is_ancestor && target.remove(&path).is_some() {
            if mode != MigrationMode::Compare {
                omissions.push(SkippedItem::note(
                    describe(&path),
                    "it is unreadable, and Muster already has it",
                ));
            }
            continue;
        }
        if is_ancestor {
            persistent.retain(|below, _| !is_within(below, &path));
        }
        omissions.push(SkippedItem::error(format!("{} and those below it", describe(&path)), why));
    }
    let changes: Vec<(&ZnodeV1, DifferenceKind)> = (persistent.values())
        .filter_map(|znode| Some((znode, difference(znode, target.get(&znode.path))?)))
        .collect();
    if mode == MigrationMode::Compare {
        let mut lines: Vec<String> = omissions.iter().map(SkippedItem::line).collect();
        lines.extend(changes.iter().map(|(it, found)| found.line_for(NAME, &describe(&it.path))));
        target.retain(|path, it| !persistent.contains_key(path) && it.stat.kind.owner().is_none());
        lines.extend(target.keys().map(|path| DifferenceKind::OnlyInTarget.line(&describe(path))));
        return compare::report(lines);
    }

    let (mut written, dry_run) = (changes.len(), mode == MigrationMode::DryRun);
    if dry_run {
        out::lines(changes.iter().map(|(znode, difference)| {
            let verb =
                if *difference == DifferenceKind::OnlyInSource { "create" } else { "update" };
            format!("{verb} {}", describe(&znode.path))
        }));
    } else {
        let refused = write(&muster, changes.iter().map(|(znode, _)| *znode).collect()).await?;
        written = written.saturating_sub(refused.len());
        omissions.extend(refused);
    }
    if let Some(first) = ephemeral.iter().min() {
        let what = format!("ephemeral znodes ({}), such as \"{first}\"", ephemeral.len());
        omissions.push(SkippedItem::note(what, "their programs create them again"));
    }
    copy::summary_for(NAME, "Persistent znodes", persistent.len(), written, dry_run);
    copy::verdict(copy::report(&omissions))
}

fn describe(path: &str) -> String {
    format!("znode \"{path}\"")
}

/// Whether a path is `top` or below it. For the root, `top` may be empty.
fn is_within(path: &str, top: &str) -> bool {
    let rest = path.strip_prefix(top.trim_end_matches('/'));
    rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

/// Whether a path is `top`, one of its descendants, or one of its ancestors.
fn is_related(path: &str, top: &str) -> bool {
    is_within(path, top) || is_within(top, path)
}

/// Whether a znode describes the servers themselves.
fn is_reserved(path: &str) -> bool {
    is_within(path, "/zookeeper")
}

/// Compares a znode with its copy. Times do not count, and Muster may have used more sequence numbers.
fn difference(source: &ZnodeV1, copy: Option<&ZnodeV1>) -> Option<DifferenceKind> {
    let Some(copy) = copy else { return Some(DifferenceKind::OnlyInSource) };
    let fields = [
        ("Kind", source.stat.kind != copy.stat.kind),
        ("Data", source.data != copy.data),
        ("ACL", source.acl != copy.acl),
        (
            "CreateIndex",
            source.stat.create_index.0 > 0 && source.stat.create_index != copy.stat.create_index,
        ),
        ("Version", source.stat.version != copy.stat.version),
        ("ACLVersion", source.stat.acl_version != copy.stat.acl_version),
        ("Sequence", source.stat.creations > copy.stat.creations),
    ];
    DifferenceKind::in_marked(&fields)
}

async fn read_muster(muster: &ClusterClient) -> Result<Znodes, ApiError> {
    let (mut znodes, mut after) = (Znodes::new(), Name::default());
    loop {
        let page: Vec<Value> = muster.get(ROUTE, &[("after", &after)]).await?;
        if page.is_empty() {
            return Ok(znodes);
        }
        for znode in &page {
            let znode = json::from_json(znode).map_err(ApiError::Malformed)?;
            after = Name::clone(&znode.path);
            znodes.insert(Name::clone(&znode.path), znode);
        }
    }
}

/// Stores znodes in Muster, and returns those that were refused.
async fn write(
    muster: &ClusterClient,
    znodes: Vec<&ZnodeV1>,
) -> Result<Vec<SkippedItem>, ApiError> {
    let progress = Progress::count("Copying znodes", znodes.len() as u64);
    let (mut refused, mut valid) = (Vec::new(), Vec::new());
    for znode in znodes {
        match json::validate(znode) {
            Ok(()) => valid.push(znode),
            Err(_) => refused.push(SkippedItem::error(describe(&znode.path), "it exceeds a limit")),
        }
    }
    let mut texts = valid.into_iter().map(|znode| json::to_json(znode).to_string()).peekable();
    while texts.peek().is_some() {
        let (mut batch, mut bytes) = (Vec::new(), 0);
        while let Some(text) = texts.next_if(|_| bytes < BATCH_BYTES && batch.len() < BATCH_MAX) {
            bytes += text.len();
            batch.push(text);
        }
        let failures: Vec<Value> =
            muster.put(ROUTE, format!("[{}]", batch.join(",")).into()).await?;
        refused.extend(
            failures
                .iter()
                .map(|it| SkippedItem::error(describe(text(it, "Path")), text(it, "Error"))),
        );
        progress.add(batch.len() as u64);
    }
    Ok(refused)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn part_of_a_tree_has_its_ancestors_but_not_its_siblings() {
        let paths = ["/", "/a", "/a/b", "/a/b/c", "/a/bc", "/ab"];
        assert_eq!(
            paths.map(|path| is_related(path, "/a/b")),
            [true, true, true, true, false, false]
        );
        assert_eq!(paths.map(|path| is_related(path, "")), [true; 6]);
    }
}
