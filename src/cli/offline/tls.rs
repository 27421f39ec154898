//! `tls ca create` and `tls cert create`: create a certificate authority, and certificates for
//! agents and users. Nothing is sent to an agent.

use std::fs::{File, OpenOptions, Permissions};
use std::io::{self, Write as _};
use std::net::{IpAddr, Ipv6Addr};
use std::os::unix::fs::{OpenOptionsExt as _, PermissionsExt as _};
use std::path::Path;
use std::time::Duration;

use rcgen::string::Ia5String;
use rcgen::{
    BasicConstraints, CertificateParams, CidrSubnet, DistinguishedName, DnType,
    ExtendedKeyUsagePurpose, GeneralSubtree, IsCa, KeyPair, KeyUsagePurpose, NameConstraints,
    PKCS_ECDSA_P256_SHA256, SanType, SerialNumber,
};
use rt::{Clock, Rng};
use rustls::pki_types::{ServerName, UnixTime};
use tls::CertificateIssuer;

use crate::cli::console::flags::{Flag, Kind, ParsedArgs, flag};
use crate::cli::console::out;
use crate::cli::{Command, CommandResult, Failure, no_arguments};

/// The validity of a certificate begins this long before its creation, because the clocks of other
/// machines may be behind.
const SKEW: Duration = Duration::from_secs(600);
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
    let mut params = params(given, 1_825)?;
    let name = given.get("common-name").filter(|name| !name.is_empty());
    // Make the default name unique, because authorities with the same name would be confused with
    // each other.
    let unique = || format!("Muster Agent CA {}", Rng::from_os().u64());
    let name = name.map_or_else(unique, str::to_owned);
    params.distinguished_name.push(DnType::CommonName, name);
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.key_usages = vec![
        KeyUsagePurpose::KeyCertSign,
        KeyUsagePurpose::CrlSign,
        KeyUsagePurpose::DigitalSignature,
    ];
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
    let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).map_err(failed)?;
    let certificate = params.self_signed(&key).map_err(failed)?;
    save(&file, &certificate.pem(), &key_file, &key)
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
    let mut params = params(given, 365)?;
    params.subject_alt_names = names(given, role, &name)?;
    params.distinguished_name.push(DnType::CommonName, name.as_str());
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    if role != "cli" {
        // Permit the use as a server and as a client, because an agent accepts connections and also
        // connects to servers.
        params.extended_key_usages =
            vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
    }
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
    let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).map_err(failed)?;
    let certificate = ca
        .sign(params, &key, UnixTime::since_unix_epoch(Clock::system().wall()))
        .map_err(|why| format!("the authority cannot sign this certificate: {why}"))?;
    let (file, key_file) = free_files(&format!("{dc}-{role}-{domain}"))?;
    save(&file, &certificate, &key_file, &key)
}

/// Returns the parts that all certificates have in common. `days` is the default validity.
fn params(given: &ParsedArgs, days: u64) -> Result<CertificateParams, String> {
    let days = given.number("days")?.unwrap_or(days);
    if !(1..=DAYS_MAX).contains(&days) {
        return Err(format!("-days {days} must be between 1 and {DAYS_MAX}"));
    }
    let now = Duration::from_secs(Clock::system().wall().as_secs());
    let epoch = rcgen::date_time_ymd(1970, 1, 1);
    let mut params = CertificateParams::default();
    params.distinguished_name = DistinguishedName::new();
    params.not_before = epoch + now.saturating_sub(SKEW);
    params.not_after = epoch + now + Duration::from_secs(days * 24 * 3_600);
    params.serial_number = Some(SerialNumber::from_slice(&positive(Rng::from_os().bytes16())));
    Ok(params)
}

/// Changes random bytes so that they are a valid serial number, which must be positive (RFC 5280
/// §4.1.2.2).
fn positive(mut bytes: [u8; 16]) -> [u8; 16] {
    if let Some(first) = bytes.first_mut() {
        *first = (*first & 0x3f) | 0x40;
    }
    bytes
}

/// Returns the names and addresses for which a certificate is valid.
fn names(given: &ParsedArgs, role: &str, name: &str) -> Result<Vec<SanType>, String> {
    let mut dns: Vec<String> = given.list("additional-dnsname").to_vec();
    dns.extend(given.get("node").map(|node| format!("{node}.{name}")));
    dns.extend([name.to_owned(), "localhost".to_owned()]);
    let mut names = Vec::new();
    for name in dns.iter().map(|name| name.trim()).filter(|name| !name.is_empty()) {
        // The TLS library knows which names are valid, but it does not accept wildcards here.
        let checked = name.strip_prefix("*.").unwrap_or(name);
        if !matches!(ServerName::try_from(checked), Ok(ServerName::DnsName(_))) {
            return Err(format!("\"{name}\" is not a DNS name"));
        }
        names.push(SanType::DnsName(Ia5String::try_from(name).map_err(failed)?));
    }
    let local = (role != "cli").then(|| "127.0.0.1".to_owned());
    let more = given.list("additional-ipaddress").iter().cloned();
    for text in more.chain(local).filter(|text| !text.trim().is_empty()) {
        let ip: Result<IpAddr, _> = text.trim().parse();
        names.push(SanType::IpAddress(ip.map_err(|_| format!("\"{text}\" is not an IP address"))?));
    }
    Ok(names)
}

/// Returns the value of a flag that becomes part of DNS names and file names.
fn label(given: &ParsedArgs, flag: &str, default: &str) -> Result<String, String> {
    let text = given.get(flag).unwrap_or(default).trim_matches('.').to_owned();
    let valid = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.');
    match text.is_empty() || !text.chars().all(valid) {
        true => Err(format!("-{flag} \"{text}\" can only hold letters, digits, -, _ and dots")),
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

/// Writes a certificate in PEM format and its key to new files.
fn save(file: &str, certificate: &str, key_file: &str, key: &KeyPair) -> CommandResult {
    write_new(key_file, &key.serialize_pem(), 0o600)?;
    if let Err(error) = write_new(file, certificate, 0o644) {
        // Remove the key, because it is useless without its certificate.
        let _ = std::fs::remove_file(key_file);
        return Err(error.into());
    }
    out::lines([file, key_file].map(|file| format!("==> Saved {file}")));
    Ok(())
}

fn write_new(path: &str, text: &str, mode: u32) -> Result<(), String> {
    let failed = |error: io::Error| format!("cannot write {path}: {error}");
    let mut file = OpenOptions::new().write(true).create_new(true).mode(mode).open(path);
    let written = match &mut file {
        Ok(file) => fill(file, text, mode),
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {
            return Err(format!("{path} already exists."));
        }
        Err(_) => return file.map(|_| ()).map_err(failed),
    };
    written.map_err(|error| {
        let _ = std::fs::remove_file(path);
        failed(error)
    })
}

fn fill(file: &mut File, text: &str, mode: u32) -> io::Result<()> {
    // Set the permissions again, because the umask may have removed some of them.
    file.set_permissions(Permissions::from_mode(mode))?;
    file.write_all(text.as_bytes())?;
    file.sync_all()
}

fn failed(error: rcgen::Error) -> String {
    format!("cannot create the certificate: {error}")
}
