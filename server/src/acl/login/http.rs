//! Sends requests to the servers that the configuration of an auth method names, and to the
//! endpoints that an OpenID Connect provider names.
//!
//! Redirects are not followed and proxies are not used, so a request reaches no other server.

use std::error::Error;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use reqwest::header::CONTENT_TYPE;
use reqwest::{Client, RequestBuilder, Response, Url, redirect};
use rt::SharedRequests;
use rustls::crypto::aws_lc_rs;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use rustls::{CertificateError, ClientConfig, RootCertStore};
use serde_json::Value;
use tokio::sync::Semaphore;
use tokio::time::timeout;
use url::form_urlencoded::{Serializer, byte_serialize};

/// Maximum time for a request, including the time for which it waits until fewer requests are
/// running.
const REQUEST_MAX: Duration = Duration::from_secs(10);
/// Maximum time for opening a connection.
const CONNECT_MAX: Duration = Duration::from_secs(5);
/// Maximum size of a response, in bytes.
const RESPONSE_BYTES_MAX: usize = 1 << 20;
/// Maximum size of an error code, in bytes.
const ERROR_CODE_BYTES_MAX: usize = 64;

/// Limits how many requests run at once. Anyone can try to log in, and each attempt may need a
/// request. Further requests wait.
static RUNNING: Semaphore = Semaphore::const_new(32);

/// Reads the operating system's certificates. Concurrent requests share one read, because each read
/// needs a thread.
static READING: SharedRequests<(), Result<Arc<RootCertStore>, String>> = SharedRequests::new(1);

/// Parses a list of trusted certificates in PEM format.
pub(super) fn authorities(pem: &str) -> Result<RootCertStore, String> {
    let mut store = RootCertStore::empty();
    for certificate in CertificateDer::pem_slice_iter(pem.as_bytes()) {
        let certificate = certificate.map_err(|error| format!("invalid PEM: {error}"))?;
        store.add(certificate).map_err(|error| error.to_string())?;
    }
    if store.is_empty() {
        return Err("it contains no certificate in PEM format".to_owned());
    }
    Ok(store)
}

/// Checks the URL of a server.
pub(super) fn parse_url(text: &str) -> Result<Url, String> {
    let url = Url::parse(text).map_err(|error| error.to_string())?;
    match (url.scheme(), url.host()) {
        ("http" | "https", Some(_)) => Ok(url),
        _ => Err("it must begin with https:// or http://, followed by a host".to_owned()),
    }
}

/// Sends requests to one server.
pub(super) struct HttpClient(Client);

impl HttpClient {
    /// Prepares requests to the server of this URL. `authority` contains the trusted certificates
    /// in PEM format. If it is empty, those of the operating system are trusted.
    pub(super) async fn new(url: &Url, authority: &str) -> Result<Self, String> {
        let trusted = match authority {
            // Plain HTTP needs no certificates, and small containers have none.
            "" if url.scheme() == "http" => Arc::new(RootCertStore::empty()),
            "" => system_authorities().await?,
            pem => Arc::new(authorities(pem)?),
        };
        let tls = ClientConfig::builder_with_provider(Arc::new(aws_lc_rs::default_provider()))
            .with_safe_default_protocol_versions()
            .map_err(|error| error.to_string())?
            .with_root_certificates(trusted)
            .with_no_client_auth();
        let client = Client::builder()
            .tls_backend_preconfigured(tls)
            .no_proxy()
            .redirect(redirect::Policy::none())
            .connect_timeout(CONNECT_MAX)
            .build();
        client.map(Self).map_err(cause)
    }

    /// Sends a GET and returns the JSON of the response. `bearer` is a token for the server; empty
    /// if it needs none.
    pub(super) async fn get(&self, url: Url, bearer: &str) -> Result<Value, String> {
        json(authorized(self.0.get(url), bearer)).await
    }

    /// Sends a POST with a JSON body and returns the JSON of the response.
    pub(super) async fn post(&self, url: Url, bearer: &str, body: &Value) -> Result<Value, String> {
        let request = self.0.post(url).header(CONTENT_TYPE, "application/json");
        json(authorized(request, bearer).body(body.to_string())).await
    }

    /// Sends a POST with the fields of a form and returns the JSON of the response. `credentials`
    /// are the id and the secret of an OAuth client (RFC 6749, section 2.3.1).
    pub(super) async fn post_form(
        &self,
        url: Url,
        fields: &[(&str, &str)],
        credentials: Option<(&str, &str)>,
    ) -> Result<Value, String> {
        let form = Serializer::new(String::new()).extend_pairs(fields).finish();
        let request = self.0.post(url).header(CONTENT_TYPE, "application/x-www-form-urlencoded");
        let escaped = |text: &str| byte_serialize(text.as_bytes()).collect::<String>();
        let request = match credentials {
            Some((id, secret)) => request.basic_auth(escaped(id), Some(escaped(secret))),
            None => request,
        };
        json(request.body(form)).await
    }
}

async fn system_authorities() -> Result<Arc<RootCertStore>, String> {
    let reading = READING.join((), || Box::pin(read_system_authorities()));
    reading.ok_or("too many logins at once")?.await
}

async fn read_system_authorities() -> Result<Arc<RootCertStore>, String> {
    let found = rt::on_thread("certificates", rustls_native_certs::load_native_certs).await;
    let mut store = RootCertStore::empty();
    store.add_parsable_certificates(found.map_err(|error| error.to_string())?.certs);
    if store.is_empty() {
        return Err("this server has no CA certificates; install them, or configure one for the \
                    auth method"
            .to_owned());
    }
    Ok(Arc::new(store))
}

fn authorized(request: RequestBuilder, bearer: &str) -> RequestBuilder {
    if bearer.is_empty() { request } else { request.bearer_auth(bearer) }
}

async fn json(request: RequestBuilder) -> Result<Value, String> {
    let request = async {
        let _running = RUNNING.acquire().await.map_err(|error| error.to_string())?;
        let response = request.send().await.map_err(cause)?;
        let status = response.status();
        let body = body(response).await;
        if !status.is_success() {
            let code = error_code(&body.unwrap_or_default());
            let code = code.map_or(String::new(), |code| format!(": {code}"));
            return Err(format!("unexpected status {status}{code}"));
        }
        serde_json::from_slice(&body?).map_err(|_| "the response is not JSON".to_owned())
    };
    timeout(REQUEST_MAX, request).await.unwrap_or_else(|_| Err("no response in time".to_owned()))
}

/// Returns the error code in the response of an OAuth server, such as `invalid_client` (RFC 6749,
/// section 5.2).
fn error_code(body: &[u8]) -> Option<String> {
    let body: Value = serde_json::from_slice(body).ok()?;
    let code = body["error"].as_str()?;
    let is_plain = code.bytes().all(|c| c.is_ascii_lowercase() || c == b'_');
    (is_plain && (1..=ERROR_CODE_BYTES_MAX).contains(&code.len())).then(|| code.to_owned())
}

async fn body(mut response: Response) -> Result<Vec<u8>, String> {
    let mut body = Vec::new();
    while let Some(part) = response.chunk().await.map_err(cause)? {
        if body.len() + part.len() > RESPONSE_BYTES_MAX {
            return Err(format!("the response is over {RESPONSE_BYTES_MAX} bytes"));
        }
        body.extend_from_slice(&part);
    }
    Ok(body)
}

/// Returns the innermost cause of an error. The outer errors only say that a request failed, and
/// contain the URL. Anyone who tries to log in sees the text, so it must not name any host.
fn cause(error: reqwest::Error) -> String {
    let error = error.without_url();
    let mut first: &(dyn Error + 'static) = &error;
    while let Some(source) = first.source() {
        first = source;
    }
    match is_for_other_names(first) {
        true => "the server's certificate is for another name".to_owned(),
        false => first.to_string(),
    }
}

/// Whether this error means that a server's certificate is for another name. The text of such an
/// error lists the names in the certificate, so the caller must not show it.
fn is_for_other_names(error: &(dyn Error + 'static)) -> bool {
    if let Some(error) = error.downcast_ref::<io::Error>() {
        // `source` skips the error that an `io::Error` contains, so check that error here.
        return error.get_ref().is_some_and(|inner| is_for_other_names(inner));
    }
    matches!(
        error.downcast_ref::<rustls::Error>(),
        Some(rustls::Error::InvalidCertificate(CertificateError::NotValidForNameContext { .. }))
    )
}

#[cfg(test)]
mod tests {
    use futures_util::future::join;

    use super::*;

    #[tokio::test]
    async fn concurrent_requests_share_one_read_of_the_system_certificates() {
        match join(system_authorities(), system_authorities()).await {
            (Ok(one), Ok(other)) => assert!(Arc::ptr_eq(&one, &other)),
            // This machine has no certificates.
            (one, other) => assert_eq!(one.err(), other.err()),
        }
    }
}
