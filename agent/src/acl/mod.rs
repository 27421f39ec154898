//! Access control on the agent. The servers check all requests that reach them. The agent checks
//! the requests that it answers itself, and chooses the tokens for its own requests.
//!
//! | module | contents |
//! |---|---|
//! | `caller` | what the token of a request may do |
//! | `cache` | what the servers said about tokens (no I/O) |
//! | `authorizer` | asks the servers about tokens, and applies `acl.down_policy` in an outage |
//! | `token_backend` | reaches the servers with these questions before the agent has a certificate |
//! | `tokens` | the tokens of the agent itself: configured, or set over HTTP |
//! | `file` | the file with the tokens that were set over HTTP |

mod authorizer;
mod cache;
mod caller;
mod file;
#[cfg(test)]
pub(crate) mod tests;
mod token_backend;
mod tokens;

pub use authorizer::Authorizer;
pub use caller::Caller;
pub(crate) use token_backend::TokenBackend;
pub use tokens::{TokenError, TokenKind, TokenStore};
