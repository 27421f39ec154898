//! Signs certificates with an authority, which any program may have created.

use std::path::Path;

use pem::{EncodeConfig, LineEnding, Pem};
use rcgen::{CertificateParams, Issuer, KeyIdMethod, KeyPair, PublicKeyData, SignatureAlgorithm};
use rustls::SignatureScheme;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, UnixTime};
use rustls::sign::{Signer, SigningKey};
use webpki::KeyUsage;
use x509_parser::extensions::ParsedExtension;

use crate::error::TlsError;
use crate::explain::certificate_problem;
use crate::files;
use crate::provider::provider;
use crate::trusted::TrustedCertificates;

/// The signature algorithm for each type of key, as rustls and rcgen name it.
static ALGORITHMS: [(SignatureScheme, &SignatureAlgorithm); 5] = [
    (SignatureScheme::ECDSA_NISTP256_SHA256, &rcgen::PKCS_ECDSA_P256_SHA256),
    (SignatureScheme::ECDSA_NISTP384_SHA384, &rcgen::PKCS_ECDSA_P384_SHA384),
    (SignatureScheme::ECDSA_NISTP521_SHA512, &rcgen::PKCS_ECDSA_P521_SHA512),
    (SignatureScheme::ED25519, &rcgen::PKCS_ED25519),
    (SignatureScheme::RSA_PKCS1_SHA256, &rcgen::PKCS_RSA_SHA256),
];

/// A certificate authority with its private key.
pub struct CertificateIssuer {
    /// The authority's name in DER.
    pub(crate) name: Vec<u8>,
    /// The authority's subject key identifier, if it has one.
    pub(crate) key_id: Option<Vec<u8>>,
    /// Start of the authority's validity, in Unix milliseconds.
    pub(crate) not_before_ms: u64,
    /// End of the authority's validity, in Unix milliseconds.
    pub(crate) not_after_ms: u64,
    /// How many intermediates may follow the authority, if that is limited.
    pub(crate) path_length: Option<u32>,
    signer: Box<dyn Signer>,
    algorithm: &'static SignatureAlgorithm,
    /// Contains only this authority.
    trusted: TrustedCertificates,
}

impl CertificateIssuer {
    /// Reads the first certificate of `file`, and its key.
    pub fn load(file: &Path, key_file: &Path) -> Result<Self, TlsError> {
        let unusable = |path: &Path, cause: &str| TlsError::Unusable {
            path: path.to_owned(),
            cause: cause.to_owned(),
        };
        let damaged = || unusable(file, "its certificate is damaged");
        let der = files::certificates(file)?.into_iter().next().ok_or_else(damaged)?;
        let (_, certificate) = x509_parser::parse_x509_certificate(&der).map_err(|_| damaged())?;
        let key = files::signing_key(key_file)?;
        if key.public_key().is_some_and(|public| *public != *certificate.public_key().raw) {
            return Err(TlsError::other_key(file, key_file));
        }
        webpki::anchor_from_trusted_cert(&der).map_err(|_| damaged())?;
        Self::new(&der, &*key)
            .ok_or_else(|| unusable(key_file, "a key of this type cannot sign certificates"))
    }

    /// Reads a certificate and its key in PEM format. Returns `None` if they cannot be used.
    pub(crate) fn from_pem(certificate: &str, key: &str) -> Option<Self> {
        let der = CertificateDer::from_pem_slice(certificate.as_bytes()).ok()?;
        let key = PrivateKeyDer::from_pem_slice(key.as_bytes()).ok()?;
        Self::new(&der, &*provider().key_provider.load_private_key(key).ok()?)
    }

    fn new(der: &CertificateDer<'static>, key: &dyn SigningKey) -> Option<Self> {
        let (_, certificate) = x509_parser::parse_x509_certificate(der).ok()?;
        let (signer, algorithm) = ALGORITHMS
            .iter()
            .find_map(|(scheme, algorithm)| Some((key.choose_scheme(&[*scheme])?, *algorithm)))?;
        let key_id = certificate.iter_extensions().find_map(|one| match one.parsed_extension() {
            ParsedExtension::SubjectKeyIdentifier(id) => Some(id.0.to_vec()),
            _ => None,
        });
        let mut trusted = TrustedCertificates::default();
        trusted.add(der.clone()).ok()?;
        let validity = certificate.validity();
        let [not_before_ms, not_after_ms] = [validity.not_before, validity.not_after]
            .map(|time| u64::try_from(time.timestamp()).unwrap_or(0).saturating_mul(1_000));
        let constraints = certificate.basic_constraints().ok().flatten();
        Some(Self {
            name: certificate.subject().as_raw().to_vec(),
            key_id,
            not_before_ms,
            not_after_ms,
            path_length: constraints.and_then(|found| found.value.path_len_constraint),
            signer,
            algorithm,
            trusted,
        })
    }

    /// Signs a certificate for `key`, and returns it in PEM format. Fails if agents that trust this
    /// authority would not accept it at the time `now`.
    pub fn sign(
        &self,
        params: CertificateParams,
        key: &KeyPair,
        now: UnixTime,
    ) -> Result<String, String> {
        let der = self.sign_der(params, key, None)?;
        let algorithms = provider().signature_verification_algorithms.all;
        let verified =
            self.trusted.verify(&der[..].into(), &[], KeyUsage::server_auth(), now, algorithms);
        verified.map_err(|error| match error {
            rustls::Error::InvalidCertificate(rustls::CertificateError::UnknownIssuer) => {
                "its own certificate is not marked as an authority (CA:TRUE)".to_owned()
            }
            rustls::Error::InvalidCertificate(error) => {
                format!("the certificate {}", certificate_problem(&error))
            }
            other => other.to_string(),
        })?;
        Ok(encode_pem("CERTIFICATE", der))
    }

    /// Signs a certificate, and returns it in DER. `subject` is a name in DER that replaces the one
    /// in `params`.
    pub(crate) fn sign_der(
        &self,
        mut params: CertificateParams,
        key: &impl PublicKeyData,
        subject: Option<&[u8]>,
    ) -> Result<Vec<u8>, String> {
        let mut issuer = CertificateParams::default();
        params.use_authority_key_identifier_extension = self.key_id.is_some();
        issuer.key_identifier_method =
            KeyIdMethod::PreSpecified(self.key_id.clone().unwrap_or_default());
        let draft = params.signed_by(key, &Issuer::new(issuer, DraftKey(self.algorithm)));
        let draft = draft.map_err(|error| error.to_string())?;
        Ok(self.complete(draft.der(), subject).ok_or("signing failed")?)
    }

    /// Puts the authority's name into a draft, and signs it. Verifiers compare names byte by byte,
    /// and rcgen cannot write all names, for example `DC=com, DC=example`.
    fn complete(&self, draft: &[u8], new_subject: Option<&[u8]>) -> Option<Vec<u8>> {
        let mut fields = elements(elements(draft)?.first()?)?;
        // The order of the fields is that of RFC 5280 §4.1.
        let [_version, _serial, algorithm, issuer, _validity, subject, ..] = &mut fields[..] else {
            return None;
        };
        if let Some(name) = new_subject {
            *subject = name.to_vec();
        }
        issuer.clone_from(&self.name);
        let algorithm = algorithm.clone();
        let signed = sequence(&fields);
        let signature = self.signer.sign(&signed).ok()?;
        let signature =
            yasna::construct_der(|out| out.write_bitvec_bytes(&signature, signature.len() * 8));
        Some(sequence(&[signed, algorithm, signature]))
    }
}

/// Returns one section of a PEM file.
pub(crate) fn encode_pem(label: &str, der: Vec<u8>) -> String {
    pem::encode_config(&Pem::new(label, der), EncodeConfig::new().set_line_ending(LineEnding::LF))
}

/// Splits a DER sequence into its elements.
fn elements(der: &[u8]) -> Option<Vec<Vec<u8>>> {
    yasna::parse_der(der, |all| all.collect_sequence_of(|element| element.read_der())).ok()
}

fn sequence(elements: &[Vec<u8>]) -> Vec<u8> {
    yasna::construct_der(|out| {
        out.write_sequence(|out| elements.iter().for_each(|element| out.next().write_der(element)));
    })
}

/// Makes rcgen write a certificate for this signature algorithm, with an empty signature.
struct DraftKey(&'static SignatureAlgorithm);

impl PublicKeyData for DraftKey {
    fn der_bytes(&self) -> &[u8] {
        &[]
    }

    fn algorithm(&self) -> &'static SignatureAlgorithm {
        self.0
    }
}

impl rcgen::SigningKey for DraftKey {
    fn sign(&self, _: &[u8]) -> Result<Vec<u8>, rcgen::Error> {
        Ok(Vec::new())
    }
}
