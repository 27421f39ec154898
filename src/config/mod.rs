//! Turns flags, files and defaults into checked settings of the agent and the server, before any
//! port is bound.
//!
//! | module | contents |
//! |---|---|
//! | [`keys`] | all settings that Consul knows, their types, and how this release handles them |
//! | [`mod@definitions`] | service and check definitions in the blocks that [`cmdline::config_file`] reads |
//! | [`templates`] | `template` blocks, and the folders of confd |
//! | [`tree`] | settings merged from several sources |
//! | [`origins`] | where each setting was set; adds file and line to errors |
//! | [`unknown`] | errors about keys that are no settings |
//! | [`value`] | conversion of values to the types of their settings |
//! | [`sources`] | flags and files, read in Consul's order |
//! | [`secrets`] | secrets from files of their own |
//! | [`file_contents`] | reads files, and keeps the text of pipes for reloads |
//! | [`image`] | the variables and folders of Consul's container image |
//! | [`address`] | addresses, templates, and the default address to advertise |
//! | [`data_dir`] | the lock of the data directory and the node's id |
//! | [`changes`] | differences between the running settings and those of a reload |
//! | [`reloader`] | reads the files again while the agent runs |
//! | [`stamps`] | changes of the files that the settings come from |
//! | [`resolve`] | checks, defaults, and the result: `agent::Config` and `server::Config` |

mod address;
mod changes;
pub(crate) mod data_dir;
mod definitions;
mod file_contents;
mod image;
mod interface;
mod keys;
mod origins;
pub(super) mod reloader;
mod resolve;
mod secrets;
mod sources;
mod stamps;
mod templates;
#[cfg(test)]
mod tests;
mod tree;
mod unknown;
mod value;

use cmdline::config_file::{LISTED_MAX, block, entry, error_list, text};

pub(crate) use changes::{ChangeEffect, ReloadTrigger, SettingChange, compare};
pub(crate) use definitions::all as definitions;
pub(crate) use image::ImageSources;
pub(crate) use interface::interfaces;
pub(crate) use model::text::shortened;
pub(crate) use resolve::{MachineFacts, Settings, Tunables, build, host_name, listener_lifetimes};
pub(crate) use sources::{flags, load, load_with, services};
pub(crate) use stamps::{FileStamps, certificates, watched_files};
pub(crate) use templates::{
    definitions as template_definitions, host as template_host, read_block, read_resource,
    read_vault,
};
pub(crate) use tree::SettingsTree;
