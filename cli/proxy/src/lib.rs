//! The sidecar proxy of `muster connect proxy`: carries TCP over mutual TLS.
//!
//! The proxy is a client of an agent's HTTP API. Background tasks follow everything that a
//! connection needs: certificates, intentions, discovery chains and instances. So a connection
//! causes no request to the agent, and the proxy keeps working while the agent or the servers are
//! away.
//!
//! | module | contents |
//! |---|---|
//! | `run` | starts the proxy, and keeps its listeners equal to its settings |
//! | `settings`, `address` | what the proxy listens on, and where connections go |
//! | `registration` | registers a proxy that has no definition of its own |
//! | `api` | the agent as the proxy sees it, and the loop that follows a read |
//! | `identity`, `tickets` | the proxy's certificate, the identities of peers, resumed sessions |
//! | `inbound` | connections from other services: checks intentions |
//! | `outbound` | connections to upstreams: follows chains, chooses instances, reports results |
//! | `tunnel` | copies bytes in both directions |

mod address;
mod api;
mod identity;
mod inbound;
mod outbound;
mod registration;
mod run;
mod settings;
mod tickets;
mod tunnel;

pub use self::address::Address;
pub use self::api::{AgentAnswer, AgentApi, AgentRequest};
pub use self::registration::OwnRegistration;
pub use self::run::{SettingsSource, run};
pub use self::settings::{InboundSettings, ProxySettings, UpstreamSettings};
