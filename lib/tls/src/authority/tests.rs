//! Tests of the authority. The TLS library that verifies real connections judges the certificates.

use model::LogIndex;
use model::connect::{CaConfig, SignedCertificate};
use model::row::{CaSettingsV1, ConnectCaV1, IntermediateCaV1, ServiceCaV1};
use model::rpc::CertificateRequest;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, UnixTime};
use webpki::KeyUsage;

use super::*;
use crate::{RpcTls, Settings, TrustedCertificates, provider};

const ID: &str = "11111111-2222-3333-4444-555555555555";
const NOW_MS: u64 = 1_740_045_600_999;
const HOUR_MS: u64 = 3_600_000;

fn seed(now_ms: u64) -> ConnectCaV1 {
    ConnectCaV1 {
        cluster_id: ID.into(),
        roots: vec![first_root(ID, &CaConfig::default(), now_ms).expect("a root")],
        create_index: LogIndex::ZERO,
        modify_index: LogIndex::ZERO,
    }
}

fn authority() -> ServiceCaV1 {
    ServiceCaV1::of_first_root(&seed(NOW_MS), CaSettingsV1::default())
}

fn csr() -> Vec<u8> {
    signing_request().expect("a request").1
}

fn leaf(authority: &ServiceCaV1) -> SignedCertificate {
    sign_leaf(authority, "dc1", &"web".into(), &csr(), NOW_MS).expect("a leaf")
}

fn rotated(authority: &ServiceCaV1, is_forced: bool) -> ServiceCaV1 {
    configure(authority, &CaConfig::default(), true, is_forced, NOW_MS).expect("rotated")
}

/// Whether a peer with the roots of `known` accepts the leaf, of a client and of a server.
fn accepts(known: &ServiceCaV1, leaf: &SignedCertificate) -> bool {
    let parse = |pem: &str| -> Vec<_> {
        CertificateDer::pem_slice_iter(pem.as_bytes()).map(|it| it.expect("PEM")).collect()
    };
    let roots = known.roots.iter().flat_map(|trusted| parse(&trusted.root.cert_pem));
    let trusted = TrustedCertificates::of_readable(roots.collect());
    let shown = parse(&leaf.cert_pem);
    let now = UnixTime::since_unix_epoch(Duration::from_millis(NOW_MS));
    let algorithms = provider().signature_verification_algorithms.all;
    [KeyUsage::client_auth(), KeyUsage::server_auth()]
        .into_iter()
        .all(|usage| trusted.verify(&shown[0], &shown[1..], usage, now, algorithms).is_ok())
}

fn secondary(primary: &ServiceCaV1) -> ServiceCaV1 {
    let (key_pem, csr) = signing_request().expect("a request");
    let SignedCertificate { root_id, cert_pem, .. } =
        sign_intermediate(primary, &csr, NOW_MS).expect("signed");
    let mut own = authority();
    own.copy_roots(&primary.public(), NOW_MS);
    own.intermediate = Some(IntermediateCaV1 { root_id, cert_pem, key_pem, renewal_ms: 0 });
    own
}

#[test]
fn a_root_describes_its_certificate_and_hides_its_key() {
    let made = authority();
    let root = made.active_root().expect("a root");
    assert_eq!((root.id.split(':').count(), root.signing_key_id.split(':').count()), (20, 32));
    assert_eq!((&*root.key_type, root.key_bits, root.serial), ("ec", 256, 1));
    assert_eq!(root.not_before_ms, 1_740_045_540_000);
    assert_eq!(root.not_after_ms - root.not_before_ms, 87_600 * HOUR_MS);
    assert!(!format!("{made:?}").contains("PRIVATE"));
    assert!(!accepts(&authority(), &leaf(&made)), "each root has a key of its own");
}

#[test]
fn a_leaf_names_its_service_and_ends_with_its_signer_at_the_latest() {
    let authority = authority();
    let first = leaf(&authority);
    assert!(accepts(&authority, &first));
    assert_eq!(*first.uri, format!("spiffe://{ID}.consul/ns/default/dc/dc1/svc/web"));
    assert_eq!(first.not_after_ms - first.not_before_ms, 72 * HOUR_MS);
    let sign = |name: &str, now_ms| sign_leaf(&authority, "dc1", &name.into(), &csr(), now_ms);
    let end_ms = authority.roots[0].root.not_after_ms;
    assert_eq!(sign("web", end_ms - HOUR_MS).expect("signed").not_after_ms, end_ms);
    assert!(sign("web", end_ms).expect_err("too late").contains("expired"));
    for name in ["", "*", &"a".repeat(3_000)] {
        assert!(sign(name, NOW_MS).is_err());
    }
}

#[test]
fn peers_accept_each_other_at_every_stage_of_two_rotations() {
    let first = authority();
    let second = rotated(&first, false);
    let mut third = rotated(&second, false);
    let leaves = [&first, &second, &third].map(|stage| [leaf(stage), leaf(&secondary(stage))]);
    for known in [&first, &second, &third] {
        assert!(leaves.iter().flatten().all(|leaf| accepts(known, leaf)));
    }
    let keys: Vec<_> = third.roots.iter().map(|it| !it.root.key_pem.0.is_empty()).collect();
    assert_eq!(keys, [false, false, true]);

    assert_eq!(third.next_removal_ms(), Some(NOW_MS + 144 * HOUR_MS));
    third.remove_old_roots(NOW_MS + 144 * HOUR_MS - 1);
    assert_eq!(third.roots.len(), 3);
    third.remove_old_roots(NOW_MS + 144 * HOUR_MS);
    assert_eq!((third.roots.len(), third.cross_signed.len()), (1, 0));
    assert!(!accepts(&third, &leaves[1][0]) && accepts(&third, &leaves[2][1]));

    let forced = rotated(&second, true);
    assert!(!accepts(&second, &leaf(&forced)) && accepts(&forced, &leaves[1][0]));
}

#[test]
fn only_another_key_certificate_or_type_of_key_replaces_the_root() {
    let set = |old: &ServiceCaV1, config: &CaConfig| configure(old, config, false, false, NOW_MS);
    let first = authority();
    let mut config = CaConfig::default();
    config.settings.key = Some(("ec".into(), 256));
    assert_eq!(set(&first, &config).expect("set").roots, first.roots);
    for (kind, bits) in [("ec", 384), ("ec", 521), ("rsa", 2_048)] {
        config.settings.key = Some((kind.into(), bits));
        let second = set(&first, &config).expect("set");
        let root = second.active_root().expect("a root");
        assert_eq!((&*root.key_type, root.key_bits), (kind, bits));
        assert!(accepts(&first, &leaf(&second)));
        assert_eq!(set(&second, &config).expect("set"), second);
    }

    let own = seed(NOW_MS).roots.remove(0);
    let pasted = format!("{}{}", own.key_pem.0, own.cert_pem).replace('\n', "\r\n");
    let with_key = CaConfig { key_pem: own.key_pem.clone(), ..CaConfig::default() };
    let with_both = CaConfig { root_pem: SecretV1(pasted.into()), ..with_key.clone() };
    let imported = set(&first, &with_both).expect("set");
    assert_eq!(imported.active_root(), Some(&own));
    assert!(accepts(&first, &leaf(&imported)));
    for same in [&with_both, &with_key, &CaConfig::default()] {
        assert_eq!(set(&imported, same).expect("set"), imported);
    }

    let secret = |text: &str| SecretV1(text.into());
    let (key_pem, csr) = signing_request().expect("a request");
    let leaf = sign_leaf(&first, "dc1", &"web".into(), &csr, NOW_MS).expect("a leaf");
    let expired = seed(NOW_MS - 87_601 * HOUR_MS).roots.remove(0);
    for (key_pem, root_pem, error) in [
        (secret("key"), secret(""), "PrivateKey must be"),
        (key_pem.clone(), secret("root"), "RootCert must be"),
        (key_pem.clone(), secret(&own.cert_pem), "does not belong"),
        (key_pem, secret(&leaf.cert_pem), "not marked as an authority"),
        (expired.key_pem, secret(&expired.cert_pem), "expired"),
    ] {
        let found = set(&first, &CaConfig { key_pem, root_pem, ..CaConfig::default() });
        assert!(found.expect_err(error).contains(error), "{error}");
    }
}

#[test]
fn a_former_secondary_datacenter_needs_force_for_a_root_of_its_own() {
    let own = secondary(&authority());
    assert!(sign_intermediate(&own, &csr(), NOW_MS).is_err());
    let refused = configure(&own, &CaConfig::default(), true, false, NOW_MS);
    assert!(refused.expect_err("no key").contains("ForceWithoutCrossSigning"));
    let promoted = rotated(&own, true);
    assert!(accepts(&promoted, &leaf(&secondary(&promoted))) && accepts(&promoted, &leaf(&own)));
}

#[test]
fn certificate_of_an_agent_serves_only_its_own_names() {
    use rustls::client::danger::ServerCertVerifier as _;

    use crate::{PeerVerifier, ServerNames};

    let now = UnixTime::since_unix_epoch(Duration::from_millis(NOW_MS));
    let (_, csr) = signing_request().expect("a request");
    let request = CertificateRequest {
        node: "web".into(),
        csr: csr.into(),
        dns_names: vec!["a.example".into()],
        addresses: Vec::new(),
    };
    let issued = sign_agent(&seed(NOW_MS), "dc1", &request, NOW_MS).expect("issued");

    let parse = |pem: &str| CertificateDer::from_pem_slice(pem.as_bytes()).expect("PEM");
    let is_accepted = |names, name: &str| {
        let trusted = TrustedCertificates::of_readable(vec![parse(&issued.roots[0])]);
        let verifier = PeerVerifier::new(trusted.into()).with_names(names);
        let name = name.try_into().expect("a name");
        verifier.verify_server_cert(&parse(&issued.cert_pem), &[], &name, &[], now).is_ok()
    };
    assert!(is_accepted(ServerNames::Requested, "a.example"));
    assert!(!is_accepted(ServerNames::Requested, "server.dc1.consul"));
    assert!(!is_accepted(ServerNames::Any, "server.dc1.consul"));
}

#[test]
fn agents_get_certificates_for_their_own_keys_and_services_are_no_agents() {
    let now_ms = UnixTime::now().as_secs() * 1_000;
    let first = seed(now_ms);
    let (key, csr) = signing_request().expect("a request");
    let request = CertificateRequest {
        node: "web 1".into(),
        csr: csr.clone().into(),
        dns_names: vec!["a.example".into()],
        addresses: vec![[10, 0, 0, 1].into()],
    };
    let ask = |request: &CertificateRequest| sign_agent(&first, "dc1", request, now_ms);
    let issued = ask(&request).expect("issued");
    assert_eq!(issued.not_after_ms, now_ms + 72 * HOUR_MS);
    let tls = RpcTls::load(&Settings::default(), "consul").expect("valid");
    tls.use_certificate(&issued.cert_pem, &key.0, &issued.roots).expect("a valid certificate");

    let authority = ServiceCaV1::of_first_root(&first, CaSettingsV1::default());
    let service = sign_leaf(&authority, "dc1", &"web".into(), &csr, now_ms).expect("a leaf");
    let identity = |pem: &str| {
        crate::service_identity(&CertificateDer::from_pem_slice(pem.as_bytes()).expect("PEM"))
    };
    assert_eq!(identity(&service.cert_pem).map(|it| it.service), Some("web".into()));
    assert_eq!(identity(&issued.cert_pem), None);

    let mut damaged = csr;
    *damaged.last_mut().expect("a signature") ^= 1;
    for csr in [damaged, vec![], vec![0x30; 100], vec![0; 20_000]] {
        assert!(ask(&CertificateRequest { csr: csr.into(), ..request.clone() }).is_err());
    }
    let many = vec!["a.example".into(); 128];
    assert!(ask(&CertificateRequest { dns_names: many, ..request }).is_err());
}
