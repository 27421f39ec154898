//! Accepts the connections of clients, and protects the agent from too many or too slow ones.
//!
//! A protocol binds its [`Listener`]s, implements [`ConnectionServer`], and runs [`accept()`] for
//! each listener. It wraps each connection in [`GuardedStream`], and reports its requests to
//! [`ConnectionActivity`].
//!
//! | module | contents |
//! |---|---|
//! | `listener` | binds TCP ports and Unix sockets |
//! | `accept` | the accept loop: applies the limit of connections, and starts a task for each |
//! | `https` | the TLS handshake |
//! | `http_start` | tells HTTP/1 from HTTP/2; the settings of hyper that all ports share |
//! | `guard` | closes slow or idle connections |
//! | `closing` | closes connections that are not served, so that the client can read why |
//! | `compression` | whether a client accepts gzip, and the compression of a response |
//! | `host_rule`, `hosts_file` | the names that a request may have in its header `Host` |

mod accept;
mod closing;
mod compression;
mod guard;
mod host_rule;
mod hosts_file;
mod http_start;
mod https;
mod listener;

pub use self::accept::{ConnectionServer, OPEN_FILES, accept};
pub use self::compression::{accepts_gzip, gzip};
pub use self::guard::{ConnectionActivity, GuardedStream, HEAD, RequestGuard};
pub use self::host_rule::{HostRule, UnknownHost};
pub use self::http_start::{HTTP2_PREFACE, first_bytes, http1_builder};
pub use self::https::{HttpsAcceptor, HttpsTls};
pub use self::listener::{
    AcceptedConnection, BindError, HttpListen, Listener, SocketFile, foreign_address, with_ipv6,
};
