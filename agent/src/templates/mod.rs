//! Renders templates into files, as consul-template and confd do. The crate `template` computes the
//! text and names the reads that it needs. This module gets their answers from the view, so templates
//! keep working while no server can be reached.
//!
//! One task renders all templates and runs their commands, one after another. It sleeps until a read
//! reports a change. `muster template render` uses the public functions for a single template.
//!
//! | module | contents |
//! |---|---|
//! | `driver` | the task: renders the templates that are due, and then runs their reload commands |
//! | `schedule` | collects the answers of one template, and decides when it is due (no I/O) |
//! | `follow` | the tasks that keep the answer of one read current |
//! | `local_reads`, `srv` | reads of files and of DNS |
//! | `vault` | gets secrets from Vault, and keeps them valid |
//! | `install` | checks a new file and puts it in place; runs its commands |
//! | `program` | the process of one command, below the agent or in the foreground |
//! | `destination` | replaces a file atomically, and remembers that its reload is still to run |
//! | `pause` | keeps the files while this node leaves the catalog and returns to it |
//! | `listing` | lists templates as subscribers of configuration files, with the installed releases |
//! | `status` | the state of each template, for the API |

mod destination;
mod driver;
mod follow;
mod install;
mod listing;
mod local_reads;
pub(crate) mod pause;
mod program;
mod schedule;
mod status;
#[cfg(test)]
mod tests;
mod vault;

pub use self::driver::{PASSES_MAX, RENDER_TIME_MAX};
pub(crate) use self::driver::{TemplateDependencies, start};
pub use self::install::{
    AddressVariables, CommandRun, FileInstallOptions, InstallResult, finish_reload, install,
    run_reload,
};
pub use self::local_reads::read_locally;
pub use self::program::CommandParent;
pub(crate) use self::status::TemplateStatuses;
pub use self::vault::VaultSession;
