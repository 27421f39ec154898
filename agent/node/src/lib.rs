//! Starts the parts of a node and connects them: gossip, the server or the connection to the
//! servers, the agent, and the protocol adapters. The binary and the simulation of outages both
//! start their nodes here.
//!
//! | module | contents |
//! |---|---|
//! | `node` | starts the parts in their order, joins, and leaves |
//! | `tasks` | the tasks of the parts, and the order in which they stop |
//! | `client` | a client agent's connection to the servers |
//! | `detours`, `auto_encrypt` | its connections through other agents, and its certificate |
//! | `adapters` | binds and starts the protocol adapters |
//! | `facts` | what the node reports to `muster doctor` |

mod adapters;
mod auto_encrypt;
mod client;
mod detours;
mod facts;
mod lineages;
mod node;
mod tasks;

use model::{CONSUL_VERSION, MUSTER_VERSION};

pub use self::auto_encrypt::{CertificateNames, FILE as CERTIFICATE_FILE};
pub use self::node::{LEAVE_MAX, Node, NodeConfig, ProcessServices};
pub use self::tasks::{NodeTasks, STOP_MAX};

/// Returns the version of this program, in the form in which members announce it to each other.
pub fn build() -> String {
    format!("{CONSUL_VERSION}:{MUSTER_VERSION}")
}

/// Formats an error and its causes in one line. Leaves out a cause that the text already contains.
pub fn one_line(error: &dyn std::error::Error) -> String {
    let mut text = error.to_string();
    let mut cause = error.source();
    while let Some(error) = cause {
        let said = error.to_string();
        if !text.contains(&said) {
            text.push_str(": ");
            text.push_str(&said);
        }
        cause = error.source();
    }
    text
}
