//! The parts that all protocol adapters share. An adapter lets the clients of another system use
//! Muster: it translates their requests into operations, and the replies back.
//!
//! An adapter implements [`Adapter`], and is listed in `src/protocols.rs`. For each of its listeners
//! it gets an [`AdapterContext`], and returns a [`ConnectionHandler`]. Adapters that use HTTP or
//! gRPC get that handler from [`http::server`].
//!
//! | module | contents |
//! |---|---|
//! | `start` | binds the ports of an adapter, and accepts its connections |
//! | `protocol` | the trait [`Adapter`] |
//! | [`grpc`] | messages, statuses and streams of gRPC |
//! | [`http`] | serves HTTP/1 and HTTP/2; parameters, bodies and responses |
//! | `feed_table` | follows something once for all its clients |
//! | `following` | follows reads and traffic rules; the pause after a failed read |
//! | `context` | what the agent gives to an adapter; sends operations to the servers |
//! | `connection` | the identity and the end of a connection; slows down clients that poll without pause |
//! | `memory` | the budget for unfinished requests and unsent responses |
//! | `namespaces` | the namespaces that clients use without creating them |
//! | `tags` | the tags that an instance names in its metadata |
//! | `error` | sorts the errors of the servers into the kinds that all protocols have |
//! | `settings` | the settings of an adapter and of its listeners |
//! | `fake` | a context for unit tests; other crates need the feature `fake` |

mod connection;
mod context;
mod error;
#[cfg(any(test, feature = "fake"))]
mod fake;
mod feed_table;
mod following;
pub mod grpc;
pub mod http;
mod memory;
mod namespaces;
mod protocol;
mod settings;
mod start;
mod tags;
#[cfg(test)]
mod tests;

pub use cluster::WaiterLimit;

pub use self::connection::{ClientConnection, ClientStream, ConnectionHandler};
pub use self::context::{AdapterContext, AgentServices, HeartbeatResult, Sender, TEAM_NAMESPACES};
pub use self::error::{ErrorKind, error_text};
pub use self::feed_table::FeedTable;
pub use self::memory::MemoryBudget;
pub use self::namespaces::if_namespace_exists;
pub use self::protocol::Adapter;
pub use self::settings::{AdapterSettings, ListenerSettings, Setting, SettingKind};
pub use self::start::{BoundListener, EnabledAdapter};
pub use self::tags::tags_in_metadata;
