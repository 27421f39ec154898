//! Creates certificates and their keys, and writes them to new files.

use std::fs::File;
use std::io::{self, Write as _};
use std::net::IpAddr;
use std::path::Path;
use std::time::Duration;

use rcgen::string::Ia5String;
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa,
    KeyPair, KeyUsagePurpose, PKCS_ECDSA_P256_SHA256, SanType, SerialNumber,
};
use rt::os;
use rt::{Clock, Rng};
use rustls::pki_types::{ServerName, UnixTime};
use tls::CertificateIssuer;

/// Default validity of an authority in days.
pub(crate) const CA_DAYS: u64 = 1_825;
/// Default validity of other certificates in days.
pub(crate) const CERTIFICATE_DAYS: u64 = 365;
/// The validity of a certificate begins this long before its creation, because the clocks of other
/// machines may be behind.
const SKEW: Duration = Duration::from_secs(600);

/// A certificate and its private key, in PEM format.
#[derive(Clone)]
pub(crate) struct CertificateWithKey {
    pub(crate) certificate: String,
    pub(crate) key: String,
}

/// Describes the certificate of an authority.
pub(crate) fn authority(days: u64, name: Option<&str>) -> CertificateParams {
    // Make the default name unique, because authorities with the same name would be confused with
    // each other.
    let unique = || format!("Muster Agent CA {}", Rng::from_os().u64());
    let mut params = common(days, &name.map_or_else(unique, str::to_owned));
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.key_usages = vec![
        KeyUsagePurpose::KeyCertSign,
        KeyUsagePurpose::CrlSign,
        KeyUsagePurpose::DigitalSignature,
    ];
    params
}

/// Describes the certificate for a `role`, which is `server`, `client` or `cli`. It is valid for
/// `name`, for localhost, and for the additional DNS names and IP addresses.
pub(crate) fn leaf(
    days: u64,
    role: &str,
    name: &str,
    dns_names: &[String],
    addresses: &[String],
) -> Result<CertificateParams, String> {
    let mut params = common(days, name);
    let dns_names = dns_names.iter().map(|name| name.trim()).chain([name, "localhost"]);
    for name in dns_names.filter(|name| !name.is_empty()) {
        if !is_dns_name(name) {
            return Err(format!("\"{name}\" is not a DNS name"));
        }
        params.subject_alt_names.push(SanType::DnsName(Ia5String::try_from(name).map_err(failed)?));
    }
    let local = (role != "cli").then_some("127.0.0.1");
    let addresses = addresses.iter().map(String::as_str).chain(local);
    for text in addresses.filter(|text| !text.trim().is_empty()) {
        let ip: Result<IpAddr, _> = text.trim().parse();
        let ip = ip.map_err(|_| format!("\"{text}\" is not an IP address"))?;
        params.subject_alt_names.push(SanType::IpAddress(ip));
    }
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    if role != "cli" {
        // Permit the use as a server and as a client, because an agent accepts connections and also
        // connects to servers.
        params.extended_key_usages =
            vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
    }
    Ok(params)
}

/// Whether a certificate can have this name.
pub(crate) fn is_dns_name(name: &str) -> bool {
    // The TLS library knows which names are valid, but it does not accept wildcards here.
    let checked = name.strip_prefix("*.").unwrap_or(name);
    matches!(ServerName::try_from(checked), Ok(ServerName::DnsName(_)))
}

/// Creates a key, and a certificate that is signed with it.
pub(crate) fn self_signed(params: &CertificateParams) -> Result<CertificateWithKey, String> {
    let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).map_err(failed)?;
    let certificate = params.self_signed(&key).map_err(failed)?.pem();
    Ok(CertificateWithKey { certificate, key: key.serialize_pem() })
}

/// Creates a key, and a certificate for it that an authority signs.
pub(crate) fn signed(
    params: CertificateParams,
    issuer: &CertificateIssuer,
) -> Result<CertificateWithKey, String> {
    let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).map_err(failed)?;
    let certificate = issuer
        .sign(params, &key, UnixTime::since_unix_epoch(Clock::system().wall()))
        .map_err(|why| format!("the authority cannot sign this certificate: {why}"))?;
    Ok(CertificateWithKey { certificate, key: key.serialize_pem() })
}

/// Returns the parts that all certificates have in common.
fn common(days: u64, name: &str) -> CertificateParams {
    let now = Duration::from_secs(Clock::system().wall().as_secs());
    let epoch = rcgen::date_time_ymd(1970, 1, 1);
    let mut params = CertificateParams::default();
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, name);
    params.not_before = epoch + now.saturating_sub(SKEW);
    params.not_after = epoch + now + Duration::from_secs(days * 24 * 3_600);
    params.serial_number = Some(SerialNumber::from_slice(&positive(Rng::from_os().bytes16())));
    params
}

/// Changes random bytes so that they are a valid serial number, which must be positive (RFC 5280
/// §4.1.2.2).
fn positive(mut bytes: [u8; 16]) -> [u8; 16] {
    bytes[0] = (bytes[0] & 0x3f) | 0x40;
    bytes
}

/// Creates a file with these permissions. Fails if the file exists.
pub(crate) fn write_new(path: &Path, text: &str, mode: u32) -> Result<(), String> {
    let failed = |error: io::Error| format!("cannot write {}: {error}", path.display());
    let opened = os::create_new(path, mode);
    let mut file = opened.map_err(|error| match error.kind() {
        io::ErrorKind::AlreadyExists => format!("{} already exists.", path.display()),
        _ => failed(error),
    })?;
    fill(&mut file, text, mode).map_err(|error| {
        let _ = std::fs::remove_file(path);
        failed(error)
    })
}

fn fill(file: &mut File, text: &str, mode: u32) -> io::Result<()> {
    // Set the permissions again, because the umask may have removed some of them.
    os::set_mode(file, mode)?;
    file.write_all(text.as_bytes())?;
    file.sync_all()
}

pub(super) fn failed(error: rcgen::Error) -> String {
    format!("cannot create the certificate: {error}")
}
