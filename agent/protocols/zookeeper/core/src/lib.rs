//! ZooKeeper's client protocol without I/O, so that the adapter and the simulators run the same code.
//!
//! | module | contents |
//! |---|---|
//! | [`codec`] | the messages, for servers and for clients |
//! | `session` | one connection: its session, the order of its requests, and its heartbeat |
//! | `watch` | the watches of an agent, and those of one connection |
//! | `action` | what a connection asks its driver to do |
//! | `output` | the bytes that wait for a client |
//! | [`planted`] | deliberate bugs that the simulator must find |
//!
//! Three rules give ZooKeeper's guarantees:
//!
//! 1. A connection has one operation in flight, with all consecutive reads or writes that are
//!    waiting. Writes are numbered. If their outcome is unknown, the connection is closed.
//! 2. A reply waits until all events up to its index have been sent. A watch is registered before
//!    its read is sent, and ignores the events that this read covers.
//! 3. A client gets answers only while the leader confirms the renewals of its session. So it stops
//!    trusting its locks before the session can expire.

mod action;
pub mod codec;
#[cfg(any(test, fuzzing))]
pub mod fuzz;
mod output;
pub mod planted;
mod session;
mod watch;

pub use self::action::{CloseReason, DriverAction, LoginResult, RefusedRequest};
pub use self::output::PacketCounters;
pub use self::session::{Session, SessionLimits, SessionStatus};
pub use self::watch::WatchTable;
