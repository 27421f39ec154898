//! Answers queries without a socket.

use std::net::IpAddr;

use crate::dns::message::query::{DnsClient, DnsTransport};
use crate::dns::responder::{AnswerOutcome, DnsResponder};

/// Answers the DNS queries of callers in the same process, such as a simulation.
#[derive(Clone)]
pub struct DirectDns(pub(in crate::dns) DnsResponder);

impl DirectDns {
    /// Returns the response that a client at `address` would get over UDP. It is empty if the packet
    /// must not be answered.
    pub async fn answer(&self, packet: &[u8], address: IpAddr) -> Vec<u8> {
        let (client, mut out) = (DnsClient { address, transport: DnsTransport::Udp }, Vec::new());
        match self.0.answer_now(packet, client, &mut out) {
            AnswerOutcome::Silent => Vec::new(),
            AnswerOutcome::Written => out,
            outcome => self.0.finish(packet, client, outcome).await,
        }
    }
}
