//! Logins at an OpenID Connect provider. The user logs in with a browser. The provider then sends the
//! browser to an address on this machine, where the command waits for it.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use client::{BlockingClient, parse};
use model::AclId;
use model::text::duration::quote;
use reqwest::{Method, Url};
use rt::Rng;
use serde::Deserialize;
use serde_json::{Map, Value, json};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream, lookup_host};
use tokio::time::timeout;

use super::{Failure, body, out};

/// Where to wait for the browser, as in Consul.
pub(super) const LISTEN_DEFAULT: &str = "localhost:8550";
/// Path to which the browser returns, as in Consul.
const PATH: &str = "/oidc/callback";
/// Time in which the user must log in. After that, the servers no longer know the login.
const LOGIN_MAX: Duration = Duration::from_secs(600);
/// Time in which a browser must send its request. Browsers also open connections that they do not
/// use, and the command reads only one at a time.
const REQUEST_MAX: Duration = Duration::from_secs(1);
/// Maximum size of a request in bytes.
const REQUEST_BYTES_MAX: usize = 64 << 10;

/// The page on which the user logs in.
pub(super) struct LoginPage {
    url: Url,
    listener: TcpListener,
    /// Identifies the login in the browser's request.
    state: String,
    /// The request that completes the login. The code from the provider is added when it is known.
    callback: Map<String, Value>,
}

#[derive(Deserialize)]
struct LoginUrl {
    #[serde(rename = "AuthURL")]
    url: String,
}

impl LoginPage {
    /// Begins a login. `address` is where to wait for the browser, and `meta` describes the token.
    pub(super) fn request(
        agent: &BlockingClient,
        address: &str,
        method: &str,
        meta: Map<String, Value>,
    ) -> Result<Self, Failure> {
        let listener = agent.run(listen(address));
        let listener = listener.map_err(|why| format!("cannot listen on {address}: {why}"))?;
        let port = listener.local_addr().map_err(|error| error.to_string())?.port();
        let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
        let nonce = AclId::from_random(Rng::from_os().bytes16()).to_string();
        let mut callback = Map::from_iter([
            ("AuthMethod".to_owned(), json!(method)),
            ("ClientNonce".to_owned(), json!(nonce)),
        ]);
        let mut start = callback.clone();
        start.insert("RedirectURI".to_owned(), json!(format!("http://{host}:{port}{PATH}")));
        if !meta.is_empty() {
            start.insert("Meta".to_owned(), Value::Object(meta));
        }
        let answer = agent.ok(Method::POST, "/v1/acl/oidc/auth-url", &[], body(start))?;
        let url = Url::parse(&parse::<LoginUrl>(&answer)?.url);
        let url = url.map_err(|error| format!("the agent sent an invalid address: {error}"))?;
        let state = query(&url).remove("state").unwrap_or_default();
        callback.insert("State".to_owned(), json!(state));
        Ok(Self { url, listener, state, callback })
    }

    /// Asks the user to open the page, and waits for the login. Returns the browser, and the
    /// request that completes the login.
    pub(super) fn wait(
        mut self,
        agent: &BlockingClient,
    ) -> Result<(BrowserConnection, Map<String, Value>), Failure> {
        // Print this to stderr, because the token may be printed to stdout.
        let url = format!("    {}", self.url);
        out::errors(["To log in, open this address in a browser on this machine:", "", &url, ""]);
        let returned = agent.run(async { timeout(LOGIN_MAX, self.returned()).await });
        let late = |_| format!("nobody has logged in within {} minutes", LOGIN_MAX.as_secs() / 60);
        let (mut browser, mut query) = returned.map_err(late)??;
        if let Some(code) = query.remove("code") {
            self.callback.insert("Code".to_owned(), json!(code));
            return Ok((browser, self.callback));
        }
        browser.show_result(agent, false);
        let why = ["error", "error_description"].map(|key| query.remove(key).unwrap_or_default());
        Err(format!("the provider refused the login: {}", quote(why.join(" ").trim())).into())
    }

    /// Waits for the browser. Returns the query of its request. Any web page can make a browser send
    /// requests to this machine, so those that do not belong to this login are ignored.
    async fn returned(&self) -> Result<(BrowserConnection, BTreeMap<String, String>), String> {
        loop {
            let accepted = self.listener.accept().await;
            let (stream, _) =
                accepted.map_err(|error| format!("cannot wait for the browser: {error}"))?;
            let mut browser = BrowserConnection(stream);
            let Ok(Some(url)) = timeout(REQUEST_MAX, browser.requested()).await else { continue };
            let query = query(&url);
            if url.path() == PATH && query.get("state") == Some(&self.state) {
                return Ok((browser, query));
            }
            browser.respond("404 Not Found", "There is no such page.").await;
        }
    }
}

/// Listens on a loopback address. Other machines must not reach it, because the requests are not
/// encrypted.
async fn listen(address: &str) -> Result<TcpListener, String> {
    let found = lookup_host(address).await.map_err(|error| error.to_string())?;
    let found: Vec<SocketAddr> = found.collect();
    if !found.iter().all(|one| one.ip().is_loopback()) {
        return Err("it is not a loopback address, such as localhost:8550".to_owned());
    }
    TcpListener::bind(found.as_slice()).await.map_err(|error| error.to_string())
}

fn query(url: &Url) -> BTreeMap<String, String> {
    url.query_pairs().into_owned().collect()
}

/// The connection of a browser that waits for a response.
pub(super) struct BrowserConnection(TcpStream);

impl BrowserConnection {
    /// Reads a request and returns its address. Returns `None` if it is not a `GET`.
    async fn requested(&mut self) -> Option<Url> {
        let mut head = Vec::new();
        while !head.windows(4).any(|bytes| bytes == b"\r\n\r\n") {
            let length = self.0.read_buf(&mut head).await.ok()?;
            if length == 0 || head.len() > REQUEST_BYTES_MAX {
                return None;
            }
        }
        let head = String::from_utf8_lossy(&head);
        let target = head.strip_prefix("GET ")?.split(' ').next()?;
        Url::parse("http://localhost").ok()?.join(target).ok()
    }

    /// Tells the user whether the login has succeeded.
    pub(super) fn show_result(&mut self, agent: &BlockingClient, is_done: bool) {
        let text = match is_done {
            true => "You are logged in. You can close this page.",
            false => "The login has failed. The command muster login says why.",
        };
        agent.run(self.respond("200 OK", text));
    }

    async fn respond(&mut self, status: &str, text: &str) {
        let response = format!(
            "HTTP/1.1 {status}\r\nContent-Type: text/plain; charset=utf-8\r\nContent-Length: {}\r\n\
             Connection: close\r\n\r\n{text}",
            text.len()
        );
        // The user may have closed the browser, which does not matter.
        let _ = self.0.write_all(response.as_bytes()).await;
        let _ = self.0.shutdown().await;
    }
}
