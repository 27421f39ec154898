//! Asks running servers whether the folder `admin` still fits them, and other questions that go to many
//! servers at once.

use std::net::SocketAddr;
use std::time::Duration;

use client::https;
use cmdline::flags::ParsedArgs;
use futures_util::future::join_all;
use reqwest::{Client, StatusCode, redirect};
use rustls::CertificateError;
use serde::de::DeserializeOwned;
use tls::http::{client_builder, limited_body};

use super::config::CA_FILE;
use super::directory::ClusterDirectory;

/// Time limit for the response of one server.
const RESPONSE_MAX: Duration = Duration::from_secs(8);
/// Maximum size of a refusal, in bytes.
const REFUSAL_BYTES_MAX: usize = 4_096;
/// Maximum size of any other response, in bytes.
const RESPONSE_BYTES_MAX: usize = 64 << 20;

/// How a server has reacted to the authority and the management token of a directory.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ServerReaction {
    Accepts,
    RefusesToken,
    OtherAuthority,
    /// It runs, but TLS fails for another reason, such as an expired certificate.
    UnusableTls,
    /// It does not respond, or has no tokens yet.
    Absent,
}

/// Asks all servers at once. With `name`, their certificates must have that name.
pub(super) fn ask(
    servers: &[SocketAddr],
    directory: &ClusterDirectory<'_>,
    name: Option<&str>,
) -> Result<Vec<(SocketAddr, ServerReaction)>, String> {
    let token = directory.management_token()?;
    client::run(async {
        let http = http_client(directory, name).await?;
        let reactions = join_all(servers.iter().map(|server| react(&http, *server, &token))).await;
        Ok(servers.iter().copied().zip(reactions).collect())
    })
}

/// Reads a path at all servers at once. Leaves out each server that does not respond with a `T`.
pub(super) fn read<T: DeserializeOwned>(
    servers: &[SocketAddr],
    directory: &ClusterDirectory<'_>,
    path: &str,
) -> Result<Vec<(SocketAddr, T)>, String> {
    let token = directory.management_token()?;
    client::run(async {
        let http = http_client(directory, None).await?;
        let read_at = async |server: &SocketAddr| {
            let request = http.get(format!("https://{server}{path}"));
            let response = request.header("X-Consul-Token", &token).send().await.ok()?;
            let mut response = response.error_for_status().ok()?;
            let body = limited_body(&mut response, RESPONSE_BYTES_MAX).await.ok()?;
            Some((*server, serde_json::from_slice(&body).ok()?))
        };
        Ok(join_all(servers.iter().map(&read_at)).await.into_iter().flatten().collect())
    })
}

async fn http_client(
    directory: &ClusterDirectory<'_>,
    name: Option<&str>,
) -> Result<Client, String> {
    let mut given =
        ParsedArgs::default().with("ca-file", &directory.in_admin(CA_FILE).to_string_lossy());
    if let Some(name) = name {
        given = given.with("tls-server-name", name);
    }

    let tls = https::settings(&given, client_certificate).await?;
    let builder = client_builder(Some(&*tls)).no_proxy().redirect(redirect::Policy::none());
    builder.timeout(RESPONSE_MAX).build().map_err(|error| error.to_string())
}

/// Hides the variables that would make the probe trust other authorities.
fn client_certificate(variable: &str) -> Option<String> {
    client::environment(variable).filter(|_| variable.starts_with("CLIENT_"))
}

async fn react(http: &Client, server: SocketAddr, token: &str) -> ServerReaction {
    // Any valid token may read this empty list. `/v1/acl/token/self` would not say that a cluster is empty.
    // With `stale`, a server that has data responds without a leader too.
    let request = http.get(format!("https://{server}/v1/session/node/none?stale"));
    match request.header("X-Consul-Token", token).send().await {
        Ok(response) if response.status() == StatusCode::OK => ServerReaction::Accepts,
        Ok(mut response) if response.status() == StatusCode::FORBIDDEN => {
            let body = limited_body(&mut response, REFUSAL_BYTES_MAX).await.unwrap_or_default();
            // In Consul's API, only the text tells an empty cluster from an unknown token.
            let is_empty = String::from_utf8_lossy(&body).contains("must be bootstrapped");
            if is_empty { ServerReaction::Absent } else { ServerReaction::RefusesToken }
        }
        Ok(_) => ServerReaction::Absent,
        Err(error) => match tls::find_error(&error) {
            Some(rustls::Error::InvalidCertificate(
                CertificateError::UnknownIssuer | CertificateError::BadSignature,
            )) => ServerReaction::OtherAuthority,
            Some(_) => ServerReaction::UnusableTls,
            None => ServerReaction::Absent,
        },
    }
}
