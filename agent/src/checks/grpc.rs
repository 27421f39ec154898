//! Runs gRPC checks, with the health service that gRPC defines (`grpc.health.v1.Health`).

use std::time::Duration;

use bytes::Bytes;
use h2::client::SendRequest;
use http::{HeaderMap, Request, StatusCode, Uri};
use model::row::Status;
use percent_encoding::percent_decode_str;
use prost::Message as _;

use super::dial::Dialer;
use super::stream::{self, TlsVerification};
use super::{ProbeResult, http2};
use crate::config::CheckTls;

/// Path of the method that returns the status of a service.
const METHOD: &str = "/grpc.health.v1.Health/Check";
/// Maximum size of the response, in bytes. Valid responses are only a few bytes long.
const RESPONSE_BYTES_MAX: usize = 4_096;

/// Names of the status codes of gRPC, by their numbers.
const CODES: [&str; 17] = [
    "OK",
    "Canceled",
    "Unknown",
    "InvalidArgument",
    "DeadlineExceeded",
    "NotFound",
    "AlreadyExists",
    "PermissionDenied",
    "ResourceExhausted",
    "FailedPrecondition",
    "Aborted",
    "OutOfRange",
    "Unimplemented",
    "Internal",
    "Unavailable",
    "DataLoss",
    "Unauthenticated",
];

#[derive(prost::Message)]
struct HealthCheckRequest {
    #[prost(string, tag = "1")]
    service: String,
}

#[derive(prost::Message)]
struct HealthCheckResponse {
    #[prost(uint64, tag = "1")]
    status: u64,
}

/// Asks a server for the status of a service. `target` is `host:port`, or `host:port/service`;
/// without a service, the status is that of the whole server.
pub(super) async fn probe(
    dialer: &Dialer,
    shared: &CheckTls,
    target: &str,
    tls: Option<TlsVerification<'_>>,
    timeout: Duration,
    limit: usize,
) -> ProbeResult {
    let asked = tokio::time::timeout(timeout, ask(dialer, shared, target, tls)).await;
    let late = |_| Err(failure(4, "context deadline exceeded"));
    let (status, text) = match asked.unwrap_or_else(late) {
        Ok(1) => (Status::Passing, format!("gRPC check {target}: success")),
        Ok(other) => {
            let name = match other {
                0 => "UNKNOWN",
                2 => "NOT_SERVING",
                3 => "SERVICE_UNKNOWN",
                _ => "not defined",
            };
            (Status::Critical, format!("gRPC {target} serving status: {name}"))
        }
        Err(text) => (Status::Critical, format!("gRPC check {target}: {text}")),
    };
    ProbeResult::cut(status, &text, limit)
}

/// Asks a server for the status of a service, and returns the number that stands for the status.
async fn ask(
    dialer: &Dialer,
    shared: &CheckTls,
    target: &str,
    tls: Option<TlsVerification<'_>>,
) -> Result<u64, String> {
    let (address, service) = target.split_once('/').unwrap_or((target, ""));
    let scheme = if tls.is_some() { "https" } else { "http" };
    let uri = Uri::builder().scheme(scheme).authority(address).path_and_query(METHOD).build();
    let request = Request::post(uri.map_err(|error| error.to_string())?)
        .header("content-type", "application/grpc")
        .header("te", "trailers")
        .header("user-agent", "Consul Health Check")
        .body(())
        .map_err(|error| error.to_string())?;
    let unavailable = |text: String| failure(14, &text);
    let connection = stream::open(dialer, shared, address, tls, http2::PROTOCOL).await;
    let (sender, connection) =
        http2::start(connection.map_err(unavailable)?).await.map_err(unavailable)?;
    let exchange = exchange(sender, request, question(service));
    http2::drive(connection, exchange).await.map_err(unavailable)?.status()
}

struct CallResponse {
    code: StatusCode,
    headers: HeaderMap,
    body: Vec<u8>,
    trailers: HeaderMap,
}

async fn exchange(
    sender: SendRequest<Bytes>,
    request: Request<()>,
    message: Vec<u8>,
) -> Result<CallResponse, h2::Error> {
    let mut sender = sender.ready().await?;
    let (response, mut sent) = sender.send_request(request, false)?;
    sent.send_data(message.into(), true)?;
    let (head, mut received) = response.await?.into_parts();
    let mut body = Vec::new();
    while body.len() <= RESPONSE_BYTES_MAX
        && let Some(block) = received.data().await
    {
        let block = block?;
        received.flow_control().release_capacity(block.len())?;
        body.extend_from_slice(&block);
    }
    // The trailers follow after the whole body. A body that is too long is not read to its end, so
    // its trailers are never received.
    let is_whole = body.len() <= RESPONSE_BYTES_MAX;
    let trailers = if is_whole { received.trailers().await? } else { None };
    let trailers = trailers.unwrap_or_default();
    Ok(CallResponse { code: head.status, headers: head.headers, body, trailers })
}

impl CallResponse {
    /// Returns the number that stands for the status of the service.
    fn status(&self) -> Result<u64, String> {
        if self.code != StatusCode::OK {
            let text = format!("unexpected HTTP status code received from server: {}", self.code);
            return Err(failure(14, &text));
        }
        if self.body.len() > RESPONSE_BYTES_MAX {
            return Err(failure(8, "the response is too long"));
        }
        // A response without a message has the result of the call in its headers.
        let result =
            |name: &'static str| self.trailers.get(name).or_else(|| self.headers.get(name));
        let text = |name: &'static str| {
            result(name).and_then(|value| value.to_str().ok()).unwrap_or_default()
        };
        match text("grpc-status").parse() {
            Ok(0) => serving_status(&self.body).map_err(|text| failure(13, text)),
            Ok(code) => {
                let message = percent_decode_str(text("grpc-message")).decode_utf8_lossy();
                Err(failure(code, &message))
            }
            Err(_) => Err(failure(13, "server closed the stream without sending trailers")),
        }
    }
}

/// Formats an error as Go's client does.
fn failure(code: usize, text: &str) -> String {
    let name = CODES.get(code).map_or_else(|| format!("Code({code})"), |name| (*name).to_owned());
    format!("rpc error: code = {name} desc = {text}")
}

/// Encodes the question for the status of a service.
fn question(service: &str) -> Vec<u8> {
    let message = HealthCheckRequest { service: service.to_owned() }.encode_to_vec();
    // One byte says whether the message is compressed, and four bytes contain its size.
    let size = u32::try_from(message.len()).unwrap_or(u32::MAX).to_be_bytes();
    [&[0], &size[..], &message].concat()
}

/// Decodes the response to [`question`]. Returns the number that stands for the status.
fn serving_status(body: &[u8]) -> Result<u64, &'static str> {
    let Some((&[compressed, ref size @ ..], message)) = body.split_first_chunk::<5>() else {
        return Err("the response contains no message");
    };
    if compressed != 0 {
        return Err("the response is compressed");
    }
    if usize::try_from(u32::from_be_bytes(*size)) != Ok(message.len()) {
        return Err("the response has the wrong size");
    }

    let response = HealthCheckResponse::decode(message);
    response.map(|it| it.status).map_err(|_| "the response cannot be decoded")
}

#[cfg(test)]
mod tests;
