//! `init`: prepares a new cluster with TLS, encrypted gossip, and access control that denies by
//! default. With `-update`, it writes the folders of an existing one again.
//!
//! Only a running cluster can create tokens. So `init` chooses their secrets and writes them into
//! the agents' configuration, and `init -finish` creates tokens with these secrets later.
//!
//! | module | contents |
//! |---|---|
//! | `cluster` | the servers and secrets of the cluster, and the permissions of its tokens |
//! | `datacenters` | the other datacenters, and which one is the primary |
//! | `promotion` | asks the running cluster for these, and records them |
//! | `acl_setup` | the file with the policies and tokens that `-finish` creates |
//! | `features` | the web UI, adapters, a master key and scheduled snapshots |
//! | `extra_names` | further names and addresses in the servers' certificates |
//! | `directory` | reads the directory of an existing cluster |
//! | `gossip_key` | asks the running cluster for its gossip key, and replaces that |
//! | `update` | writes the folders of an existing cluster again |
//! | `probe` | asks the servers whether they have the stored authority and token |
//! | `tokens`, `authority` | replace the tokens, and the certificate authority |
//! | `config` | the configuration of servers and client agents |
//! | `folders` | writes the configuration, the certificates and the administrator's files |
//! | `steps` | the commands that remain for the user |
//! | `finish` | creates the tokens in the running cluster |
//! | `retire` | deletes the tokens of a datacenter that is gone |

mod acl_setup;
mod authority;
mod cluster;
mod config;
mod datacenters;
mod directory;
mod extra_names;
mod features;
mod finish;
mod folders;
mod gossip_key;
mod probe;
mod promotion;
mod retire;
mod steps;
mod tokens;
mod update;

use std::path::Path;

use cmdline::flags::{Flag, Kind, ParsedArgs, flag};
use cmdline::{Command, CommandResult, no_arguments, out};

use self::cluster::{ClusterPlan, PlannedToken};
use self::directory::ClusterDirectory;
pub use self::features::AdapterPort;
use self::gossip_key::running_key;

/// Default of `-dir`.
const DIR: &str = "muster-cluster";

static FLAGS: &[Flag] = &[
    flag(
        "dir",
        Kind::Value,
        "Directory for the folders. Default muster-cluster, or muster-DATACENTER with -primary.",
    ),
    flag("datacenter", Kind::Value, "Name of the datacenter. Default dc1."),
    flag("ui", Kind::Bool, "Let the servers serve the web UI over HTTPS."),
    flag(
        "adapter",
        Kind::List,
        "Adapter to turn on at its usual port, such as nacos: with TLS at each server's address, and at 127.0.0.1 of client agents. Apollo gets port 18080.",
    ),
    flag(
        "extra-name",
        Kind::List,
        "Further DNS name or IP address for the certificates of all servers, such as that of a load balancer.",
    ),
    flag("master-key", Kind::Bool, "Give the servers a master key for secret files."),
    flag(
        "backups",
        Kind::Bool,
        "Let the leader save a snapshot every hour, and keep 48. Default true.",
    ),
    flag(
        "primary",
        Kind::Value,
        "Directory that init wrote for the datacenter that is the primary one now. The new datacenter joins it, and shares its authority, gossip key and tokens.",
    ),
    flag(
        "update",
        Kind::Bool,
        "Write the folders of an existing directory again, with its current keys and new certificates. An argument adds a server, or gives the one with that name another address.",
    ),
    flag(
        "non-voting",
        Kind::List,
        "A server that never votes, as [<name>=]<address>. With -update, it may be an existing one.",
    ),
    flag(
        "remove",
        Kind::List,
        "With -update: name of a server that no longer belongs to the cluster, or a value of -extra-name.",
    ),
    flag(
        "rotate-gossip-key",
        Kind::Bool,
        "Replace the gossip key of the running cluster, and then do what -update does.",
    ),
    flag(
        "rotate-tokens",
        Kind::Bool,
        "Create a new management token and new tokens for the agents, and write the folders with them.",
    ),
    flag(
        "delete-old-tokens",
        Kind::Bool,
        "Delete the tokens that -rotate-tokens has replaced, after all agents have their new folders.",
    ),
    flag(
        "rotate-authority",
        Kind::Bool,
        "Write the folders for the next of the three rounds that replace the certificate authority.",
    ),
    flag(
        "retire",
        Kind::Value,
        "Name of a datacenter that is gone. Delete its tokens and policies, and list the failovers to it. -dir names the directory of the primary datacenter.",
    ),
    flag("finish", Kind::Bool, "Create the tokens of the agents, after the servers have started."),
    flag("wait", Kind::Value, "With -finish: how long to wait for the servers. Default 60s."),
];

/// Returns the command. `run` must call [`run`] with the list of all adapters.
pub const fn command(run: fn(&ParsedArgs) -> CommandResult) -> Command {
    Command {
        name: "init",
        summary: "Writes the files for a new cluster with TLS, a gossip key and access control.
The arguments are the IP addresses of the servers. The servers are named server-1, server-2 and so on,
unless a name precedes the address. The command creates a directory with a folder for each server, one
for client agents and one for the administrator, and prints the commands that remain.

    muster init -ui -adapter=nacos -master-key 10.0.0.1 10.0.0.2 10.0.0.3
    muster init -primary=muster-cluster -datacenter=paris ada=10.1.0.1 bob=10.1.0.2 eve=10.1.0.3
    muster init -update server-1=10.0.0.4",
        arguments: "[<name>=]<address>…",
        flags: || FLAGS.to_vec(),
        client: false,
        run,
    }
}

/// Runs the command. `adapters` has those that `-adapter` can name.
pub fn run(given: &ParsedArgs, adapters: &[AdapterPort]) -> CommandResult {
    let dir = given.get("dir").filter(|dir| !dir.is_empty());
    let directory = ClusterDirectory { path: Path::new(dir.unwrap_or(DIR)), flag: "dir" };
    if let Some(name) = given.get("retire") {
        no_arguments(given)?;
        return match other_flag(given, &["dir", "retire"]) {
            Some(other) => Err(format!("give only one of -retire and -{other}").into()),
            None => retire::run(name, &directory, adapters),
        };
    }
    if given.is("finish") {
        no_arguments(given)?;
        if let Some(name) = other_flag(given, &["dir", "finish", "wait"]) {
            out::error(format!(
                "warning: -{name} has no effect with -finish; -dir names the cluster"
            ));
        }
        return finish::run(&directory, adapters, given.duration("wait")?.unwrap_or(finish::WAIT));
    }
    if given.is("update") || update::ROTATIONS.iter().any(|name| given.is(name)) {
        return update::run(given, dir.unwrap_or(DIR), adapters);
    }
    if given.get("remove").is_some() {
        return Err("-remove needs -update".into());
    }
    create(given, dir, adapters)
}

/// Writes the directory of a new datacenter.
fn create(given: &ParsedArgs, dir: Option<&str>, adapters: &[AdapterPort]) -> CommandResult {
    let mut cluster = ClusterPlan::new(given.get("datacenter").unwrap_or("dc1"), &given.rest)?;
    cluster.change_servers(&[], &[], given.list("non-voting"))?;
    cluster.features.apply(given, adapters)?;
    cluster.extra_names.add(given.list("extra-name"))?;

    let mut usual_dir = DIR.to_owned();
    let mut joined = None;
    if let Some(primary) = given.get("primary") {
        let directory = ClusterDirectory { path: Path::new(primary), flag: "primary" };
        let primary = promotion::current_plan(&directory, adapters)?;
        cluster.join(&primary)?;
        cluster.is_first = false;
        cluster.replication_token = Some(PlannedToken::random());
        cluster.features.apollo_port = primary.features.apollo_port;
        cluster.gossip_key = running_key(&directory, &primary).unwrap_or(cluster.gossip_key);
        usual_dir = format!("muster-{}", cluster.datacenter);
        joined = Some((directory, primary));
    }

    let dir = dir.unwrap_or(&usual_dir);
    folders::create(Path::new(dir), &cluster)?;
    if let Some((directory, primary)) = joined {
        promotion::introduce(&directory, primary, &cluster);
    }
    out::lines(steps::text(dir, &cluster).lines());
    Ok(())
}

/// Returns the name of a given flag that is not among these.
fn other_flag(given: &ParsedArgs, allowed: &[&str]) -> Option<&'static str> {
    let mut names = FLAGS.iter().map(|flag| flag.name);
    names.find(|name| !allowed.contains(name) && given.get(name).is_some())
}
