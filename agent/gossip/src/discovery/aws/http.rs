//! Sends requests to EC2 and to the metadata service. They contain secrets, so no redirect is
//! followed.

use std::time::Duration;

use model::text::network::is_this_machine;
use reqwest::{Client, ClientBuilder, Method, StatusCode, redirect};
use tls::ClientTls;
use tls::http::{client_builder, innermost_cause, limited_body};
use url::Url;

/// Maximum time for opening a connection to EC2.
const CONNECT_MAX: Duration = Duration::from_secs(5);
/// Maximum time for a request to the metadata service. Outside of EC2, it usually gets no answer.
const METADATA_MAX: Duration = Duration::from_secs(3);

/// A request that is ready to be sent.
pub(super) struct HttpRequest {
    pub(super) method: Method,
    pub(super) url: Url,
    pub(super) headers: Vec<(String, String)>,
    pub(super) body: String,
}

/// Sends the requests of one lookup to one service.
pub(super) struct HttpClient(Client);

impl HttpClient {
    /// Prepares requests to EC2. The proxies in the environment apply, except to loopback addresses.
    pub(super) async fn for_ec2(endpoint: &Url) -> Result<Self, String> {
        let builder = Self::builder(endpoint).await?.connect_timeout(CONNECT_MAX);
        let is_direct = endpoint.host_str().is_some_and(is_this_machine);
        Self::build(if is_direct { builder.no_proxy() } else { builder })
    }

    /// Prepares requests to the metadata service. A proxy would get the role of its own machine.
    pub(super) async fn for_metadata(endpoint: &Url) -> Result<Self, String> {
        Self::build(Self::builder(endpoint).await?.no_proxy().timeout(METADATA_MAX))
    }

    /// Returns the status and the body of the response.
    pub(super) async fn send(
        &self,
        request: HttpRequest,
        bytes_max: usize,
    ) -> Result<(StatusCode, Vec<u8>), String> {
        let server = request.url.origin().ascii_serialization();
        let mut builder = self.0.request(request.method, request.url).body(request.body);
        for (name, value) in request.headers {
            builder = builder.header(name, value);
        }

        let mut response = builder.send().await.map_err(|error| {
            format!("{server} cannot be reached: {}", innermost_cause(&error.without_url()))
        })?;
        let body = limited_body(&mut response, bytes_max).await;
        Ok((response.status(), body.map_err(|error| format!("{server}: {error}"))?))
    }

    async fn builder(endpoint: &Url) -> Result<ClientBuilder, String> {
        if endpoint.scheme() == "http" {
            return Ok(client_builder(None));
        }
        let tls = ClientTls::default().settings(false).await;
        let tls = tls.map_err(|_| "this machine has no CA certificates; install them")?;
        Ok(client_builder(Some(&tls)))
    }

    fn build(builder: ClientBuilder) -> Result<Self, String> {
        let client = builder.redirect(redirect::Policy::none()).build();
        client.map(Self).map_err(|error| innermost_cause(&error).to_string())
    }
}

/// Parses the address of a service. Without a scheme, it means HTTPS.
pub(super) fn parse_endpoint(text: &str) -> Result<Url, &'static str> {
    let scheme = if text.contains("://") { "" } else { "https://" };
    let is_plain = |url: &Url| {
        matches!(url.scheme(), "http" | "https") && !url.as_str().contains(['@', '?', '#'])
    };
    let url = Url::parse(&format!("{scheme}{text}")).ok().filter(is_plain);
    url.ok_or("must be a URL with https:// or http://, without a login or a query")
}
