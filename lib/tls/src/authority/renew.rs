//! Gives a root a new certificate with the same key and name. Whatever either certificate has signed
//! is valid under both, so no cross-signing is needed.

use model::row::{ConnectCaV1, ConnectRootV1, SecretV1, ServiceCaV1};
use rcgen::{KeyIdMethod, KeyPair};

use super::root::describe;
use super::{Draft, SKEW_MS, failed};
use crate::issuer::{CertificateIssuer, encode_pem};

/// A root that begins more than this far in the future was made under a wrong clock.
const FUTURE_MAX_MS: u64 = 24 * 3_600_000;

/// Returns the certificates that the first root must have now, if they differ from the stored ones.
/// The previous certificate stays until it expires.
pub fn renew_first_root(
    first: &ConnectCaV1,
    services: Option<&ServiceCaV1>,
    now_ms: u64,
) -> Result<Option<Vec<ConnectRootV1>>, String> {
    let Some(active) = first.roots.last() else { return Ok(None) };
    let other = services.and_then(ServiceCaV1::active_root);

    let mut roots = match successor(active, other, &first.cluster_id, now_ms)? {
        Some(new) => {
            let key_pem = SecretV1::default();
            vec![ConnectRootV1 { active: false, key_pem, ..active.clone() }, new]
        }
        None => first.roots.clone(),
    };
    roots.retain(|root| root.active || now_ms < root.not_after_ms);
    Ok((roots != first.roots).then_some(roots))
}

/// Returns the authority of services with a new certificate for its active root, if that is due.
pub fn renew_services_root(
    services: &ServiceCaV1,
    first: &ConnectCaV1,
    now_ms: u64,
) -> Result<Option<ServiceCaV1>, String> {
    let Some(active) = services.active_root() else { return Ok(None) };
    let Some(new) = successor(active, first.roots.last(), &services.cluster_id, now_ms)? else {
        return Ok(None);
    };

    let removal_ms = active.not_after_ms.min(now_ms + 2 * services.settings.leaf_ttl_ms);
    let mut renewed = services.clone();
    renewed.rotate(new, None, removal_ms);
    Ok(Some(renewed))
}

/// Returns the certificate that must replace that of `root` now.
///
/// Agents and services may have the same root. If `other` already has a fresh certificate for it, that
/// is taken. So both keep the same one, and an operator can supply it for a root of their own.
fn successor(
    root: &ConnectRootV1,
    other: Option<&ConnectRootV1>,
    cluster_id: &str,
    now_ms: u64,
) -> Result<Option<ConnectRootV1>, String> {
    if root.key_pem.0.is_empty() || !is_due(root, now_ms) {
        return Ok(None);
    }
    let with_certificate = |pem: &str| CertificateIssuer::from_pem(pem, &root.key_pem.0);
    let issuer = with_certificate(&root.cert_pem).ok_or("the root is damaged")?;

    let is_fresh_copy = |other: &&ConnectRootV1| {
        other.signing_key_id == root.signing_key_id
            && !is_due(other, now_ms)
            && with_certificate(&other.cert_pem).is_some_and(|it| it.name == issuer.name)
    };
    // The text of the key stays as it is, because the key for grants is derived from it.
    if let Some(fresh) = other.filter(is_fresh_copy) {
        return Ok(Some(ConnectRootV1 { key_pem: root.key_pem.clone(), ..fresh.clone() }));
    }
    if is_generated(&root.cert_pem, cluster_id) != Some(true) {
        return Ok(None);
    }

    let end_ms = now_ms.saturating_sub(SKEW_MS) + life_ms(root);
    let mut params = Draft::of_authority("pri", cluster_id, now_ms, end_ms)?.params;
    if let Some(id) = &issuer.key_id {
        params.key_identifier_method = KeyIdMethod::PreSpecified(id.clone());
    }
    let key = KeyPair::from_pem(&root.key_pem.0).map_err(failed)?;
    let der = issuer.sign_der(params, &key, Some(&issuer.name))?;
    describe(encode_pem("CERTIFICATE", der), root.key_pem.0.to_string(), now_ms).map(Some)
}

fn life_ms(root: &ConnectRootV1) -> u64 {
    root.not_after_ms.saturating_sub(root.not_before_ms)
}

/// Whether two thirds of a root's life are over, or its life has not begun by far.
fn is_due(root: &ConnectRootV1, now_ms: u64) -> bool {
    let renewal_ms = root.not_after_ms - life_ms(root) / 3;
    !(root.not_before_ms.saturating_sub(FUTURE_MAX_MS)..renewal_ms).contains(&now_ms)
}

/// Whether a certificate is self-signed, and has a name as [`Draft::of_authority`] gives it to roots.
fn is_generated(cert_pem: &str, cluster_id: &str) -> Option<bool> {
    let der = pem::parse(cert_pem).ok()?.into_contents();
    let (_, certificate) = x509_parser::parse_x509_certificate(&der).ok()?;
    let subject = certificate.subject();
    let name = subject.iter_common_name().next()?.as_str().ok()?;

    Some(
        subject.as_raw() == certificate.issuer().as_raw()
            && name.starts_with("pri-")
            && name.ends_with(&format!(".consul.ca.{cluster_id:.8}.consul")),
    )
}

#[cfg(test)]
mod tests {
    use model::LogIndex;
    use model::connect::CaConfig;
    use model::row::CaSettingsV1;
    use rcgen::{BasicConstraints, CertificateParams, IsCa, date_time_ymd};

    use super::*;
    use crate::authority::{configure, first_root};

    const ID: &str = "11111111-2222-3333-4444-555555555555";
    /// The start of the year 2027.
    const START_MS: u64 = 1_798_761_600_000;
    const YEAR_MS: u64 = 365 * 24 * 3_600_000;

    fn first(config: &CaConfig) -> ConnectCaV1 {
        ConnectCaV1 {
            cluster_id: ID.into(),
            roots: vec![first_root(ID, config, START_MS).expect("a root")],
            create_index: LogIndex::ZERO,
            modify_index: LogIndex::ZERO,
        }
    }

    fn renewed(first: &ConnectCaV1, services: Option<&ServiceCaV1>, years: u64) -> ConnectCaV1 {
        let roots = renew_first_root(first, services, START_MS + years * YEAR_MS);
        ConnectCaV1 { roots: roots.expect("no error").expect("a change"), ..first.clone() }
    }

    /// Returns the settings for an operator's root, which lives for ten years.
    fn own_root(key: &KeyPair, year: i32) -> CaConfig {
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.not_before = date_time_ymd(year, 1, 1);
        params.not_after = date_time_ymd(year + 10, 1, 1);
        CaConfig {
            root_pem: SecretV1(params.self_signed(key).expect("signed").pem().into()),
            key_pem: SecretV1(key.serialize_pem().into()),
            ..CaConfig::default()
        }
    }

    #[test]
    fn a_renewed_root_keeps_its_key_its_name_and_the_length_of_its_life() {
        for key in [None, Some(("ec".into(), 384)), Some(("rsa".into(), 2_048))] {
            let settings = CaSettingsV1 { key, ..CaSettingsV1::default() };
            let first = first(&CaConfig { settings, ..CaConfig::default() });
            let kept = |root: &ConnectRootV1| {
                let issuer = CertificateIssuer::from_pem(&root.cert_pem, &root.key_pem.0);
                let issuer = issuer.expect("usable");
                (issuer.name, issuer.key_id, root.key_pem.clone(), life_ms(root))
            };

            let second = renewed(&first, None, 7);
            let third = renewed(&second, None, 14);
            assert_eq!(kept(&third.roots[1]), kept(&first.roots[0]));
            assert_eq!(third.roots[0].id, second.roots[1].id);
            assert!(third.roots[0].key_pem.0.is_empty() && !third.roots[0].active);
        }
    }

    #[test]
    fn a_root_that_has_expired_or_comes_from_the_future_is_renewed() {
        let late = renewed(&first(&CaConfig::default()), None, 30);
        assert_eq!(late.roots.len(), 1);

        let corrected = renewed(&late, None, 1);
        assert_eq!(corrected.roots[1].not_before_ms, START_MS + YEAR_MS - SKEW_MS);
    }

    #[test]
    fn only_the_operator_can_renew_a_root_of_their_own() {
        let key = KeyPair::generate().expect("a key");
        let first = first(&own_root(&key, 2026));
        let services = ServiceCaV1::of_first_root(&first, CaSettingsV1::default());
        let now_ms = START_MS + 8 * YEAR_MS;
        assert_eq!(renew_first_root(&first, Some(&services), now_ms), Ok(None));
        assert_eq!(renew_services_root(&services, &first, now_ms), Ok(None));

        let with = |key| configure(&services, &own_root(key, 2034), false, false, now_ms);
        let other_key = KeyPair::generate().expect("a key");
        let unrelated = with(&other_key).expect("rotated");
        assert_eq!(renew_first_root(&first, Some(&unrelated), now_ms), Ok(None));

        let reissued = with(&key).expect("rotated");
        assert_eq!(renewed(&first, Some(&reissued), 8).roots.last(), reissued.active_root());
    }
}
