//! Runs HTTP checks over HTTP/1.1. As in Consul and curl, the status line alone decides the status
//! of the check. The rest of the response only adds to the output.
//!
//! The response parser is our own. General HTTP clients reject a whole response if its body ends
//! early, if a header line is invalid, or if there are too many header lines.
//!
//! | module | what |
//! |---|---|
//! | `request` | builds requests, including those that follow a redirect (no I/O) |
//! | `response` | reads the head of a response, and part of its body |
//! | `connection` | connects to the server, through TLS and a proxy where needed |

mod connection;
mod request;
pub(super) mod response;
/// Whether a probe has failed although the service has responded.
pub(super) fn is_error_page(result: &ProbeResult) -> bool {
    result.status == Status::Critical && result.output.starts_with("HTTP ")
}

#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::Duration;

use hyper_util::client::proxy::matcher::Matcher;
use model::row::Status;
use model::text::duration::quote;
use model::text::url::without_password;
use tokio::time::{Instant, timeout_at};

use self::request::ProbeRequest;
use super::ProbeResult;
use super::dial::Dialer;
use super::stream::TlsVerification;
use crate::config::CheckTls;
use crate::local::status::output;

/// Maximum number of redirects to follow, as in Go's client.
const REDIRECTS_MAX: usize = 10;

/// The parts that all HTTP checks of the node share. Connections are not reused.
#[derive(Debug)]
pub(super) struct HttpProber {
    dialer: Arc<Dialer>,
    proxies: Matcher,
    tls: Arc<CheckTls>,
}

/// The request to make, as the check defines it.
#[derive(Debug, Clone, Copy)]
pub(super) struct RequestTemplate<'a> {
    pub(super) url: &'a str,
    pub(super) method: &'a str,
    pub(super) headers: &'a [(String, String)],
    pub(super) body: &'a str,
    pub(super) disable_redirects: bool,
    /// Whether the output has the body only of a failed response, because its readers may not reach the page.
    pub(super) hides_page: bool,
    pub(super) tls: TlsVerification<'a>,
}

impl HttpProber {
    /// Takes proxies from the environment: `HTTP_PROXY`, `HTTPS_PROXY`, `ALL_PROXY`, `NO_PROXY`.
    pub(super) fn new(dialer: Arc<Dialer>, tls: Arc<CheckTls>) -> Self {
        Self { dialer, proxies: Matcher::from_env(), tls }
    }

    /// Returns the TLS settings with which this client was created.
    pub(super) fn tls(&self) -> &Arc<CheckTls> {
        &self.tls
    }

    /// Runs a check. The result is passing for 2xx, warning for 429, and critical for everything
    /// else.
    pub(super) async fn probe(
        &self,
        template: &RequestTemplate<'_>,
        timeout: Duration,
        limit: usize,
    ) -> ProbeResult {
        let (status, text) = match self.ask(template, Instant::now() + timeout, limit).await {
            Ok(answered) => answered,
            Err(text) => (Status::Critical, failure(template, &text)),
        };
        ProbeResult::new(status, output::head(&text, limit).to_owned())
    }

    async fn ask(
        &self,
        template: &RequestTemplate<'_>,
        deadline: Instant,
        limit: usize,
    ) -> Result<(Status, String), String> {
        let mut request = ProbeRequest::new(template)?;
        for _ in 0..=REDIRECTS_MAX {
            let exchange = self.exchange(&request, &template.tls);
            let late = |_| "context deadline exceeded".to_owned();
            let (head, mut rest) = timeout_at(deadline, exchange).await.map_err(late)??;
            if !template.disable_redirects
                && let Some(next) = request.redirected(&head)?
            {
                request = next;
                continue;
            }
            let mut body = Vec::new();
            if request.method != "HEAD" {
                let read = response::read_body(&mut rest, &head, limit, &mut body);
                // At the deadline, keep the part of the body that has arrived.
                let _ = timeout_at(deadline, read).await;
            }
            let status = match head.code {
                200..=299 => Status::Passing,
                429 => Status::Warning,
                _ => Status::Critical,
            };
            if template.hides_page && status == Status::Passing {
                body.clear();
            }
            let text = format!(
                "HTTP {} {}: {} Output: {}",
                template.method,
                without_password(template.url),
                head.status,
                String::from_utf8_lossy(&body),
            );
            return Ok((status, text));
        }
        Err(format!("stopped after {REDIRECTS_MAX} redirects"))
    }
}

/// Formats an error as Go's client does: `Get "http://…": …`.
fn failure(template: &RequestTemplate<'_>, text: &str) -> String {
    let lower = template.method.to_ascii_lowercase();
    let mut letters = lower.chars();
    let verb: String =
        letters.next().map(|first| first.to_ascii_uppercase()).into_iter().chain(letters).collect();
    format!("{verb} {}: {text}", quote(&without_password(template.url)))
}
