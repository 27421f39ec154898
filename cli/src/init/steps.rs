//! The commands that remain for the user after `init` has written the folders.

use std::path::Path;

use cmdline::escape::quoted;

use super::authority::AuthorityRound;
use super::cluster::{ADMIN, CLIENTS, ClusterPlan, PlannedServer};
use super::config::{CA_FILE, CONFIG_DIR, MASTER_KEYS_FILE, SNAPSHOT_DIR};
use super::folders::{ENV_FILE, MANAGEMENT_FILE, OLD_CONFIG_FILE};
use crate::offline::certificates::CERTIFICATE_DAYS;

/// Returns the instructions for the folders in `dir`. Lines for a shell are indented.
pub(super) fn text(dir: &str, cluster: &ClusterPlan) -> String {
    let servers = start_servers(cluster);
    let clients = start(CLIENTS);
    let (option, env) = (dir_option(dir), env_file(dir));
    let notes = notes(cluster);
    format!(
        "Wrote the folders to {dir}. All of them contain secrets. Keep the folder {ADMIN} off the
machines of the cluster: it has the key of the certificate authority.

1. Install the package on all machines. Copy each server's folder to its machine, and start the server:

{servers}

2. On this machine, create the tokens of the agents:

    muster init -finish{option}

3. Copy the folder {CLIENTS} to every other machine, and start its agent:

    # on each client
    {clients}

4. On this machine, use the cluster with all permissions:

    . {env}
    muster members{notes}"
    )
}

/// Returns the instructions after an update of a running cluster. `needs_finish` says that tokens
/// must change. `new_servers` have been added, or have another address. `needs_restart` says that a reload
/// would not apply the new settings.
pub(super) fn after_update(
    dir: &str,
    needs_finish: bool,
    new_servers: &[&PlannedServer],
    needs_restart: bool,
) -> String {
    let (option, env) = (dir_option(dir), env_file(dir));
    let mut steps = Vec::new();
    if needs_finish {
        steps.push(format!(
            "On this machine, update the tokens and the addresses of the servers:\n\n    muster init -finish{option}\n    . {env}"
        ));
    }
    steps.extend(new_servers.iter().map(|PlannedServer { name, address, .. }| {
        format!("Copy the folder {name} to its machine, and start the server:\n\n    # on {address}\n    {}", start(name))
    }));
    if needs_restart {
        steps.push(restart_servers());
        steps.push(format!(
            "Give each client agent its folder, and restart it:\n\n    {}",
            start(CLIENTS)
        ));
    } else {
        steps.push(format!(
            "Copy the folder of each running agent to its machine, and install it, on one server at a time.
The agents do not need them at once. A reload is enough for new certificates and master keys:\n\n    {}",
            reload("FOLDER")
        ));
    }
    numbered(dir, &steps)
}

/// Returns the instructions after an update for which no server with data has answered.
pub(super) fn for_empty_servers(dir: &str, cluster: &ClusterPlan) -> String {
    let option = dir_option(dir);
    let env = env_file(dir);
    let steps = [
        format!(
            "No server with data has answered, so these folders are for empty servers. If yours still have their
data, repeat this command when it can reach them. Otherwise, copy each folder and start its server:\n\n{}",
            start_servers(cluster)
        ),
        format!(
            "On this machine, restore the newest snapshot, unless the cluster is new:\n\n    . {env}\n    muster snapshot restore FILE"
        ),
        format!("Create the tokens of the agents:\n\n    muster init -finish{option}"),
        format!(
            "If the servers have new addresses, give each client agent its folder:\n\n    {}",
            start(CLIENTS)
        ),
    ];
    numbered(dir, &steps)
}

/// Returns the instructions after `-rotate-tokens`.
pub(super) fn after_new_tokens(dir: &str, cluster: &ClusterPlan) -> String {
    let mut steps = vec![
        format!("Give each server its folder:\n\n    {}", reload("FOLDER")),
        format!("Give each client agent its folder:\n\n    {}", reload(CLIENTS)),
    ];
    if cluster.is_primary() {
        steps.push(update_of_others(dir));
    }
    steps.push(format!(
        "The old tokens are still valid. Delete them:\n\n    muster init -delete-old-tokens{}",
        dir_option(dir)
    ));
    numbered(dir, &steps)
}

/// Returns the instructions after `-rotate-authority`.
pub(super) fn after_round(dir: &str, round: AuthorityRound) -> String {
    let title = match round {
        AuthorityRound::TrustBoth => "Round 1 of 3: agents trust the old and the new authority.",
        AuthorityRound::UseNew => "Round 2 of 3: servers get certificates of the new authority.",
        AuthorityRound::DropOld => "Round 3 of 3: agents no longer trust the old authority.",
    };
    let agents = if round == AuthorityRound::UseNew { "" } else { " and client agent" };
    let mut steps = vec![
        update_of_others(dir),
        format!(
            "Give each server{agents} of all datacenters its folder:\n\n    {}",
            reload("FOLDER")
        ),
    ];
    if round != AuthorityRound::UseNew {
        steps.push(format!("Give {ADMIN}/{CA_FILE} to all browsers and programs that use TLS."));
    }
    if round != AuthorityRound::DropOld {
        steps.push(format!(
            "Begin the next round. It checks the servers, but not the client agents:\n\n    muster init -rotate-authority{}",
            dir_option(dir)
        ));
    }
    format!("{title}\n{}", numbered(dir, &steps))
}

/// Returns the instructions for a server that `-remove` has named.
pub(super) fn after_removal(server: &PlannedServer) -> String {
    format!(
        "\nDelete the folder {}. If that server still runs, stop it:\n\n    muster leave -http-addr={}",
        server.name,
        quoted(&format!("https://{}", server.https_address()))
    )
}

/// Returns the instructions after `-retire`. `members` are the retired servers in the WAN pool.
pub(super) fn after_retirement(dir: &str, name: &str, members: &[&str]) -> String {
    let option = dir_option(dir);
    let mut steps = Vec::new();
    if !members.is_empty() {
        let removal =
            |member: &&str| format!("    muster force-leave -wan -prune {}", quoted(member));
        steps.push(format!(
            "Stop the servers of {name}, and remove them. If one still runs, repeat this command afterwards:\n\n{}",
            members.iter().map(removal).collect::<Vec<_>>().join("\n")
        ));
    }
    steps.push(format!(
        "The disks of {name} have the gossip key, and the secrets of all global tokens. Rotate both:

    muster init -rotate-gossip-key{option}
    muster init -rotate-tokens{option}

Also replace the global tokens that init has not created. If the disks may be in other hands, their
certificates are too: add -rotate-authority, and run \"muster connect ca rotate\"."
    ));
    steps.push(format!("{}\n\nThat makes them forget {name}.", update_of_others(dir)));
    steps.push(format!(
        "Delete the directory of {name}. With it, -finish would create the tokens again."
    ));
    format!("{name} is retired.\n\n{}", numbers_before(&steps))
}

fn restart_servers() -> String {
    format!(
        "Copy each server's folder to its machine, and restart the server. Go on to the next one when
\"muster operator autopilot state\" shows that the cluster is healthy:\n\n    {}",
        start("FOLDER")
    )
}

fn update_of_others(dir: &str) -> String {
    format!(
        "If there are further datacenters, update the directory of each:\n\n    muster init -update -primary={} -dir=DIRECTORY",
        quoted(dir)
    )
}

fn numbered(dir: &str, steps: &[String]) -> String {
    format!(
        "Wrote the folders in {dir} again, with the current keys and with certificates for {CERTIFICATE_DAYS} days.
Settings that have changed are kept in {OLD_CONFIG_FILE}.\n\n{}",
        numbers_before(steps)
    )
}

fn numbers_before(steps: &[String]) -> String {
    let steps: Vec<String> =
        (1..).zip(steps).map(|(number, step)| format!("{number}. {step}")).collect();
    steps.join("\n\n")
}

fn start_servers(cluster: &ClusterPlan) -> String {
    let command =
        |one: &PlannedServer| format!("    # on {}\n    {}", one.address, start(&one.name));
    cluster.servers.iter().map(command).collect::<Vec<_>>().join("\n")
}

fn reload(folder: &str) -> String {
    format!("{} && sudo systemctl reload muster", install(folder))
}

fn dir_option(dir: &str) -> String {
    if dir == super::DIR { String::new() } else { format!(" -dir={}", quoted(dir)) }
}

fn env_file(dir: &str) -> String {
    // Begin a relative path with `./`, so that it cannot look like an option.
    quoted(&Path::new(".").join(dir).join(ADMIN).join(ENV_FILE).to_string_lossy())
}

/// Returns a paragraph for each optional part that needs something from the user.
fn notes(cluster: &ClusterPlan) -> String {
    let mut notes = vec![String::new()];
    let others: Vec<&str> = cluster.datacenters.others.keys().map(String::as_str).collect();
    if !others.is_empty() {
        notes.push(format!(
            "These servers and those of {} must reach each other's ports 8300 and 8302.",
            others.join(", ")
        ));
    }
    if let Some(server) = cluster.servers.first().filter(|_| cluster.features.has_ui) {
        notes.push(format!(
            "The web UI is at https://{}/ui/. Let your browser trust {ADMIN}/{CA_FILE},
and sign in with the token in {ADMIN}/{MANAGEMENT_FILE}.",
            server.https_address()
        ));
    }
    if cluster.features.master_keys.is_some() {
        notes.push(format!(
            "Keep {ADMIN}/{MASTER_KEYS_FILE} apart from your backups: without it, secret files are lost."
        ));
    }
    if cluster.features.has_backups {
        notes.push(format!(
            "The leader saves snapshots in {SNAPSHOT_DIR}. Copy them to other machines."
        ));
    }
    notes.join("\n\n")
}

/// Returns the command that installs the files of a folder and starts the package's service with
/// them. Files that are replaced remain as backups, which the agent does not read.
fn start(folder: &str) -> String {
    // Do not wait for a server, because it is not ready before the others have started.
    let option = if folder == CLIENTS { "" } else { " --no-block" };
    format!("{} && sudo systemctl restart{option} muster", install(folder))
}

fn install(folder: &str) -> String {
    format!("sudo install -b -o muster -m 600 -t {CONFIG_DIR} {}/*", quoted(folder))
}
