//! Gets the certificate of a client agent from the servers (`auto_encrypt.tls`), renews it at half
//! its life, and keeps it in the data directory. So the agent can restart while no server runs.

use std::fs::{self};
use std::io::{self};
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use agent::problems::process as problems;
use cluster::acl::TokenStore;
use model::Name;
use model::backend::Backend;
use model::gossip::members::Membership;
use model::row::SecretV1;
use model::rpc::{AgentCertificate, Body, CertificateRequest, Op, Request};
use net::{Channel, Pool, decode_answer, encode_request, method};
use rt::{Backoff, Clock, Rng, millis};
use serde::{Deserialize, Serialize};
use tls::RpcTlsSource;
use tokio::time::sleep;

/// Name of the file in the data directory.
pub const FILE: &str = "auto-encrypt.json";
/// Time limit for the response of one server.
const ANSWER_MAX: Duration = Duration::from_secs(10);
/// Pauses between attempts to get a certificate.
const RETRY: Backoff = Backoff::from_millis(1_000, 30_000);
/// Interval at which the agent checks whether it needs a new certificate.
const CHECK_PERIOD: Duration = Duration::from_secs(15);
/// Time without a connection to any server after which the agent requests a new certificate. The
/// servers may have been replaced by a new cluster, whose authority did not sign the agent's
/// current certificate.
const DISCONNECTED_MAX: Duration = Duration::from_secs(15);
/// Maximum random delay of a renewal, so that agents that were started together do not renew their
/// certificates together.
const SPREAD: Duration = Duration::from_secs(3_600);

/// The names that a client agent wants in its certificate, in addition to the name of its node.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CertificateNames {
    /// DNS names.
    pub dns: Vec<Name>,
    /// IP addresses.
    pub addresses: Vec<IpAddr>,
}

/// A certificate with its key, as stored in the data directory.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct StoredCertificate {
    /// The contents of the request: the name of the node, and additional names and addresses.
    node: Name,
    names: CertificateNames,
    key_pem: Name,
    issued: AgentCertificate,
}

/// Requests certificates from the servers.
pub(crate) struct CertificateRequester {
    pub(crate) node: Name,
    pub(crate) names: CertificateNames,
    pub(crate) data_dir: Option<PathBuf>,
    pub(crate) tokens: Arc<TokenStore>,
    pub(crate) tls: RpcTlsSource,
    pub(crate) pool: Pool,
    pub(crate) gossip: Arc<dyn Membership>,
    pub(crate) clock: Clock,
    pub(crate) rng: Rng,
}

/// Uses the certificate in the data directory, if it is still valid. Blocks the thread.
pub(crate) fn restore(data_dir: Option<&Path>, tls: &RpcTlsSource) -> Option<StoredCertificate> {
    let path = data_dir?.join(FILE);
    let restored = match read(&path) {
        Ok(None) => return None,
        Ok(Some(stored)) => stored.apply(tls).map(|()| stored),
        Err(error) => Err(error.to_string()),
    };
    restored
        .inspect_err(|error| {
            tracing::warn!(file = FILE, %error,
                "cannot use the stored certificate of this agent; requesting a new one");
        })
        .ok()
}

impl StoredCertificate {
    /// Uses this certificate for new connections to servers, and for HTTPS.
    fn apply(&self, tls: &RpcTlsSource) -> Result<(), String> {
        let AgentCertificate { cert_pem, roots, .. } = &self.issued;
        let applied = tls.borrow().use_certificate(cert_pem, &self.key_pem, roots);
        applied.map_err(|error| error.to_string())
    }

    /// Returns the end of the first half of the certificate's life, in Unix milliseconds.
    fn half_life_ms(&self) -> u64 {
        self.issued.not_before_ms.midpoint(self.issued.not_after_ms)
    }
}

impl CertificateRequester {
    /// Keeps the certificate valid. `current` is the certificate that is in use, if there is one.
    pub(crate) async fn run(
        self,
        mut current: Option<StoredCertificate>,
        backend: Arc<dyn Backend>,
    ) {
        loop {
            if let Some(current) = &current
                && current.node == self.node
                && current.names == self.names
            {
                let due = current.half_life_ms().saturating_add(millis(self.rng.jitter(SPREAD)));
                let mut connected = self.clock.now();
                while self.clock.wall_ms() < due
                    && !self.is_shut_out(backend.as_ref(), &mut connected)
                {
                    sleep(CHECK_PERIOD).await;
                }
            }
            current = Some(self.renew().await);
            // Give the connection to the servers some time to use the new certificate.
            sleep(CHECK_PERIOD + self.rng.jitter(CHECK_PERIOD)).await;
        }
    }

    /// Whether there are servers, but none of them accepts connections from this agent.
    /// `connected` is the last time at which the agent was seen to have one.
    fn is_shut_out(&self, backend: &dyn Backend, connected: &mut tokio::time::Instant) -> bool {
        if backend.link().connected {
            *connected = self.clock.now();
        }
        self.clock.now() >= *connected + DISCONNECTED_MAX
            && self.gossip.members().alive().any(|member| member.is_server())
    }

    /// Requests a certificate until a server has issued one, and uses it. New tokens and reloads end
    /// the pause between two attempts, because they may remove the cause of the failure.
    async fn renew(&self) -> StoredCertificate {
        let mut retry = RETRY.retry(&problems::CERTIFICATE);
        let (mut tokens, mut tls) = (self.tokens.subscribe(), self.tls.clone());
        loop {
            tokens.mark_unchanged();
            tls.mark_unchanged();
            let error =
                match self.request().await.and_then(|new| new.apply(&self.tls).map(|()| new)) {
                    Ok(new) => {
                        self.store(&new);
                        tracing::info!("got a certificate for this agent from the servers");
                        return new;
                    }
                    Err(error) => error,
                };

            let pause = retry.fail(&error);
            tracing::warn!(%error, retry_in = ?pause,
                "cannot get a certificate for this agent from the servers; retrying");
            tokio::select! {
                biased;
                Ok(()) = tokens.changed() => retry.hurry(),
                Ok(()) = tls.changed() => retry.hurry(),
                () = sleep(self.rng.spread(pause)) => {}
            }
        }
    }

    /// Asks all servers, one after the other, until one issues a certificate.
    async fn request(&self) -> Result<StoredCertificate, String> {
        let (SecretV1(key_pem), csr) = tls::authority::signing_request()?;
        let op = Op::AgentCertificate(Box::new(CertificateRequest {
            node: Name::clone(&self.node),
            csr: csr.into(),
            dns_names: self.names.dns.clone(),
            addresses: self.names.addresses.clone(),
        }));
        let token = Name::clone(&self.tokens.current().for_agent().0);
        let body = encode_request(&Request { token, ..Request::new(op) }, false);
        let mut last = String::new();
        for address in self.servers().await {
            let asked = self.pool.call(
                address,
                Channel::Certificate,
                method::ASK,
                body.clone(),
                ANSWER_MAX,
            );
            let answer = match asked.await {
                Ok(bytes) => decode_answer(&bytes).map_err(|error| format!("{address}: {error}")),
                Err(error) => Err(error.to_string()),
            };
            match answer.map(|reply| reply.body) {
                Ok(Body::AgentCertificate(issued)) => {
                    let (node, names) = (Name::clone(&self.node), self.names.clone());
                    return Ok(StoredCertificate { node, names, key_pem, issued: *issued });
                }
                Ok(_) => last = format!("{address} sent a response without a certificate"),
                Err(error) => last = error,
            }
        }
        Err(last)
    }

    /// Returns the addresses of all servers in random order. Waits until gossip has found at least
    /// one server.
    async fn servers(&self) -> Vec<std::net::SocketAddr> {
        let mut members = self.gossip.members();
        loop {
            let mut found: Vec<_> =
                members.alive().filter_map(|member| member.rpc_address()).collect();
            if !found.is_empty() {
                self.rng.shuffle(&mut found);
                return found;
            }
            members = self.gossip.changed(members.sequence).await;
        }
    }

    fn store(&self, certificate: &StoredCertificate) {
        let Some(data_dir) = &self.data_dir else { return };
        let written = rt::block_in_place(|| write(&data_dir.join(FILE), certificate));
        if let Err(error) = written {
            tracing::warn!(file = FILE, %error,
                "cannot store the certificate of this agent; after a restart, the agent must \
                 request a new one from a server");
        }
    }
}

fn read(path: &Path) -> io::Result<Option<StoredCertificate>> {
    let bytes = match fs::read(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        bytes => bytes?,
    };
    // The text of the cause can contain a part of the key, which must not get into the log.
    let invalid = |error: serde_json::Error| {
        let place = format!("invalid JSON in line {}, column {}", error.line(), error.column());
        io::Error::new(io::ErrorKind::InvalidData, place)
    };
    serde_json::from_slice(&bytes).map(Some).map_err(invalid)
}

/// Replaces the file by one that only the user of this process can read, because it contains the
/// key.
fn write(path: &Path, certificate: &StoredCertificate) -> io::Result<()> {
    rt::disk::replace(path, &serde_json::to_vec(certificate)?)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

    #[test]
    fn stored_certificate_is_private_and_renewed_at_half_its_life() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join(FILE);
        assert!(read(&path).expect("no file").is_none());
        let issued = AgentCertificate {
            cert_pem: "certificate".into(),
            not_before_ms: 1_000,
            not_after_ms: 5_000,
            roots: vec!["root".into()],
        };
        let names =
            CertificateNames { dns: vec!["a".into()], addresses: vec![[10, 0, 0, 1].into()] };
        let stored =
            StoredCertificate { node: "n1".into(), names, key_pem: "secret".into(), issued };
        write(&path, &stored).expect("written");
        write(&path, &stored).expect("replaced");
        let mode = fs::metadata(&path).expect("a file").permissions().mode();
        assert_eq!(mode & 0o777, 0o600);
        let found = read(&path).expect("readable").expect("a certificate");
        assert_eq!((&*found.node, &*found.key_pem), ("n1", "secret"));
        assert!(found.names == stored.names && found.issued == stored.issued);
        assert_eq!(found.half_life_ms(), 3_000);

        fs::write(&path, "{\"key_pem\": \"secret\", \"node\": [\"secret\"]}").expect("written");
        let error = read(&path).err().expect("damaged").to_string();
        assert!(error.contains("line 1") && !error.contains("secret"), "{error}");
    }
}
