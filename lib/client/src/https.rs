//! TLS of the command line's HTTP client: flags, environment variables, and explanations of errors.

use std::error::Error;
use std::path::PathBuf;
use std::sync::Arc;

use cmdline::flags::ParsedArgs;
use rustls::pki_types::ServerName;
use rustls::{AlertDescription, CertificateError, ClientConfig, InvalidMessage};
use tls::{ClientTls, Credentials, Settings};

use super::{VariableLookup, variables};

/// Whether the environment asks for HTTPS. Fails if either boolean variable of TLS is invalid, so that a
/// mistake shows with any address.
pub fn is_wanted(environment: VariableLookup) -> Result<bool, String> {
    verifies(environment)?;
    Ok(variables::boolean(environment, "HTTP_SSL")?.unwrap_or(false))
}

/// Whether the agent's certificate is checked.
fn verifies(environment: VariableLookup) -> Result<bool, String> {
    Ok(variables::boolean(environment, "HTTP_SSL_VERIFY")?.unwrap_or(true))
}

/// Returns the files that the flags and the environment name.
pub fn files(given: &ParsedArgs, environment: VariableLookup) -> Settings {
    let file = |flag: &str, variable: &str| {
        given.get(flag).map(PathBuf::from).or_else(|| environment(variable).map(PathBuf::from))
    };
    Settings {
        ca_file: file("ca-file", "CACERT"),
        ca_path: file("ca-path", "CAPATH"),
        cert_file: file("client-cert", "CLIENT_CERT"),
        key_file: file("client-key", "CLIENT_KEY"),
        ..Settings::default()
    }
}

/// Returns false if a certificate or key comes from a pipe, which can be read only once.
pub(super) fn reads_only_files(given: &ParsedArgs, environment: VariableLookup) -> bool {
    let Settings { ca_file, cert_file, key_file, .. } = files(given, environment);
    [ca_file, cert_file, key_file].iter().flatten().all(|path| path.is_file())
}

/// Reads the TLS settings from the flags and the environment.
pub async fn settings(
    given: &ParsedArgs,
    environment: VariableLookup,
) -> Result<Arc<ClientConfig>, String> {
    let settings = files(given, environment);
    if settings.cert_file.is_some() != settings.key_file.is_some() {
        return Err("-client-cert and -client-key must be set together".to_owned());
    }
    let credentials = Credentials::load(&settings).map_err(|error| error.to_string())?;
    let name = given.get("tls-server-name").map(str::to_owned);
    let name = name.or_else(|| environment("TLS_SERVER_NAME")).map(|name| {
        ServerName::try_from(name.clone())
            .map_err(|_| format!("-tls-server-name \"{name}\" is not a host name"))
    });
    let verify = verifies(environment)?;
    let trust = ClientTls::new(credentials, name.transpose()?);
    trust.settings(!verify).await.map_err(|_| {
        "this machine trusts no certificate authority; name the one of the agent with -ca-file"
            .to_owned()
    })
}

/// Explains why a connection with TLS failed, and what to do. Returns `None` for other errors.
pub fn explain(error: &(dyn Error + 'static)) -> Option<String> {
    let error = tls::find_error(error)?;
    let advice = match error {
        rustls::Error::InvalidCertificate(CertificateError::UnknownIssuer) => {
            "its certificate is signed by an unknown authority; name the authority with -ca-file"
        }
        rustls::Error::InvalidCertificate(CertificateError::NotValidForNameContext {
            expected,
            presented,
        }) => {
            return Some(format!(
                "its certificate is not for {}, but for {}; name one of these with \
                 -tls-server-name",
                expected.to_str(),
                presented.iter().map(|name| plain_name(name)).collect::<Vec<_>>().join(", ")
            ));
        }
        rustls::Error::InvalidMessage(InvalidMessage::InvalidContentType) => {
            "it does not use TLS on this port; use an http:// address"
        }
        rustls::Error::AlertReceived(AlertDescription::CertificateRequired) => {
            "it requires a certificate; set -client-cert and -client-key"
        }
        rustls::Error::AlertReceived(
            AlertDescription::UnknownCA
            | AlertDescription::BadCertificate
            | AlertDescription::CertificateExpired
            | AlertDescription::CertificateUnknown
            | AlertDescription::DecryptError,
        ) => return Some(format!("it rejects the certificate of -client-cert ({error})")),
        _ => return tls::explain_server(error),
    };
    Some(advice.to_owned())
}

/// Returns the name in a text such as `DnsName("localhost")`, as the TLS library formats names.
fn plain_name(text: &str) -> &str {
    let inner = text.split_once('(').and_then(|(_, rest)| rest.strip_suffix(')'));
    inner.unwrap_or(text).trim_matches('"')
}

#[cfg(test)]
mod tests {
    use std::io;

    use super::*;

    #[test]
    fn tls_errors_are_found_inside_others_and_explained() {
        let wrapped = |error: rustls::Error| io::Error::other(io::Error::other(error));
        let name = CertificateError::NotValidForNameContext {
            expected: ServerName::try_from("127.0.0.1").expect("a name"),
            presented: vec!["DnsName(\"localhost\")".to_owned(), "IpAddress(10.0.0.1)".to_owned()],
        };
        for (error, said) in [
            (CertificateError::UnknownIssuer.into(), "name the authority with -ca-file"),
            (CertificateError::Expired.into(), "has expired"),
            (name.into(), "is not for 127.0.0.1, but for localhost, 10.0.0.1;"),
            (InvalidMessage::InvalidContentType.into(), "use an http:// address"),
            (
                rustls::Error::AlertReceived(AlertDescription::CertificateRequired),
                "set -client-cert and -client-key",
            ),
        ] {
            let text = explain(&wrapped(error)).expect("a TLS error");
            assert!(text.contains(said), "{text}");
        }
        assert_eq!(explain(&io::Error::other("refused")), None);
    }
}
