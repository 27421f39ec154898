//! Access control on the agent. The servers check all requests that reach them. The agent checks
//! the requests that it answers itself, and chooses the tokens for its own requests.
//!
//! | module | contents |
//! |---|---|
//! | `caller` | what the token of a request may do |
//! | `resolution` | the servers' answer about a token |
//! | `known`, `shared` | the one store of these answers, for requests and for the file (no I/O); the handle that shares it |
//! | `authorizer` | asks the servers about tokens, and applies `acl.down_policy` in an outage |
//! | `identity_reader` | sends these requests, and lets the servers leave out large policies that the agent has |
//! | `homes` | the result of the lookup of a token's namespace; tells waiting reads that their token has moved |
//! | `other_namespaces` | finds out whether the servers have namespaces besides `default` |
//! | `confirmation` | ends the wait for slow servers if the agent knows the token or the login |
//! | `login` | turns passwords and signatures of clients into tokens |
//! | `login_cache` | the passwords and signing keys that servers have accepted (no I/O) |
//! | `failed_credentials` | recognises a wrong password that is repeated (no I/O) |
//! | `origin`, `restore_guard` | notices that empty servers have replaced the cluster (no I/O); keeps its tokens valid |
//! | `login_archive`, `sealed` | keeps the logins that survive a restart; encrypts their tokens |
//! | `sign_ins` | finds the user behind a sign-in of the web UI |
//! | `error` | why a token was refused, or could not be checked |
//! | `tokens` | the tokens of the agent itself: configured, or set over HTTP |
//! | `writers` | the tokens of clients that may register services |
//! | `file` | the file with the tokens that were set over HTTP |

mod authorizer;
mod caller;
mod confirmation;
mod error;
mod failed_credentials;
mod file;
mod homes;
mod identity_reader;
mod known;
mod login;
mod login_archive;
mod login_cache;
mod origin;
mod other_namespaces;
mod resolution;
mod restore_guard;
mod sealed;
mod shared;
mod sign_ins;
#[cfg(test)]
mod tests;
mod tokens;
mod writers;

pub use authorizer::Authorizer;
pub use caller::Caller;
pub use error::{AclError, LoginError};
pub use homes::{HomeLookup, HomeWatch};
pub(crate) use identity_reader::IdentityReader;
pub(crate) use known::{SecretHash, TokenFile};
pub use login::LoginClient;
pub(crate) use origin::OriginCluster;
pub(crate) use other_namespaces::FILE as NAMESPACES_FILE;
pub use restore_guard::RestoreGuard;
pub(crate) use shared::SharedTokens;
pub use tokens::{TokenError, TokenKind, TokenStorage, TokenStore};
pub use writers::WriterTokens;
