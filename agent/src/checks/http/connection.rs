//! Opens connections for HTTP checks, and exchanges requests and responses.

use http::{HeaderValue, Uri};
use hyper_util::client::proxy::matcher::{Intercept, Matcher};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, BufReader, ReadHalf, split};
use url::{Host, Url};

use super::request::ProbeRequest;
use super::response::{ResponseHead, read_head};
use super::{HttpProber, TlsVerification};
use crate::checks::stream::ProbeConnection;

/// The protocol that is offered to servers with TLS.
const PROTOCOL: Option<&[u8]> = Some(b"http/1.1");
/// Size of a read buffer, in bytes. Small, because thousands of probes may run at once.
const READ_BYTES: usize = 4_096;

/// A connection to a server, possibly through a proxy.
struct HttpConnection {
    connection: ProbeConnection,
    /// `Some` if an HTTP proxy forwards the request. The request line then contains the full URL.
    /// The inner value is the `Proxy-Authorization` header, if any.
    proxy: Option<Option<HeaderValue>>,
}

impl HttpProber {
    /// Sends the request on a new connection. Returns the head of the response and the reader for
    /// its body.
    pub(super) async fn exchange(
        &self,
        request: &ProbeRequest,
        tls: &TlsVerification<'_>,
    ) -> Result<(ResponseHead, BufReader<ReadHalf<ProbeConnection>>), String> {
        let HttpConnection { connection, proxy } = self.open(&request.url, tls).await?;
        let bytes = request.bytes(proxy.as_ref().map(Option::as_ref));
        let (reader, mut writer) = split(connection);
        let mut reader = BufReader::with_capacity(READ_BYTES, reader);
        // A server may answer before it has read the request, or without reading it at all. So the
        // response is read concurrently, and a write error is ignored: if there is no response,
        // reading fails.
        let write = async {
            if writer.write_all(&bytes).await.is_ok() {
                let _ = writer.flush().await;
            }
            std::future::pending::<()>().await;
        };
        tokio::select! {
            biased;
            head = read_head(&mut reader) => Ok((head?, reader)),
            () = write => Err("unexpected end of the request".to_owned()),
        }
    }

    async fn open(&self, url: &Url, tls: &TlsVerification<'_>) -> Result<HttpConnection, String> {
        let host = url.host().ok_or("no Host in request URL")?;
        let port = url.port_or_known_default().ok_or("no port in request URL")?;
        let name = name_of(&host);
        let secure = url.scheme() == "https";
        let proxy = proxy_for(&self.proxies, url);
        let mut path = match &proxy {
            None => HttpConnection { connection: self.dial(&name, port).await?, proxy: None },
            Some(proxy) => self.through(proxy, &host, port, secure).await?,
        };
        if secure {
            path.connection = tls.secure(&self.tls, &name, PROTOCOL, path.connection).await?;
        }
        Ok(path)
    }

    async fn dial(&self, host: &str, port: u16) -> Result<ProbeConnection, String> {
        let shown = if host.contains(':') { format!("[{host}]") } else { host.to_owned() };
        let connected = self.dialer.connect(host, port).await;
        let stream = connected.map_err(|text| format!("dial tcp {shown}:{port}: {text}"))?;
        Ok(Box::new(stream))
    }

    /// Connects through a proxy.
    async fn through(
        &self,
        proxy: &Intercept,
        host: &Host<&str>,
        port: u16,
        secure: bool,
    ) -> Result<HttpConnection, String> {
        let uri = proxy.uri();
        let scheme = uri.scheme_str().unwrap_or("http");
        let proxy_host = uri.host().unwrap_or_default().trim_matches(['[', ']']);
        let usual_port = match scheme {
            "http" => 80,
            "https" => 443,
            _ => 1080,
        };
        let failed = |text: String| format!("proxyconnect tcp: {text}");
        let proxy_port = uri.port_u16().unwrap_or(usual_port);
        let mut connection = self.dial(proxy_host, proxy_port).await.map_err(failed)?;
        if scheme == "https" {
            let tls = TlsVerification { skip_verify: false, server_name: proxy_host };
            let secured = tls.secure(&self.tls, proxy_host, PROTOCOL, connection).await;
            connection = secured.map_err(failed)?;
        }
        if scheme.starts_with("socks5") {
            socks5(&mut connection, proxy.raw_auth(), host, port).await.map_err(failed)?;
            return Ok(HttpConnection { connection, proxy: None });
        }
        if scheme.starts_with("socks") {
            return Err(failed(format!("{scheme} is not supported; use socks5 or http")));
        }
        let authorization = proxy.basic_auth();
        if !secure {
            return Ok(HttpConnection { connection, proxy: Some(authorization.cloned()) });
        }
        tunnel(&mut connection, authorization, host, port).await.map_err(failed)?;
        Ok(HttpConnection { connection, proxy: None })
    }
}

/// Returns the host as the resolver expects it: an IPv6 address without brackets.
fn name_of(host: &Host<&str>) -> String {
    match host {
        Host::Domain(name) => (*name).to_owned(),
        Host::Ipv4(address) => address.to_string(),
        Host::Ipv6(address) => address.to_string(),
    }
}

/// Returns the proxy that the environment variables set for this URL. No proxy is used for a URL
/// that points to this machine, because a proxy on another machine would connect to itself instead.
fn proxy_for(proxies: &Matcher, url: &Url) -> Option<Intercept> {
    let local = match url.host()? {
        Host::Domain(name) => name == "localhost" || name.ends_with(".localhost"),
        Host::Ipv4(address) => address.is_loopback() || address.is_unspecified(),
        Host::Ipv6(address) => address.is_loopback() || address.is_unspecified(),
    };
    if local {
        return None;
    }
    let uri: Uri = format!("{}://{}/", url.scheme(), url.host_str()?).parse().ok()?;
    proxies.intercept(&uri)
}

/// Asks an HTTP proxy to open a tunnel to the host (RFC 9110 §9.3.6).
async fn tunnel(
    connection: &mut ProbeConnection,
    authorization: Option<&HeaderValue>,
    host: &Host<&str>,
    port: u16,
) -> Result<(), String> {
    let mut text = format!("CONNECT {host}:{port} HTTP/1.1\r\nHost: {host}:{port}\r\n");
    if let Some(value) = authorization.and_then(|value| value.to_str().ok()) {
        text.push_str(&format!("Proxy-Authorization: {value}\r\n"));
    }
    text.push_str("\r\n");
    connection.write_all(text.as_bytes()).await.map_err(|error| error.to_string())?;
    connection.flush().await.map_err(|error| error.to_string())?;
    // Dropping the read buffer loses no data: after the head of its response, the proxy sends
    // nothing until we start TLS.
    let head = read_head(&mut BufReader::new(connection)).await?;
    if (200..300).contains(&head.code) { Ok(()) } else { Err(head.status) }
}

/// Asks a SOCKS proxy to connect to the host (RFC 1928, RFC 1929).
async fn socks5(
    connection: &mut ProbeConnection,
    login: Option<(&str, &str)>,
    host: &Host<&str>,
    port: u16,
) -> Result<(), String> {
    const VERSION: u8 = 5;
    const NO_LOGIN: u8 = 0;
    const LOGIN: u8 = 2;
    let text = |error: std::io::Error| format!("socks connect: {error}");
    let sized = |text: &str| -> Result<Vec<u8>, String> {
        let length = u8::try_from(text.len()).map_err(|_| "socks connect: a name is too long")?;
        Ok([&[length], text.as_bytes()].concat())
    };
    let method = if login.is_some() { LOGIN } else { NO_LOGIN };
    connection.write_all(&[VERSION, 1, method]).await.map_err(text)?;
    let mut chosen = [0; 2];
    connection.read_exact(&mut chosen).await.map_err(text)?;
    if chosen != [VERSION, method] {
        return Err("socks connect: the proxy requires another authentication method".to_owned());
    }
    if let Some((user, password)) = login {
        let request = [vec![1], sized(user)?, sized(password)?].concat();
        connection.write_all(&request).await.map_err(text)?;
        connection.read_exact(&mut chosen).await.map_err(text)?;
        if chosen[1] != 0 {
            return Err("socks connect: username/password authentication failed".to_owned());
        }
    }
    let address = match host {
        Host::Ipv4(address) => [&[1], &address.octets()[..]].concat(),
        Host::Domain(name) => [vec![3], sized(name)?].concat(),
        Host::Ipv6(address) => [&[4], &address.octets()[..]].concat(),
    };
    let request = [&[VERSION, 1, 0], &address[..], &port.to_be_bytes()].concat();
    connection.write_all(&request).await.map_err(text)?;
    let mut answer = [0; 4];
    connection.read_exact(&mut answer).await.map_err(text)?;
    if answer[1] != 0 {
        return Err(format!("socks connect: the proxy refused with code {}", answer[1]));
    }
    let bound = match answer[3] {
        1 => 4,
        4 => 16,
        _ => usize::from(connection.read_u8().await.map_err(text)?),
    };
    let mut rest = vec![0; bound + 2];
    connection.read_exact(&mut rest).await.map_err(text)?;
    Ok(())
}
