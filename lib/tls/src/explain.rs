//! Says in plain words why TLS failed.

use std::io;

use rustls::{AlertDescription, CertificateError, Error, PeerIncompatible};

const OLD_VERSION: &str = "it has only versions of TLS before 1.2; enable TLS 1.2 or 1.3 on it";
const WEAK_SIGNATURE: &str = "uses an algorithm that is not supported, such as SHA-1 or P-224; \
                              replace it with one that uses SHA-256, and RSA or P-256";

/// Says why TLS failed between two agents. In the text, "it" is the peer and "we" are this node.
/// Returns `None` if the error does not come from TLS, for example because the connection broke.
pub fn explain(error: &io::Error) -> Option<String> {
    let text = match find_error(error)? {
        Error::InvalidCertificate(CertificateError::UnknownIssuer) => {
            "its certificate is not from an authority in our ca_file or ca_path"
        }
        Error::AlertReceived(alert) => return Some(rejected(*alert)),
        Error::NoCertificatesPresented => "it has no certificate, but verify_incoming is set",
        other => return Some(handshake_problem(other)),
    };
    Some(text.to_owned())
}

/// Like [`explain`], for a connection to a server that need not be an agent, such as the target of
/// a check. The text names no settings.
pub fn explain_server(error: &(dyn std::error::Error + 'static)) -> Option<String> {
    let text = match find_error(error)? {
        Error::AlertReceived(
            AlertDescription::HandshakeFailure | AlertDescription::InsufficientSecurity,
        ) => {
            "it requires a client certificate, or has only old cipher suites, such as those with \
             CBC; enable TLS 1.3 on it, or a suite with ECDHE and GCM"
        }
        Error::AlertReceived(AlertDescription::ProtocolVersion) => OLD_VERSION,
        Error::AlertReceived(AlertDescription::CertificateRequired) => {
            "it requires a client certificate"
        }
        Error::AlertReceived(alert) => {
            return Some(format!("it has ended the handshake: {alert:?}"));
        }
        other => return Some(handshake_problem(other)),
    };
    Some(text.to_owned())
}

/// Finds the error of the TLS library among the causes of an error.
pub fn find_error<'a>(error: &'a (dyn std::error::Error + 'static)) -> Option<&'a Error> {
    if let Some(found) = error.downcast_ref() {
        return Some(found);
    }
    // An `io::Error` can wrap another error: `get_ref` returns that error, but `source` does not.
    match error.downcast_ref::<io::Error>().and_then(io::Error::get_ref) {
        Some(inner) => find_error(inner),
        None => find_error(error.source()?),
    }
}

/// Says what is wrong with the peer's part of a handshake.
fn handshake_problem(error: &Error) -> String {
    let text = match error {
        Error::InvalidCertificate(error) => {
            return format!("its certificate {}", certificate_problem(error));
        }
        Error::InvalidMessage(_) => "it does not speak TLS",
        Error::PeerIncompatible(PeerIncompatible::NoCipherSuitesInCommon) => {
            "it offers none of our cipher suites; old ones, such as those with CBC, are not \
             supported"
        }
        Error::PeerIncompatible(PeerIncompatible::ServerDoesNotSupportTls12Or13) => OLD_VERSION,
        other => return other.to_string(),
    };
    text.to_owned()
}

/// Says what is wrong with a certificate. The text continues a sentence about "the certificate".
pub(crate) fn certificate_problem(error: &CertificateError) -> String {
    let text = match error {
        CertificateError::Expired | CertificateError::ExpiredContext { .. } => "has expired",
        CertificateError::NotValidYet | CertificateError::NotValidYetContext { .. } => {
            "is not valid yet; check the clocks of both machines"
        }
        CertificateError::UnknownIssuer => "is signed by an unknown authority",
        CertificateError::NotValidForNameContext { expected, .. } => {
            return format!("is not for the name {}", expected.to_str());
        }
        CertificateError::BadEncoding => "is damaged",
        CertificateError::BadSignature => {
            "has a wrong signature: it is from another authority with the same name, or an RSA key \
             has fewer than 2048 bits"
        }
        CertificateError::InvalidPurpose => {
            "is not for this purpose; its extended key usage needs serverAuth for a server, and \
             clientAuth for a client"
        }
        CertificateError::UnsupportedSignatureAlgorithmContext { .. }
        | CertificateError::UnsupportedSignatureAlgorithmForPublicKeyContext { .. } => {
            WEAK_SIGNATURE
        }
        CertificateError::Other(cause) => match cause.0.downcast_ref::<webpki::Error>() {
            Some(webpki::Error::UnsupportedCertVersion) => {
                "has X.509 version 1, which is not supported; replace it with one that has a \
                 subjectAltName, for example from `muster tls cert create` or `openssl x509 -req \
                 -extfile`"
            }
            Some(
                webpki::Error::UnsupportedSignatureAlgorithmContext(_)
                | webpki::Error::UnsupportedSignatureAlgorithmForPublicKeyContext(_),
            ) => WEAK_SIGNATURE,
            Some(webpki::Error::NameConstraintViolation) => {
                "has a name that the name constraints of its authority forbid"
            }
            Some(webpki::Error::EndEntityUsedAsCa) => {
                "is signed by a certificate that is not marked as an authority (CA:TRUE)"
            }
            Some(webpki::Error::UnsupportedCriticalExtension) => {
                "has an unknown critical extension"
            }
            _ => return format!("is invalid: {}", cause.0),
        },
        other => return format!("is invalid: {other}"),
    };
    text.to_owned()
}

/// Says why the peer has ended the handshake.
fn rejected(alert: AlertDescription) -> String {
    let text = match alert {
        AlertDescription::CertificateRequired => {
            "it requires a certificate from us; set cert_file and key_file"
        }
        AlertDescription::CertificateExpired => {
            "our certificate has expired, or is not valid yet by its clock"
        }
        AlertDescription::UnknownCA => "it does not trust the authority of our certificate",
        AlertDescription::AccessDenied => {
            "it has no certificate, which TLS needs; set cert_file and key_file there"
        }
        AlertDescription::BadCertificate
        | AlertDescription::UnsupportedCertificate
        | AlertDescription::CertificateUnknown
        | AlertDescription::CertificateRevoked
        | AlertDescription::DecryptError => "it rejects our certificate; its log says why",
        AlertDescription::ProtocolVersion => {
            "both sides have no version of TLS in common; compare tls_min_version"
        }
        AlertDescription::HandshakeFailure => {
            "both sides have no cipher suite in common; compare tls_cipher_suites"
        }
        other => return format!("it has ended the TLS handshake: {other:?}"),
    };
    text.to_owned()
}
