//! The parts that all HTTP clients share: their TLS settings, a limit for the size of responses, and
//! the cause of a failure.

use std::error::Error;

use reqwest::{Client, ClientBuilder, Response};
use rustls::ClientConfig;

/// The body of a response could not be read.
#[derive(Debug, thiserror::Error)]
pub enum ResponseBodyError {
    /// The body is larger than the caller allows.
    #[error("the response is too large")]
    TooLarge,
    /// The connection broke, or the time limit has passed.
    #[error("the response was cut off")]
    Broken(#[source] reqwest::Error),
}

/// Starts to build a client with these TLS settings.
///
/// Without settings, the client is for plain HTTP and trusts no certificate. It does not load those
/// of the system, because small containers have none.
pub fn client_builder(tls: Option<&ClientConfig>) -> ClientBuilder {
    match tls {
        Some(tls) => Client::builder().tls_backend_preconfigured(tls.clone()),
        None => Client::builder().tls_certs_only([]),
    }
}

/// Reads the body of a response into memory, if it has at most `bytes_max` bytes.
pub async fn limited_body(
    response: &mut Response,
    bytes_max: usize,
) -> Result<Vec<u8>, ResponseBodyError> {
    if response.content_length().is_some_and(|length| length > bytes_max as u64) {
        return Err(ResponseBodyError::TooLarge);
    }
    let mut body = Vec::new();
    while let Some(part) = response.chunk().await.map_err(ResponseBodyError::Broken)? {
        if body.len() + part.len() > bytes_max {
            return Err(ResponseBodyError::TooLarge);
        }
        body.extend_from_slice(&part);
    }
    Ok(body)
}

/// Returns the innermost cause of an error. The outer ones only say that a request failed.
pub fn innermost_cause(error: &reqwest::Error) -> &dyn Error {
    let mut cause: &dyn Error = error;
    while let Some(next) = cause.source() {
        cause = next;
    }
    cause
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::TcpListener;

    use super::*;

    /// Reads at most four bytes from a server that sends `rest` after its status line.
    async fn read(rest: &str) -> Result<Vec<u8>, ResponseBodyError> {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let url = format!("http://{}", listener.local_addr().expect("bound"));
        let server = async {
            let (mut stream, _) = listener.accept().await.expect("a client");
            assert!(stream.read(&mut [0; 4_096]).await.expect("a request") > 0);
            let response = format!("HTTP/1.1 200 OK\r\n{rest}");
            stream.write_all(response.as_bytes()).await.expect("written");
        };
        let _ = rustls::crypto::aws_lc_rs::default_provider().install_default();
        let client = client_builder(None).no_proxy().build().expect("a client");
        let (response, ()) = tokio::join!(client.get(url).send(), server);
        limited_body(&mut response.expect("a response"), 4).await
    }

    #[tokio::test]
    async fn bodies_are_limited_with_and_without_a_declared_length() {
        assert_eq!(read("Content-Length: 4\r\n\r\n1234").await.expect("it fits"), b"1234");
        assert!(matches!(
            read("Content-Length: 5\r\n\r\n").await,
            Err(ResponseBodyError::TooLarge)
        ));
        assert!(matches!(read("\r\n12345").await, Err(ResponseBodyError::TooLarge)));
        let cut_off = read("Content-Length: 4\r\n\r\n12").await;
        assert!(matches!(cut_off, Err(ResponseBodyError::Broken(_))));
    }
}
