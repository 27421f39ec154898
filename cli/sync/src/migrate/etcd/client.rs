//! Reads the keys of an etcd cluster over gRPC. Its JSON gateway would not do: it can be turned off,
//! and it does not accept users who are known by their certificates.

use std::time::Duration;

use bytes::{BufMut as _, Bytes};
use client::{ANSWER_BYTES_MAX, https};
use cmdline::flags::ParsedArgs;
use cmdline::progress::Progress;
use etcd::messages::{
    AuthenticateRequest, AuthenticateResponse, KeyValue, RangeRequest, RangeResponse, prefix_end,
};
use http_body_util::{BodyExt as _, Limited};
use percent_encoding::percent_decode;
use prost::Message;
use reqwest::{Body, Client, redirect};
use rustls::ClientConfig;
use tls::http::{client_builder, innermost_cause};

use crate::address::{SourceAddress, client_flags};

/// Number of keys in one page. With etcd's largest values, a page still fits into a response.
const PAGE_KEYS: i64 = 500;
/// Time limit of a request.
const REQUEST_MAX: Duration = Duration::from_secs(120);
/// Length of the flag and the length that precede a message, in bytes.
const MESSAGE_HEAD: usize = 5;

/// Parts of etcd's errors, and what to do about them.
const ADVICE: [(&str, &str); 3] = [
    ("user name is empty", "; name a user: -from=etcd://user:password@host"),
    ("permission denied", "; use a user who may read all keys, or -from-prefix"),
    ("has been compacted", "; it was compacted while it was read, so try again"),
];

/// A connection to one member of an etcd cluster.
pub(super) struct EtcdClient {
    client: Client,
    base: String,
    /// The token from the login, if the cluster has asked for one.
    pub(super) token: Option<String>,
}

impl EtcdClient {
    /// Connects, and logs in if the address names a user.
    pub(super) async fn connect(
        given: &ParsedArgs,
        address: &SourceAddress,
    ) -> Result<Self, String> {
        let tls = if address.base.starts_with("https://") {
            let tls = https::settings(&client_flags(given, &address.base)?, |_| None).await?;
            let mut tls = ClientConfig::clone(&tls);
            tls.alpn_protocols = vec![b"h2".to_vec()];
            Some(tls)
        } else {
            None
        };
        let builder = client_builder(tls.as_ref())
            .http2_prior_knowledge()
            .http2_adaptive_window(true)
            .connect_timeout(Duration::from_secs(10))
            .timeout(REQUEST_MAX)
            .redirect(redirect::Policy::none())
            .no_proxy();
        let client = builder.build().map_err(|error| format!("cannot make a client: {error}"))?;
        let mut etcd = Self { client, base: address.base.clone(), token: None };
        if let Some((name, password)) = address.user_and_password() {
            let login = AuthenticateRequest { name, password };
            match etcd.call::<AuthenticateResponse>("Auth/Authenticate", &login).await {
                Ok(response) => etcd.token = Some(response.token),
                Err(error) if error.contains("authentication is not enabled") => {}
                Err(error) => return Err(error),
            }
        }
        Ok(etcd)
    }

    /// Reads all keys with a prefix as they were at one revision. Returns that revision, too.
    pub(super) async fn keys(&self, prefix: &str) -> Result<(i64, Vec<KeyValue>), String> {
        let first = if prefix.is_empty() { "\0" } else { prefix };
        let mut request = RangeRequest {
            key: Bytes::copy_from_slice(first.as_bytes()),
            range_end: prefix_end(prefix.as_bytes()),
            limit: PAGE_KEYS,
            ..RangeRequest::default()
        };
        let (mut keys, mut progress) = (Vec::new(), None);
        loop {
            let page: RangeResponse = self.call("KV/Range", &request).await?;
            if request.revision == 0 {
                request.revision = page.header.map_or(0, |header| header.revision);
            }
            let total = page.count.unsigned_abs();
            let progress = progress.get_or_insert_with(|| Progress::count("Reading keys", total));
            progress.add(page.kvs.len() as u64);
            let next = page.kvs.last().map(|last| Bytes::from([&last.key[..], b"\0"].concat()));
            keys.extend(page.kvs);
            match next.filter(|next| page.more && *next > request.key) {
                Some(next) => request.key = next,
                None if page.more => return Err("its pages of keys do not advance".into()),
                None => return Ok((request.revision, keys)),
            }
        }
    }

    async fn call<T: Message + Default>(
        &self,
        method: &str,
        message: &impl Message,
    ) -> Result<T, String> {
        let response = self.exchange(method, &message.encode_to_vec()).await?;
        T::decode(response).map_err(|error| format!("cannot parse its response: {error}"))
    }

    /// Sends an encoded message, and returns that of the response.
    async fn exchange(&self, method: &str, message: &[u8]) -> Result<Bytes, String> {
        let mut body = vec![0];
        body.put_u32(u32::try_from(message.len()).unwrap_or(u32::MAX));
        body.extend_from_slice(message);
        let request = self.client.post(format!("{}/etcdserverpb.{method}", self.base));
        let mut request =
            request.header("content-type", "application/grpc").header("te", "trailers");
        if let Some(token) = &self.token {
            request = request.header("token", token);
        }
        let response = request.body(body).send().await.map_err(|error| self.unreachable(&error))?;
        let headers = response.headers().clone();
        let body = Limited::new(Body::from(response), ANSWER_BYTES_MAX).collect().await;
        let body = body.map_err(|error| format!("cannot read its response: {error}"))?;
        // A call that fails at once has no trailers.
        let status = body.trailers().cloned().unwrap_or(headers);
        match (status.get("grpc-status"), status.get("grpc-message")) {
            (Some(code), _) if code == "0" => {
                let framed = body.to_bytes();
                Ok(framed.slice(MESSAGE_HEAD.min(framed.len())..))
            }
            (_, Some(text)) => {
                let text = percent_decode(text.as_bytes()).decode_utf8_lossy();
                let advice = ADVICE.iter().find(|(part, _)| text.contains(part));
                Err(format!("{text}{}", advice.map_or("", |(_, advice)| advice)))
            }
            _ => Err(format!("{} is not the address for etcd's clients", self.base)),
        }
    }

    fn unreachable(&self, error: &reqwest::Error) -> String {
        let why = match https::explain(error) {
            Some(why) => why.replace("an http:// address", "etcd:// without flags for TLS"),
            None if error.is_connect() || error.is_timeout() => innermost_cause(error).to_string(),
            None if self.base.starts_with("https://") => {
                format!("{}; it may need -client-cert and -client-key", innermost_cause(error))
            }
            None => format!("{}; if it uses TLS, write etcd+https://", innermost_cause(error)),
        };
        format!("cannot reach {}: {why}", self.base)
    }
}
