//! A client that sends the same kind of work to each of the compared servers.

use base64::Engine as _;
use serde_json::json;

use crate::catalog;
use crate::clients::http::Http;
use crate::clients::redis::Redis;
use crate::clients::target::Target;
use crate::load::{KEYS, Work};
use crate::measurements::dns::{self, Resolver};
use crate::measurements::traffic::USERS;
use crate::measurements::{appconfig, datacenters};
use crate::programs::program::Kind;
use crate::protocols::spring;

/// Size of a value, in bytes.
pub(crate) const VALUE_BYTES: usize = 256;
/// Number of keys that one transaction writes.
pub(crate) const BULK_KEYS: u64 = 64;

/// A client with its own connection.
pub(crate) struct Client {
    kind: Kind,
    connection: Connection,
    value: Vec<u8>,
    seed: u64,
    random: u64,
    /// Number of registrations and deregistrations so far.
    churned: u64,
}

enum Connection {
    Http(Http),
    Redis(Redis),
    Dns(Resolver),
}

impl Client {
    pub(crate) async fn connect(target: &Target, seed: u64) -> Result<Self, String> {
        let (kind, to) = (target.kind, target.address);
        let connection = match kind {
            Kind::Redis => Redis::connect(to).await.map(Connection::Redis),
            _ => Http::open(target).await.map(Connection::Http),
        };
        Ok(Self::new(kind, connection.map_err(|cause| format!("{to}: {cause}"))?, seed))
    }

    /// Creates a client for [`Work::Resolve`]. `target` has the address for DNS.
    pub(crate) async fn resolver(target: &Target, seed: u64) -> Result<Self, String> {
        let to = target.address;
        let resolver = Resolver::connect(to).await.map_err(|cause| format!("{to}: {cause}"))?;
        Ok(Self::new(target.kind, Connection::Dns(resolver), seed))
    }

    fn new(kind: Kind, connection: Connection, seed: u64) -> Self {
        // Make the seed odd. The state of the random generator must never be zero, and an odd
        // number is never zero.
        let (value, random, churned) = (Vec::new(), seed * 2 + 1, 0);
        let mut client = Self { kind, connection, value, seed, random, churned };
        // Use random letters, so that no server benefits from compressing the value.
        client.value = (0..VALUE_BYTES).map(|_| b'a' + (client.draw() % 26) as u8).collect();
        client
    }

    /// Returns a random number (Marsaglia's xorshift64).
    fn draw(&mut self) -> u64 {
        self.random ^= self.random << 13;
        self.random ^= self.random >> 7;
        self.random ^= self.random << 17;
        self.random
    }

    /// Changes the value that the client writes. A server has less work with a value that it has
    /// already stored.
    fn change_value(&mut self) {
        let digits = self.draw().to_string();
        self.value[..digits.len()].copy_from_slice(digits.as_bytes());
    }

    /// Performs one operation.
    pub(crate) async fn step(&mut self, work: Work) -> Result<(), String> {
        let key = self.draw() % KEYS;
        match work {
            Work::Put => self.put(key).await,
            Work::GetDefault | Work::GetStale | Work::GetConsistent | Work::GetElsewhere => {
                match self.get(work, key).await? {
                    true => Ok(()),
                    false => Err(format!("key {key} is not there")),
                }
            }
            Work::Lock => self.lock().await,
            Work::Bulk => self.bulk(key).await,
            Work::Churn => self.churn().await,
            Work::Health { services } => {
                let service = catalog::service(self.draw() % services);
                let http = self.http()?;
                asked(http, "GET", &format!("/v1/health/service/{service}?passing"), b"")
                    .await
                    .map(drop)
            }
            Work::RoutedHealth => {
                let (service, user) =
                    (catalog::service(self.draw() % dns::SIZE.services), key % USERS);
                let path = format!("/v1/health/service/{service}?routed&label=user:{user}");
                asked(self.http()?, "GET", &path, b"").await.map(drop)
            }
            Work::Quota => {
                let path = format!("/v1/traffic/quota/svc-0?label=user:{}", key % USERS);
                asked(self.http()?, "PUT", &path, b"").await.map(drop)
            }
            Work::GetLarge => {
                let path = format!("/v1/kv/{}?raw", appconfig::key(key % appconfig::FEW_FILES));
                asked(self.http()?, "GET", &path, b"").await.map(drop)
            }
            Work::GetFile { files } => {
                let path = format!("/v1/appconfig/file/{}", appconfig::file(self.draw() % files));
                asked(self.http()?, "GET", &path, b"").await.map(drop)
            }
            Work::GetEnvironment => {
                let path = format!("/{}/dev", spring::application(key));
                asked(self.http()?, "GET", &path, b"").await.map(drop)
            }
            Work::Publish => {
                self.change_value();
                let path = format!("/v1/appconfig/file/{}", appconfig::file(key));
                let content = self.value.clone();
                asked(self.http()?, "PUT", &path, &content).await.map(drop)
            }
            Work::Resolve => {
                let service = catalog::service(key % dns::SIZE.services);
                match &mut self.connection {
                    Connection::Dns(resolver) => resolver.resolve(&service).await,
                    _ => Err("no DNS over this protocol".into()),
                }
            }
        }
    }

    fn http(&mut self) -> Result<&mut Http, String> {
        match &mut self.connection {
            Connection::Http(http) => Ok(http),
            _ => Err("no HTTP over this protocol".into()),
        }
    }

    /// Registers an instance on the client's own node. The next call deregisters it.
    async fn churn(&mut self) -> Result<(), String> {
        let (node, number) = (format!("churn-{}", self.seed), self.churned / 2);
        let is_registered = self.churned % 2 == 1;
        self.churned += 1;
        let (path, body) = if is_registered {
            let id = catalog::instance(number);
            ("/v1/catalog/deregister", json!({"Node": node, "ServiceID": id}).to_string())
        } else {
            let service = format!("churn-{}", (self.seed + number) % 100);
            ("/v1/catalog/register", catalog::registration(&node, &service, number))
        };
        asked(self.http()?, "PUT", path, body.as_bytes()).await.map(drop)
    }

    pub(crate) async fn put(&mut self, key: u64) -> Result<(), String> {
        self.change_value();
        let Self { kind, connection, value, .. } = self;
        match connection {
            Connection::Redis(redis) => {
                let done = redis.ask(&[b"SET", name(key).as_bytes(), value]).await;
                done.map(drop).map_err(|cause| cause.to_string())
            }
            Connection::Http(http) if *kind == Kind::Etcd => {
                let body = format!("{{{}}}", etcd_put(key, value));
                asked(http, "POST", "/v3/kv/put", body.as_bytes()).await.map(drop)
            }
            Connection::Http(http) => {
                let path = format!("/v1/kv/{}", name(key));
                asked(http, "PUT", &path, value).await.map(drop)
            }
            Connection::Dns(_) => Err("no keys over this protocol".into()),
        }
    }

    /// Reads a key. Returns whether it exists.
    pub(crate) async fn get(&mut self, work: Work, key: u64) -> Result<bool, String> {
        let Self { kind, connection, .. } = self;
        let http = match connection {
            Connection::Redis(redis) => {
                let found = redis.ask(&[b"GET", name(key).as_bytes()]).await;
                return found.map(|value| value.is_some()).map_err(|cause| cause.to_string());
            }
            Connection::Http(http) => http,
            Connection::Dns(_) => return Err("no keys over this protocol".into()),
        };
        if *kind == Kind::Etcd {
            let serializable = work == Work::GetStale;
            let key = base64(name(key).as_bytes());
            let body = format!("{{\"key\":\"{key}\",\"serializable\":{serializable}}}");
            let found = asked(http, "POST", "/v3/kv/range", body.as_bytes()).await?;
            return Ok(found.windows(6).any(|part| part == b"\"kvs\":"));
        }
        let mode = match work {
            Work::GetStale => "?stale",
            Work::GetConsistent => "?consistent",
            Work::GetElsewhere => &format!("?dc={}", datacenters::OTHER),
            _ => "",
        };
        let path = format!("/v1/kv/{}{mode}", name(key));
        match http.ask("GET", &path, b"").await.map_err(|cause| cause.to_string())? {
            (200, _) => Ok(true),
            (404, _) => Ok(false),
            (status, body) => Err(refused("GET", &path, status, &body)),
        }
    }

    async fn lock(&mut self) -> Result<(), String> {
        let Connection::Http(http) = &mut self.connection else {
            return Err("no locks over this protocol".into());
        };
        let made = asked(http, "PUT", "/v1/session/create", br#"{"LockDelay":"0s"}"#).await?;
        let made: serde_json::Value =
            serde_json::from_slice(&made).map_err(|cause| cause.to_string())?;
        let id = made["ID"].as_str().ok_or("a session without an id")?;
        let key = format!("/v1/kv/lock/{}", self.seed);
        for (path, wanted) in [
            (format!("{key}?acquire={id}"), "true"),
            (format!("{key}?release={id}"), "true"),
            (format!("/v1/session/destroy/{id}"), "true"),
        ] {
            let answer = asked(http, "PUT", &path, b"").await?;
            if answer.trim_ascii() != wanted.as_bytes() {
                return Err(format!("{path}: {}", String::from_utf8_lossy(&answer)));
            }
        }
        Ok(())
    }

    /// Writes a group of [`BULK_KEYS`] keys in one transaction.
    pub(crate) async fn bulk(&mut self, group: u64) -> Result<(), String> {
        self.change_value();
        let Self { kind, connection, value, .. } = self;
        let Connection::Http(http) = connection else {
            return Err("no transactions over this protocol".into());
        };
        let keys = (0..BULK_KEYS).map(|n| group * BULK_KEYS + n);
        if *kind == Kind::Etcd {
            let puts: Vec<_> = keys
                .map(|key| format!("{{\"requestPut\":{{{}}}}}", etcd_put(key, value)))
                .collect();
            let body = format!("{{\"success\":[{}]}}", puts.join(","));
            return asked(http, "POST", "/v3/kv/txn", body.as_bytes()).await.map(drop);
        }
        let value = base64(value);
        let mut body = String::with_capacity(BULK_KEYS as usize * (value.len() + 64));
        for key in keys {
            body.push(if body.is_empty() { '[' } else { ',' });
            let key = name(key);
            body.extend([r#"{"KV":{"Verb":"set","Key":""#, &key, r#"","Value":""#, &value, "\"}}"]);
        }
        body.push(']');
        asked(http, "PUT", "/v1/txn", body.as_bytes()).await.map(drop)
    }
}

/// Sends a request that must return status 200, and returns the body.
pub(crate) async fn asked(
    http: &mut Http,
    method: &str,
    path: &str,
    body: &[u8],
) -> Result<Vec<u8>, String> {
    match http.ask(method, path, body).await.map_err(|cause| format!("{path}: {cause}"))? {
        (200, body) => Ok(body),
        (status, body) => Err(refused(method, path, status, &body)),
    }
}

fn refused(method: &str, path: &str, status: u16, body: &[u8]) -> String {
    format!("{method} {path}: {status} {}", String::from_utf8_lossy(body))
}

fn name(key: u64) -> String {
    format!("bench/{key}")
}

fn etcd_put(key: u64, value: &[u8]) -> String {
    format!("\"key\":\"{}\",\"value\":\"{}\"", base64(name(key).as_bytes()), base64(value))
}

/// Encodes a value in base64 (RFC 4648 §4).
fn base64(bytes: &[u8]) -> String {
    base64::engine::general_purpose::STANDARD.encode(bytes)
}
