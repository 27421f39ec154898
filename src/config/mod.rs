//! Turns flags, files and defaults into checked settings of the agent and the server, before any
//! port is bound.
//!
//! | module | contents |
//! |---|---|
//! | [`keys`] | all settings that Consul knows, their types, and how this release handles them |
//! | [`block`] | services, checks and watches as read from files |
//! | [`mod@definitions`] | service and check definitions in these blocks |
//! | [`entry`] | config entries in these blocks, and in files of their own |
//! | [`templates`] | `template` blocks, and the folders of confd |
//! | [`lines`] | line numbers of values in files |
//! | [`tree`] | settings merged from several sources |
//! | [`origins`] | where each setting was set; adds file and line to errors |
//! | [`unknown`] | errors about keys that are no settings |
//! | [`value`] | conversion of values to the types of their settings |
//! | [`sources`] | flags and files, read in Consul's order |
//! | [`text`] | decoding and parsing of files |
//! | [`address`] | addresses, templates, and the default address to advertise |
//! | [`data_dir`] | the lock of the data directory and the node's id |
//! | [`changes`] | differences between the running settings and those of a reload |
//! | [`reloader`] | reads the files again while the agent runs |
//! | [`stamps`] | changes of the files that the settings come from |
//! | [`mod@build`] | checks, defaults, and the result: `agent::Config` and `server::Config` |

mod address;
mod block;
mod build;
mod changes;
pub(crate) mod data_dir;
mod definitions;
mod entry;
mod interface;
mod keys;
mod lines;
mod origins;
pub(super) mod reloader;
mod sources;
mod stamps;
mod templates;
#[cfg(test)]
mod tests;
pub(crate) mod text;
mod tree;
mod unknown;
mod value;

pub(crate) use block::Block;
pub(crate) use build::{
    CertificateNames, Machine, Settings, Tunables, build, host_name, listener_lifetimes,
};
pub(crate) use changes::{Effect, SettingChange, Trigger, compare};
pub(crate) use definitions::all as definitions;
pub(crate) use entry::EntryFile;
pub(crate) use model::text::shortened;
pub(crate) use sources::{flags, load, services};
pub(crate) use stamps::{FileStamps, certificates};
pub(crate) use templates::{
    definitions as template_definitions, host as template_host, read_block, read_resource,
};
pub(crate) use tree::Tree;

/// Maximum number of mistakes of one kind that are reported for a file.
pub(crate) const LISTED_MAX: usize = 20;
