//! Lends the probes to the leader, which checks the ports of instances with them.

use std::sync::Arc;
use std::time::Duration;

use model::Name;
use model::backend::BoxFuture;
use model::instance::checker::{InstanceCheckKind, InstanceProber, PortState};
use model::row::Status;
use model::text::network::plain_host;
use tokio::sync::Semaphore;

use super::database::DatabaseProber;
use super::dial::Dialer;
use super::stream::TlsVerification;
use super::{http, tcp};
use crate::definition::DatabaseKind;
use crate::file_shares::OpenFileLimits;

const TIMEOUT: Duration = Duration::from_secs(3);

/// Maximum size of the output of a probe, in bytes.
const OUTPUT_BYTES: usize = 256;

/// The probes for the health checkers of Nacos.
#[derive(Debug)]
pub struct InstanceProbes {
    dialer: Arc<Dialer>,
    http: http::HttpProber,
    databases: DatabaseProber,
    /// Limits the running probes to a small part of the files that are reserved for the server.
    running: Semaphore,
}

impl Default for InstanceProbes {
    fn default() -> Self {
        let dialer = Arc::<Dialer>::default();
        Self {
            http: http::HttpProber::new(Arc::clone(&dialer), Arc::default()),
            databases: DatabaseProber::new(Arc::clone(&dialer)),
            dialer,
            running: Semaphore::new(OpenFileLimits::of_process().checks / 4),
        }
    }
}

impl InstanceProber for InstanceProbes {
    fn probe<'a>(
        &'a self,
        checker: &'a InstanceCheckKind,
        host: &'a str,
        port: u16,
    ) -> BoxFuture<'a, Result<(), String>> {
        let host = plain_host(host);
        let address = match host.contains(':') {
            true => format!("[{host}]:{port}"),
            false => format!("{host}:{port}"),
        };
        Box::pin(async move {
            let (_permit, tls) = (self.running.acquire().await, self.http.tls());
            let result = match checker {
                InstanceCheckKind::None => return Ok(()),
                InstanceCheckKind::Tcp => {
                    tcp::probe(&self.dialer, tls, &address, None, TIMEOUT, OUTPUT_BYTES).await
                }
                InstanceCheckKind::Mysql => {
                    let (id, kind) = (Name::default(), DatabaseKind::MySql);
                    self.databases.probe(&id, kind, &address, tls, TIMEOUT, OUTPUT_BYTES).await
                }
                InstanceCheckKind::Http { path, headers } => {
                    let template = http::RequestTemplate {
                        url: &format!("http://{address}/{}", path.trim_start_matches('/')),
                        method: "GET",
                        headers: &header_pairs(headers),
                        body: "",
                        disable_redirects: true,
                        hides_page: false,
                        tls: TlsVerification::default(),
                    };
                    self.http.probe(&template, TIMEOUT, OUTPUT_BYTES).await
                }
            };
            if result.status == Status::Passing { Ok(()) } else { Err(result.output) }
        })
    }

    fn connect<'a>(&'a self, host: &'a str, port: u16) -> BoxFuture<'a, PortState> {
        Box::pin(async move {
            let _permit = self.running.acquire().await;
            let host = plain_host(host);
            let connecting = self.dialer.port_state(&host, port);
            tokio::time::timeout(TIMEOUT, connecting).await.unwrap_or(PortState::Silent)
        })
    }
}

fn header_pairs(text: &str) -> Vec<(String, String)> {
    let pairs = text.split('|').filter_map(|header| header.split_once(':'));
    pairs.map(|(name, value)| (name.trim().to_owned(), value.trim().to_owned())).collect()
}
