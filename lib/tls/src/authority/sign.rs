//! Signs the certificates of services, agents and secondary datacenters. Only the public key is
//! taken from a signing request.

use model::Name;
use model::connect::{ServiceIdentity, SignedCertificate, WILDCARD, path_segment};
use model::row::{ConnectCaV1, IntermediateCaV1, ServiceCaV1};
use model::rpc::{AgentCertificate, CertificateRequest};
use rcgen::string::Ia5String;
use rcgen::{
    BasicConstraints, CertificateSigningRequestParams, ExtendedKeyUsagePurpose, IsCa,
    KeyUsagePurpose, SanType,
};

use super::{Draft, SKEW_MS, colons};
use crate::issuer::{CertificateIssuer, encode_pem};

/// Validity of an agent's certificate, as in Consul.
const AGENT_TTL_MS: u64 = 72 * 3_600_000;
/// Maximum size of a signing request, in bytes.
const CSR_BYTES_MAX: usize = 16 << 10;
/// Maximum number of additional names and addresses of an agent's certificate.
const NAMES_MAX: usize = 128;
/// Maximum length of a common name, in characters (RFC 5280, Appendix A.1).
const COMMON_NAME_MAX: usize = 64;

const TOO_LARGE: &str = "the request for a certificate is too large";

/// Signs the certificate of a service. It is followed by its chain.
pub fn sign_leaf(
    authority: &ServiceCaV1,
    datacenter: &str,
    service: &Name,
    csr: &[u8],
    now_ms: u64,
) -> Result<SignedCertificate, String> {
    let id = &authority.cluster_id;
    let identity = ServiceIdentity {
        trust_domain: format!("{id}.consul").into(),
        datacenter: datacenter.into(),
        service: Name::clone(service),
    };
    let uri = identity.to_string();
    if **service == *WILDCARD || ServiceIdentity::parse(&uri).is_err() {
        return Err("the name of the service is empty, too long, or the wildcard".into());
    }
    let signer = Signer::of(authority, now_ms)?;
    let end_ms = now_ms.saturating_sub(SKEW_MS) + authority.settings.leaf_ttl_ms;
    let name = format!("{service}.svc.default.{id:.8}.consul");
    let name: String = name.chars().take(COMMON_NAME_MAX).collect();
    let mut draft = Draft::new(&name, uri, now_ms, end_ms.min(signer.issuer.not_after_ms))?;
    draft.params.is_ca = IsCa::ExplicitNoCa;
    draft.params.key_usages =
        vec![KeyUsagePurpose::DigitalSignature, KeyUsagePurpose::KeyAgreement];
    draft.params.extended_key_usages =
        vec![ExtendedKeyUsagePurpose::ClientAuth, ExtendedKeyUsagePurpose::ServerAuth];
    let leaf = signer.sign(draft, csr)?;
    let parts = std::iter::once(&leaf.cert_pem).chain(authority.chain());
    let cert_pem: String = parts.map(|part| &**part).collect();
    Ok(SignedCertificate { cert_pem: cert_pem.into(), ..leaf })
}

/// Signs the certificate with which a secondary datacenter signs those of its services.
pub fn sign_intermediate(
    authority: &ServiceCaV1,
    csr: &[u8],
    now_ms: u64,
) -> Result<SignedCertificate, String> {
    let root = authority.next_root().or(authority.active_root());
    let root = root.filter(|root| !root.key_pem.0.is_empty());
    let root = root.ok_or("this datacenter does not have the key of the root")?;
    let signer = Signer::new(&root.id, &root.cert_pem, &root.key_pem.0, now_ms)?;
    let end_ms = (now_ms + authority.settings.intermediate_ttl_ms).min(signer.issuer.not_after_ms);
    let mut draft = Draft::of_authority("sec", &authority.cluster_id, now_ms, end_ms)?;
    draft.params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    signer.sign(draft, csr)
}

/// Whether a certificate in PEM format is one that [`sign_intermediate`] makes: no authority can follow it.
pub fn is_intermediate(cert_pem: &str) -> bool {
    let path_length = || {
        let der = pem::parse(cert_pem).ok()?.into_contents();
        let (_, certificate) = x509_parser::parse_x509_certificate(&der).ok()?;
        certificate.basic_constraints().ok()??.value.path_len_constraint
    };
    path_length() == Some(0)
}

/// Returns the end of an intermediate's validity, in Unix milliseconds.
pub fn intermediate_end_ms(own: &IntermediateCaV1) -> Option<u64> {
    Some(CertificateIssuer::from_pem(&own.cert_pem, &own.key_pem.0)?.not_after_ms)
}

/// Signs the certificate with which an agent connects to servers and serves HTTPS (`auto_encrypt`).
pub fn sign_agent(
    authority: &ConnectCaV1,
    datacenter: &str,
    request: &CertificateRequest,
    now_ms: u64,
) -> Result<AgentCertificate, String> {
    if request.dns_names.len() + request.addresses.len() > NAMES_MAX {
        return Err(TOO_LARGE.into());
    }
    let root = authority.roots.iter().find(|root| root.active).ok_or("the cluster has no root")?;
    let signer = Signer::new(&root.id, &root.cert_pem, &root.key_pem.0, now_ms)?;
    let (id, node) = (&authority.cluster_id, path_segment(&request.node));
    let uri = format!("spiffe://{id}.consul/agent/client/dc/{datacenter}/id/{node}");
    let mut draft = Draft::new(&request.node, uri, now_ms, now_ms + AGENT_TTL_MS)?;
    let names = &mut draft.params.subject_alt_names;
    for name in &request.dns_names {
        names.push(SanType::DnsName(Ia5String::try_from(&**name).map_err(invalid)?));
    }
    names.extend(request.addresses.iter().copied().map(SanType::IpAddress));
    draft.params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    // Despite `ServerAuth`, no agent can pose as a server. It cannot get the name of one, and where
    // names are not checked, `PeerVerifier` refuses its URI.
    draft.params.extended_key_usages =
        vec![ExtendedKeyUsagePurpose::ClientAuth, ExtendedKeyUsagePurpose::ServerAuth];
    let SignedCertificate { cert_pem, not_before_ms, not_after_ms, .. } =
        signer.sign(draft, &request.csr)?;
    let roots = authority.roots.iter().map(|root| Name::clone(&root.cert_pem)).collect();
    Ok(AgentCertificate { cert_pem, not_before_ms, not_after_ms, roots })
}

/// The certificate and the key with which a datacenter signs.
struct Signer {
    issuer: CertificateIssuer,
    root_id: Name,
}

impl Signer {
    fn of(authority: &ServiceCaV1, now_ms: u64) -> Result<Self, String> {
        match (&authority.intermediate, authority.active_root()) {
            (Some(own), _) => Self::new(&own.root_id, &own.cert_pem, &own.key_pem.0, now_ms),
            (None, Some(root)) => Self::new(&root.id, &root.cert_pem, &root.key_pem.0, now_ms),
            (None, None) => Err("the authority has no root".into()),
        }
    }

    fn new(root_id: &Name, certificate: &str, key: &str, now_ms: u64) -> Result<Self, String> {
        let issuer = CertificateIssuer::from_pem(certificate, key)
            .ok_or("this datacenter has no key with which it can sign")?;
        if issuer.not_after_ms <= now_ms {
            return Err("the certificate with which this datacenter signs has expired".into());
        }
        Ok(Self { issuer, root_id: Name::clone(root_id) })
    }

    fn sign(self, draft: Draft, csr: &[u8]) -> Result<SignedCertificate, String> {
        if csr.len() > CSR_BYTES_MAX {
            return Err(TOO_LARGE.into());
        }
        let request = CertificateSigningRequestParams::from_der(&csr.into()).map_err(invalid)?;
        let der = self.issuer.sign_der(draft.params, &request.public_key, None)?;
        Ok(SignedCertificate {
            cert_pem: encode_pem("CERTIFICATE", der).into(),
            serial: colons(&draft.serial).into(),
            uri: draft.uri.into(),
            not_before_ms: draft.not_before_ms,
            not_after_ms: draft.not_after_ms,
            root_id: self.root_id,
        })
    }
}

fn invalid(cause: rcgen::Error) -> String {
    format!("invalid request for a certificate: {cause}")
}
