//! `init -rotate-authority`: replaces the certificate authority in three rounds.
//!
//! The first certificate in the authority's file signs, and agents trust all of them. The file has the
//! old and the new one after round 1, the new and the old one after round 2, and then only the new one.

use std::fs;
use std::net::SocketAddr;

use cmdline::out;

use super::cluster::{ADMIN, ClusterPlan};
use super::directory::ClusterDirectory;
use super::probe::{self, ServerReaction};
use super::{folders, promotion};
use crate::offline::certificates::{self, CA_DAYS, CertificateWithKey};

/// These two files have the new authority until the last round is written.
const NEXT_FILE: &str = "next-ca.pem";
const NEXT_KEY_FILE: &str = "next-ca-key.pem";

/// What the folders of a round make the agents do.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum AuthorityRound {
    TrustBoth,
    UseNew,
    DropOld,
}

/// Writes the folders of the next round, if the servers have those of the last one.
pub(super) fn write_next_round(
    directory: &ClusterDirectory<'_>,
    cluster: &mut ClusterPlan,
) -> Result<AuthorityRound, String> {
    if !cluster.is_primary() {
        return Err(format!(
            "all datacenters share the authority; replace it in the directory of {}",
            cluster.primary_name()
        ));
    }

    let next = next_authority(directory)?;
    let trusted = cluster.authority.certificate.clone();
    let (round, certificate) = match trusted.split_once(&next.certificate) {
        None => (AuthorityRound::TrustBoth, format!("{}\n{}", trusted.trim(), next.certificate)),
        Some(("", _)) => (AuthorityRound::DropOld, next.certificate.clone()),
        Some((old, _)) => (AuthorityRound::UseNew, format!("{}{old}", next.certificate)),
    };
    if round != AuthorityRound::TrustBoth {
        check_installed(directory, cluster)?;
        cluster.authority.key = next.key;
    }
    cluster.authority.certificate = certificate;
    folders::write_all(directory.path, cluster)?;

    if round == AuthorityRound::DropOld {
        for file in [NEXT_FILE, NEXT_KEY_FILE].map(|name| directory.in_admin(name)) {
            let removed = fs::remove_file(&file);
            removed.map_err(|error| format!("cannot delete {}: {error}", file.display()))?;
        }
    }
    Ok(round)
}

/// Reads the new authority, and first creates it if there is none.
fn next_authority(directory: &ClusterDirectory<'_>) -> Result<CertificateWithKey, String> {
    if !directory.in_admin(NEXT_FILE).exists() {
        let new = certificates::self_signed(&certificates::authority(CA_DAYS, None))?;
        let files = [(NEXT_KEY_FILE, &new.key), (NEXT_FILE, &new.certificate)];
        folders::write_folder(&directory.path.join(ADMIN), &files)?;
    }
    directory.authority(NEXT_FILE, NEXT_KEY_FILE)
}

/// Fails unless the servers of all datacenters show certificates of the current round.
fn check_installed(directory: &ClusterDirectory<'_>, cluster: &ClusterPlan) -> Result<(), String> {
    let name = cluster.name_of_round();
    let own = cluster.https_addresses();
    let mut reactions = probe::ask(&own, directory, name.as_deref())?;
    if let Some((server, _)) = reactions.iter().find(|(_, it)| *it == ServerReaction::Accepts) {
        let others = other_datacenters(*server, directory, &cluster.datacenter)?;
        reactions.extend(probe::ask(&others, directory, name.as_deref())?);
    }

    let mut late = Vec::new();
    for (server, reaction) in reactions {
        match reaction {
            ServerReaction::Accepts => {}
            // The administrator's machine need not reach other datacenters.
            ServerReaction::Absent if !own.contains(&server) => out::error(format!(
                "warning: cannot check whether the server at {server} has the folder of the last round"
            )),
            _ => late.push(cluster.server_at(server)),
        }
    }
    if late.is_empty() {
        return Ok(());
    }
    Err(format!(
        "these servers do not run with the folder of the last round: {}; install it, reload them, \
         and repeat this command",
        late.join(", ")
    ))
}

/// Returns the HTTPS addresses of the servers of the other datacenters.
fn other_datacenters(
    server: SocketAddr,
    directory: &ClusterDirectory<'_>,
    own: &str,
) -> Result<Vec<SocketAddr>, String> {
    let members = promotion::wan_members(server, directory)?;
    let others = members.iter().filter(|member| member.tag("dc") != own);
    Ok(others.filter_map(promotion::https_address).collect())
}
