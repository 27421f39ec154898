//! TLS for all connections: reads certificates from files, and decides which peers are trusted.
//!
//! | module | purpose |
//! |---|---|
//! | [`Settings`] (`settings`) | the settings of one interface |
//! | `files` | reads certificates and keys from PEM files |
//! | [`Credentials`] (`credentials`) | certificates, key and authorities of one interface |
//! | [`provider`](fn@provider) | algorithms and cipher suites |
//! | [`TrustedCertificates`] (`trusted`) | which certificates are accepted |
//! | [`PeerVerifier`] (`verifier`) | applies these rules in handshakes |
//! | [`ClientTls`] (`client`) | the settings of HTTP clients in checks, watches and commands |
//! | [`http`] | builds HTTP clients with these settings, limits their responses and explains their errors |
//! | [`CertificateLifetime`] (`expiry`) | when certificates expire |
//! | [`CertificateIssuer`] (`issuer`) | signs certificates with an authority from files |
//! | `names` | reads and checks the names in certificates |
//! | [`subject_name`] (`subject`) | writes the subject of a certificate as text |
//! | [`authority`] | the cluster's own authority, for services and agents |
//! | `auto_encrypt` | certificates that servers issue to agents |
//! | [`RpcTls`] (`rpc`) | which RPC connections use TLS, and which certificates they need |
//! | [`KeyTls`] (`gossip_key`) | TLS for RPC with key pairs that are derived from the gossip keys |
//! | [`TlsError`] (`error`) | errors in settings and files |
//! | [`explain`](fn@explain) | says why a handshake failed |
//! | [`has_signed`] (`signed_text`) | verifies the signatures of requests |
//! | [`SignedChange`] (`signed_change`) | signs one change of instances with an ACL token |

pub mod authority;
mod auto_encrypt;
mod client;
mod credentials;
mod error;
mod expiry;
mod explain;
mod files;
mod gossip_key;
pub mod http;
mod issuer;
mod names;
mod provider;
mod rpc;
mod settings;
mod signed_change;
mod signed_text;
mod subject;
mod trusted;
mod verifier;

pub use client::{ClientTls, trusted_by_system};
pub use credentials::Credentials;
pub use error::TlsError;
pub use expiry::{CertificateLifetime, CertificateRole};
pub use explain::{explain, explain_server, find_error};
pub use gossip_key::{KeySeed, KeyTls, KeyTlsSource, PublicKey};
pub use issuer::CertificateIssuer;
pub use names::{common_name, service_identity};
pub use provider::{is_obsolete_suite, provider};
pub use rpc::{RpcTls, RpcTlsSource, ServerNames, current};
pub use settings::{Settings, Version};
pub use signed_change::SignedChange;
pub use signed_text::has_signed;
pub use subject::subject_name;
pub use trusted::TrustedCertificates;
pub use verifier::PeerVerifier;
