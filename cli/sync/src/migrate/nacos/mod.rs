//! `migrate -from=nacos://…`: copies the files and persistent instances of a Nacos server, and
//! mirrors its other instances.
//!
//! | module | contents |
//! |---|---|
//! | `client` | reads from Nacos |
//! | `files`, `persistent` | compare and copy files, and persistent instances |
//! | `follower` | repeats this for `-follow` |
//! | `target` | the namespace that gets the copies, and the report about them |

mod client;
mod files;
mod follower;
mod persistent;
mod target;

use cmdline::flags::ParsedArgs;
use cmdline::{CommandResult, Failure, out};
use futures_util::future::try_join_all;
use model::namespace::nacos::namespace_name;
use model::{DEFAULT_NAMESPACE, Name};

use self::client::{NAME, NacosClient, SourceNamespace};
use self::files::FileCopier;
use self::follower::NamespaceFollower;
use self::persistent::InstanceCopier;
use self::target::{CopyReport, CopyTarget};
use super::cluster::ClusterClient;
use super::inventory::SkippedItem;
use super::source::{MigrationMode, MigrationSource};
use super::{compare, copy};
use crate::address::SourceAddress;
use crate::services::nacos::{PORT, SCHEME};

pub(super) const SOURCE: MigrationSource = MigrationSource {
    scheme: SCHEME.name,
    port: PORT,
    run: |given, address, mode| Box::pin(run(given, address, mode)),
};

/// A namespace of Nacos, and the namespace of Muster that gets its data.
type NamespacePair = (SourceNamespace, Name);

async fn run(given: &ParsedArgs, address: &SourceAddress, mode: MigrationMode) -> CommandResult {
    let nacos = NacosClient::new(given, address).await?;
    let muster = ClusterClient::target(&given.with("namespace", DEFAULT_NAMESPACE)).await?;
    let [mut of_files, mut of_instances] = <[CopyReport; 2]>::default();
    let mut followers = Vec::new();
    for (source, name) in namespaces(given, &nacos).await? {
        let target = CopyTarget::open(&muster, mode, &source, &name).await?;
        let (mut files, mut instances) = (FileCopier::default(), InstanceCopier::new(nacos.url()));
        files.run(&nacos, &target, &mut of_files).await?;
        match nacos.instances(&source.id).await {
            Ok((_, persistent)) => instances.run(persistent, &target, &mut of_instances).await?,
            Err(why) => {
                let what = format!("the persistent instances in {name}");
                of_instances.omissions.push(SkippedItem::error(what, why));
            }
        }
        if mode == MigrationMode::Follow {
            followers.push(NamespaceFollower::new(&nacos, target, files, instances));
        }
    }
    let mut lines = [&of_files.lines[..], &of_instances.lines[..]].concat();
    let mut omissions = [&of_files.omissions[..], &of_instances.omissions[..]].concat();
    if mode == MigrationMode::Compare {
        lines.extend(omissions.iter().map(SkippedItem::line));
        return compare::report(lines);
    }
    let dry_run = mode == MigrationMode::DryRun;
    if dry_run {
        out::lines(lines);
    }
    for (what, report) in [("Files", of_files), ("Persistent instances", of_instances)] {
        copy::summary_for(NAME, what, report.total, report.lines.len(), dry_run);
    }
    let what = "history, beta and tag releases, users, and the settings of ephemeral services";
    omissions
        .push(SkippedItem::note(what, "only current files and persistent instances are copied"));
    let errors = copy::report(&omissions);
    if mode != MigrationMode::Follow {
        return copy::verdict(errors);
    }
    try_join_all(followers.into_iter().map(NamespaceFollower::run)).await.map(drop)
}

/// Returns all namespaces, or the one that the flags select.
async fn namespaces(
    given: &ParsedArgs,
    nacos: &NacosClient,
) -> Result<Vec<NamespacePair>, Failure> {
    let (id, target) = (given.get("from-nacos-namespace"), given.get("namespace"));
    let sources = match (id, target) {
        (None, None) => nacos.namespaces().await?,
        _ => vec![SourceNamespace { id: id.unwrap_or_default().to_owned(), ..Default::default() }],
    };
    let mut pairs: Vec<NamespacePair> = Vec::new();
    for mut source in sources {
        let own = namespace_name(&source.id);
        // Before version 3, Nacos finds the files of `public` only under the empty id.
        if own.is_none() && id.is_some() {
            source.id.clear();
        }
        let chosen = target.map(|name| Name::from(name.to_ascii_lowercase()));
        let name = chosen.or(own).unwrap_or(DEFAULT_NAMESPACE.into());
        if pairs.iter().any(|(_, other)| *other == name) {
            let text = format!(
                "two namespaces of Nacos would become {name}; move them one by one with \
                 -from-nacos-namespace and -namespace"
            );
            return Err(text.into());
        }
        pairs.push((source, name));
    }
    Ok(pairs)
}
