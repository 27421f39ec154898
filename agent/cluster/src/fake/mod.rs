//! Fakes for the tests of this crate, and of the crates that use it.
//!
//! | to test | use |
//! |---|---|
//! | any request to the servers | [`FakeServers`], with [`cluster`] for an adapter |
//! | a read of discovery in an outage | [`FakeDatacenter`], which has a [`FakeCatalog`] and [`FakePeers`] |
//! | watches | [`FakeHistory`] |

mod catalog;
mod datacenter;
mod files;
mod history;
mod peers;
mod rows;
mod servers;
mod setup;

pub use self::peers::FakePeers;
pub use catalog::{FakeCatalog, ServerHealth};
pub use datacenter::FakeDatacenter;
pub use fake_gossip::{FakeMembership, member};
pub use files::file_at;
pub use history::{FakeHistory, HistoryState};
pub use servers::FakeServers;
pub use setup::{cluster, identity, policy, settings, traffic, until_closed};
