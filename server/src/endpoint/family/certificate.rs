//! Issues certificates to agents (`auto_encrypt`), signed by the active root of the cluster's
//! certificate authority. Any server can do this, because the key is part of the replicated state.

use std::fmt::Write as _;
use std::time::Duration;

use model::Name;
use model::row::ConnectCaV1;
use model::rpc::{AgentCertificate, CertificateRequest, RpcError};
use rcgen::string::Ia5String;
use rcgen::{
    CertificateParams, CertificateSigningRequestParams, DistinguishedName, DnType,
    ExtendedKeyUsagePurpose, Issuer, KeyPair, KeyUsagePurpose, SanType, SerialNumber,
};

use crate::endpoint::{Endpoint, rejected};

/// Consul's error text if `auto_encrypt.allow_tls` is off.
const NOT_ALLOWED: &str = "AutoEncrypt.AllowTLS must be enabled in order to use this endpoint";
/// Validity of a certificate, as in Consul.
const VALID: Duration = Duration::from_secs(72 * 3_600);
/// The validity starts this long before the certificate is issued, because the clocks of other
/// machines may be slightly behind.
const SKEW: Duration = Duration::from_secs(60);
/// Maximum size of a signing request, in bytes.
const CSR_BYTES_MAX: usize = 16 << 10;
/// Maximum number of additional names and addresses of a certificate.
const NAMES_MAX: usize = 100;

impl Endpoint {
    /// Issues a certificate. The caller must have checked the permission for the node.
    pub(super) fn issue_certificate(
        &self,
        request: &CertificateRequest,
    ) -> Result<AgentCertificate, RpcError> {
        let config = &self.parts.config;
        let tls = tls::current(&config.tls);
        if !tls.issues_certificates() {
            return Err(rejected(NOT_ALLOWED));
        }
        if let Some(name) = request.dns_names.iter().find(|name| tls.is_reserved(name)) {
            return Err(rejected(format!("auto_encrypt.dns_san: {name} is reserved for servers")));
        }
        let authority = self.parts.consensus.state().connect().ok_or(RpcError::NotReady)?;
        let now = self.parts.clock.wall();
        issue(&authority, request, &config.datacenter, now, self.parts.rng.bytes16())
    }
}

/// Signs a certificate. `now` is the time since the Unix epoch.
fn issue(
    authority: &ConnectCaV1,
    request: &CertificateRequest,
    datacenter: &str,
    now: Duration,
    mut serial: [u8; 16],
) -> Result<AgentCertificate, RpcError> {
    if request.csr.len() > CSR_BYTES_MAX
        || request.dns_names.len() + request.addresses.len() > NAMES_MAX
    {
        return Err(rejected("the request for a certificate is too large"));
    }
    let root = authority.roots.iter().find(|root| root.active).ok_or(RpcError::NotReady)?;
    let broken = |_| rejected("cannot use the root certificate of the cluster");
    let key = KeyPair::from_pem(&root.key_pem.0).map_err(broken)?;
    let issuer = Issuer::from_ca_cert_pem(&root.cert_pem, key).map_err(broken)?;
    let invalid = |cause| rejected(format!("invalid request for a certificate: {cause}"));
    let csr =
        CertificateSigningRequestParams::from_der(&request.csr[..].into()).map_err(invalid)?;

    let not_before = Duration::from_secs(now.saturating_sub(SKEW).as_secs());
    let not_after = not_before + SKEW + VALID;
    let epoch = rcgen::date_time_ymd(1970, 1, 1);
    let mut params = CertificateParams::default();
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, &*request.node);
    let id = &authority.cluster_id;
    let node = percent_encoded(&request.node);
    let uri = format!("spiffe://{id}.consul/agent/client/dc/{datacenter}/id/{node}");
    params.subject_alt_names.push(SanType::URI(Ia5String::try_from(uri).map_err(invalid)?));
    for name in &request.dns_names {
        let name = Ia5String::try_from(&**name).map_err(invalid)?;
        params.subject_alt_names.push(SanType::DnsName(name));
    }
    params.subject_alt_names.extend(request.addresses.iter().copied().map(SanType::IpAddress));
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    // Leave out the usage `ServerAuth`, so that no agent can pose as a server with its certificate.
    params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
    params.use_authority_key_identifier_extension = true;
    // A serial number is positive and has no leading zeros.
    serial[0] = (serial[0] & 0x3f) | 0x40;
    params.serial_number = Some(SerialNumber::from_slice(&serial));
    (params.not_before, params.not_after) = (epoch + not_before, epoch + not_after);
    let certificate = params.signed_by(&csr.public_key, &issuer).map_err(invalid)?;
    Ok(AgentCertificate {
        cert_pem: certificate.pem().into(),
        not_before_ms: rt::millis(not_before),
        not_after_ms: rt::millis(not_after),
        roots: authority.roots.iter().map(|root| Name::clone(&root.cert_pem)).collect(),
    })
}

/// Encodes a name as a segment of a URI's path (RFC 3986 §2.1).
fn percent_encoded(name: &str) -> String {
    let mut text = String::with_capacity(name.len());
    for byte in name.bytes() {
        match byte {
            b'a'..=b'z' | b'A'..=b'Z' | b'0'..=b'9' | b'-' | b'.' | b'_' | b'~' => {
                text.push(char::from(byte));
            }
            other => {
                let _ = write!(text, "%{other:02X}");
            }
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use model::LogIndex;
    use model::row::{ConnectRootV1, SecretV1};
    use rcgen::{BasicConstraints, IsCa};
    use tls::{RpcTls, Settings};

    use super::*;

    fn authority() -> ConnectCaV1 {
        let key = KeyPair::generate().expect("a key");
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let root = ConnectRootV1 {
            id: "".into(),
            name: "".into(),
            serial: 1,
            signing_key_id: "".into(),
            not_before_ms: 0,
            not_after_ms: 0,
            cert_pem: params.self_signed(&key).expect("signed").pem().into(),
            key_pem: SecretV1(key.serialize_pem().into()),
            key_type: "ec".into(),
            key_bits: 256,
            active: true,
        };
        ConnectCaV1 {
            cluster_id: "11111111-1111-1111-1111-111111111111".into(),
            roots: vec![root],
            create_index: LogIndex::ZERO,
            modify_index: LogIndex::ZERO,
        }
    }

    #[test]
    fn agents_get_certificates_for_their_own_keys() {
        let (key, authority) = (KeyPair::generate().expect("a key"), authority());
        let csr = CertificateParams::default().serialize_request(&key).expect("a request");
        let request = CertificateRequest {
            node: "web 1".into(),
            csr: csr.der().to_vec().into(),
            dns_names: vec!["a.example".into()],
            addresses: vec![[10, 0, 0, 1].into()],
        };
        let now = rt::Clock::system().wall();
        let ask = |request: &CertificateRequest| issue(&authority, request, "dc1", now, [0xff; 16]);
        let issued = ask(&request).expect("issued");
        assert_eq!(issued.not_after_ms / 1_000, now.as_secs() + 72 * 3_600);
        let tls = RpcTls::load(&Settings::default(), "consul").expect("valid");
        let pem = key.serialize_pem();
        tls.use_certificate(&issued.cert_pem, &pem, &issued.roots).expect("a valid certificate");

        let mut damaged = request.csr.to_vec();
        *damaged.last_mut().expect("a signature") ^= 1;
        for csr in [damaged, vec![], vec![0x30; 100], vec![0; CSR_BYTES_MAX + 1]] {
            let request = CertificateRequest { csr: csr.into(), ..request.clone() };
            assert!(ask(&request).is_err());
        }
        let many = vec!["a.example".into(); NAMES_MAX];
        assert!(ask(&CertificateRequest { dns_names: many, ..request }).is_err());
    }

    #[test]
    fn names_become_segments_of_uris() {
        assert_eq!(percent_encoded("web-1.a_b~"), "web-1.a_b~");
        assert_eq!(percent_encoded("a/b \u{e9}"), "a%2Fb%20%C3%A9");
    }
}
