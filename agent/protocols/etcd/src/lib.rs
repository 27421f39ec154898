//! Lets the clients of etcd v3 use Muster, over gRPC and over etcd's JSON gateway.
//!
//! etcd's keys are Consul's keys, and its revisions are indexes of the Raft log.
//!
//! | module | contents |
//! |---|---|
//! | [`messages`] | the messages, which are also useful to clients |
//! | `error` | etcd's errors |
//! | `call` | the context of one call, and the forms that a method can have |
//! | `local_member` | what the calls of one listener share |
//! | `methods` | the table of all methods |
//! | `auth` | the service Auth; `identify(&LocalMember, Credentials) -> EtcdResult<Name>` (async) |
//! | `watch` | the service Watch; `watch(Call, Messages<WatchRequest>) -> Messages<WatchResponse>` |

mod call;
mod error;
mod local_member;
pub mod messages;
