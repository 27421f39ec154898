//! Stores the tickets with which TLS sessions to one instance are resumed. A resumed handshake needs
//! no signature, and takes a fraction of the time.

use std::collections::VecDeque;
use std::sync::Mutex;

use rustls::NamedGroup;
use rustls::client::{ClientSessionStore, Tls12ClientSessionValue, Tls13ClientSessionValue};
use rustls::pki_types::ServerName;

/// Maximum number of tickets for one instance. Each handshake uses one up and gets a new one, so
/// this many handshakes at the same time can be resumed. The store of rustls keeps only eight.
const TICKETS_MAX: usize = 64;

/// The tickets of one instance, oldest first. Sessions of TLS 1.2 are not resumed.
#[derive(Debug, Default)]
pub(crate) struct TicketStore(Mutex<VecDeque<Tls13ClientSessionValue>>);

impl ClientSessionStore for TicketStore {
    fn insert_tls13_ticket(&self, _: ServerName<'static>, ticket: Tls13ClientSessionValue) {
        let mut tickets = rt::lock(&self.0);
        if tickets.len() == TICKETS_MAX {
            tickets.pop_front();
        }
        tickets.push_back(ticket);
    }

    fn take_tls13_ticket(&self, _: &ServerName<'static>) -> Option<Tls13ClientSessionValue> {
        rt::lock(&self.0).pop_back()
    }

    fn set_kx_hint(&self, _: ServerName<'static>, _: NamedGroup) {}

    fn kx_hint(&self, _: &ServerName<'_>) -> Option<NamedGroup> {
        None
    }

    fn set_tls12_session(&self, _: ServerName<'static>, _: Tls12ClientSessionValue) {}

    fn tls12_session(&self, _: &ServerName<'_>) -> Option<Tls12ClientSessionValue> {
        None
    }

    fn remove_tls12_session(&self, _: &ServerName<'static>) {}
}
