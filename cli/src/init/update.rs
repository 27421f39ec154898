//! `init -update`, and the options that replace a secret: writes the folders of an existing cluster
//! again, after checking that they fit its servers.

use std::net::SocketAddr;
use std::path::Path;

use cmdline::flags::ParsedArgs;
use cmdline::{CommandResult, out};

use super::cluster::{ADMIN, ClusterPlan, PlannedServer};
use super::config::CA_FILE;
use super::directory::ClusterDirectory;
use super::features::AdapterPort;
use super::finish::{self, WAIT};
use super::folders::{self, CA_KEY_FILE, MANAGEMENT_FILE};
use super::gossip_key::{ClusterKeyring, running_key};
use super::probe::{self, ServerReaction};
use super::{authority, promotion, steps, tokens};

/// The options that do more than `-update`. They exclude each other.
pub(super) const ROTATIONS: [&str; 4] =
    ["rotate-gossip-key", "rotate-tokens", "delete-old-tokens", "rotate-authority"];

pub(super) fn run(given: &ParsedArgs, dir: &str, adapters: &[AdapterPort]) -> CommandResult {
    let mut rotations = ROTATIONS.into_iter().filter(|name| given.is(name));
    if let (Some(one), Some(other)) = (rotations.next(), rotations.next()) {
        return Err(format!("give only one of -{one} and -{other}").into());
    }

    let directory = ClusterDirectory { path: Path::new(dir), flag: "dir" };
    let primary = given
        .get("primary")
        .map(|path| ClusterDirectory { path: Path::new(path), flag: "primary" });
    let before = promotion::current_plan(&directory, adapters)?;
    let of_primary =
        primary.as_ref().map(|it| promotion::current_plan(it, adapters)).transpose()?;
    let mut cluster = changed_plan(given, &directory, &before, of_primary.as_ref(), adapters)?;

    // The new folders get the authority and the management token of this directory.
    let source = primary.as_ref().unwrap_or(&directory);
    let token_server = check_servers(source, &before, &mut cluster)?;
    let primary_name = cluster.primary_name().to_owned();
    let token_server = || {
        let missing = "no server of the primary datacenter answers, so nothing was changed";
        let server = source.client_for(token_server.ok_or(missing)?);
        server.map(|server| server.in_datacenter(&primary_name))
    };
    if !given.is("rotate-gossip-key") {
        cluster.gossip_key = running_key(source, &before).unwrap_or(cluster.gossip_key);
    }

    let steps = if given.is("rotate-authority") {
        token_server()?;
        steps::after_round(dir, authority::write_next_round(&directory, &mut cluster)?)
    } else if given.is("rotate-tokens") {
        tokens::replace(&token_server()?, &mut cluster)?;
        folders::write_all(directory.path, &cluster)?;
        finish::run(&directory, adapters, WAIT)?;
        steps::after_new_tokens(dir, &cluster)
    } else if given.is("delete-old-tokens") {
        token_server()?;
        cluster.old_secrets.revoked.append(&mut cluster.old_secrets.replaced);
        folders::write_all(directory.path, &cluster)?;
        finish::run(&directory, adapters, WAIT)?;
        String::new()
    } else if given.is("rotate-gossip-key") {
        let mut keyring = ClusterKeyring::find(source, &before)?;
        keyring.use_new_key()?;
        cluster.gossip_key.clone_from(&keyring.current);
        folders::write_all(directory.path, &cluster)?;
        keyring.remove_old_keys()?;
        usual_steps(dir, &before, &cluster)
    } else {
        folders::write_all(directory.path, &cluster)?;
        usual_steps(dir, &before, &cluster)
    };

    if let Some((directory, plan)) = primary.as_ref().zip(of_primary) {
        promotion::introduce(directory, plan, &cluster);
    }

    out::lines(steps.lines());
    for old in &before.servers {
        if cluster.servers.iter().all(|server| server.name != old.name) {
            out::lines(steps::after_removal(old).lines());
        }
    }
    Ok(())
}

/// Returns the plan of a directory with the changes that the options and arguments ask for.
fn changed_plan(
    given: &ParsedArgs,
    directory: &ClusterDirectory<'_>,
    before: &ClusterPlan,
    primary: Option<&ClusterPlan>,
    adapters: &[AdapterPort],
) -> Result<ClusterPlan, String> {
    let dir = directory.path.display();
    let mut cluster = ClusterPlan {
        datacenters: before.datacenters.clone(),
        answering_servers: before.answering_servers.clone(),
        ..directory.plan(adapters)?
    };
    if given.get("datacenter").is_some_and(|name| !name.eq_ignore_ascii_case(&cluster.datacenter)) {
        let own = &cluster.datacenter;
        return Err(format!("{dir} is the directory of {own}; name another with -dir"));
    }

    if let Some(primary) = primary {
        // This directory cannot learn of a promotion if its servers are lost, or its token is outdated.
        let knows_more = primary.datacenters.promotions > cluster.datacenters.promotions
            && (primary.datacenters.others.contains_key(&cluster.datacenter)
                || cluster.datacenters.others.contains_key(&primary.datacenter));
        if !knows_more && cluster.datacenters.primary.as_ref() != Some(&primary.datacenter) {
            return Err(format!(
                "{} is not the primary datacenter of {dir}; that is {}",
                primary.datacenter,
                cluster.primary_name()
            ));
        }
        cluster.join(primary)?;
    }
    cluster.features.apply(given, adapters)?;
    cluster.extra_names.add(given.list("extra-name"))?;
    cluster.change_servers(given.list("remove"), &given.rest, given.list("non-voting"))?;
    Ok(cluster)
}

/// Fails if folders from `source` would undo a change of the management token or of the authority.
/// Notes in the plan whether the servers are empty, and returns one that can create tokens.
fn check_servers(
    source: &ClusterDirectory<'_>,
    before: &ClusterPlan,
    cluster: &mut ClusterPlan,
) -> Result<Option<SocketAddr>, String> {
    let own = before.https_addresses();
    let of_primary = cluster.datacenters.primary_servers();
    let mut reactions = probe::ask(&[&own[..], of_primary].concat(), source, None)?;
    // The address of a server that is replaced may belong to another cluster by now.
    let staying = [&cluster.https_addresses()[..], of_primary].concat();
    reactions.retain(|(at, it)| *it != ServerReaction::OtherAuthority || staying.contains(at));

    // Only the primary datacenter knows for certain which tokens exist.
    let owns_tokens = |at: &SocketAddr| cluster.is_primary() || of_primary.contains(at);
    let admin = source.path.join(ADMIN).display().to_string();
    for (address, reaction) in &reactions {
        let (fault, remedy) = match reaction {
            ServerReaction::RefusesToken if owns_tokens(address) => (
                format!("refuses the token in {admin}/{MANAGEMENT_FILE}"),
                "write the secret of a current management token into that file".to_owned(),
            ),
            ServerReaction::OtherAuthority => (
                format!("has a certificate of another authority than {admin}/{CA_FILE}"),
                format!(
                    "put the current authority into that file and its key into {CA_KEY_FILE}, or \
                     stop the server if its own files are outdated"
                ),
            ),
            _ => continue,
        };
        let has_others = !cluster.datacenters.others.is_empty() && source.flag == "dir";
        let other = if has_others {
            "name the primary datacenter's directory with -primary, or "
        } else {
            ""
        };
        let server = before.server_at(*address);
        return Err(format!("{server} {fault}, so nothing was written; {other}{remedy}"));
    }

    let accepting =
        reactions.iter().find(|(at, it)| *it == ServerReaction::Accepts && owns_tokens(at));
    let token_server = accepting.map(|(at, _)| at).or(cluster.answering_servers.first()).copied();
    cluster.has_empty_servers =
        reactions.iter().all(|(at, it)| *it == ServerReaction::Absent || !own.contains(at));
    Ok(token_server)
}

fn usual_steps(dir: &str, before: &ClusterPlan, cluster: &ClusterPlan) -> String {
    if cluster.has_empty_servers {
        return steps::for_empty_servers(dir, cluster);
    }

    let is_new = |server: &&PlannedServer| {
        before.servers.iter().all(|old| (&old.name, old.address) != (&server.name, server.address))
    };
    let new_servers: Vec<_> = cluster.servers.iter().filter(is_new).collect();
    let needs_finish = !new_servers.is_empty()
        || before.servers.len() != cluster.servers.len()
        || cluster.lacks_replication_token();
    let has_other_role = |server: &PlannedServer| {
        before.servers.iter().any(|old| old.name == server.name && old.is_voter != server.is_voter)
    };
    let needs_restart = cluster.features.need_restart(&before.features)
        || cluster.servers.iter().any(has_other_role);
    steps::after_update(dir, needs_finish, &new_servers, needs_restart)
}
