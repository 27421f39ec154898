//! `tls ca create` and `tls cert create`: create a certificate authority, and certificates for
//! agents and users. Nothing is sent to an agent.

use std::net::Ipv6Addr;
use std::path::Path;

use cmdline::flags::{Flag, Kind, ParsedArgs, flag};
use cmdline::{Command, CommandResult, Failure, no_arguments, out};
use rcgen::string::Ia5String;
use rcgen::{CidrSubnet, GeneralSubtree, NameConstraints, SanType};
use tls::CertificateIssuer;

use super::certificates::{self, CA_DAYS, CERTIFICATE_DAYS, CertificateWithKey, failed, write_new};

/// Longest validity of a certificate in days.
const DAYS_MAX: u64 = 36_500;
/// Highest number in the name of a certificate's file.
const FILES_MAX: usize = 10_000;

static CA: &[Flag] = &[
    flag(
        "days",
        Kind::Value,
        "Number of days for which the authority is valid. Default 1825 (five years).",
    ),
    flag("domain", Kind::Value, "DNS domain of the cluster. Default consul."),
    flag(
        "name-constraint",
        Kind::Bool,
        "Limit the authority to names in the domain, localhost and loopback addresses.",
    ),
    flag(
        "additional-name-constraint",
        Kind::List,
        "With -name-constraint: another domain for which the authority may sign certificates.",
    ),
    flag("common-name", Kind::Value, "Name of the authority. Default: Muster Agent CA, a number."),
    flag("cluster-id", Kind::Value, "Id of the cluster, for the SPIFFE URI of the authority."),
];

static CERT: &[Flag] = &[
    flag("server", Kind::Bool, "Create a certificate for a server."),
    flag("client", Kind::Bool, "Create a certificate for an agent that is not a server."),
    flag("cli", Kind::Bool, "Create a certificate for a user of the command line."),
    flag("ca", Kind::Value, "File with the authority. Default <domain>-agent-ca.pem."),
    flag(
        "key",
        Kind::Value,
        "File with the authority's private key. Default <domain>-agent-ca-key.pem.",
    ),
    flag("days", Kind::Value, "Number of days for which the certificate is valid. Default 365."),
    flag("dc", Kind::Value, "Datacenter of the agent. Default dc1."),
    flag("domain", Kind::Value, "DNS domain of the cluster. Default consul."),
    flag("node", Kind::Value, "With -server: also add the name of this node."),
    flag("additional-dnsname", Kind::List, "Another DNS name of the agent."),
    flag("additional-ipaddress", Kind::List, "Another IP address of the agent."),
];

pub(crate) const COMMANDS: [Command; 2] = [
    Command {
        name: "tls ca create",
        summary: "Creates a certificate authority for the TLS of a cluster.",
        arguments: "",
        flags: || CA.to_vec(),
        client: false,
        run: create_ca,
    },
    Command {
        name: "tls cert create",
        summary: "Creates a certificate, signed by the authority from tls ca create.",
        arguments: "",
        flags: || CERT.to_vec(),
        client: false,
        run: create_certificate,
    },
];

fn create_ca(given: &ParsedArgs) -> CommandResult {
    no_arguments(given)?;
    let domain = label(given, "domain", "consul")?;
    let (file, key_file) = (format!("{domain}-agent-ca.pem"), format!("{domain}-agent-ca-key.pem"));
    for path in [&file, &key_file] {
        if Path::new(path).symlink_metadata().is_ok() {
            return Err(Failure::Verbatim(format!("{path} already exists.")));
        }
    }
    let name = given.get("common-name").filter(|name| !name.is_empty());
    let mut params = certificates::authority(days(given, CA_DAYS)?, name);
    if given.is("name-constraint") {
        let more = given.list("additional-name-constraint").iter().map(String::as_str);
        let names = more.chain([&*domain, "localhost"]).filter(|name| !name.is_empty());
        let names = names.map(|name| GeneralSubtree::DnsName(name.to_owned()));
        // If no IP address were listed, the authority could sign certificates for all addresses
        // (RFC 5280 §4.2.1.10).
        let loopback = [
            CidrSubnet::from_v4_prefix([127, 0, 0, 0], 8),
            CidrSubnet::from_v6_prefix(Ipv6Addr::LOCALHOST.octets(), 128),
        ];
        let permitted = names.chain(loopback.map(GeneralSubtree::IpAddress)).collect();
        params.name_constraints =
            Some(NameConstraints { permitted_subtrees: permitted, excluded_subtrees: Vec::new() });
    }
    if let Some(id) = given.get("cluster-id").filter(|id| !id.is_empty()) {
        let uri = Ia5String::try_from(format!("spiffe://{id}.{domain}")).map_err(failed)?;
        params.subject_alt_names.push(SanType::URI(uri));
    }
    save(&file, &key_file, &certificates::self_signed(&params)?)
}

fn create_certificate(given: &ParsedArgs) -> CommandResult {
    no_arguments(given)?;
    let roles = ["server", "client", "cli"];
    let mut chosen = roles.into_iter().filter(|role| given.is(role));
    let (Some(role), None) = (chosen.next(), chosen.next()) else {
        let text = "Please provide either -server, -client, or -cli";
        return Err(Failure::Verbatim(text.to_owned()));
    };
    if given.get("node").is_some() && role != "server" {
        return Err(Failure::Verbatim("-node requires -server".to_owned()));
    }
    let (dc, domain) = (label(given, "dc", "dc1")?, label(given, "domain", "consul")?);
    let name = format!("{role}.{dc}.{domain}");
    let mut dns_names = given.list("additional-dnsname").to_vec();
    dns_names.extend(given.get("node").map(|node| format!("{node}.{name}")));
    let (days, addresses) = (days(given, CERTIFICATE_DAYS)?, given.list("additional-ipaddress"));
    let params = certificates::leaf(days, role, &name, &dns_names, addresses)?;
    let file = |flag: &str, default: &str| {
        given.get(flag).map_or_else(|| format!("{domain}-{default}.pem"), str::to_owned)
    };
    let (ca_file, ca_key_file) = (file("ca", "agent-ca"), file("key", "agent-ca-key"));
    let ca = CertificateIssuer::load(Path::new(&ca_file), Path::new(&ca_key_file));
    let ca = ca.map_err(|error| error.to_string())?;
    if role == "server" {
        out::lines([
            "==> WARNING: The key of a server certificate gives full control of the cluster.",
            "    Copy it only to servers, and protect it like the key of the authority.",
        ]);
    }
    out::line(format!("==> Using {ca_file} and {ca_key_file}"));
    let created = certificates::signed(params, &ca)?;
    let (file, key_file) = free_files(&format!("{dc}-{role}-{domain}"))?;
    save(&file, &key_file, &created)
}

/// Returns the validity in days that `-days` sets.
fn days(given: &ParsedArgs, default: u64) -> Result<u64, String> {
    let days = given.number("days")?.unwrap_or(default);
    match (1..=DAYS_MAX).contains(&days) {
        true => Ok(days),
        false => Err(format!("-days {days} must be between 1 and {DAYS_MAX}")),
    }
}

/// Returns the value of a flag that becomes part of DNS names and file names.
fn label(given: &ParsedArgs, flag: &str, default: &str) -> Result<String, String> {
    let text = given.get(flag).unwrap_or(default).trim_matches('.').to_owned();
    let valid = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.');
    match text.is_empty() || !text.chars().all(valid) {
        true => Err(format!("-{flag} \"{text}\" can only hold letters, digits, -, _ and dots")),
        false if !rt::os::is_literal_name(&format!("{text}-")) => {
            Err(format!("-{flag} \"{text}\" cannot begin the name of a file on Windows"))
        }
        false => Ok(text),
    }
}

/// Returns the names of two files that do not exist yet.
fn free_files(prefix: &str) -> Result<(String, String), String> {
    (0..=FILES_MAX)
        .map(|n| (format!("{prefix}-{n}.pem"), format!("{prefix}-{n}-key.pem")))
        .find(|(file, key)| {
            [file, key].iter().all(|path| Path::new(path).symlink_metadata().is_err())
        })
        .ok_or_else(|| format!("there are already {FILES_MAX} certificates {prefix}-….pem here"))
}

/// Writes a certificate and its key to new files.
fn save(file: &str, key_file: &str, created: &CertificateWithKey) -> CommandResult {
    write_new(Path::new(key_file), &created.key, 0o600)?;
    if let Err(error) = write_new(Path::new(file), &created.certificate, 0o644) {
        // Remove the key, because it is useless without its certificate.
        let _ = std::fs::remove_file(key_file);
        return Err(error.into());
    }
    out::lines([file, key_file].map(|file| format!("==> Saved {file}")));
    Ok(())
}
