//! Creates, imports and rotates roots.

use aws_lc_rs::digest::{SHA1_FOR_LEGACY_USE_ONLY, SHA256, digest};
use model::connect::CaConfig;
use model::row::{ConnectRootV1, SecretV1, ServiceCaV1};
use rcgen::{KeyIdMethod, KeyPair, PublicKeyData as _, RsaKeySize, SerialNumber};
use x509_parser::public_key::PublicKey;

use super::{Draft, SKEW_MS, colons, failed};
use crate::issuer::{CertificateIssuer, encode_pem};

const BAD_KEY: &str = "PrivateKey must be a key in PEM format without a password: RSA with 2048 to \
                       8192 bits, or ECDSA with P-256, P-384 or P-521";
const BAD_ROOT: &str = "RootCert must be a certificate in PEM format";

/// Returns the root that `config` contains or describes. Creating an RSA key can take seconds.
pub fn first_root(
    cluster_id: &str,
    config: &CaConfig,
    now_ms: u64,
) -> Result<ConnectRootV1, String> {
    let key_pem = match &*config.key_pem.0 {
        "" => new_key(config).map_err(failed)?.serialize_pem(),
        given => section(given, "PRIVATE KEY").ok_or(BAD_KEY)?,
    };
    let cert_pem = match &*config.root_pem.0 {
        "" => {
            let end_ms = now_ms.saturating_sub(SKEW_MS) + config.settings.root_ttl_ms;
            let mut params = Draft::of_authority("pri", cluster_id, now_ms, end_ms)?.params;
            params.serial_number = Some(SerialNumber::from(1));
            let key = KeyPair::from_pem(&key_pem).map_err(|_| BAD_KEY)?;
            params.self_signed(&key).map_err(failed)?.pem()
        }
        given => section(given, "CERTIFICATE").ok_or(BAD_ROOT)?,
    };
    describe(cert_pem, key_pem, now_ms)
}

/// Returns the authority with the new settings. It has a new root if `config` names another key,
/// certificate or type of key, or if `rotates` is set. Unless `is_forced`, the previous root must
/// cross-sign the new one.
pub fn configure(
    authority: &ServiceCaV1,
    config: &CaConfig,
    rotates: bool,
    is_forced: bool,
    now_ms: u64,
) -> Result<ServiceCaV1, String> {
    let mut changed = ServiceCaV1 { settings: config.settings.clone(), ..authority.clone() };
    let old = authority.active_root().ok_or("the authority has no root")?;
    let has_key = !config.key_pem.0.is_empty();
    let has_other_type = config.settings.key != authority.settings.key
        && config
            .settings
            .key
            .as_ref()
            .is_some_and(|key| *key != (old.key_type.clone(), old.key_bits));
    if !(rotates || has_key || has_other_type) {
        return Ok(changed);
    }
    let new = first_root(&authority.cluster_id, config, now_ms)?;
    let has_same_key = new.signing_key_id == old.signing_key_id;
    let is_same = new.id == old.id || has_same_key && config.root_pem.0.is_empty() && !rotates;
    // A datacenter that was a secondary one knows the root, but lacks its key.
    if is_same && !old.key_pem.0.is_empty() {
        return Ok(changed);
    }
    let cross_signed = (!is_forced).then(|| cross_sign(authority, old, &new, now_ms)).transpose();
    let cross_signed = cross_signed.map_err(|cause| {
        format!(
            "the current root cannot cross-sign the new one: {cause}; with \
             ForceWithoutCrossSigning, connections fail until all services know the new root"
        )
    })?;
    let leaf_ttl_ms = authority.settings.leaf_ttl_ms.max(config.settings.leaf_ttl_ms);
    changed.rotate(new, cross_signed.map(Into::into), now_ms + 2 * leaf_ttl_ms);
    Ok(changed)
}

fn new_key(config: &CaConfig) -> Result<KeyPair, rcgen::Error> {
    let rsa = |size| KeyPair::generate_rsa_for(&rcgen::PKCS_RSA_SHA256, size);
    match config.settings.key {
        Some((_, 2_048)) => rsa(RsaKeySize::_2048),
        Some((_, 4_096)) => rsa(RsaKeySize::_4096),
        Some((_, 384)) => KeyPair::generate_for(&rcgen::PKCS_ECDSA_P384_SHA384),
        Some((_, 521)) => KeyPair::generate_for(&rcgen::PKCS_ECDSA_P521_SHA512),
        _ => KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256),
    }
}

/// Returns the first section of a PEM text whose label ends in these words, and nothing else of it.
fn section(text: &str, label: &str) -> Option<String> {
    let found = pem::parse_many(text).ok()?.into_iter().find(|it| it.tag().ends_with(label))?;
    Some(encode_pem(found.tag(), found.contents().to_vec()))
}

/// Checks that a certificate can serve as a root with this key, and returns its row.
pub(super) fn describe(
    cert_pem: String,
    key_pem: String,
    now_ms: u64,
) -> Result<ConnectRootV1, String> {
    let der = pem::parse(&cert_pem).map_err(|_| BAD_ROOT)?.into_contents();
    let (_, certificate) = x509_parser::parse_x509_certificate(&der).map_err(|_| BAD_ROOT)?;
    let key = KeyPair::from_pem(&key_pem).map_err(|_| BAD_KEY)?;
    if key.subject_public_key_info() != certificate.public_key().raw {
        return Err("PrivateKey does not belong to RootCert".into());
    }
    let (key_type, key_bits) = match certificate.public_key().parsed() {
        // The size is that of a coordinate in whole bytes.
        Ok(PublicKey::EC(point)) => ("ec", point.key_size().min(521)),
        Ok(PublicKey::RSA(key)) => ("rsa", key.key_size()),
        _ => return Err(BAD_KEY.into()),
    };
    let usage = certificate.key_usage().map_err(|_| BAD_ROOT)?;
    if !certificate.is_ca() || usage.is_some_and(|usage| !usage.value.key_cert_sign()) {
        return Err("RootCert is not marked as an authority (CA:TRUE, keyCertSign)".into());
    }
    let issuer = CertificateIssuer::from_pem(&cert_pem, &key_pem).ok_or(BAD_KEY)?;
    if !(issuer.not_before_ms..issuer.not_after_ms).contains(&now_ms) {
        return Err("RootCert has expired or is not valid yet".into());
    }
    // The last six bytes fit into the numbers of all JSON parsers.
    let serial =
        certificate.raw_serial().iter().fold(0, |n: u64, byte| (n << 8) | u64::from(*byte));
    Ok(ConnectRootV1 {
        id: colons(digest(&SHA1_FOR_LEGACY_USE_ONLY, &der).as_ref()).into(),
        name: "Consul CA Primary Cert".into(),
        serial: serial % (1 << 48),
        signing_key_id: colons(digest(&SHA256, certificate.public_key().raw).as_ref()).into(),
        not_before_ms: issuer.not_before_ms,
        not_after_ms: issuer.not_after_ms,
        cert_pem: cert_pem.into(),
        key_pem: SecretV1(key_pem.into()),
        key_type: key_type.into(),
        key_bits: u32::try_from(key_bits).unwrap_or(u32::MAX),
        active: true,
    })
}

/// Returns a certificate with the name and the key of `new`, which `old` has signed.
fn cross_sign(
    authority: &ServiceCaV1,
    old: &ConnectRootV1,
    new: &ConnectRootV1,
    now_ms: u64,
) -> Result<String, String> {
    let issuer =
        |root: &ConnectRootV1| CertificateIssuer::from_pem(&root.cert_pem, &root.key_pem.0);
    let signer = issuer(old).ok_or("this datacenter does not have its key")?;
    if signer.not_after_ms <= now_ms {
        return Err("it has expired".into());
    }
    // Below it will be the new root and the intermediates of secondary datacenters.
    if signer.path_length.is_some_and(|length| length < 2) {
        return Err("its path length is limited".into());
    }
    let subject = issuer(new).ok_or(BAD_KEY)?;
    let key = KeyPair::from_pem(&new.key_pem.0).map_err(|_| BAD_KEY)?;
    let end_ms = old.not_after_ms.min(new.not_after_ms);
    let mut params = Draft::of_authority("pri", &authority.cluster_id, now_ms, end_ms)?.params;
    if let Some(id) = &subject.key_id {
        params.key_identifier_method = KeyIdMethod::PreSpecified(id.clone());
    }
    Ok(encode_pem("CERTIFICATE", signer.sign_der(params, &key, Some(&subject.name))?))
}
