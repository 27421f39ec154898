//! Sends requests to the servers that the configuration of an auth method names, and to the
//! endpoints that an OpenID Connect provider names.
//!
//! The proxies in the environment apply, except to loopback addresses. Only a GET to a provider
//! follows redirects, because the bodies of other requests contain secrets.

use std::sync::Arc;
use std::time::Duration;

use model::text::network::is_this_machine;
use reqwest::header::{CONTENT_TYPE, LOCATION};
use reqwest::{Client, RequestBuilder, Response, StatusCode, Url, redirect};
use rt::SharedRequests;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use rustls::{CertificateError, ClientConfig};
use serde_json::Value;
use tls::http::{ResponseBodyError, client_builder, innermost_cause, limited_body};
use tls::{PeerVerifier, TrustedCertificates};
use tokio::sync::Semaphore;
use tokio::time::timeout;
use url::form_urlencoded::{Serializer, byte_serialize};

/// Maximum time for a request, including the time for which it waits until fewer requests are
/// running.
const REQUEST_MAX: Duration = Duration::from_secs(10);
/// Maximum time for opening a connection.
const CONNECT_MAX: Duration = Duration::from_secs(5);
/// Maximum number of redirects that one request follows, as in Go.
const REDIRECTS_MAX: usize = 10;
/// Maximum size of a response, in bytes.
const RESPONSE_BYTES_MAX: usize = 1 << 20;
/// Maximum size of an error code, in bytes.
const ERROR_CODE_BYTES_MAX: usize = 64;

/// Limits how many requests run at once. Anyone can try to log in, and each attempt may need a
/// request. Further requests wait.
static RUNNING: Semaphore = Semaphore::const_new(32);

/// Reads the operating system's certificates. Concurrent requests share one read, because each read
/// needs a thread.
static READING: SharedRequests<(), Result<Arc<TrustedCertificates>, String>> =
    SharedRequests::new(1);

/// Parses a list of trusted certificates in PEM format.
pub(super) fn authorities(pem: &str) -> Result<TrustedCertificates, String> {
    let mut store = TrustedCertificates::default();
    for certificate in CertificateDer::pem_slice_iter(pem.as_bytes()) {
        let certificate = certificate.map_err(|error| format!("invalid PEM: {error}"))?;
        store.add(certificate).map_err(|_| "a certificate in it is damaged")?;
    }
    if store.is_empty() {
        return Err("it contains no certificate in PEM format".to_owned());
    }
    Ok(store)
}

/// Returns the certificates in this PEM text, or those of the operating system if it is empty.
pub(super) async fn trusted_by(pem: &str) -> Result<Arc<TrustedCertificates>, String> {
    if pem.is_empty() { system_authorities().await } else { authorities(pem).map(Arc::new) }
}

/// Returns the TLS settings of a client without a certificate.
pub(super) fn client_tls(verifier: PeerVerifier) -> Result<ClientConfig, String> {
    Ok(ClientConfig::builder_with_provider(Arc::new(tls::provider()))
        .with_safe_default_protocol_versions()
        .map_err(|error| error.to_string())?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(verifier))
        .with_no_client_auth())
}

/// Checks the URL of a server.
pub(super) fn parse_url(text: &str) -> Result<Url, String> {
    let url = Url::parse(text).map_err(|error| error.to_string())?;
    match (url.scheme(), url.host()) {
        ("http" | "https", Some(_)) => Ok(url),
        _ => Err("it must begin with https:// or http://, followed by a host".to_owned()),
    }
}

/// Like [`HttpClient::get`], but follows redirects. They must not lead from HTTPS to HTTP, where
/// keys could be forged. `bearer` goes only to the first server.
pub(super) async fn get_with_redirects(
    mut url: Url,
    authority: &str,
    bearer: &str,
) -> Result<Value, String> {
    let first = url.origin();
    in_time(async move {
        for _ in 0..=REDIRECTS_MAX {
            let bearer = if url.origin() == first { bearer } else { "" };
            let request = HttpClient::new(&url, authority).await?.0.get(url.clone());
            let next = match send(authorized(request, bearer)).await? {
                HttpOutcome::Json(value) => return Ok(value),
                HttpOutcome::Failure(error) => return Err(error.text),
                HttpOutcome::Redirect { location, .. } => url.join(&location).ok(),
            };
            let next =
                next.filter(|next| next.scheme() == "https" || next.scheme() == url.scheme());
            url = next.ok_or("the server redirects to an address without https://")?;
        }
        Err(format!("stopped after {REDIRECTS_MAX} redirects"))
    })
    .await
}

/// Sends requests to one server.
pub(super) struct HttpClient(Client);

impl HttpClient {
    /// Prepares requests to the server of this URL. `authority` contains the trusted certificates
    /// in PEM format. If it is empty, those of the operating system are trusted.
    pub(super) async fn new(url: &Url, authority: &str) -> Result<Self, String> {
        let trusted = match authority {
            // Plain HTTP needs no certificates, and small containers have none.
            "" if url.scheme() == "http" => Arc::new(TrustedCertificates::default()),
            pem => trusted_by(pem).await?,
        };
        let tls = client_tls(PeerVerifier::new(trusted))?;
        let client = client_builder(Some(&tls))
            .redirect(redirect::Policy::none())
            .connect_timeout(CONNECT_MAX);
        let is_direct = url.host_str().is_some_and(is_this_machine);
        let client = if is_direct { client.no_proxy() } else { client };
        client.build().map(Self).map_err(cause)
    }

    /// Sends a GET and returns the JSON of the response. `bearer` is a token for the server; empty
    /// if it needs none.
    pub(super) async fn get(&self, url: Url, bearer: &str) -> Result<Value, String> {
        Ok(json(authorized(self.0.get(url), bearer)).await?)
    }

    /// Sends a POST with a JSON body and returns the JSON of the response.
    pub(super) async fn post(&self, url: Url, bearer: &str, body: &Value) -> Result<Value, String> {
        let request = self.0.post(url).header(CONTENT_TYPE, "application/json");
        Ok(json(authorized(request, bearer).body(body.to_string())).await?)
    }

    /// Sends a POST with the fields of a form and returns the JSON of the response. `credentials`
    /// are the id and the secret of an OAuth client (RFC 6749, section 2.3.1).
    pub(super) async fn post_form(
        &self,
        url: Url,
        fields: &[(&str, &str)],
        credentials: Option<(&str, &str)>,
    ) -> Result<Value, RequestError> {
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

async fn system_authorities() -> Result<Arc<TrustedCertificates>, String> {
    let reading = READING.join((), || Box::pin(read_system_authorities()));
    reading.ok_or("too many logins at once")?.await
}

async fn read_system_authorities() -> Result<Arc<TrustedCertificates>, String> {
    let found = rt::on_thread("certificates", rustls_native_certs::load_native_certs).await;
    let store = TrustedCertificates::of_readable(found.map_err(|error| error.to_string())?.certs);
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

/// Why a request has failed.
pub(super) struct RequestError {
    text: String,
    /// Whether an OAuth server has refused the client's credentials (RFC 6749, section 5.2).
    pub(super) refuses_client: bool,
}

impl From<String> for RequestError {
    fn from(text: String) -> Self {
        Self { text, refuses_client: false }
    }
}

impl From<RequestError> for String {
    fn from(error: RequestError) -> Self {
        error.text
    }
}

/// The response of a server.
enum HttpOutcome {
    Json(Value),
    Redirect { status: StatusCode, location: String },
    Failure(RequestError),
}

async fn json(request: RequestBuilder) -> Result<Value, RequestError> {
    match in_time(send(request)).await? {
        HttpOutcome::Json(value) => Ok(value),
        HttpOutcome::Redirect { status, .. } => Err(format!("unexpected status {status}").into()),
        HttpOutcome::Failure(error) => Err(error),
    }
}

async fn in_time<T>(request: impl Future<Output = Result<T, String>>) -> Result<T, String> {
    timeout(REQUEST_MAX, request).await.unwrap_or_else(|_| Err("no response in time".to_owned()))
}

async fn send(request: RequestBuilder) -> Result<HttpOutcome, String> {
    let _running = RUNNING.acquire().await.map_err(|error| error.to_string())?;
    let response = request.send().await.map_err(cause)?;
    let status = response.status();
    let location = response.headers().get(LOCATION).and_then(|value| value.to_str().ok());
    if let Some(location) = location.filter(|_| status.is_redirection()) {
        return Ok(HttpOutcome::Redirect { status, location: location.to_owned() });
    }
    let body = body(response).await;
    if !status.is_success() {
        let code = error_code(&body.unwrap_or_default());
        let refuses_client =
            status == StatusCode::UNAUTHORIZED || code.as_deref() == Some("invalid_client");
        let code = code.map_or(String::new(), |code| format!(": {code}"));
        let text = format!("unexpected status {status}{code}");
        return Ok(HttpOutcome::Failure(RequestError { text, refuses_client }));
    }
    let value = serde_json::from_slice(&body?).map_err(|_| "the response is not JSON")?;
    Ok(HttpOutcome::Json(value))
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
    limited_body(&mut response, RESPONSE_BYTES_MAX).await.map_err(|error| match error {
        ResponseBodyError::TooLarge => format!("the response is over {RESPONSE_BYTES_MAX} bytes"),
        ResponseBodyError::Broken(error) => cause(error),
    })
}

/// Returns the innermost cause of an error. The outer errors only say that a request failed, and
/// contain the URL. Anyone who tries to log in sees the text, so it must not name any host.
fn cause(error: reqwest::Error) -> String {
    let error = error.without_url();
    if let Some(rustls::Error::InvalidCertificate(CertificateError::NotValidForNameContext {
        ..
    })) = tls::find_error(&error)
    {
        return "the server's certificate is for another name".to_owned();
    }
    if let Some(cause) = tls::explain_server(&error) {
        return format!("TLS with the server failed: {cause}");
    }
    innermost_cause(&error).to_string()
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
