//! The cluster's own certificate authority. Its certificates have the same form as those of Consul's
//! built-in one, so that programs for Consul can read them. The functions take rows and the time in
//! Unix milliseconds. Their errors are sentences for the operator, and never contain a key.
//!
//! | module | purpose |
//! |---|---|
//! | `root` | creates, imports and rotates roots |
//! | `renew` | gives a root a new certificate with the same key and name |
//! | `sign` | signs the certificates of services, agents and secondary datacenters |

mod renew;
mod root;
mod sign;
#[cfg(test)]
mod tests;

use std::time::Duration;

use model::row::SecretV1;
use rcgen::string::Ia5String;
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, IsCa, KeyPair, KeyUsagePurpose,
    SanType, SerialNumber,
};

pub use self::renew::{renew_first_root, renew_services_root};
pub use self::root::{configure, first_root};
pub use self::sign::{
    intermediate_end_ms, is_intermediate, sign_agent, sign_intermediate, sign_leaf,
};

/// The validity of a certificate starts this long before it is made, so that machines whose clocks
/// are slightly behind accept it too.
const SKEW_MS: u64 = 60_000;

/// Creates a key. Returns it in PEM format, with a signing request for it (PKCS #10, DER).
pub fn signing_request() -> Result<(SecretV1, Vec<u8>), String> {
    let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).map_err(failed)?;
    let request = CertificateParams::default().serialize_request(&key).map_err(failed)?;
    Ok((SecretV1(key.serialize_pem().into()), request.der().to_vec()))
}

/// A certificate before it is signed.
struct Draft {
    params: CertificateParams,
    serial: [u8; 16],
    uri: String,
    not_before_ms: u64,
    not_after_ms: u64,
}

impl Draft {
    /// Begins a certificate that is valid from shortly before `now_ms` until `end_ms`.
    fn new(common_name: &str, uri: String, now_ms: u64, end_ms: u64) -> Result<Self, String> {
        let [not_before_ms, not_after_ms] =
            [now_ms.saturating_sub(SKEW_MS), end_ms].map(|ms| ms - ms % 1_000);
        let mut serial = random()?;
        // A serial number is positive and has no leading zeros.
        serial[0] = (serial[0] & 0x3f) | 0x40;
        let time = |ms| rcgen::date_time_ymd(1970, 1, 1) + Duration::from_millis(ms);
        let mut params = CertificateParams::default();
        params.distinguished_name = DistinguishedName::new();
        params.distinguished_name.push(DnType::CommonName, common_name);
        params.subject_alt_names = vec![SanType::URI(Ia5String::try_from(&*uri).map_err(failed)?)];
        params.serial_number = Some(SerialNumber::from_slice(&serial));
        (params.not_before, params.not_after) = (time(not_before_ms), time(not_after_ms));
        params.use_authority_key_identifier_extension = true;
        Ok(Self { params, serial, uri, not_before_ms, not_after_ms })
    }

    /// Begins the certificate of an authority. Its name starts with `prefix`, and is unique.
    fn of_authority(
        prefix: &str,
        cluster_id: &str,
        now_ms: u64,
        end_ms: u64,
    ) -> Result<Self, String> {
        let digit = |byte: u8| char::from_digit(u32::from(byte) % 36, 36);
        let unique: String = random()?.into_iter().take(8).filter_map(digit).collect();
        let name = format!("{prefix}-{unique}.consul.ca.{cluster_id:.8}.consul");
        let mut draft = Self::new(&name, format!("spiffe://{cluster_id}.consul"), now_ms, end_ms)?;
        draft.params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        draft.params.key_usages = vec![
            KeyUsagePurpose::KeyCertSign,
            KeyUsagePurpose::CrlSign,
            KeyUsagePurpose::DigitalSignature,
        ];
        Ok(draft)
    }
}

fn random() -> Result<[u8; 16], String> {
    let mut bytes = [0; 16];
    aws_lc_rs::rand::fill(&mut bytes).map_err(|_| "there are no random numbers")?;
    Ok(bytes)
}

fn failed(error: rcgen::Error) -> String {
    format!("cannot create the certificate: {error}")
}

/// Formats bytes as lower-case hexadecimal, separated by colons.
fn colons(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect::<Vec<_>>().join(":")
}
