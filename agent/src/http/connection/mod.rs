//! Serves the connections that the crate `listener` accepts.
//!
//! | module | contents |
//! |---|---|
//! | `server` | detects HTTP/2 and serves it with hyper; shuts connections down gracefully |
//! | `http1` | serves HTTP/1 with hyper, and ends waiting requests whose client has gone |
//! | `hyper_stream` | the connection as hyper sees it: with escaped targets |
//! | `framing` | finds the first line of each request (no I/O) |

mod framing;
mod http1;
mod hyper_stream;
pub(super) mod server;
