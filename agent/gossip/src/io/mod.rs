//! Sockets, files and the thread of a pool.
//!
//! | file | purpose |
//! |---|---|
//! | `driver` | the event loop: passes what happens to the core and carries out its effects |
//! | `stream`, `channel` | exchanges over TCP, and their encrypted frames |
//! | `reach` | contacts a single member outside of the pool's UDP socket |
//! | `messages` | carries the messages of other protocols between two members |
//! | `tunnel` | connections that a member continues to a server |
//! | `keyring_requests` | open keyring requests, and writing the keyring |
//! | `relay` | carries keyring requests to all datacenters |
//! | `views` | asks the servers which members a datacenter should have |
//! | `everywhere` | lists or changes the keys of all datacenters |
//! | `rotation` | rotates the key after the setting `encrypt` has changed |
//! | `peers`, `keyfile` | the files with the known members and the keys |
//! | `recorder` | labels the metrics of the WAN pool |

pub(crate) mod channel;
pub(crate) mod driver;
pub(crate) mod everywhere;
pub(crate) mod keyfile;
pub(crate) mod keyring_requests;
pub(crate) mod messages;
pub(crate) mod peers;
pub(crate) mod reach;
pub(crate) mod recorder;
pub(crate) mod relay;
pub(crate) mod rotation;
pub(crate) mod stream;
pub(crate) mod tunnel;
pub(crate) mod views;
